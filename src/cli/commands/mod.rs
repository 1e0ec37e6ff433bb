//! The subcommands, one in each module.
//!
//! Those in [`Headless`] inspect or change a cluster without the dashboard. Most of them are
//! functions that take a session from [`connect`], their arguments and a writer. Results go to
//! standard output, and everything else to standard error. A timeout or a signal ends every wait.

pub mod attach;
mod backup_usage;
pub mod certs;
pub mod check;
pub mod client;
pub mod config;
pub mod context;
pub mod core;
pub mod ctl;
pub mod drill;
pub mod export;
pub mod forecast;
pub mod groups;
mod hints;
pub mod journal;
pub mod load;
pub mod logs;
pub mod manual;
pub mod member;
pub mod node;
pub mod observe;
pub mod outcome;
mod ownership;
pub mod plan;
mod quotes;
pub(super) mod recorder;
pub mod recover;
pub mod replay;
pub mod scene;
pub mod sim;
pub mod snapshot;
mod spool;
pub mod status;
pub mod submit;
pub mod theme;
pub mod token;
pub mod trace_check;
pub mod unblock;
mod wait_healthy;
mod waiting;
pub mod watch;
pub mod why;

use std::io::{self, IsTerminal as _, Write};
use std::time::Duration;

use anyhow::Context as _;
use clap::{Args, Subcommand, ValueEnum};

use self::waiting::Waiting;
use super::Exit;
use super::connect::addresses::explain_failure;
use super::connect::contexts::ContextsFile;
use super::connect::{ClusterTarget, ConnectArgs, Environment, Masking, TokenChoice};
use super::errors::{NotAllowed, UnreachableError};
pub use super::shutdown::ShutdownSignal;
use super::shutdown::{RUNTIME_SHUTDOWN_TIMEOUT, shutdown_on_signal};
use super::stdio::{self, Printer};
use crate::engine::native::Spec;
use crate::engine::{self, AttachSpec, native};
use crate::model::origin::{KnownOrigin, Replacement};
use crate::model::{Access, ClusterView, Condition, Limits, Operation, RefusalCode, Refused, values};
use crate::session::past_file::PastFile;
use crate::session::{ClusterError, FaultDuration, Guard, Session};
use crate::transport::net::RECONNECT_INTERVAL;
use crate::util::terminal_safe::TerminalSafe;
use crate::util::units;

#[derive(Clone, Debug, Subcommand)]
pub enum Headless {
    /// Show the leader, replication lag and write health
    #[command(after_help = status::EXAMPLE)]
    Status(status::StatusArguments),
    /// List, add, remove and replace members
    Member(member::MemberArguments),
    /// List the Raft groups of a NATS cluster, the worst first
    Groups(status::StatusArguments),
    /// Explain stalled writes, lag or an uncommitted entry
    #[command(after_help = why::EXAMPLE)]
    Why(why::WhyArguments),
    /// Ask whether a member may stop now, or what another operation would do
    #[command(after_help = forecast::EXAMPLE)]
    Forecast(forecast::ForecastArguments),
    /// Stream cluster events, one per line
    #[command(after_help = watch::EXAMPLE)]
    Watch(watch::WatchArguments),
    /// Check cluster health, as a monitoring plugin
    #[command(after_help = check::EXAMPLE)]
    Check(check::CheckArguments),
    /// Replicate one command and print the reply
    #[command(after_help = submit::SUBMIT_EXAMPLE)]
    Submit(submit::SubmitArguments),
    /// Read a key, or list keys by prefix
    #[command(after_help = submit::READ_EXAMPLE)]
    Read(submit::ReadArguments),
    /// Run an operation or a script of operations
    #[command(after_help = ctl::EXAMPLE)]
    Ctl(ctl::CtlArguments),
    /// Measure throughput and latency under load
    #[command(after_help = load::EXAMPLE)]
    Load(load::LoadArguments),
    /// Run client operations given as JSON lines on stdin
    #[command(after_help = client::EXAMPLE)]
    Client(client::ClientArguments),
    /// Save, inspect or restore a backup
    #[command(after_help = snapshot::EXAMPLE)]
    Snapshot(snapshot::SnapshotArguments),
    /// Check etcd 3.5 membership data before upgrading to 3.6
    #[command(after_help = plan::UPGRADE_EXAMPLE)]
    UpgradeCheck(plan::UpgradeCheckArguments),
    /// Rebuild a cluster from one node after permanent quorum loss
    #[command(after_help = recover::EXAMPLE)]
    Recover(recover::RecoverArguments),
    /// Delete a file that keeps a node out of service
    #[command(after_help = unblock::EXAMPLE)]
    Unblock(unblock::UnblockArguments),
    /// Manage saved cluster addresses and credentials
    #[command(after_help = context::EXAMPLE)]
    Context(context::ContextArguments),
    /// Print shell completions
    #[command(after_help = manual::COMPLETIONS_EXAMPLE)]
    Completions(manual::CompletionsArguments),
    /// Generate man pages
    #[command(after_help = manual::MAN_EXAMPLE)]
    Man(manual::ManArguments),
}

