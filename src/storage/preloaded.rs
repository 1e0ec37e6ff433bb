//! A storage wrapper that loads the store early, so that the recovered state can be inspected
//! before the node starts.

use std::sync::Arc;

use super::{Loaded, Snapshots, Storage, StorageError};
use crate::raft::{Base, Persist};

pub(crate) struct Preloaded {
    store: Box<dyn Storage>,
    loaded: Option<Loaded>,
}

impl Preloaded {
    pub(crate) fn new(mut store: Box<dyn Storage>) -> Result<Self, StorageError> {
        Ok(Self { loaded: Some(store.load()?), store })
    }

    /// Returns the loaded state, or `None` once [`Storage::load`] has taken it.
    pub(crate) const fn loaded(&self) -> Option<&Loaded> {
        self.loaded.as_ref()
    }
}

impl Storage for Preloaded {
    fn load(&mut self) -> Result<Loaded, StorageError> {
        self.loaded.take().map_or_else(|| self.store.load(), Ok)
    }

    fn persist(&mut self, writes: &[Persist]) -> Result<(), StorageError> {
        self.store.persist(writes)
    }

    fn settle(&mut self) -> Result<(), StorageError> {
        self.store.settle()
    }

    fn idle(&mut self) -> Result<(), StorageError> {
        self.store.idle()
    }

    fn begin_quarantine(&mut self, reason: &str) -> Result<(), StorageError> {
        self.store.begin_quarantine(reason)
    }

    fn note_committed(&mut self, entry: Base) -> Result<(), StorageError> {
        self.store.note_committed(entry)
    }

    fn committed(&self) -> Option<Base> {
        self.store.committed()
    }

    fn damage(&self) -> Option<String> {
        self.store.damage()
    }

    fn end_quarantine(&mut self) -> Result<(), StorageError> {
        self.store.end_quarantine()
    }

    fn snapshots(&self) -> Arc<dyn Snapshots> {
        self.store.snapshots()
    }
}
