//! Faults in force on a node: what the live leases say goes to its links and its disk.
//!
//! Kept true: what is in force is what all live leases say together; each change is told to all consoles.
//! Not here: how long a lease lives (`leases.rs`), who may put one (`policy.rs`).

use std::time::Duration;

use super::handshake::Peer;
use super::state::ServerState;
use super::{LeasedDisk, words};
use crate::model::event::ClusterEventKind;
use crate::model::operation::Links;
use crate::model::refusal::Refused;
use crate::raft::NodeId;
use crate::server::control::audit::AuditEntry;
use crate::server::control::leases::{Lease, LeaseEnd, LeaseId};
use crate::server::control::protocol::Fault;
use crate::transport::faults::Rules;
use crate::util::text::sanitize_str;

/// The longest wait for a lease, and the shortest for old answers.
const LOOK_EVERY: Duration = Duration::from_secs(1);

impl ServerState {
    /// Puts a fault in force, or renews it.
    pub(super) fn put_fault(&self, peer: &Peer, fault: Fault) -> Result<String, Refused> {
        let fault = with_text(fault);
        let members = self.members();
        let mut inner = self.lock();
        inner.leases.set_members(members);
        let put = inner.leases.put(peer.session, &peer.who, &fault, self.now_ms());
        drop(inner);
        let renewed = put.map_err(|error| Refused::new(error.code(), error.to_string()))?;
        self.apply_leases();
        let text = sanitize_str(&fault.text);
        if !renewed {
            self.tell_faults(format!("{text} (by {})", peer.who));
        }
        Ok(format!("{text} is active on {} for {} s", self.spec.id, fault.ttl_ms.div_ceil(1_000)))
    }

    /// Takes a fault of the peer's session away.
    pub(super) fn heal_fault(&self, peer: &Peer, fault: u64) -> String {
        let (id, healed) = (self.spec.id, self.lock().leases.heal((peer.session, fault)));
        // It may have ended by itself a moment ago: what is wanted holds.
        let Some(lease) = healed else { return format!("fault {fault} of this session is not active on {id}") };
        self.apply_leases();
        self.tell_faults(format!("healed: {} (by {})", lease.text, peer.who));
        format!("{} is healed on {id}", lease.text)
    }

    /// Takes all faults away, whoever put them there.
    pub(super) fn heal_all(&self, peer: &Peer) -> String {
        let healed = self.lock().leases.heal_all();
        self.spec.node.spare_disk();
        self.apply_leases();
        self.tell_faults(format!("heal (by {})", peer.who));
        format!("all faults are healed on {} ({} in total)", self.spec.id, healed.len())
    }

    /// Takes what is done to some links away, whoever does it.
    pub(super) fn heal_links(&self, peer: &Peer, links: Links) -> String {
        self.lock().leases.heal_links(links);
        self.apply_leases();
        self.tell_faults(format!("heal {links} (by {})", peer.who));
        format!("{links} is healed on {}", self.spec.id)
    }

    /// Lets the next write of the disk fail.
    pub(super) fn fail_disk(&self, peer: &Peer) -> String {
        let id = self.spec.id;
        self.spec.node.fail_disk();
        self.tell_faults(format!("fail-disk {id} (by {})", peer.who));
        format!("the next write of {id} will fail")
    }

    fn tell_faults(&self, what: String) {
        let at_us = self.spec.node.node_state().now_us;
        self.spec.events.tell(at_us, ClusterEventKind::Faults { what });
    }

    /// The members of now, and those that there were at the start.
    fn members(&self) -> Vec<NodeId> {
        let mut members: Vec<_> = self.spec.clean.members().collect();
        members.extend(self.spec.node.members().into_iter().map(|member| member.id));
        members.sort_unstable();
        members.dedup();
        members
    }

    /// What the live leases say goes to the node.
    fn apply_leases(&self) {
        let clean = Rules::new(self.members(), self.spec.clean.base_delay_us());
        let inner = self.lock();
        let rules = inner.leases.rules(&clean);
        // Under the lock: two changes must reach the node in their order.
        let disk = LeasedDisk { delay_us: inner.leases.disk_delay_us(), is_full: inner.leases.is_disk_full() };
        self.spec.node.set_faults(rules, disk, inner.leases.clock_rate());
        drop(inner);
        self.changed.notify_one();
    }

    /// Ends leases and frees old answers when their time has come, for ever.
    pub(super) async fn end_leases(&self) {
        loop {
            let left = self.next_look();
            tokio::select! {
                () = tokio::time::sleep(left.unwrap_or_default()), if left.is_some() => {}
                () = self.changed.notified() => {}
            }
            self.lock().forget_answers(self.now_ms());
            let ended = self.lock().leases.expire(self.now_ms());
            if ended.is_empty() {
                continue;
            }
            self.apply_leases();
            for (id, lease, why) in ended {
                self.lease_ended(id, &lease, why);
            }
        }
    }

    /// How long until a lease may end or answers may be freed; `None`: there is neither. Each look wakes an idle node.
    fn next_look(&self) -> Option<Duration> {
        let (inner, now_ms) = (self.lock(), self.now_ms());
        let left = |at_ms: u64| Duration::from_millis(at_ms.saturating_sub(now_ms).max(1));
        let of_leases = inner.leases.next_end_ms().map(|at_ms| left(at_ms).min(LOOK_EVERY));
        of_leases.or_else(|| inner.next_forgetting_ms().map(|at_ms| left(at_ms).max(LOOK_EVERY)))
    }

    fn lease_ended(&self, (session, _): LeaseId, lease: &Lease, why: LeaseEnd) {
        let why = match why {
            LeaseEnd::Time => "it expired",
            LeaseEnd::Silence => "its console stopped responding",
        };
        self.tell_faults(format!("healed: {} of {}: {why}", lease.text, lease.by));
        self.tell(AuditEntry {
            who: "node".into(),
            address: String::new(),
            access: String::new(),
            session,
            what: format!("heal {}", lease.text),
            result: format!("healed: {why}"),
        });
    }
}

fn with_text(fault: Fault) -> Fault {
    if fault.text.trim().is_empty() { Fault { text: words(&fault.links), ..fault } } else { fault }
}
