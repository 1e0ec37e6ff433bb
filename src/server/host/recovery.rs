//! Disaster recovery: creates a new cluster from a backup, or from one surviving node's data.
//!
//! Either source becomes the data directory of a node that has never been started. The new cluster
//! has a new ID, so its nodes and any remaining old nodes reject each other. Nodes restored from
//! the same backup with the same members derive the same ID, so they form one cluster.
//!
//! A survivor cannot know which entries at the end of its log were committed. It keeps all of them,
//! so that it loses no acknowledged write that it has, and then appends a configuration entry that
//! makes it the only member.
//!
//! The source keeps its data, and a node cannot start from an incomplete new directory.

use std::io::Read;
use std::path::{Path, PathBuf};

use bytes::Bytes;

use super::{HaltReason, HostError, external_store, preflight};
use crate::raft::{Configuration, Entry, EntryKind, Epoch, HardState, LogPosition, NodeId, Recovered, SnapshotMeta};
use crate::server::StorageFactory;
pub use crate::storage::backup::Backup;
use crate::storage::fence::FenceRecord;
use crate::storage::fjall::{FjallOptions, FjallStorage};
use crate::storage::founding::{InitialState, NodeDirCopy, create_node_dir, is_created_from, is_unused};
use crate::storage::older_copy::{self, Age};
use crate::storage::side_records;
use crate::storage::{Identity, Loaded, Storage, StorageError};
use crate::transport::cluster_id;
use crate::util::{codec, random};

/// The settings for restoring a node from a backup.
pub(crate) struct RestoreOptions {
    /// Opens the new node's store, unless that is the built-in one.
    pub storage: Option<StorageFactory>,
    pub data_dir: PathBuf,
    pub id: NodeId,
    /// All members of the new cluster.
    pub members: Vec<NodeId>,
    /// The name of the new cluster, or `None` to keep the old name.
    pub cluster: Option<String>,
    /// Whether the new cluster allows faults, even if the old one did not.
    pub chaos: bool,
}

/// Opens a backup file and verifies its entire contents.
pub(crate) fn read_backup(file: &Path) -> Result<Backup, HostError> {
    Ok(Backup::open(file)?)
}

/// Creates a data directory from a backup. Does nothing if an earlier call has already created the
/// same directory.
pub(crate) fn restore(backup: &Backup, options: &RestoreOptions) -> Result<(), HostError> {
    let RestoreOptions { storage, data_dir, id, members, cluster, chaos } = options;
    if !members.contains(id) {
        return Err(HostError::Members(format!(
            "--members does not include {id}: list all members, including this one"
        )));
    }
    let members = Configuration::new(members.iter().copied());
    preflight::check_member_count(members.members().len())?;
    let name = cluster.as_ref().unwrap_or(&backup.label.name);
    let had_chaos = cluster_id::allows_faults(backup.label.cluster);
    if *chaos && !had_chaos && *name == backup.label.name {
        let message = "a copy that allows faults needs a name of its own: add --cluster, as in --cluster staging";
        return Err(HostError::Members(message.to_owned()));
    }
    let base_id = cluster_id::derive(name, &members, *chaos || had_chaos);
    let identity =
        Identity { cluster: cluster_id::successor(base_id, backup.id), node: *id, configuration: members.clone() };
    let origin = format!("backup {:032x}, as {id} of cluster {:032x}\n", backup.id, identity.cluster);
    if is_created_from(data_dir, &origin) || (storage.is_some() && external_store::is_created_for(data_dir, &identity))
    {
        return Ok(());
    }
    check_free(data_dir)?;
    let covers = SnapshotMeta { configuration: members, ..backup.snapshot.clone() };
    let hard_state = HardState { current_term: covers.last.term, voted_for: None };
    let body: Box<dyn Read + Send> = Box::new(backup.body()?);
    let initial = InitialState { origin, hard_state, snapshot: Some((covers, body)), entries: Vec::new() };
    create(storage.as_ref(), data_dir, &identity, initial)
}

fn create(
    storage: Option<&StorageFactory>,
    data_dir: &Path,
    identity: &Identity,
    initial: InitialState,
) -> Result<(), HostError> {
    Ok(match storage {
        Some(factory) => external_store::create(factory, data_dir, identity, initial),
        None => create_node_dir(data_dir, identity, initial, FjallOptions::default()),
    }?)
}

