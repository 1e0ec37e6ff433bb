//! Tests that duplicate nodes, wiped nodes and nodes of other clusters raise alarms and cause no
//! data loss.

use std::time::{Duration, Instant};

use rustix::process::Signal;
use serde_json::Value;

use crate::support::command::{clean_command, finish};
use crate::support::members::{Member, copy_dir, node, run_subcommand, status, wait_for_alarm, write};
use crate::support::nodes::PROGRAM;
use crate::support::ports::free_port;
use crate::support::three_nodes::Cluster;
use crate::support::wait::until;

#[test]
#[ignore = "real time"]
fn second_process_on_same_data_dir_is_refused() {
    let cluster = Cluster::start();
    let before = cluster.leader_and_term();
    let port = free_port();
    let second = Member { listen: port, control: free_port(), ..cluster.members[&2].clone() };
    for extra_args in [&[][..], &["--bootstrap"]] {
        let (code, stderr) = second.run_to_exit(extra_args);
        assert_eq!(code, Some(73), "{stderr}");
        assert!(stderr.contains("in use"), "{stderr}");
    }
    cluster.write("second");
    cluster.assert_has_keys(&["first", "second"]);
    assert_eq!(cluster.leader_and_term(), before);
}

#[test]
#[ignore = "real time"]
fn second_process_on_an_empty_directory_is_not_blamed_on_the_member() {
    let cluster = Cluster::start();
    let dir = cluster.root.path().join("twin");
    let twin = Member { dir, listen: free_port(), control: free_port(), ..cluster.members[&3].clone() };
    let named = format!("a second process at 127.0.0.1:{} uses the id n3", twin.listen);
    let said = until("the warning", || {
        assert_eq!(twin.run_to_exit(&["--bootstrap-once"]).0, Some(76));
        let output = run_subcommand("why", &cluster.controls(), &[]);
        Some(String::from_utf8_lossy(&output.stdout).into_owned()).filter(|said| said.contains(&named))
    });
    assert!(!said.contains("replace") && !said.contains("start n3"), "{said}");
}

#[test]
#[ignore = "real time"]
fn duplicate_node_raises_alarm_and_loses_no_writes() {
    let mut cluster = Cluster::start();
    cluster.terminate(3);
    let copied = cluster.root.path().join("copy");
    copy_dir(&cluster.members[&3].dir, &copied);
    cluster.start_node(3);
    cluster.write("second");
    cluster.wait_converged();

    let clone = Member { dir: copied, listen: free_port(), control: free_port(), ..cluster.members[&3].clone() };
    let both = format!(
        "two processes are running as n3 on copies of one data directory: a second one appeared at 127.0.0.1:{} while the one at 127.0.0.1:{} was",
        clone.listen, cluster.members[&3].listen
    );
    let clone = clone.start();
    for reporter in [1, 2] {
        wait_for_alarm(&cluster.controls()[..2], reporter, &both);
    }
    cluster.wait_for_warning(&both);
    let why = String::from_utf8_lossy(&run_subcommand("why", &cluster.controls(), &[]).stdout).into_owned();
    assert!(why.contains("and restart the original") && !why.contains("replace"), "{why}");
    // The cluster ignores both n3 processes, but n1 and n2 still form a majority.
    cluster.write("third");
    cluster.assert_has_keys(&["first", "second", "third"]);

    // Stop the duplicate, and restart the original n3.
    drop(clone);
    cluster.terminate(3);
    cluster.start_node(3);
    cluster.wait_converged();
    cluster.write("fourth");
    until("the alarm is over", || {
        let status = status(&cluster.controls());
        (!status["cluster"]["alarms"].to_string().contains("two processes")).then_some(())
    });
    cluster.assert_has_keys(&["first", "second", "third", "fourth"]);
}

#[test]
#[ignore = "real time"]
fn copy_of_live_data_dir_raises_alarm_and_loses_no_writes() {
    let mut cluster = Cluster::start();
    let copied = cluster.root.path().join("copy");
    cluster.running[&3].signal(Signal::STOP);
    copy_dir(&cluster.members[&3].dir, &copied);
    cluster.running[&3].signal(Signal::CONT);
    cluster.write("second");
    cluster.wait_converged();

    let clone = Member { dir: copied, listen: free_port(), control: free_port(), ..cluster.members[&3].clone() };
    let mut clone = clone.start();
    for reporter in [1, 2] {
        wait_for_alarm(&cluster.controls()[..2], reporter, "n3");
    }
    cluster.write("third");
    cluster.assert_has_keys(&["first", "second", "third"]);
    assert!(!clone.has_exited());

    drop(clone);
    cluster.terminate(3);
    cluster.start_node(3);
    cluster.write("fourth");
    cluster.assert_has_keys(&["first", "second", "third", "fourth"]);
}

