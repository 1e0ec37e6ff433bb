//! Defines the permissions that each operation requires.
//!
//! Every operation requires an access level, which a token grants. A session never has more access
//! than its connection.
//!
//! Most changes also require that the session is armed: the operator has unlocked changes with
//! `arm`, giving a reason and a time limit. Healing needs no arming, so that a session can still
//! remove its faults after the time limit. Nodes do not require arming from programs that submit
//! commands.

use super::cluster_view::{SessionMode, SessionView};
use super::operation::{Access, Capabilities, Operation, Supported};
use super::refusal::RefusalCode;
use super::simulation::SimulationOperation;
use crate::util::text::sanitize_str;

/// The longest time for which `arm` can unlock changes, in milliseconds.
pub(crate) const ARM_MS_MAX: u64 = 60 * 60 * 1_000;

/// The maximum duration of a fault's lease, in milliseconds.
pub const TTL_MS_MAX: u64 = 10 * 60 * 1_000;

/// The maximum length of the reason that the operator gives with `arm`.
pub(crate) const REASON_BYTES_MAX: usize = 256;

/// The permissions that an operation requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Policy {
    /// The access level that the session's token must grant.
    pub access: Access,
    /// Whether the session must also have unlocked that access level with `arm`.
    pub armed: bool,
}

impl Policy {
    const READ: Self = Self { access: Access::Viewer, armed: false };
    const WRITE: Self = Self { access: Access::Operator, armed: true };
    const FAULT: Self = Self { access: Access::Chaos, armed: true };
    const HEAL: Self = Self { access: Access::Chaos, armed: false };

    /// Whether the session currently has the required permissions.
    pub(crate) fn is_met(self, session: &SessionView) -> bool {
        let has_access = session.mode == SessionMode::Owner || session.max_access >= self.access;
        has_access && session.mode.allows(self.armed_for())
    }

    /// Returns the access level that the session must unlock with `arm`, or `Viewer` if `arm` is
    /// not required.
    pub(crate) const fn armed_for(self) -> Access {
        if self.armed { self.access } else { Access::Viewer }
    }
}

/// Returns the permissions that an operation requires.
pub(crate) const fn required_for(operation: &Operation) -> Policy {
    match operation {
        Operation::Read { .. }
        | Operation::LoadStop
        | Operation::Wait { .. }
        | Operation::Status
        | Operation::Why(_)
        | Operation::Disarm
        | Operation::Quit => Policy::READ,
        Operation::Arm { access, .. } => Policy { access: *access, armed: false },
        Operation::Submit { .. } | Operation::Load { .. } | Operation::Transfer(_) | Operation::Members(_) => {
            Policy::WRITE
        }
        Operation::Crash(_)
        | Operation::CrashFor { .. }
        | Operation::Pause(_)
        | Operation::Isolate(_)
        | Operation::Partition(_)
        | Operation::Link { .. }
        | Operation::SlowDisk { .. }
        | Operation::FillDisk(_)
        | Operation::FailDisk(_)
        | Operation::SkewClock { .. }
        | Operation::FlipByte { .. }
        | Operation::Snapshot(_)
        | Operation::Stop
        | Operation::Simulation(_)
        | Operation::Rules(_)
        | Operation::Pace(_) => Policy::FAULT,
        Operation::Restart(_)
        | Operation::Unpause(_)
        | Operation::Heal
        | Operation::HealLinks(_)
        | Operation::Resume => Policy::HEAL,
    }
}

