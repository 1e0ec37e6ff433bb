//! The trace of what nodes do, one JSON object per line, for other programs (`docs/reference/formats.md`, "Trace of what nodes
//! did").
//!
//! A trace has everything that the safety properties of Figure 3 need: durable votes, stored entries, commits and
//! applied entries. An independent checker can be written from these lines alone.
//!
//! Kept true: fields are only ever added; the lines of one node are numbered from 1, without a gap.
//! Not here: when a line is written (`node/tracer.rs`), the file (`cli/`).

pub mod json;
pub mod line;
pub mod message;

use xxhash_rust::xxh3::xxh3_128;

pub use json::Json;

use crate::raft::event::StepDownReason;
use crate::raft::{Base, Digest, Index, LogPosition, NodeId, Recovered, Term};

/// Version of the format; each start of a node begins with it.
pub const VERSION: u64 = 1;

/// Identifies a command in a trace: its xxh3 hash in 128 bits. A no-op has the hash of zero bytes.
#[must_use]
pub fn command_hash(command: &[u8]) -> Digest {
    Digest(xxh3_128(command))
}

/// Something that a node did.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TraceRecord {
    /// The node started with what its disk gave back.
    Boot {
        /// Number of starts of this node so far.
        epoch: u64,
        term: Term,
        /// Candidate that got the node's vote in that term.
        vote: Option<NodeId>,
        /// Commit index at the start: the last index of the snapshot.
        commit: Index,
        /// Last entry of the snapshot.
        snapshot: Option<LogPosition>,
        /// First index of the log.
        first: Index,
        /// Last index of the log.
        last: Index,
        /// First entry of each term in the log.
        terms: Vec<LogPosition>,
        /// The log may be incomplete.
        quarantined: bool,
    },
    /// A new current term is durable, without a vote.
    Term { term: Term },
    /// A vote is durable; a candidate's vote for itself counts too.
    Vote {
        /// Term of the vote.
        term: Term,
        /// Candidate that got the vote.
        candidate: NodeId,
    },
    /// The node was elected.
    Leader {
        /// Term in which it leads.
        term: Term,
        /// Voting members at that time.
        voters: Vec<NodeId>,
        /// While voters change: those before the change.
        outgoing: Vec<NodeId>,
    },
    /// The node leads no more.
    StepDown {
        /// The term in which it led.
        term: Term,
        why: StepDownReason,
    },
    /// An entry was appended to the log; it is not durable yet.
    Append {
        /// Current term of the node.
        term: Term,
        /// Index and term of the entry.
        at: LogPosition,
        /// Hash of its command.
        hash: Digest,
    },
    /// A conflicting suffix was removed.
    Truncate {
        /// Current term of the node.
        term: Term,
        /// First index that was removed.
        from: Index,
    },
    /// The durable index rose.
    Durable { index: Index },
    /// The node's commit index rose.
    Commit {
        /// Current term of the node.
        term: Term,
        index: Index,
    },
    /// An entry was applied.
    Apply {
        /// Index and term of the entry.
        at: LogPosition,
        /// Hash of its command.
        hash: Digest,
    },
    /// A snapshot was taken and is durable, or one was installed.
    Snapshot {
        last: LogPosition,
        /// Digest of the state machine.
        digest: Digest,
        /// Whether it came from the leader and replaced the log and the state machine.
        installed: bool,
    },
    /// Entries that a snapshot covers were removed from the start of the log.
    Compact {
        /// Last entry that was removed.
        to: LogPosition,
    },
    /// A message was sent.
    Send {
        to: NodeId,
        /// The message as an object.
        message: Json,
    },
    Recv {
        from: NodeId,
        /// The message as an object.
        message: Json,
    },
    /// The node stopped as if its process had been killed; what was not durable is lost.
    Crash {
        /// Reason, if the node halted by itself.
        why: Option<String>,
    },
    /// The node shut down cleanly; everything it stored is durable.
    Stop,
    /// Lines were dropped because the file was too slow.
    Gap {
        /// Number of dropped lines.
        lost: u64,
    },
}

/// A line of a trace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TraceLine {
    /// Node that the line is about.
    pub node: NodeId,
    /// Number of the line, counting the lines of this node from 1.
    pub seq: u64,
    /// Cluster time in microseconds.
    pub at_us: u64,
    /// What the node did.
    pub record: TraceRecord,
}

impl TraceLine {
    /// The line as a JSON object.
    #[must_use]
    pub fn json(&self) -> Json {
        let (name, own) = self.record.fields();
        let mut fields: Vec<(&'static str, Json)> = vec![
            ("ev", name.into()),
            ("node", self.node.into()),
            ("seq", self.seq.into()),
            ("at_us", Json::Number(self.at_us)),
        ];
        fields.extend(own);
        Json::Object(fields)
    }
}

impl TraceRecord {
    /// The first record of a node that starts with this state.
    #[must_use]
    pub fn boot(recovered: &Recovered) -> Self {
        let Recovered { epoch, hard_state, snapshot, base, entries, quarantine, promised: _ } = recovered;
        let snapshot = snapshot.as_ref().map(|meta| meta.last);
        let mut base: Base = *base;
        let mut entries = entries.as_slice();
        // The snapshot replaces a log that does not have its last entry.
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

    /// Name and fields of the record in the format.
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
            Self::StepDown { term, why } => {
                ("step_down", vec![("term", (*term).into()), ("why", why.to_string().into())])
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
            Self::Crash { why } => ("crash", why.iter().map(|why| ("why", why.as_str().into())).collect()),
            Self::Stop => ("stop", Vec::new()),
            Self::Gap { lost } => ("gap", vec![("lost", (*lost).into())]),
        }
    }
}

fn entry(at: LogPosition, hash: Digest) -> Vec<(&'static str, Json)> {
    vec![("i", at.index.into()), ("et", at.term.into()), ("h", hash.into())]
}
