//! A node is one process on one folder of one cluster: whoever else comes in its name is named, and loses nobody a write.

use std::time::{Duration, Instant};

use rustix::process::Signal;
use serde_json::Value;

use crate::support::members::{Member, alarm, ask, copy, free_port, node, status, write};
use crate::support::trio::Cluster;
use crate::support::wait::until;

#[test]
fn a_folder_is_one_processs() {
    let cluster = Cluster::start();
    let before = cluster.stand();
    let port = free_port();
    let second = Member { listen: port, control: free_port(), ..cluster.members[&2].clone() };
    for more in [&[][..], &["--bootstrap"]] {
        let (code, said) = second.end(more);
        assert_eq!(code, Some(73), "{said}");
        assert!(said.contains("in use"), "{said}");
    }
    cluster.write("second");
    cluster.has(&["first", "second"]);
    assert_eq!(cluster.stand(), before);
}

#[test]
fn two_processes_on_copies_of_one_folder_are_named_and_lose_nothing() {
    let mut cluster = Cluster::start();
    cluster.terminate(3);
    let copied = cluster.root.path().join("copy");
    copy(&cluster.members[&3].dir, &copied);
    cluster.run(3);
    cluster.write("second");
    cluster.settled();

    let clone = Member { dir: copied, listen: free_port(), control: free_port(), ..cluster.members[&3].clone() };
    let clone = clone.start();
    for by in [1, 2] {
        alarm(&cluster.controls()[..2], by, "two processes are running as n3 on copies of one data directory");
    }
    cluster.is_warned("two processes are running as n3");
    // Neither of them is heard: two are left of three, and go on.
    cluster.write("third");
    cluster.has(&["first", "second", "third"]);

    // One of them ends for good, the other starts anew.
    drop(clone);
    cluster.terminate(3);
    cluster.run(3);
    cluster.settled();
    cluster.write("fourth");
    until("the alarm is over", || {
        let status = status(&cluster.controls());
        (!status["cluster"]["alarms"].to_string().contains("two processes")).then_some(())
    });
    cluster.has(&["first", "second", "third", "fourth"]);
}

#[test]
fn a_copy_of_a_running_nodes_folder_is_named_and_loses_nothing() {
    let mut cluster = Cluster::start();
    let copied = cluster.root.path().join("copy");
    cluster.running[&3].signal(Signal::STOP);
    copy(&cluster.members[&3].dir, &copied);
    cluster.running[&3].signal(Signal::CONT);
    cluster.write("second");
    cluster.settled();

    let clone = Member { dir: copied, listen: free_port(), control: free_port(), ..cluster.members[&3].clone() };
    let mut clone = clone.start();
    for by in [1, 2] {
        alarm(&cluster.controls()[..2], by, "n3");
    }
    cluster.write("third");
    cluster.has(&["first", "second", "third"]);
    assert!(!clone.has_ended());

    drop(clone);
    cluster.terminate(3);
    cluster.run(3);
    cluster.write("fourth");
    cluster.has(&["first", "second", "third", "fourth"]);
}

/// Its peers remember that they have met a later start, also when they have been away themselves.
#[test]
#[ignore = "slow"]
fn a_node_on_a_restored_folder_does_not_vote_away_what_it_had_acknowledged() {
    let mut cluster = Cluster::start();
    cluster.terminate(3);
    let backup = cluster.root.path().join("backup");
    copy(&cluster.members[&3].dir, &backup);
    cluster.run(3);
    cluster.settled();
    cluster.terminate(2);
    cluster.write("second");
    cluster.terminate(1);
    cluster.terminate(3);
    std::fs::rename(&backup, cluster.root.path().join("restored")).expect("a folder of our own");
    cluster.members.get_mut(&3).expect("n3").dir = cluster.root.path().join("restored");
    cluster.run(2);
    for _ in 0..2 {
        cluster.run(3);
        alarm(&[cluster.control(3)], 3, "has already seen epoch 2 of this node");
        let text = alarm(&[cluster.control(2)], 2, "is using an older copy of its data directory");
        assert!(text.starts_with("n3 at "), "{text}");
        assert!(!ask("read", &[cluster.control(2)], &["second", "--timeout", "1s"]).status.success());
        cluster.terminate(3);
    }
    cluster.run(1);
    cluster.has(&["first", "second"]);
}

