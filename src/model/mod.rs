//! The engine-independent types shared by nodes and the console, with the grammar of operations and
//! the rules for their permissions and impact. This module does no I/O.
//!
//! An operator sends an [`Operation`] and receives one [`Answer`]. The cluster publishes its
//! complete state as a [`ClusterView`], up to about twenty times per second, and each change as a
//! [`ClusterEvent`]. Views contain only observed state, and unknown values are `None`.
//!
//! # Terms in the source
//!
//! The source uses the words of the Raft paper and thesis, of `docs/reference/glossary.md`, and of
//! this table.
//!
//! | word | meaning | not called |
//! | --- | --- | --- |
//! | node | one member of a cluster, with its Raft core, storage and state machine. The library's `Server` runs one. | replica, peer |
//! | peer | another node, from the point of view of a given node | |
//! | cluster | the nodes that replicate one log | group |
//! | run state | the state of a node's process: starting, running, paused, sealed, crashed, halted or unreachable | status |
//! | incarnation | one run of a node from start to exit, identified by its epoch and boot id | |
//! | role | follower, pre-candidate, candidate, leader | state |
//! | batch | consecutive entries in memory, shared by the log, messages, storage and state machine | chunk (part of a snapshot) |
//! | command set | the text syntax of a state machine's commands, queries and replies | grammar (the syntax of operations) |
//! | chain | a fingerprint of the log up to an entry | hash |
//! | safety panel | the console's view of each Raft safety property in a running cluster: `ok`, `VIOLATED` or `unknown` | |
//! | round | a broadcast of heartbeats, numbered by the leader, that confirms reads | |
//! | fact | a field that travels beside its struct, under a tag (`facts.rs`) | |
//! | probe | a packet that a node sends to each peer once per second to measure the link; not a Raft message. A drill's probe is its test client, and a health probe is Kubernetes's. | ping |
//! | event | something that happened in a node | log line |
//! | message | a Raft RPC | event |
//! | segment | entries that were written together under one database key | batch (in memory) |
//! | evicted | an entry that is on disk and no longer in memory | compacted (removed from both) |
//! | vote file | the file `fence`, which records a store's owner and vote | |
//! | high-water mark | how much of the log a node has acknowledged, recorded in the file `mark` | |
//! | clock rate | the ratio of one node's time to cluster time | pace |
//! | tick | 10 ms of cluster time | |
//! | launcher | the component that connects a hub to its nodes, and may start, kill and pause them | supervisor (manages child processes for a launcher) |
//! | cluster view | the merged states of all nodes, as shown by a session | diagram |
//! | lease | a fault on a node that has an expiration time | |
//! | proof | measurements from the nodes that show a fault was active | |
//! | impact | the loss of the leader or the majority that an operation would cause | danger |
//!
//! # From a reading to a finding
//!
//! Suppose that the disk of the etcd member m2 becomes slow.
//!
//! 1. A poll takes a **reading**, one number from one reply: the total time of m2's syncs. The
//!    *signal history* keeps readings, also between runs.
//! 2. A **signal** is a row of the engine's table that tests readings: "a backend commit takes 250
//!    ms".
//! 3. A failed row raises an **alarm** on m2, with the **cause** `SlowCommits`. Native nodes raise
//!    their alarms themselves.
//! 4. The **evidence** is the cluster view with its alarms and the members' **vitals**, such as
//!    their sync times. The rules conclude from it that m2 has a *node problem*.
//! 5. That becomes a **finding** of the kind `slow-disk`, with a next step. Every output prints
//!    from the list of findings.
//!
//! Five enums say what is wrong. Their names are stored or promised, so they stay apart.
//!
//! | enum | answers |
//! | --- | --- |
//! | `Cause` | What did an engine's replies or signals show on one member? |
//! | `AlarmKind` | Which alarm is raised? It is part of the control protocol, and may hold a `Cause`. |
//! | `NodeProblem` | Why can this node not replicate, vote or serve, all evidence considered? |
//! | `Reason` | What does `why` answer about a cluster, node, link or entry? It may hold node problems. |
//! | `Kind` | Under which name and rank is the finding printed? This is `kind` in JSON. |
//!
//! A **figure** is a measurement that is only displayed, a **survey** reads all groups or members
//! once, and a **complaint** is a warning or error in a log, with its repeats.

