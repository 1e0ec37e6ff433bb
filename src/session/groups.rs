//! Clusters that have many Raft groups. A session follows one; a survey reads them all.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;

use crate::insight::group_list::{GroupHealth, GroupList};
use crate::model::ClusterView;
use crate::transport::net::BoxFuture;

const SURVEY_INTERVAL: Duration = Duration::from_secs(10);
/// A slow survey is followed by a pause this many times as long, to bound the load on the servers.
const PAUSE_FACTOR: u32 = 5;

/// Reads all groups of a cluster.
pub trait SurveyGroups: Send {
    /// Passes a view of each group to `each`. Fails if no server reports any.
    fn survey<'a>(&'a mut self, each: &'a mut (dyn FnMut(ClusterView) + Send)) -> BoxFuture<'a, Result<(), String>>;
}

/// The latest list, or why there is none.
pub type SurveyResult = Result<Arc<GroupList>, String>;

/// Surveys once.
pub async fn list(source: &mut dyn SurveyGroups) -> SurveyResult {
    let mut groups = Vec::new();
    source.survey(&mut |view| groups.push(GroupHealth::of(&view))).await?;
    Ok(Arc::new(GroupList::new(groups)))
}

/// Surveys until the last receiver is dropped. Must be called within a tokio runtime.
#[must_use]
pub fn follow(mut source: Box<dyn SurveyGroups>) -> watch::Receiver<SurveyResult> {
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
