//! Injects faults with commands from the user's context file. See `docs/guide/drills.md`.
//!
//! A member's name only selects a table in that file. No text from a server or a drill file becomes
//! part of a command.

pub mod lease;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{env, fmt};

use serde::{Deserialize, Serialize};

use crate::model::{LinkRule, Links, Operation, Target, grammar};
use crate::raft::NodeId;
use crate::util::redact;
use crate::util::text::{sanitize_str, shell_words};

/// A hook's timeout is the step's duration plus this margin.
const GRACE: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum HookKind {
    Crash,
    Pause,
    Isolate,
    Cut,
}

impl HookKind {
    /// Returns the kind of hook that can inject `operation`, if any can.
    pub(crate) fn of(operation: &Operation) -> Option<Self> {
        classify(operation).map(|(kind, ..)| kind)
    }

    /// Returns this hook's fault on `node`. Only a cut uses `peer`.
    pub(crate) const fn operation(self, node: NodeId, peer: NodeId) -> Operation {
        match self {
            Self::Crash => Operation::Crash(Target::Node(node)),
            Self::Pause => Operation::Pause(Target::Node(node)),
            Self::Isolate => Operation::Isolate(Target::Node(node)),
            Self::Cut => Operation::Link { links: Links::Between(node, peer), rule: LinkRule::Cut { kind: None } },
        }
    }
}

impl fmt::Display for HookKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&format!("{self:?}").to_lowercase())
    }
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
    /// The command line that undoes the fault in the journal.
    pub undo_command: String,
    /// Whether the user allows the hooks to run.
    pub is_armed: bool,
}

/// One fault, with the placeholders of its commands filled in.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HookCall {
    pub fault: String,
    pub run: Vec<String>,
    pub undo: Vec<String>,
    /// What the commands were made from. Journals of releases before 0.4.0 lack it.
    pub target: Option<HookTarget>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HookTarget {
    kind: HookKind,
    member: String,
    peer: Option<String>,
    seconds: u64,
}

/// Returns the time after which a hook ends a fault by itself.
pub(crate) fn timer(ttl: Duration) -> Duration {
    let whole_seconds = ttl.as_secs() + u64::from(ttl.subsec_nanos() > 0);
    Duration::from_secs(whole_seconds) + GRACE
}

pub(crate) fn program_exists(program: &str) -> bool {
    let is_executable = |path: &Path| rustix::fs::access(path, rustix::fs::Access::EXEC_OK).is_ok() && path.is_file();
    if program.contains('/') {
        return is_executable(Path::new(program));
    }
    let path = env::var_os("PATH").unwrap_or_else(|| "/usr/bin:/bin".into());
    env::split_paths(&path).any(|directory| is_executable(&directory.join(program)))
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

/// Formats a command on one line, so that it can be pasted into a shell.
pub(crate) fn print(arguments: &[String]) -> String {
    sanitize_str(&redact::secrets(&shell_words(arguments)))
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

    /// Returns the commands for a fault that lasts `ttl`, or `None` if no hook covers it.
    pub(crate) fn call(&self, operation: &Operation, ttl: Duration) -> Result<Option<HookCall>, String> {
        let Some((kind, node, peer)) = classify(operation) else { return Ok(None) };
        let peer = peer.map(|peer| peer.to_string());
        self.call_on(
            grammar::print(operation),
            &HookTarget { kind, member: node.to_string(), peer, seconds: timer(ttl).as_secs() },
        )
    }

    /// Fails if the fault of an earlier drill's hook may still be active.
    pub(crate) fn check_no_leftover(&self) -> Result<(), String> {
        let Some(lease::HookLease { call, .. }) = lease::HookLease::from_journal(&self.journal)? else { return Ok(()) };
        Err(format!(
            "an earlier drill did not confirm that `{}` was undone. `{}` runs `{}`",
            sanitize_str(&call.fault),
            self.undo_command,
            print(&call.undo)
        ))
    }

    /// Returns the shell command that undoes a crash of each member.
    pub(crate) fn restart_commands(&self) -> BTreeMap<String, String> {
        let mut commands = BTreeMap::new();
        for member in self.members.keys() {
            let target = HookTarget { kind: HookKind::Crash, member: member.clone(), peer: None, seconds: 0 };
            if let Ok(Some(call)) = self.call_on(format!("crash {member}"), &target) {
                commands.insert(member.clone(), shell_words(&call.undo));
            }
        }
        commands
    }

    pub(crate) fn call_on(&self, fault: String, on: &HookTarget) -> Result<Option<HookCall>, String> {
        let Some(hook) = self.commands.get(&on.kind) else { return Ok(None) };
        if hook.run.is_empty() || hook.undo.is_empty() {
            return Err(format!("the hook for `{fault}` has an empty `run` or `undo`"));
        }
        let member = |node: &String| {
            self.members
                .get_key_value(node)
                .ok_or_else(|| format!("the context does not list {node}: add it to `members`"))
        };
        let target = member(&on.member)?;
        let peer = on.peer.as_ref().map(member).transpose()?;
        let value = |placeholder: &str| {
            let (key, (name, values)) = placeholder.strip_prefix("peer.").zip(peer).unwrap_or((placeholder, target));
            match (key, values.get(key)) {
                ("seconds", _) => Ok(on.seconds.to_string()),
                (_, Some(value)) => Ok(value.clone()),
                ("name", None) => Ok(name.clone()),
                _ => {
                    Err(format!("a hook uses {{{placeholder}}}, but {name} has no `{key}` in the context's `members`"))
                }
            }
        };
        let fill_all =
            |arguments: &[String]| arguments.iter().map(|argument| fill(argument, &value)).collect::<Result<_, _>>();
        Ok(Some(HookCall { run: fill_all(&hook.run)?, undo: fill_all(&hook.undo)?, fault, target: Some(on.clone()) }))
    }
}
