//! The one table of actions: what can be done, with which keys, and what it needs.
//!
//! The help, the key hints and `docs/reference/keys.md` are printed from it, and keys are looked up in it.
//!
//! Kept true: within a context, and the one of all contexts, no key means two things (a test).
//! Not here: what an action does (`update/`).

use crate::model::{Access, Can, Capabilities, Operation, Pace, SessionMode, SimulationOperation, Target, policy};

/// What a key means, by the mode in which it was pressed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    Global(GlobalAction),
    /// When nothing is open.
    Browse(BrowseAction),
    /// While a line is typed.
    Prompt(PromptAction),
    /// In the partition editor.
    Partition(PartitionAction),
    /// In the editor of the members.
    Members(MembersAction),
    /// In the timeline.
    Timeline(TimelineAction),
    /// Among the drills.
    Drills(DrillsAction),
    /// While scenes are shown.
    Stage(StageAction),
    /// While the past is shown, or a recording.
    Replay(ReplayAction),
    /// In the help, and in the detail of something.
    Overlay(OverlayAction),
    /// While the console asks something.
    Dialog(DialogAction),
}

/// Actions of every mode.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GlobalAction {
    Interrupt,
    StopAll,
    Mouse,
    SaveScreen,
    Redraw,
    Suspend,
}

/// Actions when nothing is open.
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
    Open,
    Zoom,
    Follow,
    /// Every event, or only milestones.
    AllEvents,
    NextEntry,
    Back,
    Help,
    Why,
    Tour,
    Safety,
    Timeline,
    Picture,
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
    Quit,
}

/// Actions while a line is typed.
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
    Clear,
    Apply,
    Cancel,
}

/// Actions in the editor of the members.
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
    Closer,
    Farther,
    Mark,
    Now,
    Past,
    Events,
    Close,
}

/// Actions among the drills.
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

/// Actions while scenes are shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the table below says what each does")]
pub enum StageAction {
    Next,
    Back,
    Guess,
    Hold,
    Leave,
}

/// Actions while the past is shown, or a recording.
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
    GoOn,
}

/// Actions in the help and in details.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OverlayAction {
    Up,
    Down,
    PageUp,
    PageDown,
    Run,
    Close,
}

/// Actions while the console asks something.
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

/// Where keys are looked up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Context {
    Everywhere,
    /// When nothing is open.
    Browse,
    /// While a line is typed.
    Prompt,
    /// In the partition editor.
    Partition,
    /// In the editor of the members.
    Members,
    /// In the timeline.
    Timeline,
    /// Among the drills.
    Drills,
    /// While scenes are shown.
    Stage,
    /// While the past is shown, or a recording.
    Replay,
    /// In the help and in details.
    Overlay,
    /// While the console asks, and one of a few answers is chosen.
    Choice,
    /// While the console asks, and something is typed.
    Form,
}

impl Context {
    /// All, in the order of the documents.
    pub const ALL: [Self; 12] = [
        Self::Browse,
        Self::Stage,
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

    /// Heading in the documents.
    #[must_use]
    pub const fn title(self) -> &'static str {
        match self {
            Self::Everywhere => "Everywhere",
            Self::Browse => "Main screen",
            Self::Prompt => "While typing a line",
            Self::Partition => "Partition editor",
            Self::Members => "Members editor",
            Self::Timeline => "Timeline",
            Self::Drills => "Drills",
            Self::Stage => "Scenes, with raft-tui --present",
            Self::Replay => "The past, and recordings",
            Self::Overlay => "Help and details",
            Self::Choice => "Dialogs, while choosing",
            Self::Form => "Dialogs, while typing",
        }
    }
}

/// What an action asks of the session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Requirement {
    Nothing,
    Read,
    Write,
    Crash,
    /// To start nodes that do not run.
    Restart,
    /// To freeze single nodes.
    Pause,
    /// To change what links do.
    Links,
    Heal,
    /// To stop the clock.
    Clock,
    /// To change its pace.
    Pace,
    /// To arm and disarm.
    Arm,
    /// To do what only a simulated cluster can.
    Simulation,
}

