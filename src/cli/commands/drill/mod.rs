//! `raft-tui drill` runs drills on a new or an existing cluster.
//!
//! An existing cluster is used only if the command line names it; environment variables are not
//! enough. Each drill gets a separate session, and its faults are healed when that session ends.

mod cluster;
pub mod elections;
mod hooks;
mod reports;

use std::hash::{BuildHasher as _, RandomState};
use std::io::{self, IsTerminal as _, Write};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use anyhow::Context as _;
use clap::{Args, Subcommand};
use tokio::sync::{broadcast, watch};

use super::{Endpoints, Output, OutputArguments, ShutdownSignal};
use crate::cli::Exit;
use crate::cli::errors::ConfigError;
use crate::cli::parse::read_settings_file;
use crate::cli::stdio;
use crate::cli::target::contexts::ClusterContext;
use crate::cli::target::engine_args;
use crate::cli::target::engine_args::LocalEngineArguments;
use crate::drill::report::text;
use crate::drill::{Drill, DrillFileError, DrillReport, DrillSettings, DrillVerdict, SuiteReport, catalog, file};
use crate::model::grammar::GrammarError;
use crate::node::driver::HaltReason;
use crate::recording::{DEFAULT_LIMIT_BYTES, SessionRecorder};
use crate::util::input;
use crate::util::settings::describe_toml_error;
use crate::util::sync::lock;
use crate::util::text::{nearest, sanitize_str, shell_path, shell_word};
use crate::util::units::exact_duration;
#[cfg(test)]
pub(crate) use cluster::{simulated, spec};
use elections::ElectionsArguments;
pub(crate) use reports::save_report;
use reports::write_files;

/// The examples at the end of `--help`.
pub(crate) const EXAMPLE: &str = "Examples:
  raft-tui drill run kill-leader                  on five in-process nodes
  raft-tui drill run resilience --simulated       fast, in virtual time
  raft-tui drill run quick --processes --report out
  raft-tui drill run quick --processes --repeat 20    compare the verdicts
  raft-tui drill run quick --engine etcd -n 3     on three new etcd members
  raft-tui drill run my.toml --endpoints 10.0.0.1:7101 --yes

Exit codes: 0 held; 1 broke; 6 aborted; 7 inconclusive; 70 violated; 77 refused.";

/// The default size of a new cluster.
const DEFAULT_NODES: u64 = 5;

/// The default value of `--arm`, which is the reason recorded in audit logs. To run hooks, the user
/// must give a reason of their own.
const DEFAULT_REASON: &str = "raft-tui drill";

/// The question that asks the user to predict a drill's result. Suites meant for teaching show it
/// before each drill.
const PREDICTION_PROMPT: &str = "What will happen? Which node will lead, and how many writes will fail?";

/// The maximum number of buffered lines of terminal input.
const LINES_MAX: usize = 16;

/// The number of entries between snapshots in drills and scenes. It is small because a drill may
/// need a snapshot to corrupt, and a scene may need one to show.
pub(in crate::cli) const SNAPSHOT_ENTRIES: u64 = 100;

/// How long a drill may take after a signal to heal its faults and compute its verdict.
const SIGNAL_GRACE: Duration = Duration::from_mins(1);

/// How long to wait for the cluster to shut down.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(6);

#[derive(Clone, Debug, Args)]
pub struct DrillArguments {
    #[command(subcommand)]
    pub what: DrillCommand,
}

#[derive(Clone, Debug, Subcommand)]
pub enum DrillCommand {
    /// List the built-in drills and suites
    List,
    /// Print a drill's TOML, or list the drills in a suite
    Show {
        /// A drill, a suite, or a TOML file
        #[arg(value_name = "NAME|SUITE|FILE")]
        name: String,
    },
    /// Check drill files without running them
    Check {
        /// Drill files
        #[arg(required = true)]
        files: Vec<PathBuf>,
    },
    /// Run a drill or a suite
    #[command(after_help = EXAMPLE)]
    Run(Box<RunArguments>),
    /// Undo a hook's fault left behind by a killed drill
    Undo {
        /// Context that the drill ran on
        #[arg(long, value_name = "NAME")]
        context: String,
    },
    /// Measure leader failover time in simulation
    #[command(after_help = elections::EXAMPLE)]
    Elections(ElectionsArguments),
}

