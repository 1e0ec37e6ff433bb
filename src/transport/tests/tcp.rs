//! Tests of the TCP transport over loopback: delivery, refusals and the alarms that they raise.
#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

use std::collections::BTreeMap;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};

use bytes::Bytes;

use crate::raft::message::InstallSnapshot;
use crate::raft::{
    Configuration, Digest, Envelope, Epoch, Index, LogPosition, MemberChange, Message, MessageKind, NodeId,
    SnapshotMeta, Term,
};
use crate::storage::peer_stores::PeerStores;
use crate::support::mutants;
use crate::support::node_dirs::{copy, created_dir};
use crate::support::wait::until_async;
use crate::support::wire::{
    AddressBook, Endpoint, MemoryPeers, N1, N2, N3, envelope, handshake_as, hello, spec, store, wait_for_delivery,
};
use crate::transport::faults::{LinkRule, Links, Rules};
use crate::transport::net::{Net as _, Tcp};
use crate::transport::tcp::handshake::{HandshakeError, PeerHello, PeerRefusal, VERSIONS};
use crate::transport::tcp::introduction::{check_bootstrap, request_cluster_id};
use crate::transport::tcp::{KnownPeer, KnownPeers, QUEUE_BYTES_MAX, QUEUE_MESSAGES_MAX, TcpSpec, open};
use crate::util::sync::lock;

type Ids = Vec<(NodeId, u64)>;

fn ids(received: &[Envelope]) -> Ids {
    received.iter().map(|envelope| (envelope.from, envelope.number)).collect()
}

async fn three_connected_nodes() -> (AddressBook, Endpoint, Endpoint, Endpoint) {
    let book = AddressBook::default();
    let one = Endpoint::plain(&book, N1).await;
    let two = Endpoint::plain(&book, N2).await;
    let three = Endpoint::plain(&book, N3).await;
    for endpoint in [&one, &two, &three] {
        until_async("all are connected", || endpoint.peers.view().iter().all(|peer| peer.connected && peer.inbound))
            .await;
    }
    (book, one, two, three)
}

#[tokio::test]
async fn three_nodes_exchange_messages_in_order() {
    let (_book, mut one, mut two, mut three) = three_connected_nodes().await;
    for _ in 0..100 {
        one.send_to(N2);
        three.send_to(N2);
        two.send_to(N1);
    }
    let mut at_two = Vec::new();
    let mut at_one = Vec::new();
    until_async("all arrive", || {
        at_two.extend(ids(&two.take_received()));
        at_one.extend(ids(&one.take_received()));
        at_two.len() == 200 && at_one.len() == 100
    })
    .await;
    let from =
        |node, received: &Ids| received.iter().filter(|(from, _)| *from == node).map(|(_, n)| *n).collect::<Vec<_>>();
    let expected: Vec<_> = (1..=100).collect();
    assert_eq!(from(N1, &at_two), expected);
    assert_eq!(from(N3, &at_two), expected);
    assert_eq!(from(N2, &at_one), expected);
    assert!(three.take_received().is_empty());
    assert!(one.peers.alarms().is_empty(), "{:?}", one.peers.alarms());
    let view = one.peers.view();
    assert!(view.iter().all(|peer| peer.bytes_out > 0 && peer.bytes_in > 0));
    // A wildcard control address is replaced by the peer's actual host.
    assert!(
        view.iter().all(|peer| peer.control == Some(format!("127.0.0.1:{}", 7_000 + peer.id.0))
            || peer.control == Some(format!("{}:{}", peer.id, 7_000 + peer.id.0))),
        "{view:?}"
    );
}

#[tokio::test]
async fn no_handshake_completes_before_node_attaches_to_transport() {
    let book = AddressBook::default();
    let mut one = Endpoint::plain(&book, N1).await;
    let peers = open(spec(book.clone(), N2)).await.unwrap();
    book.put("n2", peers.address());
    until_async("a connection attempt times out", || {
        one.peers.view()[0].connect_error.as_deref().is_some_and(|error| error.contains("no response"))
    })
    .await;
    assert!(!one.is_connected(N2));
    let link = peers.attach(Epoch(1), store(N2));
    let mut two = Endpoint { node: N2, epoch: Epoch(1), peers, link, number: 0 };
    wait_for_delivery(&mut one, &mut two).await;
}