impl Requirement {
    /// An operation that stands for all that have this need.
    const fn operation(self) -> Option<Operation> {
        Some(match self {
            Self::Nothing | Self::Read => return None,
            Self::Write => Operation::Load { per_second: 1, duration_us: None },
            Self::Crash => Operation::Crash(Target::All),
            Self::Restart => Operation::Restart(Target::All),
            Self::Pause => Operation::Pause(Target::All),
            Self::Links => Operation::Isolate(Target::All),
            Self::Heal => Operation::Heal,
            Self::Clock => Operation::Stop,
            Self::Pace => Operation::Pace(Pace::REAL),
            Self::Arm => Operation::Disarm,
            // Not `Step`: real clusters can step too, and the past cannot.
            Self::Simulation => Operation::Simulation(SimulationOperation::Branch(None)),
        })
    }

    /// Whether its keys are worth a place among the hints of a session with these capabilities.
    #[must_use]
    pub const fn is_hinted(self, capabilities: Capabilities) -> bool {
        match self {
            Self::Arm => capabilities.arm.is_yes(),
            Self::Pause => capabilities.pause.is_yes(),
            Self::Simulation => capabilities.simulation.is_yes(),
            Self::Restart => capabilities.restart.is_yes(),
            Self::Nothing => true,
            Self::Read | Self::Write | Self::Crash | Self::Links | Self::Heal | Self::Clock | Self::Pace => {
                capabilities.clients.is_yes()
            }
        }
    }

    /// Whether a session with these capabilities has it, in this mode; if not, a short sentence says why.
    #[must_use]
    pub fn met(self, capabilities: Capabilities, mode: &SessionMode) -> Can {
        match self.operation() {
            None if self == Self::Read => capabilities.clients,
            None => Can::Yes,
            Some(_) if self == Self::Arm => capabilities.arm,
            Some(operation) => may(&operation, capabilities, mode),
        }
    }
}

/// Whether a session with these capabilities may do an operation, in this mode; if not, a short sentence says why.
#[must_use]
pub fn may(operation: &Operation, capabilities: Capabilities, mode: &SessionMode) -> Can {
    let needed = policy::of(operation).armed_for();
    match policy::can(operation, &capabilities) {
        Can::Yes if mode.allows(needed) => Can::Yes,
        Can::Yes if mode.allows(Access::Operator) => Can::No("not armed for faults: press A and arm for a drill"),
        Can::Yes if needed == Access::Chaos => Can::No("read-only: press A and arm for a drill"),
        Can::Yes => Can::No("read-only: press A to arm"),
        Can::No(why) => Can::No(why),
    }
}

/// A row of the table.
#[derive(Clone, Copy, Debug)]
pub struct Row {
    /// The action that the keys start.
    pub action: Action,
    /// Unique name, as in documentation and tests.
    pub name: &'static str,
    /// Keys; two words are pressed one after the other.
    pub keys: &'static [&'static str],
    /// How the keys are shown.
    pub shown: &'static str,
    /// What it does, for people.
    pub help: &'static str,
    /// What it asks of the session.
    pub need: Requirement,
    /// The context in which the keys are looked up.
    pub context: Context,
    /// One word for the line of key hints, if it is there.
    pub hint: Option<&'static str>,
}

/// An action by its kind and its own name.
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
    (Stage $variant:ident) => {
        Action::Stage(StageAction::$variant)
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
        &[$(Row {
            action: action!($kind $variant),
            name: $name,
            keys: &[$($key),+],
            shown: $shown,
            help: $help,
            need: Requirement::$need,
            context: Context::$context,
            hint: $hint,
        }),+]
    };
}

