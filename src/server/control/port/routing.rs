//! Tells the connections of clients when something has changed that decides where they send requests.
//!
//! One task watches the node for all of them, so an idle client costs the node no work.

use std::time::Duration;

use super::state::ServerState;
use crate::model::{AlarmKind, RunState};
use crate::raft::{Configuration, NodeId, Term};
use crate::server::control::protocol::{Member, NodeState};

/// A new leader is announced at once. Other changes are found by checking this often.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// The facts by which a client finds the leader, recognizes a second cluster and explains a failure.
#[derive(PartialEq)]
pub(super) struct Routing {
    run_state: RunState,
    leader: Option<(NodeId, Term)>,
    members: Vec<Member>,
    configuration: Configuration,
    is_configuration_committed: bool,
    /// The alarms that explain why a node does not serve.
    exclusions: Vec<AlarmKind>,
}

impl Routing {
    pub(super) fn of(state: &NodeState) -> Option<Self> {
        let status = state.status()?;
        let kinds = (0..state.alarms.len()).map(|index| state.alarm_kind(index).0);
        Some(Self {
            run_state: state.run_state.clone(),
            leader: status.leader.map(|leader| (leader, status.hard_state.current_term)),
            members: state.members.clone(),
            configuration: status.configuration.clone(),
            is_configuration_committed: status.commit >= status.configuration.index(),
            exclusions: kinds.filter(AlarmKind::excludes_node).collect(),
        })
    }
}

impl ServerState {
    /// Wakes the connections of all clients if `state` routes them differently than the last one did.
    pub(super) fn update_routing(&self, state: &NodeState) {
        let routing = Routing::of(state);
        self.routing.send_if_modified(|known| std::mem::replace(known, routing) != *known);
    }

    /// Watches the node while any client is connected. Never returns.
    pub(super) async fn watch_routing(&self) {
        loop {
            if self.routing.receiver_count() == 0 {
                self.client_subscribed.notified().await;
            }
            let leadership = self.spec.events.next_leadership();
            self.update_routing(&self.node_state());
            let _ = tokio::time::timeout(CHECK_INTERVAL, leadership).await;
        }
    }
}
