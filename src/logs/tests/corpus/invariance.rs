//! What has nothing to do with the present state of a cluster changes no claim about it.

use std::collections::BTreeSet;

use super::forms::{self, File, Journal};
use super::sets::{Excerpt, Line, SETS, Set, fixtures, own_time, unzip};
use super::{SECOND, Tally, document, utc_micros};
use crate::logs::tests::retime;
use crate::util::sweep::sample;

const JOURNALS: [Journal; 7] = [
    Journal::Short(0),
    Journal::Short(60),
    Journal::Short(345),
    Journal::Short(780),
    Journal::Short(-300),
    Journal::ShortIso(345),
    Journal::ShortIso(-210),
];

/// Incidents that follow each other more quickly than this can be one recurring fault.
const CALM: i64 = 12 * SECOND;

/// The first line that tells each product's start.
const BANNERS: [&str; 7] = [
    r#""msg":"Running: ""#,
    "etcdmain: etcd Version",
    "Starting nats-server",
    "==> Vault server configuration",
    "==> OpenBao server configuration",
    "==> Starting Nomad agent",
    "==> Starting Consul agent",
];

/// Returns the kinds and members of what is said to be still wrong, and the open downtimes.
fn present(set: &Set, files: &[File]) -> BTreeSet<String> {
    let document = document(files);
    let mut claims = BTreeSet::new();
    for finding in document.findings.iter().filter(|finding| finding.is_ongoing()) {
        let members: BTreeSet<_> = finding.members.iter().map(|name| common_name(set, name)).collect();
        claims.insert(format!("ongoing {} in {}", finding.kind, Vec::from_iter(members).join(" ")));
    }
    for member in &document.members {
        // Without an end, what peers saw may last or may be unknown. If it lasts, it is a finding.
        for downtime in member.downtimes.iter().filter(|it| it.to.is_none() && it.reason != "unreachable") {
            claims.insert(format!("{} is down ({})", common_name(set, &member.name), downtime.reason));
        }
    }
    claims
}

/// A prefix or an earlier line may give a member a better name, which is no other claim.
pub(super) fn common_name(set: &Set, name: &str) -> String {
    set.identify(name).map_or_else(|| name.to_owned(), |member| format!("m{member}"))
}

fn differences(excerpt: &Excerpt, original: &[File], variant: &[File]) -> Vec<String> {
    let before = present(excerpt.set, original);
    let after = present(excerpt.set, variant);
    let mut problems = Vec::new();
    for claim in before.difference(&after) {
        problems.push(format!("lost: {claim}"));
    }
    for claim in after.difference(&before) {
        problems.push(format!("gained: {claim}"));
    }
    if !problems.is_empty() {
        problems.push(format!("true: {}", excerpt.set.truth.describe(excerpt.cut)));
    }
    problems
}

/// Returns all logs together and each alone, at the turning points of each set.
pub(super) fn excerpts() -> Vec<Excerpt<'static>> {
    let mut excerpts = Vec::new();
    for set in SETS.iter() {
        for cut in set.turning_points() {
            excerpts.extend(set.excerpts(cut));
        }
    }
    excerpts
}

#[test]
#[ignore = "slow"]
fn a_journals_prefix_changes_no_claim_in_any_time_zone() {
    let mut tally = Tally::default();
    // Whole logs get each form, and earlier cuts one in turn.
    let mut cases: Vec<_> = excerpts().into_iter().zip(JOURNALS.into_iter().cycle()).collect();
    for excerpt in SETS.iter().flat_map(|set| set.excerpts(set.end())) {
        cases.extend(JOURNALS.map(|form| (excerpt.clone(), form)));
    }
    for (excerpt, form) in sample(101, cases) {
        let problems = differences(&excerpt, &forms::plain(&excerpt), &forms::journal(&excerpt, form));
        tally.add(format!("{excerpt}, as {form:?}"), &problems);
    }
    tally.finish("invariance, journal");
}

#[test]
fn the_lines_of_other_programs_change_no_claim() {
    let mut tally = Tally::default();
    for excerpt in sample(151, excerpts()) {
        let form = Journal::Short(0);
        let problems = differences(&excerpt, &forms::journal(&excerpt, form), &forms::busy_journal(&excerpt, form));
        tally.add(format!("{excerpt}, among other programs"), &problems);
    }
    tally.finish("invariance, other programs");
}

/// The client saw three healthy servers, so its log is moved to the latest time when there were three.
#[test]
fn a_client_agents_log_changes_no_claim() {
    let client = unzip(&fixtures("log-incidents/consul-1.7.3-client-restarted/client.log.gz"));
    let times: Vec<_> = client.lines().filter_map(own_time).collect();
    let last = times[times.len() - 1];
    let mut excerpts = excerpts();
    excerpts.retain(|excerpt| ["consul", "nomad", "vault"].contains(&excerpt.set.product.as_str()));

    let mut tally = Tally::default();
    for excerpt in sample(101, excerpts) {
        let Some(calm) = excerpt.set.truth.last_calm(excerpt.cut, last - times[0]) else { continue };
        let mut files = forms::plain(&excerpt);
        let text = retime(&client, |time| utc_micros(time - last + calm));
        files.push(File { name: "web1.log".to_owned(), text });
        tally.add(format!("{excerpt}, with a client"), &differences(&excerpt, &forms::plain(&excerpt), &files));
    }
    tally.finish("invariance, client agent");
}

/// Returns the index of the last start before a time.
fn last_start(lines: &[Line], before: i64) -> usize {
    let is_start = |line: &Line| line.at < before && BANNERS.iter().any(|banner| line.text.contains(banner));
    lines.iter().rposition(is_start).unwrap_or(0)
}

/// Each log begins with the run that its member was in when all were last healthy. It then still has what a server
/// says about itself at its start.
#[test]
fn incidents_that_are_over_change_no_claim() {
    let mut tally = Tally::default();
    for excerpt in sample(61, excerpts()) {
        let Some(calm) = excerpt.set.truth.last_calm(excerpt.cut, CALM) else { continue };
        let recent = excerpt.clone().skip("without earlier runs".to_owned(), |lines| last_start(lines, calm));
        // The few lines before a first banner are no earlier run.
        if excerpt.lines().count() > recent.lines().count() + 20 {
            tally.add(&recent, &differences(&excerpt, &forms::plain(&excerpt), &forms::plain(&recent)));
        }
    }
    tally.finish("invariance, earlier incidents");
}
