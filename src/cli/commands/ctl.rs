//! `raft-tui ctl` runs one operation, or a script of operations in sequence.
//!
//! The whole script is checked before anything runs. Every line must parse, and any operation that
//! would cost the cluster its leader or quorum must be confirmed. A script stops at the first
//! failure.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context as _;
use clap::Args;

use super::plan::{Approval, planner};
use super::{Endpoints, Output, OutputArguments, ShutdownSignal, arming_error, time, wait_healthy};
use crate::cli::errors::{NotAllowed, UnreachableError, UsageError};
use crate::cli::lines::{InputLine, LineFormat};
use crate::cli::{Exit, notes};
use crate::diagnosis;
use crate::diagnosis::report::forecast::ForecastDocument;
use crate::engine::plan::{PlanRequest, PlannedOperation};
use crate::machine::{self, CommandSet, PlainText};
use crate::model::grammar::{Grammar, GrammarError};
use crate::model::impact::{self, Impact};
use crate::model::{
    Access, Answer, Capabilities, ClusterView, Condition, Feature, Hosting, MemberPlan, NodeView, Operation,
    RefusalCode, Refused, RunState, policy,
};
use crate::server::control::leases::TTL_MS_MAX;
use crate::session::handle::is_reached;
use crate::session::hub::dry_run::DryRun;
use crate::session::{FaultDuration, NoReply, Reply, Session};
use crate::util::input;
use crate::util::text::sanitize_str;

/// The examples at the end of `--help`.
pub(crate) const EXAMPLE: &str = "Examples:
  raft-tui ctl status
  raft-tui ctl wait healthy 3 timeout 5m
  raft-tui ctl crash leader --dry-run
  raft-tui ctl crash leader for 30s --yes --arm 'failover test'
  raft-tui ctl 'cut n3>n2' --yes --arm 'drill' --hold 30s
  raft-tui ctl --script drill.txt --yes --arm 'drill'
  raft-tui ctl defrag --endpoints etcd://10.0.0.1:2379 --dry-run

On etcd: transfer, member add|promote|remove|replace, defrag, reclaim.
Faults expire when this command exits; --hold keeps it running.
Exit codes: 0 done; 1 impossible, or a wait ran out; 5 no node or no leader was
reached; 7 it may still take effect; 64 unknown operation; 77 not allowed.";

/// The maximum length of a script, which is parsed completely before it runs.
pub const SCRIPT_LINES_MAX: usize = 1_000_000;

#[derive(Clone, Debug, Default, Args)]
pub struct CtlArguments {
    /// Operation to run; see docs/reference/operations.md
    #[arg(value_name = "OPERATION", required_unless_present = "script", conflicts_with = "script")]
    pub operation: Vec<String>,

    /// Read operations from a file, one per line; `-` for standard input
    #[arg(long, value_name = "FILE|-")]
    pub script: Option<PathBuf>,

    /// Arm the session with a reason for the audit log; required to change a running cluster
    #[arg(long, value_name = "REASON")]
    pub arm: Option<String>,

    /// Allow operations that cause leader or quorum loss
    #[arg(long)]
    pub yes: bool,

    /// Predict the effect, or print the plan, and change nothing
    #[arg(long)]
    pub dry_run: bool,

    /// Cluster name; required if `member force` leaves too few running voters and, on etcd, for `reclaim` or changes
    /// in production
    #[arg(long, value_name = "NAME")]
    pub confirm: Option<String>,

    /// Keep faults active by staying connected this long after the last operation
    #[arg(long, value_name = "TIME", value_parser = time)]
    pub hold: Option<Duration>,

    #[command(flatten)]
    pub endpoints: Endpoints,
    #[command(flatten)]
    pub output: OutputArguments,
}

