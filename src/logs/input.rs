//! Streams files, and keeps the known messages and the groups of all lines.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use super::complaints::{self, Class, Classifier, Details, Topic};
use super::entry::{self, Entry, Level};
use super::event::{DAY, Event, Fact, Id, Kind, Library};
use super::findings::{State, Weight};
use super::groups::{Group, Grouping, Line, Place};
use super::labels::{Prefixes, Usage};
use super::members::Cluster;
use super::messages::{Messages, Recognized};
use super::omissions::{Omissions, Skip};
use super::position::Position;
use super::programs::Programs;
use super::quote::Unquoted;
use super::records::{self, Record};
use super::store::{STRINGS_MAX, Store, Strings};
use super::summary::OWN_LOGS_STEP;
use super::timestamp::Timestamp;
use super::window::{Side, Window};
use super::{Report, addresses, clocks, etcd, invalid, several_clusters, timeline};
use crate::util::archive;
use crate::util::text::safe;
use crate::util::text::utc_micros;

/// The limit for the groups from all files.
const GROUPS_MAX: usize = 30_000;
/// A program that cannot start says little. A file with more sentences and no logged line is a document,
/// or the log of a program that writes no levels.
const SENTENCES_MAX: usize = 6;

/// Collects the logs of one cluster.
pub(crate) struct Reader {
    messages: Messages,
    strings: Strings,
    store: Store,
    groups: Vec<Group>,
    omissions: Omissions,
    window: Window,
    /// Says which file has the Raft messages of two products.
    mixed_products: Option<String>,
    /// The number of lines with a time or a level.
    log_lines: u64,
    /// Whether a raft-tui node wrote some of them.
    has_own_lines: bool,
}

impl Reader {
    pub(crate) fn new(window: Window) -> Self {
        Self {
            window,
            mixed_products: None,
            messages: Messages::new(),
            strings: Strings::default(),
            store: Store::default(),
            groups: Vec::new(),
            omissions: Omissions::default(),
            has_own_lines: false,
            log_lines: 0,
        }
    }

    /// Returns all files below a directory. What cannot be listed becomes a warning.
    pub(crate) fn list(&mut self, directory: &Path) -> io::Result<Vec<PathBuf>> {
        let mut found = Vec::new();
        for entry in directory.read_dir()? {
            let entry = entry?;
            let path = entry.path();
            let listed = match path.metadata() {
                Ok(target) if target.is_file() => Ok(vec![path.clone()]),
                Ok(_) if entry.file_type()?.is_dir() => self.list(&path),
                Ok(target) if target.is_dir() => Err(invalid("it is a link to a directory; name it to read it".into())),
                Ok(_) => Err(invalid("it is not a regular file".into())),
                Err(error) => Err(error),
            };
            match listed {
                Ok(files) => found.extend(files),
                Err(error) => self.skip(&safe(&path.display().to_string()), &error),
            }
        }
        found.sort();
        Ok(found)
    }

    /// Reads a log or an archive. `name` is its path, or `-`. A failure becomes a warning.
    pub(crate) fn read(&mut self, name: &str, input: &mut dyn Read) {
        archive::unpack(name, input, self);
    }

    /// Notes that a file could not be read.
    pub(crate) fn skip(&mut self, name: &str, error: &io::Error) {
        self.omissions.failed(name, error);
    }

    /// Returns the Raft library that wrote the logs, if they show it.
    fn raft_library(&self) -> io::Result<Option<Library>> {
        let mut events = self.store.events.iter().filter(|event| event.fact.kind.is_of_raft());
        let Some(first) = events.next() else { return Ok(None) };
        let describe =
            |event: &Event| format!("{} has lines of {}", self.strings.get(event.file), event.library.name());
        match events.find(|event| event.library != first.library) {
            Some(other) => Err(several_clusters(&format!("{}, and {}", describe(first), describe(other)))),
            None => Ok(Some(first.library)),
        }
    }

    fn nothing_found(&self) -> io::Error {
        let mut reasons = self.omissions.warnings();
        reasons.push(if self.has_own_lines {
            format!("found no warning or error; {OWN_LOGS_STEP}")
        } else if self.omissions.has(Skip::Untimed) {
            "the Raft messages have no timestamps; add them, as `kubectl logs --timestamps` does".to_owned()
        } else if self.log_lines > 0 {
            "found no warning, error, start or election in these lines; add the logs from the time of the problem"
                .to_owned()
        } else {
            "expected the log of a server, with warnings, errors or lines such as `became leader at term 5`".to_owned()
        });
        invalid(reasons.join("; "))
    }

