//! A node's journal, which stores important events (milestones) on disk so that a console can see
//! what happened before it connected.
//!
//! The journal consists of two files in the data directory, with one JSON object per line. When the
//! newer file is full, it replaces the older one, so together they take at most `BYTES_MAX`
//! bytes. Lines never contain keys or values, and a damaged line does not affect other lines.
//!
//! Callers never wait for the disk: reads and writes pass through a bounded queue to a dedicated
//! thread. If the queue is full, the event is dropped and the next line records the number of
//! dropped events. The files are not synced, so killing the node loses no written line, but a power
//! failure may lose the last ones. A write failure affects only the journal.
//!
//! Each line has `check` (a checksum of the rest), `unix_us`, `text` (a readable message), and
//! `event` and `facts` (its internal form). Corrupt lines are skipped and counted.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;
use xxhash_rust::xxh3::xxh3_64;

use crate::model::event::{ClusterEvent, ClusterEventKind};
use crate::model::journal::{JournalEntry, JournalPart};
use crate::model::native_report::RunState;
use crate::model::{HaltReason, narrate, old_wording};
use crate::raft::{Event, EventKind, NodeId};
use crate::util::codec::{self, base64};
use crate::util::facts::Facts;
use crate::util::sync::lock;
use crate::util::text::utc;
use crate::util::time::ClusterTime;

/// The names of the newer and the older journal file in the data directory.
pub(crate) const FILES: [&str; 2] = ["milestones.jsonl", "milestones.old.jsonl"];

/// The maximum combined size of the two journal files.
pub(crate) const BYTES_MAX: u64 = 1 << 20;

/// The maximum number of journal entries sent to a console. The newest ones are sent.
pub(crate) const ENTRIES_MAX: usize = 2_000;

/// The maximum size of the journal lines sent to a console, chosen so that they fit in one frame.
const SENT_BYTES_MAX: usize = 600 << 10;

/// The capacity of the journal thread's queue of reads and writes.
const QUEUE_CAPACITY: usize = 1_024;

/// After a write error, the journal skips all writes for this long.
const ERROR_BACKOFF: Duration = Duration::from_secs(10);

/// The format version of a journal line. Version 1 has no `facts`, but only message texts.
const VERSION: u32 = 2;

/// Each journal line starts with a checksum of the rest of the line. These two strings surround the
/// checksum.
const CHECKSUM_DELIMITERS: (&str, &str) = ("{\"check\":\"", "\",");
/// The number of hexadecimal digits in a line's checksum.
const DIGITS: usize = 8;

/// The fields of a journal line, apart from its checksum.
#[derive(Debug, Serialize, Deserialize)]
struct Line {
    version: u32,
    unix_us: u64,
    at_us: u64,
    /// The number of events dropped since the previous line.
    #[serde(default, skip_serializing_if = "is_zero")]
    missing: u64,
    /// Whether this line records that the node stopped.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    last: bool,
    /// A human-readable description of the event.
    text: String,
    /// The event in its control protocol encoding, as base64.
    event: String,
    /// The facts of the event, encoded in the same way.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    facts: Option<String>,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
const fn is_zero(number: &u64) -> bool {
    *number == 0
}

/// A request to the journal thread.
enum Task {
    Write { at: SystemTime, at_us: u64, what: ClusterEventKind, last: bool },
    Read(oneshot::Sender<JournalPart>),
}

/// An open journal. Call `close` to wait until all queued events are written.
#[derive(Debug)]
pub struct Journal {
    tasks: SyncSender<Task>,
    missing: Arc<AtomicU64>,
    /// The error that currently prevents writing the journal, if any.
    write_error: Arc<Mutex<Option<String>>>,
    thread: JoinHandle<()>,
}

impl Journal {
    /// Opens or creates the journal in the node's data directory.
    pub(crate) fn open(node: NodeId, dir: &Path) -> io::Result<Self> {
        let (tasks, receiver) = sync_channel(QUEUE_CAPACITY);
        let missing = Arc::<AtomicU64>::default();
        let write_error = Arc::<Mutex<Option<String>>>::default();
        let mut writer = Writer {
            node,
            paths: FILES.map(|name| dir.join(name)),
            active: None,
            missing: Arc::clone(&missing),
            write_error: Arc::clone(&write_error),
            retry_at: None,
        };
        let thread = std::thread::Builder::new().name("journal".into()).spawn(move || writer.run(&receiver))?;
        Ok(Self { tasks, missing, write_error, thread })
    }

