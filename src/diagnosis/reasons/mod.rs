//! Explains why writes are blocked, a node lags or an entry is uncommitted, and suggests a remedy.
//!
//! An operation is suggested only if the cluster supports it.

mod causes;
pub(super) mod elections;
pub(super) mod entries;
mod handovers;
pub(super) mod integrity;
mod leaderless;
pub(super) mod links;
mod lost_majority;
mod meeting;
pub(super) mod next_step;
mod observations;
pub(super) mod procedures;
pub(super) mod reason;
mod refusals;
mod succession;
pub(super) mod watch_time;

use self::entries::apply_lag;
use self::integrity::endpoints_disagree;
use self::reason::{NodeProblem, Reason, VoterSet};
use super::evidence::{Evidence, tolerated_failures, unreachable_problem};
use super::finding::Subject;
use super::maintenance::is_nearly_full;
use super::verdict::Verdict;
use crate::model::topology::Presence;
use crate::model::{ActiveFault, AlarmKind, Cause, Feature, Hosting, NodeView, Operation, RunState, Target, Topic};
use crate::raft::{Index, NodeId, Role};
use crate::util::time::ClusterDuration;

/// Whether one of `problems` already accounts for a broken link. A disk, or another link, does not.
fn is_accounted_for(problems: &[(NodeId, NodeProblem)], link: &Subject) -> bool {
    let ends = link.members();
    problems.iter().any(|(node, problem)| match problem {
        NodeProblem::Disk { .. } => false,
        NodeProblem::Broken { from, to } | NodeProblem::Blocked { from, to } => {
            ends.contains(from) && ends.contains(to)
        }
        _ => ends.contains(node),
    })
}

