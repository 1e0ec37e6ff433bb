//! `raft-tui check` reports cluster health in the format of a monitoring plugin, as JSON, or
//! as Prometheus metrics.
//!
//! The output is always exactly one line or one document. It lists all findings, and the most
//! severe finding determines the exit code in every format. An election that finishes promptly is
//! not reported. See "Check" in `docs/reference/formats.md`.

mod performance;
mod prometheus;
mod target;

use std::io::Write;

use clap::{Args, ValueEnum};
use serde::Serialize;

use self::prometheus::Causes;
use self::target::Target;
use super::Endpoints;
use super::observe::{Groups, Observation, Observer};
use crate::model::topology::Topology;

use crate::cli::Exit;
use crate::cli::lines::LineFormat;
use crate::cli::thresholds::Thresholds;
use crate::diagnosis::group_list::GroupList;
use crate::diagnosis::report::coverage::{self, CoverageDocument};
use crate::diagnosis::report::finding::FindingDocument;
use crate::diagnosis::report::{Number, VERSION};
use crate::diagnosis::{self, Finding, NoService, Severity, Verdict, WorstFigures};
use crate::model::narrate::safe;
use crate::model::origin::KnownOrigin;
use crate::model::{ClusterView, Limits};
use crate::session::Session;
use crate::session::handle::is_reached;
use crate::session::past_file::PastFile;

/// The examples at the end of `--help`.
pub(crate) const EXAMPLE: &str = "Examples:
  raft-tui check --expect 3 --lag-critical 100 --seen-critical 2s
  raft-tui check --expect 3 -o json | jq -r .state

Each run keeps its readings under XDG_STATE_HOME, so that the next one sees what
happened in between. RAFT_TUI_NO_PAST=1 turns that off.

Exit codes follow the monitoring plugin convention:
  0 OK
  1 WARNING
  2 CRITICAL: stalled writes, safety violation or critical threshold exceeded
  3 UNKNOWN: no node is reachable, or the command line is invalid
With --sysexits they are 0, 3, 4 and 5, plus 64 for an invalid command line and
77 for an invalid token.";

/// The caveat that `check` shows for a cluster that allows lease reads (Raft thesis, section
/// 6.4.1).
const LEASE_READS: &str = "lease reads can be stale if clock speeds differ by more than 20%";

#[derive(Clone, Debug, Default, Args)]
pub struct CheckArguments {
    /// Expected number of nodes
    #[arg(long, value_name = "NODES", value_parser = clap::value_parser!(u64).range(1..))]
    pub expect: u64,

    /// Use raft-tui's usual exit codes: 3 for WARNING, 4 for CRITICAL, 5 for UNKNOWN
    #[arg(long)]
    pub sysexits: bool,

    #[command(flatten)]
    pub endpoints: Endpoints,

    /// Output format
    #[arg(long, short = 'o', value_enum, value_name = "FORM", default_value_t)]
    pub output: CheckOutput,

    #[command(flatten)]
    pub thresholds: Thresholds,
}

/// The output formats of `check`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum CheckOutput {
    /// Human-readable text
    #[default]
    Table,
    /// One JSON document
    Json,
    /// JSON, one object per line
    Jsonl,
    /// Metrics for the node exporter's textfile collector
    Prometheus,
}

impl CheckArguments {
    pub(super) fn limits(&self) -> Limits {
        self.thresholds.limits(Some(self.expect))
    }
}

/// The result of a health check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CheckResult {
    pub exit: Exit,
    /// The output in the monitoring plugin format.
    pub line: String,
    /// The output in JSON format.
    pub document: CheckDocument,
    causes: Causes,
}

/// The JSON output of `check`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct CheckDocument {
    version: u32,
    state: &'static str,
    exit: u8,
    critical: Vec<String>,
    warnings: Vec<String>,
    #[serde(rename = "why")]
    reason: Option<String>,
    leader: Option<String>,
    term: Option<Number>,
    expected: Number,
    members: Option<Number>,
    running: Option<Number>,
    up: Option<Number>,
    tolerates: Option<Number>,
    verdict: &'static str,
    /// Whether Raft's safety properties hold: `ok`, `violated` or `unknown`.
    safety: &'static str,
    quorum: Option<Number>,
    lag: Option<Number>,
    lag_critical: Option<Number>,
    seen_us: Option<Number>,
    seen_critical_us: Option<Number>,
    /// The fewest days until any node's certificate expires. The next three fields likewise hold
    /// the worst value across all nodes.
    certificate_days: Option<i64>,
    sync_us: Option<Number>,
    disk_free_bytes: Option<Number>,
    clock_offset_us: Option<Number>,
    /// Whether a leader may answer lease reads without asking a majority.
    lease_reads: Option<bool>,
    findings: Vec<FindingDocument>,
    coverage: Option<CoverageDocument>,
}

