//! Finds the leaders, ordered by history and term, and the lines that mark the end of each leadership.

use std::collections::BTreeMap;
use std::io;

use super::downtime::Timelines;
use super::event::{Event, Id, Kind, SECOND, between};
use super::invalid;
use super::members::Cluster;

/// Members that lose the leader within this time are taken to react to the same fault.
pub(super) const SAME_FAULT: i64 = 10 * SECOND;

#[derive(Clone, Copy)]
pub(super) struct Leadership<'a> {
    pub leader: Id,
    pub term: Option<u64>,
    /// The victory or, if that is not in the logs, the first sign of this leadership.
    pub first: &'a Event,
    /// Whether `first` was written at the time of the election.
    pub is_start_known: bool,
}

pub(super) fn leaderships(cluster: &Cluster) -> io::Result<Vec<Leadership<'_>>> {
    let is_etcd = cluster.is_etcd();
    let mut by_term: BTreeMap<(u32, u64), Leadership> = BTreeMap::new();
    let mut votes: BTreeMap<(u32, u64), &Event> = BTreeMap::new();
    let mut termless = Vec::new();
    for event in &cluster.events {
        let (fact, is_win) = (event.fact, event.is(Kind::Leader));
        if let Some(term) = fact.term.filter(|_| event.is(if is_etcd { Kind::Voted } else { Kind::Follower })) {
            votes.entry((event.history, term)).or_insert(event);
        }
        if let Some(leader) = fact.former {
            termless.push((true, Leadership { leader, term: None, first: event, is_start_known: false }));
        }
        let (leader, term) = match fact.kind {
            Kind::Leader => (fact.member, fact.term),
            // etcd logs the term that the member is in now, which may be a later one.
            Kind::LostLeader if is_etcd => continue,
            Kind::Follows | Kind::Follower | Kind::LostLeader => (fact.peer, fact.term),
            Kind::LostQuorum => (fact.member, None),
            _ => continue,
        };
        let Some(leader) = leader else { continue };
        let vote = term.and_then(|term| votes.get(&(event.history, term))).copied();
        let first = vote.filter(|_| !is_win && !is_etcd).unwrap_or(event);
        let new = Leadership { leader, term, first, is_start_known: is_win || vote.is_some() };
        let Some(term) = term else {
            termless.push((event.is(Kind::LostLeader) || event.is(Kind::LostQuorum), new));
            continue;
        };
        let known = by_term.entry((event.history, term)).or_insert(new);
        let both_won = is_win && known.first.is(Kind::Leader);
        let is_copy = !is_etcd && known.first.at() == event.at();
        if known.leader != leader && (is_etcd || both_won) && !is_copy {
            let [a, b] = [*known, new].map(|it| {
                format!("{} ({}:{})", cluster.name(it.leader), cluster.strings.get(it.first.file), it.first.line)
            });
            return Err(invalid(format!(
                "both {a} and {b} led term {term}. If these servers were meant to be one cluster, that is the fault: \
                 each has founded its own, so compare their bootstrap settings. Otherwise pass one cluster's logs at a time"
            )));
        }
        if is_win && !both_won {
            *known = new;
        }
    }
    let mut all: Vec<_> = by_term.into_values().collect();
    termless.sort_by_key(|(_, new)| !new.first.is(Kind::Leader));
    for (is_loss, new) in termless {
        insert_by_time(cluster, &mut all, new, is_loss);
    }
    Ok(all)
}

/// Adds a leadership whose term is unknown, unless the line may refer to one that is already listed.
fn insert_by_time<'a>(cluster: &Cluster, all: &mut Vec<Leadership<'a>>, new: Leadership<'a>, is_loss: bool) {
    let index = all.partition_point(|known| known.first.at() <= new.first.at());
    if new.first.is(Kind::Leader) {
        let is_same = |known: &Leadership| {
            known.leader == new.leader
                && !known.first.is(Kind::Leader)
                && known.first.latest() + SECOND >= new.first.at()
        };
        match all.iter_mut().take(index + 1).skip(index.saturating_sub(1)).find(|known| is_same(known)) {
            Some(known) => *known = Leadership { term: known.term, ..new },
            None => all.insert(index, new),
        }
        return;
    }
    let is_new = match all[..index].last() {
        None => true,
        Some(current) if current.leader == new.leader => return,
        Some(current) => {
            !is_loss
                && !cluster.logged.contains(&new.leader)
                && cluster.mentioned.contains(&current.leader)
                && new.first.at() > current.first.latest() + SECOND
        }
    };
    match all.get(index).copied().filter(|next| next.leader == new.leader) {
        Some(next) if !next.is_start_known && !is_loss => all[index].first = new.first,
        Some(_) if !is_loss => {}
        _ if is_new => all.insert(index, new),
        // An excerpt often starts with the old leader finding out that it was replaced.
        _ if is_loss && index == 1 && all[0].term.is_some() => all.insert(0, new),
        _ => {}
    }
}

