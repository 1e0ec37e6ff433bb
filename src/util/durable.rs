//! Crash-safe file operations and related path helpers.
//!
//! A file that is created, replaced or published here is durable when the function returns `Ok`,
//! and a symbolic link at its path is never written through. All three are atomic. A
//! node's store uses `storage::files` instead, so that its disk can be simulated.

use std::ffi::OsStr;
use std::fs::{self, DirBuilder, File, OpenOptions, Permissions, TryLockError};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use tempfile::NamedTempFile;

/// How long to keep retrying a file lock.
const LOCK_TIMEOUT: Duration = Duration::from_millis(500);

static DISPOSABLE: OnceLock<PathBuf> = OnceLock::new();

/// Declares that nothing in a temporary directory is needed after this process ends, so that its
/// files need no syncs. Only the first call has an effect.
pub(crate) fn make_disposable(directory: &tempfile::TempDir) {
    DISPOSABLE.get_or_init(|| directory.path().to_owned());
}

/// Returns the disposable directory if `path` is in it.
pub(crate) fn disposable_root(path: &Path) -> Option<&'static Path> {
    DISPOSABLE.get().map(PathBuf::as_path).filter(|root| path.starts_with(root))
}

pub(crate) fn needs_sync(path: &Path) -> bool {
    disposable_root(path).is_none()
}

/// Locks a file to mark its directory as in use.
///
/// If the lock is taken, this retries briefly. A child process holds copies of its parent's locks
/// while it is being spawned. The lock of a node that has just stopped can therefore linger for a
/// moment.
pub(crate) fn lock(file: &File) -> Result<(), TryLockError> {
    let deadline = Instant::now() + LOCK_TIMEOUT;
    loop {
        match file.try_lock() {
            Err(TryLockError::WouldBlock) if Instant::now() < deadline => std::thread::sleep(LOCK_TIMEOUT / 50),
            result => return result,
        }
    }
}

/// Mode of a file that only its owner may read and write.
pub(crate) const PRIVATE: u32 = 0o600;

/// Writes `bytes` to a new file. Fails with `AlreadyExists` if the path exists.
pub(crate) fn create(path: &Path, mode: u32, bytes: &[u8]) -> io::Result<()> {
    let mut new = NewFile::new(path, mode)?;
    new.write_all(bytes)?;
    new.publish(false)
}

/// Atomically replaces the file at `path` with `bytes`. With concurrent writers, the last one wins.
pub(crate) fn replace(path: &Path, mode: u32, bytes: &[u8]) -> io::Result<()> {
    let mut new = NewFile::new(path, mode)?;
    new.write_all(bytes)?;
    new.publish(true)
}

/// The number of random characters in a temporary file's name. The name consists of the target
/// file's name, these characters, and the [`PARTIAL`] suffix.
const RANDOM_BYTES: usize = 6;
const PARTIAL: &str = ".raft-tui-partial";

/// A temporary file that is moved to its final path once complete, or deleted if dropped first.
#[derive(Debug)]
pub(crate) struct NewFile {
    file: NamedTempFile,
    path: PathBuf,
}

impl NewFile {
    /// Creates a temporary file that will be published at `path`.
    pub(crate) fn new(path: &Path, mode: u32) -> io::Result<Self> {
        let file = tempfile::Builder::new()
            .prefix(path.file_name().unwrap_or_default())
            .rand_bytes(RANDOM_BYTES)
            .suffix(PARTIAL)
            .permissions(Permissions::from_mode(mode))
            .tempfile_in(parent(path))
            // Strip the temporary file's path from the error message, because it means nothing to
            // the user.
            .map_err(|error| {
                io::Error::new(error.kind(), error.to_string().split(" at path ").next().unwrap_or_default())
            })?;
        // The lock tells `remove_abandoned` that the file is still being written. Ignore errors,
        // because some file systems do not support locks.
        let _ = file.as_file().try_lock();
        Ok(Self { file, path: path.to_owned() })
    }

    /// Deletes temporary files that killed processes left behind while writing `path`. Errors are
    /// ignored, since leftovers only waste space.
    pub(crate) fn remove_abandoned(path: &Path) {
        let prefix = path.file_name().unwrap_or_default().as_encoded_bytes();
        for entry in fs::read_dir(parent(path)).into_iter().flatten().flatten() {
            let name = entry.file_name();
            let random =
                name.as_encoded_bytes().strip_prefix(prefix).and_then(|rest| rest.strip_suffix(PARTIAL.as_bytes()));
            let is_partial = random.is_some_and(|random| random.len() == RANDOM_BYTES) && entry.path().is_file();
            if is_partial && File::open(entry.path()).is_ok_and(|file| file.try_lock().is_ok()) {
                let _ = fs::remove_file(entry.path());
            }
        }
    }

