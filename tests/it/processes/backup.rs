//! Tests disaster recovery on real nodes, from a backup or from a single surviving node.

use std::path::Path;
use std::process::{Output, Stdio};
use std::sync::Arc;
use std::time::Duration;

use raft_tui::engine::{AttachSpec, attach};
use raft_tui::machine::kv::KvCommand;
use raft_tui::machine::sessions::{SessionRequest, Stamp};
use raft_tui::model::{Access, RefusalCode};
use raft_tui::node::ClientOutcome;
use raft_tui::server::control::client::{Connection, ConnectionSpec};
use raft_tui::server::control::protocol::{ControlReply, ControlRequest};
use raft_tui::session::{BackupError, BackupSpec};
use raft_tui::transport::net::Tcp;
use serde_json::Value;

use crate::support::command::clean_command;
use crate::support::members::{
    Member, NodeProcess, node, read, run_subcommand, status, three_members, wait_for_alarm, write,
};
use crate::support::node_dirs::tree;
use crate::support::nodes::PROGRAM;
use crate::support::ports::free_port;
use crate::support::scripted::spec;
use crate::support::wait::{TIMEOUT, until};

fn raft_tui(arguments: &[&str]) -> Output {
    let mut command = clean_command(PROGRAM);
    command.args(arguments).stdin(Stdio::null()).output().expect("the command should run")
}

/// Runs the binary, and returns its exit code and combined output.
fn run(arguments: &[&str]) -> (Option<i32>, String) {
    let output = raft_tui(arguments);
    let printed = [output.stdout, output.stderr].concat();
    (output.status.code(), String::from_utf8_lossy(&printed).into_owned())
}

fn run_ok(arguments: &[&str]) -> String {
    let (code, printed) = run(arguments);
    assert_eq!(code, Some(0), "{arguments:?}: {printed}");
    printed
}

fn path_str(path: &Path) -> &str {
    path.to_str().expect("the path should be UTF-8")
}

fn address(port: u16) -> String {
    format!("127.0.0.1:{port}")
}

/// Returns a copy of a node's settings with a different data directory.
fn with_data_dir(member: &Member, dir: &Path) -> Member {
    Member { dir: dir.to_owned(), ..member.clone() }
}

#[test]
#[ignore = "real time"]
fn restored_cluster_has_backup_data_and_refuses_old_nodes() {
    let root = tempfile::tempdir().expect("the temp dir should be created");
    let mut members = three_members(root.path(), &[]);
    for member in members.values_mut() {
        member.cluster = None;
    }
    let controls: Vec<_> = members.values().map(|member| member.control).collect();
    let mut running: Vec<_> = members.values().map(Member::start).collect();
    write(&controls, "a", "before");
    let file = root.path().join("a.backup");
    let save =
        ["snapshot", "save", path_str(&file), "--endpoints", &address(controls[0]), "-o", "json", "--timeout", "30s"];
    let printed: Value = serde_json::from_str(&run_ok(&save)).expect("the JSON should parse");
    assert_eq!((&printed["summary"], &printed["voters"][2]), (&"1 key".into(), &"n3".into()), "{printed}");
    assert_eq!(
        printed,
        serde_json::from_str::<Value>(&run_ok(&["snapshot", "inspect", path_str(&file), "-o", "json"]))
            .expect("the JSON should parse")
    );
    assert!(masked_console_is_denied_backup(controls[0], &root.path().join("hidden")));
    write(&controls, "a", "after");
    let (code, message) = run(&save);
    assert!(code == Some(73) && message.contains("--force"), "{code:?}: {message}");

    // Stop n1 and n2, but leave n3 of the old cluster running.
    running.drain(..2);
    let new = |id: u64| with_data_dir(&members[&id], &root.path().join(format!("new-{id}")));
    let _new: Vec<_> = (1..=2)
        .map(|id| {
            let dir = new(id).dir;
            let id_text = id.to_string();
            let printed = run_ok(&[
                "snapshot",
                "restore",
                path_str(&file),
                "--id",
                &id_text,
                "--members",
                "1,2,3",
                "--data-dir",
                path_str(&dir),
            ]);
            assert!(printed.contains(&format!("raft-tui node --id {id} --cluster demo")), "{printed}");
            new(id).start()
        })
        .collect();
    assert_eq!(read(&controls[..2], "a"), "before");
    write(&controls[..2], "b", "new");
    let message = wait_for_alarm(&controls[..1], 1, "backup");
    assert!(message.contains("n3"), "{message}");
    assert_ne!(read_local(controls[2], "b"), "new", "the old node should not receive new writes");

    // A corrupt backup is refused, and no data directory is created.
    let mut bytes = std::fs::read(&file).expect("the file should be readable");
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    std::fs::write(&file, bytes).expect("the file should be writable");
    let dir = new(3).dir;
    for arguments in [&["inspect", path_str(&file)][..], &["restore", path_str(&file), "--data-dir", path_str(&dir)]] {
        let (code, message) = run(&[&["snapshot"], arguments].concat());
        assert!(code == Some(65) && message.contains("is damaged"), "{code:?}: {message}");
    }
    assert!(!dir.exists());
}

