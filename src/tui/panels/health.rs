//! Summarizes write availability and problems for the header and the notice line.
//!
//! Callers pass a `view` in which the cluster's clock appears to be running. Stopping the clock
//! therefore does not change the summary.

use crate::diagnosis::{self, Diagnosis, Finding, Kind, Severity, Verdict};
use crate::model::{ActiveFault, Alarm, ClusterView, Hosting, Latency, RunState, policy};
use crate::session::groups::SurveyResult;
use crate::tui::action::BrowseAction;
use crate::tui::command;
use crate::tui::state::{InputMode, State};
use crate::tui::theme::{Slot, Theme};
use crate::tui::widgets::status_line::{EXPANDABLE, StatusItem, status_item};
use crate::tui::widgets::text::span;
use crate::util::text::safe;
use crate::util::units::{age, counted, duration, rate, seconds};

/// Returns whether a cluster that the console launched is still starting. It has no leader yet, and
/// at least half of its nodes are starting or connecting.
pub(crate) fn is_starting(view: &ClusterView) -> bool {
    let starts = view.nodes.iter().filter(|node| matches!(node.run_state, RunState::Starting | RunState::Connecting));
    view.session.hosting != Hosting::Attached
        && view.leader().is_none()
        && 2 * starts.count() >= view.nodes.len().max(1)
}

/// Returns the findings that the dashboard shows, the worst first.
pub(crate) fn findings(state: &State, view: &ClusterView) -> Vec<Finding> {
    if is_starting(view) {
        return Vec::new();
    }
    diagnosis::diagnose(view, surveyed_groups(state)).lasting(view).findings
}

/// Returns the survey of the cluster's groups, if there is one. The notice line reports a failed one.
pub(crate) fn surveyed_groups(state: &State) -> Option<&SurveyResult> {
    state.session.groups().filter(|groups| groups.is_ok())
}

pub(crate) const fn slot_of(finding: &Finding) -> Slot {
    match finding.severity {
        Severity::Critical => Slot::Bad,
        Severity::Warning | Severity::Unknown => Slot::Warn,
        Severity::Note => Slot::Text,
    }
}

fn is_transient(view: &ClusterView) -> bool {
    is_starting(view) || diagnosis::is_electing(view)
}

/// Returns the verdict on writes in two words, and its style.
pub(crate) fn verdict_label(view: &ClusterView) -> (&'static str, Slot) {
    match diagnosis::verdict(view) {
        Verdict::Ok { .. } | Verdict::Idle => ("writes work", Slot::Ok),
        _ if is_transient(view) => ("writes wait", Slot::Text),
        Verdict::Slow { .. } => ("writes slow", Slot::Warn),
        Verdict::Stalled { .. } => ("WRITES STALLED", Slot::Violation),
        Verdict::Unknown { .. } => ("writes unknown", Slot::Warn),
    }
}

/// Returns status items that show whether writes work, how many nodes may fail, and whether a
/// safety rule is broken.
pub(crate) fn summary(view: &ClusterView, theme: &Theme) -> Vec<StatusItem> {
    let (verdict, (words, slot)) = (diagnosis::verdict(view), verdict_label(view));
    let more = if matches!(verdict, Verdict::Stalled { is_lower_bound: true, .. }) { "+" } else { "" };
    let since = diagnosis::unhealthy_us(view).filter(|_| slot != Slot::Text).map(|us| format!(" {}{more}", age(us)));
    let pad = if slot == Slot::Violation { " " } else { "" };
    let short = vec![span(format!("{pad}{words}{}{pad}", since.unwrap_or_default()), theme.style(slot))];
    let mut long = short.clone();
    // Omit the throughput in slow motion. It is measured per second of cluster time, so it would
    // not match what the viewer sees.
    if let (Verdict::Ok { per_second, latency }, false) = (verdict, view.pace.is_slow()) {
        long.push(span(throughput(per_second, latency), theme.style(Slot::Text)));
    }
    let mut all = vec![StatusItem { priority: 10, long, short }];
    if view.safety.violations().next().is_some() {
        all.push(status_item(11, vec![span(" SAFETY VIOLATED ", theme.style(Slot::Violation))]));
    }
    all.extend(verdict.is_healthy().then(|| fault_tolerance(view, theme)));
    all
}

fn throughput(per_second: Option<f32>, latency: Latency) -> String {
    let per_second = per_second.filter(|it| *it > 0.0).map(|it| format!(" {}/s", rate(it)));
    let times = latency.p50.zip(latency.p99).map(|(p50, p99)| format!(" p50 {} p99 {}", duration(p50), duration(p99)));
    per_second.into_iter().chain(times).collect()
}

