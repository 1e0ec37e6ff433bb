//! The `peers` file, which records each peer's store ID and this node's recent incarnations
//! (process runs).
//!
//! A peer can keep its node ID while losing state: a wiped disk has lost its votes, a cloned disk
//! can vote twice, and a restored backup has forgotten later acknowledgments. So the first store ID
//! that a peer presents is recorded, and no other is accepted for that node. The peer's latest
//! incarnation is recorded too, so that an older copy of its directory is detected even after this
//! node restarts. A node also sends its own incarnations to its peers, which exposes a copy that
//! has been started often enough to catch up in epoch.
//!
//! An in-process cluster keeps one such file for all of its nodes, next to their directories.
//!
//! ```text
//! | magic (8 bytes) | format (u32 LE) | length (u32 LE) | record | xxh3-128 of the rest (LE) |
//! ```
//!
//! A peer is accepted only after its store ID and incarnation (process run) are durable in this
//! file. A peer's recorded epoch never decreases. The file is replaced atomically.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_128;

use super::StorageError;
use super::blockers::Blocker;
use super::files::{Files, IoContext, OsFiles, read_full, write_atomic};
use super::node_dir::remove_if_exists;
use crate::raft::{Epoch, Incarnation, NodeId};
use crate::util::sync::lock;
use crate::util::{codec, durable, random};

/// The name of the file within a node's directory.
pub(crate) const FILE_NAME: &str = "peers";

const MAGIC: [u8; 8] = *b"RAFTPEE1";
/// The version of the `peers` file that this release writes, and the newest it can read. Version 1
/// did not record incarnations (process runs).
const FORMAT: u32 = 2;
const HEADER_BYTES: usize = 8 + 4 + 4;
const CHECKSUM_BYTES: usize = 16;
/// The maximum number of bytes to read, which is ample for any cluster size.
const FILE_BYTES_MAX: usize = 1 << 20;
/// How many of its own past incarnations (process runs) a node remembers.
const INCARNATIONS_MAX: usize = 32;

/// The recorded identity of a peer's store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PeerStore {
    /// The store ID.
    pub store: u128,
    /// The peer's control address, which consoles connect to.
    pub control: String,
    /// The peer's latest process run, as far as this node knows. `None` if an earlier release wrote
    /// this record.
    pub incarnation: Option<Incarnation>,
}

/// The contents of the `peers` file.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Record {
    /// This node's recent process runs, oldest first.
    incarnations: Vec<Incarnation>,
    peers: BTreeMap<NodeId, PeerStore>,
}

/// A [`PeerStore`] as encoded in version 1 of the `peers` file.
#[derive(Deserialize)]
struct StoreWithoutIncarnation {
    store: u128,
    control: String,
}

/// The `peers` file and an in-memory copy of its contents.
#[derive(Debug)]
pub(crate) struct PeerStores {
    files: Box<dyn Files>,
    path: PathBuf,
    record: Mutex<Record>,
}

impl PeerStores {
    /// Reads the `peers` file in `dir`. A missing file means that no peer is known yet.
    pub(crate) fn open(dir: &Path) -> Result<Self, StorageError> {
        Self::open_with(Box::new(OsFiles), dir)
    }

