//! The result of `compare`: the milestones of two branches, side by side.

use crate::tui::event_log::{EventLine, EventLog};
use crate::tui::theme::{Slot, Theme};
use crate::tui::widgets::text::{Span, padded, span, tone_style, wrap};
use crate::util::units::clock;

/// The width of a timestamp, including the trailing space.
const TIME_WIDTH: u16 = 10;

/// The events of two simulation branches, starting where the branches first differ.
#[derive(Clone, Debug, Default)]
pub struct BranchComparison {
    pub names: [String; 2],
    /// The events of each branch, the oldest first.
    pub lines: [Vec<EventLine>; 2],
}

impl BranchComparison {
    pub(crate) fn of(names: [String; 2], events: [&EventLog; 2]) -> Self {
        let is_same = |(one, other): &(&EventLine, &EventLine)| (one.at, &one.text) == (other.at, &other.text);
        let same = events[0].lines.iter().zip(&events[1].lines).take_while(is_same).count();
        let milestones = |events: &EventLog| {
            events.lines.iter().skip(same).filter(|line| line.milestone.is_some()).cloned().collect()
        };
        Self { names, lines: events.map(milestones) }
    }
}

pub(crate) fn lines(comparison: &BranchComparison, theme: &Theme, columns: u16) -> Vec<Vec<Span>> {
    let half = columns / 2;
    let column = |name: &str, events: &[EventLine]| {
        let mut rows = vec![span(padded(name, half), theme.style(Slot::Title))];
        for event in events {
            let parts = wrap(event.milestone.as_ref().unwrap_or(&event.text), half.saturating_sub(TIME_WIDTH + 2));
            let times = std::iter::once(clock(event.at)).chain(std::iter::repeat(String::new()));
            let row = |(time, part): (String, String)| padded(&(padded(&time, TIME_WIDTH) + &part), half);
            rows.extend(times.zip(parts).map(row).map(|text| span(text, tone_style(theme, event.tone))));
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
