//! The folder of a cluster: who its members are, and a lock for as long as it is open.
//!
//! `cluster.toml` is written before any node is formatted, and once more when all have been; below it each node has a folder of
//! its own. A folder that is somebody else's, in use, or of another cluster is refused and left as it is. `peers` remembers the
//! stores of the nodes (`storage/peer_stores.rs`), so that one that was wiped or rolled back does not come back as if it had promised
//! nothing; without `peers`, `cluster.toml` still says that it had a store.
//!
//! Kept true: nothing is written before everything has been checked; a node is made once.
//! Not here: what is in a node's folder (`storage/`).

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use serde::{Deserialize, Serialize};

use super::Disks;
use crate::model::StoredFile;
use crate::raft::{Epoch, Incarnation, NodeId};
use crate::session::ClusterError;
use crate::storage::fjall::{FjallOptions, FjallStorage, Former, node_dir};
use crate::storage::peer_stores::{PeerStore, PeerStores};
use crate::storage::{Identity, StorageError, damage};
use crate::util::input;
use crate::util::settings::describe_toml_error;
use crate::util::text::sanitize_str;
use crate::util::{durable, random, sync};

/// The format of `cluster.toml` that this program writes, and the newest it reads.
const FORMAT: u32 = 1;

/// The bit of a cluster's number that allows faults to be injected into its processes: this folder is for learning.
const FAULTS_ALLOWED: u128 = 1;

/// How the names of temporary folders begin.
const TEMPORARY: &str = "raft-tui-";

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct ClusterToml {
    format: u32,
    /// A random 128-bit number in hexadecimal.
    cluster_id: String,
    nodes: u64,
    /// Nodes that have been made, by number: one that comes without its store must not come back as new.
    #[serde(default)]
    made: Vec<u64>,
}

/// `cluster.toml`, and what it says.
#[derive(Debug)]
struct ClusterFile {
    path: PathBuf,
    toml: Mutex<ClusterToml>,
}

impl ClusterFile {
    fn has_made(&self, node: NodeId) -> bool {
        sync::lock(&self.toml).made.contains(&node.0)
    }

    /// Nodes have stores now. The first ones are noted when all of them have, so that a new cluster writes this once.
    fn note_made(&self, nodes: &[NodeId]) -> io::Result<()> {
        let mut toml = sync::lock(&self.toml);
        let is_whole = (1..=toml.nodes).all(|first| nodes.contains(&NodeId(first)));
        if !is_whole || nodes.iter().all(|node| toml.made.contains(&node.0)) {
            return Ok(());
        }
        let mut next = toml.clone();
        next.made.extend(nodes.iter().map(|node| node.0));
        next.made.sort_unstable();
        next.made.dedup();
        write(&self.path, &next)?;
        *toml = next;
        Ok(())
    }
}

/// What `ports.toml` says: where the processes of the cluster listen on loopback, in the order of their ids.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Ports {
    /// All nodes have been made: one that comes without its store must not come back as new.
    pub(super) bootstrapped: bool,
    pub(super) peer: Vec<u16>,
    pub(super) control: Vec<u16>,
}

impl Ports {
    fn read(folder: &Path) -> Result<Option<Self>, ClusterError> {
        let path = folder.join("ports.toml");
        match input::read_text(&path, input::SETTINGS) {
            Ok(text) => toml::from_str(&text).map(Some).map_err(|error| unreadable(&path, &text, &error)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(source) => Err(ClusterError::Io { doing: "reading", path, source }),
        }
    }
}

#[derive(Debug)]
pub struct Folder {
    pub path: PathBuf,
    /// Random; every store of the cluster carries it.
    pub cluster_id: u128,
    file: Arc<ClusterFile>,
    /// The stores of its nodes, as far as they ran in this process.
    stores: Arc<PeerStores>,
    /// How many nodes it began with.
    nodes: u64,
    /// These were made as processes.
    had_processes: bool,
    /// Held for as long as the folder is open.
    _lock: File,
    /// Removed with this value.
    temporary: Option<tempfile::TempDir>,
}

impl Folder {
    /// Opens or makes the folder of a cluster of so many nodes. `None`: the cluster needs none.
    pub fn open(disks: &Disks, nodes: u64) -> Result<Option<Self>, ClusterError> {
        match disks {
            Disks::Memory => Ok(None),
            Disks::Folder(path) => Self::open_at(path.clone(), nodes, None).map(Some),
            Disks::Temporary => {
                // What cannot be swept is no trouble of this cluster.
                let temporary = durable::temp_dir();
                let made = tempfile::Builder::new().prefix(TEMPORARY).tempdir_in(&temporary);
                let made = made.map_err(io_error("creating a temporary directory in", &temporary))?;
                std::thread::spawn(move || sweep(&temporary));
                Self::open_at(made.path().to_owned(), nodes, Some(made)).map(Some)
            }
        }
    }

