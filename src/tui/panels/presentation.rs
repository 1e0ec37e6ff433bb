//! Presentation mode, which shows scenes with large text and the cluster diagram.
//!
//! Scenes advance only while they are on screen. The layout stays fixed between steps.

use std::sync::Arc;

use ratatui::buffer::Buffer;
use ratatui::layout::Constraint::{Fill, Length};
use ratatui::layout::Rect;
use ratatui::widgets::Widget;

use super::{diagram, log};
use crate::drill::scene::{Scene, Show, catalog};
use crate::model::{ElectionRules, NodeView, Operation, OperationId, Pace};
use crate::tui::action::{BrowseAction, PresentationAction};
use crate::tui::availability;
use crate::tui::effect::Effect;
use crate::tui::elements::Tone;
use crate::tui::event::{Key, KeyCode};
use crate::tui::layout::{self, Areas, split_rows};
use crate::tui::state::State;
use crate::tui::theme::{Slot, Theme};
use crate::tui::update::{browse, request, send, toast, warn};
use crate::tui::widgets::TextView;
use crate::tui::widgets::big_text::{self, PixelSize};
use crate::tui::widgets::text::{spacer, span, spans_width, wrap};
use crate::tui::widgets::writer::LineWriter;
use crate::util::units::or_dash;

/// The minimum height for the larger headline.
const TALL: u16 = 36;
/// The minimum diagram height at which messages are easy to follow.
const MIN_DIAGRAM_HEIGHT: u16 = 14;
/// The minimum height of the narration.
const NARRATION_HEIGHT: u16 = 4;
/// The screen width needed to show the longest headline in the largest letters.
const WIDE: u16 = 150;

/// The state of a presentation.
#[derive(Clone, Debug)]
pub struct Presentation {
    pub show: Show,
    /// Whether the presentation is on screen. It pauses while the full dashboard is shown instead.
    pub is_active: bool,
    /// Whether the selected node is marked. This is set once the speaker selects a node.
    pub shows_selection: bool,
    /// The text that was last written to the file of speaker's notes.
    pub notes: String,
    /// The operations that give the demo its own rules and pace back.
    restore: Vec<Operation>,
}

impl Presentation {
    /// Starts at the first scene. Returns `None` if there are no scenes.
    pub(crate) fn begin(scenes: Vec<Scene>) -> Option<Self> {
        let show = (!scenes.is_empty()).then(|| Show::new(Arc::new(scenes)))?;
        Some(Self { show, is_active: true, shows_selection: false, notes: String::new(), restore: Vec::new() })
    }
}

/// Returns the running presentation, if it is on screen.
pub(crate) fn active_show(state: &State) -> Option<&Show> {
    state.presentation.as_ref().filter(|presentation| presentation.is_active).map(|presentation| &presentation.show)
}

/// Resumes the presentation where it was left, or starts the built-in scenes.
pub(crate) fn open(state: &mut State) -> Vec<Effect> {
    const WARNING: &str = "the scenes heal all faults and restart the nodes: press F5 to start them";
    let is_broken = !state.view.faults.is_empty() || state.view.nodes.iter().any(NodeView::is_stopped_by_fault);
    let was_warned = state.toast.as_ref().is_some_and(|toast| toast.text == WARNING);
    if state.presentation.is_none() && availability::is_demo(state) && is_broken && !was_warned {
        return warn(state, WARNING);
    }
    if state.presentation.is_none() && availability::is_demo(state) {
        state.presentation = Presentation::begin(catalog::built_in());
        state.tour = None;
    }
    let Some(presentation) = &mut state.presentation else {
        return warn(state, "scenes need their own cluster: run raft-tui --present");
    };
    presentation.is_active = true;
    presentation.show.resume(&state.view);
    state.layout.show_diagram(true);
    // Scenes are written for the production rules, and for a faster pace than the demo's.
    let mut effects = step(state);
    let has_paper_rules = state.view.rules == Some(ElectionRules::Paper);
    let rules = [ElectionRules::Paper, ElectionRules::Production].map(Operation::Rules);
    effects.extend(replace_setting(state, has_paper_rules, rules));
    let has_demo_pace = state.view.pace == Pace::DEMO && state.session.capabilities().pace.is_yes();
    effects.extend(replace_setting(state, has_demo_pace, [Pace::DEMO, Pace::INTERACTIVE].map(Operation::Pace)));
    effects
}

/// Replaces a setting of the demo until the user leaves the scenes.
fn replace_setting(state: &mut State, is_set: bool, [of_demo, of_scenes]: [Operation; 2]) -> Vec<Effect> {
    // If the user has only just left the scenes, the view does not show the demo's setting yet.
    let is_returning = state.requests.pending().iter().any(|pending| pending.operation == of_demo);
    if !is_set && !is_returning {
        return Vec::new();
    }
    if let Some(presentation) = &mut state.presentation {
        presentation.restore.push(of_demo);
    }
    send(state, of_scenes)
}

