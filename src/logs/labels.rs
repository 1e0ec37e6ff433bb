//! Learns which word of a collector's prefix names the member.
//!
//! While a file is read, each line keeps all words that could be its label. Afterwards the word
//! that goes with one member's ID is chosen, or else the first in which the prefixes differ.

use std::collections::{BTreeMap, BTreeSet};

use super::entry::{Entry, first_word, grep_prefix, leading_time};
use super::event::Id;
use super::fields::Role;
use super::store::Strings;

/// Marks a word that is known to be a pod, host, container or file.
const ORIGIN: char = '!';
/// Marks a word that is a label only if it goes with an ID, such as the name of a program.
const DOUBTFUL: char = '?';
/// Marks any other word.
const PLAIN: char = '.';

const WORD_MAX: usize = 200;
const PREFIX_MAX: usize = 600;

/// The limit for the distinct prefixes of a file. Beyond it, some word differs in every line, and
/// only the origins are kept.
const PREFIXES_MAX: usize = 2_000;

/// The prefixes of one file.
#[derive(Default)]
pub(super) struct Prefixes {
    texts: Strings,
    /// The marked words of the current line.
    words: String,
}

/// How many lines with one prefix name one member as their writer, or none.
pub(super) struct Usage {
    pub prefix: Option<Id>,
    pub member: Option<Id>,
    pub lines: u64,
}

#[derive(Default)]
struct WordUsage {
    members: BTreeSet<Id>,
    lines: u64,
}

impl Prefixes {
    /// Identifies the prefix of a line. `origins` are those among its own fields.
    pub(super) fn of(&mut self, entry: &Entry<'_>, origins: &[&str]) -> Option<Id> {
        self.words.clear();
        for origin in origins {
            self.push(ORIGIN, origin);
        }
        self.push_prefix(entry);
        for wrapper in std::iter::successors(entry.wrapper, |it| it.wrapper) {
            self.push_prefix(wrapper);
            for field in wrapper.structure.iter().flat_map(|it| it.fields.clone()) {
                let is_unique = ["id", "Id", "ID", "ptr"].iter().any(|end| field.key.ends_with(end));
                match Role::of(field.key) {
                    Role::Origin => self.push(ORIGIN, field.value),
                    Role::Other | Role::Peer if !is_unique => self.push(PLAIN, field.value),
                    _ => {}
                }
            }
        }
        if self.words.is_empty() {
            return None;
        }
        if self.texts.len() >= 2 * PREFIXES_MAX {
            return self.texts.find(&self.words);
        }
        Some(self.texts.intern(&self.words))
    }

    /// Whether the prefix of a line may name its writer.
    pub(super) fn may_name_writer(&mut self, entry: &Entry<'_>) -> bool {
        self.of(entry, &[]);
        self.words.split_terminator(' ').any(|word| !word.starts_with(DOUBTFUL))
    }

    fn push_prefix(&mut self, entry: &Entry<'_>) {
        if !entry.has_prefix_words {
            return;
        }
        let mut rest = entry.prefix;
        if leading_time(rest).is_none()
            && let Some((file, after)) = grep_prefix(rest)
        {
            self.push(ORIGIN, file);
            rest = after;
        }
        // Between the server's own time and its level are threads and modules.
        let mut after_time = None;
        while !rest.is_empty() {
            if let Some((_, after)) = leading_time(rest) {
                after_time = Some(self.words.len());
                rest = after;
                continue;
            }
            let (word, after) = first_word(rest);
            let (next, after_next) = first_word(after);
            rest = after;
            if !word.contains(|c: char| c.is_lowercase() || c.is_numeric()) && after.len() <= "| ".len() {
                break;
            }
            if let Some(path) = word.strip_prefix("[pod/") {
                self.push(ORIGIN, path.split('/').next().unwrap_or_default());
            } else if next == "|" {
                self.push(ORIGIN, word);
                after_time = None;
            } else if (after_time.is_some() || next.ends_with("]:"))
                && next.ends_with(':')
                && next.contains(char::is_lowercase)
            {
                // syslog: `HOST PROGRAM[PID]:`
                self.push(ORIGIN, word);
                self.push(DOUBTFUL, next.split(['[', ':']).next().unwrap_or_default());
                after_time = None;
                rest = after_next;
            } else if word.ends_with("]:") {
                self.push(DOUBTFUL, word.split('[').next().unwrap_or_default());
            } else {
                let mark = if word.starts_with('[') && !word.contains(char::is_numeric) { DOUBTFUL } else { PLAIN };
                for part in word.split(['[', ']', '{', '}', '"', '=', ',', ';', '|', '(', ')', '<', '>']) {
                    self.push(mark, part.trim_end_matches(':'));
                }
            }
        }
        if let Some(length) = after_time
            && entry.structure.is_none()
            && !entry.body.starts_with("panic")
            && !entry.body.starts_with("==> ")
        {
            self.words.truncate(length);
        }
    }

