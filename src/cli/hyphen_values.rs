//! Allows values that begin with `-`, as in `submit INCR hits -5`, even if flags follow them.
//!
//! If clap is told to allow such values, it also reads every later flag as a value. The command
//! line is therefore rewritten before clap sees it. Each flag is joined to its value with `=`, and
//! positional arguments are moved after `--`.

use std::ffi::OsString;

use clap::{Arg, Command};

use crate::model::grammar::Grammar;

/// The subcommands whose positional arguments spell out an operation, such as `SET key value`.
const TAKE_OPERATIONS: [&str; 3] = ["submit", "read", "ctl"];

/// Returns the flag of `command` that `word` refers to, if any. The boolean is true if `word` also
/// contains the value, as in `--output=json`.
pub(super) fn flag<'a>(command: &'a Command, word: &str) -> Option<(&'a Arg, bool)> {
    let (name, has_value) = word.split_once('=').map_or((word, false), |(name, _)| (name, true));
    command.get_arguments().find_map(|arg| {
        if let Some(long) = name.strip_prefix("--") {
            let mut names = arg.get_long().into_iter().chain(arg.get_all_aliases().unwrap_or_default());
            return names.any(|known| known == long).then_some((arg, has_value));
        }
        // A word counts as a short flag with an attached value only if that value is valid. For
        // example, `-ojson` means `-o json`. `-old` is not a flag, because `ld` is not a valid
        // value for `-o`.
        let mut shorts = arg.get_short().into_iter().chain(arg.get_all_short_aliases().unwrap_or_default());
        let value = shorts.find_map(|short| name.strip_prefix('-')?.strip_prefix(short))?;
        let choices = arg.get_possible_values();
        let fits = value.is_empty() || choices.is_empty() || choices.iter().any(|choice| choice.matches(value, true));
        fits.then_some((arg, has_value || !value.is_empty()))
    })
}

/// Returns the operands that form a state machine command, if that still lacks its key or a value.
fn unfinished_command<'a>(subcommand: &str, operands: &'a [String]) -> Option<&'a [String]> {
    let command = match (subcommand, operands) {
        ("submit", command) => command,
        ("ctl", [verb, command @ ..]) if verb.eq_ignore_ascii_case("submit") => command,
        _ => return None,
    };
    let grammar = Grammar::default();
    let parses_with = |more| grammar.parse(&format!("submit {}{more}", grammar.commands().join_words(command))).is_ok();
    let can_be_finished = [" x", " x x", " x x x"].into_iter().any(parses_with);
    (!command.is_empty() && !parses_with("") && can_be_finished).then_some(command)
}

/// Returns whether the operands form a state machine command with a key but no value.
fn lacks_value(subcommand: &str, operands: &[String]) -> bool {
    unfinished_command(subcommand, operands).is_some_and(|command| command.len() >= 2)
}

/// Rewrites a command line so that clap does not mistake values that start with a hyphen for flags.
/// `line` starts with the program's name. The error is a usage message.
pub(super) fn protect_values(mut command: &Command, line: &[OsString]) -> Result<Vec<OsString>, String> {
    let Some(words) = line.iter().map(|word| word.to_str()).collect::<Option<Vec<_>>>() else {
        return Ok(line.to_vec());
    };
    let mut words = words.into_iter().peekable();
    let (mut kept, mut operands): (Vec<String>, Vec<String>) =
        (words.next().into_iter().map(Into::into).collect(), Vec::new());
    while let Some(subcommand) = words.peek().and_then(|word| command.find_subcommand(word)) {
        kept.extend(words.next().map(Into::into));
        command = subcommand;
    }
    let is_help = |word: &str| ["-h", "--help"].contains(&word);
    // An unknown `--word` is more likely a misspelled flag than a value.
    let looks_like_flag = |word: &str| {
        let name = word.split('=').next().unwrap_or_default().strip_prefix("--");
        is_help(word) || name.is_some_and(|name| name.starts_with(char::is_alphabetic) && !name.contains(' '))
    };
    let takes_operations = TAKE_OPERATIONS.contains(&command.get_name());
    while let Some(word) = words.next_if(|word| *word != "--") {
        match flag(command, word) {
            Some((arg, false)) if arg.get_action().takes_values() && arg.get_num_args().is_none() => {
                let value =
                    words.next_if(|next| *next != "--" && flag(command, next).is_none() && !looks_like_flag(next));
                kept.push(value.map_or_else(|| word.to_owned(), |value| format!("{word}={value}")));
            }
            // A script would take the help for a success.
            None if is_help(word) && unfinished_command(command.get_name(), &operands).is_some() => {
                return Err(format!("nothing was submitted: to use `{word}` as a key or value, write `--` before it"));
            }
            None if takes_operations && (!looks_like_flag(word) || lacks_value(command.get_name(), &operands)) => {
                operands.push(word.to_owned());
            }
            _ => kept.push(word.to_owned()),
        }
    }
    operands.extend(words.skip(1).map(Into::into));
    kept.extend((!operands.is_empty()).then(|| "--".to_owned()));
    Ok(kept.into_iter().chain(operands).map(Into::into).collect())
}
