//! Converts a recording to the JSON data that the HTML replay displays.
//!
//! Fields in milliseconds are real time since the recording started. Fields in microseconds are
//! cluster time. The data matches `raft-tui replay --at`, unless the recording is so long that some
//! views are omitted.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use super::lanes::{self, IncidentSpan, WriteSpan};
use super::postmortem;
use crate::diagnosis::{self, entries};
use crate::model::grammar::Grammar;
use crate::model::topology::Topology;
use crate::model::{ClusterView, NodeView};
use crate::raft::{Index, MessageKind, NodeId};
use crate::recording::Recording;
use crate::tui::elements::Tone;
use crate::tui::flights::describe_message;
use crate::tui::replay::Replay;
use crate::tui::seek::Seek;
use crate::util::time::{ClusterTime, UnixTime};

/// The maximum number of views exported, which covers ten minutes of a busy cluster. Longer
/// recordings are sampled evenly.
pub const MAX_FRAMES: usize = 6_000;

/// The maximum number of messages exported. Heartbeats and append replies are dropped first, and
/// then the oldest messages.
pub const MESSAGES_MAX: usize = 10_000;
/// The export includes this many of the most recent events. Of the older events, only the
/// non-routine ones (milestones) are kept.
pub const EVENTS_MAX: usize = 20_000;

/// The number of recent entries shown for each log.
const VISIBLE_ENTRIES: u64 = 8;

/// The state of the cluster at one point in time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct ClusterFrame {
    /// The index of the cluster summary in the string table.
    headline: usize,
    leader: Option<String>,
    /// The cut links, as (from, to).
    cut: Vec<(String, String)>,
    /// The indexes of the active faults in the string table.
    faults: Vec<usize>,
    /// The visible part of the Raft logs. The first list holds the log indexes. The second holds
    /// one string table reference per node, to that node's tab-separated cells.
    logs: (Vec<u64>, Vec<usize>),
}

/// A node's presence, role, term, last log index, commit index and applied index.
type NodeFrame = (&'static str, Option<&'static str>, Option<u64>, Option<u64>, Option<u64>, Option<u64>);

/// The state changes of a node. The state is `None` while the node is not a member.
#[derive(Clone, Debug, Serialize)]
struct NodeHistory {
    id: String,
    changes: Vec<(u64, Option<NodeFrame>)>,
}

#[derive(Clone, Debug, Serialize)]
struct ReplayEvent {
    #[serde(rename = "us")]
    at: ClusterTime,
    text: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    cause: Option<String>,
    /// The style of the event: `good`, `bad`, `warn` or empty.
    #[serde(skip_serializing_if = "str::is_empty")]
    tone: &'static str,
    /// Whether the event is routine, as opposed to a milestone.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    routine: bool,
}

/// A message as (send time, arrival time, sender, receiver, kind, description). The description is
/// an index into the string table. The arrival time is `None` if the message was lost.
type MessageRow = (ClusterTime, Option<ClusterTime>, String, String, &'static str, usize);

/// The data that the HTML replay displays.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct ReplayData {
    version: u32,
    pub name: String,
    /// Descriptions of the data that was truncated, such as "10000 of 12000 messages".
    #[serde(skip)]
    pub omissions: Vec<String>,
    /// The markup with which the page begins.
    #[serde(skip)]
    pub postmortem: String,
    #[serde(rename = "lasts_ms")]
    duration_ms: u64,
    /// The initial playback position.
    #[serde(rename = "opens_ms")]
    initial_ms: u64,
    /// The start and end of each write outage, in cluster time.
    outages: Vec<(ClusterTime, Option<ClusterTime>)>,
    /// The Unix time at which the recording started.
    unix_ms: Option<u64>,
    /// The real time and the cluster time of each exported view.
    clock: Vec<(u64, ClusterTime)>,
    #[serde(rename = "words")]
    strings: Vec<String>,
    cluster: Vec<(u64, ClusterFrame)>,
    nodes: Vec<NodeHistory>,
    events: Vec<ReplayEvent>,
    messages: Vec<MessageRow>,
    /// The cluster time, node and term of each change of leader.
    leaders: Vec<(ClusterTime, String, u64)>,
    faults: Vec<IncidentSpan>,
    /// The end of each leadership in `leaders`.
    leader_ends: Vec<Option<ClusterTime>>,
    outage_labels: Vec<String>,
    writes: Vec<WriteSpan>,
    /// The Unix time at cluster time zero, if times of day are shown.
    origin_unix_us: Option<u64>,
}

