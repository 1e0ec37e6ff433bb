//! The plan of one run: the cluster, its options, its clients and its faults.
//!
//! The plan is drawn from the seed before the run starts. The same seed, profile and limits give
//! the same plan. Each part of the plan draws from a separate random stream.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::faults::{FaultKind, PlannedFault, add_burst, draw_faults};
use crate::machine::sessions::SessionLimits;
use crate::raft::rng::Rng;
use crate::raft::{Configuration, FixedLimits, NodeId, Options, TICK_US};
use crate::storage::faults::{DiskRules, TornTail};

/// The classes of faults that a run may have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Profile {
    /// No faults.
    Quiet,
    /// Network faults: links are cut or slowed, and messages are lost, duplicated or reordered.
    Network,
    /// Slow, failing, full and damaged disks, plus crashes that expose their effects.
    Disk,
    /// Crashes, pauses and skewed clocks.
    Crash,
    /// All classes of faults.
    Everything,
}

/// The random streams of a run. They are independent, so changing the draws from one stream does
/// not affect the others.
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
    Baseline = 12,
    Mixture = 13,
    Leases = 14,
    Sessions = 15,
    Machine = 16,
    DirReplacement = 18,
    Limits = 19,
    MessageFaults = 20,
    Disaster = 21,
    Burst = 22,
    Barriers = 23,
    Volumes = 24,
}

/// Overrides for parts of a plan. A field that is `None` is determined by the seed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Limits {
    /// The number of initial members.
    pub nodes: Option<u64>,
    /// The approximate number of events in the fault phase.
    pub events: Option<u64>,
    /// The maximum number of clients.
    pub clients: Option<u64>,
    /// The maximum number of operations across all clients.
    pub operations: Option<u64>,
    /// The faults to keep, identified by `PlannedFault::number`. All other faults are removed.
    pub keep: Option<Vec<usize>>,
}

/// Everything that a run depends on.
#[derive(Clone, Debug)]
pub(crate) struct RunPlan {
    /// The seed that the plan was drawn from.
    pub seed: u64,
    /// The number of initial members.
    pub nodes: u64,
    /// The number of extra nodes that run from the start but are not initially members.
    pub spares: u64,
    pub clients: u64,
    /// The maximum number of operations across all clients.
    pub operations: u64,
    /// The duration of the fault phase, in virtual microseconds. The healing phase follows it.
    pub faults_us: u64,
    /// The Raft options of every node. Each node substitutes its own id.
    pub options: Options,
    /// The limits that are not configurable on real nodes.
    pub(crate) limits: FixedLimits,
    /// Whether each node gets its own random limits and timeouts.
    pub mixed: bool,
    /// The conditions that last for the whole run. `base_delay_us` and `disk` already include them.
    pub baseline: Baseline,
    /// The number of ticks after which a node tells a waiting client that the outcome is unknown.
    pub client_timeout_ticks: u64,
    /// The number of clients that use sessions and retry a command until they learn its outcome.
    pub session_clients: u64,
    /// The limits of the session table, which are the same on all nodes.
    pub session_limits: SessionLimits,
    /// The time after which a client stops waiting for a response, in microseconds.
    pub response_timeout_us: u64,
    /// The mean time between two operations of a client, in microseconds.
    pub think_us: u64,
    /// The number of keys in use at a time.
    pub keys: u64,
    /// The maximum length of a value, in bytes.
    pub value_bytes: u64,
    /// The delay of a link when no fault affects it, in microseconds.
    pub base_delay_us: u64,
    /// The behavior of a disk when no fault affects it.
    pub disk: DiskRules,
    /// Inputs that arrive within this many microseconds are processed together. Zero disables
    /// batching.
    pub batch_us: u64,
    /// The maximum extra time to write or restore a snapshot, in microseconds.
    pub snapshot_us: u64,
    /// The maximum duration of a batch of state machine work, in microseconds. Zero makes the work
    /// instantaneous.
    pub apply_us: u64,
    /// Whether old messages may be delivered again after a restart or in a later term.
    pub replays: bool,
    /// Whether a node may restart on an older copy of its data directory, or on an empty one.
    pub replaces_dir: bool,
    /// Whether the disks are small enough to fill.
    pub fills_disks: bool,
    /// Whether a simulated operator performs maintenance after the faults have ended. It may
    /// transfer leadership, change the membership or restore a disk from a volume snapshot.
    pub has_operator: bool,
    /// Whether node addresses are modeled and may change.
    pub moves: bool,
    /// Whether more disks may be lost than the cluster can tolerate. The cluster may then stop
    /// making progress, but must not give wrong answers.
    pub beyond_model: bool,
    /// All faults, in order of time.
    pub faults: Vec<PlannedFault>,
}

