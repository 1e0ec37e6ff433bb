//! `raft-tui submit` and `raft-tui read` send one command or query and print the reply.
//!
//! Exit code 0 means that the command was applied or the key was read. An unknown outcome is
//! reported as unknown. Error messages never go to standard output.

use std::io::Write;

use clap::Args;

use super::outcome::OperationOutcome;
use super::{Endpoints, Output, OutputArguments};
use crate::cli::errors::{NotAllowed, UsageError};
use crate::cli::{Exit, notes};
use crate::machine::kv::{KEY_MAX, KvQuery, KvReply, LIST_MAX, VALUE_MAX};
use crate::machine::{self, CommandSet, ReplyValue};
use crate::model::grammar::{Grammar, GrammarError};
use crate::model::{Answer, Operation, ReadLevel, RefusalCode, values};
use crate::raft::NodeId;
use crate::safety::history::text;
use crate::session::Session;
use crate::util::units::{counted, exact_size};

/// The examples at the end of `--help`.
pub(crate) const SUBMIT_EXAMPLE: &str = "Examples:
  raft-tui submit SET city 'New York'
  raft-tui submit INCR hits --via n2
  raft-tui submit CAS city NONE Oslo -o json

A key or value that is its own argument is stored exactly as it is. Only NONE in
upper case expects a missing key.

Exit codes: 0 applied; 1 not swapped, or rejected by the state machine; 5 not
applied, so it is safe to retry; 7 it may still be applied; 75 no space.";

/// The examples at the end of `--help`.
pub(crate) const READ_EXAMPLE: &str = "Examples:
  raft-tui read city
  raft-tui read LIST user/ -o json
  raft-tui read LIST user/ 1000 AFTER user/0999
  raft-tui read LIST --all > keys.jsonl
  raft-tui read photo --raw > photo.png
  raft-tui read city --level local --via n3

A value is printed unchanged, with a newline. Only on a terminal is it quoted
and escaped where necessary.

Exit codes: 0 read; 1 the key does not exist; 5 the cluster did not answer.";

#[derive(Clone, Debug, Default, Args)]
pub struct SubmitArguments {
    /// SET key value, DELETE key, CAS key expected|NONE new, INCR key (by 1) or INCR key number
    #[arg(required = true, value_name = "COMMAND")]
    pub command: Vec<String>,

    /// Send the command only to this node
    #[arg(long, value_name = "NODE", value_parser = values::node)]
    pub via: Option<NodeId>,

    /// Reason to record in the nodes' audit logs [default: record nothing]
    #[arg(long, value_name = "REASON")]
    pub arm: Option<String>,

    #[command(flatten)]
    pub endpoints: Endpoints,
    #[command(flatten)]
    pub output: OutputArguments,
}

#[derive(Clone, Debug, Default, Args)]
pub struct ReadArguments {
    /// A key, or LIST with a prefix, a limit, and AFTER and the last key of the previous page
    #[arg(required = true, value_name = "KEY")]
    pub query: Vec<String>,

    /// Read from this node; still linearizable unless you add --level local
    #[arg(long, value_name = "NODE", value_parser = values::node)]
    pub via: Option<NodeId>,

    /// Consistency level: linearizable (sees all acknowledged writes), lease (the same, but relies on clocks if the
    /// cluster allows it) or local (may be stale; needs no leader)
    #[arg(long, value_name = "LEVEL", default_value = "linearizable")]
    pub level: ReadLevel,

    /// Print the raw value without a trailing newline
    #[arg(long, conflicts_with = "output")]
    pub raw: bool,

    /// With LIST, read every page, and print each key as a line that `raft-tui client` takes
    #[arg(long, conflicts_with = "raw")]
    pub all: bool,

    #[command(flatten)]
    pub endpoints: Endpoints,
    #[command(flatten)]
    pub output: OutputArguments,
}

fn parse(
    commands: &'static dyn CommandSet,
    verb: &str,
    via: Option<NodeId>,
    words: &[String],
) -> Result<Operation, GrammarError> {
    let via = via.map_or_default(|via| format!("via {via} "));
    Grammar::new(commands).parse(&format!("{verb} {via}{}", commands.join_words(words)))
}

