//! The partition editor, which assigns nodes to groups and shows which groups keep a majority.
//!
//! The cluster is unchanged until the draft is applied.

use ratatui::buffer::Buffer;
use ratatui::layout::Constraint::{Fill, Length};
use ratatui::layout::{Position, Rect};
use ratatui::widgets::Widget;

use super::nodes;
use crate::diagnosis;
use crate::model::{ClusterView, ElectionRules, ExpectedWrites, Hosting, NodeView, Operation};
use crate::raft::NodeId;
use crate::tui::action::PartitionAction;
use crate::tui::command;
use crate::tui::effect::Effect;
use crate::tui::elements::Tone;
use crate::tui::event::{Key, KeyCode, Mouse, MouseAction};
use crate::tui::layout::{self, split_rows};
use crate::tui::state::{InputMode, State};
use crate::tui::theme::{Slot, Theme};
use crate::tui::update::{request_typed, toast, two_leaders};
use crate::tui::widgets::context::DrawContext;
use crate::tui::widgets::frame::draw_popup;
use crate::tui::widgets::text::{spacer, span, width};
use crate::tui::widgets::writer::LineWriter;
use crate::tui::widgets::{TableColumn, TableRow, TableView};
use crate::util::text::safe;

/// The number of groups, which are named a to f.
pub(crate) const GROUPS: usize = 6;

/// The number of groups that the editor shows until a later one is used.
const USUAL_GROUPS: usize = 3;

const LETTERS: [&str; GROUPS] = ["A", "B", "C", "D", "E", "F"];

/// The side of a partition to which a node is assigned.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Side {
    /// The group with this zero-based index.
    Group(usize),
    /// Cut off from all other nodes.
    Alone,
}

/// A predefined partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Preset {
    /// The leader is in the smaller group, and loses its majority.
    LeaderInMinority,
    /// The leader is in the larger group, and keeps its majority.
    LeaderInMajority,
    /// The leader is cut off from all other nodes.
    LeaderAlone,
    /// Three groups of nearly equal size.
    ThreeWay,
}

impl Preset {
    /// All presets, in the order in which the editor cycles through them.
    pub(crate) const ALL: [Self; 4] =
        [Self::LeaderInMinority, Self::LeaderInMajority, Self::LeaderAlone, Self::ThreeWay];

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::LeaderInMinority => "leader in the minority",
            Self::LeaderInMajority => "leader in the majority",
            Self::LeaderAlone => "leader alone",
            Self::ThreeWay => "three groups",
        }
    }
}

/// The voting strength of one side of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Strength {
    pub members: usize,
    /// The number of members that are running and not quarantined.
    pub available: usize,
    /// The size of a majority of the whole cluster.
    pub quorum: usize,
    /// Whether the group contains the current leader.
    pub leads: bool,
}

impl Strength {
    /// Returns whether the group can elect a leader and commit.
    const fn has_quorum(self) -> bool {
        self.available >= self.quorum
    }
}

/// A partition that is being edited.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionDraft {
    /// Each member and its side, sorted by id.
    pub assignments: Vec<(NodeId, Side)>,
    /// The index of the selected node.
    pub cursor: usize,
    /// The index of the member that the mouse is dragging.
    pub dragged: Option<usize>,
    /// The most recently applied preset.
    pub preset: Option<Preset>,
    /// The reason why the draft could not be applied.
    pub error: Option<&'static str>,
}

impl PartitionDraft {
    /// Creates a draft of the current partition. Nodes that are connected, even indirectly, share a
    /// group.
    pub(crate) fn from_view(view: &ClusterView) -> Self {
        let ids: Vec<NodeId> = view.nodes.iter().map(|node| node.id).collect();
        let cut = |from, to| view.is_cut_by_rule(from, to);
        let mut group: Vec<Option<usize>> = vec![None; ids.len()];
        let mut groups = 0;
        for start in 0..ids.len() {
            if group[start].is_some() {
                continue;
            }
            let mut open = vec![start];
            while let Some(at) = open.pop() {
                if group[at].is_some() {
                    continue;
                }
                group[at] = Some(groups);
                open.extend((0..ids.len()).filter(|&to| group[to].is_none() && !cut(ids[at], ids[to])));
            }
            groups += 1;
        }
        let side = |group: Option<usize>| group.filter(|&group| group < GROUPS).map_or(Side::Alone, Side::Group);
        let assignments = ids.into_iter().zip(group.into_iter().map(side)).collect();
        Self { assignments, cursor: 0, dragged: None, preset: None, error: None }
    }

