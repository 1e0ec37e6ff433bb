//! Tests `raft-tui node` through its command line and control port.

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
use raft_tui::node::ClientOutcome;
use raft_tui::raft::{NodeId, Role};
use raft_tui::server::control::audit;
use raft_tui::server::control::protocol::{ControlReply, ControlRequest, FromConsole, ReadLevel, SubscriptionLevel};
use raft_tui::transport::net::{Net as _, Tcp};

use crate::support::capture;
use crate::support::command::clean_command;
use crate::support::consoles::{Console, Greeting, cut, token};
use crate::support::nodes::PROGRAM;
use crate::support::ports::free_ports;
use crate::support::wait::{retry, retry_async};

/// A node process, which is killed on drop.
struct Process {
    child: Child,
    control: SocketAddr,
}

impl Drop for Process {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// The data directories and peer ports of a cluster.
struct Cluster {
    root: tempfile::TempDir,
    ports: Vec<u16>,
}

impl Cluster {
    fn new(nodes: usize) -> Self {
        let ports = free_ports(nodes);
        Self { root: tempfile::tempdir().expect("the temp dir should be created"), ports }
    }

    fn data_dir(&self, id: usize) -> PathBuf {
        self.root.path().join(format!("n{id}"))
    }

    fn command(&self, id: usize, extra_args: &[&str]) -> Command {
        let peers: Vec<_> =
            self.ports.iter().enumerate().map(|(index, port)| format!("{}=127.0.0.1:{port}", index + 1)).collect();
        let mut command = clean_command(PROGRAM);
        command.args(["node", "--id", &format!("n{id}"), "--control", "127.0.0.1:0", "--peers", &peers.join(",")]);
        command.arg("--listen").arg(format!("127.0.0.1:{}", self.ports[id - 1]));
        command.arg("--data-dir").arg(self.data_dir(id)).arg("--ready-file").arg(self.ready(id)).args(extra_args);
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped());
        command
    }

    fn ready(&self, id: usize) -> PathBuf {
        self.root.path().join(format!("ready-{id}"))
    }

    fn start(&self, id: usize, extra_args: &[&str]) -> Process {
        self.spawn(id, self.command(id, extra_args))
    }

    /// Spawns a node and waits until it is ready.
    fn spawn(&self, id: usize, mut command: Command) -> Process {
        // Remove the previous process's ready file, which names an outdated port.
        let _ = fs::remove_file(self.ready(id));
        let mut child = capture::spawn(command.stdin(Stdio::null()));
        let control = retry(|| {
            if let Ok(text) = fs::read_to_string(self.ready(id)) {
                let ready: serde_json::Value = serde_json::from_str(&text).expect("the JSON should parse");
                assert_eq!((ready["pid"].as_u64(), ready["node"].as_u64()), (Some(child.id().into()), Some(id as u64)));
                return Ok(ready["control"]
                    .as_str()
                    .and_then(|text| text.parse().ok())
                    .expect("the ready file should have an address"));
            }
            if let Some(status) = child.try_wait().expect("the process status should be available") {
                panic!("n{id} ended with {status}");
            }
            Err(format!("n{id} is not ready"))
        });
        Process { child, control }
    }

    /// Runs a node until it exits, and returns its exit code and standard error.
    fn run_to_exit(&self, id: usize, extra_args: &[&str]) -> (i32, String) {
        run(&mut self.command(id, extra_args))
    }
}

fn run(command: &mut Command) -> (i32, String) {
    let output = command.stderr(Stdio::piped()).output().expect("the command should run");
    (output.status.code().unwrap_or(-1), String::from_utf8_lossy(&output.stderr).into_owned())
}

fn signal(child: &Child, signal: rustix::process::Signal) {
    let pid = rustix::process::Pid::from_child(child);
    rustix::process::kill_process(pid, signal).expect("the signal should be sent");
}

fn wait_for_exit(mut process: Process) -> std::process::ExitStatus {
    retry(|| {
        if let Some(status) = process.child.try_wait().expect("the process status should be available") {
            return Ok(status);
        }
        Err("the node is still running")
    })
}