    /// The nodes that were added to the first `nodes` since, and have folders here.
    pub(super) fn added(&self, nodes: u64) -> Vec<NodeId> {
        let entries = fs::read_dir(&self.path).into_iter().flatten().flatten();
        let id = |entry: fs::DirEntry| entry.file_name().to_str()?.strip_prefix("node-")?.parse().ok().map(NodeId);
        let mut added: Vec<_> = entries.filter_map(id).filter(|id| id.0 > nodes).collect();
        added.sort_unstable();
        added
    }

    /// Where it is, and whether it stays.
    #[must_use]
    pub fn shown(&self) -> String {
        let path = self.path.display();
        if self.temporary.is_some() { format!("{path} (removed on exit)") } else { path.to_string() }
    }

    /// The ports that its processes have, if it ever had processes.
    pub(super) fn ports(&self) -> Result<Option<Ports>, ClusterError> {
        Ports::read(&self.path)
    }

    /// What a node is known to have had in its folder. One that comes without it must not come back as new: it has forgotten
    /// its votes.
    pub(super) fn former(&self, node: NodeId) -> Option<Former> {
        let known = self.stores.get(node).map(|known| Former {
            store: Some(known.store),
            epoch: known.incarnation.map(|incarnation| incarnation.epoch).unwrap_or_default(),
        });
        let was_made = || self.file.has_made(node) || self.had_processes && node.0 <= self.nodes;
        known.or_else(|| was_made().then_some(Former { store: None, epoch: Epoch::ZERO }))
    }

    /// Damages a file of a node that has ended; says where.
    pub(super) fn flip_byte(&self, node: NodeId, file: StoredFile) -> Result<String, String> {
        let dir = node_dir(&self.path, node);
        match file {
            StoredFile::Log => damage::flip_log_byte(&dir),
            StoredFile::Snapshot => damage::flip_snapshot_byte(&dir),
        }
    }

    /// Opens the store of a node in this process, and remembers it.
    pub(super) fn store(
        &self,
        identity: Identity,
    ) -> impl FnOnce() -> Result<FjallStorage, StorageError> + Send + use<> {
        let former = self.former(identity.node);
        let dir = node_dir(&self.path, identity.node);
        let (file, stores) = (Arc::clone(&self.file), Arc::clone(&self.stores));
        move || {
            let storage = FjallStorage::open(&dir, &identity, FjallOptions { former, ..FjallOptions::default() })?;
            let (store, epoch) = storage.store();
            // Nobody else starts this folder, so the epoch alone tells an older copy.
            let met = PeerStore { store, control: String::new(), incarnation: Some(Incarnation { epoch, boot: 0 }) };
            stores.remember(identity.node, &met)?;
            let made: Vec<_> = stores.list().into_iter().map(|(node, _)| node).collect();
            let noted = file.note_made(&made);
            noted.map_err(|source| StorageError::Io { doing: "writing", path: file.path.clone(), source })?;
            Ok(storage)
        }
    }

    /// Keeps them, and that the first nodes were made, if they were.
    pub(super) fn keep_ports(&self, ports: &Ports) -> Result<(), ClusterError> {
        let path = self.path.join("ports.toml");
        write(&path, ports).map_err(io_error("writing", &path))?;
        if !ports.bootstrapped {
            return Ok(());
        }
        let first: Vec<_> = (1..=self.nodes).map(NodeId).collect();
        self.file.note_made(&first).map_err(io_error("writing", &self.file.path))
    }

    fn open_at(path: PathBuf, nodes: u64, temporary: Option<tempfile::TempDir>) -> Result<Self, ClusterError> {
        let file = path.join("cluster.toml");
        let existed = path.symlink_metadata().is_ok();
        if existed {
            check_is_ours(&path, &file)?;
        } else {
            durable::create_dir_all(&path).map_err(io_error("creating", &path))?;
        }
        let lock = lock(&path)?;
        let toml = match input::read_text(&file, input::SETTINGS) {
            Ok(text) => read(&file, &text)?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                let toml = ClusterToml {
                    format: FORMAT,
                    cluster_id: format!("{:032x}", random::id() | FAULTS_ALLOWED),
                    nodes,
                    made: Vec::new(),
                };
                write(&file, &toml).map_err(io_error("writing", &file))?;
                toml
            }
            Err(source) => return Err(ClusterError::Io { doing: "reading", path: file, source }),
        };
        if toml.nodes != nodes {
            return Err(ClusterError::OtherMembers { path, found: toml.nodes, wanted: nodes });
        }
        let cluster_id = u128::from_str_radix(&toml.cluster_id, 16).map_err(|_| ClusterError::Unreadable {
            path: file.clone(),
            why: format!(
                "cluster_id `{}` is not a valid hexadecimal number; {RESTORE}",
                sanitize_str(&toml.cluster_id)
            ),
        })?;
        let stores = Arc::new(PeerStores::open(&path)?);
        let had_processes = Ports::read(&path)?.is_some_and(|ports| ports.bootstrapped);
        let file = Arc::new(ClusterFile { path: file, toml: Mutex::new(toml) });
        Ok(Self { path, cluster_id, file, stores, nodes, had_processes, _lock: lock, temporary })
    }
}

