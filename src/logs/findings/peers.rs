//! Quotes the complaints about peers that last until the logs end. It names no cause, because a killed process logs nothing.

use std::collections::{BTreeMap, BTreeSet};

use super::{Finding, Sources, Standing, Weight, list};
use crate::diagnosis::Kind;
use crate::logs::bursts::{Burst, QUIET, RETRY, Span, last_series};
use crate::logs::complaints::Topic;
use crate::logs::event::{self, Id, Library, SECOND, between};
use crate::logs::groups::Group;

const STOPPED_STEP: &str = "start {node}, unless that is done or it should stay down";

/// The last lines of a log may cover only seconds, if a server complains this often.
const FLOOD_LINES: u64 = 10;

struct Complaint<'a> {
    group: &'a Group,
    /// The member that it is about or, if none is known by that address, the address.
    peer: &'a str,
    series: Option<Burst>,
    standing: Standing,
    /// Whether the complaints began when the peer was shut down.
    is_planned: bool,
}

pub(super) fn is_about_a_peer(group: &Group) -> bool {
    matches!(group.kind(), Some(Kind::Unreachable | Kind::Silent))
}

/// raft-tui's own nodes log a loss once, and always log its end. Other servers retry, and complain again.
fn is_logged_once(group: &Group) -> bool {
    group.quote.starts_with("raft_tui::")
}

/// Returns for how long after a peer's return a request that was in flight may still fail.
fn in_flight(group: &Group) -> i64 {
    if is_logged_once(group) { 0 } else { RETRY / 2 }
}

impl<'a> Sources<'a> {
    /// Leaves out the members whose own last words are `explained`.
    pub(super) fn unreachable_peers(&self, explained: &BTreeSet<&str>) -> Vec<Finding> {
        let mut by_peer: BTreeMap<&str, Vec<Complaint<'a>>> = BTreeMap::new();
        for complaint in self.complaints().filter(|it| !explained.contains(it.peer)) {
            by_peer.entry(complaint.peer).or_default().push(complaint);
        }

        // A sentence about several witnesses and several peers must not claim links that never failed.
        let mut sentences: BTreeMap<_, Vec<Complaint<'a>>> = BTreeMap::new();
        for complaints in by_peer.into_values() {
            let witnesses: BTreeSet<&str> = complaints.iter().map(|it| self.cluster.writer(it.group)).collect();
            sentences.entry((witnesses, complaints.iter().all(|it| it.is_planned))).or_default().extend(complaints);
        }

        // A witness that misses several peers may be the one that is cut off, so it comes later.
        let mut sentences = Vec::from_iter(sentences);
        sentences.sort_by_key(|(_, complaints)| peers_of(complaints).len());
        sentences.iter().filter_map(|((witnesses, _), complaints)| self.of_complaints(witnesses, complaints)).collect()
    }

    pub(super) fn is_missed(&self, name: &str) -> bool {
        self.complaints().any(|complaint| complaint.peer == name)
    }

    fn of_complaints(&self, witnesses: &BTreeSet<&str>, complaints: &[Complaint<'a>]) -> Option<Finding> {
        let quoted = complaints.iter().min_by_key(|it| (it.standing, it.group.meaning, it.peer.is_empty()))?;
        let fault = quoted.group.meaning.fault()?;
        let peers = peers_of(complaints);
        let mut text = format!("{} cannot reach {}", list(witnesses), list(&peers));
        let subject = if peers.len() > 1 { format!("each of {}", list(&peers)) } else { list(&peers) };
        let (weight, step) = if complaints.iter().all(|it| it.is_planned) {
            text += ", after a shutdown";
            (Weight::Stopped, STOPPED_STEP)
        } else {
            (Weight::Unreachable, fault.step)
        };

        let groups: Vec<&Group> = complaints.iter().map(|it| it.group).collect();
        let mut finding = self.finding(fault.kind, weight, text, step, &subject, &groups);
        finding.evidence.push(self.cite(quoted.group, quoted.series.map_or(i64::MIN, |it| it.first.us)));
        let spans = complaints.iter().filter_map(|it| it.series).map(|series| series.span());
        let whole = spans.reduce(|one, other| Span { from: one.from.min(other.from), to: one.to.max(other.to) });
        Some(finding.during(Vec::from_iter(whole), quoted.standing))
    }

    /// Returns the member that a complaint is about. It may use another name or another port.
    fn subject(&self, group: &Group) -> Option<Id> {
        let peer = group.peer.as_deref()?;
        let mut others = self.cluster.members();
        others.retain(|member| group.place.member != Some(*member));
        let is_dialed =
            |member: &&Id| self.cluster.addresses(**member).iter().any(|it| group.quote.contains(&format!("{it}: ")));
        let named = others.iter().find(|member| self.cluster.name(**member) == peer);
        let known = named.or_else(|| others.iter().find(is_dialed)).copied();
        // raft-tui's own nodes dial only the peer port, so another port on a host is another node.
        if is_logged_once(group) { known } else { known.or_else(|| self.cluster.member_on_host(peer)) }
    }

    fn complaints(&self) -> impl Iterator<Item = Complaint<'a>> {
        self.groups.iter().filter(|group| is_about_a_peer(group)).filter_map(|group| self.lasting_complaint(group))
    }

