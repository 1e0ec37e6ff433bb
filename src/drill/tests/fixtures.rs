//! Sample drill reports for tests.

use std::time::Duration;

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
use crate::util::time::ClusterDuration;

/// Returns a load curve with a brief outage.
fn slots() -> Vec<LoadSlot> {
    let slot = |second: u64| match second {
        0 | 11 => LoadSlot::default(),
        3 => LoadSlot { writes: Some(10), failed: Some(4), p99: Some(Duration::from_millis(700)) },
        _ => LoadSlot {
            writes: Some(45 + second),
            failed: Some(0),
            p99: Some(Duration::from_micros(8_000 + 100 * second)),
        },
    };
    (0..12).map(slot).collect()
}

pub(super) fn condition_result(condition: &str, status: ConditionStatus, seen: &str) -> ConditionResult {
    ConditionResult { condition: condition.into(), status, observed: seen.into(), after: None, plain_words: None }
}

fn forecast(result: ForecastResult) -> StepForecast {
    let fault = "crash n1".into();
    let expected = "another node takes over".into();
    StepForecast { fault, expected, result, actual: "n2 took over".into() }
}

fn probe() -> ProbeReport {
    let runs: Vec<_> = (1..11)
        .map(|second| {
            let began = Duration::from_secs(second);
            ProbeRun { began, ended: began + Duration::from_millis(20), is_ok: second != 3 }
        })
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
        at: Duration::from_secs(3),
        duration: Duration::from_secs(5),
        proof: Some(FaultProof { verified: true, evidence: "n1 was down".into() }),
        expect: vec![condition_result("leaders == 1 within 2s", status, "0 after 2.1s")],
        after: vec![condition_result("in_sync == all", ConditionStatus::Held, "3 after 800ms")],
        healed: true,
        probes: vec![probe()],
        longest_outage: Measured::Exactly(Duration::from_millis(700)),
        writes_resumed: Some(true),
        rate: Some(RequestRate { requested: 100, reached: 70 }),
        target_reads: None,
        write_outage: Some(OutagePhases {
            duration: ClusterDuration::from_millis(465),
            detect: Some(ClusterDuration::from_millis(400)),
            elect: Some(ClusterDuration::from_millis(50)),
            commit: Some(ClusterDuration::from_millis(15)),
        }),
        outage: Some(Outage {
            detect: Duration::from_millis(400),
            elect: Duration::from_millis(50),
            first_commit: Duration::from_millis(20),
            terms: 1,
        }),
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
            from: Duration::from_secs(11),
            to: Duration::from_secs(12),
            reason: "the console itself did not run for 1s".into(),
        }],
        source: "[drill]\nname = \"<a drill>\"\n".into(),
        has_injected: true,
        hosting: "in-process",
        nodes: 3,
        seed: 7,
        at: Some("2026-01-01T12:00:00.000Z".into()),
        duration: Duration::from_micros(12_345_678),
        baseline: Some(Baseline {
            writes_per_second: 50,
            p50: Some(Duration::from_millis(2)),
            p99: Some(Duration::from_millis(9)),
        }),
        steady_before: vec![condition_result("leaders == 1", ConditionStatus::Held, "1")],
        steps: vec![step(verdict)],
        steps_not_run: Vec::new(),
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
            within: Duration::from_secs(10),
            after: (verdict != DrillVerdict::Broke).then_some(Duration::from_millis(1_200)),
            output: (verdict != DrillVerdict::Broke).then(|| "CRITICAL <no leader>".into()),
        }),
        leaders: vec![
            LeaderChange { at: Duration::from_millis(400), leader: Some("n1".into()), term: Some(1) },
            LeaderChange { at: Duration::from_secs(3), leader: None, term: Some(1) },
            LeaderChange { at: Duration::from_millis(3_700), leader: Some("n2".into()), term: Some(2) },
        ],
        load: LoadCurve { slot_length: Duration::from_secs(1), slots: slots() },
        timeline: vec![TimelineEvent {
            elapsed: Duration::from_secs(3),
            at: Some("2026-01-01T12:00:03.000Z".into()),
            text: "crash n1".into(),
        }],
        advice: vec![Advice { rule: "even-voters", evidence: "4 voters need 3".into(), advice: "add one".into() }],
        recording: None,
        notes: Vec::new(),
    }
}