pub(crate) fn handle_action(state: &mut State, action: PresentationAction, key: Key) -> Vec<Effect> {
    let view = state.view.clone();
    let Some(presentation) = &mut state.presentation else { return Vec::new() };
    match action {
        PresentationAction::Next => {
            presentation.shows_selection = false;
            if let Err(reason) = presentation.show.next(&view) {
                toast(state, Tone::Warn, reason);
            }
        }
        PresentationAction::Back => presentation.show.back(),
        PresentationAction::NextScene => presentation.show.next_scene(),
        PresentationAction::PreviousScene => presentation.show.previous_scene(),
        PresentationAction::Hold if view.stopped => return request(state, Operation::Resume),
        PresentationAction::Hold => return request(state, Operation::Stop),
        PresentationAction::Leave => {
            presentation.is_active = false;
            let restore = std::mem::take(&mut presentation.restore);
            layout::apply_automatic(state);
            toast(state, Tone::Info, String::from("F5 resumes the scenes"));
            return restore.into_iter().flat_map(|operation| send(state, operation)).collect();
        }
        PresentationAction::Guess => {
            let KeyCode::Char(digit) = key.code else { return Vec::new() };
            let guess = digit.to_digit(10).map_or(usize::MAX, |digit| digit as usize);
            if !presentation.show.is_asking() {
                presentation.shows_selection = true;
                return browse::handle_action(state, BrowseAction::Digit, key);
            }
            if presentation.show.choices(&view).iter().any(|(number, _)| *number == guess) {
                presentation.show.guess(guess);
            }
        }
    }
    step(state)
}

/// Sends the scene's next operation, if any, and updates the speaker's notes.
pub(crate) fn step(state: &mut State) -> Vec<Effect> {
    let view = state.view.clone();
    let grammar = state.session.grammar();
    let Some(presentation) = state.presentation.as_mut().filter(|presentation| presentation.is_active) else {
        return Vec::new();
    };
    let was_ready = presentation.show.is_ready();
    let next = presentation.show.observe(&view, grammar);
    state.display.invalidate_if(next.is_some() || was_ready != presentation.show.is_ready());
    let mut effects = Vec::new();
    let notes = presentation.show.notes(&view);
    if notes != presentation.notes {
        presentation.notes.clone_from(&notes);
        effects.push(Effect::WriteNotes(notes));
    }
    if let Some(operation) = next {
        presentation.show.sent(state.requests.next_id());
        effects.extend(send(state, operation));
    }
    effects
}

/// Passes an operation's answer to the presentation. Returns whether the presentation had sent that
/// operation.
pub(crate) fn on_answer(state: &mut State, id: OperationId, answer: &crate::model::Answer) -> bool {
    state
        .presentation
        .as_mut()
        .is_some_and(|presentation| presentation.show.answered(id, answer, state.session.grammar()))
}

pub(crate) fn draw(state: &State, show: &Show, theme: &Theme, area: Rect, buf: &mut Buffer) {
    let is_tall = area.height >= TALL;
    let pixel_size = if is_tall { largest_pixels(state) } else { PixelSize::of(state.display.is_ascii()) };
    let mut below = area;
    let mut take = |rows: u16| {
        let rows = rows.min(below.height);
        let taken = Rect { height: rows, ..below };
        below = Rect { y: below.y + rows, height: below.height - rows, ..below };
        taken
    };
    draw_title(state, show, theme, take(1), buf);
    let mut areas = Areas { log: Rect::ZERO, nodes: Rect::ZERO, is_joined: false, is_compact: false, ..state.areas() };
    if layout::is_popup_docked(state) {
        areas.diagram = take(area.height);
        return diagram::draw(state, theme, &areas, buf);
    }
    take(u16::from(is_tall));
    // Omit the headline only if it would hide logs that the scene is about.
    let left = area.height.saturating_sub(1 + NARRATION_HEIGHT + pixel_size.rows());
    let shows_logs = show.scenes.get(show.scene).is_some_and(|scene| scene.shows_logs);
    if !shows_logs || log_rows(state, show, left) == log_rows(state, show, area.height) {
        draw_headline(state, theme, take(pixel_size.rows()), pixel_size, buf);
    }
    take(u16::from(is_tall));
    let words = narration(state, show, area.width.saturating_sub(4).min(110));
    let index = take(NARRATION_HEIGHT.max(words.len() as u16));
    let lines: Vec<_> = words.into_iter().map(|(line, slot)| vec![spacer(2), span(line, theme.style(slot))]).collect();
    TextView::new(state, &lines).render(index, buf);
    [areas.diagram, areas.log] = split_rows(below, [Fill(1), Length(log_rows(state, show, below.height))]);
    diagram::draw(state, theme, &areas, buf);
    log::draw(state, theme, &areas, buf);
}

