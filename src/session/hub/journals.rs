//! Reads each node's journal: at first for the events that predate the session, and again after a
//! restart or on request.
//!
//! A node without a journal causes no error. Its past is shown as unknown.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::{Hub, REQUEST_TIMEOUT};
use crate::model::exchange::ControlReply;
use crate::model::journal::{JournalEntry, JournalPart, is_milestone};
use crate::model::request::ControlRequest;
use crate::model::{ClusterEvent, ClusterEventKind, Pace, RefusalCode};
use crate::raft::NodeId;
use crate::session::clock::SessionClock;
use crate::session::handle::WantedJournals;
use crate::session::member::ReplyResult;
use crate::util::sync::lock;
use crate::util::time::{ClusterTime, UnixTime};

/// The length of the session's startup phase. Events that the session missed during this phase are
/// recovered from the nodes' journals.
const STARTUP_WINDOW: Duration = Duration::from_secs(10);

/// The delay before a failed journal request is retried.
const RETRY_DELAY: Duration = Duration::from_secs(5);

/// A node that still sends this long after its last report is sending something large.
const LARGE_REPLY_AFTER: Duration = Duration::from_millis(500);

/// Tracks the requests for the nodes' journals.
#[derive(Default)]
pub(super) struct Journals {
    /// The nodes whose journals were requested, each with a retry time if the request failed.
    requested: BTreeMap<NodeId, Option<Instant>>,
    /// The run in which each remote node was last seen. Its journal tells why it has started a new one.
    epochs: BTreeMap<NodeId, crate::raft::Epoch>,
    /// The nodes that have restarted since their journals were last read.
    restarted: BTreeSet<NodeId>,
    /// The number of unanswered journal requests.
    in_flight: usize,
    /// The notable events that were emitted just after the session started.
    early_events: Vec<Arc<ClusterEvent>>,
    /// The wall-clock time at which cluster time began.
    began_unix: UnixTime,
    pub(super) wanted: WantedJournals,
}

impl Journals {
    pub(super) fn new(clock: &dyn SessionClock) -> Self {
        let uptime = clock.to_real(clock.cluster_now().0.since_start());
        Self { began_unix: clock.unix_time().saturating_sub(uptime), ..Self::default() }
    }
}

impl Hub {
    /// Requests the journals of newly connected nodes, and retries failed requests.
    pub(super) fn request_journals(&mut self) {
        if !self.config.reads_journals {
            return;
        }
        let now = self.clock.now();
        for node in std::mem::take(&mut *lock(&self.journals.wanted)) {
            self.journals.requested.insert(node, Some(now));
        }
        for node in self.nodes.ids() {
            let epoch = self.nodes.live(node).and_then(|node| node.snapshot.report()).map(|report| report.epoch);
            if !self.capabilities.owns_cluster
                && let Some(epoch) = epoch
                && self.journals.epochs.insert(node, epoch).is_some_and(|before| before != epoch)
            {
                self.journals.restarted.insert(node);
                self.journals.requested.insert(node, Some(now));
            }
        }
        let is_due = |node: &NodeId| match self.journals.requested.get(node) {
            None => true,
            Some(retry_at) => retry_at.is_some_and(|at| now >= at),
        };
        let due = |node: &NodeId| is_due(node) && self.nodes.epoch(*node).is_some();
        for node in self.nodes.ids().into_iter().filter(due).collect::<Vec<_>>() {
            self.journals.requested.insert(node, None);
            let replies = self.send_all(vec![(node, ControlRequest::Journal, None)], REQUEST_TIMEOUT);
            let requested = self.clock.unix_time();
            self.journals.in_flight += 1;
            self.spawn_then(replies, move |hub, replies| {
                hub.journals.in_flight -= 1;
                for (node, answer) in replies {
                    hub.on_journal(node, requested, answer);
                }
            });
        }
    }

    /// Returns whether status requests should wait for an outstanding journal request.
    pub(super) fn awaits_journals(&self) -> bool {
        !self.config.follow_events && self.journals.in_flight > 0
    }

    /// Returns when a slow link last delivered a part of a journal that status requests wait for.
    pub(super) fn journal_progress_at(&self) -> Option<Instant> {
        if !self.awaits_journals() {
            return None;
        }
        let mut progress_at = None;
        for node in self.nodes.all() {
            if let (Some(seen_at), Some(reported_at)) = (node.snapshot.last_seen_at, node.snapshot.current_at)
                && seen_at > reported_at + LARGE_REPLY_AFTER
            {
                progress_at = progress_at.max(Some(seen_at));
            }
        }
        progress_at
    }

    /// Remembers a milestone event seen during `STARTUP_WINDOW`. A node's journal may contain
    /// the same event, which must not be emitted twice.
    pub(super) fn record_early_event(&mut self, event: &Arc<ClusterEvent>) {
        let is_early = self.real_now().since_start() < STARTUP_WINDOW;
        if is_early && self.config.follow_events && is_milestone(&event.kind) {
            self.journals.early_events.push(Arc::clone(event));
        } else if !is_early {
            self.journals.early_events = Vec::new();
        }
    }

    /// Returns the journal events that occurred after the session started but before the node was
    /// connected, such as the node's startup and the first election.
    fn missed_events(&self, part: &JournalPart) -> Vec<(ClusterTime, ClusterEventKind)> {
        // A pace other than `Pace::REAL` implies a local cluster, and the session misses no events
        // of such a cluster.
        if !self.config.follow_events
            || self.real_now().since_start() >= STARTUP_WINDOW
            || self.launcher.info().pace != Pace::REAL
        {
            return Vec::new();
        }
        let (now, _) = self.clock.cluster_now();
        let is_new = |entry: &&JournalEntry| {
            matches!(entry.kind, ClusterEventKind::Node { .. })
                && !self.journals.early_events.iter().any(|event| event.kind == entry.kind)
        };
        let when = |entry: &JournalEntry| {
            let ago = Duration::from_micros(part.now_unix_us.saturating_sub(entry.unix_us));
            Some((now.checked_sub(Pace::REAL.to_cluster(ago))?, entry.kind.clone()))
        };
        part.entries.iter().filter(is_new).filter_map(when).collect()
    }

    fn on_journal(&mut self, node: NodeId, requested: UnixTime, answer: ReplyResult) {
        match answer {
            Ok(ControlReply::Journal(part)) => {
                for (at, kind) in self.missed_events(&part) {
                    self.emit_at(at, kind);
                }
                if self.journals.restarted.remove(&node)
                    && let Some(end) = part.end_of_previous_run()
                {
                    self.emit_at(self.clock.cluster_now().0, ClusterEventKind::RunEnded { node, end });
                }
                // Estimate the local time at which the node read its own clock. It did so between
                // `requested` and now. If the node's reading falls in that range, assume
                // that the two clocks agree.
                let read_at = UnixTime::from_micros(part.now_unix_us).max(requested).min(self.clock.unix_time());
                self.analysis.add_journal(node, *part, read_at, self.journals.began_unix);
            }
            Ok(ControlReply::Refused { code: RefusalCode::Unsupported, .. }) => {
                self.analysis.mark_journal_missing(node);
            }
            // The node is down or busy, so retry later.
            Ok(_) | Err(_) => {
                self.journals.requested.insert(node, Some(self.clock.now() + RETRY_DELAY));
            }
        }
    }
}
