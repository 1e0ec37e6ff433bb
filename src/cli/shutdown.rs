//! What every subcommand needs in order to stop: signals, and a limit for unfinished tasks.

use std::io::{self};
use std::time::Duration;

use crate::util::signals::{self, Signals};

/// How long the rest of the program may take after the session has ended: a node that hangs, a read of standard input.
pub(super) const LEFTOVERS: Duration = Duration::from_millis(50);

/// Ready when a signal asks the program to end.
pub(super) fn end_signal() -> io::Result<impl Future<Output = ()>> {
    let mut signals = Signals::listen(signals::TERMINATION_SIGNALS)?;
    Ok(async move {
        signals.next().await;
    })
}
