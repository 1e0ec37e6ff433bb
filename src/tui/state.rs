//! The dashboard's state, which is the only input to drawing.
//!
//! Pending requests are kept apart from the cluster view, so a request is never shown as a fact.

use std::sync::Arc;
use std::time::Duration;

use super::action::BrowseAction;
use super::attachment::Attachment;
use super::elements::{Detail, Pane, Toast};
use super::entry_history::EntryHistory;
use super::event_log::EventLog;
use super::glyphs::Glyphs;
use super::keymap::Keymap;
use super::layout::{self, Areas, PaneLayout};
use super::panels::Panels;
use super::panels::dialog::Dialog;
use super::panels::drills::{DrillRun, DrillsPanel};
use super::panels::members::MembersDraft;
use super::panels::menu::Menu;
use super::panels::partition::PartitionDraft;
use super::panels::presentation::Presentation;
use super::panels::prompt::Prompt;
use super::panels::search::{FilteredList, Search};
use super::panels::timeline::Timeline;
use super::panels::tour::Tour;
use super::requests::Requests;
use super::seek;
use crate::model::grammar::Grammar;
use crate::model::{Capabilities, ClusterView, Hosting, NodeView, STALE_AGE};
use crate::raft::NodeId;
use crate::recording::RecordedLayout;
use crate::session::groups::SurveyResult;
use crate::util::text::utc;
use crate::util::time::{ClusterTime, RealTime, UnixTime};
use crate::util::units::clock;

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
    /// The cluster's latest reported state.
    pub view: Arc<ClusterView>,
    pub events: EventLog,
    pub entry_history: EntryHistory,
    pub session: SessionInfo,
    pub requests: Requests,
    pub clock: UiClock,
    pub display: DisplayState,
    pub layout: PaneLayout,
    pub panels: Panels,
    pub keymap: Keymap,
    pub mode: InputMode,
    /// The open menu, which receives keys before `mode` does.
    pub menu: Option<Menu>,
    pub search: Option<Search>,
    pub toast: Option<Toast>,
    /// Whether the clock is paused as soon as two nodes both believe that they lead.
    pub pauses_at_two_leaders: bool,
    /// The guided tour, while it is running.
    pub tour: Option<Tour>,
    /// The presentation, if the console was started with scenes.
    pub presentation: Option<Presentation>,
    /// The drill started from the dashboard, kept until the user closes its report.
    pub drill: Option<DrillRun>,
    /// The playback position, or `None` in the live view.
    pub replay: Option<seek::Position>,
}

impl State {
    /// Creates the initial state for a cluster.
    #[must_use]
    pub fn new(view: Arc<ClusterView>, capabilities: Capabilities) -> Self {
        let selected = view.nodes.first().map_or(NodeId(1), |node| node.id);
        Self {
            view,
            events: EventLog::default(),
            entry_history: EntryHistory::default(),
            session: SessionInfo::new(capabilities),
            requests: Requests::default(),
            clock: UiClock::default(),
            display: DisplayState::default(),
            layout: PaneLayout::default(),
            panels: Panels::new(selected),
            keymap: Keymap::default(),
            mode: InputMode::Browse,
            menu: None,
            search: None,
            toast: None,
            pauses_at_two_leaders: false,
            tour: None,
            presentation: None,
            drill: None,
            replay: None,
        }
    }

    /// Computes the panel areas for the current terminal size.
    pub(crate) fn areas(&self) -> Areas {
        layout::areas(self.display.width, self.display.height, self)
    }

