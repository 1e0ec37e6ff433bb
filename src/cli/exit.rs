//! Exit codes, and their mapping from errors. Codes from 64 upward follow `sysexits.h`.
//!
//! A code has the same meaning in every subcommand except `check`, which follows the conventions of
//! monitoring plugins.

use std::io;
use std::process::ExitCode;

use super::connect::contexts::TargetError;
use super::errors::{ConfigError, NotAllowed, UnreachableError, UsageError};
use crate::engine::plan::PlanError;
use crate::machine::CommandSet;
use crate::model::grammar::GrammarError;
use crate::model::{Answer, ClusterView, Operation, RefusalCode};
use crate::node::driver::HaltReason;
use crate::recording::file::RecordingError;
use crate::server::control::tokens::TokenError;
use crate::server::host::HostError;
use crate::session::ClusterError;
use crate::session::handle::is_reached;
use crate::session::outcome::OperationOutcome;
use crate::storage::blockers::UnblockError;
use crate::transport::tls::TlsError;
use crate::tui::TuiError;
use crate::tui::theme::ThemeError;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Exit {
    Success = 0,
    /// The answer is no: a key is missing, an operation is impossible, or an expectation failed.
    Failed = 1,
    /// `check` found a critical problem, such as a lost majority or stalled writes.
    Critical = 2,
    /// `check --sysexits` found a working cluster with a warning, such as a missing node.
    Degraded = 3,
    /// `check --sysexits` found a critical problem, such as a lost majority or stalled writes.
    NoQuorum = 4,
    /// The cluster did not answer or could not serve, and nothing was changed.
    Unreachable = 5,
    /// A drill was aborted, for example by one of its `abort_if` conditions.
    Aborted = 6,
    /// The result is unknown: a change may have taken effect, or a drill was inconclusive.
    Inconclusive = 7,
    /// The command line is invalid.
    Usage = 64,
    /// Data is corrupt.
    CorruptData = 65,
    /// An address to listen on is in use.
    AddressInUse = 69,
    /// A Raft safety property was violated, or the program panicked.
    Violation = 70,
    /// The data directory is in use, or cannot be created or written.
    DataDirUnavailable = 73,
    /// Reading or writing failed.
    Io = 74,
    /// No disk space is left.
    NoSpace = 75,
    /// The data belongs to another cluster, node or store, or to a node that was removed.
    WrongIdentity = 76,
    /// The operation is not allowed.
    Refused = 77,
    /// A setting is invalid, or is incompatible with the stored data or the network.
    Configuration = 78,
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> Self {
        Self::from(exit as u8)
    }
}

impl Exit {
    /// The exit code that means UNKNOWN to monitoring systems, as returned by `check`. It has the
    /// same number as `Degraded`.
    pub const UNKNOWN: Self = Self::Degraded;

    /// Returns the exit code for the first recognized cause in an error's chain.
    pub(crate) fn from_error(error: &anyhow::Error) -> Self {
        let exit = |cause: &(dyn std::error::Error + 'static)| {
            let cluster = cause.downcast_ref::<ClusterError>().map(Self::from_cluster_error);
            let screen = || cause.downcast_ref::<TuiError>().map(Self::from_tui_error);
            let theme = || cause.downcast_ref::<ThemeError>().map(|_| Self::Configuration);
            let host = || cause.downcast_ref::<HostError>().and_then(Self::from_host_error);
            let token = || match cause.downcast_ref::<TokenError>() {
                Some(TokenError::Unsafe { .. }) => Some(Self::Refused),
                Some(_) => Some(Self::Configuration),
                None => None,
            };
            let config = || cause.downcast_ref::<ConfigError>().map(|_| Self::Configuration);
            let recording = || cause.downcast_ref::<RecordingError>().map(Self::from_recording_error);
            let headless = || Self::from_command_error(cause);
            cluster
                .or_else(screen)
                .or_else(theme)
                .or_else(host)
                .or_else(token)
                .or_else(config)
                .or_else(recording)
                .or_else(headless)
                .or_else(|| cause.downcast_ref::<io::Error>().map(Self::from_io_error))
        };
        error.chain().find_map(exit).unwrap_or(Self::Inconclusive)
    }

    /// Returns the exit code for a write or a read. Only the state machine can answer no.
    pub(crate) fn from_outcome(outcome: &OperationOutcome, is_read: bool) -> Self {
        use RefusalCode as Code;
        match outcome {
            // This lets scripts use `submit CAS` as a lock.
            OperationOutcome::Ok { swapped: Some(false), .. } => Self::Failed,
            OperationOutcome::Ok { .. } => Self::Success,
            OperationOutcome::Info { code: Code::OtherCluster, .. } => Self::WrongIdentity,
            OperationOutcome::Info { .. } if is_read => Self::Unreachable,
            OperationOutcome::Info { .. } => Self::Inconclusive,
            OperationOutcome::Fail { code, .. } => match code {
                Code::Rejected if !is_read => Self::Failed,
                Code::Rejected | Code::UnknownNode | Code::Invalid | Code::OutOfBounds | Code::Unsupported => {
                    Self::Usage
                }
                Code::AccessDenied | Code::NotArmed => Self::Refused,
                Code::NoSpace => Self::NoSpace,
                Code::OtherCluster => Self::WrongIdentity,
                _ => Self::Unreachable,
            },
        }
    }

