//! Disturbs drills in virtual time. `tests/drills.sh` does so on real servers.

use std::cell::Cell;
use std::future::pending;
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::{advance, sleep};

use super::simulated::{in_virtual_time, one_step, settings, spec};
use crate::drill::report::measured::Measured;
use crate::drill::report::{html, markdown, text};
use crate::drill::watch::ConditionStatus;
use crate::drill::{DrillReport, DrillVerdict, SuiteReport, run};
use crate::engine::native::{self, Spec};
use crate::model::{Operation, grammar};
use crate::session::Session;
use crate::support::session::skipping;

/// Runs a drill of one fault, and starts `disturbance` one second into that fault.
fn disturbed(fault: &str, expect: &str, disturbance: impl AsyncFnOnce(Session)) -> DrillReport {
    let mut drill = one_step("", fault);
    drill.steps[0].expect = vec![expect.parse().expect("the condition should parse")];
    in_virtual_time(async {
        let (session, _guard) =
            native::start_simulated(&Spec { nodes: 3, ..spec(1) }).expect("the simulation should start");
        let injected = Notify::new();
        let mut log = |line: &str| {
            if line.contains("step 1: ") {
                injected.notify_one();
            }
        };
        let disturb = async {
            injected.notified().await;
            sleep(Duration::from_secs(1)).await;
            disturbance(session.clone()).await;
        };
        let settings = settings(1);
        tokio::join!(run(session.clone(), &drill, &settings, &mut log, Box::pin(pending())), disturb).0
    })
}

async fn perform(session: &Session, line: &str) {
    let answer = session.request(grammar::parse(line).expect("the operation should parse"), None).await;
    assert!(answer.is_ok_and(|answer| answer.is_ok()), "{line}");
}

#[test]
#[ignore = "slow"]
fn console_that_does_not_run_is_not_an_outage() {
    for ms in [600, 4_000] {
        let report =
            disturbed("isolate follower", "outage < 500ms always", async |_| advance(Duration::from_millis(ms)).await);
        assert!(
            report.verdict == DrillVerdict::Inconclusive && report.reason.contains("console itself"),
            "{report:#?}"
        );
        let step = &report.steps[0];
        assert_eq!((step.longest_outage, step.expect[0].status), (Measured::Unknown, ConditionStatus::Unknown));
    }
}

#[test]
fn no_fault_begins_if_the_console_keeps_pausing_during_the_baseline() {
    let mut drill = one_step("", "isolate follower");
    drill.baseline = Duration::from_secs(2);
    let report = in_virtual_time(async {
        let (session, _guard) = native::start_simulated(&Spec { nodes: 3, ..spec(1) }).unwrap();
        let keep_pausing = async {
            loop {
                sleep(Duration::from_secs(1)).await;
                advance(Duration::from_secs(3)).await;
            }
        };
        let settings = settings(1);
        let mut log = |_: &str| ();
        tokio::select! {
            biased;
            report = run(session, &drill, &settings, &mut log, Box::pin(pending())) => report,
            () = keep_pausing => unreachable!(),
        }
    });
    assert_eq!((report.verdict, report.steps.len()), (DrillVerdict::Inconclusive, 0), "{report:#?}");
    assert!(report.reason.contains("baseline was not steady: the console itself"), "{}", report.reason);
}

#[test]
fn outage_is_measured_past_the_abort() {
    let report = disturbed("isolate n3", "leaders == 1", async |session| {
        perform(&session, "crash n1").await;
        perform(&session, "crash n2").await;
        sleep(Duration::from_secs(6)).await;
        perform(&session, "restart all").await;
    });
    assert_eq!(report.verdict, DrillVerdict::Aborted, "{report:#?}");
    let Measured::Exactly(outage) = report.steps[0].longest_outage else { panic!("{report:#?}") };
    assert!((6..8).contains(&outage.as_secs()), "{report:#?}");
    assert_eq!(report.clients.lost_writes, Measured::Exactly(0));
}

#[test]
#[ignore = "slow"]
fn keys_that_cannot_be_read_back_are_not_vouched_for() {
    let report = disturbed("isolate n3", "leaders == 1", async |session| perform(&session, "crash all").await);
    assert_eq!((report.clients.lost_writes, report.linearizable), (Measured::Unknown, None));
    let Measured::AtLeast(outage) = report.steps[0].longest_outage else { panic!("{report:#?}") };
    assert!(outage >= Duration::from_secs(30), "{report:#?}");
    let suite = SuiteReport::new("test".into(), vec![report]);
    assert!(text::drill(&suite.drills[0]).contains("lost writes: unknown"));
    assert!(markdown::page(&suite).contains("writes lost: unknown"));
    assert!(html::page(&suite).contains("writes lost</dt><dd>unknown"));
}

#[test]
#[ignore = "slow"]
fn quick_restart_of_a_target_or_bystander_aborts() {
    for (fault, node) in [("isolate n3", "n3"), ("pause n3", "n3"), ("isolate n3", "n1")] {
        let report = disturbed(fault, "up >= 1", async |session| {
            perform(&session, &format!("crash {node}")).await;
            perform(&session, &format!("restart {node}")).await;
        });
        assert!(report.verdict == DrillVerdict::Aborted && report.reason.contains(node), "{fault}: {report:#?}");
    }
}

#[test]
fn missing_key_is_counted_and_named() {
    let key = "drill-test-0000000000000001-once-0003";
    let report = disturbed("isolate follower", "leaders == 1", async |session| {
        perform(&session, &format!("submit DELETE {key}")).await;
    });
    assert_eq!((report.verdict, report.clients.lost_writes), (DrillVerdict::Violated, Measured::AtLeast(1)));
    assert!(report.reason.contains(key), "{}", report.reason);
}

#[test]
#[ignore = "slow"]
fn slow_network_builds_no_backlog() {
    let report = disturbed("delay all 60ms", "p99 < 500ms always", async |_| {});
    assert_eq!(report.verdict, DrillVerdict::Held, "{report:#?}");
    assert!(text::drill(&report).contains("of the requested 100 requests"));
}

#[test]
#[ignore = "slow"]
fn step_breaks_if_writes_do_not_resume_although_its_conditions_hold() {
    thread_local!(static IS_HEALED: Cell<bool> = const { Cell::new(false) });
    let is_lost = |operation: &Operation| {
        if matches!(operation, Operation::Heal | Operation::HealLinks(_)) {
            IS_HEALED.set(true);
        }
        IS_HEALED.get() && matches!(operation, Operation::Submit { .. })
    };
    let report = in_virtual_time(async {
        let (session, _guard) = native::start_simulated(&Spec { nodes: 3, ..spec(1) }).unwrap();
        let session = skipping(session, is_lost, Some("done"));
        run(session, &one_step("", "isolate follower"), &settings(1), &mut |_| (), Box::pin(pending())).await
    });

    let step = &report.steps[0];
    assert_eq!(step.expect[0].status, ConditionStatus::Held, "{report:#?}");
    assert_eq!((step.verdict, step.writes_resumed), (DrillVerdict::Broke, Some(false)), "{report:#?}");
    assert_ne!(report.verdict, DrillVerdict::Held);
}
