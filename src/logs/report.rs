//! The result of the analysis. Its JSON form is described in `docs/reference/formats.md`.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Serialize, Serializer};

use super::bursts::REPEATING;
use super::causes::{self, Cause};
use super::complaints::Topic;
use super::downtime::{Reason, Timelines};
use super::entry::Level;
use super::event::{Event, Id, Kind, Library};
use super::faults::{Meaning, accompanies_restarts};
use super::findings::{self, Finding, Noise, Sources, Weight};
use super::groups::Group;
use super::members::{Cluster, name_or_null};
use super::ranking::{self, Runs};
use super::timeline::{Ending, Leadership};
use super::trace::{self, TraceLine};
use super::window::Bound;
use super::{overview, quote, summary};
use crate::util::text::utc_micros;

/// The length limit for a line that is evidence of an election.
const EVIDENCE_MAX: usize = 200;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Time(pub i64);

impl Serialize for Time {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&utc_micros(self.0))
    }
}

#[derive(Debug, Serialize)]
pub(crate) struct Report {
    pub(super) library: Option<&'static str>,
    /// Who leads when the logs end, or since when nobody does.
    pub(super) ending: Option<String>,
    pub(super) members: Vec<Member>,
    pub(super) findings: Vec<Finding>,
    /// What else the logs end with. It need not be a fault.
    pub(super) remarks: Vec<Finding>,
    /// Whether a remark is newer than all findings.
    #[serde(skip)]
    pub(super) has_remark_first: bool,
    pub(super) complaints: Vec<Complaint>,
    pub(super) leaderships: Vec<Period>,
    pub(super) summary: Vec<String>,
    pub(super) next_step: Option<String>,
    pub(super) warnings: Vec<String>,
    /// Whether the logs show a working cluster, and no fault.
    #[serde(skip)]
    pub(super) is_healthy: bool,
    /// Whether some times have no zone, and so may not be in UTC.
    #[serde(skip)]
    pub(super) has_local_times: bool,
    /// The incident as a node trace. It quotes no log line.
    #[serde(skip)]
    pub(crate) trace: Vec<TraceLine>,
}

#[derive(Debug, Serialize)]
pub(super) struct Member {
    pub name: String,
    pub id: String,
    pub has_log: bool,
    pub clock_offset_ms: Option<i64>,
    #[serde(flatten)]
    pub runs: Option<Runs>,
    pub downtimes: Vec<Absence>,
}

#[derive(Debug, Serialize)]
pub(super) struct Absence {
    pub from: Time,
    pub to: Option<Time>,
    /// Always false: an end that no line shows is `None`.
    pub to_is_estimate: bool,
    pub reason: Reason,
    pub planned: bool,
}

#[derive(Debug, Serialize)]
pub(super) struct Complaint {
    #[serde(serialize_with = "name_or_null")]
    pub member: String,
    pub level: Level,
    pub peer: Option<String>,
    pub count: u64,
    pub first_at: Option<Time>,
    pub last_at: Option<Time>,
    pub file: String,
    pub line: u64,
    pub text: String,
    pub longest_ms: Option<i64>,
    pub other_program: Option<String>,
    /// Whether the server logged it, and it is not known to be harmless.
    #[serde(skip)]
    pub is_unexplained: bool,
    #[serde(skip)]
    pub meaning: Meaning,
    #[serde(skip)]
    pub template: u64,
}

impl Complaint {
    /// Whether it rules out an all-clear. A warning among the last lines may be the first sign of a fault.
    fn is_suspect(&self, end: i64) -> bool {
        let is_last = self.last_at.is_some_and(|at| at.0 + REPEATING >= end);
        self.is_unexplained || (is_last && self.other_program.is_none())
    }

    /// A group `is_covered` if it only accompanied a start, a downtime or an election that is over.
    fn new(cluster: &Cluster, group: Group, is_covered: bool) -> Self {
        // A start is also when a server reports damaged data, so the time alone does not make a line harmless.
        let is_usual = matches!(group.meaning, Meaning::Symptom(_)) || accompanies_restarts(&group.quote);
        let is_harmless = group.meaning == Meaning::Routine
            || matches!(group.topic, Topic::Shutdown | Topic::Death)
            || (is_covered && (is_usual || group.is_printed));
        Self {
            member: cluster.writer(&group).to_owned(),
            is_unexplained: !is_harmless && !cluster.is_by_other_program(&group),
            longest_ms: (group.longest > 0).then_some(group.longest / 1_000),
            other_program: group
                .other_program
                .map(|name| if name.is_empty() { "klog".to_owned() } else { crate::util::text::safe(&name) }),
            level: group.level,
            peer: group.peer,
            count: group.count,
            first_at: group.first.map(|time| Time(time.us)),
            last_at: group.last.map(|time| Time(time.us)),
            file: cluster.strings.get(group.place.file).to_owned(),
            line: group.place.line,
            text: group.quote,
            meaning: group.meaning,
            template: group.template,
        }
    }
}