/// Returns the height of the log pane. `left` is the number of rows that it shares with the
/// diagram.
fn log_rows(state: &State, show: &Show, left: u16) -> u16 {
    let frame = 1 + u16::from(state.areas().boxed);
    let rows = u16::try_from(state.view.nodes.len()).unwrap_or(u16::MAX).saturating_add(1 + frame);
    let is_about_logs = show.scenes.get(show.scene).is_some_and(|scene| scene.shows_logs);
    if is_about_logs || left.saturating_sub(rows) > MIN_DIAGRAM_HEIGHT {
        rows.min(left.saturating_sub(frame + 2))
    } else {
        0
    }
}

/// Returns the largest letters in which a headline fits the width of the screen.
pub(crate) const fn largest_pixels(state: &State) -> PixelSize {
    if state.display.width() >= WIDE && !state.display.is_ascii() {
        PixelSize::Double
    } else {
        PixelSize::of(state.display.is_ascii())
    }
}

fn draw_title(state: &State, show: &Show, theme: &Theme, row: Rect, buf: &mut Buffer) {
    let bar = theme.style(Slot::Bar);
    buf.set_style(row, bar);
    let scene = show.scenes.get(show.scene);
    let title = scene.map_or("", |scene| scene.title.as_str());
    let paper = scene.and_then(|scene| scene.paper.as_deref()).map_or_default(|paper| format!("  {paper}"));
    let mut writer = LineWriter::new(buf, row, 0, state);
    writer.skip(1).write(&format!("{}/{}  ", show.scene + 1, show.scenes.len()), bar);
    writer.write(title, bar.patch(theme.style(Slot::Title))).write(&paper, bar);
    let mut right = Vec::new();
    if show.score.1 > 0 {
        right.push(span(format!("guesses {} of {}   ", show.score.0, show.score.1), bar));
    }
    if state.view.stopped {
        right.extend([span(" PAUSED ", bar.patch(theme.style(Slot::Stopped))), span("  ", bar)]);
    }
    let hint = if show.is_over() {
        "the end"
    } else if show.is_ready() {
        "PgDn: next"
    } else {
        "wait "
    };
    right.push(span(hint, bar));
    let column = row.right().saturating_sub(spans_width(&right) + 1);
    writer.advance_to(column).spans(&right);
}

/// Draws the leader and the term in large letters.
pub(crate) fn draw_headline(state: &State, theme: &Theme, area: Rect, pixel_size: PixelSize, buf: &mut Buffer) {
    let leaders = state.view.self_declared_leaders();
    let (text, slot) = match leaders[..] {
        [_, _, ..] => (format!("{} leaders", leaders.len()), Slot::Bad),
        [leader] => (format!("{} leads  term {}", leader.id, or_dash(leader.term)), Slot::Leader),
        [] => (String::from("No leader"), Slot::Bad),
    };
    let lines: Vec<_> = big_text::rows(&text, pixel_size)
        .into_iter()
        .map(|line| vec![spacer(2), span(line, theme.style(slot))])
        .collect();
    TextView::new(state, &lines).render(area, buf);
}

/// Returns the step's narration, its result, and any question for the audience.
fn narration(state: &State, show: &Show, columns: u16) -> Vec<(String, Slot)> {
    let view = &state.view;
    let (intro, then) = show.captions(view);
    let mut lines = Vec::new();
    let mut add = |text: &str, slot: Slot| lines.extend(wrap(text, columns).into_iter().map(|line| (line, slot)));
    match show.question(view).filter(|_| show.is_asking()) {
        Some(question) => {
            add(&question, Slot::Title);
            let choices = show.choices(view);
            let choices: Vec<String> = choices.iter().map(|(number, what)| format!("{number} {what}")).collect();
            add(&choices.join("   "), Slot::Key);
            if let Some(guess) = guess_text(show, state) {
                add(&format!("You say: {guess}"), Slot::Text);
            }
        }
        None => add(&intro, Slot::Title),
    }
    if let Some(then) = then {
        add(&then, Slot::Text);
    }
    if let Some((text, slot)) = verdict(show, state) {
        add(&text, slot);
    }
    if let Some(trouble) = &show.error {
        add(trouble, Slot::Bad);
    }
    lines
}

fn choice(show: &Show, state: &State, number: usize) -> Option<String> {
    show.choices(&state.view).into_iter().find(|(known, _)| *known == number).map(|(_, what)| what)
}

fn guess_text(show: &Show, state: &State) -> Option<String> {
    choice(show, state, show.guess.chosen?)
}

/// Returns the audience's guess, and the right answer if the guess was wrong.
fn verdict(show: &Show, state: &State) -> Option<(String, Slot)> {
    let guess = guess_text(show, state)?;
    let right = choice(show, state, show.guess.correct?)?;
    let glyphs = state.glyphs();
    Some(if guess == right {
        (format!("{} You said {guess}.", glyphs.good), Slot::Ok)
    } else {
        (format!("{} You said {guess}. The answer is {right}.", glyphs.bad), Slot::Warn)
    })
}
