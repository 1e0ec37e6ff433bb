//! Collects the readable files of a stopped node, and decides which store they belong to.

use std::fs::{self, File};
use std::io::{self, Seek as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::Instant;

use bytes::Bytes;

use super::history::base_of;
use super::{NoRemains, quarantine_warning};
use crate::raft::{Base, Digest, Entry, Index, LogPosition, SnapshotMeta, Term};
use crate::storage::commit_bound::CommitBound;
use crate::storage::failing_disk::FailingDisk;
use crate::storage::fence::{self, FenceRecord};
use crate::storage::files::{IoContext as _, OsFiles};
use crate::storage::fjall::copies::DatabaseCopies;
use crate::storage::mark::{Mark, MarkRecord};
use crate::storage::node_dir::NodeDir;
use crate::storage::records::{Owner, SnapshotFileRecord};
use crate::storage::snapshots::{FileKind, SnapshotFile};
use crate::storage::{Checksum, StorageError};

/// Whatever could be read in a node's directory. Nothing has been compared yet.
pub(super) struct Found {
    pub(super) dir: NodeDir,
    pub(super) fence: Option<FenceRecord>,
    mark: Option<MarkRecord>,
    /// The entry in the `commit` file.
    commit: Base,
    database: DatabaseCopies,
    /// The databases that were set aside.
    broken: Vec<DatabaseCopies>,
    records: Vec<FoundRecord>,
    pub(super) bodies: Vec<FoundBody>,
    disk: FailingDisk,
}

/// The record beside a snapshot file.
struct FoundRecord {
    record: SnapshotFileRecord,
    path: PathBuf,
}

/// A snapshot file, which has not been verified.
pub(super) struct FoundBody {
    /// The last entry that it covers, according to its name.
    pub(super) last: LogPosition,
    pub(super) path: PathBuf,
}

/// A description of a snapshot, and where it was found.
pub(super) struct FoundSnapshot {
    pub(super) meta: SnapshotMeta,
    /// The body, if it is in a database.
    pub(super) body: Option<Bytes>,
    pub(super) path: PathBuf,
}

/// Entries that a database has returned. They are in order, but may have gaps.
pub(super) struct FoundLog {
    pub(super) entries: Vec<Entry>,
    pub(super) path: PathBuf,
}

/// An entry that the file at `path` shows to be committed.
pub(super) struct Committed {
    pub(super) entry: Base,
    pub(super) path: PathBuf,
}

/// The store that the file at `path` belongs to.
struct Claim<'a> {
    owner: Owner,
    path: &'a Path,
}

impl Found {
    pub(super) fn read(dir: &Path, scratch: &Path) -> Result<Self, StorageError> {
        let dir = NodeDir::new(dir);
        // These files are opened for writing, so open copies.
        let copy = NodeDir::new(scratch);
        let mut disk = FailingDisk::default();
        let mut fence = None;
        if disk.copy(&dir.fence, &copy.fence)? {
            fence = fence::read(&OsFiles, &copy.fence)?;
        }
        let mut mark = None;
        if disk.copy(&dir.mark, &copy.mark)? {
            mark = Mark::open(&OsFiles, &copy.mark, Instant::now())?.map(|mark| mark.record());
        }
        disk.copy(&dir.commit_bound, &copy.commit_bound)?;
        let commit = CommitBound::open(&OsFiles, &copy.commit_bound)?.get();

        let database = DatabaseCopies::open(&mut disk, &dir.database, &copy.database)?;
        let mut found = Self {
            dir,
            fence,
            mark,
            commit,
            database,
            broken: Vec::new(),
            records: Vec::new(),
            bodies: Vec::new(),
            disk,
        };
        found.add_snapshot_files(&found.dir.snapshots.clone())?;
        let set_aside = found.disk.tolerate(&found.dir.path, found.dir.databases_aside())?;
        for (number, aside) in set_aside.iter().flatten().enumerate() {
            found.broken.push(DatabaseCopies::open(&mut found.disk, aside, &scratch.join(number.to_string()))?);
            found.add_snapshot_files(aside)?;
        }
        Ok(found)
    }

