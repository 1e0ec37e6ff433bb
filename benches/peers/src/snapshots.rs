//! Measures how snapshots of a large state affect raft-tui's clients.
//!
//! All keys are written while a follower is down. They are then overwritten while that follower
//! receives a snapshot and the nodes take their regular snapshots.
//!
//! A snapshot counts as in progress while a node's snapshot directory has a temporary file. Any
//! write, or gap between acknowledgements, that overlaps that time is attributed to the snapshot. A
//! run without a snapshot fails.

use std::ops::Range;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use serde::Serialize;

use crate::client::run_raft_tui;
use crate::cluster::{Cluster, System};
use crate::figures::Latencies;
use crate::options::Options;
use crate::recovery::{write_keys, write_range};
use crate::report::{grouped, spread, table};
use crate::server::Tracing;
use crate::systems::Start;

const CLIENTS: u64 = 64;
const LOOK_EVERY: Duration = Duration::from_millis(10);
/// How long a snapshot still counts as in progress after it is written. The node then deletes the
/// previous snapshot and compacts its log.
const AFTERWARDS: Duration = Duration::from_millis(250);

/// The results of one snapshot benchmark.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct SnapshotRun {
    round: u64,
    keys: u64,
    value_bytes: u64,
    /// The time from the follower's start until it had caught up.
    caught_up_seconds: f64,
    sent: Part,
    taken: Part,
    rest: Part,
}

#[derive(Clone, Copy, Debug, Serialize)]
struct Part {
    writes: usize,
    #[serde(flatten)]
    latencies: Latencies,
    /// The longest time between two consecutive acknowledgements across all clients.
    longest_gap_us: u64,
}

impl Part {
    /// Summarizes the latencies of `writes` and the gaps between their acknowledgements. Only time
    /// ranges that pass `belongs` count. `writes` must be sorted by end time.
    fn of(writes: &[Range<Instant>], belongs: impl Fn(&Range<Instant>) -> bool) -> Option<Self> {
        let us = |time: Range<Instant>| (time.end - time.start).as_micros() as u64;
        let own: Vec<_> = writes.iter().filter(|time| belongs(time)).cloned().map(us).collect();
        let longest_gap_us = writes.windows(2).map(|pair| pair[0].end..pair[1].end).filter(belongs).map(us).max()?;
        Some(Self { writes: own.len(), latencies: Latencies::of(own)?, longest_gap_us })
    }
}

fn touches(snapshots: &[Range<Instant>], time: &Range<Instant>) -> bool {
    snapshots.iter().any(|snapshot| snapshot.start < time.end && time.start < snapshot.end)
}

pub(crate) async fn measure(system: &System, options: &Options, keys: u64, round: u64) -> anyhow::Result<SnapshotRun> {
    let mut cluster = Cluster::start(system, options.nodes, &options.data_dir, Tracing::None).await?;
    let connections = cluster.connections(options.connections).await?;
    let value_bytes = options.value_bytes[0];
    let follower = cluster.follower().await?;
    cluster.kill(follower);
    write_keys(&connections, keys, value_bytes).await?;
    cluster.start_node(follower, Start::Again)?;
    let dirs: Vec<_> = cluster.layout.ids().map(|id| cluster.layout.snapshot_dir(id)).collect();
    let writes = write_range(&connections, CLIENTS, 0..keys, value_bytes);
    let both = async { tokio::try_join!(writes, catch_up(system, &cluster, follower, keys)) };
    let mut snapshots = Vec::new();
    let (mut writes, sending) = tokio::select! {
        both = both => both?,
        error = watch(&dirs, &mut snapshots) => return Err(error).context("looking for snapshots"),
    };
    cluster.check()?;
    writes.sort_unstable_by_key(|time| time.end);
    let is_sent = |time: &_| touches(std::slice::from_ref(&sending), time);
    let later = |is_taken| Part::of(&writes, |time| !is_sent(time) && touches(&snapshots, time) == is_taken);
    let sent = Part::of(&writes, is_sent).context("nothing was written while the follower caught up")?;
    let taken = later(true).context("no snapshot was seen: use more keys")?;
    let rest = later(false).context("snapshots were taken all the time")?;
    let caught_up_seconds = (sending.end - sending.start).as_secs_f64();
    crate::say(&format!("{}, {keys} keys, round {round}: caught up in {caught_up_seconds:.1} s", system.name()));
    Ok(SnapshotRun { round, keys, value_bytes, caught_up_seconds, sent, taken, rest })
}

