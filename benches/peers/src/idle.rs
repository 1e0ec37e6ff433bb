//! What a cluster costs while nobody uses it.
//!
//! Kept true: the nodes have their timers as shipped and no client; a cluster that takes no write afterwards has no figure.
//! Not here: an idle console (`benches/screen.rs`), the goal (`goals.rs`).

use std::time::{Duration, Instant};

use anyhow::Context as _;
use serde::Serialize;
use tokio::time::sleep;

use crate::cluster::{Cluster, System};
use crate::options::Options;
use crate::report::{grouped, spread, table};
use crate::server::Tracing;

/// After the first write, so that what follows from it is not counted.
const SETTLE_FOR: Duration = Duration::from_secs(5);

/// One idle time of one system.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct IdleRun {
    pub(crate) system: &'static str,
    pub(crate) round: u64,
    pub(crate) seconds: u64,
    /// Processor time of all nodes together, in percent of one core.
    pub(crate) cpu_percent: f64,
    /// Resident at the end, in the node that has most.
    pub(crate) memory_kib: u64,
}

pub(crate) async fn measure(system: &System, options: &Options, seconds: u64, round: u64) -> anyhow::Result<IdleRun> {
    let mut cluster = Cluster::start(system, options.nodes, &options.data_dir, Tracing::None).await?;
    sleep(SETTLE_FOR).await;
    let (before_us, began) = (cluster.cpu_us(), Instant::now());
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
    table(text, "Idle", &about, ["system", "% of a core, all nodes", "resident MiB a node"], rows);
}