impl CtlArguments {
    /// Returns how long injected faults should last. This is the `--hold` time if given, and
    /// otherwise until `ctl` exits.
    ///
    /// With `--script`, the `--hold` time is raised to at least a minute, so that a fault also
    /// lasts through the operations that follow it.
    pub(crate) fn fault_lifetime(&self) -> FaultDuration {
        let minimum = if self.script.is_some() { Duration::from_mins(1) } else { Duration::from_secs(1) };
        match self.hold_time() {
            Some(hold) => FaultDuration::Fixed(hold.clamp(minimum, Duration::from_millis(TTL_MS_MAX))),
            None => FaultDuration::UntilExit,
        }
    }

    /// Parses the operation if the cluster's engine runs it as a multi-step plan. Otherwise returns
    /// `None`.
    pub(super) fn planned_operation(&self) -> Result<Option<Box<dyn PlannedOperation>>, GrammarError> {
        planner(&self.endpoints).map_or(Ok(None), |planner| planner(PlanRequest::Ctl(self.operation.join(" "))))
    }

    pub(super) fn approval(&self) -> Approval<'_> {
        Approval { dry_run: self.dry_run, arm: self.arm.as_deref(), yes: self.yes, confirm: self.confirm.as_deref() }
    }

    fn hold_time(&self) -> Option<Duration> {
        self.hold.filter(|hold| !hold.is_zero())
    }
}

/// The unparsed operations. Final parsing happens after connecting, because the syntax of commands
/// depends on the cluster's state machine.
#[derive(Clone, Debug)]
pub enum Script {
    /// One operation, given as command-line arguments.
    Words(Vec<String>),
    /// A script with one operation per line.
    Lines(String),
}

impl Default for Script {
    fn default() -> Self {
        Self::Words(Vec::new())
    }
}

fn read_text(file: &Path) -> anyhow::Result<String> {
    let decoded = input::read(file, input::SCRIPT).with_context(|| format!("reading the script {}", file.display()))?;
    let text = decoded.into_valid().map_err(|error| UsageError(format!("{}: {error}", file.display())))?;
    let too_long =
        || UsageError(format!("{} has more than {SCRIPT_LINES_MAX} lines, the limit for a script", file.display()));
    anyhow::ensure!(text.lines().count() <= SCRIPT_LINES_MAX, too_long());
    Ok(text)
}

/// Parsed operations with their lines.
type Plan = Vec<(InputLine, Operation)>;

impl Script {
    /// Takes the operation from the arguments, or reads the script file. The cluster's state
    /// machine is not known yet, so this reports only syntax errors that do not depend on it.
    pub fn read(arguments: &CtlArguments) -> anyhow::Result<Self> {
        let script = match &arguments.script {
            None => Self::Words(arguments.operation.clone()),
            Some(file) => Self::Lines(read_text(file)?),
        };
        // Check the syntax before connecting. Skip this for an external engine, where the script
        // may use member names that are not known yet.
        if !arguments.endpoints.is_foreign() {
            script.parse_any()?;
        }
        Ok(script)
    }

    /// Parses the script with the command syntax of a state machine, and the member names in `view`.
    fn parse(&self, commands: &'static dyn CommandSet, view: &ClusterView) -> Result<Plan, GrammarError> {
        let grammar = Grammar::new(commands);
        let text = match self {
            Self::Words(words) => {
                let is_text = words.first().is_some_and(|verb| crate::model::grammar::takes_text(verb));
                let text = if is_text { commands.join_words(words) } else { words.join(" ") };
                let operation = grammar.parse(&view.with_node_numbers(&text))?;
                return Ok(vec![(InputLine { line: 1, text }, operation)]);
            }
            Self::Lines(text) => text,
        };
        let mut plan = Vec::new();
        for (line, text) in (1..).zip(text.lines()) {
            let operation =
                grammar.read_line(&view.with_node_numbers(text)).map_err(|GrammarError { message, offset }| {
                    GrammarError { message: format!("line {line}: {message}"), offset }
                })?;
            plan.extend(operation.map(|operation| (InputLine { line, text: text.to_owned() }, operation)));
        }
        Ok(plan)
    }

