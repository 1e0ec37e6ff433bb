//! Collects the members' readings, has the table of signals evaluated, and keeps the readings for
//! the next run.

use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinHandle;

use crate::diagnosis::signals::{self, SignalHistory};
use crate::model::coverage::Coverage;
use crate::model::signal::{Reading, SignalTable};
use crate::model::{Alarm, Cause, ClusterView};
use crate::raft::NodeId;
use crate::session::hub::HubConfig;
use crate::session::past_file::PastFile;
use crate::util::time::UnixTime;

const EVALUATION_INTERVAL: Duration = Duration::from_millis(150);
const SAVE_INTERVAL: Duration = Duration::from_secs(10);
/// A suspicion gets this much close watching. One that lasts must not cost traffic forever.
const CLOSE_WATCH: Duration = Duration::from_secs(30);

pub(super) struct Signals {
    table: &'static SignalTable,
    /// The file that gets the readings, unless this session only reads it.
    file: Option<PastFile>,
    past: SignalHistory,
    /// The Unix time at which the session began.
    began: UnixTime,
    unrecorded: Vec<(NodeId, Reading)>,
    evaluated_at: UnixTime,
    saved_at: UnixTime,
    saving: Option<JoinHandle<()>>,
    alarms: Vec<Alarm>,
    coverage: Option<Arc<Coverage>>,
    suspected: Vec<(NodeId, Cause)>,
    close_until: UnixTime,
}

impl Signals {
    pub(super) fn new(config: &HubConfig, unix_time: UnixTime) -> Self {
        // The history is stored in whole milliseconds.
        let began = UnixTime::from_millis(unix_time.as_millis());
        Self {
            table: config.signals,
            file: config.past_file.clone().filter(|_| config.reads_journals),
            past: config.past_file.as_ref().map_or_default(PastFile::load::<SignalHistory>),
            began,
            unrecorded: Vec::new(),
            evaluated_at: UnixTime::ZERO,
            saved_at: began,
            saving: None,
            alarms: Vec::new(),
            coverage: None,
            suspected: Vec::new(),
            close_until: UnixTime::ZERO,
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
        self.evaluated_at = UnixTime::ZERO;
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
        let now = self.began + Duration::from_millis(view.real_now.as_millis());
        self.past.look(view, now);
        for (id, reading) in self.unrecorded.drain(..) {
            if let Some(node) = view.node(id) {
                self.past.record(self.table, node, reading, now);
            }
        }
        if now >= self.evaluated_at + EVALUATION_INTERVAL {
            self.evaluate(view, now);
        }
        if now >= self.saved_at + SAVE_INTERVAL {
            self.saved_at = now;
            self.past.tidy(now);
            self.start_saving();
        }
        now < self.close_until || self.alarms.iter().any(|alarm| alarm.kind.cause().is_some_and(Cause::is_about_speed))
    }

    fn evaluate(&mut self, view: &ClusterView, now: UnixTime) {
        self.evaluated_at = now;
        let evaluation = signals::evaluate(self.table, view, &mut self.past, self.began, now);
        let suspected: Vec<_> = evaluation.coverage.suspicions.iter().map(|it| (it.member, it.cause)).collect();
        if suspected.iter().any(|suspect| !self.suspected.contains(suspect)) {
            self.close_until = now + CLOSE_WATCH;
        } else if suspected.is_empty() {
            self.close_until = UnixTime::ZERO;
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
        self.past.tidy(self.evaluated_at.max(self.began) + EVALUATION_INTERVAL);
        self.start_saving();
        if let Some(saving) = self.saving.take() {
            let _ = saving.await;
        }
    }
}
