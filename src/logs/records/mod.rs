//! Splits a file into records: lines of text, rows of CSV, or the objects of a JSON document.
//!
//! Rows and objects are passed on as flat JSON objects, so that `entry` reads all forms alike.

mod document;
mod table;

use std::io::{self, BufReader, Read};

use encoding_rs_io::DecodeReaderBytesBuilder;
use memchr::{memchr2, memchr2_iter, memrchr2};

use super::invalid;
use super::omissions::Skip;
use crate::util::archive::{self, Peeked};
use crate::util::input::{InputLimit, refuse_unmarked_utf16};

/// Longer lines are skipped.
pub(super) const LINE_BYTES_MAX: usize = 256 << 10;
const RECORD: InputLimit = InputLimit { name: "CSV or JSON record", bytes: 16 << 20 };

/// How much of a file determines its form.
const SAMPLE_BYTES: u64 = 16 << 10;
const PREAMBLE_LINES_MAX: u64 = 5;

pub(super) struct Record<'a> {
    pub text: &'a str,
    /// The line on which it starts.
    pub line: u64,
    /// False for a last line without a line ending, which may have been cut off.
    pub is_whole: bool,
}

pub(super) trait Sink {
    fn record(&mut self, record: &Record<'_>);

    /// Counts a line that could not be read.
    fn skip(&mut self, reason: Skip);
}

pub(super) fn read(input: &mut dyn Read, sink: &mut dyn Sink) -> io::Result<()> {
    let decoded = DecodeReaderBytesBuilder::new().utf8_passthru(true).strip_bom(true).build(input);
    let mut input = Peeked::new(decoded, SAMPLE_BYTES);
    refuse_unmarked_utf16(&input.start)?;
    if is_binary(&input.start) {
        return Err(invalid(match archive::format_name(&input.start) {
            Some(format) => format!("the {format} format is not supported; convert it to text"),
            None => "it is not text".to_owned(),
        }));
    }

    // A title, a comment or a Markdown fence may precede a table or a document.
    let start = String::from_utf8_lossy(&input.start).into_owned();
    let mut rest = start.as_str();
    for line in 1..=PREAMBLE_LINES_MAX + 1 {
        let is_document = document::is_start(rest);
        let layout = if is_document { None } else { table::Layout::detect(rest) };
        if is_document || layout.is_some() {
            lines(&mut input.by_ref().take((start.len() - rest.len()) as u64), 1, sink)?;
            return match layout {
                Some(layout) => layout.read(&mut input, line, sink),
                None => document::read(&mut BufReader::new(input), line, sink),
            };
        }
        match rest.split_once('\n') {
            Some((first, after)) if first.len() < 100 && !first.contains(['{', char::REPLACEMENT_CHARACTER]) => {
                rest = after;
            }
            _ => break,
        }
    }
    lines(&mut input, 1, sink)
}

/// A log that was truncated while it was open begins with zeros, and a crash can leave one run of them.
fn is_binary(start: &[u8]) -> bool {
    let is_control = |byte: &u8| matches!(byte, 0..=6 | 14..=26 | 28..=31);
    let runs = start.windows(2).filter(|pair| !is_control(&pair[0]) && is_control(&pair[1])).count();
    runs > 2 + start.len() / 2_000 || (runs > 0 && archive::format_name(start).is_some())
}

/// Reads lines that end in LF, CRLF or CR. The first has the number `line`.
fn lines(input: &mut dyn Read, line: u64, sink: &mut dyn Sink) -> io::Result<()> {
    let mut splitter = Splitter { line, follows_cr: false };
    let mut buffer = vec![0; LINE_BYTES_MAX];
    let mut filled = 0;
    let mut is_overlong = false;
    loop {
        let count = match input.read(&mut buffer[filled..]) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            result => result?,
        };
        let last_ending = memrchr2(b'\n', b'\r', &buffer[filled..filled + count]).map(|at| filled + at);
        filled += count;
        let end = if count == 0 { filled } else { last_ending.map_or(0, |at| at + 1) };
        if end > 0 {
            let start = if is_overlong { memchr2(b'\n', b'\r', &buffer[..end]).unwrap_or(end) } else { 0 };
            match str::from_utf8(&buffer[start..end]) {
                Ok(text) => splitter.split(text, sink),
                Err(_) => splitter.split(&String::from_utf8_lossy(&buffer[start..end]), sink),
            }
            buffer.copy_within(end..filled, 0);
            filled -= end;
            is_overlong = false;
        } else if filled == LINE_BYTES_MAX {
            if !is_overlong {
                sink.skip(Skip::Overlong);
            }
            filled = 0;
            is_overlong = true;
        }
        if count == 0 {
            return Ok(());
        }
    }
}

struct Splitter {
    line: u64,
    follows_cr: bool,
}

impl Splitter {
    fn split(&mut self, text: &str, sink: &mut dyn Sink) {
        if memchr::memchr(0, text.as_bytes()).is_some() {
            text.lines().filter(|line| line.contains('\0')).for_each(|_| sink.skip(Skip::Zeros));
        }
        let mut start = 0;
        for end in memchr2_iter(b'\n', b'\r', text.as_bytes()) {
            let is_cr = text.as_bytes()[end] == b'\r';
            if end > start {
                sink.record(&Record {
                    text: text.get(start..end).unwrap_or_default(),
                    line: self.line,
                    is_whole: true,
                });
            }
            if end > start || is_cr || !self.follows_cr {
                self.line += 1;
            }
            self.follows_cr = is_cr;
            start = end + 1;
        }
        if let Some(rest) = text.get(start..).filter(|rest| !rest.is_empty()) {
            sink.record(&Record { text: rest, line: self.line, is_whole: false });
        }
    }
}

/// Builds a flat JSON object.
#[derive(Default)]
struct FlatRecord(Vec<u8>);

impl FlatRecord {
    fn push(&mut self, key: &str, value: &str) {
        self.0.push(if self.0.is_empty() { b'{' } else { b',' });
        // Writing a string to memory cannot fail.
        let _ = serde_json::to_writer(&mut self.0, key);
        self.0.push(b':');
        let _ = serde_json::to_writer(&mut self.0, value);
    }

    fn send(&mut self, line: u64, sink: &mut dyn Sink) {
        self.0.push(b'}');
        match str::from_utf8(&self.0) {
            Ok(text) if text.len() <= LINE_BYTES_MAX => sink.record(&Record { text, line, is_whole: true }),
            _ => sink.skip(Skip::Overlong),
        }
        self.0.pop();
    }
}
