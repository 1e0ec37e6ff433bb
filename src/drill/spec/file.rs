//! Parses drill files, which are described in `docs/reference/drill-files.md`.
//!
//! Unknown keys, invalid conditions and faults that cannot be verified are rejected with their
//! position in the file.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use serde::de::{SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use toml::Spanned;

use super::condition::{ConditionError, DrillCondition, TimeQualifier};
use super::fault::StepFault;
use super::probe::{self, ApplicationProbe};
use super::{Drill, ExpectedAlert, Start, names};
use crate::drill::runner::command::in_shell;
use crate::drill::verify::proof::FaultClaim;
use crate::model::grammar::{self, Grammar};
use crate::model::{Operation, values};
use crate::raft::NodeId;
use crate::util::text::{is_visible, nearest, sanitize_str};
use crate::util::units::exact_duration;

pub use super::Step;

/// The default duration of a fault.
const DEFAULT_TTL: Duration = Duration::from_secs(5);
/// The maximum duration of a fault. It stays below the ten minutes after which nodes remove a fault
/// automatically.
pub const TTL_MAX: Duration = Duration::from_mins(9);
/// The minimum duration of a fault. A shorter fault cannot be verified.
const TTL_MIN: Duration = Duration::from_millis(500);
/// The default duration of the baseline measurement.
const DEFAULT_BASELINE: Duration = Duration::from_secs(2);
/// The default time that monitoring has to detect a fault.
const DEFAULT_ALERT_TIMEOUT: Duration = Duration::from_secs(30);
/// The default time limit of a drill.
const DEFAULT_TIME_BOX: Duration = Duration::from_mins(5);
/// The maximum time limit of a drill. A session's permission to change an attached cluster expires,
/// and the drill must end before it does.
pub const TIME_BOX_MAX: Duration = Duration::from_mins(14);
/// The default pause between two runs of a probe.
const DEFAULT_PROBE_INTERVAL: Duration = Duration::from_millis(500);
const DEFAULT_PROBE_TIMEOUT: Duration = Duration::from_secs(2);
const PROBE_TIME_MIN: Duration = Duration::from_millis(10);
const DEFAULT_CLIENTS: u64 = 4;
const DEFAULT_RATE: u32 = 100;
/// The maximum number of clients. Together with `RATE_MAX`, it keeps the client history small
/// enough to check.
pub const CLIENTS_MAX: u64 = 64;
pub const RATE_MAX: u32 = 2_000;
/// The default conditions that must hold before and after a drill.
const DEFAULT_STEADY_STATE: [&str; 3] = ["leaders == 1", "in_sync == all", "writes_ok == 100%"];

/// In a drill's `never` list, this word forbids faults that cost the cluster its quorum.
pub(crate) const LOSE_QUORUM: &str = "lose-quorum";
/// In a drill's `never` list, this word forbids faults that cost the cluster its leader.
pub(crate) const LOSE_LEADER: &str = "lose-leader";

/// An error in a drill or scene file.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DrillFileError {
    /// The file is not valid TOML, or has an unknown key.
    #[error(transparent)]
    Toml(#[from] toml::de::Error),
    /// A value is invalid.
    #[error("{message}")]
    Value {
        /// The byte offset of the value in the file.
        at: usize,
        message: String,
    },
}

/// A TOML value that is either a string or a list of strings.
#[derive(Clone, Debug)]
struct StringOrList(Vec<String>);

impl<'de> Deserialize<'de> for StringOrList {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct StringOrListVisitor;
        impl<'de> Visitor<'de> for StringOrListVisitor {
            type Value = StringOrList;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a string or a list of strings")
            }

            fn visit_str<E>(self, text: &str) -> Result<StringOrList, E> {
                Ok(StringOrList(vec![text.to_owned()]))
            }

            fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<StringOrList, A::Error> {
                let mut texts = Vec::new();
                while let Some(text) = list.next_element()? {
                    texts.push(text);
                }
                Ok(StringOrList(texts))
            }
        }
        deserializer.deserialize_any(StringOrListVisitor)
    }
}

