//! The syntax of drill conditions, such as `leaders == 1 within 2s`.
//!
//! A condition compares a metric with an operand, and may have a time qualifier. `METRICS` lists
//! the available metrics, which are computed from node reports and from the drill's clients.

use std::fmt;
use std::time::Duration;

use super::names::MemberName;
use super::probe::ProbeName;
use crate::drill::verify::evaluate::Value;
use crate::model::ClusterView;
use crate::model::values::{self, did_you_mean};
use crate::raft::NodeId;
use crate::util::text::sanitize_str;
use crate::util::units::exact_duration;

/// The unit of a metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MetricUnit {
    Count,
    /// A number of nodes, from zero to the cluster size.
    Nodes,
    /// A percentage, stored in parts per million.
    Percent,
    /// A duration in microseconds.
    Time,
    Bytes,
    /// One of a fixed set of keywords.
    Word(&'static [&'static str]),
    /// A node id.
    Node,
}

/// A metric that conditions can refer to. `METRICS` describes each variant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Metric {
    Leaders,
    Claimants,
    Leader,
    Term,
    Elections,
    Commit,
    Up,
    InSync,
    Lag,
    Role,
    Presence,
    Why,
    Writes,
    WritesOk,
    ReadsOk,
    P50,
    P99,
    Outage,
    FailedWrites,
    TargetWrites,
    StaleReads,
    DiskFree,
    Uncommitted,
    Pruned,
    Probe,
}

/// The name, unit and description of a metric.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MetricInfo {
    pub name: &'static str,
    pub metric: Metric,
    pub unit: MetricUnit,
    /// Whether the metric's name is followed by a node or a probe, as in `lag n2`.
    pub has_subject: bool,
    /// The description of the metric in `docs/reference/drill-files.md`.
    #[cfg_attr(not(test), expect(dead_code, reason = "a test compares it with the manual"))]
    pub description: &'static str,
}

const ROLES: &[&str] = &["leader", "follower", "candidate", "pre-candidate", "learner"];
const PRESENCES: &[&str] = &["up", "silent", "unheard", "starting", "paused", "down", "halted"];

/// The names of the reasons why a node can be blocked. A cut link is `cut-from-it` or `cut-to-it`,
/// depending on its direction.
const BLOCK_REASONS: &[&str] = &[
    "nothing",
    "down",
    "paused",
    "halted",
    "starting",
    "unheard",
    "cut-from-it",
    "cut-to-it",
    "broken",
    "silent",
    "quarantined",
    "disk",
    "snapshot",
    "link",
    "probing",
    "window",
    "behind",
    "applying",
];

const fn row(name: &'static str, metric: Metric, unit: MetricUnit, description: &'static str) -> MetricInfo {
    MetricInfo { name, metric, unit, has_subject: false, description }
}

const fn row_with_subject(
    name: &'static str,
    metric: Metric,
    unit: MetricUnit,
    description: &'static str,
) -> MetricInfo {
    MetricInfo { name, metric, unit, has_subject: true, description }
}

