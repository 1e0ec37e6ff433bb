//! Decides whether a node with an empty data directory may bootstrap a new cluster. The server and
//! the simulator share these rules.

use super::introduction::BootstrapReply;
use crate::raft::NodeId;
use crate::transport::cluster_id;
use crate::util::mutants::mutant;

/// Collects evidence of whether the cluster already exists, before a node acts on
/// `--bootstrap-once`.
pub(crate) struct FirstStart<'a> {
    name: &'a str,
    /// The cluster id that bootstrapping would produce.
    cluster: u128,
    founders: Vec<NodeId>,
    /// Whether another founding member is running and has never seen this node.
    is_expected: bool,
    /// A node that has connected to this one but is not among the `founders`. It must have joined
    /// after the cluster was bootstrapped.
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
            BootstrapReply::Remembered => mutant!("first_start_ignores_founders", Err(peer), Ok(())),
            // The peer's cluster has the expected name but a different id. Recovery and restore
            // both assign a new id, so the cluster already exists and was rebuilt without this
            // node.
            BootstrapReply::New { cluster }
                if cluster >> 1 != self.cluster >> 1 && cluster_id::has_name(cluster, self.name) =>
            {
                mutant!("first_start_ignores_recovery", Err(peer), Ok(()))
            }
            BootstrapReply::New { .. } => {
                self.is_expected = true;
                Ok(())
            }
        }
    }

    /// Records that a node of `cluster` has dialed this one.
    pub(crate) fn on_call(&mut self, caller: NodeId, cluster: u128) {
        let has_our_name = mutant!("first_start_counts_strangers", cluster_id::has_name(cluster, self.name), true);
        if !self.founders.contains(&caller) && has_our_name {
            mutant!("first_start_ignores_later_members", self.later_member = Some(caller));
        }
    }

    /// Whether another initial member has confirmed that it has never seen this node. If so, this
    /// node can bootstrap without waiting for more evidence.
    pub(crate) const fn is_expected(&self) -> bool {
        self.is_expected
    }

    /// Decides whether this node may bootstrap. A connection from a node outside the initial member
    /// list shows that the cluster already exists, so that node's id is returned as the error. Such
    /// connections are ignored if an initial member has confirmed that this node is starting for
    /// the first time.
    pub(crate) fn decide(&self) -> Result<(), NodeId> {
        match self.later_member {
            Some(member) if mutant!("first_start_refuses_late_founder", !self.is_expected, true) => Err(member),
            Some(_) | None => Ok(()),
        }
    }
}
