//! Decides what a line reports, and reads the fields that say whom it concerns.

use std::sync::LazyLock;

use aho_corasick::AhoCorasick;

use super::entry::{Entry, Level, first_word};
use super::faults::{Meaning, search_in_any_case};
use super::fields::{self, Role};
use super::line::{after, duration};
use super::template::{after_last, is_hex_id};

/// Some products log failures as information, and journald drops the level of old etcd releases.
const FAILURE_WORDS: [&str; 7] = ["fail", "reject", "error", "cannot", "can't", "unable", "could not"];
/// These count too in a line without any level.
const TROUBLE_WORDS: [&str; 9] =
    ["timed out", "too long", "refused", "denied", "out of memory", "kill", "lost the", "no such", "invalid"];

static TROUBLE: LazyLock<AhoCorasick> =
    LazyLock::new(|| search_in_any_case(FAILURE_WORDS.into_iter().chain(TROUBLE_WORDS)));

/// What a line reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Topic {
    Problem,
    /// Anything else that the server logs.
    Note,
    Start,
    /// The server started with a forced membership.
    Forced,
    /// Vault was unsealed.
    Unsealed,
    /// The writer is an agent that takes no part in Raft.
    Client,
    Shutdown,
    /// systemd or the kernel saw the server die.
    Death,
    /// A connection to the peer works.
    Reached,
    /// The writer knows a leader.
    Led,
    /// The writer's own address is given as the peer.
    Address,
}

impl Topic {
    /// Whether such lines are shown to the user.
    pub(super) const fn is_listed(self) -> bool {
        matches!(self, Self::Problem | Self::Forced | Self::Shutdown | Self::Death)
    }
}

/// The lines whose topic is known, whatever their level.
pub(super) const NOTABLE: &[(&str, Topic)] = &[
    ("Running: ", Topic::Start),
    ("etcd Version: ", Topic::Start),
    ("Vault server started", Topic::Start),
    ("OpenBao server started", Topic::Start),
    ("Starting Nomad agent", Topic::Start),
    ("Starting Consul agent...", Topic::Start),
    ("Starting nats-server", Topic::Start),
    (", consoles on ", Topic::Start),
    ("signal; shutting down", Topic::Shutdown),
    ("signal, shutting down", Topic::Shutdown),
    ("\", shutting down", Topic::Shutdown),
    ("equesting shutdown", Topic::Shutdown),
    (" shutdown triggered", Topic::Shutdown),
    ("Caught signal: terminated", Topic::Shutdown),
    ("Caught signal: interrupt", Topic::Shutdown),
    ("Initiating Shutdown", Topic::Shutdown),
    ("shutdown requested node=", Topic::Shutdown),
    ("vault is unsealed", Topic::Unsealed),
    ("Server: false", Topic::Client),
    ("agent.client", Topic::Client),
    ("node registration complete", Topic::Client),
    ("became active", Topic::Reached),
    ("pipelining replication", Topic::Reached),
    ("Route connection created", Topic::Reached),
    ("is reachable again", Topic::Reached),
    ("New leader elected", Topic::Led),
    ("new metadata leader", Topic::Led),
    ("Self is new JetStream", Topic::Led),
    ("for route connections on", Topic::Address),
    ("has failed, no acks", Topic::Problem),
    ("EventMemberFailed", Topic::Problem),
    ("Slow Consumer Detected", Topic::Problem),
    ("Stale Connection", Topic::Problem),
    ("forcing restart", Topic::Forced),
    ("found peers.json", Topic::Forced),
    ("raft recovery initiated", Topic::Forced),
];

pub(super) struct Class {
    pub level: Level,
    pub topic: Topic,
    /// Whether the line is a sentence that bypassed the logger.
    pub is_printed: bool,
}

/// Classifies the lines of one file, in order.
#[derive(Default)]
pub(super) struct Classifier {
    /// The level of the last line if it is a complaint, which the next lines may continue.
    continued: Option<Level>,
    /// The most times that a line with a level has had.
    logged_times: u8,
    /// Whether a Raft message had no level, as in the journal of an old etcd. Such a logger cannot be
    /// told from text that bypasses it.
    pub has_no_levels: bool,
}

impl Classifier {
    /// Returns `None` for a line that says nothing by itself. `known` is its topic in `NOTABLE`.
    pub(super) fn classify(&mut self, entry: &Entry<'_>, known: Option<Topic>, is_event: bool) -> Option<Class> {
        let mut complaint = if known.is_some() { Some(Level::Info) } else { level(entry) };
        let is_text = entry.level.is_none() && entry.structure.is_none() && !is_event && known.is_none();
        let is_statement = is_text && is_sentence(entry);
        self.has_no_levels |= is_event && known.is_none() && entry.level.is_none() && entry.structure.is_none();
        if entry.level.is_some() {
            self.logged_times = self.logged_times.max(entry.times());
        }
        let is_printed = is_statement && !self.has_own_time(entry);
        if !is_text {
            // What follows a fatal line is a trace, or the next start.
            self.continued = complaint.filter(|level| *level != Level::Fatal);
        } else if is_statement {
            self.continued = complaint.or(self.continued);
        } else if entry.message.starts_with("* ") {
            // Go lists the parts of a combined error on lines of their own.
            complaint = self.continued.or(complaint);
        } else if complaint.is_none() || entry.prefix.ends_with("  ") {
            // Behind a collector's prefix, the indented usage of a program would pass for complaints.
            return None;
        } else if entry.is_indented {
            complaint = self.continued.or(complaint);
        }
        let topic = match (known, complaint) {
            (Some(topic), _) => topic,
            (None, Some(_)) => Topic::Problem,
            (None, None) => Topic::Note,
        };
        Some(Class { level: complaint.or(entry.level).unwrap_or(Level::Info), topic, is_printed })
    }

