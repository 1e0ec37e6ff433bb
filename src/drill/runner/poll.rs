//! Polls the cluster while a drill waits, and checks the abort conditions on every poll.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use super::lock::DrillLock;
use super::probes::RunningProbe;
use super::sight::silent_for;
use super::{Runner, elapsed};
use crate::drill::PACE;
use crate::drill::report::measured::BlindSpot;
use crate::drill::report::verdict::{DrillVerdict, Finding};
use crate::drill::report::{DrillReport, SafetyCoverage};
use crate::drill::verify::evaluate::Sample;
use crate::drill::verify::watch::{ConditionWatch, MAX_GAP};
use crate::model::{ClusterEventKind, ClusterView, Feature, NodeView};
use crate::raft::EventKind;
use crate::safety::live::SafetyVerdict;
use crate::util::time::RealTime;

/// The interval between two samples of the cluster. Nodes report every 50 ms.
const POLL_INTERVAL: Duration = Duration::from_millis(25);

/// The cluster view gives the age of each member's report. An external engine's counters may be
/// older than that by this much.
const COUNTERS_LAG: Duration = Duration::from_millis(300);

/// Collects the Raft safety violations that the session detects during a drill.
pub(super) struct SafetyMonitor {
    initial_checks: u64,
    /// Whether the session had already found a violation before the drill started.
    was_violated: bool,
    violation: Option<String>,
}

impl SafetyMonitor {
    pub(super) fn new(view: &ClusterView) -> Self {
        Self {
            initial_checks: view.safety.checks(),
            was_violated: view.safety.violations().next().is_some(),
            violation: None,
        }
    }

    fn observe_view(&mut self, view: &ClusterView) {
        if !self.was_violated
            && let Some(SafetyVerdict::Violated { evidence, .. }) =
                view.safety.violations().next().map(|rule| &rule.verdict)
        {
            self.violation.get_or_insert_with(|| evidence.clone());
        }
    }

    fn observe_event(&mut self, kind: &ClusterEventKind) {
        let ClusterEventKind::Node { node, event } = kind else { return };
        if let EventKind::Violated { evidence } = &event.kind {
            self.violation.get_or_insert_with(|| format!("{node} stopped: {evidence}"));
        }
    }

    pub(super) fn violation(&self) -> Option<Finding> {
        self.violation.as_ref().map(|evidence| Finding::new(DrillVerdict::Violated, evidence))
    }

    pub(super) fn coverage(&self, view: &ClusterView) -> SafetyCoverage {
        SafetyCoverage {
            checks: view.safety.checks().saturating_sub(self.initial_checks),
            covered: view.safety.covered,
            members: view.safety.members,
        }
    }
}

