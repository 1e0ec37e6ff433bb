//! Members that come and go while the others run.

use std::io::{BufRead as _, BufReader};
use std::process::{Child, Command, Stdio};

use crate::support::nodes::Nodes as Cluster;
use crate::support::processes::Nodes;
use crate::support::program::Program;
use crate::support::quiet;
use crate::support::wait::eventually;

/// A node that is not one of the first, killed when it is dropped.
struct Newcomer {
    child: Child,
    /// The first line on its standard output.
    says: String,
}

impl Newcomer {
    fn start(command: &mut Command) -> Self {
        let mut child = quiet::spawn(command.stdout(Stdio::piped()));
        let mut says = String::new();
        let output = child.stdout.take().expect("it is piped");
        BufReader::new(output).read_line(&mut says).expect("it is text");
        Self { child, says }
    }

    /// Starts it again when it is a member: it has nothing to say.
    fn again(command: &mut Command) -> Self {
        Self { child: quiet::spawn(command), says: String::new() }
    }
}

impl Drop for Newcomer {
    fn drop(&mut self) {
        // It may have ended by itself.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn node(nodes: &Nodes, id: u64, folder: &str, more: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_raft-tui"));
    command.args(["node", "--id", &id.to_string()]);
    for flag in ["--listen", "--control"].into_iter().filter(|flag| !more.contains(flag)) {
        command.args([flag, "127.0.0.1:0"]);
    }
    command.arg("--data-dir").arg(nodes.path(folder)).args(more).stdin(Stdio::null());
    command
}

#[test]
fn a_new_node_joins_once_and_waits_to_be_added() {
    let nodes = Nodes::start(3, false);
    let join = format!("{}, {}", nodes.peer_address(3), nodes.peer_address(1));
    let refused = |command: &mut Command| {
        let output = command.output().expect("it runs");
        (output.status.code(), String::from_utf8_lossy(&output.stderr).into_owned())
    };
    let (code, why) = refused(&mut node(&nodes, 2, "wiped", &["--join", &join]));
    assert!(code == Some(78) && why.contains("a new node needs an id that was never used"), "{code:?}: {why}");
    let (code, why) = refused(&mut node(&nodes, 4, "n4", &["--join", &join, "--cluster", "other"]));
    assert!(code == Some(78) && why.contains("check --join and --cluster"), "{code:?}: {why}");
    let first = Newcomer::start(&mut node(&nodes, 4, "n4", &["--join", &join]));
    assert!(first.says.contains("run `member add n4 127.0.0.1:"), "{}", first.says);
    drop(first);
    // Its folder knows all that it needs.
    let second = Newcomer::start(&mut node(&nodes, 4, "n4", &[]));
    assert!(second.says.contains("run `member add n4 127.0.0.1:"), "{}", second.says);
}

/// A console of the cluster, which may do everything but harm.
fn console(nodes: &Nodes) -> Program {
    let mut attach = Command::new(env!("CARGO_BIN_EXE_raft-tui"));
    let mut console = Program::spawn(attach.args(["attach", "--json", &nodes.address(1), &nodes.address(3)]));
    console.good("arm operate 15m test");
    console
}

#[test]
fn a_node_is_added_another_removed_and_all_are_started_again() {
    let mut nodes = Nodes::start(3, false);
    let join = nodes.peer_address(1);
    let newcomer = Newcomer::start(&mut node(&nodes, 4, "n4", &["--join", &join]));
    let address = newcomer.says.split("member add n4 ").nth(1).and_then(|rest| rest.split('`').next());
    let address = address.expect("it says where it is").to_owned();
    let mut console = console(&nodes);
    console.good("wait leader");
    console.good("submit SET k before");
    console.good(&format!("member add n4 {address}"));
    console.good("member remove n2");
    // It says so, and cannot come back.
    assert_eq!(nodes.wait_end(2), Some(76));
    let output = node(&nodes, 2, "n2", &["--peers", &format!("2={join}")]).output().expect("it runs");
    let why = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.code() == Some(76) && why.contains("n2 was removed from its cluster"), "{why}");
    for id in [1, 3] {
        nodes.kill(id);
    }
    drop(newcomer);
    // The others find each other again: n3 with the members of now, n4 without any, n1 with those of its first start.
    let (first, third, control) = (nodes.peer_address(1), nodes.peer_address(3), nodes.address(3));
    let start = |peers: &str| node(&nodes, 3, "n3", &["--listen", &third, "--control", &control, "--peers", peers]);
    let output = start(&format!("1={first},3={third}")).output().expect("it runs");
    let why = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.code() == Some(78) && why.contains("a cluster of n1, n3, n4"), "{why}");
    let _newcomer = Newcomer::again(&mut node(&nodes, 4, "n4", &["--listen", &address]));
    let now = Newcomer::again(&mut start(&format!("1={first},3={third},4={address}")));
    console.good("wait leader");
    console.good("submit SET k between");
    nodes.run(1);
    console.good("wait converged");
    drop(now);
    console.good("wait leader");
    console.good("submit SET k after");
    assert_eq!(console.value("read k"), "after");
}

#[test]
fn a_node_that_has_joined_finds_a_member_that_does_not_know_it() {
    let mut nodes = Cluster::start(3, &[]);
    let mut console = nodes.console();
    let leader: u64 = console.leader().trim_start_matches('n').parse().expect("an id");
    let (asleep, third) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    // One member misses that n4 comes and another one goes.
    nodes.pause(asleep);
    let new = nodes.join();
    console.good(&format!("member replace n{third} n{new} {}", nodes.peer_address(new)));
    console.good("submit SET k 1");
    // Its disk has where the others are once a second has passed.
    eventually!(nodes.path(&format!("n{new}/addresses")).exists(), "it is not written down");
    for id in [leader, new, asleep] {
        nodes.kill(id);
    }
    // Two of three voters: the new one has to be elected, by one that has never heard of it.
    nodes.restart(asleep);
    nodes.restart(new);
    assert_eq!(nodes.console().value("read k"), "1");
}

/// Where a screen asks for the name of the cluster, a session of lines says which command takes it.
#[test]
fn what_would_end_the_majority_is_not_forced_by_a_line() {
    let mut nodes = Cluster::start(3, &[]);
    let mut console = nodes.console();
    let leader: u64 = console.leader().trim_start_matches('n').parse().expect("an id");
    let (lost, other) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    nodes.kill(lost);
    eventually!(console.good("status")["status"]["cluster"]["tolerates"] == 0, "the lost node is not missed");
    let answer = console.ask(&format!("member force remove n{other}"));
    let text = answer["text"].as_str().unwrap_or_default();
    assert!(answer["ok"] == false && text.contains("--confirm proof"), "{answer}");
    // The node that is gone may go.
    console.good(&format!("member remove n{lost}"));
}

#[test]
fn a_session_starts_the_processes_of_new_members() {
    let folder = tempfile::tempdir().expect("a folder");
    let dir = folder.path().join("data").display().to_string();
    let mut session = Program::start(&["--processes", "--nodes", "3", "--data-dir", &dir]);
    session.all_good(&["wait leader", "submit SET k 1", "member add n4", "member remove n1", "wait converged"]);
    assert!(session.end().success());
    // What is there is what was left.
    let mut session = Program::start(&["--processes", "--nodes", "3", "--data-dir", &dir]);
    session.all_good(&["wait leader", "crash n2", "wait leader"]);
    assert_eq!(session.value("read k"), "1");
    assert!(session.end().success());
}
