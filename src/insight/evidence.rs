//! Who is there and who leads, by the best evidence there is: whoever started a node, then its leader, then this console.
//!
//! Reports arrive at different times. All are judged as of the newest, so a console that loses its network does not take
//! silence for a failure of the cluster.
//!
//! Kept true: a node that its leader hears is up, however badly this console reaches it; one that its leader does not hear
//! is not, however well it answers here.
//! Not here: what follows for writes (`verdict.rs`).

use super::reason::Hold;
use crate::model::{AlarmKind, Backlog, Cause, ClusterView, NodeView, ReadProbe, RunState, STALLED_US, impact};
use crate::raft::{NodeId, Role, TICK_US};

/// A report tells nothing of now when another node's is so much younger, or when it is so old itself: real time in
/// microseconds. Nodes that stream their state report every 50 ms.
const OLD_US: u64 = 1_000_000;

/// The same for polled members, in polls.
const OLD_POLLS: u64 = 3;

/// A disk is slow when its median sync takes this fraction of the election timeout, which is about one heartbeat interval.
const SLOW_SYNC_FRACTION: u64 = 10;

/// Whether a node is there, and if not, why it does not count. Each is another word for people.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Presence {
    /// It runs and takes part.
    Up,
    /// It may run, but its leader has not heard it for so long, in microseconds of cluster time.
    Silent {
        for_us: u64,
    },
    /// It has not reported to this console lately, and no leader tells of it.
    Unheard,
    /// It opens its store, or is being reached for the first time.
    Starting,
    /// It was frozen on purpose.
    Paused,
    Sealed,
    /// Its process has ended.
    Down,
    Halted,
}

impl Presence {
    /// Its word for people and programs.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Up => "up",
            Self::Silent { .. } => "silent",
            Self::Unheard => "unheard",
            Self::Starting => "starting",
            Self::Paused => "paused",
            Self::Sealed => "sealed",
            Self::Down => "down",
            Self::Halted => "halted",
        }
    }

    /// Whether it certainly does not take part, by whoever started it or by its own last words.
    pub(super) const fn is_gone(self) -> bool {
        matches!(self, Self::Paused | Self::Sealed | Self::Down | Self::Halted)
    }
}

/// The reports of a view, weighed.
pub(super) struct Evidence<'a> {
    pub(super) view: &'a ClusterView,
    /// Real time since the newest report of any node; `None` before the first.
    pub(super) silent_us: Option<u64>,
    /// The longest time without a leader, or without a commit, that a healthy cluster needs: the longest election timeout.
    pub(super) patience_us: u64,
    /// The age from which a report says nothing about the present.
    pub(super) old_us: u64,
}

pub(super) fn age_us(node: &NodeView) -> u64 {
    node.reach.as_ref().and_then(|reach| reach.age_us).unwrap_or(0)
}

impl<'a> Evidence<'a> {
    pub(super) fn of(view: &'a ClusterView) -> Self {
        let reported = view.nodes.iter().filter(|node| node.role.is_some() && may_run(node));
        let every_us = view.nodes.iter().filter_map(|node| Some(node.vitals.polling.as_ref()?.every_us)).max();
        Self {
            view,
            old_us: OLD_US.max(OLD_POLLS.saturating_mul(every_us.unwrap_or(0))),
            silent_us: reported.map(age_us).min(),
            patience_us: 2 * impact::shortest_election_timeout(&view.nodes) * TICK_US,
        }
    }

    /// Whether anything is known of now: some node reports, or whoever started the nodes knows that they do not run.
    pub(super) fn is_known(&self) -> bool {
        let all_are_gone = || self.view.nodes.iter().all(|node| self.presence(node).is_gone());
        self.silent_us.map_or_else(|| !self.view.nodes.is_empty() && all_are_gone(), |_| self.has_current_report())
    }

    pub(super) fn has_current_report(&self) -> bool {
        self.silent_us.is_some_and(|us| us < self.old_us) && self.reporting().next().is_some()
    }

    /// How much older its report is than the newest, in real time.
    fn behind_us(&self, node: &NodeView) -> u64 {
        age_us(node).saturating_sub(self.silent_us.unwrap_or(0))
    }

    /// Real time in cluster time.
    fn cluster_us(&self, real_us: u64) -> u64 {
        let pace = self.view.pace;
        real_us.saturating_mul(u64::from(pace.cluster)) / u64::from(pace.real).max(1)
    }

    /// How much older its report is than the newest, in cluster time.
    pub(super) fn behind_cluster_us(&self, node: &NodeView) -> u64 {
        self.cluster_us(self.behind_us(node))
    }

