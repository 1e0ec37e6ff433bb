//! Measures the free space on a node's disk and the size of its data directory.
//!
//! Callers never wait for the disk. Measurements run on a blocking thread, once per
//! [`MEASURE_INTERVAL`], and when the disk becomes full or has room again.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use rustix::fs::StatVfs;
use tokio::time::Instant;

use crate::model::DiskSpace;
use crate::raft::Index;
use crate::storage::fjall::MIN_FREE_BYTES;
use crate::storage::{NO_INODES, lacks_inodes};
use crate::util::durable::is_system_entry;
use crate::util::sync::lock;
use crate::util::units::size;

/// The real time between two disk space measurements.
const MEASURE_INTERVAL: Duration = Duration::from_secs(10);
/// The time between two walks of the data directory while the log does not change.
const IDLE_INTERVAL: Duration = Duration::from_mins(1);

#[derive(Clone, Copy, Default)]
struct Latest {
    space_measured_at: Option<Instant>,
    space: Option<DiskSpace>,
    lacks_inodes: bool,
    is_full: bool,
    data_measured_at: Option<Instant>,
    log: Option<[Index; 2]>,
    data_bytes: Option<u64>,
}

/// Measures the file system that contains a data directory.
pub(super) struct SpaceMeter {
    dir: PathBuf,
    latest: Arc<Mutex<Latest>>,
}

impl SpaceMeter {
    pub(super) fn new(dir: PathBuf) -> Self {
        Self { dir, latest: Arc::default() }
    }

    /// Returns the last measured disk space, or `None` if there is no measurement yet or the file
    /// system does not report it. Must be called within a Tokio runtime.
    pub(super) fn space(&self) -> Option<DiskSpace> {
        let mut latest = lock(&self.latest);
        if latest.space_measured_at.is_none_or(|at| at.elapsed() >= MEASURE_INTERVAL) {
            latest.space_measured_at = Some(Instant::now());
            let dir = self.dir.clone();
            let shared = Arc::clone(&self.latest);
            tokio::task::spawn_blocking(move || {
                let measured = rustix::fs::statvfs(&dir).ok();
                let mut latest = lock(&shared);
                latest.space = measured.as_ref().and_then(disk_space);
                latest.lacks_inodes = measured.as_ref().is_some_and(lacks_inodes);
            });
        }
        latest.space
    }

    /// Records whether the node finds its disk full. A change discards the last measurement, which
    /// would contradict the node.
    pub(super) fn set_full(&self, is_full: bool) {
        let mut latest = lock(&self.latest);
        if latest.is_full != is_full {
            *latest = Latest { is_full, space_measured_at: None, space: None, lacks_inodes: false, ..*latest };
        }
    }

    /// Whether the file system had run out of inodes when its space was last measured.
    pub(super) fn lacks_inodes(&self) -> bool {
        lock(&self.latest).lacks_inodes
    }

    /// Returns the last measured size of the data directory. `log` is the first and last index of
    /// the node's log.
    pub(super) fn data_bytes(&self, log: Option<[Index; 2]>) -> Option<u64> {
        let mut latest = lock(&self.latest);
        let interval = if latest.log == log { IDLE_INTERVAL } else { MEASURE_INTERVAL };
        if latest.data_measured_at.is_none_or(|at| at.elapsed() >= interval) {
            latest.data_measured_at = Some(Instant::now());
            latest.log = log;
            let dir = self.dir.clone();
            let shared = Arc::clone(&self.latest);
            tokio::task::spawn_blocking(move || {
                let bytes = allocated(&dir);
                lock(&shared).data_bytes = bytes;
            });
        }
        latest.data_bytes
    }
}

/// Returns the allocated size of a directory, like `du`. File lengths would be misleading, because
/// the database preallocates sparse files.
fn allocated(directory: &Path) -> Option<u64> {
    let entry_size = |entry: std::fs::DirEntry| {
        let meta = entry.metadata().ok().filter(|_| !is_system_entry(&entry.file_name()))?;
        if meta.is_dir() { allocated(&entry.path()) } else { Some(meta.blocks() * 512) }
    };
    Some(directory.read_dir().ok()?.flatten().filter_map(entry_size).sum())
}

/// Fails unless a start after a crash is sure to find room. It often succeeds with less, but how much it
/// needs depends on the journals that it copies and replays.
pub(super) fn check_room_to_start(space: &StatVfs) -> Result<(), String> {
    if lacks_inodes(space) {
        return Err(NO_INODES.to_owned());
    }
    if let Some(DiskSpace { free_bytes, .. }) = disk_space(space)
        && free_bytes < MIN_FREE_BYTES
    {
        let (free, needed) = (size(free_bytes), size(MIN_FREE_BYTES));
        return Err(format!("its disk is full: {free} are free, but a node needs {needed}"));
    }
    Ok(())
}

fn disk_space(space: &StatVfs) -> Option<DiskSpace> {
    if space.f_blocks == 0 {
        return None;
    }
    let bytes = |blocks: u64| blocks.saturating_mul(space.f_frsize);
    Some(DiskSpace { free_bytes: bytes(space.f_bavail), total_bytes: bytes(space.f_blocks) })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn volume(total_mib: u64, free_mib: u64, free_inodes: u64) -> StatVfs {
        let real = rustix::fs::statvfs("/").unwrap();
        StatVfs {
            f_frsize: 1 << 20,
            f_blocks: total_mib,
            f_bavail: free_mib,
            f_files: 999,
            f_favail: free_inodes,
            ..real
        }
    }

    #[test]
    fn start_needs_bytes_and_inodes_where_the_file_system_counts_them() {
        assert_eq!(check_room_to_start(&volume(512, 256, 32)), Ok(()));
        assert_eq!(check_room_to_start(&volume(0, 0, 32)), Ok(()));
        assert!(check_room_to_start(&volume(512, 255, 32)).unwrap_err().contains("255.0 MiB are free"));
        assert_eq!(check_room_to_start(&volume(512, 256, 31)).unwrap_err(), NO_INODES);
    }

    #[tokio::test(start_paused = true)]
    async fn space_is_measured_again_when_the_disk_fills_or_has_room_again() {
        let meter = SpaceMeter::new(std::env::temp_dir());
        let outdated = Some(DiskSpace { free_bytes: 1, total_bytes: 2 });
        for is_full in [true, false] {
            lock(&meter.latest).space = outdated;
            lock(&meter.latest).space_measured_at = Some(Instant::now());
            meter.set_full(!is_full);
            assert_eq!(meter.space(), outdated);
            meter.set_full(is_full);
            let latest = *lock(&meter.latest);
            assert_eq!((latest.space, latest.space_measured_at), (None, None));
        }
    }
}
