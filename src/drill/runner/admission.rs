//! Checks whether a drill is permitted and supported on a cluster.
//!
//! All checks run before the drill changes anything. Each fault is checked again just before it is
//! injected, because the cluster may have changed.

use std::time::Duration;

use super::failures::cluster_fault;
use super::lock::{DrillLock, already_running_message};
use super::measurable::check_probes;
use super::prompt::NO_TERMINAL;
use super::{DrillSettings, Runner};
use crate::diagnosis;
use crate::drill::PACE;
use crate::drill::hooks::{self, HookKind, Hooks};
use crate::drill::report::verdict::{DrillVerdict, Finding};
use crate::drill::spec::condition::Subject;
use crate::drill::spec::fault::StepFault;
use crate::drill::spec::{Drill, names};
use crate::model::grammar::Grammar;
use crate::model::{
    Access, Capabilities, ClusterView, Feature, Hosting, LinkRule, MemberOperation, Operation, RunState, Supported,
    impact, policy,
};
use crate::raft::{NodeId, format_node_ids};
use crate::session::handle::is_reached;

/// How long a member may look faulty, as it does during an election, before the drill gives up.
const FAULTY_GRACE: Duration = Duration::from_secs(10);

const RUNS_ELSEWHERE: &str = "The drill runs on a local cluster, with --processes or --simulated";

pub(super) fn refused<T>(reason: impl Into<String>) -> Result<T, Finding> {
    Err(Finding::new(DrillVerdict::Refused, reason))
}

/// Refuses a cluster that already has a fault, which would interfere with the drill.
fn check_no_faults(view: &ClusterView) -> Result<(), Finding> {
    if let Some(fault) = view.faults.first() {
        let by = fault.injected_by.as_ref().map_or_else(String::new, |by| format!(" (injected by {by})"));
        return refused(format!("a fault is already active{by}: {}; heal it first", fault.text));
    }
    let is_gone = |state: &RunState| {
        matches!(state, RunState::Paused | RunState::Sealed | RunState::Crashed { .. } | RunState::Halted { .. })
    };
    match view.nodes.iter().find(|node| is_gone(&node.run_state)) {
        Some(node) => refused(format!("{} is {}: fix that first", node.id, node.run_state.name())),
        None => Ok(()),
    }
}

/// Checks that faults refer only to members, or to nodes that the drill adds.
fn check_known_nodes(drill: &Drill, view: &ClusterView) -> Result<(), Finding> {
    let named = |text: &String| -> Vec<NodeId> {
        let text = view.with_node_numbers(text);
        let words = text.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| word.starts_with('n'));
        words.filter_map(|word| word.parse().ok()).collect()
    };
    let added: Vec<_> = drill.steps.iter().flat_map(|step| step.prepare.iter().chain(&step.concurrent)).collect();
    let exists = |node: &NodeId| view.node(*node).is_some() || added.iter().any(|text| named(text).contains(node));
    for text in drill.steps.iter().flat_map(|step| &step.faults) {
        if let Some(node) = named(text).iter().find(|node| !exists(node)) {
            let nodes: Vec<_> = view.nodes.iter().map(|node| node.id.to_string()).collect();
            return refused(format!("`{text}` refers to {node}, but the nodes are {}", nodes.join(" ")));
        }
    }
    Ok(())
}

/// Yields, for each fault of the drill, the kind of hook that can inject it.
pub(super) fn hook_kinds(drill: &Drill) -> impl Iterator<Item = Option<HookKind>> {
    drill.steps.iter().flat_map(|step| &step.faults).map(|text| {
        let resolved = names::resolve_samples(text).ok()?;
        HookKind::of(&Grammar::default().parse(&resolved).ok()?)
    })
}

/// Returns whether hooks inject all faults of the drill.
pub(crate) fn is_covered(drill: &Drill, hooks: &Hooks) -> bool {
    hook_kinds(drill).all(|kind| kind.is_some_and(|kind| hooks.commands.contains_key(&kind)))
}

pub(crate) fn uses_hooks(drill: &Drill, hooks: &Hooks) -> bool {
    hook_kinds(drill).flatten().any(|kind| hooks.commands.contains_key(&kind))
}

/// Returns the access level that a drill needs. Operator access is enough if hooks inject all
/// faults. On an engine without a store, the session only watches.
pub(crate) fn needed_access(drill: &Drill, settings: &DrillSettings) -> Access {
    if settings.lacks_store {
        Access::Viewer
    } else if is_covered(drill, &settings.hooks) {
        Access::Operator
    } else {
        Access::Chaos
    }
}

