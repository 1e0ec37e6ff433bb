//! Tests that the console explains simulated write stalls from the nodes' reports alone, and that
//! its suggested remedies end the stalls.
//!
//! `STALLS=10000` sets the number of stalls, and `STALLS_FROM=5000` the first seed. Unexplained
//! stalls are printed.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io::Write as _;

use super::reported::{self, Session, from_env};
use crate::diagnosis::{NodeProblem, Reason, Verdict, diagnose, verdict};
use crate::model::{ClusterView, NodeView, Operation, Target};
use crate::raft::{NodeId, Role};
use crate::sim::{Limits, ProcessStatus, Profile, ReportedCluster, RunPlan, StallRemedy, World, WriteProgress};
use crate::util::sweep::sweep;

/// The number of stalls in a full test run, unless `STALLS` is set.
const STALLS: usize = 200;

/// Checks the console's explanation of a stall against the simulator's state. Returns what is wrong
/// with the explanation, or `None` if it is correct.
fn objection(reason: &Reason, view: &ClusterView, cluster: &ReportedCluster) -> Option<String> {
    let is_up = |node: NodeId| cluster.is_up(node);
    let can_reach = |one: NodeId, other: NodeId| {
        one == other || (is_up(one) && is_up(other) && !view.is_parted_by_rule(one, other))
    };
    let node = |node: NodeId| &cluster.nodes[node.0 as usize - 1];
    let of_nodes = reason.problems().iter().find(|(id, hold)| match hold {
        NodeProblem::Down => node(*id).running != ProcessStatus::Down,
        NodeProblem::Halted => node(*id).running != ProcessStatus::Lost,
        NodeProblem::Paused => node(*id).running != ProcessStatus::Paused,
        NodeProblem::Cut { from, to, .. } => !view.is_cut_by_rule(*from, *to),
        NodeProblem::Link { from, to, .. } => view.rules_on(*from, *to).next().is_none(),
        NodeProblem::Quarantined => !view.node(*id).is_some_and(NodeView::is_quarantined),
        NodeProblem::Disk { .. } => {
            let waits = node(*id).report.as_ref().is_some_and(|(_, metrics)| metrics.unsynced_us > Some(100_000));
            node(*id).disk_delay_us.is_none() && !waits
        }
        NodeProblem::NoData | NodeProblem::Starting => true,
        _ => !is_up(*id),
    });
    if let Some((id, hold)) = of_nodes {
        return Some(format!("{id} is not {}", hold.name()));
    }
    let leads = |node: &NodeView| {
        let follows = |other: NodeId| {
            view.node(other).is_some_and(|other| other.leader == Some(node.id) && other.term == node.term)
        };
        is_up(node.id)
            && node.role == Some(Role::Leader)
            && view.members.is_majority(|voter| follows(voter) && can_reach(voter, node.id))
    };
    let is_led = view.nodes.iter().any(leads);
    let is_wrong = match reason {
        Reason::TooFewRunning { .. } => view.members.is_majority(is_up),
        Reason::Partitioned { .. } => {
            view.nodes.iter().any(|node| is_up(node.id) && view.members.is_majority(|other| can_reach(node.id, other)))
        }
        Reason::LeaderCutOff { leader, .. } => !is_up(*leader),
        Reason::NotReplicated { .. } | Reason::EarlierTerm { .. } | Reason::Committing { .. } => {
            !view.nodes.iter().any(|node| is_up(node.id) && node.role == Some(Role::Leader))
        }
        Reason::ClockStopped | Reason::NoReports { .. } | Reason::LeaderNotReporting { .. } => true,
        _ => is_led,
    };
    is_wrong.then(|| format!("{} is not true", reason.name()))
}

/// The results of all stalls so far.
#[derive(Default)]
struct Tally {
    reasons: BTreeMap<&'static str, usize>,
    stalls: usize,
    misses: Vec<String>,
    /// The times at which the console reported a problem in a healthy cluster.
    alarms: Vec<String>,
}

/// The explanations given for the current stall.
#[derive(Default)]
struct CurrentStall {
    log: String,
    is_wrong: bool,
}