    /// Puts all nodes into one group.
    pub(crate) fn clear(&mut self) {
        for (_, side) in &mut self.assignments {
            *side = Side::Group(0);
        }
        self.preset = None;
    }

    /// Applies the next preset in the cycle.
    fn next_preset(&mut self, view: &ClusterView) {
        let next =
            self.preset.and_then(|preset| Preset::ALL.iter().position(|one| *one == preset)).map_or(0, |at| at + 1);
        let preset = Preset::ALL[next % Preset::ALL.len()];
        let leader = view.leader().map(|leader| leader.id).or_else(|| self.assignments.first().map(|(id, _)| *id));
        let minority = self.minority(view, leader, preset == Preset::LeaderInMinority);
        let count = self.assignments.len();
        for (at, (id, side)) in self.assignments.iter_mut().enumerate() {
            *side = Side::Group(match preset {
                Preset::LeaderInMinority | Preset::LeaderInMajority => usize::from(!minority.contains(id)),
                Preset::LeaderAlone => usize::from(Some(*id) != leader),
                Preset::ThreeWay => at * 3 / count.max(1),
            });
        }
        self.preset = Some(preset);
    }

    /// Returns the largest side that leaves the other one a majority of running voters.
    fn minority(&self, view: &ClusterView, leader: Option<NodeId>, has_leader: bool) -> Vec<NodeId> {
        // Go round the diagram from the leader, so that a single line can separate the groups.
        let mut others: Vec<_> = self.assignments.iter().map(|(id, _)| *id).collect();
        let leader_at = others.iter().position(|id| Some(*id) == leader).unwrap_or(0);
        others.rotate_left(leader_at);
        others.retain(|id| Some(*id) != leader);
        others.reverse();

        let is_running = |id: NodeId| view.node(id).is_some_and(NodeView::is_running);
        let mut minority: Vec<_> = others.iter().copied().filter(|id| !is_running(*id)).collect();
        if has_leader {
            minority.extend(leader);
        }
        for id in others {
            let stays = |voter: NodeId| voter != id && !minority.contains(&voter);
            if is_running(id) && view.members.is_voter(id) && view.members.is_majority(stays) {
                minority.push(id);
            }
        }
        minority
    }

    /// Members of a side, by id.
    pub(crate) fn members(&self, wanted: Side) -> Vec<NodeId> {
        self.assignments.iter().filter(|(_, side)| *side == wanted).map(|(id, _)| *id).collect()
    }

    /// Returns the non-empty sides and their members. Each isolated node is a side of its own.
    pub(crate) fn sides(&self) -> Vec<(Side, Vec<NodeId>)> {
        let groups = (0..GROUPS).map(Side::Group).map(|side| (side, self.members(side)));
        let alone = self.members(Side::Alone).into_iter().map(|id| (Side::Alone, vec![id]));
        groups.filter(|(_, members)| !members.is_empty()).chain(alone).collect()
    }

    /// Returns the non-empty groups for a partition operation. Nodes in no group are isolated.
    pub(crate) fn groups(&self) -> Vec<Vec<NodeId>> {
        (0..GROUPS).map(|group| self.members(Side::Group(group))).filter(|members| !members.is_empty()).collect()
    }

    /// Returns the number of groups that have a column in the editor.
    fn shown_groups(&self) -> usize {
        let last = (0..GROUPS).rfind(|group| !self.members(Side::Group(*group)).is_empty());
        last.map_or(0, |group| group + 1).max(USUAL_GROUPS)
    }

    /// Returns whether Enter would apply the first preset, because nothing is cut or drafted yet.
    fn offers_preset(&self, view: &ClusterView) -> bool {
        !self.cuts()
            && self.assignments.len() > 1
            && view.session.hosting != Hosting::Attached
            && !Self::from_view(view).cuts()
    }

    /// Returns whether the draft cuts any link.
    pub(crate) fn cuts(&self) -> bool {
        let first = self.assignments.first().map(|(_, side)| *side);
        self.assignments
            .iter()
            .any(|(_, side)| (*side == Side::Alone && self.assignments.len() > 1) || Some(*side) != first)
    }

