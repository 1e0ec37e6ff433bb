//! The worst day, with real nodes: a cluster begins anew with a backup, and a survivor goes on alone.

use std::path::Path;
use std::process::{Command, Output, Stdio};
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

use crate::support::members::{Member, Running, alarm, ask, free_port, node, read, status, three, write};
use crate::support::node_dirs::tree;
use crate::support::scripted::spec;
use crate::support::wait::{TIMEOUT, until};

fn raft_tui(arguments: &[&str]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_raft-tui"));
    command.args(arguments).stdin(Stdio::null()).output().expect("it starts")
}

/// Exit code, and what it said.
fn told(arguments: &[&str]) -> (Option<i32>, String) {
    let output = raft_tui(arguments);
    let said = [output.stdout, output.stderr].concat();
    (output.status.code(), String::from_utf8_lossy(&said).into_owned())
}

fn good(arguments: &[&str]) -> String {
    let (code, said) = told(arguments);
    assert_eq!(code, Some(0), "{arguments:?}: {said}");
    said
}

fn text(path: &Path) -> &str {
    path.to_str().expect("it is text")
}

fn at(port: u16) -> String {
    format!("127.0.0.1:{port}")
}

/// The same node with another folder.
fn in_folder(member: &Member, dir: &Path) -> Member {
    Member { dir: dir.to_owned(), ..member.clone() }
}

#[test]
fn a_cluster_begins_with_a_backup_and_refuses_the_nodes_of_the_old_one() {
    let root = tempfile::tempdir().expect("a folder");
    let mut members = three(root.path(), &[]);
    for member in members.values_mut() {
        member.cluster = None;
    }
    let controls: Vec<_> = members.values().map(|member| member.control).collect();
    let mut running: Vec<_> = members.values().map(Member::start).collect();
    write(&controls, "a", "before");
    let file = root.path().join("a.backup");
    let save = ["snapshot", "save", text(&file), "--endpoints", &at(controls[0]), "-o", "json", "--timeout", "30s"];
    let said: Value = serde_json::from_str(&good(&save)).expect("a document");
    assert_eq!((&said["summary"], &said["voters"][2]), (&"1 key".into(), &"n3".into()), "{said}");
    assert_eq!(
        said,
        serde_json::from_str::<Value>(&good(&["snapshot", "inspect", text(&file), "-o", "json"])).expect("the same")
    );
    assert!(is_refused_where_values_are_hidden(controls[0], &root.path().join("hidden")));
    write(&controls, "a", "after");
    let (code, why) = told(&save);
    assert!(code == Some(73) && why.contains("--force"), "{code:?}: {why}");

    // The old n3 stays.
    running.drain(..2);
    let new = |id: u64| in_folder(&members[&id], &root.path().join(format!("new-{id}")));
    let _new: Vec<_> = (1..=2)
        .map(|id| {
            let (dir, id_text) = (new(id).dir, id.to_string());
            let said = good(&[
                "snapshot",
                "restore",
                text(&file),
                "--id",
                &id_text,
                "--members",
                "1,2,3",
                "--data-dir",
                text(&dir),
            ]);
            assert!(said.contains(&format!("raft-tui node --id {id} --cluster demo")), "{said}");
            new(id).start()
        })
        .collect();
    assert_eq!(read(&controls[..2], "a"), "before");
    write(&controls[..2], "b", "new");
    let why = alarm(&controls[..1], 1, "backup");
    assert!(why.contains("n3"), "{why}");
    assert_ne!(read_local(controls[2], "b"), "new", "the old node is none of them");

    // A damaged copy makes nothing.
    let mut bytes = std::fs::read(&file).expect("read");
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    std::fs::write(&file, bytes).expect("written");
    let dir = new(3).dir;
    for arguments in [&["inspect", text(&file)][..], &["restore", text(&file), "--data-dir", text(&dir)]] {
        let (code, why) = told(&[&["snapshot"], arguments].concat());
        assert!(code == Some(65) && why.contains("is damaged"), "{code:?}: {why}");
    }
    assert!(!dir.exists());
}

#[test]
fn a_command_that_acted_before_the_backup_does_not_act_again_after_it_was_restored() {
    let root = tempfile::tempdir().expect("a folder");
    let first = three(root.path(), &[]).remove(&1).expect("there is one");
    let alone = Member { cluster: None, peers: [(1, first.listen)].into(), ..first };
    let running = alone.start();
    write(&[alone.control], "n", "1");
    let opened = in_session(alone.control, SessionRequest::Open);
    let ControlReply::Client(ClientOutcome::Applied { position, .. }) = opened else { panic!("{opened:?}") };
    let count = |number, unanswered| SessionRequest::Submit {
        stamp: Stamp { session: position.index.0, number, unanswered },
        command: KvCommand::Incr { key: "n".into(), delta: 1 }.encode(),
    };
    let told = in_session(alone.control, count(1, 1));
    let file = root.path().join("a.backup");
    good(&["snapshot", "save", text(&file), "--endpoints", &at(alone.control), "--timeout", "30s"]);
    drop(running);
    let new = in_folder(&alone, &root.path().join("new"));
    good(&["snapshot", "restore", text(&file), "--data-dir", text(&new.dir)]);
    let _running = new.start();
    assert_eq!(read(&[new.control], "n"), "2");
    assert_eq!(in_session(new.control, count(1, 1)), told, "the reply is the same");
    assert_eq!(read(&[new.control], "n"), "2");
    in_session(new.control, count(2, 2));
    assert_eq!(read(&[new.control], "n"), "3", "the session goes on");
}

