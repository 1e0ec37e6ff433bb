//! Says what the table has measured, what it could not, and which recent changes deserve a closer
//! look.

use std::fmt::Write as _;
use std::time::Duration;

use super::measure::is_read_since;
use super::series::{QUIET_MIN, State};
use super::{Evaluator, resource};
use crate::diagnosis::kind::Resource;
use crate::model::coverage::{Coverage, Suspicion};
use crate::model::narrate::safe;
use crate::model::signal::{CONSOLE, Corroboration, SignalTable, TELEMETRY};
use crate::model::{Cause, NodeView};
use crate::raft::format_node_ids;
use crate::util::text::list_with_and;
use crate::util::time::UnixTime;
use crate::util::units::age;

/// An election is mentioned for this long.
const NOTEWORTHY_FOR: Duration = Duration::from_mins(10);
/// Members that start within this time of each other have started together.
const STARTED_TOGETHER: Duration = Duration::from_secs(10);
/// A cluster with fewer entries has just been founded, so its leader is new for a good reason.
const FOUNDED_ENTRIES: u64 = 100;

/// An answer shows for this long that a process runs. Other calls time out later.
const RESPONSIVE_FOR: Duration = Duration::from_millis(1_200);

/// How long `why` watches servers that keep no history.
const FIRST_WATCH_MS: f64 = 10_000.0;

/// The resources that are reported on, each with its plural.
const RESOURCES: [(Resource, &str); 4] = [
    (Resource::Process, "processes"),
    (Resource::Disk, "disks"),
    (Resource::Network, "links"),
    (Resource::Clients, "client load"),
];

pub(super) fn of(table: &SignalTable, evaluator: &Evaluator<'_>, session_began: UnixTime) -> Coverage {
    let Evaluator { view, past, now, .. } = *evaluator;
    let has_past = past.since < session_began;
    let mut coverage =
        Coverage { past: has_past.then(|| now.since(past.since).min(NOTEWORTHY_FOR)), ..Coverage::default() };
    add_resources(evaluator, session_began, &mut coverage);
    coverage.not_checked.extend(table.blind_spots.iter().map(|text| (*text).to_owned()));
    if !has_past && now.since(past.since) < QUIET_MIN {
        coverage.not_checked.push("brief faults before this run".to_owned());
    }
    for node in &view.nodes {
        if evaluator.member(node.id).is_some_and(|member| now.since(member.answered_at) <= RESPONSIVE_FOR) {
            coverage.responsive.push(node.id);
        }
        if let Some(member) = evaluator.member(node.id).filter(|member| member.start_id.is_none()) {
            coverage.restarts.push((node.id, member.counted.1));
        }
    }
    add_recent_changes(evaluator, has_past, &mut coverage);
    if !table.keeps_history {
        coverage.suspicions.extend(unwatched(evaluator));
    }
    coverage
}

/// Whether this session has measured a resource of a member. Earlier runs may have had another
/// token, or have reached other members through a load balancer.
fn is_measured(evaluator: &Evaluator<'_>, checked: Resource, node: &NodeView, session_began: UnixTime) -> bool {
    evaluator.outcomes.iter().any(|outcome| {
        outcome.member == node.id
            && resource(outcome.signal.fault.cause) == Some(checked)
            && !matches!(outcome.signal.corroboration, Corroboration::Veto | Corroboration::Hint | Corroboration::Suspicion)
            && outcome.signal.fault.cause.is_about_speed()
            && outcome.measured.state != State::Doubtful
            // The console's own route says nothing about the links between the members.
            && !(checked == Resource::Network && outcome.signal.source.call == CONSOLE)
            && is_read_since(outcome.signal, node, evaluator.past, session_began)
    })
}

/// A leader with followers always times its heartbeats, unless its metrics are filtered.
fn lacks_raft_metrics(evaluator: &Evaluator<'_>) -> bool {
    let Some(leader) = evaluator.view.leader() else { return false };
    let mut read = evaluator.outcomes.iter().filter(|outcome| outcome.signal.source.call == TELEMETRY);
    evaluator.view.running_count() > 1
        && read.clone().any(|outcome| outcome.member == leader.id)
        && !read.any(|outcome| resource(outcome.signal.fault.cause) == Some(Resource::Network))
}

/// Why a resource was not measured.
#[derive(PartialEq)]
enum Obstacle {
    NeedsAddresses,
    NoRaftMetrics,
    Other(String),
}

impl Obstacle {
    fn text(&self) -> &str {
        match self {
            Self::NeedsAddresses => "give the address of each member",
            Self::NoRaftMetrics => "the leader's telemetry has no Raft metrics",
            Self::Other(text) => text,
        }
    }
}