/// The flags that select a cluster and configure the connection.
#[derive(Clone, Debug, Default, Args)]
#[command(next_help_heading = "Connection")]
pub struct Endpoints {
    /// Node addresses; one is enough. Other engines need a scheme: `etcd://`, `nats://`, `vault://`, `nomad://` or
    /// `consul://`, each also with `+tls`. `lab:3` starts a three-node cluster in this process [env: `RAFT_TUI_ENDPOINTS`]
    #[arg(long, alias = "endpoint", value_name = "ADDR,…", value_delimiter = ',')]
    pub endpoints: Vec<String>,

    #[command(flatten)]
    pub connect: ConnectArgs,

    /// Timeout for connecting and for each response [default: 5s]
    #[arg(long, value_name = "TIME", value_parser = time, env = "RAFT_TUI_TIMEOUT", hide_env_values = true)]
    #[arg(aliases = ["dial-timeout", "command-timeout"], overrides_with = "timeout")]
    pub timeout: Option<Duration>,
}

impl Endpoints {
    /// Resolves the target cluster from the flags, the environment and the contexts file.
    pub(super) fn resolve(&self) -> anyhow::Result<ClusterTarget> {
        self.connect.resolve(&self.endpoints, &Environment::from_process())
    }

    /// Returns whether the target cluster runs an external engine.
    fn is_foreign(&self) -> bool {
        self.resolve().is_ok_and(|target| target.is_foreign())
    }

    fn origin_file(&self) -> Option<PastFile> {
        self.resolve().ok()?.origin_file()
    }

    /// Returns what a `check` of this cluster would warn about, so that other commands agree.
    fn recent_replacement(&self, view: &ClusterView) -> Option<Replacement> {
        self.origin_file()?.load::<KnownOrigin>().preview(view)
    }

    /// Returns the same flags without `--group`.
    fn without_group(&self) -> Self {
        let mut all = self.clone();
        all.connect.engine.group = None;
        all
    }

    fn groups(&self) -> anyhow::Result<observe::Groups> {
        let target = self.resolve()?;
        if target.engine().is_none_or(|engine| engine.groups.is_none()) || target.cluster.group.is_some() {
            return Ok(None);
        }
        Ok(target.spec_within(TokenChoice::For(Access::Viewer), self.timeout)?.groups())
    }

    /// Returns a listener for the servers' logs, if the engine streams them.
    fn log(&self) -> Option<engine::LogListener> {
        let target = self.resolve().ok()?;
        target.engine()?.log?;
        target.spec_within(TokenChoice::For(Access::Viewer), self.timeout).ok()?.engine?.log
    }

    /// Returns the value of `--timeout`, or its default.
    pub(crate) fn timeout_or_default(&self) -> Duration {
        self.timeout.unwrap_or(Duration::from_secs(5))
    }
}

/// Output format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Output {
    /// Human-readable text
    #[default]
    Table,
    /// One JSON document
    Json,
    /// JSON, one object per line
    Jsonl,
}

#[derive(Clone, Copy, Debug, Default, Args)]
pub struct OutputArguments {
    /// Output format
    #[arg(long, short = 'o', value_enum, value_name = "FORM", default_value_t)]
    #[arg(alias = "write-out", short_alias = 'w')]
    pub output: Output,
}

/// The output format of a command that prints the same lines for `json` and `jsonl`.
#[derive(Clone, Copy, Debug, Default, Args)]
pub struct LineOutputArguments {
    /// Output format; json and jsonl both print one object per line
    #[arg(long, short = 'o', value_enum, value_name = "FORM", default_value_t, hide_possible_values = true)]
    output: Output,

    /// Same as `-o json`
    #[arg(long, hide = true)]
    json: bool,
}

impl LineOutputArguments {
    pub(crate) fn is_json(self) -> bool {
        self.json || self.output != Output::Table
    }
}

