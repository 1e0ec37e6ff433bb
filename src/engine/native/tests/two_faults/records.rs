//! Repairs the faults one by one, and checks that the records of incidents follow.

use tokio::time::sleep;

use super::cluster::{Cluster, Situation, TIME_TO_SHOW};
use crate::diagnosis::outage_causes::{leader_after, successor_at_stop};
use crate::diagnosis::{Kind, Reason, outage_cause};
use crate::model::Incident;
use crate::model::kind::Role;
use crate::support::fault_pairs::Fault;
use crate::support::incidents::Tally;
use crate::util::time::ClusterDuration;

/// Returns the records about members and links. Those of risks, such as frequent restarts, are left out.
fn records(cluster: &Cluster) -> Vec<Incident> {
    let mut all = cluster.view().history.incidents.clone();
    all.retain(|it| !it.members.is_empty() && it.finding().is_some_and(|kind| kind.row().role != Role::Risk));
    all
}

fn can_cause(fault: Fault, record: &Incident) -> bool {
    let kind = record.finding().expect("the console should know of no injected fault");
    let is_member = fault.members().contains(&record.members[0].0);
    match fault {
        Fault::Kill(_) | Fault::Freeze(_) => is_member && record.is_run_state(),
        Fault::Hide(_) => is_member && (kind == Kind::OnlyHere || record.is_run_state()),
        Fault::StallDisk(_) => is_member && matches!(kind, Kind::SlowDisk | Kind::DiskStuck | Kind::CatchingUp),
        // A link is filed under either end. A member that no peer or console reaches is unreachable.
        Fault::Isolate(_) if kind == Kind::LinkDown => true,
        Fault::Isolate(_) | Fault::OneWay(..) | Fault::Cut(..) => {
            is_member && matches!(kind, Kind::LinkDown | Kind::Isolated | Kind::Silent | Kind::Unreachable)
        }
    }
}

/// Whether each record can be given a fault of its own. An isolation that begins without a leader
/// shows only as the links that it cuts, which may come into sight one by one.
fn have_own_faults(records: &[Incident], faults: &[Fault]) -> bool {
    let Some((record, rest)) = records.split_first() else { return true };
    faults.iter().filter(|fault| can_cause(**fault, record)).any(|fault| {
        let mut others = faults.to_vec();
        let is_one_link = matches!(fault, Fault::Isolate(_)) && record.finding() == Some(Kind::LinkDown);
        others.retain(|other| other != fault || is_one_link);
        have_own_faults(rest, &others)
    })
}

fn describe(situation: &Situation, records: &[Incident], step: &str) -> String {
    let lines: Vec<_> =
        records.iter().map(|it| format!("  {:?} to {:?}: {}", it.began, it.ended, it.describe())).collect();
    format!("{situation:?}, {step}\n{}", lines.join("\n"))
}

fn compare_run_ends(cluster: &Cluster, records: &[Incident], tally: &mut Tally) {
    let situation = &cluster.situation;
    for member in situation.members() {
        let done = situation.faults.contains(&Fault::Kill(member)).then(|| situation.end_of(member));
        let told: Vec<_> = records.iter().filter(|it| it.members[0].0 == member).filter_map(|it| it.run_end).collect();
        tally.check("an incident says how the member's run ended", told == done.as_slice(), || {
            describe(situation, records, &format!("n{member} ended by {done:?}"))
        });
    }
}

fn compare_outages(cluster: &Cluster, records: &[Incident], tally: &mut Tally) {
    let past = &cluster.view().history;
    let context = |step: &str| describe(&cluster.situation, records, step);
    tally.check("each handover is known as one", past.transfers == cluster.handovers, || {
        context(&format!("handovers {:?}, known {:?}", cluster.handovers, past.transfers))
    });

    let successors = records.iter().filter_map(|record| successor_at_stop(past, record));
    tally.check("a stop names its handover", successors.count() == cluster.handovers.len(), || context("in the end"));

    for outage in &past.interruptions {
        let cause = outage_cause(past, outage);
        let context = || context(&format!("the outage from {:?} to {:?}: {cause}", outage.began, outage.ended));
        let is_handover = matches!(cause, Reason::HandedOver { .. });
        let is_named = is_handover || matches!(cause, Reason::Incidents { .. }) || !cause.problems().is_empty();
        tally.check("the cause of an outage names a fault", is_named, context);

        let is_elected_by_handover =
            leader_after(past, outage).is_some_and(|led| cluster.handovers.contains(&led.term));
        tally.check("only a handover is called one", is_handover == is_elected_by_handover, context);
    }

    // Faults begin and end seconds apart, so a shorter time between two outages was not a recovery.
    for [one, next] in past.interruptions.array_windows() {
        let is_apart = one.ended.is_some_and(|ended| next.began.since(ended) > ClusterDuration::from_secs(1));
        tally.check("no outage is split in two", is_apart, || {
            context(&format!("{:?} to {:?}, and {:?} to {:?}", one.began, one.ended, next.began, next.ended))
        });
    }
}

pub(super) async fn repair_one_by_one(cluster: &mut Cluster, tally: &mut Tally) {
    let situation = cluster.situation.clone();
    let context = |records: &[Incident], step: &str| describe(&situation, records, step);

    let mut repaired = Vec::new();
    for next in situation.faults.iter().rev() {
        let all = records(cluster);
        let is_rightly_over = |record: &Incident| repaired.iter().any(|fault| can_cause(*fault, record));
        let holds = all.iter().filter(|record| record.ended.is_some()).all(is_rightly_over);
        tally.check("no incident ends while its fault stands", holds, || {
            context(&all, &format!("before {next:?} ends"))
        });

        cluster.repair(*next).await;
        repaired.push(*next);
        sleep(2 * TIME_TO_SHOW).await;
    }

    let all = records(cluster);
    tally.check("no fault is recorded twice", have_own_faults(&all, &situation.faults), || context(&all, "in the end"));

    // The console cannot name the fault of a member that it cannot see.
    if !situation.faults.iter().any(|it| matches!(it, Fault::Hide(_))) {
        compare_run_ends(cluster, &all, tally);
        compare_outages(cluster, &all, tally);
    }

    // A figure must stay below its limit for a minute.
    let is_over = |it: &Incident| {
        it.ended.is_some() || matches!(it.finding(), Some(Kind::SlowDisk | Kind::DiskStuck | Kind::CatchingUp))
    };
    tally.check("each incident ends after its repair", all.iter().all(is_over), || context(&all, "in the end"));
}
