//! Tests how the program handles the quirks of shells, terminals, containers and editors.

use std::fs::{self, File};
use std::io::{BufRead as _, BufReader, Write as _};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use crate::support::capture;
use crate::support::command::clean_command;
use crate::support::members::{three_members, write};
use crate::support::nodes::PROGRAM;
use crate::support::processes::Nodes;
use crate::support::terminal::Terminal;
use crate::support::wait::until;

fn program(arguments: &[&str]) -> Command {
    let mut command = clean_command(PROGRAM);
    command.args(arguments).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    command
}

/// Runs a command with `input`, and returns its exit code and combined output.
fn run(mut command: Command, input: &[u8]) -> (i32, String) {
    let mut child = command.spawn().expect("the process should start");
    // Ignore write errors, because the program may exit without reading its input.
    let _ = child.stdin.take().expect("the stream should be piped").write_all(input);
    let output = child.wait_with_output().expect("the process should exit");
    let text = [output.stdout, output.stderr].concat();
    (output.status.code().unwrap_or(-1), String::from_utf8_lossy(&text).into_owned())
}

fn signal(child: &Child, signal: rustix::process::Signal) {
    rustix::process::kill_process(rustix::process::Pid::from_child(child), signal).expect("the signal should be sent");
}

#[test]
#[ignore = "real time"]
fn empty_environment_variables_are_ignored() {
    for name in ["ENDPOINTS", "CONTEXT", "TOKEN_FILE", "TLS_CA", "ACCESS", "NAME", "TIMEOUT"] {
        for value in ["", " "] {
            let mut command = program(&["status", "--endpoints", "lab:1"]);
            command.env(format!("RAFT_TUI_{name}"), value);
            let (code, printed) = run(command, b"");
            assert!(code == 0 && printed.contains("n1 leads"), "RAFT_TUI_{name}={value:?}: {code} {printed}");
        }
    }
}

#[test]
fn environment_variables_are_trimmed_and_named_in_errors() {
    let run_with = |name: &str, value: &str| {
        let mut command = program(&["status", "--endpoints", "lab:1"]);
        command.env(name, value);
        run(command, b"")
    };
    for (name, value) in [("RAFT_TUI_TIMEOUT", "50s "), ("RAFT_TUI_ACCESS", " viewer\n"), ("RAFT_TUI_NAME", " ann ")] {
        let (code, printed) = run_with(name, value);
        assert_eq!(code, 0, "{name}={value:?}: {printed}");
    }
    for (name, value, flag) in [
        ("RAFT_TUI_TIMEOUT", "soon", "--timeout"),
        ("RAFT_TUI_ACCESS", "root", "--access"),
        ("RAFT_TUI_NAME", "a\u{7}b", "--name"),
    ] {
        let (code, printed) = run_with(name, value);
        assert!(code == 64 && printed.contains(name) && !printed.contains(flag), "{name}={value:?}: {code} {printed}");
        let (code, printed) = run(program(&["status", flag, value]), b"");
        assert!(code == 64 && printed.contains(flag) && !printed.contains(name), "{flag} {value}: {code} {printed}");
    }
}

#[test]
fn data_dir_may_be_symbolic_link() {
    let root = tempfile::tempdir().expect("the temp dir should be created");
    let temp = root.path().join("folder");
    let link = root.path().join("link");
    fs::create_dir(&temp).expect("the directory should be created");
    std::os::unix::fs::symlink(&temp, &link).expect("the link should be created");
    let mut member = three_members(root.path(), &["--bootstrap"]).remove(&1).expect("the node should exist");
    member.peers.retain(|id, _| *id == 1);
    for dir in [link.clone(), link.join("")] {
        member.dir = dir;
        let running = member.start();
        write(&[member.control], "a", "1");
        running.terminate();
    }
    assert!(temp.join("fence").is_file());
    fs::rename(&temp, root.path().join("away")).expect("the rename should succeed");
    member.dir = link;
    let (code, printed) = member.run_to_exit(&[]);
    assert!(code == Some(73) && printed.contains("is a dangling symbolic link"), "{code:?} {printed}");
}

