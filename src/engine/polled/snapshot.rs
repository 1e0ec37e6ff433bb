//! Builds a one-off view of a Raft group from a single reading of each member. No session is
//! needed.

use std::collections::BTreeMap;
use std::time::Duration;

use super::directory::Directory;
use super::reading::{ListedMember, SourceError, SourceReading};
use super::track::{MemberTracker, SourceRole, SourceSpec, TrackerConfig};
use crate::model::{ClusterView, ConnectionInfo, IndirectEvidence, NodeView, Pace, RunState};
use crate::raft::Role;
use crate::util::time::RealTime;

const SOURCE: SourceSpec = SourceSpec { name: "snapshot", provides: "the position", role: SourceRole::Position };

/// Builds a cluster view from `readings`. For each member without a reading, `absence` returns the
/// error that explains why, or `None` if no endpoint leads to that member.
pub(crate) fn view(
    spec: &TrackerConfig,
    directory: &mut Directory,
    mut readings: Vec<SourceReading>,
    absence: impl Fn(&ListedMember) -> Option<SourceError>,
) -> ClusterView {
    // Sort so that the member list of the leader with the highest term is used.
    readings.sort_by_key(|reading| reading.position.as_ref().map(|it| (it.role == Role::Leader, it.term)));
    let members = readings.iter().rev().find_map(|reading| reading.members.clone()).unwrap_or_default();
    let mut view = ClusterView { pace: Pace::REAL, ..ClusterView::default() };
    let is_member = |reading: &SourceReading| members.iter().any(|member| reading.member.as_ref() == Some(&member.id));
    let contacts: Vec<_> = readings.iter().map(|reading| reading.peers.clone()).collect();
    for reading in readings.into_iter().filter(is_member) {
        let mut track = MemberTracker::new(spec.clone(), [SOURCE]);
        track.end(0, 0, Ok(reading), directory);
        let Some((_, state)) = track.state(0, directory) else { continue };
        let mut report = state.report.unwrap_or_default();
        view.members = report.configuration.take().unwrap_or(view.members);
        view.alarms.extend(state.alarms);
        let connection = Some(ConnectionInfo { age: Some(Duration::ZERO), ..ConnectionInfo::default() });
        view.nodes.push(NodeView { connection, ..NodeView::from_report(state.id, state.run_state, report) });
    }
    for member in &members {
        let Some(id) = directory.id(&member.id).filter(|id| view.nodes.iter().all(|node| node.id != *id)) else {
            continue;
        };
        let (failure, message) = absence(member).map(|error| (error.failure, error.message)).unzip();
        let message = message.unwrap_or_else(|| "no endpoint is known to lead to it".to_owned());
        let peers = contacts.iter().filter_map(|peers| peers.get(&member.id).copied()).min();
        let indirect = IndirectEvidence { is_out_of_reach: failure.is_none(), peers };
        let connection = Some(ConnectionInfo { failure, indirect, ..ConnectionInfo::default() });
        view.nodes.push(NodeView {
            connection,
            ..NodeView::new(id, RunState::Unreachable { since: RealTime::ZERO, reason: message.into() }, None)
        });
    }
    let mut labels: BTreeMap<_, _> = members.iter().filter_map(|member| directory.label(&member.id)).collect();
    for node in &mut view.nodes {
        node.label = labels.remove(&node.id);
        node.is_learner = view.members.learners().contains(&node.id);
    }
    view.nodes.sort_by_key(|node| node.id);
    view
}
