//! The table of signals of raft-tui's own nodes, which measure their pauses themselves.

use std::time::Duration;

use crate::engine::signals::{
    DISK_STALLS, LOSSY_NETWORK, PAUSE, SLOW_DISK, SLOW_LINK, SLOW_LINK_SHARE, SLOW_NETWORK, SLOW_PROCESS, STALL,
};
use crate::model::Cause;
use crate::model::signal::{
    Aggregation, Corroboration, Fault, Form, MS, Peers, Reading, SECOND, Signal, SignalTable, Source, Value,
};
use crate::server::control::protocol::NodeState;

const fn field(name: &'static str, aggregation: Aggregation) -> Source {
    Source::new("the node's state", name, aggregation)
}

const GROWTH: Fault = Fault { cause: Cause::Growth, step: "find out what fills the disk of {node}, or enlarge it" };

const WAITING: Source = field("timer delay", Aggregation::Sum).time(1.0);
const PAUSES: Source = field("timer delay", Aggregation::Above(PAUSE)).time(1.0);
const HICCUPS: Source = PAUSES.taking(Aggregation::Above(100.0 * MS));
const SYNCS: Source = field("sync time", Aggregation::Mean).time(1.0);
const SYNC_STALLS: Source = SYNCS.taking(Aggregation::Above(STALL));
const ROUND_TRIPS: Source = field("round trip of probes", Aggregation::Mean).time(1.0).about(Peers::Link("peer"));
const LATE_TRIPS: Source =
    field("round trip of probes, less the fastest", Aggregation::Above(SLOW_LINK)).time(1.0).about(Peers::Link("peer"));
const DISK: Source = field("used disk space", Aggregation::Limited("disk size")).bytes();

const STARVED: &str = "its process is kept waiting for {}";

const ROWS: &[Signal] = &[
    Signal::new(WAITING, Form::Rate, 250.0 * MS, SLOW_PROCESS, STARVED).times_peers(4.0),
    Signal::new(PAUSES, Form::Total, 2.0, SLOW_PROCESS, "its process has paused {} time{s} for half a second or more")
        .times_peers(2.0),
    Signal::new(SYNCS, Form::Level(3), 100.0 * MS, SLOW_DISK, "a sync takes {}"),
    Signal::new(SYNC_STALLS, Form::Total, 2.0, DISK_STALLS, "{} sync{s} took over a second"),
    // A process that waits for its disk may be kept waiting too.
    Signal::new(WAITING, Form::Rate, 600.0 * MS, SLOW_PROCESS, STARVED).with(Corroboration::Excluding(0)),
    Signal::new(HICCUPS, Form::Total, 1.0, SLOW_PROCESS, "").times_peers(2.0).with(Corroboration::Veto),
    Signal::new(ROUND_TRIPS, Form::Level(2), SLOW_LINK, SLOW_NETWORK, "a round trip to its nearest peer takes {}")
        .or_timeout_share(SLOW_LINK_SHARE)
        .with(Corroboration::Excluding(0)),
    Signal::new(LATE_TRIPS, Form::Level(5), 0.15, LOSSY_NETWORK, "{} of its round trips to each peer are late")
        .times_peers(4.0)
        .with(Corroboration::Excluding(0)),
    Signal::new(LATE_TRIPS, Form::Total, 5.0, LOSSY_NETWORK, "at least {} round trip{s} to each peer came late")
        .times_peers(4.0)
        .with(Corroboration::Excluding(0)),
    Signal::new(DISK, Form::TimeToLimit, 3_600.0 * SECOND, GROWTH, "its disk is full in {}"),
];

pub static TABLE: SignalTable = SignalTable { rows: &[ROWS], figures: &[], blind_spots: &[], keeps_history: true };

/// Returns what a node's state says about the rows.
pub(super) fn readings(state: &NodeState) -> Vec<Reading> {
    let Some(report) = &state.own else { return Vec::new() };
    let mut readings = vec![Reading::Started {
        at_ms: report.status.epoch.0.saturating_mul(10_000),
        uptime: Duration::from_millis(state.up_us / 1_000),
    }];
    let totals = |sum: u64, count: u64| Value::Totals { sum: sum as f64, count: count as f64 };
    let mut own = Vec::new();
    if let Some(delays) = &state.delays {
        own.push((WAITING, totals(delays.waited_us, 0)));
        own.push((HICCUPS, totals(delays.hiccups, 0)));
        own.push((PAUSES, totals(delays.pauses, 0)));
        own.push((SYNCS, totals(delays.syncs_us, delays.syncs)));
        own.push((SYNC_STALLS, totals(delays.stalled_syncs, delays.syncs)));
    }
    if let Some(disk) = state.environment.disk.filter(|disk| disk.total_bytes > 0) {
        let used = disk.total_bytes.saturating_sub(disk.free_bytes);
        own.push((DISK, Value::Limited { value: used as f64, limit: disk.total_bytes as f64 }));
    }
    readings.extend(own.into_iter().map(|(source, value)| Reading::Value { source, peer: None, value }));
    for link in &state.environment.links {
        let mut sums = vec![(ROUND_TRIPS, link.counts.round_trips_us)];
        if let Some(late) = state.delays.as_ref().and_then(|delays| delays.late_round_trips.get(&link.peer)) {
            sums.push((LATE_TRIPS, *late));
        }
        for (source, sum) in sums {
            let value = totals(sum, link.counts.round_trips);
            readings.push(Reading::Value { source, peer: Some(link.peer.0.to_string()), value });
        }
    }
    readings
}
