//! Tests of atomic file replacement, including permissions and symbolic links.

use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::Path;

use crate::util::durable::{self, PRIVATE};

fn mode(path: &Path) -> u32 {
    fs::metadata(path).unwrap().permissions().mode() & 0o777
}

fn names(dir: &Path) -> Vec<String> {
    let entries = fs::read_dir(dir).unwrap().flatten();
    let mut names: Vec<_> = entries.map(|entry| entry.file_name().to_string_lossy().into_owned()).collect();
    names.sort();
    names
}

#[test]
fn atomic_file_replace_sets_content_and_permissions() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("settings");
    fs::write(&file, "a longer old text").unwrap();
    fs::set_permissions(&file, fs::Permissions::from_mode(0o644)).unwrap();
    durable::replace(&file, PRIVATE, b"new").unwrap();
    assert_eq!(fs::read(&file).unwrap(), b"new");
    assert_eq!(mode(&file), 0o600);
    assert_eq!(names(dir.path()), ["settings"]);
}

#[test]
fn writing_file_at_symlink_leaves_link_target_unchanged() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("file");
    let link = dir.path().join("link");
    fs::write(&file, "old").unwrap();
    symlink(&file, &link).unwrap();
    assert_eq!(durable::create(&link, PRIVATE, b"new").map_err(|error| error.kind()), Err(ErrorKind::AlreadyExists));
    durable::replace(&link, PRIVATE, b"new").unwrap();
    assert_eq!(fs::read(&file).unwrap(), b"old");
    assert_eq!(fs::read(&link).unwrap(), b"new");
}

#[test]
fn failed_file_replace_leaves_no_temp_file() {
    let dir = tempfile::tempdir().unwrap();
    let taken = dir.path().join("taken");
    fs::create_dir(&taken).unwrap();
    assert!(durable::replace(&taken, PRIVATE, b"new").is_err(), "a file should not replace a directory");
    assert_eq!(names(dir.path()), ["taken"]);
}
