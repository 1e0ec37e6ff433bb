//! Writes a recording while it grows, so that a killed process leaves a readable file.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use super::file::RecordingError;
use super::{Block, FILE_LIMIT_BYTES, Recording};

/// How often a growing recording is saved. A killed process loses at most this much.
pub(crate) const SAVE_INTERVAL: Duration = Duration::from_secs(2);

/// The size at which a file is rewritten without the blocks that the recorder has dropped.
const REWRITE_BYTES: u64 = FILE_LIMIT_BYTES as u64 / 4 * 5;

/// Syncs on another thread, because recording must continue while the disk is slow.
#[derive(Debug, Default)]
pub(super) struct BackgroundSync(Option<JoinHandle<io::Result<()>>>);

impl BackgroundSync {
    /// Starts a sync unless one is running. Fails if the previous one failed.
    pub(super) fn start(&mut self, file: &File) -> io::Result<()> {
        if let Some(Ok(result)) = self.0.take_if(|sync| sync.is_finished()).map(JoinHandle::join) {
            result?;
        }
        if self.0.is_none() {
            let file = file.try_clone()?;
            self.0 = Some(thread::Builder::new().spawn(move || file.sync_data())?);
        }
        Ok(())
    }
}

/// Keeps one file up to date with a recording in memory.
#[derive(Debug, Default)]
pub(crate) struct GrowingFile {
    /// The second to last block in the file, and the offset of its end. The last may still grow.
    complete: Option<(Block, u64)>,
    sync: BackgroundSync,
}

impl GrowingFile {
    /// Writes what is new. Replaces the file if `recording` does not continue it, as after a rewind.
    pub(crate) fn update(&mut self, path: &Path, recording: &Recording) -> Result<(), RecordingError> {
        let Some((last, complete)) = recording.blocks.split_last() else { return Ok(()) };
        let saved = self.complete.take().filter(|(_, end)| *end < REWRITE_BYTES);
        let saved = saved.and_then(|(block, end)| Some((complete.iter().rposition(|it| *it == block)?, end)));
        if saved.is_none() {
            recording.save(path)?;
        }
        let mut write = || {
            let file = File::options().write(true).open(path)?;
            if let Some((position, end)) = saved {
                let bytes: Vec<_> = recording.blocks[position + 1..].iter().flat_map(Block::to_bytes).collect();
                file.write_all_at(&bytes, end)?;
                file.set_len(end + bytes.len() as u64)?;
                self.sync.start(&file)?;
            }
            file.metadata()
        };
        let length = write().map_err(RecordingError::io(path))?.len();
        self.complete = complete.last().cloned().zip(length.checked_sub(last.to_bytes().len() as u64));
        Ok(())
    }
}
