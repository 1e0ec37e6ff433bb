//! Node startup: waits for the store to open, then rebuilds the state from the newest snapshot and
//! verifies its digest.

use std::path::Path;
use std::sync::Arc;

use tokio::sync::{mpsc, oneshot};

use super::driver::{Ended, HaltReason, MachineFactory, Stop};
use super::writer::DiskReply;
use super::writer::OpenedStore;
use crate::machine::ReplicatedState;
use crate::model::{Advice, Message, message};
use crate::raft::{MemoryUse, Options, Recovered, Remembered, SnapshotMeta};
use crate::storage::{Loaded, Snapshots, StorageError};
use crate::util::text::absolute_shell_path;
use crate::util::units::size;

/// The target of log lines that must be written at once.
pub(crate) const LAST_WORDS: &str = "raft_tui::node::memory";

/// The contents of an opened store, with the state restored from its newest snapshot.
pub(super) struct Opened {
    pub(super) recovered: Recovered,
    pub(super) remembered: Remembered,
    pub(super) store: u128,
    pub(super) notes: Arc<[String]>,
    pub(super) damage: Option<String>,
    pub(super) snapshots: Arc<dyn Snapshots>,
    pub(super) state: ReplicatedState,
}

/// A node whose store is being opened.
pub(super) struct Starting<'a> {
    pub(super) options: &'a Options,
    pub(super) remembered: Remembered,
    pub(super) machine: &'a MachineFactory,
    pub(super) data_dir: Option<&'a Path>,
    pub(super) memory: Option<MemoryUse>,
}

impl Starting<'_> {
    /// Waits for the writer thread to open the store. On failure, returns why the node stopped.
    pub(super) async fn wait_for_store(
        &self,
        disk_replies: &mut mpsc::UnboundedReceiver<DiskReply>,
        stop_request: &mut oneshot::Receiver<Stop>,
    ) -> Result<Opened, Ended> {
        let &Self { options, remembered, machine: factory, .. } = self;
        let reply = tokio::select! {
            _ = stop_request => return Err(Ended::Stopped),
            reply = disk_replies.recv() => reply,
        };
        let OpenedStore { loaded, snapshots, committed, damage } = match reply {
            Some(DiskReply::Opened(opened)) => *opened,
            Some(DiskReply::Failed(error)) => return Err(self.cannot_open(&error)),
            Some(DiskReply::Persisted { .. }) | None => {
                return Err(Ended::Halted {
                    message: "the writer thread exited".into(),
                    reason: HaltReason::Violation,
                });
            }
        };
        let Loaded { recovered, mut notes, store } = loaded;
        if let Some(why) = &recovered.quarantine {
            notes.push(why.clone());
            if recovered.configuration(&options.configuration).voters() == [options.id] && !remembered.has_met_peers {
                let problem = format!("the log of the only voter is damaged: {}", notes.join("; "));
                return Err(Ended::Halted { message: self.with_way_out(problem, true), reason: HaltReason::Corrupt });
            }
        }
        let state = match &recovered.snapshot {
            None => ReplicatedState::new(factory()),
            Some(meta) => {
                warn_if_too_large(meta, self.memory);
                let rebuilt = rebuild(Arc::clone(&snapshots), meta.clone(), Arc::clone(factory)).await;
                rebuilt.map_err(|error| halted_by(&error))?
            }
        };
        Ok(Opened {
            damage: damage.or_else(|| recovered.quarantine.clone()),
            recovered,
            remembered: Remembered { committed, ..remembered },
            store,
            notes: notes.into(),
            snapshots,
            state,
        })
    }

    fn cannot_open(&self, error: &StorageError) -> Ended {
        let is_damaged = matches!(
            error,
            StorageError::Amnesia { .. } | StorageError::Corrupt { .. } | StorageError::Database { .. }
        );
        if !is_damaged && error.bad_sector().is_none() {
            return halted_by(error);
        }
        let is_alone = self.options.configuration.members() == [self.options.id] && !self.remembered.has_met_peers;
        let message = self.with_way_out(error.to_string(), is_alone);
        Ended::Halted { message, reason: HaltReason::from_storage_error(error) }
    }

    /// Adds to the description of a damaged store what its operator can do.
    fn with_way_out(&self, problem: String, is_alone: bool) -> Message {
        let Some(data_dir) = self.data_dir else { return problem.into() };
        let recover = Advice::Recover { data_dir: absolute_shell_path(data_dir) };
        let recover = message![recover, ", which leaves this directory unchanged"];
        if is_alone {
            return message![
                "{problem}. To get the data back, ",
                recover,
                ". If that finds too little, restore a backup"
            ];
        }

        message![
            "{problem}. If a majority of the voters still has its data, start this node with a new id and a new \
             directory, and ",
            Advice::ReplaceMember,
            ". Otherwise stop all nodes and ",
            recover
        ]
    }
}

fn halted_by(error: &StorageError) -> Ended {
    Ended::Halted {
        message: super::halt_reason::open_failure_message(error),
        reason: HaltReason::from_storage_error(error),
    }
}

/// A process that runs out of memory is killed without a word, so this is its only chance to say why.
/// It is not an error, because a state machine may need less memory than its snapshot has bytes.
pub(super) fn warn_if_too_large(meta: &SnapshotMeta, memory: Option<MemoryUse>) {
    let Some(memory) = memory else { return };
    let text = format!(
        "loading a snapshot of {}, with {} of memory left of {}: if this node runs out of memory now, start it with a higher limit",
        size(meta.size_bytes),
        size(memory.free_bytes),
        size(memory.limit_bytes)
    );
    if meta.size_bytes > memory.free_bytes / 2 {
        tracing::warn!(target: LAST_WORDS, "{text}");
    } else if meta.size_bytes > memory.free_bytes / 32 {
        // Very small keys take many times their size.
        tracing::info!(target: LAST_WORDS, "{text}");
    }
}

/// Creates a state machine and restores a snapshot into it. The work runs on one of tokio's
/// blocking threads.
pub(super) async fn rebuild(
    snapshots: Arc<dyn Snapshots>,
    meta: SnapshotMeta,
    factory: MachineFactory,
) -> Result<ReplicatedState, StorageError> {
    let work = move || {
        let mut state = ReplicatedState::new(factory());
        restore(&mut state, &*snapshots, &meta)?;
        Ok(state)
    };
    match tokio::task::spawn_blocking(work).await {
        Ok(result) => result,
        Err(panic) => Err(StorageError::Corrupt { path: "snapshot".into(), why: panic.to_string() }),
    }
}

/// Restores `state` from a snapshot, and checks that its digest matches the snapshot's.
pub(crate) fn restore(
    state: &mut ReplicatedState,
    snapshots: &dyn Snapshots,
    meta: &SnapshotMeta,
) -> Result<(), StorageError> {
    let corrupt = |why: String| StorageError::Corrupt { path: format!("snapshot {}", meta.last).into(), why };
    state.restore(&mut *snapshots.open(meta)?).map_err(|error| corrupt(error.to_string()))?;
    if state.digest() != meta.digest.0 {
        return Err(corrupt("the state machine restored from it has a different digest".to_owned()));
    }
    Ok(())
}
