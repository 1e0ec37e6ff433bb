//! Tells the user at a terminal what a slow command is waiting for.

use std::borrow::Cow;
use std::cell::RefCell;
use std::convert::Infallible;
use std::time::Duration;

use tokio::time::sleep;

/// An answer that comes within this time needs no explanation.
const NOTICE_DELAY: Duration = Duration::from_secs(3);
/// A wait that is shorter than this may go unmentioned.
const LOOK_INTERVAL: Duration = Duration::from_millis(250);

tokio::task_local! {
    static AWAITED: RefCell<Option<Cow<'static, str>>>;
}

/// Names what the command waits for, until it is dropped.
#[must_use]
pub(super) struct Waiting(Option<Cow<'static, str>>);

impl Waiting {
    /// `what` follows the words "waiting for".
    pub(super) fn on(what: impl Into<Cow<'static, str>>) -> Self {
        Self(AWAITED.try_with(|awaited| awaited.replace(Some(what.into()))).unwrap_or_default())
    }
}

impl Drop for Waiting {
    fn drop(&mut self) {
        // This fails only if there is no receiver.
        let _ = AWAITED.try_with(|awaited| awaited.replace(self.0.take()));
    }
}

/// Runs a command. Once that takes long, `tell` gets a line for each thing that it waits for.
pub(super) async fn explained<T>(command: impl Future<Output = T>, tell: impl FnMut(&str)) -> T {
    let both = async {
        tokio::select! {
            biased;
            result = command => result,
            never = keep_telling(tell) => match never {},
        }
    };
    AWAITED.scope(RefCell::new(None), both).await
}

async fn keep_telling(mut tell: impl FnMut(&str)) -> Infallible {
    let mut told = Vec::new();
    sleep(NOTICE_DELAY).await;
    loop {
        if let Some(what) = AWAITED.with(|awaited| awaited.borrow().clone())
            && !told.contains(&what)
        {
            tell(&format!("waiting for {what}"));
            told.push(what);
        }
        sleep(LOOK_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_what_is_awaited_after_three_seconds_is_reported_and_only_once() {
        let command = async {
            for (what, seconds) in [(Some("a"), 2), (Some("b"), 5), (None, 5), (Some("c"), 1), (Some("b"), 1)] {
                let _waiting = what.map(Waiting::on);
                sleep(Duration::from_secs(seconds)).await;
            }
        };
        let mut lines = Vec::new();
        explained(command, |line| lines.push(line.to_owned())).await;
        assert_eq!(lines, ["waiting for b", "waiting for c"]);
    }
}
