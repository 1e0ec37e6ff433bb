//! Opens a database after an unclean shutdown, truncating its journal if necessary.
//!
//! A torn, unsynced tail can prevent the database from opening even though no acknowledged data is
//! lost. The journal format is private to fjall, so we bisect for the longest prefix that opens,
//! using copies in a scratch database. A prefix opens if and only if it ends before the first bad
//! record. The caller then verifies the log against the last acknowledged position to see whether
//! anything was lost.
//!
//! fjall itself cuts a journal at the first record that it cannot parse, although intact ones may
//! follow. A copy of the original journal is therefore kept until the result is known.

use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use xxhash_rust::xxh3::xxh3_128;

use super::EngineError;
use super::database::Database;
use crate::storage::StorageError;
use crate::storage::files::IoContext;
use crate::storage::node_dir::{NodeDir, remove_if_exists};
use crate::util::durable;

/// The result of trying to open a possibly corrupt database.
pub(super) enum Salvaged {
    /// The database opened, possibly after its journal was truncated.
    Usable(Database),
    /// The database can't be opened, even with a truncated journal. Holds the reason.
    Unusable(String),
}

/// Opens the node's database, truncating its active journal if necessary. `was_closed` means that
/// the store was closed cleanly when the node last stopped.
pub(super) fn open(node_dir: &NodeDir, was_closed: bool, notes: &mut Vec<String>) -> Result<Salvaged, StorageError> {
    remove_stray_files(&node_dir.database)?;
    recreate_empty_files(&node_dir.database)?;
    if let Some(reason) = find_fatal_damage(&node_dir.database)? {
        return Ok(Salvaged::Unusable(reason));
    }
    let journal = active_journal(&node_dir.database)?;
    if let Some(journal) = &journal {
        if !was_closed {
            evict_from_cache(journal)?;
        }
        match back_up(node_dir, journal) {
            // Damage is unlikely after a clean stop, and a node must be able to start on a full disk.
            Err(error) if was_closed && error.is_no_space() => {}
            copied => copied?,
        }
    }
    let reason = match Database::open(&node_dir.database) {
        Ok(database) => return Ok(Salvaged::Usable(database)),
        Err(EngineError::Failed(error)) => return Err(error),
        Err(EngineError::Damaged(reason)) => reason,
    };
    let Some(journal) = journal else {
        return Ok(Salvaged::Unusable(reason));
    };
    if !node_dir.journal_backup.exists() {
        back_up(node_dir, &journal)?;
    }
    let found_bytes = file_bytes(&node_dir.journal_backup).min(file_bytes(&journal));
    let Some(prefix_bytes) = longest_prefix(node_dir, &journal, found_bytes)? else {
        // The whole journal is readable, so the corruption is elsewhere.
        return Ok(Salvaged::Unusable(reason));
    };
    let backup = File::open(&node_dir.journal_backup).context("opening", &node_dir.journal_backup)?;
    backup.sync_all().context("syncing", &node_dir.journal_backup)?;
    let cut = OpenOptions::new().write(true).open(&journal).context("opening", &journal)?;
    cut.set_len(prefix_bytes).and_then(|()| cut.sync_all()).context("cutting", &journal)?;
    match Database::open(&node_dir.database) {
        Ok(database) => {
            // fjall also cuts off the start of the batch that the prefix ends in.
            let kept_bytes = file_bytes(&journal).min(prefix_bytes);
            notes.push(format!(
                "the database did not open ({reason}); {} bytes at the end of its journal, of {found_bytes}, were cut off",
                found_bytes - kept_bytes
            ));
            Ok(Salvaged::Usable(database))
        }
        Err(EngineError::Failed(error)) => Err(error),
        Err(EngineError::Damaged(_)) => Ok(Salvaged::Unusable(reason)),
    }
}

/// Copies the active journal, unless an earlier start has left a copy from before it was cut.
fn back_up(node_dir: &NodeDir, journal: &Path) -> Result<(), StorageError> {
    if has_copy_from_before_cut(node_dir, journal) {
        return Ok(());
    }
    let copied = copy_without_trailing_zeros(journal, &node_dir.journal_backup);
    if copied.is_err() {
        // The error of the copy says more than one of the removal would.
        let _ = fs::remove_file(&node_dir.journal_backup);
    }
    copied.map(drop)
}

fn has_copy_from_before_cut(node_dir: &NodeDir, journal: &Path) -> bool {
    file_bytes(&node_dir.journal_backup) > file_bytes(journal)
}

/// Returns the size of a file, or 0 if it is missing.
fn file_bytes(path: &Path) -> u64 {
    fs::metadata(path).map_or(0, |file| file.len())
}

