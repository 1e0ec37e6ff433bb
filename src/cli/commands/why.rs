//! `raft-tui why` explains stalled writes, lag or an uncommitted entry, and suggests a fix.

use std::io::Write;

use clap::Args;

use super::observe::{Groups, Observation, Observer};
use super::{Endpoints, Output, OutputArguments, quotes};
use crate::cli::Exit;
use crate::cli::errors::UnreachableError;
use crate::cli::lines::LineFormat;
use crate::cli::thresholds::LimitArguments;
use crate::diagnosis::report::why::WhyDocument;
use crate::diagnosis::{self, NoService, Severity};
use crate::engine::LogListener;
use crate::model::grammar::{self, GrammarError};
use crate::model::narrate::safe;
use crate::model::timing::WHY_WATCH;
use crate::model::{ClusterView, Operation, Topic};
use crate::raft::format_node_ids;
use crate::session::Session;
use crate::session::handle::is_reached;
use crate::util::units::duration;

/// The examples at the end of `--help`.
pub(crate) const EXAMPLE: &str = "Examples:
  raft-tui why
  raft-tui why etcd://10.0.0.1
  raft-tui why n2
  raft-tui why entry 132 -o json | jq -r .remedy
  raft-tui why failures

Exit codes: 0 explained; 1 there is no such node or entry; 5 no node was
reached; 77 access was denied.";

#[derive(Clone, Debug, Default, Args)]
pub struct WhyArguments {
    /// A node, `leader`, `entry INDEX`, `reads`, `refusals`, `elections`, `failures` or `outage`
    /// [default: write health]
    #[arg(value_name = "TARGET", num_args = 0..=2)]
    pub about: Vec<String>,

    #[command(flatten)]
    pub endpoints: Endpoints,
    #[command(flatten)]
    pub output: OutputArguments,
    #[command(flatten)]
    pub limits: LimitArguments,
}

impl WhyArguments {
    /// Parses the topic to explain. On an external engine, the topic may be a member's name, which
    /// is looked up in `view`.
    pub(crate) fn topic(&self, view: &ClusterView) -> Result<Topic, GrammarError> {
        match grammar::parse(&view.with_node_numbers(&format!("why {}", self.about.join(" "))))? {
            Operation::Why(topic) => Ok(topic),
            _ => Ok(Topic::Writes),
        }
    }
}

/// Prints the explanation.
pub async fn run(
    session: Session,
    groups: Groups,
    log: &(dyn Fn() -> Option<LogListener> + Sync),
    arguments: &WhyArguments,
    out: &mut dyn Write,
    err: &mut dyn Write,
) -> anyhow::Result<Exit> {
    let observer = Observer::new(arguments.endpoints.timeout_or_default(), arguments.limits.limits());
    let Observation { mut view, groups } = if arguments.about.is_empty() {
        let mut announce = || {
            let _ = writeln!(err, "watching for up to {}, to catch brief faults", duration(WHY_WATCH));
        };
        observer.investigate(&session, groups, &mut announce).await
    } else {
        observer.observe(&session, None).await
    };
    view.replacement = arguments.endpoints.recent_replacement(&view);
    let topic = match (arguments.topic(&view), &arguments.about[..]) {
        (Ok(topic), _) => topic,
        (Err(_), [word]) if view.nodes.iter().any(|node| node.label.is_some()) => {
            let members = format_node_ids(view.nodes.iter().map(|node| &node.id));
            writeln!(err, "there is no `{}` in this cluster; its members are {members}", safe(word))?;
            if crate::cli::intent::is_address(word) {
                writeln!(err, "to ask another cluster, put --endpoints before its address")?;
            }
            return Ok(Exit::Failed);
        }
        (Err(error), _) => return Err(error.into()),
    };
    let diagnosis = diagnosis::diagnose(&view, groups.as_ref()).about(&view, topic);
    let mut document = WhyDocument::new(&view, groups.as_ref(), topic, &diagnosis);
    document.evidence.extend(quotes::listen(log, &view, &diagnosis, err).await);
    let exists = diagnosis.reason.refusal().is_none();
    if exists || arguments.output.output != Output::Table {
        print(&document, arguments.output.output, out)?;
    } else {
        writeln!(err, "{}", LineFormat::text_for_locale().transliterate(&document.message()))?;
    }
    if !is_reached(&view) {
        return Err(UnreachableError::timed_out(&view).into());
    }
    Ok(if exists { Exit::Success } else { Exit::Failed })
}

/// Prints the explanation for a cluster in which no listed server serves.
pub fn explain_outage(outage: &NoService, arguments: &WhyArguments, out: &mut dyn Write) -> anyhow::Result<Exit> {
    let diagnosis = outage.diagnose(None);
    print(&WhyDocument::brief(&ClusterView::default(), Topic::Writes, &diagnosis), arguments.output.output, out)?;
    Ok(if diagnosis.severity() == Some(Severity::Critical) { Exit::Success } else { Exit::Unreachable })
}

fn print(document: &WhyDocument, output: Output, out: &mut dyn Write) -> anyhow::Result<()> {
    match output {
        Output::Table => {
            let form = LineFormat::text_for_locale();
            document.lines().iter().try_for_each(|line| writeln!(out, "{}", form.transliterate(line)))?;
        }
        Output::Json => writeln!(out, "{}", serde_json::to_string_pretty(document)?)?,
        Output::Jsonl => writeln!(out, "{}", serde_json::to_string(document)?)?,
    }
    Ok(())
}
