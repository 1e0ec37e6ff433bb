//! Measures the memory of this process against its tightest limit. Only Linux reports these figures.

use std::path::Path;
use std::sync::Mutex;
use std::time::Duration;

use rustix::process::{Resource, getrlimit};
use tokio::time::Instant;

use crate::raft::MemoryUse;
use crate::util::sync::lock;
use crate::util::units::size;

const MEASURE_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(clippy::struct_field_names, reason = "the names carry the unit")]
pub(super) struct Memory {
    pub(super) used_bytes: u64,
    /// The limit that leaves the least room now.
    pub(super) limit_bytes: u64,
    pub(super) lowest_limit_bytes: u64,
}

impl Memory {
    /// A node holds its state twice while it installs a leader's snapshot. The alarm comes when that
    /// would take nine tenths of the limit.
    pub(super) fn alarm(self, state_bytes: u64) -> Option<String> {
        if self.used_bytes.saturating_add(state_bytes) <= self.limit_bytes / 10 * 9 {
            return None;
        }
        Some(format!(
            "it uses {} of {} of memory, which leaves too little for a second copy of its state of {}",
            size(self.used_bytes),
            size(self.limit_bytes),
            size(state_bytes)
        ))
    }
}

#[derive(Default)]
pub(super) struct MemoryMeter(Mutex<Option<(Instant, Option<Memory>)>>);

impl MemoryMeter {
    pub(super) fn memory(&self) -> Option<Memory> {
        let mut latest = lock(&self.0);
        latest.take_if(|(at, _)| at.elapsed() >= MEASURE_INTERVAL);
        latest.get_or_insert_with(|| (Instant::now(), measure(Path::new("/"), ulimit()))).1
    }
}

/// Returns the function by which a node measures its memory. A growing state is measured more often,
/// because it can fill the memory within one interval.
pub(super) fn for_guard() -> impl FnMut(u64) -> Option<MemoryUse> + Send {
    let mut meter = MemoryMeter::default();
    let mut measured_state_bytes = 0;
    let mut first_used_bytes = None;
    move |state_bytes| {
        if state_bytes.abs_diff(measured_state_bytes) > meter.memory()?.lowest_limit_bytes / 256 {
            measured_state_bytes = state_bytes;
            meter = MemoryMeter::default();
        }
        let Memory { used_bytes, limit_bytes, lowest_limit_bytes } = meter.memory()?;
        Some(MemoryUse {
            limit_bytes: lowest_limit_bytes,
            free_bytes: limit_bytes.saturating_sub(used_bytes),
            grown_bytes: used_bytes.saturating_sub(*first_used_bytes.get_or_insert(used_bytes)),
        })
    }
}

/// Whether this process may use less memory than the machine has.
#[cfg(feature = "console")]
pub(crate) fn has_own_limit() -> bool {
    let root = Path::new("/");
    let Some(memory) = measure(root, ulimit()) else { return false };
    machine_bytes(root).is_some_and(|machine| memory.lowest_limit_bytes < machine)
}

fn ulimit() -> Option<u64> {
    [Resource::As, Resource::Data].into_iter().filter_map(|it| getrlimit(it).current).min()
}

fn machine_bytes(root: &Path) -> Option<u64> {
    field(&std::fs::read_to_string(root.join("proc/meminfo")).ok()?, "MemTotal:")
}

fn measure(root: &Path, ulimit: Option<u64>) -> Option<Memory> {
    let status = std::fs::read_to_string(root.join("proc/self/status")).ok()?;
    let machine = machine_bytes(root)?;
    let limit_bytes = cgroup_limit(root).map_or(machine, |limit| limit.min(machine));
    let lowest_limit_bytes = limit_bytes.min(ulimit.unwrap_or(u64::MAX));
    let mut limits = vec![Memory { used_bytes: field(&status, "VmRSS:")?, limit_bytes, lowest_limit_bytes }];
    // A `ulimit` also counts allocated memory that is not resident.
    if let Some(limit_bytes) = ulimit {
        limits.push(Memory { used_bytes: field(&status, "VmData:")?, limit_bytes, lowest_limit_bytes });
    }
    limits.into_iter().min_by_key(|memory| memory.limit_bytes.saturating_sub(memory.used_bytes))
}