    /// Queues an event for writing, or counts it as dropped if the queue is full.
    ///
    /// Set `last` if this is the final event before the node stops. Halt and crash events always
    /// count as final.
    pub(crate) fn record(&self, at: ClusterTime, what: ClusterEventKind, last: bool) {
        let ends = |run_state: &RunState| matches!(run_state, RunState::Halted { .. } | RunState::Crashed { .. });
        let last = last || matches!(&what, ClusterEventKind::RunState { run_state, .. } if ends(run_state));
        if self.tasks.try_send(Task::Write { at: SystemTime::now(), at_us: at.as_micros(), what, last }).is_err() {
            self.missing.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Requests the newest journal entries. If the journal thread's queue is full, the returned
    /// channel closes without a reply.
    pub(crate) fn read(&self) -> oneshot::Receiver<JournalPart> {
        let (reply_tx, reply_rx) = oneshot::channel();
        // If the queue is full, `reply_tx` is dropped, so the caller sees a closed channel.
        let _ = self.tasks.try_send(Task::Read(reply_tx));
        reply_rx
    }

    /// Returns an alarm message if the journal currently cannot be written.
    pub(crate) fn alarm(&self) -> Option<String> {
        let error = lock(&self.write_error).clone()?;
        Some(format!(
            "cannot write the milestone journal ({error}): consoles that attach later will miss current events"
        ))
    }

    /// Waits until all queued events are written, and stops the journal thread.
    pub(crate) fn close(self) {
        let Self { tasks, thread, .. } = self;
        drop(tasks);
        // The panic hook has already reported any panic in the journal thread.
        let _ = thread.join();
    }
}

/// The newer of the two journal files, opened for appending.
struct ActiveFile {
    file: File,
    bytes: u64,
}

struct Writer {
    node: NodeId,
    paths: [PathBuf; 2],
    /// The open journal file. `None` before the first write and after an error.
    active: Option<ActiveFile>,
    missing: Arc<AtomicU64>,
    write_error: Arc<Mutex<Option<String>>>,
    retry_at: Option<Instant>,
}

impl Writer {
    fn run(&mut self, receiver: &Receiver<Task>) {
        self.record_unclean_shutdown();
        while let Ok(task) = receiver.recv() {
            match task {
                Task::Write { at, at_us, what, last } => self.write(at, at_us, what, last),
                // Ignore a failed send, because the caller may have stopped waiting.
                Task::Read(reply_tx) => drop(reply_tx.send(read(&self.paths))),
            }
        }
    }

    /// Adds a note to the journal if the node's previous run has no final entry. In that case the
    /// node was killed or lost power.
    fn record_unclean_shutdown(&mut self) {
        // The entry marked `last` is not always the final one, because more events can be written
        // during shutdown. So search all entries back to the most recent `Started` event.
        let starts = |entry: &JournalEntry| {
            matches!(&entry.kind, ClusterEventKind::Node { event: Event { kind: EventKind::Started { .. }, .. }, .. })
        };
        let entries = self.paths.iter().flat_map(|path| newest_first(path)).map(|(entry, _)| entry);
        let mut run = Vec::new();
        for entry in entries {
            let is_first = starts(&entry);
            run.push(entry);
            if is_first {
                break;
            }
        }
        let Some(last) = run.first().filter(|_| !run.iter().any(|entry| entry.is_last)) else { return };
        let since = utc(Duration::from_micros(last.unix_us));
        let note =
            format!("its previous run stopped unexpectedly some time after {since}: it was killed or lost power");
        self.write(SystemTime::now(), 0, ClusterEventKind::Note { node: self.node, note }, false);
    }

    fn write(&mut self, at: SystemTime, at_us: u64, kind: ClusterEventKind, last: bool) {
        let mut event = ClusterEvent { number: 0, at: ClusterTime::from_micros(at_us), kind };
        let text = narrate::describe_event(&event).unwrap_or_default();
        tracing::info!("{text}");
        let missing = self.missing.swap(0, Ordering::Relaxed);
        // Encoding only fails for oversized values, and events are small.
        let facts = Facts::of(&mut event.kind);
        let facts = if facts.is_empty() { None } else { Some(base64(&codec::encode(&facts).unwrap_or_default())) };
        let event = base64(&codec::encode(&event.kind).unwrap_or_default());
        let line = Line { version: VERSION, unix_us: unix_us(at), at_us, missing, last, text, event, facts };
        if self.retry_at.is_some_and(|until| Instant::now() < until) {
            self.missing.fetch_add(missing + 1, Ordering::Relaxed);
            return;
        }
        match self.append(&line) {
            Ok(()) => {
                self.retry_at = None;
                *lock(&self.write_error) = None;
            }
            Err(error) => {
                // The failed write may have left a partial line. Close the file, so that the next
                // write reopens it and adds the missing newline.
                self.active = None;
                self.missing.fetch_add(missing + 1, Ordering::Relaxed);
                self.retry_at = Some(Instant::now() + ERROR_BACKOFF);
                tracing::warn!(node = %self.node, %error, "cannot write the milestone journal");
                *lock(&self.write_error) = Some(error.to_string());
            }
        }
    }

    fn append(&mut self, line: &Line) -> io::Result<()> {
        let text = encode_line(line)?;
        let mut active = match self.active.take() {
            Some(active) => active,
            None => open(&self.paths[0])?,
        };
        if active.bytes > 0 && active.bytes + text.len() as u64 > BYTES_MAX / 2 {
            fs::rename(&self.paths[0], &self.paths[1])?;
            active = open(&self.paths[0])?;
        }
        active.file.write_all(text.as_bytes())?;
        active.bytes += text.len() as u64;
        self.active = Some(active);
        Ok(())
    }
}

/// Opens a journal file for appending. If its last line is incomplete, adds the missing newline.
fn open(path: &Path) -> io::Result<ActiveFile> {
    let mut options = OpenOptions::new();
    options.read(true).append(true).create(true).mode(0o600);
    options.custom_flags(rustix::fs::OFlags::NOFOLLOW.bits().cast_signed());
    let mut file = options.open(path)?;
    let mut bytes = file.metadata()?.len();
    if bytes > 0 {
        let mut end = [0];
        file.seek(SeekFrom::End(-1))?;
        file.read_exact(&mut end)?;
        if end != *b"\n" {
            file.write_all(b"\n")?;
            bytes += 1;
        }
    }
    Ok(ActiveFile { file, bytes })
}

fn unix_us(at: SystemTime) -> u64 {
    at.duration_since(UNIX_EPOCH).unwrap_or_default().as_micros() as u64
}

fn checksum(rest: &str) -> String {
    format!("{:0DIGITS$x}", xxh3_64(rest.as_bytes()) as u32)
}

/// Encodes a line, including its checksum and trailing newline.
fn encode_line(line: &Line) -> io::Result<String> {
    let object = serde_json::to_string(line)?;
    let rest = object.strip_prefix('{').unwrap_or_default();
    Ok([CHECKSUM_DELIMITERS.0, &checksum(rest), CHECKSUM_DELIMITERS.1, rest, "\n"].concat())
}

/// Parses a line into its entry and the number of events dropped before it. Returns `None` if the
/// line is damaged or has a newer format version.
fn parse(line: &str) -> Option<(JournalEntry, u64)> {
    let (sum, rest) = line.strip_prefix(CHECKSUM_DELIMITERS.0)?.split_at_checked(DIGITS)?;
    let rest = rest.strip_prefix(CHECKSUM_DELIMITERS.1)?;
    if sum != checksum(rest) {
        return None;
    }
    let line: Line = serde_json::from_str(&["{", rest].concat()).ok()?;
    let Line { version, unix_us, at_us, missing, last, event, facts, .. } = line;
    if version > VERSION {
        return None;
    }

    let mut kind = codec::decode(&codec::from_base64(&event)?).ok()?;
    if version == 1 {
        old_wording::read_event(&mut kind);
    }
    if let Some(facts) = facts {
        codec::decode::<Facts>(&codec::from_base64(&facts)?).ok()?.restore(&mut kind);
    }
    Some((JournalEntry { unix_us, at_us, is_last: last, kind }, missing))
}

/// Reads a journal file, treating a missing file as empty. Invalid UTF-8 is replaced, which
/// invalidates only the affected lines.
fn read_text(path: &Path) -> String {
    let mut options = OpenOptions::new();
    options.read(true).custom_flags(rustix::fs::OFlags::NOFOLLOW.bits().cast_signed());
    let mut bytes = Vec::new();
    // Keep any bytes that were read before an error.
    let _ = options.open(path).and_then(|file| file.take(BYTES_MAX).read_to_end(&mut bytes));
    String::from_utf8_lossy(&bytes).into_owned()
}

/// Returns the valid entries of a journal file, newest first.
fn newest_first(path: &Path) -> Vec<(JournalEntry, u64)> {
    read_text(path).lines().rev().filter_map(parse).collect()
}

/// Reads the newest journal entries, up to the count and size limits of one reply to a console.
fn read(paths: &[PathBuf; 2]) -> JournalPart {
    read_newest(paths, ENTRIES_MAX, SENT_BYTES_MAX)
}

/// Reads the whole journal in a data directory.
pub(crate) fn read_all(directory: &Path) -> JournalPart {
    read_newest(&FILES.map(|name| directory.join(name)), usize::MAX, usize::MAX)
}

fn read_newest(paths: &[PathBuf; 2], entries_max: usize, bytes_max: usize) -> JournalPart {
    let mut part = JournalPart { now_unix_us: unix_us(SystemTime::now()), ..JournalPart::default() };
    let mut bytes = 0;
    'halves: for path in paths {
        for line in read_text(path).lines().rev().filter(|line| !line.is_empty()) {
            bytes += line.len();
            if part.entries.len() == entries_max || bytes > bytes_max {
                break 'halves;
            }
            match parse(line) {
                Some((entry, missing)) => {
                    part.missing = part.missing.saturating_add(missing);
                    part.entries.push(entry);
                }
                None => part.missing = part.missing.saturating_add(1),
            }
        }
    }
    part.entries.reverse();
    part
}

/// Reads the newest journal entries directly from a data directory, without contacting the node.
#[must_use]
pub fn read_recent(dir: &Path) -> JournalPart {
    read(&FILES.map(|name| dir.join(name)))
}

/// Returns why the last run of the node in a data directory has halted, if its journal says so.
pub(crate) fn cause_of_halt(dir: &Path) -> Option<HaltReason> {
    for entry in read_recent(dir).entries.iter().rev() {
        match &entry.kind {
            ClusterEventKind::RunState { run_state, .. } => return run_state.halt_cause(),
            ClusterEventKind::Node { event: Event { kind: EventKind::Started { .. }, .. }, .. } => return None,
            _ => {}
        }
    }
    None
}
