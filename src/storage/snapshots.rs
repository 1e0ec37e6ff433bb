//! The bodies of snapshots (paper §7).
//!
//! A body begins as a file, named after the last entry that it covers. The file is written under a
//! temporary name, synced and renamed. A snapshot from a leader is written piece by piece and
//! synced periodically, so that the final sync is short.
//!
//! A snapshot takes effect once the database records it. A small body goes into that record, and its
//! file is removed. Only the store's own thread may use the database, so readers get a copy in memory.
//!
//! A body that stays a file gets a record beside it, with its checksum, position and owner. Only `recover`
//! reads that record, when the database has lost its own.
//!
//! A body with a bad checksum is never used.
//!
//! Freeing a large file blocks other syncs, so an old body is unlinked and truncated 4 MiB at a
//! time, unless it has a hard link. A reader would see it shrink; use `snapshot save` for backups.

use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use xxhash_rust::xxh3::Xxh3;

use super::files::{FileHandle, Files, IoContext, read_full, rename_durably, write_atomic};
use super::node_dir::remove_if_exists;
use super::records::{Owner, SnapshotFileRecord, StoredSnapshot};
use super::{Snapshots, StorageError};
use crate::machine::Frozen;
use crate::raft::{BodyHash, Digest, LogPosition, SnapshotMeta, SnapshotPiece};
use crate::util::sync::lock;

const BUFFER_BYTES: usize = 64 << 10;

/// The operation that a [`StorageError::Io`] names after a failed sync.
pub(crate) const SYNCING: &str = "syncing";

/// The maximum number of snapshot bytes to write between syncs. A log sync on the same disk must
/// wait for any unsynced snapshot data, so this bounds that wait.
const UNSYNCED_BYTES_MAX: u64 = 2 << 20;

/// A process-wide counter that makes temporary file names unique.
static NEXT_TEMP_ID: AtomicU64 = AtomicU64::new(0);

/// The snapshot bodies of one store.
#[derive(Debug)]
pub(crate) struct SnapshotBodies {
    files: Arc<dyn Files>,
    dir: PathBuf,
    /// The free space that the store never uses.
    pub(super) min_free_bytes: u64,
    /// The latest snapshot, if its body is in the database.
    in_memory: Mutex<Option<(SnapshotMeta, Bytes)>>,
    /// The most recently read file, kept open for reading the next chunk.
    last_read: Mutex<Option<(LogPosition, Arc<dyn FileHandle>)>>,
    /// The snapshot that is currently being received from a leader.
    incoming: Mutex<Option<Incoming>>,
    /// The snapshot that was verified at startup, remembered so that restoring the state machine
    /// does not verify it again.
    verified: Mutex<Option<(LogPosition, Digest)>>,
}

/// A body that is open for reading.
enum Body {
    Memory(Bytes),
    File(Arc<dyn FileHandle>),
}

impl Body {
    /// Fills `buffer` from `offset`, stopping early only at the end of the body.
    fn read(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::Memory(bytes) => bytes.get(offset as usize..).unwrap_or_default().read(buffer),
            Self::File(handle) => read_full(handle.as_ref(), offset, buffer),
        }
    }
}

#[derive(Debug)]
struct Incoming {
    last: LogPosition,
    temporary: PathBuf,
    handle: Box<dyn FileHandle>,
    hash: BodyHash,
    size_bytes: u64,
    synced_bytes: u64,
}

impl SnapshotBodies {
    /// Manages the snapshot files in `dir`, which must exist.
    pub(crate) fn new(files: Arc<dyn Files>, dir: PathBuf) -> Self {
        Self {
            files,
            dir,
            min_free_bytes: 0,
            in_memory: Mutex::new(None),
            last_read: Mutex::new(None),
            incoming: Mutex::new(None),
            verified: Mutex::new(None),
        }
    }

    /// Returns the path of the snapshot that ends at `last`.
    pub(crate) fn path(&self, last: LogPosition) -> PathBuf {
        self.path_of(last, FileKind::Body)
    }

