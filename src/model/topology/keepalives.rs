//! Judges the links between followers from the keepalives that each member counts.
//!
//! etcd adds up the keepalives of all peers in one counter. That says how many peers a member hears,
//! but not which. A link is therefore broken only if no other one can be the missing one.

use super::{Presence, Topology};
use crate::model::{NodeView, PeersHeard};
use crate::util::time::ClusterDuration;

/// How long a process may take to connect to all its peers.
const CONNECTING_TIME: ClusterDuration = ClusterDuration::from_secs(3);

/// A firewall that drops only packets to the peer port lets one more round of keepalives through. They
/// travel from that port, and TCP stops sending only once they go unacknowledged.
const LAST_ROUND: ClusterDuration = ClusterDuration::from_secs(2);

impl Topology<'_> {
    fn peers_heard(&self, node: &NodeView) -> Option<PeersHeard> {
        if self.is_reporting(node) { node.vitals.polling.as_ref()?.peers_heard } else { None }
    }

    /// Returns how many peers a member should hear.
    fn peers_due(&self, node: &NodeView) -> usize {
        self.view.nodes.iter().filter(|peer| peer.id != node.id && !self.is_absent(peer)).count()
    }

    fn hears_all(&self, node: &NodeView) -> bool {
        self.peers_heard(node).is_some_and(|heard| heard.at_least >= self.peers_due(node))
    }

    /// Returns how many peers a member certainly does not hear.
    fn peers_missed(&self, node: &NodeView) -> usize {
        self.peers_heard(node).map_or(0, |heard| self.peers_due(node).saturating_sub(heard.at_most))
    }

    /// Whether a member may have been frozen while the receiver counted, and so have sent too few keepalives.
    fn was_count_disturbed(&self, receiver: &NodeView) -> bool {
        let counters_age = receiver.vitals.polling.as_ref().and_then(|polling| polling.counters_age);
        let (Some(heard), Some(age)) = (self.peers_heard(receiver), counters_age) else { return false };

        let members = self.view.nodes.iter().filter(|node| !self.is_absent(node));
        let mut stalls = members.filter_map(|node| node.vitals.polling.as_ref()?.since_stall);
        stalls.any(|since| since <= heard.within + age)
    }

    pub(super) fn gets_keepalives(&self, sender: &NodeView, receiver: &NodeView) -> bool {
        self.hears_all(receiver) && !self.is_absent(sender)
    }

    /// Returns how long before the receiver's report a link is known to have worked, by its keepalives.
    pub(super) fn keepalive_age(&self, sender: &NodeView, receiver: &NodeView) -> Option<ClusterDuration> {
        if !self.gets_keepalives(sender, receiver) {
            return None;
        }
        Some(self.peers_heard(receiver)?.within + receiver.vitals.polling.as_ref()?.counters_age? + LAST_ROUND)
    }

    /// Returns for how long one follower has not heard another, if that is certain.
    pub(super) fn misses_keepalives(&self, sender: &NodeView, receiver: &NodeView) -> Option<ClusterDuration> {
        // Return early for a healthy member, because this function is called often.
        let heard = self.peers_heard(receiver)?;
        if heard.at_most + 1 >= self.view.nodes.len() {
            return None;
        }

        // A leader that hears all shows that they all send, and at the rate that the count assumes.
        let leader = self.leader()?;
        if [sender.id, receiver.id].contains(&leader.id) || !self.hears_all(leader) {
            return None;
        }
        if self.is_blocked(leader, receiver) || receiver.leader != Some(leader.id) {
            return None;
        }

        let mut others: Vec<_> = self.view.nodes.iter().filter(|node| !self.is_absent(node)).collect();
        let has_run_throughout = |node: &&NodeView| {
            let uptime = node.vitals.polling.as_ref().and_then(|polling| polling.uptime);
            self.presence(node) == Presence::Up && uptime.is_none_or(|uptime| uptime > heard.within + CONNECTING_TIME)
        };
        if self.is_absent(sender) || !others.iter().all(has_run_throughout) || self.was_count_disturbed(receiver) {
            return None;
        }

        others.retain(|node| node.id != leader.id && node.id != receiver.id);
        let missed = self.peers_missed(receiver);
        let misses_all = missed >= others.len();

        // If just two members miss one peer each, they miss each other.
        let is_as_expected = |node: &&NodeView| {
            if node.id == sender.id { self.peers_missed(node) == 1 } else { self.hears_all(node) }
        };
        let is_mutual = missed == 1 && others.iter().all(is_as_expected);
        (misses_all || is_mutual).then_some(heard.within)
    }

    /// Whether more readings would show if followers hear each other.
    pub(crate) fn is_counting_keepalives(&self) -> bool {
        let is_undecided = |node: &NodeView| {
            let misses_one = self.peers_missed(node) > 0 && !self.was_count_disturbed(node);
            self.peers_heard(node).is_some() && !self.hears_all(node) && !misses_one
        };

        // A member that is not up is a finding already, and keeps the count from telling anything else.
        let mut members = self.view.nodes.iter().filter(|node| !self.is_absent(node));
        let can_tell = members.clone().count() > 2 && members.all(|node| self.presence(node) == Presence::Up);
        self.leader().is_some() && can_tell && self.view.nodes.iter().any(is_undecided)
    }
}
