//! Persists a node's commit index and quarantine state (set when its log may have lost entries).
//! This uses the same code and write order as a real node, and checks each record against the disk.

use super::Incarnation;
use crate::check::{CheckResult, Property, broken};
use crate::node::group::StoreCall;
use crate::node::store_notes::StoreNotes;
use crate::node::writer::Job;
use crate::raft::{Base, Index, Term};
use crate::sim::coverage::Situation;
use crate::sim::world::World;

#[derive(Default)]
pub(super) struct SideRecords {
    notes: StoreNotes,
    /// The node's term and commit index when it queued its last commit record.
    queued_at: (Term, Index),
}

impl Incarnation {
    /// Queues a write of the node's commit index or quarantine state, if one is due.
    pub(super) fn queue_records(&mut self, now_us: u64) {
        let mut has_commit = false;
        self.records.notes.after_turn(now_us, &mut self.node, &mut |job| {
            has_commit |= matches!(job, Job::Committed(_));
            self.queue.add(job);
        });
        if has_commit {
            let status = self.node.status();
            self.records.queued_at = (status.hard_state.current_term, status.commit);
        }
    }

    /// Checks that the commit index being stored is consistent with the disk, because the node may
    /// crash right after this write.
    fn check_commit_record(&self, entry: Base) -> Result<(), String> {
        let (hard_state, last, _) = self.storage.disk().durable();
        let (term, commit) = self.records.queued_at;
        let flaw = if hard_state.current_term < term {
            format!("it is in term {term} and its disk in term {}", hard_state.current_term)
        } else if entry.position.index > last.index.min(commit) {
            format!("its commit index is {commit} and its disk ends at {last}")
        } else {
            return Ok(());
        };
        Err(format!("records entry {} as committed, but {flaw}", entry.position))
    }
}

impl World<'_> {
    /// Applies a store call other than `persist`. Such calls take no virtual time.
    pub(super) fn store_record(&mut self, host: usize, call: StoreCall<'_>) -> CheckResult {
        let id = Self::id(host);
        let is_checked = self.is_checked(host);
        let this = &mut self.hosts[host];
        let Some(incarnation) = &mut this.running else { return Ok(()) };
        match call {
            StoreCall::NoteCommitted(entry) => {
                incarnation
                    .check_commit_record(entry)
                    .or_else(|reason| broken(Property::Promise, || format!("{id} {reason}")))?;
            }
            StoreCall::BeginQuarantine(_) => {
                self.coverage.hit(Situation::LossReported);
                self.checker.quarantine_stored(id);
            }
            StoreCall::EndQuarantine if is_checked => {
                this.damaged = this.has_rotten_snapshots;
                self.checker.quarantine_cleared(id);
            }
            StoreCall::EndQuarantine | StoreCall::Persist(_) => {}
        }
        call.apply(&mut incarnation.storage).or_else(|error| broken(Property::Assertion, || format!("{id}: {error}")))
    }
}
