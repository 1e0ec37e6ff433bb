//! What a cluster does as its disks fill.

use bytes::Bytes;

use super::cluster::{Cluster, LARGE, Machine, RESERVE, store, store_without_sizes};
use crate::machine::kv;
use crate::machine::sessions::{SessionRequest, Stamp};
use crate::model::AlarmKind;
use crate::node::{ClientOutcome, FailureReason, NodeInput};
use crate::raft::{MemberChange, NodeId};

/// Has room for about 100 values.
const SMALL: u64 = RESERVE + 200_000;

const MACHINES: [Machine; 2] = [store, store_without_sizes];

fn set(cluster: &mut Cluster, key: u64) -> Result<Bytes, String> {
    cluster.submit(&format!("SET k{key} {}", "x".repeat(1_000)))
}

/// Writes until not even a snapshot makes room, and returns the number of keys.
fn fill(cluster: &mut Cluster) -> u64 {
    for key in 0..1_000 {
        if set(cluster, key).is_err() {
            cluster.run(200);
            if set(cluster, key).is_err() {
                return key;
            }
        }
    }
    panic!("the disks should fill")
}

fn delete(cluster: &mut Cluster, count: u64) {
    for key in 0..count {
        cluster.submit(&format!("DELETE k{key}")).unwrap();
    }
    cluster.run(200);
}

#[test]
fn full_cluster_serves_all_but_new_data_and_resumes_after_deletions() {
    for machine in MACHINES {
        let mut cluster = Cluster::start([SMALL; 3], machine);
        let keys = fill(&mut cluster);
        assert!((90..=100).contains(&keys), "{keys}");
        assert!(set(&mut cluster, keys).unwrap_err().contains("until data is deleted"));
        assert!(cluster.hosts[0].alarm(&AlarmKind::NoSpace).is_some());

        cluster
            .ask(|ticket| NodeInput::Read { by_lease: false, ticket, query: kv::parse_query("GET k0").unwrap() })
            .unwrap();
        cluster.ask(|ticket| NodeInput::InSession { ticket, request: SessionRequest::Open }).unwrap();
        cluster.transfer(Some(NodeId(2)));
        assert_eq!(cluster.leader(), 1);
        let changes = vec![MemberChange::Demote(NodeId(3))];
        cluster.ask(|ticket| NodeInput::ChangeMembers { ticket, changes, decided_on: None }).unwrap();
        cluster.restart(0);

        delete(&mut cluster, 50);
        assert!(cluster.hosts.iter().all(|host| host.node.alarms().is_empty()));
        for key in 0..40 {
            set(&mut cluster, key).unwrap();
        }
        cluster.assert_keys(keys - 10);
    }
}

#[test]
fn warning_comes_while_the_state_can_still_grow() {
    let mut cluster = Cluster::start([SMALL; 3], store);
    let mut keys = 0;
    while cluster.hosts[0].alarm(&AlarmKind::LowSpace).is_none() {
        set(&mut cluster, keys).unwrap();
        keys += 1;
    }
    assert!((70..85).contains(&keys), "{keys}");
}

#[test]
fn overwriting_never_fills_a_disk() {
    for machine in MACHINES {
        let mut cluster = Cluster::start([SMALL; 3], machine);
        for round in 0..400 {
            set(&mut cluster, round % 20).unwrap();
            cluster.run(1);
        }
    }
}

#[test]
fn small_node_stops_nobody_and_returns_once_the_data_fits() {
    for small in [0, 2] {
        let mut cluster = Cluster::start([LARGE; 3], store);
        cluster.hosts[small].capacity = SMALL;
        for key in 0..300 {
            set(&mut cluster, key).unwrap();
        }
        assert_ne!(cluster.leader(), small);
        delete(&mut cluster, 100);
        assert!(
            cluster.hosts[small].alarm(&AlarmKind::FullDisk).unwrap().contains("no room for the leader's snapshot")
        );
        delete(&mut cluster, 250);
        cluster.assert_keys(50);
    }
}

#[test]
fn large_leader_refuses_data_when_its_majority_is_full() {
    for third in [SMALL, LARGE] {
        let mut cluster = Cluster::start([LARGE, SMALL, third], store);
        cluster.hosts[2].is_connected = third == SMALL;
        let keys = fill(&mut cluster);
        assert!(set(&mut cluster, keys).unwrap_err().starts_with("out of disk space or memory on n2"));
        cluster.hosts[1].capacity = LARGE;
        cluster.run(2);
        set(&mut cluster, keys).unwrap();
    }
}

#[test]
fn deletions_make_a_postponed_snapshot_fit() {
    for machine in MACHINES {
        let mut cluster = Cluster::start([LARGE; 3], machine);
        for key in 0..100 {
            set(&mut cluster, key).unwrap();
        }
        for host in &mut cluster.hosts {
            host.capacity = host.used() + RESERVE;
        }
        cluster.run(5);
        assert!(cluster.hosts[1].alarm(&AlarmKind::FullDisk).unwrap().contains("postponed"));
        delete(&mut cluster, 80);
        set(&mut cluster, 0).unwrap();
        cluster.assert_keys(21);
    }
}

