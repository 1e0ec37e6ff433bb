//! Pins the encoding of every kind of message. Changing any of these bytes requires a new peer
//! protocol version.
//!
//! `BLESS=1 cargo test --lib raft::tests::wire_format` regenerates the golden files; review the
//! diff afterwards.

use std::fmt::Write as _;
use std::fs;
use std::path::Path;

use crate::machine::sessions::{SessionRequest, Stamp};
use crate::raft::message::{
    AppendEntries, AppendEntriesReply, AppendOutcome, InstallSnapshot, InstallSnapshotReply, SnapshotOutcome,
};
use crate::raft::{
    Batch, Configuration, Digest, Entry, EntryKind, Envelope, Epoch, Index, LogPosition, MemberChange, Message,
    MessageKind, NodeId, SnapshotMeta, Term, Ticket,
};
use crate::util::codec::{decode, encode};
use bytes::Bytes;

/// Returns a joint configuration in which n4 becomes a voter.
fn joint() -> Configuration {
    let add = MemberChange::Add { node: NodeId(4), address: "127.0.0.1:7004".to_owned() };
    Configuration::first(3).changed(&[add, MemberChange::Promote(NodeId(4))]).unwrap()
}

/// Returns the configuration with which a leader of release 0.7.0 raises the log version.
fn with_log_version() -> Configuration {
    Configuration::first(1).with_log_version(5).at(Index(2))
}

fn session_command() -> Bytes {
    let stamp = Stamp { session: 290, number: 7, unanswered: 5 };
    SessionRequest::Submit { stamp, command: Bytes::from_static(b"command") }.encode()
}

fn snapshot(last: LogPosition) -> SnapshotMeta {
    SnapshotMeta {
        last,
        chain: Digest(5),
        configuration: Configuration::first(3),
        proposed_at_us: 1 << 40,
        digest: Digest(u128::MAX),
        size_bytes: 3,
        checksum: Digest(6),
    }
}

