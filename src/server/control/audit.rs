//! The audit log: who asked to change what on this node, and what came of it.
//!
//! One JSON object a line in a file of the node's folder. Each line carries the hash of the line before, so a line that
//! is changed, taken out or put in is noticed by [`verify`] (not against one who writes the whole file anew: copy it away
//! for that). Lines go through a bounded queue to a thread of its own; what finds no room is counted, and the next line
//! says how many are missing.
//!
//! Kept true: nobody waits for the disk here; a line holds nothing that a terminal would obey, and no secret.
//! Not here: what is worth a line (`policy.rs`, `server/`).

use std::fs::{File, OpenOptions};
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread::JoinHandle;
use std::time::{SystemTime, UNIX_EPOCH};

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_128;

use crate::util::durable;
use crate::util::text::{clip, is_safe, sanitize_str, utc};

/// Its name in the node's folder.
pub const FILE: &str = "audit.log";

/// A file of so many bytes is put aside, and so many are kept.
const FILE_BYTES_MAX: u64 = 8 << 20;
const FILES_KEPT: u32 = 4;

/// Lines that wait for the disk.
const WAITING: usize = 1_024;

/// Longest field, in cells.
const FIELD_CELLS: usize = 400;

/// Longest line that is read back, in bytes.
const LINE_BYTES_MAX: u64 = 16 << 10;

/// What is worth a line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuditEntry {
    /// As `name` or, unproved, `~name`; `node` where it was the node itself.
    pub who: String,
    pub address: String,
    /// What its connection may.
    pub access: String,
    pub session: u128,
    /// What was asked, or what ended.
    pub what: String,
    /// What came of it.
    pub result: String,
}

/// A line as it is written.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Line {
    /// The version of the line's format. Lines of release 3286fd2 have only `format`.
    #[serde(default)]
    version: u32,
    /// Deprecated: use `version`. Lines of release 8ee281b do not have it.
    #[serde(default)]
    format: u32,
    number: u64,
    /// UTC.
    at: String,
    who: String,
    address: String,
    access: String,
    session: String,
    what: String,
    result: String,
    /// Lines before this one that found no room.
    #[serde(default, skip_serializing_if = "is_zero")]
    missing: u64,
    /// Hash of the line before, without its end.
    before: String,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde hands in references")]
fn is_zero(number: &u64) -> bool {
    *number == 0
}

/// A hand on the log; clones write into the same.
#[derive(Clone, Debug)]
pub struct Audit {
    entries: Option<SyncSender<(SystemTime, AuditEntry)>>,
    missing: Arc<AtomicU64>,
}

/// The thread that writes; it ends when the last hand is gone.
#[derive(Debug)]
pub struct Writing {
    thread: JoinHandle<()>,
}

impl Writing {
    /// Waits until everything is on disk. The hands must be gone first.
    pub fn finish(self) {
        // A panic of that thread has been told by the panic hook.
        let _ = self.thread.join();
    }
}

/// A log whose folder is not known to be ours yet: what is told waits.
#[derive(Debug)]
pub struct AuditQueue {
    taken: Receiver<(SystemTime, AuditEntry)>,
    missing: Arc<AtomicU64>,
}

impl AuditQueue {
    /// Goes on with the log in `folder`, or begins it, and writes what waits.
    pub fn open(self, folder: &Path) -> io::Result<Writing> {
        let log = Log::open(&folder.join(FILE))?;
        let Self { taken, missing } = self;
        let thread = std::thread::Builder::new().name("audit".into()).spawn(move || write(log, &taken, &missing))?;
        Ok(Writing { thread })
    }
}

impl Audit {
    /// One whose folder comes later.
    #[must_use]
    pub fn waiting() -> (Self, AuditQueue) {
        let (entries, taken) = sync_channel(WAITING);
        let missing = Arc::<AtomicU64>::default();
        (Self { entries: Some(entries), missing: Arc::clone(&missing) }, AuditQueue { taken, missing })
    }

    /// Goes on with the log in `folder`, or begins it.
    pub fn open(folder: &Path) -> io::Result<(Self, Writing)> {
        let (audit, waiting) = Self::waiting();
        Ok((audit, waiting.open(folder)?))
    }

    /// One that writes nothing.
    #[must_use]
    pub fn none() -> Self {
        Self { entries: None, missing: Arc::default() }
    }

    /// Writes a line soon, if there is room for it.
    pub fn tell(&self, entry: AuditEntry) {
        let Some(entries) = &self.entries else { return };
        tracing::info!(who = %entry.who, address = %entry.address, result = %entry.result, "audit: {}", entry.what);
        if entries.try_send((SystemTime::now(), entry)).is_err() {
            self.missing.fetch_add(1, Ordering::Relaxed);
        }
    }
}

