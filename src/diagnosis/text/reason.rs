//! Formats diagnoses as full messages and as short forms for the status line.

use std::fmt;

use crate::diagnosis::maintenance::describe_database;
use crate::diagnosis::reasons::reason::{Handover, HandoverKind, NodeProblem, Reason, VoterSet};
use crate::model::{AlarmKind, ConnectFailure, LinkRule};
use crate::raft::event::{StepDownReason, VoteRefusal};
use crate::raft::{NodeId, format_node_ids};
use crate::util::time::ClusterDuration;
use crate::util::units::{age, counted, duration, size};

/// The maximum number of links listed by name. Longer lists are replaced by a count.
const LISTED_LINKS_MAX: usize = 4;

/// A write that has waited for longer than this may never end.
const SLOW_DISK_MAX: ClusterDuration = ClusterDuration::from_secs(5);

/// Describes a group of nodes that have the same problem.
fn describe_group(group: &[&(NodeId, NodeProblem)]) -> String {
    let names = format_node_ids(&group.iter().map(|(node, _)| *node).collect::<Vec<_>>());
    let is_singular = group.len() == 1;
    let (are, have) = if is_singular { ("is", "has") } else { ("are", "have") };
    let does = if is_singular { "does" } else { "do" };
    let longest_us = group.iter().map(|(_, problem)| problem.displayed_us()).max().unwrap_or(0);
    let links = |text: &str| {
        let link = |problem: &NodeProblem| match problem {
            NodeProblem::Link { from, to, .. }
            | NodeProblem::Broken { from, to }
            | NodeProblem::Blocked { from, to } => format!("{from}>{to}"),
            _ => String::new(),
        };
        let links: Vec<_> = group.iter().map(|(_, problem)| link(problem)).collect();
        let named = if links.len() > LISTED_LINKS_MAX { format!("{} links", links.len()) } else { links.join(" ") };
        format!("{named} {text}")
    };
    let entries = |entries: &u64| format!("{entries} {}", if *entries == 1 { "entry" } else { "entries" });
    match group.first().map(|(_, problem)| problem) {
        None => String::new(),
        Some(NodeProblem::Down) => format!("{names} {are} down"),
        Some(NodeProblem::NotJoined) => {
            format!("{names} {} added but {have} not joined", if is_singular { "was" } else { "were" })
        }
        Some(NodeProblem::Diverged) => format!("the data of {names} differs from the majority's"),
        Some(NodeProblem::OtherCluster) => format!("another cluster responds at the address of {names}"),
        Some(NodeProblem::Sealed) => format!("{names} {are} sealed"),
        Some(NodeProblem::Paused) => format!("{names} {are} frozen"),
        Some(NodeProblem::Halted) => format!("{names} halted"),
        Some(NodeProblem::Starting) => format!("{names} {are} starting"),
        Some(NodeProblem::NoData) => format!("no data from {names}"),
        Some(NodeProblem::Unknown) => format!("the state of {names} is unknown"),
        Some(NodeProblem::Lost) => format!("the other members have lost contact with {names}"),
        Some(NodeProblem::Reported(cause)) => cause.describe(&names, is_singular),
        Some(NodeProblem::Cut { .. }) => describe_cuts(group),
        Some(NodeProblem::Link { rule, .. }) => links(&describe_rule(*rule, is_singular)),
        Some(NodeProblem::Broken { from, to }) if is_singular => {
            format!("{from} cannot reach {to} (no fault injected)")
        }
        Some(NodeProblem::Broken { .. } | NodeProblem::Blocked { .. })
            if let Some(nodes) = fully_disconnected_nodes(group) =>
        {
            format!("all links between {} are blocked", format_node_ids(&nodes))
        }
        Some(NodeProblem::Blocked { from, to }) if is_singular => format!("traffic from {from} to {to} is blocked"),
        Some(NodeProblem::Blocked { .. }) => links("are blocked"),
        Some(NodeProblem::Unreachable { failure, .. }) if failure.is_rejection() => {
            format!("{names} {are} running but cannot be asked ({})", describe_failure(*failure))
        }
        Some(NodeProblem::Unreachable { failure, .. }) => {
            format!("{names} {does} not respond ({})", describe_failure(*failure))
        }
        Some(NodeProblem::Excluded { kind, by }) => describe_exclusion(&names, kind, by, is_singular),
        Some(NodeProblem::Isolated { leader }) => {
            format!("{names} {are} running but cut off from {leader} in both directions")
        }
        Some(NodeProblem::Leaderless) => format!("{names} {are} running without a leader"),
        Some(NodeProblem::NotServing) => format!("{names} {does} not serve clients"),
        Some(NodeProblem::DiskStuck { .. }) => {
            format!("the disk of {names} has completed no sync for {}", age(longest_us))
        }
        Some(NodeProblem::SlowSync { is_p99, .. }) => {
            let measure = if *is_p99 { "sync p99" } else { "a sync takes" };
            format!("the disk of {names} is slow ({measure} {})", duration(longest_us))
        }
        Some(NodeProblem::Restarts { times }) => format!("{names} {have} restarted {times} times in the last minute"),
        Some(NodeProblem::Late { is_inbound }) => {
            let direction = if *is_inbound { "to" } else { "from" };
            format!("messages {direction} {names} are often late (packet loss or overload)")
        }
        Some(NodeProblem::Broken { .. }) => links("are blocked (no fault injected)"),
        Some(NodeProblem::Silent { .. }) => format!("{names} {have} been silent for {}", age(longest_us)),
        Some(NodeProblem::Quarantined) => format!("{names} {are} in quarantine"),
        Some(NodeProblem::Disk { is_stalled, .. }) => {
            let state = match is_stalled {
                true => "stalled".to_owned(),
                false if longest_us > SLOW_DISK_MAX.as_micros() => format!("slow or stalled ({})", age(longest_us)),
                false => format!("slow ({})", age(longest_us)),
            };
            format!("the {} of {names} {are} {state}", if is_singular { "disk" } else { "disks" })
        }
        Some(NodeProblem::Snapshot { percent: 0 }) => format!("{names} {are} behind, and waiting for a snapshot"),
        Some(NodeProblem::Snapshot { percent }) => format!("{names} {are} receiving a snapshot ({percent}%)"),
        Some(NodeProblem::Probing { .. }) => format!("{names}: the leader is probing for a matching entry"),
        Some(NodeProblem::WindowFull { entries: lacks }) if is_singular => {
            format!("{names} lacks {} and must acknowledge earlier ones first", entries(lacks))
        }
        Some(NodeProblem::WindowFull { .. }) => format!("{names} must acknowledge earlier entries first"),
        Some(NodeProblem::Behind { entries: lacks, remaining }) if is_singular => {
            let left = remaining
                .filter(|left| *left >= ClusterDuration::from_millis(100))
                .map_or_else(String::new, |left| format!(", {} left", age(left)));
            format!("{names} lacks {}{left}", entries(lacks))
        }
        Some(NodeProblem::Behind { .. }) => format!("{names} do not have it yet"),
        Some(NodeProblem::Applying { entries: lacks }) if is_singular => {
            format!("{names} has {} to apply", entries(lacks))
        }
        Some(NodeProblem::Applying { .. }) => format!("{names} have entries to apply"),
    }
}

