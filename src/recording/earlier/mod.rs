//! Reads the blocks of formats 1 to 6. They are converted in memory, each time that they are decoded.
//!
//! Those formats hold some facts only in message texts, and others in side records before their view. The
//! types and phrases here mirror them, and must never change. Files in `tests/fixtures` test them.

mod format1;

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::Deserialize;

use super::{Block, BlockError, Entry, Record, RecordedLayout};
use crate::model::grammar::Grammar;
use crate::model::history::StatusHistory;
use crate::model::kind::{Kind, Trait};
use crate::model::{
    Bound, ClusterEvent, ClusterEventKind, ClusterView, DataSample, ElectionRules, Ending, Figures, IndirectEvidence,
    Operation, OutagePhases, PolledChange, RunState, old_wording,
};
use crate::raft::{Event, Index, MessageKind, NodeId, Term};
use crate::util::time::{ClusterDuration, ClusterTime};

/// A record of formats 2 to 6. Each format has added variants at the end.
#[derive(Deserialize)]
enum OldRecord {
    View(Box<ClusterView>),
    Event(OldEvent),
    Answer { at: ClusterTime, line: String, is_ok: bool, is_milestone: bool },
    Layout(RecordedLayout),
    Indirect(Vec<(NodeId, IndirectEvidence)>),
    Figures(Vec<(NodeId, Figures)>),
    Sent { line: String },
    History(StatusHistory, Vec<(NodeId, String)>),
    Data(Vec<(NodeId, DataSample)>),
    Rules(ElectionRules),
}

#[derive(Deserialize)]
struct OldEvent {
    number: u64,
    at: ClusterTime,
    kind: OldEventKind,
}

#[derive(Deserialize)]
enum OldEventKind {
    Node { node: NodeId, event: Event },
    RunState { node: NodeId, run_state: RunState },
    Note { node: NodeId, note: String },
    Applied { node: NodeId, index: Index, previous_index: Index, command: String },
    Faults { message: String },
    Dropped { from: NodeId, to: NodeId, kind: MessageKind, count: u64 },
    Clock { message: String },
    Outage(OutagePhases),
    Forecast { message: String, was_correct: Option<bool> },
    Polled { node: NodeId, change: String },
    Finding { node: Option<NodeId>, kind: String, text: String, lasted: Option<ClusterDuration> },
    LostElection { term: Term, votes: Vec<(NodeId, usize)>, needed: usize },
    LeaderGone { at_least: Option<ClusterDuration>, cause: String },
}

/// The side records since the previous view.
#[derive(Default)]
struct SideRecords {
    indirect: BTreeMap<NodeId, IndirectEvidence>,
    figures: BTreeMap<NodeId, Figures>,
    data: BTreeMap<NodeId, DataSample>,
    history: Option<StatusHistory>,
    former_members: Vec<(NodeId, String)>,
    rules: Option<ElectionRules>,
}

pub(super) fn entries(block: &Block) -> Result<Vec<Entry>, BlockError> {
    let records: Vec<(u64, OldRecord)> = if block.format == 1 { format1::records(block)? } else { block.decode()? };

    let mut entries = Vec::new();
    let mut side = SideRecords::default();
    let mut sent = Vec::new();
    for (at_ms, old) in records {
        let mut add = |record| entries.push(Entry { at_ms, record, former_members: Vec::new() });
        match old {
            OldRecord::View(view) => entries.push(std::mem::take(&mut side).add_to(at_ms, view)),
            OldRecord::Event(OldEvent { number, at, kind }) => {
                add(Record::Event(ClusterEvent { number, at, kind: kind.into() }));
            }
            OldRecord::Answer { at, line, is_ok, is_milestone } => {
                let line = line.trim_start_matches("$ ");
                let command = command_in(line, &sent).unwrap_or(line);
                let result =
                    line.strip_prefix(command).and_then(|rest| rest.strip_prefix(SEPARATOR)).map(str::to_owned);
                add(Record::Answer { at, command: command.to_owned(), result, is_ok, is_milestone });
            }
            OldRecord::Layout(layout) => add(Record::Layout(layout)),
            OldRecord::Sent { line } => {
                sent.push(line.clone());
                add(Record::Sent { line });
            }
            OldRecord::Indirect(all) => side.indirect = all.into_iter().collect(),
            OldRecord::Figures(all) => side.figures = all.into_iter().collect(),
            OldRecord::Data(all) => side.data = all.into_iter().collect(),
            OldRecord::Rules(rules) => side.rules = Some(rules),
            OldRecord::History(history, names) => {
                side.history = Some(history);
                side.former_members = names;
            }
        }
    }
    Ok(entries)
}

impl SideRecords {
    fn add_to(mut self, at_ms: u64, mut view: Box<ClusterView>) -> Entry {
        view.rules = self.rules;
        Arc::make_mut(&mut view.history).recorded = self.history;
        for node in &mut view.nodes {
            node.data = self.data.remove(&node.id);
            node.vitals.figures = self.figures.remove(&node.id).unwrap_or_default();
            if let Some(connection) = &mut node.connection {
                connection.indirect = self.indirect.remove(&node.id).unwrap_or_default();
            }
        }

        read_texts(&mut view);
        Entry { at_ms, record: Record::View(view), former_members: self.former_members }
    }
}

fn read_texts(view: &mut ClusterView) {
    for node in &mut view.nodes {
        old_wording::read_run_state(&mut node.run_state);
        if let Some(report) = &mut node.native {
            old_wording::read_report(report);
        }
        if let RunState::Unreachable { reason, .. } = &node.run_state {
            node.is_unrecorded = *reason == "nothing was recorded for this time";
        }
    }
    for fault in &mut view.faults {
        fault.kind = old_wording::kind_of_fault(&fault.text);
    }
    for alarm in &mut view.alarms {
        old_wording::read_alarm(&mut alarm.kind);
    }
}

