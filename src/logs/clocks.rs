//! Detects and corrects clocks that disagree. A vote and the victory that it brings are almost
//! simultaneous, so each election compares the winner's clock with those of its voters.
//!
//! One late vote proves nothing, since its member may have been paused. A clock is corrected only
//! if an effect precedes its cause, if two votes show the same offset, or if it is that of a time zone.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::event::{Event, Id, Kind, SECOND};
use super::members::Cluster;
use super::text::duration;

/// Smaller differences may be delays of the network or a disk.
const TOLERANCE: i64 = SECOND;

/// Moves all events to the clock that most members share. Returns how far ahead each clock was,
/// for the members whose clocks could be compared.
pub(super) fn align(cluster: &mut Cluster, warnings: &mut Vec<String>) -> BTreeMap<Id, i64> {
    let samples = samples(cluster);
    let pairs = differences(&samples);
    let mut offsets: BTreeMap<Id, i64> = pairs.first().map(|((member, _), _)| (*member, 0)).into_iter().collect();
    while let Some(((known, new), difference)) =
        pairs.iter().find(|((a, b), _)| offsets.contains_key(a) && !offsets.contains_key(b))
    {
        offsets.insert(*new, offsets[known] + difference);
    }
    let shared_by = |offset: &i64| offsets.values().filter(|other| (*other - offset).abs() <= TOLERANCE).count();
    let common = offsets.values().copied().min_by_key(|offset| (Reverse(shared_by(offset)), *offset)).unwrap_or(0);
    for offset in offsets.values_mut() {
        *offset = if (*offset - common).abs() <= TOLERANCE { 0 } else { *offset - common };
    }
    let estimates = offsets.clone();
    for (member, offset) in estimates.iter().filter(|(_, offset)| **offset != 0) {
        let name = cluster.name(*member);
        let amount = format!("{} {}", duration(offset.abs()), if *offset > 0 { "ahead" } else { "behind" });
        if is_time_zone(*offset) || is_proven(*member, &estimates, &samples) {
            warnings.push(format!("the clock of {name} is about {amount}; its times were corrected"));
        } else {
            offsets.remove(member);
            warnings.push(format!("one vote was late, or the clock of {name} is {amount}; no times were changed"));
            cluster.doubtful_clocks.insert(*member);
        }
    }
    for group in &mut cluster.groups {
        let offset = *group.place.member.and_then(|member| offsets.get(&member)).unwrap_or(&0);
        for time in group.times_mut() {
            time.us -= offset;
        }
    }
    for event in &mut cluster.events {
        event.time.us -= event.fact.member.and_then(|member| offsets.get(&member)).unwrap_or(&0);
    }
    cluster.events.sort_by_key(Event::at);
    offsets
}

/// Compares a member's line with the victory that it belongs to.
struct Sample {
    winner: Id,
    member: Id,
    term: u64,
    /// How much later the member's line is, or zero within the tolerance.
    difference: i64,
    is_vote: bool,
    /// Whether the two lines are in an order that is impossible on one clock.
    is_proof: bool,
}

fn is_time_zone(offset: i64) -> bool {
    (2..=28).any(|half_hours| (offset.abs() - half_hours * 1_800 * SECOND).abs() <= TOLERANCE)
}

fn is_proven(member: Id, offsets: &BTreeMap<Id, i64>, samples: &[Sample]) -> bool {
    let mut votes = BTreeSet::new();
    for sample in samples.iter().filter(|it| it.difference != 0 && [it.winner, it.member].contains(&member)) {
        let (Some(voter), Some(winner)) = (offsets.get(&sample.member), offsets.get(&sample.winner)) else { continue };
        if (voter - winner - sample.difference).abs() <= TOLERANCE {
            votes.insert((sample.member, sample.term));
            if sample.is_proof || votes.len() > 1 {
                return true;
            }
        }
    }
    false
}

fn samples(cluster: &Cluster) -> Vec<Sample> {
    let of_kind = |kind| cluster.events.iter().filter(move |event| event.is(kind));
    let wins: BTreeMap<(u32, u64), &Event> =
        of_kind(Kind::Leader).filter_map(|event| Some(((event.history, event.fact.term?), event))).collect();
    let counted: BTreeSet<_> =
        of_kind(Kind::GotVote).filter_map(|event| event.fact.peer.zip(event.fact.term)).collect();
    let deposed: BTreeSet<_> =
        cluster.events.iter().filter_map(|event| event.fact.former.zip(event.fact.term)).collect();
    // A member that has known no leader since its start may campaign in a term that is long over.
    let mut restarted = BTreeSet::new();
    let mut samples = Vec::new();
    for event in &cluster.events {
        let Some(member) = event.fact.member else { continue };
        if event.is(Kind::Start) {
            restarted.insert(member);
        } else if event.is(Kind::LostLeader) && event.fact.peer.is_some() {
            restarted.remove(&member);
        }
        let Some(term) = event.fact.term else { continue };
        let key = (event.history, term);
        let Some((win, winner)) = wins.get(&key).and_then(|win| Some((win, win.fact.member?))) else { continue };
        let difference = event.at() - win.at();
        let agrees = difference.abs() <= TOLERANCE;
        // A deposed leader may hear of the election long afterwards.
        let was_leader = deposed.contains(&(member, term))
            || wins.range(..key).next_back().is_some_and(|(_, win)| win.is_by(member));
        let is_sample = match event.fact.kind {
            Kind::Voted => event.fact.peer == Some(winner) && (agrees || !was_leader),
            Kind::Follower => !cluster.is_etcd() && (agrees || !(was_leader || restarted.contains(&member))),
            // Nobody can know a leader before it has won.
            Kind::Follows => difference <= TOLERANCE,
            _ => false,
        };
        if is_sample && member != winner {
            samples.push(Sample {
                winner,
                member,
                term,
                difference: if agrees { 0 } else { difference },
                is_vote: !event.is(Kind::Follows) && !was_leader,
                is_proof: event.is(Kind::Follows) || (difference > 0 && counted.contains(&(member, term))),
            });
        }
    }
    samples
}

/// Returns how far the second member of each pair is ahead of the first. A vote can be late, so the
/// median counts. Estimates from votes come first, because other lines can be much later.
fn differences(samples: &[Sample]) -> Vec<((Id, Id), i64)> {
    let mut by_pair: BTreeMap<(bool, Id, Id), Vec<i64>> = BTreeMap::new();
    for &Sample { winner, member, difference, is_vote, .. } in samples {
        by_pair.entry((is_vote, winner, member)).or_default().push(difference);
        by_pair.entry((is_vote, member, winner)).or_default().push(-difference);
    }
    let mut medians = Vec::new();
    for ((is_vote, a, b), mut differences) in by_pair {
        differences.sort_by_key(|difference| difference.abs());
        medians.push((is_vote, (a, b), differences[(differences.len() - 1) / 2]));
    }
    medians.sort_by_key(|(is_vote, _, difference)| (!is_vote, difference.abs()));
    medians.into_iter().map(|(_, pair, difference)| (pair, difference)).collect()
}
