//! What a session would see of a simulated cluster, from what its nodes report.

use std::collections::BTreeMap;

use raft_tui::model::{ActiveFault, ClusterView, LinkState, LogFacts, NodeView, OwnReport, RunState, SessionMode};
use raft_tui::raft::{Configuration, NodeId};
use raft_tui::sim::{Limits, ProcessStatus, Profile, ReportedCluster, RunPlan};

/// A session over a simulated cluster: it keeps what nodes reported last.
#[derive(Default)]
pub struct Session {
    heard: BTreeMap<NodeId, OwnReport>,
}

impl Session {
    /// What a console would see.
    pub fn view(&mut self, cluster: &ReportedCluster) -> ClusterView {
        let mut nodes = Vec::new();
        for (id, node) in (1..).map(NodeId).zip(&cluster.nodes) {
            if let (ProcessStatus::Up, Some((status, metrics))) = (node.running, &node.report) {
                let report = OwnReport {
                    status: status.clone(),
                    metrics: metrics.clone(),
                    heartbeat_ticks: node.heartbeat_ticks,
                    election_timeout_ticks: node.election_timeout_ticks,
                    notes: Vec::new(),
                    traffic: None,
                    facts: LogFacts::default(),
                };
                self.heard.insert(id, report);
            }
            let run_state = match node.running {
                ProcessStatus::Up => RunState::Running,
                ProcessStatus::Paused => RunState::Paused,
                ProcessStatus::Down => RunState::Crashed { at_us: 0 },
                ProcessStatus::Lost => RunState::Halted { why: "it has lost its vote".to_owned() },
            };
            nodes.push(NodeView::new(id, run_state, self.heard.get(&id).cloned()));
        }
        let mut view = ClusterView { now_us: cluster.now_us, real_us: cluster.now_us, nodes, ..ClusterView::default() };
        view.session.mode = SessionMode::Own;
        view.members = members(&view);
        view.nodes.retain(|node| view.members.is_member(node.id));
        view.links = cluster.links.iter().map(|(links, rule)| LinkState { links: *links, rule: *rule }).collect();
        let fault = |text: &str, nodes, disk_delay_us| ActiveFault {
            text: text.to_owned(),
            nodes,
            disk_delay_us,
            own: true,
            ..ActiveFault::default()
        };
        if !view.links.is_empty() {
            view.faults.push(fault("faults of links", Vec::new(), None));
        }
        for (id, node) in (1..).map(NodeId).zip(&cluster.nodes) {
            // No write ends on a disk that stalls; a session would say how long each takes.
            let delay_us = node.disk_delay_us.map(|us| us.min(60_000_000));
            view.faults.extend(delay_us.map(|us| fault("slow-disk", vec![id], Some(us))));
        }
        view
    }
}

/// As the hub finds them: those of the leader, or else the newest; before the first report, all nodes.
fn members(view: &ClusterView) -> Configuration {
    let of = |node: &NodeView| node.status().map(|status| status.configuration.clone());
    let known = view.nodes.iter().filter_map(of).filter(|known| !known.voters().is_empty());
    let newest = || known.max_by_key(Configuration::index);
    let all = || Configuration::new(view.nodes.iter().map(|node| node.id));
    view.leader().and_then(of).or_else(newest).unwrap_or_else(all)
}

/// A seed with faults that last, so that there are more of them at a time.
pub fn plan(seed: u64) -> RunPlan {
    let profile = [Profile::Network, Profile::Disk, Profile::Crash, Profile::Everything][seed as usize % 4];
    let mut plan = RunPlan::draw(seed, profile, &Limits { clients: Some(2), ..Limits::default() });
    plan.faults.iter_mut().for_each(|fault| fault.for_us *= 4);
    // As all nodes of this program run.
    (plan.options.pre_vote, plan.options.check_quorum) = (true, true);
    plan
}

/// A number that somebody who wants more of a test has set.
pub fn from_env(name: &str, default: usize) -> usize {
    std::env::var(name).ok().and_then(|text| text.parse().ok()).unwrap_or(default)
}
