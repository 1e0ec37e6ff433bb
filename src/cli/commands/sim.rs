//! `raft-tui sim` runs simulated clusters and checks their safety after every event.
//!
//! Results go to standard output, and progress to standard error. A violation is printed with the
//! command that reproduces it, and causes exit code 70.

use std::fs::File;
use std::io::{self, BufWriter, IsTerminal as _, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, mpsc};
use std::time::{Duration, Instant};

use anyhow::Context as _;
use clap::{Args, ValueEnum};
use serde_json::json;

use super::LineOutputArguments;
use crate::cli::Exit;
use crate::cli::frontend::{AppearanceArguments, FrontendArguments};
use crate::cli::telemetry;
use crate::diagnosis::report::VERSION;
use crate::engine::native::{self, RunScript, SeedPlan, Spec};
use crate::safety::history::{self, HistoryRecord};
use crate::safety::trace::TraceLine;
use crate::sim::mutants::CATALOG;
use crate::sim::swarm::{self, Shrunk, SwarmTotals};
use crate::sim::{EVENTS_MAX, Limits, Profile, RunPlan, RunReport, Situation, World};
use crate::util::sync::lock;
use crate::util::terminal_safe::TerminalSafe;
use crate::util::text::nearest;

/// A batch with at least this many seeds must reach every situation that the simulator tracks for
/// coverage.
const SEEDS_FOR_FULL_COVERAGE: u64 = 2_000;

/// The maximum number of simulation runs spent on shrinking a failing seed to a minimal case.
const SHRINKING_RUNS: u64 = 600;

/// How long to search for a seed that detects a mutant.
#[cfg(feature = "mutants")]
const MUTANT_TIMEOUT: Duration = Duration::from_mins(5);

/// A failing run is shrunk by removing the faults that are not needed to reproduce the failure.
/// This limits the median number of faults per shrunk run.
#[cfg(feature = "mutants")]
const MEDIAN_FAULTS_MAX: usize = 15;

/// How often the progress is shown.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(200);

/// The kinds of faults to inject.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum ProfileName {
    /// No faults
    Quiet,
    /// Cut links, delay, message loss and duplication
    Network,
    /// Slow, stalled, failing, full and corrupted disks
    Disk,
    /// Crashes, power loss, pauses and clock skew
    Crash,
    /// All of the above
    Everything,
}

impl From<ProfileName> for Profile {
    fn from(name: ProfileName) -> Self {
        match name {
            ProfileName::Quiet => Self::Quiet,
            ProfileName::Network => Self::Network,
            ProfileName::Disk => Self::Disk,
            ProfileName::Crash => Self::Crash,
            ProfileName::Everything => Self::Everything,
        }
    }
}

#[derive(Clone, Debug, Args)]
pub struct SimArguments {
    /// The first seed
    #[arg(long, value_name = "NUMBER", default_value_t = 1)]
    pub seed: u64,

    /// Number of seeds, counting up from the first
    #[arg(long, value_name = "COUNT", default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..))]
    pub seeds: u64,

    /// Number of nodes [default: 1 to 7, depending on the seed; 5 with --screen]
    #[arg(long, value_name = "1..7", value_parser = clap::value_parser!(u64).range(1..=7))]
    pub nodes: Option<u64>,

    /// Approximate number of events before faults stop
    #[arg(long, value_name = "100..200000", value_parser = clap::value_parser!(u64).range(100..=EVENTS_MAX))]
    pub events: Option<u64>,

    /// Kinds of faults to inject [default: everything; with --screen, no faults or clients]
    #[arg(long, value_enum)]
    pub profile: Option<ProfileName>,

    /// Number of seeds to run in parallel
    #[arg(long, value_name = "THREADS", default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..=256))]
    pub jobs: u64,

    /// Print events, one per line; with FILE, write a trace as JSON lines
    #[arg(long, value_name = "FILE", num_args = 0..=1)]
    pub trace: Option<Option<PathBuf>>,

    /// Include messages in the --trace file
    #[arg(long, requires = "trace")]
    pub trace_messages: bool,

    /// Write the client history to this file as JSON lines
    #[arg(long, value_name = "FILE")]
    pub history: Option<PathBuf>,

    /// Shrink a failing seed: fewer faults, clients and operations
    #[arg(long)]
    pub shrink: bool,

