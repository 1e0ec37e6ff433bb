//! The dashboard's state, which is the only input to drawing.
//!
//! Pending requests are kept apart from the cluster view, so a request is never shown as a fact.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::action::BrowseAction;
use super::attachment::Attachment;
use super::elements::{Detail, Pane, Toast};
use super::entry_history::EntryHistory;
use super::event_log::EventLog;
use super::filters::{Filters, Pins};
use super::flights::Flights;
use super::keymap::Keymap;
use super::panels::clients::ClientCalls;
use super::panels::comparison::BranchComparison;
use super::panels::diagram::placement::RingOrder;
use super::panels::dialog::Dialog;
use super::panels::drills::{DrillRun, DrillsPanel};
use super::panels::log::LogScroll;
use super::panels::members::MembersDraft;
use super::panels::menu::Menu;
use super::panels::nodes::NodeOrder;
use super::panels::partition::PartitionDraft;
use super::panels::presentation::Presentation;
use super::panels::prompt::Prompt;
use super::panels::search::{FilteredList, Search};
use super::panels::timeline::Timeline;
use super::panels::tour::Tour;
use super::requests::{PendingOperation, UndoStack};
use super::seek;
use crate::model::grammar::Grammar;
use crate::model::{Capabilities, ClusterView, NodeView, OperationId, RunState, STALE_US, Topic};
use crate::raft::{Index, NodeId};
use crate::recording::RecordedLayout;

/// The panel that receives keyboard input.
#[derive(Clone, Debug)]
pub enum InputMode {
    Browse,
    Prompt(Prompt),
    /// The partition editor.
    Partition(PartitionDraft),
    /// The members editor.
    Members(MembersDraft),
    /// The timeline of terms, leaders and faults.
    Timeline(Timeline),
    /// The list of drills, or the running drill.
    Drills(DrillsPanel),
    Help(FilteredList),
    /// The list of Raft groups.
    Groups(FilteredList),
    /// A scrollable detail page.
    Detail {
        of: Detail,
        /// The scroll offset, in lines.
        scroll: u16,
    },
    /// A modal dialog.
    Dialog(Dialog),
}

/// Everything that the screen depends on.
#[derive(Clone, Debug)]
pub struct State {
    pub width: u16,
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
    pub keymap: Keymap,
    pub mode: InputMode,
    pub focus: Pane,
    /// Whether it is alone on the screen.
    pub zoomed: bool,
    /// The diagram of the cluster is shown: above the table of nodes, or in its place if both do
    /// not fit.
    pub picture: bool,
    /// The user has not chosen a layout, so `diagram` follows the size of the terminal.
    pub is_layout_automatic: bool,
    /// Messages on their way in it.
    pub flights: Flights,
    pub seats: RingOrder,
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
    pub order: NodeOrder,
    /// The columns of their table, of [`super::filters::COLUMNS`]; empty: as many as fit.
    pub columns: Vec<String>,
    pub log: LogScroll,
    /// The entry that was moved to.
    pub entry: Option<Index>,
    pub told: EntryHistory,
    pub events: EventLog,
    /// Numbers and moments that were marked in the timeline.
    pub marks: Vec<(u64, i64)>,
    pub calls: ClientCalls,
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
    /// Returns a console over a cluster, before any key.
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
            seats: RingOrder::default(),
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
            told: EntryHistory::default(),
            events: EventLog::default(),
            marks: Vec::new(),
            calls: ClientCalls::default(),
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

    /// Returns the session's real time in microseconds, extrapolated from the last view.
    #[must_use]
    pub fn real_us(&self) -> u64 {
        self.view.real_us + self.since_view_us()
    }

    /// Returns the real time since the last view arrived, in microseconds.
    #[must_use]
    pub fn since_view_us(&self) -> u64 {
        if self.replay.is_some() {
            return 0;
        }
        self.now_ms.saturating_sub(self.view_at_ms) * 1000
    }

    /// Returns what remains of a countdown that stood at `left_us` in the last view.
    #[must_use]
    pub fn left_us(&self, left_us: u64) -> u64 {
        left_us.saturating_sub(self.since_view_us())
    }

    /// Returns whether the prompt contains emoji. Terminals disagree on their width, which can
    /// leave stray cells on screen.
    #[must_use]
    pub fn is_typing_emoji(&self) -> bool {
        matches!(&self.mode, InputMode::Prompt(prompt) if prompt.input.value().chars().any(|c| c >= '\u{1f000}'))
    }

    /// Returns the age of a node's last report in microseconds, or `None` if the node is in-process
    /// or has not reported.
    #[must_use]
    pub fn age_us(&self, node: &NodeView) -> Option<u64> {
        node.reach.as_ref()?.age_us.map(|age| age + self.since_view_us())
    }

    /// Returns the age of a running node's last report, if that report is stale.
    #[must_use]
    pub fn stale_us(&self, node: &NodeView) -> Option<u64> {
        // Reports do not become stale while the user has paused the cluster.
        self.age_us(node).filter(|age| node.is_running() && !self.view.stopped && *age >= STALE_US)
    }

    /// Returns whether the diagram shows messages in flight.
    #[must_use]
    pub fn shows_flights(&self) -> bool {
        self.picture && !self.view.stopped && !self.flights.is_empty()
    }

    /// Returns whether an animation needs further frames.
    #[must_use]
    pub fn is_moving(&self) -> bool {
        // Heartbeats move only when a view arrives, so that a quiet cluster needs few frames.
        self.motion
            && self.shows_flights()
            && self.replay.is_none()
            && self.flights.iter().any(|flight| !flight.is_quiet)
    }

    /// Returns the search text of the open page, which is empty if there is no search.
    #[must_use]
    pub fn searched(&self) -> &str {
        self.search.as_ref().map_or("", |search| search.input.value().trim())
    }

    /// Returns the keys that apply an action to a node: `c`, or `3 then c` if the node is not
    /// selected.
    #[must_use]
    pub fn keys_for(&self, node: NodeId, action: BrowseAction) -> String {
        let key = self.keymap.key_of(action);
        match node.0 {
            _ if self.selected == node => key.to_owned(),
            1..=10 => format!("{} then {key}", node.0 % 10),
            _ => format!("{key} on {node}"),
        }
    }

    /// Returns the current layout in the form that recordings store.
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

    /// Returns the selected node, if it is still a member.
    #[must_use]
    pub fn selected_node(&self) -> Option<&NodeView> {
        self.view.node(self.selected)
    }
}
