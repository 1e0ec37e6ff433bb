//! Reads and writes recording files (`docs/reference/formats.md`, "Recordings").
//!
//! A header holds the format and program versions. Each following block starts with a marker and a
//! checksum, so reading can resume at the next marker after corruption. Blocks of earlier formats
//! are converted when they are decoded, and formats newer than `FORMAT` are rejected.

use std::borrow::Cow;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Cursor, Read, Seek, Write};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use xxhash_rust::xxh3::xxh3_64;

use super::{BLOCK_BYTES_MAX, Block, Recording};
use crate::util::text::sanitize_str;
use crate::util::time::ClusterTime;
use crate::util::{durable, input, output};

/// The file format version. Increase it when the encoding of a record changes, which a new fact does
/// not do. The test that reads `tests/golden/recording.rtd` detects such a change.
pub(crate) const FORMAT: u16 = 7;

pub(super) const MAGIC: &[u8] = b"raft-tui recording\n";

/// The marker that starts each block. Its first byte cannot start a UTF-8 character.
const BLOCK_MARKER: [u8; 8] = [0x8b, b'b', b'l', b'o', b'c', b'k', 0x0d, 0x0a];

/// The size of a block header: the first and last timestamp, the cluster time and the length.
const BLOCK_HEADER_BYTES: usize = 8 + 8 + 8 + 4;

/// The size of the marker, the checksum and the header before a block's data.
const BLOCK_PREFIX_BYTES: usize = BLOCK_MARKER.len() + 8 + BLOCK_HEADER_BYTES;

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

/// The compressed records of a block.
#[derive(Clone, Debug)]
pub(super) enum BlockData {
    Memory(Arc<[u8]>),
    File { file: Arc<File>, offset: u64, length: usize },
}

impl BlockData {
    /// Returns the data. If its file has since been cut short, it is empty and cannot be decoded.
    pub(super) fn bytes(&self) -> Cow<'_, [u8]> {
        match self {
            Self::Memory(bytes) => Cow::Borrowed(bytes),
            Self::File { file, offset, length } => {
                let mut bytes = vec![0; *length];
                Cow::Owned(if file.read_exact_at(&mut bytes, *offset).is_ok() { bytes } else { Vec::new() })
            }
        }
    }
}

impl From<Vec<u8>> for BlockData {
    fn from(bytes: Vec<u8>) -> Self {
        Self::Memory(bytes.into())
    }
}

impl PartialEq for BlockData {
    fn eq(&self, other: &Self) -> bool {
        self.bytes() == other.bytes()
    }
}

impl Eq for BlockData {}

/// Where the blocks of an opened recording are kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Loading {
    Whole,
    /// Blocks are verified, but stay in the file if possible. This suits only a brief use, because
    /// the file may change.
    OnDemand,
}

