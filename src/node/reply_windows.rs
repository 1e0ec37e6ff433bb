//! Holds back a session's commands, so that its replies do not push other sessions out of the table.
//!
//! All sessions share the table's room for replies, and those limits are part of the log format. So the
//! leader acts before it appends. It cannot know how large a reply will be, and only a later command of
//! the same session releases one. Each session therefore has a window with two bounds:
//!
//! - The number of commands that await their reply. It starts small, and doubles with each round of
//!   replies for as long as it is what holds the session back.
//! - The bytes of the replies that are kept or expected, judging by recent ones. A session gets a part of
//!   the room that other busy sessions leave. What idle ones hold is evicted first, and does not count.
//!
//! Commands beyond the window wait here, in order. If only kept replies are in their way, the first one is
//! answered with `Busy`, and its retry says which replies have arrived. Retries of applied commands and
//! the oldest unanswered command always pass, so every session makes progress.
//!
//! The last command of a burst waits until the other replies are released. A client that exits then
//! leaves one reply in the table, and not a whole window of them.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::ClientOutcome;
use crate::machine::sessions::{SessionLimits, Stamp, reply_cost_bytes};
use crate::util::queue_map::QueueMap;
use crate::util::time::{ClusterDuration, ClusterTime};

/// This many replies of the largest size fill half of the table.
const FIRST_WINDOW: u64 = 8;
/// What a reply is taken to need until the session has had one.
const GUESSED_REPLY_BYTES: u64 = 64 << 10;
/// The windows share this part of the table. The rest is for the commands that always pass.
const SHARED_BYTES: u64 = SessionLimits::DEFAULT.kept_bytes / 2;
/// Room for more than a thousand small replies, which a session gets even in a full table.
const SHARE_BYTES_MIN: u64 = 96 << 10;
/// A burst of replies up to this size leaves too little behind to be worth another round.
const SMALL_REPLY_BYTES: u64 = 1 << 10;
/// Commands that would wait beyond one of these limits are answered with `Busy`.
const HELD_BYTES_MAX: u64 = 16 << 20;
const HELD_TIME_MAX: ClusterDuration = ClusterDuration::from_micros(1_000_000);
/// A session that sends nothing for this long starts again with a small window.
const IDLE_TIME_MAX: ClusterDuration = ClusterDuration::from_micros(10_000_000);
const SWEEP_INTERVAL: ClusterDuration = ClusterDuration::from_micros(100_000);

/// A command in a session, with the receiver of its outcome.
pub(super) struct Submission<A> {
    pub(super) stamp: Stamp,
    pub(super) command: Bytes,
    pub(super) responder: A,
}

/// A command's place in its window. Pass it to [`ReplyWindows::record_answer`].
#[derive(Clone, Copy, Debug)]
pub(super) struct Place {
    session: u64,
    number: u64,
    expected_bytes: u64,
}

pub(super) enum Verdict<A> {
    /// Pass the command to the node.
    Admit(Submission<A>, Place),
    /// Answer with this outcome.
    Refuse(A, ClientOutcome),
}

struct Held<A> {
    since: ClusterTime,
    command: Submission<A>,
}

struct Window<A> {
    /// The most commands that may await their reply.
    size: u64,
    /// Whether `size` is what keeps the held commands waiting.
    is_too_small: bool,
    pending: u64,
    /// What the replies to the pending commands are expected to need.
    expected_bytes: u64,
    /// The size of the largest recent reply.
    reply_bytes: Option<u64>,
    /// The client needs no reply to a command below this number.
    unanswered: u64,
    /// The size of each reply that the table keeps, by the number of its command.
    kept: QueueMap<u64, u64>,
    kept_bytes: u64,
    held: QueueMap<u64, Held<A>>,
    /// The command that was refused so that its retry would release replies.
    asked: Option<u64>,
    used_at: ClusterTime,
}

impl<A> Window<A> {
    fn new(now: ClusterTime) -> Self {
        Self {
            size: FIRST_WINDOW,
            is_too_small: false,
            pending: 0,
            expected_bytes: 0,
            reply_bytes: None,
            unanswered: 0,
            kept: QueueMap::default(),
            kept_bytes: 0,
            held: QueueMap::default(),
            asked: None,
            used_at: now,
        }
    }

    fn next_reply_bytes(&self) -> u64 {
        self.reply_bytes.unwrap_or(GUESSED_REPLY_BYTES)
    }

    fn has_room_in(&self, share_bytes: u64) -> bool {
        let used = self.kept_bytes + self.expected_bytes;
        used == 0 || used + self.next_reply_bytes() <= share_bytes
    }

