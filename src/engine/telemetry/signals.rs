//! The rows that Vault, Nomad and Consul share, because they use the same libraries for Raft and
//! for telemetry. They cover the key metrics of the three monitoring guides.

use crate::engine::signals::{
    DISK_STALLS, LATE, LONG_STALL, LOSSY_NETWORK, SLOW_DISK, SLOW_LINK, SLOW_NETWORK, SLOW_PROCESS, STALL,
};
use crate::model::signal::{
    Aggregation, CONSOLE, Corroboration, Fault, Form, MS, Peers, RESTARTING, SECOND, Signal, Source, TELEMETRY,
};
use crate::model::{Cause, Figure, steps};

pub(in crate::engine) const fn metric(name: &'static str, aggregation: Aggregation) -> Source {
    Source::new(TELEMETRY, name, aggregation)
}

pub(in crate::engine) const fn timer(name: &'static str, aggregation: Aggregation) -> Source {
    metric(name, aggregation).time(MS)
}

pub(in crate::engine) const OVERLOADED: Fault = Fault {
    cause: Cause::Overloaded,
    step: "find the clients that send many or large requests to {node}, and limit them or spread them over the members",
};
pub(in crate::engine) const SLOW_WRITES: Fault = Fault { cause: Cause::SlowWrites, step: steps::LOGS };
const SNAPSHOT_LOOP: Fault = Fault {
    cause: Cause::FallingBehind,
    step: "the leader drops its log faster than {node} restores a snapshot: raise the number of trailing logs, or give \
           {node} a faster disk",
};

/// Go collects garbage at least every two minutes, so only a young process has done it rarely.
pub(super) const AGE: Source =
    Source::new(CONSOLE, "garbage collections since the start, up to 30", Aggregation::Gauge);
pub(super) const AGE_MAX: f64 = 30.0;

const LEADER_STORE: Source = timer("raft.leader.dispatchLog", Aggregation::Mean);
const FOLLOWER_STORE: Source = timer("raft.rpc.appendEntries.storeLogs", Aggregation::Mean);
const COMMITS: Source = timer("raft.commitTime", Aggregation::Mean);
const HEARTBEATS: Source = timer("raft.replication.heartbeat", Aggregation::Mean);
pub(super) const LINK: Source = HEARTBEATS.about(Peers::Link("peer_id"));
pub(in crate::engine) const APPENDS: Source =
    timer("raft.replication.appendEntries.rpc", Aggregation::Mean).about(Peers::Follower("peer_id"));
const COLLECTIONS: Source = metric("runtime.gc_pause_ns", Aggregation::Sum).time(1e-3);

pub(in crate::engine) const FIGURES: &[(Figure, Source)] = &[
    (Figure::DiskWrite, LEADER_STORE),
    (Figure::DiskWrite, FOLLOWER_STORE),
    (Figure::CommitTime, COMMITS),
    (Figure::PeerRoundTrip, HEARTBEATS),
    (Figure::Memory, metric("runtime.sys_bytes", Aggregation::Gauge).bytes()),
];

/// For the products whose servers gossip. A paused process skips rounds of gossip.
pub(in crate::engine) const GOSSIP: &[Signal] = &[Signal::new(
    metric("memberlist.gossip", Aggregation::Count),
    Form::Shortfall,
    0.09,
    SLOW_PROCESS,
    "it has skipped {} of its rounds of gossip",
)
.with(Corroboration::Suspicion)];

/// A period is reported only once it has ended.
pub(in crate::engine) const LATEST_STALLS: &str = "disk stalls of the last ten seconds";

const SLOW_STORE: &str = "it takes {} to store new entries";
const STALLED_STORE: &str = "storing entries took over a second in {} period{s} of ten seconds";
const LONG_STORE: &str = "storing entries took over two seconds in {} period{s} of ten seconds";

