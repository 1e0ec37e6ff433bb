//! Tests that bound write unavailability after link failures (paper §5.2, §9.3; thesis 6.2, 9.6).
//!
//! On every tick, each leader is given a command. The cluster counts as unavailable for a tick if
//! no node commits a new entry. Messages take one tick. Bounds are multiples of the maximum
//! election timeout.

use std::collections::BTreeSet;

use crate::raft::event::EventKind;
use crate::raft::rng::Rng;
use crate::raft::{NodeId, Options, Outcome};

use crate::raft::tests::cores::{Cores, n};
use crate::util::sweep::sweep;

type Cut = (u64, u64);

/// The longest election timeout of the default options, in ticks.
fn timeout() -> u64 {
    2 * Options::new(n(1), crate::raft::Configuration::first(1)).election_timeout_ticks
}

/// The availability measured during a run.
#[derive(Debug)]
struct Availability {
    longest_gap: u64,
    leaders: usize,
    campaigns: usize,
}

fn tick(cores: &mut Cores) {
    cores.tick_all(1);
    cores.deliver_where(|_| true);
}

fn count(cores: &Cores, kind: &EventKind) -> usize {
    cores.nodes.values().flat_map(|node| &node.events).filter(|event| *event == kind).count()
}

fn committed(cores: &Cores) -> u64 {
    cores.ids().into_iter().map(|id| cores.status(id).commit.0).max().unwrap_or(0)
}

/// Returns a caught-up cluster led by n1, at a random point between two heartbeats.
fn led_by_n1(count: u64, seed: u64) -> Cores {
    led_with(count, seed, |_| {})
}

fn led_with(count: u64, seed: u64, change: impl Fn(&mut Options)) -> Cores {
    let mut cores = Cores::seeded(count, seed, change);
    cores.observer.recording = false;
    cores.elect(n(1));
    cores.propose(n(1), "first");
    for _ in 0..20 + Rng::new(seed).below(10) {
        tick(&mut cores);
    }
    assert!(cores.raft(n(1)).is_leader());
    cores
}

/// Cuts the given one-way links, and measures availability over `ticks` ticks.
fn measure(cores: &mut Cores, cuts: impl IntoIterator<Item = Cut>, ticks: u64) -> Availability {
    cores.cuts.extend(cuts.into_iter().map(|(from, to)| (n(from), n(to))));
    let before = [EventKind::BecameLeader, EventKind::BecameCandidate].map(|kind| count(cores, &kind));
    let mut best = committed(cores);
    let mut gap = 0;
    let mut longest_gap = 0;
    for _ in 0..ticks {
        let leading: Vec<NodeId> = cores.ids().into_iter().filter(|id| cores.raft(*id).is_leader()).collect();
        for id in leading {
            cores.propose(id, "x");
        }
        tick(cores);
        let now = committed(cores);
        gap = if now > best { 0 } else { gap + 1 };
        best = now;
        longest_gap = longest_gap.max(gap);
    }
    let leaders = count(cores, &EventKind::BecameLeader) - before[0];
    let campaigns = count(cores, &EventKind::BecameCandidate) - before[1];
    Availability { longest_gap, leaders, campaigns }
}

fn both_ways(links: impl IntoIterator<Item = Cut>) -> Vec<Cut> {
    links.into_iter().flat_map(|(one, other)| [(one, other), (other, one)]).collect()
}

/// Returns all one-way links between different nodes.
fn links(count: u64) -> impl Iterator<Item = Cut> {
    (1..=count).flat_map(move |from| (1..=count).filter(move |to| *to != from).map(move |to| (from, to)))
}

/// Shows that availability depends on CheckQuorum. Without it, a leader that can send but not
/// receive never steps down, and its heartbeats prevent a new election.
#[test]
fn unreachable_leader_blocks_writes_without_check_quorum() {
    for seed in 0..12 {
        let mut cores = led_with(3, seed, |options| options.check_quorum = false);
        let availability = measure(&mut cores, links(3).filter(|(_, to)| *to == 1), 12 * timeout());
        assert!(
            availability.longest_gap > 11 * timeout() && availability.leaders == 0,
            "seed {seed}: {availability:?}"
        );
    }
}

/// In the star, nodes can only reach one hub, which is not the leader. In the chain, they can only
/// reach their neighbors.
#[test]
fn star_and_chain_topologies_recover_within_four_timeouts() {
    let mut elected = 0;
    for (count, hub) in [(5, Some(3)), (7, Some(2)), (3, None), (5, None)] {
        let connected = |one: u64, other: u64| match hub {
            Some(hub) => one == hub || other == hub,
            None => one.abs_diff(other) == 1,
        };
        let cuts: Vec<Cut> = links(count).filter(|(from, to)| !connected(*from, *to)).collect();
        for seed in 0..sweep(2, 40) {
            let mut cores = led_by_n1(count, seed);
            let availability = measure(&mut cores, cuts.iter().copied(), 12 * timeout());
            assert!(
                availability.longest_gap <= 4 * timeout(),
                "{count} nodes, hub {hub:?}, seed {seed}: {availability:?}"
            );
            elected += availability.leaders;
        }
    }
    assert!(elected > sweep(4, 100), "{elected}");
}