    #[command(flatten)]
    pub output: LineOutputArguments,

    /// Open a simulated cluster in the dashboard (with --profile, the seed's run). Prints a `--replay` command on
    /// exit
    #[arg(long, conflicts_with_all = ["seeds", "jobs", "trace", "history", "shrink", "json", "output"])]
    pub screen: bool,

    /// Replay a --screen run up to its last operation, then continue
    #[arg(long, value_name = "RUN", requires = "screen", conflicts_with_all = ["seed", "nodes", "profile", "events", "keep", "clients", "operations"])]
    pub replay: Option<RunScript>,

    /// Resume --replay at this time offset, dropping later operations
    #[arg(long, value_name = "TIME", value_parser = super::time, requires = "replay")]
    pub at: Option<Duration>,

    #[command(flatten)]
    pub look: AppearanceArguments,

    /// Run all mutants, or the named ones, until each is detected (requires `--features mutants`)
    #[arg(long, value_name = "NAMES", value_delimiter = ',', num_args = 0.., value_parser = mutant_id)]
    pub mutants: Option<Vec<String>>,

    /// Inject only the faults with these numbers (from --shrink)
    #[arg(long = "only-faults", value_name = "LIST", value_delimiter = ',', num_args = 0.., value_parser = number)]
    pub keep: Option<Vec<usize>>,

    /// Maximum number of clients (from --shrink)
    #[arg(long, value_name = "COUNT")]
    pub clients: Option<u64>,

    /// Maximum number of operations (from --shrink)
    #[arg(long, value_name = "COUNT")]
    pub operations: Option<u64>,
}

/// Parses the id or the name of a mutant, and returns its id.
fn mutant_id(text: &str) -> Result<String, String> {
    let name = text.trim();
    if let Some(mutant) = CATALOG.iter().find(|mutant| mutant.id == name || mutant.name == name) {
        return Ok(mutant.id.to_owned());
    }
    let known: Vec<_> = CATALOG.iter().map(|mutant| mutant.id).collect();
    let suggestion = nearest(name, &known).map(|suggestion| format!("did you mean `{suggestion}`?"));
    let suggestion = suggestion.unwrap_or_else(|| format!("expected one of {}", known.join(", ")));
    Err(format!("unknown mutant: {suggestion}"))
}

/// Parses a list item as a number, ignoring surrounding whitespace.
fn number(text: &str) -> Result<usize, std::num::ParseIntError> {
    text.trim().parse()
}

impl SimArguments {
    fn profile(&self) -> ProfileName {
        self.profile.unwrap_or(ProfileName::Everything)
    }

    /// Returns the settings for generating random faults and clients in a `--screen` run. Returns
    /// `None` if no flag requests them.
    fn seed_plan(&self) -> Option<SeedPlan> {
        let limits = self.limits();
        let is_wanted = self.profile.is_some() || limits != Limits { nodes: limits.nodes, ..Limits::default() };
        is_wanted.then(|| SeedPlan { profile: self.profile().into(), limits })
    }

    fn limits(&self) -> Limits {
        Limits {
            nodes: self.nodes,
            events: self.events,
            clients: self.clients,
            operations: self.operations,
            keep: self.keep.clone(),
        }
    }

    /// Returns the command line that reproduces a run.
    fn replay(&self, seed: u64, limits: &Limits) -> String {
        let profile = self.profile().to_possible_value().map_or_default(|value| value.get_name().to_owned());
        let mut words = vec![format!("raft-tui sim --seed {seed} --profile {profile}")];
        let Limits { nodes, events, clients, operations, keep } = limits;
        let numbers = [("nodes", nodes), ("events", events), ("clients", clients), ("operations", operations)];
        words.extend(numbers.iter().filter_map(|(name, number)| Some(format!("--{name} {}", number.as_ref()?))));
        if let Some(keep) = keep {
            let list: Vec<String> = keep.iter().map(ToString::to_string).collect();
            words.push(format!("--only-faults {}", list.join(",")));
        }
        words.join(" ")
    }
}

