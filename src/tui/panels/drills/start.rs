//! Starts a drill from the dashboard, after the arming and the confirmations that `drill run` takes as
//! flags. The runner does the rest of the admission.

use super::{DrillRun, DrillsPanel, ListedDrill};
use crate::diagnosis;
use crate::drill::fault::StepFault;
use crate::drill::file::Step;
use crate::drill::progress::DrillProgress;
use crate::drill::{Drill, is_covered, names};
use crate::model::impact::{self, Impact};
use crate::model::{Access, Feature, Hosting, Operation, Pace, SessionMode, Supported, policy};
use crate::tui::command;
use crate::tui::effect::Effect;
use crate::tui::panels::dialog::{self, AfterArming, Dialog, Refusal};
use crate::tui::state::{InputMode, State};
use crate::util::text::safe;

pub(super) const NEEDS_REAL_TIME: &str = "to run drills on processes, restart with --pace real";

/// A request to start a drill.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DrillRequest {
    /// The drill as its plan has shown it. Its file is not read again.
    pub listed: ListedDrill,
    /// Whether the drill waits for Enter at each of its steps.
    pub pauses: bool,
    /// Whether the user has accepted what `--yes` allows.
    pub confirmed: bool,
}

/// A drill's fault, resolved against the current state of the cluster.
#[derive(Clone, Debug)]
pub(super) struct FaultPreview {
    /// The fault's command line. Targets such as `leader` are replaced by node names.
    pub text: String,
    /// The parsed operation, or `None` if the fault is an overload or is invalid.
    pub operation: Option<Operation>,
    pub impact: Option<Impact>,
    /// The forecast for the fault, if one can be made.
    pub expected: Option<String>,
    /// The reason why this cluster cannot run the fault, if any.
    pub unsupported: Option<String>,
}

/// Previews the faults of `step` as if the step started now.
pub(super) fn preview(state: &State, step: &Step) -> Vec<FaultPreview> {
    let view = &*state.view;
    let capabilities = &state.session.capabilities();
    let grammar = state.session.grammar();
    let roles = names::roles(view);
    let new = names::new_member(view);
    let one = |text: &String| {
        let filled = names::resolve_roles(&view.with_node_numbers(text), &roles, new).map_err(|reason| reason.0);
        let fault = filled.and_then(|filled| StepFault::parse(&filled, grammar));
        let nothing =
            FaultPreview { text: text.clone(), operation: None, impact: None, expected: None, unsupported: None };
        match fault {
            Err(reason) => FaultPreview { unsupported: Some(reason), ..nothing },
            Ok(StepFault::Overload(_)) => nothing,
            Ok(StepFault::Operation(operation)) => {
                let is_attached = view.session.hosting == Hosting::Attached && view.has(Feature::Control);
                let operation = if is_attached { impact::undoable(operation, step.ttl) } else { operation };
                let undo = impact::undo_all(&operation);
                let cannot = std::iter::once(&operation).chain(&undo).find_map(|one| {
                    match policy::support_for(one, capabilities) {
                        Supported::No(reason) => Some(reason.to_owned()),
                        Supported::Yes => None,
                    }
                });
                FaultPreview {
                    text: command::line(grammar, &operation),
                    impact: impact::estimate(view, &operation),
                    // Omit the predicted durations. They depend on the drill's load, which has not
                    // started yet.
                    expected: diagnosis::forecast(view, &operation).as_ref().map(diagnosis::forecast_without_times),
                    unsupported: cannot,
                    operation: Some(operation),
                }
            }
        }
    };
    step.faults.iter().map(one).collect()
}

/// Whether the cluster is fixed at a pace at which a drill would be refused.
pub(super) fn lacks_real_time(state: &State) -> bool {
    state.view.pace != Pace::REAL && state.view.session.hosting == Hosting::Processes
}