/// A data directory restored from an old copy has an outdated epoch. Peers persist the latest epoch
/// of each node, so they detect this even after they restart.
#[test]
#[ignore = "real time"]
fn node_restored_from_old_copy_cannot_form_majority() {
    let mut cluster = Cluster::start();
    cluster.terminate(3);
    let backup = cluster.root.path().join("backup");
    copy_dir(&cluster.members[&3].dir, &backup);
    cluster.start_node(3);
    cluster.wait_converged();
    cluster.terminate(2);
    cluster.write("second");
    cluster.terminate(1);
    cluster.terminate(3);
    std::fs::rename(&backup, cluster.root.path().join("restored")).expect("the rename should succeed");
    cluster.members.get_mut(&3).expect("the node should exist").dir = cluster.root.path().join("restored");
    cluster.start_node(2);
    for _ in 0..2 {
        cluster.start_node(3);
        wait_for_alarm(&[cluster.control(3)], 3, "has already seen epoch 2 of this node");
        let text = wait_for_alarm(&[cluster.control(2)], 2, "is using an older copy of its data directory");
        assert!(text.starts_with("n3 at "), "{text}");
        assert!(!run_subcommand("read", &[cluster.control(2)], &["second", "--timeout", "1s"]).status.success());
        cluster.terminate(3);
    }
    cluster.start_node(1);
    cluster.assert_has_keys(&["first", "second"]);
}

fn assert_logs_finds_missing_data(cluster: &Cluster, log: &str) {
    let file = cluster.root.path().join("wiped.log");
    std::fs::write(&file, log).expect("the file should be written");
    let report = finish(clean_command(PROGRAM).args(["logs", "-o", "json"]).arg(file)).json();
    assert_eq!(report["findings"][0]["kind"], "missing-data", "{report}");
}

#[test]
#[ignore = "real time"]
fn wiped_node_is_refused_even_with_bootstrap_flag() {
    let mut cluster = Cluster::start();
    cluster.terminate(3);
    cluster.write("second");
    let before = cluster.leader_and_term();
    std::fs::remove_dir_all(&cluster.members[&3].dir).expect("the directory should be removed");
    for dir_exists in [false, true] {
        if dir_exists {
            std::fs::create_dir(&cluster.members[&3].dir).expect("the directory should be created");
        }
        let (code, stderr) = cluster.members[&3].run_to_exit(&[]);
        assert_eq!(code, Some(76), "{stderr}");
        assert!(stderr.contains("--bootstrap") && stderr.contains("must not rejoin"), "{stderr}");
        assert!(stderr.find("member replace").is_some_and(|at| Some(at) < stderr.find("--bootstrap")), "{stderr}");
        assert_logs_finds_missing_data(&cluster, &stderr);
    }
    assert_logs_finds_missing_data(&cluster, &cluster.members[&3].run_to_exit(&["--bootstrap-once"]).1);
    std::fs::remove_dir_all(&cluster.members[&3].dir).expect("the directory should be removed");

    // Start the wiped node with `--bootstrap`, against the advice of the error message.
    cluster.start_node(3);
    for reporter in [1, 2] {
        let text = wait_for_alarm(&cluster.controls()[..2], reporter, "has a different store than before");
        assert!(text.starts_with("n3 at ") && text.contains("its disk was wiped"), "{text}");
    }
    wait_for_alarm(&[cluster.control(3)], 3, "has a different store on record for this node");
    cluster.wait_for_warning("its disk was wiped");
    cluster.write("third");
    cluster.assert_has_keys(&["first", "second", "third"]);
    let after = status(&cluster.controls());
    // The status includes counters for sent and dropped messages.
    let one = node(&after, 1);
    assert!(one["bytes"]["by_peer"]["n2"]["sent"].as_u64() > Some(0), "{one}");
    assert!(one["dropped"]["by_reason"]["rule"] == 0 && one["listener"]["malformed"].is_u64(), "{one}");
    assert_eq!((after["cluster"]["leader"].clone(), after["cluster"]["term"].clone()), before);

    // The wiped node does not vote, so n1 cannot win an election without n2.
    cluster.running.remove(&2);
    let left = [cluster.control(1), cluster.control(3)];
    let leaderless = until("the leader to step down", || {
        let status = status(&left);
        (node(&status, 1)["role"] != "leader" && node(&status, 1)["role"].is_string()).then_some(status)
    });
    let term = node(&leaderless, 1)["term"].clone();
    let started = Instant::now();
    while started.elapsed() < Duration::from_secs(3) {
        let status = status(&left);
        for id in [1, 3] {
            assert_ne!(node(&status, id)["role"], "leader", "{status}");
        }
        assert_eq!(node(&status, 1)["term"], term, "{status}");
        assert_eq!(node(&status, 3)["vote"], Value::Null, "{status}");
        assert_eq!(node(&status, 3)["applied"], 0, "{status}");
    }
    cluster.start_node(2);
    cluster.write("fourth");
    cluster.assert_has_keys(&["first", "second", "third", "fourth"]);
}

