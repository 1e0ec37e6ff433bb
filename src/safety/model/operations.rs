//! Checks the replies to client operations.
//!
//! Linearizability is checked using the log index as the witness (paper §8; thesis 6.3, 6.4).
//!
//! Raft reports where each operation takes effect: a write at its index, and a read after its
//! index. No search is needed. The index must not be below any index that was committed when the
//! operation was invoked, and must be committed when the operation returns. The result must match a
//! reference model at that index. Invocation and return times are those seen by the clients, not by
//! the nodes.

use std::collections::BTreeMap;

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_128;

use super::cluster::ClusterModel;
use crate::machine::kv::{KvCommand, KvPage, KvQuery, KvReply};
use crate::raft::{Index, LogPosition, NodeId};
use crate::safety::{CheckResult, Property, Violation, rules, violation};

/// Tracks the log indexes and results of all client operations, which are identified by number.
#[derive(Clone, Debug, Default)]
pub(super) struct OperationChecker {
    model: KvModel,
    /// The expected reply to the command at each index.
    replies: Vec<Option<KvReply>>,
    /// For each open operation, the highest index that was committed when it was invoked.
    commit_at_invocation: BTreeMap<u64, Index>,
    /// The operations whose clients have given up, each with the commit index when it was invoked.
    /// They are kept because a node may still answer them.
    abandoned: BTreeMap<u64, Index>,
    operation_at_index: BTreeMap<Index, u64>,
    acknowledged: Index,
}

impl OperationChecker {
    /// Applies the next committed entry to the model, and returns the expected reply. `command` is
    /// `None` for a no-op.
    pub(super) fn committed(
        &mut self,
        index: Index,
        command: Option<&[u8]>,
    ) -> Result<Option<&KvReply>, Box<Violation>> {
        self.replies.resize(index.0 as usize, None);
        let expected = match command.map(KvCommand::decode) {
            None => None,
            Some(Ok(command)) => Some(self.model.apply(index.0, &command)),
            Some(Err(error)) => {
                let evidence = format!("the command at {index} cannot be decoded: {error}");
                return Err(Box::new(Violation { property: Property::Outcomes, evidence }));
            }
        };
        self.replies.push(expected);
        Ok(self.replies.last().and_then(Option::as_ref))
    }

    pub(super) fn invoked(&mut self, operation: u64, committed: Index) {
        self.commit_at_invocation.insert(operation, committed);
    }

    /// Records that an operation ended without a result.
    pub(super) fn gave_up(&mut self, operation: u64) {
        if let Some(floor) = self.commit_at_invocation.remove(&operation) {
            self.abandoned.insert(operation, floor);
        }
    }

    pub(super) fn wrote(
        &mut self,
        cluster: &ClusterModel,
        operation: u64,
        command: &[u8],
        position: LogPosition,
        reply: &[u8],
    ) -> CheckResult {
        let floor = self.commit_at_invocation.remove(&operation).unwrap_or_default();
        let LogPosition { index, term } = position;
        rules::check_write_index(format_args!("operation {operation}"), floor, index)?;
        let known = cluster.committed_at(index).filter(|(known, _)| *known == term);
        let committed_command =
            known.and_then(|_| cluster.entry(index, term)).and_then(|known| known.command.as_deref());
        if committed_command != Some(command) {
            return violation(Property::Outcomes, || {
                format!("operation {operation} was acknowledged at {position}, but its command is not committed there")
            });
        }
        if let Some(other) = self.operation_at_index.insert(index, operation) {
            return violation(Property::Outcomes, || {
                format!("operations {other} and {operation} both took effect at {index}")
            });
        }
        self.acknowledged = self.acknowledged.max(index);
        let expected = self.replies.get(index.0 as usize).and_then(Option::as_ref);
        check_reply(operation, index, expected, reply)
    }

