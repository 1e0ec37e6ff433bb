//! Keeps a start on an older copy of a user-provided store from doing lasting harm.
//!
//! A copy from before the node's last start has too low an epoch, and is refused. A copy from the
//! last run may only lack entries, so it starts in quarantine. In both cases the node starts
//! normally once the right store is back.

use std::path::Path;
use std::{fs, io};

use serde::{Deserialize, Serialize};

use super::StorageError;
use super::blockers::Blocker;
use super::files::IoContext as _;
use super::node_dir::remove_if_exists;
use super::peer_stores::PeerStores;
use super::preloaded::Preloaded;
use super::side_records::{self, QUARANTINE_FILE};
use crate::raft::{Epoch, HardState, LogPosition, Recovered};
use crate::util::{codec, durable};

pub(super) const FILE: &str = "older-store";

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
enum Seen {
    /// What a refused copy held. Each opening raises its epoch, so a restart loop would get it accepted.
    Refused { epoch: Epoch, hard_state: HardState, last: LogPosition },
    /// A copy has entered quarantine. The right store will open with this epoch.
    Quarantined(Epoch),
}

fn recovered(store: &Preloaded) -> &Recovered {
    &store.loaded().expect("the store was just loaded").recovered
}

/// How a store relates to the one that its node last ran on.
pub(crate) enum Age {
    /// Nothing shows that it is another, although it may lack entries.
    Current,
    /// It is the right one, after a copy has run in quarantine.
    Returned,
    /// It is an older copy. The text says what to do.
    Older(String),
}

/// Classifies a store that was just opened, and notes what the next opening needs to know.
pub(crate) fn classify(found: &Recovered, data_dir: &Path) -> Result<Age, StorageError> {
    let path = data_dir.join(FILE);
    let seen = recall(&path);
    let Recovered { epoch, hard_state, .. } = *found;
    let last = side_records::last_position(found);
    let lacks_entries = side_records::data_loss(found, data_dir)?.is_some();
    if seen == Some(Seen::Quarantined(epoch)) && !lacks_entries {
        return Ok(Age::Returned);
    }
    let is_behind = epoch <= last_epoch(data_dir)?;
    if is_behind || seen == Some(Seen::Refused { epoch: Epoch(epoch.0 - 1), hard_state, last }) {
        if !matches!(seen, Some(Seen::Quarantined(_))) {
            remember(&path, Seen::Refused { epoch, hard_state, last })?;
        }
        return Ok(Age::Older(if is_behind || lacks_entries {
            "it is an older copy of the store that this node last ran on; put that one back, or replace the node".into()
        } else {
            format!(
                "it equals the older copy that was refused before; only if it is the newest, run `{}`",
                Blocker::OlderStore.command(data_dir)
            )
        }));
    }
    match (data_dir.join(QUARANTINE_FILE).exists(), lacks_entries) {
        (true, _) => {}
        (false, true) => remember(&path, Seen::Quarantined(Epoch(last_epoch(data_dir)?.0 + 1)))?,
        (false, false) => remove_if_exists(&path, |path| fs::remove_file(path))?,
    }
    Ok(Age::Current)
}

fn last_epoch(data_dir: &Path) -> Result<Epoch, StorageError> {
    Ok(PeerStores::open(data_dir)?.incarnations().last().map_or_default(|run| run.epoch))
}

/// Opens a store for a start of its node.
pub(crate) fn open_checked(
    open: &dyn Fn() -> Result<Preloaded, StorageError>,
    data_dir: &Path,
) -> Result<Preloaded, StorageError> {
    let mut store = open()?;
    match classify(recovered(&store), data_dir)? {
        Age::Current => {}
        Age::Older(why) => {
            return Err(StorageError::Io {
                doing: "opening the store of",
                path: data_dir.to_owned(),
                source: io::Error::other(why),
            });
        }
        Age::Returned => {
            // The copy has not voted. Peers have seen its epochs, though, so this store must pass them.
            for _ in recovered(&store).epoch.0..=last_epoch(data_dir)?.0 {
                drop(store);
                store = open()?;
            }
            for name in [QUARANTINE_FILE, FILE] {
                remove_if_exists(&data_dir.join(name), |path| fs::remove_file(path))?;
            }
        }
    }
    Ok(store)
}

/// Whether a copy has run in quarantine, and the right store has not returned since.
pub(super) fn awaits_right_store(data_dir: &Path) -> bool {
    matches!(recall(&data_dir.join(FILE)), Some(Seen::Quarantined(_)))
}

fn recall(path: &Path) -> Option<Seen> {
    codec::decode(&fs::read(path).ok()?).ok()
}

fn remember(path: &Path, seen: Seen) -> Result<(), StorageError> {
    let bytes = codec::encode(&seen).map_err(io::Error::other);
    bytes.and_then(|bytes| durable::replace(path, durable::PRIVATE, &bytes)).context("writing", path)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::blockers::{UnblockError, Unblocked, unblock};

    #[test]
    fn unblock_forgets_a_refusal_but_not_the_store_that_is_awaited() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(FILE);
        fs::write(dir.path().join(side_records::IDENTITY_FILE), "").unwrap();

        remember(&path, Seen::Quarantined(Epoch(3))).unwrap();
        assert!(matches!(unblock(dir.path(), Blocker::OlderStore), Err(UnblockError::AwaitedStore(_))));
        assert!(path.exists());

        let refusal = Seen::Refused { epoch: Epoch(2), hard_state: HardState::default(), last: LogPosition::ZERO };
        remember(&path, refusal).unwrap();
        assert_eq!(unblock(dir.path(), Blocker::OlderStore).unwrap(), Unblocked::Deleted);
        assert!(!path.exists());
    }
}
