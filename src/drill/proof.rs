//! Was a fault really in force? Judged by what nodes measured, never by what was asked. PURE.
//!
//! | fault | proof |
//! | --- | --- |
//! | `isolate`, `partition`, `cut` | links that carried messages before delivered none, counted by the receivers |
//! | `crash` | the node was seen to be down, and came back as a later start, or was removed for good |
//! | `fail-disk`, `fill-disk` | the same, and the node said that this was why it halted |
//! | `pause` | the node reported nothing |
//! | `delay`, `loss`, `duplicate`, `reorder` | the probes of the nodes met it, as much as was asked for |
//! | `bandwidth` | a link that had carried more was full, and carried no more than that; its nodes probed it as in a fault |
//! | `corrupt` | the receivers discarded damaged messages |
//! | `skew-clock` | the node's clock ran as much faster or slower than the session's |
//! | `flip-byte` | the node found the damage when it started |
//! | `overload` | more than twice as many entries a second were committed, or requests waited at the leader or were refused |
//! | `slow-disk`, `stall-disk` | nearly whenever it was looked, a write waited: half of the times for a quarter of what was asked, or longer |
//!
//! Kept true: a fault without a proof makes a drill inconclusive, whatever else was seen; silence on a link that was silent
//! before proves nothing.
//! Not here: when pictures are taken (`runner/`), whether a fault is over (`over.rs`).

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use super::fault::StepFault;
use crate::model::{
    ClockRate, ClusterView, LinkMeasurements, LinkRule, Links, NodeView, Operation, ProbeCounts, RunState, Target,
};
use crate::raft::{Epoch, NodeId};
use crate::transport::faults::Rules;
use crate::util::units::{counted, duration, size};

// A node reports why it halted only as text. Drills of every release look for these phrases in it.
const HALT_DISK_FAILED: &str = "injected fault";
const HALT_DISK_FULL: &str = "the disk is full";

/// What a fault claims to do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FaultClaim {
    /// Nothing passes on these directed links.
    Cut(Vec<(NodeId, NodeId)>),
    /// These nodes do not run.
    Down(Vec<NodeId>),
    /// These nodes halted by themselves, and their reason has these words.
    Halted(Vec<NodeId>, &'static str),
    /// These nodes stand still.
    Paused(Vec<NodeId>),
    /// Writes of these disks take so much longer, in microseconds.
    SlowDisk(Vec<NodeId>, u64),
    /// The clocks of these nodes run so fast.
    Clock(Vec<NodeId>, ClockRate),
    /// What these nodes have on their disks is not what they wrote.
    Damaged(Vec<NodeId>),
    /// More clients ask than the cluster can answer at once.
    Overload,
    /// This happens to messages on these directed links.
    Disturbed(Vec<(NodeId, NodeId)>, LinkRule),
}

/// Probes show what happens on a link if it lasts so long, in microseconds.
const DISTURBED_US_MIN: u64 = 3_000_000;

/// Two readings of the same start time differ by at most this, in microseconds.
const START_JITTER_US: u64 = 1_500_000;

/// A probe comes every second: after so long one is missing, in microseconds.
const PROBE_DUE_US: u64 = 1_500_000;

/// More probes a second than this on a link are those of nodes that know of a fault.
const PROBES_MAX: u64 = 5;

/// Fewer round trips than this between two nodes say nothing.
const ROUND_TRIPS_MIN: u64 = 10;

/// So much longer may a round trip take by itself, in microseconds: threads wait for each other.
pub(super) const NOISE_US: u64 = 20_000;

/// So many requests wait at the leader of a cluster that has more to do than it can do at once …
const QUEUE_MIN: u64 = 4;
/// … besides so many times those that waited before.
const QUEUE_TIMES: u64 = 2;
/// So many more entries a second are committed where ten times the clients write.
const COMMITTED_MIN: u64 = 50;

