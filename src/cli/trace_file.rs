//! Writes the `--trace` file on a background thread.
//!
//! Nodes never wait for the file, and all queued lines are written before the program exits. If the
//! nodes fail to start, the trace of the previous run is left intact.

use std::fs::OpenOptions;
use std::io::{self, BufWriter, Write};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, sync_channel};
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::Context as _;

use crate::check::trace::TraceLine;
use crate::node::tracer::TraceSink;

/// The capacity of the trace queue, in lines.
const QUEUE_CAPACITY: usize = 1 << 16;

/// How often the idle writer checks whether it should stop.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// How often the writer checks whether the nodes have started.
const START_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// An open trace.
#[derive(Debug)]
pub(crate) struct TraceFile {
    sink: TraceSink,
    done: Arc<AtomicBool>,
    started: StartSignal,
    thread: JoinHandle<io::Result<()>>,
    name: String,
}

/// Signals the writer thread that the nodes have started.
#[derive(Clone, Debug, Default)]
pub(crate) struct StartSignal(Arc<AtomicBool>);

impl StartSignal {
    /// Lets the writer truncate the file and start writing.
    pub(crate) fn begin(&self) {
        self.0.store(true, Ordering::Release);
    }

    fn is_set(&self) -> bool {
        self.0.load(Ordering::Acquire)
    }
}

impl TraceFile {
    /// Opens `path` without truncating it. Lines are queued until [`StartSignal::begin`] is called.
    /// `messages` selects whether Raft messages are traced.
    pub(crate) fn open(path: &Path, messages: bool) -> anyhow::Result<Self> {
        let name = path.display().to_string();
        let file = OpenOptions::new().write(true).create(true).truncate(false).open(path);
        let file = file.with_context(|| format!("opening the trace {name}"))?;
        let (lines, queue) = sync_channel(QUEUE_CAPACITY);
        let sink = TraceSink::new(lines, messages);
        let done = Arc::new(AtomicBool::new(false));
        let started = StartSignal::default();
        let thread = std::thread::Builder::new().name("trace".to_owned()).spawn({
            let sink = sink.clone();
            let done = Arc::clone(&done);
            let started = started.clone();
            move || {
                while !started.is_set() {
                    if done.load(Ordering::Acquire) {
                        return Ok(());
                    }
                    std::thread::sleep(START_POLL_INTERVAL);
                }
                // Truncate only regular files, because `set_len` fails on pipes and terminals.
                if file.metadata()?.is_file() {
                    file.set_len(0)?;
                }
                let mut file = BufWriter::new(file);
                let written = write_lines(&mut file, &queue, &done);
                // If trace lines were dropped just before the end, write the gap markers for them.
                written.and_then(|()| write_all(&mut file, &sink.last_gaps())).and_then(|()| file.flush())
            }
        });
        Ok(Self { sink, done, started, thread: thread.context("starting threads")?, name })
    }

    /// Returns the sink to which nodes send their trace lines.
    pub(crate) fn sink(&self) -> TraceSink {
        self.sink.clone()
    }

    /// Returns the signal that lets the writer thread begin. The caller must trigger it once the
    /// nodes have started.
    pub(crate) fn start_signal(&self) -> StartSignal {
        self.started.clone()
    }

    /// Writes the remaining lines, and returns any write error.
    pub(crate) fn finish(self) -> anyhow::Result<()> {
        self.done.store(true, Ordering::Release);
        let ended = self.thread.join().unwrap_or_else(|_| Err(io::Error::other("the writer thread failed")));
        ended.with_context(|| format!("writing the trace {}", self.name))
    }
}

fn write_lines(file: &mut impl Write, queue: &Receiver<TraceLine>, done: &AtomicBool) -> io::Result<()> {
    loop {
        let ends = done.load(Ordering::Acquire);
        match queue.recv_timeout(POLL_INTERVAL) {
            Ok(line) => {
                write_all(file, &[line])?;
                // Write a limited number of lines before checking `done` again. Otherwise, a busy
                // node could prevent shutdown.
                for line in queue.try_iter().take(QUEUE_CAPACITY) {
                    write_all(file, &[line])?;
                }
                file.flush()?;
            }
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return Ok(()),
        }
        if ends {
            return Ok(());
        }
    }
}

fn write_all(file: &mut impl Write, lines: &[TraceLine]) -> io::Result<()> {
    for line in lines {
        serde_json::to_writer(&mut *file, &line.json()).map_err(io::Error::from)?;
        file.write_all(b"\n")?;
    }
    Ok(())
}
