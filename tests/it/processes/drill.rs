//! Drills through the real binary, on processes.

use std::io::{BufRead as _, BufReader};
use std::process::{Command, Output, Stdio};

use rustix::process::{Pid, Signal, kill_process};

use crate::support::members::{Member, Running, ask, three};
use crate::support::terminal::Terminal;
use crate::support::wait::until;

#[test]
fn a_frozen_leader_gives_way_and_the_report_says_how() {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("freeze.toml");
    let text = r#"
[drill]
name = "freeze"
hypothesis = "another node leads"
[baseline]
for = "500ms"
[[step]]
fault = "pause leader"
ttl = "8s"
expect = ["leader != target within 8s"]
after = ["role target == follower within 30s"]
[alert]
run = "\"$CHECK\" check --expect 3"
within = "1m"
"#;
    std::fs::write(&file, text).expect("it is written");
    let out = folder.path().join("out");
    let ended = Command::new(env!("CARGO_BIN_EXE_raft-tui"))
        .env("CHECK", env!("CARGO_BIN_EXE_raft-tui"))
        .args(["drill", "run"])
        .arg(&file)
        .args(["--processes", "--nodes", "3", "-o", "json", "--report"])
        .arg(&out)
        .output()
        .expect("it starts");
    let said = String::from_utf8_lossy(&ended.stderr);
    assert_eq!(ended.status.code(), Some(0), "{said}{}", String::from_utf8_lossy(&ended.stdout));
    let report: serde_json::Value = serde_json::from_slice(&ended.stdout).expect("it is JSON");
    let step = &report["drills"][0]["steps"][0];
    assert_eq!((&report["verdict"], &step["proof"]["proved"]), (&"held".into(), &true.into()), "{report}");
    let alert = &report["drills"][0]["alert"];
    assert!(alert["after_us"].is_u64() && alert["said"].as_str().is_some_and(|said| !said.is_empty()), "{alert}");
    let seen = Command::new(env!("CARGO_BIN_EXE_raft-tui"))
        .args(["replay", "--plain"])
        .arg(out.join("freeze.rtd"))
        .output()
        .expect("it starts");
    assert!(String::from_utf8_lossy(&seen.stdout).contains("leads term"), "{seen:?}");
    let page = std::fs::read_to_string(out.join("drill.html")).expect("a page");
    assert!(page.contains("raft-tui replay <a href=\"freeze.rtd\">"), "{page}");
    for name in ["drill.html", "drill.md", "drill.json", "junit.xml"] {
        let text = std::fs::read_to_string(out.join(name)).expect(name);
        assert!(text.contains("freeze"), "{name}: {text}");
    }
}

#[test]
fn a_drill_that_nobody_knows_is_a_wrong_command_line() {
    let ended = Command::new(env!("CARGO_BIN_EXE_raft-tui")).args(["drill", "run", "kill-leadr"]).output();
    let ended = ended.expect("it starts");
    let said = String::from_utf8_lossy(&ended.stderr);
    assert_eq!(ended.status.code(), Some(64), "{said}");
    assert!(said.contains("did you mean `kill-leader`?"), "{said}");
}

/// Three nodes that allow faults, and somebody who may inject them.
struct Elsewhere {
    root: tempfile::TempDir,
    control: u16,
    token: String,
    _nodes: Vec<Running>,
}

impl Elsewhere {
    fn start() -> Self {
        let root = tempfile::tempdir().expect("a folder");
        let token = root.path().join("token").to_str().expect("it is text").to_owned();
        let made =
            Command::new(env!("CARGO_BIN_EXE_raft-tui")).args(["token", "chaos", "ann", "--file", &token]).output();
        assert!(made.expect("it starts").status.success());
        let mut members = three(root.path(), &["--chaos", "--enable-chaos", "--token-file", &token]);
        // An id that allows faults.
        for member in members.values_mut() {
            member.cluster = Some("0b");
        }
        let nodes = members.values().map(Member::start).collect();
        let elsewhere = Self { root, control: members[&1].control, token, _nodes: nodes };
        let writes = || elsewhere.ask("submit", "SET k v").status.success().then_some(());
        until("a write is acknowledged", writes);
        elsewhere
    }

    fn ask(&self, verb: &str, text: &str) -> Output {
        ask(verb, &[self.control], &[text, "--token-file", &self.token])
    }

    /// A drill of this name that isolates somebody; nothing runs yet.
    fn drill(&self, name: &str, whom: &str, [baseline, ttl]: [&str; 2]) -> Command {
        let file = self.root.path().join(format!("{name}.toml"));
        let text = format!(
            "[drill]\nname = \"{name}\"\nhypothesis = \"one leads\"\n[baseline]\nfor = \"{baseline}\"\n[[step]]\n\
             fault = \"isolate {whom}\"\nttl = \"{ttl}\"\nexpect = [\"leaders == 1 within {ttl}\"]\n"
        );
        std::fs::write(&file, text).expect("it is written");
        let mut command = Command::new(env!("CARGO_BIN_EXE_raft-tui"));
        let endpoint = format!("127.0.0.1:{}", self.control);
        command.args(["drill", "run"]).arg(&file);
        command.args(["--endpoints", &endpoint, "--token-file", &self.token, "--timeout", "30s"]);
        command
    }
}

