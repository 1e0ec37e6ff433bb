//! The table of actions, with the keys and requirements of each.
//!
//! Key lookup, the help, the key hints and `docs/reference/keys.md` all use this table. No key has
//! two meanings in one context, including the global keys.

use crate::model::{
    Access, Capabilities, Operation, Pace, SessionMode, SimulationOperation, Supported, Target, policy,
};

/// An action that can be bound to a key, grouped by the mode that handles it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    Global(GlobalAction),
    Browse(BrowseAction),
    Prompt(PromptAction),
    Partition(PartitionAction),
    Members(MembersAction),
    Timeline(TimelineAction),
    Drills(DrillsAction),
    Presentation(PresentationAction),
    Replay(ReplayAction),
    Overlay(OverlayAction),
    Dialog(DialogAction),
}

/// Actions available in every mode.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GlobalAction {
    Interrupt,
    StopAll,
    Mouse,
    SaveScreen,
    Redraw,
    Suspend,
}

/// Actions on the main screen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BrowseAction {
    Up,
    Down,
    Left,
    Right,
    First,
    Last,
    PageUp,
    PageDown,
    NextPane,
    PreviousPane,
    Digit,
    SelectLeader,
    Open,
    Zoom,
    Follow,
    /// Toggles between all events and milestones only.
    AllEvents,
    NextEntry,
    Back,
    Help,
    Why,
    Tour,
    Safety,
    Groups,
    Timeline,
    Diagram,
    Links,
    Drills,
    Present,
    StopAll,
    Clients,
    Messages,
    Forecasts,
    /// Lists all faults and alarms.
    Faults,
    /// Keeps the selected node or event at the top.
    Pin,
    Command,
    Menu,
    Crash,
    Restart,
    Pause,
    Isolate,
    Step,
    Campaign,
    Snapshot,
    NextTab,
    PreviousTab,
    Partition,
    Heal,
    Undo,
    Arm,
    Transfer,
    Members,
    Submit,
    SubmitAgain,
    Read,
    Load,
    Clock,
    Slower,
    Faster,
    Filter,
    Past,
    SaveRecording,
    Copy,
    CopyCommand,
    Order,
    Theme,
    Glyphs,
    Motion,
    PauseAtTwoLeaders,
    Rules,
    Quit,
}

/// Actions in the prompt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PromptAction {
    Accept,
    Cancel,
    Older,
    Newer,
    Complete,
    CompleteBack,
}

/// Actions in the partition editor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PartitionAction {
    Up,
    Down,
    Left,
    Right,
    Digit,
    Group,
    Alone,
    Preset,
    PauseAtTwoLeaders,
    Clear,
    Apply,
    Cancel,
}

/// Actions in the members editor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the table below says what each does")]
pub enum MembersAction {
    Up,
    Down,
    Digit,
    Add,
    Replace,
    Remove,
    Voter,
    Learner,
    Clear,
    Write,
    Apply,
    Cancel,
}

/// Actions in the timeline.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimelineAction {
    Earlier,
    Later,
    PageEarlier,
    PageLater,
    ZoomIn,
    ZoomOut,
    Mark,
    Now,
    Past,
    Events,
    Close,
}

/// Actions in the drills panel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the table below says what each does")]
pub enum DrillsAction {
    Up,
    Down,
    Go,
    Pauses,
    Abort,
    Back,
}

/// Actions during a presentation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the table below says what each does")]
pub enum PresentationAction {
    Next,
    Back,
    Guess,
    NextScene,
    PreviousScene,
    Hold,
    Leave,
}

/// Actions while viewing history or a recording.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the table below says what each does")]
pub enum ReplayAction {
    Back,
    Forward,
    Earlier,
    Later,
    MuchEarlier,
    MuchLater,
    Play,
    Slower,
    Faster,
    First,
    Last,
    Branch,
}

/// Actions in the help and in detail pages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OverlayAction {
    Up,
    Down,
    PageUp,
    PageDown,
    Run,
    Close,
}

impl OverlayAction {
    /// Returns `position` moved by one line or one page, and limited to `last`.
    pub(crate) fn scroll(self, position: usize, page_size: usize, last: usize) -> usize {
        let moved = match self {
            Self::Up => position.saturating_sub(1),
            Self::Down => position + 1,
            Self::PageUp => position.saturating_sub(page_size),
            Self::PageDown => position + page_size,
            Self::Run | Self::Close => position,
        };
        moved.min(last)
    }
}

