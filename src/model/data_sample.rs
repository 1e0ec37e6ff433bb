//! A few keys of a node's state machine, so that a demo can show what is replicated.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::util::text::{clip, safe};

/// The maximum width of a key or a value, in terminal cells.
const WORD_CELLS: usize = 20;

/// The first keys of a node's own copy of the data, as of its last applied entry.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataSample {
    /// The keys with their values, as display text.
    pub pairs: Arc<[(String, String)]>,
}

impl DataSample {
    /// The most keys in a sample.
    pub(crate) const KEYS_MAX: usize = 8;

    /// Creates a sample whose texts are short and safe to show.
    pub(crate) fn new(pairs: &[(String, String)]) -> Self {
        let word = |text: &String| clip(&safe(text), WORD_CELLS);
        Self { pairs: pairs.iter().take(Self::KEYS_MAX).map(|(key, value)| (word(key), word(value))).collect() }
    }

    pub(crate) fn value(&self, key: &str) -> Option<&str> {
        self.pairs.iter().find(|(known, _)| known == key).map(|(_, value)| value.as_str())
    }

    /// Returns whether the node has no other keys than these.
    pub(crate) fn is_complete(&self) -> bool {
        self.pairs.len() < Self::KEYS_MAX
    }
}
