//! A clean stop at the end of a log hides no fault.

use std::collections::BTreeSet;

use super::first_screen::problems;
use super::forms::{self, File};
use super::invariance::{common_name, excerpts};
use super::sets::{Excerpt, own_time};
use super::truth::State;
use super::{Finding, SECOND, Tally, document, utc_micros};
use crate::util::sweep::sample;

/// Returns what a product logs when it gets SIGTERM.
fn shutdown(product: &str, at: i64) -> String {
    let time = utc_micros(at);
    match product {
        "etcd" => format!(r#"{{"level":"info","ts":"{time}","msg":"received signal; shutting down"}}"#) + "\n",
        "nats" => format!("[1] {} [INF] Initiating Shutdown...\n", time.replace('-', "/").replace(['T', 'Z'], " ")),
        "native" => format!("{time}  INFO raft_tui::server::host: shutdown requested node=n0\n"),
        "vault" | "openbao" => format!("==> Vault shutdown triggered\n{time} [INFO]  core: marked as sealed\n"),
        _ => {
            format!("    {time} [INFO]  agent: requesting shutdown\n    {time} [INFO]  server: shutting down server\n")
        }
    }
}

/// Returns the kind of each ongoing finding, with each member that logs it.
fn faults(excerpt: &Excerpt, files: &[File]) -> BTreeSet<String> {
    let mut faults = BTreeSet::new();
    // Peers that miss a member after its shutdown, and then stop too, look like any cluster that is shut down.
    let is_fault = |finding: &&Finding| finding.is_ongoing() && !finding.text.ends_with("after a shutdown");
    for finding in document(files).findings.iter().filter(is_fault) {
        faults.extend(
            finding.members.iter().map(|name| format!("{} in {}", finding.kind, common_name(excerpt.set, name))),
        );
    }
    faults
}

#[test]
#[ignore = "slow"]
fn a_clean_stop_at_the_end_hides_no_fault() {
    let mut tally = Tally::default();
    for excerpt in sample(41, excerpts()) {
        let truth = &excerpt.set.truth;
        let state = |member| truth.at(member, excerpt.cut).state;
        // What is merely stopped or starting is no fault that a stop could hide.
        let is_fault =
            |state| matches!(state, State::Killed | State::Failing | State::Unjoined | State::Faulty | State::CutOff);
        let is_planned = |state| matches!(state, State::Stopped | State::Starting | State::Restarting);
        let states = super::MEMBERS.map(state);
        if !states.into_iter().any(is_fault) || states.into_iter().any(is_planned) {
            continue;
        }
        let Some(end) = excerpt.lines().filter_map(|line| own_time(&line.text)).max() else { continue };
        let mut files = forms::plain(&excerpt);
        let before = faults(&excerpt, &files);
        let cause = truth.cause.as_ref().filter(|cause| problems(&files, &cause.text).is_empty());
        for (log, file) in excerpt.logs.iter().zip(&mut files) {
            if matches!(state(log.member), State::Healthy | State::Unjoined | State::Faulty | State::CutOff) {
                file.text += &shutdown(&excerpt.set.product, end + SECOND / 10);
            }
        }
        let after = faults(&excerpt, &files);
        // A missing leader is only a symptom while the same member's lost peers are still reported.
        let is_symptom = |fault: &&String| after.contains(&fault.replace("no-leader in", "unreachable in"));
        let mut found: Vec<_> =
            before.difference(&after).filter(|it| !is_symptom(it)).map(|fault| format!("lost: {fault}")).collect();
        if let Some(cause) = cause.filter(|_| excerpt.cut >= excerpt.set.end()) {
            found.extend(problems(&files, &cause.text));
        }
        tally.add(&excerpt, &found);
    }
    tally.finish("clean stop");
}
