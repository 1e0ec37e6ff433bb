//! Times a call that needs neither Raft nor the disk, which shows how promptly a process responds.
//!
//! When the call is late, it is repeated on a second connection, and a third one is opened. The
//! member's kernel accepts that even while the process is paused, and both replies then arrive
//! together. A slow route delays the connection too, and a lost packet delays only one of the calls.
//!
//! A call is late after 30 ms. Delays count from the fastest call, so a steady distance is no
//! fault.
//!
//! | the call | the new connection | at fault |
//! | --- | --- | --- |
//! | is late on both connections | is prompt | the process |
//! | is late | is late | the network |
//! | is late on one connection | is prompt | the network: a packet was lost |
//! | is prompt, but reads are slow | | unknown: a disk, or the links between the members |

use std::convert::Infallible;
use std::pin::pin;
use std::sync::Mutex;
use std::time::Duration;

use hyper::Method;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};

use super::Source;
use super::http::{Channel, Protocol, Reply};
use super::reading::{Measurement, SourceError, SourceReading};
use super::track::{SourceRole, SourceSpec};
use crate::engine::EngineOptions;
use crate::engine::signals::{CLOCK_OFFSET, LATE_CALL, LATE_CALLS, PAUSE, PAUSES, PROCESS_DELAY, ROUTE_DELAYS};
use crate::model::Figure;
use crate::model::signal::Reading;
use crate::transport::net::BoxFuture;
use crate::util::sync::lock;

const LATE: Duration = Duration::from_micros(LATE_CALL as u64);
const PAUSED: Duration = Duration::from_micros(PAUSE as u64);
const TIMEOUT: Duration = Duration::from_secs(10);
const CLOSE_INTERVAL: Duration = Duration::from_millis(110);

const TICK: Duration = Duration::from_millis(10);

/// The most connections that are opened beside one late call.
const CONNECTS: usize = 3;

/// A shorter delay is not blamed on the network.
const ROUTE_DELAY_MIN: Duration = Duration::from_millis(100);
/// TCP resends a lost packet no sooner than this.
const RESEND_TIME: Duration = Duration::from_millis(190);
/// The replies of a process that resumes arrive within this time of each other.
const TOGETHER: Duration = Duration::from_millis(20);
/// The fastest call stands for the route for this long.
const FASTEST_FOR: Duration = Duration::from_mins(1);

/// An engine's cheapest call.
#[derive(Clone, Debug)]
pub(in crate::engine) struct IdleCall {
    pub method: Method,
    pub path: &'static str,
    /// The interval while nothing is suspicious.
    pub interval: Duration,
}

pub(in crate::engine) struct Pulse {
    call: IdleCall,
    first: Channel,
    second: Channel,
    /// Whether connections end at the member's host, and not at a proxy that the console knows of.
    is_direct: bool,
    /// The time of the fastest recent call, and when it was made.
    fastest: Option<(Duration, Instant)>,
    ended_at: Option<Instant>,
    has_polled: bool,
}

/// A call with its duration.
struct Timed {
    reply: Reply,
    took: Duration,
    look: Option<SecondLook>,
}

/// Why a call took as long as it did.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Delay {
    None,
    Process(Duration),
    Route,
    Unknown,
}

/// What was measured beside a late call. Times count from the start of that call.
#[derive(Clone, Copy, Debug)]
struct SecondLook {
    began: Duration,
    /// When the second call ended, unless it failed.
    ended: Option<Duration>,
    /// How long the new connection took, if one was tried.
    connecting: Option<Duration>,
}

impl SecondLook {
    fn explain(self, took: Duration, fastest: Duration) -> Delay {
        let delay = took.saturating_sub(fastest);
        let Some(ended) = self.ended else { return Delay::Unknown };
        let is_second_prompt = ended.saturating_sub(self.began) <= fastest + LATE;
        if delay < LATE {
            Delay::None
        } else if self.connecting.is_some_and(|time| time.saturating_sub(fastest) > (delay / 2).min(ROUTE_DELAY_MIN)) {
            if delay >= ROUTE_DELAY_MIN { Delay::Route } else { Delay::Unknown }
        } else if delay < RESEND_TIME || ended.abs_diff(took) <= TOGETHER {
            Delay::Process(delay)
        } else if is_second_prompt {
            Delay::Route
        } else {
            Delay::Unknown
        }
    }
}

