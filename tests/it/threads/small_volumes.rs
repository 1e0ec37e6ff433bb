//! Tests servers on real file systems that fill.

use raft_tui::machine::Bytes;
use raft_tui::machine::kv::{KvCommand, KvPage, KvReply, VALUE_MAX};
use raft_tui::storage::contract::model::{Log, put};
use raft_tui::{Client, ErrorKind, ServerBuilder, SubmitError};

use super::embedded_server::{TestResult, builder, start};
use crate::support::node_dirs::{Form, copy, open, recover, try_open};
use crate::support::ports::free_ports;
use crate::support::require::{Need, require};
use crate::support::shell::Shell;
use crate::support::volume::Volume;
use crate::support::wait::{retry_async, until};

const NEEDS: &[Need] = &[Need::UserNamespaces, Need::Program("fallocate")];

fn entry(number: usize) -> (Bytes, Bytes) {
    (format!("k{number:05}").into(), vec![number as u8; VALUE_MAX].into())
}

async fn set(client: &Client, number: usize) -> Result<(), SubmitError> {
    let (key, value) = entry(number);
    client.submit(KvCommand::Set { key, value }.encode()).await.map(drop)
}

async fn list(client: &Client) -> TestResult<Vec<(Bytes, Bytes)>> {
    let mut all = Vec::new();
    let mut page = KvPage::first("");
    loop {
        let KvReply::Entries(entries, more) = KvReply::decode(&client.read(page.encode()).await?)? else {
            return Err("the page was refused".into());
        };
        page.after = entries.last().map(|(key, _)| key.clone());
        all.extend(entries);
        if !more {
            return Ok(all);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs user namespaces"]
async fn cluster_fills_its_volumes_and_resumes_after_half_of_the_keys_are_deleted() -> TestResult {
    if !require(NEEDS) {
        return Ok(());
    }
    let volumes = ["size=400m"; 3].map(Volume::new);
    let addresses: Vec<_> = free_ports(7).iter().map(|port| format!("127.0.0.1:{port}")).collect();
    let mut servers = Vec::new();
    for (id, volume) in (1..).zip(&volumes) {
        let server = builder(id, &volume.path.join("data")).peers((1..=3).zip(&addresses)).bootstrap(true);
        servers.push(start(server.control(&addresses[id as usize + 2])).await?.0);
    }
    let client = servers[0].client().await?;
    let mut keys = 0;
    let refusal = loop {
        match set(&client, keys).await {
            Ok(()) => keys += 1,
            Err(refusal) => break refusal,
        }
    };
    assert!(matches!(refusal, SubmitError::NotApplied(_)) && refusal.kind() == ErrorKind::NoSpace, "{refusal}");
    assert!(keys > 600, "only {keys} keys fit");
    let shell = Shell::new();
    client.admin().backup(shell.path("full.backup")).await?;
    let newcomer = builder(4, &shell.path("n4")).listen(&addresses[6]).join([&addresses[0]]);
    servers.push(start(newcomer).await?.0);
    client.admin().add_voter(4, &addresses[6]).await?;

    for number in 0..keys / 2 {
        client.submit(KvCommand::Delete { key: entry(number).0 }.encode()).await?;
    }
    let end = keys + keys / 8;
    for number in keys..end {
        retry_async(async || set(&client, number).await).await;
    }
    assert!(list(&client).await?.into_iter().eq((keys / 2..end).map(entry)), "the keys differ");
    assert!(servers.iter().all(|server| server.status().is_some()), "a server has stopped");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs user namespaces"]
async fn server_outlasts_a_full_volume_and_starts_despite_its_leftovers() -> TestResult {
    if require(NEEDS) {
        for form in Form::BOTH {
            Box::pin(outlast_a_full_volume(form)).await?;
        }
    }
    Ok(())
}

async fn outlast_a_full_volume(form: Form) -> TestResult {
    let volume = Volume::new("size=300m");
    let addresses = free_addresses();
    let server = single_server(&volume, &addresses).snapshot_entries(1);
    let (mut handle, mut running) = start(server.clone().bootstrap(true)).await?;
    let client = handle.client().await?;
    // Three values outgrow the database.
    let keys = if form == Form::File { 3 } else { 1 };
    for number in 0..keys {
        set(&client, 10 + number).await?;
    }

    // A disk that fills in the middle of a write halts the node, so let the snapshots finish.
    let shell = Shell::new();
    until("the last snapshot", || {
        let status = shell.run(&format!("raft-tui status -o json --endpoints {}", addresses[1])).stdout;
        let node = serde_json::from_str::<serde_json::Value>(&status).unwrap_or_default()["nodes"][0].take();
        // A snapshot file has a record beside it.
        let files = volume.path.join("data/snap").read_dir().map_or(0, Iterator::count);
        node["applied"].is_u64() && node["snapshot"] == node["applied"] && files == 2 * usize::from(form == Form::File)
    });
    volume.fill_with("other", 0)?;
    let check = format!("raft-tui check --expect 1 --endpoints {}", addresses[1]);
    until("the alarm", || shell.run(&check).stdout.contains("out of disk space on n1"));
    shell.expect(&format!("raft-tui why refusals --endpoints {}", addresses[1]), 0, &["out of disk space"]);
    shell.expect(&check, 2, &["CRITICAL", "until space is added"]);
    assert_eq!(set(&client, 1).await.map_err(|error| error.kind()), Err(ErrorKind::NoSpace));
    assert_eq!(list(&client).await?.len(), keys);
    std::fs::remove_file(volume.path.join("other"))?;
    retry_async(async || set(&client, 1).await).await;

    for (leftover, left) in [("1-9.0.tmp", 0), ("1-9.snap", 1 << 20)] {
        handle.stop();
        running.await??;
        volume.fill_with(&format!("data/snap/{leftover}"), left)?;
        (handle, running) = start(server.clone()).await?;
        let client = handle.client().await?;
        assert_eq!(list(&client).await?.len(), keys + 1, "{leftover}");
        set(&client, 1).await?;
    }
    Ok(())
}

fn single_server(volume: &Volume, addresses: &[String]) -> ServerBuilder {
    builder(1, &volume.path.join("data")).peers([(1, &addresses[0])]).control(&addresses[1])
}

fn free_addresses() -> Vec<String> {
    free_ports(2).iter().map(|port| format!("127.0.0.1:{port}")).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs user namespaces"]
async fn emptied_store_resumes_on_the_smallest_volume_that_the_manual_allows() -> TestResult {
    if !require(NEEDS) {
        return Ok(());
    }
    let volume = Volume::new("size=512m");
    let (handle, _running) = start(single_server(&volume, &free_addresses()).bootstrap(true)).await?;
    // This stands for an audit log of the largest size.
    std::fs::write(volume.path.join("audit"), vec![1; 40 << 20])?;
    let client = handle.client().await?;
    // Each round leaves the journals at another length.
    for _ in 0..3 {
        let mut keys = 1;
        retry_async(async || set(&client, 0).await).await;
        while set(&client, keys).await.is_ok() {
            keys += 1;
        }
        for number in 0..keys {
            retry_async(async || client.submit(KvCommand::Delete { key: entry(number).0 }.encode()).await).await;
        }
    }
    retry_async(async || set(&client, 0).await).await;
    assert_eq!(list(&client).await?.len(), 1);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs user namespaces"]
async fn volume_without_inodes_counts_as_full() -> TestResult {
    if !require(NEEDS) {
        return Ok(());
    }
    let volume = Volume::new("size=2g,nr_inodes=300");
    let addresses = free_addresses();
    let (handle, _running) = start(single_server(&volume, &addresses).snapshot_entries(1).bootstrap(true)).await?;
    let client = handle.client().await?;
    set(&client, 0).await?;
    let other = volume.path.join("other");
    std::fs::create_dir(&other)?;
    for name in 0..rustix::fs::statvfs(&other)?.f_favail - 10 {
        std::fs::write(other.join(name.to_string()), "")?;
    }
    let shell = Shell::new();
    let status = format!("raft-tui status --endpoints {}", addresses[1]);
    until("the alarm", || shell.run(&status).stdout.contains("inodes"));
    assert_eq!(set(&client, 1).await.map_err(|error| error.kind()), Err(ErrorKind::NoSpace));
    std::fs::remove_dir_all(other)?;
    retry_async(async || set(&client, 1).await).await;
    Ok(())
}

#[test]
#[ignore = "needs user namespaces"]
fn start_that_has_no_room_for_a_copy_of_the_journal_gives_the_space_back() -> TestResult {
    if !require(NEEDS) {
        return Ok(());
    }
    let volume = Volume::new("size=100m");
    let [clean, crashed] = ["clean", "crashed"].map(|name| volume.path.join(name));
    let mut log = Log::default();
    let mut store = open(&clean);
    put(&mut store, &[log.append(1, 20, 100_000)]);
    copy(&clean, &crashed);
    drop(store);
    volume.fill_with("other", 1 << 20)?;
    assert!(try_open(&crashed).is_err_and(|error| error.is_no_space()));
    assert!(!crashed.join("journal.aside").exists());
    // After a clean stop, a node does without the copy.
    log.assert_is(&recover(&clean));
    std::fs::remove_file(volume.path.join("other"))?;
    log.assert_is(&recover(&crashed));
    Ok(())
}
