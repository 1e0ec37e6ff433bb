//! Advice after a drill: rules with the evidence that made them speak. PURE.
//!
//! | rule | when |
//! | --- | --- |
//! | `slow-disk` | writes of a disk usually take more than a tenth of the election timeout |
//! | `full-disk` | a disk has little space left |
//! | `far-apart` | a round trip takes more than a fifth of the election timeout |
//! | `lossy-link` | probes were lost before the first fault |
//! | `few-heartbeats` | fewer than three heartbeats fit into an election timeout |
//! | `wrong-clock` | a clock is far from the others |
//! | `old-certificate` | a certificate ends soon |
//! | `mixed-versions` | nodes run different versions |
//! | `even-voters` | an even number of voters, which tolerates no more failures than one less |
//! | `no-spare-node` | one more failure stops writes although no fault is in force |
//! | `unproved-fault` | a fault was not seen to be in force |
//! | `slow-detection` | more than half of an outage passed before anybody campaigned, and the election timeout is over a second |
//! | `split-votes` | a new leader took more than one term |
//! | `slow-first-write` | most of an outage passed after a leader had been elected |
//! | `needless-election` | a fault that did not hit the leader led to an election |
//! | `slow-recovery` | it took long until everything was as before |
//! | `close-call` | an expectation was met in the last fifth of its time |
//! | `wrong-forecast` | what was forecast did not happen |
//! | `no-alert`, `late-alert` | monitoring did not notice a fault, or only when it was over |
//! | `unknown-outcomes` | clients do not know what became of some operations |
//! | `little-load` | the clients wrote so little that a short outage would not show |
//!
//! Kept true: no rule speaks without a measured value.
//! Not here: why writes wait just now (`insight/`).

use super::report::{Advice, AlertReport, DrillReport, Outage, StepReport};
use super::watch::Ruling;
use crate::insight::{self, Upkeep, UpkeepLimits};
use crate::model::{ClusterView, impact};
use crate::raft::TICK_US;
use crate::util::units::{counted, duration, or_dash, size};

/// The longest election timeout that nobody needs to think about, in microseconds.
const LONG_TIMEOUT_US: u64 = 1_000_000;

/// A client's first write after an election may take so long, in microseconds.
const FIRST_WRITE_US: u64 = 500_000;

/// So long may it take until everything is as before, in microseconds.
const RECOVERY_US: u64 = 10_000_000;

/// Fewer writes a second than this do not show a short outage.
const WRITES_MIN: u64 = 10;

fn advice(rule: &'static str, evidence: String, advice: impl Into<String>) -> Advice {
    Advice { rule, evidence, advice: advice.into() }
}

/// What a drill shows, and the cluster as it was before the first fault.
#[must_use]
pub fn advise(before: &ClusterView, report: &DrillReport) -> Vec<Advice> {
    let timeout_us = impact::shortest_election_timeout(&before.nodes) * TICK_US;
    let mut all = Vec::new();
    // The other rules know only the settings and features of raft-tui's own nodes.
    if before.is_polled() {
        return of_voters(before).into_iter().chain(of_alert(report)).collect();
    }
    // A cluster in slow motion is a demo: its links are slow on purpose, and nobody runs it on these disks.
    if !before.pace.is_slow() {
        all.extend(of_disks(before, timeout_us));
        all.extend(of_links(before, timeout_us));
        all.extend(of_upkeep(before));
    }
    all.extend(of_voters(before));
    for step in &report.steps {
        all.extend(of_step(step, timeout_us));
        all.extend(of_conditions(step));
        all.extend(needless_election(report, step));
    }
    all.extend(of_alert(report));
    all.extend(of_clients(report));
    all
}

fn of_disks(before: &ClusterView, timeout_us: u64) -> Vec<Advice> {
    let mut all = Vec::new();
    for node in &before.nodes {
        let usual_us = node.vitals.sync.p50_us;
        if let Some(usual_us) = usual_us.filter(|us| *us > timeout_us / 10) {
            let percent = usual_us * 100 / timeout_us.max(1);
            let took = duration(usual_us);
            let evidence =
                format!("the median disk write on {} takes {took}: {percent}% of the election timeout", node.id);
            all.push(advice(
                "slow-disk",
                evidence,
                format!("give {} a faster disk, or raise --election-timeout", node.id),
            ));
        }
        let disk = node.surroundings.disk.filter(|disk| disk.free_bytes < disk.total_bytes / 10);
        if let Some(disk) = disk {
            let share = crate::util::units::percent(disk.free_bytes, disk.total_bytes);
            let evidence = format!("the disk on {} has {} free ({share}%)", node.id, size(disk.free_bytes));
            all.push(advice(
                "full-disk",
                evidence,
                format!("free some space on {}: a node halts when its disk is full", node.id),
            ));
        }
    }
    all
}

