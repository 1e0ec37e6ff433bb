//! Lets tests observe a simulated cluster through its nodes' reports, and act on the cluster. This
//! is used to test how the console explains stalled writes and forecasts the effect of an action.
//!
//! A run with an observer ends when its fault phase does.

mod interventions;
mod stalls;

use self::interventions::Interventions;
pub(crate) use self::interventions::{Intervention, InterventionCallback, InterventionStage};
use self::stalls::Stalls;
pub(crate) use self::stalls::{StallObserver, StallRemedy, WriteProgress};
use super::clients::Clients;
use super::context::{Checked, Context};
use super::events::Action;
use super::faults::Nemesis;
use super::host::{Host, Hosts, host_index};
use super::network::Network;
use crate::node::meters::Metrics;
use crate::node::{ClientOutcome, NodeOutput};
use crate::raft::{NodeId, Status, Ticks};
use crate::transport::faults::{LinkRule, Links};

/// The state of a node's process, as its supervisor would see it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ProcessStatus {
    Up,
    Paused,
    Down,
    /// The node is down, and its disk is too damaged for it to start again.
    Lost,
}

/// The observable state of one simulated node.
#[derive(Clone, Debug)]
pub(crate) struct ReportedNode {
    pub running: ProcessStatus,
    /// The node's status and metrics, or `None` while it is down.
    pub report: Option<(Status, Metrics)>,
    pub heartbeat_ticks: Ticks,
    /// The minimum election timeout.
    pub election_timeout_ticks: Ticks,
    /// The extra write latency caused by a disk fault, in microseconds. `u64::MAX` means that
    /// writes never complete.
    pub disk_delay_us: Option<u64>,
}

impl ReportedNode {
    /// Returns the node's current observable state. `normal_us` is the disk latency without faults.
    fn new(host: &mut Host, now_us: u64, normal_us: u64) -> Self {
        let running = if host.is_paused() {
            ProcessStatus::Paused
        } else if host.is_up() {
            ProcessStatus::Up
        } else if host.cannot_restart() {
            ProcessStatus::Lost
        } else {
            ProcessStatus::Down
        };
        let report = host.status_and_metrics(now_us);
        let slower_us = host.disk_faults().rules().latency_us.saturating_sub(normal_us);
        let disk_delay_us = if host.disk_faults().is_stalled() { Some(u64::MAX) } else { Some(slower_us) };
        Self {
            running,
            report,
            heartbeat_ticks: host.options.heartbeat_ticks,
            election_timeout_ticks: host.options.election_timeout_ticks,
            disk_delay_us: disk_delay_us.filter(|us| *us > 0),
        }
    }
}

/// The observable state of all nodes and links.
#[derive(Clone, Debug)]
pub(crate) struct ReportedCluster {
    /// Virtual time in microseconds.
    pub now_us: u64,
    /// The nodes in order of their ids, which start at 1.
    pub nodes: Vec<ReportedNode>,
    /// The link rules caused by faults, excluding the baseline message loss.
    pub links: Vec<(Links, LinkRule)>,
}

impl ReportedCluster {
    fn new(ctx: &Context<'_>, hosts: &mut Hosts, network: &Network) -> Self {
        let now_us = ctx.now_us();
        let normal_us = ctx.plan.disk.latency_us;
        let baseline_loss = LinkRule::Loss { per_million: ctx.plan.baseline.loss_per_million };
        let links = network.rules().list().filter(|(_, rule)| *rule != baseline_loss).collect();
        let nodes = hosts.iter_mut().map(|host| ReportedNode::new(host, now_us, normal_us)).collect();
        Self { now_us, nodes, links }
    }

    /// Returns whether a node is running and not paused.
    pub(crate) fn is_up(&self, node: NodeId) -> bool {
        self.nodes.get(host_index(node)).is_some_and(|node| node.running == ProcessStatus::Up)
    }
}

#[derive(Clone, Copy)]
pub(super) enum ObserverEvent {
    /// Calls the observer's callback.
    Poll,
    /// Submits a write that no client waits for.
    BackgroundWrite,
}

pub(super) enum Observer<'a> {
    Stalls(Stalls<'a>),
    Interventions(Interventions<'a>),
}

impl<'a> Observer<'a> {
    pub(super) fn for_stalls(callback: StallObserver<'a>) -> Self {
        Self::Stalls(Stalls::new(callback))
    }

    pub(super) fn for_interventions(callback: InterventionCallback<'a>, seed: u64) -> Self {
        Self::Interventions(Interventions::new(callback, seed))
    }

    pub(super) fn start(&mut self, ctx: &mut Context<'_>) {
        ctx.observer.is_installed = true;
        match self {
            Self::Stalls(_) => Stalls::schedule_poll(ctx),
            Self::Interventions(interventions) => interventions.start(ctx),
        }
    }

    pub(super) fn handle(
        &mut self,
        ctx: &mut Context<'_>,
        hosts: &mut Hosts,
        network: &mut Network,
        clients: &mut Clients<'_>,
        nemesis: &mut Nemesis,
        event: ObserverEvent,
    ) -> Checked<Vec<Action>> {
        match (self, event) {
            (Self::Stalls(stalls), _) => Ok(stalls.poll(ctx, hosts, network, clients, nemesis)),
            (Self::Interventions(interventions), ObserverEvent::Poll) => {
                interventions.poll(ctx, hosts, network, nemesis)
            }
            (Self::Interventions(interventions), ObserverEvent::BackgroundWrite) => {
                Ok(interventions.submit_background_write(ctx, hosts))
            }
        }
    }

    pub(super) fn on_output(&mut self, host: usize, output: &NodeOutput) {
        let Self::Interventions(interventions) = self else { return };
        match output {
            NodeOutput::Answer(ticket, outcome) => {
                interventions.record_answer(host, *ticket, matches!(outcome, ClientOutcome::Applied { .. }));
            }
            NodeOutput::Transferred(ticket, outcome) => interventions.record_answer(host, *ticket, outcome.is_ok()),
            _ => {}
        }
    }
}

/// Keeps the active faults from ending at their scheduled time. The exceptions are message faults
/// and clock skew, which end now because nodes cannot report them.
fn freeze_faults(ctx: &Context<'_>, hosts: &mut Hosts, network: &mut Network, nemesis: &mut Nemesis) {
    nemesis.cancel_heals();
    network.message_faults().end();
    for host in hosts.iter_mut() {
        host.cancel_restart_and_crash();
        host.heal_clock(ctx);
    }
}

/// Ends all link and disk faults.
fn heal_all(hosts: &Hosts, network: &mut Network) -> Vec<Action> {
    network.heal_all();
    (0..hosts.len()).map(|host| Action::HealDisk { host }).collect()
}