    /// Whether a node's last report describes the present. For a polled member, that ends with the
    /// first poll that fails.
    pub(super) fn reports(&self, node: &NodeView) -> bool {
        let has_poll_failed = node.vitals.polling.is_some() && matches!(node.run_state, RunState::Unreachable { .. });
        node.role.is_some() && may_run(node) && !has_poll_failed && self.behind_us(node) < self.old_us
    }

    pub(super) fn reporting(&self) -> impl Iterator<Item = &'a NodeView> + '_ {
        self.view.nodes.iter().filter(|node| self.reports(node))
    }

    /// The leader of the newest term, if it reports.
    pub(super) fn leader(&self) -> Option<&'a NodeView> {
        self.reporting().filter(|node| node.role == Some(Role::Leader)).max_by_key(|node| node.term)
    }

    /// Who knows best how far the log is committed: the leader; without its report, the follower that has got farthest.
    pub(super) fn witness(&self) -> Option<&'a NodeView> {
        // One that has ended, or says that it does not lead any more, is followed in vain.
        let leads = |leader| match self.view.node(leader) {
            Some(leader) => may_run(leader) && !self.reports(leader),
            None => true,
        };
        let follows = |node: &&NodeView| node.leader.is_some_and(leads);
        self.leader().or_else(|| self.reporting().filter(follows).max_by_key(|node| (node.term, node.commit)))
    }

    /// For how long the leader has not heard a node, in cluster time; `None` where no leader tells.
    pub(super) fn silence_us(&self, node: NodeId) -> Option<u64> {
        let leader = self.leader()?;
        let silent_us = leader.follower(node)?.silent_us?;
        // A counter that was read earlier says nothing about the time since.
        let since_us = if leader.vitals.polling.is_some() { 0 } else { self.behind_cluster_us(leader) };
        Some(silent_us.saturating_add(since_us))
    }

    /// Cluster time since there was a leader that a majority heard; `None` where no node tells.
    pub(super) fn since_leader_us(&self) -> Option<u64> {
        let since = |node: &NodeView| {
            let since_us = node.vitals.since_leader_us?;
            Some(since_us.saturating_add(self.behind_cluster_us(node)))
        };
        // Whoever follows a leader knows less of it than the leader itself, also of one that has stepped down.
        let best = |node: &'a NodeView| {
            let leader = node.leader.and_then(|leader| self.view.node(leader));
            leader.filter(|leader| leader.term == node.term && self.reports(leader)).unwrap_or(node)
        };
        self.reporting().map(best).filter_map(since).min()
    }

    /// For how long the oldest entry waits to be committed, in cluster time.
    pub(super) fn uncommitted_us(&self) -> Option<u64> {
        let witness = self.witness()?;
        let Backlog::Waiting(since_us) = witness.vitals.backlog else { return None };
        Some(since_us.saturating_add(self.behind_cluster_us(witness)))
    }

    /// Whether a node is there.
    pub(super) fn presence(&self, node: &NodeView) -> Presence {
        match &node.run_state {
            RunState::Crashed { .. } => return Presence::Down,
            RunState::Halted { .. } => return Presence::Halted,
            RunState::Sealed => return Presence::Sealed,
            RunState::Paused => return Presence::Paused,
            RunState::Starting | RunState::Connecting if node.role.is_none() => return Presence::Starting,
            RunState::Starting | RunState::Connecting | RunState::Running | RunState::Unreachable { .. } => {}
        }
        if self.has_not_joined(node) {
            return Presence::Down;
        }
        match self.silence_us(node.id) {
            Some(for_us) if for_us > self.patience_us => Presence::Silent { for_us },
            // Counters are read too rarely to show at once that a member has gone.
            Some(_) if self.leader().is_some_and(|leader| leader.vitals.polling.is_none()) => Presence::Up,
            _ if self.reports(node) || self.is_followed(node.id) => Presence::Up,
            _ if (self.witness().is_some() || node.indirect().is_out_of_reach) && self.is_heard_by_peers(node) => {
                Presence::Up
            }
            _ => Presence::Unheard,
        }
    }

    /// Whether a member was added, and nobody has heard it since.
    pub(super) fn has_not_joined(&self, node: &NodeView) -> bool {
        node.label.as_ref().is_some_and(|label| label.awaited_at.is_some())
            && !self.reports(node)
            && !self.is_heard_by_peers(node)
    }

    /// The kind of an alarm that explains why a node cannot talk to its peers.
    pub(super) fn exclusion(&self, node: NodeId) -> Option<AlarmKind> {
        let alarms = || self.view.alarms.iter().filter(|alarm| alarm.about == node && alarm.kind.excludes_node());
        let lost_data = alarms().find(|alarm| alarm.kind == AlarmKind::DataDirectory);
        // Both sides of a failed handshake blame the other, and the leader's side is the one that works.
        let of_leader =
            || self.leader().and_then(|leader| alarms().find(|alarm| alarm.node == leader.id && node != leader.id));
        lost_data.or_else(of_leader).map(|alarm| alarm.kind.clone())
    }

    /// Whether a polled member has been without a leader for longer than an election takes.
    pub(super) fn is_leaderless(&self, node: &NodeView) -> bool {
        let is_overdue = node.vitals.since_leader_us.is_some_and(|us| us > self.patience_us);
        node.vitals.polling.is_some() && self.reports(node) && is_overdue
    }

    /// Whether reads through a member fail or get no answer.
    pub(super) fn fails_reads(&self, node: &NodeView) -> bool {
        self.reports(node)
            && matches!(node.vitals.read_probe, Some(ReadProbe::Waiting { .. } | ReadProbe::Failed { .. }))
    }

    /// What is wrong with a node's disk: a write that takes longer than an election timeout, or syncs that are slow.
    pub(super) fn disk_trouble(&self, node: &NodeView) -> Option<Hold> {
        let limit_us = self.patience_us / 2 / SLOW_SYNC_FRACTION;
        let slow = node.vitals.recent_sync_us.filter(|us| *us >= limit_us && self.reports(node));
        self.disk_hold(node).or_else(|| slow.map(|us| Hold::SlowSync { us }))
    }

    /// [`Self::slow_disk_us`] as a hold.
    pub(super) fn disk_hold(&self, node: &NodeView) -> Option<Hold> {
        let for_us = self.slow_disk_us(node)?;
        Some(if node.vitals.polling.is_some() {
            Hold::DiskStuck { for_us }
        } else {
            Hold::Disk { for_us, is_stalled: self.is_disk_stalled(node.id) }
        })
    }

    /// Whether an injected fault blocks all writes to a node's disk.
    pub(super) fn is_disk_stalled(&self, node: NodeId) -> bool {
        self.view.faults.iter().any(|fault| fault.disk_delay_us == Some(STALLED_US) && fault.nodes.contains(&node))
    }

    /// Whether another node hears it as its leader.
    fn is_followed(&self, leader: NodeId) -> bool {
        let hears = |node: &NodeView| {
            let since_us = node.vitals.since_leader_us;
            node.leader == Some(leader) && since_us.is_some_and(|since_us| since_us <= self.patience_us)
        };
        self.reporting().any(|node| node.id != leader && hears(node))
    }

    /// Whether a node's copy of the log counts, now that `leader` leads: it may run, is not cut off, and is trusted.
    pub(super) fn counts(&self, leader: &NodeView, node: NodeId) -> bool {
        let is_gone = self.view.node(node).is_some_and(|node| self.presence(node).is_gone());
        !is_gone && self.are_connected(leader.id, node) && !self.is_quarantined(leader, node)
    }

    /// Whether a node's copies do not count, by itself or by its leader.
    pub(super) fn is_quarantined(&self, leader: &NodeView, node: NodeId) -> bool {
        self.view.node(node).is_some_and(NodeView::is_quarantined)
            || leader.follower(node).is_some_and(|follower| !follower.counted)
    }

    /// Whether a voter can acknowledge entries of this leader.
    pub(super) fn is_able(&self, leader: &NodeView, voter: NodeId) -> bool {
        let works = |node: &NodeView| {
            self.presence(node) == Presence::Up
                && self.slow_disk_us(node).is_none()
                && !self.is_leaderless(node)
                && !self.causes(node).iter().any(|cause| matches!(cause, Cause::Stuck | Cause::LogError))
        };
        self.counts(leader, voter) && self.view.node(voter).is_some_and(works)
    }

    /// Whether some node could still get a majority if these were lost, now that `leader` leads.
    pub(super) fn survives(&self, leader: &NodeView, lost: &[NodeId]) -> bool {
        let rest = |voter: NodeId| !lost.contains(&voter) && self.is_able(leader, voter);
        let leads = |one: NodeId| self.view.members.is_majority(|other| rest(other) && self.are_connected(one, other));
        self.view.nodes.iter().map(|node| node.id).any(|one| rest(one) && leads(one))
    }

    /// How long a write takes or waits on a node's disk, in cluster time, if that is longer than an election timeout.
    pub(super) fn slow_disk_us(&self, node: &NodeView) -> Option<u64> {
        let waits_us = node.vitals.unsynced_us.map(|us| self.cluster_us(us));
        let waits_us = waits_us.filter(|_| node.vitals.polling.is_none() || self.reports(node));
        let of_node = self.view.faults.iter().filter(|fault| fault.nodes.contains(&node.id));
        // What never ends has no length of its own: it waits as long as it has, and longer than matters.
        let length_us = |us| if us == STALLED_US { self.patience_us } else { us };
        let injected_us = of_node.filter_map(|fault| fault.disk_delay_us).map(length_us).max();
        waits_us.max(injected_us).max(self.stopped_timers_us(node)).filter(|us| *us > self.patience_us / 2)
    }

    /// For how long a member has kept a role that its timers should have ended. The loop that runs them also waits for the disk,
    /// so this shows a hanging disk when no entry can be committed.
    fn stopped_timers_us(&self, node: &NodeView) -> Option<u64> {
        let vitals = &node.vitals;
        // Only these members report both their syncs and their traffic.
        let is_measured = vitals.polling.is_some() && vitals.database.is_some();
        if !is_measured || node.is_learner || !self.reports(node) {
            return None;
        }
        // A leader checks its majority only once in each election timeout.
        let limit_us = self.patience_us * 3 / 2;
        let is_silent = |peer| node.traffic_with(peer).is_some_and(|link| link.silent_us > limit_us);
        let leader = self.view.node(node.leader?).filter(|leader| self.reports(leader))?;
        let is_overdue = if leader.id == node.id {
            self.view.knows_voters() && !self.view.members.is_majority(|voter| !is_silent(voter))
        } else {
            is_silent(leader.id) || (!leader.is_leader() && leader.vitals.in_role_us? > limit_us)
        };
        (is_overdue && vitals.in_role_us? > limit_us).then_some(limit_us)
    }
}