/// Runs the simulations. Results go to `out`, and progress to `err` if it is a terminal.
pub(crate) fn run(arguments: &SimArguments, out: &mut (dyn Write + Send), err: &mut dyn Write) -> anyhow::Result<Exit> {
    let is_recorded = arguments.trace.is_some() || arguments.history.is_some();
    let mutant_ids = arguments.mutants.as_deref();
    if is_recorded && (arguments.seeds > 1 || arguments.shrink || mutant_ids.is_some_and(|names| names.len() != 1)) {
        let message =
            "--trace and --history record one run: use --seed without --seeds or --shrink, and at most one mutant";
        // A failure to write to standard error cannot be reported.
        let _ = writeln!(err, "raft-tui: {message}");
        return Ok(Exit::Usage);
    }
    if arguments.trace_messages && !matches!(arguments.trace, Some(Some(_))) {
        let _ = writeln!(err, "raft-tui: --trace-messages needs a file: add --trace FILE");
        return Ok(Exit::Usage);
    }
    // Silence the panic hook, because the simulator reports a node's panic as a violation.
    let hook = std::panic::take_hook();
    std::panic::set_hook(Box::new(|_| {}));
    let done = match mutant_ids {
        Some(names) if !is_recorded || !cfg!(feature = "mutants") => {
            Ok(run_mutants(arguments, names, out).unwrap_or(Exit::Io))
        }
        mutant_id if is_recorded => {
            choose(mutant_id.and_then(|names| names.first()));
            run_recorded(arguments, out)
        }
        _ => Ok(batch(arguments, out, err).unwrap_or(Exit::Io)),
    };
    std::panic::set_hook(hook);
    done
}

/// A line writer that stops at the first error and reports it at the end.
struct LineFile {
    what: &'static str,
    name: String,
    file: BufWriter<TerminalSafe<File>>,
    written: io::Result<()>,
}

impl LineFile {
    fn create(what: &'static str, path: &Path) -> anyhow::Result<Self> {
        let name = path.display().to_string();
        let file = crate::util::output::create(path).with_context(|| format!("opening the {what} {name}"))?;
        Ok(Self { what, name, file: BufWriter::new(TerminalSafe::new(file)), written: Ok(()) })
    }

    fn line(&mut self, line: &str) {
        if self.written.is_ok() {
            self.written = writeln!(self.file, "{line}");
        }
    }

    fn finish(mut self) -> anyhow::Result<()> {
        let done = self.written.and_then(|()| self.file.flush());
        done.with_context(|| format!("writing the {} {}", self.what, self.name))
    }
}

/// Runs one seed, and writes its trace and history.
fn run_recorded(arguments: &SimArguments, out: &mut (dyn Write + Send)) -> anyhow::Result<Exit> {
    let started = Instant::now();
    let open = |what, path: Option<&PathBuf>| path.map(|path| LineFile::create(what, path)).transpose();
    let mut trace = open("trace", arguments.trace.as_ref().and_then(Option::as_ref))?;
    let mut history = open("history", arguments.history.as_ref())?;
    let prints = matches!(arguments.trace, Some(None));
    let limits = arguments.limits();
    let mut closed = Ok(());
    let mut print = |line: &str| {
        if closed.is_ok() {
            closed = writeln!(out, "{line}");
        }
    };
    let has_trace = trace.is_some();
    let has_history = history.is_some();
    let mut to_trace = |line: &TraceLine| {
        if let (Some(file), Ok(line)) = (&mut trace, serde_json::to_string(&line.json())) {
            file.line(&line);
        }
    };
    if let Some(file) = &mut history {
        file.line(history::HEADER);
    }
    let mut to_history = |record: &HistoryRecord| {
        if let Some(file) = &mut history {
            file.line(&history::line(record));
        }
    };
    let plan = RunPlan::draw(arguments.seed, arguments.profile().into(), &limits);
    let mut world = World::new(plan, if prints { Some(&mut print) } else { None });
    if has_trace {
        world = world.with_node_traces(arguments.trace_messages, &mut to_trace);
    }
    if has_history {
        world = world.with_history(&mut to_history);
    }
    let report = world.run();
    for file in [trace, history].into_iter().flatten() {
        file.finish()?;
    }
    let exit = if report.violation.is_some() { Exit::Violation } else { Exit::Success };
    let print_result = || -> io::Result<()> {
        closed?;
        if prints {
            return writeln!(out, "fingerprint {:016x} after {} events", report.fingerprint, report.events);
        }
        if let Some((violation, at_us)) = &report.violation {
            print_failure(arguments, out, &report, &violation.to_string(), *at_us, &limits)?;
        }
        let mut totals = SwarmTotals::default();
        totals.add(report);
        print_totals(arguments, out, &totals, started.elapsed(), &[])
    };
    Ok(print_result().map_or(Exit::Io, |()| exit))
}