impl Evidence<'_> {
    /// Returns why writes wait, or else that they work.
    pub(super) fn reason(&self) -> &Reason {
        self.reason.get_or_init(|| self.explain_writes())
    }

    /// Returns why writes wait, unless they work.
    pub(super) fn obstacle(&self) -> Option<&Reason> {
        (!self.verdict().is_healthy()).then(|| self.reason())
    }

    fn explain_writes(&self) -> Reason {
        let nodes = &self.view.nodes;
        let are_all_sealed = !nodes.is_empty() && nodes.iter().all(|node| node.run_state == RunState::Sealed);
        match self.verdict() {
            verdict @ (Verdict::Idle | Verdict::Ok { .. }) => self.explain_healthy(verdict),
            Verdict::Unknown { .. } if are_all_sealed => {
                Reason::NodeBehind { problems: nodes.iter().map(|node| (node.id, NodeProblem::Sealed)).collect() }
            }
            Verdict::Unknown { .. } if self.is_known() || self.view.engine.is_traced() => Reason::NotMeasured,
            Verdict::Unknown { .. } => self.explain_view_lost(),
            Verdict::Slow { .. } | Verdict::Stalled { .. } => self.explain_writes_wait(),
        }
    }

    /// Answers a topic of `why`. Returns `None` if the reason for the state of writes is the answer.
    pub(super) fn reason_about(&self, topic: Topic) -> Option<Reason> {
        match topic {
            Topic::Writes | Topic::Node(Target::All) => None,
            Topic::Node(Target::Leader) => self.two_leaders().or_else(|| self.explain_node(self.leader()?.id)),
            Topic::Node(Target::Node(node)) => self.explain_node(node),
            Topic::Link { from, to } => self.explain_link(from, to),
            Topic::Entry(index) => self.explain_not_committed(index),
            Topic::Reads => self.explain_reads_wait(),
            Topic::Refusals => self.explain_refused(),
            Topic::Elections => self.explain_leaders_change(),
            Topic::Failures => self.explain_fault_tolerance(),
            Topic::Outage => Some(self.explain_interrupted()),
        }
    }

    /// Returns the operation that removes the reason for the state of writes. A stall is unlikely to
    /// end by itself, so for one, any other remedy that applies is better than none.
    pub(super) fn remedy_for_writes(&self) -> Option<Operation> {
        let is_stalled = matches!(self.verdict(), Verdict::Stalled { .. });
        self.remedy(self.reason()).or_else(|| if is_stalled { self.any_remedy() } else { None })
    }

    fn explain_view_lost(&self) -> Reason {
        if let Some(lockout) = &self.view.session.lockout {
            return Reason::NoReports { cause: Some(lockout.message.to_string()) };
        }
        if let Some((_, cause)) = super::route_failure(self.view) {
            return Reason::NoReports { cause: Some(cause.to_owned()) };
        }
        let reason = |node: &NodeView| match &node.run_state {
            RunState::Unreachable { reason, .. } => Some(reason.clone()),
            _ => None,
        };
        let mut all = self.view.nodes.iter().map(reason);
        let first = all.next().flatten();
        Reason::NoReports {
            cause: first.filter(|first| all.all(|reason| reason.as_ref() == Some(first))).map(String::from),
        }
    }

    /// Builds the diagnosis for a cluster that accepts writes, listing any unhealthy nodes.
    fn explain_healthy(&self, verdict: Verdict) -> Reason {
        let problems = self.all_problems();
        if problems.is_empty() && endpoints_disagree(self.view) {
            return Reason::EndpointsDisagree { verdict };
        }
        Reason::Healthy { verdict, problems }
    }

    /// Returns all problems of individual nodes and links.
    pub(crate) fn all_problems(&self) -> Vec<(NodeId, NodeProblem)> {
        let mut problems = self.raft_problems();
        self.add_causes(&mut problems);
        problems
    }

    /// Returns the problems that show in the state of Raft, without those that an engine reports.
    pub(crate) fn raft_problems(&self) -> Vec<(NodeId, NodeProblem)> {
        let view = self.view;
        let unable = |leader: &NodeView| {
            let problem = |node| {
                self.replication_problem(leader, node, None).or_else(|| self.blocked_disk_problem(view.node(node)?))
            };
            // Include learners in a polled cluster, because nothing else reports their problems.
            let counts = |node: &&NodeView| !node.is_learner || leader.vitals.polling.is_some();
            let nodes = view.nodes.iter().filter(counts).map(|node| node.id);
            nodes
                .filter(|node| !self.can_acknowledge(leader, *node))
                .filter_map(|node| Some((node, problem(node)?)))
                .collect()
        };
        let mut problems: Vec<_> = match self.leader() {
            Some(leader) => unable(leader),
            None if view.lacks(Feature::Probes) && self.commit_source().is_some() => {
                view.nodes.iter().filter_map(|node| Some((node.id, self.presence_problem(node)?))).collect()
            }
            None => Vec::new(),
        };
        let mut broken = self.broken_links(None);
        broken.retain(|(node, link)| !is_accounted_for(&problems, &link.subject(*node)));
        problems.extend(broken);
        problems.retain(|(node, _)| !self.is_in_other_cluster(*node));
        problems.extend(view.nodes.iter().flat_map(|node| self.symptoms(node)));
        problems
    }

    /// Returns the problems that do not necessarily prevent a node from acknowledging entries.
    fn symptoms(&self, node: &NodeView) -> Vec<(NodeId, NodeProblem)> {
        let slow = self.disk_problem(node).filter(|problem| matches!(problem, NodeProblem::SlowSync { .. }));
        let not_serving = (self.fails_reads(node) && self.leader().is_some()).then_some(NodeProblem::NotServing);
        let diverged = self.has_diverged(node.id).then_some(NodeProblem::Diverged);
        let stray = self.is_in_other_cluster(node.id).then_some(NodeProblem::OtherCluster);
        let problems = [diverged, stray, slow, not_serving, self.restarts(node.id), self.lateness(node.id)];
        problems.into_iter().flatten().map(|problem| (node.id, problem)).collect()
    }

    /// Diagnoses one node. Returns `None` if the cluster-wide diagnosis applies instead.
    fn explain_node(&self, node: NodeId) -> Option<Reason> {
        let Some(member) = self.view.node(node) else { return Some(Reason::NoSuchNode { node }) };
        let mut problems = self.all_problems();
        problems.retain(|(id, _)| *id == node);
        if problems.iter().any(|(_, problem)| matches!(problem, NodeProblem::Reported(_))) {
            return Some(Reason::NodeBehind { problems });
        }
        let problem = match self.leader() {
            _ if self.is_in_other_cluster(node) => return Some(Reason::NodeBehind { problems: self.symptoms(member) }),
            Some(leader) if leader.id == node => {
                let problems = self.symptoms(member);
                let reason =
                    if problems.is_empty() { Reason::UpToDate { node } } else { Reason::NodeBehind { problems } };
                return self.verdict().is_healthy().then_some(reason);
            }
            Some(leader) => {
                if let Some(reason) = self.explain_deposed(member, leader) {
                    return Some(reason);
                }
                self.replication_problem(leader, node, None)
            }
            None if self.commit_source().is_some()
                && self.presence(member) == Presence::Up
                && !self.is_reporting(member) =>
            {
                None
            }
            None => Some(self.presence_problem(member).or_else(|| self.exclusion_problem(node))?),
        };
        if let (None, RunState::Unreachable { reason: cause, .. }) = (&problem, &member.run_state) {
            return Some(Reason::UnreachableFromConsole { node, cause: Some(cause.to_string()) });
        }
        let problem = problem.or_else(|| apply_lag(member));
        let mut problems = problem.map_or_else(|| self.broken_links(Some(node)), |problem| vec![(node, problem)]);
        problems.extend(self.symptoms(member));
        Some(if problems.is_empty() { Reason::UpToDate { node } } else { Reason::NodeBehind { problems } })
    }

    pub(super) fn members_with_alarm(&self, kind: &AlarmKind) -> Vec<NodeId> {
        self.view.nodes.iter().map(|node| node.id).filter(|node| self.view.has_alarm(*node, kind)).collect()
    }

    /// Says which members lack memory, if any does. The leader does not know what its followers lack.
    fn describe_lack_of_room(&self) -> Option<String> {
        let without_memory = self.members_with_alarm(&AlarmKind::FullMemory);
        if without_memory.is_empty() {
            return None;
        }
        let without_disk = self.members_with_alarm(&AlarmKind::FullDisk);
        let mut text = format!("out of memory on {}", crate::raft::format_node_ids(&without_memory));
        if !without_disk.is_empty() {
            text = format!("{text}, and of disk space on {}", crate::raft::format_node_ids(&without_disk));
        }
        Some(format!("{text}: commands that add data are refused"))
    }

    fn explain_writes_wait(&self) -> Reason {
        let view = self.view;
        if view.stopped {
            return Reason::ClockStopped;
        }
        let blocking = view.alarms.iter().filter(|alarm| alarm.kind.stops_writes());
        if let Some(alarm) = blocking.min_by_key(|alarm| alarm.kind != AlarmKind::Corrupt) {
            // For `NoSpace`, name the member with the fullest database. The member that raised the
            // alarm may have been defragmented since then.
            let databases = self.reporting().filter_map(|node| Some((node.id, node.vitals.database?)));
            let fullest = databases.max_by_key(|(_, database)| (is_nearly_full(database), database.bytes));
            let (node, database) =
                fullest.filter(|_| alarm.kind == AlarmKind::NoSpace && view.has(Feature::Database)).unzip();
            let lacks = if alarm.kind == AlarmKind::NoSpace { self.describe_lack_of_room() } else { None };
            let text = lacks.unwrap_or_else(|| alarm.text.clone());
            return Reason::BlockedByAlarm {
                node: node.unwrap_or(alarm.about),
                kind: alarm.kind.clone(),
                text,
                database,
            };
        }
        let absent = if self.is_known_stopped() { Some(self.inactive_voters()) } else { self.absent_majority() };
        let mut disabled = self.reported_problems(Cause::can_disable);
        disabled.extend(self.excluded_voters());
        if absent.is_some() && !view.knows_voters() {
            if !disabled.is_empty() {
                return Reason::NoViableCandidate { problems: disabled };
            }
            return Reason::NoKnownPeers { nodes: self.reporting().map(|node| node.id).collect() };
        }
        if let Some(problems) = absent {
            let is_gone = |voter: NodeId| problems.iter().any(|(gone, _)| *gone == voter);
            let voters = view.members.weakest(|voter| !is_gone(voter));
            let problems: Vec<_> = problems.iter().filter(|(gone, _)| voters.contains(gone)).cloned().collect();
            let total = voters.len();
            let voter_set = self.voter_set(voters);
            return Reason::TooFewRunning {
                voter_set,
                running: total - problems.len(),
                total,
                needed: total / 2 + 1,
                problems,
            };
        }
        let is_intact = |voter| {
            view.node(voter).is_some_and(|node| self.is_reporting(node))
                && disabled.iter().all(|(node, _)| *node != voter)
        };
        if self.commit_source().is_none() && !disabled.is_empty() && !view.members.is_majority(is_intact) {
            return Reason::NoViableCandidate { problems: disabled };
        }
        if let Some(leader) = self.leader()
            && self.could_commit()
            && let Some(status) = leader.status()
            && (self.stalled_leader().is_some() || (self.uncommitted_for().is_none() && apply_lag(leader).is_some()))
        {
            let entries = status.commit.0.saturating_sub(status.applied.0);
            return Reason::NodeBehind { problems: vec![(leader.id, NodeProblem::Applying { entries })] };
        }
        if let Some(reason) = self.explain_lost_majority() {
            return reason;
        }
        match self.leader() {
            Some(leader)
                if (self.fails_reads(leader) || self.leader_fails_requests() || self.lacks_disk_quorum())
                    && self.uncommitted_for().is_none()
                    && self.could_commit() =>
            {
                Reason::NodeBehind { problems: self.all_problems() }
            }
            Some(leader) => self.explain_leader_waits(leader, leader.commit.map_or(Index::ZERO, Index::next)),
            None if !self.could_commit() => self.explain_partition(view.quorum()),
            None => match self.commit_source() {
                Some(follower) if self.since_leader().is_some_and(|since| since <= self.max_election_timeout) => {
                    Reason::LeaderNotReporting { leader: follower.leader }
                }
                _ => self.explain_no_leader(view.quorum()),
            },
        }
    }

    /// Returns the voters that are known to be inactive.
    fn inactive_voters(&self) -> Vec<(NodeId, NodeProblem)> {
        let gone = |voter: NodeId| {
            let node = self.view.node(voter).filter(|node| self.presence(node).is_gone())?;
            Some((voter, self.presence_problem(node)?))
        };
        let voters = self.view.nodes.iter().map(|node| node.id).filter(|node| self.view.members.is_voter(*node));
        voters.filter_map(gone).collect()
    }

    /// Identifies `voters` as the old or the new voter set of a joint configuration.
    fn voter_set(&self, voters: &[NodeId]) -> VoterSet {
        match &self.view.members {
            members if !members.is_joint() => VoterSet::All,
            members if members.outgoing() == voters => VoterSet::Old,
            _ => VoterSet::New,
        }
    }

    fn explain_partition(&self, needed: usize) -> Reason {
        let faults: Vec<_> = self.view.faults.iter().map(|fault| fault.text.clone()).collect();
        let groups =
            Some(self.connected_groups()).filter(|groups| faults.is_empty() && groups.len() > 1).unwrap_or_default();
        Reason::Partitioned { needed, faults, groups, problems: self.inactive_voters() }
    }

    pub(crate) fn presence_problem(&self, node: &NodeView) -> Option<NodeProblem> {
        match self.presence(node) {
            Presence::Down if self.has_not_joined(node) => {
                self.disabling_cause(node.id).or(Some(NodeProblem::NotJoined))
            }
            Presence::Down => Some(NodeProblem::Down),
            Presence::Halted => Some(NodeProblem::Halted),
            Presence::Sealed => Some(NodeProblem::Sealed),
            Presence::Paused => Some(NodeProblem::Paused),
            Presence::Starting => Some(NodeProblem::Starting),
            Presence::NoData if self.is_state_unknown(node) => Some(NodeProblem::Unknown),
            Presence::NoData => Some(unreachable_problem(node, None).unwrap_or(NodeProblem::NoData)),
            Presence::Up | Presence::Silent { .. } => None,
        }
    }

    /// Returns the operation that fixes the diagnosed problem, if there is one.
    pub(crate) fn remedy(&self, reason: &Reason) -> Option<Operation> {
        match reason {
            Reason::ClockStopped => Some(Operation::Resume),
            Reason::Partitioned { faults, .. } if !faults.is_empty() => Some(Operation::Heal),
            // The outage is in the past and needs no remedy.
            Reason::Interrupted { .. } => None,
            _ => self.first_remedy(reason.problems()),
        }
    }

    /// Returns the remedy for the first of `problems` that has one. Halted nodes are considered
    /// last, because they may halt again after a restart.
    fn first_remedy(&self, problems: &[(NodeId, NodeProblem)]) -> Option<Operation> {
        let (halted, others): (Vec<_>, Vec<_>) =
            problems.iter().partition(|(_, problem)| *problem == NodeProblem::Halted);
        let remedy = others.into_iter().chain(halted).find_map(|(node, problem)| self.remedy_of(*node, problem))?;
        // Suggest restarting all nodes if so many have stopped that one restart cannot restore a
        // majority.
        let stopped =
            problems.iter().filter(|(_, problem)| matches!(problem, NodeProblem::Down | NodeProblem::Halted)).count();
        let is_too_few = matches!(remedy, Operation::Restart(_)) && stopped > self.view.quorum();
        Some(if is_too_few { Operation::Restart(Target::All) } else { remedy })
    }

    /// Returns a fallback remedy: heal the injected faults, or else bring back a stopped node.
    fn any_remedy(&self) -> Option<Operation> {
        let has_faults = !self.view.faults.is_empty();
        if has_faults { Some(Operation::Heal) } else { self.first_remedy(&self.inactive_voters()) }
    }

    pub(crate) fn remedy_of(&self, node: NodeId, problem: &NodeProblem) -> Option<Operation> {
        // The console cannot start or resume processes on other machines, or those of a trace.
        let is_own = self.view.session.hosting != Hosting::Attached && !self.view.engine.is_traced();
        let slows = |fault: &ActiveFault| fault.disk_delay.is_some() && fault.nodes.contains(&node);
        let is_full = |fault: &ActiveFault| fault.disk_full && fault.nodes.contains(&node);
        match problem {
            NodeProblem::Halted if self.view.faults.iter().any(is_full) => Some(Operation::Heal),
            NodeProblem::Down | NodeProblem::Halted if self.view.node(node).is_some_and(NodeView::is_waiting) => {
                Some(Operation::Restart(Target::Node(node)))
            }
            NodeProblem::Down | NodeProblem::Halted => is_own.then_some(Operation::Restart(Target::Node(node))),
            NodeProblem::Paused => is_own.then_some(Operation::Unpause(Target::Node(node))),
            NodeProblem::Cut { .. } | NodeProblem::Link { .. } => Some(Operation::Heal),
            NodeProblem::Disk { .. } => self.view.faults.iter().any(slows).then_some(Operation::Heal),
            NodeProblem::Starting
            | NodeProblem::Sealed
            | NodeProblem::NotJoined
            | NodeProblem::Unknown
            | NodeProblem::Lost
            | NodeProblem::Reported(_)
            | NodeProblem::NoData
            | NodeProblem::Silent { .. }
            | NodeProblem::Broken { .. }
            | NodeProblem::Blocked { .. }
            | NodeProblem::Isolated { .. }
            | NodeProblem::Unreachable { .. }
            | NodeProblem::Excluded { .. }
            | NodeProblem::Leaderless
            | NodeProblem::Diverged
            | NodeProblem::OtherCluster
            | NodeProblem::NotServing
            | NodeProblem::DiskStuck { .. }
            | NodeProblem::SlowSync { .. }
            | NodeProblem::Restarts { .. }
            | NodeProblem::Late { .. }
            | NodeProblem::Quarantined
            | NodeProblem::Snapshot { .. }
            | NodeProblem::Probing { .. }
            | NodeProblem::WindowFull { .. }
            | NodeProblem::Applying { .. }
            | NodeProblem::Behind { .. } => None,
        }
    }

    /// Detects stale leaders that coexist with the leader of the newest term.
    fn two_leaders(&self) -> Option<Reason> {
        let leader = self.leader()?;
        let stale = |node: &NodeView| {
            let is_stale = node.id != leader.id && node.role == Some(Role::Leader) && self.is_reporting(node);
            let since = node.vitals.since_leader.unwrap_or_default();
            let has_deadline = self.view.rules != Some(crate::model::ElectionRules::Paper);
            let left =
                if has_deadline { self.max_election_timeout.saturating_sub(since) } else { ClusterDuration::ZERO };
            is_stale.then_some((node.id, node.term?, left))
        };
        let stale: Vec<_> = self.view.nodes.iter().filter_map(stale).collect();
        let term = leader.term?;
        (!stale.is_empty()).then_some(Reason::TwoLeaders { leader: leader.id, term, stale })
    }

    /// Diagnoses reads. Returns `None` if the diagnosis for writes applies instead.
    fn explain_reads_wait(&self) -> Option<Reason> {
        let leader = self.leader()?;
        if !self.could_commit()
            || self.stalled_leader().is_some()
            || self.since_leader().is_some_and(|since| since > self.max_election_timeout)
        {
            return None;
        }
        let term = leader.term?;
        if leader.term_at(leader.commit?).is_some_and(|committed| committed < term) {
            return Some(Reason::ReadsNeedCommit { leader: leader.id, term });
        }
        let problem =
            |node: &NodeView| self.fails_reads(node).then_some(NodeProblem::NotServing).or_else(|| apply_lag(node));
        let problems: Vec<_> = self.view.nodes.iter().filter_map(|node| Some((node.id, problem(node)?))).collect();
        if !problems.is_empty() {
            return Some(Reason::NodeBehind { problems });
        }
        if leader.status().is_none() && leader.vitals.read_probe.is_none() {
            return None;
        }
        let waiting = self.view.nodes.iter().filter_map(|node| Some(node.status()?.pending_reads)).sum();
        Some(Reason::ReadsOk { waiting })
    }

    /// Explains why the leader refuses or delays commands. Returns `None` without a working leader.
    fn explain_refused(&self) -> Option<Reason> {
        if self.stalled_leader().is_some() || self.view.alarms.iter().any(|alarm| alarm.kind.stops_writes()) {
            return None;
        }
        let leader = self.leader().filter(|_| self.could_commit())?;
        let recent = &leader.native.as_ref()?.metrics.recent;
        let status = leader.status()?;
        if let Some(to) = recent.transfer {
            return Some(Reason::TransferInProgress { leader: leader.id, to });
        }
        if recent.is_busy {
            let problem_of = |voter: &NodeId| Some((*voter, self.replication_problem(leader, *voter, None)?));
            let mut problems: Vec<_> = self.view.members.voters().iter().filter_map(problem_of).collect();
            problems.extend(apply_lag(leader).map(|problem| (leader.id, problem)));
            return Some(Reason::Busy { leader: leader.id, bytes: status.uncommitted_bytes, problems });
        }
        let members = &status.configuration;
        if members.is_joint() || members.index() > status.commit {
            return Some(Reason::MembershipChanging { index: members.index() });
        }
        Some(Reason::CommandsAccepted)
    }

    /// Reports which node failures would stop writes. Returns `None` if writes are already
    /// unhealthy, or if that is unknown.
    fn explain_fault_tolerance(&self) -> Option<Reason> {
        let leader = self.leader().filter(|_| self.verdict().is_healthy() && self.view.knows_voters())?;
        let spare = tolerated_failures(self.view)?;
        let quorum = self.quorum_under(leader);
        let is_critical = |node: &NodeId| self.can_acknowledge(leader, *node) && !quorum.survives(&[*node]);
        let voters = self.view.nodes.iter().map(|node| node.id).filter(|node| self.view.members.is_voter(*node));
        let critical = if spare == 0 { voters.filter(is_critical).collect() } else { Vec::new() };
        Some(Reason::FaultTolerance { spare, critical })
    }
}
