//! `raft-tui forecast` predicts the effect of an operation without running it.

use std::io::Write;

use clap::Args;

use super::observe::Observer;
use super::{Endpoints, Output, OutputArguments};
use crate::cli::Exit;
use crate::cli::errors::UnreachableError;
use crate::cli::lines::LineFormat;
use crate::diagnosis;
use crate::diagnosis::report::forecast::ForecastDocument;
use crate::model::grammar::{self, GrammarError};
use crate::model::{ClusterView, Operation, Refused};
use crate::model::{ExpectedWrites, Forecast};
use crate::model::{Feature, Limits};
use crate::session::Session;
use crate::session::handle::is_reached;

/// The examples at the end of `--help`.
pub(crate) const EXAMPLE: &str = "Examples:
  raft-tui forecast crash leader
  raft-tui forecast partition 1,2/3,4,5
  raft-tui forecast restart n2 -o json | jq .wait_us

The cluster is not changed.
Exit codes: 0 a forecast was printed; 1 the operation has no effect or would be
refused; 5 no node or no leader was reached; 64 unknown operation.";

#[derive(Clone, Debug, Default, Args)]
pub struct ForecastArguments {
    /// Operation to forecast; see docs/reference/operations.md
    #[arg(value_name = "OPERATION", required = true)]
    pub operation: Vec<String>,

    #[command(flatten)]
    pub endpoints: Endpoints,
    #[command(flatten)]
    pub output: OutputArguments,
}

impl ForecastArguments {
    /// Parses the operation to forecast.
    pub(crate) fn parse(&self, view: &ClusterView) -> Result<Operation, GrammarError> {
        grammar::parse(&view.with_node_numbers(&self.operation.join(" ")))
    }
}

/// Prints the forecast.
pub(crate) async fn run(
    session: Session,
    arguments: &ForecastArguments,
    out: &mut dyn Write,
    err: &mut dyn Write,
) -> anyhow::Result<Exit> {
    let timeout = arguments.endpoints.timeout_or_default();
    let is_polled = session.answered(timeout).await.lacks(Feature::Streaming);
    if is_polled && Observer::new(timeout, Limits::default()).glance(&session).await.is_none() {
        session.settled(timeout).await;
    }
    let mut view = session.latest();
    if !is_reached(&view) {
        return Err(UnreachableError::timed_out(&view).into());
    }
    let operation = arguments.parse(&view)?;

    // An election needs the links between the followers, which take longer to show.
    let needs_election = |it: Forecast| matches!(it.writes, ExpectedWrites::Wait { .. });
    if is_polled && diagnosis::forecast(&view, &operation).is_some_and(needs_election) {
        view = Observer::new(timeout, Limits::default()).complete(&session, view).await;
    }
    let Some(forecast) = diagnosis::forecast(&view, &operation) else {
        if view.leader().is_none() {
            writeln!(err, "{}", Refused::no_leader())?;
            return Ok(Exit::Unreachable);
        }
        writeln!(err, "the operation has no effect or would be refused")?;
        return Ok(Exit::Failed);
    };
    let document = || ForecastDocument::of(&view, &forecast);
    match arguments.output.output {
        Output::Table => {
            writeln!(
                out,
                "{}",
                LineFormat::text_for_locale().transliterate(&diagnosis::describe_forecast(&view, &forecast))
            )?;
        }
        Output::Json => writeln!(out, "{}", serde_json::to_string_pretty(&document())?)?,
        Output::Jsonl => writeln!(out, "{}", serde_json::to_string(&document())?)?,
    }
    Ok(Exit::Success)
}
