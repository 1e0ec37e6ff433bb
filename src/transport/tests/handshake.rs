//! Tests of the handshake's wire format, and of the dialers that it must refuse.
//!
//! `BLESS=1 cargo test --lib transport::tests::handshake` rewrites the golden files; review the
//! diff. The handshake's bytes must never change, or nodes could not connect to older releases.
#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

use std::fmt::{Debug, Write as _};
use std::fs;
use std::path::Path;

use bytes::Bytes;
use futures_util::FutureExt as _;
use proptest::prelude::*;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex};

use crate::model::lineage::{Ancestor, Ancestry};
use crate::raft::LogPosition;
use crate::raft::{Epoch, NodeId};
use crate::support::mutants;
use crate::support::wire::{N1, N2, envelope, hello};
use crate::transport::frame::{FrameError, frames};
use crate::transport::probes::{Probe, ProbeLoss, ReceivedProbes};
use crate::transport::tcp::handshake::{
    HELLO_BYTES_MAX, HandshakeEnd, HandshakeError, HelloReply, MAGIC, Negotiated, NonceProof, PeerHello, PeerRefusal,
    VERSIONS, accept, common_version,
};
use crate::transport::tcp::standing::StandingReport;
use crate::transport::tcp::{PeerFrame, Pong, node_info};
use crate::util::codec::{decode, encode};

/// Runs a future that needs no timers and no other threads.
fn block_on<T>(work: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(work)
}

/// Returns the bytes of a value's frame on the wire.
fn framed<T: Serialize + DeserializeOwned + PartialEq + Debug>(value: &T, seed: u64) -> Vec<u8> {
    assert_eq!(&decode::<T>(&encode(value).unwrap()).unwrap(), value);
    block_on(async {
        let (local, mut remote) = duplex(1 << 16);
        let (reader, mut writer) = frames(Box::new(local), HELLO_BYTES_MAX);
        writer.set_seed(seed);
        writer.send(value).await.unwrap();
        drop((reader, writer));
        let mut bytes = Vec::new();
        remote.read_to_end(&mut bytes).await.unwrap();
        bytes
    })
}

fn assert_golden(name: &str, description: &str, bytes: &[u8]) {
    let mut text = format!("{description}\n");
    for line in bytes.chunks(16) {
        let digits: Vec<_> = line.iter().map(|byte| format!("{byte:02x}")).collect();
        writeln!(text, "{}", digits.join(" ")).unwrap();
    }
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/wire/frames").join(format!("{name}.txt"));
    if std::env::var_os("BLESS").is_some() {
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, &text).unwrap();
    }
    let before = fs::read_to_string(&path).unwrap_or_default();
    assert_eq!(text, before, "{name}: handshakes have changed, and no older node would understand them");
}

static FOUNDED: Ancestry = Ancestry { created_at_us: 0, ancestors: Vec::new(), has_had_leader: false };

