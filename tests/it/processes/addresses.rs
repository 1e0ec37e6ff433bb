//! Tests clusters whose peer addresses are mistyped, outdated or all changed at once.

use crate::support::nodes::Nodes;
use crate::support::ports::free_ports;
use crate::support::wait::until;

/// Runs a subcommand, and returns its exit code and everything that it printed.
fn run(nodes: &Nodes, verb: &str, arguments: &[&str]) -> (Option<i32>, String) {
    let output = nodes.command(verb).args(arguments).output().expect("the command should run");
    (output.status.code(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

fn write(nodes: &Nodes, value: &str) {
    until("a write is acknowledged", || (run(nodes, "submit", &["SET", "a", value]).0 == Some(0)).then_some(()));
}

fn wait_for_value(nodes: &Nodes, id: u64, value: &str) {
    let local = ["a", "--level", "local", "--via", &format!("n{id}")];
    until("the node has the value", || (run(nodes, "read", &local).1.trim() == value).then_some(()));
}

fn wait_for_alarm(nodes: &Nodes, text: &str) {
    until(text, || run(nodes, "check", &["--expect", "3"]).1.contains(text).then_some(()));
}

#[test]
#[ignore = "real time"]
fn mistyped_move_raises_alarm_and_keeps_node_reachable() {
    let mut nodes = Nodes::start(3, &[]);
    write(&nodes, "1");
    wait_for_value(&nodes, 3, "1");
    nodes.terminate(3);
    let typo = format!("127.0.0.1:{}", free_ports(1)[0]);
    nodes.console().request_ok(&format!("member move n2 {typo}"));
    wait_for_alarm(&nodes, &format!("n2 is reachable at {}, not at {typo}", nodes.peer_address(2)));
    write(&nodes, "2");
    for id in [1, 2] {
        nodes.kill(id);
        nodes.restart(id);
    }
    write(&nodes, "3");
}

#[test]
#[ignore = "real time"]
fn cluster_recovers_after_all_addresses_change() {
    let mut nodes = Nodes::start(1, &[]);
    let mut console = nodes.console();
    for _ in 0..2 {
        let id = nodes.join();
        console.request_ok(&format!("member add n{id} {}", nodes.peer_address(id)));
    }
    write(&nodes, "1");
    for id in 1..=3 {
        wait_for_value(&nodes, id, "1");
    }
    for id in 1..=3 {
        nodes.kill(id);
        nodes.relocate(id);
    }
    nodes.start_all();
    write(&nodes, "2");
    for id in 1..=3 {
        wait_for_value(&nodes, id, "2");
    }
    wait_for_alarm(&nodes, &format!("member move n2 {}", nodes.peer_address(2)));
}

#[test]
#[ignore = "real time"]
fn node_paused_during_peer_address_change_reconnects_and_restores_quorum() {
    let mut nodes = Nodes::start(3, &[]);
    write(&nodes, "1");
    wait_for_value(&nodes, 3, "1");
    // While paused, n3 keeps the old address of n1 and misses the move.
    nodes.pause(3);
    nodes.terminate(1);
    nodes.relocate(1);
    nodes.restart(1);
    write(&nodes, "2");
    nodes.kill(2);
    nodes.unpause(3);
    write(&nodes, "3");
}
