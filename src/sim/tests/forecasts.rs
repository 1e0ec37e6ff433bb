//! Tests the console's forecasts. Random operations are applied to simulated clusters with faults,
//! and each result is compared with the forecast that was made from the nodes' reports.
//!
//! `FORECASTS=10000` sets the number of forecasts, and `FORECASTS_FROM=5000` the first seed. Wrong
//! forecasts are printed.

use std::collections::BTreeMap;
use std::io::Write as _;

use super::reported::{self, Session, from_env};
use crate::diagnosis::{describe_forecast, evaluate_forecast, forecast, stable_summary};
use crate::model::{
    ClusterView, ExpectedWrites, Forecast, ForecastEvaluation, LinkRule, Links, MemberOperation, MemberPlan, NodeView,
    ObservedOutcome, Operation, RunState, Target, grammar, impact,
};
use crate::raft::NodeId;
use crate::raft::rng::Rng;
use crate::sim::{Intervention, InterventionStage, ReportedCluster, World};
use crate::util::sweep::sweep;
use crate::util::time::ClusterDuration;

/// The number of forecasts in a full test run, unless `FORECASTS` is set.
const FORECASTS: usize = 100;

fn pick<T: Copy>(rng: &mut Rng, items: &[T]) -> Option<T> {
    items.get(rng.below(items.len().max(1) as u64) as usize).copied()
}

/// Draws a random operation that an operator could request in this state.
fn draw(rng: &mut Rng, view: &ClusterView) -> Option<Operation> {
    let nodes_in = |state: fn(&RunState) -> bool| {
        view.nodes.iter().filter(|node| state(&node.run_state)).map(|node| node.id).collect::<Vec<_>>()
    };
    let up = nodes_in(|state| *state == RunState::Running);
    let all: Vec<_> = view.nodes.iter().map(|node| node.id).collect();
    // Prefer the leader, because operations on it have the largest effects.
    let leader = view.leader().map(|leader| leader.id).filter(|_| rng.chance(1, 3));
    let mut node = |nodes: &[NodeId]| leader.filter(|leader| nodes.contains(leader)).or_else(|| pick(rng, nodes));
    let a = node(&up)?;
    let b = node(&all)?;
    let target = Target::Node(a);
    let link =
        [Links::One { from: a, to: b }, Links::One { from: b, to: a }, Links::Between(a, b), Links::Of(a), Links::All];
    let links = pick(rng, &link)?;
    let ms = 1000 << rng.below(10);
    Some(match rng.below(20) {
        0..=2 => Operation::Crash(target),
        3 | 4 => Operation::Pause(target),
        5 | 6 => Operation::Isolate(target),
        7 | 8 => {
            let sides = 2 + rng.below(2);
            let mut groups = vec![Vec::new(); sides as usize];
            for node in all {
                groups[rng.below(sides) as usize].push(node);
            }
            groups.retain(|group| !group.is_empty());
            Operation::Partition(groups)
        }
        9 | 10 => Operation::Link { links, rule: LinkRule::Cut { kind: None } },
        11 => Operation::Link { links, rule: LinkRule::Delay { delay_us: ms, jitter_us: ms / 4 } },
        12 => Operation::Link { links, rule: LinkRule::Loss { per_million: 10_000 << rng.below(8) } },
        13 => Operation::SlowDisk { node: target, delay: ClusterDuration::from_micros(ms) },
        14 => Operation::FailDisk(target),
        15 => {
            Operation::Restart(Target::Node(pick(rng, &nodes_in(|state| matches!(state, RunState::Crashed { .. })))?))
        }
        16 => Operation::Unpause(Target::Node(pick(rng, &nodes_in(|state| *state == RunState::Paused))?)),
        17 => {
            if rng.chance(1, 2) {
                Operation::Heal
            } else {
                Operation::HealLinks(links)
            }
        }
        18 => Operation::Transfer(rng.chance(1, 2).then_some(b)),
        _ => Operation::Members(if rng.chance(1, 2) { MemberOperation::Remove(a) } else { MemberOperation::Demote(a) }),
    })
}

