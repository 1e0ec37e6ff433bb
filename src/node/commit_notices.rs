//! Coalesces commit notices: empty AppendEntries that only carry a new commit index (paper §5.3).
//!
//! A leader sends a notice after each commit if it has no entries to send. With few clients, that
//! doubles the messages per write, although the next entries follow at once and carry the same
//! index. So only the first notice in a tick is sent immediately. Later ones wait for the next
//! tick, and are dropped if another AppendEntries is sent first.
//!
//! To Raft, this looks like a network that delays or loses a message. Order on a link is preserved,
//! and heartbeats and read confirmation rounds are never delayed.

use std::collections::BTreeMap;

use crate::raft::{Envelope, Index, Message, NodeId, Term};

/// Tracks the commit index updates that were sent to one peer, or held back, during the current
/// tick.
#[derive(Debug, Default)]
struct PeerState {
    /// Selected fields of the last AppendEntries for this peer: `((term, stream, round), commit
    /// index)`. They show whether the next message changes only the commit index.
    last: Option<((Term, u64, u64), Index)>,
    has_sent_notice: bool,
    held: Option<Envelope>,
}

/// The commit index updates that a leader is delaying until the next tick, per peer.
#[derive(Debug, Default)]
pub(super) struct CommitNotices(BTreeMap<NodeId, PeerState>);

impl CommitNotices {
    /// Sends `envelope`, or holds it until the next tick.
    ///
    /// Only commit notices are held. A commit notice is an empty AppendEntries that just advances
    /// the commit index. In each tick, the first notice to a peer is sent immediately, and later
    /// ones are held.
    pub(super) fn send_or_hold(&mut self, envelope: Envelope, mut send: impl FnMut(Envelope)) {
        let Message::AppendEntries(append) = &envelope.message else {
            // Send any held commit index update before `envelope`. If `envelope` answers a
            // follower's read request, the follower needs that commit index to serve the read.
            let held = self.0.remove(&envelope.to).and_then(|sent| sent.held);
            return held.into_iter().chain([envelope]).for_each(send);
        };
        let sent = self.0.entry(envelope.to).or_default();
        let series = (envelope.term, append.stream, append.round);
        let previous = sent.last.replace((series, append.commit));
        let is_notice = append.entries.is_empty()
            && previous.is_some_and(|(last_series, commit)| last_series == series && commit < append.commit);
        if is_notice && std::mem::replace(&mut sent.has_sent_notice, true) {
            sent.held = Some(envelope);
        } else {
            sent.held = None;
            send(envelope);
        }
    }

    /// Sends all commit index updates that were held back. Called on every tick.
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

    /// Returns two lists of indexes into `messages`: those sent immediately, and those sent on the
    /// next tick.
    fn sent(messages: &[Envelope]) -> [Vec<usize>; 2] {
        let position = |envelope| messages.iter().position(|one| *one == envelope).expect("only inputs should be sent");
        let mut notices = CommitNotices::default();
        let mut now = Vec::new();
        let mut later = Vec::new();
        for envelope in messages {
            notices.send_or_hold(envelope.clone(), |envelope| now.push(position(envelope)));
        }
        notices.release(|envelope| later.push(position(envelope)));
        [now, later]
    }

    #[test]
    fn repeated_commit_index_updates_wait_for_next_tick() {
        let writes: Vec<_> = (0..3).flat_map(|commit| [append(1, commit, 1), append(1, commit + 1, 0)]).collect();
        assert_eq!(sent(&writes), [vec![0, 1, 2, 4], vec![5]]);
    }

    #[test]
    fn commit_update_batching_never_delays_or_reorders_other_messages() {
        let after_held_notice = |next| sent(&[append(1, 0, 1), append(1, 1, 0), append(1, 2, 0), next]);
        assert_eq!(after_held_notice(append(2, 3, 0)), [vec![0, 1, 3], vec![]]);
        let other = Envelope { message: Message::RequestVote { last: LogPosition::ZERO }, ..append(1, 0, 0) };
        assert_eq!(after_held_notice(other), [vec![0, 1, 2, 3], vec![]]);
    }
}
