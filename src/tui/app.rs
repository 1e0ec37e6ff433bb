//! The event loop, which connects the session, the state and the terminal, and performs all side
//! effects.

use std::io;
use std::path::PathBuf;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use tokio::sync::mpsc::error::TrySendError;
use tokio::time::Instant;

use super::attention::{self, Attention};
use super::branches::Branches;
use super::current_theme::CurrentTheme;
use super::drill_task::DrillTask;
use super::effect::{ClipboardContent, Effect};
use super::elements::{Detail, Tone};
use super::event::UiEvent;
use super::flights::Flights;
use super::input::{self, TerminalReply};
use super::panels::dialog::{Dialog, Refusal};
use super::panels::presentation::Presentation;
use super::panels::{drills, groups, page, tour};
use super::replay::{self, Replay};
use super::seek::Seek;
use super::state::{DisplayState, InputMode, State};
use super::terminal::Screen;
use super::{ExitReason, TuiError, TuiOptions, capture, changes, drill_files, glyphs, layout, update, view};
use crate::drill::catalog;
use crate::model::grammar::Grammar;
use crate::model::{Answer, Hosting, Observation, RefusalCode, Request};
use crate::recording::growing::{GrowingFile, SAVE_INTERVAL};
use crate::recording::{DEFAULT_LIMIT_BYTES, FILE_LIMIT_BYTES, Record, RecordedLayout, Recording, SessionRecorder};
use crate::session::{Channels, Session};
use crate::util::output;
use crate::util::signals::{self, Signals};
use crate::util::text::safe;
use crate::util::time::RealTime;

/// The tick interval while the dashboard is idle.
const SECOND: Duration = Duration::from_secs(1);
/// The maximum number of observations handled between two frames.
const MAX_OBSERVATIONS_PER_FRAME: usize = 4096;

/// The maximum delay from a key press to the next frame, whatever the frame rate. Keys pressed
/// during the delay are drawn in the same frame.
const INPUT_FRAME_DELAY: Duration = Duration::from_millis(20);
/// A frame that takes longer than this to draw indicates a slow terminal.
const SLOW_FRAME: Duration = Duration::from_millis(50);

/// Shows a recording until the user quits, a signal arrives or the terminal closes.
pub(crate) async fn run_replay(
    recording: Recording,
    at: Option<Seek>,
    options: TuiOptions,
) -> Result<ExitReason, TuiError> {
    let session = Session::closed(replay::CAPABILITIES);
    let mut app = App::open(session, options)?;
    app.state.session.close();
    app.state.layout.set_automatic(app.options.diagram.is_none());
    let mut replay = Replay::from_recording(recording, app.state.session.grammar());
    if let Some(at) = at {
        replay.seek(at);
    } else {
        replay.skip_startup();
    }
    app.start_replay(replay);
    layout::apply_automatic(app.shown_mut());
    let mut signals = Signals::listen(signals::TUI_TERMINATION_SIGNALS).map_err(TuiError::Signals)?;
    Ok(app.event_loop(&mut signals).await)
}

/// Shows a cluster until the user quits, a signal arrives or the terminal closes. The caller is
/// responsible for stopping the cluster.
pub(crate) async fn run(session: Session, options: TuiOptions) -> Result<ExitReason, TuiError> {
    let mut signals = Signals::listen(signals::TUI_TERMINATION_SIGNALS).map_err(TuiError::Signals)?;
    let mut app = App::open(session, options)?;
    app.state.panels.nodes.set_selects_leader(app.state.session.capabilities().owns_cluster);
    app.state.presentation = Presentation::begin(std::mem::take(&mut app.options.scenes));
    if app.state.presentation.is_some() {
        app.state.layout.show_diagram(true);
    }
    app.state.layout.set_automatic(app.options.diagram.is_none() && app.state.presentation.is_none());
    layout::apply_automatic(&mut app.state);
    if let Some(notice) = app.options.attachment.notice.take() {
        update::toast(&mut app.state, Tone::Warn, safe(&notice));
    }
    if app.options.tour {
        tour::begin(&mut app.state);
    }
    let ended = app.event_loop(&mut signals).await;
    if let Some(file) = app.options.record.take() {
        app.recorder.recording().save(&file)?;
        let note = app.recorder.truncation_note();
        // Dropping `app` restores the terminal, which must happen before `note` is printed.
        drop(app);
        let _ = note.map(|note| io::Write::write_all(&mut io::stderr(), format!("{note}\n").as_bytes()));
    }
    Ok(ended)
}

