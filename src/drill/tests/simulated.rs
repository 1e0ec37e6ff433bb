//! Runs drills on simulated clusters in virtual time.

use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::{broadcast, mpsc, watch};

use crate::cli::commands::drill::{self, parse, simulated};
use crate::drill::report::DrillReport;
use crate::drill::report::verdict::DrillVerdict;
use crate::drill::run;
use crate::drill::runner::DrillSettings;
use crate::drill::runner::progress::DrillProgress;
use crate::drill::spec::{Drill, Step, catalog};
use crate::drill::verify::watch::ConditionStatus;
use crate::engine::native::{self, Spec};
use crate::model::{ClockRate, Observation, Operation};
use crate::session::{Channels, Session};
use crate::support::session::{skipping, without_injectors};

/// The default number of seeds per drill.
const SEEDS: u64 = 3;

/// Returns the number of seeds per drill, which `DRILL_SEEDS` overrides.
fn seeds() -> u64 {
    std::env::var("DRILL_SEEDS").ok().and_then(|seeds| seeds.parse().ok()).unwrap_or(SEEDS)
}

pub(super) fn in_virtual_time<T>(running: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    runtime.expect("the simulation should start").block_on(running)
}

fn read(name: &str, text: &str) -> Drill {
    parse(Path::new(name), text).unwrap_or_else(|error| panic!("{name}: {error}"))
}

pub(super) fn settings(seed: u64) -> DrillSettings {
    let reason = "a test".into();
    let request_timeout = Duration::from_secs(5);
    DrillSettings { seed, run_id: seed, reason, request_timeout, ..DrillSettings::default() }
}

/// Builds a one-step drill that only expects a leader at the end.
pub(super) fn one_step(extra: &str, fault: &str) -> Drill {
    let text = format!(
        "[drill]\nname = \"test\"\nhypothesis = \"one leads\"\n{extra}\n[baseline]\nfor = \"500ms\"\n\
         [[step]]\nfault = \"{fault}\"\nttl = \"3s\"\nexpect = [\"leaders == 1\"]\n"
    );
    read("test", &text)
}

async fn run_over(session: Session, drill: &Drill, seed: u64) -> DrillReport {
    run(session, drill, &settings(seed), &mut |_| (), Box::pin(std::future::pending())).await
}

pub(super) fn spec(seed: u64) -> Spec {
    simulated(drill::spec(5, seed))
}

/// Calls `run` for every item, using all CPU cores.
fn for_each_parallel<T: Sync>(all: &[T], run: impl Fn(&T) + Sync) {
    let next = AtomicUsize::new(0);
    let work = || {
        while let Some(one) = all.get(next.fetch_add(1, Ordering::Relaxed)) {
            run(one);
        }
    };
    std::thread::scope(|scope| {
        for _ in 1..std::thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(work);
        }
        work();
    });
}

#[test]
#[ignore = "slow"]
fn timeline_dates_a_fault_by_its_beginning_and_its_end() {
    for fault in ["isolate all", "isolate leader"] {
        let report = in_virtual_time(async {
            let (session, _guard) =
                native::start_simulated(&Spec { nodes: 3, ..spec(1) }).expect("the simulation should start");
            run_over(session, &one_step("", fault), 1).await
        });
        let timeline = &report.timeline;
        assert!(timeline.is_sorted_by_key(|event| event.elapsed), "{timeline:#?}");
        let step = &report.steps[0];
        let time_of = |start: &str| timeline.iter().find(|event| event.text.starts_with(start)).expect(start).elapsed;
        assert_eq!(time_of(&step.note), step.at, "{timeline:#?}");
        assert!(time_of("healed").abs_diff(step.at + step.duration) < Duration::from_millis(50), "{timeline:#?}");
    }
}

#[test]
#[ignore = "slow"]
fn time_limit_aborts_hanging_preparation() {
    let transfers = |operation: &Operation| matches!(operation, Operation::Transfer(_));
    let drill = read(
        "test",
        "[drill]\nname = \"test\"\nhypothesis = \"it ends\"\ntime_box = \"20s\"\n\
         [[step]]\nprepare = \"transfer follower\"\nfault = \"isolate leader\"\nexpect = [\"leaders == 1\"]\n",
    );
    let report = in_virtual_time(async {
        let (session, _guard) =
            native::start_simulated(&Spec { nodes: 3, ..spec(1) }).expect("the simulation should start");
        run_over(skipping(session, transfers, None), &drill, 1).await
    });
    assert!(report.verdict == DrillVerdict::Aborted && report.reason.contains("time limit"), "{report:#?}");
}

