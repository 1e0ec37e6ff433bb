//! Reads and writes recording files (`docs/reference/formats.md`, "Recordings").
//!
//! A header holds the format and program versions. Each following block starts with a marker and a
//! checksum, so reading can resume at the next marker after corruption. Format 1 is converted on
//! reading, and formats newer than `FORMAT` are rejected.

use std::io::{self, Read as _, Write};
use std::path::{Path, PathBuf};

use xxhash_rust::xxh3::xxh3_64;

use super::{Block, Recording, format1};
use crate::util::text::sanitize_str;
use crate::util::{durable, input, output};

/// The file format version. Increase it when the encoding of a record changes. The test that reads
/// `tests/golden/recording.rtd` detects such a change.
pub(crate) const FORMAT: u16 = 3;

pub(super) const MAGIC: &[u8] = b"raft-tui recording\n";

/// The marker that starts each block. Its first byte cannot start a UTF-8 character.
const BLOCK_MARKER: [u8; 8] = [0x8b, b'b', b'l', b'o', b'c', b'k', 0x0d, 0x0a];

/// The size of a block header: the first and last timestamp, the cluster time and the length.
const BLOCK_HEADER_BYTES: usize = 8 + 8 + 8 + 4;

/// An error in reading or writing a recording file.
#[derive(Debug, thiserror::Error)]
pub enum RecordingError {
    #[error("{path}: {source}")]
    Io {
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    #[error("{path} is not a recording: the dashboard saves one with Ctrl-R, or with --record FILE")]
    NotARecording { path: PathBuf },
    #[error(
        "{path} was recorded by raft-tui {program} in format {found}, and this release reads formats 1 to {FORMAT}: open it with that release"
    )]
    UnsupportedFormat { path: PathBuf, program: String, found: u16 },
    #[error("{path} contains no readable data{}", if *is_damaged { ": it is damaged" } else { "" })]
    Empty { path: PathBuf, is_damaged: bool },
}

impl RecordingError {
    pub(crate) fn io(path: &Path) -> impl Fn(io::Error) -> Self + Copy {
        move |source| Self::Io { path: path.to_owned(), source }
    }
}

/// A loaded recording and the amount of corrupt data that was skipped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoadedRecording {
    pub recording: Recording,
    /// How many bytes of the file are damaged.
    pub damaged_bytes: usize,
}

impl Block {
    /// Encodes the block as it is stored in a file.
    pub(super) fn to_bytes(&self) -> Vec<u8> {
        let mut rest = Vec::with_capacity(BLOCK_HEADER_BYTES + self.compressed.len());
        rest.extend_from_slice(&self.first_ms.to_le_bytes());
        rest.extend_from_slice(&self.last_ms.to_le_bytes());
        rest.extend_from_slice(&self.last_us.to_le_bytes());
        rest.extend_from_slice(&(self.compressed.len() as u32).to_le_bytes());
        rest.extend_from_slice(&self.compressed);
        [BLOCK_MARKER.as_slice(), &xxh3_64(&rest).to_le_bytes(), &rest].concat()
    }
}

impl Recording {
    /// Writes the recording in its file format.
    pub fn write_to(&self, out: &mut impl Write) -> io::Result<()> {
        out.write_all(MAGIC)?;
        out.write_all(&FORMAT.to_le_bytes())?;
        let program = env!("CARGO_PKG_VERSION").as_bytes();
        out.write_all(&[program.len() as u8])?;
        out.write_all(program)?;
        self.blocks.iter().try_for_each(|block| out.write_all(&block.to_bytes()))
    }

    /// Saves the recording to a file that only its owner can read, replacing any existing file.
    pub(crate) fn save(&self, path: &Path) -> Result<(), RecordingError> {
        let write = || {
            if output::is_stream(path) {
                return self.write_to(&mut output::create(path)?);
            }
            let mut file = durable::NewFile::new(&durable::link_target(path), durable::PRIVATE)?;
            self.write_to(&mut file)?;
            file.publish(true)
        };
        write().map_err(RecordingError::io(path))
    }

    /// Loads a recording from a file.
    pub fn open(path: &Path) -> Result<LoadedRecording, RecordingError> {
        let io = RecordingError::io(path);
        let file = input::open(path).map_err(io)?;
        let mut start = Vec::new();
        (&file).take(MAGIC.len() as u64).read_to_end(&mut start).map_err(io)?;
        if start != MAGIC {
            return Err(RecordingError::NotARecording { path: path.to_owned() });
        }
        Self::read(path, &input::read_rest(&file, input::RECORDING, start).map_err(io)?)
    }

    /// Parses a recording from `bytes`. `path` is used only in error messages.
    pub fn read(path: &Path, bytes: &[u8]) -> Result<LoadedRecording, RecordingError> {
        let not_recording = || RecordingError::NotARecording { path: path.to_owned() };
        let rest = bytes.strip_prefix(MAGIC).ok_or_else(not_recording)?;
        let (found, rest) = rest.split_first_chunk().ok_or_else(not_recording)?;
        let (length, rest) = rest.split_first().ok_or_else(not_recording)?;
        let (program, mut rest) = rest.split_at_checked(usize::from(*length)).ok_or_else(not_recording)?;
        let found = u16::from_le_bytes(*found);
        if !(1..=FORMAT).contains(&found) {
            let program = sanitize_str(&String::from_utf8_lossy(program));
            return Err(RecordingError::UnsupportedFormat { path: path.to_owned(), program, found });
        }
        let mut recording = Recording::default();
        let mut damaged_bytes = 0;
        while !rest.is_empty() {
            let converted =
                |(block, after)| Some((if found == 1 { format1::convert(&block).ok()? } else { block }, after));
            let Some((block, after)) = next_block(rest).and_then(converted) else {
                let next = rest.windows(BLOCK_MARKER.len()).skip(1).position(|bytes| bytes == BLOCK_MARKER);
                let skipped = next.map_or(rest.len(), |at| at + 1);
                damaged_bytes += skipped;
                rest = rest.split_at(skipped).1;
                continue;
            };
            // Skip a block that starts before the previous one ends. This happens if two recordings
            // were concatenated.
            if recording.blocks.last().is_none_or(|last| last.last_ms <= block.first_ms) {
                recording.blocks.push(block);
            } else {
                damaged_bytes += rest.len() - after.len();
            }
            rest = after;
        }
        if recording.blocks.is_empty() {
            return Err(RecordingError::Empty { path: path.to_owned(), is_damaged: damaged_bytes > 0 });
        }
        Ok(LoadedRecording { recording, damaged_bytes })
    }
}

/// Parses the block at the start of `bytes`, and returns it with the remaining bytes.
fn next_block(bytes: &[u8]) -> Option<(Block, &[u8])> {
    let (checksum, rest) = bytes.strip_prefix(&BLOCK_MARKER)?.split_first_chunk()?;
    let (first_ms, after) = rest.split_first_chunk()?;
    let (last_ms, after) = after.split_first_chunk()?;
    let (last_us, after) = after.split_first_chunk()?;
    let (length, after) = after.split_first_chunk()?;
    let (compressed, after) = after.split_at_checked(u32::from_le_bytes(*length) as usize)?;
    let checked = rest.split_at(rest.len() - after.len()).0;
    let [first_ms, last_ms, last_us] = [first_ms, last_ms, last_us].map(|bytes| u64::from_le_bytes(*bytes));
    let is_valid = xxh3_64(checked) == u64::from_le_bytes(*checksum) && first_ms <= last_ms;
    is_valid.then(|| (Block { first_ms, last_ms, last_us, compressed: compressed.into() }, after))
}