/// Moves the copy of the journal to the directory `aside`, if it has records that were cut off. Such a
/// copy remains if a start has failed between recording a quarantine and moving the database.
pub(super) fn keep_cut_records(node_dir: &NodeDir, aside: &Path) -> Result<(), StorageError> {
    if !node_dir.journal_backup.exists() {
        return Ok(());
    }
    let journal = active_journal(&node_dir.database)?;
    if journal.is_some_and(|journal| has_copy_from_before_cut(node_dir, &journal)) {
        durable::create_dir_all(aside).context("creating", aside)?;
        fs::rename(&node_dir.journal_backup, aside.join("journal.aside"))
            .context("renaming", &node_dir.journal_backup)?;
    }
    Ok(())
}

/// After a failed start, removes the temporary files that hold nothing but copies. What cannot be
/// removed now is left to the next start.
pub(super) fn free_space(node_dir: &NodeDir) {
    let _ = fs::remove_dir_all(&node_dir.scratch);
    if let Ok(Some(journal)) = active_journal(&node_dir.database)
        && !has_copy_from_before_cut(node_dir, &journal)
    {
        let _ = fs::remove_file(&node_dir.journal_backup);
    }
}

/// Opens a database without truncating its journal.
pub(super) fn open_without_truncating(database: &Path) -> Result<Salvaged, StorageError> {
    remove_stray_files(database)?;
    recreate_empty_files(database)?;
    if let Some(reason) = find_fatal_damage(database)? {
        return Ok(Salvaged::Unusable(reason));
    }
    match Database::open(database) {
        Ok(database) => Ok(Salvaged::Usable(database)),
        Err(EngineError::Damaged(reason)) => Ok(Salvaged::Unusable(reason)),
        Err(EngineError::Failed(error)) => Err(error),
    }
}

/// Recreates the lock file and empty `tables` directories. Backup tools may skip these because they
/// are empty, but fjall won't open a database without them.
fn recreate_empty_files(database: &Path) -> Result<(), StorageError> {
    let Ok(keyspaces) = fs::read_dir(database.join("keyspaces")) else { return Ok(()) };
    for keyspace in keyspaces {
        let tables = keyspace.context("listing", database)?.path().join("tables");
        match fs::create_dir(&tables) {
            Err(error) if ![io::ErrorKind::AlreadyExists, io::ErrorKind::NotADirectory].contains(&error.kind()) => {
                return Err(StorageError::Io { doing: "creating", path: tables, source: error });
            }
            Ok(()) | Err(_) => {}
        }
    }
    let lock = database.join("lock");
    OpenOptions::new().write(true).create(true).truncate(false).open(&lock).context("creating", &lock)?;
    Ok(())
}

/// Checks for damage that would make fjall panic, delete the remaining files, or silently create an
/// empty database. Returns a description of any damage found.
fn find_fatal_damage(database: &Path) -> Result<Option<String>, StorageError> {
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
    // Keyspace 0 lists the others, and fjall deletes those that it does not list.
    if !keyspaces.join("0").exists() {
        return Ok(Some("the database's list of keyspaces is missing".to_owned()));
    }
    for found in fs::read_dir(&keyspaces).context("listing", &keyspaces)? {
        let found = found.context("listing", &keyspaces)?;
        let name = found.file_name().to_string_lossy().into_owned();
        if name.parse::<u64>().is_err() {
            // A name that isn't a number is a stray file, which fjall ignores.
            continue;
        }
        if !found.path().join("current").is_file() {
            return Ok(Some(format!("keyspace directory `{name}` of the database is damaged")));
        }
        if !manifest_is_intact(&found.path())? {
            return Ok(Some(format!("the manifest of keyspace directory `{name}` of the database is damaged")));
        }
    }
    Ok(None)
}

/// Verifies a keyspace's manifest against the checksum in the keyspace's `current` file. fjall
/// writes that checksum but never checks it, and a corrupt manifest can make fjall abort the
/// process.
fn manifest_is_intact(keyspace: &Path) -> Result<bool, StorageError> {
    let path = keyspace.join("current");
    let current = fs::read(&path).context("reading", &path)?;
    // The file is 25 bytes long: the manifest's version number, its xxh3-128 and a checksum type. A
    // file of any other length has an unknown format, so assume that the manifest is intact.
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

/// Returns the paths of a database's journals, in the order in which they were written.
pub(super) fn journals(database: &Path) -> Result<Vec<PathBuf>, StorageError> {
    let mut numbered = BTreeMap::new();
    for found in fs::read_dir(database).context("listing", database)? {
        let path = found.context("listing", database)?.path();
        let number = path.file_name().and_then(|name| name.to_str()?.strip_suffix(".jnl")?.parse::<u64>().ok());
        if let Some(number) = number {
            numbered.insert(number, path);
        }
    }
    Ok(numbered.into_values().collect())
}

/// Returns the path of the journal that was written last.
fn active_journal(database: &Path) -> Result<Option<PathBuf>, StorageError> {
    Ok(journals(database)?.pop())
}

/// Evicts a file from the page cache. After a failed sync, the cache may hold data that never
/// reached the disk.
fn evict_from_cache(path: &Path) -> Result<(), StorageError> {
    #[cfg(target_os = "linux")]
    {
        let file = File::open(path).context("opening", path)?;
        rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed)
            .map_err(io::Error::from)
            .context("reading", path)?;
    }
    #[cfg(not(target_os = "linux"))]
    let _ = path;
    Ok(())
}

