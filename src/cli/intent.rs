//! Rewrites a command line into the form that clap knows, if only one harmless thing can be meant.
//!
//! A line that is valid already is never changed. Guesses that would write or start anything get a
//! hint from `help.rs` instead. A word that has a meaning in the selected cluster, as a key or as a
//! member's name, is never taken for the address of another.

use std::ffi::OsString;

use clap::Command;

use super::connect::contexts::{ContextsFile, TargetError};
use super::connect::{ConnectArgs, Environment};
use super::hyphen_values::flag;
use super::stdio;
use crate::machine::default_commands;
use crate::model::grammar::Grammar;
use crate::util::text::safe;

/// The commands of other tools that only read, with their equivalents. The first match applies.
const SYNONYMS: &[(&[&str], &str)] = &[
    (
        &[
            "endpoint status",
            "cluster status",
            "alarm list",
            "cluster info",
            "leader",
            "info",
            "describe",
            "stats",
            "lag",
        ],
        "status",
    ),
    (&["members list", "member ls", "members", "nodes", "peers", "list-peers"], "member list"),
    (&["get"], "read"),
    (&["keys", "scan"], "read --prefix"),
    (&["dump"], "read --prefix --all"),
    (&["diagnose", "doctor", "explain"], "why"),
    (&["events", "tail"], "watch"),
    (&["connect", "dashboard", "top", "monitor"], "attach"),
    (&["contexts"], "context list"),
    (&["ctx"], "context"),
    (&["drills"], "drill list"),
    (&["themes"], "theme list"),
    (&["scenes"], "scene list"),
    (&["tour", "tutorial"], "--tour"),
    (&["demo"], ""),
];

/// The commands that only inspect a cluster, and so take its address as an argument.
pub(super) const TAKE_ADDRESSES: [&str; 8] =
    ["status", "why", "check", "watch", "groups", "member list", "forecast", "upgrade-check"];

/// Flags that other tools put before an address. That of etcdctl asks all members, as we always do.
const ADDRESS_FLAGS: [&str; 6] = ["--cluster", "--addr", "--address", "--server", "--host", "--url"];

/// The cluster that the environment or the current context selects.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Selected {
    Nothing,
    Native,
    Foreign,
}

impl Selected {
    pub(super) fn from_process() -> Self {
        let environment = Environment::from_process();
        if environment == Environment::default() && ContextsFile::path().is_err() {
            return Self::Nothing;
        }
        match ConnectArgs::default().resolve(&[], &environment) {
            Ok(target) if target.is_foreign() => Self::Foreign,
            Err(error) if matches!(error.downcast_ref(), Some(TargetError::NoEndpoints)) => Self::Nothing,
            // A faulty selection is still a selection, and the command will report the fault.
            _ => Self::Native,
        }
    }
}

/// `line` starts with the program's name. `selected` is called only if a word is ambiguous.
pub(super) fn rewrite(root: &Command, line: Vec<OsString>, selected: &dyn Fn() -> Selected) -> Vec<OsString> {
    let words: Option<Vec<_>> = line.iter().skip(1).map(|word| word.to_str().map(str::to_owned)).collect();
    let Some(mut words) = words else { return line };
    let literal = words.split_off(words.iter().position(|word| word == "--").unwrap_or(words.len()));
    move_command_first(root, &mut words);
    let names_prefix = words.iter().any(|word| word == "--prefix");
    replace_synonym(&mut words);
    if words.first().is_some_and(|word| is_address(word)) {
        words.insert(0, "attach".into());
    }
    let typed = words.clone();
    if words.first().is_some_and(|word| word == "read") {
        rewrite_read(root, &mut words, &|| names_prefix || selected() != Selected::Nothing);
    } else if !asks_about_member(root, &words, selected) {
        name_addresses(root, &mut words);
    }
    if let Some(address) = address_beside_key(&typed, &words)
        && selected() != Selected::Nothing
    {
        stdio::warn(&format!("connecting to {} instead of the selected cluster", safe(address)));
    }
    line.into_iter().take(1).chain(words.into_iter().chain(literal).map(Into::into)).collect()
}

pub(super) fn is_address(word: &str) -> bool {
    let first = word.split(',').next().unwrap_or_default();
    let has_port = first.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok());
    !word.starts_with('-') && !first.contains(' ') && (first.contains("://") || has_port)
}

/// Returns the word of a read or a write that was taken for an address.
fn address_beside_key<'a>(typed: &[String], rewritten: &'a [String]) -> Option<&'a str> {
    if !matches!(typed.first()?.as_str(), "read" | "submit") || names_cluster(typed) {
        return None;
    }
    rewritten.iter().find_map(|word| word.strip_prefix("--endpoints="))
}

fn names_cluster(words: &[String]) -> bool {
    words
        .iter()
        .any(|word| matches!(word.split('=').next(), Some("--endpoints" | "--endpoint" | "--context" | "--preset")))
}

