//! The names of members of other Raft implementations.
//!
//! The console identifies every member by a `NodeId`, which prints as `n3`. Other engines have names of their own, such as
//! `cp-1`. Such a member gets an id with [`LABELED`] set, and its name is interned here, so that the id prints as that name
//! in every table, message and JSON document. Ids contain a hash of the member's identity, so one table serves all clusters
//! and recordings that a process opens.

use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError, RwLock};

/// The bit that marks an id that may have a name.
pub const LABELED: u64 = 1 << 63;

/// Limits memory if a server reports ever new members. Further ids print as numbers.
const LABELS_MAX: usize = 1 << 16;

static LABELS: RwLock<BTreeMap<u64, Arc<str>>> = RwLock::new(BTreeMap::new());

/// Sets or changes the name of an id. The caller has sanitized the name.
pub fn set(id: u64, name: &str) {
    if id & LABELED == 0 || get(id).is_some_and(|known| &*known == name) {
        return;
    }
    let mut labels = LABELS.write().unwrap_or_else(PoisonError::into_inner);
    if labels.len() < LABELS_MAX || labels.contains_key(&id) {
        labels.insert(id, name.into());
    }
}

/// The name of an id, if it has one.
#[must_use]
pub fn get(id: u64) -> Option<Arc<str>> {
    if id & LABELED == 0 {
        return None;
    }
    LABELS.read().unwrap_or_else(PoisonError::into_inner).get(&id).cloned()
}

/// The id that has this name. Of a replaced member and its successor, that is the later one.
#[must_use]
pub fn find(name: &str) -> Option<u64> {
    LABELS
        .read()
        .unwrap_or_else(PoisonError::into_inner)
        .iter()
        .rfind(|(_, known)| &***known == name)
        .map(|(id, _)| *id)
}

/// Forgets all names, so that those of a cluster that was left cannot be mistaken for those of the next.
pub fn clear() {
    LABELS.write().unwrap_or_else(PoisonError::into_inner).clear();
}