/// Whether a fault was in force, and how that is known.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct FaultProof {
    /// Whether it was.
    pub proved: bool,
    /// What was measured.
    pub evidence: String,
}

/// What was measured while a fault was in force.
#[derive(Clone, Debug, Default)]
pub struct Measured {
    /// Some time before it.
    pub long_before: BTreeMap<NodeId, Reading>,
    /// Just before it.
    pub before: BTreeMap<NodeId, Reading>,
    /// From `long_before` to `before`, in microseconds.
    pub before_lasted_us: u64,
    /// When it was in force.
    pub early: BTreeMap<NodeId, Reading>,
    /// Just before it was taken away.
    pub late: BTreeMap<NodeId, Reading>,
    /// From `early` to `late`, in microseconds.
    pub lasted_us: u64,
    /// The same in cluster time, by the clock of the session.
    pub cluster_us: u64,
    /// When it was over.
    pub after: BTreeMap<NodeId, Reading>,
    /// How many requests waited at the leader each time that it was looked, before the fault and in it.
    pub queues: [Vec<u64>; 2],
    /// How much higher the clients' median latency was at the end than in the baseline.
    pub slowdown_us: Option<u64>,
    /// A node refused requests meanwhile because it was busy.
    pub was_busy: bool,
    /// How long the oldest write of each node had waited for its disk each time that it was looked meanwhile, in microseconds.
    pub write_waits_us: BTreeMap<NodeId, Vec<u64>>,
}

/// What matters of one node's report.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Reading {
    pub(super) epoch: Option<Epoch>,
    pub(super) is_down: bool,
    pub(super) is_leader: bool,
    /// It runs another engine, which counts bytes instead of messages and has no probes.
    pub(super) is_polled: bool,
    /// When such a member's process started, by the session's clock.
    started_us: Option<i64>,
    /// Why it halted.
    halted: Option<String>,
    /// What its store found when it was opened.
    notes: Vec<String>,
    /// What its clock showed, in microseconds.
    clock_us: u64,
    commit: u64,
    /// Real time since it reported, in microseconds; `None` where it is asked without a wire.
    age_us: Option<u64>,
    /// Messages of each peer that have reached it.
    received: BTreeMap<NodeId, u64>,
    /// What it discarded because no node sends such a thing.
    malformed: u64,
    /// What became of the probes of each peer, and the last round trip.
    pub(super) probed: BTreeMap<NodeId, ProbedLink>,
}

impl Reading {
    /// Whether the node is another process than at an earlier reading; `None` if the readings do not show that.
    fn has_restarted(&self, earlier: &Self) -> Option<bool> {
        if self.is_polled {
            Some(self.started_us?.abs_diff(earlier.started_us?) > START_JITTER_US)
        } else {
            Some(self.epoch? != earlier.epoch?)
        }
    }
}

impl Measured {
    pub(super) fn is_polled(&self) -> bool {
        self.late.values().any(|reading| reading.is_polled)
    }
}

/// What a node had measured of the link from a peer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct ProbedLink {
    pub(super) counts: ProbeCounts,
    pub(super) round_trip_us: Option<u64>,
    /// The last probe that was due has arrived.
    pub(super) is_heard: bool,
}

fn probed(link: &LinkMeasurements, now_us: u64) -> ProbedLink {
    let is_heard = link.heard_at_us.is_some_and(|at_us| now_us.saturating_sub(at_us) < PROBE_DUE_US);
    ProbedLink { counts: link.counts, round_trip_us: link.round_trip_us, is_heard }
}