/// All metrics, in the same order as in the documentation.
pub(crate) const METRICS: &[MetricInfo] = &[
    row("leaders", Metric::Leaders, MetricUnit::Nodes, "leaders that a majority follows: 0 or 1"),
    row("claimants", Metric::Claimants, MetricUnit::Nodes, "nodes in the leader role, including stale leaders"),
    row("leader", Metric::Leader, MetricUnit::Node, "the leader that a majority follows"),
    row("term", Metric::Term, MetricUnit::Count, "the highest term"),
    row("elections", Metric::Elections, MetricUnit::Count, "new terms since the step began"),
    row("commit", Metric::Commit, MetricUnit::Count, "the highest commit index"),
    row("up", Metric::Up, MetricUnit::Nodes, "nodes that are up"),
    row("in_sync", Metric::InSync, MetricUnit::Nodes, "nodes within 100 entries of the commit index"),
    row_with_subject("lag", Metric::Lag, MetricUnit::Count, "committed entries that a node has not applied"),
    row_with_subject("role", Metric::Role, MetricUnit::Word(ROLES), "a node's role"),
    row_with_subject("presence", Metric::Presence, MetricUnit::Word(PRESENCES), "a node's state, as shown by `status`"),
    row_with_subject(
        "why",
        Metric::Why,
        MetricUnit::Word(BLOCK_REASONS),
        "the reason a node is blocked, as shown by `why NODE`",
    ),
    row("writes", Metric::Writes, MetricUnit::Count, "writes acknowledged in the last second"),
    row("writes_ok", Metric::WritesOk, MetricUnit::Percent, "write success rate in the last second"),
    row("reads_ok", Metric::ReadsOk, MetricUnit::Percent, "read success rate in the last second"),
    row("p50", Metric::P50, MetricUnit::Time, "median latency in the last second"),
    row("p99", Metric::P99, MetricUnit::Time, "99th percentile latency in the last second"),
    row("outage", Metric::Outage, MetricUnit::Time, "longest time without an acknowledged write since the step began"),
    row("failed_writes", Metric::FailedWrites, MetricUnit::Count, "failed or unknown writes since the step began"),
    row(
        "target_writes",
        Metric::TargetWrites,
        MetricUnit::Count,
        "writes that the target nodes acknowledged on their own while the fault was active",
    ),
    row(
        "stale_reads",
        Metric::StaleReads,
        MetricUnit::Count,
        "reads that missed a previously acknowledged write, since the drill began",
    ),
    row("disk_free", Metric::DiskFree, MetricUnit::Bytes, "free space on the fullest disk of any node"),
    row_with_subject(
        "uncommitted",
        Metric::Uncommitted,
        MetricUnit::Count,
        "entries in a node's log that are not committed",
    ),
    row_with_subject(
        "pruned",
        Metric::Pruned,
        MetricUnit::Count,
        "entries that a node lacks and that are only in the leader's snapshot",
    ),
    row_with_subject(
        "probe",
        Metric::Probe,
        MetricUnit::Word(&["ok", "failed"]),
        "the last result of a probe of your application",
    ),
];

/// The node or probe that a metric refers to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Subject {
    Node(NodeId),
    /// A member of another engine, by the name that `status` shows.
    Member(MemberName),
    /// The first node that the step's fault targets.
    Target,
    /// The current leader.
    Leader,
    Probe(ProbeName),
}

impl Subject {
    /// Whether it names a node that the cluster does not have.
    pub(crate) fn is_unknown_in(&self, view: &ClusterView) -> bool {
        match self {
            Self::Node(node) => view.node(*node).is_none(),
            Self::Member(name) => view.member_named(name.as_str()).is_none(),
            Self::Target | Self::Leader | Self::Probe(_) => false,
        }
    }
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Node(node) => write!(f, "{node}"),
            Self::Member(name) => write!(f, "{name}"),
            Self::Probe(name) => write!(f, "{name}"),
            Self::Target => write!(f, "target"),
            Self::Leader => write!(f, "leader"),
        }
    }
}

/// A comparison operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Comparison {
    Equal,
    NotEqual,
    Less,
    AtMost,
    Greater,
    AtLeast,
}

const COMPARISONS: [(&str, Comparison); 6] = [
    ("==", Comparison::Equal),
    ("!=", Comparison::NotEqual),
    ("<=", Comparison::AtMost),
    (">=", Comparison::AtLeast),
    ("<", Comparison::Less),
    (">", Comparison::Greater),
];

/// The right-hand side of a comparison.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operand {
    /// A number in the unit of the metric.
    Number(u64),
    /// The number of members.
    All,
    /// The number of voters that make a majority.
    Majority,
    /// The term at the start of the step, plus an offset.
    TermBefore(u64),
    Word(&'static str),
    Node(Subject),
}

/// When a condition must be true.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimeQualifier {
    /// The condition must be true at the end of the observation period.
    AtEnd,
    /// The condition must become true within this time.
    Within(Duration),
    /// The condition must stay true for this long.
    For(Duration),
    /// The condition must be true throughout the observation period.
    Always,
}

/// A comparison of a metric with an operand, plus a time qualifier.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DrillCondition {
    pub metric: Metric,
    /// The node or probe to measure, if the metric takes one.
    pub subject: Option<Subject>,
    pub comparison: Comparison,
    pub operand: Operand,
    pub timing: TimeQualifier,
}

/// A condition is malformed or can never be true.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ConditionError(pub String);

fn invalid(text: &str, reason: &str) -> ConditionError {
    ConditionError(format!("`{}` {reason}", sanitize_str(text)))
}

fn metric_info(metric: Metric) -> &'static MetricInfo {
    // Every metric is listed in `METRICS`, so the fallback is never used.
    METRICS.iter().find(|row| row.metric == metric).unwrap_or(&METRICS[0])
}