/// A replay that is displayed instead of the live state.
struct ActiveReplay {
    replay: Replay,
    state: State,
    /// When playback last advanced.
    played_at: RealTime,
}

/// The running dashboard, which connects a session to the terminal.
struct App {
    session: Session,
    channels: Channels,
    drills: DrillTask,
    options: TuiOptions,
    theme: CurrentTheme,
    /// The live state, which keeps updating during a replay.
    state: State,
    past: Option<Box<ActiveReplay>>,
    recorder: SessionRecorder,
    recorded_layout: Option<RecordedLayout>,
    branches: Branches,
    screen: Screen,
    /// Whether the terminal has answered all startup queries. Setting this triggers the first
    /// frame.
    has_terminal_replies: bool,
}

impl App {
    fn open(mut session: Session, options: TuiOptions) -> Result<Self, TuiError> {
        let theme = CurrentTheme::new(&options)?;
        let channels = session.open_channels();
        let drills = DrillTask::new(session.clone(), options.attachment.clone(), options.write_report);
        let first = session.view.borrow_and_update().clone();
        let mut state = State::new(first, session.capabilities);
        state.session.set_grammar(Grammar::new(session.commands));
        let variable = |name: &str| std::env::var(name).ok();
        state.display.set_ascii(options.ascii || theme.active.ascii.unwrap_or_else(|| !glyphs::has_unicode(variable)));
        state.keymap = options.keymap.clone();
        state.session.attachment_mut().clone_from(&options.attachment);
        state.display.set_animated(options.motion);
        state.layout.show_diagram(options.diagram == Some(true));
        state.panels.nodes.set_columns(options.columns.clone());
        // Over SSH, leave the mouse to the terminal, because selecting text matters more than
        // clicking.
        state.display.set_mouse(options.mouse && !is_over_ssh());
        let mut screen = Screen::open().map_err(TuiError::Terminal)?;
        screen.set_mouse_capture(state.display.has_mouse()).map_err(TuiError::Terminal)?;
        let kept_bytes = if options.record.is_some() { FILE_LIMIT_BYTES } else { DEFAULT_LIMIT_BYTES };
        let past = None;
        let recorder = SessionRecorder::new(kept_bytes);
        let branches = Branches::default();
        let mut app = Self {
            session,
            channels,
            drills,
            options,
            theme,
            state,
            past,
            recorder,
            recorded_layout: None,
            branches,
            screen,
            has_terminal_replies: false,
        };
        app.update_size();
        app.show_theme_warning();
        Ok(app)
    }

    /// Returns the displayed state, which is either the replay's or the live one.
    fn shown(&self) -> &State {
        self.past.as_ref().map_or(&self.state, |past| &past.state)
    }

    fn shown_mut(&mut self) -> &mut State {
        self.past.as_mut().map_or(&mut self.state, |past| &mut past.state)
    }

    /// Displays `replay` instead of the live state.
    fn start_replay(&mut self, replay: Replay) {
        // Keep the simulation capability, because a simulation can branch from a past moment.
        let simulation = self.state.session.capabilities().simulation;
        let capabilities = crate::model::Capabilities { simulation, ..replay::CAPABILITIES };
        let mut state = State { tour: None, presentation: None, drill: None, toast: None, ..self.state.clone() };
        state.session.set_capabilities(capabilities);
        state.requests.clear_pending();
        replay.show(&mut state);
        self.past = Some(Box::new(ActiveReplay { replay, played_at: state.clock.now(), state }));
    }

