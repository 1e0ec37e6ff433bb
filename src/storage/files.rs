//! The small file layer under fence, mark, snapshots and known peers.
//!
//! Everything that a store keeps outside its database is written through [`Files`], so that tests can replace the disk and
//! crash it after every single step.
//!
//! Kept true: folders have mode 0700, files 0600; a symbolic link is never followed when a file is opened.
//! Not here: the contents of the files (`slots.rs`, `snapshots.rs`, `known.rs`); the database (`fjall/`), which writes its
//! own.

use std::fmt::Debug;
use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::StorageError;
use crate::util::durable;
use crate::util::mutants::mutant;

/// So much of a removed file is freed at once. Syncs on the same disk wait meanwhile: 40 ms and more for 260 MiB.
const FREE_STEP_BYTES: u64 = 4 << 20;
const FREE_PAUSE: Duration = Duration::from_millis(10);

/// Operations on files and folders.
pub trait Files: Send + Sync + Debug {
    /// Opens an existing file for reading and writing.
    fn open(&self, path: &Path) -> io::Result<Box<dyn FileHandle>>;
    /// Creates a file for reading and writing, or empties one that exists.
    fn create(&self, path: &Path) -> io::Result<Box<dyn FileHandle>>;
    /// Renames a file; replaces `to` if that exists.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Removes a file.
    fn remove(&self, path: &Path) -> io::Result<()>;
    /// Makes the names in a folder durable.
    fn sync_dir(&self, path: &Path) -> io::Result<()>;
    /// Creates a folder and its parents; one that exists is no error.
    fn create_dir(&self, path: &Path) -> io::Result<()>;
    /// The names in a folder, sorted.
    fn list(&self, path: &Path) -> io::Result<Vec<String>>;
    /// Which boot of the machine this is, if that is known. Until the next one the system keeps what was written, synced or
    /// not.
    fn boot(&self) -> Option<u128> {
        None
    }
}

/// An open file.
pub trait FileHandle: Send + Sync + Debug {
    /// Reads at most `buffer.len()` bytes at `offset`; 0 at the end.
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize>;
    /// Writes all of `bytes` at `offset`.
    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()>;
    /// Makes all that was written durable.
    fn sync(&self) -> io::Result<()>;
    /// Frees the space of a file that has no name any more, in steps with pauses. Other files stay as they are.
    fn free_if_removed(&self) -> io::Result<()> {
        Ok(())
    }
}

/// The operating system's files.
#[derive(Clone, Copy, Debug, Default)]
pub struct OsFiles;

fn options() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.read(true).write(true).mode(0o600).custom_flags(rustix::fs::OFlags::NOFOLLOW.bits().cast_signed());
    options
}

impl Files for OsFiles {
    fn open(&self, path: &Path) -> io::Result<Box<dyn FileHandle>> {
        Ok(Box::new(OsHandle(options().open(path)?)))
    }

    fn create(&self, path: &Path) -> io::Result<Box<dyn FileHandle>> {
        Ok(Box::new(OsHandle(options().create(true).truncate(true).open(path)?)))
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

    fn boot(&self) -> Option<u128> {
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
struct OsHandle(File);

impl FileHandle for OsHandle {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            match FileExt::read_at(&self.0, buffer, offset) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                done => return done,
            }
        }
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.0.write_all_at(bytes, offset)
    }

    fn sync(&self) -> io::Result<()> {
        // fdatasync includes the length of a file that grew; times and owners are not needed here.
        self.0.sync_data()
    }

    fn free_if_removed(&self) -> io::Result<()> {
        let metadata = self.0.metadata()?;
        // A copy of the folder may have a hard link to it.
        if metadata.nlink() == 0 {
            for step in (0..metadata.len().div_ceil(FREE_STEP_BYTES)).rev() {
                self.0.set_len(step * FREE_STEP_BYTES)?;
                std::thread::sleep(FREE_PAUSE);
            }
        }
        Ok(())
    }
}

/// Adds the operation and the path to an error of the operating system.
pub(super) trait Doing<T> {
    fn doing(self, doing: &'static str, path: &Path) -> Result<T, StorageError>;
}

impl<T> Doing<T> for io::Result<T> {
    fn doing(self, doing: &'static str, path: &Path) -> Result<T, StorageError> {
        self.map_err(|source| StorageError::Io { doing, path: path.to_owned(), source })
    }
}

/// Reads `buffer.len()` bytes at `offset`, or as many as there are.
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

/// Writes a whole file under a temporary name, syncs and renames it: a crash leaves the old file or the new one.
pub(super) fn write_whole(files: &dyn Files, path: &Path, bytes: &[u8]) -> Result<Box<dyn FileHandle>, StorageError> {
    let temporary = temporary(path);
    let handle = files.create(&temporary).doing("creating", &temporary)?;
    handle.write_at(0, bytes).doing("writing", &temporary)?;
    handle.sync().doing("syncing", &temporary)?;
    put_in_place(files, &temporary, path)?;
    Ok(handle)
}

/// Renames a synced file to its final name, durably.
pub(super) fn put_in_place(files: &dyn Files, temporary: &Path, path: &Path) -> Result<(), StorageError> {
    files.rename(temporary, path).doing("renaming", temporary)?;
    let folder = durable::parent(path);
    mutant!("skip_dir_sync", files.sync_dir(folder).doing("syncing", folder), Ok(()))
}

/// The name under which a file is written before it replaces the old one.
pub(super) fn temporary(path: &Path) -> PathBuf {
    let mut name = path.file_name().unwrap_or_default().to_owned();
    name.push(".tmp");
    path.with_file_name(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn boot_id_is_available_and_stable() {
        let first = OsFiles.boot().expect("the system should have a boot id");
        assert_eq!(OsFiles.boot(), Some(first));
    }
}
