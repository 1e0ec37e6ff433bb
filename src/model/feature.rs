//! What the members of a cluster offer a console.
//!
//! Code that differs between engines asks for the feature that it needs. That says why it differs,
//! and keeps it from withholding an answer for which all engines have the facts.

use super::ClusterView;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Feature {
    /// They send their state as it changes, so that no reading is late and none needs a second one.
    Streaming,
    /// They report their elections, restarts and changes of members, and keep journals of them.
    Events,
    /// They show the entries of their logs, and the clients that wait for them.
    Entries,
    /// They show their messages and timers.
    Messages,
    /// They probe each link, and say when they last heard each peer.
    Probes,
    /// Every report has the list of members.
    Membership,
    /// They take all our operations and commands.
    Control,
    /// They keep their state in a database, which has a size and a quota.
    Database,
}

impl ClusterView {
    pub(crate) fn has(&self, feature: Feature) -> bool {
        // All engines but our own are polled through an API.
        let is_polled = self.nodes.iter().any(|node| node.vitals.polling.is_some());
        match feature {
            Feature::Database => is_polled,
            Feature::Streaming
            | Feature::Events
            | Feature::Entries
            | Feature::Messages
            | Feature::Probes
            | Feature::Membership
            | Feature::Control => !is_polled,
        }
    }

    pub(crate) fn lacks(&self, feature: Feature) -> bool {
        !self.has(feature)
    }
}