#[tokio::test]
async fn restarted_peer_is_reconnected() {
    let (book, mut one, mut two, three) = three_connected_nodes().await;
    drop(three);
    until_async("n3 is disconnected", || !one.is_connected(N3)).await;
    wait_for_delivery(&mut one, &mut two).await;
    assert!(one.peers.alarms().is_empty(), "an absent peer should raise no alarm: {:?}", one.peers.alarms());
    let mut restarted = Endpoint::plain(&book, N3).await;
    assert!(one.peers.view().iter().any(|peer| peer.id == N3 && peer.connect_error.is_some()));
    restarted.reattach(2, store(N3));
    wait_for_delivery(&mut one, &mut restarted).await;
    wait_for_delivery(&mut restarted, &mut one).await;
    assert!(one.peers.alarms().is_empty(), "{:?}", one.peers.alarms());
}

#[tokio::test]
async fn detaching_node_closes_its_inbox_and_connections() {
    let (_book, mut one, mut two, _three) = three_connected_nodes().await;
    two.peers.detach();
    until_async("the link ends", || {
        matches!(two.link.incoming.try_recv(), Err(tokio::sync::mpsc::error::TryRecvError::Disconnected))
    })
    .await;
    until_async("both connections with n2 are closed", || {
        one.peers.view().iter().any(|peer| peer.id == N2 && !peer.connected && !peer.inbound)
    })
    .await;
    two.reattach(2, store(N2));
    wait_for_delivery(&mut one, &mut two).await;
}

#[tokio::test]
async fn send_queue_to_unreachable_peer_is_bounded() {
    let book = AddressBook::default();
    let mut one = Endpoint::plain(&book, N1).await;
    let mut two = Endpoint::plain(&book, N2).await;
    wait_for_delivery(&mut one, &mut two).await;
    let queued = |endpoint: &Endpoint| {
        endpoint.peers.view().iter().find(|peer| peer.id == N3).map(|peer| (peer.queued, peer.dropped))
    };
    let sent = QUEUE_MESSAGES_MAX as u64 + 1_000;
    let started = Instant::now();
    for number in 0..sent {
        one.link.send(envelope(N1, N3, Epoch(1), number));
    }
    until_async("all are queued or dropped", || {
        queued(&one).is_some_and(|(queued, dropped)| queued as u64 + dropped.by_queue == sent)
    })
    .await;
    assert_eq!(queued(&one).unwrap().0, QUEUE_MESSAGES_MAX);
    assert!(started.elapsed() < Duration::from_secs(20), "the node was held up");
    two.take_received();
    wait_for_delivery(&mut one, &mut two).await;
    // Let the messages queued for n3 go stale before n3 starts. They must be dropped, while new
    // messages get through.
    tokio::time::sleep(Duration::from_millis(2_100)).await;
    let mut three = Endpoint::plain(&book, N3).await;
    until_async("n3 receives a message", || {
        one.send_to(N3);
        !three.take_received().is_empty()
    })
    .await;
    assert_eq!(queued(&one).unwrap().1.by_age, QUEUE_MESSAGES_MAX as u64);
}

#[tokio::test]
async fn peer_send_queue_is_bounded_in_bytes() {
    let book = AddressBook::default();
    let one = Endpoint::plain(&book, N1).await;
    let last = LogPosition::new(1, 1);
    let chain = Digest(0);
    let digest = Digest(0);
    let checksum = Digest(0);
    let configuration = Configuration::first(3);
    let meta = SnapshotMeta { last, chain, configuration, proposed_at_us: 0, digest, size_bytes: 1 << 30, checksum };
    let chunk = Bytes::from(vec![0; 1 << 20]);
    let piece = InstallSnapshot { meta, offset: 0, chunk, stream: 1, round: 1, your_epoch: Epoch(1) };
    for number in 0..40 {
        let message = Message::InstallSnapshot(piece.clone());
        let envelope = Envelope { from: N1, to: N3, epoch: Epoch(1), number, term: Term(1), message };
        one.link.send(envelope);
    }
    let view = || one.peers.view().into_iter().find(|peer| peer.id == N3).unwrap();
    until_async("all are queued or dropped", || view().queued as u64 + view().dropped.by_queue == 40).await;
    assert_eq!(view().queued as u64, QUEUE_BYTES_MAX / (1 << 20) - 1);
}

