//! Runs a drill in the background on the dashboard's session. It uses the same runner as `raft-tui
//! drill run`.
//!
//! Only one drill runs at a time. Dropping the task cancels the drill. Its faults then end with the
//! session.

use std::future::pending;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use tokio::sync::{Notify, broadcast, watch};
use tokio::task::JoinSet;

use super::attachment::Attachment;
use super::panels::drills::{DrillRequest, DrillResult, DrillUpdate, ListedDrill};
use crate::drill::progress::DrillProgress;
use crate::drill::report::text;
use crate::drill::{DrillSettings, DrillVerdict, SuiteReport, run};
use crate::model::SessionMode;
use crate::session::Session;

/// The timeout for each request to the cluster.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// Saves a report, and returns its path or an error message.
pub(crate) type WriteReport = fn(&SuiteReport) -> Result<PathBuf, String>;

/// Runs drills on the cluster that is on the screen.
pub(super) struct DrillTask {
    session: Session,
    attachment: Attachment,
    write: Option<WriteReport>,
    running: Option<Running>,
}

struct Running {
    /// Dropping this set cancels the drill.
    task: JoinSet<DrillResult>,
    progress: watch::Receiver<DrillProgress>,
    abort: Arc<Notify>,
    lines: broadcast::Sender<String>,
}

impl DrillTask {
    pub(super) const fn new(session: Session, attachment: Attachment, write: Option<WriteReport>) -> Self {
        Self { session, attachment, write, running: None }
    }

    /// Starts a drill, unless one is already running.
    pub(super) fn start(&mut self, request: DrillRequest) {
        if self.running.is_some() {
            return;
        }
        let DrillRequest { listed: ListedDrill { name, drill }, pauses, confirmed } = request;
        let mut drill = Arc::unwrap_or_clone(drill);
        drill.steps.iter_mut().for_each(|step| step.manual |= pauses);
        let (progress_sender, progress) = watch::channel(DrillProgress::default());
        let abort = Arc::new(Notify::new());
        let lines = broadcast::Sender::new(4);
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos() as u64;
        let view = self.session.latest();
        let command = self.attachment.drill_command(&view, &name);
        let settings = DrillSettings {
            seed: now >> 20,
            run_id: now,
            reason: format!("drill {}, run from the dashboard", drill.name),
            occasion: if let SessionMode::Armed { reason, .. } = &view.session.mode {
                Some(reason.clone())
            } else {
                None
            },
            confirmed,
            // The dashboard has asked for the name of a cluster in production.
            is_production: false,
            request_timeout: REQUEST_TIMEOUT,
            input_lines: Some(lines.clone()),
            recorder: None,
            progress: Some(Arc::new(progress_sender)),
            ..self.attachment.drills.settings.clone()
        };
        let session = self.session.clone();
        let write = self.write;
        let aborted = Arc::clone(&abort);
        let interrupt = Box::pin(async move { aborted.notified().await });
        let mut task = JoinSet::new();
        let leftover = self.attachment.drills.hooks.check_no_leftover();
        task.spawn(async move {
            if let Err(reason) = leftover {
                let lines = vec![format!("{} {}: {reason}", DrillVerdict::Refused, drill.name)];
                return DrillResult {
                    verdict: DrillVerdict::Refused,
                    lines,
                    report_dir: Err("there is none".to_owned()),
                };
            }
            let report = run(session, &drill, &settings, &mut |_| (), interrupt).await;
            let verdict = report.verdict;
            let lines = text::brief(&report);
            let suite = SuiteReport { command, ..SuiteReport::new(name, vec![report]) };
            let dir = write.map_or_else(|| Err("this console does not save reports".to_owned()), |write| write(&suite));
            DrillResult { verdict, lines, report_dir: dir.map(|dir| dir.display().to_string()) }
        });
        self.running = Some(Running { task, progress, abort, lines });
    }

    /// Tells the running drill to heal its faults and stop.
    pub(super) fn abort(&self) {
        if let Some(running) = &self.running {
            // `notify_one` stores a permit, so this works even if the drill is not waiting yet.
            running.abort.notify_one();
        }
    }

    /// Confirms the step at which the drill is waiting.
    pub(super) fn answer(&self) {
        if let Some(running) = &self.running {
            // Sending fails harmlessly if the drill is no longer waiting.
            let _ = running.lines.send(String::new());
        }
    }

    /// Waits for the drill's next progress update or its result.
    pub(super) async fn next(&mut self) -> DrillUpdate {
        let Some(running) = &mut self.running else { return pending().await };
        tokio::select! {
            biased;
            Some(ended) = running.task.join_next() => {
                self.running = None;
                let failed = |error: tokio::task::JoinError| DrillResult {
                    verdict: DrillVerdict::Inconclusive,
                    lines: vec![format!("the drill failed: {error}")],
                    report_dir: Err("there is no report".to_owned()),
                };
                DrillUpdate::Ended(ended.unwrap_or_else(failed))
            }
            Ok(()) = running.progress.changed() => {
                DrillUpdate::Progress(running.progress.borrow_and_update().clone())
            }
            else => pending().await,
        }
    }
}
