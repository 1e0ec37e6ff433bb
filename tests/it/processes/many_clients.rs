//! Tests nodes with many separate clients, and with more than they can take.

use std::os::unix::fs::PermissionsExt as _;

use futures_util::future::join_all;
use raft_tui::machine::kv::{self, KvReply};
use raft_tui::{Client, ClientBuilder, ErrorKind};

use crate::support::nodes::{Nodes, PROGRAM};
use crate::support::require::{Need, require};
use crate::support::shell::Shell;
use crate::support::wait::{TIMEOUT, retry_async};

pub(super) fn builder(nodes: &Nodes) -> ClientBuilder {
    Client::builder(nodes.endpoints().split(',')).token_file(nodes.path("tokens")).client_timeout(TIMEOUT)
}

pub(super) async fn connect(builder: &ClientBuilder) -> Client {
    retry_async(async || Box::pin(builder.clone().connect()).await).await
}

async fn increment(client: Client) -> i64 {
    let command = kv::parse_command("INCR n").expect("the command should be valid");
    let applied = client.submit(command).await.expect("the write should be applied");
    let Ok(KvReply::Number(number)) = KvReply::decode(&applied.reply) else { panic!("{applied:?}") };
    number
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a high limit of open files, alone"]
async fn separate_clients_write_once_each_through_failovers() {
    write_through_failovers(150).await;
}

mod nightly {
    use super::*;
    use crate::support::command::ChildGuard;
    use crate::support::ports::free_port;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "needs a high limit of open files, alone"]
    async fn a_thousand_clients_write_once_each_through_failovers() {
        write_through_failovers(1_000).await;
    }

    /// Such a port looks up the user of each connection.
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "needs a high limit of open files, alone"]
    async fn port_without_tokens_admits_the_most_clients_at_once() {
        if !require(&[Need::OpenFiles(8_192)]) {
            return;
        }
        let shell = Shell::new();
        let control = format!("127.0.0.1:{}", free_port());
        let node = "exec raft-tui node --id 1 --peers 1=127.0.0.1:1 --listen 127.0.0.1:0 --bootstrap -d data";
        let mut node = shell.command(&format!("{node} --control {control} 2> log"));
        let _node = ChildGuard(node.spawn().expect("the node should start"));
        let builder = Client::builder([&control]).client_timeout(TIMEOUT);
        increment(connect(&builder).await).await;

        let began = std::time::Instant::now();
        let clients = join_all((0..4_096).map(|_| connect(&builder))).await;
        println!("4,096 clients connected in {:?}", began.elapsed());
        let numbers = join_all(clients.iter().cloned().map(increment)).await;
        assert_eq!(numbers.into_iter().max(), Some(4_097));
        assert!(!shell.read("data/raft-tui.log").contains("cannot tell which user"));
    }
}

async fn write_through_failovers(count: i64) {
    if !require(&[Need::OpenFiles(4_096)]) {
        return;
    }
    let shell = Shell::new();
    shell.ok("raft-tui certs --out . --nodes 3");
    let [ca, certificate, key] =
        ["ca.pem", "n{id}.pem", "n{id}.key"].map(|name| shell.path(name).display().to_string());
    let mut nodes = Nodes::start(3, &["--tls-ca", &ca, "--tls-cert", &certificate, "--tls-key", &key]);
    let builder = builder(&nodes).tls_ca(&ca);
    let mut clients = Vec::new();
    for _ in 0..count / 50 {
        clients.extend(join_all((0..50).map(|_| connect(&builder))).await);
    }
    let mut numbers = join_all(clients.iter().cloned().map(increment)).await;

    // In the second round, all clients have to return to the node that was killed in the first.
    for round in 0..2 {
        retry_async(async || clients[0].admin().transfer_leadership(1).await).await;
        let mut writes: tokio::task::JoinSet<_> = clients.iter().cloned().map(increment).collect();
        if round == 0 {
            numbers.push(writes.join_next().await.expect("there are writes").expect("the write should not panic"));
            nodes.kill(1);
            nodes.restart(1);
        }
        numbers.extend(writes.join_all().await);
    }
    numbers.sort_unstable();
    assert!(numbers.into_iter().eq(1..=3 * count), "a write was lost or applied twice");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real time"]
async fn client_beyond_the_limit_is_told_so_and_the_operator_gets_in() {
    let shell = Shell::new();
    shell.write("limited", format!("#!/bin/sh\nulimit -n 160\nexec '{PROGRAM}' \"$@\"\n"));
    std::fs::set_permissions(shell.path("limited"), std::fs::Permissions::from_mode(0o700))
        .expect("the file should exist");
    let mut nodes = Nodes::prepare(1, &[]);
    nodes.use_program(&shell.path("limited"));
    nodes.start_all();
    let builder = builder(&nodes);
    let mut clients = join_all((0..20).map(|_| connect(&builder))).await;
    join_all(clients.iter().cloned().map(increment)).await;

    let limit = "limit of 20 clients, because it may open only 160 files";
    let refusal = builder.clone().connect().await.expect_err("the node should be full");
    assert!(refusal.kind() == ErrorKind::NotReady && refusal.to_string().contains(limit), "{refusal}");
    let flags =
        format!("--endpoints {} --token-file {} --timeout 1m", nodes.endpoints(), nodes.path("tokens").display());
    shell.expect(&format!("raft-tui submit INCR n {flags}"), 5, &[limit]);
    let list = format!(r#"echo '{{"op":1,"f":"list","after":"m"}}' | raft-tui client {flags}"#);
    shell.expect(&list, 1, &[r#""code":"busy""#, limit]);
    shell.expect(&format!("raft-tui check --expect 1 {flags}"), 1, &[limit]);
    assert!(nodes.log(1).contains(limit));

    clients.truncate(10);
    assert_eq!(increment(connect(&builder).await).await, 21);
    shell.expect(&list, 0, &[r#""r":[["n","21"]],"more":false"#]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real time"]
async fn writes_leave_nothing_in_the_audit_log_unless_they_give_a_reason() {
    let shell = Shell::new();
    let mut nodes = Nodes::start(1, &[]);
    let flags =
        format!("--endpoints {} --token-file {} --timeout 1m", nodes.endpoints(), nodes.path("tokens").display());
    increment(connect(&builder(&nodes)).await).await;
    shell.ok(&format!("raft-tui submit INCR n {flags}"));
    shell.expect(&format!(r#"echo '{{"op":1,"f":"set","k":"a","a":"b"}}' | raft-tui client {flags}"#), 0, &[r#""ok""#]);
    shell.ok(&format!("raft-tui submit INCR n --arm correction {flags}"));
    assert!(nodes.terminate(1).success());
    let audit = std::fs::read_to_string(nodes.path("n1/audit.log")).expect("the file should be readable");
    let armings: Vec<_> = audit.lines().filter(|line| line.contains(r#""what":"arm"#)).collect();
    assert!(armings.len() == 1 && armings[0].contains("correction"), "{audit}");
}
