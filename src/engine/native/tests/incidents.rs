//! Breaks simulated nodes from outside, and compares what an attached console reports with what was done.

use std::sync::Mutex;
use std::time::Duration;

use tokio::time::{Instant, sleep, sleep_until};

use super::outside::{Outside, attach_console, run};
use crate::cli::commands::export::markdown;
use crate::cli::lines::LineFormat;
use crate::cli::repeats::EventCollapser;
use crate::engine::native::Spec;
use crate::engine::native::simulated::{Reachable, start_reachable};
use crate::model::grammar::Grammar;
use crate::model::{ClusterView, Incident, Pace};
use crate::raft::rng::Rng;
use crate::recording::{Record, Recording, SessionRecorder};
use crate::server::Timing;
use crate::session::Session;
use crate::session::hub::VIEW_INTERVAL;
use crate::support::incidents::{Episode, Fault, Kind, Line, Tally, episode, steps};
use crate::tui::replay::Replay;
use crate::tui::seek::Seek;
use crate::util::sweep::sweep;
use crate::util::sync::lock;
use crate::util::time::ClusterDuration;
use crate::util::units::duration;

const ELECTION_TIMEOUT: f64 = 0.3;
const EPISODES: usize = 3;
const CALM: Duration = Duration::from_secs(14);

/// Applies the faults of an episode, and gives them the times at which that happened.
async fn apply(faults: &mut [Fault], owner: &Session, outside: &Mutex<Outside>, origin: Instant) {
    let began = Instant::now();
    for step in steps(faults) {
        sleep_until(began + Duration::from_secs_f64(step.at)).await;
        let fault = &mut faults[step.fault];
        let node = format!("n{}", fault.member + 1);
        if step.begins {
            fault.time.start = origin.elapsed().as_secs_f64();
            lock(outside).active.push(fault.clone());
        } else {
            fault.time.end = origin.elapsed().as_secs_f64();
            let mut outside = lock(outside);
            outside.active.retain(|it| (it.kind, it.member) != (fault.kind, fault.member));
            if fault.kind == Kind::Kill {
                outside.started.insert(fault.member, Pace::REAL.to_cluster(origin.elapsed()));
            }
        }
        let verb = match (fault.kind, step.begins) {
            (Kind::Kill, true) => "crash",
            (Kind::Kill, false) => "restart",
            (Kind::Freeze, true) => "freeze",
            (Kind::Freeze, false) => "thaw",
            (Kind::Firewall, true) => "cut",
            (Kind::Firewall, false) => "heal",
            (Kind::Hide | Kind::Blind, _) => continue,
        };
        run(owner, &format!("{verb} {node}")).await;

        // Healing one node also heals its link to another one that is cut off.
        let active = lock(outside).active.clone();
        for other in active.iter().filter(|it| verb == "heal" && it.kind == Kind::Firewall) {
            run(owner, &format!("cut n{}", other.member + 1)).await;
        }
    }
}

