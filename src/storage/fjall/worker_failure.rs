//! The error that stopped fjall's background worker.
//!
//! fjall only logs that error, and then fails every write with `Poisoned`. The owner of the process's log passes fjall's errors to
//! [`note`], so that a store can report the cause. Without that, a store checks the free space and otherwise names no cause.

use std::io;
use std::sync::atomic::{AtomicI32, Ordering};

/// The operating system's code for the newest failure in this process; zero if there is none.
static CODE: AtomicI32 = AtomicI32::new(0);

/// Takes note of a logged error, if it is the failure of a worker.
pub fn note(target: &str, message: &str) {
    if target == "fjall::worker_pool" && message.contains("crashed") {
        let code = message.split_once("Os { code: ").and_then(|(_, rest)| rest.split(',').next()?.parse().ok());
        CODE.store(code.unwrap_or(0), Ordering::Release);
    }
}

/// The newest failure, if it came from the operating system.
pub(super) fn newest() -> Option<io::Error> {
    let code = CODE.load(Ordering::Acquire);
    (code != 0).then(|| io::Error::from_raw_os_error(code))
}
