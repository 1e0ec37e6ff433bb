//! Schedules and runs the measurements.
//!
//! The systems alternate within a round, so that background load affects them equally. Each
//! measurement uses a new cluster. A failed measurement is reported and does not stop the others.

use std::process::Stdio;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, ensure};

use crate::calls;
use crate::client::KEYS;
use crate::cluster::{Cluster, System};
use crate::console::Console;
use crate::console_cost;
use crate::figures::Latencies;
use crate::growth;
use crate::idle;
use crate::load::{self, Load, Work};
use crate::machine::ProcessorTime;
use crate::memory;
use crate::options::Options;
use crate::recovery;
use crate::report::{Profile, Report, Run, SyncCount};
use crate::say;
use crate::server::{Tracing, UserAndSystem, cpu_us};
use crate::snapshots;
use crate::systems::Kind;

/// The warm-up time before each measurement.
pub(crate) const WARM_UP: Duration = Duration::from_secs(1);
/// How long syncs are counted.
const SYNCS_FOR: Duration = Duration::from_secs(2);

/// Runs all measurements for one report.
pub(crate) struct Bench<'a> {
    pub(crate) options: &'a Options,
    pub(crate) systems: &'a [System],
}

/// The parameters of one measurement.
#[derive(Clone, Copy, Debug)]
struct Step {
    profile: Profile,
    round: u64,
    clients: u64,
    value_bytes: u64,
    per_second: Option<f64>,
}

impl Step {
    /// Creates an empty result for this measurement of `system`.
    fn of(self, system: &System) -> Run {
        Run {
            profile: self.profile,
            system: system.name().to_owned(),
            round: self.round,
            clients: self.clients,
            value_bytes: self.value_bytes,
            target_per_second: self.per_second,
            ..Run::default()
        }
    }
}

