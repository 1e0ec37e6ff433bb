//! Lists the starts and stops that each member's log shows, and the spans in which its peers could not reach it.
//!
//! Healthy servers log little, so silence proves nothing. A crash that no line shows is therefore missed.
//!
//! A stop that the member did not log is dated by the first peer that noticed or, without one, by
//! the member's last line, or its next start if that line is over 12 s older. A downtime ends when
//! etcd logs a leader, or when another product starts Raft and does not keep looking for one.

mod missed;
mod own;

use std::collections::BTreeMap;

use serde::Serialize;

use self::own::Life;
use super::bursts::{RETRY, Span};
use super::complaints::Topic;
use super::event::{Id, Kind, Library, SECOND};
use super::groups::Group;
use super::members::Cluster;
use crate::diagnosis;

/// How long after a start a member may still be looking for the others.
pub(super) const SETTLING: i64 = 30 * SECOND;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Reason {
    Shutdown,
    Removed,
    /// It logged a panic or a fatal error.
    Fatal,
    /// systemd or the kernel saw it die.
    Crash,
    /// It started again, and its log shows no stop before that.
    Restart,
    /// Its peers could not reach it, and its own log does not say why.
    Unreachable,
}

impl Reason {
    pub(super) const fn is_planned(self) -> bool {
        matches!(self, Self::Shutdown | Self::Removed)
    }
}

#[derive(Clone, Debug)]
pub(super) struct Downtime {
    pub member: Id,
    pub reason: Reason,
    pub from: i64,
    /// False if `from` is only the member's last line, which may be much earlier.
    pub is_start_known: bool,
    /// `None` if it lasts until the logs end.
    pub to: Option<i64>,
    /// False if `to` is only the last complaint about it.
    pub is_end_known: bool,
    /// Whether its process has started meanwhile, and whether it has logged no stop after that.
    pub was_launched: bool,
    pub is_running: bool,
    /// Whether it began with a shutdown, whatever its later starts have made of `reason`.
    pub began_as_planned: bool,
}

impl Downtime {
    const fn new(member: Id, reason: Reason, from: i64) -> Self {
        Self {
            member,
            reason,
            from,
            is_start_known: true,
            to: None,
            is_end_known: true,
            was_launched: false,
            is_running: false,
            began_as_planned: reason.is_planned(),
        }
    }

    pub(super) fn span(&self) -> Span {
        Span { from: self.from, to: self.to.unwrap_or(i64::MAX) }
    }

    /// The time in which others complain about it. Requests that were in flight still fail after its end.
    pub(super) fn aftermath(&self) -> Span {
        Span { from: self.dated_start(), ..self.span() }.widened(2 * SECOND, RETRY)
    }

    /// Returns when it began or, if that is unknown by more than a few seconds, the moment before it ended.
    pub(super) const fn dated_start(&self) -> i64 {
        match self.to {
            Some(to) if !self.is_start_known && to > self.from + RETRY => to - SECOND,
            _ => self.from,
        }
    }
}

pub(super) struct Timelines {
    /// Sorted by their start.
    pub downtimes: Vec<Downtime>,
    /// What the log of each member shows.
    pub lives: BTreeMap<Id, Life>,
    /// When each member was in contact with any other, and when with a leader, in order.
    contacts: BTreeMap<Id, Vec<i64>>,
    pub leaders: BTreeMap<Id, Vec<i64>>,
    has_raft: bool,
    /// The time of the last line.
    pub end: i64,
    /// The times that each member's logs cover.
    covered: BTreeMap<Option<Id>, Span>,
}

impl Timelines {
    /// `groups` are the servers' own, and name their peers as the report does.
    pub(super) fn of(cluster: &Cluster, groups: &[&Group]) -> Self {
        let ids: BTreeMap<&str, Id> = cluster.members().into_iter().map(|id| (cluster.name(id), id)).collect();
        let mut timelines = Self {
            downtimes: Vec::new(),
            lives: own::lives(cluster, groups),
            contacts: contacts(cluster, groups, &ids, true),
            // Only the leader of hashicorp/raft connects to its peers.
            leaders: contacts(cluster, groups, &ids, cluster.raft == Some(Library::Hashicorp)),
            has_raft: cluster.raft.is_some(),
            end: cluster.end(),
            covered: covered(cluster, groups),
        };
        let mut lives = timelines.lives.clone();
        for (member, life) in &mut lives {
            timelines.correct_return(*member, life);
        }
        for (member, misses) in missed::collect(cluster, groups, &ids) {
            timelines.add_misses(member, lives.entry(member).or_default(), &misses);
        }
        timelines.downtimes.extend(lives.into_values().flat_map(|life| life.downtimes));
        timelines.downtimes.sort_by_key(|downtime| downtime.from);
        timelines
    }

    /// Adds what the peers and the member's later lines show about the end of its last downtime.
    fn correct_return(&self, member: Id, life: &mut Life) {
        let Some(last) = life.downtimes.last_mut() else { return };
        last.to = match last.to {
            // The log of the next run may be missing, while the peers saw it begin.
            None => self.contact_after(member, life.last_line.unwrap_or(last.from) + 2 * SECOND),
            // A member that has looked for a leader ever since its start is not back.
            Some(start) if !life.has_joined && life.seeking.is_some_and(|span| span.from < start + SETTLING) => {
                self.leader_after(member, start).and(Some(start))
            }
            to => to,
        };
    }

    /// Returns for how long after a time the logs continue. Logs that begin later do not count, because
    /// people paste excerpts from different times.
    pub(super) fn logged_after(&self, time: i64) -> i64 {
        self.covered.values().filter(|span| span.contains(time)).map(|span| span.to - time).max().unwrap_or(0)
    }

