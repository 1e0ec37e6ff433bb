//! Records a session's views, events and operation results in compressed blocks.
//!
//! A recording holds node reports, not screen contents, so it can be replayed at any size and in
//! any theme (`docs/reference/formats.md`, "Recordings").
//!
//! Memory use is bounded by dropping the oldest blocks. Corruption loses only the affected blocks,
//! and no input causes a panic.

mod compression;
pub(crate) mod directory;
mod earlier;
mod entry;
pub mod file;
pub(crate) mod growing;
#[cfg(test)]
mod tests;
pub mod traces;

use std::collections::VecDeque;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use self::entry::Entry;
use self::file::{BlockData, FORMAT};
use crate::model::{ClusterEvent, ClusterEventKind, ClusterView};
use crate::raft::{EventKind, NodeId};
use crate::util::time::{ClusterDuration, ClusterTime};
use crate::util::{codec, units};

/// Once a block reaches this uncompressed size, it ends with the next recorded view.
const BLOCK_BYTES: usize = 256 << 10;

/// Once a block spans this much time, it ends with the next recorded view.
const BLOCK_MS: u64 = 10_000;

/// The maximum uncompressed size of a block.
const BLOCK_BYTES_MAX: usize = 16 << 20;

/// How long after an event all views are kept, because the nodes' reports lag behind it.
const SETTLE_MS: u64 = 300;

/// The default size limit of the recording that a dashboard or a drill keeps.
pub const DEFAULT_LIMIT_BYTES: usize = 64 << 20;

/// The size limit of the recording for a dashboard started with `--record`.
pub const FILE_LIMIT_BYTES: usize = 256 << 20;

/// One item in a recording.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Record {
    /// A snapshot of the cluster. Its history is rebuilt from the preceding records.
    View(Box<ClusterView>),
    Event(ClusterEvent),
    /// An operation that the user requested, with its result.
    Answer {
        at: ClusterTime,
        /// The operation as a sanitized command line. Values are masked if the session masks them.
        command: String,
        /// The sanitized result, such as `n3 crashed`, or `None` if it is masked.
        result: Option<String>,
        is_ok: bool,
        /// Whether the result is news to the user. It is false if an event or the dashboard header
        /// already shows the result.
        is_milestone: bool,
    },
    /// The user changed the layout of the dashboard.
    Layout(RecordedLayout),
    /// The user sent an operation, whose `Answer` may follow those of later operations.
    Sent {
        /// The operation as a sanitized command line.
        line: String,
    },
}

impl Record {
    /// Whether this is one of the events that every write causes.
    fn is_routine(&self) -> bool {
        let Self::Event(event) = self else { return false };
        match &event.kind {
            ClusterEventKind::Node { event, .. } => matches!(event.kind, EventKind::Committed { .. }),
            kind => matches!(kind, ClusterEventKind::Applied { .. }),
        }
    }
}

/// The dashboard's layout, recorded so that an export can reproduce it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordedLayout {
    pub shows_diagram: bool,
    /// Whether the diagram was shown or hidden automatically because of the terminal's size.
    pub is_automatic: bool,
    /// The index of the focused pane in tab order.
    pub focus: usize,
    pub is_zoomed: bool,
    pub selected: NodeId,
    pub shows_all_events: bool,
}

/// A record with the real time since the recording began, in milliseconds.
#[derive(Clone, Debug, PartialEq)]
pub struct TimedRecord {
    pub at_ms: u64,
    pub record: Record,
}

/// A compressed sequence of records, which normally ends with a view.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Block {
    pub first_ms: u64,
    pub last_ms: u64,
    /// The cluster time of the latest view, or zero if there is none.
    pub last_at: ClusterTime,
    format: u16,
    compressed: BlockData,
}

/// The error for a block that cannot be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("its content cannot be read")]
pub struct BlockError;