    fn push(&mut self, mark: char, word: &str) {
        let is_name = word.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_/:@".contains(&byte) || byte > 127)
            && (word.bytes().any(|byte| byte.is_ascii_alphabetic() || byte > 127) || word.matches('.').count() == 3)
            && leading_time(word).is_none();
        let is_noise = matches!(word, "stdout" | "stderr" | "info" | "warn" | "warning" | "error" | "unknown")
            || (mark != ORIGIN && word.bytes().all(|byte| byte.is_ascii_uppercase()));
        let has_room = word.len() <= WORD_MAX
            && self.words.len() < if mark == ORIGIN { 2 * PREFIX_MAX } else { PREFIX_MAX }
            && (mark == ORIGIN || self.texts.len() < PREFIXES_MAX);
        if is_name && !is_noise && has_room {
            self.words.push(mark);
            self.words.extend([word, " "]);
        }
    }

    fn words_of(&self, prefix: Id) -> Vec<&str> {
        self.texts.get(prefix).split_terminator(' ').collect()
    }

    /// Returns the label of each prefix that has one.
    pub(super) fn labels(&self, usages: &[Usage]) -> BTreeMap<Id, &str> {
        let mut words: BTreeMap<&str, WordUsage> = BTreeMap::new();
        let mut prefixed_lines = 0;
        for usage in usages {
            let Some(prefix) = usage.prefix else { continue };
            prefixed_lines += usage.lines;
            for word in BTreeSet::from_iter(self.words_of(prefix)) {
                let known = words.entry(word).or_default();
                known.members.extend(usage.member);
                known.lines += usage.lines;
            }
        }
        let members: BTreeSet<_> = usages.iter().filter_map(|usage| usage.member).collect();
        // A few words before some lines are a person's remarks.
        let is_systematic = prefixed_lines * 4 >= usages.iter().map(|usage| usage.lines).sum::<u64>() * 3;
        let mut labels = BTreeMap::new();
        for prefix in usages.iter().filter_map(|usage| usage.prefix) {
            let all = self.words_of(prefix);
            let has_origin = all.iter().any(|word| word.starts_with(ORIGIN));
            let mut best = None;
            for word in all {
                let Some(usage) = words.get(word) else { continue };
                let goes_with_id = members.len() > 1 && usage.members.len() == 1 && usage.lines > 1;
                let differs = usage.lines < prefixed_lines;
                let is_likely = word.starts_with(PLAIN)
                    && !has_origin
                    && is_systematic
                    && (word.contains(char::is_numeric) || (differs && usage.lines > 1));
                let score = (if goes_with_id { usage.lines } else { 0 }, differs, word.starts_with(ORIGIN));
                if (goes_with_id || is_likely || word.starts_with(ORIGIN)) && best.is_none_or(|(best, _)| score > best)
                {
                    best = Some((score, word));
                }
            }
            labels.extend(best.map(|(_, word)| (prefix, word.split_at(1).1)));
        }
        labels
    }
}