fn fault_tolerance(view: &ClusterView, theme: &Theme) -> StatusItem {
    let (long, short, slot) = match diagnosis::tolerated_failures(view) {
        None => {
            let text = if view.knows_voters() { "margin unknown" } else { "voters unknown" };
            return status_item(7, vec![span(text, theme.style(Slot::Unknown))]);
        }
        Some(0) => ("no more nodes".to_owned(), "none".to_owned(), Slot::Warn),
        Some(spare) => (counted(spare, "more node", "more nodes"), spare.to_string(), Slot::Text),
    };
    let [long, short] = [long, short].map(|who| vec![span(format!("{who} may fail"), theme.style(slot))]);
    StatusItem { priority: 7, long, short }
}

/// Returns status items that list halted nodes, alarms, faults and the load. They give no advice.
pub(crate) fn problems(state: &State, view: &ClusterView, theme: &Theme) -> Vec<StatusItem> {
    let mut all = Vec::new();
    let bad = |priority, short: String, more: String| {
        let style = theme.style(Slot::Bad);
        StatusItem { priority, long: vec![span(format!("{short}: {more}"), style)], short: vec![span(short, style)] }
    };
    let halted = view.nodes.iter().filter_map(|node| match &node.run_state {
        RunState::Halted { reason, .. } => Some((node.id, reason)),
        _ => None,
    });
    let (nodes, reasons): (Vec<_>, Vec<_>) = halted.unzip();
    all.extend(
        reasons
            .first()
            .map(|reason| bad(EXPANDABLE, format!("{} HALTED", crate::raft::format_node_ids(&nodes)), safe(reason))),
    );
    all.extend(view.alarms.first().map(|alarm| bad(8, format!("ALARMS {}", view.alarms.len()), describe_alarm(alarm))));
    if let Some(first) = view.faults.first() {
        let count = counted(view.faults.len(), "fault", "faults");
        let style = theme.style(Slot::Warn);
        let list: Vec<_> = view.faults.iter().map(|fault| describe_fault(state, fault)).collect();
        let left = first.remaining.map_or_default(|left| format!(", {} left", seconds(state.left(left))));
        let long = vec![span(format!("{count}: {}", list.join("; ")), style)];
        all.push(StatusItem { priority: EXPANDABLE, long, short: vec![span(format!("{count}{left}"), style)] });
    }
    if let Some(load) = view.load {
        let left = load.remaining.map_or_else(String::new, |left| format!(" for {}", duration(left)));
        all.push(status_item(6, vec![span(format!("load {}/s{left}", load.per_second), theme.style(Slot::Info))]));
    }
    all
}

/// The worst finding, as the notice line shows it.
pub(crate) struct Cause {
    pub(crate) with_advice: StatusItem,
    /// The form for a line that has other advice. A finding about writes has none: its advice comes first.
    pub(crate) without_advice: Option<StatusItem>,
}

/// Returns the worst finding, for the pages that do not show the pane with all of them.
pub(crate) fn cause(state: &State, view: &ClusterView, theme: &Theme) -> Option<Cause> {
    let is_in_pane = matches!(state.mode, InputMode::Browse) && !state.areas().problem.is_empty();
    if is_in_pane || is_transient(view) {
        return None;
    }
    let Diagnosis { reason, findings, .. } = diagnosis::diagnose(view, surveyed_groups(state)).lasting(view);
    // An injected fault has its own status item, which is shorter than a list of links.
    let worst = findings.into_iter().find(|finding| finding.kind != Kind::LinkFault)?;
    let key = format!("; {}: why", state.keymap.key_of(BrowseAction::Why));
    let style = theme.style(slot_of(&worst));
    if !worst.kind.is_about_writes() || !worst.groups.is_empty() {
        let short = vec![span(safe(&worst.to_string()), style)];
        let long = [short.clone(), vec![span(key, theme.style(Slot::Muted))]].concat();
        let without_advice = Some(status_item(EXPANDABLE, short.clone()));
        return Some(Cause { with_advice: StatusItem { priority: EXPANDABLE, long, short }, without_advice });
    }
    // The header shows the state of writes, so only the reason is needed here.
    let may = worst.remedy.as_ref().is_some_and(|remedy| policy::required_for(remedy).is_met(&view.session));
    let advice = match &worst.remedy {
        Some(remedy) if may => format!("; try :{}", command::line(state.session.grammar(), remedy)),
        _ => key,
    };
    let [long, short] = [reason.to_string(), reason.brief()].map(|text| vec![span(safe(&text) + &advice, style)]);
    Some(Cause { with_advice: StatusItem { priority: EXPANDABLE, long, short }, without_advice: None })
}

/// Formats an alarm with the node that raised it.
pub(crate) fn describe_alarm(alarm: &Alarm) -> String {
    format!("{}: {}", alarm.node, safe(&alarm.text))
}

/// Formats a fault with its remaining time and its owner.
pub(crate) fn describe_fault(state: &State, fault: &ActiveFault) -> String {
    let left = fault.remaining.map_or_else(String::new, |left| format!("  {} left", seconds(state.left(left))));
    let by = fault.injected_by.as_ref().map_or_else(String::new, |by| format!("  by {}", safe(by)));
    format!("{}{left}{by}", safe(&fault.text))
}
