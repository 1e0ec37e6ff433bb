//! Tests that each format of `raft-tui export` is well-formed and matches the recording.
//!
//! `RAFT_TUI_RECORDING` selects another recording, and `RAFT_TUI_INSTANTS` sets the number of
//! points in time that are compared in a browser.

use std::path::{Path, PathBuf};
use std::process::Stdio;

use raft_tui::model::grammar::Grammar;
use raft_tui::raft::rng::Rng;
use serde_json::{Value, json};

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

/// Runs in the page, and returns the labels that are partly hidden or cover each other.
const FIND_BAD_LABELS: &str = r##"
const bad = [], shown = [];
for (const label of document.querySelectorAll(".box span")) {
  const [own, box] = [label, label.parentNode].map(it => it.getBoundingClientRect());
  if (own.top >= box.bottom - 0.5) continue;
  if (own.right > box.right + 0.5) bad.push("clipped: " + label.textContent);
  shown.push(label);
}
shown.push(...document.querySelectorAll(".lane > .quiet, #picture .name"));
const places = shown.map(it => it.getBoundingClientRect());
places.forEach((one, at) => places.slice(0, at).forEach(other => {
  const across = Math.min(one.right, other.right) - Math.max(one.left, other.left);
  const down = Math.min(one.bottom, other.bottom) - Math.max(one.top, other.top);
  if (across > 1 && down > 1) bad.push("overlaps: " + shown[at].textContent);
}));
const page = document.documentElement;
if (page.scrollWidth > page.clientWidth) bad.push("the page scrolls sideways");

// A row of the post-mortem leads to its moment.
const link = document.querySelector("#postmortem a[href]");
const before = document.getElementById("moment").value;
location.hash = "us=0";
dispatchEvent(new HashChangeEvent("hashchange"));
if (!link || document.getElementById("moment").value === before) bad.push("no way to a moment");
parent.document.title = `${document.querySelectorAll(".lane").length} lanes, ${document.querySelectorAll(".incident").length} incidents, bad: [${bad}]`;
"##;

/// Gives a page this many members with long names, and this many incidents of all lengths.
fn crowded(page: &str, members: usize, incidents: usize) -> String {
    let (head, rest) = page.split_once("id=\"story\">").expect("the page should have its data");
    let (story, tail) = rest.split_once("</script>").expect("the data should end");
    let mut story: Value = serde_json::from_str(story).expect("the JSON should parse");

    let nodes = story["nodes"].as_array_mut().expect("the field should be an array");
    let first = nodes[0].clone();
    for number in nodes.len()..members {
        nodes.push(json!({"id": format!("control-plane-{number}.eu-west.example"), "changes": first["changes"]}));
    }
    let ids: Vec<_> = nodes.iter().map(|node| node["id"].clone()).collect();

    let end = story["clock"].as_array().and_then(|clock| clock.last()?[1].as_u64()).expect("there should be a clock");
    let mut rng = Rng::new(1);
    let incident = |_| {
        let from = rng.below(end);
        let to = from + (rng.below(end - from) >> rng.below(8));
        let text = "is cut off ".repeat(1 + rng.below(12) as usize);
        json!({"from": from, "to": to, "text": text, "label": text, "members": [ids[rng.below(ids.len() as u64) as usize]]})
    };
    story["faults"] = (0..incidents).map(incident).collect();
    format!("{head}id=\"story\">{story}</script>{tail}")
}

#[test]
#[ignore = "needs chromium"]
fn no_label_of_the_page_is_clipped_or_covered() {
    if !require(&[Need::Program("chromium")]) {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let (_, page) = export(dir.path(), "html", &[]);
    for (members, incidents, width) in [(3, 2, 1280), (3, 2, 390), (25, 500, 1280), (25, 500, 390)] {
        let page = crowded(&page, members, incidents) + &format!("<script>{FIND_BAD_LABELS}</script>");

        // A frame can be narrower than the browser's narrowest window.
        let escaped = page.replace('&', "&amp;").replace('"', "&quot;");
        let framed = dir.path().join("framed.html");
        std::fs::write(&framed, format!("<iframe width={width} height=900 srcdoc=\"{escaped}\"></iframe>")).unwrap();

        let dom = in_browser(&framed, dir.path(), 0);
        let title = dom.split_once("</title>").map_or_default(|(before, _)| before);
        let (lanes, rest) = title.rsplit('>').next().unwrap().split_once(" lanes, ").expect("the script should end");
        assert!(lanes.parse::<usize>().unwrap() >= members + 2, "{title}");
        assert_eq!(rest, format!("{incidents} incidents, bad: []"), "{members} members at {width} pixels");
    }
}

#[test]
fn page_and_markdown_begin_with_the_same_post_mortem() {
    let dir = tempfile::tempdir().unwrap();
    let [(_, page), (_, report)] = ["html", "md"].map(|format| export(dir.path(), format, &[]));
    let (post_mortem, _) = report.split_once("## Leaders").unwrap();
    assert!(
        post_mortem.contains(" in total**") && post_mortem.contains("| start | length | cause | end |"),
        "{report}"
    );

    let rows = post_mortem.lines().filter(|line| line.starts_with("| ") && !line.starts_with("| start"));
    let mut rest = page.as_str();
    for cell in rows.flat_map(|row| row.trim_matches(['|', ' ']).split(" | ")).filter(|cell| *cell != "---") {
        let cell = cell.replace('\\', "").replace('>', "&gt;").replace('<', "&lt;");
        rest = rest.split_once(&format!(">{cell}<")).unwrap_or_else(|| panic!("the page lacks {cell}")).1;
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
