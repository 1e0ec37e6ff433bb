//! The look of log entries and snapshots.
//!
//! In color, an entry is a block in the color of its term: solid once it is committed, and faint
//! before. Without color, and in ASCII, `[Oslo]` is applied, `(Oslo)` is committed and `Oslo` is
//! neither. In both, `!Rome!` conflicts with the leader's log.

use ratatui::style::{Modifier, Style};

use crate::diagnosis::entries::Cell;
use crate::raft::Index;
use crate::tui::glyphs::Glyphs;
use crate::tui::state::State;
use crate::tui::theme::{Slot, Theme};
use crate::tui::widgets::text::{Span, padded, span, width};

/// What an entry's block says besides its term.
pub(super) enum Label {
    /// Only the number of the term, because entries pass too fast to read more.
    TermOnly,
    /// The node has not reported what the entry contains.
    Unknown,
    Value(String),
    /// An entry that no user wrote. It takes one cell, unless its column is wider anyway.
    Internal,
    /// A word of the legend, without a term.
    Legend(&'static str),
}

impl Label {
    fn text(&self, term: u64) -> String {
        match self {
            Self::TermOnly => term.to_string(),
            Self::Unknown => format!("t{term}"),
            Self::Value(value) => format!("t{term} {value}"),
            Self::Internal => format!("t{term} *"),
            Self::Legend(word) => (*word).to_owned(),
        }
    }

    /// Returns the width of the block, including its edges.
    pub(super) fn width(&self, term: u64) -> u16 {
        if let Self::Internal = self { 1 } else { width(&self.text(term)) + 2 }
    }
}

/// Returns the full text of a snapshot's block.
pub(super) fn snapshot_text(glyphs: &Glyphs, last: Index) -> String {
    if last == Index(1) { "snapshot 1".to_owned() } else { format!("snapshot 1{}{last}", glyphs.range) }
}

/// Formats blocks for one theme and terminal.
#[derive(Clone, Copy)]
pub(super) struct Blocks<'a> {
    theme: &'a Theme,
    glyphs: &'static Glyphs,
    /// Whether blocks are areas of color instead of text in brackets.
    pub(super) are_filled: bool,
}

impl<'a> Blocks<'a> {
    pub(super) fn new(state: &State, theme: &'a Theme) -> Self {
        Self { theme, glyphs: state.glyphs(), are_filled: theme.has_color() && !state.display.is_ascii() }
    }

    /// Formats an entry, or the place where a log lacks it, for a field of `columns` cells.
    pub(super) fn entry(self, cell: Cell, label: &Label, columns: u16) -> Vec<Span> {
        let theme = self.theme;
        let indent = if columns > 1 { " " } else { "" };
        let (term, slot) = match cell {
            Cell::Unknown | Cell::Snapshot => {
                return vec![span(format!("{indent}{}", self.glyphs.unknown), theme.style(Slot::Unknown))];
            }
            Cell::Missing => {
                return vec![span(format!("{indent}{}", self.glyphs.missing), theme.style(Slot::EntryMissing))];
            }
            Cell::Conflict(term) => (term, Slot::EntryConflict),
            Cell::Pending(term) => (term, Slot::EntryPending),
            Cell::Committed(term) => (term, Slot::EntryCommitted),
            Cell::Applied(term) => (term, Slot::EntryApplied),
        };
        if let Label::Internal = label {
            let full = Label::Value("*".into());
            return match cell {
                _ if columns >= full.width(term) => self.entry(cell, &full, columns),
                Cell::Conflict(_) => vec![span("!", theme.style(slot))],
                _ if cell.is_committed() => vec![span("*", theme.term(term))],
                _ => vec![span("*", theme.style(Slot::Muted))],
            };
        }
        let style = theme.term(term).patch(theme.style(slot));
        if !self.are_filled {
            let text = match label {
                Label::Value(value) => cell.marked(Some(value.clone())).map(|marked| format!("t{term}{marked}")),
                Label::TermOnly | Label::Unknown | Label::Internal | Label::Legend(_) => {
                    cell.marked(Some(label.text(term)))
                }
            };
            return vec![span(text.unwrap_or_default(), style)];
        }
        let text = padded(&label.text(term), columns.saturating_sub(2));
        if cell.is_committed() {
            return vec![span(format!(" {text} "), style.add_modifier(Modifier::REVERSED))];
        }
        let tint = theme.term_tint(term);
        let faint = Style { bg: tint, ..theme.term(term) };
        if let Cell::Conflict(_) = cell {
            let mark = span("!", theme.style(Slot::EntryConflict));
            let Label::Value(value) = label else { return vec![mark.clone(), span(text, faint), mark] };
            let rest = " ".repeat(usize::from(columns.saturating_sub(label.width(term))));
            let tag = span(format!(" t{term}"), faint);
            return vec![tag, mark.clone(), span(value.clone(), faint), mark, span(rest, faint)];
        }
        vec![span(format!(" {text} "), if tint.is_some() { faint } else { faint.add_modifier(Modifier::UNDERLINED) })]
    }

    /// Formats a snapshot that ends at `last` as one block of `columns` cells.
    pub(super) fn snapshot(self, last: Index, columns: u16) -> Span {
        let inside = columns.saturating_sub(2);
        let forms = [snapshot_text(self.glyphs, last), "snapshot".into(), "snap".into(), "=".into()];
        let text = padded(&forms.into_iter().find(|form| width(form) <= inside).unwrap_or_default(), inside);
        let style = self.theme.style(Slot::EntrySnapshot);
        if self.are_filled {
            span(format!(" {text} "), style.add_modifier(Modifier::REVERSED))
        } else {
            span(format!("[{text}]"), style)
        }
    }
}
