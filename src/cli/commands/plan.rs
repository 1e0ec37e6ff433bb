//! Runs the multi-step plans with which an external engine implements `ctl`, `snapshot save` and
//! `upgrade-check`.
//!
//! The plan is printed first. Its steps run only if the user has passed all required confirmation
//! flags.

use std::io::Write;

use anyhow::Context as _;
use clap::Args;
use serde::Serialize;

use super::observe::Observer;
use super::{Endpoints, Output, OutputArguments, SIGNAL_GRACE, SessionOptions, connect};
use crate::cli::Exit;
use crate::cli::connect::contexts::TargetError;
use crate::cli::connect::route;
use crate::cli::connect::{ClusterTarget, TokenChoice};
use crate::cli::errors::{NotAllowed, with_causes};
use crate::cli::shutdown::shutdown_on_signal;
use crate::diagnosis::Finding;
use crate::diagnosis::report::finding::FindingDocument;
use crate::engine::EngineDescriptor;
use crate::engine::dial::KubeCluster;
use crate::engine::plan::{
    Concern, Concerns, Effect, Plan, PlanError, PlanRequest, PlannedOperation, Planner, StepOutcome,
};
use crate::model::{Access, Limits};
use crate::model::{ClusterView, MemberPlan, NodeView};
use crate::util::text::sanitize_str;

pub(crate) const UPGRADE_EXAMPLE: &str = "Examples:
  raft-tui upgrade-check --endpoints etcd://10.0.0.1:2379 --dry-run
  raft-tui upgrade-check --preset kubeadm --access operator --arm 'before 3.6'

Exit codes: 0 the stored membership is correct; 1 it is not; 5 or 7 it could not
be checked; 77 not allowed.";

/// The flags for plans that only read from the cluster.
#[derive(Clone, Debug, Default, Args)]
pub struct PlanArguments {
    /// etcd: confirm the operation, with a reason to print in the plan
    #[arg(long, value_name = "REASON")]
    pub arm: Option<String>,

    /// etcd: print the plan without running it
    #[arg(long)]
    pub dry_run: bool,
}

#[derive(Clone, Debug, Args)]
pub struct UpgradeCheckArguments {
    #[command(flatten)]
    pub plan: PlanArguments,
    #[command(flatten)]
    pub output: OutputArguments,
    #[command(flatten)]
    pub endpoints: Endpoints,
}

/// The command-line flags that decide whether a multi-step plan may run.
#[derive(Clone, Copy)]
pub(super) struct Approval<'a> {
    pub(super) dry_run: bool,
    pub(super) arm: Option<&'a str>,
    pub(super) yes: bool,
    pub(super) confirm: Option<&'a str>,
}

impl PlanArguments {
    pub(super) fn approval(&self) -> Approval<'_> {
        Approval { dry_run: self.dry_run, arm: self.arm.as_deref(), yes: false, confirm: None }
    }
}

impl Approval<'_> {
    /// Checks that the user has passed every flag needed to run `plan`, such as `--yes`. The error
    /// lists all missing flags.
    fn check(&self, plan: &Plan, target: &ClusterTarget) -> Result<(), NotAllowed> {
        let needs_name = match plan.effect {
            Effect::ReadsOnly => false,
            Effect::ChangesCluster => target.cluster.production,
            Effect::DeletesData => true,
        };
        let confirm = format!("--confirm {}", plan.cluster);
        let flags = [
            ("--access operator", target.engine_access(TokenChoice::For(Access::Operator)).is_ok()),
            ("--arm REASON", self.arm.is_some()),
            ("--yes", self.yes || plan.risk.is_none()),
            (&confirm, !needs_name || self.confirm == Some(plan.cluster.as_str())),
        ];
        let missing: Vec<_> = flags.into_iter().filter(|(_, is_given)| !is_given).map(|(flag, _)| flag).collect();
        if missing.is_empty() {
            Ok(())
        } else {
            Err(NotAllowed(format!("nothing was done: add {} to run this plan", missing.join(" "))))
        }
    }
}

#[derive(Serialize)]
struct Document<'a> {
    version: u32,
    ok: bool,
    dry_run: bool,
    reason: Option<&'a str>,
    #[serde(flatten)]
    plan: &'a Plan,
    kube_context: Option<&'a str>,
    findings: Option<Vec<FindingDocument>>,
    results: &'a [StepOutcome],
}

