//! Reads the records of one file into events and groups.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::complaints::{self, Class, Classifier, Details, Topic};
use super::entry::{self, Entry, Level};
use super::etcd;
use super::event::{Event, Fact, Id, Kind, Library};
use super::groups::{Group, Grouping, Line, Place};
use super::input::Reader;
use super::labels::{Prefixes, Usage};
use super::members::{UNKNOWN_WRITER, UNNAMED_PART};
use super::messages::Recognized;
use super::omissions::Skip;
use super::position::{Position, written_at};
use super::programs::Programs;
use super::quote::Unquoted;
use super::records::{self, Record};
use super::seams::{self, Decision, Held, Released, Seams, Signs};
use super::store::STRINGS_MAX;
use super::text::file_name;
use super::timestamp::Timestamp;
use super::window::Side;
use crate::util::text::safe;

/// The limit for the groups from all files.
const GROUPS_MAX: usize = 30_000;
/// A program that cannot start says little. A file with more sentences and no logged line is a document,
/// or the log of a program that writes no levels.
const SENTENCES_MAX: usize = 6;
/// In a file with more parts, the lines are out of order, and their writers are unclear.
const PARTS_MAX: usize = 64;

/// The reading of one file.
pub(super) struct Scan<'a> {
    reader: &'a mut Reader,
    name: &'a str,
    /// The file's ID. Each of its later parts has a higher one.
    file: Id,
    part: Id,
    parts: usize,
    seams: Seams,
    /// The Raft ID that each part states, if it does.
    raft_ids: BTreeMap<Id, String>,
    prefixes: Prefixes,
    grouping: Grouping,
    programs: Programs,
    /// Each program may use a different clock.
    positions: BTreeMap<Option<Id>, Position>,
    /// The position of the last line with a time, of any program.
    latest: Position,
    /// The program that has last logged a message of Raft.
    server: Option<Id>,
    last_term: Option<u64>,
    classifier: Classifier,
    log_lines: u64,
}

/// What has been read from a line before its source is known.
struct Reading<'a> {
    time: Option<Timestamp>,
    recognized: Recognized<'a>,
}

impl records::Sink for Scan<'_> {
    fn record(&mut self, record: &Record<'_>) {
        if self.reader.strings.len() > STRINGS_MAX {
            return;
        }
        if let Some(file) = seams::heading(record.text) {
            self.end_part();
            return self.begin_part(safe(file));
        }
        let mut decision = None;
        entry::decode(record.text, &mut |entry| {
            let reading = self.read(entry);
            let decision = decision.get_or_insert_with(|| {
                let is_banner = reading.recognized.topic == Some(Topic::Start);
                let signs = Signs { time: reading.time, is_banner, name: seams::server_name(entry) };
                self.seams.see(record, &signs, || self.prefixes.may_name_writer(entry))
            });
            if matches!(decision, Decision::Read) {
                self.add(record, entry, &reading);
            }
        });
        if let Some(Decision::Release(released)) = decision {
            self.add_released(released);
        }
    }

    fn skip(&mut self, reason: Skip) {
        self.reader.omissions.skip(reason, 1);
    }
}

impl<'a> Scan<'a> {
    pub(super) fn new(reader: &'a mut Reader, name: &'a str) -> Self {
        // Two files of one archive can have the same name.
        let file = reader.strings.push(name);
        Self {
            reader,
            name,
            file,
            part: file,
            parts: 0,
            seams: Seams::default(),
            raft_ids: BTreeMap::new(),
            prefixes: Prefixes::default(),
            grouping: Grouping::default(),
            programs: Programs::default(),
            positions: BTreeMap::new(),
            latest: Position::default(),
            server: None,
            last_term: None,
            classifier: Classifier::default(),
            log_lines: 0,
        }
    }

    fn add_released(&mut self, Released { old, unclear, new, old_name }: Released) {
        self.add_held(old);
        let Some(new) = new else { return };

        // The name of a file with several logs says nothing about its first.
        if self.part == self.file {
            self.reader.parts.insert(self.file, self.part_name(1));
        }
        self.name_part(old_name);
        if !unclear.is_empty() {
            self.begin_part(UNKNOWN_WRITER.to_owned());
            self.add_held(unclear);
        }
        self.begin_part(self.part_name(new.first().map_or(1, |first| first.line)));
        self.add_held(new);
    }

    fn part_name(&self, line: u64) -> String {
        format!("{UNNAMED_PART}{line} of {}", file_name(self.name).split('.').next().unwrap_or_default())
    }

    /// Calls a part by the name in its banner, unless a heading has named it.
    fn name_part(&mut self, name: Option<String>) {
        let known = self.reader.parts.get_mut(&self.part).filter(|known| known.starts_with(UNNAMED_PART));
        if let Some((known, name)) = known.zip(name) {
            *known = name;
        }
    }

