//! Converts the operations in a recording to a script for `raft-tui --plain`.
//!
//! Operations appear in the order in which they were sent. Elections can turn out differently when
//! the script runs, so it transfers leadership to the recorded winner after each. Whatever a script
//! cannot repeat is marked with a `# differs:` comment.

use crate::cli::plain::TRY;
use crate::diagnosis;
use crate::model::grammar::Grammar;
use crate::model::{ClusterView, Feature, Hosting, Operation, SimulationOperation, Target, impact};
use crate::raft::{NodeId, Term};
use crate::recording::{Record, Recording};
use crate::util::text::{is_safe, safe};
use crate::util::units::clock;

/// Rewrites an operation so that it still works if a transfer to the recorded leader fails.
fn generalize(mut operation: Operation, view: &ClusterView) -> Operation {
    match &mut operation {
        Operation::Crash(node)
        | Operation::CrashFor { target: node, .. }
        | Operation::Pause(node)
        | Operation::Isolate(node)
        | Operation::FillDisk(node)
        | Operation::FailDisk(node)
        | Operation::SlowDisk { node, .. }
        | Operation::SkewClock { node, .. }
            if working_leader(view).is_some_and(|(leader, _)| *node == Target::Node(leader)) =>
        {
            *node = Target::Leader;
        }
        // Only one node is stopped, so targeting all nodes has the same effect.
        Operation::Restart(node) | Operation::Unpause(node)
            if view.nodes.iter().filter(|node| !node.is_running()).count() == 1 =>
        {
            *node = Target::All;
        }
        _ => {}
    }
    operation
}

fn working_leader(view: &ClusterView) -> Option<(NodeId, Option<Term>)> {
    view.known_leader().filter(|_| diagnosis::verdict(&diagnosis::as_running(view)).is_healthy())
}

/// Whether another node could win an election, but could not transfer leadership to `leader`.
fn has_disconnected_rival(view: &ClusterView, leader: NodeId) -> bool {
    let mut cut_off = view.nodes.iter().filter(|node| node.is_running() && view.is_parted_by_rule(node.id, leader));
    cut_off.any(|rival| view.members.is_majority(|voter| !view.is_parted_by_rule(rival.id, voter)))
}

const fn is_client(operation: &Operation) -> bool {
    matches!(operation, Operation::Submit { .. } | Operation::Read { .. })
}

/// An operation that is in the script, but whose answer has not been read yet.
struct Unanswered {
    command: String,
    operation: Operation,
    /// The operation's index in `Script::lines`.
    line: usize,
    /// Whether a later operation was sent before the answer.
    is_overtaken: bool,
}

struct Script {
    grammar: Grammar,
    lines: Vec<String>,
    view: Box<ClusterView>,
    /// The last leader that was elected, or under which writes worked, since the previous operation.
    leader: Option<(NodeId, Option<Term>)>,
    /// The leader that the script has established so far.
    established: Option<(NodeId, Option<Term>)>,
    /// Whether all nodes had the same log in the last view since the previous operation.
    is_converged: bool,
    unanswered: Vec<Unanswered>,
    /// The commands that were left out, and whose answers have not been read yet.
    abbreviated: Vec<String>,
}

impl Script {
    fn read(&mut self, record: Record) {
        match record {
            Record::View(view) => {
                if self.lines.is_empty() && !view.nodes.is_empty() {
                    self.lines = preamble(&view);
                }
                let elected = view.known_leader().filter(|(_, term)| self.is_new(*term));
                self.leader = working_leader(&view).or(elected).or(self.leader);
                let last = view.leader().and_then(|leader| leader.last);
                self.is_converged = last.is_some()
                    && view.faults.is_empty()
                    && view.load.is_none()
                    && view.nodes.iter().all(|node| node.is_running() && node.last == last);
                self.view = view;
            }
            // The lines were recorded with their escapes. Escaping one again would change its values.
            Record::Sent { line } if is_safe(&line) => self.send(&line),
            Record::Answer { command, .. } if !is_safe(&command) => {
                self.lines.push(omitted(&safe(&command), "it contains control characters"));
            }
            Record::Answer { command, result, is_ok, .. } => self.answer(&command, result.as_deref(), is_ok),
            _ => {}
        }
    }

    /// Whether `term` is later than that of the leader that the script has established.
    fn is_new(&self, term: Option<Term>) -> bool {
        self.established.is_some_and(|(_, established)| term > established)
    }

    /// Adds the commands that bring the cluster to the state that the session had reached.
    fn catch_up(&mut self) {
        let is_converged = std::mem::take(&mut self.is_converged);
        let Some(leader) = self.leader.take() else { return };
        let wait = if is_converged { "wait converged" } else { "wait leader" };
        if self.established.replace(leader) != Some(leader) {
            self.lines.push(wait.to_owned());
            if has_disconnected_rival(&self.view, leader.0) {
                self.lines.push(format!("# differs: a node that cannot reach {} may win and stay leader", leader.0));
                // Repeat the transfer until the link works again.
                self.established = None;
            }
            self.lines.push(format!("{TRY}{}", self.grammar.print(&Operation::Transfer(Some(leader.0)))));
        } else if !is_converged {
            return;
        }
        self.lines.push(wait.to_owned());
    }