#[derive(Debug, Serialize)]
pub(super) struct Period {
    pub term: Option<u64>,
    pub leader: String,
    pub leader_id: String,
    pub elected_at: Option<Time>,
    pub first_seen_at: Time,
    pub end: Option<End>,
}

#[derive(Debug, Serialize)]
pub(super) struct End {
    pub at: Time,
    pub leaderless_ms: Option<i64>,
    pub cause: Cause,
    pub member: String,
    pub text: String,
    pub evidence: Vec<Evidence>,
}

#[derive(Debug, Serialize)]
pub(super) struct Evidence {
    pub at: Time,
    pub member: Option<String>,
    pub file: String,
    pub line: u64,
    pub text: String,
}

impl Report {
    pub(super) fn new(
        cluster: &Cluster,
        leaderships: &[Leadership],
        offsets: &BTreeMap<Id, i64>,
        since: Option<Bound>,
        mut warnings: Vec<String>,
    ) -> Self {
        let groups = ranking::ranked(cluster);
        let own: Vec<_> = groups.iter().filter(|group| !cluster.is_by_other_program(group)).collect();
        let timelines = Timelines::of(cluster, &own);

        let campaigns = cluster.events.iter().filter(|event| event.is(Kind::Campaign));
        let contested: BTreeSet<u64> = campaigns.filter_map(|event| event.fact.term).collect();
        let period = |(index, old): (usize, &Leadership)| Period {
            term: old.term,
            leader: cluster.name(old.leader).to_owned(),
            leader_id: cluster.strings.get(old.leader).to_owned(),
            elected_at: old.is_start_known.then_some(Time(old.first.at())),
            first_seen_at: Time(old.first.at()),
            end: Ending::find(cluster, *old, &leaderships[index + 1..], &timelines)
                .map(|ending| End::new(cluster, &ending, &contested)),
        };
        let mut periods: Vec<Period> = leaderships.iter().enumerate().map(period).collect();
        let since = since.map_or(i64::MIN, |bound| bound.resolve(timelines.end));
        let runs = ranking::runs(cluster, &own, since);
        let noise = Noise::of(&timelines, &periods);
        let writers: BTreeSet<Id> = own.iter().filter_map(|group| group.place.member).collect();
        let endings =
            writers.into_iter().map(|member| (member, findings::Ending::of(member, &own, &timelines))).collect();
        let sources = Sources { cluster, groups: &own, timelines: &timelines, endings, noise: &noise, since };
        let all = sources.findings();
        let has_remark_first = all.first().is_some_and(|first| !first.is_fault());
        let (findings, remarks): (Vec<_>, Vec<_>) = all.into_iter().partition(Finding::is_fault);
        let mut complaints = Vec::new();
        for group in groups.into_iter().filter(|group| group.topic.is_listed() && group.count > 0) {
            let is_covered = noise.covers(&group, since) && !timelines.misses_a_peer(cluster, &group);
            complaints.push(Complaint::new(cluster, group, is_covered));
        }

        // Only the winner's own line dates a term. Another member may hear of it much later.
        let victories = leaderships.iter().filter(|it| it.term.is_some() && it.first.is(Kind::Leader));
        if cluster.resets.is_empty() && !victories.is_sorted_by_key(|it| it.first.at()) {
            warnings.push("a later term has an earlier time: the clocks disagree, or the cluster was rebuilt".into());
        }
        let member = |id: Id| Member {
            name: cluster.name(id).to_owned(),
            id: cluster.strings.get(id).to_owned(),
            has_log: cluster.logged.contains(&id),
            clock_offset_ms: offsets.get(&id).map(|offset| offset / 1_000),
            runs: cluster.logged.contains(&id).then(|| runs.get(&id).copied().unwrap_or_default()),
            downtimes: timelines
                .of_member(id)
                .filter(|it| it.span().to >= since)
                .map(|it| Absence {
                    from: Time(it.dated_start()),
                    to: if it.is_end_known { it.to.map(Time) } else { None },
                    to_is_estimate: false,
                    reason: it.reason,
                    planned: it.reason.is_planned(),
                })
                .collect(),
        };
        let missing: Vec<_> = cluster
            .members()
            .into_iter()
            .filter(|id| !cluster.logged.contains(id))
            .map(|id| cluster.name(id))
            .collect();

        if cluster.raft.is_some() && timelines.lives.values().all(|life| !life.logs_information) {
            warnings.push(
                "these logs have no informational lines, so they may miss shutdowns, returns and elections".into(),
            );
        }
        if !missing.is_empty() && !cluster.is_etcd() && !periods.is_empty() {
            warnings.push(format!(
                "only the winner logs an election, so any won by {} may be missing",
                missing.join(" or ")
            ));
        }
        // Keep the leadership in which the window begins.
        let earlier = periods.iter().skip(1).take_while(|next| next.first_seen_at.0 < since).count();
        periods.drain(..earlier);
        let trace =
            trace::lines(cluster, &timelines, &leaderships[earlier..], &periods, &findings, since, warnings.len());
        let names_leader = !timelines.leaders.is_empty() || !periods.is_empty();
        let is_quiet = remarks.iter().all(|it| it.weight == Weight::Aside)
            && !complaints.iter().any(|it| it.is_suspect(timelines.end));
        let first = if has_remark_first { remarks.first() } else { findings.first() };

        // Logs may end without a leader because the cluster was shut down.
        let last_end = periods.last().and_then(|last| last.end.as_ref());
        let ends_well = last_end.is_none_or(|end| matches!(end.cause, Cause::Shutdown | Cause::Transfer));
        let mut report = Self {
            ending: summary::ending(periods.last(), names_leader),
            is_healthy: findings.is_empty() && is_quiet && names_leader && ends_well && cluster.resets.is_empty(),
            next_step: first.filter(|it| it.weight != Weight::Aside).map(|it| overview::sentence(&it.next_step)),
            library: cluster.raft.map(Library::name),
            findings,
            remarks,
            has_remark_first,
            complaints,
            members: cluster.members().into_iter().map(member).collect(),
            trace,
            leaderships: periods,
            summary: Vec::new(),
            has_local_times: false,
            warnings,
        };
        report.summary = summary::summary(&report, cluster);
        report
    }
}