/// The end of a leadership.
pub(super) struct Ending<'a> {
    pub old: Leadership<'a>,
    pub new: Option<Leadership<'a>>,
    /// The first line of the old leader that shows that it no longer leads.
    pub own: Option<&'a Event>,
    /// The lines in which the other members gave up on it for good, in order.
    pub losses: Vec<&'a Event>,
    /// When the logs first show that the leader is gone.
    pub at: i64,
}

impl<'a> Ending<'a> {
    /// Whether a clock that may be off has timed this ending, or the line `other`.
    pub(super) fn has_doubtful_clock(&self, cluster: &Cluster, other: Option<&Event>) -> bool {
        let lines = [self.own, self.losses.first().copied(), other].into_iter().flatten();
        lines.filter_map(|line| line.fact.member).any(|member| cluster.doubtful_clocks.contains(&member))
    }

    /// Returns `None` if `old` still leads when the logs end.
    pub(super) fn find(
        cluster: &'a Cluster,
        old: Leadership<'a>,
        later: &[Leadership<'a>],
        timelines: &Timelines,
    ) -> Option<Self> {
        let new = later.first().copied().filter(|new| new.first.history == old.first.history);
        // A log that lacks the victory may begin much later, with the end of another leadership.
        let limit = new
            .map(|new| new.first.at() + SAME_FAULT)
            .into_iter()
            .chain(later.get(1).map(|next| next.first.at()))
            .min();
        let own = own_end(cluster, old, timelines)
            .filter(|end| old.first.is(Kind::Leader) || limit.is_none_or(|limit| end.at() < limit));
        let mut losses: BTreeMap<Id, &Event> = BTreeMap::new();
        for event in between(&cluster.events, old.first.at(), new.map_or(i64::MAX, |new| new.first.at())) {
            let Some(member) = event.fact.member.filter(|member| *member != old.leader) else { continue };
            if event.history != old.first.history {
                continue;
            }
            let is_current = event
                .fact
                .term
                .zip(old.term)
                .is_none_or(|(term, old)| term == old || (term > old && cluster.is_etcd()));
            match event.fact.kind {
                Kind::LostLeader if is_current && event.fact.peer == Some(old.leader) => losses.insert(member, event),
                Kind::Follows | Kind::Follower
                    if event.fact.peer == Some(old.leader)
                        && (event.fact.term.is_none() || event.fact.term == old.term) =>
                {
                    losses.remove(&member)
                }
                _ => None,
            };
        }
        let mut losses: Vec<_> = losses.into_values().collect();
        losses.sort_by_key(|event| (event.at(), event.fact.member.map(|member| cluster.name(member))));
        // A minority that loses the leader may only be cut off from it.
        let is_leader_gone = timelines.is_gone(old.leader);
        if new.is_none() && own.is_none() && !is_leader_gone && losses.len() * 2 < cluster.members().len().max(3) {
            return None;
        }
        let last = losses.last().map_or(0, |event| event.at());
        losses.retain(|event| event.at() >= last - SAME_FAULT);
        let at = [own, losses.first().copied(), new.map(|new| new.first)].into_iter().flatten().map(Event::at).min()?;
        Some(Self { old, new, own, losses, at })
    }
}

fn own_end<'a>(cluster: &'a Cluster, old: Leadership<'a>, timelines: &Timelines) -> Option<&'a Event> {
    cluster.logged.get(&old.leader)?;
    // Without the victory, the leader's own last lines may precede the first sign of its leadership.
    let from = old.first.at()
        - if old.is_start_known || (old.first.is(Kind::Follows) && old.first.fact.peer == Some(old.leader)) {
            0
        } else {
            SAME_FAULT
        };
    let mut own = between(&cluster.events, from, i64::MAX).iter().filter(|event| event.is_by(old.leader));
    if old.first.is(Kind::Leader) {
        own.find(|event| event.is(Kind::Leader));
    }

    // How a later process ends says nothing about the one that led.
    let next_launch = timelines.launch_after(old.leader, old.first.latest()).unwrap_or(i64::MAX);
    let is_stop = |event: &Event| matches!(event.fact.kind, Kind::Shutdown | Kind::Fatal) && event.at() < next_launch;
    let end = own.find(|event| {
        event.is_role() || is_stop(event) || matches!(event.fact.kind, Kind::LostQuorum | Kind::Removed)
    })?;
    // etcd becomes a follower just before it logs that it has started.
    let next = own.take_while(|event| event.at() <= end.latest() + SECOND / 10).find(|event| event.is_role());
    Some(next.filter(|next| end.is(Kind::Follower) && next.is(Kind::Start)).unwrap_or(end))
}
