//! Decodes a record into a collector's prefix, a time, a level, a message and fields.

use std::borrow::Cow;

use serde::Serialize;

use super::fields::{self, Fields, Role};
use super::timestamp::{self, Timestamp};
use crate::util::text::without_bom;

/// How many unknown words in a row can belong to a prefix.
const PREFIX_WORDS_MAX: usize = 6;
/// How many collectors can have wrapped a line.
const WRAPPERS_MAX: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Level {
    Fatal,
    Error,
    Warning,
    Info,
    Debug,
}

impl Level {
    fn parse(word: &str) -> Option<Self> {
        Some(match word {
            "info" | "INFO" | "INF" | "notice" | "NOTICE" => Self::Info,
            "warn" | "WARN" | "WRN" | "warning" | "WARNING" => Self::Warning,
            "error" | "ERROR" | "ERRO" | "EROR" | "ERR" | "dpanic" => Self::Error,
            "fatal" | "FATAL" | "FATA" | "FTL" | "panic" | "PANIC" | "CRITICAL" | "CRIT" => Self::Fatal,
            "debug" | "DEBUG" | "DEBU" | "DBG" | "trace" | "TRACE" | "TRC" => Self::Debug,
            _ => return None,
        })
    }

    fn of_letter(letter: u8) -> Option<Self> {
        Some(match letter {
            b'I' | b'N' => Self::Info,
            b'W' => Self::Warning,
            b'E' => Self::Error,
            b'F' | b'C' => Self::Fatal,
            b'D' => Self::Debug,
            _ => return None,
        })
    }
}

#[derive(Clone, Debug)]
pub(super) struct Entry<'a> {
    /// The timestamps, the level, and whatever a collector has added.
    pub prefix: &'a str,
    /// Whether the prefix may have more than times and a level.
    pub has_prefix_words: bool,
    /// Whether the body begins further right than its prefix requires, as a line that continues another does.
    pub is_indented: bool,
    /// What follows the prefix.
    pub body: &'a str,
    pub level: Option<Level>,
    /// The message field, or else the whole body.
    pub message: &'a str,
    /// The fields of the body, if the message is one of them.
    pub structure: Option<Structure<'a>>,
    /// The collector's record that this line was a field of.
    pub wrapper: Option<&'a Entry<'a>>,
    /// The first time in the prefix, and the most complete one.
    first_time: Option<Timestamp>,
    prefix_time: Option<Timestamp>,
    prefix_times: u8,
}

#[derive(Clone, Debug)]
pub(super) struct Structure<'a> {
    /// The fields that may hold more than the level, the time and the message.
    pub fields: Fields<'a>,
    time: Option<&'a str>,
    may_wrap: bool,
}

/// Passes the entry of a record to `each`. A wrapped record can hold several lines.
pub(super) fn decode(text: &str, each: &mut dyn FnMut(&Entry<'_>)) {
    let text = plain(text);
    unwrap(&Entry::parse(&text), 0, each);
}

fn unwrap(entry: &Entry<'_>, depth: usize, each: &mut dyn FnMut(&Entry<'_>)) {
    if depth == WRAPPERS_MAX || !entry.structure.as_ref().is_some_and(|it| it.may_wrap) {
        return each(entry);
    }
    let content = fields::unescaped(entry.message);
    for (index, line) in plain(&content).lines().enumerate() {
        let inner = Entry { wrapper: Some(entry), ..Entry::parse(line) };
        if index == 0 && !inner.has_log_form() && (entry.level.is_some() || entry.body.contains("\"@message\"")) {
            // This is a plain message, whose details are in the other fields.
            return each(entry);
        }
        unwrap(&inner, depth + 1, each);
    }
}

/// Removes colors, and the no-break spaces of text that was copied from a web page.
fn plain(text: &str) -> Cow<'_, str> {
    if memchr::memchr2(0x1b, 0xa0, text.as_bytes()).is_none() {
        return text.into();
    }
    let mut parts = text.split('\x1b');
    let first = parts.next();
    let rest = parts.filter_map(|part| Some(part.split_once(|c: char| c.is_ascii_alphabetic())?.1));
    first.into_iter().chain(rest).collect::<String>().replace('\u{a0}', " ").into()
}

