//! The versioned, checksummed encoding of database records.
//!
//! Records have their own types, so that changing a network message never changes the disk format.
//! Entries are verified by their hash chain, and all other records by an xxh3-64 of the payload. A
//! record that fails verification is never used.

use std::path::Path;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use super::StorageError;
use super::log_shape::LogShape;
use crate::raft::{
    Base, Configuration, Digest, Entry, EntryKind, HardState, Index, LogPosition, NodeId, SnapshotMeta, Term,
};
use crate::util::codec;

/// The format version of most database records. The constants below cover the records that use
/// another version.
const VERSION: u8 = 1;
/// The record version of a log segment, which holds several entries. Older log records have version
/// [`VERSION`] and hold a single entry. They can still be read.
const VERSION_OF_SEGMENTS: u8 = 2;
/// The record version of a snapshot taken after a membership change. Older releases that don't
/// support membership changes reject this version, which stops them from opening the snapshot.
const VERSION_OF_CHANGED_MEMBERS: u8 = 2;
/// The record version used for a snapshot if its cluster configuration sets the format of log
/// entries.
const VERSION_OF_LOG_VERSION: u8 = 3;
/// The version of a snapshot record that includes the body. Older releases reject it as newer,
/// instead of looking for a file and reporting damage.
const VERSION_WITH_BODY: u8 = 4;

/// The entry kind for configuration entries that set the log's format version. They have their own
/// kind so that older releases reject them instead of skipping them.
const VERSIONED_CONFIGURATION: u8 = 4;

/// Why a record cannot be used.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Unreadable {
    /// The record is corrupt.
    Damaged(String),
    /// A newer release wrote the record.
    Newer(String),
    /// The read failed, but nothing suggests that the record itself is corrupt.
    Failed(String),
}

impl<T: Into<String>> From<T> for Unreadable {
    fn from(reason: T) -> Self {
        Self::Damaged(reason.into())
    }
}

impl Unreadable {
    /// Prefixes the error message with the name of the unreadable record.
    pub(super) fn with_subject(self, what: &str) -> Self {
        match self {
            Self::Damaged(reason) => Self::Damaged(format!("{what} is {reason}")),
            Self::Newer(reason) => Self::Newer(format!("{what} is {reason}")),
            failed @ Self::Failed(_) => failed,
        }
    }

    /// Returns the reason if the database at `path` is damaged, and an error if the cause is another.
    pub(super) fn into_damage(self, path: &Path) -> Result<String, StorageError> {
        match self {
            Self::Damaged(why) => Ok(why),
            Self::Newer(why) => Err(StorageError::NewerData { path: path.to_owned(), why }),
            Self::Failed(why) => Err(StorageError::Database { doing: "loading the log", why }),
        }
    }
}

/// Where the log in the database starts and ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Bounds {
    /// The position and hash of the entry that precedes the log's first entry.
    pub(super) base: Base,
    /// The position of the last entry, or of `base` if the log is empty.
    pub(super) last: LogPosition,
    /// The hash of the log up to `last`.
    pub(super) chain: Digest,
    /// The index of `base`. Only older releases read this field. They use it to resume deleting
    /// compacted entries.
    pub(super) removed_to: Index,
}

impl Bounds {
    pub(super) fn from_shape(shape: &LogShape) -> Self {
        Self { base: shape.base(), last: shape.last(), chain: shape.chain(), removed_to: shape.base().position.index }
    }
}

#[derive(Serialize, Deserialize)]
struct EntryRecord<'a> {
    term: u64,
    kind: u8,
    proposed_at_us: u64,
    chain: u128,
    #[serde(serialize_with = "codec::byte_string")]
    command: &'a [u8],
}

#[derive(Serialize, Deserialize)]
struct SnapshotRecord {
    last: (u64, u64),
    chain: u128,
    configuration: Configuration,
    proposed_at_us: u64,
    digest: u128,
    size_bytes: u64,
    checksum: u128,
}

#[derive(Serialize, Deserialize)]
struct SnapshotWithBody {
    /// A snapshot record of one of the earlier versions.
    record: Bytes,
    body: Bytes,
}

/// What the database holds of the latest snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct StoredSnapshot {
    pub(super) meta: SnapshotMeta,
    /// The body, unless it is a file.
    pub(super) body: Option<Bytes>,
}

impl StoredSnapshot {
    pub(super) fn to_bytes(&self) -> Result<Vec<u8>, String> {
        let record = snapshot_to_bytes(&self.meta)?;
        let Some(body) = self.body.clone() else { return Ok(record) };
        encode_versioned(VERSION_WITH_BODY, &SnapshotWithBody { record: record.into(), body })
    }