    /// Moves within the history, entering or leaving replay mode as needed.
    fn seek(&mut self, seek: Seek) {
        if self.past.is_none() {
            self.start_replay(Replay::from_session(&self.state, self.recorder.recording()));
        }
        let Some(past) = &mut self.past else { return };
        let is_live = past.replay.position().is_live;
        let is_inside = past.replay.seek(seek) && seek != Seek::Last;
        past.played_at = past.state.clock.now();
        past.replay.show(&mut past.state);
        if is_live && !is_inside {
            self.leave_replay();
        }
    }

    /// Leaves replay mode, keeping the display settings and selection made during the replay.
    fn leave_replay(&mut self) {
        let Some(past) = self.past.take() else { return };
        self.state.copy_preferences(&past.state);
        self.state.panels.diagram.set_flights(Flights::default());
        self.state.display.invalidate();
    }

    /// Advances the replay if it is playing.
    fn play(&mut self) {
        let Some(past) = self.past.as_mut().filter(|past| past.replay.position().is_playing) else { return };
        let elapsed = past.state.clock.now().since(past.played_at);
        past.played_at = past.state.clock.now();
        let is_playing = past.replay.play(elapsed);
        past.replay.show(&mut past.state);
        if !is_playing && past.replay.position().is_live {
            self.leave_replay();
        }
    }

    /// Adds cluster views and cluster events to the recording.
    fn record(&mut self, event: &UiEvent) {
        let at_ms = self.state.clock.now().as_millis();
        match event {
            UiEvent::View(view) => changes::record_view(&mut self.recorder, at_ms, &self.state.view, view),
            UiEvent::Observed(Observation::Event(event)) => {
                self.recorder.record(at_ms, Record::Event((**event).clone()));
            }
            _ => {}
        }
    }

    /// Records the layout if it has changed.
    fn record_layout(&mut self) {
        let layout = self.state.recorded_layout();
        if self.recorded_layout.replace(layout) != Some(layout) {
            self.recorder.record(self.state.clock.now().as_millis(), Record::Layout(layout));
        }
    }

    /// Opens the page that compares `branch` with the current branch. Does nothing if the user has
    /// opened something else since asking for it.
    fn compare(&mut self, branch: String) {
        if let (Some(comparison), InputMode::Browse) = (self.branches.compare(branch, &self.state), &self.state.mode) {
            self.state.panels.comparison = comparison;
            self.state.mode = InputMode::Detail { of: Detail::Comparison, scroll: 0 };
        }
    }

    /// Reads the user's drill files again, and opens the list or the plan of `name`.
    fn open_drills(&mut self, mut name: String) {
        let mut own = drill_files::find(self.options.read_drill);
        if !name.is_empty() && catalog::text(&name).is_none() {
            match drill_files::read(self.options.read_drill, &name) {
                Ok(listed) => {
                    name.clone_from(&listed.name);
                    own.drills.retain(|other| *other != listed);
                    own.drills.insert(0, listed);
                }
                Err(reason) => {
                    self.state.mode = InputMode::Dialog(Dialog::Refusal(Refusal { reason, command: None }));
                    return;
                }
            }
        }
        self.state.panels.own_drills = own;
        drills::open_plan(&mut self.state, &name);
    }

    /// Copies a page or a line to the clipboard.
    fn copy(&mut self, what: &ClipboardContent) -> Result<(), ExitReason> {
        if !self.options.clipboard {
            let reason = "copying is off in your settings: remove `clipboard = false`, or start with --clipboard";
            update::toast(self.shown_mut(), Tone::Warn, String::from(reason));
            return Ok(());
        }
        let text = match what {
            ClipboardContent::Page(of) => page::plain_text(self.shown(), *of, &self.theme.active),
            ClipboardContent::Line(line) => line.clone(),
        };
        self.screen.copy(&text).map_err(|_| ExitReason::TerminalClosed)?;
        let message = match text.lines().count() {
            // Do not claim success under tmux. It ignores clipboard requests by default, and the
            // terminal never confirms a copy.
            _ if std::env::var_os("TMUX").is_some() => {
                "sent to tmux, which copies only with `set -g set-clipboard on`".to_owned()
            }
            0 | 1 => format!("copied: {text}"),
            lines => format!("copied: {lines} lines"),
        };
        update::toast(self.shown_mut(), Tone::Info, message);
        Ok(())
    }

