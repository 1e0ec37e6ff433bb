//! Cryptographically secure random bytes from the operating system, for IDs, nonces and secrets.
//!
//! Elections, faults and simulations use the seeded `raft::rng` instead, so that they can replay.

/// Returns `N` random bytes.
///
/// # Panics
/// Panics if the operating system provides no randomness, since IDs and secrets would be unsafe.
#[must_use]
pub fn bytes<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).expect("the operating system provides random bytes");
    bytes
}

/// Returns a random 128-bit ID for a store, session or connection. Collisions are negligible.
///
/// # Panics
/// Panics under the same condition as [`bytes`].
pub(crate) fn id() -> u128 {
    u128::from_le_bytes(bytes())
}
