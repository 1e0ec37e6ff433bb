//! Tests of the peer transport in turmoil's virtual time, with crashes, partitions, held traffic
//! and stalled readers.
#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::time::{Instant, sleep};
use turmoil::net::{TcpListener, TcpStream};
use turmoil::{Builder, Sim};

use crate::model::lineage::Ancestry;
use crate::raft::{Epoch, NodeId};
use crate::support::turmoil_net::{Simulated, until};
use crate::support::wire::{MemoryPeers, N1, N2, N3, envelope, handshake_as, hello, spec, store};
use crate::transport::frame::frames;
use crate::transport::probes::LinkMeasurements;
use crate::transport::tcp::handshake::{HELLO_BYTES_MAX, Negotiated, PeerHello, PeerRefusal, VERSIONS, accept};
use crate::transport::tcp::{PeerFrame, PeerView, Pong, QUEUE_MESSAGES_MAX, TcpSpec, open};

pub(super) const PORT: &str = "0.0.0.0:7000";

/// The messages, alarms and connection states that a simulated node records for the test to
/// inspect.
#[derive(Default)]
pub(super) struct Observations {
    incarnations: AtomicU64,
    /// The epoch and number of each received message, by sender and in arrival order.
    pub(super) received: Mutex<BTreeMap<NodeId, Vec<(Epoch, u64)>>>,
    view: Mutex<Vec<PeerView>>,
    alarms: Mutex<Vec<String>>,
    probed: Mutex<Vec<LinkMeasurements>>,
}

impl Observations {
    fn count(&self, from: NodeId) -> usize {
        self.received.lock().unwrap().get(&from).map_or(0, Vec::len)
    }

    fn last(&self, from: NodeId) -> Option<(Epoch, u64)> {
        self.received.lock().unwrap().get(&from).and_then(|received| received.last().copied())
    }

    fn peer(&self, id: NodeId) -> Option<PeerView> {
        self.view.lock().unwrap().iter().find(|peer| peer.id == id).cloned()
    }

    fn probed(&self, peer: NodeId) -> Option<LinkMeasurements> {
        self.probed.lock().unwrap().iter().find(|link| link.peer == peer).copied()
    }

    fn is_connected(&self, id: NodeId) -> bool {
        self.peer(id).is_some_and(|peer| peer.connected)
    }

    fn has_alarm(&self, text: &str) -> bool {
        self.alarms.lock().unwrap().iter().any(|alarm| alarm.contains(text))
    }

    /// Asserts that each sender's messages arrived in order and without duplicates.
    fn assert_in_order(&self) {
        for (from, received) in self.received.lock().unwrap().iter() {
            assert!(received.windows(2).all(|two| two[0] < two[1]), "messages from {from} arrived out of order");
        }
    }
}

pub(super) fn simulation(seed: u64) -> Sim<'static> {
    Builder::new()
        .rng_seed(seed)
        .simulation_duration(Duration::from_mins(10))
        .tick_duration(Duration::from_millis(2))
        .min_message_latency(Duration::from_millis(1))
        .max_message_latency(Duration::from_millis(5))
        .build()
}

/// Adds a simulated node that sends a message to every node each `interval_ms` milliseconds.
pub(super) fn node(sim: &mut Sim<'static>, node: NodeId, interval_ms: u64) -> Arc<Observations> {
    let observations = Arc::new(Observations::default());
    let peer_records = Arc::new(MemoryPeers::default());
    let shared = Arc::clone(&observations);
    sim.host(node.to_string(), move || {
        let observations = Arc::clone(&observations);
        let peer_records = Arc::clone(&peer_records);
        async move {
            let epoch = Epoch(observations.incarnations.fetch_add(1, Relaxed) + 1);
            let peers = [N1, N2, N3].map(|id| (id, format!("{id}:7000"))).into();
            let listen = PORT.to_owned();
            let peers = open(TcpSpec { listen, peers, peer_records, ..spec(Simulated, node) }).await?;
            let mut link = peers.attach(epoch, store(node));
            for number in 1..=u64::MAX {
                sleep(Duration::from_millis(interval_ms)).await;
                for to in [N1, N2, N3] {
                    link.send(envelope(node, to, epoch, number));
                }
                while let Ok(envelope) = link.incoming.try_recv() {
                    let mut received = observations.received.lock().unwrap();
                    received.entry(envelope.from).or_default().push((envelope.epoch, envelope.number));
                }
                *observations.view.lock().unwrap() = peers.view();
                *observations.alarms.lock().unwrap() = peers.alarms();
                *observations.probed.lock().unwrap() = peers.link_measurements();
            }
            Ok(())
        }
    });
    shared
}

