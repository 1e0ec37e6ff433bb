//! Compares the Why page and the Timeline with the nodes' state and events.

use super::claims::{Verdict, leads, number, parts, reaches_majority, require};
use super::truth::Truth;
use crate::diagnosis;
use crate::model::{ClusterView, RunState, VerdictKind};
use crate::raft::{NodeId, Term};
use crate::support::screen::Screen;
use crate::tui::panels;
use crate::util::time::ClusterDuration;

/// The walk injects none of these.
const FOREIGN_CAUSES: [&str; 4] = ["slow disks", "packet loss", "raise the election timeout", "check the disks"];

pub(super) fn check_why(screen: &Screen, truth: &Truth) -> Verdict {
    let view = &screen.state.view;
    for line in panels::diagnosis::lines(&screen.state, &screen.theme, 1_000) {
        let line: String = line.iter().map(|span| span.content.as_ref()).collect();
        let text = line.split_once(' ').unwrap_or_default().1.trim();
        let holds = if text == "wait for an election" {
            !is_stuck_with_its_leader(view)
        } else if let Some([leader, _]) = parts(text, "no election comes, because the heartbeats of _ still arrive._") {
            view.node(NodeId(number(leader))).is_some_and(|it| leads(it) && !reaches_majority(view, it))
        } else if let Some([node, term, leader]) =
            parts(text, "_ campaigned while it was cut off, and returned with term _, which deposed _")
        {
            truth.step_downs.get(&(NodeId(number(leader)), Term(number(term)))) == Some(&NodeId(number(node)))
        } else if let Some([count, _]) = parts(text, "no leader, _ elections in a row had no winner_") {
            number(count) <= truth.campaigns_without_leader
        } else {
            !view.is_demo() || !FOREIGN_CAUSES.iter().any(|cause| text.contains(cause))
        };
        require(holds, || format!("the Why page: {line}"))?;
    }
    Ok(())
}

/// Whether the leader lacks a majority, will not step down, and still resets every election timer.
pub(super) fn is_stuck_with_its_leader(view: &ClusterView) -> bool {
    let Some(leader) = view.leader() else { return false };
    let mut others = view.nodes.iter().filter(|node| node.is_running() && node.id != leader.id);
    view.rules == Some(crate::model::ElectionRules::Paper)
        && !view.members.is_majority(|id| !view.is_parted_by_rule(leader.id, id) && runs_or_starts(view, id))
        && others.all(|node| node.term == leader.term && !view.is_cut_by_rule(leader.id, node.id))
}

fn runs_or_starts(view: &ClusterView, id: NodeId) -> bool {
    view.node(id).is_some_and(|node| node.is_running() || node.run_state == RunState::Starting)
}

pub(super) fn check_timeline(view: &ClusterView, truth: &Truth) -> Verdict {
    for outage in &view.history.interruptions {
        let phases = outage.outage(view.now);
        require(phases.elect != Some(ClusterDuration::ZERO), || format!("the Timeline: writes stopped {phases}"))?;
    }
    let Some(sample) = view.history.current_sample else { return Ok(()) };
    let now = diagnosis::state_during(view, sample, view.now, view.now);
    let claim = || format!("the Timeline: {now:?}");
    match (now.term, now.leader) {
        (Some(term), Some(leader)) => require(truth.leaders.get(&term) == Some(&leader), claim),
        _ => require(now.writes > VerdictKind::Idle, claim),
    }
}
