//! Direct access to the node that a server embeds, without its control port.

use std::sync::{Arc, Weak};

use bytes::Bytes;
use tokio::sync::watch;

use super::advice::for_library;
use super::failure::Failure;
use super::{ErrorKind, Notifications, ServerStatus};
use crate::node::ClientOutcome;
use crate::node::driver::{ClientRequest, Report};
use crate::server::host::Host;
use crate::server::host::service::HostedNode;
use crate::transport::alarm::{AlarmKind, Problem};

#[derive(Clone)]
pub(super) struct LocalNode {
    reports: watch::Receiver<Option<Arc<Report>>>,
    /// Weak, so that a remaining handle does not keep the ports of a stopped server open.
    node: Weak<HostedNode>,
}

impl std::fmt::Debug for LocalNode {
    /// Omits the report, which contains commands.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LocalNode").finish_non_exhaustive()
    }
}

impl LocalNode {
    pub(super) fn new(host: &Host) -> Self {
        Self { reports: host.reports(), node: Arc::downgrade(host.node()) }
    }

    /// Returns the node's status, or the reason why it no longer runs.
    pub(super) fn status(&self) -> Result<ServerStatus, Failure> {
        let report = self.reports.borrow().clone();
        let running = report.filter(|report| report.halt.is_none() && self.reports.has_changed().is_ok());
        running.as_deref().map(ServerStatus::of).ok_or_else(|| self.stop_reason())
    }

    pub(super) fn events(&self) -> Notifications {
        Notifications::of_server(self.node.upgrade().map(|node| node.events.subscribe_to_all()))
    }

    fn stop_reason(&self) -> Failure {
        match self.reports.borrow().as_ref().and_then(|report| report.halt.as_ref()) {
            Some((message, reason)) => Failure::halted(*reason, message),
            None => Failure::new(ErrorKind::Stopped, "the server has stopped"),
        }
    }

    pub(super) async fn wait_for(&self, mut condition: impl FnMut(&ServerStatus) -> bool) -> Option<ServerStatus> {
        let mut reports = self.reports.clone();
        loop {
            let status = self.status().ok()?;
            if condition(&status) {
                return Some(status);
            }
            reports.changed().await.ok()?;
        }
    }

    /// Sends a read to the node, and returns the applied index and the reply.
    pub(super) async fn read(&self, request: ClientRequest) -> Result<(u64, Bytes), Failure> {
        let outcome = {
            let node = self.node.upgrade().ok_or_else(|| self.stop_reason())?;
            if let Some(Problem { kind, text, .. }) = node.exclusion() {
                let kind = match kind {
                    AlarmKind::Meeting { .. } => ErrorKind::NotReady,
                    AlarmKind::Superseded { .. } => ErrorKind::OtherCluster,
                    _ => ErrorKind::Storage,
                };
                return Err(Failure::new(kind, for_library(&text)));
            }
            node.request(request)
        };
        match outcome.await {
            Ok(ClientOutcome::Value { index, reply }) => Ok((index.0, reply)),
            Ok(ClientOutcome::Busy { .. }) => Err(Failure::new(ErrorKind::NotReady, "too many requests are waiting")),
            Ok(ClientOutcome::ReadFailed { reason }) => Err(Failure::new(
                reason.code().map_or(ErrorKind::TimedOut, ErrorKind::from_code),
                for_library(&reason.message()),
            )),
            Ok(_) | Err(_) => Err(self.stop_reason()),
        }
    }

    fn status_as_leader(&self) -> Result<ServerStatus, Failure> {
        let status = self.status()?;
        let message = match status.leader {
            _ if status.is_leader() => return Ok(status),
            Some(leader) => format!("n{} is not the leader, n{leader} is", status.id),
            None => format!("n{} is not the leader and does not know of one", status.id),
        };
        Err(Failure::new(ErrorKind::NotLeader, message))
    }

    pub(super) async fn barrier(&self) -> Result<ServerStatus, Failure> {
        let term = self.status_as_leader()?.term;
        let result = self.read(ClientRequest::Barrier).await;
        // A follower would also complete the request. The node reports a change of role before it
        // replies, so the same term before and after shows that it led throughout.
        let mut status = self.status_as_leader()?;
        if status.term != term {
            return Err(Failure::new(ErrorKind::NotLeader, format!("n{} no longer leads term {term}", status.id)));
        }
        let (applied, _) = result.map_err(|failure| match failure.kind {
            ErrorKind::TimedOut if status.applied_index < status.commit_index => {
                Failure::new(failure.kind, "the state machine has not applied all committed commands yet")
            }
            _ => failure,
        })?;
        // The reported indices can be older than the reply.
        for index in [&mut status.last_index, &mut status.commit_index, &mut status.applied_index] {
            *index = applied.max(*index);
        }
        Ok(status)
    }
}
