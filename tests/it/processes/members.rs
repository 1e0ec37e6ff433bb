//! Tests adding and removing members of a running cluster.

use std::io::{BufRead as _, BufReader};
use std::process::{Child, Command, Stdio};

use crate::support::capture;
use crate::support::command::clean_command;
use crate::support::nodes::{Nodes as Cluster, PROGRAM};
use crate::support::processes::Nodes;
use crate::support::program::Program;
use crate::support::wait::eventually;

/// A node process that the test starts separately from the initial cluster. It is killed on drop.
struct ExtraNode {
    child: Child,
    /// The first line of the node's standard output.
    first_line: String,
}

impl ExtraNode {
    fn start(command: &mut Command) -> Self {
        let mut child = capture::spawn(command.stdout(Stdio::piped()));
        let mut first_line = String::new();
        let output = child.stdout.take().expect("the stream should be piped");
        BufReader::new(output).read_line(&mut first_line).expect("the output should be readable");
        Self { child, first_line }
    }

    /// Starts a node that is already a member, and therefore prints no instructions for joining.
    fn restart(command: &mut Command) -> Self {
        Self { child: capture::spawn(command), first_line: String::new() }
    }
}

impl Drop for ExtraNode {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn node(nodes: &Nodes, id: u64, data_dir: &str, extra_args: &[&str]) -> Command {
    let mut command = clean_command(PROGRAM);
    command.args(["node", "--id", &id.to_string()]);
    for flag in ["--listen", "--control"].into_iter().filter(|flag| !extra_args.contains(flag)) {
        command.args([flag, "127.0.0.1:0"]);
    }
    command.arg("--data-dir").arg(nodes.path(data_dir)).args(extra_args).stdin(Stdio::null());
    command
}

#[test]
#[ignore = "real time"]
fn joining_node_needs_unused_id_and_awaits_member_add_across_restarts() {
    let nodes = Nodes::start(3, false);
    let join = format!("{}, {}", nodes.peer_address(3), nodes.peer_address(1));
    let refused = |command: &mut Command| {
        let output = command.output().expect("the command should run");
        (output.status.code(), String::from_utf8_lossy(&output.stderr).into_owned())
    };
    let (code, stderr) = refused(&mut node(&nodes, 2, "wiped", &["--join", &join]));
    assert!(code == Some(78) && stderr.contains("a new node needs an id that was never used"), "{code:?}: {stderr}");
    let (code, stderr) = refused(&mut node(&nodes, 4, "n4", &["--join", &join, "--cluster", "other"]));
    assert!(code == Some(78) && stderr.contains("check --join and --cluster"), "{code:?}: {stderr}");
    let first = ExtraNode::start(&mut node(&nodes, 4, "n4", &["--join", &join]));
    assert!(first.first_line.contains("run `member add n4 127.0.0.1:"), "{}", first.first_line);
    drop(first);
    // A restart needs no `--join`, because the data directory records the cluster.
    let second = ExtraNode::start(&mut node(&nodes, 4, "n4", &[]));
    assert!(second.first_line.contains("run `member add n4 127.0.0.1:"), "{}", second.first_line);
}

/// Attaches a console that may write and change members, but not inject faults.
fn console(nodes: &Nodes) -> Program {
    let mut attach = clean_command(PROGRAM);
    let mut console = Program::spawn(attach.args(["attach", "--json", &nodes.address(1), &nodes.address(3)]));
    console.request_ok("arm operate 15m test");
    console
}

#[test]
fn membership_changes_survive_full_restart() {
    let mut nodes = Nodes::start(3, false);
    let join = nodes.peer_address(1);
    let newcomer = ExtraNode::start(&mut node(&nodes, 4, "n4", &["--join", &join]));
    let address = newcomer.first_line.split("member add n4 ").nth(1).and_then(|rest| rest.split('`').next());
    let address = address.expect("the output should include the address").to_owned();
    let mut console = console(&nodes);
    console.request_ok("wait leader");
    console.request_ok("submit SET k before");
    console.request_ok(&format!("member add n4 {address}"));
    console.request_ok("member remove n2");
    // The removed node exits, and refuses to start again.
    assert_eq!(nodes.wait_for_exit(2), Some(76));
    let output = node(&nodes, 2, "n2", &["--peers", &format!("2={join}")]).output().expect("the command should run");
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.code() == Some(76) && stderr.contains("n2 was removed from its cluster"), "{stderr}");
    for id in [1, 3] {
        nodes.kill(id);
    }
    drop(newcomer);
    // Restart n3 with the current peer list, n4 with no list, and n1 with its original list. All
    // three must reconnect.
    let first = nodes.peer_address(1);
    let third = nodes.peer_address(3);
    let control = nodes.address(3);
    let start = |peers: &str| node(&nodes, 3, "n3", &["--listen", &third, "--control", &control, "--peers", peers]);
    let output = start(&format!("1={first},3={third}")).output().expect("the command should run");
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.code() == Some(78) && stderr.contains("a cluster of n1, n3, n4"), "{stderr}");
    let _newcomer = ExtraNode::restart(&mut node(&nodes, 4, "n4", &["--listen", &address]));
    let third_node = ExtraNode::restart(&mut start(&format!("1={first},3={third},4={address}")));
    console.request_ok("wait leader");
    console.request_ok("submit SET k between");
    nodes.start_node(1);
    console.request_ok("wait converged");
    drop(third_node);
    console.request_ok("wait leader");
    console.request_ok("submit SET k after");
    assert_eq!(console.value("read k"), "after");
}

