//! Recordings: what a console saw of a cluster, kept within a bound, written to a file and read again.
//!
//! ```text
//!   views, events, answers ─► SessionRecorder ─► blocks ─► Recording ◄─► FILE.rtd
//! ```
//!
//! A recording holds what nodes reported, not what a screen showed: it is looked at in any size and theme, and programs
//! read the cluster of any moment in it (`docs/reference/formats.md`, "Recordings").
//!
//! Kept true: memory is bounded, the oldest goes first; a damaged block costs that block; no input makes reading panic.
//! Not here: the walk through a recording (`tui/replay.rs`), who records (`tui/mod.rs`).

pub mod file;
mod format1;
pub mod traces;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::model::{ClusterEvent, ClusterView, IndirectEvidence, LogEntry};
use crate::raft::NodeId;
use crate::util::text::sanitize_str;
use crate::util::{codec, units};

/// A block is closed with the first view after so many bytes, before they are packed.
const BLOCK_BYTES: usize = 256 << 10;

/// The same after so much time, in milliseconds.
const BLOCK_MS: u64 = 10_000;

/// The most that a block may become without a view.
const BLOCK_BYTES_MAX: usize = 16 << 20;

/// How much of its history a dashboard or a drill keeps.
pub const KEPT_BYTES: usize = 64 << 20;

/// The same for a dashboard that was started with `--record`.
pub const KEPT_BYTES_FOR_FILE: usize = 256 << 20;

/// Something that a console was told.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Record {
    /// The cluster as it was. Its past is in the records before it.
    View(Box<ClusterView>),
    Event(ClusterEvent),
    /// What this console's person asked for, and what it came to.
    Answer {
        /// Cluster time in microseconds.
        at_us: u64,
        /// `crash n3: n3 crashed`; clean, values masked where the session masks them.
        line: String,
        is_good: bool,
        /// False if an event or the header shows the same.
        is_milestone: bool,
    },
    /// The user changed the layout of the dashboard.
    Layout(RecordedLayout),
    /// A part of the following view that its stored form lacks. [`Block::records`] merges the two.
    Indirect(Vec<(NodeId, IndirectEvidence)>),
}

/// What the dashboard showed, so that an export can show the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordedLayout {
    pub shows_picture: bool,
    /// The picture was shown or hidden because of the terminal's size.
    pub is_automatic: bool,
    /// The focused pane, in the order of Tab.
    pub focus: usize,
    pub is_zoomed: bool,
    pub selected: NodeId,
    pub shows_all_events: bool,
}

/// A record with the real time since the recording began, in milliseconds.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Recorded {
    pub at_ms: u64,
    pub record: Record,
}

/// Records that were packed together. The last of them is a view, if there is any.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Block {
    pub first_ms: u64,
    pub last_ms: u64,
    /// Cluster time of its last view, in microseconds; 0 without one.
    pub last_us: u64,
    packed: Arc<[u8]>,
}

/// Why a block cannot be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("its content cannot be read")]
pub struct BlockError;

impl Block {
    fn pack(first_ms: u64, last_ms: u64, last_us: u64, records: &[u8]) -> Self {
        Self { first_ms, last_ms, last_us, packed: lz4_flex::compress_prepend_size(records).into() }
    }

    /// All its records.
    pub fn records(&self) -> Result<Vec<Recorded>, BlockError> {
        let mut records: Vec<Recorded> = self.decode()?;
        let mut indirect = BTreeMap::new();
        for recorded in &mut records {
            if let Record::Indirect(evidence) = &recorded.record {
                indirect = evidence.iter().copied().collect();
            }
            let Record::View(view) = &mut recorded.record else { continue };
            for node in &mut view.nodes {
                LogEntry::sanitize_all(&mut node.tail);
                if let Some((reach, evidence)) = node.reach.as_mut().zip(indirect.remove(&node.id)) {
                    reach.indirect = evidence;
                }
            }
            for (id, label) in view.nodes.iter().filter_map(|node| Some((node.id, node.label.as_ref()?))) {
                crate::util::labels::set(id.0, &sanitize_str(&label.name));
            }
        }
        records.retain(|recorded| !matches!(recorded.record, Record::Indirect(_)));
        Ok(records)
    }

    fn decode<T: DeserializeOwned>(&self) -> Result<Vec<T>, BlockError> {
        let size = self.packed.first_chunk().map_or(0, |size| u32::from_le_bytes(*size) as usize);
        if size > BLOCK_BYTES_MAX {
            return Err(BlockError);
        }
        let bytes = lz4_flex::decompress_size_prepended(&self.packed).map_err(|_| BlockError)?;
        let mut rest = bytes.as_slice();
        let mut records = Vec::new();
        while let Some((length, after)) = rest.split_first_chunk() {
            let (record, after) = after.split_at_checked(u32::from_le_bytes(*length) as usize).ok_or(BlockError)?;
            records.push(codec::decode(record).map_err(|_| BlockError)?);
            rest = after;
        }
        if rest.is_empty() { Ok(records) } else { Err(BlockError) }
    }
}