    /// Saves a screenshot in the working directory.
    fn save_screen(&mut self) {
        let Some(buffer) = self.screen.shown() else { return };
        let forms = [("svg", capture::svg(buffer)), ("ansi", capture::ansi(buffer)), ("txt", capture::text(buffer))];
        let file = timestamped_path("svg");
        let written = forms.iter().try_for_each(|(end, text)| std::fs::write(file.with_extension(end), text));
        let (tone, text) = match written {
            Ok(()) => (Tone::Info, format!("saved: {}, also as .ansi and .txt", file.display())),
            Err(error) => (Tone::Bad, format!("the screen was not saved: {}", safe(&error.to_string()))),
        };
        update::toast(self.shown_mut(), tone, text);
    }

    /// Saves the recording in the working directory.
    fn save_recording(&mut self) {
        let file = timestamped_path("rtd");
        let (tone, text) = match self.recorder.recording().save(&file) {
            Ok(()) if let Some(note) = self.recorder.truncation_note() => {
                (Tone::Warn, format!("saved {}; {note}", file.display()))
            }
            Ok(()) => (Tone::Info, format!("saved: raft-tui replay {}", crate::util::text::shell_path(&file))),
            Err(error) => (Tone::Bad, safe(&error.to_string())),
        };
        update::toast(self.shown_mut(), tone, text);
    }

    /// Saves what is new to the file of `--record`. A pipe is written only on exit.
    fn update_record_file(&mut self, file: &mut GrowingFile) {
        let Some(path) = self.options.record.as_ref().filter(|path| !output::is_stream(path)) else { return };
        if let Err(error) = file.update(path, &self.recorder.recording()) {
            update::toast(self.shown_mut(), Tone::Bad, safe(&format!("cannot save the recording: {error}")));
        }
    }

    /// Runs the event loop until the dashboard exits.
    async fn event_loop(&mut self, signals: &mut Signals) -> ExitReason {
        let is_remote = is_over_ssh();
        let start = Instant::now();
        // Delay the first frame, so that the terminal can report its background color.
        let mut frame_due = start + input::REPLY_TIMEOUT;
        let mut second = 0;
        let mut record_file = GrowingFile::default();
        let mut saved = 0;
        let mut attention = Attention::default();
        loop {
            if let Some(groups) = &mut self.options.groups
                && (self.state.session.groups().is_none() || groups.has_changed().unwrap_or(false))
            {
                groups::replace(&mut self.state, groups.borrow_and_update().clone());
            }
            let is_playing = self.past.as_ref().is_some_and(|past| past.replay.position().is_playing);
            let wake = if self.is_dirty() || self.shown().is_moving() || is_playing {
                frame_due
            } else {
                Instant::now() + until_next_second(start)
            };
            let events = tokio::select! {
                biased;
                name = signals.next() => return ExitReason::Signal(name),
                input_event = self.screen.next() => match input_event {
                    Some(event) => vec![event],
                    None => return ExitReason::TerminalClosed,
                },
                seen = self.channels.observations.recv(), if !self.state.session.is_closed() => self.drain(seen),
                changed = self.session.view.changed(), if !self.state.session.is_closed() => vec![match changed {
                    Ok(()) => UiEvent::View(self.session.view.borrow_and_update().clone()),
                    Err(_) => UiEvent::SessionEnded,
                }],
                news = self.drills.next() => vec![UiEvent::Drill(news)],
                () = tokio::time::sleep_until(wake) => Vec::new(),
            };
            if matches!(events.first(), Some(UiEvent::Key(_) | UiEvent::Mouse(_) | UiEvent::Resize { .. })) {
                frame_due = frame_due.min(Instant::now() + INPUT_FRAME_DELAY);
            }
            let now = RealTime::from_millis(start.elapsed().as_millis() as u64);
            for event in std::iter::once(UiEvent::Tick { now }).chain(events) {
                if let Err(ended) = self.handle(event) {
                    return ended;
                }
            }
            if std::mem::take(&mut self.has_terminal_replies) {
                frame_due = frame_due.min(Instant::now());
            }
            if now.as_secs() != std::mem::replace(&mut second, now.as_secs()) {
                self.reload_theme();
                if self.notify(&mut attention).is_err() {
                    return ExitReason::TerminalClosed;
                }
            }
            if second >= saved + SAVE_INTERVAL.as_secs() {
                saved = second;
                self.update_record_file(&mut record_file);
            }
            if Instant::now() >= frame_due {
                self.play();
            }
            if self.is_dirty() && Instant::now() >= frame_due {
                let began = Instant::now();
                if self.draw().is_err() {
                    return ExitReason::TerminalClosed;
                }
                frame_due = began + frame_interval(is_remote, self.shown().display.is_animated(), began.elapsed());
            }
        }
    }

