//! The `quorum` command, which computes commit indexes and vote results with the core's majority
//! code (paper §5.2, §5.3).
//!
//! Several configurations form a joint configuration, which needs a majority in each (thesis 4.3).
//! A configuration without voters is ignored, so a joint configuration with an empty half behaves
//! like its other half. If all are empty, everything is committed and every vote is won. This
//! matches etcd's convention (`quorum/majority.go`).

use serde_json::Value;

use super::commands::CommandResult;
use super::error::CommandError;
use super::fields::{Fields, by_node, node, number};
use crate::raft::{Configuration, Index, NodeId};

pub(super) fn quorum(fields: &mut Fields) -> CommandResult {
    let kind = fields.require("kind", "\"commit\" or \"vote\"", |value| {
        ["commit", "vote"].into_iter().find(|kind| value.as_str() == Some(*kind))
    })?;
    let lists: Vec<Vec<NodeId>> = fields.require("config", "lists of nodes such as [[1,2,3],[3,4,5]]", |value| {
        value.as_array()?.iter().map(|list| list.as_array()?.iter().map(node).collect()).collect()
    })?;
    let halves: Vec<_> = lists.into_iter().filter(|list| !list.is_empty()).map(Configuration::new).collect();
    let result = match kind {
        "commit" => ("committed", committed(&halves, fields)?.into()),
        _ => ("result", vote_result(&halves, fields)?.into()),
    };
    Ok(vec![("kind", kind.into()), result])
}

/// Returns the highest index that a majority of every configuration has acknowledged.
fn committed(halves: &[Configuration], fields: &mut Fields) -> Result<Index, CommandError> {
    let expected = "an index for each node, such as {\"1\":101}";
    let acked = fields.read("acked", expected, |value| by_node(value, number))?.unwrap_or_default();
    let reached = |voter| Index(acked.get(&voter).copied().unwrap_or(0));
    Ok(halves.iter().map(|half| half.reached_by_majority(reached)).min().unwrap_or(Index(u64::MAX)))
}

fn vote_result(halves: &[Configuration], fields: &mut Fields) -> Result<&'static str, CommandError> {
    let expected = "true or false for each node that has responded, such as {\"1\":true}";
    let votes = fields.read("votes", expected, |value| by_node(value, Value::as_bool))?.unwrap_or_default();
    let is_won = halves.iter().all(|half| half.is_majority(|voter| votes.get(&voter) == Some(&true)));
    // The vote is lost if even the outstanding votes could not complete a majority.
    let is_lost = halves.iter().any(|half| !half.is_majority(|voter| votes.get(&voter) != Some(&false)));
    Ok(match (is_won, is_lost) {
        (true, _) => "won",
        (false, true) => "lost",
        (false, false) => "pending",
    })
}