/// Reads all nodes.
#[must_use]
pub fn read(view: &ClusterView) -> BTreeMap<NodeId, Reading> {
    let one = |node: &NodeView| {
        let traffic = node.own.as_ref().and_then(|own| own.traffic.as_ref());
        let polling = node.vitals.polling.as_ref();
        let uptime = polling.and_then(|polling| polling.uptime_us.zip(polling.counters_age_us));
        let messages = traffic.iter().flat_map(|traffic| &traffic.peers).map(|peer| (peer.id, peer.received));
        let bytes =
            node.vitals.traffic.iter().filter(|_| polling.is_some()).map(|link| (link.peer, link.received_bytes));
        let reading = Reading {
            is_leader: view.leader().is_some_and(|leader| leader.id == node.id),
            is_polled: polling.is_some(),
            started_us: uptime.filter(|_| node.is_running()).map(|(up_us, age_us)| {
                view.real_us.cast_signed().saturating_sub_unsigned(up_us.saturating_add(age_us))
            }),
            epoch: node.status().map(|status| status.epoch),
            is_down: matches!(
                node.run_state,
                RunState::Crashed { .. } | RunState::Halted { .. } | RunState::Unreachable { .. }
            ),
            halted: if let RunState::Halted { why } = &node.run_state { Some(why.clone()) } else { None },
            notes: node.own.as_ref().map(|own| own.notes.clone()).unwrap_or_default(),
            clock_us: node.reported_us,
            commit: node.commit.map_or(0, |index| index.0),
            age_us: node.reach.as_ref().and_then(|reach| reach.age_us),
            received: messages.chain(bytes).collect(),
            malformed: traffic.map_or(0, |traffic| traffic.malformed),
            probed: node.surroundings.links.iter().map(|link| (link.peer, probed(link, node.reported_us))).collect(),
        };
        (node.id, reading)
    };
    view.nodes.iter().map(one).collect()
}

/// How many requests wait at the leader, and whether it has just refused one because it is busy.
#[must_use]
pub fn queue(view: &ClusterView) -> Option<(u64, bool)> {
    let own = view.leader()?.own.as_ref()?;
    let entries = own.status.last.index.0.saturating_sub(own.status.commit.0);
    Some((entries + own.status.pending_reads as u64, own.metrics.recent.is_busy))
}

impl FaultClaim {
    /// What the fault of a step claims, among these members; nodes in it are named. An error says why a drill cannot have it.
    pub fn of_step(fault: &StepFault, members: &[NodeId]) -> Result<Self, String> {
        match fault {
            StepFault::Operation(operation) => Self::of(operation, members),
            StepFault::Overload(_) => Ok(Self::Overload),
        }
    }

