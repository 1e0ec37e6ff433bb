//! The log in segments: entries that are written together share one key of the database, the index of the first.
//!
//! A key costs fjall more than the bytes of a small entry: in its journal, its memtable and again in its tables. A segment is
//! never changed. Where the log is cut inside one, the next segment and the bounds of the log say where it ends.
//!
//! Kept true: an entry is in the segment with the highest key at or below its index, and that key is not below [`lowest_key`].
//! Not here: the bytes of a segment (`records.rs`), batches (`database.rs`).

use std::ops::RangeInclusive;

use crate::raft::{Entry, Index};

/// A segment begins at each multiple of this index. Part of the format on disk.
const ALIGNED_TO: u64 = 256;
/// A segment ends with the entry that makes it this large.
const SEGMENT_BYTES: u64 = 64 << 10;

/// The lowest key that the segment with this entry can have. It is never 0: no entry has that index, and databases of the first
/// format keep an empty placeholder there.
pub(super) fn lowest_key(index: Index) -> Index {
    Index((index.0 / ALIGNED_TO * ALIGNED_TO).max(1))
}

/// Splits consecutive entries into segments. None is empty.
pub(super) fn split<'a>(entries: &'a [&'a Entry]) -> impl Iterator<Item = &'a [&'a Entry]> {
    let mut bytes = 0;
    entries.chunk_by(move |entry, next| {
        bytes += entry.cost_bytes();
        let goes_on = bytes < SEGMENT_BYTES && lowest_key(next.index) != next.index;
        if !goes_on {
            bytes = 0;
        }
        goes_on
    })
}

/// Adds the segment with the next higher key to a log whose entries are within `bounds`.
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
    fn a_segment_ends_at_a_round_index_or_when_it_is_large() {
        let keys = |entries: Vec<Entry>| -> Vec<_> {
            split(&entries.iter().collect::<Vec<_>>()).map(|segment| segment[0].index.0).collect()
        };
        assert_eq!(keys(entries(250..=600, 1, 10)), [250, 256, 512]);
        assert_eq!(keys(entries(253..=260, 1, 32 << 10)), [253, 255, 256, 258, 260]);
    }

    #[test]
    fn later_segments_and_the_bounds_cut_a_segment() {
        let mut log = Vec::new();
        for (key, last, term) in [(1, 9, 1), (5, 8, 2)] {
            join(&mut log, Index(key), entries(key..=last, term, 0), Index(4)..=Index(6));
        }
        let positions: Vec<_> = log.iter().map(|entry| (entry.index.0, entry.term.0)).collect();
        assert_eq!(positions, [(4, 1), (5, 2), (6, 2)]);
    }
}