impl Metric {
    pub(crate) fn name(self) -> &'static str {
        metric_info(self).name
    }

    pub(crate) fn unit(self) -> MetricUnit {
        metric_info(self).unit
    }

    /// Returns whether the metric is measured by the drill's clients.
    pub(crate) const fn is_client_metric(self) -> bool {
        matches!(
            self,
            Self::Writes
                | Self::WritesOk
                | Self::ReadsOk
                | Self::P50
                | Self::P99
                | Self::Outage
                | Self::FailedWrites
                | Self::TargetWrites
                | Self::StaleReads
        )
    }
}

impl Comparison {
    pub(crate) fn holds(self, order: std::cmp::Ordering) -> bool {
        match self {
            Self::Equal => order.is_eq(),
            Self::NotEqual => order.is_ne(),
            Self::Less => order.is_lt(),
            Self::AtMost => order.is_le(),
            Self::Greater => order.is_gt(),
            Self::AtLeast => order.is_ge(),
        }
    }

    pub(crate) fn text(self) -> &'static str {
        COMPARISONS.iter().find(|(_, comparison)| *comparison == self).map_or("==", |(text, _)| text)
    }
}

fn parse_subject(word: &str) -> Result<Subject, ConditionError> {
    match word.to_ascii_lowercase().as_str() {
        "target" => Ok(Subject::Target),
        "leader" => Ok(Subject::Leader),
        lower if let Ok(node) = values::node(lower) => Ok(Subject::Node(node)),
        // A word that is nearly a keyword is far more likely a mistake than a member's name.
        lower if let Some(keyword) = did_you_mean(lower, &["target", "leader"]) => {
            Err(invalid(word, &format!("is not a node: did you mean {keyword}?")))
        }
        _ => MemberName::new(word).map(Subject::Member).ok_or_else(|| {
            invalid(word, "is not a node: write its name, or target for the node that the fault affects")
        }),
    }
}

fn parse_operand(text: &str, row: &MetricInfo) -> Result<Operand, ConditionError> {
    let number = |text: &str| {
        let digits = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
        digits.then(|| text.parse().ok()).flatten()
    };
    match row.unit {
        MetricUnit::Nodes if text == "all" => Ok(Operand::All),
        MetricUnit::Nodes if text == "majority" => Ok(Operand::Majority),
        MetricUnit::Count if row.metric == Metric::Term && text.starts_with("term0") => {
            let rest: String = text.trim_start_matches("term0").split_whitespace().collect();
            let offset = if rest.is_empty() { Some(0) } else { rest.strip_prefix('+').and_then(number) };
            offset.map(Operand::TermBefore).ok_or_else(|| invalid(text, "is not a term: write term0 or term0 + 1"))
        }
        MetricUnit::Count | MetricUnit::Nodes => {
            let or = if matches!(row.unit, MetricUnit::Nodes) { ", all or majority" } else { "" };
            let expected = format!("is not a number: write {} == 1{or}", row.name);
            number(text).map(Operand::Number).ok_or_else(|| invalid(text, &expected))
        }
        MetricUnit::Percent => values::percent(text)
            .map(|per_million| Operand::Number(per_million.into()))
            .map_err(|error| ConditionError(error.to_string())),
        MetricUnit::Time => {
            values::duration(text).map(Operand::Number).map_err(|error| ConditionError(error.to_string()))
        }
        MetricUnit::Bytes => values::size(text).map(Operand::Number).map_err(|error| ConditionError(error.to_string())),
        MetricUnit::Word(known) => {
            known.iter().find(|word| **word == text).map(|word| Operand::Word(word)).ok_or_else(|| {
                invalid(text, &format!("is not a valid value for {}: write one of {}", row.name, known.join(", ")))
            })
        }
        MetricUnit::Node => parse_subject(text).map(Operand::Node),
    }
}

/// Lowercases a condition and collapses its whitespace. The names of probes and members keep their case.
fn normalized(text: &str) -> String {
    let mut words: Vec<String> = Vec::new();
    for word in text.split_whitespace() {
        let is_name = match &words[..] {
            [metric] => METRICS.iter().any(|row| row.has_subject && row.name == metric),
            [metric, _comparison] => metric == Metric::Leader.name(),
            _ => false,
        };
        words.push(if is_name { word.to_owned() } else { word.to_ascii_lowercase() });
    }
    words.join(" ")
}

