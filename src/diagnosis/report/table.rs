//! Formats a cluster's status as a text table.
//!
//! Every member has a row, and an unreachable member also has a note with the reason. Lines exceed
//! `COLUMNS` only if the member names are too long.

use super::status::run_state_reason;
use crate::diagnosis::maintenance::missing_sources;
use crate::diagnosis::text::summary_with;
use crate::diagnosis::{self, Diagnosis, Finding, Kind, Presence, presence};
use crate::model::narrate::safe;
use crate::model::topology::Topology;
use crate::model::{ActiveFault, ClusterView, Hosting, NodeView, RunState, SafetyVerdict, SessionMode};
use crate::util::text::{clip, width};
use crate::util::units::{age, checks, clock, counted, duration, or_dash, percent, size};

/// The maximum line width, which leaves two columns for a prefix in an 80-column terminal.
pub(crate) const COLUMNS: usize = 78;

/// What the last two columns show. All four would not fit.
#[derive(Clone, Copy)]
pub(crate) enum LastColumns {
    /// The time that a sync takes, and the age of the node's report.
    Delays,
    /// The numbers of messages sent and received.
    Messages,
}

impl LastColumns {
    const fn headings(self) -> [&'static str; 2] {
        match self {
            Self::Delays => ["SYNC99", "SEEN"],
            Self::Messages => ["SENT", "RECEIVED"],
        }
    }

    fn cells(self, node: &NodeView) -> [String; 2] {
        match self {
            Self::Delays => {
                let age = node.connection.as_ref().and_then(|connection| connection.age);
                [node.vitals.sync.p99, age].map(|time| or_dash(time.map(duration)))
            }
            Self::Messages => {
                let metrics = node.native.as_ref().map(|report| &report.metrics);
                [metrics.map(|it| it.messages_out), metrics.map(|it| it.messages_in)].map(or_dash)
            }
        }
    }
}

/// Returns the lines of the status table: the findings, a summary, one row per node, and notes.
#[must_use]
pub fn table(view: &ClusterView) -> Vec<String> {
    table_with(view, &diagnosis::diagnose(view, None), LastColumns::Delays)
}

/// Like [`table`], with findings that may include those of other Raft groups.
pub(crate) fn table_with(view: &ClusterView, diagnosis: &Diagnosis, last: LastColumns) -> Vec<String> {
    let findings = &diagnosis.findings;
    let mut lines = Vec::new();
    for finding in findings {
        lines.extend(wrap("", &finding.with_label()));
    }
    let name = safe(if view.name.is_empty() { &view.engine.name } else { &view.name });
    lines.extend(wrap("", &format!("{name}: {}", summary_with(view, &format!("writes {}", diagnosis::verdict(view))))));
    lines.extend(session_note(view).into_iter().flat_map(|text| wrap("", &text)));
    lines.extend(safety_note(view).into_iter().flat_map(|text| wrap("", &text)));
    lines.extend(member_rows(view, last));
    let mut notes: Vec<String> = view.nodes.iter().flat_map(|node| node_notes(view, node)).collect();
    notes.extend(health_notes(view, findings));
    if view.members.is_joint() {
        let both = format!("voters are changing: {}; writes need a majority of both", view.members);
        let has_both = view.members.is_majority(|voter| view.node(voter).is_some_and(NodeView::is_running));
        let lost = ". Restart enough of them, with their disks; if those are lost, see docs/operating/backup.md";
        notes.push(if has_both { both } else { both + lost });
    }
    notes.extend(fault_injection(view));
    notes.extend(view.faults.iter().map(fault));
    for alarm in view.distinct_alarms() {
        if findings.iter().all(|finding| finding.alarm.as_ref() != Some(alarm)) {
            notes.push(alarm.prefix() + &safe(&alarm.text));
        }
    }
    notes.extend(view.load.map(|load| format!("load: {} commands per second", load.per_second)));
    notes.extend(missing_sources(view, &[]));
    notes.extend(diagnosis::engine_warnings(view));
    notes.extend(findings.first().map(|worst| format!("next: {}", worst.advice())));
    if findings.len() > 1 {
        notes.push("`raft-tui why` has a step for each of the other findings".to_owned());
    }
    lines.extend(notes.iter().flat_map(|text| wrap("  ", text)));
    lines
}

