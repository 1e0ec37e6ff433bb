//! Plays and steps through a recording, either from a file or from the live session's history.
//!
//! Each moment shows only what was known at that time. Nothing done in a replay reaches a cluster.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use super::action::ReplayAction;
use super::changes::is_unchanged;
use super::effect::Effect;
use super::elements::Tone;
use super::entry_history::EntryHistory;
use super::event::UiEvent;
use super::event_log::{EventLine, EventLog, MAX_EVENTS, event_time_us};
use super::flights::Flights;
use super::seek::{Position, SPEEDS, Seek};
use super::state::State;
use super::unseen_elections::UnseenElections;
use super::update::{update, warn};
use crate::diagnosis::trends::Trends;
use crate::diagnosis::{self, HistoryTracker, Reason};
use crate::model::grammar::Grammar;
use crate::model::{
    Capabilities, ClusterEvent, ClusterEventKind, ClusterHistory, ClusterView, JournalHistory, NodeView, Observation,
    Supported,
};
use crate::raft::{Event, EventKind};
use crate::recording::{Record, RecordedLayout, Recording, TimedRecord};
use crate::util::time::{ClusterDuration, ClusterTime, UnixTime};

/// The depth of the past in the frames of an export. It is that of a live session.
const RECENT: usize = 64;

/// The index of normal speed in [`SPEEDS`].
const NORMAL_SPEED: usize = 4;

/// How long a cluster in slow motion may take to start, in milliseconds.
const STARTUP_MS: u64 = 8_000;

/// How long after an event its node's report may arrive, in cluster time.
const REPORT_DELAY: ClusterDuration = ClusterDuration::from_millis(100);

/// How many blocks on each side of a moment hold the events that decide which view it shows.
const NEARBY_BLOCKS: usize = 2;

const READ_ONLY: Supported = Supported::No("history is read-only");

/// The capabilities of a replay, which allow no operations.
pub(crate) const CAPABILITIES: Capabilities = Capabilities {
    crash: READ_ONLY,
    restart: READ_ONLY,
    pause: READ_ONLY,
    links: READ_ONLY,
    clock: READ_ONLY,
    pace: READ_ONLY,
    disks: READ_ONLY,
    files: READ_ONLY,
    arm: READ_ONLY,
    nudge: READ_ONLY,
    simulation: READ_ONLY,
    clients: READ_ONLY,
    admin: READ_ONLY,
    owns_cluster: false,
};

/// A recording with a playback position.
#[derive(Debug)]
pub struct Replay {
    recording: Recording,
    /// All events of the recording.
    events: EventLog,
    entry_history: EntryHistory,
    past: Arc<ClusterHistory>,
    trends: Arc<Trends>,
    /// The dashboard layouts stored in a recording file, each with the time at which it took
    /// effect.
    layouts: Vec<(u64, RecordedLayout)>,
    /// The times at which the cluster changed, in ascending order. Set only for recordings from a
    /// file.
    changes_ms: Vec<u64>,
    view_times: Vec<(u64, UnixTime)>,
    /// What a file has of the nodes' journals, each with the version of the first view that had it.
    journals: Vec<(u64, Arc<JournalHistory>)>,
    /// The index of the block that is decoded in `records`.
    block: usize,
    records: Vec<TimedRecord>,
    played: usize,
    position: Position,
    /// How many of the latest leaders, outages and incidents a moment is shown with.
    depth: usize,
}

impl Replay {
    /// Creates a replay of the live session, positioned at its end.
    pub(crate) fn from_session(state: &State, recording: Recording) -> Self {
        let events = state.events.clone();
        let entry_history = state.entry_history.clone();
        let trends = Arc::clone(&state.panels.charts.trends);
        Self { trends, ..Self::new(recording, events, entry_history, Arc::clone(&state.view.history), true) }
    }

    /// Creates a replay of a recording from a file, positioned at its start.
    #[must_use]
    pub fn from_recording(recording: Recording, grammar: Grammar) -> Self {
        let all = 0..recording.blocks.len();
        Self::from_blocks(recording, all, grammar)
    }

