//! Finds the faults that messages state, and what the logs show about their end.

use std::collections::{BTreeMap, BTreeSet};

use super::{Finding, Sources, Standing, Weight, list};
use crate::insight::Kind;
use crate::logs::bursts::{QUIET, RETRY, Span, joined};
use crate::logs::complaints::Topic;
use crate::logs::downtime::{Downtime, Reason};
use crate::logs::event::{self, Id, SECOND, between};
use crate::logs::faults::{Meaning, OTHER_CLUSTER_STEP};
use crate::logs::groups::Group;
use crate::logs::histories::{Change, Reset};
use crate::logs::text::duration;
use crate::model::steps;

/// Healthy servers log a few short delays.
const DELAYS_MIN: u64 = 10;
const DELAY_MIN: i64 = SECOND / 2;

/// The lines of one or more members that state one fault.
#[derive(Default)]
struct Lines<'a> {
    groups: Vec<&'a Group>,
    peers: BTreeSet<&'a str>,
    spans: Vec<Span>,
    count: u64,
}

impl Lines<'_> {
    fn append(&mut self, mut other: Self) {
        self.groups.append(&mut other.groups);
        self.peers.append(&mut other.peers);
        self.spans.append(&mut other.spans);
    }

    fn longest(&self) -> i64 {
        self.groups.iter().map(|group| group.longest).max().unwrap_or(0)
    }
}

impl<'a> Sources<'a> {
    pub(super) fn stated_faults(&self) -> Vec<Finding> {
        let members: BTreeSet<&str> = self.cluster.members().into_iter().map(|id| self.cluster.name(id)).collect();
        let mut by_writer: BTreeMap<_, Lines<'a>> = BTreeMap::new();
        for group in self.groups {
            let (Some(fault), Some(writer)) = (group.meaning.fault(), group.place.member) else { continue };
            let peer = if fault.text.contains("{peer}") { group.peer.as_deref() } else { None };
            let is_downtime = fault.kind == Kind::Unreachable
                && !group.bursts.is_empty()
                && peer.is_some_and(|peer| members.contains(peer));
            if !is_downtime {
                self.add_group(group, by_writer.entry((group.meaning, peer, writer)).or_default());
            }
        }

        let mut by_peer: BTreeMap<_, Lines<'a>> = BTreeMap::new();
        for ((meaning, peer, writer), mut lines) in by_writer {
            let Some(kind) = lines.groups.first().and_then(|group| group.kind()) else { continue };
            let episodes = joined(lines.spans.clone(), QUIET);
            let standing = self.standing(&lines.groups, writer, peer, &episodes);
            let is_trifle = match kind {
                Kind::SlowRequests | Kind::Late => lines.count < DELAYS_MIN && lines.longest() < DELAY_MIN,
                // NATS logs this in every election.
                Kind::NoLeader if standing == Standing::Ended => episodes.iter().all(|it| {
                    self.timelines.leader_after(writer, it.from).is_some_and(|at| at.max(it.to) < it.from + SECOND)
                }),
                _ => false,
            };
            if !is_trifle {
                let member = peer.and_then(|peer| self.cluster.member_on_host(peer));
                lines.peers.extend(member.map(|member| self.cluster.name(member)).or(peer));
                lines.spans.retain(|span| span.to >= self.since || !standing.is_over());
                by_peer.entry((meaning, standing, peer)).or_default().append(lines);
            }
        }

        // A sentence about several writers and several peers must not claim links that never failed.
        let mut sentences: BTreeMap<_, Lines<'a>> = BTreeMap::new();
        for ((meaning, standing, _), lines) in by_peer {
            let writers: BTreeSet<&str> = lines.groups.iter().map(|group| self.cluster.writer(group)).collect();
            sentences.entry((meaning, standing, writers)).or_default().append(lines);
        }
        sentences
            .into_iter()
            .filter_map(|((_, standing, writers), lines)| self.describe(standing, &writers, lines))
            .collect()
    }