    /// Analyzes all logs. The current Unix time `now_us` supplies the year if no line has one.
    pub(crate) fn finish(self, now_us: i64) -> io::Result<Report> {
        if self.strings.len() > STRINGS_MAX {
            return Err(several_clusters("they name too many members"));
        }
        if let Some(reason) = &self.mixed_products {
            return Err(several_clusters(reason));
        }
        self.window.check()?;
        let library = self.raft_library()?;
        if library.is_none() && !self.groups.iter().any(|it| it.topic.is_listed() || it.topic == Topic::Start) {
            return Err(self.nothing_found());
        }
        let Self { strings, store, mut groups, omissions, window, has_own_lines, .. } = self;
        let Store { mut events, dropped_until, .. } = { store };
        events.retain(|event| Some(event.library) == library);
        let mut warnings = omissions.warnings();
        if let Some(until) = dropped_until.map(utc_micros) {
            warnings.push(format!(
                "too many Raft messages: elections up to {until} were left out; pass those logs separately"
            ));
        }
        let of_groups = groups.iter_mut().flat_map(Group::times_mut);
        let times: Vec<_> = events.iter_mut().map(|event| &mut event.time).chain(of_groups).collect();
        let has_local_times = times.iter().any(|time| !time.has_zone);
        complete_times(times, now_us, &mut warnings);
        let mut cluster = Cluster::new(library, events, groups, strings, &mut warnings)?;
        let offsets = clocks::align(&mut cluster, &mut warnings);
        addresses::link(&mut cluster);
        let leaderships = timeline::leaderships(&cluster)?;
        let mut report = Report::new(&cluster, &leaderships, &offsets, window.since, warnings);
        report.has_local_times = has_local_times;
        if has_own_lines && library.is_none() {
            report.summary.clear();
            // The journal says nothing about a node that cannot start.
            if report.findings.iter().all(|it| it.state != State::Ongoing || it.weight > Weight::Cause) {
                report.next_step = Some(format!("{OWN_LOGS_STEP}."));
            }
        }
        Ok(report)
    }
}

fn complete_times(times: Vec<&mut Timestamp>, now_us: i64, warnings: &mut Vec<String>) {
    if times.iter().any(|time| !time.has_zone) {
        warnings.push("times without a time zone were read as UTC".into());
    }
    if times.iter().any(|time| !time.has_year) {
        let limit = times.iter().find(|time| time.has_year).map_or(now_us + DAY, |time| time.us + 183 * DAY);
        for time in times.into_iter().filter(|time| !time.has_year) {
            time.assume_year(limit);
        }
        warnings.push("some lines have no year, so the year shown may be wrong".into());
    }
}

impl archive::Visitor for Reader {
    fn file(&mut self, name: &str, content: &mut dyn Read) -> io::Result<()> {
        // Two files of one archive can have the same name.
        let file = self.strings.push(name);
        let mut scan = Scan {
            reader: self,
            file,
            prefixes: Prefixes::default(),
            grouping: Grouping::default(),
            programs: Programs::default(),
            positions: BTreeMap::new(),
            last_term: None,
            classifier: Classifier::default(),
            log_lines: 0,
        };
        let result = records::read(content, &mut scan);
        if !scan.finish() && result.is_ok() {
            self.omissions.not_a_log(name);
        }
        result
    }

    fn failed(&mut self, name: &str, error: io::Error) {
        self.skip(name, &error);
    }
}

/// The reading of one file.
struct Scan<'a> {
    reader: &'a mut Reader,
    file: Id,
    prefixes: Prefixes,
    grouping: Grouping,
    programs: Programs,
    /// Each program may use a different clock.
    positions: BTreeMap<Option<Id>, Position>,
    last_term: Option<u64>,
    classifier: Classifier,
    log_lines: u64,
}

impl records::Sink for Scan<'_> {
    fn record(&mut self, record: &Record<'_>) {
        if self.reader.strings.len() <= STRINGS_MAX {
            entry::decode(record.text, &mut |entry| self.add(record, entry));
        }
    }

    fn skip(&mut self, reason: Skip) {
        self.reader.omissions.skip(reason, 1);
    }
}

impl Scan<'_> {
    fn add(&mut self, record: &Record<'_>, entry: &Entry<'_>) {
        self.log_lines += u64::from(entry.has_log_form() || entry.wrapper.is_some_and(Entry::has_log_form));
        self.programs.read_heading(entry.body);
        self.reader.has_own_lines |= entry.body.starts_with("raft_tui::");

        if entry.message.is_empty() {
            let is_lost = entry.structure.is_some() && entry.has_log_form() && !entry.has_blank_message();
            return self.reader.omissions.skip(Skip::NoMessage, is_lost.into());
        }
        let Recognized { mut event, topic } = self.reader.messages.find(entry.message, entry.body).unwrap_or_default();
        if etcd::is_fatal(entry) {
            event = Some((Library::Etcd, Fact::new(Kind::Fatal)));
        }
        let program = self.programs.of(entry, event.is_some_and(|(_, fact)| fact.kind.is_of_raft()));
        let position = self.positions.entry(program).or_default();
        let time = position.advance(entry, &mut self.reader.window);
        let Position { side, last, .. } = *position;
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
            place: Place { file: self.file, line: record.line, label, member, program },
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
            file: self.file,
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
        if let Some(time) = self.positions.values().filter_map(|it| it.last).max_by_key(|time| time.us) {
            self.grouping.date_banners(Timestamp { us: time.us + 2, ..time });
        }
        let mut groups = std::mem::take(&mut self.grouping.groups);
        self.programs.mark(&mut groups);
        groups.retain(|group| group.topic != Topic::Note || (group.other_program.is_none() && !group.is_by_supervisor));

        // The lines of systemd, and those before the server's first own time, are still on the journal's clock.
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
    fn finish(mut self) -> bool {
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
        let file_span = events.iter().map(Event::at).min().zip(events.iter().map(Event::at).max());
        for group in &mut groups {
            group.file_span = file_span;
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