    /// Returns the draft that Enter would apply.
    pub(crate) fn effective(&self, view: &ClusterView) -> Self {
        let mut draft = self.clone();
        if self.offers_preset(view) {
            draft.next_preset(view);
        }
        draft
    }

    /// Returns the leader, if the draft takes its majority away.
    fn stranded_leader(&self, view: &ClusterView) -> Option<NodeId> {
        let leader = view.leader()?.id;
        let (_, side) = self.sides().into_iter().find(|(_, members)| members.contains(&leader))?;
        (!Self::strength(&side, view).has_quorum()).then_some(leader)
    }

    /// Returns the voting strength of `members` when cut off from the other nodes.
    fn strength(members: &[NodeId], view: &ClusterView) -> Strength {
        let available = |id: &&NodeId| {
            view.members.is_voter(**id)
                && view.node(**id).is_some_and(|node| node.is_running() && !node.is_quarantined())
        };
        Strength {
            members: members.len(),
            available: members.iter().filter(available).count(),
            quorum: view.quorum(),
            leads: view.leader().is_some_and(|leader| members.contains(&leader.id)),
        }
    }
}

/// The geometry of the partition editor, shared by drawing and mouse handling.
#[derive(Clone, Copy, Debug)]
pub(crate) struct EditorLayout {
    /// The editor's area, including its frame.
    pub area: Rect,
    /// The width of a node's selection marker, name and role.
    pub label: u16,
    /// The index of the first visible node.
    pub first: usize,
    pub rows: usize,
    groups: usize,
}

impl EditorLayout {
    /// The width of a group's column.
    pub(crate) const GROUP: u16 = 4;

    /// Lays out the editor within `body`.
    pub(crate) fn new(state: &State, draft: &PartitionDraft, body: Rect) -> Self {
        let names = layout::name_width(state);
        let count = u16::try_from(draft.assignments.len()).unwrap_or(u16::MAX);
        let below = u16::try_from(draft.sides().len()).unwrap_or(0) + 4;
        // Leave room for three groups, so that the rows do not move under the mouse. Further groups
        // extend the editor downward if they can.
        let usual = layout::popup(state, body, 84, count.saturating_add(10));
        let area = Rect { height: count.saturating_add(below + 3).max(usual.height), ..usual }.clamp(body);
        let rows = usize::from(area.height.saturating_sub(below + 3).max(1)).min(draft.assignments.len());
        let first = (draft.cursor + 1).saturating_sub(rows.max(1));
        Self { area, label: 2 + names + 1 + 15, first, rows, groups: draft.shown_groups() }
    }

    /// Returns the index of the node at a screen position.
    pub(crate) fn node_at(&self, x: u16, y: u16) -> Option<usize> {
        let row = usize::from(y.checked_sub(self.area.y + 2)?);
        (self.area.contains(Position { x, y }) && row < self.rows).then_some(self.first + row)
    }

    /// Returns the side whose column contains `x`.
    fn side_at(&self, x: u16) -> Option<Side> {
        match usize::from(x.checked_sub(self.area.x + 1 + self.label)? / Self::GROUP) {
            group if group < self.groups => Some(Side::Group(group)),
            column => (column < self.groups + 2).then_some(Side::Alone),
        }
    }
}

/// Opens the editor with the cluster's current partition.
pub(crate) fn open(state: &mut State) {
    state.mode = InputMode::Partition(PartitionDraft::from_view(&state.view));
}

