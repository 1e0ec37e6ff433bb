//! Compares output with golden files.

use std::path::Path;

/// Asserts that `tests/golden/NAME` contains exactly `text`. With `BLESS=1`, updates the file
/// first.
pub fn assert_golden(name: &str, text: &str) {
    assert_generated_file(&format!("tests/golden/{name}"), text);
}

/// Asserts that a generated file in the repository contains exactly `text`. With `BLESS=1`, updates
/// the file first.
pub fn assert_generated_file(name: &str, text: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(name);
    if std::env::var_os("BLESS").is_some() {
        std::fs::create_dir_all(path.parent().expect("the path should have a parent"))
            .expect("the directory should be created");
        std::fs::write(&path, text).expect("the file should be writable");
    }
    let expected = std::fs::read_to_string(&path).unwrap_or_default();
    assert!(
        text == expected,
        "{name} differs: if this is intended, run with BLESS=1 and review the diff\n{}",
        first_difference(&expected, text)
    );
}

fn first_difference(expected: &str, text: &str) -> String {
    let mut lines = expected.lines().zip(text.lines());
    lines.find(|(old, new)| old != new).map_or_else(String::new, |(old, new)| format!("- {old}\n+ {new}"))
}
