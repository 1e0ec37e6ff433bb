//! Tests the non-interactive subcommands through the real binary.

use std::fs;
use std::io::Write;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Stdio;

use crate::support::command::clean_command;
use crate::support::members::{Member, run_subcommand, three_members, write};
use crate::support::nodes::PROGRAM;
use crate::support::wait::until;

const SUBCOMMANDS: [&str; 12] =
    ["status", "watch", "check", "submit", "read", "ctl", "load", "client", "context", "completions", "man", "token"];

/// Runs the binary, and returns its exit code, standard output and standard error.
fn run(config: &Path, arguments: &[&str], input: &str) -> (i32, String, String) {
    run_with_env(config, &[], arguments, input)
}

/// Like [`run`], but sets additional environment variables.
fn run_with_env(config: &Path, environment: &[(&str, &str)], arguments: &[&str], input: &str) -> (i32, String, String) {
    let mut command = clean_command(PROGRAM);
    let mut child = command
        .args(arguments)
        .env("RAFT_TUI_CONFIG", config)
        .envs(environment.iter().copied())
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the process should start");
    // Ignore write errors, because the program may exit without reading its input.
    let _ = child.stdin.take().expect("the stream should be piped").write_all(input.as_bytes());
    let output = child.wait_with_output().expect("the process should exit");
    let text = |bytes: Vec<u8>| String::from_utf8(bytes).expect("the output should be UTF-8");
    (output.status.code().unwrap_or(-1), text(output.stdout), text(output.stderr))
}

#[test]
fn completions_and_manual_pages_name_every_subcommand() {
    let dir = tempfile::tempdir().expect("the temp dir should be created");
    let no_config = dir.path().join("none.toml");
    for shell in ["bash", "zsh", "fish", "elvish", "powershell"] {
        let (code, out, err) = run(&no_config, &["completions", shell], "");
        assert_eq!((code, err.as_str()), (0, ""), "{shell}");
        for name in SUBCOMMANDS {
            assert!(out.contains(name), "{shell} does not complete {name}");
        }
    }
    let pages = dir.path().join("man1");
    let (code, _, err) = run(&no_config, &["man", "--out", pages.to_str().expect("the path should be UTF-8")], "");
    assert_eq!((code, err.as_str()), (0, ""));
    for name in SUBCOMMANDS {
        let page = fs::read_to_string(pages.join(format!("raft-tui-{name}.1"))).expect(name);
        assert!(page.contains(".SH NAME") && page.contains(name), "{page}");
    }
    let (code, out, _) = run(&no_config, &["man"], "");
    assert_eq!(code, 0);
    assert!(SUBCOMMANDS.iter().all(|name| out.contains(name)), "{out}");
}

#[test]
fn context_commands_manage_private_file() {
    let dir = tempfile::tempdir().expect("the temp dir should be created");
    let file = dir.path().join("deep").join("contexts.toml");
    let context = |arguments: &[&str]| run(&file, &[&["context"], arguments].concat(), "");
    assert_eq!(context(&["list"]), (0, String::new(), String::new()));
    let set = ["set", "lab", "--endpoints", "lab:1", "--token-file", "/nowhere/token"];
    let warning = "raft-tui: warning: there is no file /nowhere/token\n";
    assert_eq!(context(&set), (0, "saved context lab\n".into(), warning.into()));
    assert_eq!(context(&["set", "prod", "--endpoints", "10.0.0.1:7101,10.0.0.2:7101"]).0, 0);
    assert_eq!(fs::metadata(&file).expect("the path should exist").permissions().mode() & 0o777, 0o600);
    assert_eq!(
        fs::read_dir(file.parent().expect("the path should have a parent"))
            .expect("the directory should be readable")
            .count(),
        1,
        "no temporary file should remain"
    );
    assert_eq!(context(&["list"]).1, "* lab   lab:1\n  prod  10.0.0.1:7101,10.0.0.2:7101\n");
    assert!(context(&["show"]).1.contains("token file  /nowhere/token\n"));
    assert_eq!(context(&["use", "prod"]).0, 0);
    assert!(context(&["list"]).1.contains("* prod"));
    let (code, _, err) = context(&["use", "prdo"]);
    assert_eq!(code, 64);
    assert!(err.contains("there is no context `prdo`") && err.contains("choose from lab, prod"), "{err}");
    assert_eq!(run(&file, &["--version"], "").0, 0);
    // The `--context` flag overrides the current context.
    let (code, out, err) = run(&file, &["ctl", "wait", "leader", "--context", "lab"], "");
    assert_eq!((code, out.as_str()), (0, "= wait leader: n1 leads term 1\n"), "{err}");
    assert_eq!(context(&["delete", "prod"]).0, 0);
    let (code, _, err) = run(&file, &["status"], "");
    assert_eq!(code, 64, "{err}");
    assert!(err.contains("--endpoints HOST:PORT"), "{err}");
}

