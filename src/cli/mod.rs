//! Parses the command line, runs the subcommand and determines the exit code.
//!
//! An invalid command line changes nothing, prints an error and exits with code 64.

pub mod commands;
pub mod connect;
pub mod errors;
pub mod exit;
pub mod frontend;
pub mod help;
mod hyphen_values;
mod intent;
pub mod lines;
mod moment;
mod notes;
pub mod parse;
pub mod paths;
pub mod plain;
pub mod preferences;
mod recordings;
pub mod repeats;
mod shutdown;
mod stdio;
pub mod telemetry;
#[cfg(test)]
mod tests;
pub mod thresholds;
mod toml_file;
pub mod trace_file;

use std::borrow::Cow;
use std::ffi::{OsStr, OsString};
use std::hash::{BuildHasher as _, RandomState};
use std::io::{self, Write as _};
use std::panic::AssertUnwindSafe;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use anyhow::Context as _;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use rustix::fs::Mode;
use rustix::process::{Resource, Rlimit, setrlimit};

use crate::engine::native;
use crate::engine::native::{Disks, ProcessSpec, Spec};
use crate::model::{ElectionRules, Pace, values};
use crate::server::Timing;
use crate::util::redact::without_login;
use crate::util::terminal_safe::TerminalSafe;
use crate::util::text::sanitize_str;
use commands::{
    attach, certs, config, core, drill, export, journal, logs, node, replay, scene, sim, theme, token, trace_check,
};
use errors::with_causes;

use connect::engine_args;
pub use exit::Exit;
use frontend::FrontendArguments;
use lines::LineFormat;
use paths::CommandPaths;
use preferences::Preferences;
use stdio::Printer;
use trace_file::TraceFile;

/// The flags that apply only to raft-tui nodes, and therefore conflict with `--engine`.
const NATIVE_ONLY_FLAGS: [&str; 9] =
    ["pace", "heartbeat", "lease_reads", "data_dir", "memory", "snapshot_entries", "present", "tour", "trace"];

/// The original umask, saved when the program sets a stricter one.
static USER_UMASK: OnceLock<Mode> = OnceLock::new();

/// Watch, understand, break and repair a Raft cluster.
///
/// Without a command, raft-tui starts a cluster of real nodes in this process and opens a dashboard (press `?` for help).
/// With --plain, or without a terminal, it reads operations from standard input and prints results and events.
#[derive(Clone, Debug, Parser)]
#[command(name = "raft-tui", version, after_help = EXAMPLES, max_term_width = 100)]
#[command(mut_arg("engine", |engine| engine.conflicts_with_all(NATIVE_ONLY_FLAGS)))]
#[command(args_conflicts_with_subcommands = true, disable_help_subcommand = true)]
pub struct Arguments {
    /// The subcommand; without one, a cluster is started.
    #[command(subcommand)]
    pub command: Option<Command>,

    /// Run each node in its own process, over TCP on this machine
    #[arg(long, conflicts_with = "memory")]
    pub processes: bool,

    #[command(flatten)]
    pub local: engine_args::LocalEngineArguments,

    /// Leave the processes running at exit, for `raft-tui attach`
    #[arg(long, requires = "processes", requires = "data_dir")]
    pub keep: bool,

    /// Number of nodes
    #[arg(long, short = 'n', value_name = "1..25", default_value_t = 5, value_parser = clap::value_parser!(u64).range(1..=25))]
    pub nodes: u64,

    /// Speed of cluster time: real, 1/10, 2 [default: 1/25 on the dashboard; 1/5 with --plain, --present or --processes]
    #[arg(long, value_name = "PACE", value_parser = pace)]
    pub pace: Option<Pace>,

    /// Minimum election timeout, in cluster time; the maximum is twice that [default: 150ms]
    #[arg(long, value_name = "TIME", value_parser = values::duration)]
    pub election_timeout: Option<u64>,

    /// Heartbeat interval, at most a third of the election timeout [default: 50ms]
    #[arg(long, value_name = "TIME", value_parser = values::duration)]
    pub heartbeat: Option<u64>,

    /// Let the leader serve `read lease` without a quorum round trip; this relies on the nodes' clocks
    #[arg(long)]
    pub lease_reads: bool,

    /// Random seed for election timeouts and faults [default: random]
    #[arg(long, value_name = "NUMBER")]
    pub seed: Option<u64>,

    /// Keep the cluster in this directory for the next run [default: a temporary directory]
    #[arg(long, short = 'd', value_name = "DIR")]
    pub data_dir: Option<PathBuf>,

