//! Measures how long a node's process is kept from running, by how late a timer wakes it.
//!
//! The timer runs only while the log grows or a console watches, so that an idle node rarely wakes.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Mutex;
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

use crate::model::Delays;
use crate::node::meters::Histogram;
use crate::raft::NodeId;
use crate::util::sync::lock;

const INTERVAL: Duration = Duration::from_millis(50);
/// The number of intervals for which the timer continues after it was last needed.
const ROUNDS: u32 = 200;
/// A timer may be this late on a machine that is merely busy.
const TOLERANCE: Duration = Duration::from_millis(20);
const HICCUP: Duration = Duration::from_millis(100);
const PAUSE: Duration = Duration::from_millis(500);
const STALLED_SYNC_US: u64 = 1_000_000;

#[derive(Default)]
pub(super) struct DelayMeter {
    totals: Mutex<Option<Delays>>,
    needed: Notify,
}

impl DelayMeter {
    pub(super) async fn run(&self) -> Infallible {
        *lock(&self.totals) = Some(Delays::default());
        loop {
            self.needed.notified().await;
            for _ in 0..ROUNDS {
                self.measure().await;
            }
        }
    }

    /// Keeps the timer running for at least ten more seconds.
    pub(super) fn keep_running(&self) {
        self.needed.notify_one();
    }

    async fn measure(&self) {
        let began = Instant::now();
        sleep(INTERVAL).await;
        let late = began.elapsed().saturating_sub(INTERVAL);
        if late > TOLERANCE
            && let Some(delays) = &mut *lock(&self.totals)
        {
            delays.waited_us += late.as_micros() as u64;
            delays.hiccups += u64::from(late >= HICCUP);
            delays.pauses += u64::from(late >= PAUSE);
        }
    }

    /// Returns the totals, together with those of the node's disk and links. Returns `None` unless the meter runs.
    pub(super) fn totals(&self, syncs: &Histogram, late_round_trips: BTreeMap<NodeId, u64>) -> Option<Delays> {
        self.keep_running();
        let mut delays = Delays { late_round_trips, ..lock(&self.totals).clone()? };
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
