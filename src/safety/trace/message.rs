//! Converts a Raft message to a JSON object with its ID, cause, type, term and fields.
//!
//! The object includes the fields that affect the protocol, but omits the bytes of commands and
//! snapshots.

use super::Json;
use crate::raft::message::{AppendOutcome, SnapshotOutcome};
use crate::raft::{Cause, Entry, Envelope, Epoch, Message, NodeId};

/// Returns a message's ID. It consists of the sender, the sender's epoch (its number of starts),
/// and the message's sequence number within that epoch.
pub(crate) fn id(envelope: &Envelope) -> String {
    format!("{}/{}/{}", envelope.from, envelope.epoch, envelope.number)
}

/// Formats what caused a message to be sent. This is either the ID of a received message, or text
/// such as `boot`, `tick`, `client #4`, `disk 7` or `machine`.
///
/// A message ID includes the sender's epoch (its number of starts), but `cause` doesn't record it.
/// `epoch_of` supplies the sender's newest epoch instead. That is always the right one, because
/// nodes ignore messages from earlier epochs.
pub(crate) fn cause(cause: &Cause, epoch_of: impl Fn(NodeId) -> Option<Epoch>) -> String {
    match cause {
        Cause::Message { from, number, .. } => {
            format!("{from}/{}/{number}", epoch_of(*from).unwrap_or_default())
        }
        Cause::Boot | Cause::Tick | Cause::Client(_) | Cause::Disk { .. } | Cause::Machine => cause.to_string(),
    }
}

/// Converts a message to a JSON object. `cause` names the input that made the node send the
/// message, if known.
pub(crate) fn message(envelope: &Envelope, cause: Option<String>) -> Json {
    let mut fields: Vec<(&'static str, Json)> = vec![("id", id(envelope).into())];
    fields.extend(cause.map(|cause| ("cause", cause.into())));
    fields.extend([
        ("from", envelope.from.into()),
        ("to", envelope.to.into()),
        ("type", envelope.message.kind().name().into()),
        ("term", Json::from(envelope.term)),
    ]);
    match &envelope.message {
        Message::PreVote { last }
        | Message::RequestVote { last }
        | Message::TimeoutNow { last }
        | Message::TransferVote { last } => fields.push(("last", (*last).into())),
        Message::PreVoteReply { campaign_term, granted } => {
            fields.extend([("campaign_term", Json::from(*campaign_term)), ("granted", (*granted).into())]);
        }
        Message::RequestVoteReply { granted } => fields.push(("granted", (*granted).into())),
        Message::AppendEntries(append) => fields.extend([
            ("prev", Json::from(append.prev)),
            ("entries", append.entries.iter().map(Entry::position).collect::<Vec<_>>().into()),
            ("commit", append.commit.into()),
            ("stream", append.stream.into()),
            ("round", append.round.into()),
        ]),
        Message::AppendEntriesReply(reply) => {
            match reply.outcome {
                AppendOutcome::Accepted { match_index } => fields.push(("match", match_index.into())),
                AppendOutcome::Rejected { prev, hint } => {
                    let rejection = vec![("prev", Json::from(prev)), ("hint", hint.into())];
                    fields.push(("reject", Json::Object(rejection)));
                }
                AppendOutcome::NotChecked => fields.push(("not_looked", true.into())),
                AppendOutcome::Disputed { match_index, index, digest } => {
                    fields.push(("match", match_index.into()));
                    fields.push(("disputes", index.into()));
                    fields.push(("digest", digest.to_string().into()));
                }
            }
            fields.extend([("stream", Json::from(reply.stream)), ("round", reply.round.into())]);
            fields.push(("counted", reply.counted.into()));
        }
        Message::InstallSnapshot(piece) => fields.extend([
            ("last", Json::from(piece.meta.last)),
            ("offset", piece.offset.into()),
            ("bytes", piece.chunk.len().into()),
            ("size", piece.meta.size_bytes.into()),
            ("stream", piece.stream.into()),
            ("round", piece.round.into()),
        ]),
        Message::InstallSnapshotReply(reply) => {
            fields.push(("last", reply.last.into()));
            match reply.outcome {
                SnapshotOutcome::Continue { next_offset } => fields.push(("next_offset", next_offset.into())),
                SnapshotOutcome::Installing => fields.push(("installing", true.into())),
                SnapshotOutcome::Installed { match_index } => fields.push(("match", match_index.into())),
                SnapshotOutcome::Corrupt => fields.push(("corrupt", true.into())),
            }
            fields.extend([("stream", Json::from(reply.stream)), ("round", reply.round.into())]);
            fields.push(("counted", reply.counted.into()));
        }
        Message::ReadIndex { ticket } => fields.push(("ticket", ticket.0.into())),
        Message::ReadIndexReply { ticket, index, .. } => {
            fields.extend([("ticket", Json::from(ticket.0)), ("index", (*index).into())]);
        }
        Message::LostEntries { had, .. } => fields.push(("had", (*had).into())),
        Message::Removed { index } => fields.push(("index", (*index).into())),
    }
    Json::Object(fields)
}
