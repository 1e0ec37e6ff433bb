//! The log file and the panic hook.
//!
//! The dashboard owns the terminal, so all `tracing` and `log` events go to a file. A background
//! thread writes them, and lines are dropped rather than blocking a node. Each event is one line
//! without terminal control characters.

use std::fmt::{self, Write as _};
use std::fs::{File, OpenOptions};
use std::io::{self, Write as _};
use std::os::fd::AsFd as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};

use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_appender::non_blocking::{NonBlockingBuilder, WorkerGuard};
use tracing_subscriber::filter::Targets;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::layer::{Context, Layer, SubscriberExt as _};
use tracing_subscriber::registry::LookupSpan;
use tracing_subscriber::util::SubscriberInitExt as _;

use crate::node::startup::LAST_WORDS;
use crate::storage::fjall::worker_failure;
use crate::util::durable;
use crate::util::text::{safe, sanitize_str};

/// The default value of `--log-level`. At each start, `lsm_tree::tree` warns that the cache is too small
/// for filters, which the store does not use.
pub(crate) const DEFAULT_LEVEL: &str = "info,fjall=warn,lsm_tree=warn,lsm_tree::tree=error";

/// The capacity of the log queue, in lines. Further lines are dropped and counted.
const QUEUE_CAPACITY: usize = 16_384;

/// An error while setting up logging.
#[derive(Debug, thiserror::Error)]
pub(crate) enum TelemetryError {
    /// The file cannot be opened.
    #[error("opening the log file {path}; choose another with --log-file")]
    Open {
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    /// The log level is invalid.
    #[error(
        "`{text}` is not a log level; write error, warn, info, debug or trace, or a list such as info,raft_tui::node=debug"
    )]
    Level {
        /// The invalid log level, sanitized for display.
        text: String,
    },
    /// A `tracing` subscriber is already installed.
    #[error("logging was started twice")]
    AlreadyStarted,
}

/// The maximum number of bytes that are buffered before the log file is opened.
const BUFFER_BYTES_MAX: usize = 1 << 20;

/// The destination of log lines, which is a buffer until the log file is opened.
#[derive(Debug)]
enum Sink {
    Buffer(Vec<u8>),
    File(LogFile),
}

/// The size at which the default log file in a data directory is rotated. `FILES_KEPT` older files
/// are kept.
const FILE_BYTES_MAX: u64 = 16 << 20;
const FILES_KEPT: u32 = 3;
/// The name of the default log file in a data directory.
const DEFAULT_NAME: &str = "raft-tui.log";

#[derive(Debug)]
struct LogFile {
    file: File,
    bytes: u64,
    /// The file's path if raft-tui rotates it, and otherwise `None`. Only a log with the default
    /// name is rotated. Others are left to logrotate.
    rotated: Option<PathBuf>,
}

impl LogFile {
    fn new(file: File, path: &Path) -> Self {
        let is_default = path.ends_with(DEFAULT_NAME) && path.symlink_metadata().is_ok_and(|meta| meta.is_file());
        Self { bytes: file.metadata().map_or(0, |meta| meta.len()), file, rotated: is_default.then(|| path.to_owned()) }
    }

    fn write_line(&mut self, line: &[u8]) -> io::Result<usize> {
        if let Some(path) = self.rotated.as_ref().filter(|_| self.bytes + line.len() as u64 > FILE_BYTES_MAX) {
            // If rotation fails, keep the current file and try again after another `FILE_BYTES_MAX`
            // bytes.
            if let Ok(file) = durable::rotate(path, FILES_KEPT) {
                self.file = file;
            }
            self.bytes = 0;
        }
        self.bytes += line.len() as u64;
        self.file.write_all(line).map(|()| line.len())
    }
}

#[derive(Clone, Debug)]
struct SharedSink(Arc<Mutex<Sink>>);

impl SharedSink {
    fn lock(&self) -> MutexGuard<'_, Sink> {
        // Poisoning can be ignored, because no update leaves the sink inconsistent.
        crate::util::sync::lock(&self.0)
    }
}

