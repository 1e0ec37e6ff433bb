//! The backup file format, which stores a cluster's state in one standalone file.
//!
//! ```text
//! | magic (8 bytes) | format (u32 LE) | minimum reader format (u32 LE) | snapshot body |
//! | label | label length (u32 LE) | xxh3-128 of the header, label and length (16 bytes LE) |
//! ```
//!
//! The label identifies the source cluster and holds the snapshot metadata, encoded as in a node's
//! database. It comes last because the body's size and checksum aren't known earlier.
//!
//! In format 2, the label ends with the ancestry of the source cluster. The backup of a cluster
//! that was never restored or recovered has none, and is written in format 1.
//!
//! A backup gets its final name only once it is complete and durable. A file that is corrupt
//! anywhere is rejected entirely.

use std::fs::File;
use std::io::{self, BufReader, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::{Xxh3, xxh3_128};

use super::StorageError;
use super::files::IoContext;
use super::records::{Unreadable, snapshot_from_bytes, snapshot_to_bytes};
use crate::model::lineage::Ancestry;
use crate::raft::{Digest, NodeId, SnapshotMeta};
use crate::util::codec;
use crate::util::durable::{NewFile, PRIVATE};

pub(crate) const MAGIC: [u8; 8] = *b"RAFTBAK1";
/// The newest format version that this release writes and reads.
const FORMAT: u32 = 2;
const HEADER_BYTES: u64 = 8 + 4 + 4;
const TAIL_BYTES: u64 = 4 + 16;
/// The maximum size of a backup's label, which holds its metadata. Even a cluster with many members
/// needs only about 1% of this.
const LABEL_BYTES_MAX: u64 = 1 << 20;
const BUFFER_BYTES: usize = 64 << 10;

/// Describes where and when a backup was taken.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupLabel {
    /// The cluster ID.
    pub cluster: u128,
    /// The cluster name.
    pub name: String,
    /// The node that the backup was taken from.
    pub node: NodeId,
    /// Identifies the kind of state machine, by the name of the command set that it accepts.
    pub machine: String,
    /// The state machine's summary of its size, such as `12 keys`.
    pub summary: String,
    /// The version of the program that the node was running.
    pub program: String,
    /// When the backup was taken, in Unix seconds, by the clock of the host that wrote the file.
    pub taken_at_s: u64,
}

#[derive(Serialize, Deserialize)]
struct Trailer {
    label: BackupLabel,
    /// The snapshot metadata, encoded as in a node's database.
    snapshot: Vec<u8>,
}

/// A backup file that has been fully read and verified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Backup {
    pub path: PathBuf,
    pub label: BackupLabel,
    /// The metadata of the snapshot in the backup.
    pub snapshot: SnapshotMeta,
    pub ancestry: Ancestry,
    /// A checksum that identifies the backup. It covers both the metadata and the snapshot's
    /// checksum, so backups with the same ID are copies of each other.
    pub id: u128,
}

/// Writes a backup file incrementally.
pub(crate) struct BackupWriter {
    path: PathBuf,
    file: io::BufWriter<NewFile>,
    hash: Xxh3,
    size_bytes: u64,
}

fn header(format: u32) -> [u8; HEADER_BYTES as usize] {
    let mut header = [0; HEADER_BYTES as usize];
    header[..8].copy_from_slice(&MAGIC);
    header[8..12].copy_from_slice(&format.to_le_bytes());
    header[12..].copy_from_slice(&format.to_le_bytes());
    header
}

impl BackupWriter {
    /// Starts writing a temporary file, which [`Self::finish`] renames to `path`.
    pub(crate) fn new(path: &Path) -> Result<Self, StorageError> {
        NewFile::remove_abandoned(path);
        let new = NewFile::new(path, PRIVATE).context("creating", path)?;
        let mut file = io::BufWriter::with_capacity(BUFFER_BYTES, new);
        // The format is only known at the end.
        file.write_all(&[0; HEADER_BYTES as usize]).context("writing", path)?;
        Ok(Self { path: path.to_owned(), file, hash: Xxh3::new(), size_bytes: 0 })
    }

    /// Appends bytes to the snapshot body.
    pub(crate) fn write(&mut self, bytes: &[u8]) -> Result<(), StorageError> {
        self.hash.update(bytes);
        self.size_bytes += bytes.len() as u64;
        self.file.write_all(bytes).context("writing", &self.path)
    }

