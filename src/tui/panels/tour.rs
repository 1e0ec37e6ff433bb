//! The guided tour for people who are new to Raft.
//!
//! Each step tells the user which keys to press, and ends when the cluster shows the result. The
//! tour itself only selects nodes and pauses the clock.

use ratatui::buffer::Buffer;

use super::diagram::placement;
use crate::diagnosis::entries;
use crate::model::{ClusterView, Feature, Hosting, NodeView, Operation};
use crate::raft::NodeId;
use crate::tui::action::BrowseAction;
use crate::tui::effect::Effect;
use crate::tui::elements::Tone;
use crate::tui::layout::Areas;
use crate::tui::state::State;
use crate::tui::theme::{Slot, Theme};
use crate::tui::update::{send, toast};
use crate::tui::widgets::frame::{PaneFrame, draw_frame};
use crate::tui::widgets::text::{span, width, wrap_to_rows};
use crate::tui::widgets::writer::LineWriter;
use crate::util::units::or_dash;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TourStep {
    Leader,
    Write,
    Log,
    Crash,
    Restart,
    Partition,
    MinorityWrite,
    Heal,
    End,
}

/// The state of a tour.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tour {
    pub step: TourStep,
    /// The leader to which the text of `step` refers.
    pub leader: Option<NodeId>,
    /// The value that the leader on the minority side of the partition accepted but could not
    /// commit.
    pub lost: Option<String>,
    /// The number of commands that had been applied when `step` began.
    applied: u64,
}

impl Tour {
    pub(crate) fn at(step: TourStep, view: &ClusterView) -> Self {
        Self { step, leader: view.leader().map(|leader| leader.id), lost: None, applied: view.clients.applied }
    }

    /// Returns the next step, if the cluster shows that this one is done.
    pub(crate) fn next(&self, view: &ClusterView) -> Option<Self> {
        let is_settled = view.leader().is_some() && entries::find_anomalies(view).is_empty();
        let successor = view
            .leader()
            .filter(|now| Some(now.id) != self.leader && now.commit.and_then(|it| now.term_at(it)) == now.term);
        let is_cut_off = |id| !view.members.is_majority(|voter| !view.is_parted_by_rule(id, voter));
        let keep = |step| Self { step, ..self.clone() };
        match self.step {
            TourStep::Write if view.clients.applied > self.applied => Some(Self::at(TourStep::Log, view)),
            TourStep::Crash if successor.is_some() => Some(keep(TourStep::Restart)),
            TourStep::Restart if view.nodes.iter().all(NodeView::is_running) && (is_settled || view.load.is_some()) => {
                Some(Self::at(TourStep::Partition, view))
            }
            TourStep::Partition if self.leader.is_some_and(is_cut_off) => Some(keep(TourStep::MinorityWrite)),
            TourStep::Partition if successor.is_some() => Some(Self::at(TourStep::Partition, view)),
            TourStep::MinorityWrite if view.links.is_empty() => Some(Self::at(TourStep::Partition, view)),
            TourStep::MinorityWrite if successor.is_some() => {
                let lost = entries::conflicting_write(view).map(|write| write.value);
                Some(Self { lost, ..keep(TourStep::Heal) })
            }
            TourStep::Heal if view.links.is_empty() && (is_settled || view.load.is_some()) => Some(keep(TourStep::End)),
            _ => None,
        }
    }
}

/// Returns whether the tour can run on this cluster.
pub(crate) fn suits(view: &ClusterView) -> bool {
    view.session.hosting != Hosting::Attached && view.has(Feature::Control) && view.nodes.len() >= 3
}

/// Starts the tour, or says why this cluster does not suit it.
pub(crate) fn begin(state: &mut State) {
    if !suits(&state.view) {
        let reason = "the tour needs its own cluster of at least 3 raft-tui nodes: run raft-tui --tour";
        return toast(state, Tone::Warn, reason.to_owned());
    }
    state.tour = Some(Tour::at(TourStep::Leader, &state.view));
}

/// Handles Enter. Returns false unless the tour was waiting for it.
pub(crate) fn confirm(state: &mut State) -> bool {
    let Some(tour) = &state.tour else { return false };
    let next = match tour.step {
        TourStep::Leader => Some(TourStep::Write),
        TourStep::Log => Some(TourStep::Crash),
        TourStep::End => None,
        TourStep::Write
        | TourStep::Crash
        | TourStep::Restart
        | TourStep::Partition
        | TourStep::MinorityWrite
        | TourStep::Heal => {
            return false;
        }
    };
    enter(state, next.map(|step| Tour::at(step, &state.view)));
    true
}

fn enter(state: &mut State, tour: Option<Tour>) {
    if let Some(leader) = tour.as_ref().and_then(|tour| tour.leader).filter(|_| state.menu.is_none()) {
        state.panels.nodes.select(leader);
    }
    state.tour = tour;
    state.display.invalidate();
}

