//! The settings of a cluster that this process starts.

use std::path::PathBuf;
use std::sync::Arc;

use crate::machine::{DefaultMachine, StateMachine};
use crate::model::{ElectionRules, Pace};
use crate::node::driver::MachineFactory;
use crate::node::tracer::TraceSink;
use crate::server::Timing;
use crate::session::hub::RuleChoice;

/// Where nodes keep their logs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Disks {
    /// Nodes store their data in a temporary directory that is removed on exit.
    Temporary,
    /// Like `Temporary`, but only the log is synced, so that a demo starts quickly on a slow disk.
    Disposable,
    /// Nodes store their data in the given directory, which is kept on exit.
    Directory(PathBuf),
    /// Nodes store their data in memory. Synced data survives a node crash, but not the end of the
    /// process.
    Memory,
}

/// The configuration of a cluster that this process starts.
#[derive(Clone)]
pub struct Spec {
    /// The number of nodes, which are numbered from `n1`.
    pub nodes: u64,
    /// The speed of cluster time relative to real time.
    pub pace: Pace,
    /// The delivery delay of each message, in microseconds of cluster time.
    pub link_delay_us: u64,
    /// The election timeout and heartbeat interval.
    pub timing: Timing,
    /// The rules of elections at the start.
    pub rules: ElectionRules,
    /// The seed for all randomness, including election timeouts and faults.
    pub seed: u64,
    /// Where the nodes store their logs.
    pub disks: Disks,
    /// The number of applied entries between snapshots.
    pub snapshot_entries: u64,
    /// The number of entries that stay in the log after a snapshot covers them.
    pub keep_entries: u64,
    /// The timeout for client requests, in ticks of 10 ms of cluster time.
    pub client_timeout_ticks: u64,
    /// Creates the replicated state machine.
    pub machine: MachineFactory,
    /// The destination of the nodes' traces, if tracing is enabled.
    pub trace: Option<TraceSink>,
    /// Whether to subscribe to node events, including applied commands. Callers that only send
    /// requests can turn this off.
    pub follow_events: bool,
    /// If set, applied commands are reported only while this returns `true`, because formatting
    /// them is costly.
    pub wants_commands: Option<Arc<dyn Fn() -> bool + Send + Sync>>,
}

impl Spec {
    /// Returns the defaults. The cluster runs a key-value store in slow motion, and keeps its
    /// data in a temporary directory.
    #[must_use]
    pub fn new(nodes: u64) -> Self {
        Self {
            nodes,
            pace: Pace::INTERACTIVE,
            link_delay_us: 15_000,
            timing: Timing::PAPER,
            rules: ElectionRules::Production,
            seed: 0,
            disks: Disks::Temporary,
            snapshot_entries: 50_000,
            keep_entries: 5_000,
            client_timeout_ticks: 200,
            machine: Arc::new(|| Box::new(DefaultMachine::default())),
            trace: None,
            follow_events: true,
            wants_commands: None,
        }
    }

    /// Runs the Raft of the paper, slowly enough to follow each message. A message takes just under two
    /// ticks, because a longer delay would split many more votes.
    #[must_use]
    pub fn demo(self) -> Self {
        let disks = if self.disks == Disks::Temporary { Disks::Disposable } else { self.disks };
        Self { pace: Pace::DEMO, link_delay_us: 18_000, rules: ElectionRules::Paper, disks, ..self }
    }

    pub(super) const fn rule_choice(&self) -> RuleChoice {
        if self.timing.lease_reads { RuleChoice::None } else { RuleChoice::Open(self.rules) }
    }

    /// Runs in real time without link delays. By default, election timeouts are then 150 to 300 ms
    /// and heartbeats are 50 ms apart.
    #[must_use]
    pub fn real_time(self) -> Self {
        Self { pace: Pace::REAL, link_delay_us: 0, ..self }
    }

    /// Keeps the logs in memory.
    #[must_use]
    pub fn in_memory(self) -> Self {
        Self { disks: Disks::Memory, ..self }
    }

    /// Replaces the key-value store with a custom state machine.
    #[must_use]
    pub fn with_machine<M: StateMachine>(self, machine: impl Fn() -> M + Send + Sync + 'static) -> Self {
        Self { machine: Arc::new(move || Box::new(machine())), ..self }
    }
}
