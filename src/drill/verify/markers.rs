//! Keys that a drill writes only once.
//!
//! The regular clients overwrite their keys, which hides a write that the cluster has lost. A
//! marker that was acknowledged and is missing later is such a write.

use bytes::Bytes;

#[derive(Debug)]
pub(crate) struct Markers {
    prefix: String,
    sent: Vec<Bytes>,
    acknowledged: Vec<Bytes>,
}

impl Markers {
    pub(crate) const VALUE: Bytes = Bytes::from_static(b"1");

    pub(crate) const fn new(prefix: String) -> Self {
        Self { prefix, sent: Vec::new(), acknowledged: Vec::new() }
    }

    /// Returns the next key to write.
    pub(crate) fn begin(&mut self) -> Bytes {
        let key = Bytes::from(format!("{}-once-{:04}", self.prefix, self.sent.len()));
        self.sent.push(key.clone());
        key
    }

    pub(crate) fn acknowledge(&mut self, key: Bytes) {
        self.acknowledged.push(key);
    }

    pub(crate) fn sent(&self) -> &[Bytes] {
        &self.sent
    }

    /// Returns the keys that the cluster must have, oldest first.
    pub(crate) fn acknowledged(&self) -> &[Bytes] {
        &self.acknowledged
    }
}