    /// Adds the lines of a group, unless they only accompany a start, a downtime or an election.
    fn add_group(&self, group: &'a Group, lines: &mut Lines<'a>) {
        let mut count = if group.bursts.is_empty() { group.count } else { 0 };
        for burst in &group.bursts {
            let spans = match (group.meaning, group.kind()) {
                (Meaning::Symptom(_), _) if burst.last.us < self.since => continue,
                (Meaning::Cause(_), _) | (_, Some(Kind::SlowDisk)) => vec![burst.span()],
                // One member's absence does not explain why the rest still have no leader.
                (_, Some(Kind::NoLeader)) => self.noise.outside_past(burst.span()),
                _ if group.quote.contains("lookup ") => self.noise.outside_past(burst.span()),
                _ => self.noise.outside(burst.span()),
            };
            if !spans.is_empty() {
                count += burst.count;
                lines.spans.extend(spans);
            }
        }
        if count > 0 {
            lines.count += count;
            lines.groups.push(group);
        }
    }

    /// Returns the unplanned downtime in which, or just before which, a member logged something.
    fn death_at(&self, member: Id, at: i64) -> Option<&Downtime> {
        let mut deaths =
            self.timelines.of_member(member).filter(|it| !matches!(it.reason, Reason::Shutdown | Reason::Unreachable));
        deaths.find(|it| it.span().widened(RETRY, 0).contains(at))
    }

    /// Whether a message is among the last lines of a member that has failed.
    fn is_deadly(&self, group: &Group) -> bool {
        let Some((member, ending)) = group.place.member.and_then(|member| self.endings.get_key_value(&member)) else {
            return false;
        };
        let is_down = self.timelines.open(*member).is_some_and(|it| match it.reason {
            Reason::Shutdown => it.was_launched,
            reason => reason != Reason::Unreachable,
        });
        let is_cause = matches!(group.meaning, Meaning::Cause(_));
        is_cause && (is_down || ending.error.is_some()) && ending.has(group)
    }

    /// Decides what the logs show about a fault, which `groups` of one member state.
    fn standing(&self, groups: &[&Group], member: Id, peer: Option<&str>, episodes: &[Span]) -> Standing {
        let kind = groups[0].kind();
        if groups[0].topic == Topic::Forced {
            return Standing::Ended;
        }
        if groups.iter().any(|group| self.is_deadly(group)) {
            return Standing::Lasts;
        }
        let is_of_latest_run = self.endings.get(&member).is_none_or(|ending| groups.iter().any(|it| ending.has(it)));
        let Some(&last) = episodes.last() else {
            return if is_of_latest_run { Standing::Unknown } else { Standing::Ceased };
        };
        let is_alarm = matches!(kind, Some(Kind::NoSpace | Kind::Diverged));
        if is_alarm && let Some(standing) = self.standing_of_alarm(kind == Some(Kind::NoSpace), last) {
            return standing;
        }
        if self.keeps_dying(member) && self.death_at(member, last.to).is_some() {
            return Standing::Unknown;
        }
        if !is_alarm && self.has_recovered(groups[0], member, peer, last) {
            return Standing::Ended;
        }
        if groups.iter().any(|group| self.repetition(group).is_some_and(|series| series.last.us <= last.to)) {
            return Standing::Lasts;
        }
        // A server may give up on its storage with one line. Only if it retried does silence suggest success.
        let is_storage = matches!(
            kind,
            Some(
                Kind::DiskFull
                    | Kind::LogError
                    | Kind::DiskAlarm
                    | Kind::MissingData
                    | Kind::StorageLimit
                    | Kind::Memory
            )
        );
        let is_final = is_storage && last.to < last.from + 2 * SECOND;
        // The member has stopped since, and its latest attempt to start does not say this.
        let has_failed = self.endings.get(&member).is_some_and(|ending| ending.error.is_some());
        let is_superseded = match groups[0].meaning {
            _ if has_failed => !is_of_latest_run,
            Meaning::Cause(_) => self.timelines.open(member).is_some_and(|it| it.was_launched),
            _ => {
                self.timelines.of_member(member).any(|it| it.reason != Reason::Unreachable && it.from + RETRY > last.to)
            }
        };
        if is_superseded || (self.has_ceased(episodes) && !is_final) { Standing::Ceased } else { Standing::Unknown }
    }

