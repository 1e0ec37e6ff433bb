//! `raft-tui member` lists the members of a cluster, and passes changes on to `ctl`.

use std::io::Write;
use std::time::Duration;

use clap::{Args, Subcommand};
use serde::Serialize;

use super::ctl::CtlArguments;
use super::{Endpoints, Output, OutputArguments};
use crate::cli::Exit;
use crate::cli::errors::UnreachableError;
use crate::diagnosis::report::VERSION;
use crate::model::topology::Topology;
use crate::model::{ClusterView, ConnectionInfo, NodeView};
use crate::session::Session;
use crate::session::handle::is_reached;
use crate::util::text::{columns, safe};

/// How long the other replies of a member may take, once it has answered.
const LAST_REPLY: Duration = Duration::from_secs(1);

/// How long to wait for the first answers of the members, unless `--timeout` is given.
const SILENT_MEMBER: Duration = Duration::from_millis(350);

#[derive(Clone, Debug, Args)]
pub struct MemberArguments {
    #[command(subcommand)]
    action: MemberAction,
}

#[derive(Clone, Debug, Subcommand)]
enum MemberAction {
    /// List the members with their roles, addresses and versions
    #[command(visible_alias = "ls")]
    List(ListArguments),
    /// Add a member
    #[command(override_usage = "raft-tui member add [OPTIONS] <NODE> [ADDRESS] [learner]")]
    Add(ChangeArguments),
    /// Make a learner a voter
    #[command(override_usage = "raft-tui member promote [OPTIONS] <NODE>")]
    Promote(ChangeArguments),
    /// Make a voter a learner
    #[command(override_usage = "raft-tui member demote [OPTIONS] <NODE>")]
    Demote(ChangeArguments),
    /// Remove a member permanently
    #[command(override_usage = "raft-tui member remove [OPTIONS] <NODE>")]
    Remove(ChangeArguments),
    /// Replace a member with a new one
    #[command(override_usage = "raft-tui member replace [OPTIONS] <OLD> <NEW> [ADDRESS]")]
    Replace(ChangeArguments),
    /// Change a member's peer address
    #[command(override_usage = "raft-tui member move [OPTIONS] <NODE> <ADDRESS>")]
    Move(ChangeArguments),
    /// Make a change even if too few voters seem to be running
    #[command(override_usage = "raft-tui member force [OPTIONS] <CHANGE>...")]
    Force(ChangeArguments),
}

#[derive(Clone, Debug, Args)]
struct ListArguments {
    #[command(flatten)]
    endpoints: Endpoints,
    #[command(flatten)]
    output: OutputArguments,
}

#[derive(Clone, Debug, Args)]
struct ChangeArguments {
    /// The rest of the operation, which the cluster's engine parses
    #[arg(value_name = "NODE", required = true, hide = true)]
    operands: Vec<String>,

    /// Reason for the audit log; required to change a running cluster
    #[arg(long, value_name = "REASON")]
    arm: Option<String>,

    /// Predict the effect, or print the plan, and change nothing
    #[arg(long)]
    dry_run: bool,

    /// etcd: allow removing a member
    #[arg(long)]
    yes: bool,

    /// Cluster name; required if too few voters would be running and, on etcd, in production
    #[arg(long, value_name = "NAME")]
    confirm: Option<String>,

    #[command(flatten)]
    endpoints: Endpoints,
    #[command(flatten)]
    output: OutputArguments,
}

impl MemberArguments {
    /// Returns the equivalent arguments of `ctl`. For `member list`, they have no operation.
    pub(super) fn to_ctl(&self) -> CtlArguments {
        let (verb, change) = match &self.action {
            MemberAction::List(list) => {
                return CtlArguments {
                    endpoints: list.endpoints.clone(),
                    output: list.output,
                    ..CtlArguments::default()
                };
            }
            MemberAction::Add(change) => ("add", change),
            MemberAction::Promote(change) => ("promote", change),
            MemberAction::Demote(change) => ("demote", change),
            MemberAction::Remove(change) => ("remove", change),
            MemberAction::Replace(change) => ("replace", change),
            MemberAction::Move(change) => ("move", change),
            MemberAction::Force(change) => ("force", change),
        };
        let ChangeArguments { operands, arm, dry_run, yes, confirm, endpoints, output } = change.clone();
        let operation = ["member", verb].map(String::from).into_iter().chain(operands).collect();
        CtlArguments { operation, script: None, arm, yes, dry_run, confirm, hold: None, endpoints, output }
    }

    pub(super) const fn is_change(&self) -> bool {
        !matches!(self.action, MemberAction::List(_))
    }
}

#[derive(Serialize)]
pub(crate) struct Row {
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
            state: Topology::of(view).state_name(node),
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

fn is_complete(view: &ClusterView) -> bool {
    let topology = Topology::of(view);
    let awaits_word = |node: &NodeView| topology.is_state_unknown(node) && node.indirect().peers.is_none();
    view.knows_voters() && !view.nodes.iter().any(awaits_word)
}

pub(crate) fn rows(view: &ClusterView) -> Vec<Row> {
    view.nodes.iter().map(|node| Row::of(view, node)).collect()
}

pub(crate) async fn list(session: Session, arguments: &CtlArguments, out: &mut dyn Write) -> anyhow::Result<Exit> {
    // The list does not need a silent member. On a slow route, all of them take longer.
    let first_reply = session.latest().real_now.since_start();
    session.answered(arguments.endpoints.timeout.unwrap_or_else(|| SILENT_MEMBER.max(4 * first_reply))).await;

    // A member's list, and its word on its peers, can come with a later reply than its state.
    let _ = tokio::time::timeout(LAST_REPLY, session.view.clone().wait_for(|view| is_complete(view))).await;
    if !session.latest().knows_voters() {
        session.answered(arguments.endpoints.timeout_or_default()).await;
    }
    let view = session.latest();
    if !is_reached(&view) {
        return Err(UnreachableError::timed_out(&view).into());
    }
    if !view.knows_voters() {
        let reason = "the membership is unknown: no member that answers has given the list; `raft-tui why` says more";
        return Err(UnreachableError(reason.to_owned()).into());
    }

    let rows = rows(&view);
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
