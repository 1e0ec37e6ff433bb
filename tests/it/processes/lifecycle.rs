//! Tests how the program starts and exits.

use std::io::{BufRead, BufReader, Read, Write};
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};

use crate::support::command::{clean_command, stop_ignoring_hangup};
use crate::support::nodes::PROGRAM;
use crate::support::wait::until;

fn raft_tui(arguments: &[&str]) -> Command {
    let mut command = clean_command(PROGRAM);
    command.args(arguments).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    command
}

/// Runs the binary with `input`, and returns its exit code, standard output and standard error.
fn run(arguments: &[&str], input: &str) -> (i32, String, String) {
    let mut child = raft_tui(arguments).spawn().expect("the process should start");
    // Ignore write errors, because the program may exit without reading its input.
    let _ = child.stdin.take().expect("the stream should be piped").write_all(input.as_bytes());
    decode_output(&child.wait_with_output().expect("the process should exit"))
}

fn decode_output(output: &Output) -> (i32, String, String) {
    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).expect("the output should be UTF-8");
    (output.status.code().unwrap_or(-1), text(&output.stdout), text(&output.stderr))
}

fn path(path: &Path) -> &str {
    path.to_str().expect("the path should be UTF-8")
}

/// Starts the binary and waits for its banner. Returns the process and the rest of its output.
fn start(arguments: &[&str]) -> (Child, BufReader<std::process::ChildStdout>) {
    let mut child = raft_tui(arguments).spawn().expect("the process should start");
    let mut output = BufReader::new(child.stdout.take().expect("the stream should be piped"));
    let mut first = String::new();
    output.read_line(&mut first).expect("the output should be readable");
    assert!(first.starts_with("raft-tui "), "{first}");
    (child, output)
}

#[test]
fn help_succeeds_and_invalid_flags_exit_with_64() {
    let (code, out, err) = run(&["--help"], "");
    assert_eq!((code, err.as_str()), (0, ""));
    assert!(out.contains("--data-dir"), "{out}");
    assert_eq!(run(&["--version"], "").0, 0);
    for (arguments, expected) in [
        (&["--nodes", "0"][..], "1..=25"),
        (&["--nodes", "26"], "1..=25"),
        (&["--pace", "fast"], "not a pace"),
        (&["--log-level", "loud"], "`loud` is not a log level"),
        (&["--frobnicate"], "--frobnicate"),
        (&["--memory", "--data-dir", "x"], "cannot be used with"),
        (&["--color", "17"], "truecolor"),
        (&["--snapshot-entries", "0"], "0"),
    ] {
        let (code, out, err) = run(arguments, "");
        assert_eq!((code, out.as_str()), (64, ""), "{arguments:?}: {err}");
        assert!(err.contains(expected), "{arguments:?}: {err}");
    }
}

#[test]
fn program_exits_with_0_at_end_of_input_and_creates_requested_log_file() {
    let dir = tempfile::tempdir().expect("the temp dir should be created");
    let log = dir.path().join("a.log");
    let arguments =
        ["--plain", "--nodes", "1", "--memory", "--pace", "real", "--log-file", path(&log), "--log-level", "debug"];
    let (code, out, err) = run(&arguments, "wait leader\nsubmit SET a 1\nread a\n");
    assert_eq!((code, err.as_str()), (0, ""), "{out}");
    assert!(out.contains("\n= wait leader: n1 leads"), "{out}");
    assert!(out.contains("\n= read a: 1 (read from n1"), "{out}");
    assert!(!out.contains('\u{1b}'), "{out}");
    assert!(log.exists());
}

#[test]
fn temporary_files_are_removed_except_log_after_failure() {
    let dir = tempfile::tempdir().expect("the temp dir should be created");
    let leftovers = |input: &str| {
        let mut child = raft_tui(&["--nodes", "1", "--pace", "real"])
            .env("TMPDIR", dir.path())
            .spawn()
            .expect("the process should start");
        child
            .stdin
            .take()
            .expect("the stream should be piped")
            .write_all(input.as_bytes())
            .expect("stdin should be open");
        let (code, ..) = decode_output(&child.wait_with_output().expect("the process should exit"));
        let files = std::fs::read_dir(dir.path()).expect("the directory should be readable").flatten();
        (code, files.map(|file| file.file_name().to_string_lossy().into_owned()).collect::<Vec<_>>())
    };
    assert_eq!(leftovers("wait leader\nsubmit SET a 1\n"), (0, vec![]));
    let (code, files) = leftovers("wait leader\nfrobnicate\n");
    assert_eq!((code, files.len()), (1, 1), "{files:?}");
    assert!(files[0].starts_with("raft-tui-"), "{files:?}");
    assert!(Path::new(&files[0]).extension().is_some_and(|extension| extension == "log"), "{files:?}");
}

