//! Handshakes: their bytes, pinned, and who is never let in.
//!
//! `BLESS=1 cargo test --test it pure::wire_handshake` writes the bytes anew; review the difference. What a handshake
//! consists of stays as it is in every version to come: a change of these bytes cuts nodes off from older ones.
#![allow(clippy::unwrap_used, reason = "a test that finds nothing there has failed")]

use std::fmt::{Debug, Write as _};
use std::fs;
use std::path::Path;

use crate::raft::{Epoch, NodeId};
use crate::transport::frame::{FrameError, frames};
use crate::transport::probes::{Probe, ProbeLoss, ReceivedProbes};
use crate::transport::tcp::handshake::{
    HELLO_BYTES_MAX, HandshakeEnd, HandshakeError, HelloReply, MAGIC, Negotiated, NonceProof, PeerHello, PeerRefusal,
    VERSIONS, accept, common_version,
};
use crate::transport::tcp::{PeerFrame, Pong};
use crate::util::codec::{decode, encode};
use bytes::Bytes;
use futures_util::FutureExt as _;
use proptest::prelude::*;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex};

use crate::support::mutants;
use crate::support::wire::{N1, N2, envelope, hello};

/// Runs what needs no clock and no other thread.
fn now<T>(work: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(work)
}

/// A value as it stands on the wire.
fn framed<T: Serialize + DeserializeOwned + PartialEq + Debug>(value: &T, seed: u64) -> Vec<u8> {
    assert_eq!(&decode::<T>(&encode(value).unwrap()).unwrap(), value);
    now(async {
        let (here, mut there) = duplex(1 << 16);
        let (reader, mut writer) = frames(Box::new(here), HELLO_BYTES_MAX);
        writer.set_seed(seed);
        writer.send(value).await.unwrap();
        drop((reader, writer));
        let mut bytes = Vec::new();
        there.read_to_end(&mut bytes).await.unwrap();
        bytes
    })
}

fn pinned(name: &str, what: &str, bytes: &[u8]) {
    let mut text = format!("{what}\n");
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

#[test]
fn the_frames_of_handshakes_and_conversations_are_what_they_were() {
    let more = Bytes::from_static(b"later");
    let ours = PeerHello { versions: (1, 300), epoch: Epoch(70_000), more, ..hello(N1, N2) };
    pinned("hello", "PeerHello", &framed(&ours, 0));
    pinned("reply_hello", "HelloReply::Hello", &framed(&HelloReply::Hello { version: 1, echo: 7, hello: ours }, 0));
    pinned(
        "reply_refused",
        "HelloReply::Refused",
        &framed(&HelloReply::Refused(PeerRefusal::Version { supported: (1, 1) }), 0),
    );
    pinned("proof_echo", "NonceProof::Echo", &framed(&NonceProof::Echo(u128::MAX), 0));
    pinned(
        "proof_refused",
        "NonceProof::Refused",
        &framed(&NonceProof::Refused(PeerRefusal::WrongNode { here: NodeId(3) }), 0),
    );
    pinned("end_welcome", "HandshakeEnd::Welcome", &framed(&HandshakeEnd::Welcome, 0));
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
    pinned("end_refused", "HandshakeEnd::Refused, every reason", &all);
    pinned("message", "PeerFrame::Message, seed 5", &framed(&PeerFrame::Message(envelope(N1, N2, Epoch(4), 300)), 5));
    pinned("ping", "PeerFrame::Ping, seed 5", &framed(&PeerFrame::Ping(300), 5));
    let addresses = vec![(N1, "10.0.0.1:7001".to_owned()), (N2, "10.0.0.2:7001".to_owned())];
    pinned("addresses", "PeerFrame::Addresses, seed 5", &framed(&PeerFrame::Addresses(addresses), 5));
    let heard = Some(ReceivedProbes { start: 9, number: 300, ago_us: 70_000, lost: ProbeLoss { lost: 3, of: 32 } });
    let probe = Probe { start: 7, number: 300, clock_us: Some(1 << 50), heard };
    pinned("probe", "PeerFrame::Probe, seed 5", &framed(&PeerFrame::Probe(probe), 5));
    pinned("pong", "Pong, seed 5", &framed(&Pong(300), 5));
}

#[test]
fn the_longest_greeting_fits() {
    let control = "x".repeat(255);
    let (versions, epoch) = ((u16::MAX, u16::MAX), Epoch(u64::MAX));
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
        ..hello(N1, N2)
    };
    let answer = HelloReply::Hello { version: u16::MAX, echo: u128::MAX, hello: longest };
    let bytes = framed(&answer, 0).len();
    assert!(bytes + 256 < HELLO_BYTES_MAX, "{bytes} bytes leave no room for later versions");
}

#[test]
fn versions_meet_at_the_newest_that_both_speak() {
    assert_eq!(common_version((1, 1), (1, 1)), Some(1));
    assert_eq!(common_version((1, 3), (2, 5)), Some(3));
    assert_eq!(common_version((2, 5), (1, 3)), Some(3));
    assert_eq!(common_version((1, 1), (2, 3)), None);
    assert_eq!(common_version((4, 5), (2, 3)), None);
    assert_eq!(common_version((3, 1), (1, 3)), None);
}

