//! How many seeds or cases a randomized test tries. Unit and integration tests share this.

/// Returns `full` under `tests/full.sh`, and `quick` in the default run.
pub fn sweep<T>(quick: T, full: T) -> T {
    if std::env::var_os("FULL_TESTS").is_some() { full } else { quick }
}
