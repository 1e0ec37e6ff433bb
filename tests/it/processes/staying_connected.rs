//! Tests what happens to connected programs while an operator works on their cluster.

use std::fs::File;
use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{ChildStdout, Stdio};

use raft_tui::machine::kv::KvCommand;
use raft_tui::{Client, ErrorKind, SubmitError};
use tokio::runtime::Runtime;

use crate::support::command::{ChildGuard, clean_command, finish};
use crate::support::nodes::{FAILOVER, Nodes, PROGRAM, write_secret};
use crate::support::ports::free_ports;
use crate::support::terminal::Terminal;
use crate::support::wait::{eventually, until};

/// One of each kind of program, all with the token file `own.token`.
struct Programs {
    library: Client,
    runtime: Runtime,
    client: ChildGuard,
    answers: BufReader<ChildStdout>,
    watch: ChildGuard,
    dashboard: Terminal,
}

impl Programs {
    fn connect(nodes: &Nodes) -> Self {
        nodes.console().request_ok("wait converged");
        let token = nodes.path("own.token");
        std::fs::copy(nodes.path("tokens"), &token).expect("the token should be copied");
        let flags =
            ["--endpoints", &nodes.endpoints(), "--token-file", token.to_str().expect("the path should be UTF-8")];
        let spawn = |verb: &str, output: Stdio| {
            let mut command = clean_command(PROGRAM);
            command.args(verb.split(' ')).args(flags).stdin(Stdio::piped()).stdout(output).stderr(Stdio::null());
            ChildGuard(command.spawn().expect("the process should start"))
        };
        let mut client = spawn("client", Stdio::piped());
        let runtime = Runtime::new().expect("the runtime should start");
        let builder = Client::builder(nodes.ids().into_iter().map(|id| nodes.control(id))).token_file(&token);
        let mut programs = Self {
            library: runtime.block_on(builder.connect()).expect("the client should connect"),
            runtime,
            answers: BufReader::new(client.0.stdout.take().expect("the stream should be piped")),
            client,
            watch: spawn(
                "watch -o jsonl",
                File::create(nodes.path("watch.log")).expect("the file should be created").into(),
            ),
            dashboard: Terminal::start(160, 45, &[&["attach"][..], &flags].concat()),
        };
        programs.assert_carry_on(nodes, "first");
        programs
    }

    fn library_writes(&self, key: &str) -> Result<(), SubmitError> {
        let command = KvCommand::Set { key: key.to_owned().into(), value: "1".into() }.encode();
        self.runtime.block_on(self.library.submit(command)).map(drop)
    }

    fn client_writes(&mut self, key: &str) -> String {
        writeln!(
            self.client.0.stdin.as_mut().expect("the stream should be piped"),
            r#"{{"op":1,"f":"set","k":"{key}","a":"1"}}"#
        )
        .expect("the client should be running");
        let mut line = String::new();
        self.answers.read_line(&mut line).expect("the client should answer");
        line
    }