pub(crate) fn handle_action(state: &mut State, action: PartitionAction, key: Key) -> Vec<Effect> {
    let InputMode::Partition(draft) = &mut state.mode else { return Vec::new() };
    let last = draft.assignments.len().saturating_sub(1);
    draft.error = None;
    match action {
        PartitionAction::Up => draft.cursor = draft.cursor.saturating_sub(1),
        PartitionAction::Down => draft.cursor = if draft.cursor >= last { 0 } else { draft.cursor + 1 },
        PartitionAction::Left => shift(draft, false),
        PartitionAction::Right => shift(draft, true),
        PartitionAction::Digit => {
            if let KeyCode::Char(c) = key.code
                && let Some(digit) = c.to_digit(10)
            {
                let index = draft.assignments.iter().position(|(id, _)| id.0 == u64::from(digit));
                match index {
                    Some(index) => draft.cursor = index,
                    None => toast(state, Tone::Warn, format!("there is no n{digit}")),
                }
            }
        }
        PartitionAction::Group => {
            if let KeyCode::Char(c) = key.code
                && let Some(group) = "abcdef".find(c)
            {
                assign(draft, Side::Group(group));
            }
        }
        PartitionAction::Alone => assign(draft, Side::Alone),
        PartitionAction::Preset => draft.next_preset(&state.view),
        PartitionAction::PauseAtTwoLeaders => two_leaders::toggle(state),
        PartitionAction::Clear => draft.clear(),
        PartitionAction::Cancel => state.mode = InputMode::Browse,
        PartitionAction::Apply => {
            *draft = draft.effective(&state.view);
            if !draft.cuts() {
                draft.error = Some("all nodes are in one group: p picks a preset, b moves a node, Esc H heals");
                return Vec::new();
            }
            let groups = draft.groups();
            // The next write then goes to the old leader, also once there is a new one.
            if state.view.rules == Some(ElectionRules::Paper)
                && let Some(leader) = draft.stranded_leader(&state.view)
            {
                state.panels.nodes.select(leader);
            }
            state.mode = InputMode::Browse;
            return request_typed(state, Operation::Partition(groups));
        }
    }
    Vec::new()
}

/// Handles the mouse. A click picks a node, and dragging moves the node to the group under the
/// pointer.
pub(crate) fn on_mouse(state: &mut State, mouse: Mouse) -> Vec<Effect> {
    let InputMode::Partition(draft) = &state.mode else { return Vec::new() };
    let editor = EditorLayout::new(state, &draft.effective(&state.view), state.areas().body);
    let InputMode::Partition(draft) = &mut state.mode else { return Vec::new() };
    match mouse.action {
        MouseAction::Up => return handle_action(state, PartitionAction::Up, Key::plain(KeyCode::Other)),
        MouseAction::Down => return handle_action(state, PartitionAction::Down, Key::plain(KeyCode::Other)),
        MouseAction::RightClick => return Vec::new(),
        MouseAction::Click => draft.dragged = editor.node_at(mouse.column, mouse.row),
        MouseAction::Drag => {}
    }
    let Some(dragged) = draft.dragged else { return Vec::new() };
    draft.cursor = dragged;
    if let (Some(side), Some(place)) = (editor.side_at(mouse.column), draft.assignments.get_mut(dragged)) {
        place.1 = side;
        draft.preset = None;
        draft.error = None;
    }
    Vec::new()
}

/// Assigns the selected node to `side`, and selects the next node.
fn assign(draft: &mut PartitionDraft, side: Side) {
    let last = draft.assignments.len().saturating_sub(1);
    if let Some(at) = draft.assignments.get_mut(draft.cursor) {
        at.1 = side;
    }
    draft.preset = None;
    draft.cursor = if draft.cursor >= last { 0 } else { draft.cursor + 1 };
}

fn shift(draft: &mut PartitionDraft, right: bool) {
    draft.preset = None;
    if let Some((_, side)) = draft.assignments.get_mut(draft.cursor) {
        *side = match (*side, right) {
            (Side::Alone, true) | (Side::Group(0), false) => Side::Group(0),
            (Side::Alone, false) => Side::Group(GROUPS - 1),
            (Side::Group(group), true) if group + 1 >= GROUPS => Side::Alone,
            (Side::Group(group), true) => Side::Group(group + 1),
            (Side::Group(group), false) => Side::Group(group - 1),
        };
    }
}