/// Asserts that no message passes between two nodes, and that each raises the given alarm.
async fn assert_refused(one: &mut Endpoint, first_alarm: &str, two: &mut Endpoint, second_alarm: &str) {
    let first = one.node;
    let second = two.node;
    until_async(first_alarm, || {
        one.send_to(second);
        one.has_alarm(first_alarm)
    })
    .await;
    until_async(second_alarm, || {
        two.send_to(first);
        two.has_alarm(second_alarm)
    })
    .await;
    assert!(one.take_received().is_empty() && two.take_received().is_empty(), "a message got through");
    assert!(!one.is_connected(second) && !two.is_connected(first));
}

#[tokio::test]
async fn node_of_other_cluster_is_refused() {
    mutants::activate_from_env();
    let book = AddressBook::default();
    let mut one = Endpoint::plain(&book, N1).await;
    let mut two = Endpoint::open(&book, TcpSpec { cluster: 78, ..spec(book.clone(), N2) }).await;
    assert_refused(&mut one, "belongs to another cluster", &mut two, "belongs to another cluster").await;
}

#[tokio::test]
async fn peer_whose_store_id_changed_is_refused() {
    mutants::activate_from_env();
    let book = AddressBook::default();
    let peer_records = Arc::new(MemoryPeers::default());
    peer_records.remember(&KnownPeer { node: N2, store: 5, control: String::new(), incarnation: None }).unwrap();
    let mut one = Endpoint::open(&book, TcpSpec { peer_records, ..spec(book.clone(), N1) }).await;
    let mut two = Endpoint::plain(&book, N2).await;
    assert_refused(
        &mut one,
        "has a different store than before",
        &mut two,
        "has a different store on record for this node",
    )
    .await;
    two.reattach(2, 5);
    wait_for_delivery(&mut two, &mut one).await;
    wait_for_delivery(&mut one, &mut two).await;
    assert!(one.peers.alarms().is_empty(), "{:?}", one.peers.alarms());
}

#[tokio::test]
async fn recorded_peer_identities_survive_restart() {
    let book = AddressBook::default();
    let dir = tempfile::tempdir().unwrap();
    let persistent_spec = || {
        let peer_records = Arc::new(PeerStores::open(dir.path()).unwrap());
        TcpSpec { peer_records, ..spec(book.clone(), N1) }
    };
    let mut two = Endpoint::plain(&book, N2).await;
    let mut one = Endpoint::open(&book, persistent_spec()).await;
    wait_for_delivery(&mut one, &mut two).await;
    drop(one);
    let mode = dir.path().join("peers").metadata().unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o600);
    drop(two);

    let mut one = Endpoint::open(&book, persistent_spec()).await;
    let control = one.peers.view().into_iter().find(|peer| peer.id == N2).unwrap().control;
    assert!(control.is_some_and(|control| control.ends_with(":7002")), "the address should be loaded from disk");
    let mut two = Endpoint::plain(&book, N2).await;
    two.reattach(2, 5);
    assert_refused(
        &mut one,
        "has a different store than before",
        &mut two,
        "has a different store on record for this node",
    )
    .await;
}

#[tokio::test]
async fn peer_with_unexpected_node_id_is_refused() {
    let book = AddressBook::default();
    let mut one = Endpoint::plain(&book, N1).await;
    let three = Endpoint::plain(&book, N3).await;
    book.put("n2", three.peers.address());
    until_async("n1 raises an alarm", || {
        one.send_to(N2);
        one.has_alarm("n3 is at n2, where n2 is expected")
    })
    .await;
    assert!(!one.is_connected(N2));
}

