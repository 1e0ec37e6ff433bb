//! Checks a running cluster, using the nodes' status reports and the replies to clients (paper
//! Figure 3).
//!
//! Reports can be late or lost. Nodes are therefore compared only on facts that stay true forever,
//! such as the leader of a term or the entry committed at an index. Values that change are only
//! compared between reports from one node, and never across a restart. Durability is checked within
//! a single report.
//!
//! A correct cluster never fails these checks, however many reports are late or missing. A rule
//! that lacks data is `unknown` until reports arrive. Memory use is bounded. For simulations,
//! `Checker` makes stronger checks, because it sees every write and message.

use std::collections::BTreeMap;
use std::fmt;

use super::history::{EncodedCall, HistoryEvent};
use super::linearizability::window::{ClientWindow, OpenOperation};
use super::rules::{self, Agreement, CommitTerms, Elections, LastStatus};
use super::runs::Runs;
use super::{CheckResult, Property, Violation, violation};
use crate::model::node_view::term_at;
pub use crate::model::{RuleView, SafetyRule, SafetyVerdict, SafetyView};
use crate::raft::{Digest, Epoch, Event, EventKind, Index, LogPosition, NodeId, Role, Status, Term};
use crate::util::queue_map::QueueMap;
use crate::util::time::ClusterTime;

/// The maximum number of observations kept of each kind, such as committed entries. The oldest are
/// dropped first.
const FACTS_MAX: usize = 2_048;

/// The number of terms whose leaders are remembered.
const TERMS_MAX: usize = 1_000;

/// Each report is checked against this many recent acknowledged writes and committed entries.
const COMPARED_MAX: usize = 64;

/// If a node's clock goes back by more than this many microseconds without a reported restart, the
/// checker assumes that the cluster was wiped and recreated.
const CLOCK_RESET_US: u64 = 2_000_000;

/// How long the safety verdict warns about missed node events, in microseconds of cluster time.
const MISSED_NOTICE_US: u64 = 5_000_000;

/// The parts of a node's report that the safety checks use.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SafetyReport<'a> {
    pub status: &'a Status,
    /// The hash chain of the node's log at selected entries.
    pub log_hashes: &'a [(LogPosition, Digest)],
    /// The last index that the node acknowledged to a leader, and that leader's term.
    pub acknowledged: Option<LogPosition>,
    /// The time of the report on the node's own clock, in microseconds.
    pub at_us: u64,
}

/// The part of a node's status that is available from every supported Raft implementation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PolledPosition {
    /// Identifies the Raft group. Only positions in the same group are compared.
    pub group: u64,
    /// Identifies the address that was polled. Restarts are counted per address, so `epoch` can
    /// only be compared between polls of the same address.
    pub route: u64,
    pub epoch: Epoch,
    pub role: Option<Role>,
    pub term: Term,
    pub commit: Option<Index>,
}

/// The values from a node's latest report since it last started.
#[derive(Clone, Debug, Default)]
struct LastReport {
    epoch: Epoch,
    at_us: u64,
    last_status: LastStatus,
    /// The node's term and last log entry, if it was the leader.
    leader_log_end: Option<(Term, LogPosition)>,
}

#[derive(Clone, Debug, Default)]
struct RuleState {
    checks: u64,
    violated: Option<SafetyVerdict>,
}

/// A client operation that has not completed yet.
#[derive(Debug)]
pub(crate) struct Invocation {
    /// The highest index returned to any client before this invocation.
    floor: Index,
    generation: u64,
    open: Option<OpenOperation>,
}

/// The outcome of an operation, as seen by its client.
#[derive(Clone, Copy, Debug)]
pub(crate) enum OperationEnd<'a> {
    Wrote { entry: LogPosition, reply: &'a [u8] },
    Read { index: Index, reply: &'a [u8] },
    NoEffect,
    Unknown,
}

/// Describes which part of the cluster is currently reporting its status to the checker.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReportCoverage {
    /// A short description of the missing reports, if any.
    pub missing: Option<String>,
    pub covered: usize,
    pub members: usize,
}

