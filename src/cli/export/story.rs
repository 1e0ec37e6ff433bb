//! A recording as data for a page: what changed, when, and in which words.
//!
//! Times are real milliseconds since the recording began; where it says `us`, they are microseconds of cluster time.
//!
//! Kept true: at each moment the story says what `raft-tui replay --at` says, as long as no moments had to be left out.
//! Not here: the page (`html.rs`).

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use crate::insight::{self, logs};
use crate::model::grammar::Grammar;
use crate::model::{ClusterView, NodeView};
use crate::raft::{Index, MessageKind, NodeId};
use crate::recording::{Record, Recording};
use crate::tui::elements::Tone;
use crate::tui::flights::meaning;
use crate::tui::replay::Replay;
use crate::tui::seek::Seek;

/// The most moments of a story: ten minutes of a busy cluster. Of longer recordings it has every second one, or fewer.
pub const MOMENTS_MAX: usize = 6_000;

/// The most messages. Beyond that, heartbeats and their answers are left out, then the oldest.
pub const MESSAGES_MAX: usize = 10_000;
/// The most events. Beyond that, the oldest are left out unless they are milestones.
pub const EVENTS_MAX: usize = 20_000;

/// The number of newest entries that the page shows of each log.
const ENTRIES: u64 = 8;

/// The cluster from a moment on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct ClusterMoment {
    /// Place of the sentence that says how it is.
    headline: usize,
    leader: Option<String>,
    /// Links on which nothing passes: from, to.
    cut: Vec<(String, String)>,
    /// Places of the faults in force.
    faults: Vec<usize>,
    /// The indexes of the entries that are shown, and for each node the place of its cells, which are separated by tabs.
    logs: (Vec<u64>, Vec<usize>),
}

/// A node from a moment on: whether it takes part, its role, term, last entry, commit index and applied index.
type NodeMoment = (&'static str, Option<&'static str>, Option<u64>, Option<u64>, Option<u64>, Option<u64>);

/// A node, and when it changed. `None`: it was no member.
#[derive(Clone, Debug, Serialize)]
struct NodeStory {
    id: String,
    changes: Vec<(u64, Option<NodeMoment>)>,
}

/// Something that happened.
#[derive(Clone, Debug, Serialize)]
struct StoryEvent {
    us: u64,
    text: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    cause: Option<String>,
    /// `good`, `bad`, `warn`, or nothing.
    #[serde(skip_serializing_if = "str::is_empty")]
    tone: &'static str,
    /// It is not a milestone.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    routine: bool,
}

