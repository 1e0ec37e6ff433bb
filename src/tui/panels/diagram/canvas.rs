//! Draws everything between the node cards. Links are straight lines, a partition is a wall, and
//! messages are labels that move along the links.
//!
//! A label may cover a link, but never a card, the wall or another label.

use std::collections::BTreeSet;

use ratatui::buffer::Buffer;
use ratatui::layout::{Margin, Position, Rect};
use ratatui::style::Style;

use super::link::{Link, overlay};
use super::reset_weight;
use crate::model::topology::Topology;
use crate::model::{ClusterView, LinkRule, NodeView};
use crate::raft::{MessageKind, NodeId, Role};
use crate::tui::flights::Flight;
use crate::tui::panels::links::describe_rule;
use crate::tui::panels::presentation::active_show;
use crate::tui::theme::Slot;
use crate::tui::widgets::context::DrawContext;
use crate::tui::widgets::text::width;

struct Canvas<'a> {
    context: &'a DrawContext<'a>,
    cards: &'a [(&'a NodeView, Rect)],
    area: Rect,
    walls: BTreeSet<Position>,
    /// The areas of the labels drawn so far, including one cell of margin on each side.
    labels: Vec<Rect>,
}

pub(crate) fn draw(context: &DrawContext<'_>, cards: &[(&NodeView, Rect)], area: Rect, buf: &mut Buffer) {
    let mut canvas = Canvas { context, cards, area, walls: BTreeSet::new(), labels: Vec::new() };
    canvas.walls = canvas.find_walls();
    for cell in &canvas.walls {
        buf[*cell]
            .set_char(if context.state.display.is_ascii() { '#' } else { '░' })
            .set_style(reset_weight(context.theme.style(Slot::Bad)));
    }
    canvas.draw_links(buf);
    canvas.draw_flights(buf);
}

/// Returns whether the link from `from` to `to` is blocked.
fn is_blocked(view: &ClusterView, from: NodeId, to: NodeId) -> bool {
    Topology::of(view).measured_link(from, to).reachability.is_blocked()
}

/// Returns whether Raft sends messages between two nodes. Two followers never exchange messages.
fn is_used(view: &ClusterView, ends: [NodeId; 2]) -> bool {
    ends.into_iter().filter_map(|id| view.node(id)?.role).any(|role| role != Role::Follower)
}

