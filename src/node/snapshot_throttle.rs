//! Throttles the writing of large snapshots, to leave disk and CPU time for the log (thesis
//! §5.1.1).
//!
//! All nodes take their snapshots at about the same log index, so unthrottled snapshots would slow
//! down a majority at once. Throttling makes a large snapshot take at most five times as long. It
//! applies only to large snapshots, and only while the log is being written.

use std::io::{self, Write};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use crate::machine::Frozen;
use crate::util::sync::lock;

/// The number of snapshot bytes written before each pause.
const BURST_BYTES: usize = 512 << 10;
/// The longest pause between snapshot writes. Pauses grow with the time that writing takes. Without
/// this limit, they would make an already slow state machine or disk much slower.
const PAUSE_MAX: Duration = Duration::from_millis(8);
/// Snapshots are not throttled once the log has been idle for this long.
const QUIET_AFTER: Duration = Duration::from_millis(200);

/// Throttles snapshot writes while the log is being written. All clones share the time of the last
/// log write.
#[derive(Clone, Default)]
pub(super) struct SnapshotThrottle(Arc<Mutex<Option<Instant>>>);

impl SnapshotThrottle {
    pub(super) fn record_log_write(&self, now: Instant) {
        *lock(&self.0) = Some(now);
    }

    /// Wraps a snapshot's serializer so that it writes with pauses.
    pub(super) fn wrap(&self, frozen: Frozen) -> Frozen {
        let throttle = self.clone();
        Box::new(move |inner| frozen(&mut ThrottledWriter { inner, throttle, bytes: 0, burst_start: Instant::now() }))
    }

    /// Returns how long to pause after writing snapshot data from `burst_start` until `now`.
    fn pause(&self, burst_start: Instant, now: Instant) -> Duration {
        let is_busy = lock(&self.0).is_some_and(|written| burst_start < written + QUIET_AFTER);
        if is_busy { (4 * (now - burst_start)).min(PAUSE_MAX) } else { Duration::ZERO }
    }
}

struct ThrottledWriter<'a> {
    inner: &'a mut dyn Write,
    throttle: SnapshotThrottle,
    /// The number of bytes written since the last pause.
    bytes: usize,
    burst_start: Instant,
}

impl Write for ThrottledWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.bytes >= BURST_BYTES {
            std::thread::sleep(self.throttle.pause(self.burst_start, Instant::now()));
            self.bytes = 0;
            self.burst_start = Instant::now();
        }
        let written = self.inner.write(&bytes[..bytes.len().min(BURST_BYTES)])?;
        self.bytes += written;
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn snapshot_writes_are_throttled_only_while_log_is_busy() {
        let throttle = SnapshotThrottle::default();
        let start = Instant::now();
        let burst = Duration::from_millis(1);
        assert_eq!(throttle.pause(start, start + burst), Duration::ZERO);
        throttle.record_log_write(start);
        assert_eq!(throttle.pause(start, start + burst), 4 * burst);
        assert_eq!(throttle.pause(start, start + 2 * QUIET_AFTER), PAUSE_MAX);
        assert_eq!(throttle.pause(start + QUIET_AFTER, start + QUIET_AFTER + burst), Duration::ZERO);
    }
}