    /// Whether another command fits however full the table is, as nearly all do.
    fn surely_fits(&self) -> bool {
        self.held.is_empty() && self.pending < self.size && self.has_room_in(SHARE_BYTES_MIN)
    }

    /// Whether the session has more than the one reply that a client leaves behind when it exits.
    fn is_busy(&self) -> bool {
        self.pending > 0 || !self.held.is_empty() || self.kept.len() > 1
    }

    fn always_passes(&self, number: u64) -> bool {
        number <= self.unanswered || self.kept.get(number).is_some()
    }

    fn acknowledge(&mut self, unanswered: u64) {
        if unanswered <= self.unanswered {
            return;
        }
        self.asked = None;
        self.unanswered = unanswered;
        while let Some((_, bytes)) = self.kept.pop_first_if(|number, _| number < unanswered) {
            self.kept_bytes -= bytes;
        }
    }

    fn record_reply(&mut self, number: u64, bytes: u64) {
        let faded = self.reply_bytes.map_or(0, |earlier| earlier - earlier / 8);
        self.reply_bytes = Some(bytes.max(faded));
        if number >= self.unanswered && self.kept.insert(number, bytes).is_none() {
            self.kept_bytes += bytes;
        }
    }

    fn admit(&mut self, mut command: Submission<A>) -> Verdict<A> {
        let Stamp { session, number, .. } = command.stamp;
        command.stamp.unanswered = self.unanswered;
        let expected_bytes = self.next_reply_bytes();
        self.pending += 1;
        self.expected_bytes += expected_bytes;
        Verdict::Admit(command, Place { session, number, expected_bytes })
    }

    fn refuse(&self, command: Submission<A>) -> Verdict<A> {
        let uncommitted_bytes = self.kept_bytes + self.expected_bytes;
        Verdict::Refuse(command.responder, ClientOutcome::Busy { uncommitted_bytes })
    }
}

/// The windows of the sessions that use this node. A method that takes `table_bytes` needs the size of
/// the session table if the node leads. Any other node holds nothing back, because it only redirects.
pub(super) struct ReplyWindows<A> {
    windows: BTreeMap<u64, Window<A>>,
    /// The sessions with held commands that have had an answer since [`Self::resume`].
    answered: Vec<u64>,
    /// The sum over all windows.
    expected_bytes: u64,
    held_bytes: u64,
    /// The part of the table that belonged to no busy session at the last sweep.
    idle_bytes: u64,
    /// The time of the last call to [`Self::resume`].
    now: ClusterTime,
    swept_at: ClusterTime,
    verdicts: Vec<Verdict<A>>,
}

impl<A> ReplyWindows<A> {
    pub(super) fn new(now: ClusterTime) -> Self {
        Self {
            windows: BTreeMap::new(),
            answered: Vec::new(),
            expected_bytes: 0,
            held_bytes: 0,
            idle_bytes: 0,
            now,
            swept_at: now,
            verdicts: Vec::new(),
        }
    }

    /// Removes what has been decided, in order.
    pub(super) fn take_verdicts(&mut self) -> impl Iterator<Item = Verdict<A>> {
        self.verdicts.drain(..)
    }

    /// Takes a client's command. `has_reply` says whether the table is known to hold its reply.
    pub(super) fn offer(&mut self, command: Submission<A>, has_reply: impl FnOnce() -> bool, table_bytes: Option<u64>) {
        let now = self.now;
        let Stamp { session, number, unanswered } = command.stamp;
        let window = self.windows.entry(session).or_insert_with(|| Window::new(now));
        window.used_at = now;
        window.acknowledge(unanswered);
        // If this retry has released nothing, the next one may, so the command can be asked for again.
        if window.asked == Some(number) {
            window.asked = None;
        }
        let bytes = command.command.len() as u64;
        if window.surely_fits() || window.always_passes(number) || has_reply() {
            self.expected_bytes += window.next_reply_bytes();
            self.verdicts.push(window.admit(command));
        } else if self.held_bytes + bytes > HELD_BYTES_MAX && !window.held.is_empty() {
            self.verdicts.push(window.refuse(command));
        } else {
            self.held_bytes += bytes;
            if let Some(earlier) = window.held.insert(number, Held { since: now, command }) {
                self.held_bytes -= earlier.command.command.len() as u64;
                self.verdicts.push(window.refuse(earlier.command));
            }
        }
        if !window.held.is_empty() {
            self.advance(session, table_bytes);
        }
    }