impl End {
    pub(super) fn leaderless_us(&self) -> Option<u64> {
        self.leaderless_ms.map(|ms| ms as u64 * 1_000)
    }

    fn new(cluster: &Cluster, ending: &Ending, contested: &BTreeSet<u64>) -> Self {
        let finding = causes::explain(cluster, ending);
        // These leaders kept working until they stepped down, whatever one follower thought.
        let at = ending.own.filter(|_| finding.cause == Cause::HigherTerm).map_or(ending.at, Event::at);
        let mut lines = finding.evidence;
        let at = lines
            .iter()
            .filter(|line| line.is(Kind::PeerGone) && line.fact.peer == Some(ending.old.leader))
            .map(|line| line.at())
            .fold(at, i64::min);
        lines.extend(ending.losses.first());
        // A term that left no trace may have had a leader.
        let is_next = |new: &Leadership| {
            ending
                .old
                .term
                .zip(new.term)
                .is_none_or(|(old, new)| (old..new).skip(1).all(|term| contested.contains(&term)))
        };
        let is_loss_seen = lines.iter().any(|line| ending.new.is_some_and(|new| line.at() <= new.first.latest()));
        let successor = ending.new.filter(|new| {
            new.is_start_known && is_loss_seen && is_next(new) && !ending.has_doubtful_clock(cluster, Some(new.first))
        });
        lines.extend(ending.new.map(|new| new.first));
        lines.sort_by_key(|line| line.at());
        lines.dedup_by_key(|line| (line.file, line.line));
        let quote = |event: &Event| Evidence {
            at: Time(event.at()),
            member: event.fact.member.map(|member| cluster.name(member).to_owned()),
            file: cluster.strings.get(event.file).to_owned(),
            line: event.line,
            text: quote::shortened(&event.text.quote(), EVIDENCE_MAX),
        };
        Self {
            at: Time(at),
            leaderless_ms: successor.map(|new| (new.first.at() - at).max(0) / 1_000),
            cause: finding.cause,
            member: cluster.name(finding.member).to_owned(),
            text: finding.text,
            evidence: lines.into_iter().map(quote).collect(),
        }
    }
}
