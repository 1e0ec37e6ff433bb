//! Parses and prints operations for the `:` prompt, standard input and scripts.
//!
//! Each operation is one line, and keywords are case-insensitive. Parsing a printed operation
//! yields the same operation. Every error names the offending word, the expected input and an
//! example.
//!
//! The state machine defines the arguments of `submit` and `read`, so a [`Grammar`] holds a
//! [`CommandSet`]. The free functions use the default state machine.

mod shorthand;
mod simulation;
mod vocabulary;

use std::borrow::Cow;
use std::time::Duration;

use self::vocabulary::{EXAMPLES, HELP, OLDER_VERBS, READ, SUBMIT, SUGGESTIONS, VERBS};

use super::address::{self, Purpose};
use super::operation::{
    Access, ClockRate, Condition, ElectionRules, LinkRule, Links, MemberOperation, Operation, Pace, ReadLevel, STALLED,
    StoredFile, Target,
};
use super::topic::Topic;
use super::values::{self, ValueError, did_you_mean, print_percent};
use crate::machine::{self, CommandSet};
use crate::raft::{Index, MessageKind, NodeId};
use crate::util::text::sanitize_str;
use crate::util::time::Span;
use crate::util::units::exact_duration;

/// How long `wait` waits if no timeout is given.
pub(crate) const WAIT_TIMEOUT: Duration = Duration::from_secs(30);

/// How long `arm` unlocks changes if no duration is given.
pub(crate) const DEFAULT_ARM_DURATION: Duration = Duration::from_mins(15);

/// A syntax error in an operation.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct GrammarError {
    /// The sanitized error message.
    pub message: String,
    /// The byte offset of the offending word, or the line's length if an argument is missing.
    pub offset: usize,
}

/// Calls [`Grammar::read_line`] for the default state machine.
#[cfg(test)]
pub(crate) fn read_line(line: &str) -> Result<Option<Operation>, GrammarError> {
    Grammar::default().read_line(line)
}

/// Calls `Grammar::parse` for the default state machine.
pub fn parse(line: &str) -> Result<Operation, GrammarError> {
    Grammar::default().parse(line)
}

/// Whether a character ends the name of a member, as in `m1<>m2` or `m1,m2/m3`.
pub(crate) fn is_separator(character: char) -> bool {
    character.is_whitespace() || ",/<>".contains(character)
}

/// Returns whether the arguments of `verb` are the user's own keys and values.
pub(crate) fn takes_text(verb: &str) -> bool {
    verb.eq_ignore_ascii_case(SUBMIT) || verb.eq_ignore_ascii_case(READ)
}

/// Calls [`Grammar::print`] for the default state machine.
pub(crate) fn print(operation: &Operation) -> String {
    Grammar::default().print(operation)
}

/// The operation syntax for one type of state machine.
#[derive(Clone, Copy, Debug)]
pub struct Grammar {
    commands: &'static dyn CommandSet,
}

impl Default for Grammar {
    fn default() -> Self {
        Self::new(machine::default_commands())
    }
}

impl Grammar {
    /// Creates a grammar in which `commands` parses the arguments of `submit` and `read`.
    pub(crate) const fn new(commands: &'static dyn CommandSet) -> Self {
        Self { commands }
    }

