//! How often the screen is drawn at most.
//!
//! Kept true: a key is answered at once, however rarely the cluster is drawn.
//! Not here: whether anything has changed (`update/`).

use std::time::Duration;

/// The longest time from a key to its frame. Keys that come together share one.
pub const AFTER_INPUT: Duration = Duration::from_millis(20);
/// A frame that took longer had to wait for a slow terminal.
const SLOW_FRAME: Duration = Duration::from_millis(50);

/// Time from one frame to the next: 20 frames a second, 10 over SSH, 4 after one that `took` long, 2 without motion.
#[must_use]
pub fn interval(is_remote: bool, motion: bool, took: Duration) -> Duration {
    Duration::from_millis(match () {
        () if !motion => 500,
        () if took > SLOW_FRAME => 250,
        () if is_remote => 100,
        () => 50,
    })
}
