//! `raft-tui watch` prints the state of a cluster, and then its events. People get the milestones that the
//! dashboard lists. JSON has every event, and the state again whenever the cluster's health changes.
//!
//! If the output is read too slowly, events are dropped and replaced by their count.

use std::io::Write;
use std::path::PathBuf;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use serde::Serialize;

use super::{Endpoints, Output, OutputArguments, ShutdownSignal, time};
use crate::cli::Exit;
use crate::cli::connect::Masking;
use crate::cli::errors::UnreachableError;
use crate::cli::lines::LineFormat;
use crate::cli::thresholds::LimitArguments;
use crate::diagnosis::report::status::StatusDocument;
use crate::diagnosis::{self, summary};
use crate::model::narrate::describe_event;
use crate::model::{ClusterEvent, ClusterEventKind, ClusterView};
use crate::raft::Index;
use crate::session::Session;
use crate::session::handle::is_reached;
use crate::tui::milestones;
use crate::util::text::{safe, utc};
use crate::util::units::clock;

/// The examples at the end of `--help`.
pub(crate) const EXAMPLE: &str = "Examples:
  raft-tui watch 10.0.0.1:7101
  raft-tui watch --record recordings --record-limit 200MiB
  raft-tui watch -o jsonl --for 10s | jq 'select(.e == \"status\")'";

#[derive(Clone, Debug, Default, Args)]
pub struct WatchArguments {
    /// Stop after this time [default: run until interrupted]
    #[arg(long = "for", value_name = "TIME", value_parser = time)]
    pub span: Option<Duration>,

    /// Also record into rotating files for `raft-tui replay DIR`, and wait for an unreachable cluster
    #[arg(long, value_name = "DIR")]
    pub record: Option<PathBuf>,

    /// Delete the oldest files of --record to stay within this size [default: 1GiB]
    #[arg(long, value_name = "SIZE", value_parser = super::recorder::limit, requires = "record")]
    pub record_limit: Option<u64>,

    #[command(flatten)]
    pub endpoints: Endpoints,
    #[command(flatten)]
    pub masking: Masking,
    #[command(flatten)]
    pub output: OutputArguments,
    #[command(flatten)]
    pub limits: LimitArguments,
}

impl WatchArguments {
    fn form(&self) -> LineFormat {
        match self.output.output {
            Output::Table => LineFormat::text_for_locale(),
            Output::Json | Output::Jsonl => LineFormat::Json,
        }
    }
}

/// Prints events until `--for` elapses, shutdown is requested, or the session is locked out of its cluster.
pub(crate) async fn run(
    session: Session,
    arguments: &WatchArguments,
    out: &mut dyn Write,
    end: &ShutdownSignal,
) -> anyhow::Result<Exit> {
    let mut events = session.subscribe();
    let mut view = session.view.clone();
    let mut deadline = pin!(async {
        match arguments.span {
            Some(span) => tokio::time::sleep(span).await,
            None => std::future::pending().await,
        }
    });
    let form = arguments.form();
    let first = tokio::select! {
        first = session.settled(arguments.endpoints.timeout_or_default()) => first,
        () = end.requested() => return Ok(Exit::Success),
    };
    if !is_reached(&first) && arguments.record.is_none() {
        return Err(UnreachableError::timed_out(&first).into());
    }
    let mut printed = standing(&first);
    writeln!(out, "{}", status_line(form, &first))?;
    out.flush()?;
    let mut printer = EventPrinter::new(form);
    loop {
        tokio::select! {
            () = end.requested() => return Ok(Exit::Success),
            error = session.locked_out() => return Err(error.into()),
            () = &mut deadline => return Ok(Exit::Success),
            event = events.recv() => {
                let Some(event) = event else { return Err(UnreachableError("lost the connection to the cluster".into()).into()) };
                printer.print(&event, &session.view.borrow(), out)?;
                // Print all queued events before flushing.
                while let Ok(event) = events.try_recv() {
                    printer.print(&event, &session.view.borrow(), out)?;
                }
                out.flush()?;
            }
            changed = view.changed(), if form == LineFormat::Json => {
                if changed.is_err() {
                    return Err(UnreachableError("lost the connection to the cluster".into()).into());
                }
                let seen = view.borrow_and_update().clone();
                let current = standing(&seen);
                if current != printed {
                    printed = current;
                    writeln!(out, "{}", status_line(form, &seen))?;
                    out.flush()?;
                }
            }
        }
    }
}

