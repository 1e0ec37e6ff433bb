//! `raft-tui attach` opens the dashboard on a running cluster.
//!
//! All settings are read and validated before the first connection is made.

use std::time::Duration;

use clap::Args;

use crate::cli::Exit;
use crate::cli::connect::addresses::explain_failure;
use crate::cli::connect::contexts::{ContextsFile, TargetError};
use crate::cli::connect::{ClusterTarget, ConnectArgs, Environment, Masking, TokenChoice};
use crate::cli::frontend::FrontendArguments;
use crate::engine::{AttachSpec, attach};
use crate::model::values;
use crate::session::{FaultDuration, Guard, Session};
use crate::tui::attachment::Attachment;
use crate::tui::{ExitReason, TuiOptions};

#[derive(Clone, Debug, Args)]
#[command(max_term_width = 100)]
pub struct AttachArguments {
    /// Node addresses; one is enough to discover the rest. Other engines need a scheme: `etcd://`, `nats://`,
    /// `vault://`, `nomad://` or `consul://`, each also with `+tls`
    /// [env: `RAFT_TUI_ENDPOINTS`] [default: from the context]
    #[arg(value_name = "HOST:PORT", value_delimiter = ',')]
    pub addresses: Vec<String>,

    /// The addresses as a flag, as other subcommands take them
    #[arg(long, alias = "endpoint", value_name = "ADDR,…", value_delimiter = ',')]
    pub endpoints: Vec<String>,

    #[command(flatten)]
    pub connect: ConnectArgs,

    /// How long injected faults last [default: 60s, or 30s if they cause quorum loss]
    #[arg(long, value_name = "TIME", value_parser = fault_ttl)]
    pub fault_ttl: Option<Duration>,

    /// Treat the cluster as production [default: from the context]
    #[arg(long)]
    pub production: bool,

    #[command(flatten)]
    pub masking: Masking,

    #[command(flatten)]
    pub show: FrontendArguments,

    #[command(flatten)]
    pub limits: crate::cli::thresholds::LimitArguments,
}

fn fault_ttl(text: &str) -> Result<Duration, String> {
    let us = values::duration(text).map_err(|error| error.to_string())?;
    let limit = Duration::from_millis(crate::server::control::leases::TTL_MS_MAX);
    match Duration::from_micros(us) {
        ttl if ttl >= Duration::from_millis(1) && ttl <= limit => Ok(ttl),
        _ => Err("must be between 1ms and 10m".into()),
    }
}

impl AttachArguments {
    /// Returns the connection settings for a cluster. Fails for a `lab:N` endpoint, which asks for
    /// a new cluster instead of naming a running one.
    fn spec(&self, target: &ClusterTarget) -> anyhow::Result<AttachSpec> {
        if let Some(nodes) = target.lab() {
            return Err(TargetError::Lab(nodes).into());
        }
        Ok(AttachSpec {
            fault_duration: self.fault_ttl.map_or(FaultDuration::Default, FaultDuration::Fixed),
            mask_values: self.masking.mask_values,
            limits: self.limits.limits(),
            ..target.spec(TokenChoice::Best)?
        })
    }
}

/// Returns what the dashboard knows about one cluster.
fn attachment_to(target: &ClusterTarget, spec: &AttachSpec) -> Attachment {
    Attachment {
        arguments: target.arguments(),
        drills: super::drill::dashboard_settings(target),
        is_production: target.cluster.production,
        is_unverified: spec.is_unverified,
        kube_context: spec.route.kube_context().map(str::to_owned),
        kube_logs: spec.route.kube().map(crate::engine::dial::Kube::logs_command),
        ..Attachment::default()
    }
}

/// Attaches to the cluster and runs the dashboard until the user quits.
pub(crate) fn run(arguments: &AttachArguments) -> anyhow::Result<Exit> {
    let addresses = [&arguments.addresses[..], &arguments.endpoints].concat();
    let mut target = arguments.connect.resolve(&addresses, &Environment::from_process())?;
    target.cluster.production |= arguments.production;
    let spec = arguments.spec(&target)?;
    let contexts = ContextsFile::path()
        .ok()
        .and_then(|path| ContextsFile::load(&path).ok())
        .unwrap_or_default()
        .contexts
        .into_keys()
        .collect();
    let attachment = Attachment { fault_ttl: arguments.fault_ttl, contexts, ..attachment_to(&target, &spec) };
    let show = FrontendArguments { attachment, ..arguments.show.clone() };
    let start =
        async { attach(spec.clone()).await.map_err(|error| explain_failure(error.into(), &target.cluster.endpoints)) };
    show.run_with(
        None,
        start,
        async |options, session, guard| arguments.serve(target.clone(), spec.clone(), options, (session, guard)).await,
        || None,
    )
}

impl AttachArguments {
    /// Attaches to `target` when the user switches to another context or Raft group. The access
    /// level is still capped by `--access`.
    async fn open(
        &self,
        target: anyhow::Result<ClusterTarget>,
    ) -> anyhow::Result<(ClusterTarget, AttachSpec, (Session, Guard))> {
        let target = target?;
        let mut spec = self.spec(&target)?;
        spec.access = self.connect.access.map_or(spec.access, |limit| spec.access.min(limit.into()));
        Ok((target, spec.clone(), attach(spec).await?))
    }

    /// Runs the dashboard until the user quits, reopening it whenever the user switches to another
    /// context. If that context's cluster cannot be attached, the previous cluster is shown again.
    async fn serve(
        &self,
        mut target: ClusterTarget,
        mut spec: AttachSpec,
        mut options: TuiOptions,
        mut attached: (Session, Guard),
    ) -> anyhow::Result<Exit> {
        loop {
            let mut attachment = options.attachment.clone();
            options.groups = spec.groups().map(|source| crate::session::groups::follow(source, spec.limits));
            let (reason, exit) = crate::cli::frontend::show(options, attached.0, attached.1).await?;
            let (name, next) = match reason {
                ExitReason::SwitchContext(index) => {
                    // Use only the new context's settings. Credentials from the command line are
                    // meant for the cluster that the console started with.
                    let name = attachment.contexts[index].clone();
                    let connect = ConnectArgs { context: Some(name.clone()), ..ConnectArgs::default() };
                    (name, connect.resolve(&[], &Environment::default()))
                }
                ExitReason::OpenGroup(name) => {
                    let mut next = target.clone();
                    next.cluster.group = Some(name.clone());
                    (crate::util::text::safe(&name), Ok(next))
                }
                _ => return Ok(exit),
            };
            crate::cli::stdio::report(&format!("connecting to {name}"));
            crate::util::labels::clear();
            attached = match self.open(next).await {
                Ok((next_target, next_spec, attached)) => {
                    target = next_target;
                    spec = next_spec;
                    let Attachment { fault_ttl, contexts, .. } = attachment;
                    attachment = Attachment { fault_ttl, contexts, ..attachment_to(&target, &spec) };
                    attached
                }
                Err(error) => {
                    attachment.notice =
                        Some(format!("cannot switch to {name}: {}", crate::cli::errors::with_causes(&error)));
                    attach(spec.clone()).await?
                }
            };
            options = FrontendArguments { attachment, tour: false, ..self.show.clone() }.tui_options();
        }
    }
}
