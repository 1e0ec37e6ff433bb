//! Detects peers that run on a wiped, outdated or duplicated data directory.
//!
//! A node's [`Epoch`](crate::raft::Epoch) counts the starts on its data directory, and each start
//! gets a random boot id. A higher epoch means a restart, and a lower epoch means an old process or
//! an old copy of the directory. An old copy can reach a higher epoch by restarting repeatedly, but
//! its history of boot ids still reveals it as a copy ([`NodeInfo::contradicts`]).
//!
//! The same epoch with a different boot id also indicates a copy. So do two live processes with one
//! identity, because only one process at a time can lock a directory. Other peers may have seen the
//! two processes in the opposite order, so there is no way to pick the right one. Both are refused
//! until one is restarted.

use super::handshake::{MAGIC, PeerHello, PeerRefusal};
use super::node_info::NodeInfo;
use crate::raft::{Incarnation, NodeId};
use crate::util::mutants::mutant;

/// What this node has recorded about a peer: the id of the peer's store, and the peer's latest
/// start.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct PeerIdentity {
    store: Option<u128>,
    newest: Option<Incarnation>,
    /// A second process that claimed this peer's identity while the first was still running, if
    /// any.
    duplicate: Option<Incarnation>,
}

/// The result of checking a peer's hello against the identity recorded for that peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Comparison {
    /// The peer has not restarted since its identity was recorded.
    Current,
    /// The peer has restarted since it was last recorded.
    Newer,
    /// The peer must be refused.
    Refused(PeerRefusal),
    /// Two processes are running with this peer's identity. Both must be refused, and all their
    /// connections closed.
    Duplicate,
}

impl PeerIdentity {
    pub(super) const fn new(store: Option<u128>, newest: Option<Incarnation>) -> Self {
        Self { store, newest, duplicate: None }
    }

    /// Checks an authenticated hello against the peer's recorded identity. `is_connected` says
    /// whether the previously recorded process is still connected.
    pub(super) fn compare(&self, hello: &PeerHello, is_connected: bool) -> Comparison {
        if self.store.is_some_and(|store| mutant!("accept_wiped_node", store != hello.store, false)) {
            return Comparison::Refused(PeerRefusal::Store);
        }
        let Some(newest) = self.newest else { return Comparison::Newer };
        let outdated = Comparison::Refused(PeerRefusal::OldEpoch { newest: newest.epoch });
        let is_duplicate = self.duplicate.is_some_and(|duplicate| duplicate == hello.incarnation());
        if is_duplicate || (self.duplicate.is_some() && hello.epoch == newest.epoch) {
            Comparison::Refused(PeerRefusal::Duplicate)
        } else if hello.epoch < newest.epoch {
            outdated
        } else if hello.epoch > newest.epoch {
            let is_copy = mutant!("accept_old_data_dir", NodeInfo::decode(&hello.metadata).contradicts(newest), false);
            if is_copy { outdated } else { Comparison::Newer }
        } else if hello.boot == newest.boot {
            Comparison::Current
        } else if is_connected {
            Comparison::Duplicate
        } else {
            outdated
        }
    }

    /// Records the sender of `hello` as the peer's current process.
    pub(super) const fn replace(&mut self, hello: &PeerHello) {
        *self = Self::new(Some(hello.store), Some(hello.incarnation()));
    }

    /// Records that the sender of `hello` is a second process running with this peer's identity.
    pub(super) const fn record_duplicate(&mut self, hello: &PeerHello) {
        self.duplicate = Some(hello.incarnation());
    }

    /// Returns the peer's store id and latest start, or `None` if the peer has never connected.
    pub(super) fn recorded(&self) -> Option<(u128, Option<Incarnation>)> {
        Some((self.store?, self.newest))
    }
}

/// Lets the simulator run the handshake's check for wiped or outdated data directories, without a
/// real connection.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct PeerStoreRecord(PeerIdentity);

impl PeerStoreRecord {
    /// Checks a connecting node's store id and its recent runs. The last item of `incarnations` is
    /// the current run.
    pub(crate) fn check(&mut self, store: u128, incarnations: &[Incarnation]) -> Result<(), PeerRefusal> {
        let current = incarnations.last().ok_or(PeerRefusal::NotAPeer)?;
        let hello = PeerHello {
            magic: MAGIC,
            versions: (0, 0),
            cluster: 0,
            from: NodeId(0),
            to: NodeId(0),
            store,
            epoch: current.epoch,
            boot: current.boot,
            control: String::new(),
            nonce: 0,
            metadata: NodeInfo::new(incarnations, Vec::new(), String::new()).encode(),
        };
        match self.0.compare(&hello, false) {
            Comparison::Current => Ok(()),
            Comparison::Newer => {
                self.0.replace(&hello);
                Ok(())
            }
            Comparison::Refused(refusal) => Err(refusal),
            Comparison::Duplicate => Err(PeerRefusal::Duplicate),
        }
    }

    /// Returns the newest known run of the peer's process.
    pub(crate) const fn newest(&self) -> Option<Incarnation> {
        self.0.newest
    }
}
