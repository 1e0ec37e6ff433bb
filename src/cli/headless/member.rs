//! `raft-tui member list`: the members of a cluster with their addresses.

use std::io::Write;

use clap::{Args, Subcommand};
use serde::Serialize;

use super::Output;
use super::status::StatusArguments;
use crate::cli::Exit;
use crate::cli::errors::UnreachableError;
use crate::insight::report::VERSION;
use crate::model::{ClusterView, ConnectionInfo, NodeView};
use crate::session::Session;
use crate::session::handle::is_reached;
use crate::util::text::{columns, safe};

#[derive(Clone, Debug, Args)]
pub struct MemberArguments {
    #[command(subcommand)]
    action: MemberAction,
}

#[derive(Clone, Debug, Subcommand)]
enum MemberAction {
    /// List the members with their roles, addresses and versions
    #[command(visible_alias = "ls")]
    List(StatusArguments),
}

impl MemberArguments {
    pub(super) const fn list(&self) -> &StatusArguments {
        let MemberAction::List(arguments) = &self.action;
        arguments
    }
}

#[derive(Serialize)]
struct Row {
    id: String,
    voter: Option<bool>,
    state: &'static str,
    role: Option<&'static str>,
    peer_address: Option<String>,
    control_address: Option<String>,
    program: Option<String>,
}

impl Row {
    fn of(view: &ClusterView, node: &NodeView) -> Self {
        let text = |field: fn(&ConnectionInfo) -> &String| {
            node.connection.as_ref().map(field).filter(|it| !it.is_empty()).map(|it| safe(it))
        };
        Self {
            id: node.id.to_string(),
            voter: view.knows_voters().then(|| view.members.is_voter(node.id)),
            state: node.run_state.name(),
            role: node.role_name().filter(|_| node.is_running()),
            peer_address: text(|reach| &reach.peer_address),
            control_address: text(|reach| &reach.address),
            program: text(|reach| &reach.version),
        }
    }

    fn cells(&self) -> [String; 7] {
        let voter = self.voter.map(|votes| if votes { "yes" } else { "no" });
        [
            Some(&*self.id),
            voter,
            Some(self.state),
            self.role,
            self.peer_address.as_deref(),
            self.control_address.as_deref(),
            self.program.as_deref(),
        ]
        .map(|cell| cell.unwrap_or("-").to_owned())
    }
}

pub(crate) async fn run(session: Session, arguments: &StatusArguments, out: &mut dyn Write) -> anyhow::Result<Exit> {
    let view = session.status(arguments.endpoints.timeout_or_default()).await;
    if !is_reached(&view) {
        return Err(UnreachableError::timed_out().into());
    }
    let rows: Vec<_> = view.nodes.iter().map(|node| Row::of(&view, node)).collect();
    let document = || serde_json::json!({"version": VERSION, "members": rows});
    match arguments.output.output {
        Output::Table => {
            let heading =
                ["ID", "VOTER", "STATE", "ROLE", "PEER ADDRESS", "CONTROL ADDRESS", "VERSION"].map(String::from);
            let table: Vec<_> = std::iter::once(heading).chain(rows.iter().map(Row::cells)).collect();
            writeln!(out, "{}", columns(&table).join("\n"))?;
        }
        Output::Json => writeln!(out, "{:#}", document())?,
        Output::Jsonl => writeln!(out, "{}", document())?,
    }
    Ok(Exit::Success)
}