/// Whether a cluster with these capabilities supports the operation.
#[must_use]
pub const fn support_for(operation: &Operation, capabilities: &Capabilities) -> Supported {
    match operation {
        Operation::Crash(_) | Operation::CrashFor { .. } => capabilities.crash,
        Operation::Restart(_) => capabilities.restart,
        Operation::Pause(_) | Operation::Unpause(_) => capabilities.pause,
        Operation::Isolate(_)
        | Operation::Partition(_)
        | Operation::Link { .. }
        | Operation::Heal
        | Operation::HealLinks(_) => capabilities.links,
        Operation::SlowDisk { .. } | Operation::FillDisk(_) | Operation::FailDisk(_) | Operation::SkewClock { .. } => {
            capabilities.disks
        }
        Operation::FlipByte { .. } => capabilities.files,
        Operation::Stop | Operation::Resume | Operation::Simulation(SimulationOperation::Step) => capabilities.clock,
        Operation::Pace(_) => capabilities.pace,
        Operation::Rules(_) | Operation::Snapshot(_) | Operation::Simulation(SimulationOperation::Campaign(_)) => {
            capabilities.nudge
        }
        Operation::Simulation(_) => capabilities.simulation,
        Operation::Submit { .. } | Operation::Read { .. } | Operation::Load { .. } => capabilities.clients,
        Operation::Transfer(_) | Operation::Members(_) => capabilities.admin,
        // A session that owns its cluster accepts `arm` as a harmless no-op.
        Operation::Arm { .. } if !capabilities.owns_cluster => capabilities.arm,
        Operation::Arm { .. }
        | Operation::Disarm
        | Operation::LoadStop
        | Operation::Wait { .. }
        | Operation::Status
        | Operation::Why(_)
        | Operation::Quit => Supported::Yes,
    }
}

/// A session's temporary permission to change the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Armed {
    pub access: Access,
    /// The expiry time, by the node's clock.
    pub until_ms: u64,
    /// The operator's reason, sanitized for display.
    pub reason: String,
}

/// The two settings that must both be enabled for a node to accept injected faults.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ChaosFlags {
    /// The cluster was bootstrapped with `--chaos`.
    pub cluster: bool,
    /// The node was started with `--enable-chaos`.
    pub node: bool,
}

impl ChaosFlags {
    pub(crate) const fn is_enabled(self) -> bool {
        self.cluster && self.node
    }
}

/// Validates an `arm` request, which unlocks changes for a limited time. `access` must not exceed
/// `granted`, the connection's access level.
pub(crate) fn arm(
    access: Access,
    duration_ms: u64,
    reason: &str,
    granted: Access,
    keys: ChaosFlags,
    now_ms: u64,
) -> Result<Armed, Forbidden> {
    if access == Access::Viewer {
        return Err(Forbidden::Arm("viewer access does not require arming: arm for operate or drill".into()));
    }
    if access == Access::Chaos && !keys.is_enabled() {
        return Err(Forbidden::ChaosDisabled);
    }
    if granted < access {
        return Err(Forbidden::Access { needed: access, has: granted });
    }
    if duration_ms == 0 || duration_ms > ARM_MS_MAX {
        return Err(Forbidden::Arm("a session can be armed for at most one hour: use a time such as 15m".into()));
    }
    if reason.len() > REASON_BYTES_MAX {
        return Err(Forbidden::Arm(format!("the reason is longer than {REASON_BYTES_MAX} bytes: shorten it")));
    }
    Ok(Armed { access, until_ms: now_ms.saturating_add(duration_ms), reason: sanitize_str(reason.trim()) })
}

/// The reason why a request is not permitted.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Forbidden {
    /// The connection's access level is too low.
    #[error("this requires {needed} access, but the connection has {has}: attach with a token for {needed}")]
    Access {
        needed: Access,
        /// The connection's access level.
        has: Access,
    },
    /// Fault injection is off.
    #[error(
        "fault injection is off: it requires a cluster bootstrapped with --chaos and a node started with \
         --enable-chaos"
    )]
    ChaosDisabled,
    /// The session has not unlocked the `needed` access level with `arm`.
    #[error("arm first and give a reason: `arm {} 15m REASON`", .needed.arming_name())]
    NotArmed { needed: Access },
    /// The access level, duration or reason of an `arm` request is invalid.
    #[error("{0}")]
    Arm(String),
}

impl Forbidden {
    /// Returns the machine-readable error code.
    pub(crate) const fn code(&self) -> RefusalCode {
        match self {
            Self::Access { .. } => RefusalCode::AccessDenied,
            Self::ChaosDisabled => RefusalCode::ChaosDisabled,
            Self::NotArmed { .. } => RefusalCode::NotArmed,
            Self::Arm(_) => RefusalCode::OutOfBounds,
        }
    }
}