    /// Parses the script for a connected cluster. On an external engine such as etcd, first waits
    /// until the member names are known.
    async fn parse_for(&self, session: &Session, endpoints: &Endpoints) -> Result<Plan, GrammarError> {
        if endpoints.is_foreign() {
            session.answered(endpoints.timeout_or_default()).await;
        }
        self.parse(session.commands, &session.latest())
    }

    /// Parses the script without knowing the cluster's state machine. It tries the default
    /// machine's syntax, and then treats commands as plain text. If both fail, it returns the first
    /// error.
    fn parse_any(&self) -> Result<Plan, GrammarError> {
        let view = ClusterView::default();
        self.parse(machine::default_commands(), &view).or_else(|error| self.parse(&PlainText, &view).map_err(|_| error))
    }

    /// Returns the highest access level that any operation needs.
    pub(crate) fn access(&self) -> Access {
        // A mistake, or a name that only the cluster knows, must not turn a question into a change.
        let only_asks = |line: &str| matches!(line.split_whitespace().next(), Some("wait" | "why" | "status"));
        match (self.parse_any(), self) {
            (Ok(plan), _) => access(&plan),
            (Err(_), Self::Words(words)) if only_asks(&words.join(" ")) => Access::Viewer,
            (Err(_), _) => Access::Operator,
        }
    }

    /// If the script begins with `wait healthy`, returns its timeout.
    pub(crate) fn initial_wait_for_health(&self) -> Option<Duration> {
        match self.parse_any().ok()?.first()? {
            (_, Operation::Wait { condition: Condition::Healthy { .. }, timeout }) => Some(*timeout),
            _ => None,
        }
    }
}

fn access(plan: &Plan) -> Access {
    plan.iter().map(|(_, operation)| policy::required_for(operation).access).max().unwrap_or(Access::Viewer)
}

/// If the plan ends with a fault that lasts only as long as the session, returns that fault's text.
fn trailing_fault(plan: &Plan) -> Option<String> {
    let (input_line, operation) = plan.last()?;
    let needs_hold = impact::ends_with_session(operation) && !matches!(operation, Operation::CrashFor { .. });
    needs_hold.then(|| sanitize_str(input_line.text.trim()))
}

/// Sends an operation and waits up to `--timeout`. Without that flag, submits and reads use the
/// default timeout, and other operations wait until they finish.
async fn send_operation(
    session: &Session,
    input_line: &InputLine,
    mut operation: Operation,
    endpoints: &Endpoints,
) -> anyhow::Result<Reply> {
    let within = match &mut operation {
        Operation::Submit { .. } | Operation::Read { .. } => Some(endpoints.timeout_or_default()),
        Operation::Load { .. } => None,
        Operation::Wait { timeout: limit, .. } => {
            let has_own_timeout = input_line.text.split_whitespace().any(|word| word.eq_ignore_ascii_case("timeout"));
            if let Some(timeout) = endpoints.timeout.filter(|_| !has_own_timeout) {
                *limit = timeout;
            }
            None
        }
        _ => endpoints.timeout,
    };
    if let Operation::Wait { condition: Condition::Healthy { voters }, timeout } = operation {
        let groups = if endpoints.is_foreign() { endpoints.groups()? } else { None };
        return Ok(wait_healthy::run(session, groups, voters, timeout).await);
    }
    Ok(session.request(operation, within).await)
}

/// Returns the message for an operation that got no response.
fn no_response_message(end: &ShutdownSignal) -> &'static str {
    if end.is_requested() {
        "interrupted before the response arrived; the operation may still take effect"
    } else {
        "timed out; the operation may still take effect"
    }
}

