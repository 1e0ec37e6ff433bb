//! Keeps the nodes of a demo on the election rules that the user has chosen.
//!
//! A node always starts with the production rules, so the hub tells it again after each restart.

use std::collections::BTreeMap;

use super::operations::{Progress, StartResult};
use super::requests::refusals;
use super::{Hub, REQUEST_TIMEOUT};
use crate::model::request::{ControlRequest, Nudge};
use crate::model::{ElectionRules, NodeView, RefusalCode, Refused};
use crate::raft::{Epoch, NodeId, Role};

/// Who decides on the rules of a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RuleChoice {
    /// The console has no say.
    None,
    /// The nodes were created with these rules, and cannot change them.
    Fixed(ElectionRules),
    /// The user can change the rules.
    Open(ElectionRules),
}

pub(super) struct Rules {
    choice: RuleChoice,
    /// What each run of a node was last told. `None` means that it did not confirm.
    told: BTreeMap<NodeId, (Epoch, Option<ElectionRules>)>,
    awaits_first_election: bool,
}

impl Rules {
    pub(super) const fn new(choice: RuleChoice) -> Self {
        let is_demo =
            matches!(choice, RuleChoice::Fixed(ElectionRules::Paper) | RuleChoice::Open(ElectionRules::Paper));
        Self { choice, told: BTreeMap::new(), awaits_first_election: is_demo }
    }

    pub(super) const fn current(&self) -> Option<ElectionRules> {
        match self.choice {
            RuleChoice::None => None,
            RuleChoice::Fixed(rules) | RuleChoice::Open(rules) => Some(rules),
        }
    }
}

impl Hub {
    pub(super) fn set_rules(&mut self, rules: ElectionRules) -> StartResult {
        if let RuleChoice::Open(chosen) = &mut self.rules.choice {
            *chosen = rules;
        } else if self.rules.current().unwrap_or(ElectionRules::Production) != rules {
            let message = "the rules cannot change in a simulation, or with --lease-reads or --keep";
            return Err(Refused::new(RefusalCode::Unsupported, message));
        }
        self.sync_rules();
        let text = match rules {
            ElectionRules::Paper => "paper rules: any timeout starts an election, and a cut-off leader stays",
            ElectionRules::Production => "production rules: nodes pre-vote, and a cut-off leader steps down",
        };
        Ok(Progress::Done(text.into()))
    }

    pub(super) fn sync_rules(&mut self) {
        let RuleChoice::Open(rules) = self.rules.choice else { return };
        for node in self.nodes.ids() {
            let Some(epoch) = self.nodes.epoch(node) else { continue };
            let told = match self.rules.told.get(&node) {
                Some((of, told)) if *of == epoch => *told,
                _ => Some(ElectionRules::Production),
            };
            if told == Some(rules) || self.is_frozen(node) {
                continue;
            }
            self.rules.told.insert(node, (epoch, Some(rules)));
            let sent = self.send_all(vec![(node, ControlRequest::Nudge(Nudge::Rules(rules)), None)], REQUEST_TIMEOUT);
            self.spawn_then(sent, move |hub, replies| {
                if !refusals(&replies).is_empty() {
                    hub.rules.told.insert(node, (epoch, None));
                }
            });
        }
    }

    /// Expires the timeout that would expire first, because in slow motion that takes several seconds.
    pub(super) fn hurry_first_election(&mut self) {
        if !self.rules.awaits_first_election {
            return;
        }
        let view = self.publisher.latest();
        if view.nodes.iter().any(|node| node.role.is_some_and(|role| role != Role::Follower)) {
            self.rules.awaits_first_election = false;
            return;
        }
        if !view.nodes.iter().all(NodeView::is_running) {
            return;
        }
        let voters = view.nodes.iter().filter(|node| view.members.is_voter(node.id));
        let timeouts =
            voters.filter_map(|node| Some((std::cmp::Reverse(node.last?), node.status()?.election_timeout, node.id)));
        if let Some((_, _, first)) = timeouts.min() {
            self.rules.awaits_first_election = false;
            let sent = self.send_all(vec![(first, ControlRequest::Nudge(Nudge::Timeout), None)], REQUEST_TIMEOUT);
            self.spawn_then(sent, |_, _| {});
        }
    }
}
