//! Compares an answer with the faults that were injected.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::case::{Case, Fault, Kind};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Score {
    /// A finding names the member and the resource of a fault, and none names a wrong one.
    Right,
    /// There is a warning, but it lacks the member or the resource.
    Vague,
    Silent,
    /// A finding blames a member or a resource that has no fault.
    Wrong,
}

/// Returns what the answer must name as not checked, if the fault cannot be known from outside.
pub fn blind_spot(case: &Case, fault: Fault) -> Option<&'static str> {
    let is_brief = fault.kind == Kind::LossyLink || (fault.kind == Kind::SlowLink && fault.is_intermittent);
    match case.engine {
        "vault" | "nomad" | "consul" if fault.kind == Kind::Growth => Some("free disk space"),
        "nats" if is_brief && fault.spares_console => Some("packet loss and brief delays between servers"),
        _ => None,
    }
}

/// Whether a fault really makes this other resource of its member fail.
fn has_consequence(fault: Fault, resource: &str) -> bool {
    matches!((fault.kind, resource), (Kind::Overload, "process") | (Kind::Growth, "process" | "disk"))
}

/// Scores the JSON output of `why` or `check`. `roles` are the numbers of the leader and the follower.
pub fn score(case: &Case, roles: &[String], answer: &Value) -> Score {
    let mut score = Score::Silent;
    let findings = answer["findings"].as_array().expect("the answer should list findings");
    for finding in findings.iter().filter(|finding| finding["severity"] != "note") {
        if score == Score::Silent {
            score = Score::Vague;
        }
        let members: Vec<_> = finding["members"].as_array().into_iter().flatten().filter_map(Value::as_str).collect();
        let is_on = |fault: &Fault, member: &str| {
            // All members of these engines have the same limit.
            (fault.kind == Kind::Growth && ["etcd", "nats"].contains(&case.engine))
                || member.get(1..2) == Some(&roles[usize::from(!fault.is_on_leader)])
        };
        let resource = finding["resource"].as_str();
        if resource.is_none() && finding["kind"] != "late" {
            continue;
        }
        let fits = |fault: &&Fault| resource.is_none_or(|it| it == fault.resource() || has_consequence(**fault, it));
        let is_faulty = |member: &&str| case.faults.iter().filter(fits).any(|fault| is_on(fault, member));
        // A finding about a link or about writes also names the members that suffer.
        let names_others = finding["subject"].as_str().is_none_or(|subject| subject.contains('>'));
        let is_true = if names_others { members.iter().any(is_faulty) } else { members.iter().all(is_faulty) };
        let is_true_of_cluster = members.is_empty() && case.faults.iter().any(|fault| fits(&fault));
        if !is_true && !is_true_of_cluster {
            return Score::Wrong;
        }
        let is_named = |fault: &Fault| {
            resource == Some(fault.resource())
                && (members.iter().any(|member| is_on(fault, member)) || finding["kind"] == "no-space")
        };
        if case.faults.iter().any(is_named) {
            score = Score::Right;
        }
    }
    score
}
