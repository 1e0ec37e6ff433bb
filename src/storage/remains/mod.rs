//! Reads the newest state that can be verified in a stopped node's directory, however damaged it is.
//!
//! A starting node trusts only what its database refers to, because a leader can send it the rest.
//! The last survivor has no leader, so `recover` looks further:
//!
//! 1. Collect whatever is readable, also among the files that a failed start has set aside.
//! 2. Decide whose directory this is, and ignore what belongs to another store.
//! 3. Take the newest snapshot whose body matches its checksum. A snapshot holds only committed
//!    entries, so no log can overrule it.
//! 4. Add the entries whose hash chain continues that snapshot.
//! 5. Report all signs that the node had more.
//!
//! If the files contradict each other, nothing is chosen. The directory is only read, so it may be
//! on a read-only file system.

mod found;
mod history;

use std::io::{Cursor, Read};
use std::path::{Path, PathBuf};

use found::{Found, FoundSnapshot};

pub(crate) use found::fingerprint;

use super::records::Owner;
use super::{Identity, StorageError};
use crate::raft::{Base, Configuration, Entry, LogPosition, SnapshotMeta, Term};

/// The verified contents of a node's directory.
pub(crate) struct Remains {
    pub identity: Identity,
    pub store: u128,
    /// The highest term that the node is known to have reached.
    pub term: Term,
    pub snapshot: Option<KeptSnapshot>,
    /// The log after the snapshot, without gaps.
    pub entries: Vec<Entry>,
    /// What is damaged, and what is newer but cannot be used. Empty if the directory is intact.
    pub warnings: Vec<String>,
}

/// A snapshot whose body has been verified.
pub(crate) struct KeptSnapshot {
    pub meta: SnapshotMeta,
    pub body: Box<dyn Read + Send>,
    /// The file or database that holds the body.
    pub path: PathBuf,
}

/// Why a directory yields no state.
#[derive(Debug)]
pub(crate) enum NoRemains {
    /// Nothing readable says which node the directory belongs to. Holds the warnings.
    NoOwner(Vec<String>),
    /// Two files come from different stores or histories.
    Contradiction {
        one: PathBuf,
        other: PathBuf,
        why: String,
    },
    Failed(StorageError),
}

impl From<StorageError> for NoRemains {
    fn from(error: StorageError) -> Self {
        Self::Failed(error)
    }
}

impl Remains {
    /// Reads the directory `dir`. Its databases are opened as copies in the empty directory `scratch`.
    pub(crate) fn read(dir: &Path, scratch: &Path) -> Result<Self, NoRemains> {
        let mut found = Found::read(dir, scratch)?;
        let mut warnings = found.damage();
        let Some(owner) = found.owner()? else {
            warnings.extend(unused_snapshots(&found, LogPosition::ZERO));
            return Err(NoRemains::NoOwner(warnings));
        };
        for path in found.remove_foreign(owner) {
            warnings.push(format!("{} belongs to another node or cluster, and is not used", path.display()));
        }

        let snapshot = newest_snapshot(&found)?;
        let start = snapshot.as_ref().map_or_else(Base::default, |snapshot| history::base_of(&snapshot.meta));
        let logs = found.logs_from(start.position.index)?;
        if let Some(snapshot) = &snapshot {
            history::check_agreement(snapshot, &found, &logs)?;
        }
        let entries = history::join(start, &logs);

        let last = entries.last().map_or(start.position, Entry::position);
        warnings.extend(unused_snapshots(&found, last));
        warnings.extend(history::missing_entries(start, &entries, &found, &logs));
        let Owner { cluster, node, store } = owner;
        // Only the fence has the founding members. They matter only until the log or a snapshot names others.
        let configuration = match &found.fence {
            Some(fence) => fence.configuration.clone(),
            None => Configuration::new([node]),
        };
        let identity = Identity { cluster, node, configuration };
        Ok(Self { identity, store, term: found.term().max(last.term), snapshot, entries, warnings })
    }

    /// Returns the position of the last entry, or of the snapshot if no entry follows it.
    pub(crate) fn last(&self) -> LogPosition {
        match (self.entries.last(), &self.snapshot) {
            (Some(entry), _) => entry.position(),
            (None, Some(snapshot)) => snapshot.meta.last,
            (None, None) => LogPosition::ZERO,
        }
    }
}

/// Returns the warning about a node that was in quarantine for this reason.
pub(crate) fn quarantine_warning(reason: &str) -> String {
    format!("the node found its log damaged ({reason})")
}

/// Returns the newest snapshot that has both a description and a body that matches it.
fn newest_snapshot(found: &Found) -> Result<Option<KeptSnapshot>, StorageError> {
    let mut snapshots = found.snapshots();
    snapshots.sort_by_key(|snapshot| snapshot.meta.last.index);
    for FoundSnapshot { meta, body, path } in snapshots.into_iter().rev() {
        if let Some(body) = body
            && super::checksum(&body) == meta.checksum
        {
            return Ok(Some(KeptSnapshot { meta, body: Box::new(Cursor::new(body)), path }));
        }
        for file in &found.bodies {
            if let Some(body) = file.open_if_it_matches(&meta)? {
                return Ok(Some(KeptSnapshot { meta, body: Box::new(body), path: file.path.clone() }));
            }
        }
    }
    Ok(None)
}

/// Returns a warning for each snapshot that is newer than the recovered entry `last`.
fn unused_snapshots(found: &Found, last: LogPosition) -> Vec<String> {
    let snapshots = found.snapshots();
    let mut warnings = Vec::new();
    let mut reported = Vec::new();
    for file in found.bodies.iter().filter(|file| file.last.index > last.index) {
        let is_described = snapshots.iter().any(|snapshot| snapshot.meta.last == file.last);
        let why = if is_described {
            "it is unreadable or does not match its checksum"
        } else {
            "no intact record has its checksum"
        };
        warnings.push(left_behind(file.last, &file.path, why));
        reported.push(file.last);
    }
    for FoundSnapshot { meta, body, path } in &snapshots {
        if meta.last.index > last.index && !reported.contains(&meta.last) {
            let why = if body.is_some() { "it does not match its checksum" } else { "its .snap file is missing" };
            warnings.push(left_behind(meta.last, path, why));
            reported.push(meta.last);
        }
    }
    warnings
}

fn left_behind(last: LogPosition, path: &Path, why: &str) -> String {
    format!("a newer snapshot, up to entry {last}, is left behind because {why}: {}", path.display())
}
