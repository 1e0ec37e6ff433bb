//! A drill as a TOML file (`docs/reference/drill-files.md`). PURE.
//!
//! Kept true: a name that is not known is refused, and so is a condition that cannot be judged or a fault that cannot be
//! proved: each with its line, before anything moves.
//! Not here: conditions (`condition.rs`), faults (`model/grammar/`), the drills that come with the program (`catalog.rs`).

use std::collections::BTreeMap;
use std::fmt;

use serde::de::{SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use toml::Spanned;

use super::command::in_shell;
use super::condition::{DrillCondition, FigureOf, HoldTime, Whom};
use super::fault::StepFault;
use super::names;
use super::probe::{self, ApplicationProbe};
use super::proof::FaultClaim;
use crate::model::grammar::{self, Grammar};
use crate::model::{Operation, values};
use crate::raft::NodeId;
use crate::util::text::{nearest, sanitize_str};
use crate::util::units::exact_duration;

/// How long a fault lasts if nothing else is said, in microseconds.
const TTL_US: u64 = 5_000_000;
/// The longest that one may last: nodes keep one for ten minutes at most.
pub const TTL_US_MAX: u64 = 9 * 60 * 1_000_000;
/// The shortest: less cannot be proved.
const TTL_US_MIN: u64 = 500_000;
/// How long the baseline is measured if nothing else is said.
const BASELINE_US: u64 = 2_000_000;
/// How long monitoring may take to notice if nothing else is said.
const ALERT_US: u64 = 30_000_000;
/// How long a drill may take if nothing else is said.
const TIME_BOX_US: u64 = 5 * 60 * 1_000_000;
/// The longest that it may take: for so long an attached session is armed.
pub const TIME_BOX_US_MAX: u64 = 14 * 60 * 1_000_000;
/// The default pause between two runs of a probe, its default timeout, and the least for both.
const PROBE_EVERY_US: u64 = 500_000;
const PROBE_TIMEOUT_US: u64 = 2_000_000;
const PROBE_US_MIN: u64 = 10_000;
/// Clients, and operations a second of all together, if nothing else is said.
const CLIENTS: u64 = 4;
const RATE: u32 = 100;
/// The most of each: a drill is no benchmark, and its history must be judged.
pub const CLIENTS_MAX: u64 = 64;
pub const RATE_MAX: u32 = 2_000;
/// What must hold before and after, if nothing else is said.
const STEADY: [&str; 3] = ["leaders == 1", "in_sync == all", "writes_ok == 100%"];

/// What a drill may forbid besides operations.
pub const LOSE_QUORUM: &str = "lose-quorum";
/// The same of the leader.
pub const LOSE_LEADER: &str = "lose-leader";

/// A drill.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Drill {
    /// Its name.
    pub name: String,
    /// What is expected, in a sentence.
    pub hypothesis: String,
    /// The question behind it, for readers who are no engineers.
    pub why: Option<String>,
    /// The fewest nodes that it takes.
    pub nodes_min: u64,
    /// The only cluster on which it may run.
    pub cluster: Option<String>,
    /// Who gets what is to be done.
    pub owner: Option<String>,
    /// Of its random choices.
    pub seed: Option<u64>,
    /// Its weight in the score of a suite.
    pub severity: u64,
    /// How long it may take, in microseconds.
    pub time_box_us: u64,
    /// Faults at a time.
    pub max_faults: u64,
    /// What it must not do: operations, `lose-leader`, `lose-quorum`.
    pub never: Vec<String>,
    /// What must hold before and after.
    pub steady_state: Vec<DrillCondition>,
    /// What ends it at once.
    pub abort_if: Vec<DrillCondition>,
    /// How many clients it has.
    pub clients: u64,
    /// Operations a second of all clients together.
    pub rate: u32,
    /// How long the baseline is measured, in microseconds.
    pub baseline_us: u64,
    /// What is expected of each fault is computed before, and compared with what happened.
    pub forecast: bool,
    /// What a person is asked before the first step.
    pub ask: Option<String>,
    /// Who should notice.
    pub alert: Option<ExpectedAlert>,
    /// The steps, one after another.
    pub steps: Vec<Step>,
    pub probes: Vec<ApplicationProbe>,
    /// The longest election timeout of another engine that its time limits allow for.
    pub timed_for_us: Option<u64>,
}

