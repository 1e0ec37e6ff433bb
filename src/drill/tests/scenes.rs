//! Tests the parsing of scene files, and plays scenes in virtual time.

use std::sync::Arc;

use crate::cli::commands::scene::{find, play};
use crate::drill::scene::{catalog, file};
use crate::drill::spec::file::DrillFileError;

const SCENE: &str = r#"[scene]
title = "A title"
nodes = 3

[[step]]
ask = "Who leads next?"
say = "{s1} crashes."
run = ["crash s1"]
until = ["leader != s1"]
then = "{leader} leads term {term}."
"#;

/// Returns the parse error for the valid scene with `old` replaced by `new`.
fn parse_error(old: &str, new: &str) -> String {
    assert!(SCENE.contains(old), "{old}");
    match file::parse(&SCENE.replacen(old, new, 1)) {
        Err(DrillFileError::Value { message: reason, .. }) => reason,
        Err(DrillFileError::Toml(error)) => error.to_string(),
        Ok(scene) => panic!("{new}: {scene:?}"),
    }
}

#[test]
fn scene_parse_errors_include_hint() {
    file::parse(SCENE).expect("the scene should parse");
    for (old, new, expected) in [
        ("{s1} crashes", "{s0} crashes", "{s0} is not a valid placeholder"),
        ("{term}", "{winner}", "{winner} is not a valid placeholder"),
        ("crash s1", "crsh s1", "did you mean"),
        ("crash s1", "quit", "not allowed in a scene"),
        ("leader != s1", "leadr != s1", "is not a valid metric: did you mean leader?"),
        ("leader != s1", "writes > 0", "which scenes do not have"),
        ("leader != s1", "leaders == 1 within 5s", "remove the time qualifier"),
        ("nodes = 3", "nodes = 30", "from 1 to 9"),
        ("run =", "said = [\"a\"]\nrun =", "two to nine answers"),
        ("run =", "said = [\"a\", \"b\"]\nholds = \"leaders == 1\"\nrun =", "not both"),
        ("ask = \"Who leads next?\"\n", "holds = \"leaders == 1\"\n", "an answer needs a question"),
        ("say =", "sya =", "unknown field"),
    ] {
        let reason = parse_error(old, new);
        assert!(reason.contains(expected), "{new}: {reason}");
    }
}

#[test]
fn selecting_a_scene_also_selects_the_scene_it_continues() {
    let titles = |names: &[&str]| -> Vec<String> {
        let names: Vec<String> = names.iter().map(ToString::to_string).collect();
        find(&names).expect("the scenes should exist").into_iter().map(|scene| scene.title).collect()
    };
    assert_eq!(titles(&["heal"]), ["Cut the network in two", "Heal the network"]);
    assert_eq!(titles(&["partition", "heal"]), ["Cut the network in two", "Heal the network"]);
    assert_eq!(titles(&[]).len(), catalog::SCENES.len());
    let unknown = find(&[String::from("heel")]).expect_err("an unknown scene should be rejected").to_string();
    assert!(unknown.contains("did you mean `heal`?"), "{unknown}");
}

#[test]
fn every_statement_in_built_in_scene_captions_has_a_checked_condition() {
    let mut unchecked = Vec::new();
    for (name, text) in catalog::SCENES {
        let scene: toml::Table = text.parse().expect("the scene should be valid TOML");
        for step in scene["step"].as_array().expect("the scene should have steps") {
            let facts = step.get("facts").and_then(toml::Value::as_table).cloned().unwrap_or_default();
            let texts = ["say", "then"].into_iter().filter_map(|key| step.get(key)?.as_str());
            let sentences =
                texts.flat_map(|text| text.split_inclusive(['.', '!', '?'])).filter(|text| !text.ends_with('?'));
            let lacking = sentences.filter(|sentence| !facts.keys().any(|phrase| sentence.contains(phrase)));
            unchecked.extend(lacking.map(|sentence| format!("{name}: {sentence}")));
        }
    }
    assert!(unchecked.is_empty(), "{unchecked:?}");
}

/// The default number of seeds per scene.
const SEEDS: u64 = 2;

/// Returns the number of seeds per scene, which `SCENE_SEEDS` overrides.
fn seeds() -> u64 {
    std::env::var("SCENE_SEEDS").ok().and_then(|seeds| seeds.parse().ok()).unwrap_or(SEEDS)
}

#[test]
#[ignore = "slow"]
fn stuck_scene_reports_step_and_cause() {
    let scene = |run: &str, until: &str| {
        let text = format!(
            "[scene]\ntitle = \"T\"\n[[step]]\nsay = \"a\"\n[[step]]\nsay = \"b\"\nrun = [{run}]\nuntil = [{until}]"
        );
        Arc::new(vec![file::parse(&text).expect("the scene should parse")])
    };
    let stuck = |scenes| {
        play(&scenes, 1).expect("the simulation should start").expect_err("the rehearsal should fail").to_string()
    };
    assert_eq!(stuck(scene("", "\"up == 2\"")), "T, step 2: waiting for up == 2");
    // An operation that the cluster refuses also fails the rehearsal.
    let refused = stuck(scene("\"restart s2\"", ""));
    assert!(refused.starts_with("T, step 2: ") && refused.contains("n2 is running"), "{refused}");
}

fn play_step(step: &str) -> Result<(), String> {
    let scene = file::parse(&format!("[scene]\ntitle = \"T\"\n[[step]]\n{step}")).expect("the scene should parse");
    play(&Arc::new(vec![scene]), 1).expect("the simulation should start").map_err(|stuck| stuck.to_string())
}

#[test]
#[ignore = "slow"]
fn scene_rehearsal_fails_if_caption_is_never_or_only_briefly_true() {
    let never = play_step("say = 'Rome is safe.'\nfacts.safe = ['Rome is committed on all']");
    assert!(never.as_ref().is_err_and(|reason| reason.contains("Rome is committed on all")), "{never:?}");
    let briefly = "say = 'Nobody leads.'\nrun = ['crash s1']\nfacts.Nobody = ['claimants == 0']";
    assert!(play_step(briefly).is_err_and(|reason| reason.contains("Nobody")));
    assert_eq!(play_step(&format!("{briefly}\npause = true")), Ok(()));
}

#[test]
fn link_healed_during_crash_works_after_restart() {
    let run = "['cut s5', 'crash s5', 'heal s5', 'restart s5', 'submit SET city Oslo']";
    assert_eq!(play_step(&format!("say = 'Back.'\nrun = {run}\nfacts.Back = ['Oslo is committed on all']")), Ok(()));
}

#[test]
fn documented_example_scene_completes() {
    let example =
        include_str!("../../../docs/guide/teaching.md").split("```").find_map(|block| block.strip_prefix("toml"));
    let scene = file::parse(example.expect("the page has an example")).expect("the scene should parse");
    assert_eq!(play(&Arc::new(vec![scene]), 1).expect("the simulation should start"), Ok(()));
}

mod sweeps {
    use super::*;

    #[test]
    #[ignore = "slow"]
    fn built_in_scenes_complete_for_all_seeds() {
        let scenes = Arc::new(find(&[]).expect("the built-in scenes should parse"));
        for seed in 1..=seeds() {
            let played = play(&scenes, seed).expect("the simulation should start");
            assert_eq!(played, Ok(()), "raft-tui scene check --seed {seed} --seeds 1");
        }
    }
}