#[test]
#[ignore = "real time"]
fn whitespace_in_lists_and_byte_order_marks_are_accepted() {
    let mut nodes = Nodes::start(1, false);
    let list = format!(" {} , {},\n {}\n", nodes.address(1), nodes.address(1), nodes.address(1));
    let (code, printed) = run(program(&["status", "--endpoints", &list]), b"");
    assert_eq!(code, 0, "{printed}");
    let mut command = program(&["status"]);
    command.env("RAFT_TUI_ENDPOINTS", &list);
    assert_eq!(run(command, b"").0, 0);
    assert!(nodes.is_running(1));

    let plain = program(&["--plain", "--nodes", "1", "--memory", "--pace", "real"]);
    let (code, printed) = run(plain, "\u{feff}wait leader\nsubmit SET a 1\n".as_bytes());
    assert!(code == 0 && printed.contains("= wait leader"), "{code} {printed}");
    let line = "\u{feff}{\"op\":1,\"f\":\"set\",\"k\":\"a\",\"a\":\"1\"}\n";
    let (code, printed) = run(program(&["client", "-o", "jsonl", "--endpoints", "lab:1"]), line.as_bytes());
    assert!(code == 0 && printed.contains("\"e\":\"ok\""), "{code} {printed}");
    let (code, printed) = run(program(&["core"]), "\u{feff}{\"cmd\":\"nodes\",\"n\":1}\n".as_bytes());
    assert!(code == 0 && printed.contains("\"nodes\":[\"n1\"]"), "{code} {printed}");
    let certs = nodes.path("certs");
    let certs = certs.to_str().expect("the path should be UTF-8");
    assert_eq!(run(program(&["certs", "--out", certs, "--nodes", "1"]), b"").0, 0);
    for file in ["ca.pem", "ca.key", "n1.key"] {
        let file = Path::new(certs).join(file);
        let text = fs::read_to_string(&file).expect("the file should be readable");
        fs::write(&file, format!("\u{feff}{text}")).expect("the file should be writable");
    }
    let (code, printed) = run(program(&["certs", "--out", certs, "--renew"]), b"");
    assert_eq!(code, 0, "{printed}");
    let script = nodes.path("script");
    fs::write(&script, "\u{feff}wait leader\nstatus\n").expect("the file should be writable");
    let script = script.to_str().expect("the path should be UTF-8");
    let (code, printed) = run(program(&["ctl", "--endpoints", "lab:1", "--script", script]), b"");
    assert_eq!(code, 0, "{printed}");
}

#[test]
fn color_flag_overrides_no_color() {
    for (color, colored) in [("auto", false), ("16", true), ("256", true), ("truecolor", true)] {
        let arguments = ["--nodes", "3", "--pace", "real", "--memory", "--color", color];
        let mut terminal = Terminal::start_with_env(80, 24, &arguments, &[("NO_COLOR", "1")]);
        terminal.until_shown("LEADER");
        assert_eq!(terminal.is_colored(), colored, "--color {color}");
        terminal.press("q");
        assert!(terminal.wait().success());
    }
}

#[test]
fn empty_tmpdir_falls_back_to_tmp() {
    let here = tempfile::tempdir().expect("the temp dir should be created");
    let mut command = program(&["--plain", "--nodes", "1", "--pace", "real"]);
    command.env("TMPDIR", "").current_dir(here.path());
    let (code, printed) = run(command, b"wait leader\n");
    assert!(code == 0 && printed.contains("data in /tmp/raft-tui-"), "{code} {printed}");
}

#[test]
fn messages_are_ascii_in_c_locale() {
    let run_with_lang = |lang: &str| {
        let mut command = program(&["--plain", "--nodes", "3", "--pace", "real", "--memory"]);
        command.env("LANG", lang).env("TERM", "xterm").env_remove("LC_ALL").env_remove("LC_CTYPE");
        let (code, printed) = run(command, "wait leader\nstatus\nsubmit SET a Ä–§\nread a\n".as_bytes());
        assert_eq!(code, 0, "{printed}");
        printed
    };
    assert!(run_with_lang("en_GB.UTF-8").contains("(§5.2)"));
    let printed = run_with_lang("C");
    assert!(printed.contains("= read a: \"Ä–§\" "), "user data should be unchanged: {printed}");
    let ours = printed.lines().filter(|line| !line.contains('Ä'));
    assert_eq!(ours.filter(|line| !line.is_ascii()).collect::<Vec<_>>(), [""; 0]);
}

