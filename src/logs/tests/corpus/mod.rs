//! Checks properties of the report on whole logs of real servers, against a record of what was done to them.
//!
//! The checks read only the JSON document and the printed text, and depend on no words but "No fault found"
//! and "after a shutdown".
//! The default run tries a sample of the cuts, and `FULL_TESTS=1` all of them.

mod first_screen;
mod forms;
mod healthy;
mod invariance;
mod joined;
mod sets;
mod soundness;
mod stops;
mod truth;

use std::fmt::Display;
use std::io;

use serde::{Deserialize, Deserializer};

use self::forms::File;
use super::{Report, SECOND, analyze_files, timestamp, utc_micros};

const MEMBERS: [usize; 3] = [1, 2, 3];

#[derive(Clone, Copy)]
struct Time(i64);

impl<'de> Deserialize<'de> for Time {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(Self(timestamp::parse(&String::deserialize(deserializer)?).unwrap().0.us))
    }
}

/// The fields of `logs -o json` that the checks read.
#[derive(Default, Deserialize)]
struct Document {
    members: Vec<Member>,
    findings: Vec<Finding>,
    summary: Vec<String>,
}

#[derive(Deserialize)]
struct Member {
    name: String,
    id: String,
    starts: Option<u64>,
    downtimes: Vec<Downtime>,
}

#[derive(Deserialize)]
struct Downtime {
    from: Time,
    to: Option<Time>,
    reason: String,
}

#[derive(Deserialize)]
struct Finding {
    kind: String,
    state: String,
    members: Vec<String>,
    /// Only quoted in failures.
    text: String,
    last_at: Option<Time>,
    last_words: Vec<String>,
}

impl Finding {
    fn is_ongoing(&self) -> bool {
        self.state == "ongoing"
    }
}

fn report(files: &[File]) -> io::Result<Report> {
    analyze_files(files.iter().map(|file| (file.name.clone(), &file.text)))
}

/// Logs that are refused give an empty document, which claims nothing.
fn document(files: &[File]) -> Document {
    let Ok(report) = report(files) else { return Document::default() };
    serde_json::from_value(serde_json::to_value(report).unwrap()).unwrap()
}

/// Formats the time of day.
fn clock(time: i64) -> String {
    utc_micros(time).split_once('T').unwrap().1.trim_end_matches('Z').to_owned()
}

/// Collects all failures of a test, so that one run shows how far a property is from holding.
#[derive(Default)]
struct Tally {
    checks: usize,
    failures: Vec<String>,
}

impl Tally {
    fn add(&mut self, input: impl Display, problems: &[String]) {
        self.checks += 1;
        if !problems.is_empty() {
            self.failures.push(format!("{input}\n    {}", problems.join("\n    ")));
        }
    }

    #[expect(clippy::print_stdout, reason = "the counts are also of interest when a test passes")]
    fn finish(self, property: &str) {
        for failure in &self.failures {
            println!("{failure}");
        }
        let outcome = format!("{property}: {} of {} checks failed", self.failures.len(), self.checks);
        println!("{outcome}");
        assert!(self.checks > 0 && self.failures.is_empty(), "{outcome}");
    }
}
