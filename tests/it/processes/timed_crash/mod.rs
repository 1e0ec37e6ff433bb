//! Tests `crash NODE for TIME` and injected halts on nodes that the console has not started.

#[cfg(target_os = "linux")]
mod nightly;

use std::net::TcpStream;
use std::path::Path;

use serde_json::Value;

use crate::support::command::{clean_command, finish};
use crate::support::http;
use crate::support::nodes::{FAILOVER, Nodes, PROGRAM};
use crate::support::ports::free_ports;
use crate::support::program::Program;
use crate::support::terminal::Terminal;
use crate::support::wait::{eventually, retry};

fn status(nodes: &Nodes) -> Value {
    serde_json::from_str(&finish(nodes.command("status").args(["-o", "json"])).stdout).unwrap_or_default()
}

fn until_state(nodes: &Nodes, id: usize, state: &str) {
    eventually!(status(nodes)["nodes"][id - 1]["run_state"] == state, "n{id} is not {state}: {}", status(nodes));
}

fn assert_refused(console: &mut Program, line: &str, reason: &str) {
    let answer = console.request(line);
    assert!(answer["ok"] == false && answer.to_string().contains(reason), "`{line}`: {answer}");
}

#[test]
fn crashed_node_stays_closed_and_locked_until_its_restart() {
    let metrics = format!("127.0.0.1:{}", free_ports(1)[0]);
    let mut nodes = Nodes::start(1, &["--metrics", &metrics]);
    let mut console = nodes.console();
    console.request_all_ok(&["submit SET city Oslo", "crash n1 for 10m"]);

    until_state(&nodes, 1, "crashed");
    assert!(status(&nodes)["faults"].to_string().contains(r#""crash n1""#), "{}", status(&nodes));
    assert!(std::fs::read_to_string(nodes.path("n1/audit.log")).unwrap().contains("crash n1 for 10m"));
    assert!(TcpStream::connect(nodes.peer_address(1)).is_err());
    for (path, code) in [("/livez", 200), ("/readyz", 503), ("/metrics", 503)] {
        assert_eq!(retry(|| http::request(&metrics, "GET", path)).0, code, "{path}");
    }
    assert!(std::fs::File::open(nodes.path("n1/lock")).unwrap().try_lock().is_err());
    assert_eq!(finish(clean_command(PROGRAM).args(["status", &nodes.control(1)])).code, 77);

    // Another console may restart it, and needs no arming for that.
    let restarted = finish(nodes.command("ctl").args(["restart", "n1"]));
    assert_eq!(restarted.code, 0, "{restarted:?}");
    console.request_ok("wait leader");
    assert!(console.value("read city").contains("Oslo"));
    assert_refused(&mut console, "restart n1", "crash n1 for");

    console.request_ok("crash n1 for 10m");
    assert!(nodes.terminate(1).success());
}

#[test]
#[ignore = "real time"]
fn crash_ends_at_its_time_at_heal_and_without_its_console() {
    let nodes = Nodes::start(1, FAILOVER);
    let mut console = nodes.console();
    console.request_all_ok(&["slow-disk n1 1ms", "crash n1 for 300ms", "wait leader"]);
    assert!(status(&nodes)["faults"].to_string().contains("slow-disk n1"));
    console.request_all_ok(&["crash n1 for 10m", "heal", "wait leader", "crash n1 for 10m"]);
    console.finish();
    until_state(&nodes, 1, "running");

    let mut console = nodes.console();
    console.request_ok("crash n1 for 10m");
    console.kill();
    until_state(&nodes, 1, "running");
    assert!(nodes.log(1).contains("its console stopped responding"));

    let why = finish(&mut nodes.command("why"));
    assert!(!why.contains_all(&["has restarted"]) && !why.contains_all(&["keeps restarting"]), "{why:?}");
}

/// The console is gone, so it cannot send its faults again. A node that has kept them says when they end.
#[test]
fn node_keeps_its_other_faults_through_a_crash() {
    let nodes = Nodes::start(1, FAILOVER);
    let (mut owner, mut crasher) = (nodes.console(), nodes.console());
    owner.request_all_ok(&["slow-disk n1 1ms", "skew-clock n1 2"]);
    crasher.request_ok("crash n1 for 10m");
    owner.kill();
    crasher.request_all_ok(&["restart n1", "wait leader"]);

    let audit = || std::fs::read_to_string(nodes.path("n1/audit.log")).unwrap();
    eventually!(["heal slow-disk n1", "heal skew-clock n1"].iter().all(|end| audit().contains(end)), "{}", audit());
}

#[test]
#[ignore = "real time"]
fn node_that_an_injected_disk_fault_has_halted_waits_for_its_restart() {
    let nodes = Nodes::start(1, FAILOVER);
    let mut console = nodes.console();
    console.request_ok("submit SET city Oslo");
    for (fault, remedy) in [("fail-disk n1", "restart n1"), ("fill-disk n1", "heal")] {
        console.request_ok(fault);
        assert_eq!(console.request("submit SET other 1")["ok"], false);
        until_state(&nodes, 1, "halted");
        console.request_ok("status");
        assert_eq!(console.count_lines(&format!("healed: {fault}")), 0, "{:?}", console.recent_output());
        console.request_all_ok(&[remedy, "wait leader"]);
        assert!(console.value("read city").contains("Oslo"));
    }
}

#[test]
#[ignore = "real time"]
fn node_that_might_not_come_back_refuses_and_keeps_running() {
    let dir = tempfile::tempdir().unwrap();
    let config = dir.path().join("node.toml");
    let program = dir.path().join("raft-tui");
    std::fs::write(&config, "").unwrap();
    assert_eq!(finish(clean_command("cp").args([Path::new(PROGRAM), &program])).code, 0);
    let mut nodes = Nodes::prepare(1, &["--config", config.to_str().unwrap()]);
    nodes.use_program(&program);
    nodes.start_all();
    let mut console = nodes.console();

    for (text, reason) in [("id = ", "no longer load"), ("metrics = '127.0.0.1:0'", "`metrics` has changed")] {
        std::fs::write(&config, text).unwrap();
        assert_refused(&mut console, "crash n1 for 1s", reason);
    }
    std::fs::remove_file(&config).unwrap();
    assert_eq!(finish(clean_command("mkfifo").arg(&config)).code, 0);
    assert_refused(&mut console, "crash n1 for 1s", "is a pipe");
    std::fs::remove_file(&program).unwrap();
    std::fs::write(&program, "another release").unwrap();
    assert_refused(&mut console, "crash n1 for 1s", "has been replaced");
    assert_eq!(nodes.log(1).matches("peers on").count(), 1, "{}", nodes.log(1));

    // Such a node exits after an injected disk fault, so that its supervisor takes over.
    console.request_ok("fail-disk n1");
    console.request("submit SET city Oslo");
    assert_eq!(nodes.wait_for_exit(1), Some(74));
}

#[cfg(target_os = "linux")]
#[test]
#[ignore = "needs util-linux and user namespaces"]
fn node_with_a_full_disk_refuses_until_it_has_room() {
    use crate::support::require::{Need, require};
    use crate::support::volume::Volume;

    if !require(&[Need::UserNamespaces, Need::Program("fallocate")]) {
        return;
    }
    let volume = Volume::new("size=300m");
    let mut nodes = Nodes::prepare(1, &["--bootstrap"]);
    std::os::unix::fs::symlink(&volume.path, nodes.path("n1")).unwrap();
    nodes.start_all();
    let mut console = nodes.console();
    volume.fill_with(".nfs0", 200 << 20).unwrap();
    assert_refused(&mut console, "crash n1 for 1s", "a node needs 256.0 MiB");
    std::fs::remove_file(volume.path.join(".nfs0")).unwrap();
    console.request_all_ok(&["crash n1 for 10m", "restart n1", "wait leader"]);
}

#[test]
#[ignore = "real time"]
fn no_node_crashes_and_no_drill_begins_if_one_node_would_refuse() {
    let nodes = Nodes::start(3, &[]);
    let mut console = nodes.console();
    console.request_ok("wait converged");
    std::fs::write(nodes.path("n2/lease"), "damaged").unwrap();
    assert_refused(&mut console, "crash all for 1s", "might not come back");

    let mut drill = clean_command(PROGRAM);
    drill.args(["drill", "run", "kill-leader", "--yes", "--endpoints", &nodes.endpoints(), "--token-file"]);
    let output = finish(drill.arg(nodes.path("tokens")));
    assert!(output.code == 77 && output.contains_all(&["could not restart n2"]), "{output:?}");
    assert!(nodes.ids().into_iter().all(|id| !nodes.log(id).contains("audit: crash")));
}

#[test]
#[ignore = "real time"]
fn halted_node_exits_if_it_could_wait_but_not_start() {
    let mut nodes = Nodes::start(1, FAILOVER);
    let mut console = nodes.console();
    std::fs::write(nodes.path("n1/lease"), "damaged").unwrap();
    console.request_ok("fail-disk n1");
    console.request("submit SET city Oslo");
    assert_eq!(nodes.wait_for_exit(1), Some(74));
}

#[tokio::test(flavor = "multi_thread")]
async fn embedded_server_refuses() {
    let nodes = Nodes::prepare(1, &[]);
    let builder = raft_tui::Server::builder().id(1).peers([(1, nodes.peer_address(1))]).control(nodes.control(1));
    let builder = builder.data_dir(nodes.path("n1")).token_file(nodes.path("tokens")).bootstrap(true).chaos(true);
    tokio::spawn(builder.start().await.unwrap().run_until(std::future::pending()));
    assert_refused(&mut nodes.console(), "crash n1 for 1s", "embedded in another program");
}

#[test]
#[ignore = "real time"]
fn backup_of_a_cluster_without_faults_is_restored_into_one_that_allows_them() {
    let production = crate::support::processes::Nodes::start(1, false);
    let mut staging = Nodes::prepare(1, &[]);
    let run = |line: &str| finish(clean_command(PROGRAM).current_dir(staging.path("")).args(line.split(' '))).code;
    for line in ["submit SET city Oslo", "snapshot save backup"] {
        assert_eq!(run(&format!("{line} --timeout 60s --endpoints {}", production.address(1))), 0);
    }
    assert_ne!(run("snapshot restore backup -d n1 --chaos"), 0);
    assert_eq!(run("snapshot restore backup -d n1 --chaos --cluster proof"), 0);
    staging.start_all();
    let mut console = staging.console();
    console.request_all_ok(&["crash n1 for 1m", "restart n1", "wait leader"]);
    assert_eq!(console.value("read city"), "Oslo");
}

#[test]
fn nodes_of_the_console_come_back_too() {
    let mut console = Program::start(&["--nodes", "1", "--memory", "--pace", "real"]);
    console.request_all_ok(&["wait leader", "submit SET city Oslo", "crash n1 for 200ms"]);
    eventually!(console.request("read city")["ok"] == true, "n1 has not come back");
    assert_refused(&mut console, "crash n1 for 11m", "10m");
}

#[test]
#[ignore = "real time"]
fn attached_dashboard_crashes_and_restarts_with_its_keys() {
    let nodes = Nodes::start(3, &[]);
    let follower = if nodes.console().leader() == "n1" { 2 } else { 1 };
    let tokens = nodes.path("tokens");
    let mut terminal =
        Terminal::start(120, 36, &["attach", &nodes.endpoints(), "--token-file", tokens.to_str().unwrap()]);
    terminal.until_shown("3 of 3 up");
    terminal.press(":arm drill 5m test\r");
    terminal.until_shown("armed for");
    terminal.press(&format!("{follower}c"));
    terminal.until_shown(&format!("crash n{follower} for 60s"));
    // A dialog ignores keys for a moment after it has opened.
    retry(|| {
        terminal.press("\r");
        if status(&nodes)["nodes"][follower - 1]["run_state"] == "crashed" { Ok(()) } else { Err(terminal.screen()) }
    });
    terminal.until_shown("is down by an injected fault");
    terminal.press("r");
    terminal.until_shown("3 of 3 up");
    assert!(nodes.log(follower as u64).contains("audit: restart"));
}

#[test]
#[ignore = "real time"]
fn drills_need_no_hook_or_are_refused_before_any_fault() {
    let nodes = Nodes::start(3, &[]);
    nodes.console().request_ok("wait converged");
    let drill = |arguments: &[&str]| {
        let mut command = clean_command(PROGRAM);
        command.args(["drill", "run", "--yes", "--endpoints", &nodes.endpoints(), "--token-file"]);
        finish(command.arg(nodes.path("tokens")).args(arguments))
    };
    for name in ["freeze-leader", "flipped-byte", "replace-member"] {
        for output in [drill(&[name]), drill(&[name, "--dry-run"])] {
            assert!(output.code == 77 && output.contains_all(&["--processes or --simulated"]), "{output:?}");
        }
    }
    assert!(nodes.ids().into_iter().all(|id| !nodes.log(id).contains("audit: crash")));
    let suite = drill(&["replace-member", "kill-follower"]);
    assert!(suite.contains_all(&["was down and has restarted", "1 held, 0 broke, 1 not run"]), "{suite:?}");
}

#[cfg(target_os = "linux")]
#[test]
#[ignore = "real time"]
fn crashes_under_load_lose_no_write_and_leak_no_descriptor() {
    use crate::support::load::Load;
    use crate::support::sweep::sweep;

    let nodes = Nodes::start(3, FAILOVER);
    let mut console = nodes.console();
    let load = Load::start(&nodes, &["--clients", "4", "--rate", "200/s", "--keys", "10"]);
    let descriptors = || std::fs::read_dir(format!("/proc/{}/fd", nodes.pid(1))).unwrap().count();
    let mut at_first = None;
    for round in 0..sweep(12, 200) {
        load.wait_for_successes(load.successes() + 20);
        let target = ["n1", "leader", "n2", "leader", "n3", "all"][round % 6];
        // The node refuses if its role has just changed.
        eventually!(console.request(&format!("crash {target} for 10m"))["ok"] == true, "{:?}", console.recent_output());
        if target == "n1" {
            // The load may not have connected again at the first count.
            let limit = *at_first.get_or_insert_with(descriptors) + 2;
            eventually!(descriptors() <= limit, "{} descriptors after {round} crashes", descriptors());
        }
        console.request_ok("restart all");
    }
    load.wait_for_successes(load.successes() + 20);
    load.finish();
}