impl Bench<'_> {
    /// Measures everything that the options ask for.
    pub(crate) async fn run(&self, report: &mut Report) {
        let options = self.options;
        for round in 1..=options.rounds {
            for value_bytes in options.value_bytes.iter().copied() {
                self.loads(report, round, value_bytes).await;
                if options.system_calls {
                    self.system_calls(report, round, value_bytes).await;
                }
                if options.syncs {
                    self.syncs(report, round, value_bytes).await;
                }
            }
            if options.in_memory {
                memory::round(report, round, Duration::from_secs(options.seconds)).await;
            }
        }
        // Each failover measurement uses a new cluster, and the systems take turns.
        for number in 1..=options.failover.unwrap_or(0) {
            let equal = |system: &System| Some(System { flags: system.kind.equal_timers()?, ..system.clone() });
            for system in self.products().cloned().chain(self.products().filter_map(equal)) {
                let took = recovery::failover(&system, options, number).await;
                let what = format!("{}, failover {number}", system.name());
                keep(report, &what, took, |report, took| report.failovers.push(took));
            }
        }
        for round in 1..=options.rounds {
            for keys in options.restart_keys.iter().copied() {
                for system in self.servers().filter(|system| system.kind.reads()) {
                    let took = recovery::restart(system, options, keys, round).await;
                    let what = format!("{}, restart with {keys} keys, round {round}", system.name());
                    keep(report, &what, took, |report, took| report.restarts.push(took));
                }
            }
        }
        for round in 1..=options.rounds {
            self.long_runs(report, round).await;
        }
    }

    async fn long_runs(&self, report: &mut Report, round: u64) {
        for system in self.products() {
            if let Some(seconds) = self.options.idle {
                let run = idle::measure(system, self.options, seconds, round).await;
                let what = format!("{}, idle, round {round}", system.name());
                keep(report, &what, run, |report, run| report.idle.push(run));
            }
            if let Some(rate) = self.options.console_cost.filter(|_| system.kind == Kind::RaftTui) {
                for clients in self.options.clients.iter().copied() {
                    let cost = console_cost::measure(system, self.options, clients, rate, round).await;
                    let what = format!("{}, console, {clients} clients, round {round}", system.name());
                    keep(report, &what, cost, |report, cost| report.console_costs.push(cost));
                }
            }
            if let Some(writes) = self.options.growth {
                let steps = growth::measure(system, self.options, writes, round).await;
                let what = format!("{}, growth, round {round}", system.name());
                keep(report, &what, steps, |report, steps| report.growth.extend(steps));
            }
            if let Some(keys) = self.options.snapshot_keys.filter(|_| system.is_ours()) {
                let run = snapshots::measure(system, self.options, keys, round).await;
                let what = format!("{}, snapshots, round {round}", system.name());
                keep(report, &what, run, |report, run| report.snapshots.push(run));
            }
        }
    }

    /// Returns the systems, reversed in every other round to reduce ordering bias.
    fn in_turn(&self, round: u64) -> Vec<&System> {
        let mut systems: Vec<_> = self.systems.iter().collect();
        if round.is_multiple_of(2) {
            systems.reverse();
        }
        systems
    }

    /// Returns the systems that support the requested cluster size. Omits `raft-tui load`, which
    /// differs from `raft-tui` only in its load generator.
    fn servers(&self) -> impl Iterator<Item = &System> {
        self.systems.iter().filter(|system| !system.own_load && self.options.nodes <= system.kind.nodes_max())
    }

    /// Returns the same systems as `servers`, except for `Kind::Probe`.
    fn products(&self) -> impl Iterator<Item = &System> {
        self.servers().filter(|system| system.kind != Kind::Probe)
    }

    async fn loads(&self, report: &mut Report, round: u64, value_bytes: u64) {
        let options = self.options;
        let profiles = [
            (Profile::Writes, !options.no_writes),
            (Profile::Reads, options.reads),
            (Profile::SlowDisk, options.slow_disk.is_some()),
        ];
        for (profile, _) in profiles.into_iter().filter(|(_, wanted)| *wanted) {
            for clients in options.clients.iter().copied() {
                let step = Step { profile, round, clients, value_bytes, per_second: None };
                for system in self.in_turn(round) {
                    self.step(report, system, step).await;

                    if profile == Profile::Writes && system.is_ours() && options.watched {
                        self.step(report, system, Step { profile: Profile::Watched, ..step }).await;
                    }
                    if profile == Profile::Reads && system.is_ours() {
                        let leasing = System { flags: &["--lease-reads"], ..system.clone() };
                        self.step(report, &leasing, Step { profile: Profile::LeaseReads, ..step }).await;
                    }
                }
            }
            if profile == Profile::Writes && options.overload {
                self.overload(report, round, value_bytes).await;
            }
        }
        if options.open_loop {
            for (profile, share) in [(Profile::HalfOfPeak, 0.5), (Profile::MostOfPeak, 0.8)] {
                for system in self.products() {
                    // The round has no peak throughput if all of its measurements failed.
                    if let Some((clients, peak)) = report.peak(system.name(), round, value_bytes) {
                        let step = Step { profile, round, clients, value_bytes, per_second: Some(peak * share) };
                        self.step(report, system, step).await;
                    }
                }
            }
        }
    }

    async fn overload(&self, report: &mut Report, round: u64, value_bytes: u64) {
        for system in self.products() {
            if let Some((clients, _)) = report.peak(system.name(), round, value_bytes) {
                let step =
                    Step { profile: Profile::Overload, round, clients: 4 * clients, value_bytes, per_second: None };
                self.step(report, system, step).await;
            }
        }
    }

    async fn step(&self, report: &mut Report, system: &System, step: Step) {
        let is_able = self.options.nodes <= system.kind.nodes_max();

        // `raft-tui load` starts with keys of its own, so a run that only reads would find none.
        let can_read = system.kind.reads() && !system.own_load;
        if !is_able || step.profile == Profile::Reads && !can_read {
            return;
        }
        let measured =
            if system.own_load { self.measure_own_load(system, step).await } else { self.measure(system, step).await };
        let Step { profile, round, clients, value_bytes, .. } = step;
        let what = format!(
            "{}, {}, {clients} clients, {value_bytes} B, round {round}",
            system.name(),
            profile.name().to_lowercase()
        );
        if let Ok(run) = &measured {
            say(&format!("{what}: {:.0} a second, p99 {:.1} ms", run.per_second, run.latencies.p99_us as f64 / 1e3));
        }
        keep(report, &what, measured, |report, run| report.runs.push(run));
    }

    async fn cluster(&self, system: &System, tracing: Tracing) -> anyhow::Result<Cluster> {
        Cluster::start(system, self.options.nodes, &self.options.data_dir, tracing).await
    }

    fn tracing(&self, step: Step) -> Tracing {
        match self.options.slow_disk {
            Some(delay) if step.profile == Profile::SlowDisk => Tracing::SlowSyncs(delay),
            _ => Tracing::None,
        }
    }

    fn load(&self, step: Step) -> Load {
        Load {
            work: match step.profile {
                Profile::Reads => Work::Read,
                Profile::LeaseReads => Work::LeaseRead,
                _ => Work::Write,
            },
            clients: step.clients,
            value_bytes: step.value_bytes,
            per_second: step.per_second,
            warm_up: WARM_UP,
            duration: Duration::from_secs(self.options.seconds),
        }
    }

    async fn measure(&self, system: &System, step: Step) -> anyhow::Result<Run> {
        let mut cluster = self.cluster(system, self.tracing(step)).await?;
        let connections = cluster.connections(self.options.connections.min(step.clients)).await?;
        if matches!(step.profile, Profile::Reads | Profile::LeaseReads) {
            recovery::write_keys(&connections, KEYS, step.value_bytes).await?;
        }
        let address = cluster.layout.client_address(1);
        let home = &cluster.layout.dir;
        let console = match step.profile {
            Profile::Watched => Some(Console::attach(&system.program, &address, home).await?),
            _ => None,
        };
        let (seen, before, after) = load::run(&connections, self.load(step), || Used::now(&cluster)).await;
        console.map_or(Ok(()), |mut console| console.check())?;
        cluster.check()?;
        let latencies = Latencies::of(seen.latencies_us).with_context(|| {
            format!("nothing was answered: {}", seen.failure.clone().unwrap_or_else(|| "no failure either".to_owned()))
        })?;
        let run = Run {
            per_second: seen.done as f64 / self.options.seconds as f64,
            latencies,
            failed: seen.failed,
            failure: seen.failure,
            peak_memory_kib: cluster.peak_memory_kib(),
            ..step.of(system)
        };
        Ok(after.since(before, seen.done, run))
    }

    /// Measures writes with `raft-tui load` as the load generator.
    async fn measure_own_load(&self, system: &System, step: Step) -> anyhow::Result<Run> {
        let mut cluster = self.cluster(system, self.tracing(step)).await?;
        let load = async |duration: Duration| -> anyhow::Result<serde_json::Value> {
            let mut command = tokio::process::Command::new(&system.program);
            command.args([
                "load",
                "--json",
                "--mix",
                "set=1",
                "--endpoints",
                &cluster.layout.client_addresses().join(","),
            ]);
            command.args(["--clients", &step.clients.to_string(), "--value-size", &step.value_bytes.to_string()]);
            command.args(["--keys", &KEYS.to_string(), "--duration", &format!("{}s", duration.as_secs())]);
            let output = command.stdin(Stdio::null()).kill_on_drop(true).output().await?;
            let said = String::from_utf8_lossy(&output.stderr);
            ensure!(output.status.success(), "raft-tui load ended with {}: {}", output.status, said.trim());
            Ok(serde_json::from_slice(&output.stdout)?)
        };
        load(WARM_UP).await?;
        let before = Used::now(&cluster);
        let said = load(Duration::from_secs(self.options.seconds)).await?;
        let after = Used::now(&cluster);
        cluster.check()?;
        let number = |name: &str| said["writes"][name].as_u64().with_context(|| format!("no {name} in {said}"));
        let latencies = Latencies {
            p50_us: number("p50_us")?,
            p99_us: number("p99_us")?,
            p999_us: number("p99_9_us")?,
            max_us: number("max_us")?,
        };
        let run = Run {
            per_second: said["writes"]["per_second"].as_f64().context("no rate")?,
            latencies,
            failed: said["failed"].as_u64().unwrap_or(0) + said["unknown"].as_u64().unwrap_or(0),
            peak_memory_kib: cluster.peak_memory_kib(),
            ..step.of(system)
        };
        Ok(after.since(before, number("count")?, run))
    }

    async fn system_calls(&self, report: &mut Report, round: u64, value_bytes: u64) {
        for clients in self.options.clients.iter().copied() {
            for system in self.servers() {
                let load = self.load(Step { profile: Profile::Writes, round, clients, value_bytes, per_second: None });
                let counted = calls::count(system, self.options, load, round).await;
                let what = format!("{}, calls, {clients} clients, {value_bytes} B, round {round}", system.name());
                keep(report, &what, counted, |report, counted| report.system_calls.push(counted));
            }
        }
    }

    async fn syncs(&self, report: &mut Report, round: u64, value_bytes: u64) {
        for clients in self.options.clients.iter().copied() {
            for system in self.servers() {
                let step = Step { profile: Profile::Writes, round, clients, value_bytes, per_second: None };
                let counted = self.count_syncs(system, step).await;
                let what = format!("{}, syncs, {clients} clients, {value_bytes} B, round {round}", system.name());
                keep(report, &what, counted, |report, counted| report.syncs.push(counted));
            }
        }
    }

    async fn count_syncs(&self, system: &System, step: Step) -> anyhow::Result<SyncCount> {
        let cluster = self.cluster(system, Tracing::RecordedSyncs).await?;
        let connections = cluster.connections(self.options.connections.min(step.clients)).await?;
        let now = || SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs_f64();
        let load = Load { duration: SYNCS_FOR, ..self.load(step) };
        let (seen, from, to) = load::run(&connections, load, now).await;
        ensure!(seen.done > 0, "nothing was acknowledged: {:?}", seen.failure);
        let leader = cluster.leader().await?;
        let syncs = cluster.syncs(from, to)?;
        let a_write = |id: usize| syncs.get(&id).map(|count| *count as f64 / seen.done as f64);
        let follower = syncs.keys().copied().find(|id| *id != leader).context("there is no follower")?;
        Ok(SyncCount {
            system: system.name().to_owned(),
            round: step.round,
            clients: step.clients,
            value_bytes: step.value_bytes,
            leader: a_write(leader).context("the leader was not traced")?,
            follower: a_write(follower).context("the follower was not traced")?,
        })
    }
}

