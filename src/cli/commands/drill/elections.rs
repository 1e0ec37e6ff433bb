//! `raft-tui drill elections` measures how long a simulated cluster has no leader after a crash.
//!
//! The output depends only on the arguments, and not on the number of processors.

use std::io::Write;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use clap::{Args, ValueEnum};
use serde::Serialize;

use crate::cli::Exit;
use crate::cli::commands::{Output, OutputArguments};
use crate::model::values;
use crate::sim::{ElectionSettings, ElectionTrial};
use crate::util::sync::lock;
use crate::util::units::{counted, latency};

/// The examples at the end of `--help`.
pub(crate) const EXAMPLE: &str = "Examples:
  raft-tui drill elections --election-timeout 300ms-600ms --trials 100
  raft-tui drill elections --tick 1ms --election-timeout 150ms-155ms";

/// The version of the JSON output format.
const VERSION: u32 = 2;

#[derive(Clone, Debug, Args)]
pub struct ElectionsArguments {
    /// Number of trials
    #[arg(long, value_name = "NUMBER", default_value_t = 1_000, value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    pub trials: u64,

    /// Number of nodes
    #[arg(long, short = 'n', value_name = "3..25", default_value_t = 5, value_parser = clap::value_parser!(u64).range(3..=25))]
    pub nodes: u64,

    /// Number of nodes to crash, including the leader
    #[arg(long, value_name = "NUMBER", default_value_t = 1)]
    pub failed: u64,

    /// One-way message latency
    #[arg(long, value_name = "LO-HI", default_value = "500us-1ms", value_parser = range)]
    pub latency: (u64, u64),

    /// Election timeout range; the heartbeat interval is half the minimum
    #[arg(long = "election-timeout", value_name = "LO-HI", default_value = "150ms-300ms", value_parser = range)]
    pub timeout: (u64, u64),

    /// Timer resolution
    #[arg(long, value_name = "TIME", default_value = "10ms", value_parser = values::duration)]
    pub tick: u64,

    /// Enable or disable PreVote and CheckQuorum
    #[arg(long, value_enum, default_value_t = Switch::On)]
    pub prevote: Switch,

    /// Random seed
    #[arg(long, value_name = "NUMBER", default_value_t = 1)]
    pub seed: u64,

    #[command(flatten)]
    #[expect(missing_docs, reason = "its flags say what it is")]
    pub output: OutputArguments,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Switch {
    /// As in normal operation.
    On,
    /// As in the Raft paper's experiment.
    Off,
}

/// Parses a range of durations such as `150ms-300ms` into microseconds.
fn range(text: &str) -> Result<(u64, u64), String> {
    let (low, high) = text.split_once('-').unwrap_or((text, text));
    let time = |text: &str| values::duration(text.trim()).map_err(|error| error.to_string());
    Ok((time(low)?, time(high)?))
}

/// The JSON output for one trial.
#[derive(Debug, Serialize)]
struct Row {
    version: u32,
    trial: u64,
    without_leader_us: Option<u64>,
    terms: u64,
    split_votes: u64,
}

/// Statistics over all trials. The durations cover only trials that elected a leader.
#[derive(Debug, Default, PartialEq, Eq, Serialize)]
struct Summary {
    trials: u64,
    /// The number of trials that still had no leader after two minutes.
    unsettled: u64,
    /// Trials with at least one split vote.
    with_split_votes: u64,
    min_us: Option<u64>,
    mean_us: Option<u64>,
    p50_us: Option<u64>,
    p90_us: Option<u64>,
    p99_us: Option<u64>,
    max_us: Option<u64>,
}

impl Summary {
    fn of(trials: &[ElectionTrial]) -> Self {
        let mut times: Vec<_> = trials.iter().filter_map(|trial| trial.without_leader_us).collect();
        times.sort_unstable();
        let at = |percent: usize| times.get(times.len().saturating_sub(1) * percent / 100).copied();
        Self {
            trials: trials.len() as u64,
            unsettled: (trials.len() - times.len()) as u64,
            with_split_votes: trials.iter().filter(|trial| trial.split_votes > 0).count() as u64,
            min_us: at(0),
            mean_us: times.iter().sum::<u64>().checked_div(times.len() as u64),
            p50_us: at(50),
            p90_us: at(90),
            p99_us: at(99),
            max_us: at(100),
        }
    }
}

#[derive(Debug, Serialize)]
struct Document<'a> {
    version: u32,
    program: &'static str,
    seed: u64,
    nodes: u64,
    failed: u64,
    latency_us: (u64, u64),
    timeout_us: (u64, u64),
    tick_us: u64,
    pre_vote: bool,
    summary: &'a Summary,
    #[serde(skip_serializing_if = "<[Row]>::is_empty")]
    trials: &'a [Row],
}

