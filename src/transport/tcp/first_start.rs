//! Decides whether a node with an empty data directory may found its cluster. The server and the
//! simulator share these rules.

use super::introduction::BootstrapReply;
use crate::raft::NodeId;
use crate::transport::cluster_id;
use crate::util::mutants::mutant;

/// What a node started with `--bootstrap-once` has learned about whether its cluster already
/// exists.
pub(crate) struct FirstStart<'a> {
    name: &'a str,
    /// The id that the cluster would get.
    cluster: u128,
    founders: Vec<NodeId>,
    /// Whether another founding member is running and has never seen this node.
    is_expected: bool,
    /// A node that has dialed this one and is not a founding member, so it must have joined later.
    later_member: Option<NodeId>,
}

impl<'a> FirstStart<'a> {
    pub(crate) const fn new(name: &'a str, cluster: u128, founders: Vec<NodeId>) -> Self {
        Self { name, cluster, founders, is_expected: false, later_member: None }
    }

    /// Records the reply of the founding member `peer`. Returns `Err(peer)` if the reply shows that
    /// the cluster already exists.
    pub(crate) fn on_reply(&mut self, peer: NodeId, reply: &BootstrapReply) -> Result<(), NodeId> {
        match *reply {
            BootstrapReply::Remembered => Err(peer),
            // The cluster was recovered or restored without this node.
            BootstrapReply::New { cluster }
                if cluster >> 1 != self.cluster >> 1 && cluster_id::has_name(cluster, self.name) =>
            {
                Err(peer)
            }
            BootstrapReply::New { .. } => {
                self.is_expected = true;
                Ok(())
            }
        }
    }

    /// Records that a node of `cluster` has dialed this one.
    pub(crate) fn on_call(&mut self, caller: NodeId, cluster: u128) {
        if !self.founders.contains(&caller) && cluster_id::has_name(cluster, self.name) {
            mutant!("first_start_ignores_later_members", self.later_member = Some(caller));
        }
    }

    /// Whether another founding member is waiting for this node's first start. If so, this node
    /// need not listen for members that joined later.
    pub(crate) const fn is_expected(&self) -> bool {
        self.is_expected
    }

    /// Fails with a member's id if that member joined later and has dialed this node, which shows
    /// that the cluster already exists. The exception is when another founding member still awaits
    /// this node's first start, because then this node is just starting late.
    pub(crate) fn decide(&self) -> Result<(), NodeId> {
        self.later_member.filter(|_| !self.is_expected).map_or(Ok(()), Err)
    }
}
