//! Runs scripts through the `--plain` and `--json` modes.
//!
//! The files in `tests/scripts/` are passed unchanged to `raft-tui --plain`. A line `#= text`
//! expects the preceding command to succeed with that text, and `#! text` expects it to be refused.

use std::fs;
use std::path::PathBuf;

use crate::support::program::{Program, run_plain};

fn script(name: &str, arguments: &[&str], exit: i32) -> String {
    let path = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/scripts").join(name);
    let script = fs::read_to_string(path).expect("the file should be readable");
    let dir = tempfile::tempdir().expect("the temp dir should be created");
    let (output, status) = run_plain(arguments, &script, dir.path());
    let mut answers = output.lines().filter(|line| line.starts_with(['=', '!']));
    for expected in script.lines().filter(|line| line.starts_with("#=") || line.starts_with("#!")) {
        let expected = expected.trim_start_matches('#');
        let mark = if expected.starts_with('=') { '=' } else { '!' };
        let text = expected.trim_start_matches(mark).trim();
        assert!(
            answers.any(|answer| answer.starts_with(mark) && answer.contains(text)),
            "no answer like `{expected}` in\n{output}"
        );
    }
    assert_eq!(status.code(), Some(exit), "{output}");
    assert!(output.chars().all(|c| c == '\n' || !c.is_control()), "control characters in {output:?}");
    output
}

#[test]
fn cluster_fails_over_after_leader_crash() {
    script("failover.txt", &["--pace", "real", "--seed", "1"], 0);
}

#[test]
#[ignore = "real time"]
fn restart_of_all_nodes_keeps_the_values() {
    script("restart_all.txt", &["--pace", "real", "--nodes", "3"], 0);
}

#[test]
#[ignore = "real time"]
fn isolated_leader_is_replaced() {
    script("isolated_leader.txt", &["--pace", "real"], 0);
}

#[test]
fn invalid_commands_are_refused_and_fail_script() {
    script("bad_words.txt", &["--pace", "real", "--nodes", "3", "--memory"], 1);
}

/// Splits five nodes into `(minority, majority)`. The minority is the leader and one follower.
fn sides(leader: &str) -> (Vec<String>, Vec<String>) {
    let mut others: Vec<_> = (1..=5).map(|n| format!("n{n}")).filter(|node| node != leader).collect();
    let minority = vec![leader.to_owned(), others.remove(0)];
    (minority, others)
}

fn partition(program: &mut Program, one: &[String], other: &[String]) {
    program.request_ok(&format!("partition {}/{}", one.join(","), other.join(",")));
}

#[test]
#[ignore = "real time"]
fn leader_in_minority_cannot_commit() {
    let mut program = Program::start(&["--pace", "real", "--memory"]);
    let leader = program.leader();
    program.request_ok("submit SET a before");
    let (minority, majority) = sides(&leader);
    partition(&mut program, &minority, &majority);
    // The leader has not noticed the partition and accepts the command, but must not acknowledge
    // it.
    let answer = program.request(&format!("submit via {leader} SET a lost"));
    assert_eq!(answer["ok"], false, "{answer}");
    assert_ne!(answer["kind"], "applied");
    let next = program.leader();
    assert!(majority.contains(&next), "the leader {next} should be in {majority:?}");
    program.request_ok("submit SET a after");
    program.request_all_ok(&["heal", "wait converged"]);
    assert_eq!(program.value("read a"), "after");
    let expected = if answer["code"] == "unknown" { 7 } else { 5 };
    assert_eq!(program.finish().code(), Some(expected), "the failed command should set the exit code: {answer}");
}

#[test]
#[ignore = "real time"]
fn lagging_follower_receives_snapshot() {
    let mut program = Program::start(&["--pace", "real", "--memory", "--nodes", "3", "--snapshot-entries", "50"]);
    let leader = program.leader();
    let lagging = if leader == "n1" { "n2" } else { "n1" };
    program.request_ok(&format!("crash {lagging}"));
    for number in 0..200 {
        program.request_ok(&format!("submit SET k{} {number}", number % 10));
    }
    program.request_all_ok(&[&format!("restart {lagging}"), "wait converged"]);
    assert!(
        program.count_lines("snapshot 1") + program.count_lines("\"what\":\"snapshot") > 0,
        "{:#?}",
        program.recent_output()
    );
    assert_eq!(program.value(&format!("read via {lagging} k9")), "199");
    program.finish();
}

#[test]
#[ignore = "real time"]
fn stop_freezes_cluster_time_until_resume() {
    let mut program = Program::start(&["--pace", "real", "--memory", "--nodes", "3"]);
    program.request_all_ok(&["wait leader", "stop"]);
    let before = program.request_ok("status");
    let waited = program.request("wait down n1 timeout 300ms");
    assert_eq!(waited["kind"], "timed_out", "{waited}");
    let after = program.request_ok("status");
    assert_eq!(before["status"]["cluster"]["at_us"], after["status"]["cluster"]["at_us"]);
    assert_eq!(after["status"]["cluster"]["stopped"], true);
    program.request_all_ok(&["resume", "submit SET k v"]);
    assert_eq!(program.finish().code(), Some(1), "the timeout should set the exit code");
}

#[test]
#[ignore = "real time"]
fn disk_failure_halts_only_its_node() {
    let mut program = Program::start(&["--pace", "real", "--memory", "--nodes", "3"]);
    let victim = if program.leader() == "n1" { "n2" } else { "n1" };
    program.request_all_ok(&[&format!("fail-disk {victim}"), "submit SET k v", &format!("wait down {victim}")]);
    assert!(program.count_lines(&format!("{victim} halts: ")) > 0, "{:#?}", program.recent_output());
    program.request_ok("submit SET k w");
    assert_eq!(program.finish().code(), Some(0), "an injected halt should not fail the script");
}
