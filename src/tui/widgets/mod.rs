//! The widgets and text helpers that panels share.
//!
//! `TextView`, `ListView` and `TableView` wrap ratatui's `Paragraph`, `List` and `Table`.
//! They add an ellipsis to truncated text and apply the ASCII fallback. The selection style goes
//! beneath the text, because ratatui's highlight style would override the text's own colors.

pub mod big_text;
pub mod context;
pub mod frame;
pub mod status_line;
pub mod text;
pub mod writer;

use std::ops::Range;

use ratatui::buffer::Buffer;
use ratatui::layout::Constraint::{Fill, Length};
use ratatui::layout::Rect;
use ratatui::style::Style;
use ratatui::text::Line;
use ratatui::widgets::{Cell, List, ListItem, ListState, Paragraph, Row, Table, TableState, Widget};

use self::text::{Span, fit_spans, spacer, span, spans_width, wrap};
use super::glyphs::Glyphs;
use super::layout::split_rows;
use super::state::State;
use super::theme::{Slot, Theme};

/// Returns the marker that starts a selectable row, which is blank unless the row is selected.
pub(crate) fn selection_marker(state: &State, theme: &Theme, is_selected: bool) -> Span {
    span(if is_selected { state.glyphs().marker } else { " " }, theme.style(Slot::Key))
}

/// Formats a label and a value as lines of at most `columns`, wrapping the value beside the label.
pub(crate) fn labeled_lines(
    theme: &Theme,
    label: &str,
    label_width: usize,
    value: &str,
    style: Style,
    columns: u16,
) -> Vec<Vec<Span>> {
    let labels = std::iter::once(label).chain(std::iter::repeat(""));
    let parts = wrap(value, columns.saturating_sub(label_width as u16));
    labels
        .zip(parts)
        .map(|(label, part)| vec![span(format!("{label:<label_width$}"), theme.style(Slot::Muted)), span(part, style)])
        .collect()
}

/// Scrollable lines of styled text.
pub(crate) struct TextView<'a> {
    lines: &'a [Vec<Span>],
    scroll: usize,
    glyphs: &'static Glyphs,
}

impl<'a> TextView<'a> {
    pub(crate) fn new(state: &State, lines: &'a [Vec<Span>]) -> Self {
        Self { lines, scroll: 0, glyphs: state.glyphs() }
    }

    /// Scrolls down by `lines`, but no further than needed to show the last line.
    pub(crate) fn scroll(self, lines: u16) -> Self {
        Self { scroll: lines.into(), ..self }
    }
}

impl Widget for TextView<'_> {
    fn render(self, area: Rect, buf: &mut Buffer) {
        let height = usize::from(area.height);
        let first = self.scroll.min(self.lines.len().saturating_sub(height));
        let visible = self.lines.iter().skip(first).take(height);
        let lines: Vec<Line<'_>> =
            visible.map(|spans| fit_spans(spans.clone(), area.width, self.glyphs).into()).collect();
        Paragraph::new(lines).render(area, buf);
    }
}

/// A list of lines with a highlighted selection, which may span several lines.
pub(crate) struct ListView {
    lines: Vec<Vec<Span>>,
    highlighted: Range<usize>,
    highlight_style: Style,
    state: ListState,
    glyphs: &'static Glyphs,
}

impl ListView {
    pub(crate) fn new(state: &State, theme: &Theme, lines: Vec<Vec<Span>>) -> Self {
        Self {
            lines,
            highlighted: 0..0,
            highlight_style: theme.style(Slot::Selection),
            state: ListState::default(),
            glyphs: state.glyphs(),
        }
    }

    /// Highlights a range of lines without scrolling.
    pub(crate) fn highlight(self, highlighted: Range<usize>) -> Self {
        Self { highlighted, ..self }
    }

    /// Scrolls just far enough to show the line at `index`.
    pub(crate) fn scroll_to(mut self, index: usize) -> Self {
        self.state.select(Some(index));
        self
    }

    /// Highlights the line at `index` and scrolls it into view.
    pub(crate) fn select(self, index: usize) -> Self {
        self.highlight(index..index + 1).scroll_to(index)
    }
}

impl Widget for ListView {
    fn render(mut self, area: Rect, buf: &mut Buffer) {
        let items = self.lines.into_iter().enumerate().map(|(index, spans)| {
            let item = ListItem::new(Line::from(fit_spans(spans, area.width, self.glyphs)));
            if self.highlighted.contains(&index) { item.style(self.highlight_style) } else { item }
        });
        ratatui::widgets::StatefulWidget::render(List::new(items), area, buf, &mut self.state);
    }
}

/// A fixed-width column of a [`TableView`].
#[derive(Clone, Copy)]
pub(crate) struct TableColumn {
    /// The blank space before the column.
    pub(crate) margin: u16,
    pub(crate) width: u16,
    pub(crate) is_right_aligned: bool,
}

impl TableColumn {
    /// Creates a left-aligned column.
    pub(crate) const fn left(margin: u16, width: u16) -> Self {
        Self { margin, width, is_right_aligned: false }
    }
}

/// A row of a [`TableView`].
#[derive(Default)]
pub(crate) struct TableRow {
    pub(crate) cells: Vec<Vec<Span>>,
    /// Text that takes all the width after the row's last cell.
    pub(crate) rest: Vec<Span>,
}

/// A table that scrolls to its selected row. Columns beyond the right edge are cut off, not shrunk.
pub(crate) struct TableView<'a> {
    pub(crate) state: &'a State,
    pub(crate) theme: &'a Theme,
    pub(crate) columns: Vec<TableColumn>,
    pub(crate) header: TableRow,
    pub(crate) rows: Vec<TableRow>,
    pub(crate) selected: Option<usize>,
}

impl Widget for TableView<'_> {
    fn render(self, area: Rect, buf: &mut Buffer) {
        let Self { state, theme, columns, header, rows, selected } = self;
        let glyphs = state.glyphs();
        let mut remaining = area.width;
        let mut widths = Vec::new();
        for column in &columns {
            let visible = (column.margin + column.width).min(remaining);
            widths.push(visible);
            remaining -= visible;
        }
        widths.push(remaining);

        let build_row = |row: TableRow| {
            let mut cells = Vec::new();
            for ((mut spans, column), visible) in row.cells.into_iter().zip(&columns).zip(&widths) {
                let padding =
                    if column.is_right_aligned { column.width.saturating_sub(spans_width(&spans)) } else { 0 };
                spans.insert(0, spacer(column.margin + padding));
                cells.push(Cell::new(Line::from(fit_spans(spans, *visible, glyphs))));
            }
            let unused = &widths[cells.len()..];
            let rest = Line::from(fit_spans(row.rest, unused.iter().sum(), glyphs));
            cells.push(Cell::new(rest).column_span(unused.len() as u16));
            Row::new(cells)
        };
        let rows = rows.into_iter().map(build_row).enumerate();
        let rows = rows
            .map(|(index, row)| if selected == Some(index) { row.style(theme.style(Slot::Selection)) } else { row });
        let table = Table::new(rows, widths.iter().copied()).column_spacing(0);
        let [header_area, body_area] = split_rows(area, [Length(1), Fill(1)]);
        // The header is a separate one-row table, because `Table::header` ignores column spans.
        Table::new([build_row(header)], widths.iter().copied()).column_spacing(0).render(header_area, buf);
        ratatui::widgets::StatefulWidget::render(table, body_area, buf, &mut TableState::new().with_selected(selected));
    }
}