/// Returns the words of a query. A single argument other than `LIST` is a key, whatever it contains.
fn query_words(words: &[String], commands: &dyn CommandSet) -> Result<Vec<String>, UsageError> {
    if !machine::is_default(commands) {
        return Ok(words.to_vec());
    }
    match words {
        [first, ..] if first == "LIST" => Ok(words.to_vec()),
        [key] => Ok(vec!["GET".to_owned(), key.clone()]),
        [first, ..] if first.eq_ignore_ascii_case("LIST") => {
            Err(UsageError(format!("`{first}` is a key here: to list keys, write LIST in upper case")))
        }
        _ => Ok(words.to_vec()),
    }
}

/// Submits a command and prints the reply.
pub async fn submit(
    session: Session,
    arguments: &SubmitArguments,
    out: &mut dyn Write,
    err: &mut dyn Write,
) -> anyhow::Result<Exit> {
    let operation = parse(session.commands, "submit", arguments.via, &arguments.command)?;
    if let Some(note) = notes::on_words(&arguments.command) {
        writeln!(err, "{note}")?;
    }
    let timeout = arguments.endpoints.timeout_or_default();
    let response = session.write(operation, arguments.arm.as_deref(), timeout).await;
    if let Ok(Answer::Refused { code: RefusalCode::AccessDenied, message }) = response {
        return Err(NotAllowed(message.into()).into());
    }
    let options = PrintOptions { output: arguments.output.output, form: ValueForm::Notation, is_read: false };
    print_outcome(&OperationOutcome::from_result(response, session.commands), session.commands, options, out, err)
}

/// Runs a query and prints the value. `is_terminal` says whether `out` is a terminal.
pub(crate) async fn read(
    session: Session,
    arguments: &ReadArguments,
    is_terminal: bool,
    out: &mut dyn Write,
    err: &mut dyn Write,
) -> anyhow::Result<Exit> {
    let verb = match arguments.level {
        ReadLevel::Linearizable => "read".to_owned(),
        level => format!("read {}", level.name()),
    };
    let operation = parse(session.commands, &verb, arguments.via, &query_words(&arguments.query, session.commands)?)?;
    if let Some(note) = notes::on_words(&arguments.query) {
        writeln!(err, "{note}")?;
    }
    if arguments.all {
        return print_all(&session, operation, arguments, out, err).await;
    }
    let reply = session.request(operation.clone(), Some(arguments.endpoints.timeout_or_default())).await;
    let outcome = OperationOutcome::from_result(reply, session.commands);

    // Only another state machine knows how to print its replies, which may be binary.
    let form = if arguments.raw {
        ValueForm::Raw
    } else if is_terminal || !machine::is_default(session.commands) {
        ValueForm::Notation
    } else {
        ValueForm::Line
    };
    let options = PrintOptions { output: arguments.output.output, form, is_read: true };
    let exit = print_outcome(&outcome, session.commands, options, out, err)?;
    if let OperationOutcome::Ok { value, .. } = &outcome
        && let Some(note) = notes::on_listing(&operation, value, session.commands)
    {
        writeln!(err, "{note}")?;
    }
    Ok(exit)
}

