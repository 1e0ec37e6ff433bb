//! Reads a member's runs from its own log.

use std::collections::BTreeMap;

use super::{Downtime, Reason};
use crate::diagnosis;
use crate::logs::bursts::{Span, joined, uncovered};
use crate::logs::complaints::Topic;
use crate::logs::entry::Level;
use crate::logs::event::{Event, Id, Kind, SECOND};
use crate::logs::faults::Meaning;
use crate::logs::groups::Group;
use crate::logs::members::Cluster;

/// How far apart the first lines of a run can be.
const STARTING: i64 = 5 * SECOND;
/// How long a server may keep running after it has announced its shutdown.
const STOPPING: i64 = 60 * SECOND;
/// A run that dies this soon has not ended the downtime before it. Nor has one that shuts down at once.
const FAILED_START: i64 = 10 * SECOND;

/// What a line shows. Lines with equal times are taken in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Mark {
    Stop(Reason),
    /// The process has started.
    Launch,
    /// Its Raft library has started.
    Start,
    /// It has printed an error past its logger.
    Printed,
    /// The process runs.
    Line,
    /// It had a leader until now.
    Loses,
    /// It takes part in Raft, and has no leader.
    Seeks,
    /// It takes part in Raft, and may have a leader.
    Follows,
    /// It has a leader.
    Joined,
    Fatal,
}

#[derive(Clone, Default)]
pub(in crate::logs) struct Life {
    pub(super) downtimes: Vec<Downtime>,
    /// When it began to take part in Raft, without the starts that failed.
    pub starts: Vec<i64>,
    /// When each of its processes was launched, whether or not that took part in Raft.
    pub(super) launches: Vec<i64>,
    /// When its latest run was asked to stop.
    pub(super) planned_stop: Option<i64>,
    pub last_line: Option<i64>,
    /// The lines at the end of its log that show it looking for a leader.
    pub(super) seeking: Option<Span>,
    /// Shutdowns, starts, returns and victories are information, which a log of warnings lacks.
    pub logs_information: bool,
    /// Whether its latest run has had a leader.
    pub(super) has_joined: bool,
}

/// What the log has shown since the member last started.
#[derive(Default)]
struct Run {
    since: Option<i64>,
    /// The time of its banner.
    launched: Option<i64>,
    has_joined: bool,
    /// When it printed an error with its banner, if it has done nothing since.
    failed_at: Option<i64>,
    last_active: Option<i64>,
}

struct Reader<'a> {
    member: Id,
    cluster: &'a Cluster,
    /// Whether the process takes part as soon as it runs, as far as its log can tell.
    starts_at_launch: bool,
    life: Life,
    run: Run,
}

fn mark_of_event(event: &Event, is_etcd: bool) -> Option<Mark> {
    Some(match event.fact.kind {
        Kind::Start => Mark::Start,
        Kind::Shutdown => Mark::Stop(Reason::Shutdown),
        Kind::Removed => Mark::Stop(Reason::Removed),
        Kind::Leader | Kind::Follows => Mark::Joined,
        Kind::LostLeader if event.fact.peer.is_some() => Mark::Loses,
        Kind::Campaign | Kind::LostLeader => Mark::Seeks,
        // A follower of hashicorp/raft need not log its leader. etcd always does.
        Kind::Follower if !is_etcd => Mark::Follows,
        Kind::Banner | Kind::Fatal => return None,
        _ => Mark::Line,
    })
}

fn mark_of_group(group: &Group, has_raft: bool) -> Option<Mark> {
    Some(match group.topic {
        Topic::Start => Mark::Launch,
        Topic::Death => Mark::Stop(Reason::Crash),
        Topic::Shutdown => Mark::Stop(Reason::Shutdown),
        Topic::Problem if group.is_printed && group.meaning != Meaning::Routine => Mark::Printed,
        _ if group.is_by_supervisor || group.is_printed => return None,
        _ if group.level == Level::Fatal => Mark::Fatal,
        Topic::Note | Topic::Client => return None,
        // Raft's own messages are more exact than the lines below.
        _ if has_raft => Mark::Line,
        Topic::Unsealed => Mark::Start,
        Topic::Led => Mark::Joined,
        _ if group.kind() == Some(diagnosis::Kind::NoLeader) => Mark::Seeks,
        _ => Mark::Line,
    })
}

