//! Counts the allocations, `write` calls, log batches and messages per put.
//!
//! These counts do not depend on the machine. Real nodes with real storage run on one thread, and
//! their messages are encoded and decoded. Sockets, the control port and other threads are
//! excluded. The benchmark fails if a count exceeds its baseline in [`CASES`] by more than 10%.
#![allow(missing_docs, clippy::print_stdout, reason = "a bench prints what it measured")]

use std::collections::VecDeque;
use std::process::ExitCode;

use bytes::Bytes;
use raft_tui::machine::ReplicatedState;
use raft_tui::machine::kv::{KvCommand, KvStore};
use raft_tui::node::{ClientOutcome, Node, NodeInput, NodeOutput};
use raft_tui::raft::{Configuration, NodeId, Options, Raft, Role, TICK_US, Ticket};
use raft_tui::storage::fjall::{FjallOptions, FjallStorage};
use raft_tui::storage::{Identity, Storage as _};
use raft_tui::util::codec;

const PUTS: u64 = 1_024;
const NAMES: [&str; 4] = ["allocations", "write calls", "groups", "messages"];

/// The cases, as `(nodes, batch size, baseline counts)`. The counts are in the order of `NAMES`.
/// They are per put, summed over all nodes.
const CASES: [(u64, u64, [f64; 4]); 4] = [
    (1, 1, [26.2, 2.0, 1.0, 0.0]),
    (1, 64, [1.73, 0.063, 0.016, 0.0]),
    (3, 1, [100.8, 6.0, 3.0, 8.0]),
    (3, 64, [3.22, 0.188, 0.047, 0.125]),
];

#[derive(Default)]
struct Cluster {
    nodes: Vec<(Node, FjallStorage)>,
    /// The pending inputs, each with the index of its node.
    inputs: VecDeque<(usize, NodeInput)>,
    outputs: Vec<NodeOutput>,
    now_us: u64,
    groups: u64,
    messages: u64,
    applied: u64,
}

impl Cluster {
    /// Creates `count` nodes and elects the first as leader.
    fn new(count: u64, dir: &std::path::Path) -> Self {
        let start = |node: NodeId| {
            let identity = Identity { cluster: 1, node, configuration: Configuration::first(count) };
            let store = FjallStorage::open(&dir.join(node.to_string()), &identity, FjallOptions::default());
            let mut store = store.expect("a new store opens");
            let recovered = store.load().expect("a new store should load").recovered;
            let raft = Raft::new(Options::new(node, identity.configuration), recovered, 1);
            (Node::new(raft, ReplicatedState::new(Box::new(KvStore::new())), 100), store)
        };
        let mut cluster = Self { nodes: (1..=count).map(NodeId).map(start).collect(), ..Self::default() };
        while cluster.nodes[0].0.status().role != Role::Leader {
            cluster.now_us += TICK_US;
            cluster.run([NodeInput::Tick]);
        }
        Self { groups: 0, messages: 0, ..cluster }
    }

    /// Passes `inputs` to the first node, and runs until the cluster is idle.
    fn run(&mut self, inputs: impl IntoIterator<Item = NodeInput>) {
        self.turn(0, inputs);
        while let Some((index, input)) = self.inputs.pop_front() {
            self.turn(index, [input]);
        }
    }

    fn turn(&mut self, index: usize, inputs: impl IntoIterator<Item = NodeInput>) {
        let (node, store) = &mut self.nodes[index];
        node.turn(self.now_us, inputs, &mut |output| self.outputs.push(output));
        for output in self.outputs.drain(..) {
            match output {
                NodeOutput::Send(envelope) => {
                    self.messages += 1;
                    let received = codec::encode(&envelope).and_then(|bytes| codec::decode(&bytes));
                    self.inputs.push_back((
                        envelope.to.0 as usize - 1,
                        NodeInput::Receive(received.expect("the message should round-trip")),
                    ));
                }
                NodeOutput::Persist(persist) => {
                    self.groups += 1;
                    self.inputs.push_back((index, NodeInput::Persisted(persist.point)));
                    store.persist(&[persist]).expect("the disk works");
                }
                NodeOutput::Answer(_, ClientOutcome::Applied { .. }) => self.applied += 1,
                _ => {}
            }
        }
    }
}

/// Returns this thread's number of write system calls, or 0 if the kernel does not count them.
fn write_calls() -> u64 {
    let counts = std::fs::read_to_string("/proc/thread-self/io").unwrap_or_default();
    counts.lines().find_map(|line| line.strip_prefix("syscw: ")?.parse().ok()).unwrap_or(0)
}

fn count(nodes: u64, batch_size: u64) -> [f64; 4] {
    let dir = tempfile::tempdir().expect("creating a temporary directory");
    let mut cluster = Cluster::new(nodes, dir.path());
    let put = |number: u64| {
        let command = KvCommand::Set { key: format!("key-{}", number % 100).into(), value: Bytes::from(vec![7; 256]) };
        NodeInput::Submit { ticket: Ticket(number), command: command.encode() }
    };
    let mut puts: VecDeque<_> = (1..=PUTS).map(put).collect();
    let calls_before = write_calls();
    let allocations = allocation_counter::measure(|| {
        while !puts.is_empty() {
            cluster.run(puts.drain(..batch_size as usize));
        }
    });
    assert_eq!(cluster.applied, PUTS, "every put is applied");
    let counts = [allocations.count_total, write_calls() - calls_before, cluster.groups, cluster.messages];
    counts.map(|count| count as f64 / PUTS as f64)
}

fn main() -> ExitCode {
    let mut exit = ExitCode::SUCCESS;
    for (nodes, batch_size, baseline) in CASES {
        for ((name, counted), baseline) in NAMES.iter().zip(count(nodes, batch_size)).zip(baseline) {
            println!("nodes {nodes}, puts together {batch_size:2}: {counted:8.3} {name} a put");
            if counted > baseline * 1.1 {
                println!("  that is more than 10 % above {baseline}");
                exit = ExitCode::FAILURE;
            }
        }
    }
    exit
}
