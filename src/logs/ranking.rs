//! Joins the complaints from each member's files, orders them by how much they tell, and counts its starts.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use serde::Serialize;

use super::complaints::Topic;
use super::entry::Level;
use super::event::{self, Id};
use super::faults::Meaning;
use super::groups::Group;
use super::members::Cluster;

/// How often a server has started and has been shut down.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub(super) struct Runs {
    pub starts: u64,
    pub shutdowns: u64,
}

/// Orders complaints by how much they tell.
pub(super) fn rank(group: &Group) -> impl Ord + use<> {
    let class = match (group.level, group.meaning) {
        (Level::Fatal, _) => 0,
        (Level::Debug, _) | (_, Meaning::Routine) => 6,
        (_, Meaning::Cause(_)) => 1,
        (_, Meaning::Symptom(_)) => 2,
        _ if !group.topic.is_listed() => 7,
        _ if group.topic == Topic::Shutdown => 4,
        (Level::Error, _) => 3,
        _ => 5,
    };
    (
        class,
        group.meaning,
        group.level,
        Reverse((group.longest, group.first.map(|time| time.us), group.count)),
        group.template,
    )
}

/// Joins the groups from each member's files, and sorts them by rank. Other programs come last.
pub(super) fn ranked(cluster: &Cluster) -> Vec<Group> {
    let mut by_time: Vec<_> = cluster.groups.iter().collect();
    by_time.sort_by_key(|group| group.first.map(|time| time.us));
    let members: Vec<&str> = cluster.members().into_iter().map(|member| cluster.name(member)).collect();
    let mut joined: BTreeMap<_, Group> = BTreeMap::new();
    for group in by_time {
        let peer = group.peer.as_deref().map(|peer| cluster.peer_name(peer));
        // One message about many clients is still one message. Those that follow a peer are about members.
        let follows_peer =
            matches!(group.meaning, Meaning::Symptom(_)) || matches!(group.topic, Topic::Reached | Topic::Address);
        let member = peer.filter(|peer| follows_peer || members.contains(peer));
        joined
            .entry((cluster.writer(group), &group.other_program, group.template, member))
            .and_modify(|known| {
                known.merge(group);
                known.peer.take_if(|known| Some(known.as_str()) != peer);
            })
            .or_insert_with(|| Group { peer: peer.map(str::to_owned), ..group.clone() });
    }
    let mut groups: Vec<_> = joined.into_values().collect();
    groups.sort_by_key(|group| (cluster.is_by_other_program(group), rank(group)));
    groups
}

pub(super) fn runs(cluster: &Cluster, groups: &[&Group], since: i64) -> BTreeMap<Id, Runs> {
    let mut runs: BTreeMap<Id, Runs> = BTreeMap::new();
    for group in groups {
        let Some(known) = group.place.member.map(|member| runs.entry(member).or_default()) else { continue };
        match group.topic {
            // A server may print its banner and also log it.
            Topic::Start if group.is_banner_of("raft-tui") => known.starts = known.starts.max(group.count),
            Topic::Start => known.starts += group.count,
            // A server may announce one shutdown in several messages.
            Topic::Shutdown => known.shutdowns = known.shutdowns.max(group.count),
            _ => {}
        }
    }
    // Where no line announces the server, the starts of its Raft library count.
    let mut starts: BTreeMap<Id, u64> = BTreeMap::new();
    for member in
        cluster.events.iter().filter(|it| it.is(event::Kind::Start) && it.at() >= since).filter_map(|it| it.fact.member)
    {
        *starts.entry(member).or_default() += 1;
    }
    for (member, count) in starts {
        let known = runs.entry(member).or_default();
        if known.starts == 0 {
            known.starts = count;
        }
    }
    runs
}
