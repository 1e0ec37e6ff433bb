//! The journal of a node: its milestones on disk, so that a console that comes later learns what was before it.
//!
//! One JSON object a line, in two files of the node's folder: when the newer one is full, it takes the place of the older one.
//! Lines go through a bounded queue to a thread of its own, which also reads them for consoles. What finds no room there is
//! counted, and the next line says how many are missing. Nothing is synced: a node that is killed loses no line, a machine that
//! loses power may lose the last ones.
//!
//! Kept true: nobody waits for the disk here; both files together take at most [`BYTES_MAX`]; a line holds no key and no value;
//! a damaged line costs that line only; a journal that cannot be written stops nothing but itself.
//! Not here: the sentences (`narrate.rs`), what consoles make of the journals of all nodes (`insight/history.rs`).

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
use crate::model::milestones::{JournalEntry, JournalPart};
use crate::model::narrate;
use crate::model::own_report::RunState;
use crate::raft::{Event, EventKind, NodeId};
use crate::util::codec::{self, base64};
use crate::util::sync::lock;
use crate::util::text::utc;

/// Its names in the node's folder: of the newer half, and of the older one.
pub const FILES: [&str; 2] = ["milestones.jsonl", "milestones.old.jsonl"];

/// Bytes of both halves together at most.
pub const BYTES_MAX: u64 = 1 << 20;

/// Entries that a console is sent at most, the newest.
pub const ENTRIES_MAX: usize = 2_000;

/// Bytes of lines that a console is sent at most: they have to fit into a frame.
const SENT_BYTES_MAX: usize = 600 << 10;

/// Lines and questions that wait for the disk.
const WAITING: usize = 1_024;

/// After an error, nothing is tried for so long.
const REST: Duration = Duration::from_secs(10);

/// The format of a line.
const VERSION: u32 = 1;

/// How each line begins; the checksum of all that follows it is between the two.
const CHECK: (&str, &str) = ("{\"check\":\"", "\",");
/// Digits of the checksum.
const DIGITS: usize = 8;

/// What stands in a line behind its checksum.
#[derive(Debug, Serialize, Deserialize)]
struct Line {
    version: u32,
    unix_us: u64,
    at_us: u64,
    /// Events before this one that found no room.
    #[serde(default, skip_serializing_if = "is_zero")]
    missing: u64,
    /// A run of the node ends with it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    last: bool,
    /// For people who read the file.
    text: String,
    /// For programs: the event as it travels to consoles, in base64.
    event: String,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde hands in references")]
const fn is_zero(number: &u64) -> bool {
    *number == 0
}

/// What the thread is asked to do.
enum Task {
    Write { at: SystemTime, at_us: u64, what: ClusterEventKind, last: bool },
    Read(oneshot::Sender<JournalPart>),
}

/// An open journal. The thread ends, and has written everything, when [`close`](Self::close) returns.
#[derive(Debug)]
pub struct Journal {
    tasks: SyncSender<Task>,
    missing: Arc<AtomicU64>,
    /// Why it cannot be written now.
    trouble: Arc<Mutex<Option<String>>>,
    thread: JoinHandle<()>,
}

impl Journal {
    /// Goes on with the journal of a node in its folder, or begins it.
    pub fn open(node: NodeId, folder: &Path) -> io::Result<Self> {
        let (tasks, taken) = sync_channel(WAITING);
        let missing = Arc::<AtomicU64>::default();
        let trouble = Arc::<Mutex<Option<String>>>::default();
        let mut writer = Writer {
            node,
            paths: FILES.map(|name| folder.join(name)),
            half: None,
            missing: Arc::clone(&missing),
            trouble: Arc::clone(&trouble),
            rests_until: None,
        };
        let thread = std::thread::Builder::new().name("journal".into()).spawn(move || writer.run(&taken))?;
        Ok(Self { tasks, missing, trouble, thread })
    }