/// Prints events, and reports those that were dropped.
struct EventPrinter {
    form: LineFormat,
    last_number: u64,
    last_applied: Option<Index>,
}

impl EventPrinter {
    const fn new(form: LineFormat) -> Self {
        Self { form, last_number: 0, last_applied: None }
    }

    /// Returns how many events are missing before this one, among those that might have been printed.
    fn count_missed(&mut self, event: &ClusterEvent) -> u64 {
        let missed = if self.last_number > 0 { event.number.saturating_sub(self.last_number + 1) } else { 0 };
        self.last_number = event.number;

        // Commands go missing in every failover and under load, but only JSON lists them.
        if self.form != LineFormat::Json
            && let ClusterEventKind::Applied { index, previous_index, .. } = event.kind
            && let Some(last) = self.last_applied.replace(index)
        {
            return missed.saturating_sub(previous_index.0.saturating_sub(last.0));
        }
        missed
    }

    fn print(&mut self, event: &Arc<ClusterEvent>, view: &ClusterView, out: &mut dyn Write) -> anyhow::Result<()> {
        let missed = self.count_missed(event);
        if missed > 0 {
            writeln!(out, "{}", self.form.missed(missed))?;
        }
        let line = match self.form {
            LineFormat::Json => self.form.event(event, view.unix_time_at(event.at)),
            LineFormat::Text | LineFormat::AsciiText => self.milestone(event, view),
        };
        if let Some(line) = line {
            writeln!(out, "{line}")?;
        }
        Ok(())
    }

    fn milestone(&self, event: &ClusterEvent, view: &ClusterView) -> Option<String> {
        if milestones::is_restart_of_process(view, event) {
            return None;
        }
        let text = milestones::describe(view, event, &describe_event(event)?, None)?;
        let time = view.unix_time_at(event.at).map_or_else(|| clock(event.at), |at| utc(at.since_start()));
        Some(format!("{time} {}", self.form.transliterate(&safe(&text))))
    }
}

/// Summarizes the cluster's state. A new status line is printed whenever this summary changes, so
/// it excludes counters that rise constantly.
fn standing(view: &ClusterView) -> Vec<String> {
    let mut standing = vec![diagnosis::stable_summary(view)];
    standing.extend(view.nodes.iter().map(|node| format!("{} {}", node.id, node.run_state.name())));
    standing.extend(view.faults.iter().map(|fault| fault.text.clone()));
    standing.extend(view.alarms.iter().map(|alarm| alarm.text.clone()));
    standing
}

#[derive(Serialize)]
struct StatusLine {
    e: &'static str,
    #[serde(flatten)]
    status: StatusDocument,
}

/// Formats the state of the cluster as one line.
fn status_line(form: LineFormat, view: &ClusterView) -> String {
    match form {
        LineFormat::Text | LineFormat::AsciiText => {
            let masked = if view.session.values_masked { "; values are masked" } else { "" };
            format!("= {}{masked}", form.transliterate(&summary(view)))
        }
        // Serializing plain strings and numbers cannot fail.
        LineFormat::Json => {
            serde_json::to_string(&StatusLine { e: "status", status: StatusDocument::of(view) }).unwrap_or_default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::NodeId;
    use crate::util::time::ClusterTime;

    #[test]
    fn text_counts_no_missing_commands() {
        let applied = |number, index| {
            let (index, previous_index) = (Index(index), Index(index - 1));
            let kind = ClusterEventKind::Applied { node: NodeId(1), index, previous_index, command: "GET k".into() };
            ClusterEvent { number, at: ClusterTime::ZERO, kind }
        };
        // Five commands are missing, and later two commands and three other events.
        let events = [applied(1, 10), applied(7, 16), applied(8, 17), applied(14, 20)];
        for (form, expected) in [(LineFormat::Text, [0, 0, 0, 3]), (LineFormat::Json, [0, 5, 0, 5])] {
            let mut printer = EventPrinter::new(form);
            assert_eq!(events.each_ref().map(|event| printer.count_missed(event)), expected);
        }
    }
}