    /// Writes the label and moves the file into place. Fails if the body doesn't match `snapshot`,
    /// or if the destination exists and `overwrite` is false.
    pub(crate) fn finish(
        self,
        label: BackupLabel,
        snapshot: SnapshotMeta,
        ancestry: Ancestry,
        overwrite: bool,
    ) -> Result<Backup, StorageError> {
        let Self { path, mut file, hash, size_bytes } = self;
        let corrupt = |why: String| StorageError::Corrupt { path: path.clone(), why };
        if (size_bytes, Digest(hash.digest128())) != (snapshot.size_bytes, snapshot.checksum) {
            return Err(corrupt("the received data differs from what the node sent; take the backup again".to_owned()));
        }
        let trailer = Trailer { label, snapshot: snapshot_to_bytes(&snapshot).map_err(corrupt)? };
        let (header, bytes) = if ancestry.is_founded() {
            (header(1), codec::encode(&trailer))
        } else {
            (header(FORMAT), codec::encode(&(&trailer, &ancestry)))
        };
        let bytes = bytes.map_err(|error| corrupt(error.to_string()))?;
        let length = u32::try_from(bytes.len()).map_err(|_| corrupt("its label is too long".to_owned()))?;
        let id = checksum(&header, &bytes, length);
        let tail = [&bytes[..], &length.to_le_bytes(), &id.to_le_bytes()].concat();
        file.write_all(&tail).context("writing", &path)?;
        file.rewind().and_then(|()| file.write_all(&header)).context("writing", &path)?;
        let new = file.into_inner().map_err(io::IntoInnerError::into_error).context("writing", &path)?;
        new.publish(overwrite).context("naming", &path)?;
        Ok(Backup { path, label: trailer.label, snapshot, ancestry, id })
    }
}

fn checksum(header: &[u8], label: &[u8], length: u32) -> u128 {
    xxh3_128(&[header, label, &length.to_le_bytes()].concat())
}

impl Backup {
    /// Opens a backup and verifies all of its contents.
    pub(crate) fn open(path: &Path) -> Result<Self, StorageError> {
        let mut file = File::open(path).context("opening", path)?;
        let (backup, length) = Self::read_label(&mut file, path)?;
        let corrupt = |why: String| StorageError::Corrupt { path: path.to_owned(), why };
        if backup.snapshot.size_bytes != length {
            let expected = backup.snapshot.size_bytes;
            return Err(corrupt(format!("it has {length} bytes of state, but had {expected} when it was taken")));
        }
        let mut hash = Xxh3::new();
        let mut body = backup.body()?;
        let mut buffer = vec![0; BUFFER_BYTES];
        loop {
            match body.read(&mut buffer).context("reading", path)? {
                0 => break,
                read => hash.update(&buffer[..read]),
            }
        }
        if Digest(hash.digest128()) != backup.snapshot.checksum {
            return Err(corrupt("its state does not match its checksum; use another copy".to_owned()));
        }
        Ok(backup)
    }

    /// Reads and verifies the header and label. Also returns the length of the body in the file.
    fn read_label(file: &mut File, path: &Path) -> Result<(Self, u64), StorageError> {
        let corrupt = |why: &str| StorageError::Corrupt { path: path.to_owned(), why: why.to_owned() };
        let size = file.metadata().context("reading", path)?.len();
        let mut header = [0; HEADER_BYTES as usize];
        let read = file.take(HEADER_BYTES).read(&mut header).context("reading", path)?;
        if read < header.len() || header[..8] != MAGIC {
            return Err(corrupt("it has no backup header; is it the right file?"));
        }
        let oldest_reader = u32::from_le_bytes([header[12], header[13], header[14], header[15]]);
        let truncated = || corrupt("it is truncated, or its trailer is corrupt; use another copy");
        let body_and_label = size.checked_sub(HEADER_BYTES + TAIL_BYTES).ok_or_else(truncated)?;
        let mut tail = [0; TAIL_BYTES as usize];
        file.seek(SeekFrom::Start(HEADER_BYTES + body_and_label)).context("reading", path)?;
        file.read_exact(&mut tail).context("reading", path)?;
        let (length, id) = tail.split_at(4);
        let length = u32::from_le_bytes(length.try_into().map_err(|_| truncated())?);
        let id = u128::from_le_bytes(id.try_into().map_err(|_| truncated())?);
        let body = body_and_label.checked_sub(length.into()).filter(|_| u64::from(length) <= LABEL_BYTES_MAX);
        let body = body.ok_or_else(truncated)?;
        let mut label = vec![0; length as usize];
        file.seek(SeekFrom::Start(HEADER_BYTES + body)).context("reading", path)?;
        file.read_exact(&mut label).context("reading", path)?;
        if checksum(&header, &label, length) != id {
            return Err(truncated());
        }
        // Trust the format version only after the checksum has been verified.
        if oldest_reader > FORMAT {
            let path = path.to_owned();
            return Err(StorageError::NewerFormat { path, found: oldest_reader, supported: FORMAT });
        }
        let decoded = match oldest_reader {
            1 => codec::decode(&label).map(|trailer| (trailer, Ancestry::default())),
            _ => codec::decode(&label),
        };
        let (Trailer { label, snapshot }, ancestry) = decoded.map_err(|error| corrupt(&error.to_string()))?;
        let meta = snapshot_from_bytes(&snapshot).map_err(|error| match error {
            Unreadable::Damaged(why) | Unreadable::Failed(why) => corrupt(&why),
            Unreadable::Newer(why) => StorageError::NewerData { path: path.to_owned(), why },
        })?;
        Ok((Self { path: path.to_owned(), label, snapshot: meta, ancestry, id }, body))
    }

    /// Returns a reader for the snapshot body.
    pub(crate) fn body(&self) -> Result<impl Read + Send + use<>, StorageError> {
        let mut file = File::open(&self.path).context("opening", &self.path)?;
        file.seek(SeekFrom::Start(HEADER_BYTES)).context("reading", &self.path)?;
        Ok(BufReader::with_capacity(BUFFER_BYTES, file).take(self.snapshot.size_bytes))
    }
}