/// Fails if a risky operation has not been confirmed. Also fails if the plan ends with a fault that
/// would expire at once, when the session closes.
fn check(plan: &Plan, view: &ClusterView, arguments: &CtlArguments) -> anyhow::Result<()> {
    for (input_line, operation) in plan {
        let Some(impact) = impact::estimate(view, operation).filter(|impact| !impact.is_mild()) else { continue };
        let Impact { target, count, confirmation, .. } = impact;
        let expected = diagnosis::describe_expected_effect(view, operation);
        // Unlike a fault, a membership change cannot be undone with `heal`. A plain `--yes` is
        // therefore not enough, and the user must name the cluster with `--confirm`.
        let (is_confirmed, add) = if matches!(operation, Operation::Members(_)) {
            (arguments.confirm.as_ref() == Some(&confirmation), format!("--confirm {confirmation}"))
        } else {
            (arguments.yes, "--yes".to_owned())
        };
        if !is_confirmed {
            let text = sanitize_str(input_line.text.trim());
            return Err(
                NotAllowed(format!("`{text}` affects {target}; {count}. {expected}. Add {add} to proceed")).into()
            );
        }
    }
    if view.session.hosting == Hosting::Attached
        && arguments.hold_time().is_none()
        && let Some(text) = trailing_fault(plan)
    {
        let message = format!(
            "`{text}` would expire as soon as this command exits: set a duration with --hold TIME, as in \
             --hold 30s"
        );
        return Err(GrammarError { message, offset: 0 }.into());
    }
    if view.session.hosting == Hosting::Attached
        && arguments.hold > Some(Duration::from_millis(TTL_MS_MAX))
        && let Some(text) = trailing_fault(plan)
    {
        return Err(UsageError(format!("`{text}` can last 10m at most: shorten --hold")).into());
    }
    Ok(())
}

fn forecast_document(view: &ClusterView, operation: &Operation) -> Option<ForecastDocument> {
    diagnosis::forecast(view, operation).map(|forecast| ForecastDocument::of(view, &forecast))
}

/// Returns whether checking `operation` requires the state of all nodes. If not, it can be sent
/// without waiting for unresponsive nodes to report.
fn needs_whole_view(operation: &Operation) -> bool {
    policy::required_for(operation).armed_for() == Access::Chaos
        || matches!(operation, Operation::Members(_) | Operation::Transfer(_) | Operation::Status | Operation::Why(_))
        || matches!(operation, Operation::Restart(_))
}

/// Prints a forecast for each operation, up to the first that would be refused. All forecasts start
/// from the current cluster state.
fn print_forecasts(
    plan: &Plan,
    view: &ClusterView,
    capabilities: Capabilities,
    output: Output,
    out: &mut dyn Write,
) -> anyhow::Result<Exit> {
    if !is_reached(view) {
        return Err(UnreachableError::timed_out(view).into());
    }
    let mut dry_run = DryRun::new(view, capabilities);
    for (input_line, operation) in plan {
        let command = sanitize_str(input_line.text.trim());
        let refused = dry_run.advance(operation);
        // A fault that the console cannot inject can still happen, so its forecast is of interest.
        let can_happen = refused.as_ref().is_none_or(|refused| refused.code == RefusalCode::Unsupported);
        let forecast = diagnosis::forecast(view, operation).filter(|_| can_happen);
        if output == Output::Table {
            let verdict = match &refused {
                Some(refused) => format!("cannot run `{command}`: {}", refused.message),
                None => format!("would run `{command}`"),
            };
            let effect = forecast.map(|forecast| format!("\n{}", diagnosis::describe_forecast(view, &forecast)));
            writeln!(out, "{}", LineFormat::text_for_locale().transliterate(&(verdict + &effect.unwrap_or_default())))?;
        } else {
            let line = serde_json::json!({
                "dry_run": true,
                "command": command,
                "ok": refused.is_none(),
                "code": refused.as_ref().map(|refused| refused.code.name()),
                "text": refused.as_ref().map(|refused| &refused.message),
                "forecast": forecast.map(|forecast| ForecastDocument::of(view, &forecast)),
            });
            writeln!(out, "{line}")?;
        }
        if refused.is_some() {
            return Ok(Exit::Failed);
        }
    }
    Ok(Exit::Success)
}

