//! Plans maintenance operations on an etcd cluster, and executes them one step at a time.
//!
//! etcd's API has no preconditions for these calls, so the cluster is inspected again before every
//! attempt. The operation stops if the leader, the term, the members or their health differ from
//! the plan.

mod compare;
mod endpoints;
mod execute;
mod plan;
pub(super) mod snapshot;
mod survey;
mod upgrade;

use std::fmt::Write as _;
use std::path::PathBuf;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::api::Api;
use super::messages::Member;
use crate::engine::EngineOptions;
use crate::engine::plan::Concerns;
use crate::model::RefusalCode;
use crate::model::exchange::{ControlReply, RequestError};
use crate::raft::NodeId;
use crate::session::member::{ReplyFuture, reply_with};
use endpoints::Endpoints;
use plan::Step;
pub use plan::{EtcdPlan, PlannedStep};
pub use snapshot::BackupContents;
pub use survey::EtcdMajority;
use survey::{Survey, SurveyedMember};

/// How long members get to catch up after a step.
const RECOVERY_TIMEOUT: Duration = Duration::from_mins(1);
/// How long a step is retried while etcd refuses it temporarily.
const RETRY_TIMEOUT: Duration = Duration::from_secs(15);
const READ_TIMEOUT: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// A maintenance operation on etcd. Members are specified by name or by ID.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EtcdOperation {
    Transfer(Option<String>),
    Add { name: String, peer_url: String },
    Promote(String),
    Remove(String),
    Replace { old: String, name: String, peer_url: String },
    Defragment,
    Reclaim,
    SaveSnapshot { file: PathBuf, shown: PathBuf, overwrite: bool },
    UpgradeCheck,
}

#[derive(Debug, thiserror::Error)]
pub enum EtcdError {
    #[error("{0}")]
    Unreachable(String),
    /// The step was not attempted.
    #[error("refused: {0}")]
    Refused(String),
    /// The step was attempted, and may have taken effect.
    #[error("{0}")]
    Failed(String),
    #[error("{context}")]
    File { context: String, source: std::io::Error },
}

impl EtcdError {
    /// Puts the account of earlier attempts before the message.
    fn after(mut self, failures: &str) -> Self {
        let (Self::Unreachable(text) | Self::Refused(text) | Self::Failed(text) | Self::File { context: text, .. }) =
            &mut self;
        text.insert_str(0, failures);
        self
    }
}

impl From<RequestError> for EtcdError {
    fn from(error: RequestError) -> Self {
        Self::Failed(error.message.into())
    }
}

#[derive(Clone, Debug, serde::Serialize)]
pub struct StepResult {
    /// False if the step failed, or if a check found a problem.
    pub ok: bool,
    pub text: String,
    #[serde(flatten)]
    pub backup: Option<BackupContents>,
}

impl StepResult {
    pub(crate) const fn new(ok: bool, text: String) -> Self {
        Self { ok, text, backup: None }
    }
}

/// Carries out the steps of one plan.
pub struct EtcdOperator {
    endpoints: Endpoints,
    /// The cluster state that the next step expects.
    expected: Survey,
}

impl EtcdOperator {
    /// Plans an operation without changing the cluster.
    pub async fn plan(
        options: EngineOptions,
        operation: &EtcdOperation,
        concerns: Concerns,
    ) -> Result<(Self, EtcdPlan), EtcdError> {
        let (endpoints, listed) = Endpoints::open(&options).await?;
        let mut survey = Survey::take(&endpoints, &listed, None).await;
        survey.concerns = concerns;
        survey.compare_hashes().await;
        let expected = survey.check_data()?;
        EtcdPlan::new(operation, &expected).map(|plan| (Self { endpoints, expected }, plan))
    }

    /// Runs a step. If the plan chose its member and that member fails, the next best one is tried.
    pub async fn run(&mut self, planned: &PlannedStep) -> Result<StepResult, EtcdError> {
        let mut step = planned.step.clone();
        let mut fallbacks = planned.fallbacks.iter();
        let mut failures = String::new();
        let mut result = loop {
            let error = match self.attempt(&step).await {
                Ok(result) => break result,
                Err(error) => error,
            };
            // A refusal stops any change, because the cluster is then not as planned.
            let can_go_on = match error {
                EtcdError::Failed(_) => true,
                EtcdError::Refused(_) | EtcdError::Unreachable(_) => step.only_reads(),
                EtcdError::File { .. } => false,
            };
            let (true, Some(next)) = (can_go_on, fallbacks.next()) else { return Err(error.after(&failures)) };
            let _ = write!(failures, "{error}; so {} was tried: ", self.expected.member(*next)?.name);
            step = step.with_member(*next);
        };
        result.text.insert_str(0, &failures);
        self.await_recovery(&step, &result).await?;
        Ok(result)
    }

