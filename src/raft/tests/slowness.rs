//! Slow disks and long round trips that last: how long a cluster takes to elect a leader, and how many terms it uses.
//!
//! Every write takes as long as the disk is slow, one after another, and every message takes half a round trip, up to a
//! quarter more. On a narrow link, messages also wait for those before them. Time is counted in ticks, so nothing here
//! waits.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use crate::raft::rng::Rng;
use crate::raft::{Envelope, NodeId, Options, Ticks};
use crate::server::Timing;

use crate::raft::tests::cores::Cores;

/// Length of a tick in milliseconds.
const TICK_MS: u64 = 10;

/// A cluster whose disks and links are slow for good.
struct Slow {
    cores: Cores,
    rng: Rng,
    now: Ticks,
    write_ticks: Ticks,
    round_trip_ticks: Ticks,
    /// It gets no processor: its time stands still, and what arrives waits.
    asleep: Option<NodeId>,
    /// The group that a disk is syncing: when it is done, and how many writes it has.
    syncing: BTreeMap<NodeId, (Ticks, usize)>,
    under_way: Vec<(Ticks, Envelope)>,
    /// How much a link carries in a tick.
    bytes_per_tick: u64,
    /// For each link: how many bytes it will have carried when it is free, counted from the start, and when its last
    /// message arrives.
    links: BTreeMap<(NodeId, NodeId), (u64, Ticks)>,
}

impl Slow {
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
            asleep: None,
            syncing: BTreeMap::new(),
            under_way: Vec::new(),
            bytes_per_tick: 1 << 30,
            links: BTreeMap::new(),
        }
    }

    fn tick(&mut self) {
        self.now += 1;
        let awake: Vec<_> = self.cores.ids().into_iter().filter(|id| Some(*id) != self.asleep).collect();
        for id in awake.iter().copied() {
            if self.syncing.get(&id).is_some_and(|(done_at, _)| *done_at <= self.now) {
                let (_, writes) = self.syncing.remove(&id).unwrap_or_default();
                self.cores.sync(id, writes);
            }
        }
        for id in awake {
            self.cores.tick(id, 1);
        }
        let arrives = |(at, envelope): &(Ticks, Envelope)| *at <= self.now && Some(envelope.to) != self.asleep;
        let (due, later) = std::mem::take(&mut self.under_way).into_iter().partition(arrives);
        self.under_way = later;
        for (_, envelope) in due {
            self.cores.deliver_message(envelope);
        }
        for envelope in std::mem::take(&mut self.cores.wire) {
            // Half a round trip; where that is not a whole number, one way takes a tick more.
            let half = self.round_trip_ticks / 2;
            let one_way = if envelope.from < envelope.to { self.round_trip_ticks - half } else { half };
            let delay = one_way + self.rng.below(one_way / 4 + 1);
            let (busy_until, last_at) = self.links.entry((envelope.from, envelope.to)).or_default();
            *busy_until = (*busy_until).max(self.now * self.bytes_per_tick) + envelope.message.cost_bytes();
            *last_at = (*last_at).max(*busy_until / self.bytes_per_tick + delay);
            self.under_way.push((*last_at, envelope));
        }
        for id in self.cores.ids() {
            let writes = self.cores.node(id).disk.queue.len();
            if writes > 0 && !self.syncing.contains_key(&id) {
                self.syncing.insert(id, (self.now + self.write_ticks, writes));
            }
        }
    }

    /// The leader that has committed an entry of its term.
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

    /// Time passes in which the term must not change: nothing is wrong, it is only slow.
    fn stays_led(&mut self, ticks: Ticks) {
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

    /// Ticks until a leader works, and the terms that it took; `None` when there is none after `most` ticks.
    fn elect(&mut self, most: Ticks) -> Option<(Ticks, u64)> {
        let (begun, term) = (self.now, self.highest_term());
        while self.working_leader().is_none() {
            if self.now - begun >= most {
                return None;
            }
            self.tick();
        }
        Some((self.now - begun, self.highest_term() - term))
    }
}

/// How slow a cluster is, in real time, and its pace: so much cluster time passes in so much of real time.
#[derive(Clone, Copy, Debug)]
struct Slowness {
    write_ms: u64,
    round_trip_ms: u64,
    pace: (u64, u64),
}

impl Slowness {
    fn ticks(self, real_ms: u64) -> Ticks {
        real_ms * self.pace.0 / self.pace.1 / TICK_MS
    }

    /// The bound in ticks: 3 s, and twenty times what one write and one round trip take.
    fn bound(self) -> Ticks {
        300 + 20 * self.ticks(self.write_ms + self.round_trip_ms)
    }

