//! The process's limit on open file descriptors.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// The soft limits to try, in order. macOS reports an unlimited hard limit, but some versions
/// reject a soft limit above 10,240.
const TARGETS: [u64; 2] = [65_536, 10_240];

/// Raises the soft limit as far as is useful and permitted, and returns the resulting limit.
///
/// The default on macOS is 256, while the store of a single node may keep 70 files open.
pub fn raise_limit() -> u64 {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let current = current.unwrap_or(u64::MAX);
    for target in TARGETS {
        let target = target.min(maximum.unwrap_or(u64::MAX));
        if target > current && setrlimit(Resource::Nofile, Rlimit { current: Some(target), maximum }).is_ok() {
            return target;
        }
    }
    current
}
