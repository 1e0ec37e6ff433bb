//! Formats a node's role and reported values consistently across panels.

use ratatui::style::Style;

use super::text::{Span, span};
use crate::diagnosis::{self, Presence};
use crate::model::topology::Topology;
use crate::model::{ClusterView, ConnectFailure, FollowerProgress, Hosting, NodeView, RunState};
use crate::raft::{Index, NodeId, Role};
use crate::tui::glyphs::Glyphs;
use crate::tui::operator_layout;
use crate::tui::state::State;
use crate::tui::theme::{Slot, Theme};
use crate::util::units::{percent, seconds};

/// The state, theme and derived cluster data that panels need for drawing nodes.
pub(crate) struct DrawContext<'a> {
    pub(crate) state: &'a State,
    pub(crate) view: &'a ClusterView,
    pub(crate) theme: &'a Theme,
    pub(crate) glyphs: &'static Glyphs,
    pub(crate) leader: Option<&'a NodeView>,
    /// The sides of the current partition. A connected cluster has a single group.
    pub(crate) groups: Vec<Vec<NodeId>>,
    /// Empty in the demo, which shows what a node does while it is cut off.
    cut_off: Vec<NodeId>,
}

impl<'a> DrawContext<'a> {
    pub(crate) fn new(state: &'a State, theme: &'a Theme) -> Self {
        let view = &state.view;
        let topology = Topology::of(view);
        Self {
            state,
            view,
            theme,
            glyphs: state.glyphs(),
            leader: view.leader(),
            groups: topology.connected_groups(),
            cut_off: if operator_layout::applies(view) { topology.cut_off() } else { Vec::new() },
        }
    }

    pub(crate) fn unknown(&self) -> Span {
        span(self.glyphs.unknown, self.theme.style(Slot::Unknown))
    }

    /// Returns the index of the node's side of the partition, or `None` if there is no partition.
    pub(crate) fn group(&self, node: NodeId) -> Option<usize> {
        self.groups.iter().position(|group| group.contains(&node)).filter(|_| self.groups.len() > 1)
    }

    /// Returns a label that says whether the node is on the majority or a minority side.
    pub(crate) fn side(&self, node: NodeId) -> Option<Span> {
        let group = &self.groups[self.group(node)?];
        let is_majority = self.view.members.is_majority(|voter| group.contains(&voter));
        let (word, slot) = if is_majority { ("majority", Slot::Muted) } else { ("minority", Slot::Warn) };
        Some(span(word, self.theme.style(slot)))
    }

    /// Returns whether to highlight `node`. A presentation hides the selection until the speaker
    /// selects a node.
    pub(crate) fn is_selected(&self, node: &NodeView) -> bool {
        self.state.panels.nodes.selected() == node.id
            && self
                .state
                .presentation
                .as_ref()
                .is_none_or(|presentation| !presentation.is_active || presentation.shows_selection)
    }