    /// Keep logs in memory instead of on disk; a crash still loses what was not synced
    #[arg(long, conflicts_with = "data_dir")]
    pub memory: bool,

    /// Take a snapshot after this many entries
    #[arg(long, value_name = "ENTRIES", default_value_t = 50_000, value_parser = clap::value_parser!(u64).range(1..))]
    pub snapshot_entries: u64,

    #[command(flatten)]
    pub show: FrontendArguments,

    /// Present scenes to an audience, in large type: names from `raft-tui scene list`, or TOML files [default: all]
    #[arg(long, value_name = "SCENE", num_args = 0.., conflicts_with_all = ["plain", "json", "output", "tour"])]
    pub present: Option<Vec<String>>,

    /// Write speaker notes to this file; `raft-tui scene notes FILE` shows them in another terminal
    #[arg(long, value_name = "FILE", requires = "present")]
    pub notes: Option<PathBuf>,

    /// Write a trace of the nodes as JSON lines. With --processes, each node writes FILE.n1, and FILE.n1.2 after a restart
    #[arg(long, value_name = "FILE")]
    pub trace: Option<PathBuf>,

    /// Include messages in the trace
    #[arg(long, requires = "trace")]
    pub trace_messages: bool,

    #[arg(skip)]
    paths: CommandPaths,
}

#[derive(Clone, Debug, Subcommand)]
pub enum Command {
    /// Step Raft cores manually with JSON commands
    ///
    /// Reads one command per line from standard input and prints one response per line. There is no clock, disk or network, so
    /// you control every step. See docs/reference/core.md.
    Core,
    /// Open the dashboard on a running cluster
    ///
    /// The dashboard is read-only until you arm it with `A`. Faults that you inject heal when you quit, or within ten seconds if
    /// the connection is lost. The cluster keeps running.
    Attach(Box<attach::AttachArguments>),
    /// Run one node of a cluster
    ///
    /// The node listens on one port for its peers and on another for consoles. Each flag also has a variable, such as
    /// `RAFT_TUI_NODE_DATA_DIR`. Flags override variables, which override --config. On SIGTERM
    /// it transfers leadership and shuts down; a second SIGTERM stops it immediately. On SIGHUP it reopens its log file.
    Node(Box<node::NodeArguments>),
    /// Inject faults and report whether the cluster coped
    ///
    /// A drill states the expected result up front, verifies that its fault took effect, and ends with a verdict. It starts a new
    /// cluster unless you name one. See docs/guide/drills.md.
    Drill(drill::DrillArguments),
    /// Run simulated clusters with random faults
    ///
    /// The seed determines the whole run, and safety is checked after every event. On a violation, the command prints the evidence
    /// and how to replay it, and exits with 70.
    Sim(sim::SimArguments),
    /// Create a CA and node certificates
    Certs(certs::CertsArguments),
    /// Create an access token
    #[command(after_help = token::EXAMPLE)]
    Token(token::TokenArguments),
    /// List, print and check color themes
    #[command(after_help = theme::EXAMPLE)]
    Theme(theme::ThemeArguments),
    /// List, print and check presentation scenes
    #[command(after_help = scene::EXAMPLE)]
    Scene(scene::SceneArguments),
    /// Print the dashboard settings, or check a settings file
    #[command(after_help = config::EXAMPLE)]
    Config(config::ConfigArguments),
    /// Replay a recording or a trace
    #[command(after_help = replay::EXAMPLE)]
    Replay(replay::ReplayArguments),
    /// Export a recording as HTML, Markdown, SVG, asciicast or a script
    #[command(after_help = export::command::EXAMPLE)]
    Export(export::command::ExportArguments),
    /// Find faults and explain elections in server logs
    ///
    /// Prints what is still wrong, and what is over. For etcd, Vault, Nomad and Consul, it also prints each leader and why it was
    /// replaced. It needs no access to the cluster. See docs/guide/incident.md.
    #[command(after_help = logs::EXAMPLE)]
    Logs(logs::LogsArguments),
    /// Check node traces for safety violations
    Trace(trace_check::TraceArguments),
    /// Print a node's journal and audit log
    ///
    /// The journal has the node's starts, elections and membership changes, and the audit log has what operators did. The exit
    /// code is 65 if the audit log was altered.
    Journal(journal::JournalArguments),
    #[command(flatten)]
    Headless(commands::Headless),
}

