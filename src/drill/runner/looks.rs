//! Looking at the cluster again and again, and what ends a drill meanwhile.
//!
//! Kept true: guards are judged at every look; here alone time is taken and waited for.
//! Not here: what conditions mean (`watch.rs`).

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use super::Runner;
use crate::check::live::SafetyVerdict;
use crate::drill::figures::{Look, followed_leader};
use crate::drill::lock::DrillLock;
use crate::drill::progress::DrillProgress;
use crate::drill::proof;
use crate::drill::report::{DrillReport, Moment};
use crate::drill::verdict::{DrillVerdict, Finding};
use crate::drill::watch::{ConditionWatch, Ruled};
use crate::insight;
use crate::model::{ClusterEventKind, ClusterView};
use crate::raft::{EventKind, NodeId, Term};
use crate::recording::Record;
use crate::util::sync::lock;
use crate::util::units::duration;

/// Time between two looks. Nodes report every 50 ms.
const LOOK_EVERY: Duration = Duration::from_millis(25);

/// A polled counter may be this much older than its age in a view says, in microseconds.
const COUNTERS_LAG_US: u64 = 300_000;

/// The most moments that a report keeps.
const MOMENTS_MAX: usize = 500;

/// What was seen so far.
#[derive(Debug, Default)]
pub(super) struct Seen {
    pub(super) timeline: Vec<Moment>,
    /// Evidence of a broken rule.
    pub(super) violation: Option<String>,
    /// The view that was kept last.
    version: u64,
    /// The leader of the last look.
    leader: Option<(NodeId, Option<Term>)>,
    /// The first campaign and the first new leader since the faults of this step, in cluster time.
    pub(super) campaign_us: Option<u64>,
    pub(super) elected_us: Option<u64>,
    /// When the faults of this step began, and the term then.
    pub(super) fault: Option<(u64, Term)>,
    /// How long the oldest write of each node had waited for its disk, at each look.
    pub(super) write_waits_us: BTreeMap<NodeId, Vec<u64>>,
    /// How many requests waited at the leader, at each look.
    pub(super) queues: Vec<u64>,
    /// A leader refused requests because it was busy.
    pub(super) was_busy: bool,
    /// What was looked at when the drill ended early.
    pub(super) cut_short: Vec<Ruled>,
    /// How long writes waited at the worst moment of the step, and what `why` said then.
    pub(super) worst: Option<(u64, String)>,
}

impl Seen {
    /// Takes over what the session finds when it compares the nodes' reports.
    fn check(&mut self, view: &ClusterView) {
        if let Some(SafetyVerdict::Violated { evidence, .. }) =
            view.safety.violations().next().map(|rule| &rule.verdict)
        {
            self.violation.get_or_insert_with(|| evidence.clone());
        }
    }

    fn hear(&mut self, at_us: u64, what: &ClusterEventKind) {
        let ClusterEventKind::Node { node, event } = what else { return };
        if let EventKind::Violated { evidence } = &event.kind {
            self.violation.get_or_insert_with(|| format!("{node} stopped: {evidence}"));
        }
        let Some((began_us, term)) = self.fault else { return };
        if at_us < began_us {
            return;
        }
        match event.kind {
            EventKind::BecamePreCandidate { .. } | EventKind::BecameCandidate => {
                self.campaign_us.get_or_insert(at_us);
            }
            EventKind::BecameLeader if event.term > term => {
                self.elected_us.get_or_insert(at_us);
            }
            _ => {}
        }
    }
}

