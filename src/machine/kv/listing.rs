//! Lists the keys of the store in pages.
//!
//! The first page is a plain `LIST`, which every release serves. A later page has a format version
//! of its own, so that an older store refuses it instead of repeating the first page.

use bytes::Bytes;

use super::command::{KvError, KvQuery, LIST_MAX, check_sizes};
use super::print_word;
use crate::util::codec;

/// The first byte of a query for a later page.
const LATER_PAGE_FORMAT: u8 = 2;

/// A query for one page of the entries whose keys start with a prefix.
///
/// The reply is [`KvReply::Entries`](super::KvReply::Entries). If it says that more remain, set
/// `after` to its last key and ask again. Each page is a separate read, so a listing sees every key
/// that exists throughout, but is no snapshot of one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct KvPage {
    /// The prefix of the keys to list. An empty prefix matches all keys.
    pub prefix: Bytes,
    /// The maximum number of entries, from 1 to [`LIST_MAX`]. A page of large values has fewer.
    pub limit: u64,
    /// The key after which the page starts. It need not exist.
    pub after: Option<Bytes>,
}

impl KvPage {
    /// Returns the query for the first page, with as many entries as fit.
    pub fn first(prefix: impl Into<Bytes>) -> Self {
        Self { prefix: prefix.into(), limit: LIST_MAX, after: None }
    }

    /// Encodes the query.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let Some(after) = &self.after else { return self.to_list().encode() };
        codec::encode(&(LATER_PAGE_FORMAT, &self.prefix, self.limit, after)).map(Bytes::from).unwrap_or_default()
    }

    fn to_list(&self) -> KvQuery {
        KvQuery::List { prefix: self.prefix.clone(), limit: self.limit }
    }

    /// Returns the lowest key that the page can have.
    pub(crate) fn start(&self) -> Bytes {
        let Some(after) = &self.after else { return self.prefix.clone() };
        let successor = Bytes::from([after, &[0][..]].concat());
        successor.max(self.prefix.clone())
    }
}

/// Any query that the store answers. [`KvQuery`] cannot grow, because programs match it exhaustively.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Query {
    Get(Bytes),
    Page(KvPage),
}

impl From<KvQuery> for Query {
    fn from(query: KvQuery) -> Self {
        match query {
            KvQuery::Get { key } => Self::Get(key),
            KvQuery::List { prefix, limit } => Self::Page(KvPage { prefix, limit, after: None }),
        }
    }
}

impl Query {
    pub(super) fn encode(self) -> Bytes {
        match self {
            Self::Get(key) => KvQuery::Get { key }.encode(),
            Self::Page(page) => page.encode(),
        }
    }

    /// Decodes a query and checks its limits.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, KvError> {
        let Some((&LATER_PAGE_FORMAT, body)) = bytes.split_first() else {
            return KvQuery::decode(bytes).map(Self::from);
        };
        let (prefix, limit, after): (Bytes, u64, Bytes) = codec::decode(body).map_err(|_| KvError::Malformed)?;
        check_sizes(&after, &[])?;
        let page = KvPage { prefix, limit, after: Some(after) };
        page.to_list().check_limits()?;
        Ok(Self::Page(page))
    }

    pub(super) fn print(self, cells: usize) -> String {
        match self {
            Self::Get(key) => KvQuery::Get { key }.print(cells),
            Self::Page(KvPage { prefix, limit, after: Some(after) }) => {
                format!("LIST {} {limit} AFTER {}", print_word(&prefix, cells), print_word(&after, cells))
            }
            Self::Page(page) => page.to_list().print(cells),
        }
    }
}

/// Adds the remedy to the error with which an older store refuses a later page.
pub(super) fn explain_refusal(reason: &str) -> String {
    if reason == KvError::Version(LATER_PAGE_FORMAT).to_string() {
        format!("{reason}: listing after a key needs raft-tui 0.5.0 or later, so upgrade the node")
    } else {
        reason.to_owned()
    }
}