/// Translates a console operation into an action of the simulator.
fn intervention(operation: &Operation, view: &ClusterView, cluster: &ReportedCluster) -> Option<Intervention> {
    let cut = LinkRule::Cut { kind: None };
    let with = |new: Vec<(Links, LinkRule)>, keep: &dyn Fn(&(Links, LinkRule)) -> bool| {
        let kept = cluster.links.iter().copied().filter(keep);
        Some(Intervention::SetLinks(kept.chain(new).collect()))
    };
    match operation {
        Operation::Crash(Target::Node(node)) => Some(Intervention::Crash(*node)),
        Operation::Pause(Target::Node(node)) => Some(Intervention::Pause(*node)),
        Operation::Restart(Target::Node(node)) => Some(Intervention::Restart(*node)),
        Operation::Unpause(Target::Node(node)) => Some(Intervention::Unpause(*node)),
        Operation::FailDisk(Target::Node(node)) => Some(Intervention::FailDisk(*node)),
        Operation::SlowDisk { node: Target::Node(node), delay } => {
            Some(Intervention::SlowDisk(*node, delay.as_micros()))
        }
        Operation::Isolate(Target::Node(node)) => with(vec![(Links::Of(*node), cut)], &|_| true),
        Operation::Link { links, rule } => with(vec![(*links, *rule)], &|_| true),
        Operation::Partition(groups) => {
            let side = |node: &NodeId| groups.iter().position(|group| group.contains(node));
            let apart = |from: &NodeId, to: &NodeId| groups.len() > 1 && side(from) != side(to);
            let ids = || view.nodes.iter().map(|node| node.id);
            let pairs = ids().flat_map(|from| ids().map(move |to| (from, to)));
            let apart = pairs.filter(|(from, to)| apart(from, to));
            with(apart.map(|(from, to)| (Links::One { from, to }, cut)).collect(), &|(_, rule)| *rule != cut)
        }
        Operation::Heal => Some(Intervention::Heal),
        Operation::HealLinks(links) => with(Vec::new(), &|(one, _)| match one {
            Links::One { from, to } => !links.covers(*from, *to),
            _ => true,
        }),
        Operation::Transfer(to) => Some(Intervention::Transfer(*to)),
        Operation::Members(change) => {
            Some(Intervention::ChangeMembers(MemberPlan::of(view, change).ok()?.steps.pop()?))
        }
        _ => None,
    }
}

/// The results of all forecasts so far.
#[derive(Default)]
struct Tally {
    right: usize,
    unsure: usize,
    waits: usize,
    in_time: usize,
    /// The width of each predicted range of waiting times, in milliseconds.
    widths: Vec<u64>,
    kinds: BTreeMap<(&'static str, &'static str), usize>,
    misses: Vec<String>,
    late: Vec<String>,
}

impl Tally {
    const fn tried(&self) -> usize {
        self.right + self.misses.len()
    }

