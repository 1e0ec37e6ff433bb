//! Measures how long a cluster has no leader after its leader crashes (paper §9.3, Figure 16).
//!
//! Each trial uses the paper's worst case. The logs have different lengths, so some servers cannot
//! win. The leader sends a heartbeat to all followers at once, so that their timers start together,
//! and crashes at a random time before the next heartbeat. The messages that it would send and
//! receive in between are omitted.
//!
//! A trial's result depends only on the settings, the seed and the trial number.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};

use bytes::Bytes;

use crate::machine::ReplicatedState;
use crate::machine::kv::KvStore;
use crate::machine::sessions::SessionLimits;
use crate::node::{Node, NodeInput, NodeOutput};
use crate::raft::rng::Rng;
use crate::raft::{
    Configuration, Digest, Entry, EntryKind, Envelope, Epoch, EventKind, HardState, LogPosition, MessageKind, NodeId,
    Options, Raft, Recovered, SyncPoint, TICK_US, Term,
};

/// The time after which a trial without a new leader is abandoned, in microseconds.
const TRIAL_TIMEOUT_US: u64 = 120_000_000;

/// The settings shared by all election trials. Times are in microseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ElectionSettings {
    pub seed: u64,
    pub nodes: u64,
    /// The number of nodes that crash, including the leader.
    pub failed: u64,
    /// The minimum and maximum latency of a message.
    pub latency_us: (u64, u64),
    /// The minimum and maximum election timeout. The heartbeat interval is half of the minimum.
    pub timeout_us: (u64, u64),
    /// The interval at which a node checks its timers.
    pub tick_us: u64,
    /// Whether PreVote and CheckQuorum are both enabled.
    pub pre_vote: bool,
}

/// The result of one election trial.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ElectionTrial {
    /// The time from the crash until a new leader was elected, in microseconds, or `None` if none
    /// was elected within two minutes.
    pub without_leader_us: Option<u64>,
    /// The number of terms that began after the crash.
    pub terms: u64,
    /// The number of terms in which several candidates campaigned and none won.
    pub split_votes: u64,
}

impl ElectionSettings {
    /// Validates the settings, and returns a message for the user if they are invalid.
    pub(crate) fn check(&self) -> Result<(), String> {
        let Self { nodes, failed, latency_us, timeout_us, tick_us, .. } = *self;
        let is_tick_multiple = |us: u64| tick_us > 0 && us > 0 && us.is_multiple_of(tick_us);
        if latency_us.0 > latency_us.1 || timeout_us.0 > timeout_us.1 {
            return Err("a range must start with the lower time, for example 150ms-300ms".into());
        }
        if !is_tick_multiple(timeout_us.0) || !is_tick_multiple(timeout_us.1) {
            return Err("election timeouts must be multiples of a tick: set a smaller tick with --tick".into());
        }
        if timeout_us.0 < 2 * tick_us {
            return Err("the shortest election timeout must be at least two ticks, because the heartbeat interval is \
             half of it"
                .into());
        }
        if failed == 0 || nodes.saturating_sub(failed) <= nodes / 2 {
            return Err(format!(
                "cannot fail {failed} of {nodes} nodes: at least the leader must fail, and a majority must remain"
            ));
        }
        Ok(())
    }

    fn options(&self, id: NodeId) -> Options {
        let ticks = |us: u64| us / self.tick_us;
        Options {
            election_timeout_ticks: ticks(self.timeout_us.0),
            election_timeout_max_ticks: Some(ticks(self.timeout_us.1)),
            heartbeat_ticks: ticks(self.timeout_us.0) / 2,
            pre_vote: self.pre_vote,
            check_quorum: self.pre_vote,
            ..Options::new(id, Configuration::first(self.nodes))
        }
    }

    /// Runs one trial.
    pub(crate) fn run(&self, number: u64) -> ElectionTrial {
        let rng = Rng::new(self.seed).fork(number);
        let mut cluster = TrialCluster::new(*self, rng);
        let heartbeats = cluster.elect_first();
        cluster.crash(heartbeats)
    }
}

/// Builds a log of `length` no-op entries in term 1.
fn log(length: u64) -> Vec<Entry> {
    let mut chain = Digest::default();
    let entry = |index: u64| {
        let entry = Entry::chained(chain, LogPosition::new(index, 1), EntryKind::NoOp, 0, Bytes::new());
        chain = entry.chain;
        entry
    };
    (1..=length).map(entry).collect()
}

enum TrialEvent {
    Tick(usize),
    Deliver(Envelope),
    Persisted(usize, SyncPoint),
}

/// The cluster of one election trial. The first node is the leader until it crashes.
struct TrialCluster {
    settings: ElectionSettings,
    rng: Rng,
    now_us: u64,
    nodes: Vec<Node>,
    /// The nodes that have crashed.
    crashed: BTreeSet<usize>,
    queue: BinaryHeap<Reverse<(u64, u64)>>,
    events: BTreeMap<u64, TrialEvent>,
    scheduled: u64,
    /// The last node that became leader, and its term.
    leader: Option<(usize, Term)>,
    /// How many candidates each term had.
    campaigns: BTreeMap<Term, u64>,
    /// The first heartbeat from the initial leader to each follower.
    heartbeats: BTreeMap<NodeId, Envelope>,
    /// Whether the initial leader is still being elected. During that election, messages have no
    /// latency and heartbeats are withheld.
    is_warming_up: bool,
}

