//! Randomized fault injection on a cluster of cores.
//!
//! Each run drops, duplicates and reorders messages, crashes nodes, stalls disks and state
//! machines, and cuts links. The safety properties are checked after every step. Then all faults
//! are healed, and the cluster must elect a leader, commit a command and converge.
//!
//! To run more seeds, use `RAFT_SEEDS=20000 cargo test --release --lib raft::tests::random`. Set
//! `RAFT_SEED=7` to repeat one seed and print its transcript if it fails.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};

use crate::raft::event::EventKind;
use crate::raft::rng::Rng;
use crate::raft::{Index, NodeId, Outcome, Role};

use crate::raft::tests::cores::{Cores, format_logs};
use crate::util::sweep::sweep;

const STEPS: u64 = 2_500;

/// The rate of each kind of fault, per 10,000 steps. Each run enables about half of the kinds.
struct FaultRates {
    drop: u64,
    duplicate: u64,
    reorder: u64,
    crash: u64,
    hold_disk: u64,
    hold_machine: u64,
    cut: u64,
    data_loss: u64,
    skew: u64,
    /// The percentage of steps that are clock ticks. With fewer ticks, more messages arrive per
    /// tick, so the network is faster.
    ticks: u64,
    /// The mean number of steps until cut links heal.
    heal: u64,
    /// Each time a step picks a node whose disk is stalled, the disk syncs with probability `1 /
    /// sync`.
    sync: u64,
}

impl FaultRates {
    fn draw(rng: &mut Rng) -> Self {
        let ticks = 10 + rng.below(50);
        let heal = 50 + rng.below(400);
        let sync = [3, 12, 60, 400][rng.below(4) as usize];
        let mut rate = |max: u64| if rng.chance(1, 2) { rng.below(max) } else { 0 };
        Self {
            drop: rate(1_000),
            duplicate: rate(800),
            reorder: rate(6_000),
            crash: rate(150),
            hold_disk: rate(200),
            hold_machine: rate(120),
            cut: rate(150),
            data_loss: rate(30),
            skew: rate(4_000),
            ticks,
            heal,
            sync,
        }
    }
}

fn cluster(seed: u64, rng: &mut Rng) -> Cores {
    let count = [1, 2, 3, 3, 3, 3, 4, 5, 5, 5][rng.below(10) as usize];
    let pre_vote = rng.chance(3, 4);
    let check_quorum = rng.chance(3, 4);
    let election = 4 + rng.below(12);
    let small = rng.chance(2, 3);
    let entries = 1 + rng.below(4) as usize;
    let window = 1 + rng.below(4) as usize;
    let chunk = 1 + rng.below(64) as usize;
    let keep = rng.below(8);
    let snapshot_entries = 2 + rng.below(30);
    let uncommitted = 200 + rng.below(4_000);
    Cores::seeded(count, seed, move |options| {
        options.election_timeout_ticks = election;
        options.heartbeat_ticks = 1 + election / 6;
        options.disk_stall_ticks = 2 * election;
        options.pre_vote = pre_vote;
        options.check_quorum = check_quorum;
        if small {
            options.append_entries_max = entries;
            options.window_messages = window;
            options.uncommitted_bytes_max = uncommitted;
        }
        options.chunk_bytes = chunk;
        options.keep_entries = keep;
        if seed.is_multiple_of(3) {
            options.keep_in_memory_bytes = keep;
        }
        options.snapshot_entries = snapshot_entries;
        options.apply_bytes_max = if small { 100 } else { 1 << 20 };
    })
}

/// Runs one seed, and panics if a safety or liveness property is violated.
fn run_seed(seed: u64, recording: bool) -> Cores {
    let mut rng = Rng::new(seed);
    let mut cores = cluster(seed, &mut rng);
    cores.observer.recording = recording;
    let rates = FaultRates::draw(&mut rng);
    let ids = cores.ids();
    for step in 0..STEPS {
        let id = ids[rng.below(ids.len() as u64) as usize];
        inject_faults(&mut cores, &rates, &mut rng, id);
        let roll = rng.below(100);
        match roll {
            roll if roll < 85 - rates.ticks => deliver_one_message(&mut cores, &rates, &mut rng),
            0..85 => {
                // Simulate clock skew by giving the first node extra ticks.
                let is_skewed = rng.chance(rates.skew, 10_000);
                cores.tick(if is_skewed { ids[0] } else { id }, 1);
            }
            85..93 => {
                let id = cores.leader().filter(|_| rng.chance(9, 10)).unwrap_or(id);
                cores.propose(id, format!("s{step}"));
            }
            93 if rng.chance(1, 4) => {
                let to = ids[rng.below(ids.len() as u64) as usize];
                let id = cores.leader().filter(|_| rng.chance(9, 10)).unwrap_or(id);
                cores.transfer(id, rng.chance(2, 3).then_some(to));
            }
            _ => {
                cores.read(id);
            }
        }
    }
    heal(&mut cores);
    cores
}

