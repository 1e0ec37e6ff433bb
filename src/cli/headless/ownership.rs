//! Gives a data directory that root has created to the user who will run the node.
//!
//! Operators run `recover` and `snapshot restore` with sudo, but the service runs as an ordinary
//! user, and data files are readable only by their owner.

use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, Write};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{MetadataExt as _, fchown};
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use rustix::fs::{Dir, Mode, OFlags, open, openat};

use crate::cli::paths::resolved;
use crate::util::durable::is_system_entry;

/// The flags for opening a file to change its owner. Symbolic links are never followed, because the
/// new owner may control the parent directory and could plant one.
const OPEN_FLAGS: OFlags = OFlags::RDONLY.union(OFlags::NOFOLLOW).union(OFlags::NONBLOCK).union(OFlags::CLOEXEC);

/// A change of owner that is planned before the data directory is created, and applied afterwards.
pub(super) struct OwnerChange {
    /// The data directory, or the topmost directory that has to be created for it.
    tree: PathBuf,
    /// The directory whose owner is copied.
    reference: PathBuf,
    uid: u32,
    gid: u32,
}

impl OwnerChange {
    /// Plans to give `data_dir` the owner of `reference`, or of its nearest existing ancestor.
    /// Returns `None` unless this process runs as root and that owner is another user.
    pub(super) fn plan(data_dir: &Path, reference: &Path) -> Option<Self> {
        if !rustix::process::geteuid().is_root() {
            return None;
        }
        let reference = resolved(reference).ancestors().find(|path| path.exists())?.to_owned();
        let metadata = reference.metadata().ok().filter(|metadata| metadata.uid() != 0)?;
        let data_dir = resolved(data_dir);
        let tree = data_dir.ancestors().take_while(|path| !path.exists()).last().unwrap_or(&data_dir).to_owned();
        Some(Self { tree, reference, uid: metadata.uid(), gid: metadata.gid() })
    }

    /// Changes the owner and reports it.
    pub(super) fn apply(&self, out: &mut dyn Write) -> anyhow::Result<()> {
        let Self { tree, reference, uid, gid } = self;
        open(tree, OPEN_FLAGS, Mode::empty())
            .map_err(io::Error::from)
            .and_then(|directory| self.apply_to(&directory.into()))
            .with_context(|| {
                format!("the data in {} is complete, but you must change its owner to {uid}:{gid}", tree.display())
            })?;
        writeln!(out, "the new files belong to user {uid}, who owns {}", reference.display())?;
        Ok(())
    }

    fn apply_to(&self, file: &File) -> io::Result<()> {
        let metadata = file.metadata()?;
        if metadata.is_dir() {
            for entry in Dir::read_from(file)? {
                let entry = entry?;
                let name = OsStr::from_bytes(entry.file_name().to_bytes());
                if name != "." && name != ".." && !is_system_entry(name) {
                    self.apply_to(&openat(file, name, OPEN_FLAGS, Mode::empty())?.into())?;
                }
            }
        } else if metadata.nlink() > 1 {
            return Err(io::Error::other("it contains a hard link that raft-tui did not create"));
        }
        fchown(file, Some(self.uid), Some(self.gid))
    }
}
