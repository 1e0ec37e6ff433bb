//! Derives tuning advice from the results of a drill.
//!
//! Every rule quotes the measured value that triggered it.

use std::time::Duration;

use super::{Advice, AlertReport, DrillReport, ForecastResult, Outage, StepReport};
use crate::diagnosis::{self, Kind};
use crate::drill::PACE;
use crate::drill::spec::condition::Metric;
use crate::drill::spec::condition::{DrillCondition, TimeQualifier};
use crate::drill::verify::watch::{ConditionResult, ConditionStatus};
use crate::model::{ClusterView, Feature, TICK, impact};
use crate::util::time::{Span as _, whole_micros};
use crate::util::units::{counted, duration, or_dash, size};

/// An election timeout above this value can trigger the `slow-detection` advice.
const LONG_ELECTION_TIMEOUT: Duration = Duration::from_secs(1);

/// The first write after an election counts as slow if it takes longer than this.
const SLOW_FIRST_WRITE: Duration = Duration::from_millis(500);

/// Recovery from a fault counts as slow if it takes longer than this.
const SLOW_RECOVERY: Duration = Duration::from_secs(10);

/// The lowest number of writes per second at which a short outage is visible.
const MIN_WRITE_RATE: u64 = 10;

fn advice(rule: &'static str, evidence: String, advice: impl Into<String>) -> Advice {
    Advice { rule, evidence, advice: advice.into() }
}

/// Returns the advice for a drill. `before` is the view of the cluster before the first fault.
pub(crate) fn advise(before: &ClusterView, report: &DrillReport) -> Vec<Advice> {
    let timeout = PACE.to_real(TICK * impact::shortest_election_timeout(&before.nodes));
    let mut all = Vec::new();
    // The remaining rules apply only to the settings and features of native nodes.
    if before.lacks(Feature::Control) {
        return voter_advice(before).into_iter().chain(alert_advice(report)).collect();
    }
    // Skip advice on links and disks if the cluster's clock is slowed down, because such a cluster
    // is only a demo.
    if !before.pace.is_slow() {
        all.extend(disk_advice(before, timeout));
        all.extend(link_advice(before, timeout));
        all.extend(maintenance_advice(before));
    }
    all.extend(voter_advice(before));
    for step in &report.steps {
        all.extend(step_advice(step, timeout));
        all.extend(condition_advice(step));
        all.extend(needless_election(report, step));
    }
    all.extend(alert_advice(report));
    all.extend(client_advice(report));
    all
}

fn disk_advice(before: &ClusterView, timeout: Duration) -> Vec<Advice> {
    let mut all = Vec::new();
    for node in &before.nodes {
        let median = node.vitals.sync.p50;
        if let Some(median) = median.filter(|median| *median > timeout / 10) {
            let percent = median.micros() * 100 / timeout.micros().max(1);
            let took = duration(median);
            let evidence =
                format!("the median disk write on {} takes {took}: {percent}% of the election timeout", node.id);
            all.push(advice(
                "slow-disk",
                evidence,
                format!("give {} a faster disk, or raise --election-timeout", node.id),
            ));
        }
        let disk = node.environment.disk.filter(|disk| disk.free_bytes < disk.total_bytes / 10);
        if let Some(disk) = disk {
            let share = crate::util::units::percent(disk.free_bytes, disk.total_bytes);
            let evidence = format!("the disk on {} has {} free ({share}%)", node.id, size(disk.free_bytes));
            all.push(advice(
                "full-disk",
                evidence,
                format!("free some space on {}: a node with a full disk takes no new data, and is no spare", node.id),
            ));
        }
    }
    all
}

