//! The messages of the control protocol between a node and its consoles and clients.
//!
//! ```text
//! console                                node
//!   Hello {versions, access, nonce}  →
//!                                     ←  Challenge {version, nonce, proof wanted?}
//!   Proof {hmac}, Purpose            →
//!                                     ←  Welcome {cluster, node, members, access} or Refused
//!   Follow {detail}                  →
//!                                     ←  State {number, state}, then Change {number, parts} …
//!                                     ←  Event {…} …, or Missed {count} if the console is slow
//!   Request {id, precondition, …}    →
//!                                     ←  Reply {id, reply}
//!   Alive {echo}                     →
//!                                     ←  Alive {echo}
//! ```
//!
//! Until the handshake has completed, frames are limited to [`HELLO_BYTES_MAX`] bytes. All lists,
//! names and texts are bounded, and oversized ones are rejected when they are received.
//!
//! Each request has a number chosen by the console. The node executes each number once per session,
//! however often and on whichever connection it is sent, and repeats the original reply. A request
//! may carry a precondition on the node's epoch, term and role. If the precondition no longer
//! holds, the request is refused with a description of the current state.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

pub use super::wire::WithFacts;
use crate::model::cluster_view::LinkState;
use crate::model::event::ClusterEvent;
pub use crate::model::exchange::{BackupPart, ControlReply, Fault, FaultView, Member, Precondition, SubscriptionLevel};
use crate::model::lineage::{Ancestry, Predecessor};
use crate::model::native_report::{Delays, NativeReport, NodeEnvironment, RunState};
use crate::model::operation::Access;
pub use crate::model::operation::ReadLevel;
use crate::model::provenance::Provenance;
pub use crate::model::request::ControlRequest;
use crate::model::sent::SentMessage;
use crate::model::{LogEntry, Message, Setting, message};
use crate::raft::status::Status;
use crate::raft::{Epoch, NodeId};
use crate::transport::alarm::{AlarmKind, Problem};
use crate::util::facts::Facts;

/// The first bytes of a console's first frame.
pub const MAGIC: [u8; 8] = *b"RAFTCTL1";

/// The oldest and newest supported protocol versions. The oldest is that of the last release.
pub const VERSIONS: (u16, u16) = (10, 11);

/// The maximum size of a handshake frame in either direction.
pub const HELLO_BYTES_MAX: usize = 1024;

/// The maximum size of a frame after the handshake.
pub const FRAME_BYTES_MAX: usize = 1 << 20;

/// The maximum length of a console's name, which consists of letters, digits, `.`, `_` and `-`.
pub(crate) const NAME_BYTES_MAX: usize = 64;

/// The maximum number of consoles that are connected to one node.
pub(crate) const CONSOLES_MAX: usize = 64;

/// The first message that a console sends.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hello {
    /// Always [`MAGIC`].
    pub magic: [u8; 8],
    /// The oldest and newest protocol versions that the console supports.
    pub versions: (u16, u16),
    /// The access level that the console requests.
    pub access: Access,
    /// The name that the console gives itself. It is not trusted unless the console has a token.
    pub name: String,
    /// The console's random session ID, shared by all its connections.
    pub session: u128,
    /// A random value that is unique to this connection.
    pub nonce: [u8; 32],
}

/// The node's reply to [`Hello`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Challenge {
    Prove {
        /// The protocol version that both sides use from now on.
        version: u16,
        /// A random value that is unique to this connection.
        nonce: [u8; 32],
        /// Whether the console must prove that it has a token. If not, the proof may be empty.
        proof_wanted: bool,
    },
    /// The console is rejected. No details are given, because it is not authenticated yet.
    Refused(Rejection),
}

/// The reason why a node rejected a console.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Rejection {
    /// The client does not speak the control protocol.
    #[error("the client is not a raft-tui console: check the port")]
    NotAConsole,
    /// The console and the node have no protocol version in common.
    #[error("no protocol version in common: use the same raft-tui release as the node")]
    Version,
    /// The token is unknown, or does not grant the requested access.
    #[error("{}", self.message())]
    NotAllowed,
    /// Fault injection is disabled for the cluster or for this node.
    #[error(
        "fault injection is off: it requires a cluster bootstrapped with --chaos and a node started with \
         --enable-chaos"
    )]
    ChaosDisabled,
    #[error("it has reached its limit of {CONSOLES_MAX} consoles; close one")]
    Full,
    /// The node is still opening its store.
    #[error("the node is starting")]
    Starting,
    #[error("it has reached its limit of {limit} clients; close some, or share one client within each process")]
    TooManyClients { limit: usize },
    #[error(
        "it has reached its limit of {limit} clients, because it may open only {files} files; close some clients, or raise the node's `ulimit -n`"
    )]
    TooFewFiles { limit: usize, files: u64 },
    #[error("{}", self.message())]
    OtherUser { own_user: u32 },
}