fn said(command: &mut Command) -> (Option<i32>, String) {
    let ended = command.output().expect("it starts");
    (ended.status.code(), String::from_utf8_lossy(&ended.stdout).into_owned())
}

#[test]
#[ignore = "slow"]
fn a_cluster_elsewhere_loses_its_leader_only_with_a_yes() {
    let elsewhere = Elsewhere::start();
    let drill = || elsewhere.drill("isolate", "leader", ["500ms", "6s"]);
    let (code, told) = said(&mut drill());
    assert!(code == Some(77) && told.contains("Add --yes"), "{code:?} {told}");
    let (code, told) = said(drill().arg("--yes"));
    assert!(code == Some(0) && told.contains("no message arrived"), "{code:?} {told}");
    let keys = String::from_utf8_lossy(&elsewhere.ask("read", "LIST").stdout).into_owned();
    assert!(keys.contains('k') && !keys.contains("drill-"), "its clients remove what they wrote: {keys}");
}

#[test]
#[ignore = "slow"]
fn one_drill_at_a_time_and_one_that_is_killed_leaves_no_fault() {
    let elsewhere = Elsewhere::start();
    let keys = || String::from_utf8_lossy(&elsewhere.ask("read", "LIST drill-").stdout).into_owned();
    let mut first = elsewhere.drill("long drill", "follower", ["1m", "2m"]);
    let mut running = first.stdout(Stdio::null()).stderr(Stdio::null()).spawn().expect("it starts");
    until("its clients write", || keys().contains("drill-long_drill-").then_some(()));
    let mut second = elsewhere.drill("second", "follower", ["500ms", "3s"]);
    let (code, told) = said(&mut second);
    assert!(code == Some(77) && told.contains("the drill `long drill` is running on this cluster"), "{code:?} {told}");
    running.kill().expect("it runs");
    running.wait().expect("it is killed");

    let status = || String::from_utf8_lossy(&elsewhere.ask("ctl", "status").stdout).into_owned();
    let mut third = elsewhere.drill("third", "follower", ["500ms", "2m"]);
    let mut running = third.stdout(Stdio::null()).stderr(Stdio::null()).spawn().expect("it starts");
    until("its fault is in force", || status().contains("isolate").then_some(()));
    let (code, told) = said(&mut second);
    assert!(code == Some(77) && told.contains("the drill `third` is running on this cluster"), "{code:?} {told}");
    running.kill().expect("it runs");
    running.wait().expect("it is killed");
    until("nodes take it back", || (!status().contains("isolate")).then_some(()));
    let (code, told) = said(&mut second);
    assert!(code == Some(0) && told.contains("the drill `third` was interrupted"), "{code:?} {told}");
}

#[test]
#[ignore = "slow"]
fn a_console_that_is_killed_in_a_drill_leaves_no_fault() {
    let elsewhere = Elsewhere::start();
    let status = || String::from_utf8_lossy(&elsewhere.ask("ctl", "status").stdout).into_owned();
    let endpoint = format!("127.0.0.1:{}", elsewhere.control);
    let mut console = Terminal::start(120, 40, &["attach", &endpoint, "--token-file", &elsewhere.token]);
    console.until_shown("3 of 3 up");
    // Arms it for a drill, with a reason.
    console.press("A\x1b[Cpractise\r");
    console.until_shown("DRILL");
    console.press("D");
    console.until_shown("Enter shows what it does");
    console.press(&"\x1b[B".repeat(4));
    console.press("\r");
    console.until_shown("raft-tui drill run isolate-follower");
    console.press("\r");
    until("its fault is in force", || status().contains("isolate").then_some(()));
    let pid = Pid::from_raw(i32::try_from(console.id()).expect("an id")).expect("it runs");
    kill_process(pid, Signal::KILL).expect("a process of our own");
    console.end();
    until("nodes take it back", || (!status().contains("isolate")).then_some(()));
}

#[test]
#[ignore = "slow"]
fn of_two_drills_that_begin_together_one_is_refused() {
    let elsewhere = Elsewhere::start();
    let start = |name: &str| {
        let mut drill = elsewhere.drill(name, "follower", ["500ms", "8s"]);
        drill.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().expect("it starts")
    };
    let both = [start("one"), start("other")].map(|running| running.wait_with_output().expect("it ends"));
    let mut ends = both.map(|ended| (ended.status.code(), String::from_utf8_lossy(&ended.stdout).into_owned()));
    ends.sort();
    assert_eq!([ends[0].0, ends[1].0], [Some(0), Some(77)], "{ends:?}");
    assert!(ends[1].1.contains("is running on this cluster"), "{ends:?}");
}

