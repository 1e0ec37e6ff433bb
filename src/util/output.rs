//! Opens the destinations that users name. The path `-` is standard output.

use std::fs::File;
use std::io;
use std::os::fd::AsFd as _;
use std::path::Path;

use super::input::is_stdio;

/// Returns whether `path` is standard output, a pipe or a device, which must not be replaced by a
/// regular file.
#[must_use]
pub fn is_stream(path: &Path) -> bool {
    is_stdout(path) || path.metadata().is_ok_and(|meta| !meta.is_file() && !meta.is_dir())
}

/// Returns whether `path` refers to standard output.
#[must_use]
pub fn is_stdout(path: &Path) -> bool {
    is_stdio(path) || path == Path::new("/dev/stdout")
}

/// Creates or truncates a file, or opens a stream.
pub fn create(path: &Path) -> io::Result<File> {
    if is_stdout(path) { Ok(io::stdout().as_fd().try_clone_to_owned()?.into()) } else { File::create(path) }
}