    fn add_snapshot_files(&mut self, directory: &Path) -> Result<(), StorageError> {
        for path in self.disk.list(directory)?.into_iter().filter(|path| path.is_file()) {
            let Some(file) = SnapshotFile::named(&path.file_name().unwrap_or_default().to_string_lossy()) else {
                continue;
            };
            match file.kind {
                // A body that was set aside may only have been unreadable for a while.
                FileKind::Body | FileKind::BrokenBody => self.bodies.push(FoundBody { last: file.last, path }),
                FileKind::Record => {
                    let bytes = self.disk.tolerate(&path, fs::read(&path).context("reading", &path))?;
                    if let Ok(record) = SnapshotFileRecord::from_bytes(&bytes.unwrap_or_default()) {
                        self.records.push(FoundRecord { record, path });
                    }
                }
            }
        }
        Ok(())
    }

    /// Describes the damage that may have cost the node entries.
    pub(super) fn damage(&self) -> Vec<String> {
        let mut damage = self.disk.warnings.clone();
        match &self.fence {
            Some(fence) => damage.extend(fence.quarantine.as_deref().map(quarantine_warning)),
            None => damage.push(format!("{} is missing or damaged", self.dir.fence.display())),
        }
        if let Some(why) = &self.database.damage {
            damage.push(format!("{} is damaged ({why})", self.dir.database.display()));
        }
        if self.mark.is_none() {
            let mark = self.dir.mark.display();
            damage.push(format!("{mark} is missing or damaged, so it is unknown where the log should end"));
        }
        damage
    }

    /// Returns the store that the directory belongs to. The fence and the database decide that. If
    /// both are lost, all other files must agree.
    pub(super) fn owner(&self) -> Result<Option<Owner>, NoRemains> {
        let mut claims = claims_of(&self.database);
        if let Some(FenceRecord { cluster, node, store, .. }) = self.fence {
            claims.insert(0, Claim { owner: Owner { cluster, node, store }, path: &self.dir.fence });
        }
        if claims.is_empty() {
            claims.extend(self.broken.iter().flat_map(claims_of));
            claims.extend(self.records.iter().map(|found| Claim { owner: found.record.owner, path: &found.path }));
        }
        let Some(first) = claims.first() else { return Ok(None) };
        let mut other = claims.iter().find(|claim| claim.owner != first.owner).map(|claim| claim.path);
        if self.mark.is_some_and(|mark| mark.store != first.owner.store) {
            other = other.or(Some(&self.dir.mark));
        }
        match other {
            None => Ok(Some(first.owner)),
            Some(other) => Err(NoRemains::Contradiction {
                one: first.path.to_owned(),
                other: other.to_owned(),
                why: "they were written by different nodes, or in different clusters".to_owned(),
            }),
        }
    }

    /// Forgets the files that do not belong to `owner`, and returns their paths.
    pub(super) fn remove_foreign(&mut self, owner: Owner) -> Vec<PathBuf> {
        let mut foreign = Vec::new();
        let databases = self.broken.extract_if(.., |database| database.owners.iter().any(|other| *other != owner));
        foreign.extend(databases.map(|database| database.path));
        foreign.extend(self.records.extract_if(.., |found| found.record.owner != owner).map(|found| found.path));
        foreign
    }

    fn databases(&self) -> impl Iterator<Item = &DatabaseCopies> {
        std::iter::once(&self.database).chain(&self.broken)
    }

    /// Returns the highest term in the fence and the databases.
    pub(super) fn term(&self) -> Term {
        let mut term = self.fence.as_ref().map_or(Term::ZERO, |fence| fence.hard_state.current_term);
        for copy in self.databases().flat_map(|database| &database.copies) {
            term = term.max(copy.term);
        }
        term
    }

