//! Measures how many simulated events one thread processes per second, with all checks enabled.
//!
//! Each round runs the same seeds to completion. Run it with `cargo bench --bench sim`. Add
//! `-- rewind` to measure how long the dashboard takes to rewind a simulation.

#![allow(clippy::print_stdout, reason = "a bench prints what it measured")]

#[path = "support/samples.rs"]
mod samples;

use std::time::{Duration, Instant};

use raft_tui::engine::native::{RunScript, Spec, start_replayable};
use raft_tui::model::{Answer, ClusterView, NodeView, Pace, grammar};
use raft_tui::raft::TICK_US;
use raft_tui::raft::rng::Rng;
use raft_tui::session::Session;
use raft_tui::sim::swarm::{self, SwarmTotals};
use raft_tui::sim::{Limits, Profile};
use samples::Samples;

/// These seeds cover every cluster size and every class of fault.
const SEEDS: std::ops::Range<u64> = 0..24;

fn round(profile: Profile) -> SwarmTotals {
    let mut batch = SwarmTotals::default();
    for seed in SEEDS {
        batch.add(swarm::run(seed, profile, &Limits::default()));
    }
    batch
}

fn simulated_events() {
    for (name, profile) in [("quiet", Profile::Quiet), ("every fault", Profile::Everything)] {
        let batch = round(profile);
        assert!(batch.failed.is_empty(), "all seeds should pass");
        let times = Samples::take(20, || {
            let started = Instant::now();
            std::hint::black_box(round(profile));
            started.elapsed()
        });
        println!("{name}: {:.0} events/s; {times}", times.per_second(batch.events));
    }
}

/// The number of events to simulate first, and the number of rewinds to measure.
const REWINDS: (u64, usize) = (100_000, 200);

/// Estimates the number of events so far, as received messages plus ticks.
fn events(view: &ClusterView) -> u64 {
    let messages = |node: &NodeView| node.native.as_ref().map_or(0, |own| own.metrics.messages_in);
    view.nodes.iter().map(messages).sum::<u64>() + view.now.as_micros() / TICK_US * view.nodes.len() as u64
}

async fn ask(session: &mut Session, line: &str) -> Answer {
    session.request(grammar::parse(line).expect("the operation should parse"), None).await.expect("the cluster runs")
}

fn rewinds((wanted, instants): (u64, usize)) {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().expect("the runtime should start");
    runtime.block_on(async {
        let script = RunScript::new(7, 5, Pace { cluster: 10, real: 1 });
        let (mut session, guard, _) = start_replayable(Spec::new(5), script).expect("the simulation should start");
        ask(&mut session, "load 50/s").await;
        // Each request also drains the session's events. The simulation stalls if they are not
        // drained.
        while events(&session.view.borrow()) < wanted {
            ask(&mut session, "status").await;
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        ask(&mut session, "stop").await;
        // Wait before rewinding, as a user would. The simulator uses idle time to prepare earlier
        // states.
        tokio::time::sleep(Duration::from_secs(if instants > 10 { 40 } else { 1 })).await;
        let end_us = session.view.borrow().now.as_micros();
        let mut rng = Rng::new(1);
        let mut took_ms = Vec::new();
        for number in 0..instants {
            let to_us = rng.below(end_us);
            let started = Instant::now();
            let answer = ask(&mut session, &format!("rewind {to_us}us at-{number}")).await;
            took_ms.push(started.elapsed().as_secs_f64() * 1e3);
            assert!(answer.is_ok(), "{answer:?}");
            ask(&mut session, "branch main").await;
            // A user would spend at least a second between rewinds.
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        took_ms.sort_by(f64::total_cmp);
        let at = |part: usize| took_ms[(took_ms.len() * part / 100).min(took_ms.len() - 1)];
        println!("rewind: p50 {:.0} ms, p99 {:.0} ms of {instants} moments in {wanted} events", at(50), at(99));
        ask(&mut session, "quit").await;
        guard.join().await;
    });
}

fn main() {
    if samples::is_test() {
        rewinds((3_000, 5));
        simulated_events();
    } else if std::env::args().any(|argument| argument == "rewind") {
        rewinds(REWINDS);
    } else {
        simulated_events();
    }
}
