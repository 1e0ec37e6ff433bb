//! Tests the rules that produce advice after a drill.

use std::time::Duration;

use super::fixtures::{condition_result, report};
use crate::drill::report::advice::advise;
use crate::drill::report::verdict::DrillVerdict;
use crate::drill::report::{Advice, DrillReport, ForecastResult, Outage, StepForecast};
use crate::drill::verify::watch::ConditionStatus;
use crate::model::{ClockOffset, ClusterView, ConnectionInfo, DiskSpace, ProbeLoss, RunState};
use crate::support::{golden, probes, views};
use crate::util::time::{ClusterDuration, RealTime};

type Case = (&'static str, fn(&mut ClusterView, &mut DrillReport));

/// Returns a view and a report that trigger no advice.
fn healthy() -> (ClusterView, DrillReport) {
    let mut view = ClusterView { pace: crate::model::Pace::REAL, ..views::healthy(5) };
    probes::probe(&mut view);
    let mut report = report(DrillVerdict::Held);
    report.clients.unknown = 0;
    (view, report)
}

fn outage(report: &mut DrillReport, phases_ms: [u64; 3], terms: u64) {
    let [detect, elect, first_commit] = phases_ms.map(Duration::from_millis);
    report.steps[0].write_outage = None;
    report.steps[0].longest_outage = Some(detect + elect + first_commit).into();
    report.steps[0].outage = Some(Outage { detect, elect, first_commit, terms });
}

/// For each advice rule, a change that triggers only that rule.
const CASES: &[Case] = &[
    ("slow-disk", |view, _| {
        views::change(&mut view.nodes[1], |native| native.metrics.sync.p50 = Some(Duration::from_millis(60)));
    }),
    ("full-disk", |view, _| {
        view.nodes[1].environment.disk = Some(DiskSpace { free_bytes: 3 << 30, total_bytes: 100 << 30 });
    }),
    ("far-apart", |view, _| view.nodes[1].environment.links[0].round_trip = Some(ClusterDuration::from_millis(80))),
    ("lossy-link", |view, _| view.nodes[1].environment.links[0].lost_from = ProbeLoss { lost: 4, total: 32 }),
    ("few-heartbeats", |view, _| views::change(&mut view.nodes[1], |native| native.heartbeat_ticks = 10)),
    ("wrong-clock", |view, _| {
        for node in view.nodes.iter_mut().skip(1) {
            node.environment.links[0].clock = Some(ClockOffset { ahead_us: 3_000_000, error_us: 1_000 });
        }
    }),
    ("old-certificate", |view, _| view.nodes[1].environment.certificate_days = Some(-1)),
    ("mixed-versions", |view, _| {
        for (number, node) in (0..).zip(&mut view.nodes) {
            let version = if number == 0 { "0.1.0" } else { "0.2.0" };
            node.connection = Some(ConnectionInfo {
                age: Some(Duration::ZERO),
                version: version.into(),
                ..ConnectionInfo::default()
            });
        }
    }),
    ("even-voters", |view, _| {
        *view = views::healthy(4);
        probes::probe(view);
    }),
    ("no-spare-node", |view, _| {
        for node in &mut view.nodes[..2] {
            node.run_state = RunState::Crashed { at: RealTime::from_micros(1) };
        }
    }),
    ("unproved-fault", |_, report| {
        let proof = report.steps[0].proof.as_mut().expect("the sample report should set this field");
        proof.verified = false;
        proof.evidence = "n1 was not reported down".into();
    }),
    ("slow-detection", |view, report| {
        for node in &mut view.nodes {
            views::change(node, |native| native.election_timeout_ticks = 300);
        }
        outage(report, [3_400, 60, 20], 1);
    }),
    ("split-votes", |_, report| outage(report, [300, 500, 20], 3)),
    ("slow-first-write", |_, report| outage(report, [300, 50, 900], 1)),
    ("needless-election", |_, report| report.steps[0].targets = vec!["n4".into()]),
    ("slow-recovery", |_, report| {
        let mut slow = condition_result("in_sync == all within 30s", ConditionStatus::Held, "5 after 14s");
        slow.after = Some(Duration::from_secs(14));
        report.steps[0].after = vec![slow];
    }),
    ("close-call", |_, report| {
        let mut close = condition_result("leader != target within 5s", ConditionStatus::Held, "n2 after 4.6s");
        close.after = Some(Duration::from_millis(4_600));
        report.steps[0].expect = vec![close];
    }),
    ("wrong-forecast", |_, report| {
        let fault = "crash n1".into();
        let expected = "n2 takes over within 300ms".into();
        report.steps[0].forecasts =
            vec![StepForecast { fault, expected, result: ForecastResult::Wrong, actual: "n3 took over".into() }];
    }),
    ("no-alert", |_, report| report.alert.as_mut().expect("the sample report should set this field").after = None),
    ("late-alert", |_, report| {
        report.alert.as_mut().expect("the sample report should set this field").after = Some(Duration::from_secs(8));
    }),
    ("unknown-outcomes", |_, report| report.clients.unknown = 3),
    ("little-load", |_, report| {
        report.baseline.as_mut().expect("the sample report should set this field").writes_per_second = 4;
    }),
];

#[test]
fn each_advice_rule_fires_only_on_its_trigger() {
    let (view, report) = healthy();
    assert_eq!(advise(&view, &report), []);
    let mut output = Vec::new();
    for (rule, change) in CASES {
        let (mut view, mut report) = healthy();
        change(&mut view, &mut report);
        let all = advise(&view, &report);
        let [Advice { rule: triggered, evidence, advice }] = all.as_slice() else { panic!("{rule}: {all:#?}") };
        assert_eq!(triggered, rule);
        output.push(format!("{rule}\n  {evidence}\n  {advice}\n"));
    }
    golden::assert_golden("drill/advice.txt", &output.concat());
}

#[test]
fn outage_above_the_drills_limit_names_the_election_timeout() {
    let (view, mut report) = healthy();
    outage(&mut report, [300, 20, 20], 1);
    report.steps[0].expect = vec![condition_result("outage < 100ms", ConditionStatus::Failed, "340ms")];
    assert_eq!(advise(&view, &report)[0].rule, "slow-detection");
}

#[test]
fn slow_motion_cluster_gets_no_timing_advice() {
    let (mut view, mut report) = healthy();
    let (_, change) = CASES.iter().find(|(rule, _)| *rule == "slow-disk").expect("the rule has a case");
    change(&mut view, &mut report);
    view.pace = crate::model::Pace::INTERACTIVE;
    assert_eq!(advise(&view, &report), []);
}