/// Returns the positions of the words that are neither flags of `command` nor their values.
fn operands(command: &Command, words: &[String]) -> Vec<usize> {
    let mut positions = Vec::new();
    let mut is_value = false;
    for (position, word) in words.iter().enumerate() {
        match flag(command, word) {
            Some((arg, has_value)) => {
                is_value = arg.get_action().takes_values() && !has_value && !arg.is_require_equals_set();
            }
            None if is_value => is_value = false,
            None => positions.push(position),
        }
    }
    positions
}

/// Moves leading connection flags to the end. Without a command, they open the dashboard.
fn move_command_first(root: &Command, words: &mut Vec<String>) {
    let Some(status) = root.find_subcommand("status") else { return };
    match operands(status, words).first() {
        Some(&first) if !words[first].starts_with('-') => words.rotate_left(first),
        _ if names_cluster(words) => words.insert(0, "attach".into()),
        _ => {}
    }
}

fn replace_synonym(words: &mut Vec<String>) {
    for (phrases, ours) in SYNONYMS {
        for phrase in *phrases {
            let length = phrase.split(' ').count();
            if words.iter().take(length).eq(phrase.split(' ')) {
                words.splice(..length, ours.split_whitespace().map(str::to_owned));
                return;
            }
        }
    }
}

/// Whether the line is `why HOST:PORT` on another engine, whose members may be named after their addresses.
fn asks_about_member(root: &Command, words: &[String], selected: &dyn Fn() -> Selected) -> bool {
    let Some(why) = root.find_subcommand("why") else { return false };
    let [0, topic] = operands(why, words)[..] else { return false };
    let topic = &words[topic];
    let may_be_name = is_address(topic) && !topic.contains(['/', ',']) && !topic.starts_with("lab:");
    words[0] == "why" && may_be_name && selected() == Selected::Foreign
}

/// Turns `status HOST:PORT` into `status --endpoints=HOST:PORT`.
fn name_addresses(root: &Command, words: &mut Vec<String>) {
    let mut commands = Vec::new();
    for word in words.iter() {
        let Some(inner) = commands.last().unwrap_or(&root).find_subcommand(word) else { break };
        commands.push(inner);
    }
    let path = commands.iter().map(|command| command.get_name()).collect::<Vec<_>>().join(" ");
    if !TAKE_ADDRESSES.contains(&path.as_str()) {
        name_leading_address(&path, words);
        return;
    }
    words.retain(|word| !ADDRESS_FLAGS.contains(&word.as_str()));
    for word in words.iter_mut().filter(|word| *word == "--json") {
        *word = "--output=json".into();
    }
    // A member that `why` explains may be named after its address.
    if path == "why" && names_cluster(words) {
        return;
    }
    for position in operands(commands[0], words) {
        if is_address(&words[position]) {
            words[position].insert_str(0, "--endpoints=");
        } else if words[position].starts_with('-') || (path == "forecast" && position > 0) {
            // What follows is the value of an unknown flag, or an operation with addresses of its own.
            return;
        }
    }
}

/// Accepts an address right after a command that changes a cluster. Further on, it could be data.
fn name_leading_address(command: &str, words: &mut [String]) {
    let is_unambiguous = match command {
        "ctl" | "client" | "load" => true,
        // A command of another state machine may start with anything.
        "submit" => words.len() > 2 && words[2..].join(" ").split(" -").next().is_some_and(is_store_command),
        _ => false,
    };
    if is_unambiguous && !names_cluster(words) && words.get(1).is_some_and(|word| is_address(word)) {
        words[1].insert_str(0, "--endpoints=");
    }
}

fn is_store_command(line: &str) -> bool {
    Grammar::default().parse(&format!("submit {line}")).is_ok()
}

/// Accepts an address beside the query, and the flags of other tools. A key may look like an address, so
/// if `prefers_keys`, the address must be a word that the query has no use for.
fn rewrite_read(root: &Command, words: &mut Vec<String>, prefers_keys: &dyn Fn() -> bool) {
    let Some(read) = root.find_subcommand("read") else { return };
    let has_prefix = words.extract_if(.., |word| word == "--prefix").count() > 0;
    for word in words.iter_mut() {
        match word.as_str() {
            "--print-value-only" => *word = "--raw".into(),
            "--consistency=s" | "--stale" | "--local" => *word = "--level=local".into(),
            "--json" => *word = "--output=json".into(),
            _ => {}
        }
    }
    let positions = operands(read, words);
    let query: Vec<_> = positions.iter().skip(1).map(|position| words[*position].clone()).collect();
    if !names_cluster(words)
        && let Some(address) = address_in_query(&query, has_prefix)
        && !(is_query(&query, has_prefix) && prefers_keys())
    {
        words[positions[address + 1]].insert_str(0, "--endpoints=");
    }
    if has_prefix {
        words.insert(1, "LIST".into());
    }
}

