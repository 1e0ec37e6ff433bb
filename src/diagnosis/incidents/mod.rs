//! Follows each incident from its first sign to its end, and writes one event for either.
//!
//! The events are dated when things happened, which is before they are certain. The records that the
//! Timeline and the exports show are made from these events, so all outputs tell the same story.

mod links;
mod records;
mod signs;

use std::collections::BTreeMap;
use std::fmt::Write as _;

use self::links::{Pair, Recovery};
pub(super) use self::records::Records;
use self::signs::{Key, Sign};
use super::doubts::Doubts;
use super::evidence::Evidence;
use super::finding::Subject;
use super::kind::{Course, Kind, Resource, Role, Trait};
use crate::model::process::Process;
use crate::model::{Bound, ClusterEvent, ClusterEventKind, ClusterView, Ending, Feature, Hosting, NodeView};
use crate::raft::NodeId;
use crate::util::time::{ClusterDuration, ClusterTime, UnixTime};
use crate::util::units::counted;

/// How long a sign that reports or counters give must be present, however early it is dated.
const SHORTEST_SIGN: ClusterDuration = ClusterDuration::from_millis(100);

/// How long a problem must be absent before it has ended.
const QUIET_TIME: ClusterDuration = ClusterDuration::from_secs(3);

/// The same for a figure that is compared with a limit. While it hovers there, it is one problem.
const HOVER_TIME: ClusterDuration = ClusterDuration::from_secs(60);

/// A figure that fails within `HOVER_TIME` after a member's return may only remember the absence. That
/// lasts for as long as the figures reach back.
const MEMORY_TIME: ClusterDuration = ClusterDuration::from_secs(600);

/// An incident that has begun, and has not ended yet.
#[derive(Debug)]
struct Open {
    sign: Sign,
    /// The earliest time for its first line. Until that is written, the incident may come to nothing.
    not_before: ClusterTime,
    is_logged: bool,
    last_seen: ClusterTime,
    /// Whether it could not be seen for some time since then.
    was_hidden: bool,
    /// Since when it has been seen to be absent.
    absent_since: Option<ClusterTime>,
    /// How often it has come back.
    returns: usize,
    /// Whether its links have stayed broken or unknown long after its sign was gone.
    has_outlasted_sign: bool,
}

/// What is remembered of a member from one view to the next.
#[derive(Debug, Default)]
struct Member {
    /// Its last sign of life, to this console or to a peer.
    last_contact_at: ClusterTime,
    /// When it last did not run or answer, or had an injected fault.
    absent_at: Option<ClusterTime>,
    /// When it last had another fault of its own.
    impaired_at: Option<ClusterTime>,
    /// The same, including the faults of its links.
    faulty_at: Option<ClusterTime>,
    /// When this console last had no report from it.
    unseen_at: Option<ClusterTime>,
    /// What identifies its process, and when that last reported.
    process: Option<(Process, ClusterTime)>,
}

#[derive(Debug, Default)]
pub(crate) struct IncidentTracker {
    doubts: Doubts,
    open: BTreeMap<Key, Open>,
    members: BTreeMap<NodeId, Member>,
    /// Since when the console has seen the cluster without a gap.
    sight_since: Option<ClusterTime>,
    events: Vec<ClusterEvent>,
}

impl IncidentTracker {
    /// Looks at a new view, and notes in it which findings are still in doubt. Returns the events,
    /// which have no numbers yet.
    pub(crate) fn update(&mut self, view: &mut ClusterView) -> Vec<ClusterEvent> {
        let found = self.doubts.look(view);
        let evidence = Evidence::of(view);
        self.sight_since = if evidence.is_known() { self.sight_since.or(Some(view.now)) } else { None };
        self.members.retain(|id, _| view.node(*id).is_some());

        let mut signs = Vec::new();
        for node in &view.nodes {
            self.look_for_restart(&evidence, node);
            signs.extend(self.sign_of_member(&evidence, node));
        }
        signs.extend(evidence.signs_of(&found));
        signs.retain_mut(|sign| self.is_news(&evidence, sign));

        let present: Vec<_> = signs.iter().map(|sign| sign.key.clone()).collect();
        for sign in signs {
            self.note(&evidence, sign);
        }
        for (key, open) in std::mem::take(&mut self.open) {
            let open = if present.contains(&key) { Some(open) } else { self.note_absence(&evidence, open) };
            self.open.extend(open.map(|open| (key, open)));
        }
        std::mem::take(&mut self.events)
    }

    fn emit(&mut self, at: ClusterTime, kind: ClusterEventKind) {
        self.events.push(ClusterEvent { number: 0, at, kind });
    }

