//! gRPC calls to one member, for all that goes beyond polling: keys, membership and maintenance.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use prost::Message;

use super::calls::{Cluster, INVALID_ARGUMENT, Member, PERMISSION_DENIED, UNAUTHENTICATED};
use crate::engine::polled::http::{Channel, GrpcStatus, Protocol};
use crate::engine::polled::reading::SourceError;
use crate::model::ConnectFailure;
use crate::model::exchange::RequestError;
use crate::model::narrate::safe;
use crate::util::sync::lock;

/// The most connections that are kept open between calls.
const IDLE_MAX: usize = 64;

#[derive(Clone)]
pub(super) struct Api {
    pub(super) member: Arc<Member>,
    idle: Arc<Mutex<Vec<Channel>>>,
}

impl From<SourceError> for RequestError {
    fn from(error: SourceError) -> Self {
        let is_unsent =
            matches!(error.failure, ConnectFailure::Refused | ConnectFailure::Timeout | ConnectFailure::Denied);
        Self { maybe_acted: !is_unsent, why: safe(&error.why) }
    }
}

impl From<GrpcStatus> for RequestError {
    fn from(status: GrpcStatus) -> Self {
        // Other errors leave the outcome open. Even "database space exceeded" can follow a write that was applied.
        let is_refused = matches!(status.code, INVALID_ARGUMENT | PERMISSION_DENIED | UNAUTHENTICATED)
            || status.message == "raft proposal dropped";
        Self { maybe_acted: !is_refused, why: safe(&status.message) }
    }
}

impl Api {
    pub(super) fn new(cluster: &Arc<Cluster>, address: &str) -> Self {
        Self { member: Member::new(cluster, address), idle: Arc::default() }
    }

    fn channel(&self) -> Channel {
        let open =
            || Channel::new(self.member.address.clone(), Protocol::Grpc, self.member.cluster.options.tls.clone(), "");
        lock(&self.idle).pop().unwrap_or_else(open)
    }

    /// Calls a method such as `KV/Put`.
    pub(super) async fn call<Reply: Message + Default>(
        &self,
        method: &str,
        request: &impl Message,
        within: Duration,
    ) -> Result<Reply, RequestError> {
        let mut channel = self.channel();
        let reply = self
            .member
            .unary(&mut channel, &format!("/etcdserverpb.{method}"), &request.encode_to_vec(), within)
            .await?;
        let mut idle = lock(&self.idle);
        idle.truncate(IDLE_MAX - 1);
        idle.push(channel);
        let message = reply.message()?.map_err(|status| match self.member.refusal(&status) {
            // Its advice is about logging in, and does not apply to the permissions on a key.
            error if error.failure == ConnectFailure::Denied && !method.starts_with("KV/") => RequestError::from(error),
            _ => status.into(),
        })?;
        Ok(Reply::decode(message).map_err(SourceError::malformed)?)
    }

    /// Calls a method that takes nothing and streams its reply. `within` limits each pause.
    pub(super) async fn stream(
        &self,
        method: &str,
        within: Duration,
        each: impl FnMut(&[u8]) -> Result<(), String>,
    ) -> Result<(), RequestError> {
        let mut channel = self.channel();
        let token = self.member.token(&mut channel, None).await?;
        let metadata: Vec<_> = token.iter().map(|token| ("token", token.as_str())).collect();
        Ok(channel.stream(&format!("/etcdserverpb.{method}"), &metadata, within, each).await??)
    }
}
