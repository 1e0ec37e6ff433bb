//! Compares raft-tui with other Raft libraries in memory, with three nodes and 256-byte commands.
//!
//! The libraries alternate within a round and share the same driver loops. Only applied commands
//! are counted.

mod open_raft;
mod ours;
mod raft_rs;

use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use bytes::Bytes;
use serde::Serialize;
use tokio::task::JoinSet;

use crate::measure::{WARM_UP, keep};
use crate::report::{Report, grouped, spread, table};
use crate::systems::Kind;

pub(crate) const COMMAND_BYTES: u64 = 256;
const NODES: u64 = 3;
/// The number of proposal batches between two reads of the clock.
const TURNS: u64 = 64;
/// The number of applied entries between two log compactions.
const COMPACT_EVERY: u64 = 50_000;
const KEEP_ENTRIES: u64 = 5_000;
/// The grace period for commands that are in flight when the load ends.
const LAST_ANSWERS: Duration = Duration::from_secs(10);

const ABOUT: &str = "Three nodes, commands of 256 B.\n\n\
    Cores run on one thread, and their disks answer at once. raft-rs needs a store to read from and has its `MemStorage`; the \
    core of raft-tui keeps its log itself, and hashes it. Both compact their logs each 50,000 entries. \
    `raft-rs` is given one proposal a call, as raft-tui is. \
    `raft-rs, batched` is given all of a turn in one message, and has `batch_append`.\n\n\
    Clusters run on one tokio runtime, with a machine that counts bytes. raft-tui is `Cluster::builder().in_memory()` with its \
    client, which has sessions and time-outs and finds the leader. openraft has a queue as its log and calls as its network, \
    and its leader is called directly.";

/// The layer at which the libraries are compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Layer {
    Core,
    Cluster,
}

impl Layer {
    pub(crate) fn name(self, in_flight: u64) -> String {
        match self {
            Self::Core => format!("Cores, {in_flight} proposals a turn"),
            Self::Cluster => format!("Cluster in memory, {in_flight} clients"),
        }
    }
}

/// One measurement of one library.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct MemoryRun {
    pub(crate) layer: Layer,
    pub(crate) system: &'static str,
    pub(crate) round: u64,
    /// The number of commands in flight. This is the batch size when bare Raft cores are measured,
    /// and the number of clients when a cluster is.
    pub(crate) in_flight: u64,
    pub(crate) per_second: f64,
}

/// A set of connected Raft cores, with the first as leader.
trait Cores {
    /// Submits a batch of proposals, and delivers messages until none are left.
    fn turn(&mut self, proposals: u64, command: &Bytes) -> anyhow::Result<()>;

    /// The index up to which the leader has applied.
    fn applied(&self) -> u64;

    /// The first index in the leader's log.
    #[cfg(test)]
    fn first_index(&self) -> u64;
}

/// A client of an in-process cluster.
trait Submit: Clone + Send + 'static {
    /// Returns when the leader has applied the command.
    fn apply(&self, command: Bytes) -> impl Future<Output = anyhow::Result<()>> + Send;
}

/// Measures each library once.
pub(crate) async fn round(report: &mut Report, round: u64, duration: Duration) {
    let mut add = |layer: Layer, system, in_flight, rate: anyhow::Result<f64>| {
        let what = format!("{system}, {}, round {round}", layer.name(in_flight).to_lowercase());
        keep(report, &what, rate, |report, per_second| {
            crate::say(&format!("{what}: {per_second:.0} a second"));
            report.in_memory.push(MemoryRun { layer, system, round, in_flight, per_second });
        });
    };
    for count in [64, 256] {
        add(Layer::Core, Kind::RaftTui.name(), count, cores(ours::Group::new(), count, duration).await);
        for (name, is_batched) in [("raft-rs", false), ("raft-rs, batched", true)] {
            add(Layer::Core, name, count, cores(raft_rs::Group::new(is_batched), count, duration).await);
        }
    }
    for count in [64, 1_024] {
        add(Layer::Cluster, Kind::RaftTui.name(), count, ours::cluster(count, duration).await);
        add(Layer::Cluster, "openraft", count, open_raft::cluster(count, duration).await);
    }
}

fn command() -> Bytes {
    vec![7; COMMAND_BYTES as usize].into()
}

/// Measures the proposals per second after a warm-up.
async fn cores(cores: anyhow::Result<impl Cores>, proposals: u64, duration: Duration) -> anyhow::Result<f64> {
    let mut cores = cores?;
    let command = command();
    let begins = Instant::now() + WARM_UP;
    let mut done = 0;
    let mut took = Duration::ZERO;
    while took < duration {
        let before = cores.applied();
        let began = Instant::now();
        (0..TURNS).try_for_each(|_| cores.turn(proposals, &command))?;
        if began >= begins {
            took += began.elapsed();
            done += TURNS * proposals;
        }
        ensure!(cores.applied() == before + TURNS * proposals, "not all proposals were applied");
        // Yield so that Ctrl-C can be handled.
        tokio::task::yield_now().await;
    }
    Ok(done as f64 / took.as_secs_f64())
}

/// Measures the commands per second of closed-loop clients. There are no per-command timers,
/// because their overhead would be significant at these rates.
async fn clients(cluster: impl Submit, count: u64, duration: Duration) -> anyhow::Result<f64> {
    let begins = Instant::now() + WARM_UP;
    let ends = begins + duration;
    let mut clients = JoinSet::new();
    for _ in 0..count {
        let cluster = cluster.clone();
        let command = command();
        clients.spawn(async move {
            let mut done = 0;
            loop {
                cluster.apply(command.clone()).await?;
                let now = Instant::now();
                if now >= ends {
                    return Ok(done);
                }
                done += u64::from(now >= begins);
            }
        });
    }
    let each = tokio::time::timeout_at((ends + LAST_ANSWERS).into(), clients.join_all()).await.context("no answer")?;
    Ok(each.into_iter().sum::<anyhow::Result<u64>>()? as f64 / duration.as_secs_f64())
}

pub(crate) fn markdown(text: &mut String, all: &[MemoryRun]) {
    let rows = grouped(all, |one| (one.layer, one.in_flight, one.system))
        .map(|((layer, count, system), of)| [layer.name(count), system.to_owned(), spread(&of, |one| one.per_second)]);
    table(text, "In memory, against raft-rs 0.7 and openraft 0.10", ABOUT, ["what", "library", "per second"], rows);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_raft_library_applies_a_full_batch_per_turn_and_compacts_its_log() -> anyhow::Result<()> {
        let all: [&mut dyn Cores; 3] =
            [&mut ours::Group::new()?, &mut raft_rs::Group::new(false)?, &mut raft_rs::Group::new(true)?];
        for cores in all {
            let before = cores.applied();
            cores.turn(256, &command())?;
            assert_eq!(cores.applied(), before + 256);
            (0..(COMPACT_EVERY + KEEP_ENTRIES).div_ceil(256)).try_for_each(|_| cores.turn(256, &command()))?;
            assert!(cores.first_index() >= COMPACT_EVERY - KEEP_ENTRIES);
        }
        Ok(())
    }
}