/// Parses a duration such as `5s`.
pub(crate) fn time(text: &str) -> Result<Duration, values::ValueError> {
    values::duration(text.trim()).map(Duration::from_micros)
}

/// The session was refused permission to change the cluster. Converts that refusal into an error
/// with the right exit code.
pub(crate) fn arming_error(refused: Refused) -> anyhow::Error {
    match refused.code {
        RefusalCode::Unreachable => UnreachableError(refused.message.into()).into(),
        _ => NotAllowed(refused.message.into()).into(),
    }
}

/// How long to wait for the cluster to shut down.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a client waits before it tries again to connect.
const RECONNECT_DELAY: Duration = Duration::from_millis(100);
/// An attempt to attach gives up after the default timeout too, and then says what each address did.
const ATTACH_GRACE: Duration = Duration::from_secs(1);
/// How long a command may keep running after a termination signal.
const SIGNAL_GRACE: Duration = Duration::from_secs(5);
/// `load` may have keys to remove first.
const LOAD_SIGNAL_GRACE: Duration = Duration::from_mins(1);

/// The session options that differ between subcommands.
#[derive(Clone, Copy, Debug, Default)]
pub struct SessionOptions {
    /// Whether the command only writes and reads.
    pub is_client: bool,
    /// Whether it needs only one round of calls.
    pub is_brief: bool,
    /// Whether to subscribe to the nodes' events.
    pub follow_events: bool,
    /// Whether to hide the values of commands in events.
    pub masking: Masking,
    /// Whether to fail immediately if no node is listening, instead of waiting for nodes to start.
    pub fail_fast: bool,
    /// Whether all endpoints must belong to one cluster, even for a viewer.
    pub requires_one_cluster: bool,
    /// Whether to read the nodes' journals for events from before the command started.
    pub reads_journals: bool,
    /// Whether the command reports on a cluster in which no server serves, and needs that error as it is.
    pub explains_outage: bool,
    /// How long faults last.
    pub faults_last: FaultDuration,
    /// The thresholds for the findings in events.
    pub limits: Limits,
}

impl SessionOptions {
    fn client() -> Self {
        Self { is_client: true, requires_one_cluster: true, ..Self::default() }
    }

    fn diagnosing(limits: Limits) -> Self {
        Self { reads_journals: true, limits, ..Self::default() }
    }
}

/// Connects to the target cluster, or starts an in-process cluster for `lab:N`.
///
/// Connecting is retried until `--timeout`, so that a command can run right after the nodes start.
pub async fn connect(endpoints: &Endpoints, access: Access, needs: SessionOptions) -> anyhow::Result<(Session, Guard)> {
    let _waiting = Waiting::on("a response from any endpoint");
    let target = endpoints.resolve()?;
    let timeout = endpoints.timeout_or_default();
    if let Some(nodes) = target.lab() {
        let (session, guard) =
            native::start(Spec { follow_events: needs.follow_events, ..Spec::new(nodes).real_time().in_memory() })?;
        // Wait for the first election. A command that prints events skips the wait, so that its
        // output includes the election.
        if !needs.follow_events {
            let _ = session.request(Operation::Wait { condition: Condition::Converged, timeout }, None).await;
        }
        return Ok((session, guard));
    }
    let spec = AttachSpec {
        is_client: needs.is_client,
        follow_events: needs.follow_events,
        reads_journals: needs.reads_journals,
        mask_values: needs.masking.mask_values,
        fault_duration: needs.faults_last,
        limits: needs.limits,
        requires_one_cluster: access > Access::Viewer || needs.requires_one_cluster,
        ..target.spec_for(TokenChoice::For(access), endpoints.timeout, needs.is_brief)?
    };
    // Resolve host names before the default timeout starts. If a name server is down, the lookup
    // alone would use up that timeout.
    if endpoints.timeout.is_none() {
        spec.resolve_hosts().await;
    }
    let to = target.cluster.endpoints.join(", ");
    let timeout_text = units::exact_duration(u64::try_from(timeout.as_micros()).unwrap_or(u64::MAX));
    let route = spec.route.timeout_suffix(&spec.addresses);
    let mut last_error = None;
    let grace = if endpoints.timeout.is_none() { ATTACH_GRACE } else { Duration::ZERO };
    let began = tokio::time::Instant::now();
    let attached = tokio::time::timeout(timeout + grace, async {
        loop {
            match engine::attach(spec.clone()).await {
                Err(error @ (ClusterError::Unreachable { .. } | ClusterError::NoRaftState { .. }))
                    if !needs.fail_fast && began.elapsed() < timeout =>
                {
                    last_error = Some(error);
                }
                attached => return attached,
            }
        }
    });
    let error = match attached.await {
        Ok(Ok(attached)) => return Ok(attached),
        Ok(Err(error)) => Some(error),
        Err(_) => last_error,
    };
    let error = match error {
        Some(error @ ClusterError::NoRaftState { outage: Some(_), .. }) if needs.explains_outage => {
            return Err(error.into());
        }
        Some(error @ (ClusterError::Unreachable { .. } | ClusterError::NoRaftState { .. })) => {
            UnreachableError(error.to_string()).into()
        }
        Some(error) => error.into(),
        None => UnreachableError(format!(
            "no node at {to} responded within {timeout_text}{route}; check that a node is running there"
        ))
        .into(),
    };
    Err(explain_failure(error, &target.cluster.endpoints))
}

