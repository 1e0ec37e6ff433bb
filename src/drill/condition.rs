//! What a drill expects, as text and as a value: `leaders == 1 within 2s`. PURE.
//!
//! A condition names a figure, compares it, and may say for how long. The table [`FIGURES`] has all that can be computed
//! from what nodes report and from what the drill's own clients saw. What is not in it cannot be asked.
//!
//! Kept true: what is not known is neither true nor false; a condition that can never hold is refused before a drill begins.
//! Not here: the figures themselves (`figures.rs`), following a condition over time (`watch.rs`).

use std::fmt;

use super::probe::ProbeName;
use crate::model::values::{self, did_you_mean};
use crate::raft::NodeId;
use crate::util::text::sanitize_str;

/// What a figure is measured in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FigureUnit {
    /// A whole number.
    Count,
    /// Nodes, at most all of them.
    Nodes,
    /// A share in percent.
    Percent,
    /// Microseconds.
    Time,
    /// Bytes.
    Bytes,
    /// One of these words.
    Word(&'static [&'static str]),
    /// A node.
    Node,
}

/// A figure that conditions can name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[expect(missing_docs, reason = "FIGURES says what each is")]
pub enum Figure {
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

/// A row of [`FIGURES`].
#[derive(Clone, Copy, Debug)]
pub struct FigureRow {
    /// As it is written.
    pub name: &'static str,
    /// The figure itself.
    pub figure: Figure,
    /// The unit of its values.
    pub unit: FigureUnit,
    /// A node follows the name.
    pub of_node: bool,
    /// What `docs/reference/drill-files.md` says of it.
    pub meaning: &'static str,
}

const ROLES: &[&str] = &["leader", "follower", "candidate", "pre-candidate", "learner"];
const PRESENCES: &[&str] = &["up", "silent", "unheard", "starting", "paused", "down", "halted"];

/// What can hold a node up, as `why` names it; of a link that is cut, the direction too.
const HOLDS: &[&str] = &[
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

const fn row(name: &'static str, figure: Figure, unit: FigureUnit, meaning: &'static str) -> FigureRow {
    FigureRow { name, figure, unit, of_node: false, meaning }
}

const fn of_node(name: &'static str, figure: Figure, unit: FigureUnit, meaning: &'static str) -> FigureRow {
    FigureRow { name, figure, unit, of_node: true, meaning }
}

/// All figures, in the order of the documentation.
pub const FIGURES: &[FigureRow] = &[
    row("leaders", Figure::Leaders, FigureUnit::Nodes, "leaders that a majority follows: 0 or 1"),
    row("claimants", Figure::Claimants, FigureUnit::Nodes, "nodes in the leader role, including stale leaders"),
    row("leader", Figure::Leader, FigureUnit::Node, "the leader that a majority follows"),
    row("term", Figure::Term, FigureUnit::Count, "the highest term"),
    row("elections", Figure::Elections, FigureUnit::Count, "new terms since the step began"),
    row("commit", Figure::Commit, FigureUnit::Count, "the highest commit index"),
    row("up", Figure::Up, FigureUnit::Nodes, "nodes that are up"),
    row("in_sync", Figure::InSync, FigureUnit::Nodes, "nodes within 100 entries of the commit index"),
    of_node("lag", Figure::Lag, FigureUnit::Count, "committed entries that a node has not applied"),
    of_node("role", Figure::Role, FigureUnit::Word(ROLES), "a node's role"),
    of_node("presence", Figure::Presence, FigureUnit::Word(PRESENCES), "a node's state, as shown by `status`"),
    of_node("why", Figure::Why, FigureUnit::Word(HOLDS), "the reason a node is blocked, as shown by `why NODE`"),
    row("writes", Figure::Writes, FigureUnit::Count, "writes acknowledged in the last second"),
    row("writes_ok", Figure::WritesOk, FigureUnit::Percent, "write success rate in the last second"),
    row("reads_ok", Figure::ReadsOk, FigureUnit::Percent, "read success rate in the last second"),
    row("p50", Figure::P50, FigureUnit::Time, "median latency in the last second"),
    row("p99", Figure::P99, FigureUnit::Time, "99th percentile latency in the last second"),
    row("outage", Figure::Outage, FigureUnit::Time, "longest time without an acknowledged write since the step began"),
    row("failed_writes", Figure::FailedWrites, FigureUnit::Count, "failed or unknown writes since the step began"),
    row(
        "target_writes",
        Figure::TargetWrites,
        FigureUnit::Count,
        "writes that the target nodes acknowledged on their own while the fault was active",
    ),
    row(
        "stale_reads",
        Figure::StaleReads,
        FigureUnit::Count,
        "reads that missed a previously acknowledged write, since the drill began",
    ),
    row("disk_free", Figure::DiskFree, FigureUnit::Bytes, "free space on the fullest disk of any node"),
    of_node("uncommitted", Figure::Uncommitted, FigureUnit::Count, "entries in a node's log that are not committed"),
    of_node(
        "pruned",
        Figure::Pruned,
        FigureUnit::Count,
        "entries that a node lacks and that are only in the leader's snapshot",
    ),
    of_node(
        "probe",
        Figure::Probe,
        FigureUnit::Word(&["ok", "failed"]),
        "the last result of a probe of your application",
    ),
];

/// Whom a figure is of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Whom {
    /// This node.
    Node(NodeId),
    /// The first node that the step's fault is about.
    Target,
    /// Whoever leads.
    Leader,
    /// Not a node, but this probe.
    Probe(ProbeName),
}

impl fmt::Display for Whom {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Node(node) => write!(f, "{node}"),
            Self::Probe(name) => write!(f, "{name}"),
            Self::Target => write!(f, "target"),
            Self::Leader => write!(f, "leader"),
        }
    }
}

