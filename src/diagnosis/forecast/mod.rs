//! Predicts the effect of an operation: which nodes can lead and commit, and how long writes pause.
//!
//! The prediction uses the projected cluster, including all active faults. Lossy links and slow
//! disks may or may not block progress, so a best case and a worst case are evaluated. A forecast
//! states only what holds in both cases.

pub(super) mod score;

use std::time::Duration;

use super::evidence::Evidence;
use super::verdict::Verdict;
use crate::model::TICK;
use crate::model::hindrance::Hindrance;
use crate::model::impact::{self, shortest_election_timeout};
use crate::model::projection::project;
use crate::model::topology::Presence;
use crate::model::{
    ClusterView, EntriesAtRisk, ExpectedWrites, FollowerProgress, Forecast, Hosting, LinkRule, LinkState, Links,
    NodeView, Operation, RunState,
};
use crate::raft::{Index, LogPosition, NodeId};
use crate::util::time::ClusterDuration;

/// The rate of message loss, in parts per million, from which a leader may fail to stay in contact
/// with its followers.
const LOSS_MAX: u32 = 100_000;

/// A disk or network delay of at least this length is treated as infinite.
const INFINITE_DELAY: ClusterDuration = ClusterDuration::from_secs(10);

/// The upper bound of a predicted pause is rounded up to a multiple of this value.
const ROUNDING: ClusterDuration = ClusterDuration::from_millis(10);

/// The minimum assumed commit latency, also used when there is no measurement.
const COMMIT_TIME_MIN: ClusterDuration = ClusterDuration::from_millis(20);

/// Predicts the effect of an operation, given the active faults. Returns `None` if the operation
/// changes nothing or would be refused.
pub(crate) fn forecast(view: &ClusterView, operation: &Operation) -> Option<Forecast> {
    let operation = impact::resolve(view, operation.clone());
    let mut projected = project(view, &operation)?;
    let changes = (&projected.nodes, &projected.links, &projected.faults, &projected.members)
        != (&view.nodes, &view.links, &view.faults, &view.members);
    if !changes && !matches!(operation, Operation::Transfer(_)) {
        return None;
    }
    let now = Evidence::of(view);
    keep_broken_links(&now, &mut projected);
    let leader = now.working_leader();
    if leader.is_none() && matches!(operation, Operation::Members(_) | Operation::Transfer(_)) {
        return None;
    }
    let timers = Timers::of(&now, leader);
    let sent = [drop_unsynced(view, &mut projected), reachable_log_positions(&now, &projected)].concat();
    let best = best_case(&projected, &now);
    let worst = worst_case(&projected, &now, &timers);
    let best = Scenario::of(leader, best, &sent);
    let worst = Scenario::of(leader, worst, &sent);
    let is_stable = now.uncommitted_for().is_none_or(|waited| waited <= now.max_election_timeout)
        && !leader.is_some_and(|leader| is_transferring(leader) || has_stale_term(view, leader));
    let mut can_lead = best.can_lead.clone();
    let mut can_commit = best.can_commit.clone();
    let mut writes = match (&best, &worst) {
        (best, worst) if best.stays && worst.stays && is_stable => ExpectedWrites::Continue,
        (best, worst) if best.stays || worst.stays => ExpectedWrites::Unsure,
        (best, _) if best.can_lead.is_empty() => ExpectedWrites::Stop,
        (_, worst) if worst.can_lead.is_empty() => ExpectedWrites::Unsure,
        _ => timers.wait(&operation, leader, &projected),
    };

    // The scenarios follow elections and logs. They promise nothing if no majority is sure to remain.
    let is_risky = impact::estimate(view, &operation).is_some_and(|impact| impact.loses_quorum);
    if is_risky && writes != ExpectedWrites::Stop {
        writes = ExpectedWrites::Unsure;
    }
    if needs_full_voter(&projected, &can_lead) {
        writes = ExpectedWrites::Stop;
        can_commit.clear();
    }
    if let Operation::Transfer(to) = &operation {
        can_lead = successors(&now, leader?, *to)?;
        writes = if writes == ExpectedWrites::Continue { timers.transfer_pause() } else { ExpectedWrites::Unsure };
    }
    if writes == ExpectedWrites::Unsure {
        can_lead.extend(best.can_win);
        can_lead.extend(worst.can_lead);
        can_commit.extend(worst.can_commit);
    }
    for list in [&mut can_lead, &mut can_commit] {
        list.sort_unstable();
        list.dedup();
    }
    if let ExpectedWrites::Wait { max, .. } = &mut writes {
        *max = ClusterDuration::from_micros(max.as_micros().next_multiple_of(ROUNDING.as_micros()));
    }
    Some(Forecast {
        is_estimate: view.session.hosting == Hosting::Attached,
        leader: leader.and_then(|leader| Some((leader.id, leader.term?))),
        at_risk: leader
            .filter(|_| impact::is_fault(&operation) && writes != ExpectedWrites::Continue)
            .and_then(|current| at_risk(view, &projected, current, &can_lead)),
        remedy: remedy(view, &operation, writes),
        operation,
        can_lead,
        can_commit,
        writes,
    })
}

