//! The `raft-tui load` command, which measures a cluster's throughput and latency.
//!
//! An operation without a response counts as unknown, not as failed. The summary is printed even if
//! the load is interrupted.
//!
//! Any cluster may hold other people's data, so the load uses a unique prefix, and removes its keys.

pub mod history_file;
pub mod mix;
pub mod tally;
#[cfg(test)]
mod tests;

use std::io::{self, IsTerminal as _, Write};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use clap::Args;
use tokio::time::Instant;

use super::outcome::OperationOutcome;
use super::{Endpoints, LineOutputArguments, ShutdownSignal, arming_error, time};
use crate::cli::Exit;
use crate::cli::errors::{NotAllowed, UnreachableError};
use crate::drill::workload::{Generator, Pacing, Workload, remove_keys};
use crate::machine;
use crate::model::refusal::UNKNOWN_COMMANDS;
use crate::model::{Access, Condition, Feature, Operation, RefusalCode, values};
use crate::safety::history::VALUE_MAX;
use crate::session::handle::is_reached;
use crate::session::{ClusterError, Session};
use crate::util::sync::lock;
use crate::util::text::{sanitize_str, shell_word};
use crate::util::units::counted;
use history_file::HistoryFile;
use mix::{Mix, Picked, Picker};
use tally::Tally;

/// The examples shown at the end of `--help`.
pub(crate) const EXAMPLE: &str = "Examples:
  raft-tui load --clients 64 --duration 30s
  raft-tui load --rate 500/s --mix set=20,get=80 --history history.jsonl
  raft-tui load --endpoints lab:5 -o json

Latency is measured from each operation's scheduled start. Ctrl-C stops early.
The load uses keys with a unique prefix, and removes them at the end.

Exit codes: 0 measured; 5 no operation succeeded; 7 keys were left behind;
77 refused.";

/// How long operations in flight may take after the load has stopped.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(2);
/// How often progress is printed.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(500);

/// The load: how much, of what, for how long.
#[derive(Clone, Debug, Args)]
pub struct LoadArguments {
    /// Number of clients, each with one operation in flight
    #[arg(long, value_name = "COUNT", default_value_t = 16, value_parser = clap::value_parser!(u64).range(1..=10_000))]
    pub clients: u64,

    /// Total operations per second, or `max` for no limit
    #[arg(long, value_name = "RATE/s|max", default_value = "max", value_parser = rate)]
    pub rate: TargetRate,

    /// How long to run
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = time)]
    pub duration: Duration,

    /// Number of keys in use at a time
    #[arg(long, value_name = "COUNT", default_value_t = 100, value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    pub keys: u64,

    /// Size of each value, a unique number padded with random text: 64, 4KiB
    #[arg(long, value_name = "BYTES", default_value_t = 64, value_parser = value_size)]
    pub value_size: u64,

    /// Relative weight of each operation; on etcd, the default has no incr
    #[arg(long, value_name = "PARTS", default_value = mix::DEFAULT)]
    pub mix: Mix,

    /// Record the client history for a linearizability checker; keys rotate after 400 operations
    #[arg(long, value_name = "FILE")]
    pub history: Option<PathBuf>,

    #[command(flatten)]
    pub output: LineOutputArguments,

    /// Reason to record in the nodes' audit logs
    #[arg(long, value_name = "REASON", default_value = "raft-tui load")]
    pub arm: String,

    /// Cluster name; required if the context is marked as production
    #[arg(long, value_name = "NAME")]
    pub confirm: Option<String>,

    #[command(flatten)]
    pub endpoints: Endpoints,
}

/// The requested number of operations per second.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TargetRate {
    /// Send operations as fast as the cluster responds.
    Max,
    PerSecond(u32),
}

fn rate(text: &str) -> Result<TargetRate, values::ValueError> {
    if text.eq_ignore_ascii_case("max") { Ok(TargetRate::Max) } else { values::rate(text).map(TargetRate::PerSecond) }
}

