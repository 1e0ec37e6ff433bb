//! Finds the spans in which a member's peers could not reach it.

use std::collections::BTreeMap;

use super::own::Life;
use super::{Downtime, Reason, Timelines, first_from};
use crate::diagnosis;
use crate::logs::bursts::{RETRY, Span, joined, uncovered};
use crate::logs::event::{Id, Kind, SECOND};
use crate::logs::groups::Group;
use crate::logs::members::Cluster;

/// The longest pause in the complaints about one absence. etcd checks a healthy peer every 30 s.
const PAUSE: i64 = 35 * SECOND;
/// A shorter failure that has ended is a reconnection.
const BRIEF: i64 = 2 * SECOND;

/// When each witness failed to reach each peer.
type Failures = BTreeMap<Id, BTreeMap<Id, Vec<Span>>>;

/// What the peers of one member have logged about it.
#[derive(Default)]
pub(super) struct Misses {
    /// When attempts to connect failed.
    failures: Vec<Span>,
    /// When it was missed in any way, in order. A connection is closed and a leader is lost for many reasons,
    /// so those lines only date what others show.
    signs: Vec<i64>,
}

pub(super) fn collect(cluster: &Cluster, groups: &[&Group], ids: &BTreeMap<&str, Id>) -> BTreeMap<Id, Misses> {
    let mut failures = Failures::new();
    for group in groups.iter().filter(|group| group.kind() == Some(diagnosis::Kind::Unreachable)) {
        if let Some(witness) = group.place.member
            && let Some(&peer) = group.peer.as_deref().and_then(|peer| ids.get(peer))
            && peer != witness
        {
            failures.entry(witness).or_default().entry(peer).or_default().extend(group.spans());
        }
    }
    let mut misses: BTreeMap<Id, Misses> = BTreeMap::new();
    for (&witness, peers) in &failures {
        for (&peer, spans) in peers {
            for &span in spans.iter().filter(|span| !is_cut_off(witness, **span, &failures)) {
                let known = misses.entry(peer).or_default();
                known.failures.push(span);
                known.signs.push(span.from);
            }
        }
    }
    for event in cluster.events.iter().filter(|event| event.is(Kind::PeerGone) || event.is(Kind::LostLeader)) {
        if let Some(peer) = event.mentioned() {
            misses.entry(peer).or_default().signs.push(event.at());
        }
    }
    for known in misses.values_mut() {
        known.signs.sort_unstable();
    }
    misses
}

/// A member that is cut off blames all of its peers, while they blame only that member.
fn is_cut_off(witness: Id, span: Span, failures: &Failures) -> bool {
    let blamed_by = |member: &Id| {
        let span = span.widened(RETRY, RETRY);
        let peers = failures.get(member).into_iter().flatten();
        peers.filter(|(_, spans)| spans.iter().any(|it| it.overlaps(span))).map(|(peer, _)| *peer).collect::<Vec<_>>()
    };
    let blamed = blamed_by(&witness);
    blamed.iter().map(blamed_by).any(|by_peer| by_peer.contains(&witness) && by_peer.len() < blamed.len())
}

impl Timelines {
    /// Dates the stops that a member did not log by its peers' complaints, and adds a downtime for the other complaints.
    pub(super) fn add_misses(&self, member: Id, life: &mut Life, misses: &Misses) {
        for downtime in life.downtimes.iter_mut().filter(|downtime| !downtime.is_start_known) {
            if let Some(to) = downtime.to {
                let contacts = self.contacts.get(&member).map_or(&[][..], Vec::as_slice);
                let earlier = &contacts[..contacts.partition_point(|at| *at < to - BRIEF)];
                downtime.from = downtime.from.max(earlier.last().copied().unwrap_or(i64::MIN));
            }
            if let Some(sign) = first_from(&misses.signs, downtime.from).filter(|at| downtime.span().contains(*at)) {
                downtime.from = sign;
                downtime.is_start_known = true;
            }
        }

        let mut known: Vec<Span> = life.downtimes.iter().map(Downtime::aftermath).collect();
        // The first members of a cluster wait for those that have yet to start.
        if let Some(&start) = life.starts.first()
            && self.logged_before(member, start) < RETRY
            && self.contact_after(member, i64::MIN).is_none_or(|at| at >= start - BRIEF)
        {
            known.push(Span { from: i64::MIN, to: start + RETRY });
        }
        let known = joined(known, 0);
        let rest = misses.failures.iter().flat_map(|span| uncovered(*span, &known)).collect();
        for span in joined(rest, PAUSE).into_iter().flat_map(|span| uncovered(span, &known)) {
            life.downtimes.extend(self.absence(member, span, misses));
        }

        // An absence goes on in a stop that follows it with no return in between.
        life.downtimes.sort_by_key(|downtime| downtime.from);
        life.downtimes.dedup_by(|next, earlier| {
            let is_open = earlier.span().widened(0, if earlier.is_end_known { 0 } else { RETRY }).contains(next.from);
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

    /// Turns complaints that the member's own log does not explain into a downtime.
    fn absence(&self, member: Id, complaints: Span, misses: &Misses) -> Option<Downtime> {
        // A request that was in flight may fail a little after the return.
        let back = self.return_after(member, complaints.to - RETRY / 2).filter(|at| *at <= complaints.to + 2 * PAUSE);
        let has_ceased = self.logged_after(complaints.to) > PAUSE;
        let to = back.or_else(|| has_ceased.then_some(complaints.to));
        if to.is_some_and(|to| to < complaints.from + BRIEF) {
            return None;
        }

        // A leader is missed before any connection to it times out.
        let earliest = self.last_line(member).unwrap_or(0).clamp(complaints.from - RETRY, complaints.from);
        let from = first_from(&misses.signs, earliest).map_or(complaints.from, |sign| sign.min(complaints.from));
        Some(Downtime { to, is_end_known: to == back, ..Downtime::new(member, Reason::Unreachable, from) })
    }
}
