//! Verifies that a fault took effect, and that it ended after it was undone.
//!
//! Both checks rely on what the nodes measured, never on the response to the request that injected
//! or undid the fault. An unverified fault makes its step inconclusive.
//!
//! | fault | evidence that it took effect |
//! | --- | --- |
//! | `crash leader` | The node was down, and then restarted or was removed. |
//! | `fail-disk n2`, `fill-disk n2` | The same, and the node reported the disk as the cause. |
//! | `pause follower` | The node sent no reports. |
//! | `isolate leader`, `partition leader,follower`, `cut follower>leader` | Receivers counted no messages on previously active links. |
//! | `delay leader 80ms jitter 20ms` | Round-trip times rose by the expected amount, within 20%. |
//! | `loss all 5%`, `duplicate n2 10%` | That share of link probes was lost or duplicated, within 30% or sampling error. |
//! | `reorder all 5%` | At least a quarter of that share of link probes arrived out of order. |
//! | `bandwidth follower 4kB/s` | A previously busier link was saturated at the limit, and its probe rate shows that the nodes applied it. |
//! | `corrupt n2 1%` | Receivers detected and discarded corrupt messages. |
//! | `slow-disk leader 80ms`, `stall-disk leader` | In half of the samples, a write had been waiting for at least a quarter of the delay. |
//! | `skew-clock follower 2`, `skew-clock leader 1/2` | The node's clock ran at that rate relative to the console's, within 15%. |
//! | `flip-byte follower log`, `flip-byte follower snapshot` | The node detected the corruption at startup. |
//! | `overload 10x` | The commit rate more than doubled, or the leader queued requests or rejected them as busy. |
//!
//! On etcd and NATS, a cut is verified by the receivers' byte counters, a crash by the process
//! start time, and a delay by client latency. On Vault, Nomad and Consul, a crashed member must
//! refuse connections and then return.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::Serialize;

use crate::diagnosis::{self, Presence};
use crate::drill::PACE;
use crate::drill::report::measured::per_second;
use crate::drill::spec::fault::StepFault;
use crate::model::process::Process;
use crate::model::{
    ClockRate, ClusterView, HaltReason, LinkMeasurements, LinkRule, Links, NodeView, Operation, ProbeCounts, RunState,
    Target,
};
use crate::raft::{Epoch, NodeId};
use crate::transport::faults::Rules;
use crate::util::time::{ClusterDuration, ClusterTime, whole_micros};
use crate::util::units::{counted, duration, size};

/// The observable effect that a fault should have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum FaultClaim {
    /// No messages pass on these directed links.
    Cut(Vec<(NodeId, NodeId)>),
    /// These nodes are down.
    Down(Vec<NodeId>),
    /// These nodes halt for the given cause.
    Halted(Vec<NodeId>, HaltReason),
    /// These nodes are paused.
    Paused(Vec<NodeId>),
    /// Disk writes on these nodes are delayed by the given time.
    SlowDisk(Vec<NodeId>, ClusterDuration),
    /// The clocks of these nodes run at the given rate.
    Clock(Vec<NodeId>, ClockRate),
    /// The data on the disks of these nodes is corrupt.
    Damaged(Vec<NodeId>),
    /// The cluster receives far more requests than usual.
    Overload,
    /// Messages on these directed links are degraded as the `LinkRule` describes.
    Degraded(Vec<(NodeId, NodeId)>, LinkRule),
}

/// The minimum duration needed to verify a degraded link or a skewed clock.
const MIN_SAMPLING: Duration = Duration::from_secs(3);

/// A link probe is overdue after this long. Nodes send one probe per second.
const PROBE_DUE: ClusterDuration = ClusterDuration::from_millis(1_500);

/// The shortest mean time between probes on a normal link. Nodes probe faster only while the link
/// has a fault rule.
const MIN_NORMAL_PROBE_INTERVAL: ClusterDuration = ClusterDuration::from_millis(200);

/// The minimum number of round trips needed to verify a delay.
const ROUND_TRIPS_MIN: u64 = 10;

/// The increase in round-trip time that thread scheduling alone can cause.
const NOISE: Duration = Duration::from_millis(20);

/// The leader's queue length indicates an overload once it reaches `OVERLOAD_FACTOR` times its
/// baseline plus this many requests.
const OVERLOAD_QUEUE_MARGIN: u64 = 4;
/// The factor by which an overload must raise the leader's queue length or the commit rate.
const OVERLOAD_FACTOR: u64 = 2;
/// To show an overload, commits per second must exceed `OVERLOAD_FACTOR` times their baseline by
/// more than this.
const OVERLOAD_COMMIT_MARGIN: u64 = 50;

/// The result of verifying a fault.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct FaultProof {
    #[serde(rename = "proved")]
    pub verified: bool,
    /// A description of the measurements.
    pub evidence: String,
}

impl FaultProof {
    const fn found(evidence: String) -> Self {
        Self { verified: true, evidence }
    }

    /// The measurements do not show the fault.
    pub(crate) fn missing(evidence: impl Into<String>) -> Self {
        Self { verified: false, evidence: evidence.into() }
    }

    const fn found_if(verified: bool, evidence: String) -> Self {
        Self { verified, evidence }
    }
}