/// Splits off the first word. The rest starts at the next word.
#[inline]
pub(super) fn first_word(text: &str) -> (&str, &str) {
    let (word, rest) = text.split_at(text.bytes().position(|byte| byte <= b' ').unwrap_or(text.len()));
    (word, rest.trim_ascii_start())
}

/// Reads a timestamp at the start of `text`, which may be in brackets, or follow etcd 3.4's `raft`
/// or the time that a web page showed before it.
#[inline]
pub(super) fn leading_time(text: &str) -> Option<(Timestamp, &str)> {
    let text = match text.as_bytes() {
        [b'[', ..] => text.get(1..)?,
        [b'A' | b'P', b'M', ..] => text.get(2..)?,
        _ => text.strip_prefix("raft").unwrap_or(text),
    };
    let (time, rest) = timestamp::parse(text)?;
    Some((time, rest.trim_start_matches([']', ':', ',', ';']).trim_ascii_start()))
}

/// Splits off the `FILE:` or `FILE:NUMBER:` that grep puts before a line.
pub(super) fn grep_prefix(text: &str) -> Option<(&str, &str)> {
    let colon = text.bytes().take_while(|byte| *byte != b' ').position(|byte| byte == b':')?;
    let file = text.get(..colon).filter(|file| file.contains(".log") || file.contains(".txt") || file.contains('/'))?;
    let rest = text.get(colon + 1..).filter(|rest| !rest.starts_with(' ') || rest.starts_with("  "))?;
    let after_number = rest.trim_start_matches(|c: char| c.is_ascii_digit()).strip_prefix(':');
    Some((file, after_number.unwrap_or(rest).trim_ascii_start()))
}

fn starts_structure(text: &str) -> bool {
    match text.as_bytes() {
        [b'{', rest @ ..] => rest.trim_ascii_start().starts_with(b"\""),
        [b'"', ..] => ["\"level\"", "\"ts\"", "\"msg\"", "\"message\""].iter().any(|key| text.starts_with(key)),
        [b't' | b'l', ..] => ["time=\"", "time=2", "ts=", "level="].iter().any(|key| text.starts_with(key)),
        _ => false,
    }
}

/// Whether a word can only be the end of a collector's prefix.
fn ends_prefix(word: &str) -> bool {
    matches!(word, "|" | "kernel:" | "stdout" | "stderr" | "F") || word.ends_with("]:") || word.starts_with("[pod/")
}

/// Returns `inner`, unless `outer` has a year, a zone or a fraction that it lacks.
fn more_complete(outer: Option<Timestamp>, inner: Option<Timestamp>) -> Option<Timestamp> {
    let parts = |time: Timestamp| (time.has_year, time.has_zone, time.has_fraction);
    match (outer, inner) {
        // The collector knows the zone, and the server the fraction.
        (Some(outer), Some(inner)) if parts(outer) == (true, true, false) && parts(inner) == (true, false, true) => {
            Some(Timestamp { us: inner.us + outer.zone_offset_from(inner), has_zone: true, ..inner })
        }
        _ if outer.map(parts) > inner.map(parts) => outer,
        _ => inner,
    }
}

impl<'a> Entry<'a> {
    fn parse(text: &'a str) -> Self {
        // Concatenated files have byte order marks in the middle.
        let text = without_bom(text);
        // journald's export format has one field on each line.
        let text = text.strip_prefix("MESSAGE=").unwrap_or(text);
        let margin = text.bytes().take_while(|byte| matches!(byte, 0 | b'`' | b'>' | b' ' | b'\t')).count();
        let (margin, text) = text.split_at(margin);
        let text = text.trim_ascii_end();
        let mut entry = Self {
            prefix: "",
            has_prefix_words: false,
            is_indented: false,
            body: text,
            level: None,
            message: "",
            structure: None,
            wrapper: None,
            first_time: None,
            prefix_time: None,
            prefix_times: 0,
        };
        entry.skip_prefix();
        entry.prefix = text.split_at(text.len() - entry.body.len()).0;
        entry.is_indented = is_indented(margin, entry.prefix);
        if starts_structure(entry.body) {
            entry.read_structure();
        } else {
            // The place in the source code is not part of the message.
            let (word, rest) = first_word(entry.body);
            let file = word.trim_end_matches([']', ':']).trim_end_matches(|c: char| c.is_ascii_digit());
            entry.message = if file.ends_with(".go:") || file.ends_with(".rs:") { rest } else { entry.body };
        }
        entry
    }

