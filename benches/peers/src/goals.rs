//! Compares measured ratios with the performance goals.
//!
//! Both values of a ratio come from the same round. Goals without a measurement are omitted.

use std::collections::BTreeSet;

use serde::Serialize;

use crate::figures::{Spread, ratios};
use crate::memory::{COMMAND_BYTES, Layer};
use crate::report::{Profile, Report, Restart, Run, table};
use crate::systems::Kind;

use Goal::{AtLeast, AtMost};

const OURS: &str = Kind::RaftTui.name();
const ETCD: &str = Kind::Etcd.name();

#[derive(Clone, Copy)]
enum Goal {
    AtLeast(f64),
    AtMost(f64),
}

/// Returns the throughput goal as a multiple of etcd's throughput.
const fn over_etcd(profile: Profile, nodes: u64, value_bytes: u64, clients: u64) -> Option<f64> {
    #[expect(clippy::match_same_arms, reason = "one line for each goal")]
    Some(match (profile, nodes, value_bytes, clients) {
        (Profile::Writes, 3, 256, 1) => 3.0,
        (Profile::Writes, 3, 256, 64) => 5.0,
        (Profile::Writes, 3, 256, 256) => 6.0,
        (Profile::Writes, 3, 256, 1_000) => 7.0,
        (Profile::Writes, 3, 16, 256) => 5.0,
        (Profile::Writes, 3, 4_096, 256) => 3.0,
        (Profile::Writes, 3, 65_536, 256) => 2.0,
        (Profile::Writes, 5 | 7, 256, 256) => 5.0,
        (Profile::SlowDisk, 3, 256, 1) => 1.05,
        (Profile::SlowDisk, 3, 256, 64) => 1.3,
        (Profile::SlowDisk, 3, 256, 256) => 2.3,
        (Profile::SlowDisk, 3, 256, 1_000) => 4.0,
        (Profile::Reads, 3, 256, 1) => 3.0,
        (Profile::Reads, 3, 256, 64 | 256) => 4.0,
        _ => return None,
    })
}

/// A cost metric's name, its accessor, and its maximum allowed ratio to etcd.
type Cost<T> = (&'static str, fn(&T) -> f64, f64);

/// The cost goals for writes, each with the client counts that it applies to.
const WRITE_COSTS: [(Cost<Run>, &[u64]); 4] = [
    (("p50", |run| run.latencies.p50_us as f64, 0.4), &[1]),
    (("p99", |run| run.latencies.p99_us as f64, 0.2), &[64, 256]),
    (("p99.9", |run| run.latencies.p999_us as f64, 0.5), &[256]),
    (("servers' CPU", |run| run.server_cpu_us, 0.19), &[256]),
];

const RESTART_COSTS: [Cost<Restart>; 5] = [
    ("Time to restart all nodes", |one| one.seconds, 0.25),
    ("Time to restart a follower", |one| one.follower_seconds, 0.33),
    ("Time to fill a new member", |one| one.new_member_seconds, 0.5),
    ("Peak memory", |one| one.peak_memory_kib as f64, 0.5),
    ("Disk space", |one| one.disk_mib_a_node, 0.5),
];

/// The ratio of a metric between two measurements.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Ratio {
    what: String,
    value_bytes: u64,
    by_round: Vec<f64>,
    median: f64,
    goal: f64,
    /// Whether the goal is an upper bound.
    at_most: bool,
    met: bool,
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
    ratios.idle();
    ratios.all
}

struct Ratios<'a> {
    report: &'a Report,
    all: Vec<Ratio>,
}

