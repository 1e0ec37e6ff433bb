//! Creates the output files that users name. The path `-` means standard output.
//!
//! A recording or a trace cannot be made again, so no output destroys an earlier one: that is moved
//! to `NAME.~1~`, `NAME.~2~` and so on, at the moment when its replacement is created.

use std::collections::BTreeSet;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::fd::AsFd as _;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use super::durable;
use super::input::is_stdio;
use super::sync::lock;
use super::text::safe;

/// The files that this process has made way for. It replaces its own output without keeping it.
static OWN_FILES: Mutex<BTreeSet<PathBuf>> = Mutex::new(BTreeSet::new());

/// Returns whether `path` is a standard stream, a pipe or a device. Such a path must be written to
/// directly, not replaced by a regular file.
pub(crate) fn is_stream(path: &Path) -> bool {
    is_stdout(path) || is_stderr(path) || path.metadata().is_ok_and(|meta| !meta.is_file() && !meta.is_dir())
}

/// Returns whether `path` refers to standard output.
pub(crate) fn is_stdout(path: &Path) -> bool {
    is_stdio(path) || path == Path::new("/dev/stdout")
}

fn is_stderr(path: &Path) -> bool {
    path == Path::new("/dev/stderr")
}

/// Opens `path` for writing, as an empty file or a stream.
pub(crate) fn create(path: &Path) -> io::Result<File> {
    if is_stdout(path) {
        return Ok(io::stdout().as_fd().try_clone_to_owned()?.into());
    }
    if is_stderr(path) {
        return Ok(io::stderr().as_fd().try_clone_to_owned()?.into());
    }
    if is_stream(path) {
        return File::create(path);
    }

    // The new file must not be open to more users than the one that it replaces.
    let target = durable::link_target(path);
    let mode = target.metadata().map_or(0o666, |meta| meta.mode() & 0o666);
    make_way(&target)?;
    OpenOptions::new().write(true).create(true).truncate(true).mode(mode).open(target)
}

/// Moves an earlier output at `path` aside, and says so on standard error. The caller is about to
/// put a new file there.
pub(crate) fn make_way(path: &Path) -> io::Result<()> {
    let mut own_files = lock(&OWN_FILES);
    let has_content = path.symlink_metadata().is_ok_and(|meta| meta.is_file() && meta.len() > 0);
    if has_content && !own_files.contains(path) {
        let aside = unused_name(path);
        fs::rename(path, &aside)?;
        let message = safe(&format!("moved the earlier {} to {}", path.display(), aside.display()));
        // A failure to write to standard error cannot be reported.
        let _ = writeln!(io::stderr(), "raft-tui: {message}");
    }
    own_files.insert(path.to_owned());
    Ok(())
}

fn unused_name(path: &Path) -> PathBuf {
    let mut number = 1_u64;
    loop {
        let aside = path.with_added_extension(format!("~{number}~"));
        if aside.symlink_metadata().is_err() {
            return aside;
        }
        number += 1;
    }
}

/// Returns whether `path` is named like an output that was moved aside.
pub(crate) fn is_moved_aside(path: &Path) -> bool {
    let extension = path.extension().unwrap_or_default().to_string_lossy();
    extension.starts_with('~') && extension.ends_with('~')
}
