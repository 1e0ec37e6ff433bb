//! The side effects that state updates ask the event loop to perform.

use super::elements::Detail;
use super::panels::drills::DrillRequest;
use super::seek::Seek;
use crate::model::Request;
use crate::recording::Record;

/// Content for the clipboard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClipboardContent {
    /// The text of a detail page.
    Page(Detail),
    /// A single line of text.
    Line(String),
}

/// A side effect for the event loop to perform.
#[derive(Clone, Debug, PartialEq)]
pub enum Effect {
    /// Compare the named branch with the current one.
    Compare(String),
    /// Send an operation to the cluster.
    Send(Request),
    /// Draw with the next theme.
    NextTheme,
    /// Draw with the named theme.
    Theme(String),
    /// Enable or disable mouse capture.
    Mouse(bool),
    /// Write this text to the speaker's notes file.
    WriteNotes(String),
    /// Move within the history, entering replay mode if necessary.
    Replay(Seek),
    /// Leave replay mode, and resume the simulation from the displayed moment.
    BranchFromReplay,
    /// Leave replay mode, stop the drill and the load, and heal all faults.
    StopAll,
    /// Append a record to the session's recording.
    Record(Record),
    /// Save the session's recording to a file.
    SaveRecording,
    /// Copy text to the terminal's clipboard.
    Copy(ClipboardContent),
    /// Save a screenshot as an image and as text.
    SaveScreen,
    Redraw,
    /// Open the plan of the drill with this name or path, or the list of drills if that is empty.
    OpenDrills(String),
    /// Run a drill on the cluster.
    StartDrill(DrillRequest),
    /// Stop the running drill.
    AbortDrill,
    /// Confirm the step at which the drill is waiting.
    AnswerDrill,
    /// Restore the terminal and suspend the process until the shell resumes it.
    Suspend,
    Quit,
    /// Switch to the context at this index of `Attachment::contexts`.
    SwitchContext(usize),
    /// End the dashboard, and attach to this Raft group.
    OpenGroup(String),
}
