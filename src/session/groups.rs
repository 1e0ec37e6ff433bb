//! Lists the health of every Raft group in a multi-group cluster. A session, by contrast, monitors
//! a single group.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::diagnosis::group_list::GroupAssessor;
pub use crate::diagnosis::group_list::{ReachedLimit, SurveyResult, Unreplicated};
use crate::model::Pace;
use crate::model::{ClusterView, Limits};
use crate::transport::net::BoxFuture;
use crate::util::time::ClusterTime;

const SURVEY_INTERVAL: Duration = Duration::from_secs(10);
/// The pause before another look at a finding that is in doubt.
const DOUBT_INTERVAL: Duration = Duration::from_secs(1);
/// After reading all groups, pause at least this many times as long as the reading took. This
/// limits the load on the servers.
const PAUSE_FACTOR: u32 = 5;

/// Reads the state of all Raft groups in a cluster.
pub trait SurveyGroups: Send {
    /// Calls `each` with a view of every group. Fails if no server reports any groups.
    fn survey<'a>(&'a mut self, each: &'a mut (dyn FnMut(ClusterView) + Send)) -> BoxFuture<'a, Result<(), String>>;

    /// Returns the limits that were reached at the last survey.
    fn reached_limits(&self) -> Vec<ReachedLimit> {
        Vec::new()
    }

    /// Describes the data that is in no Raft group, if the engine has such data.
    fn unreplicated(&self) -> Option<Unreplicated> {
        None
    }

    /// Names such data on the member that has this ID from its engine. Call it after a survey.
    fn unreplicated_on<'a>(&'a mut self, _member: &'a str) -> BoxFuture<'a, Vec<String>> {
        Box::pin(async { Vec::new() })
    }
}

/// Surveys the groups, and remembers the findings from one survey to the next.
struct Surveyor<'a> {
    source: &'a mut dyn SurveyGroups,
    assessor: GroupAssessor,
    started: Instant,
    /// How long the last reading took.
    reading_time: Duration,
}

impl<'a> Surveyor<'a> {
    fn new(source: &'a mut dyn SurveyGroups, limits: Limits) -> Self {
        Self { source, assessor: GroupAssessor::new(limits), started: Instant::now(), reading_time: Duration::ZERO }
    }

    fn now(&self) -> ClusterTime {
        ClusterTime::ZERO + Pace::REAL.to_cluster(self.started.elapsed())
    }

    /// Reads all groups, and reads them again until what it first saw is confirmed or gone.
    async fn list(&mut self) -> SurveyResult {
        let first = self.now();
        let mut look = first;
        loop {
            let began = Instant::now();
            self.assessor.begin(look, self.source.unreplicated());
            self.source.survey(&mut |view| self.assessor.add(view)).await?;
            self.reading_time = began.elapsed();
            if self.assessor.oldest_doubt().is_none_or(|since| since > first) {
                self.assessor.add_limits(self.source.reached_limits());
                return Ok(Arc::new(self.assessor.finish()));
            }
            sleep(DOUBT_INTERVAL.max(self.reading_time)).await;
            look = self.now();
        }
    }
}

/// Reads the health of all Raft groups.
pub async fn list(source: &mut dyn SurveyGroups, limits: Limits) -> SurveyResult {
    Surveyor::new(source, limits).list().await
}

/// Reads the health of all Raft groups periodically, until the last receiver is dropped. Must be
/// called within a tokio runtime.
pub(crate) fn follow(mut source: Box<dyn SurveyGroups>, limits: Limits) -> watch::Receiver<SurveyResult> {
    let (sender, receiver) = watch::channel(Err("reading the groups".to_owned()));
    tokio::spawn(async move {
        let mut surveyor = Surveyor::new(&mut *source, limits);
        while !sender.is_closed() {
            drop(sender.send_replace(surveyor.list().await));
            sleep(SURVEY_INTERVAL.max(surveyor.reading_time * PAUSE_FACTOR)).await;
        }
    });
    receiver
}
