//! The engine-independent data types shared by nodes and the console. This module does no I/O.
//!
//! An operator sends an [`Operation`] and receives one [`Answer`]. The cluster publishes its
//! complete state as a [`ClusterView`], up to about twenty times per second, and each change as a
//! [`ClusterEvent`]. Views contain only observed state, and unknown values are `None`.

pub mod address;
mod alarm;
pub mod answer;
mod cause;
mod client_outcome;
pub mod cluster_view;
pub(crate) mod confirmation;
pub mod coverage;
mod data_sample;
pub mod engine_info;
pub mod event;
pub mod exchange;
pub(crate) mod faults;
mod figures;
pub mod forecast;
pub mod grammar;
pub(crate) mod growth;
pub(crate) mod hindrance;
pub mod history;
pub mod impact;
pub(crate) mod incident;
pub mod journal;
pub(crate) mod kind;
pub(crate) mod lag_trend;
mod limits;
mod log_entry;
pub mod member_plan;
mod metrics;
pub mod narrate;
pub mod native_report;
pub mod node_view;
pub mod operation;
mod pace;
mod pod;
pub mod policy;
pub mod projection;
pub mod provenance;
mod recent;
pub mod refusal;
pub mod request;
mod safety;
pub mod sent;
pub mod signal;
pub mod simulation;
pub(crate) mod split;
pub(crate) mod steps;
#[cfg(test)]
mod tests;
pub(crate) mod timing;
pub mod topic;
pub mod values;

pub use alarm::{Alarm, AlarmKind};
pub use answer::{Answer, Observation};
pub use cause::Cause;
pub use client_outcome::{ClientOutcome, FailureReason};
pub use cluster_view::{ActiveFault, ClientsView, ClusterView, Hosting, LinkState, LoadView, SessionMode, SessionView};
pub use data_sample::DataSample;
pub use engine_info::{EngineInfo, Procedure, Repair};
pub use event::{ClusterEvent, ClusterEventKind, OutagePhases};
pub use faults::{MessagePattern, Rules};
pub(crate) use figures::Unit;
pub use figures::{Figure, Figures};
pub use forecast::{
    EntriesAtRisk, ExpectedWrites, Forecast, ForecastClaim, ForecastEvaluation, ForecastLog, ForecastScore,
    InconclusiveReason, ObservedOutcome, PastForecast,
};
pub use history::{
    ClusterHistory, EarlierEvent, Interruption, JournalEnd, JournalHistory, LoggedOutage, LoneCandidate, PastLeader,
    PeakLag, Return, TimelineSample, VerdictKind,
};
pub use incident::{Bound, FaultKind, Incident};
pub use limits::{Bounds, Limits};
pub use log_entry::{EntryContent, LogEntry};
pub(crate) use member_plan::MemberPlan;
pub use metrics::{ClockOffset, Dropped, Latency, LinkMeasurements, LogFacts, Metrics, ProbeCounts, ProbeLoss};
pub(crate) use native_report::HaltCause;
pub use native_report::{Delays, DiskSpace, NativeReport, NodeEnvironment, PeerTraffic, RunState, Traffic};
pub(crate) use node_view::STALE_AGE;
pub use node_view::{
    Backlog, ConnectFailure, ConnectionInfo, DatabaseSize, FollowerProgress, IndirectEvidence, LinkTraffic,
    MemberLabel, NodeReport, NodeView, PeerContact, Polling, ReadProbe, RecentGrowth, SourceStatus, Vitals,
};
pub(crate) use operation::STALLED;
pub use operation::{
    Access, Capabilities, ClockRate, Condition, ElectionRules, LinkRule, Links, MemberOperation, Operation,
    OperationId, Pace, ReadLevel, Request, StoredFile, Supported, Target,
};
pub(crate) use pace::TICK;
pub use pod::PodTrouble;
pub use recent::{LedTerm, RecentActivity, RefusedVote, ReplacedRun};
pub(crate) use refusal::NO_LEADER;
pub use refusal::{Lockout, RefusalCode, Refused};
pub use safety::{RuleView, SafetyRule, SafetyVerdict, SafetyView};
pub use sent::SentMessage;
pub use simulation::{Breakpoint, Release, SimulationOperation};
pub use topic::Topic;