type Text = Spanned<String>;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct DrillFile {
    drill: Spanned<DrillTable>,
    #[serde(default)]
    load: LoadTable,
    #[serde(default)]
    baseline: BaselineTable,
    #[serde(default)]
    forecast: ForecastTable,
    alert: Option<AlertTable>,
    #[serde(default)]
    probe: BTreeMap<Text, ProbeTable>,
    #[serde(default)]
    step: Vec<Spanned<StepTable>>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct DrillTable {
    name: Text,
    hypothesis: String,
    why: Option<String>,
    nodes: Option<Spanned<toml::Value>>,
    cluster: Option<String>,
    owner: Option<String>,
    seed: Option<u64>,
    severity: Option<Spanned<u64>>,
    time_box: Option<Text>,
    timed_for: Option<Text>,
    max_faults: Option<Spanned<u64>>,
    #[serde(default)]
    never: Vec<Text>,
    steady_state: Option<Vec<Text>>,
    #[serde(default)]
    abort_if: Vec<Text>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct LoadTable {
    clients: Option<Spanned<u64>>,
    rate: Option<Spanned<u32>>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct BaselineTable {
    #[serde(rename = "for")]
    duration: Option<Text>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct ForecastTable {
    computed: Option<bool>,
    ask: Option<Text>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct AlertTable {
    run: Text,
    within: Option<Text>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct StepTable {
    note: Option<String>,
    when: Option<Text>,
    at: Option<Text>,
    prepare: Option<Spanned<StringOrList>>,
    meanwhile: Option<Spanned<StringOrList>>,
    fault: Spanned<StringOrList>,
    ttl: Option<Text>,
    #[serde(default)]
    expect: Vec<Text>,
    #[serde(default)]
    after: Vec<Text>,
    #[serde(default, rename = "figures")]
    metrics: Vec<Text>,
    #[serde(default)]
    manual: bool,
}

/// A probe as it is written in a drill file or a context.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, serde::Serialize)]
#[serde(deny_unknown_fields)]
pub struct ProbeTable {
    run: Option<String>,
    url: Option<String>,
    every: Option<Text>,
    timeout: Option<Text>,
}

pub(crate) type ParseResult<T> = Result<T, DrillFileError>;

pub(crate) fn error_at<T>(at: usize, message: impl Into<String>) -> ParseResult<T> {
    Err(DrillFileError::Value { at, message: message.into() })
}

fn parse_duration(text: Option<&Text>, default: Duration, min: Duration, max: Duration) -> ParseResult<Duration> {
    let Some(text) = text else { return Ok(default) };
    let at = text.span().start;
    let micros = values::duration(text.get_ref()).or_else(|error| error_at(at, error.to_string()))?;
    let duration = Duration::from_micros(micros);
    if (min..=max).contains(&duration) {
        return Ok(duration);
    }
    error_at(
        at,
        format!(
            "`{}` is out of range: write a time from {} to {}",
            sanitize_str(text.get_ref()),
            exact_duration(min),
            exact_duration(max)
        ),
    )
}

fn parse_number<T: Copy + PartialOrd + From<u8> + fmt::Display>(
    given: Option<&Spanned<T>>,
    default: T,
    max: T,
) -> ParseResult<T> {
    let Some(given) = given else { return Ok(default) };
    let number = *given.get_ref();
    if number >= T::from(1) && number <= max {
        return Ok(number);
    }
    error_at(given.span().start, format!("expected a number from 1 to {max}"))
}

fn parse_condition(text: &Text) -> ParseResult<DrillCondition> {
    text.get_ref().parse().or_else(|error: ConditionError| error_at(text.span().start, error.0))
}

/// Parses conditions that are evaluated outside of any step.
fn parse_global_conditions(texts: &[Text]) -> ParseResult<Vec<DrillCondition>> {
    let parse_one = |text: &Text| {
        let condition = parse_condition(text)?;
        if condition.needs_step() {
            let message = format!("`{condition}` refers to a step: use it only in expect or after");
            return error_at(text.span().start, message);
        }
        if matches!(condition.timing, TimeQualifier::Within(_) | TimeQualifier::Always) {
            let message =
                format!("`{condition}`: `within` and `always` are not allowed here: use `for` or no time qualifier");
            return error_at(text.span().start, message);
        }
        Ok(condition)
    };
    texts.iter().map(parse_one).collect()
}

/// Parses the minimum cluster size. `">=3"` and `3` mean the same.
fn parse_min_nodes(value: Option<&Spanned<toml::Value>>) -> ParseResult<u64> {
    let Some(value) = value else { return Ok(3) };
    let text = value.get_ref().as_str().map_or_else(|| value.get_ref().to_string(), str::to_owned);
    match text.trim().trim_start_matches(">=").trim().parse() {
        Ok(nodes @ 1..=25) => Ok(nodes),
        _ => error_at(
            value.span().start,
            format!("`{}` is not a valid node count from 1 to 25: write \">=3\"", sanitize_str(&text)),
        ),
    }
}

fn parse_never(texts: &[Text]) -> ParseResult<Vec<String>> {
    let verbs = [
        "crash",
        "pause",
        "isolate",
        "partition",
        "cut",
        "delay",
        "loss",
        "duplicate",
        "reorder",
        "corrupt",
        "bandwidth",
        "slow-disk",
        "stall-disk",
        "fill-disk",
        "fail-disk",
        "skew-clock",
        "flip-byte",
        "overload",
    ];
    let known = [&[LOSE_QUORUM, LOSE_LEADER], verbs.as_slice()].concat();
    let parse_one = |text: &Text| {
        let word = text.get_ref().as_str();
        if known.contains(&word) {
            return Ok(word.to_owned());
        }
        let suggestion = nearest(word, &known).map(|suggestion| format!("did you mean `{suggestion}`?"));
        let suggestion = suggestion.unwrap_or_else(|| format!("expected one of {}", known.join(", ")));
        error_at(text.span().start, format!("`{}` is not valid in `never`: {suggestion}", sanitize_str(word)))
    };
    texts.iter().map(parse_one).collect()
}

/// Returns an error with a suggestion if a fault contains a misspelled role.
fn misspelled_role(text: &str) -> Option<String> {
    // Skip the first word, which is the fault's verb, such as `crash`.
    let mut words = text.split(|c: char| !c.is_ascii_alphanumeric()).skip(1).filter(|word| word.len() > 3);
    let parse_one = |word: &str| Some((word.to_owned(), nearest(word, &["follower", "leader"])?));
    let (word, suggestion) = words.find_map(parse_one)?;
    Some(format!("`{}` is not a valid target: did you mean `{suggestion}`?", sanitize_str(&word)))
}

/// Validates a fault, with sample nodes in place of its roles.
fn validate_fault(text: &str, ttl: Duration) -> Result<(), String> {
    let nodes: Vec<_> = (1..=25).map(NodeId).collect();
    let with_roles = names::resolve_roles(text, &nodes, names::new_node(&nodes)).map_err(|error| error.0)?;

    // A word that is nearly a role is far more likely a mistake than a member's name.
    if StepFault::parse(&with_roles, Grammar::default()).is_err()
        && let Some(message) = misspelled_role(&with_roles)
    {
        return Err(message);
    }
    let text = names::resolve_samples(text).map_err(|error| error.0)?;
    let fault = StepFault::parse(&text, Grammar::default())?;
    let claim =
        FaultClaim::from_fault(&fault, &nodes).map_err(|message| format!("`{}`: {message}", sanitize_str(&text)))?;
    if ttl < claim.min_duration() {
        let min = exact_duration(claim.min_duration());
        return Err(format!("`{}` must last for at least {min} to be verified: raise ttl", sanitize_str(&text)));
    }
    Ok(())
}

/// Validates a `prepare` or `meanwhile` operation, with sample nodes in place of its roles.
fn validate_operation(text: &str) -> Result<(), String> {
    let text = names::resolve_samples(text).map_err(|error| error.0)?;
    match grammar::parse(&text).map_err(|error| error.message)? {
        Operation::Transfer(_) | Operation::Members(_) => Ok(()),
        _ => Err(format!("`{}`: only transfer, step-down and member are allowed here", sanitize_str(&text))),
    }
}

fn parse_operations(texts: Option<&Spanned<StringOrList>>) -> ParseResult<Vec<String>> {
    let Some(texts) = texts else { return Ok(Vec::new()) };
    let at = texts.span().start;
    texts.get_ref().0.iter().try_for_each(|text| validate_operation(text).or_else(|message| error_at(at, message)))?;
    Ok(texts.get_ref().0.clone())
}

fn parse_step(number: usize, table: &Spanned<StepTable>, max_faults: u64) -> ParseResult<Step> {
    let table = table.get_ref();
    let StepTable { note, when, at, fault: faults, ttl, expect, after, metrics, manual, .. } = table;
    let prepare = parse_operations(table.prepare.as_ref())?;
    let meanwhile = parse_operations(table.meanwhile.as_ref())?;
    let start = match (when, at) {
        (Some(_), Some(at)) => return error_at(at.span().start, "a step can have `when` or `at`, not both"),
        (Some(when), None) => Start::When(parse_global_conditions(std::slice::from_ref(when))?[0]),
        (None, Some(_)) => Start::At(parse_duration(at.as_ref(), Duration::ZERO, Duration::ZERO, TTL_MAX)?),
        (None, None) => Start::Now,
    };
    let offset = faults.span().start;
    let faults = &faults.get_ref().0;
    if faults.is_empty() || faults.len() as u64 > max_faults {
        let count = faults.len();
        return error_at(offset, format!("the step has {count} faults, but max_faults allows 1 to {max_faults}"));
    }
    let ttl = parse_duration(ttl.as_ref(), DEFAULT_TTL, TTL_MIN, TTL_MAX)?;
    faults.iter().try_for_each(|text| validate_fault(text, ttl).or_else(|message| error_at(offset, message)))?;
    let during = |text: &Text| {
        let condition = parse_condition(text)?;
        match condition.timing {
            TimeQualifier::Within(span) | TimeQualifier::For(span) if span > ttl => {
                let ttl = exact_duration(ttl);
                error_at(
                    text.span().start,
                    format!("`{condition}` takes longer than the fault, which lasts {ttl}: raise ttl"),
                )
            }
            _ => Ok(condition),
        }
    };
    let afterwards = |text: &Text| {
        let condition = parse_condition(text)?;
        match condition.timing {
            TimeQualifier::Always => error_at(text.span().start, "`always` is not allowed in `after`: write `for 2s`"),
            _ => Ok(condition),
        }
    };
    let metric =
        |text: &Text| text.get_ref().parse().or_else(|error: ConditionError| error_at(text.span().start, error.0));
    Ok(Step {
        note: note.as_deref().map_or_else(|| format!("step {number}"), one_line),
        start,
        prepare,
        concurrent: meanwhile,
        faults: faults.clone(),
        ttl,
        expect: expect.iter().map(during).collect::<ParseResult<_>>()?,
        after: after.iter().map(afterwards).collect::<ParseResult<_>>()?,
        metrics: metrics.iter().map(metric).collect::<ParseResult<_>>()?,
        manual: *manual,
    })
}

fn alert(table: &AlertTable) -> ParseResult<ExpectedAlert> {
    let run = table.run.get_ref().trim().to_owned();
    if run.is_empty() {
        let message = "a command is missing: set one that exits with an error code when the alert fires";
        return error_at(table.run.span().start, message);
    }
    Ok(ExpectedAlert { run, within: parse_duration(table.within.as_ref(), DEFAULT_ALERT_TIMEOUT, TTL_MIN, TTL_MAX)? })
}

/// Parses a name, a question or a caption. `missing` is the message if it is empty.
pub(crate) fn parse_label(text: &Text, missing: &str) -> ParseResult<String> {
    let at = text.span().start;
    let line = plain_line(text.get_ref());
    if line.is_empty() {
        return error_at(at, missing);
    }
    if let Some(character) = line.chars().find(|c| !is_visible(*c)) {
        let code = u32::from(character);
        return error_at(at, format!("the text has the unprintable character U+{code:04X}: remove it"));
    }
    Ok(line)
}

fn question(text: &Text) -> ParseResult<String> {
    let question = parse_label(text, "a question is missing: write \"Who leads in 2 s? How many writes fail?\"")?;
    Ok(one_line(&question))
}

/// Joins text into one line with ordinary spaces. Emoji lose their joiners and selectors, because
/// terminals disagree about how wide those make them.
fn plain_line(text: &str) -> String {
    let text = text.replace(['\u{200d}', '\u{fe0e}', '\u{fe0f}'], "");
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Converts free text to one printable line. A leading `::` and any `##` are broken up or quoted,
/// because CI systems interpret them as commands.
pub(crate) fn one_line(text: &str) -> String {
    let line = sanitize_str(&plain_line(text));
    let line = if line.contains("##") { line.replace('#', "# ") } else { line };
    if line.starts_with("::") { format!("\"{line}\"") } else { line }
}

/// Parses a probe whose name is at byte `at` of its file.
pub(crate) fn parse_probe(name: &str, at: usize, table: &ProbeTable) -> ParseResult<ApplicationProbe> {
    let command = match (&table.run, &table.url) {
        (Some(run), None) if !run.trim().is_empty() => in_shell(run),
        (None, Some(url)) if url.starts_with("http://") || url.starts_with("https://") => probe::request(url),
        _ => return error_at(at, "a probe needs either run = \"COMMAND\" or url = \"http://HOST/PATH\""),
    };
    Ok(ApplicationProbe {
        name: name.parse().or_else(|message: String| error_at(at, message))?,
        command,
        interval: parse_duration(table.every.as_ref(), DEFAULT_PROBE_INTERVAL, PROBE_TIME_MIN, TTL_MAX)?,
        timeout: parse_duration(table.timeout.as_ref(), DEFAULT_PROBE_TIMEOUT, PROBE_TIME_MIN, TTL_MAX)?,
    })
}

fn parse_probes(file: &DrillFile) -> ParseResult<Vec<ApplicationProbe>> {
    file.probe.iter().map(|(name, table)| parse_probe(name.get_ref(), name.span().start, table)).collect()
}

/// Returns the text of a drill file for reports, which are passed around. Commands and URLs often
/// hold a password, and so may a comment, which is why the file is printed again from its values.
fn shared_source(text: &str) -> Result<String, toml::de::Error> {
    const LEFT_OUT: &str = "(left out)";
    let mut file: toml::Table = text.parse()?;

    let leave_out = |table: &mut toml::Value| {
        for key in ["run", "url"] {
            if let Some(value) = table.get_mut(key) {
                *value = LEFT_OUT.into();
            }
        }
    };
    if let Some(alert) = file.get_mut("alert") {
        leave_out(alert);
    }
    if let Some(toml::Value::Table(probes)) = file.get_mut("probe") {
        probes.iter_mut().for_each(|(_, probe)| leave_out(probe));
    }
    Ok(file.to_string())
}

fn default_steady_state() -> Vec<DrillCondition> {
    DEFAULT_STEADY_STATE.iter().filter_map(|text| text.parse().ok()).collect()
}

/// Parses and validates a drill file.
pub(crate) fn parse(text: &str) -> Result<Drill, DrillFileError> {
    let mut at = 0;
    for line in text.split_inclusive('\n') {
        if line.trim() == "[step]" {
            return error_at(at, "steps are an array of tables: write [[step]]");
        }
        at += line.len();
    }
    let file: DrillFile = toml::from_str(text)?;
    let probes = parse_probes(&file)?;
    let offset = file.drill.span().start;
    let table = file.drill.into_inner();
    let name = parse_label(&table.name, "a drill needs a name")?;
    let max_faults = parse_number(table.max_faults.as_ref(), 1, 25)?;
    let steps: Vec<_> = (1..)
        .zip(&file.step)
        .map(|(number, table)| parse_step(number, table, max_faults))
        .collect::<ParseResult<_>>()?;
    if steps.is_empty() {
        return error_at(offset, "a drill needs at least one [[step]]: add one with a fault and an expectation");
    }
    if let Some(step) = steps.iter().position(|step| step.expect.is_empty() && step.after.is_empty()) {
        let message = "a step needs at least one expectation: write expect = [\"leaders == 1 within 2s\"]";
        return error_at(file.step.get(step).map_or(offset, |table| table.span().start), message);
    }
    let steady_state = match &table.steady_state {
        Some(texts) => parse_global_conditions(texts)?,
        None => default_steady_state(),
    };
    Ok(Drill {
        name: one_line(&name),
        hypothesis: one_line(&table.hypothesis),
        purpose: table.why.as_deref().map(one_line),
        probes,
        timed_for: table
            .timed_for
            .as_ref()
            .map(|text| parse_duration(Some(text), Duration::ZERO, Duration::from_millis(1), TTL_MAX))
            .transpose()?,
        min_nodes: parse_min_nodes(table.nodes.as_ref())?,
        cluster: table.cluster.as_deref().map(sanitize_str),
        owner: table.owner.as_deref().map(one_line),
        seed: table.seed,
        severity: parse_number(table.severity.as_ref(), 1, 100)?,
        time_box: parse_duration(table.time_box.as_ref(), DEFAULT_TIME_BOX, TTL_MIN, TIME_BOX_MAX)?,
        max_faults,
        never: parse_never(&table.never)?,
        has_default_steady_state: table.steady_state.is_none(),
        steady_state,
        shared_source: shared_source(text)?,
        abort_if: parse_global_conditions(&table.abort_if)?,
        clients: parse_number(file.load.clients.as_ref(), DEFAULT_CLIENTS, CLIENTS_MAX)?,
        rate: parse_number(file.load.rate.as_ref(), DEFAULT_RATE, RATE_MAX)?,
        baseline: parse_duration(file.baseline.duration.as_ref(), DEFAULT_BASELINE, TTL_MIN, TTL_MAX)?,
        forecast: file.forecast.computed.unwrap_or(true),
        question: file.forecast.ask.as_ref().map(question).transpose()?,
        alert: file.alert.as_ref().map(alert).transpose()?,
        steps,
    })
}
