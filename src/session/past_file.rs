//! Keeps the last readings of a cluster in a file, so that the next run knows what has changed.
//!
//! The file is disposable. If it cannot be read or written, the session works without it. Each
//! writer replaces it whole, so concurrent runs lose at most each other's last readings.

use std::fs::{self, DirBuilder, File};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::SystemTime;

use serde::Serialize;
use serde::de::DeserializeOwned;

const BYTES_MAX: u64 = 2 << 20;
/// The number of files that are kept, up to two for each cluster. Those written longest ago go first.
const FILES_MAX: usize = 128;
const PREFIX: &str = "past-";

/// Makes the name of each partial file unique within this process.
static WRITES: AtomicU64 = AtomicU64::new(0);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PastFile(PathBuf);

impl PastFile {
    /// Returns the file in `directory` for the cluster that `name` identifies.
    #[must_use]
    pub fn new(directory: &Path, name: &str) -> Self {
        Self(directory.join(format!("{PREFIX}{:016x}.json", xxhash_rust::xxh3::xxh3_64(name.as_bytes()))))
    }

    /// Whether an earlier run has seen the cluster.
    pub(crate) fn exists(&self) -> bool {
        self.0.is_file()
    }

    pub(crate) fn load<T: DeserializeOwned + Default>(&self) -> T {
        self.read().unwrap_or_else(|error| {
            tracing::debug!(%error, "starting without earlier readings");
            T::default()
        })
    }

    fn read<T: DeserializeOwned>(&self) -> io::Result<T> {
        // Opening a pipe would wait forever.
        if !fs::metadata(&self.0)?.is_file() {
            return Err(io::ErrorKind::InvalidInput.into());
        }
        let mut bytes = Vec::new();
        File::open(&self.0)?.take(BYTES_MAX).read_to_end(&mut bytes)?;
        Ok(serde_json::from_slice(&bytes)?)
    }

    pub(crate) fn save(&self, past: &impl Serialize) {
        if let Err(error) = self.write(past) {
            tracing::debug!(%error, "cannot keep the readings");
        }
    }

    fn write(&self, past: &impl Serialize) -> io::Result<()> {
        let bytes = serde_json::to_vec(past)?;
        if bytes.len() as u64 > BYTES_MAX {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        let directory = crate::util::durable::parent(&self.0);
        DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
        // The file is not synced, because the disk may be the one that is being diagnosed.
        let partial = self.0.with_extension(format!("{}-{}", std::process::id(), WRITES.fetch_add(1, Relaxed)));
        let mut file = File::options().write(true).create_new(true).mode(0o600).open(&partial)?;
        if let Err(error) = file.write_all(&bytes).and_then(|()| fs::rename(&partial, &self.0)) {
            fs::remove_file(&partial)?;
            return Err(error);
        }
        remove_oldest(directory)
    }
}

fn remove_oldest(directory: &Path) -> io::Result<()> {
    let mut files: Vec<(SystemTime, PathBuf)> = Vec::new();
    for entry in directory.read_dir()?.flatten() {
        if entry.file_name().to_string_lossy().starts_with(PREFIX)
            && let Ok(modified) = entry.metadata().and_then(|metadata| metadata.modified())
        {
            files.push((modified, entry.path()));
        }
    }
    files.sort_unstable();
    for (_, path) in files.iter().rev().skip(FILES_MAX) {
        fs::remove_file(path)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;
    use crate::diagnosis::signals::SignalHistory;

    fn past(since_ms: u64) -> SignalHistory {
        serde_json::from_str(&format!(r#"{{"since_ms": {since_ms}}}"#)).unwrap()
    }

    #[test]
    fn damaged_or_unwritable_file_means_no_past() {
        let dir = tempfile::tempdir().unwrap();
        let file = PastFile::new(&dir.path().join("state"), "lab");
        file.save(&past(7));
        assert_eq!(file.load::<SignalHistory>(), past(7));
        assert_eq!(fs::metadata(&file.0).unwrap().permissions().mode() & 0o777, 0o600);
        for damaged in ["", "{\"since_ms\": 7", "7", "{\"members\": 3}", "\u{0}\u{ff}"] {
            fs::write(&file.0, damaged).unwrap();
            assert_eq!(file.load::<SignalHistory>(), SignalHistory::default(), "{damaged}");
        }
        let below_a_file = PastFile::new(&file.0, "lab");
        below_a_file.save(&past(7));
        assert_eq!(below_a_file.load::<SignalHistory>(), SignalHistory::default());
    }

    #[test]
    fn concurrent_writers_always_leave_a_whole_file() {
        let dir = tempfile::tempdir().unwrap();
        let file = &PastFile::new(dir.path(), "lab");
        std::thread::scope(|scope| {
            for writer in 1..=4 {
                scope.spawn(move || {
                    for _ in 0..50 {
                        file.save(&past(writer));
                        assert_ne!(file.load::<SignalHistory>(), SignalHistory::default());
                    }
                });
            }
        });
        assert_eq!(dir.path().read_dir().unwrap().count(), 1);
    }

    #[test]
    fn only_a_bounded_number_of_clusters_is_remembered() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("other"), "").unwrap();
        for cluster in 0..FILES_MAX + 5 {
            PastFile::new(dir.path(), &cluster.to_string()).save(&past(1));
        }
        assert_eq!(dir.path().read_dir().unwrap().count(), FILES_MAX + 1);
    }
}
