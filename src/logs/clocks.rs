//! Detects and corrects clocks that disagree. A vote and the victory that it brings are almost
//! simultaneous, so each election compares the winner's clock with those of its voters.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::event::{Event, Id, Kind, Library, SECOND};
use super::members::Cluster;

/// Smaller differences may be delays of the network or a disk.
const TOLERANCE: i64 = SECOND;

/// Moves all events to the clock that most members share. Returns how far ahead each clock was,
/// for the members whose clocks could be compared.
pub(super) fn align(cluster: &mut Cluster) -> BTreeMap<Id, i64> {
    let pairs = differences(cluster);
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
    for event in &mut cluster.events {
        event.time.us -= event.fact.member.and_then(|member| offsets.get(&member)).unwrap_or(&0);
    }
    cluster.events.sort_by_key(Event::at);
    offsets
}

/// Returns how far the second member of each pair is ahead of the first. A vote can be late, so the
/// median counts. Estimates from votes come first, because other lines can be much later.
fn differences(cluster: &Cluster) -> Vec<((Id, Id), i64)> {
    let of_kind = |kind| cluster.events.iter().filter(move |event| event.is(kind));
    let wins: BTreeMap<u64, &Event> =
        of_kind(Kind::Leader).filter_map(|event| Some((event.fact.term?, event))).collect();
    let mut samples: BTreeMap<(bool, Id, Id), Vec<i64>> = BTreeMap::new();
    let deposed: BTreeSet<_> =
        cluster.events.iter().filter_map(|event| event.fact.former.zip(event.fact.term)).collect();
    let is_etcd = cluster.library == Library::Etcd;
    for event in &cluster.events {
        let Some((term, member)) = event.fact.term.zip(event.fact.member) else { continue };
        let Some((win, winner)) = wins.get(&term).and_then(|win| Some((win, win.fact.member?))) else { continue };
        let difference = event.at() - win.at();
        let agrees = difference.abs() <= TOLERANCE;
        // A deposed leader may hear of the election long afterwards.
        let was_leader = deposed.contains(&(member, term))
            || wins.range(..term).next_back().is_some_and(|(_, win)| win.is_by(member));
        let is_sample = match event.fact.kind {
            Kind::Voted => event.fact.peer == Some(winner) && (agrees || !was_leader),
            Kind::Follower => !is_etcd && (agrees || !was_leader),
            // Nobody can know a leader before it has won.
            Kind::Follows => difference <= TOLERANCE,
            _ => false,
        };
        if is_sample && member != winner {
            let difference = if agrees { 0 } else { difference };
            let is_vote = !event.is(Kind::Follows) && !was_leader;
            samples.entry((is_vote, winner, member)).or_default().push(difference);
            samples.entry((is_vote, member, winner)).or_default().push(-difference);
        }
    }
    let mut medians = Vec::new();
    for ((is_vote, a, b), mut differences) in samples {
        differences.sort_by_key(|difference| difference.abs());
        medians.push((is_vote, (a, b), differences[(differences.len() - 1) / 2]));
    }
    medians.sort_by_key(|(is_vote, _, difference)| (!is_vote, difference.abs()));
    medians.into_iter().map(|(_, pair, difference)| (pair, difference)).collect()
}