    /// etcd's alarms outlast restarts. The releases that log an alarm when it is raised also log its end.
    fn standing_of_alarm(&self, is_about_space: bool, last: Span) -> Option<Standing> {
        let alarm = if is_about_space { "NOSPACE" } else { "CORRUPT" };
        let last_logged = |change: &str| {
            let lines = self.groups.iter().filter(|it| it.quote.starts_with(change) && it.quote.contains(alarm));
            lines.filter_map(|group| group.latest.at()).max()
        };
        let disarmed = last_logged("alarm disarmed");
        if disarmed >= Some(last.to) {
            return Some(Standing::Ended);
        }
        (last_logged("alarm raised") > disarmed).then_some(Standing::Lasts)
    }

    /// Whether a line shows that a member's complaint no longer holds.
    fn has_recovered(&self, group: &Group, member: Id, peer: Option<&str>, last: Span) -> bool {
        match group.kind() {
            // A request that was waiting may fail just after the leader was found.
            Some(Kind::NoLeader) => self.timelines.leader_after(member, last.to - SECOND).is_some(),
            // The kernel accepts connections for a frozen process, so only the peer's own log shows its return.
            Some(Kind::Silent) => self.groups.iter().any(|it| {
                it.topic == Topic::Reached && Some(self.cluster.writer(it)) == peer && it.goes_on_at(last.to)
            }),
            Some(Kind::Unreachable) => self.is_reachable_again(peer, last),
            _ if matches!(group.meaning, Meaning::Symptom(_)) => false,
            kind => {
                let is_up = self.timelines.open(member).is_none_or(|it| it.from > last.to + QUIET);
                let has_restarted = self.timelines.start_after(member, last.to + 1).is_some();
                let is_gone = self.death_at(member, last.to).is_some_and(|death| death.to.is_some());
                // Winning an election takes a write.
                let mut later = between(&self.cluster.events, last.to + SECOND, i64::MAX).iter();
                let has_written = matches!(kind, Some(Kind::DiskFull | Kind::LogError))
                    && later.any(|it| it.is(event::Kind::Leader) && it.is_by(member));
                (has_restarted && is_up) || is_gone || has_written
            }
        }
    }

    fn is_reachable_again(&self, peer: Option<&str>, complaints: Span) -> bool {
        // A known member is back once it has found a leader, although a caller that backs off may
        // complain for longer. So is one whose log outlasts the complaints.
        if let Some(member) = peer.and_then(|peer| self.cluster.member_on_host(peer)) {
            return self.timelines.contact_after(member, complaints.from).is_some()
                || self.timelines.last_line(member) > Some(complaints.to + RETRY);
        }
        // Otherwise a connection must have worked, at most a moment before the last complaint. Logs with
        // Raft messages may call a peer by its ID here and by its address there, so any peer counts.
        let since = complaints.from.max(complaints.to - RETRY / 2);
        self.groups.iter().any(|group| {
            let is_same_peer = self.cluster.raft.is_some() || group.peer.is_none() || group.peer.as_deref() == peer;
            group.topic == Topic::Reached && is_same_peer && group.goes_on_at(since)
        })
    }

    /// A fault that comes and goes has ceased only after twice its usual pause.
    pub(super) fn has_ceased(&self, episodes: &[Span]) -> bool {
        let (Some(first), Some(last)) = (episodes.first(), episodes.last()) else { return false };
        let pauses = i64::try_from(episodes.len() - 1).unwrap_or(i64::MAX);
        let usual_pause = if pauses >= 2 { (last.from - first.to) / pauses } else { 0 };
        self.timelines.logged_after(last.to) > QUIET.max(2 * usual_pause)
    }

    pub(super) fn of_reset(&self, reset: &Reset) -> Finding {
        let cluster = self.cluster;
        let name = cluster.name(reset.member);
        let (kind, text, next_step) = match reset.change {
            Change::Cluster { old, new } => (
                Kind::OtherCluster,
                format!(
                    "the cluster ID of {name} changed from {} to {}",
                    cluster.strings.get(old),
                    cluster.strings.get(new)
                ),
                guarded(Kind::OtherCluster, OTHER_CLUSTER_STEP),
            ),
            Change::Term { old, new } => (
                Kind::MissingData,
                format!("the history of {name} started again: it had reached term {old}, and came back in term {new}"),
                format!(
                    "unless {name} was restored or emptied on purpose, check that its data directory survives a restart"
                ),
            ),
        };

        let death = self.death_at(reset.member, reset.at);
        let weight = if death.is_some() { Weight::Deadly } else { Weight::Cause };
        let standing = if death.is_none_or(|death| death.to.is_some()) { Standing::Ended } else { Standing::Lasts };
        Finding::new(kind, weight, text, next_step, &[name].into()).during(vec![Span::at(reset.at)], standing)
    }

