//! Saves the identities of a node's peers in a file in its data directory, on behalf of the TCP
//! transport. A peer counts as recorded only after that file has been synced.

use crate::raft::Incarnation;
use crate::storage::peer_stores::{PeerStore, PeerStores};
use crate::transport::tcp::{KnownPeer, KnownPeerError, KnownPeers};

impl KnownPeers for PeerStores {
    fn remember(&self, peer: &KnownPeer) -> Result<(), KnownPeerError> {
        let record = PeerStore { store: peer.store, control: peer.control.clone(), incarnation: peer.incarnation };
        match Self::remember(self, peer.node, &record) {
            Ok(remembered) if remembered == peer.store => Ok(()),
            Ok(remembered) => Err(KnownPeerError::OtherStore { remembered }),
            Err(error) => Err(KnownPeerError::NotSaved(error.to_string())),
        }
    }

    fn list(&self) -> Vec<KnownPeer> {
        let peer = |(node, PeerStore { store, control, incarnation })| KnownPeer { node, store, control, incarnation };
        Self::list(self).into_iter().map(peer).collect()
    }

    fn incarnations(&self) -> Vec<Incarnation> {
        Self::incarnations(self)
    }

    fn read_file(&self, name: &str) -> Option<String> {
        Self::read_file(self, name)
    }

    fn write_file(&self, name: &str, text: Option<&str>) -> Result<(), KnownPeerError> {
        Self::write_file(self, name, text).map_err(|error| KnownPeerError::NotSaved(error.to_string()))
    }
}
