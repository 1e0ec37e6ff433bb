//! The animated messages in the cluster diagram.
//!
//! Every animation shows a real message, but not every message is animated. Heartbeats and the load
//! generator's entries are sampled. Retries that cannot arrive are omitted. No messages are drawn
//! while the cluster runs in real time.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use crate::model::{ClusterView, SentMessage};
use crate::raft::{Index, MessageKind, NodeId};
use crate::util::time::ClusterDuration;

/// The minimum and maximum duration of a message's animation.
const ANIMATION_TIME: (Duration, Duration) = (Duration::from_millis(400), Duration::from_millis(1_200));
/// How much longer than its journey a message stays on the screen, to make up for the frames at both ends.
const LINGER: Duration = Duration::from_millis(150);
/// The duration of a lost message's animation.
const LOST_TIME: Duration = Duration::from_millis(900);
/// The animation time of a heartbeat, or of an entry from the load generator. Only a sample of
/// these messages is animated.
const SAMPLE_TIME: Duration = Duration::from_millis(1_600);
/// The maximum number of messages on the screen. The oldest are dropped.
const FLIGHTS_MAX: usize = 48;

/// A message on the screen.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Flight {
    pub from: NodeId,
    pub message: SentMessage,
    /// A heartbeat, or the reply to one.
    pub is_heartbeat: bool,
    age: Duration,
    duration: Duration,
}

impl Flight {
    /// Returns the message's progress, from 0 at the sender to 1 at the receiver.
    pub(crate) fn progress(&self) -> f64 {
        let part = self.age.as_millis() as f64 / self.duration.as_millis().max(1) as f64;
        if self.is_lost() { part.min(0.5) } else { part.min(1.0) }
    }

    /// Returns whether the message is lost and has reached the end of its animation path.
    pub(crate) fn has_vanished(&self) -> bool {
        self.is_lost() && self.age * 2 >= self.duration
    }

    pub(crate) const fn is_lost(&self) -> bool {
        self.message.due_at.is_none()
    }
}

/// All messages on the screen.
#[derive(Clone, Debug, Default)]
pub(crate) struct Flights {
    drawn: VecDeque<Flight>,
    /// The newest message, by sender, receiver and kind.
    seen: BTreeMap<(NodeId, NodeId, MessageKind), SentMessage>,
}

impl Flights {
    /// Adds the messages that were sent since the last view.
    pub(crate) fn observe(&mut self, view: &ClusterView) {
        if !view.pace.is_slow() {
            *self = Self::default();
            return;
        }
        for (from, message) in sent(view) {
            let before = self.seen.insert((from, message.to, message.kind), message);
            if before.is_some_and(|before| before.sent_at >= message.sent_at) {
                continue;
            }
            let is_retry = before.is_some_and(|before| before.due_at.is_none() && message.due_at.is_none());
            if !is_retry {
                self.begin(view, from, message, before.map_or(message.index, |before| before.index));
            }
        }
        if view.stopped {
            self.drawn = Self::at(view).drawn;
        }
    }

    /// Returns the messages that were in flight at the time of `view`. Each is positioned where it
    /// was at that time.
    pub(crate) fn at(view: &ClusterView) -> Self {
        let flight = |(from, message): (NodeId, SentMessage)| {
            let due_at = message.due_at.filter(|due_at| *due_at >= view.now)?;
            let age = real_time(view, view.now.checked_since(message.sent_at)?);
            let confirmed = view.node(message.to)?.follower(from).and_then(|follower| follower.match_index);
            let duration = real_time(view, due_at.since(message.sent_at));
            Some(Flight { from, message, is_heartbeat: is_quiet(&message, confirmed), age, duration })
        };
        let drawn = sent(view).filter(|_| view.pace.is_slow() || view.stopped).filter_map(flight).collect();
        Self { drawn, seen: BTreeMap::new() }
    }