/// Returns one message of each kind and outcome. Integers have a variable-length encoding, so the
/// values cover every length.
fn messages() -> Vec<(&'static str, Message)> {
    let last = LogPosition::new(300, 7);
    let entry = |index, kind, command: &'static [u8]| {
        let position = LogPosition::new(index, 7);
        Entry::chained(Digest(1), position, kind, 1_700_000_000_000_000, Bytes::from_static(command))
    };
    let append = |entries| AppendEntries {
        prev: last,
        prev_chain: Some(Digest(0x0102)),
        entries,
        commit: Index(299),
        stream: 2,
        round: 70_000,
        your_epoch: Epoch(3),
        applied: Some((Index(298), Digest(0x0304))),
    };
    let appended =
        |outcome| Message::AppendEntriesReply(AppendEntriesReply { stream: 2, round: 70_000, counted: true, outcome });
    let installed = |outcome| {
        Message::InstallSnapshotReply(InstallSnapshotReply { last, stream: 2, round: 1, counted: false, outcome })
    };
    let meta = snapshot(last);
    let joint = joint();
    let changed = entry(301, EntryKind::Configuration, Box::leak(encode(&joint).unwrap().into()));
    let in_session = entry(301, EntryKind::Session, Box::leak(session_command().to_vec().into()));
    let after_change = SnapshotMeta { configuration: joint, ..meta.clone() };
    let versioned = SnapshotMeta { configuration: with_log_version(), ..meta.clone() };
    let raised = entry(301, EntryKind::Configuration, Box::leak(encode(&with_log_version()).unwrap().into()));
    let chunk = Bytes::from_static(b"abc");
    let install = InstallSnapshot { meta, offset: 0, chunk, stream: 2, round: 1, your_epoch: Epoch(3) };
    let hint = LogPosition::new(250, 6);
    let entries = vec![entry(301, EntryKind::NoOp, b""), entry(302, EntryKind::Command, b"command")];
    let ticket = Ticket(17);
    let your_epoch = Epoch(3);
    vec![
        ("pre_vote", Message::PreVote { last }),
        ("pre_vote_reply", Message::PreVoteReply { campaign_term: Term(8), granted: true }),
        ("request_vote", Message::RequestVote { last }),
        ("request_vote_reply", Message::RequestVoteReply { granted: false }),
        (
            "heartbeat",
            Message::AppendEntries(AppendEntries { prev_chain: None, applied: None, ..append(Batch::default()) }),
        ),
        ("append_entries", Message::AppendEntries(append(entries.into()))),
        ("append_entries_reply_accepted", appended(AppendOutcome::Accepted { match_index: Index(302) })),
        ("append_entries_reply_rejected", appended(AppendOutcome::Rejected { prev: Index(300), hint })),
        ("append_entries_reply_not_checked", appended(AppendOutcome::NotChecked)),
        (
            "append_entries_reply_disputed",
            appended(AppendOutcome::Disputed { match_index: Index(302), index: Index(298), digest: Digest(0x0305) }),
        ),
        ("install_snapshot", Message::InstallSnapshot(install.clone())),
        ("install_snapshot_reply_continue", installed(SnapshotOutcome::Continue { next_offset: 1 << 33 })),
        ("install_snapshot_reply_installing", installed(SnapshotOutcome::Installing)),
        ("install_snapshot_reply_installed", installed(SnapshotOutcome::Installed { match_index: Index(300) })),
        ("install_snapshot_reply_corrupt", installed(SnapshotOutcome::Corrupt)),
        ("read_index", Message::ReadIndex { ticket }),
        ("read_index_reply", Message::ReadIndexReply { ticket, your_epoch, index: Index(302) }),
        ("lost_entries", Message::LostEntries { had: Index(300), your_epoch }),
        ("timeout_now", Message::TimeoutNow { last: hint }),
        ("transfer_vote", Message::TransferVote { last: hint }),
        ("removed", Message::Removed { index: Index(301) }),
        ("append_entries_configuration", Message::AppendEntries(append(vec![changed].into()))),
        ("append_entries_session", Message::AppendEntries(append(vec![in_session].into()))),
        (
            "install_snapshot_changed",
            Message::InstallSnapshot(InstallSnapshot { meta: after_change, ..install.clone() }),
        ),
        ("append_entries_log_version", Message::AppendEntries(append(vec![raised].into()))),
        ("install_snapshot_log_version", Message::InstallSnapshot(InstallSnapshot { meta: versioned, ..install })),
    ]
}

#[test]
fn message_encoding_matches_golden_files() {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/wire");
    let blessing = std::env::var_os("BLESS").is_some();
    let mut known = Vec::new();
    let mut kinds = Vec::new();
    for (name, message) in messages() {
        kinds.push(message.kind());
        let envelope =
            Envelope { from: NodeId(1), to: NodeId(2), epoch: Epoch(4), number: 1 << 20, term: Term(8), message };
        let bytes = encode(&envelope).unwrap();
        assert_eq!(decode::<Envelope>(&bytes).unwrap(), envelope);
        let mut text = format!("{envelope}\n");
        for line in bytes.chunks(16) {
            let digits: Vec<_> = line.iter().map(|byte| format!("{byte:02x}")).collect();
            writeln!(text, "{}", digits.join(" ")).unwrap();
        }
        let path = dir.join(format!("{name}.txt"));
        if blessing {
            fs::create_dir_all(&dir).unwrap();
            fs::write(&path, &text).unwrap();
        }
        let before = fs::read_to_string(&path).unwrap_or_default();
        assert_eq!(
            text, before,
            "{name}: the encoding changed; if intended, add a protocol version and rerun with BLESS=1"
        );
        known.push(format!("{name}.txt"));
    }
    assert!(MessageKind::ALL.iter().all(|kind| kinds.contains(kind)), "a kind of message is not pinned");
    for file in fs::read_dir(&dir).unwrap() {
        let name = file.unwrap().file_name().into_string().unwrap();
        if name == "frames" {
            continue;
        }
        assert!(known.contains(&name), "{name} does not belong to any message");
    }
}
