//! Tests that commands report their outcome accurately, and are safe to repeat after an
//! interruption or a success.

use std::fs;
use std::process::{Command, Stdio};

use serde_json::Value;

use crate::support::command::clean_command;
use crate::support::members::{Member, run_subcommand};
use crate::support::nodes::{Nodes, PROGRAM};
use crate::support::three_nodes::Cluster;
use crate::support::wait::until;

/// Runs a command, and returns its exit code and combined output.
fn run(command: &mut Command) -> (Option<i32>, String) {
    let output = command.output().expect("the command should run");
    (output.status.code(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

fn succeed(command: &mut Command) -> String {
    let (code, printed) = run(command);
    assert_eq!(code, Some(0), "{printed}");
    printed
}

fn ctl(nodes: &Nodes, operation: &str) -> Command {
    let mut command = nodes.command("ctl");
    command.args(["--arm", "test", "--timeout", "60s", operation]);
    command
}

fn cluster_status(nodes: &Nodes) -> Value {
    let output = nodes.command("status").args(["-o", "json"]).output().expect("the command should run");
    serde_json::from_slice::<Value>(&output.stdout).unwrap_or_default()["cluster"].clone()
}

#[test]
#[ignore = "real time"]
fn member_replace_resumes_after_interruption_and_is_idempotent() {
    let mut nodes = Nodes::start(3, &[]);
    let mut console = nodes.console();
    console.request_ok("submit SET a 1");
    console.request_ok("wait converged");
    let new = nodes.join();
    let address = nodes.peer_address(new);
    until("n4 has joined", || nodes.log(new).contains("waiting to be added").then_some(()));
    nodes.kill(new);
    let replace = format!("member replace n3 n4 {address}");
    let mut first =
        ctl(&nodes, &replace).stdout(Stdio::null()).stderr(Stdio::null()).spawn().expect("the process should start");
    until("n4 is a learner", || (cluster_status(&nodes)["members"] == 4).then_some(()));
    first.kill().and_then(|()| first.wait()).expect("the signal should be sent");

    nodes.restart(new);
    for operation in [&replace, &replace, &format!("member add n4 {address}"), "member remove n3", "member promote n4"]
    {
        succeed(&mut ctl(&nodes, operation));
    }
    assert_eq!(cluster_status(&nodes)["voters"], serde_json::json!(["n1", "n2", "n4"]));
    let (code, printed) = run(&mut ctl(&nodes, &format!("member add n5 {} learner", nodes.peer_address(1))));
    assert!(code == Some(1) && printed.contains("is the address of n1"), "{printed}");
    let (code, printed) = run(&mut ctl(&nodes, "member add n4 127.0.0.1:1"));
    assert!(code == Some(1) && printed.contains("already a member"), "{printed}");
}

#[test]
#[ignore = "real time"]
fn uncommitted_member_change_is_reported_as_timeout() {
    let nodes = Nodes::start(3, &[]);
    let mut console = nodes.console();
    console.request_ok("submit SET a 1");
    console.request_ok("wait converged");
    console.request_ok("stall-disk all");
    let add = ["--arm", "test", "--timeout", "3s", "-o", "json", "member add n4 127.0.0.1:1 learner"];
    let (code, printed) = run(nodes.command("ctl").args(add));
    assert!(code == Some(7) && printed.contains("\"timed_out\""), "{printed}");
}

#[test]
#[ignore = "real time"]
fn leadership_transfer_finds_leader_when_given_only_a_follower_endpoint() {
    let cluster = Cluster::start();
    for _ in 0..3 {
        let follower = if cluster.leader_and_term().0 == "n1" { 2 } else { 1 };
        let output = run_subcommand(
            "ctl",
            &[cluster.control(follower)],
            &["transfer", &format!("n{follower}"), "--arm", "test", "--yes"],
        );
        let printed = String::from_utf8_lossy(&output.stdout);
        assert!(
            printed.contains("transfer") && !printed.contains("there is no leader") && !printed.contains("arm first"),
            "{output:?}"
        );
        cluster.wait_converged();
    }
}

#[test]
#[ignore = "real time"]
fn endpoints_of_two_clusters_are_refused_for_reads_and_writes() {
    let cluster = Cluster::prepare();
    let alone = |id: u64| {
        let member = cluster.members[&id].clone();
        Member { cluster: None, peers: [(id, member.listen)].into(), ..member }.start()
    };
    let _running = [alone(1), alone(2)];
    let both = [cluster.control(1), cluster.control(2)];
    for control in both {
        crate::support::members::write(&[control], "a", "1");
    }
    for (verb, argument) in [("submit", "SET a 2"), ("read", "a")] {
        let refused = until("both nodes answer in time", || {
            Some(run_subcommand(verb, &both, &[argument])).filter(|output| !output.status.success())
        });
        assert!(String::from_utf8_lossy(&refused.stderr).contains("different clusters"), "{refused:?}");
    }
}

#[test]
#[ignore = "real time"]
fn client_receives_all_of_many_large_replies() {
    let nodes = Nodes::start(1, &[]);
    succeed(nodes.command("submit").args(["SET", "big", &"x".repeat(65_000)]));
    let line = |op| format!("{{\"op\":{op},\"f\":\"cas\",\"k\":\"big\",\"a\":[\"y\",\"z\"]}}\n");
    fs::write(nodes.path("input"), (0..600).map(line).collect::<String>()).expect("the file should be writable");
    let input = fs::File::open(nodes.path("input")).expect("the file should open");
    let printed = succeed(nodes.command("client").args(["--unordered", "--timeout", "60s"]).stdin(input));
    assert_eq!(printed.matches("\"e\":\"ok\"").count(), 600);
}

#[test]
#[ignore = "real time"]
fn snapshot_save_restore_and_recover_succeed_when_run_again() {
    let mut nodes = Nodes::start(1, &[]);
    succeed(nodes.command("submit").args(["SET", "a", "1"]));
    let backup = nodes.path("backup");
    let abandoned = nodes.path("backupAb12Cd.raft-tui-partial");
    fs::write(&abandoned, "half").expect("the file should be writable");
    let save = || {
        let mut command = clean_command(PROGRAM);
        command.args(["snapshot", "save", "--endpoints", &nodes.endpoints()]).arg(&backup);
        run(command.arg("--token-file").arg(nodes.path("tokens"))).0
    };
    assert_eq!([save(), save()], [Some(0); 2]);
    assert!(!abandoned.exists());
    succeed(nodes.command("submit").args(["SET", "a", "2"]));
    assert_eq!(save(), Some(73), "the file holds an older state");

    let restored = nodes.path("restored");
    let restore =
        || succeed(clean_command(PROGRAM).args(["snapshot", "restore"]).arg(&backup).arg("-d").arg(&restored));
    restore();
    let parts = ["snap", "db", "mark", "origin", "fence"];
    for in_place in 0..=parts.len() {
        fs::create_dir(restored.join("founding.tmp")).expect("the directory should be created");
        for part in &parts[in_place..] {
            fs::rename(restored.join(part), restored.join("founding.tmp").join(part))
                .expect("the rename should succeed");
        }
        restore();
        assert!(parts.iter().all(|part| restored.join(part).exists()), "after {in_place} renames");
    }

    nodes.terminate(1);
    for _ in 0..2 {
        succeed(clean_command(PROGRAM).args(["recover", "--as-only-member", "--yes", "-d"]).arg(nodes.path("n1")));
    }
    fs::remove_dir_all(nodes.path("n1")).expect("the directory should be removed");
    fs::rename(nodes.path("n1.recovered"), nodes.path("n1")).expect("the rename should succeed");
    // The recovered node starts with the original cluster name.
    nodes.restart(1);
    assert_eq!(succeed(nodes.command("read").args(["a", "--timeout", "60s"])), "2\n");
}