impl Canvas<'_> {
    fn card(&self, id: NodeId) -> Option<Rect> {
        self.cards.iter().find(|(node, _)| node.id == id && node.is_running()).map(|(_, card)| *card)
    }

    fn is_on_card(&self, cell: Position) -> bool {
        self.cards.iter().any(|(_, card)| card.contains(cell))
    }

    fn is_free(&self, place: Rect) -> bool {
        self.area.intersection(place) == place
            && !self.labels.iter().any(|label| label.intersects(place))
            && !place.positions().any(|cell| self.is_on_card(cell) || self.walls.contains(&cell))
    }

    /// Writes a label at the free position nearest to `at` in the same row. A label that does not
    /// fit is omitted.
    fn put(&mut self, buf: &mut Buffer, at: Position, text: &str, style: Style) {
        let text = self.context.glyphs.transliterate(text);
        let columns = width(&text);
        let middle = at.x.saturating_sub(columns / 2);
        let mut nearest = (0..=columns / 2).flat_map(|by| [middle.saturating_add(by), middle.saturating_sub(by)]);
        let Some(start) = nearest.find(|x| self.is_free(Rect::new(*x, at.y, columns, 1))) else { return };
        self.labels.push(Rect::new(start.saturating_sub(1), at.y, columns + 2, 1));
        buf.set_string(start, at.y, text, reset_weight(style));
    }

    /// Returns the cells of the wall that depicts a partition. They lie halfway between two sides.
    /// There is no wall unless each side's nodes are adjacent, because it would split a side.
    fn find_walls(&self) -> BTreeSet<Position> {
        let cards: Vec<_> =
            self.cards.iter().filter_map(|(node, card)| Some((*card, self.context.group(node.id)?))).collect();
        let borders = cards.iter().zip(cards.iter().cycle().skip(1)).filter(|(one, next)| one.1 != next.1).count();
        if borders == 0 || borders != cards.iter().map(|(_, group)| group).collect::<BTreeSet<_>>().len() {
            return BTreeSet::new();
        }
        // Count the cells between a group's cards as that group's territory. The wall runs between
        // territories, so it then crosses no working link.
        let mut territory: Vec<_> = cards.iter().map(|(card, group)| (*card, group)).collect();
        for (at, (card, group)) in cards.iter().enumerate() {
            let next = cards[at + 1..].iter().chain(&cards[..at]).find(|(_, other)| other == group);
            let path = next.map_or_default(|(next, _)| Link::between(*card, *next).path());
            for row in path.chunk_by(|one, other| one.y == other.y) {
                let cells = row.iter().map(|cell| Rect::new(cell.x, cell.y, 1, 1));
                territory.extend(cells.reduce(Rect::union).map(|part| (part, group)));
            }
        }
        let nearest = |Position { x, y }| {
            let gap = |at: u16, from: u16, end: u16| u64::from(at.abs_diff(at.clamp(from, end - 1)));
            // A cell is twice as high as it is wide, so a squared vertical distance counts four
            // times.
            let distance = |part: &Rect| gap(x, part.x, part.right()).pow(2) + 4 * gap(y, part.y, part.bottom()).pow(2);
            territory.iter().min_by_key(|(part, _)| distance(part)).map(|(_, group)| *group)
        };
        let area = self.area;
        let groups = self.area.positions().map(nearest).collect::<Vec<_>>();
        let group_at = |x: u16, y: u16| {
            let within = |at: u16, from: u16, size: u16| usize::from(at.saturating_sub(from).min(size - 1));
            groups[within(y, area.y, area.height) * usize::from(area.width) + within(x, area.x, area.width)]
        };
        let is_wall = |cell: &Position| {
            // A cell is part of the wall if its right or lower neighbor belongs to another group.
            // If the upper neighbor is on a card, check that one too. The wall cannot cover a card,
            // and this row may be the only free one below that card.
            let above = Some(Position { y: cell.y.saturating_sub(1), ..*cell }).filter(|above| self.is_on_card(*above));
            let mut around = [(cell.x + 1, cell.y), (cell.x, cell.y + 1)].into_iter().chain(above.map(Into::into));
            !self.is_on_card(*cell) && around.any(|(x, y)| group_at(x, y) != group_at(cell.x, cell.y))
        };
        area.positions().filter(is_wall).collect()
    }

    /// Draws the links of leaders and candidates, and those that have a fault.
    fn draw_links(&mut self, buf: &mut Buffer) {
        let context = self.context;
        let view = self.context.view;
        let running: Vec<_> = self.cards.iter().filter(|(node, _)| node.is_running()).collect();
        let pairs =
            running.iter().enumerate().flat_map(|(at, one)| running[at + 1..].iter().map(move |other| (one, other)));
        let mut labels = Vec::new();
        for ((one, from), (other, to)) in pairs {
            if context.group(one.id) != context.group(other.id) && !self.walls.is_empty() {
                continue;
            }
            let (there, back) = (is_blocked(view, one.id, other.id), is_blocked(view, other.id, one.id));
            let mut rules = view.rules_on(one.id, other.id).chain(view.rules_on(other.id, one.id));
            // Hide the link faults that a presentation uses to set up its scene.
            let rule = rules.find(|rule| *rule != LinkRule::Cut { kind: None } && active_show(context.state).is_none());
            if !(is_used(view, [one.id, other.id]) || there || back || rule.is_some()) {
                continue;
            }
            let link = Link::between(*from, *to);
            self.draw_line(link, [*from, *to], buf);
            let path = link.path();
            // Mark a blocked link with a cross. Put it near the receiver if one direction is
            // blocked, and in the middle if both are.
            let at = |quarters: usize| path.get(path.len() * quarters / 4).copied();
            let cross = at(2 + usize::from(there) - usize::from(back)).filter(|_| there || back);
            labels.extend(cross.map(|cell| (cell, context.glyphs.bad.to_owned(), Slot::Bad)));
            labels.extend(at(2).zip(rule).map(|(cell, rule)| (cell, describe_rule(rule), Slot::Warn)));
        }
        for (cell, text, slot) in labels {
            self.put(buf, cell, &format!(" {text} "), context.theme.style(slot));
        }
    }

    fn draw_line(&self, link: Link, ends: [Rect; 2], buf: &mut Buffer) {
        let style = reset_weight(self.context.theme.style(Slot::Muted));
        let cells = if self.context.state.display.is_ascii() { link.ascii() } else { link.braille() };
        // Leave a gap around the cards that the line only passes, so that it does not seem to end there.
        let passed = self.cards.iter().map(|(_, card)| *card).filter(|card| !ends.contains(card));
        let gaps: Vec<_> = passed.map(|card| card.outer(Margin::new(2, 1))).collect();
        for (cell, symbol) in cells {
            if self.is_on_card(cell) || gaps.iter().any(|gap| gap.contains(cell)) {
                continue;
            }
            let symbol = overlay(buf[cell].symbol(), symbol);
            buf[cell].set_char(symbol).set_style(style);
        }
        link.join_cards(buf);
    }

    /// Draws one message per link and direction, preferring the newest that is not a heartbeat.
    fn draw_flights(&mut self, buf: &mut Buffer) {
        let DrawContext { state, theme, glyphs, .. } = self.context;
        // Hide heartbeats when animation is off, because they would only blink.
        let mut flights: Vec<_> = state
            .panels
            .diagram
            .flights()
            .iter()
            .rev()
            .filter(|flight| state.display.is_animated() || !flight.is_heartbeat)
            .collect();
        flights.retain(|flight| is_used(self.context.view, [flight.from, flight.message.to]));
        flights.sort_by_key(|flight| flight.is_heartbeat);
        let mut used = BTreeSet::new();
        for flight in flights.into_iter().filter(|flight| used.insert((flight.from, flight.message.to))) {
            let cards = self.card(flight.from).zip(self.card(flight.message.to));
            let Some((from, to)) = cards.filter(|(from, to)| from != to) else { continue };
            let path = Link::between(from, to).path();
            let wall = path.iter().position(|cell| self.walls.contains(cell));
            if wall.is_some() && !flight.is_lost() && self.context.view.is_cut_by_rule(flight.from, flight.message.to) {
                continue;
            }
            // A lost message stops at the wall that depicts a partition, or else halfway along its
            // link.
            let length =
                wall.filter(|_| flight.is_lost()).map_or_else(|| path.len().saturating_sub(1), |wall| 2 * wall);
            let part = if state.display.is_animated() { flight.progress() } else { 0.5 };
            let Some(cell) = path.get((part * length as f64).round() as usize).copied() else { continue };
            if flight.has_vanished() && wall.is_some() && !self.is_on_card(cell) {
                buf[cell].set_symbol(glyphs.bad);
            } else if flight.has_vanished() {
                self.put(buf, cell, glyphs.bad, theme.style(Slot::Bad));
            } else if flight.is_heartbeat {
                self.put(buf, cell, glyphs.heartbeat, theme.style(Slot::Leader));
            } else {
                let (word, slot) = label(flight, self.context.view);
                let text = match from.x.cmp(&to.x) {
                    std::cmp::Ordering::Less => format!(" {word} {}", glyphs.after),
                    std::cmp::Ordering::Greater => format!("{} {word} ", glyphs.before),
                    std::cmp::Ordering::Equal => {
                        format!("{word} {}", if from.y < to.y { glyphs.below } else { glyphs.up })
                    }
                };
                self.put(buf, cell, &text, theme.style(slot));
            }
        }
    }
}