pub(super) fn run_for(sim: &mut Sim<'static>, seconds: u64) {
    let end = sim.elapsed() + Duration::from_secs(seconds);
    while sim.elapsed() < end {
        sim.step().unwrap();
    }
}

#[test]
fn crashed_node_reconnects_after_restart() {
    let mut sim = simulation(7);
    let [one, two, three] = [N1, N2, N3].map(|id| node(&mut sim, id, 20));
    until(&mut sim, 5, "messages arrive", || one.count(N2) > 0 && two.count(N1) > 0 && one.count(N3) > 0);
    for incarnation in 2..5 {
        sim.crash("n2");
        until(&mut sim, 7, "n2 is disconnected", || !one.is_connected(N2) && !three.is_connected(N2));
        let before = one.count(N3);
        until(&mut sim, 2, "n3 still reaches n1", || one.count(N3) > before + 20);
        sim.bounce("n2");
        let took = until(&mut sim, 10, "n2 reconnects", || {
            one.last(N2).is_some_and(|(epoch, _)| epoch == Epoch(incarnation)) && two.last(N1).is_some()
        });
        assert!(took < Duration::from_secs(7), "back-off is at most 5 s: {took:?}");
        until(&mut sim, 10, "n1 connects to n2", || one.is_connected(N2));
    }
    assert!(one.alarms.lock().unwrap().is_empty());
    one.assert_in_order();
    two.assert_in_order();
}

#[test]
fn connections_recover_after_partition() {
    let mut sim = simulation(7);
    let [one, two, three] = [N1, N2, N3].map(|id| node(&mut sim, id, 20));
    until(&mut sim, 5, "messages arrive", || one.count(N2) > 0 && two.count(N1) > 0 && three.count(N1) > 0);
    sim.partition("n1", "n2");
    let took = until(&mut sim, 20, "both notice", || !one.is_connected(N2) && !two.is_connected(N1));
    assert!(took < Duration::from_secs(8), "{took:?}");
    let before = two.count(N1);
    let at_three = three.count(N1);
    run_for(&mut sim, 10);
    assert_eq!(two.count(N1), before);
    assert!(three.count(N1) > at_three + 400, "n3 should not be delayed");
    sim.repair("n1", "n2");
    let took = until(&mut sim, 30, "the link recovers", || two.count(N1) > before && one.is_connected(N2));
    assert!(took < Duration::from_secs(10), "{took:?}");
    // Messages that were queued during the partition are dropped as stale.
    assert!(one.peer(N2).unwrap().dropped.by_age > 0);
    one.assert_in_order();
    two.assert_in_order();
}

#[test]
fn silent_connection_is_closed_and_its_late_data_ignored() {
    let mut sim = simulation(7);
    let [one, two, three] = [N1, N2, N3].map(|id| node(&mut sim, id, 20));
    until(&mut sim, 5, "messages arrive", || one.count(N2) > 0 && two.count(N1) > 0);
    sim.hold("n1", "n2");
    let took = until(&mut sim, 20, "the silence is noticed", || {
        !one.is_connected(N2) && !two.is_connected(N1) && !one.peer(N2).is_some_and(|peer| peer.inbound)
    });
    assert!(took > Duration::from_secs(3) && took < Duration::from_secs(8), "{took:?}");
    let before = two.count(N1);
    run_for(&mut sim, 3);
    assert_eq!(two.count(N1), before);
    sim.release("n1", "n2");
    until(&mut sim, 20, "the link recovers", || two.count(N1) > before + 10 && one.is_connected(N2));
    // The network has released the bytes that it held back. Their connection is closed by now, so
    // they must not show up as out-of-order messages.
    one.assert_in_order();
    two.assert_in_order();
    assert!(three.count(N1) > 100);
}

