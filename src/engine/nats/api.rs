//! Transfers leadership on NATS, and implements key-value commands on a stream that the console
//! owns.
//!
//! Each key is a NATS subject, and its value is the subject's last message. JetStream does not
//! confirm reads with a majority, so a plain read may be stale. Each read therefore writes its
//! value back conditionally. That write succeeds only if the value is still the latest.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep, timeout};

use super::client::Connection;
use super::local::{STREAM, SUBJECTS};
use super::monitor::Monitor;
use super::read::peer_id;
use super::source::{Cluster, Server};
use crate::engine::polled::operable::EngineApi;
use crate::engine::polled::track::is_older;
use crate::machine::kv::{KvCommand, KvQuery, KvReply};
use crate::model::RefusalCode;
use crate::model::exchange::{ControlReply, RequestError};
use crate::model::request::ControlRequest;
use crate::node::ClientOutcome;
use crate::raft::{Index, LogPosition, NodeId};
use crate::session::member::{NOT_ON_THIS_ENGINE, ReplyFuture, reply_with, unsupported};
use crate::transport::address;
use crate::util::codec::from_base64;
use crate::util::sync::lock;
use crate::util::text::safe;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// A connection that has been idle for this long is not reused, because this client does not answer
/// the server's pings while idle.
const IDLE_TIMEOUT: Duration = Duration::from_secs(2);

const NO_GREETING: &str =
    "the login timed out; if the server has `handshake_first`, use a nats context with `tls_first`";

const TRANSFER_TIMEOUT: Duration = Duration::from_secs(12);
/// The JetStream error code for a subject that has no messages.
const NO_MESSAGE: u64 = 10_037;
/// The JetStream error codes for a conditional publish whose condition failed.
const CONFLICTS: [u64; 2] = [10_071, 10_164];
const ATTEMPTS: usize = 8;
const COMMANDS: &str = "on NATS, SET, DELETE, CAS and GET work only in a cluster started with --engine nats";

fn failed(was_sent: bool, reason: impl std::fmt::Display) -> RequestError {
    RequestError { was_sent, message: safe(&reason.to_string()).into() }
}

fn error_of(reply: &Value) -> Option<(u64, &str)> {
    let error = reply.get("error")?;
    Some((error["err_code"].as_u64().unwrap_or_default(), error["description"].as_str().unwrap_or_default()))
}

#[derive(Clone)]
pub(super) struct Api {
    cluster: Arc<Cluster>,
    address: String,
    idle: Arc<Mutex<Vec<(Connection, Instant)>>>,
}

impl Api {
    pub(super) fn new(cluster: &Arc<Cluster>, address: &str) -> Self {
        Self { cluster: Arc::clone(cluster), address: address.to_owned(), idle: Arc::default() }
    }

    async fn connection(&self) -> Result<Connection, RequestError> {
        lock(&self.idle).retain(|(_, since)| since.elapsed() < IDLE_TIMEOUT);
        if let Some((connection, _)) = lock(&self.idle).pop() {
            return Ok(connection);
        }
        let options = &self.cluster.options;
        let mut monitor = Monitor::new(options, &self.address);
        let settings = monitor.settings().await.map_err(|error| failed(false, error.message))?;
        let (routez, _) = monitor.routes().await.map_err(|error| failed(false, error.message))?;
        let server_ids: Vec<_> = routez.routes.into_iter().map(|route| route.remote_id).chain([settings.id]).collect();
        let port = settings.client_port;
        let address = format!("{}:{port}", address::host(&self.address));
        options.dialer.prepare(&[&address]).await;
        let opened = timeout(
            REQUEST_TIMEOUT + options.extra_time,
            Connection::open(options, &self.address, &address, &server_ids),
        )
        .await
        .unwrap_or_else(|_| Err(std::io::Error::other(NO_GREETING)));
        let unused = options.client_port.unused.as_ref().map_or_default(|it| format!("; {it}"));
        opened.map_err(|error| failed(false, format!("{address}: {error}{unused}")))
    }