/// Checks the safety rules on one running cluster.
#[derive(Clone, Debug)]
pub(crate) struct LiveChecker {
    nodes: BTreeMap<NodeId, LastReport>,
    positions: BTreeMap<NodeId, PolledPosition>,
    has_polled: bool,
    elections: Elections,
    /// The log's hash chain up to each entry, keyed by the entry's index and term.
    chains: Agreement<(Index, Term), Digest, NodeId>,
    committed: Agreement<Index, (Term, Digest), NodeId>,
    commit_terms: CommitTerms,
    digests: Agreement<Index, Digest, NodeId>,
    /// The log positions of the writes acknowledged to clients.
    acknowledged_writes: QueueMap<Index, Term>,
    /// The highest index returned to any client.
    highest_returned: Index,
    missed: u64,
    missed_at_us: Option<u64>,
    /// The number of times that the cluster has been recreated.
    generation: u64,
    /// The epoch and time of each node's last report before the cluster was recreated. Used to
    /// ignore those reports if they are delivered again.
    previous_reports: BTreeMap<NodeId, (Epoch, u64)>,
    runs: Runs,
    window: Option<ClientWindow>,
    rule_states: BTreeMap<SafetyRule, RuleState>,
    now_us: u64,
}

impl Default for LiveChecker {
    fn default() -> Self {
        Self {
            nodes: BTreeMap::new(),
            positions: BTreeMap::new(),
            has_polled: false,
            elections: Elections::default(),
            chains: Agreement::bounded(FACTS_MAX),
            committed: Agreement::bounded(FACTS_MAX),
            commit_terms: CommitTerms::default(),
            digests: Agreement::bounded(FACTS_MAX),
            acknowledged_writes: QueueMap::default(),
            highest_returned: Index::ZERO,
            missed: 0,
            missed_at_us: None,
            generation: 0,
            previous_reports: BTreeMap::new(),
            runs: Runs::default(),
            window: None,
            rule_states: SafetyRule::ALL.map(|rule| (rule, RuleState::default())).into(),
            now_us: 0,
        }
    }
}

impl LiveChecker {
    /// Sets the current cluster time, in microseconds.
    pub(crate) fn set_now(&mut self, now_us: u64) {
        self.now_us = now_us;
    }

    fn record_check(&mut self, rule: SafetyRule, node: impl Into<Option<NodeId>>, result: CheckResult) {
        let state = self.rule_states.entry(rule).or_default();
        state.checks = state.checks.saturating_add(1);
        if let (Err(violation), None) = (result, &state.violated) {
            let Violation { evidence, .. } = *violation;
            state.violated = Some(SafetyVerdict::Violated {
                evidence,
                node: node.into(),
                at: ClusterTime::from_micros(self.now_us),
            });
        }
    }

    /// Records a new connection to `address`. The reports that it brings go to [`Self::follow_run`].
    pub(crate) fn connected(&mut self, address: &str) {
        self.runs.reconnected(address);
    }

    /// Compares a report with the earlier ones from the same address. Call this before
    /// [`Self::report`], for a node whose data an operator may replace.
    pub(crate) fn follow_run(&mut self, address: &str, report: &SafetyReport<'_>) {
        let is_replaced = self.runs.record(address, report.status, report.at_us);
        if is_replaced && self.nodes.contains_key(&report.status.id) {
            self.reset();
        }
    }

    /// Returns the evidence that the cluster's history has gone backward, if there is any.
    pub(crate) fn rollback(&self) -> Option<&str> {
        self.runs.rollback()
    }