/// Returns the forecast for an operation that leaves the cluster as it is.
pub(super) fn without_effect(now: &Evidence<'_>, operation: Operation) -> Forecast {
    let view = now.view;
    let leader = view.known_leader();
    let writes = match now.verdict() {
        Verdict::Idle | Verdict::Ok { .. } => ExpectedWrites::Continue,
        Verdict::Stalled { .. } => ExpectedWrites::Stop,
        Verdict::Slow { .. } | Verdict::Unknown { .. } => ExpectedWrites::Unsure,
    };
    Forecast {
        operation,
        is_estimate: view.session.hosting == Hosting::Attached,
        leader: leader.and_then(|(leader, term)| Some((leader, term?))),
        can_lead: leader.map(|(leader, _)| leader).into_iter().collect(),
        can_commit: view.nodes.iter().filter(|node| now.presence(node) == Presence::Up).map(|node| node.id).collect(),
        writes,
        at_risk: None,
        remedy: None,
    }
}

/// Writes the links that are measured as broken into a projection. What shows them may be the very
/// member that the operation stops.
fn keep_broken_links(now: &Evidence<'_>, projected: &mut ClusterView) {
    for (from, to) in now.view.nodes.iter().flat_map(|from| now.view.nodes.iter().map(|to| (from.id, to.id))) {
        if from != to && now.is_broken(from, to) {
            projected.links.push(LinkState { links: Links::One { from, to }, rule: impact::CUT });
        }
    }
}

/// Whether a member is full, and none of `can_lead` reaches a majority that has room.
fn needs_full_voter(projected: &ClusterView, can_lead: &[NodeId]) -> bool {
    let evidence = Evidence::of(projected);
    let runs = |voter: NodeId| projected.node(voter).is_some_and(|node| !evidence.presence(node).is_gone());
    let has_room = |voter: NodeId| !projected.hindrance(voter).is_some_and(Hindrance::is_lack_of_room);
    let is_any_full = !projected.members.members().into_iter().all(has_room);
    let can_write = |leader: &NodeId| {
        projected.members.is_majority(|voter| runs(voter) && has_room(voter) && evidence.are_connected(*leader, voter))
    };
    is_any_full && !can_lead.iter().any(can_write)
}

/// If `operation` is a fault, returns the operation that undoes it. Otherwise, if writes will stay
/// stopped, returns the operation that restores them.
fn remedy(view: &ClusterView, operation: &Operation, writes: ExpectedWrites) -> Option<Operation> {
    if impact::is_fault(operation) {
        return Some(impact::undo(operation));
    }
    let evidence = Evidence::of(view);
    if writes == ExpectedWrites::Stop && !evidence.verdict().is_healthy() { evidence.remedy_for_writes() } else { None }
}

