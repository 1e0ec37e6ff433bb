//! Measures how long a node's process is kept from running, by how late a timer wakes it.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Mutex;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::model::Delays;
use crate::node::meters::Histogram;
use crate::raft::NodeId;
use crate::util::sync::lock;

const INTERVAL: Duration = Duration::from_millis(50);
/// A timer may be this late on a machine that is merely busy.
const TOLERANCE: Duration = Duration::from_millis(20);
const HICCUP: Duration = Duration::from_millis(100);
const PAUSE: Duration = Duration::from_millis(500);
const STALLED_SYNC_US: u64 = 1_000_000;

#[derive(Default)]
pub(super) struct DelayMeter(Mutex<Option<Delays>>);

impl DelayMeter {
    pub(super) async fn run(&self) -> Infallible {
        *lock(&self.0) = Some(Delays::default());
        loop {
            let began = Instant::now();
            sleep(INTERVAL).await;
            let late = began.elapsed().saturating_sub(INTERVAL);
            if late > TOLERANCE
                && let Some(delays) = &mut *lock(&self.0)
            {
                delays.waited_us += late.as_micros() as u64;
                delays.hiccups += u64::from(late >= HICCUP);
                delays.pauses += u64::from(late >= PAUSE);
            }
        }
    }

    /// Returns the totals, together with those of the node's disk and links. Returns `None` unless the meter runs.
    pub(super) fn totals(&self, syncs: &Histogram, late_round_trips: BTreeMap<NodeId, u64>) -> Option<Delays> {
        let mut delays = Delays { late_round_trips, ..lock(&self.0).clone()? };
        delays.syncs_us = syncs.sum_us();
        for (bound_us, count) in syncs.buckets() {
            delays.syncs += count;
            if bound_us.is_none_or(|us| us > STALLED_SYNC_US) {
                delays.stalled_syncs += count;
            }
        }
        Some(delays)
    }
}
