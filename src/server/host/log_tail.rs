//! Describes a node's newest entries for consoles.

use std::sync::{Arc, Mutex};

use crate::machine::CommandSet;
use crate::model::LogEntry;
use crate::raft::Entry;
use crate::util::sync::lock;

/// A cache of log entry descriptions. Consoles poll many times per second, but each entry is
/// described only once.
#[derive(Default)]
pub(super) struct LogTail(Mutex<Arc<[LogEntry]>>);

impl LogTail {
    pub(super) fn describe(&self, entries: &[Entry], commands: &dyn CommandSet) -> Arc<[LogEntry]> {
        let mut cached = lock(&self.0);
        if !entries.iter().map(Entry::position).eq(cached.iter().map(|entry| entry.position)) {
            let describe = |entry: &Entry| {
                let before = cached.iter().find(|cached| cached.position == entry.position());
                before.cloned().unwrap_or_else(|| LogEntry::describe(entry, commands))
            };
            *cached = entries.iter().map(describe).collect();
        }
        Arc::clone(&cached)
    }
}
