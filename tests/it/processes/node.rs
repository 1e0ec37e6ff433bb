use raft_tui::node::ClientOutcome;
use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::os::unix::process::ExitStatusExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use raft_tui::model::grammar;
use raft_tui::model::operation::{Access, Operation};
use raft_tui::raft::{NodeId, Role};
use raft_tui::server::control::audit;
use raft_tui::server::control::protocol::{ControlReply, ControlRequest, FollowDetail, FromConsole, Level};
use raft_tui::transport::net::{Net as _, Tcp};

use crate::support::consoles::{Console, Greeting, cut, token};
use crate::support::quiet;
use crate::support::wait::{retry, retry_async};

/// A running node; killed when it is dropped.
struct Process {
    child: Child,
    control: SocketAddr,
}

impl Drop for Process {
    fn drop(&mut self) {
        // It may have ended by itself.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// A cluster's places.
struct Places {
    root: tempfile::TempDir,
    ports: Vec<u16>,
}

impl Places {
    fn new(nodes: usize) -> Self {
        // All at once, so that no two are the same.
        let free: Vec<_> = (0..nodes).map(|_| std::net::TcpListener::bind("127.0.0.1:0").expect("a port")).collect();
        let ports = free.iter().map(|free| free.local_addr().expect("an address").port()).collect();
        Self { root: tempfile::tempdir().expect("a folder"), ports }
    }

    fn folder(&self, id: usize) -> PathBuf {
        self.root.path().join(format!("n{id}"))
    }

    fn command(&self, id: usize, more: &[&str]) -> Command {
        let peers: Vec<_> =
            self.ports.iter().enumerate().map(|(at, port)| format!("{}=127.0.0.1:{port}", at + 1)).collect();
        let mut command = Command::new(env!("CARGO_BIN_EXE_raft-tui"));
        command.args(["node", "--id", &format!("n{id}"), "--control", "127.0.0.1:0", "--peers", &peers.join(",")]);
        command.arg("--listen").arg(format!("127.0.0.1:{}", self.ports[id - 1]));
        command.arg("--data-dir").arg(self.folder(id)).arg("--ready-file").arg(self.ready(id)).args(more);
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped());
        command
    }

    fn ready(&self, id: usize) -> PathBuf {
        self.root.path().join(format!("ready-{id}"))
    }

    fn start(&self, id: usize, more: &[&str]) -> Process {
        self.wait(id, self.command(id, more))
    }

    /// Starts it and waits until it is ready.
    fn wait(&self, id: usize, mut command: Command) -> Process {
        // That of a former incarnation would tell the wrong port.
        let _ = fs::remove_file(self.ready(id));
        let mut child = quiet::spawn(command.stdin(Stdio::null()));
        let control = retry(|| {
            if let Ok(text) = fs::read_to_string(self.ready(id)) {
                let ready: serde_json::Value = serde_json::from_str(&text).expect("JSON");
                assert_eq!((ready["pid"].as_u64(), ready["node"].as_u64()), (Some(child.id().into()), Some(id as u64)));
                return Ok(ready["control"].as_str().and_then(|text| text.parse().ok()).expect("an address"));
            }
            if let Some(status) = child.try_wait().expect("it can be looked at") {
                panic!("n{id} ended with {status}");
            }
            Err(format!("n{id} is not ready"))
        });
        Process { child, control }
    }

    /// Runs it to its end: exit code and what it said.
    fn end(&self, id: usize, more: &[&str]) -> (i32, String) {
        run(&mut self.command(id, more))
    }
}

fn run(command: &mut Command) -> (i32, String) {
    let output = command.stderr(Stdio::piped()).output().expect("it starts");
    (output.status.code().unwrap_or(-1), String::from_utf8_lossy(&output.stderr).into_owned())
}

fn signal(child: &Child, signal: rustix::process::Signal) {
    let pid = rustix::process::Pid::from_child(child);
    rustix::process::kill_process(pid, signal).expect("it is ours");
}

fn exit_of(mut process: Process) -> std::process::ExitStatus {
    retry(|| {
        if let Some(status) = process.child.try_wait().expect("it can be looked at") {
            return Ok(status);
        }
        Err("it does not end")
    })
}

async fn enter(process: &Process, greeting: Greeting) -> Console {
    let wire = Tcp.dial(&process.control.to_string()).await.expect("it listens");
    Console::connect(wire, greeting).await.expect("it is let in")
}

fn operator() -> Greeting {
    Greeting::new(Access::Operator, None)
}

/// Asks one node after another until one does it.
async fn ask_any(nodes: &BTreeMap<usize, Process>, line: &str) -> ControlReply {
    let request = match grammar::parse(line).expect("a line") {
        Operation::Submit { command, .. } => ControlRequest::Submit { command },
        Operation::Read { query, .. } => ControlRequest::Read { query, level: Level::Linearizable },
        other => panic!("{other:?}"),
    };
    retry_async(async || {
        for process in nodes.values() {
            let reply = enter(process, operator()).await.request(request.clone()).await;
            match reply {
                ControlReply::Client(ClientOutcome::Applied { .. } | ClientOutcome::Value { .. }) => return Ok(reply),
                ControlReply::Client(_) => {}
                other => panic!("{line} got {other:?}"),
            }
        }
        Err(format!("{line} finds no leader"))
    })
    .await
}

fn value(reply: &ControlReply) -> String {
    match reply {
        ControlReply::Client(ClientOutcome::Value { reply, .. }) => String::from_utf8_lossy(reply).into_owned(),
        other => panic!("{other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn three_processes_elect_keep_what_they_acknowledged_and_end_in_order() {
    let places = Places::new(3);
    let mut nodes: BTreeMap<_, _> = (1..=3).map(|id| (id, places.start(id, &["--bootstrap"]))).collect();
    assert!(matches!(
        ask_any(&nodes, "submit SET colour green").await,
        ControlReply::Client(ClientOutcome::Applied { .. })
    ));

    // A picture may be a moment older than an answer.
    let leader = retry_async(async || {
        let mut leaders = Vec::new();
        for (id, process) in &nodes {
            let mut console = enter(process, operator()).await;
            console.send(&FromConsole::Follow(FollowDetail::Everything { every_ms: 50 })).await;
            let picture = console.next_state().await;
            assert_eq!((picture.id, picture.members.len()), (NodeId(*id as u64), 3));
            leaders.extend(picture.status().is_some_and(|status| status.role == Role::Leader).then_some(*id));
        }
        if let [leader] = leaders[..] {
            return Ok(leader);
        }
        Err(format!("{leaders:?} lead"))
    })
    .await;

    for id in [leader, 1, 2, 3] {
        let killed = nodes.remove(&id).expect("it runs");
        signal(&killed.child, rustix::process::Signal::KILL);
        assert_eq!(exit_of(killed).signal(), Some(9));
        let restarted = places.start(id, &[]);
        nodes.insert(id, restarted);
        assert!(value(&ask_any(&nodes, "read colour").await).contains("green"), "after n{id} was killed");
        let line = format!("submit SET killed n{id}");
        assert!(matches!(ask_any(&nodes, &line).await, ControlReply::Client(ClientOutcome::Applied { .. })));
    }
    for process in nodes.into_values() {
        signal(&process.child, rustix::process::Signal::TERM);
        assert_eq!(exit_of(process).code(), Some(0));
    }
    let log = fs::read_to_string(places.folder(1).join("raft-tui.log")).expect("a log");
    assert!(log.contains("raft-tui node n1 of cluster demo: peers on 127.0.0.1:"), "{log}");
}

#[test]
fn what_makes_no_sense_is_refused_with_its_own_exit_code_and_changes_nothing() {
    let places = Places::new(1);
    let folder = places.folder(1);
    let says = |(code, said): (i32, String), expected: i32, words: &str| {
        assert_eq!(code, expected, "{said}");
        assert!(said.contains(words), "{said}");
    };
    says(run(Command::new(env!("CARGO_BIN_EXE_raft-tui")).arg("node")), 64, "is missing");
    says(places.end(1, &["--pace", "warp"]), 64, "--pace");
    says(places.end(1, &["--nonsense"]), 64, "--nonsense");
    says(places.end(1, &[]), 76, "--bootstrap");
    says(places.end(1, &["--bootstrap", "--insecure-i-know", "--tls-ca", "x"]), 64, "tls-cert");
    assert!(!folder.exists(), "nothing was made");

    let open = |listen: &str| {
        let mut command = places.command(1, &["--bootstrap"]);
        run(command.args(["--cluster", "other"]).arg("--config").arg(config(&places, listen)))
    };
    says(open("bogus = 1"), 78, "node.toml:1: unknown setting `bogus`");
    says(open("# mine\npace = 7"), 78, "node.toml:2: `pace`");
    says(open("\nlink-delay = \"7\""), 78, "node.toml:2: `link-delay`");
    let mut everywhere = Command::new(env!("CARGO_BIN_EXE_raft-tui"));
    everywhere.args(["node", "--id", "1", "--peers", "1=127.0.0.1:1", "--bootstrap", "--listen", "127.0.0.1:0"]);
    everywhere.args(["--control", "0.0.0.0:0", "--data-dir"]).arg(&folder);
    says(run(&mut everywhere), 78, "--insecure-i-know");

    let tokens = places.root.path().join("tokens");
    fs::write(&tokens, format!("chaos cora {}\n", token(3).to_hex())).expect("written");
    fs::set_permissions(&tokens, fs::Permissions::from_mode(0o644)).expect("set");
    let tokens = tokens.to_str().expect("text");
    says(places.end(1, &["--bootstrap", "--token-file", tokens]), 77, "chmod 600");
    assert!(!folder.exists(), "nothing was made");

    symlink(places.root.path().join("nothing"), &folder).expect("a link");
    says(places.end(1, &["--bootstrap"]), 73, "dangling symbolic link");
    fs::remove_file(&folder).expect("removed");
    fs::create_dir(&folder).expect("made");
    fs::set_permissions(&folder, fs::Permissions::from_mode(0o777)).expect("set");
    says(places.end(1, &["--bootstrap"]), 73, "everyone");
    fs::remove_dir(&folder).expect("removed");

    let process = places.start(1, &["--bootstrap"]);
    #[cfg(target_os = "linux")]
    {
        let limits = fs::read_to_string(format!("/proc/{}/limits", process.child.id())).expect("Linux tells");
        let cores = limits.lines().find(|line| line.starts_with("Max core file size")).expect("a limit");
        assert_eq!(cores.split_whitespace().nth(4), Some("0"), "{cores}");
    }
    drop(process);
    let mut looked_at = 0;
    let mut places_to_look = vec![folder.clone()];
    while let Some(path) = places_to_look.pop() {
        let about = path.symlink_metadata().expect("it is there");
        assert_eq!(about.permissions().mode() & 0o077, 0, "{} is open to others", path.display());
        looked_at += 1;
        if about.is_dir() {
            places_to_look.extend(fs::read_dir(&path).expect("ours").map(|entry| entry.expect("ours").path()));
        }
    }
    assert!(looked_at > 10, "{looked_at}");
    says(places.end(1, &["--cluster", "other"]), 76, "does not belong to cluster other");
    says(places.end(1, &["--chaos"]), 78, "without --chaos");
}

#[test]
fn a_node_that_was_paused_says_so_in_its_log() {
    let places = Places::new(1);
    let process = places.start(1, &["--bootstrap"]);
    let log = || fs::read_to_string(places.folder(1).join("raft-tui.log")).unwrap_or_default();
    assert!(!log().contains("was paused for"), "{}", log());
    retry(|| {
        signal(&process.child, rustix::process::Signal::STOP);
        std::thread::sleep(Duration::from_millis(1_200));
        signal(&process.child, rustix::process::Signal::CONT);
        // Let the node run before it is paused again.
        std::thread::sleep(Duration::from_millis(200));
        if log().contains("n1 was paused for") { Ok(()) } else { Err(log()) }
    });
}

#[test]
fn a_folder_in_use_is_left_alone() {
    let places = Places::new(1);
    let process = places.start(1, &["--bootstrap", "--cluster-id", "0a"]);
    let elsewhere = Places::new(1);
    let mut second = Command::new(env!("CARGO_BIN_EXE_raft-tui"));
    let port = elsewhere.ports[0];
    second.args(["node", "--id", "1", "--peers", &format!("1=127.0.0.1:{port}"), "--listen"]);
    second.args([&format!("127.0.0.1:{port}"), "--control", "127.0.0.1:0", "--cluster-id", "0a", "--data-dir"]);
    let (code, said) = run(second.arg(places.folder(1)));
    assert_eq!(code, 73, "{said}");
    assert!(said.contains("in use"), "{said}");
    signal(&process.child, rustix::process::Signal::TERM);
    assert_eq!(exit_of(process).code(), Some(0));
}

/// All in a file but what a flag says better.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn with_certificates_and_tokens_it_is_open_beyond_this_machine() {
    let places = Places::new(1);
    let certs = places.root.path().join("certs");
    let mut command = Command::new(env!("CARGO_BIN_EXE_raft-tui"));
    let (code, said) = run(command.args(["certs", "--nodes", "1", "--out"]).arg(&certs).stdout(Stdio::null()));
    assert_eq!(code, 0, "{said}");
    let tokens = places.root.path().join("tokens");
    fs::write(&tokens, format!("operator otto {}\n", token(2).to_hex())).expect("written");
    fs::set_permissions(&tokens, fs::Permissions::from_mode(0o600)).expect("set");
    let tls = |key: &str, name: &str| format!("tls-{key} = {:?}\n", certs.join(name));
    let text = [
        format!("id = 9\nlisten = \"0.0.0.0:0\"\ncontrol = \"0.0.0.0:0\"\nbootstrap = true\ntoken-file = {tokens:?}\n"),
        format!("data-dir = {:?}\ncluster = \"from-the-file\"\n", places.folder(1)),
        tls("ca", "ca.pem") + &tls("cert", "n1.pem") + &tls("key", "n1.key"),
        format!("[peers]\n1 = \"127.0.0.1:{}\"\n", places.ports[0]),
    ];
    let file = config(&places, &text.concat());
    let mut command = Command::new(env!("CARGO_BIN_EXE_raft-tui"));
    command.args(["node", "--id", "1", "--config"]).arg(file).arg("--ready-file").arg(places.ready(1));
    let process = places.wait(1, command);

    let port = process.control.port();
    let dial = || async move { Tcp.dial(&format!("127.0.0.1:{port}")).await.expect("it listens") };
    let greeting = Greeting::new(Access::Operator, Some(token(2)));
    assert!(Console::connect(dial().await, greeting.clone()).await.is_err(), "without encryption");
    let trusting = raft_tui::transport::tls::Tls::load_ca_only(&certs.join("ca.pem")).expect("a CA");
    let (wire, _) = trusting.connect(dial().await).await.expect("it shows its certificate");
    let without = Greeting::new(Access::Viewer, None);
    assert!(Console::connect(wire, without).await.is_err(), "without a token");
    let (wire, _) = trusting.connect(dial().await).await.expect("it shows its certificate");
    let console = Console::connect(wire, greeting).await.expect("it is let in");
    assert_eq!((console.welcome.name.as_str(), console.welcome.insecure), ("from-the-file", false));
    signal(&process.child, rustix::process::Signal::TERM);
    assert_eq!(exit_of(process).code(), Some(0));
}

fn config(places: &Places, text: &str) -> PathBuf {
    let path = places.root.path().join("node.toml");
    fs::write(&path, text).expect("written");
    path
}

fn everything_in(folder: &Path) -> Vec<u8> {
    let mut all = Vec::new();
    for entry in fs::read_dir(folder).expect("a folder").flatten() {
        let path = entry.path();
        if path.is_dir() { all.extend(everything_in(&path)) } else { all.extend(fs::read(&path).expect("a file")) }
    }
    all
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_console_with_a_token_breaks_a_node_and_the_folder_keeps_no_secret() {
    let places = Places::new(1);
    let tokens = places.root.path().join("tokens");
    fs::write(&tokens, format!("chaos cora {}\noperator otto {}\n", token(3).to_hex(), token(2).to_hex()))
        .expect("written");
    fs::set_permissions(&tokens, fs::Permissions::from_mode(0o600)).expect("set");
    let flags = ["--chaos", "--enable-chaos", "--token-file", tokens.to_str().expect("text"), "--log-level", "trace"];
    let flags: Vec<_> = flags.into_iter().chain(["--bootstrap"]).collect();
    let arm = |access| ControlRequest::Arm { access, duration_ms: 60_000, reason: "a test".into() };
    let breaker = || Greeting::new(Access::Chaos, Some(token(3)));

    let process = places.start(1, &flags);
    let mut console = enter(&process, breaker()).await;
    assert!(console.welcome.chaos);
    console.request(arm(Access::Chaos)).await;
    let put = console.request(cut(1, 60_000)).await;
    assert!(matches!(put, ControlReply::Refused { .. }), "n3 is no member: {put:?}");
    let crashed = console.request(ControlRequest::Crash).await;
    assert_eq!(crashed, ControlReply::Done("n1 is crashing".into()));
    assert_eq!(exit_of(process).signal(), Some(9));

    let process = places.start(1, &flags);
    let mut console = enter(&process, breaker()).await;
    console.request(arm(Access::Chaos)).await;
    assert!(matches!(console.request(ControlRequest::FailDisk).await, ControlReply::Done(_)));
    let submit = ControlRequest::Submit { command: "SET a 1".into() };
    console.send(&FromConsole::Request { id: 99, if_unchanged: None, request: submit }).await;
    assert_eq!(exit_of(process).code(), Some(74));

    let process = places.start(1, &flags);
    let mut console = enter(&process, Greeting::new(Access::Operator, Some(token(2)))).await;
    console.request(arm(Access::Operator)).await;
    assert!(
        matches!(console.request(ControlRequest::Crash).await, ControlReply::Refused { .. }),
        "an operator ends no node"
    );
    drop(process);

    let log = fs::read_to_string(places.folder(1).join(audit::FILE)).expect("an audit log");
    assert!(audit::verify(&log).is_ok(), "{log}");
    assert!(["crash", "fail-disk"].iter().all(|what| log.contains(what)), "{log}");
    let all = everything_in(&places.folder(1));
    for secret in [token(2), token(3)] {
        let hex = secret.to_hex();
        assert!(!all.windows(64).any(|bytes| bytes.eq_ignore_ascii_case(hex.as_bytes())));
        let raw = &[if secret == token(2) { 2_u8 } else { 3 }; 32];
        assert!(!all.windows(32).any(|bytes| bytes == raw));
    }
}

#[test]
fn the_log_in_the_data_directory_is_rotated_by_size() {
    let mut nodes = crate::support::nodes::Nodes::start(1, &[]);
    for _ in 0..4 {
        nodes.console().good("submit SET a 1");
        nodes.terminate(1);
        let log = fs::OpenOptions::new().write(true).open(nodes.path("n1/raft-tui.log"));
        log.and_then(|log| log.set_len(16 << 20)).expect("a file of our own");
        nodes.start_all();
    }
    nodes.console().good("submit SET a 1");
    nodes.terminate(1);
    let size = |suffix: &str| nodes.path(&format!("n1/raft-tui.log{suffix}")).metadata().ok().map(|meta| meta.len());
    assert!(size("").is_some_and(|bytes| (1..1 << 20).contains(&bytes)));
    assert_eq!([".1", ".3", ".4"].map(|suffix| size(suffix).map(|bytes| bytes >> 20)), [Some(16), Some(16), None]);
}
