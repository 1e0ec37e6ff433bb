//! Measures one row on every member, and compares the members with each other.

use std::collections::BTreeMap;

use super::past::{SignalHistory, engine_id, key};
use super::series::{Measured, State, WINDOW};
use crate::model::signal::{Aggregation, Form, Peers, Signal, When};
use crate::model::topology::members::is_confirmed_by_peers;
use crate::model::{Cause, ClusterView, ConnectFailure, NodeView, RunState};
use crate::raft::NodeId;
use crate::util::time::{ClusterDuration, Span, UnixTime};

/// A member that a peer has heard from within this time is there.
const RECENT_CONTACT: ClusterDuration = ClusterDuration::from_secs(5);

/// The outcome of one row on one member.
#[derive(Clone, Copy, Debug)]
pub(super) struct Outcome {
    pub signal: &'static Signal,
    pub member: NodeId,
    pub measured: Measured,
    /// The highest value of a peer, if the row has a ratio.
    pub peers: Option<f64>,
}

/// What one member reports about another.
struct Report {
    from: NodeId,
    about: NodeId,
    measured: Measured,
}

/// Returns the floor of a row, or `None` if a threshold of the user turns the row off.
fn floor(signal: &Signal, view: &ClusterView) -> Option<f64> {
    let given = match signal.fault.cause {
        Cause::SlowDisk | Cause::DiskStalls => view.limits.sync,
        Cause::Clock => view.limits.clock,
        _ => None,
    };
    match (given.map(|given| given.micros() as f64), signal.source.aggregation) {
        (Some(given), Aggregation::Above(bound)) if given > bound => return None,
        (Some(given), Aggregation::Mean) => return Some(given),
        (Some(given), Aggregation::Gauge) => return Some(given.max(signal.floor)),
        _ => {}
    }
    let timeout = view.nodes.iter().filter_map(|node| node.vitals.election_timeout).min().unwrap_or_default();
    Some(signal.floor.max(signal.timeout_share.unwrap_or(0.0) * timeout.as_micros() as f64))
}

/// Whether a member has stopped or does not respond, although it should.
pub(super) fn is_away(node: &NodeView) -> bool {
    // On a lossy network, the console may fail to connect to a member that its peers still reach.
    if node.failure() == Some(ConnectFailure::Timeout) && is_confirmed_by_peers(node, RECENT_CONTACT) {
        return false;
    }
    !matches!(node.run_state, RunState::Running | RunState::Connecting | RunState::Starting)
        && !node.indirect().is_out_of_reach
}

fn is_better(one: &Measured, other: &Measured) -> bool {
    (one.state.max(State::Passed), one.value) < (other.state.max(State::Passed), other.value)
}

fn best(all: impl Iterator<Item = Measured>) -> Option<Measured> {
    all.reduce(|best, next| if is_better(&next, &best) { next } else { best })
}

fn worst(all: impl Iterator<Item = Measured>) -> Option<Measured> {
    all.reduce(|worst, next| if is_better(&worst, &next) { next } else { worst })
}

fn reports(signal: &Signal, floor: f64, view: &ClusterView, past: &SignalHistory, now: UnixTime) -> Vec<Report> {
    let key = key(signal);
    let ids: BTreeMap<_, _> = view.nodes.iter().map(|node| (engine_id(node), node.id)).collect();
    let mut reports = Vec::new();
    for (engine_id, from) in &ids {
        let by_peer = past.members.get(engine_id).and_then(|member| member.series.get(&key));
        for (peer, series) in by_peer.into_iter().flatten() {
            let about = if peer.is_empty() { Some(from) } else { ids.get(peer) };
            if let Some((about, measured)) = about.zip(series.measure(signal.form, floor, now)) {
                reports.push(Report { from: *from, about: *about, measured });
            }
        }
    }
    reports
}

/// Whether a row has been read on a member, or about it, since a time.
pub(super) fn is_read_since(signal: &Signal, node: &NodeView, past: &SignalHistory, since: UnixTime) -> bool {
    let key = key(signal);
    let id = engine_id(node);
    for (from, member) in &past.members {
        for (peer, series) in member.series.get(&key).into_iter().flatten() {
            if (*from == id || *peer == id) && series.is_read_since(since) {
                return true;
            }
        }
    }
    false
}

