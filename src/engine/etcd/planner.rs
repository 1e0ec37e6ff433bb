//! Parses etcd's operations, and exposes them through the engine-neutral plan interface.

use super::operate::{EtcdError, EtcdOperation, EtcdOperator, EtcdPlan, PlannedStep, StepResult};
use crate::engine::EngineOptions;
use crate::engine::plan::{
    Concerns, Effect, Plan, PlanError, PlanRequest, PlanResult, PlannedOperation, StepDescription, StepOutcome,
    StepRunner,
};
use crate::model::grammar::{Grammar, GrammarError};
use crate::server::control::tokens::is_valid_name;
use crate::transport::address::{self, Purpose};
use crate::transport::net::BoxFuture;
use crate::util::text::nearest;
use crate::util::url::Url;

const USAGE: &str = "on etcd, write `transfer NAME`, `step-down`, `member add NAME PEER-URL`, `member promote NAME`, \
                     `member remove NAME`, `member replace OLD NAME PEER-URL`, `defrag` or `reclaim`";

const WRONG_MEMBERS: &str =
    "Do not upgrade to 3.6 yet: it would load these members. Upgrade to the latest 3.5, and check again.";

pub(super) fn operation(request: PlanRequest) -> Result<Option<Box<dyn PlannedOperation>>, GrammarError> {
    let operation = match request {
        PlanRequest::Ctl(line) => parse(&line)?,
        PlanRequest::SaveSnapshot { file, shown, overwrite } => {
            Some(EtcdOperation::SaveSnapshot { file, shown, overwrite })
        }
        PlanRequest::UpgradeCheck => Some(EtcdOperation::UpgradeCheck),
    };
    Ok(operation.map(|operation| Box::new(operation) as Box<dyn PlannedOperation>))
}

/// Parses a `ctl` operation. Returns `None` if it needs no plan, such as `status`.
fn parse(line: &str) -> Result<Option<EtcdOperation>, GrammarError> {
    let invalid = |message: &str| GrammarError { message: message.to_owned(), offset: 0 };
    let new_member = |name: &str, url: &str| {
        let url = url.trim_end_matches('/');
        let Url { scheme, rest, .. } = Url::split(url);
        let is_http = matches!(scheme, Some("http" | "https"));
        let is_valid = is_valid_name(name) && is_http && address::check(rest, Purpose::Advertise).is_ok();
        is_valid
            .then(|| (name.to_owned(), url.to_owned()))
            .ok_or_else(|| invalid("a new member needs a name and its peer URL, as in `cp-4 https://10.0.0.4:2380`"))
    };
    Ok(Some(match line.split_whitespace().collect::<Vec<_>>()[..] {
        ["transfer", name] => EtcdOperation::Transfer(Some(name.into())),
        ["step-down"] => EtcdOperation::Transfer(None),
        ["member", "add", name, url] | ["member", "add", name, url, "learner"] => {
            new_member(name, url).map(|(name, peer_url)| EtcdOperation::Add { name, peer_url })?
        }
        ["member", "promote", name] => EtcdOperation::Promote(name.into()),
        ["member", "remove", name] => EtcdOperation::Remove(name.into()),
        ["member", "replace", old, name, url] => {
            new_member(name, url).map(|(name, peer_url)| EtcdOperation::Replace { old: old.into(), name, peer_url })?
        }
        ["defrag"] => EtcdOperation::Defragment,
        ["reclaim"] => EtcdOperation::Reclaim,
        ["transfer" | "step-down" | "member" | "defrag" | "reclaim", ..] => return Err(invalid(USAGE)),
        [word] if Grammar::default().parse(word).is_err() && nearest(word, &["defrag", "reclaim"]).is_some() => {
            return Err(invalid(USAGE));
        }
        _ => return Ok(None),
    }))
}

impl PlannedOperation for EtcdOperation {
    fn needs_watching(&self) -> bool {
        !matches!(self, Self::Transfer(Some(_)) | Self::SaveSnapshot { .. } | Self::UpgradeCheck)
    }

    fn plan(&self, options: EngineOptions, concerns: Concerns) -> BoxFuture<'_, PlanResult> {
        Box::pin(async move {
            let (operator, EtcdPlan { cluster, steps, before, after, notes, removed, risk }) =
                EtcdOperator::plan(options, self, concerns).await?;
            let describe = |step: &PlannedStep| StepDescription {
                text: step.text.clone(),
                tool: "etcdctl",
                command: step.etcdctl.clone(),
            };
            let effect = match self {
                Self::SaveSnapshot { .. } | Self::UpgradeCheck => Effect::ReadsOnly,
                Self::Reclaim => Effect::DeletesData,
                _ => Effect::ChangesCluster,
            };
            let plan = Plan {
                cluster,
                steps: steps.iter().map(describe).collect(),
                before,
                after,
                notes,
                effect,
                removed: removed.map(|id| format!("{id:x}")),
                risk,
                advice_on_finding: (*self == Self::UpgradeCheck).then_some(WRONG_MEMBERS),
            };
            Ok((plan, Box::new(Runner { operator, steps }) as Box<dyn StepRunner>))
        })
    }
}

struct Runner {
    operator: EtcdOperator,
    steps: Vec<PlannedStep>,
}

impl StepRunner for Runner {
    fn run_step(&mut self, index: usize) -> BoxFuture<'_, Result<StepOutcome, PlanError>> {
        Box::pin(async move {
            let StepResult { ok, text, backup } = self.operator.run(&self.steps[index]).await?;
            Ok(StepOutcome { ok, text, backup })
        })
    }
}

impl From<EtcdError> for PlanError {
    fn from(error: EtcdError) -> Self {
        match error {
            EtcdError::Unreachable(message) => Self::Unreachable(message),
            refused @ EtcdError::Refused(_) => Self::Refused(refused.to_string()),
            other => Self::Other(Box::new(other)),
        }
    }
}