/// The rows that point to one resource.
pub(in crate::engine) const RESOURCES: &[Signal] = &[
    // The process. The guides call five seconds of collection in a minute critical.
    Signal::new(COLLECTIONS, Form::Rate, 5.0 * SECOND / 60.0, SLOW_PROCESS, "garbage collection stops it for {}"),
    // The clients.
    Signal::new(
        metric("runtime.gc_pause_ns", Aggregation::Count),
        Form::Rate,
        0.5,
        OVERLOADED,
        "it allocates so much that it collects garbage at {}",
    )
    .times_peers(3.0)
    .with(Corroboration::WithDelay),
    // The disk.
    Signal::new(LEADER_STORE, Form::Level(3), 100.0 * MS, SLOW_DISK, SLOW_STORE),
    Signal::new(FOLLOWER_STORE, Form::Level(3), 100.0 * MS, SLOW_DISK, SLOW_STORE),
    Signal::new(LEADER_STORE.taking(Aggregation::Above(STALL)), Form::Total, 2.0, DISK_STALLS, STALLED_STORE),
    Signal::new(FOLLOWER_STORE.taking(Aggregation::Above(STALL)), Form::Total, 2.0, DISK_STALLS, STALLED_STORE),
    Signal::new(LEADER_STORE.taking(Aggregation::Above(LONG_STALL)), Form::Total, 1.0, DISK_STALLS, LONG_STORE),
    Signal::new(FOLLOWER_STORE.taking(Aggregation::Above(LONG_STALL)), Form::Total, 1.0, DISK_STALLS, LONG_STORE),
    // The network. A follower answers heartbeats without touching its disk.
    Signal::new(
        LINK.taking(Aggregation::Least),
        Form::Level(3),
        SLOW_LINK,
        SLOW_NETWORK,
        "even its fastest heartbeat takes {}",
    )
    .with(Corroboration::Excluding(0)),
    Signal::new(
        LINK.taking(Aggregation::Above(SLOW_LINK)),
        Form::Often,
        2.0,
        LOSSY_NETWORK,
        "heartbeats were delayed in {} of the last three periods",
    )
    .with(Corroboration::Excluding(10)),
    Signal::new(
        HEARTBEATS.taking(Aggregation::Above(SLOW_LINK)).about(Peers::Follower("peer_id")),
        Form::Total,
        1.0,
        LOSSY_NETWORK,
        "heartbeats were delayed in {} period{s} of ten seconds",
    )
    .with(Corroboration::Hint),
];

/// The rows for what any resource can cause.
pub(in crate::engine) const SYMPTOMS: &[Signal] = &[
    Signal::new(
        LINK.taking(Aggregation::Above(500.0 * MS)),
        Form::Total,
        3.0,
        LATE,
        "heartbeats took half a second or more in {} period{s} of ten seconds",
    ),
    Signal::new(
        APPENDS.taking(Aggregation::Gaps),
        Form::Total,
        3.0,
        LATE,
        "it took hardly any entries from its leader in {} period{s} of ten seconds",
    ),
    Signal::new(
        metric("raft.transition.heartbeat_timeout", Aggregation::Sum),
        Form::Total,
        3.0,
        LATE,
        "its election timer ran out {} time{s}",
    )
    .times_peers(3.0),
    Signal::new(
        APPENDS.taking(Aggregation::Above(SLOW_LINK)),
        Form::Often,
        2.0,
        LATE,
        "entries reached it late in {} period{s}",
    )
    .with(Corroboration::Hint),
    Signal::new(
        metric("raft.state.follower", Aggregation::Sum),
        Form::Total,
        1.0,
        LATE,
        "it has started or stepped down {} time{s}",
    )
    .with(Corroboration::Hint),
    Signal::new(AGE, Form::Shortfall, 0.25, RESTARTING, "its process is younger than the others")
        .with(Corroboration::Hint),
    Signal::new(
        metric("raft.thread.main.saturation", Aggregation::Mean).share(),
        Form::Level(3),
        0.5,
        LATE,
        "its Raft loop is busy for {} of the time",
    )
    .with(Corroboration::Hint),
    Signal::new(
        metric("raft.rpc.installSnapshot", Aggregation::Count),
        Form::Total,
        3.0,
        SNAPSHOT_LOOP,
        "it has installed {} snapshot{s}",
    ),
    Signal::new(COMMITS, Form::Level(3), 500.0 * MS, SLOW_WRITES, "a commit takes {}"),
];
