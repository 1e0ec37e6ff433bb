//! Updates the coverage counters from a node's events and messages.

use super::super::coverage::Situation;
use super::super::world::World;
use crate::raft::event::{IgnoreReason, ProgressMode, StepDownReason, VoteRefusal};
use crate::raft::{Configuration, Event, EventKind, Message, NodeId, Role};
use crate::transport::faults::LinkRule;

impl World<'_> {
    pub(super) fn count_event(&mut self, host: usize, event: &Event) {
        self.count_rare_event(host, event);
        let Some(incarnation) = &self.hosts[host].running else { return };
        let situation = match &event.kind {
            EventKind::BecameLeader => {
                self.count_election(host);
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
            EventKind::MembersChanged { configuration } => return self.count_membership_change(host, configuration),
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
                let first = self.checker.frontier().next();
                let earlier = *index > first
                    && self.checker.term_in_log(Self::id(host), first).is_some_and(|term| term < event.term);
                self.coverage.hit_if(Situation::CommitBeforeOwnSync, leads && *index > incarnation.durable);
                self.coverage.hit_if(Situation::CommitOfEarlierTerm, leads && earlier);
                return;
            }
            EventKind::BecameFollower { .. } => {
                let taught = matches!(
                    event.cause,
                    crate::raft::Cause::Message { kind: crate::raft::MessageKind::PreVoteReply, .. }
                );
                self.coverage.hit_if(Situation::PreVoteTeachesTerm, taught);
                return;
            }
            _ => return,
        };
        self.coverage.hit(situation);
    }

    fn count_rare_event(&mut self, host: usize, event: &Event) {
        let Some(incarnation) = &self.hosts[host].running else { return };
        let has_passed = self.checker.committed_term(self.checker.frontier()) > Some(event.term);
        let situation = match event.kind {
            EventKind::BecameLeader if has_passed => Situation::LateWinner,
            EventKind::Committed { .. } if has_passed && incarnation.role == Role::Leader => Situation::LateCommit,
            EventKind::Truncated { .. } if has_passed => Situation::TruncatedForPastLeader,
            EventKind::SteppedDown { why: StepDownReason::LeaderExists }
                if self.hosts[host].disk.durable().0.current_term < event.term =>
            {
                Situation::VoteRequestOvertaken
            }
            EventKind::Compacted { first }
                if incarnation.node.status().snapshot.0 >= first.0 + self.hosts[host].options.keep_entries =>
            {
                Situation::KeptForFollower
            }
            _ => return,
        };
        self.coverage.hit(situation);
    }

    /// Updates the coverage counters when a node is elected.
    fn count_election(&mut self, host: usize) {
        if std::mem::take(&mut self.leader_crashed) {
            self.coverage.hit(Situation::LeaderAfterCrash);
        }
        self.hosts[host].transfer_target = None;
        let Some(incarnation) = &self.hosts[host].running else { return };
        let members = incarnation.members.index();
        self.coverage.hit_if(Situation::JointAtElection, incarnation.members.is_joint());
        self.coverage
            .hit_if(Situation::MembersUnsure, members > incarnation.commit && members <= self.checker.frontier());
    }

    fn count_membership_change(&mut self, host: usize, current: &Configuration) {
        let Some(incarnation) = &mut self.hosts[host].running else { return };
        let before = std::mem::replace(&mut incarnation.members, current.clone());
        let is_newer = current.index() > before.index();
        self.coverage.hit_if(Situation::VersionRaised, current.log_version() > before.log_version());
        self.coverage.hit_if(Situation::JointLeft, is_newer && before.is_joint() && !current.is_joint());
        self.coverage.hit_if(Situation::ConfigurationReverted, !is_newer);
        let is_promoted = |voter: &NodeId| before.learners().contains(voter);
        let promotes = is_newer && current.voters().iter().any(is_promoted);
        self.coverage.hit_if(Situation::LearnerPromoted, promotes);
        let has_cut = self.net.rules().list().any(|(_, rule)| matches!(rule, LinkRule::Cut { kind: None }));
        self.coverage.hit_if(Situation::PromotedInPartition, promotes && has_cut);
    }

    /// Updates the coverage counters when a message arrives.
    pub(in crate::sim) fn count_arrival(&mut self, host: usize, message: &Message) {
        let Some(incarnation) = &self.hosts[host].running else { return };
        match message {
            Message::AppendEntries(append) if !append.entries.is_empty() => {
                self.coverage.hit_if(Situation::AppendWhileInstalling, incarnation.installing);
            }
            Message::ReadIndexReply { ticket, your_epoch, .. } => {
                let former = *your_epoch != incarnation.epoch;
                self.coverage
                    .hit_if(Situation::AnswerToFormerIncarnation, former && incarnation.tickets.contains_key(ticket));
            }
            Message::InstallSnapshot(piece) => {
                self.coverage.hit_if(Situation::SnapshotOfCommitted, piece.meta.last.index <= incarnation.commit);
            }
            _ => {}
        }
    }
}

const fn stepped_down(why: StepDownReason) -> Situation {
    match why {
        StepDownReason::HigherTerm => Situation::StepDownHigherTerm,
        StepDownReason::LostQuorum => Situation::StepDownLostQuorum,
        StepDownReason::DiskStalled => Situation::StepDownDiskStalled,
        StepDownReason::LeaderExists => Situation::StepDownLeaderExists,
        StepDownReason::HandedOver => Situation::StepDownHandedOver,
        StepDownReason::NotAVoter => Situation::LeaderRemoved,
    }
}
