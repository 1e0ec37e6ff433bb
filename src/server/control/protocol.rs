//! What a console and a node say to each other on a wire, versions 3 to 5.
//!
//! ```text
//! console                                node
//!   Hello {versions, access, nonce}  →
//!                                     ←  Challenge {version, nonce, proof wanted?}
//!   Proof {hmac}                     →
//!                                     ←  Welcome {cluster, node, members, access granted}     or Refused {why}
//!   Follow {detail}                  →
//!                                     ←  State {number, whole}, then Change {number, parts that changed} …
//!                                     ←  Happened {…} …      Missed {count} where the console was too slow
//!   Ask {request, decided_on, request}  →
//!                                     ←  Answered {request, answer}
//!   Alive {echo}                     →
//!                                     ←  Alive {echo}
//! ```
//!
//! Nothing but `Hello` is decoded before the handshake has passed, and that from at most [`HELLO_BYTES_MAX`] bytes. Each
//! request carries a number that the console chooses; the node acts once on each number of a console's session, however
//! often it is sent and over whichever connection, and gives the same answer again. A request may name the standing of
//! the node on which it was decided; where that has changed it is refused with the new facts.
//!
//! Kept true: all that is here is bounded: lists, names, sentences; what is longer is refused when it is decoded.
//! Not here: bytes (`util/codec.rs`, `transport/frame.rs`), who may what (`policy.rs`), leases (`leases.rs`), sockets
//! (`server.rs`, `client.rs`).

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::machine::Translation;
use crate::machine::sessions::SessionRequest;
use crate::model::LogEntry;
use crate::model::event::ClusterEvent;
pub use crate::model::exchange::{
    BackupPart, Fault, FaultView, FollowDetail, Member, NodeReply as ControlReply, Precondition,
};
use crate::model::observation::LinkState;
pub use crate::model::operation::Level;
use crate::model::operation::{Access, Links};
use crate::model::own_report::{OwnReport, RunState, Surroundings};
use crate::raft::status::Status;
use crate::raft::{Epoch, Index, MemberChange, NodeId};
use crate::transport::alarm::AlarmKind;
use crate::transport::sent::SentMessage;

/// First bytes of a console's first frame.
pub const MAGIC: [u8; 8] = *b"RAFTCTL1";

/// The oldest and the newest version that this program speaks. Version 4 has the journal and [`NodeState::surroundings`],
/// version 5 has [`NodeState::alarm_kinds`].
pub const VERSIONS: (u16, u16) = (3, 5);

/// Since then a node's state has [`NodeState::alarm_kinds`].
pub const ALARM_KINDS_SINCE: u16 = 5;

/// Since then a node's state has [`NodeState::surroundings`].
pub const SURROUNDINGS_SINCE: u16 = 4;

/// Longest first frame in either direction.
pub const HELLO_BYTES_MAX: usize = 1024;

/// Longest frame after the handshake.
pub const FRAME_BYTES_MAX: usize = 1 << 20;

/// Longest name of a console: letters, digits, `.`, `_`, `-`.
pub const NAME_BYTES_MAX: usize = 64;

/// The first that a console says.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hello {
    /// [`MAGIC`].
    pub magic: [u8; 8],
    /// Oldest and newest version that the console speaks.
    pub versions: (u16, u16),
    /// What it wants to be allowed.
    pub access: Access,
    /// Who it says it is; believed only where a token says so too.
    pub name: String,
    /// Random: the console's session, the same over all its connections.
    pub session: u128,
    /// Random, of this connection.
    pub nonce: [u8; 32],
}

/// The node's answer to [`Hello`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Challenge {
    Prove {
        /// The version that both speak from now on.
        version: u16,
        /// Random, of this connection.
        nonce: [u8; 32],
        /// A token must be proved; else the proof may be empty.
        proof_wanted: bool,
    },
    /// No, in few words: who asks is not known yet.
    Refused(Rejection),
}