#[test]
fn flags_override_environment_which_overrides_current_context() {
    let dir = tempfile::tempdir().expect("the temp dir should be created");
    let file = dir.path().join("contexts.toml");
    let closed_port = "127.0.0.1:1";
    for (name, endpoints) in [("gone", closed_port), ("lab", "lab:1")] {
        assert_eq!(run(&file, &["context", "set", name, "--endpoints", endpoints], "").0, 0);
    }
    let wait = |timeout: &str, environment: &[(&str, &str)], flags: &[&str]| {
        run_with_env(&file, environment, &[&["ctl", "wait", "leader", "--timeout", timeout], flags].concat(), "")
    };
    let reached = |environment: &[(&str, &str)], flags: &[&str]| wait("50s", environment, flags).0 == 0;
    let missed = |environment: &[(&str, &str)], flags: &[&str]| {
        let (code, _, err) = wait("200ms", environment, flags);
        code == 5 && err.contains(closed_port)
    };
    assert!(missed(&[], &[]), "the current context should be the default");
    assert!(reached(&[("RAFT_TUI_CONTEXT", "lab")], &[]));
    assert!(reached(&[("RAFT_TUI_ENDPOINTS", "lab:1")], &[]));
    assert!(missed(&[("RAFT_TUI_ENDPOINTS", ""), ("RAFT_TUI_CONTEXT", "")], &[]), "empty variables should be ignored");
    assert!(reached(&[("RAFT_TUI_ENDPOINTS", closed_port)], &["--context", "lab"]), "the flag should take precedence");
    assert!(reached(&[("RAFT_TUI_CONTEXT", "gone")], &["--endpoints", "lab:1"]), "the flag should take precedence");
    assert!(missed(&[("RAFT_TUI_CONTEXT", "lab")], &["--endpoints", closed_port]), "the flag should take precedence");
    // The other connection settings can also come from the environment.
    let with_variable = |name: &str, value: &str| wait("200ms", &[(name, value)], &[]);
    let (code, _, err) = with_variable("RAFT_TUI_TLS_CA", "/nowhere/ca.pem");
    assert!(code != 5 && err.contains("/nowhere/ca.pem"), "{code} {err}");
    let (code, _, err) = with_variable("RAFT_TUI_TOKEN_FILE", "/nowhere/token");
    assert!(code == 78 && err.contains("/nowhere/token"), "{code} {err}");
    let (code, _, err) = run_with_env(&file, &[("RAFT_TUI_TIMEOUT", "soon")], &["status"], "");
    assert!(code == 64 && err.contains("RAFT_TUI_TIMEOUT"), "{code} {err}");
    let (code, _, err) = run_with_env(&file, &[("RAFT_TUI_ACCESS", "viewer")], &["submit", "SET a b"], "");
    assert!(code == 77 && err.contains("limits it to viewer"), "{code} {err}");
    assert_eq!(run(&file, &["context", "set", "gone", "--access", "viewer", "--name", "ann"], "").0, 0);
    assert!(run(&file, &["context", "show", "gone"], "").1.contains("access      viewer\nas          ann\n"));
    let (code, _, err) = run(&file, &["submit", "SET a b"], "");
    assert!(code == 77 && err.contains("context gone"), "{code} {err}");
}

