//! Handles stray files that other programs have left in a database's directory.
//!
//! fjall fails on unexpected file names with the same errors as on corruption, so these are handled
//! before it opens the database. Known junk files are deleted. Any other name that would make fjall
//! fail stops the node with an error that names the file.

use std::fs;
use std::path::{Path, PathBuf};

use super::StorageError;
use super::files::IoContext as _;
use super::node_dir::remove_if_exists;
use crate::util::durable;

/// Handles stray files that would make fjall fail: deletes those that are known junk, and returns
/// an error for the rest.
pub(super) fn clear(database: &Path) -> Result<(), StorageError> {
    let is_number = |name: &str| name.parse::<u64>().is_ok();
    let is_journal = |name: &str| Path::new(name).extension().is_some_and(|found| found.eq_ignore_ascii_case("jnl"));
    check(database, |name, is_file| {
        !is_journal(name) || (is_file && name.strip_suffix(".jnl").is_some_and(is_number))
    })?;
    for keyspace in check(&database.join("keyspaces"), |name, is_file| is_file || is_number(name))? {
        check(&keyspace.join("tables"), |name, is_file| is_file && is_number(name))?;
    }
    Ok(())
}

/// Checks each entry of a directory with `is_harmless(name, is_file)`. Returns the subdirectories.
fn check(directory: &Path, is_harmless: impl Fn(&str, bool) -> bool) -> Result<Vec<PathBuf>, StorageError> {
    let mut subdirectories = Vec::new();
    if !directory.is_dir() {
        return Ok(subdirectories);
    }
    for entry in fs::read_dir(directory).context("listing", directory)? {
        let entry = entry.context("listing", directory)?;
        let name = entry.file_name();
        let path = entry.path();
        let is_file = entry.file_type().context("reading", &path)?.is_file();
        if name.to_str().is_some_and(|name| is_harmless(name, is_file)) {
            subdirectories.extend((!is_file).then_some(path));
        } else if is_file && durable::is_junk_file(&name) {
            remove_if_exists(&path, |path| fs::remove_file(path))?;
        } else {
            let why = format!("raft-tui did not write {}; move it elsewhere and start the node again", path.display());
            return Err(StorageError::Foreign { path: directory.to_owned(), why });
        }
    }
    Ok(subdirectories)
}
