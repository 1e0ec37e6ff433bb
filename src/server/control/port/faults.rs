//! Applies the live fault leases to the node's links, disk and clock, and expires them.
//!
//! The effective faults are always the combination of all live leases. Every change is reported to
//! all consoles.

use std::time::Duration;

use super::crashes::DiskFailure;
use super::handshake::Peer;
use super::state::ServerState;
use super::{LeasedDisk, describe_rules};
use crate::model::event::ClusterEventKind;
use crate::model::operation::Links;
use crate::model::refusal::Refused;
use crate::raft::NodeId;
use crate::server::control::leases::{Lease, LeaseEnd, LeaseId, TTL_MS_MAX};
use crate::server::control::protocol::Fault;
use crate::transport::faults::Rules;
use crate::util::text::sanitize_str;
use crate::util::time::ClusterTime;

/// The polling interval of the task that expires fault leases and frees old replies. The task wakes
/// sooner if a lease is due, and may sleep longer while there are no leases.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

impl ServerState {
    /// Activates or renews a fault.
    pub(super) fn activate_fault(&self, peer: &Peer, fault: Fault) -> Result<String, Refused> {
        let fault = with_text(fault);
        let members = self.members();
        let mut inner = self.lock();
        inner.leases.set_members(members);
        let put = inner.leases.activate(peer.session, &peer.name, &fault, self.now_ms());
        drop(inner);
        let renewed = put.map_err(|error| Refused::new(error.code(), error.to_string()))?;
        self.apply_leases();
        let text = sanitize_str(&fault.text);
        if !renewed {
            self.emit_fault_event(format!("{text} (by {})", peer.name));
        }
        Ok(format!("{text} is active on {} for {} s", self.spec.id, fault.ttl_ms.div_ceil(1_000)))
    }

    /// Heals one fault that the requesting console's session has injected.
    pub(super) fn heal_fault(&self, peer: &Peer, fault: u64) -> String {
        let id = self.spec.id;
        let healed = self.lock().leases.heal((peer.session, fault));
        // A missing fault is not an error, since it may have just expired.
        let Some(lease) = healed else { return format!("fault {fault} of this session is not active on {id}") };
        self.apply_leases();
        self.emit_fault_event(format!("healed: {} (by {})", lease.text, peer.name));
        format!("{} is healed on {id}", lease.text)
    }

    /// Heals the faults of all sessions.
    pub(super) fn heal_all(&self, peer: &Peer) -> String {
        let healed = self.lock().leases.heal_all();
        self.lock().disk_failure = None;
        self.spec.node.cancel_disk_failure();
        self.apply_leases();
        self.emit_fault_event(format!("heal (by {})", peer.name));
        format!("all faults are healed on {} ({} in total)", self.spec.id, healed.len())
    }

    /// Heals the given links, regardless of which session owns their faults.
    pub(super) fn heal_links(&self, peer: &Peer, links: Links) -> String {
        self.lock().leases.heal_links(links);
        self.apply_leases();
        self.emit_fault_event(format!("heal {links} (by {})", peer.name));
        format!("{links} is healed on {}", self.spec.id)
    }

    /// Makes the next disk write fail. The halt that follows ends `ttl_ms` from now.
    pub(super) fn fail_disk(&self, peer: &Peer, ttl_ms: Option<u64>) -> String {
        let until_ms = ttl_ms.map(|ttl_ms| self.now_ms() + ttl_ms.min(TTL_MS_MAX));
        self.lock().disk_failure = Some(DiskFailure { session: peer.session, owner: peer.name.clone(), until_ms });
        let id = self.spec.id;
        self.spec.node.fail_disk();
        self.emit_fault_event(format!("fail-disk {id} (by {})", peer.name));
        format!("the next write of {id} will fail")
    }

    pub(super) fn emit_fault_event(&self, message: String) {
        let now = ClusterTime::from_micros(self.spec.node.node_state().now_us);
        self.spec.events.emit(now, ClusterEventKind::Faults { message });
    }

    /// Returns the union of the current members and the members at startup.
    fn members(&self) -> Vec<NodeId> {
        let mut members: Vec<_> = self.spec.base_rules.members().collect();
        members.extend(self.spec.node.members().into_iter().map(|member| member.id));
        members.sort_unstable();
        members.dedup();
        members
    }

    /// Applies the combined effect of all live leases to the node.
    pub(super) fn apply_leases(&self) {
        let base_rules = Rules::new(self.members(), self.spec.base_rules.base_delay_us());
        let inner = self.lock();
        let rules = inner.leases.rules(&base_rules);
        // Hold the lock until `set_faults` returns, so that concurrent changes reach the node in
        // order.
        let disk = LeasedDisk { delay_us: inner.leases.disk_delay_us(), is_full: inner.leases.is_disk_full() };
        self.spec.node.set_faults(rules, disk, inner.leases.clock_rate());
        drop(inner);
        self.changed.notify_one();
        self.leases_changed.notify_one();
    }

    /// Removes fault leases and cached replies as they expire. Never returns.
    pub(super) async fn run_expiry(&self) {
        loop {
            let left = self.next_wakeup();
            tokio::select! {
                () = tokio::time::sleep(left.unwrap_or_default()), if left.is_some() => {}
                () = self.changed.notified() => {}
            }
            self.lock().evict_replies(self.now_ms());
            let ended = self.lock().leases.expire(self.now_ms());
            if ended.is_empty() {
                continue;
            }
            self.apply_leases();
            for (id, lease, reason) in ended {
                self.lease_ended(id, &lease, reason);
            }
        }
    }

    /// Returns how long to sleep before checking for expired leases and cached replies. Returns
    /// `None` if there is nothing to expire, so that an idle node is not woken.
    fn next_wakeup(&self) -> Option<Duration> {
        let inner = self.lock();
        let now_ms = self.now_ms();
        let left = |at_ms: u64| Duration::from_millis(at_ms.saturating_sub(now_ms).max(1));
        let lease_wakeup = inner.leases.next_end_ms().map(|at_ms| left(at_ms).min(CHECK_INTERVAL));
        lease_wakeup.or_else(|| inner.next_eviction_ms().map(|at_ms| left(at_ms).max(CHECK_INTERVAL)))
    }

    fn lease_ended(&self, (session, _): LeaseId, lease: &Lease, reason: LeaseEnd) {
        let reason = match reason {
            LeaseEnd::Expired => "it expired",
            LeaseEnd::SessionSilent => "its console stopped responding",
        };
        self.emit_fault_event(format!("healed: {} of {}: {reason}", lease.text, lease.owner));
        self.audit_own(session, format!("heal {}", lease.text), format!("healed: {reason}"));
    }
}

fn with_text(fault: Fault) -> Fault {
    if fault.text.trim().is_empty() { Fault { text: describe_rules(&fault.links), ..fault } } else { fault }
}