    fn cluster(self, count: u64, seed: u64) -> Slow {
        Slow::new(count, seed, self.ticks(self.write_ms), self.ticks(self.round_trip_ms), |_| {})
    }
}

/// The most terms that the nodes may use to elect a leader.
const TERMS_MAX: u64 = 8;

/// The table: rows are disks, columns are round trips; a cell has the longest time to a leader whose first entry is
/// committed, after a start and after a crash of the leader, and the most terms that it took. `--nocapture` shows it.
#[test]
#[expect(clippy::print_stdout, reason = "the table is for people")]
#[ignore = "slow"]
fn a_leader_is_elected_however_slow_disks_and_links_are() {
    for pace in [(1, 5), (1, 1), (2, 1)] {
        let mut table = format!("pace {}/{}; write | round trip: 0, 100, 250, 400 ms\n", pace.0, pace.1);
        for write_ms in [0, 100, 250, 400] {
            let _ = write!(table, "{write_ms:>4} ms |");
            for round_trip_ms in [0, 100, 250, 400] {
                let slowness = Slowness { write_ms, round_trip_ms, pace };
                let (mut longest, mut terms) = (0, 0);
                for (count, seed) in [(3, 1), (3, 2), (3, 3), (3, 4), (5, 1), (5, 2)] {
                    let mut slow = slowness.cluster(count, seed);
                    for after in ["its start", "a crash of its leader"] {
                        let elected = slow.elect(slowness.bound());
                        let Some((ticks, used)) = elected.filter(|(_, used)| *used <= TERMS_MAX) else {
                            panic!("{slowness:?}, {count} nodes, seed {seed}: after {after}, {elected:?}\n{table}");
                        };
                        (longest, terms) = (longest.max(ticks), terms.max(used));
                        slow.stays_led(100 + slowness.bound() / 4);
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

/// What `processes::hardship` does with real processors, where a busy machine can hide it.
#[test]
fn a_leader_that_gets_no_processor_for_200_ms_stays_leader() {
    let terms_used = |timing: Timing| {
        let change = |options: &mut Options| *options = timing.applied_to(options.clone());
        let mut slow = Slow::new(3, 1, 1, 0, change);
        slow.elect(1_000).expect("nothing is wrong yet");
        let term = slow.highest_term();
        for pause in 0..50 {
            slow.asleep = slow.cores.leader();
            (0..20).for_each(|_| slow.tick());
            slow.asleep = None;
            // Its next heartbeat is heard by then; the next pause begins at another moment between two of them.
            (0..=timing.heartbeat_ticks + pause % timing.heartbeat_ticks).for_each(|_| slow.tick());
        }
        slow.highest_term() - term
    };
    assert_eq!(terms_used(Timing::PROCESS), 0);
    assert!(terms_used(Timing::PAPER) > 0, "nodes that share a process are never paused alone, and wait less");
}

/// Ten megabits a second, in bytes for each tick.
const TEN_MEGABITS: u64 = 10_000_000 / 8 * TICK_MS / 1_000;

/// Heartbeats share the link with all entries. With a megabyte in front of them, they would arrive too late.
#[test]
#[ignore = "slow"]
fn a_leader_stays_leader_while_it_fills_a_narrow_link() {
    for (bytes_per_tick, round_trip_ms) in [(TEN_MEGABITS, 0), (TEN_MEGABITS, 100), (TEN_MEGABITS / 4, 20)] {
        let mut slow = Slow::new(3, 1, 1, round_trip_ms / TICK_MS, |options| options.election_timeout_ticks = 30);
        slow.bytes_per_tick = bytes_per_tick;
        let leader = slow.elect(1_000).and_then(|_| slow.working_leader()).expect("nothing is wrong yet");
        let (term, begun, committed) = (slow.highest_term(), slow.now, slow.cores.status(leader).commit);
        let size = 4 << 10;
        while slow.now - begun < 2_000 {
            while slow.cores.status(leader).uncommitted_bytes < 2 << 20 {
                slow.cores.propose(leader, vec![0; size]);
            }
            slow.tick();
            assert_eq!(slow.highest_term(), term, "{bytes_per_tick} bytes a tick: after {} ticks", slow.now - begun);
        }
        let carried = (slow.cores.status(leader).commit.0 - committed.0) * size as u64;
        let possible = 2_000 * bytes_per_tick;
        assert!(carried > possible / 2, "{carried} of {possible} bytes were committed: the link is not used");
    }
}