#[tokio::test]
async fn non_member_connection_is_refused_and_raises_alarms() {
    let book = AddressBook::default();
    let n9 = NodeId(9);
    let mut one = Endpoint::plain(&book, N1).await;
    let mut nine = Endpoint::open(&book, spec(book.clone(), n9)).await;
    until_async("n1 raises an alarm", || one.has_alarm("n9 at 127.0.0.1")).await;
    until_async("n9 raises an alarm", || nine.has_alarm("does not recognize this node as a member")).await;
    nine.send_to(N1);
    assert!(one.take_received().is_empty());
}

#[tokio::test]
async fn two_processes_with_same_identity_are_refused_until_restart() {
    let book = AddressBook::default();
    let mut one = Endpoint::plain(&book, N1).await;
    let mut two = Endpoint::plain(&book, N2).await;
    wait_for_delivery(&mut two, &mut one).await;
    wait_for_delivery(&mut one, &mut two).await;
    // Start a copy of the data directory elsewhere, with the same store id and epoch.
    let other_book = AddressBook::default();
    other_book.put("n1", one.peers.address());
    let mut copy = Endpoint::plain(&other_book, N2).await;
    until_async("n1 raises an alarm", || one.has_alarm("two processes are running as n2")).await;
    one.take_received();
    until_async("n2 raises an alarm", || {
        two.send_to(N1);
        two.has_alarm("two processes with the identity of this node")
    })
    .await;
    until_async("the copy raises an alarm", || {
        copy.send_to(N1);
        copy.has_alarm("two processes with the identity of this node")
    })
    .await;
    until_async("n1 disconnects from n2", || !one.is_connected(N2)).await;
    assert!(one.take_received().is_empty());

    two.reattach(2, store(N2));
    wait_for_delivery(&mut two, &mut one).await;
    wait_for_delivery(&mut one, &mut two).await;
    assert!(!one.has_alarm("two processes"));
    copy.reattach(1, store(N2));
    until_async("the copy is old", || copy.has_alarm("has already seen epoch 2 of this node")).await;
    until_async("n1 reports the old copy", || one.has_alarm("an older copy of its data directory")).await;
    copy.send_to(N1);
    wait_for_delivery(&mut two, &mut one).await;
}

#[tokio::test]
async fn second_process_is_named_by_its_address_and_the_member_is_not_blamed() {
    let book = AddressBook::default();
    let mut one = Endpoint::plain(&book, N1).await;
    let mut two = Endpoint::start(&book, spec(book.clone(), N2), Epoch(2)).await;
    wait_for_delivery(&mut two, &mut one).await;
    wait_for_delivery(&mut one, &mut two).await;
    let other_book = AddressBook::default();
    other_book.put("n1", one.peers.address());
    for (epoch, store, flaw) in [(1, 5, "different data directory"), (1, store(N2), "older copy")] {
        let twin = open(spec(other_book.clone(), N2)).await.unwrap();
        let _link = twin.attach(Epoch(epoch), store);
        let named = format!("a second process at {} uses the id n2", twin.address());
        until_async(flaw, || {
            assert!(one.peers.problems().iter().all(|it| it.about.is_none()), "{:?}", one.peers.problems());
            one.peers.alarms().iter().any(|alarm| alarm.contains(&named) && alarm.contains(flaw))
        })
        .await;
    }
    assert!(check_bootstrap(&other_book, None, N2, "0.0.0.0:7009", "n1").await.is_some());
    until_async("the first start is named", || one.has_alarm("a second process at 127.0.0.1:7009 ")).await;
    assert!(request_cluster_id(&other_book, None, N2, "127.0.0.9:7001", "n1").await.is_err());
    until_async("the joining node is named", || one.has_alarm("a second process at 127.0.0.9:7001 ")).await;
    wait_for_delivery(&mut two, &mut one).await;

    // A restart of the member does not turn the refusals against it, and they soon expire.
    drop(two);
    until_async("n2 is gone", || !one.is_connected(N2)).await;
    assert!(one.peers.problems().iter().all(|it| it.about.is_none()), "{:?}", one.peers.problems());
    tokio::time::pause();
    tokio::time::advance(Duration::from_secs(21)).await;
    assert_eq!(one.peers.alarms(), [""; 0]);
}