/// Returns the voters that can receive a leadership transfer.
fn successors(now: &Evidence<'_>, leader: &NodeView, to: Option<NodeId>) -> Option<Vec<NodeId>> {
    let is_ready = |voter: &NodeId| *voter != leader.id && now.can_acknowledge(leader, *voter);
    let voters = now.view.members.voters().iter().copied().filter(is_ready);
    let successors: Vec<_> = voters.filter(|voter| to.is_none_or(|to| to == *voter)).collect();
    (!successors.is_empty()).then_some(successors)
}

/// Whether a leadership transfer is in progress.
fn is_transferring(leader: &NodeView) -> bool {
    leader.native.as_ref().is_some_and(|report| report.metrics.recent.transfer.is_some())
}

/// Whether a voter has a higher term than the leader, which will force the leader to step down.
fn has_stale_term(view: &ClusterView, leader: &NodeView) -> bool {
    leader.term.is_some() && view.nodes.iter().any(|node| node.term > leader.term && view.members.is_voter(node.id))
}

/// Returns the log position that each follower may soon reach. In-flight entries still arrive, and
/// a leader that stays connected sends the rest.
fn reachable_log_positions(now: &Evidence<'_>, projected: &ClusterView) -> Vec<(NodeId, LogPosition)> {
    let Some((leader, last)) = now.leader().and_then(|leader| Some((leader, leader.last?))) else { return Vec::new() };
    let keeps_running = projected.node(leader.id).is_some_and(NodeView::is_running);
    let reached = |follower: &FollowerProgress| {
        if !now.are_connected(leader.id, follower.id) {
            return None;
        }
        let has_all = keeps_running && Evidence::of(projected).are_connected(leader.id, follower.id);
        let sent = Index(follower.next_index?.0.saturating_sub(1)).min(last.index);
        let sent = if has_all { last.index } else { sent };
        Some((follower.id, LogPosition { index: sent, term: leader.term_at(sent)? }))
    };
    leader.followers.iter().flatten().filter_map(reached).collect()
}

/// Truncates the logs of stopped nodes to their synced entries, because the rest may be lost on
/// restart. Returns the last positions before truncation.
fn drop_unsynced(view: &ClusterView, projected: &mut ClusterView) -> Vec<(NodeId, LogPosition)> {
    let cut = |node: &mut NodeView| {
        let before = &view.node(node.id)?.run_state;
        let has_ended = matches!(before, RunState::Crashed { .. } | RunState::Halted { .. } | RunState::Starting);
        let index = node.status().filter(|status| has_ended && status.durable < status.last.index)?.durable;
        let durable = LogPosition { index, term: node.term_at(index)? };
        Some((node.id, node.last.replace(durable)?))
    };
    projected.nodes.iter_mut().filter_map(cut).collect()
}

/// Returns an optimistic copy of `projected`. Degraded links and slow disks work normally, and all
/// log repairs are done.
fn best_case(projected: &ClusterView, now: &Evidence<'_>) -> ClusterView {
    let mut best = projected.clone();
    best.links.retain(|link| match link.rule {
        LinkRule::Delay { delay_us, .. } => ClusterDuration::from_micros(delay_us) >= INFINITE_DELAY,
        rule => rule.stops_all(),
    });
    best.links.iter_mut().for_each(|link| link.rule = impact::CUT);
    for node in &mut best.nodes {
        // The projection may lack the leader whose word shows that a member is absent.
        let is_absent = now.view.node(node.id).is_some_and(|it| it.run_state == node.run_state && now.is_absent(it));
        if is_absent && matches!(node.run_state, RunState::Unreachable { .. } | RunState::Running) {
            node.run_state = RunState::Paused;
        }
        node.followers.iter_mut().flatten().for_each(|follower| follower.counted = true);
        if let Some(report) = &mut node.native {
            report.status.quarantined = false;
            report.status.receiving = None;
        }
    }
    stop_disks(&mut best, INFINITE_DELAY);
    best
}

