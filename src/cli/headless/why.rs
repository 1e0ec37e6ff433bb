//! `raft-tui why`: why writes wait, a node lags or an entry is not committed, and what fixes it.
//!
//! Not here: the answers (`insight/`), the document (`report/why.rs`).

use std::io::Write;

use clap::Args;

use super::super::Exit;
use super::super::lines::Form;
use super::{Endpoints, NotReached, Output, OutputArguments};
use crate::cluster::Session;
use crate::cluster::session_handle::{SessionHandle, is_reached};
use crate::control::grammar::{self, GrammarError};
use crate::control::narrate::safe;
use crate::control::{Operation, Topic};
use crate::insight::{self, Reason};
use crate::report::why::WhyDocument;

/// Shown at the end of the help.
pub const EXAMPLE: &str = "Examples:
  raft-tui why
  raft-tui why n2
  raft-tui why entry 132 -o json | jq -r .remedy
  raft-tui why failures

Exit codes: 0 explained; 1 there is no such node or entry; 5 no node was
reached.";

/// What is to be explained.
#[derive(Clone, Debug, Default, Args)]
pub struct WhyArguments {
    /// A node, `leader`, `entry` and an index, `reads`, `refusals`, `elections`, `failures` or `outage` [default: whether
    /// writes go through]
    #[arg(value_name = "TARGET", num_args = 0..=2)]
    pub about: Vec<String>,

    #[command(flatten)]
    pub endpoints: Endpoints,
    #[command(flatten)]
    pub output: OutputArguments,
}

impl WhyArguments {
    /// What was asked.
    pub fn topic(&self) -> Result<Topic, GrammarError> {
        match grammar::parse(&format!("why {}", self.about.join(" ")))? {
            Operation::Why(topic) => Ok(topic),
            _ => Ok(Topic::Writes),
        }
    }
}

/// Writes the answer.
pub async fn run(
    session: Session,
    arguments: &WhyArguments,
    out: &mut dyn Write,
    err: &mut dyn Write,
) -> anyhow::Result<Exit> {
    let topic = arguments.topic()?;
    let hand = SessionHandle::take(session);
    let view = hand.status(arguments.endpoints.patience()).await;
    let why = insight::answer(&view, topic);
    let is_there = why.refusal().is_none();
    match arguments.output.output {
        Output::Table => {
            let (form, sentence) = (Form::for_people(), why.sentence());
            let to: &mut dyn Write = if is_there { &mut *out } else { &mut *err };
            writeln!(to, "{}", form.spell(&sentence))?;
            // Nodes know causes that do not show in their Raft state, such as a refused data directory.
            let is_fine = matches!(why.reason, Reason::Good { .. } | Reason::InStep { .. } | Reason::Committed { .. });
            for alarm in view.alarms.iter().filter(|_| is_there && !is_fine) {
                writeln!(to, "alarm of {}: {}", alarm.node, safe(&alarm.text))?;
            }
        }
        Output::Json => writeln!(out, "{}", serde_json::to_string_pretty(&WhyDocument::of(&view, topic))?)?,
        Output::Jsonl => writeln!(out, "{}", serde_json::to_string(&WhyDocument::of(&view, topic))?)?,
    }
    if !is_reached(&view) {
        return Err(NotReached::in_time().into());
    }
    Ok(if is_there { Exit::Fine } else { Exit::Failed })
}
