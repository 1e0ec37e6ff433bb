//! Feeds delayed and incomplete reports from simulated nodes to the live safety checker, under
//! every kind of fault.

use std::collections::{BTreeMap, VecDeque};

use crate::model::LogFacts;
use crate::raft::rng::Rng;
use crate::raft::status::Status;
use crate::raft::{Event, NodeId};
use crate::safety::live::{LiveChecker, ReportCoverage, SafetyReport, SafetyRule, SafetyVerdict};
use crate::sim::{Limits, Profile, RunPlan, TurnReport, World};

const PROFILES: [Profile; 5] = [Profile::Quiet, Profile::Network, Profile::Disk, Profile::Crash, Profile::Everything];

/// The reports in flight from one node to the console, oldest first.
type PendingReports = VecDeque<(u64, Status, LogFacts, Vec<Event>)>;

/// A console that receives each node's reports late, and loses two thirds of them.
struct Console {
    checker: LiveChecker,
    rng: Rng,
    nodes: BTreeMap<NodeId, PendingReports>,
}

impl Console {
    fn receive(&mut self, report: &TurnReport<'_>) {
        let node = self.nodes.entry(report.status.id).or_default();
        if self.rng.chance(1, 3) {
            let events = report.events.iter().map(|event| (*event).clone()).collect();
            node.push_back((report.at_us, report.status.clone(), report.facts.clone(), events));
        }
        // Deliver some of the queued reports of a random node.
        let arriving = self.rng.below(self.nodes.len() as u64) as usize;
        let (id, queue) = self.nodes.iter_mut().nth(arriving).expect("the index should be in range");
        for _ in 0..self.rng.below(6) {
            let Some((at_us, status, facts, events)) = queue.pop_front() else { break };
            for event in &events {
                self.checker.event(*id, event);
            }
            self.checker.report(&SafetyReport {
                status: &status,
                log_hashes: &facts.hashes,
                acknowledged: facts.acknowledged,
                at_us,
            });
        }
    }
}

#[test]
#[ignore = "slow"]
fn live_checker_has_no_false_positives() {
    let mut checks = BTreeMap::<SafetyRule, u64>::new();
    for seed in 0..20 {
        let plan = RunPlan::draw(seed, PROFILES[seed as usize % PROFILES.len()], &Limits::default());
        if plan.beyond_model {
            continue;
        }
        let mut console = Console { checker: LiveChecker::default(), rng: Rng::new(seed), nodes: BTreeMap::new() };
        let mut sink = |report: &TurnReport<'_>| console.receive(report);
        let result = World::new(plan, None).with_reports(&mut sink).run();
        assert_eq!(result.violation, None, "seed {seed}");
        let board = console.checker.view(ReportCoverage::default());
        assert_eq!(board.verdict(), SafetyVerdict::Ok, "seed {seed}: {board:#?}");
        for line in board.rules {
            *checks.entry(line.rule).or_default() += line.checks;
        }
    }
    for (rule, checks) in checks {
        // These rules are never checked here, because the checker receives no client operations.
        let needs_clients = matches!(rule, SafetyRule::Durability | SafetyRule::Linearizability);
        assert!(needs_clients || checks > 30, "{rule:?}: {checks}");
    }
}
