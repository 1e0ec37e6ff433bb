//! The checksum of a snapshot body, for stores outside this crate.

use std::{fmt, io};

use xxhash_rust::xxh3::{Xxh3Default, xxh3_128};

use crate::raft::Digest;

/// Returns the checksum that [`Snapshots`](super::Snapshots) requires, the unseeded XXH3-128.
#[must_use]
pub fn checksum(body: &[u8]) -> Digest {
    Digest(xxh3_128(body))
}

/// Computes a [`checksum()`] piece by piece, for a body that does not fit in memory.
///
/// ```
/// use raft_tui::storage::{Checksum, checksum};
///
/// let mut sum = Checksum::default();
/// sum.update(b"snap");
/// std::io::copy(&mut &b"shot"[..], &mut sum)?;
/// assert_eq!(sum.finish(), checksum(b"snapshot"));
/// # Ok::<(), std::io::Error>(())
/// ```
#[derive(Clone, Default)]
pub struct Checksum(Xxh3Default);

impl Checksum {
    /// Adds the next bytes of the body.
    pub fn update(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    /// Returns the checksum of all bytes so far.
    #[must_use]
    pub fn finish(&self) -> Digest {
        Digest(self.0.digest128())
    }
}

impl io::Write for Checksum {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.update(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl fmt::Debug for Checksum {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Checksum").field(&self.finish()).finish()
    }
}
