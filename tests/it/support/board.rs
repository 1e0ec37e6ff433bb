//! Sample data for the safety panel of a cluster view.

use raft_tui::model::{Alarm, ClusterView, RuleView, SafetyRule, SafetyVerdict, SafetyView};
use raft_tui::raft::NodeId;
use raft_tui::util::time::ClusterTime;

use super::views::healthy;

/// Returns a safety view in which every rule holds.
pub fn all_rules_hold(members: usize) -> SafetyView {
    let line =
        |(index, rule): (usize, SafetyRule)| RuleView { rule, verdict: SafetyVerdict::Ok, checks: 8_412 >> index };
    let rules = SafetyRule::ALL.into_iter().enumerate().map(line).collect();
    SafetyView { rules, missing: None, covered: members, members, missed: 0 }
}

/// Marks the safety rules in `view` as unknown, as if some nodes had stopped reporting. `nodes` is
/// how many.
pub fn mark_unreported(view: &mut ClusterView, nodes: usize, reason: &str) {
    for line in view.safety.rules.iter_mut().filter(|line| line.rule != SafetyRule::Linearizability) {
        line.verdict = SafetyVerdict::Unknown { reason: reason.into() };
    }
    view.safety.missing = Some(reason.into());
    view.safety.covered = view.nodes.len() - nodes;
}

/// Returns a cluster in which two nodes have committed different entries at the same index. The
/// console has not sent any writes.
pub fn unsafe_cluster() -> ClusterView {
    let mut view = healthy(5);
    let evidence = "n1 commits 128@6 where 128@7 is committed";
    let violated = SafetyVerdict::Violated {
        evidence: evidence.into(),
        node: Some(NodeId(1)),
        at: ClusterTime::from_millis(41_200),
    };
    view.safety.rules[4].verdict = violated;
    for index in [8, 9] {
        let reason = "no writes from this console yet".into();
        view.safety.rules[index] =
            RuleView { verdict: SafetyVerdict::Unknown { reason }, checks: 0, ..view.safety.rules[index].clone() };
    }
    let text = format!("{evidence}: this is a safety violation; stop the cluster and keep its disks and logs");
    view.alarms.push(Alarm::new(NodeId(1), text));
    view
}
