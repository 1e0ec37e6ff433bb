//! Tests that backups, recordings, settings, themes, drills and scenes from earlier releases still
//! load and keep their meaning.

use std::fs;
use std::path::Path;

use raft_tui::cli::commands::node::NodeFile;
use serde_json::Value;

use super::{RELEASES, fixture, run, sampled_releases};
use crate::support::nodes::Nodes;
use crate::support::ports::free_port;
use crate::support::terminal::Terminal;

/// The releases that have a recorder and routes.
const SINCE_0_3: &[&str] = RELEASES.split_at(2).1;

/// Fields of old status documents that only repeated `hosting`, `run_state` and `listener`.
const REMOVED_FIELDS: [&str; 3] = ["held", "reach", "door"];

fn path(name: &str) -> String {
    fixture(name).to_str().expect("the path should be UTF-8").to_owned()
}

/// Runs the program, expects success and no warning, and returns its output.
fn run_ok(directory: &Path, arguments: &[&str]) -> String {
    let output = run(directory, arguments, "");
    let [out, errors] = [output.stdout, output.stderr].map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
    assert!(output.status.success() && !errors.contains("unknown"), "{arguments:?}: {out}{errors}");
    out
}

#[test]
fn backups_from_old_releases_restore() {
    for release in sampled_releases() {
        println!("release {release}");
        let mut nodes = Nodes::prepare(1, &[]);
        let backup = path(&format!("{release}/backup"));
        let label = run_ok(&nodes.path(""), &["snapshot", "inspect", &backup, "-o", "json"]);
        let label: Value = serde_json::from_str(&label).expect("the JSON should parse");
        assert_eq!((&label["summary"], &label["cluster"]["name"]), (&"31 keys".into(), &"proof".into()));
        run_ok(&nodes.path(""), &["snapshot", "restore", &backup, "--data-dir", "n1"]);
        nodes.start_all();
        let mut console = nodes.console();
        assert_eq!(
            ["city", "key30", "visits"].map(|key| console.value(&format!("read {key}"))),
            ["Oslo", "value30", "3"]
        );
    }
}

/// Asserts that `new` contains every value of `old`. Strings with spaces are assumed to be
/// human-readable messages. Their wording may change, so only their type is checked.
fn assert_contains(path: &str, old: &Value, new: &Value) {
    match old {
        Value::Object(fields) => {
            for (name, field) in fields {
                if !REMOVED_FIELDS.contains(&name.as_str()) {
                    assert_contains(&format!("{path}.{name}"), field, &new[name]);
                }
            }
        }
        Value::Array(items) => {
            items
                .iter()
                .enumerate()
                .for_each(|(index, item)| assert_contains(&format!("{path}[{index}]"), item, &new[index]));
        }
        Value::String(text) if text.contains(' ') => assert!(new.is_string(), "{path}"),
        _ => assert_eq!(old, new, "{path}"),
    }
}

#[test]
fn recordings_from_old_releases_replay_with_same_status() {
    for release in sampled_releases() {
        println!("release {release}");
        let directory = tempfile::tempdir().expect("the temp dir should be created");
        let recording = path(&format!("{release}/recording.rtd"));
        let expected =
            fs::read_to_string(fixture(&format!("{release}/recording-at-8s.json"))).expect("the fixture should exist");
        let actual = run_ok(directory.path(), &["replay", &recording, "--at", "8s", "-o", "json"]);
        let [expected, actual] =
            [expected, actual].map(|text| serde_json::from_str(&text).expect("the JSON should parse"));
        assert_contains("status", &expected, &actual);
        let read = raft_tui::recording::Recording::open(Path::new(&recording)).expect("the stored data should open");
        assert_eq!(read.damaged_bytes, 0);
        assert!(read.recording.blocks.iter().all(|block| block.records().is_ok()), "a block cannot be decoded");
        assert!(run_ok(directory.path(), &["replay", &recording, "--plain"]).contains("n3 leads term 2"));
    }
}

