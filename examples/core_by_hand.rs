//! Three Raft cores elect a leader and replicate a command, message by message.
//!
//! A core turns inputs into effects. It has no clock, disk or network, so this program drives every
//! step explicitly.
//!
//! `cargo run --example core_by_hand`
#![expect(clippy::print_stdout, reason = "it shows what happens")]

use raft_tui::harness::Cores;
use raft_tui::raft::NodeId;

fn main() {
    let n1 = NodeId(1);
    let mut cores = Cores::new(3);

    println!("Time passes for n1 alone, until its election timer fires.");
    let seen = cores.node(n1).events.len();
    cores.campaign(n1);
    print_events(&cores, n1, seen);

    println!("\nn1 asks whether it could win, then for votes, and then it leads.");
    deliver_all(&mut cores);

    println!("\nA client asks n1 to replicate a command.");
    let seen = cores.node(n1).events.len();
    cores.propose(n1, "x=1");
    print_events(&cores, n1, seen);
    deliver_all(&mut cores);

    println!("\nEvery node has applied it:");
    for (id, node) in &cores.nodes {
        for (index, command) in &node.machine.commands {
            println!("{id}: {} at index {index}", command.escape_ascii());
        }
    }
}

/// Delivers messages in order until none remain, printing each one and the events it causes.
fn deliver_all(cores: &mut Cores) {
    while let Some(message) = cores.wire.first() {
        println!("{message}");
        let receiver = message.to;
        let seen = cores.node(receiver).events.len();
        cores.deliver_at(0);
        print_events(cores, receiver, seen);
    }
}

/// Prints a node's events, skipping the first `seen`.
fn print_events(cores: &Cores, id: NodeId, seen: usize) {
    for event in &cores.node(id).events[seen..] {
        println!("    {id}: {event}");
    }
}