/// Actions in dialogs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DialogAction {
    Accept,
    Cancel,
    NextField,
    PreviousField,
    Less,
    More,
    Pick,
}

/// The scope in which a key binding applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Context {
    Everywhere,
    Browse,
    Prompt,
    Partition,
    Members,
    Timeline,
    Drills,
    Presentation,
    Replay,
    Overlay,
    /// A dialog that offers a fixed set of choices.
    Choice,
    /// A dialog with text fields.
    Form,
}

impl Context {
    /// All contexts, in the order of the key reference.
    #[cfg(test)]
    pub(crate) const ALL: [Self; 12] = [
        Self::Browse,
        Self::Presentation,
        Self::Replay,
        Self::Drills,
        Self::Timeline,
        Self::Partition,
        Self::Members,
        Self::Prompt,
        Self::Choice,
        Self::Form,
        Self::Overlay,
        Self::Everywhere,
    ];

    /// Returns the context's heading in the help and the key reference.
    pub(crate) const fn title(self) -> &'static str {
        match self {
            Self::Everywhere => "Everywhere",
            Self::Browse => "Main screen",
            Self::Prompt => "While typing a line",
            Self::Partition => "Partition editor",
            Self::Members => "Members editor",
            Self::Timeline => "Timeline",
            Self::Drills => "Drills",
            Self::Presentation => "Scenes",
            Self::Replay => "History and recordings",
            Self::Overlay => "Help and details",
            Self::Choice => "Dialogs, while choosing",
            Self::Form => "Dialogs, while typing",
        }
    }
}

/// The session capability that an action requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Requirement {
    Nothing,
    Read,
    Write,
    Crash,
    Restart,
    Pause,
    Links,
    Heal,
    Clock,
    Pace,
    Arm,
    Nudge,
    Simulation,
}

impl Requirement {
    /// Returns a representative operation, used to check this requirement against the policy.
    const fn operation(self) -> Option<Operation> {
        Some(match self {
            Self::Nothing | Self::Read => return None,
            Self::Write => Operation::Load { per_second: 1, duration: None },
            Self::Crash => Operation::Crash(Target::All),
            Self::Restart => Operation::Restart(Target::All),
            Self::Pause => Operation::Pause(Target::All),
            Self::Links => Operation::Isolate(Target::All),
            Self::Heal => Operation::Heal,
            Self::Clock => Operation::Stop,
            Self::Pace => Operation::Pace(Pace::REAL),
            Self::Arm => Operation::Disarm,
            Self::Nudge => Operation::Snapshot(Target::All),
            // `Branch` is supported exactly when the cluster is simulated. `Step` would not work
            // here: real clusters support it too, and a replay does not.
            Self::Simulation => Operation::Simulation(SimulationOperation::Branch(None)),
        })
    }

    /// Checks whether the session's capabilities and mode meet this requirement.
    pub(crate) fn check(self, capabilities: Capabilities, mode: &SessionMode) -> Supported {
        match self.operation() {
            None if self == Self::Read => capabilities.clients,
            None => Supported::Yes,
            Some(_) if self == Self::Arm => capabilities.arm,
            Some(operation) => check_allowed(&operation, capabilities, mode),
        }
    }

    /// Returns the level for which the user could arm in order to meet the requirement.
    pub(crate) fn arming_level(
        self,
        capabilities: Capabilities,
        session: &crate::model::SessionView,
    ) -> Option<Access> {
        let operation = self.operation()?;
        let needed = policy::required_for(&operation).armed_for();
        let is_supported = policy::support_for(&operation, &capabilities).is_yes() && capabilities.arm.is_yes();
        (is_supported && session.arm_error(needed).is_none()).then_some(needed)
    }

    /// Returns why arming would not meet the requirement, although the cluster supports the action.
    pub(crate) fn arming_obstacle(
        self,
        capabilities: Capabilities,
        session: &crate::model::SessionView,
    ) -> Option<String> {
        let operation = self.operation()?;
        if !policy::support_for(&operation, &capabilities).is_yes() {
            return None;
        }
        session.arm_error(policy::required_for(&operation).armed_for())
    }
}

