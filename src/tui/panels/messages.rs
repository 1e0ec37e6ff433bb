//! The Messages page, a sequence diagram with a column per node and a row per message, newest
//! first.

use crate::model::{Feature, SentMessage};
use crate::raft::NodeId;
use crate::tui::glyphs::Glyphs;
use crate::tui::state::State;
use crate::tui::theme::{Slot, Theme};
use crate::tui::widgets::text::{Span, span};
use crate::util::text::safe;

/// The widths of the time column and the description column.
const TIME_WIDTH: usize = 11;
const TEXT_WIDTH: usize = 26;
/// The minimum and maximum distance between two node columns.
const STEP: (usize, usize) = (4, 10);
/// The maximum number of messages listed.
const ROWS_MAX: usize = 400;

/// Renders one row of the sequence diagram. `ends` holds the sender, the receiver and whether the
/// message arrives.
fn row(nodes: usize, step: usize, ends: Option<(usize, usize, bool)>, glyphs: &Glyphs) -> String {
    let mut cells = vec![" "; (nodes.max(1) - 1) * step + 1];
    for place in (0..nodes).map(|node| node * step) {
        cells[place] = glyphs.vertical;
    }
    if let Some((from, to, arrives)) = ends {
        let (from, to) = (from * step, to * step);
        // The arrow of a lost message ends just before its receiver.
        let short = if arrives || from == to { 0 } else { 2 };
        let end = if from < to { to - short } else { to + short };
        cells[from.min(end)..=from.max(end)].fill(glyphs.horizontal);
        cells[from] = glyphs.dot;
        let head = if from < to { glyphs.after } else { glyphs.before };
        cells[end] = if arrives { head } else { glyphs.bad };
    }
    cells.concat()
}

fn describe(message: &SentMessage) -> String {
    let index = message.index.map_or_else(String::new, |index| format!(" {index}"));
    let says = match message.is_success {
        Some(false) => " no",
        Some(true) if message.index.is_none() => " yes",
        _ => "",
    };
    format!("{}{index}{says}", message.kind)
}

pub(crate) fn lines(state: &State, theme: &Theme, columns: u16) -> Vec<Vec<Span>> {
    let muted = theme.style(Slot::Muted);
    let text = theme.style(Slot::Text);
    if state.view.lacks(Feature::Messages) {
        return vec![vec![span(
            format!("{} does not report individual messages", safe(&state.view.engine.name)),
            muted,
        )]];
    }
    let glyphs = state.glyphs();
    let ids: Vec<NodeId> = state.view.nodes.iter().map(|node| node.id).collect();
    let available = usize::from(columns).saturating_sub(TIME_WIDTH + TEXT_WIDTH);
    let step = (available / ids.len().max(1)).clamp(STEP.0, STEP.1);
    let place = |node: NodeId| ids.iter().position(|id| *id == node);
    let mut sent: Vec<(NodeId, SentMessage)> =
        state.view.nodes.iter().flat_map(|node| node.sent.iter().map(|message| (node.id, *message))).collect();
    sent.sort_by_key(|(_, message)| std::cmp::Reverse(message.sent_at));
    let mut heads = vec![span(format!("{:<TIME_WIDTH$}", "sent"), muted)];
    heads.extend(ids.iter().map(|id| span(format!("{:<step$}", id.to_string()), muted)));
    let mut lines = vec![heads];
    for (from, message) in sent.into_iter().take(ROWS_MAX) {
        let (Some(from), Some(to)) = (place(from), place(message.to)) else { continue };
        let arrives = message.due_at.is_some();
        let style = if arrives { text } else { theme.style(Slot::Warn) };
        let lost = if arrives { "" } else { ", lost" };
        lines.push(vec![
            span(format!("{:<TIME_WIDTH$}", state.time_of(message.sent_at)), muted),
            span(row(ids.len(), step, Some((from, to, arrives)), glyphs), style),
            span(format!("  {}{lost}", describe(&message)), style),
        ]);
    }
    if lines.len() == 1 {
        lines.push(vec![span("no recent messages; only nodes in this process report them", muted)]);
    }
    lines
}