/// Adds a result or its error to the report.
pub(crate) fn keep<T>(report: &mut Report, what: &str, measured: anyhow::Result<T>, add: impl FnOnce(&mut Report, T)) {
    match measured {
        Ok(measured) => add(report, measured),
        Err(error) => {
            let failure = format!("{what}: {error:#}");
            say(&format!("FAILED {failure}"));
            report.failures.push(failure);
        }
    }
}

/// A snapshot of cumulative CPU times.
#[derive(Clone, Copy, Debug)]
struct Used {
    servers_us: f64,
    clients_us: f64,
    machine: ProcessorTime,
    at: std::time::Instant,
}

impl Used {
    fn now(cluster: &Cluster) -> Self {
        let own = std::fs::read_to_string("/proc/self/stat").unwrap_or_default();
        // Include child processes, because the client may be `raft-tui load`, which runs as a
        // child.
        let clients_us = cpu_us(&own, UserAndSystem::Own) + cpu_us(&own, UserAndSystem::Children);
        let servers_us = cluster.cpu_us();
        let machine = ProcessorTime::now();
        Self { servers_us, clients_us, machine, at: std::time::Instant::now() }
    }

    /// Returns `run` with the CPU usage between `before` and `self` filled in.
    fn since(self, before: Self, operations: u64, run: Run) -> Run {
        let took_us = (self.at - before.at).as_secs_f64() * 1e6;
        let servers_us = self.servers_us - before.servers_us;
        let clients_us = self.clients_us - before.clients_us;
        let busy_us = self.machine.busy_us - before.machine.busy_us;
        let operations = operations.max(1) as f64;
        Run {
            server_cpu_us: servers_us / operations,
            client_cpu_us: clients_us / operations,
            other_cores: ((busy_us - servers_us - clients_us) / took_us).max(0.0),
            stolen_cores: (self.machine.stolen_us - before.machine.stolen_us) / took_us,
            ..run
        }
    }
}
