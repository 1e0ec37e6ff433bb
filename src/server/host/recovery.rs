//! Disaster recovery: creates a new cluster from a backup, or from one surviving node's data.
//!
//! Either source becomes the data directory of a node that has never been started. The new cluster
//! has a new ID, so its nodes and any remaining old nodes reject each other. Nodes restored from
//! the same backup with the same members derive the same ID, so they form one cluster. Each records
//! its ancestry, which keeps old members that find it from serving (`transport/tcp/standing/mod.rs`).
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
use crate::model::lineage::{Ancestry, Lineage};
use crate::model::{Advice, Setting, message};
use crate::raft::{Configuration, Entry, EntryKind, HardState, LogPosition, NodeId, SnapshotMeta};
use crate::server::StorageFactory;
pub use crate::storage::backup::Backup;
use crate::storage::fjall::FjallOptions;
use crate::storage::founding::{InitialState, Scratch, create_node_dir, is_created_from, is_unused};
use crate::storage::older_copy::{self, Age};
use crate::storage::remains::{self, KeptSnapshot, NoRemains, Remains};
use crate::storage::side_records;
use crate::storage::snapshots::is_snapshot_file;
use crate::storage::{DirectoryLock, Identity, Loaded, Storage, StorageError, holds_a_store, lock_for_reading};
use crate::transport::cluster_id;
use crate::transport::tcp::successors::{self, Successors};
use crate::util::units::counted;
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
    let opened = Backup::open(file);
    if matches!(opened, Err(StorageError::Corrupt { .. })) && is_snapshot_file(file) {
        let file = file.display();
        let message =
            format!("{file} is a node's snapshot, not a backup: run `raft-tui recover` on that node's data directory");
        return Err(HostError::Halted { message: message.into(), reason: HaltReason::Corrupt });
    }
    Ok(opened?)
}

