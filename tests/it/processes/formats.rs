//! Tests the machine-readable output of `raft-tui core` and `--trace` through the real binary.

use std::fs;
use std::io::Write;
use std::path::Path;
use std::process::Stdio;

use serde_json::Value;

use crate::support::command::clean_command;
use crate::support::nodes::PROGRAM;
use crate::support::program::Program;
use crate::support::trace_checker::Checker;

/// Runs `raft-tui core`, and returns its exit code, standard output and standard error.
fn core(commands: &[u8]) -> (Option<i32>, String, String) {
    let mut child = clean_command(PROGRAM)
        .arg("core")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the process should start");
    let mut input = child.stdin.take().expect("the stream should be piped");
    let commands = commands.to_vec();
    // Write on another thread, because the output pipe fills up before all commands are written.
    let writer = std::thread::spawn(move || input.write_all(&commands));
    let output = child.wait_with_output().expect("the process should exit");
    writer.join().expect("the thread should not panic").expect("stdin should be open");
    let text = |bytes: Vec<u8>| String::from_utf8(bytes).expect("the output should be UTF-8");
    (output.status.code(), text(output.stdout), text(output.stderr))
}

#[test]
fn core_answers_match_golden_files() {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/core");
    for (name, exit) in [("figure_7", 0), ("figure_8", 0), ("leader_change", 0), ("snapshot", 0), ("errors", 1)] {
        let commands = fs::read(dir.join(format!("{name}.jsonl"))).expect("the file should be readable");
        let answers =
            fs::read_to_string(dir.join(format!("{name}.answers.jsonl"))).expect("the file should be readable");
        assert_eq!(core(&commands), (Some(exit), answers, String::new()), "{name}");
    }
}

