//! Groups the lines of a file by writer, message and peer, in bounded memory.

use std::collections::{BTreeMap, VecDeque};

use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::bursts::{self, Burst, RETRY, Span};
use super::complaints::{Details, Topic};
use super::entry::{Entry, Level, first_word};
use super::event::{Id, SECOND};
use super::faults::Meaning;
use super::line::{after, word};
use super::quote::{self, Unquoted};
use super::template::{after_last, push_template, stable_peer};
use super::timestamp::Timestamp;
use crate::diagnosis::Kind;

/// The limit for the groups of each level in one file, so that warnings cannot crowd out a panic.
pub(super) const GROUPS_PER_LEVEL_MAX: usize = 3_000;
/// More messages of one shape are a flood, and count as one.
const VARIANTS_MAX: usize = 100;
const RECENT_LINES: usize = 1_024;

/// Words that distinguish a Raft server's lines from those of its clients.
const SERVER_WORDS: [&str; 8] =
    ["memberlist", "server health", "raft", "RAFT", "JetStream", "etcdmain", "etcdserver/", "bolt"];

/// Where a line is, and who wrote it as far as the line says.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Place {
    pub file: Id,
    pub line: u64,
    /// The line's prefix while its file is read, and its label afterwards.
    pub label: Option<Id>,
    pub member: Option<Id>,
    /// The program, among those of the file.
    pub program: Option<Id>,
}

/// The latest line of a group.
#[derive(Clone, Debug, Default)]
pub(super) struct Latest {
    /// Its time, or else that of a neighbor.
    pub time: Option<Timestamp>,
    pub file: Id,
    pub line: u64,
    pub text: Unquoted,
}

impl Latest {
    pub(super) fn at(&self) -> Option<i64> {
        self.time.map(|time| time.us)
    }

    /// Orders the lines of one writer. Within a second, a journal's times say less than the order in the file.
    pub(super) fn order(&self) -> impl Ord + use<> {
        (self.at().map(|at| at.div_euclid(SECOND)), self.line)
    }
}

/// The lines with one message about one peer.
#[derive(Clone, Debug)]
pub(super) struct Group {
    /// The place of the quoted line, which is the first or the slowest.
    pub place: Place,
    pub quote: String,
    pub latest: Latest,
    pub level: Level,
    pub topic: Topic,
    /// Identifies the message.
    pub template: u64,
    pub peer: Option<String>,
    pub meaning: Meaning,
    /// Whether it is a sentence that bypassed the logger, as the errors of a program that cannot start do.
    pub is_printed: bool,
    /// Whether the line shows that a Raft server wrote it.
    pub is_about_raft: bool,
    /// The punctuation before the message, by which the logs of one product resemble each other.
    pub form: String,
    /// The name of the writer if that is not the server. It is empty if the line has no tag.
    pub other_program: Option<String>,
    /// Whether systemd or the kernel wrote it.
    pub is_by_supervisor: bool,
    /// When the lines were written, also before the window. A line without a time has a neighbor's.
    pub bursts: VecDeque<Burst>,
    /// The number of lines in the window, and their times.
    pub count: u64,
    pub first: Option<Timestamp>,
    pub last: Option<Timestamp>,
    /// The times that its file covers, which are used if the lines have none.
    pub file_span: Option<(i64, i64)>,
    /// The longest delay that the lines report, or zero.
    pub longest: i64,
}

impl Group {
    fn new(line: &Line<'_>, template: u64, peer: Option<&str>) -> Self {
        let Line { entry, place, level, topic, is_printed, .. } = *line;
        let quote = quote::of(entry);
        let meaning = Meaning::of_line(entry, &quote, peer);
        Self {
            place,
            quote,
            latest: Latest::default(),
            level,
            // A known fault counts at any level.
            topic: if topic == Topic::Note && meaning.fault().is_some() { Topic::Problem } else { topic },
            template,
            peer: peer.map(str::to_owned),
            meaning,
            is_printed,
            is_about_raft: topic == Topic::Start
                || (entry.has_log_form() && SERVER_WORDS.iter().any(|word| entry.body.contains(word))),
            form: entry.prefix.chars().filter(char::is_ascii_punctuation).take(32).collect(),
            other_program: None,
            is_by_supervisor: false,
            bursts: VecDeque::new(),
            count: 0,
            first: None,
            last: None,
            file_span: None,
            longest: 0,
        }
    }

    pub(super) fn spans(&self) -> impl Iterator<Item = Span> {
        self.bursts.iter().map(Burst::span)
    }

    /// Whether any of these lines was written at `time` or later.
    pub(super) fn goes_on_at(&self, time: i64) -> bool {
        self.spans().any(|span| span.to >= time)
    }

