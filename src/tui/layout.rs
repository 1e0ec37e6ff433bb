//! Computes the area of each panel from the terminal size and the state.
//!
//! Drawing, scrolling and mouse handling all use these areas, so they agree. Every area lies within
//! the screen, and panels keep their positions within a size class.

use ratatui::layout::Constraint::{Fill, Length};
use ratatui::layout::{Constraint, Layout, Rect};

use super::elements::Pane;
use super::operator_layout;
use super::panels::diagram::placement;
use super::panels::presentation::active_show;
use super::state::{InputMode, State};
use crate::model::{Feature, Hosting, NodeView};

/// This constant and the next four are minimum terminal sizes, as `(width, height)`. They enable a
/// single pane, the full dashboard, full borders, the detail panel and the side panels.
const SINGLE: (u16, u16) = (40, 10);
const FULL: (u16, u16) = (60, 16);
pub(crate) const BOXED: (u16, u16) = (100, 30);
const DETAIL: (u16, u16) = (100, 32);
const SIDE: (u16, u16) = (150, 36);

/// The minimum number of free rows for showing the detail panel.
const DETAIL_ROWS: u16 = 10;
/// The height of the tour panel, including its frame.
const TOUR_ROWS: u16 = 5;
/// The height of the headline, including its margins.
const HEADLINE: u16 = 7;
/// The height at which most of a node's details fit.
const DETAIL_FULL: u16 = 14;
/// The minimum and usual height of the diagram when another pane is below it.
const DIAGRAM_ROWS: (u16, u16) = (14, 23);
/// The height of the diagram on a large screen, where the cards show their names in large letters.
const LARGE_DIAGRAM_ROWS: u16 = 32;
/// The height of the diagram without its frame, which is enough for up to `COMPACT_NODES` nodes.
const COMPACT_DIAGRAM_ROWS: u16 = 12;
const COMPACT_NODES: usize = 5;
/// The minimum width for the logs beside the node table.
const JOINED_COLUMNS: u16 = 80;
/// Above a pop-up, the node table is shown only if the diagram keeps this height.
const DIAGRAM_ROWS_ABOVE_POPUP: u16 = 17;
/// The height that a docked pop-up may always take, even from the diagram.
const POPUP_ROWS: u16 = 21;
/// The width of the list of entries beside the events.
const ENTRIES_COLUMNS: u16 = 60;
/// The minimum and preferred height of the events pane below the diagram, including its frame.
const EVENTS_ROWS: (u16, u16) = (4, 7);
/// The width of the node table's main columns, assuming short names and numbers.
const TABLE_COLUMNS: u16 = 62;
/// The same with abbreviations.
const SHORT_TABLE_COLUMNS: u16 = 55;
/// The diagram appears by itself for up to this many nodes.
const ALL_NODES_UP_TO: u16 = 9;
/// The minimum height of the events pane when a row of panels is placed above it.
const EVENTS_BELOW: u16 = 14;

/// The user's arrangement of the main screen.
#[derive(Clone, Copy, Debug, Default)]
pub struct PaneLayout {
    focus: Pane,
    /// Whether the focused pane fills the screen.
    is_zoomed: bool,
    /// Whether the diagram is shown. It replaces the node table if both do not fit.
    shows_diagram: bool,
    /// Whether `shows_diagram` follows the terminal size, because the user has not chosen a layout.
    is_automatic: bool,
}

impl PaneLayout {
    pub(crate) const fn focus(self) -> Pane {
        self.focus
    }

    pub(crate) fn set_focus(&mut self, focus: Pane) {
        self.focus = focus;
    }

    pub(crate) const fn is_zoomed(self) -> bool {
        self.is_zoomed
    }

    pub(crate) fn set_zoomed(&mut self, is_zoomed: bool) {
        self.is_zoomed = is_zoomed;
    }

    pub(crate) const fn shows_diagram(self) -> bool {
        self.shows_diagram
    }

    pub fn show_diagram(&mut self, shows_diagram: bool) {
        self.shows_diagram = shows_diagram;
    }

    pub(crate) const fn is_automatic(self) -> bool {
        self.is_automatic
    }

    pub(crate) fn set_automatic(&mut self, is_automatic: bool) {
        self.is_automatic = is_automatic;
    }

    /// Shows or hides the diagram at the user's request, which ends the automatic layout.
    pub(crate) fn toggle_diagram(&mut self) {
        self.shows_diagram = !self.shows_diagram;
        self.is_automatic = false;
        self.focus = Pane::Nodes;
    }
}

