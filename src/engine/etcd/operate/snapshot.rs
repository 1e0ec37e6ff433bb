//! Downloads and reads a member's snapshot. Its last 32 bytes are the SHA-256 of the rest.

use std::collections::HashSet;
use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::FileExt as _;
use std::time::Duration;

use aws_lc_rs::digest::{Context, SHA256, SHA256_OUTPUT_LEN};
use prost::Message as _;
use xxhash_rust::xxh3::xxh3_128;

use super::EtcdError;
use crate::engine::etcd::api::Api;
use crate::engine::etcd::bolt;
use crate::engine::etcd::messages::SnapshotResponse;
pub use crate::engine::plan::BackupContents;

/// The timeout for each chunk of the snapshot stream.
const PIECE_TIMEOUT: Duration = Duration::from_secs(30);

struct Checksum {
    hash: Context,
    /// The last 32 bytes received, which are the checksum if the stream ends here.
    tail: Vec<u8>,
    bytes: u64,
}

impl Checksum {
    fn new() -> Self {
        Self { hash: Context::new(&SHA256), tail: Vec::new(), bytes: 0 }
    }

    fn update(&mut self, piece: &[u8]) {
        self.bytes += piece.len() as u64;
        self.tail.extend_from_slice(piece);
        let data = self.tail.len().saturating_sub(SHA256_OUTPUT_LEN);
        self.hash.update(self.tail.drain(..data).as_slice());
    }

    /// Returns the snapshot's size in bytes, or `None` if its checksum does not match.
    fn verify(self) -> Option<u64> {
        (self.hash.finish().as_ref() == self.tail).then_some(self.bytes)
    }
}

/// Writes the snapshot with its checksum, as `etcdctl` does, and returns its size.
pub(super) async fn download(api: &Api, file: &mut impl Write) -> Result<u64, EtcdError> {
    let mut checksum = Checksum::new();
    let each = |message: &[u8]| {
        let piece = SnapshotResponse::decode(message).map_err(|error| error.to_string())?.blob;
        checksum.update(&piece);
        file.write_all(&piece).map_err(|error: io::Error| format!("cannot write the snapshot: {error}"))
    };
    api.stream("Maintenance/Snapshot", PIECE_TIMEOUT, each).await?;
    checksum
        .verify()
        .ok_or_else(|| EtcdError::Failed("the snapshot does not match its checksum, and was discarded".into()))
}

/// Verifies a file's checksum. Returns `false` if it has none, like a copy of `member/snap/db`.
pub(crate) fn verify(file: &File) -> io::Result<bool> {
    const PIECE_BYTES: usize = 1 << 20;
    let length = file.metadata()?.len();
    // A database consists of whole pages.
    if length.is_multiple_of(512) {
        return Ok(false);
    }
    let mut checksum = Checksum::new();
    for at in (0..length).step_by(PIECE_BYTES) {
        let mut piece = vec![0; (length - at).min(PIECE_BYTES as u64) as usize];
        file.read_exact_at(&mut piece, at)?;
        checksum.update(&piece);
    }
    let message = "the snapshot does not match its checksum: it is damaged or truncated; use another copy";
    checksum.verify().map(|_| true).ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, message))
}

/// Returns a snapshot's latest revision and its number of live keys.
pub(super) fn contents(file: &File) -> io::Result<BackupContents> {
    let mut keys = HashSet::new();
    let revision = for_each_revision(file, |key, _, is_deletion| {
        if is_deletion {
            keys.remove(&xxh3_128(key));
        } else {
            keys.insert(xxh3_128(key));
        }
    })?;
    Ok(BackupContents { revision, keys: keys.len() })
}

/// Calls `visit` with each stored revision's key, its size and whether it is a deletion, oldest
/// first. Returns the snapshot's latest revision.
///
/// etcd stores its data in a bbolt bucket named `key`. Each record maps a revision to a `KeyValue`
/// protobuf, whose first field is the user's key.
pub(crate) fn for_each_revision(file: &File, mut visit: impl FnMut(&[u8], u64, bool)) -> io::Result<u64> {
    /// The length of an encoded revision: two big-endian numbers and a separator. Deletions have
    /// one extra byte.
    const REVISION_BYTES: usize = 17;
    const CREATE_REVISION_TAG: u8 = 2 << 3;
    let number = |revision: &[u8]| revision.first_chunk().copied().map(u64::from_be_bytes);
    let mut revision = 1;
    bolt::for_each(file, "key", |at, pair, bytes| {
        revision = revision.max(number(at)?);
        // Skip the empty record that a restore with `--bump-revision` leaves behind.
        let Some(mut field) = pair.get(1..) else { return Some(()) };
        let length = prost::decode_length_delimiter(&mut field).ok()?;
        // A damaged length must not make the value part of the key. The key is followed by its
        // creation revision, or by nothing in a deletion or a truncated read.
        if length as u64 > bytes || field.get(length).is_some_and(|tag| *tag != CREATE_REVISION_TAG) {
            return None;
        }
        visit(field.get(..length).unwrap_or(field), bytes, at.len() > REVISION_BYTES);
        Some(())
    })?;
    // A compaction may have removed the record with the highest revision. The snapshot's revision
    // is at least the compacted revision, which the `meta` bucket stores.
    bolt::for_each(file, "meta", |name, value, _| {
        if name.ends_with(b"CompactRev") {
            revision = revision.max(number(value)?);
        }
        Some(())
    })?;
    Ok(revision)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_complete_and_unchanged_snapshot_is_verified() {
        let whole = [&[7; 100], aws_lc_rs::digest::digest(&SHA256, &[7; 100]).as_ref()].concat();
        let verify = |bytes: &[u8], piece| {
            let mut checksum = Checksum::new();
            bytes.chunks(piece).for_each(|piece| checksum.update(piece));
            checksum.verify()
        };
        for at in 0..whole.len() {
            let mut flipped = whole.clone();
            flipped[at] ^= 1;
            assert_eq!([verify(&whole, at + 1), verify(&whole[..at], 9), verify(&flipped, 9)], [Some(132), None, None]);
        }
    }
}
