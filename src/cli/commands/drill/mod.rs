//! `raft-tui drill` runs drills on a new or an existing cluster.
//!
//! An existing cluster is used only if the command line names it; environment variables are not
//! enough. Each drill gets a separate session, and its faults are healed when that session ends.

mod cluster;
mod dry_run;
pub mod elections;
mod hooks;
mod reports;
mod suite;

use std::io::{self, Write};
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use clap::{Args, Subcommand};

use super::{Endpoints, OutputArguments};
use crate::cli::Exit;
use crate::cli::connect::contexts::ClusterContext;
use crate::cli::connect::engine_args::LocalEngineArguments;
use crate::cli::connect::{engine_args, route};
use crate::cli::errors::ConfigError;
use crate::cli::parse::read_settings_file;
use crate::drill::{Drill, DrillFileError, DrillReport, DrillVerdict, catalog, file};
use crate::model::grammar::GrammarError;
use crate::util::input;
use crate::util::settings::describe_toml_error;
use crate::util::text::{nearest, sanitize_str, shell_path, shell_word};
use crate::util::units::exact_duration;
pub(crate) use cluster::dashboard_settings;
#[cfg(test)]
pub(crate) use cluster::{simulated, spec};
use elections::ElectionsArguments;
pub(crate) use reports::save_report;

/// The examples at the end of `--help`.
pub(crate) const EXAMPLE: &str = "Examples:
  raft-tui drill run kill-leader                  on five in-process nodes
  raft-tui drill run resilience --simulated       fast, in virtual time
  raft-tui drill run quick --processes --report out
  raft-tui drill run quick --processes --repeat 20    compare the verdicts
  raft-tui drill run quick --engine etcd -n 3     on three new etcd members
  raft-tui drill run my.toml --endpoints 10.0.0.1:7101 --yes
  raft-tui drill run hooks --context staging --dry-run

Exit codes: 0 held; 1 broke; 6 aborted; 7 inconclusive; 70 violated; 77 refused.";

/// The default size of a new cluster.
const DEFAULT_NODES: u64 = 5;

/// The default value of `--arm`, which is the reason recorded in audit logs. To run hooks, the user
/// must give a reason of their own.
const DEFAULT_REASON: &str = "raft-tui drill";

/// The question that asks the user to predict a drill's result. Suites meant for teaching show it
/// before each drill.
const PREDICTION_PROMPT: &str = "What will happen? Which node will lead, and how many writes will fail?";

/// The number of entries between snapshots in drills and scenes. It is small because a drill may
/// need a snapshot to corrupt, and a scene may need one to show.
pub(in crate::cli) const SNAPSHOT_ENTRIES: u64 = 100;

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
    /// Drills, suites or TOML files; several run in order and share one report
    #[arg(value_name = "NAME|SUITE|FILE", required = true)]
    pub what: Vec<String>,

    /// Print the plan and run each probe once, without any fault. If armed, also try each hook's `undo` on the healthy members
    #[arg(long)]
    pub dry_run: bool,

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

    /// Reason to record in the nodes' audit logs and the report; required to run hooks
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

    /// Returns the command line that repeats this run. For a single drill, it includes the seed.
    fn repeat_command(&self, drills: &[DrillReport]) -> String {
        let connect = &self.endpoints.connect;
        let mut given = ClusterContext::default();
        connect.engine.apply(connect.tls_ca.as_ref(), &mut given);
        connect.engine.route.apply(&mut given);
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
        let program = if connect.context.is_some() { hooks::program() } else { "raft-tui".to_owned() };
        let mut words = vec![format!("{program} drill run")];
        words.extend(self.what.iter().map(shell_path));
        words.extend(switches.into_iter().filter(|(_, is_given)| *is_given).map(|(flag, _)| flag.to_owned()));
        for (flag, value) in valued
            .into_iter()
            .filter(|(_, value)| value.is_some())
            .chain(engine_args::flags(&given))
            .chain(route::flags(&given))
        {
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

pub(crate) fn read(path: &Path) -> anyhow::Result<Drill> {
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
    if crate::cli::intent::is_address(argument) && !Path::new(argument).exists() {
        return Err(not_found(format!("to drill a running cluster, write --endpoints {}", sanitize_str(argument))));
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
        DrillCommand::Run(arguments) => return suite::run_all(arguments, out, err),
        DrillCommand::Elections(arguments) => return elections::run(arguments, out),
    }
    Ok(Exit::Success)
}

/// Runs a future on one thread with a paused clock, which advances whenever all tasks are idle.
pub(in crate::cli) fn in_virtual_time<T>(running: impl Future<Output = T>) -> anyhow::Result<T> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().start_paused(true).build();
    Ok(runtime.context("starting virtual time")?.block_on(running))
}