fn describe_exclusion(names: &str, kind: &AlarmKind, by: &[NodeId], is_singular: bool) -> String {
    match kind {
        AlarmKind::DataDirectory => describe_refused_directory(names, by, is_singular),
        AlarmKind::Duplicate => format!("{names} {} running twice", if is_singular { "is" } else { "are" }),
        AlarmKind::Meeting { absent } => {
            format!("{names} {} to meet {}", if is_singular { "waits" } else { "wait" }, format_node_ids(absent))
        }
        AlarmKind::Superseded { address } => format!("{names} gave way to a newer cluster that was found at {address}"),
        AlarmKind::Tls => format!("TLS fails between {names} and {}", format_node_ids(by)),
        AlarmKind::Address => format!("the leader cannot connect to the address of {names}"),
        _ => format!("{names} and {} reject each other's connections", format_node_ids(by)),
    }
}

fn describe_refused_directory(names: &str, by: &[NodeId], is_singular: bool) -> String {
    let its = if is_singular { "its" } else { "their" };
    match by {
        [] => format!("a peer of {names} refuses {its} data directory, because it remembers a different one"),
        [peer] => format!("{peer} refuses the data directory of {names}, because it remembers a different one"),
        peers => format!(
            "{} refuse the data directory of {names}, because they remember a different one",
            format_node_ids(peers)
        ),
    }
}

