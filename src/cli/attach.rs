//! `raft-tui attach`: the dashboard over a running cluster.
//!
//! Kept true: no connection is made before all settings have been read.
//! Not here: which cluster is meant (`target.rs`), how members are followed (`session/hub/`), who may what
//! (`model/policy.rs`).

use std::time::Duration;

use clap::Args;

use super::Exit;
use super::contexts::TargetError;
use super::run::ShowArguments;
use super::target::{ClusterTarget, ConnectArgs, Environment, Masking, TokenChoice};
use crate::engine::{AttachSpec, attach};
use crate::model::values;
use crate::session::FaultsLast;
use crate::tui::attachment::Attachment;

/// The cluster to attach to.
#[derive(Clone, Debug, Args)]
#[command(max_term_width = 100)]
pub struct AttachArguments {
    /// Node addresses; one is enough to discover the rest. For etcd, prefix with `etcd://` or `etcd+tls://`
    /// [env: `RAFT_TUI_ENDPOINTS`] [default: from the context]
    #[arg(value_name = "HOST:PORT", value_delimiter = ',')]
    pub addresses: Vec<String>,

    /// How to connect.
    #[command(flatten)]
    pub connect: ConnectArgs,

    /// How long injected faults last [default: 60s, or 30s if they cause quorum loss]
    #[arg(long, value_name = "TIME", value_parser = fault_ttl)]
    pub fault_ttl: Option<Duration>,

    /// Label the cluster as production on the dashboard [default: from the context]
    #[arg(long)]
    pub production: bool,

    /// Whether values of commands are hidden.
    #[command(flatten)]
    pub masking: Masking,

    /// How the session is shown.
    #[command(flatten)]
    pub show: ShowArguments,
}

fn fault_ttl(text: &str) -> Result<Duration, String> {
    let us = values::duration(text).map_err(|error| error.to_string())?;
    let most = Duration::from_millis(crate::server::control::leases::TTL_MS_MAX);
    match Duration::from_micros(us) {
        ttl if ttl >= Duration::from_millis(1) && ttl <= most => Ok(ttl),
        _ => Err("must be between 1ms and 10m".into()),
    }
}

impl AttachArguments {
    /// The cluster, and the access to it.
    fn spec(&self, found: &ClusterTarget) -> anyhow::Result<AttachSpec> {
        if let Some(nodes) = found.lab() {
            return Err(TargetError::Lab(nodes).into());
        }
        Ok(AttachSpec {
            faults_last: self.fault_ttl.map_or(FaultsLast::Usual, FaultsLast::For),
            mask_values: self.masking.mask_values,
            ..found.spec(TokenChoice::Best)?
        })
    }
}

/// Attaches, and serves the dashboard until it ends. The cluster keeps running.
pub fn run(arguments: &AttachArguments) -> anyhow::Result<Exit> {
    let found = arguments.connect.find(&arguments.addresses, &Environment::here())?;
    let spec = arguments.spec(&found)?;
    let is_production = arguments.production || found.cluster.production;
    let attachment = Attachment { arguments: found.arguments(), is_production };
    let show = ShowArguments { attachment, ..arguments.show.clone() };
    show.run(None, async move { Ok(attach(spec).await?) }, || None)
}
