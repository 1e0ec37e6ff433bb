//! `raft-tui status` prints the state of a cluster as a table or as JSON.

use std::io::Write;

use clap::Args;

use super::{Endpoints, Output, OutputArguments};
use crate::cli::Exit;
use crate::cli::errors::UnreachableError;
use crate::cli::lines::LineFormat;
use crate::insight::report::status::StatusDocument;
use crate::insight::report::table::table;
use crate::model::ClusterView;
use crate::session::Session;
use crate::session::handle::is_reached;

/// The examples at the end of `--help`.
pub(crate) const EXAMPLE: &str = "Examples:
  raft-tui status --endpoints 10.0.0.1:7101
  raft-tui status -o json | jq '.cluster.leader'

The exit code is 5 when no node was reached.";

#[derive(Clone, Debug, Default, Args)]
pub struct StatusArguments {
    #[command(flatten)]
    pub endpoints: Endpoints,
    #[command(flatten)]
    pub output: OutputArguments,
}

/// Writes the state of the cluster.
pub(crate) async fn run(session: Session, arguments: &StatusArguments, out: &mut dyn Write) -> anyhow::Result<Exit> {
    let view =
        super::observe::view(&session, arguments.endpoints.timeout_or_default(), crate::insight::time_to_count_members)
            .await;
    write_status(&view, arguments.output.output, out)?;
    if !is_reached(&view) {
        return Err(UnreachableError::timed_out(&view).into());
    }
    Ok(Exit::Success)
}

/// Prints a cluster view in the given output format.
pub(crate) fn write_status(view: &ClusterView, output: Output, out: &mut dyn Write) -> anyhow::Result<()> {
    match output {
        Output::Table => {
            let form = LineFormat::text_for_locale();
            table(view).iter().try_for_each(|line| writeln!(out, "{}", form.transliterate(line)))?;
        }
        Output::Json => writeln!(out, "{}", serde_json::to_string_pretty(&StatusDocument::of(view))?)?,
        Output::Jsonl => writeln!(out, "{}", serde_json::to_string(&StatusDocument::of(view))?)?,
    }
    Ok(())
}
