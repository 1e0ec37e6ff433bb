//! The trace format, which records what nodes do as one JSON object per line
//! (`docs/reference/formats.md`, "Trace of what nodes did").
//!
//! A trace contains everything needed to check the safety properties of Figure 3: durable votes,
//! stored entries, commits and applied entries. An independent checker can be written from these
//! lines alone.
//!
//! Fields are only ever added to the format. Each node's lines are numbered consecutively from 1.

pub mod json;
pub mod line;
pub mod message;

use xxhash_rust::xxh3::xxh3_128;

pub use json::Json;

use crate::raft::event::StepDownReason;
use crate::raft::{Base, Digest, Index, LogPosition, NodeId, Recovered, Term};

/// The version of the trace format, which is included in each `boot` line.
pub(crate) const VERSION: u64 = 1;

/// Returns the 128-bit xxh3 hash that identifies a command in a trace. A no-op entry is hashed as
/// an empty command.
pub(crate) fn command_hash(command: &[u8]) -> Digest {
    Digest(xxh3_128(command))
}

/// An action of a node, as recorded in its trace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum TraceRecord {
    /// The node started with the state recovered from its disk.
    Boot {
        /// The number of times that the node has started.
        epoch: u64,
        term: Term,
        /// The candidate that the node voted for in `term`.
        vote: Option<NodeId>,
        /// The commit index at startup, which is the last index of the snapshot.
        commit: Index,
        /// The last entry covered by the snapshot.
        snapshot: Option<LogPosition>,
        /// The first index of the log.
        first: Index,
        /// The last index of the log.
        last: Index,
        /// The first entry of each term in the log.
        terms: Vec<LogPosition>,
        /// Whether the node is quarantined because its log may be incomplete.
        quarantined: bool,
    },
    /// The node persisted a new term without a vote.
    Term { term: Term },
    /// The node persisted a vote, possibly for itself.
    Vote {
        /// The term in which the vote was cast.
        term: Term,
        /// The candidate that received the vote.
        candidate: NodeId,
    },
    /// The node was elected leader.
    Leader {
        /// The term in which the node was elected.
        term: Term,
        /// The voters at the time of the election.
        voters: Vec<NodeId>,
        /// The previous voters, if the configuration is joint.
        outgoing: Vec<NodeId>,
    },
    /// The node stopped being the leader.
    StepDown {
        /// The term in which the node was the leader.
        term: Term,
        reason: StepDownReason,
    },
    /// An entry was appended to the log, but is not durable yet.
    Append {
        /// The node's current term.
        term: Term,
        /// The index and term of the entry.
        at: LogPosition,
        /// The hash of the entry's command.
        hash: Digest,
    },
    /// A conflicting suffix was removed from the log.
    Truncate {
        /// The node's current term.
        term: Term,
        /// The first index that was removed.
        from: Index,
    },
    /// The node's durable index advanced.
    Durable { index: Index },
    /// The node's commit index advanced.
    Commit {
        /// The node's current term.
        term: Term,
        index: Index,
    },
    /// An entry was applied.
    Apply {
        /// The index and term of the entry.
        at: LogPosition,
        /// The hash of the entry's command.
        hash: Digest,
    },
    /// The node took and persisted a snapshot, or installed one.
    Snapshot {
        last: LogPosition,
        /// The digest of the state machine.
        digest: Digest,
        /// Whether the snapshot came from the leader, and replaced the log and the state machine.
        installed: bool,
    },
    /// Entries that a snapshot covers were removed from the start of the log.
    Compact {
        /// The last entry that was removed.
        to: LogPosition,
    },
    /// A message was sent.
    Send {
        to: NodeId,
        /// The message as a JSON object.
        message: Json,
    },
    Recv {
        from: NodeId,
        /// The message as a JSON object.
        message: Json,
    },
    /// The node stopped as if its process had been killed, losing all unsynced data.
    Crash {
        /// Why the node halted, if it did so by itself.
        reason: Option<String>,
    },
    /// The node shut down cleanly, so everything that it stored is durable.
    Stop,
    /// Trace lines were dropped because they could not be written fast enough.
    Gap {
        /// The number of dropped lines.
        lost: u64,
    },
}

/// A line of a trace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TraceLine {
    /// The node that the line describes.
    pub node: NodeId,
    /// The line's sequence number, counting from 1 for each node.
    pub seq: u64,
    /// The cluster time, in microseconds.
    pub at_us: u64,
    /// The action that the node performed.
    pub record: TraceRecord,
}