#[test]
fn every_refusal_says_what_to_do_on_both_sides() {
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
        for said in [refusal.of_peer(N2, "here:1"), refusal.of_this_node(N2, "here:1")] {
            assert!(said.contains("n2") || said.contains("here:1"), "{said}");
            let does = ["check", "run", "restore", "stop", "give", "start"];
            assert!(said.contains(": ") && does.iter().any(|word| said.contains(word)), "{said}");
        }
    }
}

/// The rest of such a frame is neither waited for nor kept.
#[test]
fn a_frame_that_is_too_long_is_refused_by_its_length_alone() {
    mutants::activate_from_env();
    now(async {
        let (here, mut there) = duplex(1 << 16);
        let (mut reader, _writer) = frames(Box::new(here), HELLO_BYTES_MAX);
        there.write_all(&(HELLO_BYTES_MAX as u32 + 1).to_be_bytes()).await.unwrap();
        // The other side has not hung up: nothing more comes, and nothing ends.
        let read = reader.next::<PeerHello>().now_or_never();
        assert!(matches!(read, Some(Err(FrameError::Wire(_)))), "{read:?}");
    });
}

type Went = Result<Negotiated, (HandshakeError, Option<NodeId>)>;

/// An acceptor at node 1 that receives these bytes and no more.
fn heard(bytes: &[u8]) -> Went {
    now(async {
        let (here, mut there) = duplex(1 << 16);
        there.write_all(bytes).await.unwrap();
        there.shutdown().await.unwrap();
        let (mut reader, mut writer) = frames(Box::new(here), HELLO_BYTES_MAX);
        accept(&mut reader, &mut writer, hello(N1, N1), |_| Ok(()), async |_| Ok(())).await
    })
}

/// A dialer that says this and answers whatever comes with this echo.
fn spoken(theirs: &PeerHello, echo: Option<u128>) -> Went {
    now(async {
        let (here, there) = duplex(1 << 16);
        let dialer = async {
            let (mut reader, mut writer) = frames(Box::new(there), HELLO_BYTES_MAX);
            writer.send(theirs).await.unwrap();
            let Ok(Some(HelloReply::Hello { hello, .. })) = reader.next::<HelloReply>().await else { return };
            let _ = writer.send(&NonceProof::Echo(echo.unwrap_or(hello.nonce))).await;
            let _ = reader.next::<HandshakeEnd>().await;
        };
        let (mut reader, mut writer) = frames(Box::new(here), HELLO_BYTES_MAX);
        let acceptor = accept(&mut reader, &mut writer, hello(N1, N1), |_| Ok(()), async |_| Ok(()));
        tokio::join!(acceptor, dialer).0
    })
}

#[test]
fn who_says_the_right_things_is_let_in() {
    assert_eq!(spoken(&hello(N2, N1), None).unwrap().peer, hello(N2, N1));
    assert!(matches!(
        spoken(&hello(N2, N1), Some(1)),
        Err((HandshakeError::RefusedHere(PeerRefusal::Replayed), Some(N2)))
    ));
}

fn word() -> impl Strategy<Value = u128> {
    prop_oneof![Just(77), Just(1), any::<u128>()]
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(300) })]

    #[test]
    fn whatever_bytes_come_nobody_is_let_in(bytes in prop::collection::vec(any::<u8>(), 0..1_500)) {
        prop_assert!(heard(&bytes).is_err());
    }

    #[test]
    fn whatever_stands_in_a_good_frame_nobody_is_let_in(values in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..400), 1..4)) {
        let mut bytes = Vec::new();
        for value in values {
            bytes.extend((value.len() as u32 + 8).to_be_bytes());
            bytes.extend(xxhash_rust::xxh3::xxh3_64(&value).to_le_bytes());
            bytes.extend(value);
        }
        prop_assert!(heard(&bytes).is_err());
    }

    #[test]
    fn a_greeting_with_one_byte_altered_lets_nobody_in(at in 0_usize..1_000, by in 1_u8..=255) {
        let mut bytes = framed(&hello(N2, N1), 0);
        let at = at % bytes.len();
        bytes[at] ^= by;
        bytes.extend(framed(&NonceProof::Echo(hello(N1, N1).nonce), 0));
        prop_assert!(heard(&bytes).is_err());
    }

    #[test]
    fn only_who_means_this_node_of_this_cluster_is_let_in(
        (magic, cluster, to, first, last) in (any::<bool>(), word(), word(), 0_u16..6, 0_u16..6),
    ) {
        let (magic, to) = (if magic { MAGIC } else { *b"RAFTCTL1" }, NodeId(to as u64));
        let theirs = PeerHello { magic, cluster, versions: (first, last), ..hello(N2, to) };
        let good = magic == MAGIC && cluster == 77 && to == N1 && first <= VERSIONS.1 && last >= VERSIONS.0 && first <= last;
        prop_assert_eq!(spoken(&theirs, None).is_ok(), good);
    }
}
