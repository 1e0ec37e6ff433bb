//! A manually driven test cluster, built on `crate::harness`.
//!
//! [`SafetyChecker`] checks the cross-node safety properties after every step. All activity is
//! recorded in a transcript, which [`Cores::take_transcript`] returns.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::ops::{Deref, DerefMut};

use crate::harness::{self, Activity, Core, Observer, Stored};
use crate::raft::event::EventKind;
use crate::raft::{
    Configuration, Envelope, HardState, Index, Input, MessageKind, NodeId, Options, Outcome, Persist, Term,
};

use super::safety::SafetyChecker;

/// Returns the node ID `n{id}`.
pub(crate) const fn n(id: u64) -> NodeId {
    NodeId(id)
}

/// Returns a stored log with one entry for each of `terms`. Logs with the same prefix of terms have
/// identical entries in that prefix.
pub(crate) fn log_of(terms: &[u64]) -> Stored {
    Stored::from_terms(terms, &[])
}

/// A cluster with safety checks and a transcript. Dereferences to [`harness::Cores`].
#[derive(Clone)]
pub(crate) struct Cores(harness::Cores<Recorder>);

impl Deref for Cores {
    type Target = harness::Cores<Recorder>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl DerefMut for Cores {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.0
    }
}

impl Cores {
    /// Creates a cluster of fresh nodes `n1` to `n{count}`.
    pub(crate) fn new(count: u64) -> Self {
        Self::with(count, |_| {})
    }

    /// Like [`Cores::new`], but `change` adjusts each node's options.
    pub(crate) fn with(count: u64, change: impl Fn(&mut Options)) -> Self {
        Self::seeded(count, 1, change)
    }

    pub(crate) fn seeded(count: u64, seed: u64, change: impl Fn(&mut Options)) -> Self {
        let options = (1..=count).map(|id| {
            let mut options = Options::new(NodeId(id), Configuration::first(count));
            change(&mut options);
            options
        });
        let mut cores = Self(harness::Cores::observed(options, seed, Recorder::default()));
        cores.take_transcript();
        cores
    }

    /// Returns the term of each entry in a node's in-memory log.
    pub(crate) fn terms(&self, id: NodeId) -> Vec<u64> {
        self.node(id).log().into_iter().map(|position| position.term.0).collect()
    }

    /// Ticks one node until its election timeout fires.
    pub(crate) fn campaign(&mut self, id: NodeId) {
        let ticks = self.0.campaign(id);
        assert!(ticks.is_some(), "{id} does not time out: {:?}", self.status(id));
    }

    /// Makes `id` the leader, and panics if it loses the election.
    pub(crate) fn elect(&mut self, id: NodeId) {
        self.campaign(id);
        self.stabilize();
        assert!(self.raft(id).is_leader(), "{id} did not win:\n{}", self.take_transcript());
    }

    /// Crashes a node, discarding its unsynced writes.
    pub(crate) fn crash(&mut self, id: NodeId) {
        self.0.crash(id);
        self.line("crash", || format!("{id} crashes"));
    }

    /// Restarts a node with a log of the given terms. Its current term becomes that of the last
    /// entry.
    pub(crate) fn set_log(&mut self, id: NodeId, terms: &[u64]) {
        let stored = log_of(terms);
        for entry in &stored.entries {
            self.observer.checker.appended(entry);
        }
        self.start_from(id, stored);
    }

    /// Restarts a node in the given term, with no vote.
    pub(crate) fn set_term(&mut self, id: NodeId, term: Term) {
        self.node_mut(id).disk.synced.hard_state = HardState { current_term: term, voted_for: None };
        self.restart(id);
    }

    /// Deletes a node's stored entries starting at `from`, and restarts the node. `is_detected`
    /// says whether the store detects the loss.
    pub(crate) fn lose_from(&mut self, id: NodeId, from: Index, is_detected: bool) {
        self.crash(id);
        let disk = &mut self.node_mut(id).disk;
        disk.synced.entries.retain(|entry| entry.index < from);
        disk.lost |= is_detected;
        self.restart(id);
    }

