//! Roles in place of nodes: `cut follower>leader` means other nodes each time. PURE.
//!
//! `leader` is whoever leads when a step begins; `follower`, `follower2`, `follower3` … are the others that run, in the order
//! of their ids from the leader on. `new` is a node that no member has been before.
//!
//! Kept true: what comes out is the grammar of operations, with nodes in it that are there.
//! Not here: that grammar (`model/grammar/`).

use super::figures::followed_leader;
use crate::model::ClusterView;
use crate::raft::NodeId;
use crate::util::text::sanitize_str;

/// A role that nobody has.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct NobodyThere(pub String);

/// Who stands for which role now: the leader first, then the followers. Nothing where no leader is followed by a majority.
#[must_use]
pub fn roles(view: &ClusterView) -> Vec<NodeId> {
    let Some(leader) = followed_leader(view) else { return Vec::new() };
    let others = |node: &&crate::model::NodeView| node.id != leader.id && node.is_running() && !node.is_learner;
    let mut followers: Vec<_> = view.nodes.iter().filter(others).map(|node| node.id).collect();
    followers.sort_by_key(|node| (*node < leader.id, *node));
    [vec![leader.id], followers].concat()
}

/// The id of a node that could be added to these.
#[must_use]
pub fn new_node(members: &[NodeId]) -> NodeId {
    NodeId(members.iter().map(|node| node.0).max().unwrap_or(0) + 1)
}

/// Puts nodes where the text names roles. `roles` has the leader first, `new` would be added.
pub fn fill(text: &str, roles: &[NodeId], new: NodeId) -> Result<String, NobodyThere> {
    // Here `leader` is a keyword: the operation waits until there is one.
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
        let place = match word.strip_prefix("follower") {
            Some("") => Some(1),
            Some(number) => number.parse::<usize>().ok().filter(|number| *number > 0),
            None if word == "leader" => Some(0),
            None => None,
        };
        let Some(place) = place else { return Ok(None) };
        let there = || NobodyThere(format!("there is no {word}: {} nodes are up", roles.len()));
        roles.get(place).copied().map(Some).ok_or_else(there)
    })
    .map_err(|NobodyThere(why)| NobodyThere(format!("`{}`: {why}", sanitize_str(text))))
}

/// Puts nodes in the place of those words that stand for one.
pub fn replace_words<E>(text: &str, node: impl Fn(&str) -> Result<Option<NodeId>, E>) -> Result<String, E> {
    let mut filled = String::new();
    let mut rest = text;
    while let Some(start) = rest.find(|c: char| c.is_ascii_alphanumeric()) {
        let (between, word) = rest.split_at(start);
        let end = word.find(|c: char| !c.is_ascii_alphanumeric() && c != '-').unwrap_or(word.len());
        let (word, after) = word.split_at(end);
        filled.push_str(between);
        match node(word)? {
            // The number, because the name of another engine's member may be any word.
            Some(node) => filled.extend(["n", &node.0.to_string()]),
            None => filled.push_str(word),
        }
        rest = after;
    }
    filled.push_str(rest);
    Ok(filled)
}
