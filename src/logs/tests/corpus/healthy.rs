//! The logs of a cluster that has only been started and restarted get a short answer without a finding.

use super::forms::{self, Journal};
use super::sets::{SETS, Set};
use super::truth::State;
use super::{MEMBERS, SECOND, Tally, report};
use crate::util::sweep::sample;

const LINES_MAX: usize = 10;

/// Returns the moments at which all members had settled, and nothing but restarts had happened to them.
fn healthy_moments(set: &Set) -> Vec<i64> {
    let is_planned = |state| matches!(state, State::Healthy | State::Starting | State::Restarting | State::Stopped);
    let first_fault = set.truth.periods.iter().find(|period| !is_planned(period.state));
    let mut moments = Vec::from_iter(set.turning_points());
    moments.retain(|cut| first_fault.is_none_or(|fault| *cut < fault.from));
    moments.retain(|cut| set.truth.last_calm(*cut, 2 * SECOND) == Some(*cut));
    moments
}

#[test]
fn healthy_logs_give_no_finding_together_or_alone() {
    let mut excerpts = Vec::new();
    for set in SETS.iter() {
        for cut in healthy_moments(set) {
            excerpts.extend(set.excerpts(cut));
        }
    }
    assert!(excerpts.len() > SETS.len() * MEMBERS.len());

    let mut tally = Tally::default();
    for excerpt in sample(7, excerpts) {
        for files in [forms::plain(&excerpt), forms::journal(&excerpt, Journal::Short(0))] {
            let report = report(&files).unwrap();
            let text = report.to_string();
            let answer = text.split("\nLeaders among").next().unwrap();
            let is_fine =
                report.findings.is_empty() && !answer.contains("Next:") && answer.lines().count() <= LINES_MAX;
            tally.add(&excerpt, &if is_fine { Vec::new() } else { vec![answer.to_owned()] });
        }
    }
    tally.finish("healthy logs");
}