#[derive(Clone, Debug, Args)]
#[command(mut_arg("engine", |engine| engine.conflicts_with_all(["simulated", "endpoints", "context", "preset"])))]
pub struct RunArguments {
    /// A drill, a suite, or a TOML file
    #[arg(value_name = "NAME|SUITE|FILE")]
    pub what: String,

    /// Run each node of the new cluster in its own process
    #[arg(long, conflicts_with_all = ["endpoints", "context"])]
    pub processes: bool,

    /// Simulate the new cluster in virtual time (fast and deterministic)
    #[arg(long, conflicts_with_all = ["processes", "endpoints", "context"])]
    pub simulated: bool,

    #[command(flatten)]
    pub local: LocalEngineArguments,

    /// Number of nodes in the new cluster
    #[arg(long, short = 'n', value_name = "1..25", default_value_t = DEFAULT_NODES, value_parser = clap::value_parser!(u64).range(1..=25))]
    pub nodes: u64,

    /// Random seed [default: from the drill file, or random]
    #[arg(long, value_name = "NUMBER")]
    pub seed: Option<u64>,

    /// On a running cluster, allow membership changes and faults that cause leader or quorum loss
    #[arg(long)]
    pub yes: bool,

    /// Cluster name; required if the context is marked as production
    #[arg(long, value_name = "NAME")]
    pub confirm: Option<String>,

    /// Run each drill this many times and compare the verdicts
    #[arg(long, value_name = "TIMES", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub repeat: u32,

    /// Your prediction, if the drill asks for one: free text, or conditions such as "elections == 1; outage < 2s"
    #[arg(long, value_name = "TEXT")]
    pub guess: Option<String>,

    /// Reason to record in the nodes' audit logs; required to run hooks
    #[arg(long, value_name = "REASON", default_value = DEFAULT_REASON)]
    pub arm: String,

    /// Write drill.html, drill.md, drill.json, junit.xml and recordings to this directory
    #[arg(long, value_name = "DIR")]
    pub report: Option<PathBuf>,

    #[command(flatten)]
    #[expect(missing_docs, reason = "its flags say what it is")]
    pub output: OutputArguments,
    #[command(flatten)]
    #[expect(missing_docs, reason = "its flags say what it is")]
    pub endpoints: Endpoints,
}

impl RunArguments {
    /// Returns whether the command line names an existing cluster.
    const fn uses_existing_cluster(&self) -> bool {
        !self.endpoints.endpoints.is_empty()
            || self.endpoints.connect.context.is_some()
            || self.endpoints.connect.engine.preset.is_some()
    }

    fn suite(&self, reports: Vec<DrillReport>, not_run: Vec<String>) -> SuiteReport {
        SuiteReport {
            command: self.repeat_command(&reports),
            ..SuiteReport::new(self.what.clone(), reports).with_skipped(not_run)
        }
    }

    /// Returns the command line that repeats this run. For a single drill, it includes the seed.
    fn repeat_command(&self, drills: &[DrillReport]) -> String {
        let connect = &self.endpoints.connect;
        let mut given = ClusterContext::default();
        connect.engine.apply(connect.tls_ca.as_ref(), &mut given);
        let path = |path: &Option<PathBuf>| path.as_ref().map(|path| path.display().to_string());
        let only = if let [only] = drills { Some(only.seed) } else { None };
        let switches = [("--processes", self.processes), ("--simulated", self.simulated), ("--yes", self.yes)];
        let valued = [
            ("--engine", self.local.engine.as_ref().and_then(choice_name)),
            ("--program", path(&self.local.program)),
            ("--endpoints", Some(self.endpoints.endpoints.join(",")).filter(|list| !list.is_empty())),
            ("--context", connect.context.clone()),
            ("--preset", connect.engine.preset.as_ref().and_then(choice_name)),
            ("--token-file", path(&connect.token_file)),
            ("--tls-ca", path(&connect.tls_ca)),
            ("--access", connect.access.as_ref().and_then(choice_name)),
            ("--arm", (self.arm != DEFAULT_REASON).then(|| self.arm.clone())),
            ("--timeout", self.endpoints.timeout.map(|timeout| exact_duration(timeout.as_micros() as u64))),
            ("--nodes", (self.nodes != DEFAULT_NODES).then(|| self.nodes.to_string())),
            ("--repeat", (self.repeat > 1).then(|| self.repeat.to_string())),
            ("--seed", self.seed.or(only).map(|seed| seed.to_string())),
        ];
        let mut words = vec![format!("raft-tui drill run {}", shell_path(&self.what))];
        words.extend(switches.into_iter().filter(|(_, is_given)| *is_given).map(|(flag, _)| flag.to_owned()));
        for (flag, value) in valued.into_iter().filter(|(_, value)| value.is_some()).chain(engine_args::flags(&given)) {
            words.push(flag.to_owned());
            words.extend(value.as_deref().map(shell_word));
        }
        words.join(" ")
    }
}