/// Makes the call, and returns its reply with the time since `began`.
async fn timed(channel: &mut Channel, call: &IdleCall, began: Instant) -> Result<(Reply, Duration), SourceError> {
    let reply = channel.request(call.method.clone(), call.path, TIMEOUT).await?;
    Ok((reply, began.elapsed()))
}

/// Keeps raising `longest` to the longest time by which a timer of this console was late.
async fn time_own_delay(longest: &Mutex<Duration>) -> Infallible {
    loop {
        let began = Instant::now();
        sleep(TICK).await;
        let mut longest = lock(longest);
        *longest = began.elapsed().saturating_sub(TICK).max(*longest);
    }
}

impl Pulse {
    pub(in crate::engine) fn new(options: &EngineOptions, address: &str, call: IdleCall) -> Self {
        let channel = || Channel::new(options, address, Protocol::Http1, "");
        let is_direct = !options.dialer.is_routed(address);
        Self { call, first: channel(), second: channel(), is_direct, fastest: None, ended_at: None, has_polled: false }
    }

    /// Makes the call, and takes a second look if it is not done after `patience`. Returns `None` as
    /// soon as it is clear that the host does not respond either.
    async fn measure(&mut self, patience: Duration) -> Result<Option<Timed>, SourceError> {
        let began = Instant::now();
        let limit = patience + 2 * ROUTE_DELAY_MIN;
        let attempts: Vec<_> =
            (0..if self.is_direct { CONNECTS } else { 0 }).map(|_| self.second.time_connecting(limit)).collect();
        let mut first = pin!(timed(&mut self.first, &self.call, began));
        if let Ok(result) = timeout(patience, &mut first).await {
            return result.map(|(reply, took)| Some(Timed { reply, took, look: None }));
        }
        let look_began = began.elapsed();
        // What is measured while this console is kept waiting says nothing about the member.
        let own_delay = Mutex::new(look_began.saturating_sub(patience));
        let is_console_late = |delay: Duration| *lock(&own_delay) > delay / 4;
        let answered = Notify::new();
        let calls = async {
            let first = async {
                let result = first.await;
                answered.notify_one();
                result
            };
            Ok(tokio::join!(first, timed(&mut self.second, &self.call, began)))
        };
        // On a lossy route one connection may get through by chance, so a long wait gets several.
        let connecting = async {
            let mut slowest = None;
            for attempt in attempts {
                slowest = slowest.max(attempt.await);
                if slowest >= Some(limit) {
                    // Let the timer that measures this console catch up first.
                    sleep(TICK).await;
                    if !is_console_late(ROUTE_DELAY_MIN) {
                        return Err(());
                    }
                }
                if timeout(ROUTE_DELAY_MIN, answered.notified()).await.is_ok() {
                    break;
                }
            }
            Ok(slowest)
        };
        let results = tokio::select! {
            biased;
            never = time_own_delay(&own_delay) => match never {},
            results = async { tokio::try_join!(calls, connecting) } => results,
        };
        let Ok(((first, second), connecting)) = results else { return Ok(None) };
        let (reply, took) = first?;
        let ended = second.ok().map(|(_, ended)| ended).filter(|_| !is_console_late(took.min(2 * PAUSED)));
        let connecting = connecting.map(|time| time.saturating_sub(*lock(&own_delay)));
        Ok(Some(Timed { reply, took, look: Some(SecondLook { began: look_began, ended, connecting }) }))
    }

    fn note_fastest(&mut self, took: Duration) -> Duration {
        let known = self.fastest.filter(|(fastest, at)| *fastest < took && at.elapsed() < FASTEST_FOR);
        self.fastest.insert(known.unwrap_or_else(|| (took, Instant::now()))).0
    }