#[test]
#[ignore = "slow"]
fn peer_that_stops_reading_is_disconnected() {
    let mut sim = simulation(7);
    let one = node(&mut sim, N1, 1);
    let three = node(&mut sim, N3, 20);
    let opened = Arc::new(AtomicU64::new(0));
    let count = Arc::clone(&opened);
    sim.host("n2", move || {
        let count = Arc::clone(&count);
        async move {
            let listener = TcpListener::bind(PORT).await?;
            let mut silent = tokio::task::JoinSet::new();
            loop {
                let (stream, _) = listener.accept().await?;
                count.fetch_add(1, Relaxed);
                silent.spawn(async move {
                    let (mut reader, mut writer) = frames(Box::new(stream), HELLO_BYTES_MAX);
                    let ours = hello(N2, N2);
                    let result =
                        accept(&mut reader, &mut writer, ours, &Ancestry::default(), |_| Ok(()), async |_| Ok(()))
                            .await;
                    let Ok(Negotiated { seed, .. }) = result else { return };
                    writer.set_seed(seed);
                    // Keep sending pongs, but never read.
                    while writer.send(&Pong(0)).await.is_ok() {
                        sleep(Duration::from_secs(1)).await;
                    }
                });
            }
        }
    });
    until(&mut sim, 5, "n1 connects", || one.is_connected(N2));
    let took = until(&mut sim, 60, "n1 disconnects", || !one.is_connected(N2));
    assert!(took > Duration::from_secs(4), "{took:?}");
    let error = one.peer(N2).unwrap().connect_error.unwrap();
    assert!(error.contains("write timed out"), "{error}");
    run_for(&mut sim, 30);
    let view = one.peer(N2).unwrap();
    assert!(view.queued <= QUEUE_MESSAGES_MAX);
    assert!(view.dropped.by_queue > 0, "the full queue should drop messages");
    assert!(opened.load(Relaxed) > 1, "n2 should be dialed again");
    let received = three.count(N1);
    assert!(received > 1_000, "n3 should not be delayed: {received}");
    three.assert_in_order();
}

/// A range of protocol versions that are all newer than this build supports.
const NEWER: (u16, u16) = (VERSIONS.1 + 1, VERSIONS.1 + 7);

/// Adds a host that dials node 1 with these protocol versions and, if accepted, sends one message.
/// Returns the result of its handshake.
fn dialer(sim: &mut Sim<'static>, versions: (u16, u16)) -> Arc<Mutex<Option<Result<u16, String>>>> {
    let result = Arc::new(Mutex::new(None));
    let shared = Arc::clone(&result);
    sim.host("n2", move || {
        let result = Arc::clone(&result);
        async move {
            let wire = loop {
                match TcpStream::connect("n1:7000").await {
                    Ok(stream) => break Box::new(stream),
                    Err(_) => sleep(Duration::from_millis(100)).await,
                }
            };
            let metadata = bytes::Bytes::from_static(b"what version 2 adds");
            let handshake = handshake_as(wire, PeerHello { versions, metadata, ..hello(N2, N1) }).await;
            match handshake {
                Ok((_reader, mut writer, negotiated)) => {
                    *result.lock().unwrap() = Some(Ok(negotiated.version));
                    writer.send(&PeerFrame::Message(envelope(N2, N1, Epoch(1), 1))).await.map_err(io::Error::other)?;
                    sleep(Duration::from_mins(1)).await;
                }
                Err(error) => *result.lock().unwrap() = Some(Err(error.to_string())),
            }
            std::future::pending().await
        }
    });
    shared
}