impl TrialCluster {
    fn new(settings: ElectionSettings, mut rng: Rng) -> Self {
        let node = |host: u64| {
            let recovered = Recovered {
                epoch: Epoch(1),
                hard_state: HardState { current_term: Term(1), voted_for: None },
                // Each node has one entry fewer than the previous node.
                entries: log(settings.nodes - host),
                ..Recovered::default()
            };
            let raft = Raft::new(settings.options(NodeId(host + 1)), recovered, rng.next_u64());
            let state = ReplicatedState::with_limits(Box::new(KvStore::new()), SessionLimits::DEFAULT);
            Node::new(raft, state, u64::MAX / TICK_US)
        };
        Self {
            nodes: (0..settings.nodes).map(node).collect(),
            settings,
            rng,
            now_us: 0,
            crashed: BTreeSet::new(),
            queue: BinaryHeap::new(),
            events: BTreeMap::new(),
            scheduled: 0,
            leader: None,
            campaigns: BTreeMap::new(),
            heartbeats: BTreeMap::new(),
            is_warming_up: true,
        }
    }

    fn schedule(&mut self, wait_us: u64, event: TrialEvent) {
        self.scheduled += 1;
        self.queue.push(Reverse((self.now_us + wait_us, self.scheduled)));
        self.events.insert(self.scheduled, event);
    }

    /// Runs the next event. Returns false if there is none.
    fn step(&mut self) -> bool {
        let Some(Reverse((at_us, number))) = self.queue.pop() else { return false };
        self.now_us = at_us;
        match self.events.remove(&number) {
            Some(TrialEvent::Tick(host)) if !self.crashed.contains(&host) => {
                self.schedule(self.settings.tick_us, TrialEvent::Tick(host));
                self.turn(host, NodeInput::Tick);
            }
            Some(TrialEvent::Deliver(envelope)) => {
                let host = envelope.to.0 as usize - 1;
                if !self.crashed.contains(&host) {
                    self.turn(host, NodeInput::Receive(envelope));
                }
            }
            Some(TrialEvent::Persisted(host, point)) => self.turn(host, NodeInput::Persisted(point)),
            Some(TrialEvent::Tick(_)) | None => {}
        }
        true
    }

    fn turn(&mut self, host: usize, input: NodeInput) {
        // Nodes assume ticks of `TICK_US`, so scale their clock to the configured tick length.
        let clock_us = self.now_us * TICK_US / self.settings.tick_us;
        let mut outputs = Vec::new();
        self.nodes[host].turn(clock_us, [input], &mut |output| outputs.push(output));
        for output in outputs {
            match output {
                NodeOutput::Send(envelope) => self.send(envelope),
                NodeOutput::Persist(persist) => self.schedule(0, TrialEvent::Persisted(host, persist.point)),
                NodeOutput::Event(event) => match event.kind {
                    EventKind::BecameLeader => self.leader = Some((host, event.term)),
                    EventKind::BecameCandidate => *self.campaigns.entry(event.term).or_default() += 1,
                    _ => {}
                },
                // Other outputs do not matter, because there are no clients and the logs are short.
                _ => {}
            }
        }
    }

    fn send(&mut self, envelope: Envelope) {
        if self.is_warming_up && envelope.message.kind() == MessageKind::AppendEntries {
            self.heartbeats.entry(envelope.to).or_insert(envelope);
            return;
        }
        let (min, max) = self.settings.latency_us;
        let latency_us = if self.is_warming_up { 0 } else { min + self.rng.below(max - min + 1) };
        self.schedule(latency_us, TrialEvent::Deliver(envelope));
    }

    /// Elects the first node by ticking only its clock. Returns its first heartbeats, undelivered.
    fn elect_first(&mut self) -> BTreeMap<NodeId, Envelope> {
        self.schedule(self.settings.tick_us, TrialEvent::Tick(0));
        while self.heartbeats.len() + 1 < self.nodes.len() && self.step() {}
        std::mem::take(&mut self.heartbeats)
    }

    /// Sends the withheld heartbeats, crashes the leader and runs until a new leader is elected.
    fn crash(mut self, heartbeats: BTreeMap<NodeId, Envelope>) -> ElectionTrial {
        self.is_warming_up = false;
        let old_term = self.leader.map_or(Term(1), |(_, term)| term);
        self.leader = None;
        self.campaigns = BTreeMap::new();
        self.crashed.insert(0);
        while (self.crashed.len() as u64) < self.settings.failed {
            self.crashed.insert(1 + self.rng.below(self.settings.nodes - 1) as usize);
        }
        let began_us = self.now_us;
        for heartbeat in heartbeats.into_values() {
            self.send(heartbeat);
        }
        for host in 1..self.nodes.len() {
            let phase_us = self.rng.below(self.settings.tick_us);
            self.schedule(phase_us, TrialEvent::Tick(host));
        }
        let crashed_us = began_us + self.rng.below(self.settings.timeout_us.0 / 2);
        while self.leader.is_none() && self.now_us < began_us + TRIAL_TIMEOUT_US && self.step() {}
        let won = self.leader.map(|(_, term)| term);
        let is_split = |(term, candidates): &(&Term, &u64)| Some(**term) != won && **candidates > 1;
        ElectionTrial {
            without_leader_us: self.leader.map(|_| self.now_us.saturating_sub(crashed_us)),
            terms: self.campaigns.keys().last().map_or(0, |last| last.0 - old_term.0),
            split_votes: self.campaigns.iter().filter(is_split).count() as u64,
        }
    }
}
