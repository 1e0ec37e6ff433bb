//! Polls the cluster while a drill waits, and checks the abort conditions on every poll.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use super::Runner;
use super::lock::DrillLock;
use crate::check::live::SafetyVerdict;
use crate::drill::report::verdict::{DrillVerdict, Finding};
use crate::drill::report::{DrillReport, SafetyCoverage};
use crate::drill::verify::evaluate::Sample;
use crate::drill::verify::watch::ConditionWatch;
use crate::model::{ClusterEventKind, ClusterView};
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

    /// Adds an event to the timeline, publishes the partial report, and prints the event.
    pub(super) fn log(&mut self, text: &str) {
        let at_us = self.now_us();
        self.timeline.push(at_us, text);
        if let Some(partial) = &self.settings.partial {
            let mut report = DrillReport {
                verdict: DrillVerdict::Aborted,
                reason: format!("the drill has not finished; its last event was: {text}"),
                load: self.clients.ledger().curve(at_us),
                duration_us: at_us,
                ..self.report.clone()
            };
            self.timeline.copy_to(&mut report);
            partial.send_replace(report);
        }
        self.timeline.print(at_us, text);
    }

    /// Returns a view whose reports and counters were all read after this call started.
    pub(super) async fn fresh_view(&mut self) -> Result<Arc<ClusterView>, Finding> {
        let session = self.session.clone();
        let request_timeout = self.settings.request_timeout;
        if !session.latest().is_polled() {
            return Ok(session.status(request_timeout).await);
        }
        let since_us = session.latest().real_us + COUNTERS_LAG_US;
        let is_fresh = |view: &ClusterView| {
            let mut polled = view
                .nodes
                .iter()
                .filter(|node| node.is_running() && !node.is_stale())
                .filter_map(|node| node.vitals.polling.as_ref());
            polled.all(|polling| polling.counters_age_us.is_some_and(|age_us| since_us + age_us <= view.real_us))
        };
        self.poll_until(request_timeout.as_micros() as u64, is_fresh).await?;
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
        if let Some(change) = self.timeline.describe_leader_change(&view) {
            self.log(&change);
        }
        self.read_probes()?;
        let at_us = self.now_us();
        let metrics = self.clients.ledger().metrics(self.stats.started_us(), at_us);
        let sample = Sample { at_us, view: &view, clients: Some(&metrics), step: &self.context };
        self.timeline.observe(&sample);
        self.stats.observe(&sample);
        self.abort.observe(&sample);
        for watch in watches.iter_mut().chain(&mut self.guesses) {
            watch.observe(&sample);
        }
        if let Some(progress) = &self.settings.progress {
            progress.send_replace(self.progress.snapshot(at_us, watches));
        }
        if self.undo.has_open_step() {
            self.stats.observe_stall(&view);
        }
        self.check_abort(at_us).inspect_err(|_| self.stats.set_aborted_results(watches))
    }

    /// Returns an error if the drill must end now.
    fn check_abort(&mut self, at_us: u64) -> Result<(), Finding> {
        let aborted = |reason: String| Err(Finding::new(DrillVerdict::Aborted, reason));
        if let Some(violation) = self.safety.violation() {
            return Err(violation);
        }
        if self.session.view.has_changed().is_err() {
            return aborted("the session was closed".to_owned());
        }
        if !self.abort.is_enabled() {
            return Ok(());
        }
        if let Some(name) = self.lock.as_ref().and_then(DrillLock::taken_by) {
            return aborted(format!("the drill `{name}` has taken over the cluster"));
        }
        if let Some(failure) = self.abort.detect_unrelated_failure(&self.session.latest(), at_us) {
            self.log(&failure);
            return aborted(failure);
        }
        self.abort.reason(at_us).map_or(Ok(()), aborted)
    }
}