    fn begin_part(&mut self, source: String) {
        self.date_last_banners();
        self.parts += 1;
        if self.parts <= PARTS_MAX {
            self.part = self.reader.strings.push(self.name);
            self.reader
                .parts
                .insert(self.part, if self.parts < PARTS_MAX { source } else { UNKNOWN_WRITER.to_owned() });
        }
        for position in self.positions.values_mut().chain([&mut self.latest]) {
            *position = Position { zone: position.zone, ..Position::default() };
        }
        self.last_term = None;
    }

    fn end_part(&mut self) {
        let released = self.seams.release();
        self.add_released(released);
        let name = std::mem::take(&mut self.seams).into_name();
        self.name_part(name);
    }

    /// Gives one name to the parts of a server that has changed its address.
    fn join_moved_parts(&mut self) {
        let mut names_by_id: BTreeMap<&str, BTreeSet<String>> = BTreeMap::new();
        for (part, id) in &self.raft_ids {
            names_by_id.entry(id).or_default().extend(self.reader.parts.get(part).cloned());
        }
        names_by_id.retain(|_, names| names.len() > 1 && !names.contains(UNKNOWN_WRITER));

        // A run that stayed sealed states no ID, but it has one of the same addresses.
        for (id, names) in names_by_id {
            for name in self.reader.parts.range_mut(self.file..).map(|(_, name)| name) {
                if names.contains(name) {
                    *name = safe(id);
                }
            }
        }
    }

    fn date_last_banners(&mut self) {
        match self.positions.values().filter_map(|it| it.last).max_by_key(|time| time.us) {
            Some(time) => self.grouping.date_banners(Timestamp { us: time.us + 2, ..time }),
            None => self.grouping.leave_banners_undated(),
        }
    }

    fn add_held(&mut self, records: Vec<Held>) {
        for Held { text, line, is_whole, .. } in records {
            entry::decode(&text, &mut |entry| {
                let reading = self.read(entry);
                self.add(&Record { text: &text, line, is_whole }, entry, &reading);
            });
        }
    }

