//! Verifies that a log read from disk contains every acknowledged entry (paper Figure 2: persistent
//! state). No I/O.
//!
//! Three sources are compared:
//!
//! - The log's start and end positions, which are written with every batch.
//! - The hash chain in the entries.
//! - The last acknowledged position, which the `mark` file keeps outside the database.
//!
//! If they disagree, the log is quarantined and only its longest valid prefix is used. An entry
//! that fails verification is never used.

use super::log_shape::LogShape;
use crate::raft::{Base, Digest, Entry, LogPosition, SnapshotMeta};
use crate::util::mutants::mutant;

/// An unverified log, as read from disk.
#[derive(Debug)]
pub(super) struct StoredLog {
    /// The position and hash of the entry that precedes the log's first entry.
    pub(super) base: Base,
    /// The position of the last entry, according to the stored record of where the log starts and
    /// ends.
    pub(super) last: LogPosition,
    /// The hash of the log up to `last`, as it was stored alongside `last`.
    pub(super) chain: Digest,
    /// The entries, up to the first that could not be read.
    pub(super) entries: Vec<Entry>,
    /// The reason why reading stopped early, if it did.
    pub(super) unreadable: Option<String>,
    /// The latest snapshot, whose body has already been verified.
    pub(super) snapshot: Option<SnapshotMeta>,
    /// The last acknowledged position and its hash, or `None` if the `mark` file is unreadable.
    pub(super) acknowledged: Option<(LogPosition, Digest)>,
}

/// The part of a stored log that passed verification.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct VerifiedLog {
    pub(super) shape: LogShape,
    pub(super) entries: Vec<Entry>,
    pub(super) snapshot: Option<SnapshotMeta>,
    /// The reason why acknowledged entries may be missing, or `None` if the log is complete.
    pub(super) quarantine: Option<String>,
}