#[test]
fn command_retried_after_restore_is_not_applied_twice() {
    let root = tempfile::tempdir().expect("the temp dir should be created");
    let first = three_members(root.path(), &[]).remove(&1).expect("the node should exist");
    let alone = Member { cluster: None, peers: [(1, first.listen)].into(), ..first };
    let running = alone.start();
    write(&[alone.control], "n", "1");
    let opened = in_session(alone.control, SessionRequest::Open);
    let ControlReply::Client(ClientOutcome::Applied { position, .. }) = opened else { panic!("{opened:?}") };
    let increment = |number, unanswered| SessionRequest::Submit {
        stamp: Stamp { session: position.index.0, number, unanswered },
        command: KvCommand::Incr { key: "n".into(), delta: 1 }.encode(),
    };
    let first_reply = in_session(alone.control, increment(1, 1));
    let file = root.path().join("a.backup");
    run_ok(&["snapshot", "save", path_str(&file), "--endpoints", &address(alone.control), "--timeout", "30s"]);
    drop(running);
    let new = with_data_dir(&alone, &root.path().join("new"));
    run_ok(&["snapshot", "restore", path_str(&file), "--data-dir", path_str(&new.dir)]);
    let _running = new.start();
    assert_eq!(read(&[new.control], "n"), "2");
    assert_eq!(in_session(new.control, increment(1, 1)), first_reply, "a retry should get the original reply");
    assert_eq!(read(&[new.control], "n"), "2");
    in_session(new.control, increment(2, 2));
    assert_eq!(read(&[new.control], "n"), "3", "the session should still work");
}

/// Sends a client session request directly to the leader, so that the test chooses the sequence
/// number.
fn in_session(control: u16, request: SessionRequest) -> ControlReply {
    let runtime = tokio::runtime::Runtime::new().expect("the runtime should start");
    runtime.block_on(async {
        let connection = Connection::open(ConnectionSpec { access: Access::Operator, ..spec(address(control)) });
        let arm = ControlRequest::Arm { access: Access::Operator, duration_ms: 60_000, reason: "a test".into() };
        let armed = connection.client().request(arm, None, TIMEOUT).await;
        assert!(matches!(armed, Ok(ControlReply::Done(_))), "{armed:?}");
        connection
            .client()
            .request(ControlRequest::InSession(request), None, TIMEOUT)
            .await
            .expect("the node should reply")
    })
}

/// Requests a backup from a console that masks stored values, and returns whether it was denied. A
/// backup would reveal those values.
fn masked_console_is_denied_backup(control: u16, file: &Path) -> bool {
    let spec = AttachSpec { mask_values: Some(true), ..AttachSpec::new(Arc::new(Tcp), vec![address(control)]) };
    let runtime = tokio::runtime::Runtime::new().expect("the runtime should start");
    let saved = runtime.block_on(async {
        let (session, _guard) = attach(spec).await.expect("the connection should succeed");
        let backup = BackupSpec { file, overwrite: false, via: None, timeout: Duration::from_secs(30), taken_at_s: 0 };
        session.backups.save(backup).await
    });
    let is_denied = matches!(saved, Err(BackupError::Refused(refused)) if refused.code == RefusalCode::AccessDenied);
    is_denied && !file.exists()
}

