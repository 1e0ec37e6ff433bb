//! Where the program runs: what shells, terminals, containers and editors make of its surroundings.

use std::fs::{self, File};
use std::io::{BufRead as _, BufReader, Write as _};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use crate::support::members::{three, write};
use crate::support::processes::Nodes;
use crate::support::quiet;
use crate::support::terminal::Terminal;
use crate::support::wait::until;

fn program(arguments: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_raft-tui"));
    for (name, _) in std::env::vars().filter(|(name, _)| name.starts_with("RAFT_TUI_")) {
        command.env_remove(name);
    }
    command.args(arguments).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    command
}

/// Exit code, and all that it said.
fn run(mut command: Command, input: &[u8]) -> (i32, String) {
    let mut child = command.spawn().expect("it starts");
    // One that reads nothing may have ended.
    let _ = child.stdin.take().expect("piped").write_all(input);
    let output = child.wait_with_output().expect("it ends");
    let text = [output.stdout, output.stderr].concat();
    (output.status.code().unwrap_or(-1), String::from_utf8_lossy(&text).into_owned())
}

fn signal(child: &Child, signal: rustix::process::Signal) {
    rustix::process::kill_process(rustix::process::Pid::from_child(child), signal).expect("it is ours");
}

#[test]
fn empty_variables_are_none() {
    for name in ["ENDPOINTS", "CONTEXT", "TOKEN_FILE", "TLS_CA", "ACCESS", "NAME", "TIMEOUT"] {
        for value in ["", " "] {
            let mut command = program(&["status", "--endpoints", "lab:1"]);
            command.env(format!("RAFT_TUI_{name}"), value);
            let (code, said) = run(command, b"");
            assert!(code == 0 && said.contains("n1 leads"), "RAFT_TUI_{name}={value:?}: {code} {said}");
        }
    }
}

#[test]
fn variables_may_have_blanks_and_errors_name_them() {
    let run_with = |name: &str, value: &str| {
        let mut command = program(&["status", "--endpoints", "lab:1"]);
        command.env(name, value);
        run(command, b"")
    };
    for (name, value) in [("RAFT_TUI_TIMEOUT", "50s "), ("RAFT_TUI_ACCESS", " viewer\n"), ("RAFT_TUI_NAME", " ann ")] {
        let (code, said) = run_with(name, value);
        assert_eq!(code, 0, "{name}={value:?}: {said}");
    }
    for (name, value, flag) in [
        ("RAFT_TUI_TIMEOUT", "soon", "--timeout"),
        ("RAFT_TUI_ACCESS", "root", "--access"),
        ("RAFT_TUI_NAME", "a b", "--name"),
    ] {
        let (code, said) = run_with(name, value);
        assert!(code == 64 && said.contains(name) && !said.contains(flag), "{name}={value:?}: {code} {said}");
        let (code, said) = run(program(&["status", flag, value]), b"");
        assert!(code == 64 && said.contains(flag) && !said.contains(name), "{flag} {value}: {code} {said}");
    }
}

#[test]
fn a_data_folder_may_be_a_symbolic_link() {
    let root = tempfile::tempdir().expect("a folder");
    let (folder, link) = (root.path().join("folder"), root.path().join("link"));
    fs::create_dir(&folder).expect("made");
    std::os::unix::fs::symlink(&folder, &link).expect("linked");
    let mut member = three(root.path(), &["--bootstrap"]).remove(&1).expect("the first");
    member.peers.retain(|id, _| *id == 1);
    for dir in [link.clone(), link.join("")] {
        member.dir = dir;
        let running = member.start();
        write(&[member.control], "a", "1");
        running.terminate();
    }
    assert!(folder.join("fence").is_file());
    fs::rename(&folder, root.path().join("away")).expect("renamed");
    member.dir = link;
    let (code, said) = member.end(&[]);
    assert!(code == Some(73) && said.contains("is a dangling symbolic link"), "{code:?} {said}");
}

