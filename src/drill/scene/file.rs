//! Parses scene files, which are described in `docs/reference/scene-files.md`.
//!
//! Unknown keys, operations and conditions are rejected with their position in the file.

use std::collections::BTreeMap;

use serde::Deserialize;
use toml::Spanned;

use super::aliases::Aliases;
use crate::diagnosis::entries::Cell;
use crate::drill::spec::condition::{ConditionError, DrillCondition, Subject, TimeQualifier};
use crate::drill::spec::file::{DrillFileError, ParseResult, error_at, parse_label};
use crate::drill::spec::names;
use crate::drill::verify::evaluate::{EntryTest, Fact};
use crate::model::grammar::Grammar;
use crate::model::{Operation, values};
use crate::raft::NodeId;
use crate::util::text::sanitize_str;

/// A validated scene definition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Scene {
    pub title: String,
    /// The relevant section of the Raft paper, such as `§5.2`.
    pub paper: Option<String>,
    /// Whether the scene starts from the state in which the previous scene ended.
    pub continues: bool,
    /// Whether the logs take priority over the diagram on a small screen.
    pub shows_logs: bool,
    /// The minimum cluster size.
    pub min_nodes: usize,
    pub steps: Vec<SceneStep>,
}

/// The part of a scene between two key presses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SceneStep {
    /// The caption shown while the step runs.
    pub caption: String,
    /// The caption shown when the step is complete.
    pub result_caption: Option<String>,
    /// The speaker's notes.
    pub notes: Option<String>,
    pub question: Option<AudienceQuestion>,
    /// The operations to run in order, waiting for each response.
    pub run: Vec<String>,
    /// The operations to send after `run`, without waiting for responses.
    pub send: Vec<String>,
    /// The conditions that must hold for the step to be complete.
    pub until: Vec<String>,
    /// The claims that the captions make. Each is a phrase from a caption, with the conditions that
    /// verify it.
    pub facts: Vec<(String, Vec<String>)>,
    /// Whether the cluster's clock is stopped when the step is complete.
    pub pauses: bool,
}

/// What the audience is asked before a step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AudienceQuestion {
    pub text: String,
    pub answer: AnswerSource,
}