async fn log_in(process: &Process, greeting: Greeting) -> Console {
    let wire = Tcp.dial(&process.control.to_string()).await.expect("the connection should succeed");
    Console::connect(wire, greeting).await.expect("the login should succeed")
}

fn operator() -> Greeting {
    Greeting::new(Access::Operator, None)
}

/// Sends a read or write to each node in turn until one of them executes it.
async fn request_any(nodes: &BTreeMap<usize, Process>, line: &str) -> ControlReply {
    let request = match grammar::parse(line).expect("the operation should parse") {
        Operation::Submit { command, .. } => ControlRequest::Submit { command },
        Operation::Read { query, .. } => ControlRequest::Read { query, level: ReadLevel::Linearizable },
        other => panic!("{other:?}"),
    };
    retry_async(async || {
        for process in nodes.values() {
            let reply = log_in(process, operator()).await.request(request.clone()).await;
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
async fn three_nodes_keep_writes_across_kills_and_exit_cleanly() {
    let cluster = Cluster::new(3);
    let mut nodes: BTreeMap<_, _> = (1..=3).map(|id| (id, cluster.start(id, &["--bootstrap"]))).collect();
    assert!(matches!(
        request_any(&nodes, "submit SET colour green").await,
        ControlReply::Client(ClientOutcome::Applied { .. })
    ));

    // Retry, because a node's reported state may lag behind its replies.
    let leader = retry_async(async || {
        let mut leaders = Vec::new();
        for (id, process) in &nodes {
            let mut console = log_in(process, operator()).await;
            console.send(&FromConsole::Follow(SubscriptionLevel::Everything { interval_ms: 50 })).await;
            let state = console.next_state().await;
            assert_eq!((state.id, state.members.len()), (NodeId(*id as u64), 3));
            leaders.extend(state.status().is_some_and(|status| status.role == Role::Leader).then_some(*id));
        }
        if let [leader] = leaders[..] {
            return Ok(leader);
        }
        Err(format!("expected one leader, found {leaders:?}"))
    })
    .await;

    for id in [leader, 1, 2, 3] {
        let killed = nodes.remove(&id).expect("the node should be running");
        signal(&killed.child, rustix::process::Signal::KILL);
        assert_eq!(wait_for_exit(killed).signal(), Some(9));
        let restarted = cluster.start(id, &[]);
        nodes.insert(id, restarted);
        assert!(value(&request_any(&nodes, "read colour").await).contains("green"), "after n{id} was killed");
        let line = format!("submit SET killed n{id}");
        assert!(matches!(request_any(&nodes, &line).await, ControlReply::Client(ClientOutcome::Applied { .. })));
    }
    for process in nodes.into_values() {
        signal(&process.child, rustix::process::Signal::TERM);
        assert_eq!(wait_for_exit(process).code(), Some(0));
    }
    let log = fs::read_to_string(cluster.data_dir(1).join("raft-tui.log")).expect("the file should be readable");
    assert!(log.contains("raft-tui node n1 of cluster demo: peers on 127.0.0.1:"), "{log}");
}

#[test]
fn invalid_node_setup_is_refused_with_specific_exit_code() {
    let cluster = Cluster::new(1);
    let data_dir = cluster.data_dir(1);
    let assert_exit = |(code, stderr): (i32, String), expected: i32, message: &str| {
        assert_eq!(code, expected, "{stderr}");
        assert!(stderr.contains(message), "{stderr}");
    };
    assert_exit(run(clean_command(PROGRAM).arg("node")), 64, "is missing");
    assert_exit(cluster.run_to_exit(1, &["--pace", "warp"]), 64, "--pace");
    assert_exit(cluster.run_to_exit(1, &["--nonsense"]), 64, "--nonsense");
    assert_exit(cluster.run_to_exit(1, &[]), 76, "--bootstrap");
    assert_exit(cluster.run_to_exit(1, &["--bootstrap", "--insecure-i-know", "--tls-ca", "x"]), 64, "tls-cert");
    assert!(!data_dir.exists(), "the data directory should not be created");

    let open = |listen: &str| {
        let mut command = cluster.command(1, &["--bootstrap"]);
        run(command.args(["--cluster", "other"]).arg("--config").arg(config(&cluster, listen)))
    };
    assert_exit(open("bogus = 1"), 78, "node.toml:1: unknown setting `bogus`");
    assert_exit(open("# mine\npace = 7"), 78, "node.toml:2: `pace`");
    assert_exit(open("\nlink-delay = \"7\""), 78, "node.toml:2: `link-delay`");
    let mut public = clean_command(PROGRAM);
    public.args(["node", "--id", "1", "--peers", "1=127.0.0.1:1", "--bootstrap", "--listen", "127.0.0.1:0"]);
    public.args(["--control", "0.0.0.0:0", "--data-dir"]).arg(&data_dir);
    assert_exit(run(&mut public), 78, "--insecure-i-know");

    let tokens = cluster.root.path().join("tokens");
    fs::write(&tokens, format!("chaos cora {}\n", token(3).to_hex())).expect("the file should be writable");
    fs::set_permissions(&tokens, fs::Permissions::from_mode(0o644)).expect("the permissions should be set");
    let tokens = tokens.to_str().expect("the path should be UTF-8");
    assert_exit(cluster.run_to_exit(1, &["--bootstrap", "--token-file", tokens]), 77, "chmod 600");
    assert!(!data_dir.exists(), "the data directory should not be created");

    symlink(cluster.root.path().join("nothing"), &data_dir).expect("the link should be created");
    assert_exit(cluster.run_to_exit(1, &["--bootstrap"]), 73, "dangling symbolic link");
    fs::remove_file(&data_dir).expect("the file should be removed");
    fs::create_dir(&data_dir).expect("the directory should be created");
    fs::set_permissions(&data_dir, fs::Permissions::from_mode(0o777)).expect("the permissions should be set");
    assert_exit(cluster.run_to_exit(1, &["--bootstrap"]), 73, "everyone");
    fs::remove_dir(&data_dir).expect("the directory should be removed");

    let process = cluster.start(1, &["--bootstrap"]);
    #[cfg(target_os = "linux")]
    {
        let limits =
            fs::read_to_string(format!("/proc/{}/limits", process.child.id())).expect("/proc should be readable");
        let cores = limits
            .lines()
            .find(|line| line.starts_with("Max core file size"))
            .expect("the core size limit should be listed");
        assert_eq!(cores.split_whitespace().nth(4), Some("0"), "{cores}");
    }
    drop(process);
    let mut checked = 0;
    let mut pending = vec![data_dir.clone()];
    while let Some(path) = pending.pop() {
        let metadata = path.symlink_metadata().expect("the path should exist");
        assert_eq!(metadata.permissions().mode() & 0o077, 0, "{} is open to others", path.display());
        checked += 1;
        if metadata.is_dir() {
            pending.extend(
                fs::read_dir(&path)
                    .expect("the directory should be readable")
                    .map(|entry| entry.expect("the directory should be readable").path()),
            );
        }
    }
    assert!(checked > 10, "{checked}");
    assert_exit(cluster.run_to_exit(1, &["--cluster", "other"]), 76, "does not belong to cluster other");
    assert_exit(cluster.run_to_exit(1, &["--chaos"]), 78, "without --chaos");
}

#[test]
#[ignore = "real time"]
fn node_logs_pause_duration_after_sigstop_and_sigcont() {
    let cluster = Cluster::new(1);
    let process = cluster.start(1, &["--bootstrap"]);
    let log = || fs::read_to_string(cluster.data_dir(1).join("raft-tui.log")).unwrap_or_default();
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
fn node_refuses_data_dir_in_use() {
    let cluster = Cluster::new(1);
    let process = cluster.start(1, &["--bootstrap", "--cluster-id", "0a"]);
    let other_cluster = Cluster::new(1);
    let mut second = clean_command(PROGRAM);
    let port = other_cluster.ports[0];
    second.args(["node", "--id", "1", "--peers", &format!("1=127.0.0.1:{port}"), "--listen"]);
    second.args([&format!("127.0.0.1:{port}"), "--control", "127.0.0.1:0", "--cluster-id", "0a", "--data-dir"]);
    let (code, stderr) = run(second.arg(cluster.data_dir(1)));
    assert_eq!(code, 73, "{stderr}");
    assert!(stderr.contains("in use"), "{stderr}");
    signal(&process.child, rustix::process::Signal::TERM);
    assert_eq!(wait_for_exit(process).code(), Some(0));
}

/// The settings come from a configuration file, except that `--id` overrides the id in the file.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn public_control_port_requires_tls_and_token() {
    let cluster = Cluster::new(1);
    let certs = cluster.root.path().join("certs");
    let mut command = clean_command(PROGRAM);
    let (code, stderr) = run(command.args(["certs", "--nodes", "1", "--out"]).arg(&certs).stdout(Stdio::null()));
    assert_eq!(code, 0, "{stderr}");
    let tokens = cluster.root.path().join("tokens");
    fs::write(&tokens, format!("operator otto {}\n", token(2).to_hex())).expect("the file should be writable");
    fs::set_permissions(&tokens, fs::Permissions::from_mode(0o600)).expect("the permissions should be set");
    let tls = |key: &str, name: &str| format!("tls-{key} = {:?}\n", certs.join(name));
    let text = [
        format!("id = 9\nlisten = \"0.0.0.0:0\"\ncontrol = \"0.0.0.0:0\"\nbootstrap = true\ntoken-file = {tokens:?}\n"),
        format!("data-dir = {:?}\ncluster = \"from-the-file\"\n", cluster.data_dir(1)),
        tls("ca", "ca.pem") + &tls("cert", "n1.pem") + &tls("key", "n1.key"),
        format!("[peers]\n1 = \"127.0.0.1:{}\"\n", cluster.ports[0]),
    ];
    let file = config(&cluster, &text.concat());
    let mut command = clean_command(PROGRAM);
    command.args(["node", "--id", "1", "--config"]).arg(file).arg("--ready-file").arg(cluster.ready(1));
    let process = cluster.spawn(1, command);

    let port = process.control.port();
    let dial = || async move { Tcp.dial(&format!("127.0.0.1:{port}")).await.expect("the connection should succeed") };
    let greeting = Greeting::new(Access::Operator, Some(token(2)));
    assert!(Console::connect(dial().await, greeting.clone()).await.is_err(), "TLS should be required");
    let client_tls =
        raft_tui::transport::tls::Tls::load_ca_only(&certs.join("ca.pem")).expect("the certificates should load");
    let (wire, _) = client_tls.connect(dial().await).await.expect("the connection should succeed");
    let anonymous = Greeting::new(Access::Viewer, None);
    assert!(Console::connect(wire, anonymous).await.is_err(), "a token should be required");
    let (wire, _) = client_tls.connect(dial().await).await.expect("the connection should succeed");
    let console = Console::connect(wire, greeting).await.expect("the login should succeed");
    assert_eq!((console.welcome.name.as_str(), console.welcome.insecure), ("from-the-file", false));
    signal(&process.child, rustix::process::Signal::TERM);
    assert_eq!(wait_for_exit(process).code(), Some(0));
}

fn config(cluster: &Cluster, text: &str) -> PathBuf {
    let path = cluster.root.path().join("node.toml");
    fs::write(&path, text).expect("the file should be writable");
    path
}

fn read_all_files(data_dir: &Path) -> Vec<u8> {
    let mut all = Vec::new();
    for entry in fs::read_dir(data_dir).expect("the directory should be readable").flatten() {
        let path = entry.path();
        if path.is_dir() {
            all.extend(read_all_files(&path));
        } else {
            all.extend(fs::read(&path).expect("the file should be readable"));
        }
    }
    all
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "real time"]
async fn chaos_token_allows_faults_and_is_never_written_to_data_dir() {
    let cluster = Cluster::new(1);
    let tokens = cluster.root.path().join("tokens");
    fs::write(&tokens, format!("chaos cora {}\noperator otto {}\n", token(3).to_hex(), token(2).to_hex()))
        .expect("the file should be writable");
    fs::set_permissions(&tokens, fs::Permissions::from_mode(0o600)).expect("the permissions should be set");
    let flags = [
        "--chaos",
        "--enable-chaos",
        "--token-file",
        tokens.to_str().expect("the path should be UTF-8"),
        "--log-level",
        "trace",
    ];
    let flags: Vec<_> = flags.into_iter().chain(["--bootstrap"]).collect();
    let arm = |access| ControlRequest::Arm { access, duration_ms: 60_000, reason: "a test".into() };
    let chaos_greeting = || Greeting::new(Access::Chaos, Some(token(3)));

    let process = cluster.start(1, &flags);
    let mut console = log_in(&process, chaos_greeting()).await;
    assert!(console.welcome.chaos);
    console.request(arm(Access::Chaos)).await;
    let reply = console.request(cut(1, 60_000)).await;
    assert!(matches!(reply, ControlReply::Done(_)), "n3 may be a member that is unknown to n1: {reply:?}");
    let crashed = console.request(ControlRequest::Crash).await;
    assert_eq!(crashed, ControlReply::Done("n1 is crashing".into()));
    assert_eq!(wait_for_exit(process).signal(), Some(9));

    let process = cluster.start(1, &flags);
    let mut console = log_in(&process, chaos_greeting()).await;
    console.request(arm(Access::Chaos)).await;
    assert!(matches!(console.request(ControlRequest::FailDisk).await, ControlReply::Done(_)));
    let submit = ControlRequest::Submit { command: "SET a 1".into() };
    console.send(&FromConsole::Request { id: 99, if_unchanged: None, request: submit }).await;
    let log = cluster.data_dir(1).join("raft-tui.log");
    let has_halted = || fs::read_to_string(&log).is_ok_and(|log| log.contains("is down by an injected fault"));
    crate::support::wait::until_async("the halt", has_halted).await;
    drop(process);

    let process = cluster.start(1, &flags);
    let mut console = log_in(&process, Greeting::new(Access::Operator, Some(token(2)))).await;
    console.request(arm(Access::Operator)).await;
    assert!(
        matches!(console.request(ControlRequest::Crash).await, ControlReply::Refused { .. }),
        "an operator should not be able to crash a node"
    );
    drop(process);

    let log = fs::read_to_string(cluster.data_dir(1).join(audit::FILE)).expect("the file should be readable");
    assert!(audit::verify(&log).is_ok(), "{log}");
    assert!(["crash", "fail-disk"].iter().all(|what| log.contains(what)), "{log}");
    let all = read_all_files(&cluster.data_dir(1));
    for secret in [token(2), token(3)] {
        let hex = secret.to_hex();
        assert!(!all.windows(64).any(|bytes| bytes.eq_ignore_ascii_case(hex.as_bytes())));
        let raw = &[if secret == token(2) { 2_u8 } else { 3 }; 32];
        assert!(!all.windows(32).any(|bytes| bytes == raw));
    }
}

#[test]
#[ignore = "real time"]
fn node_log_is_rotated_by_size() {
    let mut nodes = crate::support::nodes::Nodes::start(1, &[]);
    for _ in 0..4 {
        nodes.console().request_ok("submit SET a 1");
        nodes.terminate(1);
        let log = fs::OpenOptions::new().write(true).open(nodes.path("n1/raft-tui.log"));
        log.and_then(|log| log.set_len(16 << 20)).expect("the file should be writable");
        nodes.start_all();
    }
    nodes.console().request_ok("submit SET a 1");
    nodes.terminate(1);
    let size = |suffix: &str| nodes.path(&format!("n1/raft-tui.log{suffix}")).metadata().ok().map(|meta| meta.len());
    assert!(size("").is_some_and(|bytes| (1..1 << 20).contains(&bytes)));
    assert_eq!([".1", ".3", ".4"].map(|suffix| size(suffix).map(|bytes| bytes >> 20)), [Some(16), Some(16), None]);
}
