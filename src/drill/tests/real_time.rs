//! Runs drills in real time on in-process nodes.

use std::path::Path;
use std::time::Duration;

use tokio::sync::broadcast;

use crate::cli::commands::drill::parse;
use crate::drill::report::verdict::DrillVerdict;
use crate::drill::report::{DrillReport, ForecastResult};
use crate::drill::run;
use crate::drill::runner::{DrillSettings, Interrupt};
use crate::drill::spec::Drill;
use crate::drill::verify::evaluate::Value;
use crate::engine::native::{self, Spec};
use crate::model::Operation;
use crate::server::Timing;
use crate::session::Session;
use crate::support::session::without_injectors;

/// Builds a drill from TOML fragments. The baseline period lasts two seconds, so that each half of
/// it has writes even on a busy machine.
fn drill(extra: &str, step: &str) -> Drill {
    let text = format!(
        "[drill]\nname = \"test\"\nhypothesis = \"it holds\"\n{extra}\n[baseline]\nfor = \"2s\"\n[[step]]\n{step}\n"
    );
    parse(Path::new("test.toml"), &text).unwrap_or_else(|error| panic!("{error}\n{text}"))
}

fn settings() -> DrillSettings {
    let request_timeout = Duration::from_secs(30);
    DrillSettings { seed: 7, run_id: 7, reason: "a test".into(), request_timeout, ..DrillSettings::default() }
}

/// Returns a three-node cluster whose election timeout tolerates a slow test machine.
fn three_nodes() -> Spec {
    let timing = Timing { election_timeout_ticks: 50, ..Timing::PROCESS };
    Spec { seed: 7, timing, ..Spec::new(3).real_time().in_memory() }
}

async fn run_over(session: Session, drill: &Drill, interrupt: Interrupt) -> DrillReport {
    run(session, drill, &settings(), &mut |_| (), interrupt).await
}

/// Starts a cluster and runs a drill on it. If the machine pauses this process meanwhile, the drill
/// rightly calls its metrics unknown, so it is set up again, at most twice.
async fn run_undisturbed(spec: Spec, mut run_drill: impl AsyncFnMut(Session) -> DrillReport) -> DrillReport {
    let mut attempt = 1;
    loop {
        let (session, guard) = native::start(spec.clone()).expect("the cluster starts");
        let report = run_drill(session).await;
        guard.join().await;
        let was_paused = report.blind_spots.iter().any(|spot| spot.reason.contains("the console itself did not run"));
        if !was_paused || attempt == 3 {
            return report;
        }
        attempt += 1;
    }
}

