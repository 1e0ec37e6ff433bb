//! A small file with two redundant slots, so that one survives if the other is corrupted. The
//! `fence`, `mark` and `commit` files use this format.
//!
//! A slot is a 4 KiB page that contains the magic, the format, the minimum reader format, a
//! sequence number, the payload length, the payload, zero padding, and an xxh3-128 of all that. The
//! checksum ensures that a torn slot is never accepted. Later formats must keep the fields before
//! the payload, so that older releases can recognize and reject a newer file.

use std::path::{Path, PathBuf};

use xxhash_rust::xxh3::xxh3_128;

use super::StorageError;
use super::files::{FileHandle, Files, IoContext, read_full, write_atomic};
use crate::util::mutants::mutant;

/// Size of a slot in bytes.
const SLOT_BYTES: usize = 4096;
const HEADER_BYTES: usize = 8 + 4 + 4 + 8 + 4;
const CHECKSUM_BYTES: usize = 16;

/// Identifies the type and format version of a two-slot file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct FileFormat {
    /// The first bytes of each slot, which distinguish the file types.
    pub(super) magic: [u8; 8],
    /// The format version that this build writes, and the newest that it can read.
    pub(super) format: u32,
}

/// One of the two redundant copies of a file's record. The copy with the higher sequence number is
/// newer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Slot {
    pub(super) format: u32,
    pub(super) sequence: u64,
    pub(super) payload: Vec<u8>,
}

/// An open file with two slots.
#[derive(Debug)]
pub(super) struct Slots {
    path: PathBuf,
    file_format: FileFormat,
    handle: Box<dyn FileHandle>,
}

impl Slots {
    /// Atomically and durably creates a file with `payload` in both slots.
    pub(super) fn create(
        files: &dyn Files,
        path: &Path,
        file_format: FileFormat,
        sequence: u64,
        payload: &[u8],
    ) -> Result<Self, StorageError> {
        let slot = encode(file_format, sequence, payload);
        let handle = write_atomic(files, path, &[slot.as_slice(), slot.as_slice()].concat())?;
        Ok(Self { path: path.to_owned(), file_format, handle })
    }

    /// Opens a file and reads both slots without modifying it. An unreadable slot is `None`.
    pub(super) fn open(
        files: &dyn Files,
        path: &Path,
        file_format: FileFormat,
    ) -> Result<(Self, [Option<Slot>; 2]), StorageError> {
        let handle = files.open(path).context("opening", path)?;
        let mut found = [None, None];
        for (slot_index, slot) in found.iter_mut().enumerate() {
            let mut page = [0; SLOT_BYTES];
            // Treat a read error as a corrupt slot, so that the other slot is used.
            let read = read_full(handle.as_ref(), (slot_index * SLOT_BYTES) as u64, &mut page).unwrap_or(0);
            if read == SLOT_BYTES {
                *slot = decode(file_format, &page, path)?;
            }
        }
        Ok((Self { path: path.to_owned(), file_format, handle }, found))
    }

    /// Writes one slot without a sync.
    pub(super) fn write(&self, slot_index: usize, sequence: u64, payload: &[u8]) -> Result<(), StorageError> {
        let page = encode(self.file_format, sequence, payload);
        self.handle.write_at((slot_index * SLOT_BYTES) as u64, &page).context("writing", &self.path)
    }

    /// Makes all previous writes durable.
    pub(super) fn sync(&self) -> Result<(), StorageError> {
        self.handle.sync().context("syncing", &self.path)
    }

    /// Writes and syncs each slot in turn, so that at least one is intact at all times.
    pub(super) fn write_both(&self, first: usize, sequence: u64, payload: &[u8]) -> Result<(), StorageError> {
        for slot_index in [first, 1 - first] {
            self.write(slot_index, sequence, payload)?;
            self.sync()?;
        }
        Ok(())
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }
}

/// Encodes a slot.
///
/// # Panics
/// Panics if the payload doesn't fit in a slot. All current records are far smaller.
fn encode(file_format: FileFormat, sequence: u64, payload: &[u8]) -> Vec<u8> {
    assert!(payload.len() <= SLOT_BYTES - HEADER_BYTES - CHECKSUM_BYTES, "{} bytes do not fit a slot", payload.len());
    let mut page = Vec::with_capacity(SLOT_BYTES);
    page.extend_from_slice(&file_format.magic);
    // Write the format version twice: as the file's own version, and as the oldest version that can
    // read it.
    page.extend_from_slice(&file_format.format.to_le_bytes());
    page.extend_from_slice(&file_format.format.to_le_bytes());
    page.extend_from_slice(&sequence.to_le_bytes());
    page.extend_from_slice(&(payload.len() as u32).to_le_bytes());
    page.extend_from_slice(payload);
    page.resize(SLOT_BYTES - CHECKSUM_BYTES, 0);
    let checksum = xxh3_128(&page);
    page.extend_from_slice(&checksum.to_le_bytes());
    page
}

fn decode(file_format: FileFormat, page: &[u8; SLOT_BYTES], path: &Path) -> Result<Option<Slot>, StorageError> {
    let (body, checksum) = page.split_at(SLOT_BYTES - CHECKSUM_BYTES);
    let is_intact = mutant!("accept_damaged_page", xxh3_128(body).to_le_bytes() == *checksum, true);
    if body[..8] != file_format.magic || !is_intact {
        return Ok(None);
    }
    let u32_at =
        |offset: usize| u32::from_le_bytes([body[offset], body[offset + 1], body[offset + 2], body[offset + 3]]);
    let oldest_reader = u32_at(12);
    if oldest_reader > file_format.format {
        return Err(StorageError::NewerFormat {
            path: path.to_owned(),
            found: oldest_reader,
            supported: file_format.format,
        });
    }
    let sequence = u64::from(u32_at(16)) | (u64::from(u32_at(20)) << 32);
    let length = u32_at(24) as usize;
    Ok(body.get(HEADER_BYTES..HEADER_BYTES + length).map(|payload| Slot {
        format: u32_at(8),
        sequence,
        payload: payload.to_vec(),
    }))
}
