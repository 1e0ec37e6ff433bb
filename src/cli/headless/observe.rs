//! Watches a cluster just long enough for a one-shot command, such as `why`, to report on it.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::insight;
use crate::model::ClusterView;
use crate::session::Session;
use crate::session::groups::{self, SurveyGroups, SurveyResult};
use crate::session::handle::is_settled;

const VIEW_INTERVAL: Duration = Duration::from_millis(200);
const SURVEY_INTERVAL: Duration = Duration::from_secs(2);

/// How long to wait for a Raft group to elect a leader, as a multiple of the minimum election
/// timeout.
const ELECTION_TIMEOUTS: u32 = 4;

/// Reads the state of all Raft groups in a cluster. It is `None` if there is only one group, or if
/// the user has selected one.
pub type Groups = Option<Box<dyn SurveyGroups>>;

/// Watches the cluster for a while, and returns the latest view. `needed` computes from the current
/// view how long to watch.
pub(super) async fn view(
    session: &Session,
    timeout: Duration,
    needed: fn(&ClusterView) -> Duration,
) -> Arc<ClusterView> {
    let mut view = session.status(timeout).await;
    // The view of an external engine can be incomplete if a load balancer has just switched to
    // another member. Wait for it to settle.
    if view.is_polled() && !is_settled(&view) {
        view = session.settled(timeout).await;
    }
    let began = Instant::now();
    while began.elapsed() < needed(&view) {
        sleep(VIEW_INTERVAL).await;
        view = session.settled(timeout).await;
    }
    view
}

/// Observes the session's Raft group long enough to diagnose it. If the cluster has other groups,
/// also waits a limited time for their elections to end.
pub(super) async fn diagnosis(
    session: &Session,
    groups: &mut Groups,
    timeout: Duration,
) -> (Arc<ClusterView>, Option<SurveyResult>) {
    let began = Instant::now();
    loop {
        let view = view(session, timeout, insight::time_to_diagnose).await;
        let Some(source) = groups else { return (view, None) };
        let list = groups::list(&mut **source).await;
        let election_us = view.nodes.iter().filter_map(|node| node.vitals.election_timeout_us).max().unwrap_or(0);
        let is_electing = list.as_ref().is_ok_and(|list| list.groups().iter().any(|group| group.can_elect));
        if !is_electing || began.elapsed() >= Duration::from_micros(election_us) * ELECTION_TIMEOUTS {
            return (view, Some(list));
        }
        sleep(SURVEY_INTERVAL).await;
    }
}