fn inject_faults(cores: &mut Cores, rates: &FaultRates, rng: &mut Rng, id: NodeId) {
    let ids = cores.ids();
    let other = ids[rng.below(ids.len() as u64) as usize];
    if rng.chance(rates.crash, 10_000) && cores.is_up(id) {
        cores.crash(id);
    } else if !cores.is_up(id) && rng.chance(1, 40) {
        cores.restart(id);
    }
    if rng.chance(rates.hold_disk, 10_000) {
        cores.hold_disk(id);
    } else if cores.node(id).disk.held && rng.chance(1, rates.sync) {
        match rng.below(3) {
            0 => cores.release_disk(id),
            _ => cores.sync(id, 1 + rng.below(3) as usize),
        }
    }
    if rng.chance(rates.hold_machine, 10_000) {
        cores.hold_machine(id);
    } else if cores.node(id).machine.held && rng.chance(1, 40) {
        cores.release_machine(id);
    }
    if rng.chance(rates.cut, 10_000) {
        match rng.below(3) {
            0 => cores.isolate(id),
            1 => {
                cores.cuts.insert((id, other));
            }
            _ => cores.partition(&[vec![id, other], ids.into_iter().filter(|n| *n != id && *n != other).collect()]),
        }
    } else if !cores.cuts.is_empty() && rng.chance(1, rates.heal) {
        cores.heal();
    }
    // Damage at most one disk at a time, so that every committed entry survives on an intact disk.
    let all_intact = cores.nodes.values().all(|node| !node.disk.lost);
    if all_intact && cores.nodes.len() > 2 && rng.chance(rates.data_loss, 10_000) {
        let stored = &cores.node(id).disk.synced;
        let base = stored.base.position.index;
        let last = stored.last().index;
        let snapshot = stored.snapshot.as_ref().map_or(Index::ZERO, |(meta, _)| meta.last.index);
        let from = Index(base.max(snapshot).0 + 1 + rng.below(last.0 - base.0 + 1));
        if from <= last {
            if rng.chance(1, 2) { cores.lose_exactly_from(id, from) } else { cores.lose_from(id, from, true) }
        }
    }
}

fn deliver_one_message(cores: &mut Cores, rates: &FaultRates, rng: &mut Rng) {
    if cores.wire.is_empty() {
        return;
    }
    let is_reordered = rng.chance(rates.reorder, 10_000);
    let position = if is_reordered { rng.below(cores.wire.len() as u64) as usize } else { 0 };
    if rng.chance(rates.drop, 10_000) {
        cores.drop_at(position);
    } else if rng.chance(rates.duplicate, 10_000) {
        let copy = cores.wire[position].clone();
        cores.deliver_message(copy);
    } else {
        cores.deliver_at(position);
    }
}

/// Heals all faults, then checks that a leader is elected, a new command is applied everywhere, and
/// all state machines agree.
fn heal(cores: &mut Cores) {
    cores.line("event", || "—— everything heals ——".to_owned());
    cores.heal();
    for id in cores.ids() {
        if !cores.is_up(id) {
            cores.restart(id);
        }
        cores.release_disk(id);
        cores.release_machine(id);
    }
    cores.stabilize();
    cores.run(400);
    let leaders: Vec<_> = cores.ids().into_iter().filter(|id| cores.raft(*id).is_leader()).collect();
    let [leader] = leaders[..] else { panic!("liveness: {leaders:?} lead after everything healed") };
    let ticket = cores.propose(leader, "fresh");
    cores.run(100);
    let Some(Outcome::Appended(position)) = cores.answer(leader, ticket).cloned() else {
        panic!("liveness: a fresh command got {:?}", cores.answer(leader, ticket));
    };
    for id in cores.ids() {
        let status = cores.status(id);
        assert!(status.applied >= position.index, "liveness: {id} did not apply {position}: {status:?}");
        assert!(!status.quarantined, "liveness: {id} is still in quarantine: {status:?}");
        assert!(status.role == Role::Leader || status.leader == Some(leader), "liveness: {status:?}");
        assert_eq!(status.uncommitted_bytes, 0, "uncommitted bytes should return to zero: {status:?}");
        assert_eq!(status.pending_reads, 0, "liveness: reads wait forever: {status:?}");
        for peer in status.peers {
            assert_eq!(
                (peer.in_flight_messages, peer.in_flight_bytes),
                (0, 0),
                "nothing should remain in flight: {peer:?}"
            );
        }
    }
    let states: BTreeSet<_> = cores.nodes.values().map(|node| (node.machine.applied, node.machine.digest.0)).collect();
    assert_eq!(states.len(), 1, "the machines are not equal: {states:?}");
}

