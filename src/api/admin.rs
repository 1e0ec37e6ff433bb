//! Membership changes, leadership transfer and backups.

use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use super::advice::for_library;
use super::failure::Failure;
use super::{Client, ErrorKind, OperationError};
use crate::model::{Answer, MemberOperation, Operation, RefusalCode};
use crate::raft::NodeId;
use crate::session::{BackupError, BackupSpec, Reply};
use crate::transport::address::{self, Purpose};

/// How long an operation waits for a leader, and how long a backup waits for each response.
const TIMEOUT: Duration = Duration::from_secs(10);

/// How long a node that adds itself waits to learn that a member has already added it.
const JOIN_GRACE: Duration = Duration::from_secs(1);

/// Administers a cluster. Get one from [`ServerHandle::admin`](crate::ServerHandle::admin),
/// [`Cluster::admin`](crate::Cluster::admin) or [`Client::admin`].
///
/// The methods work through any member and return when the change has taken effect. A change that
/// would leave too few running voters is refused. Ids are never reused: a new node needs a higher
/// id than any member has had.
#[derive(Clone, Debug)]
pub struct ClusterAdmin {
    pub(super) client: Client,
}

fn validate_address(peer_address: impl Into<String>) -> Result<String, OperationError> {
    let address = peer_address.into();
    address::check(&address, Purpose::Advertise)
        .map_err(|error| OperationError::Refused(Failure::new(ErrorKind::InvalidInput, error.to_string())))?;
    Ok(address)
}

impl ClusterAdmin {
    pub(super) fn result_of(&self, reply: Reply) -> Result<(), OperationError> {
        match reply {
            Ok(Answer::Done(_)) => Ok(()),
            Ok(Answer::TimedOut { message }) => Err(OperationError::TimedOut(for_library(&message))),
            Ok(answer) => Err(OperationError::Refused(self.client.failure(&answer))),
            Err(_) => Err(OperationError::Ended),
        }
    }

    async fn request(&self, operation: Operation) -> Result<Reply, OperationError> {
        self.client.session.settled_with_leader(TIMEOUT).await;
        self.client.arm().await.map_err(OperationError::Refused)?;
        Ok(self.client.session.request(operation, None).await)
    }

    pub(super) async fn change(&self, change: MemberOperation) -> Result<(), OperationError> {
        if let MemberOperation::Add { node, .. } | MemberOperation::Replace { new: node, .. } = &change
            && let Some(local) = &self.client.local
        {
            let can_add = local.wait_for(|status| status.id != node.0 || !status.voters.is_empty());
            tokio::time::timeout(JOIN_GRACE, can_add)
                .await
                .map_err(|_| OperationError::Refused(Failure::not_added()))?;
        }
        self.result_of(self.request(Operation::Members(change)).await?)
    }

    /// Adds a server that was started with [`join`](crate::ServerBuilder::join). The server becomes
    /// a voter once it has caught up. Call this through a current member: a node cannot add itself.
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

    /// Removes a member permanently. If it is running, it stops with an error of kind
    /// [`ErrorKind::Removed`].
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

    /// Makes a voter the leader. Succeeds without an election if it already leads.
    pub async fn transfer_leadership(&self, to: u64) -> Result<(), OperationError> {
        let reply = self.request(Operation::Transfer(Some(NodeId(to)))).await?;
        if matches!(reply, Ok(Answer::Refused { code: RefusalCode::Changed, .. }))
            && self.client.session.status(TIMEOUT).await.leader().is_some_and(|leader| leader.id.0 == to)
        {
            return Ok(());
        }
        self.result_of(reply)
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
                BackupError::Exists => Failure::new(
                    ErrorKind::InvalidInput,
                    format!("{} already exists; choose another name", file.display()),
                ),
                BackupError::File(error) => Failure::new(error.kind(), error.to_string()),
                BackupError::Refused(refusal) => self.client.failure(&refusal.into()),
            })
        })
    }
}