    /// Returns the exit code for the answer to any operation, given the view after it.
    pub(crate) fn from_answer(
        operation: &Operation,
        answer: &Answer,
        view: &ClusterView,
        commands: &dyn CommandSet,
    ) -> Self {
        if let Operation::Submit { .. } | Operation::Read { .. } = operation {
            let outcome = OperationOutcome::from_result(Ok(answer.clone()), commands);
            return Self::from_outcome(&outcome, matches!(operation, Operation::Read { .. }));
        }
        let is_wait = matches!(operation, Operation::Wait { .. });
        match answer {
            _ if answer.is_ok() => Self::Success,
            Answer::TimedOut { .. } if is_wait && is_reached(view) && view.refusing_node().is_none() => Self::Failed,
            Answer::TimedOut { .. } if is_wait => Self::Unreachable,
            Answer::Refused { code, .. } => match code {
                RefusalCode::Unknown | RefusalCode::TimedOut => Self::Inconclusive,
                RefusalCode::NoLeader | RefusalCode::Unreachable | RefusalCode::Busy => Self::Unreachable,
                RefusalCode::OtherCluster => Self::WrongIdentity,
                _ => Self::Failed,
            },
            _ => Self::Inconclusive,
        }
    }

    /// Returns the exit code for a node that has halted.
    pub(crate) const fn from_halt_reason(halt_reason: HaltReason) -> Self {
        match halt_reason {
            HaltReason::Disk => Self::Io,
            HaltReason::NoSpace => Self::NoSpace,
            HaltReason::Corrupt => Self::CorruptData,
            HaltReason::Locked => Self::DataDirUnavailable,
            HaltReason::WrongStore | HaltReason::Removed => Self::WrongIdentity,
            HaltReason::Newer | HaltReason::Settings => Self::Configuration,
            HaltReason::Violation => Self::Violation,
            HaltReason::Injected | HaltReason::InjectedNoSpace => Self::Success,
        }
    }

