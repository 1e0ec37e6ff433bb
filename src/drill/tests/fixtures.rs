//! Sample drill reports for tests.

use crate::drill::report::measured::{BlindSpot, Measured};
use crate::drill::report::probe::{ProbeReport, ProbeRun};
use crate::drill::report::verdict::DrillVerdict;
use crate::drill::report::{
    Advice, AlertReport, Baseline, DrillReport, ForecastResult, ForecastScore, GuessReport, LeaderChange, MemberInfo,
    MetricRange, Outage, RequestRate, SafetyCoverage, StepForecast, StepReport, TimelineEvent,
};
use crate::drill::verify::evaluate::Value;
use crate::drill::verify::ledger::{ClientTotals, LoadCurve, LoadSlot};
use crate::drill::verify::proof::FaultProof;
use crate::drill::verify::watch::{ConditionResult, ConditionStatus};
use crate::model::OutagePhases;

/// Returns a load curve with a brief outage.
fn slots() -> Vec<LoadSlot> {
    let slot = |second: u64| match second {
        0 | 11 => LoadSlot::default(),
        3 => LoadSlot { writes: Some(10), failed: Some(4), p99_us: Some(700_000) },
        _ => LoadSlot { writes: Some(45 + second), failed: Some(0), p99_us: Some(8_000 + 100 * second) },
    };
    (0..12).map(slot).collect()
}

pub(super) fn condition_result(condition: &str, status: ConditionStatus, seen: &str) -> ConditionResult {
    ConditionResult { condition: condition.into(), status, observed: seen.into(), after_us: None, plain_words: None }
}

fn forecast(result: ForecastResult) -> StepForecast {
    let fault = "crash n1".into();
    let expected = "another node takes over".into();
    StepForecast { fault, expected, result, actual: "n2 took over".into() }
}

fn probe() -> ProbeReport {
    let runs: Vec<_> = (1..11)
        .map(|at| ProbeRun { began_us: at * 1_000_000, ended_us: at * 1_000_000 + 20_000, is_ok: at != 3 })
        .collect();
    ProbeReport::new("shop".into(), &runs, &[], false)
}

pub(super) fn step(verdict: DrillVerdict) -> StepReport {
    let status = if verdict == DrillVerdict::Held { ConditionStatus::Held } else { ConditionStatus::Failed };
    StepReport {
        note: "kill <whoever> leads".into(),
        targets: vec!["n1".into()],
        verdict,
        reason: "as expected".into(),
        faults: vec!["crash n1".into()],
        at_us: 3_000_000,
        duration_us: 5_000_000,
        proof: Some(FaultProof { verified: true, evidence: "n1 was down".into() }),
        expect: vec![condition_result("leaders == 1 within 2s", status, "0 after 2.1s")],
        after: vec![condition_result("in_sync == all", ConditionStatus::Held, "3 after 800ms")],
        healed: true,
        probes: vec![probe()],
        longest_outage_us: Measured::Exactly(700_000),
        writes_resumed: Some(true),
        rate: Some(RequestRate { requested: 100, reached: 70 }),
        target_reads: None,
        write_outage: Some(OutagePhases {
            duration_us: 465_000,
            detect_us: Some(400_000),
            elect_us: Some(50_000),
            commit_us: Some(15_000),
        }),
        outage: Some(Outage { detect_us: 400_000, elect_us: 50_000, first_commit_us: 20_000, terms: 1 }),
        forecasts: vec![forecast(ForecastResult::Right)],
        metrics: vec![MetricRange {
            metric: "p99".into(),
            lowest: Some(Value::Number(9_000)),
            highest: Some(Value::Number(700_000)),
            last: Some(Value::Number(12_000)),
            text: "9.0ms to 700ms, 12ms at the end".into(),
        }],
        elections: Measured::Exactly(1),
        worst: Some("no leader, 2 of 3 nodes up, writes stalled for 700ms: *nobody* leads".into()),
    }
}

pub(super) fn report(verdict: DrillVerdict) -> DrillReport {
    DrillReport {
        name: format!("drill | {}", verdict.name()),
        verdict,
        reason: "a reason with *stars* & <signs>".into(),
        hypothesis: "another node leads".into(),
        purpose: Some("Does the service survive?".into()),
        owner: Some("storage team".into()),
        severity: 3,
        cluster: "demo".into(),
        warning: (verdict == DrillVerdict::Inconclusive).then(|| "`crash n1` may still be active".into()),
        context: Some("staging".into()),
        engine: "raft-tui".into(),
        members: vec![MemberInfo {
            name: "n1".into(),
            address: Some("10.0.0.1:7101".into()),
            version: Some("0.0.0".into()),
        }],
        operator: Some("root".into()),
        occasion: Some("game day".into()),
        probes: vec![probe()],
        blind_spots: vec![BlindSpot {
            from_us: 11_000_000,
            to_us: 12_000_000,
            reason: "the console itself did not run for 1s".into(),
        }],
        source: "[drill]\nname = \"<a drill>\"\n".into(),
        has_injected: true,
        hosting: "in-process",
        nodes: 3,
        seed: 7,
        at: Some("2026-01-01T12:00:00.000Z".into()),
        duration_us: 12_345_678,
        baseline: Some(Baseline { writes_per_second: 50, p50_us: Some(2_000), p99_us: Some(9_000) }),
        steady_before: vec![condition_result("leaders == 1", ConditionStatus::Held, "1")],
        steps: vec![step(verdict)],
        steady_after: vec![condition_result(
            "leaders == 1",
            if verdict == DrillVerdict::Broke { ConditionStatus::Failed } else { ConditionStatus::Held },
            "1",
        )],
        clients: ClientTotals {
            ok: 500,
            failed: 1,
            unknown: 2,
            stale_reads: Measured::Exactly(0),
            lost_writes: Measured::Exactly(0),
            ..ClientTotals::NONE
        },
        linearizable: Some(verdict != DrillVerdict::Violated),
        forecasts: ForecastScore { right: 1, wrong: 0, undecided: 0 },
        safety: Some(SafetyCoverage { checks: 12_345, covered: 3, members: 3 }),
        guess: (verdict == DrillVerdict::Held).then(|| GuessReport {
            question: "Who leads in 2 s?".into(),
            answer: "n2; elections == 1; outage < 100ms".into(),
            results: vec![
                condition_result("elections == 1", ConditionStatus::Held, "1"),
                condition_result("outage < 100ms", ConditionStatus::Failed, "700ms"),
            ],
        }),
        alert: Some(AlertReport {
            run: "raft-tui check --expect 3".into(),
            within_us: 10_000_000,
            after_us: (verdict != DrillVerdict::Broke).then_some(1_200_000),
            output: (verdict != DrillVerdict::Broke).then(|| "CRITICAL <no leader>".into()),
        }),
        leaders: vec![
            LeaderChange { at_us: 400_000, leader: Some("n1".into()), term: Some(1) },
            LeaderChange { at_us: 3_000_000, leader: None, term: Some(1) },
            LeaderChange { at_us: 3_700_000, leader: Some("n2".into()), term: Some(2) },
        ],
        load: LoadCurve { slot_us: 1_000_000, slots: slots() },
        timeline: vec![TimelineEvent {
            at_us: 3_000_000,
            at: Some("2026-01-01T12:00:03.000Z".into()),
            text: "crash n1".into(),
        }],
        advice: vec![Advice { rule: "even-voters", evidence: "4 voters need 3".into(), advice: "add one".into() }],
        recording: None,
        notes: Vec::new(),
    }
}