/// Waits until node `id` has applied the entry at `index`. Returns the start and end of the wait.
async fn catch_up(system: &System, cluster: &Cluster, id: usize, index: u64) -> anyhow::Result<Range<Instant>> {
    let began = Instant::now();
    let line = format!("ctl wait applied n{id} {index} timeout 120s");
    run_raft_tui(&system.program, &cluster.layout.client_addresses().join(","), &line).await?;
    Ok(began..Instant::now())
}

/// Records the time range of each snapshot. Returns only if a directory cannot be read.
async fn watch(dirs: &[PathBuf], snapshots: &mut Vec<Range<Instant>>) -> std::io::Error {
    loop {
        let before = Instant::now();
        tokio::time::sleep(LOOK_EVERY).await;
        for dir in dirs {
            let mut files = match std::fs::read_dir(dir) {
                Ok(files) => files.flatten(),
                Err(error) => return error,
            };
            if files.any(|file| file.path().extension().is_some_and(|ending| ending == "tmp")) {
                let start = snapshots.pop_if(|last| last.end >= before).map_or(before, |last| last.start);
                snapshots.push(start..Instant::now() + AFTERWARDS);
            }
        }
    }
}

pub(crate) fn markdown(text: &mut String, all: &[SnapshotRun]) {
    let ms = |us: u64| us as f64 / 1e3;
    let rows = grouped(all, |one| (one.keys, one.value_bytes)).flat_map(|((keys, bytes), of)| {
        let row = |what: String, part: fn(&SnapshotRun) -> Part| {
            [
                format!("{keys} of {bytes} B"),
                what,
                spread(&of, |one| part(one).writes as f64),
                spread(&of, |one| ms(part(one).latencies.p999_us)),
                spread(&of, |one| ms(one.rest.latencies.p999_us)),
                spread(&of, |one| ms(part(one).latencies.p999_us) / ms(one.rest.latencies.p999_us)),
                spread(&of, |one| ms(part(one).longest_gap_us)),
                spread(&of, |one| ms(one.rest.longest_gap_us)),
            ]
        };
        let sent = format!("sent, for {} s", spread(&of, |one| one.caught_up_seconds));
        [row("taken".to_owned(), |one| one.taken), row(sent, |one| one.sent)]
    });
    let about = format!(
        "{CLIENTS} clients, against the rest of the run. Taken: while any node writes one, and {AFTERWARDS:?} more. Sent: from \
         the start of a follower that has missed all keys until it has applied them."
    );
    let head =
        ["keys", "snapshot", "writes meanwhile", "p99.9 ms", "in the rest", "ratio", "longest gap ms", "in the rest"];
    table(text, "Writes while raft-tui takes and sends snapshots", &about, head, rows);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn write_that_overlaps_a_snapshot_counts_as_during_the_snapshot() {
        let zero = Instant::now();
        let time = |(from, to)| zero + Duration::from_micros(from)..zero + Duration::from_micros(to);
        let writes = [(0, 10), (10, 20), (20, 900), (900, 930)].map(time);
        let snapshots = [(50, 100)].map(time);
        let part = |during| Part::of(&writes, |time| touches(&snapshots, time) == during).expect("it has writes");
        assert_eq!((part(true).writes, part(true).longest_gap_us), (1, 880));
        assert_eq!((part(false).writes, part(false).longest_gap_us), (3, 30));
        assert!(Part::of(&writes, |time| touches(&[], time)).is_none());
    }
}
