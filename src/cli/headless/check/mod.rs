//! `raft-tui check` reports cluster health in the format of a monitoring plugin, as JSON, or
//! as Prometheus metrics.
//!
//! The output is always exactly one line or one document. It lists all findings, and the most
//! severe finding determines the exit code in every format. An election that finishes promptly is
//! not reported. See "Check" in `docs/reference/formats.md`.

mod prometheus;

use std::io::Write;
use std::time::Duration;

use clap::{Args, ValueEnum};
use serde::Serialize;
use tokio::time::Instant;

use self::prometheus::Causes;
use super::observe::{self, Groups};
use super::{Endpoints, time};
use crate::check::live::RuleView;
use crate::check::revisions::NOT_COMPARED;
use crate::cli::Exit;
use crate::cli::lines::LineFormat;
use crate::insight::group_list::GroupList;
use crate::insight::report::{Number, VERSION};
use crate::insight::{self, MaintenanceLimits, MaintenanceMetrics, Presence, Reason, Verdict};
use crate::model::narrate::{describe_leader, safe};
use crate::model::{ClusterView, ConnectFailure, NodeView, RunState, SafetyVerdict, Topic, values};
use crate::session::Session;
use crate::session::handle::is_reached;
use crate::util::units::{age, counted, or_dash};

/// The examples at the end of `--help`.
pub(crate) const EXAMPLE: &str = "Examples:
  raft-tui check --expect 3 --lag-critical 100 --seen-critical 2s
  raft-tui check --expect 3 -o json | jq -r .state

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

/// `check` gives an ongoing election at least this long to finish before reporting a problem.
const MIN_ELECTION_WAIT: Duration = Duration::from_secs(1);

/// How often to check whether an election has finished.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Clone, Debug, Default, Args)]
pub struct CheckArguments {
    /// Expected number of nodes
    #[arg(long, value_name = "NODES", value_parser = clap::value_parser!(u64).range(1..))]
    pub expect: u64,

    /// WARNING threshold for replication lag, in entries
    #[arg(long, value_name = "ENTRIES")]
    pub lag_warning: Option<u64>,

    /// CRITICAL threshold for replication lag, in entries
    #[arg(long, value_name = "ENTRIES")]
    pub lag_critical: Option<u64>,

    /// WARNING threshold for how long a node is unreachable from the leader or this command
    #[arg(long, value_name = "TIME", value_parser = time)]
    pub seen_warning: Option<Duration>,

    /// CRITICAL threshold for how long a node is unreachable from the leader or this command
    #[arg(long, value_name = "TIME", value_parser = time)]
    pub seen_critical: Option<Duration>,

    /// Warn if a certificate expires within this many days [default: a quarter of its lifetime, at most 30]
    #[arg(long, value_name = "DAYS")]
    pub certificate_warning: Option<u16>,

    /// Warn if p99 disk sync latency exceeds this [default: 500ms]
    #[arg(long, value_name = "TIME", value_parser = time)]
    pub sync_warning: Option<Duration>,

    /// Warn if free disk space is below this, in MiB or with a unit [default: 1GiB]
    #[arg(long, value_name = "MIB", value_parser = free_space)]
    pub disk_warning: Option<u64>,

    /// Warn if a node's clock offset exceeds this [default: 500ms]
    #[arg(long, value_name = "TIME", value_parser = time)]
    pub clock_warning: Option<Duration>,

    /// Use raft-tui's usual exit codes: 3 for WARNING, 4 for CRITICAL, 5 for UNKNOWN
    #[arg(long)]
    pub sysexits: bool,

    #[command(flatten)]
    pub endpoints: Endpoints,

