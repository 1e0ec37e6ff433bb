//! Where the nodes of a picture stand: on a ring, or side by side where there are too many for one.
//!
//! Kept true: places depend on the number of nodes and on the room, never on what the nodes do, so none moves when roles change;
//! cards neither overlap nor leave the area.
//! Not here: how they are drawn (`view/picture.rs`).

use std::f64::consts::TAU;

use ratatui::layout::{Position, Rect};

/// Columns and rows of a card with its frame, the largest first.
const CARDS: [(u16, u16); 7] = [(40, 10), (34, 8), (26, 7), (22, 6), (18, 5), (16, 4), (12, 3)];

/// Cards take this part of the area at most, in percent: the rest is for what goes between them.
const COVERED: u32 = 42;

/// Cells between two cards at least: a message must be seen on its way.
const WAY_LEAST: usize = 3;

/// Columns of a tile, the widest first.
const TILES: [u16; 4] = [26, 17, 9, 5];

/// More nodes than these are drawn as a heat grid.
const TILES_MAX: usize = 30;
/// Columns before each row of a heat grid, for the name of its first node.
pub const HEAT_LABEL: u16 = 6;

/// Rows from which on the last one says what a message means.
const CAPTION_FROM: u16 = 9;

/// What is left for the nodes within the frame of the picture.
#[must_use]
pub const fn room(inner: Rect) -> Rect {
    let caption = if inner.height >= CAPTION_FROM { 1 } else { 0 };
    Rect { height: inner.height - caption, ..inner }
}

/// A place for each node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Places {
    /// Cards, clockwise from the top.
    Ring(Vec<Rect>),
    /// Cards, row by row, with nothing in between.
    Grid(Vec<Rect>),
    /// Tiles of one row, row by row; those for which there is no room are missing.
    Tiles(Vec<Rect>),
    /// One sign for each node, in rows of whole tens; those for which there is no room are missing.
    Heat(Vec<Rect>),
}

impl Places {
    /// In the order of the nodes.
    #[must_use]
    pub fn all(&self) -> &[Rect] {
        let (Self::Ring(all) | Self::Grid(all) | Self::Tiles(all) | Self::Heat(all)) = self;
        all
    }
}

/// Places for so many nodes.
#[must_use]
pub fn places(area: Rect, count: usize) -> Places {
    if count > TILES_MAX {
        return Places::Heat(heat(area, count));
    }
    let ring = CARDS.iter().find_map(|size| ring(area, count, *size)).map(Places::Ring);
    let grid = || CARDS.iter().find_map(|size| grid(area, count, *size)).map(Places::Grid);
    ring.or_else(grid).unwrap_or_else(|| Places::Tiles(tiles(area, count)))
}

fn grid(area: Rect, count: usize, (width, height): (u16, u16)) -> Option<Vec<Rect>> {
    let columns = usize::from((area.width + 1) / (width + 1));
    if columns * usize::from(area.height / height) < count {
        return None;
    }
    let place = |at: usize| {
        let (column, row) = (u16::try_from(at % columns).ok()?, u16::try_from(at / columns).ok()?);
        Some(Rect { x: area.x + column * (width + 1), y: area.y + row * height, width, height })
    };
    (0..count).map(place).collect()
}

fn ring(area: Rect, count: usize, (width, height): (u16, u16)) -> Option<Vec<Rect>> {
    let covered = u32::try_from(count).ok()? * u32::from(width) * u32::from(height);
    if area.width < width || area.height < height || covered * 100 > area.area() * COVERED {
        return None;
    }
    let (free_x, free_y) = (f64::from(area.width - width) / 2.0, f64::from(area.height - height) / 2.0);
    let place = |at: usize| {
        let angle = TAU * at as f64 / count as f64 - TAU / 4.0;
        // A single node stands in the middle.
        let (x, y) = if count == 1 { (0.0, 0.0) } else { (angle.cos(), angle.sin()) };
        let (x, y) = ((free_x * (1.0 + x)).round() as u16, (free_y * (1.0 + y)).round() as u16);
        Rect { x: area.x + x, y: area.y + y, width, height }
    };
    let cards: Vec<Rect> = (0..count).map(place).collect();
    let apart = |one: &Rect, other: &Rect| {
        let wider = Rect { x: one.x.saturating_sub(3), width: one.width + 6, ..*one };
        !wider.intersects(*other) && path(*one, *other).len() >= WAY_LEAST
    };
    let all_apart = cards.iter().enumerate().all(|(at, one)| cards[at + 1..].iter().all(|other| apart(one, other)));
    all_apart.then_some(cards)
}

fn tiles(area: Rect, count: usize) -> Vec<Rect> {
    let rows = usize::from(area.height);
    let fits = |width: &&u16| usize::from(area.width / **width) * rows >= count;
    let width = TILES.iter().find(fits).or(TILES.last()).copied().unwrap_or(1).min(area.width.max(1));
    in_rows(area, count, width, usize::from(area.width / width).max(1))
}

fn heat(area: Rect, count: usize) -> Vec<Rect> {
    // The last row names the nodes that are in trouble.
    let (width, height) = (area.width.saturating_sub(HEAT_LABEL), area.height.saturating_sub(1));
    let wanted = count.div_ceil(usize::from(height.max(1))).next_multiple_of(10);
    let columns = u16::try_from(wanted).unwrap_or(u16::MAX).min(width / 2);
    let cell = (width / columns.max(1)).min(5);
    in_rows(Rect { x: area.x + HEAT_LABEL, y: area.y, width, height }, count, cell, usize::from(columns))
}

/// Places of one row each, so many side by side, as far as there is room.
fn in_rows(area: Rect, count: usize, width: u16, columns: usize) -> Vec<Rect> {
    let rows = usize::from(area.height);
    let place = |at: usize| Rect {
        x: area.x + u16::try_from(at % columns).unwrap_or(0) * width,
        y: area.y + u16::try_from(at / columns).unwrap_or(0),
        width,
        height: 1,
    };
    (0..count.min(columns * rows)).map(place).collect()
}

/// The cells on the way from one card to another, without those of the two.
#[must_use]
pub fn path(from: Rect, to: Rect) -> Vec<Position> {
    let middle = |card: Rect| {
        let half = |length: u16| f64::from(length.saturating_sub(1)) / 2.0;
        (f64::from(card.x) + half(card.width), f64::from(card.y) + half(card.height))
    };
    let ((x0, y0), (x1, y1)) = (middle(from), middle(to));
    let steps = (x1 - x0).abs().max((y1 - y0).abs()).ceil().max(1.0);
    let cell = |step: u16| {
        let part = f64::from(step) / steps;
        // Halves are rounded the same way all along, although sums are not exact.
        let round = |value: f64| (value + 1e-6).round() as u16;
        Position { x: round(x0 + (x1 - x0) * part), y: round(y0 + (y1 - y0) * part) }
    };
    (0..=steps as u16).map(cell).filter(|cell| !from.contains(*cell) && !to.contains(*cell)).collect()
}
