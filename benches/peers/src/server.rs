//! Starts, kills and measures node processes.
//!
//! A node never outlives the benchmark. It is killed when its `Server` is dropped, or by the kernel
//! if the benchmark dies.

use std::fs::{self, File, OpenOptions};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use anyhow::{Context as _, bail};

use crate::machine::PROC_TICK_US;
use crate::systems::Ports;

/// The ports to allocate from, which are below the ephemeral range.
const PORTS: std::ops::Range<u16> = 12_000..32_000;
/// The number of log lines included in an error about a node.
const LAST_LINES: usize = 5;

/// The strace mode in which a node runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Tracing {
    None,
    /// Each sync is delayed by this duration.
    SlowSyncs(Duration),
    /// strace records each sync call in a file beside the node's log file. See [`Server::syncs`].
    RecordedSyncs,
}

/// System calls that make data durable.
const SYNC_CALLS: &str = "fsync,fdatasync,sync_file_range,msync,syncfs,sync";

impl Tracing {
    /// Returns the strace command that wraps a node. With `-D`, the spawned process is the node
    /// itself, not strace. `--seccomp-bpf` limits the overhead to the traced calls.
    fn prefix(&self, record: &Path) -> Vec<String> {
        let strace = ["strace", "-D", "-f", "--seccomp-bpf", "-qq"].map(str::to_owned);
        let more = match self {
            Self::None => return Vec::new(),
            Self::SlowSyncs(delay) => vec![
                "-o".to_owned(),
                "/dev/null".to_owned(),
                "-e".to_owned(),
                "trace=fsync,fdatasync".to_owned(),
                "-e".to_owned(),
                format!("inject=fsync,fdatasync:delay_enter={}", delay.as_micros()),
            ],
            Self::RecordedSyncs => vec![
                "-ttt".to_owned(),
                "-o".to_owned(),
                record.display().to_string(),
                "-e".to_owned(),
                format!("trace={SYNC_CALLS}"),
            ],
        };
        strace.into_iter().chain(more).collect()
    }
}

/// A node's process. Killed when this is dropped.
#[derive(Debug)]
pub(crate) struct Server {
    child: Child,
    log: PathBuf,
    record: PathBuf,
}

impl Server {
    /// Starts a program. Call it from the main thread: the kernel kills the process when the thread
    /// that started it ends.
    pub(crate) fn start(program: &Path, arguments: &[String], tracing: &Tracing, log: PathBuf) -> anyhow::Result<Self> {
        let record = log.with_extension("syncs");
        let file = || -> anyhow::Result<File> { Ok(OpenOptions::new().create(true).append(true).open(&log)?) };
        let child = Command::new("setpriv")
            .args(["--pdeathsig", "KILL", "--"])
            .args(tracing.prefix(&record))
            .arg(program)
            .args(arguments)
            .stdin(Stdio::null())
            .stdout(file()?)
            .stderr(file()?)
            .spawn()
            .context("setpriv does not start; it is in Debian's package util-linux")?;
        Ok(Self { child, log, record })
    }

    /// Fails with the last log lines if the process has exited.
    pub(crate) fn check(&mut self) -> anyhow::Result<()> {
        let Some(status) = self.child.try_wait()? else { return Ok(()) };
        bail!("a node exited with {status}: {}", self.last_lines())
    }

    pub(crate) fn process_id(&self) -> u32 {
        self.child.id()
    }

    /// Returns the last lines of the node's log.
    pub(crate) fn last_lines(&self) -> String {
        let text = fs::read_to_string(&self.log).unwrap_or_default();
        let lines: Vec<_> = text.lines().collect();
        lines[lines.len().saturating_sub(LAST_LINES)..].join(" | ")
    }