    pub(super) fn from_bytes(bytes: &[u8]) -> Result<Self, Unreadable> {
        if bytes.first() != Some(&VERSION_WITH_BODY) {
            return Ok(Self { meta: snapshot_from_bytes(bytes)?, body: None });
        }
        let SnapshotWithBody { record, body } = decode_versioned(VERSION_WITH_BODY, bytes)?;
        Ok(Self { meta: snapshot_from_bytes(&record)?, body: Some(body) })
    }
}

/// The record beside a snapshot file. With it, the snapshot can be verified without the database.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct SnapshotFileRecord {
    pub(super) owner: Owner,
    pub(super) meta: SnapshotMeta,
}

impl SnapshotFileRecord {
    pub(super) fn to_bytes(&self) -> Result<Vec<u8>, String> {
        encode_record(&(self.owner, Bytes::from(snapshot_to_bytes(&self.meta)?)))
    }

    pub(super) fn from_bytes(bytes: &[u8]) -> Result<Self, Unreadable> {
        let (owner, meta): (Owner, Bytes) = decode_record(bytes)?;
        Ok(Self { owner, meta: snapshot_from_bytes(&meta)? })
    }
}

/// The store that a database or a snapshot file belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Owner {
    pub(super) cluster: u128,
    pub(super) node: NodeId,
    pub(super) store: u128,
}

/// Encodes a record as its version, a checksum and the payload.
pub(super) fn encode_record<T: Serialize>(record: &T) -> Result<Vec<u8>, String> {
    encode_versioned(VERSION, record)
}

fn encode_versioned<T: Serialize>(version: u8, record: &T) -> Result<Vec<u8>, String> {
    let payload = codec::encode(record).map_err(|error| error.to_string())?;
    let mut bytes = Vec::with_capacity(9 + payload.len());
    bytes.push(version);
    bytes.extend_from_slice(&xxh3_64(&payload).to_le_bytes());
    bytes.extend_from_slice(&payload);
    Ok(bytes)
}

/// Decodes a record after checking its format version and checksum.
pub(super) fn decode_record<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Unreadable> {
    decode_versioned(VERSION, bytes)
}

fn decode_versioned<T: DeserializeOwned>(newest: u8, bytes: &[u8]) -> Result<T, Unreadable> {
    let (version, rest) = bytes.split_first().ok_or("an empty record")?;
    let (checksum, payload) = rest.split_at_checked(8).ok_or("a truncated record")?;
    if xxh3_64(payload).to_le_bytes() != *checksum {
        return Err("a record whose checksum does not match".into());
    }
    match *version {
        0 => Err("a record of version 0".into()),
        version if version <= newest => codec::decode(payload).map_err(|error| error.to_string().into()),
        newer => Err(Unreadable::Newer(format!("a record of version {newer}"))),
    }
}

impl<'a> EntryRecord<'a> {
    fn from_entry(entry: &'a Entry) -> Self {
        Self {
            term: entry.term.0,
            kind: match entry.kind {
                EntryKind::NoOp => 0,
                EntryKind::Command => 1,
                EntryKind::Configuration if Configuration::is_versioned(&entry.command) => VERSIONED_CONFIGURATION,
                EntryKind::Configuration => 2,
                EntryKind::Session => 3,
            },
            proposed_at_us: entry.proposed_at_us,
            chain: entry.chain.0,
            command: &entry.command,
        }
    }

    /// Converts the record to the entry at `index`. The record must borrow from `payload`.
    fn entry(&self, index: Index, payload: &Bytes) -> Result<Entry, Unreadable> {
        let kind = match self.kind {
            0 => EntryKind::NoOp,
            1 => EntryKind::Command,
            2 | VERSIONED_CONFIGURATION => EntryKind::Configuration,
            3 => EntryKind::Session,
            other => return Err(Unreadable::Newer(format!("entry {index} is of the unknown kind {other}"))),
        };
        Ok(Entry {
            term: Term(self.term),
            index,
            kind,
            proposed_at_us: self.proposed_at_us,
            command: payload.slice_ref(self.command),
            chain: Digest(self.chain),
        })
    }
}

/// Encodes consecutive entries as a segment, overwriting `bytes`.
pub(super) fn encode_segment(entries: &[&Entry], bytes: &mut Vec<u8>) -> Result<(), String> {
    let records: Vec<_> = entries.iter().copied().map(EntryRecord::from_entry).collect();
    codec::encode_with_prefix(&[VERSION_OF_SEGMENTS], &records, bytes).map_err(|error| error.to_string())
}

