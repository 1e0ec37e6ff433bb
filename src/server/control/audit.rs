//! The audit log, which records who requested each change on this node and what the result was.
//!
//! The log is a file in the data directory with one JSON object per line. Each line contains the
//! hash of the previous line, so [`verify`] detects modified, deleted and inserted lines. It cannot
//! detect a rewrite of the whole file; copy the log to another machine to guard against that.
//!
//! Only a timed crash waits for the disk: entries pass through a bounded queue to a writer thread. If the
//! queue is full, the entry is dropped and the next line records the number of dropped entries.
//! Lines contain neither terminal control sequences nor secrets.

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
use tokio::sync::oneshot;
use xxhash_rust::xxh3::xxh3_128;

use crate::util::durable;
use crate::util::text::{clip, safe, utc};

/// The name of the audit log file in the data directory.
pub const FILE: &str = "audit.log";

/// The file size at which the audit log is rotated.
const FILE_BYTES_MAX: u64 = 8 << 20;
/// The number of rotated audit log files to keep.
const FILES_KEPT: u32 = 4;

/// The maximum number of entries waiting to be written.
const QUEUE_CAPACITY: usize = 1_024;

/// The maximum width of a field, in terminal cells.
const FIELD_CELLS: usize = 400;

/// The number of bytes read from the end of the file to find the last line.
const LINE_BYTES_MAX: u64 = 16 << 10;

/// An action to record in the audit log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct AuditEntry {
    /// The actor: `name` if authenticated, `~name` if not, or `node` for the node itself.
    pub actor: String,
    pub address: String,
    /// The access level of the connection that made the request.
    pub access: String,
    pub session: u128,
    /// A description of the request or event.
    pub action: String,
    /// The outcome of the request or event.
    pub result: String,
}

/// The JSON representation of an audit log line.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Line {
    /// The version of the line's format. The lines of release 0.1.0 lack it.
    #[serde(default)]
    version: u32,
    number: u64,
    /// The time of the entry, in UTC.
    at: String,
    who: String,
    address: String,
    access: String,
    session: String,
    what: String,
    result: String,
    /// The number of entries dropped since the previous line.
    #[serde(default, skip_serializing_if = "is_zero")]
    missing: u64,
    /// The hash of the previous line, excluding its newline.
    before: String,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
fn is_zero(number: &u64) -> bool {
    *number == 0
}

#[derive(Debug)]
struct Queued {
    at: SystemTime,
    entry: AuditEntry,
    /// Notified once the entry is on disk.
    synced: Option<oneshot::Sender<()>>,
}

/// A handle to the audit log. Clones write to the same log.
#[derive(Clone, Debug)]
pub struct Audit {
    entries: Option<SyncSender<Queued>>,
    missing: Arc<AtomicU64>,
}

/// The audit log's writer thread, which exits when the last [`Audit`] handle is dropped.
#[derive(Debug)]
pub(crate) struct AuditWriter {
    thread: JoinHandle<()>,
}

impl AuditWriter {
    /// Waits until all entries are on disk. All [`Audit`] handles must be dropped first.
    pub(crate) fn finish(self) {
        // The panic hook has already reported any panic in the writer thread.
        let _ = self.thread.join();
    }
}

/// Buffers audit entries during startup. They cannot be written until the node has verified that it
/// owns the data directory.
#[derive(Debug)]
pub(crate) struct AuditQueue {
    receiver: Receiver<Queued>,
    missing: Arc<AtomicU64>,
}

impl AuditQueue {
    /// Opens or creates the audit log in `dir`, and starts writing the queued entries.
    pub(crate) fn open(self, dir: &Path) -> io::Result<AuditWriter> {
        let log = Log::open(&dir.join(FILE))?;
        let Self { receiver, missing } = self;
        let thread = std::thread::Builder::new().name("audit".into()).spawn(move || write(log, &receiver, &missing))?;
        Ok(AuditWriter { thread })
    }
}

impl Audit {
    /// Creates a handle whose entries are queued until [`AuditQueue::open`] is called.
    pub(crate) fn deferred() -> (Self, AuditQueue) {
        let (entries, receiver) = sync_channel(QUEUE_CAPACITY);
        let missing = Arc::<AtomicU64>::default();
        (Self { entries: Some(entries), missing: Arc::clone(&missing) }, AuditQueue { receiver, missing })
    }

