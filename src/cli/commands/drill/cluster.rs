//! Starts or connects to the cluster that a drill runs on.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context as _;

use super::{RunArguments, SNAPSHOT_ENTRIES, hooks};
use crate::cli::commands::{self, SessionOptions};
use crate::cli::connect::contexts::{AccessArg, ClusterContext};
use crate::cli::connect::engine_args::parse_endpoints;
use crate::cli::connect::{ClusterTarget, NO_PAST_VARIABLE, route};
use crate::cli::errors::NotAllowed;
use crate::drill::command::CommandEnvironment;
use crate::drill::{Drill, DrillSettings, needed_access};
use crate::engine::EngineDescriptor;
use crate::engine::native::{self, ProcessSpec, Spec};
use crate::model::RunState;
use crate::server::Timing;
use crate::session::{Guard, Session};
use crate::tui::attachment::DrillContext;
use crate::util::text::sanitize_str;

/// The one-way delay between simulated nodes, typical of a single data center.
const SIMULATED_LINK_US: u64 = 200;

/// How long the servers of an external engine, such as etcd, may take to start.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns the configuration of a new cluster for a drill.
pub(crate) fn spec(nodes: u64, seed: u64) -> Spec {
    let timing = Timing::PROCESS;
    Spec { seed, timing, snapshot_entries: SNAPSHOT_ENTRIES, ..Spec::new(nodes).real_time() }
}

/// Adds the link delay that a simulated cluster needs.
pub(crate) fn simulated(spec: Spec) -> Spec {
    Spec { link_delay_us: SIMULATED_LINK_US, ..spec }
}

/// Describes the cluster that the drills will run on, for the first line of output.
pub(super) fn describe(arguments: &RunArguments) -> anyhow::Result<String> {
    if arguments.uses_existing_cluster() {
        let target = arguments.endpoints.resolve()?;
        let kube_cluster = route::kube_cluster(&target, arguments.endpoints.timeout)?;
        let place = kube_cluster.map_or_default(|cluster| format!(" in {cluster}"));
        let context = target.context.map_or_default(|name| format!(" (context {name})"));
        let kind = if target.cluster.production { "production" } else { "existing" };
        return Ok(sanitize_str(&format!(
            "running on the {kind} cluster at {}{place}{context}",
            target.cluster.endpoints.join(",")
        )));
    }
    let nodes = match arguments.local.engine {
        Some(engine) => format!("{} on this machine", engine.launcher.noun),
        None if arguments.processes => "processes on this machine".to_owned(),
        None if arguments.simulated => "simulated nodes".to_owned(),
        None => "nodes in this process".to_owned(),
    };
    let hint = if arguments.endpoints.resolve().is_ok() {
        "; pass --context or --endpoints to use an existing one"
    } else {
        ""
    };
    Ok(format!("running on a new cluster of {} {nodes}{hint}", arguments.nodes))
}

/// Opens a session, and also returns the drill settings that depend on the cluster.
pub(super) async fn open(
    drill: &Drill,
    arguments: &RunArguments,
    seed: u64,
) -> anyhow::Result<(Session, Guard, DrillSettings)> {
    if arguments.uses_existing_cluster() {
        return attach(drill, arguments).await;
    }
    let spec = spec(arguments.nodes, seed);
    let mut cluster = ClusterContext::default();
    let (session, guard) = if arguments.local.engine.is_some() {
        let (session, guard, addresses) =
            arguments.local.start(arguments.nodes, arguments.endpoints.connect.engine.member_election_timeout, seed)?;
        cluster.endpoints = addresses;
        // Wait for the members to start. The drill scales its durations to the election timeouts
        // that they report.
        let _ = tokio::time::timeout(
            STARTUP_TIMEOUT,
            session.view.clone().wait_for(|view| view.nodes.iter().all(|node| node.run_state != RunState::Starting)),
        )
        .await;
        (session, guard)
    } else if arguments.processes {
        let program = std::env::current_exe().context("locating the current executable")?;
        let spec =
            ProcessSpec { program, cluster: spec, keep: false, log_level: None, trace: None, trace_messages: false };
        let (session, guard, attach) = native::start_processes(spec).await?;
        cluster.endpoints = attach.addresses;
        cluster.token_file = Some(attach.token_file);
        (session, guard)
    } else if arguments.simulated {
        native::start_simulated(&simulated(spec))?
    } else {
        native::start(spec)?
    };
    Ok((session, guard, DrillSettings { environment: variables(&cluster, None, false), ..DrillSettings::default() }))
}

