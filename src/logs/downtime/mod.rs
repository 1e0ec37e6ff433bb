//! Works out when each member was down, whether that was planned, and whether it came back.
//!
//! `own` reads a member's starts, shutdowns and deaths from its own log. `missed` adds the times at
//! which its peers could not reach it, and `removal` ends the downtime of a member that was removed.
//!
//! Healthy servers log little, so silence alone proves nothing: a member
//! is down only if its log says so, or a peer's. A crash that no line shows is therefore missed.

mod missed;
mod own;
mod removal;

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use self::own::Life;
pub(super) use self::removal::last_forced;
use super::bursts::{RETRY, Span, joined};
use super::complaints::Topic;
use super::event::{Id, Kind, Library, SECOND};
use super::groups::Group;
use super::members::Cluster;
use crate::insight;

/// How long after a start a member may still be looking for the others.
pub(super) const SETTLING: i64 = 30 * SECOND;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Reason {
    Shutdown,
    Removed,
    /// It logged a panic or a fatal error.
    Fatal,
    /// It started again without a shutdown, or systemd or the kernel saw it die.
    Crash,
    /// It started again, and its log could not show a shutdown.
    Restart,
    /// Its log ends without a shutdown, and its peers lost it after that.
    Silent,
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
    /// Whether the member was removed instead of returning.
    pub was_removed: bool,
    /// The members that could not reach it.
    pub witnesses: BTreeSet<Id>,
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
            was_removed: false,
            witnesses: BTreeSet::new(),
        }
    }

    pub(super) fn span(&self) -> Span {
        Span { from: self.from, to: self.to.unwrap_or(i64::MAX) }
    }

    /// Whether the member's own log ends in a stop, or just ends.
    pub(super) fn has_stopped(&self) -> bool {
        self.reason != Reason::Unreachable && !self.is_running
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
    /// When members waited for one that had yet to start for the first time.
    pub founding: Vec<Span>,
    /// When each member was in contact with any other, and when with a leader, in order.
    contacts: BTreeMap<Id, Vec<i64>>,
    pub leaders: BTreeMap<Id, Vec<i64>>,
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
            founding: Vec::new(),
            contacts: contacts(cluster, groups, &ids, true),
            // Only the leader of hashicorp/raft connects to its peers.
            leaders: contacts(cluster, groups, &ids, cluster.raft == Some(Library::Hashicorp)),
            end: cluster.end(),
            covered: covered(cluster, groups),
        };
        let mut lives = timelines.lives.clone();
        for (member, life) in &mut lives {
            timelines.correct_return(*member, life);
        }
        let misses = missed::collect(cluster, groups, &ids, &lives);
        for (member, misses) in &misses {
            timelines.add_misses(cluster, *member, lives.entry(*member).or_default(), misses);
        }
        for (member, life) in &mut lives {
            let last_missed = misses.get(member).into_iter().flatten().map(|miss| miss.span.to).max();
            timelines.end_with_removal(cluster, groups, life, last_missed);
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
        let (Some(peer), Some(at), Some(insight::Kind::Unreachable)) = (peer, group.latest.at(), group.kind()) else {
            return false;
        };
        // A request that was in flight may fail a little after the return.
        let since = at - RETRY / 2;
        self.contact_after(peer, since).is_none() && self.start_after(peer, since).is_none()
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

    pub(super) fn start_after(&self, member: Id, time: i64) -> Option<i64> {
        first_from(self.starts(member), time)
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

fn aftermaths(downtimes: &[Downtime]) -> Vec<Span> {
    joined(downtimes.iter().map(Downtime::aftermath).collect(), 0)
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