    fn run(&mut self, seed: u64) {
        let mut session = Session::default();
        let mut rng = Rng::new(seed);
        let mut open: Option<(Forecast, String)> = None;
        let mut intervene = |cluster: &ReportedCluster, stage: InterventionStage| {
            let view = session.view(cluster);
            match stage {
                InterventionStage::Ready => {
                    let operation = impact::resolve(&view, draw(&mut rng, &view)?);
                    let predicted = forecast(&view, &operation)?;
                    let intervention = intervention(&operation, &view, cluster)?;
                    let faults: Vec<_> =
                        view.links.iter().map(|link| format!("{} {:?}", link.links, link.rule)).collect();
                    let description = format!(
                        "seed {seed}, {:.1}s, {}\n  now {}\n  links {}\n  {}",
                        cluster.now_us as f64 / 1e6,
                        grammar::print(&operation),
                        stable_summary(&view),
                        faults.join(", "),
                        describe_forecast(&view, &predicted)
                    );
                    // Writes in flight may still commit, so observe until they have completed.
                    let written = |node: &NodeView| node.native.as_ref()?.metrics.commit_latency.p99;
                    let writes = 4 * view.nodes.iter().filter_map(written).max().unwrap_or_default();
                    let watch = writes
                        + match predicted.writes {
                            ExpectedWrites::Wait { max, .. } => 2 * max,
                            ExpectedWrites::Continue | ExpectedWrites::Stop | ExpectedWrites::Unsure => {
                                ClusterDuration::from_secs(1)
                            }
                        };
                    open = Some((predicted, description));
                    Some((intervention, watch.as_micros()))
                }
                InterventionStage::Finished(result) => {
                    let (predicted, description) = open.take()?;
                    if result.was_refused {
                        return None;
                    }
                    let description = format!("{description}\n  then {}", stable_summary(&view));
                    let seen = ObservedOutcome {
                        leader: result.leader,
                        commits: result.commits,
                        waited: ClusterDuration::from_micros(result.waited_us),
                    };
                    self.record(&predicted, &description, seen);
                    None
                }
            }
        };
        // The simulator submits background writes continuously, so one slow client is enough.
        let mut plan = reported::plan(seed);
        plan.clients = 1;
        plan.think_us = 500_000;
        let report = World::new(plan, None).with_interventions(&mut intervene).run();
        assert_eq!(report.violation, None, "seed {seed}");
    }

    fn record(&mut self, predicted: &Forecast, description: &str, seen: ObservedOutcome) {
        let judged = evaluate_forecast(predicted, seen);
        *self.kinds.entry((predicted.writes.name(), judged.name())).or_default() += 1;
        match judged {
            ForecastEvaluation::Correct { in_time, .. } => {
                self.right += 1;
                self.waits += usize::from(in_time.is_some());
                self.in_time += usize::from(in_time == Some(true));
                if let ExpectedWrites::Wait { min, max } = predicted.writes {
                    self.widths.push(max.saturating_sub(min).as_millis());
                }
                if in_time == Some(false) {
                    self.late.push(format!("{description}\n  waited {} ms", seen.waited.as_millis()));
                }
            }
            ForecastEvaluation::Inconclusive(_) => self.unsure += 1,
            ForecastEvaluation::Wrong { claims, .. } => {
                self.misses.push(format!("{description}\n  BUT {claims:?}: {seen:?}"));
            }
        }
    }
}

#[test]
#[ignore = "slow"]
fn predicted_effects_of_actions_match_simulation_in_99_percent_of_cases() {
    let wanted = from_env("FORECASTS", sweep(8, FORECASTS));
    let first_seed = from_env("FORECASTS_FROM", 0) as u64;
    let mut tally = Tally::default();
    let mut seeds = (first_seed..).filter(|seed| !reported::plan(*seed).beyond_model);
    while tally.tried() < wanted {
        tally.run(seeds.next().expect("the seed range is endless"));
    }
    tally.widths.sort_unstable();
    let summary = format!(
        "{} of {} forecasts right, {} more claimed nothing; {} of {} pauses in the expected range \
         (median interval {:?} ms): {:?}\n{}",
        tally.right,
        tally.tried(),
        tally.unsure,
        tally.in_time,
        tally.waits,
        tally.widths.get(tally.widths.len() / 2),
        tally.kinds,
        tally.misses.join("\n")
    );
    if std::env::var_os("FORECASTS").is_some() {
        // Bypass the test harness's output capture, so that a passing run also shows its totals.
        let _ = writeln!(std::io::stdout(), "{summary}\nLATE\n{}", tally.late.join("\n"));
    }
    // 99% of the forecasts must be right, and 90% of the waits must be in the predicted range. The
    // added constants allow for chance in small samples.
    assert!(tally.misses.len() <= 1 + tally.tried() / 100, "{summary}");
    assert!(tally.late.len() <= 3 + tally.waits / 10, "{summary}");
}
