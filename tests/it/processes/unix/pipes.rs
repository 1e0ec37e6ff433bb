//! Tests that closing a command's output early changes neither its effects nor its exit code.

use std::io::{BufRead as _, BufReader};
use std::process::Stdio;

use super::with_recording;
use crate::support::command::ChildGuard;
use crate::support::shell::Shell;
use crate::support::wait::until;

const BROKEN_DRILL: &str = "[drill]\nname = \"x\"\nhypothesis = \"y\"\n[[step]]\nfault = \"crash follower\"\nttl = \"1s\"\nexpect = [\"leaders == 0\"]\n";

#[test]
#[ignore = "real time"]
fn closed_stdout_preserves_exit_code_and_output_files() {
    let shell = with_recording();
    shell.write("broken.toml", BROKEN_DRILL);
    shell.write("script", "submit SET a 1\nsubmit SET a 2\nsubmit CAS a 1 3\n");
    let table = [
        ("drill run broken.toml --simulated -n 3 --report out", 1, "out/junit.xml"),
        ("drill check broken.toml <(sed 's/== 0/== 2/' broken.toml)", 78, ""),
        ("check --expect 3 --endpoints lab:1", 1, ""),
        ("ctl --script script --endpoints lab:1", 1, ""),
        ("submit CAS a 1 2 --endpoints lab:1", 1, ""),
        ("read missing -o json --endpoints lab:1", 1, ""),
        ("why n9 -o json --endpoints lab:1", 1, ""),
        ("trace check script", 65, ""),
        ("context show", 1, ""),
        ("export run.rtd --md a.md --svg a.svg", 0, "a.svg"),
        ("sim --events 100 --trace --history history", 0, "history"),
        ("snapshot save backup --endpoints lab:1", 0, "backup"),
        ("snapshot save - --endpoints lab:1", 74, ""),
        ("core < script", 74, ""),
        ("client --endpoints lab:1 < script", 74, ""),
        ("status --endpoints lab:1", 0, ""),
        ("replay run.rtd", 0, ""),
        ("drill list", 0, ""),
        ("man", 0, ""),
    ];
    for (command, code, file) in table {
        let (_, closed) = std::io::pipe().expect("the pipe should be created");
        let status =
            shell.command(&format!("raft-tui {command} 2>&1")).stdout(closed).status().expect("the command should run");
        assert_eq!((status.code(), shell.path(file).exists()), (Some(code), true), "{command}");
    }
}

#[test]
#[cfg(target_os = "linux")]
fn full_stdout_fails_after_output_files_are_written() {
    let shell = with_recording();
    shell.expect("raft-tui export run.rtd --md a.md --svg a.svg > /dev/full", 75, &["standard output"]);
    assert!(shell.read("a.svg").ends_with("</svg>\n"));
}

#[test]
fn idle_streaming_command_exits_when_reader_closes() {
    let shell = Shell::new();
    shell.write("notes", "a note\n");
    let table = [("watch --endpoints lab:1", 0), ("scene notes notes", 0), ("--plain --memory -n 1 --pace real", 74)];
    for (command, code) in table {
        let spawned =
            shell.command(&format!("exec raft-tui {command}")).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        let mut child = ChildGuard(spawned.expect("the process should start"));
        assert!(BufReader::new(child.0.stdout.take().expect("the stream should be piped")).lines().next().is_some());
        assert_eq!(
            until(command, || child.0.try_wait().expect("the process status should be available")).code(),
            Some(code),
            "{command}"
        );
    }
}

#[test]
#[ignore = "real time"]
fn messages_are_ascii_without_a_utf8_locale() {
    let shell = with_recording();
    for command in [
        "scene list",
        "drill list",
        "theme list",
        "replay run.rtd",
        "status --endpoints lab:1",
        "why --endpoints lab:1",
        "ctl status --endpoints lab:1",
        "ctl crash n1 --dry-run --endpoints lab:3",
        "drill run kill-leader --simulated -n 3",
        "node --help",
        "--plain --memory -n 1 --pace real <<< $'help\\nwait leader\\nwhy n1\\ncrash n1\\nstatus'",
    ] {
        let text = shell.expect(&format!("LC_ALL=C raft-tui {command}"), 0, &[]).text;
        assert_eq!(text.split(' ').find(|word| !word.is_ascii()), None, "{command}");
    }
}
