//! Decides why a leadership ended. Every rule needs lines that prove its cause.

use std::collections::BTreeSet;

use serde::Serialize;

use super::event::{Event, Id, Kind, Library, SECOND, between};
use super::members::Cluster;
use super::text::duration;
use super::timeline::{Ending, SAME_FAULT};

/// How long a working member may take to react to a message.
const REACTION: i64 = SECOND / 4;

/// How far from an election related lines are looked for.
const NEARBY: i64 = 120 * SECOND;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Cause {
    SlowDisk,
    WriteError,
    Crash,
    Down,
    Stall,
    LostQuorum,
    MajorityDown,
    HigherTerm,
    Restart,
    Removed,
    Shutdown,
    Transfer,
    Unknown,
}

pub(super) struct ElectionCause<'a> {
    pub cause: Cause,
    /// The member that had the fault or, if the cause is unknown, whose log would decide.
    pub member: Id,
    pub text: String,
    pub evidence: Vec<&'a Event>,
}

struct Case<'a> {
    cluster: &'a Cluster,
    ending: &'a Ending<'a>,
    leader: Id,
    name: &'a str,
    /// The latest time at which the successor can have won.
    replaced: i64,
}

pub(super) fn explain<'a>(cluster: &'a Cluster, ending: &'a Ending<'a>) -> ElectionCause<'a> {
    let leader = ending.old.leader;
    let replaced = ending.new.map_or(ending.at + SAME_FAULT, |new| new.first.latest());
    let case = Case { cluster, ending, leader, name: cluster.name(leader), replaced };
    let rules = [
        Case::announced,
        Case::unattributed,
        Case::write_error,
        Case::transfer,
        Case::slow_disk,
        Case::crash,
        Case::late_heartbeat,
        Case::lost_quorum,
        Case::higher_term,
        Case::stall,
    ];
    let Some(finding) = rules.iter().find_map(|rule| rule(&case)) else { return case.unknown() };
    let compares_clocks = matches!(finding.cause, Cause::Stall | Cause::LostQuorum | Cause::HigherTerm | Cause::Down);
    if compares_clocks && ending.has_doubtful_clock(cluster, None) { case.unknown() } else { finding }
}

