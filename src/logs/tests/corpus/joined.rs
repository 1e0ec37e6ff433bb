//! Logs that are joined in any order say what the separate files say, or less.

use std::collections::BTreeSet;

use super::forms::{self, File};
use super::sets::{Excerpt, SETS, Set};
use super::{Document, MEMBERS, SECOND, Tally, document};
use crate::util::sweep::sample;

const ORDERS: [[usize; 3]; 6] = [[0, 1, 2], [0, 2, 1], [1, 0, 2], [1, 2, 0], [2, 0, 1], [2, 1, 0]];

/// Something that a report says about a member, which is `None` if the report does not identify it.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Claim {
    member: Option<usize>,
    text: String,
    at: i64,
}

/// A line without a time is dated by a neighbor, which may be another one at a seam.
const DATING: i64 = SECOND / 100;

fn claims(set: &Set, document: &Document) -> BTreeSet<Claim> {
    let mut claims = BTreeSet::new();
    for finding in document.findings.iter().filter(|finding| finding.is_ongoing()) {
        for name in &finding.members {
            claims.insert(Claim {
                member: set.identify(name),
                text: format!("logs an ongoing {}", finding.kind),
                at: 0,
            });
        }
    }
    for entry in &document.members {
        let member = set.identify(&entry.name).or_else(|| set.identify(&entry.id));
        claims.extend((1..=entry.starts.unwrap_or(0)).map(|count| Claim {
            member,
            text: format!("start {count}"),
            at: 0,
        }));
        // A log that lacks a line may show only the next start, or only what its peers saw.
        for downtime in entry.downtimes.iter().filter(|it| !["unreachable", "restart"].contains(&it.reason.as_str())) {
            claims.insert(Claim { member, text: downtime.reason.clone(), at: downtime.from.0 });
        }
    }
    claims
}

fn excerpts() -> Vec<Excerpt<'static>> {
    let mut excerpts = Vec::new();
    for set in SETS.iter() {
        for cut in set.turning_points() {
            let whole = set.excerpt(&MEMBERS, cut);
            excerpts.extend([whole.clone().since(cut - 20 * SECOND), whole]);
        }
    }
    excerpts
}

/// Whether each log begins with its first start, or well before the end of the one above it. Otherwise
/// the two read as the log of one server.
fn shows_seams(excerpt: &Excerpt, order: [usize; 3]) -> bool {
    order.windows(2).all(|pair| {
        let (Some(end), Some(start)) = (excerpt.logs[pair[0]].lines.last(), excerpt.logs[pair[1]].lines.first()) else {
            return true;
        };
        excerpt.start == "from the start" || start.at + 2 * SECOND < end.at
    })
}

#[test]
#[ignore = "slow"]
fn joined_logs_say_no_more_than_the_separate_files() {
    let mut cases = Vec::new();
    for (index, excerpt) in excerpts().into_iter().enumerate() {
        cases.push((excerpt, ORDERS[index / 2 % 6], index % 7 == 0));
    }
    for set in SETS.iter() {
        cases.extend(ORDERS.map(|order| (set.excerpt(&MEMBERS, set.end()), order, false)));
    }

    let mut tally = Tally::default();
    cases.retain(|(excerpt, order, has_headings)| *has_headings || shows_seams(excerpt, *order));
    for (excerpt, order, has_headings) in sample(61, cases) {
        let files = forms::plain(&excerpt);
        let mut text = String::new();
        for file in order.map(|index| &files[index]) {
            if has_headings {
                text.extend(["==> ", &file.name, " <==\n"]);
            }
            text += &file.text;
        }
        let of_files = document(&files);
        let separate = claims(excerpt.set, &of_files);
        // Last words at a seam have no known writer. The peers' complaints, which they would replace, then remain.
        let has_last_words = of_files.findings.iter().any(|it| it.is_ongoing() && !it.last_words.is_empty());
        let mut problems = Vec::new();
        for claim in claims(excerpt.set, &document(&[File { name: "-".to_owned(), text }])) {
            let is_known = |it: &Claim| {
                it.text == claim.text
                    && (it.at - claim.at).abs() <= DATING
                    && it.member.zip(claim.member).is_none_or(|(a, b)| a == b)
            };
            let is_weaker = has_last_words && claim.text == "logs an ongoing unreachable";
            if !is_weaker && !separate.iter().any(is_known) {
                problems.push(format!("gained: {claim:?}"));
            }
        }
        tally.add(format!("{excerpt}, in the order {order:?}, headings: {has_headings}"), &problems);
    }
    tally.finish("joined logs");
}
