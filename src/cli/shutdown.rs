//! Handles termination signals for the subcommands.

use std::io::{self};
use std::time::Duration;

use crate::util::signals::{self, Signals};

/// How long the runtime waits at exit for unfinished tasks, such as a read of standard input.
pub(super) const LEFTOVERS: Duration = Duration::from_millis(50);

/// Returns a future that completes on the next termination signal.
pub(super) fn end_signal() -> io::Result<impl Future<Output = ()>> {
    let mut signals = Signals::listen(signals::TERMINATION_SIGNALS)?;
    Ok(async move {
        signals.next().await;
    })
}
