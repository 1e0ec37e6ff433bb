//! Display names for the members of other Raft implementations.
//!
//! The console identifies every member by a `NodeId`, which prints as `n3`. Other engines have
//! their own names, such as `cp-1`. Such a member gets an ID with `LABELED` set, and its name is
//! interned here, so that the ID prints as that name in every table, message and JSON document. IDs
//! contain a hash of the member's identity, so one table serves all clusters and recordings that a
//! process opens.

use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError, RwLock};

/// Only node IDs with this bit set can have a display name.
pub(crate) const LABELED: u64 = 1 << 63;

/// The maximum number of display names, which bounds memory use if a server keeps reporting new
/// members. IDs beyond the limit print as numbers.
const LABELS_MAX: usize = 1 << 16;

static LABELS: RwLock<BTreeMap<u64, Arc<str>>> = RwLock::new(BTreeMap::new());

/// Sets or changes the display name of an ID. The caller must sanitize the name.
pub(crate) fn set(id: u64, name: &str) {
    if id & LABELED == 0 || get(id).is_some_and(|known| &*known == name) {
        return;
    }
    let mut labels = LABELS.write().unwrap_or_else(PoisonError::into_inner);
    if labels.len() < LABELS_MAX || labels.contains_key(&id) {
        labels.insert(id, name.into());
    }
}

/// Returns the display name of an ID, if it has one.
pub(crate) fn get(id: u64) -> Option<Arc<str>> {
    if id & LABELED == 0 {
        return None;
    }
    LABELS.read().unwrap_or_else(PoisonError::into_inner).get(&id).cloned()
}

/// Returns the node ID that has this display name. A replaced member and its replacement may share
/// a name. In that case, returns the replacement's ID, which is the higher one.
pub(crate) fn find(name: &str) -> Option<u64> {
    LABELS
        .read()
        .unwrap_or_else(PoisonError::into_inner)
        .iter()
        .rfind(|(_, known)| &***known == name)
        .map(|(id, _)| *id)
}

/// Clears all names, so that members of the previous cluster aren't confused with the next one's.
pub(crate) fn clear() {
    LABELS.write().unwrap_or_else(PoisonError::into_inner).clear();
}