    /// Returns a view with the status that a full replay shows at `at`. It decodes only the blocks
    /// nearby, unless the status depends on history that the recording does not store with the view.
    pub(crate) fn status_at(recording: &Recording, at: Seek) -> Arc<ClusterView> {
        let replay = |blocks| {
            let mut replay = Self::from_blocks(recording.clone(), blocks, Grammar::default());
            replay.seek(at);
            replay
        };
        let count = recording.blocks.len();
        let block = replay(0..0).block;
        let end = count.min(block + NEARBY_BLOCKS + 1);
        let mut view = replay(block.saturating_sub(NEARBY_BLOCKS)..end).view();

        // Only the first views hold the nodes' journals, whose last minute can still be a finding.
        if view.watched().since_start() < diagnosis::WARNING_WINDOW && block > NEARBY_BLOCKS {
            view = replay(0..end).view();
        }

        let reason = diagnosis::diagnose(&diagnosis::as_running(&view), None).reason;
        let is_healthy = matches!(reason, Reason::Healthy { problems, .. } if problems.is_empty());
        if view.history.recorded.is_some() || is_healthy { view } else { replay(0..count).view() }
    }

    /// Creates a replay that knows only the events and the history of `blocks`.
    fn from_blocks(recording: Recording, blocks: Range<usize>, grammar: Grammar) -> Self {
        let mut state = State::new(Arc::default(), CAPABILITIES);
        state.session.set_grammar(grammar);
        state.events.keeps_all = true;
        let mut history = HistoryTracker::for_replay();
        let mut layouts = Vec::new();
        let mut changes_ms = Vec::new();
        let mut view_times = Vec::new();
        let mut journals = vec![(0, Arc::default())];
        let mut elections = UnseenElections::default();
        for recorded in recording.blocks[blocks].iter().flat_map(|block| block.records().unwrap_or_default()) {
            match &recorded.record {
                Record::Layout(layout) => layouts.push((recorded.at_ms, *layout)),
                Record::View(view) => {
                    view_times.push((recorded.at_ms, view.unix_time));
                    if !view.history.journals.is_empty() {
                        journals.push((view.version, Arc::clone(&view.history.journals)));
                    }
                    elections.record_view(view, &mut state.events);
                }
                Record::Event(event) => elections.record_event(event, &mut state.events),
                _ => {}
            }
            if changes_ms.last() < Some(&recorded.at_ms) && is_change(&state.view, &recorded.record) {
                changes_ms.push(recorded.at_ms);
            }
            apply_record(&mut state, &mut history, recorded.record);
        }
        let State { events, entry_history, view, panels, .. } = state;
        let mut replay = Self::new(recording, events, entry_history, Arc::clone(&view.history), false);
        replay.trends = panels.charts.trends;
        replay.layouts = layouts;
        replay.changes_ms = changes_ms;
        replay.view_times = view_times;
        replay.journals = journals;
        replay.seek(Seek::First);
        replay
    }

    fn new(
        recording: Recording,
        events: EventLog,
        entry_history: EntryHistory,
        past: Arc<ClusterHistory>,
        is_live: bool,
    ) -> Self {
        let (first_ms, last_ms) = recording.span_ms();
        let last_at = recording.blocks.last().map_or(ClusterTime::ZERO, |block| block.last_at);
        let position =
            Position { at_ms: last_ms, first_ms, last_ms, last_at, is_playing: false, speed: NORMAL_SPEED, is_live };
        let mut replay = Self {
            recording,
            events,
            entry_history,
            depth: usize::MAX,
            past,
            trends: Arc::default(),
            layouts: Vec::new(),
            changes_ms: Vec::new(),
            view_times: Vec::new(),
            journals: Vec::new(),
            block: 0,
            records: Vec::new(),
            played: 0,
            position,
        };
        replay.open(replay.recording.blocks.len().saturating_sub(1));
        replay.played = replay.records.len();
        replay
    }

