//! `raft-tui replay` shows a recording in the dashboard, as a list of events, or at one point in
//! time.

use std::io::{self, IsTerminal as _, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context as _;
use clap::Args;

use super::status::write_status;
use super::trace_check;
use super::{Output, OutputArguments};
use crate::cli::Exit;
use crate::cli::errors::UsageError;
use crate::cli::frontend::AppearanceArguments;
use crate::cli::lines::LineFormat;
use crate::cli::moment::Moment;
use crate::cli::recordings::{self, GAP_MS, Opened};
use crate::diagnosis::report::VERSION;
use crate::model::grammar::Grammar;
use crate::recording::Recording;
use crate::recording::file::Loading;
use crate::recording::traces::Traces;
use crate::safety::traces::TraceChecker;
use crate::tui::elements::Tone;
use crate::tui::event_log::EventLine;
use crate::tui::replay::Replay;
use crate::tui::seek::Seek;
use crate::util::text::{sanitize_str, utc};
use crate::util::time::{ClusterTime, UnixTime};
use crate::util::units::{clock, duration, exact_duration};

/// The examples at the end of `--help`.
pub(crate) const EXAMPLE: &str = "Examples:
  raft-tui --record demo.rtd
  raft-tui replay demo.rtd
  raft-tui replay demo.rtd --at 90s          print the status after 90 seconds
  raft-tui replay recordings --at 03:12:45   open the dashboard at that time
  raft-tui replay demo.rtd --at 90s -o json | jq .cluster.leader
  raft-tui replay --trace traces

You can also press Ctrl-R in the dashboard to save a recording.
Exit codes: 65 the file is not a recording or is too damaged to read; 78 it was
recorded by an incompatible release.";

#[derive(Clone, Debug, Args)]
#[command(max_term_width = 100)]
pub struct ReplayArguments {
    /// Recording to replay, or a directory from `raft-tui watch --record`
    #[arg(value_name = "FILE", required_unless_present = "trace")]
    pub file: Option<PathBuf>,

    /// Replay one cluster's --trace files, or directories of them, instead of a recording
    #[arg(long, value_name = "PATH", num_args = 1.., conflicts_with = "file")]
    pub trace: Vec<PathBuf>,

    /// Save as a recording for `raft-tui export`, then exit
    #[arg(long, value_name = "FILE", conflicts_with_all = ["at", "plain"])]
    pub save: Option<PathBuf>,

    /// Show one moment. An offset (90s), event timestamp (00:01.230) or `end` always prints the status and exits. A clock
    /// time (03:12:45 in UTC, or 2026-03-01T04:12+01:00) opens the dashboard there, but prints the status
    /// with -o json or without a terminal
    #[arg(long, value_name = "TIME", value_parser = Moment::parse)]
    pub at: Option<Moment>,

    /// Print events, one per line [default without a terminal]
    #[arg(long, conflicts_with = "at")]
    pub plain: bool,

    #[command(flatten)]
    pub output: OutputArguments,

    #[command(flatten)]
    pub look: AppearanceArguments,
}

/// Converts traces into a recording, and marks the first safety violation in it.
fn recording_from_traces(paths: &[PathBuf]) -> anyhow::Result<Recording> {
    let mut traces = Traces::default();
    let mut checker = Some(TraceChecker::default());
    let mut check_error = None;
    for path in trace_check::files(paths)? {
        let name = sanitize_str(&path.display().to_string());
        if let Some(checker) = &mut checker {
            checker.begin_file();
        }
        let error = trace_check::each_line(&path, |number, line, is_complete| {
            match traces.add_line(line) {
                // Ignore a truncated last line, which a killed process leaves behind.
                Err(_) if !is_complete && number > 1 => return Ok(None),
                Err(message) => return Ok(Some(format!("{name}:{number}: {message}"))),
                Ok(()) => {}
            }
            match checker.as_mut().map(|checker| checker.line(line)) {
                Some(Ok(Ok(()))) | None => return Ok(None),
                Some(Ok(Err(violation))) => traces.mark_violation(violation.to_string()),
                Some(Err(message)) => check_error = Some(format!("{name}:{number}: {message}")),
            }
            checker = None;
            Ok(None)
        })?;
        if let Some(error) = error {
            return Err(trace_check::not_a_trace(error).into());
        }
    }
    if let Some(Err(violation)) = checker.map(TraceChecker::finish) {
        traces.mark_violation(violation.to_string());
    }
    if let Some(message) = check_error {
        // A failure to write to standard error cannot be reported.
        let _ = writeln!(io::stderr(), "safety properties were not checked: {message}");
    }
    Ok(traces.into_recording())
}

/// Fails if a recording ends before `at`, because another moment would mislead.
pub(in crate::cli) fn check_recorded(recording: &Recording, at: Seek) -> Result<(), UsageError> {
    let (first_ms, last_ms) = recording.span_ms();
    let length_ms = last_ms - first_ms;
    let last_at = recording.blocks.last().map_or(ClusterTime::ZERO, |block| block.last_at);
    if matches!(at, Seek::By(ms) if ms.unsigned_abs() > length_ms) || matches!(at, Seek::At(time) if time > last_at) {
        let length = exact_duration(length_ms * 1_000);
        return Err(UsageError(format!("the recording lasts only {length}: choose an earlier time, or --at end")));
    }
    Ok(())
}

/// Prints an event. One from a directory needs a clock time, because cluster time restarts with the
/// recorder.
fn write_event(line: &EventLine, output: Output, is_dated: bool, out: &mut dyn Write) -> io::Result<()> {
    let at = line.unix_time.filter(|at| is_dated && *at > UnixTime::ZERO).map(|at| utc(at.since_start()));
    if output == Output::Table {
        let times = if line.count > 1 { format!(" ({} similar events)", line.count) } else { String::new() };
        let form = LineFormat::text_for_locale();
        let sign = if line.is_from_journal { "-" } else { "" };
        let at = at.unwrap_or_else(|| format!("{sign}{}", clock(line.at)));
        return writeln!(out, "{at} {}{times}", form.transliterate(&line.text));
    }
    let at_us = (!line.is_from_journal).then_some(line.at.as_micros());
    let mut event = serde_json::json!({"version": VERSION, "at_us": at_us, "text": line.text, "count": line.count});
    if is_dated {
        event["at"] = at.into();
    }
    writeln!(out, "{event}")
}

/// Describes the gap between two Unix times. Like an event from a journal, it has no cluster time.
fn gap_line(from: UnixTime, to: UnixTime) -> EventLine {
    let length = to.checked_since(from).map_or_else(|| "the clock was set back".to_owned(), duration);
    let text = format!("nothing was recorded until {} ({length})", utc(to.since_start()));
    EventLine { is_from_journal: true, ..EventLine::remark(ClusterTime::ZERO, Some(from), text, Tone::Warn) }
}

/// Prints the events in a directory, and each period in which nothing was recorded.
fn write_directory(path: &Path, output: Output, out: &mut dyn Write) -> anyhow::Result<()> {
    let mut previous: Option<(u32, UnixTime)> = None;
    recordings::for_each(path, |part, run| {
        let replay = Replay::from_recording(part, Grammar::default());
        let first = replay.view();
        let dated = |line: &EventLine| EventLine {
            unix_time: line.unix_time.or_else(|| first.unix_time_at(line.at)),
            ..line.clone()
        };

        // Each run of the recorder reads the nodes' journals, which repeat what earlier runs have seen.
        let listed_until = previous.map(|(_, unix_time)| unix_time);
        let is_new = |line: &EventLine| !line.is_from_journal || line.unix_time > listed_until;
        let mut lines = replay.events().lines.iter().map(dated).filter(is_new).peekable();
        for &(_, unix_time) in replay.view_times().iter().filter(|(_, unix_time)| *unix_time > UnixTime::ZERO) {
            if let Some((previous_run, from)) = previous.replace((run, unix_time))
                && (previous_run != run || unix_time.since(from) > Duration::from_millis(GAP_MS))
            {
                write_event(&gap_line(from, unix_time), output, true, out)?;
            }
            while let Some(line) = lines.next_if(|line| line.unix_time <= Some(unix_time)) {
                write_event(&line, output, true, out)?;
            }
        }
        Ok(lines.try_for_each(|line| write_event(&line, output, true, out))?)
    })
}

pub(crate) fn run(arguments: &ReplayArguments, out: &mut dyn Write) -> anyhow::Result<Exit> {
    let output = arguments.output.output;
    let prints = output != Output::Table || arguments.plain || !io::stdout().is_terminal();
    let prints_status = arguments.at.is_some_and(|at| prints || at.position.is_some());
    let loading = if prints_status { Loading::OnDemand } else { Loading::Whole };
    let Opened { recording, at, is_clock_time } = match &arguments.file {
        Some(path) if path.is_dir() && prints && arguments.at.is_none() && arguments.save.is_none() => {
            write_directory(path, output, out)?;
            return Ok(Exit::Success);
        }
        Some(path) => recordings::open(path, arguments.at, loading)?,
        None => Opened::new(recording_from_traces(&arguments.trace)?, arguments.at)?,
    };
    if let Some(file) = &arguments.save {
        recording.save(file)?;
        return Ok(Exit::Success);
    }
    if let Some(at) = at.filter(|_| prints || !is_clock_time) {
        check_recorded(&recording, at)?;
        write_status(&Replay::status_at(&recording, at), output, out)?;
        return Ok(Exit::Success);
    }
    if prints {
        let replay = Replay::from_recording(recording, Grammar::default());
        let first = replay.view();
        // Traces and logs that have clock times are compared with other logs.
        let is_dated = first.engine.is_traced() && first.unix_time > UnixTime::ZERO;
        for line in &replay.events().lines {
            let unix_time = line.unix_time.or_else(|| first.unix_time_at(line.at));
            write_event(&EventLine { unix_time, ..line.clone() }, output, is_dated, out)?;
        }
        return Ok(Exit::Success);
    }
    let options = arguments.look.tui_options();
    crate::tui::check(&options)?;
    let previous_hook = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        crate::tui::restore();
        previous_hook(panic);
    }));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().context("starting threads")?;
    runtime.block_on(crate::tui::replay(recording, at, options))?;
    Ok(Exit::Success)
}
