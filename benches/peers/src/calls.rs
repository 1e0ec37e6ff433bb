//! Counts the system calls and context switches per acknowledged write with `perf stat`.
//!
//! All threads of a node are counted for the whole duration of the writes. strace is unsuitable
//! because it slows the node, which enlarges its batches and changes the counts.

use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde::Serialize;
use tokio::io::AsyncReadExt as _;
use tokio::process::{Child, Command};

use crate::cluster::{Cluster, System};
use crate::load::{self, Load};
use crate::options::Options;
use crate::report::{grouped, spread, table};
use crate::server::Tracing;

const CALLS: &str = "raw_syscalls:sys_enter";
const SWITCHES: &str = "context-switches";

/// One measurement of one system.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct CallCount {
    system: &'static str,
    round: u64,
    clients: u64,
    value_bytes: u64,
    leader: PerWrite,
    follower: PerWrite,
}

#[derive(Clone, Copy, Debug, Serialize)]
struct PerWrite {
    calls: f64,
    switches: f64,
}

pub(crate) async fn count(system: &System, options: &Options, load: Load, round: u64) -> anyhow::Result<CallCount> {
    let Load { clients, value_bytes, .. } = load;
    let mut cluster = Cluster::start(system, options.nodes, &options.data_dir, Tracing::None).await?;
    let connections = cluster.connections(options.connections.min(clients)).await?;
    load::run(&connections, Load { duration: Duration::ZERO, ..load }, || ()).await;
    let id = cluster.leader().await?;
    let other = cluster.layout.ids().find(|other| *other != id).context("there is no follower")?;
    let leader = start(cluster.process_id(id)?).await?;
    let follower = start(cluster.process_id(other)?).await?;
    let (seen, ..) = load::run(&connections, Load { warm_up: Duration::ZERO, ..load }, || ()).await;
    let writes = seen.latencies_us.len();
    ensure!(writes > 0, "nothing was acknowledged: {:?}", seen.failure);
    let (leader, follower) = tokio::try_join!(finish(leader, writes), finish(follower, writes))?;
    cluster.check()?;
    ensure!(cluster.leader().await? == id, "the leader changed meanwhile");
    Ok(CallCount { system: system.name(), round, clients, value_bytes, leader, follower })
}

/// Starts `perf stat` on a process. perf counts for as long as a helper command runs. The helper
/// prints a line to signal that it has started, and exits when its standard input closes.
async fn start(process_id: u32) -> anyhow::Result<Child> {
    let mut command = Command::new("perf");
    command.args(["stat", "-x,", "-e", CALLS, "-e", SWITCHES, "-p", &process_id.to_string()]);
    command.args(["--", "sh", "-c", "echo; exec cat"]).env("LC_ALL", "C");
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
    let mut perf = command.spawn().context("perf does not start; it is in Debian's package linux-perf")?;
    // If perf has already exited, `finish` reports the error.
    let _ = perf.stdout.as_mut().context("perf has no output")?.read_u8().await;
    Ok(perf)
}

async fn finish(mut perf: Child, writes: usize) -> anyhow::Result<PerWrite> {
    drop(perf.stdin.take());
    let output = perf.wait_with_output().await?;
    let said = String::from_utf8_lossy(&output.stderr);
    let all = |event| counted(&said, event).with_context(|| format!("perf did not count; it may need root: {said:?}"));
    Ok(PerWrite { calls: all(CALLS)? / writes as f64, switches: all(SWITCHES)? / writes as f64 })
}

/// Extracts an event's count from perf output, whose lines have the form `COUNT,UNIT,EVENT,…`.
fn counted(said: &str, event: &str) -> Option<f64> {
    said.lines().find(|line| line.split(',').nth(2) == Some(event))?.split(',').next()?.parse().ok()
}

pub(crate) fn markdown(text: &mut String, all: &[CallCount]) {
    let rows = grouped(all, |one| (one.value_bytes, one.clients, one.system)).map(|((bytes, clients, system), of)| {
        [
            clients.to_string(),
            bytes.to_string(),
            system.to_owned(),
            spread(&of, |one| one.leader.calls),
            spread(&of, |one| one.follower.calls),
            spread(&of, |one| one.leader.switches),
            spread(&of, |one| one.follower.switches),
        ]
    });
    let head =
        ["clients", "bytes", "system", "leader's calls", "a follower's", "leader's context switches", "a follower's"];
    table(text, "System calls for one acknowledged write", "Counted by perf in separate runs.", head, rows);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn event_that_perf_did_not_count_parses_as_none() {
        let said = "29,,raw_syscalls:sys_enter,1315367,100.00,,\n<not counted>,,context-switches,0,0.00,,\n";
        assert_eq!((counted(said, CALLS), counted(said, SWITCHES)), (Some(29.0), None));
    }
}