/// The size class of the terminal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SizeClass {
    /// Below 40x10, the dashboard shows only one line.
    Line,
    /// Below 60x16, the dashboard shows one pane and whether writes work.
    Single,
    /// The full dashboard, with header, tabs, panes and key hints.
    Full,
}

/// The area of each panel. Panels with an empty area are not drawn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Areas {
    pub class: SizeClass,
    /// Whether panes have a full border instead of only a top line.
    pub boxed: bool,
    /// The first header line, which shows the leader and the number of running nodes.
    pub header: Rect,
    /// The second line of the header, with the tabs and the kind of session.
    pub tabs: Rect,
    /// Whether the node table and the log share one frame and the same rows.
    pub is_joined: bool,
    /// Whether the diagram and the events have no frames, so that they fit on a small screen.
    pub is_compact: bool,
    /// Whether the diagram has the rows of the tabs, the caption and the notice, to fit above the tour.
    pub is_tour_tight: bool,
    pub tour: Rect,
    /// The line for toasts, problems and tips.
    pub notice: Rect,
    pub nodes: Rect,
    /// The cluster diagram, which is above the node table or replaces it.
    pub diagram: Rect,
    pub log: Rect,
    /// The list of entries below the zoomed log, or beside the events on a large screen.
    pub contents: Rect,
    /// The leader's name in large letters, below the zoomed node table.
    pub headline: Rect,
    pub events: Rect,
    /// The cause of a problem, and the next step.
    pub problem: Rect,
    /// The least healthy Raft groups.
    pub groups: Rect,
    pub charts: Rect,
    pub figures: Rect,
    /// Detail of the selected node.
    pub detail: Rect,
    /// The leader's view of its followers' progress.
    pub leader: Rect,
    pub side: Rect,
    /// Everything between the header and the notice.
    pub body: Rect,
    /// Key hints, or the line being typed.
    pub hints: Rect,
}

/// Computes the panel areas for a screen of the given size.
pub(crate) fn areas(width: u16, height: u16, state: &State) -> Areas {
    areas_above_popup(width, height, 0, state)
}

/// Computes the panel areas when a pop-up takes the last `popup_rows` rows of the body.
pub(crate) fn areas_above_popup(width: u16, height: u16, popup_rows: u16, state: &State) -> Areas {
    let none = Rect::ZERO;
    let class = match (width, height) {
        (w, h) if w < SINGLE.0 || h < SINGLE.1 => SizeClass::Line,
        (w, h) if w < FULL.0 || h < FULL.1 => SizeClass::Single,
        _ => SizeClass::Full,
    };
    let boxed = width >= BOXED.0 && height >= BOXED.1.max(table_rows(state).saturating_add(4));
    let row = |y: u16| Rect { x: 0, y: y.min(height), width, height: u16::from(y < height) };
    let mut areas = Areas {
        class,
        boxed,
        header: row(0),
        tabs: none,
        is_joined: false,
        is_compact: false,
        is_tour_tight: is_tour_tight(width, height, state),
        tour: none,
        notice: none,
        nodes: none,
        diagram: none,
        log: none,
        contents: none,
        headline: none,
        events: none,
        problem: none,
        groups: none,
        charts: none,
        figures: none,
        detail: none,
        leader: none,
        side: none,
        body: none,
        hints: none,
    };
    if class == SizeClass::Line {
        areas.header = Rect { height: height.min(2), ..row(height.saturating_sub(1) / 2) };
        return areas;
    }
    let has_tabs = height >= FULL.1 || state.view.session.hosting == Hosting::Attached;
    let heights = if areas.is_tour_tight {
        // The tour names the keys to press, so a toast may take the row of the key hints.
        let has_toast = state.toast.is_some() && matches!(state.mode, InputMode::Browse) && state.search.is_none();
        [Length(1), Length(0), Fill(1), Length(has_toast.into()), Length((!has_toast).into())]
    } else {
        [Length(1), Length(has_tabs.into()), Fill(1), Length(1), Length(1)]
    };
    let [_, tabs, body, notice, hints] = split_rows(Rect::new(0, 0, width, height), heights);
    areas.tabs = if tabs.is_empty() { none } else { tabs };
    areas.notice = notice;
    areas.hints = hints;
    let rows = body.height.saturating_sub(popup_rows);
    let tour = if state.tour.is_some() { TOUR_ROWS.min(rows.saturating_sub(2)) } else { 0 };
    areas.body = Rect { height: rows - tour, ..body };
    areas.place_panes(state, height, popup_rows > 0);
    if areas.event_rows() == 0 {
        areas.drop_events();
    }
    areas.insert_tour(tour);
    areas.body = body;
    areas
}

