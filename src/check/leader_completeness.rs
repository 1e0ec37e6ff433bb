//! Leader Completeness: a committed entry is in the logs of the leaders of all higher terms (paper
//! §5.4, Figure 3).
//!
//! The property is checked when a leader is elected, and when an entry is committed while a newer
//! leader exists. One comparison is enough, because an entry's hash chain covers all earlier
//! entries.

use std::collections::BTreeMap;

use super::cluster_model::ClusterModel;
use super::{CheckResult, Property, broken};
use crate::raft::{Index, NodeId, Term};

/// Checks that `node`, elected in `term`, has every entry committed in earlier terms.
pub(super) fn elected(cluster: &ClusterModel, node: NodeId, term: Term) -> CheckResult {
    // Only consider earlier terms. If the votes arrived late, later terms may already have
    // committed entries that this leader lacks.
    let earlier = cluster.commits.range(..term).map(|(_, index)| *index).max();
    has_committed(cluster, node, term, earlier.unwrap_or_default())
}

/// Checks that the leaders of all terms after `term` have the entry just committed at `index`.
pub(super) fn committed(cluster: &ClusterModel, index: Index, term: Term) -> CheckResult {
    for (id, node) in cluster.nodes() {
        if let Some(leads) = node.leader_term.filter(|leads| *leads > term && node.up) {
            has_committed(cluster, id, leads, index)?;
        }
    }
    Ok(())
}

fn has_committed(cluster: &ClusterModel, node: NodeId, term: Term, index: Index) -> CheckResult {
    let Some(entry) = cluster.committed_at(index) else { return Ok(()) };
    if cluster.node(node).log.covers(index, entry) {
        return Ok(());
    }
    broken(Property::LeaderCompleteness, || {
        let actual =
            cluster.node(node).log.at(index).map_or_else(|| "nothing".to_owned(), |(term, _)| format!("term {term}"));
        format!(
            "{node} leads term {term} without the committed entry {index}@{}; it has {actual} at that index",
            entry.0
        )
    })
}

/// Tracks the lowest term in which any node knew each index to be committed. Knowing that an index
/// is committed implies the same for all earlier indexes.
#[derive(Clone, Debug, Default)]
pub(super) struct CommitTerms {
    /// The commit term for selected indexes. Terms increase strictly with the index.
    terms: BTreeMap<Index, Term>,
}

impl CommitTerms {
    /// Records that a node in `term` knows that `index` is committed.
    pub(super) fn record(&mut self, index: Index, term: Term) {
        if self.term_of(index).is_some_and(|known| known <= term) {
            return;
        }
        while let Some((before, _)) = self.terms.range(..=index).next_back().filter(|(_, known)| **known >= term) {
            let before = *before;
            self.terms.remove(&before);
        }
        self.terms.insert(index, term);
    }

    /// Keeps only the newest `terms` terms.
    pub(super) fn keep_newest(&mut self, terms: usize) {
        while self.terms.len() > terms {
            self.terms.pop_first();
        }
    }

    /// Returns the lowest term in which `index` was known to be committed.
    pub(super) fn term_of(&self, index: Index) -> Option<Term> {
        self.terms.range(index..).next().map(|(_, term)| *term)
    }

    /// Returns the last index committed before `term`. The leader of `term` must have all entries
    /// up to that index.
    pub(super) fn before(&self, term: Term) -> Option<Index> {
        self.terms.iter().rev().find(|(_, known)| **known < term).map(|(index, _)| *index)
    }
}