    fn assert_carry_on(&mut self, nodes: &Nodes, key: &str) {
        eventually!(self.client_writes(key).contains(r#""e":"ok""#), "{}", self.client_writes(key));
        let watched = || std::fs::read_to_string(nodes.path("watch.log")).expect("the file should be readable");
        eventually!(self.library_writes(key).is_ok() && watched().contains(&format!("SET {key}")), "{}", watched());
        self.dashboard.until_shown("3 of 3 up");
    }

    fn assert_give_up(&mut self, kind: ErrorKind, code: i32) {
        eventually!(
            self.library_writes("late").expect_err("the write should fail").kind() == kind,
            "{:?}",
            self.library_writes("late")
        );
        for program in [&mut self.client, &mut self.watch] {
            assert_eq!(
                until("an exit", || program.0.try_wait().expect("the status should be available")).code(),
                Some(code)
            );
        }
    }
}

fn snapshot(nodes: &Nodes, line: &str) {
    let output = finish(clean_command(PROGRAM).current_dir(nodes.path("")).arg("snapshot").args(line.split(' ')));
    assert_eq!(output.code, 0, "{output:?}");
}

fn save_backup(nodes: &Nodes) {
    snapshot(nodes, &format!("save backup --endpoints {} --token-file tokens", nodes.endpoints()));
}

/// Stops the nodes, and replaces their data with the backup.
fn restore_backup(nodes: &mut Nodes) {
    for id in 1..=3 {
        nodes.kill(id);
        std::fs::remove_dir_all(nodes.path(&format!("n{id}"))).expect("the directory should be removed");
        snapshot(nodes, &format!("restore backup --id {id} --members 1,2,3 --data-dir n{id}"));
    }
}

fn replace_secret(nodes: &Nodes, name: &str, text: &str) {
    write_secret(&nodes.path("new"), text);
    std::fs::rename(nodes.path("new"), nodes.path(name)).expect("the file should be replaced");
}

#[test]
#[ignore = "real time"]
fn programs_outlast_restarts_and_a_replacement_and_a_rotation_but_not_a_revocation() {
    let mut nodes = Nodes::start(3, FAILOVER);
    let mut programs = Programs::connect(&nodes);
    for id in 1..=3 {
        assert!(nodes.terminate(id).success());
    }
    nodes.start_all();
    programs.assert_carry_on(&nodes, "restarted");

    nodes.discard(2);
    let new = nodes.join();
    let replace = format!("member replace n2 n{new} {}", nodes.peer_address(new));
    let mut console = nodes.console();
    eventually!(console.request(&replace)["ok"] == true, "{:?}", console.recent_output());
    drop(console);
    programs.assert_carry_on(&nodes, "replaced");

    // The programs' file keeps the old token, which the nodes refuse.
    let old = std::fs::read_to_string(nodes.path("tokens")).unwrap();
    let rotated = format!("chaos second {}\n", "d5".repeat(32));
    replace_secret(&nodes, "own.token", &format!("{old}{rotated}"));
    replace_secret(&nodes, "tokens", &rotated);
    until("the revocation", || nodes.ids().into_iter().all(|id| nodes.log(id).contains("token was revoked")));
    programs.assert_carry_on(&nodes, "rotated");

    replace_secret(&nodes, "tokens", &format!("chaos third {}\n", "e6".repeat(32)));
    until("a refusal", || {
        programs.library_writes("revoked").is_err_and(|error| error.kind() == ErrorKind::AccessDenied)
    });
    programs.assert_give_up(ErrorKind::AccessDenied, 77);
}

#[test]
#[ignore = "real time"]
fn programs_never_follow_a_restored_cluster_and_give_up_once_it_has_a_majority() {
    let mut nodes = Nodes::start(3, FAILOVER);
    let mut programs = Programs::connect(&nodes);
    save_backup(&nodes);
    restore_backup(&mut nodes);
    let watch_log = nodes.path("watch.log");
    let watched = || std::fs::read_to_string(&watch_log).unwrap();
    eventually!(watched().contains("no node reports"), "{}", watched());

    nodes.restart(1);
    eventually!(
        programs.client_writes("late").contains("another cluster answers"),
        "{}",
        programs.client_writes("late")
    );
    let error = programs.library_writes("late").unwrap_err();
    assert!(error.kind() == ErrorKind::Unreachable && error.to_string().contains("another cluster"), "{error:?}");
    eventually!(watched().contains("another cluster answers"), "{}", watched());
    assert!(programs.watch.0.try_wait().unwrap().is_none());
    programs
        .dashboard
        .until("advice", |screen| screen.contains("attach again") && !screen.contains("check the network"));

    nodes.restart(2);
    nodes.restart(3);
    programs.assert_give_up(ErrorKind::OtherCluster, 76);
    programs.dashboard.until_shown("attach again");
    assert!(!programs.dashboard.screen().contains("stop n"), "{}", programs.dashboard.screen());
    let keys = nodes.console().value("read LIST");
    assert!(keys.contains("first") && !keys.contains("late"), "{keys}");
}

#[test]
#[ignore = "real time"]
fn programs_give_up_when_the_same_backup_is_restored_again() {
    let mut nodes = Nodes::start(3, FAILOVER);
    nodes.console().request_ok("wait converged");
    save_backup(&nodes);
    restore_backup(&mut nodes);
    nodes.start_all();
    let mut programs = Programs::connect(&nodes);
    for _ in 0..20 {
        programs.assert_carry_on(&nodes, "often");
    }
    let mut load = nodes.command("load");
    load.args(["--clients", "1", "--rate", "5/s", "--duration", "10m", "--mix", "set=1"]);
    let mut load = ChildGuard(load.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap());
    until("the load to write", || {
        finish(nodes.command("read").args(["LIST", "-o", "json"])).stdout.matches("],[").count() >= 2
    });

    restore_backup(&mut nodes);
    nodes.start_all();
    let answer = until("an answer from the new cluster", || {
        let answer = programs.client_writes("late");
        assert!(!answer.contains(r#""e":"ok""#), "{answer}");
        answer.contains(r#""code":"other_cluster""#).then_some(answer)
    });
    assert!(answer.contains(r#""e":"fail""#), "the write should not reach the new cluster: {answer}");
    programs.assert_give_up(ErrorKind::OtherCluster, 76);
    assert_eq!(until("the load to end", || load.0.try_wait().unwrap()).code(), Some(76));
    programs.dashboard.until_shown("attach again");
    assert!(!programs.dashboard.screen().contains("VIOLATED"), "{}", programs.dashboard.screen());
}

#[test]
#[ignore = "real time"]
fn error_names_a_leader_that_only_this_machine_cannot_reach() {
    let closed = format!("127.0.0.1:{}", free_ports(1)[0]);
    let nodes = Nodes::start(3, &["--advertise-control", &closed]);
    let leader = nodes.console().leader();
    let follower = nodes.control(if leader == "n1" { 2 } else { 1 });
    for line in ["submit SET k v", "read k", "snapshot save backup"] {
        let mut command = clean_command(PROGRAM);
        command.current_dir(nodes.path("")).args(line.split(' '));
        let output = finish(command.args(["--endpoints", &follower, "--token-file", "tokens", "--timeout", "2s"]));
        assert!(output.contains_all(&[&format!("{leader} leads, but this machine cannot reach it")]), "{output:?}");
    }
}
