//! Decides how long a one-shot command must watch a polled cluster, because the first samples often
//! cannot distinguish an outage from a brief pause.

use std::time::Duration;

use crate::insight::evidence::{Evidence, Presence};
use crate::insight::verdict::{COMMIT_STALL_TIMEOUTS, Verdict, verdict};
use crate::model::{AlarmKind, Cause, ClusterView, ConnectFailure, NodeView, PeerContact};

/// How long a member's peers may take to report that they have lost contact with it.
const PEER_REPORT_TIMEOUT: Duration = Duration::from_secs(15);

/// How long it may take for a lagging member to either advance or be reported as stuck.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(7);

/// Returns how long to watch the cluster before the number of members that are up is reliable. This
/// is zero unless writes are healthy, so the caller never waits for an election.
pub(crate) fn time_to_count_members(view: &ClusterView) -> Duration {
    if verdict(view).is_healthy() { time_to_diagnose(view) } else { Duration::ZERO }
}

/// Returns the longest time to watch the cluster before diagnosing it. Returns zero if waiting
/// would reveal nothing more.
pub(crate) fn time_to_diagnose(view: &ClusterView) -> Duration {
    let evidence = Evidence::of(view);
    let elections = |count: u64| Duration::from_micros(evidence.max_election_timeout_us.saturating_mul(count));
    let awaits_peers = |node: &NodeView| {
        matches!(node.indirect().peers, Some(PeerContact::Within(_) | PeerContact::Pending))
            && !matches!(node.failure(), Some(ConnectFailure::Reported(_)))
            && evidence.presence(node) == Presence::NoData
    };
    let may_be_stuck = |node: &NodeView| {
        node.commit.is_some()
            && node.commit < evidence.leader().and_then(|leader| leader.commit)
            && node.vitals.applied_per_second.is_none_or(|rate| rate <= 0.0)
            && evidence.all_problems().iter().all(|(other, _)| *other != node.id)
    };
    let has_just_lost_leader = |node: &NodeView| {
        node.leader.is_none()
            && node.vitals.since_leader_us.is_some()
            && evidence.presence(node) == Presence::Up
            && !evidence.is_leaderless(node)
    };
    // The leader may have died, although its followers still report it. They do so until their
    // election timeouts expire.
    let leader = view.unreachable_leader().and_then(|(id, _)| view.node(id));
    let may_have_died =
        leader.is_some_and(|leader| !leader.indirect().is_out_of_reach || !evidence.has_peer_contact(leader));
    let is_sealed_member_counted = crate::insight::count_up(view) == Some(view.nodes.len())
        && view.alarms.iter().any(|alarm| matches!(alarm.kind, AlarmKind::Endpoint { cause: Cause::Sealed, .. }));
    match verdict(view) {
        _ if !view.is_polled() || !evidence.is_known() => Duration::ZERO,
        Verdict::Stalled { .. } => Duration::ZERO,
        Verdict::Unknown { .. } if evidence.commit_source().is_none() => elections(2),
        Verdict::Slow { .. } => elections(COMMIT_STALL_TIMEOUTS + 1),
        _ if view.nodes.iter().any(awaits_peers) || is_sealed_member_counted => PEER_REPORT_TIMEOUT,
        _ if evidence.reporting().any(may_be_stuck) => PROGRESS_TIMEOUT,
        _ if may_have_died || evidence.leads_without_majority() || evidence.reporting().any(has_just_lost_leader) => {
            elections(3) / 2
        }
        _ => Duration::ZERO,
    }
}