/// Returns the heading, and a row for each member.
pub(crate) fn member_rows(view: &ClusterView, last: LastColumns) -> Vec<String> {
    let [ninth, tenth] = last.headings();
    let heading =
        ["NODE", "ROLE", "TERM", "LENGTH", "LAST", "COMMIT", "APPLIED", "LAG", ninth, tenth].map(str::to_owned);
    let rows: Vec<_> = [heading].into_iter().chain(view.nodes.iter().map(|node| node_row(view, node, last))).collect();
    align(&rows)
}

/// Aligns the rows in columns. The widths are fixed unless long node names need more space.
fn align(rows: &[[String; 10]]) -> Vec<String> {
    const LENGTH: usize = 3;
    const USUAL: [usize; 10] = [4, 13, 5, 6, 7, 7, 7, 6, 6, 6];
    let needed: [usize; 10] = std::array::from_fn(|at| rows.iter().map(|row| width(&row[at])).max().unwrap_or(0));
    let widths = if needed[0] > USUAL[0] {
        needed.map(|cells| cells + 1)
    } else {
        std::array::from_fn(|at| needed[at].max(USUAL[at]))
    };
    // Other engines do not report the length of their logs.
    let has_lengths = rows.iter().any(|row| row[LENGTH].parse::<u64>().is_ok());
    let line = |row: &[String; 10]| {
        let cells = row.iter().zip(widths).enumerate().filter(|(at, _)| *at != LENGTH || has_lengths).map(
            |(at, (cell, cells))| {
                let padding = " ".repeat(cells.saturating_sub(width(cell)));
                if at < 2 { format!("{cell}{padding}") } else { format!("{padding}{cell}") }
            },
        );
        cells.collect::<Vec<_>>().join(" ").trim_end().to_owned()
    };
    rows.iter().map(line).collect()
}

/// Returns notes on the fault tolerance and the largest database of an attached cluster.
fn health_notes(view: &ClusterView, findings: &[Finding]) -> Vec<String> {
    let mut notes = Vec::new();
    if view.session.hosting != Hosting::Attached {
        return notes;
    }
    if let Some(spare) = diagnosis::tolerated_failures(view)
        && diagnosis::verdict(view).is_healthy()
    {
        let spare = if spare == 0 { "none".to_owned() } else { spare.to_string() };
        notes.push(format!("{}; {spare} may fail", diagnosis::describe_membership(view)));
    }
    let databases = view.nodes.iter().filter_map(|node| Some((node.id, node.vitals.database?)));
    if let Some((node, size)) = databases.max_by_key(|(_, size)| size.bytes)
        && !findings.iter().any(|finding| matches!(finding.kind, Kind::NoSpace | Kind::DatabaseFull | Kind::Fragmented))
    {
        notes.push(format!("the largest database, on {node}, {}", diagnosis::describe_database(&size)));
    }
    notes
}

fn node_row(view: &ClusterView, node: &NodeView, last: LastColumns) -> [String; 10] {
    let [ninth, tenth] = last.cells(node);
    let state = Topology::of(view).state_name(node);
    let role = if state == RunState::Running.name() { node.role_name().unwrap_or(state) } else { state };
    [
        node.id.to_string(),
        role.to_owned(),
        or_dash(node.term),
        or_dash(node.log_length()),
        or_dash(node.last.map(|last| last.index)),
        or_dash(node.commit),
        or_dash(node.applied),
        or_dash(view.lag(node)),
        ninth,
        tenth,
    ]
}

/// Describes the clock of a local cluster. For an attached cluster, describes the access that `arm`
/// has unlocked, if any.
fn session_note(view: &ClusterView) -> Option<String> {
    let hosting = view.session.hosting;
    match &view.session.mode {
        _ if hosting != Hosting::Attached => {
            let stopped = if view.stopped { ", stopped" } else { "" };
            Some(format!("cluster time {}, pace {}{stopped}", clock(view.now), view.pace))
        }
        SessionMode::Owner | SessionMode::Observe => None,
        SessionMode::Armed { remaining, .. } => {
            Some(format!("armed: {} for {} more", view.session.mode.name(), duration(*remaining)))
        }
    }
}

