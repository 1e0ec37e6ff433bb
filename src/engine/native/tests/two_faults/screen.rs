//! Compares what the console shows with the faults that stand.

use super::cluster::{Cluster, Situation};
use super::experiment::Experiment;
use crate::cli::commands::check::{self, CheckArguments};
use crate::cli::commands::member;
use crate::diagnosis::report::status::StatusDocument;
use crate::diagnosis::report::table::table;
use crate::diagnosis::{Diagnosis, Finding, Kind, NodeProblem, Reason, Subject, Verdict, diagnose, verdict};
use crate::model::ClusterView;
use crate::model::kind::{Role, Trait};
use crate::raft::NodeId;
use crate::support::fault_pairs::Fault;
use crate::support::incidents::Tally;
use crate::support::screen::Screen;
use crate::tui::panels::header::{attendance, describe_attendance};

/// Whether anything that the console is told differs because of this fault.
pub(super) fn is_observable(cluster: &Cluster, fault: Fault) -> bool {
    let situation = &cluster.situation;
    match fault {
        Fault::Kill(_) | Fault::Freeze(_) | Fault::Hide(_) => true,
        Fault::StallDisk(member) => {
            let truth = cluster.owner.latest();
            let waited = truth.node(NodeId(member)).and_then(|node| node.vitals.unsynced_for);
            situation.is_in_sight(member) && waited.is_some()
        }
        Fault::Isolate(_) | Fault::OneWay(..) | Fault::Cut(..) => {
            let shows = |from, to| fault.cuts(from, to) && situation.is_seen_cut(from, to);
            situation.members().any(|from| situation.members().any(|to| shows(from, to)))
        }
    }
}

/// What a finding says is wrong.
#[derive(Debug)]
struct Claim {
    kind: Kind,
    subject: Subject,
}

impl Claim {
    fn is_about(&self, fault: Fault) -> bool {
        let members = fault.members();
        match (&self.subject, fault) {
            (Subject::Member(member), _) if !members.contains(&member.0) => false,
            (Subject::Member(_), Fault::Kill(_) | Fault::Freeze(_)) => self.kind.is(Trait::RunState),
            (Subject::Member(_), Fault::Hide(_)) => self.kind == Kind::OnlyHere || self.kind.is(Trait::RunState),
            (Subject::Member(_), Fault::StallDisk(_)) => {
                matches!(self.kind, Kind::SlowDisk | Kind::DiskStuck | Kind::DiskAlarm)
            }
            (Subject::Member(_), _) => self.kind == Kind::Isolated,
            (Subject::Link { from, to }, _) => fault.cuts(from.0, to.0),
            (Subject::Cluster | Subject::Endpoint(_), _) => false,
        }
    }
}

fn claims(diagnosis: &Diagnosis) -> Vec<Claim> {
    let of_problem =
        |(node, problem): &(NodeId, NodeProblem)| Claim { kind: problem.kind(), subject: problem.subject(*node) };
    let mut claims = Vec::new();
    for finding in &diagnosis.findings {
        claims.extend(finding.problems.iter().map(of_problem));
        if finding.problems.is_empty() && !finding.kind.is_about_writes() {
            claims.extend(finding.subjects.iter().map(|it| Claim { kind: finding.kind, subject: it.clone() }));
        }
    }

    // A split into groups names the links between them.
    if let Reason::Partitioned { groups, .. } = &diagnosis.reason {
        for (from, to) in groups.iter().flatten().flat_map(|from| groups.iter().flatten().map(|to| (*from, *to))) {
            if !groups.iter().any(|group| group.contains(&from) && group.contains(&to)) {
                claims.push(Claim { kind: Kind::Isolated, subject: Subject::Link { from, to } });
            }
        }
    }
    claims
}

fn describe(situation: &Situation, findings: &[Finding]) -> String {
    let lines: Vec<_> =
        findings.iter().map(|it| format!("  {}: {}\n    {}", it.kind.name(), it.text, it.next_step)).collect();
    format!("{situation:?}\n{}", lines.join("\n"))
}

pub(super) fn compare_findings(cluster: &Cluster, view: &ClusterView, tally: &mut Tally) {
    let situation = &cluster.situation;
    let diagnosis = diagnose(view, None);
    let claims = claims(&diagnosis);
    let context = |about: &dyn std::fmt::Debug| format!("{about:?} in {}", describe(situation, &diagnosis.findings));

    for fault in situation.faults.iter().filter(|fault| is_observable(cluster, **fault)) {
        // Naming a member as cut off names all its links.
        let is_named = claims.iter().any(|claim| claim.is_about(*fault));
        tally.check("each fault that can be observed is named", is_named, || context(fault));
    }
    for claim in &claims {
        let is_true = match claim.subject {
            // The sides of a split need to be cut in one direction only.
            Subject::Link { from, to } if claim.kind == Kind::Isolated => {
                situation.is_cut(from.0, to.0) || situation.is_cut(to.0, from.0)
            }
            // A symptom may stand for a fault that cannot be observed.
            Subject::Member(member) if claim.kind.row().role == Role::Symptom => {
                let is_hidden = |fault: &Fault| fault.members().contains(&member.0) && !is_observable(cluster, *fault);
                situation.faults.iter().any(|fault| claim.is_about(*fault) || is_hidden(fault))
            }
            // The history of elections is no standing fault.
            _ => claim.kind == Kind::Elections || situation.faults.iter().any(|fault| claim.is_about(*fault)),
        };
        tally.check("no other fault is named", is_true, || context(claim));
    }
}