fn value_size(text: &str) -> Result<u64, String> {
    let bytes = text.parse().or_else(|_| values::size(text)).map_err(|error| error.0)?;
    let max = VALUE_MAX as u64;
    (1..=max)
        .contains(&bytes)
        .then_some(bytes)
        .ok_or_else(|| format!("must be from 1 B to {}", crate::util::units::exact_size(max)))
}

/// The workload of `raft-tui load`, and the results collected so far.
struct MixedWorkload {
    rate: TargetRate,
    sent: AtomicU64,
    picker: Mutex<Picker>,
    tally: Mutex<Tally>,
    history: Option<Mutex<HistoryFile>>,
    /// The error that says that another cluster has replaced this one. It ends the load.
    replaced: OnceLock<String>,
    end: ShutdownSignal,
}

struct PendingOperation {
    picked: Picked,
    history_id: Option<u64>,
    started: Instant,
}

impl Workload for MixedWorkload {
    type Pending = PendingOperation;

    fn begin(&self, client: usize, due: Instant) -> Option<(Operation, PendingOperation)> {
        let picked = lock(&self.picker).pick();
        let started = if self.rate == TargetRate::Max { Instant::now() } else { due };
        let history_id = self.history.as_ref().and_then(|history| lock(history).invoke(client, &picked));
        self.sent.fetch_add(1, Ordering::Relaxed);
        Some((picked.operation(), PendingOperation { picked, history_id, started }))
    }

    fn end(&self, pending: PendingOperation, outcome: &OperationOutcome) {
        let PendingOperation { picked, history_id, started } = pending;
        let is_read = picked.is_read();
        if let Some((history, op)) = self.history.as_ref().zip(history_id) {
            lock(history).end(op, outcome);
        }
        if let OperationOutcome::Fail { code, reason } | OperationOutcome::Info { code, reason } = outcome
            && *code == RefusalCode::OtherCluster
        {
            self.replaced.get_or_init(|| reason.clone());
        }
        lock(&self.picker).learn(picked, outcome);
        lock(&self.tally).add(is_read, outcome, started.elapsed());
    }

    fn is_stopped(&self) -> bool {
        self.end.is_requested() || self.replaced.get().is_some()
    }

    async fn interrupted(&self) {
        self.end.requested().await;
    }
}

/// Refuses a cluster on which the load could do harm.
fn admit(session: &Session, arguments: &LoadArguments, is_production: bool) -> Result<(), NotAllowed> {
    if !machine::is_default(session.commands) {
        return Err(NotAllowed(UNKNOWN_COMMANDS.to_owned()));
    }
    let name = &session.latest().name;
    let is_confirmed = !name.is_empty() && arguments.confirm.as_ref() == Some(name);
    if is_production && !is_confirmed {
        let name = shell_word(&sanitize_str(name));
        return Err(NotAllowed(format!("the cluster {name} is in production: add --confirm {name} to load it")));
    }
    Ok(())
}

/// Removes the keys of the load, and returns whether all are gone.
async fn clean_up(
    session: &Session,
    picker: &Mutex<Picker>,
    timeout: Duration,
    err: &mut dyn Write,
) -> io::Result<bool> {
    let keys = lock(picker).used_keys();
    let remaining = remove_keys(session, keys, timeout).await;
    if remaining > 0 {
        let keys = counted(remaining, "key", "keys");
        writeln!(err, "{keys} could not be removed: delete those that start with {}", lock(picker).prefix())?;
    }
    Ok(remaining == 0)
}