/// Describes the result of the safety checks, or returns `None` if there are no checks.
fn safety_note(view: &ClusterView) -> Option<String> {
    let safety = &view.safety;
    let checks = format!(", {}", checks(safety.checks()));
    let checks =
        if safety.verdict() == SafetyVerdict::Ok { diagnosis::safety_scope(view) + &checks } else { String::new() };
    // A violation is among the findings.
    let is_shown = !safety.rules.is_empty() && !matches!(safety.verdict(), SafetyVerdict::Violated { .. });
    is_shown.then(|| format!("safety {}{checks}", safe(&safety.verdict().to_string())))
}

/// Returns notes on any unusual state of a node.
fn node_notes(view: &ClusterView, node: &NodeView) -> Vec<String> {
    let mut notes = Vec::new();
    if let Presence::Silent { lasted } = presence(view, node) {
        notes.push(format!("silent: no response to its leader for {}", age(lasted)));
    }
    if let Some(reason) = run_state_reason(&node.run_state) {
        let address =
            node.connection.as_ref().map(|connection| safe(&connection.address)).filter(|address| !address.is_empty());
        let at = address.map_or_else(String::new, |address| format!(" at {address}"));
        notes.push(format!("{}{at}: {reason}", node.run_state.name()));
    }
    if node.is_quarantined() {
        notes.push(
            "in quarantine: it may have lost entries, and does not campaign until a leader has repaired it".into(),
        );
    }
    if let Some((received, all)) = node.status().and_then(|status| status.receiving) {
        notes.push(format!("receiving a snapshot, {} of {} ({}%)", size(received), size(all), percent(received, all)));
    }
    if let Some(report_age) = node.connection.as_ref().and_then(|connection| connection.age).filter(|_| node.is_stale())
    {
        notes.push(format!("last report {} ago: its numbers may be out of date", age(report_age)));
    }
    notes.into_iter().map(|text| format!("{}: {text}", node.id)).collect()
}

fn fault(fault: &ActiveFault) -> String {
    let by = fault.injected_by.as_ref().map_or_else(String::new, |by| format!(", by {}", safe(by)));
    // A fault with a time limit may be older than this console, which then does not know its start.
    let time = match fault.remaining {
        Some(left) => format!("{} left", duration(left)),
        None => format!("since {}", clock(fault.since)),
    };
    format!("fault {}: {}{by}, {time}", fault.number, safe(&fault.text))
}

/// Lists the nodes that accept injected faults. Returns `None` if the cluster forbids faults. Also
/// returns `None` for an in-process cluster, whose nodes always accept them.
fn fault_injection(view: &ClusterView) -> Option<String> {
    let session = &view.session;
    if session.hosting == Hosting::InProcess || !(session.chaos_allowed || session.chaos) {
        return None;
    }
    let list_nodes = |wanted: Option<bool>, text: &str| {
        let is = |node: &&NodeView| node.connection.as_ref().and_then(|connection| connection.chaos) == wanted;
        let nodes: Vec<_> = view.nodes.iter().filter(is).map(|node| node.id.to_string()).collect();
        (!nodes.is_empty()).then(|| format!("{text} {}", nodes.join(" ")))
    };
    let nodes =
        [list_nodes(Some(true), "enabled on"), list_nodes(Some(false), "disabled on"), list_nodes(None, "unknown on")];
    let nodes: Vec<_> = nodes.into_iter().flatten().collect();
    let faults = match view.faults.len() {
        0 => "no faults".to_owned(),
        count => counted(count, "fault", "faults"),
    };
    Some(format!("fault injection is allowed: {}; {faults} active", nodes.join(", ")))
}

/// Wraps text at [`COLUMNS`] and indents the continuation lines.
pub(crate) fn wrap(indent: &str, text: &str) -> Vec<String> {
    // A word that is too long for a continuation line is clipped instead of split.
    let words: Vec<_> = text.split_whitespace().map(|word| clip(word, COLUMNS - 4)).collect();
    let lines = crate::util::text::wrap(&words.join(" "), COLUMNS - indent.len(), "  ");
    lines.iter().map(|line| format!("{indent}{line}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wrapped_text_hangs_below_its_indent_and_clips_long_words() {
        let [a, b] = ["a".repeat(74), "b".repeat(75)];
        let clipped = "b".repeat(73) + "…";
        let expected = [format!("  {a} x"), "    y".to_owned(), format!("    {clipped}")];
        assert_eq!(wrap("  ", &format!(" {a}  x\ny {b}")), expected);
    }
}