/// What probes and settings say of the time between two nodes.
fn of_links(before: &ClusterView, timeout_us: u64) -> Vec<Advice> {
    let mut all = Vec::new();
    let links = before.nodes.iter().flat_map(|node| node.surroundings.links.iter().map(move |link| (node.id, link)));
    let slowest = links.clone().filter_map(|(node, link)| Some((link.round_trip_us?, node, link.peer))).max();
    if let Some((us, node, peer)) = slowest.filter(|(us, ..)| *us > timeout_us / 5) {
        let (took, timeout) = (duration(us), duration(timeout_us));
        let evidence =
            format!("a round trip from {node} to {peer} takes {took}, and the election timeout is {timeout}");
        all.push(advice("far-apart", evidence, "raise --election-timeout to at least ten round trips"));
    }
    let lossy = links.filter(|(_, link)| link.lost_from.lost > 1).max_by_key(|(_, link)| link.lost_from.lost);
    if let Some((node, link)) = lossy {
        let (lost, of) = (link.lost_from.lost, link.lost_from.total);
        let evidence =
            format!("{lost} of the last {of} probes from {} to {node} were lost before the first fault", link.peer);
        all.push(advice("lossy-link", evidence, format!("check the network between {} and {node}", link.peer)));
    }
    let few = before
        .nodes
        .iter()
        .filter_map(|node| Some((node.id, node.own.as_ref()?)))
        .find(|(_, own)| own.heartbeat_ticks * 3 > own.election_timeout_ticks);
    if let Some((node, own)) = few {
        let [heartbeat, timeout] =
            [own.heartbeat_ticks, own.election_timeout_ticks].map(|ticks| duration(ticks * TICK_US));
        let evidence = format!("{node} sends a heartbeat every {heartbeat}, and the election timeout is {timeout}");
        all.push(advice(
            "few-heartbeats",
            evidence,
            "lower --heartbeat so that two lost messages do not trigger an election",
        ));
    }
    all
}

fn of_upkeep(before: &ClusterView) -> Vec<Advice> {
    let (all, limits) = (insight::upkeep(before), UpkeepLimits::default());
    let only = |upkeep: &Upkeep| Upkeep {
        certificate_days: None,
        sync_us: None,
        disk: None,
        clock_us: None,
        ..upkeep.clone()
    };
    let mut found = Vec::new();
    for upkeep in &all {
        let node = upkeep.node;
        let clock = Upkeep { clock_us: upkeep.clock_us, ..only(upkeep) }.beyond(&limits);
        let clock =
            clock.into_iter().map(|said| advice("wrong-clock", said, format!("check time synchronization on {node}")));
        let certificate = Upkeep { certificate_days: upkeep.certificate_days, ..only(upkeep) }.beyond(&limits);
        let renew = "renew the certificates: nodes cannot connect once they expire";
        found.extend(clock.chain(certificate.into_iter().map(|said| advice("old-certificate", said, renew))));
    }
    let mut versions: Vec<_> = all.iter().filter_map(|upkeep| upkeep.version.as_deref()).collect();
    versions.sort_unstable();
    versions.dedup();
    if versions.len() > 1 {
        let evidence = format!("nodes are running versions {}", versions.join(" and "));
        found.push(advice("mixed-versions", evidence, "finish the upgrade, and repeat the drill"));
    }
    found
}

fn of_voters(before: &ClusterView) -> Vec<Advice> {
    let mut all = Vec::new();
    let voters = before.members.voters().len();
    if voters > 1 && voters.is_multiple_of(2) {
        let evidence = format!("{voters} voters need {} for a majority", before.quorum());
        let what = format!("add or remove a voter: {} voters tolerate the same number of failures", voters - 1);
        all.push(advice("even-voters", evidence, what));
    }
    if voters > 2 && insight::spare(before) == 0 {
        let evidence = format!("before the first fault {} of {voters} nodes were up", or_dash(insight::up(before)));
        all.push(advice("no-spare-node", evidence, "bring the missing nodes back: one more failure stops writes"));
    }
    all
}

fn of_step(step: &StepReport, timeout_us: u64) -> Vec<Advice> {
    let mut all: Vec<_> = step.outage.iter().filter_map(|outage| of_outage(step, outage, timeout_us)).collect();
    if let Some(proof) = step.proof.as_ref().filter(|proof| !proof.proved) {
        let what = format!("make sure `{}` works on this cluster, and repeat the drill", step.faults.join("; "));
        all.push(advice("unproved-fault", proof.evidence.clone(), what));
    }
    let wrong = step.forecasts.iter().filter(|forecast| forecast.judged == "wrong");
    all.extend(wrong.map(|forecast| {
        let evidence = format!("`{}`: expected: {}; {}", forecast.fault, forecast.expected, forecast.came);
        advice("wrong-forecast", evidence, "investigate the difference before you rely on the forecast")
    }));
    all
}