impl Headless {
    /// Runs the subcommand. Results go to `out`, and progress to `err`.
    pub(crate) fn run(&self, out: &mut dyn Write, err: &mut dyn Write) -> anyhow::Result<Exit> {
        self.dispatch(out, err).map_err(|error| self.explain(error))
    }

    fn dispatch(&self, out: &mut dyn Write, err: &mut dyn Write) -> anyhow::Result<Exit> {
        match self {
            Self::Member(arguments) if arguments.is_change() => Self::Ctl(arguments.to_ctl()).run(out, err),
            Self::Context(arguments) => context::run(arguments, &ContextsFile::path()?, out),
            Self::Completions(arguments) => manual::completions(*arguments, out),
            Self::Man(arguments) => manual::man(arguments, out),
            Self::Recover(arguments) => recover::run(arguments, &mut io::stdin().lock(), out, err),
            Self::Unblock(arguments) => unblock::run(arguments, out),
            Self::Snapshot(arguments) if !arguments.is_save() => snapshot::run(arguments, out),
            // `client` may have endless input, so it must notice when standard output is closed.
            // `out` ignores write errors, so bypass it.
            Self::Client(_) => self.run_with_session(&mut TerminalSafe::new(io::stdout()), err),
            Self::Read(arguments) if arguments.raw => self.run_with_session(&mut Printer::RawStdout, err),
            Self::UpgradeCheck(arguments) => block_on(plan::upgrade_check(arguments, out)),
            Self::Snapshot(arguments) if let Some(save) = arguments.planned_save() => {
                snapshot::save_with_plan(save, out)
            }
            Self::Ctl(arguments) if let Some(operation) = arguments.planned_operation()? => block_on(plan::run(
                &*operation,
                &arguments.endpoints,
                arguments.approval(),
                arguments.output.output,
                out,
            )),
            _ => self.run_with_session(out, err),
        }
    }

    fn endpoints(&self) -> (Endpoints, Access) {
        match self {
            Self::Status(arguments) => (arguments.endpoints.clone(), Access::Viewer),
            Self::Groups(arguments) => (arguments.endpoints.without_group(), Access::Viewer),
            Self::Member(arguments) => (arguments.to_ctl().endpoints, Access::Viewer),
            Self::Why(arguments) => (arguments.endpoints.clone(), Access::Viewer),
            Self::Forecast(arguments) => (arguments.endpoints.clone(), Access::Viewer),
            Self::Watch(arguments) => (arguments.endpoints.clone(), Access::Viewer),
            Self::Check(arguments) => (arguments.endpoints.clone(), Access::Viewer),
            Self::Read(arguments) => (arguments.endpoints.clone(), Access::Viewer),
            Self::Submit(arguments) => (arguments.endpoints.clone(), Access::Operator),
            Self::Ctl(arguments) => (arguments.endpoints.clone(), Access::Viewer),
            Self::Load(arguments) => (arguments.endpoints.clone(), Access::Operator),
            Self::Client(arguments) => (arguments.endpoints.clone(), Access::Operator),
            Self::UpgradeCheck(arguments) => (arguments.endpoints.clone(), Access::Operator),
            Self::Snapshot(arguments) => (arguments.endpoints(), Access::Operator),
            Self::Recover(_) | Self::Unblock(_) | Self::Context(_) | Self::Completions(_) | Self::Man(_) => {
                (Endpoints::default(), Access::Viewer)
            }
        }
    }

