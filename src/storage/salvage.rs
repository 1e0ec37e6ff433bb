//! Opening a database after an unclean stop.
//!
//! A torn tail that was never synced can keep the database from opening although nothing acknowledged is lost. The format
//! of its journal belongs to fjall, so the longest prefix that opens is found by trying: bisection on copies, in a scratch
//! database. A prefix opens exactly if it ends before the first bad record, so bisection finds the end of the last good
//! one. Mark and chain show whether anything was lost by that.
//!
//! Kept true: the journal as it was found is kept until the result is known.
//! Not here: whether the log is what was promised (`judge.rs`).

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};

use xxhash_rust::xxh3::xxh3_128;

use super::files::Doing;
use super::fjall::{Database, EngineError};
use super::folder::{Folder, remove_if_there};
use super::{StorageError, strays};

/// A database after an attempt to open it.
pub(super) enum Salvaged {
    /// It opens, perhaps without the end of its journal.
    Usable(Database),
    /// It does not open, whatever is cut off: why.
    Unusable(String),
}

/// Opens the database in `folder`; cuts off the end of its active journal if that is needed. `was_closed`: the node closed
/// its store when it last stopped.
pub(super) fn open(folder: &Folder, was_closed: bool, notes: &mut Vec<String>) -> Result<Salvaged, StorageError> {
    strays::clear(&folder.database)?;
    complete(&folder.database)?;
    if let Some(why) = unfit(&folder.database)? {
        return Ok(Salvaged::Unusable(why));
    }
    let journal = active_journal(&folder.database)?;
    if let Some(journal) = journal.as_deref().filter(|_| !was_closed) {
        forget_cached(journal)?;
        copy_used(journal, &folder.journal_aside)?;
    }
    let why = match Database::open(&folder.database) {
        Ok(database) => return Ok(Salvaged::Usable(database)),
        Err(EngineError::Failed(error)) => return Err(error),
        Err(EngineError::Damaged(why)) => why,
    };
    let Some(journal) = journal else {
        return Ok(Salvaged::Unusable(why));
    };
    if was_closed {
        copy_used(&journal, &folder.journal_aside)?;
    }
    let Some(prefix_bytes) = longest_prefix(folder)? else {
        // The journal is good: the damage is somewhere else.
        return Ok(Salvaged::Unusable(why));
    };
    let aside = File::open(&folder.journal_aside).doing("opening", &folder.journal_aside)?;
    aside.sync_all().doing("syncing", &folder.journal_aside)?;
    let found_bytes = aside.metadata().doing("measuring", &folder.journal_aside)?.len();
    let cut = OpenOptions::new().write(true).open(&journal).doing("opening", &journal)?;
    cut.set_len(prefix_bytes).and_then(|()| cut.sync_all()).doing("cutting", &journal)?;
    match Database::open(&folder.database) {
        Ok(database) => {
            notes.push(format!(
                "the database did not open ({why}); {} bytes at the end of its journal, of {found_bytes}, were cut off",
                found_bytes - prefix_bytes
            ));
            Ok(Salvaged::Usable(database))
        }
        Err(EngineError::Failed(error)) => Err(error),
        Err(EngineError::Damaged(_)) => Ok(Salvaged::Unusable(why)),
    }
}

/// Opens a database without cutting its journal.
pub(super) fn open_as_it_is(database: &Path) -> Result<Salvaged, StorageError> {
    strays::clear(database)?;
    complete(database)?;
    if let Some(why) = unfit(database)? {
        return Ok(Salvaged::Unusable(why));
    }
    match Database::open(database) {
        Ok(database) => Ok(Salvaged::Usable(database)),
        Err(EngineError::Damaged(why)) => Ok(Salvaged::Unusable(why)),
        Err(EngineError::Failed(error)) => Err(error),
    }
}

/// Makes again what has no content, and may be missing in a backup: the lock, and folders of keyspaces without tables. fjall
/// does not open a database without them.
fn complete(database: &Path) -> Result<(), StorageError> {
    let Ok(keyspaces) = fs::read_dir(database.join("keyspaces")) else { return Ok(()) };
    for keyspace in keyspaces {
        let tables = keyspace.doing("listing", database)?.path().join("tables");
        match fs::create_dir(&tables) {
            Err(error) if ![io::ErrorKind::AlreadyExists, io::ErrorKind::NotADirectory].contains(&error.kind()) => {
                return Err(StorageError::Io { doing: "creating", path: tables, source: error });
            }
            Ok(()) | Err(_) => {}
        }
    }
    let lock = database.join("lock");
    OpenOptions::new().write(true).create(true).truncate(false).open(&lock).doing("creating", &lock)?;
    Ok(())
}

