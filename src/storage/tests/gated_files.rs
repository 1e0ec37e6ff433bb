//! A wrapper around the real file system that lets a test observe or fail every modification.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::storage::files::{FileHandle, Files, OsFiles};

/// A hook that runs before each file modification. If the hook returns an error, the modification
/// fails. A `WriteZero` error leaves a partial write.
type Gate = Arc<dyn Fn(&Path) -> io::Result<()> + Send + Sync>;

#[derive(Clone)]
pub(crate) struct GatedFiles {
    gate: Gate,
}

impl std::fmt::Debug for GatedFiles {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("GatedFiles")
    }
}

impl GatedFiles {
    pub(crate) fn new(gate: impl Fn(&Path) -> io::Result<()> + Send + Sync + 'static) -> Self {
        Self { gate: Arc::new(gate) }
    }

    fn wrap(&self, path: &Path, handle: Box<dyn FileHandle>) -> Box<dyn FileHandle> {
        Box::new(GatedHandle { handle, path: path.to_owned(), gate: Arc::clone(&self.gate) })
    }
}

impl Files for GatedFiles {
    fn open(&self, path: &Path) -> io::Result<Box<dyn FileHandle>> {
        Ok(self.wrap(path, OsFiles.open(path)?))
    }
    fn create(&self, path: &Path) -> io::Result<Box<dyn FileHandle>> {
        (self.gate)(path)?;
        Ok(self.wrap(path, OsFiles.create(path)?))
    }
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        (self.gate)(to)?;
        OsFiles.rename(from, to)
    }
    fn remove(&self, path: &Path) -> io::Result<()> {
        (self.gate)(path)?;
        OsFiles.remove(path)
    }
    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        (self.gate)(path)?;
        OsFiles.sync_dir(path)
    }
    fn create_dir(&self, path: &Path) -> io::Result<()> {
        (self.gate)(path)?;
        OsFiles.create_dir(path)
    }
    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        OsFiles.list(path)
    }
}

struct GatedHandle {
    handle: Box<dyn FileHandle>,
    path: PathBuf,
    gate: Gate,
}

impl std::fmt::Debug for GatedHandle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("GatedHandle").field(&self.path).finish()
    }
}

impl FileHandle for GatedHandle {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        self.handle.read_at(offset, buffer)
    }
    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        if let Err(error) = (self.gate)(&self.path) {
            if error.kind() == io::ErrorKind::WriteZero {
                self.handle.write_at(offset, &bytes[..bytes.len() / 3])?;
            }
            return Err(error);
        }
        self.handle.write_at(offset, bytes)
    }
    fn sync(&self) -> io::Result<()> {
        (self.gate)(&self.path)?;
        self.handle.sync()
    }
}
