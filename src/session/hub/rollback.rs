//! Stops a session whose cluster has gone back to an earlier state under the same ID, as after all
//! its volumes were rolled back.
//!
//! A request commits above every index that was acknowledged before it was first sent, and a
//! linearizable read sees at least that index. An answer that breaks this rule is proof. Retries
//! and concurrent requests cannot break it, because the index to beat is fixed before the first
//! attempt. A console also takes proof from its live checker, which needs no requests.
//!
//! Proof is permanent. From then on nothing is sent, and no result is passed on.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use tokio::sync::Notify;

use crate::model::request::ControlRequest;
use crate::model::{Answer, Lockout, ReadLevel, RefusalCode, Refused};
use crate::node::{ClientOutcome, FailureReason};
use crate::raft::Index;

/// What a session knows about how far its cluster's history has come.
#[derive(Default)]
pub(super) struct Rollback {
    /// False if the session started the nodes. Nobody can restore those under it, so an index that
    /// falls there is a safety violation and nothing else.
    is_possible: bool,
    /// The highest index in any answer so far.
    acknowledged: AtomicU64,
    /// The message for the user, once there is proof.
    proof: OnceLock<String>,
    proven: Notify,
    /// The number of [`Audit`]s.
    audits: AtomicUsize,
}

/// While this exists, a session keeps working after a rollback, so that the loss can be measured.
pub(crate) struct Audit(Arc<Rollback>);

impl Drop for Audit {
    fn drop(&mut self) {
        self.0.audits.fetch_sub(1, Ordering::SeqCst);
    }
}

impl Rollback {
    pub(super) fn new(is_possible: bool) -> Self {
        Self { is_possible, ..Self::default() }
    }

    pub(super) const fn is_possible(&self) -> bool {
        self.is_possible
    }

    pub(super) fn audit(self: &Arc<Self>) -> Audit {
        self.audits.fetch_add(1, Ordering::SeqCst);
        Audit(Arc::clone(self))
    }

    /// Returns the index against which to check a request that is about to be sent for the first time.
    pub(super) fn floor(&self) -> Index {
        Index(self.acknowledged.load(Ordering::SeqCst))
    }

    /// Checks the outcome of a request against the `floor` from before its first attempt.
    pub(super) fn check(&self, request: &ControlRequest, floor: Index, outcome: &ClientOutcome) {
        let index = match (request, outcome) {
            // Other engines report no index.
            (_, ClientOutcome::Applied { position, .. }) if position.index != Index::ZERO => {
                if position.index <= floor {
                    self.prove(&format!("entry {floor} was acknowledged, and later entry {}", position.index));
                }
                position.index
            }
            (ControlRequest::Read { level, .. }, ClientOutcome::Value { index, .. })
                if *level != ReadLevel::Local && *index != Index::ZERO =>
            {
                // A wrong clock can make a lease read stale.
                if *level == ReadLevel::Linearizable && *index < floor {
                    self.prove(&format!("entry {floor} was acknowledged, and a later read ended at entry {index}"));
                }
                *index
            }
            _ => return,
        };
        self.acknowledged.fetch_max(index.0, Ordering::SeqCst);
    }

    /// Records the evidence of a rollback, unless there is some already.
    pub(super) fn prove(&self, evidence: &str) {
        if !self.is_possible || self.proof.get().is_some() {
            return;
        }
        let message = format!(
            "another cluster has taken the place of this one, as after a restore: {evidence}; connect again to use it"
        );
        if self.proof.set(message).is_ok() {
            self.proven.notify_one();
        }
    }

    /// Completes once, when there is proof.
    pub(super) async fn proven(&self) {
        self.proven.notified().await;
    }

    /// Returns the error for every operation after a rollback.
    pub(super) fn refusal(&self) -> Option<Refused> {
        let message = self.proof.get()?;
        if self.audits.load(Ordering::SeqCst) > 0 {
            return None;
        }
        Some(Refused::new(RefusalCode::OtherCluster, message.clone()))
    }

    pub(super) fn reason(&self) -> Option<FailureReason> {
        let Refused { code, message } = self.refusal()?;
        Some(FailureReason::Coded(code, message))
    }

    pub(super) fn lockout(&self) -> Option<Lockout> {
        let Refused { code, message } = self.refusal()?;
        Some(Lockout { code, message, is_permanent: true })
    }

    /// Withholds a result that may come from the other history. The outcome of a write becomes
    /// unknown, and never "not applied", because the other cluster may have applied it.
    pub(super) fn withhold(&self, answer: &mut Answer) {
        let Answer::Client { outcome, .. } = answer else { return };
        let Some(reason) = self.reason() else { return };
        match outcome {
            ClientOutcome::Applied { .. } | ClientOutcome::Unknown { .. } => {
                *outcome = ClientOutcome::Unknown { reason }
            }
            ClientOutcome::Value { .. } => *outcome = ClientOutcome::ReadFailed { reason },
            _ => {}
        }
    }
}
