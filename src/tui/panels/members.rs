//! The members editor, which drafts a membership change and shows the majorities before and after
//! it.
//!
//! A draft translates to a single command. The cluster is unchanged until that command runs.

use std::collections::BTreeMap;

use ratatui::buffer::Buffer;
use ratatui::layout::Constraint::{Fill, Length};
use ratatui::layout::Rect;
use ratatui::style::Style;
use ratatui::widgets::Widget;

use super::nodes;
use super::prompt::{self, PromptKind};
use crate::diagnosis;
use crate::model::{ClusterView, Hosting, MemberOperation, MemberPlan, Operation};
use crate::raft::{ChangeRefusal, Configuration, NodeId};
use crate::tui::action::MembersAction;
use crate::tui::command;
use crate::tui::effect::Effect;
use crate::tui::elements::Tone;
use crate::tui::event::{Key, KeyCode};
use crate::tui::layout::{self, popup, split_rows};
use crate::tui::state::{InputMode, State};
use crate::tui::theme::{Slot, Theme};
use crate::tui::update::{request_typed, toast};
use crate::tui::widgets::context::DrawContext;
use crate::tui::widgets::frame::draw_popup;
use crate::tui::widgets::text::{Span, spacer, span, width};
use crate::tui::widgets::writer::LineWriter;
use crate::tui::widgets::{TableColumn, TableRow, TableView};
use crate::util::text::safe;

/// The width of the status column.
const STATUS_WIDTH: u16 = 11;
/// The number of rows below the table, for the voter sets, removed ids, forecast and command.
const SUMMARY_HEIGHT: u16 = 8;
/// The maximum number of removed nodes that the editor lists. It shows those with the highest ids.
const MAX_REMOVED: u64 = 8;

/// A node's membership status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberStatus {
    Voter,
    /// The node replicates the log but does not vote.
    Learner,
    /// The node has not joined yet, or was removed.
    Out,
}

impl MemberStatus {
    /// Returns the status of `node`. In a joint configuration, this is the status before the
    /// change.
    pub(crate) fn of(node: NodeId, members: &Configuration) -> Self {
        let voters = if members.is_joint() { members.outgoing() } else { members.voters() };
        if voters.contains(&node) {
            Self::Voter
        } else if members.is_member(node) {
            Self::Learner
        } else {
            Self::Out
        }
    }
}

/// A row of the members editor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct MemberRow {
    pub node: NodeId,
    /// The node's current status.
    pub current: MemberStatus,
    /// The node's status after the change.
    pub planned: MemberStatus,
}

/// A draft of a membership change. It stores only the user's edits, so it stays valid if the
/// cluster's members change in the meantime.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MembersDraft {
    /// The requested status of each edited or new node.
    pub edits: BTreeMap<NodeId, MemberStatus>,
    /// The index of the selected node.
    pub cursor: usize,
    /// The reason why the draft could not be applied.
    pub error: Option<String>,
}

impl MembersDraft {
    /// Returns one row for each member, and for each node that the draft adds, ordered by id.
    pub(crate) fn rows(&self, view: &ClusterView) -> Vec<MemberRow> {
        let members = &view.members;
        let mut nodes = members.members();
        nodes.extend(self.edits.keys().copied().filter(|node| !members.is_member(*node) && *node >= members.next_id()));
        let row = |node| {
            let now = MemberStatus::of(node, members);
            let planned = if members.is_joint() { MemberStatus::of(node, &members.after_joint()) } else { now };
            MemberRow { node, current: now, planned: self.edits.get(&node).copied().unwrap_or(planned) }
        };
        nodes.into_iter().map(row).collect()
    }

    /// Requests a status for a node, or drops the edit if the node already has that status.
    fn set_status(&mut self, row: MemberRow, planned: MemberStatus) {
        if row.current == planned {
            self.edits.remove(&row.node);
        } else {
            self.edits.insert(row.node, planned);
        }
    }

    /// Adds a new voter to the draft and returns its id. A draft can add only one node.
    pub(crate) fn add(&mut self, view: &ClusterView) -> NodeId {
        let new = view.members.next_id();
        self.edits.entry(new).or_insert(MemberStatus::Voter);
        new
    }

