//! Tracks a cluster's throughput, memory and disk usage over many writes.
//!
//! The first half of the writes creates up to about a million keys. The rest overwrites them, so
//! any growth from then on is overhead. The writes are measured in `STEPS` equal parts, all on the
//! same cluster. A failed write aborts the measurement.

use std::time::Instant;

use serde::Serialize;

use crate::cluster::{Cluster, System};
use crate::options::Options;
use crate::recovery::{WRITERS, bytes_below, slowest, write_range};
use crate::report::{grouped, spread, table};
use crate::server::Tracing;

const STEPS: u64 = 10;
/// The maximum number of distinct keys. Only the first of the `STEPS` parts of the run may create
/// more.
const KEYS_MAX: u64 = 1_000_000;

/// One system's measurements for one of the `STEPS` parts of the run.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct GrowthStep {
    system: &'static str,
    round: u64,
    value_bytes: u64,
    /// The cumulative number of writes at the end of this step.
    writes: u64,
    per_second: f64,
    slowest_write_ms: f64,
    /// The highest resident memory of any node after the step.
    memory_kib: u64,
    disk_mib_a_node: f64,
}

pub(crate) async fn measure(
    system: &System,
    options: &Options,
    writes: u64,
    round: u64,
) -> anyhow::Result<Vec<GrowthStep>> {
    let mut cluster = Cluster::start(system, options.nodes, &options.data_dir, Tracing::None).await?;
    let connections = cluster.connections(options.connections).await?;
    let writes_per_step = writes / STEPS;
    let value_bytes = options.value_bytes[0];
    let mut steps = Vec::new();
    let steps_with_new_keys = (KEYS_MAX / writes_per_step.max(1)).clamp(1, STEPS / 2);
    for step in 0..STEPS {
        let first = step % steps_with_new_keys * writes_per_step;
        let began = Instant::now();
        let times = write_range(&connections, WRITERS, first..first + writes_per_step, value_bytes).await?;
        let writes = (step + 1) * writes_per_step;
        let per_second = writes_per_step as f64 / began.elapsed().as_secs_f64();
        cluster.check()?;
        crate::say(&format!("{}, growth to {writes} writes, round {round}: {per_second:.0} a second", system.name()));
        steps.push(GrowthStep {
            system: system.name(),
            round,
            value_bytes,
            writes,
            per_second,
            slowest_write_ms: slowest(&times).as_secs_f64() * 1e3,
            memory_kib: cluster.memory_kib(),
            disk_mib_a_node: bytes_below(&cluster.layout.dir)? as f64 / options.nodes as f64 / f64::from(1 << 20),
        });
    }
    Ok(steps)
}

pub(crate) fn markdown(text: &mut String, all: &[GrowthStep]) {
    let Some(GrowthStep { value_bytes, .. }) = all.first() else { return };
    let rows = grouped(all, |one| (one.system, one.writes)).map(|((system, writes), of)| {
        [
            system.to_owned(),
            writes.to_string(),
            spread(&of, |one| one.per_second),
            spread(&of, |one| one.slowest_write_ms),
            spread(&of, |one| one.memory_kib as f64 / 1_024.0),
            spread(&of, |one| one.disk_mib_a_node),
        ]
    });
    let about = format!(
        "{WRITERS} clients. The first half of the writes makes new keys, about a million at most; the rest writes them again."
    );
    let head =
        ["system", "writes so far", "per second", "slowest write ms", "resident MiB per node", "MiB on disk per node"];
    table(text, &format!("Growth, {value_bytes} B"), &about, head, rows);
}
