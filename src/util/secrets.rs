//! Opens token and private key files, rejecting any that other users could read or modify.
//!
//! A file must be owned by the current user or root, and have no group or world permissions. Group
//! read access is allowed if only root can write the file: Kubernetes mounts secrets with 0440, and
//! Debian stores keys as `root:ssl-cert` with 0640. Symbolic links are followed. A pipe owned by
//! the user, such as from the shell's `<(…)`, is accepted too.
//!
//! Permissions are checked on the open file, so a concurrent rename can't bypass them. Opening a
//! pipe without a writer doesn't block.
//!
//! The files of other engines are not ours to change, so they get a warning instead.

use std::fs::{File, Metadata, OpenOptions};
use std::io;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::path::Path;

use rustix::fs::OFlags;

use super::input;

/// An error from opening or reading a secret file.
#[derive(Debug)]
pub(crate) enum SecretFileError {
    /// The file cannot be opened or read.
    Io(io::Error),
    /// The file's type, owner or permissions are unsafe. The message includes a remedy, and is
    /// meant to be printed after the file's name.
    Insecure(&'static str),
}

const NOT_A_FILE: &str = "is not a file: pass a file that contains the secret";
const INSECURE_MODE: &str = "can be read or written by others: chmod 600 it (or 440 for read-only group access; in \
 Kubernetes, set `defaultMode: 0440`), and replace the secret if others may have read it";

impl From<io::Error> for SecretFileError {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

/// Opens a secret file and checks its type, owner and permissions.
pub(crate) fn open(path: &Path, options: &mut OpenOptions) -> Result<File, SecretFileError> {
    let file = open_unchecked(path, options)?;
    let meta = file.metadata()?;
    if !is_file_or_pipe(&meta) {
        return Err(SecretFileError::Insecure(NOT_A_FILE));
    }
    if has_other_owner(&meta) {
        return Err(SecretFileError::Insecure("belongs to another user: chown it, or run this as that user"));
    }
    if is_exposed(&meta) {
        return Err(SecretFileError::Insecure(INSECURE_MODE));
    }
    Ok(file)
}

fn is_file_or_pipe(meta: &Metadata) -> bool {
    meta.is_file() || meta.file_type().is_fifo()
}

fn has_other_owner(meta: &Metadata) -> bool {
    ![0, rustix::process::geteuid().as_raw()].contains(&meta.uid())
}

fn is_exposed(meta: &Metadata) -> bool {
    let forbidden_with_group = if meta.uid() == 0 { 0o137 } else { 0o337 };
    meta.is_file() && meta.mode() & 0o077 != 0 && meta.mode() & forbidden_with_group != 0
}

fn open_unchecked(path: &Path, options: &mut OpenOptions) -> io::Result<File> {
    // Opening a pipe must not wait for a writer.
    let file = options.custom_flags(OFlags::NONBLOCK.bits().cast_signed()).open(path)?;
    // Switch back to blocking mode, so that a pipe is read to its end.
    let flags = rustix::fs::fcntl_getfl(&file).map_err(io::Error::from)?;
    rustix::fs::fcntl_setfl(&file, flags.difference(OFlags::NONBLOCK)).map_err(io::Error::from)?;
    Ok(file)
}

/// Reads a secret from a file or standard input.
pub(crate) fn read(path: &Path) -> Result<input::Decoded, SecretFileError> {
    let bytes = input::read_caching_pipes(path, || {
        let file = if input::is_stdio(path) { input::open(path)? } else { open(path, OpenOptions::new().read(true))? };
        input::read_rest(&file, input::CREDENTIALS, Vec::new()).map_err(SecretFileError::Io)
    })?;
    Ok(input::decode(&bytes)?)
}

/// Reads a secret of another engine, whatever its owner and permissions.
#[cfg(feature = "console")]
pub(crate) fn read_external(path: &Path) -> io::Result<String> {
    let bytes = input::read_caching_pipes(path, || {
        let is_stdin = input::is_stdio(path);
        let file = if is_stdin { input::open(path)? } else { open_unchecked(path, OpenOptions::new().read(true))? };
        if !is_stdin && !is_file_or_pipe(&file.metadata()?) {
            return Err(io::Error::other(format!("it {NOT_A_FILE}")));
        }
        input::read_rest(&file, input::CREDENTIALS, Vec::new())
    })?;
    Ok(input::decode(&bytes)?.lossy)
}

/// Returns a warning if [`read`] would refuse the file for its owner or permissions.
#[cfg(feature = "console")]
pub(crate) fn warning(kind: &str, path: &Path) -> Option<String> {
    let meta = path.metadata().ok().filter(|_| !input::is_stdio(path))?;
    let problem = if has_other_owner(&meta) {
        "belongs to another user"
    } else {
        is_exposed(&meta).then_some("can be read or written by others")?
    };
    Some(format!("the {kind} file {} {problem} (mode {:04o})", path.display(), meta.mode() & 0o777))
}

/// Returns the name of a secret file for a message.
pub(crate) fn shown_path(path: &Path) -> String {
    if may_be_secret(path) { NOT_A_PATH.to_owned() } else { path.display().to_string() }
}

/// People put the secret itself where its path belongs. Anything that is not clearly a path may be one.
pub(crate) fn may_be_secret(path: &Path) -> bool {
    !path.exists() && !looks_like_path(path)
}

const NOT_A_PATH: &str = "(not shown, because it may be the secret instead of its path)";

fn looks_like_path(path: &Path) -> bool {
    const EXTENSIONS: [&str; 8] = ["creds", "crt", "key", "nk", "pem", "token", "tokens", "txt"];
    let text = path.to_string_lossy();
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    // Keys and tokens have long runs of letters and digits, or the punctuation of Base64 and PEM.
    let has_long_run = name.split(|c: char| !c.is_ascii_alphanumeric()).any(|run| run.len() >= 24);
    if has_long_run || text.contains(['\n', '=', ';', '+']) {
        return false;
    }
    ["/", "./", "../", "~/"].iter().any(|start| text.starts_with(start))
        || path.parent().is_some_and(Path::is_dir)
        || path.extension().is_some_and(|extension| EXTENSIONS.iter().any(|known| extension == *known))
}
