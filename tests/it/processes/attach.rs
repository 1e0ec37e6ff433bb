//! Tests `raft-tui attach` against real node processes.

use serde_json::Value;

use crate::support::command::clean_command;
use crate::support::nodes::PROGRAM;
use crate::support::ports::free_port;
use crate::support::processes::Nodes;
use crate::support::program::{Program, run_plain};
use crate::support::wait::retry;

fn attach(addresses: &str, extra_args: &[&str]) -> Program {
    let mut command = clean_command(PROGRAM);
    command.args(["attach", "--json", addresses]).args(extra_args);
    Program::spawn(&mut command)
}

/// Polls `status` until `condition` holds, and returns the last answer.
fn wait_for_status(program: &mut Program, what: &str, condition: impl Fn(&Value) -> bool) -> Value {
    retry(|| {
        let status = program.request_ok("status");
        if condition(&status) {
            return Ok(status);
        }
        Err(format!("waiting for {what}: {status}; recent output: {:#?}", program.recent_output()))
    })
}

fn state(answer: &Value, id: u64) -> String {
    let nodes = answer["status"]["nodes"].as_array().cloned().unwrap_or_default();
    let node = nodes.iter().find(|node| node["id"] == format!("n{id}"));
    node.and_then(|node| node["run_state"].as_str()).unwrap_or_default().to_owned()
}

fn all_running(status: &Value, count: u64) -> bool {
    (1..=count).all(|id| state(status, id) == "running")
}

#[test]
fn attach_discovers_all_members_and_tracks_kill_and_restart() {
    let mut nodes = Nodes::start(3, false);
    let mut console = attach(&nodes.address(2), &[]);
    wait_for_status(&mut console, "three running nodes", |status| all_running(status, 3));
    let leader: u64 = console.leader().trim_start_matches('n').parse().expect("the number should parse");
    nodes.kill(leader as usize);
    // A remote console cannot tell a crash from a network failure, so it must report `unreachable`.
    wait_for_status(&mut console, "an unreachable leader", |status| state(status, leader) == "unreachable");
    assert_eq!(console.count_lines("crashed"), 0, "{:#?}", console.recent_output());
    let next = console.leader();
    assert_ne!(next, format!("n{leader}"));
    nodes.start_node(leader as usize);
    wait_for_status(&mut console, "the restarted node", |status| all_running(status, 3));
    console.request_ok("wait converged");
    assert!(console.finish().success());
    for id in 1..=3 {
        assert!(nodes.is_running(id), "n{id} should still be running");
    }
}

#[test]
fn attached_console_is_read_only_until_armed() {
    let nodes = Nodes::start(3, false);
    let mut console = attach(&nodes.address(1), &[]);
    console.leader();
    for line in ["submit SET k v", "load 10/s 1s", "crash n1", "partition 1/2,3", "fail-disk n1"] {
        let refused = console.request(line);
        assert_eq!(refused["ok"], false, "{line}: {refused}");
        assert!(refused.to_string().contains("arm first"), "{line}: {refused}");
    }
    for line in ["restart n1", "pause n1", "stop", "pace 2"] {
        assert_eq!(console.request(line)["ok"], false, "{line}");
    }
    console.request_ok("arm operate 5m a test");
    console.request_ok("submit SET k v");
    // Without a token, the console cannot enable fault injection.
    assert_eq!(console.request("arm drill 5m a test")["ok"], false);
    assert_eq!(console.request("crash n1")["ok"], false);
    console.request_ok("disarm");
    assert_eq!(console.request("submit SET k w")["ok"], false);
    assert_eq!(console.value("read k"), "v");
}

#[test]
#[ignore = "real time"]
fn faults_need_token_and_arming_and_show_on_all_consoles() {
    let nodes = Nodes::start(3, true);
    let addresses = format!("{},{}", nodes.address(1), nodes.address(3));
    let mut viewer = attach(&addresses, &["--token-file", &nodes.token("viewer")]);
    let mut drill = attach(&addresses, &["--token-file", &nodes.token("chaos")]);
    drill.leader();
    viewer.leader();
    assert_eq!(viewer.request("arm drill 5m a test")["ok"], false, "a viewer token should not allow drills");
    assert!(drill.request("isolate n2").to_string().contains("arm first"));
    drill.request_ok("arm drill 5m a test");
    drill.request_ok("isolate n2");
    let seen = wait_for_status(&mut viewer, "the fault", |status| status.to_string().contains("isolate n2"));
    assert!(seen.to_string().contains("isolate n2"), "{seen}");
    drill.request_ok("heal");
    wait_for_status(&mut viewer, "the fault to heal", |status| !status.to_string().contains("isolate n2"));
    let leader = drill.leader();
    drill.request_ok("crash leader");
    let id = leader.trim_start_matches('n').parse().expect("the number should parse");
    // The node announced the injected crash, so the console can report it as `crashed`.
    wait_for_status(&mut drill, "the crash", |status| state(status, id) == "crashed");
    assert_ne!(drill.leader(), leader);
}

#[test]
#[ignore = "real time"]
fn faults_heal_soon_after_their_console_is_killed() {
    let nodes = Nodes::start(3, true);
    let token = nodes.token("chaos");
    let mut drill = attach(&nodes.address(1), &["--token-file", &token, "--fault-ttl", "9m"]);
    let mut watcher = attach(&nodes.address(2), &["--token-file", &token]);
    drill.leader();
    drill.request_ok("arm drill 5m a test");
    drill.request_ok("isolate n3");
    wait_for_status(&mut watcher, "the fault", |status| status.to_string().contains("isolate n3"));
    drill.kill();
    wait_for_status(&mut watcher, "the fault to heal", |status| !status.to_string().contains("isolate n3"));
    watcher.request_ok("wait converged");
}

