//! Rehearses a drill without injecting a fault, writing a key or taking the lock.
//!
//! A hook's `run` command never runs. Its `undo` runs only if the user has armed the hooks, and only
//! on healthy members, because on a faulty one it could end someone else's fault or maintenance.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;
use tokio::time::Instant;

use super::admission::{hook_kinds, refused};
use super::command::CommandResult;
use super::failures::member_fault;
use super::sight::PauseDetector;
use super::{DrillSettings, Interrupt, Runner, adapt, probes};
use crate::drill::hooks::{self, HookKind, lease};
use crate::drill::report::verdict::{DrillVerdict, Finding};
use crate::drill::spec::Drill;
use crate::drill::spec::condition::DrillCondition;
use crate::drill::verify::watch::ConditionStatus;
use crate::model::ClusterView;
use crate::raft::NodeId;
use crate::session::Session;
use crate::util::units::exact_duration;

#[derive(Debug, Serialize)]
pub(crate) struct DryRun {
    pub name: String,
    pub plan: Vec<String>,
    pub checks: Vec<Check>,
    /// Whether a real run would be refused.
    pub refused: bool,
}

#[derive(Debug, Serialize)]
pub(crate) struct Check {
    #[serde(rename = "ruling")]
    pub status: ConditionStatus,
    pub text: String,
}

impl DryRun {
    fn add(&mut self, status: ConditionStatus, text: String) {
        self.checks.push(Check { status, text });
    }

    fn add_failure(&mut self, finding: Finding) {
        self.refused |= finding.verdict == DrillVerdict::Refused;
        self.add(ConditionStatus::Failed, finding.reason);
    }
}

/// Rehearses a drill. `tried` has the hooks that the run's earlier drills have already checked.
pub(crate) async fn run(
    session: Session,
    drill: &Drill,
    settings: &DrillSettings,
    tried: &mut BTreeSet<HookKind>,
    log: &mut (dyn FnMut(&str) + Send),
    interrupt: Interrupt,
) -> DryRun {
    let (drill, notes) = adapt(drill, &session, settings).await;
    let pauses = Arc::new(PauseDetector::new(Instant::now()));
    let events = session.subscribe();
    let mut runner = Runner::new(session, events, &drill, settings, log, interrupt, Arc::clone(&pauses));
    let mut result = DryRun { name: drill.name.clone(), plan: plan(&drill), checks: Vec::new(), refused: false };
    result.plan.extend(notes);
    let ended = tokio::select! {
        biased;
        never = pauses.run() => match never {},
        ended = Box::pin(runner.rehearse(&mut result, tried)) => ended,
    };
    if let Err(finding) = ended {
        result.add_failure(finding);
    }
    result
}

fn plan(drill: &Drill) -> Vec<String> {
    let mut lines = vec![format!("hypothesis: {}", drill.hypothesis)];
    lines.extend(list("steady state", &drill.steady_state));
    lines.extend(list("abort if", &drill.abort_if));
    for step in &drill.steps {
        lines.push(format!("{}: {} for {}", step.note, step.faults.join("; "), exact_duration(step.ttl)));
        lines.extend(step.prepare.iter().map(|operation| format!("  first: {operation}")));
        lines.extend(step.concurrent.iter().map(|operation| format!("  meanwhile: {operation}")));
        lines.extend(list("  expect", &step.expect));
        lines.extend(list("  after", &step.after));
    }
    lines.extend(drill.alert.iter().map(|alert| format!("alert: must fire within {}", exact_duration(alert.within))));
    lines
}

fn list(label: &str, conditions: &[DrillCondition]) -> Option<String> {
    let texts: Vec<_> = conditions.iter().map(ToString::to_string).collect();
    (!texts.is_empty()).then(|| format!("{label}: {}", texts.join("; ")))
}

/// Returns why `undo` must not run on a member, if there is a reason.
fn reason_to_spare(view: &ClusterView, id: NodeId) -> Option<String> {
    view.node(id).map_or_else(|| Some(format!("{id} is not a member")), |node| member_fault(view, node))
}