/// A table of deduplicated strings.
#[derive(Default)]
struct StringTable {
    indexes: BTreeMap<String, usize>,
    all: Vec<String>,
}

impl StringTable {
    fn intern(&mut self, text: String) -> usize {
        if let Some(index) = self.indexes.get(&text) {
            return *index;
        }
        self.all.push(text.clone());
        self.indexes.insert(text, self.all.len() - 1);
        self.all.len() - 1
    }
}

fn node_frame(view: &ClusterView, node: &NodeView) -> NodeFrame {
    (
        diagnosis::presence(view, node).name(),
        node.role_name(),
        node.term.map(|term| term.0),
        node.last.map(|last| last.index.0),
        node.commit.map(|index| index.0),
        node.applied.map(|index| index.0),
    )
}

/// Returns the log indexes to show, and each node's row as an index into `strings`. The newest
/// entries are always shown. If the logs conflict before those, the first conflicting entry is
/// shown too.
fn log_rows(view: &ClusterView, strings: &mut StringTable) -> (Vec<u64>, Vec<usize>) {
    let end = view.nodes.iter().filter_map(NodeView::status).map(|status| status.last.index.0).max().unwrap_or(0);
    let first = end.saturating_sub(VISIBLE_ENTRIES) + 1;
    let conflict = entries::find_anomalies(view).into_iter().find(|item| item.is_conflict && item.from < first);
    let indexes: Vec<_> = conflict.map(|item| item.from).into_iter().chain(first..=end).collect();
    let leader = view.leader();
    let shows_values = entries::shows_values(view);
    let row = |node| {
        let cell = |index| {
            entries::cell(node, leader, index).marked(entries::label(view, node, index).filter(|_| shows_values))
        };
        strings
            .intern(indexes.iter().map(|index| cell(Index(*index)).unwrap_or_default()).collect::<Vec<_>>().join("\t"))
    };
    let rows = view.nodes.iter().map(row).collect();
    (indexes, rows)
}

fn cluster_frame(view: &ClusterView, strings: &mut StringTable) -> ClusterFrame {
    let ids = || view.nodes.iter().map(|node| node.id);
    let pairs = ids().flat_map(|from| ids().map(move |to| (from, to)));
    let cut =
        pairs.filter(|(from, to)| from != to && Topology::of(view).measured_link(*from, *to).reachability.is_blocked());
    ClusterFrame {
        headline: strings.intern(diagnosis::summary(&diagnosis::as_running(view))),
        logs: log_rows(view, strings),
        leader: view.leader().map(|leader| leader.id.to_string()),
        cut: cut.map(|(from, to)| (from.to_string(), to.to_string())).collect(),
        faults: view.faults.iter().map(|fault| strings.intern(fault.text.clone())).collect(),
    }
}

/// Appends a state to `changes` if it differs from the previous state.
fn push_if_changed<T: PartialEq>(changes: &mut Vec<(u64, T)>, at_ms: u64, now: T) {
    if changes.last().is_none_or(|(_, before)| *before != now) {
        changes.push((at_ms, now));
    }
}

/// Maps a message's send time, sender, receiver and kind to its arrival time and description.
type SentMessages = BTreeMap<(ClusterTime, NodeId, NodeId, MessageKind), (Option<ClusterTime>, String)>;

fn messages(sent: SentMessages, strings: &mut StringTable) -> Vec<MessageRow> {
    let is_routine = |kind: MessageKind| matches!(kind, MessageKind::Heartbeat | MessageKind::AppendEntriesReply);
    let is_over_limit = sent.len() > MESSAGES_MAX;
    let kept = sent.into_iter().filter(|((.., kind), _)| !is_over_limit || !is_routine(*kind));
    let mut all: Vec<MessageRow> = kept
        .map(|((sent_at, from, to, kind), (due_at, description))| {
            (sent_at, due_at, from.to_string(), to.to_string(), kind.name(), strings.intern(description))
        })
        .collect();
    let too_many = all.len().saturating_sub(MESSAGES_MAX);
    all.drain(..too_many);
    all
}

/// Describes what the export leaves out. `counts` holds a `(shown, total)` pair for views, events
/// and messages, in that order.
fn omissions(counts: [(usize, usize); 3]) -> Vec<String> {
    let named = counts.into_iter().zip(["moments", "events", "messages"]).filter(|((shown, all), _)| shown < all);
    named.map(|((shown, all), noun)| format!("{shown} of {all} {noun}")).collect()
}