/// Splits the time qualifier off the end of a condition.
fn split_timing(text: &str) -> Result<(&str, TimeQualifier), ConditionError> {
    if let Some(rest) = text.strip_suffix(" always") {
        return Ok((rest, TimeQualifier::Always));
    }
    let time = |time: &str| {
        values::duration(time.trim()).map(Duration::from_micros).map_err(|error| ConditionError(error.to_string()))
    };
    if let Some((rest, within)) = text.rsplit_once(" within ") {
        return Ok((rest, TimeQualifier::Within(time(within)?)));
    }
    if let Some((rest, lasting)) = text.rsplit_once(" for ") {
        return Ok((rest, TimeQualifier::For(time(lasting)?)));
    }
    Ok((text, TimeQualifier::AtEnd))
}

/// Returns an error with a suggestion if the operand is followed by a misspelled time qualifier.
fn misspelled_qualifier(right: &str) -> Option<ConditionError> {
    let word = right.split_whitespace().nth(1)?;
    let suggestion = did_you_mean(word, &["within", "for", "always"])?;
    Some(invalid(word, &format!("is not a valid time qualifier: did you mean {suggestion}?")))
}

/// A metric with its optional subject, such as `p99` or `lag n2`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MetricRef {
    pub metric: Metric,
    pub subject: Option<Subject>,
}

impl fmt::Display for MetricRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.metric.name())?;
        self.subject.map_or(Ok(()), |subject| write!(f, " {subject}"))
    }
}

impl std::str::FromStr for MetricRef {
    type Err = ConditionError;

    fn from_str(text: &str) -> Result<Self, ConditionError> {
        let text = &normalized(text);
        let row = find_metric(text.split_whitespace().next().unwrap_or_default())?;
        parse_metric_ref(text, row)
    }
}

/// The properties that every drill checks automatically. A condition that names one is rejected as
/// redundant.
const ALWAYS_CHECKED: [&str; 5] = ["lost_committed", "lost_writes", "digest_equal", "invariant", "linearizable"];

fn find_metric(name: &str) -> Result<&'static MetricInfo, ConditionError> {
    if ALWAYS_CHECKED.contains(&name) {
        return Err(invalid(name, "is checked in every drill: remove it"));
    }
    let names: Vec<_> = METRICS.iter().map(|row| row.name).collect();
    METRICS.iter().find(|row| row.name == name).ok_or_else(|| {
        let suggestion =
            did_you_mean(name, &names).map(|suggestion| format!("is not a valid metric: did you mean {suggestion}?"));
        invalid(
            name,
            &suggestion.unwrap_or_else(|| format!("is not a valid metric: expected one of {}", names.join(", "))),
        )
    })
}

/// Parses the subject that follows the metric's name in `text`.
fn parse_metric_ref(text: &str, row: &MetricInfo) -> Result<MetricRef, ConditionError> {
    let name = row.name;
    let mut words = text.split_whitespace().skip(1);
    let subject = match (row.has_subject, words.next()) {
        (_, word) if row.metric == Metric::Probe => {
            Some(Subject::Probe(word.unwrap_or_default().parse().map_err(ConditionError)?))
        }
        (true, Some(word)) => Some(parse_subject(word)?),
        (true, None) => return Err(invalid(text, &format!("needs a node: write {name} n2 or {name} target"))),
        (false, None) => None,
        (false, Some(extra)) => return Err(invalid(extra, &format!("is unexpected: {name} does not take a node"))),
    };
    match words.next() {
        Some(extra) => Err(invalid(extra, "is unexpected")),
        None => Ok(MetricRef { metric: row.metric, subject }),
    }
}

impl std::str::FromStr for DrillCondition {
    type Err = ConditionError;

