//! Tests that each format of `raft-tui export` is well-formed and matches the recording.
//!
//! `RAFT_TUI_RECORDING` selects another recording, and `RAFT_TUI_INSTANTS` sets the number of
//! points in time that are compared in a browser.

use std::path::{Path, PathBuf};
use std::process::Stdio;

use raft_tui::model::grammar::Grammar;
use raft_tui::raft::rng::Rng;
use serde_json::Value;

use crate::support::command::{ChildGuard, clean_command};
use crate::support::nodes::PROGRAM;
use crate::support::require::{Need, require};
use crate::support::terminal::Terminal;
use crate::support::wait::until;

fn recording() -> PathBuf {
    let golden = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/recording.rtd");
    std::env::var_os("RAFT_TUI_RECORDING").map_or(golden, PathBuf::from)
}

fn run_ok(arguments: &[&str]) -> String {
    let output = clean_command(PROGRAM).args(arguments).output().expect("the command should run");
    assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).expect("the output should be UTF-8")
}

/// Exports the recording in one format, and returns the file's path and contents.
fn export(dir: &Path, format: &str, extra_args: &[&str]) -> (PathBuf, String) {
    let file = dir.join(format!("out.{format}"));
    let from = recording();
    let option = format!("--{format}");
    let to = file.to_string_lossy().into_owned();
    run_ok(&[&["export", &from.to_string_lossy(), &option, &to], extra_args].concat());
    let text = std::fs::read_to_string(&file).expect("the file should be readable");
    (file, text)
}

#[test]
fn markdown_svg_cast_and_script_exports_are_well_formed() {
    let dir = tempfile::tempdir().expect("the temp dir should be created");
    let (_, report) = export(dir.path(), "md", &[]);
    assert!(report.contains("## Events") && report.contains("## Leaders"), "{report}");
    let (_, svg) = export(dir.path(), "svg", &["--at", "2s", "--size", "80x24"]);
    assert!(svg.starts_with("<svg ") && svg.ends_with("</svg>\n"), "{svg}");
    assert_eq!(svg.matches("<text ").count(), svg.matches("</text>").count());
    let (_, cast) = export(dir.path(), "cast", &["--size", "80x24"]);
    let lines: Vec<Value> =
        cast.lines().map(|line| serde_json::from_str(line).expect("the JSON should parse")).collect();
    assert_eq!((lines[0]["version"].as_u64(), lines[0]["width"].as_u64()), (Some(2), Some(80)));
    let times: Vec<_> = lines[1..].iter().map(|line| line[0].as_f64().expect("the field should be a number")).collect();
    assert!(times.len() > 3 && times.is_sorted(), "{times:?}");
    let (_, script) = export(dir.path(), "script", &[]);
    for line in script.lines() {
        assert!(Grammar::default().read_line(line.trim_start_matches("try ")).is_ok(), "{line}");
    }
}

/// Opens the page at time `at_ms` in an offline browser, and returns the resulting DOM.
fn in_browser(page: &Path, profile: &Path, at_ms: u64) -> String {
    let browser = clean_command("chromium")
        .env("HOME", profile)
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
        .stdout(std::fs::File::create(profile.join("page")).expect("the file should be created"))
        .stderr(Stdio::null())
        .spawn()
        .expect("chromium should start");
    let mut browser = ChildGuard(browser);
    let status = until("chromium to exit", || browser.0.try_wait().expect("chromium should be a child process"));
    assert!(status.success(), "chromium: {status}");
    std::fs::read_to_string(profile.join("page")).expect("chromium should print the page")
}

/// Returns the expected HTML table row for a node of a status document.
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
    let dir = tempfile::tempdir().expect("the temp dir should be created");
    let (_, text) = export(dir.path(), "html", &[]);
    let html = text.replace("http://www.w3.org/2000/svg", "");
    for pattern in ["http:", "https:", " src=", "url(", "@import", "fetch(", "XMLHttpRequest"] {
        assert!(!html.contains(pattern), "the page has {pattern}");
    }
}

#[test]
#[ignore = "needs chromium"]
fn html_export_matches_replay_in_a_browser() {
    if !require(&[Need::Program("chromium")]) {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let (page, text) = export(dir.path(), "html", &[]);
    let instants = std::env::var("RAFT_TUI_INSTANTS").ok().and_then(|text| text.parse().ok()).unwrap_or(3);
    let duration_ms = text.split_once("\"lasts_ms\":").and_then(|(_, rest)| rest.split(',').next()?.parse().ok());
    let mut rng = Rng::new(1);
    let from = recording().to_string_lossy().into_owned();
    for _ in 0..instants {
        let at_ms = rng.below(duration_ms.expect("the page should state its duration"));
        let dom = in_browser(&page, dir.path(), at_ms);
        let status = run_ok(&["replay", &from, "--at", &format!("{at_ms}ms"), "-o", "json"]);
        let status: Value = serde_json::from_str(&status).expect("the JSON should parse");
        for node in status["nodes"].as_array().expect("the field should be an array") {
            assert!(dom.contains(&row(node)), "at {at_ms} ms there is no {}", row(node));
        }
    }
}

#[test]
#[ignore = "slow"]
fn scene_animation_shows_lost_write() {
    let image = run_ok(&["scene", "animate", "partition", "heal"]);
    assert!(image.starts_with("<svg ") && image.ends_with("</svg>\n"));
    for text in ["<animate ", "EX-LEADER", " Rome ", " Oslo "] {
        assert!(image.contains(text), "{text}");
    }
}

#[test]
fn svg_export_keeps_recorded_layout_and_logs() {
    let dir = tempfile::tempdir().expect("the temp dir should be created");
    let [recording, image] = ["demo.rtd", "demo.svg"].map(|name| dir.path().join(name).display().to_string());
    let mut terminal = Terminal::start(120, 40, &["--memory", "--pace", "real", "--record", &recording]);
    terminal.until_shown("writes work");
    terminal.press("gcsSET city Oslo\r");
    terminal.until("the write on all nodes", |screen| screen.matches("city = Oslo").count() == 5);
    terminal.press("q");
    assert!(terminal.wait().success());
    run_ok(&["export", &recording, "--svg", &image]);
    let image = std::fs::read_to_string(image).expect("the file should be readable");
    assert!(image.contains("Nodes and their logs") && image.contains("city =") && image.contains(" Oslo"), "{image}");
}