impl io::Write for SharedSink {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match &mut *self.lock() {
            Sink::Buffer(buffer) if buffer.len() + bytes.len() > BUFFER_BYTES_MAX => Ok(bytes.len()),
            Sink::Buffer(buffer) => buffer.write(bytes),
            Sink::File(log) => log.write_line(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match &mut *self.lock() {
            Sink::Buffer(_) => Ok(()),
            Sink::File(log) => log.file.flush(),
        }
    }
}

/// A handle to the logger. Closing or dropping the handle flushes the queued lines.
#[derive(Debug)]
pub(crate) struct Telemetry {
    sink: SharedSink,
    guard: WorkerGuard,
}

impl Telemetry {
    /// Installs the global logger. Lines are buffered in memory until [`Telemetry::open`] is
    /// called.
    pub(crate) fn start(level: &Targets) -> Result<Self, TelemetryError> {
        let sink = SharedSink(Arc::new(Mutex::new(Sink::Buffer(Vec::new()))));
        let (writer, guard) = NonBlockingBuilder::default()
            .lossy(true)
            .buffered_lines_limit(QUEUE_CAPACITY)
            .thread_name("log")
            .finish(sink.clone());
        let lines =
            tracing_subscriber::fmt::layer().with_ansi(false).event_format(SingleLineFormat).with_writer(writer);
        // The process may be killed before the queue is written, or before the file is even open.
        let urgent = tracing_subscriber::fmt::layer().with_ansi(false).event_format(SingleLineFormat);
        let urgent = urgent.with_writer(io::stderr).with_filter(Targets::new().with_target(LAST_WORDS, Level::INFO));
        let layers = tracing_subscriber::registry().with(level.clone()).with(DatabaseErrors).with(lines);
        let listening = layers.with(urgent).try_init();
        listening.map_err(|_| TelemetryError::AlreadyStarted)?;
        Ok(Self { sink, guard })
    }

    /// Starts logging to `file`, beginning with the lines buffered so far. The file is not opened
    /// when logging starts, because it may be in a data directory that has yet to be validated.
    pub(crate) fn open(&self, file: &Path) -> Result<(), TelemetryError> {
        let failed = |source| TelemetryError::Open { path: file.to_owned(), source };
        // The log may contain client values, so only its owner may read it.
        let mut options = OpenOptions::new();
        options.create(true).append(true).mode(0o600);
        if is_temporary(file) {
            // The name is predictable, so another user could plant a file or a link there.
            options.create_new(true);
        }
        // Duplicate standard error instead of opening `/dev/stderr`. Under systemd, it is a socket,
        // which cannot be opened by path.
        let opened = if is_stderr(file) {
            io::stderr().as_fd().try_clone_to_owned().map(File::from)
        } else {
            options.open(file)
        };
        let mut opened = opened.map_err(failed)?;
        let mut sink = self.sink.lock();
        if let Sink::Buffer(buffer) = &*sink {
            opened.write_all(buffer).map_err(failed)?;
        }
        *sink = Sink::File(LogFile::new(opened, file));
        Ok(())
    }