/// The measurements taken before, during and after a fault.
#[derive(Clone, Debug, Default)]
pub(crate) struct Measurements {
    /// The readings at the start of the step, which are used to compute baseline rates.
    pub long_before: BTreeMap<NodeId, Reading>,
    /// The readings just before the fault was injected.
    pub before: BTreeMap<NodeId, Reading>,
    /// The time between the two readings that were taken before the fault was injected.
    pub baseline_duration: Duration,
    /// The readings just after the fault was injected.
    pub early: BTreeMap<NodeId, Reading>,
    /// The readings just before the fault was undone.
    pub late: BTreeMap<NodeId, Reading>,
    /// The real time between the `early` and `late` readings.
    pub duration: Duration,
    /// The cluster time between the `early` and `late` readings.
    pub cluster_duration: ClusterDuration,
    /// The readings after the cluster recovered.
    pub after: BTreeMap<NodeId, Reading>,
    /// The nodes that refused connections during the fault.
    pub closed: BTreeSet<NodeId>,
    /// Samples of the leader's queue length, before and during the fault.
    pub queues: [Vec<u64>; 2],
    /// How much higher the clients' median latency was at the end than in the baseline.
    pub slowdown: Option<Duration>,
    /// Whether the leader refused requests as busy during the fault.
    pub was_busy: bool,
    /// For each node, samples of the age of its oldest unsynced write during the fault.
    pub write_waits: BTreeMap<NodeId, Vec<Duration>>,
}

/// The parts of a node's report that are needed to verify faults.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Reading {
    epoch: Option<Epoch>,
    is_down: bool,
    is_leader: bool,
    /// Whether the node runs an external engine. Such a node reports traffic in bytes instead of
    /// messages, and sends no link probes.
    counts_bytes: bool,
    process: Option<Process>,
    /// Whether the node responds, but is out of contact with the leader.
    is_leaderless: bool,
    /// The leader that the node names.
    leader: Option<NodeId>,
    halt_cause: Option<HaltReason>,
    /// What the node found damaged when it started.
    damage: Option<String>,
    /// The time on the node's own clock.
    clock: ClusterTime,
    commit: Option<u64>,
    /// The age of the node's last report, or `None` for an in-process node.
    age: Option<Duration>,
    /// The number of messages received from each peer, or bytes for an external engine.
    received: BTreeMap<NodeId, u64>,
    /// The number of malformed messages that the node discarded.
    malformed: Option<u64>,
    /// The probe statistics for the link from each peer.
    probed: BTreeMap<NodeId, ProbedLink>,
}

impl Reading {
    /// Returns whether the node has restarted since `earlier`, or `None` if that is unknown.
    fn has_restarted(&self, earlier: &Self) -> Option<bool> {
        Some(self.process?.differs_from(earlier.process?))
    }
}

impl Measurements {
    fn counts_bytes(&self) -> bool {
        self.late.values().any(|reading| reading.counts_bytes)
    }

    /// Returns whether the members report their start times and count their traffic.
    fn has_counters(&self) -> bool {
        !self.counts_bytes() || self.before.values().any(|reading| reading.process.is_some())
    }
}

/// A node's probe statistics for the link from one peer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct ProbedLink {
    counts: ProbeCounts,
    round_trip: Option<ClusterDuration>,
    /// Whether a probe has arrived recently.
    is_alive: bool,
}

fn probed(link: &LinkMeasurements, now: ClusterTime) -> ProbedLink {
    let last_received = link.last_received;
    let is_alive = last_received.is_some_and(|at| now.since(at) < PROBE_DUE);
    ProbedLink { counts: link.counts, round_trip: link.round_trip, is_alive }
}

/// Takes a reading of every node.
pub(crate) fn take_readings(view: &ClusterView) -> BTreeMap<NodeId, Reading> {
    let reading = |node: &NodeView| {
        let traffic = node.native.as_ref().and_then(|native| native.traffic.as_ref());
        let polling = node.vitals.polling.as_ref();
        let timeout = node.vitals.election_timeout.unwrap_or(ClusterDuration::MAX);
        let misses_leader = node.vitals.since_leader.is_some_and(|since| since / 2 > timeout)
            || matches!(diagnosis::presence(view, node), Presence::Silent { .. });
        let messages = traffic.iter().flat_map(|traffic| &traffic.peers).map(|peer| (peer.id, peer.received));
        let bytes =
            node.vitals.traffic.iter().filter(|_| polling.is_some()).map(|link| (link.peer, link.received_bytes));
        let clock = node.reported_at;
        let reading = Reading {
            is_leader: view.leader().is_some_and(|leader| leader.id == node.id),
            counts_bytes: polling.is_some(),
            process: Process::of(node),
            is_leaderless: node.is_running() && !node.is_stale() && !node.is_leader() && misses_leader,
            leader: node.leader,
            epoch: node.status().map(|status| status.epoch),
            is_down: matches!(
                node.run_state,
                RunState::Crashed { .. } | RunState::Halted { .. } | RunState::Unreachable { .. }
            ),
            halt_cause: node.run_state.halt_cause(),
            damage: node.native.as_ref().and_then(|native| native.damage.clone()),
            clock,
            commit: node.commit.map(|index| index.0),
            age: node.connection.as_ref().and_then(|reach| reach.age),
            received: messages.chain(bytes).collect(),
            malformed: traffic.map(|traffic| traffic.malformed),
            probed: node.environment.links.iter().map(|link| (link.peer, probed(link, clock))).collect(),
        };
        (node.id, reading)
    };
    view.nodes.iter().map(reading).collect()
}

/// Returns the leader's queue length, and whether it recently refused a request as busy.
pub(crate) fn leader_queue(view: &ClusterView) -> Option<(u64, bool)> {
    let native = view.leader()?.native.as_ref()?;
    let entries = native.status.last.index.0.saturating_sub(native.status.commit.0);
    Some((entries + native.status.pending_reads as u64, native.metrics.recent.is_busy))
}

