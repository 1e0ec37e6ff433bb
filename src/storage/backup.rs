//! Backups: the state of a cluster in one file, outside all folders of nodes.
//!
//! ```text
//! | magic, 8 bytes | format, 4 bytes LE | oldest format that a reader must support, 4 bytes LE | body of a snapshot |
//! | label (codec.rs) | its length, 4 bytes LE | xxh3-128 of magic, formats, label and length, 16 bytes LE |
//! ```
//!
//! The label comes last because size and checksum of the body are known only then. It says what the body covers, as the
//! database of a node does (`records.rs`), and whose it is.
//!
//! Kept true: a file has its name only when it is whole and on disk; nothing is used of a file that is damaged anywhere.
//! Not here: the body (`machine/`), how it comes from a node (`model/`), a folder that is made of it (`founding.rs`).

use std::fs::File;
use std::io::{self, BufReader, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::{Xxh3, xxh3_128};

use super::StorageError;
use super::files::Doing;
use super::records::{Unreadable, snapshot_from_bytes, snapshot_to_bytes};
use crate::raft::{Digest, NodeId, SnapshotMeta};
use crate::util::codec;
use crate::util::durable::{NewFile, PRIVATE};

pub const MAGIC: [u8; 8] = *b"RAFTBAK1";
/// The format that is written, and the newest that is read.
const FORMAT: u32 = 1;
const HEAD_BYTES: u64 = 8 + 4 + 4;
const TAIL_BYTES: u64 = 4 + 16;
/// Longest label: that of a cluster with many members is a hundredth of it.
const LABEL_BYTES_MAX: u64 = 1 << 20;
const BUFFER_BYTES: usize = 64 << 10;

/// Whose state a backup is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupLabel {
    /// Id of the cluster.
    pub cluster: u128,
    /// Its name.
    pub name: String,
    /// The node that it comes from.
    pub node: NodeId,
    /// Name of the machine's commands.
    pub machine: String,
    /// How much there is in it, in the machine's words.
    pub summary: String,
    /// Version of the node's program.
    pub program: String,
    /// When it was taken, in seconds since 1970, by the clock of the machine on which it was written.
    pub taken_at_s: u64,
}

#[derive(Serialize, Deserialize)]
struct Written {
    label: BackupLabel,
    /// As in the database of a node.
    snapshot: Vec<u8>,
}

/// A backup that was read from its beginning to its end, and is whole.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Backup {
    /// The file.
    pub path: PathBuf,
    /// Whose state it is.
    pub label: BackupLabel,
    /// What it covers.
    pub covers: SnapshotMeta,
    /// Checksum of the label, and with it of all. Two files with the same one are copies.
    pub id: u128,
}

/// A backup that is being written.
pub struct BackupWriter {
    path: PathBuf,
    file: io::BufWriter<NewFile>,
    hash: Xxh3,
    size_bytes: u64,
}

fn head() -> [u8; HEAD_BYTES as usize] {
    let mut head = [0; HEAD_BYTES as usize];
    head[..8].copy_from_slice(&MAGIC);
    head[8..12].copy_from_slice(&FORMAT.to_le_bytes());
    head[12..].copy_from_slice(&FORMAT.to_le_bytes());
    head
}

impl BackupWriter {
    /// Begins a file that gets the name `path` when it is finished.
    pub fn new(path: &Path) -> Result<Self, StorageError> {
        NewFile::remove_abandoned(path);
        let new = NewFile::new(path, PRIVATE).doing("creating", path)?;
        let mut file = io::BufWriter::with_capacity(BUFFER_BYTES, new);
        file.write_all(&head()).doing("writing", path)?;
        Ok(Self { path: path.to_owned(), file, hash: Xxh3::new(), size_bytes: 0 })
    }

    /// Writes the next bytes of the body.
    pub fn write(&mut self, bytes: &[u8]) -> Result<(), StorageError> {
        self.hash.update(bytes);
        self.size_bytes += bytes.len() as u64;
        self.file.write_all(bytes).doing("writing", &self.path)
    }

    /// Bytes of the body so far.
    #[must_use]
    pub const fn size_bytes(&self) -> u64 {
        self.size_bytes
    }

