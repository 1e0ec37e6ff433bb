//! Linearizability of every run, with the log index as the witness (paper §8; thesis 6.3, 6.4).
//!
//! Raft reports where each operation takes effect: a write at its index, a read after its index. So no search is
//! needed. The index must not be below any that was committed when the operation was invoked, it must be
//! committed when the operation returns, and the result must be that of a model at this index.
//!
//! Kept true: real time is that of the clients, not of the nodes.
//! Not here: judging without the indexes (`wing_gong.rs`).

use std::collections::BTreeMap;
use std::fmt::Display;

use super::cluster_model::ClusterModel;
use super::kv_model::{KvModel, agrees};
use super::{CheckResult, Property, Violation, broken};
use crate::machine::kv::{KvCommand, KvQuery, KvReply};
use crate::raft::{Index, LogPosition};

/// Indexes and results of all client operations. Operations are named by number.
#[derive(Clone, Debug, Default)]
pub(super) struct Witness {
    model: KvModel,
    /// The expected reply to the command at each index.
    replies: Vec<Option<KvReply>>,
    /// For each open operation: the highest index that was committed when it was invoked.
    floors: BTreeMap<u64, Index>,
    /// The same for reads that are open at a node, but not for their client.
    late: BTreeMap<u64, Index>,
    claimed: BTreeMap<Index, u64>,
    acknowledged: Index,
}

impl Witness {
    /// The entry at the next index is committed; `command` is `None` for a no-op. Returns the expected reply.
    pub(super) fn committed(
        &mut self,
        index: Index,
        command: Option<&[u8]>,
    ) -> Result<Option<&KvReply>, Box<Violation>> {
        self.replies.resize(index.0 as usize, None);
        let right = match command.map(KvCommand::decode) {
            None => None,
            Some(Ok(command)) => Some(self.model.apply(index.0, &command)),
            Some(Err(why)) => {
                let evidence = format!("the command at {index} cannot be decoded: {why}");
                return Err(Box::new(Violation { property: Property::Outcomes, evidence }));
            }
        };
        self.replies.push(right);
        Ok(self.replies.last().and_then(Option::as_ref))
    }

    pub(super) fn invoked(&mut self, operation: u64, committed: Index) {
        self.floors.insert(operation, committed);
    }

    /// The operation ended without an index.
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
        let here = known.and_then(|_| cluster.known(index, term)).and_then(|known| known.command.as_deref());
        if here != Some(command) {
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
        let right = self.replies.get(index.0 as usize).and_then(Option::as_ref);
        compare(operation, index, right, reply)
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

    /// A read is answered although its client does not wait any more. The answer must have been right all the same.
    pub(super) fn read_late(&mut self, operation: u64, query: &KvQuery, index: Index, reply: &[u8]) -> CheckResult {
        let floor = self.late.remove(&operation).unwrap_or_default();
        if index < floor {
            return broken(Property::Linearizability, || {
                format!("read {operation} was invoked after {floor} was committed, but reads at {index}, and late")
            });
        }
        compare(operation, index, Some(&self.model.query(index.0, query)), reply)
    }

    /// Highest index of an acknowledged write.
    pub(super) fn acknowledged(&self) -> Index {
        self.acknowledged
    }

    /// The expected reply to `query` after `index`.
    pub(super) fn expected_reply(&self, index: Index, query: &KvQuery) -> KvReply {
        self.model.query(index.0, query)
    }
}

/// A write took effect at `index`; when it was invoked, `floor` was known to be committed.
pub(super) fn writes_after(who: impl Display, floor: Index, index: Index) -> CheckResult {
    if index > floor {
        return Ok(());
    }
    broken(Property::Linearizability, || {
        format!("{who} was invoked after {floor} was committed, but took effect at {index}")
    })
}

/// A read saw the state at `index`; when it was invoked, `floor` was known to be committed.
pub(super) fn reads_after(who: impl Display, floor: Index, index: Index) -> CheckResult {
    if index >= floor {
        return Ok(());
    }
    broken(Property::Linearizability, || format!("{who} was invoked after {floor} was committed, but reads at {index}"))
}

fn compare(operation: u64, index: Index, right: Option<&KvReply>, reply: &[u8]) -> CheckResult {
    match (right, KvReply::decode(reply)) {
        (Some(right), Ok(given)) if agrees(right, &given) => Ok(()),
        (right, given) => broken(Property::Linearizability, || {
            format!("operation {operation} at {index} returned {given:?}, expected {right:?}")
        }),
    }
}
