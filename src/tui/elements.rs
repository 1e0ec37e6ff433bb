//! The parts of the screen that the state refers to: panes, pages and messages.

use crate::raft::Index;
use crate::util::time::RealTime;

/// A pane that can have the focus.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Pane {
    #[default]
    Nodes,
    /// The logs of all nodes.
    Log,
    Events,
    Charts,
}

impl Pane {
    /// All panes, in tab order. Recordings store a position in this list.
    pub(crate) const ALL: [Self; 4] = [Self::Nodes, Self::Log, Self::Events, Self::Charts];
}

/// The subject of a detail page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Detail {
    Node,
    /// The event with this serial number.
    Event(u64),
    /// The diagnosis of stalled writes and of the selected node's lag.
    Why,
    /// The results of the Raft safety checks.
    Safety,
    /// The state of the links between nodes.
    Links,
    /// An entry of the log, on all nodes.
    Entry(Index),
    /// The outcomes of this console's reads and writes.
    Clients,
    /// Messages between nodes, as arrows.
    Messages,
    /// The active faults and alarms.
    Faults,
    /// The faults and all forecasts, or only the forecast with the given number.
    Forecasts(Option<u64>),
    /// The links and the messages together.
    Network,
    /// The safety checks, the faults and the clients together.
    Checks,
    /// Two branches of a simulation, side by side.
    Comparison,
}

impl Detail {
    /// Returns whether the page has a tab of its own, and fills the screen.
    pub(crate) const fn is_tab(self) -> bool {
        matches!(self, Self::Network | Self::Checks)
    }
}

/// The severity of a message, which decides its color.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tone {
    Plain,
    Quiet,
    Good,
    /// Noteworthy, but neither good nor bad.
    Info,
    Warn,
    Bad,
}

/// A short message that disappears after a few seconds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Toast {
    /// The sanitized message.
    pub text: String,
    pub tone: Tone,
    /// When the toast disappears.
    pub until: RealTime,
}