fn check_free(path: &Path) -> Result<(), HostError> {
    preflight::check_data_dir(path)?;
    if is_unused(path) {
        return Ok(());
    }
    Err(HostError::DataDir {
        path: path.to_owned(),
        reason: "is not empty: choose a new directory; nothing was changed".into(),
    })
}

/// A stopped node whose cluster has permanently lost its majority. The node's data directory is not
/// modified, and stays locked until this value is dropped.
pub(crate) struct Survivor {
    data_dir: PathBuf,
    source: Source,
    recovered: Recovered,
    store: Box<dyn Storage>,
    was_removed: bool,
    /// A temporary copy of the data directory, which `store` reads from. This field must come last,
    /// so that `store` is closed before the copy is deleted.
    _copy: Option<NodeDirCopy>,
}

/// Identifies the data from which a cluster is recovered.
struct Source {
    identity: Identity,
    store: u128,
    epoch: Epoch,
}

impl Source {
    fn of(FenceRecord { cluster, node, configuration, store, epoch, .. }: FenceRecord) -> Self {
        Self { identity: Identity { cluster, node, configuration }, store, epoch }
    }

    /// Returns the cluster ID. If `name` is given, the part of the ID that encodes the name is replaced.
    fn renamed(&self, name: Option<&str>) -> u128 {
        name.map_or(self.identity.cluster, |name| cluster_id::with_name(self.identity.cluster, name))
    }

    fn origin(&self, name: Option<&str>) -> String {
        format!("store {:032x} after start {}, in a cluster like {:032x}\n", self.store, self.epoch, self.renamed(name))
    }
}

fn no_node_data(data_dir: &Path) -> HostError {
    let reason = if data_dir.join(external_store::FILE).exists() {
        "belongs to a server with a store of its own: call ServerBuilder::recover() with that store"
    } else {
        "contains no node data: pass the surviving node's directory with --data-dir"
    };
    HostError::DataDir { path: data_dir.to_owned(), reason: reason.into() }
}

/// Checks whether this recovery has already been done, and if so returns the recovered node's ID.
///
/// It counts as done if the directory `to` was created from the current contents of `data_dir`, and
/// no node has run in `to` since.
pub(crate) fn recovered_before(data_dir: &Path, to: &Path, name: Option<&str>) -> Option<NodeId> {
    preflight::fence_record(data_dir)
        .map(Source::of)
        .filter(|source| is_created_from(to, &source.origin(name)))
        .map(|source| source.identity.node)
}

/// Returns whether the node in the data directory belongs to a cluster with this name. The
/// directory stores only a hash of the name.
pub(crate) fn has_cluster_name(data_dir: &Path, name: &str) -> bool {
    preflight::fence_record(data_dir).is_some_and(|record| cluster_id::has_name(record.cluster, name))
}

impl Survivor {
    /// Loads a stopped node's data from `data_dir`. The recovered data will later be written to the
    /// new directory `to`.
    pub(crate) fn open(data_dir: &Path, to: &Path) -> Result<Self, HostError> {
        preflight::check_data_dir(data_dir)?;
        let source = preflight::fence_record(data_dir).map(Source::of).ok_or_else(|| no_node_data(data_dir))?;
        check_free(to)?;
        let copy = NodeDirCopy::new(data_dir, to)?;
        let mut store = Box::new(FjallStorage::open(copy.path(), &source.identity, FjallOptions::default())?);
        let recovered = store.load()?.recovered;
        let was_removed = super::was_removed(data_dir);
        Self { data_dir: to.to_owned(), source, recovered, store, was_removed, _copy: Some(copy) }.checked(data_dir)
    }

    /// Like [`Self::open`], for a store that the embedding program supplies. Only its epoch changes.
    pub(crate) fn open_external(factory: &StorageFactory, data_dir: &Path, to: &Path) -> Result<Self, HostError> {
        let identity = external_store::identity(data_dir).ok_or_else(|| no_node_data(data_dir))?;
        check_free(to)?;
        let mut store = Box::new(external_store::open_own(factory, data_dir, &identity)?);
        let Loaded { mut recovered, store: id, .. } = store.load()?;
        let recorded = match older_copy::classify(&recovered, data_dir)? {
            Age::Current => std::fs::read_to_string(data_dir.join(side_records::QUARANTINE_FILE)).ok(),
            Age::Older(_) => Some("the store is an older copy".to_owned()),
            Age::Returned => None,
        };
        recovered.quarantine = side_records::data_loss(&recovered, data_dir)?.or(recorded).or(recovered.quarantine);
        let source = Source { identity, store: id, epoch: recovered.epoch };
        let was_removed = super::was_removed(data_dir);
        Self { data_dir: to.to_owned(), source, recovered, store, was_removed, _copy: None }.checked(data_dir)
    }

