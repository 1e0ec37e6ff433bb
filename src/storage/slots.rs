//! A small file with two slots, so that one survives when the other is damaged: the format of fence and mark.
//!
//! A slot is a 4 KiB page: magic, format, the oldest format that a reader must support, a number that rises with each
//! write, the length of the payload, the payload, zeros, and xxh3-128 of all that. What a reader needs to refuse a newer
//! file is in front of the payload, and stays there in every later format.
//!
//! Kept true: bytes that were not written as one slot are never read as one.
//! Not here: which slot is written when (`fence.rs`, `mark.rs`).

use std::path::{Path, PathBuf};

use xxhash_rust::xxh3::xxh3_128;

use super::StorageError;
use super::files::{Doing, FileHandle, Files, read_full, write_whole};
use crate::util::mutants::mutant;

/// Size of a slot in bytes.
const SLOT_BYTES: usize = 4096;
const HEAD_BYTES: usize = 8 + 4 + 4 + 8 + 4;
const CHECKSUM_BYTES: usize = 16;

/// A kind of file with slots.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Kind {
    /// First bytes of each slot, so that one of another kind is not mistaken for one of this.
    pub(super) magic: [u8; 8],
    /// The format that this program writes, and the newest that it reads.
    pub(super) format: u32,
}

/// The content of a slot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Slot {
    pub(super) format: u32,
    pub(super) number: u64,
    pub(super) payload: Vec<u8>,
}

/// An open file with two slots.
#[derive(Debug)]
pub(super) struct Slots {
    path: PathBuf,
    kind: Kind,
    handle: Box<dyn FileHandle>,
}

impl Slots {
    /// Creates a file with `payload` in both slots, durably and as a whole.
    pub(super) fn create(
        files: &dyn Files,
        path: &Path,
        kind: Kind,
        number: u64,
        payload: &[u8],
    ) -> Result<Self, StorageError> {
        let slot = encode(kind, number, payload);
        let handle = write_whole(files, path, &[slot.as_slice(), slot.as_slice()].concat())?;
        Ok(Self { path: path.to_owned(), kind, handle })
    }

    /// Opens a file and reads both slots; `None` for one that is unreadable. Changes nothing.
    pub(super) fn open(files: &dyn Files, path: &Path, kind: Kind) -> Result<(Self, [Option<Slot>; 2]), StorageError> {
        let handle = files.open(path).doing("opening", path)?;
        let mut found = [None, None];
        for (which, slot) in found.iter_mut().enumerate() {
            let mut page = [0; SLOT_BYTES];
            // A page with a read error counts as damaged; the other slot exists for that.
            let read = read_full(handle.as_ref(), (which * SLOT_BYTES) as u64, &mut page).unwrap_or(0);
            if read == SLOT_BYTES {
                *slot = decode(kind, &page, path)?;
            }
        }
        Ok((Self { path: path.to_owned(), kind, handle }, found))
    }

    /// Writes one slot without a sync.
    pub(super) fn write(&self, which: usize, number: u64, payload: &[u8]) -> Result<(), StorageError> {
        let page = encode(self.kind, number, payload);
        self.handle.write_at((which * SLOT_BYTES) as u64, &page).doing("writing", &self.path)
    }

    /// Makes all that was written durable.
    pub(super) fn sync(&self) -> Result<(), StorageError> {
        self.handle.sync().doing("syncing", &self.path)
    }

    /// Writes and syncs one slot after the other, so that one of them is whole at every moment.
    pub(super) fn write_both(&self, first: usize, number: u64, payload: &[u8]) -> Result<(), StorageError> {
        for which in [first, 1 - first] {
            self.write(which, number, payload)?;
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
/// When the payload does not fit into a slot: the records of fence and mark are far smaller.
fn encode(kind: Kind, number: u64, payload: &[u8]) -> Vec<u8> {
    assert!(payload.len() <= SLOT_BYTES - HEAD_BYTES - CHECKSUM_BYTES, "{} bytes do not fit a slot", payload.len());
    let mut page = Vec::with_capacity(SLOT_BYTES);
    page.extend_from_slice(&kind.magic);
    // Format, and the oldest format that a reader must support.
    page.extend_from_slice(&kind.format.to_le_bytes());
    page.extend_from_slice(&kind.format.to_le_bytes());
    page.extend_from_slice(&number.to_le_bytes());
    page.extend_from_slice(&(payload.len() as u32).to_le_bytes());
    page.extend_from_slice(payload);
    page.resize(SLOT_BYTES - CHECKSUM_BYTES, 0);
    let checksum = xxh3_128(&page);
    page.extend_from_slice(&checksum.to_le_bytes());
    page
}

fn decode(kind: Kind, page: &[u8; SLOT_BYTES], path: &Path) -> Result<Option<Slot>, StorageError> {
    let (body, checksum) = page.split_at(SLOT_BYTES - CHECKSUM_BYTES);
    let whole = mutant!("accept_damaged_page", xxh3_128(body).to_le_bytes() == *checksum, true);
    if body[..8] != kind.magic || !whole {
        return Ok(None);
    }
    let four = |at: usize| u32::from_le_bytes([body[at], body[at + 1], body[at + 2], body[at + 3]]);
    let oldest_reader = four(12);
    if oldest_reader > kind.format {
        return Err(StorageError::NewerFormat { path: path.to_owned(), found: oldest_reader, supported: kind.format });
    }
    let number = u64::from(four(16)) | (u64::from(four(20)) << 32);
    let length = four(24) as usize;
    Ok(body.get(HEAD_BYTES..HEAD_BYTES + length).map(|payload| Slot {
        format: four(8),
        number,
        payload: payload.to_vec(),
    }))
}
