//! The cluster as a diagram: a card for each node, the links and messages between them, and a
//! caption.

mod canvas;
mod caption;
mod cards;

use ratatui::buffer::Buffer;
use ratatui::style::{Modifier, Style};

use super::heat;
use super::nodes::Context;
use super::widgets::{Frame, Pen, pane, span};
use crate::tui::action::BrowseAction;
use crate::tui::elements::Pane;
use crate::tui::layout::Areas;
use crate::tui::places::{self, Places};
use crate::tui::state::{self, InputMode, State};
use crate::tui::theme::{Slot, Theme};

pub(super) fn draw(state: &State, theme: &Theme, areas: &Areas, buf: &mut Buffer) {
    if areas.picture.is_empty() {
        return;
    }
    let (is_staged, has_table) = (state::shown(state).is_some(), !areas.nodes.is_empty());
    let key = |action| state.keymap.key_of(action);
    let keys = if has_table {
        format!("1-9 select  Enter details  {} enlarges", key(BrowseAction::Zoom))
    } else {
        format!("1-9 select  {} table", key(BrowseAction::Picture))
    };
    let note = [span(keys, theme.style(Slot::Muted))];
    let focused = state.focus == Pane::Nodes && !has_table && !is_staged;
    let frame = Frame { title: "Cluster", note: if is_staged { &[] } else { &note }, focused, boxed: areas.boxed };
    let inner = pane(state, theme, areas.picture, buf, &frame);
    // Leave the diagram empty behind a pop-up, which would cut the cards in half.
    let is_below = matches!(state.mode, InputMode::Drills(_)) && state.drill.is_some() && has_table;
    if !is_below && !matches!(state.mode, InputMode::Browse | InputMode::Prompt(_)) {
        return;
    }
    let context = Context::new(state, theme);
    // A presentation shows its own text instead of the caption.
    let room = if is_staged { inner } else { places::room(inner) };
    let nodes = state.seats.order(&state.view);
    let places = places::places(room, nodes.len());
    let placed: Vec<_> = nodes.into_iter().zip(places.all().iter().copied()).collect();
    match &places {
        Places::Heat(cells) => heat::draw(&context, cells, room, buf),
        Places::Ring(_) => canvas::draw(&context, &placed, room, buf),
        Places::Grid(_) | Places::Tiles(_) => {}
    }
    for (node, place) in placed {
        match places {
            Places::Ring(_) | Places::Grid(_) => cards::draw_card(&context, node, place, has_table, buf),
            Places::Tiles(_) => cards::draw_tile(&context, node, place, buf),
            Places::Heat(_) => {}
        }
    }
    if room != inner {
        let pen = &mut Pen::new(buf, inner, inner.height - 1, state);
        match places {
            _ if state.view.members.is_joint() => caption::majorities(&context, pen),
            Places::Heat(_) => heat::legend(&context, pen),
            _ => _ = pen.skip(1).put(&caption::sentence(&state.view).unwrap_or_default(), theme.style(Slot::Text)),
        }
    }
}

/// Returns `style` extended to clear any bold or dim modifier that the cell already has.
fn alone(style: Style) -> Style {
    Style::new().remove_modifier(Modifier::BOLD | Modifier::DIM).patch(style)
}
