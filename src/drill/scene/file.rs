//! A scene as a TOML file (`docs/guide/presenting.md`). PURE.
//!
//! Kept true: a name, an operation or a condition that is not known is refused with its line, before anything moves.
//! Not here: what is shown of it (`tui/view/stage.rs`), the scenes that come with the program (`catalog.rs`).

use std::collections::BTreeMap;

use serde::Deserialize;
use toml::Spanned;

use super::cast::Cast;
use super::fact::SceneFact;
use crate::drill::condition::{ConditionError, DrillCondition, HoldTime, Whom};
use crate::drill::{DrillFileError, names};
use crate::model::Operation;
use crate::model::grammar::Grammar;
use crate::raft::NodeId;
use crate::util::text::sanitize_str;

/// A scene.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Scene {
    pub title: String,
    /// Where the paper speaks of it: `§5.2`.
    pub paper: Option<String>,
    /// It goes on from where the scene before it ends.
    pub continues: bool,
    /// It is about entries: on a small screen the logs get their rows before the picture.
    pub shows_logs: bool,
    /// The fewest nodes that it takes.
    pub nodes_min: usize,
    pub steps: Vec<SceneStep>,
}

/// What happens between two presses of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SceneStep {
    /// What the audience reads while it happens.
    pub say: String,
    /// What it reads when it has happened.
    pub then: Option<String>,
    /// What only the speaker reads.
    pub notes: Option<String>,
    /// What the audience is asked before.
    pub question: Option<AudienceQuestion>,
    /// Operations, one after another; each is answered before the next one.
    pub run: Vec<String>,
    /// Operations after them whose answers nobody waits for.
    pub send: Vec<String>,
    /// What must hold for it to have happened.
    pub until: Vec<String>,
    /// Parts of `say` and `then`, each with the conditions that make it true.
    pub facts: Vec<(String, Vec<String>)>,
    /// The clock stops when the step has happened.
    pub pauses: bool,
}

/// What the audience is asked before a step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AudienceQuestion {
    pub text: String,
    pub answer: RightAnswer,
}

/// Where the right answer comes from. The cluster gives it, never the file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RightAnswer {
    /// Whoever leads when the step has happened.
    Leader,
    /// Yes, if this holds by then.
    Holds(String),
    /// That one of these which is in the answer to the last operation.
    Said(Vec<String>),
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
    said: Option<Spanned<Vec<String>>>,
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

type Read<T> = Result<T, DrillFileError>;

fn wrong<T>(at: usize, why: impl Into<String>) -> Read<T> {
    Err(DrillFileError::Value { at, why: why.into() })
}

/// A text for the audience, on one line.
fn sentence(text: &Text) -> Read<String> {
    let (at, line) = (text.span().start, text.get_ref().split_whitespace().collect::<Vec<_>>().join(" "));
    if line.is_empty() || line != sanitize_str(&line) {
        return wrong(at, "the text is empty or contains unprintable characters");
    }
    Cast::check_sentence(&line).or_else(|why| wrong(at, why))?;
    Ok(line)
}

/// Checks an operation with names in place of the roles that are filled in later.
fn operation(text: &Text) -> Read<String> {
    let (at, nodes) = (text.span().start, (1..=25).map(NodeId).collect::<Vec<_>>());
    let filled = Cast::sample().fill(text.get_ref()).and_then(|text| names::fill(&text, &nodes, NodeId(26)));
    let filled = filled.or_else(|why| wrong(at, why.0))?;
    match Grammar::default().parse(&filled) {
        Ok(Operation::Quit | Operation::Arm { .. } | Operation::Disarm) => {
            wrong(at, format!("`{}` is not allowed in a scene", sanitize_str(text.get_ref())))
        }
        Ok(_) => Ok(text.get_ref().clone()),
        Err(error) => wrong(at, error.sentence),
    }
}