    /// Checks a node's status report. A report that is not newer than the previous one is ignored,
    /// unless it shows that the cluster was recreated.
    pub(crate) fn report(&mut self, report: &SafetyReport<'_>) {
        let status = report.status;
        let id = status.id;
        if self.previous_reports.get(&id) == Some(&(status.epoch, report.at_us)) {
            return;
        }
        let mut last = self.nodes.remove(&id).unwrap_or_default();
        if (status.epoch, report.at_us) <= (last.epoch, last.at_us) {
            let is_recreated = status.epoch < last.epoch || last.at_us - report.at_us > CLOCK_RESET_US;
            if !is_recreated {
                self.nodes.insert(id, last);
                return;
            }
            self.reset();
            last = LastReport::default();
        }
        if status.epoch != last.epoch {
            last = LastReport { epoch: status.epoch, ..LastReport::default() };
        }
        last.at_us = report.at_us;
        self.record_check(
            SafetyRule::NodeChecks,
            id,
            status.halted.as_ref().map_or(Ok(()), |evidence| halted(id, evidence)),
        );
        // A halted node may have stopped partway through updating its state, so only its log is
        // checked.
        if status.halted.is_none() {
            let result = last.last_status.check(id, status).and_then(|()| rules::check_index_order(id, status));
            self.record_check(SafetyRule::Monotonic, id, result);
            self.check_acknowledgment(report);
            self.check_leader(&mut last, status);
        }
        // A quarantined node has lost data, so its log doesn't reliably show what was written.
        if !status.quarantined {
            self.check_log(report);
            self.commit_terms.record(status.commit, status.hard_state.current_term);
            self.commit_terms.keep_newest(TERMS_MAX);
        }
        self.nodes.insert(id, last);
    }

    /// Checks the polled status of a member whose log is not visible. Each term must have at most
    /// one leader, and the member's term and commit index must never decrease while it runs.
    pub(crate) fn position(&mut self, node: NodeId, now: &PolledPosition) {
        self.has_polled = true;
        let before = self
            .positions
            .insert(node, *now)
            .filter(|before| before.epoch == now.epoch && before.route == now.route && before.group == now.group);
        if before == Some(*now) {
            return;
        }
        if now.role == Some(Role::Leader) {
            // Compare only with current leaders. A cluster restored from a backup keeps its IDs but
            // reuses term numbers, so past leaders could cause false alarms.
            let is_rival = |(other, position): &(&NodeId, &PolledPosition)| {
                **other != node && position.role == now.role && position.term == now.term && position.group == now.group
            };
            let result = self.positions.iter().find(is_rival).map_or(Ok(()), |(other, _)| {
                violation(Property::ElectionSafety, || format!("{other} and {node} both lead term {}", now.term))
            });
            self.record_check(SafetyRule::ElectionSafety, node, result);
        }
        let decrease = before.and_then(|before| match before.commit.zip(now.commit) {
            _ if now.term < before.term => {
                Some(format!("the term of {node} fell from {} to {}", before.term, now.term))
            }
            Some((old, new)) if new < old => Some(format!("the commit index of {node} fell from {old} to {new}")),
            Some(_) | None => None,
        });
        self.record_check(
            SafetyRule::Monotonic,
            node,
            decrease.map_or(Ok(()), |decrease| violation(Property::Monotonic, || decrease)),
        );
    }

    /// Forgets the polled members that no longer respond. They may be restored from a backup, and
    /// their epochs need not show that, because the count restarts when an address is dialled again.
    pub(crate) fn retain_positions(&mut self, responds: impl Fn(NodeId) -> bool) {
        self.positions.retain(|node, _| responds(*node));
    }

    /// Discards all facts about the cluster, because it was recreated under the same name.
    fn reset(&mut self) {
        let old = std::mem::take(self);
        let Self { nodes, missed, missed_at_us, window, rule_states, now_us, generation, runs, .. } = old;
        let window = window.map(|_| ClientWindow::default());
        let mut previous_reports = old.previous_reports;
        previous_reports.extend(nodes.into_iter().map(|(node, known)| (node, (known.epoch, known.at_us))));
        *self = Self {
            missed,
            missed_at_us,
            window,
            rule_states,
            now_us,
            previous_reports,
            runs,
            generation: generation + 1,
            ..Self::default()
        };
    }

    fn check_acknowledgment(&mut self, report: &SafetyReport<'_>) {
        let status = report.status;
        let own_term = |entry: &LogPosition| entry.term == status.hard_state.current_term && !status.quarantined;
        if let Some(last) = report.acknowledged.filter(own_term) {
            let durable = status.durable.max(status.snapshot);
            self.record_check(
                SafetyRule::Promise,
                status.id,
                rules::check_acknowledgment(status.id, last.index.0, durable.0),
            );
        }
    }

