//! Merges the nodes' journals into one bounded list of the events that preceded the session.
//!
//! Clocks differ between machines. Each journal therefore includes its machine's current time,
//! which is used to convert its timestamps to the local clock.

use std::sync::Arc;

use super::history::History;
use crate::model::milestones::JournalPart;
use crate::model::{Before, ClusterEvent, ClusterEventKind, EarlierEvent};
use crate::raft::NodeId;

/// The maximum number of journal events kept. The oldest are dropped first.
const EVENTS_MAX: usize = 2_000;

/// Identical fault events within this interval count as one fault that reached several nodes.
const DUPLICATE_WINDOW_US: u64 = 1_000_000;

impl History {
    /// Adds a node's journal, which was received at `now_unix_us`. Entries after the session's
    /// start at `began_unix_us` are skipped, because the session observed those directly.
    pub fn journal(&mut self, node: NodeId, part: JournalPart, now_unix_us: u64, began_unix_us: u64) {
        let JournalPart { now_unix_us: of_node, entries, missing } = part;
        let before = self.before();
        before.known.push(node);
        before.missing = before.missing.saturating_add(missing);
        for entry in entries {
            let unix_us = entry.unix_us.saturating_add(now_unix_us).saturating_sub(of_node);
            if unix_us < began_unix_us {
                let since_us = began_unix_us - unix_us;
                let happened = ClusterEvent { number: 0, at_us: entry.at_us, what: entry.what };
                before.events.push(EarlierEvent { since_us, unix_us, last: entry.last, happened });
            }
        }
        before.events.sort_by_key(|event| event.unix_us);
        dedup_faults(&mut before.events);
        let too_many = before.events.len().saturating_sub(EVENTS_MAX);
        before.events.drain(..too_many);
    }

    /// Records that a node keeps no journal, or runs a version without journals.
    pub fn no_journal(&mut self, node: NodeId) {
        self.before().unknown.push(node);
    }

    fn before(&mut self) -> &mut Before {
        Arc::make_mut(&mut Arc::make_mut(&mut self.past).before)
    }
}

fn dedup_faults(events: &mut Vec<EarlierEvent>) {
    let mut recent: Vec<(u64, String)> = Vec::new();
    events.retain(|event| {
        let ClusterEventKind::Faults { what: text } = &event.happened.what else { return true };
        recent.retain(|(at, _)| event.unix_us.saturating_sub(*at) < DUPLICATE_WINDOW_US);
        let is_new = !recent.iter().any(|(_, known)| known == text);
        if is_new {
            recent.push((event.unix_us, text.clone()));
        }
        is_new
    });
}