#[test]
fn generated_token_authenticates_and_its_file_must_be_private() {
    let root = tempfile::tempdir().expect("the temp dir should be created");
    let no_config = root.path().join("none.toml");
    let file = root.path().join("token");
    let path = file.to_str().expect("the path should be UTF-8");
    let add_token = |access: &str, name: &str| run(&no_config, &["token", access, name, "--file", path], "");
    assert_eq!(add_token("operator", "ann"), (0, format!("added operator ann to {path}\n"), String::new()));
    assert_eq!(add_token("viewer", "probe").0, 0);
    let text = fs::read_to_string(&file).expect("the file should be readable");
    let lines: Vec<Vec<&str>> = text.lines().map(|line| line.split(' ').collect()).collect();
    assert_eq!([&lines[0][..2], &lines[1][..2]], [["operator", "ann"], ["viewer", "probe"]], "{lines:?}");
    assert_ne!(lines[0][2], lines[1][2]);
    assert_eq!(fs::metadata(&file).expect("the path should exist").permissions().mode() & 0o777, 0o600);
    let (code, _, err) = add_token("chaos", "ann");
    assert!(code != 0 && err.contains("already has a token for ann") && !err.contains(lines[0][2]), "{code} {err}");
    // Without `--file`, the token is printed in the format of a token file.
    let (code, out, err) = run(&no_config, &["token", "chaos", "cora"], "");
    assert!(code == 0 && err.is_empty() && out.starts_with("chaos cora ") && out.len() == 76, "{code} {out} {err}");
    for bad in [["token", "root", "ann"], ["token", "viewer", "a b"]] {
        assert_eq!(run(&no_config, &bad, "").0, 64, "{bad:?}");
    }
    fs::write(&file, text.trim_end()).expect("the file should be writable");
    assert_eq!(add_token("viewer", "eve").0, 0);
    assert_eq!(
        fs::read_to_string(&file).expect("the file should be readable").lines().count(),
        3,
        "a missing newline should be added"
    );
    let members = three_members(root.path(), &["--token-file", path]);
    let _running: Vec<_> = members.values().map(Member::start).collect();
    let controls: Vec<_> = members.values().map(|member| member.control).collect();
    until("ann may write", || {
        let output = run_subcommand("submit", &controls, &["SET a b", "--token-file", path]);
        output.status.success().then_some(())
    });
    assert_ne!(run_subcommand("submit", &controls, &["SET a b"]).status.code(), Some(0), "a token should be required");
    // A token file that other users can read is refused.
    fs::set_permissions(&file, fs::Permissions::from_mode(0o644)).expect("the permissions should be set");
    let (code, _, err) = add_token("viewer", "late");
    assert!(code == 77 && err.contains("chmod 600"), "{code} {err}");
    let link = root.path().join("link");
    std::os::unix::fs::symlink(root.path().join("elsewhere"), &link).expect("the link should be created");
    let add_through_link = || {
        run(&no_config, &["token", "viewer", "late", "--file", link.to_str().expect("the path should be UTF-8")], "")
    };
    let (code, _, err) = add_through_link();
    assert!(code == 77 && err.contains("symbolic link"), "{code} {err}");
    assert!(!root.path().join("elsewhere").exists());
    // A symbolic link to an existing file is allowed, because secrets are often mounted that way.
    // The permissions of the link's target are checked.
    fs::remove_file(&link).expect("the file should be removed");
    std::os::unix::fs::symlink(&file, &link).expect("the link should be created");
    let (code, _, err) = add_through_link();
    assert!(code == 77 && err.contains("chmod 600"), "{code} {err}");
    fs::set_permissions(&file, fs::Permissions::from_mode(0o600)).expect("the permissions should be set");
    assert_eq!(add_through_link().0, 0);
}

#[test]
fn unknown_context_key_is_reported_with_file_and_line() {
    let dir = tempfile::tempdir().expect("the temp dir should be created");
    let file = dir.path().join("contexts.toml");
    fs::write(&file, "current = \"a\"\n\n[contexts.a]\nendpoints = [\"lab:1\"]\ntoken = \"secret\"\n")
        .expect("the file should be writable");
    let (code, _, err) = run(&file, &["status"], "");
    assert_eq!(code, 78, "{err}");
    assert!(err.contains("contexts.toml, line 5: ") && err.contains("token"), "{err}");
}

