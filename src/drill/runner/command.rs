//! Runs the command of an alert or a probe, and kills any processes that it leaves behind.

use std::io;
use std::process::{ExitStatus, Stdio};

use tokio::io::{AsyncRead, AsyncReadExt as _};
use tokio::process::Command;

use crate::util::process::ProcessGroup;
use crate::util::redact;
use crate::util::text::{clip, sanitize};

/// The maximum number of bytes kept from a command's output.
const OUTPUT_BYTES: u64 = 4_096;
const OUTPUT_CELLS: usize = 160;

/// Environment variables for a command. A value of `None` removes the variable.
pub(crate) type CommandEnvironment = Vec<(String, Option<String>)>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum CommandResult {
    Succeeded,
    /// The command failed. Contains the first line of its quoted output, or else its exit status.
    Failed(String),
    /// The command itself is broken, so its result says nothing about the cluster.
    CannotRun(String),
}

/// The output of a command that a report may quote.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Quoted {
    /// A monitoring command prints its verdict on standard output.
    AnyOutput,
    /// A probe reads the application's data, and may print it on standard output.
    ErrorsOnly,
}

pub(crate) fn in_shell(line: &str) -> Vec<String> {
    ["sh", "-c", line].map(str::to_owned).into()
}

pub(super) async fn run(arguments: &[String], environment: &CommandEnvironment, quoted: Quoted) -> CommandResult {
    match output(arguments, environment, quoted).await {
        Ok((status, _)) if status.success() => CommandResult::Succeeded,
        // The shell's codes for "not executable" and "not found".
        Ok((status, text)) if matches!(status.code(), Some(126 | 127)) => CommandResult::CannotRun(text),
        Ok((_, text)) => CommandResult::Failed(text),
        Err(error) => CommandResult::CannotRun(format!("cannot start {}: {error}", arguments[0])),
    }
}

async fn output(
    arguments: &[String],
    environment: &CommandEnvironment,
    quoted: Quoted,
) -> io::Result<(ExitStatus, String)> {
    let group = ProcessGroup::new()?;
    let mut command = Command::new(&arguments[0]);
    command.args(&arguments[1..]).process_group(group.id()).kill_on_drop(true);
    for (name, value) in environment {
        match value {
            Some(value) => command.env(name, value),
            None => command.env_remove(name),
        };
    }
    let stdout = if quoted == Quoted::AnyOutput { Stdio::piped() } else { Stdio::null() };
    let mut child = command.stdin(Stdio::null()).stdout(stdout).stderr(Stdio::piped()).spawn()?;
    let mut secrets = secrets_given(environment);

    // A script may echo its command line. One without arguments holds no password.
    secrets.extend(arguments.last().filter(|line| line.contains(' ')).cloned());
    secrets.extend(arguments.iter().flat_map(|line| secrets_assigned(line)));

    // A secret may contain a shorter one, and must go as a whole.
    secrets.sort_by_key(|secret| std::cmp::Reverse(secret.len()));

    let out = first_line(child.stdout.take(), &secrets);
    let err = first_line(child.stderr.take(), &secrets);
    let ended = async {
        let status = child.wait().await;
        // Kill the command's process group. Any background process that it left behind would keep
        // the pipes open.
        drop(group);
        status
    };
    let (status, out, err) = tokio::join!(ended, out, err);
    let status = status?;
    Ok((status, out.or(err).unwrap_or_else(|| status.to_string())))
}

/// Returns the values that a shell command gives to variables such as `DB_PASSWORD`.
fn secrets_assigned(line: &str) -> Vec<String> {
    let mut secrets = Vec::new();
    for word in line.split(|c: char| c.is_whitespace() || c == ';') {
        let Some((name, value)) = word.split_once('=') else { continue };
        let value = value.trim_matches(['"', '\'']);
        if redact::is_secret_name(name) && !value.is_empty() {
            secrets.push(value.to_owned());
        }
    }
    secrets
}

/// Returns the secrets that a command can find through its variables, and so might print.
fn secrets_given(environment: &CommandEnvironment) -> Vec<String> {
    let mut secrets = Vec::new();
    for (name, value) in std::env::vars_os() {
        let (name, value) = (name.to_string_lossy(), value.to_string_lossy());
        // `ETCDCTL_USER` and `NOMAD_HTTP_AUTH` may hold `NAME:PASSWORD`.
        let is_login = name.ends_with("_USER") || name.ends_with("_AUTH");
        if redact::is_secret_name(&name) {
            secrets.push(value.into_owned());
        } else if is_login && let Some((_, password)) = value.split_once(':') {
            secrets.push(password.to_owned());
        }
    }
    secrets.retain(|secret| !secret.is_empty());

    // The short words in a token file are roles, names and comments.
    if let Some((_, Some(file))) = environment.iter().find(|(name, _)| name == "RAFT_TUI_TOKEN_FILE") {
        let tokens = std::fs::read_to_string(file).unwrap_or_default();
        secrets.extend(tokens.split_whitespace().filter(|word| word.len() >= 16).map(str::to_owned));
    }
    secrets
}

async fn first_line(pipe: Option<impl AsyncRead + Unpin>, secrets: &[String]) -> Option<String> {
    let mut pipe = pipe?;
    let mut start = Vec::new();
    (&mut pipe).take(OUTPUT_BYTES).read_to_end(&mut start).await.ok()?;
    tokio::io::copy(&mut pipe, &mut tokio::io::sink()).await.ok()?;
    let line = start.split(|byte| *byte == b'\n').find(|line| !line.is_empty())?;

    // Known secrets go first, because the patterns could hide a part of one and leave the rest.
    let mut line = sanitize(line);
    for secret in secrets {
        line = line.replace(secret, redact::HIDDEN);
    }
    Some(clip(&redact::secrets_and_urls(&line), OUTPUT_CELLS))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn secret_that_contains_another_is_hidden_as_a_whole() {
        let [short, long] = ["DB_PASSWORD=walnut", "APP_TOKEN=walnutorchard"];
        for assignments in [format!("{short}; {long}"), format!("{long}; {short}")] {
            let script = in_shell(&format!("{assignments}; echo \"tried $APP_TOKEN and $DB_PASSWORD\" >&2; exit 1"));
            let result = run(&script, &Vec::new(), Quoted::ErrorsOnly).await;
            assert_eq!(result, CommandResult::Failed("tried (hidden) and (hidden)".to_owned()));
        }
    }
}
