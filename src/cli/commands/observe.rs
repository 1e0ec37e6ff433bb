//! Watches a cluster just long enough for a one-shot command, such as `why`, to report on it.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

use super::waiting::Waiting;
use crate::diagnosis::{self, Diagnosis, Finding, Kind, Severity, Verdict};
use crate::model::confirmation::Confirmation;
use crate::model::kind::Trait;
use crate::model::timing::{CHECK_WATCH, FIRST_LOOK, FIRST_LOOK_EXTRA, SECOND_LOOK, WHY_WATCH};
use crate::model::{Cause, ClusterView, Feature, Limits, NodeView, ReadProbe};
use crate::session::Session;
use crate::session::groups::{self, SurveyGroups, SurveyResult};
use crate::session::handle::is_settled;
use crate::util::time::{ClusterDuration, ClusterTime};

const VIEW_INTERVAL: Duration = Duration::from_millis(200);

/// How long a healthy member may take to complete its first readings.
const GLANCE: Duration = Duration::from_secs(1);

/// If the survey of the groups takes longer than this, the view is taken again.
const VIEW_AGE_MAX: Duration = Duration::from_secs(7);

/// Reads the state of all Raft groups in a cluster. It is `None` if there is only one group, or if
/// the user has selected one.
pub type Groups = Option<Box<dyn SurveyGroups>>;

/// What a command has seen of a cluster.
pub struct Observation {
    pub view: ClusterView,
    pub groups: Option<SurveyResult>,
}

impl Observation {
    pub(crate) fn of(view: &ClusterView, limits: Limits) -> Self {
        Self { view: ClusterView { limits, ..view.clone() }, groups: None }
    }

    #[must_use]
    pub fn diagnose(&self) -> Diagnosis {
        diagnosis::diagnose(&self.view, self.groups.as_ref())
    }
}

/// Whether a finding says which resource is at fault, or that writes do not work.
fn is_cause(finding: &Finding, view: &ClusterView) -> bool {
    // A member that is overloaded is also late with the metrics that would show it.
    let mut suspicions = view.coverage.iter().flat_map(|coverage| &coverage.suspicions);
    if finding.kind == Kind::SlowProcess && suspicions.any(|it| it.cause == Cause::Overloaded && !it.is_faint) {
        return false;
    }
    finding.names_cause() || finding.severity == Severity::Critical
}

/// Whether each member is in contact with the leader now. A linearizable read proves that at once,
/// while its counters take two election timeouts.
fn is_in_contact(view: &ClusterView) -> bool {
    let has_proof = |node: &NodeView| {
        let has_counters = node.vitals.polling.as_ref().is_some_and(|polling| polling.counters_age.is_some());
        !node.is_warming_up() || (has_counters && node.vitals.read_probe == Some(ReadProbe::Ok))
    };
    view.leader().is_some() && view.nodes.iter().all(|node| node.is_running() && has_proof(node))
}

/// How a command observes a cluster.
#[derive(Clone, Copy)]
pub struct Observer {
    timeout: Duration,
    limits: Limits,
}

impl Observer {
    #[must_use]
    pub const fn new(timeout: Duration, limits: Limits) -> Self {
        Self { timeout, limits }
    }

    /// Returns the first readings, unless anything in them casts doubt on a member. Only longer
    /// watching can then say what is wrong.
    pub async fn glance(self, session: &Session) -> Option<Observation> {
        session.answered(self.timeout).await;
        let mut views = session.view.clone();
        let view = Arc::clone(&*timeout(GLANCE, views.wait_for(|view| is_in_contact(view))).await.ok()?.ok()?);

        let observation = Observation::of(&view, self.limits);
        let diagnosis = observation.diagnose().lasting(&view);
        let is_impaired = diagnosis.all().any(|it| it.kind.impairs() || it.severity == Severity::Critical);
        let is_suspicious = view.coverage.iter().flat_map(|it| &it.suspicions).any(|it| !it.is_faint);
        let was_slow = view.nodes.iter().flat_map(|node| &node.vitals.polling).any(|it| it.has_had_slow_syncs);
        if is_impaired || is_suspicious || was_slow || !view.doubts.is_empty() { None } else { Some(observation) }
    }

    pub async fn observe(self, session: &Session, groups: Groups) -> Observation {
        let view = self.view(session).await;
        let view = self.watch_longer(session, view, false, &mut || {}).await;
        let view = self.recheck_absent(session, view).await;
        self.add_groups(session, view, groups).await
    }

    /// Like [`Self::observe`], but also follows up faint suspicions, and for longer. `announce` is
    /// called if that delays the answer.
    pub async fn investigate(self, session: &Session, groups: Groups, announce: &mut dyn FnMut()) -> Observation {
        let view = self.view(session).await;
        let view = self.watch_longer(session, view, true, announce).await;
        let view = self.recheck_absent(session, view).await;
        self.add_groups(session, view, groups).await
    }