    fn lasting_complaint(&self, group: &'a Group) -> Option<Complaint<'a>> {
        let witness = group.place.member?;
        let member = self.subject(group);
        let peer = member.map(|member| self.cluster.name(member)).or(group.peer.as_deref()).unwrap_or_default();
        if group.bursts.is_empty() {
            return Some(Complaint { group, peer, series: None, standing: Standing::Unknown, is_planned: false });
        }

        // Only the latest runs of the witness and the peer count.
        let started = |member: Id| self.timelines.starts(member).last().copied();
        let since = started(witness).max(member.and_then(started).map(|start| start + in_flight(group)));
        let series = last_series(self.bursts_before_stop(group).filter(|it| Some(it.last.us) > since))?;
        let last = series.last.us;

        // The last members of a cluster that is shut down miss the first.
        let stop = self.timelines.planned_stop(witness);
        let shut_down = member.and_then(|member| self.timelines.planned_stop(member));
        let is_planned = shut_down.is_some_and(|at| at < series.first.us + SECOND);
        let is_outdated = self.timelines.has_died(witness) || self.has_stopped_calling(witness, last);
        if is_outdated || (is_planned && stop.is_some()) || member == Some(witness) || self.is_back(group, member, last)
        {
            return None;
        }

        let own_end = stop.or_else(|| self.timelines.last_line(witness)).unwrap_or(last);
        let pause = RETRY.max(2 * series.pause());
        let is_flood = series.count >= FLOOD_LINES && last > series.first.us + SECOND;
        let standing = if is_logged_once(group) {
            Standing::Lasts
        } else if own_end > last + pause || self.logged_after(witness, last) > QUIET.max(pause) {
            return None;
        } else if (series.repeats() || is_flood) && !self.timelines.may_lack_returns(witness) {
            Standing::Lasts
        } else if stop.is_none() {
            Standing::Unknown
        } else {
            return None;
        };
        Some(Complaint { group, peer, series: Some(series), standing, is_planned })
    }

    /// A follower of hashicorp/raft calls nobody but its leader, so its earlier complaints say nothing about the end.
    fn has_stopped_calling(&self, witness: Id, last: i64) -> bool {
        if self.cluster.raft != Some(Library::Hashicorp) {
            return false;
        }
        // Its last calls may time out after it has found a leader.
        let roles =
            between(&self.cluster.events, last - RETRY, i64::MAX).iter().filter(|it| it.is_role() && it.is_by(witness));
        let has_leader =
            roles.clone().next_back().is_some_and(|it| it.is(event::Kind::Follower) && it.fact.peer.is_some());
        has_leader || roles.clone().any(|it| it.is(event::Kind::Follower) && it.at() >= last)
    }

    /// Whether a line shows that the peer is back.
    fn is_back(&self, group: &Group, peer: Option<Id>, last: i64) -> bool {
        let since = last - in_flight(group);
        let mut connections = self.groups.iter().filter(|it| it.topic == Topic::Reached && it.goes_on_at(since));
        match peer {
            // The kernel accepts connections for a frozen process, so only the peer's own log shows its return.
            _ if group.kind() == Some(Kind::Silent) => {
                connections.any(|it| it.place.member == peer && it.goes_on_at(last))
            }
            Some(member) => self.timelines.return_after(member, since).is_some(),
            // Logs with Raft messages may call a peer by its ID here and by its address there, so any peer counts.
            None if self.cluster.raft.is_some() || group.peer.is_none() => connections.next().is_some(),
            None => connections.any(|it| {
                it.peer == group.peer
                    || it.peer.as_deref().is_some_and(|peer| group.quote.contains(&format!("{peer}: ")))
            }),
        }
    }
}

fn peers_of<'a>(complaints: &[Complaint<'a>]) -> BTreeSet<&'a str> {
    complaints.iter().map(|it| if it.peer.is_empty() { "a server" } else { it.peer }).collect()
}
