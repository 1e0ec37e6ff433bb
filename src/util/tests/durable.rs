//! Small files: written whole, private, and never through a link.

use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::Path;

use crate::util::durable::{self, PRIVATE};

fn mode(path: &Path) -> u32 {
    fs::metadata(path).expect("it is there").permissions().mode() & 0o777
}

fn names(folder: &Path) -> Vec<String> {
    let entries = fs::read_dir(folder).expect("a folder").flatten();
    let mut names: Vec<_> = entries.map(|entry| entry.file_name().to_string_lossy().into_owned()).collect();
    names.sort();
    names
}

#[test]
fn a_replaced_file_has_the_new_text_the_wanted_mode_and_leaves_nothing_beside_it() {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("settings");
    fs::write(&file, "a longer old text").expect("written");
    fs::set_permissions(&file, fs::Permissions::from_mode(0o644)).expect("set");
    durable::replace(&file, PRIVATE, b"new").expect("replaced");
    assert_eq!(fs::read(&file).expect("read"), b"new");
    assert_eq!(mode(&file), 0o600);
    assert_eq!(names(folder.path()), ["settings"]);
}

#[test]
fn what_a_link_points_to_stays_as_it_is() {
    let folder = tempfile::tempdir().expect("a folder");
    let (file, link) = (folder.path().join("file"), folder.path().join("link"));
    fs::write(&file, "old").expect("written");
    symlink(&file, &link).expect("linked");
    assert_eq!(durable::create(&link, PRIVATE, b"new").map_err(|error| error.kind()), Err(ErrorKind::AlreadyExists));
    durable::replace(&link, PRIVATE, b"new").expect("replaced");
    assert_eq!(fs::read(&file).expect("read"), b"old");
    assert_eq!(fs::read(&link).expect("read"), b"new");
}

#[test]
fn a_replacement_that_fails_leaves_nothing_behind() {
    let folder = tempfile::tempdir().expect("a folder");
    let taken = folder.path().join("taken");
    fs::create_dir(&taken).expect("made");
    assert!(durable::replace(&taken, PRIVATE, b"new").is_err(), "a folder cannot be replaced by a file");
    assert_eq!(names(folder.path()), ["taken"]);
}