pub(crate) fn draw(state: &State, draft: &PartitionDraft, theme: &Theme, area: Rect, buf: &mut Buffer) {
    let is_offered = draft.offers_preset(&state.view);
    let draft = &draft.effective(&state.view);
    let context = DrawContext::new(state, theme);
    let EditorLayout { area: place, label, rows: visible, groups, .. } = EditorLayout::new(state, draft, area);
    let muted = theme.style(Slot::Muted);
    let note = [span("a draft: nothing changes until Enter", muted)];
    let inner = draw_popup(state, theme, "Partition", &note, place, buf);

    let heading = theme.style(Slot::Heading);
    let mut titles = vec![span("  node", heading), spacer(label + 1 - width("  node"))];
    let mut columns = nodes::label_columns(state, 15);
    for (group, letter) in LETTERS.iter().enumerate().take(groups) {
        titles.extend([span(*letter, theme.style(Slot::group(group))), spacer(EditorLayout::GROUP - 1)]);
        columns.push(TableColumn::left(u16::from(group == 0), EditorLayout::GROUP));
    }
    titles.push(span("alone", heading));
    let header = TableRow { cells: Vec::new(), rest: titles };
    let rows = draft.assignments.iter().enumerate();
    let rows = rows.map(|(index, (id, side))| table_row(&context, *id, *side, groups, index == draft.cursor)).collect();
    let [table_area, _] = split_rows(inner, [Length(visible as u16 + 1), Fill(1)]);
    TableView { state, theme, columns, header, rows, selected: Some(draft.cursor) }.render(table_area, buf);

    let mut y = table_area.height + 1;
    for (side, members) in &draft.sides() {
        draw_side(&context, *side, members, inner, y, buf);
        y += 1;
    }
    if is_offered {
        let text = "Enter applies this split. b starts your own, and p goes through presets.";
        LineWriter::new(buf, inner, y, state).skip(2).write(text, theme.style(Slot::Info));
    }
    y += 1;
    let mut writer = LineWriter::new(buf, inner, y, state);
    if let Some(error) = draft.error {
        writer.skip(2).write(error, theme.style(Slot::Error));
    } else if !draft.cuts() {
        writer.skip(2).write("all nodes are connected", muted);
    } else {
        let forecast = diagnosis::forecast(&state.view, &Operation::Partition(draft.groups()));
        let stops = forecast.as_ref().is_some_and(|forecast| forecast.writes == ExpectedWrites::Stop);
        let expected = forecast.map_or_default(|forecast| safe(&diagnosis::brief_forecast(&forecast)));
        writer.skip(2).write(&expected, theme.style(if stops { Slot::Bad } else { Slot::Text }));
    }
    let mut writer = LineWriter::new(buf, inner, y + 1, state);
    writer.skip(2);
    if draft.cuts() {
        writer.write(
            &format!("$ {}", command::line(state.session.grammar(), &Operation::Partition(draft.groups()))),
            theme.style(Slot::Input),
        );
    }
    if let Some(preset) = draft.preset {
        writer.write(&format!("   preset: {}", preset.name()), muted);
    }
}

fn table_row(context: &DrawContext<'_>, id: NodeId, side: Side, groups: usize, is_selected: bool) -> TableRow {
    let theme = context.theme;
    let role = context.view.node(id).map(|node| context.role(node, false));
    let (role, style) = role.unwrap_or_else(|| (String::from("?"), theme.style(Slot::Unknown)));
    let side_cell = |column: Side, symbol: &'static str, slot: Slot| {
        let (symbol, slot) = if side == column { (symbol, slot) } else { (context.glyphs.dot, Slot::EntryMissing) };
        vec![span(symbol, theme.style(slot))]
    };
    let mut cells = nodes::label_cells(context, id, span(role, style), is_selected);
    cells.extend((0..groups).map(|group| side_cell(Side::Group(group), LETTERS[group], Slot::group(group))));
    TableRow { cells, rest: side_cell(Side::Alone, "0", Slot::Warn) }
}

fn draw_side(context: &DrawContext<'_>, side: Side, members: &[NodeId], inner: Rect, y: u16, buf: &mut Buffer) {
    let theme = context.theme;
    let strength = PartitionDraft::strength(members, context.view);
    let (name, style) = match side {
        Side::Group(group) => (LETTERS[group], theme.style(Slot::group(group))),
        Side::Alone => ("alone", theme.style(Slot::Warn)),
    };
    let (word, slot) = if strength.has_quorum() { ("majority", Slot::Ok) } else { ("no majority", Slot::Bad) };
    let then = match (strength.has_quorum(), strength.leads) {
        (true, true) => "keeps its leader, can commit",
        (true, false) => "elects a leader",
        (false, true) => "its leader cannot commit",
        (false, false) => "cannot elect or commit",
    };
    let names: Vec<String> = members.iter().map(ToString::to_string).collect();
    let mut writer = LineWriter::new(buf, inner, y, context.state);
    writer.skip(2).field(&[span(name, style)], 6);
    let columns = (inner.width / 4).clamp(10, 24);
    writer.field(&[span(names.join(" "), theme.style(Slot::Text))], columns).skip(1);

    writer.field(&[span(word, theme.style(slot))], 14).skip(1);
    writer.write(then, theme.style(Slot::Muted));
}