fn to_remedy(operation: &Operation) -> Option<StallRemedy> {
    match operation {
        Operation::Heal => Some(StallRemedy::Heal),
        Operation::Restart(Target::Node(node)) => Some(StallRemedy::Restart(*node)),
        Operation::Restart(Target::All) => Some(StallRemedy::RestartAll),
        Operation::Unpause(Target::Node(node)) => Some(StallRemedy::Unpause(*node)),
        _ => None,
    }
}

impl Tally {
    /// Runs a seed, checks the explanation of each stall and applies the suggested remedy.
    fn run(&mut self, seed: u64) {
        let mut session = Session::default();
        let mut open = CurrentStall::default();
        let mut observe = |cluster: &ReportedCluster, flow: WriteProgress| {
            let view = session.view(cluster);
            match flow {
                WriteProgress::Stalled { attempts } => {
                    let why = Some(diagnose(&view, None)).filter(|why| !why.verdict.is_healthy());
                    let (name, sentence) = why.as_ref().map_or_else(
                        || ("none", "nothing is wrong".to_owned()),
                        |why| (why.reason.name(), why.message()),
                    );
                    let _ = write!(
                        open.log,
                        "\n  {:.1}s {} {name}: {sentence}",
                        cluster.now_us as f64 / 1e6,
                        verdict(&view)
                    );
                    if attempts == 0 {
                        *self.reasons.entry(name).or_default() += 1;
                        let objection = why
                            .as_ref()
                            .map_or_else(|| Some("a stall".to_owned()), |why| objection(&why.reason, &view, cluster));
                        open.is_wrong = objection.is_some();
                        open.log += &objection.map_or_else(String::new, |objection| format!("\n  BUT {objection}"));
                    }
                    return why.and_then(|why| to_remedy(&why.remedy?));
                }
                WriteProgress::Recovered | WriteProgress::Unrecoverable => {
                    let case = std::mem::take(&mut open);
                    self.stalls += 1;
                    if case.is_wrong || flow == WriteProgress::Unrecoverable {
                        self.misses.push(format!("seed {seed}, {flow:?}:{}", case.log));
                    }
                }
                WriteProgress::Flowing { .. } => {}
            }
            None
        };
        let report = World::new(reported::plan(seed), None).with_stall_observer(&mut observe).run();
        if !reported::plan(seed).beyond_model {
            assert_eq!(report.violation, None, "seed {seed}");
        }
    }
}

#[test]
#[ignore = "slow"]
fn blocked_writes_get_true_diagnosis_and_remedy_in_99_percent_of_cases() {
    let wanted = from_env("STALLS", sweep(3, STALLS));
    let first_seed = from_env("STALLS_FROM", 0) as u64;
    let mut tally = Tally::default();
    let mut seeds = (first_seed..).filter(|seed| !reported::plan(*seed).beyond_model);
    while tally.stalls < wanted {
        tally.run(seeds.next().expect("the seed range is endless"));
    }
    let right = tally.stalls - tally.misses.len();
    let misses = tally.misses.join("\n");
    let summary = format!("{right} of {} stalls explained and ended: {:?}\n{misses}", tally.stalls, tally.reasons);
    if std::env::var_os("STALLS").is_some() {
        // Bypass the test harness's output capture, so that a passing run also shows its totals.
        let _ = writeln!(std::io::stdout(), "{summary}");
    }
    assert!(right * 100 >= tally.stalls * 99, "{summary}");
}

#[test]
fn healthy_cluster_is_never_reported_as_stalled() {
    let mut tally = Tally::default();
    for seed in 0..sweep(1, 16) {
        let mut session = Session::default();
        let mut has_led = false;
        let mut observe = |cluster: &ReportedCluster, _: WriteProgress| {
            let view = session.view(cluster);
            let verdict = verdict(&view);
            has_led |= verdict.is_healthy();
            if (has_led && !verdict.is_healthy()) || matches!(verdict, Verdict::Stalled { .. }) {
                let why = diagnose(&view, None).message();
                tally.alarms.push(format!("seed {seed} at {} us: {verdict}: {why:?}", cluster.now_us));
            }
            None
        };
        let plan = RunPlan::draw(seed, Profile::Quiet, &Limits::default());
        let report = World::new(plan, None).with_stall_observer(&mut observe).run();
        assert_eq!(report.violation, None, "seed {seed}");
        assert!(has_led, "seed {seed}");
    }
    assert!(tally.alarms.is_empty(), "{}", tally.alarms.join("\n"));
}