    /// Checks the cluster, and executes a step.
    async fn attempt(&mut self, step: &Step) -> Result<StepResult, EtcdError> {
        let deadline = Instant::now() + RETRY_TIMEOUT;
        loop {
            let before = self.check_unchanged(step).await?;
            let after = step.after(&before)?;
            match step.execute(&before).await {
                Err(EtcdError::Failed(reason)) if is_temporary(&reason) && Instant::now() < deadline => {
                    sleep(POLL_INTERVAL).await;
                }
                result => return result.inspect(|_| self.expected = after),
            }
        }
    }

    /// Waits for the previously healthy voters to recover from a step.
    async fn await_recovery(&self, step: &Step, result: &StepResult) -> Result<(), EtcdError> {
        let deadline = Instant::now() + RECOVERY_TIMEOUT;
        while !step.only_reads()
            && let Err(reason) = self.check_recovered().await
        {
            if Instant::now() >= deadline {
                return Err(EtcdError::Failed(format!(
                    "{}. But the cluster has not recovered since ({reason})",
                    result.text
                )));
            }
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    async fn survey(&self) -> Survey {
        let members = self.expected.members.iter().filter(|it| it.id != plan::NEW);
        let listed: Vec<_> = members.map(|it| Member { is_learner: it.is_learner, ..it.listed.clone() }).collect();
        Survey::take(&self.endpoints, &listed, Some(&self.expected)).await
    }

    fn was_healthy_voter(&self, id: u64) -> bool {
        self.expected.member(id).is_ok_and(SurveyedMember::is_healthy_voter)
    }

    /// Inspects the cluster, and fails if it has changed since the user accepted the plan.
    async fn check_unchanged(&self, step: &Step) -> Result<Survey, EtcdError> {
        let changed = |text| Err(EtcdError::Refused(format!("{text} since the plan: run the command again")));
        let now = self.survey().await.check_data()?;
        if now.has_alarm("CORRUPT") && !self.expected.has_alarm("CORRUPT") {
            return changed("etcd has raised CORRUPT");
        }
        now.unhealthy()
            .filter(|(it, _)| self.was_healthy_voter(it.id) && step.relies_on(it.id))
            .try_for_each(|(it, _)| it.require_healthy())?;
        if (now.leadership, now.roles()) != (self.expected.leadership, self.expected.roles()) {
            now.leader()?;
            return changed("the leader, the term or the members have changed");
        }
        if !step.only_reads() {
            now.confirm().await?;
        }
        Ok(now)
    }

    async fn check_recovered(&self) -> Result<(), String> {
        let now = self.survey().await;
        let has_recovered = now.members.iter().all(|it| it.problem.is_none() || !self.was_healthy_voter(it.id));
        if has_recovered { Ok(()) } else { Err(now.problems().join("; ")) }
    }
}

/// Returns whether an etcd error is worth retrying. etcd rejects membership changes until all
/// members have been connected for five seconds, and does not promote a lagging learner.
fn is_temporary(refusal: &str) -> bool {
    ["unhealthy cluster", "in sync"].iter().any(|part| refusal.contains(part))
}

impl Api {
    /// Plans and executes a leadership transfer.
    pub(super) fn transfer(&self, to: Option<NodeId>) -> Box<dyn ReplyFuture> {
        let options = self.member.cluster.options.clone();
        let moved = async move {
            let (mut operator, plan) =
                EtcdOperator::plan(options, &EtcdOperation::Transfer(to.map(|to| to.to_string())), Concerns::new())
                    .await?;
            operator.run(plan.steps.first().ok_or_else(|| EtcdError::Refused("it is already the leader".into()))?).await
        };
        reply_with(async {
            match moved.await {
                Ok(result) => Ok(ControlReply::Done(result.text)),
                Err(EtcdError::Refused(reason) | EtcdError::Unreachable(reason)) => {
                    Ok(ControlReply::Refused { code: RefusalCode::NotReady, message: reason.into() })
                }
                Err(error) => Err(RequestError { was_sent: true, message: error.to_string().into() }),
            }
        })
    }
}