const EXAMPLES: &str = "Examples:
  raft-tui                                start five nodes and a dashboard
  raft-tui --pace real --data-dir ./demo  run in real time and keep the data
  printf 'wait leader\\ncrash leader\\nwait leader\\nstatus\\n' | raft-tui --plain

The manual starts at docs/SUMMARY.md. Such paths are in the source directory,
or in share/doc/raft-tui if you installed a package.";

/// The artificial message delay in cluster time, used unless the pace is real time.
const LINK_DELAY_US: u64 = 15_000;
/// The maximum number of entries that a log keeps after a snapshot covers them.
const KEEP_ENTRIES_MAX: u64 = 5_000;

fn pace(text: &str) -> Result<Pace, values::ValueError> {
    values::pace(text).map(|(cluster, real)| Pace { cluster, real })
}

impl Arguments {
    /// Parses a command line that starts with the program name. On `Err`, the help or the error
    /// message has already been printed.
    pub(crate) fn read(line: impl IntoIterator<Item = impl Into<OsString> + Clone>) -> Result<Self, Exit> {
        Self::read_with(line, &Preferences::default())
    }

    /// Parses a command line, with the user's preferences as the defaults of flags.
    fn read_with(
        line: impl IntoIterator<Item = impl Into<OsString> + Clone>,
        preferences: &Preferences,
    ) -> Result<Self, Exit> {
        let mut command = preferences.set_defaults(with_lenient_values(definition()));
        let line = help::with_flags_for_words(line.into_iter().map(Into::into).collect());
        let line = intent::rewrite(&command, line, &intent::Selected::from_process);
        // `check` acts as a monitoring plugin. Monitoring systems read only standard output, so it
        // must report usage errors there, with the state UNKNOWN.
        let is_plugin =
            line.get(1).is_some_and(|word| word == "check") && !line.iter().any(|word| word == "--sysexits");

        let protected = hyphen_values::protect_values(&command, &line)
            .map_err(|message| clap::Error::raw(ErrorKind::InvalidValue, message + "\n"));
        let matches = protected.and_then(|line| command.try_get_matches_from_mut(line));
        let read = matches.and_then(|matches| {
            Ok(Self { paths: CommandPaths::of(&command, &matches), ..Self::from_arg_matches(&matches)? })
        });
        let read = read.and_then(|arguments| match arguments.timing() {
            Ok(_) => Ok(arguments),
            Err(message) => Err(Self::command().error(ErrorKind::ValueValidation, message)),
        });
        // An error quotes the arguments, so report the one for a line that has no passwords.
        if read.is_err() {
            let masked: Vec<OsString> = line
                .iter()
                .map(|word| word.to_str().map_or_else(|| word.clone(), |text| without_login(text).into()))
                .collect();
            if masked != line {
                Self::read_with(masked, preferences)?;
                stdio::report("a URL with a user or a password is not valid here");
                return Err(if is_plugin { Exit::UNKNOWN } else { Exit::Usage });
            }
        }
        read.map_err(explain_invalid_number).map_err(|error| {
            let error = help::with_flag_hint(blame_variable(error, &line), &command, &line);
            if let Some(exit) = print_top_level(&error, &command, &line) {
                return exit;
            }
            // A failure to print the message cannot be reported.
            let _ = print(&error);
            match error.use_stderr() {
                true if is_plugin => {
                    let _ = writeln!(io::stdout(), "UNKNOWN - {}", first_line(&error.to_string()));
                    Exit::UNKNOWN
                }
                true => Exit::Usage,
                false => Exit::Success,
            }
        })
    }

    /// Returns the initial speed of cluster time.
    pub(crate) fn pace(&self) -> Pace {
        self.pace.unwrap_or(Pace::INTERACTIVE)
    }

    fn timing(&self) -> Result<Timing, String> {
        let timing = Timing::PAPER.with(self.election_timeout, self.heartbeat)?;
        Ok(Timing { lease_reads: self.lease_reads, ..timing })
    }

    /// Returns the configuration of the cluster to start.
    pub(crate) fn spec(&self) -> Spec {
        let pace = self.pace();
        // In slow motion, an artificial delay makes messages visible in the dashboard.
        let link_delay_us = if pace == Pace::REAL { 0 } else { LINK_DELAY_US };
        let disks = match &self.data_dir {
            _ if self.memory => Disks::Memory,
            Some(dir) => Disks::Directory(dir.clone()),
            None => Disks::Temporary,
        };
        // With `--present`, take snapshots more often, so that a scene never keeps the audience
        // waiting for one.
        let limit = if self.present.is_some() { drill::SNAPSHOT_ENTRIES } else { u64::MAX };
        let snapshot_entries = self.snapshot_entries.min(limit);
        Spec {
            pace,
            link_delay_us,
            timing: self.timing().unwrap_or(Timing::PAPER),
            disks,
            seed: self.seed.unwrap_or_else(|| RandomState::new().hash_one("seed") >> 32),
            snapshot_entries,
            keep_entries: (snapshot_entries / 10).min(KEEP_ENTRIES_MAX),
            ..Spec::new(self.nodes)
        }
    }