impl FaultClaim {
    /// Returns the expected effect of a step's fault, or an error if it cannot be verified.
    pub(crate) fn from_fault(fault: &StepFault, members: &[NodeId]) -> Result<Self, String> {
        match fault {
            StepFault::Operation(operation) => Self::from_operation(operation, members),
            StepFault::Overload(_) => Ok(Self::Overload),
        }
    }

    /// Returns the expected effect of an operation, or an error if it cannot be verified. Roles
    /// must already be resolved to node ids.
    pub(crate) fn from_operation(operation: &Operation, members: &[NodeId]) -> Result<Self, String> {
        let nodes = |target: &Target| match target {
            Target::Node(node) => Ok(vec![*node]),
            Target::All => Ok(members.to_vec()),
            Target::Leader => Err("there is no leader".to_owned()),
        };
        let cut = |change: &dyn Fn(&mut Rules)| {
            let mut rules = Rules::new(members.iter().copied(), 0);
            change(&mut rules);
            let pairs = members.iter().flat_map(|from| members.iter().map(move |to| (*from, *to)));
            Self::Cut(pairs.filter(|(from, to)| from != to && rules.is_cut(*from, *to)).collect())
        };
        let all = LinkRule::Cut { kind: None };
        match operation {
            Operation::Crash(target) => nodes(target).map(Self::Down),
            Operation::FailDisk(target) => Ok(Self::Halted(nodes(target)?, HaltReason::Injected)),
            Operation::FillDisk(target) => Ok(Self::Halted(nodes(target)?, HaltReason::InjectedNoSpace)),
            Operation::Pause(target) => nodes(target).map(Self::Paused),
            Operation::SlowDisk { node, delay } if !delay.is_zero() => {
                nodes(node).map(|nodes| Self::SlowDisk(nodes, *delay))
            }
            Operation::SkewClock { node, rate } if *rate != ClockRate::NORMAL => {
                nodes(node).map(|nodes| Self::Clock(nodes, *rate))
            }
            Operation::FlipByte { node, .. } => Ok(Self::Damaged(vec![*node])),
            Operation::Isolate(target) => {
                let nodes = nodes(target)?;
                Ok(cut(&|rules| nodes.iter().for_each(|node| rules.set(Links::Of(*node), all))))
            }
            Operation::Partition(groups) => {
                let mut groups = groups.clone();
                if let [one] = groups.as_slice() {
                    // If the partition lists only one group, all other members form a second group.
                    let rest = members.iter().copied().filter(|node| !one.contains(node)).collect();
                    groups.push(rest);
                }
                Ok(cut(&|rules| rules.partition(&groups)))
            }
            Operation::Link { links, rule } if *rule == all => Ok(cut(&|rules| rules.set(*links, all))),
            Operation::Link { links, rule } if degrades(*rule) => {
                let mut rules = Rules::new(members.iter().copied(), 0);
                rules.set(*links, *rule);
                let ends = |(links, _)| if let Links::One { from, to } = links { Some((from, to)) } else { None };
                Ok(Self::Degraded(rules.list().filter_map(ends).collect(), *rule))
            }
            _ => Err("drills cannot verify this fault: use crash, pause, isolate, partition, cut without a type, \
                 delay, loss, duplicate, reorder, corrupt, bandwidth, slow-disk, stall-disk, fill-disk, \
                 fail-disk, skew-clock, flip-byte or overload"
                .to_owned()),
        }
    }

    /// Combines all `Cut` claims into one, and keeps the other claims.
    pub(crate) fn merged(claims: Vec<Self>) -> Vec<Self> {
        let mut cut = Vec::new();
        let mut merged = Vec::new();
        for claim in claims {
            if let Self::Cut(links) = claim { cut.extend(links) } else { merged.push(claim) }
        }
        cut.sort_unstable();
        cut.dedup();
        merged.extend((!cut.is_empty()).then_some(Self::Cut(cut)));
        merged
    }

    /// Returns the nodes that `operation` targets, in the order in which it names them.
    pub(crate) fn targets(operation: &Operation, members: &[NodeId]) -> Vec<NodeId> {
        match operation {
            Operation::Partition(groups) => groups.first().cloned().unwrap_or_default(),
            Operation::Link { links: Links::One { from, .. } | Links::Between(from, _) | Links::Of(from), .. } => {
                vec![*from]
            }
            Operation::Crash(Target::Node(node))
            | Operation::FailDisk(Target::Node(node))
            | Operation::FillDisk(Target::Node(node))
            | Operation::Pause(Target::Node(node))
            | Operation::Isolate(Target::Node(node))
            | Operation::SlowDisk { node: Target::Node(node), .. }
            | Operation::SkewClock { node: Target::Node(node), .. }
            | Operation::FlipByte { node, .. } => vec![*node],
            _ => members.to_vec(),
        }
    }

    /// Returns the nodes that the fault stops.
    pub(crate) fn stopped(&self) -> &[NodeId] {
        match self {
            Self::Down(nodes) | Self::Halted(nodes, _) | Self::Paused(nodes) => nodes,
            Self::Cut(_)
            | Self::SlowDisk(..)
            | Self::Clock(..)
            | Self::Damaged(_)
            | Self::Overload
            | Self::Degraded(..) => &[],
        }
    }

