//! The engine-independent data types shared by nodes and the console. This module does no I/O.
//!
//! An operator sends an [`Operation`] and receives one [`Answer`]. The cluster publishes its
//! complete state as a [`ClusterView`], up to about twenty times per second, and each change as a
//! [`ClusterEvent`]. Views contain only observed state, and unknown values are `None`.

pub mod answer;
pub mod engine_info;
pub mod event;
pub mod exchange;
pub mod forecast;
pub mod grammar;
pub mod impact;
mod log_entry;
pub mod member_plan;
pub mod milestones;
pub mod narrate;
pub mod node_view;
pub mod observation;
pub mod operation;
pub mod own_report;
pub mod past;
pub mod policy;
pub mod projection;
pub mod refusal;
pub mod simulation;
pub mod target;
pub mod topic;
pub mod values;
mod vocabulary;

pub use crate::check::live::{RuleView, SafetyRule, SafetyVerdict, SafetyView};
pub use crate::node::meters::{Latency, LogFacts, Metrics};
pub use crate::node::recent::{LedTerm, Recent, RefusedVote, ReplacedRun};
pub use crate::transport::Dropped;
pub use crate::transport::alarm::{AlarmKind, Cause};
pub use crate::transport::probes::{ClockOffset, LinkMeasurements, ProbeCounts, ProbeLoss};
pub use crate::transport::sent::SentMessage;
pub use answer::{Answer, Observation};
pub use engine_info::{EngineInfo, Procedure, Repair};
pub use event::{ClusterEvent, ClusterEventKind, OutageParts};
pub use forecast::{
    AtRisk, ExpectedWrites, Forecast, ForecastClaim, ForecastLog, Judgement, ObservedOutcome, PastForecast, Score,
    Undecided,
};
pub use log_entry::{EntryContent, LogEntry};
pub use member_plan::MemberPlan;
pub use node_view::{
    Backlog, ConnectFailure, DatabaseSize, FollowerProgress, IndirectEvidence, LinkTraffic, MemberLabel, NodeReport,
    NodeView, PeerContact, Polling, Reach, ReadProbe, STALE_US, SourceStatus, Vitals,
};
pub use observation::{
    ActiveFault, Alarm, ClientsView, ClusterView, Hosting, Interruption, LinkState, LoadView, Past, SessionMode,
    SessionView,
};
pub use operation::{
    Access, Can, Capabilities, ClockRate, Condition, Level, LinkRule, Links, MemberOperation, Operation, OperationId,
    Pace, Request, STALLED_US, StoredFile,
};
pub use own_report::{DiskSpace, OwnReport, PeerTraffic, RunState, Surroundings, Traffic};
pub use past::{Before, EarlierEvent, PastFault, PastLag, PastLeader, PastMoment, VerdictWord};
pub use refusal::{NO_LEADER, RefusalCode, Refused};
pub use simulation::{Breakpoint, Release, SimulationOperation};
pub use target::Target;
pub use topic::Topic;
