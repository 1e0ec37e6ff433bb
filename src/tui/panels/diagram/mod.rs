//! The cluster as a diagram: a card for each node, the links and messages between them, and a
//! caption.

mod canvas;
mod cards;
mod heat;
pub mod link;
pub mod placement;

use std::time::Duration;

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::{Modifier, Style};
use ratatui::widgets::Widget;

use self::placement::{Placement, RingOrder};
use super::presentation::active_show;
use crate::diagnosis::entries::{self, ConflictingWrite};
use crate::diagnosis::{self, Presence, Reason, paper_rules};
use crate::model::topology::Topology;
use crate::model::{ClusterView, Feature, NodeView};
use crate::raft::event::ProgressMode;
use crate::raft::{NodeId, Role, format_node_ids};
use crate::tui::action::BrowseAction;
use crate::tui::elements::{Pane, Tone};
use crate::tui::flights::Flights;
use crate::tui::layout::{self, Areas};
use crate::tui::state::{InputMode, State};
use crate::tui::theme::{Slot, Theme};
use crate::tui::update::toast;
use crate::tui::widgets::context::DrawContext;
use crate::tui::widgets::frame::{PaneFrame, draw_frame};
use crate::tui::widgets::text::span;
use crate::tui::widgets::writer::LineWriter;

/// The node order and the animated messages of the diagram.
#[derive(Clone, Debug, Default)]
pub struct DiagramPanel {
    flights: Flights,
    ring_order: RingOrder,
}

impl DiagramPanel {
    pub(crate) fn flights(&self) -> &Flights {
        &self.flights
    }

    pub(crate) fn set_flights(&mut self, flights: Flights) {
        self.flights = flights;
    }

    pub(crate) fn ring_order(&self) -> &RingOrder {
        &self.ring_order
    }

    /// Updates the diagram from a new view. Messages are tracked only while the diagram is visible.
    pub(crate) fn observe(&mut self, view: &ClusterView, is_visible: bool) {
        self.ring_order.observe(view);
        if is_visible {
            self.flights.observe(view);
        }
    }

    /// Advances the animation by `elapsed` of real time.
    pub(crate) fn advance(&mut self, elapsed: Duration) {
        self.flights.advance(elapsed);
    }
}

/// Shows or hides the diagram of the cluster.
pub(crate) fn toggle(state: &mut State) {
    if active_show(state).is_some() {
        return toast(state, Tone::Info, String::from("the node table is on the full dashboard: press Esc"));
    }
    state.layout.toggle_diagram();
    state.panels.diagram.set_flights(Flights::default());
}

pub(crate) fn draw(state: &State, theme: &Theme, areas: &Areas, buf: &mut Buffer) {
    if areas.diagram.is_empty() {
        return;
    }
    let is_presenting = active_show(state).is_some();
    let has_table = !areas.nodes.is_empty();
    let key = |action| state.keymap.key_of(action);
    let keys = if has_table {
        format!("1-9 select  Enter details  {} enlarges", key(BrowseAction::Zoom))
    } else {
        format!("1-9 select  {} table", key(BrowseAction::Diagram))
    };
    let note = [span(keys, theme.style(Slot::Muted))];
    let has_keys = !is_presenting && !layout::is_popup_docked(state);
    let focused = state.layout.focus() == Pane::Nodes && !has_table && has_keys;
    let frame = PaneFrame { title: "Cluster", note: if has_keys { &note } else { &[] }, focused, boxed: areas.boxed };
    let inner = if areas.is_compact { areas.diagram } else { draw_frame(state, theme, areas.diagram, buf, &frame) };
    // Leave the diagram empty behind a pop-up, which would cut the node cards in half.
    if !layout::is_popup_docked(state) && !matches!(state.mode, InputMode::Browse | InputMode::Prompt(_)) {
        return;
    }
    let mut context = DrawContext::new(state, theme);
    if let InputMode::Partition(draft) = &state.mode
        && let draft = draft.effective(&state.view)
        && draft.cuts()
    {
        context.groups = draft.sides().into_iter().map(|(_, members)| members).collect();
    }
    // A presentation shows its own text instead of the caption.
    let content_area = if is_presenting { inner } else { areas.cards().intersection(inner) };
    Diagram { context, has_table, content_area }.render(inner, buf);
}

/// A widget that draws the nodes, the links and messages between them, and a caption.
struct Diagram<'a> {
    context: DrawContext<'a>,
    /// Whether the node table is also on screen, so that cards can omit the indexes.
    has_table: bool,
    /// The area for the cards. The caption is drawn if this leaves a row for it.
    content_area: Rect,
}

impl Widget for Diagram<'_> {
    fn render(self, area: Rect, buf: &mut Buffer) {
        let Self { context, has_table, content_area } = self;
        let DrawContext { state, theme, .. } = context;
        let nodes = state.panels.diagram.ring_order().order(&state.view);
        let places = placement::place_nodes(content_area, nodes.len());
        let placed: Vec<_> = nodes.into_iter().zip(places.all().iter().copied()).collect();
        for &(node, place) in &placed {
            match places {
                Placement::Ring(_) | Placement::Grid(_) => cards::draw_card(&context, node, place, has_table, buf),
                Placement::Tiles(_) => cards::draw_tile(&context, node, place, buf),
                Placement::Heat(_) => {}
            }
        }
        match &places {
            Placement::Heat(cells) => heat::draw(&context, cells, content_area, buf),
            Placement::Ring(_) => canvas::draw(&context, &placed, content_area, buf),
            Placement::Grid(_) | Placement::Tiles(_) => {}
        }
        if content_area != area {
            let writer = &mut LineWriter::new(buf, area, area.height - 1, state);
            match places {
                _ if state.view.members.is_joint() => draw_majorities(&context, writer),
                Placement::Heat(_) => heat::legend(&context, writer),
                _ => _ = writer.skip(1).write(&caption(&state.view).unwrap_or_default(), theme.style(Slot::Text)),
            }
        }
    }
}