impl Block {
    fn compress(first_ms: u64, last_ms: u64, last_at: ClusterTime, records: &[u8]) -> Self {
        Self { first_ms, last_ms, last_at, format: FORMAT, compressed: compression::compress(records).into() }
    }

    /// Decompresses and decodes the block's records.
    pub fn records(&self) -> Result<Vec<TimedRecord>, BlockError> {
        Ok(self.entries()?.into_iter().map(Entry::into_record).collect())
    }

    fn entries(&self) -> Result<Vec<Entry>, BlockError> {
        if self.format != FORMAT {
            return earlier::entries(self);
        }
        Ok(self.decode()?.into_iter().map(Entry::from_stored).collect())
    }

    /// Returns the block in the current format. It is empty if the block cannot be decoded.
    fn converted(&self) -> Self {
        let mut records = Vec::new();
        for entry in self.entries().unwrap_or_default() {
            records.extend(entry.encode());
        }
        Self::compress(self.first_ms, self.last_ms, self.last_at, &records)
    }

    fn decode<T: DeserializeOwned>(&self) -> Result<Vec<T>, BlockError> {
        let records = compression::decompress(&self.compressed.bytes()).ok_or(BlockError)?;
        records.iter().map(|record| codec::decode(record).map_err(|_| BlockError)).collect()
    }
}

/// Collects records in memory, up to a size limit.
#[derive(Clone, Debug)]
pub struct SessionRecorder {
    max_bytes: usize,
    is_truncated: bool,
    ends_with_view: bool,
    /// The newest view, if it was not recorded.
    skipped: Option<TimedRecord>,
    /// Whether the newest view was one of a cluster under steady load.
    is_steady: bool,
    /// The time until which no view of a cluster under steady load is skipped.
    settled_ms: u64,
    /// The number of nodes whose journals were in the last view that has any.
    recorded_journals: usize,
    blocks: VecDeque<Block>,
    /// The uncompressed current block, as length-prefixed records.
    open: Vec<u8>,
    first_ms: u64,
    last_ms: u64,
    last_at: ClusterTime,
}

impl SessionRecorder {
    /// Creates a recorder that keeps about `max_bytes` of compressed data.
    #[must_use]
    pub const fn new(max_bytes: usize) -> Self {
        Self {
            max_bytes,
            is_truncated: false,
            ends_with_view: false,
            skipped: None,
            is_steady: false,
            settled_ms: 0,
            recorded_journals: 0,
            blocks: VecDeque::new(),
            open: Vec::new(),
            first_ms: 0,
            last_ms: 0,
            last_at: ClusterTime::ZERO,
        }
    }

    /// Appends a record. Timestamps must not decrease.
    pub fn record(&mut self, at_ms: u64, record: Record) {
        if matches!(record, Record::View(_)) {
            self.skipped = None;
        } else {
            let is_routine = record.is_routine();
            if !is_routine {
                self.settled_ms = at_ms.saturating_add(SETTLE_MS);
            }
            if let Some(skipped) = self.skipped.take_if(|_| !(is_routine && self.is_steady)) {
                self.record(skipped.at_ms, skipped.record);
            }
        }
        self.append(at_ms, record);
    }

    fn append(&mut self, at_ms: u64, mut record: Record) {
        let mut now = None;
        if let Record::View(view) = &mut record {
            now = Some(view.now);

            // The journals are large, and change only when those of another node are added.
            let journals = view.history.journals.known.len() + view.history.journals.unknown.len();
            entry::reduce_history(view, journals > self.recorded_journals);
            self.recorded_journals = self.recorded_journals.max(journals);
        }

        let at_ms = at_ms.max(self.last_ms);
        let bytes = Entry::new(at_ms, record).encode();
        if self.open.len() + bytes.len() > BLOCK_BYTES_MAX {
            self.close();
        }
        if self.open.is_empty() {
            self.first_ms = at_ms;
        }
        self.last_ms = at_ms;
        self.ends_with_view = now.is_some();
        self.last_at = now.unwrap_or(self.last_at);
        self.open.extend_from_slice(&bytes);
        if now.is_some() && (self.open.len() >= BLOCK_BYTES || at_ms >= self.first_ms + BLOCK_MS) {
            self.close();
        }
    }

