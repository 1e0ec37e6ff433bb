//! Lists the keys of the store in pages.
//!
//! The first page is a plain `LIST`. A later page has a separate format version, and so has one
//! that asks for a revision. Only etcd has revisions, so a node is never sent the latter.

use bytes::Bytes;

use super::command::{KvQuery, LIST_MAX};
use crate::util::codec;

/// The first byte of a query for a later page.
pub(super) const LATER_PAGE_FORMAT: u8 = 2;

/// The first byte of a query for a page at an earlier revision.
pub(super) const REVISION_PAGE_FORMAT: u8 = 3;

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
    /// The revision to read, from an earlier [`KvReply::EntriesAt`](super::KvReply::EntriesAt).
    pub(crate) revision: Option<i64>,
}

impl KvPage {
    /// Returns the query for the first page, with as many entries as fit.
    pub fn first(prefix: impl Into<Bytes>) -> Self {
        Self { prefix: prefix.into(), limit: LIST_MAX, after: None, revision: None }
    }

    /// Encodes the query.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        if let Some(revision) = self.revision {
            let fields = (REVISION_PAGE_FORMAT, &self.prefix, self.limit, &self.after, revision);
            return codec::encode(&fields).map_or_default(Bytes::from);
        }

        let Some(after) = &self.after else { return self.to_list().encode() };
        codec::encode(&(LATER_PAGE_FORMAT, &self.prefix, self.limit, after)).map_or_default(Bytes::from)
    }

    /// Returns the query for the first page of the same listing.
    pub(super) fn to_list(&self) -> KvQuery {
        KvQuery::List { prefix: self.prefix.clone(), limit: self.limit }
    }

    /// Returns the lowest key that the page can have.
    pub(crate) fn start(&self) -> Bytes {
        let Some(after) = &self.after else { return self.prefix.clone() };
        let successor = Bytes::from([after, &[0][..]].concat());
        successor.max(self.prefix.clone())
    }
}

impl KvQuery {
    /// Returns the page that the query asks for, if it is a listing.
    pub(crate) fn page(&self) -> Option<KvPage> {
        match self {
            Self::Get { .. } => None,
            Self::List { prefix, limit } => Some(KvPage { limit: *limit, ..KvPage::first(prefix.clone()) }),
            Self::Page(page) => Some(page.clone()),
        }
    }
}