    fn checked(self, data_dir: &Path) -> Result<Self, HostError> {
        match &self.recovered.quarantine {
            Some(message) if self.last() == LogPosition::ZERO => {
                let path = data_dir.display();
                let message =
                    format!("cannot read any state from {path}: {message}; try another node, or restore a backup");
                Err(HostError::Halted { message, reason: HaltReason::Corrupt })
            }
            _ => Ok(self),
        }
    }

    pub(crate) const fn id(&self) -> NodeId {
        self.source.identity.node
    }

    /// Returns the newest cluster configuration in the surviving node's data.
    pub(crate) fn members(&self) -> Configuration {
        self.recovered.configuration(&self.source.identity.configuration)
    }

    /// Returns the position of the surviving node's last log entry, or of its snapshot if that is
    /// newer.
    pub(crate) fn last(&self) -> LogPosition {
        let snapshot = self.recovered.snapshot.as_ref().map(|meta| meta.last);
        let entry = self.recovered.entries.last().map(Entry::position);
        entry.max(snapshot).unwrap_or_default()
    }

    /// Returns a warning for each reason why the survivor may be missing writes.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let removed = || "it was removed from its cluster, and is missing all later writes".to_owned();
        let damaged = |reason: &String| format!("its log was damaged ({reason}), and only a part of it is left");
        self.recovered.quarantine.iter().map(damaged).chain(self.was_removed.then(removed)).collect()
    }

    /// Creates a data directory with the surviving node's state. The node becomes the only member
    /// of a new cluster. That cluster takes the old cluster's name unless `name` is given.
    pub(crate) fn create_cluster(self, name: Option<&str>, storage: Option<&StorageFactory>) -> Result<(), HostError> {
        let id = self.id();
        let members = self.members();
        let last = self.last();
        if members.members().is_empty() {
            let message = format!("{id} has never been a member of its cluster, so there is nothing to recover");
            return Err(HostError::Members(message));
        }
        // Locals are dropped in reverse order. Bind `_copy` first, so that the temporary copy of
        // the data directory outlives `store`.
        let Self { _copy, data_dir, source, recovered, store, was_removed: _ } = self;
        let Recovered { hard_state, snapshot, mut entries, .. } = recovered;
        let covered = snapshot.as_ref().map(|meta| (meta.last.index, meta.chain, meta.proposed_at_us));
        entries.retain(|entry| covered.is_none_or(|(index, ..)| entry.index > index));
        let (chain, proposed_at_us) = match (entries.last(), covered) {
            (Some(entry), _) => (entry.chain, entry.proposed_at_us),
            (None, Some((_, chain, proposed_at_us))) => (chain, proposed_at_us),
            (None, None) => Default::default(),
        };
        let index = last.index.next();
        let term = hard_state.current_term.max(last.term).next();
        let configuration =
            codec::encode(&members.only(id).at(index)).map_err(|error| HostError::Members(error.to_string()))?;
        let position = LogPosition { index, term };
        entries.push(Entry::chained(
            chain,
            position,
            EntryKind::Configuration,
            proposed_at_us,
            Bytes::from(configuration),
        ));

        // A user's store cannot be deleted after an interrupted attempt, so the next must arrive at the same ID.
        let unique = if storage.is_some() {
            source.store ^ entries.last().map_or(0, |entry| entry.chain.0)
        } else {
            random::id()
        };
        let identity = Identity {
            cluster: cluster_id::successor(source.renamed(name), unique),
            node: id,
            configuration: Configuration::new([id]),
        };
        let with_body = |meta: SnapshotMeta| Ok::<_, StorageError>((meta.clone(), store.snapshots().open(&meta)?));
        let snapshot = snapshot.map(with_body).transpose()?;
        let hard_state = HardState { current_term: term, voted_for: None };
        create(
            storage,
            &data_dir,
            &identity,
            InitialState { origin: source.origin(name), hard_state, snapshot, entries },
        )
    }
}
