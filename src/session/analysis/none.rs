//! The calls of `full.rs` for the library, which has no operation that asks for a diagnosis.
#![allow(clippy::unused_self, clippy::unused_async, reason = "the signatures are those of the full analysis")]

use std::sync::Arc;

use super::Inferred;
use crate::model::journal::JournalPart;
use crate::model::signal::Reading;
use crate::model::{
    Alarm, Answer, ClusterEvent, ClusterEventKind, ClusterHistory, ClusterView, ConnectFailure, EngineInfo, Operation,
    OperationId, RefusalCode, Topic,
};
use crate::raft::{Configuration, Event, NodeId};
use crate::session::hub::HubConfig;
use crate::util::time::{ClusterDuration, UnixTime};

pub(crate) struct Analysis;

impl Analysis {
    pub(crate) fn new(_: &HubConfig, _: UnixTime) -> Self {
        Self
    }

    pub(crate) fn record_event(&mut self, _: &ClusterEvent) {}

    pub(crate) fn count_votes(&mut self, _: NodeId, _: &Event, _: &Configuration) -> Vec<ClusterEventKind> {
        Vec::new()
    }

    pub(crate) fn add_journal(&mut self, _: NodeId, _: JournalPart, _: UnixTime, _: UnixTime) {}

    pub(crate) fn mark_journal_missing(&mut self, _: NodeId) {}

    pub(crate) fn begin_forecast(
        &mut self,
        _: OperationId,
        _: &ClusterView,
        _: &Operation,
    ) -> Option<ClusterEventKind> {
        None
    }

    pub(crate) fn cancel_forecast(&mut self, _: OperationId) {}

    pub(crate) fn receive(&mut self, _: Vec<(NodeId, Reading)>) -> bool {
        false
    }

    pub(crate) fn evaluate_signals(&mut self, _: &mut ClusterView) -> bool {
        false
    }

    pub(crate) fn alarms(&self) -> &[Alarm] {
        &[]
    }

    pub(crate) fn history(&self) -> Arc<ClusterHistory> {
        Arc::default()
    }

    pub(crate) fn find_incidents(&mut self, _: &mut ClusterView) -> Vec<ClusterEvent> {
        Vec::new()
    }

    pub(crate) fn record_view(&mut self, _: &mut ClusterView, _: bool) -> Vec<Inferred> {
        Vec::new()
    }

    pub(crate) async fn save(&mut self) {}
}

/// Only other engines can respond without a Raft state.
#[derive(Debug)]
pub enum NoService {}

impl NoService {
    pub(crate) fn of(_: Arc<EngineInfo>, _: Vec<(String, ConnectFailure)>, _: String) -> Option<Self> {
        None
    }
}

/// The leader of our own nodes chooses its successor itself.
pub(crate) fn best_successor(_: &ClusterView) -> Option<NodeId> {
    None
}

pub(crate) fn is_quiet(view: &ClusterView) -> bool {
    view.is_still()
}

pub(crate) fn why(_: &ClusterView, _: Topic) -> Answer {
    Answer::Refused { code: RefusalCode::Unsupported, message: "`why` needs the feature `console`".into() }
}

pub(crate) fn health(_: &ClusterView, _: Option<usize>, _: ClusterDuration) -> Result<String, String> {
    Err("`wait healthy` needs the feature `console`".to_owned())
}