    pub(super) async fn request(&self, subject: &str, headers: &str, body: &[u8]) -> Result<Value, RequestError> {
        let mut connection = self.connection().await?;
        let reply =
            timeout(REQUEST_TIMEOUT + self.cluster.options.extra_time, connection.request(subject, headers, body))
                .await;
        let reply = reply.map_err(|_| failed(true, "the request timed out"))?.map_err(|error| failed(true, error))?;
        lock(&self.idle).push((connection, Instant::now()));
        reply.ok_or_else(|| failed(false, "no server handles the request"))
    }

    /// Publishes `value`, or a deletion marker if it is `None`. If `after` is given, it must equal
    /// the subject's last sequence number. Otherwise, nothing is published and the result is
    /// `false`.
    async fn publish(&self, subject: &str, value: Option<&Bytes>, after: Option<u64>) -> Result<bool, RequestError> {
        let headers = after.map_or_default(|seq| format!("Nats-Expected-Last-Subject-Sequence: {seq}\r\n"));
        let body = value.map_or_else(|| b"-".to_vec(), |value| [b"+", &value[..]].concat());
        match error_of(&self.request(subject, &headers, &body).await?) {
            None => Ok(true),
            Some((code, _)) if after.is_some() && CONFLICTS.contains(&code) => Ok(false),
            Some((_, reason)) => Err(failed(true, reason)),
        }
    }

    /// Replaces the value of a key atomically, and returns the previous value.
    async fn update(
        &self,
        key: &[u8],
        change: impl Fn(Option<Bytes>) -> Option<Bytes>,
    ) -> Result<Option<Bytes>, RequestError> {
        let subject = subject_of(key);
        let get = format!("$JS.API.STREAM.MSG.GET.{STREAM}");
        for _ in 0..ATTEMPTS {
            let reply = self.request(&get, "", json!({"last_by_subj": subject}).to_string().as_bytes()).await;
            let reply = reply.map_err(|error| failed(false, error.message))?;
            if let Some((_, reason)) = error_of(&reply).filter(|(code, _)| *code != NO_MESSAGE) {
                return Err(failed(false, reason));
            }
            let data = reply["message"]["data"].as_str().and_then(from_base64).unwrap_or_default();
            let old = data.strip_prefix(b"+").map(Bytes::copy_from_slice);
            let seq = reply["message"]["seq"].as_u64().unwrap_or(0);
            if self.publish(&subject, change(old.clone()).as_ref(), Some(seq)).await? {
                return Ok(old);
            }
        }
        Err(failed(false, "other clients keep changing the key"))
    }

    async fn write(self, command: KvCommand) -> Result<ClientOutcome, RequestError> {
        let reply = match command {
            KvCommand::Set { key, value } => {
                self.publish(&subject_of(&key), Some(&value), None).await.map(|_| KvReply::Stored)?
            }
            KvCommand::Delete { key } => KvReply::Deleted(self.update(&key, |_| None).await?.is_some()),
            KvCommand::Cas { key, expected, new } => {
                let old = self.update(&key, |old| if old == expected { Some(new.clone()) } else { old }).await?;
                KvReply::Swapped { swapped: old == expected, current: old.clone().filter(|_| old != expected) }
            }
            KvCommand::Incr { .. } => {
                return Ok(ClientOutcome::NotApplied { reason: "INCR is not supported on NATS".into() });
            }
        };
        Ok(ClientOutcome::Applied { position: LogPosition::ZERO, reply: reply.encode() })
    }