/// Returns the reason that the session cannot perform or undo `operation`, if any.
fn unsupported(operation: &Operation, view: &ClusterView, capabilities: &Capabilities) -> Option<String> {
    let is_native_only = match operation {
        Operation::Link { rule, .. } => !matches!(rule, LinkRule::Cut { .. } | LinkRule::Delay { .. }),
        other => matches!(other, Operation::Members(_)),
    };
    if is_native_only && view.lacks(Feature::Control) {
        return Some(format!("is not supported in drills on {}", view.engine.name));
    }
    if let Operation::Members(change) = operation
        && !capabilities.owns_cluster
        && needs_launcher(change)
    {
        return Some(format!("needs a new node, which this console cannot start here. {RUNS_ELSEWHERE}"));
    }
    let elsewhere = if view.lacks(Feature::Control) { "Try the suite `hooks`" } else { RUNS_ELSEWHERE };
    let undo = if impact::is_fault(operation) { impact::undo_all(operation) } else { Vec::new() };
    let mut needed = [(operation, "done")].into_iter().chain(undo.iter().map(|undo| (undo, "undone")));
    needed.find_map(|(needed, action)| match policy::support_for(needed, capabilities) {
        Supported::Yes => None,
        Supported::No(reason) if capabilities.owns_cluster => Some(format!("cannot be {action} here: {reason}")),
        Supported::No(_) if let Some(hook) = HookKind::of(operation) => Some(format!(
            "cannot be {action} here without the hook `{hook}` in the context (docs/reference/drill-files.md). {elsewhere}"
        )),
        Supported::No(_) => Some(format!("cannot be {action} on this cluster, even with hooks. {elsewhere}")),
    })
}

/// Whether a change adds a node without an address, which the console would have to start.
fn needs_launcher(change: &MemberOperation) -> bool {
    match change {
        MemberOperation::Add { address, .. } | MemberOperation::Replace { address, .. } => address.is_none(),
        MemberOperation::Forced(change) => needs_launcher(change),
        _ => false,
    }
}

/// Returns the nodes in the order of their roles. Without a leader, any order will do for a check.
fn roles_for_check(view: &ClusterView) -> Vec<NodeId> {
    let roles = names::roles(view);
    if roles.is_empty() { view.nodes.iter().map(|node| node.id).collect() } else { roles }
}

