//! An incident that lasts is reported, with the line that states its cause on the first screen.

use super::forms::{self, File, Journal};
use super::sets::SETS;
use super::truth::State;
use super::{Finding, MEMBERS, Tally, document, report};

const ROWS: usize = 24;
const COLUMNS: usize = 80;

/// Returns what a terminal shows of a text, with the lines that it wraps joined again.
fn first_screen(text: &str) -> String {
    let mut screen = String::new();
    let mut rows_left = ROWS;
    for line in text.lines() {
        if rows_left == 0 {
            break;
        }
        screen.extend(line.chars().take(rows_left * COLUMNS));
        screen.push('\n');
        rows_left = rows_left.saturating_sub(line.chars().count().div_ceil(COLUMNS).max(1));
    }
    screen
}

pub(super) fn problems(files: &[File], fragment: &str) -> Vec<String> {
    let screen = match report(files) {
        Ok(report) => first_screen(&report.to_string()),
        Err(error) => return vec![format!("the logs are refused: {error}")],
    };
    let words: Vec<_> = screen.split_whitespace().collect();
    if words.join(" ").contains(fragment) {
        return Vec::new();
    }
    let mut problems = vec![format!("`{fragment}` is not on the first screen:")];
    problems.extend(screen.lines().map(|line| format!("| {line}")));
    problems
}

#[test]
#[ignore = "slow"]
fn the_cause_is_on_the_first_screen() {
    let mut tally = Tally::default();
    for set in SETS.iter() {
        let Some(cause) = &set.truth.cause else { continue };
        for members in [&MEMBERS[..], &[cause.member]] {
            let excerpt = set.excerpt(members, set.end());
            tally.add(&excerpt, &problems(&forms::plain(&excerpt), &cause.text));
            let journal = forms::journal(&excerpt, Journal::Short(0));
            tally.add(format!("{excerpt}, as a journal"), &problems(&journal, &cause.text));
        }
    }
    tally.finish("first screen");
}

/// A report that claims nothing would pass all checks of soundness and invariance.
#[test]
fn all_logs_of_an_incident_that_lasts_give_an_ongoing_finding() {
    let mut tally = Tally::default();
    for set in SETS.iter() {
        let states = MEMBERS.map(|member| set.truth.at(member, set.end()).state);
        if !states.iter().any(|state| matches!(state, State::Failing | State::Unjoined | State::Faulty)) {
            continue;
        }
        let excerpt = set.excerpt(&MEMBERS, set.end());
        let mut problems = Vec::new();
        if !document(&forms::plain(&excerpt)).findings.iter().any(Finding::is_ongoing) {
            problems.push(format!("nothing is ongoing, but: {}", set.truth.describe(set.end())));
        }
        tally.add(&excerpt, &problems);
    }
    tally.finish("lasting incidents");
}