#[test]
#[ignore = "slow"]
fn manual_step_prompt_suspends_virtual_time_and_drill_time_limit() {
    let drill = one_step("time_box = \"1m\"", "isolate follower");
    let drill = Drill { steps: vec![Step { manual: true, ..drill.steps[0].clone() }], ..drill };
    let report = in_virtual_time(async {
        let (session, _guard) =
            native::start_simulated(&Spec { nodes: 3, ..spec(1) }).expect("the simulation should start");
        let (lines, (sink, mut progress)) = (broadcast::Sender::new(4), watch::channel(DrillProgress::default()));
        let settings =
            DrillSettings { input_lines: Some(lines.clone()), progress: Some(Arc::new(sink)), ..settings(1) };
        tokio::spawn(async move {
            let prompted_at =
                progress.wait_for(|progress| progress.question.is_some()).await.expect("the drill should prompt").at;
            for _ in 0..10 {
                progress.changed().await.expect("polling should continue during the prompt");
            }
            assert_eq!(progress.borrow().at, prompted_at, "virtual time advanced during the prompt");
            lines.send(String::new()).expect("the drill should be waiting for input");
        });
        run(session, &drill, &settings, &mut |_| (), Box::pin(std::future::pending())).await
    });
    assert_eq!(report.verdict, DrillVerdict::Held, "{report:#?}");
}

/// Wraps a session so that its events are also appended to `sink`.
fn recorded(session: Session, sink: Arc<Mutex<Vec<String>>>) -> Session {
    let (answers, observations) = mpsc::channel(8_192);
    let view = session.view.clone();
    let Session { capabilities, commands, .. } = session;
    let Channels { requests, observations: mut before } = session.into_channels();
    tokio::spawn(async move {
        while let Some(observation) = before.recv().await {
            if let Observation::Event(event) = &observation {
                sink.lock().expect("the lock should not be poisoned").push(format!("{event:?}"));
            }
            let _ = answers.send(observation).await;
        }
    });
    Session::new(Channels { requests, observations }, view, capabilities, commands)
}

#[test]
#[ignore = "slow"]
fn same_seed_gives_identical_events_and_report() {
    let (name, text) = catalog::DRILLS[0];
    let once = |seed: u64| {
        in_virtual_time(async {
            let sink = Arc::default();
            let (session, _guard) = native::start_simulated(&spec(seed)).expect("the simulation should start");
            let report = run_over(recorded(session, Arc::clone(&sink)), &read(name, text), seed).await;
            let events = std::mem::take(&mut *sink.lock().expect("the lock should not be poisoned"));
            (events, serde_json::to_string_pretty(&report).expect("the report should serialize"))
        })
    };
    let one = once(7);
    let other = once(7);
    let another = once(8);
    assert!(one.0.len() > 500, "only {} events were emitted", one.0.len());
    let differs = one.0.iter().zip(&other.0).position(|(one, other)| one != other);
    assert_eq!(differs, None, "{:?}\n{:?}", differs.map(|at| &one.0[at]), differs.map(|at| &other.0[at]));
    assert_eq!(one.0.len(), other.0.len());
    assert_eq!(one.1, other.1);
    assert_ne!(one.0, another.0, "the seed matters");
}

#[test]
fn wrong_user_guess_is_marked_failed_but_drill_still_passes() {
    let text = "[drill]\nname = \"test\"\nhypothesis = \"another node leads\"\n[baseline]\nfor = \"500ms\"\n\
                [forecast]\nask = \"Who leads then?\"\n\
                [[step]]\nfault = \"crash leader\"\nttl = \"3s\"\nexpect = [\"leader != target within 3s\"]\n";
    let report = in_virtual_time(async {
        let (session, _guard) =
            native::start_simulated(&Spec { nodes: 3, ..spec(3) }).expect("the simulation should start");
        let guess = Some("n2, I think; elections >= 1; outage > 30s".into());
        let settings = DrillSettings { guess, ..settings(3) };
        run(session, &read("test", text), &settings, &mut |_| (), Box::pin(std::future::pending())).await
    });
    assert_eq!(report.verdict, DrillVerdict::Held, "{report:#?}");
    let guess = report.guess.expect("the report should contain the guess");
    let judged: Vec<_> = guess.results.iter().map(|result| (result.condition.as_str(), result.status)).collect();
    assert_eq!(
        judged,
        [("elections >= 1", ConditionStatus::Held), ("outage > 30s", ConditionStatus::Failed)],
        "{guess:?}"
    );
}

mod sweeps {
    use super::*;

