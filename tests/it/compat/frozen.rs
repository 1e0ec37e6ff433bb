//! Compares the program's stable interfaces with the lists in `tests/frozen`. Each line names one
//! flag, field or similar item, and must never be removed.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use crate::support::nodes::PROGRAM;

/// The release under test.
pub struct Release {
    pub checkout: PathBuf,
    pub program: PathBuf,
    /// Whether this is an earlier release. If so, its interfaces are added to the lists in
    /// `tests/frozen` instead of being checked against them.
    pub is_earlier: bool,
}

impl Release {
    /// Returns the current build. If `FREEZE=DIR` is set, returns the debug build of the earlier
    /// release that is checked out in `DIR` instead.
    pub fn under_test() -> Self {
        match std::env::var_os("FREEZE").map(PathBuf::from) {
            Some(checkout) => Self { program: checkout.join("target/debug/raft-tui"), checkout, is_earlier: true },
            None => Self::current(),
        }
    }

    pub fn current() -> Self {
        Self { checkout: env!("CARGO_MANIFEST_DIR").into(), program: PROGRAM.into(), is_earlier: false }
    }

    /// Asserts that `found` matches the lines of the file `name` in `tests/frozen`. With `BLESS=1`,
    /// new lines are added to that file first.
    pub fn compare(&self, name: &str, found: &BTreeSet<String>) {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/frozen").join(name);
        let text = std::fs::read_to_string(&path).unwrap_or_default();
        let mut frozen: BTreeSet<String> = text.lines().map(str::to_owned).collect();
        if self.is_earlier || std::env::var_os("BLESS").is_some() {
            frozen.extend(found.iter().cloned());
            let text: String = frozen.iter().flat_map(|line| [line, "\n"]).collect();
            std::fs::write(&path, text).expect("the file should be writable");
        }
        if self.is_earlier {
            return;
        }
        let missing: Vec<_> = frozen.difference(found).collect();
        assert!(missing.is_empty(), "programs rely on these lines of tests/frozen/{name}; restore them: {missing:#?}");
        let new: Vec<_> = found.difference(&frozen).collect();
        assert!(new.is_empty(), "these lines are new; run with BLESS=1 to add them to tests/frozen/{name}: {new:#?}");
    }
}