/// Checks the cluster and prints the result. `origin_file` has what the last check saw of its data.
pub async fn run(
    session: Session,
    groups: Groups,
    origin_file: Option<PastFile>,
    arguments: &CheckArguments,
    out: &mut dyn Write,
) -> anyhow::Result<Exit> {
    // This comes first, so that a concurrent check cannot leave readings that are newer than ours.
    let mut known = origin_file.as_ref().map_or_default(PastFile::load::<KnownOrigin>);

    let observer = Observer::new(arguments.endpoints.timeout_or_default(), arguments.limits());
    let mut observation = observer.observe(&session, groups).await;

    if let Some(file) = origin_file {
        known.update(&observation.view);
        observation.view.replacement = known.recent_replacement(observation.view.unix_time);
        file.save(&known);
    }
    judge(&observation, arguments).write(arguments, out)
}

/// Prints the result for a cluster in which no listed server serves.
pub fn report_outage(outage: &NoService, arguments: &CheckArguments, out: &mut dyn Write) -> anyhow::Result<Exit> {
    let diagnosis = outage.diagnose(Some(arguments.expect));
    let finding = &diagnosis.findings[0];
    let mut result = CheckResult::unknown(&finding.text, arguments);
    if finding.severity == Severity::Critical {
        result = CheckResult {
            exit: CheckState::Critical.exit(arguments),
            line: format!("CRITICAL - {}", finding.text.replace('|', "/")),
            document: CheckDocument {
                critical: vec![finding.text.clone()],
                verdict: diagnosis.verdict.name(),
                ..CheckDocument::empty(CheckState::Critical, arguments)
            },
            causes: Causes::of(&diagnosis),
        };
    }
    result.document.findings = FindingDocument::list(&diagnosis.findings);
    result.write(arguments, out)
}

/// The state that a monitoring plugin reports.
#[derive(Clone, Copy)]
enum CheckState {
    Ok,
    Warning,
    Critical,
    Unknown,
}

impl CheckState {
    const fn name(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Warning => "warning",
            Self::Critical => "critical",
            Self::Unknown => "unknown",
        }
    }

    const fn exit(self, arguments: &CheckArguments) -> Exit {
        match (self, arguments.sysexits) {
            (Self::Ok, _) => Exit::Success,
            (Self::Warning, false) => Exit::Failed,
            (Self::Warning, true) => Exit::Degraded,
            (Self::Critical, false) => Exit::Critical,
            (Self::Critical, true) => Exit::NoQuorum,
            (Self::Unknown, false) => Exit::UNKNOWN,
            (Self::Unknown, true) => Exit::Unreachable,
        }
    }
}

impl CheckResult {
    /// Returns an UNKNOWN result with the given reason.
    pub(crate) fn unknown(message: &str, arguments: &CheckArguments) -> Self {
        let exit = CheckState::Unknown.exit(arguments);
        let message = safe(message);
        let line = format!("UNKNOWN - {}", message.replace('|', "/"));
        let document = CheckDocument { reason: Some(message), ..CheckDocument::empty(CheckState::Unknown, arguments) };
        Self { exit, line, document, causes: Causes::default() }
    }

    /// Prints the result in the format of `--output`, and returns the exit code.
    pub(crate) fn write(&self, arguments: &CheckArguments, out: &mut dyn Write) -> anyhow::Result<Exit> {
        match arguments.output {
            CheckOutput::Prometheus => prometheus::write(self, &Target::of(&arguments.endpoints), out)?,
            CheckOutput::Table => writeln!(out, "{}", LineFormat::text_for_locale().transliterate(&self.line))?,
            CheckOutput::Json => writeln!(out, "{}", serde_json::to_string_pretty(&self.document)?)?,
            CheckOutput::Jsonl => writeln!(out, "{}", serde_json::to_string(&self.document)?)?,
        }
        Ok(self.exit)
    }
}

impl CheckDocument {
    fn empty(state: CheckState, arguments: &CheckArguments) -> Self {
        let limits = arguments.limits();
        Self {
            version: VERSION,
            state: state.name(),
            exit: state.exit(arguments) as u8,
            critical: Vec::new(),
            warnings: Vec::new(),
            reason: None,
            leader: None,
            term: None,
            expected: Number(arguments.expect),
            members: None,
            running: None,
            up: None,
            tolerates: None,
            verdict: "unknown",
            safety: "unknown",
            quorum: None,
            lag: None,
            lag_critical: limits.lag.critical.map(Number),
            seen_us: None,
            seen_critical_us: limits.seen.critical.map(Number::micros),
            certificate_days: None,
            sync_us: None,
            disk_free_bytes: None,
            clock_offset_us: None,
            lease_reads: None,
            findings: Vec::new(),
            coverage: None,
        }
    }
}

/// Evaluates the health of a cluster view.
#[must_use]
pub fn evaluate(view: &ClusterView, arguments: &CheckArguments) -> CheckResult {
    judge(&Observation::of(view, arguments.limits()), arguments)
}