    /// Like [`Cores::lose_from`], but the store detects the loss and knows exactly where its log
    /// ended.
    pub(crate) fn lose_exactly_from(&mut self, id: NodeId, from: Index) {
        let disk = &mut self.node_mut(id).disk;
        if !disk.lost {
            disk.promised = Some(disk.synced.last());
        }
        self.lose_from(id, from, true);
    }

    /// Takes a snapshot at the applied index, regardless of the snapshot policy.
    pub(crate) fn snapshot(&mut self, id: NodeId) {
        let applied = self.node(id).machine.applied;
        self.0.snapshot(id, applied);
    }

    /// Omits a category of lines from the transcript: sync, apply, mode, drop, heartbeat, reply,
    /// timeout, vote or start.
    pub(crate) fn hide(&mut self, category: &str) {
        self.observer.hidden.insert(category.to_owned());
    }

    pub(crate) fn show(&mut self, category: &str) {
        self.observer.hidden.remove(category);
    }

    pub(crate) fn line(&mut self, category: &str, line: impl FnOnce() -> String) {
        self.observer.line(category, line);
    }

    pub(crate) fn take_transcript(&mut self) -> String {
        let mut text = std::mem::take(&mut self.observer.lines).join("\n");
        text.push('\n');
        text
    }
}

/// An observer that checks the safety properties and records the transcript.
#[derive(Clone)]
pub(crate) struct Recorder {
    pub checker: SafetyChecker,
    /// Whether the transcript is recorded.
    pub recording: bool,
    lines: Vec<String>,
    hidden: BTreeSet<String>,
    /// The transcript line number of the message currently being handled, if any.
    handling: Option<usize>,
    /// Whether the message being handled is left out of the transcript when it has no effect.
    quiet: bool,
}

impl Default for Recorder {
    fn default() -> Self {
        Self {
            checker: SafetyChecker::default(),
            recording: true,
            lines: Vec::new(),
            hidden: BTreeSet::new(),
            handling: None,
            quiet: false,
        }
    }
}

impl Recorder {
    #[expect(clippy::print_stderr, reason = "prints only when replaying a failed seed")]
    fn line(&mut self, category: &str, line: impl FnOnce() -> String) {
        if self.recording && !self.hidden.contains(category) {
            let indent = if self.handling.is_some() { "  " } else { "" };
            self.lines.push(format!("{indent}{}", line()));
            if ECHO_TRANSCRIPT.get() {
                eprintln!("{}", self.lines[self.lines.len() - 1]);
            }
        }
    }

    fn event(&mut self, id: NodeId, term: Term, event: &EventKind) {
        let category = match event {
            // Syncs are already recorded from `Activity::Synced`.
            EventKind::Durable { .. } => return,
            EventKind::Applied { .. } => "apply",
            EventKind::PeerMode { .. } => "mode",
            EventKind::ElectionTimeout { .. } => "timeout",
            EventKind::VoteCounted { .. } => "vote",
            EventKind::Started { .. } => "start",
            _ => "event",
        };
        self.line(category, || format!("{id}@{term} {event}"));
    }

    fn arrived(&mut self, envelope: &Envelope) {
        let position = self.lines.len();
        self.quiet = match envelope.message.kind() {
            MessageKind::Heartbeat => self.hidden.contains("heartbeat"),
            MessageKind::AppendEntriesReply => self.hidden.contains("reply"),
            _ => false,
        };
        self.line("message", || envelope.to_string());
        self.handling = Some(position);
    }

    fn settled(&mut self) {
        let position = self.handling.take();
        if self.quiet && position.is_some_and(|position| self.lines.len() == position + 1) {
            self.lines.pop();
        }
    }
}