#[test]
fn peer_frames_match_golden_files() {
    let metadata = Bytes::from_static(b"later");
    let ours = PeerHello { versions: (1, 300), epoch: Epoch(70_000), metadata, ..hello(N1, N2) };
    assert_golden("hello", "PeerHello", &framed(&ours, 0));
    assert_golden(
        "reply_hello",
        "HelloReply::Hello",
        &framed(&HelloReply::Hello { version: 1, echo: 7, hello: ours }, 0),
    );
    assert_golden(
        "reply_refused",
        "HelloReply::Refused",
        &framed(&HelloReply::Refused(PeerRefusal::Version { supported: (1, 1) }), 0),
    );
    let predecessor = Some(crate::model::lineage::Predecessor { cluster: 5, replaced_at_us: 70_000 });
    assert_golden(
        "lineage",
        "Lineage",
        &framed(&crate::transport::tcp::handshake::Announcement { cluster: 6, predecessor }, 0),
    );
    let ancestor = Ancestor { cluster: 5, created_at_us: Some(60_000), last: Some(LogPosition::new(300, 2)) };
    let ancestry = Ancestry { created_at_us: 70_000, ancestors: vec![ancestor], has_had_leader: true };
    assert_golden("ancestry", "Ancestry", &framed(&ancestry, 0));
    let standing = PeerFrame::Standing(StandingReport::of_hello(ancestry, Some(9)));
    assert_golden("standing", "PeerFrame::Standing, seed 5", &framed(&standing, 5));
    assert_golden("proof_echo", "NonceProof::Echo", &framed(&NonceProof::Echo(u128::MAX), 0));
    assert_golden(
        "proof_refused",
        "NonceProof::Refused",
        &framed(&NonceProof::Refused(PeerRefusal::WrongNode { here: NodeId(3) }), 0),
    );
    assert_golden("end_welcome", "HandshakeEnd::Welcome", &framed(&HandshakeEnd::Welcome, 0));
    let mut all = Vec::new();
    for refusal in [
        PeerRefusal::NotAPeer,
        PeerRefusal::Version { supported: (1, 1) },
        PeerRefusal::Cluster,
        PeerRefusal::WrongNode { here: NodeId(3) },
        PeerRefusal::NotAMember,
        PeerRefusal::Certificate,
        PeerRefusal::Replayed,
        PeerRefusal::Store,
        PeerRefusal::OldEpoch { newest: Epoch(9) },
        PeerRefusal::Duplicate,
        PeerRefusal::NotRemembered,
    ] {
        all.extend(framed(&HandshakeEnd::Refused(refusal), 0));
    }
    assert_golden("end_refused", "HandshakeEnd::Refused, every reason", &all);
    assert_golden(
        "message",
        "PeerFrame::Message, seed 5",
        &framed(&PeerFrame::Message(envelope(N1, N2, Epoch(4), 300)), 5),
    );
    assert_golden("ping", "PeerFrame::Ping, seed 5", &framed(&PeerFrame::Ping(300), 5));
    let addresses = vec![(N1, "10.0.0.1:7001".to_owned()), (N2, "10.0.0.2:7001".to_owned())];
    assert_golden("addresses", "PeerFrame::Addresses, seed 5", &framed(&PeerFrame::Addresses(addresses), 5));
    let received =
        Some(ReceivedProbes { start: 9, number: 300, ago_us: 70_000, lost: ProbeLoss { lost: 3, total: 32 } });
    let probe = Probe { start: 7, number: 300, unix_us: Some(1 << 50), received };
    assert_golden("probe", "PeerFrame::Probe, seed 5", &framed(&PeerFrame::Probe(probe), 5));
    assert_golden("pong", "Pong, seed 5", &framed(&Pong(300), 5));
}

#[test]
fn longest_hello_fits_in_handshake_frame() {
    let control = "x".repeat(255);
    let versions = (u16::MAX, u16::MAX);
    let epoch = Epoch(u64::MAX);
    let longest = PeerHello {
        versions,
        epoch,
        control,
        cluster: u128::MAX,
        from: NodeId(u64::MAX),
        to: NodeId(u64::MAX),
        store: u128::MAX,
        boot: u128::MAX,
        nonce: u128::MAX,
        metadata: vec![0; node_info::BYTES_MAX].into(),
        ..hello(N1, N2)
    };
    let reply = HelloReply::Hello { version: u16::MAX, echo: u128::MAX, hello: longest };
    let bytes = framed(&reply, 0).len();
    assert!(bytes <= HELLO_BYTES_MAX, "the longest hello takes {bytes} bytes");
}

#[test]
fn handshake_negotiates_newest_common_protocol_version() {
    assert_eq!(common_version((1, 1), (1, 1)), Some(1));
    assert_eq!(common_version((1, 3), (2, 5)), Some(3));
    assert_eq!(common_version((2, 5), (1, 3)), Some(3));
    assert_eq!(common_version((1, 1), (2, 3)), None);
    assert_eq!(common_version((4, 5), (2, 3)), None);
    assert_eq!(common_version((3, 1), (1, 3)), None);
}

#[test]
fn every_handshake_refusal_message_suggests_a_fix() {
    for refusal in [
        PeerRefusal::NotAPeer,
        PeerRefusal::Version { supported: (2, 3) },
        PeerRefusal::Cluster,
        PeerRefusal::WrongNode { here: NodeId(3) },
        PeerRefusal::NotAMember,
        PeerRefusal::Certificate,
        PeerRefusal::Store,
        PeerRefusal::OldEpoch { newest: Epoch(9) },
        PeerRefusal::Duplicate,
        PeerRefusal::NotRemembered,
    ] {
        for message in [refusal.explain_refused_peer(N2, "here:1"), refusal.explain_refused_by_peer(N2, "here:1")] {
            assert!(message.contains("n2") || message.contains("here:1"), "{message}");
            let remedies = ["check", "run", "restore", "stop", "give", "start"];
            assert!(message.contains(": ") && remedies.iter().any(|word| message.contains(word)), "{message}");
        }
    }
}

