//! New clusters from what is left of old ones: a backup, or the folder of one survivor.
//!
//! Each becomes the folder of a node that has never been started. Its cluster has a new id, so the nodes of the old one and
//! those of the new one refuse each other, whatever still runs. All nodes that are restored from copies of one backup with the
//! same members make the same id, and so find each other.
//!
//! A survivor cannot know which entries at the end of its log were committed, so it keeps all of them: whatever it has that was
//! acknowledged stays. Then comes an entry that makes it the only member.
//!
//! Kept true: what there was stays where it is; a new folder is complete or is not started.
//! Not here: the backup (`storage/backup.rs`), how a folder is made (`storage/founding.rs`).

use std::io::Read;
use std::path::{Path, PathBuf};

use bytes::Bytes;

use super::{HostError, Trouble, preflight};
use crate::raft::{Configuration, Entry, EntryKind, HardState, LogPosition, NodeId, Recovered, SnapshotMeta};
pub use crate::storage::backup::Backup;
use crate::storage::fence::FenceRecord;
use crate::storage::fjall::{FjallOptions, FjallStorage};
use crate::storage::founding::{FolderCopy, InitialState, found, is_founded, is_free};
use crate::storage::{Identity, Storage as _, StorageError};
use crate::transport::cluster_id;
use crate::util::{codec, random};

/// A node to be made of a backup.
#[derive(Clone, Debug)]
pub struct Restoration {
    pub data_dir: PathBuf,
    pub id: NodeId,
    /// All members of the new cluster.
    pub members: Vec<NodeId>,
    /// Name of the new cluster; `None`: that of the old one.
    pub cluster: Option<String>,
}

/// Reads a backup and checks all of it.
pub fn read_backup(file: &Path) -> Result<Backup, HostError> {
    Ok(Backup::open(file)?)
}

/// Creates a data directory from this backup, unless an earlier call has already created the same one.
pub fn restore(backup: &Backup, wanted: &Restoration) -> Result<(), HostError> {
    let Restoration { data_dir, id, members, cluster } = wanted;
    if !members.contains(id) {
        return Err(HostError::Members(format!(
            "--members does not include {id}: list all members, including this one"
        )));
    }
    let members = Configuration::new(members.iter().copied());
    preflight::check_member_count(members.members().len())?;
    let name = cluster.as_ref().unwrap_or(&backup.label.name);
    let like = cluster_id::of(name, &members, cluster_id::allows_faults(backup.label.cluster));
    let identity =
        Identity { cluster: cluster_id::successor(like, backup.id), node: *id, configuration: members.clone() };
    let origin = format!("backup {:032x}, as {id} of cluster {:032x}\n", backup.id, identity.cluster);
    if is_founded(data_dir, &origin) {
        return Ok(());
    }
    check_free(data_dir)?;
    let covers = SnapshotMeta { configuration: members, ..backup.covers.clone() };
    let hard_state = HardState { current_term: covers.last.term, voted_for: None };
    let body: Box<dyn Read + Send> = Box::new(backup.body()?);
    let initial = InitialState { origin, hard_state, snapshot: Some((covers, body)), entries: Vec::new() };
    Ok(found(data_dir, &identity, initial, FjallOptions::default())?)
}

fn check_free(path: &Path) -> Result<(), HostError> {
    preflight::check_folder(path)?;
    if is_free(path) {
        return Ok(());
    }
    Err(HostError::Folder {
        path: path.to_owned(),
        why: "is not empty: choose a new directory; nothing was changed".into(),
    })
}

/// A node whose cluster has lost its majority, for good. Its folder stays locked until this is dropped, and is not changed.
pub struct Survivor {
    data_dir: PathBuf,
    record: FenceRecord,
    recovered: Recovered,
    store: FjallStorage,
    was_removed: bool,
    /// What is read; after the store, which is closed first.
    _copy: FolderCopy,
}

/// The id of the survivor's cluster, with the name changed if another one is wanted.
fn renamed(record: &FenceRecord, name: Option<&str>) -> u128 {
    name.map_or(record.cluster, |name| cluster_id::with_name(record.cluster, name))
}

fn origin(record: &FenceRecord, name: Option<&str>) -> String {
    format!(
        "store {:032x} after start {}, in a cluster like {:032x}\n",
        record.store,
        record.epoch,
        renamed(record, name)
    )
}

/// The survivor's id, if the directory `to` has been recovered from it in its present state and has not been started.
#[must_use]
pub fn recovered_before(data_dir: &Path, to: &Path, name: Option<&str>) -> Option<NodeId> {
    preflight::record(data_dir).filter(|record| is_founded(to, &origin(record, name))).map(|record| record.node)
}

