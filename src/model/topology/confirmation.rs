//! Decides whether members and links were seen to work since some moment.
//!
//! Elsewhere a link counts as working until it is seen to fail, which takes seconds. That is not
//! enough for somebody who is about to stop a member. Each function takes `since`, the time that has
//! passed since the question was asked, and ignores evidence that is older.

use super::links::{PROBED_WITHIN, SILENCE_MAX};
use super::{Topology, report_age};
use crate::model::timing::{FINDING_LEADER, POLLED_CUT};
use crate::model::{Feature, NodeView, PeerContact, ReadProbe};
use crate::raft::{Index, NodeId};
use crate::util::time::ClusterDuration;

impl Topology<'_> {
    /// Returns how long a new fault can take to show, if the engine shows it at all.
    pub(crate) fn time_to_show(&self) -> ClusterDuration {
        let least = if self.view.has(Feature::Probes) { SILENCE_MAX + PROBED_WITHIN } else { POLLED_CUT };
        least.max(self.timeouts(FINDING_LEADER))
    }

    /// Returns how long ago a member answered autopilot, if this console cannot read the member and was
    /// not asked to. Autopilot also says whether it keeps up.
    pub(crate) fn vouched_for(&self, node: &NodeView) -> Option<ClusterDuration> {
        // An engine with byte counters says only that a connection is open.
        let is_counted = self.view.nodes.iter().any(|peer| peer.traffic_with(node.id).is_some());
        match node.indirect().peers {
            Some(PeerContact::Within(age)) if node.indirect().is_out_of_reach && !is_counted => Some(age),
            _ => None,
        }
    }

    /// Whether a member was seen to run, and nothing suggests that it has stopped storing entries.
    pub(crate) fn is_confirmed(&self, node: &NodeView, since: ClusterDuration) -> bool {
        if let Some(age) = self.vouched_for(node) {
            return age <= since;
        }
        if !self.is_reporting(node) || self.slow_disk_latency(node).is_some() {
            return false;
        }

        // A small lag is the first sign of a stuck member. It has either advanced or raised an alarm in the end.
        if self.lags_without_advancing(node) && since < self.time_to_show() {
            return false;
        }
        self.to_cluster(report_age(node)) <= since
    }

    /// Whether messages were seen to pass between two members, or there is nothing more to wait for.
    pub(crate) fn is_link_confirmed(&self, one: &NodeView, other: &NodeView, since: ClusterDuration) -> bool {
        if self.knows_all_faults() {
            return true;
        }
        let Some(leader) = self.view.known_leader().and_then(|(leader, _)| self.view.node(leader)) else {
            return false;
        };

        // Every engine shows in the end that a follower has lost its leader.
        let has_waited = since >= self.time_to_show();
        let is_in_contact = |node: &NodeView| has_waited || node.id == leader.id || self.answers(leader, node, since);
        if one.id == leader.id || other.id == leader.id || !self.shows_link(one, other) {
            return is_in_contact(one) && is_in_contact(other);
        }

        let passes = |from: &NodeView, to: &NodeView| {
            self.has_received(from, to, since) || (has_waited && self.delivers(from.id, to.id))
        };
        passes(one, other) && passes(other, one)
    }

    /// Whether a follower has got a message from its leader, and has answered it.
    fn answers(&self, leader: &NodeView, follower: &NodeView, since: ClusterDuration) -> bool {
        if let Some(age) = self.vouched_for(follower) {
            return age <= since;
        }
        if follower.leader != Some(leader.id) {
            return false;
        }
        let is_recent = |node: &NodeView, age: ClusterDuration| age + self.to_cluster(report_age(node)) <= since;

        // One of our leaders counts the silence from its election, until the follower has confirmed an entry.
        if self.view.has(Feature::Probes) {
            let progress = leader.follower(follower.id).filter(|it| it.match_index > Some(Index::ZERO));
            return progress.and_then(|it| it.silence).is_some_and(|silence| is_recent(leader, silence));
        }

        // A linearizable read goes to the leader and back. It has no date, so the whole session must be recent.
        if follower.vitals.read_probe == Some(ReadProbe::Ok) && self.view.watched().since_start() <= since {
            return true;
        }
        if follower.traffic_with(leader.id).is_some() {
            return self.has_received(leader, follower, since) && self.has_received(follower, leader, since);
        }

        // The other engines answer on the same connection. Zero is the age of a contact that was not timed.
        follower.vitals.since_leader.is_some_and(|age| !age.is_zero() && is_recent(follower, age))
    }

    /// Whether a probe, a keepalive or any other data has arrived.
    fn has_received(&self, sender: &NodeView, receiver: &NodeView, since: ClusterDuration) -> bool {
        let ages = [
            self.probe_age(sender.id, receiver),
            receiver.traffic_with(sender.id).and_then(|traffic| traffic.received_within),
            self.keepalive_age(sender, receiver),
        ];
        let youngest = ages.into_iter().flatten().min();
        youngest.is_some_and(|age| age + self.to_cluster(report_age(receiver)) <= since)
    }

    fn probe_age(&self, sender: NodeId, receiver: &NodeView) -> Option<ClusterDuration> {
        let (measured, _) = self.link_measurements(receiver, sender)?;
        Some(receiver.reported_at.since(measured.last_received?))
    }
}
