//! `raft-tui groups` lists the Raft groups of a cluster, least healthy first.

use std::io::Write;

use super::observe::Groups;
use super::status::StatusArguments;
use super::{Endpoints, Output};
use crate::cli::Exit;
use crate::cli::connect::TokenChoice;
use crate::cli::errors::{UnreachableError, UsageError};
use crate::diagnosis::group_list::GroupHealth;
use crate::diagnosis::report::VERSION;
use crate::diagnosis::report::finding::FindingDocument;
use crate::engine::EngineDescriptor;
use crate::model::Access;
use crate::session::Session;
use crate::util::text::columns;

/// Returns the reader of all Raft groups. Fails if the engine has a single group.
pub(super) fn source(endpoints: &Endpoints) -> anyhow::Result<Groups> {
    let spec = endpoints.resolve()?.spec_within(TokenChoice::For(Access::Viewer), endpoints.timeout)?;
    Ok(Some(spec.groups().ok_or_else(single_group_error)?))
}

fn single_group_error() -> UsageError {
    let engines = EngineDescriptor::matching(|engine| engine.groups.is_some());
    let schemes = engines.map(|engine| format!("{}://", engine.scheme)).collect::<Vec<_>>().join(" or ");
    UsageError(format!("this cluster is a single Raft group: use `raft-tui status`, or a {schemes} address"))
}

/// Prints the findings and the groups. The session sees what no single group shows, such as a split.
pub async fn run(
    session: Session,
    groups: Groups,
    arguments: &StatusArguments,
    out: &mut dyn Write,
) -> anyhow::Result<Exit> {
    let observation = arguments.observer().observe(&session, groups).await;
    let findings = observation.diagnose().findings;
    let list = observation.groups.ok_or_else(single_group_error)?.map_err(UnreachableError)?;
    let document = || serde_json::json!({"version": VERSION, "groups": list.groups(), "findings": FindingDocument::list(&findings)});
    match arguments.output.output {
        Output::Table => {
            let rows: Vec<_> = std::iter::once(GroupHealth::HEADING.map(String::from))
                .chain(list.groups().iter().map(GroupHealth::cells))
                .collect();
            findings.iter().try_for_each(|finding| writeln!(out, "{}", finding.with_label()))?;
            writeln!(out, "{}\n{}", list.summary(), columns(&rows).join("\n"))?;
        }
        Output::Json => writeln!(out, "{:#}", document())?,
        Output::Jsonl => writeln!(out, "{}", document())?,
    }
    Ok(Exit::Success)
}