const fn tone(tone: Tone) -> &'static str {
    match tone {
        Tone::Good => "good",
        Tone::Warn => "warn",
        Tone::Bad => "bad",
        Tone::Plain | Tone::Quiet | Tone::Info => "",
    }
}

impl ReplayData {
    /// Converts a recording. The page opens at `at`, or else in the longest outage, or after the cluster's startup.
    pub(crate) fn from_recording(recording: Recording, grammar: Grammar, at: Option<Seek>) -> Self {
        let mut replay = Replay::from_recording(recording, grammar);
        let mut times: Vec<_> = replay.view_times().iter().map(|(at_ms, _)| *at_ms).collect();
        times.dedup();
        let first_ms = replay.position().first_ms;
        let first = replay.view();
        match at {
            Some(at) => _ = replay.seek(at),
            None => replay.skip_startup(),
        }
        let mut initial_ms = replay.position().at_ms - first_ms;
        let mut strings = StringTable::default();
        let mut clock = Vec::new();
        let mut cluster = Vec::new();
        let mut nodes: BTreeMap<NodeId, Vec<(u64, Option<NodeFrame>)>> = BTreeMap::new();
        let mut sent = SentMessages::new();
        for &at_ms in times.iter().step_by(times.len().div_ceil(MAX_FRAMES).max(1)) {
            replay.seek(Seek::By(at_ms.cast_signed() - replay.position().at_ms.cast_signed()));
            let view = replay.with_recent_past(|replay| replay.view());
            let at_ms = at_ms - first_ms;
            clock.push((at_ms, view.now));
            push_if_changed(&mut cluster, at_ms, cluster_frame(&view, &mut strings));
            let known: BTreeSet<_> = nodes.keys().copied().chain(view.nodes.iter().map(|node| node.id)).collect();
            for id in known {
                let now = view.node(id).map(|node| node_frame(&view, node));
                push_if_changed(nodes.entry(id).or_default(), at_ms, now);
            }
            for node in &view.nodes {
                for message in &node.sent {
                    let key = (message.sent_at, node.id, message.to, message.kind);
                    sent.entry(key).or_insert_with(|| (message.due_at, describe_message(message)));
                }
            }
        }
        replay.seek(Seek::Last);
        let last = replay.view();
        let events = replay.events().lines.iter().filter(|line| !line.is_from_journal).map(|line| ReplayEvent {
            at: line.at,
            text: line.milestone.as_ref().unwrap_or(&line.text).clone(),
            cause: line.cause.clone(),
            tone: tone(line.tone),
            routine: line.milestone.is_none(),
        });
        let all_events = events.clone().count();
        let all_messages = sent.len();
        let kept = events.enumerate().filter(|(index, event)| !event.routine || index + EVENTS_MAX >= all_events);
        let mut events: Vec<_> = kept.map(|(_, event)| event).collect();
        let messages = messages(sent, &mut strings);
        events.sort_by_key(|event| event.at);
        let past = &last.history;
        let leaders = past.leaders.iter();
        if at.is_none()
            && let Some(worst) = lanes::worst_moment(&last)
            && let Some((ms, _)) = clock.iter().rfind(|(_, seen)| *seen <= worst)
        {
            initial_ms = *ms;
        }
        let began = clock.first().map_or(ClusterTime::ZERO, |(_, at)| *at);
        Self {
            version: 1,
            omissions: omissions([
                (clock.len(), times.len()),
                (events.len(), all_events),
                (messages.len(), all_messages),
            ]),
            initial_ms,
            outages: past.interruptions.iter().map(|item| (item.began, item.ended)).collect(),
            name: last.name.clone(),
            duration_ms: replay.position().last_ms - first_ms,
            unix_ms: last.unix_time_at(began).map(UnixTime::as_millis),
            events,
            messages,
            leaders: leaders.map(|item| (item.since, item.leader.to_string(), item.term.0)).collect(),
            faults: lanes::incidents(&last),
            postmortem: postmortem::document(&first, &last).to_html(),
            writes: lanes::writes(&last),
            leader_ends: lanes::leader_ends(&last),
            outage_labels: past.interruptions.iter().map(|outage| lanes::outage_label(outage, last.now)).collect(),
            origin_unix_us: lanes::has_wall_clock(&last)
                .then(|| last.unix_time.as_micros().saturating_sub(last.now.as_micros())),
            nodes: nodes.into_iter().map(|(id, changes)| NodeHistory { id: id.to_string(), changes }).collect(),
            clock,
            cluster,
            strings: strings.all,
        }
    }
}