pub(super) const MS: u64 = 1000;
pub(super) const SECOND: u64 = 1_000_000;

/// The largest value of [`Limits::events`]. More seeds find more than longer runs do.
pub(crate) const EVENTS_MAX: u64 = 200_000;

/// Draws a number between `low` and `high` from a roughly log-uniform distribution.
pub(super) fn log_uniform(rng: &mut Rng, low: u64, high: u64) -> u64 {
    let octaves = u64::from((high / low).ilog2()) + 1;
    let base = low << rng.below(octaves);
    (base + rng.below(base)).clamp(low, high)
}

impl RunPlan {
    /// Draws the plan of `seed`.
    pub(crate) fn draw(seed: u64, profile: Profile, limits: &Limits) -> Self {
        let root = Rng::new(seed);
        let mut shape = root.fork(Stream::Shape as u64);
        let drawn_nodes = [1, 2, 3, 3, 3, 3, 4, 5, 5, 5, 6, 7][shape.below(12) as usize];
        let nodes = limits.nodes.unwrap_or(drawn_nodes);
        let drawn_clients = 1 + shape.below(8);
        let clients = limits.clients.map_or(drawn_clients, |max| drawn_clients.min(max));
        let think_us = log_uniform(&mut shape, MS, 200 * MS);
        let keys = [1, 3, 3, 10, 100][shape.below(5) as usize];
        let value_bytes = [0, 1, 16, 16, 256, 2048][shape.below(6) as usize];
        let response_timeout_us = log_uniform(&mut shape, 200 * MS, 4 * SECOND);
        // Sometimes use a long client timeout. A deposed leader can then reconnect and install a
        // snapshot while its clients are still waiting.
        let client_timeout_ticks = if shape.chance(1, 3) { 400 } else { 20 + shape.below(180) };
        let batch_us = if shape.chance(1, 5) { log_uniform(&mut shape, 200, 8 * MS) } else { 0 };
        let base_delay_us = log_uniform(&mut shape, 50, 12 * MS);
        // Estimate the event rate. An idle node has 100 ticks a second, plus heartbeats and
        // replies.
        let per_second = nodes * 150 + clients * (2 * nodes + 6) * (SECOND / (think_us + 20 * MS)).min(60);
        let faults_us = (limits.events.unwrap_or(12_000) * SECOND / per_second).max(2 * SECOND);
        let snapshot_us = if shape.chance(1, 4) { log_uniform(&mut shape, MS, 500 * MS) } else { 30 * MS };
        let disk = draw_disk(&mut shape);
        let mut sessions = root.fork(Stream::Sessions as u64);
        let baseline = Baseline::draw(&mut root.fork(Stream::Baseline as u64), profile, nodes);
        let mut rng = root.fork(Stream::Faults as u64);
        let beyond_model = profile == Profile::Everything && rng.chance(1, 25);
        let mut faults = draw_faults(&mut rng, profile, nodes, faults_us, beyond_model);
        add_burst(&mut faults, &mut root.fork(Stream::Burst as u64), profile, nodes, faults_us);
        let members_change = faults.iter().any(|fault| matches!(fault.kind, FaultKind::ChangeMembers { .. }));
        let spares = if members_change { 1 + shape.below(3) } else { 0 };
        let moves =
            faults.iter().any(|fault| matches!(fault.kind, FaultKind::Move { .. } | FaultKind::Readdress { .. }));
        if let Some(keep) = &limits.keep {
            faults.retain(|fault| keep.contains(&fault.number));
        }
        let mixed = root.fork(Stream::Mixture as u64).chance(1, 3);
        // Leases require the same election timeout on all nodes, so disable them if the nodes'
        // options differ (`mixed`).
        let leases = !mixed && root.fork(Stream::Leases as u64).chance(2, 3);
        Self {
            seed,
            nodes,
            spares,
            clients,
            operations: limits.operations.unwrap_or(u64::MAX),
            faults_us,
            options: Options { leases, ..draw_options(&mut root.fork(Stream::Options as u64), nodes) },
            limits: draw_fixed_limits(&mut root.fork(Stream::Limits as u64), value_bytes),
            mixed,
            baseline,
            client_timeout_ticks: client_timeout_ticks + baseline.slack_us(8) / TICK_US,
            session_clients: if sessions.chance(1, 2) { 1 + sessions.below(clients) } else { 0 },
            session_limits: draw_session_limits(&mut sessions, clients),
            response_timeout_us: response_timeout_us + baseline.slack_us(8),
            think_us,
            keys,
            value_bytes,
            base_delay_us: base_delay_us + baseline.round_trip_us / 2,
            // A durable write consists of a write and a sync, so each gets half of the extra
            // latency.
            disk: DiskRules { latency_us: disk.latency_us + baseline.disk_us / 2, ..disk },
            batch_us,
            snapshot_us,
            apply_us: draw_apply_us(&mut root.fork(Stream::Machine as u64)),
            replays: profile != Profile::Quiet && shape.chance(1, 3),
            replaces_dir: draw_replaces_dir(&mut root.fork(Stream::DirReplacement as u64), profile, nodes, spares),
            fills_disks: matches!(profile, Profile::Disk | Profile::Everything)
                && root.fork(Stream::Volumes as u64).chance(1, 5),
            has_operator: profile == Profile::Everything,
            moves,
            beyond_model,
            faults,
        }
    }

