//! Formats events and responses as lines of text or JSON.
//!
//! In text, an event starts with its cluster time, as in `00:01.230 n3 leads term 8`. Each line of
//! a response starts with `= ` on success, and with `! ` on failure.
//!
//! In JSON, the field `e` holds the kind of object: `start`, `event`, `answer` or `missed`. Fields
//! are only ever added, and unknown values are `null`. `docs/reference/formats.md` lists the
//! fields.
//!
//! Every function returns complete lines without terminal control characters.

use std::borrow::Cow;

use serde::Serialize;

use crate::diagnosis;
use crate::diagnosis::report::VERSION;
use crate::diagnosis::report::forecast::ForecastDocument;
use crate::diagnosis::report::status::StatusDocument;
use crate::diagnosis::report::table::{LastColumns, table, table_with};
use crate::machine::{CommandSet, ReplyValue};
use crate::model::grammar::Grammar;
use crate::model::kind::{Kind, Trait};
use crate::model::narrate::{self, describe_event, safe, severity};
use crate::model::{Answer, ClusterEvent, ClusterEventKind, ClusterView, RefusalCode, RunState};
use crate::node::ClientOutcome;
use crate::raft::NodeId;
use crate::tui::glyphs::{self, Glyphs};
use crate::util::text::{clip, is_safe, utc};
use crate::util::time::UnixTime;
use crate::util::units::{clock, counted};

/// Each response repeats its command. The command is clipped to this many terminal cells.
const COMMAND_CELLS: usize = 400;

/// The format of output lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LineFormat {
    Text,
    /// Text for terminals without Unicode. Values stored in the cluster are not transliterated.
    AsciiText,
    Json,
}

/// One line of input with its line number.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct InputLine {
    /// Line of the input, counted from 1.
    pub line: u64,
    pub text: String,
}

impl LineFormat {
    /// Returns the text format that the locale and the terminal support.
    pub(crate) fn text_for_locale() -> Self {
        let has_unicode = glyphs::has_unicode(|name| std::env::var(name).ok());
        if has_unicode { Self::Text } else { Self::AsciiText }
    }