impl Observer for Recorder {
    fn observe(&mut self, id: NodeId, activity: Activity<'_>, nodes: &BTreeMap<NodeId, Core>) {
        match activity {
            Activity::Input(Input::Receive(envelope)) => self.arrived(envelope),
            Activity::Input(Input::Read(ticket) | Input::LeaseRead(ticket)) => self.checker.read_requested(*ticket),
            Activity::Input(Input::Applied(applied)) => {
                for (index, digest) in applied {
                    self.checker.applied(id, *index, *digest);
                }
            }
            Activity::Input(_) => {}
            Activity::Settled => self.settled(),
            Activity::Event(event) => {
                self.event(id, event.term, &event.kind);
                self.checker.event(id, event.term, &event.kind, nodes);
            }
            Activity::Answer(ticket, outcome) => {
                self.line("answer", || format!("{id} tells {ticket}: {}", format_outcome(outcome)));
                self.checker.check_reply(id, ticket, outcome);
            }
            Activity::Write(write) => write.entries.iter().for_each(|entry| self.checker.appended(entry)),
            Activity::Synced(write) => {
                self.line("sync", || format!("{id}@{} ⤓ {}", write.point.term, format_write(write)));
            }
            Activity::Sent(send) => self.checker.check_send(&send.envelope, &nodes[&id].disk.synced),
            Activity::Lost(envelope, _) => self.line("drop", || format_dropped(envelope)),
        }
    }
}

thread_local! {
    static ECHO_TRANSCRIPT: std::cell::Cell<bool> = const { std::cell::Cell::new(false) };
}

/// Also prints each transcript line as it is recorded, so that the transcript survives a panic.
pub(crate) fn echo_transcript(on: bool) {
    ECHO_TRANSCRIPT.set(on);
}

fn format_dropped(envelope: &Envelope) -> String {
    format!("{} ⇥ {} {}", envelope.from, envelope.to, envelope.message)
}

fn format_write(write: &Persist) -> String {
    let mut parts = Vec::new();
    if let Some(HardState { current_term, voted_for }) = write.hard_state {
        let vote = voted_for.map_or_else(|| "no vote".to_owned(), |candidate| format!("vote {candidate}"));
        parts.push(format!("term {current_term} {vote}"));
    }
    if let Some(from) = write.truncate_from {
        parts.push(format!("cut from {from}"));
    }
    match &*write.entries {
        [] => {}
        [one] => parts.push(one.position().to_string()),
        [first, .., last] => parts.push(format!("{}..{}", first.position(), last.position())),
    }
    if let Some(snapshot) = &write.snapshot {
        parts.push(format!("snapshot {}", snapshot.meta.last));
    }
    if let Some(base) = write.compact_to {
        parts.push(format!("compact to {}", base.position));
    }
    parts.join(", ")
}

fn format_outcome(outcome: &Outcome) -> String {
    match outcome {
        Outcome::Appended(position) => format!("in the log at {position}"),
        Outcome::NotLeader { leader: Some(leader) } => format!("not the leader, ask {leader}"),
        Outcome::NotLeader { leader: None } => "not the leader".to_owned(),
        Outcome::ChangeRefused(refusal) => format!("members stay: {refusal}"),
        Outcome::TooLong { bytes } => format!("refuses {bytes} bytes"),
        Outcome::Busy { uncommitted_bytes } => format!("busy, {uncommitted_bytes} bytes are not committed"),
        Outcome::ReadReady(index) => format!("read at {index}"),
        Outcome::ReadAborted { leader: Some(leader) } => format!("read given up, ask {leader}"),
        Outcome::ReadAborted { leader: None } => "read given up".to_owned(),
        Outcome::Transferred(Ok(leader)) => format!("{leader} leads"),
        Outcome::Transferred(Err(error)) => format!("not transferred: {error}"),
    }
}

/// Renders all logs as a table with one row per node. Each cell is an entry's term, or `·` if the
/// entry was compacted.
pub(crate) fn format_logs(cores: &Cores) -> String {
    let ends = cores.nodes.values().map(|node| node.raft.as_ref().map_or(0, |raft| raft.status().last.index.0));
    let end = ends.max().unwrap_or(0);
    let mut text = String::from("index");
    for index in 1..=end {
        let _ = write!(text, "{index:>3}");
    }
    for (id, node) in &cores.nodes {
        let _ = write!(text, "\n{id:<5}");
        let Some(raft) = &node.raft else {
            text.push_str("  crashed");
            continue;
        };
        let status = raft.status();
        for index in 1..=end {
            let cell = match raft.entry(Index(index)) {
                Some(entry) => entry.term.to_string(),
                None if index < status.first_index.0 => "·".to_owned(),
                None => String::new(),
            };
            let _ = write!(text, "{cell:>3}");
        }
        let _ = write!(text, "  commit={} applied={}", status.commit, status.applied);
    }
    text
}