/// Starts a node on the given data directory, which increments its epoch (start count).
async fn start_on_dir(book: &AddressBook, dir: &Path, node: NodeId) -> Endpoint {
    static OPENED: Mutex<BTreeMap<PathBuf, Weak<PeerStores>>> = Mutex::new(BTreeMap::new());

    // A dropped endpoint may still be saving its records. For real nodes, the directory's lock prevents that.
    let earlier = lock(&OPENED).remove(dir).unwrap_or_default();
    until_async("the earlier run has ended", || earlier.strong_count() == 0).await;
    let known = Arc::new(PeerStores::open(dir).unwrap());
    lock(&OPENED).insert(dir.to_owned(), Arc::downgrade(&known));

    let epoch = known.incarnations().last().map_or(Epoch(1), |incarnation| incarnation.epoch.next());
    known.record_incarnation(epoch).unwrap();
    Endpoint::start(book, TcpSpec { peer_records: known, ..spec(book.clone(), node) }, epoch).await
}

#[tokio::test]
async fn node_restored_from_old_backup_stays_refused_across_restarts() {
    let book = AddressBook::default();
    let root = tempfile::tempdir().unwrap();
    let [first, second, backup] = ["one", "two", "backup"].map(|name| created_dir(root.path().join(name)));
    let mut two = start_on_dir(&book, &second, N2).await;
    let mut one = start_on_dir(&book, &first, N1).await;
    wait_for_delivery(&mut two, &mut one).await;
    wait_for_delivery(&mut one, &mut two).await;
    drop(two);
    copy(&second, &backup);
    let mut two = start_on_dir(&book, &second, N2).await;
    wait_for_delivery(&mut two, &mut one).await;
    wait_for_delivery(&mut one, &mut two).await;
    drop(two);

    for start in 2..5 {
        drop(one);
        one = start_on_dir(&book, &first, N1).await;
        let mut restored = start_on_dir(&book, &backup, N2).await;
        assert_eq!(restored.epoch, Epoch(start));
        assert_refused(
            &mut one,
            "an older copy of its data directory",
            &mut restored,
            "has already seen epoch 2 of this node",
        )
        .await;
        assert!(!one.has_alarm("two processes"), "only one process is running: {:?}", one.peers.alarms());
    }
    // The restarts have given the backup a higher epoch than the original data directory. The
    // original must still be accepted.
    let mut two = start_on_dir(&book, &second, N2).await;
    assert_eq!(two.epoch, Epoch(3));
    wait_for_delivery(&mut two, &mut one).await;
    wait_for_delivery(&mut one, &mut two).await;
}

#[tokio::test]
async fn node_on_copied_data_directory_cannot_replace_running_node() {
    let book = AddressBook::default();
    let root = tempfile::tempdir().unwrap();
    let [first, second, copied] = ["one", "two", "copy"].map(|name| created_dir(root.path().join(name)));
    let mut two = start_on_dir(&book, &second, N2).await;
    let mut one = start_on_dir(&book, &first, N1).await;
    wait_for_delivery(&mut two, &mut one).await;
    wait_for_delivery(&mut one, &mut two).await;
    copy(&second, &copied);
    let other_book = AddressBook::default();
    other_book.put("n1", one.peers.address());
    let clone = start_on_dir(&other_book, &copied, N2).await;
    assert_eq!(clone.epoch, Epoch(2));
    until_async("n1 reports the duplicate", || {
        two.send_to(N1);
        one.has_alarm("two processes are running as n2")
    })
    .await;
    drop(clone);
    drop(two);
    let mut two = start_on_dir(&book, &second, N2).await;
    wait_for_delivery(&mut two, &mut one).await;
    wait_for_delivery(&mut one, &mut two).await;
    assert!(!one.has_alarm("two processes"));
}