    /// Returns the cluster for a person who watches the dashboard in slow motion.
    fn demo_spec(&self) -> Spec {
        let spec = self.spec();
        if !spec.pace.is_slow() || self.present.is_some() || self.keep || self.lease_reads {
            return spec;
        }

        // Processes cannot speed up later, as scenes and drills need.
        if self.processes {
            return Spec { rules: ElectionRules::Paper, ..spec };
        }
        Spec { pace: self.pace.unwrap_or(Pace::DEMO), ..spec.demo() }
    }
}

/// The definition of the whole command line.
#[must_use]
pub fn definition() -> clap::Command {
    help::with_help_layout(Arguments::command().mut_subcommand("node", node::with_variables))
}

fn print_help(text: &str) -> Option<Exit> {
    write!(Printer::Stdout, "{}", LineFormat::text_for_locale().transliterate(text)).ok().map(|()| Exit::Success)
}

/// Prints the help that clap cannot lay out, or a hint for an unknown subcommand. Returns `None` for other errors.
fn print_top_level(error: &clap::Error, command: &clap::Command, line: &[OsString]) -> Option<Exit> {
    let words: Vec<_> = line.iter().skip(1).filter_map(|word| word.to_str()).collect();
    let first = words.first()?;
    if let Some(inner) = command.find_subcommand(first) {
        if error.kind() == ErrorKind::DisplayHelp && words.contains(&"--help") {
            return print_help(&help::of_connecting_command(definition(), &words)?);
        }
        if error.kind() != ErrorKind::InvalidSubcommand {
            return None;
        }
        let listed = inner.get_subcommands().filter(|it| !it.is_hide_set());
        let names: Vec<_> = listed.map(clap::Command::get_name).collect();
        stdio::report(&format!("`{first}` must be followed by one of {}; see `raft-tui {first} -h`", names.join(", ")));
        return Some(Exit::Usage);
    }
    if error.kind() == ErrorKind::DisplayHelp {
        return print_help(&help::overview(definition(), !words.contains(&"-h")));
    }

    let hint = help::hint(&words).filter(|_| !first.starts_with('-'))?;
    stdio::report(&format!("`{first}` is not a command; try `{hint}`"));
    Some(Exit::Usage)
}

/// If clap failed to parse an integer, replaces the terse `ParseIntError` message with one that
/// shows an example. Other errors are returned unchanged.
fn explain_invalid_number(error: clap::Error) -> clap::Error {
    let is_invalid_number =
        std::error::Error::source(&error).is_some_and(<dyn std::error::Error>::is::<std::num::ParseIntError>);
    let context = |kind| error.get(kind).map_or_default(ToString::to_string);
    let value = context(ContextKind::InvalidValue);
    let arg = context(ContextKind::InvalidArg);
    if error.kind() != ErrorKind::ValueValidation || !is_invalid_number {
        return error;
    }
    let flag = arg.split(' ').next().unwrap_or_default();
    let message = format!("`{}` is not a valid number: write {flag} 5, for example\n", sanitize_str(&value));
    clap::Error::raw(ErrorKind::ValueValidation, message)
}

/// If an invalid value came from an environment variable, rewrites `error` to mention that variable
/// instead of the flag.
fn blame_variable(mut error: clap::Error, line: &[OsString]) -> clap::Error {
    fn variable(command: &clap::Command, flag: &str) -> Option<String> {
        let local = command.get_arguments().find(|arg| arg.get_long() == Some(flag)).and_then(clap::Arg::get_env);
        let below = || command.get_subcommands().find_map(|command| variable(command, flag));
        local.map(|name| name.to_string_lossy().into_owned()).or_else(below)
    }
    let about = error.get(ContextKind::InvalidArg).map_or_default(ToString::to_string);
    let flag = about.split(' ').next().unwrap_or_default();
    let is_written = |word: &OsString| word.to_string_lossy().split('=').next() == Some(flag);
    if let Some(name) = flag.strip_prefix("--").and_then(|flag| variable(&Arguments::command(), flag))
        && std::env::var_os(&name).is_some()
        && !line.iter().any(is_written)
    {
        error.insert(ContextKind::InvalidArg, ContextValue::String(name));
    }
    error
}