    pub(super) fn read(
        &mut self,
        cluster: &ClusterModel,
        operation: u64,
        query: &KvQuery,
        index: Index,
        reply: &[u8],
    ) -> CheckResult {
        let floor = self.commit_at_invocation.remove(&operation).unwrap_or_default();
        rules::check_read_index(format_args!("read {operation}"), floor, index)?;
        if index > cluster.commit_index() {
            return violation(Property::Linearizability, || {
                format!("read {operation} reads at {index}, but only {} is committed", cluster.commit_index())
            });
        }
        check_reply(operation, index, Some(&self.model.query(index.0, query)), reply)
    }

    /// Checks a read that was answered after its client gave up. The reply must still be correct.
    pub(super) fn read_late(&mut self, operation: u64, query: &KvQuery, index: Index, reply: &[u8]) -> CheckResult {
        let floor = self.abandoned.remove(&operation).unwrap_or_default();
        if index < floor {
            return violation(Property::Linearizability, || {
                format!("read {operation} was invoked after {floor} was committed, but reads at {index}, and late")
            });
        }
        check_reply(operation, index, Some(&self.model.query(index.0, query)), reply)
    }

    /// Returns the highest index of an acknowledged write.
    pub(super) fn acknowledged(&self) -> Index {
        self.acknowledged
    }

    /// Returns the expected reply to `query` after `index` has been applied.
    pub(super) fn expected_reply(&self, index: Index, query: &KvQuery) -> KvReply {
        self.model.query(index.0, query)
    }
}

fn check_reply(operation: u64, index: Index, expected: Option<&KvReply>, reply: &[u8]) -> CheckResult {
    match (expected, KvReply::decode(reply)) {
        (Some(expected), Ok(actual)) if replies_match(expected, &actual) => Ok(()),
        (expected, actual) => violation(Property::Linearizability, || {
            format!("operation {operation} at {index} returned {actual:?}, expected {expected:?}")
        }),
    }
}

/// Checks local reads (paper §8; `level` in `docs/reference/formats.md`).
///
/// A local read is not linearizable, and can be arbitrarily stale. It must still return a state
/// that the cluster has been in: the state after the node's applied index, which is included in the
/// reply. That index must be committed, and must not decrease while the node runs. Each reply is
/// compared with the checker's reference model at the moment the node produces it.
pub(super) fn check_local_read(
    cluster: &ClusterModel,
    operations: &OperationChecker,
    id: NodeId,
    floor: Index,
    query: &KvQuery,
    index: Index,
    reply: &[u8],
) -> CheckResult {
    let cluster_commit = cluster.commit_index();
    if index > cluster_commit {
        return violation(Property::LocalReads, || {
            format!("{id} reads at {index}, but only {cluster_commit} is committed")
        });
    }
    if index < floor {
        return violation(Property::LocalReads, || format!("{id} reads at {index} after it has read at {floor}"));
    }
    let applied = cluster.node(id).applied;
    if index != applied {
        return violation(Property::LocalReads, || {
            format!("{id} reports a read at {index}, but has applied {applied}")
        });
    }
    let expected = operations.expected_reply(index, query);
    match KvReply::decode(reply) {
        Ok(actual) if replies_match(&expected, &actual) => Ok(()),
        actual => {
            violation(Property::LocalReads, || format!("{id} reads {actual:?} at {index}, expected {expected:?}"))
        }
    }
}

#[derive(Clone, Copy, Debug, Default)]
struct Counts {
    submitted: u32,
    refused: u32,
    committed: u32,
    committed_at: Index,
}

/// Checks that a refused command never takes effect (paper §8). A command is refused if its client
/// is told that it was not applied, as opposed to applied or unknown.
///
/// A command may be committed at most once for each submission that was not refused. A workload's
/// commands are unique, so each is committed at most once. The commit and the refusal can come in
/// either order, so the check runs on both.
#[derive(Clone, Debug, Default)]
pub(super) struct Outcomes {
    /// How often each command was submitted, refused and committed, keyed by the command's hash.
    commands: BTreeMap<u128, Counts>,
}

impl Outcomes {
    pub(super) fn submitted(&mut self, command: &[u8]) {
        self.commands.entry(xxh3_128(command)).or_default().submitted += 1;
    }

