//! Creates, validates and locks the data directory of a local cluster.
//!
//! Each node has a subdirectory. `cluster.toml` is written before any node is initialized, and
//! again once all have been. A directory that contains unrelated files, is in use, or belongs to a
//! different cluster is rejected before any data is written.
//!
//! A node is initialized only once, because a wiped or rolled-back node has forgotten its votes.
//! The `peers` file records each node's store to detect this. If `peers` is lost, `cluster.toml`
//! still records which nodes had a store.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use serde::{Deserialize, Serialize};

use super::Disks;
use super::kept::{self, AttachHint};
use crate::model::StoredFile;
use crate::raft::{Epoch, Incarnation, NodeId};
use crate::session::ClusterError;
use crate::storage::fjall::{FjallStorage, Former, node_dir};
use crate::storage::peer_stores::{PeerStore, PeerStores};
use crate::storage::{Identity, StorageError, damage};
use crate::util::input;
use crate::util::settings::describe_toml_error;
use crate::util::text::sanitize_str;
use crate::util::{durable, random, sync};

/// The format of `cluster.toml` that is written, and the newest one that can be read.
const FORMAT: u32 = 1;

/// The bit of the cluster ID that allows fault injection. It is always set, because local clusters
/// are meant for experiments.
const FAULTS_ALLOWED: u128 = 1;

/// The name prefix of temporary data directories.
const TEMP_DIR_PREFIX: &str = "raft-tui-";

/// The file that marks a directory as temporary. It holds the directory's name, so that it does not
/// mark a copy too.
const TEMPORARY_MARK: &str = "temporary";

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct ClusterToml {
    format: u32,
    /// A random 128-bit number in hexadecimal.
    cluster_id: String,
    nodes: u64,
    /// The IDs of the initialized nodes. These nodes must not start with an empty store.
    #[serde(default)]
    made: Vec<u64>,
}

/// The path and contents of `cluster.toml`.
#[derive(Debug)]
struct ClusterFile {
    path: PathBuf,
    toml: Mutex<ClusterToml>,
}

impl ClusterFile {
    fn is_initialized(&self, node: NodeId) -> bool {
        sync::lock(&self.toml).made.contains(&node.0)
    }

