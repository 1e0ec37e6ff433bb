//! Decides whether a node with an empty data directory may found its cluster. The server and the
//! simulator share these rules.

use super::introduction::BootstrapReply;
use crate::raft::NodeId;
use crate::transport::cluster_id;
use crate::util::mutants::mutant;

/// The evidence that `--bootstrap-once` has collected.
pub(crate) struct FirstStart<'a> {
    name: &'a str,
    /// The id that the cluster would get.
    cluster: u128,
    founders: Vec<NodeId>,
    /// Whether another founding member is running and has never seen this node.
    is_expected: bool,
    /// A member that joined later has dialed this node.
    later_member: Option<NodeId>,
}

impl<'a> FirstStart<'a> {
    pub(crate) const fn new(name: &'a str, cluster: u128, founders: Vec<NodeId>) -> Self {
        Self { name, cluster, founders, is_expected: false, later_member: None }
    }

    /// Records a founding member's reply. Returns that member as the error if the reply shows that
    /// the cluster already existed.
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

    /// Whether a founding member is still waiting for this node, so that there is no need to listen
    /// for other members.
    pub(crate) const fn is_expected(&self) -> bool {
        self.is_expected
    }

    /// Returns, as the error, a member whose call shows that the cluster already existed. Such a
    /// call is ignored if a founding member expects this node, because later members also dial a
    /// founder that merely starts late.
    pub(crate) fn decide(&self) -> Result<(), NodeId> {
        self.later_member.filter(|_| !self.is_expected).map_or(Ok(()), Err)
    }
}
