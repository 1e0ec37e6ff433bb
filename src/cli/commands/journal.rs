//! `raft-tui journal`: prints the journal and the audit log in a node's data directory.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context as _;
use clap::Args;
use serde::Serialize;
use serde_json::Value;

use super::{Output, OutputArguments};
use crate::cli::Exit;
use crate::cli::errors::UsageError;
use crate::cli::lines::LineFormat;
use crate::cli::stdio;
use crate::diagnosis::report::VERSION;
use crate::model::{ClusterEvent, ClusterEventKind, narrate};
use crate::server::control::{audit, journal};
use crate::util::input::{self, InputLimit};
use crate::util::text::{safe, utc};
use crate::util::time::ClusterTime;

/// The size limit for an audit log file. Nodes rotate their audit logs well below this size.
const AUDIT_LOG: InputLimit = InputLimit { name: "file of the audit log", bytes: 64 << 20 };

#[derive(Clone, Debug, Args)]
pub struct JournalArguments {
    /// Data directory of the node, which may be running
    #[arg(long, short = 'd', value_name = "DIR")]
    data_dir: PathBuf,

    /// Print only the audit log
    #[arg(long)]
    audit: bool,

    #[command(flatten)]
    output: OutputArguments,
}

#[derive(Serialize)]
struct Row {
    version: u32,
    at: String,
    source: &'static str,
    text: String,
    /// The line of the audit log, with all its fields.
    audit: Option<Value>,
}

fn journal_rows(directory: &Path) -> impl Iterator<Item = Row> {
    let part = journal::read_all(directory);
    if part.missing > 0 {
        stdio::warn(&format!("{} entries of the journal are damaged or were dropped", part.missing));
    }
    part.entries.into_iter().filter_map(|entry| {
        let event = ClusterEvent { number: 0, at: ClusterTime::from_micros(entry.at_us), kind: entry.kind };
        let text = narrate::describe_event(&event).or_else(|| match &event.kind {
            ClusterEventKind::RunState { node, run_state } => Some(format!("{node} is {}", run_state.name())),
            ClusterEventKind::Node { node, event } => Some(safe(&format!("{node}: {}", event.kind))),
            _ => None,
        })?;
        Some(Row {
            version: VERSION,
            at: utc(Duration::from_micros(entry.unix_us)),
            source: "journal",
            text,
            audit: None,
        })
    })
}

/// Adds the lines of one file of the audit log, and returns whether its hash chain is intact.
fn add_audit_rows(file: &Path, rows: &mut Vec<Row>) -> anyhow::Result<bool> {
    let text = input::read(file, AUDIT_LOG).with_context(|| format!("cannot read {}", file.display()))?.lossy;
    for line in text.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok()) {
        let [at, who, address, what, result] =
            ["at", "who", "address", "what", "result"].map(|name| safe(line[name].as_str().unwrap_or_default()));
        let from = if address.is_empty() { address } else { format!(" from {address}") };
        rows.push(Row {
            version: VERSION,
            at,
            source: "audit",
            text: format!("{who}{from}: {what}: {result}"),
            audit: Some(line),
        });
    }
    let broken = |line: &usize| {
        stdio::warn(&format!(
            "{}:{line}: this line or the one before it was changed, removed or cut off",
            file.display()
        ));
    };
    Ok(audit::verify(&text).inspect_err(broken).is_ok())
}

pub(crate) fn run(arguments: &JournalArguments, out: &mut dyn Write) -> anyhow::Result<Exit> {
    let directory = &arguments.data_dir;
    directory.read_dir().with_context(|| format!("cannot read {}", directory.display()))?;
    let files = audit::files(directory);
    if files.is_empty() && !journal::FILES.iter().any(|name| directory.join(name).exists()) {
        return Err(UsageError(format!(
            "{} has no journal: name the data directory of a node that has run",
            directory.display()
        ))
        .into());
    }
    let mut rows = Vec::new();
    let mut is_intact = true;
    for file in &files {
        is_intact &= add_audit_rows(file, &mut rows)?;
    }
    if !arguments.audit {
        rows.extend(journal_rows(directory));
        rows.sort_by(|one, other| one.at.cmp(&other.at));
    }
    let form = LineFormat::text_for_locale();
    match arguments.output.output {
        Output::Table => {
            rows.iter()
                .try_for_each(|row| writeln!(out, "{} {:<7} {}", row.at, row.source, form.transliterate(&row.text)))?;
        }
        Output::Json => writeln!(out, "{}", serde_json::to_string_pretty(&rows)?)?,
        Output::Jsonl => rows.iter().try_for_each(|row| writeln!(out, "{}", serde_json::to_string(row)?))?,
    }
    Ok(if is_intact { Exit::Success } else { Exit::CorruptData })
}