    /// Returns how long the fault must last to be verifiable.
    pub(crate) const fn min_duration(&self) -> Duration {
        if matches!(self, Self::Degraded(..) | Self::Clock(..)) { MIN_SAMPLING } else { Duration::ZERO }
    }

    /// Checks whether the measurements show the expected effect.
    pub(crate) fn verify(&self, measured: &Measurements) -> FaultProof {
        match self {
            Self::Cut(links) if !measured.has_counters() => verify_leader_loss(links, measured),
            Self::Cut(links) => verify_cut(links, measured),
            Self::Down(nodes) => verify_down(nodes, measured),
            Self::Halted(nodes, cause) => verify_halt(nodes, *cause, measured),
            Self::Paused(nodes) => verify_paused(nodes, measured),
            Self::SlowDisk(nodes, delay) => verify_slow_disk(nodes, *delay, measured),
            Self::Clock(nodes, rate) => verify_clock_skew(nodes, *rate, measured),
            Self::Damaged(nodes) => verify_disk_corruption(nodes, measured),
            Self::Overload => verify_overload(measured),
            Self::Degraded(_, LinkRule::Delay { delay_us, .. }) if measured.counts_bytes() => {
                verify_client_latency(ClusterDuration::from_micros(*delay_us), measured)
            }
            Self::Degraded(links, LinkRule::Delay { delay_us, jitter_us }) => {
                let delay = ClusterDuration::from_micros(*delay_us);
                let jitter = ClusterDuration::from_micros(*jitter_us);
                verify_delay(links, delay, jitter, measured)
            }
            Self::Degraded(links, LinkRule::Bandwidth { bytes_per_second }) => {
                verify_bandwidth(links, *bytes_per_second, measured)
            }
            Self::Degraded(links, LinkRule::Corrupt { .. }) => verify_message_corruption(links, measured),
            Self::Degraded(links, rule) => verify_probe_share(links, *rule, measured),
        }
    }
}

/// Returns the traffic that `to` received from `from` between the `first` and `last` readings, or
/// `None` if it is unknown.
fn arrived(
    (from, to): (NodeId, NodeId),
    first: &BTreeMap<NodeId, Reading>,
    last: &BTreeMap<NodeId, Reading>,
) -> Option<u64> {
    let first = first.get(&to)?;
    let last = last.get(&to)?;
    if last.is_down || last.has_restarted(first)? {
        return None;
    }
    let count = |reading: &Reading| reading.received.get(&from).copied().unwrap_or(0);
    Some(count(last).saturating_sub(count(first)))
}

/// Verifies that nothing arrived on the cut links. At least one link must have been in use before,
/// because silence on an idle link proves nothing.
fn verify_cut(links: &[(NodeId, NodeId)], measured: &Measurements) -> FaultProof {
    let mut used = 0;
    let mut before = 0;
    let (unit, units) = if measured.counts_bytes() { ("byte", "bytes") } else { ("message", "messages") };
    for link in links {
        let (from, to) = *link;
        match arrived(*link, &measured.early, &measured.late) {
            Some(0) => {}
            Some(count) => {
                return FaultProof::missing(format!(
                    "{count} {units} from {from} reached {to} although the link was cut"
                ));
            }
            // A hook's fault may also disconnect `to` from the console, so its counts are
            // unavailable. If the reverse link is cut too, rely on that link for the evidence.
            None if links.contains(&(to, from)) && measured.late.get(&to).is_some_and(|reading| reading.is_down) => {
                continue;
            }
            None => return FaultProof::missing(format!("{to} did not report its traffic from {from}")),
        }
        if let Some(ProbeCounts { arrived: count @ 1.., .. }) = probes_during_fault(*link, measured) {
            return FaultProof::missing(format!("{count} probes from {from} reached {to} although the link was cut"));
        }
        let carried = arrived(*link, &measured.long_before, &measured.before).unwrap_or(0);
        // A link between followers carries no Raft messages, only one probe per second. Count the
        // link as used if those probes were arriving before the cut.
        let is_alive = measured
            .before
            .get(&to)
            .and_then(|reading| reading.probed.get(&from))
            .is_some_and(|reading| reading.is_alive);
        used += usize::from(carried > 0 || (is_alive && measured.duration >= PACE.to_real(PROBE_DUE * 2)));
        before += carried;
    }
    if used == 0 {
        return FaultProof::missing("the links were already idle, so the cut cannot be verified");
    }
    let links = counted(used, "link", "links");
    let before = if before > 0 { counted(before as usize, unit, units) } else { "probes".to_owned() };
    FaultProof::found(format!(
        "no message arrived for {} on {links} that had carried {before}",
        duration(measured.duration)
    ))
}

/// Verifies a cut without traffic counters. A node at one end must still answer the console, and
/// have lost contact with the leader at the other.
fn verify_leader_loss(links: &[(NodeId, NodeId)], measured: &Measurements) -> FaultProof {
    for (from, to) in links {
        if let Some((leader, node)) = measured.late.get(from).zip(measured.late.get(to))
            && leader.is_leader
            && node.is_leaderless
        {
            return FaultProof::found(format!(
                "{to} answered the console but had lost its leader, while {from} led the others"
            ));
        }
    }
    let message = "no member was seen to lose its leader. The target must stay reachable from the console, \
                   and `ttl` must cover an election";
    FaultProof::missing(message)
}

