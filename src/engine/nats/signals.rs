//! The table of signals of NATS. It covers the server checks of `nats audit`.

use std::time::Duration;

use hyper::Method;

use crate::engine::polled::pulse::IdleCall;
use crate::engine::signals::{
    DISK_STALLS, GIB, IDLE_CALL, LATE, LOSSY_NETWORK, MEMORY, READ_STALLS, READ_TIME, SLOW_DISK, SLOW_LINK,
};
use crate::model::signal::{Aggregation, Corroboration, Fault, Form, MS, Peers, Signal, SignalTable, Source};
use crate::model::{Cause, Figure};

pub(super) const PULSE: IdleCall =
    IdleCall { method: Method::GET, path: "/healthz?js-server-only=true", interval: Duration::from_secs(1) };

pub(super) const CALL: &str = "/varz";

const fn field(path: &'static str, aggregation: Aggregation) -> Source {
    Source::new(CALL, path, aggregation)
}

const SLOW_NETWORK: Fault =
    Fault { cause: Cause::SlowNetwork, step: "check the network between {node} and the other servers" };
const OVERLOADED: Fault = Fault {
    cause: Cause::Overloaded,
    step: "`/connz?sort=bytes_to` and `sort=msgs_from` on {node} list its busiest clients: limit them, or spread them \
           over the servers",
};
const SLOW_CONSUMERS: Fault = Fault {
    cause: Cause::Throttled,
    step: "`/connz?state=closed` on {node} lists the slow consumers that it has disconnected: make them read faster, or \
           publish less",
};
const CONNECTIONS: Fault = Fault {
    cause: Cause::ConnectionLimit,
    step: "raise max_connections on {node}, and look in its `/connz` for a client that leaks connections",
};
const API_QUEUE: Fault = Fault {
    cause: Cause::Backlog,
    step: "find the clients that create or query streams and consumers in a loop, with `nats event --js-advisory`",
};

/// The fastest of the routes to a peer. A server measures each of them every 30 seconds.
pub(super) const ROUND_TRIP: Source =
    Source::new("/routez", "rtt", Aggregation::Least).time(1.0).about(Peers::Link("remote_name"));
/// The share of the routes to a peer whose last round trip was slow.
pub(super) const SLOW_ROUND_TRIPS: Source = ROUND_TRIP.taking(Aggregation::Above(SLOW_LINK));

const RESIDENT: Source = field("mem", Aggregation::Gauge).bytes();
const MESSAGES_IN: Source = field("in_msgs", Aggregation::Sum);
const SLOW_CLIENTS: Source = field("slow_consumer_stats.clients", Aggregation::Sum);

const ROWS: &[Signal] = &[
    // The clients.
    Signal::new(MESSAGES_IN, Form::Rate, 5_000.0, OVERLOADED, "it receives messages at {}")
        .with(Corroboration::WithDelay),
    Signal::new(field("out_bytes", Aggregation::Sum).bytes(), Form::Rate, 5e6, OVERLOADED, "it sends {}")
        .with(Corroboration::WithDelay),
    // The disk. A read of a Raft group has to wait while the group writes.
    Signal::new(READ_TIME, Form::Level(4), 50.0 * MS, SLOW_DISK, "a read waits {} for a stream that is writing")
        .times_peers(4.0)
        .with(Corroboration::Excluding(0)),
    Signal::new(
        READ_STALLS,
        Form::Total,
        2.0,
        DISK_STALLS,
        "{} read{s} waited over a second for a stream that was writing",
    )
    .with(Corroboration::Excluding(0)),
    // The network.
    Signal::new(ROUND_TRIP, Form::Level(1), SLOW_LINK, SLOW_NETWORK, "a round trip to its nearest peer takes {}"),
    Signal::new(SLOW_ROUND_TRIPS, Form::Level(1), 0.2, LOSSY_NETWORK, "{} of its round trips are slow")
        .with(Corroboration::Hint),
    // What any resource can cause. A server drops the route of a peer that does not read or answer.
    Signal::new(
        field("slow_consumer_stats.routes", Aggregation::Sum),
        Form::Total,
        3.0,
        LATE,
        "it has dropped {} slow route{s}",
    )
    .times_peers(2.0),
    Signal::new(
        field("stale_connection_stats.routes", Aggregation::Sum),
        Form::Total,
        8.0,
        LATE,
        "{} of its routes timed out",
    )
    .times_peers(2.0),
    Signal::new(SLOW_CLIENTS, Form::Total, 5.0, SLOW_CONSUMERS, "it has dropped {} slow consumer{s}"),
    Signal::new(
        field("connections", Aggregation::Limited("max_connections")),
        Form::Level(1),
        0.9,
        CONNECTIONS,
        "it has {} of its max_connections",
    ),
    Signal::new(
        field("jetstream.meta.pending", Aggregation::Gauge),
        Form::Level(2),
        1_000.0,
        API_QUEUE,
        "{} API requests wait",
    ),
    Signal::new(RESIDENT, Form::Level(1), 2.0 * GIB, MEMORY, "it uses {} of memory").times_peers(4.0),
];

pub(super) static TABLE: SignalTable = SignalTable {
    rows: &[IDLE_CALL, ROWS],
    figures: &[
        (Figure::Connections, field("connections", Aggregation::Gauge)),
        (Figure::Subscriptions, field("subscriptions", Aggregation::Gauge)),
        (Figure::Memory, RESIDENT),
        (Figure::Storage, field("jetstream.stats.storage", Aggregation::Gauge)),
        (Figure::StorageLimit, field("jetstream.config.max_storage", Aggregation::Gauge)),
        (Figure::MessagesIn, MESSAGES_IN),
        (Figure::MessagesOut, field("out_msgs", Aggregation::Sum)),
        (Figure::SlowConsumers, field("slow_consumers", Aggregation::Sum)),
    ],
    blind_spots: &["free disk space", "packet loss and brief delays between servers"],
    keeps_history: false,
};