    fn session_options(&self) -> SessionOptions {
        match self {
            Self::Watch(arguments) => SessionOptions {
                follow_events: true,
                masking: arguments.masking,
                limits: arguments.limits.limits(),
                ..SessionOptions::default()
            },
            Self::Read(_) | Self::Submit(_) => SessionOptions { is_brief: true, ..SessionOptions::client() },
            Self::Member(_) => SessionOptions { is_brief: true, ..SessionOptions::default() },
            Self::Check(arguments) => SessionOptions {
                fail_fast: true,
                explains_outage: true,
                ..SessionOptions::diagnosing(arguments.limits())
            },
            Self::Groups(_) => SessionOptions { fail_fast: true, ..SessionOptions::default() },
            Self::Why(arguments) => {
                SessionOptions { explains_outage: true, ..SessionOptions::diagnosing(arguments.limits.limits()) }
            }
            Self::Status(arguments) => SessionOptions::diagnosing(arguments.limits.limits()),
            Self::Ctl(arguments) => SessionOptions {
                faults_last: arguments.fault_lifetime(),
                requires_one_cluster: arguments.dry_run,
                ..SessionOptions::default()
            },
            _ => SessionOptions::default(),
        }
    }

    /// Reports a failure to connect. `check` always prints a result, and `why` can explain an outage.
    fn report_failure(&self, error: anyhow::Error, out: &mut dyn Write) -> anyhow::Result<Exit> {
        let outage = match error.downcast_ref() {
            Some(ClusterError::NoRaftState { outage, .. }) => outage.as_deref(),
            _ => None,
        };
        match (self, outage) {
            (Self::Why(arguments), Some(outage)) => why::explain_outage(outage, arguments, out),
            (Self::Check(arguments), Some(outage)) => check::report_outage(outage, arguments, out),
            (Self::Check(arguments), None) if error.is::<UnreachableError>() || !arguments.sysexits => {
                check::CheckResult::unknown(&super::errors::with_causes(&error), arguments).write(arguments, out)
            }
            _ => Err(error),
        }
    }

    fn run_with_session(&self, out: &mut dyn Write, err: &mut dyn Write) -> anyhow::Result<Exit> {
        let script = match self {
            Self::Ctl(arguments) => Some(ctl::Script::read(arguments)?),
            _ => None,
        };
        // Validate the argument of `why` or `forecast` before connecting. Skip this for an external
        // engine, where the argument may be a member name that is known only after connecting.
        if let Self::Why(arguments) = self
            && !arguments.endpoints.is_foreign()
        {
            arguments.topic(&ClusterView::default())?;
        }
        if let Self::Forecast(arguments) = self
            && !arguments.endpoints.is_foreign()
        {
            arguments.parse(&ClusterView::default())?;
        }
        if let Self::Groups(arguments) = self {
            groups::source(&arguments.endpoints)?;
        }
        let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().context("starting threads")?;
        let command = async {
            let end = match self {
                // A load that is cut short may leave its keys behind.
                Self::Load(_) => shutdown_on_signal(LOAD_SIGNAL_GRACE, Exit::Inconclusive)?,
                _ => shutdown_on_signal(SIGNAL_GRACE, Exit::Io)?,
            };
            let (endpoints, access) = self.endpoints();
            let access = match (self, &script) {
                (Self::Ctl(arguments), Some(script)) if !arguments.dry_run => script.access(),
                _ => access,
            };
            if let Self::Client(arguments) = self {
                return run_client(arguments, access, out, err, &end).await;
            }
            if let Self::Watch(arguments) = self
                && let Some(directory) = &arguments.record
            {
                return Box::pin(recorder::run(directory, arguments, self.session_options(), out, &end)).await;
            }
            // The only member that a wait knows may be the one that has just been restarted.
            let patience = script.as_ref().and_then(ctl::Script::initial_wait_for_health).unwrap_or_default();
            let (session, guard) = match connect_within(patience, &endpoints, access, self.session_options()).await {
                Err(error) => return self.report_failure(error, out),
                Ok(connected) => connected,
            };
            let result = match self {
                Self::Status(arguments) => status::run(session, endpoints.groups()?, arguments, out).await,
                Self::Groups(arguments) => groups::run(session, groups::source(&endpoints)?, arguments, out).await,
                Self::Member(arguments) => member::list(session, &arguments.to_ctl(), out).await,
                Self::Why(arguments) => {
                    why::run(session, endpoints.groups()?, &|| endpoints.log(), arguments, out, err).await
                }
                Self::Forecast(arguments) => forecast::run(session, endpoints.groups()?, arguments, out).await,
                Self::Watch(arguments) => {
                    until_stdout_closes(watch::run(session, arguments, out, &end), Exit::Success).await
                }
                Self::Check(arguments) => {
                    check::run(session, endpoints.groups()?, endpoints.origin_file(), arguments, out).await
                }
                Self::Submit(arguments) => submit::submit(session, arguments, out, err).await,
                Self::Read(arguments) => submit::read(session, arguments, io::stdout().is_terminal(), out, err).await,
                Self::Ctl(arguments) => ctl::run(session, arguments, &script.unwrap_or_default(), out, err, &end).await,
                Self::Load(arguments) => {
                    load::run(session, arguments, endpoints.resolve()?.cluster.production, out, err, &end).await
                }
                Self::Snapshot(arguments) => snapshot::save(session, arguments, out, &end).await,
                Self::Client(_)
                | Self::UpgradeCheck(_)
                | Self::Recover(_)
                | Self::Unblock(_)
                | Self::Context(_)
                | Self::Completions(_)
                | Self::Man(_) => Ok(Exit::Success),
            };
            wait_for_shutdown(guard).await;
            result
        };
        let may_wait = matches!(
            self,
            Self::Status(_) | Self::Groups(_) | Self::Why(_) | Self::Check(_) | Self::Forecast(_) | Self::Ctl(_)
        );
        let exit = if may_wait && io::stderr().is_terminal() {
            // A failure to write to standard error cannot be reported.
            runtime.block_on(waiting::explained(Box::pin(command), |line| drop(writeln!(io::stderr(), "{line}"))))
        } else {
            runtime.block_on(command)
        };
        runtime.shutdown_timeout(RUNTIME_SHUTDOWN_TIMEOUT);
        exit
    }
}

