//! Support for a store that is supplied by the embedding program.
//!
//! The built-in store records which cluster and node it belongs to. For an external store, a file
//! in the data directory records that instead. This lets a node that joined remember its cluster,
//! and detects a store that was wiped or swapped.

use std::io;
use std::path::Path;

use crate::raft::{Configuration, HardState, NodeId};
use crate::server::StorageFactory;
use crate::storage::founding::{self, InitialState};
use crate::storage::preloaded::Preloaded;
use crate::storage::side_records::WithSideRecords;
use crate::storage::{Identity, Storage as _, StorageError, older_copy, peer_stores};
use crate::util::{codec, durable};

/// The name of the file that identifies an external store.
pub(super) const FILE: &str = crate::storage::side_records::IDENTITY_FILE;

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

fn record(identity: &Identity, store: &Preloaded) -> Record {
    (identity.cluster, identity.node, identity.configuration.members(), store.loaded().map_or(0, |loaded| loaded.store))
}

fn write(data_dir: &Path, record: &Record) -> Result<(), StorageError> {
    let path = data_dir.join(FILE);
    let written = codec::encode(record)
        .map_err(io::Error::other)
        .and_then(|bytes| durable::replace(&path, durable::PRIVATE, &bytes));
    written.map_err(|source| StorageError::Io { doing: "writing", path, source })
}

/// Opens the store, and checks that it is the one that belongs to the data directory.
pub(super) fn open_own(
    factory: &StorageFactory,
    data_dir: &Path,
    identity: &Identity,
) -> Result<Preloaded, StorageError> {
    let store = Preloaded::new(factory(identity)?)?;
    let path = data_dir.join(FILE);
    if !path.exists() {
        write(data_dir, &record(identity, &store))?;
    } else if read(data_dir) != Some(record(identity, &store)) {
        let why = "it names another store than the one that was opened; check the path of the store, and if it is lost, join with a new id";
        return Err(StorageError::Corrupt { path, why: why.to_owned() });
    }
    Ok(store)
}

/// Opens the store for a start of the node.
pub(super) fn open(factory: &StorageFactory, data_dir: &Path, identity: &Identity) -> Result<Preloaded, StorageError> {
    let store = older_copy::open_checked(&|| open_own(factory, data_dir, identity), data_dir)?;
    Preloaded::new(Box::new(WithSideRecords::open(store, data_dir)?))
}

/// Whether [`create`] has made this directory for `wanted`, and the node has not run since.
pub(super) fn is_created_for(data_dir: &Path, wanted: &Identity) -> bool {
    identity(data_dir).as_ref() == Some(wanted) && !data_dir.join(peer_stores::FILE_NAME).exists()
}

fn used_store(data_dir: &Path) -> StorageError {
    let source =
        io::Error::new(io::ErrorKind::AlreadyExists, "its store has been used; pass a new, empty one to storage()");
    StorageError::Io { doing: "creating a node in", path: data_dir.to_owned(), source }
}

/// Fills a new store, and then creates its data directory. What an interrupted call has stored is kept.
pub(super) fn create(
    factory: &StorageFactory,
    data_dir: &Path,
    identity: &Identity,
    mut initial: InitialState,
) -> Result<(), StorageError> {
    let mut store = match factory(identity) {
        Err(StorageError::Locked { .. } | StorageError::WrongIdentity { .. }) => return Err(used_store(data_dir)),
        opened => Preloaded::new(opened?)?,
    };
    let record = record(identity, &store);
    let found = store.load()?.recovered;
    let is_unused = [HardState::default(), initial.hard_state].contains(&found.hard_state)
        && found.snapshot.iter().all(|meta| initial.snapshot.as_ref().is_some_and(|(wanted, _)| wanted == meta))
        && initial.entries.starts_with(&found.entries);
    if !is_unused {
        return Err(used_store(data_dir));
    }
    initial.snapshot.take_if(|_| found.snapshot.is_some());
    initial.entries.drain(..found.entries.len());
    let ancestry = initial.ancestry.clone();
    founding::fill(&mut store, initial, data_dir)?;
    store.idle()?;
    durable::create_dir_all(data_dir).map_err(|source| StorageError::Io {
        doing: "creating",
        path: data_dir.to_owned(),
        source,
    })?;
    write(data_dir, &record)?;
    founding::write_ancestry(data_dir, &ancestry)
}