    fn send(&mut self, command: &str) {
        if self.grammar.is_abbreviated(command) {
            self.abbreviated.push(command.to_owned());
            return self.lines.push(omitted(command, "the recording has only the start of a long key or value"));
        }
        let Ok(operation) = self.grammar.parse(command) else { return };
        let text = match &operation {
            Operation::Quit | Operation::Arm { .. } | Operation::Disarm => format!("# {command}"),
            Operation::Stop | Operation::Resume | Operation::Simulation(SimulationOperation::Step) => {
                omitted(command, "a script needs a running clock")
            }
            Operation::Simulation(_) => omitted(command, "it needs a simulated cluster"),
            _ => {
                self.catch_up();
                if self.view.nodes.iter().any(|node| self.is_new(node.term)) {
                    self.lines.push("# differs: an election had begun, which the script does not wait for".to_owned());
                }
                for earlier in &mut self.unanswered {
                    earlier.is_overtaken = true;
                }
                self.lines.push(format!("# {}", clock(self.view.now)));
                if matches!(operation, Operation::Load { duration: None, .. }) {
                    self.lines.push("# differs: the load runs for a shorter time, so it writes less".to_owned());
                }
                if is_client(&operation) {
                    command.to_owned()
                } else {
                    self.grammar.print(&generalize(operation.clone(), &self.view))
                }
            }
        };
        let line = self.lines.len();
        self.unanswered.push(Unanswered { command: command.to_owned(), operation, line, is_overtaken: false });
        self.lines.push(text);
    }

    fn answer(&mut self, command: &str, result: Option<&str>, is_ok: bool) {
        if let Some(position) = self.abbreviated.iter().position(|known| known == command) {
            self.abbreviated.remove(position);
            return;
        }

        // Drills and earlier releases record only the answers. A masked command has no result.
        let is_answered = |sent: &Unanswered| sent.command == command;
        let was_sent = self.unanswered.iter().any(is_answered);
        if !was_sent && result.is_some() && !self.grammar.is_abbreviated(command) {
            self.send(command);
        }
        let answer = result.map_or_else(|| command.to_owned(), |result| format!("{command}: {}", safe(result)));
        let Some(position) = self.unanswered.iter().position(is_answered) else {
            self.lines.push(omitted(&answer, "it is masked or incomplete"));
            return;
        };

        let sent = self.unanswered.remove(position);
        if is_ok && impact::is_fault(&sent.operation) {
            // Views from before the fault took effect do not show that the leader survived it.
            self.leader = None;
        }
        let line = &mut self.lines[sent.line];
        if !is_ok && !is_client(&sent.operation) {
            *line = format!("# {answer}");
        } else if !is_ok && !was_sent {
            *line = format!("# differs: the recording does not show when this was sent: {answer}");
        } else {
            if !is_ok {
                *line = format!("# failed in the session: {answer}\n{TRY}{line}");
            }
            self.mark_overlap(&sent);
        }
    }

    fn mark_overlap(&mut self, sent: &Unanswered) {
        let line = &mut self.lines[sent.line];
        let is_omitted = line.lines().all(|line| line.starts_with('#'));
        // A fault takes effect at once, so waiting for its answer changes nothing.
        if sent.is_overtaken && !is_omitted && !impact::is_fault(&sent.operation) {
            line.insert_str(0, &format!("# differs: the session did not wait for the answer to `{}`\n", sent.command));
        }
    }
}

fn omitted(command: &str, reason: &str) -> String {
    format!("# differs: `{command}` is left out, because {reason}")
}

fn preamble(view: &ClusterView) -> Vec<String> {
    let processes = if view.session.hosting == Hosting::Processes { " --processes" } else { "" };
    let mut lines = vec![
        format!("# raft-tui --nodes {} --seed {}{processes} --plain < THIS FILE", view.nodes.len(), view.seed),
        "# Transfers restore the recorded leaders, so terms and log indexes can be higher.".to_owned(),
        "# Idle time and the writes of other clients, such as those of a drill, are left out.".to_owned(),
    ];
    if view.session.hosting == Hosting::Attached || view.lacks(Feature::Control) {
        lines.push("# differs: the script starts new raft-tui nodes, without the recorded cluster's data".to_owned());
    }
    lines
}

/// Renders the script.
pub(crate) fn script(recording: &Recording, grammar: Grammar) -> String {
    let mut script = Script {
        grammar,
        lines: Vec::new(),
        view: Box::default(),
        leader: None,
        established: None,
        is_converged: false,
        unanswered: Vec::new(),
        abbreviated: Vec::new(),
    };
    for timed in recording.blocks.iter().flat_map(|block| block.records().unwrap_or_default()) {
        script.read(timed.record);
    }
    script.catch_up();
    for sent in std::mem::take(&mut script.unanswered) {
        if is_client(&sent.operation) {
            script.lines[sent.line].insert_str(0, &format!("# not answered in the session\n{TRY}"));
        }
        script.mark_overlap(&sent);
    }
    script.lines.join("\n") + "\n"
}