/// Everything that can be done, in the order in which it is listed.
pub const TABLE: &[Row] = rows! {
    Browse / Browse::Help, "help", ["?", "f1"], "?", Nothing, Some("help"), "all keys, searchable; Enter runs one";
    Browse / Browse::Why, "why", ["w"], "w", Nothing, Some("why"), "explain why writes wait or a node lags; Enter applies the fix";
    Browse / Browse::Tour, "tour", ["g h"], "g h", Write, None, "start a guided tour; Esc ends it";
    Browse / Browse::Safety, "safety", ["g s"], "g s", Nothing, None, "whether the rules of Raft hold, with the evidence";
    Browse / Browse::Timeline, "timeline", ["g t"], "g t", Nothing, None, "the timeline: terms, leaders, faults, writes; marks and zoom";
    Browse / Browse::Picture, "picture", ["g c"], "g c", Nothing, Some("views"), "show or hide the picture of the cluster and its messages";
    Browse / Browse::Links, "links", ["g k"], "g k", Nothing, None, "what passes between nodes: round trip, loss, one-way links, faults";
    Browse / Browse::Messages, "messages", ["g m"], "g m", Nothing, None, "messages between nodes as arrows, the newest first";
    Browse / Browse::Drills, "drills", ["D"], "D", Nothing, None, "drills: a fault with a question, a proof and a verdict, on this cluster";
    Browse / Browse::StopAll, "stop-all", ["!"], "!", Nothing, None, "emergency stop: end the drill and the load, heal all faults";
    Browse / Browse::Clients, "clients", ["g w"], "g w", Nothing, None, "what your commands and reads came to, and whether all saw them in order";
    Browse / Browse::Arm, "arm", ["A"], "A", Arm, Some("arm"), "get permission to change this cluster; again: give it up";
    Browse / Browse::Crash, "crash", ["c"], "c", Crash, Some("crash"), "crash the selected node, as if its process were killed";
    Browse / Browse::Restart, "restart", ["r"], "r", Restart, Some("restart"), "restart the selected node";
    Browse / Browse::Pause, "pause", ["P"], "P", Pause, Some("freeze"), "freeze the selected node, or resume it";
    Browse / Browse::Isolate, "isolate", ["i"], "i", Links, Some("isolate"), "cut the selected node off; again: let it rejoin";
    Browse / Browse::Partition, "partition", ["p"], "p", Links, Some("partition"), "partition the cluster into groups";
    Browse / Browse::Menu, "menu", ["x"], "x", Nothing, Some("menu"), "list what can be done to the selected node (also: right click)";
    Browse / Browse::Heal, "heal", ["H"], "H", Heal, Some("heal"), "heal all faults of links, disks and clocks";
    Browse / Browse::Undo, "undo", ["u"], "u", Heal, None, "take back your last fault: heal it, or restart the node";
    Browse / Browse::Transfer, "transfer", ["T"], "T", Write, None, "hand leadership to the selected node; on the leader: to any";
    Browse / Browse::Members, "members", ["M"], "M", Write, None, "add, replace and remove nodes, and choose who votes";
    Browse / Browse::Submit, "submit", ["s"], "s", Write, Some("submit"), "submit a write, such as SET city Oslo; R reads";
    Browse / Browse::SubmitAgain, "submit-again", ["S"], "S", Write, None, "submit the last command again";
    Browse / Browse::Read, "read", ["R"], "R", Read, Some("read"), "read a key, linearizable";
    Browse / Browse::Load, "load", ["a"], "a", Write, Some("load"), "start or stop a steady load of writes";
    Browse / Browse::Clock, "clock", ["space"], "Space", Clock, Some("pause"), "pause or resume the cluster's clock";
    Browse / Browse::Step, "step", ["."], ".", Clock, Some("step"), "run until the next message or event, then pause";
    Browse / Browse::Campaign, "campaign", ["t"], "t", Simulation, None, "simulated: let the selected node's election timeout run out";
    Browse / Browse::Slower, "slower", ["<", "-"], "<", Pace, None, "slower: 1/2, 1/5, 1/10 … 1/100";
    Browse / Browse::Faster, "faster", [">", "+"], ">", Pace, Some("pace"), "faster, up to real time";
    Browse / Browse::Command, "command", [":", "ctrl-p"], ":", Nothing, Some("command"), "type any operation, such as: delay n3>n5 80ms";
    Browse / Browse::Up, "up", ["k", "up"], "k ↑", Nothing, None, "up: previous node, newer event";
    Browse / Browse::Down, "down", ["j", "down"], "j ↓", Nothing, None, "down: next node, older event";
    Browse / Browse::Left, "left", ["h", "left"], "h ←", Nothing, None, "log: the entry before";
    Browse / Browse::Right, "right", ["l", "right"], "l →", Nothing, None, "log: the next entry";
    Browse / Browse::First, "first", ["g g", "home"], "g g", Nothing, None, "first node, first entry, newest event";
    Browse / Browse::Last, "last", ["G", "end"], "G", Nothing, None, "last node, last entry, oldest event";
    Browse / Browse::PageUp, "page-up", ["pgup", "ctrl-u"], "PgUp", Nothing, None, "a page up, or towards older entries";
    Browse / Browse::PageDown, "page-down", ["pgdn", "ctrl-d"], "PgDn", Nothing, None, "a page down, or towards newer entries";
    Browse / Browse::Digit, "select", ["1", "2", "3", "4", "5", "6", "7", "8", "9", "0"], "1-9 0", Nothing, Some("node"), "select node 1 to 10";
    Browse / Browse::NextPane, "next-pane", ["tab"], "Tab", Nothing, Some("pane"), "next pane";
    Browse / Browse::PreviousPane, "previous-pane", ["shift-tab"], "Shift-Tab", Nothing, None, "previous pane";
    Browse / Browse::Open, "open", ["enter"], "Enter", Nothing, None, "detail of the selected node, entry or event";
    Browse / Browse::Zoom, "zoom", ["z"], "z", Nothing, Some("zoom"), "the focused pane alone, again to restore";
    Browse / Browse::AllEvents, "all-events", ["E"], "E", Nothing, None, "show every step of the protocol in the events, or only milestones";
    Browse / Browse::Follow, "follow", ["F"], "F", Nothing, None, "follow the end of the log and the newest events";
    Browse / Browse::Filter, "filter", ["/"], "/", Nothing, None, "show only rows with these words, also in pages and drills; Esc shows all";
    Browse / Browse::Past, "past", [","], ",", Nothing, None, "look back: the moment before, and from there on; F returns to now";
    Browse / Browse::SaveRecording, "save-recording", ["ctrl-r"], "Ctrl-R", Nothing, None, "save what this console saw, for raft-tui replay";
    Browse / Browse::Copy, "copy", ["y"], "y", Nothing, None, "copy what Enter would show, also from an open page (with --clipboard)";
    Browse / Browse::CopyCommand, "copy-command", ["Y"], "Y", Nothing, None, "copy your last operation as a command line (with --clipboard)";
    Browse / Browse::Order, "order", ["o s"], "o s", Nothing, None, "order of the nodes: by id, trouble first, by lag";
    Browse / Browse::NextEntry, "next-entry", ["e"], "e", Nothing, None, "log: the next entry that is in conflict, missing or not committed";
    Browse / Browse::Pin, "pin", ["*"], "*", Nothing, None, "pin the selected node or event to the top; again: unpin";
    Browse / Browse::Theme, "theme", ["o t"], "o t", Nothing, None, "next theme";
    Browse / Browse::Glyphs, "glyphs", ["o g"], "o g", Nothing, None, "ASCII or Unicode glyphs";
    Browse / Browse::Motion, "motion", ["o m"], "o m", Nothing, None, "let messages in the picture move, or hold them still";
    Browse / Browse::Present, "present", ["f5"], "F5", Nothing, None, "go on with the scenes of raft-tui --present";
    Browse / Browse::Back, "back", ["esc"], "Esc", Nothing, None, "back: close, restore, follow";
    Browse / Browse::Quit, "quit", ["q"], "q", Nothing, Some("quit"), "back, then quit; an attached cluster keeps running";
    Stage / Stage::Next, "stage-next", ["pgdn", "enter"], "PgDn", Nothing, Some("next"), "go on: let the step begin, or the next one";
    Stage / Stage::Back, "stage-back", ["pgup"], "PgUp", Nothing, Some("back"), "back to the beginning of the scene, then to the one before";
    Stage / Stage::Guess, "stage-guess", ["1", "2", "3", "4", "5", "6", "7", "8", "9", "0"], "1-9 0", Nothing, Some("guess"), "what the audience says; without a question: select a node";
    Stage / Stage::Hold, "stage-hold", ["."], ".", Clock, Some("pause"), "pause or resume the cluster's clock";
    Stage / Stage::Leave, "stage-leave", ["esc", "f5"], "Esc", Nothing, Some("whole dashboard"), "show the whole dashboard; F5 goes on with the scenes";
    Replay / Replay::Back, "replay-back", [","], ", .", Nothing, Some("step"), "the moment before, at which something happened";
    Replay / Replay::Forward, "replay-forward", ["."], ".", Nothing, None, "the next moment at which something happened";
    Replay / Replay::Play, "replay-play", ["space"], "Space", Nothing, Some("play"), "play, or stand still";
    Replay / Replay::Earlier, "replay-earlier", ["left"], "← →", Nothing, Some("1s"), "a second back";
    Replay / Replay::Later, "replay-later", ["right"], "→", Nothing, None, "a second on";
    Replay / Replay::MuchEarlier, "replay-much-earlier", ["pgup"], "PgUp", Nothing, None, "10 seconds back";
    Replay / Replay::MuchLater, "replay-much-later", ["pgdn"], "PgDn", Nothing, None, "10 seconds on";
    Replay / Replay::Slower, "replay-slower", ["<", "-"], "< >", Nothing, Some("speed"), "play slower";
    Replay / Replay::Faster, "replay-faster", [">", "+"], ">", Nothing, None, "play faster";
    Replay / Replay::First, "replay-first", ["home"], "Home", Nothing, None, "to the beginning";
    Replay / Replay::Last, "replay-last", ["F", "end"], "F", Nothing, Some("now"), "back to now; in a recording: to its end";
    Replay / Replay::GoOn, "replay-go-on", ["B"], "B", Simulation, Some("go on here"), "simulated: go on from here, differently; what came after stays as a branch";
    Drills / Drills::Go, "drills-go", ["enter"], "Enter", Nothing, Some("go"), "show what the drill does; again: run it; later: answer it, and back to the list";
    Drills / Drills::Up, "drills-up", ["k", "up"], "k ↑", Nothing, None, "previous drill; in its pages: up";
    Drills / Drills::Down, "drills-down", ["j", "down"], "↑ ↓", Nothing, Some("choose"), "next drill; in its pages: down";
    Drills / Drills::Pauses, "drills-pauses", ["p"], "p", Nothing, Some("pauses"), "each step waits for Enter, or not";
    Drills / Drills::Abort, "drills-abort", ["!"], "!", Nothing, Some("abort"), "emergency stop: end the drill and the load, heal all faults";
    Drills / Drills::Back, "drills-back", ["esc", "q"], "Esc", Nothing, Some("back"), "back to the list, then to the cluster; a drill that runs goes on";
    Timeline / Timeline::Earlier, "timeline-earlier", ["h", "left"], "← →", Nothing, Some("look"), "look earlier";
    Timeline / Timeline::Later, "timeline-later", ["l", "right"], "l →", Nothing, None, "look later";
    Timeline / Timeline::PageEarlier, "timeline-page-earlier", ["pgup", "ctrl-u"], "PgUp", Nothing, None, "half of what is shown earlier";
    Timeline / Timeline::PageLater, "timeline-page-later", ["pgdn", "ctrl-d"], "PgDn", Nothing, None, "half of what is shown later";
    Timeline / Timeline::Closer, "timeline-closer", ["+"], "+ -", Nothing, Some("zoom"), "zoom in, from 1 h down to 5 s";
    Timeline / Timeline::Farther, "timeline-farther", ["-"], "-", Nothing, None, "from farther away";
    Timeline / Timeline::Mark, "timeline-mark", ["m"], "m", Nothing, Some("mark"), "mark this moment";
    Timeline / Timeline::Now, "timeline-now", ["F", "end"], "F", Nothing, Some("now"), "follow the present";
    Timeline / Timeline::Past, "timeline-past", [","], ",", Nothing, Some("look back"), "the cluster as it was at this moment";
    Timeline / Timeline::Events, "timeline-events", ["enter"], "Enter", Nothing, Some("events"), "the events of this moment, on the main screen";
    Timeline / Timeline::Close, "timeline-close", ["esc", "q"], "Esc", Nothing, Some("close"), "close the timeline";
    Browse / Browse::Forecasts, "forecasts", ["g f"], "g f", Nothing, None, "what was forecast of each fault, and whether it came true";
    Browse / Browse::Faults, "faults", ["g F"], "g F", Nothing, None, "all faults and alarms, and when they end";
    Partition / Partition::Apply, "partition-apply", ["enter"], "Enter", Nothing, Some("apply"), "apply";
    Partition / Partition::Up, "partition-up", ["k", "up"], "k ↑", Nothing, None, "previous node";
    Partition / Partition::Down, "partition-down", ["j", "down", "tab"], "j ↓", Nothing, None, "next node";
    Partition / Partition::Left, "partition-left", ["h", "left"], "h ←", Nothing, None, "move the node one group to the left";
    Partition / Partition::Right, "partition-right", ["l", "right"], "l →", Nothing, None, "move the node one group to the right";
    Partition / Partition::Digit, "partition-node", ["1", "2", "3", "4", "5", "6", "7", "8", "9"], "1-9", Nothing, Some("pick"), "pick a node";
    Partition / Partition::Group, "partition-group", ["a", "b", "c", "d", "e", "f"], "a-f", Nothing, Some("group"), "move the node to this group, and pick the next";
    Partition / Partition::Alone, "partition-alone", ["0"], "0", Nothing, Some("alone"), "cut the node off from all others";
    Partition / Partition::Preset, "partition-preset", ["P", "p"], "p", Nothing, Some("preset"), "next preset: leader in the minority, in the majority, alone; three groups";
    Partition / Partition::Clear, "partition-clear", ["x"], "x", Nothing, Some("clear"), "all nodes in one group again";
    Partition / Partition::Cancel, "partition-cancel", ["esc", "q"], "Esc", Nothing, Some("cancel"), "leave; nothing changes";
    Members / Members::Apply, "members-apply", ["enter"], "Enter", Nothing, Some("apply"), "apply; where nodes run elsewhere, the address of a new one is asked for";
    Members / Members::Up, "members-up", ["k", "up"], "k ↑", Nothing, None, "previous node";
    Members / Members::Down, "members-down", ["j", "down", "tab"], "j ↓", Nothing, None, "next node";
    Members / Members::Digit, "members-node", ["1", "2", "3", "4", "5", "6", "7", "8", "9"], "1-9", Nothing, None, "pick a node";
    Members / Members::Add, "members-add", ["a"], "a", Nothing, Some("add"), "add a new node that votes";
    Members / Members::Replace, "members-replace", ["r"], "r", Nothing, Some("replace"), "a new node in the place of this one";
    Members / Members::Remove, "members-remove", ["x"], "x", Nothing, Some("remove"), "remove the node for good";
    Members / Members::Voter, "members-voter", ["v"], "v", Nothing, Some("voter"), "the node votes";
    Members / Members::Learner, "members-learner", ["l"], "l", Nothing, Some("learner"), "the node gets the log and does not vote";
    Members / Members::Clear, "members-clear", ["c"], "c", Nothing, None, "begin again";
    Members / Members::Write, "members-write", [":"], ":", Nothing, Some("command"), "write it as a command, which can be changed: member move n2 HOST:PORT";
    Members / Members::Cancel, "members-cancel", ["esc", "q"], "Esc", Nothing, Some("cancel"), "leave; nothing changes";
    Prompt / Prompt::Accept, "accept", ["enter"], "Enter", Nothing, Some("go"), "run the line";
    Prompt / Prompt::Cancel, "cancel", ["esc"], "Esc", Nothing, Some("cancel"), "leave the line";
    Prompt / Prompt::Older, "older", ["up", "ctrl-p"], "↑", Nothing, Some("earlier lines"), "the line before, of this and earlier prompts";
    Prompt / Prompt::Newer, "newer", ["down", "ctrl-n"], "↓", Nothing, None, "the line after";
    Prompt / Prompt::Complete, "complete", ["tab"], "Tab", Nothing, None, "complete the word; again: the next word that fits";
    Prompt / Prompt::CompleteBack, "complete-back", ["shift-tab"], "Shift-Tab", Nothing, None, "the previous word that fits";
    Choice / Dialog::Accept, "choice-accept", ["enter"], "Enter", Nothing, Some("go"), "confirm the choice";
    Choice / Dialog::Less, "choice-left", ["left", "up"], "←", Nothing, None, "the choice before";
    Choice / Dialog::More, "choice-right", ["right", "down"], "← →", Nothing, Some("choose"), "the choice after";
    Choice / Dialog::Pick, "choice-letter", ["d", "h", "l", "c"], "first letter", Nothing, None, "choose by the first letter: disarm, heal, leave, cancel";
    Choice / Dialog::NextField, "choice-next", ["tab"], "Tab", Nothing, None, "what is asked next";
    Choice / Dialog::PreviousField, "choice-previous", ["shift-tab"], "Shift-Tab", Nothing, None, "what was asked before";
    Choice / Dialog::Cancel, "choice-cancel", ["esc", "q"], "Esc", Nothing, Some("cancel"), "close without doing anything";
    Form / Dialog::Accept, "form-accept", ["enter"], "Enter", Nothing, Some("go"), "confirm, once everything is filled in";
    Form / Dialog::NextField, "form-next", ["tab", "down"], "Tab", Nothing, Some("next"), "what is asked next";
    Form / Dialog::PreviousField, "form-previous", ["shift-tab", "up"], "Shift-Tab", Nothing, None, "what was asked before";
    Form / Dialog::Cancel, "form-cancel", ["esc"], "Esc", Nothing, Some("cancel"), "close without doing anything";
    Overlay / Overlay::Up, "overlay-up", ["up"], "↑", Nothing, None, "up";
    Overlay / Overlay::Down, "overlay-down", ["down"], "↑ ↓", Nothing, Some("scroll"), "down";
    Overlay / Overlay::PageUp, "overlay-page-up", ["pgup"], "PgUp", Nothing, None, "a page up";
    Overlay / Overlay::PageDown, "overlay-page-down", ["pgdn"], "PgDn", Nothing, None, "a page down";
    Overlay / Overlay::Run, "overlay-run", ["enter"], "Enter", Nothing, Some("run"), "run the action (help), apply the fix (why), close (detail)";
    Overlay / Overlay::Close, "overlay-close", ["esc", "f1"], "Esc", Nothing, Some("close"), "close";
    Everywhere / Global::Interrupt, "interrupt", ["ctrl-c"], "Ctrl-C", Nothing, None, "close what is open; on the main screen: quit";
    Everywhere / Global::StopAll, "stop-all-everywhere", ["f9"], "F9", Nothing, None, "emergency stop, also while you type";
    Everywhere / Global::Mouse, "mouse", ["ctrl-o"], "Ctrl-O", Nothing, None, "let the mouse select nodes and scroll, or select text";
    Everywhere / Global::SaveScreen, "save-screen", ["ctrl-s"], "Ctrl-S", Nothing, None, "save what is on the screen, as a picture and as text";
    Everywhere / Global::Redraw, "redraw", ["ctrl-l"], "Ctrl-L", Nothing, None, "redraw the screen";
    Everywhere / Global::Suspend, "suspend", ["ctrl-z"], "Ctrl-Z", Nothing, None, "suspend the console; the cluster in this process stops too";
};

/// The row of an action.
#[must_use]
pub fn row(action: Action) -> Option<&'static Row> {
    TABLE.iter().find(|row| row.action == action)
}

/// The table as a document (`docs/reference/keys.md`).
#[must_use]
pub fn document() -> String {
    let mut out = String::from(
        "# Keys\n\nPrinted from the action table (`src/tui/action.rs`); a test compares them. \
         `?` shows the same list on the screen, searchable, and runs what is selected.\n",
    );
    for context in Context::ALL {
        out += "\n## ";
        out += context.title();
        out += "\n\n| keys | action | what it does |\n|---|---|---|\n";
        for row in TABLE.iter().filter(|row| row.context == context) {
            let keys: Vec<String> = row.keys.iter().map(|key| format!("`{key}`")).collect();
            out += &["| ", &keys.join(" "), " | ", row.name, " | ", row.help, " |\n"].concat();
        }
    }
    out
}