/// How the correct answer to a question is determined from the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AnswerSource {
    /// The answer is the leader at the end of the step.
    Leader,
    /// The answer is yes if this condition holds at the end of the step.
    Holds(String),
    /// A multiple-choice question. The correct choice is the one whose text appears in the last
    /// operation's response.
    Response(Vec<String>),
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct SceneFile {
    scene: SceneTable,
    #[serde(default)]
    step: Vec<Spanned<StepTable>>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct SceneTable {
    title: Text,
    paper: Option<Text>,
    #[serde(default)]
    continues: bool,
    #[serde(default)]
    logs: bool,
    nodes: Option<Spanned<usize>>,
}

type Text = Spanned<String>;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct StepTable {
    say: Text,
    then: Option<Text>,
    notes: Option<String>,
    ask: Option<Text>,
    holds: Option<Text>,
    #[serde(rename = "said")]
    choices: Option<Spanned<Vec<String>>>,
    #[serde(default)]
    run: Vec<Text>,
    #[serde(default)]
    send: Vec<Text>,
    #[serde(default)]
    until: Vec<Text>,
    #[serde(default)]
    facts: BTreeMap<String, Spanned<Vec<Text>>>,
    #[serde(default)]
    pause: bool,
}

/// Validates a caption and collapses it to one line.
fn parse_caption(text: &Text) -> ParseResult<String> {
    let at = text.span().start;
    let line = parse_label(text, "the text is empty")?;
    Aliases::check_placeholders(&line).or_else(|message| error_at(at, message))?;
    Ok(line)
}

/// Validates an operation, with sample nodes in place of its aliases and roles.
fn operation(text: &Text) -> ParseResult<String> {
    let at = text.span().start;
    let nodes = (1..=25).map(NodeId).collect::<Vec<_>>();
    let filled =
        Aliases::sample().fill(text.get_ref()).and_then(|text| names::resolve_roles(&text, &nodes, NodeId(26)));
    let filled = filled.or_else(|message| error_at(at, message.0))?;
    match Grammar::default().parse(&filled) {
        Ok(Operation::Quit | Operation::Arm { .. } | Operation::Disarm) => {
            error_at(at, format!("`{}` is not allowed in a scene", sanitize_str(text.get_ref())))
        }
        Ok(_) => Ok(text.get_ref().clone()),
        Err(error) => error_at(at, error.message),
    }
}

/// Validates a condition, with sample nodes in place of its aliases.
fn condition(text: &Text) -> ParseResult<String> {
    let at = text.span().start;
    let filled = Aliases::sample().fill(text.get_ref()).or_else(|message| error_at(at, message.0))?;
    let condition: DrillCondition = filled.parse().or_else(|message: ConditionError| error_at(at, message.0))?;
    if condition.metric.is_client_metric() || condition.subject == Some(Subject::Target) {
        return error_at(at, format!("`{condition}` refers to a drill's clients or fault, which scenes do not have"));
    }
    if let Some(name) = condition.subjects().find(|subject| matches!(subject, Subject::Member(_))) {
        return error_at(at, format!("`{name}` is not a node: write n1"));
    }
    if matches!(condition.timing, TimeQualifier::Within(_) | TimeQualifier::Always) {
        return error_at(
            at,
            format!("`{condition}`: scenes do not support `within` or `always`: remove the time qualifier"),
        );
    }
    Ok(text.get_ref().clone())
}

fn question(table: &StepTable) -> ParseResult<Option<AudienceQuestion>> {
    let Some(ask) = &table.ask else {
        let stray = table.holds.as_ref().map(Spanned::span).or_else(|| Some(table.choices.as_ref()?.span()));
        return stray.map_or(Ok(None), |span| error_at(span.start, "an answer needs a question: write ask = \"…?\""));
    };
    let answer = match (&table.holds, &table.choices) {
        (None, None) => AnswerSource::Leader,
        (Some(holds), None) => AnswerSource::Holds(condition(holds)?),
        (None, Some(said)) if (2..=9).contains(&said.get_ref().len()) => AnswerSource::Response(said.get_ref().clone()),
        (None, Some(said)) => return error_at(said.span().start, "`said` must list two to nine answers"),
        (Some(holds), Some(_)) => {
            return error_at(holds.span().start, "a question can have `holds` or `said`, not both");
        }
    };
    if matches!(answer, AnswerSource::Response(_)) && table.run.is_empty() {
        return error_at(
            ask.span().start,
            "`said` checks the response to the last operation in `run`: add an operation",
        );
    }
    Ok(Some(AudienceQuestion { text: parse_caption(ask)?, answer }))
}

/// Checks that `phrase` appears in one of the step's captions, and that its conditions are valid.
fn fact(texts: &[&str], phrase: &str, conditions: &Spanned<Vec<Text>>) -> ParseResult<(String, Vec<String>)> {
    if !texts.iter().any(|text| text.contains(phrase)) {
        let message =
            format!("`{}` is not in `say` or `then`: quote the words that the fact is about", sanitize_str(phrase));
        return error_at(conditions.span().start, message);
    }
    let check = |text: &Text| {
        let at = text.span().start;
        match Aliases::sample().fill(text.get_ref()).or_else(|message| error_at(at, message.0))?.parse() {
            Ok(Fact::Condition(_)) => condition(text),
            Ok(_) => Ok(text.get_ref().clone()),
            Err(ConditionError(message)) => error_at(at, message),
        }
    };
    Ok((phrase.to_owned(), conditions.get_ref().iter().map(check).collect::<ParseResult<_>>()?))
}

fn step(table: &Spanned<StepTable>) -> ParseResult<SceneStep> {
    let table = table.get_ref();
    let say = parse_caption(&table.say)?;
    let then = table.then.as_ref().map(parse_caption).transpose()?;
    let texts = [&say, then.as_deref().unwrap_or_default()];
    Ok(SceneStep {
        facts: table
            .facts
            .iter()
            .map(|(phrase, conditions)| fact(&texts, phrase, conditions))
            .collect::<ParseResult<_>>()?,
        pauses: table.pause,
        caption: say,
        result_caption: then,
        notes: table.notes.as_ref().map(|notes| notes.trim().to_owned()),
        question: question(table)?,
        run: table.run.iter().map(operation).collect::<ParseResult<_>>()?,
        send: table.send.iter().map(operation).collect::<ParseResult<_>>()?,
        until: table.until.iter().map(condition).collect::<ParseResult<_>>()?,
    })
}

/// Parses and validates a scene file.
pub(crate) fn parse(text: &str) -> Result<Scene, DrillFileError> {
    let SceneFile { scene, step: steps } = toml::from_str(text)?;
    let title = parse_caption(&scene.title)?;
    if steps.is_empty() {
        return error_at(scene.title.span().start, "a scene needs at least one [[step]]: add one with `say`");
    }
    let min_nodes = scene.nodes.map_or(Ok(3), |nodes| match *nodes.get_ref() {
        count @ 1..=9 => Ok(count),
        _ => error_at(nodes.span().start, "`nodes` must be from 1 to 9"),
    })?;
    Ok(Scene {
        title,
        paper: scene.paper.as_ref().map(parse_caption).transpose()?,
        continues: scene.continues,
        shows_logs: scene.logs,
        min_nodes,
        steps: steps.iter().map(step).collect::<ParseResult<_>>()?,
    })
}

const ENTRY_STATES: [(&str, EntryTest); 4] = [
    ("committed", |cell| matches!(cell, Some(Cell::Committed(_) | Cell::Applied(_)))),
    ("uncommitted", |cell| matches!(cell, Some(Cell::Pending(_) | Cell::Conflict(_)))),
    ("conflicting", |cell| matches!(cell, Some(Cell::Conflict(_)))),
    ("missing", |cell| cell.is_none()),
];

impl std::str::FromStr for Fact {
    type Err = ConditionError;

    fn from_str(text: &str) -> Result<Self, ConditionError> {
        let node = |word: &str| values::node(word).map_err(|error| ConditionError(error.to_string()));
        Ok(match text.split_whitespace().collect::<Vec<_>>()[..] {
            [value, "is", state, "on", ref nodes @ ..] if !nodes.is_empty() => {
                let Some((_, test)) = ENTRY_STATES.into_iter().find(|(name, _)| *name == state) else {
                    return Err(ConditionError("a value can be committed, uncommitted, conflicting or missing".into()));
                };
                let nodes = if nodes == ["all"] { Ok(Vec::new()) } else { nodes.iter().copied().map(node).collect() };
                Self::Entry { value: value.to_owned(), test, nodes: nodes? }
            }
            [id, "has", count, "vote" | "votes"] if let Ok(count) = count.parse() => Self::Votes(node(id)?, count),
            [voter, "voted", "for", candidate] => Self::VotedFor(node(voter)?, node(candidate)?),
            [id, "has", "a", "snapshot"] => Self::HasSnapshot(node(id)?),
            [id, "is", "removed"] => Self::Removed(node(id)?),
            [from, "reaches", to] => Self::Reaches(node(from)?, node(to)?, true),
            [from, "cannot", "reach", to] => Self::Reaches(node(from)?, node(to)?, false),
            ["the", "answer", "has", word] => Self::Answer(word.to_owned()),
            _ => Self::Condition(text.parse()?),
        })
    }
}
