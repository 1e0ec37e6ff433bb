//! Fits the findings, the next step and each member's main complaints on one screen.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use super::bursts::RETRY;
use super::complaints::Topic;
use super::entry::Level;
use super::faults::Meaning;
use super::findings::{Citation, Finding, State};
use super::report::{Complaint, Report, Time};
use super::text::file_name;
use super::{findings, quote};
use crate::util::text::width;
use crate::util::units::{counted, grouped};

pub(super) const COLUMNS: usize = 120;
pub(super) const ROWS: usize = 36;

const FINDING_ROWS: usize = 18;
/// So that a flood of similar messages leaves room for the rest.
const REMARKS_MAX: usize = 3;
const ELECTION_ROWS: usize = 3;
const WARNING_ROWS: usize = 4;
const QUOTE_MIN: usize = 100;

pub(super) struct Overview {
    pub lines: Vec<String>,
    /// The findings, counts of elections and warnings that did not fit.
    pub rest: Vec<String>,
}

pub(super) fn rows(line: &str) -> usize {
    width(line).div_ceil(COLUMNS).max(1)
}

impl Overview {
    pub(super) fn of(report: &Report) -> Self {
        let clock = Clock::of(report);
        let mut overview = Self { lines: vec![title(report, &clock), String::new()], rest: Vec::new() };
        let (ongoing, earlier) =
            report.findings.split_at(report.findings.partition_point(|it| it.state == State::Ongoing));
        let (proven, mut seen): (Vec<_>, Vec<_>) = ongoing.iter().partition(|finding| finding.proven);
        let place = if report.has_remark_first { 0 } else { seen.len() };
        seen.splice(place..place, report.remarks.iter().take(REMARKS_MAX));
        let mut sections = [
            ("Still wrong at the end of the logs:", proven),
            ("Seen at the end of the logs:", seen),
            ("Earlier:", earlier.iter().collect()),
        ];
        if report.has_remark_first || ongoing.first().is_some_and(|first| !first.proven) {
            sections.swap(0, 1);
        }
        let mut quoted = BTreeSet::new();
        let mut free = FINDING_ROWS;
        for (heading, findings) in sections {
            let (mut shown, mut rest) = (Vec::new(), Vec::new());
            for finding in findings {
                let lines = describe_finding(finding, &clock, &mut quoted);
                let needed = usize::from(shown.is_empty()) + lines.iter().map(|line| rows(line)).sum::<usize>();
                if needed <= free { &mut shown } else { &mut rest }.extend(lines);
                free = free.saturating_sub(needed);
            }
            for (lines, target) in [(shown, &mut overview.lines), (rest, &mut overview.rest)] {
                if !lines.is_empty() {
                    target.push(heading.to_owned());
                    target.extend(lines);
                }
            }
        }
        overview.add(report.summary.iter().cloned(), ELECTION_ROWS);
        overview.lines.extend(report.next_step.iter().map(|step| format!("Next: {step}")));
        overview.add(report.warnings.iter().map(|warning| format!("Warning: {warning}.")), WARNING_ROWS);
        if !report.is_healthy || !by_novelty(report).is_empty() {
            overview.lines.push(String::new());
            overview.add_complaints(report, &clock);
        }
        overview
    }

    fn add(&mut self, lines: impl Iterator<Item = String>, rows_max: usize) {
        let mut used = 0;
        for line in lines {
            used += rows(&line);
            if used <= rows_max { &mut self.lines } else { &mut self.rest }.push(line);
        }
    }