#[test]
fn help_is_ascii_in_c_locale() {
    for subcommand in
        ["", "attach", "node", "sim", "certs", "status", "watch", "ctl", "client", "snapshot save", "context set"]
    {
        let arguments: Vec<_> = subcommand.split(' ').filter(|word| !word.is_empty()).chain(["--help"]).collect();
        let mut command = program(&arguments);
        command.env("LANG", "C").env("TERM", "xterm").env_remove("LC_ALL").env_remove("LC_CTYPE");
        let (code, printed) = run(command, b"");
        assert!(code == 0 && printed.contains("Usage:") && printed.is_ascii(), "{subcommand}: {code} {printed}");
    }
}

/// Phrases from parser libraries that must not appear in error messages for users.
const PARSER_JARGON: [&str; 10] = [
    "parse error",
    "expected",
    "invalid type",
    "untagged",
    "unknown field",
    "unknown variant",
    "missing field",
    "sequence",
    "i128",
    "digit found",
];

#[test]
fn input_errors_appear_once_and_show_valid_syntax() {
    let temp = tempfile::tempdir().expect("the temp dir should be created");
    let file = temp.path().join("file.toml");
    let path = file.to_str().expect("the path should be UTF-8");
    let assert_error = |command: Command, expected: &str| {
        let (code, printed) = run(command, b"");
        assert!(code != 0 && printed.contains(expected), "{expected}: {code} {printed}");
        assert!(!PARSER_JARGON.iter().any(|word| printed.contains(word)), "{printed}");
        assert!(printed.matches(expected).count() == 1 && printed.matches("os error").count() <= 1, "{printed}");
    };
    for (text, expected) in [
        ("id = [1]", "id = 1"),
        ("peers = 3", "peers = \"1=127.0.0.1:7001"),
        ("peers = \"1\"", "write 1=host:port,2=host:port"),
        ("[peers]\n1 = 3", ":2: "),
        ("listen = 7001", "listen = \"127.0.0.1:7001\""),
        ("data_dir = \"x\"", "did you mean `data-dir`?"),
        ("id 3", "listen = "),
        ("id = 1\nid = 2", "set twice"),
    ] {
        fs::write(&file, text).expect("the file should be writable");
        assert_error(program(&["node", "--config", path]), expected);
    }
    for (text, expected) in [
        ("[contexts.a]\nendpoints = \"a:1\"", "endpoints = [\"10.0.0.1:7101\"]"),
        ("[contexts.a]\naccess = \"viewer\"", "endpoints = ["),
        ("[contexts.a]\nendpoints = [\"a:1\"]\naccess = \"root\"", "access = \"operator\""),
        ("[contexts.a]\ntoken-file = \"x\"", "did you mean `token_file`?"),
    ] {
        fs::write(&file, text).expect("the file should be writable");
        let mut command = program(&["status", "--context", "a"]);
        command.env("RAFT_TUI_CONFIG", path);
        assert_error(command, expected);
    }
    let cluster = ("cluster.toml", format!("format = 1\ncluster_id = \"{}\"\nnodes = 1\n", "0a".repeat(16)));
    for (files, expected) in [
        (vec![("cluster.toml", "garbage".to_owned())], "cluster.toml: line 1: this line is not valid TOML"),
        (
            vec![("cluster.toml", "format = 1\nnodes = true".to_owned())],
            "cluster.toml: line 2: `nodes` has the wrong type",
        ),
        (vec![cluster, ("ports.toml", "peer = 3".to_owned())], "ports.toml: line 1: `peer` has the wrong type"),
    ] {
        let data = tempfile::tempdir().expect("the temp dir should be created");
        for (name, text) in files {
            fs::write(data.path().join(name), text).expect("the file should be writable");
        }
        let data = data.path().to_str().expect("the path should be UTF-8");
        assert_error(program(&["--plain", "--nodes", "1", "--data-dir", data]), expected);
    }
    for (text, expected) in
        [("{\"ev\":5}", "a field is missing or has the wrong type"), ("x", "invalid JSON at column")]
    {
        fs::write(&file, text).expect("the file should be writable");
        assert_error(program(&["trace", "check", path]), expected);
    }
    assert_error(program(&["--nodes", "many"]), "--nodes 5");
    assert_error(program(&["token", "viewer", ""]), "1 to 64 letters");
    assert_error(program(&["node", "--config", "/nowhere"]), "reading /nowhere");
    assert_error(program(&["status", "--endpoints", "a:1", "--token-file", "/"]), "is not a file");
    let (_, printed) = run(program(&["core"]), b"[1]\n{\n");
    assert!(
        printed.matches("such as {").count() == 2 && !PARSER_JARGON.iter().any(|word| printed.contains(word)),
        "{printed}"
    );
}

