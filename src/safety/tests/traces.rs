//! Tests of the trace checker behind `raft-tui trace check`. Each rule is violated by changing one
//! line.

use crate::safety::Property::{
    CommittedImmutable, Durability, ElectionSafety, LeaderCompleteness, LogMatching, Monotonic, Order, Promise,
    StateMachineSafety,
};
use crate::safety::Violation;
use crate::safety::traces::{TraceChecker, TraceCounts, UnreadableLine};

/// A valid trace of two nodes: n1 leads term 1 and commits two entries, which n2 also has. Then n2
/// restarts and leads term 2.
const VALID: &[&str] = &[
    r#"{"ev":"boot","node":"n1","seq":1,"epoch":1,"term":0,"vote":null,"snap":null,"first":1,"last":0,"terms":[]}"#,
    r#"{"ev":"boot","node":"n2","seq":1,"epoch":1,"term":0,"vote":null,"snap":null,"first":1,"last":0,"terms":[]}"#,
    r#"{"ev":"vote","node":"n1","seq":2,"term":1,"for":"n1"}"#,
    r#"{"ev":"vote","node":"n2","seq":2,"term":1,"for":"n1"}"#,
    r#"{"ev":"leader","node":"n1","seq":3,"term":1,"voters":["n1","n2"]}"#,
    r#"{"ev":"append","node":"n1","seq":4,"term":1,"i":1,"et":1,"h":"aa"}"#,
    r#"{"ev":"append","node":"n1","seq":5,"term":1,"i":2,"et":1,"h":"bb"}"#,
    r#"{"ev":"durable","node":"n1","seq":6,"i":2}"#,
    r#"{"ev":"append","node":"n2","seq":3,"term":1,"i":1,"et":1,"h":"aa"}"#,
    r#"{"ev":"append","node":"n2","seq":4,"term":1,"i":2,"et":1,"h":"bb"}"#,
    r#"{"ev":"durable","node":"n2","seq":5,"i":2}"#,
    r#"{"ev":"send","node":"n2","seq":6,"to":"n1","m":{"type":"AppendEntriesReply","term":1,"match":2}}"#,
    r#"{"ev":"commit","node":"n1","seq":7,"term":1,"i":2}"#,
    r#"{"ev":"apply","node":"n1","seq":8,"i":1,"et":1,"h":"aa"}"#,
    r#"{"ev":"apply","node":"n1","seq":9,"i":2,"et":1,"h":"bb"}"#,
    r#"{"ev":"crash","node":"n2","seq":7,"why":null}"#,
    r#"{"ev":"boot","node":"n2","seq":8,"epoch":2,"term":1,"vote":"n1","snap":null,"first":1,"last":2,"terms":[[1,1]]}"#,
    r#"{"ev":"vote","node":"n2","seq":9,"term":2,"for":"n2"}"#,
    r#"{"ev":"leader","node":"n2","seq":10,"term":2,"voters":["n1","n2"]}"#,
];

fn check_trace(lines: &[String]) -> Result<Result<TraceCounts, Box<Violation>>, UnreadableLine> {
    let mut checker = TraceChecker::default();
    checker.begin_file();
    for line in lines {
        if let Err(violation) = checker.line(line)? {
            return Ok(Err(violation));
        }
    }
    Ok(checker.finish())
}

fn valid_trace() -> Vec<String> {
    VALID.iter().map(|line| (*line).to_owned()).collect()
}

#[test]
fn valid_trace_passes_and_reports_totals() {
    let counts = check_trace(&valid_trace()).unwrap().unwrap();
    assert_eq!(counts, TraceCounts { nodes: 2, lines: 19, elections: 2, applied: 2, gaps: 0 });
}

#[test]
fn trace_check_names_the_violated_property() {
    for (index, from, to, property) in [
        (18, "\"term\":2", "\"term\":1", ElectionSafety),
        (17, "\"term\":2", "\"term\":1", Monotonic),
        (9, "bb", "cc", LogMatching),
        (14, "bb", "cc", StateMachineSafety),
        (14, "\"i\":2", "\"i\":3", Order),
        (12, "\"i\":2", "\"i\":3", Order),
        // The follower acknowledges an entry that is not durable.
        (10, "\"i\":2", "\"i\":1", Promise),
        (16, "\"vote\":\"n1\"", "\"vote\":\"n2\"", Durability),
        (16, "\"last\":2", "\"last\":1", Durability),
        // The node reports that it lost an entry, but is elected anyway.
        (16, "\"last\":2", "\"quarantined\":true,\"last\":1", LeaderCompleteness),
    ] {
        let mut lines = valid_trace();
        lines[index] = lines[index].replace(from, to);
        assert_ne!(lines[index], VALID[index], "{index}");
        let result = check_trace(&lines).unwrap_or_else(|error| panic!("{index}: {error}"));
        let found = result.expect_err(&lines[index]);
        assert_eq!(found.property, property, "{}: {found}", lines[index]);
    }
    let mut lines = valid_trace();
    lines.truncate(15);
    lines.push(r#"{"ev":"truncate","node":"n1","seq":10,"term":1,"from":2}"#.to_owned());
    let removed = check_trace(&lines).unwrap().unwrap_err();
    assert_eq!(removed.property, CommittedImmutable);
}

#[test]
fn missing_or_malformed_trace_line_is_an_error() {
    let mut lines = valid_trace();
    lines.remove(5);
    assert_eq!(check_trace(&lines), Err(UnreadableLine::Missing { node: "n1".into(), wanted: 4, found: 5 }));
    lines[5] = r#"{"ev":"gap","node":"n1","seq":4,"lost":2}"#.to_owned();
    assert!(
        matches!(check_trace(&lines), Err(UnreadableLine::Missing { .. })),
        "a gap should not excuse a skipped sequence number"
    );
    for malformed in ["", "{}", "no JSON", "\u{1b}[2J"] {
        assert!(matches!(check_trace(&[malformed.to_owned()]), Err(UnreadableLine::Format(_))), "{malformed:?}");
    }
    let twice = [valid_trace(), valid_trace()].concat();
    assert!(check_trace(&twice).is_err());
}

#[test]
fn trace_check_accepts_missing_lines_if_node_reports_the_gap() {
    let mut lines = valid_trace();
    // Replace one of n1's `append` lines with a `gap` line, which reports that a line was dropped.
    lines[5] = r#"{"ev":"gap","node":"n1","seq":4,"lost":1}"#.to_owned();
    let counts = check_trace(&lines).unwrap().unwrap();
    assert_eq!(counts.gaps, 1);
}
