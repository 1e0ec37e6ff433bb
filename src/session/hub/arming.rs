//! Implements `arm` and `disarm`, which unlock and lock the operations that change a cluster.
//!
//! A node can miss an `Arm` request, and forgets it when it restarts, so the hub repeats the request.
//! A cluster that the console started is always unlocked.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use super::nodes::Node;
use super::operations::{Progress, StartResult};
use super::requests::{Replies, combine_errors, refusals};
use super::{Hub, REQUEST_TIMEOUT};
use crate::model::request::ControlRequest;
use crate::model::{Access, Advice, Answer, OperationId, RefusalCode, Refused, SessionMode, Supported, message};
use crate::raft::{Epoch, NodeId};
use crate::util::text::Untrusted;
use crate::util::units;

/// How long each `Arm` request permits changes, if the console started the cluster. The request is
/// renewed after half this time.
const LOCAL_ARM_DURATION: Duration = Duration::from_mins(50);

/// Tracks the access that the user has unlocked with `arm`.
#[derive(Default)]
pub(super) struct Arming {
    current: Option<Armed>,
    /// The last `Arm` request sent to each node: the node's epoch (start count) then, and the time
    /// of sending.
    sent: BTreeMap<NodeId, (Epoch, Instant)>,
}

struct Armed {
    access: Access,
    until: Instant,
    reason: String,
}

impl Arming {
    pub(super) const fn is_armed(&self) -> bool {
        self.current.is_some()
    }
}

impl Hub {
    pub(super) fn arm(&mut self, id: OperationId, access: Access, duration: Duration, reason: String) -> StartResult {
        if let Supported::No(message) = self.capabilities.arm {
            return Ok(Progress::Done(message.into()));
        }
        if access > self.config.access {
            let has = self.config.access;
            let message = message![Advice::ThisProgram, " has only {has} access: attach with a token for {access}"];
            return Err(Refused::new(RefusalCode::AccessDenied, message));
        }
        if self.config.is_client {
            // Publishing sends the requests ahead of the client's command, which then has its whole timeout.
            let until = self.clock.now() + duration;
            self.arming = Arming { current: Some(Armed { access, until, reason }), sent: BTreeMap::new() };
            self.publish();
            return Ok(Progress::Done(format!("armed for {}", access.arming_name())));
        }
        let request = ControlRequest::Arm { access, duration_ms: duration.as_millis() as u64, reason: reason.clone() };
        let requests = self.nodes.ids().into_iter().map(|node| (node, request.clone(), None)).collect();
        let sent = self.send_until_first_success(requests);
        let sent_at = self.clock.now();
        let connected =
            self.nodes.ids().into_iter().filter_map(|node| Some((node, (self.nodes.epoch(node)?, sent_at))));
        self.arming.sent = connected.collect();
        self.spawn_then(sent, move |hub, replies: Replies| {
            // A node that did not reply may still have an earlier arming. `renew_arming` updates it.
            let has_replied = |node: &NodeId| replies.iter().any(|(from, reply)| from == node && reply.is_ok());
            hub.arming.sent.retain(|node, (_, at)| *at == sent_at && has_replied(node));
            let refused = refusals(&replies);
            if refused.len() == replies.len() {
                // An unresponsive node may have accepted the request, but the session stays
                // read-only either way. So report a failure, not an unknown outcome.
                let refused = combine_errors(&refused);
                let code = if refused.may_take_effect() { RefusalCode::Unreachable } else { refused.code };
                return hub.answer(id, Refused { code, ..refused }.into());
            }
            let now = hub.clock.now();
            let shown = Untrusted::from(reason.as_str()).display_max(200);
            let mut done = format!("armed for {}, {}: {shown}", access.arming_name(), units::exact_duration(duration));
            if !refused.is_empty() {
                done = format!("{done}; failed on {}", combine_errors(&refused));
            }
            hub.arming.current = Some(Armed { access, until: now + duration, reason: shown });
            hub.publish();
            hub.answer(id, Answer::Done(done));
        });
        Ok(Progress::Pending)
    }

    pub(super) fn disarm(&mut self, id: OperationId) -> Progress {
        if let Supported::No(message) = self.capabilities.arm {
            return Progress::Done(message.into());
        }
        self.stop_load();
        self.arming.current = None;
        self.arming.sent.clear();
        let numbers = self.faults.numbers();
        let healed = self.heal_injected(&numbers);
        let requests = self.nodes.ids().into_iter().map(|node| (node, ControlRequest::Disarm, None)).collect();
        let disarmed = self.send_all(requests, REQUEST_TIMEOUT);
        let both = async move { (healed.await, disarmed.await) };
        self.spawn_then(both, move |hub, _| {
            hub.publish();
            hub.answer(id, Answer::Done("disarmed; the faults of this console are healed".into()));
        });
        Progress::Pending
    }

    /// Sends an `Arm` request, which unlocks changes, to each node that is new, has restarted, did
    /// not reply to the last one, or is due for a renewal.
    pub(super) fn renew_arming(&mut self) {
        if self.ended {
            return;
        }
        let now = self.clock.now();
        if self.arming.current.as_ref().is_some_and(|armed| armed.until <= now) {
            self.arming.current = None;
        }
        let is_local = self.capabilities.owns_cluster;
        let request = match &self.arming.current {
            _ if is_local => ControlRequest::Arm {
                access: Access::Chaos,
                duration_ms: LOCAL_ARM_DURATION.as_millis() as u64,
                reason: "the console's own cluster".into(),
            },
            Some(armed) => ControlRequest::Arm {
                access: armed.access,
                duration_ms: (armed.until.saturating_duration_since(now).as_millis() as u64).max(1),
                reason: armed.reason.clone(),
            },
            None => return,
        };
        let mut requests = Vec::new();
        for node in self.nodes.ids() {
            let Some(epoch) = self.nodes.epoch(node) else { continue };
            let sent = self.arming.sent.get(&node);
            let lasts = |at: &Instant| !is_local || now.saturating_duration_since(*at) < LOCAL_ARM_DURATION / 2;
            if !sent.is_some_and(|(sent, at)| *sent == epoch && lasts(at)) {
                self.arming.sent.insert(node, (epoch, now));
                requests.push((node, request.clone(), None));
            }
        }
        if !requests.is_empty() {
            let sent = self.send_all(requests, REQUEST_TIMEOUT);
            self.spawn_then(sent, move |hub, replies: Replies| {
                for (node, refused) in refusals(&replies) {
                    tracing::warn!(%node, %refused, "not armed");
                }
                // Repeat a request that got no reply. A node that refused would refuse again.
                let is_lost = |node: &NodeId| replies.iter().any(|(to, reply)| to == node && reply.is_err());
                hub.arming.sent.retain(|node, (_, at)| *at != now || !is_lost(node));
            });
        }
    }

    pub(super) fn mode(&self) -> SessionMode {
        match &self.arming.current {
            _ if self.capabilities.owns_cluster => SessionMode::Owner,
            Some(armed) => {
                let left = armed.until.saturating_duration_since(self.clock.now());
                let access = armed.access;
                let reason = armed.reason.clone();
                SessionMode::Armed { access, remaining: left, reason }
            }
            None => SessionMode::Observe,
        }
    }

    /// Returns the highest access level that any node grants, limited to the level that the session
    /// requested.
    pub(super) fn max_access(&self) -> Access {
        let granted = |node: &Node| node.snapshot.identity.as_ref().map(|identity| identity.access);
        let most = self.nodes.all().iter().filter_map(granted).max();
        most.map_or(self.config.access, |most| most.min(self.config.access))
    }
}