/// Keeps what a console is told, up to a bound.
#[derive(Clone, Debug)]
pub struct SessionRecorder {
    most_bytes: usize,
    is_truncated: bool,
    ends_with_view: bool,
    /// The newest view, if [`Self::record_idle`] left it out.
    skipped: Option<Recorded>,
    blocks: VecDeque<Block>,
    /// The block that is being filled: records, each behind its length.
    open: Vec<u8>,
    first_ms: u64,
    last_ms: u64,
    last_us: u64,
}

impl SessionRecorder {
    /// One that keeps about so many bytes.
    #[must_use]
    pub const fn new(most_bytes: usize) -> Self {
        Self {
            most_bytes,
            is_truncated: false,
            ends_with_view: false,
            skipped: None,
            blocks: VecDeque::new(),
            open: Vec::new(),
            first_ms: 0,
            last_ms: 0,
            last_us: 0,
        }
    }

    /// Takes a record. Times may not fall.
    pub fn record(&mut self, at_ms: u64, record: Record) {
        let now_us = if let Record::View(view) = &record { Some(view.now_us) } else { None };
        if let Some(skipped) = self.skipped.take().filter(|_| now_us.is_none()) {
            self.record(skipped.at_ms, skipped.record);
        }
        if let Record::View(view) = &record {
            let all = view.nodes.iter().map(|node| (node.id, node.indirect()));
            let evidence: Vec<_> = all.filter(|(_, evidence)| *evidence != IndirectEvidence::default()).collect();
            if !evidence.is_empty() {
                self.record(at_ms, Record::Indirect(evidence));
            }
        }
        let at_ms = at_ms.max(self.last_ms);
        // What is too long to be stored is not worth a console's end.
        let Ok(bytes) = codec::encode(&Recorded { at_ms, record }) else { return };
        if self.open.len() + bytes.len() + 4 > BLOCK_BYTES_MAX {
            self.close();
        }
        if self.open.is_empty() {
            self.first_ms = at_ms;
        }
        self.last_ms = at_ms;
        self.ends_with_view = now_us.is_some();
        self.last_us = now_us.unwrap_or(self.last_us);
        self.open.extend_from_slice(&(bytes.len() as u32).to_le_bytes());
        self.open.extend_from_slice(&bytes);
        if now_us.is_some() && (self.open.len() >= BLOCK_BYTES || at_ms >= self.first_ms + BLOCK_MS) {
            self.close();
        }
    }

    /// Takes a view that shows nothing new. It is kept only directly before or after another kind of record, so that a replay
    /// can show the cluster on both sides of an event.
    pub fn record_idle(&mut self, at_ms: u64, view: &ClusterView) {
        let record = Record::View(Box::new(view.clone()));
        if self.ends_with_view {
            self.skipped = Some(Recorded { at_ms, record });
        } else {
            self.record(at_ms, record);
        }
    }

    /// Forgets what was told after the last view of this moment, in microseconds of cluster time.
    pub fn forget_after(&mut self, now_us: u64) {
        self.skipped = None;
        self.close();
        let mut from = None;
        while let Some(block) = self.blocks.pop_back_if(|block| block.last_us > now_us) {
            from = Some(block);
        }
        let Some(block) = from else { return };
        self.last_ms = block.first_ms;
        for Recorded { at_ms, record } in block.records().unwrap_or_default() {
            match &record {
                Record::View(view) if view.now_us > now_us => return,
                Record::Event(event) if event.at_us > now_us => {}
                _ => self.record(at_ms, record),
            }
        }
    }

    fn close(&mut self) {
        if self.open.is_empty() {
            return;
        }
        self.blocks.push_back(Block::pack(self.first_ms, self.last_ms, self.last_us, &self.open));
        self.open.clear();
        let mut kept: usize = self.blocks.iter().map(|block| block.packed.len()).sum();
        while kept > self.most_bytes && self.blocks.len() > 1 {
            self.is_truncated = true;
            kept -= self.blocks.pop_front().map_or(0, |block| block.packed.len());
        }
    }

    /// A message for the user if the oldest records were dropped.
    #[must_use]
    pub fn truncation_note(&self) -> Option<String> {
        let first_ms = self.blocks.front().filter(|_| self.is_truncated)?.first_ms;
        let (limit, lost) = (units::exact_size(self.most_bytes as u64), units::seconds(first_ms * 1_000));
        Some(format!("the recording reached its limit of {limit}, so its first {lost} are missing"))
    }

    /// All that is kept now.
    #[must_use]
    pub fn recording(&self) -> Recording {
        let open = (!self.open.is_empty()).then(|| Block::pack(self.first_ms, self.last_ms, self.last_us, &self.open));
        Recording { blocks: self.blocks.iter().cloned().chain(open).collect() }
    }
}

/// What was recorded, the oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Recording {
    pub blocks: Vec<Block>,
}

impl Recording {
    /// Its first and its last moment, in milliseconds.
    #[must_use]
    pub fn span_ms(&self) -> (u64, u64) {
        (self.blocks.first().map_or(0, |block| block.first_ms), self.blocks.last().map_or(0, |block| block.last_ms))
    }
}
