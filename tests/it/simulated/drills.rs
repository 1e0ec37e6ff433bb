//! Drills in virtual time: every drill of the catalogue holds, and a run is a function of its seed.

use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use raft_tui::cli::drill::{self, parse, simulated};
use raft_tui::drill::file::Step;
use raft_tui::drill::progress::DrillProgress;
use raft_tui::drill::watch::Ruling;
use raft_tui::drill::{Drill, DrillReport, DrillSettings, DrillVerdict, catalog, run};
use raft_tui::engine::native;
use raft_tui::engine::native::Spec;
use raft_tui::model::{ClockRate, Observation, Operation};
use raft_tui::session::Session;
use tokio::sync::{broadcast, mpsc, watch};

use crate::support::session::{without, without_injectors};

/// Seeds with which each drill is run.
const SEEDS: u64 = 3;

/// The same by request: `DRILL_SEEDS=10`.
fn seeds() -> u64 {
    std::env::var("DRILL_SEEDS").ok().and_then(|seeds| seeds.parse().ok()).unwrap_or(SEEDS)
}

/// Runs something in virtual time.
fn in_virtual_time<T>(running: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    runtime.expect("it starts").block_on(running)
}

fn read(name: &str, text: &str) -> Drill {
    parse(Path::new(name), text).unwrap_or_else(|error| panic!("{name}: {error}"))
}

fn settings(seed: u64) -> DrillSettings {
    let (reason, patience) = ("a test".into(), Duration::from_secs(5));
    DrillSettings { seed, run: seed, reason, patience, ..DrillSettings::default() }
}

/// A drill that expects nothing but a leader at the end.
fn one_step(more: &str, fault: &str) -> Drill {
    let text = format!(
        "[drill]\nname = \"test\"\nhypothesis = \"one leads\"\n{more}\n[baseline]\nfor = \"500ms\"\n\
         [[step]]\nfault = \"{fault}\"\nttl = \"3s\"\nexpect = [\"leaders == 1\"]\n"
    );
    read("test", &text)
}

async fn run_over(session: Session, drill: &Drill, seed: u64) -> DrillReport {
    run(session, drill, &settings(seed), &mut |_| (), Box::pin(std::future::pending())).await
}

fn spec(seed: u64) -> Spec {
    simulated(drill::spec(5, seed))
}

