//! The judge of traces (`raft-tui trace check`): each rule, broken by one line.

use crate::check::Property::{
    CommittedImmutable, Durability, ElectionSafety, LeaderCompleteness, LogMatching, Monotonic, Order, Promise,
    StateMachineSafety,
};
use crate::check::Violation;
use crate::check::traces::{TraceCounts, TraceJudge, UnreadableLine};

/// Two nodes: n1 leads term 1 and commits two entries, which n2 has too. Then n2 starts again and leads term 2.
const SOUND: &[&str] = &[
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

fn judge(lines: &[String]) -> Result<Result<TraceCounts, Box<Violation>>, UnreadableLine> {
    let mut judge = TraceJudge::default();
    judge.begin_file();
    for line in lines {
        if let Err(violation) = judge.line(line)? {
            return Ok(Err(violation));
        }
    }
    Ok(judge.finish())
}

fn sound() -> Vec<String> {
    SOUND.iter().map(|line| (*line).to_owned()).collect()
}

#[test]
fn a_sound_trace_is_counted() {
    let counts = judge(&sound()).expect("it can be read").expect("it is sound");
    assert_eq!(counts, TraceCounts { nodes: 2, lines: 19, elections: 2, applied: 2, gaps: 0 });
}

#[test]
fn each_broken_rule_is_named() {
    for (place, from, to, property) in [
        (18, "\"term\":2", "\"term\":1", ElectionSafety),
        (17, "\"term\":2", "\"term\":1", Monotonic),
        (9, "bb", "cc", LogMatching),
        (14, "bb", "cc", StateMachineSafety),
        (14, "\"i\":2", "\"i\":3", Order),
        (12, "\"i\":2", "\"i\":3", Order),
        // What it acknowledges is not durable.
        (10, "\"i\":2", "\"i\":1", Promise),
        (16, "\"vote\":\"n1\"", "\"vote\":\"n2\"", Durability),
        (16, "\"last\":2", "\"last\":1", Durability),
        // It says so itself, and is elected all the same.
        (16, "\"last\":2", "\"quarantined\":true,\"last\":1", LeaderCompleteness),
    ] {
        let mut lines = sound();
        lines[place] = lines[place].replace(from, to);
        assert_ne!(lines[place], SOUND[place], "{place}");
        let judged = judge(&lines).unwrap_or_else(|why| panic!("{place}: {why}"));
        let found = judged.expect_err(&lines[place]);
        assert_eq!(found.property, property, "{}: {found}", lines[place]);
    }
    let mut lines = sound();
    lines.truncate(15);
    lines.push(r#"{"ev":"truncate","node":"n1","seq":10,"term":1,"from":2}"#.to_owned());
    let removed = judge(&lines).expect("it can be read").expect_err("what is committed stays");
    assert_eq!(removed.property, CommittedImmutable);
}

#[test]
fn a_line_that_is_missing_or_strange_is_no_broken_rule() {
    let mut lines = sound();
    lines.remove(5);
    assert_eq!(judge(&lines), Err(UnreadableLine::Missing { node: "n1".into(), wanted: 4, found: 5 }));
    lines[5] = r#"{"ev":"gap","node":"n1","seq":4,"lost":2}"#.to_owned();
    assert!(matches!(judge(&lines), Err(UnreadableLine::Missing { .. })), "it does not say that many");
    for strange in ["", "{}", "no JSON", "\u{1b}[2J"] {
        assert!(matches!(judge(&[strange.to_owned()]), Err(UnreadableLine::Format(_))), "{strange:?}");
    }
    let twice = [sound(), sound()].concat();
    assert!(judge(&twice).is_err());
}

#[test]
fn what_comes_after_a_gap_is_not_judged_by_what_came_before() {
    let mut lines = sound();
    // n1 does not tell what it appended.
    lines[5] = r#"{"ev":"gap","node":"n1","seq":4,"lost":1}"#.to_owned();
    let counts = judge(&lines).expect("it can be read").expect("nothing is wrong");
    assert_eq!(counts.gaps, 1);
}
