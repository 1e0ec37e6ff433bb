//! Formats operations, forecasts and answers as text, and defines the clock speeds.
//!
//! Each dashboard action echoes the equivalent command line.

use std::borrow::Cow;

use super::advice::for_dashboard;
use super::elements::Tone;
use super::state::State;
use crate::diagnosis;
use crate::model::grammar::Grammar;
use crate::model::{
    Answer, Capabilities, ClusterView, Hosting, MemberPlan, NodeView, Operation, Pace, RunState, Supported, narrate,
    policy,
};
use crate::raft::NodeId;
use crate::util::text::safe;

/// The clock speeds that the `<` and `>` keys step through.
const PACES: [Pace; 7] = [
    Pace { cluster: 1, real: 100 },
    Pace { cluster: 1, real: 50 },
    Pace::DEMO,
    Pace { cluster: 1, real: 10 },
    Pace { cluster: 1, real: 5 },
    Pace { cluster: 1, real: 2 },
    Pace::REAL,
];

/// Returns the next faster or slower pace, or `None` at the end of the range.
pub(crate) fn next_pace(pace: Pace, faster: bool) -> Option<Pace> {
    let order = |one: &Pace| u64::from(one.cluster) * u64::from(pace.real);
    let here = |one: &Pace| u64::from(pace.cluster) * u64::from(one.real);
    if faster {
        PACES.iter().copied().find(|one| order(one) > here(one))
    } else {
        PACES.iter().copied().rev().find(|one| order(one) < here(one))
    }
}

/// Formats an operation as a sanitized command line.
pub(crate) fn line(grammar: Grammar, operation: &Operation) -> String {
    // On the screen, only the clock is paused.
    match operation {
        Operation::Pause(target) => format!("freeze {target}"),
        Operation::Unpause(target) => format!("thaw {target}"),
        _ => safe(&grammar.print(operation)),
    }
}

/// Returns the syntax and description of the operation that matches a partly typed line.
pub(crate) fn usage(grammar: Grammar, line: &str) -> Option<(&'static str, Cow<'static, str>)> {
    let typed = line.trim_start().to_lowercase();
    let word = typed.split_whitespace().next()?;
    let begins = |syntax: &str| syntax.starts_with(typed.trim_end()) && !typed.trim_end().is_empty();
    let same_word = |syntax: &str| syntax.split([' ', '|']).next().is_some_and(|first| first.starts_with(word));
    grammar.help().find(|(syntax, _)| begins(syntax)).or_else(|| grammar.help().find(|(syntax, _)| same_word(syntax)))
}

/// Returns the sanitized forecast for a command line, or the reason why it would be refused.
pub(crate) fn forecast(
    grammar: Grammar,
    capabilities: Capabilities,
    view: &ClusterView,
    line: &str,
) -> Option<Result<String, String>> {
    let operation = grammar.parse(line).ok()?;
    if let Supported::No(reason) = policy::support_for(&operation, &capabilities) {
        return Some(Err(reason.to_owned()));
    }
    let expected = diagnosis::forecast(view, &operation).map_or_default(|it| safe(&diagnosis::brief_forecast(&it)));
    if let Operation::Members(change) = &operation {
        let plan = MemberPlan::of(view, change).map_err(|refused| safe(&refused.message));
        return Some(plan.map(|plan| format!("{}; {expected}", plan.tolerance())));
    }
    (!expected.is_empty()).then_some(Ok(expected))
}

/// Returns each stopped node with its state and a hint for resuming it. Healing faults does not
/// resume these nodes.
pub(crate) fn stopped_nodes(view: &ClusterView) -> Vec<(NodeId, &'static str, &'static str)> {
    let is_own = view.session.hosting != Hosting::Attached;
    let one = |node: &NodeView| match &node.run_state {
        RunState::Crashed { .. } | RunState::Stopped => {
            Some((node.id, "down", if is_own { "r restarts it" } else { "start it on its host" }))
        }
        RunState::Halted { .. } => {
            Some((node.id, "halted", if is_own { "r restarts it" } else { "start it on its host" }))
        }
        RunState::Sealed => Some((node.id, "sealed", "unseal it")),
        RunState::Paused => Some((node.id, "frozen", if is_own { "P thaws it" } else { "thaw it on its host" })),
        RunState::Connecting | RunState::Starting | RunState::Running | RunState::Unreachable { .. } => None,
    };
    view.nodes.iter().filter_map(one).collect()
}

/// Returns a suffix for the answer to `heal` that lists the nodes that are still stopped.
pub(crate) fn stopped_nodes_suffix(view: &ClusterView) -> String {
    let one = |(node, state, key): (NodeId, &str, &str)| format!("; {node} is still {state}: {key}");
    stopped_nodes(view).into_iter().map(one).collect()
}

/// Returns the sanitized message and the tone for an answer.
pub(crate) fn answer(state: &State, answer: &Answer) -> (String, Tone) {
    let tone = match answer {
        Answer::Done(_) | Answer::Status(_) => Tone::Info,
        Answer::Client { .. } if answer.is_ok() => Tone::Good,
        Answer::Client { .. } | Answer::TimedOut { .. } => Tone::Warn,
        Answer::Refused { .. } => Tone::Bad,
    };
    let text = match answer {
        Answer::Status(view) => diagnosis::summary(view),
        answer => {
            let commands = state.session.grammar().commands();
            narrate::word_answer(answer, commands, &|message| for_dashboard(state, message))
        }
    };
    (safe(&text), tone)
}