    /// Output format
    #[arg(long, short = 'o', value_enum, value_name = "FORM", default_value_t)]
    pub output: CheckOutput,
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

/// Parses a size into bytes. A number without a unit is in MiB.
fn free_space(text: &str) -> Result<u64, values::ValueError> {
    text.parse::<u32>().map(|mib| u64::from(mib) << 20).or_else(|_| values::size(text))
}

impl CheckArguments {
    fn limits(&self) -> MaintenanceLimits {
        let defaults = MaintenanceLimits::default();
        let us = |time: Duration| u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
        MaintenanceLimits {
            certificate_days: self.certificate_warning.map(i64::from),
            sync_us: self.sync_warning.map_or(defaults.sync_us, us),
            free_bytes: self.disk_warning.unwrap_or(defaults.free_bytes),
            clock_us: self.clock_warning.map_or(defaults.clock_us, us),
        }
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
    /// Whether all reported problems may be temporary effects of an ongoing election.
    may_be_transient: bool,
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
}

/// Checks the cluster and prints the result.
pub async fn run(
    session: Session,
    mut groups: Groups,
    arguments: &CheckArguments,
    out: &mut dyn Write,
) -> anyhow::Result<Exit> {
    let mut first_verdict = None;
    let verdict = loop {
        let (view, list) = observe::diagnosis(&session, &mut groups, arguments.endpoints.timeout_or_default()).await;
        let verdict = match list.transpose() {
            Ok(groups) => evaluate_with_groups(&view, groups.as_deref(), arguments),
            Err(message) => CheckResult::unknown(&format!("cannot read the groups: {message}"), arguments),
        };
        let longest = view.nodes.iter().filter_map(|node| node.vitals.election_timeout_us).max().unwrap_or(0);
        let began = *first_verdict.get_or_insert_with(Instant::now);
        if !verdict.may_be_transient || began.elapsed() >= MIN_ELECTION_WAIT.max(Duration::from_micros(longest) * 2) {
            break verdict;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    };
    verdict.write(arguments.output, out)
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
        let line = format!("UNKNOWN - {message}");
        let document = CheckDocument { reason: Some(message), ..CheckDocument::empty(CheckState::Unknown, arguments) };
        Self { exit, line, document, may_be_transient: false, causes: Causes::default() }
    }

    /// Prints the result in the given format, and returns the exit code.
    pub(crate) fn write(&self, form: CheckOutput, out: &mut dyn Write) -> anyhow::Result<Exit> {
        match form {
            CheckOutput::Prometheus => prometheus::write(self, out)?,
            CheckOutput::Table => writeln!(out, "{}", LineFormat::text_for_locale().transliterate(&self.line))?,
            CheckOutput::Json => writeln!(out, "{}", serde_json::to_string_pretty(&self.document)?)?,
            CheckOutput::Jsonl => writeln!(out, "{}", serde_json::to_string(&self.document)?)?,
        }
        Ok(self.exit)
    }
}

impl CheckDocument {
    fn empty(state: CheckState, arguments: &CheckArguments) -> Self {
        let us = |time: Duration| Number(u64::try_from(time.as_micros()).unwrap_or(u64::MAX));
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
            lag_critical: arguments.lag_critical.map(Number),
            seen_us: None,
            seen_critical_us: arguments.seen_critical.map(us),
            certificate_days: None,
            sync_us: None,
            disk_free_bytes: None,
            clock_offset_us: None,
            lease_reads: None,
        }
    }
}

/// Returns the number of nodes that are up. Returns `None` if that number or the list of voters is
/// unknown.
fn up_count(view: &ClusterView) -> Option<usize> {
    insight::count_up(view).filter(|_| !view.is_polled() || view.knows_voters())
}

/// Returns the time since the leader or this console last heard from `node`, whichever is longer.
/// Returns `None` if neither is known.
fn silent_us(view: &ClusterView, node: &NodeView) -> Option<u64> {
    let by_leader = view.leader().and_then(|leader| leader.follower(node.id));
    let by_leader = by_leader.and_then(|peer| peer.silent_us);
    let from_here = node.connection.as_ref().and_then(|reach| reach.age_us);
    by_leader.max(from_here)
}

fn follows(node: &NodeView, leader: &NodeView) -> bool {
    node.leader == Some(leader.id) && node.term.zip(leader.term).is_none_or(|(one, other)| one == other)
}

/// Returns whether writes are stalled only because the cluster has no leader.
fn awaits_leader(view: &ClusterView) -> bool {
    let reason = insight::explain(view).map(|message| message.reason);
    matches!(reason, Some(Reason::Electing { .. } | Reason::NoLeader { .. } | Reason::LeaderNotReporting { .. }))
}

/// The problems and metrics found in a cluster view.
#[derive(Default)]
struct Findings {
    /// The messages that make the result CRITICAL.
    critical: Vec<String>,
    /// The messages that make the result at least WARNING.
    warnings: Vec<String>,
    /// The highest lag of a running node in entries, or `None` if any node's lag is unknown.
    lag: Option<u64>,
    /// The number of critical messages and warnings that may be temporary, because an ongoing
    /// election could cause them.
    transient_count: usize,
    /// The time since the longest-silent node was last heard from.
    seen_us: Option<u64>,
    worst: WorstMetrics,
    /// The parts of the check that added messages.
    kinds: Vec<&'static str>,
    /// The number of messages that `kinds` accounts for.
    attributed: usize,
}

/// The worst known value of each metric across all nodes.
#[derive(Default)]
struct WorstMetrics {
    certificate_days: Option<i64>,
    sync_us: Option<u64>,
    free_bytes: Option<u64>,
    clock_us: Option<u64>,
    /// The size and quota of the largest database among the members, in bytes.
    database: Option<(u64, Option<u64>)>,
}

impl WorstMetrics {
    fn of(all: &[MaintenanceMetrics]) -> Self {
        Self {
            certificate_days: all.iter().filter_map(|one| one.certificate_days).min(),
            sync_us: all.iter().filter_map(|one| one.sync_us).max(),
            free_bytes: all.iter().filter_map(|one| one.disk).map(|disk| disk.free_bytes).min(),
            database: all.iter().filter_map(|one| one.database).map(|it| (it.bytes, it.quota_bytes)).max(),
            clock_us: all.iter().filter_map(|one| one.clock_us).map(i64::unsigned_abs).max(),
        }
    }

