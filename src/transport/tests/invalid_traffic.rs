//! Tests that invalid traffic on a peer port neither reaches the node nor locks out real peers.
#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use crate::raft::{Epoch, NodeId};
use crate::support::mutants;
use crate::support::wait::until_async;
use crate::support::wire::{AddressBook, Endpoint, N1, N2, N3, envelope, handshake_as, hello, wait_for_delivery};
use crate::transport::net::{Net as _, Tcp, Wire};
use crate::transport::tcp::handshake::{HELLO_BYTES_MAX, PeerHello};
use crate::transport::tcp::{FRAME_BYTES_MAX, HANDSHAKE_LIMITS, PeerFrame};

/// The first sequence number for messages that the node must reject. Valid messages have much lower
/// numbers.
const INVALID: u64 = 1 << 40;

/// The timeout for a connection to close. It is generous because the machine may be busy.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(30);

async fn dial(endpoint: &Endpoint) -> TcpStream {
    TcpStream::connect(endpoint.peers.address()).await.unwrap()
}

/// Waits for the other side to close the connection, and returns how long that took.
async fn wait_for_close(stream: &mut (impl AsyncRead + Unpin)) -> Duration {
    let started = Instant::now();
    let mut received = Vec::new();
    // Ignore the read's result, because a TCP reset also counts as a closed connection.
    let _ =
        timeout(CLOSE_TIMEOUT, stream.read_to_end(&mut received)).await.expect("the node should close the connection");
    started.elapsed()
}

/// Returns two nodes that are connected in both directions.
async fn connected_pair() -> (Endpoint, Endpoint) {
    let book = AddressBook::default();
    let mut one = Endpoint::plain(&book, N1).await;
    let mut two = Endpoint::plain(&book, N2).await;
    wait_for_delivery(&mut one, &mut two).await;
    wait_for_delivery(&mut two, &mut one).await;
    one.take_received();
    (one, two)
}

fn received_only_valid(endpoint: &mut Endpoint) -> bool {
    endpoint.take_received().iter().all(|envelope| envelope.number < INVALID)
}

/// Asserts that no invalid message was delivered, and that the two nodes still communicate.
async fn assert_unharmed(mut one: Endpoint, mut two: Endpoint) {
    assert!(received_only_valid(&mut one), "an invalid message was delivered");
    wait_for_delivery(&mut two, &mut one).await;
    wait_for_delivery(&mut one, &mut two).await;
}

#[tokio::test]
async fn garbage_on_peer_port_closes_connection() {
    let (one, two) = connected_pair().await;
    for seed in 0..50_u64 {
        let mut stream = dial(&one).await;
        let garbage: Vec<u8> = (0..5_000_u64).map(|offset| (offset.wrapping_mul(seed * 2 + 31) >> 3) as u8).collect();
        let _ = stream.write_all(&garbage).await;
        wait_for_close(&mut stream).await;
    }
    until_async("the failure is counted", || one.peers.listener().malformed > 0).await;
    assert_unharmed(one, two).await;
}

#[tokio::test]
async fn oversized_length_prefix_closes_connection() {
    mutants::activate_from_env();
    let (one, two) = connected_pair().await;
    for length in [HELLO_BYTES_MAX as u32 + 1, 1 << 20, u32::MAX] {
        let mut stream = dial(&one).await;
        stream.write_all(&length.to_be_bytes()).await.unwrap();
        wait_for_close(&mut stream).await;
    }
    until_async("all three connections are counted", || one.peers.listener().malformed >= 3).await;
    // After the handshake, the frame limit is higher but still enforced.
    let wire = Tcp.dial(&one.peers.address().to_string()).await.unwrap();
    let (mut raw, tapped) = tap(wire);
    let (mut reader, writer, _) = handshake_as(tapped, hello(N3, N1)).await.unwrap();
    raw.write(&(FRAME_BYTES_MAX as u32 + 1).to_be_bytes()).await;
    let frame = timeout(CLOSE_TIMEOUT, reader.next::<PeerFrame>()).await.expect("the node should close the connection");
    assert!(!matches!(frame, Ok(Some(_))));
    drop(writer);
    assert_unharmed(one, two).await;
}

#[tokio::test]
async fn truncated_handshake_leaves_peer_state_unchanged() {
    let (mut one, two) = connected_pair().await;
    let recording = record_handshake(&mut one, N3).await;
    let before = one.peers.view();
    for length in [0, 1, 3, 4, 11, 12, 40, recording.len() / 3] {
        let mut stream = dial(&one).await;
        stream.write_all(&recording[..length]).await.unwrap();
        drop(stream);
    }
    sleep(Duration::from_millis(200)).await;
    let summarize = |views: &[crate::transport::tcp::PeerView]| {
        views.iter().map(|view| (view.id, view.control.clone(), view.dropped)).collect::<Vec<_>>()
    };
    assert_eq!(summarize(&one.peers.view()), summarize(&before));
    assert!(one.peers.alarms().is_empty());
    assert_unharmed(one, two).await;
}

