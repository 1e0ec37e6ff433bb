//! Cores that are moved by hand (`crate::cores`), watched: what must hold between nodes is checked at every step
//! ([`Laws`]), and what happens is written down, one line a fact ([`Cores::take_transcript`]).
//!
//! Not here: commands and files of golden transcripts (`script.rs`).

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Deref, DerefMut};

use crate::cores::{self, Activity, Core, Observer, Stored};
use crate::raft::event::EventKind;
use crate::raft::{Configuration, Envelope, HardState, Index, Input, MessageKind, NodeId, Options, Term};

use super::laws::Laws;
use super::telling::{dropped, what_is_written, words};

/// Node `n{id}`.
pub(crate) const fn n(id: u64) -> NodeId {
    NodeId(id)
}

/// A disk with one entry for each of `terms`; equal prefixes of terms are equal histories.
pub(crate) fn log_of(terms: &[u64]) -> Stored {
    Stored::from_terms(terms, &[])
}

/// A watched cluster. What it can do besides is in [`cores::Cores`].
#[derive(Clone)]
pub(crate) struct Cores(cores::Cores<Watcher>);

impl Deref for Cores {
    type Target = cores::Cores<Watcher>;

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
    /// Nodes n1 to n{count} that have just started for the first time.
    pub(crate) fn new(count: u64) -> Self {
        Self::with(count, |_| {})
    }

    /// The same, with other options.
    pub(crate) fn with(count: u64, change: impl Fn(&mut Options)) -> Self {
        Self::seeded(count, 1, change)
    }

    pub(crate) fn seeded(count: u64, seed: u64, change: impl Fn(&mut Options)) -> Self {
        let options = (1..=count).map(|id| {
            let mut options = Options::new(NodeId(id), Configuration::first(count));
            change(&mut options);
            options
        });
        let mut cores = Self(cores::Cores::observed(options, seed, Watcher::default()));
        cores.take_transcript();
        cores
    }

    /// Terms of a node's log in memory, from its first entry on.
    pub(crate) fn terms(&self, id: NodeId) -> Vec<u64> {
        self.node(id).log().into_iter().map(|position| position.term.0).collect()
    }

    /// Lets one node's time pass until its election timeout fires.
    pub(crate) fn campaign(&mut self, id: NodeId) {
        let ticks = self.0.campaign(id);
        assert!(ticks.is_some(), "{id} does not time out: {:?}", self.status(id));
    }

    /// Makes `id` the leader; panics when it cannot be.
    pub(crate) fn elect(&mut self, id: NodeId) {
        self.campaign(id);
        self.stabilize();
        assert!(self.raft(id).is_leader(), "{id} did not win:\n{}", self.take_transcript());
    }

    /// Everything that was not synced is lost.
    pub(crate) fn crash(&mut self, id: NodeId) {
        self.0.crash(id);
        self.line("crash", || format!("{id} crashes"));
    }

    /// Gives a node a disk with entries of these terms, and the term of the last of them, and starts it again.
    pub(crate) fn set_log(&mut self, id: NodeId, terms: &[u64]) {
        let stored = log_of(terms);
        for entry in &stored.entries {
            self.observer.laws.appended(entry);
        }
        self.start_from(id, stored);
    }

    /// Gives a node's disk a term without a vote, and starts it again.
    pub(crate) fn set_term(&mut self, id: NodeId, term: Term) {
        self.node_mut(id).disk.synced.hard_state = HardState { current_term: term, voted_for: None };
        self.restart(id);
    }

    /// What the disk has from here on rots away, and the node starts again; `known`: its store noticed.
    pub(crate) fn lose_from(&mut self, id: NodeId, from: Index, known: bool) {
        self.crash(id);
        let disk = &mut self.node_mut(id).disk;
        disk.synced.entries.retain(|entry| entry.index < from);
        disk.lost |= known;
        self.restart(id);
    }

    /// The same, and its store also knows exactly how far the log went.
    pub(crate) fn lose_exactly_from(&mut self, id: NodeId, from: Index) {
        let disk = &mut self.node_mut(id).disk;
        if !disk.lost {
            disk.promised = Some(disk.synced.last());
        }
        self.lose_from(id, from, true);
    }

    /// Takes a snapshot of what is applied, whatever the policy says.
    pub(crate) fn snapshot(&mut self, id: NodeId) {
        let applied = self.node(id).machine.applied;
        self.0.snapshot(id, applied);
    }

