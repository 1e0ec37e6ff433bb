//! Everything that the screen depends on.
//!
//! Time comes in with [`UiEvent::Tick`](super::event::UiEvent::Tick), sizes with `Resize`, the cluster with `View` and
//! `Observed`; a view reads nothing else.
//!
//! Kept true: what was asked (`asked`) and what the cluster reported (`view`) are never mixed.
//! Not here: who changes it (`update/`), how it is drawn (`view/`).

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use super::action::BrowseAction;
use super::attachment::Attachment;
use super::calls::OwnCalls;
use super::completion::Completions;
use super::dialog::Dialog;
use super::drills::{DrillRun, Drills};
use super::elements::{Detail, LogScroll, Pane, Toast};
use super::entry_history::ToldEntries;
use super::event_log::{BranchComparison, Events};
use super::filters::{Filters, NodeOrder, Pins};
use super::flights::Flights;
use super::keymap::Keymap;
use super::members::MembersDraft;
use super::menu::Menu;
use super::partition::Draft;
use super::places::Seats;
use super::seek;
use super::stage::Presentation;
use super::timeline::Timeline;
use super::tour::Tour;
use super::undo::UndoStack;
use crate::drill::scene::Show;
use crate::model::grammar::Grammar;
use crate::model::{Capabilities, ClusterView, NodeView, Operation, OperationId, RunState, STALE_US, Topic};
use crate::raft::{Index, NodeId};
use crate::recording::RecordedLayout;

/// How many lines are kept of each history.
pub const HISTORY_KEPT: usize = 200;

/// The load that an empty line asks for, in commands a second.
pub const LOAD_RATE: &str = "20";

/// What has the keys: the main screen, a line being typed, or what lies over the screen.
#[derive(Clone, Debug)]
pub enum InputMode {
    Browse,
    /// A line is typed.
    Prompt(Prompt),
    /// Nodes are sorted into groups; nothing is applied yet.
    Partition(Draft),
    /// A change of the members is drawn up; nothing is applied yet.
    Members(MembersDraft),
    /// How the cluster got where it is.
    Timeline(Timeline),
    /// Drills, and the one that runs.
    Drills(Drills),
    /// The list of keys.
    Help(Help),
    /// The list of Raft groups.
    Groups(Help),
    /// The detail of something, scrolled down by so many lines.
    Detail {
        of: Detail,
        /// Number of lines scrolled down.
        scroll: u16,
    },
    /// The console asks something.
    Dialog(Dialog),
}

/// What a typed line is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PromptKind {
    /// A command of the machine.
    Submit,
    /// A key to read.
    Read,
    /// Commands a second.
    Load,
    Command,
    /// What the focused pane is to show.
    Filter,
}

impl PromptKind {
    /// All kinds; each has its history.
    pub const ALL: [Self; 5] = [Self::Submit, Self::Read, Self::Load, Self::Command, Self::Filter];

    /// What stands before the line.
    #[must_use]
    pub const fn label(self) -> &'static str {
        match self {
            Self::Submit => "submit",
            Self::Read => "read",
            Self::Load => "load, writes per second",
            Self::Command => ":",
            Self::Filter => "filter",
        }
    }

    /// What can be typed, shown while the line is empty.
    #[must_use]
    pub fn placeholder(self, grammar: Grammar) -> Cow<'static, str> {
        match self {
            Self::Submit => grammar.commands().command_examples().join(" | ").into(),
            Self::Read => grammar.commands().query_examples().first().copied().unwrap_or_default().into(),
            Self::Load => LOAD_RATE.into(),
            Self::Command => "crash leader | partition 1,2/3,4,5 | delay n3>n5 80ms | loss n2 20% | heal".into(),
            Self::Filter => "words: n3 votes | follower down".into(),
        }
    }

    /// Its place among the histories.
    #[must_use]
    pub const fn slot(self) -> usize {
        match self {
            Self::Submit => 0,
            Self::Read => 1,
            Self::Load => 2,
            Self::Command => 3,
            Self::Filter => 4,
        }
    }
}

/// A line being typed.
#[derive(Clone, Debug)]
pub struct Prompt {
    /// What the line is for.
    pub kind: PromptKind,
    /// The line with its cursor.
    pub input: tui_input::Input,
    /// Which line of the history is shown, counted from the newest; `None`: the line as typed.
    pub recalled: Option<usize>,
    /// The line as typed, while older ones are shown.
    pub draft: String,
    /// Why the line could not be run.
    pub error: Option<String>,
    /// A character was typed that nobody could see in the line; it was left out, so the line is not what was meant.
    pub hidden: Option<char>,
    /// What Tab offers, until another key is pressed.
    pub completions: Option<Completions>,
}

/// What is searched for in the open page.
#[derive(Clone, Debug, Default)]
pub struct Search {
    pub input: tui_input::Input,
    /// Keys go to `input`; after Enter they go to the page again.
    pub is_typed: bool,
}

/// The list of keys being searched.
#[derive(Clone, Debug, Default)]
pub struct Help {
    /// The text to search for.
    pub filter: tui_input::Input,
    /// Which of the rows that match is selected.
    pub selected: usize,
}