async fn try_seed(seed: u64, tally: &mut Tally) {
    let mut rng = Rng::new(seed);
    let nodes = if seed.is_multiple_of(3) { 5 } else { 3 };
    let origin = Instant::now();
    let spec = Spec { seed, link_delay_us: 2_000, timing: Timing::PROCESS, ..Spec::new(nodes).real_time() };
    let Reachable { owner, dial, .. } = start_reachable(&spec, VIEW_INTERVAL);

    let names: Vec<_> = (1..=nodes).map(|id| format!("n{id}")).collect();
    let (console, outside) = attach_console(&names, dial, rng.fork(1), VIEW_INTERVAL);
    let mut events = console.subscribe();
    let mut watch = EventCollapser::new(LineFormat::Json);

    let mut recorder = SessionRecorder::new(usize::MAX);
    let mut all_lines = Vec::new();
    let mut views = console.view.clone();

    run(&owner, "wait converged").await;
    if seed.is_multiple_of(2) {
        run(&owner, "load 5/s").await;
    }
    sleep(Duration::from_secs(6)).await;
    while events.try_recv().is_ok() {}

    for number in 0..EPISODES {
        let mut faults = episode(&mut rng, names.len(), ELECTION_TIMEOUT);
        let mut lines = Vec::new();
        let happen = async {
            apply(&mut faults, &owner, &outside, origin).await;
            sleep(CALM).await;
        };
        let follow = async {
            while views.changed().await.is_ok() {
                let view = views.borrow_and_update().clone();
                while let Ok(event) = events.try_recv() {
                    for json in watch.lines(&event, None) {
                        lines.extend(Line::of(&serde_json::from_str(&json).expect("the line should be JSON"), 0.0));
                    }
                    recorder.record(view.now.as_millis(), Record::Event((*event).clone()));
                }
                // A recording leaves out most views.
                recorder.record_steady(view.now.as_millis(), &view, ClusterDuration::from_secs(1));
            }
        };
        tokio::select! {
            biased;
            () = happen => {}
            () = follow => panic!("the session has ended"),
        }
        let label = format!("seed {seed}, episode {number}");
        Episode { label, names: &names, faults: &faults, lines: &lines, tolerance: 0.5 }.compare(tally);
        all_lines.extend(lines);
    }
    compare_outputs(seed, &all_lines, &console.latest(), recorder.recording(), tally);
}

/// Checks that the live records, a replay and an export all say what `watch` has said.
fn compare_outputs(seed: u64, lines: &[Line], live: &ClusterView, recording: Recording, tally: &mut Tally) {
    let report = markdown::page(recording.clone(), Grammar::default());
    let mut replay = Replay::from_recording(recording, Grammar::default());
    replay.seek(Seek::Last);
    let records = &live.history.incidents;
    let replayed = &replay.view().history.incidents;
    tally.check("all outputs agree", records == replayed, || format!("seed {seed}: {records:#?} and {replayed:#?}"));

    let listed: Vec<_> = replay.events().lines.iter().filter_map(|line| line.milestone.as_ref()).collect();
    let mut leaders = listed.iter().filter(|line| line.contains("election not seen")).collect::<Vec<_>>();
    let count = leaders.len();
    leaders.dedup();
    tally.check("all outputs agree", leaders.len() == count, || format!("seed {seed}: {listed:#?}"));

    let ends: Vec<_> = lines.iter().filter(|line| line.is_end && line.node.is_some()).collect();
    for line in &ends {
        let is_its_record = |record: &&Incident| {
            record.ended.is_some_and(|ended| (ended.since_start().as_micros() as f64 / 1e6 - line.at).abs() < 1e-3)
                && record.members.first().map(ToString::to_string) == line.node
                && record.is_restart == line.text.contains(" restarts ")
        };
        let is_exported =
            |record: &Incident| report.contains(&duration(record.ended.unwrap_or_default().since(record.began)));
        let agrees = listed.contains(&&line.text) && records.iter().find(is_its_record).is_some_and(is_exported);
        tally.check("all outputs agree", agrees, || format!("seed {seed}: {line:?} in {records:#?}"));
    }
    let of_members = records.iter().filter(|record| !record.members.is_empty() && record.ended.is_some()).count();
    tally.check("all outputs agree", of_members == ends.len(), || format!("seed {seed}: {ends:#?} and {records:#?}"));
}

#[test]
#[ignore = "slow, long"]
fn each_fault_from_outside_has_one_true_record() {
    #[tokio::main(flavor = "current_thread", start_paused = true)]
    async fn in_virtual_time(seed: u64, tally: &mut Tally) {
        try_seed(seed, tally).await;
    }
    let range = std::env::var("INCIDENT_SEEDS").unwrap_or_else(|_| format!("1-{}", sweep(5, 100)));
    let (first, last) = range.split_once('-').expect("the seeds should be given as FIRST-LAST");
    let mut tally = Tally::default();
    for seed in first.parse().unwrap()..=last.parse().unwrap() {
        in_virtual_time(seed, &mut tally);
    }
    tally.conclude();
}