impl Rejection {
    pub(super) fn message(self) -> Message {
        match self {
            Self::NotAllowed => message![
                "the token is unknown, was revoked, or does not allow that access; pass another one with ",
                Setting::TokenFile
            ],
            Self::OtherUser { own_user } => message![
                "it has no tokens, so it admits only its own user and root: run this with `sudo -u '#{own_user}'`, or \
                 give the node and this command a ",
                Setting::TokenFile
            ],
            without_advice => without_advice.to_string().into(),
        }
    }
}

/// Proof that a console knows a token: an HMAC-SHA256 of both nonces, the session ID and the access
/// level, keyed with the token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Proof {
    /// The 32-byte HMAC, or empty if the console has no token.
    pub hmac: Vec<u8>,
}

/// What a connection is for, which decides the limit that it counts against. It follows [`Proof`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Purpose {
    /// Watching or operating the cluster.
    Console,
    /// An application's writes and reads.
    Client,
}

/// The node's reply to a valid [`Proof`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Welcome {
    pub node: NodeId,
    pub cluster: u128,
    pub name: String,
    /// The number of times that the node has started.
    pub epoch: Epoch,
    pub program: String,
    /// The name of the state machine's command set, as accepted by
    /// [`machine::by_name`](crate::machine::by_name).
    pub machine: String,
    /// The access level granted to this connection.
    pub access: Access,
    /// Whether this node allows fault injection.
    pub chaos: bool,
    /// All members of the cluster, including this node.
    pub members: Vec<Member>,
    /// Whether the operator has allowed other machines to connect without authentication or
    /// encryption.
    pub insecure: bool,
    /// This is sent beside the other fields, and again whenever it changes.
    #[serde(skip)]
    pub provenance: Provenance,
}

/// The node's reply to [`Proof`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Admission {
    /// Never sent. It keeps the positions of the other variants.
    Unused,
    Refused(Rejection),
    Welcome10(Box<Welcome>, Provenance10),
    Welcome(Box<Welcome>, Provenance),
}

impl Admission {
    pub(crate) fn welcome(version: u16, welcome: Welcome) -> Self {
        let provenance = welcome.provenance.clone();
        match version {
            super::version10::VERSION => Self::Welcome10(Box::new(welcome), provenance.into()),
            _ => Self::Welcome(Box::new(welcome), provenance),
        }
    }
}

/// A [`Provenance`] in version 10 of the protocol.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Provenance10 {
    stores: BTreeMap<NodeId, u128>,
    predecessor: Option<Predecessor>,
    is_superseded: bool,
}

impl From<Provenance> for Provenance10 {
    fn from(Provenance { stores, ancestry, is_superseded, .. }: Provenance) -> Self {
        Self { stores, predecessor: ancestry.predecessor(), is_superseded }
    }
}

impl From<Provenance10> for Provenance {
    fn from(Provenance10 { stores, predecessor, is_superseded }: Provenance10) -> Self {
        Self { stores, ancestry: Ancestry::of(predecessor), is_superseded, succession: None }
    }
}

/// A message from a console after the handshake.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FromConsole {
    /// Subscribes to the node's state and events, replacing any previous subscription.
    Follow(SubscriptionLevel),
    Request {
        /// The request number, which is unique and increasing within the console's session.
        id: u64,
        /// If set, the request is refused unless the node's state still matches this precondition.
        if_unchanged: Option<Precondition>,
        request: ControlRequest,
    },
    /// A ping, which the node echoes. Pings keep the session alive. If a session goes silent, the
    /// node removes the faults that it injected.
    Alive {
        /// A number that the node sends back. Its highest bit says that the console is receiving a backlog.
        echo: u64,
    },
    /// One of the other messages, with its facts.
    WithFacts(WithFacts),
}

/// An alarm without its kind, which is in [`NodeState::alarm_kinds`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AlarmText {
    pub node: NodeId,
    pub text: String,
    /// The facts of its kind.
    #[serde(skip)]
    pub facts: Facts,
}

