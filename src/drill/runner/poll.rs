//! Polls the cluster while a drill waits, and checks the abort conditions on every poll.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use super::Runner;
use super::lock::DrillLock;
use super::probes::RunningProbe;
use super::sight::silent_us;
use crate::check::live::SafetyVerdict;
use crate::drill::report::measured::BlindSpot;
use crate::drill::report::verdict::{DrillVerdict, Finding};
use crate::drill::report::{DrillReport, SafetyCoverage};
use crate::drill::verify::evaluate::Sample;
use crate::drill::verify::watch::{ConditionWatch, MAX_GAP_US};
use crate::model::{ClusterEventKind, ClusterView, NodeView};
use crate::raft::EventKind;

/// The interval between two samples of the cluster. Nodes report every 50 ms.
const POLL_INTERVAL: Duration = Duration::from_millis(25);

/// The cluster view gives the age of each member's report. An external engine's counters may be
/// older than that by this much.
const COUNTERS_LAG_US: u64 = 300_000;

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
    pub(super) fn now_us(&self) -> u64 {
        self.started.elapsed().as_micros() as u64
    }

    /// Logs an event that has just happened.
    pub(super) fn log(&mut self, text: &str) {
        self.log_at(self.now_us(), text);
    }

    /// Adds an event to the timeline, publishes the partial report, and prints the event.
    pub(super) fn log_at(&mut self, at_us: u64, text: &str) {
        self.timeline.insert(at_us, text);
        if let Some(partial) = &self.settings.partial {
            let report = DrillReport {
                verdict: DrillVerdict::Aborted,
                reason: format!("the drill has not finished; its last event was: {text}"),
                ..self.current_report()
            };
            partial.send_replace(report);
        }
        self.timeline.print(at_us, text);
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
        if !session.latest().is_polled() {
            return Ok(session.status(request_timeout).await);
        }
        let since_us = session.latest().real_us + COUNTERS_LAG_US;
        let before = Arc::clone(&self.before);
        self.poll_until(request_timeout.as_micros() as u64, |view| is_fresh(view, &before, since_us)).await?;
        Ok(session.latest())
    }

    /// Returns the increase of the clients' median latency over the baseline.
    pub(super) fn slowdown_us(&self) -> Option<u64> {
        let now = self.clients.ledger().metrics(self.stats.started_us(), self.now_us());
        Some(now.p50_us?.saturating_sub(self.report.baseline.as_ref()?.p50_us?))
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
        within_us: u64,
        holds: impl Fn(&ClusterView) -> bool,
    ) -> Result<bool, Finding> {
        let until_us = self.now_us() + within_us;
        while !holds(&self.session.latest()) {
            self.poll(&mut [])?;
            if self.now_us() >= until_us {
                return Ok(false);
            }
            self.sleep().await;
        }
        Ok(true)
    }

    /// Polls the cluster until `until_us`. If `stop_when_decided` is set, stops once all conditions
    /// are decided.
    pub(super) async fn watch(
        &mut self,
        until_us: u64,
        watches: &mut [ConditionWatch],
        stop_when_decided: bool,
    ) -> Result<(), Finding> {
        loop {
            self.poll(watches)?;
            let are_decided = stop_when_decided && watches.iter().all(ConditionWatch::is_decided);
            if are_decided || self.now_us() >= until_us {
                return Ok(());
            }
            self.sleep().await;
        }
    }

    /// Takes one sample of the cluster. Returns an error if the drill must end.
    pub(super) fn poll(&mut self, watches: &mut [ConditionWatch]) -> Result<(), Finding> {
        let at_us = self.now_us();
        while let Ok(event) = self.events.try_recv() {
            self.safety.observe_event(&event.kind);
            self.stats.observe_event(&event);
            self.timeline.record_event(at_us, &event);
        }
        let view = self.session.latest();
        self.timeline.record_view(self.now_us(), &view);
        self.safety.observe_view(&view);
        for event in self.sight.observe(&view, at_us) {
            self.log_at(event.at_us, &event.text);
        }
        let is_in_contact = self.sight.lost_contact().is_none();
        if is_in_contact && let Some(change) = self.timeline.describe_leader_change(&view) {
            self.log(&change);
        }
        self.read_probes();
        let at_us = self.now_us();
        let metrics = (self.drill.clients > 0).then(|| self.clients.ledger().metrics(self.stats.started_us(), at_us));
        let sample = Sample { at_us, view: &view, clients: metrics.as_ref(), step: &self.context };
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
            progress
                .send_replace(self.progress.snapshot(at_us, if watches.is_empty() { &self.watches } else { watches }));
        }
        if self.report.has_injected {
            self.stats.observe_stall(&view);
        }
        self.check_abort(&view, at_us)
    }

    fn read_probes(&mut self) {
        let changes: Vec<_> = self.probes.iter_mut().filter_map(RunningProbe::next_change).collect();
        for change in changes {
            self.log_at(change.at_us, &change.text);
        }
        let now_us = self.now_us();
        let known = self.probes.iter().filter_map(|it| Some((it.name, it.is_ok(self.probes_valid_from_us, now_us)?)));
        self.context.probes = known.collect();
    }

    /// Returns an error if the drill must end now.
    fn check_abort(&mut self, view: &ClusterView, at_us: u64) -> Result<(), Finding> {
        let aborted = |reason: String| Err(Finding::new(DrillVerdict::Aborted, reason));
        let checked_us = std::mem::replace(&mut self.checked_us, at_us);
        let failure = self.failures.find_new(view, at_us);
        if let Some(failure) = &failure {
            self.log_at(failure.at_us, &failure.text);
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
            && let Some(spot) = self.sight.blind_spots_since(checked_us).into_iter().find(ends_drill)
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
        failure.or_else(|| self.abort.reason(at_us)).map_or(Ok(()), aborted)
    }
}

/// Returns whether a blind spot is too long for the drill to vouch for the cluster.
pub(super) const fn ends_drill(blind_spot: &BlindSpot) -> bool {
    blind_spot.duration_us() >= MAX_GAP_US
}

/// Returns whether each member that responds was read at `since_us` or later. That includes its
/// counters, if it had any `before` the drill.
fn is_fresh(view: &ClusterView, before: &ClusterView, since_us: u64) -> bool {
    view.nodes.iter().filter(|node| node.is_running() && !node.is_stale()).all(|node| {
        let has_counters = before.node(node.id).and_then(counters_age_us).is_some();
        let age_us = if has_counters { counters_age_us(node) } else { Some(silent_us(node)) };
        age_us.is_some_and(|age_us| since_us.saturating_add(age_us) <= view.real_us)
    })
}

fn counters_age_us(node: &NodeView) -> Option<u64> {
    node.vitals.polling.as_ref()?.counters_age_us
}