/// Runs the script and prints each result.
pub async fn run(
    session: Session,
    arguments: &CtlArguments,
    script: &Script,
    out: &mut dyn Write,
    err: &mut dyn Write,
    end: &ShutdownSignal,
) -> anyhow::Result<Exit> {
    let timeout = arguments.endpoints.timeout_or_default();
    let plan = script.parse_for(&session, &arguments.endpoints).await?;
    let needs_view = arguments.dry_run || plan.iter().any(|(_, operation)| needs_whole_view(operation));
    if needs_view && session.latest().lacks(Feature::Streaming) {
        session.settled(timeout).await;
    }
    let view = if needs_view { session.settled_with_leader(timeout).await } else { session.latest() };
    if arguments.dry_run {
        return print_forecasts(&plan, &view, session.capabilities, arguments.output.output, out);
    }
    check(&plan, &view, arguments)?;
    if let Some(reason) = &arguments.arm {
        session.arm(access(&plan), reason, timeout).await.map_err(arming_error)?;
    }
    let form = if arguments.output.output == Output::Table { LineFormat::text_for_locale() } else { LineFormat::Json };
    let ends_with_crash = matches!(plan.last(), Some((_, Operation::CrashFor { .. })));
    let mut faults = false;
    for (input_line, operation) in plan {
        faults |= impact::ends_with_session(&operation);
        if arguments.arm.is_none()
            && !session.latest().session.mode.allows(policy::required_for(&operation).armed_for())
        {
            let text = sanitize_str(input_line.text.trim());
            return Err(NotAllowed(format!("`{text}` changes the cluster: add --arm REASON")).into());
        }
        if let Operation::Members(change) = &operation
            && arguments.output.output == Output::Table
            && let Ok(plan) = MemberPlan::of(&session.latest(), change)
        {
            writeln!(err, "{}; before the change: {}", plan.tolerance(), plan.before)?;
        }
        if let Script::Words(words) = script
            && let Some(note) = notes::on_words(words)
        {
            writeln!(err, "{note}")?;
        }
        let forecast = forecast_document(&session.latest(), &operation);
        let answer = tokio::select! {
            answer = send_operation(&session, &input_line, operation.clone(), &arguments.endpoints) => answer?,
            () = end.requested() => Err(NoReply::OutcomeUnknown),
        };
        if let Ok(answer) = &answer
            && let Some(note) = notes::on_preview(answer, session.commands)
        {
            writeln!(err, "{note}")?;
        }
        let answer = answer.unwrap_or_else(|no_reply| match no_reply {
            NoReply::OutcomeUnknown => Answer::TimedOut { message: no_response_message(end).into() },
            NoReply::NotSent => Refused::new(RefusalCode::Unreachable, "the cluster has stopped").into(),
        });
        writeln!(out, "{}", form.response_with_forecast(forecast, &input_line, &answer, session.commands))?;
        out.flush()?;
        let exit = Exit::from_answer(&operation, &answer, &session.latest(), session.commands);
        if exit != Exit::Success {
            return Ok(exit);
        }
    }
    // The faults remain active for as long as the command stays connected.
    let hold = async {
        let is_attached = session.latest().session.hosting == Hosting::Attached;
        match arguments.hold {
            Some(hold) => drop(tokio::time::timeout(hold, session.wait_until_closed()).await),
            None if is_attached && ends_with_crash => wait_for_end_of_crashes(&session).await,
            None if is_attached && faults => {
                writeln!(err, "faults expire when this command exits; use --hold TIME to keep them longer")?;
            }
            None => {}
        }
        anyhow::Ok(Exit::Success)
    };
    tokio::select! {
        biased;
        held = hold => held,
        () = end.requested() => Ok(Exit::Success),
    }
}

/// Waits until the nodes that this session keeps down have started again, or are out of reach.
async fn wait_for_end_of_crashes(session: &Session) {
    let view = session.latest();
    let ours: Vec<_> = view.faults.iter().filter(|fault| fault.is_ours).flat_map(|fault| fault.nodes.clone()).collect();
    let is_away =
        |node: &NodeView| ours.contains(&node.id) && (node.is_waiting() || node.run_state == RunState::Starting);
    let _ = session.view.clone().wait_for(|view| !view.nodes.iter().any(is_away)).await;
}