fn judge(observation: &Observation, arguments: &CheckArguments) -> CheckResult {
    let view = &observation.view;
    if !is_reached(view) && diagnosis::route_failure(view).is_none() {
        return CheckResult::unknown("no node was reached in time", arguments);
    }
    let diagnosis = observation.diagnose();
    let findings = &diagnosis.findings;
    let mut parts: Vec<_> = findings.iter().map(message).collect();
    let severity = match diagnosis.verdict {
        Verdict::Unknown { .. } => Some(Severity::Unknown),
        _ => diagnosis.severity(),
    };
    let state = match severity {
        Some(Severity::Unknown) => {
            parts.extend(diagnosis::unmeasured(view, findings));
            let mut result = CheckResult::unknown(&parts.join(", "), arguments);
            result.document.findings = FindingDocument::list(findings);
            return result;
        }
        Some(Severity::Critical) => CheckState::Critical,
        Some(Severity::Warning) => CheckState::Warning,
        Some(Severity::Note) | None => CheckState::Ok,
    };
    let groups = observation.groups.as_ref().and_then(|groups| groups.as_deref().ok());
    let mut worst = WorstFigures::of(view);
    if worst.lag.is_some() {
        worst.lag = worst.lag.max(groups.and_then(|list| list.groups().iter().filter_map(|group| group.lag).max()));
    }
    if matches!(state, CheckState::Ok) {
        parts.insert(0, format!("no problem found: {}", diagnosis::standing(view)));
    } else {
        parts.push(diagnosis::standing(view));
    }
    parts.extend(facts(view, groups));
    parts.extend(diagnosis::unmeasured(view, findings));
    parts.extend(coverage::lines(view, findings));
    // The message must not contain `|`, which starts the performance data.
    let message = parts.join(", ").replace('|', "/");
    CheckResult {
        exit: state.exit(arguments),
        line: format!("{} - {message} | {}", state.name().to_ascii_uppercase(), performance::data(view, &worst)),
        document: CheckDocument::of(view, findings, &worst, CheckDocument::empty(state, arguments)),
        causes: Causes::of(&diagnosis),
    }
}

/// Formats a finding. If writes fail and the console can fix that, it says how.
fn message(finding: &Finding) -> String {
    match finding.evidence.first() {
        _ if finding.kind.is_about_writes() => diagnosis::with_remedy(&finding.to_string(), finding.remedy.as_ref()),
        Some(evidence) if finding.is_note() => format!("{finding} ({evidence})"),
        _ => finding.to_string(),
    }
}

/// Returns what the line says after the findings.
fn facts(view: &ClusterView, groups: Option<&GroupList>) -> Vec<String> {
    let mut facts = Vec::from_iter(groups.map(GroupList::summary));
    if !view.members.learners().is_empty() {
        facts.push(diagnosis::describe_membership(view));
    }

    if allows_lease_reads(view) == Some(true) {
        facts.push(LEASE_READS.to_owned());
    }

    facts
}

/// Returns `None` unless a native node has reported.
fn allows_lease_reads(view: &ClusterView) -> Option<bool> {
    view.nodes.iter().filter(|node| node.native.is_some()).map(|node| node.environment.lease_reads).max()
}

fn count(number: usize) -> Number {
    Number(number as u64)
}

impl CheckDocument {
    /// Fills in an `empty` document.
    fn of(view: &ClusterView, findings: &[Finding], worst: &WorstFigures, empty: Self) -> Self {
        let leader = view.known_leader();
        let critical = findings.iter().filter(|finding| finding.severity == Severity::Critical);
        let warnings =
            findings.iter().filter(|finding| matches!(finding.severity, Severity::Warning | Severity::Unknown));
        Self {
            leader: leader.map(|(leader, _)| leader.to_string()),
            term: leader.and_then(|(_, term)| term).map(|term| Number(term.0)),
            members: Some(count(view.nodes.len())),
            running: Some(count(view.running_count())),
            up: Topology::of(view).count_known_up().map(count),
            tolerates: diagnosis::tolerated_failures(view).map(count),
            verdict: diagnosis::verdict(view).name(),
            safety: view.safety.verdict().name(),
            quorum: view.knows_voters().then(|| count(view.quorum())),
            lag: worst.lag.map(Number),
            seen_us: worst.seen.map(Number::micros),
            certificate_days: worst.certificate_days,
            sync_us: worst.sync.map(Number::micros),
            disk_free_bytes: worst.free_bytes.map(Number),
            clock_offset_us: worst.clock.map(Number::micros),
            lease_reads: allows_lease_reads(view),
            critical: critical.map(message).collect(),
            warnings: warnings.map(message).collect(),
            findings: FindingDocument::list(findings),
            coverage: CoverageDocument::of(view),
            ..empty
        }
    }
}
