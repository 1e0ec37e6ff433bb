//! What `raft-tui export` makes of a recording: each form can be read by whom it is for, and says what the recording says.
//!
//! `RAFT_TUI_RECORDING=FILE RAFT_TUI_INSTANTS=50 tests/full.sh processes::exports` looks at another recording, and longer.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use raft_tui::model::grammar::Grammar;
use raft_tui::raft::rng::Rng;
use serde_json::Value;

use crate::support::command::Owned;
use crate::support::require::{Need, require};
use crate::support::terminal::Terminal;
use crate::support::wait::until;

const PROGRAM: &str = env!("CARGO_BIN_EXE_raft-tui");

fn recording() -> PathBuf {
    let golden = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/recording.rtd");
    std::env::var_os("RAFT_TUI_RECORDING").map_or(golden, PathBuf::from)
}

fn program(arguments: &[&str]) -> String {
    let output = Command::new(PROGRAM).args(arguments).output().expect("the program starts");
    assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).expect("it writes text")
}

/// Exports the recording in one form; gives the file and its text.
fn export(folder: &Path, form: &str, more: &[&str]) -> (PathBuf, String) {
    let file = folder.join(format!("out.{form}"));
    let (from, option, to) = (recording(), format!("--{form}"), file.to_string_lossy().into_owned());
    program(&[&["export", &from.to_string_lossy(), &option, &to], more].concat());
    let text = std::fs::read_to_string(&file).expect("it was written");
    (file, text)
}

#[test]
fn reports_pictures_films_and_scripts_are_what_their_readers_expect() {
    let folder = tempfile::tempdir().expect("a folder");
    let (_, report) = export(folder.path(), "md", &[]);
    assert!(report.contains("## Events") && report.contains("## Leaders"), "{report}");
    let (_, picture) = export(folder.path(), "svg", &["--at", "2s", "--size", "80x24"]);
    assert!(picture.starts_with("<svg ") && picture.ends_with("</svg>\n"), "{picture}");
    assert_eq!(picture.matches("<text ").count(), picture.matches("</text>").count());
    let (_, film) = export(folder.path(), "cast", &["--size", "80x24"]);
    let lines: Vec<Value> = film.lines().map(|line| serde_json::from_str(line).expect("JSON lines")).collect();
    assert_eq!((lines[0]["version"].as_u64(), lines[0]["width"].as_u64()), (Some(2), Some(80)));
    let times: Vec<_> = lines[1..].iter().map(|line| line[0].as_f64().expect("a time")).collect();
    assert!(times.len() > 3 && times.is_sorted(), "{times:?}");
    let (_, script) = export(folder.path(), "script", &[]);
    for line in script.lines() {
        assert!(Grammar::default().read_line(line).is_ok(), "{line}");
    }
}

/// The page as a browser without any network shows it at a moment.
fn in_browser(page: &Path, profile: &Path, at_ms: u64) -> String {
    let browser = Command::new("chromium")
        .args([
            "--headless",
            "--no-sandbox",
            "--disable-gpu",
            "--disable-dev-shm-usage",
            "--disable-background-networking",
            "--dump-dom",
        ])
        .args(["--host-resolver-rules=MAP * ~NOTFOUND", "--proxy-server=127.0.0.1:9"])
        .arg(format!("--user-data-dir={}", profile.display()))
        .arg(format!("file://{}#at={at_ms}ms", page.display()))
        .stdout(std::fs::File::create(profile.join("page")).expect("a file of our own"))
        .stderr(Stdio::null())
        .spawn()
        .expect("chromium should start");
    let mut browser = Owned(browser);
    let status = until("chromium to exit", || browser.0.try_wait().expect("chromium should be a child process"));
    assert!(status.success(), "chromium: {status}");
    std::fs::read_to_string(profile.join("page")).expect("chromium should print the page")
}

/// A row of the page's table, from a node in `status`.
fn row(node: &Value) -> String {
    let text = |value: &Value| match value {
        Value::Null => "–".to_owned(),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    };
    let is_up = node["presence"] == "up";
    let role = text(&node["role"]);
    let role = if is_up || node["role"].is_null() { role } else { format!("was {role}") };
    let numbers = [&node["term"], &node["log"]["last"], &node["commit"], &node["applied"]].map(text);
    let cells = [&[text(&node["id"]), text(&node["presence"]), role], numbers.as_slice()].concat();
    format!("<tr><td>{}</td></tr>", cells.join("</td><td>"))
}

#[test]
fn html_export_needs_no_network() {
    let folder = tempfile::tempdir().expect("a folder");
    let (_, text) = export(folder.path(), "html", &[]);
    let outside = text.replace("http://www.w3.org/2000/svg", "");
    for sign in ["http:", "https:", " src=", "url(", "@import", "fetch(", "XMLHttpRequest"] {
        assert!(!outside.contains(sign), "the page has {sign}");
    }
}

#[test]
#[ignore = "needs chromium"]
fn html_export_matches_replay_in_a_browser() {
    if !require(&[Need::Program("chromium")]) {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let (page, text) = export(folder.path(), "html", &[]);
    let instants = std::env::var("RAFT_TUI_INSTANTS").ok().and_then(|text| text.parse().ok()).unwrap_or(3);
    let lasts_ms = text.split_once("\"lasts_ms\":").and_then(|(_, rest)| rest.split(',').next()?.parse().ok());
    let (mut rng, from) = (Rng::new(1), recording().to_string_lossy().into_owned());
    for _ in 0..instants {
        let at_ms = rng.below(lasts_ms.expect("it says how long it lasts"));
        let shown = in_browser(&page, folder.path(), at_ms);
        let status = program(&["replay", &from, "--at", &format!("{at_ms}ms"), "-o", "json"]);
        let status: Value = serde_json::from_str(&status).expect("one document");
        for node in status["nodes"].as_array().expect("nodes") {
            assert!(shown.contains(&row(node)), "at {at_ms} ms there is no {}", row(node));
        }
    }
}

#[test]
#[ignore = "slow"]
fn the_animation_of_the_readme_shows_the_write_that_is_lost() {
    let image = program(&["scene", "animate", "partition", "heal"]);
    assert!(image.starts_with("<svg ") && image.ends_with("</svg>\n"));
    for text in ["<animate ", "OLD LEADER", "!Rome!", "[Oslo]"] {
        assert!(image.contains(text), "{text}");
    }
}

#[test]
fn an_export_shows_the_layout_and_the_logs_that_the_user_saw() {
    let folder = tempfile::tempdir().expect("a folder");
    let [recording, image] = ["demo.rtd", "demo.svg"].map(|name| folder.path().join(name).display().to_string());
    let mut terminal = Terminal::start(120, 40, &["--memory", "--pace", "real", "--record", &recording]);
    terminal.until_shown("writes work");
    terminal.press("gcsSET city Oslo\r");
    terminal.until("showed the write on all nodes", |screen| screen.matches("[Oslo]").count() == 5);
    terminal.press("q");
    assert!(terminal.end().success());
    program(&["export", &recording, "--svg", &image]);
    let image = std::fs::read_to_string(image).expect("it was written");
    assert!(image.contains("Nodes and their logs") && image.contains("[Oslo]"), "{image}");
}