/// Returns the `Planner` of the engine that `endpoints` refers to, if it has one. Also returns
/// `None` if the settings are invalid. That error is reported later, when the command connects.
pub(super) fn planner(endpoints: &Endpoints) -> Option<Planner> {
    endpoints.resolve().ok()?.engine()?.planner
}

/// Converts `request` into a multi-step operation. Fails if the cluster's engine cannot plan it.
pub(super) fn require(endpoints: &Endpoints, request: PlanRequest) -> anyhow::Result<Box<dyn PlannedOperation>> {
    let planner = endpoints.resolve()?.engine().and_then(|engine| engine.planner).ok_or_else(unsupported)?;
    Ok(planner(request)?.ok_or_else(unsupported)?)
}

/// Returns the names of the engines that support multi-step plans, for use in error messages.
pub(super) fn engine_names() -> String {
    EngineDescriptor::matching(|engine| engine.planner.is_some())
        .map(|engine| engine.name)
        .collect::<Vec<_>>()
        .join(" or ")
}

fn unsupported() -> TargetError {
    let engines = EngineDescriptor::matching(|engine| engine.planner.is_some());
    let schemes: Vec<_> = engines.map(|engine| format!("{0}:// or {0}+tls://", engine.scheme)).collect();
    TargetError::Setting(format!(
        "this command requires {}: start the address with {}",
        engine_names(),
        schemes.join(" or ")
    ))
}

pub(super) async fn upgrade_check(arguments: &UpgradeCheckArguments, out: &mut dyn Write) -> anyhow::Result<Exit> {
    let UpgradeCheckArguments { plan, output, endpoints } = arguments;
    let operation = require(endpoints, PlanRequest::UpgradeCheck)?;
    let result = run(&*operation, endpoints, plan.approval(), output.output, out).await;
    // The code of a refusal would say that the stored membership is wrong.
    result.map_err(|error| match error.downcast_ref() {
        Some(PlanError::Refused(_)) => anyhow::anyhow!(with_causes(&error)),
        _ => error,
    })
}

struct Diagnosed {
    findings: Vec<Finding>,
    concerns: Concerns,
    view: ClusterView,
}

/// Returns what `why` would find, or `None` if no session can be opened. The planner then reports
/// the reason itself.
async fn diagnose(endpoints: &Endpoints, operation: &dyn PlannedOperation) -> Option<Diagnosed> {
    let options = SessionOptions { fail_fast: true, ..SessionOptions::default() };
    let (session, _guard) = connect(endpoints, Access::Viewer, options).await.ok()?;
    let observer = Observer::new(endpoints.timeout_or_default(), Limits::default());
    let first = if operation.needs_watching() { None } else { observer.glance(&session).await };
    let observation = match first {
        Some(first) => first,
        None => observer.observe(&session, None).await,
    };
    let diagnosis = observation.diagnose().lasting(&observation.view);
    let mut concerns = Concerns::new();
    for node in &observation.view.nodes {
        let Some(label) = &node.label else { continue };
        if diagnosis.impairs(node.id) {
            concerns.insert(label.native_id.clone(), Concern::Impaired);
        } else if diagnosis.all().any(|finding| finding.members().contains(&node.id)) {
            concerns.insert(label.native_id.clone(), Concern::AtRisk);
        }
    }
    Some(Diagnosed { findings: diagnosis.findings, concerns, view: observation.view })
}

/// Fails if the voters that stay would not reach each other. The planner sees only each member's health.
fn check_links(plan: &Plan, view: &ClusterView) -> Result<(), PlanError> {
    let is_removed =
        |node: &&NodeView| node.label.as_ref().is_some_and(|it| Some(&it.native_id) == plan.removed.as_ref());
    let Some(node) = view.nodes.iter().find(is_removed) else { return Ok(()) };
    match MemberPlan::describe_missing_links(view, node.id) {
        Some(problem) => Err(PlanError::Refused(format!("{problem}: repair their links first; run `raft-tui why`"))),
        None => Ok(()),
    }
}

