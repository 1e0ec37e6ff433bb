//! The file of `--trace`: a thread of its own writes the lines that the nodes hand over.
//!
//! Kept true: no node waits for the file; what was handed over before the end is in the file at the end; a start that fails
//! leaves the file of the last run as it is.
//! Not here: what a line says (`check/trace/`), when it is handed over (`node/tracer.rs`).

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

/// Lines that may wait for the file.
const LINES_WAITING: usize = 1 << 16;

/// How often an idle writer looks whether the end has come.
const LOOK_EVERY: Duration = Duration::from_millis(50);

/// How often it is looked whether the nodes have started.
const BEGUN_EVERY: Duration = Duration::from_millis(5);

/// An open trace.
#[derive(Debug)]
pub struct TraceFile {
    sink: TraceSink,
    done: Arc<AtomicBool>,
    begun: Beginning,
    thread: JoinHandle<io::Result<()>>,
    name: String,
}

/// Says that there is something to trace.
#[derive(Clone, Debug, Default)]
pub struct Beginning(Arc<AtomicBool>);

impl Beginning {
    /// The nodes have started: the file begins anew.
    pub fn begin(&self) {
        self.0.store(true, Ordering::Release);
    }

    fn has_come(&self) -> bool {
        self.0.load(Ordering::Acquire)
    }
}

impl TraceFile {
    /// Opens `path`. Lines wait until the [`beginning`](Self::beginning) has come, and only then is the file emptied. Lines
    /// about messages are written only if they are wanted.
    pub fn open(path: &Path, messages: bool) -> anyhow::Result<Self> {
        let name = path.display().to_string();
        let file = OpenOptions::new().write(true).create(true).truncate(false).open(path);
        let file = file.with_context(|| format!("opening the trace {name}"))?;
        let (lines, waiting) = sync_channel(LINES_WAITING);
        let sink = TraceSink::new(lines, messages);
        let done = Arc::new(AtomicBool::new(false));
        let begun = Beginning::default();
        let thread = std::thread::Builder::new().name("trace".to_owned()).spawn({
            let (sink, done, begun) = (sink.clone(), Arc::clone(&done), begun.clone());
            move || {
                while !begun.has_come() {
                    if done.load(Ordering::Acquire) {
                        return Ok(());
                    }
                    std::thread::sleep(BEGUN_EVERY);
                }
                // A pipe or a terminal has no length.
                if file.metadata()?.is_file() {
                    file.set_len(0)?;
                }
                let mut file = BufWriter::new(file);
                let written = write_lines(&mut file, &waiting, &done);
                // What was lost at the very end must show too.
                written.and_then(|()| write_all(&mut file, &sink.last_gaps())).and_then(|()| file.flush())
            }
        });
        Ok(Self { sink, done, begun, thread: thread.context("starting threads")?, name })
    }

    /// Where nodes hand over their lines.
    #[must_use]
    pub fn sink(&self) -> TraceSink {
        self.sink.clone()
    }

    /// For whoever starts the nodes.
    #[must_use]
    pub fn beginning(&self) -> Beginning {
        self.begun.clone()
    }

    /// Writes what was handed over, and says whether all of it could be written.
    pub fn finish(self) -> anyhow::Result<()> {
        self.done.store(true, Ordering::Release);
        let ended = self.thread.join().unwrap_or_else(|_| Err(io::Error::other("the writer thread failed")));
        ended.with_context(|| format!("writing the trace {}", self.name))
    }
}

fn write_lines(file: &mut impl Write, waiting: &Receiver<TraceLine>, done: &AtomicBool) -> io::Result<()> {
    loop {
        let ends = done.load(Ordering::Acquire);
        match waiting.recv_timeout(LOOK_EVERY) {
            Ok(line) => {
                write_all(file, &[line])?;
                // Bounded, so that a node which is never quiet cannot keep the program from its end.
                for line in waiting.try_iter().take(LINES_WAITING) {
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