impl Runner<'_> {
    /// Checks that the drill can run on this cluster.
    pub(super) async fn admit(&mut self) -> Result<(), Finding> {
        self.check_requirements()?;
        if let Some(step) = self.drill.steps.iter().find(|step| step.manual && self.settings.input_lines.is_none()) {
            return refused(format!("{}: {NO_TERMINAL}", step.note));
        }
        self.check_health().await?;
        self.check_support().await?;
        self.check_reported().await?;
        let view = self.session.latest();
        for command in self.check_steps(&view, self.settings.confirmed)? {
            // A command may hold a password, so it is shown to the user but stays out of the report.
            self.timeline.print(self.now(), &format!("plan: {command}"));
        }
        self.confirm_production(&view.name).await
    }

    /// Checks that the drill fits this cluster, whatever state the cluster is in.
    pub(super) fn check_requirements(&self) -> Result<(), Finding> {
        let view = self.session.latest();
        let Drill { min_nodes, cluster, .. } = self.drill;
        if !is_reached(&view) {
            return Err(Finding::new(DrillVerdict::Inconclusive, "no node is responding"));
        }
        if (view.nodes.len() as u64) < *min_nodes {
            return refused(format!("the drill needs {min_nodes} nodes, but the cluster has {}", view.nodes.len()));
        }
        if let Some(cluster) =
            cluster.as_ref().filter(|name| **name != view.name && Some(*name) != self.settings.context.as_ref())
        {
            let context = self.settings.context.as_ref().map_or_default(|name| format!(" (context `{name}`)"));
            return refused(format!(
                "the drill is restricted to the cluster `{cluster}`, but this is `{}`{context}",
                view.name
            ));
        }
        check_probes(self.drill)?;
        if self.drill.clients == 0 {
            let store = if self.settings.lacks_store { &view.engine.name } else { self.session.commands.name() };
            let problem = format!("the drill's own clients cannot write to {store}");
            if self.drill.probes.is_empty() {
                return refused(format!(
                    "{problem}: use a [probe], in the drill file or the context (docs/guide/drills.md)"
                ));
            }
            if let Some(condition) = self.drill.conditions().find(|condition| condition.metric.is_client_metric()) {
                return refused(format!("{problem}: replace `{condition}` with a condition on a probe"));
            }
        }
        let impossible = self.drill.conditions().find_map(|condition| condition.check(&view).err());
        impossible.map_or(Ok(()), |reason| refused(reason.to_string()))?;

        // A step may record a node that it adds, but that has no name yet.
        for figure in self.drill.steps.iter().flat_map(|step| &step.metrics) {
            if let Some(name @ Subject::Member(_)) = figure.subject
                && name.is_unknown_in(&view)
            {
                return refused(format!("`{figure}` refers to {name}, which is not a member"));
            }
        }
        if view.session.hosting == Hosting::Attached
            && view.has(Feature::Control)
            && let Some(reason) = view.session.arm_error(self.setup.access())
        {
            return refused(reason);
        }
        if view.pace != PACE
            && let Supported::No(reason) = self.session.capabilities.pace
        {
            return refused(format!(
                "drills measure in real time, but this cluster is running at {}: {reason}",
                view.pace
            ));
        }
        if self.drill.alert.is_some() && view.session.hosting == Hosting::InProcess {
            return refused("monitoring cannot reach a cluster in this process: add --processes, or remove [alert]");
        }
        if !self.drill.probes.is_empty() && view.session.hosting == Hosting::InProcess {
            return refused("probes cannot reach a cluster in this process: add --processes, or use a running cluster");
        }
        check_known_nodes(self.drill, &view)
    }

    /// Returns the drill's operations that the session performs, because no hook does.
    fn own_operations(&self, view: &ClusterView) -> Result<Vec<Operation>, Finding> {
        let roles = roles_for_check(view);
        let mut operations = Vec::new();
        for step in &self.drill.steps {
            for text in step.prepare.iter().chain(&step.faults).chain(&step.concurrent) {
                if let StepFault::Operation(operation) = self.resolve_fault(text, &roles, names::new_member(view))?
                    && !self.settings.hooks.covers(&operation)
                {
                    operations.push(operation);
                }
            }
        }
        Ok(operations)
    }

    /// Refuses a drill that cannot be done or undone here, whatever the user confirms.
    pub(super) async fn check_support(&mut self) -> Result<(), Finding> {
        let view = self.session.latest();
        let operations = self.own_operations(&view)?;
        for operation in &operations {
            if let Some(reason) = unsupported(operation, &view, &self.session.capabilities) {
                return refused(format!("`{}` {reason}", Grammar::new(self.session.commands).print(operation)));
            }
        }
        let restarts = operations.iter().flat_map(impact::undo_all).any(|undo| matches!(undo, Operation::Restart(_)));
        if !restarts || view.session.hosting != Hosting::Attached {
            return Ok(());
        }
        // Any member may have the target's role when the step begins.
        for node in &view.nodes {
            if let Some(reason) = self.session.obstacle_to_return(node.id, self.settings.request_timeout).await {
                return refused(format!(
                    "the drill could not restart {}: {reason}. A crash also works with the hook `crash` in the context \
                     (docs/reference/drill-files.md)",
                    node.id
                ));
            }
        }
        Ok(())
    }

    /// Refuses a cluster that has a fault or a faulty member.
    pub(super) async fn check_health(&mut self) -> Result<(), Finding> {
        let mut health = check_no_faults(&self.session.latest());
        if health.is_ok()
            && let Some(fault) = self.lasting_cluster_fault().await?
        {
            health = refused(format!("{fault}: fix that first"));
        }
        // If the fault belongs to another drill, tell the user to wait for that drill.
        if health.is_err()
            && self.drill.clients > 0
            && let Some(name) = DrillLock::holder(self.session.clone()).await
        {
            return refused(already_running_message(&name));
        }
        health
    }

    /// Waits briefly for an attached cluster to be whole, and otherwise says what is wrong with it.
    pub(super) async fn lasting_cluster_fault(&mut self) -> Result<Option<String>, Finding> {
        if self.before.session.hosting != Hosting::Attached
            || self.poll_until(FAULTY_GRACE, |view| cluster_fault(view).is_none()).await?
        {
            return Ok(None);
        }
        Ok(cluster_fault(&self.session.latest()))
    }

    pub(super) async fn confirm_production(&mut self, name: &str) -> Result<(), Finding> {
        let typed = match &self.settings.confirmed_name {
            _ if !self.settings.is_production => return Ok(()),
            None if self.settings.input_lines.is_some() => {
                self.prompt(&format!("this cluster is in production: type its name, {name}, to continue")).await?
            }
            given => given.clone().unwrap_or_default(),
        };
        if typed.trim() == name && !name.is_empty() {
            return Ok(());
        }
        refused(format!("the cluster `{name}` is in production: add --confirm {name} to run the drill on it"))
    }

    /// Checks every operation in the steps, and describes the hook commands that will run.
    pub(super) fn check_steps(&self, view: &ClusterView, is_confirmed: bool) -> Result<Vec<String>, Finding> {
        let roles = roles_for_check(view);
        let mut all = Vec::new();
        let mut commands = Vec::new();
        for (position, step) in self.drill.steps.iter().enumerate() {
            for text in step.prepare.iter().chain(&step.faults).chain(&step.concurrent) {
                let fault = self.resolve_fault(text, &roles, names::new_member(view))?;
                if let StepFault::Operation(operation) = &fault
                    && let Some(call) = self.settings.hooks.call(operation, step.ttl).or_else(refused)?
                {
                    if step.faults.len() > 1 {
                        return refused(format!("{}: with a hook, a step can have only one fault", step.note));
                    }

                    // An earlier step, or a transfer in this one, may give a role to another member.
                    let is_first = position == 0 && step.prepare.is_empty();
                    commands.push(if is_first || !names::has_role(text) {
                        format!(
                            "{} runs `{}`, then `{}`",
                            call.fault,
                            hooks::print(&call.run),
                            hooks::print(&call.undo)
                        )
                    } else {
                        format!("{text} runs its hook on the member that has that role by then")
                    });
                }
                all.push(fault);
            }
        }
        all.iter().try_for_each(|fault| self.check_allowed(view, fault, is_confirmed))?;
        Ok(commands)
    }

    /// Resolves the names and the roles in `text`, and parses it as a fault.
    pub(super) fn resolve_fault(&self, text: &str, roles: &[NodeId], new: NodeId) -> Result<StepFault, Finding> {
        let view = self.session.latest();
        let filled =
            names::resolve_roles(&view.with_node_numbers(text), roles, new).or_else(|reason| refused(reason.0))?;

        // The file was checked already, so only a name can be wrong.
        StepFault::parse(&filled, Grammar::new(self.session.commands)).or_else(|message| {
            refused(format!("{message}; the members are {}", format_node_ids(view.nodes.iter().map(|node| &node.id))))
        })
    }

    /// Checks that `fault` can be injected and undone, and that it is not forbidden.
    pub(super) fn check_allowed(
        &self,
        view: &ClusterView,
        fault: &StepFault,
        is_confirmed: bool,
    ) -> Result<(), Finding> {
        let text = fault.print(Grammar::new(self.session.commands));
        if let Some(word) = self.drill.forbidden_by(view, fault) {
            return refused(format!("`{text}`: the drill forbids it with `{word}` in `never`"));
        }
        let StepFault::Operation(operation) = fault else {
            return if self.drill.clients > 0 {
                Ok(())
            } else {
                refused(format!("`{text}` needs the drill's own clients"))
            };
        };
        if self.settings.hooks.covers(operation) && diagnosis::spare_voters(view) == 0 {
            return refused(format!("`{text}` needs a spare voter, but the cluster has none"));
        }
        if let Operation::Members(change) = operation
            && view.session.hosting == Hosting::Attached
            && !is_confirmed
        {
            let how_long = if super::undo::reverse(change).is_some() { "until the drill ends" } else { "permanently" };
            return refused(format!("`{text}` changes the membership {how_long}. Add --yes to proceed"));
        }
        let Some(impact) = impact::estimate(view, operation) else { return Ok(()) };
        if view.session.hosting == Hosting::Attached && !impact.is_mild() && !is_confirmed {
            let object = impact.target;
            let count = impact.count;
            // A drill always undoes its crash, and the forecast has to know that.
            let operation = &impact::undoable(operation.clone(), Duration::ZERO);
            return refused(format!(
                "`{text}` affects {object}; {count}. {}. Add --yes to proceed",
                diagnosis::describe_expected_effect(view, operation)
            ));
        }
        Ok(())
    }
}