    /// Moves to the first moment at which all nodes follow a leader, or else to the first report.
    ///
    /// Only blocks that begin in the first `STARTUP_MS` are searched. A longer time without a
    /// leader is an outage, which must not be skipped.
    pub(crate) fn skip_startup(&mut self) {
        let until_ms = self.position.first_ms + STARTUP_MS;
        let blocks = self.recording.blocks.iter().take_while(|block| block.first_ms <= until_ms);
        let records = blocks.flat_map(|block| block.records().unwrap_or_default());
        let views: Vec<_> = records.filter_map(|one| Some((one.at_ms, view_in(&one.record)?))).collect();
        let first = |test: fn(&ClusterView) -> bool| views.iter().find(|(_, view)| test(view)).map(|(at_ms, _)| *at_ms);
        let settled = first(|view| {
            diagnosis::verdict(view).is_healthy()
                && view.leader().is_some_and(|leader| view.supporter_count(leader) == view.nodes.len())
        });
        if let Some(at_ms) = settled.or_else(|| first(diagnosis::is_known)) {
            self.seek_to_ms(at_ms);
        }
    }

    /// Returns the layout that the user saw at this moment, if it was recorded.
    pub(crate) fn layout(&self) -> Option<RecordedLayout> {
        self.layouts.iter().rfind(|(at_ms, _)| *at_ms <= self.position.at_ms).map(|(_, layout)| *layout)
    }

    /// Returns the milliseconds at `at_ms` since the cluster last changed, and until it changes next. The
    /// start and end of the recording count as changes. Other changes are known only for a
    /// recording from a file.
    pub(crate) fn distance_to_changes_ms(&self, at_ms: u64) -> (u64, u64) {
        let Position { first_ms, last_ms, .. } = self.position;
        let (past, future) = self.changes_ms.split_at(self.changes_ms.partition_point(|ms| *ms <= at_ms));
        (
            at_ms.saturating_sub(*past.last().unwrap_or(&first_ms)),
            future.first().unwrap_or(&last_ms).saturating_sub(at_ms),
        )
    }

    /// Returns all events of the recording, oldest first.
    pub(crate) const fn events(&self) -> &EventLog {
        &self.events
    }

    /// Returns the position in milliseconds and the Unix time of each view of a file.
    pub(crate) fn view_times(&self) -> &[(u64, UnixTime)] {
        &self.view_times
    }

    pub(crate) const fn position(&self) -> &Position {
        &self.position
    }

    /// Decodes a block and moves to its start. An unreadable block is treated as empty.
    fn open(&mut self, block: usize) {
        self.block = block;
        self.records = self.recording.blocks.get(block).and_then(|block| block.records().ok()).unwrap_or_default();
        self.played = 0;
    }

    /// Moves the playback position. Returns `false` on an attempt to move past the end.
    pub(crate) fn seek(&mut self, seek: Seek) -> bool {
        let Position { at_ms, first_ms, last_ms, .. } = self.position;
        match seek {
            Seek::Step { forward } => {
                self.position.is_playing = false;
                return if forward { self.step_forward() } else { self.step_back() };
            }
            Seek::By(ms) => {
                if ms > 0 && at_ms >= last_ms {
                    return false;
                }
                self.seek_to_ms(at_ms.saturating_add_signed(ms).clamp(first_ms, last_ms));
            }
            Seek::At(at) => self.seek_to_cluster_time(at),
            Seek::First => self.seek_to_ms(first_ms),
            Seek::Last => self.seek_to_ms(last_ms),
            Seek::Play => {
                // Playing from the end restarts the recording.
                if !self.position.is_playing && at_ms >= last_ms {
                    self.seek_to_ms(first_ms);
                }
                self.position.is_playing = !self.position.is_playing;
            }
            Seek::Speed { faster } => {
                let speed = self.position.speed;
                self.position.speed = if faster { (speed + 1).min(SPEEDS.len() - 1) } else { speed.saturating_sub(1) };
            }
        }
        true
    }

