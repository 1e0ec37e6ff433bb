//! Groups log entries into segments, each stored under the index of its first entry.
//!
//! For small entries, a key costs fjall more than the entry itself, in the journal, memtable and
//! tables. Entries that are written together therefore share a key. Segments are immutable: if the
//! log is truncated within one, the next segment and the log's bounds determine where it ends.
//!
//! An entry is in the segment with the highest key at or below its index, and that key is never
//! below [`lowest_key`].

use std::ops::RangeInclusive;

use crate::raft::{Entry, Index};

/// A new segment starts at every log index that is a multiple of this. The value is part of the
/// on-disk format.
const ALIGNED_TO: u64 = 256;
/// A segment ends as soon as it reaches this size.
const SEGMENT_BYTES: u64 = 64 << 10;

/// Returns the lowest possible key of the segment that contains `index`. The result is never 0,
/// because the first on-disk format keeps an empty placeholder at that key and no entry has index
/// 0.
pub(super) fn lowest_key(index: Index) -> Index {
    Index((index.0 / ALIGNED_TO * ALIGNED_TO).max(1))
}

/// Splits consecutive entries into non-empty segments.
pub(super) fn split<'a>(entries: &'a [&'a Entry]) -> impl Iterator<Item = &'a [&'a Entry]> {
    let mut bytes = 0;
    entries.chunk_by(move |entry, next| {
        bytes += entry.cost_bytes();
        let continues = bytes < SEGMENT_BYTES && lowest_key(next.index) != next.index;
        if !continues {
            bytes = 0;
        }
        continues
    })
}

/// Appends a segment to `log`, replacing any entries at or after `key` and skipping those outside
/// `bounds`. Segments must be passed in key order.
pub(super) fn join(log: &mut Vec<Entry>, key: Index, segment: Vec<Entry>, bounds: RangeInclusive<Index>) {
    while log.pop_if(|replaced| replaced.index >= key).is_some() {}
    log.extend(segment.into_iter().filter(|entry| bounds.contains(&entry.index)));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::{Digest, EntryKind, LogPosition};

    fn entries(indexes: RangeInclusive<u64>, term: u64, bytes: usize) -> Vec<Entry> {
        let entry = |index| {
            let position = LogPosition::new(index, term);
            Entry::chained(Digest::default(), position, EntryKind::Command, 0, vec![0; bytes].into())
        };
        indexes.map(entry).collect()
    }

    #[test]
    fn log_segment_ends_at_aligned_index_or_size_limit() {
        let keys = |entries: Vec<Entry>| -> Vec<_> {
            split(&entries.iter().collect::<Vec<_>>()).map(|segment| segment[0].index.0).collect()
        };
        assert_eq!(keys(entries(250..=600, 1, 10)), [250, 256, 512]);
        assert_eq!(keys(entries(253..=260, 1, 32 << 10)), [253, 255, 256, 258, 260]);
    }

    #[test]
    fn reading_segments_drops_overwritten_and_out_of_bounds_entries() {
        let mut log = Vec::new();
        for (key, last, term) in [(1, 9, 1), (5, 8, 2)] {
            join(&mut log, Index(key), entries(key..=last, term, 0), Index(4)..=Index(6));
        }
        let positions: Vec<_> = log.iter().map(|entry| (entry.index.0, entry.term.0)).collect();
        assert_eq!(positions, [(4, 1), (5, 2), (6, 2)]);
    }
}
