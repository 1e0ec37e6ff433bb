//! Downloads a backup from one node, and writes it to a file piece by piece.
//!
//! A backup contains every write that was acknowledged before it began. An interrupted backup
//! leaves no file behind.

use std::path::Path;
use std::sync::{Arc, Weak};
use std::time::Duration;

use super::clients::Clients;
use crate::model::exchange::{BackupPart, ControlReply};
use crate::model::request::ControlRequest;
use crate::model::{Advice, FailureReason, RefusalCode, Refused, message};
use crate::node::ClientOutcome;
use crate::raft::NodeId;
use crate::session::member::{NOT_ON_THIS_ENGINE, NodeHandle, ReplyResult};
use crate::storage::StorageError;
use crate::storage::backup::{Backup, BackupLabel, BackupWriter};

/// The delay between attempts to start a backup.
const RETRY_DELAY: Duration = Duration::from_millis(50);

/// Takes backups of a session's cluster.
#[derive(Clone, Default)]
pub struct Backups(Option<Source>);

impl std::fmt::Debug for Backups {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Backups")
    }
}

#[derive(Clone)]
struct Source {
    clients: Clients,
    /// Tells the hub that a backup is running.
    token: Weak<()>,
    masks_values: bool,
}

#[derive(Clone, Copy, Debug)]
pub struct BackupSpec<'a> {
    /// The file to write.
    pub file: &'a Path,
    /// Whether an existing file may be overwritten.
    pub overwrite: bool,
    /// The node to take the backup from, or `None` for the leader.
    pub via: Option<NodeId>,
    /// The timeout for starting the backup, and for any pause in its download.
    pub timeout: Duration,
    /// The timestamp to record in the backup, in seconds since the Unix epoch.
    pub taken_at_s: u64,
}

/// An error from taking a backup. No file was written.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// No node provided a backup.
    #[error("{0}")]
    Refused(Refused),
    /// The file already exists and may not be overwritten. It does not hold a backup of the current
    /// state.
    #[error("the file already exists")]
    Exists,
    /// The file cannot be written.
    #[error(transparent)]
    File(#[from] StorageError),
}

impl From<Refused> for BackupError {
    fn from(refused: Refused) -> Self {
        Self::Refused(refused)
    }
}

impl Backups {
    /// Creates a backup handle. If `masks_values` is set, all backups are refused, because a backup
    /// would reveal the masked values.
    pub(super) fn new(clients: Clients, token: &Arc<()>, masks_values: bool) -> Self {
        Self(Some(Source { clients, token: Arc::downgrade(token), masks_values }))
    }

    /// Writes the state of the cluster to a file.
    pub async fn save(&self, spec: BackupSpec<'_>) -> Result<Backup, BackupError> {
        let Some(Source { clients, token, masks_values }) = &self.0 else {
            return Err(Refused::new(RefusalCode::Unsupported, "this cluster does not support backups").into());
        };
        if *masks_values {
            let reason = "a backup contains all values, but this session masks them: use mask_values=false";
            return Err(Refused::new(RefusalCode::AccessDenied, reason).into());
        }
        if !spec.overwrite && spec.file.symlink_metadata().is_ok() {
            return up_to_date(clients, &spec).await.ok_or(BackupError::Exists);
        }
        let mut file = BackupWriter::new(spec.file)?;
        let (node, handle, begun) = begin(clients, &spec).await?;
        let BackupPart::Begun { meta: mut covers, summary } = begun else { return Err(unexpected(node).into()) };
        let _running = token.upgrade();
        for piece in 0.. {
            match part(node, handle.send_with_timeout(ControlRequest::ReadBackup { piece }, None, spec.timeout).await)?
            {
                BackupPart::Piece(bytes) => file.write(&bytes)?,
                BackupPart::End { size_bytes, checksum } => {
                    covers.size_bytes = size_bytes;
                    covers.checksum = checksum;
                    break;
                }
                BackupPart::Begun { .. } => return Err(unexpected(node).into()),
            }
        }
        let identity = handle.snapshot().identity.ok_or_else(|| unexpected(node))?;
        let (cluster, name) = identity.cluster.clone().ok_or_else(|| unexpected(node))?;
        let label = BackupLabel {
            cluster,
            name,
            node,
            machine: identity.machine.clone().unwrap_or_default(),
            summary,
            program: identity.version.clone(),
            taken_at_s: spec.taken_at_s,
        };
        Ok(file.finish(label, *covers, identity.provenance.ancestry.clone(), spec.overwrite)?)
    }
}

/// Returns the existing backup file if it matches the cluster's current state. This makes the
/// backup command idempotent.
async fn up_to_date(clients: &Clients, spec: &BackupSpec<'_>) -> Option<Backup> {
    let existing = spec.file.is_file().then(|| Backup::open(spec.file).ok()).flatten()?;
    let (_, handle, BackupPart::Begun { meta, .. }) = begin(clients, spec).await.ok()? else { return None };
    let current = (handle.snapshot().identity?.cluster.as_ref()?.0, meta.last, meta.chain);
    (current == (existing.label.cluster, existing.snapshot.last, existing.snapshot.chain)).then_some(existing)
}

/// Asks a node to start a backup, retrying until the timeout expires.
async fn begin(clients: &Clients, spec: &BackupSpec<'_>) -> Result<(NodeId, Arc<dyn NodeHandle>, BackupPart), Refused> {
    if !clients.can_back_up() {
        return Err(Refused::new(RefusalCode::Unsupported, NOT_ON_THIS_ENGINE));
    }
    let clock = clients.clock();
    let deadline = clock.now() + spec.timeout;
    let mut reason = match spec.via {
        Some(node) => Refused::new(
            RefusalCode::Unreachable,
            message!["{node} is not responding; run ", Advice::Status, " for details"],
        ),
        None => Refused::new(RefusalCode::NoLeader, FailureReason::NoLeaderInTime.message()),
    };
    loop {
        if let Some(refused) = clients.rollback().refusal() {
            return Err(refused);
        }
        let node = spec.via.or_else(|| clients.leader());
        if let Some((node, handle)) = node.and_then(|node| Some((node, clients.node(node)?))) {
            let left = deadline.saturating_duration_since(clock.now());
            match part(node, handle.send_with_timeout(ControlRequest::BeginBackup, None, left).await) {
                Ok(begun) => return Ok((node, handle, begun)),
                Err(refused) if refused.code == RefusalCode::AccessDenied => return Err(refused),
                Err(refused) => reason = refused,
            }
        }
        if clock.now() >= deadline {
            return Err(if spec.via.is_none() { clients.obstacle().unwrap_or(reason) } else { reason });
        }
        clock.sleep_until(clock.now() + RETRY_DELAY).await;
    }
}

/// Extracts the backup part from a node's reply.
fn part(node: NodeId, answered: ReplyResult) -> Result<BackupPart, Refused> {
    match answered {
        Ok(ControlReply::Backup(part)) => Ok(part),
        Ok(ControlReply::Refused { code, message: reason }) => Err(Refused::new(code, message!["{node}: ", reason])),
        Ok(ControlReply::Client(ClientOutcome::Busy { .. })) => {
            Err(Refused::new(RefusalCode::NotReady, format!("{node} is busy: try again")))
        }
        Ok(_) => Err(unexpected(node)),
        Err(error) => Err(Refused::new(RefusalCode::Unreachable, message!["{node}: ", error.message])),
    }
}

fn unexpected(node: NodeId) -> Refused {
    Refused::new(
        RefusalCode::Unsupported,
        format!("{node} sent an unexpected response: it may be running another version"),
    )
}