/// Plans an operation, and runs its steps until one fails. A dry run only prints the plan.
pub(super) async fn run(
    operation: &dyn PlannedOperation,
    endpoints: &Endpoints,
    approval: Approval<'_>,
    output: Output,
    out: &mut dyn Write,
) -> anyhow::Result<Exit> {
    let target = endpoints.resolve()?;
    let options = target.engine_options(endpoints.timeout)?.ok_or_else(unsupported)?;
    options.dialer.prepare(&options.addresses).await;
    let kube_cluster = route::kube_cluster(&target, endpoints.timeout)?;
    let diagnosed = diagnose(endpoints, operation).await;
    let concerns = diagnosed.as_ref().map_or_default(|diagnosed| diagnosed.concerns.clone());
    let (mut plan, mut runner) = operation.plan(options, concerns).await?;
    if let Some(diagnosed) = &diagnosed {
        check_links(&plan, &diagnosed.view)?;
    }

    let findings = diagnosed.map(|diagnosed| diagnosed.findings);
    if findings.is_none() {
        plan.notes.push("the cluster could not be diagnosed, so a slow member may be chosen".to_owned());
    }
    if target.cluster.production {
        plan.notes.push("this cluster is in production".to_owned());
    }
    if output == Output::Table {
        print(&plan, findings.as_deref().unwrap_or_default(), kube_cluster.as_ref(), approval.arm, out)?;
    }
    if !approval.dry_run {
        approval.check(&plan, &target)?;
    }

    let end = shutdown_on_signal(SIGNAL_GRACE, Exit::Inconclusive)?;
    let step_count = if approval.dry_run { 0 } else { plan.steps.len() };
    let mut results = Vec::new();
    let mut failure = None;
    for index in 0..step_count {
        let result = tokio::select! {
            result = runner.run_step(index) => result.map_err(anyhow::Error::from),
            () = end.requested() => Err(anyhow::anyhow!("interrupted; the step may still take effect")),
        };
        match result.with_context(|| format!("stopped at step {} of {step_count}", index + 1)) {
            Ok(outcome) => {
                if output == Output::Table {
                    writeln!(out, "{}/{step_count} {}", index + 1, outcome.text)?;
                }
                results.push(outcome);
            }
            Err(error) => {
                results.push(StepOutcome { ok: false, text: with_causes(&error), backup: None });
                failure = Some(error);
                break;
            }
        }
    }

    let ok = results.iter().all(|outcome| outcome.ok);
    let document = Document {
        version: 1,
        ok,
        dry_run: approval.dry_run,
        reason: approval.arm,
        plan: &plan,
        kube_context: kube_cluster.as_ref().and_then(KubeCluster::context),
        findings: findings.as_deref().map(FindingDocument::list),
        results: &results,
    };
    match output {
        Output::Json => writeln!(out, "{}", serde_json::to_string_pretty(&document)?)?,
        Output::Jsonl => writeln!(out, "{}", serde_json::to_string(&document)?)?,
        Output::Table => {
            if let Some(advice) = plan.advice_on_finding.filter(|_| !ok && failure.is_none()) {
                writeln!(out, "{advice}")?;
            }
        }
    }
    failure.map_or(Ok(if ok { Exit::Success } else { Exit::Failed }), Err)
}

fn print(
    plan: &Plan,
    findings: &[Finding],
    kube_cluster: Option<&KubeCluster>,
    reason: Option<&str>,
    out: &mut dyn Write,
) -> std::io::Result<()> {
    let reason = reason.map_or_default(|reason| format!(" ({})", sanitize_str(reason)));
    let place = kube_cluster.map_or_default(|cluster| format!(" in {cluster}"));
    writeln!(
        out,
        "Plan for {}{place}{reason}:{}",
        plan.cluster,
        if plan.steps.is_empty() { " nothing to do" } else { "" }
    )?;
    for (number, step) in (1..).zip(&plan.steps) {
        writeln!(out, "  {number}. {}\n     {}", step.text, step.command)?;
    }
    writeln!(out, "Before: {}\nAfter:  {}", plan.before, plan.after)?;
    findings.iter().try_for_each(|finding| writeln!(out, "{}", finding.with_label()))?;
    plan.notes.iter().map(String::as_str).chain(plan.risk).try_for_each(|note| writeln!(out, "Note: {note}"))?;
    out.flush()
}
