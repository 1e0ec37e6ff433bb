//! Gives simulated nodes up to two faults that the console is not told of, and compares what it says
//! with what was done, and with what an experiment shows.

mod cluster;
mod experiment;
mod guards;
mod records;
mod screen;
mod young_faults;

use self::cluster::{Cluster, Situation};
use crate::raft::rng::Rng;
use crate::support::fault_pairs::{self, Fault};
use crate::support::incidents::Tally;
use crate::util::sweep::sweep;

#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn try_situation(situation: &Situation, tally: &mut Tally) {
    let mut cluster = Cluster::start(situation).await;
    let view = cluster.view();
    let writes_work = cluster.accepts_write().await;

    screen::compare_outputs(situation, &view, tally);
    screen::compare_verdicts(&cluster, &view, writes_work, tally);
    screen::compare_findings(&cluster, &view, tally);
    guards::try_stops(&cluster, &view, writes_work, tally);
    if writes_work {
        guards::try_operations(&cluster, &view, tally);
    } else {
        screen::follow_steps(&cluster, &view, tally);
    }
    records::repair_one_by_one(&mut cluster, tally).await;
}

/// Tries every `step`th situation, or those whose description contains `$SITUATION`.
fn try_all(situations: impl Iterator<Item = Situation>, step: usize) {
    let wanted = std::env::var("SITUATION").ok();
    let mut tally = Tally::default();
    for (number, situation) in situations.enumerate() {
        if wanted.as_ref().map_or(number % step == 0, |wanted| format!("{situation:?}").contains(wanted)) {
            try_situation(&situation, &mut tally);
        }
    }
    tally.conclude();
}

/// Tries every second pair of faults, so that two tests share the work.
fn try_half_of_the_pairs(half: usize) {
    let all = fault_pairs::of_three().into_iter().zip(0..).skip(half).step_by(2);
    try_all(all.map(|(faults, seed)| Situation { voters: 3, learners: 0, faults, seed }), sweep(41, 1));
}

#[test]
fn console_is_right_about_each_even_pair_of_faults_of_three_voters() {
    try_half_of_the_pairs(0);
}

#[test]
#[ignore = "slow"]
fn console_is_right_about_each_odd_pair_of_faults_of_three_voters() {
    try_half_of_the_pairs(1);
}

#[test]
fn console_is_right_about_each_way_in_which_two_runs_can_end() {
    // The seed decides how each member's run ends.
    let situation = |seed: u64| {
        let faults = if seed < 9 { [Fault::Kill(1), Fault::Kill(2)] } else { [Fault::Kill(2), Fault::Kill(1)] };
        Situation { voters: 3, learners: 0, faults: faults.to_vec(), seed }
    };
    try_all((1..=18).map(situation), sweep(18, 1));
}

#[test]
#[ignore = "slow"]
fn console_is_right_about_faults_of_five_voters_and_of_learners() {
    let draw = |seed: u64| {
        let (voters, learners) = [(3, 1), (5, 0), (5, 1)][seed as usize % 3];
        let count = if voters == 5 && seed.is_multiple_of(2) { 3 } else { 2 };
        Situation { voters, learners, faults: fault_pairs::draw(&mut Rng::new(seed), voters + learners, count), seed }
    };
    try_all((0..18).map(draw), sweep(18, 1));
}