fn write(mut log: Log, taken: &Receiver<(SystemTime, AuditEntry)>, missing: &AtomicU64) {
    while let Ok(first) = taken.recv() {
        let mut next = Some(first);
        let written = (|| {
            while let Some((at, entry)) = next {
                log.append(at, entry, missing.swap(0, Ordering::Relaxed))?;
                next = taken.try_recv().ok();
            }
            log.file.sync_data()
        })();
        if let Err(error) = written {
            missing.fetch_add(1, Ordering::Relaxed);
            tracing::error!(%error, "the audit log cannot be written");
        }
    }
}

#[derive(Debug)]
struct Log {
    path: PathBuf,
    file: File,
    bytes: u64,
    number: u64,
    before: u128,
}

impl Log {
    fn open(path: &Path) -> io::Result<Self> {
        let mut options = OpenOptions::new();
        options.read(true).append(true).create(true).mode(0o600);
        options.custom_flags(rustix::fs::OFlags::NOFOLLOW.bits().cast_signed());
        let mut file = options.open(path)?;
        let bytes = file.metadata()?.len();
        file.seek(SeekFrom::Start(bytes.saturating_sub(LINE_BYTES_MAX)))?;
        let mut end = Vec::new();
        (&file).take(LINE_BYTES_MAX).read_to_end(&mut end)?;
        let mut log = Self { path: path.to_owned(), file, bytes, number: 0, before: 0 };
        if !end.is_empty() && !end.ends_with(b"\n") {
            // The last line was cut off by a crash: it stays, as evidence, and the next begins a line of its own.
            log.file.write_all(b"\n")?;
            log.bytes += 1;
            end.push(b'\n');
        }
        let last = end.strip_suffix(b"\n").map(|end| end.rsplit(|byte| *byte == b'\n').next().unwrap_or_default());
        if let Some(last) = last {
            log.before = xxh3_128(last);
            let lines = end.split(|byte| *byte == b'\n').rev();
            log.number = lines
                .filter_map(|line| serde_json::from_slice::<Line>(line).ok())
                .map(|line| line.number)
                .max()
                .unwrap_or(0);
        }
        Ok(log)
    }

    fn append(&mut self, at: SystemTime, entry: AuditEntry, missing: u64) -> io::Result<()> {
        self.number += 1;
        let short = |text: String| {
            let text = if is_safe(&text) { text } else { sanitize_str(&text) };
            clip(&text, FIELD_CELLS)
        };
        let line = Line {
            version: 1,
            format: 1,
            number: self.number,
            at: utc(at.duration_since(UNIX_EPOCH).unwrap_or_default()),
            who: short(entry.who),
            address: short(entry.address),
            access: short(entry.access),
            session: format!("{:032x}", entry.session),
            what: short(entry.what),
            result: short(entry.result),
            missing,
            before: format!("{:032x}", self.before),
        };
        let mut bytes = serde_json::to_vec(&line)?;
        self.before = xxh3_128(&bytes);
        bytes.push(b'\n');
        if self.bytes > 0 && self.bytes + bytes.len() as u64 > FILE_BYTES_MAX {
            self.turn_over()?;
        }
        self.file.write_all(&bytes)?;
        self.bytes += bytes.len() as u64;
        Ok(())
    }

    fn turn_over(&mut self) -> io::Result<()> {
        self.file.sync_data()?;
        (self.file, self.bytes) = (durable::rotate(&self.path, FILES_KEPT)?, 0);
        Ok(())
    }
}

/// Whether each line of a file carries the hash of the line before it: how many lines there are, or the first that is
/// wrong. The first line of a file may follow one of the file before. A line that a crash cut off says nothing itself,
/// and the next vouches for it.
pub fn verify(text: &str) -> Result<usize, usize> {
    let mut before: Option<&str> = None;
    let lines: Vec<_> = text.lines().collect();
    for (at, line) in lines.iter().enumerate() {
        let follows = match serde_json::from_str::<Line>(line) {
            Ok(line) => before.is_none_or(|before| line.before == format!("{:032x}", xxh3_128(before.as_bytes()))),
            Err(_) => at + 1 < lines.len(),
        };
        if !follows {
            return Err(at + 1);
        }
        before = Some(line);
    }
    Ok(lines.len())
}

/// The files of the audit log in a data directory, oldest first.
#[must_use]
pub fn files(directory: &Path) -> Vec<PathBuf> {
    let names = (1..=FILES_KEPT).rev().map(|number| format!("{FILE}.{number}")).chain([FILE.to_owned()]);
    names.map(|name| directory.join(name)).filter(|file| file.is_file()).collect()
}
