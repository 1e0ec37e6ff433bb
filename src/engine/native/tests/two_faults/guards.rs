//! Asks the console's guards about each operation, and then runs it to find out whether they were right.

use super::cluster::{Cluster, Situation, TIME_TO_SHOW, injection};
use super::experiment::Experiment;
use super::screen::is_observable;
use crate::diagnosis::gate::{Permission, judge};
use crate::diagnosis::obstacles::keeping_from_health;
use crate::diagnosis::{describe_ruling, forecast};
use crate::model::{ClusterView, ExpectedWrites, MemberPlan, Operation, Pace, grammar, impact};
use crate::support::fault_pairs::Fault;
use crate::support::incidents::Tally;

/// Returns every kind of fault, membership change and transfer, for every member.
fn operations(situation: &Situation) -> Vec<String> {
    let count = situation.voters + situation.learners;
    let new = count + 1;
    let mut lines: Vec<_> = Fault::all(count).into_iter().filter_map(injection).collect();
    lines.extend([format!("member add n{new}"), format!("member add n{new} learner"), "step-down".to_owned()]);
    for member in situation.members() {
        let change = if member <= situation.voters { "demote" } else { "promote" };
        lines.extend([
            format!("fill-disk n{member}"),
            format!("fail-disk n{member}"),
            format!("loss n{member} 100%"),
            format!("delay n{member} 20s"),
            format!("partition {member}"),
            format!("transfer n{member}"),
            format!("member remove n{member}"),
            format!("member {change} n{member}"),
            format!("member replace n{member} n{new}"),
        ]);
    }
    lines
}

/// What the guards do with an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Guard {
    Passes,
    /// It asks because of the leader, and says that the majority remains.
    AsksAboutLeader,
    Stops,
}

fn guard(view: &ClusterView, line: &str) -> Guard {
    let operation = grammar::parse(line).expect("the line should be valid");
    if let Operation::Members(change) = &operation {
        return if MemberPlan::of(view, change).is_ok() { Guard::Passes } else { Guard::Stops };
    }
    match impact::estimate(view, &operation) {
        Some(impact) if impact.loses_quorum => Guard::Stops,
        Some(impact) if impact.loses_leader => Guard::AsksAboutLeader,
        _ => Guard::Passes,
    }
}

/// Returns the operations that repair a cluster whose writes work.
fn repairs(situation: &Situation) -> Vec<String> {
    let new = situation.voters + situation.learners + 1;
    let mut lines = vec![format!("member add n{new} learner")];
    for fault in &situation.faults {
        if let Fault::Kill(member) | Fault::Freeze(member) | Fault::Isolate(member) | Fault::StallDisk(member) = fault {
            lines.extend([format!("member remove n{member}"), format!("member replace n{member} n{new}")]);
        }
    }
    lines
}

/// Asks whether each member may stop, and stops it.
pub(super) fn try_stops(cluster: &Cluster, view: &ClusterView, writes_work: bool, tally: &mut Tally) {
    let situation = &cluster.situation;
    let leader = cluster.owner.latest().leader().map(|leader| leader.id);
    let is_all_in_sight = !situation.faults.iter().any(|fault| matches!(fault, Fault::Hide(_)));
    for member in situation.members() {
        let line = format!("crash n{member}");
        let ruling = judge(view, &grammar::parse(&line).expect("the line should be valid"));
        let context = || format!("{situation:?}, {leader:?} leads: `{line}`: {}", describe_ruling(&ruling));
        if ruling.permission == Permission::Yes {
            let goes_on = Experiment::new(situation, leader).accepts_write_after(&line);
            tally.check("writes go on after a yes", goes_on, context);
        }

        if situation.faults.is_empty() || (writes_work && is_all_in_sight && !situation.runs(member)) {
            let is_yes = ruling.permission == Permission::Yes;
            tally.check("any member of a healthy cluster may stop, and so may one that has", is_yes, context);
        }
    }

    // The faults have had the time to show, so that no evidence from before them is new.
    let is_whole = keeping_from_health(view, None, Pace::REAL.to_cluster(TIME_TO_SHOW)).is_empty();
    let context = || format!("{situation:?}");
    tally.check("the cluster is healthy only without a fault", is_whole == situation.faults.is_empty(), context);
}

pub(super) fn try_operations(cluster: &Cluster, view: &ClusterView, tally: &mut Tally) {
    let situation = &cluster.situation;
    let leader = cluster.owner.latest().leader().map(|leader| leader.id);
    for line in repairs(situation) {
        let context = || format!("{situation:?}: {line}");
        tally.check("no guard refuses a repair", guard(view, &line) == Guard::Passes, context);
    }

    // With more than three members, there are too many operations to try all.
    let step = if situation.members().count() > 3 { 5 } else { 1 };
    let can_know = situation.faults.iter().all(|fault| is_observable(cluster, *fault));
    for line in operations(situation).into_iter().skip(situation.seed as usize % step).step_by(step) {
        let guard = guard(view, &line);
        let context = || format!("{situation:?}, {leader:?} leads: `{line}` {guard:?}");
        let operation = grammar::parse(&line).expect("the line should be valid");
        let expected = forecast(view, &operation).map(|forecast| forecast.writes);
        let is_promised = matches!(expected, Some(ExpectedWrites::Continue | ExpectedWrites::Wait { .. }));
        let is_refused = guard == Guard::Stops && line.starts_with("member");
        if !is_refused && !(can_know && (guard == Guard::Passes || is_promised)) {
            continue;
        }

        let writes_work = Experiment::new(situation, leader).accepts_write_after(&line);
        if is_refused {
            tally.check("a change of members that is refused would stop writes", !writes_work, context);
        }
        if guard == Guard::Passes {
            tally.check("what passes unconfirmed does not stop writes", writes_work, context);
        }
        if is_promised && can_know {
            tally.check("writes go on if the forecast says so", writes_work, context);
        }
    }
}