#[test]
fn lists_may_have_blanks_and_files_a_byte_order_mark() {
    let mut nodes = Nodes::start(1, false);
    let list = format!(" {} , {},\n {}\n", nodes.address(1), nodes.address(1), nodes.address(1));
    let (code, said) = run(program(&["status", "--endpoints", &list]), b"");
    assert_eq!(code, 0, "{said}");
    let mut command = program(&["status"]);
    command.env("RAFT_TUI_ENDPOINTS", &list);
    assert_eq!(run(command, b"").0, 0);
    assert!(nodes.runs(1));

    let plain = program(&["--plain", "--nodes", "1", "--memory", "--pace", "real"]);
    let (code, said) = run(plain, "\u{feff}wait leader\nsubmit SET a 1\n".as_bytes());
    assert!(code == 0 && said.contains("= wait leader"), "{code} {said}");
    let line = "\u{feff}{\"op\":1,\"f\":\"set\",\"k\":\"a\",\"a\":\"1\"}\n";
    let (code, said) = run(program(&["client", "--jsonl", "--endpoints", "lab:1"]), line.as_bytes());
    assert!(code == 0 && said.contains("\"e\":\"ok\""), "{code} {said}");
    let (code, said) = run(program(&["core"]), "\u{feff}{\"cmd\":\"nodes\",\"n\":1}\n".as_bytes());
    assert!(code == 0 && said.contains("\"nodes\":[\"n1\"]"), "{code} {said}");
    let certs = nodes.path("certs");
    let certs = certs.to_str().expect("text");
    assert_eq!(run(program(&["certs", "--out", certs, "--nodes", "1"]), b"").0, 0);
    for file in ["ca.pem", "ca.key", "n1.key"] {
        let file = Path::new(certs).join(file);
        let text = fs::read_to_string(&file).expect("it is there");
        fs::write(&file, format!("\u{feff}{text}")).expect("written");
    }
    let (code, said) = run(program(&["certs", "--out", certs, "--renew"]), b"");
    assert_eq!(code, 0, "{said}");
    let script = nodes.path("script");
    fs::write(&script, "\u{feff}wait leader\nstatus\n").expect("written");
    let script = script.to_str().expect("text");
    let (code, said) = run(program(&["ctl", "--endpoints", "lab:1", "--script", script]), b"");
    assert_eq!(code, 0, "{said}");
}

#[test]
fn a_flag_goes_before_no_color() {
    for (color, coloured) in [("auto", false), ("16", true), ("256", true), ("truecolor", true)] {
        let arguments = ["--nodes", "3", "--pace", "real", "--memory", "--color", color];
        let mut terminal = Terminal::start_in(80, 24, &arguments, &[("NO_COLOR", "1")]);
        terminal.until_shown("LEADER");
        assert_eq!(terminal.is_coloured(), coloured, "--color {color}");
        terminal.press("q");
        assert!(terminal.end().success());
    }
}

#[test]
fn an_empty_tmpdir_is_not_the_folder_of_the_start() {
    let here = tempfile::tempdir().expect("a folder");
    let mut command = program(&["--plain", "--nodes", "1", "--pace", "real"]);
    command.env("TMPDIR", "").current_dir(here.path());
    let (code, said) = run(command, b"wait leader\n");
    assert!(code == 0 && said.contains("data in /tmp/raft-tui-"), "{code} {said}");
}

#[test]
fn sentences_are_ascii_where_the_locale_is() {
    let told = |lang: &str| {
        let mut command = program(&["--plain", "--nodes", "3", "--pace", "real", "--memory"]);
        command.env("LANG", lang).env("TERM", "xterm").env_remove("LC_ALL").env_remove("LC_CTYPE");
        let (code, said) = run(command, "wait leader\nstatus\nsubmit SET a Ä–§\nread a\n".as_bytes());
        assert_eq!(code, 0, "{said}");
        said
    };
    assert!(told("en_GB.UTF-8").contains("(§5.2)"));
    let said = told("C");
    assert!(said.contains("= read a: \"Ä–§\" "), "what was written is as it was: {said}");
    let ours = said.lines().filter(|line| !line.contains('Ä'));
    assert_eq!(ours.filter(|line| !line.is_ascii()).collect::<Vec<_>>(), [""; 0]);
}

