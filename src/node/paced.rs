//! A large snapshot is written with pauses, which leave disk and processor to the log (thesis §5.1.1).
//!
//! All nodes take their snapshots at about the same entry, so no majority could hide one that is busy.
//!
//! Kept true: a small snapshot never waits; a large one takes at most five times as long.
//! Not here: its file and its syncs (`storage/snapshots.rs`).

use std::io::{self, Write};
use std::time::{Duration, Instant};

use crate::machine::Frozen;

/// So much is written without a pause, and then between two pauses.
const BURST_BYTES: usize = 512 << 10;
/// The longest pause: a machine or a disk that is slow by itself needs no longer one.
const PAUSE_MAX: Duration = Duration::from_millis(8);

/// The same body, written with pauses.
pub(super) fn paced(frozen: Frozen) -> Frozen {
    Box::new(move |body| frozen(&mut Paced { body, bytes: 0, since: Instant::now() }))
}

struct Paced<'a> {
    body: &'a mut dyn Write,
    /// Written since the last pause.
    bytes: usize,
    since: Instant,
}

impl Write for Paced<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.bytes >= BURST_BYTES {
            std::thread::sleep((4 * self.since.elapsed()).min(PAUSE_MAX));
            (self.bytes, self.since) = (0, Instant::now());
        }
        let written = self.body.write(&bytes[..bytes.len().min(BURST_BYTES)])?;
        self.bytes += written;
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.body.flush()
    }
}
