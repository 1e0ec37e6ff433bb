//! Fits status items into one line. Items are shortened and then dropped, lowest priority first,
//! before any text is truncated.

use super::text::{Span, spans_width};
use super::writer::LineWriter;

/// The space between two status items.
const GAP: u16 = 3;

/// An item of a status line, with a long form, a short form and a priority.
#[derive(Clone)]
pub(crate) struct StatusItem {
    pub(crate) priority: u8,
    pub(crate) long: Vec<Span>,
    pub(crate) short: Vec<Span>,
}

pub(crate) fn status_item(priority: u8, long: Vec<Span>) -> StatusItem {
    StatusItem { priority, short: long.clone(), long }
}

/// The priority of items that may grow back. After such an item is shortened, it regains its long
/// form if dropping other items frees enough space.
pub(crate) const EXPANDABLE: u8 = 9;

/// Fits the items into `available` by first shortening and then dropping them.
fn fit_items(items: Vec<StatusItem>, available: u16, gap: u16) -> Vec<Vec<Span>> {
    let mut full: Vec<Vec<Span>> = items.iter().map(|one| one.long.clone()).collect();
    let mut items = items;
    let total = |items: &[StatusItem]| {
        let used: u16 = items.iter().map(|one| spans_width(&one.long)).fold(0, u16::saturating_add);
        used.saturating_add(gap * u16::try_from(items.len().saturating_sub(1)).unwrap_or(0))
    };
    while total(&items) > available {
        let shorten = |one: &&mut StatusItem| spans_width(&one.short) < spans_width(&one.long);
        if let Some(item) = items.iter_mut().filter(shorten).min_by_key(|one| one.priority) {
            item.long = item.short.clone();
        } else if items.len() > 2 || items.get(1).is_some_and(|second| second.priority != EXPANDABLE) {
            let min = (0..items.len()).rev().min_by_key(|at| items[*at].priority).unwrap_or(0);
            items.remove(min);
            full.remove(min);
        } else {
            // At most two items remain. If there is a second, it explains the cause of a problem.
            // Keep it, even if its text must be truncated.
            break;
        }
    }
    for at in 0..items.len() {
        let more = spans_width(&full[at]).saturating_sub(spans_width(&items[at].long));
        if items[at].priority == EXPANDABLE && total(&items).saturating_add(more) <= available {
            items[at].long.clone_from(&full[at]);
        }
    }
    items.into_iter().map(|one| one.long).collect()
}

/// Writes as many status items as fit in the rest of the line.
pub(crate) fn write(writer: &mut LineWriter<'_>, items: Vec<StatusItem>) {
    let mut chosen = fit_items(items, writer.remaining(), GAP - 1);
    chosen.retain(|spans| !spans.is_empty());
    let is_wide = chosen.iter().map(|spans| usize::from(spans_width(spans)) + usize::from(GAP)).sum::<usize>()
        <= usize::from(writer.remaining());
    for spans in chosen {
        writer.spans(&spans).skip(if is_wide { GAP } else { GAP - 1 });
    }
}
