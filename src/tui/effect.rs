//! What the loop has to do for the console: the only ways in which it touches the world.
//!
//! Not here: who decides (`update/`), who does it (`mod.rs`).

use super::drills::DrillWish;
use super::elements::Detail;
use super::seek::Seek;
use crate::model::Request;
use crate::recording::Record;

/// What is copied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Copied {
    /// What a page says, as text.
    Page(Detail),
    /// This line.
    Line(String),
}

/// Something to be done.
#[derive(Clone, Debug, PartialEq)]
pub enum Effect {
    /// Show this branch beside the present one.
    Compare(String),
    /// Send an operation to the cluster.
    Ask(Request),
    /// Draw with the next theme.
    NextTheme,
    /// Let the mouse be the console's, or the terminal's.
    Mouse(bool),
    /// Tell the speaker this.
    Notes(String),
    /// Look at the past, or elsewhere in it.
    Replay(Seek),
    /// Leave the past, and let a simulated cluster go on from the moment that is looked at.
    GoOnFromHere,
    /// Leave the past, and end all that this console does to the cluster.
    StopAll,
    /// Keep this with what is recorded.
    Record(Record),
    /// Save what was recorded.
    SaveRecording,
    /// Put this on the terminal's clipboard.
    Copy(Copied),
    /// Save what is on the screen, as a picture and as text.
    SaveScreen,
    Redraw,
    /// Run a drill on the cluster.
    StartDrill(DrillWish),
    /// End the drill that runs.
    AbortDrill,
    /// Answer what it asks with Enter.
    AnswerDrill,
    /// Give the terminal back until the shell brings the console to the front again.
    Suspend,
    Quit,
    /// Leave this cluster for the context at this index of the attachment.
    SwitchContext(usize),
    /// End the dashboard, and attach to this Raft group.
    OpenGroup(String),
}
