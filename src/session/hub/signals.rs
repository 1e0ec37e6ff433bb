//! Collects the members' readings, has the table of signals evaluated, and keeps the readings for
//! the next run.

use std::sync::Arc;

use tokio::task::JoinHandle;

use super::HubConfig;
use crate::insight::signals::{self, SignalHistory};
use crate::model::coverage::Coverage;
use crate::model::signal::{Reading, SignalTable};
use crate::model::{Alarm, Cause, ClusterView};
use crate::raft::NodeId;
use crate::session::past_file::PastFile;
use crate::util::time::UnixTime;

const EVALUATION_INTERVAL_MS: u64 = 150;
const SAVE_INTERVAL_MS: u64 = 10_000;
/// A suspicion gets this much close watching. One that lasts must not cost traffic forever.
const CLOSE_WATCH_MS: u64 = 30_000;

pub(super) struct Signals {
    table: &'static SignalTable,
    /// The file that gets the readings, unless this session only reads it.
    file: Option<PastFile>,
    past: SignalHistory,
    /// The Unix time at which the session began.
    began_ms: u64,
    unrecorded: Vec<(NodeId, Reading)>,
    evaluated_ms: u64,
    saved_ms: u64,
    saving: Option<JoinHandle<()>>,
    alarms: Vec<Alarm>,
    coverage: Option<Arc<Coverage>>,
    suspected: Vec<(NodeId, Cause)>,
    close_until_ms: u64,
}

impl Signals {
    pub(super) fn new(config: &HubConfig, unix_time: UnixTime) -> Self {
        Self {
            table: config.signals,
            file: config.past_file.clone().filter(|_| config.reads_journals),
            past: config.past_file.as_ref().map(PastFile::load).unwrap_or_default(),
            began_ms: unix_time.as_millis(),
            unrecorded: Vec::new(),
            evaluated_ms: 0,
            saved_ms: unix_time.as_millis(),
            saving: None,
            alarms: Vec::new(),
            coverage: None,
            suspected: Vec::new(),
            close_until_ms: 0,
        }
    }

    /// Takes new readings, and returns whether there were any.
    pub(super) fn receive(&mut self, readings: Vec<(NodeId, Reading)>) -> bool {
        let has_any = !readings.is_empty() && !self.table.rows.is_empty();
        if has_any {
            self.unrecorded.extend(readings);
        }
        has_any
    }

    /// Makes the next update evaluate the table, because other evidence has arrived.
    pub(super) const fn invalidate(&mut self) {
        self.evaluated_ms = 0;
    }

    pub(super) fn alarms(&self) -> &[Alarm] {
        &self.alarms
    }

    pub(super) fn coverage(&self) -> Option<Arc<Coverage>> {
        self.coverage.clone()
    }

    /// Records the new readings and evaluates the table. Returns whether the members should be
    /// watched closely.
    pub(super) fn update(&mut self, view: &ClusterView) -> bool {
        if self.table.rows.is_empty() || view.nodes.is_empty() {
            return false;
        }
        // The session's own clock keeps the readings in order if the system clock is set.
        let now_ms = self.began_ms + view.real_now.as_millis();
        self.past.look(view, now_ms);
        for (id, reading) in self.unrecorded.drain(..) {
            if let Some(node) = view.node(id) {
                self.past.record(self.table, node, reading, now_ms);
            }
        }
        if now_ms >= self.evaluated_ms + EVALUATION_INTERVAL_MS {
            self.evaluate(view, now_ms);
        }
        if now_ms >= self.saved_ms + SAVE_INTERVAL_MS {
            self.saved_ms = now_ms;
            self.past.tidy(now_ms);
            self.start_saving();
        }
        now_ms < self.close_until_ms
            || self.alarms.iter().any(|alarm| alarm.kind.cause().is_some_and(Cause::is_about_speed))
    }

    fn evaluate(&mut self, view: &ClusterView, now_ms: u64) {
        self.evaluated_ms = now_ms;
        let evaluation = signals::evaluate(self.table, view, &mut self.past, self.began_ms, now_ms);
        let suspected: Vec<_> = evaluation.coverage.suspicions.iter().map(|it| (it.member, it.cause)).collect();
        if suspected.iter().any(|suspect| !self.suspected.contains(suspect)) {
            self.close_until_ms = now_ms + CLOSE_WATCH_MS;
        } else if suspected.is_empty() {
            self.close_until_ms = 0;
        }
        self.suspected = suspected;
        self.alarms = evaluation.alarms;
        self.coverage = Some(Arc::new(evaluation.coverage));
    }

    fn start_saving(&mut self) {
        if let Some(file) = self.file.clone()
            && self.coverage.is_some()
            && self.saving.as_ref().is_none_or(JoinHandle::is_finished)
        {
            let past = self.past.clone();
            self.saving = Some(tokio::task::spawn_blocking(move || file.save(&past)));
        }
    }

    /// Stores the readings at the end of the session.
    pub(super) async fn save(&mut self) {
        if let Some(saving) = self.saving.take() {
            let _ = saving.await;
        }
        self.past.tidy(self.evaluated_ms.max(self.began_ms) + EVALUATION_INTERVAL_MS);
        self.start_saving();
        if let Some(saving) = self.saving.take() {
            let _ = saving.await;
        }
    }
}