    /// Returns the snapshots that a record or a database describes.
    pub(super) fn snapshots(&self) -> Vec<FoundSnapshot> {
        let mut snapshots = Vec::new();
        for FoundRecord { record, path } in &self.records {
            snapshots.push(FoundSnapshot { meta: record.meta.clone(), body: None, path: path.clone() });
        }
        for database in self.databases() {
            for stored in database.copies.iter().filter_map(|copy| copy.snapshot.clone()) {
                snapshots.push(FoundSnapshot { meta: stored.meta, body: stored.body, path: database.path.clone() });
            }
        }
        snapshots
    }

    /// Returns the entries that are known to be committed. A node takes snapshots of no others.
    pub(super) fn committed(&self) -> Vec<Committed> {
        let mut committed = vec![Committed { entry: self.commit, path: self.dir.commit_bound.clone() }];
        for snapshot in self.snapshots() {
            committed.push(Committed { entry: base_of(&snapshot.meta), path: snapshot.path });
        }
        committed
    }

    /// Returns the entries from `first` on, as each database has them.
    pub(super) fn logs_from(&self, first: Index) -> Result<Vec<FoundLog>, StorageError> {
        let mut logs = Vec::new();
        for database in self.databases() {
            for copy in &database.copies {
                logs.push(FoundLog { entries: copy.entries_from(first)?, path: database.path.clone() });
            }
        }
        Ok(logs)
    }

    /// Returns the positions that the log is recorded to have reached, and where each is recorded.
    pub(super) fn recorded_ends(&self) -> Vec<(LogPosition, PathBuf)> {
        let mut ends = vec![(self.commit.position, self.dir.commit_bound.clone())];
        for database in self.databases() {
            for bounds in database.copies.iter().filter_map(|copy| copy.bounds) {
                ends.push((bounds.last, database.path.clone()));
            }
        }
        ends.extend(self.mark.map(|mark| (mark.last, self.dir.mark.clone())));
        ends
    }

    /// Returns the end of the log, if nothing suggests that the log has lost entries.
    pub(super) fn end_of_intact_log(&self) -> Option<LogPosition> {
        let bounds = self.database.copies.first()?.bounds?;
        let is_intact = self.damage().is_empty() && self.mark?.last == bounds.last;
        is_intact.then_some(bounds.last)
    }
}

impl FoundBody {
    /// Opens the file, if it is the body of the snapshot that `meta` describes.
    pub(super) fn open_if_it_matches(&self, meta: &SnapshotMeta) -> Result<Option<File>, StorageError> {
        if self.last != meta.last {
            return Ok(None);
        }
        let mut checksum = Checksum::default();
        let read = File::open(&self.path).and_then(|mut file| Ok((io::copy(&mut file, &mut checksum)?, file)));
        let (size_bytes, mut file) = match read.context("reading", &self.path) {
            Err(error) if error.bad_sector().is_some() => return Ok(None),
            read => read?,
        };
        if (size_bytes, checksum.finish()) != (meta.size_bytes, meta.checksum) {
            return Ok(None);
        }
        file.rewind().context("reading", &self.path)?;
        Ok(Some(file))
    }
}

fn claims_of(database: &DatabaseCopies) -> Vec<Claim<'_>> {
    database.owners.iter().map(|owner| Claim { owner: *owner, path: &database.path }).collect()
}

/// Returns a hash of the names, sizes and modification times of a store's files. It changes when the
/// node runs, and when an operator adds, replaces or removes a file.
pub(crate) fn fingerprint(dir: &Path) -> Digest {
    let node_dir = NodeDir::new(dir);
    let mut pending = node_dir.databases_aside().unwrap_or_default();
    pending.extend([node_dir.fence, node_dir.mark, node_dir.database, node_dir.snapshots]);
    let mut lines = Vec::new();
    while let Some(path) = pending.pop() {
        let Ok(file) = fs::metadata(&path) else { continue };
        if file.is_dir() {
            pending.extend(fs::read_dir(&path).into_iter().flatten().flatten().map(|entry| entry.path()));
        } else {
            let name = path.strip_prefix(dir).unwrap_or(&path).display();
            lines.push(format!("{name} {} {} {}\n", file.len(), file.mtime(), file.mtime_nsec()));
        }
    }
    lines.sort();
    crate::storage::checksum(lines.concat().as_bytes())
}
