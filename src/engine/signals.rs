//! The faults, the console's own measurements and the rows that the engines' tables of signals share.
#![cfg_attr(not(feature = "console"), allow(dead_code, reason = "the native table needs only some of them"))]

use crate::model::Cause;
use crate::model::signal::{Aggregation, CONSOLE, Corroboration, Fault, Form, MS, SECOND, Signal, Source};
use crate::model::steps;

pub(super) const SLOW_PROCESS: Fault = Fault {
    cause: Cause::SlowProcess,
    step: "on the host of {node}, look for a CPU limit that throttles it, other busy processes, swapping, and pauses of \
           the virtual machine",
};
pub(super) const SLOW_DISK: Fault = Fault { cause: Cause::SlowDisk, step: steps::SLOW_DISK };
pub(super) const DISK_STALLS: Fault = Fault {
    cause: Cause::DiskStalls,
    step: "on the host of {node}, look for backups, other heavy writers, an exhausted I/O quota and disk errors in the \
           kernel log",
};
pub(super) const SLOW_NETWORK: Fault = Fault {
    cause: Cause::SlowNetwork,
    step: "check the network of {node}. If that latency is normal, raise the election timeout on all members",
};
pub(super) const LOSSY_NETWORK: Fault = Fault {
    cause: Cause::LossyNetwork,
    step: "run `ping` or `mtr` between {node} and the other members, and look for packet loss and a saturated link",
};
const LOSSY_ROUTE: Fault = Fault {
    cause: Cause::LossyNetwork,
    step: "run `ping` or `mtr` to {node}, from here and from another member, and look for packet loss and a saturated link",
};
pub(super) const LATE: Fault =
    Fault { cause: Cause::Late, step: "{logs}. If it shows nothing, run `ping` between {node} and the other members" };
pub(super) const MEMORY: Fault = Fault {
    cause: Cause::Memory,
    step: "compare the memory of {node} with its limit, and look for clients that only it serves. A restart frees leaked memory",
};
const CLOCK: Fault = Fault { cause: Cause::Clock, step: "check time synchronization on {node}" };

/// A call is late by this much before the console looks at why.
pub(super) const LATE_CALL: f64 = 30.0 * MS;
/// A process has paused if it answers this late.
pub(super) const PAUSE: f64 = 500.0 * MS;
/// A read is delayed if it takes this much longer than two of the fastest. TCP resends a packet after 200 ms.
pub(super) const DELAYED_READ: f64 = 150.0 * MS;
/// A write to the disk has stalled if it takes this long.
pub(super) const STALL: f64 = SECOND;
/// One stall of this length is worth a warning. However long it lasts, it is counted only once.
pub(super) const LONG_STALL: f64 = 2.0 * SECOND;
/// etcd's alert for slow links has this limit, which is 15 % of its default election timeout.
pub(super) const SLOW_LINK: f64 = 150.0 * MS;
pub(super) const SLOW_LINK_SHARE: f64 = 0.15;
pub(super) const GIB: f64 = (1 << 30) as f64;

pub(super) const PROCESS_DELAY: Source = Source::new(CONSOLE, "delay of the idle call", Aggregation::Gauge).time(1.0);
pub(super) const PAUSES: Source = Source::new(CONSOLE, "idle calls that wait 500ms", Aggregation::Above(PAUSE));
pub(super) const ROUTE_DELAYS: Source =
    Source::new(CONSOLE, "idle calls that the network delays", Aggregation::Above(100.0 * MS));
pub(super) const LATE_CALLS: Source =
    Source::new(CONSOLE, "idle calls that are late for any other reason", Aggregation::Above(LATE_CALL));
pub(super) const WAITING_CALL: Source =
    Source::new(CONSOLE, "timed calls that have waited for 150ms", Aggregation::Gauge);
pub(super) const CLOCK_OFFSET: Source =
    Source::new(CONSOLE, "offset of the `Date` header", Aggregation::Gauge).time(1.0);
pub(super) const READ_TIME: Source =
    Source::new(CONSOLE, "time of a read, less the route", Aggregation::Gauge).time(1.0);
pub(super) const READ_DELAYS: Source =
    Source::new(CONSOLE, "reads that take 150ms longer than two of the fastest", Aggregation::Above(DELAYED_READ));
pub(super) const READ_STALLS: Source = Source::new(CONSOLE, "reads that take 1s", Aggregation::Above(STALL));

const SLOW_ANSWERS: &str =
    "it responds {} late to a call that needs neither Raft nor the disk, although its host responds at once";

/// What the idle call shows. These rows come first, because a lossy route or a paused process makes
/// all other timings look bad.
pub(super) const IDLE_CALL: &[Signal] = &[
    Signal::new(ROUTE_DELAYS, Form::Level(5), 0.1, LOSSY_ROUTE, "the network delays {} of this console's calls to it")
        .times_peers(4.0)
        .with(Corroboration::Excluding(0)),
    Signal::new(PROCESS_DELAY, Form::Level(5), LATE_CALL, SLOW_PROCESS, SLOW_ANSWERS)
        .times_peers(4.0)
        .with(Corroboration::Excluding(0)),
    Signal::new(PROCESS_DELAY, Form::Level(5), 200.0 * MS, SLOW_PROCESS, SLOW_ANSWERS)
        .with(Corroboration::Excluding(0)),
    Signal::new(PAUSES, Form::Total, 2.0, SLOW_PROCESS, "its process has paused {} time{s} for half a second or more")
        .times_peers(2.0)
        .with(Corroboration::Excluding(0)),
    Signal::new(
        ROUTE_DELAYS,
        Form::Total,
        10.0,
        LOSSY_ROUTE,
        "the network has delayed {} of this console's calls to it",
    )
    .times_peers(4.0),
    // On a busy host, any timing can be bad without a fault of the disk or the network.
    Signal::new(LATE_CALLS, Form::Level(2), 0.5, SLOW_PROCESS, "").with(Corroboration::Veto),
    Signal::new(WAITING_CALL, Form::Level(1), 1.0, LATE, "a call to it is late").with(Corroboration::Suspicion),
    Signal::new(CLOCK_OFFSET, Form::Level(3), 3.0 * SECOND, CLOCK, "its clock is {} off this machine's")
        .times_peers(2.0),
];