    /// Clamps a skewed clock's tick length to the drift that leases tolerate, if leases are
    /// enabled.
    pub(crate) fn clamp_drift(&self, permille: u64) -> u64 {
        if self.options.leases { permille.clamp(900, 1100) } else { permille }
    }

    /// Returns a host's tick length when no clock fault is active, in thousandths of the normal
    /// length.
    pub(super) fn clock_permille(&self, host: usize) -> u64 {
        self.clamp_drift(self.baseline.clock_permille(host))
    }

    /// Returns the total number of nodes, including spares.
    pub(crate) fn all_nodes(&self) -> u64 {
        self.nodes + self.spares
    }

    /// Returns the Raft options of one node.
    pub(crate) fn options_of(&self, id: NodeId) -> Options {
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
        options
    }

    /// Returns a new generator at the start of the given random stream.
    pub(super) fn rng(&self, stream: Stream) -> Rng {
        Rng::new(self.seed).fork(stream as u64)
    }
}

/// The maximum extra latency of a disk write or a round trip, in microseconds.
const MAX_EXTRA_LATENCY_US: u64 = 400_000;

/// Adverse conditions that last for a whole run.
///
/// These conditions are not faults, so they persist after the cluster is healed. A connected
/// majority must still make progress under them, and the liveness check extends its deadlines
/// accordingly. Half of the seeds use the default baseline, where everything takes milliseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Baseline {
    /// The extra latency of a durable write on every disk, in microseconds.
    pub disk_us: u64,
    /// The extra latency of a round trip on every link, in microseconds.
    pub round_trip_us: u64,
    /// The message loss rate, in parts per million.
    pub loss_per_million: u32,
    /// The host with a skewed clock, and its tick length in thousandths of the normal length.
    pub clock: Option<(usize, u64)>,
    /// The maximum duration of an occasional CPU stall, in microseconds.
    pub stall_us: u64,
}

impl Baseline {
    fn draw(rng: &mut Rng, profile: Profile, nodes: u64) -> Self {
        if profile == Profile::Quiet || rng.chance(1, 2) {
            return Self::default();
        }
        let mut maybe_draw = |max: u64| if rng.chance(1, 2) { 1 + rng.below(max) } else { 0 };
        let disk_us = maybe_draw(MAX_EXTRA_LATENCY_US);
        let round_trip_us = maybe_draw(MAX_EXTRA_LATENCY_US);
        // Keep CPU stalls short, so that they can't delay a heartbeat past the election timeout.
        let stall_us = maybe_draw(40_000);
        Self {
            disk_us,
            round_trip_us,
            loss_per_million: if rng.chance(1, 4) { 50_000 } else { 0 },
            clock: rng.chance(1, 4).then(|| (rng.below(nodes) as usize, [800, 1200][rng.below(2) as usize])),
            stall_us,
        }
    }

    /// Returns the extra time needed for `steps` steps of one disk write and one round trip each.
    pub(super) fn slack_us(&self, steps: u64) -> u64 {
        steps * (self.disk_us + self.round_trip_us)
    }

    /// Returns whether the network loses no messages. If so, a healthy leader is never deposed.
    pub(super) fn is_lossless(&self) -> bool {
        self.loss_per_million == 0
    }

    /// Returns a host's tick length when no clock fault is active, in thousandths of the normal
    /// length.
    fn clock_permille(&self, host: usize) -> u64 {
        self.clock.filter(|(skewed, _)| *skewed == host).map_or(1000, |(_, permille)| permille)
    }
}

