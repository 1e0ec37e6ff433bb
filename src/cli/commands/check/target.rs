//! Names the cluster that a check was asked about, for the labels of its metrics.
//!
//! The name comes only from the settings and never from an answer, so it survives an outage.

use crate::cli::commands::Endpoints;
use crate::util::redact::without_login;

/// The labels that every series has.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Target {
    pub context: Option<String>,
    pub description: String,
}

impl Target {
    pub(super) fn of(endpoints: &Endpoints) -> Self {
        if let Ok(target) = endpoints.resolve() {
            return Self { description: target.description(), context: target.context };
        }

        // The result is UNKNOWN now, and must not hide that of another check either.
        let environment = crate::cli::connect::Environment::from_process();
        let given = if endpoints.endpoints.is_empty() { &environment.endpoints } else { &endpoints.endpoints };
        let given: Vec<_> = given.iter().map(|endpoint| without_login(endpoint)).collect();
        Self { context: endpoints.connect.context.clone().or(environment.context), description: given.join(",") }
    }
}