    /// What an operation claims, among these members; nodes in it are named. An error says why a drill cannot have it.
    pub fn of(operation: &Operation, members: &[NodeId]) -> Result<Self, String> {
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
            Operation::FailDisk(target) => Ok(Self::Halted(nodes(target)?, HALT_DISK_FAILED)),
            Operation::FillDisk(target) => Ok(Self::Halted(nodes(target)?, HALT_DISK_FULL)),
            Operation::Pause(target) => nodes(target).map(Self::Paused),
            Operation::SlowDisk { node, delay_us } if *delay_us > 0 => {
                nodes(node).map(|nodes| Self::SlowDisk(nodes, *delay_us))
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
                    // These against all others.
                    let rest = members.iter().copied().filter(|node| !one.contains(node)).collect();
                    groups.push(rest);
                }
                Ok(cut(&|rules| rules.partition(&groups)))
            }
            Operation::Link { links, rule } if *rule == all => Ok(cut(&|rules| rules.set(*links, all))),
            Operation::Link { links, rule } if disturbs(*rule) => {
                let mut rules = Rules::new(members.iter().copied(), 0);
                rules.set(*links, *rule);
                let ends = |(links, _)| if let Links::One { from, to } = links { Some((from, to)) } else { None };
                Ok(Self::Disturbed(rules.list().filter_map(ends).collect(), *rule))
            }
            _ => Err("drills cannot verify this fault: use crash, pause, isolate, partition, cut without a type, \
                 delay, loss, duplicate, reorder, corrupt, bandwidth, slow-disk, stall-disk, fill-disk, \
                 fail-disk, skew-clock, flip-byte or overload"
                .to_owned()),
        }
    }

    /// Several claims with all cuts as one.
    #[must_use]
    pub fn merged(claims: Vec<Self>) -> Vec<Self> {
        let (mut cut, mut merged) = (Vec::new(), Vec::new());
        for claim in claims {
            if let Self::Cut(links) = claim { cut.extend(links) } else { merged.push(claim) }
        }
        cut.sort_unstable();
        cut.dedup();
        merged.extend((!cut.is_empty()).then_some(Self::Cut(cut)));
        merged
    }

    /// The nodes that it is about, the one that was named first at the beginning.
    #[must_use]
    pub fn targets(operation: &Operation, members: &[NodeId]) -> Vec<NodeId> {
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

    /// The nodes that do not run while it is in force.
    #[must_use]
    pub fn stopped(&self) -> &[NodeId] {
        match self {
            Self::Down(nodes) | Self::Halted(nodes, _) | Self::Paused(nodes) => nodes,
            Self::Cut(_)
            | Self::SlowDisk(..)
            | Self::Clock(..)
            | Self::Damaged(_)
            | Self::Overload
            | Self::Disturbed(..) => &[],
        }
    }

    /// How long it must last to be proved, in microseconds.
    #[must_use]
    pub const fn takes_us(&self) -> u64 {
        if matches!(self, Self::Disturbed(..) | Self::Clock(..)) { DISTURBED_US_MIN } else { 0 }
    }

    /// Judges it.
    #[must_use]
    pub fn judge(&self, measured: &Measured) -> FaultProof {
        let (proved, evidence) = match self {
            Self::Cut(links) => silence(links, measured),
            Self::Down(nodes) => down(nodes, measured),
            Self::Halted(nodes, reason) => match nodes.iter().find(|node| !halted(**node, reason, measured)) {
                Some(node) => (false, format!("{node} did not halt with the expected reason: {reason}")),
                None => down(nodes, measured),
            },
            Self::Paused(nodes) => paused(nodes, measured),
            Self::SlowDisk(nodes, delay_us) => slow(nodes, *delay_us, measured),
            Self::Clock(nodes, rate) => skewed(nodes, *rate, measured),
            Self::Damaged(nodes) => noticed(nodes, measured),
            Self::Overload => overloaded(measured),
            Self::Disturbed(_, LinkRule::Delay { delay_us, .. }) if measured.is_polled() => slowed(*delay_us, measured),
            Self::Disturbed(links, LinkRule::Delay { delay_us, jitter_us }) => {
                delayed(links, *delay_us, *jitter_us, measured)
            }
            Self::Disturbed(links, LinkRule::Bandwidth { bytes_per_second }) => {
                narrow(links, *bytes_per_second, measured)
            }
            Self::Disturbed(links, LinkRule::Corrupt { .. }) => damaged(links, measured),
            Self::Disturbed(links, rule) => share(links, *rule, measured),
        };
        FaultProof { proved, evidence }
    }
}

/// Messages that arrived on a link between two readings; `None` where the receiver does not say.
pub(super) fn arrived(
    (from, to): (NodeId, NodeId),
    first: &BTreeMap<NodeId, Reading>,
    last: &BTreeMap<NodeId, Reading>,
) -> Option<u64> {
    let (first, last) = (first.get(&to)?, last.get(&to)?);
    if last.is_down || last.has_restarted(first)? {
        return None;
    }
    let count = |reading: &Reading| reading.received.get(&from).copied().unwrap_or(0);
    Some(count(last).saturating_sub(count(first)))
}