    /// Asks the leader to step down, and waits until this server reports a new leader.
    async fn step_down(self, to: Option<String>) -> Result<String, RequestError> {
        let group = lock(&self.cluster.group).clone().unwrap_or_default();
        let settings = Monitor::new(&self.cluster.options, &self.address)
            .settings()
            .await
            .map_err(|error| failed(false, error.message))?;
        if to.is_some() && is_older(&settings.version, "2.11") {
            return Err(failed(false, "choosing the new leader needs NATS 2.11; use `step-down` instead"));
        }
        let (subject, account) = match &group.consumer {
            _ if group.stream.is_empty() => ("$JS.API.META.LEADER.STEPDOWN".to_owned(), &*settings.system_account),
            Some(consumer) => {
                (format!("$JS.API.CONSUMER.LEADER.STEPDOWN.{}.{consumer}", group.stream), &*group.account)
            }
            None => (format!("$JS.API.STREAM.LEADER.STEPDOWN.{}", group.stream), &*group.account),
        };
        let advised =
            |error: RequestError| failed(error.was_sent, format!("{}; this needs a user of {account}", error.message));
        // Check that the user belongs to the group's NATS account. Otherwise, the request could
        // affect a stream of the same name in the user's account.
        let user =
            self.request("$SYS.REQ.USER.INFO", "", b"").await.map_err(|error| advised(failed(false, error.message)))?;
        if user["data"]["account"] != account {
            return Err(advised(failed(false, "the user belongs to another account")));
        }
        let mut server = Server::new(&self.cluster, &self.address);
        let before =
            server.state().await.map_err(|error| failed(false, error.message))?.and_then(|(_, state)| state.leader);
        let body = to.as_ref().map_or_default(|to| json!({"placement": {"preferred": to}}).to_string());
        if let Some((_, reason)) = error_of(&self.request(&subject, "", body.as_bytes()).await.map_err(advised)?) {
            return Err(failed(false, reason));
        }
        let deadline = Instant::now() + TRANSFER_TIMEOUT;
        while Instant::now() < deadline {
            match (server.state().await.ok().flatten().and_then(|(_, state)| state.leader), &to) {
                (now, _) if now.is_none() || now == before => sleep(Duration::from_millis(100)).await,
                (now, Some(to)) if now != Some(peer_id(to)) => {
                    return Err(failed(true, format!("another server than {to} was elected")));
                }
                _ => return Ok(safe(&format!("{} leads {}", to.as_deref().unwrap_or("another server"), group.name()))),
            }
        }
        Err(failed(true, "the leader stepped down, but no other server has taken over"))
    }

    fn submit(&self, command: &[u8]) -> Box<dyn ReplyFuture> {
        if !self.cluster.is_launched() {
            return unsupported(COMMANDS);
        }
        let Ok(command) = KvCommand::decode(command) else {
            return unsupported(COMMANDS);
        };
        let written = self.clone().write(command);
        reply_with(async { Ok(written.await?.into()) })
    }

    fn read(&self, query: &[u8]) -> Box<dyn ReplyFuture> {
        if !self.cluster.is_launched() {
            return unsupported(COMMANDS);
        }
        let Ok(KvQuery::Get { key }) = KvQuery::decode(query) else {
            return unsupported(COMMANDS);
        };
        let api = self.clone();
        reply_with(async move {
            Ok(ClientOutcome::Value {
                index: Index::ZERO,
                reply: KvReply::Value(api.update(&key, |old| old).await?).encode(),
            }
            .into())
        })
    }

    fn transfer(&self, to: Option<NodeId>) -> Box<dyn ReplyFuture> {
        let moved = self.clone().step_down(to.map(|to| to.to_string()));
        reply_with(async {
            match moved.await {
                Err(RequestError { was_sent: false, message: reason }) => {
                    Ok(ControlReply::Refused { code: RefusalCode::NotReady, message: reason })
                }
                moved => moved.map(ControlReply::Done),
            }
        })
    }
}

impl EngineApi for Api {
    fn send(&self, request: ControlRequest) -> Box<dyn ReplyFuture> {
        match request {
            ControlRequest::Submit { command } => self.submit(&command),
            ControlRequest::Read { query, .. } => self.read(&query),
            ControlRequest::Transfer { to } => self.transfer(to),
            ControlRequest::InSession(_) => unsupported("NATS has no client sessions"),
            ControlRequest::Translate(_) => unsupported(COMMANDS),
            ControlRequest::ChangeMembers { .. } => {
                unsupported("NATS places replicas itself; use the `nats` command to change them")
            }
            _ => unsupported(NOT_ON_THIS_ENGINE),
        }
    }
}

fn subject_of(key: &[u8]) -> String {
    format!("{SUBJECTS}.k{}", data_encoding::HEXLOWER.encode(key))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subject_holds_the_key_in_lowercase_hexadecimal() {
        assert_eq!(subject_of(b"a.\0\xff"), format!("{SUBJECTS}.k612e00ff"));
    }
}