    /// Advances playback by `elapsed`. Returns `false` once the end is reached.
    pub(crate) fn play(&mut self, elapsed: Duration) -> bool {
        let (recorded, real) = SPEEDS[self.position.speed];
        let to_ms = self.position.at_ms + (elapsed.as_millis() as u64 * recorded / real).max(1);
        self.seek_to_ms(to_ms.min(self.position.last_ms));
        self.position.is_playing = to_ms < self.position.last_ms;
        self.position.is_playing
    }

    /// Moves to the state after everything that is dated `at` or earlier.
    fn seek_to_cluster_time(&mut self, at: ClusterTime) {
        // Timestamps are displayed in whole milliseconds.
        let until = ClusterTime::from_millis(at.as_millis()) + ClusterDuration::from_micros(999);
        let blocks = &self.recording.blocks;
        self.open(blocks.partition_point(|block| block.last_at <= until).min(blocks.len().saturating_sub(1)));
        let is_later = |timed: &TimedRecord| matches!(&timed.record, Record::View(view) if view.now > until);
        self.played = self.records.iter().position(is_later).unwrap_or(self.records.len());
        // The effect of an event first appears in the view that follows it.
        let shown = self.view().now;
        let is_missing = |line: &EventLine| {
            let is_relevant = !line.is_from_journal && (line.milestone.is_some() || line.at >= at);
            is_relevant && shown < line.at && line.at <= until
        };
        // A node's return has a line only if its departure was replayed, so look at the records too.
        let changes_run_state = |timed: &TimedRecord| match &timed.record {
            Record::Event(ClusterEvent { at, kind: ClusterEventKind::RunState { .. }, .. }) => {
                shown < *at && *at <= until
            }
            _ => false,
        };
        if self.events.lines.iter().any(is_missing) || self.records.iter().any(changes_run_state) {
            self.play_next_view();
        }
        // A node's report can arrive later still.
        let node_events = self.records.iter().filter_map(|timed| match &timed.record {
            Record::Event(ClusterEvent { at, kind: ClusterEventKind::Node { node, event }, .. }) => {
                (at.as_millis() == until.as_millis()).then(|| (*node, event.clone()))
            }
            _ => None,
        });
        let node_events: Vec<_> = node_events.collect();
        let lags = |view: &ClusterView| {
            view.now.since(until) < REPORT_DELAY
                && node_events.iter().any(|(id, event)| view.node(*id).is_some_and(|node| predates(node, event)))
        };
        while lags(&self.view()) && self.play_next_view() {}
        self.sync_position();
    }

    /// Plays up to and including the next view. Returns `false` if there is none.
    fn play_next_view(&mut self) -> bool {
        loop {
            let mut rest = self.records.iter().skip(self.played);
            if let Some(distance) = rest.position(|timed| matches!(timed.record, Record::View(_))) {
                self.played += distance + 1;
                return true;
            }
            if self.block + 1 >= self.recording.blocks.len() {
                return false;
            }
            self.open(self.block + 1);
        }
    }

    /// Moves to a time of the recording.
    pub fn seek_to_ms(&mut self, to_ms: u64) {
        let blocks = &self.recording.blocks;
        let block = blocks.partition_point(|block| block.first_ms <= to_ms).saturating_sub(1);
        if block != self.block || self.records.is_empty() {
            self.open(block);
        }
        self.played = self.records.partition_point(|record| record.at_ms <= to_ms);
        self.position.at_ms = to_ms;
    }

    /// Sets the playback time to that of the last played record.
    fn sync_position(&mut self) {
        let last = self.played.checked_sub(1).and_then(|last| self.records.get(last));
        let before = self.recording.blocks.get(self.block).map_or(0, |block| block.first_ms);
        self.position.at_ms = last.map_or(before, |last| last.at_ms);
    }

    /// Returns the positions in `records` at which the replay stops when the user steps through it.
    /// Each is just after the first view that follows an event or answer.
    fn stops(&self) -> Vec<usize> {
        let mut has_event = false;
        let mut stops = Vec::new();
        for (index, recorded) in self.records.iter().enumerate() {
            match recorded.record {
                Record::Event(_) | Record::Answer { .. } => has_event = true,
                Record::View(_) if std::mem::take(&mut has_event) => stops.push(index + 1),
                Record::View(_) | Record::Layout(_) | Record::Sent { .. } => {}
            }
        }
        stops
    }