/// The state of a node, as sent to consoles.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct NodeState {
    pub id: NodeId,
    pub run_state: RunState,
    /// The node's report on its Raft state and metrics, or `None` until its store is open.
    pub own: Option<NativeReport>,
    /// The node's cluster time in microseconds. Each node counts from its own start.
    pub now_us: u64,
    /// The node's uptime, in microseconds of real time.
    pub up_us: u64,
    /// The link rules that the node applies to its messages.
    pub links: Vec<LinkState>,
    /// The faults that are active on the node.
    pub faults: Vec<FaultView>,
    /// The problems that the node has detected.
    pub alarms: Vec<AlarmText>,
    /// The encoded kind of each alarm, and the node that the alarm concerns. This field is sent
    /// separately from the rest of the state (see `state_parts`).
    #[serde(skip)]
    pub alarm_kinds: Vec<(Bytes, NodeId)>,
    /// The cluster's current members, as known to the node.
    pub members: Vec<Member>,
    /// The number of consoles connected to the node.
    pub consoles: u32,
    /// The bytes sent to and received from all consoles since the node started.
    pub console_bytes: u64,
    /// The number of events dropped because the node's observers were too slow.
    pub dropped_details: u64,
    /// The node's measurements of its links, disk and certificate. Serde skips this field, and it is
    /// sent separately (see `state_parts`).
    #[serde(skip)]
    pub environment: NodeEnvironment,
    /// The messages that the node has just sent. They are sent separately too. A node in another
    /// process reports them only while its clock is slow enough to see them.
    #[serde(skip)]
    pub sent: Vec<SentMessage>,
    /// The newest entries of the node's log, if the node reports them. Serde skips this field, and
    /// it is sent separately (see `state_parts`).
    #[serde(skip)]
    pub tail: Arc<[LogEntry]>,
    /// The disk space used by the node's data directory. Serde skips this field, and it is sent
    /// separately (see `state_parts`).
    #[serde(skip)]
    pub data_bytes: Option<u64>,
    /// How long the node has waited for the processor, the disk and its links. This is sent separately too.
    #[serde(skip)]
    pub delays: Option<Delays>,
    /// A few keys of the state machine, if the node reports `tail`. They are sent separately too.
    #[serde(skip)]
    pub data: Option<crate::model::DataSample>,
    /// The facts of the other fields. They are sent separately too, but not in version 10.
    #[serde(skip)]
    pub facts: Facts,
}

impl NodeState {
    pub(crate) fn add_alarm(&mut self, Problem { mut kind, about, text }: Problem) {
        self.alarms.push(AlarmText { node: self.id, text: text.into(), facts: Facts::of(&mut kind) });
        let kind = Bytes::from(crate::util::codec::encode(&kind).unwrap_or_default());
        self.alarm_kinds.push((kind, about.unwrap_or(self.id)));
    }

    /// Returns the kind of the alarm at `index`, and the node that the alarm concerns. Kinds added
    /// by newer releases are decoded as `Other`.
    pub(crate) fn alarm_kind(&self, index: usize) -> (AlarmKind, NodeId) {
        let Some((kind, about)) = self.alarm_kinds.get(index) else { return (AlarmKind::Other, self.id) };
        let mut kind = crate::util::codec::decode(kind).unwrap_or_default();
        if let Some(alarm) = self.alarms.get(index) {
            alarm.facts.restore(&mut kind);
        }
        (kind, *about)
    }

    /// Returns the status of the node's Raft core, once its store is open.
    #[must_use]
    pub fn status(&self) -> Option<&Status> {
        self.own.as_ref().map(|own| &own.status)
    }
}

/// A message from a node after the handshake.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum FromNode {
    /// Never sent. It keeps the positions of the other variants.
    Unused,
    /// The changes to the node's state since the previous update, `number - 1`. A console that
    /// missed that update must resubscribe.
    Change {
        /// The sequence number of this state update on the connection.
        number: u64,
        /// The changed parts of the state, each as `(part number, encoded value)`. See
        /// [`state_parts`](super::state_parts).
        parts: Vec<(u8, Bytes)>,
    },
    /// A notable event. Routine protocol activity appears only in state updates.
    ///
    /// A gap in the event numbers does not imply a loss, because events that the console did not
    /// subscribe to are numbered too. Lost events are reported by `Missed`.
    Event(ClusterEvent),
    /// The number of events dropped because the console was too slow.
    Missed { count: u64 },
    /// The reply to the request with the given ID.
    Reply { id: u64, reply: ControlReply },
    /// The reply to a ping. With the number 0, it says that the console's requests are still arriving.
    Alive { echo: u64 },
    /// The node's full state. Sent first after `Follow`, and whenever a delta would be larger.
    State {
        /// The sequence number of this state update on the connection.
        number: u64,
        state: Box<NodeState>,
        /// The fields that the encoding of `state` omits, in the same form as in [`Self::Change`].
        parts: Vec<(u8, Bytes)>,
    },
    /// The same as the next variant, in version 10.
    Provenance10(Provenance10),
    /// Replaces [`Welcome::provenance`]. It precedes the next state.
    Provenance(Provenance),
    /// One of the other messages, with its facts.
    WithFacts(WithFacts),
}

impl FromNode {
    pub(crate) fn provenance(version: u16, provenance: Provenance) -> Self {
        match version {
            super::version10::VERSION => Self::Provenance10(provenance.into()),
            _ => Self::Provenance(provenance),
        }
    }
}
