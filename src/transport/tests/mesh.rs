//! Tests of the in-memory network: delays, drops, capacity limits and probes.

use std::time::Duration;

use tokio::sync::mpsc::error::TryRecvError;
use tokio::time::{Instant, advance, sleep};

use crate::raft::{Envelope, Epoch, LogPosition, Message, MessageKind, NodeId, Term};
use crate::transport::Link;
use crate::transport::clock::ClusterClock;
use crate::transport::faults::{LinkRule, Links, Rules};
use crate::transport::mesh::{Counts, Mesh};
use crate::util::time::ClusterDuration;

const N1: NodeId = NodeId(1);
const N2: NodeId = NodeId(2);
const N3: NodeId = NodeId(3);
const KIND: MessageKind = MessageKind::RequestVote;

fn rules(base_delay_us: u64) -> Rules {
    Rules::new([N1, N2, N3], base_delay_us)
}

fn rules_with(links: Links, rule: LinkRule) -> Rules {
    let mut rules = rules(0);
    rules.set(links, rule);
    rules
}

fn message(from: NodeId, to: NodeId, number: u64) -> Envelope {
    let message = Message::RequestVote { last: LogPosition::ZERO };
    Envelope { from, to, epoch: Epoch(1), number, term: Term(1), message }
}

fn send(link: &Link, from: NodeId, to: NodeId, numbers: impl IntoIterator<Item = u64>) {
    for number in numbers {
        link.send(message(from, to, number));
    }
}

/// Yields until all tasks that are ready have run.
async fn settle() {
    for _ in 0..20 {
        tokio::task::yield_now().await;
    }
}

async fn advance_ms(ms: u64) {
    settle().await;
    advance(Duration::from_millis(ms)).await;
    settle().await;
}

fn arrived(link: &mut Link) -> Vec<u64> {
    std::iter::from_fn(|| link.incoming.try_recv().ok()).map(|envelope| envelope.number).collect()
}

fn mesh(rules: Rules) -> (ClusterClock, Mesh, Link, Link) {
    let clock = ClusterClock::on_tokio_time(1, 1);
    let mesh = Mesh::new(clock.clone(), 1, rules, 16);
    let one = mesh.attach(N1);
    let two = mesh.attach(N2);
    (clock, mesh, one, two)
}

#[tokio::test(start_paused = true)]
async fn undelayed_messages_arrive_in_order() {
    let (_, mesh, one, mut two) = mesh(rules(0));
    send(&one, N1, N2, 0..10);
    settle().await;
    assert_eq!(arrived(&mut two), (0..10).collect::<Vec<_>>());
    assert_eq!(mesh.counts(N1, N2, KIND), Counts { sent: 10, delivered: 10, ..Counts::default() });
}

#[tokio::test(start_paused = true)]
async fn link_delay_is_measured_in_cluster_time() {
    let (clock, mesh, one, mut two) = mesh(rules(15_000));
    clock.set_pace(1, 5);
    let started = Instant::now();
    send(&one, N1, N2, [7]);
    assert_eq!(two.incoming.recv().await.unwrap().number, 7);
    assert_eq!(started.elapsed(), Duration::from_millis(75));
    assert_eq!(mesh.in_flight(), 0);
}

#[tokio::test(start_paused = true)]
async fn delay_on_one_link_does_not_affect_other_links() {
    let (_, mesh, one, mut two) =
        mesh(rules_with(Links::One { from: N1, to: N2 }, LinkRule::Delay { delay_us: 100_000, jitter_us: 0 }));
    let three = mesh.attach(N3);
    send(&one, N1, N2, [1]);
    settle().await;
    send(&three, N3, N2, [2]);
    settle().await;
    assert_eq!(arrived(&mut two), [2]);
    advance_ms(100).await;
    assert_eq!(arrived(&mut two), [1]);
}

#[tokio::test(start_paused = true)]
async fn no_message_is_delivered_while_clock_is_stopped() {
    let (clock, mesh, one, mut two) = mesh(rules(10_000));
    send(&one, N1, N2, [1]);
    advance_ms(5).await;
    clock.stop();
    send(&one, N1, N2, [2]);
    advance_ms(10_000).await;
    assert!(arrived(&mut two).is_empty());
    assert_eq!(mesh.in_flight(), 2);
    clock.resume();
    advance_ms(5).await;
    assert_eq!(arrived(&mut two), [1]);
    advance_ms(5).await;
    assert_eq!(arrived(&mut two), [2]);
}

#[tokio::test(start_paused = true)]
async fn message_order_is_preserved_across_clock_stop() {
    let (clock, _mesh, one, mut two) = mesh(rules(0));
    clock.stop();
    send(&one, N1, N2, 0..3);
    settle().await;
    assert!(arrived(&mut two).is_empty());
    clock.resume();
    send(&one, N1, N2, 3..6);
    settle().await;
    assert_eq!(arrived(&mut two), [0, 1, 2, 3, 4, 5]);
}

#[tokio::test(start_paused = true)]
async fn full_inbox_drops_messages_without_delaying_other_nodes() {
    let (_, mesh, one, mut two) = mesh(rules(0));
    let mut three = mesh.attach(N3);
    for round in 0..4 {
        send(&one, N1, N2, round * 10..round * 10 + 10);
        settle().await;
    }
    send(&one, N1, N3, [99]);
    settle().await;
    assert_eq!(arrived(&mut three), [99]);
    assert_eq!(arrived(&mut two), (0..16).collect::<Vec<_>>());
    let counts = mesh.counts(N1, N2, KIND);
    assert_eq!(counts, Counts { sent: 40, delivered: 16, dropped_by_queue: 24, ..Counts::default() });
}

