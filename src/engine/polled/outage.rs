//! Limits the connection attempts to a member that is down.
//!
//! One source keeps trying to reconnect. The others take over its error, and are polled again as
//! soon as it gets through. A member that accepts connections but does not respond is not down in
//! this sense, because its other sources may explain the silence.

use std::time::Duration;

use super::reading::SourceError;
use crate::engine::EngineOptions;
use crate::model::{Access, ConnectFailure};
use crate::transport::net::{Net as _, RECONNECT_INTERVAL};

/// The interval for the other sources of the Raft state, in case only one of them comes back.
const FALLBACK_INTERVAL: Duration = Duration::from_secs(10);
/// How much the duration of a refused attempt may vary.
const REFUSAL_JITTER: Duration = Duration::from_millis(250);

/// Returns the interval between attempts on a closed port. Sessions that inject faults get `None`
/// and keep polling, because they measure how long a recovery takes.
pub(super) fn redial_interval(options: &EngineOptions) -> Option<Duration> {
    (options.access != Some(Access::Chaos)).then(|| options.dialer.redial_interval())
}

/// The last failed attempt to connect to a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Outage {
    /// The index of the source that keeps trying.
    pub(super) source: usize,
    pub(super) error: SourceError,
    /// Whether a working connection has just broken. The next attempt is then not delayed, because
    /// it shows whether the port is closed.
    pub(super) is_unconfirmed: bool,
    pub(super) attempt_took: Duration,
    pub(super) redial_interval: Duration,
}

impl Outage {
    /// Returns the interval between the polls of a failing source.
    pub(super) const fn interval(&self, source: usize) -> Duration {
        match self.error.failure {
            _ if source != self.source => FALLBACK_INTERVAL,
            ConnectFailure::Refused | ConnectFailure::Route => self.redial_interval,
            _ => RECONNECT_INTERVAL,
        }
    }

    /// Returns the time after which a pending attempt has probably connected.
    pub(super) fn connected_after(&self) -> Option<Duration> {
        (self.error.failure == ConnectFailure::Refused).then(|| self.attempt_took * 2 + REFUSAL_JITTER)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use tokio::time::sleep;

    use super::*;
    use crate::engine::ENGINES;
    use crate::engine::polled::http::{Interceptor, PendingCall, Reply};
    use crate::engine::secret::Secret;
    use crate::util::sync::lock;

    /// Fails every call with one error, or hangs if there is none.
    struct Down {
        error: Mutex<Option<SourceError>>,
        paths: Mutex<Vec<String>>,
    }

    impl Interceptor for Down {
        fn intercept<'a>(&'a self, _: &'a str, path: &'a str, _: PendingCall<'a>) -> PendingCall<'a> {
            lock(&self.paths).push(path.to_owned());
            match lock(&self.error).clone() {
                Some(error) => Box::pin(std::future::ready(Err(error))),
                None => Box::pin(std::future::pending()),
            }
        }
    }

    const SEALED: &str = "127.0.0.1:3";

    /// Refuses every call, except to a sealed Vault, and records its address.
    #[derive(Default)]
    struct Closed(Mutex<Vec<String>>);

    impl Interceptor for Closed {
        fn intercept<'a>(&'a self, address: &'a str, _: &'a str, _: PendingCall<'a>) -> PendingCall<'a> {
            lock(&self.0).push(address.to_owned());
            if address == SEALED {
                return Box::pin(std::future::ready(Ok(Reply {
                    status: hyper::StatusCode::SERVICE_UNAVAILABLE,
                    headers: hyper::HeaderMap::new(),
                    body: r#"{"initialized":true,"sealed":true,"standby":true,"version":"1.19.0"}"#.into(),
                    received_bytes: 0,
                    is_new_connection: false,
                    certificate: None,
                })));
            }
            Box::pin(std::future::ready(Err(SourceError::new(ConnectFailure::Refused, "down").unreachable())))
        }
    }

    #[tokio::test(start_paused = true)]
    async fn dead_member_is_tried_once_more_when_another_goes_down_or_is_sealed() {
        let vault = ENGINES.iter().find(|engine| engine.name == "Vault").unwrap();
        for (engine, other) in ENGINES.iter().map(|engine| (engine, "127.0.0.1:2")).chain([(vault, SEALED)]) {
            let closed = Arc::new(Closed::default());
            let options = EngineOptions {
                interceptor: Some(closed.clone()),
                token: Some(Secret::new("token".into())),
                ..EngineOptions::default()
            };
            let dial = (engine.connect)(&options);
            let _first = dial("127.0.0.1:1");
            sleep(Duration::from_millis(3_100)).await;
            lock(&closed.0).clear();
            let _second = dial(other);
            sleep(Duration::from_millis(500)).await;
            let tried = lock(&closed.0);
            assert_eq!(tried.iter().filter(|address| *address == "127.0.0.1:1").count(), 1, "{}", engine.name);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn dead_member_of_any_engine_is_tried_rarely_and_all_calls_resume_within_two_seconds() {
        for engine in ENGINES {
            for failure in [ConnectFailure::Refused, ConnectFailure::Other, ConnectFailure::Route] {
                let error = Mutex::new(Some(SourceError::new(failure, "down").unreachable()));
                let down = Arc::new(Down { error, paths: Mutex::default() });
                let options = EngineOptions {
                    interceptor: Some(down.clone()),
                    token: Some(Secret::new("token".into())),
                    ..EngineOptions::default()
                };
                let _member = (engine.connect)(&options)("127.0.0.1:1");
                sleep(Duration::from_millis(9_999)).await;
                let tried = std::mem::take(&mut *lock(&down.paths));
                assert!((6..=10).contains(&tried.len()), "{}: {tried:?}", engine.name);

                // The port opens just after an attempt. The member hangs, or sends invalid replies.
                sleep(Duration::from_millis(502)).await;
                lock(&down.paths).clear();
                *lock(&down.error) = (failure != ConnectFailure::Refused).then(|| SourceError::malformed("up"));
                sleep(Duration::from_secs(2)).await;
                let resumed = lock(&down.paths);
                assert!(tried.iter().all(|path| resumed.contains(path)), "{}: {resumed:?}", engine.name);
            }
        }
    }
}
