//! The evidence for an explanation, and what the operator should do next.
//!
//! Commands come from the engine's [`Procedure`](crate::model::Procedure)s. They are shown, and never run.

use super::evidence::Evidence;
use super::reason::{Hold, Reason};
use super::upkeep::{database_words, is_fragmented, is_nearly_full, missing_sources};
use crate::model::narrate::safe;
use crate::model::{AlarmKind, ConnectFailure, NodeView, ReadProbe, Repair, RunState};
use crate::raft::{NodeId, names};
use crate::util::units::{age, duration};

/// More lines of evidence than this are counted, not shown.
const EVIDENCE_MAX: usize = 8;

/// What to do about a problem. Both texts are safe to show.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NextStep {
    pub text: String,
    /// A command of the console, or of the engine's own tool.
    pub command: Option<String>,
}

impl NextStep {
    pub(super) fn say(text: impl AsRef<str>) -> Self {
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
    node.reach.as_ref().map(|reach| reach.address.as_str()).filter(|address| !address.is_empty()).unwrap_or("HOST:PORT")
}

/// What to do about a node that its peers hear, and this console does not.
fn reach_from_here(it: &NodeView) -> NextStep {
    let (node, address) = (it.id, address(it));
    NextStep::say(match it.reach.as_ref().and_then(|reach| reach.failure) {
        Some(ConnectFailure::Tls) => format!("check the certificate of {node}, and the CA that this console trusts"),
        Some(ConnectFailure::Denied) => format!("check that {node} accepts the credentials of this console"),
        Some(ConnectFailure::NoAnswer) => {
            format!("read the log of {node}: it may be overloaded, or have reached its limit of open files")
        }
        _ if it.reach.as_ref().is_none_or(|reach| reach.address.is_empty()) => {
            format!("add the address of {node} to --endpoints")
        }
        _ => format!("check the network from this machine to {address}"),
    })
}

impl Evidence<'_> {
    /// The reporting node whose log is the best to continue from.
    fn best_survivor(&self) -> Option<NodeId> {
        let intact = self.reporting().filter(|node| self.exclusion(node.id).is_none());
        intact.max_by_key(|node| (node.last, node.commit)).map(|node| node.id)
    }

    /// What to do about a reason; `None` if nothing is wrong, or the problem passes by itself.
    pub(super) fn next_step(&self, reason: &Reason) -> Option<NextStep> {
        let of_nodes = || reason.missing().iter().find_map(|(node, hold)| self.step_for(*node, hold));
        let is_past = matches!(reason, Reason::Interrupted { .. } | Reason::InterruptedEarlier { .. });
        match reason {
            _ if is_past => None,
            _ if let Some(step) = self.integrity_step() => Some(step),
            Reason::Refuses { kind: AlarmKind::NoSpace, node, .. } => {
                let has_room = |it: &NodeView| {
                    it.vitals
                        .database
                        .is_some_and(|database| database.quota_bytes.is_some() && !is_nearly_full(&database))
                };
                let is_full_learner =
                    |it: &NodeView| it.is_learner && it.vitals.database.as_ref().is_some_and(is_nearly_full);
                if self.view.node(*node).is_some_and(is_full_learner)
                    && self.reporting().all(|it| it.is_learner || has_room(it))
                {
                    return Some(NextStep::say(format!(
                        "a running learner cannot be defragmented: remove {node}, then run `raft-tui ctl reclaim`"
                    )));
                }
                let all_have_room = self.view.nodes.iter().all(|it| self.reports(it) && has_room(it));
                let through = self.leader().map_or(*node, |leader| leader.id);
                self.procedure(if all_have_room { Repair::ClearAlarm } else { Repair::Reclaim }, through)
            }
            Reason::TooFewRun { missing, .. } => Some(self.restore_majority(missing)),
            Reason::NobodyCanWin { missing } if self.has_lost_majority(missing) => {
                self.procedure(Repair::Recover, self.best_survivor()?)
            }
            Reason::Alone { .. } => {
                Some(NextStep::say("start the other members, and check that --endpoints lists them"))
            }
            Reason::Apart { faults, .. } if faults.is_empty() => {
                Some(NextStep::say("check the network and the firewall between the peer ports of the nodes"))
            }
            Reason::ViewLost { .. } => Some(NextStep::say("check the network from this machine to the nodes")),
            Reason::OnlyHere { node, .. } | Reason::LeaderUnheard { leader: Some(node) } => {
                Some(reach_from_here(self.view.node(*node)?))
            }
            Reason::NotMeasured if !self.view.knows_voters() && !super::engine_warnings(self.view).is_empty() => {
                Some(NextStep::say("add the addresses of the other members to --endpoints"))
            }
            Reason::NotMeasured => Some(NextStep::say("enable the API calls that return no data; `status` lists them")),
            Reason::LeadersChange { .. } | Reason::LeadersStepDown { .. } | Reason::SplitVotes { .. } => {
                of_nodes().or_else(|| self.enable_pre_vote()).or_else(|| {
                    let causes = "look for pauses, slow disks and packet loss on the recent leaders";
                    Some(NextStep::say(format!("{causes}; if there are none, raise the election timeout")))
                })
            }
            Reason::Good { .. } => of_nodes()
                .or_else(|| self.upkeep_step())
                .or_else(|| Some(reach_from_here(self.unreached(reason).next()?.0))),
            _ => of_nodes(),
        }
    }