#[cfg(not(feature = "mutants"))]
const fn choose(_name: Option<&String>) {}

/// Activates the mutant (deliberate bug) with this ID. `None` deactivates all mutants.
#[cfg(feature = "mutants")]
fn choose(id: Option<&String>) {
    let mutant = CATALOG.iter().find(|mutant| id.is_some_and(|id| id == mutant.id));
    crate::util::mutants::choose(mutant.map(|mutant| mutant.name));
}

#[cfg(not(feature = "mutants"))]
fn run_mutants(_arguments: &SimArguments, _names: &[String], out: &mut dyn Write) -> io::Result<Exit> {
    writeln!(out, "this build has no mutants: build with --features mutants")?;
    Ok(Exit::Usage)
}

/// Returns the failing run with the lowest seed. If `--seeds` is greater than one, that many seeds
/// are tried. Otherwise, the search continues until `MUTANT_TIMEOUT`.
#[cfg(feature = "mutants")]
fn first_failure(arguments: &SimArguments) -> Option<RunReport> {
    let started = Instant::now();
    let end = if arguments.seeds > 1 { arguments.seed.saturating_add(arguments.seeds) } else { u64::MAX };
    let in_time = || arguments.seeds > 1 || started.elapsed() < MUTANT_TIMEOUT;
    let next = AtomicU64::new(arguments.seed);
    let first = AtomicU64::new(end);
    let limits = arguments.limits();
    let search = || {
        while in_time() {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            if seed >= first.load(Ordering::Relaxed) {
                break;
            }
            let report = swarm::run(seed, arguments.profile().into(), &limits);
            if report.violation.is_some() {
                first.fetch_min(seed, Ordering::Relaxed);
                return Some(report);
            }
        }
        None
    };
    std::thread::scope(|scope| {
        let threads: Vec<_> = (0..arguments.jobs).map(|_| scope.spawn(search)).collect();
        let found = threads.into_iter().filter_map(|thread| thread.join().ok().flatten());
        found.min_by_key(|report| report.seed)
    })
}

/// Runs each mutant until a check detects it.
#[cfg(feature = "mutants")]
fn run_mutants(arguments: &SimArguments, names: &[String], out: &mut dyn Write) -> io::Result<Exit> {
    use crate::util::mutants;

    let mut missed = 0;
    let mut faults = Vec::new();
    for mutant in CATALOG.iter().filter(|mutant| names.is_empty() || names.iter().any(|name| name == mutant.id)) {
        let started = Instant::now();
        mutants::choose(Some(mutant.name));
        let found = first_failure(arguments).and_then(|report| Some((report.seed, report.violation?.0)));
        let took = started.elapsed().as_secs_f64();
        let is_expected = found.as_ref().is_some_and(|(_, violation)| mutant.may_be_found_by(violation.property));
        missed += u64::from(!is_expected);
        let name = mutant.id;
        let what = mutant.description;
        let verdict = match (&found, is_expected) {
            (None, _) => "NOT FOUND".to_owned(),
            (Some((seed, violation)), named) => {
                let by = if named { "found by" } else { "FOUND BY SOMETHING ELSE:" };
                format!("{by} {violation} (seed {seed}, {} seeds)", seed - arguments.seed + 1)
            }
        };
        writeln!(out, "{name} in {took:.1} s: {what}: {verdict}")?;
        if let Some((seed, _)) = found.filter(|_| arguments.shrink) {
            let started = Instant::now();
            if let Some(shrunk) = swarm::shrink(seed, arguments.profile().into(), &arguments.limits(), SHRINKING_RUNS) {
                faults.push(shrunk.faults);
                write!(out, "  in {:.1} s: ", started.elapsed().as_secs_f64())?;
                print_shrunk(arguments, out, seed, &shrunk)?;
            }
        }
        mutants::choose(None);
        out.flush()?;
    }
    faults.sort_unstable();
    let median = faults.get(faults.len() / 2).copied();
    if let Some(median) = median {
        writeln!(out, "median faults after shrinking: {median} (limit {MEDIAN_FAULTS_MAX})")?;
    }
    writeln!(out, "{missed} not found by the expected check")?;
    Ok(if missed == 0 && median.is_none_or(|median| median <= MEDIAN_FAULTS_MAX) {
        Exit::Success
    } else {
        Exit::Failed
    })
}

