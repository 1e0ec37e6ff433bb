//! The plan of one run, drawn from its seed before anything runs: the cluster, its options, its clients and its faults.
//!
//! Swarm testing: each seed turns each class of faults off with a chance of one half and draws the rates of the others
//! over several orders of magnitude. One seed in ten has no faults and one in ten has a single class. Some bugs show
//! only when a fault is absent.
//!
//! Kept true: the same seed, profile and limits give the same plan; each concern draws from its own random stream.
//! Not here: running it (`world.rs`).

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::climate::Climate;
use super::fault::{Damage, DiskFault, FaultKind, NodeFault, PlannedFault, Victim};
use crate::machine::sessions::SessionLimits;
use crate::raft::TICK_US;
use crate::raft::rng::Rng;
use crate::raft::{Configuration, MessageKind, NodeId, Options};
use crate::storage::faults::{DiskRules, TornTail};
use crate::transport::faults::LinkRule;

/// The classes of faults that a run may have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Profile {
    /// No faults.
    Quiet,
    /// Cut, slow, lossy, duplicating and reordering links.
    Network,
    /// Slow, failing, full and damaged disks, and crashes, which show what they did.
    Disk,
    /// Crashes, pauses and clocks.
    Crash,
    /// All of the above.
    Everything,
}

/// The random streams of a run. Each is independent, so a change in what one draws does not change the others.
#[derive(Clone, Copy, Debug)]
#[repr(u64)]
pub(super) enum Stream {
    Shape = 1,
    Options = 2,
    Faults = 3,
    Network = 4,
    Disk = 5,
    Clients = 6,
    Timing = 7,
    Nodes = 8,
    Healing = 9,
    LocalReads = 10,
    FormerLeaders = 11,
    Climate = 12,
    Mixture = 13,
    Leases = 14,
    Sessions = 15,
    Machine = 16,
    Upgrades = 17,
    Copies = 18,
}

/// Overrides of what a seed draws; `None` leaves it to the seed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Limits {
    /// Number of nodes.
    pub nodes: Option<u64>,
    /// Approximate number of events before healing.
    pub events: Option<u64>,
    /// Most clients.
    pub clients: Option<u64>,
    /// Most operations of all clients together.
    pub operations: Option<u64>,
    /// Numbers of the faults to keep; all others are removed.
    pub keep: Option<Vec<usize>>,
}

/// Everything that a run depends on.
#[derive(Clone, Debug)]
pub struct RunPlan {
    /// The seed it was drawn from.
    pub seed: u64,
    /// Number of nodes.
    pub nodes: u64,
    /// Nodes that are there from the start, but not members.
    pub spares: u64,
    /// Number of clients.
    pub clients: u64,
    /// Most operations of all clients together.
    pub operations: u64,
    /// Virtual time with faults, in microseconds; healing follows.
    pub faults_us: u64,
    /// Options of every node, except for its id.
    pub options: Options,
    /// Each node has limits and timeouts of its own.
    pub mixed: bool,
    /// What lasts through the whole run. Delays and disks below include it.
    pub climate: Climate,
    /// After how many ticks a node answers a waiting client that the outcome is unknown.
    pub client_timeout_ticks: u64,
    /// The first so many clients have sessions, and send a command again until they know what became of it.
    pub session_clients: u64,
    /// Bounds of the table of sessions, the same on all nodes.
    pub session_limits: SessionLimits,
    /// After how many microseconds a client itself gives up.
    pub patience_us: u64,
    /// Mean time between two operations of a client, in microseconds.
    pub think_us: u64,
    /// Number of keys in use at a time.
    pub keys: u64,
    /// Longest value in bytes.
    pub value_bytes: u64,
    /// Delay of every link without faults, in microseconds.
    pub base_delay_us: u64,
    /// Behaviour of every disk without faults.
    pub disk: DiskRules,
    /// Inputs that arrive within this many microseconds share a turn; with zero each has its own.
    pub batch_us: u64,
    /// How much longer it takes at most to write a snapshot, or to restore one, in microseconds.
    pub snapshot_us: u64,
    /// How long a slow state machine works at most before it comes back, in microseconds; zero: it takes no time.
    pub apply_us: u64,
    /// Messages that were sent before a restart may arrive after it, or once more.
    pub replays: bool,
    /// Some nodes may run an older version of the program at first.
    pub upgrades: bool,
    /// A node may start on an older copy of its folder, or on an empty one.
    pub copies: bool,
    /// More disks may be lost than a cluster survives. It may then stop working, but must not give wrong answers.
    pub beyond_model: bool,
    /// All faults, in order of time.
    pub faults: Vec<PlannedFault>,
}

