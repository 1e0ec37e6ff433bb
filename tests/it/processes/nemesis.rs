//! Real processes under SIGKILL, SIGSTOP and cut links, while members come, go and move, and clients go on; what the clients saw
//! is judged.
//!
//! `RAFT_TUI_NEMESIS_SECONDS` makes it longer; what must have happened by its end grows with it.
//! `RAFT_TUI_NEMESIS_SEED` makes the same choices again (the machine's timing is its own).

use std::io::Write as _;
use std::time::{Duration, Instant};

use raft_tui::raft::rng::Rng;
use serde_json::Value;

use super::changes::wait_caught_up;
use crate::support::load::Load;
use crate::support::nodes::Nodes;
use crate::support::operator::Operator;
use crate::support::program::Program;
use crate::support::wait::{eventually, retry};

const NODES: u64 = 5;
const SECONDS: u64 = 24;
const CLIENTS: u64 = 16;

/// What was done to the cluster, or must have been done by the end, or the run has proved nothing.
#[derive(Clone, Copy, Default, Debug)]
struct Done {
    kills: u64,
    /// Strokes that killed most nodes at once, and all.
    majorities: u64,
    everybody: u64,
    pauses: u64,
    /// Cuts that the nodes have in force, of both kinds.
    partitions: u64,
    one_way: u64,
}

impl Done {
    /// What so many seconds must come to.
    const fn least(seconds: u64) -> Self {
        Self {
            kills: 100 * seconds / 180,
            majorities: 1 + 5 * seconds / 180,
            everybody: 1 + 5 * seconds / 180,
            pauses: 50 * seconds / 180,
            partitions: 25 * seconds / 180,
            one_way: 1 + 2 * seconds / 180,
        }
    }

    const fn is_enough(&self, least: &Self) -> bool {
        self.kills >= least.kills
            && self.majorities >= least.majorities
            && self.everybody >= least.everybody
            && self.pauses >= least.pauses
            && self.partitions >= least.partitions
            && self.one_way >= least.one_way
    }
}

fn number(name: &str) -> Option<u64> {
    std::env::var(name).ok()?.parse().ok()
}

/// So many different ones of these nodes.
fn some(rng: &mut Rng, mut nodes: Vec<u64>, count: usize) -> Vec<u64> {
    for place in (1..nodes.len()).rev() {
        nodes.swap(place, rng.below(place as u64 + 1) as usize);
    }
    nodes.truncate(count);
    nodes
}

fn names(nodes: &[u64]) -> String {
    nodes.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
}

/// Lets time pass for the cluster, between two strokes.
fn meanwhile(rng: &mut Rng, least_ms: u64, most_ms: u64) {
    std::thread::sleep(Duration::from_millis(least_ms + rng.below(most_ms - least_ms)));
}

/// One stroke: something breaks, the clients go on for a while, it is mended.
fn stroke(nodes: &mut Nodes, console: &mut Program, rng: &mut Rng, done: &mut Done) {
    let all = nodes.ids();
    match rng.below(3) {
        0 => {
            // One, a minority, a majority, all.
            let most = all.len() / 2 + 1;
            let count = [1, 1, 2, most, all.len()][rng.below(5) as usize];
            let chosen = some(rng, all.clone(), count);
            for id in &chosen {
                nodes.kill(*id);
                done.kills += 1;
            }
            done.majorities += u64::from(count == most);
            done.everybody += u64::from(count == all.len());
            meanwhile(rng, 50, 300);
            for id in &chosen {
                nodes.restart(*id);
            }
        }
        1 => {
            let count = 1 + rng.below(2) as usize;
            let chosen = some(rng, all, count);
            for id in &chosen {
                nodes.pause(*id);
                done.pauses += 1;
            }
            meanwhile(rng, 100, 700);
            for id in &chosen {
                nodes.unpause(*id);
            }
        }
        _ => {
            let pair = some(rng, all, 2);
            let cut = match rng.below(4) {
                0 => format!("cut n{}>n{}", pair[0], pair[1]),
                1 => format!("cut n{}<>n{}", pair[0], pair[1]),
                2 => format!("isolate n{}", pair[0]),
                _ => format!("partition {}", names(&pair)),
            };
            // A node that does not answer yet may keep the others from cutting: the answer says so.
            let answer = console.ask(&cut);
            if answer["ok"] == true {
                done.partitions += 1;
                done.one_way += u64::from(cut.contains('>') && !cut.contains("<>"));
            }
            meanwhile(rng, 200, 700);
            console.ask("heal");
        }
    }
}

