//! Checks the content and size of the messages that a node sends.

use std::collections::BTreeMap;

use super::Step;
use crate::node::NodeOutput;
use crate::raft::message::{AppendOutcome, SnapshotOutcome};
use crate::raft::{Entry, Envelope, EventKind, Message, NodeId, Status, Term};
use crate::safety::{CheckResult, Property};

/// The state needed to check that a node's replies are truthful.
pub(super) struct Sending {
    /// For each leader that this node has heard from: the leader's newest term, and the newest
    /// heartbeat round received in that term.
    rounds: BTreeMap<NodeId, (Term, u64)>,
    /// Whether the node has been quarantined ever since it started, because its log may have lost
    /// entries. While this is set, every reply must report the quarantine.
    quarantined_since_start: bool,
    /// The last term in which the node found that its state machine differs from the leader's.
    disputed_in: Term,
}

impl Sending {
    pub(super) const fn new(status: &Status) -> Self {
        Self { rounds: BTreeMap::new(), quarantined_since_start: status.quarantined, disputed_in: Term::ZERO }
    }

    pub(super) fn receive(&mut self, envelope: &Envelope) {
        let round = match &envelope.message {
            Message::AppendEntries(append) => append.round,
            Message::InstallSnapshot(piece) => piece.round,
            _ => return,
        };
        let newest = self.rounds.entry(envelope.from).or_default();
        *newest = (*newest).max((envelope.term, round));
    }

    pub(super) fn check(&mut self, step: &Step<'_>) -> CheckResult {
        let leaves = step.events().any(|event| event.kind == EventKind::QuarantineLeft);
        self.quarantined_since_start &= !leaves;
        // A quarantined node must report the quarantine in its replies. But a completed disk write
        // may release replies that were created before the quarantine began, so exempt those
        // batches.
        let is_quarantined =
            self.quarantined_since_start || (step.before.quarantined && !leaves && !step.facts.inputs.has_persisted);
        if let Some(event) = step.events().filter(|it| matches!(it.kind, EventKind::StateDisputed { .. })).last() {
            self.disputed_in = event.term;
        }
        for sent in step.sent() {
            let disputes = match &sent.message {
                Message::AppendEntriesReply(reply) => matches!(reply.outcome, AppendOutcome::Disputed { .. }),
                _ => false,
            };
            step.require(Property::Protocol, !disputes || self.disputed_in >= sent.term, || {
                format!("sends `{sent}`, but has found no difference from this leader's state")
            })?;
            let (round, counted) = match &sent.message {
                Message::AppendEntriesReply(reply) => (reply.round, reply.counted),
                Message::InstallSnapshotReply(reply) => (reply.round, reply.counted),
                _ => {
                    check_size(step, sent)?;
                    continue;
                }
            };
            check_acknowledgement(step, sent)?;
            let was_received = round == 0 || self.rounds.get(&sent.to) >= Some(&(sent.term, round));
            step.require(Property::Confirmation, was_received, || {
                format!("confirms round {round} with `{sent}`, but has received no such round in that term")
            })?;
            step.require(Property::Protocol, !(counted && is_quarantined), || {
                format!("sends `{sent}` without saying that it is in quarantine")
            })?;
        }
        Ok(())
    }
}

/// Checks that an immediate reply to `AppendEntries` or `InstallSnapshot` doesn't acknowledge too
/// much. It may only cover entries that the request has shown to match. A reply to a snapshot may
/// also cover committed entries.
fn check_acknowledgement(step: &Step<'_>, sent: &Envelope) -> CheckResult {
    let (acknowledged, verified) = match (&sent.message, step.only_message().map(|request| &request.message)) {
        (Message::AppendEntriesReply(reply), Some(Message::AppendEntries(append))) => {
            let (AppendOutcome::Accepted { match_index } | AppendOutcome::Disputed { match_index, .. }) = reply.outcome
            else {
                return Ok(());
            };
            (match_index, append.entries.last().map_or(append.prev.index, |entry| entry.index))
        }
        (Message::InstallSnapshotReply(reply), Some(Message::InstallSnapshot(piece))) => {
            let SnapshotOutcome::Installed { match_index } = reply.outcome else {
                // A `Continue` reply makes the leader send more chunks. If the node replied before
                // writing the current chunk, chunks could pile up in memory.
                let writes = |output: &NodeOutput| matches!(output, NodeOutput::Persist(it) if !it.pieces.is_empty());
                let is_early =
                    matches!(reply.outcome, SnapshotOutcome::Continue { .. }) && step.outputs.iter().any(writes);
                return step.require(Property::Bounds, !is_early, || {
                    format!("sends `{sent}` before it has written the chunk")
                });
            };
            (match_index, piece.meta.last.index.max(step.after.commit))
        }
        _ => return Ok(()),
    };
    step.require(Property::Promise, acknowledged <= verified, || {
        format!("sends `{sent}`, but has compared its log only up to {verified}")
    })
}

fn check_size(step: &Step<'_>, sent: &Envelope) -> CheckResult {
    let options = &step.facts.options;
    let fits = match &sent.message {
        Message::AppendEntries(append) if append.entries.len() > 1 => {
            append.entries.len() <= options.append_entries_max
                && append.entries.iter().map(Entry::cost_bytes).sum::<u64>() <= options.append_bytes_max
        }
        Message::InstallSnapshot(piece) => piece.chunk.len() <= options.chunk_bytes,
        _ => true,
    };
    step.require(Property::Bounds, fits, || format!("sends `{sent}`, which is larger than its options allow"))
}
