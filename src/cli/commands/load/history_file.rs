//! Writes the client history file, which is described in `docs/reference/formats.md`.
//!
//! An invocation is recorded before the request is sent, and its completion after the response
//! arrives. An operation without a response is recorded as unknown.

use std::fs::File;
use std::io::{BufWriter, Write as _};
use std::path::Path;
use std::time::Instant;

use anyhow::Context as _;

use super::mix::Picked;
use crate::cli::commands::outcome::OperationOutcome;
use crate::safety::history::{self, HistoryRecord, Recorder};
use crate::util::terminal_safe::TerminalSafe;

/// An open history file.
#[derive(Debug)]
pub(crate) struct HistoryFile {
    file: BufWriter<TerminalSafe<File>>,
    name: String,
    recorder: Recorder,
    started: Instant,
    /// The first write error; nothing is written after it.
    error: Option<std::io::Error>,
}

impl HistoryFile {
    /// Creates the history file for the given number of clients.
    pub(crate) fn create(path: &Path, clients: u64) -> anyhow::Result<Self> {
        let name = path.display().to_string();
        let file = crate::util::output::create(path).with_context(|| format!("opening the history {name}"))?;
        let mut file = BufWriter::new(TerminalSafe::new(file));
        let error = writeln!(file, "{}", history::HEADER).err();
        let mut recorder = Recorder::new();
        for _ in 0..clients {
            recorder.add_client();
        }
        Ok(Self { file, name, recorder, started: Instant::now(), error })
    }

    fn now(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_nanos()).unwrap_or(u64::MAX)
    }

    /// Records the start of an operation and returns its id.
    pub(crate) fn invoke(&mut self, client: usize, picked: &Picked) -> Option<u64> {
        let Picked { key, call, .. } = picked;
        let record = self.recorder.invoke(self.now(), client, key.clone(), call.clone(), None)?;
        self.write(&record);
        Some(record.op)
    }

    /// Records the outcome of an operation.
    pub(crate) fn end(&mut self, op: u64, outcome: &OperationOutcome) {
        let now = self.now();
        if let Some(record) = self.recorder.end(now, op, outcome.to_history_event()) {
            self.write(&record);
        }
    }

    /// Records operations without an answer as unknown, and closes the file.
    pub(crate) fn close(&mut self) -> anyhow::Result<()> {
        let now = self.now();
        for record in self.recorder.close(now, "the load stopped before the response arrived") {
            self.write(&record);
        }
        let written = self.error.take().map_or_else(|| self.file.flush(), Err);
        written.with_context(|| format!("writing the history {}", self.name))
    }

    fn write(&mut self, record: &HistoryRecord) {
        if self.error.is_none() {
            self.error = writeln!(self.file, "{}", history::line(record)).err();
        }
    }
}