impl Runner<'_> {
    async fn rehearse(&mut self, result: &mut DryRun, tried: &mut BTreeSet<HookKind>) -> Result<(), Finding> {
        self.check_requirements()?;
        self.check_reported().await?;
        let health = self.check_health().await;
        let view = self.session.latest();
        let is_whole = health.is_ok();
        match health.and(self.check_support().await).and_then(|()| self.check_steps(&view, true)) {
            Ok(commands) => {
                result.plan.extend(commands);
                result.add(ConditionStatus::Held, "the cluster can take these faults".to_owned());
                if !self.settings.confirmed && self.check_steps(&view, false).is_err() {
                    result.plan.push("the real run needs --yes".to_owned());
                }
            }
            Err(finding) => result.add_failure(finding),
        }
        for probe in &self.drill.probes {
            let ran = self.poll_during(probes::run_once(probe, &self.settings.environment)).await?;
            let is_as_expected = match ran {
                CommandResult::Succeeded => !self.drill.expects_steady_failure(probe.name),
                CommandResult::Failed(_) => self.drill.expects_steady_failure(probe.name),
                CommandResult::CannotRun(_) => false,
            };
            let status = if is_as_expected { ConditionStatus::Held } else { ConditionStatus::Failed };
            result.add(status, probes::describe(probe.name, &ran));
        }
        if self.drill.alert.is_some() {
            match self.check_no_alert().await {
                Ok(()) => result.add(ConditionStatus::Held, "the alert is not firing".to_owned()),
                Err(finding) if finding.verdict == DrillVerdict::Inconclusive => result.add_failure(finding),
                Err(finding) => return Err(finding),
            }
        }
        for kind in hook_kinds(self.drill).flatten() {
            if !self.settings.hooks.commands.contains_key(&kind) || !tried.insert(kind) {
                continue;
            }
            if self.settings.hooks.is_armed {
                self.confirm_production(&view.name).await?;
            } else {
                result.add(
                    ConditionStatus::Unknown,
                    format!("`undo` of the {kind} hook: add --access chaos and --arm REASON to try it"),
                );
            }
            // Any member may have the target's role when the drill runs.
            for (node, peer) in view.nodes.iter().zip(view.nodes.iter().cycle().skip(1)) {
                self.rehearse_hook(kind, node.id, peer.id, is_whole, result).await?;
            }
        }
        Ok(())
    }

    async fn rehearse_hook(
        &mut self,
        kind: HookKind,
        node: NodeId,
        peer: NodeId,
        is_whole: bool,
        result: &mut DryRun,
    ) -> Result<(), Finding> {
        let hooks = &self.settings.hooks;
        let Some(call) = hooks.call(&kind.operation(node, peer), Duration::ZERO).or_else(refused)? else {
            return Ok(());
        };
        if !hooks::program_exists(&call.run[0]) {
            result.add(
                ConditionStatus::Failed,
                format!("`run` for {}: there is no program `{}`", call.fault, hooks::print(&call.run[..1])),
            );
        }
        if !hooks.is_armed {
            return Ok(());
        }
        self.poll(&mut [])?;
        let mut reason = reason_to_spare(&self.session.latest(), node);
        // The filter that cuts a faulty member off may be on a healthy one.
        if matches!(kind, HookKind::Cut | HookKind::Isolate) && !is_whole {
            reason.get_or_insert_with(|| "another member is faulty".to_owned());
        }
        if let Some(reason) = reason {
            result.add(ConditionStatus::Unknown, format!("`undo` on {node} was not tried: {reason}"));
            return Ok(());
        }
        self.failures.watch(&self.session.latest());
        match lease::try_undo(&call, &hooks.journal).await {
            Ok(()) => result.add(ConditionStatus::Held, format!("`undo` on {node}: {}", hooks::print(&call.undo))),
            Err(error) => result.add(ConditionStatus::Failed, format!("`undo` on {node}: {error}")),
        }
        // An `undo` that harms a healthy member must not get to the next one.
        let view = self.fresh_view().await?;
        self.poll(&mut [])?;
        match reason_to_spare(&view, node) {
            Some(fault) => Err(Finding::new(DrillVerdict::Aborted, format!("after its `undo`, {fault}"))),
            None => Ok(()),
        }
    }
}
