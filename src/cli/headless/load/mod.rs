//! `raft-tui load`: clients that send operations at a rate or as fast as possible, and measure.
//!
//! Each client has one operation in flight. At a rate, every operation has a time at which it should begin, and latency
//! counts from then: a cluster that stalls cannot hide it by slowing down its clients (coordinated omission).
//!
//! Kept true: an operation without an answer is unknown, never failed; a summary is printed however the load ends.
//! Not here: which operations (`mix.rs`), figures (`tally.rs`), the history file (`history_file.rs`).

pub mod history_file;
pub mod mix;
pub mod tally;

use std::io::{self, IsTerminal as _, Write};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use clap::Args;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::super::Exit;
use super::outcome::OperationOutcome;
use super::{End, Endpoints, not_armed, time};
use crate::check::history::VALUE_MAX;
use crate::cli::errors::NotReached;
use crate::machine::{self, CommandSet};
use crate::model::{Access, Condition, Operation, values};
use crate::session::Session;
use crate::session::handle::{SessionHandle, is_reached};
use crate::util::sync::lock;
use crate::util::text::sanitize_str;
use history_file::HistoryFile;
use mix::{Mix, Picker};
use tally::Tally;

/// Shown at the end of the help.
pub const EXAMPLE: &str = "Examples:
  raft-tui load --clients 64 --duration 30s
  raft-tui load --rate 500/s --mix set=20,get=80 --history history.jsonl
  raft-tui load --endpoints lab:5 --json

Latency is measured from each operation's scheduled start. Ctrl-C stops early.";

/// How long operations in flight may take after the load has stopped.
const LAST_ANSWERS: Duration = Duration::from_secs(2);
/// How long a client waits after a failure, so that it does not spin.
const AFTER_FAILURE: Duration = Duration::from_millis(10);
/// How often progress is printed.
const PROGRESS: Duration = Duration::from_millis(500);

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

    /// Relative weight of each operation
    #[arg(long, value_name = "PARTS", default_value = mix::DEFAULT)]
    pub mix: Mix,

    /// Record the client history for a linearizability checker; keys rotate after 400 operations
    #[arg(long, value_name = "FILE")]
    pub history: Option<PathBuf>,

    /// Print the summary as one JSON object
    #[arg(long)]
    pub json: bool,

    /// Reason to record in the nodes' audit logs
    #[arg(long, value_name = "REASON", default_value = "raft-tui load")]
    pub arm: String,

    #[command(flatten)]
    pub endpoints: Endpoints,
}

/// How many operations per second.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TargetRate {
    /// As many as the cluster answers.
    Max,
    /// A fixed number.
    PerSecond(u32),
}

fn rate(text: &str) -> Result<TargetRate, values::ValueError> {
    if text.eq_ignore_ascii_case("max") { Ok(TargetRate::Max) } else { values::rate(text).map(TargetRate::PerSecond) }
}

fn value_size(text: &str) -> Result<u64, String> {
    let bytes = text.parse().or_else(|_| values::size(text)).map_err(|error| error.0)?;
    let most = VALUE_MAX as u64;
    (1..=most)
        .contains(&bytes)
        .then_some(bytes)
        .ok_or_else(|| format!("must be from 1 B to {}", crate::util::units::exact_size(most)))
}

struct Shared {
    hand: SessionHandle,
    rate: TargetRate,
    started: Instant,
    until: Instant,
    within: Duration,
    issued: AtomicU64,
    begun: AtomicU64,
    picker: Mutex<Picker>,
    tally: Mutex<Tally>,
    history: Option<Mutex<HistoryFile>>,
    end: End,
}

impl Shared {
    /// When the next operation should begin; `None`: the load is over.
    fn next_due(&self) -> Option<Instant> {
        let due = match self.rate {
            TargetRate::Max => Instant::now(),
            TargetRate::PerSecond(rate) => {
                let number = self.issued.fetch_add(1, Ordering::Relaxed);
                self.started + Duration::from_nanos((u128::from(number) * 1_000_000_000 / u128::from(rate)) as u64)
            }
        };
        (due < self.until && !self.end.has_come()).then_some(due)
    }

