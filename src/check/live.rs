//! Judges a cluster while it runs, by what its nodes report of themselves and what clients were told (paper Figure 3).
//!
//! Reports arrive late, and some never do. So nodes are compared only in facts that hold for good once they are true: who
//! led a term, which entry is committed at an index. What changes is compared within one report, or with the one before
//! it of the same node in the same run.
//!
//! Kept true: a correct cluster never breaks a rule here, however late reports come and whatever is missing; memory is
//! bounded; what was not reported is `unknown`, and judged again when reports come.
//! Not here: where reports come from (`session/hub/safety.rs`), the judge that sees every write and message
//! ([`Judge`](super::Judge)).

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use super::agreement::Agreement;
use super::election_safety::Elections;
use super::history::{EncodedCall, HistoryEvent};
use super::leader_completeness::CommittedIn;
use super::monotonic::LastStatus;
use super::window::{ClientWindow, OpenOperation};
use super::{
    CheckResult, Property, Violation, broken, leader_append_only, linearizable, order, promises, state_machine_safety,
};
use crate::raft::{Digest, Epoch, Event, EventKind, Index, LogPosition, NodeId, Role, Status, Term};
use crate::util::queue_map::QueueMap;

/// Facts of each kind that are kept, the newest.
const FACTS_MAX: usize = 2_048;

/// Terms whose leaders are remembered.
const TERMS_MAX: usize = 1_000;

/// Acknowledged writes that are looked for in each report, and committed entries, the newest.
const COMPARED_MAX: usize = 64;

/// A node whose clock was so much further before, in microseconds, in the same run or a later one, has another store now.
const ANOTHER_US: u64 = 2_000_000;

/// How long it is said that events were missed, in microseconds of cluster time.
const MISSED_TOLD_US: u64 = 5_000_000;

/// A rule that is judged while a cluster runs: a line of the board.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum SafetyRule {
    ElectionSafety,
    LeaderAppendOnly,
    LogMatching,
    LeaderCompleteness,
    StateMachineSafety,
    /// State machines that have applied the same entries are equal.
    EqualStates,
    Monotonic,
    Promise,
    /// Writes that clients of this console were told of are not lost.
    Durability,
    Linearizability,
    /// No node has stopped because a rule was broken.
    OwnChecks,
}

impl SafetyRule {
    /// All, in the order of the board.
    pub const ALL: [Self; 11] = [
        Self::ElectionSafety,
        Self::LeaderAppendOnly,
        Self::LogMatching,
        Self::LeaderCompleteness,
        Self::StateMachineSafety,
        Self::EqualStates,
        Self::Monotonic,
        Self::Promise,
        Self::Durability,
        Self::Linearizability,
        Self::OwnChecks,
    ];

    /// Its name, in output for people and programs.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::ElectionSafety => Property::ElectionSafety.name(),
            Self::LeaderAppendOnly => Property::LeaderAppendOnly.name(),
            Self::LogMatching => Property::LogMatching.name(),
            Self::LeaderCompleteness => Property::LeaderCompleteness.name(),
            Self::StateMachineSafety => Property::StateMachineSafety.name(),
            Self::EqualStates => "equal states",
            Self::Monotonic => Property::Monotonic.name(),
            Self::Promise => "synced before acknowledged",
            Self::Durability => Property::Durability.name(),
            Self::Linearizability => Property::Linearizability.name(),
            Self::OwnChecks => "checks of the nodes",
        }
    }

    /// What it says, in a few words.
    #[must_use]
    pub const fn meaning(self) -> &'static str {
        match self {
            Self::ElectionSafety => "each term has at most one leader and one vote per voter",
            Self::LeaderAppendOnly => "leaders only append to their logs",
            Self::LogMatching => "logs that share an entry are identical up to it",
            Self::LeaderCompleteness => "new leaders have all committed entries",
            Self::StateMachineSafety => "all nodes commit the same entries",
            Self::EqualStates => "after the same entry, all nodes have the same state",
            Self::Monotonic => "terms, commit and applied indexes never decrease",
            Self::Promise => "nodes acknowledge only what is on their disks",
            Self::Durability => "no write acknowledged to this console is lost",
            Self::Linearizability => "clients of this console see each other's writes in order",
            Self::OwnChecks => "no node has halted on a safety violation",
        }
    }

    /// Whether it is judged by what nodes report, and not by what clients are told alone.
    const fn needs_reports(self) -> bool {
        !matches!(self, Self::Linearizability)
    }
}