#[test]
#[ignore = "real time"]
fn attach_takes_endpoints_from_context_or_environment() {
    let nodes = Nodes::start(3, true);
    let contexts = nodes.path("contexts.toml");
    let program = || {
        let mut command = clean_command(PROGRAM);
        command.env("RAFT_TUI_CONFIG", &contexts);
        command
    };
    let set = |name: &str, extra_args: &[&str]| {
        let output =
            program().args(["context", "set", name]).args(extra_args).output().expect("the command should run");
        assert!(output.status.success(), "{name}");
    };
    let assert_fails = |environment: &[(&str, &str)], arguments: &[&str], code: i32, expected: &str| {
        let mut command = program();
        command.args(["attach", "--plain"]).args(arguments).envs(environment.iter().copied());
        let output = command.stdin(std::process::Stdio::null()).output().expect("the command should run");
        let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(output.status.code() == Some(code) && stderr.contains(expected), "{arguments:?}: {stderr}");
    };
    assert_fails(&[], &[], 64, "no cluster given");
    assert_fails(&[], &["nonsense"], 64, "is not a control address");
    set("drill", &["--endpoints", &nodes.address(2), "--token-file", &nodes.token("chaos")]);
    set("watch", &["--endpoints", &nodes.address(1), "--token-file", &nodes.token("all"), "--access", "viewer"]);
    set("lab", &["--endpoints", "lab:3"]);
    assert_fails(&[], &["--context", "lab"], 64, "raft-tui --nodes 3");
    assert_fails(&[], &["--context", "dril"], 64, "choose from drill, lab, watch");
    // The first context that was created becomes the current context.
    let mut drill = Program::spawn(program().args(["attach", "--json"]));
    drill.leader();
    drill.request_ok("arm drill 5m a test");
    drill.request_ok("isolate n3");
    let seen = wait_for_status(&mut drill, "the fault", |status| status.to_string().contains("isolate n3"));
    assert!(seen["status"]["cluster"]["faults"].to_string().contains("carl"), "{seen}");
    drill.request_ok("heal");
    let mut watcher = Program::spawn(program().args(["attach", "--json", "--context", "watch"]));
    watcher.leader();
    assert_eq!(watcher.request("arm operate 5m a test")["ok"], false, "the context should limit access");
    // Environment variables override both the endpoints and the token of the current context.
    let mut other = program();
    other.args(["attach", "--json"]).env("RAFT_TUI_ENDPOINTS", nodes.address(3));
    let mut other = Program::spawn(other.env("RAFT_TUI_TOKEN_FILE", nodes.token("operator")));
    other.leader();
    other.request_ok("arm operate 5m a test");
    assert_eq!(other.request("arm drill 5m a test")["ok"], false, "an operator token should not allow drills");
    let operator = nodes.token("operator");
    let mut flag = Program::spawn(program().args(["attach", "--json", "--token-file", &operator]));
    flag.leader();
    assert_eq!(flag.request("arm drill 5m a test")["ok"], false, "the flag should override the context");
}

#[test]
fn attach_to_closed_port_fails_with_hint() {
    let dir = tempfile::tempdir().expect("the temp dir should be created");
    let address = format!("127.0.0.1:{}", free_port());
    let mut command = clean_command(PROGRAM);
    command.args(["attach", "--plain", &address]).stdin(std::process::Stdio::null()).current_dir(&dir);
    let output = command.output().expect("the command should run");
    let printed = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(5), "{printed}");
    assert!(
        printed.contains(&address) && printed.contains("control address") && printed.contains("etcd://"),
        "{printed}"
    );
}

#[test]
#[ignore = "real time"]
fn keep_flag_leaves_nodes_running_and_prints_attach_command() {
    let dir = tempfile::tempdir().expect("the temp dir should be created");
    let data = dir.path().join("data").display().to_string();
    let arguments = ["--processes", "--keep", "--pace", "real", "--nodes", "3", "--data-dir", &data];
    let (printed, status) = run_plain(&arguments, "wait leader\nsubmit SET kept yes\n", dir.path());
    assert!(status.success(), "{printed}");
    let attach_line =
        printed.lines().find(|line| line.contains("raft-tui attach ")).expect("the output should include the address");
    let words: Vec<_> = attach_line.split_whitespace().skip_while(|word| *word != "attach").skip(1).collect();
    let mut console = attach(words[0], &words[1..]);
    console.leader();
    assert_eq!(console.value("read kept"), "yes");

    // Repeating the command leads back to the same nodes, and starts the one that was killed.
    console.request_all_ok(&["arm drill 5m test", "crash n2"]);
    let (again, status) = run_plain(&arguments, "wait converged\nread local via n2 kept\n", dir.path());
    assert!(status.success() && again.contains(attach_line) && again.contains(": yes"), "{again}");
    let (refusal, status) = run_plain(&arguments[2..], "", dir.path());
    assert!(status.code() == Some(73) && refusal.contains(words[0]) && refusal.contains("kill "), "{refusal}");
    for pid in crate::support::processes::pids_matching(&data) {
        if pid != console.id() {
            let pid = rustix::process::Pid::from_raw(pid.cast_signed()).expect("the pid should be valid");
            // The process may have exited already.
            let _ = rustix::process::kill_process(pid, rustix::process::Signal::KILL);
        }
    }
}