fn silence(links: &[(NodeId, NodeId)], measured: &Measured) -> (bool, String) {
    let (mut used, mut before) = (0, 0);
    let (unit, units) = if measured.is_polled() { ("byte", "bytes") } else { ("message", "messages") };
    for link in links {
        let (from, to) = *link;
        match arrived(*link, &measured.early, &measured.late) {
            Some(0) => {}
            Some(some) => return (false, format!("{some} {units} from {from} reached {to} although the link was cut")),
            // A hook has cut it off from the console too. The opposite link is then the proof.
            None if links.contains(&(to, from)) && measured.late.get(&to).is_some_and(|it| it.is_down) => continue,
            None => return (false, format!("{to} did not report its traffic from {from}")),
        }
        if let Some(ProbeCounts { arrived: some @ 1.., .. }) = probes(*link, measured) {
            return (false, format!("{some} probes from {from} reached {to} although the link was cut"));
        }
        let carried = arrived(*link, &measured.long_before, &measured.before).unwrap_or(0);
        // Followers send each other nothing but probes, one a second.
        let is_heard = measured.before.get(&to).and_then(|it| it.probed.get(&from)).is_some_and(|it| it.is_heard);
        used += usize::from(carried > 0 || is_heard && measured.lasted_us >= 2 * PROBE_DUE_US);
        before += carried;
    }
    if used == 0 {
        return (false, "the links were already idle, so the cut cannot be verified".to_owned());
    }
    let links = counted(used, "link", "links");
    let before = if before > 0 { counted(before as usize, unit, units) } else { "probes".to_owned() };
    (true, format!("no message arrived for {} on {links} that had carried {before}", duration(measured.lasted_us)))
}

fn down(nodes: &[NodeId], measured: &Measured) -> (bool, String) {
    let mut said = Vec::new();
    for node in nodes {
        let was_down = |readings: &BTreeMap<NodeId, Reading>| readings.get(node).is_some_and(|reading| reading.is_down);
        if !was_down(&measured.early) && !was_down(&measured.late) {
            return (false, format!("{node} was not reported down"));
        }
        if measured.late.contains_key(node) && !was_down(&measured.late) {
            return (false, format!("{node} came back while the fault was active: a supervisor may have restarted it"));
        }
        if !measured.after.contains_key(node) {
            said.push(format!("{node} was down until it was removed"));
            continue;
        }
        match measured.after.get(node).zip(measured.before.get(node)) {
            Some((after, before)) if after.has_restarted(before) == Some(true) => {
                let how = after.epoch.map_or_else(
                    || "its process has a new start time".to_owned(),
                    |epoch| format!("epoch {}", epoch.0),
                );
                said.push(format!("{node} was down and has restarted ({how})"));
            }
            _ => return (false, format!("{node} was reported down, but has not restarted")),
        }
    }
    (true, said.join("; "))
}

/// Whether a node said that it halted for this reason.
fn halted(node: NodeId, reason: &str, measured: &Measured) -> bool {
    let said = measured.late.get(&node).and_then(|reading| reading.halted.as_ref());
    said.is_some_and(|why| why.contains(reason))
}

fn paused(nodes: &[NodeId], measured: &Measured) -> (bool, String) {
    let mut said = Vec::new();
    for node in nodes {
        match measured.late.get(node).and_then(|reading| reading.age_us) {
            Some(age_us) if age_us >= measured.lasted_us / 2 => {
                said.push(format!("{node} reported nothing for {}", duration(age_us)));
            }
            Some(age_us) => {
                return (false, format!("{node} sent a report {} before the fault expired", duration(age_us)));
            }
            None => return (false, format!("cannot determine whether {node} was paused")),
        }
    }
    (true, said.join("; "))
}

fn slow(nodes: &[NodeId], delay_us: u64, measured: &Measured) -> (bool, String) {
    let mut said = Vec::new();
    // A write that takes longer than the fault lasts is seen to wait.
    let wanted_us = delay_us.min(measured.lasted_us) / 4;
    for node in nodes {
        let mut waits_us = measured.write_waits_us.get(node).cloned().unwrap_or_default();
        waits_us.sort_unstable();
        let median_us = waits_us.get(waits_us.len() / 2).copied().unwrap_or(0);
        let sentence = format!("the median wait for a disk write on {node} was {}", duration(median_us));
        if median_us < wanted_us {
            return (false, sentence);
        }
        said.push(sentence);
    }
    (true, said.join("; "))
}