fn choice_name(choice: &impl clap::ValueEnum) -> Option<String> {
    Some(choice.to_possible_value()?.get_name().to_owned())
}

impl From<DrillVerdict> for Exit {
    fn from(verdict: DrillVerdict) -> Self {
        match verdict {
            DrillVerdict::Held => Self::Success,
            DrillVerdict::Broke => Self::Failed,
            DrillVerdict::Aborted => Self::Aborted,
            DrillVerdict::Inconclusive => Self::Inconclusive,
            DrillVerdict::Violated => Self::Violation,
            DrillVerdict::Refused => Self::Refused,
        }
    }
}

/// Parses a drill file. `path` is only used in errors.
pub(crate) fn parse(path: &Path, text: &str) -> Result<Drill, ConfigError> {
    file::parse(text).map_err(|error| with_line(path, text, error, catalog::DRILLS))
}

/// Adds the path and line number to a parse error. For an invalid setting, also adds an example of
/// a valid line, taken from the built-in files in `known`.
pub(in crate::cli) fn with_line(path: &Path, text: &str, error: DrillFileError, known: &[(&str, &str)]) -> ConfigError {
    let example = |name: &str| {
        let is_match = |line: &&str| line.split_once('=').is_some_and(|(known, _)| known.trim() == name);
        known.iter().find_map(|(_, text)| text.lines().find(is_match)).map(str::to_owned)
    };
    let (line, message) = match error {
        DrillFileError::Toml(error) => describe_toml_error(text, &error, example),
        DrillFileError::Value { at, message } => {
            (text.bytes().take(at).filter(|byte| *byte == b'\n').count() + 1, message)
        }
    };
    ConfigError::Line { path: path.to_owned(), line, message }
}

/// Reads a drill file. A missing file is reported as a usage error.
fn read_drill_text(path: &Path) -> anyhow::Result<String> {
    match read_settings_file(path) {
        Err(ConfigError::Read { source, .. }) if source.kind() == io::ErrorKind::NotFound => {
            Err(not_found(format!("there is no file `{}`", sanitize_str(&path.display().to_string()))))
        }
        read => Ok(read?),
    }
}

fn not_found(message: String) -> anyhow::Error {
    GrammarError { message, offset: 0 }.into()
}

fn read(path: &Path) -> anyhow::Result<Drill> {
    Ok(parse(path, &read_drill_text(path)?)?)
}

/// Returns whether an argument is a file path rather than the name of a built-in item.
pub(in crate::cli) fn is_file(argument: &Path) -> bool {
    input::is_stdio(argument) || argument.exists() || argument.extension().is_some()
}

