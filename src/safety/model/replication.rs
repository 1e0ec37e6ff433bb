//! Checks how nodes append, commit and truncate log entries (paper §5.3, §5.4).

use super::cluster::{ClusterModel, EntryModel, LogModel, NodeModel};
use super::members::is_quorum;
use crate::machine::sessions::SessionRequest;
use crate::raft::{Entry, EntryKind, Epoch, Index, LogPosition, NodeId, Status, TICK_US, Term, format_node_ids};
use crate::safety::{CheckResult, Property, rules, violation};

/// The maximum speed of a simulated clock, as a multiple of virtual time.
const CLOCK_SPEED_MAX: u64 = 2;

/// Log Matching: logs that have an entry with the same index and term are identical up to it (paper
/// §5.3, Figure 3).
///
/// The checker records every entry that any node ever writes. An entry's hash chain covers all
/// earlier entries, so one comparison per new entry is enough.
///
/// Checks and records `entries`, which a node is writing after the entry at `before`.
pub(super) fn check_log_matching(
    cluster: &mut ClusterModel,
    id: NodeId,
    mut before: LogPosition,
    entries: &[Entry],
) -> CheckResult {
    for entry in entries {
        let previous = cluster.entry(before.index, before.term);
        let (before_us, timestamp_first_seen_us, cumulative_bytes) = previous
            .map_or((0, 0, 0), |known| (known.proposed_at_us, known.timestamp_first_seen_us, known.cumulative_bytes));
        // A term starts with the leader's no-op entry. Treat every entry up to and including the
        // term's first command as part of that start.
        let starts_term = previous.is_some_and(|known| known.term != entry.term || known.is_before_commands);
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
                return violation(Property::LogMatching, || {
                    format!(
                        "{id} writes {} with chain {}, but the entry exists with chain {existing}",
                        entry.position(),
                        entry.chain
                    )
                });
            }
            None => {
                let proposed_at_us = entry.proposed_at_us;
                let elapsed_us =
                    starts_term.then(|| now_us - timestamp_first_seen_us).filter(|_| before_us > 0 && now_us > 0);
                check_timestamp(id, entry, before_us, elapsed_us)?;
                cluster.configurations.record(entry);
                at_index.push(EntryModel {
                    term: entry.term,
                    chain: entry.chain,
                    proposed_at_us,
                    timestamp_first_seen_us: if proposed_at_us == before_us { timestamp_first_seen_us } else { now_us },
                    cumulative_bytes: cumulative_bytes + entry.cost_bytes(),
                    is_before_commands: (starts_term || entry.index.0 == 1) && !entry.kind.is_from_client(),
                    command: (entry.kind == EntryKind::Command).then(|| entry.command.clone()),
                    session: (entry.kind == EntryKind::Session)
                        .then(|| SessionRequest::decode(&entry.command))
                        .flatten(),
                    is_duplicate: false,
                });
            }
        }
    }
    Ok(())
}

/// Checks that entry timestamps never decrease along the log. Across a leader change, the timestamp
/// may only advance in line with the elapsed time, `elapsed_us`. A larger jump would expire client
/// sessions early.
fn check_timestamp(id: NodeId, entry: &Entry, before_us: u64, elapsed_us: Option<u64>) -> CheckResult {
    let latest_us = elapsed_us.map_or(u64::MAX, |elapsed_us| before_us + CLOCK_SPEED_MAX * elapsed_us + TICK_US);
    if (before_us..=latest_us).contains(&entry.proposed_at_us) {
        return Ok(());
    }
    violation(Property::Order, || {
        let elapsed = elapsed_us.map_or_default(|us| format!(", {us} us later"));
        format!("{id} writes {} of {} us after one of {before_us} us{elapsed}", entry.position(), entry.proposed_at_us)
    })
}

