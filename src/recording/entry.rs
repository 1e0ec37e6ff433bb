//! A record as a block stores it: its time, the record, and its facts (`util/facts.rs`).

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{Record, TimedRecord};
use crate::model::{ClusterHistory, ClusterView, DataSample, LogEntry};
use crate::raft::NodeId;
use crate::util::facts::{Carrier, Facts, HasFacts};
use crate::util::text::{safe, sanitize_str};
use crate::util::{codec, labels};

#[derive(Serialize, Deserialize)]
pub(super) struct Entry {
    pub(super) at_ms: u64,
    pub(super) record: Record,
    /// The names of the members that a view mentions, but no longer lists.
    #[serde(skip)]
    pub(super) former_members: Vec<(NodeId, String)>,
}

impl HasFacts for Entry {
    fn carry(&mut self, carrier: &mut Carrier<'_>) {
        carrier.field(1, &mut self.former_members);
        match &mut self.record {
            Record::View(view) => carrier.within(2, [&mut **view]),
            Record::Event(event) => carrier.within(3, [&mut event.kind]),
            Record::Answer { .. } | Record::Layout(_) | Record::Sent { .. } => {}
        }
    }
}

impl Entry {
    pub(super) fn new(at_ms: u64, record: Record) -> Self {
        let former_members = if let Record::View(view) = &record { former_members(view) } else { Vec::new() };
        Self { at_ms, record, former_members }
    }

    /// Encodes the entry with its length. One that is too large gives no bytes, rather than an error
    /// that would end the console.
    pub(super) fn encode(mut self) -> Vec<u8> {
        let facts = Facts::of(&mut self);
        let Ok(bytes) = codec::encode(&(self, facts)) else { return Vec::new() };
        [&(bytes.len() as u32).to_le_bytes(), bytes.as_slice()].concat()
    }

    pub(super) fn from_stored((mut entry, facts): (Self, Facts)) -> Self {
        facts.restore(&mut entry);
        entry
    }

    /// Prepares the record for a replay, and registers the names of its members.
    pub(super) fn into_record(mut self) -> TimedRecord {
        for (id, name) in &self.former_members {
            labels::set(id.0, &sanitize_str(name));
        }
        if let Record::View(view) = &mut self.record {
            sanitize(view);
            for node in &view.nodes {
                if let Some(label) = &node.label {
                    labels::set(node.id.0, &sanitize_str(&label.name));
                }
            }
        }
        TimedRecord { at_ms: self.at_ms, record: self.record }
    }
}

/// Anyone may have written the file. These texts are shown as they are, and all others are sanitized then.
fn sanitize(view: &mut ClusterView) {
    for node in &mut view.nodes {
        LogEntry::sanitize_all(&mut node.tail);
        node.data = node.data.take().map(|data| DataSample::new(&data.pairs));
    }

    let Some(coverage) = view.coverage.as_mut().map(Arc::make_mut) else { return };
    let lists = [&mut coverage.measured, &mut coverage.not_checked, &mut coverage.avoidable, &mut coverage.notes];
    let suspicions = coverage.suspicions.iter_mut().map(|suspicion| &mut suspicion.text);
    for text in lists.into_iter().flatten().chain(suspicions) {
        *text = safe(text);
    }
}

/// Leaves in a view only the history that a replay cannot rebuild.
pub(super) fn reduce_history(view: &mut ClusterView, keeps_journals: bool) {
    let history = &view.history;
    view.history = Arc::new(ClusterHistory {
        recorded: history.for_status(),
        blind_at: history.blind_at,
        journals: if keeps_journals { Arc::clone(&history.journals) } else { Arc::default() },
        ..ClusterHistory::default()
    });
}

fn former_members(view: &ClusterView) -> Vec<(NodeId, String)> {
    let mentioned = view.nodes.iter().flat_map(|node| {
        let followers = node.followers.iter().flatten().map(|follower| follower.id);
        followers.chain(node.vitals.traffic.iter().map(|link| link.peer)).chain(node.leader).chain(node.voted_for)
    });
    mentioned
        .filter(|id| view.node(*id).is_none())
        .filter_map(|id| Some((id, labels::get(id.0)?.to_string())))
        .collect()
}
