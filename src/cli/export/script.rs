//! What somebody did in a recording, as a script that does it again: `raft-tui --plain < FILE`.
//!
//! Another run has other leaders and other times. So where something was done to the leader, the script says `leader`, and where
//! there was one, it waits for one; the times of the recording stand beside the lines.
//!
//! Kept true: each line is one that the program reads; what was refused, or not understood, is a comment.
//! Not here: the grammar (`model/grammar/`).

use std::fmt::Write as _;

use crate::model::grammar::Grammar;
use crate::model::{ClusterView, Operation, SimulationOperation, Target};
use crate::recording::Recording;
use crate::tui::elements::Tone;
use crate::tui::replay::Replay;
use crate::tui::seek::Seek;
use crate::util::units::clock;

/// The line that was typed, from an answer: `$ crash n3: n3 crashed`.
fn asked(answer: &str, grammar: Grammar) -> Option<&str> {
    let line = answer.strip_prefix("$ ")?;
    line.match_indices(": ").filter_map(|(end, _)| line.get(..end)).find(|line| grammar.parse(line).is_ok())
}

/// The same for whichever node leads, if it was about the leader.
fn for_leader(line: &str, view: &ClusterView, grammar: Grammar) -> String {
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
        // The node that was hit as the leader has another id in the next run.
        Operation::Restart(node) | Operation::Unpause(node)
            if view.nodes.iter().filter(|node| !node.is_running()).count() == 1 =>
        {
            *node = Target::All;
        }
        _ => return line.to_owned(),
    }
    grammar.print(&operation)
}

/// The script.
#[must_use]
pub fn script(recording: Recording, grammar: Grammar) -> String {
    let mut replay = Replay::of_file(recording, grammar);
    let lines: Vec<_> = replay.events().lines.iter().filter(|line| line.text.starts_with("$ ")).cloned().collect();
    let nodes = replay.view().nodes.len();
    let mut script = format!("# raft-tui --nodes {nodes} --plain < THIS FILE\n");
    let mut is_stopped = false;
    for line in lines {
        // The cluster as it was when this was asked.
        replay.seek(Seek::At(line.at_us.saturating_sub(1)));
        let view = replay.view();
        let at = clock(line.at_us);
        // Writing to a string cannot fail.
        let _ = match asked(&line.text, grammar).filter(|_| line.tone != Tone::Bad) {
            Some(asked) => {
                // Waiting is refused while the clock is stopped.
                if view.leader().is_some() && !is_stopped {
                    script.push_str("wait leader\n");
                }
                is_stopped = match grammar.parse(asked) {
                    Ok(Operation::Stop | Operation::Simulation(SimulationOperation::Step)) => true,
                    Ok(Operation::Resume) => false,
                    _ => is_stopped,
                };
                writeln!(script, "# {at}\n{}", for_leader(asked, &view, grammar))
            }
            None => writeln!(script, "# {at} {}", line.text),
        };
    }
    script
}
