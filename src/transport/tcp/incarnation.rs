//! Detects peers that run on a wiped, outdated or duplicated data directory.
//!
//! A store counts its starts ([`Epoch`](crate::raft::Epoch)), so a higher epoch means a restart,
//! and a lower one means an old process or an old copy of the directory. A copy that is restarted
//! often enough also reaches a higher epoch. It is still refused, because it reports a different
//! boot id for the last epoch on record ([`NodeInfo::contradicts`]).
//!
//! The same epoch with a different boot id also indicates a copy. If the previously seen process is
//! still alive, whatever the epochs, then two processes run on copies of one directory, because a
//! directory is locked by one process at a time. Other peers may have seen them in the opposite
//! order, so there is no way to pick the right one. Both are refused until one is restarted.

use super::handshake::{MAGIC, PeerHello, PeerRefusal};
use super::node_info::NodeInfo;
use crate::raft::{Incarnation, NodeId};
use crate::util::mutants::mutant;

/// The store id of one peer, and the latest run (`Incarnation`) of that peer that this node has
/// seen.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct KnownIncarnation {
    store: Option<u128>,
    newest: Option<Incarnation>,
    /// A second process that was seen running with this peer's identity at the same time.
    rival: Option<Incarnation>,
}

/// The result of comparing a peer's hello with the peer's last recorded run (`Incarnation`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Comparison {
    /// The hello comes from the same run of the peer as the recorded one.
    Current,
    /// The peer has restarted since it was last recorded.
    Newer,
    /// The peer must be refused.
    Refused(PeerRefusal),
    /// Two processes are running with this peer's identity. Both must be refused, and all their
    /// connections closed.
    Duplicate,
}

impl KnownIncarnation {
    pub(super) const fn new(store: Option<u128>, newest: Option<Incarnation>) -> Self {
        Self { store, newest, rival: None }
    }

    /// Compares a verified hello with the peer's last recorded run. `is_connected` says whether
    /// that run is still connected.
    pub(super) fn compare(&self, hello: &PeerHello, is_connected: bool) -> Comparison {
        if self.store.is_some_and(|store| mutant!("accept_wiped_node", store != hello.store, false)) {
            return Comparison::Refused(PeerRefusal::Store);
        }
        let Some(newest) = self.newest else { return Comparison::Newer };
        let older = Comparison::Refused(PeerRefusal::OldEpoch { newest: newest.epoch });
        let is_rival = self.rival.is_some_and(|rival| rival == hello.incarnation());
        if is_rival || (self.rival.is_some() && hello.epoch == newest.epoch) {
            Comparison::Refused(PeerRefusal::Duplicate)
        } else if hello.epoch < newest.epoch {
            older
        } else if hello.epoch > newest.epoch {
            let is_copy = mutant!("accept_old_data_dir", NodeInfo::decode(&hello.more).contradicts(newest), false);
            if is_copy { older } else { Comparison::Newer }
        } else if hello.boot == newest.boot {
            Comparison::Current
        } else if is_connected {
            Comparison::Duplicate
        } else {
            older
        }
    }

    /// Records the incarnation of `hello` as the current one.
    pub(super) const fn replace(&mut self, hello: &PeerHello) {
        *self = Self::new(Some(hello.store), Some(hello.incarnation()));
    }

    /// Records that the sender of `hello` is a second process running with this peer's identity.
    pub(super) const fn note_rival(&mut self, hello: &PeerHello) {
        self.rival = Some(hello.incarnation());
    }

    /// Returns the peer's store id and newest incarnation, if the peer has been seen.
    pub(super) fn known(&self) -> Option<(u128, Option<Incarnation>)> {
        Some((self.store?, self.newest))
    }

    /// Whether two processes run on copies of the peer's data directory.
    pub(super) const fn is_duplicated(&self) -> bool {
        self.rival.is_some()
    }
}

/// One node's record of a peer's store. The simulator uses this because it has no real connections.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, Default)]
pub struct PeerStoreRecord(KnownIncarnation);

impl PeerStoreRecord {
    /// Checks a connecting node's store id and its recent runs. The last item of `incarnations` is
    /// the current run.
    pub fn check(&mut self, store: u128, incarnations: &[Incarnation]) -> Result<(), PeerRefusal> {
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
            more: NodeInfo::new(incarnations, Vec::new(), String::new()).encode(),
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

    /// Returns the newest incarnation of the peer that has been seen.
    #[must_use]
    pub const fn newest(&self) -> Option<Incarnation> {
        self.0.newest
    }
}
