//! The drill that the console runs, beside its loop: the same runner as `raft-tui drill run` has, over the same session.
//!
//! Kept true: one drill at a time; one that is dropped ends, and its faults with the session.
//! Not here: what is shown of it (`drills.rs`).

use std::future::pending;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use tokio::sync::{Notify, broadcast, watch};
use tokio::task::JoinSet;

use super::drills::{DrillEnd, DrillNews, DrillWish};
use crate::drill::progress::DrillProgress;
use crate::drill::report::text;
use crate::drill::{DrillSettings, SuiteReport, catalog, file, run};
use crate::session::SessionHandle;

/// How long any answer of the cluster may take.
const PATIENCE: Duration = Duration::from_secs(10);

/// Writes a report and says where it is; an error says why not.
pub type WriteReport = fn(&SuiteReport) -> Result<PathBuf, String>;

/// Runs drills on the cluster that is on the screen.
pub(super) struct DrillTask {
    session: SessionHandle,
    write: Option<WriteReport>,
    running: Option<Running>,
}

struct Running {
    /// Ends with this.
    task: JoinSet<DrillEnd>,
    progress: watch::Receiver<DrillProgress>,
    abort: Arc<Notify>,
    lines: broadcast::Sender<String>,
}

impl DrillTask {
    pub(super) const fn new(session: SessionHandle, write: Option<WriteReport>) -> Self {
        Self { session, write, running: None }
    }

    /// Starts one, unless another runs.
    pub(super) fn start(&mut self, wish: DrillWish) {
        let drill = catalog::text(wish.name).and_then(|text| file::parse(text).ok());
        let Some(mut drill) = drill.filter(|_| self.running.is_none()) else { return };
        drill.steps.iter_mut().for_each(|step| step.manual |= wish.pauses);
        let (told, progress) = watch::channel(DrillProgress::default());
        let (abort, lines) = (Arc::new(Notify::new()), broadcast::Sender::new(4));
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos() as u64;
        let settings = DrillSettings {
            seed: now >> 20,
            run: now,
            reason: format!("drill {}, run from the dashboard", wish.name),
            confirmed: wish.confirmed,
            patience: PATIENCE,
            lines: Some(lines.clone()),
            recorder: None,
            progress: Some(Arc::new(told)),
            ..DrillSettings::default()
        };
        let (session, write, aborted) = (self.session.open(), self.write, Arc::clone(&abort));
        let interrupt = Box::pin(async move { aborted.notified().await });
        let mut task = JoinSet::new();
        task.spawn(async move {
            let report = run(session, &drill, &settings, &mut |_| (), interrupt).await;
            let (verdict, lines) = (report.verdict, text::brief(&report));
            let suite = SuiteReport::new(wish.name.to_owned(), vec![report]);
            let folder =
                write.map_or_else(|| Err("this console does not save reports".to_owned()), |write| write(&suite));
            DrillEnd { verdict, lines, folder: folder.map(|folder| folder.display().to_string()) }
        });
        self.running = Some(Running { task, progress, abort, lines });
    }

    /// Lets it take its faults back and end.
    pub(super) fn abort(&self) {
        if let Some(running) = &self.running {
            // Also if it does not wait for this yet.
            running.abort.notify_one();
        }
    }

    /// Answers what it asks.
    pub(super) fn answer(&self) {
        if let Some(running) = &self.running {
            // It may not ask any more.
            let _ = running.lines.send(String::new());
        }
    }

    /// The next that it tells.
    pub(super) async fn next(&mut self) -> DrillNews {
        let Some(running) = &mut self.running else { return pending().await };
        tokio::select! {
            biased;
            Some(ended) = running.task.join_next() => {
                self.running = None;
                let failed = |error: tokio::task::JoinError| DrillEnd {
                    verdict: crate::drill::DrillVerdict::Inconclusive,
                    lines: vec![format!("the drill failed: {error}")],
                    folder: Err("there is no report".to_owned()),
                };
                DrillNews::Ended(ended.unwrap_or_else(failed))
            }
            Ok(()) = running.progress.changed() => {
                DrillNews::Progress(running.progress.borrow_and_update().clone())
            }
            else => pending().await,
        }
    }
}
