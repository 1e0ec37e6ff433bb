//! Replays a sample of the generated cases from recorded replies.

use raft_tui::engine::ENGINES;

use super::case::Case;
use super::score::{Score, score};
use crate::engines::deployments::replies::Replies;
use crate::support::own_process::in_own_process;

/// The seeds of the faulty cases that were recorded.
const FAULTY: &[u64] = &[2001, 2005, 2007, 2008, 2010, 2011, 2012];
const HEALTHY: &[u64] = &[2004, 2005];

/// Returns the score of `why`, and what it printed.
fn replay(case: &Case) -> (Score, String) {
    let replies = Replies::load(&case.name()).expect("the case should be recorded");
    let engine = ENGINES.iter().find(|engine| engine.scheme == case.engine).expect("the engine should exist");
    let diagnosis = replies.replay(engine);
    let answer = serde_json::from_str(&diagnosis.json.why).expect("`why` should print JSON");
    (score(case, &replies.roles, &answer), diagnosis.why)
}

#[test]
#[ignore = "slow"]
fn recorded_incidents_get_their_member_and_resource_named() {
    in_own_process(|| {
        for case in FAULTY.iter().copied().map(Case::faulty) {
            let (score, text) = replay(&case);
            assert_eq!(score, Score::Right, "{case}\n{text}");
        }
    });
}

#[test]
fn recorded_healthy_clusters_get_no_finding_and_a_short_answer() {
    in_own_process(|| {
        for case in HEALTHY.iter().copied().map(Case::healthy) {
            let (score, text) = replay(&case);
            assert_eq!(score, Score::Silent, "{case}\n{text}");
            assert!(text.starts_with("no problem found: ") && !text.contains("not checked"), "{text}");
        }
    });
}
