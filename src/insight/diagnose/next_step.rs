//! The evidence for an explanation, and what the operator should do next.
//!
//! Commands come from the engine's [`Procedure`](crate::model::Procedure)s. They are shown, and
//! never run.

use super::reason::{NodeProblem, Reason};
use crate::insight::evidence::{Evidence, is_lost_by_peers, is_up_by_peers};
use crate::insight::maintenance::{describe_database, is_fragmented, is_nearly_full, missing_sources, too_few_voters};
use crate::model::narrate::safe;
use crate::model::{Alarm, AlarmKind, Cause, ConnectFailure, NodeView, ReadProbe, Repair, RunState};
use crate::raft::{NodeId, format_node_ids};
use crate::util::units::{age, duration};

/// The maximum number of evidence lines. Further lines are replaced by a count.
const EVIDENCE_MAX: usize = 8;

/// Advice for the operator. `text` and `command` are sanitized for display.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NextStep {
    pub text: String,
    /// A command for this console or for the engine's command-line tool.
    pub command: Option<String>,
}

impl NextStep {
    pub(crate) fn new(text: impl AsRef<str>) -> Self {
        Self { text: safe(text.as_ref()), command: None }
    }
}

impl std::fmt::Display for NextStep {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.text)?;
        self.command.as_ref().map_or(Ok(()), |command| write!(f, ": `{command}`"))
    }
}

pub(super) fn address(node: &NodeView) -> &str {
    node.connection
        .as_ref()
        .map(|connection| connection.address.as_str())
        .filter(|address| !address.is_empty())
        .unwrap_or("HOST:PORT")
}

/// Returns advice for a node that its peers can reach but this console cannot.
fn console_connection_step(member: &NodeView) -> NextStep {
    let node = member.id;
    let address = address(member);
    NextStep::new(match member.connection.as_ref().and_then(|connection| connection.failure) {
        Some(ConnectFailure::Tls) => format!("check the certificate of {node}, and the CA that this console trusts"),
        Some(ConnectFailure::Route) => format!("restore the proxy or port forward to {node}"),
        Some(ConnectFailure::Denied) => format!("check that {node} accepts the credentials of this console"),
        Some(ConnectFailure::NoAnswer) => {
            format!("read the log of {node}: it may be overloaded, or have reached its limit of open files")
        }
        _ if member.connection.as_ref().is_none_or(|connection| connection.address.is_empty()) => {
            format!("add the address of {node} to --endpoints")
        }
        _ => format!("check the network from this machine to {address}"),
    })
}

