//! Which requests a node accepts from a console, and which of them it writes to the audit log.

use super::protocol::ControlRequest;
use crate::model::operation::Access;
use crate::model::policy::{Armed, ChaosFlags, Forbidden};
use crate::util::mutants::mutant;

/// Returns the access level that a request requires.
pub(crate) const fn required_access(request: &ControlRequest) -> Access {
    match request {
        ControlRequest::Read { .. }
        | ControlRequest::Translate(_)
        | ControlRequest::Journal
        | ControlRequest::Report
        | ControlRequest::Arm { .. }
        | ControlRequest::Disarm => Access::Viewer,
        ControlRequest::Submit { .. }
        | ControlRequest::InSession(_)
        | ControlRequest::Transfer { .. }
        | ControlRequest::ChangeMembers { .. }
        // A backup changes nothing, but it exposes the whole state, so it needs operator access. A
        // viewer may only read one value at a time.
        | ControlRequest::BeginBackup
        | ControlRequest::ReadBackup { .. } => Access::Operator,
        ControlRequest::Fault(_)
        | ControlRequest::HealFault { .. }
        | ControlRequest::HealAll
        | ControlRequest::HealLinks(_)
        | ControlRequest::FailDisk
        | ControlRequest::Nudge(_)
        | ControlRequest::SetClock { .. }
        | ControlRequest::CrashFor { .. }
        | ControlRequest::FailDiskFor { .. }
        | ControlRequest::CheckReturn
        | ControlRequest::Restart
        | ControlRequest::Crash => Access::Chaos,
    }
}

/// Returns the access level that must be armed for `request`, or `None` if it needs no arming. A
/// session arms (unlocks) a level by sending an `Arm` request.
pub(crate) const fn required_arming(request: &ControlRequest) -> Option<Access> {
    match request {
        ControlRequest::Fault(_)
        | ControlRequest::FailDisk
        | ControlRequest::FailDiskFor { .. }
        | ControlRequest::Crash
        | ControlRequest::CrashFor { .. }
        | ControlRequest::Nudge(_)
        | ControlRequest::SetClock { is_stopped: true } => Some(Access::Chaos),
        ControlRequest::Transfer { .. } | ControlRequest::ChangeMembers { .. } => Some(Access::Operator),
        ControlRequest::Read { .. }
        | ControlRequest::Translate(_)
        | ControlRequest::Submit { .. }
        | ControlRequest::InSession(_)
        | ControlRequest::Arm { .. }
        | ControlRequest::Disarm
        | ControlRequest::HealFault { .. }
        | ControlRequest::HealAll
        | ControlRequest::HealLinks(_)
        | ControlRequest::SetClock { is_stopped: false }
        | ControlRequest::BeginBackup
        | ControlRequest::ReadBackup { .. }
        | ControlRequest::CheckReturn
        | ControlRequest::Restart
        | ControlRequest::Report
        | ControlRequest::Journal => None,
    }
}

/// Returns whether a request is written to the audit log. Administrative requests and backups are
/// audited, but ordinary client commands and reads are not.
pub(crate) const fn is_audited(request: &ControlRequest) -> bool {
    !matches!(
        request,
        ControlRequest::Read { .. }
            | ControlRequest::Translate(_)
            | ControlRequest::Submit { .. }
            | ControlRequest::InSession(_)
            | ControlRequest::ReadBackup { .. }
            | ControlRequest::Journal
            | ControlRequest::CheckReturn
            | ControlRequest::Report
    )
}

/// Checks that a connection may make `request` at `now_ms`. `has` is the connection's access level.
/// For a disruptive request, the session must also be unlocked by an `Arm` request that has not
/// expired.
pub(crate) fn check(
    request: &ControlRequest,
    has: Access,
    keys: ChaosFlags,
    armed: Option<&Armed>,
    now_ms: u64,
) -> Result<(), Forbidden> {
    let needed = required_access(request);
    if needed == Access::Chaos && !mutant!("one_key_allows_faults", keys.is_enabled(), keys.cluster || keys.node) {
        return Err(Forbidden::ChaosDisabled);
    }
    if has < needed {
        return Err(Forbidden::Access { needed, has });
    }
    match required_arming(request) {
        Some(needed) if armed.is_none_or(|armed| armed.access < needed || armed.until_ms <= now_ms) => {
            Err(Forbidden::NotArmed { needed })
        }
        Some(_) | None => Ok(()),
    }
}
