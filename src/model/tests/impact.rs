//! Tests for estimating whether an operation costs the leader or the quorum.

use crate::model::Hosting;
use crate::model::{RunState, grammar, impact};
use crate::support::views::healthy;
use crate::util::time::ClusterDuration;
use crate::util::time::RealTime;

#[test]
fn impact_estimate_says_whether_each_fault_loses_leader_or_quorum() {
    // The cluster has five nodes, and n3 is the leader.
    let view = healthy(5);
    for (line, leader, quorum) in [
        ("crash leader", true, false),
        ("crash n1", false, false),
        ("crash all", true, true),
        ("isolate n1", false, false),
        ("isolate leader", true, false),
        ("partition 1,2/3,4/5", true, true),
        ("partition 1,2/3,4,5", false, false),
        ("partition 3/1,2,4,5", true, false),
        ("cut n3>n2", false, false),
        ("cut n3", true, false),
        ("delay n3 5ms", false, false),
        ("delay n3 5s", true, false),
        ("loss all 100%", true, true),
        ("fail-disk n3", true, false),
        ("pause leader", true, false),
    ] {
        let operation = grammar::parse(line).expect("the operation should parse");
        let impact = impact::estimate(&view, &operation).unwrap_or_else(|| panic!("{line} is a fault"));
        assert_eq!((impact.loses_leader, impact.loses_quorum), (leader, quorum), "{line}: {impact:?}");
        assert_eq!(impact.is_mild(), !leader && !quorum, "{line}");
    }
    for line in ["submit SET a 1", "read a", "heal", "restart all", "status", "wait leader"] {
        assert_eq!(impact::estimate(&view, &grammar::parse(line).expect("the operation should parse")), None, "{line}");
    }
}

#[test]
fn forced_removal_without_majority_loses_quorum() {
    let mut view = healthy(3);
    let forced = grammar::parse("member force remove n2").expect("the operation should parse");
    assert_eq!(impact::estimate(&view, &forced), None, "two of two run");
    view.nodes[0].run_state = RunState::Unreachable { since: RealTime::ZERO, reason: "timed out".into() };
    assert_eq!(impact::estimate(&view, &forced), None, "the leader still hears from n1");
    view.nodes[2].followers.as_mut().unwrap()[0].silence = Some(ClusterDuration::from_secs(10));
    view.session.hosting = Hosting::Attached;
    let impact = impact::estimate(&view, &forced).expect("losing the majority should have an impact");
    assert!(impact.loses_quorum && impact.count.contains("only 1 of the 2 voters"), "{impact:?}");
    assert_eq!(impact.confirmation, view.name.trim());
    // The first change would be refused, and the second keeps a majority. Neither has an impact.
    for line in ["member remove n2", "member force remove n1"] {
        assert_eq!(impact::estimate(&view, &grammar::parse(line).expect("the operation should parse")), None, "{line}");
    }
}
