//! Names that stand for nodes in a scene. PURE.
//!
//! `s1` is whoever led when the scene began, `s2` to `s9` are the others in the order of their ids from there on, as the servers of
//! Figure 8. `leader`, `follower` and `new` are what they are in drills: whoever leads now, the others, a node that is new.
//!
//! Not here: those roles (`drill/names.rs`).

use crate::drill::names::{self, NobodyThere};
use crate::model::ClusterView;
use crate::raft::NodeId;
use crate::util::units::or_dash;

/// Who is who in a scene.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Cast(pub(super) Vec<NodeId>);

impl Cast {
    /// Everybody, as the cluster is now; empty while nobody leads.
    pub(super) fn of(view: &ClusterView) -> Self {
        Self(names::roles(view))
    }

    /// A whole cast, for checking files.
    pub(super) fn sample() -> Self {
        Self((1..=9).map(NodeId).collect())
    }

    fn node(&self, word: &str) -> Result<Option<NodeId>, NobodyThere> {
        let digit = word.strip_prefix('s').and_then(|rest| rest.parse::<usize>().ok());
        let Some(place) = digit.filter(|place| (1..=9).contains(place)) else { return Ok(None) };
        let there = || NobodyThere(format!("there is no {word}: the scene began with {} nodes", self.0.len()));
        self.0.get(place - 1).copied().map(Some).ok_or_else(there)
    }

    /// Puts nodes in the place of `s1` to `s9`.
    pub(super) fn fill(&self, text: &str) -> Result<String, NobodyThere> {
        names::replace_words(text, |word| self.node(word))
    }

    /// A sentence with nodes and numbers in the place of `{s1}`, `{leader}` and `{term}`.
    pub(super) fn sentence(&self, text: &str, view: &ClusterView) -> String {
        let leader = view.leader();
        let fill = |name: &str| match name {
            "leader" => or_dash(leader.map(|leader| leader.id)),
            "term" => or_dash(leader.and_then(|leader| leader.term)),
            name => or_dash(self.node(name).ok().flatten()),
        };
        replace_braces(text, fill)
    }

    /// Why a sentence has a name in braces that nothing stands for.
    pub(super) fn check_sentence(text: &str) -> Result<(), String> {
        let mut wrong = None;
        let sample = Self::sample();
        replace_braces(text, |name| {
            if !["leader", "term"].contains(&name) && !matches!(sample.node(name), Ok(Some(_))) {
                wrong = Some(format!(
                    "{{{name}}} is not a valid placeholder: use {{s1}} to {{s9}}, {{leader}} or {{term}}"
                ));
            }
            String::new()
        });
        wrong.map_or(Ok(()), Err)
    }
}

fn replace_braces(text: &str, mut fill: impl FnMut(&str) -> String) -> String {
    let mut out = String::new();
    let mut rest = text;
    while let Some((before, after)) = rest.split_once('{') {
        let Some((name, behind)) = after.split_once('}') else { break };
        out.push_str(before);
        out.push_str(&fill(name));
        rest = behind;
    }
    out + rest
}