/// Checks whether the session's capabilities and mode allow `operation`.
pub(crate) fn check_allowed(operation: &Operation, capabilities: Capabilities, mode: &SessionMode) -> Supported {
    let needed = policy::required_for(operation).armed_for();
    match policy::support_for(operation, &capabilities) {
        Supported::Yes if mode.allows(needed) => Supported::Yes,
        Supported::Yes if needed == Access::Chaos => Supported::No("not armed for drill: type :arm drill 15m REASON"),
        Supported::Yes => Supported::No("read-only: press A to arm"),
        Supported::No(reason) => Supported::No(reason),
    }
}

/// An action with its default keys and its description.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Binding {
    pub action: Action,
    /// The action's unique name, used in the documentation and the settings file.
    pub name: &'static str,
    /// The default keys. Two keys separated by a space form a sequence.
    pub keys: &'static [&'static str],
    /// The keys as displayed in the help and the hints.
    pub key_label: &'static str,
    /// The description shown in the help.
    pub help: &'static str,
    /// The session capability that the action requires.
    pub requirement: Requirement,
    pub context: Context,
    /// The label in the key hints, or `None` if the action is not listed there.
    pub hint: Option<&'static str>,
}

/// Builds an [`Action`] from a group name and a variant name.
macro_rules! action {
    (Global $variant:ident) => {
        Action::Global(GlobalAction::$variant)
    };
    (Browse $variant:ident) => {
        Action::Browse(BrowseAction::$variant)
    };
    (Prompt $variant:ident) => {
        Action::Prompt(PromptAction::$variant)
    };
    (Partition $variant:ident) => {
        Action::Partition(PartitionAction::$variant)
    };
    (Members $variant:ident) => {
        Action::Members(MembersAction::$variant)
    };
    (Timeline $variant:ident) => {
        Action::Timeline(TimelineAction::$variant)
    };
    (Drills $variant:ident) => {
        Action::Drills(DrillsAction::$variant)
    };
    (Presentation $variant:ident) => {
        Action::Presentation(PresentationAction::$variant)
    };
    (Replay $variant:ident) => {
        Action::Replay(ReplayAction::$variant)
    };
    (Overlay $variant:ident) => {
        Action::Overlay(OverlayAction::$variant)
    };
    (Dialog $variant:ident) => {
        Action::Dialog(DialogAction::$variant)
    };
}

macro_rules! rows {
    ($($context:ident / $kind:ident :: $variant:ident, $name:literal, [$($key:literal),+], $shown:literal, $need:ident, $hint:expr, $help:literal;)+) => {
        &[$(Binding {
            action: action!($kind $variant),
            name: $name,
            keys: &[$($key),+],
            key_label: $shown,
            help: $help,
            requirement: Requirement::$need,
            context: Context::$context,
            hint: $hint,
        }),+]
    };
}

