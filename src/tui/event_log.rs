//! The lines of the Events pane.

use std::collections::VecDeque;
use std::sync::Arc;

use super::elements::Tone;
use crate::model::Before;
use crate::model::narrate::Vain;
use crate::raft::{NodeId, Term};

/// How many events are kept.
pub const EVENTS_KEPT: usize = 4000;

/// A line of the events panel. Its texts are clean.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EventLine {
    /// Rises by one with each line.
    pub serial: u64,
    /// Cluster time in microseconds; where it is `earlier`, how long that was before this session.
    pub at_us: u64,
    /// By the clock of this machine, in microseconds since 1970, where that is known.
    pub unix_us: Option<u64>,
    /// It happened before this session, as a node's journal says.
    pub earlier: bool,
    /// When the last event happened that it stands for.
    pub last_us: u64,
    pub node: Option<NodeId>,
    /// The sentence to show.
    pub text: String,
    /// The same in plain words, if the event is a milestone.
    pub milestone: Option<String>,
    /// Why it happened, if known.
    pub cause: Option<String>,
    /// How it stands out.
    pub tone: Tone,
    /// What is done all the time.
    pub routine: Option<Routine>,
    /// How many events it stands for.
    pub times: u64,
}

impl EventLine {
    /// What came of an operation of this console; `text` is clean.
    #[must_use]
    pub fn answer(at_us: u64, unix_us: Option<u64>, text: String, tone: Tone, is_milestone: bool) -> Self {
        let asked = text.strip_prefix("$ submit ").or_else(|| text.strip_prefix("$ ")).unwrap_or(&text);
        Self {
            milestone: is_milestone.then(|| format!("you: {asked}")),
            serial: 0,
            at_us,
            unix_us,
            earlier: false,
            last_us: at_us,
            node: None,
            text,
            cause: None,
            tone,
            routine: None,
            times: 1,
        }
    }
}

/// What is done all the time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Routine {
    Committed,
    Applied,
    /// A node looks for a leader in vain, in this term.
    Vain(Vain, Term),
}

impl Routine {
    /// Whether a working cluster does it.
    #[must_use]
    pub const fn is_work(self) -> bool {
        matches!(self, Self::Committed | Self::Applied)
    }
}

/// Routine events of this much cluster time, in microseconds, become one line: a load must not wash away what matters.
const ROUTINE_US: u64 = 300_000;

/// What a node does in vain it does again after an election timeout.
const VAIN_US: u64 = 1_000_000;

/// So many lines of routine may lie between two that become one: some of each node.
const BETWEEN_MAX: usize = 32;

/// What happened, newest last; the oldest fall out.
#[derive(Clone, Debug, Default)]
pub struct Events {
    /// The lines, the oldest first.
    pub lines: VecDeque<EventLine>,
    /// The serial number of the next line.
    pub next_serial: u64,
    /// `None`: the newest are shown. Otherwise which line is on top and which is selected.
    pub at: Option<EventsAt>,
    /// What nodes' journals said that is among the lines.
    pub before: Arc<Before>,
    /// No line is dropped. A replay sets this, because its recording is bounded already.
    pub keeps_all: bool,
}

/// Two branches of a simulation, from the moment at which they differ.
#[derive(Clone, Debug, Default)]
pub struct BranchComparison {
    pub names: [String; 2],
    /// The events of each branch, the oldest first.
    pub lines: [Vec<EventLine>; 2],
}

impl BranchComparison {
    #[must_use]
    pub fn of(names: [String; 2], events: [&Events; 2]) -> Self {
        let is_same = |(one, other): &(&EventLine, &EventLine)| (one.at_us, &one.text) == (other.at_us, &other.text);
        let same = events[0].lines.iter().zip(&events[1].lines).take_while(is_same).count();
        let milestones =
            |events: &Events| events.lines.iter().skip(same).filter(|line| line.milestone.is_some()).cloned().collect();
        Self { names, lines: events.map(milestones) }
    }
}

/// A place in the events that does not move when more happens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EventsAt {
    /// Serial number of the top line.
    pub top: u64,
    /// Serial number of the selected line.
    pub selected: u64,
}

impl Events {
    /// Appends a line, numbered.
    ///
    /// Routine joins a line of its kind just before, if nothing else happened since.
    pub fn push(&mut self, line: EventLine) {
        if let Some(routine) = line.routine {
            let within = if routine.is_work() { ROUTINE_US } else { VAIN_US };
            let joins = |earlier: &&mut EventLine| {
                earlier.routine == line.routine
                    && earlier.node == line.node
                    && line.at_us.saturating_sub(earlier.last_us) < within
            };
            let passes = |earlier: &&mut EventLine| {
                earlier.routine.is_some_and(|earlier| earlier.is_work() || !routine.is_work())
            };
            let most = if routine.is_work() { 2 } else { BETWEEN_MAX };
            let recent = self.lines.iter_mut().rev().take_while(passes).take(most);
            if let Some(earlier) = recent.into_iter().find(joins) {
                (earlier.times, earlier.last_us) = (earlier.times + 1, line.at_us);
                // Work is shown as it goes on; other lines stay what and when they were, so that their order is true.
                if routine.is_work() {
                    *earlier = EventLine { serial: earlier.serial, times: earlier.times, ..line };
                }
                return;
            }
        }
        self.lines.push_back(EventLine { serial: self.next_serial, ..line });
        self.next_serial += 1;
        if self.lines.len() > EVENTS_KEPT && !self.keeps_all {
            // A long load must not push the milestones out.
            let oldest = self.lines.iter().take(EVENTS_KEPT / 2).position(|line| line.milestone.is_none());
            self.lines.remove(oldest.unwrap_or(0));
        }
        if let (Some(at), Some(oldest)) = (self.at.as_mut(), self.lines.front()) {
            at.top = at.top.max(oldest.serial);
            at.selected = at.selected.max(oldest.serial);
        }
    }

    /// Puts what happened before this session below everything, in place of what was known of it; the oldest first. Returns by
    /// how much the serial numbers of all other lines have changed.
    pub fn set_earlier(&mut self, earlier: Vec<EventLine>) -> i64 {
        let known = self.lines.iter().take_while(|line| line.earlier).count();
        let first = self.lines.get(known).map_or(self.next_serial, |line| line.serial);
        self.lines.drain(..known);
        let room = EVENTS_KEPT.saturating_sub(self.lines.len());
        for line in earlier.into_iter().rev().take(room) {
            self.lines.push_front(line);
        }
        let now = self.lines.iter().take_while(|line| line.earlier).count() as u64;
        let moved = now.cast_signed() - first.cast_signed();
        for (serial, line) in (0..).zip(&mut self.lines) {
            line.serial = serial;
        }
        self.next_serial = self.lines.len() as u64;
        if let Some(at) = &mut self.at {
            at.top = at.top.saturating_add_signed(moved);
            at.selected = at.selected.saturating_add_signed(moved);
        }
        moved
    }

    /// Serial number of the newest line.
    #[must_use]
    pub fn newest(&self) -> Option<u64> {
        self.lines.back().map(|line| line.serial)
    }

    /// The line with this serial number.
    #[must_use]
    pub fn line(&self, serial: u64) -> Option<&EventLine> {
        // Going back in time leaves gaps in the serial numbers.
        self.lines.get(self.lines.binary_search_by_key(&serial, |line| line.serial).ok()?)
    }
}