/// Reads a line such as `VmRSS:  1024 kB`, in bytes.
fn field(text: &str, name: &str) -> Option<u64> {
    let value = text.lines().find_map(|line| line.strip_prefix(name))?;
    value.split_whitespace().next()?.parse::<u64>().ok()?.checked_mul(1_024)
}

/// Returns the lowest limit of this process's control group and of those above it. In a container,
/// only the top of that path may exist.
fn cgroup_limit(root: &Path) -> Option<u64> {
    let groups = std::fs::read_to_string(root.join("proc/self/cgroup")).ok()?;
    let mut limits = Vec::new();
    for line in groups.lines() {
        let (controllers, group) = line.split_once(':')?.1.split_once(':')?;
        // Above `memory.high`, the kernel slows a process down so much that it is as good as dead. In
        // version 1, only `memory.stat` shows a limit that is set outside a container.
        let (mount, files): (_, &[_]) = match controllers {
            "" => ("sys/fs/cgroup", &["memory.max", "memory.high"]),
            "memory" => ("sys/fs/cgroup/memory", &["memory.limit_in_bytes", "memory.stat"]),
            _ => continue,
        };
        for group in Path::new(group.trim_start_matches('/')).ancestors() {
            for file in files {
                let text = std::fs::read_to_string(root.join(mount).join(group).join(file)).unwrap_or_default();
                let limit =
                    text.lines().find_map(|line| line.strip_prefix("hierarchical_memory_limit ")).unwrap_or(&text);
                limits.extend(limit.trim().parse::<u64>().ok());
            }
        }
    }
    limits.into_iter().min()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn measured(files: &[(&str, &str)], ulimit: Option<u64>) -> (u64, u64) {
        let root = tempfile::tempdir().unwrap();
        let common = [("proc/self/status", "VmRSS:\t 1 kB\nVmData:\t 2 kB\n"), ("proc/meminfo", "MemTotal: 100 kB\n")];
        for (name, text) in common.iter().chain(files) {
            let path = root.path().join(name);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        }
        let memory = measure(root.path(), ulimit).unwrap();
        (memory.used_bytes, memory.limit_bytes)
    }

    #[test]
    fn the_tightest_limit_counts() {
        assert_eq!(measured(&[], None), (1_024, 102_400));
        assert_eq!(measured(&[], Some(9_000)), (2_048, 9_000));
        let service = [
            ("proc/self/cgroup", "0::/a/b\n"),
            ("sys/fs/cgroup/a/b/memory.max", "max\n"),
            ("sys/fs/cgroup/a/memory.max", "5000\n"),
        ];
        assert_eq!(measured(&service, Some(9_000)), (1_024, 5_000));
        let throttled = [service[0], service[2], ("sys/fs/cgroup/a/b/memory.high", "4000\n")];
        assert_eq!(measured(&throttled, None), (1_024, 4_000));
        let container = [
            ("proc/self/cgroup", "5:cpu:/\n4:memory:/docker/f00\n"),
            ("sys/fs/cgroup/memory/memory.limit_in_bytes", "6000\n"),
        ];
        assert_eq!(measured(&container, None), (1_024, 6_000));
        let stat = "cache 0\nhierarchical_memory_limit 5500\nhierarchical_memsw_limit 100\n";
        let in_limited_task = [container[0], container[1], ("sys/fs/cgroup/memory/memory.stat", stat)];
        assert_eq!(measured(&in_limited_task, None), (1_024, 5_500));
    }

    #[test]
    fn the_alarm_depends_on_the_size_of_the_state() {
        let memory = Memory { used_bytes: 500, limit_bytes: 1_000, lowest_limit_bytes: 1_000 };
        assert!(memory.alarm(400).is_none() && memory.alarm(401).is_some());
    }
}
