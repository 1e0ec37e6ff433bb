//! Checks whether a drill is permitted and supported on a cluster.
//!
//! All checks run before the drill changes anything. Each fault is checked again just before it is
//! injected, because the cluster may have changed.

use super::Runner;
use super::lock::{DrillLock, already_running_message};
use super::prompt::NO_TERMINAL;
use crate::drill::hooks::{self, Hooks};
use crate::drill::report::verdict::{DrillVerdict, Finding};
use crate::drill::spec::fault::StepFault;
use crate::drill::spec::{Drill, names};
use crate::insight;
use crate::model::grammar::Grammar;
use crate::model::{
    Access, Capabilities, ClusterView, Hosting, LinkRule, Operation, Pace, RunState, Supported, impact, policy,
};
use crate::raft::NodeId;
use crate::session::NODES_MAX;
use crate::session::handle::is_reached;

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

/// Yields, for each fault of the drill, whether a hook injects it.
fn hooked<'a>(drill: &'a Drill, hooks: &'a Hooks) -> impl Iterator<Item = bool> + 'a {
    let nodes: Vec<_> = (1..=NODES_MAX).map(NodeId).collect();
    let parse =
        move |text| Grammar::default().parse(&names::resolve_roles(text, &nodes, names::new_node(&nodes)).ok()?).ok();
    drill
        .steps
        .iter()
        .flat_map(|step| &step.faults)
        .map(move |text| parse(text).is_some_and(|fault| hooks.covers(&fault)))
}

pub(crate) fn uses_hooks(drill: &Drill, hooks: &Hooks) -> bool {
    hooked(drill, hooks).any(|is_hooked| is_hooked)
}

/// Returns the access level that a drill needs. Operator access is enough if hooks inject all
/// faults.
pub(crate) fn needed_access(drill: &Drill, hooks: &Hooks) -> Access {
    if hooked(drill, hooks).all(|is_hooked| is_hooked) { Access::Operator } else { Access::Chaos }
}

/// Returns the reason that the session cannot perform or undo `operation`, if any.
fn unsupported(operation: &Operation, view: &ClusterView, capabilities: &Capabilities) -> Option<String> {
    let is_native_only = match operation {
        Operation::Link { rule, .. } => !matches!(rule, LinkRule::Cut { .. } | LinkRule::Delay { .. }),
        other => matches!(other, Operation::Members(_)),
    };
    if is_native_only && view.is_polled() {
        return Some(format!("is not supported in drills on {}", view.engine.name));
    }
    let undo = if impact::is_fault(operation) { impact::undo_all(operation) } else { Vec::new() };
    let mut needed = [(operation, "done")].into_iter().chain(undo.iter().map(|undo| (undo, "undone")));
    needed.find_map(|(needed, action)| match policy::support_for(needed, capabilities) {
        Supported::Yes => None,
        Supported::No(reason) if capabilities.owns_cluster => Some(format!("cannot be {action} here: {reason}")),
        Supported::No(_) => Some(format!("cannot be {action} here without a hook in the context. Hooks can crash, pause or isolate one member, or cut a link both ways (docs/guide/hooks.md)")),
    })
}