/// Checks that a leader only commits an entry of its own term that is durable on a majority (paper
/// §5.3, §5.4.2, Figure 8).
///
/// Copies are counted on the modeled disks, not taken from the leader's `match_index`.
///
/// `node` must be the first node to commit `index`.
pub(super) fn check_commit_quorum(cluster: &ClusterModel, node: NodeId, term: Term, index: Index) -> CheckResult {
    if cluster.node(node).leader_term != Some(term) {
        return violation(Property::CommitOnQuorum, || {
            format!("{node} commits {index} in term {term}, which no leader has committed")
        });
    }
    let Some(entry) = cluster.committed_at(index) else { return Ok(()) };
    if entry.0 != term {
        return violation(Property::CommitOnQuorum, || {
            format!("{node} leads term {term} and commits {index}@{} by counting (Figure 8)", entry.0)
        });
    }
    let holders = cluster.counted_holders(index, entry);
    let log = &cluster.node(node).log;
    let at_entry = cluster.members_at(log, index);
    let latest = cluster.members_at(log, log.last_index());
    // Normally the quorum comes from the configuration in effect at the entry. For entries after a
    // committed joint configuration, a majority of the final configuration is also enough.
    if is_quorum(at_entry, &holders) || (at_entry.index() < index && is_quorum(latest, &holders)) {
        return Ok(());
    }
    violation(Property::CommitOnQuorum, || {
        format!("{node} commits {index}@{term}, which is durable on [{}] only", format_node_ids(&holders))
    })
}

/// Checks that a leader lowers its `match_index` for a peer that has restarted with a shorter log.
pub(super) fn check_peer_restart(
    cluster: &ClusterModel,
    leader: NodeId,
    peer: NodeId,
    epoch: Epoch,
    status: &Status,
) -> CheckResult {
    let model = cluster.node(peer);
    // Skip the check if the peer has restarted again or is in a newer term. A newer leader may
    // legitimately have truncated the peer's log.
    let is_current = model.epoch == epoch && model.hard_state.current_term <= status.hard_state.current_term;
    let counted = status.peers.iter().find(|progress| progress.id == peer).map_or(Index::ZERO, |peer| peer.match_index);
    let durable = model.durable.last_index();
    if !is_current || counted <= durable {
        return Ok(());
    }
    violation(Property::CommitOnQuorum, || {
        format!("{leader} counts the log of {peer} up to {counted}, but it restarted with {durable}")
    })
}

/// Checks that `node` removed no committed entry when it truncated its log (paper §5.3, §5.4.3).
/// The truncation started at index `from` and happened in `term`. `before` is the old log, and the
/// cluster model holds the new one.
///
/// A lagging node may still follow the leader of an old term. Entries that were only committed
/// after that term are ignored.
pub(super) fn check_truncation(
    cluster: &ClusterModel,
    node: NodeId,
    before: &LogModel,
    from: Index,
    term: Term,
) -> CheckResult {
    let after = &cluster.node(node).log;
    let commit = cluster.node(node).commit;
    if from <= commit && after.get(commit) != before.get(commit) {
        return violation(Property::CommittedImmutable, || {
            format!("{node} truncates its log starting at {from}, but its commit index is {commit}")
        });
    }
    // Find the term of the leader that caused the truncation. The node may have heard from several
    // leaders in one batch, so use the term of the entry that is now at `from`.
    let term = after.get(from).map_or(term, |(replacing, _)| replacing);
    let cluster_commit = cluster.commits.range(..=term).map(|(_, index)| *index).max().unwrap_or_default();
    let mut index = from;
    while index <= before.last_index().min(cluster_commit) {
        let committed = cluster.committed_at(index);
        if before.get(index) == committed && after.get(index) != committed {
            return violation(Property::CommittedImmutable, || format!("{node} removes the committed entry {index}"));
        }
        index = index.next();
    }
    Ok(())
}

/// Checks the indexes and the log in a node's status (paper Figure 2).
///
/// Every status must satisfy `first ≤ snapshot + 1`, `snapshot ≤ applied ≤ commit ≤ last` and
/// `applied ≤ durable`. A leader must also have `match < next ≤ last + 1` for each follower. The
/// log that a node reports must be the log that it has written to disk.
pub(super) fn check_reported_log(node: &NodeModel, id: NodeId, status: &Status) -> CheckResult {
    rules::check_index_order(id, status)?;
    let Status { first_index, last, durable, .. } = *status;
    if node.installing.is_some() {
        return Ok(());
    }
    if last != node.log.last() || first_index != node.log.base().position.index.next() {
        return violation(Property::Order, || {
            format!(
                "{id} reports the log {first_index}..{last}, but has written {}..{}",
                node.log.base().position.index.next(),
                node.log.last()
            )
        });
    }
    if durable > node.durable.last_index() {
        return violation(Property::Promise, || {
            format!("{id} reports {durable} as durable, but its disk has synced only up to {}", node.durable.last())
        });
    }
    Ok(())
}