#[tokio::test]
async fn setting_and_version_mismatches_raise_alarms() {
    let book = AddressBook::default();
    let settings_with_pace =
        |pace: &str| vec![("--pace".to_owned(), pace.to_owned()), ("--same".to_owned(), "1".to_owned())];
    let mut one =
        Endpoint::open(&book, TcpSpec { settings: settings_with_pace("real"), ..spec(book.clone(), N1) }).await;
    let release = "0.2.0".to_owned();
    let mut two =
        Endpoint::open(&book, TcpSpec { settings: settings_with_pace("1/10"), release, ..spec(book.clone(), N2) })
            .await;
    wait_for_delivery(&mut two, &mut one).await;
    wait_for_delivery(&mut one, &mut two).await;
    let alarm = "n2 runs with --pace 1/10, this node with real: use the same value on all nodes";
    assert_eq!(one.peers.alarms(), [alarm]);
    tokio::time::pause();
    tokio::time::advance(Duration::from_hours(25)).await;
    tokio::time::resume();
    until_async("the upgrade takes too long", || {
        one.has_alarm("n2 has run version 0.2.0 for more than a day") && one.has_alarm("finish the upgrade")
    })
    .await;
}

#[tokio::test]
async fn restarted_peer_replaces_its_old_connection_immediately() {
    let (_book, mut one, mut two, _three) = three_connected_nodes().await;
    wait_for_delivery(&mut two, &mut one).await;
    let started = Instant::now();
    two.reattach(2, store(N2));
    until_async("a message of the new incarnation arrives", || {
        two.send_to(N1);
        one.take_received().iter().any(|envelope| envelope.epoch == Epoch(2))
    })
    .await;
    wait_for_delivery(&mut one, &mut two).await;
    assert!(started.elapsed() < Duration::from_secs(20));
    assert!(one.peers.alarms().is_empty(), "{:?}", one.peers.alarms());
}

fn rules_with(links: Links, rule: LinkRule) -> Rules {
    let mut rules = Rules::new([N1, N2, N3], 0);
    rules.set(links, rule);
    rules
}

const ONE_TO_TWO: Links = Links::One { from: N1, to: N2 };

#[tokio::test]
async fn cutting_one_direction_leaves_the_other_working() {
    for cut_at_the_receiver in [false, true] {
        let (_book, mut one, mut two, _three) = three_connected_nodes().await;
        let cut = if cut_at_the_receiver { &two } else { &one };
        cut.peers.set_rules(rules_with(ONE_TO_TWO, LinkRule::Cut { kind: None }));
        for _ in 0..10 {
            one.send_to(N2);
        }
        let mut drops = 0;
        let cut_peers = if cut_at_the_receiver { two.peers.clone() } else { one.peers.clone() };
        until_async("all are dropped, and counted where the cut is known", || {
            drops += cut_peers
                .take_drops()
                .iter()
                .map(|drop| {
                    assert_eq!((drop.0, drop.1, drop.2), (N1, N2, MessageKind::RequestVote));
                    drop.3
                })
                .sum::<u64>();
            drops == 10
        })
        .await;
        wait_for_delivery(&mut two, &mut one).await;
        assert!(two.take_received().is_empty());
        cut_peers.set_rules(Rules::new([N1, N2, N3], 0));
        wait_for_delivery(&mut one, &mut two).await;
    }
}

#[tokio::test]
async fn link_cut_can_target_one_message_kind() {
    let (_book, mut one, mut two, _three) = three_connected_nodes().await;
    one.peers.set_rules(rules_with(ONE_TO_TWO, LinkRule::Cut { kind: Some(MessageKind::RequestVote) }));
    one.send_to(N2);
    let message = Message::RequestVoteReply { granted: true };
    let other = Envelope { message, ..envelope(N1, N2, Epoch(1), 500) };
    one.link.send(other);
    let mut received = Vec::new();
    until_async("the other kind arrives", || {
        received.extend(two.take_received());
        !received.is_empty()
    })
    .await;
    assert_eq!(ids(&received), [(N1, 500)]);
    assert_eq!(one.peers.take_drops(), [(N1, N2, MessageKind::RequestVote, 1)]);
}