    /// Moves the start of the body past each part of the prefix.
    fn skip_prefix(&mut self) {
        let length = self.body.len();
        let mut rest = self.body;
        let mut unknown_words = 0;
        while !rest.is_empty() && unknown_words <= PREFIX_WORDS_MAX {
            // HashiCorp's programs print banners after an arrow.
            if starts_structure(rest) || rest.starts_with("==> ") {
                self.body = rest;
                return;
            }
            if let Some(after) = self.skip_time(rest) {
                self.body = after;
            } else if self.level.is_some() {
                return;
            } else if rest.starts_with("panic: ") || rest.starts_with("fatal error: ") {
                // Go starts a line with these words. Elsewhere, a server may have recovered.
                if unknown_words <= 3 && !self.body.split_at(self.body.len() - rest.len()).0.contains("ecover") {
                    self.level = Some(Level::Fatal);
                    self.body = rest;
                }
                return;
            } else if let Some(after) = self.skip_level(rest, unknown_words == 0) {
                self.body = after;
            } else if rest.len() == length
                && let Some((_, after)) = grep_prefix(rest)
            {
                self.has_prefix_words = true;
                self.body = after;
            } else {
                let (word, after) = first_word(rest);
                self.has_prefix_words = true;
                let is_host = rest.len() == length && word.ends_with(':') && word.contains(char::is_numeric);
                let is_syslog =
                    self.prefix_time.is_some_and(|time| !time.has_year || (time.has_zone && !time.has_fraction));
                let is_program = is_syslog && unknown_words == 1 && word.ends_with(':');
                if !ends_prefix(word) && !is_host && !is_program {
                    unknown_words += 1;
                    rest = after;
                    continue;
                }
                self.body = after;
                if (is_program || word.ends_with("]:")) && starts_message(after) {
                    return;
                }
            }
            rest = self.body;
            unknown_words = 0;
        }
    }