/// All actions, in display order.
pub(crate) const BINDINGS: &[Binding] = rows! {
    Browse / Browse::Help, "help", ["?", "f1"], "?", Nothing, Some("help"), "search the help; Enter runs an entry";
    Browse / Browse::Why, "why", ["w"], "w", Nothing, Some("why"), "explain stalled writes or a lagging node; Enter runs the fix";
    Browse / Browse::NextTab, "next-tab", ["]"], "]", Nothing, None, "go to the next tab: Timeline, Network, Checks";
    Browse / Browse::PreviousTab, "previous-tab", ["["], "[", Nothing, None, "go to the previous tab";
    Browse / Browse::Tour, "tour", ["g h"], "g h", Write, None, "start the guided tour; Esc exits";
    Browse / Browse::Safety, "safety", ["g s"], "g s", Nothing, None, "show the safety panel, with evidence of violations";
    Browse / Browse::Timeline, "timeline", ["g t"], "g t", Nothing, None, "show the timeline of terms, leaders, members and writes";
    Browse / Browse::Diagram, "picture", ["g c"], "g c", Nothing, Some("views"), "show or hide the diagram of the cluster and its messages";
    Browse / Browse::Links, "links", ["g k"], "g k", Nothing, None, "show the links between nodes: latency, loss and faults";
    Browse / Browse::Messages, "messages", ["g m"], "g m", Nothing, None, "show messages between nodes, newest first";
    Browse / Browse::Drills, "drills", ["D"], "D", Nothing, None, "list the drills (fault tests with a verdict) and run one";
    Browse / Browse::StopAll, "stop-all", ["!"], "!", Nothing, None, "emergency stop: stop the drill and load, heal all faults";
    Browse / Browse::Clients, "clients", ["g w"], "g w", Nothing, None, "show the results of your reads and writes";
    Browse / Browse::Arm, "arm", ["A"], "A", Arm, Some("arm"), "arm the console to allow changes, or disarm it";
    Browse / Browse::Crash, "crash", ["c"], "c", Crash, Some("crash"), "crash the selected node, as if its process were killed";
    Browse / Browse::Restart, "restart", ["r"], "r", Restart, Some("restart"), "restart the selected node, or else the one that is down";
    Browse / Browse::Pause, "pause", ["P"], "P", Pause, Some("freeze"), "freeze the selected node, or thaw it";
    Browse / Browse::Campaign, "campaign", ["t"], "t", Nudge, Some("timeout"), "start an election: expire the selected follower's timeout";
    Browse / Browse::Snapshot, "snapshot", ["Z"], "Z", Nudge, Some("snapshot"), "replace the applied entries of all nodes with a snapshot";
    Browse / Browse::Isolate, "isolate", ["i"], "i", Links, Some("isolate"), "isolate the selected node, or reconnect it";
    Browse / Browse::Partition, "partition", ["p"], "p", Links, Some("partition"), "partition the cluster into groups";
    Browse / Browse::Menu, "menu", ["x"], "x", Nothing, Some("menu"), "open the action menu for the selected node (or right-click)";
    Browse / Browse::Heal, "heal", ["H"], "H", Heal, Some("heal"), "heal all link, disk and clock faults";
    Browse / Browse::Undo, "undo", ["u"], "u", Heal, None, "undo your last fault: heal it, or restart the node";
    Browse / Browse::Transfer, "transfer", ["T"], "T", Write, None, "make the selected node the leader; a leader steps down";
    Browse / Browse::Members, "members", ["M"], "M", Write, None, "add, replace and remove nodes, and choose who votes";
    Browse / Browse::Submit, "submit", ["s"], "s", Write, Some("submit"), "submit a write, such as SET city Oslo; R reads";
    Browse / Browse::SubmitAgain, "submit-again", ["S"], "S", Write, None, "submit the last command again";
    Browse / Browse::Read, "read", ["R"], "R", Read, Some("read"), "run a linearizable read";
    Browse / Browse::Load, "load", ["a"], "a", Write, Some("load"), "start or stop a steady load of writes";
    Browse / Browse::Clock, "clock", ["space"], "Space", Clock, Some("pause"), "pause or resume the cluster's clock";
    Browse / Browse::Step, "step", ["."], ".", Clock, Some("step"), "run until the next message or event, then pause";
    Browse / Browse::Slower, "slower", ["<", "-"], "<", Pace, None, "slow the clock: 1/2 … 1/100";
    Browse / Browse::Faster, "faster", [">", "+"], ">", Pace, Some("pace"), "speed up, to real time";
    Browse / Browse::Command, "command", [":", "ctrl-p"], ":", Nothing, Some("command"), "type any operation, such as: delay n3>n5 80ms";
    Browse / Browse::Up, "up", ["k", "up"], "k ↑", Nothing, None, "previous node or newer event";
    Browse / Browse::Down, "down", ["j", "down"], "j ↓", Nothing, None, "next node or older event";
    Browse / Browse::Left, "left", ["h", "left"], "h ←", Nothing, None, "previous log entry, or a longer span in the charts";
    Browse / Browse::Right, "right", ["l", "right"], "l →", Nothing, None, "next log entry, or a shorter span in the charts";
    Browse / Browse::First, "first", ["g g", "home"], "g g", Nothing, None, "first node, first entry, newest event";
    Browse / Browse::Last, "last", ["G", "end"], "G", Nothing, None, "last node, last entry, oldest event";
    Browse / Browse::PageUp, "page-up", ["pgup", "ctrl-u"], "PgUp", Nothing, None, "page up, or to older log entries";
    Browse / Browse::PageDown, "page-down", ["pgdn", "ctrl-d"], "PgDn", Nothing, None, "page down, or to newer log entries";
    Browse / Browse::Digit, "select", ["1", "2", "3", "4", "5", "6", "7", "8", "9", "0"], "1-9 0", Nothing, Some("node"), "select node 1 to 10";
    Browse / Browse::SelectLeader, "select-leader", ["L"], "L", Nothing, Some("leader"), "select the leader";
    Browse / Browse::NextPane, "next-pane", ["tab"], "Tab", Nothing, Some("pane"), "next pane";
    Browse / Browse::PreviousPane, "previous-pane", ["shift-tab"], "Shift-Tab", Nothing, None, "previous pane";
    Browse / Browse::Open, "open", ["enter"], "Enter", Nothing, None, "inspect the selected node, entry or event";
    Browse / Browse::Zoom, "zoom", ["z"], "z", Nothing, Some("zoom"), "maximize or restore the focused pane";
    Browse / Browse::AllEvents, "all-events", ["E"], "E", Nothing, None, "show all protocol events, or only milestones";
    Browse / Browse::Follow, "follow", ["F"], "F", Nothing, None, "follow the end of the log and the newest events";
    Browse / Browse::Filter, "filter", ["/"], "/", Nothing, None, "filter the rows of a pane, page or drill list; Esc clears the filter";
    Browse / Browse::Past, "past", [","], ",", Nothing, Some("history"), "rewind: step back through history; Esc returns to the live view";
    Browse / Browse::SaveRecording, "save-recording", ["ctrl-r"], "Ctrl-R", Nothing, None, "save a recording for raft-tui replay";
    Browse / Browse::Copy, "copy", ["y"], "y", Nothing, None, "copy the suggested command, or else the selection's details";
    Browse / Browse::CopyCommand, "copy-command", ["Y"], "Y", Nothing, None, "copy your last operation as a command line";
    Browse / Browse::Order, "order", ["o s"], "o s", Nothing, None, "sort nodes by id, by health or by lag";
    Browse / Browse::NextEntry, "next-entry", ["e"], "e", Nothing, None, "jump to the next conflicting, missing or uncommitted log entry";
    Browse / Browse::Pin, "pin", ["*"], "*", Nothing, None, "pin the selected node or event to the top, or unpin it";
    Browse / Browse::Theme, "theme", ["o t"], "o t", Nothing, None, "next theme";
    Browse / Browse::Glyphs, "glyphs", ["o g"], "o g", Nothing, None, "toggle ASCII or Unicode";
    Browse / Browse::Motion, "motion", ["o m"], "o m", Nothing, None, "turn message animation in the diagram on or off";
    Browse / Browse::Rules, "rules", ["o r"], "o r", Nudge, None, "switch between the paper's rules and production's pre-vote and CheckQuorum";
    Browse / Browse::PauseAtTwoLeaders, "two-leaders", ["o l"], "o l", Clock, None, "toggle pausing when two nodes both believe that they lead";
    Browse / Browse::Present, "present", ["f5"], "F5", Nothing, None, "show the scenes: a lecture on Raft, step by step";
    Browse / Browse::Back, "back", ["esc"], "Esc", Nothing, None, "close, unzoom or follow";
    Browse / Browse::Quit, "quit", ["q"], "q", Nothing, Some("quit"), "go back or quit; an attached cluster keeps running";
    Presentation / Presentation::Next, "stage-next", ["pgdn", "enter"], "PgDn", Nothing, Some("next"), "start this step, or go to the next one";
    Presentation / Presentation::Back, "stage-back", ["pgup"], "PgUp", Nothing, Some("back"), "restart the scene, or go to the previous scene";
    Presentation / Presentation::NextScene, "stage-next-scene", ["]"], "[ ]", Nothing, Some("scenes"), "skip to the next scene";
    Presentation / Presentation::PreviousScene, "stage-previous-scene", ["["], "[", Nothing, None, "go to the previous scene";
    Presentation / Presentation::Guess, "stage-guess", ["1", "2", "3", "4", "5", "6", "7", "8", "9", "0"], "1-9 0", Nothing, Some("guess"), "enter the audience's guess; otherwise select a node";
    Presentation / Presentation::Hold, "stage-hold", ["space"], "Space", Clock, Some("pause"), "pause or resume the cluster's clock";
    Presentation / Presentation::Leave, "stage-leave", ["esc", "f5"], "Esc", Nothing, Some("full dashboard"), "show the full dashboard; F5 resumes the scenes";
    Replay / Replay::Back, "replay-back", [","], ", .", Nothing, Some("step"), "step back to the previous event";
    Replay / Replay::Forward, "replay-forward", ["."], ".", Nothing, None, "step forward to the next event";
    Replay / Replay::Play, "replay-play", ["space"], "Space", Nothing, Some("play"), "play or pause";
    Replay / Replay::Earlier, "replay-earlier", ["left"], "← →", Nothing, Some("1s"), "back 1 s";
    Replay / Replay::Later, "replay-later", ["right"], "→", Nothing, None, "forward 1 s";
    Replay / Replay::MuchEarlier, "replay-much-earlier", ["pgup"], "PgUp", Nothing, None, "back 10 s";
    Replay / Replay::MuchLater, "replay-much-later", ["pgdn"], "PgDn", Nothing, None, "forward 10 s";
    Replay / Replay::Slower, "replay-slower", ["<", "-"], "< >", Nothing, Some("speed"), "play slower";
    Replay / Replay::Faster, "replay-faster", [">", "+"], ">", Nothing, None, "play faster";
    Replay / Replay::First, "replay-first", ["home"], "Home", Nothing, None, "go to the start";
    Replay / Replay::Last, "replay-last", ["F", "end"], "F", Nothing, Some("now"), "go live, or to the end of a recording";
    Replay / Replay::Branch, "replay-go-on", ["B"], "B", Simulation, Some("branch"), "simulated: start a new branch here; the original run is kept as a branch";
    Drills / Drills::Go, "drills-go", ["enter"], "Enter", Nothing, Some("go"), "preview the drill, run it, confirm a step, or return to the list";
    Drills / Drills::Up, "drills-up", ["k", "up"], "k ↑", Nothing, None, "previous drill, or scroll up";
    Drills / Drills::Down, "drills-down", ["j", "down"], "↑ ↓", Nothing, Some("choose"), "next drill, or scroll down";
    Drills / Drills::Pauses, "drills-pauses", ["p"], "p", Nothing, Some("confirm steps"), "toggle waiting for Enter before each step";
    Drills / Drills::Abort, "drills-abort", ["!"], "!", Nothing, Some("abort"), "emergency stop: stop the drill and load, heal all faults";
    Drills / Drills::Back, "drills-back", ["esc", "q"], "Esc", Nothing, Some("back"), "go back to the list or dashboard; a running drill continues";
    Timeline / Timeline::Earlier, "timeline-earlier", ["h", "left"], "← →", Nothing, Some("move"), "move earlier";
    Timeline / Timeline::Later, "timeline-later", ["l", "right"], "l →", Nothing, None, "move later";
    Timeline / Timeline::PageEarlier, "timeline-page-earlier", ["pgup", "ctrl-u"], "PgUp", Nothing, None, "move half a screen earlier";
    Timeline / Timeline::PageLater, "timeline-page-later", ["pgdn", "ctrl-d"], "PgDn", Nothing, None, "move half a screen later";
    Timeline / Timeline::ZoomIn, "timeline-closer", ["+"], "+ -", Nothing, Some("zoom"), "zoom in, from 1 h down to 5 s";
    Timeline / Timeline::ZoomOut, "timeline-farther", ["-"], "-", Nothing, None, "zoom out";
    Timeline / Timeline::Mark, "timeline-mark", ["m"], "m", Nothing, Some("mark"), "mark this moment";
    Timeline / Timeline::Now, "timeline-now", ["F", "end"], "F", Nothing, Some("now"), "follow live data";
    Timeline / Timeline::Past, "timeline-past", [","], ",", Nothing, Some("history"), "show the cluster at this moment";
    Timeline / Timeline::Events, "timeline-events", ["enter"], "Enter", Nothing, Some("events"), "show this moment's events on the main screen";
    Timeline / Timeline::Close, "timeline-close", ["esc", "q"], "Esc", Nothing, Some("close"), "close the timeline";
    Browse / Browse::Groups, "groups", ["g r"], "g r", Nothing, None, "list Raft groups, the least healthy first";
    Browse / Browse::Forecasts, "forecasts", ["g f"], "g f", Nothing, None, "show the faults, and how forecasts turned out";
    Browse / Browse::Faults, "faults", ["g F"], "g F", Nothing, None, "show active faults and alarms";
    Partition / Partition::Apply, "partition-apply", ["enter"], "Enter", Nothing, Some("apply"), "apply";
    Partition / Partition::Up, "partition-up", ["k", "up"], "k ↑", Nothing, None, "previous node";
    Partition / Partition::Down, "partition-down", ["j", "down", "tab"], "j ↓", Nothing, None, "next node";
    Partition / Partition::Left, "partition-left", ["h", "left"], "h ←", Nothing, None, "move the node one group to the left";
    Partition / Partition::Right, "partition-right", ["l", "right"], "l →", Nothing, None, "move the node one group to the right";
    Partition / Partition::Digit, "partition-node", ["1", "2", "3", "4", "5", "6", "7", "8", "9"], "1-9", Nothing, Some("pick"), "pick a node";
    Partition / Partition::Group, "partition-group", ["a", "b", "c", "d", "e", "f"], "a-c", Nothing, Some("group"), "move the node to this group, and pick the next";
    Partition / Partition::Alone, "partition-alone", ["0"], "0", Nothing, Some("alone"), "isolate the node";
    Partition / Partition::Preset, "partition-preset", ["P", "p"], "p", Nothing, Some("preset"), "next preset: leader in the minority, in the majority, alone; three groups";
    Partition / Partition::PauseAtTwoLeaders, "partition-two-leaders", ["t"], "t", Clock, None, "toggle pausing at two leaders";
    Partition / Partition::Clear, "partition-clear", ["x"], "x", Nothing, Some("clear"), "put all nodes in one group";
    Partition / Partition::Cancel, "partition-cancel", ["esc", "q"], "Esc", Nothing, Some("cancel"), "close without applying";
    Members / Members::Apply, "members-apply", ["enter"], "Enter", Nothing, Some("apply"), "apply the change; a remote cluster asks for the new node's address";
    Members / Members::Up, "members-up", ["k", "up"], "k ↑", Nothing, None, "previous node";
    Members / Members::Down, "members-down", ["j", "down", "tab"], "j ↓", Nothing, None, "next node";
    Members / Members::Digit, "members-node", ["1", "2", "3", "4", "5", "6", "7", "8", "9"], "1-9", Nothing, None, "pick a node";
    Members / Members::Add, "members-add", ["a"], "a", Nothing, Some("add"), "add a new voter";
    Members / Members::Replace, "members-replace", ["r"], "r", Nothing, Some("replace"), "replace the node with a new one";
    Members / Members::Remove, "members-remove", ["x"], "x", Nothing, Some("remove"), "remove it permanently";
    Members / Members::Voter, "members-voter", ["v"], "v", Nothing, Some("voter"), "set as voter";
    Members / Members::Learner, "members-learner", ["l"], "l", Nothing, Some("learner"), "set as learner (a non-voting member)";
    Members / Members::Clear, "members-clear", ["c"], "c", Nothing, None, "reset draft";
    Members / Members::Write, "members-write", [":"], ":", Nothing, Some("command"), "edit the change as a command, such as member move n2 HOST:PORT";
    Members / Members::Cancel, "members-cancel", ["esc", "q"], "Esc", Nothing, Some("cancel"), "close without applying";
    Prompt / Prompt::Accept, "accept", ["enter"], "Enter", Nothing, Some("go"), "run the line";
    Prompt / Prompt::Cancel, "cancel", ["esc"], "Esc", Nothing, Some("cancel"), "cancel input";
    Prompt / Prompt::Older, "older", ["up", "ctrl-p"], "↑", Nothing, Some("history"), "recall the previous line from the history";
    Prompt / Prompt::Newer, "newer", ["down", "ctrl-n"], "↓", Nothing, None, "next line";
    Prompt / Prompt::Complete, "complete", ["tab"], "Tab", Nothing, None, "complete the word, or show the next completion";
    Prompt / Prompt::CompleteBack, "complete-back", ["shift-tab"], "Shift-Tab", Nothing, None, "previous completion";
    Choice / Dialog::Accept, "choice-accept", ["enter"], "Enter", Nothing, Some("go"), "confirm the choice";
    Choice / Dialog::Less, "choice-left", ["left", "up"], "←", Nothing, None, "previous choice";
    Choice / Dialog::More, "choice-right", ["right", "down"], "← →", Nothing, Some("choose"), "next choice";
    Choice / Dialog::Pick, "choice-letter", ["d", "h", "l", "c"], "first letter", Nothing, None, "choose by the first letter: disarm, heal, leave, cancel";
    Choice / Dialog::NextField, "choice-next", ["tab"], "Tab", Nothing, None, "next field";
    Choice / Dialog::PreviousField, "choice-previous", ["shift-tab"], "Shift-Tab", Nothing, None, "previous field";
    Choice / Dialog::Cancel, "choice-cancel", ["esc", "q"], "Esc", Nothing, Some("cancel"), "close without doing anything";
    Form / Dialog::Accept, "form-accept", ["enter"], "Enter", Nothing, Some("go"), "confirm, once everything is filled in";
    Form / Dialog::NextField, "form-next", ["tab", "down"], "Tab", Nothing, Some("next"), "next field";
    Form / Dialog::PreviousField, "form-previous", ["shift-tab", "up"], "Shift-Tab", Nothing, None, "previous field";
    Form / Dialog::Cancel, "form-cancel", ["esc"], "Esc", Nothing, Some("cancel"), "close without doing anything";
    Overlay / Overlay::Up, "overlay-up", ["up"], "↑", Nothing, None, "up";
    Overlay / Overlay::Down, "overlay-down", ["down"], "↑ ↓", Nothing, Some("scroll"), "down";
    Overlay / Overlay::PageUp, "overlay-page-up", ["pgup"], "PgUp", Nothing, None, "page up";
    Overlay / Overlay::PageDown, "overlay-page-down", ["pgdn"], "PgDn", Nothing, None, "page down";
    Overlay / Overlay::Run, "overlay-run", ["enter"], "Enter", Nothing, Some("run"), "run the action (help), apply the fix (why), close (detail)";
    Overlay / Overlay::Close, "overlay-close", ["esc", "f1"], "Esc", Nothing, Some("close"), "close";
    Everywhere / Global::Interrupt, "interrupt", ["ctrl-c"], "Ctrl-C", Nothing, None, "close the view, or quit from the main screen";
    Everywhere / Global::StopAll, "stop-all-everywhere", ["f9"], "F9", Nothing, None, "emergency stop, even while typing";
    Everywhere / Global::Mouse, "mouse", ["ctrl-o"], "Ctrl-O", Nothing, None, "switch the mouse between navigation and selecting text";
    Everywhere / Global::SaveScreen, "save-screen", ["ctrl-s"], "Ctrl-S", Nothing, None, "save a screenshot as SVG, ANSI and plain text";
    Everywhere / Global::Redraw, "redraw", ["ctrl-l"], "Ctrl-L", Nothing, None, "redraw the screen";
    Everywhere / Global::Suspend, "suspend", ["ctrl-z"], "Ctrl-Z", Nothing, None, "suspend the console; the cluster in this process stops too";
};