#[test]
fn help_is_ascii_where_the_locale_is() {
    for words in
        ["", "attach", "node", "sim", "certs", "status", "watch", "ctl", "client", "snapshot save", "context set"]
    {
        let arguments: Vec<_> = words.split(' ').filter(|word| !word.is_empty()).chain(["--help"]).collect();
        let mut command = program(&arguments);
        command.env("LANG", "C").env("TERM", "xterm").env_remove("LC_ALL").env_remove("LC_CTYPE");
        let (code, said) = run(command, b"");
        assert!(code == 0 && said.contains("Usage:") && said.is_ascii(), "{words}: {code} {said}");
    }
}

/// Words of parsers, which say nothing to who writes a file.
const PARSERS: [&str; 10] = [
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
fn errors_are_said_once_and_show_the_right_form() {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("file.toml");
    let path = file.to_str().expect("text");
    let says = |command: Command, wanted: &str| {
        let (code, said) = run(command, b"");
        assert!(code != 0 && said.contains(wanted), "{wanted}: {code} {said}");
        assert!(!PARSERS.iter().any(|word| said.contains(word)), "{said}");
        assert!(said.matches(wanted).count() == 1 && said.matches("os error").count() <= 1, "{said}");
    };
    for (text, wanted) in [
        ("id = [1]", "id = 1"),
        ("peers = 3", "peers = \"1=127.0.0.1:7001"),
        ("peers = \"1\"", "write 1=host:port,2=host:port"),
        ("[peers]\n1 = 3", ":2: "),
        ("listen = 7001", "listen = \"127.0.0.1:7001\""),
        ("data_dir = \"x\"", "did you mean `data-dir`?"),
        ("id 3", "listen = "),
        ("id = 1\nid = 2", "set twice"),
    ] {
        fs::write(&file, text).expect("written");
        says(program(&["node", "--config", path]), wanted);
    }
    for (text, wanted) in [
        ("[contexts.a]\nendpoints = \"a:1\"", "endpoints = [\"10.0.0.1:7101\"]"),
        ("[contexts.a]\naccess = \"viewer\"", "endpoints = ["),
        ("[contexts.a]\nendpoints = [\"a:1\"]\naccess = \"root\"", "access = \"operator\""),
        ("[contexts.a]\ntoken-file = \"x\"", "did you mean `token_file`?"),
    ] {
        fs::write(&file, text).expect("written");
        let mut command = program(&["status", "--context", "a"]);
        command.env("RAFT_TUI_CONFIG", path);
        says(command, wanted);
    }
    let cluster = ("cluster.toml", format!("format = 1\ncluster_id = \"{}\"\nnodes = 1\n", "0a".repeat(16)));
    for (files, wanted) in [
        (vec![("cluster.toml", "garbage".to_owned())], "cluster.toml: line 1: this line is not valid TOML"),
        (
            vec![("cluster.toml", "format = 1\nnodes = true".to_owned())],
            "cluster.toml: line 2: `nodes` has the wrong type",
        ),
        (vec![cluster, ("ports.toml", "peer = 3".to_owned())], "ports.toml: line 1: `peer` has the wrong type"),
    ] {
        let data = tempfile::tempdir().expect("a folder");
        for (name, text) in files {
            fs::write(data.path().join(name), text).expect("written");
        }
        let data = data.path().to_str().expect("text");
        says(program(&["--plain", "--nodes", "1", "--data-dir", data]), wanted);
    }
    for (text, wanted) in [("{\"ev\":5}", "a field is missing or has the wrong type"), ("x", "invalid JSON at column")]
    {
        fs::write(&file, text).expect("written");
        says(program(&["trace", "check", path]), wanted);
    }
    says(program(&["--nodes", "many"]), "--nodes 5");
    says(program(&["token", "viewer", ""]), "1 to 64 letters");
    says(program(&["node", "--config", "/nowhere"]), "reading /nowhere");
    says(program(&["status", "--endpoints", "a:1", "--token-file", "/"]), "is not a file");
    let (_, said) = run(program(&["core"]), b"[1]\n{\n");
    assert!(said.matches("such as {").count() == 2 && !PARSERS.iter().any(|word| said.contains(word)), "{said}");
}

#[test]
fn a_client_answers_each_line_when_the_cluster_is_gone() {
    let mut nodes = Nodes::start(1, false);
    let mut client = program(&["client", "--jsonl", "--endpoints", &nodes.address(1)]).spawn().expect("it starts");
    let mut input = client.stdin.take().expect("piped");
    let mut answers = BufReader::new(client.stdout.take().expect("piped")).lines();
    let mut next = || answers.next().expect("each line is answered").expect("it is text");
    writeln!(input, "{{\"op\":1,\"f\":\"get\",\"k\":\"a\"}}").expect("it reads");
    assert!(next().contains("\"e\":\"ok\""));
    nodes.kill(1);
    let began = Instant::now();
    writeln!(input, "{{\"op\":2,\"f\":\"set\",\"k\":\"a\",\"a\":\"1\",\"timeout_ms\":2600}}").expect("it reads");
    writeln!(input, "{{\"op\":3,\"f\":\"get\",\"k\":\"a\",\"timeout_ms\":100}}").expect("it reads");
    let read = next();
    assert!(read.contains("\"op\":3") && read.contains("\"fail\""), "it does not wait for the other: {read}");
    let write = next();
    assert!(write.contains("\"op\":2") && write.contains("\"fail\""), "nothing was sent: {write}");
    assert!(began.elapsed() >= Duration::from_millis(2_600), "it was given more time: {:?}", began.elapsed());
    drop(input);
    assert!(client.wait().expect("it ends").success());
}

#[test]
fn a_node_outlives_its_terminal_and_opens_its_log_again() {
    let nodes = Nodes::start(1, false);
    let (log, aside) = (nodes.path("n1").join("raft-tui.log"), nodes.path("aside"));
    fs::rename(&log, &aside).expect("it has a log");
    let command_line = nodes.path("n1").display().to_string();
    let pid = crate::support::processes::with_word(&command_line)[0];
    let pid = rustix::process::Pid::from_raw(pid.cast_signed()).expect("a process");
    rustix::process::kill_process(pid, rustix::process::Signal::HUP).expect("it is ours");
    until("there is a new log", || fs::metadata(&log).is_ok_and(|meta| meta.len() > 0));
    let (code, said) = run(program(&["status", "--endpoints", &nodes.address(1)]), b"");
    assert_eq!(code, 0, "{said}");
}

#[test]
fn what_nohup_lets_a_program_ignore_stays_ignored() {
    let mut command = Command::new("sh");
    let line = format!("trap '' HUP; exec {} --plain --nodes 1 --memory --pace real", env!("CARGO_BIN_EXE_raft-tui"));
    let command = command.args(["-c", &line]).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = quiet::spawn(command);
    let mut input = child.stdin.take().expect("piped");
    let mut output = BufReader::new(child.stdout.take().expect("piped")).lines();
    let mut answered = |line: &str| {
        writeln!(input, "{line}").expect("it reads");
        output.by_ref().any(|said| said.is_ok_and(|said| said.starts_with(&format!("= {line}"))))
    };
    assert!(answered("wait leader"));
    signal(&child, rustix::process::Signal::HUP);
    assert!(answered("wait converged"));
    drop(input);
    assert!(child.wait().expect("it ends").success());
}

#[test]
fn a_start_that_fails_leaves_the_former_trace() {
    let folder = tempfile::tempdir().expect("a folder");
    let trace = folder.path().join("trace");
    let former = r#"{"ev":"evidence","node":"n1"}"#;
    fs::write(&trace, former).expect("written");
    let taken = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let taken = taken.local_addr().expect("an address").to_string();
    let mut command = program(&["node", "--id", "1", "--bootstrap", "--control", "127.0.0.1:0", "--listen", &taken]);
    command.args(["--peers", &format!("1={taken}"), "--trace"]).arg(&trace);
    command.arg("--data-dir").arg(folder.path().join("n1"));
    let (code, said) = run(command, b"");
    assert!(code == 69 && said.contains("choose a free port with --listen"), "{code} {said}");
    assert_eq!(said.matches("in use").count(), 1, "each cause once: {said}");
    assert_eq!(fs::read_to_string(&trace).expect("it is there"), former);
    let mut command = program(&["--plain", "--nodes", "1", "--memory", "--pace", "real", "--trace"]);
    command.arg(&trace);
    assert_eq!(run(command, b"wait leader\n").0, 0);
    let text = fs::read_to_string(&trace).expect("it is there");
    assert!(text.starts_with("{\"ev\":\"boot\"") && !text.contains("evidence"), "{text}");
}

#[test]
fn a_fresh_volume_is_an_empty_folder() {
    let folder = tempfile::tempdir().expect("a folder");
    fs::create_dir(folder.path().join("lost+found")).expect("made");
    let path = folder.path().to_str().expect("text");
    let (code, said) = run(program(&["--plain", "--nodes", "1", "--data-dir", path]), b"wait leader\n");
    assert_eq!(code, 0, "{said}");
}

/// The folder of a cluster as its process leaves it when it is killed.
fn left(temporary: &Path, name: &str) -> File {
    let folder = temporary.join(name);
    fs::create_dir_all(folder.join("n1")).expect("made");
    fs::write(folder.join("cluster.toml"), "format = 1\n").expect("written");
    fs::write(folder.join("n1/lock"), "").expect("written");
    File::create(folder.join("lock")).expect("made")
}

#[test]
fn folders_of_clusters_that_were_killed_are_removed_at_the_next_start() {
    let temporary = tempfile::tempdir().expect("a folder");
    let dead = left(temporary.path(), "raft-tui-dead");
    drop(dead);
    let alive = left(temporary.path(), "raft-tui-alive");
    alive.try_lock().expect("it is free");
    left(temporary.path(), "somebody-elses");
    let mut command = program(&["--plain", "--nodes", "1"]);
    command.env("TMPDIR", temporary.path());
    let mut child = command.spawn().expect("it starts");
    until("the dead one is gone", || !temporary.path().join("raft-tui-dead").exists());
    drop(child.stdin.take());
    assert!(child.wait().expect("it ends").success());
    assert!(temporary.path().join("raft-tui-alive/cluster.toml").exists(), "its process runs");
    assert!(temporary.path().join("somebody-elses/cluster.toml").exists());
}

#[test]
fn a_terminal_gets_what_it_can_show() {
    let arguments = ["--nodes", "3", "--pace", "real", "--memory"];
    let mut old = Terminal::start_in(80, 24, &arguments, &[("TERM", "vt220")]);
    old.until("drawn", |picture| picture.contains("LEADER"));
    old.until("in ASCII", str::is_ascii);
    old.press("q");
    assert!(old.end().success());
    let mut latin = Terminal::start_in(80, 24, &arguments, &[("LANG", "en_US.ISO-8859-1")]);
    latin.until("drawn", |picture| picture.contains("LEADER"));
    latin.until("in ASCII", str::is_ascii);
    latin.press("q");
    assert!(latin.end().success());
    let mut dumb = Terminal::start_in(80, 24, &arguments, &[("TERM", "dumb")]);
    dumb.until("plain", |picture| picture.contains("leads term 1"));
    assert!(!dumb.is_taken(), "nothing is drawn");
    dumb.press("quit\r");
    assert!(dumb.end().success());
}
