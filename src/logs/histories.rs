//! Finds where a member's history starts again, as after a restore or the loss of its data, and
//! distinguishes that from the logs of an unrelated cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use super::event::{Event, Id, Kind, SECOND};
use super::groups::Group;
use super::several_clusters;
use super::store::Strings;

/// How long before the first member of a new history the others may have started.
const STARTED_TOGETHER: i64 = 120 * SECOND;

/// A start at which a member did not continue its history.
pub(super) struct Reset {
    pub member: Id,
    pub at: i64,
    pub change: Change,
}

#[derive(Clone, Copy)]
pub(super) enum Change {
    Cluster { old: Id, new: Id },
    Term { old: u64, new: u64 },
}

fn cluster_id(event: &Event) -> Option<Id> {
    if event.is(Kind::Cluster) { event.fact.peer } else { None }
}

/// A server gets a new ID if it joins another cluster, or is removed and added again. If a stream is the log
/// of such a server, maps its later IDs to the first.
pub(super) fn renamed_members(stream: &[Event]) -> Vec<(Id, Id)> {
    let names: BTreeSet<_> = stream.iter().filter(|event| event.is(Kind::Name)).map(|event| event.fact.peer).collect();
    let mut starts: Vec<_> = stream.iter().filter(|event| event.is(Kind::Cluster)).collect();
    starts.dedup_by_key(|event| event.fact.member);
    let is_sequence = starts.windows(2).all(|pair| {
        let has_ended = stream.iter().all(|it| it.fact.member != pair[0].fact.member || it.at() < pair[1].at());
        pair[0].fact.peer != pair[1].fact.peer || (has_ended && !names.is_empty())
    }) && stream.windows(2).all(|pair| pair[0].at() <= pair[1].latest() + SECOND);
    if names.len() > 1 || !is_sequence {
        return Vec::new();
    }
    starts.iter().skip(1).filter_map(|event| event.fact.member.zip(starts[0].fact.member)).collect()
}

#[derive(Default)]
struct MemberState {
    history: u32,
    cluster: Option<Id>,
    /// The highest term in which the member knew a leader.
    term: u64,
    leader: Option<Id>,
    /// The index of its last start, until it knows a leader again.
    start: Option<usize>,
    is_reset_known: bool,
}

/// Numbers the histories of `events`, which are sorted by time, and returns the resets.
pub(super) fn separate(events: &mut [Event]) -> Vec<Reset> {
    let mut resets = Vec::new();
    let mut members: BTreeMap<Id, MemberState> = BTreeMap::new();
    let mut clusters: BTreeMap<Id, u32> = BTreeMap::new();
    // The history that a member enters at an index.
    let mut changes: BTreeMap<usize, u32> = BTreeMap::new();
    let mut newest = 0;
    let mut newest_since = i64::MAX;
    for (index, event) in events.iter().enumerate() {
        let Some(member) = event.fact.member else { continue };
        let state = members.entry(member).or_default();
        if let Some(new) = cluster_id(event) {
            let old = state.cluster.replace(new);
            if old == Some(new) {
                continue;
            }
            if !clusters.is_empty() && !clusters.contains_key(&new) {
                newest += 1;
            }
            state.history = *clusters.entry(new).or_insert(newest);
            changes.insert(index, state.history);
            if let Some(old) = old {
                state.term = 0;
                resets.push(Reset { member, at: event.at(), change: Change::Cluster { old, new } });
            }
            continue;
        }
        if event.is(Kind::Start) {
            state.start = Some(index);
        }
        let Some(term) = event.fact.term else { continue };
        // When etcd loses a leader, it logs the term that it is in now, which may have none yet.
        let had_leader = event.is(Kind::LostLeader) && event.fact.peer.is_some() && event.fact.former.is_none();
        let knows_leader = event.is(Kind::Leader) || event.is(Kind::Follows) || had_leader;
        let leader = if event.is(Kind::Leader) { Some(member) } else { event.fact.peer };
        if let Some(start) = state.start.filter(|_| knows_leader || event.is(Kind::Start)) {
            let at = events[start].at();
            let is_won_again = event.is(Kind::Leader) || (event.is(Kind::Follows) && leader != state.leader);
            let is_back = term < state.term || (term == state.term && is_won_again);
            if is_back && !std::mem::replace(&mut state.is_reset_known, true) {
                resets.push(Reset { member, at, change: Change::Term { old: state.term, new: term } });
            }
            let was_empty = (state.is_reset_known || events[start].fact.term == Some(0))
                && at.saturating_add(STARTED_TOGETHER) >= newest_since;
            if knows_leader && (is_back || was_empty) {
                if is_back && state.history == newest {
                    newest += 1;
                    newest_since = at;
                }
                state.history = newest;
                state.term = 0;
                changes.insert(start, newest);
            }
        }
        if knows_leader {
            state.term = state.term.max(term);
            state.leader = leader;
            state.start = None;
            state.is_reset_known = false;
        }
    }
    let mut current = BTreeMap::new();
    for (index, event) in events.iter_mut().enumerate() {
        current.extend(changes.get(&index).map(|history| (event.fact.member, *history)));
        event.history = current.get(&event.fact.member).copied().unwrap_or(0);
    }
    resets
}

/// Fails if there are several cluster IDs, unless a member has moved between them or has reported the mismatch.
pub(super) fn check_related(events: &[Event], groups: &[Group], strings: &Strings) -> io::Result<()> {
    let mut first_lines: BTreeMap<Id, &Event> = BTreeMap::new();
    let mut previous: BTreeMap<Option<Id>, &Event> = BTreeMap::new();
    let mut related = BTreeSet::new();
    for event in events {
        let Some(id) = cluster_id(event) else { continue };
        let is_new = !first_lines.contains_key(&id);
        first_lines.entry(id).or_insert(event);
        // Clusters with the same addresses have the same member IDs, but one server cannot start twice at once.
        let before = previous.insert(event.fact.member, event).filter(|before| before.at() < event.at());
        if first_lines.len() == 1 || (is_new && before.is_some()) {
            related.insert(id);
        }
    }
    let mismatches: Vec<_> = groups.iter().filter(|group| group.quote.contains("ID mismatch")).collect();
    let is_unrelated =
        |id: &&Id| !related.contains(*id) && !mismatches.iter().any(|it| it.quote.contains(strings.get(**id)));
    let (Some(first), Some(other)) = (related.first(), first_lines.keys().find(is_unrelated)) else { return Ok(()) };
    let [first, other] =
        [first, other].map(|id| format!("{} has cluster ID {}", strings.get(first_lines[id].file), strings.get(*id)));
    Err(several_clusters(&format!("{first}, and {other}")))
}