/// Returns advice on network latency, packet loss and the heartbeat interval.
fn link_advice(before: &ClusterView, timeout: Duration) -> Vec<Advice> {
    let mut all = Vec::new();
    let links = before.nodes.iter().flat_map(|node| node.environment.links.iter().map(move |link| (node.id, link)));
    let round_trips = links.clone().filter_map(|(node, link)| {
        let round_trip = link.round_trip?;
        Some((PACE.to_real(round_trip), node, link.peer))
    });
    if let Some((slowest, node, peer)) = round_trips.max().filter(|(slowest, ..)| *slowest > timeout / 5) {
        let took = duration(slowest);
        let timeout = duration(timeout);
        let evidence =
            format!("a round trip from {node} to {peer} takes {took}, and the election timeout is {timeout}");
        all.push(advice("far-apart", evidence, "raise --election-timeout to at least ten round trips"));
    }
    let lossy = links.filter(|(_, link)| link.lost_from.lost > 1).max_by_key(|(_, link)| link.lost_from.lost);
    if let Some((node, link)) = lossy {
        let lost = link.lost_from.lost;
        let total = link.lost_from.total;
        let evidence =
            format!("{lost} of the last {total} probes from {} to {node} were lost before the first fault", link.peer);
        all.push(advice("lossy-link", evidence, format!("check the network between {} and {node}", link.peer)));
    }
    let infrequent = before
        .nodes
        .iter()
        .filter_map(|node| Some((node.id, node.native.as_ref()?)))
        .find(|(_, native)| native.heartbeat_ticks * 3 > native.election_timeout_ticks);
    if let Some((node, native)) = infrequent {
        let [heartbeat, timeout] =
            [native.heartbeat_ticks, native.election_timeout_ticks].map(|ticks| duration(TICK * ticks));
        let evidence = format!("{node} sends a heartbeat every {heartbeat}, and the election timeout is {timeout}");
        all.push(advice(
            "few-heartbeats",
            evidence,
            "lower --heartbeat so that two lost messages do not trigger an election",
        ));
    }
    all
}

fn maintenance_advice(before: &ClusterView) -> Vec<Advice> {
    let mut found = Vec::new();
    for finding in diagnosis::diagnose(before, None).findings {
        match finding.kind {
            Kind::Clock => found.push(advice("wrong-clock", finding.text, finding.next_step.text)),
            Kind::Certificate => {
                let renew = "renew the certificates: nodes cannot connect once they expire";
                found.push(advice("old-certificate", finding.text, renew));
            }
            _ => {}
        }
    }
    let connections = before.nodes.iter().filter(|node| node.is_running()).filter_map(|node| node.connection.as_ref());
    let mut versions: Vec<_> = connections.map(|it| it.version.as_str()).filter(|it| !it.is_empty()).collect();
    versions.sort_unstable();
    versions.dedup();
    if versions.len() > 1 {
        let evidence = format!("nodes are running versions {}", versions.join(" and "));
        found.push(advice("mixed-versions", evidence, "finish the upgrade, and repeat the drill"));
    }
    found
}

fn voter_advice(before: &ClusterView) -> Vec<Advice> {
    let mut all = Vec::new();
    let voters = before.members.voters().len();
    if voters > 1 && voters.is_multiple_of(2) {
        let evidence = format!("{voters} voters need {} for a majority", before.quorum());
        let action = format!("add or remove a voter: {} voters tolerate the same number of failures", voters - 1);
        all.push(advice("even-voters", evidence, action));
    }
    if voters > 2 && diagnosis::spare_voters(before) == 0 {
        let evidence =
            format!("before the first fault {} of {voters} nodes were up", or_dash(diagnosis::count_up(before)));
        all.push(advice("no-spare-node", evidence, "bring the missing nodes back: one more failure stops writes"));
    }
    all
}

fn step_advice(step: &StepReport, timeout: Duration) -> Vec<Advice> {
    let mut all: Vec<_> = step.outage.iter().filter_map(|outage| outage_advice(step, outage, timeout)).collect();
    if let Some(proof) = step.proof.as_ref().filter(|proof| !proof.verified) {
        let action = format!("make sure `{}` works on this cluster, and repeat the drill", step.faults.join("; "));
        all.push(advice("unproved-fault", proof.evidence.clone(), action));
    }
    let wrong = step.forecasts.iter().filter(|forecast| forecast.result == ForecastResult::Wrong);
    all.extend(wrong.map(|forecast| {
        let evidence = format!("`{}`: expected: {}; {}", forecast.fault, forecast.expected, forecast.actual);
        advice("wrong-forecast", evidence, "investigate the difference before you rely on the forecast")
    }));
    all
}

