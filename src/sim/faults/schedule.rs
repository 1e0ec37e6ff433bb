//! Draws the faults of a run.
//!
//! This is swarm testing: some bugs appear only when a certain fault is absent, so each run has
//! only some classes of faults. A class is typically enabled with probability one half, and its
//! rate varies over several orders of magnitude. One run in ten has no faults, and one in ten has a
//! single class.
//!
//! In a quarter of the classes, each fault waits for a protocol event to trigger it.

use super::{Companions, Damage, DiskFault, FaultKind, NodeFault, PlannedFault, Trigger, Victim};
use crate::raft::MessageKind;
use crate::raft::rng::Rng;
use crate::sim::plan::{MS, Profile, SECOND, log_uniform};
use crate::transport::faults::LinkRule;

/// A group of similar faults that a run enables or disables together. Each class has its own random
/// stream, selected by its position in this enum. Reordering the variants therefore changes every
/// run.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Class {
    Partition,
    Isolate,
    CutLink,
    CutMessageKind,
    Loss,
    Duplicate,
    Reorder,
    Delay,
    Crash,
    CrashAll,
    Pause,
    Clock,
    SlowDisk,
    StalledDisk,
    FailingDisk,
    DiskDamage,
    Hold,
    Sleep,
    Garble,
    Transfer,
    ChangeMembers,
    RotSnapshots,
    Strand,
    SlowMachine,
    Reconfigure,
    Addresses,
}

impl Class {
    const ALL: [Self; 26] = [
        Self::Partition,
        Self::Isolate,
        Self::CutLink,
        Self::CutMessageKind,
        Self::Loss,
        Self::Duplicate,
        Self::Reorder,
        Self::Delay,
        Self::Crash,
        Self::CrashAll,
        Self::Pause,
        Self::Clock,
        Self::SlowDisk,
        Self::StalledDisk,
        Self::FailingDisk,
        Self::DiskDamage,
        Self::Hold,
        Self::Sleep,
        Self::Garble,
        Self::Transfer,
        Self::ChangeMembers,
        Self::RotSnapshots,
        Self::Strand,
        Self::SlowMachine,
        Self::Reconfigure,
        Self::Addresses,
    ];

    const fn allowed_in(profile: Profile) -> &'static [Self] {
        match profile {
            Profile::Quiet => &[],
            Profile::Network => &[
                Self::Partition,
                Self::Isolate,
                Self::CutLink,
                Self::CutMessageKind,
                Self::Loss,
                Self::Duplicate,
                Self::Reorder,
                Self::Delay,
                Self::Hold,
                Self::Garble,
                Self::Transfer,
                Self::Strand,
            ],
            Profile::Disk => &[
                Self::Crash,
                Self::CrashAll,
                Self::SlowDisk,
                Self::StalledDisk,
                Self::FailingDisk,
                Self::DiskDamage,
                Self::Transfer,
                Self::RotSnapshots,
            ],
            Profile::Crash => {
                &[Self::Crash, Self::CrashAll, Self::Pause, Self::Clock, Self::Sleep, Self::Transfer, Self::SlowMachine]
            }
            Profile::Everything => &Self::ALL,
        }
    }
}

pub(in crate::sim) fn draw_faults(
    rng: &mut Rng,
    profile: Profile,
    nodes: u64,
    faults_us: u64,
    beyond_model: bool,
) -> Vec<PlannedFault> {
    let allowed = Class::allowed_in(profile);
    // Draw random numbers for every fault class, even one that the profile excludes. This way, a
    // seed gives a class the same faults in every profile.
    let swarm = rng.below(10);
    let single = rng.below(Class::ALL.len() as u64) as usize;
    let mut faults = Vec::new();
    for class in Class::ALL {
        let mut stream = rng.fork(class as u64);
        let is_enabled = match swarm {
            0 => beyond_model && class == Class::DiskDamage,
            1 => allowed.get(single % allowed.len().max(1)) == Some(&class),
            _ if matches!(class, Class::Reconfigure | Class::Addresses) => stream.chance(1, 5),
            _ => stream.chance(1, 2) || (beyond_model && class == Class::DiskDamage),
        };
        // Faults that stop the whole cluster, or make a disk fail or lose data, are rarer.
        let rarity = if matches!(class, Class::CrashAll | Class::FailingDisk | Class::DiskDamage) { 3 } else { 1 };
        let interval_us = rarity * log_uniform(&mut stream, 150 * MS, 8 * SECOND);
        // Sometimes keep the outage so short that messages sent before the crash arrive after the
        // restart.
        let quick = (matches!(class, Class::Crash | Class::CrashAll | Class::DiskDamage) && stream.chance(1, 3))
            || (class == Class::Reconfigure && stream.chance(2, 3));
        let duration_us =
            if quick { log_uniform(&mut stream, MS, 50 * MS) } else { log_uniform(&mut stream, 20 * MS, 2 * SECOND) };
        // Make `Strand` faults, which cut off the leader, longer and less frequent. The leader
        // needs time to receive a request, and the other nodes need time to elect a successor.
        let (interval_us, duration_us) = if class == Class::Strand {
            (interval_us + 2 * SECOND, duration_us + SECOND / 2)
        } else {
            (interval_us, duration_us)
        };
        let is_triggered = stream.chance(1, 4);
        if !is_enabled || !allowed.contains(&class) {
            continue;
        }
        let mut at_us = stream.below(interval_us) + 1;
        while at_us < faults_us {
            let for_us = duration_us / 2 + stream.below(duration_us);
            let trigger = is_triggered.then(|| Trigger::draw(&mut stream));
            let victim =
                if is_triggered && stream.chance(2, 3) { Victim::Involved } else { draw_victim(&mut stream, nodes) };
            let kind = draw_fault(&mut stream, class, victim, nodes);
            let (kind, cut) = with_late_cut(&mut stream, kind);
            faults.push(PlannedFault { number: 0, at_us, for_us, kind, trigger });
            if let Some((after_us, cut)) = cut.filter(|_| !is_triggered) {
                faults.push(PlannedFault {
                    number: 0,
                    at_us: at_us + after_us,
                    for_us: for_us * 2,
                    kind: cut,
                    trigger,
                });
            }
            // Sometimes delay `TimeoutNow` until long after the transfer has failed.
            if matches!(kind, FaultKind::Transfer { .. }) && !is_triggered && stream.chance(1, 4) {
                let fault = NodeFault::Hold { kind: MessageKind::TimeoutNow, inward: false };
                let kind = FaultKind::Node { victim: Victim::Leader, fault };
                faults.push(PlannedFault { number: 0, at_us: at_us - 1, for_us: for_us + 200 * MS, kind, trigger });
            }
            at_us += interval_us / 2 + stream.below(interval_us) + 1;
        }
    }
    sort_and_number(&mut faults);
    faults
}