#[test]
fn cluster_asks_for_space_before_useless_deletions_fill_it() {
    let mut cluster = Cluster::start([SMALL; 3], store);
    let keys = fill(&mut cluster);
    for host in &mut cluster.hosts {
        host.capacity = host.used() + RESERVE / 2;
    }
    cluster.run(2);
    let refusal = (0..1_000).find_map(|_| cluster.submit("DELETE missing").err()).unwrap();
    assert!(refusal.contains("all commands are refused until space is added"), "{refusal}");
    cluster.transfer(Some(NodeId(2)));
    cluster.ask(NodeInput::Barrier).unwrap();
    for host in &mut cluster.hosts {
        host.capacity = LARGE;
    }
    cluster.run(2);
    set(&mut cluster, keys).unwrap();
    cluster.assert_keys(keys + 1);
}

#[test]
fn retry_of_an_applied_command_gets_its_reply_from_a_full_cluster() {
    let mut cluster = Cluster::start([SMALL; 3], store);
    cluster.ask(|ticket| NodeInput::InSession { ticket, request: SessionRequest::Open }).unwrap();
    let stamp = Stamp { session: cluster.hosts[0].node.applied().0, number: 1, unanswered: 1 };
    let request = SessionRequest::Submit { stamp, command: kv::parse_command("INCR n").unwrap() };
    let reply = cluster.ask(|ticket| NodeInput::InSession { ticket, request: request.clone() }).unwrap();
    fill(&mut cluster);
    assert_eq!(cluster.ask(|ticket| NodeInput::InSession { ticket, request }), Ok(reply));
}

#[test]
fn full_leader_hands_over_to_a_majority_with_little_room() {
    let mut cluster = Cluster::start([LARGE; 3], store);
    for (host, spare) in cluster.hosts.iter_mut().zip([0, 9_000, 9_000]) {
        host.capacity = host.used() + RESERVE + spare - 1_000;
    }
    cluster.run(200);
    set(&mut cluster, 0).unwrap();
}

/// A console knows a full disk by its alarm, and the leader by the follower's condition.
#[test]
fn follower_reports_a_full_disk_exactly_while_it_cannot_carry_a_majority() {
    for eighths in [2, 3, 5, 7, 9, 16] {
        let mut cluster = Cluster::start([LARGE; 3], store);
        cluster.hosts[2].is_connected = false;
        cluster.hosts[1].capacity = cluster.hosts[1].used() + RESERVE / 8 * eighths;
        // The leader needs an election timeout to give up on the third node.
        cluster.run(40);
        let is_full = cluster.hosts[1].alarm(&AlarmKind::FullDisk).is_some();
        assert_eq!(is_full, eighths < 8);
        assert_eq!(cluster.hosts[0].node.hindered_nodes().contains(&NodeId(2)), is_full, "{eighths}");
        assert_eq!(set(&mut cluster, 0).is_err(), is_full, "{eighths}");
    }
}

#[test]
fn node_that_has_never_had_the_state_does_not_say_that_it_is_empty() {
    let mut cluster = Cluster::start_without_third([LARGE, LARGE, RESERVE / 8], store);
    set(&mut cluster, 0).unwrap();
    cluster.hosts[2].is_connected = true;
    let query = kv::parse_query("GET k0").unwrap();
    assert!(cluster.hosts[2].node.read_local(&query).is_some(), "it has heard of no cluster yet");
    cluster.run(50);
    assert_eq!(cluster.hosts[2].node.applied().0, 0);
    assert_eq!(cluster.hosts[2].node.read_local(&query), None);
    let ticket = cluster.request(2, |ticket| NodeInput::ReadLocal { ticket, query: query.clone() });
    assert_eq!(cluster.answers[&ticket], ClientOutcome::ReadFailed { reason: FailureReason::StateNotRestored });
    cluster.hosts[2].capacity = LARGE;
    cluster.run(300);
    assert!(cluster.hosts[2].node.read_local(&query).is_some());
}

#[test]
fn full_leader_that_is_handing_over_lets_the_client_try_again() {
    let mut cluster = Cluster::start([SMALL; 3], store);
    fill(&mut cluster);
    cluster.hosts[1].is_connected = false;
    cluster.request(0, |ticket| NodeInput::Transfer { ticket, to: Some(NodeId(2)) });
    let command = kv::parse_command("SET a b").unwrap();
    let ticket = cluster.request(0, |ticket| NodeInput::Submit { ticket, command });
    assert_eq!(cluster.answers[&ticket], ClientOutcome::Busy { uncommitted_bytes: 0 });
}