    /// Takes the links that other incidents stand for out of a sign. Returns false if it is only
    /// another wording of those.
    fn is_news(&self, evidence: &Evidence<'_>, sign: &mut Sign) -> bool {
        let to_leader = match sign.key.subject {
            Subject::Member(node) => evidence.leader().map(|leader| Pair::of(leader.id, node)),
            Subject::Link { from, to } => Some(Pair::of(from, to)),
            Subject::Cluster | Subject::Endpoint(_) => None,
        };
        let Some(link) = to_leader.filter(|link| sign.links.contains(link)) else { return true };
        for other in self.open.values().filter(|other| other.is_logged && other.sign.key != sign.key) {
            sign.links.retain(|link| !other.sign.links.contains(link));
        }

        // A member that had one dead link has now lost its others too.
        let has_lost_more = sign.kind == Kind::Isolated && sign.links.iter().any(|link| evidence.has_both_ends(*link));
        let is_recorded = self.open.get(&sign.key).is_some_and(|own| own.is_logged);
        sign.links.contains(&link) || has_lost_more || is_recorded
    }

    fn sign_of_member(&mut self, evidence: &Evidence<'_>, node: &NodeView) -> Option<Sign> {
        let now = evidence.view.now;
        let member = self.members.entry(node.id).or_default();
        member.last_contact_at = member.last_contact_at.max(evidence.last_contact_at(node).unwrap_or_default());
        if evidence.view.faults.iter().any(|fault| fault.nodes.contains(&node.id)) {
            member.absent_at = Some(now);
        }
        if node.role.is_some() && !evidence.is_in_sight(node) {
            member.unseen_at = Some(now);
        }

        let mut sign = evidence.absence(node, member.last_contact_at).or_else(|| evidence.lost_contact(node))?;
        // The peers of a polled member have vouched for it until now, but do not say when they last heard it.
        let unseen = self.open.get(&Key { kind: Kind::OnlyHere, ..sign.key.clone() });
        if sign.kind == Kind::Unreachable
            && evidence.view.lacks(Feature::Streaming)
            && unseen.is_some_and(|open| open.is_logged)
        {
            sign.began = now;
            sign.bound = Bound::AtLeast;
        }
        if sign.key.kind == Kind::Unreachable && !evidence.may_be_vouched_for(node) {
            member.absent_at = Some(now);
        }
        Some(sign)
    }

    /// Notes that an incident is present, and writes its first line when that is due.
    fn note(&mut self, evidence: &Evidence<'_>, mut sign: Sign) {
        let now = evidence.view.now;
        let is_certain = sign.key.kind == Kind::Unreachable && sign.kind != Kind::Unreachable;

        // A run state that is certain replaces another one, with a line of its own.
        let known = self.open.remove(&sign.key).filter(|open| !is_certain || open.sign.kind == sign.kind);
        let mut open = match known {
            Some(mut open) if open.is_logged => {
                open.sign.links.append(&mut sign.links);
                open
            }
            Some(open) => Open { sign: Sign { began: open.sign.began, bound: open.sign.bound, ..sign }, ..open },
            None => {
                let is_dated_back = sign.began < now && !sign.kind.is_about_writes();
                // What was there when the console began to look has begun at some time before. The
                // first readings take a while.
                if let Some(since) = self.sight_since.filter(|_| evidence.is_attached()) {
                    let is_timed = is_dated_back && evidence.view.has(Feature::Streaming);
                    if sign.began <= since || (!is_timed && sign.began <= since + QUIET_TIME) {
                        sign.began = sign.began.max(since);
                        sign.bound = Bound::AtLeast;
                    }
                }
                let not_before = if is_dated_back { now + SHORTEST_SIGN } else { now };
                Open {
                    sign,
                    not_before,
                    is_logged: false,
                    last_seen: now,
                    was_hidden: false,
                    absent_since: None,
                    returns: 0,
                    has_outlasted_sign: false,
                }
            }
        };
        open.returns += usize::from(open.absent_since.take().is_some());
        open.last_seen = now.saturating_sub(evidence.to_cluster(evidence.newest_report_age.unwrap_or_default()));
        open.was_hidden = false;
        open.has_outlasted_sign = false;

        if !open.is_logged {
            if open.sign.may_be_symptom {
                self.hold_back_symptom(evidence, &mut open);
            }
            if open.sign.wait.is_some_and(|wait| now >= open.sign.began + wait) && now >= open.not_before {
                open.is_logged = true;
                self.emit(open.sign.began, open.sign.first_line());
            }
        }

        let row = open.sign.kind.row();
        if open.sign.key.kind == Kind::Silent
            || (open.is_logged && row.role == Role::Fault && row.course == Course::Clear)
        {
            for member in open.sign.key.subject.members() {
                let member = self.members.entry(member).or_default();
                member.faulty_at = Some(now);
                if matches!(open.sign.key.subject, Subject::Member(_)) {
                    member.impaired_at = Some(now);
                }
            }
        }
        self.open.insert(open.sign.key.clone(), open);
    }

