//! Files that hold secrets: tokens and private keys. They are used only where nobody else could read or change them.
//!
//! A file belongs to its user or to root and has mode 0600 or less. Its group may read it too if nobody but root may
//! write it: Kubernetes mounts secrets with 0440, and Debian keeps keys as `root:ssl-cert` with 0640.
//! Symbolic links are followed, and the file behind them is judged; a pipe of one's
//! own, as shells make for `<(…)`, is as good as a file.
//!
//! Kept true: what is judged is what is read, whatever is renamed meanwhile; a pipe in which nobody writes stops nobody.
//! Not here: what is in the files (`server/control/tokens.rs`, `transport/tls.rs`).

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::path::Path;

use rustix::fs::OFlags;

use super::input;

/// Why a file is not used.
#[derive(Debug)]
pub enum Unusable {
    /// It cannot be opened or read.
    Io(io::Error),
    /// Others could have read or changed it; the rest of a sentence about it, with what helps.
    Open(&'static str),
}

const OPEN: &str = "can be read or written by others: chmod 600 it (or 440 for read-only group access; in \
 Kubernetes, set `defaultMode: 0440`), and replace the secret if others may have read it";

impl From<io::Error> for Unusable {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

/// Opens a file of secrets.
pub fn open(path: &Path, options: &mut OpenOptions) -> Result<File, Unusable> {
    // Opening a pipe must not wait for a writer.
    let file = options.custom_flags(OFlags::NONBLOCK.bits().cast_signed()).open(path)?;
    let meta = file.metadata()?;
    if !meta.is_file() && !meta.file_type().is_fifo() {
        return Err(Unusable::Open("is not a file: pass a file that contains the secret"));
    }
    if ![0, rustix::process::geteuid().as_raw()].contains(&meta.uid()) {
        return Err(Unusable::Open("belongs to another user: chown it, or run this as that user"));
    }
    let forbidden_with_group = if meta.uid() == 0 { 0o137 } else { 0o337 };
    if meta.is_file() && meta.mode() & 0o077 != 0 && meta.mode() & forbidden_with_group != 0 {
        return Err(Unusable::Open(OPEN));
    }
    // From here on a pipe is read to its end.
    let flags = rustix::fs::fcntl_getfl(&file).map_err(io::Error::from)?;
    rustix::fs::fcntl_setfl(&file, flags.difference(OFlags::NONBLOCK)).map_err(io::Error::from)?;
    Ok(file)
}

/// Reads a file of secrets, or standard input.
pub fn read(path: &Path) -> Result<Vec<u8>, Unusable> {
    input::remembering_pipes(path, || {
        let file = if input::is_stdio(path) { input::open(path)? } else { open(path, OpenOptions::new().read(true))? };
        Ok(input::normalize(input::read_rest(&file, input::CREDENTIALS, Vec::new())?))
    })
}
