//! Log Matching: logs that have an entry with the same index and term are identical up to it (paper §5.3, Figure 3).
//!
//! The chain of an entry covers all entries before it, so one comparison for each new entry is enough.
//!
//! Kept true: every entry that any node ever wrote is known here.
//! Not here: which of them are committed (`state_machine_safety.rs`).

use super::cluster_model::{ClusterModel, Known};
use super::{CheckResult, Property, broken};
use crate::machine::sessions::SessionRequest;
use crate::raft::{Entry, EntryKind, LogPosition, NodeId, TICK_US};

/// How much faster than virtual time the fastest simulated clock runs.
const CLOCK_SPEED_MAX: u64 = 2;

/// `entries` come after `before`.
pub(super) fn check(cluster: &mut ClusterModel, id: NodeId, mut before: LogPosition, entries: &[Entry]) -> CheckResult {
    for entry in entries {
        let previous = cluster.known(before.index, before.term);
        let (before_us, stamped_us, bytes_to) =
            previous.map_or((0, 0, 0), |known| (known.proposed_at_us, known.stamped_us, known.bytes_to));
        // The first command of a term follows the leader's empty entry.
        let is_first = previous.is_some_and(|known| known.term != entry.term || known.is_before_commands);
        let now_us = cluster.now_us;
        before = entry.position();
        let place = entry.index.0 as usize;
        if cluster.entries.len() <= place {
            cluster.entries.resize_with(place + 1, Vec::new);
        }
        let here = &mut cluster.entries[place];
        match here.iter().find(|known| known.term == entry.term) {
            Some(known) if known.chain == entry.chain => {}
            Some(known) => {
                let theirs = known.chain;
                return broken(Property::LogMatching, || {
                    format!(
                        "{id} writes {} with chain {}, but the entry exists with chain {theirs}",
                        entry.position(),
                        entry.chain
                    )
                });
            }
            None => {
                let proposed_at_us = entry.proposed_at_us;
                let passed_us = is_first.then(|| now_us - stamped_us).filter(|_| before_us > 0 && now_us > 0);
                check_time(id, entry, before_us, passed_us)?;
                cluster.configurations.note(entry);
                here.push(Known {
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

/// Time never falls along a log. With a new leader it advances by no more than has really passed, `passed_us`: otherwise sessions
/// would expire early.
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
