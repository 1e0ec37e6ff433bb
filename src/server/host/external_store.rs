//! Support for a store that is supplied by the embedding program.
//!
//! The built-in store records which cluster and node it belongs to. For an external store, a file
//! in the data directory records that instead. This lets a node that joined remember its cluster,
//! and detects a store that was wiped or swapped.

use std::path::Path;

use crate::raft::{Configuration, NodeId};
use crate::server::StorageFactory;
use crate::storage::preloaded::Preloaded;
use crate::storage::side_records::WithSideRecords;
use crate::storage::{Identity, StorageError};
use crate::util::{codec, durable};

/// The name of the file that identifies an external store. The suffix is the format version.
pub(super) const FILE: &str = "external-store-1";

/// The cluster ID, node ID, founding members (empty if the node joined) and store ID.
type Record = (u128, NodeId, Vec<NodeId>, u128);

fn read(data_dir: &Path) -> Option<Record> {
    codec::decode(&std::fs::read(data_dir.join(FILE)).ok()?).ok()
}

pub(super) fn identity(data_dir: &Path) -> Option<Identity> {
    let (cluster, node, members, _) = read(data_dir)?;
    let configuration = if members.is_empty() { Configuration::unknown() } else { Configuration::new(members) };
    Some(Identity { cluster, node, configuration })
}

pub(super) fn open(factory: &StorageFactory, data_dir: &Path, identity: &Identity) -> Result<Preloaded, StorageError> {
    let store = Preloaded::new(factory(identity)?)?;
    let path = data_dir.join(FILE);
    let record = (
        identity.cluster,
        identity.node,
        identity.configuration.members(),
        store.loaded().map_or(0, |loaded| loaded.store),
    );
    if !path.exists() {
        let written = codec::encode(&record)
            .map_err(std::io::Error::other)
            .and_then(|bytes| durable::replace(&path, durable::PRIVATE, &bytes));
        written.map_err(|source| StorageError::Io { doing: "writing", path, source })?;
    } else if read(data_dir) != Some(record) {
        let why = "it names another store than the one that was opened; if that one is lost, join with a new id";
        return Err(StorageError::Corrupt { path, why: why.to_owned() });
    }
    Preloaded::new(Box::new(WithSideRecords::open(store, data_dir)?))
}
