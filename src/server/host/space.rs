//! How much room a node's disk has.
//!
//! Kept true: nobody who asks ever waits for the disk: it is measured elsewhere, at most every [`MEASURE_EVERY`].
//! Not here: how much a node needs to run (`storage/`).

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::time::Instant;

use crate::model::DiskSpace;
use crate::util::durable::is_of_file_system;
use crate::util::sync::lock;

/// Real time between two measurements.
const MEASURE_EVERY: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Default)]
struct Latest {
    begun_at: Option<Instant>,
    space: Option<DiskSpace>,
    data_bytes: Option<u64>,
}

/// Measures the disk on which a folder is.
pub(super) struct SpaceMeter {
    folder: PathBuf,
    latest: Arc<Mutex<Latest>>,
}

impl SpaceMeter {
    pub(super) fn new(folder: PathBuf) -> Self {
        Self { folder, latest: Arc::default() }
    }

    /// What was measured last; `None` before that, or where the disk does not tell. Must be called within a tokio runtime.
    pub(super) fn space(&self) -> Option<DiskSpace> {
        self.latest().space
    }

    /// The same for the space that the directory takes.
    pub(super) fn data_bytes(&self) -> Option<u64> {
        self.latest().data_bytes
    }

    fn latest(&self) -> Latest {
        let mut latest = lock(&self.latest);
        if latest.begun_at.is_none_or(|at| at.elapsed() >= MEASURE_EVERY) {
            latest.begun_at = Some(Instant::now());
            let (folder, kept) = (self.folder.clone(), Arc::clone(&self.latest));
            tokio::task::spawn_blocking(move || {
                let space = measure(&folder);
                let data_bytes = allocated(&folder);
                let mut kept = lock(&kept);
                (kept.space, kept.data_bytes) = (space, data_bytes);
            });
        }
        *latest
    }
}

/// What `du` would report. The database preallocates sparse files, so their lengths would mislead.
fn allocated(directory: &Path) -> Option<u64> {
    let of_entry = |entry: std::fs::DirEntry| {
        let meta = entry.metadata().ok().filter(|_| !is_of_file_system(&entry.file_name()))?;
        if meta.is_dir() { allocated(&entry.path()) } else { Some(meta.blocks() * 512) }
    };
    Some(directory.read_dir().ok()?.flatten().filter_map(of_entry).sum())
}

fn measure(folder: &Path) -> Option<DiskSpace> {
    let space = rustix::fs::statvfs(folder).ok().filter(|space| space.f_blocks > 0)?;
    let bytes = |blocks: u64| blocks.saturating_mul(space.f_frsize);
    Some(DiskSpace { free_bytes: bytes(space.f_bavail), total_bytes: bytes(space.f_blocks) })
}
