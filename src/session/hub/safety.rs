//! Feeds node reports and client results to the live safety checker, and publishes its verdicts.
//!
//! The checker uses the regular reports, so it works in the same way for in-process, child and
//! remote nodes. A missing report reduces the coverage, unless the node is known not to be running.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use super::Hub;
use super::nodes::Nodes;
use super::rollback::Rollback;
use crate::model::{
    Alarm, AlarmKind, Answer, ClusterEvent, ClusterEventKind, ClusterView, NodeView, RunState, STALE_AGE, SafetyRule,
    SafetyVerdict, SafetyView,
};
use crate::node::ClientOutcome;
use crate::raft::{Index, LogPosition, NodeId};
use crate::safety::live::{Invocation, LiveChecker, OperationEnd, PolledPosition, ReportCoverage, SafetyReport};
use crate::session::member::{MemberIdentity, MemberState};
use crate::util::sync::lock;
use crate::util::time::ClusterTime;
use crate::util::units::seconds;

/// The session's safety checker, shared with its clients.
pub(super) type SharedChecker = Arc<Mutex<LiveChecker>>;

/// Runs the live safety checker of a session.
#[derive(Default)]
pub(super) struct SafetyMonitor {
    checker: SharedChecker,
    /// The rules whose violation has already been emitted as an event.
    announced: BTreeSet<SafetyRule>,
    /// The latest handshake at each address. Each connection has its own.
    handshakes: BTreeMap<String, Arc<MemberIdentity>>,
}

impl SafetyMonitor {
    pub(super) const fn checker(&self) -> &SharedChecker {
        &self.checker
    }

    /// Lets the checker look for a rollback in the latest reports. This must precede
    /// [`Self::record_reports`], which would take a restored node for a faulty one.
    pub(super) fn follow_runs(&mut self, nodes: &Nodes, rollback: &Rollback) {
        let mut checker = lock(&self.checker);
        let witnesses = nodes.witnesses();
        for node in nodes.all() {
            let Some(identity) = &node.snapshot.identity else { continue };
            if !self.handshakes.get(&node.address).is_some_and(|known| Arc::ptr_eq(known, identity)) {
                self.handshakes.insert(node.address.clone(), Arc::clone(identity));
                checker.connected(&node.address);
            }
            // A stray node that has founded a cluster of its own has not replaced this one.
            if let Some(report) = node.snapshot.state.as_deref().and_then(safety_report)
                && !witnesses.overrule(&node.snapshot)
            {
                checker.follow_run(&node.address, &report);
            }
        }
        if let Some(evidence) = checker.rollback() {
            rollback.prove(evidence);
        }
    }

    /// Passes each node's latest report to the checker, including the final reports of stopped
    /// nodes.
    pub(super) fn record_reports(&self, nodes: &Nodes, now: ClusterTime) {
        let mut checker = lock(&self.checker);
        checker.set_now(now.as_micros());
        checker.retain_positions(|node| nodes.direct(node).is_some());
        for node in nodes.all().iter().filter(|node| node.is_direct()) {
            if let Some(state) = &node.snapshot.state
                && let (Some(polled), Some(report)) = (&state.polled, &state.report)
                && let Some(term) = report.term
            {
                let position = PolledPosition {
                    group: polled.group,
                    route: xxhash_rust::xxh3::xxh3_64(node.address.as_bytes()),
                    epoch: report.epoch,
                    role: report.role,
                    term,
                    commit: report.commit,
                };
                checker.position(state.id, &position);
            }
        }
        for state in nodes.all().iter().filter_map(|node| node.snapshot.state.as_deref()) {
            for alarm in &state.alarms {
                if let AlarmKind::Violation { evidence } = &alarm.kind {
                    checker.record_halt(alarm.about, evidence);
                }
            }
            if let Some(report) = safety_report(state) {
                checker.report(&report);
            }
        }
    }

    /// Passes a node's event to the checker.
    pub(super) fn record_event(&self, event: &ClusterEvent) {
        if let ClusterEventKind::Node { node, event } = &event.kind {
            lock(&self.checker).event(*node, event);
        }
    }
}

fn safety_report(state: &MemberState) -> Option<SafetyReport<'_>> {
    let own = state.native.as_ref()?;
    Some(SafetyReport {
        status: &own.status,
        log_hashes: &own.facts.hashes,
        acknowledged: own.facts.acknowledged,
        at_us: state.now.as_micros(),
    })
}