    /// A line with a time of its own comes from a logger. A single time is a collector's if it has the
    /// form of syslog, or if the lines with a level have another.
    fn has_own_time(&self, entry: &Entry<'_>) -> bool {
        let is_collected = entry.prefix.ends_with(": ") || entry.wrapper.is_some() || self.logged_times != 1;
        entry.times() > u8::from(is_collected)
    }
}

/// Returns the level of a line if it is a complaint.
pub(super) fn level(entry: &Entry<'_>) -> Option<Level> {
    match entry.level {
        _ if entry.message.is_empty() => None,
        Some(level @ (Level::Info | Level::Debug)) => starts_with_failure(entry.message).then_some(level),
        Some(level) => Some(level),
        None => {
            let is_trouble = mentions_failure(entry.message) && is_from_a_program(entry);
            // systemd only repeats that the server has failed.
            let level = if entry.prefix.contains("systemd") { Level::Info } else { Level::Warning };
            (is_trouble || Meaning::of(entry.message).fault().is_some()).then_some(level)
        }
    }
}

pub(super) fn mentions_failure(text: &str) -> bool {
    TROUBLE.is_match(text)
}

/// Whether a line without a level says something by itself. Programs also print their settings, their
/// usage and stack traces, whose lines are indented, are headings, or are not made of words.
fn is_sentence(entry: &Entry<'_>) -> bool {
    let text = entry.message.trim_start_matches("==> ");
    if entry.is_indented {
        return false;
    }
    if text.ends_with(':') {
        return is_failure(text);
    }
    let is_trace = first_word(text).0.contains('(') || text.starts_with(['[', '.']) || text.starts_with("created by ");
    let is_usage = text.starts_with("Usage") || text.starts_with("usage");
    let words = text.split([' ', ':', ',']).filter(|word| word.len() > 1 && word.chars().all(char::is_alphabetic));
    !is_trace && !is_usage && !text.starts_with("* ") && words.count() >= 2
}

/// Without a time or a prefix, a line may be prose, a setting or a part of a stack trace.
fn is_from_a_program(entry: &Entry<'_>) -> bool {
    let text = entry.message;
    !entry.prefix.is_empty()
        || entry.time().is_some()
        || ((starts_with_failure(text) || text.contains("rror: ")) && text.split(' ').count() > 3)
}

/// Looks at the first word, after the name of a module or an arrow.
fn starts_with_failure(message: &str) -> bool {
    let (word, rest) = first_word(message);
    is_failure(message) || ((word == "*" || word.ends_with([':', '>', ';', ']'])) && is_failure(rest))
}

fn is_failure(text: &str) -> bool {
    let [first, rest @ ..] = text.as_bytes() else { return false };
    FAILURE_WORDS
        .iter()
        .map(|word| word.as_bytes())
        .any(|word| word[0] == first.to_ascii_lowercase() && rest.starts_with(&word[1..]))
}

/// What the fields of a line say.
#[derive(Default)]
pub(super) struct Details<'a> {
    /// The message without the fields that follow it.
    pub message: &'a str,
    pub error: &'a str,
    pub member: Option<&'a str>,
    pub peer: Option<&'a str>,
    pub origins: Vec<&'a str>,
    /// How long a slow request took.
    pub took: Option<i64>,
}

impl<'a> Details<'a> {
    pub(super) fn of(entry: &Entry<'a>) -> Self {
        let (message, fields) = match &entry.structure {
            Some(structure) => (entry.message, structure.fields.clone()),
            // How a process exited is part of systemd's message.
            None if entry.prefix.ends_with("systemd[1]: ") => (entry.message, fields::pairs("")),
            None => split_fields(entry.message),
        };
        let mut details = Self { message, ..Self::default() };
        for field in fields.filter(|field| !field.value.is_empty()) {
            match Role::of(field.key) {
                Role::Error if details.error.is_empty() || field.key == "error" => details.error = field.value,
                Role::Member if is_hex_id(field.value) && !entry.body.trim_end_matches('>').ends_with(field.value) => {
                    details.member = Some(field.value);
                }
                Role::Detail if field.key == "took" => details.took = duration(field.value),
                // etcd has one message for all slow calls, and only the call tells whether it matters.
                // Its path is left out, because templates ignore paths.
                Role::Detail if field.key == "response type" => details.error = after_last(field.value, b'/'),
                Role::Peer => details.peer = Some(field.value),
                // A server's own `host` field is the address of another.
                Role::Origin if entry.structure.is_some() && !field.value.contains(':') => {
                    details.origins.push(field.value);
                }
                _ => {}
            }
        }
        if message.ends_with("to execute") {
            details.took = after(message, "too long (").and_then(duration);
        }
        details
    }
}

/// Splits a line of text at the first `key=value` or JSON object.
fn split_fields(text: &str) -> (&str, fields::Fields<'_>) {
    let bytes = text.as_bytes();
    for at in memchr::memchr2_iter(b'=', b'{', bytes) {
        if bytes[at..].starts_with(b"{\"") {
            let (message, rest) = text.split_at(at);
            return (message.trim_ascii_end(), fields::json(rest));
        }
        let start = fields::key_start(bytes, at);
        if bytes[at] == b'=' && start < at && matches!(bytes[..start], [.., b' '] | [.., b' ', b'[']) {
            let (message, rest) = text.split_at(start);
            return (message, fields::pairs(rest));
        }
    }
    (text, fields::pairs(""))
}