/// Randomly decides whether a node's data directory is replaced in this run.
fn draw_replaces_dir(rng: &mut Rng, profile: Profile, nodes: u64, spares: u64) -> bool {
    !matches!(profile, Profile::Quiet | Profile::Network) && nodes > 2 && spares == 0 && rng.chance(1, 6)
}

fn draw_disk(rng: &mut Rng) -> DiskRules {
    DiskRules {
        latency_us: log_uniform(rng, 20, 4 * MS),
        jitter_us: log_uniform(rng, 20, 8 * MS),
        torn_tail: TornTail {
            lost_per_million: 100_000 + rng.below(600_000) as u32,
            torn_per_million: rng.below(300_000) as u32,
        },
        ..DiskRules::default()
    }
}

fn draw_apply_us(rng: &mut Rng) -> u64 {
    if rng.chance(1, 4) { log_uniform(rng, 100, 5 * MS) } else { 0 }
}

fn draw_options(rng: &mut Rng, nodes: u64) -> Options {
    let mut options = Options::new(NodeId(1), Configuration::first(nodes));
    options.pre_vote = !rng.chance(1, 8);
    // Without CheckQuorum, an isolated leader stays leader. The only protection against stale reads
    // is then the heartbeat round that confirms each read.
    options.check_quorum = !rng.chance(1, 3);
    draw_limits(rng, &mut options);
    options
}

/// Draws the limits that may differ between nodes.
fn draw_limits(rng: &mut Rng, options: &mut Options) {
    options.append_entries_max = [1, 3, 16, 256][rng.below(4) as usize];
    options.append_bytes_max = log_uniform(rng, 256, 1 << 20);
    options.window_messages = [1, 2, 8, 64][rng.below(4) as usize];
    options.window_bytes = log_uniform(rng, 256, 1 << 22);
    options.chunk_bytes = log_uniform(rng, 256, 64 << 10) as usize;
    // Sometimes snapshot very often. Then even after a brief outage, a follower or deposed leader
    // needs entries that the leader has already compacted.
    options.snapshot_entries = if rng.chance(1, 4) { 1 + rng.below(16) } else { log_uniform(rng, 8, 4096) };
    options.keep_entries = rng.below(options.snapshot_entries.min(200));
    options.snapshot_bytes = if rng.chance(1, 4) { log_uniform(rng, 512, 1 << 16) } else { 64 << 20 };
    options.uncommitted_bytes_max = if rng.chance(1, 4) { log_uniform(rng, 128, 4096) } else { 32 << 20 };
    options.apply_bytes_max = log_uniform(rng, 64, 4 << 20);
    if rng.chance(1, 4) {
        options.keep_in_memory_bytes = rng.below(64);
    }
    if rng.chance(1, 6) {
        options.unapplied_entries_max = 1 + rng.below(8);
    }
}

/// Draws the limits that are constants on real nodes. Each limit has a one in four chance of being
/// made small.
fn draw_fixed_limits(rng: &mut Rng, value_bytes: u64) -> FixedLimits {
    let default = FixedLimits::DEFAULT;
    let mut draw =
        |default: u64, low: u64, high: u64| if rng.chance(1, 4) { log_uniform(rng, low, high) } else { default };
    FixedLimits {
        reads_waiting: draw(default.reads_waiting as u64, 1, 4) as usize,
        digests: draw(default.digests as u64, 8, 32) as usize,
        keep_bytes: draw(default.keep_bytes, 64, 4096),
        large_snapshot_bytes: draw(default.large_snapshot_bytes, 64, 1024),
        flow_bytes_min: draw(default.flow_bytes_min, 256, 4096),
        // Shorten the timeout for promoting a learner. The real value would take too much virtual
        // time to expire.
        promotion_stall_ticks: 300,
        // Room for a few dozen commands.
        reserve_bytes: 32 * (value_bytes + 128),
    }
}

/// Draws session limits under which sessions are sometimes evicted or expire.
fn draw_session_limits(rng: &mut Rng, clients: u64) -> SessionLimits {
    let few = 1 + rng.below(clients) as usize;
    SessionLimits {
        sessions: if rng.chance(1, 4) { few } else { SessionLimits::DEFAULT.sessions },
        in_flight: [1, 2, 8, 64][rng.below(4) as usize],
        idle: Duration::from_micros(log_uniform(rng, 300 * MS, 60 * SECOND)),
        kept_bytes: if rng.chance(1, 4) { log_uniform(rng, 128, 2048) } else { SessionLimits::DEFAULT.kept_bytes },
    }
}