/// What is known of a rule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SafetyVerdict {
    /// It held whenever it was checked.
    Ok,
    /// It was broken; that stays so.
    Violated {
        /// What was observed, in one sentence.
        evidence: String,
        /// The node that showed it, if any did.
        node: Option<NodeId>,
        /// When it was noticed: cluster time in microseconds.
        at_us: u64,
    },
    /// Something is missing to judge it now.
    Unknown {
        /// What is missing, in a few words.
        why: String,
    },
}

impl SafetyVerdict {
    /// Its word, in output for people and programs.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Violated { .. } => "violated",
            Self::Unknown { .. } => "unknown",
        }
    }
}

/// A line of the board.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RuleView {
    pub rule: SafetyRule,
    pub verdict: SafetyVerdict,
    /// How often it was checked.
    pub checks: u64,
}

/// The board: is the cluster still safe, as far as this console sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SafetyView {
    /// All rules; none before the first look.
    pub rules: Vec<RuleView>,
    /// What is missing to judge the whole cluster now; `None`: nothing.
    pub missing: Option<String>,
    /// Members whose reports are judged now, or that are known not to run.
    pub covered: usize,
    /// All members.
    pub members: usize,
    /// Events that this console was too slow for, or that nobody told it.
    pub missed: u64,
}

impl SafetyView {
    /// The worst of all rules. One of which nothing can be known yet, such as the order of writes before the first, does not
    /// count.
    #[must_use]
    pub fn verdict(&self) -> SafetyVerdict {
        let violated = self.violations().next().map(|line| line.verdict.clone());
        let unknown = || {
            let why = self
                .missing
                .clone()
                .or_else(|| (self.checks() == 0).then(|| "no node has reported its term".to_owned()));
            why.map(|why| SafetyVerdict::Unknown { why })
        };
        violated.or_else(unknown).unwrap_or(SafetyVerdict::Ok)
    }

    /// The rules that were broken.
    pub fn violations(&self) -> impl Iterator<Item = &RuleView> {
        self.rules.iter().filter(|line| matches!(line.verdict, SafetyVerdict::Violated { .. }))
    }

    /// How often any rule was checked.
    #[must_use]
    pub fn checks(&self) -> u64 {
        self.rules.iter().map(|line| line.checks).fold(0, u64::saturating_add)
    }
}

/// What a node reports of itself.
#[derive(Clone, Copy, Debug)]
pub struct SafetyReport<'a> {
    pub status: &'a Status,
    /// Fingerprints of its log up to some entries.
    pub marks: &'a [(LogPosition, Digest)],
    /// The last entry that it has acknowledged to a leader, and the term of that leader.
    pub acknowledged: Option<LogPosition>,
    /// When, by the node's own clock, in microseconds.
    pub at_us: u64,
}

/// The part of a report that every engine has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PolledPosition {
    /// Only positions with the same value are compared.
    pub group: u64,
    /// Identifies the address that was polled. Each address counts its own epochs.
    pub route: u64,
    pub epoch: Epoch,
    pub role: Option<Role>,
    pub term: Term,
    pub commit: Option<Index>,
}

/// What the last report of a node told, in its present run.
#[derive(Clone, Debug, Default)]
struct Known {
    epoch: Epoch,
    at_us: u64,
    last_status: LastStatus,
    /// The term in which it led, and the end of its log.
    led: Option<(Term, LogPosition)>,
}

#[derive(Clone, Debug, Default)]
struct Line {
    checks: u64,
    violated: Option<SafetyVerdict>,
}

/// An operation of a client that has no end yet.
#[derive(Debug)]
pub struct Invocation {
    /// The highest index that clients had been told of.
    floor: Index,
    era: u64,
    open: Option<OpenOperation>,
}

