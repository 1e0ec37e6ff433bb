//! Each node's own copy of one key, which shows what the cluster replicates.

use crate::model::{ClusterView, NodeView};
use crate::tui::state::State;
use crate::tui::theme::Slot;
use crate::tui::widgets::context::DrawContext;
use crate::tui::widgets::text::{Span, span};

/// The number of recent commands that are searched for a key.
const COMMANDS_MAX: usize = 32;

/// Returns the node that has applied the most entries, among those that report their data.
fn most_advanced(view: &ClusterView) -> Option<&NodeView> {
    view.nodes.iter().filter(|node| node.data.is_some()).max_by_key(|node| node.applied)
}

/// Returns the key that all nodes show. It is the one that was written last, if that is known.
pub(crate) fn shown_key(state: &State) -> Option<&str> {
    let view = &state.view;
    let newest = most_advanced(view)?;
    let samples = std::iter::once(newest).chain(&view.nodes).filter_map(|node| node.data.as_ref());
    let keys: Vec<&str> = samples.flat_map(|sample| sample.pairs.iter()).map(|(key, _)| key.as_str()).collect();
    // Under load, the last key changes too fast to follow.
    if view.load.is_some() {
        return keys.first().copied();
    }
    // A snapshot empties the log, so the commands that this console saw are searched too.
    let in_log = view.leader().unwrap_or(newest).tail.iter().rev().map(|entry| entry.content.text());
    for command in in_log.chain(state.entry_history.commands().take(COMMANDS_MAX)) {
        if let Some(key) = command.split(' ').nth(1)
            && keys.contains(&key)
        {
            return Some(key);
        }
    }
    keys.first().copied()
}

/// Formats a node's value of the shown key, as in `city = Oslo`. A value that is out of date stands
/// out. Returns `None` if the node does not report its data.
pub(crate) fn line(context: &DrawContext<'_>, node: &NodeView) -> Option<Vec<Span>> {
    let sample = node.data.as_ref()?;
    let muted = context.theme.style(Slot::Muted);
    let Some(key) = shown_key(context.state) else { return Some(vec![span("no keys yet", muted)]) };
    let value = sample.value(key);
    let newest = most_advanced(context.view)?.data.as_ref()?.value(key);
    let slot = if !context.is_fresh(node) {
        Slot::Muted
    } else if value == newest || context.view.load.is_some() {
        Slot::Title
    } else {
        Slot::Warn
    };
    let style = context.theme.style(slot);
    Some(match value {
        Some(value) => vec![span(format!("{key} = "), muted), span(value.to_owned(), style)],
        None if sample.is_complete() => vec![span(format!("{key} "), muted), span("not set", style)],
        None => vec![span(format!("{key} = ?"), muted)],
    })
}