    fn path_of(&self, last: LogPosition, kind: FileKind) -> PathBuf {
        self.dir.join(format!("{:020}-{:020}.{}", last.term.0, last.index.0, kind.suffix()))
    }

    /// Durably writes the record beside a snapshot file, unless it is there already.
    pub(super) fn write_record(&self, owner: Owner, meta: &SnapshotMeta) -> Result<(), StorageError> {
        let path = self.path_of(meta.last, FileKind::Record);
        let record = SnapshotFileRecord { owner, meta: meta.clone() };
        let bytes = record.to_bytes().map_err(|why| StorageError::Database { doing: "encoding", why })?;
        if let Ok(file) = self.files.open(&path) {
            let mut found = vec![0; bytes.len() + 1];
            if read_full(file.as_ref(), 0, &mut found).is_ok_and(|length| found[..length] == bytes) {
                return Ok(());
            }
        }
        write_atomic(self.files.as_ref(), &path, &bytes).map(drop)
    }

    /// Writes a piece of a snapshot from a leader. The Raft core ensures that pieces are in order.
    pub(super) fn write_piece(&self, piece: &SnapshotPiece) -> Result<(), StorageError> {
        let mut incoming = lock(&self.incoming);
        if piece.offset == 0 {
            if let Some(previous) = incoming.take() {
                self.files.remove(&previous.temporary).context("removing", &previous.temporary)?;
            }
            let temporary = self.temporary(piece.last);
            let handle = self.files.create(&temporary).context("creating", &temporary)?;
            let last = piece.last;
            let hash = BodyHash::default();
            *incoming = Some(Incoming { last, temporary, handle, hash, size_bytes: 0, synced_bytes: 0 });
        }
        let is_next_piece = |file: &&mut Incoming| (file.last, file.size_bytes) == (piece.last, piece.offset);
        let Some(file) = incoming.as_mut().filter(is_next_piece) else {
            let why = format!("the chunk at offset {} does not follow the data received so far", piece.offset);
            return Err(StorageError::Corrupt { path: self.path(piece.last), why });
        };
        file.handle.write_at(file.size_bytes, &piece.bytes).context("writing", &file.temporary)?;
        file.hash.update(&piece.bytes);
        file.size_bytes += piece.bytes.len() as u64;
        if file.size_bytes - file.synced_bytes >= UNSYNCED_BYTES_MAX {
            file.handle.sync().context("syncing", &file.temporary)?;
            file.synced_bytes = file.size_bytes;
        }
        Ok(())
    }

    /// Ensures that a snapshot's body is complete and durable before the database refers to it.
    pub(super) fn complete(&self, meta: &SnapshotMeta) -> Result<(), StorageError> {
        let received = lock(&self.incoming).take_if(|file| file.last.index <= meta.last.index);
        match received {
            Some(file) if file.last == meta.last => self.finish_received(&file, meta),
            Some(older) => self.files.remove(&older.temporary).context("removing", &older.temporary),
            None => Ok(()),
        }?;
        self.check_present(meta)
    }

    fn finish_received(&self, file: &Incoming, meta: &SnapshotMeta) -> Result<(), StorageError> {
        let Incoming { temporary, size_bytes, hash, .. } = file;
        if (*size_bytes, hash.digest()) != (meta.size_bytes, meta.checksum) {
            self.files.remove(temporary).context("removing", temporary)?;
            // The received body doesn't match `meta`. That's fine if a matching one is already on
            // disk: the node may have taken its own snapshot at the same entry in the meantime.
            if self.open_verified(meta).is_ok() {
                return Ok(());
            }
            let path = self.path(meta.last);
            let checksum = hash.digest();
            let announced = format!("expected {} bytes with checksum {}", meta.size_bytes, meta.checksum);
            let why = format!("the body has {size_bytes} bytes with checksum {checksum}; {announced}");
            return Err(StorageError::Corrupt { path, why });
        }
        file.handle.sync().context("syncing", temporary)?;
        rename_durably(self.files.as_ref(), temporary, &self.path(meta.last))
    }