    /// Returns the operation that applies the draft, or `None` if nothing changes. Fails if no
    /// single operation can apply the draft.
    pub(crate) fn operation(&self, view: &ClusterView) -> Result<Option<MemberOperation>, String> {
        if view.members.is_joint() {
            return if self.edits.is_empty() { Ok(None) } else { Err(ChangeRefusal::UnderWay.to_string()) };
        }
        let rows = self.rows(view);
        let changed: Vec<_> = rows.iter().filter(|row| row.current != row.planned).collect();
        let one = |row: &MemberRow| {
            let node = row.node;
            match (row.current, row.planned) {
                (MemberStatus::Out, planned) => {
                    MemberOperation::Add { node, address: None, learner: planned == MemberStatus::Learner }
                }
                (_, MemberStatus::Voter) => MemberOperation::Promote(node),
                (_, MemberStatus::Learner) => MemberOperation::Demote(node),
                (_, MemberStatus::Out) => MemberOperation::Remove(node),
            }
        };
        match changed[..] {
            [] => Ok(None),
            [row] => Ok(Some(one(row))),
            [
                MemberRow { node: old, current: MemberStatus::Voter, planned: MemberStatus::Out },
                MemberRow { node: new, current: MemberStatus::Out, planned: MemberStatus::Voter },
            ] => Ok(Some(MemberOperation::Replace { old: *old, new: *new, address: None })),
            _ => Err("make one change or replace one voter at a time: press c to start over".to_owned()),
        }
    }
}

/// Opens the editor at the selected node.
pub(crate) fn open(state: &mut State) {
    let rows = MembersDraft::default().rows(&state.view);
    let cursor = rows.iter().position(|row| row.node == state.panels.nodes.selected()).unwrap_or(0);
    state.mode = InputMode::Members(MembersDraft { cursor, ..MembersDraft::default() });
}

pub(crate) fn handle_action(state: &mut State, action: MembersAction, key: Key) -> Vec<Effect> {
    let InputMode::Members(draft) = &mut state.mode else { return Vec::new() };
    let rows = draft.rows(&state.view);
    let last = rows.len().saturating_sub(1);
    draft.cursor = draft.cursor.min(last);
    draft.error = None;
    let picked = rows.get(draft.cursor).copied();
    match (action, picked) {
        (MembersAction::Up, _) => draft.cursor = draft.cursor.saturating_sub(1),
        (MembersAction::Down, _) => draft.cursor = if draft.cursor == last { 0 } else { draft.cursor + 1 },
        (MembersAction::Digit, _) => {
            let digit = if let KeyCode::Char(c) = key.code { c.to_digit(10) } else { None };
            match rows.iter().position(|row| Some(row.node.0) == digit.map(u64::from)) {
                Some(index) => draft.cursor = index,
                None => toast(state, Tone::Warn, format!("there is no n{key}")),
            }
        }
        (MembersAction::Voter, Some(row)) => draft.set_status(row, MemberStatus::Voter),
        (MembersAction::Learner, Some(row)) => draft.set_status(row, MemberStatus::Learner),
        (MembersAction::Remove, Some(row)) => draft.set_status(row, MemberStatus::Out),
        (MembersAction::Add, _) => {
            let new = draft.add(&state.view);
            draft.cursor = draft.rows(&state.view).iter().position(|row| row.node == new).unwrap_or(0);
        }
        (MembersAction::Replace, Some(row)) => {
            draft.set_status(row, MemberStatus::Out);
            draft.add(&state.view);
        }
        (MembersAction::Clear, _) => draft.edits.clear(),
        (MembersAction::Cancel, _) => state.mode = InputMode::Browse,
        (MembersAction::Write, _) => {
            let line = draft.operation(&state.view).ok().flatten();
            edit_as_command(state, line.as_ref());
        }
        (MembersAction::Apply, _) => return apply(state),
        (MembersAction::Voter | MembersAction::Learner | MembersAction::Remove | MembersAction::Replace, None) => {}
    }
    Vec::new()
}

/// Opens the command prompt with the command that is equivalent to the draft.
fn edit_as_command(state: &mut State, operation: Option<&MemberOperation>) {
    let line = match operation {
        Some(operation) => command::line(state.session.grammar(), &Operation::Members(operation.clone())) + " ",
        None => "member ".to_owned(),
    };
    prompt::open_with(state, PromptKind::Command, line);
}

