//! The partition editor: each node in the column of its group, and what each group could do by
//! itself.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;

use super::nodes::Context;
use super::widgets::{Frame, Pen, blank, pane, span};
use crate::insight;
use crate::model::{ExpectedWrites, Operation};
use crate::raft::NodeId;
use crate::tui::clean::clean;
use crate::tui::partition::{Draft, EditorLayout, GROUPS, Side};
use crate::tui::state::State;
use crate::tui::theme::{Slot, Theme};
use crate::tui::{command, layout};

const LETTERS: [&str; GROUPS] = ["A", "B", "C", "D", "E", "F"];

pub(super) fn draw(state: &State, draft: &Draft, theme: &Theme, area: Rect, buf: &mut Buffer) {
    let context = Context::new(state, theme);
    let EditorLayout { place, label, first, rows } = EditorLayout::new(draft, area, layout::name_width(state));
    blank(theme, place, buf);
    let muted = theme.style(Slot::Muted);
    let note = [span("a draft: nothing changes until Enter", muted)];
    let frame = Frame { title: "Partition", note: &note, focused: true, boxed: true };
    let inner = pane(state, theme, place, buf, &frame);

    let heading = theme.style(Slot::Heading);
    let mut pen = Pen::new(buf, inner, 0, state);
    pen.field(&[span("  node", heading)], label + 1, false);
    for (group, letter) in LETTERS.iter().enumerate() {
        pen.field(&[span(*letter, theme.style(Slot::group(group)))], EditorLayout::GROUP, false);
    }
    pen.put("alone", heading);

    for (row, (id, side)) in draft.places.iter().enumerate().skip(first).take(rows) {
        let y = u16::try_from(row - first + 1).unwrap_or(u16::MAX);
        draw_node(&context, *id, *side, row == draft.cursor, label, inner, y, buf);
    }
    let mut y = u16::try_from(rows).unwrap_or(u16::MAX).saturating_add(2);
    for (side, members) in &draft.sides() {
        draw_side(&context, *side, members, inner, y, buf);
        y += 1;
    }
    y += 1;
    let mut pen = Pen::new(buf, inner, y, state);
    if let Some(complaint) = draft.complaint {
        pen.skip(2).put(complaint, theme.style(Slot::Error));
    } else if !draft.cuts() {
        pen.skip(2).put("all nodes are connected", muted);
    } else {
        let forecast = insight::forecast(&state.view, &Operation::Partition(draft.groups()));
        let stops = forecast.as_ref().is_some_and(|forecast| forecast.writes == ExpectedWrites::Stop);
        let expected = forecast.map(|forecast| clean(&insight::forecast_in_short(&forecast))).unwrap_or_default();
        pen.skip(2).put(&expected, theme.style(if stops { Slot::Bad } else { Slot::Text }));
    }
    let mut pen = Pen::new(buf, inner, y + 1, state);
    pen.skip(2);
    if draft.cuts() {
        pen.put(
            &format!("$ {}", command::line(state.grammar, &Operation::Partition(draft.groups()))),
            theme.style(Slot::Input),
        );
    }
    if let Some(preset) = draft.preset {
        pen.put(&format!("   preset: {}", preset.name()), muted);
    }
}

#[expect(clippy::too_many_arguments, reason = "a row is drawn at one place, with all that the editor knows")]
fn draw_node(
    context: &Context<'_>,
    id: NodeId,
    side: Side,
    picked: bool,
    label: u16,
    inner: Rect,
    y: u16,
    buf: &mut Buffer,
) {
    let theme = context.theme;
    if picked && y < inner.height {
        buf.set_style(Rect { y: inner.y + y, height: 1, ..inner }.intersection(buf.area), theme.style(Slot::Selection));
    }
    let role = context.view.node(id).map(|node| context.role(node, false));
    let (role, style) = role.unwrap_or_else(|| (String::from("?"), theme.style(Slot::Unknown)));
    let mut pen = Pen::new(buf, inner, y, context.state);
    let start = pen.column();
    pen.field(&[span(if picked { context.glyphs.mark } else { " " }, theme.style(Slot::Key))], 2, false);
    pen.field(&[span(id.to_string(), style)], layout::name_width(context.state), false).skip(1);
    pen.field(&[span(role, style)], 15, false);
    pen.to(start + label + 1);
    for (group, letter) in LETTERS.iter().enumerate() {
        let here = side == Side::Group(group);
        let spans = if here {
            span(*letter, theme.style(Slot::group(group)))
        } else {
            span(context.glyphs.dot, theme.style(Slot::EntryMissing))
        };
        pen.field(&[spans], EditorLayout::GROUP, false);
    }
    let alone = if side == Side::Alone {
        span("0", theme.style(Slot::Warn))
    } else {
        span(context.glyphs.dot, theme.style(Slot::EntryMissing))
    };
    pen.spans(&[alone]);
}

fn draw_side(context: &Context<'_>, side: Side, members: &[NodeId], inner: Rect, y: u16, buf: &mut Buffer) {
    let theme = context.theme;
    let strength = Draft::strength(members, context.view);
    let (name, style) = match side {
        Side::Group(group) => (LETTERS[group], theme.style(Slot::group(group))),
        Side::Alone => ("alone", theme.style(Slot::Warn)),
    };
    let (word, slot) = if strength.has_quorum() { ("majority", Slot::Ok) } else { ("no majority", Slot::Bad) };
    let then = match (strength.has_quorum(), strength.leads) {
        (true, true) => "keeps its leader, can commit",
        (true, false) => "elects a leader",
        (false, true) => "its leader must step down",
        (false, false) => "cannot elect or commit",
    };
    let names: Vec<String> = members.iter().map(ToString::to_string).collect();
    let mut pen = Pen::new(buf, inner, y, context.state);
    pen.skip(2).field(&[span(name, style)], 6, false);
    let columns = (inner.width / 4).clamp(10, 24);
    pen.field(&[span(names.join(" "), theme.style(Slot::Text))], columns, false).skip(1);

    pen.field(&[span(word, theme.style(slot))], 14, false).skip(1);
    pen.put(then, theme.style(Slot::Muted));
}
