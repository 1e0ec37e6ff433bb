//! What programs and scripts are told while nodes are frozen, gone or not there yet.

use std::io::{BufRead as _, BufReader, Lines, Write as _};
use std::process::{Child, ChildStdin, ChildStdout, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use crate::support::members::{Member, Running, ask, node, status, three, write};
use crate::support::processes::Nodes;
use crate::support::program::Program;
use crate::support::wait::{eventually, until};

/// A running `raft-tui client`. Killed when it is dropped.
struct Client {
    child: Child,
    input: Option<ChildStdin>,
    answers: Lines<BufReader<ChildStdout>>,
}

impl Client {
    fn start(controls: &[u16]) -> Self {
        let endpoints: Vec<_> = controls.iter().map(|port| format!("127.0.0.1:{port}")).collect();
        let mut command = Command::new(env!("CARGO_BIN_EXE_raft-tui"));
        command.args(["client", "--jsonl", "--endpoints", &endpoints.join(",")]);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("it starts");
        let answers = BufReader::new(child.stdout.take().expect("piped")).lines();
        Self { input: child.stdin.take(), child, answers }
    }

    fn say(&mut self, line: &str) {
        writeln!(self.input.as_mut().expect("it is open"), "{line}").expect("it reads");
    }

    fn answer(&mut self) -> Value {
        let line = self.answers.next().expect("each line is answered").expect("it is text");
        serde_json::from_str(&line).unwrap_or_else(|error| panic!("{line}: {error}"))
    }

    fn ask(&mut self, line: &str) -> Value {
        self.say(line);
        self.answer()
    }

    fn end(&mut self) -> ExitStatus {
        drop(self.input.take());
        self.child.wait().expect("it ends")
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        // It may have ended.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Three nodes with a leader: the nodes, their control ports, and who leads.
fn led(root: &std::path::Path) -> (Vec<Running>, Vec<u16>, usize) {
    let members = three(root, &[]);
    let running = members.values().map(Member::start).collect();
    let controls: Vec<_> = members.values().map(|member| member.control).collect();
    write(&controls, "city", "Oslo");
    let leader = until("somebody leads", || {
        let status = status(&controls);
        (1..=3).find(|id| node(&status, *id)["role"] == "leader")
    });
    (running, controls, leader as usize)
}

#[test]
fn a_read_leaves_a_leader_that_stands_still() {
    let root = tempfile::tempdir().expect("a folder");
    let (running, controls, leader) = led(root.path());
    let mut client = Client::start(&controls);
    assert_eq!(client.ask(r#"{"op":1,"f":"get","k":"city"}"#)["r"], "Oslo");
    running[leader - 1].signal(Signal::STOP);
    // It would be over long before this if the new leader were not asked.
    let read = client.ask(r#"{"op":2,"f":"get","k":"city","timeout_ms":60000}"#);
    assert_eq!((&read["e"], &read["r"]), (&"ok".into(), &"Oslo".into()), "{read}");
    assert_ne!(read["n"], format!("n{leader}"), "{read}");
    // Arming does not wait for it either.
    let write = client.ask(r#"{"op":3,"f":"set","k":"city","a":"Bergen","timeout_ms":60000}"#);
    assert_eq!(write["e"], "ok", "{write}");
    // Nor does a wait: this one is over before the silence of a node is believed.
    let output = ask("ctl", &controls, &["wait", "leader", "--timeout", "4s"]);
    assert_eq!(output.status.code(), Some(0), "{}", String::from_utf8_lossy(&output.stdout));
    running[leader - 1].signal(Signal::CONT);
    assert!(client.end().success());
}

#[test]
fn a_client_may_be_there_before_its_cluster_and_answers_until_it_is_ended() {
    let root = tempfile::tempdir().expect("a folder");
    let members = three(root.path(), &[]);
    let controls: Vec<_> = members.values().map(|member| member.control).collect();
    let mut client = Client::start(&controls);
    let early = client.ask(r#"{"op":1,"f":"set","k":"a","a":"1","timeout_ms":200}"#);
    assert_eq!((&early["op"], &early["e"]), (&1.into(), &"fail".into()), "nothing was sent: {early}");
    let running: Vec<_> = members.values().map(Member::start).collect();
    let late = client.ask(r#"{"op":2,"f":"set","k":"a","a":"2","timeout_ms":60000}"#);
    assert_eq!(late["e"], "ok", "{late}");
    for member in &running {
        member.signal(Signal::STOP);
    }
    client.say(r#"{"op":3,"f":"set","k":"a","a":"3","timeout_ms":60000}"#);
    // The line before is read once this one is answered.
    let wrong = client.ask("nonsense");
    assert_eq!(wrong["line"], 4, "{wrong}");
    kill_process(Pid::from_child(&client.child), Signal::TERM).expect("it runs");
    let last = client.answer();
    assert!(last["op"] == 3 && last["e"] != "ok", "{last}");
    assert_eq!(client.end().code(), Some(1));
}

#[test]
fn a_named_node_is_found_among_several_addresses() {
    let root = tempfile::tempdir().expect("a folder");
    let (_running, controls, _) = led(root.path());
    for round in 0..3 {
        for via in ["n1", "n2", "n3"] {
            let output = ask("read", &controls, &["city", "--via", via]);
            let said = String::from_utf8_lossy(&output.stderr);
            assert_eq!(output.stdout, b"Oslo\n", "{via}, round {round}: {said}");
        }
    }
}

#[test]
#[ignore = "slow"]
fn a_timeout_holds_for_answers_and_for_what_is_waited_for() {
    let root = tempfile::tempdir().expect("a folder");
    let (mut running, controls, _) = led(root.path());
    running.truncate(1);
    let timed = |verb: &str, more: &[&str]| {
        let began = Instant::now();
        let output = ask(verb, &controls, more);
        assert_eq!(output.status.code(), Some(1), "{verb} {more:?}");
        let said = [output.stdout, output.stderr].concat();
        (began.elapsed(), String::from_utf8_lossy(&said).into_owned())
    };
    for command in [["submit", "SET a 1"], ["read", "city"]] {
        let (took, said) = timed(command[0], &[command[1], "--timeout", "3s"]);
        assert!(took >= Duration::from_secs(3), "{command:?} gave up after {took:?}: {said}");
    }
    let (_, said) = timed("ctl", &["wait", "leader", "--timeout", "1s"]);
    assert!(said.contains("not met within 1 s"), "{said}");
    let (_, said) = timed("ctl", &["wait", "leader", "timeout", "2s", "--timeout", "1s"]);
    assert!(said.contains("not met within 2 s"), "what is in the line counts: {said}");
}

#[test]
fn a_status_of_an_attached_cluster_has_what_was_acknowledged_before() {
    let root = tempfile::tempdir().expect("a folder");
    let (_running, controls, _) = led(root.path());
    let script = root.path().join("script");
    std::fs::write(&script, "submit SET a 1\nstatus\n".repeat(10)).expect("written");
    let script = script.to_str().expect("text");
    let output = ask("ctl", &controls, &["--script", script, "--arm", "a test", "-o", "json"]);
    let (mut newest, mut seen) = (0, 0);
    for line in String::from_utf8(output.stdout).expect("it is text").lines() {
        let answer: Value = serde_json::from_str(line).expect("it is JSON");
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
fn what_ends_with_its_command_does_not_say_that_it_lasts() {
    let nodes = Nodes::start(3, true);
    let ctl = |more: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_raft-tui"));
        command.args(["ctl", "--endpoints", &nodes.address(1), "--token-file", &nodes.token("chaos")]);
        let output = command.args(["--arm", "a test", "--yes"]).args(more).stdin(Stdio::null()).output();
        let output = output.expect("it starts");
        let said = [output.stdout, output.stderr].concat();
        (output.status.code().unwrap_or(-1), String::from_utf8_lossy(&said).into_owned())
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
        let (code, said) = ctl(&[line]);
        assert!(code == 64 && said.contains("--hold 30s"), "{line}: {code} {said}");
    }
    assert_eq!(ctl(&["isolate n3", "--hold", "0s"]).0, 64);
    // A zero ends what the session did itself, and says so where it is somebody else's.
    let mut held = Command::new(env!("CARGO_BIN_EXE_raft-tui"));
    held.args(["ctl", "--endpoints", &nodes.address(1), "--token-file", &nodes.token("chaos"), "--arm", "a test"]);
    let mut held =
        held.args(["--yes", "slow-disk n3 20ms", "--hold", "60s"]).stdin(Stdio::null()).spawn().expect("it starts");
    eventually!(ctl(&["status"]).1.contains("slow-disk n3 20ms"), "the fault is never there");
    let (code, said) = ctl(&["slow-disk n3 0ms"]);
    assert!(code == 1 && said.contains("use `heal` to remove it"), "{code}: {said}");
    assert!(ctl(&["status"]).1.contains("slow-disk n3 20ms"));
    held.kill().expect("it runs");
    held.wait().expect("it ends");
    ctl(&["heal"]);
    let (code, said) = ctl(&["isolate n3", "--hold", "2s"]);
    assert!(code == 0 && said.contains("for 2 s"), "{said}");
    let script = nodes.path("script");
    std::fs::write(&script, "isolate n3\nstatus\n").expect("written");
    let (code, said) = ctl(&["--script", script.to_str().expect("text")]);
    assert!(code == 0 && said.contains("until this command exits") && !said.contains("for 60 s"), "{said}");
}

#[test]
fn a_swap_that_was_not_made_fails_its_script() {
    let run = |arguments: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_raft-tui"));
        let output = command.args(arguments).args(["--endpoints", "lab:1"]).stdin(Stdio::null()).output();
        let output = output.expect("it starts");
        (output.status.code(), String::from_utf8_lossy(&output.stdout).into_owned())
    };
    assert_eq!(run(&["submit", "CAS", "lock", "NONE", "me"]), (Some(0), "swapped\n".into()));
    assert_eq!(run(&["submit", "CAS", "lock", "other", "me"]).0, Some(1));
    let (code, said) = run(&["submit", "CAS", "lock", "other", "me", "-o", "json"]);
    assert!(code == Some(1) && said.contains("\"swapped\":false"), "{said}");
    let (code, said) = run(&["ctl", "submit", "CAS", "lock", "other", "me", "-o", "json"]);
    assert!(code == Some(1) && said.contains("\"ok\":false") && said.contains("\"swapped\":false"), "{said}");
    let script = "submit SET s text\nsubmit INCR s\n";
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("script");
    std::fs::write(&file, script).expect("written");
    let (code, said) = run(&["ctl", "--script", file.to_str().expect("text"), "-o", "jsonl"]);
    assert!(code == Some(1) && said.contains("\"code\":\"rejected\""), "{code:?} {said}");
}

/// `| head -1` has all that it wants, whatever is asked.
#[test]
fn a_reader_that_has_enough_is_no_error() {
    for words in ["theme list", "theme show nord", "drill list", "drill show quick", "scene list", "config show", "man"]
    {
        let mut command = Command::new(env!("CARGO_BIN_EXE_raft-tui"));
        let mut child =
            command.args(words.split(' ')).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("it starts");
        drop(child.stdout.take());
        let output = child.wait_with_output().expect("it ends");
        let said = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(!said.contains("pipe") && output.status.code() != Some(74), "{words}: {said}");
    }
}

/// What is on standard output is a value: `value=$(raft-tui read key) && …` goes on only with one.
#[test]
fn what_does_not_exist_is_no_answer() {
    let run = |arguments: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_raft-tui"));
        let output = command.args(arguments).args(["--endpoints", "lab:1"]).stdin(Stdio::null()).output();
        let output = output.expect("it starts");
        let text = |bytes| String::from_utf8(bytes).expect("it is text");
        (output.status.code(), text(output.stdout), text(output.stderr))
    };
    let missing = (Some(1), String::new(), "(no such key)\n".to_owned());
    assert_eq!(run(&["read", "nokey"]), missing);
    assert_eq!(run(&["read", "nokey", "--raw"]), missing);
    let (code, said, _) = run(&["read", "nokey", "-o", "json"]);
    assert!(code == Some(1) && said.contains("\"r\":null"), "{said}");
    for about in [&["n9"][..], &["entry", "99"]] {
        let (code, out, err) = run(&[&["why"], about].concat());
        assert!(code == Some(1) && out.is_empty() && err.starts_with("there is no "), "{about:?}: {out} {err}");
        let (code, out, _) = run(&[&["ctl", "why"], about].concat());
        assert!(code == Some(1) && out.starts_with("! why "), "{about:?}: {out}");
    }
    assert_eq!(run(&["why", "n1"]).0, Some(0));
    // An operation's line says what it is about, so it is no value.
    let (code, said, _) = run(&["ctl", "read", "nokey"]);
    assert!(code == Some(0) && said.starts_with("= read nokey: (no such key)"), "{said}");
}

/// Processes report what they do to their links a moment later.
#[test]
fn what_was_healed_is_in_nobodys_way() {
    let mut console = Program::start(&["--processes", "--nodes", "3", "--pace", "real"]);
    for (fault, line) in [("isolate all", "wait leader"), ("partition n1/n2/n3", "submit SET a 1")] {
        console.all_good(&["wait converged", fault]);
        until("nobody leads", || console.good("status")["status"]["cluster"]["leader"].is_null().then_some(()));
        console.all_good(&["heal", line]);
    }
    console.good("quit");
}

#[test]
fn who_is_not_let_in_is_told_why_once_and_a_client_for_each_line() {
    let nodes = Nodes::start(3, true);
    let endpoints = [1, 2, 3].map(|id| nodes.address(id)).join(",");
    let run = |arguments: &[&str], input: &str| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_raft-tui"));
        command.args(arguments).args(["--endpoints", &endpoints]).stdin(Stdio::piped());
        let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("it starts");
        // One that reads nothing may have ended.
        let _ = child.stdin.take().expect("piped").write_all(input.as_bytes());
        let output = child.wait_with_output().expect("it ends");
        let text = |bytes| String::from_utf8(bytes).expect("it is text");
        (output.status.code(), text(output.stdout), text(output.stderr))
    };
    let (code, _, said) = run(&["status"], "");
    assert!(code == Some(77) && said.matches("it requires a token").count() == 1, "{said}");
    let lines = "{\"op\":1,\"f\":\"get\",\"k\":\"a\"}\n{\"op\":2,\"f\":\"set\",\"k\":\"a\",\"a\":\"1\"}\n";
    let (code, answers, said) = run(&["client", "--jsonl"], lines);
    assert!(code == Some(77) && said.matches("it requires a token").count() == 1, "{said}");
    assert_eq!(
        answers.lines().filter(|line| line.contains("\"fail\"") && line.contains("a token")).count(),
        2,
        "{answers}"
    );
}