    fn begin(&mut self, view: &ClusterView, from: NodeId, message: SentMessage, confirmed: Option<Index>) {
        let is_quiet = is_quiet(&message, confirmed);
        let is_reply = message.kind == MessageKind::AppendEntriesReply;
        let is_stream = is_quiet || (view.load.is_some() && (is_reply || message.kind == MessageKind::AppendEntries));
        let is_sampled =
            |flight: &Flight| (flight.from, flight.message.to, flight.is_heartbeat) == (from, message.to, is_quiet);
        if is_stream && (is_reply || message.due_at.is_none() || self.drawn.iter().any(is_sampled)) {
            return;
        }
        let duration = match message.due_at {
            None => LOST_TIME,
            Some(_) if is_stream => SAMPLE_TIME,
            Some(due_at) => {
                let travel = real_time(view, due_at.since(message.sent_at));
                (travel + LINGER).clamp(ANIMATION_TIME.0, ANIMATION_TIME.1)
            }
        };
        if self.drawn.len() >= FLIGHTS_MAX {
            self.drawn.pop_front();
        }
        self.drawn.push_back(Flight { from, message, is_heartbeat: is_quiet, age: Duration::ZERO, duration });
    }

    /// Advances the messages by this much real time.
    pub(crate) fn advance(&mut self, by: Duration) {
        for flight in &mut self.drawn {
            flight.age = flight.age.saturating_add(by);
        }
        self.drawn.retain(|flight| flight.age < flight.duration);
    }

    /// Returns the messages, oldest first.
    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = &Flight> {
        self.drawn.iter()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.drawn.is_empty()
    }
}

fn sent(view: &ClusterView) -> impl Iterator<Item = (NodeId, SentMessage)> {
    let running = view.nodes.iter().filter(|node| node.is_running());
    running.flat_map(|node| node.sent.iter().map(|message| (node.id, *message)))
}

/// Returns whether a message carries no news. It is either a heartbeat, or a reply that
/// acknowledges no entry after the index `confirmed`.
fn is_quiet(message: &SentMessage, confirmed: Option<Index>) -> bool {
    message.kind == MessageKind::Heartbeat
        || (message.kind == MessageKind::AppendEntriesReply
            && message.is_success != Some(false)
            && message.index <= confirmed)
}

/// Converts cluster time to real time, in the whole milliseconds by which animations advance.
fn real_time(view: &ClusterView, span: ClusterDuration) -> Duration {
    Duration::from_millis(view.pace.to_real(span).as_millis() as u64)
}

/// Describes a message for readers who do not know the protocol.
pub(crate) fn describe_message(message: &SentMessage) -> String {
    let says = |yes: &str, no: &str, neither: &str| match message.is_success {
        Some(true) => yes.to_owned(),
        Some(false) => no.to_owned(),
        None => neither.to_owned(),
    };
    let up_to = |words: &str| message.index.map_or_else(|| words.to_owned(), |index| format!("{words} up to {index}"));
    match message.kind {
        MessageKind::PreVote => "would you vote for me?".into(),
        MessageKind::PreVoteReply => says("yes, I would", "no, I would not", "no reply"),
        MessageKind::RequestVote | MessageKind::TransferVote => "vote for me".into(),
        MessageKind::RequestVoteReply => says("you have my vote", "vote denied", "no reply"),
        MessageKind::Heartbeat => "I am the leader".into(),
        MessageKind::AppendEntries => up_to("new entries"),
        MessageKind::AppendEntriesReply if message.is_success == Some(true) => up_to("I have all entries"),
        MessageKind::AppendEntriesReply => says("", "I am missing earlier entries", "not now"),
        MessageKind::InstallSnapshot => "a snapshot chunk".into(),
        MessageKind::InstallSnapshotReply => "chunk received".into(),
        MessageKind::ReadIndex => "what is the read index?".into(),
        MessageKind::ReadIndexReply => "the read index".into(),
        MessageKind::LostEntries => "you lost entries".into(),
        MessageKind::TimeoutNow => "take over".into(),
        MessageKind::Removed => "you were removed".into(),
    }
}
