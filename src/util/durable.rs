//! Small files that survive a crash whole.
//!
//! Kept true: when a function returns `Ok`, its file is on disk under its name; a reader, or a crash, never finds half of
//! one; a symbolic link at the path is never written through.
//! Not here: the files of a node's store, whose disk can be simulated (`storage/files.rs`).

use std::ffi::OsStr;
use std::fs::{self, DirBuilder, File, OpenOptions, Permissions, TryLockError};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use tempfile::NamedTempFile;

/// How long a lock is tried for.
const LOCKED_FOR: Duration = Duration::from_millis(500);

/// Locks a file, which marks a folder as in use. A process that is just being started may hold the lock of a node that has ended,
/// so it is tried again for a moment.
pub fn lock(file: &File) -> Result<(), TryLockError> {
    let until = Instant::now() + LOCKED_FOR;
    loop {
        match file.try_lock() {
            Err(TryLockError::WouldBlock) if Instant::now() < until => std::thread::sleep(LOCKED_FOR / 50),
            done => return done,
        }
    }
}

/// Mode of a file that only its owner may read and write.
pub const PRIVATE: u32 = 0o600;

/// Writes `bytes` to a new file; fails with `AlreadyExists` when something has that name.
pub fn create(path: &Path, mode: u32, bytes: &[u8]) -> io::Result<()> {
    let mut file = OpenOptions::new().write(true).create_new(true).mode(mode).open(path)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    sync_dir(parent(path))
}

/// Writes `bytes` to a file, in place of what has that name: first under another name, then renamed. Two writers at once
/// do not mix; the last one wins.
pub fn replace(path: &Path, mode: u32, bytes: &[u8]) -> io::Result<()> {
    let mut new = NewFile::new(path, mode)?;
    new.write_all(bytes)?;
    new.publish(true)
}

/// A temporary file is named after its final name, followed by this many random characters and this suffix.
const RANDOM_BYTES: usize = 6;
const PARTIAL: &str = ".raft-tui-partial";

/// A file that is written piece by piece, and gets its name when it is complete. If it is dropped before, nothing is left.
#[derive(Debug)]
pub struct NewFile {
    file: NamedTempFile,
    path: PathBuf,
}

impl NewFile {
    /// Begins a file that will have the name `path`.
    pub fn new(path: &Path, mode: u32) -> io::Result<Self> {
        let file = tempfile::Builder::new()
            .prefix(path.file_name().unwrap_or_default())
            .rand_bytes(RANDOM_BYTES)
            .suffix(PARTIAL)
            .permissions(Permissions::from_mode(mode))
            .tempfile_in(parent(path))
            // The original message names the temporary file, which means nothing to the user.
            .map_err(|error| {
                io::Error::new(error.kind(), error.to_string().split(" at path ").next().unwrap_or_default())
            })?;
        // The lock shows that its writer is alive. Not every file system has locks.
        let _ = file.as_file().try_lock();
        Ok(Self { file, path: path.to_owned() })
    }

    /// Deletes the partial files that killed writers of `path` have left. What cannot be deleted only costs space.
    pub fn remove_abandoned(path: &Path) {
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

    /// The unpublished file, for reading what was written.
    #[must_use]
    pub fn as_file(&self) -> &File {
        self.file.as_file()
    }

    /// Syncs it and gives it its name. Unless it `replaces` what has that name, it fails with `AlreadyExists` then.
    pub fn publish(self, replaces: bool) -> io::Result<()> {
        let Self { file, path } = self;
        file.as_file().sync_all()?;
        if replaces {
            file.persist(&path)?
        } else {
            file.persist_noclobber(&path)?
        };
        sync_dir(parent(&path))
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

/// Renames a log file to `PATH.1`, that one to `PATH.2` and so on, keeping `kept` of them. Returns a new, empty file at `path`.
pub fn rotate(path: &Path, kept: u32) -> io::Result<File> {
    let numbered = |number: u32| path.with_added_extension(number.to_string());
    for number in (1..kept).rev().filter(|number| numbered(*number).exists()) {
        fs::rename(numbered(number), numbered(number + 1))?;
    }
    fs::rename(path, numbered(1))?;
    OpenOptions::new().append(true).create_new(true).mode(PRIVATE).open(path)
}

/// Where files go that nobody keeps. An empty `TMPDIR` is none, and not the folder in which the program was started.
#[must_use]
pub fn temporary() -> PathBuf {
    let folder = std::env::temp_dir();
    if folder.as_os_str().is_empty() { PathBuf::from("/tmp") } else { folder }
}

/// Makes the names in a folder durable: files that were created, renamed or removed there.
pub fn sync_dir(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

/// Creates a directory and its missing parents with mode 0700, and makes their names durable.
pub fn create_dir_all(path: &Path) -> io::Result<()> {
    let missing: Vec<_> = path.ancestors().take_while(|path| !path.as_os_str().is_empty() && !path.exists()).collect();
    DirBuilder::new().recursive(true).mode(0o700).create(path)?;
    missing.into_iter().try_for_each(|created| sync_dir(parent(created)))
}

/// Checks that files can be written in a directory, once it and its missing parents are created.
pub fn check_directory(path: &Path) -> io::Result<()> {
    let existing = path.ancestors().find(|path| path.exists()).unwrap_or_else(|| Path::new("."));
    if !existing.is_dir() {
        return Err(io::Error::new(io::ErrorKind::NotADirectory, format!("{} is not a directory", existing.display())));
    }
    Ok(rustix::fs::access(existing, rustix::fs::Access::WRITE_OK | rustix::fs::Access::EXEC_OK)?)
}

/// Follows symbolic links to the file that a write would change, which need not exist.
#[must_use]
pub fn link_target(path: &Path) -> PathBuf {
    let follow = |path: &PathBuf| Some(parent(path).join(fs::read_link(path).ok()?));
    // The bound ends a loop of links.
    std::iter::successors(Some(path.to_owned()), follow).take(40).last().unwrap_or_default()
}

/// Whether a file system, a file manager or an archiver puts this name into directories, whoever owns them.
#[must_use]
pub fn is_of_file_system(name: &OsStr) -> bool {
    is_litter(name) || ["lost+found", ".snapshot", ".zfs"].iter().any(|known| name == *known)
}

/// Whether this is the name of a file that a file manager, an archiver or NFS leaves behind, and that is safe to delete.
#[must_use]
pub fn is_litter(name: &OsStr) -> bool {
    let name = name.to_string_lossy();
    [".DS_Store", "Thumbs.db", "desktop.ini", ".directory"].contains(&&*name)
        || ["._", ".nfs", ".fuse_hidden"].iter().any(|prefix| name.starts_with(prefix))
}

/// The folder that `path` is in.
#[must_use]
pub fn parent(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or_else(|| Path::new("."))
}
