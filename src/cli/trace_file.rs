//! Writes the `--trace` file on a background thread.
//!
//! Nodes never wait for the file, and all queued lines are written before the program exits. If the
//! nodes fail to start, the trace of the previous run is left intact.

use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, sync_channel};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::Context as _;

use crate::node::tracer::TraceSink;
use crate::safety::trace::TraceLine;
use crate::util::output;
use crate::util::sync::lock;
use crate::util::terminal_safe::TerminalSafe;

/// The capacity of the trace queue, in lines.
const QUEUE_CAPACITY: usize = 1 << 16;

/// How often the idle writer checks whether it should stop.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A trace whose lines are queued until [`TraceFile::begin`] is called.
#[derive(Debug)]
pub(crate) struct TraceFile {
    path: PathBuf,
    sink: TraceSink,
    queue: Mutex<Option<Receiver<TraceLine>>>,
    done: Arc<AtomicBool>,
    writer: Mutex<Option<JoinHandle<io::Result<()>>>>,
}

impl TraceFile {
    /// `messages` selects whether Raft messages are traced.
    pub(crate) fn new(path: &Path, messages: bool) -> Self {
        let (lines, queue) = sync_channel(QUEUE_CAPACITY);
        Self {
            path: path.to_owned(),
            sink: TraceSink::new(lines, messages),
            queue: Mutex::new(Some(queue)),
            done: Arc::default(),
            writer: Mutex::default(),
        }
    }

    /// Returns the sink to which nodes send their trace lines.
    pub(crate) fn sink(&self) -> TraceSink {
        self.sink.clone()
    }

    /// Creates the file and starts writing. The caller does this once the nodes have started.
    pub(crate) fn begin(&self) -> anyhow::Result<()> {
        let Some(queue) = lock(&self.queue).take() else { return Ok(()) };
        // Opening a pipe waits for its reader, so that is left to the writer thread.
        let path = self.path.clone();
        let file = if output::is_stream(&path) { None } else { Some(output::create(&path)) };
        let file = file.transpose().with_context(|| format!("opening the trace {}", path.display()))?;

        let sink = self.sink.clone();
        let done = Arc::clone(&self.done);
        let writer = std::thread::Builder::new().name("trace".to_owned()).spawn(move || {
            let mut file = BufWriter::new(TerminalSafe::new(file.map_or_else(|| output::create(&path), Ok)?));
            write_lines(&mut file, &queue, &done)?;
            // If trace lines were dropped just before the end, write the gap markers for them.
            write_all(&mut file, &sink.last_gaps())?;
            file.flush()
        });
        *lock(&self.writer) = Some(writer.context("starting threads")?);
        Ok(())
    }

    /// Writes the remaining lines, and returns any write error.
    pub(crate) fn finish(&self) -> anyhow::Result<()> {
        let Some(writer) = lock(&self.writer).take() else { return Ok(()) };
        self.done.store(true, Ordering::Release);
        let ended = writer.join().unwrap_or_else(|_| Err(io::Error::other("the writer thread failed")));
        ended.with_context(|| format!("writing the trace {}", self.path.display()))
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
