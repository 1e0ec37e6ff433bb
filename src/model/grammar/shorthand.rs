//! The short forms that a person may type where an operation is expected: `set`, `get` and `q`.
//!
//! A short form never changes data if it could also be meant for the cluster or the console.

use super::vocabulary::{SUGGESTIONS, VERBS};
use super::{Grammar, GrammarError};
use crate::model::values::{self, split_first_word};
use crate::model::{ClusterView, Operation};
use crate::util::text::safe;

/// What `set` could refer to besides a key, an operation and a node.
const SETTINGS: &str = "access ascii clipboard clock color colour columns context ctx election-timeout heartbeat latency \
                        layout learner log-level members motion mouse no-motion no-mouse node nodes pre-vote seed \
                        check-quorum speed term theme voter";

impl Grammar {
    /// Parses an operation or a short form. `view` supplies the names of the members.
    pub(crate) fn parse_typed(self, line: &str, view: &ClusterView) -> Result<Operation, GrammarError> {
        let line = line.trim();
        if line.eq_ignore_ascii_case("q") {
            return Ok(Operation::Quit);
        }
        let error = match self.parse(&view.with_node_numbers(line)) {
            Ok(operation) => return Ok(operation),
            Err(error) => error,
        };
        // Another state machine may take any text, and would run a misspelled operation.
        if !self.is_key_value() {
            return Err(error);
        }
        let (verb, rest) = split_first_word(line);
        let verb = verb.to_ascii_lowercase();
        if verb == "get" || verb == "list" {
            return self.parse(&format!("read {line}"));
        }
        let Ok(write) = self.parse(&format!("submit {line}")) else { return Err(error) };
        let subject = rest.trim_start().split([' ', '\t', '=']).next().unwrap_or_default();
        let other_meaning = match verb.as_str() {
            "set" | "put" | "cas" | "incr" if !is_setting(subject) && !is_node(subject, view) => return Ok(write),
            "set" if subject == "theme" || self.parse(rest).is_ok() => format!("`{}` for the setting", rest.trim()),
            "delete" | "del" | "remove" | "rm" if is_node(subject, view) => {
                format!("`member remove {subject}` for the node")
            }
            _ => "`help` for the commands".to_owned(),
        };
        let message = safe(&format!("write `submit {line}` for the key, or {other_meaning}"));
        Err(GrammarError { message, offset: 0 })
    }
}

fn is_node(word: &str, view: &ClusterView) -> bool {
    values::node(&view.with_node_numbers(word.strip_prefix("node").unwrap_or(word))).is_ok()
}

fn is_setting(word: &str) -> bool {
    let verbs = VERBS.iter().chain(SUGGESTIONS).map(|(verb, _)| *verb);
    let word = word.replace(['-', '_'], "");
    verbs.chain(SETTINGS.split(' ')).any(|name| name.replace('-', "").eq_ignore_ascii_case(&word))
}