    /// Records the outcome of a command that was admitted.
    pub(super) fn record_answer(&mut self, place: Place, outcome: &ClientOutcome) {
        self.expected_bytes -= place.expected_bytes;
        let window = self.windows.get_mut(&place.session).expect("a window should outlive its pending commands");
        window.pending -= 1;
        window.expected_bytes -= place.expected_bytes;
        if let ClientOutcome::Applied { reply, .. } = outcome {
            window.record_reply(place.number, reply_cost_bytes(reply));
            if window.is_too_small {
                window.size += 1;
            }
        }
        if !window.held.is_empty() && self.answered.last() != Some(&place.session) {
            self.answered.push(place.session);
        }
    }

    /// Decides on the held commands for which answers have made room, or which have waited too long.
    pub(super) fn resume(&mut self, now: ClusterTime, table_bytes: Option<u64>) {
        self.now = now;
        if now >= self.swept_at + SWEEP_INTERVAL {
            self.sweep(now, table_bytes.unwrap_or(0));
        }
        while let Some(session) = self.answered.pop() {
            self.advance(session, table_bytes);
        }
    }

    fn advance(&mut self, session: u64, table_bytes: Option<u64>) {
        let Some(window) = self.windows.get_mut(&session) else { return };
        let used_bytes =
            table_bytes.unwrap_or(0).saturating_sub(self.idle_bytes) + self.expected_bytes - window.expected_bytes;
        let share_bytes = (SHARED_BYTES.saturating_sub(used_bytes) / 8).max(SHARE_BYTES_MIN);
        window.is_too_small = false;
        loop {
            let Some(number) = window.held.iter().next().map(|(number, _)| number) else { return };
            let has_large_replies = window.reply_bytes.is_some_and(|bytes| bytes > SMALL_REPLY_BYTES);
            let ends_burst = has_large_replies && window.held.len() == 1;
            let has_room = window.has_room_in(if ends_burst { SHARE_BYTES_MIN } else { share_bytes });
            let fits = has_room && window.pending < window.size;
            let passes = fits || table_bytes.is_none() || window.always_passes(number);
            let should_ask = window.pending == 0 && window.asked.is_none();
            if !passes && !should_ask {
                window.is_too_small = has_room;
                return;
            }
            let Some(Held { command, .. }) = window.held.remove(number) else { return };
            self.held_bytes -= command.command.len() as u64;
            if passes {
                self.expected_bytes += window.next_reply_bytes();
                self.verdicts.push(window.admit(command));
            } else {
                window.asked = Some(number);
                self.verdicts.push(window.refuse(command));
            }
        }
    }

    /// Refuses the commands that have waited too long, and forgets idle sessions.
    fn sweep(&mut self, now: ClusterTime, table_bytes: u64) {
        self.swept_at = now;
        self.idle_bytes = table_bytes;
        for (session, window) in &mut self.windows {
            if window.is_busy() {
                self.idle_bytes = self.idle_bytes.saturating_sub(window.kept_bytes);
            }
            let is_late = |(_, held): &(u64, &Held<A>)| now >= held.since + HELD_TIME_MAX;
            let late: Vec<u64> = window.held.iter().filter(is_late).map(|(number, _)| number).collect();
            for number in late {
                let Some(Held { command, .. }) = window.held.remove(number) else { continue };
                self.held_bytes -= command.command.len() as u64;
                self.verdicts.push(window.refuse(command));
                // The client may have given up on the command that was asked for.
                window.asked = None;
            }
            if !window.held.is_empty() {
                self.answered.push(*session);
            }
        }
        self.windows
            .retain(|_, window| window.pending > 0 || !window.held.is_empty() || now < window.used_at + IDLE_TIME_MAX);
    }
}

#[cfg(test)]
impl<A> ReplyWindows<A> {
    /// Checks that each counter is the sum of what it counts, given the commands that await their reply.
    pub(super) fn assert_counts(&self, pending: &[Place]) {
        let mut held_bytes = 0;
        for (session, window) in &self.windows {
            let own = || pending.iter().filter(|place| place.session == *session);
            assert_eq!(window.pending, own().count() as u64);
            assert_eq!(window.expected_bytes, own().map(|place| place.expected_bytes).sum::<u64>());
            assert_eq!(window.kept_bytes, window.kept.iter().map(|(_, bytes)| bytes).sum::<u64>());
            assert!(window.kept.iter().all(|(number, _)| number >= window.unanswered));
            held_bytes += window.held.iter().map(|(_, held)| held.command.command.len() as u64).sum::<u64>();
        }
        assert_eq!(self.held_bytes, held_bytes);
        assert_eq!(self.expected_bytes, pending.iter().map(|place| place.expected_bytes).sum::<u64>());
    }

    pub(super) fn is_empty(&self) -> bool {
        self.windows.is_empty()
    }
}