#[tokio::test]
async fn delay_and_duplication_faults_apply_over_tcp() {
    let (_book, mut one, mut two, _three) = three_connected_nodes().await;
    let mut rules = rules_with(ONE_TO_TWO, LinkRule::Delay { delay_us: 300_000, jitter_us: 0 });
    rules.set(ONE_TO_TWO, LinkRule::Duplicate { per_million: 1_000_000 });
    one.peers.set_rules(rules);
    let started = Instant::now();
    one.send_to(N2);
    let mut received = Vec::new();
    until_async("both arrive", || {
        received.extend(two.take_received());
        received.len() == 2
    })
    .await;
    assert!(started.elapsed() >= Duration::from_millis(300));
    assert_eq!(ids(&received), [(N1, 1), (N1, 1)]);
}

#[tokio::test]
async fn port_in_use_error_suggests_remedy() {
    let book = AddressBook::default();
    let one = Endpoint::plain(&book, N1).await;
    let listen = one.peers.address().to_string();
    let error = open(TcpSpec { listen, ..spec(book, N2) }).await.unwrap_err();
    assert!(error.to_string().contains("choose a free port with --listen"), "{error}");
}

const N4: NodeId = NodeId(4);

/// Returns the three-node configuration with `changes` applied, as stored at log index `index`.
fn changed(index: u64, changes: &[MemberChange]) -> Configuration {
    let next = Configuration::first(3).changed(changes).unwrap();
    next.after_joint().at(Index(index))
}

fn add_four() -> MemberChange {
    MemberChange::Add { node: N4, address: "n4".to_owned() }
}

/// Starts a node with no `--peers`, as when it joins a cluster.
async fn joining_node(book: &AddressBook) -> Endpoint {
    Endpoint::open(book, TcpSpec { peers: BTreeMap::new(), ..spec(book.clone(), N4) }).await
}

#[tokio::test]
async fn added_node_connects_to_members_lacking_the_new_configuration() {
    let (book, mut one, mut two, _three) = three_connected_nodes().await;
    let mut four = joining_node(&book).await;
    let four_members = changed(7, &[add_four()]);
    // Only n1, the leader, has the configuration that adds n4. n2 has not received it yet.
    one.peers.apply_configuration(&four_members);
    wait_for_delivery(&mut one, &mut four).await;
    wait_for_delivery(&mut four, &mut one).await;
    four.peers.apply_configuration(&four_members);
    // n4 has learned the address of n2 from n1.
    wait_for_delivery(&mut four, &mut two).await;
    wait_for_delivery(&mut two, &mut four).await;
    two.peers.apply_configuration(&four_members);
    wait_for_delivery(&mut four, &mut two).await;
    assert!(one.peers.alarms().is_empty() && two.peers.alarms().is_empty(), "{:?}", two.peers.alarms());
}

#[tokio::test]
async fn node_outside_configuration_is_refused() {
    let (book, mut one, _two, _three) = three_connected_nodes().await;
    one.peers.apply_configuration(&Configuration::first(3));
    let mut stranger = Endpoint::open(&book, spec(book.clone(), N4)).await;
    stranger.peers.apply_configuration(&Configuration::first(3));
    until_async("n1 raises an alarm", || {
        stranger.send_to(N1);
        one.has_alarm("n4 at") && one.has_alarm("is not a member")
    })
    .await;
    assert!(one.take_received().iter().all(|envelope| envelope.from != N4));
}

#[tokio::test]
async fn removed_member_can_still_connect_to_peers() {
    let without_three = changed(9, &[MemberChange::Remove(N3)]);
    // The removed node may have the removal entry in its log without knowing that the entry is
    // committed.
    for configuration_of_removed in [Configuration::first(3), without_three.clone()] {
        let (book, mut one, two, mut three) = three_connected_nodes().await;
        one.peers.apply_configuration(&without_three);
        wait_for_delivery(&mut one, &mut three).await;
        drop((one, two));
        // Restart n1 without n3 among its peers, as if it had long since forgotten n3.
        let peers = [N1, N2].map(|id| (id, id.to_string())).into();
        let mut one = Endpoint::start(&book, TcpSpec { peers, ..spec(book.clone(), N1) }, Epoch(2)).await;
        one.peers.apply_configuration(&without_three);
        three.peers.apply_configuration(&configuration_of_removed);
        wait_for_delivery(&mut three, &mut one).await;
        wait_for_delivery(&mut one, &mut three).await;
    }
}