fn io_error<'a>(doing: &'static str, path: &'a Path) -> impl FnOnce(io::Error) -> ClusterError + 'a {
    move |source| ClusterError::Io { doing, path: path.to_owned(), source }
}

/// An existing folder is a cluster's, or empty.
fn check_is_ours(path: &Path, file: &Path) -> Result<(), ClusterError> {
    let entries = fs::read_dir(path).map_err(io_error("reading", path))?;
    let foreign = entries.flatten().any(|entry| {
        let name = entry.file_name();
        name != "lock" && !durable::is_system_entry(&name)
    });
    if foreign && !file.exists() {
        return Err(ClusterError::NotOurs { path: path.to_owned() });
    }
    if fs::metadata(path).map_err(io_error("looking at", path))?.mode() & 0o002 != 0 {
        return Err(ClusterError::Open { path: path.to_owned() });
    }
    Ok(())
}

/// Removes temporary folders of clusters whose process was killed before it could do so: those that are ours, and whose
/// locks are free.
fn sweep(temporary: &Path) -> Option<()> {
    for entry in fs::read_dir(temporary).ok()?.flatten() {
        let (path, name) = (entry.path(), entry.file_name());
        let is_ours =
            entry.metadata().is_ok_and(|meta| meta.is_dir() && meta.uid() == rustix::process::geteuid().as_raw());
        // A folder that is being made has no `cluster.toml` before it is locked.
        if is_ours && name.to_string_lossy().starts_with(TEMPORARY) && path.join("cluster.toml").is_file() {
            remove_if_free(&path);
        }
    }
    Some(())
}

fn remove_if_free(path: &Path) -> Option<()> {
    let inside = fs::read_dir(path).ok()?.flatten().map(|entry| entry.path().join("lock"));
    let locks = std::iter::once(path.join("lock")).chain(inside.filter(|lock| lock.exists()));
    // Nodes that run as processes may outlive who started them for a moment.
    let held: Option<Vec<_>> = locks.map(|lock| File::open(lock).ok().filter(|lock| lock.try_lock().is_ok())).collect();
    held.and_then(|_| fs::remove_dir_all(path).ok())
}

fn lock(path: &Path) -> Result<File, ClusterError> {
    let name = path.join("lock");
    let file = OpenOptions::new()
        .create(true)
        .truncate(false)
        .write(true)
        .mode(0o600)
        .open(&name)
        .map_err(io_error("creating", &name))?;
    match durable::lock(&file) {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => Err(ClusterError::Locked { path: path.to_owned() }),
        Err(TryLockError::Error(source)) => Err(ClusterError::Io { doing: "locking", path: name, source }),
    }
}

fn read(file: &Path, text: &str) -> Result<ClusterToml, ClusterError> {
    // The format alone first: what a newer one holds besides is not ours to judge.
    let table: toml::Table = text.parse().map_err(|error| unreadable(file, text, &error))?;
    let format = table.get("format").and_then(toml::Value::as_integer).unwrap_or(0);
    let found = u32::try_from(format).unwrap_or(u32::MAX);
    if found > FORMAT {
        return Err(ClusterError::Newer { path: file.to_owned(), found, supported: FORMAT });
    }
    toml::from_str(text).map_err(|error| unreadable(file, text, &error))
}

/// Nobody writes these files by hand.
const RESTORE: &str = "restore the file from a backup";

fn unreadable(path: &Path, text: &str, error: &toml::de::Error) -> ClusterError {
    let (line, why) = describe_toml_error(text, error, |_| None);
    ClusterError::Unreadable { path: path.to_owned(), why: format!("line {line}: {why}; {RESTORE}") }
}

fn write(file: &Path, toml: &impl Serialize) -> io::Result<()> {
    let text = toml::to_string(toml).map_err(io::Error::other)?;
    durable::replace(file, durable::PRIVATE, text.as_bytes())
}