pub(super) fn lives(cluster: &Cluster, groups: &[&Group]) -> BTreeMap<Id, Life> {
    let has_raft = cluster.raft.is_some();
    let mut lives = BTreeMap::new();
    for &member in &cluster.logged {
        let groups: Vec<&Group> = groups.iter().copied().filter(|it| it.place.member == Some(member)).collect();
        let events = cluster.events.iter().filter(|event| event.is_by(member));
        let mut marks = Vec::new();
        for event in events {
            marks.extend(mark_of_event(event, cluster.is_etcd()).map(|mark| (event.at(), mark)));
        }
        for group in &groups {
            if let Some(mark) = mark_of_group(group, has_raft) {
                marks.extend(group.spans().flat_map(|span| [(span.from, mark), (span.to, mark)]));
            }
        }
        marks.sort_unstable();
        marks.dedup();
        // A server may warn about its settings just before its banner.
        let banners = groups.iter().filter(|it| it.topic == Topic::Start).flat_map(|it| it.spans());
        let banners = joined(banners.map(|span| span.widened(SECOND, 0)).collect(), 0);
        marks.retain(|(at, mark)| *mark != Mark::Line || !uncovered(Span::at(*at), &banners).is_empty());

        let logs_information =
            groups.iter().any(|it| (it.topic == Topic::Note && !it.is_printed) || it.is_banner_of("nats-server"));
        let has_no_raft = groups
            .iter()
            .any(|it| it.topic == Topic::Client || it.is_banner_of("nats-server") || it.is_banner_of("raft-tui"));
        let mut reader = Reader {
            member,
            cluster,
            starts_at_launch: !logs_information || (has_no_raft && !has_raft),
            life: Life { logs_information, ..Life::default() },
            run: Run::default(),
        };
        for (at, mark) in marks {
            reader.read(at, mark);
        }
        reader.end_failed_run();
        let mut life = Life { has_joined: reader.run.has_joined, ..reader.life };
        life.last_line = groups.iter().filter_map(|group| group.latest.at()).chain(life.last_line).max();
        lives.insert(member, life);
    }
    lives
}

