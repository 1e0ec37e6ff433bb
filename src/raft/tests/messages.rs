//! Builders for synthetic Raft messages, and helpers to inject them and inspect the replies.

use crate::raft::message::{AppendEntries, AppendEntriesReply, AppendOutcome, InstallSnapshot, InstallSnapshotReply};
use crate::raft::{
    Configuration, Digest, Entry, Envelope, Epoch, Index, LogPosition, Message, NodeId, SnapshotMeta, Term, Ticket,
};

use super::cores::{Cores, log_of};

/// Builds an AppendEntries with the entries at indexes `prev + 1..=last`. `terms` gives the term of
/// each entry in the leader's log.
pub(crate) fn append(terms: &[u64], prev: u64, last: u64, commit: u64) -> AppendEntries {
    let log = log_of(terms);
    let before = prev.checked_sub(1).map(|position| &log.entries[position as usize]);
    AppendEntries {
        prev: before.map_or(LogPosition::ZERO, Entry::position),
        prev_chain: Some(before.map_or_else(Digest::default, |entry| entry.chain)),
        entries: log.entries[prev as usize..last as usize].to_vec().into(),
        commit: Index(commit),
        stream: 1,
        round: 0,
        your_epoch: Epoch(1),
        applied: None,
    }
}

/// Returns a copy of `append` whose entries are modified by `change`.
pub(crate) fn with_entries(append: &AppendEntries, change: impl FnOnce(&mut Vec<Entry>)) -> AppendEntries {
    let mut entries = append.entries.to_vec();
    change(&mut entries);
    AppendEntries { entries: entries.into(), ..append.clone() }
}

pub(crate) fn pre_vote(last: LogPosition) -> Message {
    Message::PreVote { last }
}

pub(crate) fn request_vote(last: LogPosition) -> Message {
    Message::RequestVote { last }
}

pub(crate) fn vote(granted: bool) -> Message {
    Message::RequestVoteReply { granted }
}

pub(crate) fn accepted(stream: u64, round: u64, match_index: u64) -> Message {
    let outcome = AppendOutcome::Accepted { match_index: Index(match_index) };
    Message::AppendEntriesReply(AppendEntriesReply { stream, round, counted: true, outcome })
}

pub(crate) fn rejected(stream: u64, prev: u64, hint: LogPosition) -> Message {
    let outcome = AppendOutcome::Rejected { prev: Index(prev), hint };
    Message::AppendEntriesReply(AppendEntriesReply { stream, round: 0, counted: true, outcome })
}

/// Returns the metadata and body of a snapshot that covers a log with the given terms.
pub(crate) fn snapshot(terms: &[u64], members: u64) -> (SnapshotMeta, Vec<u8>) {
    let log = log_of(terms).with_snapshot(terms.len(), Configuration::first(members));
    let (meta, body) = log.snapshot.unwrap();
    (meta, body.to_vec())
}

/// Builds an InstallSnapshot message with the bytes `from..to` of a snapshot.
pub(crate) fn snapshot_chunk(snapshot: &(SnapshotMeta, Vec<u8>), from: usize, to: usize) -> Message {
    Message::InstallSnapshot(InstallSnapshot {
        meta: snapshot.0.clone(),
        offset: from as u64,
        chunk: bytes::Bytes::copy_from_slice(&snapshot.1[from..to]),
        stream: 2,
        round: 0,
        your_epoch: Epoch(1),
    })
}

pub(crate) fn read_index(ticket: u64) -> Message {
    Message::ReadIndex { ticket: Ticket(ticket) }
}

impl Cores {
    /// Delivers `message` to `to`, as if `from` had sent it in `term`.
    pub(crate) fn inject(&mut self, from: NodeId, to: NodeId, term: u64, message: Message) {
        let epoch = self.node(from).disk.synced.epoch;
        self.deliver_message(Envelope { from, to, epoch, number: 0, term: Term(term), message });
    }

    pub(crate) fn inject_append(&mut self, from: NodeId, to: NodeId, term: u64, append: AppendEntries) {
        self.inject(from, to, term, Message::AppendEntries(append));
    }

    /// Removes and returns the in-flight messages from `from` to `to`.
    pub(crate) fn take_sent(&mut self, from: NodeId, to: NodeId) -> Vec<Envelope> {
        self.take_where(|envelope| envelope.from == from && envelope.to == to)
    }

    /// Removes and returns the only in-flight message from `from` to `to`.
    pub(crate) fn take_one_sent(&mut self, from: NodeId, to: NodeId) -> Envelope {
        let mut sent = self.take_sent(from, to);
        assert_eq!(sent.len(), 1, "{from} sent to {to}: {sent:#?}");
        sent.remove(0)
    }

    /// Takes the only message from `from` to `to`, an AppendEntries reply, and returns its outcome.
    pub(crate) fn outcome(&mut self, from: NodeId, to: NodeId) -> AppendOutcome {
        match self.take_one_sent(from, to).message {
            Message::AppendEntriesReply(reply) => reply.outcome,
            other => panic!("{from} answered {other}"),
        }
    }

    /// Takes the only message from `from` to `to`, which must be an InstallSnapshot reply.
    pub(crate) fn snapshot_reply(&mut self, from: NodeId, to: NodeId) -> InstallSnapshotReply {
        match self.take_one_sent(from, to).message {
            Message::InstallSnapshotReply(reply) => reply,
            other => panic!("{from} answered {other}"),
        }
    }

    /// Takes the only message from `from` to `to`, a vote or pre-vote reply, and returns whether
    /// the vote was granted.
    pub(crate) fn granted(&mut self, from: NodeId, to: NodeId) -> bool {
        match self.take_one_sent(from, to).message {
            Message::RequestVoteReply { granted } | Message::PreVoteReply { granted, .. } => granted,
            other => panic!("{from} answered {other}"),
        }
    }

    /// Creates a cluster whose logs all have the given terms, elects n1 in the next term, and
    /// clears the transcript.
    pub(crate) fn led_by_n1(count: u64, terms: &[u64]) -> Self {
        let mut cores = Self::with(count, |options| {
            options.pre_vote = false;
            options.check_quorum = false;
        });
        for id in cores.ids() {
            cores.set_log(id, terms);
        }
        cores.elect(NodeId(1));
        cores.take_transcript();
        cores
    }
}
