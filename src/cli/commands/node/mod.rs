//! `raft-tui node` runs one node of a cluster.
//!
//! The node prints its listen addresses on standard error, and shuts down cleanly within seconds of
//! a signal.

pub(in crate::cli) mod allocator;
mod file;
mod process;
mod service;
mod settings;

use std::convert::Infallible;
use std::fs::{self, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use serde_json::json;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::watch;

use crate::cli::Exit;
use crate::cli::errors::ConfigError;
use crate::cli::shutdown::RUNTIME_SHUTDOWN_TIMEOUT;
use crate::cli::stdio::Printer;
use crate::cli::telemetry::{self, Telemetry};
use crate::cli::trace_file::TraceFile;
use crate::diagnosis::report::VERSION;
use crate::server::NodeConfig;
use crate::server::host::{self, CrashedHost, Ended, HaltReason, Handover, Host, HostError, Monitoring};
use crate::util::signals::{self, Signals};
use crate::util::text::{safe, sanitize_str};
pub use file::NodeFile;
use process::{Addresses, PreviousRun, Program, ThisRun};
pub(in crate::cli) use service::with_variables;
pub use settings::NodeArguments;
use settings::Settings;
pub(in crate::cli) use settings::{DEFAULT_CLUSTER_NAME, cluster_name};

/// How long the process stays alive after a panic, so that it can notify the connected consoles.
const PANIC_GRACE: Duration = Duration::from_millis(1_500);

/// Runs the startup checks on a settings file. Returns whether the node still needs `--bootstrap`.
pub(in crate::cli) fn check_file(path: &Path) -> anyhow::Result<bool> {
    let settings = NodeArguments::with_file(path).settings()?;
    settings.check_paths(Some(path))?;
    let is_new = matches!(host::check(&settings.node), Err(HostError::NotBootstrapped { .. }));
    host::check(&NodeConfig { bootstrap: true, ..settings.node })?;
    Ok(is_new)
}

/// Builds a single-threaded runtime, so that Raft and its connections exchange messages without
/// waking another thread. Storage, slow state machines and consoles use separate threads.
fn runtime() -> anyhow::Result<tokio::runtime::Runtime> {
    tokio::runtime::Builder::new_current_thread().enable_all().build().context("starting the runtime")
}

/// Runs a node until it receives a termination signal or halts.
pub(crate) fn run(arguments: &NodeArguments) -> anyhow::Result<Exit> {
    service::warn_of_unknown_variables();
    let from_file = arguments.config.is_some();
    let settings = match arguments.settings() {
        Ok(settings) => settings,
        // Without a settings file, a missing or invalid setting is a mistake in the invocation, so
        // report a usage error.
        Err(error @ (ConfigError::Missing(_) | ConfigError::Value { .. })) if !from_file => {
            print_stderr(&format!("raft-tui: {error}"));
            return Ok(Exit::Usage);
        }
        Err(error) => return Err(error.into()),
    };
    settings.check_paths(arguments.config.as_deref())?;
    if arguments.check {
        host::check(&settings.node)?;
        let id = settings.node.id;
        writeln!(Printer::Stdout, "the settings of {id} are valid")?;
        if let Some(warning) = host::recovery::succession_warning(&settings.node.data_dir) {
            print_stderr(&format!("raft-tui: {id} will neither vote nor serve: {warning}"));
        }
        return Ok(Exit::Success);
    }
    serve(settings, arguments)
}

fn serve(mut settings: Settings, arguments: &NodeArguments) -> anyhow::Result<Exit> {
    let program = Program::current();
    let config = settings.node.clone();
    let previous = PreviousRun::from_environment();
    if let Some(previous) = &previous {
        previous.adjust(&mut settings);
    }
    let number = previous.as_ref().map_or(1, |previous| previous.number + 1);
    let is_first_run = previous.is_none();
    let Settings { mut node, log_file, log_level, trace, trace_messages, ready_file } = settings;
    let telemetry = Telemetry::start(&log_level)?;
    let trace = trace.as_deref().map(|file| TraceFile::new(file, trace_messages));
    node.trace = trace.as_ref().map(TraceFile::sink);
    let runtime = runtime()?;
    let exit = runtime.block_on(async {
        let reopening = |kind| signal(kind).context("installing signal handlers");
        let reopening = [reopening(SignalKind::hangup())?, reopening(SignalKind::user_defined1())?];
        let mut request = listen_for_shutdown(arguments.die_with_parent)?;
        let shutdown = request.clone();
        let mut second_request = request.clone();
        let mut end = std::pin::pin!(async move {
            let _ = request.wait_for(|request| *request >= ShutdownRequest::Graceful).await;
            service::notify("STOPPING=1");
        });
        let immediate = async move {
            let _ = second_request.wait_for(|request| *request >= ShutdownRequest::Immediate).await;
        };
        let id = node.id;
        let cluster = node.cluster.clone();
        // A log file that has become unusable must not keep a crashed node from coming back.
        if !is_first_run && let Err(error) = telemetry.open(&log_file) {
            print_stderr(&format!("raft-tui: {error}"));
        }
        let started = tokio::select! {
            () = &mut end => return Ok(Exit::Success),
            started = start(node, previous.map(|previous| previous.handover)) => started,
        };
        let (host, monitoring) = start_monitoring(started?).await?;
        if let Some(trace) = &trace {
            trace.begin()?;
        }
        if is_first_run {
            telemetry.open(&log_file)?;
        }
        telemetry::install_panic_hook(log_file.clone(), || ());
        exit_on_panic();
        let peers = host.peer_address();
        let consoles = host.control_address();
        let addresses = Addresses { peers, control: consoles, metrics: monitoring.as_ref().map(Monitoring::address) };
        let arguments = arguments.clone();
        let command_line = std::env::args_os().collect();
        let this_run = ThisRun { number, program, command_line, arguments, config, addresses, shutdown };
        host.node().set_process(Arc::new(this_run));
        let banner = format!("raft-tui node {id} of cluster {cluster}: peers on {peers}, consoles on {consoles}");
        // A log on standard error would repeat what is printed there.
        let logs_to_stderr = telemetry::is_stderr(&log_file);
        if !(logs_to_stderr && tracing::enabled!(tracing::Level::INFO)) {
            print_stderr(&banner);
        }
        tracing::info!("{banner}");
        print_warnings(&host, logs_to_stderr);
        service::notify(&format!("READY=1\nSTATUS={banner}"));
        if is_first_run && let Some(file) = &ready_file {
            write_ready_file(file, &host, monitoring.as_ref(), id.0)
                .with_context(|| format!("writing {}", file.display()))?;
        }
        let ended = tokio::select! {
            ended = host.run(end, immediate) => ended,
            never = reopen_log(&telemetry, &log_file, reopening) => match never {},
        };
        anyhow::Ok(match ended {
            Ended::Stopped => Exit::Success,
            Ended::Halted { message, reason } => {
                let is_removed = reason == HaltReason::Removed;
                print_stderr(&if is_removed {
                    format!("raft-tui: {message}")
                } else {
                    format!("raft-tui: {id} halted: {message}")
                });
                // An injected disk failure gets the same exit code as a real one.
                if reason.is_injected() { Exit::Io } else { Exit::from_halt_reason(reason) }
            }
        })
    });
    runtime.shutdown_timeout(RUNTIME_SHUTDOWN_TIMEOUT);
    let exit = match (trace.as_ref().map(TraceFile::finish), exit) {
        (Some(Err(error)), Ok(Exit::Success)) => Err(error),
        (Some(_) | None, exit) => exit,
    };
    telemetry.close(false);
    exit
}

/// Starts the node. After a crash by a fault, it first waits until that fault has ended.
async fn start(config: NodeConfig, crash: Option<Handover>) -> Result<Host, HostError> {
    let Some(handover) = crash else { return host::start(config).await };
    let crashed = CrashedHost::start(&config, handover).await?;
    let status = format!("{} is down by an injected fault, and starts again when that ends", config.id);
    print_stderr(&format!("raft-tui node {status}"));
    tracing::warn!("{status}");
    service::notify(&format!("STATUS={status}"));
    // This port stays open during the recovery, which may take longer than a liveness probe allows.
    let monitoring = crashed.open_monitoring().await?;
    let leases = crashed.wait().await;
    let host = host::start(config).await?;
    host.restore_leases(leases);
    if let Some(monitoring) = monitoring {
        monitoring.close().await;
    }
    Ok(host)
}

async fn start_monitoring(host: Host) -> anyhow::Result<(Host, Option<Monitoring>)> {
    let (host, monitoring) = host.with_monitoring().await?;
    if let Some(address) = monitoring.as_ref().map(Monitoring::address) {
        print_stderr(&format!("raft-tui node: /metrics, /livez and /readyz on {address}"));
        tracing::info!(%address, "the monitoring port is open");
    }
    Ok((host, monitoring))
}

fn print_warnings(host: &Host, logs_to_stderr: bool) {
    for warning in host.warnings() {
        if !(logs_to_stderr && tracing::enabled!(tracing::Level::WARN)) {
            print_stderr(&format!("raft-tui: {warning}"));
        }
        tracing::warn!("{warning}");
    }
    if let Some(instructions) = host.join_instructions() {
        tracing::info!("{instructions}");
        // A closed standard output must not stop the node.
        let _ = writeln!(io::stdout(), "{instructions}");
    }
}

/// Reopens the log file on each SIGHUP or SIGUSR1, as logrotate expects.
async fn reopen_log(telemetry: &Telemetry, log_file: &Path, [mut hangup, mut user]: [Signal; 2]) -> Infallible {
    loop {
        tokio::select! {
            Some(()) = hangup.recv() => {}
            Some(()) = user.recv() => {}
            else => std::future::pending::<()>().await,
        }
        match telemetry.open(log_file) {
            Ok(()) => tracing::info!("the log file was reopened on a signal"),
            Err(error) => tracing::warn!(%error, "logging continues in the old file"),
        }
    }
}

/// The kind of shutdown that has been requested.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum ShutdownRequest {
    None,
    /// The first SIGTERM was received. A leader may transfer its leadership before it stops.
    Graceful,
    /// Stop without transferring leadership. This follows a second signal, a keyboard signal such
    /// as Ctrl-C, or the exit of the parent process.
    Immediate,
}

