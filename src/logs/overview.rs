//! Fits the findings and the summary on one screen. What does not fit is only in JSON.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use super::bursts::QUIET;
use super::faults::accompanies_restarts;
use super::findings::{self, Finding, Standing, Weight};
use super::quote;
use super::report::{Complaint, Report, Time};
use super::text::file_name;
use crate::util::text::width;
use crate::util::units::{counted, grouped};

const COLUMNS: usize = 120;
pub(super) const ROWS: usize = 36;

const FINDING_ROWS: usize = 20;
const SUMMARY_ROWS: usize = 8;
const WARNING_ROWS: usize = 3;
/// So that a flood of similar messages leaves room for the rest.
const REMARKS_MAX: usize = 3;
const OTHERS_MAX: usize = 3;
const QUOTE_MIN: usize = 100;

pub(super) fn rows(line: &str) -> usize {
    width(line).div_ceil(COLUMNS).max(1)
}

/// The lines of the screen, and how many items did not fit.
#[derive(Default)]
struct Screen {
    lines: Vec<String>,
    left_out: usize,
}

impl Screen {
    fn rows(&self) -> usize {
        self.lines.iter().map(|line| rows(line)).sum()
    }

    /// Adds items of one or more lines under a heading, as long as they end by the row `limit`.
    fn add(&mut self, mut heading: Option<&str>, items: impl IntoIterator<Item = Vec<String>>, limit: usize) {
        for item in items {
            let needed = usize::from(heading.is_some()) + item.iter().map(|line| rows(line)).sum::<usize>();
            if self.rows() + needed <= limit {
                self.lines.extend(heading.take().map(str::to_owned));
                self.lines.extend(item);
            } else {
                self.left_out += 1;
            }
        }
    }
}

pub(super) fn lines(report: &Report) -> Vec<String> {
    let clock = Clock::of(report);
    let mut screen = Screen::default();
    if report.members.iter().any(|member| member.has_log) {
        screen.lines = vec![title(report, &clock), String::new()];
    }
    screen.lines.extend(report.ending.clone());

    let with = |standings: &'static [Standing]| report.findings.iter().filter(|it| standings.contains(&it.standing));
    let mut seen: Vec<_> = with(&[Standing::Unknown]).collect();
    let place = if report.has_remark_first { 0 } else { seen.len() };
    seen.splice(place..place, report.remarks.iter().take(REMARKS_MAX));
    let mut sections = [
        ("Still wrong at the end of the logs:", with(&[Standing::Lasts]).collect()),
        ("Seen at the end of the logs:", seen),
        ("Earlier:", with(&[Standing::Ceased, Standing::Ended]).collect()),
    ];
    if report.has_remark_first || report.findings.first().is_some_and(|first| first.standing == Standing::Unknown) {
        sections.swap(0, 1);
    }
    let limit = screen.rows() + FINDING_ROWS;
    for (heading, findings) in sections {
        screen.add(Some(heading), findings.into_iter().map(|finding| describe(finding, &clock)), limit);
    }

    screen.add(None, report.summary.iter().map(|line| vec![line.clone()]), screen.rows() + SUMMARY_ROWS);
    let warnings = report.warnings.iter().map(|warning| vec![format!("Warning: {warning}.")]);
    screen.add(None, warnings, screen.rows() + WARNING_ROWS);

    // The last row says what was left out.
    let others = others(report);
    screen.left_out += others.len().saturating_sub(OTHERS_MAX);
    let quotes = others.iter().take(OTHERS_MAX).map(|it| {
        let time = clock.span(it.last_at, it.last_at).map_or_default(|time| format!(" at {time}"));
        vec![cite(&format!("    {}{time}: {}", it.member, it.text), it.count, &it.file, it.line)]
    });
    screen.add(Some("Also logged, which need not be a fault:"), quotes, ROWS - 1);
    if screen.left_out > 0 {
        screen.lines.push(format!("`-o json` has {}.", counted(screen.left_out, "more item", "more items")));
    }
    screen.lines
}

/// Returns one line of each unknown complaint that no finding quotes. What few members logged lately comes first.
fn others(report: &Report) -> Vec<&Complaint> {
    let all = report.findings.iter().chain(&report.remarks);
    let quoted: BTreeSet<u64> = all.flat_map(|finding| &finding.evidence).map(|line| line.template).collect();
    // Older lines would distract from a fault that lasts.
    let lasting = report.findings.first().filter(|first| !first.standing.is_over());
    let since = lasting.and_then(|first| first.episodes.last()).map(|span| Time(span.from - QUIET));

    let mut alike: BTreeMap<u64, Vec<&Complaint>> = BTreeMap::new();
    for complaint in report.complaints.iter().filter(|it| it.is_unexplained && it.meaning.fault().is_none()) {
        let is_effect = lasting.is_some() && accompanies_restarts(&complaint.text);
        let is_new = !quoted.contains(&complaint.template) && !is_effect && !complaint.text.ends_with(':');
        if is_new && complaint.last_at.is_none_or(|last| Some(last) >= since) {
            alike.entry(complaint.template).or_default().push(complaint);
        }
    }
    let mut alike = Vec::from_iter(alike.into_values());
    alike.sort_by_key(|lines| (lines.len(), Reverse(lines.iter().map(|it| it.last_at).max())));
    alike.iter().map(|lines| lines[0]).collect()
}

fn describe(finding: &Finding, clock: &Clock) -> Vec<String> {
    let mut line = format!("* {}", finding.text);
    if let Some(last) = finding.episodes.last()
        && let Some(span) = clock.span(Some(Time(last.from)), Some(Time(last.to)))
    {
        let _ = match finding.episodes.len() - 1 {
            // A line without a time of its own may have come long after the one before it.
            _ if finding.last_at.is_none() => Ok(()),
            0 => write!(line, " ({span})"),
            1 => write!(line, " ({span}, and once before)"),
            times => write!(line, " ({span}, and {times} times before)"),
        };
    }
    if finding.standing == Standing::Ceased {
        line += "; not logged since";
    }
    let mut lines = vec![line];
    let label = if finding.last_words.is_empty() { "" } else { "last words: " };
    lines.extend(
        finding.evidence.iter().map(|it| cite(&format!("    {label}{}", it.text), it.count, &it.file, it.line)),
    );
    if !finding.standing.is_over() && !matches!(finding.weight, Weight::Unknown | Weight::Remark | Weight::Aside) {
        lines.push(format!("    Next: {}", sentence(&finding.next_step)));
    }
    lines
}

pub(super) fn sentence(step: &str) -> String {
    let (first, rest) = step.split_at(1);
    format!("{}{rest}.", first.to_uppercase())
}

/// Fits a quote and its place into two rows.
fn cite(text: &str, count: u64, file: &str, line: u64) -> String {
    let times = if count > 1 { format!("{} times, ", grouped(count)) } else { String::new() };
    let end = format!(" ({times}{}:{line})", file_name(file));
    quote::shortened(text, (2 * COLUMNS).saturating_sub(width(&end)).max(QUOTE_MIN)) + &end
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