    /// Opens or creates the audit log in `dir`.
    #[cfg(test)]
    pub(crate) fn open(dir: &Path) -> io::Result<(Self, AuditWriter)> {
        let (audit, queue) = Self::deferred();
        Ok((audit, queue.open(dir)?))
    }

    /// Returns a handle that discards all entries.
    #[must_use]
    pub fn disabled() -> Self {
        Self { entries: None, missing: Arc::default() }
    }

    /// Queues an entry for writing, or counts it as dropped if the queue is full.
    pub(crate) fn record(&self, entry: AuditEntry) {
        self.enqueue(entry, None);
    }

    /// Records an entry, and returns whether it has reached the disk.
    pub(crate) async fn record_durably(&self, entry: AuditEntry) -> bool {
        let (synced, is_synced) = oneshot::channel();
        self.enqueue(entry, Some(synced));
        is_synced.await.is_ok()
    }

    fn enqueue(&self, entry: AuditEntry, synced: Option<oneshot::Sender<()>>) {
        let Some(entries) = &self.entries else { return };
        tracing::info!(who = %entry.actor, address = %entry.address, result = %entry.result, "audit: {}", entry.action);
        if entries.try_send(Queued { at: SystemTime::now(), entry, synced }).is_err() {
            self.missing.fetch_add(1, Ordering::Relaxed);
        }
    }
}

fn write(mut log: Log, receiver: &Receiver<Queued>, missing: &AtomicU64) {
    while let Ok(first) = receiver.recv() {
        let mut next = Some(first);
        let written = (|| {
            while let Some(Queued { at, entry, synced }) = next {
                log.append(at, entry, missing.swap(0, Ordering::Relaxed))?;
                if let Some(synced) = synced {
                    log.file.sync_data()?;
                    let _ = synced.send(());
                }
                next = receiver.try_recv().ok();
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
            // A crash truncated the last line. Keep it as evidence, and start a new line.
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
        let sanitize = |text: String| clip(&safe(&text), FIELD_CELLS);
        let line = Line {
            version: 1,
            number: self.number,
            at: utc(at.duration_since(UNIX_EPOCH).unwrap_or_default()),
            who: sanitize(entry.actor),
            address: sanitize(entry.address),
            access: sanitize(entry.access),
            session: format!("{:032x}", entry.session),
            what: sanitize(entry.action),
            result: sanitize(entry.result),
            missing,
            before: format!("{:032x}", self.before),
        };
        let mut bytes = serde_json::to_vec(&line)?;
        self.before = xxh3_128(&bytes);
        bytes.push(b'\n');
        if self.bytes > 0 && self.bytes + bytes.len() as u64 > FILE_BYTES_MAX {
            self.rotate()?;
        }
        self.file.write_all(&bytes)?;
        self.bytes += bytes.len() as u64;
        Ok(())
    }

    fn rotate(&mut self) -> io::Result<()> {
        self.file.sync_data()?;
        (self.file, self.bytes) = (durable::rotate(&self.path, FILES_KEPT)?, 0);
        Ok(())
    }
}

/// Verifies the hash chain of an audit log file. Returns the line count on success, or the line
/// number of the first invalid line.
///
/// Each line holds the hash of the previous one. The first line's hash is not checked, because its
/// predecessor may be in a rotated file. A crash can leave an unparsable line. That is accepted if
/// another line follows, whose hash then covers it.
pub fn verify(text: &str) -> Result<usize, usize> {
    let mut before: Option<&str> = None;
    let lines: Vec<_> = text.lines().collect();
    for (index, line) in lines.iter().enumerate() {
        let follows = match serde_json::from_str::<Line>(line) {
            Ok(line) => before.is_none_or(|before| line.before == format!("{:032x}", xxh3_128(before.as_bytes()))),
            Err(_) => index + 1 < lines.len(),
        };
        if !follows {
            return Err(index + 1);
        }
        before = Some(line);
    }
    Ok(lines.len())
}

/// Returns the audit log files in a data directory, oldest first.
pub(crate) fn files(directory: &Path) -> Vec<PathBuf> {
    let names = (1..=FILES_KEPT).rev().map(|number| format!("{FILE}.{number}")).chain([FILE.to_owned()]);
    names.map(|name| directory.join(name)).filter(|file| file.is_file()).collect()
}
