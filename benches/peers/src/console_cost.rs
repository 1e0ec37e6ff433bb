//! Measures the CPU time that an attached console adds at a fixed write rate.
//!
//! Throughput varies too much to show a few percent, so one cluster alternates between periods with
//! and without a console.

use std::time::Duration;

use anyhow::ensure;
use serde::Serialize;

use crate::cluster::{Cluster, System};
use crate::console::Console;
use crate::load::{self, Load, Work};
use crate::measure::WARM_UP;
use crate::options::Options;
use crate::report::{grouped, spread, table};
use crate::server::Tracing;

/// Whether a console is attached in each period. This order cancels a steady drift.
const PERIODS: [bool; 8] = [false, true, true, false, true, false, false, true];

/// The cost of a console in one round, in percent of the nodes' CPU time without one.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct ConsoleCost {
    system: &'static str,
    round: u64,
    clients: u64,
    per_second: u64,
    nodes_percent: f64,
    console_percent: f64,
}

pub(crate) async fn measure(
    system: &System,
    options: &Options,
    clients: u64,
    per_second: u64,
    round: u64,
) -> anyhow::Result<ConsoleCost> {
    let mut cluster = Cluster::start(system, options.nodes, &options.data_dir, Tracing::None).await?;
    let connections = cluster.connections(options.connections.min(clients)).await?;
    let load = Load {
        work: Work::Write,
        clients,
        value_bytes: options.value_bytes[0],
        per_second: Some(per_second as f64),
        warm_up: WARM_UP,
        duration: Duration::from_secs(options.seconds),
    };
    // The first writes create the keys, which costs more.
    load::run(&connections, load.clone(), || ()).await;
    let (mut without_us, mut with_us, mut console_us) = (0.0, 0.0, 0.0);
    // Swapping the periods in every other round cancels periodic work, such as snapshots.
    for is_attached in PERIODS.map(|is_attached| is_attached != round.is_multiple_of(2)) {
        let console = if is_attached {
            Some(Console::attach(&system.program, &cluster.layout.client_address(1), &cluster.layout.dir).await?)
        } else {
            None
        };
        let cpu_us = || (cluster.cpu_us(), console.as_ref().map_or(0.0, Console::cpu_us));
        let (seen, before, after) = load::run(&connections, load.clone(), cpu_us).await;
        console.map_or(Ok(()), |mut console| console.check())?;
        ensure!(
            seen.done * 10 >= per_second * options.seconds * 9,
            "the cluster cannot keep up: use a lower rate or more clients"
        );
        let nodes_us = if is_attached { &mut with_us } else { &mut without_us };
        *nodes_us += (after.0 - before.0) / seen.done as f64;
        console_us += (after.1 - before.1) / seen.done as f64;
    }
    cluster.check()?;
    let nodes_percent = 100.0 * (with_us / without_us - 1.0);
    let console_percent = 100.0 * console_us / without_us;
    let system = system.name();
    crate::say(&format!(
        "{system}, console, {clients} clients, round {round}: nodes {nodes_percent:+.1} %, console {console_percent:.1} %"
    ));
    Ok(ConsoleCost { system, round, clients, per_second, nodes_percent, console_percent })
}

pub(crate) fn markdown(text: &mut String, all: &[ConsoleCost]) {
    let Some(ConsoleCost { per_second, .. }) = all.first() else { return };
    let rows = grouped(all, |one| (one.clients, one.system)).map(|((clients, system), of)| {
        [
            clients.to_string(),
            system.to_owned(),
            spread(&of, |one| one.nodes_percent),
            spread(&of, |one| one.console_percent),
        ]
    });
    let about = format!("CPU time at {per_second} writes per second, in percent of the nodes' time without a console.");
    table(text, "Cost of a console", &about, ["clients", "system", "added to the nodes", "the console itself"], rows);
}
