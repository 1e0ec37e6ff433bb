//! Older copies, backups and the loss of a majority, on servers with a store of their own.

use raft_tui::storage::faults::Survival;
use raft_tui::storage::memory::MemoryDisk;
use raft_tui::{NodeError, ServerBuilder, ServerHandle};
use tokio::task::JoinHandle;

use super::embedded_server::{TestResult, assert_value, builder, set, start};
use crate::support::ports::free_ports;
use crate::support::shell::Shell;
use crate::support::wait::with_timeout;

type Running = Vec<(ServerHandle, JoinHandle<Result<(), NodeError>>)>;

struct Servers {
    builders: Vec<ServerBuilder>,
    disks: Vec<MemoryDisk>,
}

fn on_disk(builder: &ServerBuilder, disk: &MemoryDisk) -> ServerBuilder {
    let disk = disk.clone();
    builder.clone().storage(move |identity| disk.open(identity))
}

impl Servers {
    fn new(shell: &Shell, name: &str, count: u64) -> Self {
        let peers: Vec<_> = (1..).zip(free_ports(count as _).iter().map(|port| format!("127.0.0.1:{port}"))).collect();
        let disks: Vec<_> = peers.iter().map(|_| MemoryDisk::new()).collect();
        let plain =
            (1..=count).map(|id| builder(id, &shell.path(&format!("{name}{id}"))).peers(peers.clone()).bootstrap(true));
        Self { builders: plain.zip(&disks).map(|(it, disk)| on_disk(&it.snapshot_entries(3), disk)).collect(), disks }
    }

    /// Returns the same servers on copies of their stores.
    fn copy(&self) -> Self {
        let disks: Vec<_> = self.disks.iter().map(MemoryDisk::copy).collect();
        for disk in &disks {
            disk.crash(|_| Survival::Kept);
        }
        Self {
            builders: self.builders.iter().zip(&disks).map(|(builder, disk)| on_disk(builder, disk)).collect(),
            disks,
        }
    }

    async fn start(&self) -> TestResult<Running> {
        let mut running = Vec::new();
        for builder in &self.builders {
            running.push(start(builder.clone()).await?);
        }
        Ok(running)
    }

    async fn assert_serve(&self, value: &'static str) -> TestResult {
        let running = self.start().await?;
        assert_value(&running[0].0.client().await?, value).await?;
        write_and_stop(running, "later").await
    }
}

async fn stop(running: Running) -> TestResult {
    for (node, task) in running {
        node.stop();
        task.await??;
    }
    Ok(())
}

/// Stops the servers once all have applied the write.
async fn write_and_stop(running: Running, value: &'static str) -> TestResult {
    let index = set(&running[0].0.client().await?, value).await?;
    for (node, _) in &running {
        with_timeout(node.wait_for(|status| status.applied_index >= index)).await;
    }
    stop(running).await
}

/// On one thread, each start begins before the runtime has closed the ports of the previous one.
#[tokio::test]
#[ignore = "real time"]
async fn a_copy_from_an_earlier_run_is_refused_until_the_right_store_is_back() -> TestResult {
    let shell = Shell::new();
    let servers = Servers::new(&shell, "n", 1);
    write_and_stop(servers.start().await?, "old").await?;
    let older = servers.copy();
    write_and_stop(servers.start().await?, "new").await?;
    for name in ["a", "b", "c"] {
        // A recovery opens the copy too, which raises its epoch.
        assert_eq!(Servers::new(&shell, name, 1).builders[0].recover(&older.builders[0])?.len(), 1);
    }
    for _ in 0..4 {
        let error = older.start().await.unwrap_err();
        assert!(error.to_string().contains("older copy"), "{error}");
    }
    servers.assert_serve("new").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real time"]
async fn starts_on_a_copy_from_the_last_run_are_not_permanent() -> TestResult {
    for count in [1, 3] {
        let shell = Shell::new();
        let servers = Servers::new(&shell, "n", count);
        let running = servers.start().await?;
        let older = servers.copy();
        write_and_stop(running, "new").await?;
        for _ in 0..2 {
            if count == 1 {
                assert!(older.start().await.unwrap_err().to_string().contains("once had entry"));
            } else {
                stop(older.start().await?).await?;
            }
        }
        servers.assert_serve("new").await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real time"]
async fn a_backup_and_a_survivor_each_become_a_new_cluster() -> TestResult {
    let shell = Shell::new();
    let old = Servers::new(&shell, "old", 3);
    let running = old.start().await?;
    set(&running[0].0.client().await?, "saved").await?;
    running[0].0.admin().await?.backup(shell.path("backup")).await?;
    write_and_stop(running, "newest").await?;

    let restored = Servers::new(&shell, "restored", 2);
    for builder in restored.builders.iter().cycle().take(4) {
        builder.restore(shell.path("backup"))?;
    }
    restored.assert_serve("saved").await?;
    let used = restored.builders[0].clone().data_dir(shell.path("other")).restore(shell.path("backup"));
    assert!(used.unwrap_err().to_string().contains("has been used"));

    let recovered = Servers::new(&shell, "recovered", 1);
    assert!(recovered.builders[0].recover(&old.builders[1]).unwrap_err().to_string().contains("id(2)"));
    // This leaves a filled store without its data directory, as an interrupted call does.
    recovered.builders[0].clone().data_dir(shell.path("lost")).recover(&old.builders[0])?;
    assert_eq!(recovered.builders[0].recover(&old.builders[0])?, [""; 0]);
    recovered.assert_serve("newest").await
}