/// Why fjall must not even try to open the database: it would panic, remove what is left, or put a new and empty database
/// in its place.
fn unfit(database: &Path) -> Result<Option<String>, StorageError> {
    if !database.exists() {
        return Ok(Some("the log's database is missing".to_owned()));
    }
    if !database.join("version").is_file() {
        return Ok(Some("the database has no version file".to_owned()));
    }
    let keyspaces = database.join("keyspaces");
    if !keyspaces.is_dir() {
        return Ok(Some("the database has no keyspaces".to_owned()));
    }
    for found in fs::read_dir(&keyspaces).doing("listing", &keyspaces)? {
        let found = found.doing("listing", &keyspaces)?;
        let name = found.file_name().to_string_lossy().into_owned();
        if name.parse::<u64>().is_err() {
            // A file, which fjall skips.
            continue;
        }
        if !found.path().join("current").is_file() {
            return Ok(Some(format!("keyspace directory `{name}` of the database is damaged")));
        }
        if !manifest_is_sound(&found.path())? {
            return Ok(Some(format!("the manifest of keyspace directory `{name}` of the database is damaged")));
        }
    }
    Ok(None)
}

/// Whether the manifest of a keyspace is what was written. `current` has its version and its checksum, which fjall writes
/// but does not check: some damage makes it panic, which ends the whole process.
fn manifest_is_sound(keyspace: &Path) -> Result<bool, StorageError> {
    let path = keyspace.join("current");
    let current = fs::read(&path).doing("reading", &path)?;
    // Version number, xxh3-128, kind of checksum. Anything else is another format, which cannot be checked here.
    let Ok(current) = <[u8; 25]>::try_from(current) else { return Ok(true) };
    let (Some(number), Some(checksum)) = (current.first_chunk::<8>(), current[8..].first_chunk::<16>()) else {
        return Ok(true);
    };
    let path = keyspace.join(format!("v{}", u64::from_le_bytes(*number)));
    match fs::read(&path) {
        Ok(manifest) => Ok(xxh3_128(&manifest).to_le_bytes() == *checksum),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(source) => Err(StorageError::Io { doing: "reading", path, source }),
    }
}

/// The journal that was written last.
fn active_journal(database: &Path) -> Result<Option<PathBuf>, StorageError> {
    let mut newest = None;
    for found in fs::read_dir(database).doing("listing", database)? {
        let path = found.doing("listing", database)?.path();
        let number = path
            .extension()
            .filter(|extension| *extension == "jnl")
            .and_then(|_| path.file_stem()?.to_str()?.parse::<u64>().ok());
        if let Some(number) = number {
            newest = newest.max(Some((number, path)));
        }
    }
    Ok(newest.map(|(_, path)| path))
}

/// Makes the system read the file from the device again: after a failed sync, its cache may hold what was never written.
fn forget_cached(path: &Path) -> Result<(), StorageError> {
    #[cfg(target_os = "linux")]
    {
        let file = File::open(path).doing("opening", path)?;
        rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed)
            .map_err(io::Error::from)
            .doing("reading", path)?;
    }
    #[cfg(not(target_os = "linux"))]
    let _ = path;
    Ok(())
}

/// Copies a file without the zeros at its end: journals are made 64 MiB long in advance.
fn copy_used(from: &Path, to: &Path) -> Result<(), StorageError> {
    let mut source = File::open(from).doing("opening", from)?;
    let mut target = File::create(to).doing("creating", to)?;
    let zeros = vec![0; 64 << 10];
    let mut block = zeros.clone();
    let mut offset = 0;
    let mut used = 0;
    loop {
        let read = source.read(&mut block).doing("reading", from)?;
        if read == 0 {
            break;
        }
        // Nearly all blocks are zeros, and comparing is much faster than searching.
        if block[..read] != zeros[..read]
            && let Some(last) = block[..read].iter().rposition(|byte| *byte != 0)
        {
            target.seek(SeekFrom::Start(offset)).doing("writing", to)?;
            target.write_all(&block[..=last]).doing("writing", to)?;
            used = offset + last as u64 + 1;
        }
        offset += read as u64;
    }
    target.set_len(used).doing("writing", to)
}

/// The length in bytes of the longest prefix of the journal aside that opens; `None` when all of it does.
fn longest_prefix(folder: &Folder) -> Result<Option<u64>, StorageError> {
    remove_if_there(&folder.scratch, |path| fs::remove_dir_all(path))?;
    drop(Database::create(&folder.scratch)?);
    let Some(scratch) = active_journal(&folder.scratch)? else {
        return Ok(None);
    };
    let opens = |length: u64| {
        replace_by_prefix(&folder.journal_aside, &scratch, length)?;
        match Database::open(&folder.scratch) {
            Ok(_) => Ok(true),
            Err(EngineError::Damaged(_)) => Ok(false),
            Err(EngineError::Failed(error)) => Err(error),
        }
    };
    let length = fs::metadata(&folder.journal_aside).doing("measuring", &folder.journal_aside)?.len();
    if opens(length)? {
        return Ok(None);
    }
    let (mut good, mut bad) = (0, length);
    while bad - good > 1 {
        let middle = good + (bad - good) / 2;
        if opens(middle)? {
            good = middle;
        } else {
            bad = middle;
        }
    }
    Ok(Some(good))
}

fn replace_by_prefix(from: &Path, to: &Path, length: u64) -> Result<(), StorageError> {
    let source = File::open(from).doing("opening", from)?;
    let mut target = File::create(to).doing("opening", to)?;
    io::copy(&mut source.take(length), &mut target).doing("copying", to)?;
    Ok(())
}
