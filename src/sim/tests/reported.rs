//! Builds a console's view of a simulated cluster from the reports of its nodes.

use std::collections::BTreeMap;

use crate::model::{ActiveFault, ClusterView, LinkState, LogFacts, NativeReport, NodeView, RunState, SessionMode};
use crate::raft::{Configuration, NodeId};
use crate::sim::{Limits, ProcessStatus, Profile, ReportedCluster, RunPlan};
use crate::util::time::{ClusterDuration, ClusterTime, RealTime};

/// A stand-in for a console session, which keeps the latest report of each node.
#[derive(Default)]
pub(super) struct Session {
    last_reports: BTreeMap<NodeId, NativeReport>,
}

impl Session {
    /// Returns the view that a console would show.
    pub(super) fn view(&mut self, cluster: &ReportedCluster) -> ClusterView {
        let mut nodes = Vec::new();
        for (id, node) in (1..).map(NodeId).zip(&cluster.nodes) {
            if let (ProcessStatus::Up, Some((status, metrics))) = (node.running, &node.report) {
                let report = NativeReport {
                    damage: None,
                    status: status.clone(),
                    metrics: metrics.clone(),
                    heartbeat_ticks: node.heartbeat_ticks,
                    election_timeout_ticks: node.election_timeout_ticks,
                    notes: Vec::new(),
                    traffic: None,
                    facts: LogFacts::default(),
                };
                self.last_reports.insert(id, report);
            }
            let run_state = match node.running {
                ProcessStatus::Up => RunState::Running,
                ProcessStatus::Paused => RunState::Paused,
                ProcessStatus::Down => RunState::Crashed { at: RealTime::ZERO },
                ProcessStatus::Lost => RunState::Halted { reason: "it has lost its vote".into(), cause: None },
            };
            nodes.push(NodeView::new(id, run_state, self.last_reports.get(&id).cloned()));
        }
        let mut view = ClusterView {
            now: ClusterTime::from_micros(cluster.now_us),
            real_now: RealTime::from_micros(cluster.now_us),
            nodes,
            ..ClusterView::default()
        };
        view.session.mode = SessionMode::Owner;
        view.members = members(&view);
        view.nodes.retain(|node| view.members.is_member(node.id));
        view.links = cluster.links.iter().map(|(links, rule)| LinkState { links: *links, rule: *rule }).collect();
        let fault = |text: &str, nodes, disk_delay| ActiveFault {
            text: text.to_owned(),
            nodes,
            disk_delay,
            is_ours: true,
            ..ActiveFault::default()
        };
        if !view.links.is_empty() {
            view.faults.push(fault("faults of links", Vec::new(), None));
        }
        for (id, node) in (1..).map(NodeId).zip(&cluster.nodes) {
            // A stalled disk has an infinite delay. Cap it, because a real console session reports
            // a finite delay.
            let delay_us = node.disk_delay_us.map(|us| us.min(60_000_000));
            view.faults.extend(delay_us.map(|us| fault("slow-disk", vec![id], Some(ClusterDuration::from_micros(us)))));
        }
        view
    }
}

/// Chooses the cluster configuration as the real console does: the leader's, or else the newest one
/// reported. Before the first report, all nodes count as members.
fn members(view: &ClusterView) -> Configuration {
    let reported_by = |node: &NodeView| node.status().map(|status| status.configuration.clone());
    let known = view.nodes.iter().filter_map(reported_by).filter(|known| !known.voters().is_empty());
    let newest = || known.max_by_key(Configuration::index);
    let all = || Configuration::new(view.nodes.iter().map(|node| node.id));
    view.leader().and_then(reported_by).or_else(newest).unwrap_or_else(all)
}

/// Draws a plan whose faults last four times as long as usual, so that more of them overlap.
pub(super) fn plan(seed: u64) -> RunPlan {
    let profile = [Profile::Network, Profile::Disk, Profile::Crash, Profile::Everything][seed as usize % 4];
    let mut plan = RunPlan::draw(seed, profile, &Limits { clients: Some(2), ..Limits::default() });
    plan.faults.iter_mut().for_each(|fault| fault.for_us *= 4);
    // Real nodes always run with PreVote and CheckQuorum.
    plan.options.pre_vote = true;
    plan.options.check_quorum = true;
    // These reports carry no alarms, which are how a console learns of a full disk.
    plan.fills_disks = false;
    plan
}

/// Reads a number from an environment variable.
pub(super) fn from_env(name: &str, default: usize) -> usize {
    std::env::var(name).ok().and_then(|text| text.parse().ok()).unwrap_or(default)
}