    fn describe(&self, standing: Standing, writers: &BTreeSet<&str>, lines: Lines<'_>) -> Option<Finding> {
        let latest = *lines.groups.iter().max_by_key(|group| (group.longest, group.latest.order()))?;
        let (member, fault) = (latest.place.member?, latest.meaning.fault()?);
        let peers = if lines.peers.is_empty() { "a server".to_owned() } else { list(&lines.peers) };
        let mut text = steps::for_node(fault.text, list(writers)).replace("{peer}", &peers);
        if lines.longest() > 0 && matches!(fault.kind, Kind::SlowDisk | Kind::SlowRequests | Kind::Late) {
            text = format!("{text}, up to {}", duration(lines.longest()));
        }
        let subject = match lines.peers.len() {
            0 if fault.text.contains("{peer}") => "the server in that error".to_owned(),
            0 if standing.is_over() || self.is_deadly(latest) => list(writers),
            0 => self.cluster.name(member).to_owned(),
            1 => peers,
            _ => format!("each of {peers}"),
        };
        let episodes = joined(lines.spans, QUIET);
        let has_died = episodes.last().is_some_and(|last| self.death_at(member, last.to).is_some());
        let weight = match (latest.meaning, fault.kind) {
            (Meaning::Cause(_), _) if has_died || self.is_deadly(latest) => Weight::Deadly,
            (Meaning::Cause(_), _) => Weight::Cause,
            (_, Kind::Unreachable | Kind::Silent) => Weight::Unreachable,
            (_, Kind::SlowDisk | Kind::NoLeader) => Weight::Symptom,
            _ => Weight::Minor,
        };
        let has_left = fault.kind == Kind::NotMember && self.timelines.of_member(member).any(|it| it.was_removed);
        let step = match standing {
            _ if !standing.is_over() || latest.topic == Topic::Forced || has_left => &guarded(fault.kind, fault.step),
            _ if weight == Weight::Minor || fault.kind == Kind::SlowDisk => {
                &format!("to keep it from returning, {}", fault.step)
            }
            Standing::Ceased => "run `raft-tui why`, which shows whether that has ended",
            _ => "to keep it from returning, find out what happened to {node} at that time",
        };
        let since = episodes.last().map_or(i64::MIN, |last| last.from);
        let mut evidence = vec![self.cite(latest, since)];
        // The end that refuses a connection says more than the one that is refused.
        if fault.kind == Kind::Certificate && latest.quote.contains("remote error") {
            let reasons = lines.groups.iter().filter(|group| !group.quote.contains("remote error"));
            evidence.extend(reasons.max_by_key(|group| group.count).map(|group| self.cite(group, since)));
        }
        for group in self.groups.iter().filter(|group| group.is_part()) {
            let next_lines = latest.latest.line + 1..=latest.latest.line + 2;
            if group.latest.file == latest.latest.file && next_lines.contains(&group.latest.line) {
                evidence.push(self.cite(group, i64::MAX));
            }
        }
        let finding = Finding::new(fault.kind, weight, text, steps::for_node(step, subject), writers);
        Some(Finding { evidence, ..finding }.during(episodes, standing))
    }
}

/// Logs show only the past, which is too little to delete anything on.
fn guarded(kind: Kind, step: &str) -> String {
    match kind {
        Kind::DiskFull
        | Kind::NoSpace
        | Kind::MissingData
        | Kind::DiskAlarm
        | Kind::OtherCluster
        | Kind::StorageLimit => {
            format!("run `raft-tui why` before you delete or replace anything. If the fault lasts, {step}")
        }
        _ => step.to_owned(),
    }
}