    fn step_forward(&mut self) -> bool {
        let mut after = self.played;
        loop {
            if let Some(stop) = self.stops().into_iter().find(|stop| *stop > after) {
                self.played = stop;
                self.sync_position();
                return true;
            }
            if self.block + 1 >= self.recording.blocks.len() {
                let was_at_end = self.position.at_ms >= self.position.last_ms;
                self.seek_to_ms(self.position.last_ms);
                return !was_at_end;
            }
            self.open(self.block + 1);
            after = 0;
        }
    }

    fn step_back(&mut self) -> bool {
        let mut before = self.played;
        loop {
            if let Some(stop) = self.stops().into_iter().rev().find(|stop| *stop < before) {
                self.played = stop;
                self.sync_position();
                return true;
            }
            if self.block == 0 {
                self.seek_to_ms(self.position.first_ms);
                return true;
            }
            self.open(self.block - 1);
            before = usize::MAX;
        }
    }

    /// Returns the cluster view at the playback position.
    #[must_use]
    pub fn view(&self) -> Arc<ClusterView> {
        let here = self.records.iter().take(self.played).rev().find_map(|recorded| view_in(&recorded.record));
        // Playback may not have reached the first view of the current block yet. In that case, use
        // the last view of an earlier block.
        let before = || {
            let blocks = self.recording.blocks.iter().take(self.block).rev();
            blocks
                .filter_map(|block| block.records().ok())
                .find_map(|records| records.iter().rev().find_map(|one| view_in(&one.record)))
        };
        let after = || self.records.iter().find_map(|recorded| view_in(&recorded.record));
        let mut view = here.or_else(before).or_else(after).unwrap_or_default();
        let mut past = self.past.until(view.now, self.depth);
        if let Some(recorded) = &view.history.recorded
            && let Some(leaders) = self.past.leaders_as_known(recorded, self.depth)
        {
            past.leaders = leaders;
        }
        let journals = self.journals.iter().rfind(|(since, _)| *since <= view.version);
        view.history = Arc::new(ClusterHistory {
            recorded: view.history.recorded.clone(),
            blind_at: view.history.blind_at.or(past.blind_at),
            journals: journals.map_or(past.journals, |(_, journals)| Arc::clone(journals)),
            ..past
        });
        Arc::new(view)
    }

    /// Calls `film` while each moment has only its recent past, as on a live dashboard. Otherwise
    /// each of many frames would copy all that came before it.
    pub(crate) fn with_recent_past<T>(&mut self, film: impl FnOnce(&mut Self) -> T) -> T {
        let depth = std::mem::replace(&mut self.depth, RECENT);
        let result = film(self);
        self.depth = depth;
        result
    }

    /// Loads the current moment into `state`, keeping the user's layout, colors and selection.
    pub(crate) fn show(&self, state: &mut State) {
        let view = self.view();
        let is_played = |line: &&EventLine| event_time_us(line) <= view.now.as_signed_micros();

        // As on the live dashboard, drop old routine events before old milestones.
        let mut lines = std::collections::VecDeque::new();
        let mut milestones = 0;
        // The tallest screen of an export shows 200 lines.
        let depth = self.depth.saturating_mul(4);
        for line in self.events.lines.iter().rev().filter(is_played) {
            let is_recent = lines.len() < MAX_EVENTS.min(depth);
            if is_recent || line.milestone.is_some() {
                milestones += usize::from(line.milestone.is_some());
                lines.push_front(line.clone());
            }
            if milestones == depth {
                break;
            }
        }
        let newest = lines.back().map_or(0, |line| line.serial);
        let at = state.events.cursor.filter(|at| at.selected <= newest && at.top <= newest);
        state.events = EventLog {
            lines,
            next_serial: newest + 1,
            cursor: at,
            journal: Arc::clone(&self.events.journal),
            keeps_all: false,
        };
        state.entry_history = self.entry_history.until(view.now);
        state.panels.diagram.set_flights(Flights::at(&view));
        state.panels.charts.trends = Arc::clone(&self.trends);
        state.clock.record_view();
        if view.node(state.panels.nodes.selected()).is_none()
            && let Some(first) = view.nodes.first()
        {
            state.panels.nodes.select(first.id);
        }
        state.view = view;
        state.replay = Some(self.position.clone());
        state.display.invalidate();
    }
}