/// Runs the load and prints what was measured.
pub async fn run(
    session: Session,
    arguments: &LoadArguments,
    is_production: bool,
    out: &mut dyn Write,
    err: &mut dyn Write,
    end: &ShutdownSignal,
) -> anyhow::Result<Exit> {
    let request_timeout = arguments.endpoints.timeout_or_default();
    if !is_reached(&*session.answered(request_timeout).await) {
        return Err(UnreachableError::timed_out(&session.latest()).into());
    }
    admit(&session, arguments, is_production)?;
    let mix = if session.latest().lacks(Feature::Control) { arguments.mix.without_counters()? } else { arguments.mix };
    let arguments = &LoadArguments { mix, ..arguments.clone() };
    session.arm(Access::Operator, &arguments.arm, request_timeout).await.map_err(arming_error)?;
    // Exclude the first election from the measurement. If no leader emerges, run the load anyway.
    let wait = Operation::Wait { condition: Condition::Leader, timeout: request_timeout };
    let _ = session.request(wait, Some(request_timeout)).await;

    let history = arguments.history.as_deref().map(|path| HistoryFile::create(path, arguments.clients)).transpose()?;
    let picker = Picker::new(arguments);

    // If the load is killed, the user needs the prefix to remove the keys.
    writeln!(err, "the keys of this load start with {}, and are removed at the end", picker.prefix())?;

    let workload = Arc::new(MixedWorkload {
        rate: arguments.rate,
        sent: AtomicU64::new(0),
        picker: Mutex::new(picker),
        tally: Mutex::new(Tally::new()?),
        history: history.map(Mutex::new),
        replaced: OnceLock::new(),
        end: end.clone(),
    });
    let pacing = match arguments.rate {
        TargetRate::Max => Pacing::Unlimited,
        TargetRate::PerSecond(rate) => Pacing::PerSecond(rate),
    };
    let started = Instant::now();
    let mut generator = Generator::new(session.clone(), request_timeout);
    generator.start(&workload, arguments.clients as usize, pacing, Some(arguments.duration));
    let show_progress = io::stderr().is_terminal();
    let mut progress = tokio::time::interval(PROGRESS_INTERVAL);
    loop {
        tokio::select! {
            () = generator.join() => break,
            () = end.requested() => break,
            _ = progress.tick(), if show_progress => {
                write!(err, "\r{}\x1b[K", lock(&workload.tally).progress(started.elapsed()))?;
                err.flush()?;
            }
        }
    }
    generator.shutdown(SHUTDOWN_GRACE).await;
    if show_progress {
        write!(err, "\r\x1b[K")?;
    }
    let elapsed = started.elapsed();
    lock(&workload.tally).close(workload.sent.load(Ordering::Relaxed));

    // The results come first, because removing the keys can take long, and a second signal ends it.
    // A failure to write them must not keep the keys in the store.
    let reported = report(&workload, arguments, elapsed, out);
    let may_have_keys = lock(&workload.tally).may_have_effect();
    if may_have_keys && end.is_requested() {
        let _ = writeln!(err, "removing the keys; press Ctrl-C again to leave them");
    }
    let is_clean = !may_have_keys || clean_up(&session, &workload.picker, request_timeout, err).await?;
    reported?;

    if let Some(reason) = workload.replaced.get() {
        return Err(ClusterError::UncertainCluster { reason: reason.clone() }.into());
    }
    if !is_clean {
        return Ok(Exit::Inconclusive);
    }
    Ok(if lock(&workload.tally).ok() > 0 { Exit::Success } else { Exit::Unreachable })
}

/// Completes the history file, and prints what was measured.
fn report(
    workload: &MixedWorkload,
    arguments: &LoadArguments,
    elapsed: Duration,
    out: &mut dyn Write,
) -> anyhow::Result<()> {
    workload.history.as_ref().map_or(Ok(()), |history| lock(history).close())?;
    let is_interrupted = workload.end.is_requested();
    let tally = lock(&workload.tally);
    let text = if arguments.output.is_json() {
        tally.json(arguments.clients, elapsed, is_interrupted).to_string()
    } else {
        tally.table(arguments.clients, elapsed, is_interrupted)
    };
    writeln!(out, "{text}")?;
    Ok(out.flush()?)
}