/// Describes cut links, and names the fault if they all have the same one.
fn describe_cuts(group: &[&(NodeId, NodeProblem)]) -> String {
    let mut one_way = Vec::new();
    let mut two_way = Vec::new();
    let mut faults = Vec::new();
    for (_, problem) in group {
        let NodeProblem::Cut { from, to, is_two_way, fault } = problem else { continue };
        if !is_two_way {
            one_way.push((*from, *to));
        } else if !two_way.contains(&(*to, *from)) {
            two_way.push((*from, *to));
        }
        faults.push(fault);
    }
    let mut parts = Vec::new();
    if !two_way.is_empty() {
        parts.push(describe_two_way_cuts(&two_way));
    }
    if !one_way.is_empty() {
        parts.push(describe_one_way_cuts(&one_way));
    }
    faults.dedup();
    match faults[..] {
        [Some(fault)] => format!("{}, by `{fault}`", parts.join(", and ")),
        _ => parts.join(", and "),
    }
}

/// Returns the distinct nodes at the first ends of `links`, and those at the second ends.
fn ends(links: &[(NodeId, NodeId)]) -> [Vec<NodeId>; 2] {
    let (mut first, mut second): (Vec<_>, Vec<_>) = links.iter().copied().unzip();
    first.dedup();
    second.dedup();
    [first, second]
}

fn describe_two_way_cuts(links: &[(NodeId, NodeId)]) -> String {
    let (one, others) = match ends(links) {
        [one, others] | [others, one] if one.len() == 1 && others.len() <= LISTED_LINKS_MAX => (one[0], others),
        _ => return format!("{} links are cut in both directions", links.len()),
    };
    let are = if others.len() == 1 { "is" } else { "are" };
    format!("{} {are} cut off from {one} in both directions", format_node_ids(&others))
}

fn describe_one_way_cuts(links: &[(NodeId, NodeId)]) -> String {
    let [senders, receivers] = ends(links);
    let [from, to] = [&senders, &receivers].map(format_node_ids);
    match (senders.len(), receivers.len()) {
        (1, 1) => format!("the link from {from} to {to} is cut"),
        (1, ..=LISTED_LINKS_MAX) | (..=LISTED_LINKS_MAX, 1) => format!("the links from {from} to {to} are cut"),
        _ => format!("{} links are cut", links.len()),
    }
}

/// Describes a leader without a majority. `reaches` includes the leader.
fn describe_cut_off(leader: NodeId, reaches: usize, needed: usize) -> String {
    format!("leader {leader} reaches only {} and needs {needed}", counted(reaches, "node", "nodes"))
}

/// Returns the nodes in `group` if there are at least three and every link between them is blocked.
fn fully_disconnected_nodes(group: &[&(NodeId, NodeProblem)]) -> Option<Vec<NodeId>> {
    let mut nodes: Vec<_> = group.iter().map(|(to, _)| *to).collect();
    nodes.sort_unstable();
    nodes.dedup();
    let is_inside = |(_, problem): &&(NodeId, NodeProblem)| matches!(problem, NodeProblem::Broken { from, .. } | NodeProblem::Blocked { from, .. } if nodes.contains(from));
    (nodes.len() > 2 && group.len() == nodes.len() * (nodes.len() - 1) && group.iter().all(is_inside)).then_some(nodes)
}

const fn describe_failure(failure: ConnectFailure) -> &'static str {
    match failure {
        ConnectFailure::Refused => "connection refused",
        ConnectFailure::Timeout => "connection timeout",
        ConnectFailure::NoAnswer => "connected, but timed out",
        ConnectFailure::Tls | ConnectFailure::Expired { .. } => "TLS error",
        ConnectFailure::Denied => "access denied",
        ConnectFailure::Route => "the route failed",
        ConnectFailure::Other | ConnectFailure::Reported(_) => "connection failed",
    }
}

