//! Renders drill results as `JUnit` XML for CI systems, with one test case per drill.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::time::Duration;

use super::verdict::DrillVerdict;
use super::{SuiteReport, text};
use crate::util::text::escape_markup;
use crate::util::time::Span as _;

/// Renders the XML document for a suite.
pub(crate) fn document(suite: &SuiteReport) -> String {
    let count =
        |verdicts: &[DrillVerdict]| suite.drills.iter().filter(|drill| verdicts.contains(&drill.verdict)).count();
    let seconds = |span: Duration| span.micros() as f64 / 1e6;
    let took = seconds(suite.drills.iter().map(|drill| drill.duration).sum());
    let mut xml = String::from("<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n");
    // Writing to a string cannot fail.
    let _ = writeln!(
        xml,
        "<testsuite name=\"{}\" tests=\"{}\" failures=\"{}\" errors=\"{}\" skipped=\"{}\" time=\"{took:.3}\">",
        escape_markup(&suite.name),
        suite.drills.len() + suite.not_run.len(),
        count(&[DrillVerdict::Broke, DrillVerdict::Aborted]),
        count(&[DrillVerdict::Violated, DrillVerdict::Inconclusive]) + suite.not_run.len(),
        count(&[DrillVerdict::Refused]),
    );
    // Number repeated runs of a drill, because GitLab drops test cases with duplicate names.
    let mut runs = BTreeMap::new();
    let mut case = |name: &String| match runs.entry(name.clone()).and_modify(|run| *run += 1).or_insert(1) {
        1 => escape_markup(name),
        run => format!("{} (run {run})", escape_markup(name)),
    };
    for drill in &suite.drills {
        let name = case(&drill.name);
        let time = seconds(drill.duration);
        let _ = write!(xml, "  <testcase classname=\"drill\" name=\"{name}\" time=\"{time:.3}\"");
        let element = match drill.verdict {
            DrillVerdict::Held => {
                xml.push_str("/>\n");
                continue;
            }
            DrillVerdict::Refused => "skipped",
            DrillVerdict::Violated | DrillVerdict::Inconclusive => "error",
            DrillVerdict::Broke | DrillVerdict::Aborted => "failure",
        };
        let reason = escape_markup(&drill.reason);
        let details = escape_markup(&text::drill(drill));
        let verdict = drill.verdict.name();
        let _ = writeln!(
            xml,
            ">\n    <{element} type=\"{verdict}\" message=\"{reason}\">{details}</{element}>\n  </testcase>"
        );
    }
    for name in &suite.not_run {
        let _ = writeln!(
            xml,
            "  <testcase classname=\"drill\" name=\"{}\" time=\"0.000\">\n    <error type=\"NOT RUN\" message=\"{}\"/>\n  </testcase>",
            case(name),
            escape_markup(&text::why_not_run(suite))
        );
    }
    xml.push_str("</testsuite>\n");
    xml
}