/// A message: when it was sent, when it arrived (`None`: never), from, to, its kind, and the place of what it says.
type Sent = (u64, Option<u64>, String, String, &'static str, usize);

/// A recording as data.
#[derive(Clone, Debug, Serialize)]
pub struct Story {
    version: u32,
    pub name: String,
    /// What the page has less of than the recording, as in "10000 of 12000 messages".
    #[serde(skip)]
    pub omissions: Vec<String>,
    lasts_ms: u64,
    /// The moment at which the page opens.
    opens_ms: u64,
    /// When writes did not work: from, until (us).
    outages: Vec<(u64, Option<u64>)>,
    /// The time of day at the beginning: milliseconds since 1970.
    unix_ms: Option<u64>,
    /// Moments with the cluster time of then.
    clock: Vec<(u64, u64)>,
    words: Vec<String>,
    cluster: Vec<(u64, ClusterMoment)>,
    nodes: Vec<NodeStory>,
    events: Vec<StoryEvent>,
    messages: Vec<Sent>,
    /// Who led from when on (us), and in which term.
    leaders: Vec<(u64, String, u64)>,
    /// What was in force: from, until (us), what.
    faults: Vec<(u64, Option<u64>, String)>,
    /// Writes applied a second, by seconds (us).
    writes: Vec<(u64, f32)>,
}

/// Sentences, each kept once.
#[derive(Default)]
struct Words {
    places: BTreeMap<String, usize>,
    all: Vec<String>,
}

impl Words {
    fn place(&mut self, text: String) -> usize {
        if let Some(place) = self.places.get(&text) {
            return *place;
        }
        self.all.push(text.clone());
        self.places.insert(text, self.all.len() - 1);
        self.all.len() - 1
    }
}

fn node_moment(view: &ClusterView, node: &NodeView) -> NodeMoment {
    (
        insight::presence(view, node).name(),
        node.role_name(),
        node.term.map(|term| term.0),
        node.last.map(|last| last.index.0),
        node.commit.map(|index| index.0),
        node.applied.map(|index| index.0),
    )
}

/// The newest entries, after the first conflict if that is older.
fn log_rows(view: &ClusterView, words: &mut Words) -> (Vec<u64>, Vec<usize>) {
    let end = view.nodes.iter().filter_map(NodeView::status).map(|status| status.last.index.0).max().unwrap_or(0);
    let first = end.saturating_sub(ENTRIES) + 1;
    let conflict = logs::standouts(view).into_iter().find(|one| one.is_conflict && one.from < first);
    let indexes: Vec<_> = conflict.map(|one| one.from).into_iter().chain(first..=end).collect();
    let (leader, shows_values) = (view.leader(), logs::shows_values(view));
    let row = |node| {
        let cell =
            |index| logs::cell(node, leader, index).marked(logs::label(view, node, index).filter(|_| shows_values));
        words.place(indexes.iter().map(|index| cell(Index(*index)).unwrap_or_default()).collect::<Vec<_>>().join("\t"))
    };
    let rows = view.nodes.iter().map(row).collect();
    (indexes, rows)
}

fn cluster_moment(view: &ClusterView, words: &mut Words) -> ClusterMoment {
    let ids = || view.nodes.iter().map(|node| node.id);
    let pairs = ids().flat_map(|from| ids().map(move |to| (from, to)));
    let cut = pairs.filter(|(from, to)| from != to && view.is_cut(*from, *to));
    ClusterMoment {
        headline: words.place(insight::summary(&insight::as_running(view))),
        logs: log_rows(view, words),
        leader: view.leader().map(|leader| leader.id.to_string()),
        cut: cut.map(|(from, to)| (from.to_string(), to.to_string())).collect(),
        faults: view.faults.iter().map(|fault| words.place(fault.text.clone())).collect(),
    }
}

/// Adds what is so from `at_ms` on, if that is new.
fn change<T: PartialEq>(changes: &mut Vec<(u64, T)>, at_ms: u64, now: T) {
    if changes.last().is_none_or(|(_, before)| *before != now) {
        changes.push((at_ms, now));
    }
}

/// When a recording has a view, in real milliseconds.
fn moments(recording: &Recording) -> Vec<u64> {
    let records = recording.blocks.iter().flat_map(|block| block.records().unwrap_or_default());
    let mut moments: Vec<u64> =
        records.filter(|one| matches!(one.record, Record::View(_))).map(|one| one.at_ms).collect();
    moments.dedup();
    moments
}

/// When, from, to, and of what kind; and when it arrives, and what it says.
type SentMessages = BTreeMap<(u64, NodeId, NodeId, MessageKind), (Option<u64>, String)>;

fn messages(sent: SentMessages, words: &mut Words) -> Vec<Sent> {
    let is_routine = |kind: MessageKind| matches!(kind, MessageKind::Heartbeat | MessageKind::AppendEntriesReply);
    let is_too_much = sent.len() > MESSAGES_MAX;
    let kept = sent.into_iter().filter(|((.., kind), _)| !is_too_much || !is_routine(*kind));
    let mut all: Vec<Sent> = kept
        .map(|((us, from, to, kind), (due_us, says))| {
            (us, due_us, from.to_string(), to.to_string(), kind.name(), words.place(says))
        })
        .collect();
    let too_many = all.len().saturating_sub(MESSAGES_MAX);
    all.drain(..too_many);
    all
}

/// Describes how many of the moments, events and messages are shown, where those are not all.
fn omissions(counts: [(usize, usize); 3]) -> Vec<String> {
    let named = counts.into_iter().zip(["moments", "events", "messages"]).filter(|((shown, all), _)| shown < all);
    named.map(|((shown, all), what)| format!("{shown} of {all} {what}")).collect()
}

const fn tone(tone: Tone) -> &'static str {
    match tone {
        Tone::Good => "good",
        Tone::Warn => "warn",
        Tone::Bad => "bad",
        Tone::Plain | Tone::Quiet | Tone::Info => "",
    }
}