const MS: u64 = 1000;
const SECOND: u64 = 1_000_000;

/// A number between `low` and `high`; each power of two is equally likely.
fn spread(rng: &mut Rng, low: u64, high: u64) -> u64 {
    let octaves = u64::from((high / low).ilog2()) + 1;
    let base = low << rng.below(octaves);
    (base + rng.below(base)).clamp(low, high)
}

/// Number of classes of faults.
const CLASSES: usize = 22;

impl RunPlan {
    /// Draws the plan of `seed`.
    #[must_use]
    pub fn draw(seed: u64, profile: Profile, limits: &Limits) -> Self {
        let root = Rng::new(seed);
        let mut shape = root.fork(Stream::Shape as u64);
        let drawn_nodes = [1, 2, 3, 3, 3, 3, 4, 5, 5, 5, 6, 7][shape.below(12) as usize];
        let nodes = limits.nodes.unwrap_or(drawn_nodes);
        let drawn_clients = 1 + shape.below(8);
        let clients = limits.clients.map_or(drawn_clients, |most| drawn_clients.min(most));
        let think_us = spread(&mut shape, MS, 200 * MS);
        let keys = [1, 3, 3, 10, 100][shape.below(5) as usize];
        let value_bytes = [0, 1, 16, 16, 256, 2048][shape.below(6) as usize];
        let patience_us = spread(&mut shape, 200 * MS, 4 * SECOND);
        // Some nodes keep their clients waiting for so long that a deposed leader comes back and installs a snapshot.
        let client_timeout_ticks = if shape.chance(1, 3) { 400 } else { 20 + shape.below(180) };
        let batch_us = if shape.chance(1, 5) { spread(&mut shape, 200, 8 * MS) } else { 0 };
        let base_delay_us = spread(&mut shape, 50, 12 * MS);
        // An idle node has a hundred ticks a second, and heartbeats with their replies.
        let per_second = nodes * 150 + clients * (2 * nodes + 6) * (SECOND / (think_us + 20 * MS)).min(60);
        let faults_us = (limits.events.unwrap_or(12_000) * SECOND / per_second).clamp(2 * SECOND, 120 * SECOND);
        let snapshot_us = if shape.chance(1, 4) { spread(&mut shape, MS, 500 * MS) } else { 30 * MS };
        let disk = draw_disk(&mut shape);
        let mut sessions = root.fork(Stream::Sessions as u64);
        let climate = Climate::draw(&mut root.fork(Stream::Climate as u64), profile, nodes);
        let mut rng = root.fork(Stream::Faults as u64);
        let beyond_model = profile == Profile::Everything && rng.chance(1, 25);
        let mut faults = draw_faults(&mut rng, profile, nodes, faults_us, beyond_model);
        let members_change = faults.iter().any(|fault| matches!(fault.kind, FaultKind::ChangeMembers { .. }));
        let spares = if members_change { 1 + shape.below(3) } else { 0 };
        if let Some(keep) = &limits.keep {
            faults.retain(|fault| keep.contains(&fault.number));
        }
        let mixed = root.fork(Stream::Mixture as u64).chance(1, 3);
        // Leases need the same election timeout everywhere.
        let leases = !mixed && root.fork(Stream::Leases as u64).chance(2, 3);
        Self {
            seed,
            nodes,
            spares,
            clients,
            operations: limits.operations.unwrap_or(u64::MAX),
            faults_us,
            options: Options { leases, ..draw_options(&mut root.fork(Stream::Options as u64), nodes) },
            mixed,
            climate,
            client_timeout_ticks: client_timeout_ticks + climate.slack_us(8) / TICK_US,
            session_clients: if sessions.chance(1, 2) { 1 + sessions.below(clients) } else { 0 },
            session_limits: draw_session_limits(&mut sessions, clients),
            patience_us: patience_us + climate.slack_us(8),
            think_us,
            keys,
            value_bytes,
            base_delay_us: base_delay_us + climate.round_trip_us / 2,
            // A durable write is a write and a sync.
            disk: DiskRules { latency_us: disk.latency_us + climate.disk_us / 2, ..disk },
            batch_us,
            snapshot_us,
            apply_us: draw_apply_us(&mut root.fork(Stream::Machine as u64)),
            replays: profile != Profile::Quiet && shape.chance(1, 3),
            upgrades: profile != Profile::Quiet && root.fork(Stream::Upgrades as u64).chance(1, 8),
            copies: Self::draw_copies(&mut root.fork(Stream::Copies as u64), profile, nodes, spares),
            beyond_model,
            faults,
        }
    }

