//! The results of drills, and their output formats.
//!
//! The types in this file serialize to the JSON document in `docs/reference/formats.md`. It gives
//! all times in microseconds, and counts timestamps from the start of the drill.

pub mod advice;
mod chart;
pub(crate) mod document;
pub mod html;
pub mod junit;
pub mod markdown;
pub(crate) mod measured;
pub(crate) mod probe;
pub mod text;
pub mod verdict;

use std::time::Duration;

use serde::Serialize;

use super::spec::Drill;
use super::verify::evaluate::Value;
use super::verify::ledger::{ClientTotals, LoadCurve};
use super::verify::proof::FaultProof;
use super::verify::watch::{ConditionResult, ConditionStatus};
use crate::diagnosis::report::VERSION;
use crate::drill::PACE;
use crate::model::{NodeView, OutagePhases};
use crate::util::time::{micros, optional_micros};
use measured::{BlindSpot, Measured};
use probe::ProbeReport;
use verdict::DrillVerdict;

/// The results of one or more drills.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct SuiteReport {
    /// The version of the JSON format.
    pub version: u32,
    /// The version of raft-tui.
    #[serde(rename = "program")]
    pub program_version: &'static str,
    /// The name of the suite, or of the drill if it ran alone.
    pub name: String,
    /// The worst verdict of any drill.
    pub verdict: DrillVerdict,
    /// The sum of the severities of the drills that held.
    pub score: u64,
    /// The highest possible `score`: the sum of the severities of all drills that produced a
    /// result.
    pub score_max: u64,
    /// The command line that repeats this run.
    pub command: String,
    pub drills: Vec<DrillReport>,
    /// The names of the drills that were skipped because the suite ended early.
    pub not_run: Vec<String>,
    /// Whether the run was told to end, or still goes on. Otherwise the last drill's result has ended it.
    #[serde(skip)]
    pub is_cut_short: bool,
    /// The names of the drills for which the context has no hook.
    pub left_out: Vec<String>,
}

/// The results of one drill.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct DrillReport {
    pub name: String,
    pub verdict: DrillVerdict,
    /// The reason for the verdict, in one sentence.
    pub reason: String,
    /// Says that a fault may still be active, and how to end it.
    pub warning: Option<String>,
    pub hypothesis: String,
    /// The purpose of the drill, for non-technical readers.
    #[serde(rename = "why")]
    pub purpose: Option<String>,
    /// The person or team responsible for acting on the advice.
    pub owner: Option<String>,
    /// The weight of the drill in the score of a suite.
    pub severity: u64,
    /// The cluster's name.
    pub cluster: String,
    pub context: Option<String>,
    pub engine: String,
    pub members: Vec<MemberInfo>,
    pub operator: Option<String>,
    /// The reason that the operator gave for the run.
    #[serde(rename = "armed_for")]
    pub occasion: Option<String>,
    /// Where the nodes run: `in-process`, `processes` or `attached`.
    pub hosting: &'static str,
    /// The number of nodes in the cluster.
    pub nodes: usize,
    pub seed: u64,
    /// The start time in UTC, according to the console's clock.
    pub at: Option<String>,
    #[serde(rename = "took_us", with = "micros")]
    pub duration: Duration,
    pub probes: Vec<ProbeReport>,
    pub blind_spots: Vec<BlindSpot>,
    pub baseline: Option<Baseline>,
    /// The results of the steady-state conditions before the first step.
    pub steady_before: Vec<ConditionResult>,
    /// The steps that ran, including a step that was aborted.
    pub steps: Vec<StepReport>,
    /// The note and the faults of each step that did not run, because the drill ended before them.
    pub steps_not_run: Vec<String>,
    /// The results of the steady-state conditions after the last step.
    pub steady_after: Vec<ConditionResult>,
    pub clients: ClientTotals,
    /// Whether the client history is linearizable, or `None` if it was not checked.
    pub linearizable: Option<bool>,
    pub forecasts: ForecastScore,
    /// The coverage of the Raft safety checks, or `None` if the drill never started.
    #[serde(rename = "rules")]
    pub safety: Option<SafetyCoverage>,
    pub guess: Option<GuessReport>,
    /// The result of the alert check, if the drill has one.
    pub alert: Option<AlertReport>,
    pub timeline: Vec<TimelineEvent>,
    pub leaders: Vec<LeaderChange>,
    pub load: LoadCurve,
    pub advice: Vec<Advice>,
    pub notes: Vec<String>,
    /// The file name of the drill's recording, which is in the same directory as the report.
    pub recording: Option<String>,
    /// The text of the drill file, without its commands, URLs and comments.
    pub source: String,
    /// Whether any fault may have reached the cluster.
    #[serde(skip)]
    pub has_injected: bool,
}

