//! Tests how a drill starts, prompts, ends and reports, in virtual time.

use std::path::Path;
use std::time::Duration;

use tokio::sync::broadcast;

use crate::cli::commands::drill::parse;
use crate::drill::report::verdict::DrillVerdict;
use crate::drill::report::{DrillReport, ForecastResult};
use crate::drill::run;
use crate::drill::runner::DrillSettings;
use crate::drill::spec::Drill;
use crate::drill::verify::client_verdict::client_finding;
use crate::drill::verify::evaluate::Value;
use crate::engine::native::{self, Spec};
use crate::model::Operation;
use crate::session::{Guard, Session};

/// Builds a drill from TOML fragments. The baseline period lasts two seconds, so that each half of
/// it has writes even on a busy machine.
pub(super) fn drill(extra: &str, step: &str) -> Drill {
    let text = format!(
        "[drill]\nname = \"test\"\nhypothesis = \"it holds\"\n{extra}\n[baseline]\nfor = \"2s\"\n[[step]]\n{step}\n"
    );
    parse(Path::new("test.toml"), &text).unwrap_or_else(|error| panic!("{error}\n{text}"))
}

fn settings() -> DrillSettings {
    let request_timeout = Duration::from_secs(30);
    DrillSettings { seed: 7, run_id: 7, reason: "a test".into(), request_timeout, ..DrillSettings::default() }
}

fn start() -> (Session, Guard) {
    native::start_simulated(&Spec { nodes: 3, ..super::simulated::spec(7) }).expect("the simulation should start")
}

/// Runs a drill to its end, and stops the cluster.
pub(super) async fn run_on((session, guard): (Session, Guard), drill: &Drill) -> DrillReport {
    let report = run(session, drill, &settings(), &mut |_| (), Box::pin(std::future::pending())).await;
    guard.join().await;
    report
}

