//! The JSON Lines interface to the harness, used by `raft-tui core`.
//!
//! Use it for teaching, debugging, or test suites in any language. `docs/internals/core-harness.md`
//! works through Figures 7 and 8 of the paper.
//!
//! Invariants: each command produces one response. An invalid command returns an error and has no
//! effect. The same commands always produce the same responses.

mod commands;
mod dump;
mod error;
mod fields;
mod quorum;
mod recorder;

use super::Cores;
use crate::check::trace::Json;
use crate::util::text::sanitize_str;
use error::CommandError;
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
        let ignored = fields.unread();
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