/// A member at the start of the drill. A node in the console's process has no address or version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct MemberInfo {
    pub name: String,
    pub address: Option<String>,
    pub version: Option<String>,
}

impl MemberInfo {
    pub(crate) fn of(node: &NodeView) -> Self {
        let connection = node.connection.clone().unwrap_or_default();
        let [address, version] =
            [connection.address, connection.version].map(|text| (!text.is_empty()).then_some(text));
        Self { name: node.id.to_string(), address, version }
    }
}

/// The clients' requests per second during a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct RequestRate {
    pub requested: u64,
    pub reached: u64,
}

/// The clients' throughput and latency before the first fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Baseline {
    pub writes_per_second: u64,
    #[serde(rename = "p50_us", with = "optional_micros")]
    pub p50: Option<Duration>,
    #[serde(rename = "p99_us", with = "optional_micros")]
    pub p99: Option<Duration>,
}

/// The results of one step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct StepReport {
    /// A short description of the step.
    pub note: String,
    /// The nodes that the faults targeted.
    pub targets: Vec<String>,
    pub verdict: DrillVerdict,
    /// The reason for the verdict, in one sentence.
    pub reason: String,
    /// The faults, with roles resolved to nodes.
    pub faults: Vec<String>,
    /// The time at which the faults were injected.
    #[serde(rename = "at_us", with = "micros")]
    pub at: Duration,
    /// The duration of the faults.
    #[serde(rename = "lasted_us", with = "micros")]
    pub duration: Duration,
    /// The result of verifying the faults, or `None` if the step was aborted.
    pub proof: Option<FaultProof>,
    /// Whether there is evidence that the faults have ended.
    pub healed: bool,
    /// The results of the conditions that had to hold during the faults.
    pub expect: Vec<ConditionResult>,
    /// The results of the conditions that had to hold after the faults.
    pub after: Vec<ConditionResult>,
    /// What each probe saw from the fault until the end of the step.
    pub probes: Vec<ProbeReport>,
    /// The longest time without an acknowledged write.
    #[serde(rename = "longest_outage_us")]
    pub longest_outage: Measured<Duration>,
    /// Whether writes worked at the end of the step, if that is known.
    pub writes_resumed: Option<bool>,
    pub rate: Option<RequestRate>,
    /// How many reads the targets answered after the faults, if the step looks for stale ones.
    pub target_reads: Option<u64>,
    /// The step's longest outage, as the dashboard, `why outage` and the exports show it.
    pub write_outage: Option<OutagePhases>,
    /// The phases up to the clients' first write, if a new leader was elected.
    pub outage: Option<Outage>,
    /// The number of new terms during the step.
    pub elections: Measured,
    /// The forecast for each fault, unless the drill disables forecasts.
    pub forecasts: Vec<StepForecast>,
    #[serde(rename = "figures")]
    pub metrics: Vec<MetricRange>,
    /// A summary of the cluster's state during the longest write stall, or `None` if writes never
    /// stalled.
    pub worst: Option<String>,
}

/// How much longer than an outage clients normally wait, because of their write and retry intervals.
const CLIENT_RETRY: Duration = Duration::from_millis(200);

/// Returns the real time that an outage took during a drill.
pub(super) fn real_duration(outage: OutagePhases) -> Duration {
    PACE.to_real(outage.duration)
}

impl StepReport {
    /// Returns the longest time without a write: the outage, unless the clients waited much longer.
    fn time_without_write(&self) -> Measured<Duration> {
        match (self.write_outage.map(real_duration), self.longest_outage) {
            (Some(outage), Measured::Exactly(waited)) if waited <= outage + CLIENT_RETRY => Measured::Exactly(outage),
            (_, waited) => waited,
        }
    }