impl Ratios<'_> {
    fn add(&mut self, what: String, value_bytes: u64, by_round: Vec<f64>, goal: Goal) {
        let Some(Spread { median, .. }) = Spread::of(by_round.iter().copied()) else { return };
        let (goal, at_most, met) = match goal {
            AtLeast(goal) => (goal, false, median >= goal),
            AtMost(goal) => (goal, true, median <= goal),
        };
        self.all.push(Ratio { what, value_bytes, by_round, median, goal, at_most, met });
    }

    fn load(&mut self, profile: Profile, bytes: u64, clients: u64) {
        let report = self.report;
        let figures = |(profile, system): (Profile, &str), figure: fn(&Run) -> f64| -> Vec<_> {
            let runs = report.runs.iter().filter(|run| run.system == system);
            let runs = runs.filter(|run| (run.profile, run.value_bytes, run.clients) == (profile, bytes, clients));
            runs.map(|run| (run.round, figure(run))).collect()
        };
        let mut compare = |what: &str, other, figure, goal| {
            let by_round = ratios(&figures((profile, OURS), figure), &figures(other, figure));
            self.add(format!("{}, {clients} clients{what}", profile.name()), bytes, by_round, goal);
        };
        let rate: fn(&Run) -> f64 = |run| run.per_second;
        if let Some(goal) = over_etcd(profile, report.nodes, bytes, clients) {
            compare(" : etcd", (profile, ETCD), rate, AtLeast(goal));
        }
        compare(" : probe", (profile, Kind::Probe.name()), rate, AtLeast(0.8));
        match profile {
            Profile::Writes if (report.nodes, bytes) == (3, 256) => {
                compare(" : NATS", (profile, Kind::Nats.name()), rate, AtLeast(1.2));
                for ((name, figure, goal), _) in WRITE_COSTS.into_iter().filter(|(_, at)| at.contains(&clients)) {
                    compare(&format!(", {name} : etcd"), (profile, ETCD), figure, AtMost(goal));
                }
            }
            Profile::LeaseReads if clients == 1 => {
                compare(" : linearizable reads", (Profile::Reads, OURS), rate, AtLeast(1.5));
            }
            Profile::Watched => compare(" : without", (Profile::Writes, OURS), rate, AtLeast(0.98)),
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
            self.add("Four times the clients : the peak".to_owned(), bytes, by_round, AtLeast(0.9));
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
            let goal = AtLeast(if layer == Layer::Core { 3.0 } else { 1.0 });
            self.add(
                format!("{} : {other}", layer.name(count)),
                COMMAND_BYTES,
                ratios(&rates(OURS), &rates(other)),
                goal,
            );
        }
    }

    /// Adds the ratios of the failover times. A single failover says little, because election
    /// timeouts are random. So this compares medians over all failovers.
    fn failover(&mut self) {
        let all = &self.report.failovers;
        let times = |system, equal| {
            Spread::of(all.iter().filter(|one| one.system == system && one.equal_timers == equal).map(|one| one.ms))
        };
        let mut add = |what, ratio, goal| self.add(format!("Failover time, {what}"), 0, vec![ratio], AtMost(goal));
        if let Some((ours, etcd)) = times(OURS, false).zip(times(ETCD, false)) {
            add("timers as shipped : etcd", ours.median / etcd.median, 0.5);
        }
        if let Some((ours, etcd)) = times(OURS, true).zip(times(ETCD, false)) {
            add("150 ms : etcd as shipped", ours.median / etcd.median, 0.2);
        }
        if let Some((ours, etcd)) = times(OURS, true).zip(times(ETCD, true)) {
            add("equal timers : etcd", ours.median / etcd.median, 1.0);
            add("equal timers, the longest : etcd", ours.max / etcd.max, 1.0);
        }
    }

    fn idle(&mut self) {
        let ours = self.report.idle.iter().filter(|run| run.system == OURS && self.report.nodes == 3);
        let by_round = ours.map(|run| run.cpu_percent).collect();
        self.add("Processor time of three idle nodes : 1 % of a core".to_owned(), 0, by_round, AtMost(1.0));
    }

    fn restart(&mut self) {
        let all = &self.report.restarts;
        let Some(Restart { keys, value_bytes, .. }) = all.first() else { return };
        for (name, figure, goal) in RESTART_COSTS {
            let figures = |system| -> Vec<_> {
                all.iter().filter(|one| one.system == system).map(|one| (one.round, figure(one))).collect()
            };
            self.add(
                format!("{name}, {keys} keys : etcd"),
                *value_bytes,
                ratios(&figures(OURS), &figures(ETCD)),
                AtMost(goal),
            );
        }
    }
}

pub(crate) fn markdown(text: &mut String, all: &[Ratio]) {
    let rows = all.iter().map(|Ratio { what, value_bytes, by_round, median, goal, at_most, met }| {
        let by_round: Vec<_> = by_round.iter().map(|ratio| format!("{ratio:.2}")).collect();
        let judged =
            format!("{}{goal}, {}", if *at_most { "at most " } else { "" }, if *met { "met" } else { "missed" });
        let bytes = if *value_bytes == 0 { "-".to_owned() } else { value_bytes.to_string() };
        [what.clone(), bytes, format!("**{median:.2}**"), by_round.join(" "), judged]
    });
    let about = "The ratio of raft-tui to the system after the colon, in operations per second unless the row names another metric.";
    table(text, "Ratios and their goals", about, ["what", "bytes", "ratio", "by round", "goal"], rows);
}