/// Prints an error or a help text, in ASCII if the locale lacks Unicode.
fn print(error: &clap::Error) -> io::Result<()> {
    let text = error.render().to_string();
    match LineFormat::text_for_locale().transliterate(&text) {
        Cow::Borrowed(_) => error.print(),
        Cow::Owned(text) if error.use_stderr() => io::stderr().write_all(text.as_bytes()),
        Cow::Owned(text) => io::stdout().write_all(text.as_bytes()),
    }
}

/// Returns the first line of an error. If that line ends in a colon, the second line is appended.
fn first_line(text: &str) -> String {
    let mut lines = text.lines().map(|line| line.trim().trim_start_matches("error: "));
    let first = lines.next().unwrap_or_default();
    let more = lines.next().filter(|_| first.ends_with(':')).map(|more| format!(" {more}"));
    sanitize_str(&(first.to_owned() + &more.unwrap_or_default()))
}

/// Makes clap accept a flag's predefined values in any letter case. Also makes it ignore empty
/// environment variables, such as `RAFT_TUI_NAME=`.
fn with_lenient_values(command: clap::Command) -> clap::Command {
    let is_empty = |name: &OsStr| std::env::var_os(name).is_some_and(|value| value.to_string_lossy().trim().is_empty());
    let command = command.mut_args(|arg| if arg.get_env().is_some_and(is_empty) { arg.env(None) } else { arg });
    let is_choice = |arg: &clap::Arg| arg.get_action().takes_values();
    command
        .mut_args(|arg| if is_choice(&arg) { arg.ignore_case(true) } else { arg })
        .mut_subcommands(with_lenient_values)
}

/// Runs the program, and prints any error to standard error.
pub fn main(line: impl IntoIterator<Item = impl Into<OsString> + Clone>) -> Exit {
    #[cfg(feature = "mutants")]
    crate::util::mutants::choose_by_environment();
    let line: Vec<OsString> = line.into_iter().map(Into::into).collect();
    let arguments = match Arguments::read(&line).and_then(|arguments| with_preferences(arguments, &line)) {
        Ok(arguments) => arguments,
        Err(exit) => return exit,
    };
    if matches!(
        arguments.command,
        None | Some(Command::Attach(_) | Command::Node(_) | Command::Drill(_) | Command::Headless(_))
    ) {
        restrict_permissions();
    }
    if matches!(arguments.command, Some(Command::Node(_))) {
        node::allocator::use_one_arena_if_limited(&line);
    }
    crate::util::process::raise_open_file_limit();
    // After a panic, the panic hook has already printed the message.
    let Ok(result) = std::panic::catch_unwind(AssertUnwindSafe(|| dispatch(&arguments))) else {
        return Exit::Violation;
    };
    let failed = |error: anyhow::Error| {
        stdio::report(&with_causes(&error));
        Exit::from_error(&error)
    };
    let exit = result.unwrap_or_else(failed);
    match stdio::finish().context("cannot write to standard output").map_err(failed) {
        Err(unwritten) if exit == Exit::Success => unwritten,
        _ => exit,
    }
}

fn dispatch(arguments: &Arguments) -> anyhow::Result<Exit> {
    // `raft-tui node` checks its paths later, together with the paths in its settings file.
    if !matches!(arguments.command, Some(Command::Node(_))) {
        arguments.paths.check()?;
    }
    let out = &mut if arguments.paths.claims_stdout() { Printer::Stderr } else { Printer::Stdout };
    let err = &mut Printer::Stderr;
    match &arguments.command {
        None => run(arguments),
        Some(Command::Core) => core::run(io::stdin().lock(), TerminalSafe::new(io::stdout().lock())),
        Some(Command::Attach(arguments)) => attach::run(arguments),
        Some(Command::Node(arguments)) => node::run(arguments),
        Some(Command::Drill(arguments)) => drill::run(arguments, out, err),
        Some(Command::Certs(arguments)) => certs::run(arguments, out),
        Some(Command::Theme(arguments)) => theme::run(arguments, out),
        Some(Command::Scene(arguments)) => scene::run(arguments, out),
        Some(Command::Config(arguments)) => config::run(arguments, out),
        Some(Command::Replay(arguments)) => replay::run(arguments, out),
        Some(Command::Export(arguments)) => export::command::run(arguments, out),
        Some(Command::Logs(arguments)) => logs::run(arguments, out),
        Some(Command::Trace(arguments)) => trace_check::run(arguments, out),
        Some(Command::Journal(arguments)) => journal::run(arguments, out),
        Some(Command::Token(arguments)) => token::run(arguments, out),
        Some(Command::Sim(arguments)) if arguments.screen => sim::run_dashboard(arguments),
        Some(Command::Sim(arguments)) => sim::run(arguments, out, err),
        Some(Command::Headless(headless)) => headless.run(out, err),
    }
}