#[test]
fn node_emits_nothing_during_the_ticks_it_reports_as_idle() {
    let mut cores = Cores::new(3);
    cores.elect(n(1));
    let mut longest = [0; 3];
    for round in 0..120 {
        match round {
            40 => drop(cores.propose(n(1), "x")),
            60 => cores.isolate(n(1)),
            _ => {}
        }
        cores.run(1);
        for (id, longest) in (1..).map(n).zip(&mut longest) {
            let mut raft = cores.raft(id).clone();
            *longest = raft.idle_ticks().max(*longest);
            for tick in 1..=raft.idle_ticks() {
                raft.step(cores.node(id).clock_us + tick * crate::raft::TICK_US, crate::raft::Input::Tick);
                let effects = raft.take_effects();
                assert!(effects.sends.is_empty() && effects.events.is_empty(), "{id} in round {round}: {effects:?}");
            }
        }
    }
    assert!(longest.iter().all(|ticks| *ticks >= 4), "{longest:?}");
}

mod sweeps {
    use super::*;

    /// The leader is partitioned into the minority. A split vote costs one more timeout, which may
    /// happen in at most 2 % of the runs.
    #[test]
    #[ignore = "slow"]
    fn majority_recovers_within_two_timeouts_of_partition() {
        let mut runs = 0;
        let mut split = 0;
        let mut worst = 0;
        for count in [3, 4, 5, 7] {
            for seed in 0..60 {
                let mut cores = led_by_n1(count, seed);
                let minority = (count - 1) / 2;
                let cuts: Vec<Cut> =
                    links(count).filter(|(from, to)| (*from <= minority) != (*to <= minority)).collect();
                measure(&mut cores, cuts.clone(), timeout());
                assert!(
                    !cores.raft(n(1)).is_leader(),
                    "{count} nodes, seed {seed}: the old leader should have stepped down"
                );
                let ticket = cores.propose(n(1), "late");
                assert!(
                    matches!(cores.answer(n(1), ticket), Some(Outcome::NotLeader { .. })),
                    "{count} nodes, seed {seed}"
                );
                let mut cores = led_by_n1(count, seed);
                let availability = measure(&mut cores, cuts, 8 * timeout());
                let max_timeouts = if availability.campaigns > 1 { 3 } else { 2 };
                assert!(
                    availability.longest_gap <= max_timeouts * timeout(),
                    "{count} nodes, seed {seed}: {availability:?}"
                );
                runs += 1;
                split += u64::from(availability.longest_gap > 2 * timeout());
                worst = worst.max(availability.longest_gap);
            }
        }
        assert!(split * 50 <= runs, "{split} of {runs} took longer than two timeouts");
        assert!(worst > timeout() / 2, "losing the leader should cause a noticeable gap: {worst}");
    }

    /// Each case cuts one link, or all of a node's incoming or outgoing links. One case separates the
    /// leader from a single follower, as in Cloudflare's 2020 etcd outage. A split vote may add a
    /// fourth election timeout.
    #[test]
    #[ignore = "slow"]
    fn cluster_recovers_from_one_way_cuts_within_three_timeouts() {
        let mut changed = BTreeSet::new();
        for count in [3, 5] {
            let mut shapes: Vec<Vec<Cut>> =
                links(count).filter(|(from, to)| *from <= 3 && *to <= 3).map(|link| vec![link]).collect();
            for id in [1, 2] {
                shapes.push(links(count).filter(|(from, _)| *from == id).collect());
                shapes.push(links(count).filter(|(_, to)| *to == id).collect());
            }
            // Cut the link between the leader and one follower. All other nodes can still reach both of
            // them.
            shapes.push(both_ways([(1, 2)]));
            for shape in shapes {
                for seed in 0..12 {
                    let mut cores = led_by_n1(count, seed);
                    let availability = measure(&mut cores, shape.iter().copied(), 12 * timeout());
                    let max_timeouts = if availability.campaigns > 1 { 4 } else { 3 };
                    assert!(
                        availability.longest_gap <= max_timeouts * timeout() && availability.leaders <= 1,
                        "{count} nodes, seed {seed}, {shape:?}: {availability:?}"
                    );
                    changed.insert(availability.leaders);
                }
            }
        }
        assert_eq!(changed, BTreeSet::from([0, 1]));
    }
}
