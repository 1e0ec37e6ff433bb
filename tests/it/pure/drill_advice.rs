//! Advice after drills: each rule speaks when it should, with its evidence.

use raft_tui::drill::advice::advise;
use raft_tui::drill::report::{Advice, Outage, StepForecast};
use raft_tui::drill::watch::Ruling;
use raft_tui::drill::{DrillReport, DrillVerdict};
use raft_tui::model::{ClockOffset, ClusterView, DiskSpace, ProbeLoss, Reach, RunState};

use crate::support::drills::{report, ruled};
use crate::support::{golden, probes, views};

type Case = (&'static str, fn(&mut ClusterView, &mut DrillReport));

/// A drill after which there is nothing to do.
fn fine() -> (ClusterView, DrillReport) {
    let mut view = ClusterView { pace: raft_tui::model::Pace::REAL, ..views::healthy(5) };
    probes::probe(&mut view);
    let mut report = report(DrillVerdict::Held);
    report.clients.unknown = 0;
    (view, report)
}

fn outage(report: &mut DrillReport, [detect, elect, first_commit]: [u64; 3], terms: u64) {
    let (detect_us, elect_us, first_commit_us) = (detect * 1_000, elect * 1_000, first_commit * 1_000);
    report.steps[0].outage = Some(Outage { detect_us, elect_us, first_commit_us, terms });
}

/// What makes each rule speak.
const CASES: &[Case] = &[
    ("slow-disk", |view, _| views::change(&mut view.nodes[1], |own| own.metrics.sync.p50_us = Some(60_000))),
    ("full-disk", |view, _| {
        view.nodes[1].surroundings.disk = Some(DiskSpace { free_bytes: 3 << 30, total_bytes: 100 << 30 });
    }),
    ("far-apart", |view, _| view.nodes[1].surroundings.links[0].round_trip_us = Some(80_000)),
    ("lossy-link", |view, _| view.nodes[1].surroundings.links[0].lost_from = ProbeLoss { lost: 4, total: 32 }),
    ("few-heartbeats", |view, _| views::change(&mut view.nodes[1], |own| own.heartbeat_ticks = 10)),
    ("wrong-clock", |view, _| {
        for node in view.nodes.iter_mut().skip(1) {
            node.surroundings.links[0].clock = Some(ClockOffset { ahead_us: 3_000_000, error_us: 1_000 });
        }
    }),
    ("old-certificate", |view, _| view.nodes[1].surroundings.certificate_days = Some(-1)),
    ("mixed-versions", |view, _| {
        for (number, node) in (0..).zip(&mut view.nodes) {
            let version = if number == 0 { "0.1.0" } else { "0.2.0" };
            node.reach = Some(Reach { age_us: Some(0), version: version.into(), ..Reach::default() });
        }
    }),
    ("even-voters", |view, _| {
        *view = views::healthy(4);
        probes::probe(view);
    }),
    ("no-spare-node", |view, _| {
        for node in &mut view.nodes[..2] {
            node.run_state = RunState::Crashed { at_us: 1 };
        }
    }),
    ("unproved-fault", |_, report| {
        let proof = report.steps[0].proof.as_mut().expect("it has one");
        (proof.proved, proof.evidence) = (false, "n1 was not reported down".into());
    }),
    ("slow-detection", |view, report| {
        for node in &mut view.nodes {
            views::change(node, |own| own.election_timeout_ticks = 300);
        }
        outage(report, [3_400, 60, 20], 1);
    }),
    ("split-votes", |_, report| outage(report, [300, 500, 20], 3)),
    ("slow-first-write", |_, report| outage(report, [300, 50, 900], 1)),
    ("needless-election", |_, report| report.steps[0].targets = vec!["n4".into()]),
    ("slow-recovery", |_, report| {
        let mut slow = ruled("in_sync == all within 30s", Ruling::Held, "5 after 14s");
        slow.after_us = Some(14_000_000);
        report.steps[0].after = vec![slow];
    }),
    ("close-call", |_, report| {
        let mut close = ruled("leader != target within 5s", Ruling::Held, "n2 after 4.6s");
        close.after_us = Some(4_600_000);
        report.steps[0].expect = vec![close];
    }),
    ("wrong-forecast", |_, report| {
        let (fault, expected) = ("crash n1".into(), "n2 takes over within 300ms".into());
        report.steps[0].forecasts =
            vec![StepForecast { fault, expected, judged: "wrong", came: "n3 took over".into() }];
    }),
    ("no-alert", |_, report| report.alert.as_mut().expect("it has one").after_us = None),
    ("late-alert", |_, report| report.alert.as_mut().expect("it has one").after_us = Some(8_000_000)),
    ("unknown-outcomes", |_, report| report.clients.unknown = 3),
    ("little-load", |_, report| report.baseline.as_mut().expect("it has one").writes_per_second = 4),
];

#[test]
fn each_rule_speaks_with_its_evidence_and_only_then() {
    let (view, report) = fine();
    assert_eq!(advise(&view, &report), []);
    let mut said = Vec::new();
    for (rule, change) in CASES {
        let (mut view, mut report) = fine();
        change(&mut view, &mut report);
        let all = advise(&view, &report);
        let [Advice { rule: spoke, evidence, advice }] = all.as_slice() else { panic!("{rule}: {all:#?}") };
        assert_eq!(spoke, rule);
        said.push(format!("{rule}\n  {evidence}\n  {advice}\n"));
    }
    golden::same("drill/advice.txt", &said.concat());
}

#[test]
fn a_demo_in_slow_motion_gets_no_advice_on_its_own_timing() {
    let (mut view, mut report) = fine();
    let (_, change) = CASES.iter().find(|(rule, _)| *rule == "slow-disk").expect("the rule has a case");
    change(&mut view, &mut report);
    view.pace = raft_tui::model::Pace::PEOPLE;
    assert_eq!(advise(&view, &report), []);
}