    /// What may only follow from another fault becomes an incident if it outlasts that for long.
    fn hold_back_symptom(&self, evidence: &Evidence<'_>, open: &mut Open) {
        let Key { subject, kind } = &open.sign.key;
        let row = kind.row();
        // A disk is measured by its latest syncs. The other figures count over minutes.
        let has_memory = row.course == Course::Measured && row.resource != Some(Resource::Disk);
        let settle = evidence.settle_time();
        let members = subject.members();
        let concerned = self.members.iter().filter(|(id, _)| members.contains(id) || row.role == Role::SideEffect);
        let last_fault = |member: &Member| match kind {
            // A lost contact is itself a fault of the member, and so is a link that is down.
            Kind::Silent => member.absent_at,
            Kind::LinkDown => member.absent_at.max(member.impaired_at),
            // The console also times its own calls to a member.
            _ if has_memory => member.absent_at.max(member.faulty_at).max(member.unseen_at),
            _ => member.absent_at.max(member.faulty_at),
        };
        let Some(faulty_at) = concerned.filter_map(|(_, member)| last_fault(member)).max() else { return };
        let (window, delay) = match row.course {
            _ if has_memory => (HOVER_TIME, MEMORY_TIME),
            Course::Measured => (settle, HOVER_TIME),
            Course::Clear => (settle, settle),
        };
        if open.sign.began < faulty_at + window {
            open.sign.began = open.sign.began.max(faulty_at);
            open.not_before = open.not_before.max(faulty_at + delay);
        }
    }

    /// Notes that a view has no sign of an incident. Returns it unless it has ended.
    fn note_absence(&mut self, evidence: &Evidence<'_>, mut open: Open) -> Option<Open> {
        let now = evidence.view.now;
        let key = &open.sign.key;
        let node = key.subject.members().first().and_then(|id| evidence.view.node(*id));
        let is_absence = key.kind == Kind::Unreachable && node.is_some_and(|node| !node.indirect().is_out_of_reach);
        if !open.is_logged {
            // A polled member has come back before its peers could tell whether they had lost it too.
            let has_lasted = open.sign.wait.is_some() && open.last_seen >= open.sign.began + evidence.silence_limit();
            if !(is_absence && has_lasted && evidence.view.lacks(Feature::Streaming) && evidence.is_in_sight(node?)) {
                return None;
            }
            open.is_logged = true;
            self.emit(open.sign.began, open.sign.event.clone());
        }
        if open.absent_since.is_none() && !evidence.shows_end_of(key) {
            return Some(Open { was_hidden: true, ..open });
        }

        let absent_since = *open.absent_since.get_or_insert(now);

        // Links are measured less often than roles. Beyond that delay, they date the end themselves.
        if evidence.recovery_of(&open.sign.links) == Recovery::NotShown {
            let delay = if evidence.view.has(Feature::Probes) { QUIET_TIME } else { 2 * evidence.settle_time() };
            open.has_outlasted_sign |= now > absent_since + delay;
            return Some(open);
        }
        if std::mem::take(&mut open.has_outlasted_sign) {
            open.sign.bound = if open.sign.bound == Bound::AtLeast { Bound::AtLeast } else { Bound::About };
            return Some(Open { absent_since: Some(now), was_hidden: false, ..open });
        }

        let is_new_process = is_absence && matches!(open.sign.kind, Kind::Down | Kind::Halted);
        let quiet = match node {
            _ if is_absence && open.sign.kind != Kind::Unreachable => ClusterDuration::ZERO,
            // Only the member's own report shows whether it has restarted.
            Some(node) if is_absence && self.process_of(evidence, node).is_none() => evidence.settle_time(),
            _ if key.kind.row().course == Course::Measured => HOVER_TIME,
            _ => QUIET_TIME,
        };
        if now < absent_since + quiet {
            return Some(open);
        }

        if let Some(node) = node.filter(|_| is_new_process) {
            self.members.entry(node.id).or_default().process = None;
            self.end_with_restart(evidence, node.id, &open.sign, absent_since);
        } else if open.was_hidden && absent_since.since(open.last_seen) > evidence.silence_limit() / 2 {
            // It has ended at some time at which that could not be seen.
            open.sign.bound = Bound::AtLeast;
            self.end(evidence, &open, open.last_seen);
        } else {
            self.end(evidence, &open, absent_since);
        }
        None
    }

