//! Generates incompressible random values, which are the same in every run.
//!
//! Values are slices of a shared pool, so they add almost nothing to the clients' CPU time.

use bytes::Bytes;
use raft_tui::raft::rng::Rng;

/// The size of the pool of random bytes. It is much larger than a compressor's window, so that
/// values cut from it stay incompressible.
const POOL_BYTES: usize = 4 << 20;

/// A source of values; clones share the bytes.
#[derive(Clone, Debug)]
pub(crate) struct Values {
    pool: Bytes,
    value_bytes: usize,
    rng: Rng,
}

impl Values {
    pub(crate) fn new(value_bytes: u64) -> Self {
        let mut rng = Rng::new(1);
        let pool: Vec<u8> = (0..POOL_BYTES / 8).flat_map(|_| rng.next_u64().to_le_bytes()).collect();
        Self { pool: pool.into(), value_bytes: value_bytes as usize, rng }
    }

    /// Returns a generator for `client` that shares the pool but yields different values.
    pub(crate) fn fork(&self, client: u64) -> Self {
        Self { rng: self.rng.fork(client), ..self.clone() }
    }

    pub(crate) fn next(&mut self) -> Bytes {
        let first = self.rng.below((self.pool.len() - self.value_bytes) as u64) as usize;
        self.pool.slice(first..first + self.value_bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_have_requested_size_and_differ_across_writes_and_clients() {
        let values = Values::new(256);
        let mut one = values.fork(1);
        let mut other = values.fork(2);
        let all = [one.next(), one.next(), other.next(), other.next()];
        assert!(all.iter().all(|value| value.len() == 256));
        let different: std::collections::BTreeSet<_> = all.iter().collect();
        assert_eq!(different.len(), 4);
        assert_eq!(all[0], values.fork(1).next(), "each run writes the same");
    }
}