/// What clients may not know the outcome of: one in so many operations, and what they asked for at one moment.
const UNKNOWN: (u64, u64) = (1_000, CLIENTS);

#[test]
#[ignore = "slow"]
fn what_clients_saw_is_linearizable_whatever_happens_to_processes_links_and_members() {
    let seconds = number("RAFT_TUI_NEMESIS_SECONDS").unwrap_or(SECONDS);
    let seed = number("RAFT_TUI_NEMESIS_SEED").unwrap_or(1);
    let mut rng = Rng::new(seed);
    let mut nodes = Nodes::start(NODES, &["--snapshot-entries", "2000"]);
    let mut console = nodes.console();
    let mut operator = Operator::new(&nodes);
    let (clients, mix) = (CLIENTS.to_string(), "set=40,get=40,cas=10,incr=5,del=5");
    let load = Load::start(&nodes, &["--clients", &clients, "--keys", "40", "--mix", mix]);
    let started = Instant::now();
    let least = Done::least(seconds);
    let mut done = Done::default();
    while started.elapsed() < Duration::from_secs(seconds)
        || !done.is_enough(&least)
        || operator.changed.done() < seconds / 12
    {
        let all = (done, operator.changed);
        assert!(started.elapsed() < Duration::from_secs(10 * seconds), "seed {seed}: {all:?} is too little");
        operator.go_on(&mut nodes, &mut rng);
        stroke(&mut nodes, &mut console, &mut rng, &mut done);
        nodes.take_removed();
        // Often the next stroke comes before the cluster has found a leader, mostly after.
        if rng.below(4) > 0 {
            let _ = console.ask("wait leader timeout 5s");
            meanwhile(&mut rng, 200, 600);
        }
    }
    // Who was killed a moment ago may not be heard yet.
    eventually!(console.ask("heal")["ok"] == true, "seed {seed}: the nodes are not heard");
    let (members, changed) = operator.end(&mut nodes);
    let lasted = started.elapsed().as_secs();
    let (_, summary) = load.end();
    console.good("wait converged timeout 60s");
    let _ = writeln!(std::io::stderr(), "nemesis, seed {seed}, {lasted} s: {done:?}, {changed:?}, {summary:?}");
    assert!(summary.ok >= 20 * lasted, "only {} operations in {lasted} s", summary.ok);
    assert!(summary.info <= summary.operations / UNKNOWN.0 + UNKNOWN.1, "too much is unknown: {summary:?}");
    assert_states_agree(&mut console, members.voters.len() + members.learners.len());
}

/// Waits until all members have applied the same: what nobody waits for any more may still be applied, and a leader change is
/// an entry too. Then their states are the same.
fn assert_states_agree(console: &mut Program, members: usize) {
    retry(|| {
        let status = console.good("status");
        let nodes = status["status"]["nodes"].as_array().cloned().unwrap_or_default();
        let same = |field: &str| nodes.iter().all(|node| node[field] == nodes[0][field] && node[field] != Value::Null);
        if nodes.len() == members && same("applied") {
            assert!(same("digest"), "the nodes' states differ: {status}");
            return Ok(());
        }
        Err(format!("the nodes do not come together: {status}"))
    });
}

#[test]
#[ignore = "slow"]
fn a_rolling_restart_under_load_loses_nothing() {
    let mut nodes = Nodes::start(NODES, &[]);
    let mut console = nodes.console();
    let load = Load::start(&nodes, &["--clients", "8", "--rate", "500/s", "--keys", "20"]);
    for id in 1..=NODES {
        assert!(nodes.terminate(id).success(), "n{id} says {}", nodes.said(id));
        nodes.restart(id);
        // Not for all nodes to be at the same entry: while clients write, that may never be seen.
        wait_caught_up(&mut console, id);
    }
    let (_, summary) = load.end();
    assert!(summary.ok >= 200, "{summary:?}");
    console.good("wait converged timeout 60s");
    assert_states_agree(&mut console, NODES as usize);
}