/// The clocks must have run as was asked for, within 15 %, and clearly not as usual.
fn skewed(nodes: &[NodeId], rate: ClockRate, measured: &Measured) -> (bool, String) {
    let asked = f64::from(rate.own) / f64::from(rate.cluster);
    let mut said = Vec::new();
    for node in nodes {
        let shown = |readings: &BTreeMap<NodeId, Reading>| readings.get(node).map(|reading| reading.clock_us);
        let Some((first, last)) = shown(&measured.early).zip(shown(&measured.late)) else {
            return (false, format!("{node} did not report its clock"));
        };
        let seen = last.saturating_sub(first) as f64 / measured.cluster_us.max(1) as f64;
        let sentence = format!("the clock on {node} ran at {seen:.2} times normal speed (requested: {asked:.2})");
        if (seen - asked).abs() > (asked * 0.15).min((asked - 1.0).abs() / 2.0) {
            return (false, sentence);
        }
        said.push(sentence);
    }
    (true, said.join("; "))
}

/// Stores must have found damage when they were opened after it was done.
fn noticed(nodes: &[NodeId], measured: &Measured) -> (bool, String) {
    let mut said = Vec::new();
    for node in nodes {
        let start = |readings: &BTreeMap<NodeId, Reading>| readings.get(node).and_then(|reading| reading.epoch);
        let notes = measured.after.get(node).filter(|_| start(&measured.after) > start(&measured.before));
        let Some(note) = notes.and_then(|after| after.notes.iter().find(|note| note.contains("damaged"))) else {
            return (false, format!("{node} did not report any damage when it started"));
        };
        said.push(format!("{node} reported at startup: {note}"));
    }
    (true, said.join("; "))
}

/// Clearly more must have been done than before; or, where it could not be done, requests must have waited, or been refused.
fn overloaded(measured: &Measured) -> (bool, String) {
    let highest = |readings: &BTreeMap<NodeId, Reading>| readings.values().map(|one| one.commit).max().unwrap_or(0);
    let per_second = |from, to, took_us: u64| highest(to).saturating_sub(highest(from)) * 1_000_000 / took_us.max(1);
    let usual = per_second(&measured.long_before, &measured.before, measured.before_lasted_us);
    let committed = per_second(&measured.early, &measured.late, measured.lasted_us);
    let [before, during] = measured.queues.each_ref().map(|all| {
        let mut all = all.clone();
        all.sort_unstable();
        all.get(all.len() / 2).copied().unwrap_or(0)
    });
    let refused = if measured.was_busy { ", with some refused as busy" } else { "" };
    let waited = during >= QUEUE_TIMES * before + QUEUE_MIN;
    let sentence = format!(
        "{committed} entries per second were committed (baseline: {usual}); the leader's median queue \
         was {during} requests{refused} (baseline: {before})"
    );
    (committed > QUEUE_TIMES * usual + COMMITTED_MIN || waited || measured.was_busy, sentence)
}

