//! Uses strace to count the system calls, syncs and wake-ups per put from a single client.
//!
//! Timers add calls to some puts, especially on a slow machine. The benchmark therefore slows
//! cluster time and reports the 10th percentile. A regression such as an extra thread hop or sync
//! still shows, because it affects every put. The benchmark fails if a count exceeds its baseline
//! in [`CASES`] by more than 10%.
#![allow(missing_docs, dead_code, unreachable_pub, clippy::print_stdout, reason = "a bench prints what it measured")]

#[path = "../tests/it/support"]
#[allow(unused, reason = "the bench needs only some of the helpers")]
mod support {
    pub mod capture;
    pub mod command;
    pub mod nodes;
    pub mod ports;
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

/// The cases, as `(nodes, baseline counts)`. The counts are in the order of `NAMES`. They are per
/// put, summed over all nodes.
const CASES: [(u64, [usize; 3]); 2] = [(1, [12, 1, 4]), (3, [41, 3, 13])];

async fn write(nodes: &Nodes) {
    let client = raft_tui::Client::builder(nodes.ids().into_iter().map(|id| nodes.control(id)));
    let client = client.token_file(nodes.path("tokens")).client_timeout(TIMEOUT).connect().await;
    let client = client.expect("the nodes answer");
    for number in 0..PUTS {
        let command = KvCommand::Set { key: format!("key-{number}").into(), value: vec![7; 256].into() };
        client.submit(command.encode()).await.expect("the put should be applied");
        // Pause so that the slowest node does not batch two puts.
        tokio::time::sleep(Duration::from_millis(3)).await;
    }
}

/// Returns the counts per put in one node's strace output.
fn count(calls: &str) -> [usize; 3] {
    // Ignore the `resumed>` lines, with which strace finishes a call that it has already printed.
    // Also ignore calls that only some machines make.
    let ignored = [" resumed>", " clock_gettime(", " sched_yield("];
    let calls: Vec<_> = calls.lines().filter(|line| !ignored.iter().any(|text| line.contains(text))).collect();
    // The node calls `pwrite64` once at the end of each batch of entries, so that call separates
    // the puts. `rsplit` drops the separator, so the total below adds 1.
    let puts: Vec<_> = calls.rsplit(|call| call.contains(" pwrite64(")).skip(1).take(PUTS / 2).collect();
    assert_eq!(puts.len(), PUTS / 2, "strace has not seen the puts");
    let low_percentile = |names: &[&str]| {
        let of_put = |put: &&[&str]| put.iter().filter(|call| names.iter().any(|name| call.contains(name))).count();
        let mut counts: Vec<_> = puts.iter().map(of_put).collect();
        counts.sort_unstable();
        counts[counts.len() / 10]
    };
    [
        low_percentile(&["("]) + 1,
        low_percentile(&["sync("]),
        low_percentile(&["FUTEX_WAIT", "epoll_wait(", "epoll_pwait("]),
    ]
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let mut exit = ExitCode::SUCCESS;
    for (size, baseline) in CASES {
        let nodes = Nodes::start_with(size, &["--pace", "1/10"], true);
        write(&nodes).await;
        let calls = |id| std::fs::read_to_string(nodes.path(&format!("n{id}.calls"))).expect("strace has written");
        let counts: Vec<_> = nodes.ids().into_iter().map(|id| count(&calls(id))).collect();
        for (at, (name, baseline)) in NAMES.iter().zip(baseline).enumerate() {
            let counted: usize = counts.iter().map(|of_node| of_node[at]).sum();
            println!("nodes {size}: {counted:3} {name} a put");
            if counted * 10 > baseline * 11 {
                println!("  that is more than 10 % above {baseline}");
                exit = ExitCode::FAILURE;
            }
        }
    }
    exit
}
