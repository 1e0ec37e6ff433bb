//! The files that keep a node out of service until an operator deletes them, and their deletion.
//!
//! None of these files holds data. The directory is not locked, because a node may be running on it.

use std::path::{Path, PathBuf};
use std::{fmt, fs, io};

use super::files::IoContext as _;
use super::peer_stores::{self, PeerStores};
use super::{StorageError, holds_a_store, older_copy, side_records};
use crate::model::provenance::{REFUSED_FILE, SUPERSEDED_FILE};
use crate::util::durable;
use crate::util::text::absolute_shell_path;

/// The file that a node writes beside `removed` when its cluster has removed it. An operator who
/// retires a directory writes only `removed`.
pub(crate) const REMOVED_BY_CLUSTER: &str = "removed-by-cluster";

/// A file that keeps a node out of service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Blocker {
    Superseded,
    RefusedBy,
    Removed,
    Halted,
    /// It blocks the node only if it is damaged.
    Peers,
    OlderStore,
}

impl Blocker {
    pub(crate) const fn file_name(self) -> &'static str {
        match self {
            Self::Superseded => SUPERSEDED_FILE,
            Self::RefusedBy => REFUSED_FILE,
            Self::Removed => "removed",
            Self::Halted => "halted",
            Self::Peers => peer_stores::FILE_NAME,
            Self::OlderStore => older_copy::FILE,
        }
    }

    /// Returns the command that deletes this file in `dir`.
    pub(crate) fn command(self, dir: &Path) -> String {
        format!("raft-tui unblock {self} --data-dir {}", absolute_shell_path(dir))
    }
}

impl fmt::Display for Blocker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.file_name())
    }
}

/// What [`unblock`] has found.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Unblocked {
    Deleted,
    AlreadyGone,
}

/// Why nothing was changed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum UnblockError {
    #[error("{0} holds no node's data: check --data-dir")]
    NoNode(PathBuf),
    #[error(
        "the cluster has removed the node in {0}, and never takes its id back: start a node with a new id on an empty \
         directory, and run `member add`"
    )]
    RemovedByCluster(PathBuf),
    #[error("{0} is not damaged, and it is how the node recognizes a peer that has lost its data: keep it")]
    IntactPeers(PathBuf),
    #[error("{0} does not block the node, and it is how the node recognizes its own store when that is back: keep it")]
    AwaitedStore(PathBuf),
    #[error("{0}")]
    Storage(#[from] StorageError),
}

/// Durably deletes `blocker` from the data directory `dir`, unless the node needs that file.
pub(crate) fn unblock(dir: &Path, blocker: Blocker) -> Result<Unblocked, UnblockError> {
    let path = dir.join(blocker.file_name());

    // A directory that cannot be read must not pass for one without a node.
    let exists = match fs::symlink_metadata(&path) {
        Ok(_) => true,
        Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => false,
        Err(source) => return Err(StorageError::Io { doing: "reading", path, source }.into()),
    };

    // A cluster in one process keeps one `peers` file beside the directories of its nodes.
    let is_shared_file = blocker == Blocker::Peers && exists && has_node_below(dir);
    if !holds_a_node(dir) && !is_shared_file {
        return Err(UnblockError::NoNode(dir.to_owned()));
    }

    if exists {
        check_not_needed(dir, blocker)?;
        super::node_dir::remove_if_exists(&path, |path| fs::remove_file(path))?;
    }

    // Also if the file was gone, because an interrupted run may not have come this far.
    durable::sync_dir(dir).context("syncing", dir)?;
    Ok(if exists { Unblocked::Deleted } else { Unblocked::AlreadyGone })
}

/// Durably writes `removed` to the data directory `dir`, so that no node starts on its outdated data.
pub(crate) fn retire(dir: &Path) -> Result<(), UnblockError> {
    if !holds_a_node(dir) {
        return Err(UnblockError::NoNode(dir.to_owned()));
    }

    // If the file is there, it may say that the cluster has removed the node.
    let path = dir.join(Blocker::Removed.file_name());
    if !path.exists() {
        let reason = b"this data is outdated: start the node on the directory of the newer cluster\n";
        durable::replace(&path, 0o644, reason).context("writing", &path)?;
    }
    Ok(())
}

fn holds_a_node(dir: &Path) -> bool {
    holds_a_store(dir) || dir.join(side_records::IDENTITY_FILE).exists()
}

fn has_node_below(dir: &Path) -> bool {
    let Ok(entries) = fs::read_dir(dir) else { return false };
    entries.flatten().any(|entry| holds_a_node(&entry.path()))
}

/// Fails if the file, which exists, protects the cluster rather than waits for an operator's decision.
fn check_not_needed(dir: &Path, blocker: Blocker) -> Result<(), UnblockError> {
    let path = dir.join(blocker.file_name());
    match blocker {
        // Release 0.8.0 did not write the second file. Its removed node is then like one that was
        // down during its removal: it cannot win an election, and stops again when it learns why.
        Blocker::Removed if dir.join(REMOVED_BY_CLUSTER).exists() => {
            Err(UnblockError::RemovedByCluster(dir.to_owned()))
        }
        Blocker::Peers => match PeerStores::open(dir) {
            Ok(_) => Err(UnblockError::IntactPeers(path)),
            Err(StorageError::Corrupt { .. }) => Ok(()),
            Err(error) => Err(error.into()),
        },
        Blocker::OlderStore if older_copy::awaits_right_store(dir) => Err(UnblockError::AwaitedStore(path)),
        Blocker::Superseded | Blocker::RefusedBy | Blocker::Removed | Blocker::Halted | Blocker::OlderStore => Ok(()),
    }
}