/// Loads the drills for an argument, which is a drill name, a suite name or a file path.
fn find(argument: &str) -> anyhow::Result<Vec<Drill>> {
    let built_in = |name: &str| parse(Path::new(name), catalog::text(name).unwrap_or_default());
    if let Some(suite) = catalog::suite(argument) {
        let drill = |name: &&str| {
            let mut drill = built_in(name)?;
            drill.steps.iter_mut().for_each(|step| step.manual |= suite.pauses);
            if suite.pauses {
                drill.question.get_or_insert_with(|| PREDICTION_PROMPT.to_owned());
            }
            Ok(drill)
        };
        return suite.drills.iter().map(drill).collect();
    }
    if catalog::text(argument).is_some() {
        return Ok(vec![built_in(argument)?]);
    }
    if is_file(Path::new(argument)) {
        return Ok(vec![read(Path::new(argument))?]);
    }
    let suites = catalog::SUITES.iter().map(|suite| suite.name);
    let names: Vec<_> = catalog::DRILLS.iter().map(|(name, _)| *name).chain(suites).collect();
    let suggestion = nearest(argument, &names).map(|suggestion| format!("did you mean `{suggestion}`?"));
    let suggestion = suggestion.unwrap_or_else(|| "see `raft-tui drill list`, or pass a .toml file".to_owned());
    Err(not_found(format!("there is no drill `{}`: {suggestion}", sanitize_str(argument))))
}

/// Prints the name and the hypothesis of a built-in drill.
fn print_summary(name: &str, out: &mut dyn Write) -> anyhow::Result<()> {
    let drill = parse(Path::new(name), catalog::text(name).unwrap_or_default())?;
    Ok(writeln!(out, "{name:<18}{}", drill.hypothesis)?)
}

fn show(name: &str, out: &mut dyn Write) -> anyhow::Result<()> {
    if let Some(text) = catalog::text(name) {
        return Ok(write!(out, "{text}")?);
    }
    if let Some(suite) = catalog::suite(name) {
        return suite.drills.iter().try_for_each(|drill| print_summary(drill, out));
    }
    // Call `find` before reading the file, because its error suggests a correction for a misspelled
    // drill name.
    find(name)?;
    Ok(write!(out, "{}", read_drill_text(Path::new(name))?)?)
}

fn list(out: &mut dyn Write) -> anyhow::Result<()> {
    catalog::DRILLS.iter().try_for_each(|(name, _)| print_summary(name, out))?;
    writeln!(out)?;
    for suite in catalog::SUITES {
        writeln!(out, "{:<18}{}", suite.name, suite.description)?;
    }
    Ok(())
}

pub(crate) fn run(
    arguments: &DrillArguments,
    out: &mut dyn Write,
    err: &mut (dyn Write + Send),
) -> anyhow::Result<Exit> {
    match &arguments.what {
        DrillCommand::List => list(out)?,
        DrillCommand::Show { name } => show(name, out)?,
        DrillCommand::Check { files } => {
            for path in files {
                let drill = read(path)?;
                if let Some((message, about)) = drill.find_contradiction() {
                    let text = read_drill_text(path)?;
                    // Find the offending text in the file. Prefer a match in quotes, because the
                    // same words may also appear in the drill's `hypothesis` or in a comment.
                    let at = text.find(&format!("\"{about}\"")).or_else(|| text.find(&about)).unwrap_or(0);
                    return Err(with_line(path, &text, DrillFileError::Value { at, message }, &[]).into());
                }
                let steps = crate::util::units::counted(drill.steps.len(), "step", "steps");
                writeln!(out, "{}: {}, {steps}", path.display(), drill.name)?;
            }
        }
        DrillCommand::Undo { context } => hooks::undo(context, out)?,
        DrillCommand::Run(arguments) => return run_all(arguments, out, err),
        DrillCommand::Elections(arguments) => return elections::run(arguments, out),
    }
    Ok(Exit::Success)
}

fn run_all(arguments: &RunArguments, out: &mut dyn Write, err: &mut (dyn Write + Send)) -> anyhow::Result<Exit> {
    let drills = find(&arguments.what)?;
    if let Some(dir) = &arguments.report {
        // Prepare the report directory now, so that a problem with it is found before any fault is
        // injected.
        reports::create_directory(dir).with_context(|| format!("creating {}", dir.display()))?;
        reports::check_files(dir)?;
    }
    writeln!(err, "{}", cluster::describe(arguments)?)?;
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().context("starting threads")?;
    let end = {
        let _entered = runtime.enter();
        crate::cli::shutdown::shutdown_on_signal(SIGNAL_GRACE, Exit::Aborted)?
    };
    let running = run_each(&drills, arguments, out, err, &end);
    let reports = if arguments.simulated { in_virtual_time(running)? } else { runtime.block_on(running) };
    runtime.shutdown_timeout(crate::cli::shutdown::RUNTIME_SHUTDOWN_TIMEOUT);
    let (reports, not_run) = reports?;
    let suite = arguments.suite(reports, not_run);
    match arguments.output.output {
        Output::Table if suite.drills.len() + suite.not_run.len() > 1 => {
            if arguments.repeat > 1 {
                writeln!(out, "{}", text::repeats(&suite))?;
            }
            writeln!(out, "{}", text::score(&suite))?;
        }
        Output::Table => {}
        Output::Json => writeln!(out, "{}", serde_json::to_string_pretty(&suite)?)?,
        Output::Jsonl => writeln!(out, "{}", serde_json::to_string(&suite)?)?,
    }
    if let Some(dir) = &arguments.report {
        write_files(dir, &suite)?;
        writeln!(err, "report: {}", dir.join("drill.html").display())?;
    }
    Ok(suite.verdict.into())
}