    /// Makes the ranges and forecasts unknown, because a blind spot has distorted them.
    pub(crate) fn forget_measurements(&mut self) {
        for range in &mut self.metrics {
            let metric = std::mem::take(&mut range.metric);
            *range = MetricRange { metric, lowest: None, highest: None, last: None, text: "unknown".to_owned() };
        }
        for forecast in &mut self.forecasts {
            forecast.result = ForecastResult::Undecided;
            "the console did not see all of it".clone_into(&mut forecast.actual);
        }
    }
}

/// The range of a metric during a fault, in microseconds, parts per million, bytes or a count.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct MetricRange {
    /// The metric's name and subject, such as `lag n2`.
    #[serde(rename = "figure")]
    pub metric: String,
    pub lowest: Option<Value>,
    pub highest: Option<Value>,
    pub last: Option<Value>,
    /// The range, formatted for display.
    pub text: String,
}

/// The user's prediction for the first step, and its results.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct GuessReport {
    pub question: String,
    pub answer: String,
    /// The results of those parts of the answer that parse as conditions.
    #[serde(rename = "judged")]
    pub results: Vec<ConditionResult>,
}

/// Whether monitoring detected the first fault.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct AlertReport {
    /// The time within which the alert had to fire.
    #[serde(rename = "within_us", with = "micros")]
    pub within: Duration,
    /// The time until the alert fired, or `None` if it never did.
    #[serde(rename = "after_us", with = "optional_micros")]
    pub after: Option<Duration>,
    /// The first line of the command's output when the alert fired.
    #[serde(rename = "said")]
    pub output: Option<String>,
}

/// A change of leader or term.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct LeaderChange {
    /// The time since the drill began.
    #[serde(rename = "at_us", with = "micros")]
    pub at: Duration,
    /// The leader that a majority follows, if any.
    pub leader: Option<String>,
    /// The highest term that any node reports.
    pub term: Option<u64>,
}

/// The forecast for a fault, compared with its actual effect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct StepForecast {
    pub fault: String,
    /// A description of the predicted effect.
    pub expected: String,
    #[serde(rename = "judged")]
    pub result: ForecastResult,
    /// A description of the actual effect.
    #[serde(rename = "came")]
    pub actual: String,
}

/// Whether a forecast came true.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum ForecastResult {
    Right,
    Wrong,
    Undecided,
}

/// How many forecasts of a drill came true.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub(crate) struct ForecastScore {
    pub right: usize,
    pub wrong: usize,
    pub undecided: usize,
}

impl ForecastScore {
    /// Counts the forecasts of `steps` by result.
    pub(crate) fn from_steps(steps: &[StepReport]) -> Self {
        let forecasts = || steps.iter().flat_map(|step| &step.forecasts);
        let count = |result: ForecastResult| forecasts().filter(|forecast| forecast.result == result).count();
        Self {
            right: count(ForecastResult::Right),
            wrong: count(ForecastResult::Wrong),
            undecided: count(ForecastResult::Undecided),
        }
    }
}

/// How many Raft safety checks ran during a drill, and how many members they covered.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct SafetyCoverage {
    /// The number of safety checks performed during the drill.
    pub checks: u64,
    /// The number of members that the checks covered at the end of the drill.
    pub covered: usize,
    /// The total number of members.
    pub members: usize,
}

/// The phases between a fault and the first write under a new leader, in real time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Outage {
    /// The time from the fault until a node started an election.
    #[serde(rename = "detect_us", with = "micros")]
    pub detect: Duration,
    /// The time from the start of the election until a node won.
    #[serde(rename = "elect_us", with = "micros")]
    pub elect: Duration,
    /// The time from the end of the election until the first acknowledged write.
    #[serde(rename = "first_commit_us", with = "micros")]
    pub first_commit: Duration,
    /// The number of terms needed to elect a leader.
    pub terms: u64,
}

/// An event in the timeline of a drill.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct TimelineEvent {
    /// The time since the drill began.
    #[serde(rename = "at_us", with = "micros")]
    pub elapsed: Duration,
    /// The time in UTC, unless the drill runs in virtual time.
    pub at: Option<String>,
    pub text: String,
}

