//! The interface for summarizing an engine's backup file by key prefix.

use std::fs::File;
use std::io;

use serde::Serialize;

use super::ENGINES;

/// How many bytes at the start of a file identify its format.
pub(crate) const SIGNATURE_BYTES: u64 = 32;

/// Reads an engine's backups.
#[derive(Clone, Copy, Debug)]
pub struct BackupFormat {
    /// Returns whether a file that starts with these bytes has this format.
    pub matches: fn(&[u8]) -> bool,
    /// Verifies a file, and groups its keys by the given number of path segments.
    pub inspect: fn(&File, Option<u8>) -> io::Result<BackupUsage>,
}

impl BackupFormat {
    pub(crate) fn detect(start: &[u8]) -> Option<Self> {
        ENGINES.iter().filter_map(|engine| engine.backup_format).find(|format| (format.matches)(start))
    }
}

/// What takes up the space in a backup. It holds no values.
#[derive(Clone, Debug, Serialize)]
pub struct BackupUsage {
    pub engine: &'static str,
    pub size_bytes: u64,
    /// False if the file has no checksum. A wrong checksum is an error.
    pub checksum_verified: bool,
    pub revision: u64,
    #[serde(flatten)]
    pub total: Usage,
    /// Sorted by size, the largest first.
    pub prefixes: Vec<PrefixUsage>,
}

#[derive(Clone, Debug, Serialize)]
pub struct PrefixUsage {
    /// The sanitized prefix, or `None` for the keys beyond the limit on prefixes.
    pub prefix: Option<String>,
    #[serde(flatten)]
    pub usage: Usage,
}

#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct Usage {
    /// The size of all stored revisions.
    pub bytes: u64,
    /// The size of the newest revisions of existing keys, which a compaction keeps.
    pub live_bytes: u64,
    pub keys: u64,
    /// The number of stored revisions, including deletions.
    pub revisions: u64,
}

impl Usage {
    pub(crate) fn total(prefixes: &[PrefixUsage]) -> Self {
        prefixes.iter().fold(Self::default(), |sum, PrefixUsage { usage, .. }| Self {
            bytes: sum.bytes + usage.bytes,
            live_bytes: sum.live_bytes + usage.live_bytes,
            keys: sum.keys + usage.keys,
            revisions: sum.revisions + usage.revisions,
        })
    }
}
