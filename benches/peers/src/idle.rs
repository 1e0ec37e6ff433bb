//! Measures the resource usage of an idle cluster with default timers.
//!
//! The result is discarded unless the cluster still accepts a write afterwards.

use std::time::{Duration, Instant};

use anyhow::Context as _;
use serde::Serialize;
use tokio::time::sleep;

use crate::cluster::{Cluster, System};
use crate::options::Options;
use crate::report::{grouped, spread, table};
use crate::server::Tracing;

/// The delay after the initial write, which keeps its cost out of the measurement.
const SETTLE_FOR: Duration = Duration::from_secs(5);

/// The idle resource usage of one system in one round.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct IdleRun {
    pub(crate) system: &'static str,
    pub(crate) round: u64,
    pub(crate) seconds: u64,
    /// The CPU time of all nodes together, in percent of one core.
    pub(crate) cpu_percent: f64,
    /// The highest resident memory of any node at the end.
    pub(crate) memory_kib: u64,
}

pub(crate) async fn measure(system: &System, options: &Options, seconds: u64, round: u64) -> anyhow::Result<IdleRun> {
    let mut cluster = Cluster::start(system, options.nodes, &options.data_dir, Tracing::None).await?;
    sleep(SETTLE_FOR).await;
    let before_us = cluster.cpu_us();
    let began = Instant::now();
    sleep(Duration::from_secs(seconds)).await;
    let cpu_percent = 100.0 * (cluster.cpu_us() - before_us) / began.elapsed().as_micros() as f64;
    let memory_kib = cluster.memory_kib();
    cluster.check()?;
    cluster.wait_until_writes().await.context("after the idle time")?;
    crate::say(&format!("{}, idle, round {round}: {cpu_percent:.2} % of a core", system.name()));
    Ok(IdleRun { system: system.name(), round, seconds, cpu_percent, memory_kib })
}

pub(crate) fn markdown(text: &mut String, all: &[IdleRun]) {
    let Some(IdleRun { seconds, .. }) = all.first() else { return };
    let rows = grouped(all, |one| one.system).map(|(system, of)| {
        [system.to_owned(), spread(&of, |one| one.cpu_percent), spread(&of, |one| one.memory_kib as f64 / 1_024.0)]
    });
    let about =
        format!("No client for {seconds} s. Timers are as shipped, so the systems send heartbeats at different rates.");
    table(text, "Idle", &about, ["system", "% of a core, all nodes", "resident MiB per node"], rows);
}