impl DrillReport {
    /// Creates an empty report for a drill that has not started.
    pub(crate) fn empty(drill: &Drill, seed: u64) -> Self {
        Self {
            name: drill.name.clone(),
            verdict: DrillVerdict::Inconclusive,
            reason: String::new(),
            hypothesis: drill.hypothesis.clone(),
            purpose: drill.purpose.clone(),
            owner: drill.owner.clone(),
            severity: drill.severity,
            warning: None,
            cluster: String::new(),
            context: None,
            engine: String::new(),
            members: Vec::new(),
            operator: None,
            occasion: None,
            probes: Vec::new(),
            blind_spots: Vec::new(),
            hosting: "",
            nodes: 0,
            seed,
            at: None,
            duration: Duration::ZERO,
            baseline: None,
            steady_before: Vec::new(),
            steps: Vec::new(),
            steps_not_run: Vec::new(),
            steady_after: Vec::new(),
            clients: ClientTotals::NONE,
            linearizable: None,
            forecasts: ForecastScore::default(),
            safety: None,
            guess: None,
            alert: None,
            timeline: Vec::new(),
            leaders: Vec::new(),
            load: LoadCurve::default(),
            advice: Vec::new(),
            notes: Vec::new(),
            recording: None,
            source: drill.shared_source.clone(),
            has_injected: false,
        }
    }

    fn longest_outage(&self) -> Measured<Duration> {
        Measured::combine(self.steps.iter().map(StepReport::time_without_write), Duration::max)
    }

    const fn has_clients(&self) -> bool {
        self.baseline.is_some() || self.clients.requests() > 0
    }

    /// Returns the steady-state results worth showing, each paired with its title.
    fn notable_steady_states(
        &self,
        before: &'static str,
        after: &'static str,
    ) -> Vec<(&'static str, &[ConditionResult])> {
        let has_unmet =
            |results: &[ConditionResult]| results.iter().any(|result| result.status != ConditionStatus::Held);
        let mut notable = Vec::new();
        if has_unmet(&self.steady_before) {
            notable.push((before, self.steady_before.as_slice()));
        }
        // After an abort, the user also wants confirmation that the cluster has recovered.
        if has_unmet(&self.steady_after) || (self.verdict == DrillVerdict::Aborted && !self.steady_after.is_empty()) {
            notable.push((after, self.steady_after.as_slice()));
        }
        notable
    }

    /// Returns whether the verdict says anything about the cluster's behavior.
    pub(crate) const fn has_result(&self) -> bool {
        !matches!(self.verdict, DrillVerdict::Inconclusive | DrillVerdict::Refused)
    }
}

impl SuiteReport {
    pub(crate) fn new(name: String, drills: Vec<DrillReport>) -> Self {
        let severities = |held: bool| {
            let counted = drills.iter().filter(|drill| drill.has_result());
            counted.filter(|drill| !held || drill.verdict == DrillVerdict::Held).map(|drill| drill.severity).sum()
        };
        let seed = if let [only] = drills.as_slice() { format!(" --seed {}", only.seed) } else { String::new() };
        Self {
            version: VERSION,
            program_version: env!("CARGO_PKG_VERSION"),
            verdict: drills.iter().map(|drill| drill.verdict).max().unwrap_or(DrillVerdict::Refused),
            score: severities(true),
            score_max: severities(false),
            command: format!("raft-tui drill run {}{seed}", crate::util::text::shell_path(&name)),
            name,
            drills,
            not_run: Vec::new(),
            is_cut_short: false,
            left_out: Vec::new(),
        }
    }

    /// Records the drills that were skipped. If there are any, the verdict is at best `Aborted`.
    pub(crate) fn with_skipped(mut self, not_run: Vec<String>) -> Self {
        if !not_run.is_empty() {
            self.verdict = self.verdict.max(DrillVerdict::Aborted);
        }
        Self { not_run, ..self }
    }
}

/// A recommendation, with the measurement that supports it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[allow(clippy::struct_field_names, reason = "the names are part of the JSON report")]
pub(crate) struct Advice {
    /// The name of the rule that produced the advice.
    pub rule: &'static str,
    pub evidence: String,
    pub advice: String,
}
