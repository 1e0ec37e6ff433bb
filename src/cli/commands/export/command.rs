//! The `raft-tui export` command, which converts a recording without modifying it.

use std::io::Write;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use clap::{ArgGroup, Args};
use serde_json::json;

use super::story::ReplayData;
use super::{html, markdown, script};
use crate::cli::Exit;
use crate::cli::commands::replay::check_recorded;
use crate::cli::errors::UsageError;
use crate::cli::moment::Moment;
use crate::cli::recordings::{self, Opened};
use crate::cli::stdio::{self, Printer};
use crate::model::grammar::Grammar;
use crate::recording::file::Loading;
use crate::tui::TuiOptions;
use crate::tui::capture::{Canvas, svg};
use crate::tui::replay::Replay;
use crate::tui::seek::Seek;
use crate::tui::theme::Depth;
use crate::util::output;
use crate::util::terminal_safe::TerminalSafe;
use crate::util::units::size;

/// The examples shown at the end of `--help`.
pub(crate) const EXAMPLE: &str = "Examples:
  raft-tui export demo.rtd --html demo.html --md report.md
  raft-tui export demo.rtd --svg crash.svg --at 12.5s --size 80x24
  raft-tui export demo.rtd --cast demo.cast && asciinema play demo.cast

The --html page is self-contained and works offline.
Exit codes are the same as for `raft-tui replay`.";

/// The interval between two frames of an asciicast.
const FRAME_INTERVAL_MS: u64 = 100;

/// The recording, and what is wanted of it.
#[derive(Clone, Debug, Args)]
#[command(max_term_width = 100, group = ArgGroup::new("form").required(true).multiple(true))]
pub struct ExportArguments {
    /// Recording to export, or a directory from `raft-tui watch --record`
    #[arg(value_name = "FILE")]
    pub file: PathBuf,

    /// Write an interactive HTML replay
    #[arg(long, value_name = "FILE", group = "form")]
    pub html: Option<PathBuf>,

    /// Write a Markdown report of outages, leaders, faults and events
    #[arg(long, value_name = "FILE", group = "form")]
    pub md: Option<PathBuf>,

    /// Write an SVG screenshot of the dashboard
    #[arg(long, value_name = "FILE", group = "form")]
    pub svg: Option<PathBuf>,

    /// Write an asciicast of the dashboard, for asciinema
    #[arg(long, value_name = "FILE", group = "form")]
    pub cast: Option<PathBuf>,

    /// Write the recorded operations as a script for `raft-tui --plain`
    #[arg(long, visible_alias = "scenario", value_name = "FILE", group = "form")]
    pub script: Option<PathBuf>,

    /// Offset or clock time for --svg and --html. For a directory, the clock time around which to export [default: the end; the page opens in the longest outage]
    #[arg(long, value_name = "TIME", value_parser = Moment::parse)]
    pub at: Option<Moment>,

    /// Columns and rows of the dashboard in --svg and --cast
    #[arg(long, value_name = "COLUMNSxROWS", default_value = "120x40", value_parser = columns_and_rows)]
    pub size: (u16, u16),

    /// Dashboard color theme
    #[arg(long, value_name = "NAME|FILE", default_value = "dark")]
    pub theme: String,
}

fn columns_and_rows(text: &str) -> Result<(u16, u16), String> {
    let sides =
        text.split_once(['x', 'X', '×']).and_then(|(columns, rows)| Some((columns.parse().ok()?, rows.parse().ok()?)));
    let fits = |(columns, rows): &(u16, u16)| (40..=500).contains(columns) && (10..=200).contains(rows);
    sides.filter(fits).ok_or_else(|| "expected a size such as 120x40, from 40x10 to 500x200".to_owned())
}

fn write(file: &Path, text: &str, out: &mut dyn Write) -> anyhow::Result<()> {
    if output::is_stdout(file) {
        return Ok(Printer::Stdout.write_all(text.as_bytes())?);
    }
    output::create(file)
        .and_then(|file| TerminalSafe::new(file).write_all(text.as_bytes()))
        .with_context(|| format!("writing {}", file.display()))?;
    writeln!(out, "{}: {}", file.display(), size(text.len() as u64))?;
    Ok(())
}

/// Renders a replay in the asciicast v2 format.
fn asciicast(canvas: &mut Canvas, mut replay: Replay, (width, height): (u16, u16)) -> String {
    replay.skip_startup();
    let name = replay.view().name.clone();
    let mut lines = vec![json!({ "version": 2, "width": width, "height": height, "title": name }).to_string()];
    let frames = replay.with_recent_past(|replay| canvas.play(replay, FRAME_INTERVAL_MS, super::story::MAX_FRAMES));
    let seconds = |ms: u64| ms as f64 / 1_000.0;
    lines.extend(frames.iter().map(|(at_ms, text)| json!([seconds(*at_ms), "o", text]).to_string()));
    lines.join("\n") + "\n"
}

/// Writes the recording in each requested format.
pub(crate) fn run(arguments: &ExportArguments, out: &mut dyn Write) -> anyhow::Result<Exit> {
    if arguments.svg.is_none()
        && arguments.html.is_none()
        && arguments.at.is_some_and(|at| at.clock.is_none() || !arguments.file.is_dir())
    {
        return Err(UsageError("--at needs --svg or --html, unless it is a clock time in a directory".into()).into());
    }
    let Opened { recording, at, .. } = recordings::open(&arguments.file, arguments.at, Loading::Whole)?;
    if let Some(at) = at {
        check_recorded(&recording, at)?;
    }
    let grammar = Grammar::default();
    let replay = || Replay::from_recording(recording.clone(), grammar);
    let options = TuiOptions { theme: arguments.theme.clone(), depth: Some(Depth::True), ..TuiOptions::default() };
    let mut canvas = Canvas::new(&options, arguments.size)?;
    if let Some(file) = &arguments.html {
        let story = ReplayData::from_recording(recording.clone(), grammar, at);
        for omission in &story.omissions {
            stdio::warn(&format!("the HTML page shows only {omission}; use `raft-tui replay` to see everything"));
        }
        write(file, &html::page(&story)?, out)?;
    }
    if let Some(file) = &arguments.md {
        write(file, &markdown::page(recording.clone(), grammar), out)?;
    }
    if let Some(file) = &arguments.svg {
        let mut replay = replay();
        let at = at.unwrap_or(Seek::Last);
        replay.seek(at);
        write(file, &svg(&canvas.draw(&replay)), out)?;
    }
    if let Some(file) = &arguments.cast {
        write(file, &asciicast(&mut canvas, replay(), arguments.size), out)?;
    }
    if let Some(file) = &arguments.script {
        write(file, &script::script(&recording, grammar), out)?;
    }
    Ok(Exit::Success)
}