#[tokio::test]
async fn slow_handshake_times_out() {
    let (mut one, two) = connected_pair().await;
    let recording = record_handshake(&mut one, N3).await;
    let stream = dial(&one).await;
    let started = Instant::now();
    let (mut read, mut write) = stream.into_split();
    let slow = async {
        for byte in recording.iter().take(100) {
            if write.write_all(&[*byte]).await.is_err() {
                return;
            }
            sleep(Duration::from_millis(100)).await;
        }
        std::future::pending::<()>().await;
    };
    tokio::select! {
        _ = wait_for_close(&mut read) => {}
        () = slow => {}
    }
    let took = started.elapsed();
    assert!(took >= Duration::from_millis(1_900) && took < Duration::from_secs(9), "{took:?}");
    assert_unharmed(one, two).await;
}

#[tokio::test]
async fn wrong_checksum_closes_connection() {
    let (one, two) = connected_pair().await;
    let wire = Tcp.dial(&one.peers.address().to_string()).await.unwrap();
    let (mut reader, mut writer, negotiated) = handshake_as(wire, hello(N3, N1)).await.unwrap();
    let before = one.peers.listener().malformed;
    // Using a different seed produces a wrong checksum.
    writer.set_seed(negotiated.seed ^ 1);
    writer.send(&PeerFrame::Message(envelope(N3, N1, Epoch(1), INVALID))).await.unwrap();
    assert!(!matches!(
        timeout(CLOSE_TIMEOUT, reader.next::<PeerFrame>()).await.expect("the node should close the connection"),
        Ok(Some(_))
    ));
    until_async("the failure is counted", || one.peers.listener().malformed > before).await;
    assert_unharmed(one, two).await;
}

#[tokio::test]
async fn forged_message_closes_connection_and_is_counted() {
    let (one, two) = connected_pair().await;
    let forgeries = [
        envelope(N2, N1, Epoch(1), INVALID),
        envelope(N3, N2, Epoch(1), INVALID),
        envelope(N3, N1, Epoch(2), INVALID),
        envelope(N1, N1, Epoch(1), INVALID),
    ];
    for (count, forged) in (1..).zip(forgeries) {
        let wire = Tcp.dial(&one.peers.address().to_string()).await.unwrap();
        let (mut reader, mut writer, _) = handshake_as(wire, hello(N3, N1)).await.unwrap();
        writer.send(&PeerFrame::Message(forged)).await.unwrap();
        // Later messages on that connection are not delivered either.
        let _ = writer.send(&PeerFrame::Message(envelope(N3, N1, Epoch(1), INVALID + 1))).await;
        assert!(!matches!(
            timeout(CLOSE_TIMEOUT, reader.next::<PeerFrame>()).await.expect("the node should close the connection"),
            Ok(Some(_))
        ));
        until_async("the failure is counted", || {
            one.peers.view().iter().any(|peer| peer.id == N3 && peer.dropped.forged == count)
        })
        .await;
    }
    assert_unharmed(one, two).await;
}

#[tokio::test]
async fn replayed_traffic_is_rejected() {
    let (mut one, two) = connected_pair().await;
    let recording = record_handshake(&mut one, N3).await;
    for _ in 0..3 {
        let mut stream = dial(&one).await;
        let _ = stream.write_all(&recording).await;
        wait_for_close(&mut stream).await;
    }
    assert!(received_only_valid(&mut one));
    until_async("n1 raises an alarm", || one.has_alarm("replayed an old handshake of n3")).await;

    // Frames of an earlier connection are also rejected after a valid handshake.
    let wire = Tcp.dial(&one.peers.address().to_string()).await.unwrap();
    let (_, _, earlier) = handshake_as(wire, hello(N3, N1)).await.unwrap();
    let wire = Tcp.dial(&one.peers.address().to_string()).await.unwrap();
    let (mut reader, mut writer, _) = handshake_as(wire, hello(N3, N1)).await.unwrap();
    writer.set_seed(earlier.seed);
    writer.send(&PeerFrame::Message(envelope(N3, N1, Epoch(1), INVALID))).await.unwrap();
    assert!(!matches!(
        timeout(CLOSE_TIMEOUT, reader.next::<PeerFrame>()).await.expect("the node should close the connection"),
        Ok(Some(_))
    ));
    assert_unharmed(one, two).await;
}

#[tokio::test]
async fn repeated_handshake_failures_raise_one_alarm_per_cause() {
    let (one, two) = connected_pair().await;
    for _ in 0..3 {
        for wrong in [PeerHello { cluster: 9, ..hello(N3, N1) }, PeerHello { versions: (98, 99), ..hello(N3, N1) }] {
            let wire = Tcp.dial(&one.peers.address().to_string()).await.unwrap();
            assert!(handshake_as(wire, wrong).await.is_err());
        }
    }
    let both =
        || one.has_alarm("belongs to another cluster") && one.has_alarm("speaks another version of the peer protocol");
    until_async("both alarms are raised", both).await;
    assert_eq!(one.peers.alarms().len(), 2, "{:?}", one.peers.alarms());
    assert_unharmed(one, two).await;
}

