//! The replicated state: a state machine together with its client sessions (thesis 6.3).
//!
//! If sessions are open, a snapshot body starts with [`MAGIC`], the length of the encoded session
//! table (u32, little endian) and the table, followed by the state machine's snapshot. Otherwise
//! the body and digest are just the state machine's, so releases without sessions can read them.
//!
//! The cached replies always match the applied commands: both change with the same entry, and they
//! are saved and restored together.

use std::io::{self, Read};

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_128;

use super::sessions::{Decision, KeptReply, SessionLimits, SessionRequest, Sessions};
use super::{ApplyContext, Frozen, StateMachine};
use crate::util::mutants;
use crate::util::mutants::mutant;

/// The prefix of a snapshot that contains sessions. The last byte is the format version. The prefix
/// is long enough that a state machine's own snapshot won't match it by accident.
const MAGIC: [u8; 16] = [0x93, b's', b'e', b's', b's', b'i', b'o', b'n', b's', 0xd1, 0x7e, 0x0b, 0xa4, 0x5c, 0xf6, 1];

/// A state machine with the sessions of its clients.
pub struct ReplicatedState {
    machine: Box<dyn StateMachine>,
    sessions: Sessions,
}

/// The result of applying a session entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum InSession {
    /// A session was opened.
    Opened,
    /// The machine applied the command.
    Applied {
        /// The command, without its session ID and sequence numbers.
        command: Bytes,
        /// The state machine's reply.
        reply: Bytes,
    },
    /// The command was a duplicate and was not applied again.
    Repeated(KeptReply),
    /// The session no longer exists.
    Expired,
    /// The command was skipped, and its reply is no longer cached.
    Forgotten,
    /// The command was rejected because the session has too many unacknowledged replies.
    TooMany,
}

impl ReplicatedState {
    /// Wraps a state machine with an empty session table.
    #[must_use]
    pub fn new(machine: Box<dyn StateMachine>) -> Self {
        Self::with_limits(machine, SessionLimits::DEFAULT)
    }

    /// Like `new`, but with custom session limits for tests. The limits must be the same on all
    /// nodes.
    #[must_use]
    pub fn with_limits(machine: Box<dyn StateMachine>, limits: SessionLimits) -> Self {
        Self { machine, sessions: Sessions::new(limits) }
    }

    /// Returns the state machine.
    #[must_use]
    pub fn machine(&self) -> &dyn StateMachine {
        &*self.machine
    }

    pub(crate) fn machine_mut(&mut self) -> &mut dyn StateMachine {
        &mut *self.machine
    }

    /// Returns the session table.
    #[must_use]
    pub fn sessions(&self) -> &Sessions {
        &self.sessions
    }

    /// Returns the approximate size of a snapshot, if the state machine knows its own.
    pub(crate) fn size_bytes(&self) -> Option<u64> {
        Some(self.machine.size_bytes()?.saturating_add(self.sessions.size_bytes()))
    }

    /// Returns the memory that the state machine occupies, if it knows. The session table does not count,
    /// because it is bounded, and no client could delete it.
    pub(crate) fn memory_bytes(&self) -> Option<u64> {
        self.machine.memory_bytes()
    }

    /// Applies a command without a session.
    pub fn apply(&mut self, command: &[u8], context: ApplyContext) -> Bytes {
        self.machine.apply(command, context)
    }

    /// Applies a session log entry, which contains an encoded [`SessionRequest`].
    pub fn apply_in_session(&mut self, entry: &Bytes, context: ApplyContext) -> InSession {
        let (stamp, command) = match SessionRequest::decode(entry) {
            Some(SessionRequest::Open) => {
                self.sessions.open(context);
                return InSession::Opened;
            }
            Some(SessionRequest::Submit { stamp, command }) => (stamp, command),
            None => return InSession::Expired,
        };
        match self.sessions.decide(stamp, context) {
            Decision::Repeated(kept) if !mutants::on("apply_retry_twice") => InSession::Repeated(kept),
            Decision::Act | Decision::Repeated(_) => {
                let reply = self.machine.apply(&command, context);
                self.sessions.keep(stamp, context, &reply);
                InSession::Applied { command, reply }
            }
            Decision::Expired => InSession::Expired,
            Decision::Forgotten => InSession::Forgotten,
            Decision::TooMany => InSession::TooMany,
        }
    }

    /// Captures the current state for a snapshot.
    pub fn snapshot(&self) -> Frozen {
        let machine = self.machine.snapshot();
        if mutant!("snapshot_without_sessions", self.sessions.is_empty(), true) {
            return machine;
        }
        let sessions = self.sessions.frozen();
        Box::new(move |body| {
            let table = sessions.encode()?;
            body.write_all(&MAGIC)?;
            body.write_all(&(table.len() as u32).to_le_bytes())?;
            body.write_all(&table)?;
            machine(body)
        })
    }

    /// Replaces the state with a snapshot. The state must not be used after an error.
    pub fn restore(&mut self, body: &mut dyn Read) -> io::Result<()> {
        let limits = self.sessions.limits();
        let mut start = Vec::with_capacity(MAGIC.len());
        body.take(MAGIC.len() as u64).read_to_end(&mut start)?;
        let version = MAGIC[MAGIC.len() - 1];
        let name = &MAGIC[..MAGIC.len() - 1];
        if !start.starts_with(name) || start.len() < MAGIC.len() {
            self.sessions = Sessions::new(limits);
            return self.machine.restore(&mut start.as_slice().chain(body));
        }
        if start[name.len()] != version {
            return Err(io::Error::other("its sessions were written by a newer version: use that one"));
        }
        let mut length = [0; 4];
        body.read_exact(&mut length)?;
        let mut table = Vec::new();
        body.take(u64::from(u32::from_le_bytes(length))).read_to_end(&mut table)?;
        self.sessions = Sessions::decode(&table, limits)?;
        self.machine.restore(body)
    }

    /// Returns a hash of the state. With no open sessions, this is the state machine's digest.
    #[must_use]
    pub fn digest(&self) -> u128 {
        let machine = self.machine.digest();
        if mutant!("snapshot_without_sessions", self.sessions.is_empty(), true) {
            return machine;
        }
        let mut both = [0; 32];
        both[..16].copy_from_slice(&machine.to_le_bytes());
        both[16..].copy_from_slice(&self.sessions.digest().to_le_bytes());
        xxh3_128(&both)
    }
}
