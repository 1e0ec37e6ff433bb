//! Mutexes that stay usable after a panic.
//!
//! The standard library poisons a mutex if a thread panics while holding it, because the value may
//! be half updated. In this crate, locked values are consistent at every point that could panic,
//! so poisoning protects nothing and a second panic would only hide the first.

use std::sync::{Mutex, MutexGuard, PoisonError};

/// Locks `mutex`, ignoring poisoning.
pub fn lock<T: ?Sized>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
