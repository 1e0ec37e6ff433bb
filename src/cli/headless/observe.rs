//! Watches a cluster until a one-shot command can describe it.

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

/// How many minimum election timeouts to wait for a group to elect a leader.
const ELECTION_TIMEOUTS: u32 = 4;

/// A reader of all groups, if the cluster has many and the user has not chosen one.
pub type Groups = Option<Box<dyn SurveyGroups>>;

/// Observes the cluster for the duration that `needed` returns, and then returns the latest view.
pub(super) async fn view(
    session: &Session,
    timeout: Duration,
    needed: fn(&ClusterView) -> Duration,
) -> Arc<ClusterView> {
    let mut view = session.status(timeout).await;
    // A load balancer may just have switched to another member.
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

/// Waits until the session's group can be diagnosed, and elections in other groups have ended.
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
