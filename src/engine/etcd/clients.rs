//! Translates the console's key-value commands into etcd's `Put`, `DeleteRange`, `Txn` and `Range`.
//!
//! etcd reports the revision of a write, but not its log index. Results therefore use index 0,
//! which no real entry has.

use std::time::Duration;

use bytes::Bytes;

use super::api::Api;
use super::messages::{
    Compare, DeleteResponse, KeyRange, PutRequest, PutResponse, RangeResponse, RequestOp, ResponseHeader, TxnRequest,
    TxnResponse,
};
use crate::engine::polled::limits;
use crate::engine::polled::operable::EngineApi;
use crate::machine::kv::{KvCommand, KvQuery, KvReply};
use crate::model::ReadLevel;
use crate::model::exchange::RequestError;
use crate::model::request::ControlRequest;
use crate::node::ClientOutcome;
use crate::raft::{Index, LogPosition};
use crate::session::member::{NOT_ON_THIS_ENGINE, ReplyFuture, USE_CTL_MEMBER, reply_with, unsupported};

/// The request timeout. Without it, a partitioned etcd leader would hold a request for seven
/// seconds, even though a new leader is elected sooner.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// The values of `Compare.target`, which selects whether a transaction compares a key's version or
/// its value.
const TARGET_VERSION: i32 = 0;
const TARGET_VALUE: i32 = 3;

const COMMANDS: &str = "on etcd, the commands are SET, DELETE, CAS, GET and LIST";
const COMPACTED: &str = "etcd has compacted the revision at which the listing began; run it again";

/// Returns the smallest key that is greater than all keys with `prefix`. In etcd, a single zero
/// byte means that there is no upper bound.
fn prefix_end(prefix: &[u8]) -> Bytes {
    prefix
        .iter()
        .rposition(|byte| *byte < u8::MAX)
        .map_or_else(|| vec![0], |at| [&prefix[..at], &[prefix[at] + 1]].concat())
        .into()
}

impl Api {
    fn key(&self, key: &[u8]) -> Bytes {
        [self.member.cluster.options.key_prefix.as_bytes(), key].concat().into()
    }

    async fn write(self, command: KvCommand) -> Result<ClientOutcome, RequestError> {
        let put = |key: &Bytes, value| PutRequest { key: self.key(key), value };
        let only = |key: &Bytes| KeyRange { key: self.key(key), ..KeyRange::default() };
        let (header, reply): (Option<ResponseHeader>, _) = match command {
            KvCommand::Set { key, value } => {
                (self.call::<PutResponse>("KV/Put", &put(&key, value), REQUEST_TIMEOUT).await?.header, KvReply::Stored)
            }
            KvCommand::Delete { key } => {
                let reply: DeleteResponse = self.call("KV/DeleteRange", &only(&key), REQUEST_TIMEOUT).await?;
                (reply.header, KvReply::Deleted(reply.deleted > 0))
            }
            KvCommand::Cas { key, expected, new } => {
                let target = if expected.is_some() { TARGET_VALUE } else { TARGET_VERSION };
                let request = TxnRequest {
                    compare: vec![Compare {
                        target,
                        key: self.key(&key),
                        version: expected.is_none().then_some(0),
                        value: expected,
                    }],
                    success: vec![RequestOp { range: None, put: Some(put(&key, new)) }],
                    failure: vec![RequestOp { range: Some(only(&key)), put: None }],
                };
                let TxnResponse { header, succeeded, response } =
                    self.call("KV/Txn", &request, REQUEST_TIMEOUT).await?;
                let found = response.and_then(|response| response.range?.found).map(|pair| pair.value);
                (header, KvReply::Swapped { swapped: succeeded, current: found })
            }
            KvCommand::Incr { .. } => return Ok(ClientOutcome::NotApplied { reason: COMMANDS.into() }),
        };
        Ok(ClientOutcome::Applied {
            position: LogPosition::new(0, header.unwrap_or_default().raft_term),
            reply: reply.encode(),
        })
    }

    /// Reads a range. etcd limits a page only by its keys, so this asks for fewer until it fits.
    async fn range(&self, mut range: KeyRange) -> Result<RangeResponse, RequestError> {
        loop {
            match self.call("KV/Range", &range, REQUEST_TIMEOUT).await {
                Err(error) if range.limit > 1 && error == limits::DATA.too_large().into() => {
                    range.limit = range.limit.div_ceil(8);
                }
                reply => return reply,
            }
        }
    }

    async fn query(self, query: KvQuery, level: ReadLevel) -> Result<ClientOutcome, RequestError> {
        let mut range = KeyRange { serializable: level == ReadLevel::Local, ..KeyRange::default() };
        if let KvQuery::Get { key } = &query {
            range.key = self.key(key);
        }
        let page = query.page();
        if let Some(page) = &page {
            // etcd rejects an empty key, so start at `\0` or later. It treats a limit of 0 as
            // unlimited, so use at least 1.
            range.key = self.key(&page.start()).max(Bytes::from_static(&[0]));
            range.range_end = prefix_end(&self.key(&page.prefix));
            range.limit = page.limit.max(1);
            range.revision = page.revision.unwrap_or_default();
        }

        let RangeResponse { header, mut kvs, more } = match self.range(range).await {
            // The revision is gone permanently, so another attempt would fail too.
            Err(error) if error.message.contains("has been compacted") => {
                return Ok(ClientOutcome::NotApplied { reason: COMPACTED.into() });
            }
            response => response?,
        };

        let prefix = self.key(&[]).len();
        let reply = match page {
            None => KvReply::Value(kvs.pop().map(|pair| pair.value)),
            Some(page) => KvReply::EntriesAt {
                // The header has the current revision, even if an earlier one was read.
                revision: page.revision.unwrap_or_else(|| header.unwrap_or_default().revision),
                leased: kvs.iter().filter(|pair| pair.lease != 0).count(),
                entries: kvs.into_iter().map(|it| (it.key.slice(prefix.min(it.key.len())..), it.value)).collect(),
                more,
            },
        };
        Ok(ClientOutcome::Value { index: Index::ZERO, reply: reply.encode() })
    }

    fn submit(&self, command: &[u8]) -> Box<dyn ReplyFuture> {
        let command = match KvCommand::decode(command) {
            Ok(command) => command,
            Err(error) => return unsupported(&error.to_string()),
        };
        let written = self.clone().write(command);
        reply_with(async { Ok(written.await?.into()) })
    }

    fn read(&self, query: &[u8], level: ReadLevel) -> Box<dyn ReplyFuture> {
        let query = match KvQuery::decode(query) {
            Ok(query) => query,
            Err(error) => return unsupported(&error.to_string()),
        };
        let read = self.clone().query(query, level);
        reply_with(async { Ok(read.await?.into()) })
    }
}

impl EngineApi for Api {
    fn send(&self, request: ControlRequest) -> Box<dyn ReplyFuture> {
        match request {
            ControlRequest::Submit { command } => self.submit(&command),
            ControlRequest::Read { query, level } => self.read(&query, level),
            ControlRequest::Transfer { to } => self.transfer(to),
            ControlRequest::InSession(_) => unsupported("etcd has no client sessions"),
            ControlRequest::Translate(_) => unsupported(COMMANDS),
            ControlRequest::ChangeMembers { .. } => unsupported(USE_CTL_MEMBER),
            _ => unsupported(NOT_ON_THIS_ENGINE),
        }
    }
}