    /// One client, from first to last.
    async fn drive(&self, client: usize) {
        while let Some(due) = self.next_due() {
            if due > Instant::now() {
                tokio::select! {
                    () = sleep_until(due) => {}
                    () = self.end.came() => return,
                }
            }
            let picked = lock(&self.picker).pick();
            let began = if self.rate == TargetRate::Max { Instant::now() } else { due };
            let op = self.history.as_ref().and_then(|history| lock(history).invoke(client, &picked));
            self.begun.fetch_add(1, Ordering::Relaxed);
            let is_read = picked.is_read();
            let asked = self.hand.ask(picked.operation(), Some(self.within)).await;
            let outcome = OperationOutcome::of(asked, self.hand.commands);
            if let Some((history, op)) = self.history.as_ref().zip(op) {
                lock(history).end(op, &outcome);
            }
            lock(&self.picker).learn(picked, &outcome);
            lock(&self.tally).add(is_read, &outcome, began.elapsed());
            if !matches!(outcome, OperationOutcome::Ok { .. }) {
                sleep(AFTER_FAILURE).await;
            }
        }
    }
}

/// The commands of a machine that is not the key-value store; its load is what it generates.
fn other_machine(
    commands: &'static dyn CommandSet,
    arguments: &LoadArguments,
) -> anyhow::Result<Option<&'static dyn CommandSet>> {
    if machine::is_default(commands) {
        return Ok(None);
    }
    anyhow::ensure!(
        arguments.history.is_none() && arguments.mix == Mix::default(),
        "--mix and --history work only with the key-value store, but this cluster runs the state machine \
         `{}`: omit them",
        sanitize_str(commands.name())
    );
    Ok(Some(commands))
}

/// Runs the load and prints what was measured.
pub async fn run(
    session: Session,
    arguments: &LoadArguments,
    out: &mut dyn Write,
    err: &mut dyn Write,
    end: &End,
) -> anyhow::Result<Exit> {
    let other = other_machine(session.commands, arguments)?;
    let history = arguments.history.as_deref().map(HistoryFile::create).transpose()?;
    let hand = SessionHandle::take(session);
    let patience = arguments.endpoints.patience();
    if !is_reached(&*hand.settled(patience).await) {
        return Err(NotReached::in_time().into());
    }
    hand.arm(Access::Operator, &arguments.arm, patience).await.map_err(not_armed)?;
    // The first election is not measured. A cluster without a leader is measured as it is.
    let wait = Operation::Wait { condition: Condition::Leader, timeout_us: patience.as_micros() as u64 };
    let _ = hand.ask(wait, Some(patience)).await;
    let started = Instant::now();
    let shared = Arc::new(Shared {
        hand,
        rate: arguments.rate,
        started,
        until: started + arguments.duration,
        within: patience,
        issued: AtomicU64::new(0),
        begun: AtomicU64::new(0),
        picker: Mutex::new(Picker::new(arguments, history.is_some(), other)),
        tally: Mutex::new(Tally::new()?),
        history: history.map(Mutex::new),
        end: end.clone(),
    });
    let mut clients = JoinSet::new();
    for _ in 0..arguments.clients {
        let client = shared.history.as_ref().map_or(0, |history| lock(history).client());
        let shared = Arc::clone(&shared);
        clients.spawn(async move { shared.drive(client).await });
    }
    let show = io::stderr().is_terminal();
    let mut progress = tokio::time::interval(PROGRESS);
    loop {
        tokio::select! {
            ended = clients.join_next() => if ended.is_none() { break },
            () = end.came() => break,
            _ = progress.tick(), if show => {
                write!(err, "\r{}\x1b[K", lock(&shared.tally).progress(started.elapsed()))?;
                err.flush()?;
            }
        }
    }
    // Operations in flight get a little more time.
    let last = async { while clients.join_next().await.is_some() {} };
    let _ = timeout(LAST_ANSWERS, last).await;
    clients.shutdown().await;
    if show {
        write!(err, "\r\x1b[K")?;
    }
    let took = started.elapsed();
    shared.history.as_ref().map_or(Ok(()), |history| lock(history).close())?;
    let mut tally = lock(&shared.tally);
    tally.close(shared.begun.load(Ordering::Relaxed));
    let text = if arguments.json {
        tally.json(arguments.clients, took, end.has_come()).to_string()
    } else {
        tally.table(arguments.clients, took, end.has_come())
    };
    writeln!(out, "{text}")?;
    Ok(if tally.ok() > 0 { Exit::Fine } else { Exit::Failed })
}