    fn has_lost_majority(&self, missing: &[(NodeId, Hold)]) -> bool {
        let is_wiped = |voter| missing.contains(&(voter, Hold::Excluded { kind: AlarmKind::DataDirectory }));
        !self.view.members.is_majority(|voter| !is_wiped(voter))
    }

    fn restore_majority(&self, missing: &[(NodeId, Hold)]) -> NextStep {
        let nodes = names(missing.iter().map(|(node, _)| node));
        let times_out = |(_, hold): &(NodeId, Hold)| matches!(hold, Hold::Unreachable { failure, .. } if *failure != ConnectFailure::Refused);
        let first = if missing.iter().any(|(_, hold)| *hold == Hold::Halted) {
            format!("fix the cause of each halt, and start {nodes}")
        } else if missing.iter().any(times_out) {
            format!(
                "check {nodes} from another machine, since this console may be on the smaller side of a partition, and start or restart them"
            )
        } else {
            format!("start {nodes}")
        };
        // A recovery discards the others' data, so it is not suggested for members that are merely sealed or paused.
        let is_alive =
            |voter| missing.iter().all(|(node, hold)| *node != voter || matches!(hold, Hold::Sealed | Hold::Paused));
        match self
            .best_survivor()
            .filter(|_| !self.view.members.is_majority(is_alive))
            .and_then(|survivor| self.procedure(Repair::Recover, survivor))
        {
            Some(recover) => NextStep::say(format!("{first}. Only if their data is lost: {recover}")),
            None => NextStep::say(first),
        }
    }

    fn enable_pre_vote(&self) -> Option<NextStep> {
        let node = self.reporting().find(|node| node.vitals.pre_vote == Some(false))?;
        self.procedure(Repair::EnablePreVote, node.id)
    }

    fn upkeep_step(&self) -> Option<NextStep> {
        let with = |test: fn(&_) -> bool| {
            let voters =
                self.reporting().filter(|node| !node.is_learner && node.vitals.database.as_ref().is_some_and(test));
            voters.min_by_key(|node| node.is_leader())
        };
        // Defragmenting a voter that the majority needs would stop writes.
        let fragmented = with(is_fragmented).filter(|_| self.view.nodes.iter().all(|node| self.reports(node)));
        match fragmented {
            Some(node) => self.procedure(Repair::Defragment, node.id),
            None => self.procedure(Repair::Reclaim, with(is_nearly_full)?.id),
        }
    }

