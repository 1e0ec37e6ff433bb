//! Tests servers on real file systems that fill.

use std::io::{BufRead as _, BufReader};
use std::path::PathBuf;
use std::process::{Child, Stdio};

use raft_tui::machine::Bytes;
use raft_tui::machine::kv::{KvCommand, KvPage, KvReply, VALUE_MAX};
use raft_tui::{Client, ErrorKind, SubmitError};

use super::embedded_server::{TestResult, builder, start};
use crate::support::command::clean_command;
use crate::support::ports::free_ports;
use crate::support::require::{Need, require};
use crate::support::shell::Shell;
use crate::support::wait::{retry_async, until};

/// A file system in memory, mounted in the namespace of a child process that ends with its input.
struct Volume {
    holder: Child,
    path: PathBuf,
}

impl Volume {
    fn new(size: &str) -> Self {
        let script = format!("mount -t tmpfs -o size={size},mode=700 none /mnt && echo mounted && exec cat");
        let mut command = clean_command("unshare");
        command.args(["-rm", "sh", "-c", &script]).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut holder = command.spawn().expect("unshare should start");
        let line = BufReader::new(holder.stdout.take().expect("it is piped")).lines().next();
        assert!(line.is_some(), "the volume should be mounted");
        Self { path: format!("/proc/{}/root/mnt", holder.id()).into(), holder }
    }

    /// Creates a file that takes all of the free space but `left` bytes.
    fn fill_with(&self, name: &str, left: u64) -> TestResult {
        let file = std::fs::File::create(self.path.join(name))?;
        let space = rustix::fs::fstatvfs(&file)?;
        Ok(rustix::fs::fallocate(
            &file,
            rustix::fs::FallocateFlags::empty(),
            0,
            space.f_bavail * space.f_frsize - left,
        )?)
    }
}

impl Drop for Volume {
    fn drop(&mut self) {
        let _ = self.holder.wait();
    }
}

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
    if !require(&[Need::UserNamespaces]) {
        return Ok(());
    }
    let volumes = ["400m"; 3].map(Volume::new);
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
    if !require(&[Need::UserNamespaces]) {
        return Ok(());
    }
    let volume = Volume::new("300m");
    let addresses: Vec<_> = free_ports(2).iter().map(|port| format!("127.0.0.1:{port}")).collect();
    let server = builder(1, &volume.path.join("data")).peers([(1, &addresses[0])]).control(&addresses[1]);
    let (mut handle, mut running) = start(server.clone().bootstrap(true)).await?;
    let client = handle.client().await?;
    set(&client, 0).await?;

    volume.fill_with("other", 0)?;
    let shell = Shell::new();
    let check = format!("raft-tui check --expect 1 --endpoints {}", addresses[1]);
    until("the alarm", || shell.run(&check).stdout.contains("out of disk space on n1"));
    shell.expect(&format!("raft-tui why refusals --endpoints {}", addresses[1]), 0, &["out of disk space"]);
    shell.expect(&check, 2, &["CRITICAL", "until space is added"]);
    assert_eq!(set(&client, 1).await.map_err(|error| error.kind()), Err(ErrorKind::NoSpace));
    assert_eq!(list(&client).await?.len(), 1);
    std::fs::remove_file(volume.path.join("other"))?;
    retry_async(async || set(&client, 1).await).await;

    for (leftover, left) in [("1-9.0.tmp", 0), ("1-9.snap", 1 << 20)] {
        handle.stop();
        running.await??;
        volume.fill_with(&format!("data/snap/{leftover}"), left)?;
        (handle, running) = start(server.clone()).await?;
        let client = handle.client().await?;
        assert_eq!(list(&client).await?.len(), 2, "{leftover}");
        set(&client, 1).await?;
    }
    Ok(())
}
