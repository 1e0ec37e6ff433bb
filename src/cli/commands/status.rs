//! `raft-tui status` prints the state of a cluster as a table or as JSON.

use std::io::{self, Write};
use std::time::Duration;

use clap::Args;

use super::observe::{Groups, Observation, Observer};
use super::{Endpoints, Output, OutputArguments, waiting};
use crate::cli::Exit;
use crate::cli::errors::UnreachableError;
use crate::cli::lines::LineFormat;
use crate::cli::thresholds::LimitArguments;
use crate::diagnosis::report::coverage;
use crate::diagnosis::report::status::StatusDocument;
use crate::diagnosis::report::table::{LastColumns, member_rows, table_with, wrap};
use crate::diagnosis::{self, Diagnosis};
use crate::model::ClusterView;
use crate::session::Session;
use crate::session::handle::is_reached;
use crate::tui::terminal;
use crate::util::text::width;

/// How long the first table on a terminal waits for members that have not answered.
const PREVIEW_DELAY: Duration = Duration::from_millis(500);

/// The examples at the end of `--help`.
pub(crate) const EXAMPLE: &str = "Examples:
  raft-tui status 10.0.0.1:7101
  raft-tui status -o json | jq '.cluster.leader'

The exit code is 5 when no node was reached.";

#[derive(Clone, Debug, Default, Args)]
pub struct StatusArguments {
    #[command(flatten)]
    pub endpoints: Endpoints,
    #[command(flatten)]
    pub output: OutputArguments,
    #[command(flatten)]
    pub limits: LimitArguments,
}

impl StatusArguments {
    pub(super) fn observer(&self) -> Observer {
        Observer::new(self.endpoints.timeout_or_default(), self.limits.limits())
    }
}

/// Writes the state of the cluster.
pub async fn run(
    session: Session,
    groups: Groups,
    arguments: &StatusArguments,
    out: &mut dyn Write,
) -> anyhow::Result<Exit> {
    let observing = arguments.observer().observe(&session, groups);
    let mut observation = match terminal::erasable_width() {
        Some(columns) if arguments.output.output == Output::Table => {
            with_preview(&session, observing, Preview { out, columns, rows: 0 }).await?
        }
        _ => observing.await,
    };
    observation.view.replacement = arguments.endpoints.recent_replacement(&observation.view);
    write(&observation.view, &observation.diagnose(), arguments.output.output, out)?;
    if !is_reached(&observation.view) {
        return Err(UnreachableError::timed_out(&observation.view).into());
    }
    Ok(Exit::Success)
}

/// Lines that stay on the terminal only until the answer is complete.
struct Preview<'a> {
    out: &'a mut dyn Write,
    columns: usize,
    rows: usize,
}

impl Preview<'_> {
    fn add(&mut self, line: &str) -> io::Result<()> {
        let line = LineFormat::text_for_locale().transliterate(line);
        self.rows += width(&line).div_ceil(self.columns).max(1);
        writeln!(self.out, "{line}")?;
        self.out.flush()
    }
}

/// Shows the members as soon as they have answered, while `observing` waits for the findings.
async fn with_preview(
    session: &Session,
    observing: impl Future<Output = Observation>,
    mut preview: Preview<'_>,
) -> io::Result<Observation> {
    let view = session.answered(PREVIEW_DELAY).await;
    if is_reached(&view) {
        for line in member_rows(&view, LastColumns::Delays) {
            preview.add(&line)?;
        }
        preview.add("looking for problems…")?;
    }

    // If the terminal is gone, writing the answer will say so.
    let observation = waiting::explained(observing, |line| drop(preview.add(line))).await;
    terminal::erase_rows(preview.rows, preview.out)?;
    Ok(observation)
}

/// Prints a cluster view in the given output format.
pub(crate) fn write_status(view: &ClusterView, output: Output, out: &mut dyn Write) -> anyhow::Result<()> {
    write(view, &diagnosis::diagnose(view, None), output, out)
}

fn write(view: &ClusterView, diagnosis: &Diagnosis, output: Output, out: &mut dyn Write) -> anyhow::Result<()> {
    let document = || StatusDocument::for_command(view, diagnosis);
    match output {
        Output::Table => {
            let form = LineFormat::text_for_locale();
            let mut lines = table_with(view, diagnosis, LastColumns::Delays);
            lines.extend(coverage::lines(view, &diagnosis.findings).iter().flat_map(|line| wrap("  ", line)));
            lines.iter().try_for_each(|line| writeln!(out, "{}", form.transliterate(line)))?;
        }
        Output::Json => writeln!(out, "{}", serde_json::to_string_pretty(&document())?)?,
        Output::Jsonl => writeln!(out, "{}", serde_json::to_string(&document())?)?,
    }
    Ok(())
}