/// The reader must neither wait for nor buffer the body of an oversized frame.
#[test]
fn oversized_frame_is_refused_by_length() {
    mutants::activate_from_env();
    block_on(async {
        let (local, mut remote) = duplex(1 << 16);
        let (mut reader, _writer) = frames(Box::new(local), HELLO_BYTES_MAX);
        remote.write_all(&(HELLO_BYTES_MAX as u32 + 1).to_be_bytes()).await.unwrap();
        // Only the length prefix was sent, and the connection stays open. The read would wait
        // forever unless it rejects the length.
        let read = reader.next::<PeerHello>().now_or_never();
        assert!(matches!(read, Some(Err(FrameError::Wire(_)))), "{read:?}");
    });
}

type AcceptResult = Result<Negotiated, (HandshakeError, Option<NodeId>)>;

/// Runs node 1's acceptor on a connection that delivers these bytes and then closes.
fn accept_bytes(bytes: &[u8]) -> AcceptResult {
    block_on(async {
        let (local, mut remote) = duplex(1 << 16);
        remote.write_all(bytes).await.unwrap();
        remote.shutdown().await.unwrap();
        let (mut reader, mut writer) = frames(Box::new(local), HELLO_BYTES_MAX);
        accept(&mut reader, &mut writer, hello(N1, N1), &FOUNDED, |_| Ok(()), async |_| Ok(())).await
    })
}

/// Runs node 1's acceptor against a dialer that sends the hello `theirs`. The dialer echoes the
/// correct nonce unless `echo` overrides it.
fn accept_hello(theirs: &PeerHello, echo: Option<u128>) -> AcceptResult {
    block_on(async {
        let (local, remote) = duplex(1 << 16);
        let dialer = async {
            let (mut reader, mut writer) = frames(Box::new(remote), HELLO_BYTES_MAX);
            writer.send(theirs).await.unwrap();
            let Ok(Some(HelloReply::Hello { hello, .. })) = reader.next::<HelloReply>().await else { return };
            let _ = writer.send(&NonceProof::Echo(echo.unwrap_or(hello.nonce))).await;
            let _ = reader.next::<HandshakeEnd>().await;
        };
        let (mut reader, mut writer) = frames(Box::new(local), HELLO_BYTES_MAX);
        let acceptor = accept(&mut reader, &mut writer, hello(N1, N1), &FOUNDED, |_| Ok(()), async |_| Ok(()));
        tokio::join!(acceptor, dialer).0
    })
}

#[test]
fn handshake_requires_correct_nonce_echo() {
    assert_eq!(accept_hello(&hello(N2, N1), None).unwrap().peer, hello(N2, N1));
    assert!(matches!(
        accept_hello(&hello(N2, N1), Some(1)),
        Err((HandshakeError::RefusedHere(PeerRefusal::Replayed), Some(N2)))
    ));
}

fn any_id() -> impl Strategy<Value = u128> {
    prop_oneof![Just(77), Just(1), any::<u128>()]
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(300) })]

    #[test]
    fn handshake_rejects_random_bytes(bytes in prop::collection::vec(any::<u8>(), 0..1_500)) {
        prop_assert!(accept_bytes(&bytes).is_err());
    }

    #[test]
    fn handshake_rejects_random_payloads_in_valid_frames(values in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..400), 1..4)) {
        let mut bytes = Vec::new();
        for value in values {
            bytes.extend((value.len() as u32 + 8).to_be_bytes());
            bytes.extend(xxhash_rust::xxh3::xxh3_64(&value).to_le_bytes());
            bytes.extend(value);
        }
        prop_assert!(accept_bytes(&bytes).is_err());
    }

    #[test]
    fn handshake_rejects_hello_with_corrupted_byte(offset in 0_usize..1_000, mask in 1_u8..=255) {
        let mut bytes = framed(&hello(N2, N1), 0);
        let offset = offset % bytes.len();
        bytes[offset] ^= mask;
        bytes.extend(framed(&NonceProof::Echo(hello(N1, N1).nonce), 0));
        prop_assert!(accept_bytes(&bytes).is_err());
    }

    #[test]
    fn handshake_rejects_wrong_cluster_id_node_id_or_version(
        (magic, cluster, to, first, last) in (any::<bool>(), any_id(), any_id(), 0_u16..6, 0_u16..6),
    ) {
        let magic = if magic { MAGIC } else { *b"RAFTCTL1" };
        let to = NodeId(to as u64);
        let theirs = PeerHello { magic, cluster, versions: (first, last), ..hello(N2, to) };
        let is_valid = magic == MAGIC && cluster == 77 && to == N1 && first <= VERSIONS.1 && last >= VERSIONS.0 && first <= last;
        prop_assert_eq!(accept_hello(&theirs, None).is_ok(), is_valid);
    }
}
