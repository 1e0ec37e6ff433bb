//! Stalls of simulated clusters are explained from what nodes report, and what is named as the fix makes writes flow.
//!
//! `STALLS=10000` looks at so many, `STALLS_FROM=5000` begins with that seed. Stalls that are not explained are printed.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io::Write as _;

use raft_tui::insight::{Hold, Reason, Verdict, explain, verdict};
use raft_tui::model::{ClusterView, NodeView, Operation, Target};
use raft_tui::raft::{NodeId, Role};
use raft_tui::sim::{Limits, ProcessStatus, Profile, ReportedCluster, RunPlan, StallRemedy, World, WriteProgress};

use crate::support::reported::{self, Session, from_env};
use crate::support::sweep::sweep;

/// How many stalls are looked at where nobody says.
const STALLS: usize = 200;

/// What the simulator says to a reason: nothing, or what is wrong with it.
fn objection(reason: &Reason, view: &ClusterView, cluster: &ReportedCluster) -> Option<String> {
    let is_up = |node: NodeId| cluster.is_up(node);
    let meets =
        |one: NodeId, other: NodeId| one == other || is_up(one) && is_up(other) && view.are_connected(one, other);
    let node = |node: NodeId| &cluster.nodes[node.0 as usize - 1];
    let of_nodes = reason.missing().iter().find(|(id, hold)| match hold {
        Hold::Down => node(*id).running != ProcessStatus::Down,
        Hold::Halted => node(*id).running != ProcessStatus::Lost,
        Hold::Paused => node(*id).running != ProcessStatus::Paused,
        Hold::Cut { from, to } => !view.is_cut(*from, *to),
        Hold::Link { from, to, .. } => view.rules_on(*from, *to).next().is_none(),
        Hold::Quarantined => !view.node(*id).is_some_and(NodeView::is_quarantined),
        Hold::Disk { .. } => {
            let waits = node(*id).report.as_ref().is_some_and(|(_, metrics)| metrics.unsynced_us > Some(100_000));
            node(*id).disk_delay_us.is_none() && !waits
        }
        Hold::Unheard | Hold::Starting => true,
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
            && view.members.is_majority(|voter| follows(voter) && meets(voter, node.id))
    };
    let is_led = view.nodes.iter().any(leads);
    let is_wrong = match reason {
        Reason::TooFewRun { .. } => view.members.is_majority(is_up),
        Reason::Apart { .. } => {
            view.nodes.iter().any(|node| is_up(node.id) && view.members.is_majority(|other| meets(node.id, other)))
        }
        Reason::LeaderCutOff { leader, .. } => !is_up(*leader),
        Reason::NotReplicated { .. } | Reason::EarlierTerm { .. } | Reason::Committing { .. } => {
            !view.nodes.iter().any(|node| is_up(node.id) && node.role == Some(Role::Leader))
        }
        Reason::ClockStopped | Reason::ViewLost { .. } | Reason::LeaderUnheard { .. } => true,
        _ => is_led,
    };
    is_wrong.then(|| format!("{} is not true", reason.name()))
}

/// What became of the stalls of some seeds.
#[derive(Default)]
struct Tally {
    reasons: BTreeMap<&'static str, usize>,
    stalls: usize,
    misses: Vec<String>,
    /// Looks at which writes were said to be stalled although they flowed.
    alarms: Vec<String>,
}

/// The stall that is open.
#[derive(Default)]
struct Case {
    log: String,
    is_wrong: bool,
}

fn cure(operation: &Operation) -> Option<StallRemedy> {
    match operation {
        Operation::Heal => Some(StallRemedy::Heal),
        Operation::Restart(Target::Node(node)) => Some(StallRemedy::Restart(*node)),
        Operation::Restart(Target::All) => Some(StallRemedy::RestartAll),
        Operation::Unpause(Target::Node(node)) => Some(StallRemedy::Unpause(*node)),
        _ => None,
    }
}

impl Tally {
    /// Runs a seed, and asks for the reason of each stall and for what to do.
    fn run(&mut self, seed: u64) {
        let (mut session, mut open) = (Session::default(), Case::default());
        let mut look = |cluster: &ReportedCluster, flow: WriteProgress| {
            let view = session.view(cluster);
            match flow {
                WriteProgress::Stalled { attempts } => {
                    let why = explain(&view);
                    let (name, sentence) = why.as_ref().map_or_else(
                        || ("none", "nothing is wrong".to_owned()),
                        |why| (why.reason.name(), why.sentence()),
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
                    return why.and_then(|why| cure(&why.remedy?));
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
        let ended = World::new(reported::plan(seed), None).with_stall_observer(&mut look).run();
        if !reported::plan(seed).beyond_model {
            assert_eq!(ended.violation, None, "seed {seed}");
        }
    }
}

#[test]
fn stalls_are_explained_and_what_is_named_ends_them() {
    let (wanted, from) = (from_env("STALLS", sweep(3, STALLS)), from_env("STALLS_FROM", 0) as u64);
    let mut tally = Tally::default();
    let mut seeds = (from..).filter(|seed| !reported::plan(*seed).beyond_model);
    while tally.stalls < wanted {
        tally.run(seeds.next().expect("there are enough"));
    }
    let right = tally.stalls - tally.misses.len();
    let misses = tally.misses.join("\n");
    let told = format!("{right} of {} stalls explained and ended: {:?}\n{misses}", tally.stalls, tally.reasons);
    if std::env::var_os("STALLS").is_some() {
        // Not captured: who asks for so many wants to know.
        let _ = writeln!(std::io::stdout(), "{told}");
    }
    assert!(right * 100 >= tally.stalls * 99, "{told}");
}

#[test]
fn nothing_is_called_stalled_where_nothing_is_wrong() {
    let mut tally = Tally::default();
    for seed in 0..sweep(1, 16) {
        let (mut session, mut has_led) = (Session::default(), false);
        let mut look = |cluster: &ReportedCluster, _: WriteProgress| {
            let view = session.view(cluster);
            let verdict = verdict(&view);
            has_led |= verdict.is_good();
            if has_led && !verdict.is_good() || matches!(verdict, Verdict::Stalled { .. }) {
                let why = explain(&view).map(|why| why.sentence());
                tally.alarms.push(format!("seed {seed} at {} us: {verdict}: {why:?}", cluster.now_us));
            }
            None
        };
        let plan = RunPlan::draw(seed, Profile::Quiet, &Limits::default());
        let ended = World::new(plan, None).with_stall_observer(&mut look).run();
        assert_eq!(ended.violation, None, "seed {seed}");
        assert!(has_led, "seed {seed}");
    }
    assert!(tally.alarms.is_empty(), "{}", tally.alarms.join("\n"));
}
