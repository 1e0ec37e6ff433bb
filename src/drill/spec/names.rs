//! Replaces role names with node ids in operations such as `cut follower>leader`.
//!
//! `leader` is the leader at the start of the step. `follower`, `follower2` and so on are the other
//! running voters, in order of id starting after the leader. `new` is the id after the highest
//! member id. The names of members are resolved by `ClusterView::with_node_numbers`.

use std::fmt;

use super::fault::StepFault;
use crate::drill::verify::evaluate::majority_leader;
use crate::model::ClusterView;
use crate::model::grammar::{Grammar, is_separator};
use crate::raft::NodeId;
use crate::session::NODES_MAX;
use crate::util::text::sanitize_str;

/// The longest name of a host on Linux.
const NAME_BYTES_MAX: usize = 64;

/// The name of a member in a condition. It is stored inline, so that conditions stay `Copy`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemberName([u8; NAME_BYTES_MAX]);

impl MemberName {
    /// Returns `None` for what cannot be a name, such as a number or a text with spaces.
    pub(super) fn new(word: &str) -> Option<Self> {
        let is_word = word.chars().all(|c| c.is_alphanumeric() || "-_.:".contains(c));
        let is_number = word.bytes().all(|byte| byte.is_ascii_digit());
        if !is_word || is_number || word.len() > NAME_BYTES_MAX {
            return None;
        }
        Some(Self(std::array::from_fn(|at| word.as_bytes().get(at).copied().unwrap_or(0))))
    }

    pub(crate) fn as_str(&self) -> &str {
        str::from_utf8(&self.0).unwrap_or_default().trim_end_matches('\0')
    }
}

impl fmt::Display for MemberName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// No node has the requested role.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub(crate) struct UnresolvedRole(pub String);

/// Returns the leader and then the followers, or an empty list if no leader has a majority.
pub(crate) fn roles(view: &ClusterView) -> Vec<NodeId> {
    let Some(leader) = majority_leader(view) else { return Vec::new() };
    let others = |node: &&crate::model::NodeView| node.id != leader.id && node.is_running() && !node.is_learner;
    let mut followers: Vec<_> = view.nodes.iter().filter(others).map(|node| node.id).collect();
    followers.sort_by_key(|node| (*node < leader.id, *node));
    [vec![leader.id], followers].concat()
}

/// Returns the id to use for a new member.
pub(crate) fn new_node(members: &[NodeId]) -> NodeId {
    NodeId(members.iter().map(|node| node.0).max().unwrap_or(0) + 1)
}

/// Returns the id to use for a new member of a running cluster, which never reuses an id.
pub(crate) fn new_member(view: &ClusterView) -> NodeId {
    new_node(&view.nodes.iter().map(|node| node.id).collect::<Vec<_>>()).max(view.members.next_id())
}

/// Replaces the role names in `text` with node ids. `roles` lists the leader first.
pub(crate) fn resolve_roles(text: &str, roles: &[NodeId], new: NodeId) -> Result<String, UnresolvedRole> {
    // In `wait leader`, the word `leader` is a keyword and not a role.
    let lower = text.to_ascii_lowercase();
    let mut words = lower.split_whitespace();
    let verb = words.next();
    if (verb, words.next()) == (Some("wait"), Some("leader")) {
        return Ok(text.to_owned());
    }
    replace_words(text, |word| {
        // Keys and values are case-sensitive.
        let word = if matches!(verb, Some("submit" | "read")) { word } else { &word.to_ascii_lowercase() };
        if word == "new" {
            return Ok(Some(new));
        }
        let index = match word.strip_prefix("follower") {
            Some("") => Some(1),
            Some(number) => number.parse::<usize>().ok().filter(|number| *number > 0),
            None if word == "leader" => Some(0),
            None => None,
        };
        let Some(index) = index else { return Ok(None) };
        let missing = || UnresolvedRole(format!("there is no {word}: {} nodes are up", roles.len()));
        roles.get(index).copied().map(Some).ok_or_else(missing)
    })
    .map_err(|UnresolvedRole(reason)| UnresolvedRole(format!("`{}`: {reason}", sanitize_str(text))))
}

/// Whether `text` names a node by a role, which another node may have later.
pub(crate) fn has_role(text: &str) -> bool {
    resolve_roles(text, &[], NodeId(1)).is_err()
}

/// The most words of an operation that may be names, because each choice among them is tried.
const NAMES_MAX: usize = 8;

/// Puts sample nodes in place of the roles and the members' names, for checks that need no cluster.
///
/// Only a cluster knows its names. So any words count as names whose replacement makes `text` valid. If
/// there are none, only the roles are replaced.
pub(crate) fn resolve_samples(text: &str) -> Result<String, UnresolvedRole> {
    let nodes: Vec<_> = (1..=NODES_MAX).map(NodeId).collect();
    let text = resolve_roles(text, &nodes, new_node(&nodes))?;
    let parts: Vec<_> = text.split_inclusive(is_separator).collect();
    let may_be_name = |position: &usize| {
        let word = parts[*position].trim_end_matches(is_separator);
        word.starts_with(char::is_alphabetic) && word.parse::<NodeId>().is_err()
    };
    let candidates: Vec<_> = (1..parts.len()).filter(may_be_name).take(NAMES_MAX).collect();

    // Each bit of a choice stands for one candidate. The samples count down, so that no role has the same.
    for choice in 0..1_u32 << candidates.len() {
        let mut filled: Vec<_> = parts.iter().map(|part| (*part).to_owned()).collect();
        for (bit, position) in candidates.iter().enumerate().filter(|(bit, _)| choice & 1 << bit != 0) {
            let separator = parts[*position].trim_start_matches(|c| !is_separator(c));
            filled[*position] = format!("n{}{separator}", nodes[nodes.len() - 1 - bit].0);
        }
        let filled = filled.concat();
        if StepFault::parse(&filled, Grammar::default()).is_ok() {
            return Ok(filled);
        }
    }
    Ok(text)
}

/// Replaces each word of `text` for which `node` returns a node id.
pub(crate) fn replace_words<E>(text: &str, node: impl Fn(&str) -> Result<Option<NodeId>, E>) -> Result<String, E> {
    let mut filled = String::new();
    let mut rest = text;
    while let Some(start) = rest.find(|c: char| c.is_ascii_alphanumeric()) {
        let (between, word) = rest.split_at(start);
        let end = word.find(|c: char| !c.is_ascii_alphanumeric() && c != '-').unwrap_or(word.len());
        let (word, after) = word.split_at(end);
        filled.push_str(between);
        match node(word)? {
            // Use the numeric id, because a member of an external engine can have any name.
            Some(node) => filled.extend(["n", &node.0.to_string()]),
            None => filled.push_str(word),
        }
        rest = after;
    }
    filled.push_str(rest);
    Ok(filled)
}