/// Prints a listing from its first page to its last, as the `set` operations that restore it. On
/// etcd, all pages are read at the revision of the first.
async fn print_all(
    session: &Session,
    first: Operation,
    arguments: &ReadArguments,
    out: &mut dyn Write,
    err: &mut dyn Write,
) -> anyhow::Result<Exit> {
    let usage = || UsageError("--all lists the keys of the key-value store: write `read LIST [PREFIX] --all`".into());
    let Operation::Read { query, via, level } = first else { return Err(usage().into()) };
    let mut page = match KvQuery::decode(&query).map(|query| query.page()) {
        Ok(Some(page)) if machine::is_default(session.commands) => page,
        _ => return Err(usage().into()),
    };
    page.limit = LIST_MAX;

    let mut count = 0_usize;
    let mut oversized = 0_usize;
    let mut leased_keys = 0_usize;
    loop {
        let read = Operation::Read { query: page.encode(), via, level };
        let reply = session.request(read, Some(arguments.endpoints.timeout_or_default())).await;
        let outcome = OperationOutcome::from_result(reply, session.commands);
        let (entries, more) = match &outcome {
            OperationOutcome::Ok { value: ReplyValue::Entries { entries, more }, .. } => (entries, *more),
            OperationOutcome::Ok { .. } => anyhow::bail!("the reply to a listing has no entries"),
            OperationOutcome::Fail { reason, .. } | OperationOutcome::Info { reason, .. } => {
                writeln!(
                    err,
                    "read failed after {}, so the output is incomplete: {reason}",
                    counted(count, "key", "keys")
                )?;
                return Ok(Exit::from_outcome(&outcome, true));
            }
        };

        if let OperationOutcome::Ok { reply, .. } = &outcome
            && let Ok(KvReply::EntriesAt { revision, leased, .. }) = KvReply::decode(reply)
        {
            page.revision = Some(revision);
            leased_keys += leased;
        }

        let mut lines = Vec::new();
        for (key, value) in entries {
            count += 1;
            oversized += usize::from(key.len() > KEY_MAX || value.len() > VALUE_MAX);
            writeln!(lines, r#"{{"op":{count},"f":"set","k":{},"a":{}}}"#, text(key), text(value))?;
        }
        out.write_all(&lines)?;

        match entries.last() {
            Some((last, _)) if more => page.after = Some(last.clone()),
            _ => break,
        }
        // If large values cut this page short, ask for fewer, so that etcd's next reply fits.
        page.limit = LIST_MAX.min(2 * entries.len() as u64);
    }

    if leased_keys > 0 {
        let keys = counted(leased_keys, "key", "keys");
        writeln!(err, "note: {keys} had a lease, which is not copied: after an import, such a key never expires")?;
    }

    // Another engine may hold more than our commands can carry.
    if oversized > 0 {
        writeln!(
            err,
            "all keys were printed, but `client` will refuse {oversized} of them: it takes keys up to {} and values up to {}",
            exact_size(KEY_MAX as u64),
            exact_size(VALUE_MAX as u64)
        )?;
        return Ok(Exit::CorruptData);
    }
    Ok(Exit::Success)
}

/// How a value is printed as text.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ValueForm {
    /// With the quotes and escapes of the prompt, which are safe for a terminal.
    Notation,
    /// Unchanged, followed by a newline.
    Line,
    /// Unchanged.
    Raw,
}

/// The options for printing an outcome.
#[derive(Clone, Copy)]
struct PrintOptions {
    output: Output,
    form: ValueForm,
    is_read: bool,
}

fn print_outcome(
    outcome: &OperationOutcome,
    commands: &dyn CommandSet,
    PrintOptions { output, form, is_read }: PrintOptions,
    out: &mut dyn Write,
    err: &mut dyn Write,
) -> anyhow::Result<Exit> {
    if output != Output::Table {
        writeln!(out, "{}", outcome.line(&1.into()))?;
    }
    match outcome {
        OperationOutcome::Ok { reply, value, .. } if output == Output::Table => match value {
            ReplyValue::Bytes(bytes) if form == ValueForm::Raw => out.write_all(bytes)?,
            ReplyValue::Bytes(bytes) if form == ValueForm::Line => out.write_all(&[bytes, &b"\n"[..]].concat())?,
            // Report a missing key on standard error, so that `value=$(raft-tui read key)` does not
            // mistake the message for a value.
            ReplyValue::Missing if is_read => writeln!(err, "{}", commands.print_reply(reply))?,
            _ => writeln!(out, "{}", commands.print_reply(reply))?,
        },
        OperationOutcome::Ok { .. } => {}
        OperationOutcome::Fail { reason, .. } | OperationOutcome::Info { reason, .. } if is_read => {
            writeln!(err, "read failed: {reason}")?;
        }
        OperationOutcome::Fail { reason: message, .. } => writeln!(err, "failed without any effect: {message}")?,
        OperationOutcome::Info { reason: message, .. } => {
            writeln!(err, "outcome unknown, it may still be applied: {message}")?;
        }
    }
    let is_missing = is_read && matches!(outcome, OperationOutcome::Ok { value: ReplyValue::Missing, .. });
    Ok(if is_missing { Exit::Failed } else { Exit::from_outcome(outcome, is_read) })
}