/// Describes the effect of a fault rule on one or several links.
fn describe_rule(rule: LinkRule, is_singular: bool) -> String {
    let s = if is_singular { "s" } else { "" };
    match rule {
        LinkRule::Cut { kind } => format!("drop{s} {} messages", kind.map_or("all", |kind| kind.name())),
        LinkRule::Delay { delay_us, .. } => format!("delay{s} messages by {}", duration(delay_us)),
        LinkRule::Loss { per_million } => format!("lose{s} {}% of messages", f64::from(per_million) / 10_000.0),
        LinkRule::Duplicate { .. } => format!("duplicate{s} messages"),
        LinkRule::Reorder { .. } => format!("reorder{s} messages"),
        LinkRule::Corrupt { .. } => format!("corrupt{s} messages"),
        LinkRule::Bandwidth { bytes_per_second } => {
            format!("pass{} only {}/s", if is_singular { "es" } else { "" }, size(bytes_per_second))
        }
    }
}

/// Whether two problems can be described by one phrase.
pub(crate) fn is_alike(one: &NodeProblem, other: &NodeProblem) -> bool {
    match (one, other) {
        (NodeProblem::Unreachable { failure: one, .. }, NodeProblem::Unreachable { failure: other, .. }) => {
            one == other
        }
        (NodeProblem::Disk { is_stalled: one, .. }, NodeProblem::Disk { is_stalled: other, .. })
        | (NodeProblem::SlowSync { is_p99: one, .. }, NodeProblem::SlowSync { is_p99: other, .. }) => one == other,
        (NodeProblem::Link { rule: one, .. }, NodeProblem::Link { rule: other, .. }) => one == other,
        (
            NodeProblem::Reported(_)
            | NodeProblem::Excluded { .. }
            | NodeProblem::Restarts { .. }
            | NodeProblem::Late { .. },
            _,
        ) => one == other,
        _ => std::mem::discriminant(one) == std::mem::discriminant(other),
    }
}

/// Describes the problems of several nodes, grouping the nodes that have the same problem.
pub(crate) fn describe_problems(problems: &[(NodeId, NodeProblem)]) -> String {
    let mut kinds: Vec<&NodeProblem> = Vec::new();
    for (_, problem) in problems {
        if !kinds.iter().any(|kind| is_alike(kind, problem)) {
            kinds.push(problem);
        }
    }
    let with_kind =
        |kind: &NodeProblem| problems.iter().filter(|(_, problem)| is_alike(kind, problem)).collect::<Vec<_>>();
    kinds.into_iter().map(|kind| describe_group(&with_kind(kind))).collect::<Vec<_>>().join(", ")
}

/// Formats node problems as a suffix that starts with a colon, or as an empty string.
fn problem_suffix(problems: &[(NodeId, NodeProblem)]) -> String {
    if problems.is_empty() { String::new() } else { format!(": {}", describe_problems(problems)) }
}

/// Returns the suffix that names one voter set of a joint configuration.
const fn voter_set_suffix(voter_set: VoterSet) -> &'static str {
    match voter_set {
        VoterSet::All => "",
        VoterSet::Old => " of the old voters",
        VoterSet::New => " of the new voters",
    }
}

fn describe_vote_refusal(reason: VoteRefusal) -> String {
    match reason {
        VoteRefusal::OldTerm => "is in a newer term".into(),
        VoteRefusal::AlreadyVoted(other) => format!("voted for {other}"),
        VoteRefusal::LogBehind => "has a newer log".into(),
        VoteRefusal::HearsLeader(leader) => format!("follows {leader}"),
        VoteRefusal::Quarantined => "is in quarantine".into(),
        VoteRefusal::JustStarted => "has just started".into(),
    }
}