/// Creates a data directory from a backup. Does nothing if an earlier call has already created the
/// same directory.
pub(crate) fn restore(backup: &Backup, options: &RestoreOptions) -> Result<(), HostError> {
    let RestoreOptions { storage, data_dir, id, members, cluster, chaos } = options;
    if !members.contains(id) {
        let message = message![Setting::Members, " does not include {id}: list all members, including this one"];
        return Err(HostError::Members(message));
    }
    let members = Configuration::new(members.iter().copied());
    preflight::check_member_count(members.members().len())?;
    let name = cluster.as_ref().unwrap_or(&backup.label.name);
    let had_chaos = cluster_id::allows_faults(backup.label.cluster);
    if *chaos && !had_chaos && *name == backup.label.name {
        let message = message![
            "a copy that allows faults needs a name of its own: set ",
            Setting::Cluster,
            " to one, such as staging"
        ];
        return Err(HostError::Members(message));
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

    let source = Lineage { cluster: backup.label.cluster, ancestry: backup.ancestry.clone() };
    let is_copy_for_drills = *chaos && *name != backup.label.name;
    let ancestry = Ancestry {
        created_at_us: now_but_after(backup.label.taken_at_s.saturating_mul(1_000_000)),
        ancestors: if is_copy_for_drills { Vec::new() } else { source.as_ancestors(backup.snapshot.last) },
        has_had_leader: members.voters().len() == 1,
    };

    let covers = SnapshotMeta { configuration: members, ..backup.snapshot.clone() };
    let hard_state = HardState { current_term: covers.last.term, voted_for: None };
    let body: Box<dyn Read + Send> = Box::new(backup.body()?);
    let initial = InitialState { origin, ancestry, hard_state, snapshot: Some((covers, body)), entries: Vec::new() };
    create(storage.as_ref(), data_dir, &identity, initial)
}

/// Returns the time, but a later one than `past_us`, in case this machine's clock is behind.
fn now_but_after(past_us: u64) -> u64 {
    successors::unix_us().max(past_us.saturating_add(1))
}

fn read_text(data_dir: &Path, name: &str) -> Option<String> {
    std::fs::read_to_string(data_dir.join(name)).ok()
}

/// Returns a warning if the node in the data directory has given way to a successor.
pub(crate) fn succession_warning(data_dir: &Path) -> Option<String> {
    let sighting = Successors::read(|name| read_text(data_dir, name)).sighting()?;
    let address = sighting.address;
    Some(format!("its cluster was restored or recovered as the one at {address}, whose writes it is missing"))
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
    from: PathBuf,
    to: PathBuf,
    remains: Remains,
    _lock: Option<DirectoryLock>,
    /// The embedding program's store, from which the snapshot is read.
    _store: Option<Box<dyn Storage>>,
}

/// Describes the present contents of `data_dir`, and the name of the cluster that is recovered from it.
fn origin(data_dir: &Path, name: Option<&str>) -> String {
    let cluster = preflight::fence_record(data_dir).map_or(0, |record| record.cluster);
    format!("files {:032x}, in a cluster like {:032x}\n", remains::fingerprint(data_dir).0, renamed(cluster, name))
}

/// Returns the cluster ID. If `name` is given, the part of the ID that encodes the name is replaced.
fn renamed(cluster: u128, name: Option<&str>) -> u128 {
    name.map_or(cluster, |name| cluster_id::with_name(cluster, name))
}

fn no_node_data(data_dir: &Path) -> HostError {
    let reason = if data_dir.join(external_store::FILE).exists() {
        "belongs to a server with a store of its own: call ServerBuilder::recover() with that store".into()
    } else {
        message!["contains no node data: pass the surviving node's directory with ", Setting::DataDir]
    };
    HostError::DataDir { path: data_dir.to_owned(), reason }
}

fn no_state(data_dir: &Path, warnings: &[String]) -> HostError {
    let path = data_dir.display();
    let reasons = warnings.join("; ");
    let message = format!("cannot read any state from {path}: {reasons}; try another node, or restore a backup");
    HostError::Halted { message: message.into(), reason: HaltReason::Corrupt }
}

fn explain(error: NoRemains, data_dir: &Path) -> HostError {
    match error {
        NoRemains::NoOwner(warnings) => no_state(data_dir, &warnings),
        NoRemains::Contradiction { one, other, why } => {
            let problem = format!(
                "{} and {} do not belong together: {why}. Move what was copied here from elsewhere out of {}",
                one.display(),
                other.display(),
                data_dir.display()
            );
            let message = message!["{problem}, and ", Advice::Repeat, "; nothing was changed"];
            HostError::Halted { message, reason: HaltReason::WrongStore }
        }
        NoRemains::Failed(error) => error.into(),
    }
}

/// Checks whether this recovery has already been done, and if so returns the recovered node's ID.
///
/// It counts as done if the directory `to` was created from the current contents of `data_dir`, and
/// no node has run in `to` since.
pub(crate) fn recovered_before(data_dir: &Path, to: &Path, name: Option<&str>) -> Option<NodeId> {
    if !is_created_from(to, &origin(data_dir, name)) {
        return None;
    }
    preflight::fence_record(to).map(|record| record.node)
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
        let lock = lock_for_reading(data_dir)?;
        if !holds_a_store(data_dir) {
            return Err(no_node_data(data_dir));
        }
        check_free(to)?;
        let scratch = Scratch::new(to)?;
        let remains = Remains::read(data_dir, scratch.path()).map_err(|error| explain(error, data_dir))?;
        Self { from: data_dir.to_owned(), to: to.to_owned(), remains, _lock: lock, _store: None }.checked()
    }

    /// Like [`Self::open`], for a store that the embedding program supplies. Only its epoch changes.
    pub(crate) fn open_external(factory: &StorageFactory, data_dir: &Path, to: &Path) -> Result<Self, HostError> {
        let identity = external_store::identity(data_dir).ok_or_else(|| no_node_data(data_dir))?;
        check_free(to)?;
        let mut store = Box::new(external_store::open_own(factory, data_dir, &identity)?);
        let Loaded { recovered, store: id, .. } = store.load()?;
        let recorded = match older_copy::classify(&recovered, data_dir)? {
            Age::Current => std::fs::read_to_string(data_dir.join(side_records::QUARANTINE_FILE)).ok(),
            Age::Older(_) => Some("the store is an older copy".to_owned()),
            Age::Returned => None,
        };
        let damage = side_records::data_loss(&recovered, data_dir)?.or(recorded).or(recovered.quarantine);
        let mut entries = recovered.entries;
        let mut snapshot = None;
        if let Some(meta) = recovered.snapshot {
            entries.retain(|entry| entry.index > meta.last.index);
            snapshot = Some(KeptSnapshot { body: store.snapshots().open(&meta)?, meta, path: data_dir.to_owned() });
        }
        let warnings = damage.iter().map(|reason| remains::quarantine_warning(reason)).collect();
        let term = recovered.hard_state.current_term;
        let remains = Remains { identity, store: id, term, snapshot, entries, warnings };
        Self { from: data_dir.to_owned(), to: to.to_owned(), remains, _lock: None, _store: Some(store) }.checked()
    }

    fn checked(self) -> Result<Self, HostError> {
        if self.last() == LogPosition::ZERO && !self.remains.warnings.is_empty() {
            return Err(no_state(&self.from, &self.remains.warnings));
        }
        Ok(self)
    }

    pub(crate) const fn id(&self) -> NodeId {
        self.remains.identity.node
    }

    /// Returns the newest cluster configuration in the surviving node's data.
    pub(crate) fn members(&self) -> Configuration {
        let Remains { identity, snapshot, entries, .. } = &self.remains;
        let first = snapshot.as_ref().map_or(&identity.configuration, |snapshot| &snapshot.meta.configuration);
        entries.iter().rev().find_map(Configuration::of).unwrap_or_else(|| first.clone())
    }

    /// Returns the position of the surviving node's last log entry, or of its snapshot if that is
    /// newer.
    pub(crate) fn last(&self) -> LogPosition {
        self.remains.last()
    }

    /// Describes what the new cluster will start with.
    pub(crate) fn kept(&self) -> String {
        let entries = counted(self.remains.entries.len(), "entry", "entries");
        match &self.remains.snapshot {
            Some(KeptSnapshot { meta, path, .. }) => {
                format!("the snapshot up to entry {} in {}, and {entries} after it", meta.last, path.display())
            }
            None => format!("{entries}, from the start of the log"),
        }
    }

    /// Returns a warning for each reason why the survivor may be missing writes.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let mut warnings = self.remains.warnings.clone();
        if super::was_removed(&self.from) {
            warnings.push("it was removed from its cluster, and is missing all later writes".to_owned());
        }
        warnings.extend(succession_warning(&self.from));
        warnings
    }

    /// Creates a data directory with the surviving node's state. The node becomes the only member
    /// of a new cluster. That cluster takes the old cluster's name unless `name` is given.
    pub(crate) fn create_cluster(self, name: Option<&str>, storage: Option<&StorageFactory>) -> Result<(), HostError> {
        let id = self.id();
        let members = self.members();
        let last = self.last();
        if members.members().is_empty() {
            let message = format!("{id} has never been a member of its cluster, so there is nothing to recover");
            return Err(HostError::Members(message.into()));
        }
        let Remains { identity, store, term, snapshot, mut entries, .. } = self.remains;
        let (chain, proposed_at_us) = match (entries.last(), &snapshot) {
            (Some(entry), _) => (entry.chain, entry.proposed_at_us),
            (None, Some(snapshot)) => (snapshot.meta.chain, snapshot.meta.proposed_at_us),
            (None, None) => Default::default(),
        };
        let index = last.index.next();
        let term = term.max(last.term).next();
        let configuration =
            codec::encode(&members.only(id).at(index)).map_err(|error| HostError::Members(error.to_string().into()))?;
        let position = LogPosition { index, term };
        let entry =
            Entry::chained(chain, position, EntryKind::Configuration, proposed_at_us, Bytes::from(configuration));

        // A user's store cannot be deleted after an interrupted attempt, so the next must arrive at the same ID.
        let unique = if storage.is_some() { store ^ entry.chain.0 } else { random::id() };
        entries.push(entry);

        // The new cluster comes after every one that the survivor has met.
        let read = |name: &str| read_text(&self.from, name);
        let source = Lineage { cluster: identity.cluster, ancestry: Ancestry::read(read) };
        let latest_us = source.ancestry.created_at_us.max(Successors::read(read).latest_us());
        let ancestors = source.as_ancestors(last);
        let ancestry = Ancestry { created_at_us: now_but_after(latest_us), ancestors, has_had_leader: true };

        let identity = Identity {
            cluster: cluster_id::successor(renamed(identity.cluster, name), unique),
            node: id,
            configuration: Configuration::new([id]),
        };
        let snapshot = snapshot.map(|snapshot| (snapshot.meta, snapshot.body));
        let hard_state = HardState { current_term: term, voted_for: None };
        let initial = InitialState { origin: origin(&self.from, name), ancestry, hard_state, snapshot, entries };
        create(storage, &self.to, &identity, initial)
    }
}