impl From<OldEventKind> for ClusterEventKind {
    fn from(old: OldEventKind) -> Self {
        use OldEventKind as Old;
        let mut kind = match old {
            Old::Node { node, event } => Self::Node { node, event },
            Old::RunState { node, run_state } => Self::RunState { node, run_state },
            Old::Note { node, note } => Self::Note { node, note },
            Old::Applied { node, index, previous_index, command } => {
                Self::Applied { node, index, previous_index, command }
            }
            Old::Faults { message } => Self::Faults { message },
            Old::Dropped { from, to, kind, count } => Self::Dropped { from, to, kind, count },
            Old::Clock { message } => Self::Clock { is_setting: is_clock_setting(&message), message },
            Old::Outage(phases) => Self::Outage(phases),
            Old::Forecast { message, was_correct } => Self::Forecast { message, was_correct },
            Old::Polled { node, change } => Self::Polled { node, change: polled_change(change) },
            Old::Finding { node, kind, text, lasted } => {
                let ending = lasted.map(|lasted| ending(&kind, &text, lasted));
                Self::Finding { node, kind, text, ending }
            }
            Old::LostElection { term, votes, needed } => Self::LostElection { term, votes, needed },
            Old::LeaderGone { at_least, cause } => Self::LeaderGone { at_least, cause },
        };
        old_wording::read_event(&mut kind);
        kind
    }
}

fn is_clock_setting(message: &str) -> bool {
    let starts = ["the cluster's clock is stopped", "the cluster's clock runs", "cluster time runs at"];
    starts.iter().any(|start| message.starts_with(start))
}

fn polled_change(text: String) -> PolledChange {
    let Some(rest) = text.strip_prefix("is the leader") else { return PolledChange::Other(text) };
    let term = rest.strip_prefix(" in term ").and_then(|term| term.parse().ok());
    PolledChange::Elected { term: term.map(Term) }
}

/// Reads a line such as `n2 restarts after at most 3s`.
fn ending(kind: &str, text: &str, lasted: ClusterDuration) -> Ending {
    let length = text.rsplit_once(" after ").map_or("", |(_, length)| length);
    let bounds = [("about ", Bound::About), ("at least ", Bound::AtLeast), ("at most ", Bound::AtMost)];
    let bound =
        bounds.into_iter().find(|(words, _)| length.starts_with(words)).map_or(Bound::Exact, |(_, bound)| bound);

    let is_run_state = Kind::named(kind).is_some_and(|kind| kind.is(Trait::RunState));
    Ending { is_restart: is_run_state && text.contains(" restarts"), ..Ending::after(lasted, bound) }
}

/// Stands between the command and the result in an answer. A key or a value can contain it too.
const SEPARATOR: &str = ": ";

/// Finds the command in an answer such as `crash n3: n3 crashed`, unless its end is unclear. `sent` has
/// the commands before it, which drills and the first releases did not record.
fn command_in<'a>(answer: &'a str, sent: &[String]) -> Option<&'a str> {
    let starts: Vec<_> = answer.match_indices(SEPARATOR).filter_map(|(end, _)| answer.get(..end)).collect();
    if let Some(command) = starts.iter().rfind(|start| sent.iter().any(|line| line == *start)) {
        return Some(command);
    }
    if let [only] = starts[..] {
        return Some(only);
    }

    let grammar = Grammar::default();
    let mut commands = starts.into_iter().filter_map(|start| Some((start, grammar.parse(start).ok()?)));
    let (first, operation) = commands.next()?;
    let has_free_text = matches!(operation, Operation::Submit { .. } | Operation::Read { .. });
    if has_free_text && commands.next().is_some() { None } else { Some(first) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endings_are_read_as_their_releases_wrote_them() {
        for (kind, text, bound, is_restart) in [
            ("down", "n2 restarts after 3s", Bound::Exact, true),
            ("unreachable", "n2 restarts after at most 3s", Bound::AtMost, true),
            ("unreachable", "n2 answers again after at least 3s", Bound::AtLeast, false),
            ("link-down", "the link between n1 and n2 works again after about 3s", Bound::About, false),
            ("restarts", "n2 restarts no more after 3s", Bound::Exact, false),
        ] {
            let lasted = ClusterDuration::from_secs(3);
            assert_eq!(ending(kind, text, lasted), Ending { is_restart, ..Ending::after(lasted, bound) }, "{text}");
        }
    }

    #[test]
    fn polled_elections_are_read_with_their_terms() {
        assert_eq!(polled_change("is the leader in term 7".into()), PolledChange::Elected { term: Some(Term(7)) });
        assert_eq!(polled_change("is the leader".into()), PolledChange::Elected { term: None });
        assert_eq!(polled_change("follows m1 in term 7".into()), PolledChange::Other("follows m1 in term 7".into()));
    }

    #[test]
    fn command_of_an_answer_is_found_unless_a_value_makes_its_end_unclear() {
        let unclear = "submit INCR a: 5: 6";
        for (answer, sent, expected) in [
            ("crash n3: n3 crashed", None, Some("crash n3")),
            ("crash n9: refused: no such node", None, Some("crash n9")),
            ("submit INCREMENT: 1", None, Some("submit INCREMENT")),
            ("submit SET a …", None, None),
            (unclear, None, None),
            (unclear, Some("submit INCR a: 5"), Some("submit INCR a: 5")),
            (unclear, Some("submit INCR a"), Some("submit INCR a")),
        ] {
            assert_eq!(command_in(answer, &Vec::from_iter(sent.map(str::to_owned))), expected, "{answer}");
        }
    }
}