/// Returns `style` extended to clear any bold or dim modifier that the cell already has.
fn reset_weight(style: Style) -> Style {
    Style::new().remove_modifier(Modifier::BOLD | Modifier::DIM).patch(style)
}

/// Describes what the cluster is doing. The caption uses the same view as the diagram, so the two
/// always agree.
pub(crate) fn caption(view: &ClusterView) -> Option<String> {
    let view = &*diagnosis::as_running(view);
    diagnosis::count_up(view).filter(|_| view.has(Feature::Messages) && view.knows_voters())?;
    let majority = format!("{} of {}", view.quorum(), view.members.voters().len());
    let Some(leader) = view.leader() else {
        if let Reason::Disrupted { node, leader, .. } = diagnosis::diagnose(view, None).reason {
            return Some(format!(
                "{node} came back with a higher term, so {leader} stepped down. Pre-vote prevents this."
            ));
        }
        let mut running = view.nodes.iter().filter(|node| node.is_running());
        let is_asking = running.any(|node| matches!(node.role, Some(Role::Candidate | Role::PreCandidate)));
        return view.unreachable_leader().is_none().then(|| {
            if is_asking {
                format!("There is no leader. A node needs the votes of {majority} to become one.")
            } else {
                "There is no leader. The first node whose timeout expires asks for votes.".to_owned()
            }
        });
    };
    let id = leader.id;
    let next = leader.commit?.next();
    let has_majority = view.members.is_majority(|voter| {
        Topology::of(view).are_connected(id, voter)
            && view.node(voter).is_some_and(|node| node.is_running() && node.term <= leader.term)
    });
    let conflict = entries::find_anomalies(view).into_iter().find(|one| one.is_conflict);
    Some(if let Some(write) = entries::conflicting_write(view).filter(|_| entries::shows_values(view)) {
        describe_conflict(&write, id)
    } else if view.nodes.iter().any(|node| node.is_running() && node.term > leader.term) && !has_majority {
        format!("{id} still acts as leader, but a newer term has begun without it.")
    } else if !has_majority {
        format!("{id} cannot reach a majority ({majority}), so it accepts writes but cannot commit them.")
    } else if let Some(old) = view.self_declared_leaders().get(1) {
        format!("{} still acts as leader, but only {id} has a majority and can commit.", old.id)
    } else if let Some(conflict) = conflict {
        let fate = if conflict.from < next.0 { "will" } else { "may" };
        format!("The entries marked with ! are not committed. {id} {fate} replace them.")
    } else if let Some(receiver) = snapshot_receiver(view, leader) {
        format!("{id} no longer has the entries that {receiver} lacks, so it sends its snapshot.")
    } else if view.load.is_some() {
        format!("{id} sends each write to the others. It is committed when {majority} have it.")
    } else if leader.last?.index >= next {
        let followers = leader.followers.iter().flatten().filter(|peer| view.members.is_voter(peer.id));
        let have = followers.filter(|peer| peer.match_index >= Some(next)).count();
        let have = have + usize::from(leader.status()?.durable >= next);
        format!("{id} sends entry {next}. It is committed when {majority} have it on disk: {have} so far.")
    } else if let Some(lone) = paper_rules::campaigning_alone(view, leader).first()
        && !view.members.is_majority(|voter| Topology::of(view).are_connected(*lone, voter))
    {
        format!("{lone} is cut off and cannot win. Each of its elections raises its term.")
    } else {
        format!("{id} leads. Its heartbeats reset the followers' election timeouts.")
    })
}

/// Returns a follower to which `leader` is sending its snapshot.
fn snapshot_receiver(view: &ClusterView, leader: &NodeView) -> Option<NodeId> {
    for peer in leader.followers.iter().flatten() {
        let is_reached = Topology::of(view).are_connected(leader.id, peer.id)
            && view.node(peer.id).is_some_and(NodeView::is_running);
        if peer.mode == Some(ProgressMode::Snapshot) && is_reached {
            return Some(peer.id);
        }
    }
    None
}

/// Describes a write that is not in the log of `leader`.
fn describe_conflict(write: &ConflictingWrite, leader: NodeId) -> String {
    let ConflictingWrite { value, index, .. } = write;
    let holders = format_node_ids(&write.holders);
    if let Some(again) = write.repeated_as {
        format!("{value} is entry {index} on {holders}. Entry {again} has the same command, from a later term.")
    } else if write.is_lost {
        format!("{value} is only on {holders}, and was never committed. {leader} will replace it.")
    } else {
        format!("{value} is only on {holders}, and is not committed. {leader} leads without it.")
    }
}

/// Writes how many voters are up and how many are needed in each half of a joint configuration
/// (Raft paper, §6).
pub(crate) fn draw_majorities(context: &DrawContext<'_>, writer: &mut LineWriter<'_>) {
    let view = context.view;
    let is_up = |id: &&NodeId| view.node(**id).is_some_and(|node| diagnosis::presence(view, node) == Presence::Up);
    writer.skip(1).write("two majorities:", context.theme.style(Slot::Title));
    for (word, voters) in [("before", view.members.outgoing()), ("after", view.members.voters())] {
        let up = voters.iter().filter(is_up).count();
        let needed = voters.len() / 2 + 1;
        let (symbol, slot) =
            if up >= needed { (context.glyphs.good, Slot::Ok) } else { (context.glyphs.bad, Slot::Bad) };
        writer
            .skip(2)
            .write(&format!("{symbol} {word} {up}/{} up, needs {needed}", voters.len()), context.theme.style(slot));
    }
}
