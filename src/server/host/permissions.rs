//! Finds out whether a node may write to its data directory, and tells the operator why not.
//!
//! A directory that holds a node's data is never given up for another one, so no advice here says so.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::{fs, io};

use rustix::fs::Access;

use super::HostError;
use crate::model::{Setting, message};
use crate::server::control::audit;
use crate::util::text::absolute_shell_path;

/// What a start opens for writing. Other entries, such as `lost+found`, may belong to anyone.
const WRITTEN_ENTRIES: [&str; 8] = ["lock", "fence", "mark", "commit", "peers", "db", "snap", audit::FILE];

const READ_ONLY: &str = "under systemd, add the directory to ReadWritePaths= with `systemctl edit`; otherwise check \
                         how its volume is mounted";

/// Fails if the node cannot write to the existing directory `data_dir`, or to one of its own files in it.
pub(super) fn check_writable(data_dir: &Path) -> Result<(), HostError> {
    check_entry(data_dir, data_dir)?;
    for name in WRITTEN_ENTRIES {
        check_entry(data_dir, &data_dir.join(name))?;
    }
    Ok(())
}

fn check_entry(data_dir: &Path, path: &Path) -> Result<(), HostError> {
    // Opening the store reports a file that is missing.
    let Ok(meta) = fs::metadata(path) else { return Ok(()) };
    let mut needed = Access::READ_OK | Access::WRITE_OK;
    if meta.is_dir() {
        needed |= Access::EXEC_OK;
    }
    let Err(errno) = rustix::fs::access(path, needed) else { return Ok(()) };
    let error = io::Error::from(errno);
    let directory = absolute_shell_path(data_dir);
    let (owner, user) = (meta.uid(), user_id());
    let advice = match error.kind() {
        io::ErrorKind::ReadOnlyFilesystem => READ_ONLY.to_owned(),
        io::ErrorKind::PermissionDenied if owner != user => format!(
            "it belongs to user {owner}, but the node runs as user {user}. Run the node as the owner or, if the \
             directory holds only this node's data, run `chown -R {user} {directory}`"
        ),
        _ => "check its permissions and attributes".to_owned(),
    };
    Err(HostError::DataDir { path: path.to_owned(), reason: format!("cannot be written: {error}; {advice}").into() })
}

/// Explains why the missing directory `data_dir` cannot be created.
pub(super) fn cannot_create(data_dir: &Path, error: &io::Error) -> HostError {
    let choose_another = message!["choose another ", Setting::DataDir];
    let advice = match error.kind() {
        io::ErrorKind::ReadOnlyFilesystem => message!["create it first, and {READ_ONLY}"],
        io::ErrorKind::PermissionDenied => message![format!("create it for user {}, or ", user_id()), choose_another],
        _ => choose_another,
    };
    HostError::DataDir { path: data_dir.to_owned(), reason: message!["cannot be created: {error}; ", advice] }
}

/// Explains why the node cannot even tell whether `data_dir` exists.
pub(super) fn cannot_reach(data_dir: &Path, error: &io::Error) -> HostError {
    let mut reason = format!("cannot be read: {error}");
    if error.kind() == io::ErrorKind::PermissionDenied {
        reason = format!(
            "{reason}; user {} must be able to enter every directory above it, which under systemd ProtectHome= \
             may prevent",
            user_id()
        );
    }
    HostError::DataDir { path: data_dir.to_owned(), reason: reason.into() }
}

fn user_id() -> u32 {
    rustix::process::getuid().as_raw()
}
