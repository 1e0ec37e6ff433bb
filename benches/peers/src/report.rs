//! The benchmark report, in JSON and Markdown.
//!
//! Every ratio compares measurements from the same round, and is shown with the relevant
//! differences between the systems.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use serde::Serialize;

use crate::calls::{self, CallCount};
use crate::console_cost::{self, ConsoleCost};
use crate::figures::{Latencies, Spread, ratios};
use crate::growth::{self, GrowthStep};
use crate::idle::{self, IdleRun};
use crate::machine::Machine;
use crate::memory::{self, MemoryRun};
use crate::options::Options;
use crate::snapshots::{self, SnapshotRun};

/// The version of the JSON report. Increase it when a field is renamed or removed.
const VERSION: u32 = 2;
/// The names under which raft-tui is measured. Each ratio in the report divides one of their
/// results by another system's.
const OURS: [&str; 2] = ["raft-tui", "raft-tui load"];
/// The names of other builds of raft-tui start with this.
pub(crate) const BASELINE: &str = "baseline ";
/// The background CPU usage, in cores, above which the report shows a warning.
const BUSY_CORES: f64 = 0.1;

/// The kind of load in a measurement.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Profile {
    #[default]
    Writes,
    Watched,
    HalfOfPeak,
    MostOfPeak,
    Overload,
    Reads,
    LeaseReads,
    SlowDisk,
}

impl Profile {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Writes => "Writes",
            Self::Watched => "Writes with a console attached",
            Self::HalfOfPeak => "Writes at 50 % of each system's peak",
            Self::MostOfPeak => "Writes at 80 % of each system's peak",
            Self::Overload => "Writes with four times the clients of each system's peak",
            Self::Reads => "Linearizable reads",
            Self::LeaseReads => "Lease reads (`--lease-reads`)",
            Self::SlowDisk => "Writes with a slow disk",
        }
    }

    /// Whether this profile gives all systems the same load, so that their results can be compared.
    pub(crate) const fn is_compared(self) -> bool {
        !matches!(self, Self::HalfOfPeak | Self::MostOfPeak | Self::Overload)
    }
}

/// One measurement of one system.
#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct Run {
    pub(crate) profile: Profile,
    pub(crate) system: String,
    pub(crate) round: u64,
    pub(crate) clients: u64,
    pub(crate) value_bytes: u64,
    /// The requested operations per second. `None` means a closed loop, in which each client sends
    /// again as soon as it gets a reply.
    pub(crate) target_per_second: Option<f64>,
    pub(crate) per_second: f64,
    #[serde(flatten)]
    pub(crate) latencies: Latencies,
    pub(crate) failed: u64,
    pub(crate) failure: Option<String>,
    /// The CPU time per operation, summed over all nodes.
    pub(crate) server_cpu_us: f64,
    pub(crate) client_cpu_us: f64,
    /// The highest peak memory usage of any node.
    pub(crate) peak_memory_kib: u64,
    /// The CPU usage of other processes and the kernel during the measurement.
    pub(crate) other_cores: f64,
    /// The CPU capacity stolen by the hypervisor.
    pub(crate) stolen_cores: f64,
}

/// The number of syncs per acknowledged write.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct SyncCount {
    pub(crate) system: String,
    pub(crate) round: u64,
    pub(crate) clients: u64,
    pub(crate) value_bytes: u64,
    pub(crate) leader: f64,
    pub(crate) follower: f64,
}

/// The time from killing the leader to the next acknowledged write.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Failover {
    pub(crate) system: String,
    /// Whether the systems used equal election timers instead of their defaults.
    pub(crate) equal_timers: bool,
    pub(crate) number: u64,
    pub(crate) ms: f64,
}

/// The time from killing all nodes to the first linearizable read.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Restart {
    pub(crate) system: String,
    pub(crate) round: u64,
    pub(crate) keys: u64,
    pub(crate) value_bytes: u64,
    pub(crate) writes_per_second: f64,
    pub(crate) slowest_write_ms: f64,
    pub(crate) peak_memory_kib: u64,
    pub(crate) disk_mib_a_node: f64,
    pub(crate) seconds: f64,
    /// The time from restarting a follower to its first linearizable read.
    pub(crate) follower_seconds: f64,
    /// The time from starting an empty new member to its first linearizable read.
    pub(crate) new_member_seconds: f64,
}