pub(super) fn compare_verdicts(cluster: &Cluster, view: &ClusterView, writes_work: bool, tally: &mut Tally) {
    let situation = &cluster.situation;
    let (real, injected) = (verdict(view), verdict(&cluster.owner.latest()));
    let context = || format!("{situation:?}: real {real}, injected {injected}, but a write works: {writes_work}");
    let fits =
        |verdict: Verdict| if writes_work { verdict.is_healthy() } else { matches!(verdict, Verdict::Stalled { .. }) };
    tally.check("the verdict on an injected fault is right", fits(injected), context);

    // A console that sees no majority may not know.
    let in_sight = situation.members().take(situation.voters as usize).filter(|it| situation.is_in_sight(*it)).count();
    let is_blind =
        situation.faults.iter().any(|it| matches!(it, Fault::Hide(_))) && 2 * in_sight as u64 <= situation.voters;
    let may_not_know = is_blind && matches!(real, Verdict::Unknown { .. });
    tally.check("a real fault gets the same verdict", fits(real) || may_not_know, context);
}

/// Whether a step asks for what repairs a fault.
fn asks_to_repair(step: &str, fault: Fault) -> bool {
    let names_member = fault.members().iter().any(|member| step.contains(&format!("n{member}")));
    match fault {
        Fault::Kill(_) => names_member && (step.contains("start") || step.contains("running")),
        Fault::Freeze(_) => names_member && (step.contains("restart") || step.contains("running")),
        Fault::StallDisk(_) => names_member && step.contains("disk"),
        Fault::Hide(_) => false,
        Fault::Isolate(_) | Fault::OneWay(..) | Fault::Cut(..) => {
            let is_general = step.contains("between the peer ports");
            is_general
                || (names_member && ["firewall", "reach each other", "partition"].iter().any(|it| step.contains(it)))
        }
    }
}

/// Repairs what the first step names, which is all that the dashboard shows.
pub(super) fn follow_steps(cluster: &Cluster, view: &ClusterView, tally: &mut Tally) {
    let situation = &cluster.situation;
    let findings = diagnose(view, None).findings;
    let step = findings.first().map_or_default(|finding| finding.next_step.to_string());
    let context = || describe(situation, &findings);
    tally.check("the step in an outage is not to wait", !step.is_empty() && !step.starts_with("wait"), context);

    if situation.faults.iter().all(|fault| is_observable(cluster, *fault)) {
        let mut experiment = Experiment::new(situation, None);
        let left: Vec<_> = situation.faults.iter().copied().filter(|it| !asks_to_repair(&step, *it)).collect();
        experiment.set_faults(&left);
        tally.check("the first step restores writes", experiment.accepts_write(), context);
    }
}

pub(super) fn compare_outputs(situation: &Situation, view: &ClusterView, tally: &mut Tally) {
    let status = serde_json::to_value(StatusDocument::of(view)).expect("the document should be JSON");
    let check = serde_json::to_value(check::evaluate(view, &CheckArguments::default()).document)
        .expect("the document should be JSON");
    let list = serde_json::to_value(member::rows(view)).expect("the document should be JSON");
    let header = describe_attendance(attendance(view), " of ");
    let lines = table(view);
    let screen = Screen::with(160, 50, view.clone(), crate::engine::attach::CAPABILITIES).text();
    let context = || format!("{situation:?}: {header}, {list}\n{}\n{screen}", lines.join("\n"));

    let summary = &status["cluster"];
    let up = summary["up"].as_u64();
    let nodes = status["nodes"].as_array().expect("it should be a list");
    let is_up = |node: &&serde_json::Value| node["presence"] == "up";
    let counts_agree = up.is_none_or(|up| up == nodes.iter().filter(is_up).count() as u64)
        && (&check["up"], &check["tolerates"]) == (&summary["up"], &summary["tolerates"])
        && (header.ends_with("connected")
            || header.starts_with(&up.map_or_else(|| "?".to_owned(), |up| up.to_string())));
    tally.check("all outputs count the same members", counts_agree, context);

    for (node, listed) in nodes.iter().zip(list.as_array().expect("it should be a list")) {
        let id = node["id"].as_str().expect("an id should be text");
        let member = id.trim_start_matches('n').parse().expect("an id should have a number");
        let row = lines
            .iter()
            .map(|line| line.split_whitespace().collect::<Vec<_>>())
            .rfind(|row| row[0] == id && row.len() > 8);
        let state = row.map_or_default(|row| row[1]);
        let is_listed_alike = listed["state"] == state || (listed["state"] == "running" && listed["role"] == state);
        tally.check("`member list` has the state of `status`", is_listed_alike, context);

        // The dashboard has words of its own for a member that takes no part.
        let words = ["cut off", "refused", "frozen?", "no answer"];
        let is_shown_lost = words.iter().any(|word| screen.lines().any(|line| is_row_with(line, id, word)));
        let is_parted = situation.members().all(|other| {
            other == member
                || !situation.runs(other)
                || situation.is_seen_cut(member, other)
                || situation.is_seen_cut(other, member)
        });
        let has_company = situation.members().any(|other| other != member && situation.runs(other));
        let must_be_lost = !situation.runs(member) || (is_parted && has_company && situation.is_in_sight(member));
        let may_be_lost = node["presence"] != "up" || header.ends_with("connected");
        let agrees = if is_shown_lost { may_be_lost } else { !must_be_lost };
        tally.check("the dashboard's table agrees on each member", agrees, || format!("{id} in {}", context()));
    }
}

/// Whether a line is a member's row in the table, with `word` in the place of its role.
fn is_row_with(line: &str, id: &str, word: &str) -> bool {
    let Some((before, _)) = line.split_once(word) else { return false };
    before.chars().count() < 20 && before.contains(id)
}
