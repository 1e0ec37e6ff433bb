//! Diagnoses members that no endpoint reaches or that miss each other, and endpoints that belong to no member.

use super::nodes::Node;
use crate::model::exchange::ConnectionState;
use crate::model::{Alarm, AlarmKind, Cause, ConnectFailure, EngineInfo, NodeView, PeerContact, Repair, RunState};
use crate::raft::NodeId;

/// Fills in the `IndirectEvidence` of an unreachable member. The evidence says whether peers are in
/// contact with the member, and whether the console expects to reach it at all.
pub(super) fn add_indirect_evidence(member: &mut NodeView, open: &[Node], listed: &[String], lists_pods: bool) {
    let (RunState::Unreachable { reason, .. }, Some(reach), Some(_)) =
        (&mut member.run_state, &mut member.connection, &member.label)
    else {
        return;
    };
    let live = || open.iter().filter(|node| node.is_live());
    reach.indirect.peers = live().filter_map(|node| node.snapshot.state.as_ref()?.contact_with(member.id)).min();

    let discovery_works = open.iter().any(|node| node.polled().is_some() && !listed.contains(&node.address));
    // A member without a pod is down, unless its peers show that the selector has only missed it.
    let needs_pod = lists_pods && reach.indirect.peers != Some(PeerContact::Connected);
    let is_expected = reach.failure == Some(ConnectFailure::Route)
        || listed.contains(&reach.address)
        || ((discovery_works || needs_pod) && !reach.address.is_empty());
    let has_responded = reach.age.is_some() || matches!(reach.failure, Some(ConnectFailure::Reported(_)));
    reach.indirect.is_out_of_reach = !is_expected && !has_responded;

    let is_guess = live().filter_map(Node::polled).any(|polled| polled.guessed.contains(&member.id));
    if is_guess && reach.indirect.is_out_of_reach && reach.failure != Some(ConnectFailure::Denied) {
        *reason = format!("its API is not reachable from here ({reason} at a guessed address)").into();
        reach.failure = None;
    }
}

/// Returns alarms for the endpoints that belong to no known member, and for followers that miss each other.
pub(super) fn alarms(open: &[Node], listed: &[String], leader: Option<&Node>, engine: &EngineInfo) -> Vec<Alarm> {
    if let Some(leader) = leader.filter(|node| node.polled().is_some()) {
        let endpoints = open.iter().filter(|node| listed.contains(&node.address));
        let mut alarms: Vec<_> = endpoints.filter_map(|endpoint| outside(endpoint, leader, open, engine)).collect();
        alarms.extend(unconnected_followers(open, leader));
        return alarms;
    }
    // Without a leader, the longest member list tells who belongs. New servers that wait outside it
    // may have been meant to replace a lost majority.
    let mut witnesses = open.iter().filter(|node| node.configuration().is_some() && node.id().is_some()).peekable();
    if witnesses.peek().is_some() {
        let live = witnesses.filter(|node| node.is_live() && node.polled().is_some());
        let Some(witness) = live.max_by_key(|node| node.configuration().map(|it| it.voters().len())) else {
            return Vec::new();
        };
        let endpoints = open.iter().filter(|node| listed.contains(&node.address));
        return endpoints.filter_map(|endpoint| outside(endpoint, witness, open, engine)).collect();
    }

    // While the members are unknown, problems are reported by address.
    let any_member = open.iter().find_map(|node| Some(node.snapshot.identity.as_ref()?.node));
    let reported = |endpoint: &Node| match &endpoint.snapshot.connection {
        ConnectionState::Lost { failure: Some(ConnectFailure::Reported(cause)), message: reason, .. }
            if cause.can_disable() =>
        {
            let kind = AlarmKind::Endpoint { address: endpoint.address.clone(), cause: *cause };
            Some(Alarm::of_kind(any_member?, kind, format!("{}: {reason}", endpoint.address)))
        }
        _ => None,
    };
    open.iter().filter_map(reported).collect()
}

/// Returns an alarm if an endpoint given by the user is not in the member list of `leader`, or of
/// the member that stands in for it.
fn outside(endpoint: &Node, leader: &Node, open: &[Node], engine: &EngineInfo) -> Option<Alarm> {
    let address = &endpoint.address;
    let members = leader.configuration()?;
    if endpoint.id().is_some_and(|id| members.is_member(id))
        || leader.members().any(|member| member.control_address.as_ref() == Some(address))
    {
        return None;
    }
    let all_respond =
        leader.members().all(|member| open.iter().any(|node| node.is_live() && node.id() == Some(member.id)));
    // An engine has no advice for a dropped server if it is normal that one is no member of the group.
    let is_unexpected = all_respond && engine.procedure(Repair::Fix(Cause::Dropped)).is_some();
    let (cause, text) = match &endpoint.snapshot.connection {
        // Raise no alarm for a server that does not run Raft, or has no replica of this group. Both
        // are normal.
        ConnectionState::Lost {
            failure: Some(ConnectFailure::Reported(Cause::ReplicaStopped | Cause::NoRaft)),
            ..
        } => return None,
        // A reply without a term has no member ID either, so wait for the next poll to identify the
        // server.
        ConnectionState::Live if endpoint.snapshot.report()?.term.is_none() => return None,
        ConnectionState::Live => {
            (Cause::NotMember, format!("{} at {address} is running, but is not a member", endpoint.id()?))
        }
        ConnectionState::Lost { failure: Some(ConnectFailure::Reported(cause)), message: reason, .. } => {
            (*cause, format!("{address}: {reason}"))
        }
        ConnectionState::Lost { failure: Some(failure), message: reason, .. }
            if is_unexpected && failure.is_rejection() =>
        {
            let cause =
                if *failure == ConnectFailure::Denied { Cause::CredentialRejected } else { Cause::HandshakeError };
            (cause, format!("{address} is running, but is not a member, and cannot be asked ({reason})"))
        }
        ConnectionState::Lost { message: reason, .. } if is_unexpected => {
            (Cause::Dropped, format!("{address} is not a member, and does not respond ({reason})"))
        }
        ConnectionState::Lost { .. } | ConnectionState::Connecting => return None,
    };
    Some(Alarm::of_kind(leader.id()?, AlarmKind::Endpoint { address: address.clone(), cause }, text))
}

/// Followers exchange no Raft messages, but some engines keep them connected. Two that have lost
/// each other while the leader has both cannot elect a successor.
fn unconnected_followers(open: &[Node], leader: &Node) -> Vec<Alarm> {
    let mut followers = Vec::new();
    for node in open.iter().filter(|node| node.is_direct() && node.id() != leader.id()) {
        let follows = node.snapshot.report().is_some_and(|report| report.leader == leader.id());
        if let Some(id) = node.id()
            && follows
            && !has_lost(leader, id)
        {
            followers.push((id, node));
        }
    }
    let mut alarms = Vec::new();
    for &(id, node) in &followers {
        for &(peer_id, peer) in &followers {
            if id != peer_id && has_lost(node, peer_id) && has_lost(peer, id) {
                let text = format!("it has no connection to {peer_id}");
                alarms.push(Alarm { about: peer_id, ..Alarm::of_kind(id, AlarmKind::NoConnection, text) });
            }
        }
    }
    alarms
}

fn has_lost(node: &Node, peer: NodeId) -> bool {
    node.snapshot.state.as_ref().is_some_and(|state| state.contact_with(peer) == Some(PeerContact::Lost))
}