impl Binding {
    /// Returns whether the action is left out of lists and menus, because few people need it.
    pub(crate) const fn is_rare(&self) -> bool {
        use BrowseAction::{CopyCommand, Forecasts, Glyphs, Motion, NextEntry, Pin, SubmitAgain};
        matches!(self.action, Action::Browse(NextEntry | Pin | SubmitAgain | CopyCommand | Forecasts | Glyphs | Motion))
    }
}

/// Returns the table entry for `action`.
pub(crate) fn binding(action: Action) -> Option<&'static Binding> {
    BINDINGS.iter().find(|row| row.action == action)
}

/// Renders the action table as the Markdown of `docs/reference/keys.md`.
#[cfg(test)]
pub(crate) fn key_reference() -> String {
    let mut out = String::from(
        "# Keys\n\nThis page is generated from the action table in `src/tui/action.rs`. In the \
         dashboard, press `?` to search the same list and Enter to run the selected action.\n",
    );
    for context in Context::ALL {
        out += "\n## ";
        out += context.title();
        out += "\n\n| keys | action | what it does |\n|---|---|---|\n";
        for row in BINDINGS.iter().filter(|row| row.context == context) {
            let keys: Vec<String> = row.keys.iter().map(|key| format!("`{key}`")).collect();
            out += &["| ", &keys.join(" "), " | ", row.name, " | ", row.help, " |\n"].concat();
        }
    }
    out
}
