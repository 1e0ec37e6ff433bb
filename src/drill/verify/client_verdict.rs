//! Decides what the results of a drill's clients mean for its verdict.

use crate::drill::report::DrillReport;
use crate::drill::report::measured::Measured;
use crate::drill::report::verdict::{DrillVerdict, Finding};
use crate::safety::Violation;
use crate::util::units::{counted, grouped};

/// A drill with fewer successful operations than this is inconclusive.
const MIN_OPERATIONS: u64 = 10;

/// Evaluates the clients' totals in `report`, and notes there whether their history is linearizable.
/// `history` is the result of that check: the number of keys on which it gave up, or a violation.
pub(crate) fn client_finding(report: &mut DrillReport, history: Result<usize, &Violation>) -> Finding {
    let totals = &mut report.clients;
    let violation = if let Some(first) = totals.lost_keys.first() {
        Some(format!("acknowledged writes are missing: {}, such as `{first}`", totals.lost_writes.describe(grouped)))
    } else if let Err(violation) = history {
        totals.lost_writes = Measured::Unknown;
        Some(violation.to_string())
    } else if let Some(count @ 1..) = totals.stale_reads.lower_bound() {
        Some(format!("{} missed a previously acknowledged write", counted(count as usize, "read", "reads")))
    } else {
        None
    };
    if let Some(reason) = violation {
        report.linearizable = Some(false);
        return Finding::new(DrillVerdict::Violated, reason);
    }
    if totals.unread_keys > 0 {
        let keys = counted(totals.unread_keys as usize, "key", "keys");
        let reason = format!("{keys} could not be read back, so it is unknown whether writes were lost");
        report.notes.push(reason.clone());
        return Finding::new(DrillVerdict::Inconclusive, reason);
    }
    if let Ok(keys @ 1..) = history {
        let keys = counted(keys, "key", "keys");
        let reason = format!("the linearizability check gave up on {keys}: lower `clients` or `rate` under [load]");
        report.notes.push(reason.clone());
        return Finding::new(DrillVerdict::Inconclusive, reason);
    }
    if totals.ok > 0 {
        report.linearizable = Some(true);
    }
    if totals.ok < MIN_OPERATIONS {
        return Finding::new(DrillVerdict::Inconclusive, format!("only {} operations succeeded", totals.ok));
    }
    Finding::new(DrillVerdict::Held, "")
}
