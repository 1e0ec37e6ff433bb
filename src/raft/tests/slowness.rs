//! Tests of how much time and how many terms an election takes when disks and networks are always
//! slow.
//!
//! A disk syncs its queued writes together, after a fixed delay. A message takes half a round trip
//! plus up to 25 % jitter. On a low-bandwidth link, it also queues behind earlier messages. Time is
//! simulated in ticks, so the tests never sleep.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use crate::raft::rng::Rng;
use crate::raft::{Envelope, NodeId, Options, Ticks};
use crate::server::Timing;

use crate::raft::tests::cores::Cores;

/// Length of a tick in milliseconds.
const TICK_MS: u64 = 10;

/// A cluster with persistently slow disks and links.
struct SlowCluster {
    cores: Cores,
    rng: Rng,
    now: Ticks,
    write_ticks: Ticks,
    round_trip_ticks: Ticks,
    /// A paused node, if any. Its clock stops, and messages to it are delayed.
    paused: Option<NodeId>,
    /// The sync in progress on each disk, as (tick at which it completes, number of writes).
    syncing: BTreeMap<NodeId, (Ticks, usize)>,
    in_flight: Vec<(Ticks, Envelope)>,
    /// The bandwidth of each link.
    bytes_per_tick: u64,
    /// Two times for each link:
    /// - When it finishes sending its queued messages. This is in units of `1 / bytes_per_tick`
    ///   ticks, to avoid rounding.
    /// - The tick at which its last message arrives.
    links: BTreeMap<(NodeId, NodeId), (u64, Ticks)>,
}

impl SlowCluster {
    fn new(count: u64, seed: u64, write_ticks: Ticks, round_trip_ticks: Ticks, change: impl Fn(&mut Options)) -> Self {
        let mut cores = Cores::seeded(count, seed, change);
        cores.observer.recording = false;
        for id in cores.ids() {
            cores.hold_disk(id);
        }
        Self {
            cores,
            rng: Rng::new(seed),
            now: 0,
            write_ticks,
            round_trip_ticks,
            paused: None,
            syncing: BTreeMap::new(),
            in_flight: Vec::new(),
            bytes_per_tick: 1 << 30,
            links: BTreeMap::new(),
        }
    }

    fn tick(&mut self) {
        self.now += 1;
        let awake: Vec<_> = self.cores.ids().into_iter().filter(|id| Some(*id) != self.paused).collect();
        for id in awake.iter().copied() {
            if self.syncing.get(&id).is_some_and(|(done_at, _)| *done_at <= self.now) {
                let (_, writes) = self.syncing.remove(&id).unwrap_or_default();
                self.cores.sync(id, writes);
            }
        }
        for id in awake {
            self.cores.tick(id, 1);
        }
        let arrives = |(at, envelope): &(Ticks, Envelope)| *at <= self.now && Some(envelope.to) != self.paused;
        let (due, later) = std::mem::take(&mut self.in_flight).into_iter().partition(arrives);
        self.in_flight = later;
        for (_, envelope) in due {
            self.cores.deliver_message(envelope);
        }
        for envelope in std::mem::take(&mut self.cores.wire) {
            // Each direction takes half a round trip. If the round trip is odd, one direction takes
            // a tick more.
            let half = self.round_trip_ticks / 2;
            let one_way = if envelope.from < envelope.to { self.round_trip_ticks - half } else { half };
            let delay = one_way + self.rng.below(one_way / 4 + 1);
            let (busy_until, last_at) = self.links.entry((envelope.from, envelope.to)).or_default();
            *busy_until = (*busy_until).max(self.now * self.bytes_per_tick) + envelope.message.cost_bytes();
            *last_at = (*last_at).max(*busy_until / self.bytes_per_tick + delay);
            self.in_flight.push((*last_at, envelope));
        }
        for id in self.cores.ids() {
            let writes = self.cores.node(id).disk.queue.len();
            if writes > 0 && !self.syncing.contains_key(&id) {
                self.syncing.insert(id, (self.now + self.write_ticks, writes));
            }
        }
    }

    /// Returns the leader, if it has committed an entry of its own term.
    fn working_leader(&self) -> Option<NodeId> {
        let leader = self.cores.leader()?;
        let status = self.cores.status(leader);
        let committed = self.cores.raft(leader).entry(status.commit)?;
        (committed.term == status.hard_state.current_term).then_some(leader)
    }

    fn highest_term(&self) -> u64 {
        let up = self.cores.ids().into_iter().filter(|id| self.cores.is_up(*id));
        up.map(|id| self.cores.raft(id).current_term().0).max().unwrap_or(0)
    }

    /// Runs for `ticks` ticks, and asserts that neither the leader nor the term changes.
    fn assert_stable_leader(&mut self, ticks: Ticks) {
        let before = (self.working_leader(), self.highest_term());
        for _ in 0..ticks {
            self.tick();
            let now = (self.working_leader(), self.highest_term());
            assert_eq!(now, before, "write {}, round trip {} ticks", self.write_ticks, self.round_trip_ticks);
        }
    }

    fn crash_leader(&mut self) {
        if let Some(leader) = self.cores.leader() {
            self.cores.crash(leader);
            self.syncing.remove(&leader);
        }
    }

    /// Runs until a leader has committed an entry, and returns the ticks and terms used. Returns
    /// `None` after `max_ticks` ticks.
    fn elect(&mut self, max_ticks: Ticks) -> Option<(Ticks, u64)> {
        let started_at = self.now;
        let term = self.highest_term();
        while self.working_leader().is_none() {
            if self.now - started_at >= max_ticks {
                return None;
            }
            self.tick();
        }
        Some((self.now - started_at, self.highest_term() - term))
    }
}

