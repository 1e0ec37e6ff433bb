//! Reads a console's messages, and notices when it has stopped sending.
//!
//! Requests are handed out only while the outbox has room for their replies. Until then, a few are held
//! here, because the pings behind them are the best evidence that a console on a slow link still reads.

use std::collections::VecDeque;
use std::pin::Pin;
use std::time::Duration;

use tokio::time::{Instant, Sleep, sleep};

use super::handshake::Peer;
use super::outbox::Outbox;
use super::state::ServerState;
use crate::server::control::pings::{self, BACKLOG_FLAG, UNSOLICITED_ECHO};
use crate::server::control::protocol::{FromConsole, FromNode};
use crate::server::control::traffic::Traffic;
use crate::transport::frame::FrameReader;

/// A connection frees its buffer after it has read or written this much at once. A buffer keeps its
/// largest size, which thousands of connections cannot afford.
pub(super) const KEPT_BUFFER_BYTES: u64 = 32 << 10;

/// The size of the held messages at which the server stops reading from a console.
const HELD_BYTES_MAX: u64 = 256 << 10;

/// A console that stops for this long in the middle of a frame is disconnected.
const FRAME_TIMEOUT: Duration = Duration::from_secs(10);

/// A console that sends nothing for this long is disconnected.
const IDLE_TIMEOUT: Duration = Duration::from_mins(1);

pub(super) struct Inbox<'a> {
    state: &'a ServerState,
    peer: &'a Peer,
    outbox: &'a Outbox,
    traffic: &'a Traffic,
    reader: FrameReader,
    held: VecDeque<Held>,
    held_bytes: u64,
    next_check: Pin<Box<Sleep>>,
    /// Whether checks are suspended until bytes arrive. Thousands of idle clients must not keep the node awake.
    is_quiet: bool,
    /// The last arrival that a check has seen.
    received_at: Instant,
    /// Silence counts from here. It is not the console's fault while the server does not read.
    silent_since: Instant,
    counted_bytes: u64,
}

struct Held {
    message: FromConsole,
    bytes: u64,
}

impl<'a> Inbox<'a> {
    pub(super) fn new(
        state: &'a ServerState,
        peer: &'a Peer,
        outbox: &'a Outbox,
        traffic: &'a Traffic,
        reader: FrameReader,
    ) -> Self {
        Self {
            state,
            peer,
            outbox,
            traffic,
            reader,
            held: VecDeque::new(),
            held_bytes: 0,
            next_check: Box::pin(sleep(pings::INTERVAL)),
            is_quiet: false,
            received_at: traffic.received_at(),
            silent_since: Instant::now(),
            counted_bytes: 0,
        }
    }

    /// Returns the size of all complete frames so far.
    pub(super) const fn bytes(&self) -> u64 {
        self.reader.bytes()
    }

    /// Returns the next message once there is room for its reply, or `None` if the connection must close.
    pub(super) async fn next(&mut self) -> Option<FromConsole> {
        loop {
            let has_capacity = self.outbox.has_capacity();
            if has_capacity && let Some(message) = self.take_held() {
                return Some(message);
            }
            let is_reading = self.held_bytes < HELD_BYTES_MAX;
            let bytes_before = self.reader.bytes();
            tokio::select! {
                biased;
                read = self.reader.next::<FromConsole>(), if is_reading => {
                    let message = read.unwrap_or_else(|error| {
                        tracing::debug!(from = %self.peer.address, %error, "a console sent a malformed message");
                        None
                    })?;
                    let message = message.received(self.peer.version).ok()?;
                    if let Some(message) = self.accept(message, self.reader.bytes() - bytes_before, has_capacity) {
                        return Some(message);
                    }
                }
                () = self.outbox.drained(), if !has_capacity => {}
                () = self.traffic.arrival(), if self.is_quiet => {
                    self.is_quiet = false;
                    self.next_check.as_mut().reset(Instant::now() + pings::INTERVAL);
                }
                () = &mut self.next_check => {
                    self.check_progress(is_reading);
                    if self.silent_since.elapsed() >= self.silence_limit() {
                        return None;
                    }
                }
            }
        }
    }

    /// Returns a new message if it can be handled now, and otherwise holds it.
    fn accept(&mut self, message: FromConsole, frame_bytes: u64, has_capacity: bool) -> Option<FromConsole> {
        self.state.keep_alive(self.peer.session);
        if frame_bytes > KEPT_BUFFER_BYTES || matches!(message, FromConsole::Alive { .. }) {
            self.reader.shrink();
        }
        let reports_backlog = matches!(message, FromConsole::Alive { echo } if echo & BACKLOG_FLAG != 0);
        if reports_backlog {
            self.confirm_reading();
        }
        if has_capacity {
            return Some(message);
        }
        // Such a ping needs no answer, because its sender is receiving other bytes.
        if !reports_backlog {
            let bytes = frame_bytes + size_of::<Held>() as u64;
            self.held_bytes += bytes;
            self.held.push_back(Held { message, bytes });
        }
        None
    }

    fn take_held(&mut self) -> Option<FromConsole> {
        let Held { message, bytes } = self.held.pop_front()?;
        self.held_bytes -= bytes;
        if self.held.is_empty() {
            self.held.shrink_to_fit();
        }
        Some(message)
    }

    fn confirm_reading(&self) {
        self.outbox.confirm_reading();
        self.state.keep_backup(self.peer.session);
    }

    /// Acts on the bytes that have arrived since the last check, and schedules the next one.
    fn check_progress(&mut self, is_reading: bool) {
        self.state.add_bytes(self.reader.bytes() - self.counted_bytes);
        self.counted_bytes = self.reader.bytes();

        let now = Instant::now();
        let has_received = self.traffic.received_at() > self.received_at;
        if has_received {
            self.received_at = self.traffic.received_at();
            self.silent_since = self.received_at;
            self.stand_in_for_ping();
        }
        if !is_reading {
            self.silent_since = now;
        }

        self.is_quiet = !self.reader.has_partial_frame() && self.held.is_empty();
        let next_check = if self.is_quiet { self.silent_since + IDLE_TIMEOUT } else { now + pings::INTERVAL };
        self.next_check.as_mut().reset(next_check);
    }

    /// Does what a ping would, because the console's pings may be stuck behind its requests.
    fn stand_in_for_ping(&self) {
        self.state.keep_alive(self.peer.session);
        if self.traffic.written_at() < self.received_at && self.outbox.has_capacity() {
            self.outbox.send(FromNode::Alive { echo: UNSOLICITED_ECHO });
        }
        // The console cannot report that it reads until its upload ends. Assume so, unless others need the memory.
        if self.reader.has_partial_frame() && !self.state.budget.is_tight() {
            self.confirm_reading();
        }
    }

    fn silence_limit(&self) -> Duration {
        if self.reader.has_partial_frame() { FRAME_TIMEOUT } else { IDLE_TIMEOUT }
    }
}
