//! Membership changes, leadership transfer and backups.

use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use super::client::failure_reason;
use super::{Client, OperationError};
use crate::model::{Answer, MemberOperation, Operation};
use crate::raft::NodeId;
use crate::session::{BackupError, BackupSpec, Reply};
use crate::transport::address::{self, Purpose};

/// How long an operation waits for a leader, and how long a backup waits for each response.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Administers a cluster. Get one from [`ServerHandle::admin`](crate::ServerHandle::admin),
/// [`Cluster::admin`](crate::Cluster::admin) or [`Client::admin`].
///
/// The methods work through any node and return when the change has taken effect. A change that
/// would leave too few running voters is refused. Ids are never reused: a new node needs a higher
/// id than any member has had.
#[derive(Clone, Debug)]
pub struct ClusterAdmin {
    pub(super) client: Client,
}

fn validate_address(peer_address: impl Into<String>) -> Result<String, OperationError> {
    let address = peer_address.into();
    address::check(&address, Purpose::Advertise).map_err(|error| OperationError::Refused(error.to_string()))?;
    Ok(address)
}

pub(super) fn into_result(result: Reply) -> Result<(), OperationError> {
    match result {
        Ok(Answer::Done(_)) => Ok(()),
        Ok(Answer::TimedOut { message }) => Err(OperationError::TimedOut(message)),
        Ok(answer) => Err(OperationError::Refused(failure_reason(&answer))),
        Err(_) => Err(OperationError::Ended),
    }
}

impl ClusterAdmin {
    async fn operate(&self, operation: Operation) -> Result<(), OperationError> {
        self.client.session.settled_with_leader(TIMEOUT).await;
        self.client.arm().await.map_err(OperationError::Refused)?;
        into_result(self.client.session.request(operation, None).await)
    }

    pub(super) async fn change(&self, change: MemberOperation) -> Result<(), OperationError> {
        self.operate(Operation::Members(change)).await
    }

    /// Adds a server that was started with [`join`](crate::ServerBuilder::join). The server becomes
    /// a voter once it has caught up.
    pub async fn add_voter(&self, id: u64, peer_address: impl Into<String>) -> Result<(), OperationError> {
        self.change(MemberOperation::Add {
            node: NodeId(id),
            address: Some(validate_address(peer_address)?),
            learner: false,
        })
        .await
    }

    /// Adds a server that receives the log but does not vote.
    pub async fn add_learner(&self, id: u64, peer_address: impl Into<String>) -> Result<(), OperationError> {
        self.change(MemberOperation::Add {
            node: NodeId(id),
            address: Some(validate_address(peer_address)?),
            learner: true,
        })
        .await
    }

    /// Makes a learner a voter.
    pub async fn promote(&self, id: u64) -> Result<(), OperationError> {
        self.change(MemberOperation::Promote(NodeId(id))).await
    }

    /// Makes a voter a learner.
    pub async fn demote(&self, id: u64) -> Result<(), OperationError> {
        self.change(MemberOperation::Demote(NodeId(id))).await
    }

    /// Removes a member permanently. If it is running, it stops with
    /// [`NodeError::Halted`](crate::NodeError::Halted).
    pub async fn remove(&self, id: u64) -> Result<(), OperationError> {
        self.change(MemberOperation::Remove(NodeId(id))).await
    }

    /// Adds the server `new` and removes `old` in one step.
    pub async fn replace(&self, old: u64, new: u64, peer_address: impl Into<String>) -> Result<(), OperationError> {
        self.change(MemberOperation::Replace {
            old: NodeId(old),
            new: NodeId(new),
            address: Some(validate_address(peer_address)?),
        })
        .await
    }

    /// Makes a voter the leader.
    pub async fn transfer_leadership(&self, to: u64) -> Result<(), OperationError> {
        self.operate(Operation::Transfer(Some(NodeId(to)))).await
    }

    /// Writes a backup to a new file, like `raft-tui snapshot save`. The backup includes all
    /// acknowledged commands. [`ServerBuilder::restore`](crate::ServerBuilder::restore) starts a
    /// new cluster from that file.
    pub async fn backup(&self, file: impl AsRef<Path>) -> Result<(), OperationError> {
        let file = file.as_ref();
        let backups = &self.client.session.backups;
        let taken_at_s = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        let saved = backups.save(BackupSpec { file, overwrite: false, via: None, timeout: TIMEOUT, taken_at_s }).await;
        saved.map(drop).map_err(|error| {
            OperationError::Refused(match error {
                BackupError::Exists => format!("{} already exists; choose another name", file.display()),
                BackupError::File(error) => error.to_string(),
                BackupError::Refused(refused) => refused.message,
            })
        })
    }
}