    pub(crate) const fn commands(self) -> &'static dyn CommandSet {
        self.commands
    }

    /// Whether the commands are those of the built-in store.
    pub(crate) fn is_key_value(self) -> bool {
        machine::is_default(self.commands())
    }

    /// Returns the usage and description of every operation.
    pub fn help(self) -> impl Iterator<Item = (&'static str, Cow<'static, str>)> {
        HELP.iter().map(move |(usage, meaning)| {
            let examples = match usage.split(' ').next() {
                Some(SUBMIT) => self.commands.command_examples(),
                Some(READ) => self.commands.query_examples(),
                _ => return (*usage, Cow::Borrowed(*meaning)),
            };
            (*usage, Cow::Owned(meaning.replacen(EXAMPLES, &examples.join(", "), 1)))
        })
    }

    /// Returns an operation of the kind that a usage line of [`Self::help`] describes.
    pub(crate) fn sample(self, usage: &str) -> Option<Operation> {
        let (_, example) = VERBS.iter().find(|(verb, _)| usage.split(' ').next() == Some(verb))?;
        self.parse(&self.example(example)).ok()
    }

    /// Parses one line of a script. Returns `None` for an empty line or a `#` comment.
    pub fn read_line(self, line: &str) -> Result<Option<Operation>, GrammarError> {
        let trimmed = line.trim();
        if trimmed.starts_with('#') && trimmed.contains('\r') {
            let message =
                "a carriage return hides commands in this comment: save the file with LF or CRLF line endings";
            return Err(GrammarError { message: message.to_owned(), offset: 0 });
        }
        if trimmed.is_empty() || trimmed.starts_with('#') { Ok(None) } else { self.parse(line).map(Some) }
    }

    pub(crate) fn parse(self, line: &str) -> Result<Operation, GrammarError> {
        let mut parser = Parser { grammar: self, line, rest: line, example: "status" };
        let Some(verb) = parser.next() else {
            return Err(parser.missing("a command"));
        };
        let lower = verb.to_ascii_lowercase();
        let Some((name, example)) = VERBS.iter().find(|(name, _)| *name == lower) else {
            return Err(parser.no_such_command(verb, &lower));
        };
        parser.example = example;
        let operation = match *name {
            SUBMIT => parser.submit()?,
            READ => parser.read()?,
            "crash" => parser.crash()?,
            "restart" => Operation::Restart(parser.restart_target()?),
            "pause" if parser.is_empty() => Operation::Stop,
            "freeze" | "pause" => Operation::Pause(parser.target("a node, leader or all")?),
            "thaw" | "unpause" => Operation::Unpause(parser.restart_target()?),
            "snapshot" if parser.is_empty() => Operation::Snapshot(Target::All),
            "snapshot" => Operation::Snapshot(parser.target("a node, leader or all")?),
            "isolate" => Operation::Isolate(parser.target("a node, leader or all")?),
            "partition" => Operation::Partition(parser.groups()?),
            "cut" => {
                let links = parser.links()?;
                Operation::Link { links, rule: LinkRule::Cut { kind: parser.kind()? } }
            }
            "delay" => parser.delay()?,
            "loss" => parser.random_fault(|per_million| LinkRule::Loss { per_million })?,
            "duplicate" => parser.random_fault(|per_million| LinkRule::Duplicate { per_million })?,
            "reorder" => parser.random_fault(|per_million| LinkRule::Reorder { per_million })?,
            "corrupt" => parser.random_fault(|per_million| LinkRule::Corrupt { per_million })?,
            "bandwidth" => {
                let links = parser.links()?;
                let expected = "bytes per second";
                let bytes_per_second = parser.value(expected, values::bandwidth)?;
                Operation::Link { links, rule: LinkRule::Bandwidth { bytes_per_second } }
            }
            "heal" if parser.is_empty() => Operation::Heal,
            "heal" => match parser.links()? {
                Links::All => Operation::Heal,
                links => Operation::HealLinks(links),
            },
            "slow-disk" => {
                let node = parser.target("a node, leader or all")?;
                Operation::SlowDisk { node, delay: parser.time("the extra time for each write")? }
            }
            "stall-disk" => Operation::SlowDisk { node: parser.target("a node, leader or all")?, delay: STALLED },
            "fill-disk" => Operation::FillDisk(parser.target("a node, leader or all")?),
            "fail-disk" => Operation::FailDisk(parser.target("a node, leader or all")?),
            "skew-clock" => {
                let node = parser.target("a node, leader or all")?;
                let Pace { cluster: local, real: cluster } = parser.pace()?;
                Operation::SkewClock { node, rate: ClockRate { node: local, cluster } }
            }
            "flip-byte" => Operation::FlipByte { node: parser.node("a stopped node")?, file: parser.file()? },
            "transfer" => {
                for filler in ["leader", "to"] {
                    parser.take(filler);
                }
                Operation::Transfer(Some(parser.node("the new leader")?))
            }
            "step-down" => Operation::Transfer(None),
            "member" => Operation::Members(parser.member()?),
            "load" => parser.load()?,
            "wait" => parser.wait()?,
            "status" => Operation::Status,
            "why" => Operation::Why(parser.topic()?),
            "stop" => Operation::Stop,
            "resume" => Operation::Resume,
            "pace" => Operation::Pace(parser.pace()?),
            "rules" => Operation::Rules(parser.rules()?),
            "arm" => parser.arm()?,
            "disarm" => Operation::Disarm,
            "quit" => Operation::Quit,
            name => Operation::Simulation(parser.simulation(name)?),
        };
        parser.end()?;
        Ok(operation)
    }

    /// Formats an operation in the syntax of [`Grammar::parse`]. The result does not round-trip if
    /// the state machine abbreviates the command or a number is out of range.
    pub(crate) fn print(self, operation: &Operation) -> String {
        match operation {
            Operation::Submit { command, via } => {
                format!("submit {}{}", via_prefix(*via), self.commands.describe_command(command))
            }
            Operation::Read { query, via, level } => {
                let level =
                    if *level == ReadLevel::Linearizable { String::new() } else { format!("{} ", level.name()) };
                format!("read {level}{}{}", via_prefix(*via), self.commands.describe_query(query))
            }
            Operation::Crash(target) => format!("crash {target}"),
            Operation::CrashFor { target, duration } => {
                format!("crash {target} for {}", exact_duration(*duration))
            }
            Operation::Restart(target) => format!("restart {target}"),
            Operation::Pause(target) => format!("pause {target}"),
            Operation::Unpause(target) => format!("unpause {target}"),
            Operation::Isolate(target) => format!("isolate {target}"),
            Operation::Partition(groups) => {
                let group = |group: &Vec<NodeId>| group.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
                format!("partition {}", groups.iter().map(group).collect::<Vec<_>>().join("/"))
            }
            Operation::Link { links, rule } => print_rule(*links, *rule),
            Operation::Heal => "heal".into(),
            Operation::HealLinks(links) => format!("heal {links}"),
            Operation::SlowDisk { node, delay: STALLED } => format!("stall-disk {node}"),
            Operation::FillDisk(node) => format!("fill-disk {node}"),
            Operation::SlowDisk { node, delay } => format!("slow-disk {node} {}", exact_duration(*delay)),
            Operation::FailDisk(node) => format!("fail-disk {node}"),
            Operation::Snapshot(target) => format!("snapshot {target}"),
            Operation::Transfer(Some(node)) => format!("transfer {node}"),
            Operation::Transfer(None) => "step-down".into(),
            Operation::Members(members) => format!("member {members}"),
            Operation::Load { per_second, duration: None } => format!("load {per_second}/s"),
            Operation::Load { per_second, duration: Some(duration) } => {
                format!("load {per_second}/s {}", exact_duration(*duration))
            }
            Operation::LoadStop => "load stop".into(),
            Operation::Wait { condition, timeout: WAIT_TIMEOUT } => format!("wait {condition}"),
            Operation::Wait { condition, timeout } => {
                format!("wait {condition} timeout {}", exact_duration(*timeout))
            }
            Operation::Status => "status".into(),
            Operation::Why(topic) => format!("why {topic}").trim_end().to_owned(),
            Operation::Stop => "stop".into(),
            Operation::Resume => "resume".into(),
            Operation::SkewClock { node, rate } => format!("skew-clock {node} {}", print_pace(rate.node, rate.cluster)),
            Operation::FlipByte { node, file } => format!("flip-byte {node} {}", file.name()),
            Operation::Rules(rules) => format!("rules {}", rules.name()),
            Operation::Pace(Pace { cluster, real }) => format!("pace {}", print_pace(*cluster, *real)),
            Operation::Arm { access, duration, reason } => {
                let text = if *access == Access::Chaos { "drill" } else { "operate" };
                format!("arm {text} {} {}", exact_duration(*duration), sanitize_str(reason)).trim_end().to_owned()
            }
            Operation::Disarm => "disarm".into(),
            Operation::Simulation(operation) => operation.to_string(),
            Operation::Quit => "quit".into(),
        }
    }

    /// Whether [`Self::print`] has abbreviated a key or a value in `line`, so that running the line would
    /// store something else. If the mark of an abbreviation is part of a value, the line round-trips.
    pub(crate) fn is_abbreviated(self, line: &str) -> bool {
        line.contains('…')
            && !self.parse(line).is_ok_and(|operation| self.is_key_value() && self.print(&operation) == line)
    }

    /// If `example` is just `submit` or `read`, appends a sample argument from the state machine.
    /// Returns any other example unchanged.
    fn example(self, example: &'static str) -> Cow<'static, str> {
        let examples = match example {
            SUBMIT => self.commands.command_examples(),
            READ => self.commands.query_examples(),
            _ => return Cow::Borrowed(example),
        };
        Cow::Owned(format!("{example} {}", examples.first().copied().unwrap_or_default()))
    }

    /// Suggests the full syntax for a command or query that was typed without `submit` or `read`.
    fn without_verb(self, word: &str) -> Option<String> {
        // `word` may abbreviate a state machine command, as `del` does. An abbreviation needs at
        // least three letters, so that a typo does not match by accident.
        let begins = |example: &&&str| {
            let first = example.split(' ').next().unwrap_or_default().to_ascii_lowercase();
            first == word || (word.len() >= 3 && first.starts_with(word))
        };
        let command = self.commands.command_examples().iter().find(begins).map(|example| format!("{SUBMIT} {example}"));
        command
            .or_else(|| self.commands.query_examples().iter().find(begins).map(|example| format!("{READ} {example}")))
    }
}