    /// Counts the lines from `time` on, or all of them if they have no times.
    pub(super) fn count_since(&self, time: i64) -> u64 {
        if self.bursts.is_empty() {
            return self.count;
        }
        self.bursts.iter().filter(|burst| burst.first.us >= time).map(|burst| burst.count).sum()
    }

    pub(super) fn times_mut(&mut self) -> impl Iterator<Item = &mut Timestamp> {
        let of_bursts = self.bursts.iter_mut().flat_map(|burst| [&mut burst.first, &mut burst.last]);
        [&mut self.first, &mut self.last, &mut self.latest.time].into_iter().flatten().chain(of_bursts)
    }

    /// The kind of fault that the message states.
    pub(super) fn kind(&self) -> Option<Kind> {
        self.meaning.fault().map(|fault| fault.kind)
    }

    /// Whether it is one of the parts that Go lists below a combined error.
    pub(super) fn is_part(&self) -> bool {
        self.quote.starts_with("* ") && !self.quote.ends_with(':')
    }

    pub(super) fn is_banner_of(&self, product: &str) -> bool {
        self.topic == Topic::Start && self.quote.contains(product)
    }

    fn add_burst(&mut self, burst: Burst) {
        let repeats = matches!(self.topic, Topic::Problem | Topic::Note | Topic::Reached) && self.level != Level::Fatal;
        bursts::add(&mut self.bursts, burst, if repeats { RETRY } else { 0 });
    }

    fn include(&mut self, time: Option<Timestamp>) {
        let Some(time) = time else { return };
        if self.first.is_none_or(|first| time.is_before(first)) {
            self.first = Some(time);
        }
        if self.last.is_none_or(|last| last.is_before(time)) {
            self.last = Some(time);
        }
    }

    /// Adds a later group of the same member. Files that overlap in time hold copies of some lines,
    /// so only the larger count is certain.
    pub(super) fn merge(&mut self, later: &Self) {
        let overlaps = match (self.last, later.first) {
            (Some(last), Some(first)) => first.us <= last.us,
            _ => self.file_span.zip(later.file_span).is_some_and(|(a, b)| a.0 <= b.1 && b.0 <= a.1),
        };
        let has_copies = overlaps && self.place.file != later.place.file;
        let is_worse = later.longest > self.longest || self.count == 0;
        self.count = if has_copies { self.count.max(later.count) } else { self.count + later.count };
        if is_worse {
            self.quote.clone_from(&later.quote);
            self.place = later.place;
            self.longest = later.longest;
        }
        if later.latest.order() > self.latest.order() {
            self.latest.clone_from(&later.latest);
        }
        for mut burst in later.bursts.iter().copied() {
            if has_copies && self.goes_on_at(burst.last.us) {
                burst.count = 0;
            }
            self.add_burst(burst);
        }
        self.include(later.first);
        self.include(later.last);
    }
}

/// A line to be counted.
pub(super) struct Line<'a> {
    pub entry: &'a Entry<'a>,
    pub details: &'a Details<'a>,
    pub place: Place,
    pub level: Level,
    pub topic: Topic,
    pub is_printed: bool,
    pub delay: i64,
    pub time: Option<Timestamp>,
    /// The time of this line, or else of the last one that had a time.
    pub nearest_time: Option<Timestamp>,
    pub is_in_window: bool,
}

/// The groups of one file.
#[derive(Default)]
pub(super) struct Grouping {
    pub groups: Vec<Group>,
    /// The number of complaints for whose groups there was no room.
    pub left_out: u64,
    /// The index of each group, by the hash of its writer, template and peer.
    indexes: BTreeMap<u64, usize>,
    /// The same by the hash of a recent line's exact text, which saves finding its template.
    recent: Vec<(u64, usize)>,
    per_level: BTreeMap<Level, usize>,
    /// The groups of each writer's unknown messages, by their shape.
    variants: BTreeMap<u64, Vec<usize>>,
    template: Vec<u8>,
    /// How many banners of each group wait for a time.
    undated_banners: BTreeMap<usize, u64>,
}

impl Grouping {
    /// A banner has no time, so it and what is printed with it are dated just before the next line.
    pub(super) fn date_banners(&mut self, next: Timestamp) {
        let time = Timestamp { us: next.us - 1, ..next };
        while let Some((index, count)) = self.undated_banners.pop_first() {
            self.groups[index].add_burst(Burst { first: time, last: time, count, longest: 0 });
            self.groups[index].latest.time = Some(time);
        }
    }

    pub(super) fn leave_banners_undated(&mut self) {
        self.undated_banners.clear();
    }

