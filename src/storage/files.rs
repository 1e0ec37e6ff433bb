//! The file system abstraction for the files that a store keeps outside its database, such as
//! snapshots and the term and vote.
//!
//! Everything that a store keeps outside its database is written through [`Files`], so that tests
//! can substitute a simulated disk and crash it after any step. fjall does its own I/O.
//!
//! Directories are created with mode 0700 and files with 0600. Opening a file never follows a
//! symbolic link.

use std::fmt::Debug;
use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::StorageError;
use crate::util::durable;
use crate::util::mutants::mutant;

/// How many bytes of a deleted file are freed at a time. Freeing space blocks syncs on the same
/// disk: freeing 260 MiB at once blocks them for 40 ms or more.
const FREE_STEP_BYTES: u64 = 4 << 20;
const FREE_PAUSE: Duration = Duration::from_millis(10);

/// Operations on files and directories.
pub trait Files: Send + Sync + Debug {
    /// Opens an existing file for reading and writing.
    fn open(&self, path: &Path) -> io::Result<Box<dyn FileHandle>>;
    /// Creates a file for reading and writing, truncating it if it exists.
    fn create(&self, path: &Path) -> io::Result<Box<dyn FileHandle>>;
    /// Renames a file, replacing `to` if it exists.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Removes a file.
    fn remove(&self, path: &Path) -> io::Result<()>;
    /// Makes a directory's entries durable.
    fn sync_dir(&self, path: &Path) -> io::Result<()>;
    /// Creates a directory and its parents. Succeeds if the directory already exists.
    fn create_dir(&self, path: &Path) -> io::Result<()>;
    /// Returns the names in a directory, sorted.
    fn list(&self, path: &Path) -> io::Result<Vec<String>>;
    /// Returns the ID of the current OS boot, if known. Within one boot, the OS retains all writes
    /// whether or not they were synced.
    fn boot_id(&self) -> Option<u128> {
        None
    }
}

/// An open file.
pub trait FileHandle: Send + Sync + Debug {
    /// Reads up to `buffer.len()` bytes at `offset`. Returns 0 at the end of the file.
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize>;
    /// Writes all of `bytes` at `offset`.
    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()>;
    /// Makes all previous writes durable.
    fn sync(&self) -> io::Result<()>;
    /// Gradually frees the space of an unlinked file, pausing between steps. Does nothing if the
    /// file is still linked.
    fn free_if_removed(&self) -> io::Result<()> {
        Ok(())
    }
}

/// The real file system.
#[derive(Clone, Copy, Debug, Default)]
pub struct OsFiles;

fn options() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.read(true).write(true).mode(0o600).custom_flags(rustix::fs::OFlags::NOFOLLOW.bits().cast_signed());
    options
}

impl Files for OsFiles {
    fn open(&self, path: &Path) -> io::Result<Box<dyn FileHandle>> {
        Ok(Box::new(OsHandle { file: options().open(path)?, needs_sync: durable::needs_sync(path) }))
    }

    fn create(&self, path: &Path) -> io::Result<Box<dyn FileHandle>> {
        let file = options().create(true).truncate(true).open(path)?;
        Ok(Box::new(OsHandle { file, needs_sync: durable::needs_sync(path) }))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        durable::sync_dir(path)
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        durable::create_dir_all(path)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for found in fs::read_dir(path)? {
            names.push(found?.file_name().to_string_lossy().into_owned());
        }
        names.sort();
        Ok(names)
    }

    fn boot_id(&self) -> Option<u128> {
        u128::from_str_radix(&boot_uuid()?.trim().replace('-', ""), 16).ok()
    }
}

#[cfg(not(target_os = "macos"))]
fn boot_uuid() -> Option<String> {
    fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()
}

#[cfg(target_os = "macos")]
fn boot_uuid() -> Option<String> {
    use sysctl::Sysctl as _;
    sysctl::Ctl::new("kern.bootsessionuuid").and_then(|control| control.value_string()).ok()
}

#[derive(Debug)]
struct OsHandle {
    file: File,
    needs_sync: bool,
}

impl FileHandle for OsHandle {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            match FileExt::read_at(&self.file, buffer, offset) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                done => return done,
            }
        }
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.file.write_all_at(bytes, offset)
    }

    fn sync(&self) -> io::Result<()> {
        // fdatasync also persists the file's length. Timestamps and ownership don't matter here.
        if self.needs_sync { self.file.sync_data() } else { Ok(()) }
    }

    fn free_if_removed(&self) -> io::Result<()> {
        let metadata = self.file.metadata()?;
        // Only truncate the file once its last link is gone. A copy of the node's directory may
        // still share it through a hard link.
        if metadata.nlink() == 0 {
            for step in (0..metadata.len().div_ceil(FREE_STEP_BYTES)).rev() {
                self.file.set_len(step * FREE_STEP_BYTES)?;
                std::thread::sleep(FREE_PAUSE);
            }
        }
        Ok(())
    }
}

/// Converts an I/O error to a [`StorageError`] that names the operation and the path.
pub(super) trait IoContext<T> {
    fn context(self, doing: &'static str, path: &Path) -> Result<T, StorageError>;
}

impl<T> IoContext<T> for io::Result<T> {
    fn context(self, doing: &'static str, path: &Path) -> Result<T, StorageError> {
        self.map_err(|source| StorageError::Io { doing, path: path.to_owned(), source })
    }
}

/// Fills `buffer` from `offset`, stopping early only at the end of the file.
pub(super) fn read_full(handle: &dyn FileHandle, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
    let mut done = 0;
    while done < buffer.len() {
        let read = handle.read_at(offset + done as u64, &mut buffer[done..])?;
        if read == 0 {
            break;
        }
        done += read;
    }
    Ok(done)
}

/// Atomically replaces a file by writing, syncing and renaming a temporary file.
pub(super) fn write_atomic(files: &dyn Files, path: &Path, bytes: &[u8]) -> Result<Box<dyn FileHandle>, StorageError> {
    let temporary = temporary(path);
    let handle = files.create(&temporary).context("creating", &temporary)?;
    handle.write_at(0, bytes).context("writing", &temporary)?;
    handle.sync().context("syncing", &temporary)?;
    rename_durably(files, &temporary, path)?;
    Ok(handle)
}

/// Renames a synced file to its final name, durably.
pub(super) fn rename_durably(files: &dyn Files, temporary: &Path, path: &Path) -> Result<(), StorageError> {
    files.rename(temporary, path).context("renaming", temporary)?;
    let dir = durable::parent(path);
    mutant!("skip_dir_sync", files.sync_dir(dir).context("syncing", dir), Ok(()))
}

/// Returns the temporary path that a file is written to before being renamed to `path`.
pub(super) fn temporary(path: &Path) -> PathBuf {
    let mut name = path.file_name().unwrap_or_default().to_owned();
    name.push(".tmp");
    path.with_file_name(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn os_boot_id_is_available_and_stable() {
        let first = OsFiles.boot_id().expect("the system should have a boot id");
        assert_eq!(OsFiles.boot_id(), Some(first));
    }
}