impl TraceLine {
    /// Converts the line to a JSON object.
    pub(crate) fn json(&self) -> Json {
        let (name, record_fields) = self.record.fields();
        let mut fields: Vec<(&'static str, Json)> = vec![
            ("ev", name.into()),
            ("node", self.node.into()),
            ("seq", self.seq.into()),
            ("at_us", Json::Number(self.at_us)),
        ];
        fields.extend(record_fields);
        Json::Object(fields)
    }
}

impl TraceRecord {
    /// Creates the `boot` trace record for a node that starts from the `recovered` state.
    pub(crate) fn boot(recovered: &Recovered) -> Self {
        let Recovered { epoch, hard_state, snapshot, base, entries, quarantine, promised: _ } = recovered;
        let snapshot = snapshot.as_ref().map(|meta| meta.last);
        let mut base: Base = *base;
        let mut entries = entries.as_slice();
        // If the log does not contain the snapshot's last entry, the snapshot replaces the log.
        let has = |last: LogPosition| base.position == last || entries.iter().any(|entry| entry.position() == last);
        if let Some(last) = snapshot.filter(|last| !has(*last)) {
            base.position = last;
            entries = &[];
        }
        let mut terms: Vec<LogPosition> = Vec::new();
        for entry in entries {
            if terms.last().is_none_or(|run| run.term != entry.term) {
                terms.push(entry.position());
            }
        }
        Self::Boot {
            epoch: epoch.0,
            term: hard_state.current_term,
            vote: hard_state.voted_for,
            commit: snapshot.map_or(Index::ZERO, |last| last.index),
            snapshot,
            first: base.position.index.next(),
            last: entries.last().map_or(base.position.index, |entry| entry.index),
            terms,
            quarantined: quarantine.is_some(),
        }
    }

    /// Returns the record's event name and fields in the trace format.
    fn fields(&self) -> (&'static str, Vec<(&'static str, Json)>) {
        match self {
            Self::Boot { epoch, term, vote, commit, snapshot, first, last, terms, quarantined } => (
                "boot",
                vec![
                    ("term", (*term).into()),
                    ("vote", (*vote).into()),
                    ("commit", (*commit).into()),
                    ("snap", (*snapshot).into()),
                    ("first", (*first).into()),
                    ("last", (*last).into()),
                    ("terms", terms.clone().into()),
                    ("epoch", (*epoch).into()),
                    ("quarantined", (*quarantined).into()),
                    ("version", VERSION.into()),
                ],
            ),
            Self::Term { term } => ("term", vec![("term", (*term).into())]),
            Self::Vote { term, candidate } => ("vote", vec![("term", (*term).into()), ("for", (*candidate).into())]),
            Self::Leader { term, voters, outgoing } => {
                let voters = match outgoing.as_slice() {
                    [] => Json::from(voters.clone()),
                    _ => vec![Json::from(outgoing.clone()), voters.clone().into()].into(),
                };
                ("leader", vec![("term", (*term).into()), ("voters", voters)])
            }
            Self::Append { term, at, hash } => {
                let mut fields = vec![("term", Json::from(*term))];
                fields.extend(entry(*at, *hash));
                ("append", fields)
            }
            Self::StepDown { term, reason } => {
                ("step_down", vec![("term", (*term).into()), ("why", reason.to_string().into())])
            }
            Self::Truncate { term, from } => ("truncate", vec![("term", (*term).into()), ("from", (*from).into())]),
            Self::Durable { index } => ("durable", vec![("i", (*index).into())]),
            Self::Commit { term, index } => ("commit", vec![("term", (*term).into()), ("i", (*index).into())]),
            Self::Apply { at, hash } => ("apply", entry(*at, *hash)),
            Self::Snapshot { last, digest, installed } => {
                let mut fields = entry(*last, *digest);
                fields.push(("installed", (*installed).into()));
                ("snapshot", fields)
            }
            Self::Compact { to } => ("compact", vec![("i", to.index.into()), ("et", to.term.into())]),
            Self::Send { to, message } => ("send", vec![("to", (*to).into()), ("m", message.clone())]),
            Self::Recv { from, message } => ("recv", vec![("from", (*from).into()), ("m", message.clone())]),
            Self::Crash { reason } => ("crash", reason.iter().map(|reason| ("why", reason.as_str().into())).collect()),
            Self::Stop => ("stop", Vec::new()),
            Self::Gap { lost } => ("gap", vec![("lost", (*lost).into())]),
        }
    }
}

fn entry(at: LogPosition, hash: Digest) -> Vec<(&'static str, Json)> {
    vec![("i", at.index.into()), ("et", at.term.into()), ("h", hash.into())]
}