    /// Shows the state of an attached cluster outside the dashboard, even while the user looks at its past.
    fn notify(&mut self, attention: &mut Attention) -> io::Result<()> {
        if !self.options.notifies
            || self.state.view.session.hosting != Hosting::Attached
            || self.state.session.is_closed()
        {
            return Ok(());
        }
        self.screen.notify(attention::title(&self.state), attention.rings(&self.state))
    }

    fn is_dirty(&self) -> bool {
        self.shown().display.is_dirty() || self.shown().display.is_header_dirty()
    }

    /// Draws what has changed.
    fn draw(&mut self) -> io::Result<()> {
        self.record_layout();
        let is_whole = self.shown().display.is_dirty();
        self.shown_mut().display.mark_drawn();
        let Self { past, state, theme, screen, .. } = self;
        let state = past.as_ref().map_or(&*state, |past| &past.state);
        screen.draw(super::panels::prompt::cursor(state), |last, buffer| match last {
            Some(last) if !is_whole => view::draw_header(state, &theme.active, last, buffer),
            Some(_) | None => view::draw(state, &theme.active, buffer.area, buffer),
        })
    }

    /// Converts `first` and the observations queued behind it to UI events. A `first` of `None`
    /// means that the session has ended.
    fn drain(&mut self, first: Option<Observation>) -> Vec<UiEvent> {
        let Some(first) = first else { return vec![UiEvent::SessionEnded] };
        let mut events = vec![UiEvent::Observed(first)];
        while events.len() < MAX_OBSERVATIONS_PER_FRAME
            && let Ok(more) = self.channels.observations.try_recv()
        {
            events.push(UiEvent::Observed(more));
        }
        events
    }

    /// Handles an event and performs its effects. An error ends the dashboard.
    fn handle(&mut self, event: UiEvent) -> Result<(), ExitReason> {
        // Terminals reflow their contents on resize, so every cell must be redrawn.
        if matches!(event, UiEvent::Resize { .. }) {
            self.invalidate()?;
        }
        match &event {
            UiEvent::Terminal(reply) => {
                self.on_terminal_reply(*reply);
                return Ok(());
            }
            UiEvent::View(view) if !self.branches.accept(&view.branch) => return Ok(()),
            UiEvent::Observed(Observation::Branch { name, at }) => {
                self.leave_replay();
                self.branches.switch_to(name.clone(), *at, &mut self.state, &mut self.recorder);
                // If the branch's first view arrived before this notification, it was ignored. A
                // stopped cluster sends no further views, so read the current view again.
                self.session.view.mark_changed();
            }
            _ => self.record(&event),
        }
        let had_emoji = self.shown().is_typing_emoji();
        let shows_member = |state: &State| matches!(state.mode, InputMode::Detail { of: Detail::Node, .. });
        let showed_member = shows_member(&self.state);
        let showed_drills = matches!(self.state.mode, InputMode::Drills(_));
        let mut effects = self.dispatch(event);
        if matches!(self.state.mode, InputMode::Drills(_)) && !showed_drills && self.state.drill.is_none() {
            self.open_drills(String::new());
        }
        if shows_member(&self.state) && !showed_member && self.state.view.session.hosting != Hosting::InProcess {
            self.session.fetch_journal(self.state.panels.nodes.selected());
        }
        if had_emoji && !self.shown().is_typing_emoji() {
            self.invalidate()?;
        }
        while let Some(effect) = effects.pop() {
            effects.extend(self.perform(effect)?);
        }
        Ok(())
    }