/// Returns whether a pop-up is open below the panes instead of on top of them. This keeps the
/// cluster visible in the diagram and during a drill.
pub(crate) fn is_popup_docked(state: &State) -> bool {
    match state.mode {
        InputMode::Browse
        | InputMode::Prompt(_)
        | InputMode::Help(_)
        | InputMode::Groups(_)
        | InputMode::Timeline(_) => false,
        InputMode::Detail { of, .. } if of.is_tab() => false,
        InputMode::Drills(_) if state.drill.is_some() => true,
        InputMode::Drills(_)
        | InputMode::Partition(_)
        | InputMode::Members(_)
        | InputMode::Dialog(_)
        | InputMode::Detail { .. } => active_show(state).is_some() || !state.areas().diagram.is_empty(),
    }
}

/// Returns the area in `body` for a pop-up of the given preferred size.
pub(crate) fn popup(state: &State, body: Rect, columns: u16, rows: u16) -> Rect {
    if !is_popup_docked(state) {
        return centered(body, columns, rows);
    }
    let height = rows.min(body.height.saturating_sub(DIAGRAM_ROWS.0).max(POPUP_ROWS));
    // Also take the remaining rows if a pane could show nothing in them.
    let height = if height + 3 > body.height { body.height } else { height };
    Rect { y: body.bottom() - height, height, ..body }
}

/// Decides whether to show the diagram, unless the user has chosen a layout. The diagram is shown
/// if the cluster is small, its clock is slow enough to watch messages, and the node table fits
/// too.
pub(crate) fn apply_automatic(state: &mut State) {
    if state.layout.is_automatic && active_show(state).is_none() {
        let is_slowed = state.view.pace.is_slow();
        let is_small = state.view.nodes.len() <= usize::from(ALL_NODES_UP_TO);
        let (width, height) = (state.display.width(), state.display.height());
        let fits = fits_diagram_and_table(width, height, state) || fits_compactly(width, height, state);
        state.layout.shows_diagram = is_slowed && is_small && fits;
    }
}

/// Returns the height of the full node table, including its heading and frame.
fn table_rows(state: &State) -> u16 {
    u16::try_from(state.view.nodes.len()).unwrap_or(u16::MAX).saturating_add(3)
}

fn fits_diagram_and_table(width: u16, height: u16, state: &State) -> bool {
    // The header, the tabs, the notice and the key hints have one row each.
    let rows = table_rows(state).saturating_add(DIAGRAM_ROWS.0 + EVENTS_ROWS.0 + 4);
    width >= BOXED.0 && height >= rows.max(BOXED.1)
}

/// Whether the diagram, the table and the newest event fit without frames.
fn fits_compactly(width: u16, height: u16, state: &State) -> bool {
    state.view.nodes.len() <= COMPACT_NODES
        && width >= JOINED_COLUMNS
        && height >= table_rows(state) + COMPACT_DIAGRAM_ROWS + 4
        && !operator_layout::applies(&state.view)
}

/// Whether the tour would leave the compact diagram too few rows for links between the cards.
fn is_tour_tight(width: u16, height: u16, state: &State) -> bool {
    let is_main_screen = matches!(state.mode, InputMode::Browse | InputMode::Prompt(_));
    if state.tour.is_none() || !is_main_screen {
        return false;
    }
    let layout = state.layout;
    let shows_diagram = layout.shows_diagram && !layout.is_zoomed && layout.focus != Pane::Events;
    // The header, the tabs, the notice and the key hints have one row each, and the table has no lower border.
    let needed = table_rows(state).saturating_add(COMPACT_DIAGRAM_ROWS + TOUR_ROWS + 3);
    shows_diagram && fits_compactly(width, height, state) && height < needed
}

/// Returns the heights of the table or the diagram, and of the log pane below it. The table shows
/// all nodes before any other pane gets a row.
fn upper_rows(state: &State, body: u16, frame: u16, has_popup: bool) -> (u16, u16) {
    let table = table_rows(state) - 2 + frame;
    let events_least = match body {
        _ if state.tour.is_some() || has_popup => 0,
        0..16 => 3 + frame,
        _ => 4 + frame,
    };
    let spare = body.saturating_sub(events_least);
    let upper = if state.layout.shows_diagram { DIAGRAM_ROWS.0 } else { table };
    if upper.saturating_add(table) <= spare {
        let nodes = if state.layout.shows_diagram { (spare - table).min(DIAGRAM_ROWS.1) } else { table };
        return (nodes, table);
    }
    match state.layout.focus {
        Pane::Log => (0, table.min(body)),
        _ if state.layout.shows_diagram => (spare, 0),
        Pane::Events => (table.min(spare), 0),
        Pane::Nodes | Pane::Charts => (table.min(body), 0),
    }
}

