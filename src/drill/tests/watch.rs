//! Tests the time qualifiers of conditions.

use std::time::Duration;

use crate::drill::verify::evaluate::{Sample, StepContext};
use crate::drill::verify::ledger::ClientMetrics;
use crate::drill::verify::watch::{ConditionStatus, ConditionWatch};
use crate::model::RunState;
use crate::support::views;
use crate::util::time::RealTime;

/// Evaluates a condition on one sample per second. `up` gives the number of live nodes in each.
fn status(text: &str, up: &[u64]) -> ConditionStatus {
    let mut watch = ConditionWatch::new(text.parse().expect(text), Duration::ZERO);
    for (second, up) in up.iter().enumerate() {
        let mut view = views::healthy(3);
        for node in view.nodes.iter_mut().rev().skip(*up as usize) {
            node.run_state = RunState::Crashed { at: RealTime::from_micros(1) };
        }
        let clients = ClientMetrics::default();
        let step = StepContext::default();
        watch.observe(&Sample {
            at: Duration::from_secs(second as u64),
            view: &view,
            clients: Some(&clients),
            step: &step,
        });
    }
    watch.result().status
}

#[test]
fn within_for_and_always_conditions_hold_only_if_true_at_required_times() {
    for (condition, up, expected) in [
        ("up == 3", vec![1, 3], ConditionStatus::Held),
        ("up == 3", vec![3, 1], ConditionStatus::Failed),
        ("up == 3 within 2s", vec![1, 1, 3, 1], ConditionStatus::Held),
        ("up == 3 within 2s", vec![1, 1, 1, 3], ConditionStatus::Failed),
        ("up == 3 for 2s", vec![3, 1, 3, 3, 3], ConditionStatus::Held),
        ("up == 3 for 2s", vec![3, 3, 1, 3, 3], ConditionStatus::Failed),
        ("up == 3 always", vec![3, 3, 3], ConditionStatus::Held),
        ("up == 3 always", vec![3, 1, 3], ConditionStatus::Failed),
        // These metrics have no value in any sample.
        ("p99 < 1s always", vec![3, 3], ConditionStatus::Unknown),
        ("elections == 0 within 1s", vec![3, 3, 3], ConditionStatus::Unknown),
    ] {
        assert_eq!(status(condition, &up), expected, "{condition} {up:?}");
    }
}

#[test]
fn probe_must_keep_working_after_its_deadline() {
    use ConditionStatus::{Failed, Held, Unknown};
    let view = crate::model::ClusterView::default();
    // Each character is one second: the probe works, fails, or has no result.
    for (results, expected) in
        [("xx......", Held), (".x......", Held), ("..xxxxxx", Failed), ("x....x..", Failed), ("..??????", Unknown)]
    {
        let mut watch = ConditionWatch::expectation("probe shop == ok within 3s".parse().unwrap(), Duration::ZERO);
        for (second, result) in (0..).zip(results.chars()) {
            let mut step = StepContext::default();
            if result != '?' {
                step.probes.insert("shop".parse().unwrap(), result == '.');
            }
            watch.observe(&Sample { at: Duration::from_secs(second), view: &view, clients: None, step: &step });
        }
        assert_eq!(watch.result().status, expected, "{results}");
    }
}
