//! The members editor, which drafts a membership change and shows the majorities before and after
//! it.
//!
//! A draft translates to a single command. The cluster is unchanged until that command runs.

use std::collections::BTreeMap;

use crate::model::{ClusterView, MemberOperation};
use crate::raft::{ChangeRefusal, Configuration, NodeId};

/// A node's membership status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberStatus {
    Voter,
    /// The node replicates the log but does not vote.
    Learner,
    /// The node has not joined yet, or was removed.
    Out,
}

impl MemberStatus {
    /// Returns the status of `node`. In a joint configuration, this is the status before the
    /// change.
    #[must_use]
    pub fn of(node: NodeId, members: &Configuration) -> Self {
        let voters = if members.is_joint() { members.outgoing() } else { members.voters() };
        if voters.contains(&node) {
            Self::Voter
        } else if members.is_member(node) {
            Self::Learner
        } else {
            Self::Out
        }
    }
}

/// A row of the members editor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemberRow {
    pub node: NodeId,
    /// The node's current status.
    pub now: MemberStatus,
    /// The node's status after the change.
    pub then: MemberStatus,
}

/// A draft of a membership change. It stores only the edits, so it stays valid when the membership
/// changes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MembersDraft {
    /// The requested status of each edited or new node.
    pub wishes: BTreeMap<NodeId, MemberStatus>,
    /// The index of the selected node.
    pub cursor: usize,
    /// The reason why the draft could not be applied.
    pub complaint: Option<String>,
}

impl MembersDraft {
    /// Returns the members, and the new nodes of the draft, by id.
    #[must_use]
    pub fn rows(&self, view: &ClusterView) -> Vec<MemberRow> {
        let members = &view.members;
        let mut nodes = members.members();
        nodes
            .extend(self.wishes.keys().copied().filter(|node| !members.is_member(*node) && *node >= members.next_id()));
        let row = |node| {
            let now = MemberStatus::of(node, members);
            let then = if members.is_joint() { MemberStatus::of(node, &members.after_joint()) } else { now };
            MemberRow { node, now, then: self.wishes.get(&node).copied().unwrap_or(then) }
        };
        nodes.into_iter().map(row).collect()
    }

    /// Returns the selected row.
    #[must_use]
    pub fn picked(&self, view: &ClusterView) -> Option<MemberRow> {
        let rows = self.rows(view);
        rows.get(self.cursor.min(rows.len().saturating_sub(1))).copied()
    }

    /// Requests a status for a node, or drops the edit if the node already has that status.
    pub fn wish(&mut self, row: MemberRow, then: MemberStatus) {
        if row.now == then {
            self.wishes.remove(&row.node);
        } else {
            self.wishes.insert(row.node, then);
        }
    }

    /// Adds a new voter to the draft and returns its id. A draft can add only one node.
    pub fn add(&mut self, view: &ClusterView) -> NodeId {
        let new = view.members.next_id();
        self.wishes.entry(new).or_insert(MemberStatus::Voter);
        new
    }

    /// Returns the operation that applies the draft, or `None` if nothing changes. Fails if no
    /// single operation can apply the draft.
    pub fn operation(&self, view: &ClusterView) -> Result<Option<MemberOperation>, String> {
        if view.members.is_joint() {
            return if self.wishes.is_empty() { Ok(None) } else { Err(ChangeRefusal::UnderWay.to_string()) };
        }
        let rows = self.rows(view);
        let changed: Vec<_> = rows.iter().filter(|row| row.now != row.then).collect();
        let one = |row: &MemberRow| {
            let node = row.node;
            match (row.now, row.then) {
                (MemberStatus::Out, then) => {
                    MemberOperation::Add { node, address: None, learner: then == MemberStatus::Learner }
                }
                (_, MemberStatus::Voter) => MemberOperation::Promote(node),
                (_, MemberStatus::Learner) => MemberOperation::Demote(node),
                (_, MemberStatus::Out) => MemberOperation::Remove(node),
            }
        };
        match changed[..] {
            [] => Ok(None),
            [row] => Ok(Some(one(row))),
            [
                MemberRow { node: old, now: MemberStatus::Voter, then: MemberStatus::Out },
                MemberRow { node: new, now: MemberStatus::Out, then: MemberStatus::Voter },
            ] => Ok(Some(MemberOperation::Replace { old: *old, new: *new, address: None })),
            _ => Err("make one change or replace one voter at a time: press c to start over".to_owned()),
        }
    }
}
