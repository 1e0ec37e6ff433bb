//! Reduces the update rate of an idle cluster from twenty views per second to one.
//!
//! Any event, lost connection or operation restores the full rate immediately. While the cluster is
//! idle, the hub polls all nodes just before it publishes a view. The reports in that view are
//! therefore as fresh as at the full rate.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::select_all;
use tokio::sync::mpsc;

use super::{Hub, URGENT_VIEW_INTERVAL};
use crate::model::{Hosting, Pace, Request};
use crate::session::analysis;
use crate::session::handle::has_answered;
use crate::transport::net::BoxFuture;
use crate::util::time::ClusterDuration;

/// A cluster is considered idle after this long without events or operations.
const IDLE_AFTER: Duration = Duration::from_secs(3);
/// The interval between views of an idle cluster.
const IDLE_VIEW_INTERVAL: ClusterDuration = ClusterDuration::from_secs(1);
/// The interval at which idle nodes report their state without being polled.
const IDLE_REPORT_INTERVAL: Duration = Duration::from_secs(5);
/// The same during a backup. At the full rate, three nodes would take half of a link of 256 kbit/s.
const BACKUP_REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// How long to wait for the nodes' states after polling them.
const REFRESH_TIMEOUT: Duration = Duration::from_millis(500);
/// How often to check whether the polled nodes have replied.
const POLL_INTERVAL: Duration = Duration::from_millis(3);
/// For this long after it has attached, a session looks for the first answers at that interval too.
const FIRST_ANSWERS: Duration = Duration::from_millis(250);
/// The interval between views of a quiet cluster that runs slower than real time. Views are still
/// needed to animate its timers and heartbeats.
const QUIET_DEMO_INTERVAL: Duration = Duration::from_millis(200);

impl Hub {
    /// Returns the time until the next view while the cluster is not idle.
    pub(super) fn view_interval(&self) -> Duration {
        if self.pending.is_urgent() {
            return URGENT_VIEW_INTERVAL;
        }
        let view = self.publisher.latest();
        let is_new = view.session.hosting == Hosting::Attached && self.clock.now() < self.started + FIRST_ANSWERS;
        if is_new && !has_answered(&view) {
            return POLL_INTERVAL;
        }
        let is_quiet =
            view.pace.is_slow() && self.clock.now() >= self.busy_at + IDLE_AFTER && analysis::is_quiet(&view);
        if is_quiet { QUIET_DEMO_INTERVAL } else { self.config.view_interval }
    }

    /// If the cluster is idle, returns one future per node. Each future resolves when its node
    /// shows new activity.
    fn wakeups_if_idle(&mut self) -> Option<Vec<BoxFuture<'static, ()>>> {
        let is_busy = self.pending.prevents_idle() || self.continuations.has_in_flight();
        if is_busy || !self.config.follow_events || self.clock.now() < self.busy_at + IDLE_AFTER {
            return None;
        }
        let changed: Vec<_> = self.nodes.all().iter().map(|node| node.handle.changed()).collect::<Option<_>>()?;
        let view = self.publisher.latest();
        if changed.is_empty() || view.pace != Pace::REAL || !analysis::is_quiet(&view) {
            self.busy_at = self.clock.now();
            return None;
        }
        Some(changed)
    }

    /// Publishes one view per second while the cluster is idle. Returns the request that ended the
    /// idle period, if any.
    pub(super) async fn idle(&mut self, receiver: &mut mpsc::Receiver<Request>) -> Option<Request> {
        let mut request = None;
        while let Some(changed) = self.wakeups_if_idle() {
            self.nodes.set_report_interval(IDLE_REPORT_INTERVAL);
            let (now, _) = self.clock.cluster_now();
            let next_second = Pace::REAL.to_real(now.next_boundary(IDLE_VIEW_INTERVAL).since(now));
            tokio::select! {
                biased;
                next = receiver.recv() => {
                    request = next;
                    self.busy_at = self.clock.now();
                }
                _ = select_all(changed) => self.busy_at = self.clock.now(),
                () = self.clock.sleep_until(self.clock.now() + next_second) => {}
            }
            self.refresh().await;
            self.on_tick();
        }
        self.nodes.set_report_interval(if self.only_backs_up() {
            BACKUP_REPORT_INTERVAL
        } else {
            self.config.view_interval
        });
        request
    }

    fn only_backs_up(&self) -> bool {
        Arc::strong_count(&self.backup_token) > 1 && !self.pending.prevents_idle()
    }

    /// Asks all nodes for their states, and waits for the replies.
    pub(super) async fn refresh(&mut self) {
        self.nodes.poll(self.clock.now());
        let nodes = self.nodes.all();
        let round_trip = nodes.iter().filter_map(|node| node.snapshot.round_trip).max().unwrap_or_default();
        let until = self.clock.now() + REFRESH_TIMEOUT;
        let mut poll_at = until.min(self.clock.now() + round_trip);
        for node in nodes {
            node.handle.refresh();
        }
        let is_missing = |node: &super::nodes::Node| {
            let before = &node.snapshot;
            let now = node.handle.snapshot();
            let is_old = before.state.as_ref().map(Arc::as_ptr) == now.state.as_ref().map(Arc::as_ptr);
            is_old && node.is_live() && now.connection == before.connection
        };
        while self.clock.now() < until && nodes.iter().any(is_missing) {
            poll_at += POLL_INTERVAL;
            self.clock.sleep_until(poll_at).await;
        }
    }
}