impl Block {
    /// Encodes the block as it is stored in a file of the current format.
    pub(super) fn to_bytes(&self) -> Vec<u8> {
        if self.format != FORMAT {
            return self.converted().to_bytes();
        }

        let compressed = self.compressed.bytes();
        let mut rest = Vec::with_capacity(BLOCK_HEADER_BYTES + compressed.len());
        rest.extend_from_slice(&self.first_ms.to_le_bytes());
        rest.extend_from_slice(&self.last_ms.to_le_bytes());
        rest.extend_from_slice(&self.last_at.as_micros().to_le_bytes());
        rest.extend_from_slice(&(compressed.len() as u32).to_le_bytes());
        rest.extend_from_slice(&compressed);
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

    /// Saves the recording to a file that only its owner can read.
    pub(crate) fn save(&self, path: &Path) -> Result<(), RecordingError> {
        let write = || {
            if output::is_stream(path) {
                return self.write_to(&mut output::create(path)?);
            }
            let target = durable::link_target(path);
            let mut file = durable::NewFile::new(&target, durable::PRIVATE)?;
            self.write_to(&mut file)?;
            output::make_way(&target)?;
            file.publish(true)
        };
        write().map_err(RecordingError::io(path))
    }

    /// Loads a recording from a file.
    pub fn open(path: &Path) -> Result<LoadedRecording, RecordingError> {
        Self::open_with(path, Loading::Whole)
    }

    pub(crate) fn open_with(path: &Path, loading: Loading) -> Result<LoadedRecording, RecordingError> {
        let io = RecordingError::io(path);
        let file = Arc::new(input::open(path).map_err(io)?);
        let metadata = file.metadata().map_err(io)?;
        let format = read_header(path, &mut &*file, metadata.len())?;
        let loaded = if metadata.is_file() {
            let kept_in = (loading == Loading::OnDemand).then_some(&file);
            read_blocks(BufReader::new(&*file), metadata.len(), format, kept_in)
        } else {
            let bytes = input::read_rest(&file, input::RECORDING, Vec::new()).map_err(io)?;
            read_blocks(Cursor::new(&bytes), bytes.len() as u64, format, None)
        };
        loaded.map_err(io)?.unless_empty(path)
    }

    /// Parses a recording from `bytes`. `path` is used only in error messages.
    pub fn read(path: &Path, mut bytes: &[u8]) -> Result<LoadedRecording, RecordingError> {
        let size = bytes.len() as u64;
        let format = read_header(path, &mut bytes, size)?;
        read_blocks(Cursor::new(bytes), bytes.len() as u64, format, None)
            .map_err(RecordingError::io(path))?
            .unless_empty(path)
    }
}

impl LoadedRecording {
    fn unless_empty(self, path: &Path) -> Result<Self, RecordingError> {
        if self.recording.blocks.is_empty() {
            return Err(RecordingError::Empty { path: path.to_owned(), is_damaged: self.damaged_bytes > 0 });
        }
        Ok(self)
    }
}

/// Reads the header of a file, and returns its format.
fn read_header(path: &Path, input: &mut impl Read, file_bytes: u64) -> Result<u16, RecordingError> {
    let not_recording = || RecordingError::NotARecording { path: path.to_owned() };
    let mut take = |length: usize| {
        let mut bytes = Vec::new();
        input.by_ref().take(length as u64).read_to_end(&mut bytes).map_err(RecordingError::io(path))?;
        if bytes.len() == length { Ok(bytes) } else { Err(not_recording()) }
    };
    if take(MAGIC.len())? != MAGIC {
        return Err(not_recording());
    }
    input::RECORDING.check(file_bytes).map_err(RecordingError::io(path))?;
    let fields = take(3)?;
    let found = u16::from_le_bytes([fields[0], fields[1]]);
    let program = sanitize_str(&String::from_utf8_lossy(&take(fields[2].into())?));
    if !(1..=FORMAT).contains(&found) {
        return Err(RecordingError::UnsupportedFormat { path: path.to_owned(), program, found });
    }
    Ok(found)
}

/// Reads the blocks that start before the offset `end`. With `kept_in`, their data stays in that file.
fn read_blocks(
    mut input: impl BufRead + Seek,
    end: u64,
    format: u16,
    kept_in: Option<&Arc<File>>,
) -> io::Result<LoadedRecording> {
    let mut blocks: Vec<Block> = Vec::new();
    let mut damaged_bytes = 0;
    let mut offset = input.stream_position()?;
    let mut bytes = Vec::new();
    while offset < end && !input.fill_buf()?.is_empty() {
        read_block_bytes(&mut input, &mut bytes)?;
        let Some(mut block) = parse_block(&bytes, format) else {
            input.seek_relative(1 - (bytes.len() as u64).cast_signed())?;
            let buffered = input.fill_buf()?;
            let skipped = buffered.iter().position(|byte| *byte == BLOCK_MARKER[0]).unwrap_or(buffered.len());
            input.consume(skipped);
            damaged_bytes += 1 + skipped;
            offset += 1 + skipped as u64;
            continue;
        };
        offset += bytes.len() as u64;
        // The last block stays in memory, because a running dashboard overwrites it.
        if let Some(file) = kept_in.filter(|_| offset < end) {
            let length = bytes.len() - BLOCK_PREFIX_BYTES;
            block.compressed = BlockData::File { file: Arc::clone(file), offset: offset - length as u64, length };
        }
        // Skip a block that starts before the previous one ends. This happens if two recordings
        // were concatenated.
        if blocks.last().is_none_or(|last| last.last_ms <= block.first_ms) {
            blocks.push(block);
        } else {
            damaged_bytes += bytes.len();
        }
    }
    Ok(LoadedRecording { recording: Recording { blocks }, damaged_bytes })
}

/// Replaces `bytes` with the next block, or with as much as was read before it proved invalid.
fn read_block_bytes(input: &mut impl Read, bytes: &mut Vec<u8>) -> io::Result<()> {
    bytes.clear();
    input.by_ref().take(BLOCK_PREFIX_BYTES as u64).read_to_end(bytes)?;
    let length = bytes.last_chunk().map_or(0, |length| u32::from_le_bytes(*length) as usize);
    // Data that does not compress grows slightly.
    if bytes.starts_with(&BLOCK_MARKER) && length <= BLOCK_BYTES_MAX / 8 * 9 {
        input.take(length as u64).read_to_end(bytes)?;
    }
    Ok(())
}

fn parse_block(bytes: &[u8], format: u16) -> Option<Block> {
    let (checksum, checked) = bytes.strip_prefix(&BLOCK_MARKER)?.split_first_chunk()?;
    let (first_ms, rest) = checked.split_first_chunk()?;
    let (last_ms, rest) = rest.split_first_chunk()?;
    let (last_us, rest) = rest.split_first_chunk()?;
    let (_length, compressed) = rest.split_first_chunk::<4>()?;
    let [first_ms, last_ms, last_us] = [first_ms, last_ms, last_us].map(|bytes| u64::from_le_bytes(*bytes));
    let is_valid = xxh3_64(checked) == u64::from_le_bytes(*checksum) && first_ms <= last_ms;
    let last_at = ClusterTime::from_micros(last_us);
    is_valid.then(|| Block { first_ms, last_ms, last_at, format, compressed: BlockData::Memory(compressed.into()) })
}