    async fn read(&mut self) -> Result<SourceReading, SourceError> {
        let is_first = !std::mem::replace(&mut self.has_polled, true);
        let ended_at = self.ended_at.take();
        self.fastest.take_if(|(_, at)| at.elapsed() > 2 * FASTEST_FOR);
        let patience = self.fastest.map_or(PAUSED, |(fastest, _)| fastest + LATE);
        let Some(Timed { reply, took, look }) = self.measure(patience).await? else {
            let route_us = self.fastest.map(|(fastest, _)| fastest.as_micros() as u64);
            return Ok(SourceReading {
                signals: readings(Delay::Route),
                route_us,
                is_host_silent: true,
                ..SourceReading::default()
            });
        };
        let mut bytes = reply.received_bytes;
        let mut fastest = self.note_fastest(took);
        if look.is_some() || reply.is_new_connection {
            // A process that has just answered is running, so the next call shows the route alone.
            let (again, took) = timed(&mut self.first, &self.call, Instant::now()).await?;
            bytes += again.received_bytes;
            fastest = self.note_fastest(took);
        }
        if reply.is_new_connection {
            timed(&mut self.second, &self.call, Instant::now()).await?;
        }
        let delay = match look {
            // A new connection needs several round trips, and after a restart the server may not be ready.
            Some(look) if reply.is_new_connection && is_first && self.is_direct => {
                look.explain(took, 5 * fastest + LATE)
            }
            Some(_) if reply.is_new_connection => Delay::Unknown,
            Some(look) => look.explain(took, fastest),
            None => Delay::None,
        };
        let now = *self.ended_at.insert(Instant::now());
        let mut signals = readings(delay);
        signals.extend(ended_at.map(|at| Reading::Watched(now - at)));
        if let Some(offset_ms) = reply.clock_offset_ms().filter(|_| delay == Delay::None) {
            signals.push(Reading::observed(CLOCK_OFFSET, offset_ms as f64 * 1e3));
        }
        let time = Measurement::Gauge(if reply.is_new_connection { fastest } else { took }.as_micros() as f64);
        Ok(SourceReading {
            signals,
            route_us: Some(fastest.as_micros() as u64),
            measurements: vec![(Figure::ResponseTime, time)],
            bytes,
            ..SourceReading::default()
        })
    }
}

fn readings(delay: Delay) -> Vec<Reading> {
    let process = match delay {
        Delay::Unknown => return vec![Reading::observed(LATE_CALLS, 1.0)],
        Delay::Process(delay) => delay,
        Delay::None | Delay::Route => Duration::ZERO,
    };
    vec![
        Reading::observed(PROCESS_DELAY, process.as_micros() as f64),
        Reading::observed(LATE_CALLS, f64::from(!process.is_zero())),
        Reading::observed(PAUSES, f64::from(process >= PAUSED)),
        Reading::observed(ROUTE_DELAYS, f64::from(delay == Delay::Route)),
    ]
}

impl Source for Pulse {
    fn spec(&self) -> SourceSpec {
        let name = self.call.path.split('?').next().unwrap_or_default();
        SourceSpec { name, provides: "pauses of the process", role: SourceRole::Timing }
    }

    fn interval(&self) -> Duration {
        self.call.interval
    }

    fn close_interval(&self) -> Option<Duration> {
        Some(CLOSE_INTERVAL)
    }

    fn poll(&mut self) -> BoxFuture<'_, Result<SourceReading, SourceError>> {
        Box::pin(self.read())
    }

    fn reset(&mut self) {
        self.first.disconnect();
        self.second.disconnect();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn late_call_is_blamed_on_the_process_only_if_the_host_responds_and_both_calls_wait() {
        let ms = Duration::from_millis;
        let cases = [
            ("a pause", 900, Some(901), Some(1), Delay::Process(ms(899))),
            ("a busy process", 80, Some(120), Some(1), Delay::Process(ms(79))),
            ("a pause behind a proxy", 900, Some(901), None, Delay::Process(ms(899))),
            ("a slow route", 201, Some(232), Some(200), Delay::Route),
            ("jitter", 61, Some(92), Some(60), Delay::Unknown),
            ("one lost packet", 210, Some(32), Some(1), Delay::Route),
            ("two lost packets", 210, Some(241), Some(1), Delay::Unknown),
            ("a late console", 900, None, Some(1), Delay::Unknown),
        ];
        for (name, took, ended, connecting, expected) in cases {
            let look = SecondLook { began: ms(31), ended: ended.map(ms), connecting: connecting.map(ms) };
            assert_eq!(look.explain(ms(took), ms(1)), expected, "{name}");
        }
    }
}
