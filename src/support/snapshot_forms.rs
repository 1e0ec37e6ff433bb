//! Lets the store's own tests choose where a small snapshot is kept.

use std::path::Path;

use super::node_dirs::{Form, open};
use crate::storage::fjall::FjallStorage;

impl Form {
    pub(crate) fn apply(self, store: FjallStorage) -> FjallStorage {
        if self == Self::File { store.with_snapshot_files() } else { store }
    }

    pub(crate) fn open(self, dir: &Path) -> FjallStorage {
        self.apply(open(dir))
    }
}