    /// Writes the label and gives the file its name; unless it `replaces` what has that name, that is an error. The body must be
    /// what `covers` says.
    pub fn finish(self, label: BackupLabel, covers: SnapshotMeta, replaces: bool) -> Result<Backup, StorageError> {
        let Self { path, mut file, hash, size_bytes } = self;
        let corrupt = |why: String| StorageError::Corrupt { path: path.clone(), why };
        if (size_bytes, Digest(hash.digest128())) != (covers.size_bytes, covers.checksum) {
            return Err(corrupt("the received data differs from what the node sent; take the backup again".to_owned()));
        }
        let written = Written { label, snapshot: snapshot_to_bytes(&covers).map_err(corrupt)? };
        let bytes = codec::encode(&written).map_err(|error| corrupt(error.to_string()))?;
        let length = u32::try_from(bytes.len()).map_err(|_| corrupt("its label is too long".to_owned()))?;
        let id = checksum(&head(), &bytes, length);
        let tail = [&bytes[..], &length.to_le_bytes(), &id.to_le_bytes()].concat();
        file.write_all(&tail).doing("writing", &path)?;
        let new = file.into_inner().map_err(io::IntoInnerError::into_error).doing("writing", &path)?;
        new.publish(replaces).doing("naming", &path)?;
        Ok(Backup { path, label: written.label, covers, id })
    }
}

fn checksum(head: &[u8], label: &[u8], length: u32) -> u128 {
    xxh3_128(&[head, label, &length.to_le_bytes()].concat())
}

impl Backup {
    /// Reads a backup and checks all of it.
    pub fn open(path: &Path) -> Result<Self, StorageError> {
        let mut file = File::open(path).doing("opening", path)?;
        let (backup, length) = Self::read_label(&mut file, path)?;
        let corrupt = |why: String| StorageError::Corrupt { path: path.to_owned(), why };
        if backup.covers.size_bytes != length {
            let wanted = backup.covers.size_bytes;
            return Err(corrupt(format!("it has {length} bytes of state, but had {wanted} when it was taken")));
        }
        let mut hash = Xxh3::new();
        let mut body = backup.body()?;
        let mut buffer = vec![0; BUFFER_BYTES];
        loop {
            match body.read(&mut buffer).doing("reading", path)? {
                0 => break,
                read => hash.update(&buffer[..read]),
            }
        }
        if Digest(hash.digest128()) != backup.covers.checksum {
            return Err(corrupt("its state does not match its checksum; use another copy".to_owned()));
        }
        Ok(backup)
    }

    /// The label, and how many bytes there are for the body.
    fn read_label(file: &mut File, path: &Path) -> Result<(Self, u64), StorageError> {
        let corrupt = |why: &str| StorageError::Corrupt { path: path.to_owned(), why: why.to_owned() };
        let size = file.metadata().doing("reading", path)?.len();
        let mut head = [0; HEAD_BYTES as usize];
        let read = file.take(HEAD_BYTES).read(&mut head).doing("reading", path)?;
        if read < head.len() || head[..8] != MAGIC {
            return Err(corrupt("it does not have a raft-tui backup header; is it the right file?"));
        }
        let oldest_reader = u32::from_le_bytes([head[12], head[13], head[14], head[15]]);
        let cut = || corrupt("it is truncated, or its trailer is corrupt; use another copy");
        let body_and_label = size.checked_sub(HEAD_BYTES + TAIL_BYTES).ok_or_else(cut)?;
        let mut tail = [0; TAIL_BYTES as usize];
        file.seek(SeekFrom::Start(HEAD_BYTES + body_and_label)).doing("reading", path)?;
        file.read_exact(&mut tail).doing("reading", path)?;
        let (length, id) = tail.split_at(4);
        let length = u32::from_le_bytes(length.try_into().map_err(|_| cut())?);
        let id = u128::from_le_bytes(id.try_into().map_err(|_| cut())?);
        let body = body_and_label.checked_sub(length.into()).filter(|_| u64::from(length) <= LABEL_BYTES_MAX);
        let body = body.ok_or_else(cut)?;
        let mut label = vec![0; length as usize];
        file.seek(SeekFrom::Start(HEAD_BYTES + body)).doing("reading", path)?;
        file.read_exact(&mut label).doing("reading", path)?;
        if checksum(&head, &label, length) != id {
            return Err(cut());
        }
        // Only a file that is whole says which format it has.
        if oldest_reader > FORMAT {
            let path = path.to_owned();
            return Err(StorageError::NewerFormat { path, found: oldest_reader, supported: FORMAT });
        }
        let Written { label, snapshot } = codec::decode(&label).map_err(|error| corrupt(&error.to_string()))?;
        let covers = snapshot_from_bytes(&snapshot).map_err(|error| match error {
            Unreadable::Damaged(why) | Unreadable::Failed(why) => corrupt(&why),
            Unreadable::Newer(why) => StorageError::NewerData { path: path.to_owned(), why },
        })?;
        Ok((Self { path: path.to_owned(), label, covers, id }, body))
    }

    /// The body, for the store of a new node.
    pub fn body(&self) -> Result<impl Read + Send + use<>, StorageError> {
        let mut file = File::open(&self.path).doing("opening", &self.path)?;
        file.seek(SeekFrom::Start(HEAD_BYTES)).doing("reading", &self.path)?;
        Ok(BufReader::with_capacity(BUFFER_BYTES, file).take(self.covers.size_bytes))
    }
}
