//! Throttles the writing of large snapshots, to leave disk and CPU time for the log (thesis
//! §5.1.1).
//!
//! All nodes take their snapshots at about the same entry, so a majority cannot mask a busy node. A
//! large snapshot takes at most five times as long. Small snapshots are never throttled, nor are
//! any while the log is idle.

use std::io::{self, Write};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use crate::machine::Frozen;
use crate::util::sync::lock;

/// The number of snapshot bytes written before each pause.
const BURST_BYTES: usize = 512 << 10;
/// The longest pause. A state machine or disk that is already slow needs no further throttling.
const PAUSE_MAX: Duration = Duration::from_millis(8);
/// Snapshots are not throttled once the log has been idle for this long.
const QUIET_AFTER: Duration = Duration::from_millis(200);

/// Throttles snapshot writes while the log is being written. All clones share the time of the last
/// log write.
#[derive(Clone, Default)]
pub(super) struct Pacer(Arc<Mutex<Option<Instant>>>);

impl Pacer {
    pub(super) fn log_written(&self, now: Instant) {
        *lock(&self.0) = Some(now);
    }

    /// Wraps a snapshot's serializer so that it writes with pauses.
    pub(super) fn paced(&self, frozen: Frozen) -> Frozen {
        let pacer = self.clone();
        Box::new(move |body| frozen(&mut Paced { body, pacer, bytes: 0, since: Instant::now() }))
    }

    /// The pause after a burst that was written from `since` until `now`.
    fn pause(&self, since: Instant, now: Instant) -> Duration {
        let is_busy = lock(&self.0).is_some_and(|written| since < written + QUIET_AFTER);
        if is_busy { (4 * (now - since)).min(PAUSE_MAX) } else { Duration::ZERO }
    }
}

struct Paced<'a> {
    body: &'a mut dyn Write,
    pacer: Pacer,
    /// The number of bytes written since the last pause.
    bytes: usize,
    since: Instant,
}

impl Write for Paced<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.bytes >= BURST_BYTES {
            std::thread::sleep(self.pacer.pause(self.since, Instant::now()));
            self.bytes = 0;
            self.since = Instant::now();
        }
        let written = self.body.write(&bytes[..bytes.len().min(BURST_BYTES)])?;
        self.bytes += written;
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.body.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn snapshot_writes_are_throttled_only_while_log_is_busy() {
        let pacer = Pacer::default();
        let start = Instant::now();
        let burst = Duration::from_millis(1);
        assert_eq!(pacer.pause(start, start + burst), Duration::ZERO);
        pacer.log_written(start);
        assert_eq!(pacer.pause(start, start + burst), 4 * burst);
        assert_eq!(pacer.pause(start, start + 2 * QUIET_AFTER), PAUSE_MAX);
        assert_eq!(pacer.pause(start + QUIET_AFTER, start + QUIET_AFTER + burst), Duration::ZERO);
    }
}
