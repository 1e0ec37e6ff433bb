//! Evaluates an engine's table of signals against the readings of this session and of earlier ones.
//!
//! Whether a cluster serves is observed elsewhere. The rows explain why a member is slow, or show that
//! it soon will be. `past` keeps the readings, `series` compares one member's with a row's floor,
//! `measure` compares the members, and this file decides what that proves. A proven row becomes an
//! alarm, and then a finding. A row that nearly fails becomes a suspicion, for which commands watch
//! longer. `coverage` says what was not measured.
//!
//! The evaluation errs towards silence, because a wrong cause is worse than none. It misses a fault
//! that all members share if a row compares them, and a slow network while a process or a disk is
//! suspect. Rows about what clients do are only notes, and never keep another row from failing.

mod coverage;
pub mod manual;
mod measure;
mod past;
mod series;

use std::cmp::Reverse;
use std::fmt::Write as _;
use std::time::Duration;

use super::kind::{Resource, Role};
use crate::model::coverage::{Coverage, Repeats, Suspicion};
use crate::model::signal::{CONSOLE, Corroboration, Fault, Form, Peers, RESTARTING, SignalTable};
use crate::model::timing::WHY_WATCH;
use crate::model::{Alarm, AlarmKind, Cause, ClusterView, ConnectFailure, Hosting, NodeView};
use crate::raft::NodeId;
use crate::util::time::UnixTime;
use crate::util::units::age;
use measure::{Outcome, is_away};
pub use past::SignalHistory;
use past::{MemberPast, engine_id, key};
use series::{QUIET_MIN, State};

/// A member keeps restarting once it has restarted this many times more than some other member.
const RESTARTS: f64 = 3.0;
/// The number of leader changes in the window that is worth a warning, as in etcd's own alert.
const ELECTIONS: f64 = 4.0;
/// Failed requests and messages are normal for this long after a member was away.
const SETTLING_TIME: Duration = Duration::from_secs(15);
/// No row needs a longer watch than this to rule out the process.
const PROCESS_WATCH_MS: f64 = 10_000.0;

/// What a table says about a cluster at one moment.
#[derive(Clone, Debug, Default)]
pub(crate) struct Evaluation {
    pub alarms: Vec<Alarm>,
    pub coverage: Coverage,
}

struct Evaluator<'a> {
    view: &'a ClusterView,
    past: &'a SignalHistory,
    now: UnixTime,
    /// The outcomes of all rows, in the order of the table.
    outcomes: &'a [Outcome],
}

const fn resource(cause: Cause) -> Option<Resource> {
    cause.kind().row().resource
}

/// Evaluates all rows.
pub(crate) fn evaluate(
    table: &SignalTable,
    view: &ClusterView,
    past: &mut SignalHistory,
    session_began: UnixTime,
    now: UnixTime,
) -> Evaluation {
    past.forget_ended_processes(table);

    // In a cluster that the console has started, it is the user who repeats faults.
    let counts_events = view.session.hosting == Hosting::Attached;
    let mut outcomes = Vec::new();
    for signal in table.signals().filter(|signal| counts_events || signal.form != Form::Total) {
        outcomes.extend(measure::outcomes(signal, view, past, now));
    }
    let evaluator = Evaluator { view, past, now, outcomes: &outcomes };
    let proven = evaluator.proven();
    let mut evaluation = Evaluation { alarms: Vec::new(), coverage: coverage::of(table, &evaluator, session_began) };
    if counts_events {
        evaluator.add_restarts(&mut evaluation);
        evaluation.coverage.elections = evaluator.elections();
    }
    for (outcome, is_proven) in outcomes.iter().zip(&proven) {
        if *is_proven {
            evaluation.add_alarm(outcome.member, outcome.signal.fault, describe(outcome));
        } else {
            evaluation.coverage.suspicions.extend(evaluator.suspicion(outcome));
        }
    }
    for (outcome, is_proven) in outcomes.iter().zip(proven) {
        let is_failing = is_proven || evaluation.add_if_overloaded(outcome, &outcomes);
        if counts_events {
            follow_episodes(outcome, is_failing, view, past, now, &mut evaluation);
        }
    }
    evaluation
}

fn describe(outcome: &Outcome) -> String {
    let Outcome { signal, measured, peers, .. } = outcome;
    let mut text = signal.describe(measured.value);
    if let Some(within) = measured.within.filter(|within| within.as_secs() >= 1) {
        let _ = write!(text, " in the last {}", age(within));
    }
    if let Some(peers) = peers {
        let _ = write!(text, ", against {} on its peers", signal.format(*peers));
    }
    text
}

