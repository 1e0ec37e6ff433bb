//! Who may do what, for operations of a session and for requests to one node. Pure.
//!
//! An operation takes an access, which a token proves, and most changes also take a session that was armed for them, with
//! a reason and a time box. Healing takes no arming: a session whose time is up must still be able to clean up. A node
//! asks for less: programs that submit commands are not people at a screen.
//!
//! Kept true: what is not in these tables cannot be done by a console; a session never does more than its connection may.
//! Not here: how access is proved (`tokens.rs`), bounds of connections (`server/`).

use super::observation::{SessionMode, SessionView};
use super::operation::{Access, Can, Capabilities, Operation};
use super::refusal::RefusalCode;
use super::simulation::SimulationOperation;
use crate::util::text::sanitize_str;

/// Longest time for which a session can be armed, in milliseconds.
pub const ARM_MS_MAX: u64 = 60 * 60 * 1_000;

/// Longest reason for it, in bytes.
pub const REASON_BYTES_MAX: usize = 256;

/// What an operation takes of a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Policy {
    /// The access that its token must allow.
    pub access: Access,
    /// It must have been armed for that access.
    pub armed: bool,
}

impl Policy {
    const FREE: Self = Self { access: Access::Viewer, armed: false };
    const WRITE: Self = Self { access: Access::Operator, armed: true };
    const FAULT: Self = Self { access: Access::Chaos, armed: true };
    const MEND: Self = Self { access: Access::Chaos, armed: false };

    /// Whether a session may do it now.
    #[must_use]
    pub fn is_met(self, session: &SessionView) -> bool {
        let has_access = session.mode == SessionMode::Own || session.may >= self.access;
        has_access && session.mode.allows(self.armed_for())
    }

    /// What the session must be armed for; `Viewer`: nothing.
    #[must_use]
    pub const fn armed_for(self) -> Access {
        if self.armed { self.access } else { Access::Viewer }
    }
}

/// What an operation takes.
#[must_use]
pub const fn of(operation: &Operation) -> Policy {
    match operation {
        Operation::Read { .. }
        | Operation::LoadStop
        | Operation::Wait { .. }
        | Operation::Status
        | Operation::Why(_)
        | Operation::Disarm
        | Operation::Quit => Policy::FREE,
        Operation::Arm { access, .. } => Policy { access: *access, armed: false },
        Operation::Submit { .. } | Operation::Load { .. } | Operation::Transfer(_) | Operation::Members(_) => {
            Policy::WRITE
        }
        Operation::Crash(_)
        | Operation::Pause(_)
        | Operation::Isolate(_)
        | Operation::Partition(_)
        | Operation::Link { .. }
        | Operation::SlowDisk { .. }
        | Operation::FillDisk(_)
        | Operation::FailDisk(_)
        | Operation::SkewClock { .. }
        | Operation::FlipByte { .. }
        | Operation::Stop
        | Operation::Simulation(_)
        | Operation::Pace(_) => Policy::FAULT,
        Operation::Restart(_)
        | Operation::Unpause(_)
        | Operation::Heal
        | Operation::HealLinks(_)
        | Operation::Resume => Policy::MEND,
    }
}

/// Whether a session with these capabilities can do it at all.
#[must_use]
pub const fn can(operation: &Operation, capabilities: &Capabilities) -> Can {
    match operation {
        Operation::Crash(_) => capabilities.crash,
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
        Operation::Simulation(_) => capabilities.simulation,
        Operation::Submit { .. } | Operation::Read { .. } | Operation::Load { .. } => capabilities.clients,
        Operation::Transfer(_) | Operation::Members(_) => capabilities.admin,
        // Where nothing needs arming, asking for it does no harm.
        Operation::Arm { .. } if !capabilities.is_own => capabilities.arm,
        Operation::Arm { .. }
        | Operation::Disarm
        | Operation::LoadStop
        | Operation::Wait { .. }
        | Operation::Status
        | Operation::Why(_)
        | Operation::Quit => Can::Yes,
    }
}

/// What a session said that it was going to do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Armed {
    pub access: Access,
    /// Until when, in milliseconds of the node's time.
    pub until_ms: u64,
    /// Why, safe to show.
    pub reason: String,
}

/// Whether faults can be injected into a node: it takes both keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ChaosKeys {
    /// The cluster was bootstrapped with `--chaos`.
    pub cluster: bool,
    /// The node was started with `--enable-chaos`.
    pub node: bool,
}

impl ChaosKeys {
    #[must_use]
    pub const fn both(self) -> bool {
        self.cluster && self.node
    }
}

/// Arms a session, for no more than its connection may.
pub fn arm(
    access: Access,
    duration_ms: u64,
    reason: &str,
    has: Access,
    keys: ChaosKeys,
    now_ms: u64,
) -> Result<Armed, Forbidden> {
    if access == Access::Viewer {
        return Err(Forbidden::Arm("viewer access does not require arming: arm for operator or chaos".into()));
    }
    if access == Access::Chaos && !keys.both() {
        return Err(Forbidden::ChaosDisabled);
    }
    if has < access {
        return Err(Forbidden::Access { needed: access, has });
    }
    if duration_ms == 0 || duration_ms > ARM_MS_MAX {
        return Err(Forbidden::Arm("a session can be armed for at most one hour: use a time such as 15m".into()));
    }
    if reason.len() > REASON_BYTES_MAX {
        return Err(Forbidden::Arm(format!("the reason is longer than {REASON_BYTES_MAX} bytes: shorten it")));
    }
    Ok(Armed { access, until_ms: now_ms.saturating_add(duration_ms), reason: sanitize_str(reason.trim()) })
}

/// Why a request is not allowed, and what to try.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Forbidden {
    /// The connection may not.
    #[error("this requires {needed} access, but the connection has {has}: attach with a token for {needed}")]
    Access {
        needed: Access,
        /// What the connection has.
        has: Access,
    },
    /// Fault injection is off.
    #[error(
        "fault injection is off: it requires a cluster bootstrapped with --chaos and a node started with \
         --enable-chaos"
    )]
    ChaosDisabled,
    /// The session has not said why.
    #[error("arm first and give a reason: `arm {} 15m REASON`", if *.needed == Access::Chaos { "drill" } else { "operate" })]
    NotArmed { needed: Access },
    /// A time or a reason that cannot be.
    #[error("{0}")]
    Arm(String),
}

impl Forbidden {
    /// Its kind, for programs.
    #[must_use]
    pub const fn code(&self) -> RefusalCode {
        match self {
            Self::Access { .. } => RefusalCode::AccessDenied,
            Self::ChaosDisabled => RefusalCode::ChaosDisabled,
            Self::NotArmed { .. } => RefusalCode::NotArmed,
            Self::Arm(_) => RefusalCode::OutOfBounds,
        }
    }
}