    /// Applies the terminal's reply to a startup query.
    fn on_terminal_reply(&mut self, reply: TerminalReply) {
        match reply {
            TerminalReply::Background { .. } => {
                if self.theme.adapt_to_background(reply) {
                    self.update_displays(DisplayState::invalidate);
                }
            }
            TerminalReply::SynchronizedOutput => self.screen.synchronize(),
            TerminalReply::WideSymbols => self.update_displays(|display| display.set_ascii(true)),
            TerminalReply::End => self.has_terminal_replies = true,
        }
    }

    /// Applies `change` to the live state and the replay's state, and schedules a redraw.
    fn update_displays(&mut self, change: impl Fn(&mut DisplayState)) {
        let past = self.past.as_mut().map(|past| &mut past.state);
        for state in past.into_iter().chain([&mut self.state]) {
            change(&mut state.display);
            state.display.invalidate();
        }
    }

    /// Reloads the theme if its files have changed.
    fn reload_theme(&mut self) {
        match self.theme.reload() {
            None => {}
            Some(Ok(())) => {
                self.update_displays(DisplayState::invalidate);
                self.show_theme_warning();
            }
            Some(Err(error)) => update::toast(self.shown_mut(), Tone::Bad, safe(&error.brief())),
        }
    }

    /// Shows the theme's first warning, if any.
    fn show_theme_warning(&mut self) {
        if let Some(warning) = self.theme.active.warnings.first().map(|warning| safe(warning)) {
            update::toast(self.shown_mut(), Tone::Warn, warning);
        }
    }

    /// Routes user input to the displayed state, and cluster events to the live state.
    fn dispatch(&mut self, event: UiEvent) -> Vec<Effect> {
        let Some(past) = &mut self.past else { return update::update(&mut self.state, event) };
        match event {
            UiEvent::Key(_) | UiEvent::Mouse(_) | UiEvent::Paste(_) => update::update(&mut past.state, event),
            UiEvent::Resize { .. } | UiEvent::Tick { .. } | UiEvent::ThemeChanged { .. } => {
                let mut effects = update::update(&mut past.state, event.clone());
                effects.extend(update::update(&mut self.state, event));
                effects
            }
            UiEvent::View(_)
            | UiEvent::Observed(_)
            | UiEvent::Drill(_)
            | UiEvent::Terminal(_)
            | UiEvent::SessionEnded => update::update(&mut self.state, event),
        }
    }