    fn step_for(&self, node: NodeId, hold: &Hold) -> Option<NextStep> {
        Some(NextStep::say(match hold {
            Hold::Down => format!("start {node}"),
            Hold::NotJoined => {
                let command = self.procedure(Repair::Replace, node).and_then(|replace| replace.command);
                return Some(NextStep { command, ..NextStep::say(format!("start {node}, or remove it")) });
            }
            Hold::Sealed => return self.procedure(Repair::Unseal, node),
            Hold::Paused => format!("resume the process of {node}"),
            Hold::Halted => format!("fix the cause of the halt on the machine of {node}, and start it again"),
            Hold::Unreachable { failure: ConnectFailure::Refused, silent_us } => {
                // A closed API port does not show that the member is gone; the leader must miss it too.
                return Some(
                    match silent_us
                        .and_then(|_| self.procedure(Repair::Replace, node))
                        .and_then(|replace| replace.command)
                    {
                        Some(command) => NextStep::say(format!(
                            "start {node}. Only if its data is lost, replace it with a new member, starting with `{command}`"
                        )),
                        None => NextStep::say(format!("start {node}")),
                    },
                );
            }
            Hold::Unreachable { failure: ConnectFailure::NoAnswer, .. } => {
                format!("the process of {node} may be frozen or overloaded: inspect it on its host, and restart it")
            }
            Hold::Unreachable { .. } | Hold::Unheard | Hold::Silent { .. } => {
                format!("check that {node} is running, and that it and the other nodes can reach each other")
            }
            Hold::Broken { from, to } | Hold::Blocked { from, to } => {
                format!("check the network and the firewall from {from} to {to}, on their peer ports")
            }
            Hold::Isolated { leader } if !self.other_broken_links(node, *leader).is_empty() => {
                format!(
                    "check the network and the firewall of {node}, on its peer port: its links to several members fail"
                )
            }
            Hold::Isolated { leader } => {
                format!("check the network and the firewall between {node} and {leader}, on their peer ports")
            }
            Hold::Excluded { kind: AlarmKind::DataDirectory } => return self.procedure(Repair::Replace, node),
            Hold::Excluded { kind: AlarmKind::Address } => return self.procedure(Repair::MoveMember, node),
            Hold::Excluded { .. } => {
                format!("correct the certificate or the settings of {node}; see its alarm for details")
            }
            Hold::Disk { .. } | Hold::SlowSync { .. } => return Some(self.relieve_disk(node)),
            Hold::DiskStuck { .. } => format!("check the disk of {node}, and restart {node} if the disk works"),
            Hold::Restarts { .. } => format!("read the log of {node} to find out why its process keeps exiting"),
            Hold::Late { .. } => format!("check the network of {node} for packet loss, and its machine for overload"),
            Hold::Leaderless | Hold::NotServing => {
                format!("send clients to the other members, and check the network between {node} and them")
            }
            Hold::Starting
            | Hold::Diverged
            | Hold::OtherCluster
            | Hold::Cut { .. }
            | Hold::Link { .. }
            | Hold::Quarantined
            | Hold::Snapshot { .. }
            | Hold::Probing { .. }
            | Hold::Window { .. }
            | Hold::Behind { .. }
            | Hold::Applying { .. } => return None,
        }))
    }

    /// A slow disk delays all writes while its node leads.
    fn relieve_disk(&self, node: NodeId) -> NextStep {
        let look = format!("find out why the disk of {node} is slow, or use a faster disk");
        let moved = self.leader().filter(|leader| leader.id == node).and_then(|leader| {
            let is_fit = |other: &&NodeView| {
                !other.is_learner && self.is_able(leader, other.id) && self.disk_trouble(other).is_none()
            };
            self.procedure(Repair::MoveLeader, self.reporting().find(is_fit)?.id)
        });
        moved.map_or_else(
            || NextStep::say(&look),
            |moved| NextStep { text: format!("{look}; meanwhile, {}", moved.text), ..moved },
        )
    }