/// Says why the dashboard cannot run a drill, however it is armed.
pub(super) fn refusal(state: &State, listed: &ListedDrill) -> Option<Refusal> {
    let ListedDrill { name, drill } = listed;
    let view = &state.view;
    let attachment = state.session.attachment();
    let is_attached = view.session.hosting == Hosting::Attached;
    let command = attachment.drill_command(view, name);
    if lacks_real_time(state) {
        return Some(Refusal { reason: NEEDS_REAL_TIME.to_owned(), command: Some(command) });
    }
    // Only `drill run` tells these commands where a new cluster is. They must not reach another one.
    if !is_attached && (drill.alert.is_some() || !drill.probes.is_empty()) {
        let flag = if view.session.hosting == Hosting::InProcess { " --processes" } else { "" };
        let reason = "its commands cannot reach the cluster that this console started".to_owned();
        return Some(Refusal { reason, command: Some(command + flag) });
    }

    let unsupported = drill.steps.iter().flat_map(|step| preview(state, step)).find_map(|fault| fault.unsupported);
    let reason = unsupported.or_else(|| if is_attached { view.session.arm_error(Access::Chaos) } else { None });
    let Some(reason) = reason else {
        return attachment.drills.error.clone().map(|reason| Refusal { reason, command: None });
    };
    if is_covered(drill, &attachment.drills.hooks) {
        let reason = "it needs the context's hooks, which the dashboard does not run".to_owned();
        return Some(Refusal { reason, command: Some(format!("{command} --access chaos --arm REASON")) });
    }
    Some(Refusal { reason, command: None })
}

/// Returns the drill's first change of the members.
fn member_change(state: &State, drill: &Drill) -> Option<Operation> {
    let roles = names::roles(&state.view);
    let mut lines = drill.steps.iter().flat_map(|step| step.prepare.iter().chain(&step.faults).chain(&step.concurrent));
    lines.find_map(|line| {
        let line =
            names::resolve_roles(&state.view.with_node_numbers(line), &roles, names::new_member(&state.view)).ok()?;
        state.session.grammar().parse(&line).ok().filter(|operation| matches!(operation, Operation::Members(_)))
    })
}

/// Starts a drill, or opens the dialog that comes first.
pub(crate) fn request(state: &mut State, request: DrillRequest) -> Vec<Effect> {
    if let Some(refusal) = refusal(state, &request.listed) {
        state.mode = InputMode::Dialog(Dialog::Refusal(refusal));
        return Vec::new();
    }
    if !matches!(state.view.session.mode, SessionMode::Owner) && !state.view.session.mode.allows(Access::Chaos) {
        dialog::open_arm_for(state, Access::Chaos, AfterArming::Drill(request));
        return Vec::new();
    }
    if state.view.session.hosting != Hosting::Attached {
        return start(state, request);
    }

    let drill = &request.listed.drill;
    let faults = drill.steps.iter().flat_map(|step| preview(state, step));
    let worst = faults.filter_map(|fault| fault.operation.zip(fault.impact)).min_by_key(|(_, impact)| impact.is_mild());
    let is_severe = worst.as_ref().is_some_and(|(_, impact)| !impact.is_mild());
    let change = member_change(state, drill);
    let names_cluster = change.is_some() || state.session.attachment().is_production;
    if !is_severe && !names_cluster {
        return start(state, request);
    }

    // The dialog describes the most dangerous operation. The plan has shown them all.
    let shown = match change {
        Some(change) if !is_severe => Some((change.clone(), change_impact(state, &change))),
        _ => worst,
    };
    let Some((operation, mut impact)) = shown else {
        let reason = "in production, this drill needs the confirmation of the command line".to_owned();
        let command = state.session.attachment().drill_command(&state.view, &request.listed.name);
        state.mode = InputMode::Dialog(Dialog::Refusal(Refusal { reason, command: Some(command) }));
        return Vec::new();
    };
    if names_cluster {
        impact.confirmation = safe(&state.view.name);
    }
    dialog::open_confirm(state, operation, impact);
    if let InputMode::Dialog(Dialog::Confirm(confirm)) = &mut state.mode {
        confirm.drill = Some(DrillRequest { confirmed: true, ..request });
    }
    Vec::new()
}

fn change_impact(state: &State, change: &Operation) -> Impact {
    impact::estimate(&state.view, change).unwrap_or_else(|| Impact {
        line: command::line(state.session.grammar(), change),
        target: "the list of members".to_owned(),
        count: "the majority may change".to_owned(),
        duration: "until the drill ends, or permanently if it cannot be undone",
        loses_leader: false,
        loses_quorum: false,
        confirmation: String::new(),
    })
}

pub(crate) fn start(state: &mut State, request: DrillRequest) -> Vec<Effect> {
    let mut drills = DrillsPanel::matching(state, "");
    drills.selected = drills.all.iter().position(|listed| listed.name == request.listed.name).unwrap_or(0);
    let title = request.listed.drill.name.clone();
    state.mode = InputMode::Drills(drills);
    state.search = None;
    super::record(state, &format!("drill {title} starts"));
    state.drill = Some(DrillRun { title, progress: DrillProgress::default(), is_aborting: false, end: None });
    vec![Effect::StartDrill(request)]
}
