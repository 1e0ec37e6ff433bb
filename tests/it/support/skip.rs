//! What a test does when this machine lacks something that it needs.

use std::io::Write as _;

/// Fails the test in CI, which must run everything. Elsewhere it prints that the test is skipped, and the caller returns.
pub fn skip(reason: &str) {
    let test = std::thread::current().name().unwrap_or("a test").to_owned();
    assert!(std::env::var_os("CI").is_none(), "{test} cannot be skipped in CI: {reason}");
    // The test harness hides the output of `eprintln!` when a test passes.
    let _ = writeln!(std::io::stderr(), "skipped {test}: {reason}");
}