    fn from_command_error(cause: &(dyn std::error::Error + 'static)) -> Option<Self> {
        if let Some(error) = cause.downcast_ref::<TargetError>() {
            return Some(match error {
                TargetError::NoEndpoints
                | TargetError::Lab(_)
                | TargetError::Endpoint(_)
                | TargetError::InvalidLab(_)
                | TargetError::Scheme(_)
                | TargetError::Address(_)
                | TargetError::Setting(_)
                | TargetError::UnknownContext { .. }
                | TargetError::Name(_) => Self::Usage,
                TargetError::File { .. } | TargetError::NoConfigPath | TargetError::Password(_) => Self::Configuration,
            });
        }
        match cause.downcast_ref() {
            Some(PlanError::Unreachable(_)) => return Some(Self::Unreachable),
            Some(PlanError::Refused(_)) => return Some(Self::Failed),
            Some(PlanError::Other(_)) | None => {}
        }
        match cause.downcast_ref::<UnblockError>() {
            Some(UnblockError::NoNode(_)) => return Some(Self::DataDirUnavailable),
            Some(UnblockError::RemovedByCluster(_) | UnblockError::IntactPeers(_) | UnblockError::AwaitedStore(_)) => {
                return Some(Self::Refused);
            }
            Some(UnblockError::Storage(_)) | None => {}
        }
        if cause.is::<TlsError>() {
            return Some(Self::Configuration);
        }
        let usage = (cause.is::<GrammarError>() || cause.is::<UsageError>()).then_some(Self::Usage);
        let refused = || cause.is::<NotAllowed>().then_some(Self::Refused);
        usage.or_else(refused).or_else(|| cause.is::<UnreachableError>().then_some(Self::Unreachable))
    }

    /// Maps a `HostError` to an exit code. Returns `None` if the underlying cause should determine
    /// the code instead.
    fn from_host_error(error: &HostError) -> Option<Self> {
        match error {
            HostError::Tokens(TokenError::Unsafe { .. }) => Some(Self::Refused),
            HostError::Tls(error) if error.is_insecure_key() => Some(Self::Refused),
            HostError::Members(_)
            | HostError::Exposed { .. }
            | HostError::NoChaos { .. }
            | HostError::Tokens(_)
            | HostError::Tls(_) => Some(Self::Configuration),
            HostError::JoinUnreachable { .. } => Some(Self::Unreachable),
            HostError::DataDir { .. } => Some(Self::DataDirUnavailable),
            HostError::NotBootstrapped { .. } | HostError::DataLost { .. } | HostError::OtherCluster { .. } => {
                Some(Self::WrongIdentity)
            }
            HostError::Halted { reason, .. } => Some(Self::from_halt_reason(*reason)),
            HostError::Peers(_) | HostError::Listen { .. } | HostError::Audit { .. } => None,
        }
    }

    fn from_recording_error(error: &RecordingError) -> Self {
        match error {
            RecordingError::Io { source, .. } => Self::from_io_error(source),
            RecordingError::UnsupportedFormat { .. } => Self::Configuration,
            RecordingError::NotARecording { .. } | RecordingError::Empty { .. } => Self::CorruptData,
        }
    }

    fn from_tui_error(error: &TuiError) -> Self {
        match error {
            TuiError::Theme(_) => Self::Configuration,
            TuiError::Recording(error) => Self::from_recording_error(error),
            TuiError::Terminal(_) | TuiError::Signals(_) => Self::Io,
        }
    }

    fn from_cluster_error(error: &ClusterError) -> Self {
        match error {
            ClusterError::InvalidNodeCount { .. } | ClusterError::MemoryProcesses => Self::Usage,
            ClusterError::Unreachable { .. } | ClusterError::NoRaftState { .. } | ClusterError::Full { .. } => {
                Self::Unreachable
            }
            ClusterError::AccessDenied { .. } => Self::Refused,
            ClusterError::NodeCountMismatch { .. } | ClusterError::NewerFormat { .. } => Self::Configuration,
            ClusterError::Locked { .. }
            | ClusterError::StillRunning { .. }
            | ClusterError::WorldWritable { .. }
            | ClusterError::Create { .. } => Self::DataDirUnavailable,
            ClusterError::NotAClusterDir { .. }
            | ClusterError::SeveralClusters { .. }
            | ClusterError::UncertainCluster { .. } => Self::WrongIdentity,
            ClusterError::Stores(error) => Self::from_halt_reason(HaltReason::from_storage_error(error)),
            ClusterError::Unreadable { .. } => Self::CorruptData,
            ClusterError::Io { source, .. } => Self::from_io_error(source),
        }
    }

    fn from_io_error(error: &io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::InvalidData => Self::CorruptData,
            io::ErrorKind::AddrInUse => Self::AddressInUse,
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => Self::NoSpace,
            io::ErrorKind::PermissionDenied
            | io::ErrorKind::ReadOnlyFilesystem
            | io::ErrorKind::NotADirectory
            | io::ErrorKind::AlreadyExists => Self::DataDirUnavailable,
            _ => Self::Io,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{Refused, grammar};
    use crate::support::views;

    #[test]
    fn write_or_read_without_a_result_says_whether_it_may_still_take_effect() {
        let failed = |code| OperationOutcome::Fail { code, reason: String::new() };
        let unknown = |code| OperationOutcome::Info { code, reason: String::new() };
        for (outcome, of_write, of_read) in [
            (failed(RefusalCode::Rejected), Exit::Failed, Exit::Usage),
            (failed(RefusalCode::NoLeader), Exit::Unreachable, Exit::Unreachable),
            (failed(RefusalCode::NoSpace), Exit::NoSpace, Exit::NoSpace),
            (failed(RefusalCode::OtherCluster), Exit::WrongIdentity, Exit::WrongIdentity),
            (unknown(RefusalCode::TimedOut), Exit::Inconclusive, Exit::Unreachable),
            (unknown(RefusalCode::OtherCluster), Exit::WrongIdentity, Exit::WrongIdentity),
        ] {
            assert_eq!([false, true].map(|is_read| Exit::from_outcome(&outcome, is_read)), [of_write, of_read]);
        }
    }

    #[test]
    fn operation_exits_with_one_only_if_the_answer_is_no() {
        let refused = |code| Answer::from(Refused::new(code, "no"));
        let timed_out = || Answer::TimedOut { message: "late".into() };
        let mut unreached = views::never_reached();
        unreached.nodes.drain(..4);
        for (line, answer, view, expected) in [
            ("member remove n2", refused(RefusalCode::Invalid), views::healthy(3), Exit::Failed),
            ("member remove n2", refused(RefusalCode::Unknown), views::healthy(3), Exit::Inconclusive),
            ("member remove n2", refused(RefusalCode::TimedOut), views::healthy(3), Exit::Inconclusive),
            ("member remove n2", refused(RefusalCode::NoLeader), views::healthy(3), Exit::Unreachable),
            ("member remove n2", refused(RefusalCode::OtherCluster), views::healthy(3), Exit::WrongIdentity),
            ("member remove n2", timed_out(), views::healthy(3), Exit::Inconclusive),
            ("wait leader", timed_out(), views::election(), Exit::Failed),
            ("wait leader", timed_out(), unreached, Exit::Unreachable),
        ] {
            let operation = grammar::parse(line).unwrap();
            let exit = Exit::from_answer(&operation, &answer, &view, crate::machine::default_commands());
            assert_eq!(exit, expected, "{line}: {answer:?}");
        }
    }
}