/// Returns the position of the word that may be an address.
fn address_in_query(query: &[String], is_listing: bool) -> Option<usize> {
    match query {
        [first, ..] if ["get", "list"].contains(&first.to_lowercase().as_str()) => None,
        // A prefix such as `user:1` is more likely than a host without a dot.
        [only] if is_listing && is_address(only) && only.contains('.') => Some(0),
        [first, next, ..] if is_address(first) && !is_address(next) => Some(0),
        [first, next] if !is_address(first) && is_address(next) => Some(1),
        _ => None,
    }
}

fn is_query(words: &[String], is_listing: bool) -> bool {
    let verb = if is_listing { "read LIST" } else { "read" };
    Grammar::default().parse(&format!("{verb} {}", default_commands().join_words(words))).is_ok()
}

#[cfg(test)]
mod tests {
    use super::Selected;

    fn rewritten(line: &str) -> String {
        rewritten_with(Selected::Nothing, line)
    }

    fn rewritten_with(selected: Selected, line: &str) -> String {
        let words = format!("raft-tui {line}").split(' ').map(Into::into).collect();
        super::rewrite(&crate::cli::definition(), words, &|| selected)[1..]
            .join(" ".as_ref() as &std::ffi::OsStr)
            .into_string()
            .unwrap()
    }

    #[test]
    fn guesses_become_valid_commands() {
        for (guess, meant) in [
            ("why etcd://10.0.0.1", "why --endpoints=etcd://10.0.0.1"),
            ("why n2 a:1 --proxy socks5://b:2", "why n2 --endpoints=a:1 --proxy socks5://b:2"),
            ("check --expect 3 a:1,b:1", "check --expect 3 --endpoints=a:1,b:1"),
            ("members a:1", "member list --endpoints=a:1"),
            ("forecast a:1 member add n4 b:2", "forecast --endpoints=a:1 member add n4 b:2"),
            (
                "--endpoints a:1 --cacert ca.pem endpoint status -w json",
                "status -w json --endpoints a:1 --cacert ca.pem",
            ),
            ("--context prod submit SET k -- -h", "submit SET k --context prod -- -h"),
            ("--context prod", "attach --context prod"),
            ("etcd://a", "attach etcd://a"),
            ("get user/ --prefix", "read LIST user/"),
            ("read a:1 city", "read --endpoints=a:1 city"),
            ("demo -n 3", "-n 3"),
            ("get k --consistency=s --print-value-only", "read k --level=local --raw"),
            ("keys 10.0.0.1:1", "read LIST --endpoints=10.0.0.1:1"),
            ("keys user:1", "read LIST user:1"),
            ("status --json --addr a:1", "status --output=json --endpoints=a:1"),
            ("submit a:1 SET k v", "submit --endpoints=a:1 SET k v"),
            ("ctl a:1 restart n2", "ctl --endpoints=a:1 restart n2"),
        ] {
            assert_eq!(rewritten(guess), meant);
            assert!(crate::cli::Arguments::read(format!("raft-tui {guess}").split(' ')).is_ok(), "{guess}");
        }
    }

    #[test]
    fn key_or_member_is_not_taken_for_an_address() {
        for (selected, line, meant) in [
            (Selected::Nothing, "get 10.0.0.9:80 --prefix", "read LIST 10.0.0.9:80"),
            (Selected::Native, "keys https://shop.example/", "read LIST https://shop.example/"),
            (Selected::Native, "keys user:1 10", "read LIST user:1 10"),
            (Selected::Native, "read local user:1", "read local user:1"),
            (Selected::Foreign, "why 10.0.0.2:2380 -o json", "why 10.0.0.2:2380 -o json"),
            // These mean nothing in the selected cluster.
            (Selected::Native, "read a:1 city", "read --endpoints=a:1 city"),
            (Selected::Native, "why a:1", "why --endpoints=a:1"),
            (Selected::Foreign, "why etcd://a:1", "why --endpoints=etcd://a:1"),
            (Selected::Foreign, "why lab:3", "why --endpoints=lab:3"),
            (Selected::Foreign, "why --addr a:1", "why --endpoints=a:1"),
        ] {
            assert_eq!(rewritten_with(selected, line), meant);
        }
    }

    #[test]
    fn valid_lines_and_changes_stay_as_they_are() {
        for line in [
            "read user:1",
            "read LIST user:1",
            "read -- --prefix",
            "submit SET url http://a:1",
            "member add n4 a:1",
            "why 10.0.0.1:8300 --context prod",
            "-o json --data-dir status",
            "--election-timeout 1s --present members",
            "ctl crash n1 a:1",
            "del k",
            "submit a:1 withdraw 5",
        ] {
            assert_eq!(rewritten(line), line);
        }
    }
}