#[tokio::test(start_paused = true)]
async fn leader_crash_drill_passes() {
    let step = "fault = \"crash leader\"\nttl = \"6s\"\nexpect = [\"leader != target within 6s\"]";
    let report = run_on(start(), &drill("[forecast]\ncomputed = true", step)).await;
    assert_eq!(report.verdict, DrillVerdict::Held, "{report:#?}");
    let step = &report.steps[0];
    let [forecast] = step.forecasts.as_slice() else { panic!("{step:?}") };
    // Either follower can win.
    let actual = if forecast.result == ForecastResult::Undecided { "won the election by chance" } else { "took over" };
    assert_eq!(forecast.fault, step.faults[0]);
    assert!(forecast.expected.contains("takes over") && forecast.actual.contains(actual), "{forecast:?}");
    assert!(step.proof.as_ref().is_some_and(|proof| proof.verified), "{step:?}");
    let outage = step.outage.expect("another node became leader");
    assert!(outage.detect > Duration::ZERO && outage.terms > 0, "{outage:?}");
    assert_eq!(report.linearizable, Some(true));
    assert!(report.clients.ok > 10 && report.notes.is_empty(), "{:?}", report.notes);
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn unmet_expectation_fails_drill() {
    let step = "fault = \"isolate follower\"\nttl = \"4s\"\nexpect = [\"presence target == up always\"]";
    let report = run_on(start(), &drill("", step)).await;
    assert_eq!(report.verdict, DrillVerdict::Broke, "{report:#?}");
    assert!(
        report.reason.contains("presence target == up always") && report.reason.contains("silent"),
        "{}",
        report.reason
    );
    assert!(report.steady_after.len() == 3, "steady state should still be checked");
}

#[tokio::test(start_paused = true)]
async fn manual_drill_step_waits_for_enter_and_reports_requested_metrics() {
    let step = "manual = true\nfault = \"isolate follower\"\nttl = \"2s\"\nexpect = [\"leaders == 1 always\"]\n\
                figures = [\"writes\", \"role target\"]";
    let drill = drill("", step);
    let refused = run_on(start(), &drill).await;
    assert!(refused.verdict == DrillVerdict::Refused && refused.reason.contains("no terminal"), "{refused:#?}");

    let lines = broadcast::Sender::new(4);
    let settings = DrillSettings { input_lines: Some(lines.clone()), ..settings() };
    let mut prompted = false;
    let (session, _guard) = start();
    let mut log = |line: &str| {
        assert!(prompted || !line.contains("isolate"), "nothing moves before: {line}");
        if line.contains("press Enter") {
            prompted = true;
            lines.send(String::new()).expect("the drill waits");
        }
    };
    let report = run(session, &drill, &settings, &mut log, Box::pin(std::future::pending())).await;
    assert!(prompted && report.verdict == DrillVerdict::Held, "{report:#?}");
    let [writes, role] = report.steps[0].metrics.as_slice() else { panic!("{report:#?}") };
    assert!(writes.metric == "writes" && writes.highest > Some(Value::Number(0)), "{writes:?}");
    assert!(role.metric == "role target" && role.lowest.is_some(), "{role:?}");
    assert!(report.leaders.iter().any(|change| change.leader.is_some()), "{:?}", report.leaders);
    assert!(report.load.slots.iter().any(|slot| slot.writes > Some(0) && slot.p99.is_some()), "{:?}", report.load);
}

#[tokio::test(start_paused = true)]
async fn drill_that_is_forbidden_or_impossible_is_refused_before_any_step() {
    for (extra, fault, expected) in [
        ("cluster = \"prod\"", "crash leader", "is restricted to the cluster `prod`"),
        ("nodes = \">=5\"", "crash leader", "needs 5 nodes"),
        ("never = [\"lose-quorum\"]", "isolate all", "forbids it"),
        ("steady_state = [\"up == 4\"]", "crash leader", "can never be true"),
        ("abort_if = [\"leaders > 1\"]", "crash leader", "can never be true"),
        ("", "isolate n9", "the nodes are n1 n2 n3"),
    ] {
        let step = format!("fault = \"{fault}\"\nexpect = [\"leaders == 1\"]");
        let report = run_on(start(), &drill(extra, &step)).await;
        assert_eq!(report.verdict, DrillVerdict::Refused, "{fault}: {report:#?}");
        assert!(report.reason.contains(expected), "{report:#?}");
        assert!(report.steps.is_empty() && report.clients.ok == 0);
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn guard_or_interrupt_aborts_drill_and_heals_faults() {
    let step = "fault = \"isolate follower\"\nttl = \"1m\"\nexpect = [\"leaders == 1\"]";
    let guarded = run_on(start(), &drill("abort_if = [\"up < 3\"]", step)).await;
    assert_eq!(guarded.verdict, DrillVerdict::Aborted, "{}", guarded.reason);
    assert!(guarded.reason.contains("abort_if `up < 3`"), "{}", guarded.reason);
    let [cut] = guarded.steps.as_slice() else { panic!("the aborted step should be reported: {guarded:#?}") };
    assert!(cut.verdict == DrillVerdict::Aborted && cut.faults[0].starts_with("isolate n"), "{cut:#?}");
    assert_eq!(guarded.steady_after.len(), 3, "steady state should still be checked");

    let (session, guard) = start();
    let mut view = session.view.clone();
    let keep_open = session.clone();
    let mut observed = session.view.clone();
    let interrupt = Box::pin(async move {
        view.wait_for(|view| !view.faults.is_empty()).await.expect("the session should be open");
    });
    session.request(Operation::Status, None).await.expect("the session should be open");
    let report = run(session, &drill("", step), &settings(), &mut |_| (), interrupt).await;
    assert_eq!(report.verdict, DrillVerdict::Aborted, "{report:#?}");
    assert!(report.reason.ends_with("the drill was interrupted"), "{report:#?}");
    observed.wait_for(|view| view.faults.is_empty()).await.expect("the cluster is still there");
    drop(keep_open);
    guard.join().await;
}

#[test]
fn clients_vouch_for_a_drill_only_if_every_key_was_checked_and_enough_succeeded() {
    for (undecided_keys, ok, verdict, linearizable) in [
        (0, 500, DrillVerdict::Held, Some(true)),
        (1, 500, DrillVerdict::Inconclusive, None),
        (2, 500, DrillVerdict::Inconclusive, None),
        (0, 9, DrillVerdict::Inconclusive, Some(true)),
        (0, 0, DrillVerdict::Inconclusive, None),
    ] {
        let mut report = DrillReport { linearizable: None, ..super::fixtures::report(DrillVerdict::Held) };
        report.clients.ok = ok;
        let finding = client_finding(&mut report, Ok(undecided_keys));
        assert_eq!((finding.verdict, report.linearizable), (verdict, linearizable), "{finding:?}");
        assert_eq!(finding.reason.contains("gave up"), undecided_keys > 0, "{finding:?}");
    }
}