/// Parses a sequence of JSON documents into an array.
fn documents(text: &str) -> Value {
    let parsed: Result<Vec<Value>, _> = serde_json::Deserializer::from_str(text).into_iter().collect();
    parsed.expect("the JSON should parse").into()
}

#[test]
fn recorder_directory_from_old_releases_replays_with_same_events_and_status() {
    for release in SINCE_0_3 {
        println!("release {release}");
        let directory = tempfile::tempdir().expect("the temp dir should be created");
        for (file, flags) in
            [("recorder-events.jsonl", "--output=jsonl"), ("recorder-at-5s.json", "--output=json --at=5s")]
        {
            let recorder = path(&format!("{release}/recorder"));
            let arguments: Vec<_> = ["replay", &recorder].into_iter().chain(flags.split(' ')).collect();
            let expected = fs::read_to_string(fixture(release).join(file)).expect("the fixture should exist");
            assert_contains(file, &documents(&expected), &documents(&run_ok(directory.path(), &arguments)));
        }
    }
}

#[test]
fn recording_of_etcd_from_an_old_release_replays_with_same_events_and_status() {
    let directory = tempfile::tempdir().expect("the temp dir should be created");
    let recording = path("54f00ac6/etcd.rtd");
    for (file, flags) in [("etcd-events.jsonl", "--output=jsonl"), ("etcd-at-14s.json", "--output=json --at=14s")] {
        let arguments: Vec<_> = ["replay", &recording].into_iter().chain(flags.split(' ')).collect();
        let expected = fs::read_to_string(fixture("54f00ac6").join(file)).expect("the fixture should exist");
        assert_contains(file, &documents(&expected), &documents(&run_ok(directory.path(), &arguments)));
    }
}

#[test]
fn routes_in_contexts_from_old_releases_are_kept() {
    for release in SINCE_0_3 {
        println!("release {release}");
        let home = tempfile::tempdir().expect("the temp dir should be created");
        fs::create_dir(home.path().join("raft-tui")).expect("the directory should be created");
        fs::copy(fixture(&format!("{release}/contexts-with-routes.toml")), home.path().join("raft-tui/contexts.toml"))
            .expect("the fixture should exist");
        run_ok(home.path(), &["config", "check"]);
        assert!(run_ok(home.path(), &["context", "show", "staging"]).contains("etcd/app=etcd"));
        assert!(run_ok(home.path(), &["context", "show", "bastion"]).contains("socks5://ann@127.0.0.1:1080"));
        // Release 0.3.0 did not store the Kubernetes context.
        assert_eq!(run_ok(home.path(), &["context", "show", "staging"]).contains("north"), *release != "89f5bcb1");
    }
}

#[test]
fn settings_from_old_releases_take_effect() {
    for release in sampled_releases() {
        println!("release {release}");
        let home = tempfile::tempdir().expect("the temp dir should be created");
        fs::create_dir(home.path().join("raft-tui")).expect("the directory should be created");
        for file in ["config.toml", "contexts.toml"] {
            fs::copy(fixture(release).join(file), home.path().join("raft-tui").join(file))
                .expect("the fixture should exist");
        }
        run_ok(home.path(), &["config", "check"]);
        let context = run_ok(home.path(), &["context", "show"]);
        for value in ["prod", "10.0.0.2:7101", "/etc/raft-tui/token", "/etc/raft-tui/ca.pem", "production"] {
            assert!(context.contains(value), "{value}: {context}");
        }
        let settings = [("XDG_CONFIG_HOME", home.path().to_str().expect("the path should be UTF-8"))];
        let terminal = Terminal::start_with_env(120, 40, &["--memory"], &settings);
        terminal.until("three nodes at pace 1/10, with the chosen columns", |screen| {
            let has_columns =
                |line: &str| line.split_whitespace().skip(2).take(4).eq(["role", "term", "commit", "lag"]);
            screen.is_ascii()
                && screen.contains("3 of 3 up")
                && screen.contains("1/10")
                && screen.lines().any(has_columns)
        });
    }
}

