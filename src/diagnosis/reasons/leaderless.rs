//! Explains why there is no leader although enough nodes are running and connected.
//!
//! The first check is whether any node can win an election, given its log, disk and links. If one
//! can, the election is either still in progress or delayed by slow messages or disks. Reported
//! votes and refusals always come from the nodes and are never inferred.

use super::reason::{NodeProblem, Reason};
use crate::diagnosis::evidence::Evidence;
use crate::diagnosis::paper_rules;
use crate::model::Feature;
use crate::model::history::RECENT_TERMS;
use crate::model::timing::LEADERLESS_STALL;
use crate::model::{ConnectFailure, LedTerm, NodeView, RecentActivity};
use crate::raft::event::{StepDownReason, VoteRefusal};
use crate::raft::{LogPosition, NodeId, Role, Term};

/// The number of failed elections that indicates a persistent problem.
const MANY_ELECTIONS: u32 = 3;

/// A leader counts toward `Reason::LeadersStepDown` only if it was elected less than this many
/// election timeouts ago.
const CONSECUTIVE_WINDOW_TIMEOUTS: u64 = 20;

/// An obstacle to ignore when checking whether a node could win an election.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Ignore {
    Nothing,
    Disks,
    Logs,
}

impl Evidence<'_> {
    pub(super) fn explain_no_leader(&self, needed: usize) -> Reason {
        if self.view.knows_voters() && self.winner(Ignore::Nothing).is_none() {
            return self.explain_no_viable_candidate();
        }
        let elections = self.failed_elections();
        if let Some(reason) = self.explain_leaders_step_down() {
            return reason;
        }
        let problems = self.faulty_links();
        if !problems.is_empty() && (elections >= MANY_ELECTIONS || self.is_overdue()) {
            return Reason::VotesLate { problems };
        }
        let past = &self.view.history;
        if let Some(reason) = past.leaders.last().and_then(|led| paper_rules::disruption(past, led.term)) {
            return reason;
        }
        if elections >= MANY_ELECTIONS {
            return Reason::SplitVotes { elections };
        }
        let campaigns = |role: Role| {
            let nodes = self.view.nodes.iter().filter(move |node| node.role == Some(role) && self.is_reporting(node));
            nodes.max_by_key(|node| votes(node))
        };
        let candidate = campaigns(Role::Candidate).or_else(|| campaigns(Role::PreCandidate));
        // Only some engines report the votes that a candidate has.
        if let Some(candidate) = candidate.filter(|candidate| candidate.status().is_some()) {
            return self.explain_not_elected(candidate, needed);
        }
        let not_reporting = |voter: &&NodeId| self.view.node(**voter).is_some_and(|node| !self.is_reporting(node));
        let not_reporting: Vec<_> = self.view.members.voters().iter().filter(not_reporting).copied().collect();
        if self.is_overdue() {
            let mut problems = self.broken_links(None);
            if !problems.is_empty() {
                problems.splice(
                    ..0,
                    not_reporting.iter().filter_map(|id| Some((*id, self.presence_problem(self.view.node(*id)?)?))),
                );
                return Reason::NoViableCandidate { problems };
            }
            // A minority that is down does not explain why the others have no leader.
            let are_down = not_reporting
                .iter()
                .filter_map(|id| self.view.node(*id))
                .all(|node| node.failure() == Some(ConnectFailure::Refused) && !self.is_state_unknown(node));
            let has_majority = are_down && self.view.members.is_majority(|voter| !not_reporting.contains(&voter));
            if self.view.lacks(Feature::Events) && (not_reporting.is_empty() || has_majority) {
                return Reason::NoLeaderUnexplained;
            }
        }
        Reason::NoLeader { not_reporting }
    }

    /// Counts the elections since the cluster last had a leader. A node that has been without one
    /// for much longer was cut off, so its campaigns say nothing about the others.
    fn failed_elections(&self) -> u32 {
        let limit = self.since_leader().map(|since| since + self.max_election_timeout);
        let involved = self.recent().filter(|(node, _)| node.vitals.since_leader <= limit);
        involved.map(|(_, recent)| recent.campaigns).max().unwrap_or(0)
    }

    /// Whether the cluster has had no leader for more than two election timeouts.
    pub(super) fn is_overdue(&self) -> bool {
        self.since_leader().is_some_and(|since| since > self.timeouts(LEADERLESS_STALL))
    }

    fn recent(&self) -> impl Iterator<Item = (&NodeView, &RecentActivity)> {
        self.view
            .nodes
            .iter()
            .filter(|node| self.is_reporting(node))
            .filter_map(|node| Some((node, &node.native.as_ref()?.metrics.recent)))
    }

    /// Describes a candidate's election progress and the refusals it has received.
    fn explain_not_elected(&self, candidate: &NodeView, needed: usize) -> Reason {
        let pre_vote = candidate.role == Some(Role::PreCandidate);
        let status = candidate.status();
        let refusals = status.map_or(&[][..], |status| &status.refusals);
        let clause = |voter: NodeId| {
            let refused = self.recent().find(|(node, _)| node.id == voter)?.1.refused.iter();
            Some((voter, refused.into_iter().find(|refusal| refusal.candidate == candidate.id)?.reason))
        };
        let by: Vec<_> = refusals.iter().filter_map(|voter| clause(*voter)).collect();
        if !by.is_empty() && !self.view.members.is_majority(|voter| !refusals.contains(&voter)) {
            return Reason::VotesRefused { candidate: candidate.id, pre_vote, by };
        }
        let has_answered = |voter: NodeId| {
            voter == candidate.id
                || status.is_some_and(|state| state.votes.contains(&voter) || state.refusals.contains(&voter))
        };
        let silent = self.view.members.voters().iter().copied().filter(|voter| !has_answered(*voter)).collect();
        Reason::Electing { candidate: candidate.id, pre_vote, votes: votes(candidate), needed, silent }
    }

    fn last_of(&self, node: NodeId) -> LogPosition {
        self.view.node(node).and_then(|node| node.last).unwrap_or(LogPosition::ZERO)
    }

    /// Why a voter cannot take part in an election.
    fn voting_problem(&self, node: NodeId, ignore: Ignore) -> Option<NodeProblem> {
        let member = self.view.node(node)?;
        self.presence_problem(member)
            .filter(|problem| {
                !matches!(
                    problem,
                    NodeProblem::NoData | NodeProblem::Unknown | NodeProblem::Lost | NodeProblem::Unreachable { .. }
                )
            })
            .or_else(|| self.exclusion_problem(node))
            .or_else(|| self.blocked_disk_problem(member).filter(|_| ignore != Ignore::Disks))
    }

    /// Why a node may not stand for election.
    fn candidacy_problem(&self, node: NodeId, ignore: Ignore) -> Option<NodeProblem> {
        let member = self.view.node(node)?;
        let receives = member.status().and_then(|status| status.receiving).map(NodeProblem::snapshot);
        self.voting_problem(node, ignore)
            .or_else(|| member.is_quarantined().then_some(NodeProblem::Quarantined))
            .or(receives)
    }

    /// Whether a voter would vote for this candidate.
    fn would_vote(&self, voter: NodeId, candidate: NodeId, ignore: Ignore) -> bool {
        if voter == candidate {
            return true;
        }
        let refused = |reason: VoteRefusal| {
            let mut refusals =
                self.recent().filter(|(node, _)| node.id == voter).flat_map(|(_, recent)| &recent.refused);
            refusals.any(|refusal| refusal.candidate == candidate && refusal.reason == reason)
        };
        let is_newer = || self.last_of(voter) > self.last_of(candidate) || refused(VoteRefusal::Quarantined);
        self.voting_problem(voter, ignore).is_none()
            && self.are_connected(voter, candidate)
            && (ignore == Ignore::Logs || !is_newer())
    }

    /// Whether `candidate` could win an election, disregarding the obstacle named by `ignore`.
    fn wins(&self, candidate: NodeId, ignore: Ignore) -> bool {
        self.view.members.is_voter(candidate)
            && self.candidacy_problem(candidate, ignore).is_none()
            && self.view.members.is_majority(|voter| self.would_vote(voter, candidate, ignore))
    }

    /// Whether a node could win an election now.
    pub(crate) fn can_win(&self, candidate: NodeId) -> bool {
        self.wins(candidate, Ignore::Nothing)
    }

    /// Returns any node that could win an election.
    fn winner(&self, ignore: Ignore) -> Option<NodeId> {
        self.view.nodes.iter().map(|node| node.id).find(|node| self.wins(*node, ignore))
    }

    fn voters(&self) -> impl Iterator<Item = NodeId> {
        self.view.nodes.iter().map(|node| node.id).filter(|node| self.view.members.is_voter(*node))
    }

    fn explain_no_viable_candidate(&self) -> Reason {
        if self.winner(Ignore::Disks).is_some() {
            return Reason::VotesWaitForDisk { problems: self.slow_disks() };
        }
        if self.winner(Ignore::Logs).is_some()
            && let Some(newest) = self
                .voters()
                .filter(|node| self.voting_problem(*node, Ignore::Nothing).is_none())
                .max_by_key(|node| self.last_of(*node))
        {
            let last = self.last_of(newest);
            let lagging: Vec<_> = self
                .voters()
                .filter(|node| self.candidacy_problem(*node, Ignore::Nothing).is_none() && self.last_of(*node) < last)
                .collect();
            if !lagging.is_empty() {
                let problems = self.leadership_obstacles(newest).into_iter().chain(self.inactive_voters()).collect();
                return Reason::NewestLogCannotLead { newest, last: last.index, lagging, problems };
            }
        }
        let barred = |node: NodeId| Some((node, self.candidacy_problem(node, Ignore::Nothing)?));
        let problems: Vec<_> = self.voters().filter_map(barred).chain(self.cut_links()).collect();
        Reason::NoViableCandidate { problems }
    }

    /// Returns the problems that keep the node with the newest log from becoming leader.
    fn leadership_obstacles(&self, newest: NodeId) -> Vec<(NodeId, NodeProblem)> {
        if let Some(problem) = self.candidacy_problem(newest, Ignore::Nothing) {
            return vec![(newest, problem)];
        }
        self.cut_links()
            .into_iter()
            .filter(
                |(_, problem)| matches!(problem, NodeProblem::Cut { from, to, .. } if *from == newest || *to == newest),
            )
            .collect()
    }

    /// Returns the completely cut links between running voters.
    pub(super) fn cut_links(&self) -> Vec<(NodeId, NodeProblem)> {
        let pairs = self.running_pairs().filter(|(from, to)| self.view.is_cut_by_rule(*from, *to));
        pairs.map(|(from, to)| (to, self.cut_problem(from, to))).collect()
    }

    /// Returns the links between running voters that lose or delay messages.
    fn faulty_links(&self) -> Vec<(NodeId, NodeProblem)> {
        let injected = self.running_pairs().filter_map(|(from, to)| Some((to, self.link_fault_problem(from, to)?)));
        injected.chain(self.voters().filter_map(|voter| Some((voter, self.lateness(voter)?)))).collect()
    }

    fn running_pairs(&self) -> impl Iterator<Item = (NodeId, NodeId)> {
        let gone = self.inactive_voters();
        let running: Vec<_> = self.voters().filter(|voter| !gone.iter().any(|(gone, _)| gone == voter)).collect();
        let others = running.clone();
        running
            .into_iter()
            .flat_map(move |from| others.clone().into_iter().map(move |to| (from, to)))
            .filter(|(from, to)| from != to)
    }

    /// Returns the recent terms that ended with a lost quorum or a stalled disk, newest first.
    pub(super) fn lost_terms(&self) -> Vec<(Term, NodeId, StepDownReason)> {
        let newest = self.view.nodes.iter().filter_map(|node| node.term).max().unwrap_or_default();
        let lost = |led: &LedTerm| {
            let reason = led
                .ended
                .filter(|reason| matches!(reason, StepDownReason::LostQuorum | StepDownReason::DiskStalled))?;
            (led.term.0 + RECENT_TERMS > newest.0).then_some((led.term, reason))
        };
        let mut all: Vec<_> = self
            .recent()
            .flat_map(|(node, recent)| recent.led.iter().filter_map(lost).map(|(term, reason)| (term, node.id, reason)))
            .collect();
        all.sort_unstable_by_key(|(term, ..)| std::cmp::Reverse(*term));
        all
    }

    fn explain_leaders_step_down(&self) -> Option<Reason> {
        let mut lost = self.lost_terms();
        let elections = self.elections();
        let elected_ago = |term: Term| match &self.view.history.recorded {
            Some(recorded) => {
                recorded.elections.iter().find(|(won, _)| *won == term).map(|(_, at)| self.view.now.since(*at))
            }
            None => elections.get(&term).map(|won| won.ago),
        };
        // Count only leaders that stepped down soon after their election. One that was elected long
        // ago had a stable term.
        lost.retain(|(term, ..)| {
            elected_ago(*term).is_none_or(|ago| ago < CONSECUTIVE_WINDOW_TIMEOUTS * self.max_election_timeout)
        });
        let (term, leader, cause) = *lost.first()?;
        let problems = self.step_down_causes(cause);
        (lost.len() > 1).then_some(Reason::LeadersStepDown { leader, term, cause, times: lost.len(), problems })
    }

    /// Returns the disk or link problems that match a step-down reason.
    pub(super) fn step_down_causes(&self, reason: StepDownReason) -> Vec<(NodeId, NodeProblem)> {
        if reason == StepDownReason::DiskStalled { self.slow_disks() } else { self.faulty_links() }
    }

    /// Returns the running voters that are blocked on their disks.
    fn slow_disks(&self) -> Vec<(NodeId, NodeProblem)> {
        let slow = |voter| {
            self.voting_problem(voter, Ignore::Nothing)
                .filter(|problem| matches!(problem, NodeProblem::Disk { .. } | NodeProblem::DiskStuck { .. }))
        };
        self.voters().filter_map(|voter| Some((voter, slow(voter)?))).collect()
    }
}

fn votes(node: &NodeView) -> usize {
    node.status().map_or(0, |status| status.votes.len())
}