/// Returns the worst case, in which degraded links are cut, slow disks stall and unresponsive nodes
/// are down.
fn worst_case(projected: &ClusterView, now: &Evidence<'_>, timers: &Timers) -> ClusterView {
    let mut worst = projected.clone();
    for link in &mut worst.links {
        let is_degraded = match link.rule {
            // In the worst case, each of these rules cuts the link. A corrupt message may close the
            // connection, and a bandwidth limit may delay heartbeats.
            LinkRule::Cut { .. } | LinkRule::Corrupt { .. } | LinkRule::Bandwidth { .. } => true,
            LinkRule::Loss { per_million } => per_million >= LOSS_MAX,
            LinkRule::Delay { delay_us, jitter_us } => {
                2 * ClusterDuration::from_micros(delay_us + jitter_us) > timers.shortest
            }
            LinkRule::Duplicate { .. } | LinkRule::Reorder { .. } => false,
        };
        if is_degraded {
            link.rule = impact::CUT;
        }
    }
    stop_disks(&mut worst, timers.shortest / 3);
    let is_missing = |node: &NodeView| {
        let before = now.view.node(node.id);
        let is_cut_off = now.leader().is_some_and(|leader| !now.are_connected(leader.id, node.id));
        let is_silent = before.is_some_and(|it| matches!(now.presence(it), Presence::Silent { .. } | Presence::NoData));
        let is_unread = matches!(node.run_state, RunState::Unreachable { .. }) && now.vouched_for(node).is_none();
        is_unread
            || before.is_some_and(|it| now.is_behind(it))
            || projected.hindrance(node.id).is_some_and(|hindrance| hindrance != Hindrance::Quarantined)
            || (is_silent && !is_cut_off)
    };
    for node in worst.nodes.iter_mut().filter(|node| is_missing(node)) {
        if matches!(node.run_state, RunState::Unreachable { .. } | RunState::Running) {
            node.run_state = RunState::Paused;
        }
    }
    worst
}

/// Makes each disk either stopped or prompt, because a scenario knows nothing in between. A disk is
/// stopped if it is delayed by `threshold`. Its node acknowledges nothing, so it counts as paused.
fn stop_disks(projected: &mut ClusterView, threshold: ClusterDuration) {
    let mut delayed = Vec::new();
    for fault in projected.faults.extract_if(.., |fault| fault.disk_delay.is_some()) {
        if fault.disk_delay >= Some(threshold) {
            delayed.extend(fault.nodes);
        }
    }
    for node in &mut projected.nodes {
        // A write that has waited much longer than usual may never complete.
        let usual = node.vitals.sync.p99.unwrap_or_default();
        let is_stuck = node.vitals.unsynced_for > Some(projected.pace.to_real(threshold).max(2 * usual));
        if (is_stuck || delayed.contains(&node.id)) && node.run_state == RunState::Running {
            node.run_state = RunState::Paused;
        }
        node.vitals.unsynced_for = None;
    }
}

/// The state that a cluster reaches without further intervention.
struct Scenario {
    /// Whether the current leader keeps its leadership.
    stays: bool,
    /// The nodes that could win an election.
    can_win: Vec<NodeId>,
    /// The current leader if it stays, and otherwise those that could win.
    can_lead: Vec<NodeId>,
    /// The nodes that would hear of a commit from one of those leaders.
    can_commit: Vec<NodeId>,
}

impl Scenario {
    /// Evaluates `projected`, which is the predicted cluster state after an operation. A leader stays
    /// if it runs, votes and keeps a majority, because nobody then has a reason to depose it.
    fn of(leader: Option<&NodeView>, mut projected: ClusterView, sent: &[(NodeId, LogPosition)]) -> Self {
        let can_win = possible_winners(&mut projected, sent);
        let evidence = Evidence::of(&projected);
        let mut staying = None;
        if let Some(leader) = leader.and_then(|leader| projected.node(leader.id)) {
            let members = &projected.members;
            let has_majority =
                members.is_majority(|voter| voter == leader.id || evidence.counts_toward_quorum(leader, voter));
            if !evidence.presence(leader).is_gone() && members.is_voter(leader.id) && has_majority {
                staying = Some(leader.id);
            }
        }
        let can_lead = match staying {
            Some(leader) => vec![leader],
            None => can_win.clone(),
        };
        let mut can_commit = Vec::new();
        for node in &projected.nodes {
            let reaches_leader = can_lead.iter().any(|leader| evidence.are_connected(*leader, node.id));
            if reaches_leader && !evidence.presence(node).is_gone() && !node.is_quarantined() {
                can_commit.push(node.id);
            }
        }
        Self { stays: staying.is_some(), can_win, can_lead, can_commit }
    }
}