/// How two values are compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "they are what they are called")]
pub enum Comparison {
    Equal,
    NotEqual,
    Less,
    AtMost,
    More,
    AtLeast,
}

const COMPARISONS: [(&str, Comparison); 6] = [
    ("==", Comparison::Equal),
    ("!=", Comparison::NotEqual),
    ("<=", Comparison::AtMost),
    (">=", Comparison::AtLeast),
    ("<", Comparison::Less),
    (">", Comparison::More),
];

/// What a figure is compared with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operand {
    /// A number: a count, millionths of a whole, or microseconds.
    Number(u64),
    /// The number of members.
    All,
    /// The number of voters that make a majority.
    Majority,
    /// The term at the beginning of the step, and so many more.
    TermBefore(u64),
    /// A word.
    Word(&'static str),
    /// A node.
    Node(Whom),
}

/// When a condition must be true.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HoldTime {
    /// At the end of the time in which it is looked at.
    AtEnd,
    /// At some moment, at the latest after so many microseconds.
    Within(u64),
    /// For so many microseconds without a break.
    For(u64),
    /// All the time.
    Always,
}

/// A condition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DrillCondition {
    /// What is looked at.
    pub figure: Figure,
    /// Whose, where it is a node's.
    pub whom: Option<Whom>,
    /// How it is compared.
    pub comparison: Comparison,
    /// With what.
    pub operand: Operand,
    /// When it must be true.
    pub timing: HoldTime,
}

/// Why a text is no condition, or one that can never hold: a sentence with what to write.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ConditionError(pub String);

pub(super) fn wrong(text: &str, why: &str) -> ConditionError {
    ConditionError(format!("`{}` {why}", sanitize_str(text)))
}

fn row_of(figure: Figure) -> &'static FigureRow {
    // Each figure has a row: a test holds it.
    FIGURES.iter().find(|row| row.figure == figure).unwrap_or(&FIGURES[0])
}

