//! Ends the downtime of a member that was removed, so that the report does not advise starting it.

use super::own::Life;
use super::{Downtime, Timelines};
use crate::logs::bursts::RETRY;
use crate::logs::complaints::Topic;
use crate::logs::event::{Event, Id, Kind, between};
use crate::logs::groups::Group;
use crate::logs::members::Cluster;

impl Timelines {
    pub(super) fn end_with_removal(
        &self,
        cluster: &Cluster,
        groups: &[&Group],
        life: &mut Life,
        last_missed: Option<i64>,
    ) {
        let Some(downtime) = life.downtimes.last_mut().filter(|it| it.to.is_none()) else { return };
        let removal =
            self.logged_removal(cluster, downtime).or_else(|| forced_removal(cluster, groups, downtime, last_missed));
        let Some(at) = removal else { return };

        // A member that was started again after its removal is still meant to run.
        if !downtime.was_launched || life.last_line <= Some(at) {
            downtime.to = Some(at.max(downtime.from));
            downtime.was_removed = true;
        }
    }

    /// Autopilot removes a dead server by itself, which repairs nothing. That counts only once a new member has joined.
    fn logged_removal(&self, cluster: &Cluster, downtime: &Downtime) -> Option<i64> {
        let member = downtime.member;
        let last_start = self.starts(member).last();
        let later = between(&cluster.events, last_start.copied().unwrap_or(downtime.from - RETRY), i64::MAX);
        let changes = later.iter().rev().filter(|it| it.is(Kind::Members));
        let removal = if cluster.is_etcd() {
            later.iter().find(|it| it.is(Kind::PeerRemoved) && it.fact.peer == Some(member))
        } else {
            changes.take_while(|change| leaves_out(cluster, change, member)).last()
        };
        let at = removal?.at();
        if !between(&cluster.events, at - RETRY, at).iter().any(|it| it.is(Kind::Cleanup)) {
            return Some(at);
        }
        let mut empty_starts = later.iter().filter(|it| it.is(Kind::Start) && it.fact.term == Some(0));
        let replacement = empty_starts.find(|start| start.at() > downtime.from)?;
        self.contact_after(replacement.fact.member?, replacement.at()).map(|joined| joined.max(at))
    }
}

fn leaves_out(cluster: &Cluster, change: &Event, member: Id) -> bool {
    let Some(list) = change.fact.peer.map(|list| cluster.strings.get(list)) else { return false };
    let addresses = cluster.addresses(member);
    !addresses.is_empty() && addresses.iter().all(|address| !list.contains(address))
}

/// A forced membership has left a member out if it elects a leader, and nobody misses the member afterwards.
fn forced_removal(cluster: &Cluster, groups: &[&Group], downtime: &Downtime, last_missed: Option<i64>) -> Option<i64> {
    let at = last_forced(groups)?;
    if at <= downtime.from || last_missed >= Some(at) {
        return None;
    }
    let has_leader = between(&cluster.events, at, i64::MAX).iter().any(|it| it.is(Kind::Leader));
    has_leader.then_some(at)
}

/// Returns when a member last started with a forced membership.
pub(in crate::logs) fn last_forced(groups: &[&Group]) -> Option<i64> {
    let forced = groups.iter().filter(|group| group.topic == Topic::Forced);
    forced.flat_map(|group| group.spans()).map(|span| span.to).max()
}