impl<'a> Case<'a> {
    fn finding(
        &self,
        cause: Cause,
        predicate: &str,
        evidence: impl IntoIterator<Item = &'a Event>,
    ) -> ElectionCause<'a> {
        ElectionCause {
            cause,
            member: self.leader,
            text: format!("{} {predicate}", self.name),
            evidence: evidence.into_iter().collect(),
        }
    }

    fn names(&self, members: impl IntoIterator<Item = Id>) -> String {
        let names: BTreeSet<_> = members.into_iter().map(|member| self.cluster.name(member)).collect();
        Vec::from_iter(names).join(" and ")
    }

    fn near(&self, at: i64, distance: i64) -> std::slice::Iter<'a, Event> {
        between(&self.cluster.events, at - distance, at + distance).iter()
    }

    /// Returns the old leader's lines of one kind around the end of its leadership.
    fn own(&self, kind: Kind, distance: i64) -> impl Iterator<Item = &'a Event> {
        self.near(self.ending.at, distance).filter(move |event| event.is(kind) && event.is_by(self.leader))
    }

    /// Whether the delay that `event` reports lasted until the leader was lost. A delay is logged
    /// when it is over, which is often after the election.
    fn covers_loss(&self, event: &Event) -> bool {
        let loss = self.ending.losses.first().copied().or(self.ending.own);
        let latest = self.ending.at + loss.map_or(0, |loss| loss.latest() - loss.at());
        event.at() - event.fact.duration + REACTION <= latest && event.latest() + REACTION >= self.ending.at
    }

    fn announced(&self) -> Option<ElectionCause<'a>> {
        let end = self.ending.own.filter(|end| {
            self.ending.losses.first().map_or(self.replaced, |loss| loss.latest()) + REACTION >= end.at()
        })?;
        // With whole seconds, the transfer that a shutdown starts can appear to precede it.
        let end =
            self.own(Kind::Shutdown, SECOND).find(|stop| (end.at()..end.latest()).contains(&stop.at())).unwrap_or(end);
        let (cause, predicate) = match end.fact.kind {
            Kind::Shutdown if end.text.quote().contains("sealed") => (Cause::Shutdown, "was shut down or sealed"),
            Kind::Shutdown => (Cause::Shutdown, "was shut down"),
            Kind::Fatal => (Cause::Crash, "exited with a fatal error"),
            Kind::Removed => (Cause::Removed, "was removed from the cluster"),
            _ => return None,
        };
        Some(self.finding(cause, predicate, [end]))
    }

    fn unattributed(&self) -> Option<ElectionCause<'a>> {
        let is_decisive =
            |event: &Event| matches!(event.fact.kind, Kind::Shutdown | Kind::SlowSync | Kind::Fatal | Kind::Start);
        let until = self.ending.own.map_or(self.replaced, Event::latest) + REACTION;
        let lines = between(&self.cluster.events, self.ending.old.first.at().max(self.ending.at - NEARBY), until);
        let line = lines.iter().find(|event| event.fact.member.is_none() && is_decisive(event))?;
        Some(self.finding(
            Cause::Unknown,
            "may have written a line that names no member; its own log would decide",
            [line],
        ))
    }

    /// In hashicorp/raft, a leader that cannot store an entry steps down at once.
    fn write_error(&self) -> Option<ElectionCause<'a>> {
        let end = self.ending.own.filter(|end| end.is(Kind::Follower))?;
        let error = self.near(end.at(), REACTION).find(|it| it.is(Kind::WriteError) && it.is_by(self.leader))?;
        Some(self.finding(Cause::WriteError, "could not write its log, and stepped down", [error, end]))
    }

    fn transfer(&self) -> Option<ElectionCause<'a>> {
        let new = self.ending.new?;
        // A leadership that is known only from its loss began before the logs did.
        let first = self.ending.old.first;
        let since = if first.is(Kind::LostLeader) { i64::MIN } else { first.at() };
        let near =
            || self.near(new.first.at(), SAME_FAULT).filter(|event| (since..=self.replaced).contains(&event.at()));
        let order = near().find(|event| {
            event.is(Kind::TakeOver)
                && event.is_by(new.leader)
                && event.fact.peer == Some(self.leader)
                && event.fact.term.and_then(|term| term.checked_add(1)) == new.term
        });
        let yielded =
            self.ending.own.filter(|end| end.is(Kind::Follower) && (end.at() - new.first.at()).abs() <= SECOND);
        let request = yielded.and_then(|end| {
            near().rfind(|event| {
                event.is(Kind::Transfer)
                    && event.is_by(self.leader)
                    && event.fact.peer.is_none_or(|peer| peer == new.leader && end.at() - event.at() <= SECOND)
            })
        });
        // hashicorp/raft logs no transfer, but nothing else makes a follower campaign without a timeout.
        let unprompted = yielded
            .filter(|_| !self.cluster.is_etcd() && self.ending.losses.is_empty() && new.leader != self.leader)
            .and_then(|_| {
                let mut steps = near().filter(|event| {
                    event.is_by(new.leader) && (event.is(Kind::Campaign) || event.is(Kind::LostLeader))
                });
                let next_term = self.ending.old.term?.checked_add(1);
                steps
                    .next()
                    .filter(|step| step.is(Kind::Campaign) && step.fact.term == next_term && steps.next().is_none())
            });
        order.or(request).or(unprompted)?;
        let doubt = if self.ending.own.is_none() || !self.ending.old.first.is(Kind::Leader) {
            "; its complete log would show whether it was shutting down"
        } else {
            ""
        };
        let predicate = format!("transferred leadership to {}{doubt}", self.cluster.name(new.leader));
        Some(self.finding(Cause::Transfer, &predicate, [request, order, unprompted, yielded].into_iter().flatten()))
    }

    fn slow_disk(&self) -> Option<ElectionCause<'a>> {
        let sync = self.own(Kind::SlowSync, NEARBY).find(|sync| self.covers_loss(sync))?;
        let took = duration(sync.fact.duration);
        // A process that is paused during a sync also reports it as slow, but does nothing meanwhile.
        let was_running = self.ending.own.is_some_and(|end| {
            end.latest() + REACTION < sync.at() || (end.at() <= self.replaced + REACTION && end.latest() < sync.at())
        });
        let is_repeated = self.own(Kind::SlowSync, NEARBY).any(|other| {
            other.at() != sync.at()
                && (other.at() - sync.at()).abs() <= other.fact.duration.max(sync.fact.duration) + SECOND
        });
        Some(if was_running || is_repeated {
            self.finding(Cause::SlowDisk, &format!("waited {took} for a disk sync"), [sync])
        } else {
            self.finding(
                Cause::Stall,
                &format!("stalled for {took} during a sync: its disk or the whole process hung"),
                [sync],
            )
        })
    }

    fn crash(&self) -> Option<ElectionCause<'a>> {
        let Ending { old, at, .. } = *self.ending;
        let gone = between(&self.cluster.events, old.first.latest().max(at - SAME_FAULT), self.replaced)
            .iter()
            .rfind(|event| event.is(Kind::PeerGone) && event.fact.peer == Some(self.leader));
        // A log that begins after the leadership cannot show how it ended.
        old.first.is(Kind::Leader).then_some(())?;
        let Some(end) = self.ending.own else {
            let gone = gone.filter(|gone| {
                !between(&self.cluster.events, gone.latest(), i64::MAX).iter().any(|event| event.is_by(self.leader))
            })?;
            // etcd would have transferred leadership before a shutdown.
            let (cause, predicate) = match self.cluster.raft {
                Some(Library::Etcd) => (Cause::Crash, "dropped its connections, and its log ends without a shutdown"),
                _ => (Cause::Down, "refused connections; it crashed, unless the end of its log is missing"),
            };
            return Some(self.finding(cause, predicate, [gone]));
        };
        // A member that starts in a later term was running during a gap in its log.
        if !end.is(Kind::Start) || end.fact.term > old.term {
            return None;
        }
        // The connections of a process that dies fail at once, and so before its successor is elected.
        let failure =
            between(&self.cluster.events, old.first.latest().max(at - SAME_FAULT), end.at()).iter().find(|event| {
                (event.is(Kind::PeerGone) || event.is(Kind::PeerFailed)) && event.fact.peer == Some(self.leader)
            });
        if let Some(late) = failure.filter(|failure| failure.at() > self.replaced + SECOND) {
            let predicate = "went silent with its connections open, and restarted later: it hung and was killed, or its host failed";
            return Some(self.finding(Cause::Down, predicate, [late, end]));
        }
        let restarts: Vec<_> = between(&self.cluster.events, at - SAME_FAULT, self.replaced)
            .iter()
            .filter(|event| {
                event.is(Kind::Start)
                    && event.at() > old.first.at()
                    && !event.is_by(self.leader)
                    && self.ending.losses.is_empty()
            })
            .collect();
        let others = self.names(restarts.iter().filter_map(|event| event.fact.member));
        let others = if others.is_empty() { others } else { format!("; {others} restarted too") };
        let evidence = gone.into_iter().chain([end]).chain(restarts);
        Some(if self.near(end.at(), NEARBY).any(|event| event.is(Kind::Banner) && event.is_by(self.leader)) {
            let doubt = if failure.is_none() { ", perhaps after a hang" } else { "" };
            let predicate = format!("crashed or was killed{doubt}: it started again without having shut down{others}");
            self.finding(Cause::Crash, &predicate, evidence)
        } else {
            self.finding(
                Cause::Restart,
                &format!("restarted; these lines do not show whether it crashed or was shut down{others}"),
                evidence,
            )
        })
    }

    fn late_heartbeat(&self) -> Option<ElectionCause<'a>> {
        let late = self
            .own(Kind::LateHeartbeat, NEARBY)
            .find(|late| self.covers_loss(late) && late.at() - late.fact.duration >= self.ending.old.first.at())?;
        Some(self.finding(
            Cause::Stall,
            &format!("stalled, and sent a heartbeat {} late", duration(late.fact.duration)),
            [late],
        ))
    }

    /// Whether the old leader found no new leader after `end`, and so started an election itself.
    fn campaigned_after(&self, end: &Event) -> bool {
        let later = between(&self.cluster.events, end.at(), end.at() + NEARBY).iter();
        later
            .filter(|event| event.is_by(self.leader))
            .find(|event| event.is(Kind::LostLeader) || event.is(Kind::Start))
            .is_some_and(|event| event.is(Kind::LostLeader) && event.fact.peer.is_none())
    }

    fn lost_quorum(&self) -> Option<ElectionCause<'a>> {
        let end = self.ending.own.filter(|end| end.is(Kind::LostQuorum))?;
        // hashicorp/raft logs the same line when it wakes from a pause. A leader that is running
        // notices before its followers do.
        let noticed = self.ending.losses.first().map_or(self.replaced, |loss| loss.latest());
        if !self.cluster.is_etcd() && end.at() > noticed + REACTION {
            return None;
        }
        let others = self.cluster.members().into_iter().filter(|member| *member != self.leader);
        let needed = (others.clone().count() + 1).max(3).div_ceil(2);
        let slow: Vec<_> = others
            .clone()
            .filter_map(|member| {
                self.near(end.at(), NEARBY)
                    .find(|event| event.is(Kind::SlowSync) && event.is_by(member) && self.covers_loss(event))
            })
            .collect();
        let down: Vec<_> = others.filter_map(|member| self.down_at(member, end)).collect();
        let names = |lines: &[&Event]| self.names(lines.iter().filter_map(|line| line.fact.member));
        Some(if down.len() >= needed {
            self.finding(
                Cause::MajorityDown,
                &format!("lost its majority while {} were down", names(&down)),
                down.into_iter().chain([end]),
            )
        } else if slow.len() + down.len() >= needed {
            let member = slow.first()?.fact.member?;
            let predicate = format!("lost its majority during slow syncs on {}", names(&slow));
            ElectionCause {
                member,
                ..self.finding(Cause::SlowDisk, &predicate, slow.into_iter().chain(down).chain([end]))
            }
        } else if !self.cluster.is_etcd() && self.ending.losses.is_empty() && !self.campaigned_after(end) {
            self.finding(
                Cause::Unknown,
                "was cut off or frozen; the other members' logs from this time would decide",
                [end],
            )
        } else {
            // A firewall can refuse connections too, so only a follower's own log proves that it was down.
            let is_alive = |peer| self.ending.losses.iter().any(|loss| loss.is_by(peer));
            let closed: Vec<_> = self
                .own(Kind::PeerGone, 3 * self.cluster.election_timeout)
                .filter(|event| !event.fact.peer.is_some_and(is_alive))
                .collect();
            let peers = self.names(closed.iter().filter_map(|event| event.fact.peer));
            let doubt = match (closed.is_empty(), self.ending.losses.is_empty()) {
                (false, _) => format!("; {peers} closed or refused its connections, and may have been down"),
                (true, true) => "; these logs do not show whether the others were running".to_owned(),
                (true, false) => String::new(),
            };
            let predicate = format!("lost contact with the majority and stepped down{doubt}");
            self.finding(Cause::LostQuorum, &predicate, closed.into_iter().chain([end]))
        })
    }

    /// Returns a line that shows that `member` was not running when `end` was logged.
    fn down_at(&self, member: Id, end: &Event) -> Option<&'a Event> {
        let lines = |from, to| between(&self.cluster.events, from, to).iter().filter(move |event| event.is_by(member));
        let before =
            lines(self.ending.old.first.at(), end.at()).rfind(|event| event.is_role() || event.is(Kind::Shutdown));
        let after = lines(end.at(), self.replaced + SAME_FAULT).find(|event| {
            matches!(event.fact.kind, Kind::Start | Kind::Campaign | Kind::LostLeader | Kind::Follows | Kind::Shutdown)
        });
        before.filter(|event| event.is(Kind::Shutdown)).or_else(|| after.filter(|event| event.is(Kind::Start)))
    }

    fn higher_term(&self) -> Option<ElectionCause<'a>> {
        let end = self.ending.own.filter(|end| end.is(Kind::Follower) && end.at() <= self.replaced)?;
        let reply =
            self.near(end.at(), REACTION).find(|event| event.is(Kind::HigherTerm) && event.is_by(self.leader))?;
        let member = reply.fact.peer?;
        let others_followed = self.ending.losses.iter().all(|loss| loss.is_by(member) || loss.at() >= end.at());
        let new = self.ending.new?;
        let came_first = if reply.fact.term.is_some() {
            reply.fact.term < new.term
        } else {
            new.is_start_known && end.latest() < new.first.at()
        };
        let predicate =
            format!("stepped down because {} had reached a higher term on its own", self.cluster.name(member));
        (others_followed && came_first)
            .then(|| ElectionCause { member, ..self.finding(Cause::HigherTerm, &predicate, [reply]) })
    }

    fn stall(&self) -> Option<ElectionCause<'a>> {
        let end = self.ending.own.filter(|end| end.is(Kind::Follower) || end.is(Kind::LostQuorum))?;
        let lost = self.ending.losses.first().map_or(self.replaced, |loss| loss.latest());
        // A leader that was only cut off would have noticed by then.
        let (limit, was_leading) = if self.cluster.is_etcd() {
            let says_so = |event: &Event| event.is_by(self.leader) && event.fact.former == Some(self.leader);
            (
                lost + self.cluster.election_timeout + REACTION,
                self.near(end.at(), SECOND).any(says_so) && end.fact.term > self.ending.old.term,
            )
        } else {
            // A restart also makes a follower, and a much later line suggests a gap in the log.
            let was_told = end.fact.peer.is_some()
                || self.near(end.at(), REACTION).any(|event| event.is(Kind::HigherTerm) && event.is_by(self.leader));
            let stepped_down = end.is(Kind::LostQuorum) || (was_told && self.ending.old.first.is(Kind::Leader));
            (lost + 2 * REACTION, stepped_down && end.at() < lost + 5 * NEARBY && !self.campaigned_after(end))
        };
        // A slow sync at this point suggests a slow disk and a wrong clock instead.
        if self.near(end.at(), SAME_FAULT).any(|event| {
            event.is(Kind::SlowSync)
                && event.is_by(self.leader)
                && (event.at() - event.fact.duration..=event.at()).contains(&end.at())
        }) {
            return None;
        }
        let was_silent =
            !between(&self.cluster.events, lost, end.at() - SECOND).iter().any(|event| event.is_by(self.leader));
        let predicate = format!(
            "may have been frozen or starved: it reacted only {} after the others gave up on it",
            duration(end.at() - self.ending.at)
        );
        (end.at() > limit && was_leading && was_silent).then(|| self.finding(Cause::Stall, &predicate, [end]))
    }

    fn unknown(&self) -> ElectionCause<'a> {
        let end = self.ending.own.filter(|end| !end.is(Kind::Start) && end.at() <= self.replaced + NEARBY);
        let reply = end
            .and_then(|end| self.near(end.at(), REACTION).find(|it| it.is(Kind::HigherTerm) && it.is_by(self.leader)));
        let missing = match end {
            Some(_) if reply.is_some() => {
                format!("{} stepped down for a higher term; the others' logs would show why there was one", self.name)
            }
            Some(_) => format!("the log of {} shows when it stopped leading, but not why", self.name),
            None => format!("the log of {} from this time would decide", self.name),
        };
        // A failure that is older than the followers' timeout, or after which they followed again, has passed.
        let timeout = if self.cluster.is_etcd() { 2 * self.cluster.election_timeout + REACTION } else { SAME_FAULT };
        let before = between(&self.cluster.events, self.ending.at - timeout, self.ending.at);
        let followed = before.iter().rfind(|event| event.is(Kind::Follows) && event.fact.peer == Some(self.leader));
        let mut from = followed.map_or(self.ending.at - timeout, Event::at);
        if self.ending.old.is_start_known {
            from = from.max(self.ending.old.first.at());
        }
        let around = between(&self.cluster.events, from, self.replaced.min(self.ending.at + SAME_FAULT) + SECOND);
        let about_leader = |kind| around.iter().find(|event| event.is(kind) && event.fact.peer == Some(self.leader));
        let failure = about_leader(Kind::PeerGone).or_else(|| about_leader(Kind::PeerFailed));
        let text = match failure {
            Some(line) if line.is(Kind::PeerGone) => {
                format!("{} closed or refused connections, so it was not merely paused; {missing}", self.name)
            }
            Some(_) => format!("requests to {} failed; {missing}", self.name),
            None => missing,
        };
        let term = self.ending.new.and_then(|new| new.term);
        let vote = around.iter().find(|event| event.is(Kind::Voted) && event.fact.term == term);
        ElectionCause {
            cause: Cause::Unknown,
            member: self.leader,
            text,
            evidence: [reply, end, failure, vote].into_iter().flatten().collect(),
        }
    }
}