    /// Formats the metrics as Nagios plugin performance data. In that format, a threshold that ends
    /// in `:` is a minimum.
    fn perf_data(&self, limits: &MaintenanceLimits) -> Vec<String> {
        let seconds = |us: u64| us as f64 / 1e6;
        let least = limits.certificate_days.map(|days| format!("{days}:")).unwrap_or_default();
        let certificate = self.certificate_days.map(|days| format!("certificate_days={days};{least}"));
        let sync = self.sync_us.map(|us| format!("sync={:.4}s;{}", seconds(us), seconds(limits.sync_us)));
        let disk = self.free_bytes.map(|free| format!("disk_free={free}B;{}:", limits.free_bytes));
        let clock = self.clock_us.map(|us| format!("clock={:.3}s;{}", seconds(us), seconds(limits.clock_us)));
        let database = self.database.map(|(bytes, quota)| {
            format!("database={bytes}B;;;0;{}", quota.map(|quota| quota.to_string()).unwrap_or_default())
        });
        [certificate, sync, disk, clock, database].into_iter().flatten().collect()
    }
}

impl Findings {
    fn of(view: &ClusterView, arguments: &CheckArguments) -> Self {
        let mut found = Self { lag: Some(0), ..Self::default() };
        match insight::verdict(view) {
            Verdict::Stalled { .. } => found.critical.push(insight::describe_writes(view)),
            Verdict::Slow { .. } => found.warnings.push(insight::describe_writes(view)),
            Verdict::Unknown { .. } | Verdict::Idle | Verdict::Ok { .. } => {}
        }
        found.attribute("writes");
        if let violated @ SafetyVerdict::Violated { evidence, .. } = &view.safety.verdict()
            && !found.critical.iter().any(|finding| finding.contains(evidence))
        {
            found.critical.push(format!("safety {}", safe(&violated.to_string())));
        }
        found.attribute("safety");
        found.critical.extend(insight::second_clusters(view));
        found.transient_count += usize::from(awaits_leader(view) && !view.is_polled());
        if view.is_polled() && !view.knows_voters() {
            found.warnings.push("the membership is unknown".to_owned());
        } else if view.nodes.len() as u64 != arguments.expect {
            let finding = format!("{}, {} expected", counted(view.nodes.len(), "member", "members"), arguments.expect);
            if (view.nodes.len() as u64) < arguments.expect && insight::endpoints_disagree(view) {
                found.critical.push(format!("{finding}, and the cluster may have split"));
            } else {
                found.warnings.push(finding);
            }
        }
        found.attribute("membership");
        let message = insight::explain(view).filter(|_| view.is_polled());
        let is_in_verdict =
            |id: &_| message.iter().flat_map(|message| message.reason.problems()).any(|(node, _)| node == id);
        let concerns = insight::node_warnings(view);
        for node in &view.nodes {
            found.add_node(view, node, arguments, concerns.iter().any(|(concerned, _)| *concerned == node.id));
        }
        found.warnings.extend(concerns.into_iter().filter(|(node, _)| !is_in_verdict(node)).map(|(_, text)| text));
        found.attribute("node");
        found.warnings.extend(insight::cluster_warnings(view));
        for stale in view.self_declared_leaders().iter().skip(1) {
            found.transient_count += usize::from(stale.vitals.polling.is_some());
            found.warnings.push(format!("{} is a stale leader of term {}", stale.id, or_dash(stale.term)));
        }
        found.attribute("cluster");
        let node_metrics = insight::maintenance_metrics(view);
        let limits = arguments.limits();
        found.warnings.extend(node_metrics.iter().flat_map(|one| one.warnings(&limits)));
        found.attribute("maintenance");
        found.worst = WorstMetrics::of(&node_metrics);
        found.warnings.extend(Some(insight::broken_links(view)).filter(|broken| !broken.is_empty()));
        found.attribute("link");
        found.warnings.extend(insight::other_alarms(view));
        found.attribute("alarm");
        found.warnings.retain(|warning| !found.critical.iter().any(|critical| critical.contains(warning)));
        found
    }