fn read_local(control: u16, key: &str) -> String {
    String::from_utf8_lossy(&run_subcommand("read", &[control], &[key, "--level", "local"]).stdout).trim().to_owned()
}

#[test]
#[ignore = "real time"]
fn sole_survivor_recovers_and_grows_back_to_three_nodes() {
    let root = tempfile::tempdir().expect("the temp dir should be created");
    let members = three_members(root.path(), &[]);
    let controls: Vec<_> = members.values().map(|member| member.control).collect();
    let running: Vec<NodeProcess> = members.values().map(Member::start).collect();
    write(&controls, "a", "old");
    until("n2 to apply the write", || (read_local(controls[1], "a") == "old").then_some(()));
    let old = path_str(&members[&2].dir).to_owned();
    let recover = ["recover", "--data-dir", &old, "--as-only-member"];
    let (code, message) = run(&[&recover[..], &["--yes", "--cluster", "another"]].concat());
    assert!(code == Some(73) && message.contains("in use"), "{code:?}: {message}");
    drop(running);

    let before = tree(Path::new(&old));
    let (code, message) = run(&recover);
    assert!(code == Some(77) && message.contains("type n2") && message.contains("are lost"), "{code:?}: {message}");
    assert!(!Path::new(&format!("{old}.recovered")).exists());
    // Name the new cluster explicitly with `--cluster`. The old cluster was created with a fixed
    // ID, instead of one derived from a name.
    run_ok(&[&recover[..], &["--yes", "--cluster", "demo"]].concat());
    let (code, message) = run(&[&recover[..], &["--yes"]].concat());
    assert!(code == Some(73) && message.contains("is not empty"), "{code:?}: {message}");

    assert_eq!(tree(Path::new(&old)), before, "the old directory should be unchanged");
    let alone = Member {
        cluster: None,
        peers: [(2, members[&2].listen)].into(),
        ..with_data_dir(&members[&2], Path::new(&format!("{old}.recovered")))
    };
    let survivor = alone.start();
    assert_eq!(read(&[alone.control], "a"), "old");
    let mut all = vec![alone.control];
    let mut others = Vec::new();
    for id in [4, 5] {
        let listen = free_port();
        let control = free_port();
        let mut command = clean_command(PROGRAM);
        command.args(["node", "--id", &id.to_string(), "--join", &address(alone.listen), "--listen", &address(listen)]);
        command.args(["--control", &address(control), "--data-dir", path_str(&root.path().join(id.to_string()))]);
        others.push(crate::support::capture::spawn(command.stdout(Stdio::null())));
        until("the node to be added", || {
            let add = ["member", "add", &format!("n{id}"), &address(listen), "--arm", "test"];
            run_subcommand("ctl", &[alone.control], &add).status.success().then_some(())
        });
        all.push(control);
    }
    assert_eq!(node(&status(&all), 5)["run_state"], "running");
    // The two new members form a majority without the recovered node.
    drop(survivor);
    write(&all[1..], "b", "new");
    assert_eq!(read(&all[1..], "a"), "old");
    for mut child in others {
        child.kill().expect("the signal should be sent");
        child.wait().expect("the process should exit");
    }
}

#[test]
fn restore_refuses_more_members_than_a_node_accepts() {
    let shell = crate::support::shell::Shell::new();
    shell.ok("raft-tui snapshot save backup --endpoints lab:1");
    let members = (1..=26).map(|id| id.to_string()).collect::<Vec<_>>().join(",");
    let output = shell.run(&format!("raft-tui snapshot restore backup -d large --members {members}"));
    assert!(
        output.code != 0 && output.contains_all(&["the limit is 25"]) && !shell.path("large").exists(),
        "{output:?}"
    );
}