fn batch(arguments: &SimArguments, out: &mut dyn Write, err: &mut dyn Write) -> io::Result<Exit> {
    let started = Instant::now();
    let shows_progress = io::stderr().is_terminal() && !arguments.output.is_json();
    let next = AtomicU64::new(0);
    let limits = arguments.limits();
    let profile = arguments.profile().into();
    let (sender, results) = mpsc::channel::<RunReport>();
    let mut totals = SwarmTotals::default();
    std::thread::scope(|scope| -> io::Result<()> {
        for _ in 0..arguments.jobs.min(arguments.seeds) {
            let sender = sender.clone();
            let next = &next;
            let limits = &limits;
            scope.spawn(move || {
                loop {
                    let position = next.fetch_add(1, Ordering::Relaxed);
                    if position >= arguments.seeds
                        || sender.send(swarm::run(arguments.seed.wrapping_add(position), profile, limits)).is_err()
                    {
                        return;
                    }
                }
            });
        }
        drop(sender);
        let mut shown = Instant::now();
        for report in results {
            if let Some((violation, at_us)) = &report.violation {
                print_failure(arguments, out, &report, &violation.to_string(), *at_us, &limits)?;
            }
            totals.add(report);
            if shows_progress && shown.elapsed() >= PROGRESS_INTERVAL {
                shown = Instant::now();
                write!(err, "\r{} ", progress(arguments.seeds, &totals, started.elapsed()))?;
                err.flush()?;
            }
        }
        if shows_progress {
            writeln!(err)?;
        }
        Ok(())
    })?;
    if arguments.shrink {
        for report in totals.failed.iter().take(3) {
            if let Some(shrunk) = swarm::shrink(report.seed, profile, &limits, SHRINKING_RUNS) {
                print_shrunk(arguments, out, report.seed, &shrunk)?;
            }
        }
    }
    let missing = if arguments.seeds >= SEEDS_FOR_FULL_COVERAGE
        && profile == Profile::Everything
        && limits == Limits::default()
    {
        totals.coverage.missing()
    } else {
        Vec::new()
    };
    print_totals(arguments, out, &totals, started.elapsed(), &missing)?;
    Ok(if !totals.failed.is_empty() {
        Exit::Violation
    } else if missing.is_empty() {
        Exit::Success
    } else {
        Exit::Failed
    })
}

fn per_second(count: u64, elapsed: Duration) -> u64 {
    (count as f64 / elapsed.as_secs_f64().max(1e-3)) as u64
}

fn progress(seeds: u64, totals: &SwarmTotals, elapsed: Duration) -> String {
    let width = 24;
    let full = (totals.seeds * width / seeds.max(1)) as usize;
    format!(
        "[{}{}] {} of {seeds} seeds, {} events/s, {} faults/s, {} failed",
        "#".repeat(full),
        ".".repeat(width as usize - full),
        totals.seeds,
        per_second(totals.events, elapsed),
        per_second(totals.faults, elapsed),
        totals.failed.len()
    )
}

fn print_failure(
    arguments: &SimArguments,
    out: &mut dyn Write,
    report: &RunReport,
    violation: &str,
    at_us: u64,
    limits: &Limits,
) -> io::Result<()> {
    let replay = arguments.replay(report.seed, limits);
    if arguments.output.is_json() {
        let line = json!({"e": "failed", "version": VERSION, "seed": report.seed.to_string(), "violation": violation, "at_us": at_us,
            "events": report.events, "replay": replay});
        return writeln!(out, "{line}");
    }
    writeln!(out, "seed {} failed after {} events ({} us): {violation}", report.seed, report.events, at_us)?;
    writeln!(out, "  replay: {replay} --trace, or --screen to watch it")
}