fn via_prefix(via: Option<NodeId>) -> String {
    via.map_or_default(|node| format!("via {node} "))
}

fn print_pace(numerator: u32, denominator: u32) -> String {
    match (numerator, denominator) {
        (1, 1) => "real".to_owned(),
        (_, 1) => numerator.to_string(),
        _ => format!("{numerator}/{denominator}"),
    }
}

fn print_rule(links: Links, rule: LinkRule) -> String {
    match rule {
        LinkRule::Cut { kind: None } => format!("cut {links}"),
        LinkRule::Cut { kind: Some(kind) } => format!("cut {links} type={kind}"),
        LinkRule::Delay { delay_us, jitter_us: 0 } => format!("delay {links} {}", exact_duration(delay_us)),
        LinkRule::Delay { delay_us, jitter_us } => {
            format!("delay {links} {} jitter {}", exact_duration(delay_us), exact_duration(jitter_us))
        }
        LinkRule::Loss { per_million } => format!("loss {links} {}", print_percent(per_million)),
        LinkRule::Duplicate { per_million } => format!("duplicate {links} {}", print_percent(per_million)),
        LinkRule::Reorder { per_million } => format!("reorder {links} {}", print_percent(per_million)),
        LinkRule::Corrupt { per_million } => format!("corrupt {links} {}", print_percent(per_million)),
        LinkRule::Bandwidth { bytes_per_second } => {
            format!("bandwidth {links} {}/s", values::print_size(bytes_per_second))
        }
    }
}

