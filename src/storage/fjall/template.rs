//! Creates the databases of a disposable directory as copies of one empty database.
//!
//! fjall syncs about 45 times to create a database, and has no option to skip that.

use std::fs::{self, File};
use std::io::{self, Read as _};
use std::path::Path;
use std::sync::Mutex;

use super::engine::{Fjall, storage_error};
use crate::storage::StorageError;
use crate::storage::files::IoContext as _;
use crate::util::sync::lock;

/// No file of an empty database has this much data. The rest of its journal is preallocated zeros.
const FILE_BYTES_MAX: u64 = 64 << 10;

/// Creates an empty database at `path`, from a template that is kept in `root`.
pub(super) fn copy(root: &Path, path: &Path) -> Result<Fjall, StorageError> {
    static CREATING: Mutex<()> = Mutex::new(());
    let template = root.join("empty-db");
    {
        let _guard = lock(&CREATING);
        if !template.exists() {
            drop(Fjall::create(&template)?);
        }
    }
    copy_directory(&template, path).context("copying", &template)?;
    let doing = "creating the database";
    let opened = Fjall::open(path).map_err(storage_error(doing))?;
    opened.map_err(|name| StorageError::Database { doing, why: format!("keyspace `{name}` is missing") })
}

fn copy_directory(from: &Path, to: &Path) -> io::Result<()> {
    crate::util::durable::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy_directory(&entry.path(), &target)?;
        } else {
            io::copy(&mut File::open(entry.path())?.take(FILE_BYTES_MAX), &mut File::create(target)?)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::fjall::{KeyValues as _, Space};

    #[test]
    fn copies_are_separate_and_keep_their_writes() {
        let root = tempfile::tempdir().unwrap();
        for name in ["a", "b"] {
            let path = root.path().join(name);
            let store = copy(root.path(), &path).unwrap();
            assert_eq!(store.meta("owner").unwrap(), None);
            store.commit(vec![(Space::Meta, "owner".into(), Some(name.into()))]).unwrap();
            drop(store);
            assert_eq!(Fjall::open(&path).unwrap().unwrap().meta("owner").unwrap(), Some(name.into()));
        }
    }
}