impl Runner<'_> {
    /// Microseconds since the drill began.
    pub(super) fn now_us(&self) -> u64 {
        self.started.elapsed().as_micros() as u64
    }

    /// Tells what happens, and keeps it for the report.
    pub(super) fn tell(&mut self, text: &str) {
        let at_us = self.now_us();
        if self.seen.timeline.len() < MOMENTS_MAX {
            self.seen.timeline.push(Moment { at_us, text: text.to_owned() });
        }
        if let Some(partial) = &self.settings.partial {
            let (timeline, leaders) = (self.seen.timeline.clone(), self.recorder.leaders.clone());
            let (verdict, reason) =
                (DrillVerdict::Aborted, format!("the drill has not finished; its last event was: {text}"));
            let load = self.clients.ledger().curve(at_us);
            partial.send_replace(DrillReport {
                verdict,
                reason,
                timeline,
                leaders,
                load,
                took_us: at_us,
                ..self.report.clone()
            });
        }
        (self.tell)(&format!("{:>7} {text}", duration(at_us)));
    }

    /// A view whose reports and counters were all read after this call.
    pub(super) async fn measure(&mut self) -> Result<Arc<ClusterView>, Finding> {
        let (hand, patience) = (self.hand.clone(), self.settings.patience);
        if !hand.now().is_polled() {
            return Ok(hand.status(patience).await);
        }
        let since_us = hand.now().real_us + COUNTERS_LAG_US;
        let is_fresh = |view: &ClusterView| {
            let mut polled = view
                .nodes
                .iter()
                .filter(|node| node.is_running() && !node.is_stale())
                .filter_map(|node| node.vitals.polling.as_ref());
            polled.all(|polling| polling.counters_age_us.is_some_and(|age_us| since_us + age_us <= view.real_us))
        };
        self.until(patience.as_micros() as u64, is_fresh).await?;
        Ok(hand.now())
    }

    /// How much higher the clients' median latency is than in the baseline.
    pub(super) fn slowdown_us(&self) -> Option<u64> {
        let now = self.clients.ledger().figures(self.since_us, self.now_us());
        Some(now.p50_us?.saturating_sub(self.report.baseline.as_ref()?.p50_us?))
    }

    /// A moment until the next look.
    pub(super) async fn rest(&mut self) {
        tokio::select! {
            () = sleep(LOOK_EVERY) => {}
            () = &mut self.interrupt, if !self.interrupted => self.interrupted = true,
        }
    }

    /// A moment in which only a person is waited for. A thread is busy meanwhile, so virtual time stands still.
    pub(super) async fn nap(&mut self) {
        let nap = tokio::task::spawn_blocking(|| std::thread::sleep(LOOK_EVERY));
        tokio::select! {
            _ = nap => {}
            () = &mut self.interrupt, if !self.interrupted => self.interrupted = true,
        }
    }

    /// Waits for something else, and looks at the cluster all the while.
    pub(super) async fn looking<T>(&mut self, other: impl Future<Output = T>) -> Result<T, Finding> {
        let mut other = pin!(other);
        loop {
            self.look(&mut [])?;
            tokio::select! {
                biased;
                done = &mut other => return Ok(done),
                () = self.rest() => {}
            }
        }
    }

    /// Waits until the nodes look like this; gives whether they did in time.
    pub(super) async fn until(
        &mut self,
        within_us: u64,
        holds: impl Fn(&ClusterView) -> bool,
    ) -> Result<bool, Finding> {
        let until_us = self.now_us() + within_us;
        while !holds(&self.hand.now()) {
            self.look(&mut [])?;
            if self.now_us() >= until_us {
                return Ok(false);
            }
            self.rest().await;
        }
        Ok(true)
    }

    /// Looks until a moment, or with `early` until all conditions are decided.
    pub(super) async fn watch(
        &mut self,
        until_us: u64,
        watches: &mut [ConditionWatch],
        early: bool,
    ) -> Result<(), Finding> {
        loop {
            self.look(watches)?;
            let are_decided = early && watches.iter().all(ConditionWatch::is_decided);
            if are_decided || self.now_us() >= until_us {
                return Ok(());
            }
            self.rest().await;
        }
    }

    /// Adds a view to the recording, unless that has it already.
    pub(super) fn record_view(&mut self, view: &ClusterView) {
        if let Some(recorder) = self.settings.recorder.as_ref().filter(|_| self.seen.version != view.version) {
            lock(recorder).record(self.now_us() / 1_000, Record::View(Box::new(view.clone())));
            self.seen.version = view.version;
        }
    }

    /// Adds an operation of the drill to its recording, where `export --script` finds it.
    pub(super) fn record_operation(&self, text: &str, before: &ClusterView) {
        let Some(recorder) = &self.settings.recorder else { return };
        let line = format!("$ {text}: run by the drill");
        let record = Record::Answer { at_us: before.now_us + 1, line, is_good: true, is_milestone: false };
        lock(recorder).record(self.now_us() / 1_000, record);
    }

    /// One look. An error ends the drill.
    pub(super) fn look(&mut self, watches: &mut [ConditionWatch]) -> Result<(), Finding> {
        let recorder = self.settings.recorder.as_deref();
        let keep =
            |at_us: u64, record: Record| _ = recorder.map(|recorder| lock(recorder).record(at_us / 1_000, record));
        let at_us = self.now_us();
        while let Ok(event) = self.events.try_recv() {
            self.seen.hear(event.at_us, &event.what);
            keep(at_us, Record::Event((*event).clone()));
        }
        let view = self.hand.now();
        self.record_view(&view);
        if !self.rules_before.1 {
            self.seen.check(&view);
        }
        self.note_leader(&view);
        self.read_probes()?;
        for node in &view.nodes {
            let waits_us = node.own.as_ref().map(|own| own.metrics.unsynced_us.unwrap_or(0));
            self.seen.write_waits_us.entry(node.id).or_default().extend(waits_us);
        }
        if let Some((queue, is_busy)) = proof::queue(&view) {
            self.seen.queues.push(queue);
            self.seen.was_busy |= is_busy;
        }
        let at_us = self.now_us();
        let figures = self.clients.ledger().figures(self.since_us, at_us);
        let look = Look { at_us, view: &view, clients: &figures, step: &self.context };
        self.recorder.look(&look);
        for watch in watches.iter_mut().chain(&mut self.guards).chain(&mut self.guesses) {
            watch.look(&look);
        }
        self.show(at_us, watches);
        self.note_worst(&view);
        let ended = self.ends_early(at_us);
        if ended.is_err() {
            self.seen.cut_short = watches.iter().map(ConditionWatch::end).collect();
        }
        ended
    }

    /// What ends the drill now.
    fn ends_early(&mut self, at_us: u64) -> Result<(), Finding> {
        let aborted = |why: String| Err(Finding::new(DrillVerdict::Aborted, why));
        if let Some(evidence) = self.seen.violation.clone() {
            return Err(Finding::new(DrillVerdict::Violated, evidence));
        }
        if self.hand.view.has_changed().is_err() {
            return aborted("the session was closed".to_owned());
        }
        if self.closes {
            return Ok(());
        }
        if let Some(name) = self.lock.as_ref().and_then(DrillLock::taken_by) {
            return aborted(format!("the drill `{name}` has taken over the cluster"));
        }
        if let Some(what) = self.bystanders.as_mut().and_then(|bystanders| bystanders.failure(&self.hand.now(), at_us))
        {
            self.was_disturbed = true;
            self.tell(&what);
            return aborted(what);
        }
        if let Some(guard) = self.guards.iter().find(|guard| guard.has_held()) {
            let ruled = guard.end();
            return aborted(format!("abort_if `{}`: {}", ruled.condition, ruled.seen));
        }
        if at_us.saturating_sub(self.waited_us) > self.drill.time_box_us {
            return aborted(format!("the time limit of {} (`time_box`) expired", duration(self.drill.time_box_us)));
        }
        if self.interrupted {
            return aborted("the drill was interrupted".to_owned());
        }
        Ok(())
    }

    /// Tells who watches the drill how far it has come.
    fn show(&self, at_us: u64, watches: &[ConditionWatch]) {
        let Some(watched) = &self.settings.progress else { return };
        let conditions = watches.iter().map(ConditionWatch::live).collect();
        let left_us = self.until_us.saturating_sub(at_us);
        watched.send_replace(DrillProgress { left_us, conditions, at_us, ..self.progress.clone() });
    }

    /// Keeps what `why` says when writes have waited for the longest time since the faults began.
    fn note_worst(&mut self, view: &ClusterView) {
        let verdict = insight::verdict(view);
        let waited_us = verdict.for_us().unwrap_or(0);
        let is_worse = self.seen.worst.as_ref().is_none_or(|(worst_us, _)| waited_us >= *worst_us);
        if self.begun.is_some() && !verdict.is_good() && is_worse {
            self.seen.worst = Some((waited_us, insight::summary(view)));
        }
    }

    fn note_leader(&mut self, view: &ClusterView) {
        let leader = followed_leader(view).map(|leader| (leader.id, leader.term));
        if leader == self.seen.leader {
            return;
        }
        self.seen.leader = leader;
        let text = match leader {
            Some((leader, Some(term))) => format!("{leader} leads term {term}"),
            Some((leader, None)) => format!("{leader} leads"),
            None => "no leader with a majority".to_owned(),
        };
        self.tell(&text);
    }
}
