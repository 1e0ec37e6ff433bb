//! Arms the session and switches the cluster to real time for a drill, and reverts both afterwards.

use super::DrillSettings;
use crate::drill::report::verdict::{DrillVerdict, Finding};
use crate::model::{Access, Hosting, Operation, Pace};
use crate::session::handle::SessionHandle;

/// How long an attached session is armed for after a prompt.
const REARM_DURATION_US: u64 = 15 * 60 * 1_000_000;

/// The access level that a drill needs, and the session state to restore afterwards.
pub(super) struct SessionSetup {
    access: Access,
    was_armed: bool,
    original_pace: Pace,
}

impl SessionSetup {
    pub(super) const fn new(access: Access) -> Self {
        Self { access, was_armed: false, original_pace: Pace::REAL }
    }

    pub(super) const fn access(&self) -> Access {
        self.access
    }

    pub(super) async fn apply(&mut self, handle: &SessionHandle, settings: &DrillSettings) -> Result<(), Finding> {
        self.was_armed = handle.now().session.mode.allows(self.access);
        let arming = handle.arm(self.access, &settings.reason, settings.patience).await;
        arming.map_err(|refused| Finding::new(DrillVerdict::Refused, refused.why))?;
        self.original_pace = handle.now().pace;
        set_pace(handle, settings, Pace::REAL).await;
        Ok(())
    }

    pub(super) async fn rearm(&self, handle: &SessionHandle, settings: &DrillSettings) {
        if self.manages_arming(handle) {
            let reason = settings.reason.clone();
            let arm = Operation::Arm { access: self.access, duration_us: REARM_DURATION_US, reason };
            let _ = handle.ask(arm, Some(settings.patience)).await;
        }
    }

    pub(super) async fn disarm(&self, handle: &SessionHandle, settings: &DrillSettings) {
        if self.manages_arming(handle) {
            let _ = handle.ask(Operation::Disarm, Some(settings.patience)).await;
        }
    }

    pub(super) async fn restore_pace(&self, handle: &SessionHandle, settings: &DrillSettings) {
        if self.original_pace != Pace::REAL {
            set_pace(handle, settings, self.original_pace).await;
        }
    }

    fn manages_arming(&self, handle: &SessionHandle) -> bool {
        handle.now().session.hosting == Hosting::Attached && !self.was_armed
    }
}

/// Sets the speed of cluster time. A cluster that does not support this already runs in real time.
async fn set_pace(handle: &SessionHandle, settings: &DrillSettings, pace: Pace) {
    if handle.now().pace != pace && handle.capabilities.pace.is_yes() {
        let _ = handle.ask(Operation::Pace(pace), Some(settings.patience)).await;
    }
}