    /// Returns a temporary path for a snapshot. The path must be unique: if the node restarted
    /// within this process, a thread from its previous run may still be writing the same snapshot.
    fn temporary(&self, last: LogPosition) -> PathBuf {
        self.path(last).with_extension(format!("{}.tmp", NEXT_TEMP_ID.fetch_add(1, Ordering::Relaxed)))
    }

    /// Verifies the snapshot that the node starts from. The first [`Snapshots::open`] of that
    /// snapshot then skips verification.
    pub(super) fn verify_for_start(&self, stored: &StoredSnapshot) -> Result<(), StorageError> {
        let meta = &stored.meta;
        if let Some(body) = &stored.body {
            self.verify(meta, &Body::Memory(body.clone()))?;
            *lock(&self.in_memory) = Some((meta.clone(), body.clone()));
        } else {
            self.open_verified(meta)?;
        }
        *lock(&self.verified) = Some((meta.last, meta.checksum));
        Ok(())
    }

    /// Reads a small body into memory, and verifies it.
    pub(super) fn read_whole(&self, meta: &SnapshotMeta) -> Result<Bytes, StorageError> {
        let path = self.path(meta.last);
        let mut buffer = vec![0; meta.size_bytes as usize];
        // A new file comes first, because it may be the replacement for a damaged copy in memory.
        let body = self.open_file(meta).map(Body::File).or_else(|_| self.open_body(meta))?;
        body.read(0, &mut buffer).context("reading", &path)?;
        let bytes = Bytes::from(buffer);
        self.verify(meta, &Body::Memory(bytes.clone()))?;
        Ok(bytes)
    }

    fn open_file(&self, meta: &SnapshotMeta) -> Result<Arc<dyn FileHandle>, StorageError> {
        let path = self.path(meta.last);
        Ok(Arc::from(self.files.open(&path).context("opening", &path)?))
    }

    /// Returns the copy in memory if there is one, and otherwise the file that `open_file` returns.
    fn body_or(
        &self,
        meta: &SnapshotMeta,
        open_file: impl FnOnce() -> Result<Arc<dyn FileHandle>, StorageError>,
    ) -> Result<Body, StorageError> {
        // The lock keeps the body from moving into memory while its file is being opened.
        let in_memory = lock(&self.in_memory);
        match &*in_memory {
            Some((known, body)) if (known.last, known.checksum) == (meta.last, meta.checksum) => {
                Ok(Body::Memory(body.clone()))
            }
            // A replacement for the same entry is a file. Without one, verification reports the mismatch.
            Some((known, body)) if known.last == meta.last => {
                Ok(open_file().map_or_else(|_| Body::Memory(body.clone()), Body::File))
            }
            Some(_) | None => open_file().map(Body::File),
        }
    }

    fn open_body(&self, meta: &SnapshotMeta) -> Result<Body, StorageError> {
        self.body_or(meta, || self.open_file(meta))
    }

    fn open_verified(&self, meta: &SnapshotMeta) -> Result<Body, StorageError> {
        let body = self.open_body(meta)?;
        self.verify(meta, &body)?;
        Ok(body)
    }

    /// Checks that a body matches the size and checksum in `meta`.
    fn verify(&self, meta: &SnapshotMeta, body: &Body) -> Result<(), StorageError> {
        let path = match body {
            Body::Memory(_) => PathBuf::from(format!("the body of snapshot {}", meta.last)),
            Body::File(_) => self.path(meta.last),
        };
        let mut hash = Xxh3::new();
        let mut offset = 0;
        let mut buffer = vec![0; BUFFER_BYTES];
        loop {
            let read = body.read(offset, &mut buffer).context("reading", &path)?;
            if read == 0 {
                break;
            }
            hash.update(&buffer[..read]);
            offset += read as u64;
        }
        let checksum = Digest(hash.digest128());
        if (offset, checksum) == (meta.size_bytes, meta.checksum) {
            return Ok(());
        }
        Err(StorageError::Corrupt {
            path,
            why: format!(
                "it has {offset} bytes with checksum {checksum}; {} bytes with {} were written",
                meta.size_bytes, meta.checksum
            ),
        })
    }