    /// Sends SIGKILL and waits for the process to exit.
    pub(crate) fn kill(&mut self) {
        // The process may already have exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }

    /// Returns the CPU time used by all threads of the process.
    pub(crate) fn cpu_us(&self) -> f64 {
        let stat = fs::read_to_string(format!("/proc/{}/stat", self.child.id())).unwrap_or_default();
        cpu_us(&stat, UserAndSystem::Own)
    }

    pub(crate) fn peak_memory_kib(&self) -> u64 {
        let status = fs::read_to_string(format!("/proc/{}/status", self.child.id())).unwrap_or_default();
        peak_memory_kib(&status).unwrap_or(0)
    }

    pub(crate) fn memory_kib(&self) -> u64 {
        let status = fs::read_to_string(format!("/proc/{}/status", self.child.id())).unwrap_or_default();
        kib(&status, "VmRSS:").unwrap_or(0)
    }

    /// Counts the syncs that started between two Unix times, given in seconds.
    pub(crate) fn syncs(&self, from: f64, to: f64) -> anyhow::Result<usize> {
        let text = fs::read_to_string(&self.record).with_context(|| format!("reading {}", self.record.display()))?;
        Ok(syncs(&text, from, to))
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Selects the CPU time fields to read from `/proc/PID/stat`.
#[derive(Clone, Copy, Debug)]
pub(crate) enum UserAndSystem {
    Own,
    /// The CPU time of child processes that have exited.
    Children,
}

/// Parses the CPU time from the contents of `/proc/PID/stat`. Returns 0 if the process is gone.
pub(crate) fn cpu_us(stat: &str, whose: UserAndSystem) -> f64 {
    // Skip the process name, which is in parentheses and may contain any character.
    let fields: Vec<_> = stat.rsplit(')').next().unwrap_or_default().split_whitespace().collect();
    let first = match whose {
        UserAndSystem::Own => 11,
        UserAndSystem::Children => 13,
    };
    let ticks: f64 = fields.iter().skip(first).take(2).filter_map(|field| field.parse::<f64>().ok()).sum();
    ticks * PROC_TICK_US
}

fn peak_memory_kib(status: &str) -> Option<u64> {
    kib(status, "VmHWM:")
}

fn kib(status: &str, name: &str) -> Option<u64> {
    let line = status.lines().find_map(|line| line.strip_prefix(name))?;
    line.split_whitespace().next()?.parse().ok()
}

/// Counts the syncs in strace lines such as `PID SECONDS.MICROSECONDS fdatasync(7) = 0`. When calls
/// on two threads overlap, strace prints one of them as two lines. The second line contains
/// `resumed>`, and is skipped.
fn syncs(record: &str, from: f64, to: f64) -> usize {
    let began = |line: &&str| {
        let mut words = line.split_whitespace();
        let seconds = words.nth(1).and_then(|word| word.parse::<f64>().ok());
        let is_call = words.next().is_some_and(|word| word.contains('(') && !word.starts_with("<..."));
        is_call && seconds.is_some_and(|seconds| from <= seconds && seconds < to)
    };
    record.lines().filter(began).count()
}

/// Finds free ports on 127.0.0.1. Recently used ports are skipped, because clients of an earlier
/// cluster may still connect to them. The search starts at an offset based on the process id, so
/// concurrent runs rarely collide.
pub(crate) fn free_ports(nodes: u64) -> anyhow::Result<Vec<Ports>> {
    static TRIED: AtomicU32 = AtomicU32::new(0);
    let count = u32::from(PORTS.end - PORTS.start);
    let mut taken = Vec::new();
    for _ in 0..count {
        let offset = TRIED.fetch_add(1, Ordering::Relaxed);
        let port = PORTS.start + ((std::process::id().wrapping_mul(97) % count + offset) % count) as u16;
        if let Ok(listener) = TcpListener::bind(("127.0.0.1", port)) {
            taken.push((port, listener));
        }
        if taken.len() as u64 == 2 * nodes {
            let pairs = taken.chunks(2).map(|pair| Ports { clients: pair[0].0, peers: pair[1].0 });
            return Ok(pairs.collect());
        }
    }
    bail!("no free ports on 127.0.0.1 from {} to {}", PORTS.start, PORTS.end - 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpu_time_is_parsed_when_process_name_contains_parentheses() {
        let stat = "7 (a) b (c) S 1 7 7 0 -1 4194560 100 0 0 0 250 50 30 20 20 0 5 0";
        assert!((cpu_us(stat, UserAndSystem::Own) - 3e6).abs() < 1.0);
        assert!((cpu_us(stat, UserAndSystem::Children) - 5e5).abs() < 1.0);
        assert!(cpu_us("", UserAndSystem::Own) < 1.0);
    }

    #[test]
    fn peak_memory_is_parsed_from_vmhwm_line_of_proc_status() {
        assert_eq!(peak_memory_kib("VmPeak:\t  900 kB\nVmHWM:\t    512 kB\nVmRSS:\t 100 kB"), Some(512));
        assert_eq!(peak_memory_kib("VmRSS:\t 100 kB"), None);
    }

    #[test]
    fn syncs_are_counted_once_and_only_within_the_time_range() {
        let record = "10 99.900000 fdatasync(7) = 0\n\
                      10 100.100000 fdatasync(7 <unfinished ...>\n\
                      11 100.200000 fsync(9) = 0\n\
                      10 100.300000 <... fdatasync resumed>) = 0\n\
                      10 100.400000 +++ exited with 0 +++\n\
                      10 101.000000 fdatasync(7) = 0\n";
        assert_eq!(syncs(record, 100.0, 101.0), 2);
    }

    #[test]
    fn free_ports_are_all_different() {
        let ports = [free_ports(4).expect("there are some"), free_ports(3).expect("there are more")].concat();
        let all: std::collections::BTreeSet<_> = ports.iter().flat_map(|pair| [pair.clients, pair.peers]).collect();
        assert_eq!(all.len(), 14);
    }
}