/// Keeps the alarm of a fault that has come back, so that it also shows between two episodes.
fn follow_episodes(
    outcome: &Outcome,
    is_failing: bool,
    view: &ClusterView,
    past: &mut SignalHistory,
    now: UnixTime,
    evaluation: &mut Evaluation,
) {
    let signal = outcome.signal;
    if !matches!(signal.form, Form::Level(2..) | Form::Rate) || signal.fault.cause.kind().row().role != Role::Fault {
        return;
    }
    let Some(member) = view.node(outcome.member).and_then(|node| past.members.get_mut(&engine_id(node))) else {
        return;
    };
    let key = format!("{} {} {:?} {:?}", key(signal), signal.floor, signal.ratio, signal.when);
    if is_failing {
        let episodes = member.episodes.entry(key).or_default();
        if !std::mem::replace(&mut episodes.is_failing, true) {
            episodes.began.add_events(now, 1.0);
        }
        episodes.failed_at = now;
        episodes.value = outcome.measured.value;
    } else if let Some(episodes) = member.episodes.get_mut(&key) {
        episodes.is_failing &= outcome.measured.state > State::Doubtful || outcome.measured.state == State::Early;
        let began = episodes.began.events(now);
        if began.count >= 2.0 && (began.go_on || now.since(episodes.failed_at) <= QUIET_MIN) {
            let text = format!(
                "it came and went {} times in the last {}; the last time, {}",
                began.count,
                age(began.within),
                signal.describe(episodes.value)
            );
            evaluation.add_alarm(outcome.member, signal.fault, text);
        } else if now.since(episodes.failed_at) <= QUIET_MIN {
            let ago = age(now.since(episodes.failed_at));
            let text = format!("{}: {ago} ago, {}", outcome.member, signal.describe(episodes.value));
            let suspicion = Suspicion { member: outcome.member, cause: signal.fault.cause, text, is_faint: false };
            evaluation.coverage.suspicions.push(suspicion);
        }
    }
}

impl Evaluation {
    /// Adds the alarm of a row about load, if its member is slow for no other reason. Load makes a
    /// member slow for a while, and does not explain single pauses.
    fn add_if_overloaded(&mut self, outcome: &Outcome, all: &[Outcome]) -> bool {
        let has_alarm =
            |cause| self.alarms.iter().any(|it| it.about == outcome.member && it.kind.cause() == Some(cause));
        let is_slow = |cause| {
            all.iter().any(|it| {
                (it.member, it.signal.fault.cause, it.measured.state) == (outcome.member, cause, State::Failed)
                    && it.signal.form != Form::Total
                    && it.signal.corroboration != Corroboration::Veto
            })
        };
        let is_overloaded = outcome.signal.corroboration == Corroboration::WithDelay
            && outcome.measured.state >= State::Suspect
            && ((has_alarm(Cause::SlowProcess) && is_slow(Cause::SlowProcess)) || is_slow(Cause::SlowRequests))
            && !(has_alarm(Cause::SlowDisk) || has_alarm(Cause::SlowCommits));
        if is_overloaded {
            self.add_alarm(outcome.member, outcome.signal.fault, describe(outcome));
        }
        is_overloaded
    }

    /// Adds an alarm, unless the member has one for this cause and step. The earlier row wins.
    fn add_alarm(&mut self, member: NodeId, Fault { cause, step }: Fault, text: String) {
        let kind = AlarmKind::Signal { cause, step: step.replace("{node}", &member.to_string()) };
        if !self.alarms.iter().any(|alarm| alarm.about == member && alarm.kind == kind) {
            self.alarms.push(Alarm::of_kind(member, kind, text));
        }
    }
}