/// Gives each member the value of its best link. If only the leader measures, all links are its
/// own, so a follower is not blamed while the leader's other links are as bad.
fn by_link(reports: &[Report], view: &ClusterView) -> BTreeMap<NodeId, Measured> {
    // A member that is gone leaves its last measurements behind.
    let is_running = |id| view.node(id).is_some_and(|node| !is_away(node));
    let links_of = |member: NodeId| {
        reports
            .iter()
            .filter(move |it| (it.from == member || it.about == member) && is_running(it.from) && is_running(it.about))
    };
    let mut values = BTreeMap::new();
    for node in &view.nodes {
        values.extend(best(links_of(node.id).map(|link| link.measured)).map(|measured| (node.id, measured)));
    }
    let before = values.clone();
    for (member, measured) in &mut values {
        // One link alone does not show which of its ends is at fault.
        if view.nodes.len() > 2
            && let [link] = links_of(*member).collect::<Vec<_>>()[..]
            && links_of(if link.from == *member { link.about } else { link.from }).count() == 1
        {
            measured.state = measured.state.min(State::Suspect);
        }
        for link in links_of(*member) {
            let other = if link.from == *member { link.about } else { link.from };
            if links_of(other).count() > links_of(*member).count() {
                measured.state = match before[&other].state {
                    State::Failed => measured.state.min(State::Passed),
                    State::Suspect => measured.state.min(State::Suspect),
                    _ => measured.state,
                };
            }
        }
    }
    values
}

fn by_member(signal: &Signal, reports: &[Report], view: &ClusterView) -> BTreeMap<NodeId, Measured> {
    if let Peers::Link(_) = signal.source.peers {
        return by_link(reports, view);
    }
    let mut values = BTreeMap::new();
    for node in &view.nodes {
        let about = reports.iter().filter(|report| report.about == node.id).map(|report| report.measured);
        let measured = if let Peers::Agreed(_) = signal.source.peers {
            let others = view.nodes.iter().filter(|other| other.id != node.id && other.is_running()).count();
            if about.clone().count() >= others { best(about) } else { None }
        } else {
            worst(about)
        };
        values.extend(measured.map(|measured| (node.id, measured)));
    }
    values
}

/// Returns the outcome of a row on each member on which it was measured.
pub(super) fn outcomes(
    signal: &'static Signal,
    view: &ClusterView,
    past: &SignalHistory,
    now: UnixTime,
) -> Vec<Outcome> {
    let Some(floor) = floor(signal, view) else { return Vec::new() };
    let values = by_member(signal, &reports(signal, floor, view, past, now), view);

    // Without a leader, the members campaign, wait and time out unequally for no fault of their own.
    let can_compare = view.known_leader().is_some();
    let mut outcomes = Vec::new();
    for node in &view.nodes {
        let Some(mut measured) = values.get(&node.id).copied() else { continue };
        let applies = match signal.when {
            When::Always => true,
            // Connections are also lost to a firewall, behind which the process may run on.
            When::Restarted => {
                node.is_running()
                    && past.members.get(&engine_id(node)).is_some_and(|member| member.has_restarted_within(now, WINDOW))
            }
        };
        let others = values.iter().filter(|(other, _)| **other != node.id);
        let others = others.map(|(_, other)| other.value);
        let mut peers = others.clone().reduce(f64::max);
        // A server has no counter about a peer until it has counted something.
        if signal.form == Form::Total && matches!(signal.source.peers, Peers::Agreed(_)) {
            peers = peers.or(Some(0.0));
        }
        if signal.form == Form::Shortfall {
            let least = others.reduce(f64::min).filter(|least| *least > 0.0);
            measured.value = least.map_or(0.0, |least| 1.0 - measured.value / least);
            measured.state = if measured.value >= floor { State::Failed } else { State::Passed };
        }
        let stands_out = |ratio| can_compare && peers.is_some_and(|peers| measured.value >= peers * ratio);
        if signal.ratio.is_some_and(|ratio| !stands_out(ratio)) {
            // It does not stand out, but a value above the floor has not passed either.
            measured.state = if measured.state == State::Passed { State::Passed } else { State::Early };
        }
        if applies {
            outcomes.push(Outcome { signal, member: node.id, measured, peers: signal.ratio.and(peers) });
        }
    }
    outcomes
}
