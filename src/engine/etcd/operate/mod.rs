//! Operations on an etcd cluster: a plan first, then one step at a time.
//!
//! etcd has no preconditions on these calls. So the cluster is surveyed again just before each step, and the operation stops if the
//! leader, the term or the members are not as planned.

mod execute;
mod plan;
mod snapshot;
mod survey;
mod upgrade;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::api::Api;
use super::calls::Cluster;
use crate::engine::kind::EngineOptions;
use crate::model::exchange::{NodeReply, Precondition, RequestError};
use crate::model::{Access, RefusalCode};
use crate::raft::{Index, MemberChange, NodeId};
use crate::session::member::{Administer, Asked, MEMBERS_BY_CTL, asked, done, unsupported};
pub use plan::{EtcdPlan, PlannedStep};
pub use survey::EtcdMajority;
use survey::Survey;

/// How long members get to catch up after a step.
const SETTLES_WITHIN: Duration = Duration::from_mins(1);
const LOOK_AGAIN: Duration = Duration::from_millis(250);

/// Members are given by name or by id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EtcdOperation {
    Transfer(Option<String>),
    Add { name: String, peer_url: String },
    Promote(String),
    Remove(String),
    Replace { old: String, name: String, peer_url: String },
    Defragment,
    Reclaim,
    SaveSnapshot { file: PathBuf, replaces: bool },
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
    #[error("{what}")]
    File { what: String, source: std::io::Error },
}

impl From<RequestError> for EtcdError {
    fn from(error: RequestError) -> Self {
        Self::Failed(error.why)
    }
}

#[derive(Clone, Debug, serde::Serialize)]
pub struct StepResult {
    /// False if the step failed, or if a check found something.
    pub ok: bool,
    pub text: String,
}

/// Carries out the steps of one plan.
pub struct EtcdOperator {
    cluster: Arc<Cluster>,
    /// The cluster as the next step expects it.
    expected: Survey,
}

impl EtcdOperator {
    /// Makes a plan. This only reads.
    pub async fn plan(options: EngineOptions, operation: &EtcdOperation) -> Result<(Self, EtcdPlan), EtcdError> {
        Self::plan_on(Arc::new(Cluster::new(options)), operation).await
    }

    async fn plan_on(cluster: Arc<Cluster>, operation: &EtcdOperation) -> Result<(Self, EtcdPlan), EtcdError> {
        let expected = Survey::take(&cluster, None).await?;
        EtcdPlan::new(operation, &expected).map(|plan| (Self { cluster, expected }, plan))
    }

    /// Checks the cluster, carries a step out, and waits until the voters that were healthy are so again.
    pub async fn run(&mut self, planned: &PlannedStep) -> Result<StepResult, EtcdError> {
        let before = Survey::take(&self.cluster, Some(&self.expected)).await?;
        if (before.leadership, before.roles()) != (self.expected.leadership, self.expected.roles()) {
            return Err(EtcdError::Refused(
                "the leader, the term or the members have changed since the plan: run the command again".into(),
            ));
        }
        self.expected = planned.step.after(&before)?;
        let result = planned.step.execute(&before).await?;
        let until = Instant::now() + SETTLES_WITHIN;
        while let Err(error) = self.check_settled().await {
            if Instant::now() >= until {
                return Err(EtcdError::Failed(format!(
                    "{}. But the cluster has not recovered since ({error})",
                    result.text
                )));
            }
            sleep(LOOK_AGAIN).await;
        }
        Ok(result)
    }

    async fn check_settled(&self) -> Result<(), EtcdError> {
        let now = Survey::take(&self.cluster, Some(&self.expected)).await?;
        self.expected
            .members
            .iter()
            .filter(|it| it.is_healthy_voter())
            .try_for_each(|it| now.member(it.id)?.require_healthy())
    }
}

/// etcd knows nothing of arming, so only the session enforces it.
impl Administer for Api {
    fn arm(&self, _: Access, _: u64, _: String) -> Box<dyn Asked> {
        done()
    }

    fn disarm(&self) -> Box<dyn Asked> {
        done()
    }

    fn transfer(&self, to: Option<NodeId>, _: Option<Precondition>) -> Box<dyn Asked> {
        let cluster = Arc::clone(&self.member.cluster);
        let moved = async move {
            let (mut operator, plan) =
                EtcdOperator::plan_on(cluster, &EtcdOperation::Transfer(to.map(|to| to.to_string()))).await?;
            operator.run(plan.steps.first().ok_or_else(|| EtcdError::Refused("it is already the leader".into()))?).await
        };
        asked(async {
            match moved.await {
                Ok(result) => Ok(NodeReply::Done(result.text)),
                Err(EtcdError::Refused(why) | EtcdError::Unreachable(why)) => {
                    Ok(NodeReply::Refused { code: RefusalCode::NotReady, why })
                }
                Err(error) => Err(RequestError { maybe_acted: true, why: error.to_string() }),
            }
        })
    }

    fn change_members(&self, _: Vec<MemberChange>, _: Index) -> Box<dyn Asked> {
        unsupported(MEMBERS_BY_CTL)
    }
}
