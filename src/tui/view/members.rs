//! The editor of the members: what each node is and is to be, and what a majority is, now and then.
//! While voters change, it shows both majorities that the cluster needs.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::Style;

use super::nodes::Context;
use super::widgets::{Frame, Pen, Span, blank, middle, pane, span};
use crate::insight;
use crate::model::{MemberPlan, NodeView, Operation};
use crate::raft::NodeId;
use crate::tui::clean::clean;
use crate::tui::members::{MemberRow, MemberStatus, MembersDraft};
use crate::tui::state::State;
use crate::tui::theme::{Slot, Theme};
use crate::tui::{command, layout};

/// The width of the status column.
const SEAT: u16 = 11;
/// The number of rows below the table, for the voter sets, removed ids, forecast and command.
const BELOW: u16 = 8;
/// The maximum number of removed ids listed. The highest ids are shown.
const GONE_MAX: u64 = 8;

pub(super) fn draw(state: &State, draft: &MembersDraft, theme: &Theme, area: Rect, buf: &mut Buffer) {
    let context = Context::new(state, theme);
    let nodes = draft.rows(context.view);
    let count = u16::try_from(nodes.len()).unwrap_or(u16::MAX);
    let place = middle(area, 84, count.saturating_add(BELOW + 3));
    blank(theme, place, buf);
    let muted = theme.style(Slot::Muted);
    let note = [span("a draft: nothing changes until Enter", muted)];
    let frame = Frame { title: "Members", note: &note, focused: true, boxed: true };
    let inner = pane(state, theme, place, buf, &frame);

    let heading = theme.style(Slot::Heading);
    let label = 2 + layout::name_width(state) + 1 + 17;
    let mut pen = Pen::new(buf, inner, 0, state);
    pen.field(&[span("  node", heading)], label + 1, false);
    pen.field(&[span("now", heading)], SEAT, false).put("then", heading);
    let rows = usize::from(inner.height.saturating_sub(BELOW + 1).max(1)).min(nodes.len());
    let cursor = draft.cursor.min(nodes.len().saturating_sub(1));
    let first = cursor.saturating_sub(rows.saturating_sub(1));
    for (place, row) in nodes.iter().enumerate().skip(first).take(rows) {
        let y = u16::try_from(place - first + 1).unwrap_or(u16::MAX);
        let line = Rect { y: inner.y.saturating_add(y), height: 1, ..inner }.intersection(inner);
        draw_row(&context, *row, place == cursor, label, line, buf);
    }
    let y = u16::try_from(rows).unwrap_or(u16::MAX).saturating_add(2);
    let below = Rect { y: inner.y.saturating_add(y), height: inner.height.saturating_sub(y), ..inner };
    draw_meaning(&context, draft, below, buf);
}

fn draw_row(context: &Context<'_>, row: MemberRow, picked: bool, label: u16, line: Rect, buf: &mut Buffer) {
    let (theme, state) = (context.theme, context.state);
    if line.is_empty() {
        return;
    }
    if picked {
        buf.set_style(line, theme.style(Slot::Selection));
    }
    let role = context.view.node(row.node).map(|node| context.role(node, false));
    let (role, style) = role.unwrap_or_else(|| (String::from("+ new"), theme.style(Slot::Info)));
    let mut pen = Pen::new(buf, line, 0, state);
    let start = pen.column();
    pen.field(&[span(if picked { context.glyphs.mark } else { " " }, theme.style(Slot::Key))], 2, false);
    pen.field(&[span(row.node.to_string(), style)], layout::name_width(state), false).skip(1);
    pen.field(&[span(role, style)], 17, false).to(start + label + 1);
    let seat = |seat: MemberStatus| match seat {
        MemberStatus::Voter => span("voter", theme.style(Slot::Text)),
        MemberStatus::Learner => span("learner", theme.style(Slot::Text)),
        MemberStatus::Out => span(context.glyphs.unknown, theme.style(Slot::Muted)),
    };
    pen.field(&[seat(row.now)], SEAT, false);
    pen.spans(&[match row.then {
        _ if row.now == row.then => span(context.glyphs.dot, theme.style(Slot::EntryMissing)),
        MemberStatus::Voter => span("VOTER", theme.style(Slot::Ok)),
        MemberStatus::Learner => span("LEARNER", theme.style(Slot::Info)),
        MemberStatus::Out => span("REMOVED", theme.style(Slot::Bad)),
    }]);
}