async fn attach(drill: &Drill, arguments: &RunArguments) -> anyhow::Result<(Session, Guard, DrillSettings)> {
    let target = arguments.endpoints.resolve()?;
    let hooks = hooks::allowed(&target, drill, arguments)?;
    let mut endpoints = arguments.endpoints.clone();
    if let Some(engine @ EngineDescriptor { name, scheme, .. }) = target.engine() {
        if hooks.commands.is_empty() {
            let hint = if engine.launcher.is_some() {
                format!("; --engine {scheme} starts a new cluster")
            } else {
                String::new()
            };
            let message =
                format!("a drill on a running {name} cluster needs a context with hooks (docs/guide/drills.md){hint}");
            return Err(NotAllowed(message).into());
        }
        if engine.has_store() && target.cluster.key_prefix.as_ref().is_none_or(String::is_empty) {
            let message = format!("the drill's clients write to {name}: set --key-prefix, for example /raft-tui/");
            return Err(NotAllowed(message).into());
        }
        if arguments.dry_run {
            // The session must know what the real run could do. It is never armed, so it only reads.
            endpoints.connect.access = Some(AccessArg::Chaos);
        }
    }
    let settings = DrillSettings { hooks, probes: target.cluster.probes()?, ..settings_of(&target) };
    let needs = SessionOptions { follow_events: true, ..SessionOptions::default() };
    let (session, guard) = commands::connect(&endpoints, needed_access(drill, &settings), needs).await?;
    Ok((session, guard, settings))
}

/// Returns the settings that depend on a running cluster, apart from its hooks and probes.
fn settings_of(target: &ClusterTarget) -> DrillSettings {
    DrillSettings {
        environment: variables(&target.cluster, target.context.clone(), true),
        is_production: target.cluster.production,
        lacks_store: target.engine().is_some_and(|engine| !engine.has_store()),
        operator: target.cluster.name.as_deref().map(sanitize_str),
        connection_flags: target.connection_flags(),
        context: target.context.clone(),
        ..DrillSettings::default()
    }
}

/// Returns what a dashboard needs to run drills as this command does.
pub(crate) fn dashboard_settings(target: &ClusterTarget) -> DrillContext {
    let mut context = DrillContext { settings: settings_of(target), ..DrillContext::default() };
    let mut read = || -> anyhow::Result<()> {
        context.hooks = hooks::of_target(target)?;
        context.settings.probes = target.cluster.probes()?;
        Ok(())
    };
    context.error = read().err().map(|error| error.to_string());
    context
}

/// Returns the environment variables that point `raft-tui` and the engine's client at this cluster.
/// A value of `None` unsets the variable.
fn variables(cluster: &ClusterContext, context: Option<String>, is_attached: bool) -> CommandEnvironment {
    let path = |path: &Option<PathBuf>| Some(std::path::absolute(path.as_ref()?).ok()?.display().to_string());
    let mut all = vec![
        ("RAFT_TUI_ENDPOINTS", Some(cluster.endpoints.join(","))),
        ("RAFT_TUI_CONTEXT", context),
        ("RAFT_TUI_TOKEN_FILE", path(&cluster.token_file)),
        ("RAFT_TUI_TLS_CA", path(&cluster.tls_ca)),
        // Otherwise `check` would remember the drill's crashes, and report a member that keeps restarting.
        (NO_PAST_VARIABLE, Some("1".to_owned())),
    ];
    all.extend(route::variables(cluster));
    if let Ok(Some((scheme, addresses))) = parse_endpoints(&route::endpoints(cluster))
        && scheme.engine.has_store()
    {
        let urls: Vec<_> = addresses
            .iter()
            .map(|address| format!("{}://{address}", if scheme.tls { "https" } else { "http" }))
            .collect();
        let names = scheme.engine.variables;
        let client_variables = [
            (names.endpoints, Some(urls.join(","))),
            (names.ca, path(&cluster.tls_ca)),
            (names.cert, path(&cluster.tls_cert)),
            (names.key, path(&cluster.tls_key)),
            (names.skip_verify.0, cluster.tls_skip_verify.then(|| names.skip_verify.1.to_string())),
            (names.user, None),
            (names.password, None),
        ];
        // A value of `None` unsets the variable. Skip those for an attached cluster, because the
        // drill itself may have connected with the inherited values.
        all.extend(client_variables.into_iter().filter(|(_, value)| value.is_some() || !is_attached));
    }
    all.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
}
