//! Finds the times at which a member's peers could not reach it.

use std::collections::{BTreeMap, BTreeSet};

use super::own::Life;
use super::{Downtime, Reason, Timelines, aftermaths};
use crate::insight;
use crate::logs::bursts::{RETRY, Span, joined, uncovered};
use crate::logs::complaints::Topic;
use crate::logs::event::{Id, Kind, SECOND, between};
use crate::logs::groups::Group;
use crate::logs::members::Cluster;

/// The longest pause in the complaints about one absence. etcd checks a healthy peer every 30 s.
const PAUSE: i64 = 35 * SECOND;
/// A shorter failure that has ended is a reconnection.
const BRIEF: i64 = 2 * SECOND;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Sign {
    /// The witness gave up on its leader, as it also does in a transfer.
    LostLeader,
    /// A connection was closed, as happens for many reasons.
    Closed,
    Refused,
    /// Attempts to connect got no response.
    Failed,
    /// The witness got no response from several peers, so it may be the one that is cut off.
    AmongOthers,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Miss {
    witness: Id,
    pub span: Span,
    sign: Sign,
}

/// Returns the complaints about each member, sorted by their start.
pub(super) fn collect(
    cluster: &Cluster,
    groups: &[&Group],
    ids: &BTreeMap<&str, Id>,
    lives: &BTreeMap<Id, Life>,
) -> BTreeMap<Id, Vec<Miss>> {
    let mut failures: BTreeMap<Id, BTreeMap<Id, Vec<Span>>> = BTreeMap::new();
    let mut refusals: BTreeMap<(Id, Id), Vec<Span>> = BTreeMap::new();
    for group in groups.iter().filter(|group| group.kind() == Some(insight::Kind::Unreachable)) {
        if let Some(witness) = group.place.member
            && let Some(peer) = group.peer.as_deref().and_then(|peer| ids.get(peer))
        {
            failures.entry(witness).or_default().entry(*peer).or_default().extend(group.spans());
            if group.quote.contains("refused") {
                refusals.entry((witness, *peer)).or_default().extend(group.spans());
            }
        }
    }
    let mut misses: BTreeMap<Id, Vec<Miss>> = BTreeMap::new();
    for (&witness, peers) in &failures {
        // A server that shuts down closes its own connections.
        let stopped = lives.get(&witness).map_or(&[][..], |life| &life.downtimes);
        for (&peer, spans) in peers.iter().filter(|(peer, _)| **peer != witness) {
            for span in joined(spans.clone(), 0) {
                let is_stopping = stopped.iter().any(|it| it.reason.is_planned() && it.span().contains(span.from));
                let is_refused =
                    refusals.get(&(witness, peer)).is_some_and(|all| all.iter().any(|it| it.overlaps(span)));
                let sign = match blamed_during(peers, span).len() {
                    _ if is_refused => Sign::Refused,
                    0 | 1 => Sign::Failed,
                    _ => Sign::AmongOthers,
                };
                let is_stale = cluster.is_etcd() && is_active_during(cluster, groups, witness, peer, span);
                if is_stopping || is_stale || (sign == Sign::AmongOthers && is_cut_off(witness, span, &failures)) {
                    continue;
                }
                misses.entry(peer).or_default().push(Miss { witness, span, sign });
            }
        }
    }
    for event in &cluster.events {
        let sign = match event.fact.kind {
            Kind::PeerGone => Sign::Closed,
            Kind::LostLeader => Sign::LostLeader,
            _ => continue,
        };
        if let Some((witness, peer)) = event.fact.member.zip(event.mentioned()) {
            misses.entry(peer).or_default().push(Miss { witness, span: Span::at(event.at()), sign });
        }
    }
    for of_member in misses.values_mut() {
        of_member.sort_by_key(|miss| miss.span);
    }
    misses
}

/// etcd's prober repeats its last result for a few seconds after a peer is back. A peer that became
/// active is back until it becomes inactive.
fn is_active_during(cluster: &Cluster, groups: &[&Group], witness: Id, peer: Id, span: Span) -> bool {
    let returns = groups.iter().filter(|it| {
        it.topic == Topic::Reached && it.place.member == Some(witness) && it.peer.as_deref() == Some(cluster.name(peer))
    });
    let Some(active) = returns.flat_map(|it| it.spans()).map(|it| it.to).filter(|at| *at <= span.from).max() else {
        return false;
    };
    let mut later = between(&cluster.events, active, span.to).iter().filter(|it| it.is_by(witness));
    let is_lost =
        later.any(|it| matches!(it.fact.kind, Kind::PeerGone | Kind::PeerFailed) && it.fact.peer == Some(peer));
    span.to <= active + RETRY && !is_lost
}

/// A member that is cut off blames all of its peers, while they blame only that member.
fn is_cut_off(witness: Id, span: Span, failures: &BTreeMap<Id, BTreeMap<Id, Vec<Span>>>) -> bool {
    let blamed = blamed_during(&failures[&witness], span);
    blamed.iter().filter_map(|peer| failures.get(peer)).any(|of_peer| {
        blamed_during(of_peer, span.widened(RETRY, RETRY)).contains(&witness)
            && blamed_during(of_peer, span).len() < blamed.len()
    })
}

fn blamed_during(failures: &BTreeMap<Id, Vec<Span>>, span: Span) -> Vec<Id> {
    let span = span.widened(5 * SECOND, 5 * SECOND);
    failures.iter().filter(|(_, spans)| spans.iter().any(|it| it.overlaps(span))).map(|(peer, _)| *peer).collect()
}

fn beginning_in(misses: &[Miss], span: Span) -> &[Miss] {
    let rest = &misses[misses.partition_point(|miss| miss.span.from < span.from)..];
    &rest[..rest.partition_point(|miss| miss.span.from <= span.to)]
}

impl Timelines {
    /// Dates a member's crashes by its peers' complaints, and adds a downtime for the other complaints.
    pub(super) fn add_misses(&mut self, cluster: &Cluster, member: Id, life: &mut Life, misses: &[Miss]) {
        for downtime in &mut life.downtimes {
            if !downtime.is_start_known
                && let Some(to) = downtime.to
            {
                let contacts = self.contacts.get(&member).map_or(&[][..], Vec::as_slice);
                let earlier = &contacts[..contacts.partition_point(|at| *at < to - BRIEF)];
                downtime.from = downtime.from.max(earlier.last().copied().unwrap_or(i64::MIN));
            }
            let during = beginning_in(misses, downtime.span());
            downtime.witnesses.extend(during.iter().map(|miss| miss.witness));
            if let Some(first) = during.first()
                && !downtime.is_start_known
            {
                downtime.from = first.span.from;
                downtime.is_start_known = true;
            }
        }
        let mut known = aftermaths(&life.downtimes);
        if let Some(wait) = self.wait_for_first_start(member, life, misses) {
            self.founding.push(wait);
            known.push(wait);
            known = joined(known, 0);
        }
        let mut rest = Vec::new();
        for miss in misses.iter().filter(|miss| miss.sign != Sign::LostLeader) {
            rest.extend(uncovered(miss.span, &known).into_iter().map(|span| Miss { span, ..*miss }));
        }
        rest.sort_by_key(|miss| miss.span);
        let absences = joined(rest.iter().map(|miss| miss.span).collect(), PAUSE);
        for span in absences.into_iter().flat_map(|span| uncovered(span, &known)) {
            if let Some(mut downtime) = self.absence(cluster, member, life, beginning_in(&rest, span)) {
                // A leader is missed before any connection to it times out.
                let earliest = life.last_line.unwrap_or(0).max(downtime.from - RETRY);
                if let Some(first) = beginning_in(misses, Span { from: earliest, to: downtime.from }).first() {
                    downtime.from = first.span.from;
                }
                life.downtimes.push(downtime);
            }
        }
        life.downtimes.sort_by_key(|downtime| downtime.from);
        // A downtime ends at the next one, or goes on in it if no line shows a return in between.
        life.downtimes.dedup_by(|next, earlier| {
            let is_open =
                earlier.span().to >= next.from || (!earlier.is_end_known && earlier.span().to + RETRY >= next.from);
            let goes_on = is_open && earlier.reason == Reason::Unreachable && !next.reason.is_planned();
            if goes_on {
                *earlier = Downtime { from: earlier.from, ..next.clone() };
            } else if is_open {
                earlier.to = Some(earlier.span().to.min(next.from));
                earlier.is_end_known = false;
            }
            goes_on
        });
    }

    /// A log that begins with a start may also be that of a restarted container. It is a first start
    /// if the member had no data, or if the others had not reached it since they started themselves.
    fn wait_for_first_start(&self, member: Id, life: &Life, misses: &[Miss]) -> Option<Span> {
        let start = *life.starts.first()?;
        let first = misses.first()?;
        if !life.begins_with_start
            || first.span.from > start + RETRY
            || self.contact_after(member, i64::MIN).is_some_and(|at| at < start - BRIEF)
        {
            return None;
        }
        let has_whole_log = self.start_after(first.witness, i64::MIN).is_some_and(|at| at <= first.span.from);
        (life.was_empty || has_whole_log).then_some(Span { from: first.span.from, to: start + RETRY })
    }

    /// Evaluates complaints that follow each other closely, and that the member's own log does not explain.
    fn absence(&self, cluster: &Cluster, member: Id, life: &Life, misses: &[Miss]) -> Option<Downtime> {
        let from = misses.first()?.span.from;
        let last = misses.iter().map(|miss| miss.span.to).max()?;
        let ending = from.max(last - RETRY);
        let mut returns = vec![self.contact_after(member, ending), self.start_after(member, ending)];
        if misses.iter().all(|miss| miss.sign == Sign::AmongOthers) {
            returns.push(self.contact_after(misses[0].witness, last - RETRY));
        }
        let back = returns.into_iter().flatten().min();
        // A witness that gets no response may be the one that is cut off, so that takes longer to mean anything.
        let is_refused = misses.iter().any(|miss| matches!(miss.sign, Sign::Refused | Sign::Closed));
        let silence = if is_refused { BRIEF } else { RETRY };
        let is_silent = life.logs_information
            && life.last_line.is_some_and(|line| line <= from + SECOND && line + silence <= self.end)
            && misses.iter().any(|miss| miss.sign != Sign::AmongOthers);
        // Autopilot removes a dead server, which ends the complaints about it.
        let may_be_forgotten = is_silent && cluster.raft.is_some() && !cluster.is_etcd();
        // In hashicorp/raft, a witness that follows again no longer calls its peers.
        let mut later = between(&cluster.events, last - BRIEF, last + PAUSE).iter();
        let is_unwatched = !cluster.is_etcd()
            && later.any(|it| it.is(Kind::Follower) && misses.iter().all(|miss| it.is_by(miss.witness)));
        let to = match back {
            Some(back) if back <= last + 2 * PAUSE || may_be_forgotten => Some(back),
            None if may_be_forgotten => None,
            None if life.last_line > Some(last + PAUSE) => Some(last),
            None if self.logged_after(last) <= PAUSE && !is_unwatched => None,
            _ => Some(last),
        };
        let reason = if is_silent && to.is_none() { Reason::Silent } else { Reason::Unreachable };
        if reason == Reason::Unreachable && misses.iter().all(|miss| miss.sign == Sign::Closed) {
            return None;
        }
        if to.is_some_and(|to| to < from + BRIEF) {
            return None;
        }
        let witnesses: BTreeSet<Id> = misses.iter().map(|miss| miss.witness).collect();
        Some(Downtime {
            to,
            is_end_known: to.is_none() || to == back,
            witnesses,
            ..Downtime::new(member, reason, from)
        })
    }
}