    /// Attributes the messages that were added since the last call to `kind`.
    fn attribute(&mut self, kind: &'static str) {
        let count = self.critical.len() + self.warnings.len();
        if count > std::mem::replace(&mut self.attributed, count) {
            self.kinds.push(kind);
        }
    }

    fn add_node(&mut self, view: &ClusterView, node: &NodeView, arguments: &CheckArguments, is_explained: bool) {
        let limits = [arguments.seen_warning, arguments.seen_critical];
        if let Some(silent) = silent_us(view, node).filter(|_| node.is_running() || limits != [None; 2]) {
            self.seen_us = self.seen_us.max(Some(silent));
            self.check_thresholds(
                Duration::from_micros(silent),
                limits,
                format!("{} was last seen {} ago", node.id, age(silent)),
            );
        }
        if insight::is_up_by_peers(view, node) {
            self.lag = None;
            return;
        }
        let is_reported = matches!(node.failure(), Some(ConnectFailure::Reported(_)));
        if is_explained && (is_reported || node.indirect().is_out_of_reach) {
            return;
        }
        if !node.is_running() {
            let detail = match (&node.run_state, node.connection.as_ref().and_then(|reach| reach.failure)) {
                (RunState::Halted { reason: message }, _) => format!(" ({})", safe(message)),
                (_, Some(failure)) => format!(" ({})", failure.name()),
                _ => String::new(),
            };
            self.warnings.push(format!("{} is {}{detail}", node.id, node.run_state.name()));
            return;
        }
        let lag = view.lag(node);
        self.lag = self.lag.zip(lag).map(|(longest, lag)| longest.max(lag));
        match (lag, arguments.lag_critical.or(arguments.lag_warning)) {
            (Some(lag), _) => self.check_thresholds(
                lag,
                [arguments.lag_warning, arguments.lag_critical],
                format!("{} lags {lag} entries", node.id),
            ),
            (None, Some(_)) if view.leader().is_some() => {
                self.warnings.push(format!("the lag of {} is unknown", node.id));
            }
            _ => {}
        }
        if !is_explained {
            self.check_follows_leader(view, node);
        }
        if node.is_quarantined() {
            self.warnings.push(format!("{} is in quarantine", node.id));
        }
    }

