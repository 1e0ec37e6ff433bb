//! Tests the output and exit codes that scripts see while nodes are frozen, dead or not yet
//! started.

use std::io::{BufRead as _, BufReader, Lines, Write as _};
use std::process::{Child, ChildStdin, ChildStdout, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use crate::support::command::clean_command;
use crate::support::members::{Member, NodeProcess, node, run_subcommand, status, three_members, write};
use crate::support::nodes::PROGRAM;
use crate::support::processes::Nodes;
use crate::support::program::Program;
use crate::support::wait::{eventually, until};

/// A `raft-tui client` process, which is killed on drop.
struct Client {
    child: Child,
    input: Option<ChildStdin>,
    answers: Lines<BufReader<ChildStdout>>,
}

impl Client {
    fn start(controls: &[u16]) -> Self {
        let endpoints: Vec<_> = controls.iter().map(|port| format!("127.0.0.1:{port}")).collect();
        let mut command = clean_command(PROGRAM);
        command.args(["client", "-o", "jsonl", "--endpoints", &endpoints.join(",")]);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("the process should start");
        let answers = BufReader::new(child.stdout.take().expect("the stream should be piped")).lines();
        Self { input: child.stdin.take(), child, answers }
    }

    fn send(&mut self, line: &str) {
        writeln!(self.input.as_mut().expect("stdin should be open"), "{line}").expect("stdin should be open");
    }

    fn answer(&mut self) -> Value {
        let line = self.answers.next().expect("the client should answer").expect("the output should be UTF-8");
        serde_json::from_str(&line).unwrap_or_else(|error| panic!("{line}: {error}"))
    }

    fn ask(&mut self, line: &str) -> Value {
        self.send(line);
        self.answer()
    }

    fn end(&mut self) -> ExitStatus {
        drop(self.input.take());
        self.child.wait().expect("the process should exit")
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Starts three nodes, and returns their processes, their control ports and the leader's id.
fn start_cluster(root: &std::path::Path) -> (Vec<NodeProcess>, Vec<u16>, usize) {
    let members = three_members(root, &[]);
    let running = members.values().map(Member::start).collect();
    let controls: Vec<_> = members.values().map(|member| member.control).collect();
    write(&controls, "city", "Oslo");
    let leader = until("a leader", || {
        let status = status(&controls);
        (1..=3).find(|id| node(&status, *id)["role"] == "leader")
    });
    (running, controls, leader as usize)
}

#[test]
#[ignore = "real time"]
fn client_fails_over_from_frozen_leader() {
    let root = tempfile::tempdir().expect("the temp dir should be created");
    let (running, controls, leader) = start_cluster(root.path());
    let mut client = Client::start(&controls);
    assert_eq!(client.ask(r#"{"op":1,"f":"get","k":"city"}"#)["r"], "Oslo");
    running[leader - 1].signal(Signal::STOP);
    // The read can only succeed if the client switches to the new leader.
    let read = client.ask(r#"{"op":2,"f":"get","k":"city","timeout_ms":60000}"#);
    assert_eq!((&read["e"], &read["r"]), (&"ok".into(), &"Oslo".into()), "{read}");
    assert_ne!(read["n"], format!("n{leader}"), "{read}");
    // Before its first write, the client asks the nodes for permission to make changes. That
    // request must not wait for the frozen node.
    let write = client.ask(r#"{"op":3,"f":"set","k":"city","a":"Bergen","timeout_ms":60000}"#);
    assert_eq!(write["e"], "ok", "{write}");
    // `wait leader` must succeed promptly, without waiting for the frozen node to be declared
    // unreachable.
    let output = run_subcommand("ctl", &controls, &["wait", "leader", "--timeout", "4s"]);
    assert_eq!(output.status.code(), Some(0), "{}", String::from_utf8_lossy(&output.stdout));
    running[leader - 1].signal(Signal::CONT);
    assert!(client.end().success());
}

#[test]
#[ignore = "real time"]
fn client_fails_write_before_cluster_is_up_and_answers_pending_on_sigterm() {
    let root = tempfile::tempdir().expect("the temp dir should be created");
    let members = three_members(root.path(), &[]);
    let controls: Vec<_> = members.values().map(|member| member.control).collect();
    let mut client = Client::start(&controls);
    let early = client.ask(r#"{"op":1,"f":"set","k":"a","a":"1","timeout_ms":200}"#);
    assert_eq!((&early["op"], &early["e"]), (&1.into(), &"fail".into()), "an unsent write should fail: {early}");
    let running: Vec<_> = members.values().map(Member::start).collect();
    let late = client.ask(r#"{"op":2,"f":"set","k":"a","a":"2","timeout_ms":60000}"#);
    assert_eq!(late["e"], "ok", "{late}");
    for member in &running {
        member.signal(Signal::STOP);
    }
    client.send(r#"{"op":3,"f":"set","k":"a","a":"3","timeout_ms":60000}"#);
    // The client reads its input in order. Once it rejects this invalid line, it must have read
    // operation 3.
    let wrong = client.ask("nonsense");
    assert_eq!(wrong["line"], 4, "{wrong}");
    kill_process(Pid::from_child(&client.child), Signal::TERM).expect("the signal should be sent");
    let last = client.answer();
    assert!(last["op"] == 3 && last["e"] != "ok", "{last}");
    assert_eq!(client.end().code(), Some(1));
}

#[test]
#[ignore = "real time"]
fn read_with_via_flag_succeeds_for_each_node_when_given_all_endpoints() {
    let root = tempfile::tempdir().expect("the temp dir should be created");
    let (_running, controls, _) = start_cluster(root.path());
    for round in 0..3 {
        for via in ["n1", "n2", "n3"] {
            let output = run_subcommand("read", &controls, &["city", "--via", via]);
            let printed = String::from_utf8_lossy(&output.stderr);
            assert_eq!(output.stdout, b"Oslo\n", "{via}, round {round}: {printed}");
        }
    }
}

#[test]
#[ignore = "real time"]
fn timeout_flag_applies_to_requests_and_waits() {
    let root = tempfile::tempdir().expect("the temp dir should be created");
    let (mut running, controls, _) = start_cluster(root.path());
    running.truncate(1);
    let timed = |verb: &str, extra_args: &[&str]| {
        let started = Instant::now();
        let output = run_subcommand(verb, &controls, extra_args);
        // A wait that runs out is an answer. The survivor may have led, and taken the write.
        let codes: &[i32] = match verb {
            "ctl" => &[1],
            "submit" => &[5, 7],
            _ => &[5],
        };
        assert!(output.status.code().is_some_and(|code| codes.contains(&code)), "{verb} {extra_args:?}: {output:?}");
        let printed = [output.stdout, output.stderr].concat();
        (started.elapsed(), String::from_utf8_lossy(&printed).into_owned())
    };
    for command in [["submit", "SET a 1"], ["read", "city"]] {
        let (took, printed) = timed(command[0], &[command[1], "--timeout", "3s"]);
        assert!(took >= Duration::from_secs(3), "{command:?} gave up after {took:?}: {printed}");
    }
    let (_, printed) = timed("ctl", &["wait", "leader", "--timeout", "5s"]);
    assert!(printed.contains("not met within 5 s"), "{printed}");
    let (_, printed) = timed("ctl", &["wait", "leader", "timeout", "2s", "--timeout", "20s"]);
    assert!(printed.contains("not met within 2 s"), "the operation's timeout should override the flag: {printed}");
}

#[test]
#[ignore = "real time"]
fn attached_status_includes_acknowledged_writes() {
    let root = tempfile::tempdir().expect("the temp dir should be created");
    let (_running, controls, _) = start_cluster(root.path());
    let script = root.path().join("script");
    std::fs::write(&script, "submit SET a 1\nstatus\n".repeat(10)).expect("the file should be writable");
    let script = script.to_str().expect("the path should be UTF-8");
    let output = run_subcommand("ctl", &controls, &["--script", script, "--arm", "a test", "-o", "json"]);
    let mut newest = 0;
    let mut seen = 0;
    for line in String::from_utf8(output.stdout).expect("the output should be UTF-8").lines() {
        let answer: Value = serde_json::from_str(line).expect("the JSON should parse");
        newest = newest.max(answer["index"].as_u64().unwrap_or(0));
        if let Some(nodes) = answer["status"]["nodes"].as_array() {
            let commit = nodes.iter().filter_map(|node| node["commit"].as_u64()).max();
            assert!(commit >= Some(newest), "entry {newest} was acknowledged: {line}");
            seen += 1;
        }
    }
    assert_eq!((output.status.code(), seen), (Some(0), 10));
}

#[test]
#[ignore = "real time"]
fn ctl_fault_needs_hold_flag_or_script_and_prints_how_long_it_lasts() {
    let nodes = Nodes::start(3, true);
    let ctl = |extra_args: &[&str]| {
        let mut command = clean_command(PROGRAM);
        command.args(["ctl", "--endpoints", &nodes.address(1), "--token-file", &nodes.token("chaos")]);
        let output = command.args(["--arm", "a test", "--yes"]).args(extra_args).stdin(Stdio::null()).output();
        let output = output.expect("the command should run");
        let printed = [output.stdout, output.stderr].concat();
        (output.status.code().unwrap_or(-1), String::from_utf8_lossy(&printed).into_owned())
    };
    assert_eq!(ctl(&["wait", "leader"]).0, 0);
    for line in [
        "isolate n3",
        "partition n1,n2/n3",
        "cut n3>n2",
        "loss all 5%",
        "slow-disk n3 20ms",
        "load 10/s",
        "skew-clock n3 2",
        "fill-disk n3",
    ] {
        let (code, printed) = ctl(&[line]);
        assert!(code == 64 && printed.contains("--hold 30s"), "{line}: {code} {printed}");
    }
    assert_eq!(ctl(&["isolate n3", "--hold", "0s"]).0, 64);
    // `slow-disk n3 0ms` removes the fault only if the same session injected it. Here another
    // session did, so the command fails with a hint.
    let mut held = clean_command(PROGRAM);
    held.args(["ctl", "--endpoints", &nodes.address(1), "--token-file", &nodes.token("chaos"), "--arm", "a test"]);
    let mut held = held
        .args(["--yes", "slow-disk n3 20ms", "--hold", "60s"])
        .stdin(Stdio::null())
        .spawn()
        .expect("the process should start");
    eventually!(ctl(&["status"]).1.contains("slow-disk n3 20ms"), "the fault did not appear");
    let (code, printed) = ctl(&["slow-disk n3 0ms"]);
    assert!(code == 1 && printed.contains("use `heal` to remove it"), "{code}: {printed}");
    assert!(ctl(&["status"]).1.contains("slow-disk n3 20ms"));
    held.kill().expect("the signal should be sent");
    held.wait().expect("the process should exit");
    ctl(&["heal"]);
    let (code, printed) = ctl(&["isolate n3", "--hold", "2s"]);
    assert!(code == 0 && printed.contains("for 2 s"), "{printed}");
    let script = nodes.path("script");
    std::fs::write(&script, "isolate n3\nstatus\n").expect("the file should be writable");
    let (code, printed) = ctl(&["--script", script.to_str().expect("the path should be UTF-8")]);
    assert!(code == 0 && printed.contains("until this command exits") && !printed.contains("for 60 s"), "{printed}");
}

#[test]
#[ignore = "real time"]
fn failed_compare_and_swap_exits_with_1() {
    let run = |arguments: &[&str]| {
        let mut command = clean_command(PROGRAM);
        let output = command.args(arguments).args(["--endpoints", "lab:1"]).stdin(Stdio::null()).output();
        let output = output.expect("the command should run");
        (output.status.code(), String::from_utf8_lossy(&output.stdout).into_owned())
    };
    assert_eq!(run(&["submit", "CAS", "lock", "NONE", "me"]), (Some(0), "swapped\n".into()));
    assert_eq!(run(&["submit", "CAS", "lock", "other", "me"]).0, Some(1));
    let (code, printed) = run(&["submit", "CAS", "lock", "other", "me", "-o", "json"]);
    assert!(code == Some(1) && printed.contains("\"swapped\":false"), "{printed}");
    let (code, printed) = run(&["ctl", "submit", "CAS", "lock", "other", "me", "-o", "json"]);
    assert!(code == Some(1) && printed.contains("\"ok\":false") && printed.contains("\"swapped\":false"), "{printed}");
    let script = "submit SET s text\nsubmit INCR s\n";
    let dir = tempfile::tempdir().expect("the temp dir should be created");
    let file = dir.path().join("script");
    std::fs::write(&file, script).expect("the file should be writable");
    let (code, printed) = run(&["ctl", "--script", file.to_str().expect("the path should be UTF-8"), "-o", "jsonl"]);
    assert!(code == Some(1) && printed.contains("\"code\":\"rejected\""), "{code:?} {printed}");
}

/// Any command may be piped into a reader that exits early, such as `head -1`.
#[test]
fn list_and_show_subcommands_report_no_error_when_stdout_is_closed() {
    for line in ["theme list", "theme show nord", "drill list", "drill show quick", "scene list", "config show", "man"]
    {
        let mut command = clean_command(PROGRAM);
        let mut child = command
            .args(line.split(' '))
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("the process should start");
        drop(child.stdout.take());
        let output = child.wait_with_output().expect("the process should exit");
        let printed = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(!printed.contains("pipe") && output.status.code() != Some(74), "{line}: {printed}");
    }
}

/// Reading a missing key must fail and print nothing to standard output. Otherwise,
/// `value=$(raft-tui read key)` would mistake the message for a value.
#[test]
#[ignore = "real time"]
fn missing_key_node_or_entry_fails_with_empty_stdout() {
    let run = |arguments: &[&str]| {
        let mut command = clean_command(PROGRAM);
        let output = command.args(arguments).args(["--endpoints", "lab:1"]).stdin(Stdio::null()).output();
        let output = output.expect("the command should run");
        let text = |bytes| String::from_utf8(bytes).expect("the output should be UTF-8");
        (output.status.code(), text(output.stdout), text(output.stderr))
    };
    let missing = (Some(1), String::new(), "(no such key)\n".to_owned());
    assert_eq!(run(&["read", "nokey"]), missing);
    assert_eq!(run(&["read", "nokey", "--raw"]), missing);
    let (code, printed, _) = run(&["read", "nokey", "-o", "json"]);
    assert!(code == Some(1) && printed.contains("\"r\":null"), "{printed}");
    for topic in [&["n9"][..], &["entry", "99"]] {
        let (code, out, err) = run(&[&["why"], topic].concat());
        assert!(code == Some(1) && out.is_empty() && err.starts_with("there is no "), "{topic:?}: {out} {err}");
        let (code, out, _) = run(&[&["ctl", "why"], topic].concat());
        assert!(code == Some(1) && out.starts_with("! why "), "{topic:?}: {out}");
    }
    assert_eq!(run(&["why", "n1"]).0, Some(0));
    // `ctl` prints a transcript rather than a bare value, so a missing key is not an error.
    let (code, printed, _) = run(&["ctl", "read", "nokey"]);
    assert!(code == Some(0) && printed.starts_with("= read nokey: (no such key)"), "{printed}");
}

/// Child processes report link changes with a delay, so a healed fault may briefly appear active.
/// Commands must not fail because of that.
#[test]
#[ignore = "real time"]
fn commands_succeed_immediately_after_heal() {
    let mut console = Program::start(&["--processes", "--nodes", "3", "--pace", "real"]);
    for (fault, line) in [("isolate all", "wait leader"), ("partition n1/n2/n3", "submit SET a 1")] {
        console.request_all_ok(&["wait converged", fault]);
        until("the leader to step down", || {
            console.request_ok("status")["status"]["cluster"]["leader"].is_null().then_some(())
        });
        console.request_all_ok(&["heal", line]);
    }
    console.request_ok("quit");
}

#[test]
#[ignore = "real time"]
fn missing_token_is_reported_once_and_fails_each_client_request() {
    let nodes = Nodes::start(3, true);
    let endpoints = [1, 2, 3].map(|id| nodes.address(id)).join(",");
    let run = |arguments: &[&str], input: &str| {
        let mut command = clean_command(PROGRAM);
        command.args(arguments).args(["--endpoints", &endpoints]).stdin(Stdio::piped());
        let mut child =
            command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("the process should start");
        // Ignore write errors, because the program may exit without reading its input.
        let _ = child.stdin.take().expect("the stream should be piped").write_all(input.as_bytes());
        let output = child.wait_with_output().expect("the process should exit");
        let text = |bytes| String::from_utf8(bytes).expect("the output should be UTF-8");
        (output.status.code(), text(output.stdout), text(output.stderr))
    };
    let (code, _, printed) = run(&["status"], "");
    assert!(code == Some(77) && printed.matches("it requires a token").count() == 1, "{printed}");
    let lines = "{\"op\":1,\"f\":\"get\",\"k\":\"a\"}\n{\"op\":2,\"f\":\"set\",\"k\":\"a\",\"a\":\"1\"}\n";
    let (code, answers, printed) = run(&["client", "-o", "jsonl"], lines);
    assert!(code == Some(77) && printed.matches("it requires a token").count() == 1, "{printed}");
    assert_eq!(
        answers.lines().filter(|line| line.contains("\"fail\"") && line.contains("a token")).count(),
        2,
        "{answers}"
    );
}