    /// Returns the temporary file, so that its contents can be read back.
    pub(crate) fn as_file(&self) -> &File {
        self.file.as_file()
    }

    /// Syncs the file and moves it to its final path. Fails with `AlreadyExists` if the path exists
    /// and `overwrite` is false.
    pub(crate) fn publish(self, overwrite: bool) -> io::Result<()> {
        let Self { file, path } = self;
        if needs_sync(&path) {
            file.as_file().sync_all()?;
        }
        if overwrite {
            file.persist(&path)?
        } else {
            file.persist_noclobber(&path)?
        };
        sync_dir(parent(&path))
    }
}

impl io::Seek for NewFile {
    fn seek(&mut self, to: io::SeekFrom) -> io::Result<u64> {
        self.file.seek(to)
    }
}

impl io::Write for NewFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

/// Rotates a log file to `PATH.1`, `PATH.1` to `PATH.2` and so on, keeping `kept` old files.
/// Returns a new, empty file at `path`.
pub(crate) fn rotate(path: &Path, kept: u32) -> io::Result<File> {
    let numbered = |number: u32| path.with_added_extension(number.to_string());
    for number in (1..kept).rev().filter(|number| numbered(*number).exists()) {
        fs::rename(numbered(number), numbered(number + 1))?;
    }
    fs::rename(path, numbered(1))?;
    OpenOptions::new().append(true).create_new(true).mode(PRIVATE).open(path)
}

/// Returns the directory for temporary files. An empty `TMPDIR` means `/tmp`, not the working
/// directory.
pub(crate) fn temp_dir() -> PathBuf {
    let dir = std::env::temp_dir();
    if dir.as_os_str().is_empty() { PathBuf::from("/tmp") } else { dir }
}

/// Makes the creation, renaming and removal of a directory's entries durable.
pub(crate) fn sync_dir(path: &Path) -> io::Result<()> {
    if needs_sync(path) { File::open(path)?.sync_all() } else { Ok(()) }
}

/// Creates a directory and its missing parents with mode 0700, and makes their names durable.
pub(crate) fn create_dir_all(path: &Path) -> io::Result<()> {
    let missing: Vec<_> = path.ancestors().take_while(|path| !path.as_os_str().is_empty() && !path.exists()).collect();
    DirBuilder::new().recursive(true).mode(0o700).create(path)?;
    missing.into_iter().try_for_each(|created| sync_dir(parent(created)))
}

/// Checks that `path` is a writable directory, or could be created as one.
pub(crate) fn check_directory(path: &Path) -> io::Result<()> {
    let existing = path.ancestors().find(|path| path.exists()).unwrap_or_else(|| Path::new("."));
    if !existing.is_dir() {
        return Err(io::Error::new(io::ErrorKind::NotADirectory, format!("{} is not a directory", existing.display())));
    }
    Ok(rustix::fs::access(existing, rustix::fs::Access::WRITE_OK | rustix::fs::Access::EXEC_OK)?)
}

/// Follows symbolic links and returns the file that writing to `path` would change. That file need
/// not exist.
pub(crate) fn link_target(path: &Path) -> PathBuf {
    let follow = |path: &PathBuf| Some(parent(path).join(fs::read_link(path).ok()?));
    // Limit the depth in case the links form a cycle.
    std::iter::successors(Some(path.to_owned()), follow).take(40).last().unwrap_or_default()
}

/// Returns whether `name` is one that file systems, file managers or archivers create on their own
/// in arbitrary directories.
pub(crate) fn is_system_entry(name: &OsStr) -> bool {
    is_junk_file(name) || ["lost+found", ".snapshot", ".zfs"].iter().any(|known| name == *known)
}

/// Returns whether this is a junk file from a file manager, an archiver or NFS, which is safe to
/// delete.
pub(crate) fn is_junk_file(name: &OsStr) -> bool {
    let name = name.to_string_lossy();
    [".DS_Store", "Thumbs.db", "desktop.ini", ".directory"].contains(&&*name)
        || ["._", ".nfs", ".fuse_hidden"].iter().any(|prefix| name.starts_with(prefix))
}

/// Returns the directory that contains `path`, or `.` for a bare file name.
pub(crate) fn parent(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or_else(|| Path::new("."))
}