    /// Records that a command was reported as not applied, and checks that it was not committed.
    pub(super) fn refused(&mut self, command: &[u8]) -> CheckResult {
        let counts = self.commands.entry(xxh3_128(command)).or_default();
        counts.refused += 1;
        counts.check()
    }

    pub(super) fn committed(&mut self, index: Index, command: &[u8]) -> CheckResult {
        let counts = self.commands.entry(xxh3_128(command)).or_default();
        counts.committed += 1;
        counts.committed_at = index;
        counts.check()
    }
}

impl Counts {
    fn check(self) -> CheckResult {
        if self.committed + self.refused <= self.submitted {
            return Ok(());
        }
        violation(Property::Outcomes, || {
            format!(
                "the command at {} was submitted {} times, refused {} times and committed {} times",
                self.committed_at, self.submitted, self.refused, self.committed
            )
        })
    }
}

/// A reference implementation of the key-value store that keeps every version (paper §8).
///
/// The model stores each key's value after every index that changed it, so it can answer a read at
/// any index. The caller must apply each committed command exactly once, in log order.
#[derive(Clone, Debug, Default)]
struct KvModel {
    keys: BTreeMap<Bytes, Vec<(u64, Option<Bytes>)>>,
}

impl KvModel {
    fn value_at(&self, key: &[u8], index: u64) -> Option<&Bytes> {
        let versions = self.keys.get(key)?;
        let after = versions.partition_point(|(written_at, _)| *written_at <= index);
        versions.get(after.checked_sub(1)?)?.1.as_ref()
    }

    /// Applies the command at `index` and returns the expected reply.
    fn apply(&mut self, index: u64, command: &KvCommand) -> KvReply {
        let (key, value, reply) = match command {
            KvCommand::Set { key, value } => (key, Some(value.clone()), KvReply::Stored),
            KvCommand::Delete { key } => (key, None, KvReply::Deleted(self.value_at(key, index).is_some())),
            KvCommand::Cas { key, expected, new } => {
                let current = self.value_at(key, index).cloned();
                if current != *expected {
                    return KvReply::Swapped { swapped: false, current };
                }
                (key, Some(new.clone()), KvReply::Swapped { swapped: true, current: None })
            }
            KvCommand::Incr { key, delta } => {
                let number = self
                    .value_at(key, index)
                    .map_or(Some(0), |value| str::from_utf8(value).ok().and_then(|text| text.parse::<i64>().ok()));
                let Some(sum) = number.and_then(|number| number.checked_add(*delta)) else {
                    // The checker doesn't compare error messages, but this one's length still
                    // matters. Sessions cache their replies, and the length counts toward the
                    // cache's size limit.
                    return KvReply::Error("the value is not a whole number of 64 bits".to_owned());
                };
                (key, Some(Bytes::from(sum.to_string())), KvReply::Number(sum))
            }
        };
        self.keys.entry(key.clone()).or_default().push((index, value));
        reply
    }

    /// Returns the expected reply to `query` after everything up to `index` has been applied.
    fn query(&self, index: u64, query: &KvQuery) -> KvReply {
        match query {
            KvQuery::Get { key } => KvReply::Value(self.value_at(key, index).cloned()),
            KvQuery::List { prefix, limit } | KvQuery::Page(KvPage { prefix, limit, .. }) => {
                let start = query.page().map_or_default(|page| page.start());
                let from = self.keys.range(start..).take_while(|(key, _)| key.starts_with(prefix));
                let mut found: Vec<_> = from
                    .filter_map(|(key, _)| Some((key.clone(), self.value_at(key, index)?.clone())))
                    .take(*limit as usize + 1)
                    .collect();
                let more = found.len() as u64 > *limit;
                found.truncate(*limit as usize);
                KvReply::Entries(found, more)
            }
        }
    }
}

/// Returns whether a reply matches the expected one. Any two errors match.
fn replies_match(expected: &KvReply, actual: &KvReply) -> bool {
    match (expected, actual) {
        (KvReply::Error(_), KvReply::Error(_)) => true,
        (expected, actual) => expected == actual,
    }
}