fn sort_and_number(faults: &mut [PlannedFault]) {
    faults.sort_by_key(|fault| fault.at_us);
    for (number, fault) in faults.iter_mut().enumerate() {
        fault.number = number;
    }
}

/// In one of six runs, damages a node's disk and injects further faults on that node while it
/// recovers. These faults are rare, so they would almost never hit the same node if drawn
/// independently.
pub(in crate::sim) fn add_burst(
    faults: &mut Vec<PlannedFault>,
    rng: &mut Rng,
    profile: Profile,
    nodes: u64,
    faults_us: u64,
) {
    /// The classes of faults that may follow the initial disk damage. A class that is listed twice
    /// is twice as likely.
    const FOLLOW_UPS: [Class; 8] = [
        Class::Crash,
        Class::Crash,
        Class::SlowDisk,
        Class::StalledDisk,
        Class::FailingDisk,
        Class::DiskDamage,
        Class::DiskDamage,
        Class::RotSnapshots,
    ];
    const TRIGGERS: [Trigger; 4] =
        [Trigger::Quarantine, Trigger::Quarantine, Trigger::QuarantineEnd, Trigger::SnapshotReceived];
    if !matches!(profile, Profile::Disk | Profile::Everything) || faults.is_empty() || !rng.chance(1, 6) {
        return;
    }
    let victim = Victim::Node(rng.below(nodes));
    let at_us = faults_us / 4 + rng.below(faults_us / 2);
    for i in 0..3 + rng.below(4) {
        let trigger = (i > 0).then(|| TRIGGERS[rng.below(TRIGGERS.len() as u64) as usize]);
        let class = trigger.map_or(Class::DiskDamage, |_| FOLLOW_UPS[rng.below(FOLLOW_UPS.len() as u64) as usize]);
        let kind = FaultKind::Node { victim, fault: draw_node_fault(rng, class) };
        faults.push(PlannedFault { number: 0, at_us, for_us: log_uniform(rng, MS, 300 * MS), kind, trigger });
    }
    sort_and_number(faults);
}

/// Sometimes adds a second fault that cuts the victim's links a moment after the first. Messages
/// already in flight still arrive, but new ones do not.
///
/// If the victim was paused, it resumes with only stale replies. If it transferred leadership, it
/// never learns the result.
fn with_late_cut(rng: &mut Rng, kind: FaultKind) -> (FaultKind, Option<(u64, FaultKind)>) {
    let (kind, victim) = match kind {
        FaultKind::Node { victim, fault: NodeFault::Sleep { .. } } if rng.chance(1, 2) => {
            (FaultKind::Node { victim, fault: NodeFault::Pause }, victim)
        }
        FaultKind::Transfer { from: Victim::Leader, .. } if rng.chance(1, 3) => (kind, Victim::Leader),
        _ => return (kind, None),
    };
    let fault = NodeFault::Isolate { inward: true, outward: rng.chance(1, 2) };
    (kind, Some((log_uniform(rng, 100, 16 * MS), FaultKind::Node { victim, fault })))
}

fn draw_victim(rng: &mut Rng, nodes: u64) -> Victim {
    match rng.below(3) {
        0 => Victim::Leader,
        1 => Victim::Follower(rng.below(nodes)),
        _ => Victim::Node(rng.below(nodes)),
    }
}

