//! Explains the errors of subcommands that are caused by the cluster's address.

use super::Headless;
use crate::cli::connect::addresses::{explain_failure, suggest_by_port, with_hint};
use crate::cli::connect::contexts::TargetError;
use crate::cli::errors::UsageError;
use crate::engine::EngineDescriptor;
use crate::engine::plan::PlanRequest;
use crate::model::grammar::GrammarError;

impl Headless {
    /// The valid operations and member names depend on the engine, so a mistake in the address can
    /// look like a mistake in the command. This reports the address in that case.
    pub(super) fn explain(&self, error: anyhow::Error) -> anyhow::Error {
        match self {
            Self::Recover(_) | Self::Unblock(_) | Self::Context(_) | Self::Completions(_) | Self::Man(_) => {
                return error;
            }
            Self::Snapshot(arguments) if !arguments.is_save() => return error,
            _ => {}
        }
        let is_usage = error.is::<GrammarError>() || error.is::<UsageError>();
        let target = match self.endpoints().0.resolve() {
            Ok(target) => target,
            Err(cause) => {
                let is_unset =
                    matches!(cause.downcast_ref(), Some(TargetError::NoEndpoints | TargetError::NoConfigPath));
                return if is_usage && (!is_unset || self.engine_of_operation().is_some()) { cause } else { error };
            }
        };
        let endpoints = &target.cluster.endpoints;
        if target.is_foreign() {
            return explain_failure(error, endpoints);
        }
        if !is_usage {
            return error;
        }
        match (self.engine_of_operation(), endpoints.iter().find_map(|endpoint| suggest_by_port(endpoint))) {
            (Some(_), Some(hint)) => UsageError(format!("the address has no scheme. {hint}")).into(),
            (Some(engine), None) => {
                with_hint(error, &format!("For {}, use {}://HOST:PORT", engine.name, engine.scheme))
            }
            (None, Some(hint)) => with_hint(error, &hint),
            (None, None) => error,
        }
    }

    /// Returns an external engine on which the operation given to `ctl` is valid.
    fn engine_of_operation(&self) -> Option<&'static EngineDescriptor> {
        let Self::Ctl(arguments) = self else { return None };
        let request = || PlanRequest::Ctl(arguments.operation.join(" "));
        EngineDescriptor::matching(|engine| engine.planner.is_some_and(|plan| matches!(plan(request()), Ok(Some(_)))))
            .next()
    }
}
