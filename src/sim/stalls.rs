//! Detects stalls, in which clients wait but nothing is committed, and lets an observer resolve
//! them.
//!
//! The observer knows only what the nodes report. Once a stall is detected, faults no longer end by
//! themselves. The observer suggests one remedy at a time, and the run shows whether writes resume.
//! Afterwards, the planned faults continue.
//!
//! A run without an observer is unaffected by this module. A run with one ends when its fault phase
//! does.

use super::host::{ProcessStatus, ReportedNode};
use super::world::{SimEvent, World};
use crate::check::CheckResult;
use crate::node::Node;
use crate::raft::{Index, NodeId, Role};
use crate::transport::faults::{LinkRule, Links, Rules};

/// The interval between two calls to the stall observer, in virtual microseconds.
const POLL_INTERVAL_US: u64 = 100_000;

/// How long clients must wait without a commit before it counts as a stall, in microseconds. A slow
/// baseline extends the limit.
const STALL_THRESHOLD_US: u64 = 1_000_000;

/// The time that each remedy gets to take effect, in microseconds.
const REMEDY_TIMEOUT_US: u64 = 1_500_000;

/// The total time allowed for resolving a stall, in microseconds.
const RECOVERY_TIMEOUT_US: u64 = 30_000_000;

/// The number of commits that ends a stall even if no write is acknowledged, since the clients may
/// have timed out. It must be more than one, because a new leader commits one entry by itself.
const RECOVERY_COMMITS: u64 = 5;

/// The extra time allowed in runs with slow disks or links, as a number of disk writes and round
/// trips.
const SLACK_STEPS: u64 = 8;

/// The observable state of all nodes and links.
#[derive(Clone, Debug)]
pub struct ReportedCluster {
    /// Virtual time in microseconds.
    pub now_us: u64,
    /// The nodes in order of their ids, which start at 1.
    pub nodes: Vec<ReportedNode>,
    /// The link rules caused by faults, excluding the baseline message loss.
    pub links: Vec<(Links, LinkRule)>,
}

/// Whether writes are making progress, according to the simulator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteProgress {
    /// No stall is detected, or the last remedy is still being given time to work.
    Flowing {
        /// The time since the last commit, in microseconds.
        quiet_us: u64,
        /// Whether a client has been waiting for a write since the last commit.
        is_awaited: bool,
    },
    /// Writes are stalled, and the observer should suggest a remedy.
    Stalled {
        /// The number of remedies already requested during this stall.
        attempts: u32,
    },
    /// Writes have resumed after a stall.
    Recovered,
    /// Writes did not resume in time, despite all remedies.
    Unrecoverable,
}

/// A remedy that the observer can suggest for a stall.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StallRemedy {
    /// Ends all link and disk faults.
    Heal,
    Restart(NodeId),
    /// Starts all nodes that are down.
    RestartAll,
    Unpause(NodeId),
}

/// A callback that inspects the cluster every 100 ms, and suggests a remedy during a stall.
pub type StallObserver<'a> = &'a mut (dyn FnMut(&ReportedCluster, WriteProgress) -> Option<StallRemedy> + Send);

#[derive(Clone, Copy, Debug)]
struct Recovery {
    since_us: u64,
    last_attempt_us: u64,
    attempts: u32,
    /// The number of acknowledged writes when the stall was detected.
    acknowledged: u64,
    committed: Index,
}

/// Tracks the progress of writes in order to detect stalls.
#[derive(Default)]
pub(super) struct Stalls<'a> {
    observer: Option<StallObserver<'a>>,
    committed: Index,
    committed_us: u64,
    /// The time at which the first write after the last commit began.
    awaited_us: Option<u64>,
    acknowledged: u64,
    recovery: Option<Recovery>,
}

impl<'a> Stalls<'a> {
    pub(super) fn with_observer(observer: StallObserver<'a>) -> Self {
        Self { observer: Some(observer), ..Self::default() }
    }

    pub(super) const fn has_observer(&self) -> bool {
        self.observer.is_some()
    }

    /// Returns whether a stall is being resolved, during which no new faults are injected.
    pub(super) const fn is_recovering(&self) -> bool {
        self.recovery.is_some()
    }

    pub(super) fn write_begins(&mut self, now_us: u64) {
        self.awaited_us.get_or_insert(now_us);
    }

    pub(super) fn write_acknowledged(&mut self) {
        self.acknowledged += 1;
    }
}