    /// Records in `cluster.toml` that `nodes` have created their stores. Does nothing unless
    /// `nodes` includes all initial nodes, so that a new cluster updates the file only once.
    fn mark_initialized(&self, nodes: &[NodeId]) -> io::Result<()> {
        let mut toml = sync::lock(&self.toml);
        let is_complete = (1..=toml.nodes).all(|first| nodes.contains(&NodeId(first)));
        if !is_complete || nodes.iter().all(|node| toml.made.contains(&node.0)) {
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

/// The contents of `ports.toml`: the loopback ports of the node processes, ordered by node ID.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Ports {
    /// Whether all of the cluster's original nodes have created their stores. From then on, none of
    /// them may start with an empty store.
    pub(super) bootstrapped: bool,
    pub(super) peer: Vec<u16>,
    pub(super) control: Vec<u16>,
}

impl Ports {
    fn read(data_dir: &Path) -> Result<Option<Self>, ClusterError> {
        let path = data_dir.join("ports.toml");
        match input::read_text(&path, input::SETTINGS) {
            Ok(text) => toml::from_str(&text).map(Some).map_err(|error| unreadable(&path, &text, &error)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(source) => Err(ClusterError::Io { doing: "reading", path, source }),
        }
    }
}

#[derive(Debug)]
pub(crate) struct DataDir {
    pub path: PathBuf,
    /// The random cluster ID, which is recorded in every node's store.
    pub cluster_id: u128,
    file: Arc<ClusterFile>,
    /// The identities of the stores that in-process nodes have opened.
    stores: Arc<PeerStores>,
    /// The initial number of nodes.
    nodes: u64,
    /// Whether the initial nodes were bootstrapped as child processes.
    had_processes: bool,
    /// The lock file, held while the directory is in use.
    _lock: File,
    /// Deletes a temporary data directory when dropped.
    temporary: Option<tempfile::TempDir>,
}

impl DataDir {
    /// Opens or creates the data directory of a cluster. Returns `None` for an in-memory cluster.
    pub(crate) fn open(disks: &Disks, nodes: u64) -> Result<Option<Self>, ClusterError> {
        let Some(opened) = Self::open_beside_nodes(disks, nodes)? else { return Ok(None) };
        let ports = opened.ports()?.unwrap_or_default();
        let running = kept::running_nodes(&opened.path, &ports);
        if running.is_empty() {
            return Ok(Some(opened));
        }
        let commands = AttachHint::of_running(&opened.path, &ports, &running).to_string().replace('\n', "; ");
        Err(ClusterError::StillRunning { path: opened.path.clone(), commands })
    }

    /// Like [`Self::open`], but allows nodes that an earlier console has left running.
    pub(super) fn open_beside_nodes(disks: &Disks, nodes: u64) -> Result<Option<Self>, ClusterError> {
        match disks {
            Disks::Memory => Ok(None),
            Disks::Directory(path) => Self::open_at(path.clone(), nodes, None).map(Some),
            Disks::Temporary | Disks::Disposable => {
                // Stale temporary directories are removed in the background, ignoring errors.
                let temporary = durable::temp_dir();
                let made = tempfile::Builder::new().prefix(TEMP_DIR_PREFIX).tempdir_in(&temporary);
                let made = made.map_err(io_error("creating a temporary directory in", &temporary))?;
                if *disks == Disks::Disposable {
                    durable::make_disposable(&made);
                }
                std::thread::spawn(move || remove_stale_temp_dirs(&temporary));
                Self::open_at(made.path().to_owned(), nodes, Some(made)).map(Some)
            }
        }
    }

    /// Returns the nodes that joined after the cluster was created, based on their subdirectories.
    /// `nodes` is the initial cluster size.
    pub(super) fn added(&self, nodes: u64) -> Vec<NodeId> {
        let entries = fs::read_dir(&self.path).into_iter().flatten().flatten();
        let id = |entry: fs::DirEntry| entry.file_name().to_str()?.strip_prefix("node-")?.parse().ok().map(NodeId);
        let mut added: Vec<_> = entries.filter_map(id).filter(|id| id.0 > nodes).collect();
        added.sort_unstable();
        added
    }

    /// Returns the path for display, with a note if the directory is temporary.
    pub(crate) fn display_path(&self) -> String {
        let path = self.path.display();
        if self.temporary.is_some() { format!("{path} (removed on exit)") } else { path.to_string() }
    }

    /// Returns the saved ports, if the cluster has ever run as child processes.
    pub(super) fn ports(&self) -> Result<Option<Ports>, ClusterError> {
        Ports::read(&self.path)
    }

    /// Returns what is known about a node's previous store. A node that has lost its store must not
    /// start afresh, because it has forgotten its votes.
    pub(super) fn former(&self, node: NodeId) -> Option<Former> {
        let known = self.stores.get(node).map(|known| Former {
            store: Some(known.store),
            epoch: known.incarnation.map_or_default(|incarnation| incarnation.epoch),
        });
        let was_initialized = || self.file.is_initialized(node) || (self.had_processes && node.0 <= self.nodes);
        known.or_else(|| was_initialized().then_some(Former { store: None, epoch: Epoch::ZERO }))
    }

    /// Corrupts a file of a stopped node, and returns a description of the damage.
    pub(super) fn flip_byte(&self, node: NodeId, file: StoredFile) -> Result<String, String> {
        let dir = node_dir(&self.path, node);
        match file {
            StoredFile::Log => damage::flip_log_byte(&dir),
            StoredFile::Snapshot => damage::flip_snapshot_byte(&dir),
        }
    }

    /// Returns a function that opens an in-process node's store and records its identity.
    pub(super) fn store(
        &self,
        identity: Identity,
    ) -> impl FnOnce() -> Result<FjallStorage, StorageError> + Send + use<> {
        let former = self.former(identity.node);
        let dir = node_dir(&self.path, identity.node);
        let file = Arc::clone(&self.file);
        let stores = Arc::clone(&self.stores);
        move || {
            let storage = FjallStorage::open_for_node(&dir, &identity, former)?;
            let (store, epoch) = storage.store();
            // Only this process starts the node, so `epoch` alone detects a store that was replaced
            // by an older copy. `boot` can stay 0.
            let record = PeerStore { store, control: String::new(), incarnation: Some(Incarnation { epoch, boot: 0 }) };
            stores.remember(identity.node, &record)?;
            let made: Vec<_> = stores.list().into_iter().map(|(node, _)| node).collect();
            let result = file.mark_initialized(&made);
            result.map_err(|source| StorageError::Io { doing: "writing", path: file.path.clone(), source })?;
            Ok(storage)
        }
    }

    /// Writes `ports.toml`. If `ports.bootstrapped` is set, also marks the cluster's original nodes
    /// as initialized.
    pub(super) fn save_ports(&self, ports: &Ports) -> Result<(), ClusterError> {
        let path = self.path.join("ports.toml");
        write(&path, ports).map_err(io_error("writing", &path))?;
        if !ports.bootstrapped {
            return Ok(());
        }
        let first: Vec<_> = (1..=self.nodes).map(NodeId).collect();
        self.file.mark_initialized(&first).map_err(io_error("writing", &self.file.path))
    }

    fn open_at(path: PathBuf, nodes: u64, temporary: Option<tempfile::TempDir>) -> Result<Self, ClusterError> {
        let file = path.join("cluster.toml");
        let existed = path.symlink_metadata().is_ok();
        if existed {
            check_existing(&path, &file)?;
        } else {
            durable::create_dir_all(&path).map_err(|source| ClusterError::Create { path: path.clone(), source })?;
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
        mark_if_temporary(&path, temporary.is_some()).map_err(io_error("marking", &path))?;
        if toml.nodes != nodes {
            return Err(ClusterError::NodeCountMismatch { path, found: toml.nodes, wanted: nodes });
        }
        let cluster_id = u128::from_str_radix(&toml.cluster_id, 16).map_err(|_| ClusterError::Unreadable {
            path: file.clone(),
            reason: format!(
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

/// Checks that an existing directory is empty or contains a cluster, and is not world-writable.
fn check_existing(path: &Path, file: &Path) -> Result<(), ClusterError> {
    let entries = fs::read_dir(path).map_err(io_error("reading", path))?;
    let foreign = entries.flatten().any(|entry| {
        let name = entry.file_name();
        name != "lock" && !durable::is_system_entry(&name)
    });
    if foreign && !file.exists() {
        return Err(ClusterError::NotAClusterDir { path: path.to_owned() });
    }
    if fs::metadata(path).map_err(io_error("looking at", path))?.mode() & 0o002 != 0 {
        return Err(ClusterError::WorldWritable { path: path.to_owned() });
    }
    Ok(())
}

/// Marks a temporary directory as such. One that the user has named is kept, even if it began as one.
fn mark_if_temporary(path: &Path, is_temporary: bool) -> io::Result<()> {
    let mark = path.join(TEMPORARY_MARK);
    if is_temporary {
        fs::write(mark, path.file_name().unwrap_or_default().as_encoded_bytes())
    } else if path.canonicalize().is_ok_and(|path| is_marked_temporary(&path)) {
        fs::remove_file(mark)
    } else {
        Ok(())
    }
}

fn is_marked_temporary(path: &Path) -> bool {
    let name = input::read_text(&path.join(TEMPORARY_MARK), input::SETTINGS);
    name.is_ok_and(|name| path.file_name() == Some(name.as_ref()))
}

/// Removes the temporary directories left behind by killed consoles. Only unlocked directories of
/// the current user are removed.
fn remove_stale_temp_dirs(temporary: &Path) -> Option<()> {
    for entry in fs::read_dir(temporary).ok()?.flatten() {
        let has_prefix = entry.file_name().to_string_lossy().starts_with(TEMP_DIR_PREFIX);
        let is_ours =
            entry.metadata().is_ok_and(|meta| meta.is_dir() && meta.uid() == rustix::process::geteuid().as_raw());
        // A directory that another process is still setting up is safe from removal, because that
        // process takes the lock before it writes the mark.
        if has_prefix && is_ours && is_marked_temporary(&entry.path()) {
            remove_if_unlocked(&entry.path());
        }
    }
    Some(())
}

/// Returns the id of the cluster in a directory, if it holds one.
pub(super) fn cluster_id(path: &Path) -> Option<u128> {
    let file = path.join("cluster.toml");
    let toml = read(&file, &input::read_text(&file, input::SETTINGS).ok()?).ok()?;
    u128::from_str_radix(&toml.cluster_id, 16).ok()
}

fn remove_if_unlocked(path: &Path) -> Option<()> {
    let inside = fs::read_dir(path).ok()?.flatten().map(|entry| entry.path().join("lock"));
    let locks = std::iter::once(path.join("lock")).chain(inside.filter(|lock| lock.exists()));
    // Check the nodes' locks too, because node processes can briefly outlive their parent.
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
        .map_err(|source| ClusterError::Create { path: name.clone(), source })?;
    match durable::lock(&file) {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => Err(ClusterError::Locked { path: path.to_owned() }),
        Err(TryLockError::Error(source)) => Err(ClusterError::Io { doing: "locking", path: name, source }),
    }
}

fn read(file: &Path, text: &str) -> Result<ClusterToml, ClusterError> {
    // Check the format version first, because a newer format may contain unknown fields.
    let table: toml::Table = text.parse().map_err(|error| unreadable(file, text, &error))?;
    let format = table.get("format").and_then(toml::Value::as_integer).unwrap_or(0);
    let found = u32::try_from(format).unwrap_or(u32::MAX);
    if found > FORMAT {
        return Err(ClusterError::NewerFormat { path: file.to_owned(), found, supported: FORMAT });
    }
    toml::from_str(text).map_err(|error| unreadable(file, text, &error))
}

/// The advice for a damaged cluster file, which is not meant to be edited by hand.
const RESTORE: &str = "restore the file from a backup";

fn unreadable(path: &Path, text: &str, error: &toml::de::Error) -> ClusterError {
    let (line, reason) = describe_toml_error(text, error, |_| None);
    ClusterError::Unreadable { path: path.to_owned(), reason: format!("line {line}: {reason}; {RESTORE}") }
}

fn write(file: &Path, toml: &impl Serialize) -> io::Result<()> {
    let text = toml::to_string(toml).map_err(io::Error::other)?;
    durable::replace(file, durable::PRIVATE, text.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_marked_and_unused_directory_is_removed() {
        let root = tempfile::tempdir().unwrap();
        let path = |name: &str| root.path().join(format!("{TEMP_DIR_PREFIX}{name}"));
        let leave_behind = |name: &str| {
            drop(DataDir::open_at(path(name), 3, None).unwrap());
            mark_if_temporary(&path(name), true).unwrap();
        };
        drop(DataDir::open_at(path("kept"), 3, None).unwrap());
        for name in ["stale", "adopted", "moved", "locked"] {
            leave_behind(name);
        }
        drop(DataDir::open_at(path("adopted"), 3, None).unwrap());
        fs::rename(path("moved"), path("renamed")).unwrap();
        let _running = lock(&path("locked")).unwrap();

        // A child that another test is starting may hold a copy of a lock for a moment.
        for name in ["stale", "kept", "adopted", "renamed"] {
            lock(&path(name)).unwrap().unlock().unwrap();
        }
        remove_stale_temp_dirs(root.path());
        assert!(!path("stale").exists());
        for name in ["kept", "adopted", "renamed", "locked"] {
            assert!(path(name).join("cluster.toml").exists(), "{name}");
        }
    }
}