#[test]
fn a_suite_that_was_interrupted_says_so() {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("short.toml");
    let text = "[drill]\nname = \"short\"\nhypothesis = \"one leads\"\n[baseline]\nfor = \"500ms\"\n[[step]]\n\
                note = \"a cut\"\nfault = \"isolate follower\"\nttl = \"1s\"\nexpect = [\"up >= 2\"]\n";
    std::fs::write(&file, text).expect("it is written");
    let mut command = Command::new(env!("CARGO_BIN_EXE_raft-tui"));
    command.args(["drill", "run"]).arg(&file).args(["-n", "3", "--repeat", "50"]);
    let mut running = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("it starts");
    let mut told = BufReader::new(running.stderr.take().expect("it is piped")).lines().map_while(Result::ok);
    // Nothing is left to be done in the first one but to close it.
    told.find(|line| line.contains("HELD a cut")).expect("the first one holds");
    kill_process(Pid::from_child(&running), Signal::INT).expect("a process of our own");
    // It would not end if nobody read what it tells.
    let rest: Vec<_> = told.collect();
    let ended = running.wait_with_output().expect("it ends");
    let said = String::from_utf8_lossy(&ended.stdout);
    assert_eq!(ended.status.code(), Some(6), "{said}{rest:?}");
    assert!(said.contains("ABORTED") && said.contains("not run: short"), "{said}");
}

#[test]
fn a_cluster_that_is_not_there_stands_in_the_report() {
    let out = tempfile::tempdir().expect("a folder");
    let mut command = Command::new(env!("CARGO_BIN_EXE_raft-tui"));
    command.args(["drill", "run", "isolate-follower", "--endpoints", "127.0.0.1:1", "--timeout", "1s", "--report"]);
    let (code, told) = said(command.arg(out.path()));
    assert!(code == Some(7) && told.contains("INCONCLUSIVE"), "{code:?} {told}");
    let cases = std::fs::read_to_string(out.path().join("junit.xml")).expect("it is written");
    assert!(cases.contains("errors=\"1\""), "{cases}");
}

#[test]
fn suites_and_files_can_be_shown() {
    let show = |what: &str| said(Command::new(env!("CARGO_BIN_EXE_raft-tui")).args(["drill", "show", what]));
    let (code, told) = show("quick");
    assert!(code == Some(0) && told.starts_with("kill-leader ") && told.lines().count() == 5, "{told}");
    assert!(show("kill-leader").1.contains("[[step]]"));
    assert_eq!(show("no-such-file.toml").0, Some(64));
}

#[test]
fn elections_are_written_as_samples_with_their_sum() {
    let run = |more: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_raft-tui"));
        let ended = command.args(["drill", "elections", "--trials", "20"]).args(more).output().expect("it starts");
        (ended.status.code(), String::from_utf8_lossy(&ended.stdout).into_owned())
    };
    let (code, said) = run(&["-o", "jsonl"]);
    let lines: Vec<serde_json::Value> =
        said.lines().map(|line| serde_json::from_str(line).expect("it is JSON")).collect();
    assert_eq!((code, lines.len()), (Some(0), 21), "{said}");
    let mut times: Vec<_> = lines[..20].iter().map(|trial| trial["without_leader_us"].as_u64()).collect();
    times.sort_unstable();
    let summary = &lines[20]["summary"];
    assert_eq!((summary["trials"].as_u64(), summary["p50_us"].as_u64()), (Some(20), times[9]), "{said}");
    assert_eq!(run(&["-o", "jsonl"]).1, said, "the same seed gives the same trials");
    assert_eq!(run(&["--timeout", "155ms-300ms"]).0, Some(64), "a timeout that is no number of ticks");
}

#[test]
#[ignore = "slow"]
fn a_simulated_drill_can_be_repeated_by_its_seed() {
    let run = || {
        let mut command = Command::new(env!("CARGO_BIN_EXE_raft-tui"));
        let ended =
            command.args(["drill", "run", "freeze-leader", "--simulated", "-n", "3", "--seed", "11", "-o", "json"]);
        let ended = ended.output().expect("it starts");
        let said = String::from_utf8_lossy(&ended.stderr).into_owned();
        assert!(ended.status.success() && said.contains("--seed 11"), "{said}");
        (String::from_utf8(ended.stdout).expect("it is text"), said)
    };
    let once = run();
    assert_eq!(run(), once);
    let report: serde_json::Value = serde_json::from_str(&once.0).expect("it is JSON");
    assert_eq!(
        (&report["verdict"], &report["drills"][0]["cluster"]),
        (&"held".into(), &"simulated".into()),
        "{report}"
    );
}
