//! Detects stalls, in which clients wait but nothing is committed, and lets an observer resolve
//! them.
//!
//! The observer knows only what the nodes report. Once a stall is detected, faults no longer end by
//! themselves. The observer suggests one remedy at a time, and the run shows whether writes resume.
//! Afterwards, the planned faults continue.

use super::{ObserverEvent, ReportedCluster};
use super::{freeze_faults, heal_all};
use crate::node::Node;
use crate::raft::{Index, NodeId, Role};
use crate::sim::clients::Clients;
use crate::sim::context::Context;
use crate::sim::coverage::Situation;
use crate::sim::events::{Action, SimEvent};
use crate::sim::faults::Nemesis;
use crate::sim::host::{Hosts, host_index, node_id};
use crate::sim::network::Network;

/// The interval between two calls to the stall observer, in virtual microseconds.
const POLL_INTERVAL_US: u64 = 100_000;

/// Writes count as stalled once clients have waited this many microseconds without a commit. Runs
/// with slow disks or links get extra time.
const STALL_THRESHOLD_US: u64 = 1_000_000;

/// The time that each remedy gets to take effect, in microseconds.
const REMEDY_TIMEOUT_US: u64 = 1_500_000;

/// The total time allowed for resolving a stall, in microseconds.
const RECOVERY_TIMEOUT_US: u64 = 30_000_000;

/// The number of commits after which a stall counts as over. No write has to be acknowledged,
/// because the clients may have timed out. One commit is not enough, because a new leader commits
/// its own no-op entry.
const RECOVERY_COMMITS: u64 = 5;

/// The extra time allowed in runs with slow disks or links, in steps. A step is one disk write plus
/// one round trip.
const SLACK_STEPS: u64 = 8;

/// Whether writes are making progress, according to the simulator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WriteProgress {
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
pub(crate) enum StallRemedy {
    /// Ends all link and disk faults.
    Heal,
    Restart(NodeId),
    /// Starts all nodes that are down.
    RestartAll,
    Unpause(NodeId),
}

/// A callback that inspects the cluster every 100 ms, and suggests a remedy during a stall.
pub(crate) type StallObserver<'a> = &'a mut (dyn FnMut(&ReportedCluster, WriteProgress) -> Option<StallRemedy> + Send);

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
pub(in crate::sim) struct Stalls<'a> {
    callback: StallObserver<'a>,
    committed: Index,
    committed_us: u64,
    /// The start time of the first client write since the last commit.
    awaited_us: Option<u64>,
    recovery: Option<Recovery>,
}

impl<'a> Stalls<'a> {
    pub(super) fn new(callback: StallObserver<'a>) -> Self {
        Self { callback, committed: Index::ZERO, committed_us: 0, awaited_us: None, recovery: None }
    }

    pub(super) fn schedule_poll(ctx: &mut Context<'_>) {
        ctx.schedule(POLL_INTERVAL_US, SimEvent::Observer(ObserverEvent::Poll));
    }

    /// Reports the progress of writes to the observer, and applies its remedy if writes are
    /// stalled.
    pub(super) fn poll(
        &mut self,
        ctx: &mut Context<'_>,
        hosts: &mut Hosts,
        network: &mut Network,
        clients: &mut Clients<'_>,
        nemesis: &mut Nemesis,
    ) -> Vec<Action> {
        Self::schedule_poll(ctx);
        let first_write_us = clients.take_first_write_us();
        self.awaited_us = self.awaited_us.or(first_write_us);
        let committed = ctx.checker.commit_index();
        if committed > self.committed {
            self.committed = committed;
            self.committed_us = ctx.now_us();
            self.awaited_us = None;
        }
        let progress = self.progress(ctx, hosts, network);
        ctx.observer.suspends_faults = self.recovery.is_some();
        if matches!(progress, WriteProgress::Stalled { attempts: 0 }) {
            freeze_faults(ctx, hosts, network, nemesis);
        }
        let remedy = (self.callback)(&ReportedCluster::new(ctx, hosts, network), progress);
        match remedy.filter(|_| matches!(progress, WriteProgress::Stalled { .. })) {
            Some(StallRemedy::Heal) => heal_all(hosts, network),
            Some(StallRemedy::Restart(node)) => vec![Action::Start { host: host_index(node) }],
            Some(StallRemedy::RestartAll) => (0..hosts.len()).map(|host| Action::Start { host }).collect(),
            Some(StallRemedy::Unpause(node)) => vec![Action::Resume { host: host_index(node) }],
            None => Vec::new(),
        }
    }

