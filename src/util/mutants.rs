//! Deliberate bugs that can be enabled by name at run time (cargo feature `mutants`).
//!
//! Each mutant is written next to the correct code, as `mutant!(name, correct, broken)`. Without
//! the feature, `on` is constant and only the correct code is compiled in. The
//! simulator's mutant catalog lists what each one breaks and which property must detect it.
//!
//! At most one mutant is enabled at a time, and none by default.

#[cfg(feature = "mutants")]
mod chosen {
    use std::sync::atomic::{AtomicU64, Ordering};

    /// The environment variable that selects a mutant.
    pub const VARIANT: &str = "RAFT_TUI_VARIANT";

    static CHOSEN: AtomicU64 = AtomicU64::new(0);

    /// Hashes `name`, and stores the name's length in the lowest byte of the result.
    fn key(name: &str) -> u64 {
        (xxhash_rust::xxh3::xxh3_64(name.as_bytes()) << 8) | u64::from(name.len() as u8)
    }

    /// Returns whether the named mutant is enabled.
    pub(crate) fn on(name: &str) -> bool {
        let chosen = CHOSEN.load(Ordering::Relaxed);
        // This function is called in hot loops, so avoid hashing `name` if possible. The low byte
        // of `chosen` holds the length of the enabled mutant's name. Compare the lengths first.
        chosen as u8 == name.len() as u8 && chosen == key(name)
    }

    /// Enables one mutant for the whole process, or disables all with `None`.
    pub(crate) fn choose(name: Option<&str>) {
        CHOSEN.store(name.map_or(0, key), Ordering::Relaxed);
    }

    /// Enables the mutant (deliberate bug) named by the environment variable `VARIANT`, if it is
    /// set. This lets all processes of a cluster run the same mutant.
    pub fn choose_by_environment() {
        if let Ok(name) = std::env::var(VARIANT) {
            choose(Some(&name));
        }
    }
}

#[cfg(feature = "mutants")]
pub use chosen::{VARIANT, choose_by_environment};
#[cfg(feature = "mutants")]
pub(crate) use chosen::{choose, on};

/// Always returns `false`, because mutants are compiled out without the `mutants` feature.
#[cfg(not(feature = "mutants"))]
pub(crate) const fn on(_name: &str) -> bool {
    false
}

/// `mutant!(name, correct, broken)` evaluates `correct`. If the mutant (deliberate bug) `name` is
/// enabled, it evaluates `broken` instead.
///
/// For a bug that skips a statement, omit `broken`. For a bug that adds a statement, pass `()` as
/// `correct`.
macro_rules! mutant {
    ($name:literal, $correct:expr $(,)?) => {
        if !$crate::util::mutants::on($name) {
            $correct;
        }
    };
    ($name:literal, $correct:expr, $broken:expr $(,)?) => {
        if $crate::util::mutants::on($name) { $broken } else { $correct }
    };
}
pub(crate) use mutant;