    fn from_str(text: &str) -> Result<Self, ConditionError> {
        let normal = normalized(text);
        let (rest, timing) = split_timing(&normal)?;
        let at = rest.find(['=', '!', '<', '>']);
        let (left, right) = at.map_or((rest, ""), |at| rest.split_at(at));
        let found = COMPARISONS.iter().find_map(|(sign, comparison)| Some((right.strip_prefix(sign)?, *comparison)));
        let row = find_metric(left.split_whitespace().next().unwrap_or_default())?;
        let Some((right, comparison)) = found else {
            return Err(invalid(text, "is not a comparison: use ==, !=, <, <=, > or >=, as in leaders == 1"));
        };
        let MetricRef { metric, subject } = parse_metric_ref(left, row)?;
        let ordered = !matches!(row.unit, MetricUnit::Word(_) | MetricUnit::Node);
        if !ordered && !matches!(comparison, Comparison::Equal | Comparison::NotEqual) {
            return Err(invalid(text, &format!("uses an unsupported operator: compare {} with == or !=", row.name)));
        }
        let operand = parse_operand(right.trim(), row).map_err(|error| misspelled_qualifier(right).unwrap_or(error))?;
        Ok(Self { metric, subject, comparison, operand, timing })
    }
}

impl fmt::Display for DrillCondition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} ", MetricRef { metric: self.metric, subject: self.subject }, self.comparison.text())?;
        match self.operand {
            Operand::Number(number) => f.write_str(&Value::Number(number).text(self.metric.unit()))?,
            Operand::All => f.write_str("all")?,
            Operand::Majority => f.write_str("majority")?,
            Operand::TermBefore(0) => f.write_str("term0")?,
            Operand::TermBefore(offset) => write!(f, "term0 + {offset}")?,
            Operand::Word(word) => f.write_str(word)?,
            Operand::Node(subject) => write!(f, "{subject}")?,
        }
        match self.timing {
            TimeQualifier::AtEnd => Ok(()),
            TimeQualifier::Within(limit) => write!(f, " within {}", exact_duration(limit)),
            TimeQualifier::For(span) => write!(f, " for {}", exact_duration(span)),
            TimeQualifier::Always => f.write_str(" always"),
        }
    }
}

impl DrillCondition {
    /// Returns whether the condition makes sense only within a step, because it refers to the
    /// fault's target or to the term at the start of the step.
    pub(crate) fn needs_step(&self) -> bool {
        let uses_target = self.subject == Some(Subject::Target) || self.operand == Operand::Node(Subject::Target);
        let uses_step_start = matches!(self.operand, Operand::TermBefore(_)) || self.metric == Metric::TargetWrites;
        uses_target || uses_step_start
    }

    /// Returns the upper bound of the metric in a cluster of `nodes` nodes, if it has one.
    pub(crate) fn maximum(&self, nodes: u64) -> Option<u64> {
        match (self.metric, self.metric.unit()) {
            (Metric::Leaders, _) => Some(1),
            (_, MetricUnit::Nodes) => Some(nodes),
            _ => None,
        }
    }

    /// Returns what the condition names on either side of its comparison.
    pub(crate) fn subjects(&self) -> impl Iterator<Item = Subject> {
        let compared = if let Operand::Node(subject) = self.operand { Some(subject) } else { None };
        self.subject.into_iter().chain(compared)
    }

    /// Returns the probe that the condition is about, if any.
    pub(crate) const fn probe(&self) -> Option<ProbeName> {
        match self.subject {
            Some(Subject::Probe(name)) => Some(name),
            _ => None,
        }
    }

    /// Returns whether this is `probe NAME == ok`, or `!= failed`, which means the same.
    pub(crate) fn expects_probe_to_work(&self) -> bool {
        let names_ok = self.operand == Operand::Word("ok");
        self.metric == Metric::Probe && names_ok == (self.comparison == Comparison::Equal)
    }

    /// Returns an error if the condition can never be true in this cluster.
    pub(crate) fn check(&self, view: &ClusterView) -> Result<(), ConditionError> {
        if let Some(unknown) = self.subjects().find(|subject| subject.is_unknown_in(view)) {
            let nodes: Vec<_> = view.nodes.iter().map(|node| node.id.to_string()).collect();
            let reason = format!("refers to {unknown}, but the nodes are {}", nodes.join(" "));
            return Err(invalid(&self.to_string(), &reason));
        }
        let Some(max) = self.maximum(view.nodes.len() as u64) else { return Ok(()) };
        let number = match self.operand {
            Operand::Number(number) => number,
            Operand::All => view.nodes.len() as u64,
            Operand::Majority => view.quorum() as u64,
            _ => return Ok(()),
        };
        if (0..=max).any(|value| self.comparison.holds(value.cmp(&number))) {
            return Ok(());
        }
        Err(invalid(&self.to_string(), &format!("can never be true: the range in this cluster is 0 to {max}")))
    }
}