    fn check_leader(&mut self, last: &mut LastReport, status: &Status) {
        let id = status.id;
        let term = status.hard_state.current_term;
        if status.role != Role::Leader {
            last.leader_log_end = None;
            return;
        }
        let result = self.elections.record_leader(&id, term);
        self.record_check(SafetyRule::ElectionSafety, id, result);
        self.elections.keep_newest(TERMS_MAX);
        if let Some((_, before)) = last.leader_log_end.filter(|(leader_term, _)| *leader_term == term) {
            let term_in_log = term_at(status, before.index);
            self.record_check(
                SafetyRule::LeaderAppendOnly,
                id,
                rules::check_append_only(id, before, status.last, term_in_log),
            );
        }
        last.leader_log_end = Some((term, status.last));
        self.check_completeness(status);
    }

    /// Checks that a leader has every entry that was committed before its term.
    fn check_completeness(&mut self, status: &Status) {
        let term = status.hard_state.current_term;
        let Some(index) = self.commit_terms.before(term) else { return };
        let entries = self.committed.range(..=index).rev().take(COMPARED_MAX);
        let lacks = |(entry_index, ((term, _), _)): &(&Index, &((Term, Digest), NodeId))| {
            **entry_index > status.last.index
                || term_at(status, **entry_index).is_some_and(|term_in_log| term_in_log != *term)
        };
        let lost = entries
            .filter(lacks)
            .map(|(entry_index, _)| *entry_index)
            .last()
            .or_else(|| (index > status.last.index).then_some(index));
        let result = lost.map_or(Ok(()), |lost| {
            violation(Property::LeaderCompleteness, || {
                format!("{} leads term {term} without entry {lost}, which was committed before (§5.4)", status.id)
            })
        });
        self.record_check(SafetyRule::LeaderCompleteness, status.id, result);
    }

    fn check_log(&mut self, report: &SafetyReport<'_>) {
        let status = report.status;
        let id = status.id;
        for (entry, chain) in report.log_hashes {
            let other = self.chains.record((entry.index, entry.term), *chain, id, Digest::eq);
            let result = other.map_or(Ok(()), |(_, other)| {
                violation(Property::LogMatching, || {
                    format!("{id} and {other} both have the entry {entry}, but their logs differ before it (§5.3)")
                })
            });
            self.record_check(SafetyRule::LogMatching, id, result);
        }
        for (entry, chain) in report.log_hashes.iter().filter(|(entry, _)| entry.index <= status.commit) {
            let other = self.committed.record(entry.index, (entry.term, *chain), id, PartialEq::eq);
            let result = other.map_or(Ok(()), |(_, other)| commits_differ(id, *other, entry.index));
            self.record_check(SafetyRule::StateMachineSafety, id, result);
        }
        let earlier = self.committed.range(status.first_index..=status.commit.max(status.first_index)).rev();
        let differing = earlier.take(COMPARED_MAX).find(|(index, ((term, _), _))| {
            **index <= status.commit && term_at(status, **index).is_some_and(|term_in_log| term_in_log != *term)
        });
        if let Some((&index, &(_, other))) = differing {
            self.record_check(SafetyRule::StateMachineSafety, id, commits_differ(id, other, index));
        }
        if status.applied > Index::ZERO && status.halted.is_none() {
            let other = self.digests.record(status.applied, status.digest, id, Digest::eq);
            let result = other.map_or(Ok(()), |(_, other)| states_differ(id, *other, status.applied));
            self.record_check(SafetyRule::EqualStates, id, result);
        }
        self.check_durability(status);
    }

