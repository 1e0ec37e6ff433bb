//! Tests `raft-tui drill` through the real binary.

use std::io::{BufRead as _, BufReader};
use std::process::{Command, Output, Stdio};

use rustix::process::{Pid, Signal, kill_process};

use crate::support::command::clean_command;
use crate::support::members::{Member, NodeProcess, run_subcommand, three_members};
use crate::support::nodes::PROGRAM;
use crate::support::terminal::Terminal;
use crate::support::wait::until;

#[test]
#[ignore = "real time"]
fn frozen_leader_drill_passes_and_writes_all_reports() {
    let dir = tempfile::tempdir().expect("the temp dir should be created");
    let file = dir.path().join("freeze.toml");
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
# On a busy machine, `check` rightly warns about slow processes before the fault.
run = 'line=$("$CHECK" check --expect 3); echo "$line"; case $line in *" 3 of 3 up"*) ;; *) exit 1;; esac'
within = "1m"
"#;
    std::fs::write(&file, text).expect("the file should be writable");
    let out = dir.path().join("out");
    let output = clean_command(PROGRAM)
        .env("CHECK", PROGRAM)
        .args(["drill", "run"])
        .arg(&file)
        .args(["--processes", "--nodes", "3", "-o", "json", "--report"])
        .arg(&out)
        .output()
        .expect("the command should run");
    let printed = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(0), "{printed}{}", String::from_utf8_lossy(&output.stdout));
    let report: serde_json::Value = serde_json::from_slice(&output.stdout).expect("the JSON should parse");
    let step = &report["drills"][0]["steps"][0];
    assert_eq!((&report["verdict"], &step["proof"]["proved"]), (&"held".into(), &true.into()), "{report}");
    let alert = &report["drills"][0]["alert"];
    assert!(alert["after_us"].is_u64() && alert["said"].as_str().is_some_and(|printed| !printed.is_empty()), "{alert}");
    let replay = clean_command(PROGRAM)
        .args(["replay", "--plain"])
        .arg(out.join("freeze.rtd"))
        .output()
        .expect("the command should run");
    assert!(String::from_utf8_lossy(&replay.stdout).contains("leads term"), "{replay:?}");
    let page = std::fs::read_to_string(out.join("drill.html")).expect("the file should be readable");
    assert!(page.contains("raft-tui replay <a href=\"freeze.rtd\">"), "{page}");
    for name in ["drill.html", "drill.md", "drill.json", "junit.xml"] {
        let text = std::fs::read_to_string(out.join(name)).expect(name);
        assert!(text.contains("freeze"), "{name}: {text}");
    }
}

#[test]
fn unknown_drill_name_is_usage_error_with_suggestion() {
    let output = clean_command(PROGRAM).args(["drill", "run", "kill-leadr"]).output();
    let output = output.expect("the command should run");
    let printed = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(64), "{printed}");
    assert!(printed.contains("did you mean `kill-leader`?"), "{printed}");
}

/// Three node processes that allow fault injection, and a token with chaos access.
struct RemoteCluster {
    root: tempfile::TempDir,
    control: u16,
    token: String,
    _nodes: Vec<NodeProcess>,
}

impl RemoteCluster {
    fn start() -> Self {
        let root = tempfile::tempdir().expect("the temp dir should be created");
        let token = root.path().join("token").to_str().expect("the path should be UTF-8").to_owned();
        let created = clean_command(PROGRAM).args(["token", "chaos", "ann", "--file", &token]).output();
        assert!(created.expect("the command should run").status.success());
        let mut members = three_members(root.path(), &["--chaos", "--enable-chaos", "--token-file", &token]);
        // Use an odd cluster ID, because its lowest bit allows fault injection.
        for member in members.values_mut() {
            member.cluster = Some("0b");
        }
        let nodes = members.values().map(Member::start).collect();
        let cluster = Self { root, control: members[&1].control, token, _nodes: nodes };
        let writes = || cluster.ask("submit", "SET k v").status.success().then_some(());
        until("a write is acknowledged", writes);
        cluster
    }

    fn ask(&self, verb: &str, text: &str) -> Output {
        run_subcommand(verb, &[self.control], &[text, "--token-file", &self.token])
    }

    /// Writes a drill that isolates `target`, and returns the command that runs it.
    fn drill(&self, name: &str, target: &str, [baseline, ttl]: [&str; 2]) -> Command {
        let file = self.root.path().join(format!("{name}.toml"));
        let text = format!(
            "[drill]\nname = \"{name}\"\nhypothesis = \"one leads\"\n[baseline]\nfor = \"{baseline}\"\n[[step]]\n\
             fault = \"isolate {target}\"\nttl = \"{ttl}\"\nexpect = [\"leaders == 1 within {ttl}\"]\n"
        );
        std::fs::write(&file, text).expect("the file should be writable");
        let mut command = clean_command(PROGRAM);
        let endpoint = format!("127.0.0.1:{}", self.control);
        command.args(["drill", "run"]).arg(&file);
        command.args(["--endpoints", &endpoint, "--token-file", &self.token, "--timeout", "30s"]);
        command
    }
}

