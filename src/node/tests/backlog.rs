//! What a node does while its state machine is behind its log.

use super::cluster::{Cluster, LARGE, store};
use crate::machine::kv::{self, KvReply};
use crate::model::AlarmKind;
use crate::node::{ClientOutcome, FailureReason, NodeInput};
use crate::raft::NodeId;

fn with_stopped_machine(index: usize, keys: u64) -> Cluster {
    let mut cluster = Cluster::start([LARGE; 3], store);
    cluster.hosts[index].is_machine_stopped = true;
    for key in 0..keys {
        cluster.submit(&format!("SET k{key} v")).unwrap();
    }
    cluster
}

#[test]
fn leader_steps_down_for_the_follower_without_a_backlog() {
    for (slow, ready) in [(1, 2), (2, 1)] {
        let mut cluster = with_stopped_machine(slow, 15);
        cluster.transfer(None);
        assert_eq!(cluster.leader(), ready);
    }
}

#[test]
fn leader_with_an_inherited_backlog_gives_way_and_cannot_be_chosen_again() {
    let mut cluster = with_stopped_machine(2, 15);
    cluster.transfer(Some(NodeId(3)));
    assert_eq!(cluster.leader(), 2);
    cluster.run(200);
    assert!(cluster.hosts[2].alarm(&AlarmKind::Unapplied).is_some());
    let term = cluster.hosts[0].node.status().hard_state.current_term;
    cluster.transfer(Some(NodeId(3)));
    assert_eq!(cluster.hosts[0].node.status().hard_state.current_term, term);
    cluster.submit("SET k v").unwrap();
}

#[test]
fn slow_follower_keeps_a_bounded_backlog_and_catches_up() {
    let mut cluster = with_stopped_machine(2, 400);
    let status = cluster.hosts[2].node.status();
    assert!((100..=105).contains(&(status.last.index.0 - status.applied.0)), "{status:?}");
    cluster.hosts[2].is_machine_stopped = false;
    cluster.assert_keys(400);
}

#[test]
fn local_read_after_a_lone_restart_waits_for_the_recorded_commit() {
    let mut cluster = Cluster::start([LARGE; 3], store);
    cluster.submit("SET city Oslo").unwrap();
    cluster.run(20);
    cluster.restart(1);
    cluster.hosts[1].is_connected = false;
    cluster.hosts[1].is_machine_stopped = true;
    let query = kv::parse_query("GET city").unwrap();
    assert_eq!(cluster.hosts[1].node.read_local(&query), None);
    let ticket = cluster.request(1, |ticket| NodeInput::ReadLocal { ticket, query });
    cluster.hosts[1].is_machine_stopped = false;
    cluster.run(1);
    let ClientOutcome::Value { reply, .. } = &cluster.answers[&ticket] else { panic!("the read should succeed") };
    assert_eq!(KvReply::decode(reply), Ok(KvReply::Value(Some("Oslo".into()))));
}

#[test]
fn local_read_fails_on_a_node_that_has_lost_its_log() {
    let mut cluster = Cluster::start([LARGE; 3], store);
    cluster.submit("SET city Oslo").unwrap();
    cluster.run(20);
    cluster.hosts[1].storage.disk().lose_synced_from(crate::raft::Index(1));
    cluster.restart(1);
    let query = kv::parse_query("GET city").unwrap();
    let ticket = cluster.request(1, |ticket| NodeInput::ReadLocal { ticket, query });
    assert_eq!(cluster.answers[&ticket], ClientOutcome::ReadFailed { reason: FailureReason::StateNotRestored });
}