/// Returns the nodes that could win an election. `sent` says where a node's log ends if all entries
/// on their way to it arrive. So that no winner is missed, each node is judged in its own best case:
/// its entries arrive, and those of its rivals do not.
fn possible_winners(projected: &mut ClusterView, sent: &[(NodeId, LogPosition)]) -> Vec<NodeId> {
    if super::paper_rules::irreplaceable_leader(projected).is_some() {
        return Vec::new();
    }
    let mut winners = Vec::new();
    for position in 0..projected.nodes.len() {
        let id = projected.nodes[position].id;
        let reported = projected.nodes[position].last;
        // A log whose end is unknown stays unknown.
        if let Some(reported) = reported
            && let Some((_, sent)) = sent.iter().find(|(to, _)| *to == id)
        {
            projected.nodes[position].last = Some(reported.max(*sent));
        }
        if Evidence::of(projected).can_win(id) {
            winners.push(id);
        }
        projected.nodes[position].last = reported;
    }
    winners
}

/// Estimates how long a commit takes, from the most direct measurement that there is: the leader's
/// own, that of an earlier leader, or two syncs, one on the leader and one on a follower. No commit
/// is faster than a round trip on the fastest link.
fn commit_time(view: &ClusterView, leader: Option<&NodeView>) -> ClusterDuration {
    let mut any_commit = None;
    let mut sync = Duration::ZERO;
    for report in view.nodes.iter().filter_map(|node| node.native.as_ref()) {
        any_commit = any_commit.max(report.metrics.commit_latency.p99);
        sync = sync.max(report.metrics.sync.p99.unwrap_or_default());
    }
    let leader_commit = leader.and_then(|leader| leader.native.as_ref()?.metrics.commit_latency.p99);
    let measured = leader_commit.or(any_commit).unwrap_or_else(|| view.pace.to_cluster(2 * sync));
    let links = view.nodes.iter().flat_map(|node| &node.environment.links);
    let round_trip = links.filter_map(|link| link.round_trip).min().unwrap_or_default();
    measured.max(round_trip).max(COMMIT_TIME_MIN)
}

/// Estimated election and write timings, in cluster time.
struct Timers {
    shortest: ClusterDuration,
    /// The longest randomized election timeout of any node. Failed elections increase it.
    longest: ClusterDuration,
    /// The heartbeat interval.
    heartbeat: ClusterDuration,
    /// The upper estimate of the commit latency.
    commit: ClusterDuration,
    /// How long the cluster has had no leader. It is 0 if there is a leader, or if no node could
    /// win an election.
    leaderless: ClusterDuration,
}

impl Timers {
    /// Reads the timers from the nodes' reports. A forecast gives upper bounds, so the slowest node counts.
    fn of(now: &Evidence<'_>, leader: Option<&NodeView>) -> Self {
        let view = now.view;
        let shortest = shortest_election_timeout(&view.nodes) * TICK;
        // Nodes draw their timeouts from up to twice the shortest.
        let mut longest = 2 * shortest;
        let mut heartbeat = None;
        for report in view.nodes.iter().filter_map(|node| node.native.as_ref()) {
            longest = longest.max(report.status.election_timeout * TICK);
            heartbeat = heartbeat.max(Some(report.heartbeat_ticks * TICK));
        }
        // A long wait for a leader predicts a long election, but only if somebody could have won.
        let is_electing = leader.is_none() && view.nodes.iter().any(|node| now.can_win(node.id));
        Self {
            shortest,
            longest,
            // Without a report, assume three heartbeats in the shortest timeout.
            heartbeat: heartbeat.unwrap_or(shortest / 3),
            leaderless: if is_electing { now.since_leader().unwrap_or_default() } else { ClusterDuration::ZERO },
            commit: commit_time(view, leader),
        }
    }

