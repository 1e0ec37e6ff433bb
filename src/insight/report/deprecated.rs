//! JSON fields from release 0.1.0 that were later renamed or moved. They are still written, with
//! their original names and values, beside their replacements (`docs/reference/compatibility.md`).

use serde::Serialize;

use super::Number;
use super::status::{AlarmStatus, FaultStatus};
use crate::insight;
use crate::model::narrate::safe;
use crate::model::{ClusterView, Hosting, NodeView, RunState};

/// Returns the name that release 0.1.0 used for a run state. That release reported a connecting
/// node as unreachable.
pub(super) const fn run_state(run_state: &RunState) -> &'static str {
    if matches!(run_state, RunState::Connecting) { "unreachable" } else { run_state.name() }
}

/// Returns the value of the deprecated JSON field `cluster.held`.
pub(super) const fn held(hosting: Hosting) -> &'static str {
    match hosting {
        Hosting::InProcess => "lab",
        Hosting::Processes => "processes",
        Hosting::Attached => "remote",
    }
}

/// The deprecated top-level fields of a status document, which differ by command.
#[derive(Debug, Serialize)]
#[serde(untagged)]
pub(super) enum TopLevelFields {
    /// The fields in the response to the `status` operation.
    Answer {
        at_us: Number,
        pace: String,
        stopped: bool,
        leader: Option<String>,
        writes: Option<String>,
        held: &'static str,
        mode: &'static str,
        mode_left_us: Option<Number>,
        chaos: bool,
        alarms: Vec<AlarmStatus>,
        active_faults: Vec<FaultStatus>,
    },
    /// The fields in a line of `watch` output.
    Watch {
        leader: Option<String>,
        term: Option<Number>,
        members: usize,
        running: Vec<String>,
        writes: Option<String>,
        alarms: Vec<String>,
        #[serde(skip_serializing_if = "std::ops::Not::not")]
        values_masked: bool,
    },
}

impl TopLevelFields {
    pub(super) fn of_answer(view: &ClusterView, mode_left_us: Option<Number>) -> Self {
        let session = &view.session;
        Self::Answer {
            at_us: Number(view.now.as_micros()),
            pace: view.pace.to_string(),
            stopped: view.stopped,
            leader: view.leader().map(|leader| leader.id.to_string()),
            writes: insight::explain(view).map(|explanation| explanation.message()),
            held: if session.hosting == Hosting::Attached { "live" } else { held(session.hosting) },
            mode: session.mode.name(),
            mode_left_us,
            chaos: session.chaos,
            alarms: view.alarms.iter().map(AlarmStatus::of).collect(),
            active_faults: view.faults.iter().map(FaultStatus::of).collect(),
        }
    }

    pub(super) fn of_watch(view: &ClusterView) -> Self {
        Self::Watch {
            leader: view.leader().map(|leader| leader.id.to_string()),
            term: view.leader().and_then(|leader| leader.term).map(|term| Number(term.0)),
            members: view.nodes.len(),
            running: view.nodes.iter().filter(|node| node.is_running()).map(|node| node.id.to_string()).collect(),
            writes: insight::explain(view).map(|explanation| explanation.message()),
            alarms: view.alarms.iter().map(|alarm| safe(&alarm.text)).collect(),
            values_masked: view.session.values_masked,
        }
    }
}

/// The deprecated fields of a node in the response to the `status` operation.
#[derive(Debug, Serialize)]
pub(super) struct AnswerNodeFields {
    node: String,
    life: &'static str,
    last_index: Option<Number>,
    last_term: Option<Number>,
    first: Option<Number>,
    age_us: Option<Number>,
    version: Option<String>,
}

impl AnswerNodeFields {
    pub(super) fn of(node: &NodeView) -> Self {
        let connection = node.connection.as_ref();
        Self {
            node: node.id.to_string(),
            life: run_state(&node.run_state),
            last_index: node.last.map(|last| Number(last.index.0)),
            last_term: node.last.map(|last| Number(last.term.0)),
            first: node.first_index.map(|first| Number(first.0)),
            age_us: connection.and_then(|connection| connection.age).map(Number::micros),
            version: connection.map(|connection| safe(&connection.version)).filter(|version| !version.is_empty()),
        }
    }
}
