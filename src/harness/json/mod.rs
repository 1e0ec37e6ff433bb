//! The JSON Lines interface to the harness, used by `raft-tui core`.
//!
//! Use it for teaching, debugging, or test suites in any language. `docs/reference/core.md`
//! lists the commands, and `tests/golden/core/` works through Figures 7 and 8 of the paper.
//!
//! Invariants: each command produces one response. An invalid command returns an error and has no
//! effect. The same commands always produce the same responses.

mod commands;
mod dump;
mod fields;
mod recorder;

use super::Cores;
use crate::raft::{Index, NodeId};
use crate::safety::trace::Json;
use crate::util::text::sanitize_str;
use fields::Fields;
use recorder::Recorder;

/// The version of the command and response format.
pub const VERSION: u64 = 1;

/// The response to one command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Response {
    /// The response as a JSON object.
    pub json: Json,
    /// Whether the command succeeded.
    pub ok: bool,
}

/// Executes JSON commands. The first command creates the cluster.
#[derive(Clone, Debug, Default)]
pub struct Interpreter {
    cores: Option<Cores<Recorder>>,
    /// The number of lines read so far.
    lines: u64,
}

impl Interpreter {
    /// Executes one line. Returns `None` for an empty line or a `#` comment.
    pub fn run_line(&mut self, line: &str) -> Option<Response> {
        self.lines += 1;
        let line = line.trim();
        if line.is_empty() || line.starts_with('#') {
            return None;
        }
        let mut name = None;
        Some(self.run_command(line, &mut name).unwrap_or_else(|error| self.error(name.as_deref(), &error)))
    }

    /// Returns an error response for a line that could not be read.
    pub fn reject_line(&mut self, reason: &str) -> Response {
        self.lines += 1;
        self.error(None, &CommandError::NotAnObject(reason.to_owned()))
    }

    /// Executes a command. Stores the command's name in `name` once it is parsed, for error
    /// responses.
    fn run_command(&mut self, line: &str, name: &mut Option<String>) -> Result<Response, CommandError> {
        let mut fields = Fields::parse(line)?;
        let command = fields.read("cmd", "text", |value| value.as_str().map(str::to_owned))?;
        let command = &*name.insert(command.ok_or(CommandError::NoCommand)?);
        let mut json: Vec<(&'static str, Json)> = vec![("cmd", command.as_str().into())];
        json.extend(commands::run(&mut self.cores, command, &mut fields)?);
        let ignored = fields.unused_names();
        if !ignored.is_empty() {
            json.push(("ignored", ignored.into()));
        }
        Ok(Response { json: Json::Object(json), ok: true })
    }

    fn error(&self, name: Option<&str>, error: &CommandError) -> Response {
        let mut json =
            vec![("error", Json::from(sanitize_str(&error.to_string()))), ("code", Json::from(error.code()))];
        json.extend(name.map(|name| ("cmd", sanitize_str(name).into())));
        json.push(("line", self.lines.into()));
        Response { json: Json::Object(json), ok: false }
    }
}

/// The reason why a command is malformed or cannot be executed.
///
/// Each error has a message for people and a stable code for programs. The codes are listed under
/// "Errors" in `docs/reference/core.md`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
enum CommandError {
    #[error("{0}; write one command per line, such as {{\"cmd\":\"nodes\",\"n\":3}}")]
    NotAnObject(String),
    #[error("the field `cmd` is missing; the commands are {}", commands::NAMES.join(", "))]
    NoCommand,
    #[error("there is no command `{0}`; the commands are {names}", names = commands::NAMES.join(", "))]
    UnknownCommand(String),
    #[error("the field `{field}` is missing; it should be {expected}")]
    MissingField { field: &'static str, expected: &'static str },
    #[error("the field `{field}` is {value}; it should be {expected}")]
    InvalidValue { field: &'static str, value: String, expected: &'static str },
    #[error("`{0}` and `{1}` are mutually exclusive; omit one of them")]
    ConflictingFields(&'static str, &'static str),
    #[error("there are no nodes yet; begin with {{\"cmd\":\"nodes\",\"n\":3}}")]
    NoNodes,
    #[error("there is no node {id}; the nodes are n1 to {last}")]
    UnknownNode { id: NodeId, last: NodeId },
    #[error("{0} has crashed; restart it first")]
    NodeCrashed(NodeId),
    #[error("{id} has halted: {reason}; give it another log with `log`")]
    NodeHalted { id: NodeId, reason: String },
    #[error("{0} is already the leader; let another node campaign, or crash it first")]
    AlreadyLeader(NodeId),
    #[error("{0} is not a voter; let a voter campaign, or make it one with `conf`")]
    NotAVoter(NodeId),
    #[error("{id} has applied entries up to {applied}, not up to {at}; choose a lower index, or commit more first")]
    NotApplied { id: NodeId, at: Index, applied: Index },
    #[error("{0} has applied nothing yet; propose a command and deliver the messages first")]
    NothingApplied(NodeId),
    #[error("{id} already has a snapshot up to {snapshot}; apply more first, or choose a higher index")]
    SnapshotExists { id: NodeId, snapshot: Index },
    #[error("the commands of {0} exceed the snapshot limit of 64 MiB; start over with `nodes`")]
    SnapshotTooLarge(NodeId),
    #[error("the nodes are still sending after {0} messages; use `deliver` to inspect them")]
    NotStable(usize),
}

impl CommandError {
    /// Returns the stable, machine-readable code of the error.
    const fn code(&self) -> &'static str {
        match self {
            Self::NotAnObject(_) => "invalid_json",
            Self::NoCommand | Self::MissingField { .. } => "missing_field",
            Self::UnknownCommand(_) => "unknown_command",
            Self::InvalidValue { .. } => "invalid_value",
            Self::ConflictingFields(..) => "conflicting_fields",
            Self::NoNodes => "no_nodes",
            Self::UnknownNode { .. } => "unknown_node",
            Self::NodeCrashed(_) => "node_crashed",
            Self::NodeHalted { .. } => "node_halted",
            Self::AlreadyLeader(_) => "already_leader",
            Self::NotAVoter(_) => "not_a_voter",
            Self::NothingApplied(_) | Self::NotApplied { .. } => "not_applied",
            Self::SnapshotExists { .. } => "snapshot_exists",
            Self::SnapshotTooLarge(_) => "snapshot_too_large",
            Self::NotStable(_) => "not_stable",
        }
    }
}