/// Passes the result of a client operation to the checker.
pub(super) fn record_result(checker: &SharedChecker, invoked: Invocation, answer: &Answer) {
    let (end, node) = match answer {
        Answer::Client { outcome, node, .. } => {
            let end = match outcome {
                // The checker needs the log index of each result. External engines report it as
                // zero, so treat their results as unknown.
                ClientOutcome::Applied { position: LogPosition { index: Index::ZERO, .. }, .. }
                | ClientOutcome::Value { index: Index::ZERO, .. }
                | ClientOutcome::NotLeader { .. }
                | ClientOutcome::Busy { .. }
                | ClientOutcome::Unknown { .. }
                | ClientOutcome::SessionExpired => OperationEnd::Unknown,
                ClientOutcome::Applied { position: entry, reply } => OperationEnd::Wrote { entry: *entry, reply },
                ClientOutcome::Value { index, reply } => OperationEnd::Read { index: *index, reply },
                ClientOutcome::NotApplied { .. } | ClientOutcome::ReadFailed { .. } => OperationEnd::NoEffect,
            };
            (end, *node)
        }
        Answer::Done(_) | Answer::Status(_) | Answer::Refused { .. } | Answer::TimedOut { .. } => {
            (OperationEnd::Unknown, None)
        }
    };
    lock(checker).ended(invoked, &end, node);
}

/// Returns the verdicts of the safety rules, noting any nodes whose reports are missing.
fn safety_view(checker: &SharedChecker, view: &ClusterView) -> SafetyView {
    let missing_reports: Vec<_> =
        view.nodes.iter().filter_map(|node| Some((node.id, report_gap(view, node)?))).collect();
    let missing = match missing_reports.as_slice() {
        [] => None,
        [first @ .., (last, _)] => {
            let names =
                |nodes: &[(NodeId, Duration)]| nodes.iter().map(|(node, _)| node.to_string()).collect::<Vec<_>>();
            let first = names(first).join(", ");
            let node_list = if first.is_empty() { last.to_string() } else { format!("{first} and {last}") };
            let longest = missing_reports.iter().map(|(_, gap)| *gap).max().filter(|gap| gap.as_secs() >= 1);
            let since = longest.map_or_else(String::new, |gap| format!(" for {}", seconds(gap)));
            Some(format!("no reports from {node_list}{since}"))
        }
    };
    let members = view.nodes.len();
    lock(checker).view(ReportCoverage { missing, covered: members - missing_reports.len(), members })
}

/// Returns how long a node has gone without reporting. Returns `None` if no report is overdue, or
/// if the node is known not to be running.
fn report_gap(view: &ClusterView, node: &NodeView) -> Option<Duration> {
    let reach = node.connection.as_ref()?;
    if view.stopped
        || matches!(
            node.run_state,
            RunState::Paused | RunState::Sealed | RunState::Crashed { .. } | RunState::Halted { .. }
        )
    {
        return None;
    }
    reach.age.map_or_else(|| Some(view.real_now.since_start()), |age| (age >= STALE_AGE).then_some(age))
}

impl Hub {
    /// Adds the safety verdicts to a view. Each violation also raises an alarm and emits an event.
    pub(super) fn add_safety(&mut self, view: &mut ClusterView) {
        view.safety = safety_view(&self.safety.checker, view);
        for line in view.safety.violations() {
            let SafetyVerdict::Violated { evidence, node, at } = &line.verdict else { continue };
            let fallback = || view.leader().or_else(|| view.nodes.first()).map(|node| node.id);
            let Some(node) = node.or_else(fallback) else { continue };
            if self.safety.announced.insert(line.rule) {
                let note = format!("SAFETY VIOLATED, {}: {evidence}", line.rule.name());
                self.emit(ClusterEventKind::Note { node, note });
            }
            let text = format!("{evidence}: this is a safety violation; stop the cluster and keep its disks and logs");
            // Add the alarm directly to the view. A violation is never cleared, so the alarm log
            // need not track it.
            view.alarms.push(Alarm {
                since: *at,
                ..Alarm::of_kind(node, AlarmKind::Violation { evidence: evidence.clone() }, text)
            });
        }
    }
}
