//! `raft-tui logs`: finds faults and explains past elections in the logs of a cluster's servers.

use std::fs::File;
use std::io::{self, BufWriter, IsTerminal as _, Read, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, UNIX_EPOCH};

use anyhow::Context as _;
use clap::Args;
use serde::Serialize;

use super::{Output, OutputArguments};
use crate::cli::Exit;
use crate::cli::errors::UsageError;
use crate::diagnosis::report::VERSION;
use crate::logs::{Bound, Reader, Report, Window};
use crate::recording::traces::Traces;
use crate::util::text::safe;
use crate::util::{input, units};

/// The examples at the end of `--help`.
pub(crate) const EXAMPLE: &str = "Examples:
  raft-tui logs cp-1.log cp-2.log cp-3.log.gz
  raft-tui logs bundle.tar.gz --save incident.rtd

Exit codes: 65 the input is no log, or comes from unrelated clusters.";

const REDRAW_INTERVAL: Duration = Duration::from_millis(200);
const BAR_CELLS: usize = 20;

#[derive(Clone, Debug, Args)]
pub struct LogsArguments {
    /// Logs as text, JSON or CSV, or directories and archives of them [default: standard input]
    #[arg(value_name = "FILE")]
    files: Vec<PathBuf>,

    /// Leave out what ended before this time in UTC, such as 14:05 or '2026-03-02 14:05', or this long ago, such as 2h
    #[arg(long, value_name = "TIME", allow_hyphen_values = true)]
    since: Option<Bound>,

    /// Read the logs as if they ended at this time
    #[arg(long, value_name = "TIME", allow_hyphen_values = true)]
    until: Option<Bound>,

    /// Also save a recording for `raft-tui replay` and `raft-tui export`
    #[arg(long, value_name = "FILE")]
    save: Option<PathBuf>,

    #[command(flatten)]
    output: OutputArguments,
}

#[derive(Serialize)]
struct Document<'a> {
    version: u32,
    #[serde(flatten)]
    report: &'a Report,
}

/// A progress bar on standard error, if that is a terminal. It is erased when dropped.
struct Progress {
    done: u64,
    /// `None` if an input is a pipe.
    total: Option<u64>,
    due: Option<Instant>,
    is_drawn: bool,
}

impl Progress {
    fn new(files: &[PathBuf]) -> Self {
        let size = |path: &PathBuf| path.metadata().ok().filter(std::fs::Metadata::is_file).map(|file| file.len());
        let due = io::stderr().is_terminal().then(|| Instant::now() + REDRAW_INTERVAL);
        Self { done: 0, total: files.iter().map(size).sum(), due, is_drawn: false }
    }

    fn advance(&mut self, bytes: usize) {
        self.done += bytes as u64;
        if self.due.is_none_or(|due| Instant::now() < due) {
            return;
        }
        (self.due, self.is_drawn) = (Some(Instant::now() + REDRAW_INTERVAL), true);
        let bar = self.total.map_or_else(String::new, |total| {
            let filled = "#".repeat(units::percent(self.done.min(total), total) as usize * BAR_CELLS / 100);
            format!(" of {} [{filled:BAR_CELLS$}]", units::size(total))
        });
        // A failure to write to standard error cannot be reported.
        let _ = write!(io::stderr(), "\rread {}{bar}\x1b[K", units::size(self.done));
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if self.is_drawn {
            // A failure to write to standard error cannot be reported.
            let _ = write!(io::stderr(), "\r\x1b[K");
        }
    }
}

struct Counted<'a>(File, &'a mut Progress);

impl Read for Counted<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read(buffer).inspect(|bytes| self.1.advance(*bytes))
    }
}

fn analyze(paths: &[PathBuf], window: Window) -> anyhow::Result<Report> {
    let name = |path: &Path| safe(&path.display().to_string());
    let mut reader = Reader::new(window);
    let mut files = Vec::new();
    for path in paths {
        if path.is_dir() {
            files.extend(reader.list(path).with_context(|| format!("cannot read {}", name(path)))?);
        } else {
            files.push(path.clone());
        }
    }
    let mut progress = Progress::new(&files);
    for path in &files {
        match input::open(path) {
            Ok(file) => reader.read(&name(path), &mut Counted(file, &mut progress)),
            Err(error) if paths.contains(path) => return Err(error).context(format!("cannot read {}", name(path))),
            Err(error) => reader.skip(&name(path), &error),
        }
    }
    Ok(reader.finish(i64::try_from(UNIX_EPOCH.elapsed().unwrap_or_default().as_micros())?)?)
}

fn save(report: &Report, path: &Path) -> anyhow::Result<()> {
    let message = "nothing to save: these logs show no leader and no change of role";
    anyhow::ensure!(!report.trace.is_empty(), io::Error::new(io::ErrorKind::InvalidData, message));
    let mut traces = Traces::default();
    traces.name = path.file_stem().map(|name| safe(&name.to_string_lossy()));
    for line in &report.trace {
        traces.add_line(&serde_json::to_string(line)?).map_err(anyhow::Error::msg)?;
    }
    Ok(traces.into_recording().save(path)?)
}

pub(crate) fn run(arguments: &LogsArguments, out: &mut dyn Write) -> anyhow::Result<Exit> {
    let window = Window::new(arguments.since, arguments.until);
    let report = match arguments.files.as_slice() {
        [] if io::stdin().is_terminal() => {
            return Err(UsageError("no logs to read: name files or a directory, or pipe the logs in".into()).into());
        }
        [] => analyze(&["-".into()], window)?,
        paths => analyze(paths, window)?,
    };
    let document = Document { version: VERSION, report: &report };
    let mut out = BufWriter::new(out);
    let form = arguments.output.output;
    if form == Output::Table {
        write!(out, "{report}")?;
    } else {
        let write = if form == Output::Json { serde_json::to_writer_pretty } else { serde_json::to_writer };
        write(&mut out, &document)?;
        writeln!(out)?;
    }
    out.flush()?;
    if let Some(path) = &arguments.save {
        save(&report, path)?;
    }
    Ok(Exit::Success)
}
