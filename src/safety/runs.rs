//! Follows each node through its restarts, to notice that a cluster has gone back to an earlier
//! state, as after the same backup was restored twice.
//!
//! A node that restarts must win a new election. Its term, and the index of its first entry, are
//! then above those of every entry that it had reported as committed (paper §5.4). A leader that
//! breaks this rule, and that a majority follows, continues another history.
//!
//! Only reports that came through one address are compared, because only those arrive in order. A
//! node is compared only with itself, so one that lags or is cut off proves nothing.

use std::collections::BTreeMap;

use crate::model::node_view::term_at;
use crate::raft::{Epoch, Index, LogPosition, NodeId, Role, Status, Term};

/// What is known about one node at one address.
#[derive(Clone, Debug, Default)]
struct Run {
    epoch: Epoch,
    at_us: u64,
    commit: Index,
    /// Whether the connection is newer than the last report.
    has_reconnected: bool,
    /// The newest committed entry that the node has ever reported.
    newest: LogPosition,
    /// The same, for the runs that have ended.
    before_restart: Option<LogPosition>,
}

/// The runs of the nodes of one cluster.
#[derive(Clone, Debug, Default)]
pub(super) struct Runs {
    by_address: BTreeMap<String, BTreeMap<NodeId, Run>>,
    rollback: Option<String>,
}

impl Runs {
    /// Records that the next report from `address` may come from another process.
    pub(super) fn reconnected(&mut self, address: &str) {
        for run in self.by_address.entry(address.to_owned()).or_default().values_mut() {
            run.has_reconnected = true;
        }
    }

    /// Records a report that was made at `at_us` on the node's clock. Returns whether the node has
    /// started again on a data directory that does not descend from its previous one.
    pub(super) fn record(&mut self, address: &str, status: &Status, at_us: u64) -> bool {
        let Some(nodes) = self.by_address.get_mut(address) else { return false };
        let run = nodes.entry(status.id).or_default();
        if status.epoch == run.epoch && at_us == run.at_us {
            return false;
        }
        // Two directories can have the same epoch. Within one connection, however, a commit index
        // that falls is the fault of one process.
        let has_gone_back = at_us < run.at_us || (run.has_reconnected && status.commit < run.commit);
        let is_replaced = status.epoch < run.epoch || (status.epoch == run.epoch && has_gone_back);
        if is_replaced || status.epoch > run.epoch {
            run.before_restart = Some(run.newest);
        }
        run.epoch = status.epoch;
        run.at_us = at_us;
        run.commit = status.commit;
        run.has_reconnected = false;
        if status.commit > run.newest.index {
            let term = term_at(status, status.commit).unwrap_or(Term::ZERO);
            run.newest = LogPosition { index: status.commit, term };
        }
        if let Some(before) = run.before_restart
            && let Some(first) = first_commit_as_leader(status)
            && (first.index <= before.index || first.term <= before.term)
            && self.rollback.is_none()
        {
            self.rollback = Some(format!("{} committed entry {before}, and later entry {first}", status.id));
        }
        is_replaced
    }

    /// Returns the evidence that the cluster's history has gone backward, if there is any.
    pub(super) fn rollback(&self) -> Option<&str> {
        self.rollback.as_deref()
    }
}

/// Returns the first entry of its own term in a leader's log, once that entry is committed.
fn first_commit_as_leader(status: &Status) -> Option<LogPosition> {
    let newest = status.terms.last()?;
    let is_own = status.role == Role::Leader && newest.term == status.hard_state.current_term;
    if is_own && status.commit >= newest.first {
        Some(LogPosition { index: newest.first, term: newest.term })
    } else {
        None
    }
}