#[tokio::test(start_paused = true)]
async fn full_link_drops_new_messages_until_those_in_flight_arrive() {
    let (_, mesh, one, mut two) = mesh(rules(1_000_000));
    for round in 0..4 {
        send(&one, N1, N2, round * 10..round * 10 + 10);
        settle().await;
    }
    assert_eq!(mesh.in_flight(), 16);
    assert_eq!(mesh.counts(N1, N2, KIND).dropped_by_queue, 24);
    advance_ms(1_000).await;
    assert_eq!(arrived(&mut two).len(), 16);
    send(&one, N1, N2, [50]);
    settle().await;
    assert_eq!(mesh.in_flight(), 1, "the link is free again");
}

#[tokio::test(start_paused = true)]
async fn restarted_node_does_not_receive_messages_sent_before_restart() {
    let (_, mesh, one, mut two) = mesh(rules(10_000));
    send(&one, N1, N2, [1]);
    advance_ms(5).await;
    mesh.detach(N2);
    send(&one, N1, N2, [2]);
    settle().await;
    assert_eq!(two.incoming.try_recv(), Err(TryRecvError::Disconnected));
    let mut two = mesh.attach(N2);
    send(&one, N1, N2, [3]);
    advance_ms(20).await;
    assert_eq!(arrived(&mut two), [3]);
    let counts = mesh.counts(N1, N2, KIND);
    assert_eq!(counts, Counts { sent: 3, delivered: 1, dropped_by_death: 2, ..Counts::default() });
}

#[tokio::test(start_paused = true)]
async fn node_detached_from_network_cannot_send() {
    let (_, mesh, one, mut two) = mesh(rules(0));
    mesh.detach(N1);
    settle().await;
    send(&one, N1, N2, [1]);
    let _again = mesh.attach(N1);
    send(&one, N1, N2, [2]);
    settle().await;
    assert!(arrived(&mut two).is_empty());
}

#[tokio::test(start_paused = true)]
async fn each_message_dropped_by_cut_link_is_reported_once() {
    let (_, mesh, one, mut two) = mesh(rules_with(Links::Between(N1, N2), LinkRule::Cut { kind: None }));
    send(&one, N1, N2, 0..3);
    settle().await;
    assert_eq!(mesh.take_drops(), [(N1, N2, KIND, 3)]);
    assert!(mesh.take_drops().is_empty());
    mesh.set_rules(rules(0));
    send(&one, N1, N2, [4]);
    settle().await;
    assert_eq!(arrived(&mut two), [4]);
    assert!(mesh.take_drops().is_empty());
    assert!(mesh.rules().is_clean());
}

#[tokio::test(start_paused = true)]
async fn duplication_rule_delivers_message_twice() {
    let (_, mesh, one, mut two) = mesh(rules_with(Links::All, LinkRule::Duplicate { per_million: 1_000_000 }));
    send(&one, N1, N2, [1, 2]);
    settle().await;
    assert_eq!(arrived(&mut two), [1, 1, 2, 2]);
    assert_eq!(mesh.counts(N1, N2, KIND).delivered, 4);
}

#[tokio::test(start_paused = true)]
async fn dropping_last_handle_stops_in_memory_network() {
    let (_, mesh, one, mut two) = mesh(rules(0));
    let other = mesh.clone();
    drop(mesh);
    send(&one, N1, N2, [1]);
    settle().await;
    assert_eq!(arrived(&mut two), [1]);
    drop(other);
    settle().await;
    send(&one, N1, N2, [2]);
    assert_eq!(two.incoming.try_recv(), Err(TryRecvError::Disconnected));
}

#[tokio::test(start_paused = true)]
async fn fault_free_link_delivers_synchronously() {
    let (_, _mesh, one, mut two) = mesh(rules(0));
    send(&one, N1, N2, [1]);
    assert_eq!(arrived(&mut two), [1]);
}

#[tokio::test(start_paused = true)]
async fn probes_measure_links_without_counting_as_messages() {
    let (_, mesh, _one, mut two) = mesh(rules_with(Links::One { from: N1, to: N2 }, LinkRule::Cut { kind: None }));
    for _ in 0..10 {
        sleep(Duration::from_secs(1)).await;
    }
    let probed = |node: NodeId, peer: NodeId| mesh.link_measurements(node).into_iter().find(|link| link.peer == peer);
    let one = probed(N1, N2).unwrap();
    let two_of_one = probed(N2, N1).unwrap();
    assert!(one.last_received.is_some() && two_of_one.last_received.is_none(), "{one:?} {two_of_one:?}");
    assert_eq!((one.lost_from.lost, one.lost_to.lost), (0, one.lost_to.total));
    // Node 3 was never attached.
    assert_eq!(probed(N1, N3).map(|link| link.last_received), Some(None));
    assert!(two.incoming.try_recv().is_err() && (1..=2).all(|id| mesh.totals_of(NodeId(id)).is_empty()));

    mesh.set_rules(rules(4_000));
    for _ in 0..3 {
        sleep(Duration::from_secs(1)).await;
    }
    let healed = probed(N2, N1).unwrap();
    assert_eq!(healed.round_trip, Some(ClusterDuration::from_millis(8)), "{healed:?}");
}