/// Whether some messages survive the rule, and something happens to them.
const fn disturbs(rule: LinkRule) -> bool {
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

/// What became of the probes from one node to another while the fault was in force; `None` where the receiver does not say.
fn probes((from, to): (NodeId, NodeId), measured: &Measured) -> Option<ProbeCounts> {
    let counts = |readings: &BTreeMap<NodeId, Reading>| Some(readings.get(&to)?.probed.get(&from)?.counts);
    let (first, last) = (counts(&measured.early)?, counts(&measured.late)?);
    let more = |of: fn(&ProbeCounts) -> u64| of(&last).saturating_sub(of(&first));
    Some(ProbeCounts {
        sent: more(|counts| counts.sent),
        arrived: more(|counts| counts.arrived),
        duplicated: more(|counts| counts.duplicated),
        reordered: more(|counts| counts.reordered),
        round_trips: more(|counts| counts.round_trips),
        round_trips_us: more(|counts| counts.round_trips_us),
        message_bytes: more(|counts| counts.message_bytes),
    })
}

/// Whether a link with so many probes in so many microseconds is known to have a fault.
pub(super) const fn is_probed_often(sent: u64, lasted_us: u64) -> bool {
    sent * 1_000_000 > PROBES_MAX * lasted_us
}

/// Another engine has no probes, so only a delay that slows the drill's clients can be proved.
fn slowed(delay_us: u64, measured: &Measured) -> (bool, String) {
    let Some(us) = measured.slowdown_us else { return (false, "the clients measured no latency".to_owned()) };
    (
        us >= delay_us * 4 / 5,
        format!("the clients' median latency rose by {}, with a delay of {}", duration(us), duration(delay_us)),
    )
}

/// The round trips of every pair must have grown by what was asked for, within a fifth.
fn delayed(links: &[(NodeId, NodeId)], delay_us: u64, jitter_us: u64, measured: &Measured) -> (bool, String) {
    let pairs: BTreeSet<_> = links.iter().map(|(from, to)| (*from.min(to), *from.max(to))).collect();
    let (mut least_us, mut most_us) = (u64::MAX, 0);
    for (one, other) in pairs {
        let both = [(one, other), (other, one)];
        let trips: Vec<_> = both.iter().filter_map(|link| probes(*link, measured)).collect();
        let count: u64 = trips.iter().map(|counts| counts.round_trips).sum();
        if count < ROUND_TRIPS_MIN {
            return (false, format!("{one} and {other} measured too few round trips ({count})"));
        }
        let mean_us = trips.iter().map(|counts| counts.round_trips_us).sum::<u64>() / count;
        let last = |(from, to): &(NodeId, NodeId)| measured.before.get(to)?.probed.get(from)?.round_trip_us;
        let grown_us = mean_us.saturating_sub(both.iter().find_map(last).unwrap_or(0));
        let ways = links.iter().filter(|link| both.contains(link)).count() as u64;
        let wanted = (ways * delay_us * 4 / 5, ways * (delay_us + jitter_us) * 6 / 5 + NOISE_US);
        if !(wanted.0..=wanted.1).contains(&grown_us) {
            let (grown, asked) = (duration(grown_us), duration(ways * delay_us));
            return (false, format!("round trips between {one} and {other} took {grown} longer (requested: {asked})"));
        }
        (least_us, most_us) = (least_us.min(grown_us), most_us.max(grown_us));
    }
    let (least, most) = (duration(least_us), duration(most_us));
    (true, format!("round trips on {} took {least} to {most} longer", counted(links.len(), "link", "links")))
}

/// No link may have carried more than was asked for, and one must have been full that had carried more: others show nothing.
fn narrow(links: &[(NodeId, NodeId)], per_second: u64, measured: &Measured) -> (bool, String) {
    let speed = |bytes: u64, lasted_us: u64| bytes.saturating_mul(1_000_000) / lasted_us.max(1);
    let bytes = |readings: &BTreeMap<NodeId, Reading>, (from, to): (NodeId, NodeId)| {
        Some(readings.get(&to)?.probed.get(&from)?.counts.message_bytes)
    };
    let speeds = |link: &(NodeId, NodeId)| {
        let before = bytes(&measured.before, *link)?.saturating_sub(bytes(&measured.long_before, *link)?);
        let during = probes(*link, measured)?.message_bytes;
        Some((speed(during, measured.lasted_us), speed(before, measured.before_lasted_us), *link))
    };
    let Some((most, before, (from, to))) = links.iter().filter_map(speeds).max() else {
        return (false, "no node reported its incoming traffic".to_owned());
    };
    let [most_shown, before_shown, asked] = [most, before, per_second].map(size);
    let sentence = format!("{from}>{to} carried {most_shown} per second (baseline: {before_shown}, limit: {asked})");
    if before < per_second / 5 * 6 || most < per_second / 2 {
        return (false, format!("{sentence}: the load is too low to reach the limit"));
    }
    // A cluster also sends less when its machine gets busy. Probes wait behind messages, so one direction may show few.
    let sent = [(from, to), (to, from)].into_iter().filter_map(|link| Some(probes(link, measured)?.sent)).max();
    if !is_probed_often(sent.unwrap_or(0), measured.lasted_us) {
        return (false, format!("{sentence}, but {from} and {to} probed the link as if it had no fault"));
    }
    (most <= per_second / 5 * 6, sentence)
}

/// Receivers must have discarded what arrived damaged, and nothing before.
fn damaged(links: &[(NodeId, NodeId)], measured: &Measured) -> (bool, String) {
    let receivers: BTreeSet<_> = links.iter().map(|(_, to)| to).collect();
    let discarded = |first: &BTreeMap<NodeId, Reading>, last: &BTreeMap<NodeId, Reading>| -> u64 {
        let count = |readings: &BTreeMap<NodeId, Reading>, node| readings.get(node).map_or(0, |it| it.malformed);
        receivers.iter().map(|node| count(last, node).saturating_sub(count(first, node))).sum()
    };
    let before = discarded(&measured.long_before, &measured.before);
    let during = discarded(&measured.early, &measured.late);
    let messages = counted(during as usize, "message", "messages");
    if before > 0 {
        return (
            false,
            format!("receivers had already discarded {before} before the fault, and discarded {messages} during it"),
        );
    }
    (during > 0, format!("receivers discarded {messages} corrupted in transit"))
}

/// As many probes must have been lost, doubled or overtaken as were asked for, within 30 % or what chance explains.
fn share(links: &[(NodeId, NodeId)], rule: LinkRule, measured: &Measured) -> (bool, String) {
    let mut all = ProbeCounts::default();
    for link in links {
        let Some(counts) = probes(*link, measured) else {
            return (false, format!("{} did not count the probes from {}", link.1, link.0));
        };
        all.sent += counts.sent;
        all.arrived += counts.arrived;
        all.duplicated += counts.duplicated;
        all.reordered += counts.reordered;
    }
    let (what, met, of, asked) = match rule {
        LinkRule::Loss { per_million } => ("were lost", all.sent.saturating_sub(all.arrived), all.sent, per_million),
        LinkRule::Duplicate { per_million } => ("arrived twice", all.duplicated, all.arrived, per_million),
        LinkRule::Reorder { per_million } => ("were reordered", all.reordered, all.arrived, per_million),
        LinkRule::Cut { .. } | LinkRule::Delay { .. } | LinkRule::Corrupt { .. } | LinkRule::Bandwidth { .. } => {
            return (false, "this fault has no percentage to verify".to_owned());
        }
    };
    let asked = f64::from(asked) / 1e6;
    let seen = met as f64 / of.max(1) as f64;
    let by_chance = 3.0 * (asked * (1.0 - asked) / of.max(1) as f64).sqrt();
    let sentence = format!("{met} of {of} probes {what}: {:.1}% (requested: {:.1}%)", seen * 100.0, asked * 100.0);
    if by_chance >= asked {
        return (false, format!("{sentence}; too few samples, so the fault must last longer"));
    }
    // What is held back is overtaken only where something follows at once.
    let least = if matches!(rule, LinkRule::Reorder { .. }) { asked / 4.0 } else { asked - by_chance.max(asked * 0.3) };
    (seen >= least && seen <= asked + by_chance.max(asked * 0.3), sentence)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn halt_phrases_match_released_versions() {
        assert_eq!([HALT_DISK_FAILED, HALT_DISK_FULL], ["injected fault", "the disk is full"]);
    }
}
