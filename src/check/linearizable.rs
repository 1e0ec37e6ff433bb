//! Checks linearizability using the log index as the witness (paper §8; thesis 6.3, 6.4).
//!
//! Raft reports where each operation takes effect: a write at its index, and a read after its
//! index. No search is needed. The index must not be below any index that was committed when the
//! operation was invoked, and must be committed when the operation returns. The result must match a
//! reference model at that index. Invocation and return times are those seen by the clients, not by
//! the nodes.

use std::collections::BTreeMap;
use std::fmt::Display;

use super::cluster_model::ClusterModel;
use super::kv_model::{KvModel, replies_match};
use super::{CheckResult, Property, Violation, broken};
use crate::machine::kv::{KvCommand, KvQuery, KvReply};
use crate::raft::{Index, LogPosition};

/// Tracks the log indexes and results of all client operations, which are identified by number.
#[derive(Clone, Debug, Default)]
pub(super) struct Witness {
    model: KvModel,
    /// The expected reply to the command at each index.
    replies: Vec<Option<KvReply>>,
    /// For each open operation, the highest index that was committed when it was invoked.
    floors: BTreeMap<u64, Index>,
    /// Like `floors`, but for operations that the client has given up on. A node may still answer
    /// them.
    late: BTreeMap<u64, Index>,
    claimed: BTreeMap<Index, u64>,
    acknowledged: Index,
}

impl Witness {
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
        self.floors.insert(operation, committed);
    }

    /// Records that an operation ended without a result.
    pub(super) fn gave_up(&mut self, operation: u64) {
        if let Some(floor) = self.floors.remove(&operation) {
            self.late.insert(operation, floor);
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
        let floor = self.floors.remove(&operation).unwrap_or_default();
        let LogPosition { index, term } = position;
        writes_after(format_args!("operation {operation}"), floor, index)?;
        let known = cluster.committed_at(index).filter(|(known, _)| *known == term);
        let committed_command =
            known.and_then(|_| cluster.known(index, term)).and_then(|known| known.command.as_deref());
        if committed_command != Some(command) {
            return broken(Property::Outcomes, || {
                format!("operation {operation} was acknowledged at {position}, but its command is not committed there")
            });
        }
        if let Some(other) = self.claimed.insert(index, operation) {
            return broken(Property::Outcomes, || {
                format!("operations {other} and {operation} both took effect at {index}")
            });
        }
        self.acknowledged = self.acknowledged.max(index);
        let expected = self.replies.get(index.0 as usize).and_then(Option::as_ref);
        compare(operation, index, expected, reply)
    }

    pub(super) fn read(
        &mut self,
        cluster: &ClusterModel,
        operation: u64,
        query: &KvQuery,
        index: Index,
        reply: &[u8],
    ) -> CheckResult {
        let floor = self.floors.remove(&operation).unwrap_or_default();
        reads_after(format_args!("read {operation}"), floor, index)?;
        if index > cluster.frontier() {
            return broken(Property::Linearizability, || {
                format!("read {operation} reads at {index}, but only {} is committed", cluster.frontier())
            });
        }
        compare(operation, index, Some(&self.model.query(index.0, query)), reply)
    }

    /// Checks a read that was answered after its client gave up. The reply must still be correct.
    pub(super) fn read_late(&mut self, operation: u64, query: &KvQuery, index: Index, reply: &[u8]) -> CheckResult {
        let floor = self.late.remove(&operation).unwrap_or_default();
        if index < floor {
            return broken(Property::Linearizability, || {
                format!("read {operation} was invoked after {floor} was committed, but reads at {index}, and late")
            });
        }
        compare(operation, index, Some(&self.model.query(index.0, query)), reply)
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

/// Checks that a write took effect after `floor`, the highest index known to be committed when the
/// write was invoked.
pub(super) fn writes_after(label: impl Display, floor: Index, index: Index) -> CheckResult {
    if index > floor {
        return Ok(());
    }
    broken(Property::Linearizability, || {
        format!("{label} was invoked after {floor} was committed, but took effect at {index}")
    })
}

/// Checks that a read saw at least `floor`, the highest index known to be committed when the read
/// was invoked.
pub(super) fn reads_after(label: impl Display, floor: Index, index: Index) -> CheckResult {
    if index >= floor {
        return Ok(());
    }
    broken(Property::Linearizability, || {
        format!("{label} was invoked after {floor} was committed, but reads at {index}")
    })
}

fn compare(operation: u64, index: Index, expected: Option<&KvReply>, reply: &[u8]) -> CheckResult {
    match (expected, KvReply::decode(reply)) {
        (Some(expected), Ok(actual)) if replies_match(expected, &actual) => Ok(()),
        (expected, actual) => broken(Property::Linearizability, || {
            format!("operation {operation} at {index} returned {actual:?}, expected {expected:?}")
        }),
    }
}