    /// Adds the problems found in all of the cluster's Raft groups. If several groups share a
    /// problem, they get one combined warning. It replaces the separate warning about the session's
    /// own group.
    fn with_groups(mut self, groups: Option<&GroupList>, arguments: &CheckArguments) -> Self {
        let Some(groups) = groups else { return self };
        let before = (self.critical.len(), self.warnings.clone());
        self.critical.extend(groups.stalled());
        if let Some((lag, group)) = groups.groups().iter().filter_map(|group| Some((group.lag?, &group.name))).max()
            && Some(lag) > self.lag
        {
            self.lag = self.lag.and(Some(lag));
            self.check_thresholds(
                lag,
                [arguments.lag_warning, arguments.lag_critical],
                format!("a replica of {} lags {lag} entries", safe(group)),
            );
        }
        for (cause, affected) in groups.causes() {
            self.warnings.retain(|warning| !warning.starts_with(cause) && !cause.starts_with(warning));
            self.warnings.push(format!("{cause} in {affected}"));
        }
        if self.critical.len() != before.0 || self.warnings != before.1 {
            self.kinds.push("group");
        }
        self
    }

    /// Records `finding` as critical if `value` exceeds `critical`, or as a warning if it exceeds
    /// only `warning`.
    fn check_thresholds<T: Copy + Ord>(&mut self, value: T, [warning, critical]: [Option<T>; 2], finding: String) {
        if critical.is_some_and(|limit| value > limit) {
            self.critical.push(finding);
        } else if warning.is_some_and(|limit| value > limit) {
            self.warnings.push(finding);
        }
    }

    /// Warns if `node` is running but is not following the current leader. Such a node adds no
    /// fault tolerance.
    fn check_follows_leader(&mut self, view: &ClusterView, node: &NodeView) {
        let Some(leader) = view.leader().filter(|leader| leader.id != node.id) else { return };
        if let Presence::Silent { for_us } = insight::presence(view, node) {
            self.warnings.push(format!("{} has had no response from {} for {}", leader.id, node.id, age(for_us)));
        } else if !node.is_stale()
            && !node.is_leader()
            && node.vitals.since_leader_us.is_some()
            && !follows(node, leader)
        {
            let follows = node.leader.filter(|_| node.term == leader.term);
            let follows = follows.map_or_else(|| "no leader".to_owned(), |leader| leader.to_string());
            self.warnings.push(format!("{} follows {follows}", node.id));
            self.transient_count += usize::from(!view.is_polled() || node.leader.is_some());
        }
    }

