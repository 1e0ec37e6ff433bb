//! The bounded reader for every file and line that a user supplies.
//!
//! Input past its limit is an error and is never truncated. The path `-` is standard input. Errors
//! state the cause and the remedy; the caller adds the name of the file.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, BufRead, Read};
use std::os::fd::AsFd as _;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::Path;
use std::sync::Mutex;

use encoding_rs::{Encoding, UTF_8};

use super::sync::lock;
use super::units::exact_size;

/// The maximum size of one kind of input. `docs/reference/limits.md` lists them.
#[derive(Clone, Copy, Debug)]
pub struct InputLimit {
    /// The name of this kind of input in error messages.
    pub name: &'static str,
    pub bytes: u64,
}

pub const SETTINGS: InputLimit = InputLimit { name: "settings, theme, drill or scene file", bytes: 4 << 20 };
pub const CREDENTIALS: InputLimit = InputLimit { name: "certificate, key, token or password file", bytes: 4 << 20 };
pub const SCRIPT: InputLimit = InputLimit { name: "script", bytes: 64 << 20 };
pub const RECORDING: InputLimit = InputLimit { name: "recording", bytes: 1 << 30 };
/// The size limit for one line of console commands. It is large enough for the longest key and
/// value, even with every byte escaped.
pub const COMMAND_LINE: InputLimit = InputLimit { name: "line of commands", bytes: 1 << 20 };
pub const TRACE_LINE: InputLimit = InputLimit { name: "trace line", bytes: 16 << 20 };
/// They are held in memory, to be sorted by time.
pub const TRACES: InputLimit = InputLimit { name: "traces of a replay", bytes: 1 << 30 };

/// When a line is too long, the rest of it is skipped, up to this many bytes. An input that still has
/// no newline, such as `/dev/zero`, fails with [`endless_line`].
pub(crate) const SKIP_BYTES_MAX: u64 = 1 << 30;

/// Returns the error for an input whose line has not ended after [`SKIP_BYTES_MAX`].
pub(crate) fn endless_line() -> io::Error {
    let skipped = exact_size(SKIP_BYTES_MAX);
    io::Error::new(io::ErrorKind::InvalidData, format!("a line has not ended after {skipped}, so the rest is not read"))
}

impl InputLimit {
    /// Fails if `bytes` exceeds the limit.
    pub(crate) fn check(self, bytes: u64) -> io::Result<()> {
        if bytes <= self.bytes {
            return Ok(());
        }
        let message = format!("it is larger than {}, the limit for a {}", exact_size(self.bytes), self.name);
        Err(io::Error::new(io::ErrorKind::FileTooLarge, message))
    }
}

/// A reader that fails once `used` exceeds the limit. Its owner may reset the count or share it.
pub(crate) struct Metered<'a, R> {
    pub input: R,
    pub limit: InputLimit,
    pub used: &'a Cell<u64>,
}

impl<R: Read> Read for Metered<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.limit.check(self.used.get())?;
        let count = self.input.read(buffer)?;
        self.used.set(self.used.get() + count as u64);
        Ok(count)
    }
}

/// Returns whether `path` is `-`, which means standard input or output.
pub(crate) fn is_stdio(path: &Path) -> bool {
    path.as_os_str() == "-"
}

/// Opens a file or standard input.
pub(crate) fn open(path: &Path) -> io::Result<File> {
    if is_stdio(path) { Ok(io::stdin().as_fd().try_clone_to_owned()?.into()) } else { File::open(path) }
}

/// Appends the rest of a file to `bytes`. A regular file that is too large fails before it is read.
pub(crate) fn read_rest(file: &File, limit: InputLimit, mut bytes: Vec<u8>) -> io::Result<Vec<u8>> {
    let meta = file.metadata()?;
    if meta.is_file() {
        limit.check(meta.len())?;
        bytes.try_reserve_exact(meta.len() as usize)?;
    }
    file.take(limit.bytes + 1).read_to_end(&mut bytes)?;
    limit.check(bytes.len() as u64)?;
    Ok(bytes)
}

/// Calls `read`, or returns the cached content if `path` is a pipe that was already read. A pipe
/// can be read only once, but the program reloads certificates, tokens and themes while it runs.
pub(crate) fn read_caching_pipes<E>(path: &Path, read: impl FnOnce() -> Result<Vec<u8>, E>) -> Result<Vec<u8>, E> {
    static CONTENTS: Mutex<BTreeMap<(u64, u64), Vec<u8>>> = Mutex::new(BTreeMap::new());
    let pipe = fs::metadata(path).ok().filter(|meta| meta.file_type().is_fifo());
    let id = if is_stdio(path) { Some((0, 0)) } else { pipe.map(|meta| (meta.dev(), meta.ino())) };
    let Some(id) = id else { return read() };
    if let Some(known) = lock(&CONTENTS).get(&id) {
        return Ok(known.clone());
    }
    let bytes = read()?;
    if !bytes.is_empty() {
        lock(&CONTENTS).insert(id, bytes.clone());
    }
    Ok(bytes)
}