    fn add_complaints(&mut self, report: &Report, clock: &Clock) {
        // The last row says what was left out.
        let mut free = (ROWS - 1).saturating_sub(self.lines.iter().map(|line| rows(line)).sum());
        let quote_rows = if report.complaints.len() * 4 < free { 4 } else { 2 };
        let mut sections: BTreeMap<&str, BTreeMap<usize, String>> = BTreeMap::new();
        for index in by_novelty(report) {
            let complaint = &report.complaints[index];
            let line = describe(complaint, clock, if complaint.level == Level::Fatal { 4 } else { quote_rows });
            let name = complaint.member.as_str();
            let needed = rows(&line) + if sections.contains_key(name) { 0 } else { rows(&heading(report, name)) };
            let Some(left) = free.checked_sub(needed) else { break };
            free = left;
            sections.entry(name).or_default().insert(index, line);
        }
        for member in report.members.iter().filter(|member| member.has_log) {
            if !sections.contains_key(member.name.as_str()) {
                let Some(left) = free.checked_sub(rows(&heading(report, &member.name))) else { break };
                free = left;
                sections.entry(&member.name).or_default();
            }
        }
        let left_out = report.complaints.len() - sections.values().map(BTreeMap::len).sum::<usize>();
        let mut sections = Vec::from_iter(sections);
        sections.sort_by_key(|(_, lines)| lines.keys().next().copied().unwrap_or(usize::MAX));
        for (name, lines) in sections {
            self.lines.push(heading(report, name));
            self.lines.extend(lines.into_values());
        }
        let mut notes = Vec::new();
        if left_out > 0 {
            notes.push(format!("`-o json` lists {}.", counted(left_out, "more message", "more messages")));
        }
        if !self.rest.is_empty() {
            notes.push("The summary continues below.".to_owned());
        }
        if !notes.is_empty() {
            self.lines.push(notes.join(" "));
        }
    }
}

/// Orders the ranked complaints so that each member's first one, and each new message, precede the repeats,
/// and those from the time of a lasting fault precede older ones. What healthy servers log too is left out.
fn by_novelty(report: &Report) -> Vec<usize> {
    let mut members = BTreeSet::new();
    let mut seen: BTreeMap<(Meaning, u64), usize> = BTreeMap::new();
    let mut order = Vec::new();
    let lasting = report.findings.first().filter(|first| first.state == State::Ongoing);
    let began = lasting.and_then(|first| first.episodes.last()).map(|span| Time(span.from - RETRY));
    for (index, complaint) in report.complaints.iter().enumerate() {
        let is_expected = complaint.is_harmless() || complaint.is_by_other_program;
        if complaint.meaning == Meaning::Routine || (report.is_healthy && is_expected) {
            continue;
        }
        // Old noise would distract from a fault that lasts.
        if complaint.is_noise && is_expected && lasting.is_some() {
            continue;
        }
        let is_alike = complaint.meaning.fault().is_some() && complaint.level != Level::Fatal;
        let repeats = seen.entry((complaint.meaning, if is_alike { 0 } else { complaint.template })).or_default();
        let is_first = members.insert(&complaint.member) && members.len() <= 5 && !complaint.is_by_other_program;
        let is_grave = complaint.level == Level::Fatal || matches!(complaint.meaning, Meaning::Cause(_));
        let is_minor = is_expected && !is_grave;
        let is_old = if began.is_some() { complaint.last_at < began } else { complaint.is_noise };
        order.push((is_minor, is_old, !is_first, *repeats, index));
        *repeats += 1;
    }
    order.sort_unstable();
    order.into_iter().map(|(.., index)| index).collect()
}

/// `quoted` has the places of the lines that are on the screen already.
fn describe_finding<'a>(finding: &'a Finding, clock: &Clock, quoted: &mut BTreeSet<(&'a str, u64)>) -> Vec<String> {
    let mut line = format!("* {}", finding.text);
    if let Some(last) = finding.episodes.last()
        && let Some(span) = clock.span(Some(Time(last.from)), Some(Time(last.to)))
    {
        let earlier = match finding.episodes.len() - 1 {
            0 => String::new(),
            1 => ", and once before".to_owned(),
            times => format!(", and {times} times before"),
        };
        let _ = write!(line, " ({span}{earlier})");
    }
    if finding.state != State::Ongoing && !finding.proven {
        line += "; not logged since";
    }
    let mut lines = vec![line];
    for Citation { count, file, line, text, .. } in &finding.evidence {
        if finding.state != State::Over && quoted.insert((file, *line)) {
            let label = if finding.last_words.is_empty() { "" } else { "last words: " };
            let times = if *count > 1 { format!("{} times, ", grouped(*count)) } else { String::new() };
            let end = format!(" ({times}{}:{line})", file_name(file));
            let room = (2 * COLUMNS).saturating_sub(width(&end)).max(QUOTE_MIN);
            lines.push(quote::shortened(&format!("    {label}{text}"), room) + &end);
        }
    }
    lines
}

