//! What plain output writes: one sentence a line, or one JSON object a line.
//!
//! Sentences: `00:01.230 n3 leads term 8 …` tells what happened at which cluster time; an answer begins with `= ` where
//! the operator got what was asked for and with `! ` where not, on each of its lines.
//!
//! JSON: the field `e` says what an object is. Fields are only ever added; unknown is `null`; nodes are strings (`"n3"`);
//! times are microseconds of cluster time.
//!
//! | `e` | fields besides `e` and `version` |
//! | --- | --- |
//! | `start` | `program`, `cluster`, `nodes` (a list), `seed`, `pace`, `data`, and `values_masked` where they are |
//! | `event` | `number`, `at_us`, `at` (the time of day in UTC, where it is known), `severity` (`info` `notice` `warn` `error`), `node`, `term`, `what` (dense), `text` (a sentence) |
//! | `answer` | `line`, `command`, `ok`, `kind` (`done` `applied` `value` `not_applied` `unknown` `status` `refused` `timed_out` `wrong`), `text`, and where they apply `code` (of what is no success, listed in `docs/reference/formats.md`), `index`, `term`, `node`, `reply`, `swapped` (of a compare-and-swap), `took_us`, `status` (`insight/report/status.rs`) |
//! | `missed` | `count` of events that the reader of the output was too slow for |
//!
//! Kept true: nothing that a terminal would obey is in a line; one call gives whole lines.
//! Not here: when a line is written (`plain.rs`), the words of an event (`model/narrate.rs`).

use std::borrow::Cow;
use std::time::Duration;

use serde::Serialize;

use crate::insight;
use crate::insight::report::VERSION;
use crate::insight::report::forecast::ForecastDocument;
use crate::insight::report::status::StatusDocument;
use crate::insight::report::table::table;
use crate::machine::{CommandSet, ReplyValue};
use crate::model::grammar::Grammar;
use crate::model::narrate::{self, safe, sentence, severity};
use crate::model::{Answer, ClusterEvent, ClusterEventKind, ClusterView, RefusalCode, RunState};
use crate::node::ClientOutcome;
use crate::raft::NodeId;
use crate::tui::glyphs::{self, Glyphs};
use crate::util::text::{clip, is_safe, utc};
use crate::util::units::{clock, counted};

/// Most cells of a command that an answer repeats.
const COMMAND_CELLS: usize = 400;

/// How lines are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    Sentences,
    /// For people whose locale or terminal has ASCII only. What was written into the cluster stays as it is.
    AsciiSentences,
    Json,
}

/// A command as it was read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InputLine {
    /// Line of the input, counted from 1.
    pub line: u64,
    pub text: String,
}

impl Form {
    /// Sentences in the signs that this locale and terminal have.
    #[must_use]
    pub fn for_people() -> Self {
        let has_unicode = glyphs::has_unicode(|name| std::env::var(name).ok());
        if has_unicode { Self::Sentences } else { Self::AsciiSentences }
    }