impl Runner<'_> {
    /// Checks that the drill can run on this cluster.
    pub(super) async fn admit(&mut self) -> Result<(), Finding> {
        let view = self.session.latest();
        let Drill { min_nodes, cluster, .. } = self.drill;
        if !is_reached(&view) {
            return Err(Finding::new(DrillVerdict::Inconclusive, "no node is responding"));
        }
        if (view.nodes.len() as u64) < *min_nodes {
            return refused(format!("the drill needs {min_nodes} nodes, but the cluster has {}", view.nodes.len()));
        }
        if let Some(cluster) = cluster.as_ref().filter(|cluster| **cluster != view.name) {
            return refused(format!("the drill is restricted to the cluster `{cluster}`, but this is `{}`", view.name));
        }
        let needs_clients = self.drill.probes.is_empty()
            || self.drill.conditions().any(|condition| condition.metric.is_client_metric());
        if self.drill.clients == 0 && needs_clients {
            return refused(format!(
                "drill clients need the key-value store, but this cluster runs `{}`: use a [probe] and remove \
                 conditions on writes, reads and latency",
                self.session.commands.name()
            ));
        }
        let impossible = self.drill.conditions().find_map(|condition| condition.check(&view).err());
        impossible.map_or(Ok(()), |reason| refused(reason.to_string()))?;
        if view.session.hosting == Hosting::Attached
            && !view.is_polled()
            && let Some(reason) = view.session.arm_error(self.setup.access())
        {
            return refused(reason);
        }
        if let Some(step) = self.drill.steps.iter().find(|step| step.manual && self.settings.input_lines.is_none()) {
            return refused(format!("{}: {NO_TERMINAL}", step.note));
        }
        if view.pace != Pace::REAL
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
        if let Err(finding) = check_no_faults(&view) {
            // If the active fault belongs to another drill, tell the user to wait for that drill.
            return match DrillLock::holder(self.session.clone()).await {
                Some(name) => refused(already_running_message(&name)),
                None => Err(finding),
            };
        }
        check_known_nodes(self.drill, &view)?;
        self.check_steps(&view)?;
        self.confirm_production(&view.name).await
    }

    async fn confirm_production(&mut self, name: &str) -> Result<(), Finding> {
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

    /// Checks every operation in the steps, and logs the hook commands that will run.
    fn check_steps(&mut self, view: &ClusterView) -> Result<(), Finding> {
        let roles: Vec<NodeId> = match names::roles(view).as_slice() {
            // Role names such as `leader` cannot be resolved while there is no leader. For this
            // check, assign them in node order.
            [] => view.nodes.iter().map(|node| node.id).collect(),
            roles => roles.to_vec(),
        };
        let mut all = Vec::new();
        for step in &self.drill.steps {
            for text in step.prepare.iter().chain(&step.faults).chain(&step.concurrent) {
                let fault = self.resolve_fault(text, &roles, names::new_member(view))?;
                if let StepFault::Operation(operation) = &fault
                    && let Some(call) = self.settings.hooks.call(operation, step.ttl_us).or_else(refused)?
                {
                    if step.faults.len() > 1 {
                        return refused(format!("{}: with a hook, a step can have only one fault", step.note));
                    }
                    self.log(&format!(
                        "plan: {} runs `{}`, then `{}`",
                        call.fault,
                        hooks::print(&call.run),
                        hooks::print(&call.undo)
                    ));
                }
                all.push(fault);
            }
        }
        all.iter().try_for_each(|fault| self.check_allowed(view, fault))
    }

    /// Resolves the roles in `text` and parses it as a fault.
    pub(super) fn resolve_fault(&self, text: &str, roles: &[NodeId], new: NodeId) -> Result<StepFault, Finding> {
        let filled = names::resolve_roles(text, roles, new).or_else(|reason| refused(reason.0))?;
        StepFault::parse(&filled, Grammar::new(self.session.commands)).or_else(refused)
    }

    /// Checks that `fault` can be injected and undone, and that it is not forbidden.
    pub(super) fn check_allowed(&self, view: &ClusterView, fault: &StepFault) -> Result<(), Finding> {
        let text = fault.print(Grammar::new(self.session.commands));
        if let Some(word) = self.drill.forbidden_by(view, fault) {
            return refused(format!("`{text}`: the drill forbids it with `{word}` in `never`"));
        }
        let StepFault::Operation(operation) = fault else { return Ok(()) };
        if self.settings.hooks.covers(operation) {
            if insight::spare_voters(view) == 0 {
                return refused(format!("`{text}` needs a spare voter, but the cluster has none"));
            }
        } else if let Some(reason) = unsupported(operation, view, &self.session.capabilities) {
            return refused(format!("`{text}` {reason}"));
        }
        if let Operation::Members(change) = operation
            && view.session.hosting == Hosting::Attached
            && !self.settings.confirmed
        {
            let how_long =
                if super::recovery::reverse(change).is_some() { "until the drill ends" } else { "permanently" };
            return refused(format!("`{text}` changes the membership {how_long}. Add --yes to proceed"));
        }
        let Some(impact) = impact::estimate(view, operation) else { return Ok(()) };
        if view.session.hosting == Hosting::Attached && !impact.is_mild() && !self.settings.confirmed {
            let object = impact.target;
            let count = impact.count;
            return refused(format!(
                "`{text}` affects {object}; {count}. {}. Add --yes to proceed",
                insight::describe_expected_effect(view, operation)
            ));
        }
        Ok(())
    }
}