#[tokio::test]
async fn peer_of_an_older_protocol_is_refused_with_advice() {
    let one = Endpoint::plain(&AddressBook::default(), N1).await;
    let address = one.peers.address().to_string();
    let connect = async |newest| {
        let wire = Tcp.dial(&address).await.unwrap();
        handshake_as(wire, PeerHello { versions: (1, newest), ..hello(N2, N1) }).await.map(drop)
    };
    for newest in 1..7 {
        let refused = connect(newest).await;
        let expected = PeerRefusal::Version { supported: VERSIONS };
        assert!(matches!(&refused, Err(HandshakeError::RefusedThere(refusal)) if *refusal == expected), "{refused:?}");
    }
    until_async("n1 raises an alarm", || one.has_alarm("run the same release")).await;
    assert!(connect(7).await.is_ok(), "release 0.8.0 should be accepted");
}

#[tokio::test]
async fn moved_node_is_dialed_at_new_address() {
    let (book, mut one, _two, three) = three_connected_nodes().await;
    drop(three);
    let moved = open(spec(book.clone(), N3)).await.unwrap();
    book.put("elsewhere", moved.address());
    let link = moved.attach(Epoch(2), store(N3));
    let mut three = Endpoint { node: N3, epoch: Epoch(2), peers: moved, link, number: 0 };
    one.peers.apply_configuration(&changed(5, &[MemberChange::Move { node: N3, address: "elsewhere".to_owned() }]));
    until_async("n3 is reached at its new address", || one.peers.address_of(N3).as_deref() == Some("elsewhere")).await;
    wait_for_delivery(&mut one, &mut three).await;
}

#[tokio::test]
async fn probes_detect_cut_links() {
    let (_book, one, two, three) = three_connected_nodes().await;
    let link =
        |endpoint: &Endpoint, peer| endpoint.peers.link_measurements().into_iter().find(|link| link.peer == peer);
    let is_measured = |endpoint: &Endpoint, peer| link(endpoint, peer).is_some_and(|link| link.round_trip.is_some());
    until_async("all are measured", || is_measured(&one, N2) && is_measured(&two, N1) && is_measured(&three, N1)).await;
    let clock = link(&one, N2).unwrap().clock.unwrap();
    assert!(clock.ahead_us.unsigned_abs() <= clock.error_us + 100_000, "both nodes share one clock: {clock:?}");

    // Cut the link only in the receiver's fault rules. The sender's rules are unchanged.
    two.peers.set_rules(rules_with(Links::One { from: N1, to: N2 }, LinkRule::Cut { kind: None }));
    until_async("n1 learns of the loss", || link(&one, N2).unwrap().lost_to.lost >= 2).await;
    assert_eq!(link(&one, N2).unwrap().lost_from.lost, 0);
    assert!(link(&two, N1).unwrap().lost_from.lost >= 2);
}

#[tokio::test]
#[cfg(target_os = "linux")]
async fn dialer_tries_next_address_when_first_does_not_respond() {
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    // Make a listener that never responds, by filling its listen queue. Linux silently drops
    // connection attempts while that queue is full.
    let silent = socket.listen(0).unwrap();
    let _queued = std::net::TcpStream::connect(silent.local_addr().unwrap()).unwrap();
    let open = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let connecting = crate::transport::net::connect_any(vec![silent.local_addr().unwrap(), open.local_addr().unwrap()]);
    let connected = tokio::time::timeout(Duration::from_mins(1), connecting).await.unwrap().unwrap();
    assert_eq!(connected.peer_addr().unwrap(), open.local_addr().unwrap());
}