#[test]
fn node_settings_from_old_releases_are_all_parsed() {
    for release in RELEASES {
        println!("release {release}");
        let text = fs::read_to_string(fixture(&format!("{release}/node.toml"))).expect("the fixture should exist");
        let keys = text
            .lines()
            .filter(|line| line.starts_with(|first: char| first.is_ascii_lowercase()))
            .filter(|line| !line.ends_with("= false"))
            .count();
        let settings =
            format!("{:?}", NodeFile::parse(Path::new("node.toml"), text).expect("the file should parse").values);
        // Add one for the `[peers]` table, which is not counted in `keys`.
        assert_eq!(settings.matches(": Some(").count() + settings.matches(": true").count(), keys + 1, "{settings}");
    }
}

#[test]
fn wire_version_in_a_settings_file_only_gets_a_warning() {
    let directory = tempfile::tempdir().expect("the temp dir should be created");
    let [listen, control] = [(); 2].map(|()| format!("127.0.0.1:{}", free_port()));
    for value in ["5", "7", "'newest'"] {
        let settings = format!(
            "id = 1\ndata-dir = 'data'\nlisten = '{listen}'\ncontrol = '{control}'\npeers = '1={listen}'\n\
             bootstrap = true\nwire-version = {value}\n"
        );
        fs::write(directory.path().join("node.toml"), settings).expect("the file should be writable");
        let output = run(directory.path(), &["node", "--config", "node.toml", "--check"], "");
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success() && errors.contains("`wire-version` has no effect"), "{output:?}");
    }
}

#[test]
fn themes_from_old_releases_load_without_warnings() {
    use raft_tui::tui::theme::file::ThemeFile;
    let parse = |name: &str| {
        let theme = ThemeFile::parse(name, &fs::read_to_string(fixture(name)).expect("the fixture should exist"));
        let theme = theme.expect("the theme should parse");
        assert_eq!(theme.warnings, [""; 0], "{name}");
        theme
    };
    for release in RELEASES.into_iter().chain(["3286fd2"]) {
        let name = format!("{release}/themes/default.toml");
        let theme = parse(&name);
        assert!(theme.slot("node.down").is_some() && theme.slot("hosting.attached").is_some(), "{name}");
    }
    assert!(!parse("8ee281b/themes/nord.toml").palette.is_empty());
    let directory = tempfile::tempdir().expect("the temp dir should be created");
    run_ok(directory.path(), &["theme", "preview", &path("8ee281b/themes/nord.toml")]);
}

#[test]
#[ignore = "slow"]
fn scenes_from_old_releases_play_to_completion() {
    for release in RELEASES {
        println!("release {release}");
        let directory = tempfile::tempdir().expect("the temp dir should be created");
        let [elect, figure_8] = ["elect", "figure-8"].map(|name| path(&format!("{release}/scenes/{name}.toml")));
        run_ok(directory.path(), &["scene", "check", "--seeds", "1", &elect, &figure_8]);
    }
}

mod sweeps {
    use super::*;

    #[test]
    #[ignore = "slow"]
    fn drills_from_old_releases_pass() {
        for release in RELEASES {
            println!("release {release}");
            let directory = tempfile::tempdir().expect("the temp dir should be created");
            for name in ["kill-leader", "rolling-restart", "flipped-byte", "replace-member"] {
                let file = path(&format!("{release}/drills/{name}.toml"));
                let report =
                    run_ok(directory.path(), &["drill", "run", &file, "--simulated", "--seed", "1", "-o", "json"]);
                assert_eq!(
                    serde_json::from_str::<Value>(&report).expect("the JSON should parse")["verdict"],
                    "held",
                    "{name}"
                );
            }
        }
    }
}