#[test]
#[ignore = "real time"]
fn jsonl_client_fails_each_request_at_its_timeout_when_cluster_is_down() {
    let mut nodes = Nodes::start(1, false);
    let mut client = program(&["client", "--unordered", "--endpoints", &nodes.address(1)])
        .spawn()
        .expect("the process should start");
    let mut input = client.stdin.take().expect("the stream should be piped");
    let mut answers = BufReader::new(client.stdout.take().expect("the stream should be piped")).lines();
    let mut next = || answers.next().expect("the client should answer").expect("the output should be UTF-8");
    writeln!(input, "{{\"op\":1,\"f\":\"get\",\"k\":\"a\"}}").expect("stdin should be open");
    assert!(next().contains("\"e\":\"ok\""));
    nodes.kill(1);
    let started = Instant::now();
    writeln!(input, "{{\"op\":2,\"f\":\"set\",\"k\":\"a\",\"a\":\"1\",\"timeout_ms\":2600}}")
        .expect("stdin should be open");
    writeln!(input, "{{\"op\":3,\"f\":\"get\",\"k\":\"a\",\"timeout_ms\":100}}").expect("stdin should be open");
    let read = next();
    assert!(read.contains("\"op\":3") && read.contains("\"fail\""), "the read should time out first: {read}");
    let write = next();
    assert!(write.contains("\"op\":2") && write.contains("\"fail\""), "an unsent write should fail: {write}");
    assert!(started.elapsed() >= Duration::from_millis(2_600), "the write gave up early: {:?}", started.elapsed());
    drop(input);
    assert_eq!(client.wait().expect("the process should exit").code(), Some(1));
}

#[test]
fn node_survives_sighup_and_reopens_log() {
    let nodes = Nodes::start(1, false);
    let log = nodes.path("n1").join("raft-tui.log");
    let rotated = nodes.path("aside");
    fs::rename(&log, &rotated).expect("the rename should succeed");
    let command_line = nodes.path("n1").display().to_string();
    let pid = crate::support::processes::pids_matching(&command_line)[0];
    let pid = rustix::process::Pid::from_raw(pid.cast_signed()).expect("the pid should be valid");
    rustix::process::kill_process(pid, rustix::process::Signal::HUP).expect("the signal should be sent");
    until("there is a new log", || fs::metadata(&log).is_ok_and(|meta| meta.len() > 0));
    let (code, printed) = run(program(&["status", "--endpoints", &nodes.address(1)]), b"");
    assert_eq!(code, 0, "{printed}");
}

#[test]
fn program_started_with_sighup_ignored_keeps_running_after_sighup() {
    let mut command = clean_command("sh");
    let line = format!("trap '' HUP; exec '{PROGRAM}' --plain --nodes 1 --memory --pace real");
    let command = command.args(["-c", &line]).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = capture::spawn(command);
    let mut input = child.stdin.take().expect("the stream should be piped");
    let mut output = BufReader::new(child.stdout.take().expect("the stream should be piped")).lines();
    let mut answered = |line: &str| {
        writeln!(input, "{line}").expect("stdin should be open");
        output.by_ref().any(|printed| printed.is_ok_and(|printed| printed.starts_with(&format!("= {line}"))))
    };
    assert!(answered("wait leader"));
    signal(&child, rustix::process::Signal::HUP);
    assert!(answered("wait converged"));
    drop(input);
    assert!(child.wait().expect("the process should exit").success());
}

