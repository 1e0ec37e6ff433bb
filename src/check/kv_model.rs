//! A reference implementation of the key-value store that keeps every version (paper §8).
//!
//! The model stores each key's value after every index that changed it, so it can answer a read at
//! any index. The caller must apply each committed command exactly once, in log order.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::machine::kv::{KvCommand, KvQuery, KvReply};

/// A multi-version key-value store, indexed by log index.
#[derive(Clone, Debug, Default)]
pub(super) struct KvModel {
    keys: BTreeMap<Bytes, Vec<(u64, Option<Bytes>)>>,
}

impl KvModel {
    fn value_at(&self, key: &[u8], index: u64) -> Option<&Bytes> {
        let versions = self.keys.get(key)?;
        let after = versions.partition_point(|(at, _)| *at <= index);
        versions.get(after.checked_sub(1)?)?.1.as_ref()
    }

    /// Applies the command at `index` and returns the expected reply.
    pub(super) fn apply(&mut self, index: u64, command: &KvCommand) -> KvReply {
        let (key, value, reply) = match command {
            KvCommand::Set { key, value } => (key, Some(value.clone()), KvReply::Stored),
            KvCommand::Delete { key } => (key, None, KvReply::Deleted(self.value_at(key, index).is_some())),
            KvCommand::Cas { key, expected, new } => {
                let current = self.value_at(key, index).cloned();
                if current != *expected {
                    return KvReply::Swapped { swapped: false, current };
                }
                (key, Some(new.clone()), KvReply::Swapped { swapped: true, current: None })
            }
            KvCommand::Incr { key, delta } => {
                let number = self
                    .value_at(key, index)
                    .map_or(Some(0), |value| str::from_utf8(value).ok().and_then(|text| text.parse::<i64>().ok()));
                let Some(sum) = number.and_then(|number| number.checked_add(*delta)) else {
                    // Error texts are not compared, but their length counts toward the size limit
                    // on a session's cached replies.
                    return KvReply::Error("the value is not a whole number of 64 bits".to_owned());
                };
                (key, Some(Bytes::from(sum.to_string())), KvReply::Number(sum))
            }
        };
        self.keys.entry(key.clone()).or_default().push((index, value));
        reply
    }

    /// Returns the expected reply to `query` after everything up to `index` has been applied.
    pub(super) fn query(&self, index: u64, query: &KvQuery) -> KvReply {
        match query {
            KvQuery::Get { key } => KvReply::Value(self.value_at(key, index).cloned()),
            KvQuery::List { prefix, limit } => {
                let from = self.keys.range(prefix.clone()..).take_while(|(key, _)| key.starts_with(prefix));
                let mut found: Vec<_> = from
                    .filter_map(|(key, _)| Some((key.clone(), self.value_at(key, index)?.clone())))
                    .take(*limit as usize + 1)
                    .collect();
                let more = found.len() as u64 > *limit;
                found.truncate(*limit as usize);
                KvReply::Entries(found, more)
            }
        }
    }
}

/// Returns whether a reply matches the expected one. Any two errors match.
pub(super) fn replies_match(expected: &KvReply, actual: &KvReply) -> bool {
    match (expected, actual) {
        (KvReply::Error(_), KvReply::Error(_)) => true,
        (expected, actual) => expected == actual,
    }
}