fn of_outage(step: &StepReport, outage: &Outage, timeout_us: u64) -> Option<Advice> {
    let whole_us = outage.detect_us + outage.elect_us + outage.first_commit_us;
    let whole = duration(whole_us);
    if outage.terms > 1 {
        let evidence = format!("`{}`: electing a leader took {} terms", step.note, outage.terms);
        let what = "raise --election-timeout: its random range must be much larger than the network latency";
        return Some(advice("split-votes", evidence, what));
    }
    if outage.first_commit_us > (whole_us / 2).max(FIRST_WRITE_US) {
        let evidence = format!(
            "`{}`: writes were stalled for {whole}, including {} after the election",
            step.note,
            duration(outage.first_commit_us)
        );
        return Some(advice(
            "slow-first-write",
            evidence,
            "check the new leader's disk and how clients discover the leader",
        ));
    }
    (outage.detect_us > whole_us / 2 && timeout_us > LONG_TIMEOUT_US).then(|| {
        let detect = duration(outage.detect_us);
        let evidence =
            format!("`{}`: there was no leader for {whole}, including {detect} before an election started", step.note);
        let what = format!("lower --election-timeout (currently {}) if network latency is low", duration(timeout_us));
        advice("slow-detection", evidence, what)
    })
}

/// Whether what was expected came late.
fn of_conditions(step: &StepReport) -> Vec<Advice> {
    let held = |ruled: &&super::watch::Ruled| ruled.ruling == Ruling::Held;
    let slow =
        step.after.iter().filter(held).filter_map(|ruled| Some((ruled.after_us?, ruled))).max_by_key(|(us, _)| *us);
    let slow = slow.filter(|(us, _)| *us > RECOVERY_US).map(|(us, ruled)| {
        let evidence = format!("`{}`: it took {} until `{}`", step.note, duration(us), ruled.condition);
        advice("slow-recovery", evidence, "run `raft-tui why NODE` during recovery to find the delay")
    });
    let close = step.expect.iter().filter(held).find_map(|ruled| {
        let (_, within) = ruled.condition.rsplit_once(" within ")?;
        let within_us = crate::model::values::duration(within).ok()?;
        let after_us = ruled.after_us.filter(|us| *us > within_us / 5 * 4)?;
        let evidence = format!("`{}`: `{}` held after {}", step.note, ruled.condition, duration(after_us));
        Some(advice("close-call", evidence, "repeat the drill: this run was close to the time limit"))
    });
    slow.into_iter().chain(close).collect()
}

fn needless_election(report: &DrillReport, step: &StepReport) -> Option<Advice> {
    let leader = report.leaders.iter().rev().find(|change| change.at_us < step.at_us)?.leader.as_ref()?;
    let is_needless = step.elections > 0 && !step.targets.contains(leader);
    is_needless.then(|| {
        let elections = counted(step.elections as usize, "election", "elections");
        let evidence = format!("`{}`: {elections}, although the leader {leader} was not the target", step.note);
        advice("needless-election", evidence, "raise --election-timeout, or check the leader's links and disk")
    })
}

fn of_alert(report: &DrillReport) -> Option<Advice> {
    let AlertReport { run, within_us, after_us, .. } = report.alert.as_ref()?;
    let first = report.steps.first()?;
    let Some(after_us) = after_us else {
        let evidence = format!("`{run}` reported no error within {}", duration(*within_us));
        return Some(advice("no-alert", evidence, "add an alert for this fault (docs/operating/monitoring.md)"));
    };
    (*after_us > first.lasted_us).then(|| {
        let evidence = format!(
            "`{run}` reported an error after {}, but the fault lasted only {}",
            duration(*after_us),
            duration(first.lasted_us)
        );
        advice("late-alert", evidence, "shorten the monitoring interval or the alert delay")
    })
}

fn of_clients(report: &DrillReport) -> Vec<Advice> {
    let mut all = Vec::new();
    if report.clients.unknown > 0 {
        let evidence =
            format!("{} received no response", counted(report.clients.unknown as usize, "operation", "operations"));
        all.push(advice(
            "unknown-outcomes",
            evidence,
            "have clients retry within a client session, so that each command is applied only once",
        ));
    }
    if let Some(baseline) = report.baseline.filter(|baseline| baseline.writes_per_second < WRITES_MIN) {
        let evidence = format!("{} writes per second before the first fault", baseline.writes_per_second);
        all.push(advice(
            "little-load",
            evidence,
            "raise `rate` in [load]: the write rate is too low to detect short outages",
        ));
    }
    all
}

/// The view `now`, without the probes that were lost before `start`. The fault of an earlier drill may have dropped those.
pub(super) fn without_earlier_losses(start: &ClusterView, now: &ClusterView) -> ClusterView {
    let lost = |link: &crate::model::LinkMeasurements| link.counts.sent.saturating_sub(link.counts.arrived);
    let mut now = now.clone();
    for node in &mut now.nodes {
        for link in &mut node.surroundings.links {
            let earlier =
                start.node(node.id).and_then(|it| it.surroundings.links.iter().find(|it| it.peer == link.peer));
            if earlier.is_some_and(|earlier| lost(link) <= lost(earlier)) {
                link.lost_from.lost = 0;
            }
        }
    }
    now
}
