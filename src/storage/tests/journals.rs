//! A minimal database for simulated disks: a single journal of batches with chained checksums.
//!
//! Like fjall, it silently truncates the journal at the first record that it cannot parse. The
//! store's mark and hash chain must detect any resulting loss.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use crate::storage::StorageError;
use crate::storage::files::{FileHandle, Files};
use crate::storage::fjall::{EachEntry, Engine, EngineError, KeyValues, Space, WriteBatch};
use crate::util::codec;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::recorded_files::RecordedFiles;

/// An [`Engine`] that keeps its journals on a simulated disk.
#[derive(Clone, Debug)]
pub(crate) struct Journals(pub RecordedFiles);

struct Journal {
    path: PathBuf,
    handle: Box<dyn FileHandle>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    end: u64,
    checksum: u64,
    content: BTreeMap<(Space, Vec<u8>), Vec<u8>>,
}

const HEADER_BYTES: usize = 12;

impl State {
    /// Applies the record at the start of `bytes`. Returns `false` if it is incomplete or corrupt.
    fn replay(&mut self, bytes: &[u8]) -> bool {
        let Some((length, rest)) = bytes.split_first_chunk::<4>() else { return false };
        let Some((checksum, rest)) = rest.split_first_chunk::<8>() else { return false };
        let Some(payload) = rest.get(..u32::from_le_bytes(*length) as usize) else { return false };
        let found = xxh3_64_with_seed(payload, self.checksum);
        if payload.is_empty() || found != u64::from_le_bytes(*checksum) {
            return false;
        }
        let batch: Vec<(bool, Vec<u8>, Option<Vec<u8>>)> = codec::decode(payload).unwrap();
        for (is_log, key, value) in batch {
            let key = (if is_log { Space::Log } else { Space::Meta }, key);
            match value {
                Some(value) => self.content.insert(key, value),
                None => self.content.remove(&key),
            };
        }
        self.checksum = found;
        self.end += (HEADER_BYTES + payload.len()) as u64;
        true
    }
}

fn file(path: &Path) -> PathBuf {
    path.join("journal")
}

fn failed(path: &Path) -> impl Fn(std::io::Error) -> StorageError {
    move |source| StorageError::Io { doing: "writing", path: path.to_owned(), source }
}

impl Engine for Journals {
    fn create(&self, path: &Path) -> Result<Box<dyn KeyValues>, StorageError> {
        let path = file(path);
        let new = path.with_extension("new");
        let handle = self.0.create(&new).map_err(failed(&path))?;
        self.0.rename(&new, &path).map_err(failed(&path))?;
        self.0.sync_dir(path.parent().unwrap()).map_err(failed(&path))?;
        Ok(Box::new(Journal { path, handle, state: Mutex::default() }))
    }

    fn open(&self, path: &Path) -> Result<Result<Box<dyn KeyValues>, String>, StorageError> {
        let path = file(path);
        let Ok(handle) = self.0.open(&path) else { return Ok(Err("the log's database is missing".to_owned())) };
        let mut bytes = vec![0; 1 << 20];
        let length = handle.read_at(0, &mut bytes).map_err(failed(&path))?;
        let mut state = State::default();
        while state.replay(&bytes[state.end as usize..length]) {}
        Ok(Ok(Box::new(Journal { path, handle, state: Mutex::new(state) })))
    }
}

impl KeyValues for Journal {
    fn commit(&self, batch: WriteBatch) -> Result<(), StorageError> {
        let mut state = self.state.lock().unwrap();
        let batch: Vec<_> =
            batch.iter().map(|(space, key, value)| (*space == Space::Log, &key[..], value.as_deref())).collect();
        let payload = codec::encode(&batch).unwrap();
        let checksum = xxh3_64_with_seed(&payload, state.checksum);
        let record = [&(payload.len() as u32).to_le_bytes()[..], &checksum.to_le_bytes(), &payload].concat();
        self.handle.write_at(state.end, &record).map_err(failed(&self.path))?;
        self.handle.sync().map_err(failed(&self.path))?;
        assert!(state.replay(&record), "the record just written should be valid");
        Ok(())
    }

    /// Does nothing, since this journal is never compacted.
    fn discard(&self, _: u64) -> Result<(), StorageError> {
        Ok(())
    }

    fn meta(&self, key: &str) -> Result<Option<Vec<u8>>, EngineError> {
        let state = self.state.lock().unwrap();
        Ok(state.content.get(&(Space::Meta, key.as_bytes().to_vec())).cloned())
    }

    fn log(&self, first: u64, last: u64, each: &mut EachEntry<'_>) {
        let state = self.state.lock().unwrap();
        let [first, last] = [first, last].map(|index| (Space::Log, index.to_be_bytes().to_vec()));
        for ((_, key), value) in state.content.range(first..=last) {
            if !each(Ok((key, value))) {
                return;
            }
        }
    }
}
