//! The draft of a change of the members: what each node is to be.
//!
//! Kept true: a draft is only a wish; it is written as the one command that does the same, and nothing changes until that is
//! run.
//! Not here: its keys (`update/members.rs`), its picture (`view/members.rs`), what it leads to (`model/member_plan.rs`).

use std::collections::BTreeMap;

use crate::model::{ClusterView, MemberOperation};
use crate::raft::{ChangeRefusal, Configuration, NodeId};

/// What a node is in a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberStatus {
    /// It votes.
    Voter,
    /// It gets the log and does not vote.
    Learner,
    /// It is no member: not yet, or never again.
    Out,
}

impl MemberStatus {
    /// What a node is in these members; while voters change, what it was before.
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

/// A node, what it is, and what it is to be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemberRow {
    /// The node of this row.
    pub node: NodeId,
    /// What it is now.
    pub now: MemberStatus,
    /// What it is to be.
    pub then: MemberStatus,
}

/// A change being drawn up. It holds wishes only, so that it stays true while the members change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MembersDraft {
    /// What nodes are to be, new ones too.
    pub wishes: BTreeMap<NodeId, MemberStatus>,
    /// Place of the node that keys change.
    pub cursor: usize,
    /// Why it was not applied.
    pub complaint: Option<String>,
}

impl MembersDraft {
    /// The members, and the new nodes of the draft, by id.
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

    /// The node that keys change.
    #[must_use]
    pub fn picked(&self, view: &ClusterView) -> Option<MemberRow> {
        let rows = self.rows(view);
        rows.get(self.cursor.min(rows.len().saturating_sub(1))).copied()
    }

    /// Asks for a node to be something, or no longer asks for it if it is that already.
    pub fn wish(&mut self, row: MemberRow, then: MemberStatus) {
        if row.now == then {
            self.wishes.remove(&row.node);
        } else {
            self.wishes.insert(row.node, then);
        }
    }

    /// Asks for a new node that votes; gives its id. One at a time can be added.
    pub fn add(&mut self, view: &ClusterView) -> NodeId {
        let new = view.members.next_id();
        self.wishes.entry(new).or_insert(MemberStatus::Voter);
        new
    }

    /// The operation that does what is wished; `None`: nothing is. An error says why no single one does.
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
