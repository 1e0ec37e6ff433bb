//! Converts the records of format 1, which supported only native nodes, to those of format 2.
//!
//! These types mirror the layout of that format and must never change. A file in `tests/fixtures`
//! tests them.

use std::time::Duration;

use serde::Deserialize;

use super::{OldEvent, OldRecord};
use crate::model::{
    ActiveFault, Alarm, ClientsView, ClusterView, ConnectionInfo, LinkState, LoadView, NativeReport, NodeEnvironment,
    NodeView, Pace, RunState, SafetyView, SentMessage, SessionView,
};
use crate::raft::{Configuration, Index, LogPosition, NodeId, PeerStatus, Role, Term};
use crate::recording::{Block, BlockError};
use crate::util::time::{ClusterTime, RealTime, UnixTime};

#[derive(Deserialize)]
enum FirstRecord {
    View(Box<OldView>),
    Event(OldEvent),
    Answer { at_us: u64, line: String, is_good: bool },
}

#[derive(Deserialize)]
struct OldView {
    version: u64,
    name: String,
    now_us: u64,
    real_us: u64,
    unix_us: u64,
    pace: Pace,
    stopped: bool,
    seed: u64,
    nodes: Vec<OldNode>,
    members: Configuration,
    faults: Vec<ActiveFault>,
    links: Vec<LinkState>,
    load: Option<LoadView>,
    clients: ClientsView,
    data_dir: String,
    dropped_details: u64,
    alarms: Vec<(NodeId, String)>,
    safety: SafetyView,
    session: SessionView,
}

/// A node in format 1. The fields with an underscore duplicate data from the native report.
#[derive(Deserialize)]
struct OldNode {
    id: NodeId,
    run_state: RunState,
    _role: Option<Role>,
    is_learner: bool,
    _term: Option<Term>,
    _voted_for: Option<NodeId>,
    _leader: Option<NodeId>,
    _first_index: Option<Index>,
    _last: Option<LogPosition>,
    _commit: Option<Index>,
    _applied: Option<Index>,
    _followers: Option<Vec<PeerStatus>>,
    reach: Option<OldReach>,
    #[serde(rename = "surroundings")]
    environment: NodeEnvironment,
    sent: Vec<SentMessage>,
    reported_us: u64,
    #[serde(rename = "own")]
    native: Option<NativeReport>,
}

#[derive(Deserialize)]
struct OldReach {
    address: String,
    age_us: Option<u64>,
    round_trip_us: Option<u64>,
    version: String,
    chaos: Option<bool>,
}

impl From<OldNode> for NodeView {
    fn from(old: OldNode) -> Self {
        let connection = old.reach.map(|OldReach { address, age_us, round_trip_us, version, chaos }| ConnectionInfo {
            is_waiting: false,
            process_id: None,
            indirect: crate::model::IndirectEvidence::default(),
            peer_address: String::new(),
            address,
            age: age_us.map(Duration::from_micros),
            round_trip: round_trip_us.map(Duration::from_micros),
            version,
            pod: None,
            chaos,
            failure: None,
        });
        Self {
            is_learner: old.is_learner,
            connection,
            environment: old.environment,
            sent: old.sent,
            reported_at: ClusterTime::from_micros(old.reported_us),
            ..Self::new(old.id, old.run_state, old.native)
        }
    }
}

impl From<OldView> for ClusterView {
    fn from(old: OldView) -> Self {
        Self {
            version: old.version,
            name: old.name,
            now: ClusterTime::from_micros(old.now_us),
            real_now: RealTime::from_micros(old.real_us),
            unix_time: UnixTime::from_micros(old.unix_us),
            pace: old.pace,
            stopped: old.stopped,
            seed: old.seed,
            nodes: old.nodes.into_iter().map(Into::into).collect(),
            members: old.members,
            faults: old.faults,
            links: old.links,
            load: old.load,
            clients: old.clients,
            data_dir: old.data_dir,
            dropped_details: old.dropped_details,
            alarms: old.alarms.into_iter().map(|(node, text)| Alarm::new(node, text)).collect(),
            safety: old.safety,
            session: old.session,
            ..Self::default()
        }
    }
}

pub(super) fn records(block: &Block) -> Result<Vec<(u64, OldRecord)>, BlockError> {
    let mut records = Vec::new();
    for (at_ms, record) in block.decode::<(u64, FirstRecord)>()? {
        let record = match record {
            FirstRecord::View(view) => OldRecord::View(Box::new((*view).into())),
            FirstRecord::Event(event) => OldRecord::Event(event),
            FirstRecord::Answer { at_us, line, is_good } => {
                OldRecord::Answer { at: ClusterTime::from_micros(at_us), line, is_ok: is_good, is_milestone: true }
            }
        };
        records.push((at_ms, record));
    }
    Ok(records)
}
