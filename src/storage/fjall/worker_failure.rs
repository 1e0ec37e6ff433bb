//! Captures the error that stopped fjall's background worker.
//!
//! fjall only logs that error, and then fails every write with `Poisoned`. The process's logger
//! passes fjall's errors to `record`, so that a store can report the cause. Without this, a store
//! can only check whether the disk is full.

use std::io;
use std::sync::atomic::{AtomicI32, Ordering};

/// The OS error code of the latest failure of a fjall background worker in this process, or 0 if
/// there is none.
static CODE: AtomicI32 = AtomicI32::new(0);

/// Inspects a logged error message. If it reports that fjall's background worker crashed, remembers
/// the OS error code.
pub(crate) fn record(target: &str, message: &str) {
    if target == "fjall::worker_pool" && message.contains("crashed") {
        let code = message.split_once("Os { code: ").and_then(|(_, rest)| rest.split(',').next()?.parse().ok());
        CODE.store(code.unwrap_or(0), Ordering::Release);
    }
}

/// Returns the latest failure of fjall's background worker, if it was an OS error.
pub(super) fn newest() -> Option<io::Error> {
    let code = CODE.load(Ordering::Acquire);
    (code != 0).then(|| io::Error::from_raw_os_error(code))
}
