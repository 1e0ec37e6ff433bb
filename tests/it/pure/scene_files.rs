//! Scenes as files: what is wrong is refused with its line before anything moves.

use raft_tui::cli::scene::find;
use raft_tui::drill::DrillFileError;
use raft_tui::drill::scene::{catalog, file};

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

/// Why the file is refused if this is put in the place of that.
fn refused(old: &str, new: &str) -> String {
    assert!(SCENE.contains(old), "{old}");
    match file::parse(&SCENE.replacen(old, new, 1)) {
        Err(DrillFileError::Value { why, .. }) => why,
        Err(DrillFileError::Toml(error)) => error.to_string(),
        Ok(scene) => panic!("{new}: {scene:?}"),
    }
}

#[test]
fn mistakes_are_named_with_what_to_write() {
    file::parse(SCENE).expect("it is right");
    for (old, new, words) in [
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
        let why = refused(old, new);
        assert!(why.contains(words), "{new}: {why}");
    }
}

#[test]
fn a_scene_that_goes_on_from_another_one_brings_it_along() {
    let titles = |names: &[&str]| -> Vec<String> {
        let names: Vec<String> = names.iter().map(ToString::to_string).collect();
        find(&names).expect("they are there").into_iter().map(|scene| scene.title).collect()
    };
    assert_eq!(titles(&["heal"]), ["Cut the network in two", "Heal the network"]);
    assert_eq!(titles(&["partition", "heal"]), ["Cut the network in two", "Heal the network"]);
    assert_eq!(titles(&[]).len(), catalog::SCENES.len());
    let unknown = find(&[String::from("heel")]).expect_err("there is none").to_string();
    assert!(unknown.contains("did you mean `heal`?"), "{unknown}");
}

#[test]
fn every_sentence_of_the_built_in_scenes_has_a_fact() {
    let mut unchecked = Vec::new();
    for (name, text) in catalog::SCENES {
        let scene: toml::Table = text.parse().expect("it is TOML");
        for step in scene["step"].as_array().expect("it has steps") {
            let facts = step.get("facts").and_then(toml::Value::as_table).cloned().unwrap_or_default();
            let texts = ["say", "then"].into_iter().filter_map(|key| step.get(key)?.as_str());
            let sentences =
                texts.flat_map(|text| text.split_inclusive(['.', '!', '?'])).filter(|it| !it.ends_with('?'));
            let lacking = sentences.filter(|sentence| !facts.keys().any(|phrase| sentence.contains(phrase)));
            unchecked.extend(lacking.map(|sentence| format!("{name}: {sentence}")));
        }
    }
    assert!(unchecked.is_empty(), "{unchecked:?}");
}