    /// A sentence of ours in the signs of this form.
    #[must_use]
    pub fn spell(self, text: &str) -> Cow<'_, str> {
        Glyphs::of(self == Self::AsciiSentences).spell(text)
    }

    /// The first line: what runs here.
    #[must_use]
    pub fn start(self, view: &ClusterView) -> String {
        let program = env!("CARGO_PKG_VERSION");
        let (name, data) = (safe(&view.name), safe(&view.data_dir));
        match self {
            Self::Sentences | Self::AsciiSentences => format!(
                "raft-tui {program}: cluster {name} of {}, pace {}, seed {}, data in {data}{}",
                counted(view.nodes.len(), "node", "nodes"),
                view.pace,
                view.seed,
                if view.session.values_masked { ", values are masked" } else { "" },
            ),
            Self::Json => json(&Start {
                e: "start",
                version: VERSION,
                program,
                cluster: name,
                nodes: view.nodes.iter().map(|node| node.id.to_string()).collect(),
                seed: view.seed,
                pace: view.pace.to_string(),
                data,
                values_masked: view.session.values_masked,
            }),
        }
    }

    /// A line for what happened, if it is worth one; `before` is what was told of the node's incarnation before,
    /// `unix_us` the time of day in microseconds since 1970.
    #[must_use]
    pub fn happened(self, happened: &ClusterEvent, before: Option<&RunState>, unix_us: Option<u64>) -> Option<String> {
        let returned = || match (&happened.what, before) {
            (ClusterEventKind::RunState { node, run_state }, Some(before)) => {
                narrate::returned(*node, before, run_state)
            }
            _ => None,
        };
        let text = sentence(happened).or_else(returned)?;
        Some(match self {
            Self::Sentences | Self::AsciiSentences => format!("{} {}", clock(happened.at_us), self.spell(&text)),
            Self::Json => {
                let (node, term, what) = match &happened.what {
                    ClusterEventKind::Node { node, event } => {
                        (Some(*node), Some(event.term.0), safe(&event.kind.to_string()))
                    }
                    ClusterEventKind::RunState { node, run_state } => (Some(*node), None, run_state.name().to_owned()),
                    ClusterEventKind::Note { node, .. } => (Some(*node), None, "note".to_owned()),
                    ClusterEventKind::Polled { node, .. } => (Some(*node), None, "polled".to_owned()),
                    ClusterEventKind::Applied { node, index, .. } => (Some(*node), None, format!("applied {index}")),
                    ClusterEventKind::Faults { .. } => (None, None, "faults".to_owned()),
                    ClusterEventKind::Dropped { from, to, kind, count } => {
                        (None, None, format!("dropped {from}>{to} {kind} {count}"))
                    }
                    ClusterEventKind::Clock { .. } => (None, None, "clock".to_owned()),
                    ClusterEventKind::Outage(outage) => (None, None, format!("outage {}", outage.for_us)),
                    ClusterEventKind::Forecast { .. } => (None, None, "forecast".to_owned()),
                };
                json(&Event {
                    e: "event",
                    version: VERSION,
                    number: happened.number,
                    at_us: happened.at_us,
                    at: unix_us.map(|us| utc(Duration::from_micros(us))),
                    severity: severity(happened).name(),
                    node: node.map(|node| node.to_string()),
                    term,
                    what,
                    text,
                })
            }
        })
    }

    /// What a command came to. `commands` describe the machine's replies.
    #[must_use]
    pub fn answered(self, asked: &InputLine, answer: &Answer, commands: &'static dyn CommandSet) -> String {
        self.answered_as(None, asked, answer, commands)
    }

    /// The same with what was forecast of it, for programs.
    #[must_use]
    pub fn answered_as(
        self,
        forecast: Option<ForecastDocument>,
        asked: &InputLine,
        answer: &Answer,
        commands: &'static dyn CommandSet,
    ) -> String {
        let text = match answer {
            Answer::Status(view) => insight::summary(view),
            answer => narrate::answer_with(answer, commands),
        };
        match self {
            Self::Sentences | Self::AsciiSentences => {
                let mark = if answer.is_success(commands) { '=' } else { '!' };
                let mut lines = format!("{mark} {}: {text}", clip(&echo(asked, commands), COMMAND_CELLS));
                if let Answer::Status(view) = answer {
                    for line in table(view) {
                        lines.push_str("\n= ");
                        lines.push_str(&self.spell(line.trim_end()));
                    }
                }
                lines
            }
            Self::Json => {
                let mut object =
                    Answered::new(echo(asked, commands), asked.line, answer.is_success(commands), kind(answer), text);
                object.forecast = forecast;
                match answer {
                    Answer::Client { outcome, node, took_us } => object.add_outcome(outcome, *node, *took_us, commands),
                    Answer::Status(view) => object.status = Some(StatusDocument::for_answer(view)),
                    Answer::Done(_) => {}
                    Answer::TimedOut { .. } => object.code = Some(RefusalCode::TimedOut.name()),
                    Answer::Refused { code, .. } => object.code = Some(code.name()),
                }
                json(&object)
            }
        }
    }

    /// A line that is no command, or cannot be carried out here; `why` is safe to print.
    #[must_use]
    pub fn wrong(self, asked: &InputLine, why: &str) -> String {
        match self {
            Self::Sentences | Self::AsciiSentences => {
                format!("! {}: {why}", clip(&safe(asked.text.trim()), COMMAND_CELLS))
            }
            Self::Json => {
                let command = safe(asked.text.trim());
                let answered = Answered::new(command, asked.line, false, "wrong", why.to_owned());
                json(&Answered { code: Some(RefusalCode::Invalid.name()), ..answered })
            }
        }
    }

    /// All commands that begin with this word, or all; `None` where there is none.
    #[must_use]
    pub fn help(self, asked: &InputLine, grammar: Grammar, about: &str) -> Option<String> {
        let is_meant = |usage: &str| about.is_empty() || usage.split_whitespace().next() == Some(about);
        let all = || {
            let own = [("help", "show this list; `help COMMAND` shows details".into())];
            grammar.help().chain(own).filter(|(usage, _)| is_meant(usage))
        };
        all().next()?;
        let width = all().map(|(usage, _)| usage.len()).max().unwrap_or_default();
        let lines = all().map(|(usage, meaning)| format!("{usage:width$}  {meaning}"));
        Some(match self {
            Self::Sentences | Self::AsciiSentences => {
                lines.map(|line| format!("= {}", self.spell(&line))).collect::<Vec<_>>().join("\n")
            }
            Self::Json => {
                let lines = lines.collect::<Vec<_>>().join("\n");
                json(&Answered::new(safe(asked.text.trim()), asked.line, true, "done", lines))
            }
        })
    }

    /// Events that were not written, because nobody took the lines fast enough.
    #[must_use]
    pub fn missed(self, count: u64) -> String {
        match self {
            Self::Sentences | Self::AsciiSentences => {
                format!("({count} events were dropped: the output is read too slowly)")
            }
            Self::Json => json(&Missed { e: "missed", version: VERSION, count }),
        }
    }
}