    #[test]
    #[ignore = "slow"]
    fn ineffective_fault_makes_drill_inconclusive() {
        let faults = [
            "crash follower",
            "pause follower",
            "isolate follower",
            "partition follower",
            "cut follower>leader",
            "slow-disk leader 400ms",
            "fail-disk follower",
            "fill-disk follower",
            "delay leader 80ms",
            "loss all 10%",
            "duplicate all 10%",
            "reorder all 10%",
            "corrupt all 5%",
            "bandwidth all 4kB/s",
            "skew-clock follower 2",
            "flip-byte follower log",
        ];
        let runs: Vec<_> = (1..=seeds()).flat_map(|seed| faults.map(|fault| (fault, seed))).collect();
        for_each_parallel(&runs, |(fault, seed)| {
            let report = in_virtual_time(async {
                let (session, _guard) =
                    native::start_simulated(&Spec { nodes: 3, ..spec(*seed) }).expect("the simulation should start");
                run_over(without_injectors(session), &one_step("", fault), *seed).await
            });
            assert_eq!(report.verdict, DrillVerdict::Inconclusive, "{fault}, seed {seed}: {report:#?}");
            assert!(report.reason.contains("could not be verified"), "{fault}, seed {seed}: {report:#?}");
        });
    }

    #[test]
    #[ignore = "slow"]
    fn unhealed_fault_makes_step_inconclusive() {
        let faults = [
            "isolate follower",
            "delay leader 80ms",
            "loss all 10%",
            "slow-disk leader 400ms",
            "skew-clock follower 2",
        ];
        let heals = |operation: &Operation| match operation {
            Operation::Heal | Operation::HealLinks(_) => true,
            Operation::SlowDisk { delay, .. } => delay.is_zero(),
            Operation::SkewClock { rate, .. } => *rate == ClockRate::NORMAL,
            _ => false,
        };
        for_each_parallel(&faults, |fault| {
            let report = in_virtual_time(async {
                let (session, _guard) =
                    native::start_simulated(&Spec { nodes: 3, ..spec(1) }).expect("the simulation should start");
                run_over(skipping(session, heals, Some("done")), &one_step("", fault), 1).await
            });
            assert_ne!(report.verdict, DrillVerdict::Held, "{fault}: {report:#?}");
            let [step] = report.steps.as_slice() else { panic!("{fault}: {report:#?}") };
            assert_eq!(step.verdict, DrillVerdict::Inconclusive, "{fault}: {step:#?}");
            assert!(step.reason.contains("persisted after it was undone"), "{fault}: {step:#?}");
        });
    }

    #[test]
    #[ignore = "slow"]
    fn aborted_drill_still_verifies_healing() {
        let heals = |operation: &Operation| matches!(operation, Operation::Heal | Operation::HealLinks(_));
        let aborted = |is_healed: bool| {
            in_virtual_time(async {
                let (session, _guard) =
                    native::start_simulated(&Spec { nodes: 3, ..spec(1) }).expect("the simulation should start");
                let session = if is_healed { session } else { skipping(session, heals, Some("done")) };
                run_over(session, &one_step("abort_if = [\"up < 3 for 1s\"]", "isolate follower"), 1).await
            })
        };
        let report = aborted(true);
        assert_eq!(report.verdict, DrillVerdict::Aborted, "{report:#?}");
        let over = report.timeline.iter().any(|moment| moment.text.starts_with("healed: isolate n"));
        assert!(over && report.notes.is_empty(), "{report:#?}");
        // The cluster cannot recover from a fault that remains, which is not held against it.
        let report = aborted(false);
        assert_eq!((report.verdict, report.steps[0].healed), (DrillVerdict::Aborted, false), "{report:#?}");
        assert!(
            report.warning.as_ref().is_some_and(|text| text.contains("may still be active: no probe")),
            "{report:#?}"
        );
    }

    #[test]
    #[ignore = "slow"]
    fn built_in_drills_pass_for_all_seeds() {
        let runs: Vec<_> =
            (1..=seeds()).flat_map(|seed| catalog::DRILLS.iter().map(move |drill| (drill, seed))).collect();
        for_each_parallel(&runs, |((name, text), seed)| {
            let report = in_virtual_time(async {
                let (session, guard) = native::start_simulated(&spec(*seed)).expect("the simulation should start");
                let report = run_over(session, &read(name, text), *seed).await;
                assert_eq!(guard.join().await, None, "{name}, seed {seed}");
                report
            });
            assert_eq!(report.verdict, DrillVerdict::Held, "{name}, seed {seed}: {report:#?}");
        });
    }
}
