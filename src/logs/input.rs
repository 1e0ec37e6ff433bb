//! Collects the files of one cluster, and turns them into a report.

use std::io::{self, Read};
use std::path::{Path, PathBuf};

use super::complaints::Topic;
use super::event::{DAY, Event, Library};
use super::findings::Weight;
use super::groups::Group;
use super::members::{Cluster, Parts};
use super::messages::Messages;
use super::omissions::{Omissions, Skip};
use super::scan::Scan;
use super::store::{STRINGS_MAX, Store, Strings};
use super::summary::OWN_LOGS_STEP;
use super::timestamp::Timestamp;
use super::window::Window;
use super::{Report, addresses, clocks, invalid, records, several_clusters, timeline};
use crate::util::archive;
use crate::util::text::{safe, utc_micros};

/// Collects the logs of one cluster.
pub(crate) struct Reader {
    pub(super) messages: Messages,
    pub(super) strings: Strings,
    pub(super) store: Store,
    pub(super) groups: Vec<Group>,
    pub(super) parts: Parts,
    pub(super) omissions: Omissions,
    pub(super) window: Window,
    /// Says which file has the Raft messages of two products.
    pub(super) mixed_products: Option<String>,
    /// The number of lines with a time or a level.
    pub(super) log_lines: u64,
    /// Whether a raft-tui node wrote some of them.
    pub(super) has_own_lines: bool,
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
            parts: Parts::new(),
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
        reasons.push(if self.omissions.has(Skip::Untimed) {
            "the Raft messages have no timestamps; add them, as `kubectl logs --timestamps` does".to_owned()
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
        let is_empty =
            library.is_none() && !self.groups.iter().any(|it| it.topic.is_listed() || it.topic == Topic::Start);
        if is_empty && self.log_lines == 0 {
            return Err(self.nothing_found());
        }
        let Self { strings, store, mut groups, parts, omissions, window, has_own_lines, .. } = self;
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
        let mut cluster = Cluster::new(library, events, groups, strings, &parts, &mut warnings)?;
        let offsets = clocks::align(&mut cluster, &mut warnings);
        addresses::link(&mut cluster);
        let leaderships = timeline::leaderships(&cluster)?;
        let mut report = Report::new(&cluster, &leaderships, &offsets, window.since, warnings);
        report.has_local_times = has_local_times;
        if is_empty {
            report.summary =
                vec!["No line is marked as a warning or an error, or shows a start or an election.".to_owned()];
        }
        // The journal says nothing about a node that cannot start.
        if has_own_lines && library.is_none() && report.findings.iter().all(|it| it.weight != Weight::Deadly) {
            report.summary.push(format!("{OWN_LOGS_STEP}."));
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
        let mut scan = Scan::new(self, name);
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
