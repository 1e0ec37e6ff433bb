//! Summarizes a report as ratios between systems or workloads.
//!
//! Both values of a ratio come from the same round.

use std::collections::BTreeSet;

use serde::Serialize;

use crate::figures::{Spread, ratios};
use crate::memory::COMMAND_BYTES;
use crate::report::{Profile, Report, Restart, Run, grouped, table};
use crate::systems::Kind;

const OURS: &str = Kind::RaftTui.name();
const ETCD: &str = Kind::Etcd.name();

/// A metric's name and its accessor.
type Cost<T> = (&'static str, fn(&T) -> f64);

const WRITE_COSTS: [Cost<Run>; 4] = [
    ("p50", |run| run.latencies.p50_us as f64),
    ("p99", |run| run.latencies.p99_us as f64),
    ("p99.9", |run| run.latencies.p999_us as f64),
    ("servers' CPU", |run| run.server_cpu_us),
];

const RESTART_COSTS: [Cost<Restart>; 5] = [
    ("Time to restart all nodes", |one| one.seconds),
    ("Time to restart a follower", |one| one.follower_seconds),
    ("Time to fill a new member", |one| one.new_member_seconds),
    ("Peak memory", |one| one.peak_memory_kib as f64),
    ("Disk space", |one| one.disk_mib_a_node),
];

/// The ratio of a metric between two measurements.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Ratio {
    what: String,
    value_bytes: u64,
    by_round: Vec<f64>,
    median: f64,
}

/// Computes every ratio for which the report has data.
pub(crate) fn of(report: &Report) -> Vec<Ratio> {
    let mut ratios = Ratios { report, all: Vec::new() };
    let loads: BTreeSet<_> = report.runs.iter().map(|run| (run.profile, run.value_bytes, run.clients)).collect();
    for (profile, bytes, clients) in loads {
        ratios.load(profile, bytes, clients);
    }
    ratios.overload();
    ratios.in_memory();
    ratios.failover();
    ratios.restart();
    ratios.all
}

struct Ratios<'a> {
    report: &'a Report,
    all: Vec<Ratio>,
}

impl Ratios<'_> {
    fn add(&mut self, what: String, value_bytes: u64, by_round: Vec<f64>) {
        let Some(Spread { median, .. }) = Spread::of(by_round.iter().copied()) else { return };
        self.all.push(Ratio { what, value_bytes, by_round, median });
    }

    fn load(&mut self, profile: Profile, bytes: u64, clients: u64) {
        let report = self.report;
        let figures = |(profile, system): (Profile, &str), figure: fn(&Run) -> f64| -> Vec<_> {
            let runs = report.runs.iter().filter(|run| run.system == system);
            let runs = runs.filter(|run| (run.profile, run.value_bytes, run.clients) == (profile, bytes, clients));
            runs.map(|run| (run.round, figure(run))).collect()
        };
        let mut compare = |what: &str, other, figure| {
            let by_round = ratios(&figures((profile, OURS), figure), &figures(other, figure));
            self.add(format!("{}, {clients} clients{what}", profile.name()), bytes, by_round);
        };
        let rate: fn(&Run) -> f64 = |run| run.per_second;
        if profile.is_compared() {
            compare(" : etcd", (profile, ETCD), rate);
        }
        compare(" : probe", (profile, Kind::Probe.name()), rate);
        match profile {
            Profile::Writes => {
                compare(" : NATS", (profile, Kind::Nats.name()), rate);
                for (name, figure) in WRITE_COSTS {
                    compare(&format!(", {name} : etcd"), (profile, ETCD), figure);
                }
            }
            Profile::LeaseReads if clients == 1 => {
                compare(" : linearizable reads", (Profile::Reads, OURS), rate);
            }
            Profile::Watched => compare(" : without", (Profile::Writes, OURS), rate),
            _ => {}
        }
    }

    fn overload(&mut self) {
        let report = self.report;
        let overloads = report.runs.iter().filter(|run| run.profile == Profile::Overload && run.system == OURS);
        for bytes in overloads.clone().map(|run| run.value_bytes).collect::<BTreeSet<_>>() {
            let runs = overloads.clone().filter(|run| run.value_bytes == bytes);
            let by_round =
                runs.filter_map(|run| Some(run.per_second / report.peak(OURS, run.round, bytes)?.1)).collect();
            self.add("Four times the clients : the peak".to_owned(), bytes, by_round);
        }
    }

    fn in_memory(&mut self) {
        let all = &self.report.in_memory;
        let others = all.iter().filter(|run| run.system != OURS);
        for (layer, count, other) in others.map(|run| (run.layer, run.in_flight, run.system)).collect::<BTreeSet<_>>() {
            let rates = |system| -> Vec<_> {
                let runs = all.iter().filter(|run| (run.layer, run.in_flight, run.system) == (layer, count, system));
                runs.map(|run| (run.round, run.per_second)).collect()
            };
            self.add(format!("{} : {other}", layer.name(count)), COMMAND_BYTES, ratios(&rates(OURS), &rates(other)));
        }
    }

    /// Adds the ratios of the failover times. A single failover says little, because election
    /// timeouts are random. So this compares medians over all failovers.
    fn failover(&mut self) {
        let all = &self.report.failovers;
        let times = |system, equal| {
            Spread::of(all.iter().filter(|one| one.system == system && one.equal_timers == equal).map(|one| one.ms))
        };
        let mut add = |what, ratio| self.add(format!("Failover time, {what}"), 0, vec![ratio]);
        if let Some((ours, etcd)) = times(OURS, false).zip(times(ETCD, false)) {
            add("timers as shipped : etcd", ours.median / etcd.median);
        }
        if let Some((ours, etcd)) = times(OURS, true).zip(times(ETCD, false)) {
            add("150 ms : etcd as shipped", ours.median / etcd.median);
        }
        if let Some((ours, etcd)) = times(OURS, true).zip(times(ETCD, true)) {
            add("equal timers : etcd", ours.median / etcd.median);
            add("equal timers, the longest : etcd", ours.max / etcd.max);
        }
    }

    fn restart(&mut self) {
        for ((keys, value_bytes), all) in grouped(&self.report.restarts, |one| (one.keys, one.value_bytes)) {
            for (name, figure) in RESTART_COSTS {
                let figures = |system| -> Vec<_> {
                    all.iter().filter(|one| one.system == system).map(|one| (one.round, figure(one))).collect()
                };
                self.add(format!("{name}, {keys} keys : etcd"), value_bytes, ratios(&figures(OURS), &figures(ETCD)));
            }
        }
    }
}

pub(crate) fn markdown(text: &mut String, all: &[Ratio]) {
    let rows = all.iter().map(|Ratio { what, value_bytes, by_round, median }| {
        let by_round: Vec<_> = by_round.iter().map(|ratio| format!("{ratio:.2}")).collect();
        let bytes = if *value_bytes == 0 { "-".to_owned() } else { value_bytes.to_string() };
        [what.clone(), bytes, format!("**{median:.2}**"), by_round.join(" ")]
    });
    let about = "The ratio of raft-tui to the system after the colon, in operations per second unless the row names another metric.";
    table(text, "Ratios", about, ["what", "bytes", "ratio", "by round"], rows);
}