#[test]
#[ignore = "slow"]
fn a_wiped_node_does_not_come_back_unless_told_to_and_then_is_not_believed() {
    let mut cluster = Cluster::start();
    cluster.terminate(3);
    cluster.write("second");
    let before = cluster.stand();
    std::fs::remove_dir_all(&cluster.members[&3].dir).expect("a folder of our own");
    for made in [false, true] {
        if made {
            std::fs::create_dir(&cluster.members[&3].dir).expect("a folder of our own");
        }
        let (code, said) = cluster.members[&3].end(&[]);
        assert_eq!(code, Some(76), "{said}");
        assert!(said.contains("--bootstrap") && said.contains("must not rejoin"), "{said}");
    }
    std::fs::remove_dir_all(&cluster.members[&3].dir).expect("a folder of our own");

    // Somebody says --bootstrap all the same.
    cluster.run(3);
    for by in [1, 2] {
        let text = alarm(&cluster.controls()[..2], by, "has a different store than before");
        assert!(text.starts_with("n3 at ") && text.contains("its disk was wiped"), "{text}");
    }
    alarm(&[cluster.control(3)], 3, "has a different store on record for this node");
    cluster.is_warned("its disk was wiped");
    cluster.write("third");
    cluster.has(&["first", "second", "third"]);
    let after = status(&cluster.controls());
    // What is not sent to whoever came instead is told.
    let one = node(&after, 1);
    assert!(one["bytes"]["by_peer"]["n2"]["sent"].as_u64() > Some(0), "{one}");
    assert!(one["dropped"]["by_reason"]["rule"] == 0 && one["listener"]["malformed"].is_u64(), "{one}");
    assert_eq!((after["cluster"]["leader"].clone(), after["cluster"]["term"].clone()), before);

    // Nor does it vote: with it alone the last of the others gets nowhere.
    cluster.running.remove(&2);
    let left = [cluster.control(1), cluster.control(3)];
    let gone = until("nobody leads", || {
        let status = status(&left);
        (node(&status, 1)["role"] != "leader" && node(&status, 1)["role"].is_string()).then_some(status)
    });
    let term = node(&gone, 1)["term"].clone();
    let began = Instant::now();
    while began.elapsed() < Duration::from_secs(3) {
        let status = status(&left);
        for id in [1, 3] {
            assert_ne!(node(&status, id)["role"], "leader", "{status}");
        }
        assert_eq!(node(&status, 1)["term"], term, "{status}");
        assert_eq!(node(&status, 3)["vote"], Value::Null, "{status}");
        assert_eq!(node(&status, 3)["applied"], 0, "{status}");
    }
    cluster.run(2);
    cluster.write("fourth");
    cluster.has(&["first", "second", "third", "fourth"]);
}

#[test]
fn a_node_of_another_cluster_is_refused_and_named() {
    let mut cluster = Cluster::still();
    let stranger = Member { cluster: Some("0c"), ..cluster.members[&3].clone() }.start();
    cluster.run(1);
    cluster.run(2);
    let ours = [cluster.control(1), cluster.control(2)];
    write(&ours, "first", "first");
    for by in [1, 2] {
        let text = alarm(&cluster.controls()[..2], by, "belongs to another cluster");
        assert!(text.contains("n3 at 127.0.0.1:"), "{text}");
    }
    alarm(&[cluster.control(3)], 3, "belongs to another cluster");
    let theirs = status(&[cluster.control(3)]);
    assert_eq!((&node(&theirs, 3)["applied"], &node(&theirs, 3)["leader"]), (&Value::from(0), &Value::Null));
    write(&ours, "second", "second");
    drop(stranger);
    cluster.has(&["first", "second"]);
}

#[test]
fn swapped_addresses_are_named() {
    let mut cluster = Cluster::still();
    let (second, third) = (cluster.members[&2].listen, cluster.members[&3].listen);
    cluster.members.get_mut(&1).expect("n1").peers.extend([(2, third), (3, second)]);
    for id in 1..=3 {
        cluster.run(id);
    }
    cluster.write("first");
    let controls = cluster.controls();
    alarm(&controls, 1, &format!("n3 is at 127.0.0.1:{third}, where n2 is expected"));
    alarm(&controls, 1, &format!("n2 is at 127.0.0.1:{second}, where n3 is expected"));
    cluster.is_warned("is expected: check --peers");
    cluster.has(&["first"]);
    // n1 reaches both at the addresses that they told it, so it can stand in for either.
    cluster.terminate(2);
    cluster.write("second");
}

/// Addresses are settings, the store says whose it is: the cluster's number is that of its first start.
#[test]
fn members_move_to_other_addresses_one_after_the_other() {
    let mut cluster = Cluster::still();
    for member in cluster.members.values_mut() {
        member.cluster = None;
    }
    for id in 1..=3 {
        cluster.run(id);
    }
    cluster.write("first");
    cluster.settled();
    let port = free_port();
    cluster.members.get_mut(&3).expect("n3").listen = port;
    for id in [3, 1, 2] {
        cluster.members.get_mut(&id).expect("one of three").peers.insert(3, port);
        cluster.terminate(id);
        cluster.run(id);
        cluster.write(&format!("moved{id}"));
    }
    cluster.settled();
    cluster.has(&["first", "moved3", "moved1", "moved2"]);
    cluster.terminate(3);
    let (code, said) = cluster.members[&3].end(&["--cluster", "another"]);
    assert!(code == Some(76) && said.contains("does not belong to cluster another"), "{said}");
}

/// With a list of its own a node would count a majority of its own, and lead beside the others' leader.
#[test]
fn a_node_starts_only_with_the_members_of_its_first_start() {
    let mut cluster = Cluster::still();
    cluster.members.get_mut(&1).expect("n1").cluster = None;
    cluster.run(1);
    let control = cluster.control(1);
    until("it runs", || (node(&status(&[control]), 1)["run_state"] == "running").then_some(()));
    cluster.terminate(1);
    let n1 = &cluster.members[&1];
    for ids in [&[1][..], &[1, 2], &[1, 2, 3, 4], &[1, 2, 4]] {
        let peers = ids.iter().map(|id| (*id, free_port())).collect();
        let (code, said) = Member { peers, ..n1.clone() }.end(&["--bootstrap"]);
        assert_eq!(code, Some(78), "{said}");
        assert!(said.contains("n1, n2, n3") && said.contains("--peers"), "{said}");
    }
}