    /// Checks that each acknowledged write at or below the node's commit index is in the node's
    /// log.
    fn check_durability(&mut self, status: &Status) {
        let until = status.commit.min(status.last.index);
        if until < status.first_index {
            return;
        }
        let acknowledged = self.acknowledged_writes.up_to(until).rev().take(COMPARED_MAX);
        let in_log = acknowledged.filter_map(|(index, term)| Some((index, term, term_at(status, index)?)));
        let mut has_compared = false;
        let mut lost = None;
        for (index, term, term_in_log) in in_log {
            has_compared = true;
            if term_in_log != *term {
                lost = Some((index, *term, term_in_log));
            }
        }
        let result = lost.map_or(Ok(()), |(index, term, term_in_log)| {
            violation(Property::Durability, || {
                let id = status.id;
                format!(
                    "entry {index} of term {term} was acknowledged to a client, but {id} has term {term_in_log} at that index"
                )
            })
        });
        if has_compared {
            self.record_check(SafetyRule::Durability, status.id, result);
        }
    }

    /// Checks an event reported by a node.
    pub(crate) fn event(&mut self, node: NodeId, event: &Event) {
        match &event.kind {
            EventKind::BecameLeader => {
                let result = self.elections.record_leader(&node, event.term);
                self.record_check(SafetyRule::ElectionSafety, node, result);
            }
            EventKind::VoteCounted { from, granted: true, pre: false, .. } => {
                let result = self.elections.record_vote(from, event.term, &node);
                self.elections.keep_newest(TERMS_MAX);
                self.record_check(SafetyRule::ElectionSafety, node, result);
            }
            EventKind::StateDisputed { index } => {
                let differs = violation(Property::StateMachineSafety, || {
                    format!("after entry {index}, the state of {node} differs from its leader's (§5.4.3)")
                });
                self.record_check(SafetyRule::EqualStates, node, differs);
            }
            EventKind::Violated { evidence } => self.record_halt(node, evidence),
            _ => {}
        }
    }

    /// Records that a node detected a safety violation and halted.
    pub(crate) fn record_halt(&mut self, node: NodeId, evidence: &str) {
        self.record_check(SafetyRule::NodeChecks, node, halted(node, evidence));
    }

    /// Records that `count` node events were missed. They may have included an election or a vote.
    pub(crate) const fn record_missed(&mut self, count: u64) {
        if count > 0 {
            self.missed = self.missed.saturating_add(count);
            self.missed_at_us = Some(self.now_us);
        }
    }

    /// Returns the highest log index returned to any client so far. An operation that is invoked
    /// now must not observe an earlier index.
    #[cfg(test)]
    pub(crate) const fn highest_returned(&self) -> Index {
        self.highest_returned
    }

    /// Enables checking the values that clients see. This is only valid if the cluster runs the
    /// built-in key-value store and has no other writers.
    pub(crate) fn enable_value_checks(&mut self) {
        self.window.get_or_insert_default();
    }

    /// Records that a client has invoked an operation.
    pub(crate) fn invoked(&mut self, call: &EncodedCall) -> Invocation {
        let open = self.window.as_mut().and_then(|window| window.invoked(call));
        Invocation { floor: self.highest_returned, generation: self.generation, open }
    }

    /// Checks the outcome of a client operation. `node` is the node that replied, if known.
    pub(crate) fn ended(&mut self, invocation: Invocation, outcome: &OperationEnd<'_>, node: Option<NodeId>) {
        let Invocation { floor, generation, open } = invocation;
        if generation != self.generation {
            return;
        }
        match *outcome {
            OperationEnd::Wrote { entry, .. } => self.wrote(floor, entry, node),
            OperationEnd::Read { index, .. } => self.read(floor, index, node),
            OperationEnd::NoEffect | OperationEnd::Unknown => {}
        }
        let event = || match *outcome {
            OperationEnd::Wrote { reply, .. } | OperationEnd::Read { reply, .. } => {
                HistoryEvent::from_encoded_reply(reply, None, None)
            }
            OperationEnd::NoEffect => HistoryEvent::Fail { reason: String::new() },
            OperationEnd::Unknown => HistoryEvent::Info { reason: String::new() },
        };
        let result = open.zip(self.window.as_mut()).and_then(|(open, window)| window.ended(open, &event()));
        if let Some(result) = result {
            self.record_check(SafetyRule::Linearizability, node, result);
        }
    }