#[test]
fn failed_start_keeps_previous_trace() {
    let temp = tempfile::tempdir().expect("the temp dir should be created");
    let trace = temp.path().join("trace");
    let previous = r#"{"ev":"evidence","node":"n1"}"#;
    fs::write(&trace, previous).expect("the file should be writable");
    let taken = std::net::TcpListener::bind("127.0.0.1:0").expect("the address should be free");
    let taken = taken.local_addr().expect("the socket should be bound").to_string();
    let mut command = program(&["node", "--id", "1", "--bootstrap", "--control", "127.0.0.1:0", "--listen", &taken]);
    command.args(["--peers", &format!("1={taken}"), "--trace"]).arg(&trace);
    command.arg("--data-dir").arg(temp.path().join("n1"));
    let (code, printed) = run(command, b"");
    assert!(code == 69 && printed.contains("choose a free port with --listen"), "{code} {printed}");
    assert_eq!(printed.matches("in use").count(), 1, "the cause should appear once: {printed}");
    assert_eq!(fs::read_to_string(&trace).expect("the file should be readable"), previous);
    let mut command = program(&["--plain", "--nodes", "1", "--memory", "--pace", "real", "--trace"]);
    command.arg(&trace);
    assert_eq!(run(command, b"wait leader\n").0, 0);
    let text = fs::read_to_string(&trace).expect("the file should be readable");
    assert!(text.starts_with("{\"ev\":\"boot\"") && !text.contains("evidence"), "{text}");
}

#[test]
fn data_dir_with_only_lost_and_found_counts_as_empty() {
    let temp = tempfile::tempdir().expect("the temp dir should be created");
    fs::create_dir(temp.path().join("lost+found")).expect("the directory should be created");
    let path = temp.path().to_str().expect("the path should be UTF-8");
    let (code, printed) = run(program(&["--plain", "--nodes", "1", "--data-dir", path]), b"wait leader\n");
    assert_eq!(code, 0, "{printed}");
}

/// Creates a directory like the one that a killed cluster leaves behind, and returns its lock file.
fn leftover_cluster_dir(temporary: &Path, name: &str) -> File {
    let temp = temporary.join(name);
    fs::create_dir_all(temp.join("n1")).expect("the directory should be created");
    fs::write(temp.join("cluster.toml"), "format = 1\n").expect("the file should be writable");
    fs::write(temp.join("temporary"), name).expect("the file should be writable");
    fs::write(temp.join("n1/lock"), "").expect("the file should be writable");
    File::create(temp.join("lock")).expect("the file should be created")
}

#[test]
fn stale_temporary_cluster_dirs_are_removed_at_startup() {
    let temporary = tempfile::tempdir().expect("the temp dir should be created");
    let dead = leftover_cluster_dir(temporary.path(), "raft-tui-dead");
    drop(dead);
    let alive = leftover_cluster_dir(temporary.path(), "raft-tui-alive");
    alive.try_lock().expect("the lock should be free");
    leftover_cluster_dir(temporary.path(), "somebody-elses");
    let mut command = program(&["--plain", "--nodes", "1"]);
    command.env("TMPDIR", temporary.path());
    let mut child = command.spawn().expect("the process should start");
    until("the stale directory to be removed", || !temporary.path().join("raft-tui-dead").exists());
    drop(child.stdin.take());
    assert!(child.wait().expect("the process should exit").success());
    assert!(temporary.path().join("raft-tui-alive/cluster.toml").exists(), "a locked directory should be kept");
    assert!(temporary.path().join("somebody-elses/cluster.toml").exists());
}

#[test]
fn limited_terminals_get_ascii_or_plain_output() {
    let arguments = ["--nodes", "3", "--pace", "real", "--memory"];
    let mut old = Terminal::start_with_env(80, 24, &arguments, &[("TERM", "vt220")]);
    old.until("the dashboard", |screen| screen.contains("LEADER"));
    old.until("ASCII output", str::is_ascii);
    old.press("q");
    assert!(old.wait().success());
    let mut latin = Terminal::start_with_env(80, 24, &arguments, &[("LANG", "en_US.ISO-8859-1")]);
    latin.until("the dashboard", |screen| screen.contains("LEADER"));
    latin.until("ASCII output", str::is_ascii);
    latin.press("q");
    assert!(latin.wait().success());
    let mut dumb = Terminal::start_with_env(80, 24, &arguments, &[("TERM", "dumb")]);
    dumb.until("plain output", |screen| screen.contains("leads term 1"));
    assert!(!dumb.is_alternate_screen(), "the dashboard should not open");
    dumb.press("quit\r");
    assert!(dumb.wait().success());
}
