//! A directory of rotating recordings (`docs/reference/formats.md`, "Recording directories").
//!
//! Each file is a complete recording. A *run* is one session of the recorder. The files of a run
//! share a time scale and can be joined; those of different runs cannot.
//!
//! A file is counted, read or deleted only if both its name and its header are the recorder's.

use std::fs::{self, File, TryLockError};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use time::OffsetDateTime;
use time::format_description::well_known::Iso8601;

use super::file::MAGIC;
use super::growing::BackgroundSync;
use super::{Block, Recording};
use crate::util::durable;
use crate::util::text::utc;

/// A file ends when it spans this much time.
const FILE_MS: u64 = 10 * 60 * 1_000;

/// A file ends at this size, or at an eighth of the directory's limit if that is less.
const FILE_BYTES: u64 = 8 << 20;

/// One file of the directory. Files sort in the order of writing, even if the clock was set back.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Segment {
    pub run: u32,
    pub part: u32,
    pub began_unix_ms: u64,
    pub path: PathBuf,
    pub bytes: u64,
}

fn file_name(run: u32, part: u32, unix_ms: u64) -> String {
    format!("watch-{run:04}-{part:06}-{}.rtd", utc(Duration::from_millis(unix_ms)).replace(['-', ':'], ""))
}

impl Segment {
    /// Returns `None` if the file is not the recorder's.
    fn read(path: PathBuf) -> Option<io::Result<Self>> {
        let name = path.file_name()?.to_str()?;
        let mut fields = name.strip_prefix("watch-")?.strip_suffix(".rtd")?.split('-');
        let run = fields.next()?.parse().ok()?;
        let part = fields.next()?.parse().ok()?;
        let began = OffsetDateTime::parse(fields.next()?, &Iso8601::DEFAULT).ok()?;
        // The parser reads fractions as floating-point numbers, so round the result.
        let began_unix_ms = u64::try_from((began.unix_timestamp_nanos() + 500_000) / 1_000_000).ok()?;
        let bytes = path.symlink_metadata().ok().filter(fs::Metadata::is_file)?.len();
        if name != file_name(run, part, began_unix_ms) {
            return None;
        }
        let mut start = Vec::new();
        match File::open(&path).and_then(|file| file.take(MAGIC.len() as u64).read_to_end(&mut start)) {
            Err(error) => (error.kind() != io::ErrorKind::NotFound).then_some(Err(error)),
            // A recorder may have been killed before it wrote the header.
            Ok(_) => MAGIC.starts_with(&start).then_some(Ok(Self { run, part, began_unix_ms, path, bytes })),
        }
    }
}

/// Lists the recorder's files, oldest first.
pub(crate) fn segments(directory: &Path) -> io::Result<Vec<Segment>> {
    let mut all = Vec::new();
    for entry in fs::read_dir(directory)? {
        all.extend(Segment::read(entry?.path()).transpose()?);
    }
    all.sort();
    Ok(all)
}

#[derive(Debug)]
struct OpenSegment {
    file: File,
    path: PathBuf,
    first_ms: u64,
    free_bytes: u64,
}

/// Appends blocks to a directory, and deletes the oldest files to stay within a limit.
#[derive(Debug)]
pub(crate) struct DirectoryWriter {
    path: PathBuf,
    limit_bytes: u64,
    run: u32,
    part: u32,
    current: Option<OpenSegment>,
    sync: BackgroundSync,
    _lock: File,
}

impl DirectoryWriter {
    /// Creates the directory if necessary, and locks it against other recorders.
    pub(crate) fn open(path: &Path, limit_bytes: u64) -> io::Result<Self> {
        durable::create_dir_all(path)?;
        let lock = File::open(path)?;
        // Other errors mean that the file system cannot lock a directory.
        if matches!(durable::lock(&lock), Err(TryLockError::WouldBlock)) {
            let message = "another recorder is using it; stop that one, or choose another directory";
            return Err(io::Error::new(io::ErrorKind::AlreadyExists, message));
        }
        let run = segments(path)?.last().map_or(0, |last| last.run);
        let sync = BackgroundSync::default();
        Ok(Self { path: path.to_owned(), limit_bytes, run, part: 0, current: None, sync, _lock: lock })
    }

    /// Starts a new run, whose times start at zero.
    pub(crate) fn begin_run(&mut self) {
        self.run = self.run.saturating_add(1);
        self.part = 0;
        self.current = None;
    }

    /// Appends a block that began at `unix_ms`. After an error, the next block starts a new file.
    pub(crate) fn append(&mut self, block: &Block, unix_ms: u64) -> io::Result<()> {
        let bytes = block.to_bytes();
        let length = bytes.len() as u64;
        let fits = |open: &OpenSegment| {
            length <= open.free_bytes && block.first_ms < open.first_ms + FILE_MS && open.path.exists()
        };
        let open = if let Some(mut open) = self.current.take().filter(fits) {
            open.file.write_all(&bytes)?;
            open.free_bytes -= length;
            open
        } else {
            self.create(block, unix_ms)?
        };
        self.sync.start(&open.file)?;
        self.current = Some(open);
        Ok(())
    }

    /// Makes room for a whole file, and creates it with its first block.
    fn create(&mut self, block: &Block, unix_ms: u64) -> io::Result<OpenSegment> {
        let mut bytes = Vec::new();
        Recording { blocks: vec![block.clone()] }.write_to(&mut bytes)?;
        let reserved = FILE_BYTES.min(self.limit_bytes / 8).max(bytes.len() as u64);
        let allowed = self.limit_bytes.checked_sub(reserved);
        let allowed = allowed.ok_or_else(|| io::Error::other("one block exceeds the limit; raise --record-limit"))?;
        durable::create_dir_all(&self.path)?;
        let mut kept = 0;
        for old in segments(&self.path)?.iter().rev() {
            kept += old.bytes;
            if kept > allowed {
                fs::remove_file(&old.path)?;
            }
        }
        self.part += 1;
        let path = self.path.join(file_name(self.run, self.part, unix_ms));
        let mut file = File::options().write(true).create_new(true).mode(durable::PRIVATE).open(&path)?;
        if let Err(error) = file.write_all(&bytes) {
            // On a full disk, every attempt would otherwise leave an empty file.
            let _ = fs::remove_file(&path);
            return Err(error);
        }
        Ok(OpenSegment { file, path, first_ms: block.first_ms, free_bytes: reserved - bytes.len() as u64 })
    }
}
