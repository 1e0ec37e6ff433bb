//! The requests that a session sends to a member of a cluster, regardless of its engine.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::exchange::Fault;
use super::{Access, ElectionRules, Links, ReadLevel};
use crate::machine::Translation;
use crate::machine::sessions::SessionRequest;
use crate::raft::{Index, MemberChange, NodeId};

/// A request to one member. The variants are encoded by position, so their order must not change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ControlRequest {
    Submit {
        command: Bytes,
    },
    Read {
        query: Bytes,
        level: ReadLevel,
    },
    /// Unlocks disruptive requests for this session for a limited time. The reason is recorded in
    /// the audit log.
    Arm {
        access: Access,
        /// How long disruptive requests stay unlocked, in milliseconds.
        duration_ms: u64,
        reason: String,
    },
    /// Undoes `Arm`, so that the session's disruptive requests are refused again.
    Disarm,
    /// Activates or renews a fault.
    Fault(Fault),
    /// Heals one fault owned by this session.
    HealFault {
        fault: u64,
    },
    /// Heals the faults of all sessions.
    HealAll,
    /// Heals the given links, regardless of which session owns their faults.
    HealLinks(Links),
    /// Makes the next disk write fail, which halts the node.
    FailDisk,
    /// Terminates the node as if it had been killed.
    Crash,
    /// Transfers leadership. The reply is sent once another node is the leader.
    Transfer {
        /// The new leader, or `None` to choose the most up-to-date follower.
        to: Option<NodeId>,
    },
    /// Changes the membership. The reply has the same form as the reply to a command, and is sent
    /// once the new configuration is committed.
    ChangeMembers {
        /// The membership changes, which take effect together.
        changes: Vec<MemberChange>,
        /// The log index of the configuration that the console saw when it chose these changes. If
        /// the configuration has changed since, the request has no effect.
        decided_on: Index,
    },
    /// Starts a backup that includes all previously acknowledged writes. It replaces the session's
    /// previous backup.
    BeginBackup,
    /// Reads one piece of the session's backup.
    ReadBackup {
        /// The index of the backup piece to read, starting at 0. Requesting a piece acknowledges
        /// the previous one.
        piece: u64,
    },
    /// Opens a replicated client session, or submits a command in such a session. The command is
    /// applied at most once, regardless of which node receives it.
    InSession(SessionRequest),
    /// Asks the node to convert between text and its state machine's binary encoding. The node
    /// answers in the same format as for a read.
    Translate(Translation),
    /// Reads the newest events in the node's journal, including those from before this console
    /// connected.
    Journal,
    Nudge(Nudge),
    /// Stops or resumes the node's clock. The node keeps serving its consoles meanwhile.
    SetClock {
        is_stopped: bool,
    },
    /// Crashes the node, which stays down for as long as this fault's lease lasts.
    CrashFor {
        fault: u64,
        ttl_ms: u64,
    },
    /// Like `FailDisk`, but the node is back `ttl_ms` from now.
    FailDiskFor {
        ttl_ms: u64,
    },
    /// Asks whether the node would come back after `CrashFor`, and changes nothing.
    CheckReturn,
    /// Starts a node that a fault keeps down. It has no effect on a running node.
    Restart,
    /// Asks for a state that is newer than this request. That state arrives before the reply.
    Report,
}

/// Something that a demonstration needs a node to do now.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Nudge {
    /// Let the election timeout expire.
    Timeout,
    /// Take a snapshot and compact the log.
    Snapshot,
    /// Follow these rules until the next restart.
    Rules(ElectionRules),
}