    fn read<'e>(&mut self, entry: &Entry<'e>) -> Reading<'e> {
        let recognized = self.reader.messages.find(entry.message, entry.body).unwrap_or_default();
        Reading { time: written_at(entry), recognized }
    }

    fn add(&mut self, record: &Record<'_>, entry: &Entry<'_>, reading: &Reading<'_>) {
        self.log_lines += u64::from(entry.has_log_form() || entry.wrapper.is_some_and(Entry::has_log_form));
        self.programs.read_heading(entry.body);
        self.reader.has_own_lines |= entry.body.starts_with("raft_tui::");
        if let Some(id) = seams::raft_id(entry) {
            self.raft_ids.insert(self.part, id.to_owned());
        }

        if entry.message.is_empty() {
            let is_lost = entry.structure.is_some() && entry.has_log_form() && !entry.has_blank_message();
            return self.reader.omissions.skip(Skip::NoMessage, is_lost.into());
        }
        let Recognized { mut event, topic } = reading.recognized;
        if etcd::is_fatal(entry) {
            event = Some((Library::Etcd, Fact::new(Kind::Fatal)));
        }
        let is_of_raft = event.is_some_and(|(_, fact)| fact.kind.is_of_raft());
        let program = self.programs.of(entry, is_of_raft);
        if is_of_raft {
            self.server = program;
        }
        let nearby = self.positions.get(&self.server).and_then(|server| server.zone);
        let position = self.positions.entry(program).or_default();
        let time = reading.time.map(|time| position.advance(entry, time, nearby, &mut self.reader.window));
        // A line without a time is dated by the one before it. So are systemd's, if the journal's form of time is unknown.
        if position.last.is_some() {
            self.latest = *position;
        }
        let Position { side, last, .. } = if time.is_some() { *position } else { self.latest };
        if side == Side::After {
            return;
        }
        if let Some(time) = time {
            self.grouping.date_banners(time);
        }

        let Some(Class { level, topic, is_printed }) = self.classifier.classify(entry, topic, event.is_some()) else {
            return;
        };
        let details = Details::of(entry);
        let label = self.prefixes.of(entry, &details.origins);
        let member = details.member.map(|member| self.reader.strings.intern(member));
        self.grouping.add(&Line {
            entry,
            details: &details,
            place: Place { file: self.part, line: record.line, label, member, program },
            level,
            topic,
            is_printed,
            delay: event.map(|(_, fact)| fact.duration).or(details.took).unwrap_or(0),
            time,
            nearest_time: last,
            is_in_window: side == Side::Inside,
        });
        let Some((library, fact)) = event else { return };
        if self.may_be_cut(record, entry, &fact) {
            return self.reader.omissions.skip(Skip::Cut, 1);
        }
        let Some(time) = time else { return self.reader.omissions.skip(Skip::Untimed, 1) };
        let Fact { kind, member, peer, former, term, duration } = fact;
        self.last_term = term.or(self.last_term);
        let [member, peer, former] = [member, peer, former].map(|text| Some(self.reader.strings.intern(text?)));
        let fact = Fact { kind, member, peer, former, term, duration };
        let event = Event {
            fact,
            time,
            library,
            file: self.part,
            label,
            history: 0,
            line: record.line,
            text: Unquoted::default(),
        };
        self.reader.store.add(event, || Unquoted::new(entry));
    }

    /// Whether the line may have lost the end of a term or an address.
    fn may_be_cut(&self, record: &Record<'_>, entry: &Entry<'_>, fact: &Fact<&str>) -> bool {
        // A pager marks the cut with `>`, and journalctl with an ellipsis.
        let text = entry.body.trim_end_matches(['>', '…']);
        let is_open = entry.body.starts_with('{')
            || text.len() < entry.body.len()
            || (!record.is_whole && entry.wrapper.is_none());
        if !is_open || text.ends_with('}') {
            return false;
        }
        let is_older = fact.term.is_some() && fact.term < self.last_term && text.ends_with(char::is_numeric);
        is_older || [fact.member, fact.peer].into_iter().flatten().any(|id| text.ends_with(id))
    }

    /// Returns the groups that are worth keeping, with their final times and topics.
    fn take_groups(&mut self, first_event: usize) -> Vec<Group> {
        self.date_last_banners();
        let mut groups = std::mem::take(&mut self.grouping.groups);
        self.programs.mark(&mut groups);
        groups.retain(|group| group.topic != Topic::Note || (group.other_program.is_none() && !group.is_by_supervisor));

        // The lines before the server's first own time are still on the journal's clock.
        let events = &mut self.reader.store.events[first_event..];
        let mut of_server = groups.iter().filter(|group| group.other_program.is_none());
        if let Some(zone) = of_server.find_map(|group| self.positions.get(&group.place.program)?.zone) {
            for time in groups.iter_mut().flat_map(Group::times_mut).chain(events.iter_mut().map(|it| &mut it.time)) {
                zone.convert(time);
            }
        }

        let sentences = groups.iter().filter(|group| group.is_printed && !group.is_by_supervisor).count();
        let is_all_text = self.classifier.has_no_levels || (sentences > SENTENCES_MAX && 2 * sentences > groups.len());
        let is_alone = self.log_lines == 0 && sentences == 1;
        for group in &mut groups {
            group.is_printed &= !is_all_text && !group.is_by_supervisor;
            // `PROGRAM: MESSAGE` and nothing else is how a program refuses to start.
            let is_refusal =
                is_alone && entry::first_word(&group.quote).0.ends_with(':') && group.quote.split(' ').count() > 3;
            let is_failure = is_refusal || complaints::mentions_failure(&group.quote);
            if group.is_printed && group.topic == Topic::Note && is_failure {
                group.topic = Topic::Problem;
                group.level = Level::Warning;
            }
        }
        if events.is_empty() && groups.iter().all(|group| group.topic == Topic::Note) {
            groups.clear();
        }
        groups
    }

    /// Replaces the prefixes with labels, and returns whether the file was a log.
    pub(super) fn finish(mut self) -> bool {
        self.end_part();
        self.join_moved_parts();
        let first = self.reader.store.events.partition_point(|event| event.file < self.file);
        let mut groups = self.take_groups(first);
        let Reader { strings, store, groups: all_groups, omissions, log_lines, mixed_products, .. } = self.reader;
        *log_lines += self.log_lines;
        omissions.skip(Skip::TooManyGroups, self.grouping.left_out);
        if let [one, other, ..] = self.programs.products()[..] {
            *mixed_products = Some(format!("{} has Raft messages of {one} and of {other}", strings.get(self.file)));
        }
        let events = &mut store.events[first..];
        let usages: Vec<_> = events
            .iter()
            .map(|event| Usage { prefix: event.label, member: event.fact.member, lines: 1 })
            .chain(groups.iter().map(|it| Usage { prefix: it.place.label, member: it.place.member, lines: it.count }))
            .collect();
        let labels = self.prefixes.labels(&usages);
        for label in events.iter_mut().map(|it| &mut it.label).chain(groups.iter_mut().map(|it| &mut it.place.label)) {
            *label = label.and_then(|prefix| labels.get(&prefix)).map(|text| strings.intern(&safe(text)));
        }
        let mut spans: BTreeMap<Id, (i64, i64)> = BTreeMap::new();
        for event in &*events {
            let span = spans.entry(event.file).or_insert_with(|| (event.at(), event.at()));
            *span = (span.0.min(event.at()), span.1.max(event.at()));
        }
        for group in &mut groups {
            group.file_span = spans.get(&group.place.file).copied();
        }
        all_groups.append(&mut groups);
        if all_groups.len() > GROUPS_MAX {
            all_groups.sort_unstable_by_key(|it| {
                let is_ordinary = it.level != Level::Fatal && it.topic == Topic::Problem;
                (it.topic == Topic::Note, is_ordinary, it.meaning, Reverse(it.latest.at()))
            });
            let dropped = all_groups.drain(GROUPS_MAX * 3 / 4..).filter(|group| group.topic != Topic::Note);
            omissions.skip(Skip::TooManyGroups, dropped.map(|group| group.count).sum());
        }
        self.log_lines > 0 || !usages.is_empty()
    }
}