    /// The nodes that this console cannot reach and that `reason` does not name, with the error.
    fn unreached<'b>(&'b self, reason: &'b Reason) -> impl Iterator<Item = (&'b NodeView, &'b str)> {
        let others = self.view.nodes.iter().filter(|it| reason.missing().iter().all(|(node, _)| *node != it.id));
        others.filter_map(|it| match &it.run_state {
            RunState::Unreachable { why, .. } => Some((it, why.as_str())),
            _ => None,
        })
    }

    /// The observations behind a reason, one sentence each.
    pub(super) fn evidence(&self, reason: &Reason) -> Vec<String> {
        let mut lines = Vec::new();
        if matches!(reason, Reason::Interrupted { .. } | Reason::InterruptedEarlier { .. }) {
            return lines;
        }
        for (node, hold) in reason.missing() {
            lines.extend(self.view.node(*node).into_iter().flat_map(|it| self.evidence_of(it, hold)));
        }
        let is_fine = reason.is_good() && reason.missing().is_empty();
        // Nodes know causes that do not show in their Raft state, such as a refused data directory.
        let is_told = |kind: &AlarmKind| matches!(kind, AlarmKind::Halted { .. }) || kind.stops_writes();
        let is_urgent = |kind: &AlarmKind| matches!(kind, AlarmKind::Diverged { .. } | AlarmKind::OtherCluster { .. });
        let alarms = self
            .view
            .distinct_alarms()
            .into_iter()
            .filter(|alarm| is_urgent(&alarm.kind) || !is_fine && !is_told(&alarm.kind));
        lines.extend(alarms.map(|alarm| match alarm.kind {
            // The console compared the members, and the one on the alarm may be intact.
            AlarmKind::Diverged { .. } => alarm.text.clone(),
            _ => format!("alarm on {}: {}", alarm.node, alarm.text),
        }));
        if matches!(reason, Reason::Good { .. }) {
            lines.extend(self.unreached(reason).map(|(it, why)| format!("this console cannot reach {}: {why}", it.id)));
            let databases = self.reporting().filter_map(|node| Some((node.id, node.vitals.database?)));
            let notable = databases.filter(|(_, database)| is_nearly_full(database) || is_fragmented(database));
            lines.extend(
                notable.map(|(node, database)| format!("the database of {node} {}", database_words(&database))),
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

    fn evidence_of(&self, it: &NodeView, hold: &Hold) -> Vec<String> {
        let node = it.id;
        let silence = |from: NodeId, to: NodeId| {
            Some(format!("{to} has received nothing from {from} for at least {}", age(self.closed_for_us(from, to)?)))
        };
        let lines = match (hold, &it.run_state) {
            (Hold::Halted, RunState::Halted { why }) => [Some(format!("{node} halted: {why}")), None],
            (Hold::NotJoined, RunState::Unreachable { why, .. }) => [Some(format!("{node}: {why}")), None],
            (Hold::Unreachable { silent_us, .. }, RunState::Unreachable { why, .. }) => {
                let leader = self.leader().zip(*silent_us);
                let unheard = leader.map(|(leader, us)| {
                    format!("{} has received nothing from {node} for at least {}", leader.id, age(us))
                });
                [Some(format!("{node} at {}: {why}", address(it))), unheard]
            }
            (Hold::Broken { from, to } | Hold::Blocked { from, to }, _) => [silence(*from, *to), None],
            (Hold::Isolated { leader }, _) => {
                let links =
                    [(*leader, node), (node, *leader)].into_iter().chain(self.other_broken_links(node, *leader));
                return links.filter_map(|(from, to)| silence(from, to)).collect();
            }
            (Hold::DiskStuck { .. }, _) => {
                let lag = it.commit.zip(it.applied).map(|(commit, applied)| {
                    format!("{node} knows that entry {commit} is committed, but has stayed at entry {applied}")
                });
                [lag, None]
            }
            (Hold::SlowSync { .. }, _) => {
                [it.vitals.sync.p99_us.map(|us| format!("the sync p99 of {node} is {}", duration(us))), None]
            }
            (Hold::NotServing, _) => match &it.vitals.read_probe {
                Some(ReadProbe::Waiting { for_us }) => {
                    [Some(format!("a read through {node} has had no response for {}", age(*for_us))), None]
                }
                Some(ReadProbe::Failed { why }) => [Some(format!("a read through {node} failed: {why}")), None],
                Some(ReadProbe::Ok) | None => [None, None],
            },
            _ => [None, None],
        };
        lines.into_iter().flatten().collect()
    }
}