/// The description of a system in the report.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct SystemNote {
    pub(crate) system: String,
    pub(crate) version: String,
    pub(crate) differs: String,
    pub(crate) settings: String,
}

/// All results of a benchmark run.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Report {
    pub(crate) version: u32,
    pub(crate) command: String,
    pub(crate) nodes: u64,
    pub(crate) connections: u64,
    /// Duration of each measurement.
    pub(crate) seconds: u64,
    pub(crate) slow_disk_ms: Option<u64>,
    pub(crate) machine: Machine,
    pub(crate) systems: Vec<SystemNote>,
    pub(crate) runs: Vec<Run>,
    pub(crate) syncs: Vec<SyncCount>,
    pub(crate) system_calls: Vec<CallCount>,
    pub(crate) failovers: Vec<Failover>,
    pub(crate) restarts: Vec<Restart>,
    pub(crate) growth: Vec<GrowthStep>,
    pub(crate) snapshots: Vec<SnapshotRun>,
    pub(crate) idle: Vec<IdleRun>,
    pub(crate) console_costs: Vec<ConsoleCost>,
    pub(crate) in_memory: Vec<MemoryRun>,
    /// The error messages of the measurements that failed.
    pub(crate) failures: Vec<String>,
}

impl Report {
    /// Creates an empty report.
    pub(crate) fn new(command: String, options: &Options, machine: Machine, systems: Vec<SystemNote>) -> Self {
        Self {
            version: VERSION,
            command,
            nodes: options.nodes,
            connections: options.connections,
            seconds: options.seconds,
            slow_disk_ms: options.slow_disk.map(|delay| delay.as_millis() as u64),
            machine,
            systems,
            runs: Vec::new(),
            syncs: Vec::new(),
            system_calls: Vec::new(),
            failovers: Vec::new(),
            restarts: Vec::new(),
            growth: Vec::new(),
            snapshots: Vec::new(),
            idle: Vec::new(),
            console_costs: Vec::new(),
            in_memory: Vec::new(),
            failures: Vec::new(),
        }
    }

    /// Returns the client count and the rate of a system's highest write throughput in a round.
    pub(crate) fn peak(&self, system: &str, round: u64, value_bytes: u64) -> Option<(u64, f64)> {
        let runs = self.runs.iter().filter(|run| {
            run.profile == Profile::Writes
                && run.system == system
                && run.round == round
                && run.value_bytes == value_bytes
        });
        let peak = runs.max_by(|one, other| one.per_second.total_cmp(&other.per_second))?;
        (peak.per_second > 0.0).then_some((peak.clients, peak.per_second))
    }