fn run_command(command: &mut Command) -> (Option<i32>, String) {
    let output = command.output().expect("the command should run");
    (output.status.code(), String::from_utf8_lossy(&output.stdout).into_owned())
}

#[test]
#[ignore = "real time"]
fn isolating_remote_leader_requires_yes_flag() {
    let cluster = RemoteCluster::start();
    let drill = || cluster.drill("isolate", "leader", ["500ms", "6s"]);
    let (code, stdout) = run_command(&mut drill());
    assert!(code == Some(77) && stdout.contains("Add --yes"), "{code:?} {stdout}");
    let (code, stdout) = run_command(drill().arg("--yes"));
    assert!(code == Some(0) && stdout.contains("no message arrived"), "{code:?} {stdout}");
    let keys = String::from_utf8_lossy(&cluster.ask("read", "LIST").stdout).into_owned();
    assert!(keys.contains('k') && !keys.contains("drill-"), "the drill should delete its keys: {keys}");
}

#[test]
#[ignore = "real time"]
fn drills_are_exclusive_and_killed_drill_leaves_no_fault() {
    let cluster = RemoteCluster::start();
    let keys = || String::from_utf8_lossy(&cluster.ask("read", "LIST").stdout).into_owned();
    let mut first = cluster.drill("long drill", "follower", ["1m", "2m"]);
    let mut running = first.stdout(Stdio::null()).stderr(Stdio::null()).spawn().expect("the process should start");
    until("the drill's first write", || keys().contains("drill-long_drill-").then_some(()));
    let mut second = cluster.drill("second", "follower", ["500ms", "3s"]);
    let (code, stdout) = run_command(&mut second);
    assert!(
        code == Some(77) && stdout.contains("the drill `long drill` is running on this cluster"),
        "{code:?} {stdout}"
    );
    running.kill().expect("the signal should be sent");
    running.wait().expect("the process should exit");

    let status = || String::from_utf8_lossy(&cluster.ask("ctl", "status").stdout).into_owned();
    let mut third = cluster.drill("third", "follower", ["500ms", "2m"]);
    let mut running = third.stdout(Stdio::null()).stderr(Stdio::null()).spawn().expect("the process should start");
    until("the drill's fault", || status().contains("isolate").then_some(()));
    let (code, stdout) = run_command(&mut second);
    assert!(code == Some(77) && stdout.contains("the drill `third` is running on this cluster"), "{code:?} {stdout}");
    running.kill().expect("the signal should be sent");
    running.wait().expect("the process should exit");
    until("the fault to expire", || (!status().contains("isolate")).then_some(()));
    let (code, stdout) = run_command(&mut second);
    assert!(code == Some(0) && stdout.contains("the drill `third` was interrupted"), "{code:?} {stdout}");
}

#[test]
#[ignore = "real time"]
fn dashboard_killed_during_drill_leaves_no_fault() {
    let cluster = RemoteCluster::start();
    let status = || String::from_utf8_lossy(&cluster.ask("ctl", "status").stdout).into_owned();
    let endpoint = format!("127.0.0.1:{}", cluster.control);
    let mut console = Terminal::start(120, 40, &["attach", &endpoint, "--token-file", &cluster.token]);
    console.until_shown("3 of 3 up");
    // Enable fault injection: press `A`, select drill mode, and enter a reason.
    console.press("A\x1b[Cpractise\r");
    console.until_shown("DRILL");
    console.press("D");
    console.until_shown("Enter shows what it does");
    console.press(&"\x1b[B".repeat(4));
    console.press("\r");
    console.until_shown("raft-tui drill run isolate-follower");
    console.press("\r");
    until("the drill's fault", || status().contains("isolate").then_some(()));
    let pid =
        Pid::from_raw(i32::try_from(console.id()).expect("the pid should be valid")).expect("the pid should be valid");
    kill_process(pid, Signal::KILL).expect("the signal should be sent");
    console.wait();
    until("the fault to expire", || (!status().contains("isolate")).then_some(()));
}

#[test]
#[ignore = "real time"]
fn one_of_two_simultaneous_drills_is_refused() {
    let cluster = RemoteCluster::start();
    let start = |name: &str| {
        let mut drill = cluster.drill(name, "follower", ["500ms", "8s"]);
        drill.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().expect("the process should start")
    };
    let both =
        [start("one"), start("other")].map(|running| running.wait_with_output().expect("the process should exit"));
    let mut results = both.map(|output| (output.status.code(), String::from_utf8_lossy(&output.stdout).into_owned()));
    results.sort();
    assert_eq!([results[0].0, results[1].0], [Some(0), Some(77)], "{results:?}");
    assert!(results[1].1.contains("is running on this cluster"), "{results:?}");
}

