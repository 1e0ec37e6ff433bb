//! Describes the leaders that were lost while they ran, and the members that lost their leader.

use std::collections::{BTreeMap, BTreeSet};

use super::outages::WAS_UNREACHABLE;
use super::{Finding, Sources, Standing, Weight, list};
use crate::insight::Kind;
use crate::logs::bursts::{RETRY, Span};
use crate::logs::causes::Cause;
use crate::logs::downtime::Reason;
use crate::logs::event::{self, SECOND};
use crate::logs::faults::{Meaning, NO_LEADER_STEP};
use crate::logs::report::End;
use crate::logs::text::wording;
use crate::model::steps;

impl Sources<'_> {
    pub(super) fn lost_leaders(&self) -> Vec<Finding> {
        let mut alike: BTreeMap<_, (&End, Vec<Span>)> = BTreeMap::new();
        for (index, period) in self.periods.iter().enumerate() {
            let Some(end) = period.end.as_ref().filter(|end| !self.is_reported_or_planned(end)) else { continue };
            let is_over = index + 1 < self.periods.len();
            if is_over && end.at.0 < self.since {
                continue;
            }
            let (last, episodes) = alike.entry((end.cause, &end.member, is_over)).or_insert((end, Vec::new()));
            *last = end;
            episodes.push(Span::at(end.at.0).widened(0, end.leaderless_ms.unwrap_or(0) * 1_000));
        }
        let mut findings = Vec::new();
        for ((cause, member, is_over), (last, episodes)) in alike {
            let (weight, text) = match cause {
                Cause::Unknown => {
                    (Weight::Symptom, format!("{member} stopped leading, and these logs do not show why"))
                }
                _ if is_over => (Weight::LostLeader, format!("the cluster lost its leader: {}", last.text)),
                _ => (Weight::Symptom, format!("the leader has no successor: {}", last.text)),
            };
            // Only the winner of an election need log it.
            let standing = if is_over && !self.goes_on(&episodes) { Standing::Ended } else { Standing::Unknown };
            let step = steps::for_node(wording(cause).advice, member);
            let writers = last.evidence.iter().filter_map(|line| line.member.as_deref()).collect();
            findings.push(Finding::new(Kind::Elections, weight, text, step, &writers).during(episodes, standing));
        }
        findings
    }

    /// Finds the followers that lost a leader which kept leading. Their peers may not have noticed.
    pub(super) fn lost_contacts(&self) -> Vec<Finding> {
        let mut losses = BTreeMap::new();
        let mut episodes: BTreeMap<&str, Vec<Span>> = BTreeMap::new();
        for line in &self.cluster.events {
            if line.is(event::Kind::Leader) {
                losses.clear();
            }
            let Some((member, leader)) = line.fact.member.zip(line.mentioned()) else { continue };
            if line.is(event::Kind::LostLeader) {
                losses.insert(member, line);
            } else if (line.is(event::Kind::Follows) || line.is(event::Kind::Follower))
                && let Some(loss) = losses.remove(&member)
                && loss.fact.peer == Some(leader)
            {
                let span = Span { from: loss.at(), to: line.at() };
                if span.to >= self.since.max(span.from + SECOND) && !self.noise.outside(Span::at(span.to)).is_empty() {
                    episodes.entry(self.cluster.name(member)).or_default().push(span);
                }
            }
        }
        let mut findings = Vec::new();
        for (name, episodes) in episodes {
            let text = format!("{name} heard nothing from its leader");
            let step = steps::for_node(WAS_UNREACHABLE, name);
            let finding = Finding::new(Kind::Isolated, Weight::Unreachable, text, step, &[name].into());
            let standing = if self.goes_on(&episodes) { Standing::Unknown } else { Standing::Ended };
            findings.push(finding.during(episodes, standing));
        }
        findings.extend(self.without_leader());
        findings
    }

    /// Finds the running members whose last word on their role is that they look for a leader.
    fn without_leader(&self) -> Option<Finding> {
        self.cluster.raft?;
        let elected = self.periods.last().map(|period| period.first_seen_at.0);
        let mut names = BTreeSet::new();
        let mut spans = Vec::new();
        for (&member, life) in &self.timelines.lives {
            let Some(span) = life.seeking else { continue };
            let is_down = self.timelines.open(member).is_some_and(|it| it.reason != Reason::Unreachable);
            let has_found = elected >= Some(span.to) || self.timelines.leader_after(member, span.to).is_some();
            if life.logs_information && !is_down && !has_found {
                names.insert(self.cluster.name(member));
                spans.push(span);
            }
        }
        let from = spans.iter().map(|span| span.from).min()?;
        let to = spans.iter().map(|span| span.to).max()?;
        let text = format!("{} looked for a leader, and logged none after that", list(&names));
        let step = steps::for_node(NO_LEADER_STEP, list(&names));
        let standing = if to > from + RETRY { Standing::Lasts } else { Standing::Unknown };
        Some(
            Finding::new(Kind::NoLeader, Weight::Symptom, text, step, &names).during(vec![Span { from, to }], standing),
        )
    }

    fn has_stated_cause(&self, end: &End) -> bool {
        let causes = self
            .groups
            .iter()
            .filter(|it| matches!(it.meaning, Meaning::Cause(_)) && self.cluster.writer(it) == end.member);
        causes.flat_map(|group| group.spans()).any(|span| span.widened(SECOND, SECOND).contains(end.at.0))
    }

    /// Whether the end of a leadership was planned, or a downtime says as much about it.
    fn is_reported_or_planned(&self, end: &End) -> bool {
        let all = &self.timelines.downtimes;
        let begun = &all[..all.partition_point(|it| it.from <= end.at.0 + RETRY)];
        // Only the latest few can still last, which keeps this quick in a log with thousands.
        let mut current = begun.iter().rev().take(64).filter(|it| it.aftermath().to >= end.at.0);
        match end.cause {
            Cause::Shutdown | Cause::Transfer | Cause::Removed => true,
            Cause::Unknown | Cause::WriteError if self.has_stated_cause(end) => true,
            Cause::Crash | Cause::Down | Cause::Restart | Cause::Unknown => {
                current.any(|it| self.cluster.name(it.member) == end.member)
            }
            // Without pre-vote, a member that returns from a restart may force an election.
            Cause::HigherTerm => current.any(|it| it.reason.is_planned() && self.cluster.name(it.member) == end.member),
            Cause::WriteError | Cause::SlowDisk | Cause::Stall | Cause::LostQuorum | Cause::MajorityDown => false,
        }
    }
}