/// Verifies that each node was down, and was later restarted or removed.
fn verify_down(nodes: &[NodeId], measured: &Measurements) -> FaultProof {
    let mut evidence = Vec::new();
    for node in nodes {
        let was_down = |readings: &BTreeMap<NodeId, Reading>| readings.get(node).is_some_and(|reading| reading.is_down);
        if !was_down(&measured.early) && !was_down(&measured.late) {
            return FaultProof::missing(format!("{node} was not reported down"));
        }
        if measured.late.contains_key(node) && !was_down(&measured.late) {
            return FaultProof::missing(format!(
                "{node} came back while the fault was active: a supervisor may have restarted it"
            ));
        }
        if !measured.after.contains_key(node) {
            evidence.push(format!("{node} was down until it was removed"));
            continue;
        }
        match measured.after.get(node).zip(measured.before.get(node)) {
            Some((after, before)) if after.has_restarted(before) == Some(true) => {
                let how = after.epoch.map_or_else(
                    || "its process has a new start time".to_owned(),
                    |epoch| format!("epoch {}", epoch.0),
                );
                evidence.push(format!("{node} was down and has restarted ({how})"));
            }
            Some((after, before)) if before.counts_bytes && before.process.is_none() && !after.is_down => {
                if !measured.closed.contains(node) {
                    return FaultProof::missing(format!(
                        "{node} was silent, but refused no connection, so it may have kept running"
                    ));
                }
                evidence.push(format!("{node} refused connections, and then returned"));
            }
            _ => return FaultProof::missing(format!("{node} was reported down, but has not restarted")),
        }
    }
    FaultProof::found(evidence.join("; "))
}

/// Verifies that each node halted for the given cause, and was later restarted or removed.
fn verify_halt(nodes: &[NodeId], expected: HaltReason, measured: &Measurements) -> FaultProof {
    for node in nodes {
        let cause = measured.late.get(node).and_then(|reading| reading.halt_cause);
        let is_expected = if expected.is_full_disk() { HaltReason::is_full_disk } else { HaltReason::is_injected };
        if !cause.is_some_and(is_expected) {
            return FaultProof::missing(format!(
                "{node} did not halt with the expected reason: {}",
                expected.describe()
            ));
        }
    }
    verify_down(nodes, measured)
}

fn verify_paused(nodes: &[NodeId], measured: &Measurements) -> FaultProof {
    let mut evidence = Vec::new();
    for node in nodes {
        match measured.late.get(node).and_then(|reading| reading.age) {
            Some(age) if age >= whole_micros(measured.duration / 2) => {
                evidence.push(format!("{node} reported nothing for {}", duration(age)));
            }
            Some(age) => {
                return FaultProof::missing(format!("{node} sent a report {} before the fault expired", duration(age)));
            }
            None if measured.counts_bytes() && !measured.late.contains_key(node) => {
                evidence.push(format!("{node} was silent until the others dropped it from the cluster"));
            }
            // A node in this process has no reports to age, but its peers count its messages.
            None => {
                let peers = measured.late.keys().filter(|peer| *peer != node);
                let sent = |first, last| peers.clone().filter_map(|to| arrived((*node, *to), first, last)).sum::<u64>();
                let before = sent(&measured.long_before, &measured.before);
                let during = sent(&measured.early, &measured.late);
                let text = format!("{node} sent {during} messages during the fault, and {before} before it");
                if during > 0 || before == 0 {
                    return FaultProof::missing(text);
                }
                evidence.push(text);
            }
        }
    }
    FaultProof::found(evidence.join("; "))
}

/// Verifies that the median wait for a disk write was at least a quarter of the requested delay.
fn verify_slow_disk(nodes: &[NodeId], delay: ClusterDuration, measured: &Measurements) -> FaultProof {
    let mut evidence = Vec::new();
    // Cap the expected delay at the fault's duration, because no longer wait can be observed.
    let wanted = whole_micros(PACE.to_real(delay).min(measured.duration) / 4);
    for node in nodes {
        let Some(median) = measured.write_waits.get(node).and_then(|waits| median(waits)) else {
            return FaultProof::missing(format!("no disk write on {node} was timed"));
        };
        let message = format!("the median wait for a disk write on {node} was {}", duration(median));
        if median < wanted {
            return FaultProof::missing(message);
        }
        evidence.push(message);
    }
    FaultProof::found(evidence.join("; "))
}

/// Verifies that each clock ran within 15% of the requested rate, and closer to it than to normal.
fn verify_clock_skew(nodes: &[NodeId], rate: ClockRate, measured: &Measurements) -> FaultProof {
    let requested = f64::from(rate.node) / f64::from(rate.cluster);
    let mut evidence = Vec::new();
    for node in nodes {
        let clock = |readings: &BTreeMap<NodeId, Reading>| readings.get(node).map(|reading| reading.clock);
        let Some((first, last)) = clock(&measured.early).zip(clock(&measured.late)) else {
            return FaultProof::missing(format!("{node} did not report its clock"));
        };
        let observed = last.since(first).as_micros() as f64 / measured.cluster_duration.as_micros().max(1) as f64;
        let message =
            format!("the clock on {node} ran at {observed:.2} times normal speed (requested: {requested:.2})");
        if (observed - requested).abs() > (requested * 0.15).min((requested - 1.0).abs() / 2.0) {
            return FaultProof::missing(message);
        }
        evidence.push(message);
    }
    FaultProof::found(evidence.join("; "))
}