/// Whether it may run, as far as anybody knows.
const fn may_run(node: &NodeView) -> bool {
    matches!(
        node.run_state,
        RunState::Running | RunState::Unreachable { .. } | RunState::Starting | RunState::Connecting
    )
}

/// Whether this node is there.
#[must_use]
pub fn presence(view: &ClusterView, node: &NodeView) -> Presence {
    Evidence::of(view).presence(node)
}

/// Whether anything is known about the present state of the cluster.
#[must_use]
pub fn is_known(view: &ClusterView) -> bool {
    Evidence::of(view).is_known()
}

/// How many nodes are there; `None` while nobody can say.
#[must_use]
pub fn up(view: &ClusterView) -> Option<usize> {
    let seen = Evidence::of(view);
    let is_up = |node: &&NodeView| seen.presence(node) == Presence::Up;
    (seen.is_known() && seen.unknown_members().is_empty()).then(|| view.nodes.iter().filter(is_up).count())
}

/// [`spare`] for output: `None` if the reports do not show it.
#[must_use]
pub fn tolerates(view: &ClusterView) -> Option<usize> {
    (view.knows_voters() && up(view).is_some()).then(|| spare(view))
}

/// How many more nodes may fail before writes stop, whichever they are; 0 also where no node leads.
#[must_use]
pub fn spare(view: &ClusterView) -> usize {
    let seen = Evidence::of(view);
    let followed = || view.node(view.unreachable_leader()?.0).filter(|leader| seen.is_followed(leader.id));
    let Some(leader) = seen.leader().or_else(followed) else { return 0 };
    let able = |voter| seen.is_able(leader, voter) && !seen.has_diverged(voter);
    let voters = view.members.weakest(able);
    let by_number = voters.iter().filter(|voter| able(**voter)).count().saturating_sub(voters.len() / 2 + 1);
    // Where links between others are cut, it matters who fails.
    let has_way = |one: NodeId, other: NodeId| seen.are_connected(one, other) || !able(one) || !able(other);
    let is_whole = voters.iter().all(|one| voters.iter().all(|other| has_way(*one, *other)));
    if is_whole || voters.len() > SEARCHED_MAX {
        return by_number;
    }
    let stops = |lost: &[NodeId]| !seen.survives(leader, lost);
    (0..by_number).find(|spare| any_group(voters, spare + 1, &mut Vec::new(), &stops)).unwrap_or(by_number)
}

/// Most voters whose failures are tried out in all combinations.
const SEARCHED_MAX: usize = 9;

/// Whether `test` holds for any `more` of these nodes together with `chosen`.
fn any_group(of: &[NodeId], more: usize, chosen: &mut Vec<NodeId>, test: &impl Fn(&[NodeId]) -> bool) -> bool {
    if more == 0 {
        return test(chosen);
    }
    (0..of.len()).any(|place| {
        let (first, rest) = (of[place], &of[place + 1..]);
        chosen.push(first);
        let found = any_group(rest, more - 1, chosen, test);
        chosen.pop();
        found
    })
}