/// Describes why a leader stepped down.
pub(crate) const fn describe_step_down(reason: StepDownReason) -> &'static str {
    match reason {
        StepDownReason::HigherTerm => "another node was in a newer term",
        StepDownReason::LostQuorum => "no majority responded within an election timeout",
        StepDownReason::DiskStalled => "its disk stalled",
        StepDownReason::LeaderExists => "another node was leader",
        StepDownReason::HandedOver => "it transferred leadership",
        StepDownReason::NotAVoter => "it is no longer a voter",
    }
}

impl Reason {
    /// Returns a short description that fits beside the write status in 80 columns.
    pub(crate) fn brief(&self) -> String {
        let nodes = || format_node_ids(&self.problems().iter().map(|(node, _)| *node).collect::<Vec<_>>());
        match self {
            Self::NoReports { .. } => "no node is reporting".into(),
            Self::BlockedByAlarm { .. } => "an alarm blocks writes".into(),
            Self::NotMeasured => "too little data from the members".into(),
            Self::NoKnownPeers { .. } => "no leader and no majority".into(),
            Self::TooFewRunning { voter_set: VoterSet::All, running, total, needed, problems }
                if problems
                    .iter()
                    .any(|(_, problem)| matches!(problem, NodeProblem::Unreachable { .. } | NodeProblem::Lost)) =>
            {
                format!(
                    "{running} of {total} voters {} reachable, {needed} needed",
                    if *running == 1 { "is" } else { "are" }
                )
            }
            Self::TooFewRunning { running, total, needed, problems, .. }
                if problems
                    .iter()
                    .any(|(_, problem)| matches!(problem, NodeProblem::Sealed | NodeProblem::Reported(_))) =>
            {
                format!("{running} of {total} voters can vote, {needed} needed")
            }
            Self::TooFewRunning { voter_set, running, total, needed, .. } => {
                let who = match voter_set {
                    VoterSet::All => "nodes",
                    VoterSet::Old => "old voters",
                    VoterSet::New => "new voters",
                };
                format!("{running} of {total} {who} running, {needed} needed")
            }
            Self::Partitioned { needed, .. } => format!("no {needed} nodes are connected"),
            Self::LeaderCutOff { leader, reaches, needed, .. } => describe_cut_off(*leader, *reaches, *needed),
            Self::NotReplicated { problems, .. }
                if !problems.is_empty()
                    && problems.iter().all(|(_, problem)| matches!(problem, NodeProblem::Disk { .. })) =>
            {
                format!("writes wait for the disks of {}", nodes())
            }
            Self::NotReplicated { index, .. } => format!("entry {index} waits for {}", nodes()),
            Self::EarlierTerm { index, term_start, .. } => format!("entry {index} waits for entry {term_start}"),
            Self::VotesWaitForDisk { .. } => "no leader, votes wait for slow disks".into(),
            Self::VotesLate { .. } => "no leader, votes are late or lost".into(),
            Self::NoViableCandidate { .. } => format!("no leader, needs one of {}", nodes()),
            Self::NewestLogCannotLead { newest, .. } => format!("no leader, {newest} has the newest log"),
            Self::LeadersStepDown { times, .. } => format!("{times} leaders in a row stepped down"),
            Self::SplitVotes { elections } => format!("no leader after {elections} elections"),
            Self::Disrupted { node, leader, .. } => format!("the return of {node} deposed {leader}"),
            Self::VotesRefused { candidate, by, .. } => {
                format!(
                    "no leader, {} refused {candidate}",
                    format_node_ids(&by.iter().map(|(node, _)| *node).collect::<Vec<_>>())
                )
            }
            Self::Electing { candidate, pre_vote, votes, needed, .. } => {
                describe_election(*candidate, *pre_vote, *votes, *needed)
            }
            _ => self.to_string(),
        }
    }
}

fn describe_election(candidate: NodeId, pre_vote: bool, votes: usize, needed: usize) -> String {
    let votes_of = if pre_vote { "pre-votes" } else { "votes" };
    format!("no leader, {candidate} has {votes} of {needed} {votes_of}")
}

/// A leader also hands over by itself if it lacks disk space, so only a shutdown is known to be planned.
fn describe_handovers(handovers: &[Handover]) -> &'static str {
    match handovers.iter().filter(|handover| handover.kind == HandoverKind::Transfer).count() {
        0 => "for a planned shutdown of the leader",
        transfers if transfers == handovers.len() => "by a handover",
        _ => "by a handover or for a planned shutdown",
    }
}