impl Runner<'_> {
    /// Returns the time since the drill started.
    pub(super) fn now(&self) -> Duration {
        elapsed(self.started)
    }

    /// Logs an event that has just happened.
    pub(super) fn log(&mut self, text: &str) {
        self.log_at(self.now(), text);
    }

    /// Adds an event to the timeline, publishes the partial report, and prints the event.
    pub(super) fn log_at(&mut self, at: Duration, text: &str) {
        self.timeline.insert(at, text);
        if let Some(partial) = &self.settings.partial {
            let report = DrillReport {
                verdict: DrillVerdict::Aborted,
                reason: format!("the drill has not finished; its last event was: {text}"),
                ..self.current_report()
            };
            partial.send_replace(report);
        }
        self.timeline.print(at, text);
    }

    /// Announces that the drill may leave a fault behind.
    pub(super) fn warn(&mut self, text: String) {
        let line = format!("WARNING: {text}");
        self.report.warning = Some(text);
        self.log(&line);
    }

    /// Returns a view whose reports and counters were all read after this call started.
    pub(super) async fn fresh_view(&mut self) -> Result<Arc<ClusterView>, Finding> {
        let session = self.session.clone();
        let request_timeout = self.settings.request_timeout;
        if session.latest().has(Feature::Streaming) {
            return Ok(session.status(request_timeout).await);
        }
        let since = session.latest().real_now + COUNTERS_LAG;
        let before = Arc::clone(&self.before);
        self.poll_until(request_timeout, |view| is_fresh(view, &before, since)).await?;
        Ok(session.latest())
    }

    /// Returns the increase of the clients' median latency over the baseline.
    pub(super) fn slowdown(&self) -> Option<Duration> {
        let metrics = self.clients.ledger().metrics(self.stats.started(), self.now());
        Some(metrics.p50?.saturating_sub(self.report.baseline.as_ref()?.p50?))
    }

    /// Sleeps until the next poll is due.
    pub(super) async fn sleep(&mut self) {
        self.abort.wait(sleep(POLL_INTERVAL)).await;
    }

    /// Sleeps for one poll interval of real time. The sleep runs in a blocking task, because tokio
    /// does not advance virtual time while such a task runs.
    pub(super) async fn sleep_in_real_time(&mut self) {
        self.abort.wait(tokio::task::spawn_blocking(|| std::thread::sleep(POLL_INTERVAL))).await;
    }

    /// Polls the cluster until the given future completes.
    pub(super) async fn poll_during<T>(&mut self, future: impl Future<Output = T>) -> Result<T, Finding> {
        let mut future = pin!(future);
        loop {
            self.poll(&mut [])?;
            tokio::select! {
                biased;
                done = &mut future => return Ok(done),
                () = self.sleep() => {}
            }
        }
    }

    /// Polls the cluster until `holds` is true. Returns `false` on timeout.
    pub(super) async fn poll_until(
        &mut self,
        within: Duration,
        holds: impl Fn(&ClusterView) -> bool,
    ) -> Result<bool, Finding> {
        let until = self.now() + within;
        while !holds(&self.session.latest()) {
            self.poll(&mut [])?;
            if self.now() >= until {
                return Ok(false);
            }
            self.sleep().await;
        }
        Ok(true)
    }

    /// Polls the cluster up to the time `until`. If `stop_when_decided` is set, stops once all
    /// conditions are decided.
    pub(super) async fn watch(
        &mut self,
        until: Duration,
        watches: &mut [ConditionWatch],
        stop_when_decided: bool,
    ) -> Result<(), Finding> {
        loop {
            self.poll(watches)?;
            let are_decided = stop_when_decided && watches.iter().all(ConditionWatch::is_decided);
            if are_decided || self.now() >= until {
                return Ok(());
            }
            self.sleep().await;
        }
    }

    /// Takes one sample of the cluster. Returns an error if the drill must end.
    pub(super) fn poll(&mut self, watches: &mut [ConditionWatch]) -> Result<(), Finding> {
        let at = self.now();
        while let Ok(event) = self.events.try_recv() {
            self.safety.observe_event(&event.kind);
            self.stats.observe_event(&event);
            self.timeline.record_event(at, &event);
        }
        let view = self.session.latest();
        self.timeline.record_view(self.now(), &view);
        self.safety.observe_view(&view);
        for event in self.sight.observe(&view, at) {
            self.log_at(event.at, &event.text);
        }
        let is_in_contact = self.sight.lost_contact().is_none();
        if is_in_contact && let Some(change) = self.timeline.describe_leader_change(&view) {
            self.log(&change);
        }
        self.read_probes();
        let at = self.now();
        let metrics = (self.drill.clients > 0).then(|| self.clients.ledger().metrics(self.stats.started(), at));
        let sample = Sample { at, view: &view, clients: metrics.as_ref(), step: &self.context };
        if is_in_contact {
            self.timeline.observe(&sample);
        }
        self.stats.observe(&sample);
        self.abort.observe(&sample);
        for watch in watches.iter_mut().chain(&mut self.guesses) {
            watch.observe(&sample);
        }
        for watch in &mut self.watches {
            if !self.is_view_outdated || !watch.needs_reports() {
                watch.observe(&sample);
            }
        }
        if let Some(progress) = &self.settings.progress {
            progress.send_replace(self.progress.snapshot(at, if watches.is_empty() { &self.watches } else { watches }));
        }
        if self.report.has_injected {
            self.stats.observe_stall(&view);
        }
        self.check_abort(&view, at)
    }

    fn read_probes(&mut self) {
        let changes: Vec<_> = self.probes.iter_mut().filter_map(RunningProbe::next_change).collect();
        for change in changes {
            self.log_at(change.at, &change.text);
        }
        let now = self.now();
        let known = self.probes.iter().filter_map(|it| Some((it.name, it.is_ok(self.probes_valid_from, now)?)));
        self.context.probes = known.collect();
    }

    /// Returns an error if the drill must end now.
    fn check_abort(&mut self, view: &ClusterView, at: Duration) -> Result<(), Finding> {
        let aborted = |reason: String| Err(Finding::new(DrillVerdict::Aborted, reason));
        let checked_at = std::mem::replace(&mut self.checked_at, at);
        let failure = self.failures.find_new(view, at);
        if let Some(failure) = &failure {
            self.log_at(failure.at, &failure.text);
        }
        let failure = failure.map(|failure| failure.text);
        if self.abort.is_enabled()
            && let Some(violation) = self.safety.violation()
        {
            return Err(violation);
        }
        if self.session.is_closed() {
            return aborted("the session was closed".to_owned());
        }
        if !self.abort.is_enabled() {
            return Ok(());
        }
        if !self.progress.is_asking()
            && let Some(spot) = self.sight.blind_spots_since(checked_at).into_iter().find(ends_drill)
            && (self.report.has_injected || self.sight.lost_contact().is_some())
        {
            return Err(Finding::new(DrillVerdict::Inconclusive, spot.reason));
        }
        // An `abort_if` condition may depend on the probe.
        if let Some(error) = self.probes.iter().find_map(RunningProbe::error) {
            return Err(Finding::new(DrillVerdict::Inconclusive, error));
        }
        if let Some(name) = self.lock.as_ref().and_then(DrillLock::taken_by) {
            return aborted(format!("the drill `{name}` has taken over the cluster"));
        }
        failure.or_else(|| self.abort.reason(at)).map_or(Ok(()), aborted)
    }
}

/// Returns whether a blind spot is too long for the drill to vouch for the cluster.
pub(super) fn ends_drill(blind_spot: &BlindSpot) -> bool {
    blind_spot.duration() >= MAX_GAP
}

/// Returns whether each member that responds was read at `since` or later. That includes its
/// counters, if it had any `before` the drill.
fn is_fresh(view: &ClusterView, before: &ClusterView, since: RealTime) -> bool {
    view.nodes.iter().filter(|node| node.is_running() && !node.is_stale()).all(|node| {
        let has_counters = before.node(node.id).and_then(counters_age).is_some();
        let age = if has_counters { counters_age(node) } else { Some(silent_for(node)) };
        age.is_some_and(|age| since + age <= view.real_now)
    })
}

fn counters_age(node: &NodeView) -> Option<Duration> {
    node.vitals.polling.as_ref()?.counters_age.map(|age| PACE.to_real(age))
}