/// Decodes the segment that starts at `first`. The caller must verify the entries' hash chain.
pub(super) fn segment_from_bytes(first: Index, bytes: &[u8]) -> Result<Vec<Entry>, Unreadable> {
    let (version, payload) = bytes.split_first().ok_or_else(|| format!("entry {first} is empty"))?;
    let payload = Bytes::copy_from_slice(payload);
    let records: Result<Vec<EntryRecord<'_>>, _> = match *version {
        0 => return Err(format!("entry {first} has version 0").into()),
        VERSION => codec::decode(&payload).map(|record| vec![record]),
        VERSION_OF_SEGMENTS => codec::decode(&payload),
        // These bytes passed the database's checksum, so an unknown version means a newer release
        // rather than corruption.
        newer => return Err(Unreadable::Newer(format!("entry {first} has version {newer}"))),
    };
    let records = records.map_err(|error| format!("entry {first}: {error}"))?;
    (first.0..).zip(records).map(|(index, record)| record.entry(Index(index), &payload)).collect()
}

pub(super) fn snapshot_to_bytes(meta: &SnapshotMeta) -> Result<Vec<u8>, String> {
    let record = SnapshotRecord {
        last: (meta.last.index.0, meta.last.term.0),
        chain: meta.chain.0,
        configuration: meta.configuration.clone(),
        proposed_at_us: meta.proposed_at_us,
        digest: meta.digest.0,
        size_bytes: meta.size_bytes,
        checksum: meta.checksum.0,
    };
    let version = if meta.configuration.is_first() {
        VERSION
    } else if meta.configuration.log_version() == 0 {
        VERSION_OF_CHANGED_MEMBERS
    } else {
        VERSION_OF_LOG_VERSION
    };
    encode_versioned(version, &record)
}

pub(super) fn snapshot_from_bytes(bytes: &[u8]) -> Result<SnapshotMeta, Unreadable> {
    let record: SnapshotRecord = decode_versioned(VERSION_OF_LOG_VERSION, bytes)?;
    if record.configuration.voters().is_empty() {
        return Err("a snapshot without members".into());
    }
    Ok(SnapshotMeta {
        last: LogPosition::new(record.last.0, record.last.1),
        chain: Digest(record.chain),
        configuration: record.configuration,
        proposed_at_us: record.proposed_at_us,
        digest: Digest(record.digest),
        size_bytes: record.size_bytes,
        checksum: Digest(record.checksum),
    })
}

/// Merges the two stored copies of the term and vote: the primary one in the `fence` file, and the
/// one in the database. Also returns a message if the database's copy was newer.
///
/// The database's copy of the term and vote is written second, so it is normal for it to be older.
/// Within a term, a vote takes precedence over no vote, and two different votes indicate
/// corruption.
pub(super) fn merge_hard_states(fence: HardState, copy: HardState) -> Result<(HardState, Option<String>), String> {
    if copy.current_term > fence.current_term {
        let note = format!("the fence was at term {}, the database at {}", fence.current_term, copy.current_term);
        return Ok((copy, Some(note)));
    }
    if copy.current_term < fence.current_term {
        return Ok((fence, None));
    }
    match (fence.voted_for, copy.voted_for) {
        (Some(one), Some(other)) if one != other => {
            Err(format!("in term {} the fence has a vote for {one}, the database one for {other}", fence.current_term))
        }
        (None, Some(vote)) => {
            Ok((copy, Some(format!("in term {} only the database had the vote for {vote}", fence.current_term))))
        }
        _ => Ok((fence, None)),
    }
}