/// Copies a journal file without its trailing zeros. fjall preallocates journals to 64 MiB, so the
/// zeros can be most of the file. Returns the length of the original.
pub(in crate::storage) fn copy_without_trailing_zeros(from: &Path, to: &Path) -> Result<u64, StorageError> {
    let mut source = File::open(from).context("opening", from)?;
    let mut options = OpenOptions::new();
    options.write(true).create(true).truncate(true).mode(durable::PRIVATE);
    let mut target = options.open(to).context("creating", to)?;
    let zeros = vec![0; 64 << 10];
    let mut block = zeros.clone();
    let mut offset = 0;
    loop {
        let read = source.read(&mut block).context("reading", from)?;
        if read == 0 {
            break;
        }
        // Most blocks are all zeros. Comparing a whole block with zeros is much faster than
        // searching it for a nonzero byte.
        if block[..read] != zeros[..read]
            && let Some(last) = block[..read].iter().rposition(|byte| *byte != 0)
        {
            target.seek(SeekFrom::Start(offset)).context("writing", to)?;
            target.write_all(&block[..=last]).context("writing", to)?;
        }
        offset += read as u64;
    }
    Ok(offset)
}

/// Finds the longest prefix of a journal of `length` bytes that fjall can open, and returns its
/// length. Returns `None` if the whole journal opens.
fn longest_prefix(node_dir: &NodeDir, journal: &Path, length: u64) -> Result<Option<u64>, StorageError> {
    remove_if_exists(&node_dir.scratch, |path| fs::remove_dir_all(path))?;
    drop(Database::create(&node_dir.scratch)?);
    let Some(scratch) = active_journal(&node_dir.scratch)? else {
        return Ok(None);
    };
    let opens = |length: u64| {
        replace_by_prefix(journal, &scratch, length)?;
        match Database::open(&node_dir.scratch) {
            Ok(_) => Ok(true),
            Err(EngineError::Damaged(_)) => Ok(false),
            Err(EngineError::Failed(error)) => Err(error),
        }
    };
    if opens(length)? {
        return Ok(None);
    }
    let mut good = 0;
    let mut bad = length;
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
    let source = File::open(from).context("opening", from)?;
    let mut target = File::create(to).context("opening", to)?;
    io::copy(&mut source.take(length), &mut target).context("copying", to)?;
    Ok(())
}

/// Handles stray files that other programs have left in a database's directory.
///
/// fjall reports an unexpected file name with the same errors as corruption, so this must run
/// before fjall opens the database. Known junk files are deleted. If any other file would make
/// fjall fail, the node stops with an error that names the file.
fn remove_stray_files(database: &Path) -> Result<(), StorageError> {
    for path in stray_files(database)? {
        if path.is_dir() || !path.file_name().is_some_and(durable::is_junk_file) {
            let why = format!("raft-tui did not write {}; move it elsewhere and start the node again", path.display());
            return Err(StorageError::Foreign { path: durable::parent(&path).to_owned(), why });
        }
        remove_if_exists(&path, |path| fs::remove_file(path))?;
    }
    Ok(())
}

/// Returns the files and directories in a database that would make fjall fail.
pub(super) fn stray_files(database: &Path) -> Result<Vec<PathBuf>, StorageError> {
    let is_number = |name: &str| name.parse::<u64>().is_ok();
    let is_journal = |name: &str| Path::new(name).extension().is_some_and(|found| found.eq_ignore_ascii_case("jnl"));
    let mut strays = Vec::new();
    find_strays_in(database, &mut strays, |name, is_file| {
        !is_journal(name) || (is_file && name.strip_suffix(".jnl").is_some_and(is_number))
    })?;
    let keyspaces =
        find_strays_in(&database.join("keyspaces"), &mut strays, |name, is_file| is_file || is_number(name))?;
    for keyspace in keyspaces {
        find_strays_in(&keyspace.join("tables"), &mut strays, |name, is_file| is_file && is_number(name))?;
    }
    Ok(strays)
}

/// Adds the entries of `directory` that fail `is_harmless(name, is_file)` to `strays`. Returns the
/// other subdirectories.
fn find_strays_in(
    directory: &Path,
    strays: &mut Vec<PathBuf>,
    is_harmless: impl Fn(&str, bool) -> bool,
) -> Result<Vec<PathBuf>, StorageError> {
    let mut subdirectories = Vec::new();
    if !directory.is_dir() {
        return Ok(subdirectories);
    }
    for entry in fs::read_dir(directory).context("listing", directory)? {
        let entry = entry.context("listing", directory)?;
        let path = entry.path();
        let is_file = entry.file_type().context("reading", &path)?.is_file();
        if !entry.file_name().to_str().is_some_and(|name| is_harmless(name, is_file)) {
            strays.push(path);
        } else if !is_file {
            subdirectories.push(path);
        }
    }
    Ok(subdirectories)
}
