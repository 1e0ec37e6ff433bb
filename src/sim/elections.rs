//! How long a cluster is without a leader when its leader crashes: many trials, each drawn from the seed (paper §9.3, Figure 16).
//!
//! Each trial is as hard as in the paper. Logs have different lengths, so some servers cannot win. The leader sends a heartbeat to
//! all at the same time, so that their timers start together, and crashes at a random moment before the next one is due. What it
//! would hear and send meanwhile is left out.
//!
//! Kept true: a trial is a function of the setting, the seed and its number.
//! Not here: faults and clients (`world.rs`), percentiles and output (`cli/elections.rs`).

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

/// A trial that has no leader after so long is given up, in microseconds.
const TRIAL_US: u64 = 120_000_000;

/// The setting of all trials. Times are in microseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ElectionSetting {
    pub seed: u64,
    pub nodes: u64,
    /// How many nodes crash, with the leader.
    pub failed: u64,
    /// How long a message takes: at least, at most.
    pub latency_us: (u64, u64),
    /// How long an election timeout is: at least, at most. Heartbeats come after half of the shortest.
    pub timeout_us: (u64, u64),
    /// How often a node looks at its timers.
    pub tick_us: u64,
    /// PreVote and CheckQuorum.
    pub pre_vote: bool,
}

/// What came of one trial.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ElectionTrial {
    /// From the crash until another node leads, in microseconds; `None`: none did within two minutes.
    pub without_leader_us: Option<u64>,
    /// Terms that began.
    pub terms: u64,
    /// Terms in which several candidates asked for votes and none won.
    pub split_votes: u64,
}

