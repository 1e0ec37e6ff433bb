//! Positions in a recording, and the ways to move between them.

use crate::util::time::ClusterTime;

/// The playback speeds, as ratios of recorded time to real time.
pub(crate) const SPEEDS: [(u64, u64); 8] = [(1, 20), (1, 10), (1, 5), (1, 2), (1, 1), (2, 1), (5, 1), (20, 1)];

/// A playback command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Seek {
    /// Moves to the next or previous event.
    Step {
        forward: bool,
    },
    /// Moves by this many milliseconds, backward if negative.
    By(i64),
    /// Moves to this cluster time.
    At(ClusterTime),
    First,
    /// Toggles between playing and paused.
    Play,
    /// Play faster, or slower.
    Speed {
        faster: bool,
    },
    /// Moves to the end, which returns a live session to the live view.
    Last,
}

/// The playback position and speed of a replay.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Position {
    /// Real time since the recording began, in milliseconds.
    pub at_ms: u64,
    pub first_ms: u64,
    pub last_ms: u64,
    /// The cluster time at the end of the recording.
    pub last_at: ClusterTime,
    pub is_playing: bool,
    /// An index into `SPEEDS`.
    pub speed: usize,
    /// Whether the recording belongs to a live session.
    pub is_live: bool,
}