/// A line so that it can be typed again and means the same: as it was typed, or with what could hide written out between
/// quotes.
fn echo(asked: &InputLine, commands: &'static dyn CommandSet) -> String {
    let typed = asked.text.trim();
    if is_safe(typed) {
        return typed.to_owned();
    }
    let grammar = Grammar::new(commands);
    grammar.parse(typed).map_or_else(|_| safe(typed), |operation| grammar.print(&operation))
}

/// Nothing here can fail to be written: no maps with odd keys, no numbers that JSON does not have.
fn json(value: &impl Serialize) -> String {
    serde_json::to_string(value).unwrap_or_default()
}

const fn kind(answer: &Answer) -> &'static str {
    match answer {
        Answer::Done(_) => "done",
        Answer::Client { outcome, .. } => match outcome {
            ClientOutcome::Applied { .. } => "applied",
            ClientOutcome::Value { .. } => "value",
            ClientOutcome::Unknown { .. } | ClientOutcome::SessionExpired => "unknown",
            ClientOutcome::NotApplied { .. }
            | ClientOutcome::ReadFailed { .. }
            | ClientOutcome::NotLeader { .. }
            | ClientOutcome::Busy { .. } => "not_applied",
        },
        Answer::Status(_) => "status",
        Answer::Refused { .. } => "refused",
        Answer::TimedOut { .. } => "timed_out",
    }
}

#[derive(Serialize)]
struct Start {
    e: &'static str,
    version: u32,
    program: &'static str,
    cluster: String,
    nodes: Vec<String>,
    seed: u64,
    pace: String,
    data: String,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    values_masked: bool,
}

#[derive(Serialize)]
struct Event {
    e: &'static str,
    version: u32,
    number: u64,
    at_us: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    at: Option<String>,
    severity: &'static str,
    node: Option<String>,
    term: Option<u64>,
    what: String,
    text: String,
}

#[derive(Serialize)]
struct Missed {
    e: &'static str,
    version: u32,
    count: u64,
}

#[derive(Serialize)]
struct Answered {
    e: &'static str,
    version: u32,
    line: u64,
    command: String,
    ok: bool,
    kind: &'static str,
    text: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    code: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    index: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    term: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    node: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    reply: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    swapped: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    took_us: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    status: Option<StatusDocument>,
    #[serde(skip_serializing_if = "Option::is_none")]
    forecast: Option<ForecastDocument>,
}

impl Answered {
    fn add_outcome(&mut self, outcome: &ClientOutcome, node: Option<NodeId>, took_us: u64, commands: &dyn CommandSet) {
        let (index, reply) = match outcome {
            ClientOutcome::Applied { position, reply } => {
                self.term = Some(position.term.0);
                (position.index, reply)
            }
            ClientOutcome::Value { index, reply } => {
                self.node = node.map(|node| node.to_string());
                (*index, reply)
            }
            _ => {
                self.code = RefusalCode::of_client(outcome).map(RefusalCode::name);
                return;
            }
        };
        if let ReplyValue::Refused(_) = commands.reply_value(reply) {
            self.code = Some(RefusalCode::Rejected.name());
        }
        self.swapped = commands.swapped(reply);
        (self.index, self.reply, self.took_us) =
            (index.non_zero(), Some(commands.describe_reply(reply)), Some(took_us));
    }

    fn new(command: String, line: u64, ok: bool, kind: &'static str, text: String) -> Self {
        Self {
            e: "answer",
            version: VERSION,
            line,
            command,
            ok,
            kind,
            text,
            code: None,
            index: None,
            term: None,
            node: None,
            reply: None,
            swapped: None,
            took_us: None,
            status: None,
            forecast: None,
        }
    }
}