#[test]
fn exit_codes_distinguish_usage_errors_refusals_and_failures() {
    let dir = tempfile::tempdir().expect("the temp dir should be created");
    let no_config = dir.path().join("none.toml");
    let code = |arguments: &[&str]| run(&no_config, arguments, "").0;
    assert_eq!(code(&["status", "--endpoints", "nonsense"]), 64);
    assert_eq!(code(&["submit", "--endpoints", "lab:1", "FROB a"]), 64);
    assert_eq!(code(&["ctl", "--endpoints", "lab:1", "crash", "n1"]), 77);
    assert_eq!(code(&["ctl", "--endpoints", "lab:1", "crash", "n1", "--yes"]), 0);
    assert_eq!(code(&["ctl", "--endpoints", "lab:1", "crash", "n7", "--yes"]), 1);
    assert_eq!(code(&["check", "--endpoints", "lab:1", "--expect", "0"]), 3, "usage errors should be UNKNOWN");
    assert_eq!(code(&["check", "--endpoints", "lab:1", "--expect", "0", "--sysexits"]), 64);
    let (code, out, _) = run(&no_config, &["check", "--endpoints", "lab:3", "--expect", "3"], "");
    // Accept both CRITICAL and OK, because `check` may run before or after the first election.
    assert!((code == 2 && out.starts_with("CRITICAL - ")) || (code == 0 && out.starts_with("OK - ")), "{out}");
    let (code, out, err) =
        run(&no_config, &["ctl", "--endpoints", "lab:3", "--script", "-"], "wait leader\nsubmit SET a b\nread a\n");
    assert_eq!((code, err.as_str()), (0, ""), "{out}");
    assert!(out.contains("= read a: b "), "{out}");
}

#[test]
fn watch_exits_silently_when_stdout_closes() {
    let mut child = clean_command(PROGRAM)
        .args(["watch", "-o", "jsonl", "--endpoints", "lab:3"])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the process should start");
    // Close the pipe, so that all further output fails.
    drop(child.stdout.take());
    let output = child.wait_with_output().expect("the process should exit");
    assert_eq!((output.status.code(), String::from_utf8_lossy(&output.stderr).as_ref()), (Some(0), ""));
}

#[test]
fn interrupted_load_prints_summary() {
    use std::io::{BufRead as _, BufReader};
    let dir = tempfile::tempdir().expect("the temp dir should be created");
    let history = dir.path().join("history.jsonl");
    let mut child = clean_command(PROGRAM)
        .args(["load", "--endpoints", "lab:1", "--duration", "10m", "--rate", "200/s", "--history"])
        .arg(&history)
        .stdout(Stdio::piped())
        .spawn()
        .expect("the process should start");
    // The workload has started once the history file is not empty.
    let started = (0..3_000).any(|_| {
        std::thread::sleep(std::time::Duration::from_millis(10));
        fs::metadata(&history).is_ok_and(|file| file.len() > 0)
    });
    let id = rustix::process::Pid::from_child(&child);
    rustix::process::kill_process(id, rustix::process::Signal::INT).expect("the signal should be sent");
    let mut first = String::new();
    BufReader::new(child.stdout.take().expect("the stream should be piped"))
        .read_line(&mut first)
        .expect("the output should be readable");
    assert_eq!(child.wait().expect("the process should exit").code(), Some(0));
    assert!(started && first.contains("s, interrupted: "), "{first}");
}

#[test]
#[ignore = "real time"]
fn node_without_quorum_serves_only_local_reads() {
    let root = tempfile::tempdir().expect("the temp dir should be created");
    let members = three_members(root.path(), &[]);
    let mut running: Vec<_> = members.values().map(Member::start).collect();
    let controls: Vec<_> = members.values().map(|member| member.control).collect();
    write(&controls, "city", "Oslo");
    let local = ["city", "--level", "local", "--via", "n1", "--raw"];
    until("n1 has applied it", || (run_subcommand("read", &controls, &local).stdout == b"Oslo").then_some(()));
    running.truncate(1);
    let output = run_subcommand("read", &controls, &local);
    assert_eq!((output.status.code(), output.stdout.as_slice()), (Some(0), &b"Oslo"[..]));
    for level in ["linearizable", "lease"] {
        let output = run_subcommand("read", &controls, &["city", "--timeout", "1s", "--level", level]);
        assert_ne!(output.status.code(), Some(0), "{level}");
    }
}