#[test]
fn cluster_is_shown_without_a_terminal_or_input() {
    let (code, out, err) = run(&["--nodes", "5", "--memory"], "");
    assert!(code == 0 && err.contains("not a terminal") && err.contains("standard input"), "{err}");
    let table = out.lines().skip_while(|line| !line.starts_with("= NODE"));
    let rows: Vec<Vec<_>> = table.take(6).map(|line| line.split_whitespace().skip(2).collect()).collect();
    assert_eq!(rows[0], ["ROLE", "TERM", "LENGTH", "LAST", "COMMIT", "APPLIED", "LAG", "SENT", "RECEIVED"]);
    assert_eq!(rows.iter().filter(|row| row[0] == "leader").count(), 1, "{out}");
    for row in &rows[1..6] {
        assert!([1, 2, 4, 5, 7, 8].iter().all(|column| row[*column].parse::<u64>().unwrap() > 0), "{out}");
    }
    let (code, out, err) = run(&["--plain", "--memory"], "");
    assert!(code == 0 && err.is_empty() && !out.contains("NODE"), "{out}");
}

#[test]
fn first_status_waits_for_a_leader_and_short_forms_work() {
    let (code, out, _) = run(&["--plain", "--nodes", "3", "--memory"], "status\nset b 2\nget b\nq\nnonsense\n");
    assert!(code == 0 && out.contains("\n= status: n") && out.contains("SYNC99"), "{out}");
    assert!(!out.contains("UNKNOWN") && !out.contains("status: no") && out.contains("\n= get b: 2 "), "{out}");
}

#[test]
fn data_dir_persists_and_refuses_different_node_count() {
    let dir = tempfile::tempdir().expect("the temp dir should be created");
    let data = dir.path().join("demo");
    let arguments_for =
        |nodes: &'static str| ["--plain", "--pace", "real", "--nodes", nodes, "--data-dir", path(&data)];
    let (code, out, err) = run(&arguments_for("3"), "wait leader\nsubmit SET a 1\n");
    assert_eq!((code, err.as_str()), (0, ""), "{out}");
    assert!(data.join("raft-tui.log").exists());
    let (code, out, err) = run(&arguments_for("3"), "wait leader\nread a\n");
    assert_eq!((code, err.as_str()), (0, ""), "{out}");
    assert!(out.contains("\n= read a: 1 ("), "{out}");
    let (code, _, err) = run(&arguments_for("5"), "");
    assert_eq!(code, 78, "{err}");
    assert!(err.contains("--nodes 3"), "{err}");
}

#[test]
fn unrelated_or_locked_data_dir_is_refused() {
    let dir = tempfile::tempdir().expect("the temp dir should be created");
    std::fs::write(dir.path().join("letter.txt"), "dear").expect("the file should be writable");
    let (code, _, err) = run(&["--data-dir", path(dir.path())], "");
    assert_eq!(code, 76, "{err}");
    assert!(err.starts_with("raft-tui: "), "{err}");
    let leftovers: Vec<_> = std::fs::read_dir(dir.path())
        .expect("the directory should be readable")
        .flatten()
        .map(|file| file.file_name())
        .collect();
    assert_eq!(leftovers, ["letter.txt"]);

    let data = dir.path().join("demo");
    let arguments = ["--nodes", "1", "--data-dir", path(&data)];
    let (mut child, _output) = start(&arguments);
    let (code, _, err) = run(&arguments, "");
    assert_eq!(code, 73, "{err}");
    drop(child.stdin.take());
    assert!(child.wait().expect("the process should exit").success());
}

#[test]
fn termination_signals_cause_clean_exit() {
    stop_ignoring_hangup();
    for signal in [rustix::process::Signal::INT, rustix::process::Signal::TERM, rustix::process::Signal::HUP] {
        let (mut child, mut output) = start(&["--nodes", "3", "--memory"]);
        rustix::process::kill_process(rustix::process::Pid::from_child(&child), signal)
            .expect("the signal should be sent");
        let status = until("the program to exit", || child.try_wait().unwrap());
        assert_eq!(status.code(), Some(0), "{signal:?}");
        let mut rest = String::new();
        output.read_to_string(&mut rest).expect("the output should be readable");
        assert!(!rest.contains('\u{1b}'), "{rest}");
    }
}

#[test]
fn closed_stdout_stops_program_without_error_message() {
    let (mut child, output) = start(&["--plain", "--nodes", "3", "--memory", "--pace", "real"]);
    drop(output);
    let mut input = child.stdin.take().expect("the stream should be piped");
    // Ignore write errors, because the program may exit without reading its input.
    let _ = input.write_all(b"wait leader\nstatus\nstatus\n");
    let status = child.wait().expect("the process should exit");
    let mut err = String::new();
    child
        .stderr
        .take()
        .expect("the stream should be piped")
        .read_to_string(&mut err)
        .expect("the output should be readable");
    assert_eq!(err, "");
    // The code is 7 if a command was interrupted, and 74 if none was running.
    assert!(matches!(status.code(), Some(7 | 74)), "{status:?}");
}
