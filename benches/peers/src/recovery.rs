//! Measures the recovery time after the leader or the whole cluster is killed.
//!
//! Recovery ends at the first response to an operation that started after the kill. Operations go
//! to the nodes in rotation every 10 ms, so that client retry policies do not affect the result.

use std::ops::Range;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use bytes::Bytes;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{interval, sleep, timeout};

use crate::client::Connection;
use crate::cluster::{Cluster, System};
use crate::followers;
use crate::load::Work;
use crate::options::Options;
use crate::report::{Failover, Restart};
use crate::server::Tracing;
use crate::values::Values;

/// The interval between attempts while the cluster is unavailable.
const TRY_EVERY: Duration = Duration::from_millis(10);
/// The timeout for one attempt to connect to all nodes.
const CONNECT_WITHIN: Duration = Duration::from_millis(300);
/// The time within which a cluster must recover.
pub(crate) const TIMEOUT: Duration = Duration::from_mins(2);
/// The number of concurrent writers that populate the keys.
pub(crate) const WRITERS: u64 = 256;

/// Starts a cluster, kills its leader, and measures the time until a write succeeds.
pub(crate) async fn failover(system: &System, options: &Options, number: u64) -> anyhow::Result<Failover> {
    let mut cluster = Cluster::start(system, options.nodes, &options.data_dir, Tracing::None).await?;
    // Vary the time of the kill relative to the heartbeats.
    sleep(Duration::from_millis(500 + number * 37 % 200)).await;
    let leader = cluster.leader().await?;
    let mut survivors = cluster.connections_to_all().await?;
    survivors.remove(leader - 1);
    for connection in &mut survivors {
        connection.write(0, Bytes::from_static(b"before")).await?;
    }
    let killed = Instant::now();
    cluster.kill(leader);
    first_answer(&survivors, Work::Write).await?;
    let ms = killed.elapsed().as_secs_f64() * 1e3;
    crate::say(&format!("{}, failover {number}: {ms:.0} ms", system.name()));
    Ok(Failover {
        system: system.name().to_owned(),
        equal_timers: Some(system.flags) == system.kind.equal_timers(),
        number,
        ms,
    })
}

/// Measures recovery times. Writes `keys` keys, kills and restarts all nodes, and waits for a read
/// to succeed. Then measures restarting a follower and replacing a follower.
pub(crate) async fn restart(system: &System, options: &Options, keys: u64, round: u64) -> anyhow::Result<Restart> {
    let mut cluster = Cluster::start(system, options.nodes, &options.data_dir, Tracing::None).await?;
    let value_bytes = options.value_bytes.first().copied().unwrap_or(256);
    let connections = cluster.connections(options.connections).await?;
    let began = Instant::now();
    let slowest = write_keys(&connections, keys, value_bytes).await?;
    let per_second = keys as f64 / began.elapsed().as_secs_f64();
    drop(connections);
    let memory_kib = cluster.peak_memory_kib();
    let disk_bytes = bytes_below(&cluster.layout.dir)?;
    let killed = Instant::now();
    cluster.kill_all();
    cluster.start_again()?;
    let listening = async {
        for address in cluster.layout.client_addresses() {
            while TcpStream::connect(&address).await.is_err() {
                sleep(TRY_EVERY).await;
            }
        }
        // A raft-tui node opens its port before it accepts clients, so keep retrying. Each attempt
        // uses a new client, so that the client's backoff adds no delay.
        loop {
            if let Ok(Ok(connections)) = timeout(CONNECT_WITHIN, cluster.connections_to_all()).await {
                return connections;
            }
            sleep(TRY_EVERY).await;
        }
    };
    let connections = timeout(TIMEOUT, listening).await.context("the nodes do not listen again")?;
    first_answer(&connections, Work::Read).await?;
    let seconds = killed.elapsed().as_secs_f64();
    crate::say(&format!("{}, restart with {keys} keys, round {round}: {seconds:.2} s", system.name()));
    drop(connections);
    let follower_seconds = followers::restart(system, &mut cluster).await.context("restarting a follower")?;
    let new_member_seconds = followers::replace(system, &mut cluster).await.context("replacing a follower")?;
    Ok(Restart {
        system: system.name().to_owned(),
        round,
        keys,
        value_bytes,
        writes_per_second: per_second,
        slowest_write_ms: slowest.as_secs_f64() * 1e3,
        peak_memory_kib: memory_kib,
        disk_mib_a_node: disk_bytes as f64 / options.nodes as f64 / f64::from(1 << 20),
        seconds,
        follower_seconds,
        new_member_seconds,
    })
}

/// Keeps starting operations until one succeeds.
async fn first_answer(connections: &[Connection], work: Work) -> anyhow::Result<()> {
    let mut next = connections.iter().cycle();
    let mut asked = JoinSet::new();
    let mut ticks = interval(TRY_EVERY);
    let answered = async {
        loop {
            tokio::select! {
                _ = ticks.tick() => {
                    let mut connection = next.next().expect("there is a connection").clone();
                    asked.spawn(async move {
                        match work {
                            Work::Write => connection.write(0, Bytes::from_static(b"after")).await,
                            Work::Read => connection.read(0).await,
                            Work::LeaseRead => connection.read_by_lease(0).await,
                        }
                    });
                }
                Some(answer) = asked.join_next() => if matches!(answer, Ok(Ok(()))) { return },
            }
        }
    };
    timeout(TIMEOUT, answered).await.context("nothing is answered any more")
}

/// Writes the keys `0..keys`, and returns the highest latency.
pub(crate) async fn write_keys(connections: &[Connection], keys: u64, value_bytes: u64) -> anyhow::Result<Duration> {
    Ok(slowest(&write_range(connections, WRITERS, 0..keys, value_bytes).await?))
}

pub(crate) fn slowest(times: &[Range<Instant>]) -> Duration {
    times.iter().map(|time| time.end - time.start).max().unwrap_or_default()
}

/// Writes each key in the range once, and returns the start and end time of each write.
pub(crate) async fn write_range(
    connections: &[Connection],
    clients: u64,
    keys: Range<u64>,
    value_bytes: u64,
) -> anyhow::Result<Vec<Range<Instant>>> {
    let end = keys.end;
    let values = Values::new(value_bytes);
    let mut writers = JoinSet::new();
    for (first, connection) in keys.take(clients as usize).zip(connections.iter().cycle()) {
        let mut connection = connection.clone();
        let mut values = values.fork(first);
        writers.spawn(async move {
            let mut times = Vec::new();
            for key in (first..end).step_by(clients as usize) {
                let began = Instant::now();
                connection.write(key, values.next()).await?;
                times.push(began..Instant::now());
            }
            anyhow::Ok(times)
        });
    }
    let mut times = Vec::new();
    while let Some(written) = writers.join_next().await {
        times.extend(written?.context("writing the keys")?);
    }
    Ok(times)
}

/// Returns the disk usage of a directory tree.
pub(crate) fn bytes_below(dir: &Path) -> anyhow::Result<u64> {
    use std::os::unix::fs::MetadataExt as _;
    ensure!(dir.is_dir(), "{} is gone", dir.display());
    let mut sum = 0;
    let mut dirs = vec![dir.to_owned()];
    while let Some(dir) = dirs.pop() {
        // Ignore files that a node deletes during the scan.
        for entry in std::fs::read_dir(&dir).into_iter().flatten().flatten() {
            match entry.metadata() {
                Ok(metadata) if metadata.is_dir() => dirs.push(entry.path()),
                Ok(metadata) => sum += metadata.blocks() * 512,
                Err(_) => {}
            }
        }
    }
    Ok(sum)
}