/// Listens for shutdown requests. Must be called within a tokio runtime.
fn listen_for_shutdown(die_with_parent: bool) -> anyhow::Result<watch::Receiver<ShutdownRequest>> {
    let mut signals = Signals::listen(signals::SERVICE_TERMINATION_SIGNALS).context("installing signal handlers")?;
    let orphaned = die_with_parent.then(orphaned).transpose().context("watching standard input")?;
    let (sender, request) = watch::channel(ShutdownRequest::None);
    tokio::spawn(async move {
        let mut orphaned = std::pin::pin!(async move {
            match orphaned {
                Some(orphaned) => drop(orphaned.await),
                None => std::future::pending().await,
            }
        });
        loop {
            let signal_name = tokio::select! {
                name = signals.next() => Some(name),
                () = &mut orphaned => None,
            };
            let is_first = *sender.borrow() == ShutdownRequest::None;
            sender.send_replace(if is_first && signal_name == Some("SIGTERM") {
                ShutdownRequest::Graceful
            } else {
                ShutdownRequest::Immediate
            });
            if signal_name.is_none() {
                return std::future::pending().await;
            }
        }
    });
    Ok(request)
}

/// Returns a receiver that completes when standard input is closed. The read runs on a separate
/// thread, because it cannot be canceled.
fn orphaned() -> io::Result<tokio::sync::oneshot::Receiver<()>> {
    // A paused node must resume to see the end of its input. By default the kernel resumes it only
    // if all its threads have already stopped, and if no process of the same session adopts it.
    #[cfg(target_os = "linux")]
    rustix::process::set_parent_process_death_signal(Some(rustix::process::Signal::CONT))?;
    let (notify, receiver) = tokio::sync::oneshot::channel();
    std::thread::Builder::new().name("parent".into()).spawn(move || {
        // A read error counts as the end of the input.
        let _ = io::copy(&mut io::stdin().lock(), &mut io::sink());
        let _ = notify.send(());
    })?;
    Ok(receiver)
}

