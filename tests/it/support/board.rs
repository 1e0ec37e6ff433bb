//! Boards of safety for pictures of clusters.

use raft_tui::model::{Alarm, ClusterView, RuleView, SafetyRule, SafetyVerdict, SafetyView};
use raft_tui::raft::NodeId;

use super::views::healthy;

/// A board on which every rule holds.
pub fn whole(members: usize) -> SafetyView {
    let line =
        |(place, rule): (usize, SafetyRule)| RuleView { rule, verdict: SafetyVerdict::Ok, checks: 8_412 >> place };
    let rules = SafetyRule::ALL.into_iter().enumerate().map(line).collect();
    SafetyView { rules, missing: None, covered: members, members, missed: 0 }
}

/// So many nodes have not reported lately, and cannot be judged.
pub fn unheard(view: &mut ClusterView, nodes: usize, why: &str) {
    for line in view.safety.rules.iter_mut().filter(|line| line.rule != SafetyRule::Linearizability) {
        line.verdict = SafetyVerdict::Unknown { reason: why.into() };
    }
    (view.safety.missing, view.safety.covered) = (Some(why.into()), view.nodes.len() - nodes);
}

/// Two nodes have committed different entries, and the console has not written anything.
pub fn unsafe_cluster() -> ClusterView {
    let mut view = healthy(5);
    let evidence = "n1 commits 128@6 where 128@7 is committed";
    let violated = SafetyVerdict::Violated { evidence: evidence.into(), node: Some(NodeId(1)), at_us: 41_200_000 };
    view.safety.rules[4].verdict = violated;
    for place in [8, 9] {
        let reason = "no writes from this console yet".into();
        view.safety.rules[place] =
            RuleView { verdict: SafetyVerdict::Unknown { reason }, checks: 0, ..view.safety.rules[place].clone() };
    }
    let text = format!("{evidence}: this is a safety violation; stop the cluster and keep its disks and logs");
    view.alarms.push(Alarm::new(NodeId(1), text));
    view
}