/// Runs a future on one thread with a paused clock, which advances whenever all tasks are idle.
pub(in crate::cli) fn in_virtual_time<T>(running: impl Future<Output = T>) -> anyhow::Result<T> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().start_paused(true).build();
    Ok(runtime.context("starting virtual time")?.block_on(running))
}

/// Runs the drills in order. Returns their reports, and the names of the drills that were skipped.
async fn run_each(
    drills: &[Drill],
    arguments: &RunArguments,
    out: &mut dyn Write,
    err: &mut (dyn Write + Send),
    end: &ShutdownSignal,
) -> anyhow::Result<(Vec<DrillReport>, Vec<String>)> {
    let mut reports: Vec<DrillReport> = Vec::new();
    let runs: Vec<_> = drills.iter().flat_map(|drill| (0..arguments.repeat).map(move |run| (drill, run))).collect();
    let names_from = |first: usize| runs[first..].iter().map(|(drill, _)| drill.name.clone()).collect::<Vec<_>>();
    // If a drill ran a step but was inconclusive, that step's fault may still be active.
    let is_unclear = |last: &DrillReport| last.verdict == DrillVerdict::Inconclusive && !last.steps.is_empty();
    // Inject no further faults into an existing cluster that a drill may have harmed.
    let harmed = |last: &DrillReport| {
        arguments.uses_existing_cluster() && (last.verdict >= DrillVerdict::Aborted || is_unclear(last))
    };
    while let Some((drill, run)) = runs.get(reports.len()).copied() {
        if end.is_requested() || reports.last().is_some_and(harmed) {
            break;
        }
        let about = match &drill.question {
            None => drill.hypothesis.clone(),
            // The user will be asked to predict the result. The hypothesis would give it away, so
            // show the steps instead.
            Some(_) => drill.steps.iter().map(|step| step.note.as_str()).collect::<Vec<_>>().join(", then "),
        };
        writeln!(err, "{}: {about}", drill.name)?;
        let save = |partial: DrillReport| {
            let suite = arguments.suite([&reports[..], &[partial]].concat(), names_from(reports.len() + 1));
            // Errors are ignored for partial reports. Writing the final report will surface them.
            let _ = arguments.report.as_ref().map(|directory| write_files(directory, &suite));
        };
        let report = match run_one(drill, run, arguments, &save, err, end).await {
            Ok(report) => report,
            Err(error) => failed_start_report(drill, arguments, &reports, error)?,
        };
        if arguments.output.output == Output::Table {
            writeln!(out, "{}", text::drill(&report))?;
            out.flush()?;
        }
        reports.push(report);
    }
    let not_run = names_from(reports.len());
    Ok((reports, not_run))
}

/// Builds the report of a drill that could not start because of `error`.
///
/// If this is the first drill, the settings are probably wrong, so `error` is returned instead.
/// That does not apply if the cluster was unreachable or denied access.
fn failed_start_report(
    drill: &Drill,
    arguments: &RunArguments,
    before: &[DrillReport],
    error: anyhow::Error,
) -> anyhow::Result<DrillReport> {
    let verdict = match Exit::from_error(&error) {
        Exit::Refused => DrillVerdict::Refused,
        Exit::Unreachable => DrillVerdict::Inconclusive,
        _ if before.is_empty() => return Err(error),
        _ => DrillVerdict::Inconclusive,
    };
    let seed = arguments.seed.or(drill.seed).unwrap_or_default();
    Ok(DrillReport { verdict, reason: crate::cli::errors::with_causes(&error), ..DrillReport::empty(drill, seed) })
}