    /// Performs an effect, and returns any follow-up effects.
    fn perform(&mut self, effect: Effect) -> Result<Vec<Effect>, ExitReason> {
        match effect {
            Effect::SwitchContext(_) | Effect::OpenGroup(_) if self.options.record.is_some() => {
                update::toast(
                    self.shown_mut(),
                    Tone::Warn,
                    "a recording holds one cluster: attach without --record to switch".into(),
                );
            }
            Effect::SwitchContext(index) => return Err(ExitReason::SwitchContext(index)),
            Effect::OpenGroup(name) => return Err(ExitReason::OpenGroup(name)),
            Effect::Quit => return Err(ExitReason::Quit),
            Effect::Send(request) => {
                if let Some(observed) = send(&self.channels, request) {
                    return Ok(self.dispatch(UiEvent::Observed(observed)));
                }
            }
            Effect::Compare(branch) => self.compare(branch),
            Effect::NextTheme => {
                self.theme.next();
                return Ok(self.dispatch(UiEvent::ThemeChanged { name: self.theme.active.name.clone() }));
            }
            Effect::Theme(name) => match self.theme.choose(&name) {
                Ok(()) => return Ok(self.dispatch(UiEvent::ThemeChanged { name: self.theme.active.name.clone() })),
                Err(error) => update::toast(self.shown_mut(), Tone::Warn, safe(&error.to_string())),
            },
            Effect::OpenDrills(name) => self.open_drills(name),
            Effect::StartDrill(request) => self.drills.start(request),
            Effect::AbortDrill => self.drills.abort(),
            Effect::AnswerDrill => self.drills.answer(),
            Effect::Mouse(is_used) => self.screen.set_mouse_capture(is_used).map_err(|_| ExitReason::TerminalClosed)?,
            Effect::WriteNotes(text) => {
                // A failure to write the notes file must not stop the presentation. The speaker
                // will notice that the notes are stale.
                let _ = self.options.notes.as_ref().map(|file| std::fs::write(file, text));
            }
            Effect::Replay(seek) => self.seek(seek),
            Effect::BranchFromReplay => {
                let at = self.shown().view.now;
                self.leave_replay();
                return Ok(update::rewind(&mut self.state, at));
            }
            Effect::StopAll => {
                self.leave_replay();
                return Ok(drills::stop_all(&mut self.state));
            }
            Effect::Record(record) => self.recorder.record(self.state.clock.now().as_millis(), record),
            Effect::SaveRecording => self.save_recording(),
            Effect::Copy(what) => self.copy(&what)?,
            Effect::SaveScreen => self.save_screen(),
            Effect::Redraw => self.invalidate()?,
            Effect::Suspend => {
                self.screen.suspend().map_err(|_| ExitReason::TerminalClosed)?;
                self.update_size();
            }
        }
        Ok(Vec::new())
    }

    /// Updates the state with the terminal's current size.
    fn update_size(&mut self) {
        if let Ok((width, height)) = self.screen.size() {
            self.dispatch(UiEvent::Resize { width, height });
        }
    }

    /// Forces the next frame to redraw every cell.
    fn invalidate(&mut self) -> Result<(), ExitReason> {
        self.screen.invalidate().map_err(|_| ExitReason::TerminalClosed)
    }
}

/// Returns an unused file name with a timestamp, such as `raft-tui-20261224T120000Z.svg`.
fn timestamped_path(end: &str) -> PathBuf {
    let since_1970 = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let now: String = crate::util::text::utc(since_1970).chars().take(19).filter(char::is_ascii_alphanumeric).collect();
    let first = PathBuf::from(format!("raft-tui-{now}Z.{end}"));
    let later = (2..1_000).map(|number| PathBuf::from(format!("raft-tui-{now}Z-{number}.{end}")));
    std::iter::once(first.clone()).chain(later).find(|file| !file.exists()).unwrap_or(first)
}

fn is_over_ssh() -> bool {
    ["SSH_CONNECTION", "SSH_TTY"].iter().any(|name| std::env::var_os(name).is_some())
}

fn until_next_second(start: Instant) -> Duration {
    let into = start.elapsed().as_millis() % SECOND.as_millis();
    SECOND.saturating_sub(Duration::from_millis(u64::try_from(into).unwrap_or(0)))
}

/// Sends a request to the session. Returns a refusal if the request cannot be queued.
fn send(channels: &Channels, request: Request) -> Option<Observation> {
    let id = request.id;
    let (code, reason) = match channels.requests.try_send(request) {
        Ok(()) => return None,
        Err(TrySendError::Full(_)) => (RefusalCode::OutOfBounds, "too many requests at once: try again in a moment"),
        Err(TrySendError::Closed(_)) => (RefusalCode::Unreachable, "the cluster has stopped: press q to quit"),
    };
    Some(Observation::Answered { id, answer: Answer::Refused { code, message: reason.into() } })
}

/// Returns the interval between frames. The normal rate is 20 frames per second. It drops to 10
/// over SSH, to 4 after a frame that was slow to draw, and to 2 without animation.
fn frame_interval(is_remote: bool, motion: bool, took: Duration) -> Duration {
    Duration::from_millis(match () {
        () if !motion => 500,
        () if took > SLOW_FRAME => 250,
        () if is_remote => 100,
        () => 50,
    })
}