impl World<'_> {
    pub(super) fn schedule_stall_poll(&mut self) {
        if self.stalls.has_observer() {
            self.schedule(POLL_INTERVAL_US, SimEvent::PollStalls);
        }
    }

    /// Reports the progress of writes to the observer, and applies its remedy if writes are
    /// stalled.
    pub(super) fn poll_stalls(&mut self) -> CheckResult {
        self.schedule_stall_poll();
        let Some(observer) = self.stalls.observer.take() else { return Ok(()) };
        let committed = self.checker.frontier();
        if committed > self.stalls.committed {
            self.stalls.committed = committed;
            self.stalls.committed_us = self.now_us;
            self.stalls.awaited_us = None;
        }
        let progress = self.progress();
        let remedy = observer(&self.reported(), progress);
        self.stalls.observer = Some(observer);
        match (progress, remedy) {
            (WriteProgress::Stalled { .. }, Some(StallRemedy::Heal)) => self.heal_all(),
            (WriteProgress::Stalled { .. }, Some(StallRemedy::Restart(node))) => self.start_node(node.0 as usize - 1),
            (WriteProgress::Stalled { .. }, Some(StallRemedy::RestartAll)) => {
                (0..self.hosts.len()).try_for_each(|host| self.start_node(host))
            }
            (WriteProgress::Stalled { .. }, Some(StallRemedy::Unpause(node))) => self.resume(node.0 as usize - 1),
            _ => Ok(()),
        }
    }

    fn progress(&mut self) -> WriteProgress {
        let slack_us = self.plan.baseline.slack_us(SLACK_STEPS);
        let now_us = self.now_us;
        let waits_us = self.stalls.awaited_us.map_or(0, |since_us| now_us - since_us);
        let acknowledged = self.stalls.acknowledged;
        let committed = self.stalls.committed;
        let is_long = waits_us > STALL_THRESHOLD_US + slack_us;
        let has_idle_leader = is_long && self.stalls.recovery.is_none() && self.has_idle_leader();
        match &mut self.stalls.recovery {
            Some(recovery)
                if acknowledged > recovery.acknowledged || committed.0 >= recovery.committed.0 + RECOVERY_COMMITS =>
            {
                self.stalls.recovery = None;
                WriteProgress::Recovered
            }
            Some(recovery) if now_us - recovery.since_us > RECOVERY_TIMEOUT_US + 10 * slack_us => {
                self.stalls.recovery = None;
                self.stalls.awaited_us = None;
                self.stalls.committed_us = now_us;
                WriteProgress::Unrecoverable
            }
            Some(recovery) if now_us - recovery.last_attempt_us > REMEDY_TIMEOUT_US + slack_us => {
                recovery.last_attempt_us = now_us;
                recovery.attempts += 1;
                WriteProgress::Stalled { attempts: recovery.attempts }
            }
            None if has_idle_leader => {
                // Not a stall: clients wait for unresponsive nodes, but a healthy leader
                // exists.
                self.stalls.awaited_us = None;
                WriteProgress::Flowing { quiet_us: now_us - self.stalls.committed_us, is_awaited: false }
            }
            None if is_long => {
                self.trace.line(now_us, || "stalled");
                self.freeze_faults();
                let since_us = now_us;
                let last_attempt_us = now_us;
                self.stalls.recovery =
                    Some(Recovery { since_us, last_attempt_us, attempts: 0, acknowledged, committed });
                WriteProgress::Stalled { attempts: 0 }
            }
            _ => WriteProgress::Flowing { quiet_us: now_us - self.stalls.committed_us, is_awaited: waits_us > 0 },
        }
    }

    /// Returns whether there is a leader that a majority follows and that has nothing to commit.
    fn has_idle_leader(&self) -> bool {
        let members = self.checker.members();
        let follows = |host: usize, leader: usize| {
            let this = &self.hosts[host];
            let known = this.node().and_then(|node| node.status().leader);
            !this.is_paused() && known == Some(Self::id(leader)) && this.term() == self.hosts[leader].term()
        };
        let is_idle = |leader: usize| {
            let status = self.hosts[leader].node().map(Node::status);
            status.is_some_and(|status| status.role == Role::Leader && status.last.index == status.commit)
        };
        let leads = |leader: usize| {
            let passes = |from: usize, to: usize| !self.net.rules().is_cut(Self::id(from), Self::id(to));
            let is_connected = |host: usize| host == leader || (passes(host, leader) && passes(leader, host));
            is_idle(leader)
                && members.is_majority(|voter| {
                    let host = voter.0 as usize - 1;
                    follows(host, leader) && is_connected(host)
                })
        };
        (0..self.hosts.len()).any(leads)
    }

    /// Stops faults from ending by themselves. Message faults and clock skew end now, because nodes
    /// cannot report them.
    pub(super) fn freeze_faults(&mut self) {
        self.era += 1;
        self.message_faults.end();
        for host in 0..self.hosts.len() {
            self.hosts[host].cancel_restart_and_crash();
            self.hosts[host].clock.set_pace(self.plan.clock_permille(host), self.now_us);
        }
    }

    /// Ends all link and disk faults.
    pub(super) fn heal_all(&mut self) -> CheckResult {
        let mut rules = Rules::new(self.hosts.iter().map(|host| host.id), self.plan.base_delay_us);
        self.plan.baseline.apply_loss(&mut rules, &self.pairs(|_, _| true));
        self.net.set_rules(rules);
        (0..self.hosts.len()).try_for_each(|host| self.heal_disk(host))
    }

    pub(super) fn reported(&mut self) -> ReportedCluster {
        let now_us = self.now_us;
        let normal_us = self.plan.disk.latency_us;
        let baseline_loss = LinkRule::Loss { per_million: self.plan.baseline.loss_per_million };
        let links = self.net.rules().list().filter(|(_, rule)| *rule != baseline_loss).collect();
        let nodes = self.hosts.iter_mut().map(|host| host.reported(now_us, normal_us)).collect();
        ReportedCluster { now_us, nodes, links }
    }
}

impl ReportedCluster {
    /// Returns whether a node is running and not paused.
    #[must_use]
    pub fn is_up(&self, node: NodeId) -> bool {
        self.nodes.get(node.0 as usize - 1).is_some_and(|node| node.running == ProcessStatus::Up)
    }
}
