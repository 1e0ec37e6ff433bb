//! Maps the aliases `s1` to `s9` in a scene to nodes.
//!
//! `s1` is the leader at the start of the scene, and the other nodes follow in order of id. The
//! aliases match the server names in Figure 8 of the Raft paper.

use crate::drill::spec::names::{self, UnresolvedRole};
use crate::model::ClusterView;
use crate::raft::NodeId;
use crate::util::units::or_dash;

/// The nodes that the aliases `s1` to `s9` stand for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Aliases(pub(super) Vec<NodeId>);

impl Aliases {
    /// Assigns aliases to the running voters. The result is empty if there is no leader.
    pub(super) fn from_view(view: &ClusterView) -> Self {
        Self(names::roles(view))
    }

    /// Assigns all nine aliases to sample nodes, for validating scene files.
    pub(super) fn sample() -> Self {
        Self((1..=9).map(NodeId).collect())
    }

    fn node(&self, word: &str) -> Result<Option<NodeId>, UnresolvedRole> {
        let digit = word.strip_prefix('s').and_then(|rest| rest.parse::<usize>().ok());
        let Some(index) = digit.filter(|index| (1..=9).contains(index)) else { return Ok(None) };
        let missing = || UnresolvedRole(format!("there is no {word}: the scene began with {} nodes", self.0.len()));
        self.0.get(index - 1).copied().map(Some).ok_or_else(missing)
    }

    /// Replaces the aliases in `text` with node ids.
    pub(super) fn fill(&self, text: &str) -> Result<String, UnresolvedRole> {
        names::replace_words(text, |word| self.node(word))
    }

    /// Expands the placeholders `{s1}` to `{s9}`, `{leader}` and `{term}`.
    pub(super) fn expand(&self, text: &str, view: &ClusterView) -> String {
        let leader = view.leader();
        let fill = |name: &str| match name {
            "leader" => or_dash(leader.map(|leader| leader.id)),
            "term" => or_dash(leader.and_then(|leader| leader.term)),
            name => or_dash(self.node(name).ok().flatten()),
        };
        replace_braces(text, fill)
    }

    /// Returns an error if `text` contains an unknown placeholder.
    pub(super) fn check_placeholders(text: &str) -> Result<(), String> {
        let mut error = None;
        let sample = Self::sample();
        replace_braces(text, |name| {
            if !["leader", "term"].contains(&name) && !matches!(sample.node(name), Ok(Some(_))) {
                error = Some(format!(
                    "{{{name}}} is not a valid placeholder: use {{s1}} to {{s9}}, {{leader}} or {{term}}"
                ));
            }
            String::new()
        });
        error.map_or(Ok(()), Err)
    }
}

fn replace_braces(text: &str, mut fill: impl FnMut(&str) -> String) -> String {
    let mut out = String::new();
    let mut rest = text;
    while let Some((before, after)) = rest.split_once('{') {
        let Some((name, tail)) = after.split_once('}') else { break };
        out.push_str(before);
        out.push_str(&fill(name));
        rest = tail;
    }
    out + rest
}
