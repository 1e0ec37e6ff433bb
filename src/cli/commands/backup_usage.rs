//! `raft-tui snapshot inspect` for the backup of an external engine: its size by key prefix.

use std::fs::File;
use std::io::{Read as _, Write};
use std::path::Path;

use serde::Serialize;

use super::Output;
use crate::diagnosis::report::VERSION;
use crate::engine::backup::{BackupFormat, BackupUsage, SIGNATURE_BYTES, Usage};
use crate::util::text::{columns, sanitize_str};
use crate::util::units::{percent, size};

/// How many prefixes the table lists.
const ROWS: usize = 20;

#[derive(Serialize)]
struct UsageDocument<'a> {
    version: u32,
    file: String,
    #[serde(flatten)]
    usage: &'a BackupUsage,
}

/// Opens a file if it is the backup of an external engine.
pub(super) fn open(path: &Path) -> Option<(File, BackupFormat)> {
    let file = File::open(path).ok()?;
    let mut start = Vec::new();
    (&file).take(SIGNATURE_BYTES).read_to_end(&mut start).ok()?;
    Some((file, BackupFormat::detect(&start)?))
}

pub(super) fn print(usage: &BackupUsage, file: &Path, output: Output, out: &mut dyn Write) -> anyhow::Result<()> {
    let document = UsageDocument { version: VERSION, file: file.display().to_string(), usage };
    let text = match output {
        Output::Json => serde_json::to_string_pretty(&document)?,
        Output::Jsonl => serde_json::to_string(&document)?,
        Output::Table => table(usage, &document.file).join("\n"),
    };
    Ok(writeln!(out, "{text}")?)
}

fn table(backup: &BackupUsage, file: &str) -> Vec<String> {
    let total = backup.total;
    let mut lines = vec![
        format!("file      {}", sanitize_str(file)),
        format!("holds     {} data up to revision {}", backup.engine, backup.revision),
        format!(
            "size      {}: {} live, {} old revisions, {} free pages and overhead",
            size(backup.size_bytes),
            size(total.live_bytes),
            size(total.bytes.saturating_sub(total.live_bytes)),
            size(backup.size_bytes.saturating_sub(total.bytes))
        ),
        format!("checksum  {}", if backup.checksum_verified { "verified" } else { "none, so damage may go unnoticed" }),
        String::new(),
    ];
    let row = |name: &str, Usage { bytes, live_bytes, keys, revisions }| {
        let share = format!("{}%", percent(bytes, total.bytes.max(1)));
        let name = if name.is_empty() { "(no prefix)" } else { name };
        [size(bytes), share, size(live_bytes), keys.to_string(), revisions.to_string(), name.to_owned()]
    };
    let (listed, rest) = backup.prefixes.split_at(backup.prefixes.len().min(ROWS));
    let mut rows = vec![["BYTES", "SHARE", "LIVE", "KEYS", "REVISIONS", "PREFIX"].map(String::from)];
    rows.extend(listed.iter().map(|it| row(it.prefix.as_deref().unwrap_or("(too many; lower --depth)"), it.usage)));
    if !rest.is_empty() {
        rows.push(row(&format!("({} more; see -o json)", rest.len()), Usage::total(rest)));
    }
    rows.push(row("(total)", total));
    lines.extend(columns(&rows));
    lines
}