/// Whether the node in this directory belongs to a cluster of this name. Directories store only a hash of the name.
#[must_use]
pub fn has_cluster_name(data_dir: &Path, name: &str) -> bool {
    preflight::record(data_dir).is_some_and(|record| cluster_id::has_name(record.cluster, name))
}

impl Survivor {
    /// Reads the folder of a node that does not run. Its new folder will be `to`.
    pub fn open(data_dir: &Path, to: &Path) -> Result<Self, HostError> {
        preflight::check_folder(data_dir)?;
        let record = preflight::record(data_dir).ok_or_else(|| HostError::Folder {
            path: data_dir.to_owned(),
            why: "contains no node data: pass the surviving node's directory with --data-dir".into(),
        })?;
        check_free(to)?;
        let copy = FolderCopy::new(data_dir, to)?;
        let FenceRecord { cluster, node, configuration, .. } = record.clone();
        let mut store =
            FjallStorage::open(copy.path(), &Identity { cluster, node, configuration }, FjallOptions::default())?;
        let recovered = store.load()?.recovered;
        let was_removed = super::was_removed(data_dir);
        let survivor = Self { data_dir: to.to_owned(), record, recovered, store, was_removed, _copy: copy };
        match &survivor.recovered.quarantine {
            Some(why) if survivor.last() == LogPosition::ZERO => {
                let path = data_dir.display();
                let why = format!("cannot read any state from {path}: {why}; try another node, or restore a backup");
                Err(HostError::Halted { why, trouble: Trouble::Corrupt })
            }
            _ => Ok(survivor),
        }
    }

    #[must_use]
    pub const fn id(&self) -> NodeId {
        self.record.node
    }

    /// The members of its cluster, as far as it knows.
    #[must_use]
    pub fn members(&self) -> Configuration {
        self.recovered.configuration(&self.record.configuration)
    }

    /// The last entry that it has.
    #[must_use]
    pub fn last(&self) -> LogPosition {
        let snapshot = self.recovered.snapshot.as_ref().map(|meta| meta.last);
        let entry = self.recovered.entries.last().map(Entry::position);
        entry.max(snapshot).unwrap_or_default()
    }

    /// Why it may lack even what it had once, a sentence each.
    #[must_use]
    pub fn doubts(&self) -> Vec<String> {
        let removed = || "it was removed from its cluster, and is missing all later writes".to_owned();
        let damaged = |why: &String| format!("its log was damaged ({why}), and only a part of it is left");
        self.recovered.quarantine.iter().map(damaged).chain(self.was_removed.then(removed)).collect()
    }

    /// Makes the folder of a node that has the same state, and is the only member of a new cluster. That keeps the name of the
    /// old one unless another is given.
    pub fn found(self, name: Option<&str>) -> Result<(), HostError> {
        let (id, members, last) = (self.id(), self.members(), self.last());
        if members.members().is_empty() {
            let why = format!("{id} has never been a member of its cluster, so there is nothing to recover");
            return Err(HostError::Members(why));
        }
        // The copy comes first, so that it goes last.
        let Self { _copy, data_dir, record, recovered, store, was_removed: _ } = self;
        let Recovered { hard_state, snapshot, mut entries, .. } = recovered;
        let covered = snapshot.as_ref().map(|meta| (meta.last.index, meta.chain, meta.proposed_at_us));
        entries.retain(|entry| covered.is_none_or(|(index, ..)| entry.index > index));
        let (chain, proposed_at_us) = match (entries.last(), covered) {
            (Some(entry), _) => (entry.chain, entry.proposed_at_us),
            (None, Some((_, chain, proposed_at_us))) => (chain, proposed_at_us),
            (None, None) => Default::default(),
        };
        let (index, term) = (last.index.next(), hard_state.current_term.max(last.term).next());
        let alone =
            codec::encode(&members.only(id).at(index)).map_err(|error| HostError::Members(error.to_string()))?;
        let position = LogPosition { index, term };
        entries.push(Entry::chained(chain, position, EntryKind::Configuration, proposed_at_us, Bytes::from(alone)));

        let identity = Identity {
            cluster: cluster_id::successor(renamed(&record, name), random::id()),
            node: id,
            configuration: Configuration::new([id]),
        };
        let with_body = |meta: SnapshotMeta| Ok::<_, StorageError>((meta.clone(), store.snapshots().open(&meta)?));
        let snapshot = snapshot.map(with_body).transpose()?;
        let hard_state = HardState { current_term: term, voted_for: None };
        Ok(found(
            &data_dir,
            &identity,
            InitialState { origin: origin(&record, name), hard_state, snapshot, entries },
            FjallOptions::default(),
        )?)
    }
}