    fn progress(&mut self, ctx: &mut Context<'_>, hosts: &Hosts, network: &Network) -> WriteProgress {
        let slack_us = ctx.plan.baseline.slack_us(SLACK_STEPS);
        let now_us = ctx.now_us();
        let waits_us = self.awaited_us.map_or(0, |since_us| now_us - since_us);
        let acknowledged = ctx.coverage.count(Situation::WriteAcknowledged);
        let committed = self.committed;
        let is_long = waits_us > STALL_THRESHOLD_US + slack_us;
        let has_idle_leader = is_long && self.recovery.is_none() && has_idle_leader(ctx, hosts, network);
        match &mut self.recovery {
            Some(recovery)
                if acknowledged > recovery.acknowledged || committed.0 >= recovery.committed.0 + RECOVERY_COMMITS =>
            {
                self.recovery = None;
                WriteProgress::Recovered
            }
            Some(recovery) if now_us - recovery.since_us > RECOVERY_TIMEOUT_US + 10 * slack_us => {
                self.recovery = None;
                self.awaited_us = None;
                self.committed_us = now_us;
                WriteProgress::Unrecoverable
            }
            Some(recovery) if now_us - recovery.last_attempt_us > REMEDY_TIMEOUT_US + slack_us => {
                recovery.last_attempt_us = now_us;
                recovery.attempts += 1;
                WriteProgress::Stalled { attempts: recovery.attempts }
            }
            None if has_idle_leader => {
                // A healthy leader has nothing to commit, so this is not a stall. The clients are
                // merely waiting on unresponsive nodes.
                self.awaited_us = None;
                WriteProgress::Flowing { quiet_us: now_us - self.committed_us, is_awaited: false }
            }
            None if is_long => {
                ctx.log(|| "stalled");
                let since_us = now_us;
                let last_attempt_us = now_us;
                self.recovery = Some(Recovery { since_us, last_attempt_us, attempts: 0, acknowledged, committed });
                WriteProgress::Stalled { attempts: 0 }
            }
            _ => WriteProgress::Flowing { quiet_us: now_us - self.committed_us, is_awaited: waits_us > 0 },
        }
    }
}

/// Returns whether the cluster has an idle leader: a majority follows it, and it has nothing to
/// commit.
fn has_idle_leader(ctx: &Context<'_>, hosts: &Hosts, network: &Network) -> bool {
    let members = ctx.checker.members();
    let follows = |host: usize, leader: usize| {
        let this = &hosts[host];
        let known = this.node().and_then(|node| node.status().leader);
        !this.is_paused() && known == Some(node_id(leader)) && this.term() == hosts[leader].term()
    };
    let is_idle = |leader: usize| {
        let status = hosts[leader].node().map(Node::status);
        status.is_some_and(|status| status.role == Role::Leader && status.last.index == status.commit)
    };
    let leads = |leader: usize| {
        let passes = |from: usize, to: usize| !network.rules().is_cut(node_id(from), node_id(to));
        let is_connected = |host: usize| host == leader || (passes(host, leader) && passes(leader, host));
        is_idle(leader)
            && members.is_majority(|voter| {
                let host = host_index(voter);
                follows(host, leader) && is_connected(host)
            })
    };
    (0..hosts.len()).any(leads)
}
