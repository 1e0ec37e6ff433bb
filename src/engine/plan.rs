//! The interface for operations that an engine runs as a plan of several steps.
//!
//! Planning only reads from the cluster. The caller shows the [`Plan`], checks that the user has
//! allowed it, and then runs the steps in order.

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde::{Serialize, Serializer};

use super::EngineOptions;
use crate::model::grammar::GrammarError;
use crate::transport::net::BoxFuture;
use crate::util::units::counted;

/// Turns a request into an operation, without connecting. Returns `None` if the engine has no plan
/// for the request.
pub type Planner = fn(PlanRequest) -> Result<Option<Box<dyn PlannedOperation>>, GrammarError>;

#[derive(Debug)]
pub enum PlanRequest {
    /// The text of a `raft-tui ctl` operation.
    Ctl(String),
    SaveSnapshot {
        file: PathBuf,
        /// The destination as the user named it. If that is a pipe, `file` is a temporary file.
        shown: PathBuf,
        overwrite: bool,
    },
    UpgradeCheck,
}

/// How much the findings speak against relying on a member. The best sorts first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Concern {
    #[default]
    None,
    /// It works, but has a finding, such as a certificate that expires soon.
    AtRisk,
    /// It works badly, as it does with a slow disk.
    Impaired,
}

/// The members that have a finding, by the engine's IDs.
pub type Concerns = BTreeMap<String, Concern>;

pub type PlanResult = Result<(Plan, Box<dyn StepRunner>), PlanError>;

pub trait PlannedOperation {
    /// Whether the plan is safe only with the findings that take time to show, such as a slow disk.
    fn needs_watching(&self) -> bool;

    /// Inspects the cluster, and returns a plan and the runner for its steps.
    fn plan(&self, options: EngineOptions, concerns: Concerns) -> BoxFuture<'_, PlanResult>;
}

pub trait StepRunner: Send {
    /// Runs the step at `index` in the plan. Fails if the cluster has changed unexpectedly.
    fn run_step(&mut self, index: usize) -> BoxFuture<'_, Result<StepOutcome, PlanError>>;
}

#[derive(Debug, thiserror::Error)]
pub enum PlanError {
    #[error("{0}")]
    Unreachable(String),
    /// The operation would be unsafe or is impossible, and was not attempted.
    #[error("{0}")]
    Refused(String),
    #[error(transparent)]
    Other(Box<dyn std::error::Error + Send + Sync>),
}

#[derive(Debug, Serialize)]
pub struct Plan {
    /// The cluster name, which `--confirm` must match.
    pub cluster: String,
    pub steps: Vec<StepDescription>,
    pub before: Majority,
    pub after: Majority,
    pub notes: Vec<String>,
    #[serde(skip)]
    pub effect: Effect,
    /// The engine's ID of the member that the plan removes.
    #[serde(skip)]
    pub removed: Option<String>,
    /// A risk that the user must accept with `--yes`.
    #[serde(skip)]
    pub risk: Option<&'static str>,
    /// The advice to print if the plan runs to completion but a step finds a problem in the
    /// cluster.
    #[serde(skip)]
    pub advice_on_finding: Option<&'static str>,
}

/// The effect of a plan on the cluster, which determines whether it needs `--confirm`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    ReadsOnly,
    ChangesCluster,
    DeletesData,
}

#[derive(Debug)]
pub struct StepDescription {
    pub text: String,
    /// The name of the engine's command-line tool. In JSON output, `command` appears under this
    /// name.
    pub tool: &'static str,
    /// A shell command that has the same effect as the step.
    pub command: String,
}

impl Serialize for StepDescription {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map([("text", &self.text), (self.tool, &self.command)])
    }
}

#[derive(Debug, Serialize)]
pub struct StepOutcome {
    /// False if the step failed or found a problem.
    pub ok: bool,
    pub text: String,
    #[serde(flatten)]
    pub backup: Option<BackupContents>,
}

/// A summary of the data in a backup.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct BackupContents {
    pub revision: u64,
    pub keys: usize,
}

impl std::fmt::Display for BackupContents {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "revision {}, {}", self.revision, counted(self.keys, "key", "keys"))
    }
}

/// How many voters there are, how many are healthy, and how many a majority needs.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Majority {
    pub voters: usize,
    pub healthy: usize,
    pub needed: usize,
}

impl std::fmt::Display for Majority {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} of {} voters healthy, {} needed for a majority", self.healthy, self.voters, self.needed)
    }
}
