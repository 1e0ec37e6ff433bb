//! Remembers the last connection attempt to each address, so that testing a route rarely needs an
//! attempt of its own.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use tokio::time::Instant;

use super::DialError;
use crate::transport::net::Wire;
use crate::util::sync::lock;

/// How long the result of an attempt is used. A lost member is dialed more often than this.
const VALID_FOR: Duration = Duration::from_secs(3);

type TimedResult = (Instant, Result<(), DialError>);

#[derive(Default)]
pub(super) struct Attempts(Mutex<BTreeMap<String, TimedResult>>);

/// Records its result when it is dropped. An attempt that its caller abandons has found no error.
struct Attempt<'a> {
    attempts: &'a Attempts,
    address: &'a str,
    result: Result<(), DialError>,
}

impl Drop for Attempt<'_> {
    fn drop(&mut self) {
        let mut all = lock(&self.attempts.0);
        all.retain(|_, (at, _)| at.elapsed() < VALID_FOR);
        all.insert(self.address.to_owned(), (Instant::now(), self.result.clone()));
    }
}

impl Attempts {
    pub(super) async fn record(
        &self,
        address: &str,
        connect: impl Future<Output = Result<Wire, DialError>>,
    ) -> Result<Wire, DialError> {
        let mut attempt = Attempt { attempts: self, address, result: Ok(()) };
        connect.await.inspect_err(|error| attempt.result = Err(error.clone()))
    }

    /// Returns the result of a recent attempt. A success from before `lost_at` proves nothing.
    pub(super) fn recent(&self, address: &str, lost_at: Instant) -> Option<Result<(), DialError>> {
        let (at, result) = lock(&self.0).get(address)?.clone();
        (at.elapsed() < VALID_FOR && (result.is_err() || at >= lost_at)).then_some(result)
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn recent_failure_is_reused_but_a_success_before_the_loss_is_not() {
        let attempts = Attempts::default();
        let refused = DialError::refused("refused");
        let before = Instant::now();
        drop(attempts.record("down", async { Err(refused.clone()) }).await);
        drop(attempts.record("up", async { Ok(Box::new(tokio::io::empty()) as Wire) }).await);
        sleep(VALID_FOR / 2).await;
        assert_eq!(attempts.recent("down", Instant::now()), Some(Err(refused)));
        assert_eq!(attempts.recent("up", Instant::now()), None);
        assert_eq!(attempts.recent("up", before), Some(Ok(())));
        sleep(VALID_FOR).await;
        assert_eq!(attempts.recent("down", before), None);
    }
}
