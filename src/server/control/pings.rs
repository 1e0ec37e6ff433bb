//! Decides when a connection pings its node, and when the node counts as silent.
//!
//! A console pings every second. So does a client while it waits for anything. An idle client pings
//! only often enough to keep its connection open.
//!
//! On a slow link, pings and their echoes wait behind large messages. Each end then tells the other that
//! bytes still arrive, with a marked ping or echo.

use std::pin::Pin;
use std::time::Duration;

use tokio::time::{Instant, Sleep, sleep};

use super::client::SILENCE_TIMEOUT;

/// Set in the number of a ping while the console is receiving a backlog.
pub(super) const BACKLOG_FLAG: u64 = 1 << 63;
/// The echo that a node sends by itself while it is receiving requests. No ping has this number.
pub(super) const UNSOLICITED_ECHO: u64 = 0;

pub(super) const INTERVAL: Duration = Duration::from_secs(1);
/// A node closes a connection after three times this long without a message.
const IDLE_INTERVAL: Duration = Duration::from_secs(20);

pub(super) struct Pings {
    timer: Pin<Box<Sleep>>,
    is_idle: bool,
    /// The number of the latest ping.
    echo: u64,
    sent_at: Instant,
    is_answered: bool,
    /// Whether any ping has been echoed since the latest was sent.
    has_echo: bool,
    message_at: Instant,
    /// The last bytes from the node, or the end of the idle time if that is later.
    silent_since: Instant,
}

impl Pings {
    pub(super) fn new() -> Self {
        let now = Instant::now();
        Self {
            timer: Box::pin(sleep(Duration::ZERO)),
            is_idle: false,
            echo: 0,
            sent_at: now,
            is_answered: false,
            has_echo: true,
            message_at: now,
            silent_since: now,
        }
    }

    /// Completes when it is time to call [`Self::next`].
    pub(super) async fn due(&mut self) {
        self.timer.as_mut().await;
    }

    pub(super) const fn is_idle(&self) -> bool {
        self.is_idle
    }

    pub(super) fn is_silent(&self) -> bool {
        !self.is_idle && self.silent_since.elapsed() > SILENCE_TIMEOUT
    }

    /// Ends the idle time, because the node now owes an answer.
    pub(super) fn expect_answer(&mut self) {
        if std::mem::take(&mut self.is_idle) {
            self.silent_since = Instant::now();
            self.timer.as_mut().reset(self.silent_since + INTERVAL);
        }
        self.is_answered = false;
    }

    /// Returns the number of the ping to send now, or `None` if the connection becomes idle instead.
    pub(super) fn next(&mut self, may_idle: bool) -> Option<u64> {
        let now = Instant::now();
        let next_idle_ping = self.sent_at + IDLE_INTERVAL;
        if may_idle && self.is_answered && now < next_idle_ping {
            self.is_idle = true;
            self.timer.as_mut().reset(next_idle_ping);
            return None;
        }
        self.expect_answer();
        self.timer.as_mut().reset(now + INTERVAL);
        self.sent_at = now;
        self.has_echo = false;
        self.echo += 1;
        Some(self.echo)
    }

    pub(super) const fn record_message(&mut self, at: Instant) {
        self.message_at = at;
        self.is_answered = true;
    }

    pub(super) fn record_bytes(&mut self, received_at: Instant) {
        self.silent_since = self.silent_since.max(received_at);
    }

    /// Returns the round-trip time if `echo` answers the latest ping.
    pub(super) fn record_echo(&mut self, echo: u64) -> Option<Duration> {
        if echo == UNSOLICITED_ECHO {
            return None;
        }
        self.has_echo = true;
        (echo & !BACKLOG_FLAG == self.echo).then(|| self.sent_at.elapsed())
    }

    /// Returns whether the link is working through a backlog: bytes have arrived since the latest ping,
    /// but they hold no echo, or the last of them completed no message.
    pub(super) fn has_backlog(&self, received_at: Instant) -> bool {
        received_at > self.sent_at && (!self.has_echo || received_at > self.message_at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_idle_client_pings_rarely_but_notices_silence_after_a_request() {
        let mut pings = Pings::new();
        let started = Instant::now();
        let mut sent_at_s = Vec::new();
        while sent_at_s.len() < 4 || !pings.is_idle() {
            pings.due().await;
            assert!(!pings.is_silent());
            if pings.next(true).is_some() {
                sent_at_s.push(started.elapsed().as_secs());
                pings.record_bytes(Instant::now());
                pings.record_message(Instant::now());
            }
        }
        assert_eq!(sent_at_s, [0, 20, 40, 60]);

        sleep(Duration::from_secs(10)).await;
        let requested = Instant::now();
        pings.expect_answer();
        while !pings.is_silent() {
            pings.due().await;
            assert!(pings.next(true).is_some());
        }
        assert_eq!(requested.elapsed(), SILENCE_TIMEOUT + INTERVAL);
    }
}
