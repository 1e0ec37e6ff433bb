//! `raft-tui status` prints the state of a cluster as a table or as JSON.

use std::io::Write;

use clap::Args;

use super::observe::{Groups, Observer};
use super::{Endpoints, Output, OutputArguments};
use crate::cli::Exit;
use crate::cli::errors::UnreachableError;
use crate::cli::lines::LineFormat;
use crate::cli::thresholds::LimitArguments;
use crate::insight::report::coverage;
use crate::insight::report::status::StatusDocument;
use crate::insight::report::table::{LastColumns, table_with, wrap};
use crate::insight::{self, Diagnosis};
use crate::model::ClusterView;
use crate::session::Session;
use crate::session::handle::is_reached;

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
    let observation = arguments.observer().observe(&session, groups).await;
    write(&observation.view, &observation.diagnose(), arguments.output.output, out)?;
    if !is_reached(&observation.view) {
        return Err(UnreachableError::timed_out(&observation.view).into());
    }
    Ok(Exit::Success)
}

/// Prints a cluster view in the given output format.
pub(crate) fn write_status(view: &ClusterView, output: Output, out: &mut dyn Write) -> anyhow::Result<()> {
    write(view, &insight::diagnose(view, None), output, out)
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
