//! Handles termination signals for the subcommands.

use std::io;
use std::time::Duration;

use anyhow::Context as _;
use tokio::sync::watch;

use super::Exit;
use crate::util::signals::{self, Signals};

/// How long the runtime waits at exit for unfinished tasks, such as a read of standard input.
pub(super) const RUNTIME_SHUTDOWN_TIMEOUT: Duration = Duration::from_millis(50);

/// Returns a future that completes on the next termination signal.
pub(super) fn termination_signal() -> io::Result<impl Future<Output = ()>> {
    let mut signals = Signals::listen(signals::TERMINATION_SIGNALS)?;
    Ok(async move {
        signals.next().await;
    })
}

/// Notifies a running command that it should shut down.
#[derive(Clone, Debug)]
pub struct ShutdownSignal(Option<watch::Receiver<bool>>);

impl ShutdownSignal {
    /// Returns a signal that is never triggered.
    #[must_use]
    pub const fn never() -> Self {
        Self(None)
    }

    /// Creates a shutdown signal, together with the sender that triggers it.
    pub(crate) fn new() -> (watch::Sender<bool>, Self) {
        let (trigger, requested) = watch::channel(false);
        (trigger, Self(Some(requested)))
    }

    /// Returns whether shutdown was requested.
    pub(crate) fn is_requested(&self) -> bool {
        self.0.as_ref().is_some_and(|requested| *requested.borrow())
    }

    /// Waits until shutdown is requested.
    pub(crate) async fn requested(&self) {
        let mut requested = self.0.clone();
        let is_requested = match &mut requested {
            Some(requested) => requested.wait_for(|requested| *requested).await.is_ok(),
            None => false,
        };
        if !is_requested {
            std::future::pending::<()>().await;
        }
    }
}

/// Requests shutdown on the first termination signal. If a second signal arrives or `grace_period`
/// passes, the process exits immediately with the code `forced`.
pub(super) fn shutdown_on_signal(grace_period: Duration, forced: Exit) -> anyhow::Result<ShutdownSignal> {
    let (trigger, end) = ShutdownSignal::new();
    let first = termination_signal().context("installing signal handlers")?;
    tokio::spawn(async move {
        first.await;
        trigger.send_replace(true);
        if let Ok(again) = termination_signal() {
            let _ = tokio::time::timeout(grace_period, again).await;
        }
        // Exit even if the command is blocked on writing its output.
        std::process::exit(forced as i32);
    });
    Ok(end)
}
