//! An incremental hash of a state machine's contents.

use crate::util::codec;

/// A hash of a set of key-value pairs, for [`StateMachine::digest`](super::StateMachine::digest).
///
/// An update hashes only the pair that changed. The value depends only on the pairs that are
/// present, so `restore` can rebuild it in any order. It is the same on every platform and in every
/// release. It detects diverged replicas, but is not secure against forgery.
///
/// ```
/// use raft_tui::machine::StateDigest;
///
/// let mut digest = StateDigest::default();
/// digest.insert("city", "Porto");
/// // To change a value, remove the old pair.
/// digest.remove("city", "Porto");
/// digest.insert("city", "Oslo");
///
/// let mut restored = StateDigest::default();
/// restored.insert("city", "Oslo");
/// assert_eq!(digest.value(), restored.value());
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StateDigest(u128);

impl StateDigest {
    /// Adds a pair. For an element of a list, use its position as the key.
    pub fn insert(&mut self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) {
        self.0 = self.0.wrapping_add(pair_hash(key.as_ref(), value.as_ref()));
    }

    /// Removes a pair that was inserted earlier.
    pub fn remove(&mut self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) {
        self.0 = self.0.wrapping_sub(pair_hash(key.as_ref(), value.as_ref()));
    }

    /// Returns the hash, which is 0 for an empty set.
    #[must_use]
    pub const fn value(&self) -> u128 {
        self.0
    }
}

/// The key length is included so that (`ab`, `c`) and (`a`, `bc`) hash differently.
fn pair_hash(key: &[u8], value: &[u8]) -> u128 {
    codec::hash_of_parts(&[&(key.len() as u64).to_le_bytes(), key, value])
}