pub(super) fn verify_log(stored: StoredLog) -> VerifiedLog {
    let mut shape = LogShape::new(stored.base);
    let mut entries = Vec::with_capacity(stored.entries.len());
    let mut problems = Vec::new();
    for entry in stored.entries {
        if let Err(reason) = shape.push(&entry) {
            problems.push(reason);
            break;
        }
        entries.push(entry);
    }
    if problems.is_empty() {
        problems.extend(stored.unreadable);
    }
    if problems.is_empty() && (shape.last(), shape.chain()) != (stored.last, stored.chain) {
        problems.push(format!("the log ends at {}, its bounds say {}", shape.last(), stored.last));
    }
    match stored.acknowledged {
        None => problems.push("the mark is unreadable, so it is unknown how far the log was promised".to_owned()),
        Some((mark, _)) if mutant!("ignore_mark", mark.index > shape.last().index, false) => {
            problems.push(format!("the log ends at {}, it was promised up to {mark}", shape.last()));
        }
        Some((mark, chain)) => {
            // Skip the comparison if the last acknowledged entry was compacted, since its hash is
            // gone. In that case the log is known to extend past the entry.
            if shape.at(mark.index).is_some_and(|actual| actual != (mark, chain)) {
                problems.push(format!("the log differs from what was promised at {mark}"));
            }
        }
    }
    if let Some(snapshot) = &stored.snapshot {
        let base = Base { position: snapshot.last, chain: snapshot.chain };
        let actual = shape.at(snapshot.last.index);
        if actual.is_some_and(|actual| actual != (snapshot.last, snapshot.chain)) {
            problems.push(format!("the log differs from the snapshot at {}", snapshot.last));
        }
        if actual != Some((snapshot.last, snapshot.chain)) {
            // Discard the log if it contradicts the snapshot, or if there is a gap between the two.
            if shape.base().position.index > snapshot.last.index {
                problems.push(format!(
                    "entries between snapshot {} and {}, where the log starts, are missing",
                    snapshot.last,
                    shape.first()
                ));
            }
            shape = LogShape::new(base);
            entries.clear();
        }
    } else if shape.base().position != LogPosition::ZERO {
        problems.push(format!("the log starts at {} and there is no snapshot before it", shape.first()));
        shape = LogShape::default();
        entries.clear();
    }
    let quarantine = (!problems.is_empty()).then(|| problems.join("; "));
    VerifiedLog { shape, entries, snapshot: stored.snapshot, quarantine }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::raft::{Configuration, EntryKind};

    fn log(count: u64) -> Vec<Entry> {
        let mut chain = Digest::default();
        let entry = |index| {
            let position = LogPosition::new(index, 1);
            let entry = Entry::chained(chain, position, EntryKind::Command, index, Bytes::from(vec![index as u8]));
            chain = entry.chain;
            entry
        };
        (1..=count).map(entry).collect()
    }

    fn stored(entries: &[Entry], last: &Entry, mark: u64) -> StoredLog {
        StoredLog {
            base: Base::default(),
            last: last.position(),
            chain: last.chain,
            entries: entries.to_vec(),
            unreadable: None,
            snapshot: None,
            acknowledged: Some((LogPosition::new(mark, 1), entries[mark as usize - 1].chain)),
        }
    }

    fn snapshot(at: &Entry) -> SnapshotMeta {
        SnapshotMeta {
            last: at.position(),
            chain: at.chain,
            configuration: Configuration::first(1),
            proposed_at_us: 0,
            digest: Digest::default(),
            size_bytes: 0,
            checksum: Digest::default(),
        }
    }

    #[test]
    fn verifying_intact_log_keeps_all_entries_and_reports_no_data_loss() {
        let log = log(9);
        let verified = verify_log(stored(&log, &log[8], 9));
        assert_eq!((verified.quarantine, verified.entries), (None, log.clone()));
        assert_eq!(
            verify_log(stored(&log, &log[8], 4)).quarantine,
            None,
            "a mark behind the log is usual after a power cut"
        );
    }

    #[test]
    fn log_ending_before_its_recorded_last_index_is_reported_as_data_loss() {
        let log = log(9);
        let verified = verify_log(stored(&log[..6], &log[8], 4));
        assert_eq!(verified.quarantine.as_deref(), Some("the log ends at 6@1, its bounds say 9@1"));
        assert_eq!(verified.entries, log[..6]);
    }

    #[test]
    fn hash_mismatch_at_last_acknowledged_entry_is_reported_as_data_loss() {
        let log = log(9);
        let mut other = stored(&log, &log[8], 5);
        other.acknowledged = Some((LogPosition::new(5, 1), Digest(5)));
        assert_eq!(verify_log(other).quarantine.as_deref(), Some("the log differs from what was promised at 5@1"));
    }

    #[test]
    fn log_with_gap_is_truncated_at_the_gap_and_reported_as_data_loss() {
        let mut holed = log(9);
        let last = holed[8].clone();
        let full = holed.clone();
        holed.remove(3);
        let verified =
            verify_log(StoredLog { acknowledged: Some((last.position(), last.chain)), ..stored(&holed, &last, 1) });
        assert_eq!(verified.entries, full[..3]);
        assert!(verified.quarantine.is_some_and(|reason| reason.contains("entry 5@1 does not follow 3@1")));
    }

    #[test]
    fn log_ending_before_snapshot_is_discarded() {
        let log = log(9);
        let mut cut = stored(&log[..6], &log[8], 4);
        cut.snapshot = Some(snapshot(&log[7]));
        let verified = verify_log(cut);
        assert!(verified.quarantine.is_some());
        assert_eq!((verified.entries, verified.shape.last()), (Vec::new(), log[7].position()));
        assert!(verified.snapshot.is_some());
    }

    #[test]
    fn log_with_gap_after_snapshot_is_discarded() {
        let log = log(9);
        let mut late = stored(&log, &log[8], 9);
        late.base = Base { position: log[4].position(), chain: log[4].chain };
        late.entries.drain(..5);
        let kept = verify_log(StoredLog { snapshot: Some(snapshot(&log[4])), ..clone(&late) });
        assert_eq!((kept.quarantine, kept.entries.len()), (None, 4));
        let gap = verify_log(StoredLog { snapshot: Some(snapshot(&log[2])), ..clone(&late) });
        assert!(gap.quarantine.is_some_and(|reason| reason.contains("are missing")));
        assert_eq!((gap.entries, gap.shape.last()), (Vec::new(), log[2].position()));
        let bare = verify_log(late);
        assert!(bare.quarantine.is_some_and(|reason| reason.contains("there is no snapshot before it")));
        assert_eq!(bare.shape, LogShape::default());
    }

    fn clone(stored: &StoredLog) -> StoredLog {
        StoredLog {
            base: stored.base,
            last: stored.last,
            chain: stored.chain,
            entries: stored.entries.clone(),
            unreadable: stored.unreadable.clone(),
            snapshot: stored.snapshot.clone(),
            acknowledged: stored.acknowledged,
        }
    }
}