/// An operation that is not answered yet.
#[derive(Clone, Debug)]
pub struct PendingOperation {
    /// The number that it was sent with.
    pub id: OperationId,
    /// What was asked, as it is written on the command line; clean.
    pub line: String,
    pub operation: Operation,
    /// What takes it back, if it is a fault.
    pub undo: Vec<Operation>,
}

/// Everything that the screen depends on.
#[derive(Clone, Debug)]
pub struct State {
    /// Columns of the terminal.
    pub width: u16,
    /// Rows of the terminal.
    pub height: u16,
    /// Real time since the console started, in milliseconds.
    pub now_ms: u64,
    /// What the cluster reported last.
    pub view: Arc<ClusterView>,
    /// When that view arrived, in milliseconds since the console started.
    pub view_at_ms: u64,
    /// What can be asked.
    pub capabilities: Capabilities,
    /// How operations are written: the commands are those of the cluster's machine.
    pub grammar: Grammar,
    /// What was looked at when somebody asked why.
    pub why_about: Option<Topic>,
    /// Which key does what.
    pub keymap: Keymap,
    /// What has the keys.
    pub mode: InputMode,
    /// Which pane has the focus.
    pub focus: Pane,
    /// Whether it is alone on the screen.
    pub zoomed: bool,
    /// The picture of the cluster is shown: above the table of nodes, or in its place if both do not fit.
    pub picture: bool,
    /// The user has not chosen a layout, so `picture` follows the size of the terminal.
    pub is_layout_automatic: bool,
    /// Messages on their way in it.
    pub flights: Flights,
    pub seats: Seats,
    /// Whether messages move.
    pub motion: bool,
    /// The tour for newcomers, while it is on.
    pub tour: Option<Tour>,
    /// Where in the past this is; `None`: it is the present.
    pub replay: Option<seek::Position>,
    /// Scenes for an audience, where the console was started to show them.
    pub stage: Option<Presentation>,
    pub selected: NodeId,
    /// The first leader becomes the selected node, unless the user selects one before that.
    pub selects_leader: bool,
    /// The events include every step of the protocol, not only milestones.
    pub shows_all_events: bool,
    /// The result of the last `compare`.
    pub comparison: BranchComparison,
    /// What the panes show of nodes and events.
    pub filters: Filters,
    /// The order of the nodes.
    pub order: NodeOrder,
    /// The columns of their table, of [`super::filters::COLUMNS`]; empty: as many as fit.
    pub columns: Vec<String>,
    /// How the log matrix is scrolled.
    pub log: LogScroll,
    /// The entry that was moved to.
    pub entry: Option<Index>,
    pub told: ToldEntries,
    pub events: Events,
    /// Numbers and moments that were marked in the timeline.
    pub marks: Vec<(u64, i64)>,
    pub calls: OwnCalls,
    /// The drill that was started here, until its report was seen.
    pub drill: Option<DrillRun>,
    /// What was asked and is not answered.
    pub asked: Vec<PendingOperation>,
    /// The faults of this console.
    pub undo: UndoStack,
    /// The mouse is the console's.
    pub mouse: bool,
    /// The number of the next operation.
    pub next_id: OperationId,
    /// What was asked last, as it is written.
    pub last_line: Option<String>,
    /// A short message at the bottom, for a few seconds.
    pub toast: Option<Toast>,
    /// Lines typed, newest last, for each [`PromptKind`].
    pub history: [Vec<String>; 5],
    /// The menu that lies over everything else.
    pub menu: Option<Menu>,
    pub search: Option<Search>,
    /// When text was pasted last.
    pub pasted_at_ms: Option<u64>,
    /// Draw with ASCII glyphs only.
    pub ascii: bool,
    /// Name of the theme in use.
    pub theme: String,
    /// With the answer to this operation the console ends.
    pub leaving: Option<OperationId>,
    /// What was told last of each node's incarnation.
    pub run_states: BTreeMap<NodeId, RunState>,
    /// The cluster is gone.
    pub gone: bool,
    pub pins: Pins,
    /// How the cluster was reached, if it runs elsewhere.
    pub attachment: Attachment,
    /// All Raft groups, if the cluster has many.
    pub groups: Option<crate::session::groups::SurveyResult>,
    /// Something that a view shows has changed.
    pub dirty: bool,
    /// At least the header has to be drawn again.
    pub header_dirty: bool,
}

