//! Each request of a session acts once, however often and over whichever connection it comes. Pure.
//!
//! Kept true: of the newest [`ANSWERS_MAX`] requests the answers are known; an older one that comes again is not acted on.
//! Not here: what a request does (`ask.rs`).

use crate::node::ClientOutcome;
use crate::util::mutants::mutant;
use crate::util::queue_map::QueueMap;

use crate::server::control::protocol::ControlReply;

/// Answers that a session can ask for again, and their bytes.
pub(super) const ANSWERS_MAX: usize = 4_096;
/// See [`ANSWERS_MAX`].
const BYTES_MAX: usize = 1 << 20;

/// What is known of a request; `W` is who waits for its answer.
enum Known<W> {
    UnderWay(Waiting<W>),
    Answered(ControlReply),
}

/// Who waits for one answer: seldom more than one.
pub(super) struct Waiting<W> {
    first: W,
    others: Vec<W>,
}

impl<W> IntoIterator for Waiting<W> {
    type Item = W;
    type IntoIter = std::iter::Chain<std::iter::Once<W>, std::vec::IntoIter<W>>;

    fn into_iter(self) -> Self::IntoIter {
        std::iter::once(self.first).chain(self.others)
    }
}

/// What is to be done about a request that comes in; who asked is given back where nothing is under way for him.
pub(super) enum Coming<W> {
    /// It is new: act.
    New,
    /// It is under way: whoever asks now waits with the others.
    Joined,
    /// It has been answered.
    Again(W, ControlReply),
    /// It is so old that its answer is not known any more.
    TooOld(W),
}

/// The requests of one session.
pub(super) struct Requests<W> {
    known: QueueMap<u64, Known<W>>,
    answered: usize,
    bytes: usize,
    /// Up to here, what is not known any more may have been.
    forgotten: u64,
}

impl<W> Default for Requests<W> {
    fn default() -> Self {
        Self { known: QueueMap::default(), answered: 0, bytes: 0, forgotten: 0 }
    }
}

impl<W> Requests<W> {
    /// Whether a request is under way, or its answer is kept.
    pub(super) fn has_any(&self) -> bool {
        !self.known.is_empty()
    }

    /// Whether nothing was ever asked.
    pub(super) fn is_empty(&self) -> bool {
        self.known.is_empty() && self.forgotten == 0
    }

    /// Number of answers that are known.
    pub(super) const fn answers(&self) -> usize {
        self.answered
    }

    /// A request comes in.
    pub(super) fn come(&mut self, number: u64, waiter: W) -> Coming<W> {
        match self.known.get_mut(number) {
            Some(Known::Answered(reply)) => {
                let reply = reply.clone();
                mutant!("execute_request_twice", Coming::Again(waiter, reply), Coming::New)
            }
            Some(Known::UnderWay(waiting)) => {
                waiting.others.push(waiter);
                Coming::Joined
            }
            None if number <= self.forgotten => Coming::TooOld(waiter),
            None => {
                self.known.insert(number, Known::UnderWay(Waiting { first: waiter, others: Vec::new() }));
                Coming::New
            }
        }
    }

    /// It was never begun, and is new when it comes again; gives who waits for it.
    pub(super) fn forget(&mut self, number: u64) -> Option<Waiting<W>> {
        match self.known.remove(number) {
            Some(Known::UnderWay(waiting)) => Some(waiting),
            Some(answered @ Known::Answered(_)) => {
                self.known.insert(number, answered);
                None
            }
            None => None,
        }
    }

    /// Nobody will ask again: all answers are forgotten.
    pub(super) fn forget_answers(&mut self) {
        let newest =
            self.known.iter().filter(|(_, known)| matches!(known, Known::Answered(_))).map(|(number, _)| number).max();
        self.known.retain(|known| matches!(known, Known::UnderWay(_)));
        self.known.shrink();
        (self.answered, self.bytes) = (0, 0);
        self.forgotten = self.forgotten.max(newest.unwrap_or(0));
    }

    /// It was answered; gives who waits for it.
    pub(super) fn answer(&mut self, number: u64, reply: ControlReply) -> Option<Waiting<W>> {
        let size = size(&reply);
        let former = self.known.insert(number, Known::Answered(reply));
        self.answered += 1;
        self.bytes += size;
        while self.answered > ANSWERS_MAX || self.bytes > BYTES_MAX {
            let oldest = self.known.iter().find_map(|(number, known)| match known {
                Known::Answered(reply) => Some((number, self::size(reply))),
                Known::UnderWay(_) => None,
            });
            let Some((oldest, size)) = oldest else { break };
            self.known.remove(oldest);
            self.answered -= 1;
            self.bytes -= size;
            self.forgotten = self.forgotten.max(oldest);
        }
        match former {
            Some(Known::UnderWay(waiting)) => Some(waiting),
            Some(Known::Answered(_)) | None => None,
        }
    }
}

fn size(reply: &ControlReply) -> usize {
    match reply {
        ControlReply::Done(text) | ControlReply::Refused { why: text, .. } => text.len(),
        ControlReply::Client(outcome) => match outcome {
            ClientOutcome::Applied { reply, .. } | ClientOutcome::Value { reply, .. } => reply.len(),
            ClientOutcome::NotApplied { why } | ClientOutcome::Unknown { why } | ClientOutcome::ReadFailed { why } => {
                why.wire_text().len()
            }
            ClientOutcome::NotLeader { .. } | ClientOutcome::Busy { .. } | ClientOutcome::SessionExpired => 0,
        },
        // What was only read is not remembered here.
        ControlReply::Backup(_) | ControlReply::Journal(_) => 0,
    }
}
