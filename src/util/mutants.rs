//! A museum of bugs: deliberately broken variants, chosen by name at run time (cargo feature `mutants`).
//!
//! Each stands at its place in the source, behind the right line: `mutant!(name, right, broken)`. Without the feature
//! [`on`] is a constant, so only the right line is left in the program. `sim/mutants.rs` says what each variant breaks
//! and which property must find it.
//!
//! Kept true: at most one variant is chosen at a time, and none by default.
//! Not here: running them (`cli/sim.rs`).

#[cfg(feature = "mutants")]
mod chosen {
    use std::sync::atomic::{AtomicU64, Ordering};

    /// Names a variant in the environment.
    pub const VARIANT: &str = "RAFT_TUI_VARIANT";

    static CHOSEN: AtomicU64 = AtomicU64::new(0);

    /// Returns a hash of the name whose lowest byte is the name's length.
    fn key(name: &str) -> u64 {
        (xxhash_rust::xxh3::xxh3_64(name.as_bytes()) << 8) | u64::from(name.len() as u8)
    }

    /// Whether this variant is chosen.
    #[must_use]
    pub fn on(name: &str) -> bool {
        let chosen = CHOSEN.load(Ordering::Relaxed);
        // This runs in hot loops, and comparing the lengths usually avoids the hash.
        chosen as u8 == name.len() as u8 && chosen == key(name)
    }

    /// Chooses one for the whole process, or none.
    pub fn choose(name: Option<&str>) {
        CHOSEN.store(name.map_or(0, key), Ordering::Relaxed);
    }

    /// Chooses the one that the environment names, if it does: so it is the same in all processes of a cluster.
    pub fn choose_by_environment() {
        if let Ok(name) = std::env::var(VARIANT) {
            choose(Some(&name));
        }
    }
}

#[cfg(feature = "mutants")]
pub use chosen::{VARIANT, choose, choose_by_environment, on};

/// Whether this variant is chosen: never, without the feature.
#[cfg(not(feature = "mutants"))]
#[must_use]
pub const fn on(_name: &str) -> bool {
    false
}

/// The right expression, and after it what the variant of this name does instead.
///
/// Without a third argument the variant leaves the statement out. With `()` as the right one it does something more.
macro_rules! mutant {
    ($name:literal, $right:expr $(,)?) => {
        if !$crate::util::mutants::on($name) {
            $right;
        }
    };
    ($name:literal, $right:expr, $broken:expr $(,)?) => {
        if $crate::util::mutants::on($name) { $broken } else { $right }
    };
}
pub(crate) use mutant;