pub mod address;
mod advice;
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
mod facts;
pub(crate) mod faults;
mod feature;
mod figures;
pub mod forecast;
pub mod grammar;
pub(crate) mod growth;
mod halt_reason;
pub(crate) mod hindrance;
pub mod history;
pub mod impact;
pub(crate) mod incident;
pub mod journal;
pub(crate) mod kind;
pub(crate) mod lag_trend;
mod limits;
pub mod lineage;
mod log_entry;
pub mod member_plan;
mod message;
mod metrics;
pub mod narrate;
pub mod native_report;
pub mod node_view;
pub(crate) mod old_wording;
pub mod operation;
pub mod origin;
mod pace;
mod pod;
pub mod policy;
pub(crate) mod process;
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
pub mod succession;
#[cfg(test)]
mod tests;
pub(crate) mod timing;
pub mod topic;
pub mod topology;
pub mod values;

pub use advice::{Advice, Setting};
pub use alarm::{Alarm, AlarmKind};
pub use answer::{Answer, Observation};
pub use cause::Cause;
pub use client_outcome::{ClientOutcome, FailureReason};
pub use cluster_view::{ActiveFault, ClientsView, ClusterView, Hosting, LinkState, LoadView, SessionMode, SessionView};
pub use data_sample::DataSample;
pub use engine_info::{EngineInfo, Procedure, Repair};
pub use event::{ClusterEvent, ClusterEventKind, Ending, OutagePhases, PolledChange, RunEnd};
pub use faults::{MessagePattern, Rules};
pub(crate) use feature::Feature;
pub(crate) use figures::Unit;
pub use figures::{Figure, Figures};
pub use forecast::{
    EntriesAtRisk, ExpectedWrites, Forecast, ForecastClaim, ForecastEvaluation, ForecastLog, ForecastScore,
    InconclusiveReason, ObservedOutcome, PastForecast,
};
pub use halt_reason::HaltReason;
pub use history::{
    ClusterHistory, EarlierEvent, Interruption, JournalEnd, JournalHistory, LoggedOutage, LoneCandidate, PastLeader,
    PeakLag, Return, TimelineSample, VerdictKind,
};
pub use incident::{Bound, FaultKind, Incident, InjectedKind};
pub use limits::{Bounds, Limits};
pub use log_entry::{EntryContent, LogEntry};
pub(crate) use member_plan::MemberPlan;
pub use message::Message;
pub(crate) use message::message;
pub use metrics::{ClockOffset, Dropped, Latency, LinkMeasurements, LogFacts, Metrics, ProbeCounts, ProbeLoss};
pub use native_report::{Delays, DiskSpace, NativeReport, NodeEnvironment, PeerTraffic, RunState, Traffic};
pub(crate) use node_view::STALE_AGE;
pub use node_view::{
    Backlog, ConnectFailure, ConnectionInfo, DatabaseSize, FollowerProgress, IndirectEvidence, LinkTraffic,
    MemberLabel, NodeReport, NodeView, PeerContact, PeersHeard, Polling, ReadProbe, RecentGrowth, SourceStatus, Vitals,
};
pub(crate) use operation::STALLED;
pub use operation::{
    Access, Capabilities, ClockRate, Condition, ElectionRules, LinkRule, Links, MemberOperation, Operation,
    OperationId, Pace, ReadLevel, Request, StoredFile, Supported, Target,
};
pub(crate) use pace::TICK;
pub use pod::PodTrouble;
pub use recent::{LedTerm, RecentActivity, RefusedVote, ReplacedRun};
pub use refusal::{Lockout, RefusalCode, Refused};
pub use safety::{RuleView, SafetyRule, SafetyVerdict, SafetyView};
pub use sent::SentMessage;
pub use simulation::{Breakpoint, Release, SimulationOperation};
pub use topic::Topic;