    /// Whether a complaint is about a member that could not be reached, and no line shows it afterwards.
    pub(super) fn misses_a_peer(&self, cluster: &Cluster, group: &Group) -> bool {
        let peer = cluster.members().into_iter().find(|it| group.peer.as_deref() == Some(cluster.name(*it)));
        let (Some(peer), Some(at), Some(diagnosis::Kind::Unreachable)) = (peer, group.latest.at(), group.kind()) else {
            return false;
        };
        // A request that was in flight may fail a little after the return.
        self.return_after(peer, at - RETRY / 2).is_none()
    }

    /// Returns how long a member's log had run at a time.
    pub(super) fn logged_before(&self, member: Id, time: i64) -> i64 {
        self.covered.get(&Some(member)).map_or(0, |span| time - span.from)
    }

    pub(super) fn last_line(&self, member: Id) -> Option<i64> {
        self.covered.get(&Some(member)).map(|span| span.to)
    }

    pub(super) fn leader_after(&self, member: Id, time: i64) -> Option<i64> {
        first_from(self.leaders.get(&member)?, time)
    }

    pub(super) fn starts(&self, member: Id) -> &[i64] {
        self.lives.get(&member).map_or(&[], |life| &life.starts)
    }

    pub(super) fn contact_after(&self, member: Id, time: i64) -> Option<i64> {
        first_from(self.contacts.get(&member)?, time)
    }

    /// Whether a line of that time belongs to an earlier process than the member's latest.
    pub(super) fn is_superseded(&self, member: Id, time: i64) -> bool {
        self.lives.get(&member).is_some_and(|life| life.launches.last() >= Some(&time))
    }

    pub(super) fn launch_after(&self, member: Id, time: i64) -> Option<i64> {
        first_from(&self.lives.get(&member)?.launches, time + 1)
    }

    pub(super) fn start_after(&self, member: Id, time: i64) -> Option<i64> {
        first_from(self.starts(member), time)
    }

    pub(super) fn return_after(&self, member: Id, time: i64) -> Option<i64> {
        [self.contact_after(member, time), self.start_after(member, time)].into_iter().flatten().min()
    }

    /// Whether a member's log has Raft messages, but only warnings. Its last line is then a complaint, even if the peer is back.
    pub(super) fn may_lack_returns(&self, member: Id) -> bool {
        self.has_raft && self.lives.get(&member).is_none_or(|life| !life.logs_information)
    }

    /// Returns when a member was shut down, if its log ends that way.
    pub(super) fn planned_stop(&self, member: Id) -> Option<i64> {
        self.open(member).and(self.lives.get(&member)?.planned_stop)
    }

    /// Whether a member's log ends with a fatal error or its death.
    pub(super) fn has_died(&self, member: Id) -> bool {
        let is_dead = |it: &Downtime| matches!(it.reason, Reason::Fatal | Reason::Crash) && !it.is_running;
        self.open(member).is_some_and(is_dead) && self.planned_stop(member).is_none()
    }

    /// Whether a member's log ends in a stop, or before its peers began to miss it.
    pub(super) fn is_gone(&self, member: Id) -> bool {
        let last_line = self.lives.get(&member).filter(|life| life.logs_information).and_then(|life| life.last_line);
        self.open(member)
            .is_some_and(|it| it.reason != Reason::Unreachable || last_line.is_some_and(|at| at <= it.from + SECOND))
    }

    pub(super) fn of_member(&self, member: Id) -> impl DoubleEndedIterator<Item = &Downtime> {
        self.downtimes.iter().filter(move |downtime| downtime.member == member)
    }

    /// Returns the downtime in which a member is when the logs end.
    pub(super) fn open(&self, member: Id) -> Option<&Downtime> {
        self.of_member(member).next_back().filter(|downtime| downtime.to.is_none())
    }
}

fn covered(cluster: &Cluster, groups: &[&Group]) -> BTreeMap<Option<Id>, Span> {
    let mut spans: BTreeMap<Option<Id>, Span> = BTreeMap::new();
    let of_groups = groups.iter().flat_map(|group| group.spans().map(|span| (group.place.member, span)));
    for (member, span) in of_groups.chain(cluster.events.iter().map(|it| (it.fact.member, Span::at(it.at())))) {
        let known = spans.entry(member).or_insert(span);
        *known = Span { from: known.from.min(span.from), to: known.to.max(span.to) };
    }
    spans
}

fn first_from(times: &[i64], from: i64) -> Option<i64> {
    times.get(times.partition_point(|time| *time < from)).copied()
}

fn contacts(
    cluster: &Cluster,
    groups: &[&Group],
    ids: &BTreeMap<&str, Id>,
    with_peers: bool,
) -> BTreeMap<Id, Vec<i64>> {
    let mut contacts: BTreeMap<Id, Vec<i64>> = BTreeMap::new();
    for event in &cluster.events {
        // In hashicorp/raft, a follower also names a leader that has just died.
        let is_contact = event.is(Kind::Leader) || (event.is(Kind::Follows) && cluster.is_etcd());
        if is_contact {
            for member in [event.fact.member, event.fact.peer].into_iter().flatten() {
                contacts.entry(member).or_default().push(event.at());
            }
        }
    }
    for group in groups {
        let member = match (group.topic, &group.peer) {
            (Topic::Reached, Some(peer)) if with_peers => ids.get(peer.as_str()).copied(),
            (Topic::Led, _) => group.place.member,
            _ => None,
        };
        if let Some(member) = member {
            contacts.entry(member).or_default().extend(group.spans().flat_map(|span| [span.from, span.to]));
        }
    }
    for times in contacts.values_mut() {
        times.sort_unstable();
    }
    contacts
}