async fn run_one(
    drill: &Drill,
    run: u32,
    arguments: &RunArguments,
    save: &(dyn Fn(DrillReport) + Sync),
    err: &mut (dyn Write + Send),
    end: &ShutdownSignal,
) -> anyhow::Result<DrillReport> {
    let random = RandomState::new().hash_one("drill");
    // Each repetition needs a different seed, or all repetitions would be identical.
    let seed = arguments.seed.or(drill.seed).map_or(random >> 32, |seed| seed.wrapping_add(run.into()));
    if arguments.simulated {
        writeln!(err, "to repeat this run: --seed {seed}")?;
    }
    let (session, guard, cluster_settings) = cluster::open(drill, arguments, seed).await?;
    let recorder = arguments.report.as_ref().map(|_| Arc::new(Mutex::new(SessionRecorder::new(DEFAULT_LIMIT_BYTES))));
    let settings = DrillSettings {
        seed,
        // Avoid a random run ID in a simulation, which must depend only on its seed.
        run_id: if arguments.simulated { seed } else { random },
        reason: format!("{}: {}", arguments.arm, drill.name),
        confirmed: arguments.yes,
        request_timeout: arguments.endpoints.timeout_or_default(),
        input_lines: (cluster_settings.is_production
            || drill.question.is_some()
            || drill.steps.iter().any(|step| step.manual))
        .then(terminal_lines)
        .flatten(),
        guess: arguments.guess.clone(),
        recorder: recorder.clone(),
        confirmed_name: arguments.confirm.clone(),
        partial: arguments.report.as_ref().map(|_| Arc::new(watch::Sender::new(DrillReport::empty(drill, seed)))),
        ..cluster_settings
    };
    let end = end.clone();
    let interrupt = Box::pin(async move { end.requested().await });
    let mut on_progress = |line: &str| {
        if let Some(partial) = &settings.partial {
            save(partial.borrow().clone());
        }
        // A failure to write to standard error cannot be reported.
        let _ = writeln!(err, "{line}");
    };
    let mut report = crate::drill::run(session, drill, &settings, &mut on_progress, interrupt).await;
    let halt_reason = tokio::time::timeout(SHUTDOWN_TIMEOUT, guard.join()).await;
    if halt_reason == Ok(Some(HaltReason::Violation)) && report.verdict != DrillVerdict::Violated {
        report.verdict = DrillVerdict::Violated;
        report.reason = String::from("a node stopped because of a safety violation");
    }
    if let Some((dir, recorder)) = arguments.report.as_ref().zip(recorder) {
        let file_stem: String =
            drill.name.chars().map(|one| if one.is_ascii_alphanumeric() { one } else { '-' }).collect();
        let file = if run == 0 { format!("{file_stem}.rtd") } else { format!("{file_stem}.{}.rtd", run + 1) };
        let recording = lock(&recorder).recording();
        report.notes.extend(lock(&recorder).truncation_note());
        // A recording that cannot be saved must not prevent the verdict from being reported.
        match reports::save_recording(&recording, &dir.join(&file)) {
            Ok(()) => report.recording = Some(file),
            Err(error) => stdio::warn(&crate::cli::errors::with_causes(&error)),
        }
    }
    Ok(report)
}

/// Returns a channel of the lines that the user types, or `None` if standard input is not a
/// terminal.
fn terminal_lines() -> Option<broadcast::Sender<String>> {
    /// All drills share one thread that reads standard input.
    static LINES: OnceLock<broadcast::Sender<String>> = OnceLock::new();
    let read = || {
        let lines = broadcast::Sender::new(LINES_MAX);
        let sender = lines.clone();
        // Lines are discarded while no drill is waiting for input.
        std::thread::spawn(move || io::stdin().lines().map_while(Result::ok).for_each(|line| drop(sender.send(line))));
        lines
    };
    io::stdin().is_terminal().then(|| LINES.get_or_init(read).clone())
}