fn draw_fault(rng: &mut Rng, class: Class, victim: Victim, nodes: u64) -> FaultKind {
    let link = |rng: &mut Rng, rule| FaultKind::Links { victim: rng.chance(1, 2).then_some(victim), rule };
    match class {
        Class::Partition if rng.chance(1, 2) => FaultKind::Partition { sides: rng.below(1 << nodes) },
        Class::Partition => FaultKind::IsolateLeader { others: rng.below((nodes.saturating_sub(1) / 2).max(1)) },
        Class::CutLink => FaultKind::CutLink { from: rng.below(nodes), to: rng.below(nodes), kind: None },
        Class::CutMessageKind => {
            FaultKind::CutLink { from: rng.below(nodes), to: rng.below(nodes), kind: Some(draw_kind(rng)) }
        }
        Class::Loss => {
            let per_million = log_uniform(rng, 5_000, 500_000) as u32;
            link(rng, LinkRule::Loss { per_million })
        }
        Class::Duplicate => {
            let per_million = log_uniform(rng, 5_000, 500_000) as u32;
            link(rng, LinkRule::Duplicate { per_million })
        }
        Class::Reorder => {
            let per_million = log_uniform(rng, 5_000, 500_000) as u32;
            link(rng, LinkRule::Reorder { per_million })
        }
        Class::Delay => {
            let delay_us = log_uniform(rng, MS, 300 * MS);
            let jitter_us = log_uniform(rng, MS, 300 * MS);
            link(rng, LinkRule::Delay { delay_us, jitter_us })
        }
        Class::CrashAll => FaultKind::CrashAll { power: rng.chance(2, 3) },
        Class::Transfer => {
            let from = if rng.chance(7, 8) { Victim::Leader } else { victim };
            FaultKind::Transfer { from, to: rng.chance(1, 2).then(|| rng.below(nodes)) }
        }
        Class::ChangeMembers => FaultKind::ChangeMembers { draw: rng.next_u64() },
        Class::Strand => {
            let companions =
                [Companions::Learners, Companions::OldVoters, Companions::NewVoters][rng.below(3) as usize];
            FaultKind::Strand { companions }
        }
        Class::Reconfigure => FaultKind::Reconfigure {
            victim: rng.chance(1, 3).then_some(victim),
            timeout_ticks: [15, 15, 25, 60][rng.below(4) as usize],
            leases: rng.chance(3, 4),
        },
        Class::Addresses if rng.chance(1, 2) => FaultKind::Move { victim: rng.chance(2, 3).then_some(victim) },
        Class::Addresses => FaultKind::Readdress { member: rng.below(8), is_correct: rng.chance(3, 4) },
        _ => FaultKind::Node { victim, fault: draw_node_fault(rng, class) },
    }
}

fn draw_kind(rng: &mut Rng) -> MessageKind {
    MessageKind::ALL[rng.below(MessageKind::ALL.len() as u64) as usize]
}

fn draw_node_fault(rng: &mut Rng, class: Class) -> NodeFault {
    match class {
        Class::Isolate => {
            let (inward, outward) = [(true, true), (true, false), (false, true)][rng.below(3) as usize];
            NodeFault::Isolate { inward, outward }
        }
        Class::Crash => {
            let after_outputs = rng.chance(1, 2).then(|| log_uniform(rng, 1, 64));
            NodeFault::Crash { power: rng.chance(1, 2), after_outputs }
        }
        Class::Pause => NodeFault::Pause,
        Class::Clock => NodeFault::Clock { permille: 600 + rng.below(1000) },
        Class::SlowDisk => NodeFault::Disk(DiskFault::Slow { latency_us: log_uniform(rng, MS, 500 * MS) }),
        Class::StalledDisk => {
            let stall_us = log_uniform(rng, 50 * MS, 4 * SECOND);
            NodeFault::Disk(if rng.chance(1, 2) { DiskFault::Stall } else { DiskFault::StallOnce { stall_us } })
        }
        Class::FailingDisk => NodeFault::Disk(match rng.below(4) {
            0 => DiskFault::FailSync,
            1 => DiskFault::FailWrite,
            2 => DiskFault::FailSnapshot,
            _ => DiskFault::Full { space_bytes: log_uniform(rng, 256, 64 << 10) },
        }),
        Class::Hold => NodeFault::Hold { kind: draw_kind(rng), inward: rng.chance(1, 2) },
        Class::Sleep => NodeFault::Sleep { isolated_us: log_uniform(rng, 10 * MS, SECOND) },
        Class::Garble => NodeFault::Garble,
        Class::RotSnapshots => NodeFault::RotSnapshots,
        Class::SlowMachine => NodeFault::SlowMachine { work_us: log_uniform(rng, 10 * MS, 2 * SECOND) },
        _ => {
            // In half of the cases, damage only the newest entries.
            let permille = if rng.chance(1, 2) { 900 + rng.below(101) } else { rng.below(1001) };
            NodeFault::Damage(match rng.below(8) {
                0..=2 => Damage::Entry { permille },
                3..=5 => Damage::Tail { permille },
                6 => Damage::Snapshot,
                _ => Damage::Fence,
            })
        }
    }
}
