//! Undoes the quarantine that build 8ee281b imposed on intact databases of the first format.
//!
//! That build read the placeholder at key 0 as a corrupt entry, renamed the database to
//! `db.broken-N`, and started an empty log. The renamed database still has every entry.
//! `docs/internals/quarantine.md` explains why it is safe to restore them.
//!
//! The quarantine ends only if the restored log passes all of the usual checks, including the
//! comparison with the last acknowledged position in the `mark` file.

use super::database::Contents;
use crate::raft::{Digest, LogPosition};
use crate::storage::verify::{StoredLog, VerifiedLog, verify_log};

/// The prefix of the quarantine reason that build 8ee281b wrote to the `fence` file.
const REASON: &str = "entry 0 is empty";
/// A phrase that appears in the quarantine reason if the log was compared with its recorded end in
/// the `mark` file. It shows that this file was readable and that the log was not already
/// quarantined.
const COMPARED_WITH_MARK: &str = "it was promised up to";

/// Returns whether the quarantine can be undone: `reason` must be the one that build 8ee281b
/// reported by mistake, and the recorded end of the log must be exact, to prove that nothing else
/// was lost.
pub(super) fn applies(reason: &str, is_mark_exact: bool) -> bool {
    reason.starts_with(REASON) && (is_mark_exact || reason.contains(COMPARED_WITH_MARK))
}

/// Extends `log` with the later entries of `original`. Returns `None` if the two logs diverge, if
/// `log` is already the longer one, or if the result ends before `mark`.
pub(super) fn restore(log: &VerifiedLog, original: Contents, mark: (LogPosition, Digest)) -> Option<VerifiedLog> {
    let last = log.shape.last().index;
    let missing = original.entries.into_iter().filter(|entry| entry.index > last);
    let restored = verify_log(StoredLog {
        base: log.shape.base(),
        last: original.bounds.last,
        chain: original.bounds.chain,
        entries: log.entries.iter().cloned().chain(missing).collect(),
        unreadable: original.unreadable,
        snapshot: log.snapshot.clone(),
        acknowledged: Some(mark),
    });
    restored.quarantine.is_none().then_some(restored)
}
