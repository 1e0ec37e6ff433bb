//! What one put of a lone client costs real processes in system calls, syncs and wake-ups, by strace.
//!
//! Timers add calls to some puts, and to more of them on a slow machine. So cluster time is slowed, and the count is that of the
//! cheapest tenth of the puts: a new hop between threads, or a second sync, adds to all of them. It fails if a count is more than
//! 10 % above the one in [`CASES`]. Allocations are counted by `counts.rs`.
#![allow(missing_docs, dead_code, unreachable_pub, clippy::print_stdout, reason = "a bench prints what it measured")]

#[path = "../tests/it/support"]
#[allow(unused, reason = "the bench needs only some of the helpers")]
mod support {
    pub mod capture;
    pub mod nodes;
    pub mod program;
    pub mod wait;
}

use std::process::ExitCode;
use std::time::Duration;

use raft_tui::machine::kv::KvCommand;
use support::nodes::Nodes;
use support::wait::TIMEOUT;

const PUTS: usize = 600;
const NAMES: [&str; 3] = ["system calls", "syncs", "wake-ups"];

/// Nodes, and the counts of [`NAMES`] for one put on all of them.
const CASES: [(u64, [usize; 3]); 2] = [(1, [12, 1, 4]), (3, [41, 3, 13])];

async fn write(nodes: &Nodes) {
    let client = raft_tui::Client::builder(nodes.ids().into_iter().map(|id| nodes.control(id)));
    let client = client.token_file(nodes.path("tokens")).client_timeout(TIMEOUT).connect().await;
    let client = client.expect("the nodes answer");
    for number in 0..PUTS {
        let command = KvCommand::Set { key: format!("key-{number}").into(), value: vec![7; 256].into() };
        client.submit(command.encode()).await.expect("it is applied");
        // So that the slowest node does not take two puts at once.
        tokio::time::sleep(Duration::from_millis(3)).await;
    }
}

/// The counts of one put in the calls of one node.
fn count(calls: &str) -> [usize; 3] {
    // The second half of a call; and calls that only some machines need.
    let left_out = [" resumed>", " clock_gettime(", " sched_yield("];
    let calls: Vec<_> = calls.lines().filter(|line| !left_out.iter().any(|text| line.contains(text))).collect();
    // The mark is written once after each group of entries; that call is not in a piece.
    let puts: Vec<_> = calls.rsplit(|call| call.contains(" pwrite64(")).skip(1).take(PUTS / 2).collect();
    assert_eq!(puts.len(), PUTS / 2, "strace has not seen the puts");
    let cheap = |names: &[&str]| {
        let of_put = |put: &&[&str]| put.iter().filter(|call| names.iter().any(|name| call.contains(name))).count();
        let mut counts: Vec<_> = puts.iter().map(of_put).collect();
        counts.sort_unstable();
        counts[counts.len() / 10]
    };
    [cheap(&["("]) + 1, cheap(&["sync("]), cheap(&["FUTEX_WAIT", "epoll_wait(", "epoll_pwait("])]
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let mut exit = ExitCode::SUCCESS;
    for (size, reached) in CASES {
        let nodes = Nodes::start_with(size, &["--pace", "1/10"], true);
        write(&nodes).await;
        let calls = |id| std::fs::read_to_string(nodes.path(&format!("n{id}.calls"))).expect("strace has written");
        let counts: Vec<_> = nodes.ids().into_iter().map(|id| count(&calls(id))).collect();
        for (at, (name, reached)) in NAMES.iter().zip(reached).enumerate() {
            let counted: usize = counts.iter().map(|of_node| of_node[at]).sum();
            println!("nodes {size}: {counted:3} {name} a put");
            if counted * 10 > reached * 11 {
                println!("  that is more than 10 % above {reached}");
                exit = ExitCode::FAILURE;
            }
        }
    }
    exit
}