/// What a client is told in the end.
#[derive(Clone, Copy, Debug)]
pub enum ClientEnd<'a> {
    Wrote { entry: LogPosition, reply: &'a [u8] },
    Read { index: Index, reply: &'a [u8] },
    NoEffect,
    Unknown,
}

/// What reports cannot tell now.
#[derive(Clone, Debug, Default)]
pub struct Silence {
    /// What is missing, in a few words; `None`: nothing.
    pub missing: Option<String>,
    pub covered: usize,
    pub members: usize,
}

/// Judges one cluster while it runs.
#[derive(Clone, Debug)]
pub struct LiveJudge {
    nodes: BTreeMap<NodeId, Known>,
    positions: BTreeMap<NodeId, PolledPosition>,
    elections: Elections,
    /// Fingerprint of the log up to an entry, by its index and term.
    chains: Agreement<(Index, Term), Digest, NodeId>,
    committed: Agreement<Index, (Term, Digest), NodeId>,
    committed_in: CommittedIn,
    digests: Agreement<Index, Digest, NodeId>,
    /// Entries of writes that clients were told of.
    promised: QueueMap<Index, Term>,
    /// The highest index that any client was told.
    returned: Index,
    missed: u64,
    missed_at_us: Option<u64>,
    /// How often the cluster was created anew.
    era: u64,
    /// The last reports of the former one, which may be shown again.
    former: BTreeMap<NodeId, (Epoch, u64)>,
    window: Option<ClientWindow>,
    lines: BTreeMap<SafetyRule, Line>,
    now_us: u64,
}

impl Default for LiveJudge {
    fn default() -> Self {
        Self {
            nodes: BTreeMap::new(),
            positions: BTreeMap::new(),
            elections: Elections::default(),
            chains: Agreement::at_most(FACTS_MAX),
            committed: Agreement::at_most(FACTS_MAX),
            committed_in: CommittedIn::default(),
            digests: Agreement::at_most(FACTS_MAX),
            promised: QueueMap::default(),
            returned: Index::ZERO,
            missed: 0,
            missed_at_us: None,
            era: 0,
            former: BTreeMap::new(),
            window: None,
            lines: SafetyRule::ALL.map(|rule| (rule, Line::default())).into(),
            now_us: 0,
        }
    }
}

/// Term of the entry at `index` in a node's log, as far as its status tells.
#[must_use]
pub fn term_at(status: &Status, index: Index) -> Option<Term> {
    if index < status.first_index || index > status.last.index {
        return None;
    }
    let run = status.terms.partition_point(|run| run.first <= index);
    run.checked_sub(1).map(|run| status.terms[run].term)
}

impl LiveJudge {
    /// It is now so late, in microseconds of cluster time.
    pub fn set_now(&mut self, now_us: u64) {
        self.now_us = now_us;
    }

    fn note(&mut self, rule: SafetyRule, node: impl Into<Option<NodeId>>, checked: CheckResult) {
        let line = self.lines.entry(rule).or_default();
        line.checks = line.checks.saturating_add(1);
        if let (Err(violation), None) = (checked, &line.violated) {
            let Violation { evidence, .. } = *violation;
            line.violated = Some(SafetyVerdict::Violated { evidence, node: node.into(), at_us: self.now_us });
        }
    }

    /// A node reports itself. One that is not newer than what is known says nothing.
    pub fn report(&mut self, report: &SafetyReport<'_>) {
        let status = report.status;
        let id = status.id;
        if self.former.get(&id) == Some(&(status.epoch, report.at_us)) {
            return;
        }
        let mut known = self.nodes.remove(&id).unwrap_or_default();
        if (status.epoch, report.at_us) <= (known.epoch, known.at_us) {
            let is_another = status.epoch < known.epoch || known.at_us - report.at_us > ANOTHER_US;
            if !is_another {
                self.nodes.insert(id, known);
                return;
            }
            self.forget();
            known = Known::default();
        }
        if status.epoch != known.epoch {
            known = Known { epoch: status.epoch, ..Known::default() };
        }
        known.at_us = report.at_us;
        self.note(SafetyRule::OwnChecks, id, status.halted.as_ref().map_or(Ok(()), |why| stopped(id, why)));
        // What stopped in the middle of a turn is judged only by what it says is committed.
        if status.halted.is_none() {
            let checked = known.last_status.check(id, status).and_then(|()| order::indexes(id, status));
            self.note(SafetyRule::Monotonic, id, checked);
            self.promises(report);
            self.leadership(&mut known, status);
        }
        // What a disk has lost says nothing about what was written to it.
        if !status.quarantined {
            self.log(report);
            self.committed_in.told(status.commit, status.hard_state.current_term);
            self.committed_in.keep_newest(TERMS_MAX);
        }
        self.nodes.insert(id, known);
    }

    /// Checks a member that reports no log: one leader in a term, and a term and a commit index that never fall while it runs.
    pub fn position(&mut self, node: NodeId, now: &PolledPosition) {
        let before = self
            .positions
            .insert(node, *now)
            .filter(|before| before.epoch == now.epoch && before.route == now.route && before.group == now.group);
        if before == Some(*now) {
            return;
        }
        if now.role == Some(Role::Leader) {
            // Earlier leaders are not remembered: a restored cluster keeps its ids, and counts its terms again.
            let is_rival = |(other, position): &(&NodeId, &PolledPosition)| {
                **other != node && position.role == now.role && position.term == now.term && position.group == now.group
            };
            let result = self.positions.iter().find(is_rival).map_or(Ok(()), |(other, _)| {
                broken(Property::ElectionSafety, || format!("{other} and {node} both lead term {}", now.term))
            });
            self.note(SafetyRule::ElectionSafety, node, result);
        }
        let fall = before.and_then(|before| match before.commit.zip(now.commit) {
            _ if now.term < before.term => {
                Some(format!("the term of {node} fell from {} to {}", before.term, now.term))
            }
            Some((was, is)) if is < was => Some(format!("the commit index of {node} fell from {was} to {is}")),
            Some(_) | None => None,
        });
        self.note(SafetyRule::Monotonic, node, fall.map_or(Ok(()), |fall| broken(Property::Monotonic, || fall)));
    }

    /// Forgets the roles of polled members that no longer respond.
    pub fn retain_roles(&mut self, responds: impl Fn(NodeId) -> bool) {
        for (_, position) in self.positions.iter_mut().filter(|(node, _)| !responds(**node)) {
            position.role = None;
        }
    }

    /// The cluster was created anew under the same name: nothing that was true of the former one is true of it.
    fn forget(&mut self) {
        let old = std::mem::take(self);
        let Self { nodes, missed, missed_at_us, window, lines, now_us, era, .. } = old;
        let window = window.map(|_| ClientWindow::default());
        let former = nodes.into_iter().map(|(node, known)| (node, (known.epoch, known.at_us))).collect();
        *self = Self { missed, missed_at_us, window, lines, now_us, former, era: era + 1, ..Self::default() };
    }

    fn promises(&mut self, report: &SafetyReport<'_>) {
        let status = report.status;
        let own_term = |entry: &LogPosition| entry.term == status.hard_state.current_term && !status.quarantined;
        if let Some(last) = report.acknowledged.filter(own_term) {
            let durable = status.durable.max(status.snapshot);
            self.note(SafetyRule::Promise, status.id, promises::acknowledged(status.id, last.index.0, durable.0));
        }
    }

    fn leadership(&mut self, known: &mut Known, status: &Status) {
        let (id, term) = (status.id, status.hard_state.current_term);
        if status.role != Role::Leader {
            known.led = None;
            return;
        }
        let led = self.elections.leads(&id, term);
        self.note(SafetyRule::ElectionSafety, id, led);
        self.elections.keep_newest(TERMS_MAX);
        if let Some((_, before)) = known.led.filter(|(led, _)| *led == term) {
            let here = term_at(status, before.index);
            self.note(SafetyRule::LeaderAppendOnly, id, leader_append_only::kept(id, before, status.last, here));
        }
        known.led = Some((term, status.last));
        self.completeness(status);
    }

    /// A leader has all that was committed before its term.
    fn completeness(&mut self, status: &Status) {
        let term = status.hard_state.current_term;
        let Some(index) = self.committed_in.before(term) else { return };
        let entries = self.committed.range(..=index).rev().take(COMPARED_MAX);
        let lacks = |(at, ((term, _), _)): &(&Index, &((Term, Digest), NodeId))| {
            **at > status.last.index || term_at(status, **at).is_some_and(|here| here != *term)
        };
        let lost =
            entries.filter(lacks).map(|(at, _)| *at).last().or_else(|| (index > status.last.index).then_some(index));
        let checked = lost.map_or(Ok(()), |lost| {
            broken(Property::LeaderCompleteness, || {
                format!("{} leads term {term} without entry {lost}, which was committed before (§5.4)", status.id)
            })
        });
        self.note(SafetyRule::LeaderCompleteness, status.id, checked);
    }

    fn log(&mut self, report: &SafetyReport<'_>) {
        let status = report.status;
        let id = status.id;
        for (entry, chain) in report.marks {
            let other = self.chains.told((entry.index, entry.term), *chain, id, Digest::eq);
            let checked = other.map_or(Ok(()), |(_, other)| {
                broken(Property::LogMatching, || {
                    format!("{id} and {other} both have the entry {entry}, but their logs differ before it (§5.3)")
                })
            });
            self.note(SafetyRule::LogMatching, id, checked);
        }
        for (entry, chain) in report.marks.iter().filter(|(entry, _)| entry.index <= status.commit) {
            let this = (entry.term, *chain);
            let known = self.committed.told(entry.index, this, id, PartialEq::eq).map(|(known, _)| *known);
            let checked = state_machine_safety::committed(id, entry.index, this, known.unwrap_or(this));
            self.note(SafetyRule::StateMachineSafety, id, checked);
        }
        let earlier = self.committed.range(status.first_index..=status.commit.max(status.first_index)).rev();
        let differing = earlier.take(COMPARED_MAX).find_map(|(index, ((term, chain), _))| {
            let here = term_at(status, *index).filter(|here| here != term && *index <= status.commit)?;
            state_machine_safety::committed(id, *index, (here, *chain), (*term, *chain)).err()
        });
        if let Some(violation) = differing {
            self.note(SafetyRule::StateMachineSafety, id, Err(violation));
        }
        if status.applied > Index::ZERO && status.halted.is_none() {
            let other = self.digests.told(status.applied, status.digest, id, Digest::eq);
            let checked = other.map_or(Ok(()), |(_, other)| states_differ(id, *other, status.applied));
            self.note(SafetyRule::EqualStates, id, checked);
        }
        self.durability(status);
    }

    /// Whoever has committed as far as a client was told has the client's entry there.
    fn durability(&mut self, status: &Status) {
        let until = status.commit.min(status.last.index);
        if until < status.first_index {
            return;
        }
        let told = self.promised.up_to(until).rev().take(COMPARED_MAX);
        let here = told.filter_map(|(index, term)| Some((index, term, term_at(status, index)?)));
        let (mut any, mut lost) = (false, None);
        for (index, term, here) in here {
            any = true;
            if here != *term {
                lost = Some((index, *term, here));
            }
        }
        let checked = lost.map_or(Ok(()), |(index, term, here)| {
            broken(Property::Durability, || {
                let id = status.id;
                format!(
                    "entry {index} of term {term} was acknowledged to a client, but {id} has term {here} at that index"
                )
            })
        });
        if any {
            self.note(SafetyRule::Durability, status.id, checked);
        }
    }

    /// Something happened in a node.
    pub fn event(&mut self, node: NodeId, event: &Event) {
        match &event.kind {
            EventKind::BecameLeader => {
                let led = self.elections.leads(&node, event.term);
                self.note(SafetyRule::ElectionSafety, node, led);
            }
            EventKind::VoteCounted { from, granted: true, pre: false, .. } => {
                let voted = self.elections.voted(from, event.term, &node);
                self.elections.keep_newest(TERMS_MAX);
                self.note(SafetyRule::ElectionSafety, node, voted);
            }
            EventKind::StateDisputed { index } => {
                let differs = broken(Property::StateMachineSafety, || {
                    format!("after entry {index}, the state of {node} differs from its leader's (§5.4.3)")
                });
                self.note(SafetyRule::EqualStates, node, differs);
            }
            EventKind::Violated { evidence } => self.stopped_itself(node, evidence),
            _ => {}
        }
    }

    /// A node has found a rule broken and has halted.
    pub fn stopped_itself(&mut self, node: NodeId, evidence: &str) {
        self.note(SafetyRule::OwnChecks, node, stopped(node, evidence));
    }

    /// So many events of nodes were not told: a leader or a vote may have been among them.
    pub const fn miss(&mut self, count: u64) {
        if count > 0 {
            self.missed = self.missed.saturating_add(count);
            self.missed_at_us = Some(self.now_us);
        }
    }

    /// The highest index that clients were told of by now. Whoever invokes an operation keeps it until that returns.
    #[must_use]
    pub const fn returned(&self) -> Index {
        self.returned
    }

    /// From now on clients are judged by the values that they see too: nobody else writes, and they speak to the key-value store
    /// that ships.
    pub fn knows_all_clients(&mut self) {
        self.window.get_or_insert_default();
    }

    /// A client invokes an operation.
    pub fn invoked(&mut self, asked: &EncodedCall) -> Invocation {
        let open = self.window.as_mut().and_then(|window| window.invoked(asked));
        Invocation { floor: self.returned, era: self.era, open }
    }

    /// An operation has ended for its client, which was answered through `node`.
    pub fn ended(&mut self, invocation: Invocation, outcome: &ClientEnd<'_>, node: Option<NodeId>) {
        let Invocation { floor, era, open } = invocation;
        if era != self.era {
            return;
        }
        match *outcome {
            ClientEnd::Wrote { entry, .. } => self.wrote(floor, entry, node),
            ClientEnd::Read { index, .. } => self.read(floor, index, node),
            ClientEnd::NoEffect | ClientEnd::Unknown => {}
        }
        let event = || match *outcome {
            ClientEnd::Wrote { reply, .. } | ClientEnd::Read { reply, .. } => HistoryEvent::of_reply(reply, None, None),
            ClientEnd::NoEffect => HistoryEvent::Fail { why: String::new() },
            ClientEnd::Unknown => HistoryEvent::Info { why: String::new() },
        };
        let judged = open.zip(self.window.as_mut()).and_then(|(open, window)| window.ended(open, &event()));
        if let Some(judged) = judged {
            self.note(SafetyRule::Linearizability, node, judged);
        }
    }

    /// A client's write is applied, says `node`; when it was invoked, clients had been told of `floor`.
    pub fn wrote(&mut self, floor: Index, entry: LogPosition, node: Option<NodeId>) {
        self.returned = self.returned.max(entry.index);
        self.promised.insert(entry.index, entry.term);
        let is_full = self.promised.len() > FACTS_MAX;
        self.promised.pop_first_if(|_, _| is_full);
        self.note(SafetyRule::Linearizability, node, linearizable::writes_after("a write", floor, entry.index));
    }

    /// A client's read is answered by the state after `index`, through `node`.
    pub fn read(&mut self, floor: Index, index: Index, node: Option<NodeId>) {
        self.returned = self.returned.max(index);
        let who = fmt::from_fn(|f| match node {
            Some(node) => write!(f, "a read through {node}"),
            None => f.write_str("a read"),
        });
        self.note(SafetyRule::Linearizability, node, linearizable::reads_after(who, floor, index));
    }

    /// The board, as far as reports reach.
    #[must_use]
    pub fn view(&self, silence: Silence) -> SafetyView {
        let Silence { missing, covered, members } = silence;
        let is_recent = |at_us: &u64| self.now_us.saturating_sub(*at_us) < MISSED_TOLD_US;
        let untold = self.missed_at_us.filter(is_recent).map(|_| format!("{} events were missed", self.missed));
        let is_polled = self.nodes.is_empty() && !self.positions.is_empty();
        let view = |rule: SafetyRule| {
            let Line { checks, violated } = self.lines.get(&rule).cloned().unwrap_or_default();
            let verdict = match (violated, &missing) {
                (Some(violated), _) => violated,
                (None, Some(why)) if rule.needs_reports() => SafetyVerdict::Unknown { why: why.clone() },
                (None, None) if rule == SafetyRule::ElectionSafety && untold.is_some() => {
                    SafetyVerdict::Unknown { why: untold.clone().unwrap_or_default() }
                }
                (None, _)
                    if checks == 0
                        && is_polled
                        && !matches!(rule, SafetyRule::ElectionSafety | SafetyRule::Monotonic) =>
                {
                    SafetyVerdict::Unknown { why: "these members do not report enough data to check this".to_owned() }
                }
                (None, _) if checks == 0 => SafetyVerdict::Unknown { why: nothing_yet(rule).to_owned() },
                (None, _) => SafetyVerdict::Ok,
            };
            RuleView { rule, verdict, checks }
        };
        let rules = SafetyRule::ALL.map(view).into();
        SafetyView { rules, missing: missing.or(untold), covered, members, missed: self.missed }
    }
}

const fn nothing_yet(rule: SafetyRule) -> &'static str {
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
        | SafetyRule::OwnChecks => "nothing to compare yet",
    }
}

fn stopped(node: NodeId, why: &str) -> CheckResult {
    broken(Property::Evidence, || format!("{node} halted: {why}"))
}

fn states_differ(one: NodeId, other: NodeId, after: Index) -> CheckResult {
    broken(Property::StateMachineSafety, || {
        format!("after entry {after}, {one} and {other} have different states (§5.4.3)")
    })
}

/// `ok`, `VIOLATED: n1 and n3 both lead term 4`, `unknown: no reports from n5 for 12s`.
impl fmt::Display for SafetyVerdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ok => f.write_str("ok"),
            Self::Violated { evidence, .. } => write!(f, "VIOLATED: {evidence}"),
            Self::Unknown { why } => write!(f, "unknown: {why}"),
        }
    }
}
