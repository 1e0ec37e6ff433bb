//! Checks linearizability on real processes under random kills, pauses, partitions and membership
//! changes.
//!
//! `RAFT_TUI_NEMESIS_SECONDS` sets the duration, and scales the required number of faults.
//! `RAFT_TUI_NEMESIS_SEED` reproduces the random choices, but not the timing.

use std::io::Write as _;
use std::time::{Duration, Instant};

use raft_tui::raft::rng::Rng;
use serde_json::Value;

use super::membership_under_load::wait_caught_up;
use crate::support::load::Load;
use crate::support::nodes::{FAILOVER, Nodes};
use crate::support::operator::Operator;
use crate::support::program::Program;
use crate::support::wait::{eventually, retry};

const NODES: u64 = 5;
const SECONDS: u64 = 24;
const CLIENTS: u64 = 16;

/// Counts injected faults by kind.
#[derive(Clone, Copy, Default, Debug)]
struct FaultCounts {
    kills: u64,
    /// The number of times that a majority of the nodes was killed at once.
    majority_kills: u64,
    cluster_kills: u64,
    pauses: u64,
    /// The number of link cuts that took effect, including one-way cuts.
    partitions: u64,
    one_way: u64,
}

impl FaultCounts {
    /// Returns the minimum number of faults that a meaningful run of this duration must inject.
    const fn minimum(seconds: u64) -> Self {
        Self {
            kills: 100 * seconds / 180,
            majority_kills: 1 + 5 * seconds / 180,
            cluster_kills: 1 + 5 * seconds / 180,
            pauses: 50 * seconds / 180,
            partitions: 25 * seconds / 180,
            one_way: 1 + 2 * seconds / 180,
        }
    }

    const fn reaches(&self, minimum: &Self) -> bool {
        self.kills >= minimum.kills
            && self.majority_kills >= minimum.majority_kills
            && self.cluster_kills >= minimum.cluster_kills
            && self.pauses >= minimum.pauses
            && self.partitions >= minimum.partitions
            && self.one_way >= minimum.one_way
    }
}

fn env_number(name: &str) -> Option<u64> {
    std::env::var(name).ok()?.parse().ok()
}

/// Picks `count` distinct nodes at random.
fn sample(rng: &mut Rng, mut nodes: Vec<u64>, count: usize) -> Vec<u64> {
    for index in (1..nodes.len()).rev() {
        nodes.swap(index, rng.below(index as u64 + 1) as usize);
    }
    nodes.truncate(count);
    nodes
}

fn names(nodes: &[u64]) -> String {
    nodes.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
}

fn sleep_between(rng: &mut Rng, min_ms: u64, max_ms: u64) {
    std::thread::sleep(Duration::from_millis(min_ms + rng.below(max_ms - min_ms)));
}

/// Injects one random fault, lets the clients run for a while, and repairs the fault.
fn inject_random_fault(nodes: &mut Nodes, console: &mut Program, rng: &mut Rng, faults: &mut FaultCounts) {
    let all = nodes.ids();
    match rng.below(3) {
        0 => {
            // Kill one node, two nodes, a majority or all nodes.
            let majority = all.len() / 2 + 1;
            let count = [1, 1, 2, majority, all.len()][rng.below(5) as usize];
            let chosen = sample(rng, all.clone(), count);
            for id in &chosen {
                nodes.kill(*id);
                faults.kills += 1;
            }
            faults.majority_kills += u64::from(count == majority);
            faults.cluster_kills += u64::from(count == all.len());
            sleep_between(rng, 50, 300);
            for id in &chosen {
                nodes.restart(*id);
            }
        }
        1 => {
            let count = 1 + rng.below(2) as usize;
            let chosen = sample(rng, all, count);
            for id in &chosen {
                nodes.pause(*id);
                faults.pauses += 1;
            }
            sleep_between(rng, 100, 700);
            for id in &chosen {
                nodes.unpause(*id);
            }
        }
        _ => {
            let pair = sample(rng, all, 2);
            let cut = match rng.below(4) {
                0 => format!("cut n{}>n{}", pair[0], pair[1]),
                1 => format!("cut n{}<>n{}", pair[0], pair[1]),
                2 => format!("isolate n{}", pair[0]),
                _ => format!("partition {}", names(&pair)),
            };
            // The cut may fail if a node is still restarting, so only count it on success.
            let answer = console.request(&cut);
            if answer["ok"] == true {
                faults.partitions += 1;
                faults.one_way += u64::from(cut.contains('>') && !cut.contains("<>"));
            }
            sleep_between(rng, 200, 700);
            console.request("heal");
        }
    }
}

