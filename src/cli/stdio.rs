//! The standard streams. Standard output and standard error tolerate a closed pipe.
//!
//! The reading process may exit early, as `head` does. Further output is then silently discarded,
//! so the command still writes its files and returns its normal exit code. Commands that would
//! otherwise run forever stop when [`reader_gone`] completes.

use std::collections::BTreeSet;
use std::io::{self, Write};
use std::sync::{LazyLock, Mutex};
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};

use super::lines::LineFormat;
use crate::util::sync::lock;
use crate::util::terminal_safe::TerminalSafe;
use crate::util::text::safe;

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The first write error on standard output. Later writes are discarded.
static FAILURE: Mutex<Option<io::Error>> = Mutex::new(None);

/// Standard output, which is asked only once whether it is a terminal.
static STDOUT: LazyLock<Mutex<TerminalSafe<io::Stdout>>> =
    LazyLock::new(|| Mutex::new(TerminalSafe::new(io::stdout())));

/// The size of the buffer for standard input. Each read passes through another thread.
const INPUT_BUFFER_BYTES: usize = 256 << 10;

/// Returns standard input, for reading lines.
pub(super) fn input() -> tokio::io::BufReader<tokio::io::Stdin> {
    tokio::io::BufReader::with_capacity(INPUT_BUFFER_BYTES, tokio::io::stdin())
}

/// A standard stream whose writes never fail.
#[derive(Clone, Copy, Debug)]
pub(super) enum Printer {
    Stdout,
    /// Standard output that escapes nothing, even on a terminal.
    RawStdout,
    Stderr,
}

impl Printer {
    fn attempt(self, action: impl FnOnce(&mut dyn Write) -> io::Result<()>) {
        let result = match self {
            Self::Stderr => return drop(action(&mut TerminalSafe::new(io::stderr()))),
            _ if lock(&FAILURE).is_some() => return,
            Self::Stdout => action(&mut *lock(&STDOUT)),
            Self::RawStdout => action(&mut io::stdout()),
        };
        if let Err(error) = result {
            *lock(&FAILURE) = Some(error);
        }
    }
}

impl Write for Printer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.attempt(|stream| stream.write_all(bytes));
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.attempt(|stream| stream.flush());
        Ok(())
    }
}

/// Flushes standard output, and returns the first write error. Errors are ignored if the reader has
/// closed the stream.
pub(super) fn finish() -> io::Result<()> {
    Printer::Stdout.flush()?;
    let failure = lock(&FAILURE).take();
    // A closed terminal does not fail with `BrokenPipe`, so it needs a separate check.
    failure.filter(|error| error.kind() != io::ErrorKind::BrokenPipe && !is_reader_gone()).map_or(Ok(()), Err)
}

/// Returns whether standard output is closed or has failed, without writing to it.
pub(super) fn is_reader_gone() -> bool {
    let stdout = io::stdout();
    let mut polled = [PollFd::new(&stdout, PollFlags::OUT)];
    let is_closed = poll(&mut polled, Some(&Timespec::default())).is_ok()
        && polled[0].revents().intersects(PollFlags::ERR | PollFlags::HUP);
    is_closed || lock(&FAILURE).is_some()
}

/// Completes soon after [`is_reader_gone`] becomes true.
pub(super) async fn reader_gone() {
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        if is_reader_gone() {
            return;
        }
    }
}

/// Prints a message on standard error, after the program's name.
pub(super) fn report(message: &str) {
    let line = format!("raft-tui: {}\n", LineFormat::text_for_locale().transliterate(&safe(message)));
    Printer::Stderr.attempt(|stream| stream.write_all(line.as_bytes()));
}

/// Prints a warning once, even if the settings that cause it are read again.
pub(super) fn warn(message: &str) {
    static PRINTED: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
    if lock(&PRINTED).insert(message.to_owned()) {
        report(&format!("warning: {message}"));
    }
}