/// Why a console is turned away.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Rejection {
    /// Not this protocol at all.
    #[error("the client is not a raft-tui console: check the port")]
    NotAConsole,
    /// No version in common.
    #[error("no protocol version in common: use the same raft-tui release as the node")]
    Version,
    /// The token does not allow it.
    #[error("the token is unknown, was revoked, or does not allow that access; pass another one with --token-file")]
    NotAllowed,
    /// Faults are not allowed in this cluster, or not on this node.
    #[error(
        "fault injection is off: it requires a cluster bootstrapped with --chaos and a node started with \
         --enable-chaos"
    )]
    ChaosDisabled,
    #[error("too many consoles are connected; close one")]
    Full,
    /// The node is still opening its store.
    #[error("the node is starting")]
    Starting,
}

/// Proof that the console knows a token: HMAC-SHA256 under the token over both nonces, the session and the access; empty
/// where none is wanted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Proof {
    /// 32 bytes, or none.
    pub hmac: Vec<u8>,
}

/// The node's answer to a good [`Proof`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Welcome {
    pub node: NodeId,
    pub cluster: u128,
    pub name: String,
    /// The incarnation of the node.
    pub epoch: Epoch,
    pub program: String,
    /// Name of its machine's commands; [`machine::by_name`](crate::machine::by_name) gives them.
    pub machine: String,
    /// What is allowed on this connection.
    pub access: Access,
    /// Faults can be injected here.
    pub chaos: bool,
    /// All members, this node too.
    pub members: Vec<Member>,
    /// The node listens beyond this machine without proof or encryption, because its operator wished it.
    pub insecure: bool,
}

/// Answer to [`Proof`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Admission {
    Welcome(Box<Welcome>),
    Refused(Rejection),
}

/// What a console says after the handshake.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FromConsole {
    /// Tell me from now on; replaces what was asked before.
    Follow(FollowDetail),
    Ask {
        /// Unique in the console's session, rising.
        id: u64,
        /// The standing on which it was decided; where the node's differs it is refused.
        if_unchanged: Option<Precondition>,
        request: ControlRequest,
    },
    /// I am here; say it back. Faults of a session that falls silent are healed.
    Alive {
        /// Any number.
        echo: u64,
    },
}

/// What can be asked of one node. What it takes is in `policy.rs`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ControlRequest {
    Submit {
        command: Bytes,
    },
    Read {
        query: Bytes,
        level: Level,
    },
    /// Say why this session is going to change things; kept in the audit log.
    Arm {
        access: Access,
        /// How long, in milliseconds.
        duration_ms: u64,
        reason: String,
    },
    /// No more changes from this session.
    Disarm,
    /// Put a fault in force, or renew it.
    Fault(Fault),
    /// Take a fault of this session away.
    HealFault {
        fault: u64,
    },
    /// Take all network and disk faults away, whoever put them there.
    HealAll,
    /// Take the faults of some links away, whoever put them there.
    HealLinks(Links),
    /// Let the next write of the disk fail: the node halts.
    FailDisk,
    /// End as if killed.
    Crash,
    /// Hand leadership over; answered when another node leads.
    Transfer {
        /// To whom; `None`: to whoever is best prepared.
        to: Option<NodeId>,
    },
    /// Change the members; answered as a command is, when the new configuration is committed.
    ChangeMembers {
        /// The changes, which take effect together.
        changes: Vec<MemberChange>,
        /// Index of the configuration that they were decided on: if there is another one by now, nothing changes.
        decided_on: Index,
    },
    /// Freeze the state with all that was acknowledged before, for a backup. A new one takes the place of the session's last.
    BeginBackup,
    /// Send a piece of it.
    ReadBackup {
        /// Counts from 0; the piece before it has arrived.
        piece: u64,
    },
    /// Open a session in the log, or replicate a command that acts once in it, through whichever node it comes.
    InSession(SessionRequest),
    /// Translate between text and the bytes of the machine; answered as a read is.
    Translate(Translation),
    /// Send the newest milestones of the node, from before this console too.
    Journal,
}