impl Areas {
    /// Divides the body among the panes. A docked pop-up takes the place of the events.
    fn place_panes(&mut self, state: &State, height: u16, has_popup: bool) {
        let body = self.body;
        let width = self.body.width;
        if self.class == SizeClass::Single || state.layout.is_zoomed {
            let shows_picture = state.layout.shows_diagram && state.layout.focus == Pane::Nodes;
            *if shows_picture { &mut self.diagram } else { self.pane_mut(state.layout.focus) } = body;
            if self.class == SizeClass::Full && !shows_picture {
                self.enlarge(state);
            }
            return;
        }
        if operator_layout::applies(&state.view) && !(has_popup && state.layout.shows_diagram) {
            return operator_layout::place(self, state);
        }
        if state.layout.shows_diagram {
            let is_cramped = has_popup && body.height.saturating_sub(table_rows(state)) < DIAGRAM_ROWS_ABOVE_POPUP;
            if fits_diagram_and_table(width, height, state) && !is_cramped && state.view.has(Feature::Messages) {
                return self.place_below_diagram(state, has_popup);
            }
            if has_popup {
                self.diagram = body;
                return;
            }
            if fits_compactly(width, height, state) {
                return self.place_compactly(state);
            }
        }
        let (nodes, log) = upper_rows(state, body.height, if self.boxed { 2 } else { 1 }, has_popup);
        if width >= JOINED_COLUMNS && !state.layout.shows_diagram && nodes.min(log) == 0 {
            [self.nodes, self.events] = split_rows(body, [Length(nodes.max(log)), Fill(1)]);
            return self.join_log(state);
        }
        [self.nodes, self.log, self.events] = split_rows(body, [Length(nodes), Length(log), Fill(1)]);
        let bottom = self.events;
        if state.layout.shows_diagram {
            self.diagram = self.nodes;
            self.nodes = Rect::ZERO;
        } else if width >= DETAIL.0 && height >= DETAIL.1 && bottom.height >= DETAIL_ROWS {
            let wide = width >= SIDE.0 && height >= SIDE.1;
            let count = u16::try_from(state.view.nodes.len()).unwrap_or(u16::MAX);
            let panels = (count.saturating_add(8)).clamp(DETAIL_FULL, 20);
            if wide && bottom.height >= panels + EVENTS_BELOW {
                self.place_above_events(bottom, panels);
            } else {
                self.place_beside_events(bottom, wide);
            }
        }
    }

    /// Gives the rows of the events to the panes above them.
    fn drop_events(&mut self) {
        let events = std::mem::take(&mut self.events);
        for pane in [&mut self.nodes, &mut self.log] {
            if !pane.is_empty() && pane.bottom() == events.y {
                pane.height += events.height;
            }
        }
    }

    /// Puts the tour below the first pane, from where it can point up at the nodes and down at the
    /// log.
    fn insert_tour(&mut self, rows: u16) {
        let first = [self.diagram, self.nodes].into_iter().find(|pane| !pane.is_empty());
        self.tour = Rect { y: first.map_or(self.body.y, Rect::bottom), height: rows, ..self.body };
        let Self { nodes, log, contents, headline, events, detail, leader, side, tour, .. } = self;
        for pane in [nodes, log, contents, headline, events, detail, leader, side] {
            pane.y += if pane.y >= tour.y { rows } else { 0 };
        }
    }