#[test]
fn core_subcommand_reports_non_utf8_and_oversized_lines_and_continues() {
    let mut commands = b"{\"cmd\":\"nodes\",\"n\":1}\n\xff\xfe\n".to_vec();
    commands.extend(std::iter::repeat_n(b'x', 3 << 20));
    commands.extend_from_slice(b"\n\n# nothing\n{\"cmd\":\"dump\",\"fields\":\"id\"}");
    let (exit, answers, err) = core(&commands);
    let answers: Vec<_> = answers.lines().collect();
    assert_eq!((exit, answers.len(), err.as_str()), (Some(1), 4, ""), "{answers:#?}");
    assert!(answers[1].contains("not UTF-8") && answers[1].contains("\"line\":2"), "{}", answers[1]);
    assert!(answers[2].contains("larger than 1 MiB") && answers[2].contains("\"line\":3"), "{}", answers[2]);
    assert_eq!(answers[3], r#"{"cmd":"dump","nodes":[{"id":"n1"}]}"#);
}

#[test]
#[ignore = "real time"]
fn trace_with_crashes_and_partitions_satisfies_raft_invariants() {
    let dir = tempfile::tempdir().expect("the temp dir should be created");
    let trace = dir.path().join("trace.jsonl");
    let log = dir.path().join("test.log");
    let path = |path: &Path| path.to_str().expect("the path should be UTF-8").to_owned();
    let trace_path = path(&trace);
    let log = path(&log);
    let mut program = Program::start(&[
        "--nodes",
        "3",
        "--pace",
        "real",
        "--snapshot-entries",
        "20",
        "--trace",
        &trace_path,
        "--trace-messages",
        "--log-file",
        &log,
    ]);
    let mut written = 0;
    for round in 0..4 {
        let leader = program.leader();
        for _ in 0..15 {
            written += 1;
            program.request_ok(&format!("submit SET k{} {written}", written % 5));
        }
        if round == 0 {
            // The isolated leader appends an entry that it must truncate later.
            program.request_ok(&format!("isolate {leader}"));
            program.request(&format!("submit via {leader} SET lost 1"));
            program.leader();
            program.request_ok("submit SET kept 1");
            program.request_ok("heal");
        } else {
            program.request_ok(&format!("crash {leader}"));
            program.leader();
            program.request_ok("submit SET kept 2");
            program.request_ok(&format!("restart {leader}"));
        }
    }
    program.leader();
    program.request_ok("submit SET end 1");
    let status = program.finish();
    assert!(matches!(status.code(), Some(0 | 5 | 7)), "{status:?}");

    let mut checker = Checker::new(3);
    let text = fs::read_to_string(&trace).expect("the file should be readable");
    // Events of different nodes may be out of order, so a `recv` can precede its `send` in the
    // file. Collect all sent messages before checking the received ones.
    for line in text.lines() {
        checker.check_line(line);
    }
    for line in text.lines().filter(|line| line.contains(r#""ev":"recv""#)) {
        let line: Value = serde_json::from_str(line).expect("the JSON should parse");
        let mut sent = checker
            .sent
            .get(line["m"]["id"].as_str().expect("the field should be a string"))
            .cloned()
            .expect("a received message should have been sent");
        sent.as_object_mut().expect("the message should be an object").remove("cause");
        assert_eq!(sent, line["m"]);
    }
    let count = |event: &str| checker.counts.get(event).copied().unwrap_or(0);
    assert_eq!((count("boot"), count("crash"), count("stop"), count("gap")), (6, 3, 3, 0), "{:?}", checker.counts);
    assert!(count("apply") >= 3 * 60, "{:?}", checker.counts);
    for event in ["vote", "leader", "append", "durable", "commit", "snapshot", "compact", "send", "recv"] {
        assert!(count(event) > 0, "{event}: {:?}", checker.counts);
    }
    assert!(checker.leaders.len() >= 4, "{:?}", checker.leaders);
    assert_trace_check_works(&trace, &text);
}

/// Asserts that `raft-tui trace check` accepts the trace. It must reject the trace once a command
/// hash is altered, and must also reject a file that is not a trace.
fn assert_trace_check_works(trace: &Path, text: &str) {
    let check = || {
        let output = clean_command(PROGRAM).args(["trace", "check"]).arg(trace).output();
        let output = output.expect("the command should run");
        (output.status.code(), String::from_utf8(output.stdout).expect("the output should be UTF-8"))
    };
    let (exit, stdout) = check();
    assert!(exit == Some(0) && stdout.starts_with("every rule was kept: 3 nodes, "), "{stdout}");
    let apply =
        text.lines().rfind(|line| line.contains(r#""ev":"apply""#)).expect("the trace should have an apply event");
    let start = apply.split(r#""h":"#).next().expect("the text should not be empty");
    let wrong = format!(r#"{start}"h":"{}"}}"#, "0".repeat(32));
    fs::write(trace, text.replace(apply, &wrong)).expect("the file should be writable");
    let (exit, stdout) = check();
    assert!(exit == Some(70) && stdout.contains("state machine safety"), "{stdout}");
    fs::write(trace, "nothing of the kind\n").expect("the file should be writable");
    assert_eq!(check().0, Some(65));
}

#[test]
fn trace_reports_write_errors_and_omits_messages_by_default() {
    let dir = tempfile::tempdir().expect("the temp dir should be created");
    let run = |trace: &str| {
        let arguments = ["--nodes", "1", "--memory", "--pace", "real", "--plain", "--trace", trace];
        let mut command = clean_command(PROGRAM);
        command.args(arguments).env("TMPDIR", dir.path());
        let piped = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = piped.spawn().expect("the process should start");
        // Ignore write errors, because the program may exit without reading its input.
        let _ = child
            .stdin
            .take()
            .expect("the stream should be piped")
            .write_all(b"wait leader\nwait applied n1 1\nsubmit SET a 1\n");
        let output = child.wait_with_output().expect("the process should exit");
        (output.status.code(), String::from_utf8_lossy(&output.stderr).into_owned())
    };
    #[cfg(target_os = "linux")]
    {
        let (code, err) = run("/dev/full");
        assert_eq!(code, Some(75), "{err}");
        assert!(err.starts_with("raft-tui: writing the trace /dev/full: "), "{err}");
    }
    let (code, err) = run("/nowhere/trace.jsonl");
    assert_eq!(code, Some(74), "{err}");
    assert!(err.starts_with("raft-tui: cannot write /nowhere/trace.jsonl (--trace): "), "{err}");
    let trace = dir.path().join("trace.jsonl");
    assert_eq!(run(trace.to_str().expect("the path should be UTF-8")), (Some(0), String::new()));
    let text = fs::read_to_string(trace).expect("the file should be readable");
    let name = |line: &str| {
        let line: Value = serde_json::from_str(line).expect("the JSON should parse");
        line["ev"].as_str().expect("the field should be a string").to_owned()
    };
    let names: Vec<_> = text.lines().map(name).collect();
    // The three entries are the leader's no-op, the session registration and the client's command.
    let entries = ["append", "durable", "commit", "apply"].repeat(3);
    assert_eq!(names, [&["boot", "vote", "leader"], entries.as_slice(), &["stop"]].concat());
}