/// A cluster's disk and network latency, in real time. `pace` is how fast the nodes' clocks run
/// relative to real time.
#[derive(Clone, Copy, Debug)]
struct Latency {
    write_ms: u64,
    round_trip_ms: u64,
    pace: (u64, u64),
}

impl Latency {
    fn ticks(self, real_ms: u64) -> Ticks {
        real_ms * self.pace.0 / self.pace.1 / TICK_MS
    }

    /// Returns how many ticks an election may take: 3 s + 20 × (disk write + round trip).
    fn bound(self) -> Ticks {
        300 + 20 * self.ticks(self.write_ms + self.round_trip_ms)
    }

    fn cluster(self, count: u64, seed: u64) -> SlowCluster {
        SlowCluster::new(count, seed, self.ticks(self.write_ms), self.ticks(self.round_trip_ms), |_| {})
    }
}

/// The maximum number of terms that an election may take.
const TERMS_MAX: u64 = 8;

/// Simulates a leader that is starved of CPU. The equivalent test with real processes depends on
/// the host's load, whereas this one is deterministic.
#[test]
fn leader_stays_in_office_through_200_ms_process_pauses() {
    let terms_used = |timing: Timing| {
        let change = |options: &mut Options| *options = timing.applied_to(options.clone());
        let mut slow = SlowCluster::new(3, 1, 1, 0, change);
        slow.elect(1_000).expect("a healthy cluster should elect a leader");
        let term = slow.highest_term();
        for pause in 0..50 {
            slow.paused = slow.cores.leader();
            (0..20).for_each(|_| slow.tick());
            slow.paused = None;
            // Run until the next heartbeat has arrived. Add a few ticks, so that each pause starts
            // at a different point between heartbeats.
            (0..=timing.heartbeat_ticks + pause % timing.heartbeat_ticks).for_each(|_| slow.tick());
        }
        slow.highest_term() - term
    };
    assert_eq!(terms_used(Timing::PROCESS), 0);
    assert!(
        terms_used(Timing::PAPER) > 0,
        "the paper's shorter timeouts, used for in-process nodes, should not survive the pauses"
    );
}

/// 10 Mbit/s, in bytes per tick.
const TEN_MEGABITS: u64 = 10_000_000 / 8 * TICK_MS / 1_000;

/// Heartbeats share the link with entries, and would arrive too late if a megabyte were queued
/// ahead of them.
#[test]
#[ignore = "slow"]
fn leader_stays_in_office_when_entries_saturate_slow_link() {
    for (bytes_per_tick, round_trip_ms) in [(TEN_MEGABITS, 0), (TEN_MEGABITS, 100), (TEN_MEGABITS / 4, 20)] {
        let mut slow =
            SlowCluster::new(3, 1, 1, round_trip_ms / TICK_MS, |options| options.election_timeout_ticks = 30);
        slow.bytes_per_tick = bytes_per_tick;
        let leader =
            slow.elect(1_000).and_then(|_| slow.working_leader()).expect("a healthy cluster should elect a leader");
        let term = slow.highest_term();
        let started_at = slow.now;
        let committed = slow.cores.status(leader).commit;
        let size = 4 << 10;
        while slow.now - started_at < 2_000 {
            while slow.cores.status(leader).uncommitted_bytes < 2 << 20 {
                slow.cores.propose(leader, vec![0; size]);
            }
            slow.tick();
            assert_eq!(
                slow.highest_term(),
                term,
                "{bytes_per_tick} bytes a tick: after {} ticks",
                slow.now - started_at
            );
        }
        let carried = (slow.cores.status(leader).commit.0 - committed.0) * size as u64;
        let possible = 2_000 * bytes_per_tick;
        assert!(carried > possible / 2, "{carried} of {possible} bytes were committed: the link is not used");
    }
}

mod sweeps {
    use super::*;

    /// Measures how long a new leader takes to commit its first entry, after startup or a leader crash.
    ///
    /// Run with `--nocapture` to see a table. Rows are disk latencies and columns are round-trip times.
    /// Each cell shows the worst time and the worst number of terms.
    #[test]
    #[expect(clippy::print_stdout, reason = "prints a table for `--nocapture`")]
    #[ignore = "slow"]
    fn leader_is_elected_with_slow_disks_and_links() {
        for pace in [(1, 5), (1, 1), (2, 1)] {
            let mut table = format!("pace {}/{}; write | round trip: 0, 100, 250, 400 ms\n", pace.0, pace.1);
            for write_ms in [0, 100, 250, 400] {
                let _ = write!(table, "{write_ms:>4} ms |");
                for round_trip_ms in [0, 100, 250, 400] {
                    let latency = Latency { write_ms, round_trip_ms, pace };
                    let mut longest = 0;
                    let mut terms = 0;
                    for (count, seed) in [(3, 1), (3, 2), (3, 3), (3, 4), (5, 1), (5, 2)] {
                        let mut slow = latency.cluster(count, seed);
                        for after in ["its start", "a crash of its leader"] {
                            let elected = slow.elect(latency.bound());
                            let Some((ticks, used)) = elected.filter(|(_, used)| *used <= TERMS_MAX) else {
                                panic!("{latency:?}, {count} nodes, seed {seed}: after {after}, {elected:?}\n{table}");
                            };
                            longest = longest.max(ticks);
                            terms = terms.max(used);
                            slow.assert_stable_leader(100 + latency.bound() / 4);
                            slow.crash_leader();
                        }
                    }
                    let _ = write!(table, " {:>5.1} s {terms} |", longest as f64 / 100.0);
                }
                table.push('\n');
            }
            println!("{table}");
        }
    }
}
