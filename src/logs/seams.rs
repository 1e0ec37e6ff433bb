//! Finds where one server's log ends and another's begins, in a stream whose lines have no prefix that tells them apart.
//!
//! A new source begins where the time jumps back, or where a heading or a banner names another server. That shows only
//! a few lines later, so the records that may belong to either side are held back until then.

use super::entry::Entry;
use super::event::SECOND;
use super::line::{after, word};
use super::records::Record;
use super::timestamp::Timestamp;

/// The threads of one server write this much out of order.
const DISORDER: i64 = 2 * SECOND;
/// A server states its name within this many lines of its banner.
const BANNER_LINES: usize = 40;
const HELD_BYTES_MAX: usize = 1 << 20;
/// NATS makes up a longer name at each start if it has none.
const NAME_MAX: usize = 55;

/// What a line shows about its source.
pub(super) struct Signs<'a> {
    pub time: Option<Timestamp>,
    pub is_banner: bool,
    pub name: Option<&'a str>,
}

pub(super) struct Held {
    pub text: String,
    pub line: u64,
    pub is_whole: bool,
    has_time: bool,
}

/// The held records, by their source.
#[derive(Default)]
pub(super) struct Released {
    pub old: Vec<Held>,
    /// The name in the old source's banner.
    pub old_name: Option<String>,
    /// The lines without a time between two sources.
    pub unclear: Vec<Held>,
    /// `Some` if a new source begins.
    pub new: Option<Vec<Held>>,
}

pub(super) enum Decision {
    Read,
    Wait,
    Release(Released),
}

#[derive(Default)]
pub(super) struct Seams {
    held: Vec<Held>,
    held_bytes: usize,
    /// The indexes of the latest banner, and of a line that went back in time.
    banner: Option<usize>,
    jump: Option<usize>,
    name: Option<String>,
    is_name_due: bool,
    /// Whether the last name came without a time, and no time has followed. Vault states it before its banner.
    has_just_been_named: bool,
    /// The latest time before the held banner, in the form of `spans`.
    before_banner: [Option<i64>; 4],
    /// The first and the latest time of the source. Only times with the same parts can be compared.
    spans: [Option<(i64, i64)>; 4],
}

/// Returns the file in a heading such as `==> n1.log <==`, which `tail` prints.
pub(super) fn heading(line: &str) -> Option<&str> {
    line.trim_end().strip_prefix("==> ")?.strip_suffix(" <==").filter(|name| name.contains(['.', '/']))
}

/// Returns the name that a line of a banner gives its server.
pub(super) fn server_name<'a>(entry: &Entry<'a>) -> Option<&'a str> {
    let text = entry.message;
    let name = match text.as_bytes().first()? {
        b's' if text == "starting an etcd server" => after(entry.body, "\"name\":\""),
        b'N' => text.strip_prefix("Name:").or_else(|| text.strip_prefix("Node name: '")),
        b'C' => text.strip_prefix("Cluster Address: https://"),
        b'r' => text.split_once("raft-tui node ").filter(|_| text.contains(", consoles on ")).map(|(_, rest)| rest),
        _ => None,
    };
    word(name?.trim_start()).filter(|name| name.len() <= NAME_MAX)
}

/// Returns the Raft ID that Vault logs once it is unsealed. Its banner has only an address, which can change.
pub(super) fn raft_id<'a>(entry: &Entry<'a>) -> Option<&'a str> {
    if !entry.message.trim_prefix("storage.raft: ").starts_with("creating Raft") {
        return None;
    }
    let id = after(entry.body, "LocalID:")?.trim_start_matches(['\\', '"']);
    id.split(['\\', '"']).next().filter(|id| (1..=NAME_MAX).contains(&id.len()))
}

impl Seams {
    /// Returns the name in the banner of the present source.
    pub(super) fn into_name(self) -> Option<String> {
        self.name
    }

    /// Decides on a record. `is_labelled` tells whether its prefix names a writer, which then settles the matter.
    pub(super) fn see(
        &mut self,
        record: &Record<'_>,
        signs: &Signs<'_>,
        is_labelled: impl FnOnce() -> bool,
    ) -> Decision {
        let goes_back = signs.time.is_some_and(|time| self.goes_back(time));
        let is_telling = (goes_back || signs.is_banner || signs.name.is_some()) && !is_labelled();
        if !is_telling && signs.time.is_some() && self.held.is_empty() {
            return Decision::Read;
        }
        let index = self.held.len();
        let Record { text, line, is_whole } = *record;
        self.held.push(Held { text: text.to_owned(), line, is_whole, has_time: signs.time.is_some() });
        self.held_bytes += text.len() + size_of::<Held>();

        if is_telling && signs.is_banner {
            self.banner = Some(index);
            self.is_name_due = !self.has_just_been_named;
            if signs.time.is_none() {
                self.before_banner = self.spans.map(|span| Some(span?.1));
            }
        }
        self.has_just_been_named = signs.time.is_none() && (self.has_just_been_named || signs.name.is_some());
        // One line can be late after a stall, so it takes a second one to show a jump.
        if is_telling && goes_back && self.jump.is_some() {
            return Decision::Release(self.release());
        } else if signs.time.is_some() {
            self.jump = (is_telling && goes_back).then_some(index);
        }
        if is_telling && let Some(name) = signs.name {
            if self.name.as_ref().is_some_and(|known| known != name) {
                let start = self.banner.unwrap_or(index);
                self.jump.get_or_insert(start);
                let released = self.release();
                self.name = Some(name.to_owned());
                self.has_just_been_named = signs.time.is_none();
                return Decision::Release(released);
            }
            self.name = Some(name.to_owned());
            self.is_name_due = false;
        }

        let waits_for_name = self.is_name_due && self.banner.is_some_and(|banner| index < banner + BANNER_LINES);
        let is_undecided = signs.time.is_none() || self.jump.is_some() || waits_for_name;
        if is_undecided && self.held_bytes < HELD_BYTES_MAX {
            Decision::Wait
        } else {
            Decision::Release(self.release())
        }
    }

    /// Returns the held records. A jump that is still in doubt counts.
    pub(super) fn release(&mut self) -> Released {
        let mut old = std::mem::take(&mut self.held);
        let banner = self.banner.take();
        (self.held_bytes, self.is_name_due) = (0, false);
        self.before_banner = [None; 4];
        let Some(jump) = self.jump.take() else { return Released { old, ..Released::default() } };

        // A banner belongs to the first line with a time that follows it.
        let dated = old[..jump].iter().rposition(|it| it.has_time).map_or(0, |last| last + 1);
        let new = old.split_off(banner.filter(|banner| *banner >= dated).map_or(jump, |banner| banner.min(jump)));
        let unclear = old.split_off(dated);
        Released { old, old_name: std::mem::take(self).name, unclear, new: Some(new) }
    }

    /// Notes a time, and returns whether it is before the source's latest one. A file that begins with its newest line
    /// never advances, and so never goes back.
    fn goes_back(&mut self, time: Timestamp) -> bool {
        let parts = usize::from(time.has_year) * 2 + usize::from(time.has_zone);
        let (first, latest) = self.spans[parts].get_or_insert((time.us, time.us));
        let is_before = |us: i64| time.is_before(Timestamp { us, ..time });
        // Threads write out of order, but a new process writes nothing before the end of the last one.
        let is_earlier = is_before(*latest - DISORDER) || self.before_banner[parts].is_some_and(is_before);
        if !is_earlier {
            *latest = if time.us + DISORDER < *latest { time.us } else { time.us.max(*latest) };
        }
        is_earlier && *latest >= *first + SECOND
    }
}
