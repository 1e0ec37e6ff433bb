//! An in-memory file system that records every operation, so that tests can enumerate crashes.
//!
//! A crash is a position in the operation trace plus an outcome for each unsynced write: kept,
//! lost, or torn at sector boundaries. Directory changes are durable once the directory is synced.
//! Until then, a crash may keep any prefix of them.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use crate::raft::rng::Rng;
use crate::storage::files::{FileHandle, Files};

#[derive(Clone, Debug)]
pub(crate) enum Op {
    Create { path: PathBuf, file: usize },
    Write { file: usize, offset: usize, bytes: Vec<u8> },
    Sync { file: usize },
    Rename { from: PathBuf, to: PathBuf },
    Remove { path: PathBuf },
    SyncDir { path: PathBuf },
}

/// The state of a disk: its file names and file contents.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Image {
    names: BTreeMap<PathBuf, usize>,
    files: BTreeMap<usize, Vec<u8>>,
}

impl Image {
    fn write(&mut self, file: usize, offset: usize, bytes: &[u8]) {
        let content = self.files.entry(file).or_default();
        if content.len() < offset + bytes.len() {
            content.resize(offset + bytes.len(), 0);
        }
        content[offset..offset + bytes.len()].copy_from_slice(bytes);
    }

    fn apply(&mut self, op: &Op) {
        match op {
            Op::Create { path, file } => {
                self.names.insert(path.clone(), *file);
                self.files.entry(*file).or_default();
            }
            Op::Write { file, offset, bytes } => self.write(*file, *offset, bytes),
            Op::Rename { from, to } => {
                if let Some(file) = self.names.remove(from) {
                    self.names.insert(to.clone(), file);
                }
            }
            Op::Remove { path } => {
                self.names.remove(path);
            }
            Op::Sync { .. } | Op::SyncDir { .. } => {}
        }
    }
}

impl Image {
    /// Applies the sectors of an unsynced write that survive a crash. `outcome` selects those
    /// sectors.
    fn apply_unsynced(&mut self, outcome: WriteOutcome, write: &Op) {
        let Op::Write { file, offset, bytes } = write else { return };
        for (at, sector) in bytes.chunks(SECTOR).enumerate() {
            let kept = match outcome {
                WriteOutcome::Kept => true,
                WriteOutcome::Lost => false,
                WriteOutcome::FirstSector => at == 0,
                WriteOutcome::EvenSectors => at % 2 == 0,
                WriteOutcome::AllButFirst => at != 0,
                WriteOutcome::Zeros => {
                    self.write(*file, offset + at * SECTOR, &vec![0; sector.len()]);
                    false
                }
            };
            if kept {
                self.write(*file, offset + at * SECTOR, sector);
            }
        }
    }
}

/// Returns the directory that must be synced to make `op` durable, if it changes a directory.
fn dir_to_sync(op: &Op) -> Option<&Path> {
    match op {
        Op::Create { path, .. } | Op::Remove { path } | Op::Rename { to: path, .. } => path.parent(),
        Op::Write { .. } | Op::Sync { .. } | Op::SyncDir { .. } => None,
    }
}

#[derive(Debug, Default)]
struct State {
    image: Image,
    trace: Vec<Op>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct RecordedFiles {
    start: Image,
    state: Arc<Mutex<State>>,
    /// The simulated boot ID, which increments on every power failure.
    boot: u128,
}

const SECTOR: usize = 512;

/// What a crash does to an unsynced write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum WriteOutcome {
    Kept,
    Lost,
    FirstSector,
    EvenSectors,
    AllButFirst,
    Zeros,
}

const WRITE_OUTCOMES: [WriteOutcome; 6] = [
    WriteOutcome::Kept,
    WriteOutcome::Lost,
    WriteOutcome::FirstSector,
    WriteOutcome::EvenSectors,
    WriteOutcome::AllButFirst,
    WriteOutcome::Zeros,
];

impl RecordedFiles {
    fn from_image(image: Image, boot: u128) -> Self {
        Self { start: image.clone(), state: Arc::new(Mutex::new(State { image, trace: Vec::new() })), boot }
    }

    /// Turns disk images into file systems as they would appear after a reboot.
    fn after_crash(&self, images: Vec<Image>) -> Vec<Self> {
        images.into_iter().map(|image| Self::from_image(image, self.boot + 1)).collect()
    }

    /// Returns the number of operations recorded so far.
    pub(crate) fn steps(&self) -> usize {
        self.state.lock().unwrap().trace.len()
    }

    /// Simulates a process crash after `steps` operations. The OS keeps all writes, synced or not.
    pub(crate) fn process_crash(&self, steps: usize) -> Self {
        let trace = self.state.lock().unwrap().trace[..steps].to_vec();
        let mut image = self.start.clone();
        for op in &trace {
            image.apply(op);
        }
        Self { start: self.start.clone(), state: Arc::new(Mutex::new(State { image, trace })), boot: self.boot }
    }

    /// Returns the durable image after `steps` operations, the unsynced writes, and the unsynced
    /// directory changes.
    fn unsynced(&self, steps: usize) -> (Image, Vec<Op>, Vec<Op>) {
        let trace = self.state.lock().unwrap().trace[..steps].to_vec();
        let mut durable = self.start.clone();
        let mut writes: Vec<Op> = Vec::new();
        let mut names: Vec<Op> = Vec::new();
        for op in trace {
            match &op {
                Op::Write { .. } => writes.push(op),
                Op::Create { file, .. } => {
                    durable.files.entry(*file).or_default();
                    names.push(op);
                }
                Op::Rename { .. } | Op::Remove { .. } => names.push(op),
                Op::Sync { file } => {
                    for write in writes.extract_if(.., |write| matches!(write, Op::Write { file: f, .. } if f == file))
                    {
                        durable.apply(&write);
                    }
                }
                Op::SyncDir { path } => {
                    for op in names.extract_if(.., |name| dir_to_sync(name) == Some(path)) {
                        durable.apply(&op);
                    }
                }
            }
        }
        (durable, writes, names)
    }

