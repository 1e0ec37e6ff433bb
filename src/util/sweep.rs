//! How many seeds or cases a randomized test tries. Unit and integration tests share this.

/// Returns `full` under `tests/full.sh`, and `quick` in the default run.
pub fn sweep<T>(quick: T, full: T) -> T {
    if std::env::var_os("FULL_TESTS").is_some() { full } else { quick }
}

/// Returns all `cases` under `tests/full.sh`, and every `step`th in the default run.
pub fn sample<T>(step: usize, cases: impl IntoIterator<Item = T>) -> impl Iterator<Item = T> {
    cases.into_iter().step_by(sweep(step, 1))
}