/// Monitoring is to notice the first fault.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExpectedAlert {
    /// A command for the shell, which exits with an error code as soon as monitoring has noticed.
    pub run: String,
    /// How long that may take, in microseconds.
    pub within_us: u64,
}

/// When a step begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    /// As soon as the former is over.
    Now,
    /// So many microseconds after the steps began.
    At(u64),
    /// When this holds.
    When(DrillCondition),
}

/// A step of a drill.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    /// What it is, for people.
    pub note: String,
    /// When it begins.
    pub start: Start,
    /// What is done before the faults, with the same names for nodes: leadership is handed over, members change.
    pub prepare: Vec<String>,
    /// The faults, in the grammar of operations, where `leader`, `follower`, `follower2` … may stand for nodes.
    pub faults: Vec<String>,
    /// What is done while they are in force, with the same names: leadership is handed over, members change.
    pub meanwhile: Vec<String>,
    /// How long they last, in microseconds.
    pub ttl_us: u64,
    /// What must hold while they are in force.
    pub expect: Vec<DrillCondition>,
    /// What must hold when they are over.
    pub after: Vec<DrillCondition>,
    /// What is written down while they are in force.
    pub figures: Vec<FigureOf>,
    /// It begins when somebody presses Enter.
    pub manual: bool,
}

/// Why a file is no drill.
#[derive(Debug, thiserror::Error)]
pub enum DrillFileError {
    /// It is no TOML, or has a name that is not known.
    #[error(transparent)]
    Toml(#[from] toml::de::Error),
    /// A value cannot be.
    #[error("{why}")]
    Value {
        /// Where in the text, in bytes.
        at: usize,
        /// Why, and what to write.
        why: String,
    },
}

/// One text or several.
#[derive(Clone, Debug)]
struct Texts(Vec<String>);

impl<'de> Deserialize<'de> for Texts {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Any;
        impl<'de> Visitor<'de> for Any {
            type Value = Texts;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a string or a list of strings")
            }

            fn visit_str<E>(self, text: &str) -> Result<Texts, E> {
                Ok(Texts(vec![text.to_owned()]))
            }

            fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Texts, A::Error> {
                let mut texts = Vec::new();
                while let Some(text) = list.next_element()? {
                    texts.push(text);
                }
                Ok(Texts(texts))
            }
        }
        deserializer.deserialize_any(Any)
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
    lasts: Option<Text>,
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
    prepare: Option<Spanned<Texts>>,
    meanwhile: Option<Spanned<Texts>>,
    fault: Spanned<Texts>,
    ttl: Option<Text>,
    #[serde(default)]
    expect: Vec<Text>,
    #[serde(default)]
    after: Vec<Text>,
    #[serde(default)]
    figures: Vec<Text>,
    #[serde(default)]
    manual: bool,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct ProbeTable {
    run: Option<String>,
    url: Option<String>,
    every: Option<Text>,
    timeout: Option<Text>,
}

type Read<T> = Result<T, DrillFileError>;

fn wrong<T>(at: usize, why: impl Into<String>) -> Read<T> {
    Err(DrillFileError::Value { at, why: why.into() })
}

fn time(text: Option<&Text>, usual_us: u64, least_us: u64, most_us: u64) -> Read<u64> {
    let Some(text) = text else { return Ok(usual_us) };
    let at = text.span().start;
    let us = values::duration(text.get_ref()).or_else(|error| wrong(at, error.to_string()))?;
    if (least_us..=most_us).contains(&us) {
        return Ok(us);
    }
    wrong(
        at,
        format!(
            "`{}` is out of range: write a time from {} to {}",
            sanitize_str(text.get_ref()),
            exact_duration(least_us),
            exact_duration(most_us)
        ),
    )
}

fn number<T: Copy + PartialOrd + From<u8> + fmt::Display>(given: Option<&Spanned<T>>, usual: T, most: T) -> Read<T> {
    let Some(given) = given else { return Ok(usual) };
    let number = *given.get_ref();
    if number >= T::from(1) && number <= most {
        return Ok(number);
    }
    wrong(given.span().start, format!("expected a number from 1 to {most}"))
}

fn condition(text: &Text) -> Read<DrillCondition> {
    text.get_ref().parse().or_else(|error: super::condition::ConditionError| wrong(text.span().start, error.0))
}

/// Conditions that are asked when there may be no step.
fn outside_steps(texts: &[Text]) -> Read<Vec<DrillCondition>> {
    let one = |text: &Text| {
        let condition = condition(text)?;
        if condition.needs_step() {
            let why = format!("`{condition}` refers to a step: use it only in expect or after");
            return wrong(text.span().start, why);
        }
        if matches!(condition.timing, HoldTime::Within(_) | HoldTime::Always) {
            let why =
                format!("`{condition}`: `within` and `always` are not allowed here: use `for` or no time qualifier");
            return wrong(text.span().start, why);
        }
        Ok(condition)
    };
    texts.iter().map(one).collect()
}

/// `">=3"`, or `3`, which means the same: more nodes do no harm.
fn nodes(value: Option<&Spanned<toml::Value>>) -> Read<u64> {
    let Some(value) = value else { return Ok(3) };
    let text = value.get_ref().as_str().map_or_else(|| value.get_ref().to_string(), str::to_owned);
    match text.trim().trim_start_matches(">=").trim().parse() {
        Ok(nodes @ 1..=25) => Ok(nodes),
        _ => wrong(
            value.span().start,
            format!("`{}` is not a valid node count from 1 to 25: write \">=3\"", sanitize_str(&text)),
        ),
    }
}

fn never(texts: &[Text]) -> Read<Vec<String>> {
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
    let one = |text: &Text| {
        let word = text.get_ref().as_str();
        if known.contains(&word) {
            return Ok(word.to_owned());
        }
        let meant = nearest(word, &known).map(|meant| format!("did you mean `{meant}`?"));
        let meant = meant.unwrap_or_else(|| format!("expected one of {}", known.join(", ")));
        wrong(text.span().start, format!("`{}` is not valid in `never`: {meant}", sanitize_str(word)))
    };
    texts.iter().map(one).collect()
}

/// The error of a word that was to be a role, and is written wrong.
fn misspelt_role(text: &str) -> Option<String> {
    // The first word is the fault.
    let mut words = text.split(|c: char| !c.is_ascii_alphanumeric()).skip(1).filter(|word| word.len() > 3);
    let one = |word: &str| Some((word.to_owned(), nearest(word, &["follower", "leader"])?));
    let (word, meant) = words.find_map(one)?;
    Some(format!("`{}` is not a valid target: did you mean `{meant}`?", sanitize_str(&word)))
}

/// Checks a fault with names in place of the roles that are filled in later.
fn fault(text: &str, ttl_us: u64) -> Result<(), String> {
    let nodes: Vec<_> = (1..=25).map(NodeId).collect();
    let text = names::fill(text, &nodes, names::new_node(&nodes)).map_err(|error| error.0)?;
    let fault = StepFault::parse(&text, Grammar::default()).map_err(|why| misspelt_role(&text).unwrap_or(why))?;
    let claim = FaultClaim::of_step(&fault, &nodes).map_err(|why| format!("`{}`: {why}", sanitize_str(&text)))?;
    if ttl_us < claim.takes_us() {
        let least = exact_duration(claim.takes_us());
        return Err(format!("`{}` must last for at least {least} to be verified: raise ttl", sanitize_str(&text)));
    }
    Ok(())
}

/// Checks what is done before a fault, or while it is in force, in the same way.
fn preparation(text: &str) -> Result<(), String> {
    let nodes: Vec<_> = (1..=25).map(NodeId).collect();
    let text = names::fill(text, &nodes, names::new_node(&nodes)).map_err(|error| error.0)?;
    match grammar::parse(&text).map_err(|error| error.sentence)? {
        Operation::Transfer(_) | Operation::Members(_) => Ok(()),
        _ => Err(format!("`{}`: only transfer, step-down and member are allowed here", sanitize_str(&text))),
    }
}

fn preparations(texts: Option<&Spanned<Texts>>) -> Read<Vec<String>> {
    let Some(texts) = texts else { return Ok(Vec::new()) };
    let at = texts.span().start;
    texts.get_ref().0.iter().try_for_each(|text| preparation(text).or_else(|why| wrong(at, why)))?;
    Ok(texts.get_ref().0.clone())
}

fn step(number: usize, table: &Spanned<StepTable>, max_faults: u64) -> Read<Step> {
    let table = table.get_ref();
    let StepTable { note, when, at, fault: faults, ttl, expect, after, figures, manual, .. } = table;
    let (prepare, meanwhile) = (preparations(table.prepare.as_ref())?, preparations(table.meanwhile.as_ref())?);
    let start = match (when, at) {
        (Some(_), Some(at)) => return wrong(at.span().start, "a step can have `when` or `at`, not both"),
        (Some(when), None) => Start::When(outside_steps(std::slice::from_ref(when))?[0]),
        (None, Some(_)) => Start::At(time(at.as_ref(), 0, 0, TTL_US_MAX)?),
        (None, None) => Start::Now,
    };
    let (place, faults) = (faults.span().start, &faults.get_ref().0);
    if faults.is_empty() || faults.len() as u64 > max_faults {
        let count = faults.len();
        return wrong(place, format!("the step has {count} faults, but max_faults allows 1 to {max_faults}"));
    }
    let ttl_us = time(ttl.as_ref(), TTL_US, TTL_US_MIN, TTL_US_MAX)?;
    faults.iter().try_for_each(|text| fault(text, ttl_us).or_else(|why| wrong(place, why)))?;
    let during = |text: &Text| {
        let condition = condition(text)?;
        match condition.timing {
            HoldTime::Within(us) | HoldTime::For(us) if us > ttl_us => {
                let ttl = exact_duration(ttl_us);
                wrong(
                    text.span().start,
                    format!("`{condition}` takes longer than the fault, which lasts {ttl}: raise ttl"),
                )
            }
            _ => Ok(condition),
        }
    };
    let afterwards = |text: &Text| {
        let condition = condition(text)?;
        match condition.timing {
            HoldTime::Always => wrong(text.span().start, "`always` is not allowed in `after`: write `for 2s`"),
            _ => Ok(condition),
        }
    };
    let figure = |text: &Text| {
        text.get_ref().parse().or_else(|error: super::condition::ConditionError| wrong(text.span().start, error.0))
    };
    Ok(Step {
        note: note.as_deref().map_or_else(|| format!("step {number}"), one_line),
        start,
        prepare,
        meanwhile,
        faults: faults.clone(),
        ttl_us,
        expect: expect.iter().map(during).collect::<Read<_>>()?,
        after: after.iter().map(afterwards).collect::<Read<_>>()?,
        figures: figures.iter().map(figure).collect::<Read<_>>()?,
        manual: *manual,
    })
}

fn alert(table: &AlertTable) -> Read<ExpectedAlert> {
    let run = table.run.get_ref().trim().to_owned();
    if run.is_empty() {
        let why = "a command is missing: set one that exits with an error code when the alert fires";
        return wrong(table.run.span().start, why);
    }
    Ok(ExpectedAlert { run, within_us: time(table.within.as_ref(), ALERT_US, TTL_US_MIN, TTL_US_MAX)? })
}

fn question(text: &Text) -> Read<String> {
    let question = text.get_ref().trim();
    if question.is_empty() || question != sanitize_str(question) {
        return wrong(text.span().start, "a question is missing: write \"Who leads in 2 s? How many writes fail?\"");
    }
    Ok(one_line(question))
}

/// Free text as one printable line. CI systems take a line that starts with `::` or contains `##` for a command.
pub(super) fn one_line(text: &str) -> String {
    let line = sanitize_str(&text.split_whitespace().collect::<Vec<_>>().join(" "));
    let line = if line.contains("##") { line.replace('#', "# ") } else { line };
    if line.starts_with("::") { format!("\"{line}\"") } else { line }
}

fn probe(name: &Text, table: &ProbeTable) -> Read<ApplicationProbe> {
    let at = name.span().start;
    let command = match (&table.run, &table.url) {
        (Some(run), None) if !run.trim().is_empty() => in_shell(run),
        (None, Some(url)) if url.starts_with("http://") || url.starts_with("https://") => probe::request(url),
        _ => return wrong(at, "a probe needs either run = \"COMMAND\" or url = \"http://HOST/PATH\""),
    };
    Ok(ApplicationProbe {
        name: name.get_ref().parse().or_else(|why: String| wrong(at, why))?,
        command,
        every_us: time(table.every.as_ref(), PROBE_EVERY_US, PROBE_US_MIN, TTL_US_MAX)?,
        timeout_us: time(table.timeout.as_ref(), PROBE_TIMEOUT_US, PROBE_US_MIN, TTL_US_MAX)?,
    })
}

/// Reads the probes, and checks that conditions name no others.
fn probes(file: &DrillFile) -> Read<Vec<ApplicationProbe>> {
    let probes: Vec<_> = file.probe.iter().map(|(name, table)| probe(name, table)).collect::<Read<_>>()?;
    let steps = file.step.iter().map(Spanned::get_ref);
    let of_steps = steps.flat_map(|step| step.when.iter().chain(&step.expect).chain(&step.after));
    let drill = file.drill.get_ref();
    for text in drill.steady_state.iter().flatten().chain(&drill.abort_if).chain(of_steps) {
        if let Some(Whom::Probe(name)) = condition(text)?.whom
            && probes.iter().all(|probe| probe.name != name)
        {
            return wrong(text.span().start, format!("there is no probe `{name}`: define it under [probe.{name}]"));
        }
    }
    Ok(probes)
}

pub(super) fn default_steady_state() -> Vec<DrillCondition> {
    STEADY.iter().filter_map(|text| text.parse().ok()).collect()
}

/// Reads a drill.
pub fn parse(text: &str) -> Result<Drill, DrillFileError> {
    let mut at = 0;
    for line in text.split_inclusive('\n') {
        if line.trim() == "[step]" {
            return wrong(at, "steps are an array of tables: write [[step]]");
        }
        at += line.len();
    }
    let file: DrillFile = toml::from_str(text)?;
    let probes = probes(&file)?;
    let (place, table) = (file.drill.span().start, file.drill.into_inner());
    let name = table.name.get_ref().trim().to_owned();
    if name.is_empty() || name != sanitize_str(&name) {
        return wrong(
            table.name.span().start,
            format!("a drill needs a printable name, not `{}`", sanitize_str(table.name.get_ref())),
        );
    }
    let max_faults = number(table.max_faults.as_ref(), 1, 25)?;
    let steps: Vec<_> =
        (1..).zip(&file.step).map(|(number, table)| step(number, table, max_faults)).collect::<Read<_>>()?;
    if steps.is_empty() {
        return wrong(place, "a drill needs at least one [[step]]: add one with a fault and an expectation");
    }
    if let Some(step) = steps.iter().position(|step| step.expect.is_empty() && step.after.is_empty()) {
        let why = "a step needs at least one expectation: write expect = [\"leaders == 1 within 2s\"]";
        return wrong(file.step.get(step).map_or(place, |table| table.span().start), why);
    }
    let steady_state = match &table.steady_state {
        Some(texts) => outside_steps(texts)?,
        None => default_steady_state(),
    };
    Ok(Drill {
        name: one_line(&name),
        hypothesis: one_line(&table.hypothesis),
        why: table.why.as_deref().map(one_line),
        probes,
        timed_for_us: table.timed_for.as_ref().map(|text| time(Some(text), 0, 1_000, TTL_US_MAX)).transpose()?,
        nodes_min: nodes(table.nodes.as_ref())?,
        cluster: table.cluster.as_deref().map(sanitize_str),
        owner: table.owner.as_deref().map(one_line),
        seed: table.seed,
        severity: number(table.severity.as_ref(), 1, 100)?,
        time_box_us: time(table.time_box.as_ref(), TIME_BOX_US, TTL_US_MIN, TIME_BOX_US_MAX)?,
        max_faults,
        never: never(&table.never)?,
        steady_state,
        abort_if: outside_steps(&table.abort_if)?,
        clients: number(file.load.clients.as_ref(), CLIENTS, CLIENTS_MAX)?,
        rate: number(file.load.rate.as_ref(), RATE, RATE_MAX)?,
        baseline_us: time(file.baseline.lasts.as_ref(), BASELINE_US, TTL_US_MIN, TTL_US_MAX)?,
        forecast: file.forecast.computed.unwrap_or(true),
        ask: file.forecast.ask.as_ref().map(question).transpose()?,
        alert: file.alert.as_ref().map(alert).transpose()?,
        steps,
    })
}