    /// Estimates the maximum time for an election and the first commit.
    ///
    /// The pre-vote, the vote and the first entry each take at most one commit latency. If the
    /// total approaches the election timeout, candidates compete and must retry.
    fn election_time(&self) -> ClusterDuration {
        let again =
            if 6 * self.commit > self.shortest { self.longest + 2 * self.commit } else { ClusterDuration::ZERO };
        let slow = if self.commit > self.shortest { 3 * self.commit } else { ClusterDuration::ZERO };
        3 * self.commit + again + slow
    }

    /// Predicts how long writes pause until a new leader commits an entry.
    fn wait(&self, operation: &Operation, leader: Option<&NodeView>, projected: &ClusterView) -> ExpectedWrites {
        let elect = self.longest + self.heartbeat + self.election_time();
        let Some(leader) = leader else {
            // A restarted node needs time to start, and then waits for an election timeout.
            let start =
                if matches!(operation, Operation::Restart(_)) { 2 * self.shortest } else { ClusterDuration::ZERO };
            // Without a leader, several nodes may campaign at once. Double the wait to allow for
            // one split vote.
            let waited = 2 * (self.leaderless + self.longest);
            return ExpectedWrites::Wait { min: ClusterDuration::ZERO, max: start + waited + elect };
        };
        let runs = projected.node(leader.id).is_some_and(NodeView::is_running);
        if runs && !projected.members.is_voter(leader.id) {
            return self.transfer_pause();
        }
        let has_contact =
            |voter: NodeId| runs && (voter == leader.id || !Evidence::of(projected).is_cut(leader.id, voter));
        let quiet = self.shortest.saturating_sub(self.heartbeat);
        if projected.members.is_majority(|voter| !has_contact(voter)) {
            return ExpectedWrites::Wait { min: quiet, max: elect };
        }
        // An election needs votes from followers that still receive heartbeats. They refuse to vote
        // until the old leader steps down, so the wait is longer.
        ExpectedWrites::Wait { min: self.shortest + quiet, max: 2 * self.shortest + elect }
    }

    /// Predicts how long writes pause during a leadership transfer.
    fn transfer_pause(&self) -> ExpectedWrites {
        ExpectedWrites::Wait { min: ClusterDuration::ZERO, max: self.shortest + 6 * self.commit }
    }
}

/// Returns the leader's uncommitted entries that a successor may lack.
fn at_risk(
    view: &ClusterView,
    projected: &ClusterView,
    leader: &NodeView,
    can_lead: &[NodeId],
) -> Option<EntriesAtRisk> {
    let last = leader.last?.index;
    let commit = leader.commit?;
    let others = can_lead.iter().filter(|node| **node != leader.id);
    let held = others.filter_map(|node| view.node(*node)?.last).map(|last| last.index).min().unwrap_or(Index::ZERO);
    let first = held.max(commit).next();
    let entries = (first <= last).then_some((first, last));
    let accepts_writes = projected.node(leader.id).is_some_and(NodeView::is_running);
    (entries.is_some() || accepts_writes).then_some(EntriesAtRisk { node: leader.id, entries, accepts_writes })
}

impl<'a> Evidence<'a> {
    /// Returns the leader that a majority follows. If this console cannot read it, autopilot must vouch for it.
    pub(super) fn working_leader(&self) -> Option<&'a NodeView> {
        let unread = self.view.unreachable_leader().and_then(|(leader, _)| self.view.node(leader));
        let leader = self.leader().or_else(|| unread.filter(|leader| self.vouched_for(leader).is_some()))?;
        self.is_followed_by_majority(leader).then_some(leader)
    }

    /// Whether the leader is currently in two-way contact with a majority.
    fn is_followed_by_majority(&self, leader: &NodeView) -> bool {
        !self.presence(leader).is_gone()
            && self.since_leader().is_some_and(|since| since <= self.max_election_timeout)
            && self.view.members.is_majority(|voter| voter == leader.id || self.counts_toward_quorum(leader, voter))
    }
}
