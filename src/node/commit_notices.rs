//! Messages that tell a follower nothing but a new commit index (paper §5.3).
//!
//! A leader sends one after each commit if it has no entries to send. With few clients that doubles the messages of a write,
//! although the next entries follow at once and carry the same index. So only the first notice of a tick leaves immediately.
//! Later ones wait for the next tick, and are dropped if the next AppendEntries comes first.
//!
//! Kept true: to the protocol this is a network that delays or loses a message; the order on a link is kept; heartbeats and
//! rounds that confirm reads never wait.
//! Not here: when a leader sends a notice (`raft/replication.rs`).

use std::collections::BTreeMap;

use crate::raft::{Envelope, Index, Message, NodeId, Term};

/// What was sent to one peer in this tick.
#[derive(Debug, Default)]
struct Sent {
    /// Term, stream and round of the last message, and its commit index, if it was an AppendEntries.
    last: Option<((Term, u64, u64), Index)>,
    has_notice: bool,
    held: Option<Envelope>,
}

/// The notices of one node.
#[derive(Debug, Default)]
pub(super) struct CommitNotices(BTreeMap<NodeId, Sent>);

impl CommitNotices {
    /// Sends a message, unless it is a notice that can wait.
    pub(super) fn pass(&mut self, envelope: Envelope, mut send: impl FnMut(Envelope)) {
        let Message::AppendEntries(append) = &envelope.message else {
            // It may be the answer to a follower's read, which then waits for the commit index.
            let held = self.0.remove(&envelope.to).and_then(|sent| sent.held);
            return held.into_iter().chain([envelope]).for_each(send);
        };
        let sent = self.0.entry(envelope.to).or_default();
        let series = (envelope.term, append.stream, append.round);
        let before = sent.last.replace((series, append.commit));
        let is_notice =
            append.entries.is_empty() && before.is_some_and(|(of, commit)| of == series && commit < append.commit);
        if is_notice && std::mem::replace(&mut sent.has_notice, true) {
            sent.held = Some(envelope);
        } else {
            sent.held = None;
            send(envelope);
        }
    }

    /// A tick has passed: sends all notices that wait.
    pub(super) fn release(&mut self, send: impl FnMut(Envelope)) {
        std::mem::take(&mut self.0).into_values().filter_map(|sent| sent.held).for_each(send);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::message::AppendEntries;
    use crate::raft::{Digest, Entry, EntryKind, Epoch, LogPosition};

    fn append(round: u64, commit: u64, entries: usize) -> Envelope {
        let entry = Entry::chained(Digest::default(), LogPosition::new(1, 1), EntryKind::NoOp, 0, bytes::Bytes::new());
        let message = Message::AppendEntries(AppendEntries {
            prev: LogPosition::ZERO,
            prev_chain: None,
            entries: vec![entry; entries].into(),
            commit: Index(commit),
            stream: 1,
            round,
            your_epoch: Epoch(1),
            applied: None,
        });
        Envelope { from: NodeId(1), to: NodeId(2), term: Term(1), epoch: Epoch(1), number: 1, message }
    }

    /// The places of the messages that leave at once, and of those that leave with the next tick.
    fn sent(all: &[Envelope]) -> [Vec<usize>; 2] {
        let place = |envelope| all.iter().position(|one| *one == envelope).expect("it is one of them");
        let (mut notices, mut now, mut later) = (CommitNotices::default(), Vec::new(), Vec::new());
        for envelope in all {
            notices.pass(envelope.clone(), |envelope| now.push(place(envelope)));
        }
        notices.release(|envelope| later.push(place(envelope)));
        [now, later]
    }

    #[test]
    fn the_first_notice_leaves_at_once_and_the_last_with_the_next_tick() {
        let writes: Vec<_> = (0..3).flat_map(|commit| [append(1, commit, 1), append(1, commit + 1, 0)]).collect();
        assert_eq!(sent(&writes), [vec![0, 1, 2, 4], vec![5]]);
    }

    #[test]
    fn a_new_round_never_waits_and_other_messages_do_not_overtake() {
        let after_a_held_one = |next| sent(&[append(1, 0, 1), append(1, 1, 0), append(1, 2, 0), next]);
        assert_eq!(after_a_held_one(append(2, 3, 0)), [vec![0, 1, 3], vec![]]);
        let other = Envelope { message: Message::RequestVote { last: LogPosition::ZERO }, ..append(1, 0, 0) };
        assert_eq!(after_a_held_one(other), [vec![0, 1, 2, 3], vec![]]);
    }
}