#[test]
fn peer_on_newer_release_negotiates_common_protocol_version() {
    let mut sim = simulation(7);
    let one = node(&mut sim, N1, 20);
    let result = dialer(&mut sim, (1, 9));
    until(&mut sim, 5, "the message arrives", || one.count(N2) > 0);
    assert_eq!(*result.lock().unwrap(), Some(Ok(VERSIONS.1)));
}

#[test]
fn incoming_peer_with_incompatible_version_is_refused() {
    let mut sim = simulation(7);
    let one = node(&mut sim, N1, 20);
    let result = dialer(&mut sim, NEWER);
    until(&mut sim, 5, "the handshake ends", || result.lock().unwrap().is_some());
    let refusal = PeerRefusal::Version { supported: VERSIONS };
    assert_eq!(*result.lock().unwrap(), Some(Err(format!("refused by the peer: {refusal:?}"))));
    until(&mut sim, 5, "n1 raises an alarm", || one.has_alarm("run the same release"));
    assert_eq!(one.count(N2), 0);
}

#[test]
fn alarm_is_raised_when_dialed_peer_has_incompatible_version() {
    let mut sim = simulation(7);
    let one = node(&mut sim, N1, 20);
    sim.host("n2", || async {
        let listener = TcpListener::bind(PORT).await?;
        loop {
            let (stream, _) = listener.accept().await?;
            let (mut reader, mut writer) = frames(Box::new(stream), HELLO_BYTES_MAX);
            let ours = PeerHello { versions: NEWER, ..hello(N2, N2) };
            let result =
                accept(&mut reader, &mut writer, ours, &Ancestry::default(), |_| Ok(()), async |_| Ok(())).await;
            assert!(result.is_err());
        }
    });
    until(&mut sim, 5, "n1 raises an alarm", || one.has_alarm("speaks another version of the peer protocol"));
    assert!(!one.is_connected(N2));
}

#[test]
fn handshake_with_silent_peer_times_out() {
    let mut sim = simulation(7);
    let one = node(&mut sim, N1, 20);
    let closed = Arc::new(Mutex::new(None));
    let shared = Arc::clone(&closed);
    sim.host("n2", move || {
        let closed = Arc::clone(&closed);
        async move {
            let listener = TcpListener::bind(PORT).await?;
            let (mut stream, _) = listener.accept().await?;
            let started = Instant::now();
            let mut received = Vec::new();
            let _ = tokio::io::AsyncReadExt::read_to_end(&mut stream, &mut received).await;
            *closed.lock().unwrap() = Some((started.elapsed(), received.len()));
            std::future::pending().await
        }
    });
    until(&mut sim, 10, "n1 closes the connection", || shared.lock().unwrap().is_some());
    let (took, bytes) = shared.lock().unwrap().unwrap();
    assert!(took < Duration::from_millis(2_500) && bytes <= HELLO_BYTES_MAX + 4, "{took:?}, {bytes} bytes");
    until(&mut sim, 5, "n1 reports the error", || one.peer(N2).is_some_and(|peer| peer.connect_error.is_some()));
}

#[test]
fn probes_detect_only_the_partitioned_link() {
    let mut sim = simulation(7);
    let [one, two, three] = [N1, N2, N3].map(|id| node(&mut sim, id, 50));
    let lost = |observations: &Observations, peer| observations.probed(peer).map_or(0, |link| link.lost_from.lost);
    let is_measured = |observations: &Observations| {
        [N1, N2, N3].iter().filter_map(|id| observations.probed(*id)?.round_trip).count() == 2
    };
    until(&mut sim, 30, "all are measured", || {
        [&one, &two, &three].into_iter().all(|observations| is_measured(observations))
    });
    let before = (lost(&one, N3), lost(&two, N3));
    sim.partition("n1", "n2");
    until(&mut sim, 30, "both nodes see lost probes", || lost(&one, N2) >= 5 && lost(&two, N1) >= 5);
    assert_eq!((lost(&one, N3), lost(&two, N3)), before);
    sim.repair("n1", "n2");
    let last_seen_us = one.probed(N2).unwrap().last_received;
    until(&mut sim, 30, "the link recovers", || one.probed(N2).unwrap().last_received > last_seen_us);
}
