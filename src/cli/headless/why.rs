//! `raft-tui why`: why writes wait, a node lags or an entry is not committed, and what fixes it.
//!
//! Not here: the answers (`insight/`), the document (`insight/report/why.rs`).

use std::io::Write;

use clap::Args;

use super::super::Exit;
use super::super::lines::Form;
use super::{Endpoints, Output, OutputArguments};
use crate::cli::errors::NotReached;
use crate::insight;
use crate::insight::report::why::WhyDocument;
use crate::model::grammar::{self, GrammarError};
use crate::model::narrate::safe;
use crate::model::{ClusterView, Operation, Topic};
use crate::raft::names;
use crate::session::Session;
use crate::session::handle::{SessionHandle, is_reached};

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
    /// A node, `leader`, `entry INDEX`, `reads`, `refusals`, `elections`, `failures` or `outage`
    /// [default: write health]
    #[arg(value_name = "TARGET", num_args = 0..=2)]
    pub about: Vec<String>,

    #[command(flatten)]
    pub endpoints: Endpoints,
    #[command(flatten)]
    pub output: OutputArguments,
}

impl WhyArguments {
    /// What was asked. Members of other engines are named as `view` names them.
    pub fn topic(&self, view: &ClusterView) -> Result<Topic, GrammarError> {
        match grammar::parse(&view.with_node_numbers(&format!("why {}", self.about.join(" "))))? {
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
    let hand = SessionHandle::take(session);
    let view = hand.status(arguments.endpoints.patience()).await;
    let topic = match (arguments.topic(&view), &arguments.about[..]) {
        (Ok(topic), _) => topic,
        (Err(_), [word]) if view.nodes.iter().any(|node| node.label.is_some()) => {
            let members = names(view.nodes.iter().map(|node| &node.id));
            writeln!(err, "there is no `{}` in this cluster; its members are {members}", safe(word))?;
            return Ok(Exit::Failed);
        }
        (Err(error), _) => return Err(error.into()),
    };
    let why = insight::answer(&view, topic);
    let is_there = why.refusal().is_none();
    match arguments.output.output {
        Output::Table => {
            let (form, sentence) = (Form::for_people(), why.sentence());
            let to: &mut dyn Write = if is_there { &mut *out } else { &mut *err };
            writeln!(to, "{}", form.spell(&sentence))?;
            for line in why.evidence.iter().filter(|_| is_there) {
                writeln!(to, "  {}", form.spell(line))?;
            }
            if let Some(next) = &why.next_step {
                writeln!(to, "next: {}", form.spell(&next.to_string()))?;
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
