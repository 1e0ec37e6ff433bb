//! Merges the nodes' reports into one view of the cluster, and publishes it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;

use super::alarms::mark_halted;
use super::other_clusters::Cluster;
use super::{Hub, divergence};
use crate::model::{ClusterEvent, ClusterEventKind, ClusterView, NodeView, RunState, SafetyView, SessionView};
use crate::session::analysis::Inferred;

/// The view is published at least this often, so that the displayed ages keep advancing.
const VIEW_AGE_MAX: Duration = Duration::from_millis(500);

/// Holds the published view.
pub(super) struct Publisher {
    sender: watch::Sender<Arc<ClusterView>>,
    published_at: Instant,
    version: u64,
}

impl Publisher {
    pub(super) fn new(now: Instant) -> Self {
        Self { sender: watch::Sender::new(Arc::default()), published_at: now, version: 0 }
    }

    pub(super) fn latest(&self) -> Arc<ClusterView> {
        self.sender.borrow().clone()
    }

    pub(super) fn subscribe(&self) -> watch::Receiver<Arc<ClusterView>> {
        self.sender.subscribe()
    }

    /// Returns whether the view is old enough to be republished even if nothing has changed.
    pub(super) fn is_stale(&self, now: Instant) -> bool {
        now.saturating_duration_since(self.published_at) >= VIEW_AGE_MAX
    }
}

impl Hub {
    /// Reads the latest state of the nodes, and publishes a new view.
    pub(super) fn publish(&mut self) {
        self.poll();
        let mut view = self.build_view();
        if !self.config.is_client {
            self.analyze(&mut view);
        }
        self.publisher.published_at = self.clock.now();
        self.publisher.sender.send_replace(Arc::new(view));
    }

    /// Adds the history and the findings to a new view, and reports what has changed.
    fn analyze(&mut self, view: &mut ClusterView) {
        // The records of incidents are made from these events. At shutdown, the nodes would seem to crash.
        for ClusterEvent { at, kind, .. } in self.analysis.find_incidents(view) {
            if !self.ended {
                self.emit_at(at, kind);
            }
        }
        for Inferred { at, kind } in self.analysis.record_view(view, self.capabilities.owns_cluster) {
            self.emit_at(at, kind);
        }
    }

    pub(super) fn masks_values(&self) -> bool {
        let is_demo = self.nodes.cluster().is_some_and(|cluster| Some(cluster.id) == self.config.demo_cluster);
        self.capabilities.clients.is_yes() && self.config.mask_values.unwrap_or(!is_demo)
    }

    fn build_view(&mut self) -> ClusterView {
        self.publisher.version += 1;
        let mut nodes = self.node_views();
        let members = self.nodes.configuration(&nodes);
        // A leader that removes itself leads until that change is committed.
        nodes.retain(|node| !members.has_removed(node.id) || node.is_leader());
        for node in &mut nodes {
            node.is_learner = !members.voters().is_empty() && !members.is_voter(node.id);
        }
        let mut states = self.nodes.states(self.clock.now());
        if !self.capabilities.owns_cluster {
            states.extend(self.nodes.halting_states(self.clock.now()));
        }
        let (now, stopped) = self.clock.cluster_now();
        let (mut faults, messages) = self.reported_faults.merge(self.config.session, &states, now);
        if self.capabilities.owns_cluster {
            // In a cluster that the console started, all faults belong to this session and never
            // expire.
            for fault in &mut faults {
                fault.remaining = None;
                fault.injected_by = None;
            }
        }
        for text in messages {
            self.emit_at(now, ClusterEventKind::Faults { message: text });
        }
        let links = self.links(&states);
        let lockout = self.nodes.lockout(self.clock.now());
        let identities = || self.nodes.all().iter().filter_map(|node| node.snapshot.identity.as_ref());
        let chaos = identities().any(|identity| identity.chaos);
        let chaos_allowed = identities().any(|identity| identity.chaos_allowed);
        let dropped = states.iter().fold(self.events.missed(), |sum, state| sum.saturating_add(state.dropped_details));
        let origin = self.launcher.info();
        let cluster = self.nodes.cluster();
        let name = cluster.map_or(origin.name, |cluster| cluster.name.clone());
        let mut view = ClusterView {
            branch: String::new(),
            version: self.publisher.version,
            name,
            engine: Arc::clone(&self.config.engine),
            now,
            real_now: self.real_now(),
            unix_time: self.clock.unix_time(),
            pace: origin.pace,
            stopped,
            seed: origin.seed,
            nodes,
            members,
            faults,
            links,
            load: self.load.as_ref().and_then(|load| load.view(now)),
            clients: self.clients.view(now),
            data_dir: origin.data_dir,
            dropped_details: dropped,
            alarms: Vec::new(),
            safety: SafetyView::default(),
            session: SessionView {
                hosting: origin.hosting,
                mode: self.mode(),
                max_access: self.max_access(),
                chaos_allowed,
                chaos,
                values_masked: self.masks_values(),
                lockout,
                console_bytes_per_second: self.nodes.bytes_per_second(self.clock.now()),
            },
            history: self.analysis.history(),
            forecast_log: Arc::default(),
            limits: self.config.limits,
            doubts: BTreeMap::new(),
            rules: self.rules.current(),
            coverage: None,
            origin: self.nodes.cluster().map(Cluster::origin),
            replacement: None,
        };
        if !self.config.is_client && self.analysis.evaluate_signals(&mut view) {
            self.nodes.all().iter().for_each(|node| node.handle.watch_closely());
        }
        view.alarms = self.collect_alarms(&states, view.members.voters(), now);
        mark_halted(&mut view.nodes, &view.alarms);
        self.add_safety(&mut view);
        divergence::update_safety(&mut view, &states);
        // A lockout hides all other findings, and must not pass a safety violation off as a restore.
        let shows_violation = !self.config.is_client && view.safety.violations().next().is_some();
        if !shows_violation && let Some(lockout) = self.rollback.lockout() {
            view.session.lockout = Some(lockout);
        }
        view
    }

    fn node_views(&mut self) -> Vec<NodeView> {
        let mut views = self.nodes.views(self.clock.now());
        for id in self.launcher.nodes() {
            if !views.iter().any(|view| view.id == id) {
                views.push(NodeView::new(id, RunState::Starting, None));
            }
        }
        views.sort_by_key(|view| view.id);
        self.remote_messages.convert(&mut views, self.clock.cluster_now().0);
        let masks_values = self.masks_values();
        for view in &mut views {
            if !self.capabilities.owns_cluster
                && self.nodes.get(view.id).is_some_and(|node| node.has_just_halted(self.clock.now()))
            {
                view.set_waiting(true);
            }
            if masks_values {
                view.tail = Arc::default();
                view.data = None;
            }
            if let Some(run_state) = self.launcher.process_status().and_then(|status| status.run_state(view)) {
                view.run_state = run_state;
            }
            if let Some((connection, status)) = view.connection.as_mut().zip(self.launcher.process_status()) {
                connection.process_id = status.process_id(view.id);
            }
        }
        views
    }
}