    pub(crate) fn json(&self) -> serde_json::Result<String> {
        #[derive(Serialize)]
        struct WithRatios<'a> {
            #[serde(flatten)]
            report: &'a Report,
            ratios: Vec<crate::ratios::Ratio>,
        }
        serde_json::to_string_pretty(&WithRatios { report: self, ratios: crate::ratios::of(self) })
    }

    /// Renders the report as Markdown.
    pub(crate) fn markdown(&self) -> String {
        let mut text = String::from("# raft-tui and others\n");
        self.head(&mut text);
        let tables: BTreeSet<_> = self.runs.iter().map(|run| (run.profile, run.value_bytes)).collect();
        for (profile, value_bytes) in tables {
            let runs: Vec<_> =
                self.runs.iter().filter(|run| (run.profile, run.value_bytes) == (profile, value_bytes)).collect();
            self.load_table(&mut text, profile, value_bytes, &runs);
        }
        self.sync_table(&mut text);
        calls::markdown(&mut text, &self.system_calls);
        self.failover_table(&mut text);
        self.restart_table(&mut text);
        growth::markdown(&mut text, &self.growth);
        snapshots::markdown(&mut text, &self.snapshots);
        idle::markdown(&mut text, &self.idle);
        console_cost::markdown(&mut text, &self.console_costs);
        memory::markdown(&mut text, &self.in_memory);
        crate::ratios::markdown(&mut text, &crate::ratios::of(self));
        if !self.failures.is_empty() {
            text.push_str("\n## Not measured\n\n");
            text.extend(self.failures.iter().map(|failure| format!("- {failure}\n")));
        }
        self.settings(&mut text);
        text
    }

    fn head(&self, text: &mut String) {
        let Machine { processor, cores, memory_mib, kernel, file_system, disk, load_before } = &self.machine;
        line(text, format_args!("\n`{}`\n", self.command));
        line(
            text,
            format_args!(
                "{} nodes on loopback, {cores} cores of {processor}, {memory_mib} MiB, Linux {kernel}.",
                self.nodes
            ),
        );
        line(
            text,
            format_args!(
                "Disk: {file_system}; 512 bytes with fdatasync take {} µs (p50), {} µs (p99). Load before: {load_before}.",
                disk.p50_us, disk.p99_us
            ),
        );
        line(text, format_args!("Figures are medians of the rounds, with the least and the most in brackets.\n"));
        row(text, &["system", "version", "what it is"]);
        rule(text, 3);
        for SystemNote { system, version, differs, .. } in &self.systems {
            row(text, &[system, version, differs]);
        }
        let others = Spread::of(self.runs.iter().map(|run| run.other_cores + run.stolen_cores));
        if let Some(others) = others.filter(|others| others.median > BUSY_CORES) {
            line(
                text,
                format_args!(
                    "\n**The machine was busy with other things ({:.1} cores at the median): rely only on large \
                     differences.**",
                    others.median
                ),
            );
        }
    }

    fn load_table(&self, text: &mut String, profile: Profile, value_bytes: u64, runs: &[&Run]) {
        let slow = self.slow_disk_ms.filter(|_| profile == Profile::SlowDisk);
        let slow = slow.map_or_default(|ms| format!(", each sync {ms} ms longer"));
        line(text, format_args!("\n## {}, {value_bytes} B{slow}\n", profile.name()));
        row(
            text,
            &[
                "clients",
                "system",
                "ops/s",
                "p50 ms",
                "p99 ms",
                "p99.9 ms",
                "servers' CPU µs/op",
                "clients' CPU µs/op",
                "peak MiB per node",
                "failed",
                "other cores",
                "stolen",
            ],
        );
        rule(text, 12);
        for (clients, system) in groups(runs) {
            let of: Vec<_> = runs.iter().filter(|run| run.clients == clients && run.system == system).collect();
            let spread = |figure: &dyn Fn(&Run) -> f64| show(Spread::of(of.iter().map(|run| figure(run))));
            let ms = |us: u64| us as f64 / 1e3;
            row(
                text,
                &[
                    &clients.to_string(),
                    &system,
                    &spread(&|run| run.per_second),
                    &spread(&|run| ms(run.latencies.p50_us)),
                    &spread(&|run| ms(run.latencies.p99_us)),
                    &spread(&|run| ms(run.latencies.p999_us)),
                    &spread(&|run| run.server_cpu_us),
                    &spread(&|run| run.client_cpu_us),
                    &spread(&|run| run.peak_memory_kib as f64 / 1_024.0),
                    &of.iter().map(|run| run.failed).sum::<u64>().to_string(),
                    &spread(&|run| run.other_cores),
                    &spread(&|run| run.stolen_cores),
                ],
            );
        }
        if profile.is_compared() {
            self.ratio_table(text, runs);
        }
    }

    /// Appends a table of the ratios between raft-tui and each other system.
    fn ratio_table(&self, text: &mut String, runs: &[&Run]) {
        let others: BTreeSet<_> =
            runs.iter().map(|run| run.system.as_str()).filter(|system| !OURS.contains(system)).collect();
        if others.is_empty() || !runs.iter().any(|run| OURS.contains(&run.system.as_str())) {
            return;
        }
        text.push_str("\nRatios (medians of the rounds). Higher is better for ops/s, lower for the rest:\n\n");
        row(text, &["clients", "ratio", "ops/s", "by round", "p50", "p99", "p99.9", "servers' CPU"]);
        rule(text, 8);
        let clients: BTreeSet<_> = runs.iter().map(|run| run.clients).collect();
        for clients in clients {
            for (ours, other) in OURS.iter().flat_map(|ours| others.iter().map(move |other| (ours, other))) {
                let figures = |system: &str, figure: &dyn Fn(&Run) -> f64| -> Vec<_> {
                    let of = runs.iter().filter(|run| run.clients == clients && run.system == system);
                    of.map(|run| (run.round, figure(run))).collect()
                };
                let ratios = |figure: &dyn Fn(&Run) -> f64| ratios(&figures(ours, figure), &figures(other, figure));
                let median = |figure: &dyn Fn(&Run) -> f64| {
                    Spread::of(ratios(figure)).map_or_else(|| "-".to_owned(), |spread| format!("{:.2}", spread.median))
                };
                let by_round: Vec<_> =
                    ratios(&|run| run.per_second).iter().map(|ratio| format!("{ratio:.2}")).collect();
                // A baseline is another build of raft-tui. Compare it only with `OURS[0]`, because
                // both are driven by the same load generator.
                if by_round.is_empty() || (other.starts_with(BASELINE) && *ours != OURS[0]) {
                    continue;
                }
                row(
                    text,
                    &[
                        &clients.to_string(),
                        &format!("{ours} : {other}"),
                        &format!("**{}**", median(&|run| run.per_second)),
                        &by_round.join(" "),
                        &median(&|run| run.latencies.p50_us as f64),
                        &median(&|run| run.latencies.p99_us as f64),
                        &median(&|run| run.latencies.p999_us as f64),
                        &median(&|run| run.server_cpu_us),
                    ],
                );
            }
        }
        self.kinds(text, others.into_iter());
    }

    /// Appends notes on how the compared systems differ.
    fn kinds<'a>(&self, text: &mut String, others: impl Iterator<Item = &'a str>) {
        text.push('\n');
        let named = others.filter_map(|other| self.systems.iter().find(|note| note.system == other));
        for note in named {
            line(text, format_args!("{} {}.", note.system, note.differs));
        }
    }

    fn sync_table(&self, text: &mut String) {
        if self.syncs.is_empty() {
            return;
        }
        text.push_str("\n## Syncs for one acknowledged write\n\nCounted by strace in separate runs.\n\n");
        row(text, &["clients", "bytes", "system", "leader", "a follower"]);
        rule(text, 5);
        let groups: BTreeSet<_> =
            self.syncs.iter().map(|count| (count.value_bytes, count.clients, count.system.as_str())).collect();
        for (bytes, clients, system) in groups {
            let of: Vec<_> = self
                .syncs
                .iter()
                .filter(|count| (count.value_bytes, count.clients, count.system.as_str()) == (bytes, clients, system))
                .collect();
            let leader = show(Spread::of(of.iter().map(|count| count.leader)));
            let follower = show(Spread::of(of.iter().map(|count| count.follower)));
            row(text, &[&clients.to_string(), &bytes.to_string(), system, &leader, &follower]);
        }
    }

    fn failover_table(&self, text: &mut String) {
        let rows =
            grouped(&self.failovers, |one| (one.equal_timers, one.system.clone())).map(|((equal, system), of)| {
                let timers = if equal { "equal" } else { "as shipped" };
                [timers.to_owned(), system, of.len().to_string(), spread(&of, |one| one.ms)]
            });
        let about = "Most of it is the election timeout. Equal timers: 150 to 300 ms, and a heartbeat every 10 ms.";
        let title = "From the kill of the leader to the next acknowledged write";
        table(text, title, about, ["timers", "system", "kills", "ms"], rows);
    }

    fn restart_table(&self, text: &mut String) {
        let Some(Restart { value_bytes, .. }) = self.restarts.first() else { return };
        let rows = grouped(&self.restarts, |one| (one.system.clone(), one.keys)).map(|((system, keys), of)| {
            [
                system,
                keys.to_string(),
                spread(&of, |one| one.seconds),
                spread(&of, |one| one.follower_seconds),
                spread(&of, |one| one.new_member_seconds),
                spread(&of, |one| one.writes_per_second),
                spread(&of, |one| one.slowest_write_ms),
                spread(&of, |one| one.peak_memory_kib as f64 / 1_024.0),
                spread(&of, |one| one.disk_mib_a_node),
            ]
        });
        let head = [
            "system",
            "keys",
            "all nodes s",
            "one follower s",
            "a new member s",
            "written a second",
            "slowest write ms",
            "peak MiB per node",
            "MiB on disk per node",
        ];
        let about = format!("Each key has {value_bytes} B.");
        table(text, "From a restart to the first linearizable read", &about, head, rows);
    }

    fn settings(&self, text: &mut String) {
        line(
            text,
            format_args!(
                "\n## Settings\n\nEach measurement took {} s after a warm-up. All clients share {} connections to the leader; those of \
                 raft-tui also have one to each other node, by which they find it. Everything that is not listed is as \
                 shipped. The first node of each system:",
                self.seconds, self.connections
            ),
        );
        for note in self.systems.iter().filter(|note| !note.settings.is_empty()) {
            line(text, format_args!("\n{}:\n\n```text\n{}\n```", note.system, note.settings));
        }
    }
}