impl Figure {
    /// As it is written.
    #[must_use]
    pub fn name(self) -> &'static str {
        row_of(self).name
    }

    /// What it is measured in.
    #[must_use]
    pub fn unit(self) -> FigureUnit {
        row_of(self).unit
    }

    /// Whether it comes from the drill's own clients.
    #[must_use]
    pub const fn is_of_clients(self) -> bool {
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
    pub(super) fn holds(self, order: std::cmp::Ordering) -> bool {
        match self {
            Self::Equal => order.is_eq(),
            Self::NotEqual => order.is_ne(),
            Self::Less => order.is_lt(),
            Self::AtMost => order.is_le(),
            Self::More => order.is_gt(),
            Self::AtLeast => order.is_ge(),
        }
    }

    pub(super) fn text(self) -> &'static str {
        COMPARISONS.iter().find(|(_, comparison)| *comparison == self).map_or("==", |(text, _)| text)
    }
}

fn whom(word: &str) -> Result<Whom, ConditionError> {
    match word {
        "target" => Ok(Whom::Target),
        "leader" => Ok(Whom::Leader),
        _ => values::node(word)
            .map(Whom::Node)
            .map_err(|_| wrong(word, "is not a node: write n1, or target for the node that the fault affects")),
    }
}

fn operand(text: &str, row: &FigureRow) -> Result<Operand, ConditionError> {
    let number = |text: &str| {
        let digits = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
        digits.then(|| text.parse().ok()).flatten()
    };
    match row.unit {
        FigureUnit::Nodes if text == "all" => Ok(Operand::All),
        FigureUnit::Nodes if text == "majority" => Ok(Operand::Majority),
        FigureUnit::Count if row.figure == Figure::Term && text.starts_with("term0") => {
            let rest: String = text.trim_start_matches("term0").split_whitespace().collect();
            let more = if rest.is_empty() { Some(0) } else { rest.strip_prefix('+').and_then(number) };
            more.map(Operand::TermBefore).ok_or_else(|| wrong(text, "is not a term: write term0 or term0 + 1"))
        }
        FigureUnit::Count | FigureUnit::Nodes => {
            let or = if matches!(row.unit, FigureUnit::Nodes) { ", all or majority" } else { "" };
            let expected = format!("is not a number: write {} == 1{or}", row.name);
            number(text).map(Operand::Number).ok_or_else(|| wrong(text, &expected))
        }
        FigureUnit::Percent => values::percent(text)
            .map(|per_million| Operand::Number(per_million.into()))
            .map_err(|error| ConditionError(error.to_string())),
        FigureUnit::Time => {
            values::duration(text).map(Operand::Number).map_err(|error| ConditionError(error.to_string()))
        }
        FigureUnit::Bytes => values::size(text).map(Operand::Number).map_err(|error| ConditionError(error.to_string())),
        FigureUnit::Word(known) => {
            known.iter().find(|word| **word == text).map(|word| Operand::Word(word)).ok_or_else(|| {
                wrong(text, &format!("is not a valid value for {}: write one of {}", row.name, known.join(", ")))
            })
        }
        FigureUnit::Node => whom(text).map(Operand::Node),
    }
}

/// A condition in lower case with single spaces. The name of a probe keeps its case.
fn normalized(text: &str) -> String {
    let mut words: Vec<String> = Vec::new();
    for word in text.split_whitespace() {
        let is_name = words.last().is_some_and(|previous| previous == "probe");
        words.push(if is_name { word.to_owned() } else { word.to_ascii_lowercase() });
    }
    words.join(" ")
}

/// Takes the end of the text that says when.
fn timing(text: &str) -> Result<(&str, HoldTime), ConditionError> {
    if let Some(rest) = text.strip_suffix(" always") {
        return Ok((rest, HoldTime::Always));
    }
    let time = |time: &str| values::duration(time.trim()).map_err(|error| ConditionError(error.to_string()));
    if let Some((rest, within)) = text.rsplit_once(" within ") {
        return Ok((rest, HoldTime::Within(time(within)?)));
    }
    if let Some((rest, lasting)) = text.rsplit_once(" for ") {
        return Ok((rest, HoldTime::For(time(lasting)?)));
    }
    Ok((text, HoldTime::AtEnd))
}