    /// Returns the active symbol set.
    pub(crate) const fn glyphs(&self) -> &'static Glyphs {
        Glyphs::of(self.display.is_ascii)
    }

    /// Copies the user's layout, filters and selection from `other`, such as at the end of a
    /// replay.
    pub(crate) fn copy_preferences(&mut self, other: &Self) {
        self.layout = other.layout;
        self.display.is_ascii = other.display.is_ascii;
        self.display.is_animated = other.display.is_animated;
        self.display.has_mouse = other.display.has_mouse;
        self.panels.nodes.copy_preferences(&other.panels.nodes, &self.view);
        self.panels.events.copy_preferences(&other.panels.events);
    }

    /// Returns the session's real time, extrapolated from the last view.
    pub(crate) fn real_now(&self) -> RealTime {
        self.view.real_now + self.since_view()
    }

    /// Formats a moment of the session. The time since attaching means nothing to an operator, so an
    /// attached console shows the time of day.
    pub(crate) fn time_of(&self, at: ClusterTime) -> String {
        match self.view.unix_time_at(at) {
            Some(unix_time) if self.view.session.hosting == Hosting::Attached => self.time_of_day(unix_time),
            _ => clock(at),
        }
    }

    /// Formats a time in UTC: its time of day if it is from today, and else its date.
    pub(crate) fn time_of_day(&self, at: UnixTime) -> String {
        let at = utc(at.since_start());
        let (date, time) = at.split_once('T').unwrap_or_default();
        let is_today = utc(self.view.unix_time.since_start()).starts_with(date);
        let shown = if is_today { time.get(..8) } else { date.get(2..) };
        shown.unwrap_or_default().to_owned()
    }

    /// Returns the real time since the last view arrived.
    fn since_view(&self) -> Duration {
        if self.replay.is_some() {
            return Duration::ZERO;
        }
        self.clock.now().since(self.clock.view_at())
    }

    /// Brings a countdown up to date. `left` is its value in the latest cluster view.
    pub(crate) fn left(&self, left: Duration) -> Duration {
        left.saturating_sub(self.since_view())
    }

    /// Returns whether the prompt contains emoji. Terminals disagree on their width, which can
    /// leave stray cells on screen.
    pub(crate) fn is_typing_emoji(&self) -> bool {
        matches!(&self.mode, InputMode::Prompt(prompt) if prompt.input.value().chars().any(|c| c >= '\u{1f000}'))
    }

    /// Returns the age of a node's last report, or `None` if the node is in-process or has not
    /// reported.
    pub(crate) fn age(&self, node: &NodeView) -> Option<Duration> {
        node.connection.as_ref()?.age.map(|age| age + self.since_view())
    }

    /// Returns the age of a running node's last report, if that report is stale.
    pub(crate) fn stale_age(&self, node: &NodeView) -> Option<Duration> {
        // Reports do not become stale while the user has paused the cluster.
        self.age(node).filter(|age| node.is_running() && !self.view.stopped && *age >= STALE_AGE)
    }

    /// Returns whether the diagram shows messages in flight.
    pub(crate) fn shows_flights(&self) -> bool {
        self.layout.shows_diagram() && !self.view.stopped && !self.panels.diagram.flights().is_empty()
    }

    /// Returns whether an animation needs further frames.
    pub(crate) fn is_moving(&self) -> bool {
        // Heartbeats need no frames of their own. They are redrawn only when a view arrives, which
        // keeps the frame rate of a quiet cluster low.
        self.display.is_animated()
            && self.shows_flights()
            && self.replay.is_none()
            && self.panels.diagram.flights().iter().any(|flight| !flight.is_heartbeat)
    }

    /// Returns the search text of the open page, which is empty if there is no search.
    pub(crate) fn search_text(&self) -> &str {
        self.search.as_ref().map_or("", |search| search.input.value().trim())
    }

    /// Returns the keys that apply an action to a node: `c`, or `3 then c` if the node is not
    /// selected.
    pub(crate) fn keys_for(&self, node: NodeId, action: BrowseAction) -> String {
        let key = self.keymap.key_of(action);
        match node.0 {
            _ if self.panels.nodes.selected() == node => key.to_owned(),
            _ if action == BrowseAction::Restart && super::update::restart::target(self) == Some(node) => {
                key.to_owned()
            }
            1..=10 => format!("{} then {key}", node.0 % 10),
            _ => format!("{key} on {node}"),
        }
    }

    /// Returns the current layout in the form that recordings store.
    pub(crate) fn recorded_layout(&self) -> RecordedLayout {
        RecordedLayout {
            shows_diagram: self.layout.shows_diagram(),
            is_automatic: self.layout.is_automatic(),
            focus: self.layout.focus() as usize,
            is_zoomed: self.layout.is_zoomed(),
            selected: self.panels.nodes.selected(),
            shows_all_events: self.panels.events.shows_all(),
        }
    }

    /// Restores the layout of a recording.
    pub(crate) fn restore_layout(&mut self, layout: RecordedLayout) {
        self.layout.show_diagram(layout.shows_diagram);
        self.layout.set_automatic(layout.is_automatic);
        let focus = Pane::ALL.get(layout.focus).filter(|pane| super::operator_layout::has_pane(&self.view, **pane));
        self.layout.set_focus(focus.copied().unwrap_or_default());
        self.layout.set_zoomed(layout.is_zoomed);
        self.panels.nodes.select(layout.selected);
        self.panels.events.show_all(layout.shows_all_events);
    }

    /// Returns the selected node, if it is still a member.
    pub(crate) fn selected_node(&self) -> Option<&NodeView> {
        self.view.node(self.panels.nodes.selected())
    }
}

/// The terminal's size, the display preferences, and whether a redraw is due.
#[derive(Clone, Debug)]
pub struct DisplayState {
    width: u16,
    height: u16,
    /// Whether only ASCII symbols are drawn.
    is_ascii: bool,
    /// Whether messages move in the diagram.
    is_animated: bool,
    /// Whether the dashboard captures the mouse.
    has_mouse: bool,
    /// Whether commits and applies wait for the next periodic redraw.
    pub(crate) is_steady: bool,
    /// Whether the whole screen needs a redraw.
    is_dirty: bool,
    /// Whether at least the header needs a redraw.
    is_header_dirty: bool,
}