impl Story {
    /// The story of a recording.
    #[must_use]
    pub fn of(recording: Recording, grammar: Grammar) -> Self {
        let moments = moments(&recording);
        let mut replay = Replay::of_file(recording, grammar);
        let first_ms = replay.position().first_ms;
        replay.skip_startup();
        let opens_ms = replay.position().at_ms - first_ms;
        let (mut words, mut clock, mut cluster) = (Words::default(), Vec::new(), Vec::new());
        let mut nodes: BTreeMap<NodeId, Vec<(u64, Option<NodeMoment>)>> = BTreeMap::new();
        let mut sent = SentMessages::new();
        for &at_ms in moments.iter().step_by(moments.len().div_ceil(MOMENTS_MAX).max(1)) {
            replay.seek(Seek::By(at_ms.cast_signed() - replay.position().at_ms.cast_signed()));
            let (view, at_ms) = (replay.view(), at_ms - first_ms);
            clock.push((at_ms, view.now_us));
            change(&mut cluster, at_ms, cluster_moment(&view, &mut words));
            let known: BTreeSet<_> = nodes.keys().copied().chain(view.nodes.iter().map(|node| node.id)).collect();
            for id in known {
                let now = view.node(id).map(|node| node_moment(&view, node));
                change(nodes.entry(id).or_default(), at_ms, now);
            }
            for node in &view.nodes {
                for message in &node.sent {
                    let key = (message.sent_us, node.id, message.to, message.kind);
                    sent.entry(key).or_insert_with(|| (message.due_us, meaning(message)));
                }
            }
        }
        replay.seek(Seek::Last);
        let last = replay.view();
        let happened = replay.events().lines.iter().filter(|line| !line.earlier).map(|line| StoryEvent {
            us: line.at_us,
            text: line.milestone.as_ref().unwrap_or(&line.text).clone(),
            cause: line.cause.clone(),
            tone: tone(line.tone),
            routine: line.milestone.is_none(),
        });
        let (all_events, all_messages) = (happened.clone().count(), sent.len());
        let kept = happened.enumerate().filter(|(place, event)| !event.routine || place + EVENTS_MAX >= all_events);
        let (mut events, messages): (Vec<_>, _) = (kept.map(|(_, event)| event).collect(), messages(sent, &mut words));
        events.sort_by_key(|event| event.us);
        let past = &last.past;
        let (leaders, faults) = (past.leaders.iter(), past.faults.iter());
        let began_us = clock.first().map_or(0, |(_, us)| *us);
        Self {
            version: 1,
            omissions: omissions([
                (clock.len(), moments.len()),
                (events.len(), all_events),
                (messages.len(), all_messages),
            ]),
            opens_ms,
            outages: past.interruptions.iter().map(|one| (one.began_us, one.ended_us)).collect(),
            name: last.name.clone(),
            lasts_ms: replay.position().last_ms - first_ms,
            unix_ms: last.unix_us_at(began_us).map(|us| us / 1_000),
            events,
            messages,
            leaders: leaders.map(|one| (one.since_us, one.leader.to_string(), one.term.0)).collect(),
            faults: faults.map(|one| (one.began_us, one.ended_us, one.text.clone())).collect(),
            writes: past.moments.iter().filter_map(|one| Some((one.at_us, one.per_second?))).collect(),
            nodes: nodes.into_iter().map(|(id, changes)| NodeStory { id: id.to_string(), changes }).collect(),
            clock,
            cluster,
            words: words.all,
        }
    }
}
