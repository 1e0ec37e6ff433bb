//! Tests the simulated election trials, which reproduce Figure 16 of the Raft paper.

use crate::sim::{ElectionSettings, ElectionTrial};

const MS: u64 = 1_000;
const TRIALS: u64 = 60;

/// Returns settings like those in the paper: five servers and a tick of one millisecond.
fn settings(longest_ms: u64) -> ElectionSettings {
    ElectionSettings {
        seed: 1,
        nodes: 5,
        failed: 1,
        latency_us: (2 * MS, 3 * MS),
        timeout_us: (150 * MS, longest_ms * MS),
        tick_us: MS,
        pre_vote: false,
    }
}

fn run(settings: &ElectionSettings) -> Vec<ElectionTrial> {
    (0..TRIALS).map(|number| settings.run(number)).collect()
}

fn median_us(trials: &[ElectionTrial]) -> u64 {
    let mut times: Vec<_> =
        trials.iter().map(|trial| trial.without_leader_us.expect("the trial should elect a leader")).collect();
    times.sort_unstable();
    times[times.len() / 2]
}

#[test]
#[ignore = "slow"]
fn wider_timeout_range_speeds_up_elections() {
    let all = [150, 155, 200].map(|longest_ms| run(&settings(longest_ms)));
    let split = all.each_ref().map(|trials| trials.iter().map(|trial| trial.split_votes).sum::<u64>());
    assert!(split[0] > split[1] && split[1] > split[2], "{split:?}");
    let medians = all.each_ref().map(|trials| median_us(trials));
    assert!(medians[0] > medians[1] && medians[1] > medians[2], "{medians:?}");
    for trial in all.iter().flatten() {
        // The leader crashes at most half an election timeout after its last heartbeat. At least
        // the other half, 75 ms, must pass before an election.
        assert!(trial.without_leader_us > Some(75 * MS) && trial.terms > trial.split_votes, "{trial:?}");
    }
    assert_eq!(run(&settings(155)), all[1], "the same seed should give the same trials");
    assert_ne!(run(&ElectionSettings { seed: 2, ..settings(155) }), all[1]);
}

#[test]
fn majority_elects_leader_with_pre_vote_after_two_nodes_crash() {
    let fewer = ElectionSettings { failed: 2, pre_vote: true, tick_us: 10 * MS, ..settings(300) };
    assert_eq!(fewer.check(), Ok(()));
    assert!(run(&fewer).iter().all(|trial| trial.without_leader_us.is_some()));
    for (invalid, expected) in [
        (ElectionSettings { failed: 3, ..fewer }, "majority"),
        (ElectionSettings { failed: 0, ..fewer }, "the leader must fail"),
        (ElectionSettings { timeout_us: (155 * MS, 300 * MS), ..fewer }, "--tick"),
        (ElectionSettings { latency_us: (2, 1), ..fewer }, "start with the lower time"),
    ] {
        assert!(invalid.check().is_err_and(|error| error.contains(expected)), "{invalid:?}");
    }
}