    /// Watches until what is suspicious has a cause or is gone, or the time is up.
    async fn watch_longer(
        self,
        session: &Session,
        mut view: Arc<ClusterView>,
        is_patient: bool,
        announce: &mut (impl FnMut() + ?Sized),
    ) -> Arc<ClusterView> {
        let limit = if is_patient { WHY_WATCH } else { CHECK_WATCH };
        let mut has_waited = false;
        let mut confirmation = Confirmation::default();
        loop {
            confirmation.look(view.watched());
            // The longer a command watches, the more likely it catches a member in a passing state.
            let findings = Observation::of(&view, self.limits).diagnose().findings;
            for finding in findings.iter().filter(|finding| is_cause(finding, &view)) {
                let is_passing = has_waited && finding.kind.is(Trait::Passing);
                if confirmation.confirms(finding.kind, if is_passing { SECOND_LOOK } else { ClusterDuration::ZERO }) {
                    // What is still in doubt may be the better explanation.
                    return if has_waited && !view.doubts.is_empty() {
                        self.complete(session, view).await
                    } else {
                        view
                    };
                }
            }
            let follows_hints = is_patient && !findings.iter().any(|finding| finding.kind.is_conclusive());
            let mut suspicions = view.coverage.iter().flat_map(|coverage| &coverage.suspicions);
            let is_suspicious = suspicions.any(|it| follows_hints || !it.is_faint);
            if !is_suspicious || view.watched().since_start() >= limit || session.is_closed() {
                return if has_waited { self.complete(session, view).await } else { view };
            }
            if !std::mem::replace(&mut has_waited, true) {
                announce();
            }
            // A patient command has announced this wait itself.
            let _waiting = (!is_patient).then(|| Waiting::on("more readings of a member that may be slow"));
            sleep(VIEW_INTERVAL).await;
            view = session.latest();
        }
    }

    /// A polled member that is down is tried rarely, and once more when another one fails. In a rolling
    /// restart it is back by then, so this waits for that attempt before it believes in a stall.
    async fn recheck_absent(self, session: &Session, view: Arc<ClusterView>) -> Arc<ClusterView> {
        if view.has(Feature::Streaming) || !matches!(diagnosis::verdict(&view), Verdict::Stalled { .. }) {
            return view;
        }
        sleep(VIEW_INTERVAL).await;
        let later = session.latest();
        if diagnosis::count_up(&later) > diagnosis::count_up(&view) {
            return self.complete(session, later).await;
        }
        view
    }

    async fn add_groups(self, session: &Session, mut view: Arc<ClusterView>, groups: Groups) -> Observation {
        let Some(mut source) = groups else { return Observation::of(&view, self.limits) };
        let began = Instant::now();
        let waiting = Waiting::on("a second look at the Raft groups");
        let list = groups::list(&mut *source, self.limits).await;
        drop(waiting);
        if began.elapsed() > VIEW_AGE_MAX {
            view = self.view(session).await;
        }
        Observation { groups: Some(list), ..Observation::of(&view, self.limits) }
    }

    /// Watches until the evidence is complete, and what it shows has had its second look.
    async fn view(self, session: &Session) -> Arc<ClusterView> {
        let _waiting = Waiting::on("the first readings of all members");
        let mut view = session.status(self.timeout).await;
        let until = (ClusterTime::ZERO + FIRST_LOOK).min(view.watched() + FIRST_LOOK_EXTRA);
        while view.coverage.is_some() && view.watched() < until && !session.is_closed() {
            sleep(VIEW_INTERVAL / 8).await;
            view = session.latest();
        }
        self.complete(session, view).await
    }

    async fn complete(self, session: &Session, mut view: Arc<ClusterView>) -> Arc<ClusterView> {
        // The view of an external engine can be incomplete if a load balancer has just switched to
        // another member. Wait for it to settle.
        if view.lacks(Feature::Streaming) && !is_settled(&view) {
            let _waiting = Waiting::on("the first readings of all members");
            view = session.settled(self.timeout).await;
        }
        let began = Instant::now();
        let mut complete_at = None;
        let mut leader_found_after = None;
        loop {
            if leader_found_after.is_none() && view.leader().is_some() {
                leader_found_after = Some(began.elapsed());
            }
            let wait = diagnosis::wait_to_diagnose(&view, leader_found_after.unwrap_or_default())
                .filter(|wait| began.elapsed() < wait.limit);
            if wait.is_none() {
                // Later doubts are left to the next command, so that this one ends.
                let complete_at = *complete_at.get_or_insert_with(|| view.watched());
                if view.stopped || session.is_closed() || view.doubts.values().all(|since| *since > complete_at) {
                    return view;
                }
            }
            let _waiting = Waiting::on(wait.map_or("a second look at a possible problem", |wait| wait.what));
            sleep(VIEW_INTERVAL).await;
            view = session.settled(self.timeout).await;
        }
    }
}