/// Like [`connect`], but starts again while no member answers, until `patience` has passed.
async fn connect_within(
    patience: Duration,
    endpoints: &Endpoints,
    access: Access,
    needs: SessionOptions,
) -> anyhow::Result<(Session, Guard)> {
    const PAUSE: Duration = Duration::from_millis(500);
    let began = tokio::time::Instant::now();
    loop {
        match connect(endpoints, access, needs).await {
            Err(error) if Exit::from_error(&error) == Exit::Unreachable && began.elapsed() < patience => {}
            result => return result,
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// Runs a command that needs no session on a single-threaded runtime.
fn block_on<T>(command: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().context("starting the runtime")?;
    runtime.block_on(command)
}

/// Runs `command` until it finishes or standard output is closed. In the latter case, the exit code
/// is `abandoned`.
async fn until_stdout_closes(
    command: impl Future<Output = anyhow::Result<Exit>>,
    abandoned: Exit,
) -> anyhow::Result<Exit> {
    tokio::select! {
        exit = command => exit,
        () = stdio::reader_gone() => Ok(abandoned),
    }
}

/// Waits a limited time for the cluster to shut down after its session was dropped.
async fn wait_for_shutdown(guard: Guard) {
    let _ = tokio::time::timeout(SHUTDOWN_TIMEOUT, guard.join()).await;
}

/// Runs the `client` subcommand. It starts reading input at once, while connection attempts
/// continue in the background.
async fn run_client(
    arguments: &client::ClientArguments,
    access: Access,
    out: &mut dyn Write,
    err: &mut dyn Write,
    end: &ShutdownSignal,
) -> anyhow::Result<Exit> {
    let mut guard = None;
    let (refusal, refusals) = tokio::sync::watch::channel(None);
    let connecting = async {
        loop {
            match connect(&arguments.endpoints, access, SessionOptions { fail_fast: true, ..SessionOptions::client() })
                .await
            {
                Err(error) if matches!(error.downcast_ref(), Some(ClusterError::Full { .. })) => {
                    refusal.send_replace(Some(Refused::new(RefusalCode::Busy, error.to_string())));
                    tokio::time::sleep(RECONNECT_INTERVAL).await;
                    refusal.send_replace(None);
                }
                Err(error) if error.is::<UnreachableError>() => {
                    refusal.send_replace(Some(Refused::new(RefusalCode::Unreachable, error.to_string())));
                    tokio::time::sleep(RECONNECT_DELAY).await;
                }
                connected => {
                    let (session, new_guard) = connected?;
                    guard = Some(new_guard);
                    return Ok(session);
                }
            }
        }
    };
    let input = stdio::input();
    let result =
        Box::pin(until_stdout_closes(client::run(connecting, refusals, arguments, input, out, err, end), Exit::Io))
            .await;
    if let Some(guard) = guard {
        wait_for_shutdown(guard).await;
    }
    result
}