    pub(super) fn add(&mut self, line: &Line<'_>) {
        let Line { entry, details, place, level, delay, nearest_time, .. } = *line;
        let [label, member] = [place.label, place.member].map(|id| u64::from(id.unwrap_or(Id::MAX)));
        let program = place.program.unwrap_or(Id::MAX);
        let origin = u64::from(place.file) << 32 | u64::from(program);
        let writer = xxh3_64_with_seed(&origin.to_le_bytes(), label << 32 | member);
        let mut exact = xxh3_64_with_seed(&[level as u8], writer);
        for text in [details.message, details.error, details.peer.unwrap_or_default()] {
            exact = xxh3_64_with_seed(text.as_bytes(), exact);
        }
        self.recent.resize(RECENT_LINES, (0, 0));
        let slot = exact as usize % RECENT_LINES;
        if self.recent[slot].0 != exact {
            let Some(index) = self.find_or_insert(line, writer) else {
                self.left_out += u64::from(line.topic != Topic::Note);
                return;
            };
            self.recent[slot] = (exact, index);
        }
        let index = self.recent[slot].1;
        let Some(group) = self.groups.get_mut(index) else { return };
        let is_new = group.count == 0 && group.bursts.is_empty();
        let follows_banner = line.is_printed && !self.undated_banners.is_empty();
        if line.time.is_none() && (matches!(group.topic, Topic::Start | Topic::Shutdown) || follows_banner) {
            *self.undated_banners.entry(index).or_default() += 1;
        } else if let Some(time) = nearest_time {
            group.add_burst(Burst { first: time, last: time, count: 1, longest: delay });
        }
        // Some files begin with their newest line.
        if nearest_time.map(|time| time.us) >= group.latest.at() {
            group.latest.time = nearest_time;
            group.latest.file = place.file;
            group.latest.line = place.line;
            group.latest.text.replace(entry);
        }
        if !line.is_in_window {
            return;
        }
        // Quote the worst line in the window.
        if !is_new && (group.count == 0 || delay > group.longest) {
            group.quote = quote::of(entry);
            group.place = place;
        }
        group.count += 1;
        group.longest = group.longest.max(delay);
        group.include(line.time);
    }

    fn find_or_insert(&mut self, line: &Line<'_>, writer: u64) -> Option<usize> {
        let peer = self.read_template(line);
        let template = xxh3_64(&self.template);
        let key = xxh3_64_with_seed(peer.unwrap_or_default().as_bytes(), template ^ writer);
        if let Some(index) = self.indexes.get(&key) {
            return Some(*index);
        }
        let group = Group::new(line, template, peer);
        let of_level = self.per_level.entry(line.level).or_default();
        let index = self.groups.len();

        // A flood repeats one message with names that a template cannot recognize as such. Its lines
        // still have the same number of words and, unless they fill the whole level, the same first word.
        if matches!(group.topic, Topic::Problem | Topic::Note) && !matches!(group.meaning, Meaning::Cause(_)) {
            let message = line.details.message;
            let start = if *of_level < GROUPS_PER_LEVEL_MAX { first_word(message).0 } else { "" };
            let length = message.split(' ').count();
            let shape = xxh3_64(format!("{start} {length} {:?} {:?}", line.level, group.meaning).as_bytes());
            let variants = self.variants.entry(shape ^ writer).or_default();
            if variants.len() == VARIANTS_MAX {
                // The report joins the groups of one template and peer.
                for variant in variants.iter() {
                    self.groups[*variant].template = shape;
                    self.groups[*variant].peer = None;
                }
                return variants.last().copied();
            }
            if *of_level >= 2 * GROUPS_PER_LEVEL_MAX {
                return None;
            }
            variants.push(index);
        } else if *of_level >= 3 * GROUPS_PER_LEVEL_MAX {
            return None;
        }
        *of_level += 1;
        self.indexes.insert(key, index);
        self.groups.push(group);
        Some(index)
    }

    /// Puts the template of a line into `self.template`, and returns its peer.
    fn read_template<'a>(&mut self, line: &Line<'a>) -> Option<&'a str> {
        let details = line.details;
        // hashicorp/raft names a server as `{Voter ID ADDRESS}`.
        let mut peer =
            details.peer.map(|peer| after_last(after_last(peer.strip_suffix('}').unwrap_or(peer), b' '), b'/'));
        self.template.clear();
        self.template.push(line.level as u8);
        push_template(details.message, &mut self.template, &mut peer);
        push_template(details.error, &mut self.template, &mut peer);
        let peer = peer.and_then(|peer| stable_peer(peer, [details.message, details.error]));
        match peer {
            Some(address) if address.contains(':') => peer,
            _ => named_member(details.message).or(peer),
        }
    }
}

/// Returns the member that gossip or a route names without an address.
fn named_member(message: &str) -> Option<&str> {
    word(after(message, "Suspect ").or_else(|| after(message, "Stale Connection - Remote: "))?)
}
