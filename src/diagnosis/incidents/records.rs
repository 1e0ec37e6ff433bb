//! Keeps the records of incidents. A live session and a replay feed it the same events and views.

use crate::model::kind::{Kind, Trait};
use crate::model::{
    Bound, ClusterEvent, ClusterEventKind, ClusterView, Ending, FaultKind, Hosting, Incident, RunEnd, RunState,
};
use crate::raft::NodeId;
use crate::util::time::{ClusterDuration, ClusterTime};

/// A journal that is read later than this after an absence may tell of another restart.
const JOURNAL_DELAY_MAX: ClusterDuration = ClusterDuration::from_secs(15);

/// Whether views show an incident at once and for certain, so that its record needs no event. That is
/// so in a trace, and for the processes that the console has started.
fn is_shown_by_views(view: &ClusterView, kind: Kind) -> bool {
    let is_certain = view.engine.is_traced() || kind != Kind::Unreachable;
    kind.is(Trait::RunState) && view.session.hosting != Hosting::Attached && is_certain
}

fn of_run_state(node: NodeId, run_state: &RunState, began: ClusterTime) -> Option<Incident> {
    let name = if *run_state == RunState::Paused { "frozen" } else { run_state.name() };
    Some(Incident::new(vec![node], FaultKind::Found(run_state.incident()?), format!("{node} {name}"), began))
}

#[derive(Clone, Debug, Default)]
pub(in crate::diagnosis) struct Records {
    /// The events about incidents since the previous view.
    events: Vec<ClusterEvent>,
    previous_view_at: Option<ClusterTime>,
}

impl Records {
    pub(in crate::diagnosis) fn record_event(&mut self, event: &ClusterEvent) {
        if matches!(
            event.kind,
            ClusterEventKind::RunState { .. } | ClusterEventKind::Finding { .. } | ClusterEventKind::RunEnded { .. }
        ) {
            self.events.push(event.clone());
        }
    }

    /// Updates the records. Returns the lines that recordings up to release 0.7.0 lack: those have
    /// only a bare run state where a member answers again.
    pub(in crate::diagnosis) fn record_view(
        &mut self,
        view: &ClusterView,
        all: &mut Vec<Incident>,
    ) -> Vec<ClusterEvent> {
        let events = std::mem::take(&mut self.events);
        let mut missing = Vec::new();
        for event in &events {
            match &event.kind {
                ClusterEventKind::RunState { node, run_state } => {
                    missing.extend(change_run_state(view, *node, run_state, event, all));
                }
                _ => add_finding(view, event, all),
            }
        }

        // The event that ends a short incident may also be the one that opens its record.
        for event in &events {
            if let ClusterEventKind::RunEnded { node, end } = event.kind {
                add_run_end(node, end, event.at, all);
            }
        }
        self.add_present(view, &events, all);
        missing
    }

    /// Opens and closes the records that need no events. A recording may also begin during an incident.
    fn add_present(&mut self, view: &ClusterView, events: &[ClusterEvent], all: &mut Vec<Incident>) {
        let previous = self.previous_view_at.replace(view.now);
        let since_previous = previous.unwrap_or_default()..=view.now;
        let began = |at: Option<ClusterTime>| at.filter(|at| since_previous.contains(at)).unwrap_or(view.now);
        let is_shown = |it: &Incident| it.finding().is_none_or(|kind| is_shown_by_views(view, kind));

        let mut present = Vec::new();
        for fault in &view.faults {
            let kind = FaultKind::Injected(fault.kind);
            present.push(Incident::new(fault.nodes.clone(), kind, fault.text.clone(), began(Some(fault.since))));
        }
        for node in view.nodes.iter().filter(|node| !node.is_unrecorded) {
            let is_change =
                |it: &&ClusterEvent| matches!(it.kind, ClusterEventKind::RunState { node: id, .. } if id == node.id);
            let changed = events.iter().rfind(is_change).map(|event| event.at);
            let Some(incident) = of_run_state(node.id, &node.run_state, began(changed)) else { continue };
            if is_shown(&incident) {
                present.push(incident);
            } else if previous.is_none() && view.version > 1 && node.failure().is_some() && node.role.is_some() {
                present.push(Incident { bound: Bound::AtLeast, ..incident });
            }
        }

        for known in all.iter_mut().filter(|known| known.ended.is_none()) {
            let count = present.len();
            present.retain(|incident| incident.text != known.text);
            if present.len() == count && is_shown(known) {
                known.ended = Some(view.now);
            }
        }
        all.extend(present);
    }
}

