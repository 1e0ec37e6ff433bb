//! Tests nodes under a real memory limit, whose client keeps adding data.

use std::os::unix::fs::PermissionsExt as _;

use raft_tui::machine::Bytes;
use raft_tui::machine::kv::{KvCommand, KvReply, VALUE_MAX};
use raft_tui::{Client, ErrorKind, SubmitError};

use super::many_clients::{builder, connect};
use crate::support::command::finish;
use crate::support::nodes::{Nodes, PROGRAM};
use crate::support::shell::Shell;
use crate::support::wait::until;

fn key(number: usize) -> Bytes {
    format!("k{number:05}").into()
}

async fn set(client: &Client, number: usize) -> Result<(), SubmitError> {
    let command = KvCommand::Set { key: key(number), value: vec![number as u8; VALUE_MAX].into() };
    client.submit(command.encode()).await.map(drop)
}

/// Returns the number of keys that were accepted.
async fn fill(client: &Client) -> usize {
    for number in 0..10_000 {
        if let Err(error) = set(client, number).await {
            assert!(error.kind() == ErrorKind::NoSpace && error.to_string().contains("memory"), "{error}");
            return number;
        }
    }
    panic!("the memory should fill")
}

async fn fills_restarts_and_empties(limit: &str) {
    let shell = Shell::new();
    // Each worker thread has a stack, which both limits count.
    shell.write("limited", format!("#!/bin/sh\nulimit {limit}\nTOKIO_WORKER_THREADS=2 exec '{PROGRAM}' \"$@\"\n"));
    std::fs::set_permissions(shell.path("limited"), std::fs::Permissions::from_mode(0o700))
        .expect("the file should exist");
    let mut nodes = Nodes::prepare(3, &[]);
    nodes.use_program(&shell.path("limited"));
    nodes.start_all();
    let client = connect(&builder(&nodes)).await;
    set(&client, 0).await.expect("the first write should succeed");

    // The third node returns to a snapshot of the full state.
    nodes.kill(3);
    let keys = fill(&client).await;
    assert!(keys > 600, "only {keys} values fit");
    nodes.kill(1);
    nodes.kill(2);
    nodes.start_all();
    let client = connect(&builder(&nodes)).await;
    until("the diagnosis", || finish(&mut nodes.command("why")).stdout.contains("out of memory on n1 n2 n3"));

    for number in 0..keys {
        let applied = client.submit(KvCommand::Delete { key: key(number) }.encode()).await;
        let reply = applied.expect("a deletion should succeed").reply;
        assert_eq!(reply, KvReply::Deleted(true).encode(), "key {number}");
    }
    set(&client, 0).await.expect("writes should resume");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real time"]
async fn cluster_survives_a_limit_on_its_data() {
    fills_restarts_and_empties("-d 200000").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real time, long"]
async fn cluster_survives_a_limit_on_its_addresses() {
    fills_restarts_and_empties("-v 400000").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real time"]
async fn node_says_so_before_it_loads_a_snapshot_that_cannot_fit() {
    let nodes = Nodes::start(1, &[]);
    let client = connect(&builder(&nodes)).await;
    for number in 0..1_200 {
        set(&client, number).await.expect("the write should succeed");
    }
    let shell = Shell::new();
    client.admin().backup(shell.path("backup")).await.expect("the backup should be taken");
    shell.ok("raft-tui snapshot restore backup --data-dir restored --cluster copy");
    let output = shell.run(
        "ulimit -c 0 -d 70000; TOKIO_WORKER_THREADS=2 raft-tui node --id 1 -d restored --cluster copy \
         --peers 1=127.0.0.1:0 --listen 127.0.0.1:0 --control 127.0.0.1:0",
    );
    assert!(output.code != 0 && output.contains_all(&["loading a snapshot of 7", "higher limit"]), "{output:?}");
}