    fn end(&mut self, evidence: &Evidence<'_>, open: &Open, ended: ClusterTime) {
        let view = evidence.view;
        let Sign { key: Key { subject, kind }, began, bound, .. } = &open.sign;
        // The end of an outage has an event of its own, with its phases, if it was seen.
        let outage = view.history.interruptions.last().filter(|outage| !outage.is_lower_bound);
        if kind.is_about_writes() && *kind != Kind::WritesUnknown && outage.is_some_and(|it| it.ended >= Some(*began)) {
            return;
        }
        let words = if kind.is(Trait::RunState) { open.sign.kind } else { *kind }.row().ended;
        let what = match subject.members().iter().find(|member| view.node(**member).is_none()) {
            Some(member) => format!("{member} was removed, which ended its problem ({})", kind.name()),
            None if *kind == Kind::LinkDown && evidence.recovery_of(&open.sign.links) == Recovery::CannotShow => {
                format!(
                    "the link {subject} may still be down: this engine shows only the leader's links, so its record ends"
                )
            }
            None => words.replace("{}", &subject.to_string()),
        };
        let lasted = ended.since(*began);
        let mut text = bound.ending(&what, lasted);
        if open.returns > 0 && kind.row().course == Course::Measured {
            let _ = write!(text, ", in which it came back {}", counted(open.returns, "time", "times"));
        }

        let member = subject.members().first().copied();
        let process = member.and_then(|id| self.process_of(evidence, view.node(id)?));
        let is_same_process = open.sign.kind == Kind::Unreachable
            && open.sign.bound == Bound::Exact
            && matches!(process, Some((_, Some(_))));
        if is_same_process {
            text += "; it is the same process";
        }
        let ending = Ending { is_same_process, ..Ending::after(lasted, *bound) };
        self.emit(ended.max(*began), last_line(member, open.sign.kind, text, ending));
    }

    fn end_with_restart(&mut self, evidence: &Evidence<'_>, node: NodeId, sign: &Sign, started: ClusterTime) {
        // A node in this process announces its start itself.
        if evidence.view.session.hosting != Hosting::InProcess {
            let lasted = started.since(sign.began);
            let text = sign.bound.ending(&format!("{node} restarts"), lasted);
            let ending = Ending { is_restart: true, ..Ending::after(lasted, sign.bound) };
            self.emit(started, last_line(Some(node), sign.kind, text, ending));
        }
    }

    /// Returns what identifies the process of a member that reports, and when it started, if it says so.
    fn process_of(&self, evidence: &Evidence<'_>, node: &NodeView) -> Option<(Process, Option<ClusterTime>)> {
        if !evidence.is_in_sight(node) {
            return None;
        }
        let Some(polling) = &node.vitals.polling else {
            let started = evidence.reported_at(node).saturating_sub(node.reported_at.since_start());
            return Some((Process::of(node)?, Some(started)));
        };
        let Some(id) = Process::of(node) else {
            let restarts = &evidence.view.coverage.as_ref()?.restarts;
            let (_, at) = restarts.iter().find(|(id, _)| *id == node.id)?;
            return Some((Process::Noticed((*at != UnixTime::ZERO).then_some(*at)), None));
        };
        // Counters from before an absence are those of the former process.
        let read_at = evidence.view.now.saturating_sub(polling.counters_age?);
        let unseen_at = self.members.get(&node.id).and_then(|member| member.unseen_at);
        (Some(read_at) >= unseen_at).then(|| (id, polling.uptime.map(|uptime| read_at.saturating_sub(uptime))))
    }

    /// A new process ends the member's absence. It gets its line also if no absence was seen.
    fn look_for_restart(&mut self, evidence: &Evidence<'_>, node: &NodeView) {
        let Some((id, started)) = self.process_of(evidence, node) else { return };
        let now = evidence.view.now;
        let member = self.members.entry(node.id).or_default();
        let Some((former, reported_at)) = member.process.replace((id, evidence.reported_at(node))) else { return };
        if !id.differs_from(former) {
            return;
        }

        // The links of a new process need time, as after any absence.
        member.absent_at = Some(now);
        let key = Key { subject: Subject::Member(node.id), kind: Kind::Unreachable };
        let open = self.open.remove(&key).filter(|open| open.is_logged);
        let back_at = open.as_ref().and_then(|open| open.absent_since).unwrap_or(now);
        let sign = open.map_or_else(|| Sign::of_unseen_restart(key, reported_at), |open| open.sign);
        // The nodes of a demo share one clock, which does not begin again.
        let started = started.filter(|started| *started + QUIET_TIME >= sign.began).unwrap_or(back_at);
        self.end_with_restart(evidence, node.id, &sign, started.min(back_at).max(sign.began));
    }
}

fn last_line(node: Option<NodeId>, kind: Kind, text: String, ending: Ending) -> ClusterEventKind {
    ClusterEventKind::Finding { node, kind: kind.name().to_owned(), text, ending: Some(ending) }
}