    /// Checks a client write that `node` reported as committed at log position `entry`. `floor` is
    /// the highest index that any client had seen when the write was invoked.
    pub(crate) fn wrote(&mut self, floor: Index, entry: LogPosition, node: Option<NodeId>) {
        self.highest_returned = self.highest_returned.max(entry.index);
        self.acknowledged_writes.insert(entry.index, entry.term);
        let is_full = self.acknowledged_writes.len() > FACTS_MAX;
        self.acknowledged_writes.pop_first_if(|_, _| is_full);
        self.record_check(SafetyRule::Linearizability, node, rules::check_write_index("a write", floor, entry.index));
    }

    /// Checks a read that `node` answered after applying `index`. `floor` is the highest index that
    /// any client had seen when the read was invoked.
    pub(crate) fn read(&mut self, floor: Index, index: Index, node: Option<NodeId>) {
        self.highest_returned = self.highest_returned.max(index);
        let label = fmt::from_fn(|f| match node {
            Some(node) => write!(f, "a read through {node}"),
            None => f.write_str("a read"),
        });
        self.record_check(SafetyRule::Linearizability, node, rules::check_read_index(label, floor, index));
    }

    /// Returns the results of all safety checks. `coverage` describes which members are reporting.
    pub(crate) fn view(&self, coverage: ReportCoverage) -> SafetyView {
        let ReportCoverage { missing, covered, members } = coverage;
        let is_recent = |at_us: &u64| self.now_us.saturating_sub(*at_us) < MISSED_NOTICE_US;
        let missed_notice = self.missed_at_us.filter(is_recent).map(|_| format!("{} events were missed", self.missed));
        let is_polled = self.nodes.is_empty() && self.has_polled;
        let view = |rule: SafetyRule| {
            let RuleState { checks, violated } = self.rule_states.get(&rule).cloned().unwrap_or_default();
            let verdict = match (violated, &missing) {
                (Some(violated), _) => violated,
                (None, Some(reason)) if rule.needs_reports() => SafetyVerdict::Unknown { reason: reason.clone() },
                (None, None) if rule == SafetyRule::ElectionSafety && missed_notice.is_some() => {
                    SafetyVerdict::Unknown { reason: missed_notice.clone().unwrap_or_default() }
                }
                (None, _)
                    if checks == 0
                        && is_polled
                        && !matches!(rule, SafetyRule::ElectionSafety | SafetyRule::Monotonic) =>
                {
                    SafetyVerdict::Unknown {
                        reason: "these members do not report enough data to check this".to_owned(),
                    }
                }
                (None, _) if checks == 0 => SafetyVerdict::Unknown { reason: no_data_reason(rule).to_owned() },
                (None, _) => SafetyVerdict::Ok,
            };
            RuleView { rule, verdict, checks }
        };
        let rules = SafetyRule::ALL.map(view).into();
        SafetyView { rules, missing: missing.or(missed_notice), covered, members, missed: self.missed }
    }
}

const fn no_data_reason(rule: SafetyRule) -> &'static str {
    match rule {
        SafetyRule::ElectionSafety | SafetyRule::LeaderAppendOnly => "no leader yet",
        SafetyRule::LeaderCompleteness => "no leader change yet",
        SafetyRule::Promise => "no follower has acknowledged anything yet",
        SafetyRule::Durability => "no writes from this console yet",
        SafetyRule::Linearizability => "no reads or writes from this console yet",
        SafetyRule::LogMatching
        | SafetyRule::StateMachineSafety
        | SafetyRule::EqualStates
        | SafetyRule::Monotonic
        | SafetyRule::NodeChecks => "nothing to compare yet",
    }
}

fn halted(node: NodeId, evidence: &str) -> CheckResult {
    violation(Property::Evidence, || format!("{node} halted: {evidence}"))
}

/// Names both nodes, because the order of their reports does not show which one is wrong.
fn commits_differ(one: NodeId, other: NodeId, index: Index) -> CheckResult {
    violation(Property::StateMachineSafety, || {
        format!("{one} and {other} committed different entries at index {index} (§5.4.3)")
    })
}

fn states_differ(one: NodeId, other: NodeId, after: Index) -> CheckResult {
    violation(Property::StateMachineSafety, || {
        format!("after entry {after}, {one} and {other} have different states (§5.4.3)")
    })
}