/// Whether a running node's report is evidently older than one of its events.
fn predates(node: &NodeView, event: &Event) -> bool {
    let lacks_effect = match event.kind {
        EventKind::BecameLeader => !node.is_leader(),
        EventKind::SteppedDown { .. } => node.is_leader(),
        EventKind::BecameFollower { leader: Some(_) } => node.leader.is_none(),
        EventKind::Committed { index } => node.commit < Some(index),
        _ => false,
    };
    node.is_running() && (node.term < Some(event.term) || (node.term == Some(event.term) && lacks_effect))
}

fn is_change(old: &ClusterView, record: &Record) -> bool {
    let Record::View(new) = record else { return true };
    // If time advances while the clock is stopped, the user is single-stepping. Each step counts as
    // a change.
    let is_step = new.stopped && new.now != old.now;
    is_step || !is_unchanged(old, new) || diagnosis::verdict(old).kind() != diagnosis::verdict(new).kind()
}

fn view_in(record: &Record) -> Option<ClusterView> {
    if let Record::View(view) = record { Some((**view).clone()) } else { None }
}

/// Takes the history from the shown view while it changes. Otherwise each change would copy all of it.
fn change_history(state: &mut State, history: &mut HistoryTracker, change: impl FnOnce(&mut HistoryTracker)) {
    let shown = Arc::make_mut(&mut state.view);
    shown.history = Arc::default();
    change(history);
    shown.history = history.so_far();
}

/// Applies a record to `state` as if it had arrived from a live session.
fn apply_record(state: &mut State, history: &mut HistoryTracker, record: Record) {
    match record {
        Record::View(mut view) => {
            change_history(state, history, |history| {
                history.adopt_journals(&view.history.journals);
                history.record_view(&mut view);
            });
            for event in history.take_missing_lines() {
                update(state, UiEvent::Observed(Observation::Event(Arc::new(event))));
            }
            update(state, UiEvent::View(Arc::new(*view)));
        }
        Record::Event(event) => {
            change_history(state, history, |history| history.record_event(&event));
            update(state, UiEvent::Observed(Observation::Event(Arc::new(event))));
        }
        Record::Layout(_) | Record::Sent { .. } => {}
        Record::Answer { at, command, result, is_ok, is_milestone } => {
            let tone = if is_ok { Tone::Info } else { Tone::Bad };
            let unix_time = state.view.unix_time_at(at);
            state.events.push(EventLine::answer(at, unix_time, &command, result.as_deref(), tone, is_milestone));
        }
    }
}

pub(crate) fn handle_action(action: ReplayAction) -> Vec<Effect> {
    vec![Effect::Replay(match action {
        ReplayAction::Branch => return vec![Effect::BranchFromReplay],
        ReplayAction::Back => Seek::Step { forward: false },
        ReplayAction::Forward => Seek::Step { forward: true },
        ReplayAction::Earlier => Seek::By(-1_000),
        ReplayAction::Later => Seek::By(1_000),
        ReplayAction::MuchEarlier => Seek::By(-10_000),
        ReplayAction::MuchLater => Seek::By(10_000),
        ReplayAction::Play => Seek::Play,
        ReplayAction::Slower => Seek::Speed { faster: false },
        ReplayAction::Faster => Seek::Speed { faster: true },
        ReplayAction::First => Seek::First,
        ReplayAction::Last => Seek::Last,
    })]
}

/// Tells the user that history and recordings are read-only.
pub(crate) fn refuse(state: &mut State) -> Vec<Effect> {
    let is_live = state.replay.as_ref().is_some_and(|position| position.is_live);
    let text = if is_live {
        "history is read-only: F returns to the live view"
    } else {
        "this is a recording: it cannot be changed"
    };
    warn(state, text)
}