#[test]
#[ignore = "real time"]
fn node_of_other_cluster_is_refused_with_alarm() {
    let mut cluster = Cluster::prepare();
    let third = cluster.members[&3].clone();
    let founder = third.start();
    cluster.start_node(1);
    cluster.start_node(2);
    let ours = [cluster.control(1), cluster.control(2)];
    write(&ours, "first", "first");
    drop(founder);
    let foreign_node = Member { cluster: Some("0c"), dir: third.dir.with_extension("foreign"), ..third }.start();
    for reporter in [1, 2] {
        let text = wait_for_alarm(&cluster.controls()[..2], reporter, "belongs to another cluster");
        assert!(text.contains("n3 at 127.0.0.1:"), "{text}");
    }
    wait_for_alarm(&[cluster.control(3)], 3, "belongs to another cluster");
    let theirs = status(&[cluster.control(3)]);
    assert_eq!((&node(&theirs, 3)["applied"], &node(&theirs, 3)["leader"]), (&Value::from(0), &Value::Null));
    write(&ours, "second", "second");
    drop(foreign_node);
    cluster.assert_has_keys(&["first", "second"]);
}

#[test]
#[ignore = "real time"]
fn swapped_peer_addresses_raise_alarms() {
    let mut cluster = Cluster::prepare();
    let second = cluster.members[&2].listen;
    let third = cluster.members[&3].listen;
    cluster.members.get_mut(&1).expect("the node should exist").peers.extend([(2, third), (3, second)]);
    for id in 1..=3 {
        cluster.start_node(id);
    }
    cluster.write("first");
    let controls = cluster.controls();
    wait_for_alarm(&controls, 1, &format!("n3 is at 127.0.0.1:{third}, where n2 is expected"));
    wait_for_alarm(&controls, 1, &format!("n2 is at 127.0.0.1:{second}, where n3 is expected"));
    cluster.wait_for_warning("is expected: check --peers");
    cluster.assert_has_keys(&["first"]);
    // Although n1's `--peers` is wrong, it uses the addresses that its peers advertised. It can
    // therefore still form a majority with either peer.
    cluster.terminate(2);
    cluster.write("second");
}

/// The cluster id is stored at the first start, so later address changes do not affect it.
#[test]
#[ignore = "real time"]
fn address_change_with_rolling_restart_keeps_data() {
    let mut cluster = Cluster::prepare();
    for member in cluster.members.values_mut() {
        member.cluster = None;
    }
    for id in 1..=3 {
        cluster.start_node(id);
    }
    cluster.write("first");
    cluster.wait_converged();
    let port = free_port();
    cluster.members.get_mut(&3).expect("the node should exist").listen = port;
    for id in [3, 1, 2] {
        cluster.members.get_mut(&id).expect("the node should exist").peers.insert(3, port);
        cluster.terminate(id);
        cluster.start_node(id);
        cluster.write(&format!("moved{id}"));
    }
    cluster.wait_converged();
    cluster.assert_has_keys(&["first", "moved3", "moved1", "moved2"]);
    cluster.terminate(3);
    let (code, stderr) = cluster.members[&3].run_to_exit(&["--cluster", "another"]);
    assert!(code == Some(76) && stderr.contains("does not belong to cluster another"), "{stderr}");
}

/// A node with a different member list would compute a different majority, and could become a
/// second leader.
#[test]
#[ignore = "real time"]
fn node_refuses_peer_list_with_different_members() {
    let mut cluster = Cluster::prepare();
    cluster.members.get_mut(&1).expect("the node should exist").cluster = None;
    cluster.start_node(1);
    let control = cluster.control(1);
    until("it runs", || (node(&status(&[control]), 1)["run_state"] == "running").then_some(()));
    cluster.terminate(1);
    let n1 = &cluster.members[&1];
    for ids in [&[1][..], &[1, 2], &[1, 2, 3, 4], &[1, 2, 4]] {
        let peers = ids.iter().map(|id| (*id, free_port())).collect();
        let (code, stderr) = Member { peers, ..n1.clone() }.run_to_exit(&["--bootstrap"]);
        assert_eq!(code, Some(78), "{stderr}");
        assert!(stderr.contains("n1, n2, n3") && stderr.contains("--peers"), "{stderr}");
    }
}