    /// Fills the spare rows below a zoomed pane with the entry list or the node details.
    fn enlarge(&mut self, state: &State) {
        let body = self.body;
        let frame = if self.boxed { 2 } else { 1 };
        let count = u16::try_from(state.view.nodes.len()).unwrap_or(u16::MAX);
        let rows = count.saturating_add(1 + frame + u16::from(state.layout.focus == Pane::Log)).min(body.height);
        let [_, rest] = split_rows(body, [Length(rows), Fill(1)]);
        if matches!(state.layout.focus, Pane::Events | Pane::Charts) || rest.height < DETAIL_ROWS {
            return;
        }
        self.pane_mut(state.layout.focus).height = rows;
        if state.layout.focus == Pane::Log {
            self.contents = rest;
            return;
        }
        let headline = if rest.height >= DETAIL_FULL + HEADLINE { HEADLINE } else { 0 };
        let [headline, panels] = split_rows(rest, [Length(headline), Fill(1)]);
        self.headline = headline;
        let beside = (panels.width / 50).clamp(1, 3);
        let edge = |index: u16| if index == beside { panels.width } else { panels.width / beside * index };
        for (index, panel) in (0..beside).zip([&mut self.detail, &mut self.leader, &mut self.side]) {
            *panel = Rect { x: edge(index), width: edge(index + 1) - edge(index), ..panels };
        }
    }

    /// Stacks the diagram, the node table with the log beside it, and the events.
    fn place_below_diagram(&mut self, state: &State, has_popup: bool) {
        let body = self.body;
        let table = table_rows(state);
        let rest = body.height - table;
        let most = rest.saturating_sub(DETAIL_ROWS).clamp(DIAGRAM_ROWS.1, LARGE_DIAGRAM_ROWS);
        let usual = rest.saturating_sub(if has_popup { 0 } else { EVENTS_ROWS.1 }).clamp(DIAGRAM_ROWS.0, most);
        // The diagram also takes rows that are too few to show an event.
        let diagram = if rest < usual + 3 { rest } else { usual };
        [self.diagram, self.nodes, self.events] = split_rows(body, [Length(diagram), Length(table), Fill(1)]);
        self.join_log(state);
        if body.width >= SIDE.0 && self.events.height >= DETAIL_ROWS {
            [self.events, self.contents] = split_columns(self.events, [Fill(1), Length(ENTRIES_COLUMNS)]);
        }
    }

    /// Stacks the same panes on a small screen. The events get the diagram's rows while they have the focus.
    fn place_compactly(&mut self, state: &State) {
        let table = table_rows(state) - 1;
        let rest = self.body.height.saturating_sub(table);
        self.is_compact = state.layout.focus != Pane::Events;
        let events = rest.saturating_sub(COMPACT_DIAGRAM_ROWS).div_ceil(3);
        let diagram = if self.is_compact { (rest - events).min(DIAGRAM_ROWS.1) } else { 0 };
        [self.diagram, self.nodes, self.events] = split_rows(self.body, [Length(diagram), Length(table), Fill(1)]);
        self.join_log(state);
    }

    /// Gives the right part of the node table's area to the log.
    fn join_log(&mut self, state: &State) {
        let index = digits(log_end(state));
        let wider = [6, 6, 7].iter().map(|heading| index.saturating_sub(*heading)).sum::<u16>();
        let usual = if self.body.width < BOXED.0 { SHORT_TABLE_COLUMNS } else { TABLE_COLUMNS };
        // Without a frame, one blank column separates the table from the log.
        let margin = if self.boxed { 2 } else { 1 };
        let pid = super::panels::columns::pid_width(&state.view);
        let needed = usual + margin + name_width(state).saturating_sub(2) + wider + pid + u16::from(pid > 0);
        let is_normal = state.panels.nodes.columns().is_empty();
        let left = if is_normal { needed } else { needed.max(self.body.width / 2) }.min(self.body.width);
        self.is_joined = true;
        [self.nodes, self.log] = split_columns(self.nodes, [Length(left), Fill(1)]);
    }

    /// Places a row of panels above the events, for large screens.
    fn place_above_events(&mut self, bottom: Rect, panels: u16) {
        let [band, events] = split_rows(bottom, [Length(panels), Fill(1)]);
        let detail = (band.width * 27 / 100).clamp(46, 60);
        [self.detail, self.leader, self.side] = split_columns(band, [Length(detail), Length(detail), Fill(1)]);
        self.events = events;
    }

    /// Places one or two columns of panels to the right of the events.
    fn place_beside_events(&mut self, bottom: Rect, wide: bool) {
        let width = bottom.width;
        let side = if wide { (width / 5).clamp(36, 48) } else { 0 };
        let detail = if wide { (width / 4).clamp(48, 60) } else { (width * 2 / 5).clamp(44, 52) };
        let [events, middle, right] = split_columns(bottom, [Fill(1), Length(detail), Length(side)]);
        self.events = events;
        let upper = if bottom.height >= DETAIL_FULL + 6 { DETAIL_FULL } else { bottom.height };
        let [above, below] = split_rows(middle, [Length(upper), Fill(1)]);
        self.detail = above;
        if wide {
            self.leader = below;
            self.side = right;
        } else {
            self.side = below;
        }
    }