    /// Flushes the log. After a successful run, the temporary log file is removed.
    pub(crate) fn close(self, succeeded: bool) {
        let Self { sink, guard, .. } = self;
        drop(guard);
        let is_open = matches!(&*sink.lock(), Sink::File(_));
        if let Some(file) = TEMPORARY_FILE.get()
            && is_open
            && succeeded
        {
            // A log that is left behind does no harm.
            let _ = std::fs::remove_file(file);
        }
    }
}

/// Returns whether the log path means standard error, which is true of `-` and `/dev/stderr`.
pub(crate) fn is_stderr(file: &Path) -> bool {
    crate::util::input::is_stdio(file) || file == Path::new("/dev/stderr")
}

/// Parses a log filter such as `info` or `warn,raft_tui::node=debug`.
pub(crate) fn parse_level(text: &str) -> Result<Targets, TelemetryError> {
    let invalid = || TelemetryError::Level { text: sanitize_str(text) };
    let text = text.replace(' ', "");
    // Reject bare words that are not log levels. `Targets` would take such a word as a module name,
    // and enable all levels for that module.
    let is_level = |part: &str| !part.is_empty() && part.parse::<tracing_subscriber::filter::LevelFilter>().is_ok();
    let is_valid = |part: &str| part.contains('=') || is_level(part);
    if !text.split(',').all(is_valid) {
        return Err(invalid());
    }
    text.parse().map_err(|_| invalid())
}

/// Returns the default log path: `raft-tui.log` in the data directory, or else a temporary file.
pub(crate) fn default_file(data_dir: Option<&Path>) -> PathBuf {
    match data_dir {
        Some(dir) => dir.join(DEFAULT_NAME),
        None => TEMPORARY_FILE.get_or_init(|| unused_file(&durable::temp_dir())).clone(),
    }
}

/// The temporary log, if this run has one.
static TEMPORARY_FILE: OnceLock<PathBuf> = OnceLock::new();

fn is_temporary(file: &Path) -> bool {
    TEMPORARY_FILE.get().is_some_and(|temporary| temporary == file)
}

/// Returns `raft-tui-PID.log`, with a number added if that exists. It may be the log of a failed run.
fn unused_file(directory: &Path) -> PathBuf {
    let pid = std::process::id();
    let mut path = directory.join(format!("raft-tui-{pid}.log"));
    for number in 2.. {
        if path.symlink_metadata().is_err() {
            break;
        }
        path = directory.join(format!("raft-tui-{pid}-{number}.log"));
    }
    path
}

/// Installs a hook that logs panics. Must be called on the dashboard's thread.
///
/// If that thread panics, the hook also calls `restore` to reset the terminal, and prints the log
/// path to standard error. A panic on another thread is only logged, because it halts just one
/// node.
pub fn install_panic_hook(log_file: PathBuf, restore: impl Fn() + Send + Sync + 'static) {
    let ui_thread = std::thread::current().id();
    std::panic::set_hook(Box::new(move |panic| {
        let trace = std::backtrace::Backtrace::force_capture();
        let message = panic.payload_as_str().map_or_else(|| "no message".to_owned(), sanitize_str);
        let place = panic.location().map_or_else(|| "an unknown place".to_owned(), ToString::to_string);
        tracing::error!(%place, %trace, "panic: {message}");
        if std::thread::current().id() == ui_thread {
            restore();
            // A failure to write to standard error cannot be reported.
            let _ = writeln!(
                io::stderr(),
                "raft-tui crashed because of a bug: {message}\n  at {place}\n  details are in {}",
                sanitize_str(&log_file.to_string_lossy())
            );
        }
    }));
}

/// Formats an event as one sanitized line: `TIME LEVEL target: message key=value`.
struct SingleLineFormat;

impl<S, N> FormatEvent<S, N> for SingleLineFormat
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(&self, _: &FmtContext<'_, S, N>, mut out: Writer<'_>, event: &Event<'_>) -> fmt::Result {
        SystemTime.format_time(&mut out)?;
        let mut fields = Fields::default();
        event.record(&mut fields);
        // Events forwarded from the `log` crate carry their real target in a field, so prefer that
        // to the metadata's target.
        let metadata = event.metadata();
        let target = fields.log_target.as_deref().unwrap_or_else(|| metadata.target());
        writeln!(out, " {:>5} {}: {}{}", metadata.level(), one_line(target), fields.message, fields.others)
    }
}

/// A `tracing` layer that passes errors from fjall, the storage engine, to the store. fjall only
/// logs the failures of its background threads, so the store would otherwise miss them.
struct DatabaseErrors;

impl<S: Subscriber> Layer<S> for DatabaseErrors {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        if *event.metadata().level() == Level::ERROR {
            let mut fields = Fields::default();
            event.record(&mut fields);
            worker_failure::record(fields.log_target.as_deref().unwrap_or_default(), &fields.message);
        }
    }
}

/// Joins multiple lines with ` | `, and escapes terminal control characters.
fn one_line(text: &str) -> String {
    text.split('\n').map(safe).collect::<Vec<_>>().join(" | ")
}

#[derive(Default)]
struct Fields {
    message: String,
    others: String,
    log_target: Option<String>,
}

impl Fields {
    fn add(&mut self, name: &str, value: &str) {
        match name {
            "message" => self.message = one_line(value),
            "log.target" => self.log_target = Some(value.to_owned()),
            "log.module_path" | "log.file" | "log.line" => {}
            _ => {
                // Writing to a string cannot fail.
                let _ = write!(self.others, " {name}={}", one_line(value));
            }
        }
    }
}

impl Visit for Fields {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.add(field.name(), &format!("{value:?}"));
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.add(field.name(), value);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn temporary_log_never_takes_an_existing_file() {
        let directory = tempfile::tempdir().unwrap();
        let earlier = unused_file(directory.path());
        assert_eq!(earlier, directory.path().join(format!("raft-tui-{}.log", std::process::id())));
        std::fs::write(&earlier, "").unwrap();
        assert!(!unused_file(directory.path()).exists());
    }
}
