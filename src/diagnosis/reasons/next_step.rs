//! What the operator should do next.
//!
//! Commands come from the engine's [`Procedure`](crate::model::Procedure)s. They are shown, and
//! never run.

use super::integrity::SPLIT_STEP;
use super::reason::{NodeProblem, Reason};
use crate::diagnosis::evidence::Evidence;
use crate::diagnosis::maintenance::is_nearly_full;
use crate::model::narrate::safe;
use crate::model::topology::members::is_lost_by_peers;
use crate::model::topology::quorum::Majority;
use crate::model::{
    AlarmKind, Cause, ClusterView, ConnectFailure, ElectionRules, Feature, Figure, NodeView, Repair, RunState,
};
use crate::model::{Message, message, steps};
use crate::raft::{NodeId, format_node_ids};

/// Advice for the operator. `text` and `command` are sanitized for display.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NextStep {
    pub text: Message,
    /// The command to run first, in this console or in a shell. A last resort is only in `text`.
    pub command: Option<String>,
}

impl NextStep {
    pub(crate) fn new(text: impl AsRef<str>) -> Self {
        Self { text: safe(text.as_ref()).into(), command: None }
    }

    /// Puts `words` before the text.
    pub(crate) fn after(self, words: &str) -> Self {
        Self { text: message![safe(words), self.text], ..self }
    }

    /// Adds a step that discards data or a member, and the condition for taking it.
    fn only_if(self, condition: &str, last_resort: Option<Self>) -> Self {
        let Some(last_resort) = last_resort else { return self };
        Self { text: message![self.message(), ". Only if {condition}, ", last_resort.message()], ..self }
    }

    /// Returns the text, followed by the command unless it is already there.
    pub(crate) fn message(&self) -> Message {
        match &self.command {
            Some(command) if !self.text.contains(command) => message![&self.text, ": `{command}`"],
            _ => self.text.clone(),
        }
    }
}

impl std::fmt::Display for NextStep {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.message())
    }
}

/// Formats a node as `m1 at 10.0.0.1:2379`, or as `m1` if its address is unknown.
pub(super) fn with_address(node: &NodeView) -> String {
    match &node.connection {
        Some(connection) if !connection.address.is_empty() => format!("{} at {}", node.id, connection.address),
        _ => node.id.to_string(),
    }
}

pub(super) fn address(node: &NodeView) -> &str {
    node.connection
        .as_ref()
        .map(|connection| connection.address.as_str())
        .filter(|address| !address.is_empty())
        .unwrap_or("HOST:PORT")
}

/// Returns advice for a member whose pod does not run. Kubernetes is already trying to start it.
pub(crate) fn pod_step(member: &NodeView) -> Option<NextStep> {
    // A port that accepts connections shows that it is another container that has stopped.
    if !matches!(member.failure(), None | Some(ConnectFailure::Refused)) {
        return None;
    }
    Some(NextStep::new(member.pod()?.step.as_ref()?))
}

/// Names the other members or links that have the same kind of problem, and so need the same step.
fn others_alike(problems: &[&(NodeId, NodeProblem)], node: NodeId, problem: &NodeProblem) -> Option<String> {
    // This step names all the founders itself.
    if matches!(problem, NodeProblem::Excluded { kind: AlarmKind::Meeting { .. }, .. }) {
        return None;
    }
    let alike = problems.iter().filter(|(_, other)| other.kind() == problem.kind());
    let mut others: Vec<_> = alike.map(|(id, other)| other.subject(*id)).collect();
    others.retain(|other| *other != problem.subject(node));
    let names: Vec<_> = others.iter().map(ToString::to_string).collect();
    (!names.is_empty()).then(|| names.join(" "))
}

/// The peers refuse both processes until one of them restarts.
pub(crate) fn duplicate_step(node: NodeId) -> NextStep {
    NextStep::new(format!(
        "stop the process that runs on a copy of the data directory of {node}, and restart the original"
    ))
}

