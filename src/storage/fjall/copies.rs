//! Opens copies of a database that may be damaged, and returns whatever fjall can still read.
//!
//! Opening a database changes it, so the original is only copied. fjall's files are never parsed here.
//! If the database is damaged, each of its journals is also replayed into an empty database. That
//! yields the latest writes even if fjall cannot open the files around the journal.
//!
//! The formats of those files are private, so entries behind damage in a journal stay lost unless a
//! table has them.

use std::fs;
use std::path::{Path, PathBuf};

use super::database::Database;
use super::salvage::{self, Salvaged};
use crate::raft::{Base, Entry, Index, Term};
use crate::storage::StorageError;
use crate::storage::failing_disk::{FailingDisk, is_journal};
use crate::storage::files::IoContext as _;
use crate::storage::node_dir::NodeDir;
use crate::storage::records::{Bounds, Owner, StoredSnapshot, Unreadable, decode_record};
use crate::storage::snapshots::is_snapshot_file;
use crate::util::durable;

const NO_LIMIT: Index = Index(u64::MAX);

/// The readable forms of one database.
pub(in crate::storage) struct DatabaseCopies {
    /// The original.
    pub path: PathBuf,
    /// The owners that its files name. They differ only if the files of two stores were combined.
    pub owners: Vec<Owner>,
    pub copies: Vec<DatabaseCopy>,
    /// Why the database cannot be read in full.
    pub damage: Option<String>,
}

/// An open copy, with those of its records that are readable.
pub(in crate::storage) struct DatabaseCopy {
    database: Database,
    original: PathBuf,
    pub bounds: Option<Bounds>,
    pub term: Term,
    pub snapshot: Option<StoredSnapshot>,
}

impl DatabaseCopies {
    /// Copies the database at `path`, which may be missing, to the new directory `scratch`.
    pub(in crate::storage) fn open(disk: &mut FailingDisk, path: &Path, scratch: &Path) -> Result<Self, StorageError> {
        let mut opened = Self { path: path.to_owned(), owners: Vec::new(), copies: Vec::new(), damage: None };
        if !path.is_dir() {
            opened.damage = Some("it is missing".to_owned());
            return Ok(opened);
        }
        opened.owners.extend(fs::read(path.join("owner")).ok().and_then(|bytes| decode_record::<Owner>(&bytes).ok()));

        let whole = NodeDir::new(&scratch.join("whole"));
        let earlier_warnings = disk.warnings.len();
        copy_directory(disk, path, &whole.database)?;
        for stray in salvage::stray_files(&whole.database)? {
            let removed = if stray.is_dir() { fs::remove_dir_all(&stray) } else { fs::remove_file(&stray) };
            removed.context("removing", &stray)?;
        }
        opened.damage = opened.add(&whole)?;
        if opened.damage.is_none() && disk.warnings.len() == earlier_warnings {
            return Ok(opened);
        }
        for (number, journal) in disk.list(path)?.iter().filter(|file| is_journal(file)).enumerate() {
            let alone = NodeDir::new(&scratch.join(number.to_string()));
            durable::create_dir_all(&alone.path).context("creating", &alone.path)?;
            drop(Database::create(&alone.database)?);
            for empty in salvage::journals(&alone.database)? {
                disk.copy(journal, &empty)?;
            }
            opened.add(&alone)?;
        }
        Ok(opened)
    }

    /// Adds the database in `dir` if it opens, and returns its damage.
    fn add(&mut self, dir: &NodeDir) -> Result<Option<String>, StorageError> {
        let database = match salvage::open(dir, true, &mut Vec::new()) {
            Ok(Salvaged::Usable(database)) => database,
            // A flipped bit can also make the database look like one of an earlier fjall.
            Ok(Salvaged::Unusable(why)) | Err(StorageError::Database { why, .. }) => return Ok(Some(why)),
            Err(error) => return Err(error),
        };
        let damage = match database.read_all() {
            Ok(contents) => contents.unreadable,
            Err(unreadable) => Some(unreadable.into_damage(&self.path)?),
        };
        self.owners.extend(unless_damaged(database.owner(), &self.path)?);
        let bounds = unless_damaged(database.bounds(), &self.path)?;
        let term = unless_damaged(database.hard_state(), &self.path)?.unwrap_or_default().current_term;
        let snapshot = unless_damaged(database.snapshot(), &self.path)?;
        self.copies.push(DatabaseCopy { database, original: self.path.clone(), bounds, term, snapshot });
        Ok(damage)
    }
}

impl DatabaseCopy {
    /// Returns the readable entries from `first` on, without any that the node is known to have
    /// discarded. The caller must verify their hash chain.
    pub(in crate::storage) fn entries_from(&self, first: Index) -> Result<Vec<Entry>, StorageError> {
        // A truncation removes whole segments, so discarded entries can remain at the end of the last
        // one. A segment beyond the bounds means that the bounds are outdated instead. That happens if
        // the journal is cut, but the tables have later entries.
        let last = match self.bounds {
            Some(Bounds { last, .. }) if !self.database.has_segment(last.index.next()..=NO_LIMIT) => last.index,
            Some(_) | None => NO_LIMIT,
        };
        // The caller's snapshot covers `first`, so damage there must not hide the later entries.
        let mut entries = Vec::new();
        for wanted in [first..=first.min(last), first.next()..=last] {
            let mut found = Vec::new();
            if let Err(unreadable) = self.database.read_entries(wanted, &mut found) {
                unreadable.into_damage(&self.original)?;
            }
            entries.extend(found);
        }
        // Compacted entries linger, and so do those that a leader's snapshot has replaced.
        if let Some(Bounds { base, .. }) = self.bounds {
            let compacted = entries.partition_point(|entry| entry.index <= base.position.index);
            if !leads_to(&entries[..compacted], base) {
                entries.drain(..compacted);
            }
        }
        Ok(entries)
    }
}

/// Returns whether `entries` form one hash chain that ends at `base`.
fn leads_to(entries: &[Entry], base: Base) -> bool {
    let is_chained = entries.windows(2).all(|pair| pair[1].continues(pair[0].chain));
    is_chained && entries.last().is_some_and(|last| last.chain == base.chain)
}

/// Treats a damaged record as a missing one.
fn unless_damaged<T>(read: Result<Option<T>, Unreadable>, path: &Path) -> Result<Option<T>, StorageError> {
    read.or_else(|unreadable| unreadable.into_damage(path).map(|_| None))
}

/// Copies a database, without the snapshots and the journal that were set aside with it.
fn copy_directory(disk: &mut FailingDisk, from: &Path, to: &Path) -> Result<(), StorageError> {
    durable::create_dir_all(to).context("creating", to)?;
    for source in disk.list(from)? {
        let name = source.file_name().unwrap_or_default();
        if source.is_dir() {
            copy_directory(disk, &source, &to.join(name))?;
        } else if name != "journal.aside" && !is_snapshot_file(&source) {
            disk.copy(&source, &to.join(name))?;
        }
    }
    Ok(())
}