    /// The speed of a clock that is wrong, within what leases allow if the run has any.
    #[must_use]
    pub fn within_drift(&self, permille: u64) -> u64 {
        if self.options.leases { permille.clamp(900, 1100) } else { permille }
    }

    /// The length of a tick on a host whose clock has no fault, in thousandths.
    pub(super) fn clock_permille(&self, host: usize) -> u64 {
        self.within_drift(self.climate.clock_permille(host))
    }

    /// All nodes, members or not.
    #[must_use]
    pub fn all_nodes(&self) -> u64 {
        self.nodes + self.spares
    }

    /// The options of one node.
    #[must_use]
    pub fn options_of(&self, id: NodeId) -> Options {
        let mut options = Options { id, ..self.options.clone() };
        if id.0 > self.nodes {
            options.configuration = Configuration::unknown();
        }
        if self.mixed {
            let mut rng = self.rng(Stream::Mixture).fork(id.0);
            draw_limits(&mut rng, &mut options);
            options.election_timeout_ticks += rng.below(10);
            options.heartbeat_ticks -= rng.below(3);
        }
        self.may_be_older(&mut options);
        options
    }

    /// One of the run's random streams, from its start.
    pub(super) fn rng(&self, stream: Stream) -> Rng {
        Rng::new(self.seed).fork(stream as u64)
    }
}

fn draw_disk(rng: &mut Rng) -> DiskRules {
    DiskRules {
        latency_us: spread(rng, 20, 4 * MS),
        jitter_us: spread(rng, 20, 8 * MS),
        torn_tail: TornTail {
            lost_per_million: 100_000 + rng.below(600_000) as u32,
            torn_per_million: rng.below(300_000) as u32,
        },
        ..DiskRules::default()
    }
}

fn draw_apply_us(rng: &mut Rng) -> u64 {
    if rng.chance(1, 4) { spread(rng, 100, 5 * MS) } else { 0 }
}

fn draw_options(rng: &mut Rng, nodes: u64) -> Options {
    let mut options = Options::new(NodeId(1), Configuration::first(nodes));
    options.pre_vote = !rng.chance(1, 8);
    // Without it a leader that is cut off stays leader, and only the heartbeat rounds of reads prevent stale reads.
    options.check_quorum = !rng.chance(1, 3);
    draw_limits(rng, &mut options);
    options
}

/// Limits that nodes need not agree on.
fn draw_limits(rng: &mut Rng, options: &mut Options) {
    options.append_entries_max = [1, 3, 16, 256][rng.below(4) as usize];
    options.append_bytes_max = spread(rng, 256, 1 << 20);
    options.window_messages = [1, 2, 8, 64][rng.below(4) as usize];
    options.window_bytes = spread(rng, 256, 1 << 22);
    options.chunk_bytes = spread(rng, 256, 64 << 10) as usize;
    // Short logs let a leader compact what a follower, or a deposed leader, has missed for a moment.
    options.snapshot_entries = if rng.chance(1, 4) { 1 + rng.below(16) } else { spread(rng, 8, 4096) };
    options.keep_entries = rng.below(options.snapshot_entries.min(200));
    options.snapshot_bytes = if rng.chance(1, 4) { spread(rng, 512, 1 << 16) } else { 64 << 20 };
    options.uncommitted_bytes_max = if rng.chance(1, 4) { spread(rng, 128, 4096) } else { 32 << 20 };
    options.apply_bytes_max = spread(rng, 64, 4 << 20);
    // Derived, not drawn: the seeds of regressions keep their faults.
    if options.append_bytes_max.is_multiple_of(8) {
        options.keep_in_memory_bytes = options.apply_bytes_max % 64;
    }
}