/// Whether neither deleting the history nor defragmenting would free a tenth of a database.
fn is_full_of_live_data(member: &NodeView) -> bool {
    let figures = [Figure::Revision, Figure::CompactedRevision, Figure::Keys].map(|it| member.vitals.figures.get(&it));
    let ([Some(revision), Some(compacted), Some(keys)], Some(database)) = (figures, member.vitals.database) else {
        return false;
    };
    (revision - compacted) * 10.0 < *keys
        && database.in_use_bytes.is_some_and(|in_use| in_use > database.bytes / 10 * 9)
}

/// Returns a voter that should lead next, if some other follower should not.
pub(crate) fn best_successor(view: &ClusterView) -> Option<NodeId> {
    let evidence = Evidence::of(view);
    let leader = evidence.leader()?;
    let mut followers = view.nodes.iter().filter(|node| !node.is_learner && node.id != leader.id);
    if followers.all(|node| evidence.is_fit_to_lead(leader, node) && evidence.causes(node).is_empty()) {
        return None;
    }
    evidence.successor(leader)
}

impl Evidence<'_> {
    /// Returns advice for a node that its peers can reach but this console cannot.
    fn console_connection_step(&self, member: &NodeView) -> NextStep {
        let node = member.id;
        NextStep::new(match member.connection.as_ref().and_then(|connection| connection.failure) {
            Some(ConnectFailure::Tls | ConnectFailure::Expired { .. }) => {
                format!("check the certificate of {node}, and the CA that this console trusts")
            }
            Some(ConnectFailure::Route) => format!("restore the proxy or port forward to {node}"),
            Some(ConnectFailure::Denied) => format!("check that {node} accepts the credentials of this console"),
            Some(ConnectFailure::NoAnswer) => return self.unanswered_step(member),
            _ if member.connection.as_ref().is_none_or(|connection| connection.address.is_empty()) => {
                format!("add the address of {node} to --endpoints")
            }
            _ => format!("check the network from this machine to {}", address(member)),
        })
    }

    /// Returns the reporting node with the newest log, from which the cluster could be recovered.
    fn best_survivor(&self) -> Option<NodeId> {
        let intact = self.reporting().filter(|node| self.refused_directory(node.id).is_none());
        intact.max_by_key(|node| (node.last, node.commit)).map(|node| node.id)
    }

    fn recovery(&self) -> Option<NextStep> {
        self.procedure(Repair::Recover, self.best_survivor()?)
    }

    pub(crate) fn all_logs_step(&self) -> NextStep {
        self.logs_step("the members")
    }

    /// Returns advice for a diagnosis, or `None` if nothing is wrong or the problem is transient.
    pub(crate) fn next_step(&self, reason: &Reason) -> Option<NextStep> {
        let of_nodes = || {
            let (symptoms, causes): (Vec<_>, Vec<_>) = reason
                .problems()
                .iter()
                .partition(|(_, problem)| matches!(problem, NodeProblem::Leaderless | NodeProblem::NotServing));
            self.steps_for(&causes).or_else(|| self.steps_for(&symptoms))
        };
        let is_past = matches!(reason, Reason::Interrupted { .. } | Reason::InterruptedEarlier { .. });
        match reason {
            _ if is_past => None,
            _ if let Some(step) = self.integrity_step() => Some(step),
            Reason::BlockedByAlarm { kind: AlarmKind::NoSpace, .. } if self.view.lacks(Feature::Database) => {
                let lacks_only_memory = self.members_with_alarm(&AlarmKind::FullDisk).is_empty()
                    && !self.members_with_alarm(&AlarmKind::FullMemory).is_empty();
                let step =
                    if lacks_only_memory { "delete keys, or restart the nodes with more memory" } else { "make room" };
                Some(NextStep::new(format!("{step}; writes then resume by themselves")))
            }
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
                if all_have_room {
                    self.procedure(Repair::ClearAlarm, through)
                } else {
                    self.full_database_step(self.view.node(*node)?, through)
                }
            }
            // The usual advice would recover the cluster from a founder that has nothing.
            Reason::TooFewRunning { .. } if let Some(step) = self.meeting_step() => Some(step),
            Reason::TooFewRunning { problems, .. } => {
                Some(self.stranger_step(problems).unwrap_or_else(|| self.restore_majority(problems)))
            }
            _ if self.has_lost_majority(reason.problems()) => Some(self.refused_majority_step()),
            Reason::NoLeader { not_reporting } if self.is_overdue() && !not_reporting.is_empty() => {
                Some(self.unseen_members_step(not_reporting))
            }
            Reason::Electing { silent, .. } if self.is_overdue() && self.are_unseen(silent) => {
                Some(self.unseen_members_step(silent))
            }
            Reason::NoLeaderUnexplained => Some(self.all_logs_step()),
            Reason::NoKnownPeers { .. } if let Some(step) = self.endpoint_step() => Some(step),
            Reason::NoKnownPeers { nodes } => Some(
                self.logs_step(format_node_ids(nodes))
                    .after("check that the other members are running, and list them in --endpoints. If they run, "),
            ),
            Reason::Partitioned { faults, .. } if faults.is_empty() => Some(
                self.all_logs_step().after("check the network and the firewall between the peer ports. If they work, "),
            ),
            Reason::EndpointsDisagree { .. } => Some(NextStep::new(SPLIT_STEP)),
            Reason::NoReports { .. } if self.view.session.lockout.is_some() => self.lockout_step(),
            Reason::NoReports { .. } if crate::diagnosis::route_failure(self.view).is_some() => {
                Some(NextStep::new("restore the proxy or kubectl, or run raft-tui on a member's host over ssh"))
            }
            Reason::NoReports { .. } => Some(NextStep::new("check the network from this machine to the nodes")),
            Reason::UnreachableFromConsole { node, .. } | Reason::LeaderNotReporting { leader: Some(node) } => {
                Some(self.console_connection_step(self.view.node(*node)?))
            }
            Reason::NotMeasured if self.view.engine.is_traced() => {
                Some(NextStep::new("read the events of this recording"))
            }
            Reason::NotMeasured
                if !self.view.knows_voters() && !crate::diagnosis::engine_warnings(self.view).is_empty() =>
            {
                Some(NextStep::new("add the addresses of the other members to --endpoints"))
            }
            Reason::NotMeasured => Some(NextStep::new("enable the API calls that return no data; `status` lists them")),
            Reason::Disrupted { .. } => Some(NextStep::new("wait for the next election")),
            // In a demo, elections fail by chance, or because of a fault that the user has healed since.
            Reason::SplitVotes { .. } if self.view.is_demo() => Some(NextStep::new("wait for the next election")),
            Reason::LeaderFlapping { times, handovers, .. } if handovers.len() == *times => None,
            Reason::LeaderFlapping { .. } | Reason::LeadersStepDown { .. } | Reason::SplitVotes { .. } => {
                Some(of_nodes().unwrap_or_else(|| self.elections_step()))
            }
            _ => of_nodes(),
        }
    }

    /// Returns the whole repair for several problems, with one step for each kind of problem.
    fn steps_for(&self, problems: &[&(NodeId, NodeProblem)]) -> Option<NextStep> {
        let mut joined: Option<NextStep> = None;
        let mut kinds = Vec::new();
        for (node, problem) in problems {
            let kind = problem.kind();
            if kinds.contains(&kind) {
                continue;
            }
            let Some(mut step) = self.step_for(*node, problem) else { continue };
            kinds.push(kind);
            if let Some(others) = others_alike(problems, *node, problem) {
                step.text.push(format!(" (and likewise {others})"));
            }
            joined = Some(match joined {
                Some(first) if first.command.is_some() => {
                    NextStep { text: message![step.message(), ". Also ", first.text], ..first }
                }
                Some(first) => NextStep { text: message![first.text, ". Also ", step.text], ..step },
                None => step,
            });
        }
        joined
    }

    fn has_lost_majority(&self, problems: &[(NodeId, NodeProblem)]) -> bool {
        let is_wiped = |voter| {
            problems.iter().any(|(node, problem)| {
                *node == voter && matches!(problem, NodeProblem::Excluded { kind: AlarmKind::DataDirectory, .. })
            })
        };
        problems.iter().any(|(node, _)| is_wiped(*node))
            && self.view.knows_voters()
            && !self.view.members.is_majority(|voter| !is_wiped(voter))
    }

    /// Either the refused nodes have lost their data, or the node that refuses them is left over from
    /// an earlier cluster. No node can tell which, so the step destroys nothing in either case.
    fn refused_majority_step(&self) -> NextStep {
        let step = NextStep::new(
            "keep every data directory, and find out which side has your data. If the node that refuses them is left over \
             from an earlier cluster of this name, stop it permanently; then run `raft-tui unblock refused-by \
             --data-dir DIR` on the host of each refused node",
        );
        let recovery = self.recovery().unwrap_or_else(|| NextStep::new("recover from the node that refuses them"));
        step.only_if("the refused nodes have lost their data", Some(recovery))
    }

    /// A learner remembers the first directory that it saw. If the leader and the other voters accept
    /// the node, then that was the wrong one.
    pub(crate) fn refused_directory_step(&self, node: NodeId) -> NextStep {
        if let Some(NodeProblem::Excluded { by, .. }) = self.exclusion_problem(node)
            && self.leader().is_some()
            && !by.is_empty()
            && by.iter().all(|peer| !self.view.members.is_voter(*peer))
        {
            let learners = format_node_ids(&by);
            return NextStep::new(format!(
                "no voter refuses {node}. If it runs on its own data directory, remove the member {learners}, \
                 and add a new node instead"
            ));
        }
        let step = NextStep::new(format!("start {node} on its own data directory"));
        // A replacement needs a leader.
        step.only_if("that is lost", self.commit_source().and_then(|_| self.procedure(Repair::Replace, node)))
    }

    /// Returns the advice if something answers at the peer address of a missing voter, and is refused.
    /// That voter cannot simply be started, and a recovery might only add one more cluster.
    fn stranger_step(&self, missing: &[(NodeId, NodeProblem)]) -> Option<NextStep> {
        for (node, _) in missing {
            if let Some(problem @ NodeProblem::Excluded { kind: AlarmKind::Identity, .. }) =
                self.exclusion_problem(*node)
            {
                return self.step_for(*node, &problem);
            }
        }
        None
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
                NextStep { text: message![step.text, " (and likewise {others})"], ..step }
            };
        }
        let nodes = format_node_ids(&absent);
        let times_out = |(_, problem): &(NodeId, NodeProblem)| match problem {
            NodeProblem::Unreachable { failure, .. } => *failure != ConnectFailure::Refused,
            _ => *problem == NodeProblem::Lost,
        };
        let first = if problems.iter().any(|(_, problem)| *problem == NodeProblem::Halted) {
            format!("fix the cause of each halt, and start {nodes}")
        } else if problems.iter().all(|(_, problem)| *problem == NodeProblem::Lost) {
            format!(
                "start {nodes}, or check the network to them. If servers were renamed or replaced, first go back to the old names, which count as voters until a leader removes them. If the new names count too, also start an empty server with one of them"
            )
        } else if problems.iter().any(times_out) {
            format!(
                "check {nodes} from another machine, since this console may be on the smaller side of a partition, and start or restart them"
            )
        } else {
            format!("start {nodes}")
        };
        let of_pod = absent.iter().find_map(|node| pod_step(self.view.node(*node)?));
        let first = of_pod.unwrap_or_else(|| self.or_logs(&NextStep::new(first), &nodes));
        if let [(_, NodeProblem::NotJoined)] = problems
            && self.view.nodes.len() == 2
            && let Some(alone) =
                self.best_survivor().and_then(|survivor| self.procedure(Repair::ContinueAlone, survivor))
        {
            return first.only_if("it will never run", Some(alone));
        }

        // A recovery keeps one survivor's data and discards the data of all other members. Do not
        // suggest it if a majority is still alive. Sealed and paused members count as alive.
        let is_alive = |voter| {
            problems
                .iter()
                .all(|(node, problem)| *node != voter || responds(problem) || *problem == NodeProblem::Paused)
        };
        if self.view.members.is_majority(is_alive) {
            first
        } else {
            first.only_if("their data is lost", self.recovery())
        }
    }

    /// Returns advice for frequent elections whose cause is unknown.
    pub(crate) fn elections_step(&self) -> NextStep {
        if self.view.rules == Some(ElectionRules::Paper) {
            let heal = if self.view.faults.is_empty() { "" } else { "heal the faults, or " };
            return NextStep::new(format!(
                "{heal}type `rules production`: without pre-vote, one node that misses heartbeats deposes the leader"
            ));
        }
        let without_pre_vote = self.reporting().find(|node| node.vitals.pre_vote == Some(false));
        let step = without_pre_vote.and_then(|node| self.procedure(Repair::EnablePreVote, node.id));
        step.unwrap_or_else(|| self.all_logs_step())
    }

    pub(crate) fn reconnect_step(&self, node: &NodeView) -> NextStep {
        if let Some(step) = pod_step(node) {
            return step;
        }
        let is_closed = matches!(node.failure(), None | Some(ConnectFailure::Refused));
        self.procedure(Repair::Expose, node.id)
            .filter(|_| is_closed)
            .unwrap_or_else(|| self.console_connection_step(node))
    }

    /// Returns advice for a member that seems to have exited.
    fn restart_step(&self, member: &NodeView) -> NextStep {
        if let Some(step) = pod_step(member) {
            return step;
        }
        let node = member.id;
        let start = self.procedure(Repair::Start, node).unwrap_or_else(|| NextStep::new(format!("start {node}")));
        // A member that only its peers have lost may be running, and its leader may know more.
        let is_lost_by_peers = member.failure().is_none() && matches!(member.run_state, RunState::Unreachable { .. });
        self.or_logs(&start, if is_lost_by_peers { self.with_leader(node) } else { node.to_string() })
    }

    /// Adds the removal of a member that its peers have lost. That needs a leader with a majority.
    fn or_removal(&self, step: NextStep, node: NodeId) -> NextStep {
        if self.commit_source().is_none() || self.quorum().majority() == Majority::Lost {
            return step;
        }
        match self.procedure(Repair::Retire, node) {
            Some(retire) => step.only_if("it will never return", Some(retire)),
            None => step.only_if("its host or its data is lost", self.procedure(Repair::Replace, node)),
        }
    }

    fn unreachable_step(&self, node: NodeId) -> NextStep {
        self.peer_logs_step(node).after(&format!("{}. If so, ", steps::for_node(steps::UNREACHABLE, node)))
    }

    /// Returns advice for a server that runs, but whose TLS or credentials do not match this console's.
    fn rejection_step(&self, member: &NodeView) -> NextStep {
        let check = self.console_connection_step(member);
        self.peer_logs_step(member.id).after(&format!("{check}. If nothing is wrong there, "))
    }

    /// Returns advice for a link that carries nothing. A name or a certificate can cause that too.
    fn link_step(&self, link: &str, mut ends: [NodeId; 2]) -> NextStep {
        ends.sort_unstable();
        let check = format!("check the network and the firewall {link}. If they work, ");
        self.logs_step(format_node_ids(&ends)).after(&check)
    }

    fn are_unseen(&self, members: &[NodeId]) -> bool {
        !members.is_empty() && self.reporting().all(|node| !members.contains(&node.id))
    }

    /// Returns advice for a cluster without a leader whose other members cannot be asked.
    fn unseen_members_step(&self, unseen: &[NodeId]) -> NextStep {
        let (hosts, are) = if unseen.len() == 1 { ("its host", "is") } else { ("their hosts", "are") };
        let check = format!("check on {hosts} that {} {are} running. If so, ", format_node_ids(unseen));
        let step = self.all_logs_step().after(&check);

        // Being out of sight is not a sign of loss. New servers that wait to join are.
        let has_newcomers = self.view.alarms.iter().any(|alarm| {
            matches!(alarm.kind, AlarmKind::Endpoint { cause: Cause::NotMember | Cause::Disconnected, .. })
        });
        if has_newcomers && !self.view.members.is_majority(|voter| !unseen.contains(&voter)) {
            return step.only_if("a majority is gone for good, with its data", self.recovery());
        }
        step
    }

    /// Returns advice for a member whose database is nearly full. Commands go to `through`.
    pub(crate) fn full_database_step(&self, member: &NodeView, through: NodeId) -> Option<NextStep> {
        self.procedure(if is_full_of_live_data(member) { Repair::DeleteData } else { Repair::Reclaim }, through)
    }

    pub(crate) fn step_for(&self, node: NodeId, problem: &NodeProblem) -> Option<NextStep> {
        let member = self.view.node(node)?;

        // To start an old member beside a successor could bring old data back into service.
        if self.leader().is_none()
            && let Some(step) = self.successor_step()
        {
            return Some(step);
        }

        Some(match problem {
            NodeProblem::Down => self.restart_step(member),
            NodeProblem::NotJoined => {
                let command = self.procedure(Repair::Replace, node).and_then(|replace| replace.command);
                let removal = NextStep { command, ..NextStep::new("remove it") };
                let step = self.or_logs(&NextStep::new(format!("start {node}")), node);
                step.only_if("it will never run", Some(removal))
            }
            NodeProblem::Sealed if member.is_learner => self.procedure(Repair::UnsealLearner, node)?,
            NodeProblem::Sealed => self.procedure(Repair::Unseal, node)?,
            NodeProblem::Paused => NextStep::new(format!("thaw the process of {node}")),
            NodeProblem::Halted => {
                let step = format!("fix the cause of the halt on the machine of {node}, and start it again");
                self.or_logs(&NextStep::new(step), node)
            }
            NodeProblem::Unreachable { failure, silence } => {
                let step = match failure {
                    ConnectFailure::Refused => self.restart_step(member),
                    ConnectFailure::NoAnswer => return Some(self.unanswered_step(member)),
                    ConnectFailure::Timeout | ConnectFailure::Other => self.unreachable_step(node),
                    _ if failure.is_rejection() => return Some(self.rejection_step(member)),
                    _ => return Some(self.unreachable_step(node)),
                };
                if silence.is_some() || is_lost_by_peers(member) { self.or_removal(step, node) } else { step }
            }
            NodeProblem::Lost => self.or_removal(self.restart_step(member), node),
            NodeProblem::Unknown => self.reconnect_step(member),
            NodeProblem::Reported(Cause::NotReady) if self.has_peer_contact(member) => self.unanswered_step(member),
            NodeProblem::Reported(cause) => self.step_for_cause(*cause, node),
            NodeProblem::Silent { .. } if member.vitals.polling.is_some() && self.is_reporting(member) => {
                self.peer_logs_step(node)
            }
            NodeProblem::NoData | NodeProblem::Silent { .. } => {
                pod_step(member).unwrap_or_else(|| self.unreachable_step(node))
            }
            NodeProblem::Broken { from, to } | NodeProblem::Blocked { from, to } => {
                self.link_step(&format!("from {from} to {to}, on their peer ports"), [*from, *to])
            }
            NodeProblem::Isolated { leader } if !self.other_broken_links(node, *leader).is_empty() => {
                self.link_step(&format!("of {node}, whose links to several members fail"), [node, *leader])
            }
            NodeProblem::Isolated { leader } => {
                self.link_step(&format!("between {node} and {leader}, on their peer ports"), [node, *leader])
            }
            NodeProblem::Excluded { kind: AlarmKind::DataDirectory, .. } => self.refused_directory_step(node),
            NodeProblem::Excluded { kind: AlarmKind::Duplicate, .. } => duplicate_step(node),
            NodeProblem::Excluded { kind: AlarmKind::Meeting { .. }, .. } => self.meeting_step()?,
            NodeProblem::Excluded { kind: AlarmKind::Superseded { .. }, .. } => self.superseded_step()?,
            NodeProblem::Excluded { kind: AlarmKind::Address, .. } => self.procedure(Repair::MoveMember, node)?,
            NodeProblem::Excluded { kind, by } => {
                let (suspects, otherwise) = match kind {
                    AlarmKind::Tls => ("the certificate, the CA", ""),
                    _ => {
                        ("the release", ". If it belongs to another cluster, ask again with its address in --endpoints")
                    }
                };
                NextStep::new(format!(
                    "compare {suspects} and the settings of {node} with those of {}, and correct what the alarm or \
                     the log of {node} names{otherwise}",
                    format_node_ids(by)
                ))
            }
            NodeProblem::Disk { .. } | NodeProblem::SlowSync { .. } => self.slow_disk_step(node),
            NodeProblem::DiskStuck { .. } => {
                NextStep::new(format!("check the disk of {node}, and restart {node} if the disk works"))
            }
            NodeProblem::Restarts { .. } => self.logs_step(node),
            NodeProblem::Late { .. } => {
                NextStep::new(format!("check the network of {node} for packet loss, and its machine for overload"))
            }
            NodeProblem::NotServing | NodeProblem::Leaderless => {
                self.peer_logs_step(node).after("send clients to the other members, and ")
            }
            NodeProblem::Applying { .. } if self.has_alarm(node, &AlarmKind::Unapplied) => self.slow_machine_step(node),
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
        })
    }

    /// Returns advice for a process that accepts connections and does not answer on them. If its peers
    /// still hear from it, only new connections fail, which servers do not always log.
    fn unanswered_step(&self, member: &NodeView) -> NextStep {
        let step = self.logs_step(member.id);
        if self.has_peer_contact(member) {
            return step.after("its peers still hear from it, so compare its open files with their limit. Otherwise ");
        }
        NextStep { text: message![step.message(), ". If its log has stopped too, it is frozen: restart it"], ..step }
    }

    pub(crate) fn slow_machine_step(&self, node: NodeId) -> NextStep {
        self.with_other_leader(
            node,
            &format!("find out what slows the state machine of {node}, or send fewer commands"),
        )
    }

    fn slow_disk_step(&self, node: NodeId) -> NextStep {
        self.with_other_leader(node, &steps::for_node(steps::SLOW_DISK, node))
    }

    fn is_fit_to_lead(&self, leader: &NodeView, follower: &NodeView) -> bool {
        !follower.is_learner
            && self.can_acknowledge(leader, follower.id)
            && self.disk_problem(follower).is_none()
            && !self.has_diverged(follower.id)
            && !self.fails_reads(follower)
            && self.causes(follower).iter().all(|cause| cause.is_secondary() || cause.is_note())
    }

    /// Returns the followers that are fit to lead.
    pub(in crate::diagnosis) fn successors(&self, leader: &NodeView) -> impl Iterator<Item = &NodeView> {
        self.reporting().filter(|node| node.id != leader.id && self.is_fit_to_lead(leader, node))
    }

    /// Returns the follower that is fit to lead and has the fewest symptoms.
    fn successor(&self, leader: &NodeView) -> Option<NodeId> {
        self.successors(leader).min_by_key(|node| self.causes(node).len()).map(|node| node.id)
    }

    /// Returns `advice` for a slow member. A slow leader delays all writes, so for a leader it adds a
    /// transfer to a sound follower.
    pub(super) fn with_other_leader(&self, node: NodeId, advice: &str) -> NextStep {
        let successor = self.leader().filter(|leader| leader.id == node).and_then(|leader| self.successor(leader));
        match successor.and_then(|successor| self.procedure(Repair::MoveLeader, successor)) {
            Some(moved) => moved.after(&format!("{advice}; meanwhile, ")),
            None => NextStep::new(advice),
        }
    }
}