/// The error of a word that was to say when, and is written wrong.
fn misspelt_time(right: &str) -> Option<ConditionError> {
    let word = right.split_whitespace().nth(1)?;
    let meant = did_you_mean(word, &["within", "for", "always"])?;
    Some(wrong(word, &format!("is not a valid time qualifier: did you mean {meant}?")))
}

/// A figure, and whose where it is a node's: `p99`, `lag n2`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FigureOf {
    /// What is looked at.
    pub figure: Figure,
    /// Whose.
    pub whom: Option<Whom>,
}

impl fmt::Display for FigureOf {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.figure.name())?;
        self.whom.map_or(Ok(()), |whom| write!(f, " {whom}"))
    }
}

impl std::str::FromStr for FigureOf {
    type Err = ConditionError;

    fn from_str(text: &str) -> Result<Self, ConditionError> {
        let text = &normalized(text);
        let row = figure_row(text.split_whitespace().next().unwrap_or_default())?;
        figure_of(text, row)
    }
}

/// What every drill looks for, so nobody has to ask.
const ALWAYS_JUDGED: [&str; 5] = ["lost_committed", "lost_writes", "digest_equal", "invariant", "linearizable"];

fn figure_row(name: &str) -> Result<&'static FigureRow, ConditionError> {
    if ALWAYS_JUDGED.contains(&name) {
        return Err(wrong(name, "is checked in every drill: remove it"));
    }
    let names: Vec<_> = FIGURES.iter().map(|row| row.name).collect();
    FIGURES.iter().find(|row| row.name == name).ok_or_else(|| {
        let meant = did_you_mean(name, &names).map(|meant| format!("is not a valid metric: did you mean {meant}?"));
        wrong(name, &meant.unwrap_or_else(|| format!("is not a valid metric: expected one of {}", names.join(", "))))
    })
}

/// What stands after the name of a figure: whose it is.
fn figure_of(text: &str, row: &FigureRow) -> Result<FigureOf, ConditionError> {
    let (name, mut words) = (row.name, text.split_whitespace().skip(1));
    let whom = match (row.of_node, words.next()) {
        (_, word) if row.figure == Figure::Probe => {
            Some(Whom::Probe(word.unwrap_or_default().parse().map_err(ConditionError)?))
        }
        (true, Some(word)) => Some(whom(word)?),
        (true, None) => return Err(wrong(text, &format!("needs a node: write {name} n2 or {name} target"))),
        (false, None) => None,
        (false, Some(extra)) => return Err(wrong(extra, &format!("is unexpected: {name} does not take a node"))),
    };
    match words.next() {
        Some(extra) => Err(wrong(extra, "is unexpected")),
        None => Ok(FigureOf { figure: row.figure, whom }),
    }
}

impl std::str::FromStr for DrillCondition {
    type Err = ConditionError;

    fn from_str(text: &str) -> Result<Self, ConditionError> {
        let normal = normalized(text);
        let (rest, timing) = timing(&normal)?;
        let at = rest.find(['=', '!', '<', '>']);
        let (left, right) = at.map_or((rest, ""), |at| rest.split_at(at));
        let found = COMPARISONS.iter().find_map(|(sign, comparison)| Some((right.strip_prefix(sign)?, *comparison)));
        let row = figure_row(left.split_whitespace().next().unwrap_or_default())?;
        let Some((right, comparison)) = found else {
            return Err(wrong(text, "is not a comparison: use ==, !=, <, <=, > or >=, as in leaders == 1"));
        };
        let FigureOf { figure, whom } = figure_of(left, row)?;
        let ordered = !matches!(row.unit, FigureUnit::Word(_) | FigureUnit::Node);
        if !ordered && !matches!(comparison, Comparison::Equal | Comparison::NotEqual) {
            return Err(wrong(text, &format!("uses an unsupported operator: compare {} with == or !=", row.name)));
        }
        let operand = operand(right.trim(), row).map_err(|error| misspelt_time(right).unwrap_or(error))?;
        Ok(Self { figure, whom, comparison, operand, timing })
    }
}
