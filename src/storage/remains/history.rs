//! Joins pieces of a node's log by their hash chain, and detects pieces of different histories. No I/O.

use std::path::{Path, PathBuf};

use super::found::{Committed, Found, FoundLog};
use super::{KeptSnapshot, NoRemains};
use crate::raft::{Base, Entry, Index, LogPosition, SnapshotMeta};

pub(super) fn base_of(snapshot: &SnapshotMeta) -> Base {
    Base { position: snapshot.last, chain: snapshot.chain }
}

fn end_of(entry: &Entry) -> Base {
    Base { position: entry.position(), chain: entry.chain }
}

fn follows(before: Base, entry: &Entry) -> bool {
    entry.index == before.position.index.next() && entry.term >= before.position.term && entry.continues(before.chain)
}

/// Returns the position and hash at `index`, in the log that consists of `start` and `entries`.
fn at(start: Base, entries: &[Entry], index: Index) -> Option<Base> {
    if index == start.position.index { Some(start) } else { find(entries, index) }
}

fn find(entries: &[Entry], index: Index) -> Option<Base> {
    let offset = entries.binary_search_by_key(&index, |entry| entry.index).ok()?;
    Some(end_of(&entries[offset]))
}

/// Returns the newest log that continues `start` and consists of entries from `logs`.
///
/// One database may continue where another ends. A database that was set aside may also have entries
/// that a leader has overwritten since. Of two such branches, the newer is the one that would win an
/// election (paper §5.4.1).
pub(super) fn join(start: Base, logs: &[FoundLog]) -> Vec<Entry> {
    let mut joined = Vec::new();
    loop {
        let mut has_grown = false;
        for log in logs {
            has_grown |= take_newer_branch(start, &mut joined, &log.entries);
        }
        if !has_grown {
            return joined;
        }
    }
}

/// Makes `joined` end like `log`, if `log` branches off from it and is newer. Returns whether it did.
fn take_newer_branch(start: Base, joined: &mut Vec<Entry>, log: &[Entry]) -> bool {
    let mut branch: Vec<Entry> = Vec::new();
    for entry in log {
        if let Some(before) = branch.last() {
            if !follows(end_of(before), entry) {
                break;
            }
            branch.push(entry.clone());
        } else if at(start, joined, entry.index) != Some(end_of(entry))
            && at(start, joined, entry.index.previous()).is_some_and(|before| follows(before, entry))
        {
            branch.push(entry.clone());
        }
    }
    let (Some(first), Some(last)) = (branch.first(), branch.last()) else { return false };
    if last.position() <= joined.last().map_or(start.position, Entry::position) {
        return false;
    }
    joined.retain(|entry| entry.index < first.index);
    joined.append(&mut branch);
    true
}

/// Fails if another file proves that `snapshot` is not part of this directory's history. That
/// happens if files were combined from two copies of one directory, each of which has run.
pub(super) fn check_agreement(snapshot: &KeptSnapshot, found: &Found, logs: &[FoundLog]) -> Result<(), NoRemains> {
    let ours = base_of(&snapshot.meta);
    let last = ours.position;
    let contradiction = |other: &Path, why: String| {
        Err(NoRemains::Contradiction { one: snapshot.path.clone(), other: other.to_owned(), why })
    };
    // A node stores a term before it accepts anything of that term.
    if found.fence.is_some() && last.term > found.term() {
        return contradiction(&found.dir.fence, format!("the node never reached term {}", last.term));
    }
    let committed = found.committed();
    for Committed { entry, path } in &committed {
        if !can_share_a_log(ours, *entry) {
            return contradiction(path, format!("no log has both their entries {last} and {}", entry.position));
        }
    }
    for log in logs {
        if contradicts(&log.entries, ours, &committed) {
            return contradiction(&log.path, format!("they differ at entry {}", last.index));
        }
    }
    // A leader's snapshot can be ahead of an intact log, if the node crashed while installing it. A
    // node that is alone has no leader but itself.
    if let Some(end) = found.end_of_intact_log()
        && snapshot.meta.configuration.members().len() == 1
        && last.index > end.index
    {
        return contradiction(&found.dir.database, format!("the log is intact, and ends before entry {last}"));
    }
    Ok(())
}

fn can_share_a_log(one: Base, other: Base) -> bool {
    match one.position.index.cmp(&other.position.index) {
        std::cmp::Ordering::Less => one.position.term <= other.position.term,
        std::cmp::Ordering::Equal => one == other,
        std::cmp::Ordering::Greater => one.position.term >= other.position.term,
    }
}

/// Returns whether `log` has another entry than the snapshot that ends at `snapshot`, and that entry
/// cannot be one that a later leader has overwritten.
fn contradicts(log: &[Entry], snapshot: Base, committed: &[Committed]) -> bool {
    let Some(theirs) = find(log, snapshot.position.index) else { return false };
    if theirs == snapshot {
        return false;
    }
    // A leader writes only one entry at each index.
    if theirs.position == snapshot.position {
        return true;
    }
    let mut later = committed.iter().filter(|known| known.entry.position.index >= snapshot.position.index);
    later.any(|known| find(log, known.entry.position.index) == Some(known.entry))
}

/// Returns a warning if some file shows that the node had a newer log than `start` and `entries`.
pub(super) fn missing_entries(start: Base, entries: &[Entry], found: &Found, logs: &[FoundLog]) -> Option<String> {
    let last = entries.last().map_or(start.position, Entry::position);
    let mut ends: Vec<(LogPosition, PathBuf)> = found.recorded_ends();
    for log in logs {
        ends.extend(log.entries.last().map(|entry| (entry.position(), log.path.clone())));
    }
    let (end, path) = ends.into_iter().max_by_key(|(end, _)| *end)?;
    if end <= last {
        return None;
    }
    let path = path.display();
    if end.index <= last.index {
        return Some(format!(
            "the log ended at entry {end}, as {path} shows; a leader had overwritten the last of the entries that are kept"
        ));
    }
    Some(format!(
        "entries {} to {} are left behind, and may be acknowledged writes: {path} shows that the node had them, but they \
         cannot be read or verified",
        last.index.next(),
        end.index
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::contract::model::Log;

    fn found(entries: &[Entry]) -> FoundLog {
        FoundLog { path: PathBuf::new(), entries: entries.to_vec() }
    }

    #[test]
    fn pieces_are_joined_in_any_order_up_to_the_first_gap() {
        let mut log = Log::default();
        log.append(1, 20, 5);
        let all = &log.entries;
        let mut pieces = vec![found(&all[15..]), found(&all[9..14]), found(&all[6..10]), found(&all[..7])];
        for _ in 0..pieces.len() {
            assert_eq!(join(end_of(&all[2]), &pieces), all[3..14]);
            pieces.rotate_left(1);
        }
    }

    #[test]
    fn newer_branch_wins_over_a_longer_one() {
        let mut old = Log::default();
        old.append(1, 20, 5);
        let mut new = old.clone();
        new.replace(11, 2, 3);
        let mut pieces = vec![found(&old.entries), found(&new.entries[8..])];
        for _ in 0..2 {
            assert_eq!(join(Base::default(), &pieces), new.entries);
            pieces.reverse();
        }
    }

    #[test]
    fn entries_of_another_history_are_not_joined() {
        let mut ours = Log::default();
        ours.append(1, 10, 5);
        let mut theirs = Log::default();
        theirs.append(1, 20, 6);
        assert_eq!(join(end_of(ours.entry(5)), &[found(&theirs.entries), found(&ours.entries)]), ours.entries[5..]);
    }
}