fn print_shrunk(arguments: &SimArguments, out: &mut dyn Write, seed: u64, shrunk: &Shrunk) -> io::Result<()> {
    let replay = arguments.replay(seed, &shrunk.limits);
    if arguments.output.is_json() {
        let line = json!({"e": "shrunk", "version": VERSION, "seed": seed.to_string(), "faults": shrunk.faults, "runs": shrunk.runs,
            "events": shrunk.report.events, "replay": replay});
        return writeln!(out, "{line}");
    }
    let what = shrunk.report.violation.as_ref().map_or_default(|(violation, _)| violation.to_string());
    writeln!(
        out,
        "seed {seed} with {} faults and {} events ({} runs): {what}",
        shrunk.faults, shrunk.report.events, shrunk.runs
    )?;
    writeln!(out, "  replay: {replay} --trace, or --screen to watch it")
}

fn print_totals(
    arguments: &SimArguments,
    out: &mut dyn Write,
    totals: &SwarmTotals,
    elapsed: Duration,
    missing: &[Situation],
) -> io::Result<()> {
    let met = Situation::ALL.iter().filter(|situation| totals.coverage.count(**situation) > 0).count();
    let names: Vec<&str> = missing.iter().map(|situation| situation.name()).collect();
    if arguments.output.is_json() {
        let marks: serde_json::Map<String, serde_json::Value> = Situation::ALL
            .iter()
            .map(|situation| (situation.name().to_owned(), json!(totals.coverage.count(*situation))))
            .collect();
        let line = json!({"e": "ended", "version": VERSION, "seeds": totals.seeds, "events": totals.events, "faults": totals.faults,
            "virtual_s": totals.virtual_us / 1_000_000, "answered": totals.answered, "failed": totals.failed.len(),
            "elapsed_ms": elapsed.as_millis() as u64, "events_per_second": per_second(totals.events, elapsed),
            "marks": marks, "missing": names});
        return writeln!(out, "{line}");
    }
    writeln!(
        out,
        "{} seeds, {} events, {} faults, {} operations, {} s of virtual time in {:.1} s: {} events/s",
        totals.seeds,
        totals.events,
        totals.faults,
        totals.answered,
        totals.virtual_us / 1_000_000,
        elapsed.as_secs_f64(),
        per_second(totals.events, elapsed)
    )?;
    writeln!(out, "{met} of {} coverage points hit", Situation::ALL.len())?;
    if !names.is_empty() {
        writeln!(out, "required coverage points not hit: {}", names.join("; "))?;
    }
    writeln!(out, "{} seeds failed", totals.failed.len())
}

/// The default number of nodes with `--screen`.
const DEFAULT_DASHBOARD_NODES: u64 = 5;

/// Shows one simulated cluster in the dashboard, and then prints the command that replays the run.
pub(crate) fn run_dashboard(arguments: &SimArguments) -> anyhow::Result<Exit> {
    let spec = Spec::new(arguments.nodes.unwrap_or(DEFAULT_DASHBOARD_NODES));
    choose(arguments.mutants.as_ref().and_then(|names| names.first()));
    let new = || match arguments.seed_plan() {
        Some(seed_plan) => RunScript::from_seed(arguments.seed, seed_plan, spec.pace),
        None => RunScript::new(arguments.seed, spec.nodes, spec.pace),
    };
    let mut script = arguments.replay.clone().unwrap_or_else(new);
    if let Some(at) = arguments.at {
        script = script.until(at);
    }
    let show = FrontendArguments {
        attachment: crate::tui::attachment::Attachment::default(),
        plain: false,
        output: LineOutputArguments::default(),
        look: arguments.look.clone(),
        tour: false,
        record: None,
        scenes: Vec::new(),
        notes: None,
        log_file: None,
        log_level: telemetry::parse_level(telemetry::DEFAULT_LEVEL)?,
    };
    let runs = Arc::new(OnceLock::new());
    let slot = Arc::clone(&runs);
    let start = async move {
        let (session, guard, runs) = native::start_replayable(spec, script)?;
        // This cannot fail, because nothing else sets the cell.
        let _ = slot.set(runs);
        Ok((session, guard))
    };
    let exit = show.run(None, start, || None);
    let runs = runs.get().map_or_default(|runs| lock(runs).clone());
    for (position, (branch, run)) in runs.iter().enumerate() {
        let what = if position == 0 { "to replay this run".to_owned() } else { format!("to replay branch {branch}") };
        // A failure to write to standard error cannot be reported.
        let _ = writeln!(
            io::stderr(),
            "{what}: raft-tui sim --screen --replay {}",
            crate::util::text::shell_word(&run.to_string())
        );
    }
    exit
}