/// Reads a whole file and [`decode`]s it.
pub(crate) fn read(path: &Path, limit: InputLimit) -> io::Result<Decoded> {
    decode(&read_caching_pipes(path, || read_rest(&open(path)?, limit, Vec::new()))?)
}

/// Reads a whole file, all of which must be valid text.
pub(crate) fn read_text(path: &Path, limit: InputLimit) -> io::Result<String> {
    read(path, limit)?.into_valid()
}

/// The text of a file, without its byte order mark.
#[derive(Debug)]
pub(crate) struct Decoded {
    /// The text, with U+FFFD in place of invalid bytes.
    pub lossy: String,
    has_invalid_bytes: bool,
}

impl Decoded {
    /// Returns the text, or an error with the number of the first invalid line.
    pub(crate) fn into_valid(self) -> io::Result<String> {
        if !self.has_invalid_bytes {
            return Ok(self.lossy);
        }
        let line = 1 + self.lossy.lines().take_while(|line| !line.contains(char::REPLACEMENT_CHARACTER)).count();
        Err(invalid(format!("line {line} is not UTF-8 text; save the file as UTF-8")))
    }
}

/// Decodes a file as its byte order mark says, or as UTF-8 if it has none.
pub(crate) fn decode(bytes: &[u8]) -> io::Result<Decoded> {
    refuse_unmarked_utf16(bytes)?;
    let (text, _, has_invalid_bytes) = UTF_8.decode(bytes);

    // A carriage return ends a line only in a file without line feeds. In any other file, it could
    // turn the rest of a comment into a command.
    let has_line_feeds = text.trim_ascii_end().contains('\n');
    let lossy = if has_line_feeds { text.into_owned() } else { text.replace('\r', "\n") };
    Ok(Decoded { lossy, has_invalid_bytes })
}

/// UTF-16 without a byte order mark passes for UTF-8 that is full of zeros, which no parser explains.
pub(crate) fn refuse_unmarked_utf16(start: &[u8]) -> io::Result<()> {
    if matches!(start, [1..0x80, 0, 1..0x80, 0, ..] | [0, 1..0x80, 0, 1..0x80, ..]) {
        return Err(invalid("it looks like UTF-16 without a byte order mark; save it as UTF-8"));
    }
    Ok(())
}

fn invalid(message: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, message.into())
}

/// Validates one input line and returns it without its line ending. `number` is the line number.
/// The caller must read up to `limit.bytes + 1` bytes, so that an overlong line is detectable.
pub(crate) fn check_line(number: u64, bytes: &[u8], limit: InputLimit) -> io::Result<&[u8]> {
    limit.check(bytes.strip_suffix(b"\n").unwrap_or(bytes).len() as u64)?;

    // Lines are handled as they arrive. A decoder would wait for more input, so they must be UTF-8.
    let line = match Encoding::for_bom(bytes) {
        Some((encoding, mark_bytes)) if encoding == UTF_8 => &bytes[mark_bytes..],
        Some(_) if number == 1 => return Err(invalid("the input is UTF-16; save it as UTF-8")),
        _ => bytes,
    };
    if number == 1 {
        refuse_unmarked_utf16(line)?;
    }

    // Without a line feed the whole input is one line, and a comment at its start would hide the rest.
    let line = line.trim_ascii_end();
    if number == 1 && !bytes.ends_with(b"\n") && line.contains(&b'\r') {
        return Err(invalid("the lines end with carriage returns; save the input with LF or CRLF line endings"));
    }
    Ok(line)
}

/// Reads the next line into `bytes`, for [`check_line`]. Returns false at the end of the input.
/// If `bytes` still holds the start of an overlong line, the rest of that line is skipped first.
pub(crate) fn next_line(input: &mut impl BufRead, bytes: &mut Vec<u8>, limit: InputLimit) -> io::Result<bool> {
    if bytes.len() as u64 > limit.bytes && !bytes.ends_with(b"\n") {
        let skipped = input.take(SKIP_BYTES_MAX).skip_until(b'\n')?;
        if skipped as u64 == SKIP_BYTES_MAX {
            return Err(endless_line());
        }
    }
    bytes.clear();
    Ok(input.take(limit.bytes + 1).read_until(b'\n', bytes)? > 0)
}
