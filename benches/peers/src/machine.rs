//! Describes the host machine, its raw disk latency, and its background load during a measurement.

use std::fs;
use std::io::Write as _;
use std::path::Path;
use std::time::Instant;

use anyhow::{Context as _, ensure};
use serde::Serialize;

use crate::figures::Latencies;

/// The length of a clock tick in `/proc`, which is the same on all supported Linux targets.
pub(crate) const PROC_TICK_US: f64 = 10_000.0;
/// The number of writes used to measure raw disk latency.
const DISK_WRITES: usize = 200;
/// File systems that keep their files in memory, where a sync costs nothing.
const IN_MEMORY: [&str; 2] = ["tmpfs", "ramfs"];

/// The machine on which the benchmark runs.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Machine {
    pub(crate) processor: String,
    pub(crate) cores: usize,
    pub(crate) memory_mib: u64,
    pub(crate) kernel: String,
    pub(crate) file_system: String,
    /// The latency of a 512-byte write followed by `fdatasync`.
    pub(crate) disk: Latencies,
    /// The one-minute load average before the benchmark.
    pub(crate) load_before: f64,
}

impl Machine {
    /// Inspects the machine and the disk that holds `dir`. Fails for an in-memory file system.
    pub(crate) fn inspect(dir: &Path) -> anyhow::Result<Self> {
        let read = |path| fs::read_to_string(path).with_context(|| format!("reading {path}; this needs Linux"));
        let cpuinfo = read("/proc/cpuinfo")?;
        let meminfo = read("/proc/meminfo")?;
        let dir = dir.canonicalize().with_context(|| format!("--data-dir {}", dir.display()))?;
        let file_system =
            file_system(&read("/proc/self/mounts")?, &dir).context("cannot find the directory's file system")?;
        ensure!(
            !IN_MEMORY.contains(&file_system.as_str()),
            "{} is on {file_system}, in memory, where syncs cost nothing: choose a directory on a disk with --data-dir",
            dir.display()
        );
        let memory_kib = field(&meminfo, "MemTotal").and_then(|text| text.split_whitespace().next()?.parse().ok());
        let load = read("/proc/loadavg")?;
        Ok(Self {
            processor: field(&cpuinfo, "model name").unwrap_or("unknown").to_owned(),
            cores: std::thread::available_parallelism().map_or(1, std::num::NonZero::get),
            memory_mib: memory_kib.unwrap_or(0_u64) / 1_024,
            kernel: read("/proc/sys/kernel/osrelease")?.trim().to_owned(),
            file_system,
            disk: disk(&dir)?,
            load_before: load.split_whitespace().next().and_then(|text| text.parse().ok()).unwrap_or(0.0),
        })
    }
}

/// Returns the value from the first line of the form `name : value`.
fn field<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    text.lines().find_map(|line| Some(line.strip_prefix(name)?.split_once(':')?.1.trim()))
}

/// Returns the file system type of `dir`. The longest matching mount point wins, and the last
/// mount breaks a tie.
fn file_system(mounts: &str, dir: &Path) -> Option<String> {
    let mounts = mounts.lines().filter_map(|line| {
        let mut words = line.split_whitespace().skip(1);
        // A space in a path is written as its octal number.
        Some((words.next()?.replace("\\040", " "), words.next()?))
    });
    let above = mounts.filter(|(path, _)| dir.starts_with(path));
    above.max_by_key(|(path, _)| Path::new(path).components().count()).map(|(_, kind)| kind.to_owned())
}

fn disk(dir: &Path) -> anyhow::Result<Latencies> {
    let mut file = tempfile::tempfile_in(dir).with_context(|| format!("writing to {}", dir.display()))?;
    let mut all_us = Vec::new();
    for _ in 0..DISK_WRITES {
        let started = Instant::now();
        file.write_all(&[7; 512])?;
        file.sync_data()?;
        all_us.push(started.elapsed().as_micros() as u64);
    }
    Latencies::of(all_us).context("nothing was written")
}

/// The CPU time of all cores since boot.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct ProcessorTime {
    /// The CPU time used by all processes and the kernel.
    pub(crate) busy_us: f64,
    /// The CPU time stolen by the hypervisor.
    pub(crate) stolen_us: f64,
}

impl ProcessorTime {
    pub(crate) fn now() -> Self {
        Self::parse(&fs::read_to_string("/proc/stat").unwrap_or_default())
    }

    /// Parses the first line of `/proc/stat`. Its fields are user, nice, system, idle, iowait, irq,
    /// softirq and steal.
    fn parse(stat: &str) -> Self {
        let line = stat.lines().next().unwrap_or_default();
        let ticks: Vec<f64> = line.split_whitespace().skip(1).filter_map(|word| word.parse().ok()).collect();
        let at = |place: usize| ticks.get(place).copied().unwrap_or(0.0) * PROC_TICK_US;
        Self { busy_us: [0, 1, 2, 5, 6].into_iter().map(at).sum(), stolen_us: at(7) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_system_type_comes_from_longest_matching_mount_point() {
        let mounts = "/dev/vda / ext4 rw 0 0\ntmpfs /tmp tmpfs rw 0 0\n/dev/vdb /tmp/my\\040disk xfs rw 0 0\n";
        let of = |path: &str| file_system(mounts, Path::new(path)).expect("there is one");
        assert_eq!(of("/var/tmp"), "ext4");
        assert_eq!(of("/tmp/x"), "tmpfs");
        assert_eq!(of("/tmpfile"), "ext4");
        assert_eq!(of("/tmp/my disk/x"), "xfs");
    }

    #[test]
    fn data_directory_on_in_memory_file_system_is_refused() {
        let shared_memory = Path::new("/dev/shm");
        let mounts = fs::read_to_string("/proc/self/mounts").expect("this is Linux");
        if file_system(&mounts, shared_memory).is_some_and(|kind| IN_MEMORY.contains(&kind.as_str())) {
            let refused = Machine::inspect(shared_memory).expect_err("it is in memory").to_string();
            assert!(refused.contains("choose a directory on a disk"), "{refused}");
        }
    }

    #[test]
    fn iowait_does_not_count_as_busy_cpu_time() {
        let time = ProcessorTime::parse("cpu  1 2 3 1000 500 4 5 6 0 0\ncpu0 9 9 9\n");
        assert_eq!(time, ProcessorTime { busy_us: 15.0 * PROC_TICK_US, stolen_us: 6.0 * PROC_TICK_US });
    }
}
