//! Positions the nodes of the diagram on a ring, or in rows if a ring does not fit.
//!
//! Positions depend only on the node count and the area, so nodes do not move when roles change.
//! Cards never overlap or leave the area.

use std::f64::consts::TAU;

use ratatui::layout::Rect;

use super::link::Link;
use crate::model::{ClusterView, NodeView, RunState};
use crate::raft::NodeId;

/// The possible card sizes, including the frame, largest first.
const CARDS: [(u16, u16); 6] = [(36, 7), (28, 7), (24, 4), (23, 3), (19, 3), (17, 3)];

/// The minimum height of the area for the largest cards, which show the name in large letters.
const LARGE_CARDS_MIN_HEIGHT: u16 = 23;

/// The maximum percentage of the area that cards may cover. The rest is for links and messages.
const MAX_COVERAGE_PERCENT: u32 = 33;

/// The minimum number of cells between two cards, so that a moving message is visible.
const MIN_LINK_LENGTH: usize = 3;

/// The possible tile widths, widest first.
const TILES: [u16; 4] = [26, 17, 9, 5];

/// Clusters with more nodes than this are drawn as a heat grid, with one symbol per node.
const TILES_MAX: usize = 30;
/// The width of a heat grid's row label, which names the row's first node.
pub(crate) const HEAT_LABEL: u16 = 6;

/// The minimum height at which the diagram has a caption.
const CAPTION_MIN_HEIGHT: u16 = 9;

/// The order of the nodes in the diagram. A new node is placed next to a crashed one. If it
/// replaces that node, it then takes over the same position.
#[derive(Clone, Debug, Default)]
pub(crate) struct RingOrder(Vec<NodeId>);

impl RingOrder {
    /// Stores the order of the nodes in `view`, so that they keep their places in later views.
    pub(crate) fn observe(&mut self, view: &ClusterView) {
        self.0 = self.order(view).iter().map(|node| node.id).collect();
    }

    pub(crate) fn order<'a>(&self, view: &'a ClusterView) -> Vec<&'a NodeView> {
        let mut seated: Vec<_> = self.0.iter().filter_map(|id| view.node(*id)).collect();
        let is_vacant = |id: &NodeId| {
            view.node(*id).is_none_or(|node| matches!(node.run_state, RunState::Crashed { .. } | RunState::Stopped))
        };
        let index = self.0.iter().position(is_vacant).unwrap_or(seated.len());
        seated.splice(index..index, view.nodes.iter().filter(|node| !self.0.contains(&node.id)));
        seated
    }
}

/// The area of each node in the diagram.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Placement {
    /// One card per node, arranged in a ring clockwise from the top.
    Ring(Vec<Rect>),
    /// Cards in rows, without links between them.
    Grid(Vec<Rect>),
    /// One-line tiles in rows. Tiles that do not fit are omitted.
    Tiles(Vec<Rect>),
    /// A heat grid, with one symbol per node. Each full row holds a multiple of ten nodes. Nodes
    /// that do not fit are omitted.
    Heat(Vec<Rect>),
}

impl Placement {
    /// Returns the areas, in node order.
    pub(crate) fn all(&self) -> &[Rect] {
        let (Self::Ring(all) | Self::Grid(all) | Self::Tiles(all) | Self::Heat(all)) = self;
        all
    }
}

/// Returns the part of the diagram that is available for nodes, excluding the caption.
pub(crate) const fn node_area(inner: Rect) -> Rect {
    let caption = if inner.height >= CAPTION_MIN_HEIGHT { 1 } else { 0 };
    Rect { height: inner.height - caption, ..inner }
}

/// Lays out `count` nodes within `area`.
pub(crate) fn place_nodes(area: Rect, count: usize) -> Placement {
    if count > TILES_MAX {
        return Placement::Heat(heat(area, count));
    }
    let sizes = if area.height < LARGE_CARDS_MIN_HEIGHT { &CARDS[2..] } else { &CARDS };
    let ring = sizes.iter().find_map(|size| ring(area, count, *size)).map(Placement::Ring);
    let grid = || sizes.iter().find_map(|size| grid(area, count, *size)).map(Placement::Grid);
    ring.or_else(grid).unwrap_or_else(|| Placement::Tiles(tiles(area, count)))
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
    if area.width < width || area.height < height || covered * 100 > area.area() * MAX_COVERAGE_PERCENT {
        return None;
    }
    let (free_x, free_y) = (f64::from(area.width - width) / 2.0, f64::from(area.height - height) / 2.0);
    let place = |at: usize| {
        let angle = TAU * at as f64 / count as f64 - TAU / 4.0;
        // A single node is centered.
        let (x, y) = if count == 1 { (0.0, 0.0) } else { (angle.cos(), angle.sin()) };
        // With an odd number of nodes, none sits at the very bottom of the ring. Stretch the ring
        // so that the lowest nodes reach the bottom of the area.
        let lowest = if count % 2 == 1 && count > 1 { (TAU / 2.0 / count as f64).cos() } else { 1.0 };
        let (x, y) = ((free_x * (1.0 + x)).round() as u16, (2.0 * free_y * (1.0 + y) / (1.0 + lowest)).round() as u16);
        Rect { x: area.x + x, y: area.y + y, width, height }
    };
    let cards: Vec<Rect> = (0..count).map(place).collect();
    let apart = |one: &Rect, other: &Rect| {
        let margin =
            Rect::new(one.x.saturating_sub(3), one.y.saturating_sub(1), one.width + 6, one.height + 1 + one.y.min(1));
        !margin.intersects(*other) && Link::between(*one, *other).path().len() >= MIN_LINK_LENGTH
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
    // Reserve the last row for the names of unhealthy nodes.
    let (width, height) = (area.width.saturating_sub(HEAT_LABEL), area.height.saturating_sub(1));
    let wanted = count.div_ceil(usize::from(height.max(1))).next_multiple_of(10);
    let columns = u16::try_from(wanted).unwrap_or(u16::MAX).min(width / 2);
    let cell = (width / columns.max(1)).min(5);
    in_rows(Rect { x: area.x + HEAT_LABEL, y: area.y, width, height }, count, cell, usize::from(columns))
}

/// Returns up to `count` one-line areas, arranged in `columns` columns.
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
