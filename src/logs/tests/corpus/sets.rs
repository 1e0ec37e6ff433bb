//! Loads the sets of logs, and cuts excerpts from them.

use std::collections::BTreeSet;
use std::fmt;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use super::truth::Truth;
use super::{MEMBERS, SECOND, clock};
use crate::logs::timestamp;

const HISTORIES: [&str; 5] = ["etcd-3.5.30", "nats-2.15.1", "vault-2.0.1", "nomad-1.11.3", "consul-1.7.3"];
const ELECTIONS: [&str; 4] = ["etcd-3.4.23", "etcd-3.5.30", "vault-1.19.0", "nomad-1.7.7"];

/// Logs are cut this often while they grow.
const CUT_EVERY: i64 = 3 * SECOND;

pub(super) static SETS: LazyLock<Vec<Set>> = LazyLock::new(load);

#[derive(Clone)]
pub(super) struct Line {
    /// When it was written. For a line without a time, this is an estimate.
    pub at: i64,
    pub text: String,
}

pub(super) struct Set {
    pub name: String,
    pub product: String,
    pub truth: Truth,
    logs: [Vec<Line>; 3],
}

pub(super) fn fixtures(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures").join(path)
}

pub(super) fn unzip(path: &Path) -> String {
    io::read_to_string(flate2::read::GzDecoder::new(File::open(path).unwrap())).unwrap()
}

fn load() -> Vec<Set> {
    let mut sets = Vec::new();
    for entry in fs::read_dir(fixtures("log-incidents")).unwrap() {
        let directory = entry.unwrap().path();
        if directory.is_dir() {
            sets.push(Set::new(&directory, Truth::of_incident(&directory)));
        }
    }
    sets.sort_by(|a, b| a.name.cmp(&b.name));
    for name in HISTORIES {
        let directory = fixtures("log-histories").join(name);
        sets.push(Set::new(&directory, Truth::of_history(&directory)));
    }
    for name in ELECTIONS {
        let directory = fixtures("logs").join(name);
        let pause = if name.starts_with("vault") { 10.0 } else { 6.0 };
        sets.push(Set::new(&directory, Truth::of_elections(&directory, pause)));
    }
    sets
}

/// Returns the time with which a server begins its line.
pub(super) fn own_time(line: &str) -> Option<i64> {
    let starts = line.match_indices("20").map(|(index, _)| index).take_while(|index| *index < 32);
    starts.filter_map(|index| timestamp::parse(line.split_at(index).1)).map(|(time, _)| time.us).next()
}

/// Dates the lines that a member wrote in one state, which began at `from`. A line without a time belongs to the
/// one before if it is indented or empty. Otherwise it is a banner, and belongs to the next one with a time.
fn add_dated(log: &mut Vec<Line>, lines: &[&str], from: i64) {
    let mut at = log.last().map_or(from, |line| line.at.max(from));
    for (index, text) in lines.iter().enumerate() {
        let is_continuation = text.is_empty() || text.starts_with([' ', '\t']);
        let time = if is_continuation { own_time(text) } else { lines[index..].iter().find_map(|line| own_time(line)) };
        at = at.max(time.unwrap_or(at));
        log.push(Line { at, text: (*text).to_owned() });
    }
}

fn read_log(directory: &Path, member: usize, truth: &Truth) -> Vec<Line> {
    let text = unzip(&directory.join(format!("n{member}.log.gz")));
    let lines: Vec<_> = text.lines().collect();
    let mut log = Vec::new();
    let mut from = lines.iter().find_map(|line| own_time(line)).unwrap();
    for period in truth.of_member(member) {
        let Some(length) = period.lines else { continue };
        let written = &lines[log.len()..length];
        add_dated(&mut log, written, from);
        from = period.from;
    }
    let rest = &lines[log.len()..];
    add_dated(&mut log, rest, from);
    log
}

impl Set {
    fn new(directory: &Path, truth: Truth) -> Self {
        let name = directory.strip_prefix(fixtures("")).unwrap().to_str().unwrap().to_owned();
        let product = name.split(['/', '-']).nth(if name.starts_with("logs/") { 1 } else { 2 }).unwrap().to_owned();
        let logs = MEMBERS.map(|member| read_log(directory, member, &truth));
        Self { name, product, truth, logs }
    }

    pub(super) fn log(&self, member: usize) -> &[Line] {
        &self.logs[member - 1]
    }

