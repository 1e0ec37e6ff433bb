//! Prepares the session for a drill, and restores it afterwards.
//!
//! Preparation arms the session, which means that it is allowed to change the cluster. It also sets
//! the cluster's clock to real-time speed.

use std::time::Duration;

use super::DrillSettings;
use crate::drill::PACE;
use crate::drill::report::verdict::{DrillVerdict, Finding};
use crate::model::{Access, ElectionRules, Hosting, Operation, Pace};
use crate::session::Session;

/// After a prompt, the session's permission to change an attached cluster is renewed for this long.
const REARM_DURATION: Duration = Duration::from_mins(15);

/// The access level that a drill needs, and the session state to restore afterwards.
pub(super) struct SessionSetup {
    access: Access,
    was_armed: bool,
    original_pace: Pace,
    had_paper_rules: bool,
}

impl SessionSetup {
    pub(super) const fn new(access: Access) -> Self {
        Self { access, was_armed: false, original_pace: PACE, had_paper_rules: false }
    }

    pub(super) const fn access(&self) -> Access {
        self.access
    }

    pub(super) async fn apply(&mut self, session: &Session, settings: &DrillSettings) -> Result<(), Finding> {
        self.was_armed = session.latest().session.mode.allows(self.access);
        let arming = session.arm(self.access, &settings.reason, settings.request_timeout).await;
        arming.map_err(|refused| Finding::new(DrillVerdict::Refused, refused.message))?;
        self.had_paper_rules = session.latest().rules == Some(ElectionRules::Paper);
        if self.had_paper_rules {
            let _ = session.request(Operation::Rules(ElectionRules::Production), Some(settings.request_timeout)).await;
        }
        self.original_pace = session.latest().pace;
        set_pace(session, settings, PACE).await;
        Ok(())
    }

    pub(super) async fn rearm(&self, session: &Session, settings: &DrillSettings) {
        if self.manages_arming(session) {
            let reason = settings.reason.clone();
            let arm = Operation::Arm { access: self.access, duration: REARM_DURATION, reason };
            let _ = session.request(arm, Some(settings.request_timeout)).await;
        }
    }

    pub(super) async fn disarm(&self, session: &Session, settings: &DrillSettings) {
        if self.manages_arming(session) {
            let _ = session.request(Operation::Disarm, Some(settings.request_timeout)).await;
        }
    }

    pub(super) async fn restore_demo(&self, session: &Session, settings: &DrillSettings) {
        if self.original_pace != PACE {
            set_pace(session, settings, self.original_pace).await;
        }
        if self.had_paper_rules {
            let _ = session.request(Operation::Rules(ElectionRules::Paper), Some(settings.request_timeout)).await;
        }
    }

    fn manages_arming(&self, session: &Session) -> bool {
        session.latest().session.hosting == Hosting::Attached && !self.was_armed
    }
}

/// Sets the speed of cluster time. A cluster that does not support this already runs in real time.
async fn set_pace(session: &Session, settings: &DrillSettings, pace: Pace) {
    if session.latest().pace != pace && session.capabilities.pace.is_yes() {
        let _ = session.request(Operation::Pace(pace), Some(settings.request_timeout)).await;
    }
}
