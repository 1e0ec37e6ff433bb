//! Feeds the trackers of the diagnosis with what a session sees.

use std::sync::Arc;

use super::Inferred;
use super::signals::Signals;
pub(crate) use crate::diagnosis::NoService;
use crate::diagnosis::report::why::WhyDocument;
use crate::diagnosis::{self, ForecastTracker, HistoryTracker, IncidentTracker, LostElections, MemberChanges};
pub(crate) use crate::diagnosis::{best_successor, is_quiet};
use crate::model::journal::JournalPart;
use crate::model::signal::Reading;
use crate::model::{
    Alarm, Answer, ClusterEvent, ClusterEventKind, ClusterHistory, ClusterView, ForecastEvaluation, Operation,
    OperationId, PastForecast, Topic,
};
use crate::raft::{Configuration, Event, NodeId};
use crate::session::hub::HubConfig;
use crate::util::time::{ClusterDuration, UnixTime};

/// What a session remembers in order to explain its cluster.
pub(crate) struct Analysis {
    history: HistoryTracker,
    incidents: IncidentTracker,
    members: MemberChanges,
    forecasts: ForecastTracker,
    elections: LostElections,
    signals: Signals,
}

impl Analysis {
    pub(crate) fn new(config: &HubConfig, unix_time: UnixTime) -> Self {
        Self {
            history: HistoryTracker::default(),
            incidents: IncidentTracker::default(),
            members: MemberChanges::default(),
            forecasts: ForecastTracker::default(),
            elections: LostElections::default(),
            signals: Signals::new(config, unix_time),
        }
    }

    pub(crate) fn record_event(&mut self, event: &ClusterEvent) {
        self.history.record_event(event);
        self.forecasts.record_event(event);
    }

    /// Follows the votes, and returns an event for each election that nobody can win any more.
    pub(crate) fn count_votes(
        &mut self,
        node: NodeId,
        event: &Event,
        members: &Configuration,
    ) -> Vec<ClusterEventKind> {
        self.elections.record(node, event, members)
    }

    pub(crate) fn add_journal(&mut self, node: NodeId, part: JournalPart, read_at: UnixTime, began: UnixTime) {
        self.history.add_journal(node, part, read_at, began);
        self.signals.invalidate();
    }

    pub(crate) fn mark_journal_missing(&mut self, node: NodeId) {
        self.history.mark_journal_missing(node);
    }

    /// Predicts the effect of an operation, so that later views can score the prediction.
    pub(crate) fn begin_forecast(
        &mut self,
        id: OperationId,
        view: &ClusterView,
        operation: &Operation,
    ) -> Option<ClusterEventKind> {
        self.forecasts.start(id, view, operation).as_ref().map(forecast_event)
    }

    /// Withdraws the forecast of an operation that was refused.
    pub(crate) fn cancel_forecast(&mut self, id: OperationId) {
        self.forecasts.cancel(id);
    }

    /// Takes new readings, and returns whether there were any.
    pub(crate) fn receive(&mut self, readings: Vec<(NodeId, Reading)>) -> bool {
        self.signals.receive(readings)
    }

    /// Evaluates the signals, and adds their coverage to `view`. Returns whether the members should
    /// be watched closely.
    pub(crate) fn evaluate_signals(&mut self, view: &mut ClusterView) -> bool {
        let is_suspicious = self.signals.update(view);
        view.coverage = self.signals.coverage();
        is_suspicious
    }

    pub(crate) fn alarms(&self) -> &[Alarm] {
        self.signals.alarms()
    }

    pub(crate) fn history(&self) -> Arc<ClusterHistory> {
        self.history.so_far()
    }

    /// Returns the beginnings and ends of incidents that `view` shows.
    pub(crate) fn find_incidents(&mut self, view: &mut ClusterView) -> Vec<ClusterEvent> {
        self.incidents.update(view)
    }

    /// Adds the history to `view`, and returns the outages, forecasts and changes of members that it
    /// settles. A console that `owns_cluster` reports its own changes to the members.
    pub(crate) fn record_view(&mut self, view: &mut ClusterView, owns_cluster: bool) -> Vec<Inferred> {
        let mut events = Vec::new();
        if let Some(outage) = self.history.record_view(view) {
            let kind = ClusterEventKind::Outage(outage.outage(view.now));
            events.push(Inferred { at: outage.ended.unwrap_or(view.now), kind });
        }
        if let Some(past) = self.forecasts.record_view(view) {
            events.push(Inferred { at: view.now, kind: forecast_event(&past) });
        }
        if !owns_cluster {
            events.extend(self.members.update(view).into_iter().map(|kind| Inferred { at: view.now, kind }));
        }
        events
    }

    /// Stores the readings at the end of the session.
    pub(crate) async fn save(&mut self) {
        self.signals.save().await;
    }
}

/// Returns an event with the forecast for an operation, or with whether the forecast was right.
fn forecast_event(past: &PastForecast) -> ClusterEventKind {
    let was_correct = match past.result {
        Some(ForecastEvaluation::Correct { .. }) => Some(true),
        Some(ForecastEvaluation::Wrong { .. }) => Some(false),
        Some(ForecastEvaluation::Inconclusive(_)) | None => None,
    };
    ClusterEventKind::Forecast { message: diagnosis::describe_past_forecast(past), was_correct }
}

/// Answers the operation `why`.
pub(crate) fn why(view: &ClusterView, topic: Topic) -> Answer {
    let diagnosis = diagnosis::diagnose(view, None).about(view, topic);
    let why = WhyDocument::new(view, None, topic, &diagnosis);
    match diagnosis.reason.refusal() {
        Some(code) => Answer::Refused { code, message: why.message().into() },
        None => Answer::Done(why.line()),
    }
}

/// Answers `wait healthy` by evidence that is no older than `since`. The error says what is in the way.
pub(crate) fn health(view: &ClusterView, voters: Option<usize>, since: ClusterDuration) -> Result<String, String> {
    let obstacles = diagnosis::obstacles::keeping_from_health(view, voters, since);
    if obstacles.is_empty() {
        Ok(format!("the cluster is healthy, with {}", diagnosis::describe_membership(view)))
    } else {
        Err(diagnosis::describe_obstacles(&obstacles, &[]))
    }
}
