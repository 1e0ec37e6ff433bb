//! What is forecast of operations comes true in simulated clusters: something is done at random moments of seeds with faults,
//! forecast from what nodes report, and what follows is compared.
//!
//! `FORECASTS=10000` tries so many, `FORECASTS_FROM=5000` begins with that seed. Forecasts that were wrong are printed.

use std::collections::BTreeMap;
use std::io::Write as _;

use raft_tui::insight::{forecast, forecast_sentence, judge, standing};
use raft_tui::model::{
    ClusterView, ExpectedWrites, Forecast, Judgement, LinkRule, Links, MemberOperation, MemberPlan, NodeView,
    ObservedOutcome, Operation, RunState, Target, grammar, impact,
};
use raft_tui::raft::NodeId;
use raft_tui::raft::rng::Rng;
use raft_tui::sim::{Intervention, InterventionStage, ReportedCluster, World};

use crate::support::reported::{self, Session, from_env};
use crate::support::sweep::sweep;

/// How many are tried where nobody says.
const FORECASTS: usize = 100;

fn one<T: Copy>(rng: &mut Rng, of: &[T]) -> Option<T> {
    of.get(rng.below(of.len().max(1) as u64) as usize).copied()
}

/// Something that an operator could ask for now.
fn draw(rng: &mut Rng, view: &ClusterView) -> Option<Operation> {
    let of = |state: fn(&RunState) -> bool| {
        view.nodes.iter().filter(|node| state(&node.run_state)).map(|node| node.id).collect::<Vec<_>>()
    };
    let up = of(|state| *state == RunState::Running);
    let all: Vec<_> = view.nodes.iter().map(|node| node.id).collect();
    // Leaders are what matters most.
    let leader = view.leader().map(|leader| leader.id).filter(|_| rng.chance(1, 3));
    let mut node = |nodes: &[NodeId]| leader.filter(|leader| nodes.contains(leader)).or_else(|| one(rng, nodes));
    let (a, b) = (node(&up)?, node(&all)?);
    let target = Target::Node(a);
    let link =
        [Links::One { from: a, to: b }, Links::One { from: b, to: a }, Links::Between(a, b), Links::Of(a), Links::All];
    let links = one(rng, &link)?;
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
        13 => Operation::SlowDisk { node: target, delay_us: ms },
        14 => Operation::FailDisk(target),
        15 => Operation::Restart(Target::Node(one(rng, &of(|state| matches!(state, RunState::Crashed { .. })))?)),
        16 => Operation::Unpause(Target::Node(one(rng, &of(|state| *state == RunState::Paused))?)),
        17 => {
            if rng.chance(1, 2) {
                Operation::Heal
            } else {
                Operation::HealLinks(links)
            }
        }
        18 => Operation::Transfer(Some(b).filter(|_| rng.chance(1, 2))),
        _ => Operation::Members(if rng.chance(1, 2) { MemberOperation::Remove(a) } else { MemberOperation::Demote(a) }),
    })
}

/// The same for the simulator.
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
        Operation::SlowDisk { node: Target::Node(node), delay_us } => Some(Intervention::SlowDisk(*node, *delay_us)),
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

/// What became of the forecasts of some seeds.
#[derive(Default)]
struct Tally {
    right: usize,
    unsure: usize,
    waits: usize,
    in_time: usize,
    /// How long the intervals were, in milliseconds.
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
        let (mut session, mut rng) = (Session::default(), Rng::new(seed));
        let mut open: Option<(Forecast, String)> = None;
        let mut intervene = |cluster: &ReportedCluster, stage: InterventionStage| {
            let view = session.view(cluster);
            match stage {
                InterventionStage::Ready => {
                    let operation = impact::resolve(&view, draw(&mut rng, &view)?);
                    let (predicted, intervention) =
                        (forecast(&view, &operation)?, intervention(&operation, &view, cluster)?);
                    let faults: Vec<_> =
                        view.links.iter().map(|link| format!("{} {:?}", link.links, link.rule)).collect();
                    let said = format!(
                        "seed {seed}, {:.1}s, {}\n  now {}\n  links {}\n  {}",
                        cluster.now_us as f64 / 1e6,
                        grammar::print(&operation),
                        standing(&view),
                        faults.join(", "),
                        forecast_sentence(&view, &predicted)
                    );
                    // What is on its way to a disk is committed after all.
                    let written = |node: &NodeView| node.own.as_ref()?.metrics.commit_latency.p99_us;
                    let writes_us = 4 * view.nodes.iter().filter_map(written).max().unwrap_or(0);
                    let watch_us = writes_us
                        + match predicted.writes {
                            ExpectedWrites::Wait { most_us, .. } => 2 * most_us,
                            ExpectedWrites::GoOn | ExpectedWrites::Stop | ExpectedWrites::Unsure => 1_000_000,
                        };
                    open = Some((predicted, said));
                    Some((intervention, watch_us))
                }
                InterventionStage::Finished(followed) => {
                    let (predicted, said) = open.take()?;
                    if followed.was_refused {
                        return None;
                    }
                    let said = format!("{said}\n  then {}", standing(&view));
                    let seen = ObservedOutcome {
                        leader: followed.leader,
                        commits: followed.commits,
                        waited_us: followed.waited_us,
                    };
                    self.note(&predicted, &said, seen);
                    None
                }
            }
        };
        // What is written comes from the simulator, all the time.
        let mut plan = reported::plan(seed);
        (plan.clients, plan.think_us) = (1, 500_000);
        let ended = World::new(plan, None).with_interventions(&mut intervene).run();
        assert_eq!(ended.violation, None, "seed {seed}");
    }

    fn note(&mut self, predicted: &Forecast, said: &str, seen: ObservedOutcome) {
        let judged = judge(predicted, seen);
        *self.kinds.entry((predicted.writes.name(), judged.name())).or_default() += 1;
        match judged {
            Judgement::Right { in_time, .. } => {
                self.right += 1;
                self.waits += usize::from(in_time.is_some());
                self.in_time += usize::from(in_time == Some(true));
                if let ExpectedWrites::Wait { least_us, most_us } = predicted.writes {
                    self.widths.push((most_us - least_us) / 1000);
                }
                if in_time == Some(false) {
                    self.late.push(format!("{said}\n  waited {} ms", seen.waited_us / 1000));
                }
            }
            Judgement::Undecided(_) => self.unsure += 1,
            Judgement::Wrong { claims, .. } => self.misses.push(format!("{said}\n  BUT {claims:?}: {seen:?}")),
        }
    }
}

#[test]
fn forecasts_come_true() {
    let (wanted, from) = (from_env("FORECASTS", sweep(8, FORECASTS)), from_env("FORECASTS_FROM", 0) as u64);
    let mut tally = Tally::default();
    let mut seeds = (from..).filter(|seed| !reported::plan(*seed).beyond_model);
    while tally.tried() < wanted {
        tally.run(seeds.next().expect("there are enough"));
    }
    tally.widths.sort_unstable();
    let told = format!(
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
        // Not captured: who asks for so many wants to know.
        let _ = writeln!(std::io::stdout(), "{told}\nLATE\n{}", tally.late.join("\n"));
    }
    // 99 and 90 of a hundred; a few are too few to count that.
    assert!(tally.misses.len() <= 1 + tally.tried() / 100, "{told}");
    assert!(tally.late.len() <= 3 + tally.waits / 10, "{told}");
}