    /// Writes a line soon, if there is room for it. With the `last` one the run of the node ends; so it does when it halts or
    /// crashes.
    pub fn tell(&self, at_us: u64, what: ClusterEventKind, last: bool) {
        let ends = |run_state: &RunState| matches!(run_state, RunState::Halted { .. } | RunState::Crashed { .. });
        let last = last || matches!(&what, ClusterEventKind::RunState { run_state, .. } if ends(run_state));
        if self.tasks.try_send(Task::Write { at: SystemTime::now(), at_us, what, last }).is_err() {
            self.missing.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Asks for the newest entries; the answer never comes if too much waits for the disk.
    #[must_use]
    pub fn read(&self) -> oneshot::Receiver<JournalPart> {
        let (answer, answered) = oneshot::channel();
        // Without room for the question, its channel closes.
        let _ = self.tasks.try_send(Task::Read(answer));
        answered
    }

    /// What is wrong with it, in a sentence.
    #[must_use]
    pub fn alarm(&self) -> Option<String> {
        let why = lock(&self.trouble).clone()?;
        Some(format!("cannot write the milestone journal ({why}): consoles that attach later will miss current events"))
    }

    /// Waits until everything is written.
    pub fn close(self) {
        let Self { tasks, thread, .. } = self;
        drop(tasks);
        // A panic of that thread has been told by the panic hook.
        let _ = thread.join();
    }
}

/// The newer half, open.
struct Half {
    file: File,
    bytes: u64,
}

struct Writer {
    node: NodeId,
    paths: [PathBuf; 2],
    /// `None` before the first line, and after an error.
    half: Option<Half>,
    missing: Arc<AtomicU64>,
    trouble: Arc<Mutex<Option<String>>>,
    rests_until: Option<Instant>,
}

impl Writer {
    fn run(&mut self, taken: &Receiver<Task>) {
        self.note_sudden_end();
        while let Ok(task) = taken.recv() {
            match task {
                Task::Write { at, at_us, what, last } => self.write(at, at_us, what, last),
                // Whoever asked may have gone.
                Task::Read(answer) => drop(answer.send(read(&self.paths))),
            }
        }
    }

    /// A run that was killed could not say so.
    fn note_sudden_end(&mut self) {
        // What happened while it ended may have been written after that.
        let starts = |entry: &JournalEntry| {
            matches!(&entry.what, ClusterEventKind::Node { event: Event { kind: EventKind::Started { .. }, .. }, .. })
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
        let Some(last) = run.first().filter(|_| !run.iter().any(|entry| entry.last)) else { return };
        let since = utc(Duration::from_micros(last.unix_us));
        let note =
            format!("its previous run stopped unexpectedly some time after {since}: it was killed or lost power");
        self.write(SystemTime::now(), 0, ClusterEventKind::Note { node: self.node, note }, false);
    }

    fn write(&mut self, at: SystemTime, at_us: u64, what: ClusterEventKind, last: bool) {
        let event = ClusterEvent { number: 0, at_us, what };
        let text = narrate::sentence(&event).unwrap_or_default();
        tracing::info!("{text}");
        let missing = self.missing.swap(0, Ordering::Relaxed);
        // Nothing here is too long to be encoded.
        let event = base64(&codec::encode(&event.what).unwrap_or_default());
        let line = Line { version: VERSION, unix_us: unix_us(at), at_us, missing, last, text, event };
        if self.rests_until.is_some_and(|until| Instant::now() < until) {
            self.missing.fetch_add(missing + 1, Ordering::Relaxed);
            return;
        }
        match self.append(&line) {
            Ok(()) => {
                self.rests_until = None;
                *lock(&self.trouble) = None;
            }
            Err(error) => {
                // Half a line may be there: whoever opens the file again ends it.
                self.half = None;
                self.missing.fetch_add(missing + 1, Ordering::Relaxed);
                self.rests_until = Some(Instant::now() + REST);
                tracing::warn!(node = %self.node, %error, "cannot write the milestone journal");
                *lock(&self.trouble) = Some(error.to_string());
            }
        }
    }

    fn append(&mut self, line: &Line) -> io::Result<()> {
        let text = written(line)?;
        let mut half = match self.half.take() {
            Some(half) => half,
            None => open(&self.paths[0])?,
        };
        if half.bytes > 0 && half.bytes + text.len() as u64 > BYTES_MAX / 2 {
            fs::rename(&self.paths[0], &self.paths[1])?;
            half = open(&self.paths[0])?;
        }
        half.file.write_all(text.as_bytes())?;
        half.bytes += text.len() as u64;
        self.half = Some(half);
        Ok(())
    }
}

/// Opens a half, and ends a line that was cut off.
fn open(path: &Path) -> io::Result<Half> {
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
    Ok(Half { file, bytes })
}

fn unix_us(at: SystemTime) -> u64 {
    at.duration_since(UNIX_EPOCH).unwrap_or_default().as_micros() as u64
}

fn check(rest: &str) -> String {
    format!("{:0DIGITS$x}", xxh3_64(rest.as_bytes()) as u32)
}

/// The line with its checksum and its end.
fn written(line: &Line) -> io::Result<String> {
    let object = serde_json::to_string(line)?;
    let rest = object.strip_prefix('{').unwrap_or_default();
    Ok([CHECK.0, &check(rest), CHECK.1, rest, "\n"].concat())
}

/// What a line says, and how many events before it were lost; `None` where it is damaged, or of a later version of this program.
fn parse(line: &str) -> Option<(JournalEntry, u64)> {
    let (sum, rest) = line.strip_prefix(CHECK.0)?.split_at_checked(DIGITS)?;
    let rest = rest.strip_prefix(CHECK.1)?;
    if sum != check(rest) {
        return None;
    }
    let line: Line = serde_json::from_str(&["{", rest].concat()).ok()?;
    let Line { unix_us, at_us, missing, last, event, .. } = line;
    if line.version > VERSION {
        return None;
    }
    let what = codec::decode(&codec::from_base64(&event)?).ok()?;
    Some((JournalEntry { unix_us, at_us, last, what }, missing))
}

/// The text of a half; nothing where there is none. Bytes that are no text are in damaged lines.
fn text(path: &Path) -> String {
    let mut options = OpenOptions::new();
    options.read(true).custom_flags(rustix::fs::OFlags::NOFOLLOW.bits().cast_signed());
    let mut bytes = Vec::new();
    // What was read before an error counts.
    let _ = options.open(path).and_then(|file| file.take(BYTES_MAX).read_to_end(&mut bytes));
    String::from_utf8_lossy(&bytes).into_owned()
}

/// What the lines of a half say that can be read.
fn newest_first(path: &Path) -> Vec<(JournalEntry, u64)> {
    text(path).lines().rev().filter_map(parse).collect()
}

/// The newest entries of both halves.
fn read(paths: &[PathBuf; 2]) -> JournalPart {
    read_newest(paths, ENTRIES_MAX, SENT_BYTES_MAX)
}

/// The whole journal in a data directory.
#[must_use]
pub fn read_all(directory: &Path) -> JournalPart {
    read_newest(&FILES.map(|name| directory.join(name)), usize::MAX, usize::MAX)
}

fn read_newest(paths: &[PathBuf; 2], entries_max: usize, bytes_max: usize) -> JournalPart {
    let mut part = JournalPart { now_unix_us: unix_us(SystemTime::now()), ..JournalPart::default() };
    let mut bytes = 0;
    'halves: for path in paths {
        for line in text(path).lines().rev().filter(|line| !line.is_empty()) {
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

/// What the journal in a folder says, without the node that writes it.
#[must_use]
pub fn read_folder(folder: &Path) -> JournalPart {
    read(&FILES.map(|name| folder.join(name)))
}
