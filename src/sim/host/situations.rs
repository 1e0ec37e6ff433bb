//! Updates the coverage counters from a node's events and messages.

use super::{Host, Hosts, node_id};
use crate::raft::event::{IgnoreReason, ProgressMode, StepDownReason, VoteRefusal};
use crate::raft::{Cause, Configuration, Event, EventKind, Message, MessageKind, NodeId, Role};
use crate::sim::context::Context;
use crate::sim::coverage::Situation;
use crate::transport::faults::{LinkRule, Rules};

impl Hosts {
    pub(super) fn count_event(&mut self, ctx: &mut Context<'_>, links: &Rules, host: usize, event: &Event) {
        self.hosts[host].count_rare_event(ctx, event);
        let Some(incarnation) = &self.hosts[host].running else { return };
        let situation = match &event.kind {
            EventKind::BecameLeader => {
                self.count_election(ctx, host);
                Situation::LeaderElected
            }
            EventKind::BecameCandidate => {
                let others = self.hosts.iter().enumerate().filter(|(other_host, _)| *other_host != host);
                let mut campaigns = others.filter_map(|(_, other)| other.running.as_ref());
                if !campaigns.any(|other| other.role == Role::Candidate && other.term == event.term) {
                    return;
                }
                Situation::TwoCandidates
            }
            EventKind::ElectionTimeout { .. } if incarnation.role == Role::Candidate => Situation::SplitVote,
            EventKind::VoteRefused { pre, why, .. } => match (pre, why) {
                (true, VoteRefusal::HearsLeader(_)) => Situation::PreVoteHasLeader,
                (true, VoteRefusal::LogBehind) => Situation::PreVoteLogBehind,
                (true, VoteRefusal::OldTerm) => Situation::PreVoteOldTerm,
                (false, VoteRefusal::AlreadyVoted(_)) => Situation::VoteAlreadyGiven,
                (false, VoteRefusal::LogBehind) => Situation::VoteLogBehind,
                (false, VoteRefusal::HearsLeader(_)) => Situation::VoteHasLeader,
                (_, VoteRefusal::Quarantined) => Situation::VoteQuarantined,
                (_, VoteRefusal::JustStarted) => Situation::VoterJustStarted,
                (true, VoteRefusal::AlreadyVoted(_)) | (false, VoteRefusal::OldTerm) => return,
            },
            EventKind::TransferStarted { to } => return self.hosts[host].transfer_target = Some(*to),
            EventKind::TransferFailed { .. } => return self.hosts[host].transfer_target = None,
            EventKind::Removed { .. } => Situation::RemovedLearned,
            EventKind::MembersChanged { configuration } => {
                return self.hosts[host].count_membership_change(ctx, links, configuration);
            }
            EventKind::SteppedDown { why } => stepped_down(*why),
            EventKind::Truncated { .. } => Situation::ConflictTruncated,
            EventKind::PeerRejected { .. } => Situation::PeerRejected,
            EventKind::PeerMode { mode: ProgressMode::Probe, .. } => Situation::BackToProbe,
            EventKind::PeerMode { mode: ProgressMode::Snapshot, .. } => Situation::SnapshotModeEntered,
            EventKind::PeerRestarted { .. } if incarnation.role == Role::Leader => Situation::PeerRestarted,
            EventKind::PeerLostData { .. } => Situation::PeerLostData,
            EventKind::SnapshotTaken { .. } => Situation::SnapshotTaken,
            EventKind::SnapshotInstalled { .. } => Situation::SnapshotInstalled,
            EventKind::Compacted { .. } => Situation::LogCompacted,
            EventKind::QuarantineLeft => Situation::QuarantineLeft,
            EventKind::Ignored { why: IgnoreReason::OldTerm, .. } => Situation::OldTermIgnored,
            EventKind::Ignored { why: IgnoreReason::OldEpoch, .. } => Situation::OldEpochIgnored,
            EventKind::Ignored { why: IgnoreReason::LateAnswer, .. } => Situation::LateAnswerIgnored,
            EventKind::Ignored { why: IgnoreReason::NotReady, .. } => Situation::TransferNotReady,
            EventKind::Committed { index } => {
                let leads = incarnation.role == Role::Leader;
                let first = ctx.checker.commit_index().next();
                let earlier = *index > first
                    && ctx.checker.term_in_log(node_id(host), first).is_some_and(|term| term < event.term);
                ctx.coverage.hit_if(Situation::CommitBeforeOwnSync, leads && *index > incarnation.durable);
                ctx.coverage.hit_if(Situation::CommitOfEarlierTerm, leads && earlier);
                return;
            }
            EventKind::BecameFollower { .. } => {
                let is_from_pre_vote = matches!(event.cause, Cause::Message { kind: MessageKind::PreVoteReply, .. });
                ctx.coverage.hit_if(Situation::PreVoteTeachesTerm, is_from_pre_vote);
                return;
            }
            _ => return,
        };
        ctx.coverage.hit(situation);
    }