impl fmt::Display for Handover {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { from, to, .. } = self;
        match self.kind {
            HandoverKind::Transfer => write!(f, "{from} handed over to {to}"),
            HandoverKind::BeforeShutdown => write!(f, "{from} handed over to {to} and shut down on request"),
            HandoverKind::Shutdown => write!(f, "{from} shut down on request and {to} was elected"),
        }
    }
}

impl fmt::Display for Reason {
    #[expect(clippy::too_many_lines, reason = "one match, so that the compiler demands a message for each variant")]
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Healthy { verdict, problems } if problems.is_empty() => write!(f, "writes {verdict}"),
            Self::Healthy { verdict, problems } => {
                write!(f, "writes {verdict}, but {}", describe_problems(problems))
            }
            Self::EndpointsDisagree { verdict } => {
                write!(f, "writes {verdict}, but the endpoints may belong to different clusters")
            }
            Self::UpToDate { node } => write!(f, "{node} is up and has every entry"),
            Self::NoSuchNode { node } => write!(f, "there is no {node} in this cluster"),
            Self::ClockStopped => f.write_str("the cluster's clock is stopped"),
            Self::NoReports { cause: None } => {
                f.write_str("no node reports to this console; the cluster may be working")
            }
            Self::NoReports { cause: Some(cause) } => {
                write!(f, "no node reports to this console ({cause}); the cluster may be working")
            }
            Self::UnreachableFromConsole { node, cause } => {
                write!(f, "{node} is connected to the other nodes, but does not respond to this console")?;
                cause.as_ref().map_or(Ok(()), |cause| write!(f, " ({cause})"))
            }
            Self::TooFewRunning { problems, .. } => write!(f, "{}{}", self.brief(), problem_suffix(problems)),
            Self::NotMeasured => {
                f.write_str("no commit was seen, and the members do not report whether any entry is waiting")
            }
            Self::BlockedByAlarm { node, text, database, .. } => {
                f.write_str(text)?;
                database
                    .map_or(Ok(()), |database| write!(f, "; the database of {node} {}", describe_database(&database)))
            }
            Self::NoKnownPeers { nodes } => {
                write!(
                    f,
                    "no leader, and no other member is reachable from {}, which may be waiting for a majority",
                    format_node_ids(nodes)
                )
            }
            Self::Partitioned { needed, faults, groups, problems } => {
                let sides = groups.iter().map(format_node_ids).collect::<Vec<_>>().join(" | ");
                let sides = if sides.is_empty() { sides } else { format!("the network is split into {sides}") };
                let parts = [faults.join("; "), sides, describe_problems(problems)];
                let parts: Vec<_> = parts.into_iter().filter(|part| !part.is_empty()).collect();
                let colon = if parts.is_empty() { "" } else { ": " };
                write!(f, "no {needed} nodes are connected{colon}{}", parts.join(", "))
            }
            Self::LeaderCutOff { leader, voter_set, reaches, needed, problems, .. } => {
                let of = voter_set_suffix(*voter_set);
                write!(f, "{}{of}{}", describe_cut_off(*leader, *reaches, *needed), problem_suffix(problems))
            }
            Self::Electing { candidate, pre_vote, votes, needed, silent } => {
                f.write_str(&describe_election(*candidate, *pre_vote, *votes, *needed))?;
                if silent.is_empty() { Ok(()) } else { write!(f, ", no response from {}", format_node_ids(silent)) }
            }
            Self::VotesRefused { candidate, by, .. } => {
                let by: Vec<_> =
                    by.iter().map(|(node, cause)| format!("{node} ({})", describe_vote_refusal(*cause))).collect();
                write!(f, "no leader, {candidate} was refused by {}", by.join(", "))
            }
            Self::Disrupted { node, leader, term } => {
                write!(
                    f,
                    "{node} campaigned while it was cut off, and returned with term {term}, which deposed {leader}"
                )
            }
            Self::SplitVotes { elections } => {
                write!(f, "no leader, {elections} elections in a row had no winner; nodes wait longer each time")
            }
            Self::VotesLate { problems } => {
                write!(f, "no leader, votes are late or lost: {}", describe_problems(problems))
            }
            Self::NewestLogCannotLead { newest, last, lagging, problems } => {
                let lacks = if lagging.len() == 1 { "lacks" } else { "lack" };
                let lagging = format_node_ids(lagging);
                write!(
                    f,
                    "no leader, {lagging} {lacks} entry {last} of {newest}, which cannot lead{}",
                    problem_suffix(problems)
                )
            }
            Self::NoViableCandidate { problems } => {
                write!(f, "no leader, no node can get a majority: {}", describe_problems(problems))
            }
            Self::LeadersStepDown { leader, term, cause, times, problems } => {
                let cause = describe_step_down(*cause);
                write!(f, "{times} leaders in a row stepped down, the last {leader} in term {term}: {cause}")?;
                if problems.is_empty() { Ok(()) } else { write!(f, "; {}", describe_problems(problems)) }
            }
            Self::VotesWaitForDisk { problems } => {
                write!(f, "no leader, votes are delayed: {}", describe_problems(problems))
            }
            Self::NoLeaderUnexplained => f.write_str("no leader although a majority responds; the cause is unknown"),
            Self::NoLeader { not_reporting } if not_reporting.is_empty() => {
                f.write_str("no leader, an election is due")
            }
            Self::NoLeader { not_reporting } => {
                write!(f, "no leader, and no data from {}", format_node_ids(not_reporting))
            }
            Self::Committed { index } => write!(f, "entry {index} is committed"),
            Self::NotWritten { index, last } => write!(f, "there is no entry {index} yet, the last is {last}"),
            Self::NotReplicated { voter_set, index, have, needed, problems } => {
                write!(
                    f,
                    "entry {index} is on {have} of {needed} disks needed{}{}",
                    voter_set_suffix(*voter_set),
                    problem_suffix(problems)
                )
            }
            Self::EarlierTerm { index, term, term_start, have, needed, problems } => {
                write!(
                    f,
                    "entry {index} of term {term} commits only with entry {term_start}, the first of this term (§5.4.2), "
                )?;
                write!(f, "which is on {have} of {needed} disks needed{}", problem_suffix(problems))
            }
            Self::Committing { index } => write!(f, "entry {index} is on enough disks and about to be committed"),
            Self::Replaced { index, node, by, term, is_gone } => {
                let who = by.map_or_else(|| "another leader".to_owned(), |by| by.to_string());
                let replaced = if *is_gone { "replaced it" } else { "will replace it" };
                write!(f, "entry {index} of {node} was never committed: {who} {replaced} in term {term}")
            }
            Self::Deposed { node, term, leader, newer, from } => {
                write!(f, "{node} leads term {term} and does not know yet that {leader} leads term {newer}")?;
                from.map_or(Ok(()), |from| write!(f, "; its entries starting at {from} will be replaced"))
            }
            Self::TwoLeaders { leader, term, stale } => {
                write!(f, "{leader} leads term {term}")?;
                for (node, term, left) in stale {
                    write!(f, "; {node} still acts as leader of term {term}, cannot commit, and steps down ")?;
                    if *left == ClusterDuration::ZERO {
                        f.write_str("when it sees the newer term")?;
                    } else {
                        write!(f, "within {}", age(*left))?;
                    }
                }
                Ok(())
            }
            Self::ReadsNeedCommit { leader, term } => {
                write!(f, "reads wait until {leader} has committed the first entry of term {term} (§8)")
            }
            Self::ReadsOk { waiting: 0 } => f.write_str("reads succeed"),
            Self::ReadsOk { waiting } => write!(f, "reads succeed, {waiting} in progress"),
            Self::Busy { leader, bytes, problems } => {
                write!(
                    f,
                    "{leader} refuses commands while {} wait to be committed or applied{}",
                    size(*bytes),
                    problem_suffix(problems)
                )
            }
            Self::TransferInProgress { leader, to } => {
                write!(f, "commands wait while {leader} transfers leadership to {to}")
            }
            Self::MembershipChanging { index } => {
                write!(f, "commands are accepted; members can change again when entry {index} is committed")
            }
            Self::CommandsAccepted => f.write_str("commands are accepted"),
            Self::LeaderFlapping { times, within, cause: reason, problems, handovers } => {
                write!(f, "leadership moved {times} times in {}", age(*within))?;
                if handovers.len() == *times {
                    return write!(f, ", each time {}", describe_handovers(handovers));
                }
                reason.map_or(Ok(()), |reason| write!(f, ", mostly because {}", describe_step_down(reason)))?;
                f.write_str(&problem_suffix(problems))?;
                if handovers.is_empty() {
                    return Ok(());
                }
                write!(f, "; {} it moved {}", counted(handovers.len(), "time", "times"), describe_handovers(handovers))
            }
            Self::LeaderStable { leader, lasted, at_least, counted: changes, handover } => {
                write!(f, "{leader} has led for {}{}", if *at_least { "at least " } else { "" }, age(*lasted))?;
                handover.map_or(Ok(()), |handover| write!(f, ", since {handover}"))?;
                changes.map_or(Ok(()), |(times, within)| {
                    let times = counted(times as usize, "change", "changes");
                    write!(f, "; a member has seen {times} of leader in the {} since it started", age(within))
                })
            }
            Self::FaultTolerance { spare: 0, critical } if critical.is_empty() => {
                f.write_str("writes are already stalled")
            }
            Self::FaultTolerance { spare: 0, critical } => {
                write!(f, "writes stop if any of {} fails", format_node_ids(critical))
            }
            Self::FaultTolerance { spare, .. } => {
                write!(f, "{} may fail before writes stop", counted(*spare, "more node", "more nodes"))
            }
            Self::Interrupted { outage, cause, is_lower_bound: true } => {
                write!(f, "writes stopped for at least {}: {cause}", duration(outage.duration))
            }
            Self::Interrupted { outage, cause: reason, .. } => write!(f, "writes stopped {outage}: {reason}"),
            Self::LoggedOutage(outage) => {
                write!(f, "{}: {}", crate::model::narrate::describe_leaderless(outage.at_least), outage.cause)
            }
            Self::Incidents { cost, texts } => write!(f, "{}: {}", cost.words(), texts.join("; ")),
            Self::HandedOver { from, to } => write!(f, "{from} handed its leadership over to {to}"),
            Self::LeaderLost { leader, problems } if problems.is_empty() => write!(f, "{leader} lost its leadership"),
            Self::LeaderLost { problems, .. } => write!(f, "the leader was lost{}", problem_suffix(problems)),
            Self::InterruptedEarlier { at_least, ended_ago, old_leader, cause, new_leader, term } => {
                let length = if *at_least > ClusterDuration::ZERO {
                    format!(" for at least {}", age(*at_least))
                } else {
                    String::new()
                };
                write!(f, "writes stopped{length}, until {new_leader} won term {term} {} ago: ", age(*ended_ago))?;
                match cause {
                    Some(reason) => write!(f, "{old_leader} stepped down because {}", describe_step_down(*reason)),
                    None => write!(f, "the leader {old_leader} stopped or was unreachable"),
                }
            }
            Self::NeverInterrupted { lasted, has_journals } => {
                let earlier = if *has_journals { ", and the journals show no unplanned election" } else { "" };
                write!(f, "writes were not interrupted in the {} observed{earlier}", age(*lasted))
            }
            Self::LinkOpen { from, to, round_trip: None } => write!(f, "{from} reaches {to}"),
            Self::LinkOpen { from, to, round_trip: Some(round_trip) } => {
                write!(f, "{from} reaches {to}, round trip {}", duration(*round_trip))
            }
            Self::LinkUnknown { from, to } => {
                write!(f, "it is unknown whether {from} reaches {to}: no messages were counted on that link")
            }
            Self::LeaderNotReporting { leader: Some(leader) } => {
                write!(f, "{leader} leads but does not report to this console")
            }
            Self::LeaderNotReporting { leader: None } => f.write_str("the leader does not report to this console"),
            Self::NodeBehind { problems } => f.write_str(&describe_problems(problems)),
        }
    }
}