impl Evaluator<'_> {
    fn member(&self, id: NodeId) -> Option<&MemberPast> {
        self.past.members.get(&engine_id(self.view.node(id)?))
    }

    /// Returns for how long a member's process was watched in the window, in this run and earlier ones.
    fn watched_ms(&self, id: NodeId) -> f64 {
        self.member(id).map_or(0.0, |member| member.watched.events(self.now).count)
    }

    /// Returns for each outcome whether it is a finding. Those about load are decided afterwards.
    fn proven(&self) -> Vec<bool> {
        let is_settled = self.past.members.values().all(|member| {
            self.now.since(member.absent_at) > SETTLING_TIME
                && !(member.restarts.events(self.now).count > 0.0
                    && member.has_restarted_within(self.now, SETTLING_TIME))
        });
        let mut proven = Vec::new();
        for (position, outcome) in self.outcomes.iter().enumerate() {
            let Outcome { signal, member, .. } = *outcome;
            let has_proof = match signal.corroboration {
                Corroboration::Alone => true,
                Corroboration::Excluding(seconds) => {
                    // The console's own timings must be excluded by what it sees in this run.
                    let watched_ms = if signal.source.call == CONSOLE {
                        self.view.real_now.as_micros() as f64 / 1e3
                    } else {
                        self.watched_ms(member)
                    };
                    watched_ms >= (seconds * 1_000) as f64 && !self.has_other_suspect(outcome, position)
                }
                Corroboration::WithDelay | Corroboration::Veto | Corroboration::Suspicion | Corroboration::Hint => {
                    false
                }
            };
            let is_side_effect = signal.fault.cause.kind().row().role == Role::SideEffect;
            proven.push(outcome.measured.state == State::Failed && has_proof && (is_settled || !is_side_effect));
        }
        proven
    }

    /// Whether a row before `position` suspects another resource, on the same member or on one that
    /// it waits for. A follower waits for the leader, and the leader for its followers.
    fn has_other_suspect(&self, outcome: &Outcome, position: usize) -> bool {
        let is_leader = |id| self.view.node(id).is_some_and(NodeView::is_leader);
        let own = resource(outcome.signal.fault.cause);
        let is_suspect = |other: &Outcome| {
            other.measured.state >= State::Suspect
                && !other.signal.fault.cause.is_note()
                && resource(other.signal.fault.cause).is_some_and(|resource| Some(resource) != own)
                && (other.member == outcome.member || is_leader(other.member) || is_leader(outcome.member))
        };
        // Whatever delays the leader makes its followers look slow.
        let is_leader_suspect = |other: &Outcome| {
            other.measured.state >= State::Suspect
                && other.signal.fault.cause.is_about_speed()
                && !matches!(other.signal.corroboration, Corroboration::WithDelay | Corroboration::Hint)
                && is_leader(other.member)
        };
        let is_seen_by_leader = outcome.signal.source.peers != Peers::Own && !is_leader(outcome.member);
        self.outcomes[..position].iter().any(is_suspect)
            || (is_seen_by_leader && self.outcomes.iter().any(is_leader_suspect))
            || (own == Some(Resource::Network) && self.is_explained_by_other_network(outcome))
            || self.has_just_restarted(outcome.member)
            || self.view.node(outcome.member).is_some_and(is_away)
    }

    fn network_outcomes(&self) -> impl Iterator<Item = &Outcome> {
        self.outcomes.iter().filter(|outcome| resource(outcome.signal.fault.cause) == Some(Resource::Network))
    }

    /// Whether the network of another member explains an outcome. Everything that a follower does
    /// crosses the leader's network.
    fn is_explained_by_other_network(&self, outcome: &Outcome) -> bool {
        let blames_leader = |other: &Outcome| {
            other.member != outcome.member
                && self.view.node(other.member).is_some_and(NodeView::is_leader)
                && other.measured.state == State::Failed
                && other.signal.corroboration != Corroboration::Hint
                && !self.is_explained_by_far_end(other)
        };
        self.is_explained_by_far_end(outcome) || self.network_outcomes().any(blames_leader)
    }

    /// Whether an outcome is about a member's links, and the console sees trouble only at their
    /// other ends.
    fn is_explained_by_far_end(&self, outcome: &Outcome) -> bool {
        let is_seen = |other: &&Outcome| other.signal.source.call == CONSOLE && other.measured.state >= State::Suspect;
        let seen: Vec<_> = self.network_outcomes().filter(is_seen).map(|other| other.member).collect();
        matches!(outcome.signal.source.peers, Peers::Link(_)) && !seen.is_empty() && !seen.contains(&outcome.member)
    }

    fn has_just_restarted(&self, id: NodeId) -> bool {
        self.member(id).is_some_and(|member| member.restarts.events(self.now).go_on)
    }

    fn suspicion(&self, outcome: &Outcome) -> Option<Suspicion> {
        let Outcome { signal, member, measured, .. } = *outcome;
        let is_side_effect = signal.fault.cause.kind().row().role == Role::SideEffect;
        // A member that has never responded is a finding already, and watching adds nothing.
        let node = self.view.node(member)?;
        if is_away(node) && node.role.is_none() && node.failure() != Some(ConnectFailure::NoAnswer) {
            return None;
        }
        let is_faint = match (measured.state, signal.corroboration) {
            (State::Early | State::Passed, _) | (_, Corroboration::Veto) => return None,
            _ if signal.fault.cause.is_note() => return None,
            (State::Suspect, _) if signal.fault.cause == Cause::FailedProposals && signal.form == Form::Total => {
                return None;
            }
            // A fresh cluster has had one election, and a busy one has some load.
            (State::Suspect, _) if signal.fault.cause == Cause::Elections => return None,
            // Slow reads leave no trace for the next run, and too few of them fit into a short one.
            (State::Suspect, _) if signal.fault.cause == Cause::SlowWrites && signal.source.call == CONSOLE => false,
            (_, Corroboration::WithDelay) => signal.ratio.is_some().then_some(true)?,
            (State::Doubtful, _) | (_, Corroboration::Hint) => true,
            _ if is_side_effect || signal.fault.cause == Cause::Restarts || self.has_just_restarted(member) => true,
            // The next run learns of the events that a server counts. Watching only rules out the process.
            _ if matches!(signal.form, Form::Total | Form::Often) && signal.source.call != CONSOLE => {
                signal.fault.cause == Cause::Late || self.watched_ms(member) >= PROCESS_WATCH_MS
            }
            _ => false,
        };
        if is_faint && self.watched_ms(member) >= WHY_WATCH.as_millis() as f64 {
            return None;
        }
        Some(Suspicion {
            member,
            cause: signal.fault.cause,
            text: format!("{member}: {}", describe(outcome)),
            is_faint,
        })
    }

    /// Counts the restarts that not all members have shared, which leaves out rolling restarts.
    fn add_restarts(&self, evaluation: &mut Evaluation) {
        let counts = self.view.nodes.iter().map(|node| self.past.restarts(node, self.now).count);
        let shared = if self.view.nodes.len() > 1 { counts.reduce(f64::min).unwrap_or(0.0) } else { 0.0 };
        for node in &self.view.nodes {
            let restarts = self.past.restarts(node, self.now);
            if restarts.go_on
                && restarts.count - shared >= RESTARTS
                && !self.are_restarts_planned(node, restarts.within)
            {
                let within = age(restarts.within);
                let text = format!("it has started at least {} times in the last {within}", restarts.count);
                evaluation.add_alarm(node.id, RESTARTING, text);
            }
        }
    }

    /// Whether operators have caused the restarts that were seen lately. Only our own nodes can tell.
    fn are_restarts_planned(&self, node: &NodeView, within: Duration) -> bool {
        let journals = &self.view.history.journals;
        let Some(times) = journals.unplanned_restarts.get(&node.id) else {
            let is_being_read = node.is_running() && node.native.is_some() && !journals.unknown.contains(&node.id);
            return node.is_waiting() || (is_being_read && self.view.session.hosting == Hosting::Attached);
        };
        // A restart is seen up to a window after it has happened.
        let since = self.now.saturating_sub(within + series::WINDOW);
        (times.iter().filter(|time| **time >= since).count() as f64) < RESTARTS
    }

    /// Returns the changes of leader that most members have counted. What only one has counted is
    /// its own loss of contact.
    fn counted_elections(&self) -> Option<Repeats> {
        let mut counts = Vec::new();
        for outcome in self.outcomes.iter().filter(|outcome| outcome.signal.fault.cause == Cause::Elections) {
            // A process counts the first leader that it sees as a change.
            let is_young =
                self.member(outcome.member).is_some_and(|it| it.has_restarted_within(self.now, series::WINDOW));
            let times = if outcome.measured.state == State::Failed { outcome.measured.value as usize } else { 0 };
            let within = outcome.measured.within.unwrap_or_default();
            counts.push(Repeats { times: times.saturating_sub(usize::from(is_young)), within });
        }
        counts.sort_by_key(|count| Reverse(count.times));
        counts.get(self.view.nodes.len() / 2).copied()
    }

    /// Each restart may explain one change of leader.
    fn elections(&self) -> Option<Repeats> {
        let seen = self.past.elections.events(self.now);
        let mut most = Repeats { times: if seen.go_on { seen.count as usize } else { 0 }, within: seen.within };
        if let Some(counted) = self.counted_elections().filter(|counted| counted.times > most.times) {
            most = counted;
        }
        let restarts: f64 = self.view.nodes.iter().map(|node| self.past.restarts(node, self.now).count).sum();
        (most.times as f64 - restarts >= ELECTIONS).then_some(most)
    }
}
