//! Prints the responses of `client`, and counts them.

use std::io::{self, BufWriter, Write};

use serde::Serialize;
use serde_json::Value;

use super::order::LineNumber;
use super::request::InvalidRequest;
use crate::cli::commands::outcome::OperationOutcome;
use crate::diagnosis::report::VERSION;
use crate::model::RefusalCode;
use crate::util::text::sanitize_str;
use crate::util::units::counted;

/// The most output that is collected for one write.
const BATCH_BYTES_MAX: usize = 1 << 20;

/// The output of `client`. It collects responses until [`Self::flush`], to print them in one write.
pub(super) struct Responses<'a> {
    out: BufWriter<&'a mut dyn Write>,
    pub(super) totals: Totals,
}

impl<'a> Responses<'a> {
    pub(super) fn new(out: &'a mut dyn Write) -> Self {
        Self { out: BufWriter::with_capacity(BATCH_BYTES_MAX, out), totals: Totals::default() }
    }

    pub(super) fn add(&mut self, op: &Value, outcome: &OperationOutcome) -> io::Result<()> {
        self.totals.add(outcome);
        self.add_line(outcome.line(op))
    }

    pub(super) fn add_invalid(&mut self, line: LineNumber, invalid: &InvalidRequest) -> io::Result<()> {
        self.totals.add_invalid(line, &invalid.message);
        self.add_line(error_line(&invalid.op, line, &invalid.message))
    }

    fn add_line(&mut self, mut line: String) -> io::Result<()> {
        // A full buffer must not come between a line and its end.
        line.push('\n');
        self.out.write_all(line.as_bytes())
    }

    pub(super) fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

/// Counts the input lines by outcome.
#[derive(Default)]
pub(super) struct Totals {
    ok: usize,
    failed: usize,
    unknown: usize,
    invalid: usize,
    pub(super) first_reason: Option<String>,
}

impl Totals {
    fn add(&mut self, outcome: &OperationOutcome) {
        let (count, reason) = match outcome {
            OperationOutcome::Ok { .. } => return self.ok += 1,
            OperationOutcome::Fail { reason, .. } => (&mut self.failed, reason),
            OperationOutcome::Info { reason, .. } => (&mut self.unknown, reason),
        };
        *count += 1;
        self.first_reason.get_or_insert_with(|| reason.clone());
    }

    fn add_invalid(&mut self, line: u64, message: &str) {
        self.invalid += 1;
        self.first_reason.get_or_insert_with(|| format!("line {line}: {}", sanitize_str(message)));
    }

    /// Counts what did not succeed, if anything.
    pub(super) fn summary(&self) -> Option<String> {
        let Self { ok, failed, unknown, invalid, .. } = self;
        let not_ok = failed + unknown + invalid;
        let all = counted(ok + not_ok, "operation", "operations");
        (not_ok > 0).then(|| {
            format!("{not_ok} of {all} did not succeed ({failed} failed, {unknown} unknown, {invalid} invalid)")
        })
    }
}

/// Formats the error response for an invalid input line.
fn error_line(op: &Value, line: u64, message: &str) -> String {
    #[derive(Serialize)]
    struct Wrong<'a> {
        version: u32,
        op: &'a Value,
        e: &'static str,
        code: &'static str,
        line: u64,
        why: &'a str,
    }
    // Serializing plain strings and numbers cannot fail.
    serde_json::to_string(&Wrong {
        version: VERSION,
        op,
        e: "error",
        code: RefusalCode::Invalid.name(),
        line,
        why: message,
    })
    .unwrap_or_default()
}