    pub(super) fn end(&self) -> i64 {
        self.logs.iter().flatten().map(|line| line.at).max().unwrap()
    }

    /// Returns the last moment of each state of the cluster, including the end of the logs.
    pub(super) fn turning_points(&self) -> BTreeSet<i64> {
        let begin = self.logs.iter().map(|log| log[0].at).max().unwrap();
        let mut moments = BTreeSet::new();
        let mut previous = begin;
        for period in &self.truth.periods {
            if period.from > previous + SECOND {
                moments.insert(period.from - SECOND / 20);
            }
            previous = previous.max(period.from);
        }
        moments.insert(self.end().max(previous));
        moments
    }

    /// Returns the turning points, and regular times at which the logs have grown.
    pub(super) fn moments(&self) -> BTreeSet<i64> {
        let end = self.end();
        let mut moments = self.turning_points();
        moments.extend(self.logs.iter().flatten().map(|line| end.min((line.at / CUT_EVERY + 1) * CUT_EVERY)));
        moments
    }

    /// Returns all logs together and each alone, as they were at a moment.
    pub(super) fn excerpts(&self, cut: i64) -> Vec<Excerpt<'_>> {
        let mut excerpts = vec![self.excerpt(&MEMBERS, cut)];
        for member in MEMBERS {
            excerpts.push(self.excerpt(&[member], cut));
        }
        excerpts
    }

    pub(super) fn excerpt(&self, members: &[usize], cut: i64) -> Excerpt<'_> {
        let mut logs = Vec::new();
        for &member in members {
            let log = self.log(member);
            logs.push(Log { member, lines: &log[..log.partition_point(|line| line.at <= cut)] });
        }
        Excerpt { set: self, cut, logs, start: "from the start".to_owned() }
    }

    /// Returns the member that a report means by a name or an ID.
    pub(super) fn identify(&self, name: &str) -> Option<usize> {
        let stem = name.split(['.', ':']).next()?;
        for member in MEMBERS {
            let is_named = ["m", "n", "v"].iter().any(|letter| stem == format!("{letter}{member}"));
            if is_named || name.starts_with(&format!("10.9.0.{member}")) {
                return Some(member);
            }
        }
        if self.product != "etcd" {
            return None;
        }
        let own_line = format!("{name} became follower");
        MEMBERS.into_iter().find(|member| self.log(*member).iter().any(|line| line.text.contains(&own_line)))
    }
}

#[derive(Clone)]
pub(super) struct Log<'a> {
    pub member: usize,
    pub lines: &'a [Line],
}

/// The parts of a set's logs that a user passes.
#[derive(Clone)]
pub(super) struct Excerpt<'a> {
    pub set: &'a Set,
    /// When the logs were copied.
    pub cut: i64,
    pub logs: Vec<Log<'a>>,
    /// Says where they begin.
    pub start: String,
}

impl Excerpt<'_> {
    /// Drops as many lines from the beginning of each log as `count` returns.
    pub(super) fn skip(mut self, start: String, count: impl Fn(&[Line]) -> usize) -> Self {
        for log in &mut self.logs {
            log.lines = &log.lines[count(log.lines)..];
        }
        Self { start, ..self }
    }

    pub(super) fn since(self, time: i64) -> Self {
        self.skip(format!("from {}", clock(time)), |lines| lines.partition_point(|line| line.at < time))
    }

    pub(super) fn tail(self, count: usize) -> Self {
        self.skip(format!("the last {count} lines"), |lines| lines.len().saturating_sub(count))
    }

    pub(super) fn lines(&self) -> impl Iterator<Item = &Line> {
        self.logs.iter().flat_map(|log| log.lines)
    }

    pub(super) fn last_line_at(&self) -> Option<i64> {
        self.logs.iter().filter_map(|log| log.lines.last()).map(|line| line.at).max()
    }

    pub(super) fn has_log_of(&self, member: usize) -> bool {
        self.logs.iter().any(|log| log.member == member && !log.lines.is_empty())
    }
}

impl fmt::Display for Excerpt<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}, {}, cut at {}:", self.set.name, self.start, clock(self.cut))?;
        for log in &self.logs {
            let last = self.set.log(log.member).partition_point(|line| line.at <= self.cut);
            write!(f, " n{} {}-{last}", log.member, last + 1 - log.lines.len())?;
        }
        Ok(())
    }
}