/// Does this for each of them, on all processors.
fn each<T: Sync>(all: &[T], run: impl Fn(&T) + Sync) {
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
fn every_drill_of_the_catalogue_holds_at_every_seed() {
    let runs: Vec<_> = (1..=seeds()).flat_map(|seed| catalog::DRILLS.iter().map(move |drill| (drill, seed))).collect();
    each(&runs, |((name, text), seed)| {
        let report = in_virtual_time(async {
            let (session, guard) = native::start_simulated(&spec(*seed)).expect("it starts");
            let report = run_over(session, &read(name, text), *seed).await;
            assert_eq!(guard.ended().await, None, "{name}, seed {seed}");
            report
        });
        assert_eq!(report.verdict, DrillVerdict::Held, "{name}, seed {seed}: {report:#?}");
    });
}

#[test]
#[ignore = "slow"]
fn a_fault_that_does_nothing_never_counts_as_survived() {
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
    each(&runs, |(fault, seed)| {
        let report = in_virtual_time(async {
            let (session, _guard) = native::start_simulated(&Spec { nodes: 3, ..spec(*seed) }).expect("it starts");
            run_over(without_injectors(session), &one_step("", fault), *seed).await
        });
        assert_eq!(report.verdict, DrillVerdict::Inconclusive, "{fault}, seed {seed}: {report:#?}");
        assert!(report.reason.contains("could not be verified"), "{fault}, seed {seed}: {report:#?}");
    });
}

#[test]
#[ignore = "slow"]
fn a_fault_that_does_not_end_never_counts_as_survived() {
    let faults =
        ["isolate follower", "delay leader 80ms", "loss all 10%", "slow-disk leader 400ms", "skew-clock follower 2"];
    let heals = |operation: &Operation| match operation {
        Operation::Heal | Operation::HealLinks(_) => true,
        Operation::SlowDisk { delay_us, .. } => *delay_us == 0,
        Operation::SkewClock { rate, .. } => *rate == ClockRate::NORMAL,
        _ => false,
    };
    each(&faults, |fault| {
        let report = in_virtual_time(async {
            let (session, _guard) = native::start_simulated(&Spec { nodes: 3, ..spec(1) }).expect("it starts");
            run_over(without(session, heals, Some("so it is")), &one_step("", fault), 1).await
        });
        assert_ne!(report.verdict, DrillVerdict::Held, "{fault}: {report:#?}");
        let [step] = report.steps.as_slice() else { panic!("{fault}: {report:#?}") };
        assert_eq!(step.verdict, DrillVerdict::Inconclusive, "{fault}: {step:#?}");
        assert!(step.reason.contains("persisted after it was undone"), "{fault}: {step:#?}");
    });
}

#[test]
#[ignore = "slow"]
fn the_end_of_a_fault_is_measured_also_when_its_drill_is_aborted() {
    let heals = |operation: &Operation| matches!(operation, Operation::Heal | Operation::HealLinks(_));
    let aborted = |is_healed: bool| {
        in_virtual_time(async {
            let (session, _guard) = native::start_simulated(&Spec { nodes: 3, ..spec(1) }).expect("it starts");
            let session = if is_healed { session } else { without(session, heals, Some("so it is")) };
            run_over(session, &one_step("abort_if = [\"up < 3 for 1s\"]", "isolate follower"), 1).await
        })
    };
    let report = aborted(true);
    assert_eq!(report.verdict, DrillVerdict::Aborted, "{report:#?}");
    let over = report.timeline.iter().any(|moment| moment.text.starts_with("healed: isolate n"));
    assert!(over && report.notes.is_empty(), "{report:#?}");
    // The cluster is not as before then, which is worse.
    let report = aborted(false);
    assert_eq!(report.verdict, DrillVerdict::Broke, "{report:#?}");
    assert!(report.notes.iter().any(|note| note.contains("persisted after it was undone: no probe")), "{report:#?}");
}

#[test]
#[ignore = "slow"]
fn a_drill_ends_in_time_whatever_its_preparation_waits_for() {
    let transfers = |operation: &Operation| matches!(operation, Operation::Transfer(_));
    let drill = read(
        "test",
        "[drill]\nname = \"test\"\nhypothesis = \"it ends\"\ntime_box = \"20s\"\n\
         [[step]]\nprepare = \"transfer follower\"\nfault = \"isolate leader\"\nexpect = [\"leaders == 1\"]\n",
    );
    let report = in_virtual_time(async {
        let (session, _guard) = native::start_simulated(&Spec { nodes: 3, ..spec(1) }).expect("it starts");
        run_over(without(session, transfers, None), &drill, 1).await
    });
    assert!(report.verdict == DrillVerdict::Aborted && report.reason.contains("time limit"), "{report:#?}");
}

#[test]
fn virtual_time_and_the_time_box_stand_still_while_somebody_thinks() {
    let drill = one_step("time_box = \"1m\"", "isolate follower");
    let drill = Drill { steps: vec![Step { manual: true, ..drill.steps[0].clone() }], ..drill };
    let report = in_virtual_time(async {
        let (session, _guard) = native::start_simulated(&Spec { nodes: 3, ..spec(1) }).expect("it starts");
        let (lines, (told, mut progress)) = (broadcast::Sender::new(4), watch::channel(DrillProgress::default()));
        let settings = DrillSettings { lines: Some(lines.clone()), progress: Some(Arc::new(told)), ..settings(1) };
        tokio::spawn(async move {
            let asked = progress.wait_for(|progress| progress.question.is_some()).await.expect("it runs").at_us;
            for _ in 0..10 {
                progress.changed().await.expect("it looks at the cluster meanwhile");
            }
            assert_eq!(progress.borrow().at_us, asked, "time goes on");
            lines.send(String::new()).expect("it waits");
        });
        run(session, &drill, &settings, &mut |_| (), Box::pin(std::future::pending())).await
    });
    assert_eq!(report.verdict, DrillVerdict::Held, "{report:#?}");
}

/// The same session; what is told of it is written down.
fn recorded(session: Session, told: Arc<Mutex<Vec<String>>>) -> Session {
    let (answers, observations) = mpsc::channel(8_192);
    let mut before = session.observations;
    tokio::spawn(async move {
        while let Some(observation) = before.recv().await {
            if let Observation::Event(event) = &observation {
                told.lock().expect("nobody panicked").push(format!("{event:?}"));
            }
            let _ = answers.send(observation).await;
        }
    });
    Session { observations, ..session }
}

#[test]
#[ignore = "slow"]
fn equal_seeds_give_equal_runs_event_by_event() {
    let (name, text) = catalog::DRILLS[0];
    let once = |seed: u64| {
        in_virtual_time(async {
            let told = Arc::default();
            let (session, _guard) = native::start_simulated(&spec(seed)).expect("it starts");
            let report = run_over(recorded(session, Arc::clone(&told)), &read(name, text), seed).await;
            let events = std::mem::take(&mut *told.lock().expect("nobody panicked"));
            (events, serde_json::to_string_pretty(&report).expect("it is JSON"))
        })
    };
    let (one, other, another) = (once(7), once(7), once(8));
    assert!(one.0.len() > 500, "only {} events were told", one.0.len());
    let differs = one.0.iter().zip(&other.0).position(|(one, other)| one != other);
    assert_eq!(differs, None, "{:?}\n{:?}", differs.map(|at| &one.0[at]), differs.map(|at| &other.0[at]));
    assert_eq!(one.0.len(), other.0.len());
    assert_eq!(one.1, other.1);
    assert_ne!(one.0, another.0, "the seed matters");
}

#[test]
fn a_guess_is_scored_where_it_can_be_and_changes_no_verdict() {
    let text = "[drill]\nname = \"test\"\nhypothesis = \"another node leads\"\n[baseline]\nfor = \"500ms\"\n\
                [forecast]\nask = \"Who leads then?\"\n\
                [[step]]\nfault = \"crash leader\"\nttl = \"3s\"\nexpect = [\"leader != target within 3s\"]\n";
    let report = in_virtual_time(async {
        let (session, _guard) = native::start_simulated(&Spec { nodes: 3, ..spec(3) }).expect("it starts");
        let guess = Some("n2, I think; elections >= 1; outage > 30s".into());
        let settings = DrillSettings { guess, ..settings(3) };
        run(session, &read("test", text), &settings, &mut |_| (), Box::pin(std::future::pending())).await
    });
    assert_eq!(report.verdict, DrillVerdict::Held, "{report:#?}");
    let guess = report.guess.expect("it was asked");
    let judged: Vec<_> = guess.judged.iter().map(|ruled| (ruled.condition.as_str(), ruled.ruling)).collect();
    assert_eq!(judged, [("elections >= 1", Ruling::Held), ("outage > 30s", Ruling::Failed)], "{guess:?}");
}
