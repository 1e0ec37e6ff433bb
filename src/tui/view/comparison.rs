//! The result of `compare`: the milestones of two branches, side by side.

use super::widgets::{Span, padded, span, tone, wrap};
use crate::tui::event_log::{BranchComparison, EventLine};
use crate::tui::theme::{Slot, Theme};
use crate::util::units::clock;

/// The width of a timestamp, including the trailing space.
const TIME: u16 = 10;

pub(super) fn lines(comparison: &BranchComparison, theme: &Theme, columns: u16) -> Vec<Vec<Span>> {
    let half = columns / 2;
    let column = |name: &str, events: &[EventLine]| {
        let mut rows = vec![span(padded(name, half), theme.style(Slot::Title))];
        for event in events {
            let parts = wrap(event.milestone.as_ref().unwrap_or(&event.text), half.saturating_sub(TIME + 2));
            let times = std::iter::once(clock(event.at_us)).chain(std::iter::repeat(String::new()));
            let row = |(time, part): (String, String)| padded(&(padded(&time, TIME) + &part), half);
            rows.extend(times.zip(parts).map(row).map(|text| span(text, tone(theme, event.tone))));
        }
        rows.extend(
            events
                .is_empty()
                .then(|| span(padded("no milestone since the branch point", half), theme.style(Slot::Muted))),
        );
        rows
    };
    let sides = [0, 1].map(|side| column(&comparison.names[side], &comparison.lines[side]));
    let empty = span(padded("", half), theme.style(Slot::Text));
    let row = |at: usize| sides.iter().map(|side| side.get(at).unwrap_or(&empty).clone()).collect();
    (0..sides[0].len().max(sides[1].len())).map(row).collect()
}