    /// Returns every disk state that a power failure after `steps` operations can leave.
    pub(crate) fn crashes(&self, steps: usize) -> Vec<Self> {
        let (durable, writes, names) = self.unsynced(steps);
        assert!(writes.len() <= 5, "{} writes without a sync are too many to try", writes.len());
        let mut images = Vec::new();
        for combination in 0..WRITE_OUTCOMES.len().pow(writes.len() as u32) {
            let mut image = durable.clone();
            let mut rest = combination;
            for write in &writes {
                image.apply_unsynced(WRITE_OUTCOMES[rest % WRITE_OUTCOMES.len()], write);
                rest /= WRITE_OUTCOMES.len();
            }
            for prefix_len in 0..=names.len() {
                let mut image = image.clone();
                names[..prefix_len].iter().for_each(|op| image.apply(op));
                if !images.contains(&image) {
                    images.push(image);
                }
            }
        }
        self.after_crash(images)
    }

    /// Like [`Self::crashes`], but returns a random sample if there are more than `limit` states.
    pub(crate) fn crashes_at_most(&self, steps: usize, limit: usize, rng: &mut Rng) -> Vec<Self> {
        let (durable, writes, names) = self.unsynced(steps);
        if WRITE_OUTCOMES.len().saturating_pow(writes.len() as u32).saturating_mul(names.len() + 1) <= limit {
            return self.crashes(steps);
        }
        let mut images = Vec::new();
        for _ in 0..limit {
            let mut image = durable.clone();
            for write in &writes {
                image.apply_unsynced(WRITE_OUTCOMES[rng.below(WRITE_OUTCOMES.len() as u64) as usize], write);
            }
            let prefix_len = rng.below(names.len() as u64 + 1) as usize;
            names[..prefix_len].iter().for_each(|op| image.apply(op));
            if !images.contains(&image) {
                images.push(image);
            }
        }
        self.after_crash(images)
    }

    /// Returns an independent copy of the disk, with all writes synced.
    pub(crate) fn copy(&self) -> Self {
        Self::from_image(self.state.lock().unwrap().image.clone(), self.boot)
    }

    /// Flips a bit at a random offset in a random file, and returns the path and offset.
    pub(crate) fn flip_random_bit(&self, rng: &mut Rng) -> (PathBuf, usize) {
        let (path, length) = {
            let image = &self.state.lock().unwrap().image;
            let files: Vec<_> = image.names.iter().filter(|(_, file)| !image.files[*file].is_empty()).collect();
            let (path, file) = files[rng.below(files.len() as u64) as usize];
            (path.clone(), image.files[file].len())
        };
        let at = rng.below(length as u64) as usize;
        self.flip_bit(&path, at);
        (path, at)
    }

    /// Flips a bit of the byte at `offset` in the given file.
    pub(crate) fn flip_bit(&self, path: &Path, offset: usize) {
        let mut state = self.state.lock().unwrap();
        let file = state.image.names[path];
        state.image.files.get_mut(&file).unwrap()[offset] ^= 0x10;
    }

    fn record(&self, op: Op) {
        let mut state = self.state.lock().unwrap();
        state.image.apply(&op);
        state.trace.push(op);
    }

    fn handle(&self, file: usize) -> Box<dyn FileHandle> {
        Box::new(RecordedHandle { files: self.clone(), file })
    }
}

impl Files for RecordedFiles {
    fn open(&self, path: &Path) -> io::Result<Box<dyn FileHandle>> {
        let file = self.state.lock().unwrap().image.names.get(path).copied();
        file.map(|file| self.handle(file)).ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    fn create(&self, path: &Path) -> io::Result<Box<dyn FileHandle>> {
        let file = self.state.lock().unwrap().image.files.len();
        self.record(Op::Create { path: path.to_owned(), file });
        Ok(self.handle(file))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        if !self.state.lock().unwrap().image.names.contains_key(from) {
            return Err(io::ErrorKind::NotFound.into());
        }
        self.record(Op::Rename { from: from.to_owned(), to: to.to_owned() });
        Ok(())
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.record(Op::Remove { path: path.to_owned() });
        Ok(())
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.record(Op::SyncDir { path: path.to_owned() });
        Ok(())
    }

    fn create_dir(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }

    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        let state = self.state.lock().unwrap();
        let within = state.image.names.keys().filter(|name| name.parent() == Some(path));
        Ok(within.filter_map(|name| Some(name.file_name()?.to_string_lossy().into_owned())).collect())
    }

    fn boot_id(&self) -> Option<u128> {
        Some(self.boot)
    }
}

#[derive(Debug)]
struct RecordedHandle {
    files: RecordedFiles,
    file: usize,
}

impl FileHandle for RecordedHandle {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        let state = self.files.state.lock().unwrap();
        let content = &state.image.files[&self.file];
        let from = (offset as usize).min(content.len());
        let length = buffer.len().min(content.len() - from);
        buffer[..length].copy_from_slice(&content[from..from + length]);
        Ok(length)
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.files.record(Op::Write { file: self.file, offset: offset as usize, bytes: bytes.to_vec() });
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        self.files.record(Op::Sync { file: self.file });
        Ok(())
    }
}