    fn pane_mut(&mut self, pane: Pane) -> &mut Rect {
        match pane {
            Pane::Nodes => &mut self.nodes,
            Pane::Log => &mut self.log,
            Pane::Events => &mut self.events,
            Pane::Charts => &mut self.charts,
        }
    }

    /// Returns the area inside a pane's frame.
    pub(crate) fn inner(&self, pane: Rect) -> Rect {
        if self.is_compact && [self.diagram, self.events].contains(&pane) { pane } else { inner(pane, self.boxed) }
    }

    /// Returns the part of the diagram in which the cards are placed.
    pub(crate) fn cards(&self) -> Rect {
        let inner = self.inner(self.diagram);
        if self.is_tour_tight { inner } else { placement::node_area(inner) }
    }

    /// Returns how many nodes fit in the table.
    pub(crate) fn node_rows(&self) -> u16 {
        self.inner(self.nodes).height.saturating_sub(1)
    }

    pub(crate) fn event_rows(&self) -> u16 {
        self.inner(self.events).height
    }

    /// Returns the width of the node labels in the log pane, or 0 if the adjacent table shows them.
    pub(crate) fn log_label_width(&self, state: &State) -> u16 {
        if self.is_joined { 0 } else { name_width(state) + 4 }
    }

    /// Returns the width available for log cells.
    pub(crate) fn log_cells_width(&self, state: &State) -> u16 {
        // Reserve one column after the last cell for the overflow marker.
        self.inner(self.log).width.saturating_sub(self.log_label_width(state) + 1)
    }
}

/// Returns the area inside a pane's frame.
pub(crate) const fn inner(pane: Rect, boxed: bool) -> Rect {
    let side = if boxed { 1 } else { 0 };
    Rect {
        x: pane.x + side,
        y: pane.y + 1,
        width: pane.width.saturating_sub(2 * side),
        height: pane.height.saturating_sub(1 + side),
    }
}

/// Returns the width of the longest node name.
pub(crate) fn name_width(state: &State) -> u16 {
    let width = |node: &NodeView| match &node.label {
        Some(label) => (crate::util::text::width(&label.name) as u16).min(state.display.width() / 4),
        None => digits(node.id.0) + 1,
    };
    state.view.nodes.iter().map(width).max().unwrap_or(2)
}

/// Returns the last index of the longest log, or 0 if all logs are empty.
pub(crate) fn log_end(state: &State) -> u64 {
    let view = &state.view;
    let leader = view
        .leader()
        .filter(|leader| !leader.is_stale())
        .and_then(|leader| Some((leader.id, leader.term, leader.last?)));
    // Ignore the leader's followers. If a follower's log looks longer than the leader's, its report
    // is merely newer.
    let follows = |node: &&NodeView| {
        leader.is_some_and(|(id, term, _)| node.id != id && node.leader == Some(id) && node.term == term)
    };
    let others = view.nodes.iter().filter(|node| !follows(node)).filter_map(|node| node.last);
    others.map(|last| last.index.0).max().unwrap_or(0)
}

/// Returns how many decimal digits a number has.
pub(crate) fn digits(number: u64) -> u16 {
    number.checked_ilog10().map_or(1, |log| log as u16 + 1)
}

/// Splits `area` from top to bottom.
pub(crate) fn split_rows<const N: usize>(area: Rect, heights: [Constraint; N]) -> [Rect; N] {
    // ratatui caches layouts by area. Pass only the height, so that one cached layout serves every
    // width and position.
    let rows: [Rect; N] = Layout::vertical(heights).areas(Rect::new(0, 0, 1, area.height));
    rows.map(|row| Rect { y: area.y + row.y, height: row.height, ..area })
}

/// Splits `area` from left to right.
pub(crate) fn split_columns<const N: usize>(area: Rect, widths: [Constraint; N]) -> [Rect; N] {
    let columns: [Rect; N] = Layout::horizontal(widths).areas(Rect::new(0, 0, area.width, 1));
    columns.map(|column| Rect { x: area.x + column.x, width: column.width, ..area })
}

/// Returns a rectangle of at most the given size, centered in `area`.
pub(crate) fn centered(area: Rect, columns: u16, rows: u16) -> Rect {
    let (width, height) = (columns.min(area.width), rows.min(area.height));
    Rect { x: area.x + (area.width - width) / 2, y: area.y + (area.height - height) / 2, width, height }
}
