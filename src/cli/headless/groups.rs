//! `raft-tui groups` lists the Raft groups of a cluster, least healthy first.

use std::io::Write;

use super::status::StatusArguments;
use super::{Endpoints, Output};
use crate::cli::Exit;
use crate::cli::errors::{UnreachableError, UsageError};
use crate::cli::target::TokenChoice;
use crate::engine::EngineDescriptor;
use crate::insight::group_list::GroupHealth;
use crate::insight::report::VERSION;
use crate::model::Access;
use crate::session::groups::{self, SurveyResult};
use crate::util::text::columns;

/// Reads all Raft groups. Returns `None` if the engine has a single group.
async fn survey(endpoints: &Endpoints) -> anyhow::Result<Option<SurveyResult>> {
    let spec = endpoints.resolve()?.spec_within(TokenChoice::For(Access::Viewer), endpoints.timeout)?;
    let Some(mut source) = spec.groups() else { return Ok(None) };
    spec.resolve_hosts().await;
    Ok(Some(groups::list(&mut *source).await))
}

fn single_group_error() -> UsageError {
    let engines = EngineDescriptor::matching(|engine| engine.groups.is_some());
    let schemes = engines.map(|engine| format!("{}://", engine.scheme)).collect::<Vec<_>>().join(" or ");
    UsageError(format!("this cluster is a single Raft group: use `raft-tui status`, or a {schemes} address"))
}

pub(super) fn run(arguments: &StatusArguments, out: &mut dyn Write) -> anyhow::Result<Exit> {
    let list =
        super::block_on(survey(&arguments.endpoints))?.ok_or_else(single_group_error)?.map_err(UnreachableError)?;
    let document = || serde_json::json!({"version": VERSION, "groups": list.groups()});
    match arguments.output.output {
        Output::Table => {
            let rows: Vec<_> = std::iter::once(GroupHealth::HEADING.map(String::from))
                .chain(list.groups().iter().map(GroupHealth::cells))
                .collect();
            writeln!(out, "{}", list.summary())?;
            list.causes().iter().try_for_each(|(cause, groups)| writeln!(out, "{cause} in {groups}"))?;
            writeln!(out, "{}", columns(&rows).join("\n"))?;
        }
        Output::Json => writeln!(out, "{:#}", document())?,
        Output::Jsonl => writeln!(out, "{}", document())?,
    }
    Ok(Exit::Success)
}