/// Verifies that each node reported the corruption when it restarted.
fn verify_disk_corruption(nodes: &[NodeId], measured: &Measurements) -> FaultProof {
    let mut evidence = Vec::new();
    for node in nodes {
        let start = |readings: &BTreeMap<NodeId, Reading>| readings.get(node).and_then(|reading| reading.epoch);
        let has_restarted = start(&measured.after) > start(&measured.before);
        let damage = measured.after.get(node).and_then(|after| after.damage.as_ref());
        let (true, Some(note)) = (has_restarted, damage) else {
            return FaultProof::missing(format!("{node} did not report any damage when it started"));
        };
        evidence.push(format!("{node} reported at startup: {note}"));
    }
    FaultProof::found(evidence.join("; "))
}

/// Verifies that the commit rate rose sharply, or that requests were queued or refused.
fn verify_overload(measured: &Measurements) -> FaultProof {
    let mut is_overloaded = false;
    let mut evidence = Vec::new();

    let baseline = commit_rate(&measured.long_before, &measured.before, measured.baseline_duration);
    let committed = commit_rate(&measured.early, &measured.late, measured.duration);
    if let (Some(baseline), Some(committed)) = (baseline, committed) {
        is_overloaded |= committed > OVERLOAD_FACTOR * baseline + OVERLOAD_COMMIT_MARGIN;
        evidence.push(format!("{committed} entries per second were committed (baseline: {baseline})"));
    }

    // Only raft-tui's own nodes report a queue.
    if let [Some(before), Some(during)] = measured.queues.each_ref().map(|samples| median(samples)) {
        is_overloaded |= during >= OVERLOAD_FACTOR * before + OVERLOAD_QUEUE_MARGIN;
        evidence.push(format!("the leader's median queue was {during} requests (baseline: {before})"));
    }

    if measured.was_busy {
        is_overloaded = true;
        evidence.push("some requests were refused as busy".to_owned());
    }

    if evidence.is_empty() {
        return FaultProof::missing("no node reported its commits or its queue, both before and during the fault");
    }
    FaultProof::found_if(is_overloaded, evidence.join("; "))
}

/// Returns how many entries were committed per second between two readings, or `None` if that is unknown.
fn commit_rate(first: &BTreeMap<NodeId, Reading>, last: &BTreeMap<NodeId, Reading>, took: Duration) -> Option<u64> {
    let highest = |readings: &BTreeMap<NodeId, Reading>| readings.values().filter_map(|reading| reading.commit).max();
    Some(per_second(highest(last)?.saturating_sub(highest(first)?), took))
}

fn median<T: Copy + Ord>(samples: &[T]) -> Option<T> {
    let mut sorted = samples.to_vec();
    sorted.sort_unstable();
    sorted.get(sorted.len() / 2).copied()
}

/// Returns whether `rule` affects messages without dropping all of them.
const fn degrades(rule: LinkRule) -> bool {
    match rule {
        LinkRule::Cut { .. } => false,
        LinkRule::Delay { delay_us, jitter_us } => delay_us > 0 || jitter_us > 0,
        LinkRule::Loss { per_million }
        | LinkRule::Duplicate { per_million }
        | LinkRule::Reorder { per_million }
        | LinkRule::Corrupt { per_million } => per_million > 0 && !rule.stops_all(),
        LinkRule::Bandwidth { bytes_per_second } => bytes_per_second > 0,
    }
}

/// Returns a link's probe counts during the fault, or `None` if the receiver reports none.
fn probes_during_fault((from, to): (NodeId, NodeId), measured: &Measurements) -> Option<ProbeCounts> {
    let counts = |readings: &BTreeMap<NodeId, Reading>| Some(readings.get(&to)?.probed.get(&from)?.counts);
    let first = counts(&measured.early)?;
    let last = counts(&measured.late)?;
    let delta = |field: fn(&ProbeCounts) -> u64| field(&last).saturating_sub(field(&first));
    Some(ProbeCounts {
        sent: delta(|counts| counts.sent),
        arrived: delta(|counts| counts.arrived),
        duplicated: delta(|counts| counts.duplicated),
        reordered: delta(|counts| counts.reordered),
        round_trips: delta(|counts| counts.round_trips),
        round_trips_us: delta(|counts| counts.round_trips_us),
        message_bytes: delta(|counts| counts.message_bytes),
    })
}

/// Returns whether a link was probed at the higher rate that nodes use during a fault.
fn is_probed_often(sent: u64, lasted: Duration) -> bool {
    MIN_NORMAL_PROBE_INTERVAL * sent > PACE.to_cluster(lasted)
}

/// Verifies a link delay by checking that the clients' latency rose. This is used for external
/// engines, which have no link probes.
fn verify_client_latency(delay: ClusterDuration, measured: &Measurements) -> FaultProof {
    let Some(slowdown) = measured.slowdown else { return FaultProof::missing("the clients measured no latency") };
    FaultProof::found_if(
        slowdown >= PACE.to_real(delay * 4 / 5),
        format!("the clients' median latency rose by {}, with a delay of {}", duration(slowdown), duration(delay)),
    )
}

