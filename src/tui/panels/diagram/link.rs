//! The straight line between two cards, drawn in braille dots or in ASCII.

use ratatui::buffer::Buffer;
use ratatui::layout::{Position, Rect};

/// The empty braille pattern, and the bit of each dot by row and column.
const BRAILLE: u32 = 0x2800;
const DOTS: [[u32; 2]; 4] = [[0x01, 0x08], [0x02, 0x10], [0x04, 0x20], [0x40, 0x80]];

/// The symbols of a card's frame, each with its junctions for the start and the end of a link.
const JUNCTIONS: [(&str, [&str; 2]); 4] = [("│", ["├", "┤"]), ("┃", ["┠", "┨"]), ("─", ["┬", "┴"]), ("━", ["┯", "┷"])];

/// A line between the facing sides of two cards that do not touch.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Link {
    /// The cells just outside the cards. The left or upper card comes first.
    ends: [Position; 2],
    /// Whether the line joins a right side to a left side, rather than a bottom to a top.
    is_sideways: bool,
    /// Whether the sender is at the second end.
    is_reversed: bool,
}

impl Link {
    pub(crate) fn between(from: Rect, to: Rect) -> Self {
        let both = from.union(to);
        let gap_x = both.width.saturating_sub(from.width + to.width);
        let gap_y = both.height.saturating_sub(from.height + to.height);
        // A cell is twice as high as it is wide.
        let is_sideways = gap_x > 2 * gap_y;
        let is_reversed = if is_sideways { to.x < from.x } else { to.y < from.y };
        let (first, second) = if is_reversed { (to, from) } else { (from, to) };
        // Move each end toward the other card, so that the links of one card fan out.
        let row = |card: Rect, other: Rect| card.y + (card.height - u16::from(other.y <= card.y)) / 2;
        let column = |card: Rect, other: Rect| {
            let middle = card.x + card.width / 2;
            let shift = (card.x.abs_diff(other.x) / 4).min(card.width / 3);
            if other.x < card.x { middle - shift } else { middle + shift }
        };
        let ends = if is_sideways {
            [(first.right(), row(first, second)), (second.x - 1, row(second, first))]
        } else {
            [(column(first, second), first.bottom()), (column(second, first), second.y - 1)]
        };
        Self { ends: ends.map(Position::from), is_sideways, is_reversed }
    }

    /// Returns the cells that a message passes, starting at its sender. No step is diagonal, so a
    /// message cannot slip through a slanted wall.
    pub(crate) fn path(self) -> Vec<Position> {
        let mut path: Vec<Position> = Vec::new();
        for dot in self.dots() {
            let cell = cell_of(dot);
            path.extend(path.last().map(|last| Position { y: last.y, ..cell }));
            path.push(cell);
        }
        path.dedup();
        if self.is_reversed {
            path.reverse();
        }
        path
    }

    /// Returns the points of the line, on a grid of two by four dots per cell.
    fn dots(self) -> impl Iterator<Item = (u32, u32)> {
        let [start, end] = self.ends.map(|cell| (2 * u32::from(cell.x), 4 * u32::from(cell.y)));
        if self.is_sideways {
            line((start.0, start.1 + 2), (end.0 + 1, end.1 + 2))
        } else {
            line(start, (end.0, end.1 + 3))
        }
    }

    /// Returns the line in ASCII, with one symbol per column, or per row if it is steep.
    pub(super) fn ascii(self) -> Vec<(Position, char)> {
        let [start, end] = self.ends;
        let (across, down) = (start.x.abs_diff(end.x), start.y.abs_diff(end.y));
        if across > 2 * down {
            let mut cells: Vec<_> =
                self.dots().map(|dot| (cell_of(dot), ['\'', '-', '-', '.'][dot.1 as usize % 4])).collect();
            cells.dedup_by_key(|(cell, _)| cell.x);
            return cells;
        }
        let slant = if (start.x < end.x) == (start.y < end.y) { '\\' } else { '/' };
        let symbol = if 2 * across <= down { '|' } else { slant };
        let cells = line((start.x.into(), start.y.into()), (end.x.into(), end.y.into()));
        let mut cells: Vec<_> = cells.map(|(x, y)| (Position::new(x as u16, y as u16), symbol)).collect();
        cells.dedup_by_key(|(cell, _)| cell.y);
        cells
    }

    /// Returns the line as one braille pattern per dot. Use [`overlay`] to combine them.
    pub(super) fn braille(self) -> Vec<(Position, char)> {
        let pattern = |(x, y): (u32, u32)| char::from_u32(BRAILLE | DOTS[y as usize % 4][x as usize % 2]);
        self.dots().filter_map(|dot| Some((cell_of(dot), pattern(dot)?))).collect()
    }

    /// Draws a junction where the line meets the frame of each card, unless text is there.
    pub(super) fn join_cards(self, buf: &mut Buffer) {
        let (x, y) = if self.is_sideways { (1, 0) } else { (0, 1) };
        let [start, end] = self.ends;
        for (index, at) in [(start.x - x, start.y - y), (end.x + x, end.y + y)].into_iter().enumerate() {
            if let Some((_, junctions)) = JUNCTIONS.iter().find(|(frame, _)| *frame == buf[at].symbol()) {
                buf[at].set_symbol(junctions[index]);
            }
        }
    }
}

/// Returns `symbol`, with the dots of `below` added if that is a braille pattern.
pub(super) fn overlay(below: &str, symbol: char) -> char {
    let dots = below.chars().map(u32::from).find(|code| code & !0xff == BRAILLE);
    dots.and_then(|dots| char::from_u32(dots | u32::from(symbol))).unwrap_or(symbol)
}

const fn cell_of((x, y): (u32, u32)) -> Position {
    Position::new((x / 2) as u16, (y / 4) as u16)
}

/// Returns the points of a straight line, including both ends.
fn line(start: (u32, u32), end: (u32, u32)) -> impl Iterator<Item = (u32, u32)> {
    let steps = start.0.abs_diff(end.0).max(start.1.abs_diff(end.1)).max(1);
    (0..=steps).map(move |step| {
        let part = f64::from(step) / f64::from(steps);
        let between = |from: u32, to: u32| (f64::from(from) + (f64::from(to) - f64::from(from)) * part).round() as u32;
        (between(start.0, end.0), between(start.1, end.1))
    })
}