fn apply(state: &mut State) -> Vec<Effect> {
    let InputMode::Members(draft) = &mut state.mode else { return Vec::new() };
    let operation = match draft.operation(&state.view) {
        Ok(Some(operation)) => operation,
        Ok(None) => {
            draft.error = Some("nothing would change: a adds a node, x removes one, r replaces one".to_owned());
            return Vec::new();
        }
        Err(reason) => {
            draft.error = Some(reason);
            return Vec::new();
        }
    };
    if let Err(refused) = MemberPlan::of(&state.view, &operation) {
        draft.error = Some(safe(&refused.message));
        return Vec::new();
    }
    let is_new = matches!(operation, MemberOperation::Add { .. } | MemberOperation::Replace { .. });
    if is_new && state.view.session.hosting == Hosting::Attached {
        edit_as_command(state, Some(&operation));
        toast(state, Tone::Info, "add the new node's peer address: HOST:PORT".to_owned());
        return Vec::new();
    }
    state.mode = InputMode::Browse;
    request_typed(state, Operation::Members(operation))
}

pub(crate) fn draw(state: &State, draft: &MembersDraft, theme: &Theme, area: Rect, buf: &mut Buffer) {
    let context = DrawContext::new(state, theme);
    let nodes = draft.rows(context.view);
    let count = u16::try_from(nodes.len()).unwrap_or(u16::MAX);
    let place = popup(state, area, 84, count.saturating_add(SUMMARY_HEIGHT + 3));
    let muted = theme.style(Slot::Muted);
    let note = [span("a draft: nothing changes until Enter", muted)];
    let inner = draw_popup(state, theme, "Members", &note, place, buf);

    let heading = theme.style(Slot::Heading);
    let label = 2 + layout::name_width(state) + 1 + 17;
    let titles = vec![
        span("  node", heading),
        spacer(label + 1 - width("  node")),
        span("now", heading),
        spacer(STATUS_WIDTH - width("now")),
        span("then", heading),
    ];
    let header = TableRow { cells: Vec::new(), rest: titles };
    let mut columns = nodes::label_columns(state, 17);
    columns.push(TableColumn::left(1, STATUS_WIDTH));
    let visible = inner.height.saturating_sub(SUMMARY_HEIGHT + 1).max(1).min(count);
    let cursor = draft.cursor.min(nodes.len().saturating_sub(1));
    let [table_area, _, below] = split_rows(inner, [Length(visible + 1), Length(1), Fill(1)]);
    let rows = nodes.iter().enumerate().map(|(index, row)| table_row(&context, *row, index == cursor)).collect();
    TableView { state, theme, columns, header, rows, selected: Some(cursor) }.render(table_area, buf);
    draw_summary(&context, draft, below, buf);
}

fn table_row(context: &DrawContext<'_>, row: MemberRow, is_selected: bool) -> TableRow {
    let theme = context.theme;
    let role = context.view.node(row.node).map(|node| context.role(node, false));
    let (role, style) = role.unwrap_or_else(|| (String::from("+ new"), theme.style(Slot::Info)));
    let mut cells = nodes::label_cells(context, row.node, span(role, style), is_selected);
    let current = match row.current {
        MemberStatus::Voter => span("voter", theme.style(Slot::Text)),
        MemberStatus::Learner => span("learner", theme.style(Slot::Text)),
        MemberStatus::Out => span(context.glyphs.unknown, theme.style(Slot::Muted)),
    };
    cells.push(vec![current]);
    let planned = match row.planned {
        _ if row.current == row.planned => span(context.glyphs.dot, theme.style(Slot::EntryMissing)),
        MemberStatus::Voter => span("VOTER", theme.style(Slot::Ok)),
        MemberStatus::Learner => span("LEARNER", theme.style(Slot::Info)),
        MemberStatus::Out => span("REMOVED", theme.style(Slot::Bad)),
    };
    TableRow { cells, rest: vec![planned] }
}