    /// Records a view in which nothing has changed. Such a view is kept only if it directly
    /// precedes or follows another kind of record. A replay can then show the cluster before and
    /// after each event.
    pub(crate) fn record_idle(&mut self, at_ms: u64, view: &ClusterView) {
        let record = Record::View(Box::new(view.clone()));
        self.is_steady = false;
        if self.ends_with_view {
            self.skipped = Some(TimedRecord { at_ms, record });
        } else {
            self.record(at_ms, record);
        }
    }

    /// Records a view in which only writes have progressed. Such a view is kept if it is the first
    /// in `interval` of cluster time, or close to a record other than a commit or an apply.
    pub(crate) fn record_steady(&mut self, at_ms: u64, view: &ClusterView, interval: ClusterDuration) {
        let record = Record::View(Box::new(view.clone()));
        self.is_steady = true;
        if at_ms >= self.settled_ms && view.now.periods(interval) == self.last_at.periods(interval) {
            self.skipped = Some(TimedRecord { at_ms, record });
        } else {
            self.record(at_ms, record);
        }
    }

    /// Discards the records after the cluster time `now`.
    pub(crate) fn truncate_after(&mut self, now: ClusterTime) {
        self.skipped = None;
        self.recorded_journals = 0;
        self.close();
        let mut from = None;
        while let Some(block) = self.blocks.pop_back_if(|block| block.last_at > now) {
            from = Some(block);
        }
        let Some(block) = from else { return };
        self.last_ms = block.first_ms;
        for TimedRecord { at_ms, record } in block.records().unwrap_or_default() {
            match &record {
                Record::View(view) if view.now > now => return,
                Record::Event(event) if event.at > now => {}
                _ => self.record(at_ms, record),
            }
        }
    }

    fn close(&mut self) {
        if self.open.is_empty() {
            return;
        }
        self.blocks.push_back(Block::compress(self.first_ms, self.last_ms, self.last_at, &self.open));
        self.open.clear();
        let mut kept: usize = self.blocks.iter().map(|block| block.compressed.bytes().len()).sum();
        while kept > self.max_bytes && self.blocks.len() > 1 {
            self.is_truncated = true;
            kept -= self.blocks.pop_front().map_or(0, |block| block.compressed.bytes().len());
        }
    }

    /// Removes and returns everything recorded so far.
    pub(crate) fn take_blocks(&mut self) -> Vec<Block> {
        self.close();
        std::mem::take(&mut self.blocks).into()
    }

    /// A message for the user if the oldest records were dropped.
    pub(crate) fn truncation_note(&self) -> Option<String> {
        let first_ms = self.blocks.front().filter(|_| self.is_truncated)?.first_ms;
        let limit = units::exact_size(self.max_bytes as u64);
        let lost = units::seconds(first_ms * 1_000);
        Some(format!("the recording reached its limit of {limit}, so its first {lost} are missing"))
    }

    /// Returns a snapshot of the recording so far.
    #[must_use]
    pub fn recording(&self) -> Recording {
        let open =
            (!self.open.is_empty()).then(|| Block::compress(self.first_ms, self.last_ms, self.last_at, &self.open));
        Recording { blocks: self.blocks.iter().cloned().chain(open).collect() }
    }
}

/// The blocks of a recording, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Recording {
    pub blocks: Vec<Block>,
}

impl Recording {
    /// Returns the timestamps of the first and the last record.
    #[must_use]
    pub fn span_ms(&self) -> (u64, u64) {
        (self.blocks.first().map_or(0, |block| block.first_ms), self.blocks.last().map_or(0, |block| block.last_ms))
    }
}