    /// Updates the coverage counters when a node is elected.
    fn count_election(&mut self, ctx: &mut Context<'_>, host: usize) {
        if std::mem::take(&mut self.leader_crashed) {
            ctx.coverage.hit(Situation::LeaderAfterCrash);
        }
        self.hosts[host].transfer_target = None;
        let Some(incarnation) = &self.hosts[host].running else { return };
        let members = incarnation.members.index();
        ctx.coverage.hit_if(Situation::JointAtElection, incarnation.members.is_joint());
        ctx.coverage
            .hit_if(Situation::MembersUnsure, members > incarnation.commit && members <= ctx.checker.commit_index());
    }
}

impl Host {
    fn count_rare_event(&self, ctx: &mut Context<'_>, event: &Event) {
        let Some(incarnation) = &self.running else { return };
        let is_outdated_term = ctx.checker.committed_term(ctx.checker.commit_index()) > Some(event.term);
        let situation = match event.kind {
            EventKind::BecameLeader if is_outdated_term => Situation::LateWinner,
            EventKind::Committed { .. } if is_outdated_term && incarnation.role == Role::Leader => {
                Situation::LateCommit
            }
            EventKind::Truncated { .. } if is_outdated_term => Situation::TruncatedForPastLeader,
            EventKind::SteppedDown { why: StepDownReason::LeaderExists }
                if self.disk.durable().0.current_term < event.term =>
            {
                Situation::VoteRequestOvertaken
            }
            EventKind::Compacted { first }
                if incarnation.node.status().snapshot.0 >= first.0 + self.options.keep_entries =>
            {
                Situation::KeptForFollower
            }
            _ => return,
        };
        ctx.coverage.hit(situation);
    }

    fn count_membership_change(&mut self, ctx: &mut Context<'_>, links: &Rules, current: &Configuration) {
        let Some(incarnation) = &mut self.running else { return };
        let before = std::mem::replace(&mut incarnation.members, current.clone());
        let is_newer = current.index() > before.index();
        ctx.coverage.hit_if(Situation::JointLeft, is_newer && before.is_joint() && !current.is_joint());
        ctx.coverage.hit_if(Situation::ConfigurationReverted, !is_newer);
        let is_promoted = |voter: &NodeId| before.learners().contains(voter);
        let promotes = is_newer && current.voters().iter().any(is_promoted);
        ctx.coverage.hit_if(Situation::LearnerPromoted, promotes);
        let has_cut = links.list().any(|(_, rule)| matches!(rule, LinkRule::Cut { kind: None }));
        ctx.coverage.hit_if(Situation::PromotedInPartition, promotes && has_cut);
    }

    /// Updates the coverage counters when a message arrives.
    pub(super) fn count_arrival(&self, ctx: &mut Context<'_>, message: &Message) {
        let Some(incarnation) = &self.running else { return };
        match message {
            Message::AppendEntries(append) if !append.entries.is_empty() => {
                ctx.coverage.hit_if(Situation::AppendWhileInstalling, incarnation.installing);
            }
            Message::ReadIndexReply { ticket, your_epoch, .. } => {
                let is_stale = *your_epoch != incarnation.epoch;
                ctx.coverage
                    .hit_if(Situation::AnswerToFormerIncarnation, is_stale && incarnation.tickets.contains_key(ticket));
            }
            Message::LostEntries { had, .. } => {
                let mark = ctx.checker.last_index_before_loss(self.id);
                ctx.coverage.hit_if(Situation::LossBeyondMark, mark.is_some_and(|mark| mark < *had));
            }
            Message::InstallSnapshot(piece) => {
                ctx.coverage.hit_if(Situation::SnapshotOfCommitted, piece.meta.last.index <= incarnation.commit);
            }
            _ => {}
        }
    }
}

const fn stepped_down(reason: StepDownReason) -> Situation {
    match reason {
        StepDownReason::HigherTerm => Situation::StepDownHigherTerm,
        StepDownReason::LostQuorum => Situation::StepDownLostQuorum,
        StepDownReason::DiskStalled => Situation::StepDownDiskStalled,
        StepDownReason::LeaderExists => Situation::StepDownLeaderExists,
        StepDownReason::HandedOver => Situation::StepDownHandedOver,
        StepDownReason::NotAVoter => Situation::LeaderRemoved,
    }
}