impl State {
    /// A console over a cluster, before any key.
    #[must_use]
    pub fn new(view: Arc<ClusterView>, capabilities: Capabilities) -> Self {
        let selected = view.nodes.first().map_or(NodeId(1), |node| node.id);
        Self {
            width: 80,
            height: 24,
            now_ms: 0,
            view,
            view_at_ms: 0,
            capabilities,
            grammar: Grammar::default(),
            why_about: None,
            keymap: Keymap::default(),
            mode: InputMode::Browse,
            focus: Pane::Nodes,
            zoomed: false,
            picture: false,
            is_layout_automatic: false,
            flights: Flights::default(),
            motion: true,
            seats: Seats::default(),
            selects_leader: false,
            shows_all_events: false,
            comparison: BranchComparison::default(),
            tour: None,
            replay: None,
            stage: None,
            selected,
            filters: Filters::default(),
            order: NodeOrder::Id,
            columns: Vec::new(),
            log: LogScroll::Follow,
            entry: None,
            told: ToldEntries::default(),
            events: Events::default(),
            marks: Vec::new(),
            calls: OwnCalls::default(),
            drill: None,
            asked: Vec::new(),
            undo: UndoStack::default(),
            mouse: false,
            next_id: 1,
            last_line: None,
            toast: None,
            history: Default::default(),
            menu: None,
            search: None,
            pasted_at_ms: None,
            ascii: false,
            theme: String::from("default"),
            leaving: None,
            run_states: BTreeMap::new(),
            gone: false,
            attachment: Attachment::default(),
            groups: None,
            pins: Pins::default(),
            dirty: true,
            header_dirty: false,
        }
    }

    /// Real time of the cluster now, in microseconds: as reported, and what passed since.
    #[must_use]
    pub fn real_us(&self) -> u64 {
        self.view.real_us + self.since_view_us()
    }

    /// Real time since the cluster reported last, in microseconds.
    #[must_use]
    pub fn since_view_us(&self) -> u64 {
        if self.replay.is_some() {
            return 0;
        }
        self.now_ms.saturating_sub(self.view_at_ms) * 1000
    }

    /// What is left now of a time that was left when the cluster reported, in microseconds.
    #[must_use]
    pub fn left_us(&self, left_us: u64) -> u64 {
        left_us.saturating_sub(self.since_view_us())
    }

    /// Whether the prompt has signs on whose width terminals differ: a part of one may stay behind on the screen.
    #[must_use]
    pub fn is_typing_emoji(&self) -> bool {
        matches!(&self.mode, InputMode::Prompt(prompt) if prompt.input.value().chars().any(|c| c >= '\u{1f000}'))
    }

    /// How old a node's last report is, in microseconds; `None` for one in this process, or before it reported.
    #[must_use]
    pub fn age_us(&self, node: &NodeView) -> Option<u64> {
        node.reach.as_ref()?.age_us.map(|age| age + self.since_view_us())
    }

    /// How old the last report is of a node that runs, as far as is known, if it is old.
    #[must_use]
    pub fn stale_us(&self, node: &NodeView) -> Option<u64> {
        // Processes that stand still because they were told to are as they were.
        self.age_us(node).filter(|age| node.is_running() && !self.view.stopped && *age >= STALE_US)
    }

    /// Whether messages are on their way on the screen.
    #[must_use]
    pub fn shows_flights(&self) -> bool {
        self.picture && !self.view.stopped && !self.flights.is_empty()
    }

    /// Whether something moves on the screen by itself.
    #[must_use]
    pub fn is_moving(&self) -> bool {
        // Heartbeats move only when a view arrives, so that a quiet cluster needs few frames.
        self.motion
            && self.shows_flights()
            && self.replay.is_none()
            && self.flights.iter().any(|flight| !flight.is_quiet)
    }

    /// The words that the rows of the open page must have; empty: all rows are shown.
    #[must_use]
    pub fn searched(&self) -> &str {
        self.search.as_ref().map_or("", |search| search.input.value().trim())
    }

    /// The keys that apply an action to a node: `c`, or `3 then c` if the node is not selected.
    #[must_use]
    pub fn keys_for(&self, node: NodeId, action: BrowseAction) -> String {
        let key = self.keymap.key_of(action);
        match node.0 {
            _ if self.selected == node => key.to_owned(),
            1..=10 => format!("{} then {key}", node.0 % 10),
            _ => format!("{key} on {node}"),
        }
    }

    /// The layout, for a recording.
    #[must_use]
    pub fn layout(&self) -> RecordedLayout {
        RecordedLayout {
            shows_picture: self.picture,
            is_automatic: self.is_layout_automatic,
            focus: self.focus as usize,
            is_zoomed: self.zoomed,
            selected: self.selected,
            shows_all_events: self.shows_all_events,
        }
    }

    /// Restores the layout of a recording.
    pub fn set_layout(&mut self, layout: RecordedLayout) {
        (self.picture, self.is_layout_automatic) = (layout.shows_picture, layout.is_automatic);
        (self.focus, self.zoomed) = (Pane::ALL.get(layout.focus).copied().unwrap_or_default(), layout.is_zoomed);
        (self.selected, self.shows_all_events) = (layout.selected, layout.shows_all_events);
    }

    /// The selected node, if it is still a member.
    #[must_use]
    pub fn selected_node(&self) -> Option<&NodeView> {
        self.view.node(self.selected)
    }
}

/// The show that is on the screen.
#[must_use]
pub fn shown(state: &State) -> Option<&Show> {
    state.stage.as_ref().filter(|stage| stage.is_active).map(|stage| &stage.show)
}
