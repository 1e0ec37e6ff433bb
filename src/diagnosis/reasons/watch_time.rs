//! Decides how long a one-shot command must watch a cluster before the evidence is complete. The
//! first samples often cannot distinguish an outage from a brief pause.

use std::time::Duration;

use super::reason::Reason;
use crate::diagnosis::evidence::Evidence;
use crate::diagnosis::verdict::Verdict;
use crate::model::timing::{FINDING_LEADER, LEADERLESS_STALL, SLOW_WRITES};
use crate::model::topology::Presence;
use crate::model::{AlarmKind, Cause, ClusterView, ConnectFailure, Feature, NodeView, PeerContact};

/// How long a member's peers may take to report that they have lost contact with it.
pub(in crate::diagnosis) const PEER_REPORT_TIMEOUT: Duration = Duration::from_secs(15);

/// How long it may take for a lagging member to either advance or be reported as stuck.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(7);

/// How long it may take to count the keepalives of five members.
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(6);

/// The least time that an election of native nodes gets to finish.
const ELECTION_WAIT_MIN: Duration = Duration::from_secs(1);

const ELECTION: &str = "the election of a leader";

/// Something that a diagnosis has to wait for.
#[derive(Clone, Copy)]
pub(crate) struct Wait {
    /// Words that follow "waiting for".
    pub what: &'static str,
    pub limit: Duration,
}

/// Returns what to watch for before diagnosing the cluster, or `None` if waiting would reveal
/// nothing more.
///
/// `leader_found_after` is the part of the watch that passed before a leader appeared. It does not
/// count against the wait for a member's peers, because their report comes from the leader.
pub(crate) fn wait_to_diagnose(view: &ClusterView, leader_found_after: Duration) -> Option<Wait> {
    let evidence = Evidence::of(view);
    let timeouts = |timeouts| view.pace.to_real(evidence.timeouts(timeouts));
    if view.has(Feature::Streaming) {
        return match evidence.obstacle() {
            Some(Reason::Electing { .. } | Reason::NoLeader { .. } | Reason::LeaderNotReporting { .. }) => {
                let limit = ELECTION_WAIT_MIN.max(view.pace.to_real(evidence.max_election_timeout));
                Some(Wait { what: ELECTION, limit })
            }
            _ => None,
        };
    }
    let may_be_stuck = |node: &NodeView| {
        let lacks_commits = node.commit < evidence.leader().and_then(|leader| leader.commit);
        let lags = evidence.lags_without_advancing(node) || (lacks_commits && evidence.is_seconds_behind(node));
        lags && evidence.all_problems().iter().all(|(other, _)| *other != node.id)
    };
    // The leader may have died, although its followers still report it. They do so until their
    // election timeouts expire.
    let leader = view.unreachable_leader().and_then(|(id, _)| view.node(id));
    let may_have_died =
        leader.is_some_and(|leader| !leader.indirect().is_out_of_reach || !evidence.has_peer_contact(leader));
    let is_sealed_member_counted = crate::diagnosis::count_up(view) == Some(view.nodes.len())
        && view.alarms.iter().any(|alarm| matches!(alarm.kind, AlarmKind::Endpoint { cause: Cause::Sealed, .. }));
    let (what, limit) = match evidence.verdict() {
        _ if !evidence.is_known() => return None,
        Verdict::Stalled { .. } => return None,
        Verdict::Unknown { .. } if evidence.commit_source().is_none() => (ELECTION, timeouts(LEADERLESS_STALL)),
        Verdict::Slow { .. } if evidence.commit_source().is_none() => (ELECTION, timeouts(SLOW_WRITES)),
        Verdict::Slow { .. } => ("slow writes to commit or to stall", timeouts(SLOW_WRITES)),
        _ if view.nodes.iter().any(|node| evidence.awaits_peers(node)) || is_sealed_member_counted => {
            ("the peers of a silent member to report on it", leader_found_after + PEER_REPORT_TIMEOUT)
        }
        _ if evidence.reporting().any(may_be_stuck) => ("a lagging member to advance", PROGRESS_TIMEOUT),
        _ if may_have_died || evidence.leads_without_majority() => {
            ("the followers to confirm or replace their leader", timeouts(FINDING_LEADER))
        }
        _ if evidence.is_counting_keepalives() => ("the keepalives between the followers", KEEPALIVE_TIMEOUT),
        _ => return None,
    };
    Some(Wait { what, limit })
}

impl Evidence<'_> {
    /// Whether a polled member does not answer, and its peers have yet to show whether they hear from it.
    pub(in crate::diagnosis) fn awaits_peers(&self, node: &NodeView) -> bool {
        matches!(node.indirect().peers, Some(PeerContact::Within(_) | PeerContact::Pending))
            && !matches!(node.failure(), Some(ConnectFailure::Reported(_)))
            && self.presence(node) == Presence::NoData
    }
}