impl Reader<'_> {
    fn open(&mut self) -> Option<&mut Downtime> {
        self.life.downtimes.last_mut().filter(|downtime| downtime.to.is_none())
    }

    fn read(&mut self, at: i64, mark: Mark) {
        if mark == Mark::Launch {
            self.end_failed_run();
        } else if self.run.failed_at.is_some_and(|failed| at > failed + STARTING) || mark > Mark::Line {
            self.run.failed_at = None;
        }
        match mark {
            Mark::Printed => {
                if self.run.launched.is_some_and(|launched| at <= launched + STARTING) {
                    self.run.failed_at = Some(at);
                }
                return;
            }
            Mark::Launch => self.launch(at),
            Mark::Start => self.start(at),
            Mark::Stop(reason) => self.stop(at, reason),
            Mark::Fatal => self.stop(at, Reason::Fatal),
            // A process may run without taking part: a sealed Vault does.
            Mark::Line if self.cluster.raft.is_some() && !self.cluster.is_etcd() => {}
            Mark::Line => self.runs_at(at),
            Mark::Loses | Mark::Seeks | Mark::Follows | Mark::Joined => {
                self.runs_at(at);
                self.run.last_active = Some(at);
                let from = self.life.seeking.map_or(at, |span| span.from);
                self.life.seeking = (mark <= Mark::Seeks).then_some(Span { from, to: at });
                self.run.has_joined |= matches!(mark, Mark::Loses | Mark::Joined);
                if let Some(downtime) = self.open().filter(|it| it.is_running && mark == Mark::Joined) {
                    downtime.to = Some(at);
                }
            }
        }
        self.run.since.get_or_insert(at);
        self.life.last_line = Some(at);
    }

    fn end_failed_run(&mut self) {
        if let Some(at) = self.run.failed_at {
            self.stop(at, Reason::Fatal);
        }
    }

    /// A line long after a stop shows a new run, even if the lines of its start were filtered out.
    fn runs_at(&mut self, at: i64) {
        if let Some(downtime) = self.open().filter(|it| !it.was_launched && at > it.from + STOPPING) {
            downtime.to = Some(at);
            self.life.planned_stop = None;
        }
    }

    fn launch(&mut self, at: i64) {
        // A server may print its banner and also log it.
        if self.run.launched.is_some_and(|launched| at < launched + SECOND) {
            return;
        }
        self.life.planned_stop = None;
        let has_run = self.run.launched.or(self.run.last_active).is_some()
            || self.run.since.is_some_and(|since| at > since + STARTING);
        if has_run && self.open().is_none() {
            self.vanished_after(self.life.last_line.unwrap_or(at));
        }
        if let Some(downtime) = self.open() {
            downtime.was_launched = true;
            downtime.is_running = true;
        }
        self.run.launched = Some(at);
        self.life.launches.push(at);
        if self.starts_at_launch {
            self.start(at);
        }
    }

    fn start(&mut self, at: i64) {
        if let Some(last_active) = self.run.last_active
            && self.open().is_none()
        {
            self.vanished_after(last_active);
        }
        self.life.planned_stop = None;
        // etcd is back only when it logs a leader.
        let is_back = !self.cluster.is_etcd() || self.starts_at_launch;
        if let Some(downtime) = self.open() {
            downtime.was_launched = true;
            downtime.is_running = true;
            downtime.to = is_back.then_some(at);
        }
        self.life.starts.push(at);
        self.life.seeking = None;
        self.run = Run { since: Some(at), launched: self.run.launched, ..Run::default() };
    }

    /// Ends a run that logged no stop.
    fn vanished_after(&mut self, at: i64) {
        self.life.downtimes.push(Downtime { is_start_known: false, ..Downtime::new(self.member, Reason::Restart, at) });
        self.run = Run::default();
    }

    fn stop(&mut self, at: i64, reason: Reason) {
        let run = std::mem::take(&mut self.run);
        let reason = if run.failed_at.is_some() { Reason::Fatal } else { reason };
        self.life.seeking = None;
        match reason {
            Reason::Shutdown | Reason::Removed => _ = self.life.planned_stop.get_or_insert(at),
            Reason::Fatal => self.life.planned_stop = None,
            _ => {}
        }
        let limit = match reason {
            Reason::Fatal => FAILED_START,
            Reason::Shutdown if !run.has_joined => SECOND,
            _ => 0,
        };
        let is_short = self.life.starts.last().is_some_and(|start| *start > at - limit && run.since == Some(*start));
        if is_short {
            self.life.starts.pop();
            if let Some(last) = self.life.downtimes.last_mut() {
                last.to = None;
            }
        }
        match self.open() {
            // Servers also exit with a signal or an error code at the end of a shutdown.
            Some(last) => {
                let explains_more = match reason {
                    Reason::Crash => last.is_running,
                    // A journal has whole seconds, which can put the exit before the shutdown.
                    Reason::Shutdown => last.reason == Reason::Crash && at < last.from + SECOND,
                    _ => true,
                };
                if explains_more {
                    last.reason = reason;
                }
                last.is_running = false;
            }
            // A panic has no time of its own.
            None => self
                .life
                .downtimes
                .push(Downtime { is_start_known: reason != Reason::Fatal, ..Downtime::new(self.member, reason, at) }),
        }
    }
}