/// Makes a panic on any thread exit the process, after a short delay to notify consoles.
fn exit_on_panic() {
    let notify = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        notify(panic);
        let message = panic.payload_as_str().map_or_else(|| "no message".to_owned(), sanitize_str);
        print_stderr(&format!("raft-tui crashed because of a bug: {message}"));
        std::thread::spawn(|| {
            std::thread::sleep(PANIC_GRACE);
            std::process::exit(Exit::Violation as i32);
        });
    }));
}

fn print_stderr(line: &str) {
    let line = safe(line);
    // A failure to write to standard error cannot be reported.
    let _ = writeln!(io::stderr(), "{}", crate::cli::lines::LineFormat::text_for_locale().transliterate(&line));
}

/// Writes the node's addresses to a file. The file is renamed into place, so it is never seen
/// incomplete.
fn write_ready_file(file: &Path, host: &Host, monitoring: Option<&Monitoring>, id: u64) -> io::Result<()> {
    let ready = json!({
        "version": VERSION,
        "pid": std::process::id(),
        "node": id,
        "peer": host.peer_address().to_string(),
        "control": host.control_address().to_string(),
        "metrics": monitoring.map(|monitoring| monitoring.address().to_string()),
    });
    let mut name = file.as_os_str().to_owned();
    name.push(".new");
    let temporary = PathBuf::from(name);
    let mut options = OpenOptions::new();
    let mut new = options.write(true).create(true).truncate(true).mode(0o600).open(&temporary)?;
    writeln!(new, "{ready}")?;
    fs::rename(&temporary, file)
}