/// Returns the distinct pairs of client count and system, in order of measurement.
fn groups(runs: &[&Run]) -> Vec<(u64, String)> {
    let mut groups = Vec::new();
    for run in runs {
        let group = (run.clients, run.system.clone());
        if !groups.contains(&group) {
            groups.push(group);
        }
    }
    groups.sort_by_key(|(clients, _)| *clients);
    groups
}

/// Groups measurements by key, in key order.
pub(crate) fn grouped<T, K: Ord>(all: &[T], key: impl Fn(&T) -> K) -> impl Iterator<Item = (K, Vec<&T>)> {
    let mut groups = BTreeMap::<K, Vec<&T>>::new();
    for one in all {
        groups.entry(key(one)).or_default().push(one);
    }
    groups.into_iter()
}

/// Formats the spread of one metric as a table cell.
pub(crate) fn spread<T>(of: &[&T], figure: impl Fn(&T) -> f64) -> String {
    show(Spread::of(of.iter().copied().map(figure)))
}

/// Appends a section with one table, unless there are no rows.
pub(crate) fn table<const N: usize>(
    text: &mut String,
    title: &str,
    about: &str,
    head: [&str; N],
    rows: impl Iterator<Item = [String; N]>,
) {
    for (number, cells) in rows.enumerate() {
        if number == 0 {
            line(text, format_args!("\n## {title}\n\n{about}\n"));
            row(text, &head);
            rule(text, N);
        }
        row(text, &cells.each_ref().map(String::as_str));
    }
}

fn line(text: &mut String, written: std::fmt::Arguments<'_>) {
    writeln!(text, "{written}").expect("a string takes everything");
}

fn row(text: &mut String, cells: &[&str]) {
    line(text, format_args!("| {} |", cells.join(" | ")));
}

fn rule(text: &mut String, columns: usize) {
    line(text, format_args!("|{}", " --- |".repeat(columns)));
}

/// Formats the median, plus the minimum and maximum if there are several values.
fn show(spread: Option<Spread>) -> String {
    let Some(Spread { min, median, max }) = spread else { return "-".to_owned() };
    let digits = match median {
        figure if figure >= 100.0 => 0,
        figure if figure >= 10.0 => 1,
        figure if figure >= 0.1 => 2,
        _ => 3,
    };
    if min < max {
        format!("{median:.digits$} ({min:.digits$}–{max:.digits$})")
    } else {
        format!("{median:.digits$}")
    }
}

#[cfg(test)]
#[path = "report_tests.rs"]
mod tests;