impl Evidence<'_> {
    /// Returns the reporting node with the newest log, from which the cluster could be recovered.
    fn best_survivor(&self) -> Option<NodeId> {
        let intact = self.reporting().filter(|node| self.exclusion(node.id).is_none());
        intact.max_by_key(|node| (node.last, node.commit)).map(|node| node.id)
    }

    /// Returns advice for a diagnosis, or `None` if nothing is wrong or the problem is transient.
    pub(super) fn next_step(&self, reason: &Reason) -> Option<NextStep> {
        let of_nodes = || {
            let (symptoms, causes): (Vec<_>, Vec<_>) = reason
                .problems()
                .iter()
                .partition(|(_, problem)| matches!(problem, NodeProblem::Leaderless | NodeProblem::NotServing));
            causes.into_iter().chain(symptoms).find_map(|(node, problem)| self.step_for(*node, problem))
        };
        let is_past = matches!(reason, Reason::Interrupted { .. } | Reason::InterruptedEarlier { .. });
        match reason {
            _ if is_past => None,
            _ if let Some(step) = self.integrity_step() => Some(step),
            Reason::BlockedByAlarm { kind: AlarmKind::NoSpace, node, .. } => {
                let has_space = |member: &NodeView| {
                    member
                        .vitals
                        .database
                        .is_some_and(|database| database.quota_bytes.is_some() && !is_nearly_full(&database))
                };
                let is_full_learner = |member: &NodeView| {
                    member.is_learner && member.vitals.database.as_ref().is_some_and(is_nearly_full)
                };
                if self.view.node(*node).is_some_and(is_full_learner)
                    && self.reporting().all(|member| member.is_learner || has_space(member))
                {
                    return Some(NextStep::new(format!(
                        "a running learner cannot be defragmented: remove {node}, then run `raft-tui ctl reclaim`"
                    )));
                }
                let all_have_room = self.view.nodes.iter().all(|member| self.is_reporting(member) && has_space(member));
                let through = self.leader().map_or(*node, |leader| leader.id);
                self.procedure(if all_have_room { Repair::ClearAlarm } else { Repair::Reclaim }, through)
            }
            Reason::TooFewRunning { problems, .. } => Some(self.restore_majority(problems)),
            Reason::NoViableCandidate { problems } if self.has_lost_majority(problems) => {
                self.procedure(Repair::Recover, self.best_survivor()?)
            }
            Reason::NoLeader { not_reporting } if self.is_overdue() && !not_reporting.is_empty() => {
                let (hosts, are) = if not_reporting.len() == 1 { ("its host", "is") } else { ("their hosts", "are") };
                Some(NextStep::new(format!(
                    "check on {hosts} that {} {are} running and can reach the other members; this console cannot see that",
                    format_node_ids(not_reporting)
                )))
            }
            Reason::NoLeaderUnexplained => Some(NextStep::new(
                "read the members' logs for errors about votes, TLS or disks, and check that they can reach each other's peer ports",
            )),
            Reason::NoKnownPeers { .. } if let Some(step) = self.endpoint_step() => Some(step),
            Reason::NoKnownPeers { .. } => Some(NextStep::new(
                "check that the other members are running and can reach this one, and list them in --endpoints",
            )),
            Reason::Partitioned { faults, .. } if faults.is_empty() => {
                Some(NextStep::new("check the network and the firewall between the peer ports of the nodes"))
            }
            Reason::EndpointsDisagree { .. } => Some(NextStep::new(
                "if an endpoint is listed by mistake, take it out of --endpoints. Otherwise a server was bootstrapped, \
                 restored or forced into a cluster of its own: decide which cluster has the right data, and stop the \
                 servers of the others. Move their data directories aside, and join them to that cluster",
            )),
            Reason::NoReports { .. } if crate::insight::route_failure(self.view).is_some() => {
                Some(NextStep::new("restore the proxy or kubectl, or run raft-tui on a member's host over ssh"))
            }
            Reason::NoReports { .. } => Some(NextStep::new("check the network from this machine to the nodes")),
            Reason::UnreachableFromConsole { node, .. } | Reason::LeaderNotReporting { leader: Some(node) } => {
                Some(console_connection_step(self.view.node(*node)?))
            }
            Reason::NotMeasured
                if !self.view.knows_voters() && !crate::insight::engine_warnings(self.view).is_empty() =>
            {
                Some(NextStep::new("add the addresses of the other members to --endpoints"))
            }
            Reason::NotMeasured => Some(NextStep::new("enable the API calls that return no data; `status` lists them")),
            Reason::LeaderFlapping { .. } | Reason::LeadersStepDown { .. } | Reason::SplitVotes { .. } => {
                of_nodes().or_else(|| self.enable_pre_vote()).or_else(|| {
                    let causes = "look for pauses, slow disks and packet loss on the recent leaders";
                    Some(NextStep::new(format!("{causes}; if there are none, raise the election timeout")))
                })
            }
            // An endpoint that matches no member may be the address of a member that seems to be
            // missing. Advice about that endpoint therefore comes first. Skip it if a member is
            // `Unreachable`, because that member's address is already known.
            Reason::Healthy { problems, .. } => self
                .endpoint_step()
                .filter(|_| !problems.iter().any(|(_, problem)| matches!(problem, NodeProblem::Unreachable { .. })))
                .or_else(of_nodes)
                .or_else(|| self.maintenance_step())
                .or_else(|| Some(self.reconnect_step(self.unlisted_unreachable(reason).next()?.0))),
            _ => of_nodes(),
        }
    }

    fn has_lost_majority(&self, problems: &[(NodeId, NodeProblem)]) -> bool {
        let is_wiped = |voter| problems.contains(&(voter, NodeProblem::Excluded { kind: AlarmKind::DataDirectory }));
        self.view.knows_voters() && !self.view.members.is_majority(|voter| !is_wiped(voter))
    }

    fn restore_majority(&self, problems: &[(NodeId, NodeProblem)]) -> NextStep {
        let responds = |problem: &NodeProblem| matches!(problem, NodeProblem::Sealed | NodeProblem::Reported(_));
        // A member that reports `NotReady` is only waiting for a majority, so it needs no repair.
        let repairable: Vec<_> = problems
            .iter()
            .filter(|(_, problem)| responds(problem) && *problem != NodeProblem::Reported(Cause::NotReady))
            .collect();
        let absent: Vec<_> = problems.iter().filter(|(_, problem)| !responds(problem)).map(|(node, _)| *node).collect();
        let first = repairable.first().copied().or_else(|| problems.first().filter(|_| absent.is_empty()));
        if let Some((node, problem)) = first
            && let Some(step) = self.step_for(*node, problem)
        {
            let others = format_node_ids(
                problems
                    .iter()
                    .filter(|(other, other_problem)| other != node && other_problem == problem)
                    .map(|(other, _)| other),
            );
            return if others.is_empty() {
                step
            } else {
                NextStep { text: format!("{} (and likewise {others})", step.text), ..step }
            };
        }
        let nodes = format_node_ids(&absent);
        let times_out = |(_, problem): &(NodeId, NodeProblem)| match problem {
            NodeProblem::Unreachable { failure, .. } => *failure != ConnectFailure::Refused,
            _ => *problem == NodeProblem::Lost,
        };
        let first = if problems.iter().any(|(_, problem)| *problem == NodeProblem::Halted) {
            format!("fix the cause of each halt, and start {nodes}")
        } else if problems.iter().any(times_out) {
            format!(
                "check {nodes} from another machine, since this console may be on the smaller side of a partition, and start or restart them"
            )
        } else {
            format!("start {nodes}")
        };
        // A recovery keeps one survivor's data and discards the data of all other members. Do not
        // suggest it if a majority is still alive. Sealed and paused members count as alive.
        let is_alive = |voter| {
            problems
                .iter()
                .all(|(node, problem)| *node != voter || responds(problem) || *problem == NodeProblem::Paused)
        };
        match self
            .best_survivor()
            .filter(|_| !self.view.members.is_majority(is_alive))
            .and_then(|survivor| self.procedure(Repair::Recover, survivor))
        {
            Some(recover) => NextStep::new(format!("{first}. Only if their data is lost: {recover}")),
            None => NextStep::new(first),
        }
    }

    fn enable_pre_vote(&self) -> Option<NextStep> {
        let node = self.reporting().find(|node| node.vitals.pre_vote == Some(false))?;
        self.procedure(Repair::EnablePreVote, node.id)
    }

    fn reconnect_step(&self, node: &NodeView) -> NextStep {
        let is_closed = matches!(node.failure(), None | Some(ConnectFailure::Refused));
        self.procedure(Repair::Expose, node.id).filter(|_| is_closed).unwrap_or_else(|| console_connection_step(node))
    }

    /// Returns advice for a member that seems to have exited. Removal is suggested only if its
    /// peers have also lost contact.
    fn restart_step(&self, member: &NodeView, is_missed: bool) -> NextStep {
        let node = member.id;
        let start = self.procedure(Repair::Start, node).map_or_else(|| format!("start {node}"), |step| step.text);
        let start = match member.failure() {
            None => format!("if {node} is running, check the network between it and the others. Otherwise {start}"),
            Some(_) => start,
        };
        let removal = |repair| self.procedure(repair, node).filter(|_| is_missed && self.commit_source().is_some());
        NextStep::new(match (removal(Repair::Retire), removal(Repair::Replace).and_then(|step| step.command)) {
            (Some(retire), _) => format!("{start}. Only if it will never return, {retire}"),
            (None, Some(command)) => {
                format!("{start}. Only if its data is lost, replace it with a new member, starting with `{command}`")
            }
            (None, None) => start,
        })
    }

    fn maintenance_step(&self) -> Option<NextStep> {
        let expiring = self.view.alarms.iter().find(|alarm| alarm.kind == AlarmKind::CertificateExpiry);
        if let Some(step) = expiring.and_then(|alarm| self.procedure(Repair::Renew, alarm.about)) {
            return Some(step);
        }
        let learner = too_few_voters(self.view).and_then(|_| self.view.members.learners().first());
        if let Some(step) = learner.and_then(|learner| self.procedure(Repair::Promote, *learner)) {
            return Some(step);
        }
        let with = |test: fn(&_) -> bool| {
            let voters =
                self.reporting().filter(|node| !node.is_learner && node.vitals.database.as_ref().is_some_and(test));
            voters.min_by_key(|node| node.is_leader())
        };
        // A voter is unavailable while it is being defragmented. If another member is down too,
        // writes could stop. So suggest defragmentation only while all members report.
        let fragmented = with(is_fragmented).filter(|_| self.view.nodes.iter().all(|node| self.is_reporting(node)));
        match fragmented {
            Some(node) => self.procedure(Repair::Defragment, node.id),
            None => self.procedure(Repair::Reclaim, with(is_nearly_full)?.id),
        }
    }

    fn step_for(&self, node: NodeId, problem: &NodeProblem) -> Option<NextStep> {
        let member = self.view.node(node)?;
        Some(NextStep::new(match problem {
            NodeProblem::Down => format!("start {node}"),
            NodeProblem::NotJoined => {
                let command = self.procedure(Repair::Replace, node).and_then(|replace| replace.command);
                return Some(NextStep { command, ..NextStep::new(format!("start {node}, or remove it")) });
            }
            NodeProblem::Sealed if member.is_learner => return self.procedure(Repair::UnsealLearner, node),
            NodeProblem::Sealed => return self.procedure(Repair::Unseal, node),
            NodeProblem::Paused => format!("resume the process of {node}"),
            NodeProblem::Halted => format!("fix the cause of the halt on the machine of {node}, and start it again"),
            NodeProblem::Unreachable { failure: ConnectFailure::Refused, silent_us } => {
                return Some(self.restart_step(member, silent_us.is_some() || is_lost_by_peers(member)));
            }
            NodeProblem::Lost => return Some(self.restart_step(member, true)),
            NodeProblem::Unknown => return Some(self.reconnect_step(member)),
            NodeProblem::Reported(cause) => return Some(self.step_for_cause(*cause, node)),
            NodeProblem::Unreachable { failure: ConnectFailure::NoAnswer, .. } => {
                format!("the process of {node} may be frozen or overloaded: inspect it on its host, and restart it")
            }
            NodeProblem::Silent { .. } if member.vitals.polling.is_some() && self.is_reporting(member) => {
                format!("{node} is running: check the network and the firewall between it and the leader")
            }
            NodeProblem::Unreachable { .. } | NodeProblem::NoData | NodeProblem::Silent { .. } => {
                format!("check that {node} is running, and that it and the other nodes can reach each other")
            }
            NodeProblem::Broken { from, to } | NodeProblem::Blocked { from, to } => {
                format!("check the network and the firewall from {from} to {to}, on their peer ports")
            }
            NodeProblem::Isolated { leader } if !self.other_broken_links(node, *leader).is_empty() => {
                format!(
                    "check the network and the firewall of {node}, on its peer port: its links to several members fail"
                )
            }
            NodeProblem::Isolated { leader } => {
                format!("check the network and the firewall between {node} and {leader}, on their peer ports")
            }
            NodeProblem::Excluded { kind: AlarmKind::DataDirectory } => return self.procedure(Repair::Replace, node),
            NodeProblem::Excluded { kind: AlarmKind::Address } => return self.procedure(Repair::MoveMember, node),
            NodeProblem::Excluded { .. } => {
                format!("correct the certificate or the settings of {node}; see its alarm for details")
            }
            NodeProblem::Disk { .. } | NodeProblem::SlowSync { .. } => return Some(self.slow_disk_step(node)),
            NodeProblem::DiskStuck { .. } => format!("check the disk of {node}, and restart {node} if the disk works"),
            NodeProblem::Restarts { .. } => format!("read the log of {node} to find out why its process keeps exiting"),
            NodeProblem::Late { .. } => {
                format!("check the network of {node} for packet loss, and its machine for overload")
            }
            NodeProblem::NotServing => format!(
                "send clients to the other members, and check the network between {node} and them, then its disk and load"
            ),
            NodeProblem::Leaderless => {
                format!("send clients to the other members, and check the network between {node} and them")
            }
            NodeProblem::Starting
            | NodeProblem::Diverged
            | NodeProblem::OtherCluster
            | NodeProblem::Cut { .. }
            | NodeProblem::Link { .. }
            | NodeProblem::Quarantined
            | NodeProblem::Snapshot { .. }
            | NodeProblem::Probing { .. }
            | NodeProblem::WindowFull { .. }
            | NodeProblem::Behind { .. }
            | NodeProblem::Applying { .. } => return None,
        }))
    }

    /// Returns advice for a slow disk. A slow disk on the leader delays all writes, so in that case
    /// the advice includes a leadership transfer.
    fn slow_disk_step(&self, node: NodeId) -> NextStep {
        let advice = format!("find out why the disk of {node} is slow, or use a faster disk");
        let moved = self.leader().filter(|leader| leader.id == node).and_then(|leader| {
            let is_fit = |other: &&NodeView| {
                !other.is_learner && self.can_acknowledge(leader, other.id) && self.disk_problem(other).is_none()
            };
            self.procedure(Repair::MoveLeader, self.reporting().find(is_fit)?.id)
        });
        moved.map_or_else(
            || NextStep::new(&advice),
            |moved| NextStep { text: format!("{advice}; meanwhile, {}", moved.text), ..moved },
        )
    }

    /// Returns each node that this console cannot reach, with its connection error. Skips the nodes
    /// that `reason` already names.
    fn unlisted_unreachable<'b>(&'b self, reason: &'b Reason) -> impl Iterator<Item = (&'b NodeView, &'b str)> {
        let others =
            self.view.nodes.iter().filter(|member| reason.problems().iter().all(|(node, _)| *node != member.id));
        others.filter(|member| !is_up_by_peers(self.view, member)).filter_map(|member| match &member.run_state {
            RunState::Unreachable { reason: cause, .. } => Some((member, cause.as_str())),
            _ => None,
        })
    }

    /// Returns the observations that support a diagnosis, one per line.
    pub(super) fn evidence_lines(&self, reason: &Reason) -> Vec<String> {
        let mut lines = Vec::new();
        if matches!(reason, Reason::Interrupted { .. } | Reason::InterruptedEarlier { .. }) {
            return lines;
        }
        for (node, problem) in reason.problems() {
            lines.extend(self.view.node(*node).into_iter().flat_map(|member| self.evidence_of(member, problem)));
        }
        let is_healthy = reason.is_healthy() && reason.problems().is_empty();
        // Add alarms, because they reveal causes outside the Raft state, such as a rejected data
        // directory.
        let is_already_shown = |kind: &AlarmKind| matches!(kind, AlarmKind::Halted { .. }) || kind.stops_writes();
        let is_urgent = |kind: &AlarmKind| {
            matches!(
                kind,
                AlarmKind::Diverged { .. }
                    | AlarmKind::Reported(Cause::Disconnected)
                    | AlarmKind::OtherCluster { .. }
                    | AlarmKind::Endpoint { .. }
                    | AlarmKind::CertificateExpiry
            )
        };
        let alarms = self
            .view
            .distinct_alarms()
            .into_iter()
            .filter(|alarm| is_urgent(&alarm.kind) || (!is_healthy && !is_already_shown(&alarm.kind)));
        let is_relevant = |alarm: &&Alarm| match alarm.kind {
            AlarmKind::Reported(cause) if cause.is_secondary() => {
                reason.problems().iter().any(|(node, _)| *node == alarm.about)
            }
            _ => true,
        };
        lines.extend(alarms.filter(is_relevant).map(|alarm| alarm.prefix() + &alarm.text));
        let is_unexplained =
            self.is_overdue() && matches!(reason, Reason::NoLeader { .. } | Reason::NoLeaderUnexplained);
        if is_unexplained {
            lines.extend(self.reporting().filter_map(|member| {
                Some(format!("{} is a {} in term {}", member.id, member.role_name()?, member.term?))
            }));
        }
        if is_unexplained || matches!(reason, Reason::Healthy { .. }) {
            lines.extend(
                self.unlisted_unreachable(reason)
                    .map(|(member, message)| format!("this console cannot reach {}: {message}", member.id)),
            );
        }
        if matches!(reason, Reason::Healthy { .. }) {
            lines.extend(too_few_voters(self.view).filter(|_| self.view.is_polled()));
            if self.view.is_polled() && self.view.nodes.len() == 2 && self.view.members.voters().len() == 2 {
                lines.push(
                    "2 voters cannot tolerate a failure; if there were more, they have left or been removed".into(),
                );
            }
            let databases = self.reporting().filter_map(|node| Some((node.id, node.vitals.database?)));
            let notable = databases.filter(|(_, database)| is_nearly_full(database) || is_fragmented(database));
            lines.extend(
                notable.map(|(node, database)| format!("the database of {node} {}", describe_database(&database))),
            );
        }
        lines.extend(missing_sources(self.view));
        let mut distinct = Vec::new();
        for line in lines.iter().map(|line| safe(line)) {
            if !distinct.contains(&line) {
                distinct.push(line);
            }
        }
        if distinct.len() > EVIDENCE_MAX {
            let more = distinct.split_off(EVIDENCE_MAX - 1).len();
            distinct.push(format!("and {more} more"));
        }
        distinct
    }

    /// The broken links between a node and members other than the leader.
    fn other_broken_links(&self, node: NodeId, leader: NodeId) -> Vec<(NodeId, NodeId)> {
        let others = self.view.nodes.iter().map(|other| other.id).filter(|other| ![node, leader].contains(other));
        others
            .flat_map(|other| [(node, other), (other, node)])
            .filter(|(from, to)| self.is_broken(*from, *to))
            .collect()
    }

    fn evidence_of(&self, member: &NodeView, problem: &NodeProblem) -> Vec<String> {
        let node = member.id;
        let silence = |from: NodeId, to: NodeId| {
            Some(format!("{to} has received nothing from {from} for at least {}", age(self.closed_for_us(from, to)?)))
        };
        let lines = match (problem, &member.run_state) {
            (NodeProblem::Halted, RunState::Halted { reason }) => [Some(format!("{node} halted: {reason}")), None],
            (
                NodeProblem::NotJoined | NodeProblem::Unknown | NodeProblem::Lost | NodeProblem::Reported(_),
                RunState::Unreachable { reason, .. },
            ) => [Some(format!("{node}: {reason}")), None],
            (NodeProblem::Unreachable { silent_us, .. }, RunState::Unreachable { reason, .. }) => {
                let leader = self.leader().zip(*silent_us);
                let silent = leader.map(|(leader, us)| {
                    format!("{} has received nothing from {node} for at least {}", leader.id, age(us))
                });
                let lost = is_lost_by_peers(member).then(|| format!("the other members have lost contact with {node}"));
                [Some(format!("{node} at {}: {reason}", address(member))), silent.or(lost)]
            }
            (NodeProblem::Broken { from, to } | NodeProblem::Blocked { from, to }, _) => [silence(*from, *to), None],
            (NodeProblem::Isolated { leader }, _) => {
                let links =
                    [(*leader, node), (node, *leader)].into_iter().chain(self.other_broken_links(node, *leader));
                return links.filter_map(|(from, to)| silence(from, to)).collect();
            }
            (NodeProblem::DiskStuck { .. }, _) => {
                let lag = member.commit.zip(member.applied).filter(|(commit, applied)| commit > applied).map(
                    |(commit, applied)| {
                        format!("{node} knows that entry {commit} is committed, but has stayed at entry {applied}")
                    },
                );
                [
                    lag.or_else(|| {
                        Some(format!("{node} responds, but its election timer has stopped, as it does during a sync"))
                    }),
                    None,
                ]
            }
            (NodeProblem::SlowSync { .. }, _) => {
                [member.vitals.sync.p99_us.map(|us| format!("the sync p99 of {node} is {}", duration(us))), None]
            }
            (NodeProblem::NotServing, _) => match &member.vitals.read_probe {
                Some(ReadProbe::Waiting { for_us }) => {
                    [Some(format!("a read through {node} has had no response for {}", age(*for_us))), None]
                }
                Some(ReadProbe::Failed { message: reason }) => {
                    [Some(format!("a read through {node} failed: {reason}")), None]
                }
                Some(ReadProbe::Ok) | None => [None, None],
            },
            _ => [None, None],
        };
        lines.into_iter().flatten().collect()
    }
}