/// Verifies that each pair's round-trip time grew by the requested delay, within 20%.
fn verify_delay(
    links: &[(NodeId, NodeId)],
    delay: ClusterDuration,
    jitter: ClusterDuration,
    measured: &Measurements,
) -> FaultProof {
    let pairs: BTreeSet<_> = links.iter().map(|(from, to)| (*from.min(to), *from.max(to))).collect();
    let noise = PACE.to_cluster(NOISE);
    let mut min = ClusterDuration::MAX;
    let mut max = ClusterDuration::ZERO;
    for (one, other) in pairs {
        let both = [(one, other), (other, one)];
        let trips: Vec<_> = both.iter().filter_map(|link| probes_during_fault(*link, measured)).collect();
        let count: u64 = trips.iter().map(|counts| counts.round_trips).sum();
        if count < ROUND_TRIPS_MIN {
            return FaultProof::missing(format!("{one} and {other} measured too few round trips ({count})"));
        }
        let total: ClusterDuration =
            trips.iter().map(|counts| ClusterDuration::from_micros(counts.round_trips_us)).sum();
        let mean = total / count;
        let last = |(from, to): &(NodeId, NodeId)| measured.before.get(to)?.probed.get(from)?.round_trip;
        let grown = mean.saturating_sub(both.iter().find_map(last).unwrap_or_default());
        let directions = links.iter().filter(|link| both.contains(link)).count() as u64;
        let wanted = (delay * directions * 4 / 5, (delay + jitter) * directions * 6 / 5 + noise);
        if !(wanted.0..=wanted.1).contains(&grown) {
            let grown = duration(grown);
            let requested = duration(delay * directions);
            return FaultProof::missing(format!(
                "round trips between {one} and {other} took {grown} longer (requested: {requested})"
            ));
        }
        min = min.min(grown);
        max = max.max(grown);
    }
    let min = duration(min);
    let max = duration(max);
    FaultProof::found(format!("round trips on {} took {min} to {max} longer", counted(links.len(), "link", "links")))
}

/// Verifies that the busiest link was saturated at the bandwidth limit, and had exceeded the limit
/// before the fault.
fn verify_bandwidth(links: &[(NodeId, NodeId)], limit: u64, measured: &Measurements) -> FaultProof {
    let bytes = |readings: &BTreeMap<NodeId, Reading>, (from, to): (NodeId, NodeId)| {
        Some(readings.get(&to)?.probed.get(&from)?.counts.message_bytes)
    };
    let speeds = |link: &(NodeId, NodeId)| {
        let before = bytes(&measured.before, *link)?.saturating_sub(bytes(&measured.long_before, *link)?);
        let during = probes_during_fault(*link, measured)?.message_bytes;
        Some((per_second(during, measured.duration), per_second(before, measured.baseline_duration), *link))
    };
    let Some((max, before, (from, to))) = links.iter().filter_map(speeds).max() else {
        return FaultProof::missing("no node reported its incoming traffic");
    };
    let [most_shown, before_shown, requested] = [max, before, limit].map(size);
    let message = format!("{from}>{to} carried {most_shown} per second (baseline: {before_shown}, limit: {requested})");
    if before < limit / 5 * 6 || max < limit / 2 {
        return FaultProof::missing(format!("{message}: the load is too low to reach the limit"));
    }
    // Low traffic does not prove the bandwidth limit, because a busy host can cause it too. Nodes
    // probe a link more often while it has a fault, so also check the probe rate. Probes can be
    // held up behind other messages, so use the direction with the higher rate.
    let sent =
        [(from, to), (to, from)].into_iter().filter_map(|link| Some(probes_during_fault(link, measured)?.sent)).max();
    if !is_probed_often(sent.unwrap_or(0), measured.duration) {
        return FaultProof::missing(format!("{message}, but {from} and {to} probed the link as if it had no fault"));
    }
    FaultProof::found_if(max <= limit / 5 * 6, message)
}

/// Verifies that the receivers discarded corrupt messages during the fault, and none before it.
fn verify_message_corruption(links: &[(NodeId, NodeId)], measured: &Measurements) -> FaultProof {
    let receivers: BTreeSet<_> = links.iter().map(|(_, to)| to).collect();
    let mut before = 0;
    let mut during = 0;
    for node in receivers {
        let discarded = |first: &BTreeMap<NodeId, Reading>, last: &BTreeMap<NodeId, Reading>| {
            Some(last.get(node)?.malformed?.saturating_sub(first.get(node)?.malformed?))
        };
        let (Some(earlier), Some(later)) =
            (discarded(&measured.long_before, &measured.before), discarded(&measured.early, &measured.late))
        else {
            return FaultProof::missing(format!("{node} did not report how many messages it discarded"));
        };
        before += earlier;
        during += later;
    }

    let messages = counted(during as usize, "message", "messages");
    if before > 0 {
        return FaultProof::missing(format!(
            "receivers had already discarded {before} before the fault, and discarded {messages} during it"
        ));
    }
    FaultProof::found_if(during > 0, format!("receivers discarded {messages} corrupted in transit"))
}