fn outage_advice(step: &StepReport, outage: &Outage, timeout: Duration) -> Option<Advice> {
    let total = outage.detect + outage.elect + outage.first_commit;
    let stalled = duration(step.time_without_write().lower_bound().unwrap_or(total));
    if outage.terms > 1 {
        let evidence = format!("`{}`: electing a leader took {} terms", step.note, outage.terms);
        let action = "raise --election-timeout: its random range must be much larger than the network latency";
        return Some(advice("split-votes", evidence, action));
    }
    if outage.first_commit > (total / 2).max(SLOW_FIRST_WRITE) {
        let evidence = format!(
            "`{}`: writes were stalled for {stalled}, including {} after the election",
            step.note,
            duration(outage.first_commit)
        );
        return Some(advice(
            "slow-first-write",
            evidence,
            "check the new leader's disk and how clients discover the leader",
        ));
    }
    let failed = step.expect.iter().filter(|result| result.status == ConditionStatus::Failed);
    let mut failed = failed.filter_map(|result| result.condition.parse::<DrillCondition>().ok());
    let is_too_long = failed.any(|condition| condition.metric == Metric::Outage);
    (outage.detect > total / 2 && (timeout > LONG_ELECTION_TIMEOUT || is_too_long)).then(|| {
        let reported = step.write_outage.and_then(|outage| outage.detect);
        let detect = duration(reported.map_or(outage.detect, |detect| PACE.to_real(detect)));
        let evidence = format!(
            "`{}`: nothing was written for {stalled}, including {detect} before an election started",
            step.note
        );
        let action = format!("lower --election-timeout (currently {}) if network latency is low", duration(timeout));
        advice("slow-detection", evidence, action)
    })
}

/// Returns advice if recovery was slow, or if a condition was met only shortly before its deadline.
fn condition_advice(step: &StepReport) -> Vec<Advice> {
    let held = |result: &&ConditionResult| result.status == ConditionStatus::Held;
    let slow = step
        .after
        .iter()
        .filter(held)
        .filter_map(|result| Some((result.after?, result)))
        .max_by_key(|(after, _)| *after);
    let slow = slow.filter(|(after, _)| *after > SLOW_RECOVERY).map(|(after, result)| {
        let evidence = format!("`{}`: it took {} until `{}`", step.note, duration(after), result.condition);
        advice("slow-recovery", evidence, "run `raft-tui why NODE` during recovery to find the delay")
    });
    let close = step.expect.iter().filter(held).find_map(|result| {
        let TimeQualifier::Within(within) = result.condition.parse::<DrillCondition>().ok()?.timing else {
            return None;
        };
        let after = result.after.filter(|after| *after > whole_micros(within / 5) * 4)?;
        let evidence = format!("`{}`: `{}` held after {}", step.note, result.condition, duration(after));
        Some(advice("close-call", evidence, "repeat the drill: this run was close to the time limit"))
    });
    slow.into_iter().chain(close).collect()
}

fn needless_election(report: &DrillReport, step: &StepReport) -> Option<Advice> {
    let leader = report.leaders.iter().rev().find(|change| change.at < step.at)?.leader.as_ref()?;
    let count = step.elections.lower_bound()?;
    let is_needless = count > 0 && !step.targets.contains(leader);
    is_needless.then(|| {
        let elections = counted(count as usize, "election", "elections");
        let evidence = format!("`{}`: {elections}, although the leader {leader} was not the target", step.note);
        advice("needless-election", evidence, "raise --election-timeout, or check the leader's links and disk")
    })
}

fn alert_advice(report: &DrillReport) -> Option<Advice> {
    let AlertReport { within, after, .. } = report.alert.as_ref()?;
    let first = report.steps.first()?;
    let Some(after) = after else {
        let evidence = format!("the alert did not fire within {}", duration(*within));
        return Some(advice("no-alert", evidence, "add an alert for this fault (docs/guide/incident.md)"));
    };
    (*after > first.duration).then(|| {
        let evidence = format!(
            "the alert fired after {}, but the fault lasted only {}",
            duration(*after),
            duration(first.duration)
        );
        advice("late-alert", evidence, "shorten the monitoring interval or the alert delay")
    })
}

fn client_advice(report: &DrillReport) -> Vec<Advice> {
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
    if let Some(baseline) = report.baseline.filter(|baseline| baseline.writes_per_second < MIN_WRITE_RATE) {
        let evidence = format!("{} writes per second before the first fault", baseline.writes_per_second);
        all.push(advice(
            "little-load",
            evidence,
            "raise `rate` in [load]: the write rate is too low to detect short outages",
        ));
    }
    all
}

/// Returns a copy of `now` without stale packet loss. If a link has lost no probes since `start`,
/// its loss count is reset, because that loss may come from an earlier drill.
pub(crate) fn without_earlier_losses(start: &ClusterView, now: &ClusterView) -> ClusterView {
    let lost = |link: &crate::model::LinkMeasurements| link.counts.sent.saturating_sub(link.counts.arrived);
    let mut now = now.clone();
    for node in &mut now.nodes {
        for link in &mut node.environment.links {
            let earlier =
                start.node(node.id).and_then(|old| old.environment.links.iter().find(|old| old.peer == link.peer));
            if earlier.is_some_and(|earlier| lost(link) <= lost(earlier)) {
                link.lost_from.lost = 0;
            }
        }
    }
    now
}