/// Checks that `new` may follow `old`: the term never decreases, and there is at most one vote per
/// term (paper Figure 2).
pub(super) fn check_transition(old: HardState, new: HardState) -> Result<(), String> {
    let vote_stands = old.voted_for.is_none() || new.voted_for == old.voted_for;
    if new.current_term > old.current_term || (new.current_term == old.current_term && vote_stands) {
        return Ok(());
    }
    Err(format!("term and vote may not go from {old:?} to {new:?}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hex(bytes: &[u8]) -> String {
        bytes.iter().fold(String::new(), |hex, byte| hex + &format!("{byte:02x}"))
    }

    /// Existing records must stay readable. Add a new version instead of changing these bytes.
    #[test]
    fn database_record_encoding_matches_known_bytes() {
        let entry = Entry {
            term: Term(300),
            index: Index(7),
            kind: EntryKind::Command,
            proposed_at_us: 5,
            command: Bytes::from_static(b"SET a b"),
            chain: Digest(1 << 100),
        };
        let position = LogPosition::new(7, 300);
        let base = Base { position, chain: Digest(9) };
        let snapshot = SnapshotMeta {
            last: position,
            chain: Digest(9),
            configuration: Configuration::first(3),
            proposed_at_us: 5,
            digest: Digest(10),
            size_bytes: 1_000,
            checksum: Digest(11),
        };
        let bounds = Bounds { base, last: position, chain: Digest(9), removed_to: Index(6) };
        let hard = HardState { current_term: Term(3), voted_for: Some(NodeId(2)) };
        let owner = Owner { cluster: 1, node: NodeId(2), store: 3 };
        let mut record = b"the entry before".to_vec();
        let next = Entry { index: Index(8), kind: EntryKind::NoOp, command: Bytes::new(), ..entry.clone() };
        encode_segment(&[&entry, &next], &mut record).unwrap();
        let written = [
            record,
            snapshot_to_bytes(&snapshot).unwrap(),
            encode_record(&bounds).unwrap(),
            encode_record(&hard).unwrap(),
            encode_record(&owner).unwrap(),
        ];
        let golden = [
            "0202fb2c010105fe000000000000000000000000100000000753455420612062fb2c010005fe0000000000000000000000001000000000",
            "012b99613fb9cef68007fb2c010903010203050afbe8030b",
            "01bd56df64b1b1a8ef07fb2c010907fb2c010906",
            "01236aa78ddeaf3d1f030102",
            "013b73ae32769bceeb010203",
        ];
        assert_eq!(written.each_ref().map(|bytes| hex(bytes)), golden);
        assert_eq!(segment_from_bytes(Index(7), &written[0]), Ok(vec![entry.clone(), next]));
        let of_version_1 = b"\x01\xfb\x2c\x01\x01\x05\xfe\0\0\0\0\0\0\0\0\0\0\0\0\x10\0\0\0\x07SET a b";
        assert_eq!(segment_from_bytes(Index(7), of_version_1), Ok(vec![entry]));
        assert_eq!(snapshot_from_bytes(&written[1]).as_ref(), Ok(&snapshot));
        let in_file = StoredSnapshot { meta: snapshot, body: None };
        assert_eq!(in_file.to_bytes().as_ref(), Ok(&written[1]));
        let with_body = StoredSnapshot { body: Some("state".into()), ..in_file };
        let bytes = with_body.to_bytes().unwrap();
        assert_eq!(hex(&bytes), "042b4e95e8637a7b8218012b99613fb9cef68007fb2c010903010203050afbe8030b057374617465");
        assert_eq!(StoredSnapshot::from_bytes(&bytes), Ok(with_body));
        assert!(matches!(snapshot_from_bytes(&bytes), Err(Unreadable::Newer(_))), "this is how 0.5.0 reads it");
        assert_eq!(decode_record(&written[2]), Ok(bounds));
        assert_eq!(decode_record(&written[3]), Ok(hard));
        assert_eq!(decode_record(&written[4]), Ok(owner));
    }

    #[test]
    fn corrupt_database_record_is_rejected() {
        let encoded = encode_record(&HardState { current_term: Term(3), voted_for: Some(NodeId(2)) }).unwrap();
        for at in 0..encoded.len() {
            let mut damaged = encoded.clone();
            damaged[at] ^= 1;
            assert!(decode_record::<HardState>(&damaged).is_err(), "byte {at}");
            assert!(decode_record::<HardState>(&encoded[..at]).is_err(), "cut at {at}");
        }
    }

    /// An older release must refuse a record from a newer one. It must not treat the record as
    /// corrupt and try to repair it.
    #[test]
    fn newer_record_version_is_not_reported_as_corrupt() {
        let mut encoded = encode_record(&HardState::default()).unwrap();
        encoded[0] = VERSION + 1;
        assert!(matches!(decode_record::<HardState>(&encoded), Err(Unreadable::Newer(_))));
        encoded[10] ^= 1;
        assert!(matches!(decode_record::<HardState>(&encoded), Err(Unreadable::Damaged(_))));
        let record = |kind| EntryRecord { term: 1, kind, proposed_at_us: 0, chain: 0, command: &[] };
        for (version, kind) in [(VERSION, 5), (VERSION_OF_SEGMENTS + 1, 0)] {
            let bytes = [vec![version], codec::encode(&record(kind)).unwrap()].concat();
            assert!(matches!(segment_from_bytes(Index(1), &bytes), Err(Unreadable::Newer(_))), "{version} {kind}");
        }
    }

    #[test]
    fn merging_hard_state_copies_keeps_vote_and_rejects_conflicts() {
        let hard = |term, vote: Option<u64>| HardState { current_term: Term(term), voted_for: vote.map(NodeId) };
        let merged = |fence, copy| merge_hard_states(fence, copy).map(|(merged, note)| (merged, note.is_some()));
        assert_eq!(merged(hard(3, Some(1)), hard(3, Some(1))), Ok((hard(3, Some(1)), false)));
        assert_eq!(merged(hard(3, Some(1)), hard(3, None)), Ok((hard(3, Some(1)), false)));
        assert_eq!(merged(hard(3, None), hard(3, Some(1))), Ok((hard(3, Some(1)), true)));
        assert_eq!(merged(hard(4, None), hard(3, Some(1))), Ok((hard(4, None), false)));
        assert_eq!(merged(hard(3, Some(1)), hard(4, None)), Ok((hard(4, None), true)));
        assert!(merged(hard(3, Some(1)), hard(3, Some(2))).is_err());
    }
}