impl DisplayState {
    pub const fn width(&self) -> u16 {
        self.width
    }

    pub const fn height(&self) -> u16 {
        self.height
    }

    pub(crate) const fn is_ascii(&self) -> bool {
        self.is_ascii
    }

    pub(crate) fn set_ascii(&mut self, is_ascii: bool) {
        self.is_ascii = is_ascii;
    }

    pub(crate) const fn is_animated(&self) -> bool {
        self.is_animated
    }

    pub(crate) fn set_animated(&mut self, is_animated: bool) {
        self.is_animated = is_animated;
    }

    pub(crate) const fn has_mouse(&self) -> bool {
        self.has_mouse
    }

    pub(crate) fn set_mouse(&mut self, has_mouse: bool) {
        self.has_mouse = has_mouse;
    }

    pub(crate) const fn is_dirty(&self) -> bool {
        self.is_dirty
    }

    pub(crate) const fn is_header_dirty(&self) -> bool {
        self.is_header_dirty
    }

    pub(crate) fn resize(&mut self, width: u16, height: u16) {
        self.width = width;
        self.height = height;
        self.invalidate();
    }

    /// Schedules a redraw of the whole screen.
    pub(crate) fn invalidate(&mut self) {
        self.is_dirty = true;
    }

    pub(crate) fn invalidate_if(&mut self, has_changed: bool) {
        self.is_dirty |= has_changed;
    }

    pub(crate) fn invalidate_header(&mut self) {
        self.is_header_dirty = true;
    }

    /// Records that the screen is up to date.
    pub(crate) fn mark_drawn(&mut self) {
        self.is_dirty = false;
        self.is_header_dirty = false;
    }
}

impl Default for DisplayState {
    fn default() -> Self {
        Self {
            width: 80,
            height: 24,
            is_ascii: false,
            is_animated: true,
            has_mouse: false,
            is_steady: false,
            is_dirty: true,
            is_header_dirty: false,
        }
    }
}

/// Real time in milliseconds since the console started, as delivered by tick events.
#[derive(Clone, Debug, Default)]
pub struct UiClock {
    now: RealTime,
    /// When the latest cluster view arrived.
    view_at: RealTime,
    /// When text was last pasted.
    pasted_at: Option<RealTime>,
}

impl UiClock {
    pub(crate) const fn now(&self) -> RealTime {
        self.now
    }

    pub(crate) fn advance_to(&mut self, now: RealTime) {
        self.now = now;
    }

    pub(crate) const fn view_at(&self) -> RealTime {
        self.view_at
    }

    pub(crate) const fn pasted_at(&self) -> Option<RealTime> {
        self.pasted_at
    }

    pub(crate) fn record_view(&mut self) {
        self.view_at = self.now;
    }

    pub(crate) fn record_paste(&mut self) {
        self.pasted_at = Some(self.now);
    }
}

/// The properties of the session that the cluster view does not include.
#[derive(Clone, Debug)]
pub struct SessionInfo {
    capabilities: Capabilities,
    /// The command syntax, including the commands of the cluster's state machine.
    grammar: Grammar,
    attachment: Attachment,
    /// All Raft groups, if the cluster has several.
    groups: Option<SurveyResult>,
    /// Whether the session has ended.
    is_closed: bool,
}

impl SessionInfo {
    fn new(capabilities: Capabilities) -> Self {
        Self {
            capabilities,
            grammar: Grammar::default(),
            attachment: Attachment::default(),
            groups: None,
            is_closed: false,
        }
    }

    pub(crate) const fn capabilities(&self) -> Capabilities {
        self.capabilities
    }

    pub(crate) fn set_capabilities(&mut self, capabilities: Capabilities) {
        self.capabilities = capabilities;
    }

    pub(crate) const fn grammar(&self) -> Grammar {
        self.grammar
    }

    pub(crate) fn set_grammar(&mut self, grammar: Grammar) {
        self.grammar = grammar;
    }

    pub(crate) fn attachment(&self) -> &Attachment {
        &self.attachment
    }

    pub(crate) const fn is_closed(&self) -> bool {
        self.is_closed
    }

    pub(crate) fn close(&mut self) {
        self.is_closed = true;
    }

    pub(crate) fn attachment_mut(&mut self) -> &mut Attachment {
        &mut self.attachment
    }

    pub(crate) fn groups(&self) -> Option<&SurveyResult> {
        self.groups.as_ref()
    }

    pub fn set_groups(&mut self, groups: SurveyResult) {
        self.groups = Some(groups);
    }
}
