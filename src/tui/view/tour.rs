//! The box of the tour: an explanation, what to press, and an arrow to what it is about.

use ratatui::buffer::Buffer;

use super::widgets::{Frame, Pen, pane, span, width, wrap};
use crate::raft::NodeId;
use crate::tui::action::BrowseAction;
use crate::tui::glyphs::Glyphs;
use crate::tui::layout::Areas;
use crate::tui::places;
use crate::tui::state::State;
use crate::tui::theme::{Slot, Theme};
use crate::tui::tour::{Tour, TourStep};
use crate::util::units::or_dash;

pub(super) fn draw(state: &State, theme: &Theme, areas: &Areas, buf: &mut Buffer) {
    let Some(tour) = state.tour.as_ref().filter(|_| !areas.tour.is_empty()) else { return };
    let (explanation, instruction, node) = texts(state, tour);
    let title = format!("Tour {}/{}", tour.step as usize + 1, TourStep::End as usize + 1);
    let note = [span("Esc exits", theme.style(Slot::Muted))];
    let inner = pane(state, theme, areas.tour, buf, &Frame { title: &title, note: &note, focused: true, boxed: true });
    let last = inner.height.saturating_sub(1);
    for (row, line) in (0..last).zip(wrap(&explanation, inner.width.saturating_sub(2))) {
        Pen::new(buf, inner, row, state).skip(1).put(&line, theme.style(Slot::Text));
    }
    Pen::new(buf, inner, last, state).skip(1).put(&instruction, theme.style(Slot::Key));

    let glyphs = Glyphs::of(state.ascii);
    let (row, x, arrow) = match node {
        Some(node) => {
            let x = card_column(state, areas, node).unwrap_or(0).min(areas.tour.width.saturating_sub(24));
            (0, x.max(width(&title) + 5), format!(" {} {node} ", glyphs.up))
        }
        None if instruction.is_empty() || areas.log.is_empty() => return,
        None => (areas.tour.height - 1, areas.log.x + areas.log.width / 3, format!(" {} the logs ", glyphs.below)),
    };
    Pen::new(buf, areas.tour, row, state).to(x).put(&arrow, theme.style(Slot::Cursor));
}

fn card_column(state: &State, areas: &Areas, id: NodeId) -> Option<u16> {
    let seat =
        state.seats.order(&state.view).iter().position(|node| node.id == id).filter(|_| !areas.picture.is_empty())?;
    let places = places::places(places::room(areas.inner(areas.picture)), state.view.nodes.len());
    places.all().get(seat).map(|card| card.x + card.width / 3)
}

/// Returns the explanation, the instruction, and the node to point at. Without a node, the arrow
/// points at the logs.
fn texts(state: &State, tour: &Tour) -> (String, String, Option<NodeId>) {
    let view = &state.view;
    let Some(leader) = view.leader() else {
        let text = "There is no leader, so no heartbeats arrive. The first node whose timeout expires asks for votes.";
        return (text.into(), String::new(), None);
    };
    let (id, old, term) = (leader.id, tour.leader.unwrap_or(leader.id), or_dash(leader.term));
    let majority = format!("{} of {}", view.quorum(), view.members.voters().len());
    let key = |action| state.keymap.key_of(action);
    let write = |value: &str| format!("Press {}, type SET city {value}, and press Enter.", key(BrowseAction::Submit));
    let enter = || "Press Enter to continue.".to_owned();
    match (tour.step, &tour.lost) {
        (TourStep::Leader, _) => (
            format!("{id} is the leader: it takes all writes. It won the election for term {term}. Every election starts a new term, and a term has at most one leader."),
            enter(),
            Some(id),
        ),
        (TourStep::Write, _) => (
            "Each node keeps a log: a numbered list of entries. The leader adds each write to its log and sends it to the others.".into(),
            write("Oslo"),
            None,
        ),
        (TourStep::Log, _) => (
            format!("Your write is [committed]: at least {majority} nodes have it on disk. Only then does the client get an answer. Raft added the * entries itself."),
            enter(),
            None,
        ),
        (TourStep::Crash, _) if id == old => (
            format!("A committed write survives a crash. Any {majority} nodes can elect a new leader."),
            format!("Press {} to crash {id}.", state.keys_for(id, BrowseAction::Crash)),
            Some(id),
        ),
        (TourStep::Crash | TourStep::Restart, _) => {
            let down = view.nodes.iter().find(|node| !node.is_running()).map(|node| node.id);
            let restart = down.map(|it| format!("Press {} to restart {it}.", state.keys_for(it, BrowseAction::Restart)));
            (format!("{id} won the election for term {term}, and it has your write."), restart.unwrap_or_default(), Some(id))
        }
        (TourStep::Partition, _) => (
            format!("The tour has paused the clock, to give you time. Now split the network, with the leader {id} on the smaller side."),
            format!("Press {}, then P, then Enter.", key(BrowseAction::Partition)),
            Some(id),
        ),
        (TourStep::MinorityWrite, _) if view.stopped && id == old => {
            (format!("{old} is cut off from the majority, but has not noticed yet. It will still accept a write."), write("Rome"), Some(old))
        }
        (TourStep::MinorityWrite, _) => {
            (format!("{old} cannot commit anything without a majority. The other side elects a new leader."), String::new(), Some(old))
        }
        (TourStep::Heal, lost) => {
            let conflict = lost.as_ref().map(|value| format!(" {old} has !{value}! where {id} has another entry: the logs conflict."));
            let text = format!("The majority elected {id}, and only {id} can commit.{}", conflict.unwrap_or_default());
            (text, format!("Press {} to heal the network.", key(BrowseAction::Heal)), lost.is_none().then_some(id))
        }
        (TourStep::End, lost) => {
            let replaced = lost.as_ref().map(|value| format!(" {id} replaced {value}. That write was never acknowledged, so no promise was broken."));
            let keys = format!("Press Enter to finish. {} lists all keys, and {} explains any problem.", key(BrowseAction::Help), key(BrowseAction::Why));
            (format!("The logs agree again.{}", replaced.unwrap_or_default()), keys, None)
        }
    }
}