    /// Replaces the Unicode symbols in a message if this format is limited to ASCII.
    pub(crate) fn transliterate(self, text: &str) -> Cow<'_, str> {
        Glyphs::of(self == Self::AsciiText).transliterate(text)
    }

    /// Formats the first line of output, which describes the cluster.
    pub(crate) fn start(self, view: &ClusterView) -> String {
        let program = env!("CARGO_PKG_VERSION");
        let name = safe(&view.name);
        let data = safe(&view.data_dir);
        match self {
            Self::Text | Self::AsciiText => format!(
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

    /// Formats an event, or returns `None` if the event is not shown. `unix_time` is the wall-clock time.
    pub(crate) fn event(self, cluster_event: &ClusterEvent, unix_time: Option<UnixTime>) -> Option<String> {
        let text = describe_event(cluster_event)?;
        Some(match self {
            Self::Text | Self::AsciiText => format!("{} {}", clock(cluster_event.at), self.transliterate(&text)),
            Self::Json => {
                let (node, term, what) = match &cluster_event.kind {
                    ClusterEventKind::Node { node, event } => {
                        (Some(*node), Some(event.term.0), safe(&event.kind.to_string()))
                    }
                    ClusterEventKind::RunState { node, run_state } => (Some(*node), None, run_state.name().to_owned()),
                    ClusterEventKind::Note { node, .. }
                    | ClusterEventKind::ShuttingDown { node }
                    | ClusterEventKind::RunEnded { node, .. } => (Some(*node), None, "note".to_owned()),
                    ClusterEventKind::Finding { node, kind, ending: Some(_), .. }
                        if Kind::named(kind).is_some_and(|kind| kind.is(Trait::RunState)) =>
                    {
                        (*node, None, RunState::Running.name().to_owned())
                    }
                    ClusterEventKind::Finding { node, .. } => (*node, None, "note".to_owned()),
                    ClusterEventKind::Polled { node, .. } => (Some(*node), None, "polled".to_owned()),
                    ClusterEventKind::Applied { node, index, .. } => (Some(*node), None, format!("applied {index}")),
                    ClusterEventKind::Faults { .. } => (None, None, "faults".to_owned()),
                    ClusterEventKind::Dropped { from, to, kind, count } => {
                        (None, None, format!("dropped {from}>{to} {kind} {count}"))
                    }
                    ClusterEventKind::Clock { .. } => (None, None, "clock".to_owned()),
                    ClusterEventKind::Outage(outage) => (None, None, format!("outage {}", outage.duration.as_micros())),
                    ClusterEventKind::LostElection { term, .. } => (None, Some(term.0), "lost election".to_owned()),
                    ClusterEventKind::LeaderGone { .. } => (None, None, "leader gone".to_owned()),
                    ClusterEventKind::Forecast { .. } => (None, None, "forecast".to_owned()),
                };
                let finding = match &cluster_event.kind {
                    ClusterEventKind::Finding { kind, ending, .. } => Some(FindingChange {
                        kind: safe(kind),
                        lasted_us: ending.map(|ending| ending.lasted.as_micros()),
                    }),
                    _ => None,
                };
                json(&Event {
                    finding,
                    e: "event",
                    version: VERSION,
                    number: cluster_event.number,
                    at_us: cluster_event.at.as_micros(),
                    at: unix_time.map(|at| utc(at.since_start())),
                    severity: severity(cluster_event).name(),
                    node: node.map(|node| node.to_string()),
                    term,
                    what,
                    text,
                })
            }
        })
    }

    /// Formats the response to a command. `commands` formats the replies of the state machine.
    pub(crate) fn response(self, input: &InputLine, answer: &Answer, commands: &'static dyn CommandSet) -> String {
        self.response_with_forecast(None, input, answer, commands)
    }

    /// Formats the response to a command, and includes the forecast in JSON output.
    pub(crate) fn response_with_forecast(
        self,
        forecast: Option<ForecastDocument>,
        input: &InputLine,
        answer: &Answer,
        commands: &'static dyn CommandSet,
    ) -> String {
        let text = match answer {
            Answer::Status(view) => diagnosis::summary(view),
            answer => narrate::describe_answer_with(answer, commands),
        };
        match self {
            Self::Text | Self::AsciiText => {
                let mark = if answer.is_success(commands) { '=' } else { '!' };
                let mut lines = format!("{mark} {}: {text}", clip(&echo(input, commands), COMMAND_CELLS));
                if let Answer::Status(view) = answer {
                    lines += &self.response_lines(&table(view));
                }
                lines
            }
            Self::Json => {
                let mut object = ResponseLine::new(
                    echo(input, commands),
                    input.line,
                    answer.is_success(commands),
                    kind(answer),
                    text,
                );
                object.forecast = forecast;
                match answer {
                    Answer::Client { outcome, node, elapsed } => {
                        object.add_outcome(outcome, *node, elapsed.as_micros(), commands);
                    }
                    Answer::Status(view) => object.status = Some(StatusDocument::of(view)),
                    Answer::Done(_) => {}
                    Answer::TimedOut { .. } => object.code = Some(RefusalCode::TimedOut.name()),
                    Answer::Refused { code, .. } => object.code = Some(code.name()),
                }
                json(&object)
            }
        }
    }

    /// Formats the response to `status` as text, with the message counts that the dashboard shows.
    pub(crate) fn status_with_messages(self, view: &ClusterView) -> String {
        let table = table_with(view, &diagnosis::diagnose(view, None), LastColumns::Messages);
        format!("= status: {}{}", diagnosis::summary(view), self.response_lines(&table))
    }

    fn response_lines(self, lines: &[String]) -> String {
        let mut text = String::new();
        for line in lines {
            text.push_str("\n= ");
            text.push_str(&self.transliterate(line.trim_end()));
        }
        text
    }

    /// Formats the error for an invalid or rejected input line. The message must already be
    /// sanitized.
    pub(crate) fn rejection(self, input: &InputLine, message: &str) -> String {
        match self {
            Self::Text | Self::AsciiText => {
                format!("! {}: {message}", clip(&safe(input.text.trim()), COMMAND_CELLS))
            }
            Self::Json => {
                let command = safe(input.text.trim());
                let answered = ResponseLine::new(command, input.line, false, "wrong", message.to_owned());
                json(&ResponseLine { code: Some(RefusalCode::Invalid.name()), ..answered })
            }
        }
    }

    /// Formats the help for the command `about`, or for all commands if `about` is empty. Returns
    /// `None` if there is no such command.
    pub(crate) fn help(self, input: &InputLine, grammar: Grammar, about: &str) -> Option<String> {
        let matches_topic = |usage: &str| about.is_empty() || usage.split_whitespace().next() == Some(about);
        let all = || {
            let built_in = [("help", "show this list; `help COMMAND` shows details".into())];
            grammar.help().chain(built_in).filter(|(usage, _)| matches_topic(usage))
        };
        all().next()?;
        let width = all().map(|(usage, _)| usage.len()).max().unwrap_or_default();
        let lines = all().map(|(usage, meaning)| format!("{usage:width$}  {meaning}"));
        Some(match self {
            Self::Text | Self::AsciiText => {
                lines.map(|line| format!("= {}", self.transliterate(&line))).collect::<Vec<_>>().join("\n")
            }
            Self::Json => {
                let lines = lines.collect::<Vec<_>>().join("\n");
                json(&ResponseLine::new(safe(input.text.trim()), input.line, true, "done", lines))
            }
        })
    }

    /// Formats the notice that events are missing. Their numbers do not show why.
    pub(crate) fn missed(self, count: u64) -> String {
        match self {
            Self::Text | Self::AsciiText => {
                format!("({count} events are missing: they came too fast, or no node reported them)")
            }
            Self::Json => json(&Missed { e: "missed", version: VERSION, count }),
        }
    }
}

/// Returns an input line for display, with control and invisible characters escaped. If the line is
/// valid, the escaped form parses to the same operation.
fn echo(input: &InputLine, commands: &'static dyn CommandSet) -> String {
    let typed = input.text.trim();
    if is_safe(typed) {
        return typed.to_owned();
    }
    let grammar = Grammar::new(commands);
    grammar.parse(typed).map_or_else(|_| safe(typed), |operation| grammar.print(&operation))
}

/// Serializes a value as JSON. This cannot fail, because all maps in the output types have string
/// keys.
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
    #[serde(skip_serializing_if = "Option::is_none")]
    finding: Option<FindingChange>,
}

/// The beginning or the end of a finding.
#[derive(Serialize)]
struct FindingChange {
    kind: String,
    lasted_us: Option<u64>,
}

#[derive(Serialize)]
struct Missed {
    e: &'static str,
    version: u32,
    count: u64,
}

#[derive(Serialize)]
struct ResponseLine {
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

impl ResponseLine {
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
                self.code = RefusalCode::from_outcome(outcome).map(RefusalCode::name);
                return;
            }
        };
        if let ReplyValue::Refused(_) = commands.reply_value(reply) {
            self.code = Some(RefusalCode::Rejected.name());
        }
        self.swapped = commands.swapped(reply);
        self.index = index.non_zero();
        self.reply = Some(commands.describe_reply(reply));
        self.took_us = Some(took_us);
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
