//! Opens the output files that users specify. The path `-` means standard output.

use std::fs::File;
use std::io;
use std::os::fd::AsFd as _;
use std::path::Path;

use super::input::is_stdio;

/// Returns whether `path` is standard output, a pipe or a device. Such a path must be written to
/// directly, not replaced by a regular file.
pub(crate) fn is_stream(path: &Path) -> bool {
    is_stdout(path) || path.metadata().is_ok_and(|meta| !meta.is_file() && !meta.is_dir())
}

/// Returns whether `path` refers to standard output.
pub(crate) fn is_stdout(path: &Path) -> bool {
    is_stdio(path) || path == Path::new("/dev/stdout")
}

/// Opens `path` for writing, creating or truncating the file. `-` and `/dev/stdout` mean standard
/// output.
pub(crate) fn create(path: &Path) -> io::Result<File> {
    if is_stdout(path) { Ok(io::stdout().as_fd().try_clone_to_owned()?.into()) } else { File::create(path) }
}