    /// Formats the performance data, which follows the `|` in a monitoring plugin's output.
    fn perf_data(&self, view: &ClusterView, arguments: &CheckArguments) -> String {
        let bounds = [arguments.lag_warning, arguments.lag_critical]
            .map(|limit| limit.map(|limit| limit.to_string()).unwrap_or_default())
            .join(";");
        // Monitoring plugins print `U` for an unknown value.
        let unknown = || "U".to_owned();
        let up = up_count(view);
        let mut perf_data = vec![
            format!("lag={};{bounds}", self.lag.map_or_else(unknown, |lag| lag.to_string())),
            format!("nodes={};;;0;{}", up.map_or_else(unknown, |up| up.to_string()), arguments.expect),
        ];
        if let Some(seen) = self.seen_us {
            let bounds = [arguments.seen_warning, arguments.seen_critical]
                .map(|limit| limit.map(|limit| limit.as_secs_f64().to_string()).unwrap_or_default())
                .join(";");
            perf_data.push(format!("seen={:.3}s;{bounds}", seen as f64 / 1e6));
        }
        perf_data.extend(view.leader().and_then(|leader| leader.term).map(|term| format!("term={term}")));
        perf_data.extend(self.worst.perf_data(&arguments.limits()));
        perf_data.join(" ")
    }
}

/// Evaluates the health of a cluster view.
#[must_use]
pub fn evaluate(view: &ClusterView, arguments: &CheckArguments) -> CheckResult {
    evaluate_with_groups(view, None, arguments)
}

fn evaluate_with_groups(view: &ClusterView, groups: Option<&GroupList>, arguments: &CheckArguments) -> CheckResult {
    if let Some((node, cause)) = insight::route_failure(view)
        && Findings::of(view, arguments).critical.is_empty()
    {
        return CheckResult::unknown(&format!("the route to {node} is down: {cause}"), arguments);
    }
    if !is_reached(view) {
        return CheckResult::unknown("no node was reached in time", arguments);
    }
    if let Verdict::Unknown { .. } = insight::verdict(view) {
        let reason: Vec<_> =
            std::iter::once(insight::describe_writes(view)).chain(insight::missing_sources(view)).collect();
        return CheckResult::unknown(&reason.join(", "), arguments);
    }
    let found = Findings::of(view, arguments).with_groups(groups, arguments);
    let state = match (found.critical.is_empty(), found.warnings.is_empty()) {
        (false, _) => CheckState::Critical,
        (true, false) => CheckState::Warning,
        (true, true) => CheckState::Ok,
    };
    let exit = state.exit(arguments);
    let may_be_transient =
        found.transient_count > 0 && found.transient_count == found.critical.len() + found.warnings.len();
    let leader = view.known_leader();
    let leads = leader.map(|_| describe_leader(view));
    let learners = (!view.members.learners().is_empty()).then(|| insight::describe_membership(view));
    let facts =
        [format!("{}/{} nodes", or_dash(up_count(view)), arguments.expect), format!("lag {}", or_dash(found.lag))];
    let safety = view.safety.verdict();
    let safe = (!matches!(safety, SafetyVerdict::Violated { .. }))
        .then(|| format!("safety {}{}", safety.name(), insight::safety_scope(view)));
    let mut reporting = view.nodes.iter().filter(|node| node.native.is_some()).peekable();
    let lease_reads = reporting.peek().is_some().then(|| reporting.any(|node| node.environment.lease_reads));
    let leases = lease_reads.filter(|on| *on).map(|_| LEASE_READS.to_owned());
    let missing = insight::missing_sources(view);
    let findings = found.critical.iter().chain(&found.warnings).cloned();
    let is_uncompared =
        |line: &RuleView| matches!(&line.verdict, SafetyVerdict::Unknown { reason } if reason == NOT_COMPARED);
    let uncompared = view.safety.rules.iter().any(is_uncompared).then(|| NOT_COMPARED.to_owned());
    let notes = [groups.map(GroupList::summary), learners, safe, uncompared, leases].into_iter().flatten();
    let summary: Vec<_> = findings.chain(leads).chain(facts).chain(notes).chain(missing).collect();
    // The message must not contain `|`, which starts the performance data.
    let summary = summary.join(", ").replace('|', "/");
    let line = format!("{} - {summary} | {}", state.name().to_ascii_uppercase(), found.perf_data(view, arguments));
    let count = |number: usize| Some(Number(number as u64));
    let document = CheckDocument {
        leader: leader.map(|(leader, _)| leader.to_string()),
        term: leader.and_then(|(_, term)| term).map(|term| Number(term.0)),
        members: count(view.nodes.len()),
        running: count(view.running_count()),
        up: up_count(view).map(|up| Number(up as u64)),
        tolerates: insight::tolerated_failures(view).and_then(count),
        verdict: insight::verdict(view).name(),
        safety: view.safety.verdict().name(),
        quorum: count(view.quorum()).filter(|_| view.knows_voters()),
        lag: found.lag.map(Number),
        seen_us: found.seen_us.map(Number),
        certificate_days: found.worst.certificate_days,
        sync_us: found.worst.sync_us.map(Number),
        disk_free_bytes: found.worst.free_bytes.map(Number),
        clock_offset_us: found.worst.clock_us.map(Number),
        lease_reads,
        critical: found.critical,
        warnings: found.warnings,
        ..CheckDocument::empty(state, arguments)
    };
    let reason = insight::diagnose_topic(view, Topic::Writes).reason;
    let nodes = reason.problems().iter().map(|(node, problem)| (node.to_string(), problem.name())).collect();
    let causes = Causes { kinds: found.kinds, reason: Some(reason.name()), nodes };
    CheckResult { exit, line, document, may_be_transient, causes }
}
