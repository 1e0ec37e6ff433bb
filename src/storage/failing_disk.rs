//! Reads files from a disk that may have bad sectors, for `recover`.
//!
//! A file that cannot be read is a damaged file: its bytes up to the error are kept, and the rest is
//! missing. Any other error, such as a denied permission or a failure of the destination, is passed on.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use super::StorageError;
use super::files::IoContext as _;
use super::fjall::copy_without_trailing_zeros;

#[derive(Default)]
pub(super) struct FailingDisk {
    /// A warning for each file that could not be read.
    pub(super) warnings: Vec<String>,
}

impl FailingDisk {
    /// Returns `None`, and adds a warning, if `result` says that `source` is unreadable.
    pub(super) fn tolerate<T>(
        &mut self,
        source: &Path,
        result: Result<T, StorageError>,
    ) -> Result<Option<T>, StorageError> {
        if let Err(error) = &result
            && let Some((path, cause)) = error.bad_sector()
            && path == source
        {
            let warning = format!("{} cannot be read in full: {cause}", path.display());
            if !self.warnings.contains(&warning) {
                self.warnings.push(warning);
            }
            return Ok(None);
        }
        result.map(Some)
    }

    /// Lists a directory, which may be missing, in order.
    pub(super) fn list(&mut self, directory: &Path) -> Result<Vec<PathBuf>, StorageError> {
        let mut paths = Vec::new();
        if directory.is_dir() {
            let listed = fs::read_dir(directory)
                .and_then(|mut entries| entries.try_for_each(|entry| entry.map(|entry| paths.push(entry.path()))));
            self.tolerate(directory, listed.context("listing", directory))?;
        }
        paths.sort();
        Ok(paths)
    }

    /// Copies what is readable of a regular file, and returns whether there is a copy. The copy is
    /// writable even if the original is not.
    pub(super) fn copy(&mut self, from: &Path, to: &Path) -> Result<bool, StorageError> {
        let is_file = match fs::metadata(from) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => false,
            found => self.tolerate(from, found.context("reading", from))?.is_some_and(|found| found.is_file()),
        };
        if !is_file {
            return Ok(false);
        }
        let length = self.tolerate(from, copy_without_trailing_zeros(from, to))?;
        if let Some(length) = length
            && !is_journal(from)
        {
            File::options().write(true).open(to).and_then(|copy| copy.set_len(length)).context("writing", to)?;
        }
        Ok(to.exists())
    }
}

pub(super) fn is_journal(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "jnl")
}