impl ControlRequest {
    /// The version since which nodes understand it.
    #[must_use]
    pub const fn since(&self) -> u16 {
        match self {
            Self::Journal => 4,
            _ => VERSIONS.0,
        }
    }
}

/// An alarm as all versions send it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AlarmText {
    pub node: NodeId,
    pub text: String,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct NodeState {
    pub id: NodeId,
    pub run_state: RunState,
    /// What it reports of itself; `None` until its store is open.
    pub own: Option<OwnReport>,
    /// Cluster time of the node in microseconds; each node counts from its own start.
    pub now_us: u64,
    /// Real time since its start in microseconds.
    pub up_us: u64,
    /// What is done to messages at its door.
    pub links: Vec<LinkState>,
    /// Faults in force on it.
    pub faults: Vec<FaultView>,
    /// What it finds wrong.
    pub alarms: Vec<AlarmText>,
    /// The encoded kind of each alarm, and the node that it is about. It travels as a part.
    #[serde(skip)]
    pub alarm_kinds: Vec<(Bytes, NodeId)>,
    /// Members as it knows them now.
    pub members: Vec<Member>,
    /// Consoles connected to it.
    pub consoles: u32,
    /// Bytes sent to and received from all consoles since its start.
    pub console_bytes: u64,
    /// Details that its observers were too slow for.
    pub dropped_details: u64,
    /// What it has measured around it. It travels as a part: in version 3 a whole state has no
    /// room for it.
    #[serde(skip)]
    pub surroundings: Surroundings,
    /// What it has sent just now. It is told only within one process: elsewhere messages are too fast to be seen.
    #[serde(skip)]
    pub sent: Vec<SentMessage>,
    /// The newest entries of its log, if it reports them. It travels as a part.
    #[serde(skip)]
    pub tail: std::sync::Arc<[LogEntry]>,
    /// The disk space that its data directory takes. It travels as a part.
    #[serde(skip)]
    pub data_bytes: Option<u64>,
}

impl NodeState {
    /// The kind of the alarm at `place`, and the node that it is about. Kinds of newer releases read as `Other`.
    #[must_use]
    pub fn alarm_kind(&self, place: usize) -> (AlarmKind, NodeId) {
        let decode = |(kind, about): &(Bytes, NodeId)| (crate::util::codec::decode(kind).unwrap_or_default(), *about);
        self.alarm_kinds.get(place).map_or((AlarmKind::Other, self.id), decode)
    }

    /// The state of its Raft core, once its store is open.
    #[must_use]
    pub fn status(&self) -> Option<&Status> {
        self.own.as_ref().map(|own| &own.status)
    }

    /// Its present start, once its store is open.
    #[must_use]
    pub fn epoch(&self) -> Option<Epoch> {
        self.status().map(|status| status.epoch)
    }
}

/// What a node says after the handshake.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum FromNode {
    /// The node, whole; the first after `Follow`, and whenever changes would be larger.
    State {
        /// Counts states and changes of this connection.
        number: u64,
        state: Box<NodeState>,
    },
    /// What changed since `number - 1`; a console that lacks that one asks to follow anew.
    Change {
        /// Counts states and changes of this connection.
        number: u64,
        /// Number of a part of a state, and its bytes (`state_parts.rs`).
        parts: Vec<(u8, Bytes)>,
    },
    /// Something happened of which people are told: the protocol's every-day work is in the states. Numbers may leave
    /// gaps, for what this console did not ask for; what it lost is in `Missed`.
    Event(ClusterEvent),
    /// This many details were dropped because the console was too slow.
    Missed { count: u64 },
    /// What a request came to.
    Answered { id: u64, reply: ControlReply },
    /// I am here too.
    Alive { echo: u64 },
    /// As [`Self::State`], with the parts that the bytes of a whole state have no room for. Since version 4.
    StateWith {
        /// Counts states and changes of this connection.
        number: u64,
        state: Box<NodeState>,
        /// As in [`Self::Change`].
        parts: Vec<(u8, Bytes)>,
    },
}