/// Sessions that are closed now and then, because they are idle or too many.
fn draw_session_limits(rng: &mut Rng, clients: u64) -> SessionLimits {
    let few = 1 + rng.below(clients) as usize;
    SessionLimits {
        sessions: if rng.chance(1, 4) { few } else { SessionLimits::DEFAULT.sessions },
        in_flight: [1, 2, 8, 64][rng.below(4) as usize],
        idle: Duration::from_micros(spread(rng, 300 * MS, 60 * SECOND)),
        ..SessionLimits::DEFAULT
    }
}

fn draw_faults(rng: &mut Rng, profile: Profile, nodes: u64, faults_us: u64, beyond_model: bool) -> Vec<PlannedFault> {
    let allowed: &[usize] = match profile {
        Profile::Quiet => &[],
        Profile::Network => &[0, 1, 2, 3, 4, 5, 6, 7, 16, 18, 19],
        Profile::Disk => &[8, 9, 12, 13, 14, 15, 19, 21],
        Profile::Crash => &[8, 9, 10, 11, 17, 19],
        Profile::Everything => &[0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21],
    };
    // Every class draws, whether the profile allows it or not, so that profiles do not change each other's faults.
    let swarm = rng.below(10);
    let single = rng.below(CLASSES as u64) as usize;
    let mut faults = Vec::new();
    for class in 0..CLASSES {
        let mut stream = rng.fork(class as u64);
        let on = match swarm {
            0 => beyond_model && class == 15,
            1 => class == allowed.get(single % allowed.len().max(1)).copied().unwrap_or(CLASSES),
            _ => stream.chance(1, 2) || (beyond_model && class == 15),
        };
        // Faults that stop a whole cluster, or a disk for good, are rarer than the others.
        let rarity = if matches!(class, 9 | 14 | 15) { 3 } else { 1 };
        let every_us = rarity * spread(&mut stream, 150 * MS, 8 * SECOND);
        // A node may be back before the messages to its former incarnation have arrived.
        let quick = matches!(class, 8 | 9 | 15) && stream.chance(1, 3);
        let lasts_us = if quick { spread(&mut stream, MS, 50 * MS) } else { spread(&mut stream, 20 * MS, 2 * SECOND) };
        if !on || !allowed.contains(&class) {
            continue;
        }
        let mut at_us = stream.below(every_us) + 1;
        while at_us < faults_us {
            let for_us = lasts_us / 2 + stream.below(lasts_us);
            let kind = draw_fault(&mut stream, class, nodes);
            let (kind, cut) = with_late_cut(&mut stream, kind);
            faults.push(PlannedFault { number: 0, at_us, for_us, kind });
            if let Some((after_us, cut)) = cut {
                faults.push(PlannedFault { number: 0, at_us: at_us + after_us, for_us: for_us * 2, kind: cut });
            }
            at_us += every_us / 2 + stream.below(every_us) + 1;
        }
    }
    faults.sort_by_key(|fault| fault.at_us);
    for (number, fault) in faults.iter_mut().enumerate() {
        fault.number = number;
    }
    faults
}

/// Some faults are worst when the links of their victim are cut a moment later: what was on its way still arrives, and what
/// comes then does not. A sleeper wakes up with old answers only; a leader does not hear whom it has made leader.
fn with_late_cut(rng: &mut Rng, kind: FaultKind) -> (FaultKind, Option<(u64, FaultKind)>) {
    let (kind, victim) = match kind {
        FaultKind::Node { victim, fault: NodeFault::Sleep { .. } } if rng.chance(1, 2) => {
            (FaultKind::Node { victim, fault: NodeFault::Pause }, victim)
        }
        FaultKind::Transfer { asked: Victim::Leader, .. } if rng.chance(1, 3) => (kind, Victim::Leader),
        _ => return (kind, None),
    };
    let fault = NodeFault::Isolate { inward: true, outward: rng.chance(1, 2) };
    (kind, Some((spread(rng, 100, 16 * MS), FaultKind::Node { victim, fault })))
}