    /// Like [`Self::open`], but with a custom file system.
    pub(crate) fn open_with(files: Box<dyn Files>, dir: &Path) -> Result<Self, StorageError> {
        let path = dir.join(FILE_NAME);
        let record = match files.open(&path) {
            Ok(handle) => {
                let mut bytes = vec![0; FILE_BYTES_MAX];
                let length = read_full(handle.as_ref(), 0, &mut bytes).context("reading", &path)?;
                bytes.truncate(length);
                let record = decode_record(&bytes, &path)?;
                // The previous process may have crashed before syncing the file's rename. Make sure
                // that the contents we just read are durable.
                files.sync_dir(dir).context("syncing", dir)?;
                record
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => Record::default(),
            Err(source) => return Err(StorageError::Io { doing: "opening", path, source }),
        };
        Ok(Self { files, path, record: Mutex::new(record) })
    }

    /// Durably records `seen` as the store of `node`, unless a different store is already recorded.
    /// Returns the ID of the recorded store.
    pub(crate) fn remember(&self, node: NodeId, seen: &PeerStore) -> Result<u128, StorageError> {
        let mut record = lock(&self.record);
        let mut new = seen.clone();
        if let Some(known) = record.peers.get(&node) {
            if known.store != seen.store {
                return Ok(known.store);
            }
            let is_older = |incarnation: &Incarnation| new.incarnation.is_none_or(|new| new.epoch < incarnation.epoch);
            if known.incarnation.as_ref().is_some_and(is_older) {
                new.incarnation = known.incarnation;
            }
            if *known == new {
                return Ok(known.store);
            }
        }
        let mut next = record.clone();
        next.peers.insert(node, new);
        self.write(&next)?;
        *record = next;
        Ok(seen.store)
    }

    /// Durably records that this node has started a new process run. Call this before connecting to
    /// peers.
    pub(crate) fn record_incarnation(&self, epoch: Epoch) -> Result<(), StorageError> {
        let mut record = lock(&self.record);
        let mut next = record.clone();
        next.incarnations.push(Incarnation { epoch, boot: random::id() });
        let excess = next.incarnations.len().saturating_sub(INCARNATIONS_MAX);
        next.incarnations.drain(..excess);
        self.write(&next)?;
        *record = next;
        Ok(())
    }

    /// Returns this node's recent process runs, oldest first.
    pub(crate) fn incarnations(&self) -> Vec<Incarnation> {
        lock(&self.record).incarnations.clone()
    }

    /// Returns the recorded store of `node`, if any.
    pub(crate) fn get(&self, node: NodeId) -> Option<PeerStore> {
        lock(&self.record).peers.get(&node).cloned()
    }

    /// Returns all recorded stores, ordered by node ID.
    pub(crate) fn list(&self) -> Vec<(NodeId, PeerStore)> {
        let record = lock(&self.record);
        record.peers.iter().map(|(node, known)| (*node, known.clone())).collect()
    }

    /// Returns the text of a small file in the same directory, or `None` if it does not exist. A file
    /// that cannot be read is empty, because its existence may be what matters.
    pub(crate) fn read_file(&self, name: &str) -> Option<String> {
        let mut bytes = vec![0; FILE_BYTES_MAX];
        let length = match self.files.open(&self.path.with_file_name(name)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return None,
            opened => opened.and_then(|file| read_full(file.as_ref(), 0, &mut bytes)).unwrap_or(0),
        };
        Some(String::from_utf8_lossy(&bytes[..length]).into_owned())
    }

    /// Durably replaces such a file, or removes it if `text` is `None`.
    pub(crate) fn write_file(&self, name: &str, text: Option<&str>) -> Result<(), StorageError> {
        let path = self.path.with_file_name(name);
        if let Some(text) = text {
            return write_atomic(self.files.as_ref(), &path, text.as_bytes()).map(drop);
        }
        remove_if_exists(&path, |path| self.files.remove(path))?;
        self.files.sync_dir(durable::parent(&path)).context("syncing", &path)
    }

    fn write(&self, record: &Record) -> Result<(), StorageError> {
        write_atomic(self.files.as_ref(), &self.path, &encode_record(record, &self.path)?)?;
        Ok(())
    }
}

fn encode_record(record: &Record, path: &Path) -> Result<Vec<u8>, StorageError> {
    let corrupt = |why: String| StorageError::Corrupt { path: path.to_owned(), why };
    let list = codec::encode(record).map_err(|error| corrupt(error.to_string()))?;
    let length = u32::try_from(list.len()).map_err(|_| corrupt("the list of peers is too long".to_owned()))?;
    let mut bytes = Vec::with_capacity(HEADER_BYTES + list.len() + CHECKSUM_BYTES);
    bytes.extend(MAGIC);
    bytes.extend(FORMAT.to_le_bytes());
    bytes.extend(length.to_le_bytes());
    bytes.extend(list);
    bytes.extend(xxh3_128(&bytes).to_le_bytes());
    Ok(bytes)
}

fn decode_record(bytes: &[u8], path: &Path) -> Result<Record, StorageError> {
    let corrupt = |why: &str| StorageError::Corrupt {
        path: path.to_owned(),
        why: format!(
            "{why}. Make sure that no peer has lost its disk or is running twice, because without this file the \
             node trusts whichever store each peer presents. Then run `{}`, and start the node again",
            Blocker::Peers.command(durable::parent(path))
        ),
    };
    let Some((magic, rest)) = bytes.split_first_chunk::<8>() else { return Err(corrupt("it is too short")) };
    if *magic != MAGIC {
        return Err(corrupt("it is not a list of peers"));
    }
    let Some((format, rest)) = rest.split_first_chunk::<4>() else { return Err(corrupt("it is too short")) };
    let Some((covered, checksum)) = bytes.split_last_chunk::<CHECKSUM_BYTES>() else {
        return Err(corrupt("it is too short"));
    };
    if u128::from_le_bytes(*checksum) != xxh3_128(covered) {
        return Err(corrupt("its checksum is wrong"));
    }
    // Trust the format version only after the checksum has been verified.
    let found = u32::from_le_bytes(*format);
    if found > FORMAT {
        return Err(StorageError::NewerFormat { path: path.to_owned(), found, supported: FORMAT });
    }
    let list = rest.split_first_chunk::<4>().and_then(|(length, rest)| {
        let (list, after) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)?;
        (after.len() == CHECKSUM_BYTES).then_some(list)
    });
    let list = list.ok_or_else(|| corrupt("its length is wrong"))?;
    let undecodable = |_| corrupt("it cannot be decoded");
    if found > 1 {
        return codec::decode(list).map_err(undecodable);
    }
    let stores: BTreeMap<NodeId, StoreWithoutIncarnation> = codec::decode(list).map_err(undecodable)?;
    let known =
        |(node, StoreWithoutIncarnation { store, control })| (node, PeerStore { store, control, incarnation: None });
    Ok(Record { incarnations: Vec::new(), peers: stores.into_iter().map(known).collect() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn intact_file_of_a_newer_format_is_not_called_damaged() {
        let mut bytes = [MAGIC.as_slice(), &(FORMAT + 1).to_le_bytes()].concat();
        bytes.extend(xxh3_128(&bytes).to_le_bytes());
        let result = decode_record(&bytes, Path::new(FILE_NAME));
        assert!(matches!(result, Err(StorageError::NewerFormat { found, .. }) if found == FORMAT + 1));
    }
}