    /// Lines of these sorts are left out: sync, apply, mode, drop, heartbeat, reply, timeout, vote, start.
    pub(crate) fn hide(&mut self, sort: &str) {
        self.observer.hidden.insert(sort.to_owned());
    }

    pub(crate) fn show(&mut self, sort: &str) {
        self.observer.hidden.remove(sort);
    }

    pub(crate) fn line(&mut self, sort: &str, line: impl FnOnce() -> String) {
        self.observer.line(sort, line);
    }

    pub(crate) fn take_transcript(&mut self) -> String {
        let mut text = std::mem::take(&mut self.observer.lines).join("\n");
        text.push('\n');
        text
    }
}

/// Checks the laws and writes the transcript.
#[derive(Clone)]
pub(crate) struct Watcher {
    pub laws: Laws,
    /// Whether anything is written down at all.
    pub recording: bool,
    lines: Vec<String>,
    hidden: BTreeSet<String>,
    /// While a message is handled: the line at which it is written down.
    handling: Option<usize>,
    /// Whether that line goes when nothing follows from the message.
    quiet: bool,
}

impl Default for Watcher {
    fn default() -> Self {
        let (lines, hidden) = (Vec::new(), BTreeSet::new());
        Self { laws: Laws::default(), recording: true, lines, hidden, handling: None, quiet: false }
    }
}

impl Watcher {
    #[expect(clippy::print_stderr, reason = "only when a walk is repeated aloud")]
    fn line(&mut self, sort: &str, line: impl FnOnce() -> String) {
        if self.recording && !self.hidden.contains(sort) {
            let indent = if self.handling.is_some() { "  " } else { "" };
            self.lines.push(format!("{indent}{}", line()));
            if TEE.get() {
                eprintln!("{}", self.lines[self.lines.len() - 1]);
            }
        }
    }

    fn event(&mut self, id: NodeId, term: Term, event: &EventKind) {
        let sort = match event {
            // Syncs are told by the disk.
            EventKind::Durable { .. } => return,
            EventKind::Applied { .. } => "apply",
            EventKind::PeerMode { .. } => "mode",
            EventKind::ElectionTimeout { .. } => "timeout",
            EventKind::VoteCounted { .. } => "vote",
            EventKind::Started { .. } => "start",
            _ => "event",
        };
        self.line(sort, || format!("{id}@{term} {event}"));
    }

    fn arrived(&mut self, envelope: &Envelope) {
        let place = self.lines.len();
        self.quiet = match envelope.message.kind() {
            MessageKind::Heartbeat => self.hidden.contains("heartbeat"),
            MessageKind::AppendEntriesReply => self.hidden.contains("reply"),
            _ => false,
        };
        self.line("message", || envelope.to_string());
        self.handling = Some(place);
    }

    fn settled(&mut self) {
        let place = self.handling.take();
        if self.quiet && place.is_some_and(|place| self.lines.len() == place + 1) {
            self.lines.pop();
        }
    }
}

impl Observer for Watcher {
    fn observe(&mut self, id: NodeId, activity: Activity<'_>, nodes: &BTreeMap<NodeId, Core>) {
        match activity {
            Activity::Input(Input::Receive(envelope)) => self.arrived(envelope),
            Activity::Input(Input::Read(ticket) | Input::LeaseRead(ticket)) => self.laws.asked(*ticket),
            Activity::Input(Input::Applied(applied)) => {
                for (index, digest) in applied {
                    self.laws.applied(id, *index, *digest);
                }
            }
            Activity::Input(_) => {}
            Activity::Settled => self.settled(),
            Activity::Event(event) => {
                self.event(id, event.term, &event.kind);
                self.laws.event(id, event.term, &event.kind, nodes);
            }
            Activity::Answer(ticket, outcome) => {
                self.line("answer", || format!("{id} tells {ticket}: {}", words(outcome)));
                self.laws.answered(id, ticket, outcome);
            }
            Activity::Write(write) => write.entries.iter().for_each(|entry| self.laws.appended(entry)),
            Activity::Synced(write) => {
                self.line("sync", || format!("{id}@{} ⤓ {}", write.point.term, what_is_written(write)));
            }
            Activity::Sent(send) => self.laws.leaves(&send.envelope, &nodes[&id].disk.synced),
            Activity::Lost(envelope, _) => self.line("drop", || dropped(envelope)),
        }
    }
}

thread_local! {
    static TEE: std::cell::Cell<bool> = const { std::cell::Cell::new(false) };
}

/// Also prints each line when it is written down: a transcript that survives a panic.
pub(crate) fn tee(on: bool) {
    TEE.set(on);
}
