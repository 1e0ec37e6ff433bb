//! The stores that a node has met, and the starts of its own, remembered in its folder (`peers`).
//!
//! A peer whose disk was wiped has lost its votes, a copy of a disk votes twice, and a folder that was restored from a
//! backup has forgotten what it promised since; all of them still have their old id. So the first store that a peer
//! connects with is remembered, and no other is accepted under its id; and the newest start of it that was met, so that an
//! older copy of the folder is known as one, also after a restart of this node. Its own starts a node tells its peers: a
//! copy that has been started often enough to seem new has other ones.
//!
//! A cluster in one process keeps such a file for all its nodes, beside their folders.
//!
//! ```text
//! | magic, 8 bytes | format, 4 bytes LE | length, 4 bytes LE | record (codec.rs) | xxh3-128 of all before, 16 bytes LE |
//! ```
//!
//! Kept true: store and start are durable in the file before the peer is accepted; the start that is remembered never
//! falls; a crash leaves the old file or the new one.
//! Not here: what happens to a peer with another store or an older one (`transport/tcp/incarnation.rs`).

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_128;

use super::StorageError;
use super::files::{Doing, Files, OsFiles, read_full, write_whole};
use crate::raft::{Epoch, Incarnation, NodeId};
use crate::util::sync::lock;
use crate::util::{codec, random};

/// The name of the file in a node's folder.
pub const FILE_NAME: &str = "peers";

/// The name of the file that lists the peers which refuse this node's own store, one id per line.
const REFUSED_FILE_NAME: &str = "refused-by";

const MAGIC: [u8; 8] = *b"RAFTPEE1";
/// Format that is written, and the newest that is read. Format 1 had no starts.
const FORMAT: u32 = 2;
const HEAD_BYTES: usize = 8 + 4 + 4;
const CHECKSUM_BYTES: usize = 16;
/// Bytes that are read at most: a cluster has a handful of members.
const FILE_BYTES_MAX: usize = 1 << 20;
/// Starts of its own that a node remembers.
pub const INCARNATIONS_MAX: usize = 32;

/// The store of one peer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KnownStore {
    /// Its id.
    pub store: u128,
    /// Where the peer's consoles connect.
    pub control: String,
    /// Its newest start that was met; `None`: an earlier version remembered the store.
    pub incarnation: Option<Incarnation>,
}

/// What the file says.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Record {
    /// The last starts of the node's own store, oldest first.
    incarnations: Vec<Incarnation>,
    peers: BTreeMap<NodeId, KnownStore>,
}

/// A store in format 1.
#[derive(Deserialize)]
struct StoreWithoutIncarnation {
    store: u128,
    control: String,
}

/// The file, and what it says.
#[derive(Debug)]
pub struct KnownStores {
    files: Box<dyn Files>,
    path: PathBuf,
    record: Mutex<Record>,
}

impl KnownStores {
    /// Reads the file in a node's folder; without a file no peer is known yet.
    pub fn open(folder: &Path) -> Result<Self, StorageError> {
        Self::open_with(Box::new(OsFiles), folder)
    }