/// Parses the command line again with the user's preferences, if the command opens a dashboard.
fn with_preferences(arguments: Arguments, line: &[OsString]) -> Result<Arguments, Exit> {
    let is_simulated = matches!(&arguments.command, Some(Command::Sim(sim)) if sim.screen);
    if !is_simulated && !matches!(arguments.command, None | Some(Command::Attach(_) | Command::Replay(_))) {
        return Ok(arguments);
    }
    let preferences = Preferences::load().map_err(|error| {
        stdio::report(&error.to_string());
        Exit::from_error(&error.into())
    })?;
    for problem in &preferences.problems {
        stdio::warn(&problem.to_string());
    }
    let mut arguments = Arguments::read_with(line, &preferences)?;
    let appearance = match &mut arguments.command {
        Some(Command::Attach(attach)) => &mut attach.show.look,
        Some(Command::Replay(replay)) => &mut replay.look,
        Some(Command::Sim(sim)) => &mut sim.look,
        _ => &mut arguments.show.look,
    };
    appearance.keymap = preferences.keymap;
    Ok(arguments)
}

/// Makes new files private to their owner. Also disables core dumps, which would expose the tokens
/// and keys in memory.
fn restrict_permissions() {
    USER_UMASK.get_or_init(|| rustix::process::umask(Mode::RWXG | Mode::RWXO));
    let none = Rlimit { current: Some(0), maximum: Some(0) };
    // Ignore errors, because some systems do not allow changing the core dump limit.
    let _ = setrlimit(Resource::Core, none);
}

/// Starts a new cluster and runs the console until it exits.
fn run(arguments: &Arguments) -> anyhow::Result<Exit> {
    if arguments.local.engine.is_some() {
        let timeout = arguments.election_timeout.map(std::time::Duration::from_micros);
        let start = async {
            arguments
                .local
                .start(arguments.nodes, timeout, arguments.spec().seed)
                .map(|(session, guard, _)| (session, guard))
        };
        return arguments.show.run(None, start, || None);
    }
    // With --processes, each node writes its own trace.
    let local = arguments.trace.as_deref().filter(|_| !arguments.processes);
    let trace = local.map(|file| TraceFile::new(file, arguments.trace_messages));
    let spec = if arguments.show.has_dashboard() { arguments.demo_spec() } else { arguments.spec() };
    let spec = Spec { trace: trace.as_ref().map(TraceFile::sink), ..spec };
    let data_dir = arguments.data_dir.as_deref();
    let mut show = arguments.show.clone();
    if let Some(names) = &arguments.present {
        show.scenes = scene::find(names)?;
        show.notes.clone_from(&arguments.notes);
    }
    let finish = || trace.as_ref().map(TraceFile::finish);
    if !arguments.processes {
        let start = async {
            let started = native::start(spec)?;
            if let Some(trace) = &trace {
                trace.begin()?;
            }
            Ok(started)
        };
        return show.run(data_dir, start, finish);
    }
    let program = std::env::current_exe().context("finding the raft-tui executable")?;
    let log_level = Some(arguments.show.log_level.to_string());
    let trace = arguments.trace.clone();
    let trace_messages = arguments.trace_messages;
    let spec = ProcessSpec { program, cluster: spec, keep: arguments.keep, log_level, trace, trace_messages };
    let attach = Arc::new(OnceLock::new());
    let slot = Arc::clone(&attach);
    let start = async move {
        let (session, guard, attach) = native::start_processes(spec).await?;
        // This cannot fail, because nothing else sets the cell.
        let _ = slot.set(attach);
        Ok((session, guard))
    };
    let exit = show.run(data_dir, start, finish);
    if let Some(attach) = attach.get().filter(|_| arguments.keep) {
        // A failure to write to standard error cannot be reported.
        let _ = writeln!(io::stderr(), "the nodes keep running; {attach}");
    }
    exit
}
