//! etcd's table of signals. It covers the alert rules of etcd's `contrib/mixin`.

use crate::engine::signals::{
    DISK_STALLS, GIB, IDLE_CALL, LATE, LONG_STALL, MEMORY, READ_DELAYS, READ_TIME, SLOW_DISK, SLOW_LINK,
    SLOW_LINK_SHARE, SLOW_PROCESS, STALL,
};
use crate::model::signal::{
    Aggregation, Corroboration, Fault, Form, MS, Peers, RESTARTING, SECOND, Signal, SignalTable, Source, When,
};
use crate::model::steps;
use crate::model::{Cause, Figure};

pub(super) const CALL: &str = "/metrics";

const fn metric(name: &'static str, aggregation: Aggregation) -> Source {
    Source::new(CALL, name, aggregation)
}

const fn timer(name: &'static str, aggregation: Aggregation) -> Source {
    metric(name, aggregation).time(SECOND)
}

pub(super) const DEFRAGMENTING: Fault = Fault {
    cause: Cause::Defragmenting,
    step: "wait for the defragmentation of {node} to end, and send clients to the other members meanwhile",
};
pub(super) const FILE_DESCRIPTORS: Fault = Fault { cause: Cause::FileDescriptors, step: steps::FILE_DESCRIPTORS };
const SLOW_COMMITS: Fault = Fault { cause: Cause::SlowCommits, ..SLOW_DISK };
const OVERLOADED: Fault = Fault {
    cause: Cause::Overloaded,
    step: "limit the clients of {node} that read large ranges or leak watches; its log lists their requests as \"took too long\"",
};
const SLOW_REQUESTS: Fault = Fault { cause: Cause::SlowRequests, step: steps::LOGS };
const SLOW_READS: Fault = Fault {
    cause: Cause::SlowWrites,
    step: "run `ping` between {node} and the other members. If they are near each other, {logs}",
};
const SEND_FAILURES: Fault = Fault { cause: Cause::SendFailures, step: steps::LOGS };
const FAILED_PROPOSALS: Fault = Fault { cause: Cause::FailedProposals, step: steps::LOGS };
const SOME_FAILURES: Fault =
    Fault { cause: Cause::SomeFailures, step: "a client may have given up on its writes. Otherwise {logs}" };
const FAILED_REQUESTS: Fault = Fault { cause: Cause::FailedRequests, step: steps::LOGS };
const SLOW_WATCHERS: Fault = Fault {
    cause: Cause::Backlog,
    step: "find the clients of {node} that read their watches slowly, or that watch from an old revision",
};
const GROWTH: Fault = Fault {
    cause: Cause::Growth,
    step: "turn on --auto-compaction-retention, or find the keys that grow with `raft-tui snapshot inspect`. To gain \
           time, raise --quota-backend-bytes",
};
const ELECTIONS: Fault = Fault { cause: Cause::Elections, step: "" };
const LOSES_LEADER: Fault = Fault {
    cause: Cause::Late,
    step: "check that {node} has the same --election-timeout and --heartbeat-interval as the others. If so, {logs}",
};

const LEADER_CHANGES: Source = metric("etcd_server_leader_changes_seen_total", Aggregation::Sum);

const PROPOSAL_FAILURES: Source = metric("etcd_server_proposals_failed_total", Aggregation::Sum);
const KEY_VALUE: &[(&str, &[&str])] = &[("grpc_service", &["etcdserverpb.KV"])];
/// The codes that no client causes by its own deadline or by an oversized request.
const FAILED: &[(&str, &[&str])] = &[KEY_VALUE[0], ("grpc_code", &["Internal", "Unavailable", "DataLoss"])];

const RESIDENT: Source = metric("process_resident_memory_bytes", Aggregation::Gauge).bytes();
const SLOW_APPLIES: Source = metric("etcd_server_slow_apply_total", Aggregation::Sum);
const SYNCS: Source = timer("etcd_disk_wal_fsync_duration_seconds", Aggregation::Mean);
const SYNC_STALLS: Source = SYNCS.taking(Aggregation::Above(STALL));
const LONG_SYNC_STALLS: Source = SYNCS.taking(Aggregation::Above(LONG_STALL));
const LATE_HEARTBEATS: Source = metric("etcd_server_heartbeat_send_failures_total", Aggregation::Sum);
const ROUND_TRIPS: Source = timer("etcd_network_peer_round_trip_time_seconds", Aggregation::SparseMean);
const DISCONNECTS: Source =
    metric("etcd_network_disconnected_peers_total", Aggregation::Sum).about(Peers::Agreed("Remote"));