    /// [`Self::open`] through another file layer.
    pub fn open_with(files: Box<dyn Files>, folder: &Path) -> Result<Self, StorageError> {
        let path = folder.join(FILE_NAME);
        let record = match files.open(&path) {
            Ok(handle) => {
                let mut bytes = vec![0; FILE_BYTES_MAX];
                let length = read_full(handle.as_ref(), 0, &mut bytes).doing("reading", &path)?;
                bytes.truncate(length);
                let record = read(&bytes, &path)?;
                // A process that died may have left the new name undurable; what was read must stay from here on.
                files.sync_dir(folder).doing("syncing", folder)?;
                record
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => Record::default(),
            Err(source) => return Err(StorageError::Io { doing: "opening", path, source }),
        };
        Ok(Self { files, path, record: Mutex::new(record) })
    }

    /// Remembers `met` as the store of `node`, unless another one is known already. Returns the one that is known, durably,
    /// from now on.
    pub fn remember(&self, node: NodeId, met: &KnownStore) -> Result<u128, StorageError> {
        let mut record = lock(&self.record);
        let mut new = met.clone();
        if let Some(known) = record.peers.get(&node) {
            if known.store != met.store {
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
        Ok(met.store)
    }

    /// Remembers another start of the node's own store. To be called before its peers hear of it.
    pub fn begin(&self, epoch: Epoch) -> Result<(), StorageError> {
        let mut record = lock(&self.record);
        let mut next = record.clone();
        next.incarnations.push(Incarnation { epoch, boot: random::id() });
        let too_many = next.incarnations.len().saturating_sub(INCARNATIONS_MAX);
        next.incarnations.drain(..too_many);
        self.write(&next)?;
        *record = next;
        Ok(())
    }

    /// The last starts of the node's own store, oldest first.
    pub fn incarnations(&self) -> Vec<Incarnation> {
        lock(&self.record).incarnations.clone()
    }

    /// The store of a node, if it is known.
    pub fn get(&self, node: NodeId) -> Option<KnownStore> {
        lock(&self.record).peers.get(&node).cloned()
    }

    /// All that are known, by the id of their node.
    pub fn list(&self) -> Vec<(NodeId, KnownStore)> {
        let record = lock(&self.record);
        record.peers.iter().map(|(node, known)| (*node, known.clone())).collect()
    }

    /// The peers that refuse this node's store.
    pub fn refused_by(&self) -> BTreeSet<NodeId> {
        let mut bytes = vec![0; 4 << 10];
        let file = self.files.open(&self.path.with_file_name(REFUSED_FILE_NAME));
        // If the file cannot be read, the peers repeat their refusals when they are reached.
        let length = file.and_then(|file| read_full(file.as_ref(), 0, &mut bytes)).unwrap_or(0);
        String::from_utf8_lossy(&bytes[..length]).lines().filter_map(|id| id.parse().ok().map(NodeId)).collect()
    }

    /// Stores the peers that refuse this node's store.
    pub fn store_refused_by(&self, peers: &BTreeSet<NodeId>) -> Result<(), StorageError> {
        let lines: Vec<_> = peers.iter().map(|peer| format!("{}\n", peer.0)).collect();
        write_whole(self.files.as_ref(), &self.path.with_file_name(REFUSED_FILE_NAME), lines.concat().as_bytes())
            .map(drop)
    }

    fn write(&self, record: &Record) -> Result<(), StorageError> {
        write_whole(self.files.as_ref(), &self.path, &written(record, &self.path)?)?;
        Ok(())
    }
}

fn written(record: &Record, path: &Path) -> Result<Vec<u8>, StorageError> {
    let corrupt = |why: String| StorageError::Corrupt { path: path.to_owned(), why };
    let list = codec::encode(record).map_err(|error| corrupt(error.to_string()))?;
    let length = u32::try_from(list.len()).map_err(|_| corrupt("the list of peers is too long".to_owned()))?;
    let mut bytes = Vec::with_capacity(HEAD_BYTES + list.len() + CHECKSUM_BYTES);
    bytes.extend(MAGIC);
    bytes.extend(FORMAT.to_le_bytes());
    bytes.extend(length.to_le_bytes());
    bytes.extend(list);
    bytes.extend(xxh3_128(&bytes).to_le_bytes());
    Ok(bytes)
}

fn read(bytes: &[u8], path: &Path) -> Result<Record, StorageError> {
    let corrupt = |why: &str| StorageError::Corrupt {
        path: path.to_owned(),
        why: format!(
            "{why}; restore it from a backup, or remove it while the node is stopped: the node then trusts \
             whichever store each peer presents, so first make sure that no peer has lost its disk or is \
             running twice"
        ),
    };
    let Some((magic, rest)) = bytes.split_first_chunk::<8>() else { return Err(corrupt("it is too short")) };
    if *magic != MAGIC {
        return Err(corrupt("it is not a list of peers"));
    }
    let Some((format, rest)) = rest.split_first_chunk::<4>() else { return Err(corrupt("it is too short")) };
    let found = u32::from_le_bytes(*format);
    if found > FORMAT {
        return Err(StorageError::NewerFormat { path: path.to_owned(), found, supported: FORMAT });
    }
    let Some((covered, checksum)) = bytes.split_last_chunk::<CHECKSUM_BYTES>() else {
        return Err(corrupt("it is too short"));
    };
    if u128::from_le_bytes(*checksum) != xxh3_128(covered) {
        return Err(corrupt("its checksum is wrong"));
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
        |(node, StoreWithoutIncarnation { store, control })| (node, KnownStore { store, control, incarnation: None });
    Ok(Record { incarnations: Vec::new(), peers: stores.into_iter().map(known).collect() })
}