    /// Checks that the snapshot body exists and has the right length, without verifying its
    /// checksum. That is enough if this process has just written and hashed the body.
    fn check_present(&self, meta: &SnapshotMeta) -> Result<(), StorageError> {
        let path = self.path(meta.last);
        let body = self.open_body(meta)?;
        let mut probe = [0; 2];
        let from = meta.size_bytes.saturating_sub(1);
        let read = body.read(from, &mut probe).context("reading", &path)? as u64;
        if from + read == meta.size_bytes {
            return Ok(());
        }
        Err(StorageError::Corrupt { path, why: format!("it is not {} bytes long", meta.size_bytes) })
    }

    /// Renames a corrupt body, so that it is kept for inspection but not used.
    pub(super) fn put_aside(&self, meta: &SnapshotMeta) -> Result<(), StorageError> {
        let path = self.path(meta.last);
        let aside = self.path_of(meta.last, FileKind::BrokenBody);
        match self.files.rename(&path, &aside) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            done => done.context("renaming", &path),
        }
    }

    /// Moves the snapshots that are newer than `used` to the directory `to`, with their records.
    /// Returns the new paths of the bodies.
    pub(super) fn move_newer(&self, used: Option<LogPosition>, to: &Path) -> Result<Vec<PathBuf>, StorageError> {
        let mut moved = Vec::new();
        for name in self.files.list(&self.dir).context("listing", &self.dir)? {
            if position_of(&name) <= used {
                continue;
            }
            self.files.create_dir(to).context("creating", to)?;
            let path = to.join(&name);
            rename_durably(self.files.as_ref(), &self.dir.join(&name), &path)?;
            if is_body(&name) {
                moved.push(path);
            }
        }
        Ok(moved)
    }

    /// Serves a snapshot that the database has recorded, and removes the files that it makes unnecessary.
    pub(super) fn make_current(&self, snapshot: StoredSnapshot) -> Result<(), StorageError> {
        let StoredSnapshot { meta, body } = snapshot;
        let is_in_database = body.is_some();
        *lock(&self.in_memory) = body.map(|body| (meta.clone(), body));
        if is_in_database {
            *lock(&self.last_read) = None;
            for kind in [FileKind::Body, FileKind::Record] {
                remove_if_exists(&self.path_of(meta.last, kind), |path| self.files.remove(path))?;
            }
        }
        self.remove_older(&meta)
    }

    /// Removes the snapshots that `new` supersedes, freeing their space in the background.
    fn remove_older(&self, new: &SnapshotMeta) -> Result<(), StorageError> {
        // An open file would keep its space.
        lock(&self.last_read).take_if(|(last, _)| *last != new.last);
        if new.size_bytes < UNSYNCED_BYTES_MAX {
            return self.remove_others(Some(new.last), false);
        }
        // Open the files before deleting them, so that their space can be freed gradually. Freeing
        // it all at once would block syncs on the same disk.
        let names = self.files.list(&self.dir).context("listing", &self.dir)?;
        let older = names.iter().filter(|name| position_of(name).is_some_and(|last| last < new.last));
        let open: Vec<_> = older.filter_map(|name| self.files.open(&self.dir.join(name)).ok()).collect();
        self.remove_others(Some(new.last), false)?;
        // If freeing fails or the thread can't be spawned, the remaining space is freed when the
        // files are closed.
        let free = move || open.iter().try_for_each(|file| file.free_if_removed());
        let _ = std::thread::Builder::new().name("remove".into()).spawn(free);
        Ok(())
    }

    /// Removes the snapshots older than `keep`. If `all` is set, also removes newer ones. Set it
    /// only while opening the store, when no other thread is writing those files.
    pub(super) fn remove_others(&self, keep: Option<LogPosition>, all: bool) -> Result<(), StorageError> {
        for name in self.files.list(&self.dir).context("listing", &self.dir)? {
            let path = self.dir.join(&name);
            let Some(position) = position_of(&name) else { continue };
            if Some(position) != keep && (all || keep.is_some_and(|keep| position < keep)) {
                self.files.remove(&path).context("removing", &path)?;
            }
        }
        Ok(())
    }

    /// Removes the files that earlier runs did not finish, and returns whether any snapshot remains.
    pub(super) fn remove_unfinished(&self) -> Result<bool, StorageError> {
        let names = match self.files.list(&self.dir) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
            listed => listed.context("listing", &self.dir)?,
        };
        for path in names.iter().map(|name| self.dir.join(name)) {
            if path.extension().is_some_and(|extension| extension == "tmp") {
                self.files.remove(&path).context("removing", &path)?;
            }
        }
        Ok(names.iter().any(|name| is_body(name)))
    }

    /// Opens a file, unless it is still open from the previous chunk.
    fn reopen_file(&self, meta: &SnapshotMeta) -> Result<Arc<dyn FileHandle>, StorageError> {
        let mut last_read = lock(&self.last_read);
        if let Some((last, handle)) = last_read.as_ref()
            && *last == meta.last
        {
            return Ok(Arc::clone(handle));
        }
        let handle = self.open_file(meta)?;
        *last_read = Some((meta.last, Arc::clone(&handle)));
        Ok(handle)
    }
}