/// A member has one run state at a time, so each ends the one before.
fn change_run_state(
    view: &ClusterView,
    node: NodeId,
    run_state: &RunState,
    event: &ClusterEvent,
    all: &mut Vec<Incident>,
) -> Option<ClusterEvent> {
    let mut ending = None;
    let open = all.iter_mut().rfind(|it| it.ended.is_none() && it.is_run_state() && it.members == [node]);
    if let Some(open) = open
        && let Some(kind) = open.finding()
        && !matches!(run_state, RunState::Connecting | RunState::Starting)
    {
        let lasted = event.at.since(open.began);
        if *run_state == RunState::Running && matches!(kind, Kind::Unreachable | Kind::Paused | Kind::Sealed) {
            let text = Bound::Exact.ending(&kind.row().ended.replace("{}", &node.to_string()), lasted);
            let kind = super::last_line(Some(node), kind, text, Ending::after(lasted, Bound::Exact));
            ending = Some(ClusterEvent { kind, ..event.clone() });
        }
        if !is_shown_by_views(view, kind) {
            open.ended = Some(event.at);
        }
    }
    if run_state.incident().is_some_and(|kind| !is_shown_by_views(view, kind)) {
        all.extend(of_run_state(node, run_state, event.at));
    }
    ending
}

/// Notes how a run ended in the record of the absence that followed it.
fn add_run_end(node: NodeId, end: RunEnd, read_at: ClusterTime, all: &mut [Incident]) {
    let Some(absence) = all.iter_mut().rfind(|it| it.is_run_state() && it.members == [node]) else { return };
    if absence.ended.is_none_or(|ended| read_at < ended + JOURNAL_DELAY_MAX) {
        absence.run_end = Some(end);
    }
}

fn add_finding(view: &ClusterView, event: &ClusterEvent, all: &mut Vec<Incident>) {
    let ClusterEventKind::Finding { node, kind, text, ending } = &event.kind else { return };
    let Some(kind) = Kind::named(kind) else { return };
    // Outages have records of their own, with their phases.
    if is_shown_by_views(view, kind) || (kind.is_about_writes() && kind != Kind::WritesUnknown) {
        return;
    }
    let began = event.at.saturating_sub(ending.map_or_default(|ending| ending.lasted));
    let mut incident = Incident::new(node.iter().copied().collect(), FaultKind::Found(kind), text.clone(), began);
    let Some(ending) = ending else { return all.push(incident) };

    // Several links of one member can be down, and differ only in their beginnings.
    let mut open: Vec<_> = all.iter_mut().filter(|it| it.ended.is_none()).collect();
    open.retain(|it| (it.kind, &it.members) == (incident.kind, &incident.members));
    let known = open.into_iter().min_by_key(|it| it.began.abs_diff(began));
    incident.ended = Some(event.at);
    incident.bound = ending.bound;
    incident.is_restart = ending.is_restart;
    incident.is_same_process = ending.is_same_process;
    if let Some(known) = known {
        *known = Incident { text: std::mem::take(&mut known.text), run_end: known.run_end, ..incident };
    } else {
        let text = node.map_or(incident.text, |node| format!("{node} {}", kind.name()));
        all.push(Incident { text, ..incident });
    }
}
