//! `raft-tui core` reads JSON commands from standard input and prints one JSON response for each.
//!
//! Each response is written before the next command is read. A failed command sets the exit code,
//! but later commands still run.

use std::io::{self, BufRead, Write};

use anyhow::Context as _;

use crate::cli::Exit;
use crate::harness::json::Interpreter;
use crate::util::input::{self, COMMAND_LINE};

/// Runs commands until the input ends or the output is closed.
pub(crate) fn run(mut input: impl BufRead, mut output: impl Write) -> anyhow::Result<Exit> {
    let mut interpreter = Interpreter::default();
    let mut exit = Exit::Success;
    let mut line = Vec::new();
    for number in 1.. {
        if !input::next_line(&mut input, &mut line, COMMAND_LINE).context("reading commands")? {
            break;
        }
        let answer = match input::check_line(number, &line, COMMAND_LINE).map(str::from_utf8) {
            Ok(Ok(line)) => interpreter.run_line(line),
            Ok(Err(_)) => Some(interpreter.reject_line("the line is not UTF-8")),
            Err(error) => Some(interpreter.reject_line(&error.to_string())),
        };
        let Some(answer) = answer else { continue };
        if !answer.ok {
            exit = Exit::Failed;
        }
        let mut text = serde_json::to_string(&answer.json).context("writing a response")?;
        text.push('\n');
        let written = output.write_all(text.as_bytes()).and_then(|()| output.flush());
        match written {
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => return Ok(Exit::Io),
            written => written.context("writing responses")?,
        }
    }
    Ok(exit)
}
