//! The detail page of a log entry: its command, its timestamps and its state on each node.
//!
//! Anything that this console did not observe is shown as unknown.

use std::collections::BTreeMap;

use super::page::{label, labeled};
use crate::diagnosis;
use crate::diagnosis::entries::{Cell, cell};
use crate::model::{EntryContent, Topic};
use crate::raft::{Index, NodeId, format_node_ids};
use crate::tui::layout;
use crate::tui::state::State;
use crate::tui::theme::{Slot, Theme};
use crate::tui::widgets::context::DrawContext;
use crate::tui::widgets::text::{Span, span};
use crate::util::text::safe;
use crate::util::time::ClusterTime;

/// Returns the description, term and style for an entry's state on one node.
fn describe_cell(cell: Cell) -> (&'static str, Option<u64>, Slot) {
    match cell {
        Cell::Unknown => ("unknown", None, Slot::Unknown),
        Cell::Missing => ("missing", None, Slot::Warn),
        Cell::Snapshot => ("in a snapshot", None, Slot::EntrySnapshot),
        Cell::Conflict(term) => ("in conflict with the leader", Some(term), Slot::EntryConflict),
        Cell::Pending(term) => ("not committed", Some(term), Slot::Warn),
        Cell::Committed(term) => ("committed", Some(term), Slot::Text),
        Cell::Applied(term) => ("applied", Some(term), Slot::Ok),
    }
}

/// Lists the nodes that have persisted the entry, according to the leader. Each is shown with the
/// time at which the leader first reported this, if known.
fn acknowledged(state: &State, context: &DrawContext<'_>, index: Index) -> Option<String> {
    let leader = context.leader?;
    let own = leader.status().filter(|status| status.durable >= index).map(|_| leader.id);
    let others = leader.followers.iter().flatten().filter(|peer| peer.match_index >= Some(index)).map(|peer| peer.id);
    let mut all: Vec<_> = own.into_iter().chain(others).collect();
    all.sort_unstable();
    if all.is_empty() {
        return Some("none yet".to_owned());
    }
    // Group the nodes by the time at which the leader first reported their acknowledgment.
    let mut known: BTreeMap<Option<ClusterTime>, Vec<NodeId>> = BTreeMap::new();
    for node in all {
        known.entry(state.entry_history.on_disk_at(node, index)).or_default().push(node);
    }
    let by = |(at, nodes): (&Option<ClusterTime>, &Vec<NodeId>)| match at {
        Some(at) => format!("{} by {}", format_node_ids(nodes), state.time_of(*at)),
        None => format_node_ids(nodes),
    };
    Some(known.iter().map(by).collect::<Vec<_>>().join(", "))
}

pub(crate) fn lines(state: &State, theme: &Theme, index: Index, columns: u16) -> Vec<Vec<Span>> {
    let context = DrawContext::new(state, theme);
    let mut lines = Vec::new();
    let mut push_field = |word: &str, value: &str, slot: Slot| lines.extend(labeled(word, value, slot, theme, columns));
    let command = state.entry_history.command(index);
    // Where logs differ, the page is about the selected node's entry.
    let holder = state.selected_node().filter(|node| node.term_at(index).is_some()).or(context.leader);
    let is_conflict = holder.is_some_and(|node| matches!(cell(node, context.leader, index), Cell::Conflict(_)));
    let content = holder.and_then(|node| node.content_at(index)).map(EntryContent::text);
    match command.filter(|_| !is_conflict).map(|(command, _)| command).or(content) {
        Some(command) => push_field("command", command, Slot::Text),
        None => {
            push_field("command", "unknown: no node has reported it to this console", Slot::Muted);
        }
    }
    if let Some(term) = holder.and_then(|node| node.term_at(index)) {
        push_field("term", &term.to_string(), Slot::Text);
    }
    if let Some((marked, chain)) = state.entry_history.chain(index).filter(|_| !is_conflict) {
        let until = if marked == index { "here".to_owned() } else { format!("entry {marked}") };
        push_field("chain", &format!("{chain}: the log up to {until}"), Slot::Text);
    }
    let stages = [
        ("proposed", state.entry_history.proposed_at(index)),
        ("committed", state.entry_history.committed_at(index)),
        ("applied", command.map(|(_, at)| at)),
    ];
    let stages: Vec<_> =
        stages.iter().filter_map(|(what, at)| Some(format!("{what} {}", state.time_of((*at)?)))).collect();
    if !stages.is_empty() && !is_conflict {
        push_field("times", &stages.join(", "), Slot::Text);
    }
    if let Some(who) = acknowledged(state, &context, index).filter(|_| !is_conflict) {
        push_field("on disk", &who, Slot::Text);
    }
    let reason = diagnosis::diagnose(&state.view, None).about(&state.view, Topic::Entry(index)).reason;
    push_field("state", &safe(&reason.to_string()), if reason.is_healthy() { Slot::Text } else { Slot::Warn });
    lines.push(Vec::new());
    let wide = usize::from(layout::name_width(state)) + 2;
    for node in &state.view.nodes {
        let (word, term, slot) = describe_cell(cell(node, context.leader, index));
        let (role, style) = context.role(node, true);
        let text = term.map_or_else(|| word.to_owned(), |term| format!("{word}, term {term}"));
        let old = if context.is_fresh(node) { "" } else { " in its last report" };
        lines.push(vec![
            span(format!("{:<wide$}", node.id.to_string()), style),
            span(label(role.split(' ').next().unwrap_or_default()), style),
            span(format!("{text}{old}"), theme.style(slot)),
        ]);
    }
    lines
}
