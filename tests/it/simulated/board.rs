//! The judge of clusters that run, fed with what simulated nodes could report: late, with gaps, under every fault.

use std::collections::{BTreeMap, VecDeque};

use raft_tui::check::live::{LiveJudge, SafetyReport, SafetyRule, SafetyVerdict, Silence};
use raft_tui::model::LogFacts;
use raft_tui::raft::rng::Rng;
use raft_tui::raft::status::Status;
use raft_tui::raft::{Event, NodeId};
use raft_tui::sim::{Limits, Profile, RunPlan, TurnReport, World};

const PROFILES: [Profile; 5] = [Profile::Quiet, Profile::Network, Profile::Disk, Profile::Crash, Profile::Everything];

/// What is on its way from a node to the console, in order.
type OnItsWay = VecDeque<(u64, Status, LogFacts, Vec<Event>)>;

/// A console that hears each node late, and loses two thirds of its reports.
struct Console {
    judge: LiveJudge,
    rng: Rng,
    nodes: BTreeMap<NodeId, OnItsWay>,
}

impl Console {
    fn hears(&mut self, report: &TurnReport<'_>) {
        let node = self.nodes.entry(report.status.id).or_default();
        if self.rng.chance(1, 3) {
            let events = report.events.iter().map(|event| (*event).clone()).collect();
            node.push_back((report.at_us, report.status.clone(), report.facts.clone(), events));
        }
        // Any node's reports may arrive now.
        let arriving = self.rng.below(self.nodes.len() as u64) as usize;
        let (id, queue) = self.nodes.iter_mut().nth(arriving).expect("it is one of them");
        for _ in 0..self.rng.below(6) {
            let Some((at_us, status, facts, events)) = queue.pop_front() else { break };
            for event in &events {
                self.judge.event(*id, event);
            }
            self.judge.report(&SafetyReport {
                status: &status,
                marks: &facts.marks,
                acknowledged: facts.acknowledged,
                at_us,
            });
        }
    }
}

#[test]
#[ignore = "slow"]
fn no_fault_that_a_correct_cluster_survives_is_called_a_violation() {
    let mut checks = BTreeMap::<SafetyRule, u64>::new();
    for seed in 0..20 {
        let plan = RunPlan::draw(seed, PROFILES[seed as usize % PROFILES.len()], &Limits::default());
        if plan.beyond_model {
            continue;
        }
        let mut console = Console { judge: LiveJudge::default(), rng: Rng::new(seed), nodes: BTreeMap::new() };
        let mut sink = |report: &TurnReport<'_>| console.hears(report);
        let ended = World::new(plan, None).with_reports(&mut sink).run();
        assert_eq!(ended.violation, None, "seed {seed}");
        let board = console.judge.view(Silence::default());
        assert_eq!(board.verdict(), SafetyVerdict::Ok, "seed {seed}: {board:#?}");
        for line in board.rules {
            *checks.entry(line.rule).or_default() += line.checks;
        }
    }
    for (rule, checks) in checks {
        // Nobody tells this judge of clients.
        let is_of_clients = matches!(rule, SafetyRule::Durability | SafetyRule::Linearizability);
        assert!(is_of_clients || checks > 30, "{rule:?}: {checks}");
    }
}
