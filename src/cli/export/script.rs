//! Converts the operations in a recording to a script for `raft-tui --plain`.
//!
//! Elections can turn out differently when the script runs. It therefore says `leader` instead of
//! naming a node, and waits for a leader wherever the recording had one. Timestamps, refused
//! operations and unparsable lines become comments.

use std::fmt::Write as _;

use crate::model::grammar::Grammar;
use crate::model::{ClusterView, Operation, SimulationOperation, Target};
use crate::recording::Recording;
use crate::tui::elements::Tone;
use crate::tui::replay::Replay;
use crate::tui::seek::Seek;
use crate::util::units::clock;

/// Extracts the command from an event line such as `$ crash n3: n3 crashed`.
fn extract_command(answer: &str, grammar: Grammar) -> Option<&str> {
    let line = answer.strip_prefix("$ ")?;
    line.match_indices(": ").filter_map(|(end, _)| line.get(..end)).find(|line| grammar.parse(line).is_ok())
}

/// Rewrites a command so that it does not depend on which node is the leader.
fn generalize(line: &str, view: &ClusterView, grammar: Grammar) -> String {
    let Ok(mut operation) = grammar.parse(line) else { return line.to_owned() };
    match &mut operation {
        Operation::Crash(node)
        | Operation::Pause(node)
        | Operation::Isolate(node)
        | Operation::FillDisk(node)
        | Operation::FailDisk(node)
        | Operation::SlowDisk { node, .. }
        | Operation::SkewClock { node, .. }
            if view.leader().is_some_and(|leader| *node == Target::Node(leader.id)) =>
        {
            *node = Target::Leader;
        }
        // When the script is replayed, a different node may be the one that is stopped. Only one
        // node is stopped, so targeting all nodes has the same effect.
        Operation::Restart(node) | Operation::Unpause(node)
            if view.nodes.iter().filter(|node| !node.is_running()).count() == 1 =>
        {
            *node = Target::All;
        }
        _ => return line.to_owned(),
    }
    grammar.print(&operation)
}

/// Renders the script.
pub(crate) fn script(recording: Recording, grammar: Grammar) -> String {
    let mut replay = Replay::from_recording(recording, grammar);
    let lines: Vec<_> = replay.events().lines.iter().filter(|line| line.text.starts_with("$ ")).cloned().collect();
    let nodes = replay.view().nodes.len();
    let mut script = format!("# raft-tui --nodes {nodes} --plain < THIS FILE\n");
    let mut is_stopped = false;
    for line in lines {
        // Seek to just before the command ran.
        replay.seek(Seek::At(line.at_us.saturating_sub(1)));
        let view = replay.view();
        let at = clock(line.at_us);
        // Writing to a string cannot fail.
        let _ = match extract_command(&line.text, grammar).filter(|_| line.tone != Tone::Bad) {
            Some(command) => {
                // If there was a leader when the command ran, make the script wait for one. Skip
                // this while the clock is stopped, because `wait` would be refused.
                if view.leader().is_some() && !is_stopped {
                    script.push_str("wait leader\n");
                }
                is_stopped = match grammar.parse(command) {
                    Ok(Operation::Stop | Operation::Simulation(SimulationOperation::Step)) => true,
                    Ok(Operation::Resume) => false,
                    _ => is_stopped,
                };
                writeln!(script, "# {at}\n{}", generalize(command, &view, grammar))
            }
            None => writeln!(script, "# {at} {}", line.text),
        };
    }
    script
}
