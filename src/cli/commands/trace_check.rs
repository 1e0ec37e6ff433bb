//! `raft-tui trace check` checks node traces against Raft's safety properties.
//!
//! The check passes only if every file could be read to its end.

use std::ffi::OsStr;
use std::fs;
use std::io::{self, BufReader, Write};
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use clap::{Args, Subcommand};

use crate::cli::Exit;
use crate::safety::traces::TraceChecker;
use crate::util::input::{self, TRACE_LINE};
use crate::util::output;
use crate::util::text::sanitize_str;

/// The examples at the end of `--help`.
pub(crate) const EXAMPLE: &str = "Example:
  raft-tui --processes --trace traces/run   writes traces/run.n1 and so on
  raft-tui trace check traces";

#[derive(Clone, Debug, Args)]
pub struct TraceArguments {
    #[command(subcommand)]
    pub command: TraceCommand,
}

#[derive(Clone, Debug, Subcommand)]
pub enum TraceCommand {
    /// Check a cluster's traces against Raft's safety properties
    ///
    /// Exit codes: 0 no violation; 65 a file is not a complete trace; 70 safety violation.
    #[command(after_help = EXAMPLE)]
    Check {
        /// One cluster's --trace files, or directories of them
        #[arg(required = true, value_name = "PATH")]
        paths: Vec<PathBuf>,
    },
}

/// Splits a trace path into its base path and its start number. A node writes `run.n1` on its first
/// start (1), and `run.n1.2` on its second (2).
fn split_start_number(path: &Path) -> (PathBuf, u64) {
    let path = &if output::is_moved_aside(path) { path.with_extension("") } else { path.to_owned() };
    let number = path.extension().and_then(OsStr::to_str).and_then(|ending| ending.parse().ok());
    number.map_or_else(|| (path.to_owned(), 1), |number| (path.with_extension(""), number))
}

/// Replaces each directory in `paths` with its files. A node writes one trace file each time it
/// starts, and those files are sorted in start order.
pub(in crate::cli) fn files(paths: &[PathBuf]) -> anyhow::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for path in paths {
        if !path.is_dir() {
            files.push(path.clone());
            continue;
        }
        let entries = fs::read_dir(path).with_context(|| format!("reading {}", path.display()))?;
        for entry in entries {
            let path = entry.with_context(|| format!("reading {}", path.display()))?.path();
            if path.is_file() && !path.file_name().is_some_and(crate::util::durable::is_junk_file) {
                files.push(path);
            }
        }
    }

    // Traces of different runs would contradict each other.
    if !files.iter().all(|path| output::is_moved_aside(path)) {
        for earlier in files.extract_if(.., |path| output::is_moved_aside(path)) {
            crate::cli::stdio::report(&format!("skipped {}, which is from an earlier run", earlier.display()));
        }
    }
    files.sort_by_cached_key(|path| split_start_number(path));
    files.dedup();
    Ok(files)
}

pub(in crate::cli) fn not_a_trace(message: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, message)
}

/// Calls `visit` for each line of the file, stopping as soon as it returns `Some`. `visit` receives
/// the line's number, its text, and whether it ends with a newline.
pub(in crate::cli) fn each_line<T>(
    path: &Path,
    mut visit: impl FnMut(u64, &str, bool) -> anyhow::Result<Option<T>>,
) -> anyhow::Result<Option<T>> {
    let reading = || format!("reading {}", path.display());
    let mut file = BufReader::new(input::open(path).with_context(reading)?);
    let mut bytes = Vec::new();
    for number in 1_u64.. {
        if !input::next_line(&mut file, &mut bytes, TRACE_LINE).with_context(reading)? {
            break;
        }
        let is_complete = bytes.last() == Some(&b'\n');
        let line = input::check_line(number, &bytes, TRACE_LINE)
            .map_err(|error| not_a_trace(format!("{}:{number}: {error}", path.display())))?;
        if line.is_empty() {
            continue;
        }
        let taken = visit(number, &String::from_utf8_lossy(line), is_complete)?;
        if taken.is_some() {
            return Ok(taken);
        }
    }
    Ok(None)
}

/// Checks one file. If there is a problem, prints it and returns the exit code.
fn read(checker: &mut TraceChecker, path: &Path, out: &mut dyn Write) -> anyhow::Result<Option<Exit>> {
    let name = sanitize_str(&path.display().to_string());
    checker.begin_file();
    each_line(path, |number, line, is_complete| match checker.line(line) {
        Ok(Ok(())) => Ok(None),
        Ok(Err(violation)) => {
            writeln!(out, "{name}:{number}: {violation}")?;
            Ok(Some(Exit::Violation))
        }
        // Ignore a truncated last line, which a killed process leaves behind.
        Err(_) if !is_complete && number > 1 => Ok(None),
        Err(message) => {
            writeln!(out, "{name}:{number}: {message}")?;
            Ok(Some(Exit::CorruptData))
        }
    })
}

/// Checks the traces and prints the result.
pub(crate) fn run(arguments: &TraceArguments, out: &mut dyn Write) -> anyhow::Result<Exit> {
    let TraceCommand::Check { paths } = &arguments.command;
    let mut checker = TraceChecker::default();
    for path in files(paths)? {
        if let Some(exit) = read(&mut checker, &path, out)? {
            return Ok(exit);
        }
    }
    match checker.finish() {
        Ok(counts) if counts.lines == 0 => {
            writeln!(out, "no trace found: create one with --trace FILE")?;
            Ok(Exit::CorruptData)
        }
        Ok(counts) => {
            let nodes = counts.nodes;
            let lines = counts.lines;
            let elections = counts.elections;
            let applied = counts.applied;
            write!(
                out,
                "every rule was kept: {nodes} nodes, {elections} elections, {applied} entries applied, {lines} lines"
            )?;
            match counts.gaps {
                0 => writeln!(out)?,
                gaps => writeln!(out, "; the trace has {gaps} gaps, where some checks were skipped")?,
            }
            Ok(Exit::Success)
        }
        Err(violation) => {
            writeln!(out, "{violation}")?;
            Ok(Exit::Violation)
        }
    }
}