#[test]
#[ignore = "real time"]
fn new_node_wins_election_with_vote_of_member_that_missed_its_addition() {
    let mut nodes = Cluster::start(3, &[]);
    let mut console = nodes.console();
    let leader: u64 = console.leader().trim_start_matches('n').parse().expect("the node id should parse");
    let paused = leader % 3 + 1;
    let third = (leader + 1) % 3 + 1;
    // Pause one member, so that it misses the replacement of another member by n4.
    nodes.pause(paused);
    let new = nodes.join();
    console.request_ok(&format!("member replace n{third} n{new} {}", nodes.peer_address(new)));
    console.request_ok("submit SET k 1");
    // The new node saves its peers' addresses after about a second.
    eventually!(nodes.path(&format!("n{new}/addresses")).exists(), "the addresses were not saved");
    for id in [leader, new, paused] {
        nodes.kill(id);
    }
    // Restart two of the three voters. To win the election, node `new` needs the vote of node
    // `paused`, which never learned that `new` is a member.
    nodes.restart(paused);
    nodes.restart(new);
    assert_eq!(nodes.console().value("read k"), "1");
}

/// The dashboard confirms such a removal by prompting for the cluster's name. A script cannot
/// answer a prompt, so the removal is refused with a hint to use `--confirm`.
#[test]
#[ignore = "real time"]
fn forced_removal_that_breaks_quorum_needs_confirmation() {
    let mut nodes = Cluster::start(3, &[]);
    let mut console = nodes.console();
    let leader: u64 = console.leader().trim_start_matches('n').parse().expect("the node id should parse");
    let lost = leader % 3 + 1;
    let other = (leader + 1) % 3 + 1;
    nodes.kill(lost);
    eventually!(console.request_ok("status")["status"]["cluster"]["tolerates"] == 0, "the failure was not detected");
    let answer = console.request(&format!("member force remove n{other}"));
    let text = answer["text"].as_str().unwrap_or_default();
    assert!(answer["ok"] == false && text.contains("--confirm proof"), "{answer}");
    // Removing the dead node is allowed, because a running majority remains.
    console.request_ok(&format!("member remove n{lost}"));
}

#[test]
#[ignore = "real time"]
fn console_spawns_processes_for_added_members() {
    let root = tempfile::tempdir().expect("the temp dir should be created");
    let dir = root.path().join("data").display().to_string();
    let mut session = Program::start(&["--processes", "--nodes", "3", "--data-dir", &dir]);
    session.request_all_ok(&["wait leader", "submit SET k 1", "member add n4", "member remove n1", "wait converged"]);
    assert!(session.finish().success());
    // The changed membership and the data survive a restart.
    let mut session = Program::start(&["--processes", "--nodes", "3", "--data-dir", &dir]);
    session.request_all_ok(&["wait leader", "crash n2", "wait leader"]);
    assert_eq!(session.value("read k"), "1");
    assert!(session.finish().success());
}
