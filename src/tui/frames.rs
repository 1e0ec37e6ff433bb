//! How often the screen is drawn at most.
//!
//! Kept true: a key is answered at once, however rarely the cluster is drawn. Not here: whether
//! anything has changed (`update/`).

use std::time::Duration;

/// The maximum delay from a key press to the next frame, whatever the frame rate. Keys within the
/// delay share a frame.
pub const AFTER_INPUT: Duration = Duration::from_millis(20);
/// A frame that takes longer than this to draw indicates a slow terminal.
const SLOW_FRAME: Duration = Duration::from_millis(50);

/// Returns the interval between frames. The rate is 20 per second normally, 10 over SSH, 4 after a
/// slow frame, and 2 without animation.
#[must_use]
pub fn interval(is_remote: bool, motion: bool, took: Duration) -> Duration {
    Duration::from_millis(match () {
        () if !motion => 500,
        () if took > SLOW_FRAME => 250,
        () if is_remote => 100,
        () => 50,
    })
}
