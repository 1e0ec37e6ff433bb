//! Which store of a peer, and which start of it, is the right one.
//!
//! A store counts its starts ([`Epoch`](crate::raft::Epoch)), so a higher epoch is a restart, and a lower one is an old
//! process or an old copy of the folder. A copy that was started often enough has a higher epoch too; but it tells of
//! another start in the epoch that was met last ([`About::contradicts`]).
//!
//! The same epoch with another boot id is a copy as well. Where the process that was met before is still there, whatever the
//! epochs, there are two on copies of one folder: a folder can be used by one process only. Other peers may have met the
//! other one first, and nobody can know which of them is right, so both are refused until one is started again.
//!
//! Kept true: the epoch of the newest start never falls; an older copy is refused however often it is started.
//! Not here: what is remembered across restarts of this node ([`super::KnownPeers`]), connections (`acceptor.rs`,
//! `dialer.rs`).

use super::about::About;
use super::handshake::{MAGIC, PeerHello, PeerRefusal};
use crate::raft::{Incarnation, NodeId};
use crate::util::mutants::mutant;

/// The store of one peer, and its newest start that was met.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct KnownIncarnation {
    store: Option<u128>,
    newest: Option<Incarnation>,
    /// A second process that was there at the same time as the newest.
    rival: Option<Incarnation>,
}

/// What a handshake says about the peer's incarnation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Compared {
    /// It is the current one.
    Current,
    /// It is newer than the current one.
    Newer,
    /// It is to be refused.
    Refused(PeerRefusal),
    /// It is not the current one, which is still there: both are to be refused, and all connections closed.
    Duplicate,
}

impl KnownIncarnation {
    /// As it is remembered.
    pub(super) const fn new(store: Option<u128>, newest: Option<Incarnation>) -> Self {
        Self { store, newest, rival: None }
    }

    /// Compares with what a peer has said, after it has proved to be there now. `is_connected`: the current one is there too.
    pub(super) fn compare(&self, hello: &PeerHello, is_connected: bool) -> Compared {
        if self.store.is_some_and(|store| mutant!("accept_wiped_node", store != hello.store, false)) {
            return Compared::Refused(PeerRefusal::Store);
        }
        let Some(newest) = self.newest else { return Compared::Newer };
        let older = Compared::Refused(PeerRefusal::OldEpoch { newest: newest.epoch });
        let is_rival = self.rival.is_some_and(|rival| rival == hello.incarnation());
        if is_rival || self.rival.is_some() && hello.epoch == newest.epoch {
            Compared::Refused(PeerRefusal::Duplicate)
        } else if hello.epoch < newest.epoch {
            older
        } else if hello.epoch > newest.epoch {
            let is_copy = mutant!("accept_old_data_dir", About::decode(&hello.more).contradicts(newest), false);
            if is_copy { older } else { Compared::Newer }
        } else if hello.boot == newest.boot {
            Compared::Current
        } else if is_connected {
            Compared::Duplicate
        } else {
            older
        }
    }

    /// Takes the incarnation of `hello` for the current one.
    pub(super) const fn replace(&mut self, hello: &PeerHello) {
        *self = Self::new(Some(hello.store), Some(hello.incarnation()));
    }

    /// Notes that the process of `hello` runs at the same time as the newest.
    pub(super) const fn note_rival(&mut self, hello: &PeerHello) {
        self.rival = Some(hello.incarnation());
    }

    /// Its store, and its newest start that was met.
    pub(super) fn known(&self) -> Option<(u128, Option<Incarnation>)> {
        Some((self.store?, self.newest))
    }

    /// Whether two processes run on copies of the peer's folder.
    pub(super) const fn is_duplicated(&self) -> bool {
        self.rival.is_some()
    }
}

/// A peer as one node has met it, for a simulator without connections.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, Default)]
pub struct MetStore(KnownIncarnation);

impl MetStore {
    /// Checks a connecting node's store id and incarnations, of which the last is the current one.
    pub fn meet(&mut self, store: u128, starts: &[Incarnation]) -> Result<(), PeerRefusal> {
        let now = starts.last().ok_or(PeerRefusal::NotAPeer)?;
        let hello = PeerHello {
            magic: MAGIC,
            versions: (0, 0),
            cluster: 0,
            from: NodeId(0),
            to: NodeId(0),
            store,
            epoch: now.epoch,
            boot: now.boot,
            control: String::new(),
            nonce: 0,
            more: About::new(starts, Vec::new(), String::new()).encode(),
        };
        match self.0.compare(&hello, false) {
            Compared::Current => Ok(()),
            Compared::Newer => {
                self.0.replace(&hello);
                Ok(())
            }
            Compared::Refused(refusal) => Err(refusal),
            Compared::Duplicate => Err(PeerRefusal::Duplicate),
        }
    }

    /// Its newest start that was met.
    #[must_use]
    pub const fn newest(&self) -> Option<Incarnation> {
        self.0.newest
    }
}
