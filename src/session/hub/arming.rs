//! Implements `arm` and `disarm`, which unlock and lock the operations that change a cluster.
//!
//! A node forgets an `Arm` request when it restarts, so the hub repeats the request. A cluster that
//! the console started is always unlocked.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use super::nodes::Node;
use super::operations::{Begun, Progress};
use super::requests::{Answers, refusals, together};
use super::{ANSWER_WITHIN, Hub};
use crate::model::request::ControlRequest;
use crate::model::{Access, Answer, Can, OperationId, RefusalCode, Refused, SessionMode};
use crate::raft::{Epoch, NodeId};
use crate::util::text::Untrusted;
use crate::util::units;

/// How long each `Arm` request unlocks a cluster that the console started. The request is renewed
/// after half this time.
const OWN_ARM: Duration = Duration::from_mins(50);

/// Tracks the access that the user has unlocked with `arm`.
#[derive(Default)]
pub(super) struct Arming {
    current: Option<Armed>,
    /// The epoch and time at which each node was last sent an `Arm` request.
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
    pub(super) fn arm(&mut self, id: OperationId, access: Access, duration_us: u64, reason: String) -> Begun {
        if let Can::No(why) = self.capabilities.arm {
            return Ok(Progress::Done(why.into()));
        }
        if access > self.spec.access {
            let has = self.spec.access;
            let why = format!("this console has only {has} access: attach with a token for {access}");
            return Err(Refused::new(RefusalCode::AccessDenied, why));
        }
        let request = ControlRequest::Arm { access, duration_ms: duration_us / 1000, reason: reason.clone() };
        let asks = self.nodes.ids().into_iter().map(|node| (node, request.clone(), None)).collect();
        let asked = self.ask_first_nodes(asks);
        self.later(asked, move |hub, answers: Answers| {
            let refused = refusals(&answers);
            if refused.len() == answers.len() {
                // Report a definite failure. The session stays read-only even if an unresponsive
                // node accepted the request.
                let refused = together(&refused);
                let code = if refused.may_take_effect() { RefusalCode::Unreachable } else { refused.code };
                return hub.answer(id, Refused { code, ..refused }.into());
            }
            let now = hub.clock.now();
            for (node, _) in answers.iter().filter(|(_, answer)| answer.is_ok()) {
                if let Some(epoch) = hub.nodes.greeted(*node) {
                    hub.arming.sent.insert(*node, (epoch, now));
                }
            }
            let shown = Untrusted::from(reason.as_str()).display_max(200);
            let mut done = format!("armed for {access}, {}: {shown}", units::exact_duration(duration_us));
            if !refused.is_empty() {
                done = format!("{done}; failed on {}", together(&refused));
            }
            hub.arming.current = Some(Armed { access, until: now + Duration::from_micros(duration_us), reason: shown });
            hub.publish();
            hub.answer(id, Answer::Done(done));
        });
        Ok(Progress::Later)
    }

    pub(super) fn disarm(&mut self, id: OperationId) -> Progress {
        if let Can::No(why) = self.capabilities.arm {
            return Progress::Done(why.into());
        }
        self.end_load();
        self.arming.current = None;
        self.arming.sent.clear();
        let numbers = self.own.numbers();
        let healed = self.heal_own(&numbers);
        let asks = self.nodes.ids().into_iter().map(|node| (node, ControlRequest::Disarm, None)).collect();
        let disarmed = self.ask_nodes(asks, ANSWER_WITHIN);
        let both = async move { (healed.await, disarmed.await) };
        self.later(both, move |hub, _| {
            hub.publish();
            hub.answer(id, Answer::Done("disarmed; the faults of this console are healed".into()));
        });
        Progress::Later
    }

    /// Sends `Arm` to the nodes that have restarted, are new, or need a renewal.
    pub(super) fn keep_armed(&mut self) {
        let now = self.clock.now();
        if self.arming.current.as_ref().is_some_and(|armed| armed.until <= now) {
            self.arming.current = None;
        }
        let own = self.capabilities.is_own;
        let request = match &self.arming.current {
            _ if own => ControlRequest::Arm {
                access: Access::Chaos,
                duration_ms: OWN_ARM.as_millis() as u64,
                reason: "the console's own cluster".into(),
            },
            Some(armed) => ControlRequest::Arm {
                access: armed.access,
                duration_ms: (armed.until.saturating_duration_since(now).as_millis() as u64).max(1),
                reason: armed.reason.clone(),
            },
            None => return,
        };
        let mut asks = Vec::new();
        for node in self.nodes.ids() {
            let Some(epoch) = self.nodes.greeted(node) else { continue };
            let told = self.arming.sent.get(&node);
            let lasts = |at: &Instant| !own || now.saturating_duration_since(*at) < OWN_ARM / 2;
            if !told.is_some_and(|(told, at)| *told == epoch && lasts(at)) {
                self.arming.sent.insert(node, (epoch, now));
                asks.push((node, request.clone(), None));
            }
        }
        if !asks.is_empty() {
            let asked = self.ask_nodes(asks, ANSWER_WITHIN);
            tokio::spawn(async move {
                for (node, refused) in refusals(&asked.await) {
                    tracing::warn!(%node, %refused, "not armed");
                }
            });
        }
    }

    pub(super) fn mode(&self) -> SessionMode {
        match &self.arming.current {
            _ if self.capabilities.is_own => SessionMode::Own,
            Some(armed) => {
                let left = armed.until.saturating_duration_since(self.clock.now());
                let access = armed.access;
                let reason = armed.reason.clone();
                SessionMode::Armed { access, left_us: left.as_micros() as u64, reason }
            }
            None => SessionMode::Observe,
        }
    }

    /// Returns the highest access level that the session requested and any node grants.
    pub(super) fn max_access(&self) -> Access {
        let granted = |node: &Node| node.sighting.identity.as_ref().map(|identity| identity.access);
        let most = self.nodes.all().iter().filter_map(granted).max();
        most.map_or(self.spec.access, |most| most.min(self.spec.access))
    }
}