/// Returns a short label and a style slot for a message.
fn label(flight: &Flight, view: &ClusterView) -> (String, Slot) {
    let message = &flight.message;
    let says_yes = message.is_success == Some(true);
    let (word, slot) = match message.kind {
        MessageKind::AppendEntries if let Some(index) = message.index.filter(|_| view.load.is_none()) => {
            let value = view.node(flight.from).and_then(|node| node.content_at(index)?.value());
            return (value.map_or_else(|| format!("entry {index}"), str::to_owned), Slot::Leader);
        }
        MessageKind::AppendEntries | MessageKind::Heartbeat => ("entries", Slot::Leader),
        MessageKind::AppendEntriesReply if says_yes => ("ok", Slot::Ok),
        MessageKind::PreVote => ("pre-vote", Slot::PreCandidate),
        MessageKind::RequestVote | MessageKind::TransferVote => ("vote", Slot::Candidate),
        MessageKind::PreVoteReply | MessageKind::RequestVoteReply if says_yes => ("yes", Slot::Ok),
        MessageKind::AppendEntriesReply | MessageKind::PreVoteReply | MessageKind::RequestVoteReply => {
            ("no", Slot::Warn)
        }
        MessageKind::InstallSnapshot => ("snapshot", Slot::Info),
        MessageKind::ReadIndex => ("read?", Slot::Info),
        MessageKind::InstallSnapshotReply | MessageKind::ReadIndexReply => ("ok", Slot::Info),
        MessageKind::TimeoutNow => ("take over", Slot::Leader),
        MessageKind::LostEntries => ("entries lost", Slot::Warn),
        MessageKind::Removed => ("removed", Slot::Warn),
    };
    (word.to_owned(), slot)
}
