//! Log Matching: logs that have an entry with the same index and term are identical up to it (paper
//! §5.3, Figure 3).
//!
//! This module records every entry that any node ever writes. An entry's hash chain covers all
//! earlier entries, so one comparison per new entry is enough.

use super::cluster_model::{ClusterModel, KnownEntry};
use super::{CheckResult, Property, broken};
use crate::machine::sessions::SessionRequest;
use crate::raft::{Entry, EntryKind, LogPosition, NodeId, TICK_US};

/// The maximum speed of a simulated clock, as a multiple of virtual time.
const CLOCK_SPEED_MAX: u64 = 2;

/// Checks and records `entries`, which a node is writing after the entry at `before`.
pub(super) fn check(cluster: &mut ClusterModel, id: NodeId, mut before: LogPosition, entries: &[Entry]) -> CheckResult {
    for entry in entries {
        let previous = cluster.known(before.index, before.term);
        let (before_us, stamped_us, bytes_to) =
            previous.map_or((0, 0, 0), |known| (known.proposed_at_us, known.stamped_us, known.bytes_to));
        // The first command of a term follows the leader's no-op entry.
        let is_first = previous.is_some_and(|known| known.term != entry.term || known.is_before_commands);
        let now_us = cluster.now_us;
        before = entry.position();
        let slot = entry.index.0 as usize;
        if cluster.entries.len() <= slot {
            cluster.entries.resize_with(slot + 1, Vec::new);
        }
        let at_index = &mut cluster.entries[slot];
        match at_index.iter().find(|known| known.term == entry.term) {
            Some(known) if known.chain == entry.chain => {}
            Some(known) => {
                let existing = known.chain;
                return broken(Property::LogMatching, || {
                    format!(
                        "{id} writes {} with chain {}, but the entry exists with chain {existing}",
                        entry.position(),
                        entry.chain
                    )
                });
            }
            None => {
                let proposed_at_us = entry.proposed_at_us;
                let passed_us = is_first.then(|| now_us - stamped_us).filter(|_| before_us > 0 && now_us > 0);
                check_time(id, entry, before_us, passed_us)?;
                cluster.configurations.record(entry);
                at_index.push(KnownEntry {
                    term: entry.term,
                    chain: entry.chain,
                    proposed_at_us,
                    stamped_us: if proposed_at_us == before_us { stamped_us } else { now_us },
                    bytes_to: bytes_to + entry.cost_bytes(),
                    is_before_commands: (is_first || entry.index.0 == 1) && !entry.kind.is_from_client(),
                    command: (entry.kind == EntryKind::Command).then(|| entry.command.clone()),
                    session: (entry.kind == EntryKind::Session)
                        .then(|| SessionRequest::decode(&entry.command))
                        .flatten(),
                    is_repeated: false,
                });
            }
        }
    }
    Ok(())
}

/// Checks that timestamps never decrease along the log. Also checks that a leader change advances
/// them by at most the elapsed time, `passed_us`, since a larger jump would expire sessions early.
fn check_time(id: NodeId, entry: &Entry, before_us: u64, passed_us: Option<u64>) -> CheckResult {
    let latest_us = passed_us.map_or(u64::MAX, |passed_us| before_us + CLOCK_SPEED_MAX * passed_us + TICK_US);
    if (before_us..=latest_us).contains(&entry.proposed_at_us) {
        return Ok(());
    }
    broken(Property::Order, || {
        let passed = passed_us.map(|us| format!(", {us} us later")).unwrap_or_default();
        format!("{id} writes {} of {} us after one of {before_us} us{passed}", entry.position(), entry.proposed_at_us)
    })
}