/// The states that explain why a member does not respond.
pub(super) const STATES: &[Signal] = &[
    Signal::new(
        metric("etcd_disk_defrag_inflight", Aggregation::Gauge),
        Form::Level(1),
        1.0,
        DEFRAGMENTING,
        "a defragmentation is in progress",
    ),
    Signal::new(
        metric("process_open_fds", Aggregation::Limited("process_max_fds")),
        Form::Level(1),
        0.8,
        FILE_DESCRIPTORS,
        "it uses {} of its file descriptors",
    ),
];

const ROWS: &[Signal] = &[
    // The process.
    Signal::new(
        DISCONNECTS,
        Form::Total,
        3.0,
        RESTARTING,
        "it has just started, and its peers have lost it {} time{s}",
    )
    .times_peers(2.0)
    .when(When::Restarted),
    // The disk. Its median and p99 are checked like those of every engine that reports them.
    Signal::new(
        timer("etcd_disk_backend_commit_duration_seconds", Aggregation::Mean),
        Form::Level(2),
        250.0 * MS,
        SLOW_COMMITS,
        "a backend commit takes {}",
    ),
    Signal::new(SYNC_STALLS, Form::Total, 2.0, DISK_STALLS, "{} sync{s} took over a second"),
    Signal::new(LONG_SYNC_STALLS, Form::Total, 1.0, DISK_STALLS, "{} sync{s} took over two seconds"),
    Signal::new(SYNCS, Form::Level(2), 20.0 * MS, SLOW_DISK, "a sync takes {}")
        .times_peers(4.0)
        .with(Corroboration::Hint),
    Signal::new(SYNCS, Form::Level(2), 80.0 * MS, SLOW_DISK, "a sync takes {}").with(Corroboration::Suspicion),
    // The clients.
    Signal::new(SLOW_APPLIES, Form::Rate, 15.0, SLOW_REQUESTS, "requests take too long, at {}"),
    Signal::new(
        timer("etcd_server_apply_duration_seconds", Aggregation::Mean),
        Form::Level(2),
        50.0 * MS,
        SLOW_REQUESTS,
        "it applies an entry in {}",
    )
    .with(Corroboration::Hint),
    Signal::new(
        metric("etcd_network_client_grpc_sent_bytes_total", Aggregation::Sum).bytes(),
        Form::Rate,
        3e6,
        OVERLOADED,
        "it sends {} to its clients",
    )
    .with(Corroboration::WithDelay),
    Signal::new(RESIDENT, Form::Level(1), GIB / 5.0, OVERLOADED, "it uses {} of memory")
        .times_peers(3.0)
        .with(Corroboration::WithDelay),
    Signal::new(RESIDENT, Form::Level(1), GIB, MEMORY, "it uses {} of memory").times_peers(4.0),
    Signal::new(
        metric("etcd_debugging_mvcc_slow_watcher_total", Aggregation::Gauge),
        Form::Level(3),
        10.0,
        SLOW_WATCHERS,
        "{} watchers are behind",
    ),
    // A slow disk delays heartbeats too, so this comes after the disk.
    Signal::new(LATE_HEARTBEATS, Form::Rate, 2.0, SLOW_PROCESS, "it sends heartbeats late, at {}")
        .with(Corroboration::Excluding(0)),
    // A read waits for disks and for links, so its time names neither. If the leader is distant, a read
    // through any follower takes two round trips, and may first wait for an earlier read.
    Signal::new(READ_TIME, Form::Level(3), 2.0 * SLOW_LINK, SLOW_READS, "a read through it takes {}")
        .or_timeout_share(2.0 * SLOW_LINK_SHARE)
        .times_peers(3.0)
        .with(Corroboration::Excluding(0)),
    Signal::new(READ_TIME, Form::Level(3), 4.0 * SLOW_LINK, SLOW_READS, "a read through it takes {}")
        .or_timeout_share(4.0 * SLOW_LINK_SHARE),
    Signal::new(READ_DELAYS, Form::Level(4), 0.1, LATE, "{} of the reads through it are delayed").times_peers(4.0),
    Signal::new(
        metric("etcd_network_peer_sent_failures_total", Aggregation::Sum),
        Form::Rate,
        0.01,
        SEND_FAILURES,
        "messages to its peers fail, at {}",
    ),
    // What any resource can cause. A read that waits for the network counts as a slow apply too.
    Signal::new(SLOW_APPLIES, Form::Rate, 0.5, SLOW_REQUESTS, "requests take too long, at {}")
        .with(Corroboration::Hint),
    Signal::new(DISCONNECTS, Form::Total, 3.0, LATE, "its peers have lost it {} time{s}").times_peers(2.0),
    // etcd's alert needs five a second, which is this many in the window. A client's own deadline counts too.
    Signal::new(PROPOSAL_FAILURES, Form::Total, 3_000.0, FAILED_PROPOSALS, "{} proposals failed"),
    Signal::new(PROPOSAL_FAILURES, Form::Total, 3.0, SOME_FAILURES, "{} proposals failed"),
    Signal::new(
        metric("grpc_server_handled_total", Aggregation::Sum).only(FAILED).share(),
        Form::Level(20),
        0.5,
        FAILED_REQUESTS,
        "{} of its key-value requests fail",
    ),
    Signal::new(LATE_HEARTBEATS, Form::Total, 2.0, LATE, "it has sent {} heartbeat{s} late").with(Corroboration::Hint),
    // Since 3.6, these round trips can be twice the real ones.
    Signal::new(ROUND_TRIPS.about(Peers::Link("To")), Form::Level(1), 15.0 * MS, LATE, "a round trip takes {}")
        .with(Corroboration::Hint),
    Signal::new(ROUND_TRIPS.about(Peers::Agreed("To")), Form::Level(1), 15.0 * MS, LATE, "its peers wait {} for it")
        .times_peers(4.0)
        .with(Corroboration::Hint),
    Signal::new(
        metric("etcd_server_slow_read_indexes_total", Aggregation::Sum),
        Form::Total,
        1.0,
        LATE,
        "{} read{s} waited half a second for the leader",
    )
    .with(Corroboration::Hint),
    // A member also counts a change when it finds the same leader again.
    Signal::new(LEADER_CHANGES, Form::Total, 10.0, LOSES_LEADER, "it has lost its leader {} time{s}").times_peers(4.0),
    Signal::new(LEADER_CHANGES, Form::Total, 4.0, ELECTIONS, "it has seen {} change{s} of leader")
        .with(Corroboration::Hint),
    // Space.
    Signal::new(
        metric("etcd_mvcc_db_total_size_in_bytes", Aggregation::Limited("etcd_server_quota_backend_bytes")).bytes(),
        Form::TimeToLimit,
        3_600.0 * SECOND,
        GROWTH,
        "its database reaches the quota in {}",
    ),
];

pub(super) static TABLE: SignalTable = SignalTable {
    rows: &[IDLE_CALL, STATES, ROWS],
    figures: &[
        (Figure::Revision, metric("etcd_debugging_mvcc_current_revision", Aggregation::Gauge)),
        (Figure::CompactedRevision, metric("etcd_debugging_mvcc_compact_revision", Aggregation::Gauge)),
        (Figure::Keys, metric("etcd_debugging_mvcc_keys_total", Aggregation::Gauge)),
        (Figure::Watchers, metric("etcd_debugging_mvcc_watcher_total", Aggregation::Gauge)),
        (Figure::Memory, RESIDENT),
        // Only key-value requests count, which leaves out the status calls of this console.
        (Figure::Requests, metric("grpc_server_started_total", Aggregation::Sum).only(KEY_VALUE)),
        // etcd exports this histogram only with `--metrics extensive`.
        (Figure::RequestTime, timer("grpc_server_handling_seconds", Aggregation::Mean).only(KEY_VALUE)),
        (Figure::PeerRoundTrip, ROUND_TRIPS),
    ],
    blind_spots: &["free disk space"],
    keeps_history: true,
};
