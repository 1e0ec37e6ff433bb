//! Files that output is compared with.

use std::path::Path;

/// Asserts that `tests/golden/NAME` has this text. With `BLESS=1` it gets it.
pub fn same(name: &str, text: &str) {
    same_file(&format!("tests/golden/{name}"), text);
}

/// The same for any generated file in the repository.
pub fn same_file(name: &str, text: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(name);
    if std::env::var_os("BLESS").is_some() {
        std::fs::create_dir_all(path.parent().expect("it has one")).expect("a folder");
        std::fs::write(&path, text).expect("it is written");
    }
    let wanted = std::fs::read_to_string(&path).unwrap_or_default();
    assert!(
        text == wanted,
        "{name} differs: if it should be so, run with BLESS=1 and look at the difference\n{}",
        first_difference(&wanted, text)
    );
}

fn first_difference(wanted: &str, text: &str) -> String {
    let mut lines = wanted.lines().zip(text.lines());
    lines.find(|(old, new)| old != new).map_or_else(String::new, |(old, new)| format!("- {old}\n+ {new}"))
}
