//! Cores moved by JSON commands, one object a line: what `raft-tui core` does.
//!
//! For teaching (Figures 7 and 8 of the paper are worked examples in `docs/internals/core-harness.md`), for test suites in any language,
//! for a debugger.
//!
//! Kept true: one answer a command; an invalid command changes nothing and is answered with an error; the same commands
//! have the same answers for ever.
//! Not here: how cores behave (`cores/mod.rs`), standard input and output (`cli/core.rs`).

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

/// Version of the commands and answers.
pub const VERSION: u64 = 1;

/// The answer to one command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Response {
    /// The object to be written.
    pub json: Json,
    /// Whether the command was carried out.
    pub ok: bool,
}

/// Carries out commands on the cores that the first one makes.
#[derive(Clone, Debug, Default)]
pub struct Interpreter {
    cores: Option<Cores<Recorder>>,
    /// Lines that were read.
    lines: u64,
}

impl Interpreter {
    /// Carries out one line. `None` for an empty line and for a comment, which starts with `#`.
    pub fn run_line(&mut self, line: &str) -> Option<Response> {
        self.lines += 1;
        let line = line.trim();
        if line.is_empty() || line.starts_with('#') {
            return None;
        }
        let mut name = None;
        Some(self.run_command(line, &mut name).unwrap_or_else(|error| self.error(name.as_deref(), &error)))
    }

    /// Answers a line that is not text that could be read, with the reason.
    pub fn reject_line(&mut self, why: &str) -> Response {
        self.lines += 1;
        self.error(None, &CommandError::NotAnObject(why.to_owned()))
    }

    /// Carries out a command and puts its name into `name` once that is known.
    fn run_command(&mut self, line: &str, name: &mut Option<String>) -> Result<Response, CommandError> {
        let mut fields = Fields::parse(line)?;
        let command = fields.read("cmd", "text", |value| value.as_str().map(str::to_owned))?;
        let command = &*name.insert(command.ok_or(CommandError::NoCommand)?);
        let mut json: Vec<(&'static str, Json)> = vec![("cmd", command.as_str().into())];
        json.extend(commands::run(&mut self.cores, command, &mut fields)?);
        let ignored = fields.left();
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