/// Draws the majorities before and after the change, the forecast, and the equivalent command.
fn draw_meaning(context: &Context<'_>, draft: &MembersDraft, area: Rect, buf: &mut Buffer) {
    let (theme, state, members) = (context.theme, context.state, &context.view.members);
    let muted = theme.style(Slot::Muted);
    let operation = draft.operation(context.view);
    let plan = operation.clone().ok().flatten().map(|operation| MemberPlan::of(context.view, &operation));
    let after = plan.as_ref().and_then(|plan| plan.as_ref().ok());
    let sets: Vec<(&str, &[NodeId], Option<NodeId>)> = if members.is_joint() {
        vec![("before", members.outgoing(), None), ("after", members.voters(), None)]
    } else {
        let then = after.map(|plan| ("then", plan.after.voters(), plan.added));
        std::iter::once(("now", members.voters(), None)).chain(then).collect()
    };
    for (y, (word, voters, new)) in (0..).zip(sets) {
        let line = voters_line(context, word, voters, new);
        Pen::new(buf, area, y, state).skip(2).spans(&line);
    }
    if let Some(gone) = gone(context) {
        Pen::new(buf, area, 2, state).skip(2).spans(&gone);
    }
    let (text, style) = match (&draft.complaint, &operation, &plan) {
        (Some(complaint), ..) => (complaint.clone(), theme.style(Slot::Error)),
        (None, Err(why), _) => (why.clone(), theme.style(Slot::Error)),
        (None, _, Some(Err(refused))) => (clean(&refused.why), theme.style(Slot::Bad)),
        (None, Ok(Some(operation)), Some(Ok(plan))) => {
            let forecast = insight::forecast(context.view, &Operation::Members(operation.clone()));
            let course = forecast.map(|forecast| format!("; {}", clean(&insight::forecast_in_short(&forecast))));
            (plan.tolerance() + &course.unwrap_or_default(), theme.style(Slot::Text))
        }
        (None, Ok(_), _) if members.is_joint() => {
            ("both majorities are needed until the voter change completes".to_owned(), theme.style(Slot::Warn))
        }
        (None, Ok(_), _) => ("a adds a node, x removes one, r replaces one".to_owned(), muted),
    };
    Pen::new(buf, area, 4, state).skip(2).put(&text, style);
    if let Ok(Some(operation)) = operation {
        let line = command::line(state.grammar, &Operation::Members(operation));
        Pen::new(buf, area, 5, state).skip(2).put(&format!("$ {line}"), theme.style(Slot::Input));
    }
}

/// Formats a voter set with the number of running voters and the size of its majority.
fn voters_line(context: &Context<'_>, word: &'static str, voters: &[NodeId], new: Option<NodeId>) -> Vec<Span> {
    let theme = context.theme;
    let runs = |voter: &&NodeId| new == Some(**voter) || context.view.node(**voter).is_some_and(NodeView::is_running);
    let (up, majority) = (voters.iter().filter(runs).count(), voters.len() / 2 + 1);
    let names: Vec<_> = voters.iter().map(ToString::to_string).collect();
    let (has, slot): (_, Slot) = if up >= majority { ("QUORUM", Slot::Ok) } else { ("no quorum", Slot::Bad) };
    let spare = up.saturating_sub(majority);
    let may_fail = match (up >= majority, spare) {
        (false, _) => String::from("  writes stop"),
        (true, 0) => String::from("  no more may fail"),
        (true, spare) => format!("  {spare} more may fail"),
    };
    let muted: Style = theme.style(Slot::Muted);
    vec![
        span(format!("{word:<8}"), muted),
        span(format!("{:<24}", names.join(" ")), theme.style(Slot::Text)),
        span(format!(" {has} {up} up, needs {majority}"), theme.style(slot)),
        span(may_fail, muted),
    ]
}

/// Returns the line that lists removed nodes, whose ids are never reused.
fn gone(context: &Context<'_>) -> Option<Vec<Span>> {
    let members = &context.view.members;
    let ids = (1..members.next_id().0).rev().map(NodeId).filter(|node| members.has_removed(*node));
    let mut gone: Vec<_> = ids.take(GONE_MAX as usize).map(|node| node.to_string()).collect();
    gone.reverse();
    let muted = context.theme.style(Slot::Muted);
    let names = span(format!("{:<24}", gone.join(" ")), context.theme.style(Slot::Down));
    (!gone.is_empty()).then(|| vec![span("removed ", muted), names, span(" permanently: ids are retired", muted)])
}