    /// Returns which voter sets of a joint configuration contain `node`.
    pub(crate) fn votes_in(&self, node: NodeId) -> Option<&'static str> {
        let members = Some(&self.view.members).filter(|members| members.is_joint())?;
        match (members.outgoing().contains(&node), members.voters().contains(&node)) {
            (true, true) => Some("both"),
            (true, false) => Some("before"),
            (false, true) => Some("after"),
            (false, false) => None,
        }
    }

    /// Returns the leader's replication progress for `node`.
    pub(crate) fn peer(&self, node: &NodeView) -> Option<&'a FollowerProgress> {
        self.leader?.follower(node.id)
    }

    /// Returns the symbol and name of a node's role or run state, with its style.
    pub(crate) fn role(&self, node: &NodeView, short: bool) -> (String, Style) {
        let glyph = self.glyphs.node(node);
        let stale = self.leader.is_some_and(|leader| leader.term > node.term);
        let (word, slot) = match (&node.run_state, node.role) {
            // Do not show how long a local node has been down. That duration is in real time, and
            // the cluster's clock may run at another pace.
            (RunState::Crashed { .. }, _) if self.view.session.hosting != Hosting::Attached => ("DOWN", Slot::Down),
            (RunState::Crashed { at }, _) => {
                let since = seconds(self.state.real_now().since(*at));
                let since = if since == "0s" { String::from("now") } else { since };
                return (format!("{glyph} DOWN {since}"), self.theme.style(Slot::Down));
            }
            (RunState::Connecting, _) => ("connecting", Slot::Muted),
            (RunState::Halted { .. }, _) => ("HALTED", Slot::Halted),
            (RunState::Stopped, _) => ("STOPPED", Slot::Down),
            (RunState::Sealed, _) => ("SEALED", Slot::Paused),
            (RunState::Paused, _) => ("FROZEN", Slot::Paused),
            (RunState::Unreachable { .. }, _) => match node.failure() {
                _ if !self.is_lost(node) => ("no data", Slot::Unreachable),
                Some(ConnectFailure::Refused) => ("refused", Slot::Down),
                Some(ConnectFailure::NoAnswer) => ("frozen?", Slot::Down),
                Some(ConnectFailure::Reported(_)) => ("not ready", Slot::Down),
                _ => ("no answer", Slot::Down),
            },
            (RunState::Starting, _) => ("starting", Slot::Starting),
            (RunState::Running, _) if let Some(age) = self.state.stale_age(node) => {
                return (format!("{glyph} stale {}", seconds(age)), self.theme.style(Slot::Stale));
            }
            (RunState::Running, None | Some(Role::Follower)) if self.view.is_outsider(node.id) => {
                ("no member", Slot::Starting)
            }
            (RunState::Running, Some(Role::Leader)) if stale => ("EX-LEADER", Slot::Bad),
            (RunState::Running, _) if node.is_quarantined() => ("QUARANTINE", Slot::Quarantined),
            (RunState::Running, Some(Role::Leader)) => ("LEADER", Slot::Leader),
            (RunState::Running, _) if self.cut_off.contains(&node.id) => ("cut off", Slot::Down),
            (RunState::Running, Some(Role::Follower)) if node.is_learner => {
                let word = if short { "learn" } else { "learner" };
                let text = self.caught_up(node).map_or_else(|| String::from("learner"), |has| format!("{word} {has}%"));
                return (format!("{glyph} {text}"), self.theme.style(Slot::Learner));
            }
            (RunState::Running, Some(Role::Follower)) => ("follower", Slot::Follower),
            (RunState::Running, Some(Role::Candidate)) => ("CANDIDATE", Slot::Candidate),
            (RunState::Running, Some(Role::PreCandidate)) => ("pre-vote", Slot::PreCandidate),
            (RunState::Running, None) => ("running", Slot::Muted),
        };
        (format!("{glyph} {word}"), self.theme.style(slot))
    }

    /// Returns whether a node is known to take no part in the cluster. It is not if only the
    /// console's way to it fails.
    pub(crate) fn is_lost(&self, node: &NodeView) -> bool {
        match node.run_state {
            RunState::Crashed { .. }
            | RunState::Stopped
            | RunState::Halted { .. }
            | RunState::Sealed
            | RunState::Paused => true,
            RunState::Unreachable { .. } => {
                let is_console_at_fault = node.indirect().is_out_of_reach
                    || node.failure().is_some_and(|failure| failure.is_rejection() || failure == ConnectFailure::Route);
                !is_console_at_fault && diagnosis::presence(self.view, node) != Presence::Up
            }
            RunState::Running => self.cut_off.contains(&node.id),
            RunState::Connecting | RunState::Starting => false,
        }
    }

    /// Returns the percentage of the log that a learner has, or `None` once it has caught up.
    fn caught_up(&self, node: &NodeView) -> Option<u64> {
        let peer = self.peer(node)?;
        let last = self.leader?.last?.index;
        Some(percent(peer.match_index?.0, last.0)).filter(|has| *has < 100)
    }

    /// Formats a reported value, dimmed if the node's report is out of date.
    pub(crate) fn value(&self, node: &NodeView, value: Option<impl ToString>) -> Vec<Span> {
        let slot = if self.is_fresh(node) { Slot::Text } else { Slot::Muted };
        vec![value.map_or_else(|| self.unknown(), |value| span(value.to_string(), self.theme.style(slot)))]
    }

    /// Caps a follower's index at its leader's, so that reports from different times look
    /// consistent.
    pub(crate) fn capped_at_leader(
        &self,
        node: &NodeView,
        own: Option<Index>,
        of: fn(&NodeView) -> Option<Index>,
    ) -> Option<Index> {
        let leader = self.view.leader().filter(|leader| node.leader == Some(leader.id) && node.term == leader.term);
        let max = leader.filter(|leader| leader.id != node.id && self.is_fresh(leader)).and_then(of);
        own.map(|own| max.map_or(own, |max| own.min(max)))
    }

    /// Returns whether the node is running and its report is recent.
    pub(crate) fn is_fresh(&self, node: &NodeView) -> bool {
        node.is_running() && self.state.stale_age(node).is_none()
    }
}