/// Goes to the next step if this one is done, and pauses or resumes the clock.
pub(crate) fn step(state: &mut State) -> Vec<Effect> {
    let Some(tour) = &state.tour else { return Vec::new() };
    if let Some(next) = tour.next(&state.view) {
        let pauses = matches!(next.step, TourStep::Partition | TourStep::Heal);
        enter(state, Some(next));
        return if pauses { send(state, Operation::Stop) } else { Vec::new() };
    }
    let has_acted = state.requests.pending().last().is_some_and(|pending| {
        pending.id + 1 == state.requests.next_id()
            && matches!(
                (tour.step, &pending.operation),
                (TourStep::MinorityWrite, Operation::Submit { .. }) | (TourStep::Heal, Operation::Heal)
            )
    });
    if has_acted { send(state, Operation::Resume) } else { Vec::new() }
}

pub(crate) fn draw(state: &State, theme: &Theme, areas: &Areas, buf: &mut Buffer) {
    let Some(tour) = state.tour.as_ref().filter(|_| !areas.tour.is_empty()) else { return };
    let (explanation, instruction, node) = texts(state, tour);
    let title = format!("Tour {}/{}", tour.step as usize + 1, TourStep::End as usize + 1);
    let note = [span("Esc exits", theme.style(Slot::Muted))];
    let inner = draw_frame(
        state,
        theme,
        areas.tour,
        buf,
        &PaneFrame { title: &title, note: &note, focused: true, boxed: true },
    );
    let last = inner.height.saturating_sub(1);
    let lines = wrap_to_rows(&explanation, inner.width.saturating_sub(2), last.into(), state.glyphs());
    for (row, line) in (0..).zip(lines) {
        LineWriter::new(buf, inner, row, state).skip(1).write(&line, theme.style(Slot::Text));
    }
    LineWriter::new(buf, inner, last, state).skip(1).write(&instruction, theme.style(Slot::Key));

    let glyphs = state.glyphs();
    let (row, x, arrow) = match node {
        Some(node) => {
            let x = card_column(state, areas, node).unwrap_or(0).min(areas.tour.width.saturating_sub(24));
            (0, x.max(width(&title) + 5), format!(" {} {node} ", glyphs.up))
        }
        None if instruction.is_empty() || areas.log.is_empty() => return,
        None => (areas.tour.height - 1, areas.log.x + areas.log.width / 3, format!(" {} the logs ", glyphs.below)),
    };
    LineWriter::new(buf, areas.tour, row, state).advance_to(x).write(&arrow, theme.style(Slot::Cursor));
}

fn card_column(state: &State, areas: &Areas, id: NodeId) -> Option<u16> {
    let seat = state
        .panels
        .diagram
        .ring_order()
        .order(&state.view)
        .iter()
        .position(|node| node.id == id)
        .filter(|_| !areas.diagram.is_empty())?;
    let places = placement::place_nodes(areas.cards(), state.view.nodes.len());
    places.all().get(seat).map(|card| card.x + card.width / 3)
}

/// Returns the current tour step's explanation, its instruction, and the node at which the tour's
/// arrow points. Without a node, the arrow points at the logs.
fn texts(state: &State, tour: &Tour) -> (String, String, Option<NodeId>) {
    let view = &state.view;
    let Some(leader) = view.leader() else {
        let text = "There is no leader, so no heartbeats arrive. The first node whose timeout expires asks for votes.";
        return (text.into(), String::new(), None);
    };
    let id = leader.id;
    let old = tour.leader.unwrap_or(leader.id);
    let term = or_dash(leader.term);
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
            format!("Your write is committed: at least {majority} nodes have it on disk. Only then does the client get an answer. Raft added the * entries itself."),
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
            format!("{}Now split the network, with the leader {id} on the smaller side.", if view.stopped { "The clock is paused, to give you time. " } else { "" }),
            format!("Press {}, then Enter.", key(BrowseAction::Partition)),
            Some(id),
        ),
        (TourStep::MinorityWrite, _) if view.stopped && id == old => {
            (format!("{old} is cut off from the majority, but has not noticed yet. It will still accept a write."), write("Rome"), Some(old))
        }
        (TourStep::MinorityWrite, _) => {
            (format!("{old} cannot commit anything without a majority. The other side elects a new leader."), String::new(), Some(old))
        }
        (TourStep::Heal, lost) => {
            let conflict = lost.as_ref().map(|value| format!(" {old} has {value} where {id} has another entry: the logs conflict."));
            let text = format!("The majority elected {id}, and only {id} can commit.{}", conflict.unwrap_or_default());
            (text, format!("Press {} to heal the network.", key(BrowseAction::Heal)), lost.is_none().then_some(id))
        }
        (TourStep::End, lost) => {
            let replaced = lost.as_ref().map(|value| format!(" {id} replaced {value}. That entry was never committed, so no promise was broken."));
            let keys = format!("Press Enter to finish. {} lists all keys, and {} explains any problem.", key(BrowseAction::Help), key(BrowseAction::Why));
            (format!("The logs agree again.{}", replaced.unwrap_or_default()), keys, None)
        }
    }
}
