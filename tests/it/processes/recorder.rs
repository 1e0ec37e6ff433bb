//! Tests unattended use: recordings that survive SIGKILL, and `check -o prometheus`.

use std::fs::{self, File};
use std::process::Stdio;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use crate::support::command::{ChildGuard, clean_command, run};
use crate::support::nodes::PROGRAM;
use crate::support::require::{Need, require};
use crate::support::shell::Shell;
use crate::support::terminal::Terminal;
use crate::support::three_nodes::Cluster;
use crate::support::wait::{eventually, until};

fn endpoints(cluster: &Cluster) -> String {
    cluster.controls().iter().map(|port| format!("127.0.0.1:{port}")).collect::<Vec<_>>().join(",")
}

/// Waits until the end of a recording shows a cluster that satisfies `condition`.
fn saved(path: &str, condition: impl Fn(&Value) -> bool) -> Value {
    until("the state to be saved", || {
        let output = run(&["replay", path, "--at", "end", "-o", "json"]);
        (output.code == 0).then(|| output.json()["cluster"].take()).filter(&condition)
    })
}

#[test]
#[ignore = "real time"]
fn recorder_killed_during_a_failover_leaves_files_that_replay() {
    let mut cluster = Cluster::prepare();
    let [directory, log, page] =
        ["night", "log", "page.html"].map(|name| cluster.root.path().join(name).display().to_string());
    let arguments = ["watch", "--record", &directory, "--endpoints", &endpoints(&cluster), "--timeout", "1s"];
    let start = || {
        let log = File::create(&log).expect("the log should be created");
        let child = clean_command(PROGRAM).args(arguments).stdout(Stdio::null()).stderr(log).spawn();
        ChildGuard(child.expect("the recorder should start"))
    };
    let recorder = start();
    let printed = || fs::read_to_string(&log).expect("the log should be readable");
    eventually!(printed().contains("retrying"), "a failed connection; the recorder printed: {}", printed());
    (1..=3).for_each(|id| cluster.start_node(id));
    assert!(run(&arguments).contains_all(&["another recorder"]));
    cluster.write("first");
    cluster.wait_converged();
    let before = saved(&directory, |state| state["leader"].is_string());

    // With two nodes down, the failover lasts until one of them returns.
    let leader = (1..=3).find(|id| before["leader"] == format!("n{id}")).expect("a member should lead");
    cluster.terminate(leader % 3 + 1);
    cluster.running.remove(&leader);
    let during = saved(&directory, |state| state["leader"].is_null());
    drop(recorder);
    cluster.start_node(leader % 3 + 1);
    let recorder = start();
    let after = saved(&directory, |state| state["leader"].is_string() && state["term"] != before["term"]);
    drop(recorder);

    let restarted = run(&["replay", &directory, "--at", "0s", "-o", "json"]).json()["cluster"].take();
    for state in [&before, &during, &restarted, &after] {
        let at = state["at"].as_str().expect("the state should have a clock time");
        let shown = run(&["replay", &directory, "--at", at, "-o", "json"]).json()["cluster"].take();
        assert_eq!(shown["at"], state["at"]);
        // Several reports can arrive within the first millisecond of a run.
        assert!(shown["leader"] == state["leader"] || *state == restarted, "{shown}");
        assert_eq!(run(&["export", &directory, "--at", at.split_at(11).1, "--html", &page]).code, 0);
    }
    let missing = run(&["replay", &directory, "--at", "2020-01-01 03:12"]);
    assert!(missing.code == 64 && missing.contains_all(&["nothing was recorded"]), "{missing:?}");
}

#[test]
#[ignore = "real time"]
fn killed_dashboard_leaves_its_recording() {
    let cluster = Cluster::start();
    let file = cluster.root.path().join("night.rtd").display().to_string();
    let mut terminal = Terminal::start(120, 40, &["attach", &endpoints(&cluster), "--record", &file]);
    saved(&file, |state| state["leader"].is_string());
    let pid = Pid::from_raw(terminal.id().cast_signed()).expect("the ID should be valid");
    kill_process(pid, Signal::KILL).expect("the dashboard should be running");
    terminal.wait();
    assert_eq!(run(&["replay", &file]).code, 0);
}

#[test]
#[ignore = "real time"]
fn prometheus_output_names_causes_and_omits_unknown_values() {
    let mut cluster = Cluster::start();
    let endpoints = endpoints(&cluster);
    let check = || run(&["check", "--expect", "3", "-o", "prometheus", "--endpoints", &endpoints]);
    cluster.terminate(3);
    let expected = [
        r#"state{state="warning",TARGET} 1"#,
        r#"cause{cause="node",TARGET} 1"#,
        r#"node_problem{node="n3""#,
        "members_up{TARGET} 2",
    ];
    let mut sorted: Vec<_> = endpoints.split(',').collect();
    sorted.sort_unstable();
    let labelled = |series: &str| series.replace("TARGET", &format!(r#"context="",target="{}""#, sorted.join(",")));
    let expected = expected.map(labelled);
    until("a warning about n3", || check().contains_all(&expected.each_ref().map(String::as_str)));
    cluster.running.clear();
    let unknown = check();
    assert!(
        unknown.code == 3 && unknown.contains_all(&[&labelled(r#"state{state="unknown",TARGET} 1"#)]),
        "{unknown:?}"
    );
    assert!(!unknown.stdout.contains("members_up"));
}

#[test]
#[ignore = "needs prometheus"]
fn promtool_accepts_the_output_of_check() {
    if !require(&[Need::Program("promtool")]) {
        return;
    }
    let shell = Shell::new();
    shell.expect("raft-tui check --expect 4 --endpoints lab:3 -o prometheus > raft.prom", 1, &[]);
    shell.ok("grep -q 'cause=\"membership\"' raft.prom && promtool check metrics < raft.prom");
}
