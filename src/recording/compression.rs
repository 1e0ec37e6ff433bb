//! Compresses the records of a block.
//!
//! The data starts with its uncompressed size. Formats 1 and 2 continue with length-prefixed records
//! in LZ4. Format 3 can set [`COLUMNS`] in the size, and then continues with a zlib stream of:
//!
//! 1. the number of records, and the length of each;
//! 2. for each length of short records, the first byte of all of them, then the second, and so on,
//!    each as the difference from the byte before it;
//! 3. the long records.
//!
//! Short records of one length are mostly events of one kind, which differ only in counters and
//! times. In columns they take a third of the space.

use std::io::{Read as _, Write as _};

use flate2::Compression;
use flate2::bufread::ZlibDecoder;
use flate2::write::ZlibEncoder;

use super::BLOCK_BYTES_MAX;

const COLUMNS: u32 = 1 << 31;

/// Every dashboard compresses its history as it runs, so the level is below the default.
const LEVEL: Compression = Compression::new(3);

/// The length up to which records are stored in columns.
const SHORT_BYTES: usize = 128;

/// Orders the records as they are stored.
fn storage_order(record: &[u8]) -> usize {
    record.len().min(SHORT_BYTES + 1)
}

/// Splits length-prefixed records.
fn split(mut bytes: &[u8]) -> Option<Vec<&[u8]>> {
    let mut records = Vec::new();
    while let Some((length, rest)) = bytes.split_first_chunk() {
        let (record, rest) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)?;
        records.push(record);
        bytes = rest;
    }
    bytes.is_empty().then_some(records)
}

/// Compresses length-prefixed records.
pub(super) fn compress(bytes: &[u8]) -> Vec<u8> {
    let mut records = split(bytes).expect("the recorder writes whole records");
    let mut stored = Vec::with_capacity(bytes.len() + 4);
    stored.extend((records.len() as u32).to_le_bytes());
    stored.extend(records.iter().flat_map(|record| (record.len() as u32).to_le_bytes()));
    records.sort_by_key(|record| storage_order(record));
    let (short, long) = records.split_at(records.partition_point(|record| record.len() <= SHORT_BYTES));
    let mut previous = 0;
    for group in short.chunk_by(|one, other| one.len() == other.len()) {
        for column in 0..group[0].len() {
            for record in group {
                stored.push(record[column].wrapping_sub(previous));
                previous = record[column];
            }
        }
    }
    for record in long {
        stored.extend_from_slice(record);
    }
    let mut encoder = ZlibEncoder::new((bytes.len() as u32 | COLUMNS).to_le_bytes().to_vec(), LEVEL);
    encoder.write_all(&stored).and_then(|()| encoder.finish()).expect("writing to memory cannot fail")
}

/// Returns the encoded records, or `None` if the data is invalid.
pub(super) fn decompress(compressed: &[u8]) -> Option<Vec<Vec<u8>>> {
    let (header, data) = compressed.split_first_chunk()?;
    let header = u32::from_le_bytes(*header);
    let size = (header & !COLUMNS) as usize;
    if size > BLOCK_BYTES_MAX {
        return None;
    }
    if header & COLUMNS == 0 {
        return Some(split(&lz4_flex::block::decompress(data, size).ok()?)?.into_iter().map(<[u8]>::to_vec).collect());
    }
    let mut stored = vec![0; size + 4];
    ZlibDecoder::new(data).read_exact(&mut stored).ok()?;
    from_columns(&stored)
}

fn from_columns(stored: &[u8]) -> Option<Vec<Vec<u8>>> {
    let (count, rest) = stored.split_first_chunk()?;
    let (lengths, rest) = rest.split_at_checked((u32::from_le_bytes(*count) as usize).checked_mul(4)?)?;
    let lengths = lengths.as_chunks().0.iter().map(|length| u32::from_le_bytes(*length) as usize);
    if lengths.clone().try_fold(0, usize::checked_add)? != rest.len() {
        return None;
    }
    let mut records: Vec<_> = lengths.map(|length| vec![0; length]).collect();
    let mut sorted: Vec<_> = records.iter_mut().map(Vec::as_mut_slice).collect();
    sorted.sort_by_key(|record| storage_order(record));
    let long = sorted.split_off(sorted.partition_point(|record| record.len() <= SHORT_BYTES));
    let mut differences = rest.iter();
    let mut previous = 0_u8;
    for group in sorted.chunk_by_mut(|one, other| one.len() == other.len()) {
        for column in 0..group[0].len() {
            for record in &mut *group {
                previous = previous.wrapping_add(*differences.next()?);
                record[column] = previous;
            }
        }
    }
    let mut rest = differences.as_slice();
    for record in long {
        rest.read_exact(record).ok()?;
    }
    Some(records)
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn records_round_trip(records in vec(prop_oneof![vec(any::<u8>(), 0..4), vec(any::<u8>(), 127..132)], 0..20)) {
            let prefixed = |record: &Vec<u8>| [&(record.len() as u32).to_le_bytes(), record.as_slice()].concat();
            let compressed = compress(&records.iter().flat_map(prefixed).collect::<Vec<_>>());
            prop_assert_eq!(decompress(&compressed), Some(records));
        }
    }

    #[test]
    fn wrong_counts_and_lengths_are_rejected() {
        for words in [[u32::MAX, 4, 0], [1, u32::MAX, 0], [1, 3, 0], [1, 5, 0], [3, 0, 0]] {
            assert_eq!(from_columns(words.map(u32::to_le_bytes).as_flattened()), None, "{words:?}");
        }
    }
}
