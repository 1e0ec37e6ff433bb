//! What an operator and a cluster say to each other.
//!
//! An operator sends an [`Operation`] and gets one [`Answer`]; meanwhile the cluster publishes what it is
//! ([`ClusterView`], whole, at most some twenty times a second) and what happens ([`ClusterEvent`], one by one). All of it is
//! plain data with public fields; `Option` means "cannot be known". One grammar (`grammar/`) serves the command line of
//! the console, standard input and scripts.
//!
//! The model is the same for all engines, and does no I/O. An operation says what is wanted; only observations say what is.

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
