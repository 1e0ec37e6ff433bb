//! Downloads a member's snapshot. Its last 32 bytes are the SHA-256 of the rest.

use std::collections::HashSet;
use std::fs::File;
use std::io::{self, Write};
use std::time::Duration;

use prost::Message as _;
use ring::digest::{Context, SHA256, SHA256_OUTPUT_LEN};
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

/// Returns a snapshot's latest revision and its number of live keys.
///
/// etcd stores its data in a bbolt bucket named `key`. Each record maps a revision to a `KeyValue`
/// protobuf, whose first field is the user's key.
pub(super) fn contents(file: &File) -> io::Result<BackupContents> {
    /// The length of an encoded revision: two big-endian numbers and a separator. Deletions have
    /// one extra byte.
    const REVISION_BYTES: usize = 17;
    let number = |revision: &[u8]| revision.first_chunk().copied().map(u64::from_be_bytes);
    let mut revision = 1;
    let mut keys = HashSet::new();
    bolt::for_each(file, "key", |at, pair| {
        revision = revision.max(number(at)?);
        // Skip the empty record that a restore with `--bump-revision` leaves behind.
        let Some(mut field) = pair.get(1..) else { return Some(()) };
        let length = prost::decode_length_delimiter(&mut field).ok()?;
        let key = xxh3_128(field.get(..length).unwrap_or(field));
        if at.len() > REVISION_BYTES {
            keys.remove(&key)
        } else {
            keys.insert(key)
        };
        Some(())
    })?;
    // A compaction may have removed the record with the highest revision. The snapshot's revision
    // is at least the compacted revision, which the `meta` bucket stores.
    bolt::for_each(file, "meta", |name, value| {
        if name.ends_with(b"CompactRev") {
            revision = revision.max(number(value)?);
        }
        Some(())
    })?;
    Ok(BackupContents { revision, keys: keys.len() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_complete_and_unchanged_snapshot_is_verified() {
        let whole = [&[7; 100], ring::digest::digest(&SHA256, &[7; 100]).as_ref()].concat();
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
