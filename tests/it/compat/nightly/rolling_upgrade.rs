//! A cluster of the last release is upgraded node by node while clients write, and taken back. `tests/upgrade.sh`
//! builds that release and runs this test.

use std::io::{BufRead as _, BufReader, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use raft_tui::machine::kv::{KvCommand, KvQuery, KvReply};
use serde_json::Value;

use crate::support::command::{clean_command, finish};
use crate::support::nodes::{FAILOVER, Nodes, PROGRAM};
use crate::support::wait::{TIMEOUT, until};

const CLIENTS: usize = 16;
/// The number of writes between two upgrade steps. It is large enough to trigger snapshots.
const WRITES_PER_STEP: u64 = 3_000;

fn earlier_program() -> PathBuf {
    std::env::var_os("RAFT_TUI_EARLIER").expect("RAFT_TUI_EARLIER should name the earlier binary").into()
}

/// Returns the program versions of the nodes that are up and lag by fewer than 500 entries.
fn versions_in_sync(nodes: &Nodes) -> Vec<String> {
    let output = nodes.command("status").args(["-o", "json"]).output().expect("the command should run");
    let status: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
    let is_in_sync = |node: &&Value| node["presence"] == "up" && node["lag"].as_u64().is_some_and(|lag| lag < 500);
    let in_sync = status["nodes"].as_array().into_iter().flatten().filter(is_in_sync);
    in_sync.filter_map(|node| node["program"].as_str().map(str::to_owned)).collect()
}

/// Increments a counter until `stop` is set, then asserts that each increment was applied once.
async fn increment_until_stopped(
    client: &raft_tui::Client,
    number: usize,
    stop: &AtomicBool,
    acknowledged: &AtomicU64,
) {
    let key = bytes::Bytes::from(format!("counter-{number}"));
    let mut increments = 0_u64;
    while !stop.load(Ordering::SeqCst) {
        client.submit(KvCommand::Incr { key: key.clone(), delta: 1 }.encode()).await.expect("the write should succeed");
        increments += 1;
        acknowledged.fetch_add(1, Ordering::SeqCst);
    }
    let reply = client.read(KvQuery::Get { key }.encode()).await.expect("the read should succeed");
    assert_eq!(
        KvReply::decode(&reply).expect("the reply should decode"),
        KvReply::Value(Some(increments.to_string().into()))
    );
}

#[test]
#[ignore = "needs the binary of an earlier release: run tests/upgrade.sh"]
fn rolling_upgrade_under_load_applies_every_write_once() {
    let mut nodes = Nodes::prepare(3, &["--snapshot-entries", "1000"]);
    nodes.use_program(&earlier_program());
    nodes.start_all();
    let runtime = tokio::runtime::Runtime::new().expect("the runtime should start");
    let client = raft_tui::Client::builder(nodes.ids().into_iter().map(|id| nodes.control(id)));
    let client = client.token_file(nodes.path("tokens")).client_timeout(TIMEOUT);
    let client = runtime.block_on(client.connect()).expect("the connection should succeed");
    let stop = AtomicBool::new(false);
    let acknowledged = AtomicU64::new(0);
    let write_more = || {
        let goal = acknowledged.load(Ordering::SeqCst) + WRITES_PER_STEP;
        until("clients write", || (acknowledged.load(Ordering::SeqCst) >= goal).then_some(()));
    };
    let stop = &stop;
    let acknowledged = &acknowledged;
    let client = &client;
    std::thread::scope(|scope| {
        let clients = (0..CLIENTS).map(|number| increment_until_stopped(client, number, stop, acknowledged));
        scope.spawn(|| runtime.block_on(futures_util::future::join_all(clients)));
        let upgrade = scope.spawn(|| {
            for (program, is_new) in [(PathBuf::from(PROGRAM), true), (earlier_program(), false)] {
                nodes.use_program(&program);
                let mut versions = Vec::new();
                for id in nodes.ids() {
                    write_more();
                    assert!(nodes.terminate(id).success(), "{}", nodes.stderr_tail(id));
                    write_more();
                    nodes.restart(id);
                    versions =
                        until("all nodes are in sync", || Some(versions_in_sync(&nodes)).filter(|all| all.len() == 3));
                    let writes = acknowledged.load(Ordering::SeqCst);
                    println!("restarted n{id} after {writes} writes; the nodes run {versions:?}");
                }
                assert!(versions.iter().all(|it| (it == env!("CARGO_PKG_VERSION")) == is_new), "{versions:?}");
            }
            write_more();
        });
        // Stop the clients before checking the result, so that they also stop if the upgrade fails.
        let upgraded = upgrade.join();
        stop.store(true, Ordering::SeqCst);
        upgraded.expect("the upgrade should succeed");
    });
    println!("{} writes were acknowledged, and each was applied exactly once", acknowledged.load(Ordering::SeqCst));
}

/// Returns a subcommand of `program` that connects to the nodes.
fn connected(program: &Path, nodes: &Nodes, arguments: &[&str]) -> Command {
    let mut command = clean_command(program);
    command.args(arguments).args(["--endpoints", &nodes.endpoints(), "--token-file"]).arg(nodes.path("tokens"));
    command
}

/// A drill holds only if it can prove its fault, for which it needs the kinds of faults and halts.
fn check_console(console: &Path, nodes: &Nodes) {
    let drills = ["drill", "run", "--yes", "kill-leader", "full-disk", "isolate-leader"];
    let output = finish(&mut connected(console, nodes, &drills));
    assert!(output.code == 0 && output.contains_all(&["3 held"]), "{output:?}");
}

/// Stops each node in turn while a client increments a counter, which needs the right retries.
fn check_client(program: &Path, nodes: &mut Nodes) {
    let mut command = connected(program, nodes, &["client", "--timeout", "30s"]);
    let mut client = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let mut requests = client.stdin.take().unwrap();
    let mut replies = BufReader::new(client.stdout.take().unwrap()).lines();

    let mut counts = Vec::new();
    for id in nodes.ids() {
        for op in 0..200 {
            writeln!(requests, r#"{{"op":{op},"f":"incr","k":"counter","a":1}}"#).unwrap();
        }
        assert!(nodes.terminate(id).success());

        for line in replies.by_ref().take(200) {
            let reply: Value = serde_json::from_str(&line.unwrap()).unwrap();
            counts.push(reply["r"].as_u64().unwrap_or_else(|| panic!("{reply}")));
        }
        nodes.restart(id);
        until("all nodes are in sync", || versions_in_sync(nodes).len() == 3);
    }

    drop(requests);
    assert!(client.wait().unwrap().success());
    counts.sort_unstable();
    assert_eq!(counts, Vec::from_iter(1..=600));
}

#[test]
#[ignore = "needs the binary of an earlier release: run tests/upgrade.sh"]
fn consoles_and_clients_of_either_release_work_with_nodes_of_the_other() {
    let (earlier, current) = (earlier_program(), PathBuf::from(PROGRAM));
    for (of_nodes, of_user) in [(&current, &earlier), (&earlier, &current)] {
        let mut nodes = Nodes::prepare(3, FAILOVER);
        nodes.use_program(of_nodes);
        nodes.start_all();
        until("all nodes are in sync", || versions_in_sync(&nodes).len() == 3);

        check_console(of_user, &nodes);
        check_client(of_user, &mut nodes);
    }
}
