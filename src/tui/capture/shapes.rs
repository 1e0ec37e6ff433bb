//! Draws braille and block characters as SVG paths. Many fonts lack them, or leave gaps between them.

use std::fmt::Write as _;

use super::CELL;

/// The column and row of each braille dot, in the order of the bits in the code point.
const DOTS: [(u8, u8); 8] = [(0, 0), (0, 1), (0, 2), (1, 0), (1, 1), (1, 2), (0, 3), (1, 3)];

/// The left and top edge of each quadrant in eighths of a cell, and the characters that fill it.
const QUADRANTS: [(u32, u32, &str); 4] = [(0, 0, "▘▙▚▛▜"), (4, 0, "▝▛▜▞▟"), (0, 4, "▖▙▛▞▟"), (4, 4, "▗▙▚▜▟")];

/// A class of characters that one path can draw.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Shape {
    Braille,
    /// Block elements, with their opacity in quarters.
    Blocks(u8),
}

impl Shape {
    pub(super) fn of(symbol: &str) -> Option<Self> {
        match symbol.parse::<char>().ok()? {
            '\u{2800}'..='\u{28ff}' => Some(Self::Braille),
            '░' => Some(Self::Blocks(1)),
            '▒' => Some(Self::Blocks(2)),
            '▓' => Some(Self::Blocks(3)),
            '▀'..='▟' => Some(Self::Blocks(4)),
            _ => None,
        }
    }

    /// Returns the element that draws `text` with its top left corner at `(x, y)`.
    pub(super) fn svg(self, text: &str, (x, y): (f64, f64), color: &str, opacity: f64) -> String {
        let (path, paint, opacity) = match self {
            Self::Braille => (dots(text, x, y), r#"stroke-width="3" stroke-linecap="round" stroke"#, opacity),
            Self::Blocks(quarters) => {
                (blocks(text, x, y), r#"shape-rendering="crispEdges" fill"#, opacity * f64::from(quarters) / 4.0)
            }
        };
        let opacity = if opacity < 1.0 { format!(" opacity=\"{opacity:.2}\"") } else { String::new() };
        format!("<path d=\"{path}\" {paint}=\"{color}\"{opacity}/>\n")
    }
}

/// Returns a path with a line of length zero for each dot, which a round cap turns into a circle.
fn dots(text: &str, x: f64, y: f64) -> String {
    let mut path = String::new();
    for (cell, symbol) in (0u16..).zip(text.chars()) {
        for (bit, (column, row)) in DOTS.into_iter().enumerate() {
            if u32::from(symbol) & (1 << bit) != 0 {
                let x = x + (f64::from(cell) + f64::from(2 * column + 1) / 4.0) * CELL.0;
                let y = y + f64::from(2 * row + 1) / 8.0 * CELL.1;
                let _ = write!(path, "M{x:.1} {y}h0");
            }
        }
    }
    path
}

fn blocks(text: &str, x: f64, y: f64) -> String {
    let mut path = String::new();
    for (cell, symbol) in (0u32..).zip(text.chars()) {
        for [left, top, right, bottom] in rectangles(symbol) {
            let [left, right] = [left, right].map(|eighths| x + f64::from(8 * cell + eighths) / 8.0 * CELL.0);
            let [top, bottom] = [top, bottom].map(|eighths| y + f64::from(eighths) / 8.0 * CELL.1);
            let _ = write!(path, "M{left:.1} {top}H{right:.1}V{bottom}H{left:.1}z");
        }
    }
    path
}

/// Returns the filled parts of a block element as `[left, top, right, bottom]`, in eighths of a cell.
fn rectangles(symbol: char) -> Vec<[u32; 4]> {
    let missing = u32::from(symbol).abs_diff(u32::from('█'));
    match symbol {
        '▀' => vec![[0, 0, 8, 4]],
        '▁'..='█' => vec![[0, missing, 8, 8]],
        '▉'..='▏' => vec![[0, 0, 8 - missing, 8]],
        '▐' => vec![[4, 0, 8, 8]],
        '░'..='▓' => vec![[0, 0, 8, 8]],
        '▔' => vec![[0, 0, 8, 1]],
        '▕' => vec![[7, 0, 8, 8]],
        _ => QUADRANTS
            .into_iter()
            .filter(|(.., symbols)| symbols.contains(symbol))
            .map(|(left, top, _)| [left, top, left + 4, top + 4])
            .collect(),
    }
}

#[cfg(test)]
mod tests {
    use ratatui::buffer::Buffer;

    use crate::tui::capture::svg;

    #[test]
    fn braille_and_blocks_are_paths_in_their_cells() {
        let image = svg(&Buffer::with_lines(["a⢁▂b", "▌░▚ "]));
        for part in [
            ">a</text>",
            "\"M10.5 2h0M14.7 14h0\"",
            "\"M16.8 12H25.2V16H16.8z\"",
            "<text x=\"25.2\"",
            "\"M0.0 16H4.2V32H0.0z\"",
            "opacity=\"0.25\"",
            "\"M16.8 16H21.0V24H16.8zM21.0 24H25.2V32H21.0z\"",
        ] {
            assert!(image.contains(part), "{part} is not in {image}");
        }
    }

    #[test]
    fn no_braille_or_block_character_needs_a_font() {
        for symbol in ('\u{2801}'..='\u{28ff}').chain('▀'..='▟') {
            let image = svg(&Buffer::with_lines([symbol.to_string()]));
            assert!(image.is_ascii() && image.contains("d=\"M"), "{symbol}");
        }
    }
}