#[tokio::test]
async fn new_connection_from_peer_closes_its_old_one() {
    let (mut one, two) = connected_pair().await;
    let wire = || async { Tcp.dial(&one.peers.address().to_string()).await.unwrap() };
    let (mut old_reader, mut old, _) = handshake_as(wire().await, hello(N3, N1)).await.unwrap();
    let (_reader, mut new, _) = handshake_as(wire().await, hello(N3, N1)).await.unwrap();
    new.send(&PeerFrame::Message(envelope(N3, N1, Epoch(1), 10))).await.unwrap();
    let mut received = Vec::new();
    until_async("the new connection delivers a message", || {
        received.extend(one.take_received().into_iter().filter(|envelope| envelope.from == N3));
        !received.is_empty()
    })
    .await;
    let _ = old.send(&PeerFrame::Message(envelope(N3, N1, Epoch(1), INVALID))).await;
    assert!(!matches!(
        timeout(CLOSE_TIMEOUT, old_reader.next::<PeerFrame>()).await.expect("the node should close the connection"),
        Ok(Some(_))
    ));
    assert_eq!(received.iter().map(|envelope| envelope.number).collect::<Vec<_>>(), [10]);
    assert_unharmed(one, two).await;
}

#[tokio::test]
async fn handshake_with_unprintable_or_overlong_address_is_refused() {
    let (one, two) = connected_pair().await;
    for control in ["\u{1b}[2J:1".to_owned(), "x".repeat(256), "a\nb:1".to_owned(), "\u{202e}:1".to_owned()] {
        let wire = Tcp.dial(&one.peers.address().to_string()).await.unwrap();
        assert!(handshake_as(wire, PeerHello { control, ..hello(N3, N1) }).await.is_err());
    }
    assert!(one.peers.view().iter().all(|peer| peer.id != N3 || peer.control.is_none()));
    assert_unharmed(one, two).await;
}

#[tokio::test]
async fn pending_handshakes_over_the_per_address_limit_are_evicted() {
    let (one, two) = connected_pair().await;
    let mut streams = Vec::new();
    for _ in 0..40 {
        streams.push(dial(&one).await);
    }
    until_async("excess handshakes are evicted", || {
        one.peers.listener().evicted >= 40 - HANDSHAKE_LIMITS.per_address as u64
    })
    .await;
    assert!(one.peers.listener().handshakes <= HANDSHAKE_LIMITS.per_address);
    assert_unharmed(one, two).await;
}

/// Records the bytes of a valid handshake by `from`, followed by one message.
async fn record_handshake(endpoint: &mut Endpoint, from: NodeId) -> Vec<u8> {
    let wire = Tcp.dial(&endpoint.peers.address().to_string()).await.unwrap();
    let (tap, tapped) = tap(wire);
    let (reader, mut writer, _) = handshake_as(tapped, hello(from, N1)).await.unwrap();
    writer.send(&PeerFrame::Message(envelope(from, N1, Epoch(1), INVALID))).await.unwrap();
    until_async("the original message is delivered", || !received_only_valid(endpoint)).await;
    drop((reader, writer));
    tap.written.lock().unwrap().clone()
}

/// Records the bytes written to a connection, and can inject raw bytes into it.
struct Tap {
    inner: Arc<Mutex<Wire>>,
    written: Arc<Mutex<Vec<u8>>>,
}

impl Tap {
    async fn write(&mut self, bytes: &[u8]) {
        let inner = Arc::clone(&self.inner);
        let mut left = bytes;
        std::future::poll_fn(|cx| {
            while !left.is_empty() {
                let mut wire = inner.lock().unwrap();
                let written = ready!(Pin::new(&mut **wire).poll_write(cx, left)).unwrap();
                left = &left[written..];
            }
            Poll::Ready(())
        })
        .await;
    }
}

struct Tapped {
    inner: Arc<Mutex<Wire>>,
    written: Arc<Mutex<Vec<u8>>>,
}

fn tap(wire: Wire) -> (Tap, Wire) {
    let inner = Arc::new(Mutex::new(wire));
    let written = Arc::new(Mutex::new(Vec::new()));
    let tapped = Tapped { inner: Arc::clone(&inner), written: Arc::clone(&written) };
    (Tap { inner, written }, Box::new(tapped))
}

impl AsyncRead for Tapped {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut **self.inner.lock().unwrap()).poll_read(cx, buf)
    }
}

impl AsyncWrite for Tapped {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let written = ready!(Pin::new(&mut **self.inner.lock().unwrap()).poll_write(cx, bytes))?;
        self.written.lock().unwrap().extend_from_slice(&bytes[..written]);
        Poll::Ready(Ok(written))
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut **self.inner.lock().unwrap()).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut **self.inner.lock().unwrap()).poll_shutdown(cx)
    }
}