fn env_number(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|text| text.parse().unwrap_or_else(|_| panic!("{name}={text} is not a number")))
}

#[test]
#[expect(clippy::print_stdout, reason = "prints the event coverage for `--nocapture`")]
fn random_faults_preserve_safety_and_liveness() {
    let (first, count) = match env_number("RAFT_SEED") {
        Some(seed) => (seed, 1),
        None => (env_number("RAFT_FIRST").unwrap_or(1), env_number("RAFT_SEEDS").unwrap_or_else(|| sweep(50, 300))),
    };
    let mut failed = Vec::new();
    let mut seen = BTreeMap::new();
    for seed in first..first + count {
        match catch_unwind(AssertUnwindSafe(|| run_seed(seed, false))) {
            Ok(cores) => {
                cores.nodes.values().flat_map(|node| &node.events).for_each(|event| count_event(&mut seen, event));
            }
            Err(_) => failed.push(seed),
        }
        if failed.len() >= 20 {
            break;
        }
    }
    if count == 1 && !failed.is_empty() {
        replay_with_transcript(first);
    }
    assert!(
        failed.is_empty(),
        "seeds {failed:?} fail; to repeat one with its transcript: RAFT_SEED={} cargo test --lib raft::tests::random",
        failed[0]
    );
    if count > 1 {
        println!("events in {count} runs: {seen:#?}");
        let never: Vec<_> = REQUIRED_EVENTS.iter().filter(|what| !seen.contains_key(**what)).collect();
        assert!(never.is_empty(), "{count} runs never produced {never:?}; they produced {seen:#?}");
    }
}

/// Events that must each occur in at least one random run. A missing event means that the runs
/// cover too little.
const REQUIRED_EVENTS: [&str; 16] = [
    "Truncated",
    "SnapshotTaken",
    "SnapshotReceived",
    "SnapshotInstalled",
    "Compacted",
    "QuarantineLeft",
    "PeerRestarted",
    "PeerLostData",
    "SteppedDown HigherTerm",
    "SteppedDown LostQuorum",
    "SteppedDown LeaderExists",
    "SteppedDown DiskStalled",
    "SteppedDown HandedOver",
    "TransferFailed",
    "VoteRefused LogBehind",
    "VoteRefused Quarantined",
];

fn count_event(seen: &mut BTreeMap<String, u64>, event: &EventKind) {
    let text = format!("{event:?}");
    let name = text.split([' ', '{']).next().unwrap_or_default();
    let why = match event {
        EventKind::SteppedDown { why } => format!(" {why:?}"),
        EventKind::VoteRefused { why, .. } => format!(" {}", format!("{why:?}").split('(').next().unwrap_or_default()),
        EventKind::Ignored { why, .. } => format!(" {why:?}"),
        EventKind::PeerMode { mode, .. } => format!(" {mode:?}"),
        _ => String::new(),
    };
    *seen.entry(format!("{name}{why}")).or_default() += 1;
}

/// Replays a failing seed, printing each transcript line as it is recorded.
fn replay_with_transcript(seed: u64) {
    crate::raft::tests::cores::echo_transcript(true);
    let ended = catch_unwind(AssertUnwindSafe(|| run_seed(seed, true)));
    crate::raft::tests::cores::echo_transcript(false);
    let cores = ended.unwrap_or_else(|_| panic!("seed {seed} fails, see the transcript above"));
    panic!("seed {seed} did not fail when replayed\n{}", format_logs(&cores));
}
