//! Injects faults with commands from the user's context file. See `docs/guide/hooks.md`.
//!
//! A member's name only selects a table in that file. No text from a server or a drill file becomes
//! part of a command.

pub mod lease;

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::model::{LinkRule, Links, Operation, Target, grammar};
use crate::raft::NodeId;
use crate::util::text::sanitize_str;

/// A hook's timeout is the step's duration plus this margin.
const GRACE_SECONDS: u64 = 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum HookKind {
    Crash,
    Pause,
    Isolate,
    Cut,
}

/// The commands that inject and undo one kind of fault, each as a program and its arguments.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Hook {
    /// The command that injects the fault and prints `ready`. It must undo the fault when its
    /// standard input closes or its timeout expires.
    pub run: Vec<String>,
    /// The command that undoes the fault. It must be idempotent.
    pub undo: Vec<String>,
}

/// For each member's name, the values of its placeholders.
pub type HookMembers = BTreeMap<String, BTreeMap<String, String>>;

#[derive(Clone, Debug, Default)]
pub(crate) struct Hooks {
    pub commands: BTreeMap<HookKind, Hook>,
    pub members: HookMembers,
    /// The file that records a fault until it is undone.
    pub journal: PathBuf,
}

/// One fault, with the placeholders of its commands filled in.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HookCall {
    pub fault: String,
    pub run: Vec<String>,
    pub undo: Vec<String>,
}

/// Returns the hook kind for `operation`, the target member, and the peer if a link is cut.
fn classify(operation: &Operation) -> Option<(HookKind, NodeId, Option<NodeId>)> {
    match *operation {
        Operation::Crash(Target::Node(node)) => Some((HookKind::Crash, node, None)),
        Operation::Pause(Target::Node(node)) => Some((HookKind::Pause, node, None)),
        Operation::Isolate(Target::Node(node)) => Some((HookKind::Isolate, node, None)),
        // Hooks support only two-way cuts. Filtering packets in one direction would also stall the
        // other, because TCP acknowledgements would be lost.
        Operation::Link { links: Links::Between(node, peer), rule: LinkRule::Cut { kind: None } } => {
            Some((HookKind::Cut, node, Some(peer)))
        }
        _ => None,
    }
}

/// Formats a command on one line for display.
pub(crate) fn print(arguments: &[String]) -> String {
    let word = |word: &String| if word.is_empty() || word.contains(' ') { format!("{word:?}") } else { word.clone() };
    sanitize_str(&arguments.iter().map(word).collect::<Vec<_>>().join(" "))
}

/// Replaces each `{name}` placeholder. Other braces, as in JSON or `${HOME}`, are kept.
fn fill(argument: &str, value: &dyn Fn(&str) -> Result<String, String>) -> Result<String, String> {
    let is_name = |name: &str| !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || "_-.".contains(c));
    let mut parts = argument.split('{');
    let mut filled = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        match part.split_once('}').filter(|(name, _)| is_name(name) && !name.starts_with('.') && !filled.ends_with('$'))
        {
            Some((name, rest)) => filled.extend([&value(name)?, rest]),
            None => filled.extend(["{", part]),
        }
    }
    Ok(filled)
}

impl Hooks {
    pub(crate) fn covers(&self, operation: &Operation) -> bool {
        classify(operation).is_some_and(|(kind, ..)| self.commands.contains_key(&kind))
    }

    /// Returns the commands for a fault that lasts `ttl_us`, or `None` if no hook covers it.
    pub(crate) fn call(&self, operation: &Operation, ttl_us: u64) -> Result<Option<HookCall>, String> {
        let Some((kind, node, peer)) = classify(operation) else { return Ok(None) };
        let Some(hook) = self.commands.get(&kind) else { return Ok(None) };
        let fault = grammar::print(operation);
        if hook.run.is_empty() || hook.undo.is_empty() {
            return Err(format!("the hook for `{fault}` has an empty `run` or `undo`"));
        }
        let member = |node: NodeId| {
            self.members
                .get_key_value(&node.to_string())
                .ok_or_else(|| format!("the context does not list {node}: add it to `members`"))
        };
        let target = member(node)?;
        let peer = peer.map(member).transpose()?;
        let value = |placeholder: &str| {
            let (key, (name, values)) = placeholder.strip_prefix("peer.").zip(peer).unwrap_or((placeholder, target));
            match (key, values.get(key)) {
                ("seconds", _) => Ok((ttl_us.div_ceil(1_000_000) + GRACE_SECONDS).to_string()),
                (_, Some(value)) => Ok(value.clone()),
                ("name", None) => Ok(name.clone()),
                _ => {
                    Err(format!("a hook uses {{{placeholder}}}, but {name} has no `{key}` in the context's `members`"))
                }
            }
        };
        let fill_all =
            |arguments: &[String]| arguments.iter().map(|argument| fill(argument, &value)).collect::<Result<_, _>>();
        Ok(Some(HookCall { run: fill_all(&hook.run)?, undo: fill_all(&hook.undo)?, fault }))
    }
}
