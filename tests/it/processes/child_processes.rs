//! Tests `raft-tui --processes`, which runs each node as a child process.

use crate::support::processes::pids_matching;
use crate::support::program::{Program, run_plain};
use crate::support::wait::eventually;

#[test]
#[ignore = "real time"]
fn child_processes_support_crashes_pauses_and_network_faults() {
    let dir = tempfile::tempdir().expect("the temp dir should be created");
    let script = "\
        wait leader\n submit SET city Oslo\n crash leader\n wait leader\n read city\n restart all\n wait converged\n\
        pause n1\n wait leader\n submit SET city Rome\n unpause n1\n wait converged\n\
        partition 1,2/3,4,5\n wait leader\n submit SET city Bonn\n heal\n wait converged\n\
        isolate leader\n wait leader\n heal\n wait converged\n\
        delay n1>n2 20ms\n heal n1>n2\n slow-disk n2 5ms\n slow-disk n2 0ms\n\
        stop\n resume\n wait leader\n crash all\n wait down n3\n restart all\n wait leader\n read city\n\
        load 100/s 1s\n wait converged\n status\n";
    let (printed, status) = run_plain(&["--processes", "--pace", "real", "--nodes", "5"], script, dir.path());
    assert!(status.success(), "{printed}");
    assert!(printed.contains("= read city: Bonn"), "{printed}");
    assert!(printed.contains("n1 is frozen"), "{printed}");
}

#[test]
#[ignore = "real time"]
fn halted_child_reports_reason_and_can_restart() {
    let dir = tempfile::tempdir().expect("the temp dir should be created");
    let script = "\
        wait leader\n submit SET a 1\n wait converged\n fail-disk n2\n load 50/s 1s\n wait down n2\n restart n2\n\
        wait converged\n read a\n";
    let data = dir.path().join("data").display().to_string();
    let arguments = ["--processes", "--pace", "real", "--nodes", "3", "--data-dir", &data];
    let (printed, status) = run_plain(&arguments, script, dir.path());
    assert!(status.success(), "{printed}");
    assert!(printed.contains("n2 halted: "), "{printed}");
    // The console restarts its own child, which therefore exits instead of waiting.
    let log = std::fs::read_to_string(dir.path().join("data/n2.log")).expect("n2 should have a log");
    assert!(log.contains("the node halted") && !log.contains("is down by an injected fault"), "{log}");
}

#[test]
fn data_dir_works_alternately_in_process_and_with_child_processes() {
    let dir = tempfile::tempdir().expect("the temp dir should be created");
    let data = dir.path().join("data").display().to_string();
    let arguments = ["--pace", "real", "--nodes", "3", "--data-dir", &data];
    let with_processes: Vec<_> = ["--processes"].iter().chain(&arguments).copied().collect();
    for (arguments, script) in [
        (&arguments[..], "wait leader\nsubmit INCR n\n"),
        (&with_processes, "wait leader\nsubmit INCR n\n"),
        (&arguments, "wait leader\nsubmit INCR n\n"),
        (&with_processes, "wait leader\nread n\n"),
    ] {
        let (printed, status) = run_plain(arguments, script, dir.path());
        assert!(status.success(), "{printed}");
        if script.contains("read") {
            assert!(printed.contains("= read n: 3"), "{printed}");
        }
    }
}

#[test]
#[ignore = "real time"]
fn killing_console_stops_all_children_even_paused_ones() {
    let dir = tempfile::tempdir().expect("the temp dir should be created");
    let data = dir.path().join("data").display().to_string();
    let mut console = Program::start(&["--processes", "--pace", "real", "--nodes", "3", "--data-dir", &data]);
    console.request_ok("wait leader");
    console.request_ok("pause n2");
    // The four processes are the three nodes and the console.
    assert_eq!(pids_matching(&data).len(), 4, "{:?}", pids_matching(&data));
    console.kill();
    eventually!(pids_matching(&data).is_empty(), "still running: {:?}", pids_matching(&data));
}

#[test]
#[ignore = "real time"]
fn wait_is_refused_while_majority_is_paused() {
    let dir = tempfile::tempdir().expect("the temp dir should be created");
    let data = dir.path().join("data").display().to_string();
    let mut console = Program::start(&["--processes", "--pace", "real", "--nodes", "3", "--data-dir", &data]);
    console.request_ok("wait leader");
    console.request_ok("pause n1");
    console.request_ok("pause n2");
    for (line, expected) in [("wait leader", "thaw first"), ("wait applied n1 9", "thaw it first")] {
        let refused = console.request(&format!("{line} timeout 10m"));
        assert!(refused["kind"] == "refused" && refused.to_string().contains(expected), "{refused}");
    }
    console.request_ok("unpause all");
    console.request_ok("wait leader");
}

#[test]
#[ignore = "real time"]
fn each_child_restart_writes_separate_trace_file() {
    let dir = tempfile::tempdir().expect("the temp dir should be created");
    let trace = dir.path().join("trace");
    let name = trace.display().to_string();
    let arguments = ["--processes", "--pace", "real", "--nodes", "3", "--trace", &name];
    let script = "wait leader\n crash n2\n restart n2\n wait converged\n submit SET a 1\n";
    let (printed, status) = run_plain(&arguments, script, dir.path());
    assert!(status.success(), "{printed}");
    for (node, incarnation) in [(1, 1), (2, 1), (2, 2), (3, 1)] {
        let file = raft_tui::engine::native::trace_file(&trace, raft_tui::raft::NodeId(node), incarnation);
        let lines = std::fs::read_to_string(&file).unwrap_or_else(|error| panic!("{}: {error}", file.display()));
        // The first process of n2 may have been killed before it wrote any events.
        assert!((incarnation == 1 && node == 2) || lines.lines().count() > 1, "{}: {lines}", file.display());
        assert!(lines.lines().next().is_none_or(|line| line.starts_with('{')), "{lines}");
    }
    assert!(!trace.exists(), "only per-node trace files should exist");
}