/// What the name of a snapshot's file says.
pub(super) struct SnapshotFile {
    /// The last entry that the snapshot covers.
    pub(super) last: LogPosition,
    pub(super) kind: FileKind,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum FileKind {
    Body,
    /// A body that failed verification.
    BrokenBody,
    /// A [`SnapshotFileRecord`]. Older releases ignore these files.
    Record,
}

impl FileKind {
    const fn suffix(self) -> &'static str {
        match self {
            Self::Body => "snap",
            Self::BrokenBody => "snap.broken",
            Self::Record => "snap.meta",
        }
    }
}

impl SnapshotFile {
    pub(super) fn named(name: &str) -> Option<Self> {
        let (position, suffix) = name.split_once('.')?;
        let (term, index) = position.split_once('-')?;
        let kind = [FileKind::Body, FileKind::BrokenBody, FileKind::Record]
            .into_iter()
            .find(|kind| kind.suffix() == suffix)?;
        Some(Self { last: LogPosition::new(index.parse().ok()?, term.parse().ok()?), kind })
    }
}

/// Returns whether `path` is named like one of the files of a node's snapshot.
pub(crate) fn is_snapshot_file(path: &Path) -> bool {
    path.file_name().is_some_and(|name| SnapshotFile::named(&name.to_string_lossy()).is_some())
}

/// Returns the position in the name of a body or its record, which are moved and removed together.
fn position_of(name: &str) -> Option<LogPosition> {
    let file = SnapshotFile::named(name)?;
    if file.kind == FileKind::BrokenBody { None } else { Some(file.last) }
}

fn is_body(name: &str) -> bool {
    SnapshotFile::named(name).is_some_and(|file| file.kind == FileKind::Body)
}

impl Snapshots for SnapshotBodies {
    fn write(&self, last: LogPosition, body: Frozen) -> Result<(u64, Digest), StorageError> {
        let path = self.path(last);
        let temporary = self.temporary(last);
        let handle = self.files.create(&temporary).context("creating", &temporary)?;
        let mut writer = BodyWriter {
            handle: handle.as_ref(),
            hash: Xxh3::new(),
            buffer: Vec::new(),
            written: 0,
            has_sync_failed: false,
        };
        if let Err(source) = body(&mut writer).and_then(|()| writer.flush()) {
            // If this fails too, the next start removes the file.
            let _ = self.files.remove(&temporary);
            let doing = if writer.has_sync_failed { SYNCING } else { "writing" };
            return Err(StorageError::Io { doing, path: temporary, source });
        }
        let size_bytes = writer.written;
        let checksum = Digest(writer.hash.digest128());
        handle.sync().context(SYNCING, &temporary)?;
        // If this replaces a file that is open for reading, its readers keep the old content.
        rename_durably(self.files.as_ref(), &temporary, &path)?;
        let mut last_read = lock(&self.last_read);
        if last_read.as_ref().is_some_and(|(known, _)| *known == last) {
            *last_read = None;
        }
        Ok((size_bytes, checksum))
    }

