//! Fits status items into one line. Items are shortened and then dropped, lowest priority first,
//! before any text is truncated.

use super::text::{Span, spans_width};
use super::writer::LineWriter;

/// The space between two status items.
const GAP: u16 = 3;

/// An item of a status line, with a long form, a short form and a priority.
#[derive(Clone)]
pub(crate) struct StatusItem {
    pub(crate) keep: u8,
    pub(crate) long: Vec<Span>,
    pub(crate) short: Vec<Span>,
}

pub(crate) fn status_item(keep: u8, long: Vec<Span>) -> StatusItem {
    StatusItem { keep, short: long.clone(), long }
}

/// Items with this priority regain their long form if dropping other items has freed enough space.
pub(crate) const EXPANDABLE: u8 = 9;

/// Fits the items into `room` by first shortening and then dropping them.
fn fit_items(statements: Vec<StatusItem>, room: u16, gap: u16) -> Vec<Vec<Span>> {
    let mut full: Vec<Vec<Span>> = statements.iter().map(|one| one.long.clone()).collect();
    let mut statements = statements;
    let total = |statements: &[StatusItem]| {
        let used: u16 = statements.iter().map(|one| spans_width(&one.long)).fold(0, u16::saturating_add);
        used.saturating_add(gap * u16::try_from(statements.len().saturating_sub(1)).unwrap_or(0))
    };
    while total(&statements) > room {
        let shorten = |one: &&mut StatusItem| spans_width(&one.short) < spans_width(&one.long);
        if let Some(statement) = statements.iter_mut().filter(shorten).min_by_key(|one| one.keep) {
            statement.long = statement.short.clone();
        } else if statements.len() > 2 || statements.get(1).is_some_and(|second| second.keep != EXPANDABLE) {
            let least = (0..statements.len()).rev().min_by_key(|at| statements[*at].keep).unwrap_or(0);
            statements.remove(least);
            full.remove(least);
        } else {
            // Keep the cause of a problem, even if its text must be truncated.
            break;
        }
    }
    for at in 0..statements.len() {
        let more = spans_width(&full[at]).saturating_sub(spans_width(&statements[at].long));
        if statements[at].keep == EXPANDABLE && total(&statements).saturating_add(more) <= room {
            statements[at].long.clone_from(&full[at]);
        }
    }
    statements.into_iter().map(|one| one.long).collect()
}

/// Writes as many status items as fit in the rest of the line.
pub(crate) fn write(pen: &mut LineWriter<'_>, statements: Vec<StatusItem>) {
    let mut chosen = fit_items(statements, pen.left(), GAP - 1);
    chosen.retain(|spans| !spans.is_empty());
    let is_roomy = chosen.iter().map(|spans| usize::from(spans_width(spans)) + usize::from(GAP)).sum::<usize>()
        <= usize::from(pen.left());
    for spans in chosen {
        pen.spans(&spans).skip(if is_roomy { GAP } else { GAP - 1 });
    }
}