    fn skip_time(&mut self, text: &'a str) -> Option<&'a str> {
        let (time, rest) = leading_time(text)?;
        self.first_time.get_or_insert(time);
        self.prefix_times = (self.prefix_times + 1).min(2);
        self.prefix_time = more_complete(self.prefix_time, Some(time));
        // klog: `E1228 01:02:03.456789 PID FILE:LINE] `
        if let [letter @ b'A'..=b'Z', b'0'..=b'9', ..] = text.as_bytes() {
            self.level = Level::of_letter(*letter);
            return Some(rest.split_once("] ").map_or(rest, |(_, message)| message));
        }
        Some(rest)
    }

    /// Reads `[WARN]`, `WARN:`, `WARN[0002]` or `W |`. A bare `warn` counts only before a tab or a wide gap.
    fn skip_level(&mut self, text: &'a str, follows_prefix: bool) -> Option<&'a str> {
        let (word, rest) = first_word(text);
        if let ([letter], Some(rest)) = (word.as_bytes(), rest.strip_prefix("| ")) {
            self.level = Some(Level::of_letter(*letter)?);
            return Some(rest);
        }
        let name = word.strip_prefix('[').unwrap_or(word);
        let (name, after) = name.split_at(name.bytes().take_while(u8::is_ascii_alphabetic).count());
        if !matches!(after.as_bytes(), [] | [b'[' | b']' | b':', ..]) {
            return None;
        }
        let level = Level::parse(name)?;
        let gap = text.get(word.len()..text.len() - rest.len())?;
        let is_column = follows_prefix && (gap != " " || first_word(rest).0.contains(".go:"));
        if word.starts_with(char::is_lowercase) && !is_column {
            return None;
        }
        self.level = Some(level);
        if let Some(time) = leading_time(after) {
            self.prefix_time = Some(time.0);
        }
        Some(rest.strip_prefix("| ").unwrap_or(rest))
    }

    fn read_structure(&mut self) {
        let all = if self.body.starts_with(['{', '"']) { fields::json(self.body) } else { fields::pairs(self.body) };
        let mut structure = Structure { fields: all.clone(), time: None, may_wrap: false };
        let mut rest = all;
        let mut has_own_level = false;
        let mut has_own_time = false;
        let mut has_details = false;
        for field in rest.by_ref() {
            match Role::of(field.key) {
                Role::Level if !has_own_level => {
                    self.level = Level::parse(field.value).or(self.level);
                    has_own_level = field.key != "severity";
                }
                Role::Time if !has_own_time => {
                    has_own_time = matches!(field.key, "ts" | "@timestamp");
                    if has_own_time || structure.time.is_none() {
                        structure.time = Some(field.value);
                    }
                }
                Role::Message if self.message.is_empty() => self.message = field.value,
                // A field named `line` may be a line number.
                Role::Content if self.message.is_empty() && field.value.contains(char::is_alphabetic) => {
                    self.message = field.value;
                    structure.may_wrap = !(field.key == "@message" && has_own_level);
                }
                Role::Other => {}
                _ => has_details = true,
            }
            if has_own_level && has_own_time && !self.message.is_empty() {
                break;
            }
        }
        if !has_details && has_own_level && has_own_time && !structure.may_wrap {
            structure.fields = rest;
        }
        self.structure = Some(structure);
    }

    /// Whether the line has a level or a time of its own, as prose, settings and stack traces do not.
    pub(super) fn has_log_form(&self) -> bool {
        self.level.is_some()
            || self.prefix_time.is_some()
            || self.structure.as_ref().is_some_and(|it| it.time.is_some())
    }

    /// Whether a collector has wrapped an empty line, or one without words.
    pub(super) fn has_blank_message(&self) -> bool {
        // journald writes a message with control characters as an array of numbers.
        !self.body.contains('[') && fields::json(self.body).any(|field| Role::of(field.key).is_message())
    }

    /// Counts the times that the line has, from its collectors and from the program.
    pub(super) fn times(&self) -> u8 {
        let field = self.structure.as_ref().is_some_and(|it| it.time.is_some());
        self.prefix_times + u8::from(field) + self.wrapper.map_or(0, Entry::times)
    }

    /// Returns the outermost time, which is a collector's if the line has several.
    pub(super) fn outer_time(&self) -> Option<Timestamp> {
        self.wrapper.map_or(self.first_time, Entry::time)
    }

    /// Returns the most complete timestamp, preferring the server's own to a collector's.
    pub(super) fn time(&self) -> Option<Timestamp> {
        let field = self.structure.as_ref().and_then(|it| timestamp::of_field(it.time?));
        match more_complete(self.prefix_time, field) {
            own @ Some(Timestamp { has_year: true, has_zone: true, has_fraction: true, .. }) => own,
            own => more_complete(self.wrapper.and_then(Entry::time), own),
        }
    }
}

/// A collector puts one space after its prefix. hclog continues a field on indented lines that begin
/// with a bar, which looks like the `NAME   | ` of Compose unless another prefix comes before it.
fn is_indented(margin: &str, prefix: &str) -> bool {
    let space = match prefix.strip_suffix("| ") {
        _ if prefix.is_empty() => margin,
        Some("") => return true,
        Some(before) if before.trim_end().contains(' ') => before,
        _ => prefix,
    };
    space.ends_with("  ") || space.ends_with(" \t") || space == "\t"
}

/// Whether what follows syslog's prefix is prose, in which a later time or level means nothing.
fn starts_message(text: &str) -> bool {
    let (word, rest) = first_word(text);
    let is_word = word.bytes().all(|byte| byte.is_ascii_alphabetic()) && word.ends_with(char::is_lowercase);
    is_word && word != "fatal" && rest.starts_with(char::is_alphabetic)
}