/// Checks a condition in the same way.
fn condition(text: &Text) -> Read<String> {
    let at = text.span().start;
    let filled = Cast::sample().fill(text.get_ref()).or_else(|why| wrong(at, why.0))?;
    let condition: DrillCondition = filled.parse().or_else(|why: ConditionError| wrong(at, why.0))?;
    if condition.figure.is_of_clients() || condition.whom == Some(Whom::Target) {
        return wrong(at, format!("`{condition}` refers to a drill's clients or fault, which scenes do not have"));
    }
    if matches!(condition.timing, HoldTime::Within(_) | HoldTime::Always) {
        return wrong(
            at,
            format!("`{condition}`: scenes do not support `within` or `always`: remove the time qualifier"),
        );
    }
    Ok(text.get_ref().clone())
}

fn question(table: &StepTable) -> Read<Option<AudienceQuestion>> {
    let Some(ask) = &table.ask else {
        let stray = table.holds.as_ref().map(Spanned::span).or_else(|| Some(table.said.as_ref()?.span()));
        return stray.map_or(Ok(None), |span| wrong(span.start, "an answer needs a question: write ask = \"…?\""));
    };
    let answer = match (&table.holds, &table.said) {
        (None, None) => RightAnswer::Leader,
        (Some(holds), None) => RightAnswer::Holds(condition(holds)?),
        (None, Some(said)) if (2..=9).contains(&said.get_ref().len()) => RightAnswer::Said(said.get_ref().clone()),
        (None, Some(said)) => return wrong(said.span().start, "`said` must list two to nine answers"),
        (Some(holds), Some(_)) => return wrong(holds.span().start, "a question can have `holds` or `said`, not both"),
    };
    if matches!(answer, RightAnswer::Said(_)) && table.run.is_empty() {
        return wrong(ask.span().start, "`said` checks the response to the last operation in `run`: add an operation");
    }
    Ok(Some(AudienceQuestion { text: sentence(ask)?, answer }))
}

/// Checks that `words` are in one of the step's texts, and that its conditions can be read.
fn fact(texts: &[&str], words: &str, conditions: &Spanned<Vec<Text>>) -> Read<(String, Vec<String>)> {
    if !texts.iter().any(|text| text.contains(words)) {
        let why =
            format!("`{}` is not in `say` or `then`: quote the words that the fact is about", sanitize_str(words));
        return wrong(conditions.span().start, why);
    }
    let check = |text: &Text| {
        let at = text.span().start;
        match Cast::sample().fill(text.get_ref()).or_else(|why| wrong(at, why.0))?.parse() {
            Ok(SceneFact::Condition(_)) => condition(text),
            Ok(_) => Ok(text.get_ref().clone()),
            Err(ConditionError(why)) => wrong(at, why),
        }
    };
    Ok((words.to_owned(), conditions.get_ref().iter().map(check).collect::<Read<_>>()?))
}

fn step(table: &Spanned<StepTable>) -> Read<SceneStep> {
    let table = table.get_ref();
    let (say, then) = (sentence(&table.say)?, table.then.as_ref().map(sentence).transpose()?);
    let texts = [&say, then.as_deref().unwrap_or_default()];
    Ok(SceneStep {
        facts: table.facts.iter().map(|(words, conditions)| fact(&texts, words, conditions)).collect::<Read<_>>()?,
        pauses: table.pause,
        say,
        then,
        notes: table.notes.as_ref().map(|notes| notes.trim().to_owned()),
        question: question(table)?,
        run: table.run.iter().map(operation).collect::<Read<_>>()?,
        send: table.send.iter().map(operation).collect::<Read<_>>()?,
        until: table.until.iter().map(condition).collect::<Read<_>>()?,
    })
}

/// Reads a scene.
pub fn parse(text: &str) -> Result<Scene, DrillFileError> {
    let SceneFile { scene, step: steps } = toml::from_str(text)?;
    let title = sentence(&scene.title)?;
    if steps.is_empty() {
        return wrong(scene.title.span().start, "a scene needs at least one [[step]]: add one with `say`");
    }
    let nodes_min = scene.nodes.map_or(Ok(3), |nodes| match *nodes.get_ref() {
        count @ 1..=9 => Ok(count),
        _ => wrong(nodes.span().start, "`nodes` must be from 1 to 9"),
    })?;
    Ok(Scene {
        title,
        paper: scene.paper.as_ref().map(sentence).transpose()?,
        continues: scene.continues,
        shows_logs: scene.logs,
        nodes_min,
        steps: steps.iter().map(step).collect::<Read<_>>()?,
    })
}