/// A parser that consumes one line word by word.
struct Parser<'a> {
    grammar: Grammar,
    line: &'a str,
    rest: &'a str,
    example: &'static str,
}

impl<'a> Parser<'a> {
    fn next(&mut self) -> Option<&'a str> {
        let rest = self.rest.trim_start();
        let end = rest.find(char::is_whitespace).unwrap_or(rest.len());
        let (word, rest) = rest.split_at(end);
        self.rest = rest;
        (!word.is_empty()).then_some(word)
    }

    fn peek(&self) -> Option<&'a str> {
        self.rest.split_whitespace().next()
    }

    fn is_empty(&self) -> bool {
        self.peek().is_none()
    }

    /// Consumes the next word if it equals `wanted`, ignoring case.
    fn take(&mut self, wanted: &str) -> bool {
        let is_match = self.peek().is_some_and(|word| word.eq_ignore_ascii_case(wanted));
        if is_match {
            self.next();
        }
        is_match
    }

    /// Consumes the next word, or returns an error that names the `expected` argument.
    fn require(&mut self, expected: &str) -> Result<&'a str, GrammarError> {
        self.next().ok_or_else(|| self.missing(expected))
    }

    fn end(&self) -> Result<(), GrammarError> {
        let Some(extra) = self.peek() else { return Ok(()) };
        let at = self.line.len() - self.rest.trim_start().len();
        let before = self.line.get(..at).unwrap_or_default().trim();
        Err(GrammarError {
            message: format!("`{}` is unexpected after `{}`", sanitize_str(extra), sanitize_str(before)),
            offset: at,
        })
    }

    fn missing(&self, expected: &str) -> GrammarError {
        let line = self.line.trim();
        let example = self.grammar.example(self.example);
        let message = if line.is_empty() {
            format!("the line is empty: expected {expected}, for example `{example}`")
        } else {
            let line = sanitize_str(line);
            format!("missing argument after `{line}`: expected {expected}, for example `{example}`")
        };
        GrammarError { message, offset: self.line.len() }
    }

    /// Builds the error for an unexpected `word` that was just consumed.
    fn unexpected(&self, word: &str, expected: &str) -> GrammarError {
        let shown = sanitize_str(word);
        let example = self.grammar.example(self.example);
        self.error_at(word, format!("`{shown}`: expected {expected}, for example `{example}`"))
    }

    /// Builds the error for an invalid value in the `word` that was just consumed.
    fn invalid_value(&self, word: &str, error: &ValueError) -> GrammarError {
        self.error_at(word, error.to_string())
    }

    fn error_at(&self, word: &str, message: String) -> GrammarError {
        GrammarError { message, offset: self.line.len().saturating_sub(self.rest.len() + word.len()) }
    }

    fn no_such_command(&self, verb: &str, lower: &str) -> GrammarError {
        let offset = self.line.len().saturating_sub(self.rest.len() + verb.len());
        let verb = sanitize_str(verb);
        let names: Vec<_> = VERBS.iter().map(|(name, _)| *name).collect();
        let known_verb = SUGGESTIONS.iter().find(|(word, _)| *word == lower);
        let suggestion = known_verb.map(|(_, example)| self.with_typed_arguments(example));
        let message = if let Some(suggestion) = suggestion.or_else(|| self.grammar.without_verb(lower)) {
            format!("`{verb}` is not a command here: write `{suggestion}`")
        } else if let Some(name) = did_you_mean(lower, &names) {
            format!("`{verb}` is not a command: did you mean `{name}`?")
        } else {
            let listed: Vec<_> = names.into_iter().filter(|name| !OLDER_VERBS.contains(name)).collect();
            format!("`{verb}` is not a command: expected one of {}", listed.join(", "))
        };
        GrammarError { message, offset }
    }

    /// Returns the verb of `example` with the rest of the line, if that is a valid command. Returns
    /// the example otherwise.
    fn with_typed_arguments(&self, example: &'static str) -> String {
        let verb = example.split(' ').next().unwrap_or_default();
        match self.grammar.parse(&format!("{verb} {}", self.rest)) {
            Ok(operation) if !self.is_empty() => self.grammar.print(&operation),
            _ => self.grammar.example(example).into_owned(),
        }
    }

    fn via(&mut self) -> Result<Option<NodeId>, GrammarError> {
        if self.take("via") { self.node("the node to ask").map(Some) } else { Ok(None) }
    }

    /// Consumes the rest of the line for the state machine to parse. Also returns its byte offset.
    fn rest_of_line(&mut self, expected: &str) -> Result<(&'a str, usize), GrammarError> {
        if self.is_empty() {
            return Err(self.missing(expected));
        }
        let text = self.rest.trim_start();
        self.rest = "";
        Ok((text, self.line.len() - text.len()))
    }

    fn submit(&mut self) -> Result<Operation, GrammarError> {
        let via = self.via()?;
        let (text, offset) = self.rest_of_line("a state machine command")?;
        let command = self.grammar.commands.parse_command(text);
        let command = command.map_err(|message| GrammarError { message, offset })?;
        Ok(Operation::Submit { command, via })
    }

    fn read(&mut self) -> Result<Operation, GrammarError> {
        // A single remaining word is the query, not a read level. For example, `read local` reads
        // the key `local`.
        let is_query = values::split_first_word(self.rest.trim_start()).1.trim().is_empty();
        let named = [ReadLevel::Local, ReadLevel::Lease].into_iter().find(|level| !is_query && self.take(level.name()));
        let level = named.unwrap_or_default();
        let via = self.via()?;
        let (text, offset) = self.rest_of_line("a state machine query")?;
        let query = self.grammar.commands.parse_query(text).map_err(|message| GrammarError { message, offset })?;
        Ok(Operation::Read { query, via, level })
    }

    /// Consumes the next word and parses it with `read`.
    fn value<T>(&mut self, expected: &str, read: impl Fn(&str) -> Result<T, ValueError>) -> Result<T, GrammarError> {
        let word = self.require(expected)?;
        read(word).or_else(|error| {
            // The unit may be a separate word, as in `500 ms`.
            let (unit, rest) = values::split_first_word(self.rest);
            let value = read(&format!("{word} {unit}")).map_err(|_| self.invalid_value(word, &error))?;
            self.rest = rest;
            Ok(value)
        })
    }

    fn node(&mut self, expected: &str) -> Result<NodeId, GrammarError> {
        self.value(expected, values::node)
    }

    fn target(&mut self, expected: &str) -> Result<Target, GrammarError> {
        let word = self.require(expected)?;
        if word.eq_ignore_ascii_case("leader") {
            Ok(Target::Leader)
        } else if word.eq_ignore_ascii_case("all") {
            Ok(Target::All)
        } else {
            word.parse().map(Target::Node).map_err(|_| self.unexpected(word, expected))
        }
    }

    fn restart_target(&mut self) -> Result<Target, GrammarError> {
        let expected = "a node or all";
        match self.target(expected)? {
            // `restart` starts stopped nodes. The leader is always running, so it is not a valid
            // target.
            Target::Leader => Err(self.unexpected("leader", expected)),
            target @ (Target::Node(_) | Target::All) => Ok(target),
        }
    }

    /// Parses the rest of the line as partition groups, which may contain spaces.
    fn groups(&mut self) -> Result<Vec<Vec<NodeId>>, GrammarError> {
        let rest = self.rest.trim_start();
        let (all, after) = rest.split_at(rest.trim_end().len());
        if all.is_empty() {
            return Err(self.missing("groups of nodes, `,` within a group and `/` between groups"));
        }
        self.rest = after;
        let mut joined = String::new();
        for word in all.split_whitespace() {
            if !joined.is_empty() && !joined.ends_with([',', '/']) && !word.starts_with([',', '/']) {
                joined.push(' ');
            }
            joined.push_str(word);
        }
        values::groups(&joined).map_err(|error| {
            let mut error = self.invalid_value(all, &error);
            if joined.contains([' ', '|', ';']) {
                error.message = "write `,` within a group and `/` between groups: `partition 1/2,3`".into();
            }
            error
        })
    }

    fn links(&mut self) -> Result<Links, GrammarError> {
        self.value("links: n3>n2, n3<>n2 for both directions, n3 for all links of a node, or all", |word| {
            if word.eq_ignore_ascii_case("all") {
                Ok(Links::All)
            } else if word.contains("<>") {
                values::link(&word.replacen("<>", ">", 1)).map(|(one, other)| Links::Between(one, other))
            } else if let Some((to, from)) = word.split_once('<') {
                values::link(&format!("{from}>{to}")).map(|(from, to)| Links::One { from, to })
            } else if word.contains('>') {
                values::link(word).map(|(from, to)| Links::One { from, to })
            } else {
                values::node(word).map(Links::Of)
            }
        })
    }

    fn kind(&mut self) -> Result<Option<MessageKind>, GrammarError> {
        let Some(word) = self.next() else { return Ok(None) };
        let names = MessageKind::ALL.map(MessageKind::name);
        let Some((key, name)) = word.split_once('=').filter(|(key, _)| key.eq_ignore_ascii_case("type")) else {
            return Err(self.unexpected(word, "the end of the line, or a message type such as type=RequestVoteReply"));
        };
        if let Some(kind) = MessageKind::ALL.into_iter().find(|kind| kind.name().eq_ignore_ascii_case(name)) {
            return Ok(Some(kind));
        }
        let expected = match did_you_mean(name, &names) {
            Some(close) => format!("a message after {key}=, perhaps {close}"),
            None => format!("a message after {key}=: one of {}", names.join(", ")),
        };
        Err(self.unexpected(word, &expected))
    }

    fn delay(&mut self) -> Result<Operation, GrammarError> {
        let links = self.links()?;
        let (delay_us, jitter_us) = self.value("a time such as 80ms, or 80ms+-10ms", |word| {
            match word.split_once("+-").or_else(|| word.split_once('±')) {
                Some((delay, jitter)) => Ok((values::duration(delay)?, Some(values::duration(jitter)?))),
                None => Ok((values::duration(word)?, None)),
            }
        })?;
        let jitter_us = match jitter_us {
            Some(jitter_us) => jitter_us,
            None if self.take("jitter") => self.time("the maximum extra delay")?,
            None => 0,
        };
        Ok(Operation::Link { links, rule: LinkRule::Delay { delay_us, jitter_us } })
    }

    fn time<S: Span>(&mut self, expected: &str) -> Result<S, GrammarError> {
        self.value(expected, values::duration).map(S::from_micros)
    }

    fn chance(&mut self) -> Result<u32, GrammarError> {
        self.value("a probability from 0% to 100%", values::percent)
    }

    fn member(&mut self) -> Result<MemberOperation, GrammarError> {
        if self.take("force") {
            return Ok(MemberOperation::Forced(Box::new(self.member()?)));
        }
        let expected = "add, promote, demote, remove, replace or move";
        let word = self.require(expected)?;
        Ok(match word.to_ascii_lowercase().as_str() {
            "add" => {
                let node = self.node("the new node")?;
                let address =
                    if self.peek().is_some_and(|word| word.contains(':')) { Some(self.address()?) } else { None };
                MemberOperation::Add { node, address, learner: self.take("learner") }
            }
            "promote" => MemberOperation::Promote(self.node("the learner")?),
            "demote" => MemberOperation::Demote(self.node("the voter")?),
            "remove" => MemberOperation::Remove(self.node("the node")?),
            "replace" => {
                self.example = "member replace n2 n6";
                let old = self.node("the node to remove")?;
                let new = self.node("the node to add")?;
                let address = if self.is_empty() { None } else { Some(self.address()?) };
                MemberOperation::Replace { old, new, address }
            }
            "move" => {
                self.example = "member move n2 10.0.0.2:7001";
                MemberOperation::Move { node: self.node("the node")?, address: self.address()? }
            }
            _ => return Err(self.unexpected(word, expected)),
        })
    }

    fn address(&mut self) -> Result<String, GrammarError> {
        let expected = "an address such as 10.0.0.6:7001";
        let word = self.require(expected)?;
        match address::check(word, Purpose::Advertise) {
            Ok(()) => Ok(word.to_owned()),
            Err(error) => Err(GrammarError { message: error.to_string(), ..self.unexpected(word, expected) }),
        }
    }

    fn crash(&mut self) -> Result<Operation, GrammarError> {
        let target = self.target("a node, leader or all")?;
        if !self.take("for") {
            return Ok(Operation::Crash(target));
        }
        self.example = "crash leader for 30s";
        let expected = "a time from 1ms to 10m";
        let word = self.require(expected)?;
        match values::duration(word) {
            Ok(us) if (1_000..=super::policy::TTL_MS_MAX * 1_000).contains(&us) => {
                Ok(Operation::CrashFor { target, duration: Duration::from_micros(us) })
            }
            _ => Err(self.unexpected(word, expected)),
        }
    }

    fn load(&mut self) -> Result<Operation, GrammarError> {
        if self.take("stop") {
            return Ok(Operation::LoadStop);
        }
        let per_second = self.value("a rate such as 200/s, or stop", values::rate)?;
        let duration = if self.is_empty() { None } else { Some(self.time("a duration")?) };
        Ok(Operation::Load { per_second, duration })
    }

    fn wait(&mut self) -> Result<Operation, GrammarError> {
        let expected = "leader, converged, healthy, applied NODE INDEX, or down NODE";
        let word = self.require(expected)?;
        let condition = match word.to_ascii_lowercase().as_str() {
            "leader" => Condition::Leader,
            "converged" => Condition::Converged,
            "healthy" => {
                self.example = "wait healthy 3 timeout 5m";
                Condition::Healthy { voters: self.voter_count()? }
            }
            "applied" => {
                self.example = "wait applied n3 120";
                let node = self.node("a node")?;
                let index = self.require("a log index")?;
                let digits = index.bytes().all(|byte| byte.is_ascii_digit()).then_some(index);
                let number = digits.and_then(|digits| digits.parse().ok());
                let index = number.ok_or_else(|| self.unexpected(index, "a log index"))?;
                Condition::Applied { node, index: Index(index) }
            }
            "down" => {
                self.example = "wait down n2";
                Condition::Down(self.node("a node")?)
            }
            _ => return Err(self.unexpected(word, expected)),
        };
        let timeout = match self.next() {
            None => WAIT_TIMEOUT,
            Some(word) if word.eq_ignore_ascii_case("timeout") => self.time("a duration")?,
            Some(word) => {
                self.example = "wait converged timeout 10s";
                return Err(self.unexpected(word, "the end of the line, or timeout and a duration"));
            }
        };
        Ok(Operation::Wait { condition, timeout })
    }

    /// Reads the number of voters, if the next word begins with a digit.
    fn voter_count(&mut self) -> Result<Option<usize>, GrammarError> {
        if !self.rest.trim_start().starts_with(|first: char| first.is_ascii_digit()) {
            return Ok(None);
        }
        let expected = "a number of voters, or timeout and a duration";
        let word = self.require(expected)?;
        match word.parse() {
            Ok(0) | Err(_) => Err(self.unexpected(word, expected)),
            Ok(voters) => Ok(Some(voters)),
        }
    }

    fn topic(&mut self) -> Result<Topic, GrammarError> {
        let rest = std::mem::take(&mut self.rest).trim();
        Topic::parse(rest).map_err(|error| self.invalid_value(rest, &error))
    }

    fn arm(&mut self) -> Result<Operation, GrammarError> {
        let expected = "operate, or drill to inject faults too";
        let word = self.require(expected)?;
        let access = match word.to_ascii_lowercase().as_str() {
            "operate" => Access::Operator,
            "drill" => Access::Chaos,
            _ => return Err(self.unexpected(word, expected)),
        };
        let is_time = |word: &str| word.starts_with(|first: char| first.is_ascii_digit());
        let duration = if self.peek().is_some_and(is_time) { self.time("a duration")? } else { DEFAULT_ARM_DURATION };
        let reason = self.rest.trim().to_owned();
        self.rest = "";
        Ok(Operation::Arm { access, duration, reason })
    }

    /// Parses the links and the probability of a fault that affects messages at random, such as
    /// message loss.
    fn random_fault(&mut self, rule: impl FnOnce(u32) -> LinkRule) -> Result<Operation, GrammarError> {
        let links = self.links()?;
        Ok(Operation::Link { links, rule: rule(self.chance()?) })
    }

    fn file(&mut self) -> Result<StoredFile, GrammarError> {
        let expected = "log or snapshot";
        let word = self.require(expected)?;
        let named =
            [StoredFile::Log, StoredFile::Snapshot].into_iter().find(|file| word.eq_ignore_ascii_case(file.name()));
        named.ok_or_else(|| self.unexpected(word, expected))
    }

    fn rules(&mut self) -> Result<ElectionRules, GrammarError> {
        let word = self.require("paper or production")?;
        let mut all = [ElectionRules::Paper, ElectionRules::Production].into_iter();
        all.find(|rules| word.eq_ignore_ascii_case(rules.name()))
            .ok_or_else(|| self.unexpected(word, "paper or production"))
    }

    fn pace(&mut self) -> Result<Pace, GrammarError> {
        self.value("a pace: real, 1/10 or 2", values::pace).map(|(cluster, real)| Pace { cluster, real })
    }
}
