//! A gRPC client for the key-value, membership and maintenance calls of one etcd member.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use prost::Message;

use super::calls::{Cluster, INVALID_ARGUMENT, Member, PERMISSION_DENIED, UNAUTHENTICATED};
use super::messages::{AnyResponse, MemberListResponse, RangeLength};
use crate::engine::polled::http::{Channel, GrpcCall, GrpcStatus};
use crate::engine::polled::reading::SourceError;
use crate::engine::polled::track::cluster_name;
use crate::model::ConnectFailure;
use crate::model::exchange::RequestError;
use crate::model::narrate::safe;
use crate::util::sync::lock;

pub(super) const STATUS: &str = "Maintenance/Status";
const VERIFY_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Clone)]
pub(super) struct Api {
    pub(super) member: Arc<Member>,
    /// All connections stay open. If a burst of calls closed some each time, the machine would run out of ports.
    idle: Arc<Mutex<Vec<Channel>>>,
    /// The expected cluster ID and member ID. If set, calls are sent only to a server with these
    /// IDs.
    expected: Option<(u64, u64)>,
}

impl From<SourceError> for RequestError {
    fn from(error: SourceError) -> Self {
        let is_unsent = matches!(
            error.failure,
            ConnectFailure::Refused | ConnectFailure::Timeout | ConnectFailure::Denied | ConnectFailure::Route
        );
        Self { was_sent: !is_unsent, message: safe(&error.message).into() }
    }
}

impl From<GrpcStatus> for RequestError {
    fn from(status: GrpcStatus) -> Self {
        // Only the errors below prove that the request had no effect. Even "database space
        // exceeded" can be returned for a write that was applied.
        let is_refused = matches!(status.code, INVALID_ARGUMENT | PERMISSION_DENIED | UNAUTHENTICATED)
            || status.message == "raft proposal dropped";
        Self { was_sent: !is_refused, message: safe(&status.message).into() }
    }
}

impl Api {
    pub(super) fn new(cluster: &Arc<Cluster>, address: &str) -> Self {
        Self { member: Member::new(cluster, address), idle: Arc::default(), expected: None }
    }

    /// Returns a client that verifies the server's IDs before each call, on the same connection.
    pub(super) fn expecting(&self, cluster_id: u64, member_id: u64) -> Self {
        Self { expected: Some((cluster_id, member_id)), ..self.clone() }
    }

    async fn channel(&self, method: &str) -> Result<Channel, RequestError> {
        let open = || self.member.cluster.channel(&self.member.address);
        let mut channel = lock(&self.idle).pop().unwrap_or_else(open);
        channel.is_pinned = false;
        if self.expected.is_some() && method != STATUS {
            let verified = self.call_on::<()>(&mut channel, STATUS, &(), VERIFY_TIMEOUT).await;
            verified.map_err(|error| RequestError { was_sent: false, ..error })?;
            channel.is_pinned = true;
        }
        Ok(channel)
    }

    fn check_sender(&self, method: &str, message: &[u8]) -> Result<(), SourceError> {
        let Some(expected) = self.expected else { return Ok(()) };
        let header = AnyResponse::decode(message).map_err(SourceError::malformed)?.header.unwrap_or_default();
        let other = match (header.cluster_id, header.member_id) {
            found if found == expected || (found == (0, 0) && method != STATUS) => return Ok(()),
            (cluster, _) if cluster != expected.0 => {
                format!("another cluster, {},", cluster_name("etcd", cluster.into()))
            }
            _ => "another member".to_owned(),
        };
        Err(SourceError::new(ConnectFailure::Other, format!("{other} responds at {}", self.member.address)))
    }

    async fn call_on<Reply: Message + Default>(
        &self,
        channel: &mut Channel,
        method: &str,
        request: &impl Message,
        timeout: Duration,
    ) -> Result<Reply, RequestError> {
        let reply =
            self.member.unary(channel, &format!("/etcdserverpb.{method}"), &request.encode_to_vec(), timeout).await?;
        let message = reply.message()?.map_err(|status| match self.member.refusal(&status) {
            // The error from `refusal` includes advice about logging in. Do not use it for `KV/`
            // calls, where a denial means that the user has no access to the key.
            error if error.failure == ConnectFailure::Denied && !method.starts_with("KV/") => RequestError::from(error),
            _ => status.into(),
        })?;
        self.check_sender(method, message)?;
        if method == "KV/Range" {
            RangeLength::check(message)?;
        }
        Ok(Reply::decode(message).map_err(SourceError::malformed)?)
    }

    /// Calls a method such as `KV/Put`.
    pub(super) async fn call<Reply: Message + Default>(
        &self,
        method: &str,
        request: &impl Message,
        timeout: Duration,
    ) -> Result<Reply, RequestError> {
        let mut channel = self.channel(method).await?;
        let reply = self.call_on(&mut channel, method, request, timeout).await;
        lock(&self.idle).push(channel);
        reply
    }

    pub(super) async fn member_list(&self, timeout: Duration) -> Result<MemberListResponse, RequestError> {
        let list: MemberListResponse = self.call("Cluster/MemberList", &(), timeout).await?;
        list.check_size()?;
        Ok(list)
    }

    /// Calls a streaming method with an empty request, and passes each message to `each`. `timeout`
    /// limits each wait for more data, not the whole call.
    pub(super) async fn stream(
        &self,
        method: &str,
        timeout: Duration,
        each: impl FnMut(&[u8]) -> Result<(), String>,
    ) -> Result<(), RequestError> {
        let mut channel = self.channel(method).await?;
        let token = self.member.token(&mut channel, None).await?;
        let call =
            GrpcCall { method: &format!("/etcdserverpb.{method}"), token: token.as_ref(), ..GrpcCall::default() };
        Ok(channel.stream(call, timeout, each).await??)
    }
}
