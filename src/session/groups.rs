//! Lists the health of every Raft group in a multi-group cluster. A session, by contrast, monitors
//! a single group.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;

use crate::insight::group_list::{GroupHealth, GroupList};
use crate::model::ClusterView;
use crate::transport::net::BoxFuture;

const SURVEY_INTERVAL: Duration = Duration::from_secs(10);
/// After reading all groups, pause at least this many times as long as the reading took. This
/// limits the load on the servers.
const PAUSE_FACTOR: u32 = 5;

/// Reads the state of all Raft groups in a cluster.
pub trait SurveyGroups: Send {
    /// Calls `each` with a view of every group. Fails if no server reports any groups.
    fn survey<'a>(&'a mut self, each: &'a mut (dyn FnMut(ClusterView) + Send)) -> BoxFuture<'a, Result<(), String>>;
}

/// The latest list of Raft groups, or an error message.
pub type SurveyResult = Result<Arc<GroupList>, String>;

/// Reads the health of all Raft groups once.
pub async fn list(source: &mut dyn SurveyGroups) -> SurveyResult {
    let mut groups = Vec::new();
    source.survey(&mut |view| groups.push(GroupHealth::of(&view))).await?;
    Ok(Arc::new(GroupList::new(groups)))
}

/// Reads the health of all Raft groups periodically, until the last receiver is dropped. Must be
/// called within a tokio runtime.
pub(crate) fn follow(mut source: Box<dyn SurveyGroups>) -> watch::Receiver<SurveyResult> {
    let (sender, receiver) = watch::channel(Err("reading the groups".to_owned()));
    tokio::spawn(async move {
        while !sender.is_closed() {
            let began = Instant::now();
            drop(sender.send_replace(list(&mut *source).await));
            tokio::time::sleep(SURVEY_INTERVAL.max(began.elapsed() * PAUSE_FACTOR)).await;
        }
    });
    receiver
}