/// Verifies that the share of lost, duplicated or reordered probes matches the rule, within 30% or
/// three standard deviations.
fn verify_probe_share(links: &[(NodeId, NodeId)], rule: LinkRule, measured: &Measurements) -> FaultProof {
    let mut all = ProbeCounts::default();
    for link in links {
        let Some(counts) = probes_during_fault(*link, measured) else {
            return FaultProof::missing(format!("{} did not count the probes from {}", link.1, link.0));
        };
        all.sent += counts.sent;
        all.arrived += counts.arrived;
        all.duplicated += counts.duplicated;
        all.reordered += counts.reordered;
    }
    let (effect, affected, total, requested) = match rule {
        LinkRule::Loss { per_million } => ("were lost", all.sent.saturating_sub(all.arrived), all.sent, per_million),
        LinkRule::Duplicate { per_million } => ("arrived twice", all.duplicated, all.arrived, per_million),
        LinkRule::Reorder { per_million } => ("were reordered", all.reordered, all.arrived, per_million),
        LinkRule::Cut { .. } | LinkRule::Delay { .. } | LinkRule::Corrupt { .. } | LinkRule::Bandwidth { .. } => {
            return FaultProof::missing("this fault has no percentage to verify");
        }
    };
    let requested = f64::from(requested) / 1e6;
    let observed = affected as f64 / total.max(1) as f64;
    let by_chance = 3.0 * (requested * (1.0 - requested) / total.max(1) as f64).sqrt();
    let message = format!(
        "{affected} of {total} probes {effect}: {:.1}% (requested: {:.1}%)",
        observed * 100.0,
        requested * 100.0
    );
    if by_chance >= requested {
        return FaultProof::missing(format!("{message}; too few samples, so the fault must last longer"));
    }
    // The reorder rule works by delaying probes. A delayed probe arrives out of order only if the
    // next one overtakes it, so accept a lower share than `requested`.
    let min = if matches!(rule, LinkRule::Reorder { .. }) {
        requested / 4.0
    } else {
        requested - by_chance.max(requested * 0.3)
    };
    FaultProof::found_if(observed >= min && observed <= requested + by_chance.max(requested * 0.3), message)
}

impl FaultClaim {
    /// Returns whether a measurement must confirm that the fault has ended. Link, slow-disk and
    /// clock faults need one. The others have ended once the node is back.
    pub(crate) const fn needs_heal_check(&self) -> bool {
        matches!(self, Self::Cut(_) | Self::Degraded(..) | Self::SlowDisk(..) | Self::Clock(..))
    }

    /// Returns evidence that the fault is still active, or `None` if it has ended. The `early` and
    /// `late` readings must be from after the fault was undone.
    pub(crate) fn remaining_effect(&self, measured: &Measurements) -> Option<String> {
        match self {
            Self::Cut(links) => links.iter().find_map(|link| still_cut(*link, measured)),
            Self::Degraded(..) if measured.counts_bytes() => {
                Some(self.verify(measured)).filter(|item| item.verified).map(|item| item.evidence)
            }
            Self::Degraded(links, rule) => links.iter().find_map(|link| still_degraded(*link, *rule, measured)),
            Self::SlowDisk(..) | Self::Clock(..) => {
                Some(self.verify(measured)).filter(|item| item.verified).map(|item| item.evidence)
            }
            Self::Down(_) | Self::Halted(..) | Self::Paused(_) | Self::Damaged(_) | Self::Overload => None,
        }
    }
}

/// Returns a link's probe counts since the fault was undone, as `(arrived, sent)`. Returns `None`
/// if the receiver is down or reports no counts.
fn probes_since_undo((from, to): (NodeId, NodeId), measured: &Measurements) -> Option<(u64, u64)> {
    let late = measured.late.get(&to).filter(|late| !late.is_down)?;
    let last = late.probed.get(&from)?.counts;
    // If the receiver has restarted, its counters began again at zero, so ignore the `early`
    // reading.
    let first = measured.early.get(&to).filter(|early| early.epoch == late.epoch);
    let first = first.and_then(|early| early.probed.get(&from)).map_or_default(|item| item.counts);
    Some((last.arrived.saturating_sub(first.arrived), last.sent.saturating_sub(first.sent)))
}

fn still_cut(link: (NodeId, NodeId), measured: &Measurements) -> Option<String> {
    let (from, to) = link;
    let ends = [measured.late.get(&from).filter(|item| !item.is_down)?, measured.late.get(&to)?];
    if measured.counts_bytes() {
        // On an external engine, only links to and from the leader carry traffic. Silence on other
        // links does not indicate a cut.
        if !measured.late.values().any(|reading| reading.is_leader) {
            return Some("there is no leader whose messages could show that the links work".to_owned());
        }
        if !measured.has_counters() {
            let is_lost = ends[0].is_leader && (ends[1].is_leaderless || ends[1].leader != Some(from));
            return is_lost.then(|| format!("{to} does not follow {from}"));
        }
        let is_silent = ends.iter().any(|end| end.is_leader) && arrived(link, &measured.early, &measured.late)? == 0;
        return is_silent
            .then(|| format!("no message from {from} reached {to} for {} afterward", duration(measured.duration)));
    }
    let was_alive = measured.before.get(&to).and_then(|item| item.probed.get(&from)).is_some_and(|item| item.is_alive);
    let is_silent = was_alive && probes_since_undo(link, measured)?.0 == 0;
    is_silent.then(|| format!("no probe from {from} reached {to} for {} afterward", duration(measured.duration)))
}

fn still_degraded(link: (NodeId, NodeId), rule: LinkRule, measured: &Measurements) -> Option<String> {
    let (from, to) = link;
    if let Some(reason) = still_cut(link, measured) {
        return Some(reason);
    }
    let (_, sent) = probes_since_undo(link, measured)?;
    if is_probed_often(sent, measured.duration) {
        let lasted = duration(measured.duration);
        return Some(format!("{from} and {to} still probed at the rate used during faults: {sent} times in {lasted}"));
    }
    let LinkRule::Delay { delay_us, .. } = rule else { return None };
    let delay = ClusterDuration::from_micros(delay_us);
    let trip = |readings: &BTreeMap<NodeId, Reading>| readings.get(&to)?.probed.get(&from)?.round_trip;
    let longer = trip(&measured.late)?.saturating_sub(trip(&measured.before).unwrap_or_default());
    let is_slow = longer > (delay / 2).max(PACE.to_cluster(NOISE));
    is_slow.then(|| format!("a round trip between {from} and {to} still took {} longer", duration(longer)))
}