async fn run_on(spec: Spec, drill: &Drill) -> DrillReport {
    run_undisturbed(spec, async |session| run_over(session, drill, Box::pin(std::future::pending())).await).await
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_crash_drill_passes() {
    let step = "fault = \"crash leader\"\nttl = \"6s\"\nexpect = [\"leader != target within 6s\"]";
    let report = run_on(three_nodes(), &drill("[forecast]\ncomputed = true", step)).await;
    assert_eq!(report.verdict, DrillVerdict::Held, "{report:#?}");
    let step = &report.steps[0];
    let [forecast] = step.forecasts.as_slice() else { panic!("{step:?}") };
    // On a busy machine, either follower can win, and the pause can be longer than forecast.
    let actual = if forecast.result == ForecastResult::Undecided { "won the election by chance" } else { "took over" };
    assert_eq!(forecast.fault, step.faults[0]);
    assert!(forecast.expected.contains("takes over") && forecast.actual.contains(actual), "{forecast:?}");
    assert!(step.proof.as_ref().is_some_and(|proof| proof.verified), "{step:?}");
    let outage = step.outage.expect("another node became leader");
    assert!(outage.detect_us > 0 && outage.terms > 0, "{outage:?}");
    assert_eq!(report.linearizable, Some(true));
    assert!(report.clients.ok > 10 && report.notes.is_empty(), "{:?}", report.notes);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn unmet_expectation_fails_drill() {
    let step = "fault = \"isolate follower\"\nttl = \"4s\"\nexpect = [\"presence target == up always\"]";
    let report = run_on(three_nodes(), &drill("", step)).await;
    assert_eq!(report.verdict, DrillVerdict::Broke, "{report:#?}");
    assert!(
        report.reason.contains("presence target == up always") && report.reason.contains("silent"),
        "{}",
        report.reason
    );
    assert!(report.steady_after.len() == 3, "steady state should still be checked");
}

#[tokio::test(flavor = "multi_thread")]
async fn manual_drill_step_waits_for_enter_and_reports_requested_metrics() {
    let step = "manual = true\nfault = \"isolate follower\"\nttl = \"2s\"\nexpect = [\"leaders == 1 always\"]\n\
                figures = [\"writes\", \"role target\"]";
    let drill = drill("", step);
    let refused = run_on(three_nodes(), &drill).await;
    assert!(refused.verdict == DrillVerdict::Refused && refused.reason.contains("no terminal"), "{refused:#?}");

    let lines = broadcast::Sender::new(4);
    let settings = DrillSettings { input_lines: Some(lines.clone()), ..settings() };
    let mut prompted = false;
    let report = run_undisturbed(three_nodes(), async |session| {
        prompted = false;
        let mut log = |line: &str| {
            assert!(prompted || !line.contains("isolate"), "nothing moves before: {line}");
            if line.contains("press Enter") {
                prompted = true;
                lines.send(String::new()).expect("the drill waits");
            }
        };
        run(session, &drill, &settings, &mut log, Box::pin(std::future::pending())).await
    })
    .await;
    assert!(prompted && report.verdict == DrillVerdict::Held, "{report:#?}");
    let [writes, role] = report.steps[0].metrics.as_slice() else { panic!("{report:#?}") };
    assert!(writes.metric == "writes" && writes.highest > Some(Value::Number(0)), "{writes:?}");
    assert!(role.metric == "role target" && role.lowest.is_some(), "{role:?}");
    assert!(report.leaders.iter().any(|change| change.leader.is_some()), "{:?}", report.leaders);
    assert!(report.load.slots.iter().any(|slot| slot.writes > Some(0) && slot.p99_us.is_some()), "{:?}", report.load);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn combined_network_faults_are_verified() {
    let step = "fault = [\"delay all 60ms\", \"loss all 5%\", \"duplicate all 5%\", \"reorder all 10%\"]\nttl = \"6s\"\n\
                expect = [\"leaders == 1 within 6s\"]";
    let report = run_on(three_nodes(), &drill("max_faults = 4", step)).await;
    assert_eq!(report.verdict, DrillVerdict::Held, "{report:#?}");
    let proof = report.steps[0].proof.as_ref().expect("the step should have a proof");
    for expected in ["longer", "were lost", "arrived twice", "were reordered"] {
        assert!(proof.evidence.contains(expected), "{proof:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn disk_corruption_and_bandwidth_faults_are_verified() {
    let step = "fault = \"stall-disk leader\"\nttl = \"8s\"\nexpect = [\"leader != target within 8s\"]\n\
                [[step]]\nfault = \"fill-disk follower\"\nttl = \"3s\"\nexpect = [\"presence target == halted within 3s\"]\n\
                [[step]]\nfault = \"corrupt all 5%\"\nttl = \"3s\"\nexpect = [\"leaders == 1 within 3s\"]\n\
                [[step]]\nfault = \"bandwidth follower 4kB/s\"\nttl = \"4s\"\nexpect = [\"leaders == 1 within 4s\"]";
    let report = run_on(three_nodes(), &drill("", step)).await;
    assert_eq!(report.verdict, DrillVerdict::Held, "{report:#?}");
    let proofs: Vec<_> = report.steps.iter().filter_map(|step| step.proof.as_ref()).collect();
    let [stalled, full, damaged, narrow] = proofs.as_slice() else { panic!("{report:#?}") };
    assert!(stalled.evidence.contains("the median wait for a disk write"), "{stalled:?}");
    assert!(full.evidence.contains("has restarted"), "{full:?}");
    assert!(damaged.evidence.contains("corrupted in transit"), "{damaged:?}");
    assert!(narrow.evidence.contains("carried"), "{narrow:?}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn ineffective_fault_makes_drill_inconclusive() {
    // The verdict must not depend on the condition. A healthy cluster fails `up == 0`, and meets
    // all the other conditions.
    let cases = [
        ("crash follower", "up == 0"),
        ("isolate follower", "leaders == 1"),
        ("slow-disk leader 400ms", "up == 3"),
        ("delay leader 100ms", "leaders == 1"),
        ("loss all 20%", "leaders == 1"),
        ("duplicate all 20%", "leaders == 1"),
        ("reorder all 20%", "leaders == 1"),
        ("corrupt all 5%", "leaders == 1"),
        ("bandwidth all 4kB/s", "leaders == 1"),
        ("stall-disk leader", "up == 3"),
        ("fill-disk follower", "up == 3"),
    ];
    let run = |(fault, expected): &(&str, &str)| {
        let fault = (*fault).to_owned();
        let expected = (*expected).to_owned();
        async move {
            let step = format!("fault = \"{fault}\"\nttl = \"3s\"\nexpect = [\"{expected}\"]");
            let (session, _guard) = native::start(three_nodes()).expect("the cluster starts");
            let session = without_injectors(session);
            let report = run_over(session, &drill("", &step), Box::pin(std::future::pending())).await;
            assert_eq!(report.verdict, DrillVerdict::Inconclusive, "{fault}: {report:#?}");
            assert!(report.reason.contains("could not be verified"), "{fault}: {report:#?}");
        }
    };
    // Limit the concurrency, because a cluster that is starved of CPU never reaches steady state.
    for some in cases.chunks(4) {
        futures_util::future::join_all(some.iter().map(run)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn freezing_a_node_in_this_process_is_proved_by_its_silence() {
    let step = "fault = \"freeze leader\"\nttl = \"5s\"\nexpect = [\"leader != target within 5s\"]";
    let report = run_on(three_nodes(), &drill("", step)).await;
    assert_eq!(report.verdict, DrillVerdict::Held, "{report:#?}");
}

#[tokio::test(flavor = "multi_thread")]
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
        let report = run_on(three_nodes(), &drill(extra, &step)).await;
        assert_eq!(report.verdict, DrillVerdict::Refused, "{fault}: {report:#?}");
        assert!(report.reason.contains(expected), "{report:#?}");
        assert!(report.steps.is_empty() && report.clients.ok == 0);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn guard_or_interrupt_aborts_drill_and_heals_faults() {
    let step = "fault = \"isolate follower\"\nttl = \"1m\"\nexpect = [\"leaders == 1\"]";
    let guarded = run_on(three_nodes(), &drill("abort_if = [\"up < 3\"]", step)).await;
    assert_eq!(guarded.verdict, DrillVerdict::Aborted, "{}", guarded.reason);
    assert!(guarded.reason.contains("abort_if `up < 3`"), "{}", guarded.reason);
    let [cut] = guarded.steps.as_slice() else { panic!("the aborted step should be reported: {guarded:#?}") };
    assert!(cut.verdict == DrillVerdict::Aborted && cut.faults[0].starts_with("isolate n"), "{cut:#?}");
    assert_eq!(guarded.steady_after.len(), 3, "steady state should still be checked");

    let (session, guard) = native::start(three_nodes()).expect("the cluster starts");
    let mut view = session.view.clone();
    let keep_open = session.clone();
    let mut observed = session.view.clone();
    let interrupt = Box::pin(async move {
        view.wait_for(|view| !view.faults.is_empty()).await.expect("the session should be open");
    });
    session.request(Operation::Status, None).await.expect("the session should be open");
    let report = run_over(session, &drill("", step), interrupt).await;
    assert_eq!(report.verdict, DrillVerdict::Aborted, "{report:#?}");
    assert!(report.reason.ends_with("the drill was interrupted"), "{report:#?}");
    observed.wait_for(|view| view.faults.is_empty()).await.expect("the cluster is still there");
    drop(keep_open);
    guard.join().await;
}