fn title(report: &Report, clock: &Clock) -> String {
    let logged = report.members.iter().filter(|member| member.has_log).map(|member| member.name.as_str()).collect();
    let mut title = format!("Logs of {}", findings::list(&logged));
    if let Some(library) = report.library {
        let _ = write!(title, " ({library})");
    }
    let zone = if report.has_local_times { "as logged" } else { "in UTC" };
    match &clock.day {
        Some(day) => format!("{title}; times are {zone}, on {day}."),
        None => format!("{title}; times are {zone}."),
    }
}

fn heading(report: &Report, name: &str) -> String {
    let own = report.complaints.iter().filter(|complaint| complaint.member == name);
    let lines: u64 = own
        .clone()
        .filter(|it| it.topic != Topic::Shutdown && it.other_program.is_none())
        .map(|complaint| complaint.count)
        .sum();
    let mut parts = vec![counted(lines as usize, "warning or error", "warnings and errors")];
    let runs =
        report.members.iter().find(|member| member.name == name).and_then(|member| member.runs).unwrap_or_default();
    for (count, singular, plural) in [(runs.starts, "start", "starts"), (runs.shutdowns, "shutdown", "shutdowns")] {
        if count > 0 {
            parts.push(counted(count as usize, singular, plural));
        }
    }
    let remark = if own.take(1).any(|it| it.is_by_other_program && it.other_program.is_none()) {
        " (no sign of Raft)"
    } else {
        ""
    };
    format!("{name}{remark}: {}", parts.join(", "))
}

fn describe(complaint: &Complaint, clock: &Clock, rows: usize) -> String {
    let level = match complaint.level {
        Level::Fatal => "fatal",
        Level::Error => "error",
        Level::Warning => "warn",
        Level::Info => "info",
        Level::Debug => "debug",
    };
    let mut start = format!("{:>5}x {level:5} ", grouped(complaint.count));
    if let Some(span) = clock.span(complaint.first_at, complaint.last_at) {
        let _ = write!(start, "{span}  ");
    }
    if let Some(program) = &complaint.other_program {
        let _ = write!(start, "another program ({program}): ");
    }
    if let Some(peer) = complaint.peer.as_ref().filter(|peer| !complaint.text.contains(*peer)) {
        let _ = write!(start, "about {peer}: ");
    }
    let end = format!(" ({}:{})", file_name(&complaint.file), complaint.line);
    let room = (rows * COLUMNS).saturating_sub(width(&start) + width(&end)).max(QUOTE_MIN);
    format!("{start}{}{end}", quote::shortened(&complaint.text, room))
}

/// Formats times in whole seconds, and without the date if all have the same.
struct Clock {
    day: Option<String>,
}

const DATE_LENGTH: usize = "2026-01-01".len();

impl Clock {
    fn of(report: &Report) -> Self {
        let times = report.complaints.iter().flat_map(|complaint| [complaint.first_at, complaint.last_at]);
        let times = times
            .chain(
                report.findings.iter().chain(&report.remarks).flat_map(|finding| [finding.first_at, finding.last_at]),
            )
            .flatten();
        let times = times.chain(report.leaderships.iter().map(|period| period.first_seen_at));
        let [first, last] =
            [times.clone().min(), times.max()].map(|time| Some(time?.to_string().split_at(DATE_LENGTH).0.to_owned()));
        Self { day: if first == last { first } else { None } }
    }

    fn span(&self, first: Option<Time>, last: Option<Time>) -> Option<String> {
        let [first, last] = [first?, last?].map(|time| {
            let text = time.to_string();
            let start = if self.day.is_some() { DATE_LENGTH + 1 } else { 0 };
            text.get(start..text.len() - ".000".len()).unwrap_or_default().to_owned()
        });
        Some(if first == last { first } else { format!("{first} to {last}") })
    }
}