/// Says what keeps a resource of these members from being measured, if that is known.
fn obstacle(evaluator: &Evaluator<'_>, checked: Resource, members: &[&NodeView]) -> Option<Obstacle> {
    let view = evaluator.view;
    if view.nodes.iter().any(|node| node.indirect().is_out_of_reach) {
        return Some(Obstacle::NeedsAddresses);
    }
    if members.iter().all(|node| !node.is_running()) {
        return Some(Obstacle::Other("no answer".to_owned()));
    }
    let mut missing_sources = view.nodes.iter().filter(|node| node.is_running()).flat_map(NodeView::missing_sources);
    match missing_sources.next() {
        Some(source) => Some(Obstacle::Other(safe(&format!("{}: {}", source.name, source.missing.as_deref()?)))),
        None if matches!(checked, Resource::Disk | Resource::Network) && lacks_raft_metrics(evaluator) => {
            Some(Obstacle::NoRaftMetrics)
        }
        None if checked == Resource::Disk => Some(Obstacle::Other("no write was timed".to_owned())),
        None => None,
    }
}

/// Resources that were not measured on the same members, for the same reason.
struct Gap {
    resources: Vec<&'static str>,
    /// Names the members, unless it is all of them.
    members: String,
    obstacle: Option<Obstacle>,
}

fn add_resources(evaluator: &Evaluator<'_>, session_began: UnixTime, coverage: &mut Coverage) {
    let view = evaluator.view;
    let mut gaps: Vec<Gap> = Vec::new();
    for (checked, plural) in RESOURCES {
        let missing: Vec<_> =
            view.nodes.iter().filter(|node| !is_measured(evaluator, checked, node, session_began)).collect();
        let mut members = String::new();
        if missing.len() < view.nodes.len() {
            coverage.measured.push(plural.to_owned());
            members = format!(" of {}", format_node_ids(missing.iter().map(|node| &node.id)));
        }
        if missing.is_empty() || (checked == Resource::Network && view.nodes.len() == 1) {
            continue;
        }
        let obstacle = obstacle(evaluator, checked, &missing);
        match gaps.iter_mut().find(|gap| gap.members == members && gap.obstacle == obstacle) {
            Some(gap) => gap.resources.push(plural),
            None => gaps.push(Gap { resources: vec![plural], members, obstacle }),
        }
    }
    if gaps.iter().any(|gap| gap.obstacle == Some(Obstacle::NeedsAddresses)) {
        coverage.avoidable.push(format!("the speed of some members ({})", Obstacle::NeedsAddresses.text()));
    }
    for Gap { resources, members, obstacle } in gaps {
        let mut text = format!("the {}{members}", list_with_and(&resources));
        if let Some(obstacle) = &obstacle {
            let _ = write!(text, " ({})", obstacle.text());
        }
        if obstacle == Some(Obstacle::NoRaftMetrics) {
            coverage.avoidable.push(text.clone());
        }
        coverage.not_checked.push(text);
    }
}

/// If the servers keep no record of pauses and stalls, only watching can rule them out.
fn unwatched(evaluator: &Evaluator<'_>) -> Option<Suspicion> {
    let Evaluator { view, now, .. } = *evaluator;
    let members = view.nodes.iter().filter_map(|node| evaluator.member(node.id));
    let watched_ms = members.clone().map(|member| member.watched.events(now).count).reduce(f64::max)?;
    let is_new = members.clone().all(|member| member.has_restarted_within(now, QUIET_MIN));
    (watched_ms > 0.0 && watched_ms < FIRST_WATCH_MS && !is_new).then(|| Suspicion {
        member: view.nodes[0].id,
        cause: Cause::Late,
        text: "these servers keep no record of pauses".to_owned(),
        is_faint: true,
    })
}

/// Notes young processes and a young leadership. Without a past, they may be the latest of many.
fn add_recent_changes(evaluator: &Evaluator<'_>, has_past: bool, coverage: &mut Coverage) {
    let Evaluator { view, past, now, .. } = *evaluator;
    let started = |id| evaluator.member(id)?.started;
    let first_start = view.nodes.iter().filter_map(|node| started(node.id)).min().unwrap_or_default();
    let mut changes = Vec::new();
    for node in &view.nodes {
        let has_restarted = past.restarts(node, now).count > 0.0;
        if let Some(at) = evaluator.member(node.id).and_then(|member| member.restarted_after) {
            changes.push((node.id, Cause::Restarts, "restarted at most", at));
        } else if let Some(at) = started(node.id).filter(|at| at.since(first_start) > STARTED_TOGETHER || has_restarted)
        {
            changes.push((node.id, Cause::Restarts, "started", at));
        }
    }
    if let Some((leader, at)) = view.leader().zip(past.elected)
        && at.since(first_start) > STARTED_TOGETHER
        && leader.commit.is_some_and(|commit| commit.0 > FOUNDED_ENTRIES)
    {
        changes.push((leader.id, Cause::Elections, "was elected", at));
    }
    for (member, cause, verb, at) in changes {
        let ago = now.since(at);
        let text = format!("{member} {verb} {} ago", age(ago));
        if ago <= QUIET_MIN && !has_past {
            coverage.suspicions.push(Suspicion { member, cause, text: text.clone(), is_faint: true });
        }
        if cause == Cause::Elections && ago <= NOTEWORTHY_FOR {
            coverage.notes.push(text);
        }
    }
}
