//! Tests the memory use of decoding. The test runs in a child process, because peak memory is
//! measured per process.

use bytes::Bytes;
use raft_tui::raft::{Entry, Envelope, SnapshotMeta};
use raft_tui::util::codec::{LIMIT_BYTES, decode};

use crate::support::own_process::in_own_process;

/// Returns the peak virtual memory size of this process, in KiB.
fn peak_kib() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").expect("/proc should be readable");
    let line =
        status.lines().find_map(|line| line.strip_prefix("VmPeak:")).expect("/proc should report the memory size");
    line.split_whitespace().next().expect("the text should not be empty").parse().expect("the number should parse")
}

/// If the decoder trusted length prefixes, one message could exhaust a node's memory.
#[test]
fn oversized_length_prefix_is_rejected_before_allocation() {
    in_own_process(decode_oversized_lengths);
}

fn decode_oversized_lengths() {
    let before = peak_kib();
    for size in [81, 1 << 16, LIMIT_BYTES - 100, LIMIT_BYTES, LIMIT_BYTES + 1, 1 << 40, u64::MAX / 2, u64::MAX] {
        // Encode a 64-bit length that exceeds the remaining input, at several offsets in the
        // message.
        for offset in [0, 1, 7, 13, 20, 30] {
            let mut bytes = vec![1; offset];
            bytes.push(253);
            bytes.extend_from_slice(&size.to_le_bytes());
            bytes.extend_from_slice(&[0; 80]);
            assert!(offset > 0 || decode::<Vec<Entry>>(&bytes).is_err(), "{size}");
            assert!(offset > 0 || decode::<Bytes>(&bytes).is_err(), "{size}");
            assert!(offset > 0 || decode::<String>(&bytes).is_err(), "{size}");
            assert!(offset > 0 || decode::<Vec<Vec<u8>>>(&bytes).is_err(), "{size}");
            let _ = decode::<Envelope>(&bytes);
            let _ = decode::<Vec<Envelope>>(&bytes);
            let _ = decode::<SnapshotMeta>(&bytes);
        }
    }
    let grown = peak_kib() - before;
    assert!(grown < 8 << 10, "{grown} KiB for a few bytes");
}
