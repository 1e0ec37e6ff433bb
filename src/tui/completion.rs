//! What Tab offers while an operation is typed.
//!
//! Kept true: the words come from the usage lines of the grammar and from the cluster, so a new
//! operation needs nothing here. Not here: the grammar (`model/grammar/`), the line itself
//! (`update/prompt.rs`).

use crate::model::ClusterView;
use crate::model::grammar::Grammar;
use crate::raft::MessageKind;

/// The completions that Tab cycles through.
#[derive(Clone, Debug)]
pub struct Completions {
    pub words: Vec<String>,
    /// The index of the completion currently inserted in the line.
    pub selected: usize,
}

/// Splits a line before its last word. The word is empty if the line ends in a space.
#[must_use]
pub fn split_last_word(line: &str) -> (&str, &str) {
    line.split_at(line.rfind(' ').map_or(0, |space| space + 1))
}

/// Returns the completions for the last word of `line`, in help order. They come from the grammar's
/// usage lines, so new operations need no code here.
#[must_use]
pub fn candidates(grammar: Grammar, view: &ClusterView, line: &str) -> Vec<String> {
    let line = line.to_lowercase();
    let (before, begun) = split_last_word(&line);
    let typed: Vec<&str> = before.split_whitespace().collect();
    let mut found = Vec::new();
    for form in grammar.help().flat_map(|(usage, _)| forms(usage)) {
        let fits = form.iter().zip(&typed).all(|(part, word)| part.split('|').any(|one| one == *word || is_value(one)));
        let next = form.get(typed.len()).filter(|_| fits).into_iter().flat_map(|part| part.split('|'));
        for word in next.flat_map(|part| words_for(grammar, view, part, begun)) {
            if word.to_lowercase().starts_with(begun) && !found.contains(&word) {
                found.push(word);
            }
        }
    }
    found
}

/// Expands a usage line into word lists, with and without each optional part.
fn forms(usage: &str) -> Vec<Vec<&str>> {
    let mut forms = vec![Vec::new()];
    for (at, piece) in usage.split(['[', ']']).enumerate() {
        let without = if at % 2 == 1 { forms.clone() } else { Vec::new() };
        for form in &mut forms {
            form.extend(piece.split_whitespace());
        }
        forms.splice(..0, without);
    }
    forms
}

/// Returns whether a word of a usage line stands for a value, such as `TIME`.
fn is_value(part: &str) -> bool {
    part.contains(|c: char| c.is_ascii_uppercase() || c == '…')
}

/// Returns the completions for one word of a usage line. Numbers and free text have none.
fn words_for(grammar: Grammar, view: &ClusterView, part: &str, begun: &str) -> Vec<String> {
    let nodes = view.nodes.iter().map(|node| node.id.to_string());
    match (part, begun.split_once('>')) {
        ("LINK" | "LINKS", Some((from, _))) => {
            nodes.filter(|to| to != from.trim_end_matches('<')).map(|to| format!("{from}>{to}")).collect()
        }
        ("LINKS", None) => nodes.chain([String::from("all")]).collect(),
        ("NODE", _) => nodes.collect(),
        ("type=MESSAGE", _) => MessageKind::ALL.iter().map(|kind| format!("type={kind}")).collect(),
        ("COMMAND", _) => {
            let examples = grammar.commands().command_examples().iter();
            examples.filter_map(|example| example.split(' ').next()).map(str::to_owned).collect()
        }
        _ if is_value(part) => Vec::new(),
        _ => vec![part.to_owned()],
    }
}