/// Runs the trials in parallel, and returns the results in trial order.
fn run_all(settings: &ElectionSettings, trials: u64) -> Vec<ElectionTrial> {
    let next = AtomicU64::new(0);
    let done = Mutex::new(Vec::new());
    let work = || {
        loop {
            let number = next.fetch_add(1, Ordering::Relaxed);
            if number >= trials {
                return;
            }
            let trial = settings.run(number);
            lock(&done).push((number, trial));
        }
    };
    std::thread::scope(|scope| {
        for _ in 1..std::thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(work);
        }
        work();
    });
    let mut done = std::mem::take(&mut *lock(&done));
    done.sort_unstable_by_key(|(number, _)| *number);
    done.into_iter().map(|(_, trial)| trial).collect()
}

/// Runs the trials and prints the results.
pub(crate) fn run(arguments: &ElectionsArguments, out: &mut dyn Write) -> anyhow::Result<Exit> {
    let ElectionsArguments { trials, nodes, failed, latency: latency_us, timeout, tick, prevote, seed, output } =
        arguments;
    let settings = ElectionSettings {
        seed: *seed,
        nodes: *nodes,
        failed: *failed,
        latency_us: *latency_us,
        timeout_us: *timeout,
        tick_us: *tick,
        pre_vote: *prevote == Switch::On,
    };
    if let Err(message) = settings.check() {
        return Err(crate::model::grammar::GrammarError { message, offset: 0 }.into());
    }
    let results = run_all(&settings, *trials);
    let summary = Summary::of(&results);
    let row = |(trial, result): (usize, &ElectionTrial)| {
        let ElectionTrial { without_leader_us, terms, split_votes } = *result;
        Row { version: VERSION, trial: trial as u64, without_leader_us, terms, split_votes }
    };
    let rows: Vec<_> = results.iter().enumerate().map(row).collect();
    let document = |trials| Document {
        version: VERSION,
        program: env!("CARGO_PKG_VERSION"),
        seed: *seed,
        nodes: *nodes,
        failed: *failed,
        latency_us: *latency_us,
        timeout_us: *timeout,
        tick_us: *tick,
        pre_vote: settings.pre_vote,
        summary: &summary,
        trials,
    };
    match output.output {
        Output::Table => write_table(&summary, out)?,
        Output::Json => writeln!(out, "{}", serde_json::to_string(&document(&rows))?)?,
        Output::Jsonl => {
            for row in &rows {
                writeln!(out, "{}", serde_json::to_string(row)?)?;
            }
            writeln!(out, "{}", serde_json::to_string(&document(&[]))?)?;
        }
    }
    Ok(Exit::Success)
}

fn write_table(summary: &Summary, out: &mut dyn Write) -> std::io::Result<()> {
    let Summary { trials, unsettled, with_split_votes, .. } = summary;
    writeln!(out, "{}, {with_split_votes} with split votes", counted(*trials as usize, "trial", "trials"))?;
    if *unsettled > 0 {
        writeln!(out, "{unsettled} without a leader after two minutes")?;
    }
    let rows = [
        ("shortest", summary.min_us),
        ("mean", summary.mean_us),
        ("median", summary.p50_us),
        ("90 %", summary.p90_us),
        ("99 %", summary.p99_us),
        ("longest", summary.max_us),
    ];
    writeln!(out, "time without a leader:")?;
    for (name, us) in rows {
        writeln!(out, "  {name:<9}{:>8}", us.map_or_else(|| String::from("-"), latency))?;
    }
    Ok(())
}
