//! One sentence below the diagram about what the cluster is doing. It is derived from the same
//! view, so it never lags.

use crate::insight::{self, Presence, logs};
use crate::model::ClusterView;
use crate::raft::{NodeId, Role, format_node_ids};
use crate::tui::theme::Slot;
use crate::tui::view::nodes::Context;
use crate::tui::view::widgets::Pen;

pub(super) fn sentence(view: &ClusterView) -> Option<String> {
    let view = &*insight::as_running(view);
    insight::up(view).filter(|_| !view.is_polled() && view.knows_voters())?;
    let majority = format!("{} of {}", view.quorum(), view.members.voters().len());
    let Some(leader) = view.leader() else {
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
    let (id, next) = (leader.id, leader.commit?.next());
    Some(if let Some((value, nodes)) = logs::conflicting_write(view).filter(|_| logs::shows_values(view)) {
        format!("{value} is only on {}, and was never committed. {id} will replace it.", format_node_ids(&nodes))
    } else if let Some(old) = view.self_declared_leaders().get(1) {
        format!("{} still acts as leader, but only {id} has a majority and can commit.", old.id)
    } else if !view.members.is_majority(|voter| view.are_connected(id, voter)) {
        format!("{id} cannot reach {majority} nodes, so it accepts writes but cannot commit them.")
    } else if logs::standouts(view).iter().any(|one| one.is_conflict) {
        format!("The entries marked with ! were never committed. {id} will replace them.")
    } else if view.load.is_some() {
        format!("{id} sends each write to the others. It is committed when {majority} have it.")
    } else if leader.last?.index >= next {
        let followers = leader.followers.iter().flatten().filter(|peer| view.members.is_voter(peer.id));
        let have = followers.filter(|peer| peer.match_index >= Some(next)).count();
        let have = have + usize::from(leader.status()?.durable >= next);
        format!("{id} sends entry {next}. It is committed when {majority} have it on disk: {have} so far.")
    } else {
        format!("{id} leads. Its heartbeats reset the followers' election timeouts.")
    })
}

/// Writes how many voters are up and how many are needed in each half of a joint configuration
/// (Raft paper, §6).
pub(super) fn majorities(context: &Context<'_>, pen: &mut Pen<'_>) {
    let view = context.view;
    let is_up = |id: &&NodeId| view.node(**id).is_some_and(|node| insight::presence(view, node) == Presence::Up);
    pen.skip(1).put("two majorities:", context.theme.style(Slot::Title));
    for (word, voters) in [("before", view.members.outgoing()), ("after", view.members.voters())] {
        let (up, needed) = (voters.iter().filter(is_up).count(), voters.len() / 2 + 1);
        let (sign, slot) = if up >= needed { (context.glyphs.good, Slot::Ok) } else { (context.glyphs.bad, Slot::Bad) };
        pen.skip(2).put(&format!("{sign} {word} {up}/{} up, needs {needed}", voters.len()), context.theme.style(slot));
    }
}