impl ElectionSetting {
    /// Why there can be no such trial, if there cannot.
    pub fn check(&self) -> Result<(), String> {
        let Self { nodes, failed, latency_us, timeout_us, tick_us, .. } = *self;
        let is_whole = |us: u64| tick_us > 0 && us > 0 && us.is_multiple_of(tick_us);
        if latency_us.0 > latency_us.1 || timeout_us.0 > timeout_us.1 {
            return Err("a range must start with the lower time, for example 150ms-300ms".into());
        }
        if !is_whole(timeout_us.0) || !is_whole(timeout_us.1) {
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
    #[must_use]
    pub fn run(&self, number: u64) -> ElectionTrial {
        let rng = Rng::new(self.seed).fork(number);
        let mut race = Race::new(*self, rng);
        let heartbeats = race.elect_first();
        race.crash(heartbeats)
    }
}

/// The log of the node that is this far behind the longest.
fn log(length: u64) -> Vec<Entry> {
    let mut chain = Digest::default();
    let entry = |index: u64| {
        let entry = Entry::chained(chain, LogPosition::new(index, 1), EntryKind::NoOp, 0, Bytes::new());
        chain = entry.chain;
        entry
    };
    (1..=length).map(entry).collect()
}

enum RaceEvent {
    Tick(usize),
    Deliver(Envelope),
    Persisted(usize, SyncPoint),
}

/// Nodes that wait for a leader. The first node leads before the crash.
struct Race {
    setting: ElectionSetting,
    rng: Rng,
    now_us: u64,
    nodes: Vec<Node>,
    /// Nodes that have crashed, or do not take part yet.
    silent: BTreeSet<usize>,
    queue: BinaryHeap<Reverse<(u64, u64)>>,
    events: BTreeMap<u64, RaceEvent>,
    scheduled: u64,
    /// The last node that became leader, and its term.
    leader: Option<(usize, Term)>,
    /// How many candidates each term had.
    campaigns: BTreeMap<Term, u64>,
    /// The first message of the first leader to each other node.
    heartbeats: BTreeMap<NodeId, Envelope>,
    /// Messages arrive at once, and the first leader is not heard.
    is_warming_up: bool,
}

impl Race {
    fn new(setting: ElectionSetting, mut rng: Rng) -> Self {
        let node = |place: u64| {
            let recovered = Recovered {
                epoch: Epoch(1),
                hard_state: HardState { current_term: Term(1), voted_for: None },
                // Each has one entry less than the one before it.
                entries: log(setting.nodes - place),
                ..Recovered::default()
            };
            let raft = Raft::new(setting.options(NodeId(place + 1)), recovered, rng.next_u64());
            let state = ReplicatedState::with_limits(Box::new(KvStore::new()), SessionLimits::DEFAULT);
            Node::new(raft, state, u64::MAX / TICK_US)
        };
        Self {
            nodes: (0..setting.nodes).map(node).collect(),
            setting,
            rng,
            now_us: 0,
            silent: BTreeSet::new(),
            queue: BinaryHeap::new(),
            events: BTreeMap::new(),
            scheduled: 0,
            leader: None,
            campaigns: BTreeMap::new(),
            heartbeats: BTreeMap::new(),
            is_warming_up: true,
        }
    }

    fn after(&mut self, wait_us: u64, event: RaceEvent) {
        self.scheduled += 1;
        self.queue.push(Reverse((self.now_us + wait_us, self.scheduled)));
        self.events.insert(self.scheduled, event);
    }

    /// The next event happens; false: there is none.
    fn step(&mut self) -> bool {
        let Some(Reverse((at_us, number))) = self.queue.pop() else { return false };
        self.now_us = at_us;
        match self.events.remove(&number) {
            Some(RaceEvent::Tick(place)) if !self.silent.contains(&place) => {
                self.after(self.setting.tick_us, RaceEvent::Tick(place));
                self.turn(place, NodeInput::Tick);
            }
            Some(RaceEvent::Deliver(envelope)) => {
                let place = envelope.to.0 as usize - 1;
                if !self.silent.contains(&place) {
                    self.turn(place, NodeInput::Receive(envelope));
                }
            }
            Some(RaceEvent::Persisted(place, point)) => self.turn(place, NodeInput::Persisted(point)),
            Some(RaceEvent::Tick(_)) | None => {}
        }
        true
    }

    fn turn(&mut self, place: usize, input: NodeInput) {
        // A node counts its ticks by a clock on which each has the usual length.
        let clock_us = self.now_us * TICK_US / self.setting.tick_us;
        let mut outputs = Vec::new();
        self.nodes[place].turn(clock_us, [input], &mut |output| outputs.push(output));
        for output in outputs {
            match output {
                NodeOutput::Send(envelope) => self.send(envelope),
                NodeOutput::Persist(persist) => self.after(0, RaceEvent::Persisted(place, persist.point)),
                NodeOutput::Event(event) => match event.kind {
                    EventKind::BecameLeader => self.leader = Some((place, event.term)),
                    EventKind::BecameCandidate => *self.campaigns.entry(event.term).or_default() += 1,
                    _ => {}
                },
                // No client asks for anything, and logs are short.
                _ => {}
            }
        }
    }

    fn send(&mut self, envelope: Envelope) {
        if self.is_warming_up && envelope.message.kind() == MessageKind::AppendEntries {
            self.heartbeats.entry(envelope.to).or_insert(envelope);
            return;
        }
        let (least, most) = self.setting.latency_us;
        let latency_us = if self.is_warming_up { 0 } else { least + self.rng.below(most - least + 1) };
        self.after(latency_us, RaceEvent::Deliver(envelope));
    }

    /// The first node, which alone has a clock at first, is elected; gives its first heartbeats, which have not arrived yet.
    fn elect_first(&mut self) -> BTreeMap<NodeId, Envelope> {
        self.after(self.setting.tick_us, RaceEvent::Tick(0));
        while self.heartbeats.len() + 1 < self.nodes.len() && self.step() {}
        std::mem::take(&mut self.heartbeats)
    }

    /// The heartbeats are on their way, and the leader crashes.
    fn crash(mut self, heartbeats: BTreeMap<NodeId, Envelope>) -> ElectionTrial {
        self.is_warming_up = false;
        let old_term = self.leader.map_or(Term(1), |(_, term)| term);
        (self.leader, self.campaigns) = (None, BTreeMap::new());
        self.silent.insert(0);
        while (self.silent.len() as u64) < self.setting.failed {
            self.silent.insert(1 + self.rng.below(self.setting.nodes - 1) as usize);
        }
        let began_us = self.now_us;
        for heartbeat in heartbeats.into_values() {
            self.send(heartbeat);
        }
        for place in 1..self.nodes.len() {
            let phase_us = self.rng.below(self.setting.tick_us);
            self.after(phase_us, RaceEvent::Tick(place));
        }
        let crashed_us = began_us + self.rng.below(self.setting.timeout_us.0 / 2);
        while self.leader.is_none() && self.now_us < began_us + TRIAL_US && self.step() {}
        let won = self.leader.map(|(_, term)| term);
        let is_split = |(term, candidates): &(&Term, &u64)| Some(**term) != won && **candidates > 1;
        ElectionTrial {
            without_leader_us: self.leader.map(|_| self.now_us.saturating_sub(crashed_us)),
            terms: self.campaigns.keys().last().map_or(0, |last| last.0 - old_term.0),
            split_votes: self.campaigns.iter().filter(is_split).count() as u64,
        }
    }
}
