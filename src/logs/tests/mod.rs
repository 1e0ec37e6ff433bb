//! Tests on the logs of real servers in `tests/fixtures/logs`, and on excerpts in other wordings.

mod acceptance;
mod archives;
mod complaints;
mod corpus;
mod endings;
mod excerpts;
mod forms;
mod histories;
mod programs;

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use super::causes::Cause;
use super::event::SECOND;
use super::faults::Meaning;
use super::{Reader, Report, Window, timestamp};
use crate::util::text::utc_micros;

const ETCD: &str = "etcd-3.5.30";
const NOMAD: &str = "nomad-1.11.3";
const PRODUCTS: [&str; 3] = [ETCD, NOMAD, "vault-2.0.1"];

/// 2027-01-15
const NOW: i64 = 1_800_000_000 * SECOND;

fn fixture(set: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/logs").join(set)
}

fn log_of(set: &str, member: usize) -> String {
    let file = File::open(fixture(set).join(format!("n{member}.log.gz"))).unwrap();
    io::read_to_string(flate2::read::GzDecoder::new(file)).unwrap()
}

fn logs(set: &str) -> [String; 3] {
    [1, 2, 3].map(|member| log_of(set, member))
}

fn analyze_files<T: AsRef<[u8]>>(files: impl IntoIterator<Item = (String, T)>) -> io::Result<Report> {
    let mut reader = Reader::new(Window::default());
    for (name, content) in files {
        reader.read(&name, &mut content.as_ref());
    }
    reader.finish(NOW)
}

fn try_analyze(logs: &[impl AsRef<[u8]>]) -> io::Result<Report> {
    analyze_files((1..).map(|member| format!("m{member}.log")).zip(logs))
}

fn analyze(logs: &[impl AsRef<[u8]>]) -> Report {
    try_analyze(logs).unwrap()
}

/// The term, the leader and the cause of the end of each leadership.
fn outline(report: &Report) -> Vec<(Option<u64>, &str, Option<Cause>)> {
    report.leaderships.iter().map(|it| (it.term, it.leader_id.as_str(), it.end.as_ref().map(|end| end.cause))).collect()
}

/// Everything in a report that must not depend on the form of the logs.
fn substance(report: &Report) -> Vec<String> {
    let mut lines: Vec<_> = outline(report).iter().map(|period| format!("{period:?}")).collect();
    lines.extend(report.findings.iter().map(|finding| finding.kind.to_owned()));
    let ids: BTreeMap<_, _> = report.members.iter().map(|member| (&member.name, &member.id)).collect();
    let mut counts = BTreeMap::new();
    for complaint in report.complaints.iter().filter(|complaint| complaint.meaning != Meaning::Routine) {
        *counts.entry((ids.get(&complaint.member), complaint.level)).or_insert(0) += complaint.count;
    }
    lines.extend(counts.iter().map(|count| format!("{count:?}")));
    lines
}

/// Asserts that `partial` has the leaders of `full`, and no cause that contradicts it.
fn assert_consistent(partial: &Report, full: &Report) {
    assert_eq!(partial.leaderships.len(), full.leaderships.len(), "{partial}");
    for (found, expected) in outline(partial).into_iter().zip(outline(full)) {
        assert_eq!(found.1, expected.1, "{partial}");
        let is_vaguer = matches!(
            (found.2, expected.2),
            (None | Some(Cause::Unknown), _)
                | (Some(Cause::Transfer), Some(Cause::Shutdown))
                | (Some(Cause::Restart), Some(Cause::Crash))
        );
        assert!(found.2 == expected.2 || is_vaguer, "{found:?}\n{partial}");
    }
}

fn map_lines(log: &str, change: impl Fn(&str) -> String) -> String {
    log.lines().map(|line| change(line) + "\n").collect()
}

/// Replaces the first timestamp of each line.
fn retime(log: &str, format: impl Fn(i64) -> String) -> String {
    map_lines(log, |line| {
        let (head, rest) = line.split_at(line.find("20").unwrap_or(0));
        timestamp::parse(rest)
            .map_or_else(|| line.to_owned(), |(time, tail)| format!("{head}{}{tail}", format(time.us)))
    })
}
