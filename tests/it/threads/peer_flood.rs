//! Tests that a flood of connections to the peer port does not lock out real peers.
#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

use std::time::Duration;

use raft_tui::raft::Epoch;
use raft_tui::transport::tcp::{HANDSHAKE_LIMITS, open};
use tokio::net::TcpSocket;
use tokio::time::timeout;

use crate::support::require::{Need, require};
use crate::support::wait::until_async;
use crate::support::wire::{AddressBook, Endpoint, N1, N2, spec, wait_for_delivery};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a high limit of open files"]
async fn connection_flood_does_not_block_peers() {
    if !require(&[Need::OpenFiles(2_048), Need::LoopbackRange]) {
        return;
    }
    let book = AddressBook::default();
    let one = open(spec(book.clone(), N1)).await.unwrap();
    let address = one.address();
    book.put("n1", address);
    let link = one.attach(Epoch(1), 1_000);
    let mut one = Endpoint { node: N1, epoch: Epoch(1), peers: one, link, number: 0 };
    // Connect from twenty loopback addresses, always keeping some connections open.
    let flood = tokio::spawn(async move {
        let mut streams = std::collections::VecDeque::new();
        for number in 0..4_000_u32 {
            let socket = TcpSocket::new_v4().unwrap();
            let from = std::net::Ipv4Addr::new(127, 0, 0, 1 + (number % 20) as u8);
            socket.bind((from, 0).into()).unwrap();
            if let Ok(Ok(stream)) = timeout(Duration::from_secs(2), socket.connect(address)).await {
                streams.push_back(stream);
            }
            if streams.len() > 500 {
                streams.pop_front();
            }
        }
        streams
    });
    let mut peak = 0;
    until_async("handshakes are evicted", || one.peers.listener().evicted > 50).await;
    let mut two = Endpoint::plain(&book, N2).await;
    until_async("a node gets through", || {
        two.send_to(N1);
        peak = peak.max(one.peers.listener().handshakes);
        one.take_received().iter().any(|envelope| envelope.from == N2)
    })
    .await;
    until_async("the flood ends", || {
        peak = peak.max(one.peers.listener().handshakes);
        flood.is_finished()
    })
    .await;
    let streams = flood.await.unwrap();
    assert!(peak <= HANDSHAKE_LIMITS.total, "{peak} handshakes at once");
    assert!(peak > HANDSHAKE_LIMITS.per_address, "too few concurrent handshakes: {peak}");
    until_async("all handshakes end", || one.peers.listener().handshakes == 0).await;
    drop(streams);
    wait_for_delivery(&mut two, &mut one).await;
}