/// Draws the majorities before and after the change, the forecast, and the equivalent command.
fn draw_summary(context: &DrawContext<'_>, draft: &MembersDraft, area: Rect, buf: &mut Buffer) {
    let theme = context.theme;
    let state = context.state;
    let members = &context.view.members;
    let muted = theme.style(Slot::Muted);
    let operation = draft.operation(context.view);
    let plan = operation.clone().ok().flatten().map(|operation| MemberPlan::of(context.view, &operation));
    let after = plan.as_ref().and_then(|plan| plan.as_ref().ok());
    let sets: Vec<(&str, &[NodeId], Option<NodeId>)> = if members.is_joint() {
        vec![("before", members.outgoing(), None), ("after", members.voters(), None)]
    } else {
        let planned = after.map(|plan| ("then", plan.after.voters(), plan.added));
        std::iter::once(("now", members.voters(), None)).chain(planned).collect()
    };
    for (y, (word, voters, new)) in (0..).zip(sets) {
        let line = voters_line(context, word, voters, new);
        LineWriter::new(buf, area, y, state).skip(2).spans(&line);
    }
    if let Some(gone) = removed_line(context) {
        LineWriter::new(buf, area, 2, state).skip(2).spans(&gone);
    }
    let (text, style) = match (&draft.error, &operation, &plan) {
        (Some(error), ..) => (error.clone(), theme.style(Slot::Error)),
        (None, Err(reason), _) => (reason.clone(), theme.style(Slot::Error)),
        (None, _, Some(Err(refused))) => (safe(&refused.message), theme.style(Slot::Bad)),
        (None, Ok(Some(operation)), Some(Ok(plan))) => {
            let forecast = diagnosis::forecast(context.view, &Operation::Members(operation.clone()));
            let course = forecast.map(|forecast| format!("; {}", safe(&diagnosis::brief_forecast(&forecast))));
            let margin =
                diagnosis::quorum_margin(&diagnosis::as_running(context.view), plan.after.voters(), plan.added);
            let are_all_usable = margin.is_some_and(|margin| margin.available == plan.after.voters().len());
            let tolerance = if are_all_usable { plan.tolerance() } else { String::from("not all voters are usable") };
            (tolerance + &course.unwrap_or_default(), theme.style(Slot::Text))
        }
        (None, Ok(_), _) if members.is_joint() => {
            ("both majorities are needed until the voter change completes".to_owned(), theme.style(Slot::Warn))
        }
        (None, Ok(_), _) => ("a adds a node, x removes one, r replaces one".to_owned(), muted),
    };
    LineWriter::new(buf, area, 4, state).skip(2).write(&text, style);
    if let Ok(Some(operation)) = operation {
        let line = command::line(state.session.grammar(), &Operation::Members(operation));
        LineWriter::new(buf, area, 5, state).skip(2).write(&format!("$ {line}"), theme.style(Slot::Input));
    }
}

/// Formats a voter set with the number of available voters and the size of its majority.
fn voters_line(context: &DrawContext<'_>, word: &'static str, voters: &[NodeId], new: Option<NodeId>) -> Vec<Span> {
    let theme = context.theme;
    let margin = diagnosis::quorum_margin(&diagnosis::as_running(context.view), voters, new);
    let majority = voters.len() / 2 + 1;
    let names: Vec<_> = voters.iter().map(ToString::to_string).collect();
    let (has, slot) = match margin.map(|margin| margin.available) {
        Some(count) if count >= majority => (format!("QUORUM {count} usable"), Slot::Ok),
        Some(count) => (format!("no quorum {count} usable"), Slot::Bad),
        None => (String::from("state unknown"), Slot::Unknown),
    };
    let may_fail = match margin.and_then(|margin| margin.spare) {
        None if slot == Slot::Bad => String::from("  writes stop"),
        None => String::new(),
        Some(0) => String::from("  no more may fail"),
        Some(spare) => format!("  {spare} more may fail"),
    };
    let muted: Style = theme.style(Slot::Muted);
    vec![
        span(format!("{word:<8}"), muted),
        span(format!("{:<24}", names.join(" ")), theme.style(Slot::Text)),
        span(format!(" {has}, needs {majority}"), theme.style(slot)),
        span(may_fail, muted),
    ]
}

/// Returns the line that lists removed nodes, whose ids are never reused.
fn removed_line(context: &DrawContext<'_>) -> Option<Vec<Span>> {
    let members = &context.view.members;
    let ids = (1..members.next_id().0).rev().map(NodeId).filter(|node| members.has_removed(*node));
    let mut gone: Vec<_> = ids.take(MAX_REMOVED as usize).map(|node| node.to_string()).collect();
    gone.reverse();
    let muted = context.theme.style(Slot::Muted);
    let names = span(format!("{:<24}", gone.join(" ")), context.theme.style(Slot::Down));
    (!gone.is_empty()).then(|| vec![span("removed ", muted), names, span(" permanently: ids are retired", muted)])
}
