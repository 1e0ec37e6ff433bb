//! Waiting for a condition. All tests share one timeout, which only a failing test should reach.

use std::fmt::Display;
use std::time::Duration;

use tokio::time::Instant;

/// The timeout of every wait. It is long enough for a slow and busy machine.
pub const TIMEOUT: Duration = Duration::from_mins(2);

/// Computes the delays between attempts while a test waits for a condition. It uses tokio's clock,
/// so it also works when that clock is paused.
pub struct Backoff(Instant);

impl Backoff {
    pub fn start() -> Self {
        Self(Instant::now())
    }

    /// Returns the delay before the next attempt, or `None` once `TIMEOUT` has passed.
    pub fn delay(&self) -> Option<Duration> {
        let waited = self.0.elapsed();
        (waited < TIMEOUT).then(|| (waited / 20).clamp(Duration::from_millis(5), Duration::from_millis(100)))
    }
}

/// Like `assert!`, but waits for the condition. The message is evaluated only after a timeout.
macro_rules! eventually {
    ($condition:expr, $($message:tt)+) => {{
        let backoff = $crate::support::wait::Backoff::start();
        while !$condition {
            let Some(delay) = backoff.delay() else { panic!("timed out: {}", format_args!($($message)+)) };
            std::thread::sleep(delay);
        }
    }};
}

/// [`eventually!`] for async code.
macro_rules! eventually_async {
    ($condition:expr, $($message:tt)+) => {{
        let backoff = $crate::support::wait::Backoff::start();
        while !$condition {
            let Some(delay) = backoff.delay() else { panic!("timed out: {}", format_args!($($message)+)) };
            tokio::time::sleep(delay).await;
        }
    }};
}

pub(crate) use {eventually, eventually_async};

/// Repeats an attempt until it succeeds. After a timeout, it panics with the last error.
#[track_caller]
pub fn retry<T, E: Display>(mut attempt: impl FnMut() -> Result<T, E>) -> T {
    let backoff = Backoff::start();
    loop {
        match (attempt(), backoff.delay()) {
            (Ok(value), _) => return value,
            (Err(_), Some(delay)) => std::thread::sleep(delay),
            (Err(error), None) => panic!("timed out: {error}"),
        }
    }
}

/// [`retry`] for async code.
pub async fn retry_async<T, E: Display>(mut attempt: impl AsyncFnMut() -> Result<T, E>) -> T {
    let backoff = Backoff::start();
    loop {
        match (attempt().await, backoff.delay()) {
            (Ok(value), _) => return value,
            (Err(_), Some(delay)) => tokio::time::sleep(delay).await,
            (Err(error), None) => panic!("timed out: {error}"),
        }
    }
}

/// A polling result that [`until`] can wait for. `true` and `Some` count as ready.
pub trait Readiness {
    type Value;
    fn ready(self) -> Option<Self::Value>;
}

impl Readiness for bool {
    type Value = ();
    fn ready(self) -> Option<()> {
        self.then_some(())
    }
}

impl<T> Readiness for Option<T> {
    type Value = T;
    fn ready(self) -> Self {
        self
    }
}

/// Polls until the result is ready, and returns its value.
#[track_caller]
pub fn until<R: Readiness>(what: &str, mut poll: impl FnMut() -> R) -> R::Value {
    retry(|| poll().ready().ok_or(what))
}

/// [`until`] for async code.
pub async fn until_async(what: &str, mut is_ready: impl FnMut() -> bool) {
    eventually_async!(is_ready(), "{what}");
}

/// Awaits a future, and panics if it takes longer than [`TIMEOUT`].
pub async fn with_timeout<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(TIMEOUT, future).await.expect("timed out")
}
