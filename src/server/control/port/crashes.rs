//! The leases that keep a node down: a timed crash, or the halt after an injected disk fault.

use std::sync::Arc;
use std::time::Duration;

use super::dispatch::entry;
use super::handshake::Peer;
use super::state::ServerState;
use crate::model::InjectedKind;
use crate::model::refusal::{RefusalCode, Refused};
use crate::server::control::audit::AuditEntry;
use crate::server::control::leases::SavedLeases;
use crate::server::control::protocol::{ControlReply, Precondition};
use crate::util::units::exact_duration;

/// How long a crash waits for its line in the audit log to reach the disk.
const AUDIT_TIMEOUT: Duration = Duration::from_secs(3);

/// How long a node stays down after `fail-disk`, unless the console has named a time.
const HALT_MS: u64 = 60_000;

/// The number of the lease that follows `fail-disk`. Consoles count their own faults from 1.
const HALT_NUMBER: u64 = u64::MAX;

/// A `fail-disk` that waits for the next write.
pub(super) struct DiskFailure {
    pub(super) session: u128,
    pub(super) owner: String,
    pub(super) until_ms: Option<u64>,
}

impl ServerState {
    /// Answers the request with the given `number`, and has the node crash if it can come back.
    pub(super) fn crash_for(
        self: &Arc<Self>,
        peer: &Peer,
        number: u64,
        fault: u64,
        ttl_ms: u64,
        if_unchanged: Option<Precondition>,
    ) {
        let id = self.spec.id;
        let text = format!("crash {id} for {}", exact_duration(ttl_ms.saturating_mul(1_000)));
        let entry = entry(peer, text, format!("{id} is crashing"));
        let state = Arc::clone(self);
        tokio::spawn(async move {
            let session = entry.session;
            match state.prepare_crash(&entry, fault, ttl_ms, if_unchanged).await {
                Ok(()) => {
                    state.complete(session, number, ControlReply::Done(entry.result));
                    state.crash_due.notify_one();
                }
                Err(Refused { code, message }) => {
                    state.audit(AuditEntry { result: format!("refused: {message}"), ..entry });
                    state.complete(session, number, ControlReply::Refused { code, message });
                }
            }
        });
    }

    async fn prepare_crash(
        &self,
        entry: &AuditEntry,
        fault: u64,
        ttl_ms: u64,
        if_unchanged: Option<Precondition>,
    ) -> Result<(), Refused> {
        self.spec.node.check_return().await?;
        self.check_precondition(if_unchanged)?;
        let lease = (entry.session, fault);

        // Like that of any fault, the text has no time. A console may end it sooner, as a drill does.
        let text = format!("crash {}", self.spec.id);
        let held =
            self.lock().leases.hold_down(lease, &entry.actor, &text, InjectedKind::TimedCrash, ttl_ms, self.now_ms());
        held.map_err(|error| Refused::new(error.code(), error.to_string()))?;
        if tokio::time::timeout(AUDIT_TIMEOUT, self.spec.audit.record_durably(entry.clone())).await != Ok(true) {
            self.lock().leases.heal(lease);
            return Err(Refused::new(RefusalCode::NotReady, "its audit log cannot be written: check its disk"));
        }
        self.emit_fault_event(format!("{text} (by {})", entry.actor));
        Ok(())
    }

    /// Completes when a timed crash has been accepted and audited. This function is cancel-safe.
    pub(crate) async fn crash_is_due(&self) {
        self.crash_due.notified().await;
    }

    /// Ends the lease of a crash that could not be carried out.
    pub(crate) fn cancel_crash(&self, error: &str) {
        self.lock().leases.release();
        self.audit_own(0, "crash".to_owned(), format!("failed: {error}"));
    }

    /// Lets the disk fault that has halted the node keep it down.
    pub(crate) fn hold_after_halt(&self) {
        let now_ms = self.now_ms();
        let mut inner = self.lock();
        inner.leases.hold_down_while_full();
        if let Some(DiskFailure { session, owner, until_ms }) = inner.disk_failure.take() {
            let ttl_ms = until_ms.map_or(HALT_MS, |until_ms| until_ms.saturating_sub(now_ms));
            let text = format!("fail-disk {}", self.spec.id);
            // Without a lease, the node starts again at once.
            let _ = inner.leases.hold_down((session, HALT_NUMBER), &owner, &text, InjectedKind::Other, ttl_ms, now_ms);
        }
    }

    /// Lets the node start, whichever console has brought it down.
    pub(super) fn restart(&self) -> String {
        let was_down = self.lock().leases.release();
        self.apply_leases();
        format!("{} is {}", self.spec.id, if was_down { "starting" } else { "not down" })
    }

    /// Completes when no lease keeps the node down.
    pub(crate) async fn released(&self) {
        while self.lock().leases.holds_down() {
            self.leases_changed.notified().await;
        }
    }

    pub(crate) fn save_leases(&self) -> SavedLeases {
        self.lock().leases.save(self.now_ms(), machine_ms())
    }

    pub(crate) fn restore_leases(&self, saved: SavedLeases) {
        self.lock().leases.restore(saved, self.now_ms(), machine_ms());
        self.apply_leases();
    }
}

/// Reads a monotonic clock that all processes of the machine share.
fn machine_ms() -> u64 {
    let now = rustix::time::clock_gettime(rustix::time::ClockId::Monotonic);
    Duration::try_from(now).map_or(0, |now| now.as_millis() as u64)
}