    fn read(&self, meta: &SnapshotMeta, offset: u64, length: usize) -> Result<Bytes, StorageError> {
        let body = self.body_or(meta, || self.reopen_file(meta))?;
        let length = length.min(meta.size_bytes.saturating_sub(offset) as usize);
        let mut buffer = vec![0; length];
        let read = body.read(offset, &mut buffer).context("reading", &self.path(meta.last))?;
        buffer.truncate(read);
        Ok(Bytes::from(buffer))
    }

    fn open(&self, meta: &SnapshotMeta) -> Result<Box<dyn Read + Send>, StorageError> {
        let is_verified = lock(&self.verified).take() == Some((meta.last, meta.checksum));
        let body = if is_verified { self.open_body(meta) } else { self.open_verified(meta) }?;
        Ok(Box::new(io::BufReader::with_capacity(BUFFER_BYTES, BodyReader { body, offset: 0 })))
    }

    fn free_bytes(&self) -> Option<u64> {
        Some(super::node_dir::free_bytes(&self.dir).ok()??.saturating_sub(self.min_free_bytes))
    }
}

struct BodyWriter<'a> {
    handle: &'a dyn FileHandle,
    hash: Xxh3,
    buffer: Vec<u8>,
    written: u64,
    has_sync_failed: bool,
}

impl Write for BodyWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.buffer.extend_from_slice(bytes);
        if self.buffer.len() >= BUFFER_BYTES {
            self.flush()?;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.handle.write_at(self.written, &self.buffer)?;
        self.hash.update(&self.buffer);
        let before = self.written;
        self.written += self.buffer.len() as u64;
        self.buffer.clear();
        if before / UNSYNCED_BYTES_MAX < self.written / UNSYNCED_BYTES_MAX {
            self.handle.sync().inspect_err(|_| self.has_sync_failed = true)?;
        }
        Ok(())
    }
}

struct BodyReader {
    body: Body,
    offset: u64,
}

impl Read for BodyReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.body.read(self.offset, buffer)?;
        self.offset += read as u64;
        Ok(read)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::contract::model::Log;
    use crate::storage::files::OsFiles;

    /// Returns the bodies in `dir`, where the file of a snapshot has just been written.
    fn with_new_file(dir: &Path) -> (SnapshotBodies, SnapshotMeta) {
        let mut log = Log::default();
        log.append(1, 1, 1);
        let meta = log.meta(1, b"state");
        let bodies = SnapshotBodies::new(Arc::new(OsFiles), dir.to_owned());
        bodies.write(meta.last, Box::new(|file| file.write_all(b"state"))).unwrap();
        (bodies, meta)
    }

    #[test]
    fn new_file_replaces_a_copy_that_was_damaged_in_memory() {
        let dir = tempfile::tempdir().unwrap();
        let (bodies, meta) = with_new_file(dir.path());
        *lock(&bodies.in_memory) = Some((meta.clone(), "stale".into()));
        assert_eq!(bodies.read_whole(&meta).unwrap(), "state");
    }

    #[test]
    fn file_is_closed_once_its_body_is_in_the_database() {
        let dir = tempfile::tempdir().unwrap();
        let (bodies, meta) = with_new_file(dir.path());
        bodies.read(&meta, 0, 1).unwrap();
        bodies.make_current(StoredSnapshot { meta, body: Some("state".into()) }).unwrap();
        assert!(lock(&bodies.last_read).is_none());
    }
}