/// One in this many operations may have an unknown outcome. The test also allows one extra unknown
/// outcome per client.
const OPERATIONS_PER_UNKNOWN: u64 = 1_000;

#[test]
#[ignore = "real time, alone"]
fn history_is_linearizable_under_faults_and_membership_changes() {
    let seconds = env_number("RAFT_TUI_NEMESIS_SECONDS").unwrap_or(SECONDS);
    let seed = env_number("RAFT_TUI_NEMESIS_SEED").unwrap_or(1);
    let mut rng = Rng::new(seed);
    let mut nodes = Nodes::start(NODES, &[FAILOVER, &["--snapshot-entries", "2000"]].concat());
    let mut console = nodes.console();
    let mut operator = Operator::new(&nodes);
    let clients = CLIENTS.to_string();
    let mix = "set=40,get=40,cas=10,incr=5,del=5";
    let load = Load::start(&nodes, &["--clients", &clients, "--keys", "40", "--mix", mix]);
    let started = Instant::now();
    let minimum = FaultCounts::minimum(seconds);
    let operations_min = 40 * seconds;
    let mut faults = FaultCounts::default();
    while started.elapsed() < Duration::from_secs(seconds)
        || !faults.reaches(&minimum)
        || operator.changes.succeeded() < seconds / 12
        || load.successes() < operations_min
    {
        let all = (faults, operator.changes);
        assert!(
            started.elapsed() < Duration::from_secs(10 * seconds),
            "seed {seed}: too few faults, changes or operations: {all:?}, {}",
            load.successes()
        );
        operator.step(&mut nodes, &mut rng);
        inject_random_fault(&mut nodes, &mut console, &mut rng, &mut faults);
        nodes.take_removed();
        // Usually wait for a leader, but inject a quarter of the faults without waiting.
        if rng.below(4) > 0 {
            let _ = console.request("wait leader timeout 5s");
            sleep_between(&mut rng, 200, 600);
        }
    }
    // Retry, because the console may not have reconnected to a restarted node yet.
    eventually!(console.request("heal")["ok"] == true, "seed {seed}: the faults cannot be healed");
    let (members, changed) = operator.finish(&mut nodes);
    let elapsed_s = started.elapsed().as_secs();
    let (_, summary) = load.finish();
    console.request_ok("wait converged timeout 60s");
    let _ = writeln!(std::io::stderr(), "nemesis, seed {seed}, {elapsed_s} s: {faults:?}, {changed:?}, {summary:?}");
    assert!(summary.ok >= operations_min, "only {} operations in {elapsed_s} s", summary.ok);
    assert!(
        summary.info <= summary.operations / OPERATIONS_PER_UNKNOWN + CLIENTS,
        "too many unknown outcomes: {summary:?}"
    );
    assert_states_agree(&mut console, members.voters.len() + members.learners.len());
}

/// Waits until all members have the same applied index, and asserts that their states are equal.
/// The wait is needed because elections and abandoned writes can add entries after the clients have
/// stopped.
fn assert_states_agree(console: &mut Program, members: usize) {
    retry(|| {
        let status = console.request_ok("status");
        let nodes = status["status"]["nodes"].as_array().cloned().unwrap_or_default();
        let same = |field: &str| nodes.iter().all(|node| node[field] == nodes[0][field] && node[field] != Value::Null);
        if nodes.len() == members && same("applied") {
            assert!(same("digest"), "the nodes' states differ: {status}");
            return Ok(());
        }
        Err(format!("the nodes have not converged: {status}"))
    });
}

#[test]
#[ignore = "real time"]
fn rolling_restart_under_load_loses_no_writes() {
    let mut nodes = Nodes::start(NODES, FAILOVER);
    let mut console = nodes.console();
    let load = Load::start(&nodes, &["--clients", "8", "--rate", "500/s", "--keys", "20"]);
    for id in 1..=NODES {
        load.wait_for_successes(40 * id);
        assert!(nodes.terminate(id).success(), "n{id} failed: {}", nodes.stderr_tail(id));
        nodes.restart(id);
        // Do not wait for equal indices on all nodes, which may never happen while clients write.
        wait_caught_up(&mut console, id);
    }
    let (_, summary) = load.finish();
    assert!(summary.ok >= 200, "{summary:?}");
    console.request_ok("wait converged timeout 60s");
    assert_states_agree(&mut console, NODES as usize);
}
