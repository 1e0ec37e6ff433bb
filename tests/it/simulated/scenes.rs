//! Scenes in virtual time: each goes to its end whatever the seed, and one that cannot says where it is stuck.

use std::sync::Arc;

use raft_tui::cli::scene::{find, play};
use raft_tui::drill::scene::file;

/// Random seeds with which all scenes are played.
const SEEDS: u64 = 2;

/// The same by request: `SCENE_SEEDS=20`.
fn seeds() -> u64 {
    std::env::var("SCENE_SEEDS").ok().and_then(|seeds| seeds.parse().ok()).unwrap_or(SEEDS)
}

#[test]
#[ignore = "slow"]
fn every_scene_goes_to_its_end_at_every_seed() {
    let scenes = Arc::new(find(&[]).expect("they can be read"));
    for seed in 1..=seeds() {
        let played = play(&scenes, seed).expect("it starts");
        assert_eq!(played, Ok(()), "raft-tui scene check --seed {seed} --seeds 1");
    }
}

#[test]
#[ignore = "slow"]
fn a_scene_that_gets_stuck_says_where_and_what_it_waits_for() {
    let scene = |run: &str, until: &str| {
        let text = format!(
            "[scene]\ntitle = \"T\"\n[[step]]\nsay = \"a\"\n[[step]]\nsay = \"b\"\nrun = [{run}]\nuntil = [{until}]"
        );
        Arc::new(vec![file::parse(&text).expect("it can be read")])
    };
    let stuck = |scenes| play(&scenes, 1).expect("it starts").expect_err("it gets stuck").to_string();
    assert_eq!(stuck(scene("", "\"up == 2\"")), "T, step 2: waiting for up == 2");
    // What the cluster refuses is no scene either.
    let refused = stuck(scene("\"restart s2\"", ""));
    assert!(refused.starts_with("T, step 2: ") && refused.contains("n2 is running"), "{refused}");
}

fn play_step(step: &str) -> Result<(), String> {
    let scene = file::parse(&format!("[scene]\ntitle = \"T\"\n[[step]]\n{step}")).expect("it can be read");
    play(&Arc::new(vec![scene]), 1).expect("it starts").map_err(|stuck| stuck.to_string())
}

#[test]
#[ignore = "slow"]
fn a_fact_must_become_true_and_stay_true_while_it_is_read() {
    let never = play_step("say = 'Rome is safe.'\nfacts.safe = ['Rome is committed on all']");
    assert!(never.as_ref().is_err_and(|why| why.contains("Rome is committed on all")), "{never:?}");
    let briefly = "say = 'Nobody leads.'\nrun = ['crash s1']\nfacts.Nobody = ['claimants == 0']";
    assert!(play_step(briefly).is_err_and(|why| why.contains("Nobody")));
    assert_eq!(play_step(&format!("{briefly}\npause = true")), Ok(()));
}

#[test]
fn links_that_are_healed_while_their_node_is_down_work_after_its_restart() {
    let run = "['cut s5', 'crash s5', 'heal s5', 'restart s5', 'submit SET city Oslo']";
    assert_eq!(play_step(&format!("say = 'Back.'\nrun = {run}\nfacts.Back = ['Oslo is committed on all']")), Ok(()));
}

#[test]
fn the_example_in_the_manual_passes_the_check() {
    let example =
        include_str!("../../../docs/guide/presenting.md").split("```").find_map(|block| block.strip_prefix("toml"));
    let scene = file::parse(example.expect("the page has an example")).expect("it can be read");
    assert_eq!(play(&Arc::new(vec![scene]), 1).expect("it starts"), Ok(()));
}