fn draw_victim(rng: &mut Rng, nodes: u64) -> Victim {
    match rng.below(3) {
        0 => Victim::Leader,
        1 => Victim::Follower(rng.below(nodes)),
        _ => Victim::Node(rng.below(nodes)),
    }
}

fn draw_fault(rng: &mut Rng, class: usize, nodes: u64) -> FaultKind {
    let victim = draw_victim(rng, nodes);
    let link = |rng: &mut Rng, rule| FaultKind::Links { victim: rng.chance(1, 2).then_some(victim), rule };
    match class {
        0 if rng.chance(1, 2) => FaultKind::Partition { sides: rng.below(1 << nodes) },
        0 => FaultKind::Retreat { others: rng.below((nodes.saturating_sub(1) / 2).max(1)) },
        2 => FaultKind::CutLink { from: rng.below(nodes), to: rng.below(nodes), kind: None },
        3 => FaultKind::CutLink { from: rng.below(nodes), to: rng.below(nodes), kind: Some(draw_kind(rng)) },
        4 => {
            let per_million = spread(rng, 5_000, 500_000) as u32;
            link(rng, LinkRule::Loss { per_million })
        }
        5 => {
            let per_million = spread(rng, 5_000, 500_000) as u32;
            link(rng, LinkRule::Duplicate { per_million })
        }
        6 => {
            let per_million = spread(rng, 5_000, 500_000) as u32;
            link(rng, LinkRule::Reorder { per_million })
        }
        7 => {
            let (delay_us, jitter_us) = (spread(rng, MS, 300 * MS), spread(rng, MS, 300 * MS));
            link(rng, LinkRule::Delay { delay_us, jitter_us })
        }
        9 => FaultKind::CrashAll { power: rng.chance(2, 3) },
        19 => {
            let asked = if rng.chance(7, 8) { Victim::Leader } else { victim };
            FaultKind::Transfer { asked, to: rng.chance(1, 2).then(|| rng.below(nodes)) }
        }
        20 => FaultKind::ChangeMembers { draw: rng.next_u64() },
        _ => FaultKind::Node { victim, fault: draw_node_fault(rng, class) },
    }
}

fn draw_kind(rng: &mut Rng) -> MessageKind {
    MessageKind::ALL[rng.below(MessageKind::ALL.len() as u64) as usize]
}

fn draw_node_fault(rng: &mut Rng, class: usize) -> NodeFault {
    match class {
        1 => {
            let (inward, outward) = [(true, true), (true, false), (false, true)][rng.below(3) as usize];
            NodeFault::Isolate { inward, outward }
        }
        8 => {
            let after_outputs = rng.chance(1, 2).then(|| spread(rng, 1, 64));
            NodeFault::Crash { power: rng.chance(1, 2), after_outputs }
        }
        10 => NodeFault::Pause,
        11 => NodeFault::Clock { permille: 600 + rng.below(1000) },
        12 => NodeFault::Disk(DiskFault::Slow { latency_us: spread(rng, MS, 500 * MS) }),
        13 => {
            let stall_us = spread(rng, 50 * MS, 4 * SECOND);
            NodeFault::Disk(if rng.chance(1, 2) { DiskFault::Stall } else { DiskFault::StallOnce { stall_us } })
        }
        14 => NodeFault::Disk(match rng.below(4) {
            0 => DiskFault::FailSync,
            1 => DiskFault::FailWrite,
            2 => DiskFault::FailSnapshot,
            _ => DiskFault::Full { space_bytes: spread(rng, 256, 64 << 10) },
        }),
        16 => NodeFault::Hold { kind: draw_kind(rng), inward: rng.chance(1, 2) },
        17 => NodeFault::Sleep { deaf_us: spread(rng, 10 * MS, SECOND) },
        18 => NodeFault::Garble,
        21 => NodeFault::RotSnapshots,
        _ => {
            // Often only the newest entries are gone.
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