#[test]
#[ignore = "real time"]
fn interrupted_suite_is_reported_as_aborted() {
    let dir = tempfile::tempdir().expect("the temp dir should be created");
    let file = dir.path().join("short.toml");
    let text = "[drill]\nname = \"short\"\nhypothesis = \"one leads\"\n[baseline]\nfor = \"500ms\"\n[[step]]\n\
                note = \"a cut\"\nfault = \"isolate follower\"\nttl = \"1s\"\nexpect = [\"up >= 2\"]\n";
    std::fs::write(&file, text).expect("the file should be writable");
    let mut command = clean_command(PROGRAM);
    command.args(["drill", "run"]).arg(&file).args(["-n", "3", "--repeat", "50"]);
    let mut running = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("the process should start");
    let mut progress =
        BufReader::new(running.stderr.take().expect("the stream should be piped")).lines().map_while(Result::ok);
    // Wait until the first drill has passed its only step.
    progress.find(|line| line.contains("HELD a cut")).expect("the first drill should pass");
    kill_process(Pid::from_child(&running), Signal::INT).expect("the signal should be sent");
    // Drain standard error, so that the process cannot block on a full pipe.
    let rest: Vec<_> = progress.collect();
    let output = running.wait_with_output().expect("the process should exit");
    let printed = String::from_utf8_lossy(&output.stdout);
    assert_eq!(output.status.code(), Some(6), "{printed}{rest:?}");
    assert!(printed.contains("ABORTED") && printed.contains("not run: short"), "{printed}");
}

#[test]
fn unreachable_cluster_is_reported_as_inconclusive() {
    let out = tempfile::tempdir().expect("the temp dir should be created");
    let mut command = clean_command(PROGRAM);
    command.args(["drill", "run", "isolate-follower", "--endpoints", "127.0.0.1:1", "--timeout", "1s", "--report"]);
    let (code, stdout) = run_command(command.arg(out.path()));
    assert!(code == Some(7) && stdout.contains("INCONCLUSIVE"), "{code:?} {stdout}");
    let cases = std::fs::read_to_string(out.path().join("junit.xml")).expect("the file should be readable");
    assert!(cases.contains("errors=\"1\""), "{cases}");
}

#[test]
fn drill_show_lists_drills_of_a_suite_and_prints_source_of_a_drill() {
    let show = |what: &str| run_command(clean_command(PROGRAM).args(["drill", "show", what]));
    let (code, stdout) = show("quick");
    assert!(code == Some(0) && stdout.starts_with("kill-leader ") && stdout.lines().count() == 5, "{stdout}");
    assert!(show("kill-leader").1.contains("[[step]]"));
    assert_eq!(show("no-such-file.toml").0, Some(64));
}

#[test]
fn election_trials_print_samples_and_summary() {
    let run = |extra_args: &[&str]| {
        let mut command = clean_command(PROGRAM);
        let output = command
            .args(["drill", "elections", "--trials", "20"])
            .args(extra_args)
            .output()
            .expect("the command should run");
        (output.status.code(), String::from_utf8_lossy(&output.stdout).into_owned())
    };
    let (code, printed) = run(&["-o", "jsonl"]);
    let lines: Vec<serde_json::Value> =
        printed.lines().map(|line| serde_json::from_str(line).expect("the JSON should parse")).collect();
    assert_eq!((code, lines.len()), (Some(0), 21), "{printed}");
    let mut times: Vec<_> = lines[..20].iter().map(|trial| trial["without_leader_us"].as_u64()).collect();
    times.sort_unstable();
    let summary = &lines[20]["summary"];
    assert_eq!((summary["trials"].as_u64(), summary["p50_us"].as_u64()), (Some(20), times[9]), "{printed}");
    assert_eq!(run(&["-o", "jsonl"]).1, printed, "the same seed should give the same trials");
    assert_eq!(run(&["--election-timeout", "155ms-300ms"]).0, Some(64), "timeouts should be whole ticks");
}

#[test]
#[ignore = "slow"]
fn simulated_drill_is_reproducible_from_seed() {
    let run = || {
        let mut command = clean_command(PROGRAM);
        let output =
            command.args(["drill", "run", "freeze-leader", "--simulated", "-n", "3", "--seed", "11", "-o", "json"]);
        let output = output.output().expect("the command should run");
        let printed = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(output.status.success() && printed.contains("--seed 11"), "{printed}");
        (String::from_utf8(output.stdout).expect("the output should be UTF-8"), printed)
    };
    let once = run();
    assert_eq!(run(), once);
    let report: serde_json::Value = serde_json::from_str(&once.0).expect("the JSON should parse");
    assert_eq!(
        (&report["verdict"], &report["drills"][0]["cluster"]),
        (&"held".into(), &"simulated".into()),
        "{report}"
    );
}
