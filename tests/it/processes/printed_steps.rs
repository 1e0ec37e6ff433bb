//! Follows what raft-tui prints about its own nodes, and changes nothing but the placeholders.

use crate::support::command::{clean_command, finish};
use crate::support::members::{Member, read, three_members, write};
use crate::support::nodes::{FAILOVER, Nodes, PROGRAM};
use crate::support::ports::free_ports;
use crate::support::wait::{eventually, until};

/// Waits for `why` to quote a command with this text, and returns that command.
fn printed(nodes: &Nodes, text: &str) -> String {
    until(text, || {
        let answer = finish(&mut nodes.command("why")).stdout;
        answer.split('`').skip(1).step_by(2).find(|quoted| quoted.contains(text)).map(str::to_owned)
    })
}

fn start_with_data() -> Nodes {
    let nodes = Nodes::start(3, FAILOVER);
    let mut console = nodes.console();
    eventually!(console.request("submit SET before 1")["ok"] == true, "{:?}", console.recent_output());
    console.request_ok("wait converged");
    drop(console);
    nodes
}

fn run_and_find_the_data(nodes: &Nodes, command: &str) {
    let mut console = nodes.console();
    eventually!(console.request(command)["ok"] == true, "{:?}", console.recent_output());
    until("check to be OK", || finish(nodes.command("check").args(["--expect", "3"])).code == 0);
    for id in nodes.ids() {
        let local = ["before", "--level", "local", "--via", &format!("n{id}")];
        until("the value", || finish(nodes.command("read").args(local)).stdout.trim() == "1");
    }
}

#[test]
#[ignore = "real time"]
fn lost_node_is_replaced() {
    let mut nodes = start_with_data();
    nodes.discard(3);
    let command = printed(&nodes, "member replace");
    let new = nodes.join();
    run_and_find_the_data(&nodes, &command.replace("HOST:PORT", &nodes.peer_address(new)));
}

#[test]
#[ignore = "real time"]
fn moved_node_gets_its_new_address() {
    let nodes = start_with_data();
    // The peers find a node that has moved by themselves, and warn only if the log has another address.
    nodes.console().request_ok(&format!("member move n3 127.0.0.1:{}", free_ports(1)[0]));
    let command = printed(&nodes, "member move");
    run_and_find_the_data(&nodes, &command.replace("HOST:PORT", &nodes.peer_address(3)));
}

#[test]
#[ignore = "real time"]
fn only_voter_with_a_damaged_log_is_recovered() {
    let root = tempfile::tempdir().unwrap();
    let mut member = three_members(root.path(), &[]).remove(&1).unwrap();
    member.peers.retain(|id, _| *id == 1);
    member.cluster = None;
    let process = member.start();
    write(&[member.control], "before", "1");
    write(&[member.control], "after", "DAMAGE");
    process.terminate();
    let journal = member.dir.join("db/0.jnl");
    let mut bytes = std::fs::read(&journal).unwrap();
    let offset = bytes.windows(6).position(|window| window == b"DAMAGE").unwrap();
    bytes[offset] ^= 1;
    std::fs::write(&journal, bytes).unwrap();

    let (code, error) = member.run_to_exit(&[]);
    assert_eq!(code, Some(65), "{error}");
    let command = error.split('`').find_map(|quoted| quoted.strip_prefix("raft-tui ")).expect(&error);
    // Without a terminal, --yes stands for the confirmation.
    let report = finish(clean_command("sh").args(["-c", &format!("\"$0\" {command} --yes"), PROGRAM]));
    assert_eq!(report.code, 0, "{report:?}");
    let recovered = Member { dir: member.dir.with_extension("recovered"), ..member };
    let _process = recovered.start();
    assert_eq!(read(&[recovered.control], "before"), "1");
    write(&[recovered.control], "after", "2");
}

#[test]
#[ignore = "real time"]
fn logs_show_the_loss_and_the_return_of_a_peer_and_lead_to_the_journal() {
    let mut nodes = start_with_data();
    nodes.kill(3);
    until("a warning", || nodes.log(1).contains("lost contact with n3"));
    let lost = nodes.log(1);
    nodes.restart(3);
    until("its return", || nodes.log(1).contains("n3 is reachable again"));

    for (log, is_lost) in [(lost, true), (nodes.log(1), false)] {
        std::fs::write(nodes.path("copy.log"), log).unwrap();
        let report = finish(clean_command(PROGRAM).arg("logs").arg(nodes.path("copy.log")));
        assert_eq!(report.contains_all(&["Still wrong", "lost contact with n3"]), is_lost, "{report:?}");
        assert!(report.contains_all(&["`raft-tui journal -d DIR`"]), "{report:?}");
    }
}