/// Asks a node that leads, as a client does that numbers its commands itself.
fn in_session(control: u16, request: SessionRequest) -> ControlReply {
    let runtime = tokio::runtime::Runtime::new().expect("threads start");
    runtime.block_on(async {
        let line = Connection::open(ConnectionSpec { access: Access::Operator, ..spec(at(control)) });
        let arm = ControlRequest::Arm { access: Access::Operator, duration_ms: 60_000, reason: "a test".into() };
        let armed = line.client().request(arm, None, TIMEOUT).await;
        assert!(matches!(armed, Ok(ControlReply::Done(_))), "{armed:?}");
        line.client().request(ControlRequest::InSession(request), None, TIMEOUT).await.expect("it runs")
    })
}

/// A session that hides values gets no file with all of them.
fn is_refused_where_values_are_hidden(control: u16, file: &Path) -> bool {
    let spec = AttachSpec { mask_values: Some(true), ..AttachSpec::new(Arc::new(Tcp), vec![at(control)]) };
    let runtime = tokio::runtime::Runtime::new().expect("threads start");
    let saved = runtime.block_on(async {
        let (session, _guard) = attach(spec).await.expect("it is let in");
        let wanted = BackupSpec { file, replaces: false, via: None, within: Duration::from_secs(30), taken_at_s: 0 };
        session.backups.save(wanted).await
    });
    let is_denied = matches!(saved, Err(BackupError::Refused(refused)) if refused.code == RefusalCode::AccessDenied);
    is_denied && !file.exists()
}

fn read_local(control: u16, key: &str) -> String {
    String::from_utf8_lossy(&ask("read", &[control], &[key, "--level", "local"]).stdout).trim().to_owned()
}

#[test]
fn one_survivor_of_three_goes_on_alone_and_becomes_three_again() {
    let root = tempfile::tempdir().expect("a folder");
    let members = three(root.path(), &[]);
    let controls: Vec<_> = members.values().map(|member| member.control).collect();
    let running: Vec<Running> = members.values().map(Member::start).collect();
    write(&controls, "a", "old");
    until("n2 has it too", || (read_local(controls[1], "a") == "old").then_some(()));
    let old = text(&members[&2].dir).to_owned();
    let recover = ["recover", "--data-dir", &old, "--as-only-member"];
    let (code, why) = told(&[&recover[..], &["--yes", "--cluster", "another"]].concat());
    assert!(code == Some(73) && why.contains("in use"), "{code:?}: {why}");
    drop(running);

    let before = tree(Path::new(&old));
    let (code, why) = told(&recover);
    assert!(code == Some(77) && why.contains("type n2") && why.contains("are lost"), "{code:?}: {why}");
    assert!(!Path::new(&format!("{old}.recovered")).exists());
    // The id of this test's cluster was not derived from a name.
    good(&[&recover[..], &["--yes", "--cluster", "demo"]].concat());
    let (code, why) = told(&[&recover[..], &["--yes"]].concat());
    assert!(code == Some(73) && why.contains("is not empty"), "{code:?}: {why}");

    assert_eq!(tree(Path::new(&old)), before, "the old folder stays as it was");
    let alone = Member {
        cluster: None,
        peers: [(2, members[&2].listen)].into(),
        ..in_folder(&members[&2], Path::new(&format!("{old}.recovered")))
    };
    let survivor = alone.start();
    assert_eq!(read(&[alone.control], "a"), "old");
    let mut all = vec![alone.control];
    let mut others = Vec::new();
    for id in [4, 5] {
        let (listen, control) = (free_port(), free_port());
        let mut command = Command::new(env!("CARGO_BIN_EXE_raft-tui"));
        command.args(["node", "--id", &id.to_string(), "--join", &at(alone.listen), "--listen", &at(listen)]);
        command.args(["--control", &at(control), "--data-dir", text(&root.path().join(id.to_string()))]);
        others.push(crate::support::quiet::spawn(command.stdout(Stdio::null())));
        until("it is added", || {
            let add = ["member", "add", &format!("n{id}"), &at(listen), "--arm", "test"];
            ask("ctl", &[alone.control], &add).status.success().then_some(())
        });
        all.push(control);
    }
    assert_eq!(node(&status(&all), 5)["run_state"], "running");
    // Any two of three are enough now.
    drop(survivor);
    write(&all[1..], "b", "new");
    assert_eq!(read(&all[1..], "a"), "old");
    for mut child in others {
        child.kill().expect("a process of our own");
        child.wait().expect("a process of our own");
    }
}

#[test]
fn restore_refuses_more_members_than_a_node_accepts() {
    let shell = crate::support::shell::Shell::new();
    shell.ok("raft-tui snapshot save backup --endpoints lab:1");
    let members = (1..=26).map(|id| id.to_string()).collect::<Vec<_>>().join(",");
    let ran = shell.run(&format!("raft-tui snapshot restore backup -d large --members {members}"));
    assert!(ran.code != 0 && ran.has(&["the limit is 25"]) && !shell.path("large").exists(), "{ran:?}");
}
