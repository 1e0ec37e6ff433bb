//! Tracks the operations that wait for the cluster to reach some state, and answers them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;

use super::availability::is_down;
use super::conditions::{self, Wait};
use super::crashes::TimedCrash;
use super::{Hub, VIEW_INTERVAL};
use crate::model::exchange::ControlReply;
use crate::model::request::ControlRequest;
use crate::model::{
    Advice, Answer, ClusterEvent, ClusterView, Hosting, NodeView, OperationId, RefusalCode, Refused, RunState,
    SentMessage, Topic, message, narrate,
};
use crate::raft::{Epoch, Index, NodeId, format_node_ids};
use crate::session::analysis;
use crate::util::time::{ClusterDuration, ClusterTime};
use crate::util::units::{duration, exact_duration};

/// How long a status request waits for a report from a running node.
const STATUS_TIMEOUT: Duration = Duration::from_millis(1_500);

/// The most cluster time that a `step` operation lets pass. It exceeds a typical election timeout.
const STEP_MAX: ClusterDuration = ClusterDuration::from_millis(400);

/// The operations that are waiting for reports from the nodes.
#[derive(Default)]
pub(super) struct PendingOperations {
    waits: Vec<Wait>,
    steps: Vec<Step>,
    statuses: Vec<StatusRequest>,
    transitions: Vec<Transition>,
    /// When each node was asked for the latest report that it has sent on request.
    asked_at: BTreeMap<NodeId, Instant>,
    /// When the launcher restarts each node after a timed crash.
    pub(super) restarts: BTreeMap<NodeId, Instant>,
}

/// A `status` or `why` operation that is waiting for fresh reports.
struct StatusRequest {
    id: OperationId,
    requested_at: Instant,
    /// The topic of a `why` operation, or `None` for `status`.
    topic: Option<Topic>,
}

/// A `step` operation in progress.
struct Step {
    id: OperationId,
    began: ClusterTime,
}

/// A crash, restart or leadership transfer that has not completed yet.
struct Transition {
    id: OperationId,
    nodes: Vec<NodeId>,
    goal: Goal,
    /// The nodes that have been seen to start.
    started: BTreeSet<NodeId>,
}

/// The condition that a pending crash, restart, snapshot or leadership transfer waits for.
#[derive(PartialEq, Eq)]
pub(super) enum Goal {
    /// The launcher is killing the nodes, which must exit by this deadline.
    Down(Instant),
    /// The nodes have acknowledged a crash request, and must disconnect by this deadline.
    Disconnected(Instant),
    /// The nodes have acknowledged a timed crash in these epochs, and must have left them by the deadline.
    Waiting {
        until: Instant,
        epochs: Vec<Option<Epoch>>,
        crash: TimedCrash,
    },
    /// The nodes are starting, and must be running by this deadline.
    Up(Instant),
    /// The old leader has confirmed the transfer. The hub waits until this deadline for the new
    /// leader to report.
    Transferred(Instant),
    /// The leader has not confirmed the transfer, but a new leader may still appear by this
    /// deadline.
    MaybeTransferred(Instant),
    Snapshotted(Snapshots),
}

/// The snapshots that the operation `snapshot` waits for.
#[derive(PartialEq, Eq)]
pub(super) struct Snapshots {
    pub until: Instant,
    /// For each node, the index that its snapshot must cover.
    pub covers: Vec<Option<Index>>,
    pub done: String,
}

impl Snapshots {
    /// Returns the operation's answer, or `None` while it has to wait.
    fn answer(&self, view: &ClusterView, nodes: &[NodeId], now: Instant) -> Option<Answer> {
        let mut awaited = Vec::new();
        for (id, index) in nodes.iter().zip(&self.covers) {
            let Some(node) = view.node(*id).filter(|node| node.is_running()) else { continue };
            if node.status().map(|status| status.snapshot) < *index {
                awaited.push(*id);
            }
        }
        if awaited.is_empty() || view.stopped {
            return Some(Answer::Done(self.done.clone()));
        }
        let message = message![format_node_ids(&awaited), " has not recorded a snapshot yet; see ", Advice::Status];
        (now >= self.until).then_some(Answer::TimedOut { message })
    }
}

impl PendingOperations {
    fn has_reported_since(&self, node: NodeId, moment: Instant) -> bool {
        self.asked_at.get(&node).is_some_and(|asked_at| *asked_at >= moment)
    }

    pub(super) fn add_wait(&mut self, wait: Wait) {
        self.waits.push(wait);
    }

    pub(super) fn add_transition(&mut self, id: OperationId, nodes: Vec<NodeId>, goal: Goal) {
        self.transitions.push(Transition { id, nodes, goal, started: BTreeSet::new() });
    }

    /// Returns whether a pending operation needs the view to be updated at the highest rate.
    pub(super) const fn is_urgent(&self) -> bool {
        !self.statuses.is_empty() || !self.steps.is_empty()
    }

    /// Returns whether a pending operation keeps the session from becoming idle.
    pub(super) fn prevents_idle(&self) -> bool {
        !self.restarts.is_empty() || !self.waits.is_empty() || !self.statuses.is_empty() || !self.transitions.is_empty()
    }
}

/// Whether nothing is under way that the next reports would show: no fault, and no entry that a node lacks.
fn is_at_rest(view: &ClusterView) -> bool {
    let Some(leader) = view.leader() else { return false };
    let end = leader.last.map(|last| last.index);
    let is_level = |node: &NodeView| node.is_running() && node.leader == Some(leader.id) && node.applied == end;
    view.faults.is_empty() && view.nodes.iter().all(is_level)
}

impl Hub {
    /// Begins a `status` operation or, with a topic, a `why`.
    pub(super) fn begin_status(&mut self, id: OperationId, topic: Option<Topic>) {
        self.pending.statuses.push(StatusRequest { id, requested_at: self.clock.now(), topic });
        self.ask_for_reports();
    }

    /// Asks raft-tui's own running nodes for their states, so that a pending operation need not wait for their next reports.
    pub(super) fn ask_for_reports(&self) {
        let view = self.publisher.latest();
        // A stopped node answers nothing, and an exact simulation must not depend on what is asked.
        if view.stopped || self.capabilities.simulation.is_yes() {
            return;
        }
        let asked_at = self.clock.now();
        for id in view.nodes.iter().filter(|node| node.is_running()).map(|node| node.id) {
            let Some(node) = self.nodes.live(id).filter(|node| node.polled().is_none()) else { continue };
            let reply = node.handle.send_with_timeout(ControlRequest::Report, None, STATUS_TIMEOUT);
            self.spawn_then(reply, move |hub, reply| {
                if reply == Ok(ControlReply::Reported) {
                    hub.pending.asked_at.insert(id, asked_at);
                    hub.on_tick();
                }
            });
        }
    }

    /// Answers each status request once every running node has sent a report newer than the
    /// request. The answer then reflects all earlier writes. Waits at most [`STATUS_TIMEOUT`] for
    /// an unresponsive node.
    pub(super) fn resolve_statuses(&mut self) {
        if self.pending.statuses.is_empty() {
            return;
        }
        let now = self.clock.now();
        let view = self.publisher.latest();
        // Nodes send no new reports while the clock is stopped, so wait only briefly.
        let timeout = if view.stopped { VIEW_INTERVAL } else { STATUS_TIMEOUT };
        let running: Vec<_> = view.nodes.iter().filter(|node| node.is_running()).map(|node| node.id).collect();
        let has_journals = !self.awaits_journals();
        // A node's reports wait behind its journal, so the wait for them starts again while that arrives.
        if let Some(progress_at) = self.journal_progress_at() {
            for status in &mut self.pending.statuses {
                status.requested_at = status.requested_at.max(progress_at);
            }
        }
        let statuses = std::mem::take(&mut self.pending.statuses);
        // Otherwise the regular reports are awaited, so that followers have the time to learn of the last write.
        let is_at_rest = is_at_rest(&view);
        let is_fresh = |node: NodeId, moment: Instant| {
            self.nodes.is_current(node, moment) || (is_at_rest && self.pending.has_reported_since(node, moment))
        };
        let (ready, waiting): (Vec<_>, Vec<_>) = statuses.into_iter().partition(|status| {
            now.saturating_duration_since(status.requested_at) >= timeout
                || (has_journals && running.iter().all(|node| is_fresh(*node, status.requested_at)))
        });
        self.pending.statuses = waiting;
        if !ready.is_empty() {
            self.publish();
        }
        for StatusRequest { id, topic, .. } in ready {
            let view = self.publisher.latest();
            let answer = match topic {
                None => Answer::Status(view),
                Some(topic) => analysis::why(&view, topic),
            };
            self.answer(id, answer);
        }
    }

    pub(super) fn resolve_waits(&mut self) {
        if self.pending.waits.is_empty() {
            return;
        }
        let view = self.publisher.latest();
        // While the clock is stopped, old reports are still current.
        let mut waits = std::mem::take(&mut self.pending.waits);
        let fresh = |node: NodeId, moment: Instant| {
            view.stopped || self.nodes.is_current(node, moment) || self.pending.has_reported_since(node, moment)
        };
        let answers = conditions::resolve(&mut waits, &view, self.clock.now(), fresh);
        self.pending.waits = waits;
        for (id, answer) in answers {
            self.answer(id, answer);
        }
    }

    /// Answers the crashes, restarts and leadership transfers that have completed or timed out.
    pub(super) fn resolve_transitions(&mut self) {
        if self.pending.transitions.is_empty() {
            return;
        }
        let view = self.publisher.latest();
        let mut answers = Vec::new();
        let launcher = &self.launcher;
        let nodes = &self.nodes;
        let now = self.clock.now();
        self.pending.transitions.retain_mut(|pending| {
            pending
                .started
                .extend(view.nodes.iter().filter(|node| node.run_state == RunState::Starting).map(|node| node.id));
            let states = || pending.nodes.iter().map(|node| (*node, view.node(*node).map(|node| &node.run_state)));
            let names = format_node_ids(&pending.nodes);
            let has_ended =
                |(node, state): (NodeId, Option<&RunState>)| state.is_some_and(is_down) && !launcher.is_alive(node);
            let answer = match pending.goal {
                Goal::Down(_) if states().all(has_ended) => Answer::Done(format!("{names} crashed")),
                Goal::Disconnected(_) if pending.nodes.iter().all(|node| nodes.has_crashed(*node)) => {
                    Answer::Done(format!("{names} crashed"))
                }
                Goal::Disconnected(until) if now >= until => {
                    let reason = format!("{names} confirmed the crash but is still responding");
                    Refused::new(RefusalCode::AlreadyRunning, reason).into()
                }
                // The processes have exited, although the view does not show it.
                Goal::Down(until) if now >= until && pending.nodes.iter().all(|node| !launcher.is_alive(*node)) => {
                    Answer::Done(format!("{names} crashed"))
                }
                Goal::Down(until) if now >= until => {
                    Answer::TimedOut { message: format!("{names} has not exited yet").into() }
                }
                Goal::Down(_) | Goal::Disconnected(_) => return true,
                Goal::Waiting { until, ref epochs, crash } => {
                    let has_crashed = |(node, epoch): (&NodeId, &Option<Epoch>)| match nodes.live(*node) {
                        Some(node) => node.snapshot.report().map(|report| report.epoch) != *epoch,
                        None => !crash.awaits_reconnection,
                    };
                    if pending.nodes.iter().zip(epochs).all(has_crashed) {
                        Answer::Done(format!("{names} crashed, for {}", exact_duration(crash.duration)))
                    } else if now >= until {
                        Answer::TimedOut {
                            message: format!("{names} accepted the crash, but has not confirmed it: see its log")
                                .into(),
                        }
                    } else {
                        return true;
                    }
                }
                Goal::Transferred(until) | Goal::MaybeTransferred(until) => match nodes.leader() {
                    Some(leader) if !pending.nodes.contains(&leader) => Answer::Done(format!("{leader} leads now")),
                    _ if now < until => return true,
                    _ if pending.goal == Goal::MaybeTransferred(until) => Answer::TimedOut {
                        message: message![
                            "no node has taken over from {names} yet, but the transfer may still complete; see ",
                            Advice::Status
                        ],
                    },
                    _ => Answer::Done(format!("{names} has transferred leadership")),
                },
                Goal::Snapshotted(ref snapshots) => match snapshots.answer(&view, &pending.nodes, now) {
                    Some(answer) => answer,
                    None => return true,
                },
                Goal::Up(until) => {
                    let failed = states().filter(|(node, _)| {
                        // A remote node shows its earlier state until the restart has reached it.
                        if launcher.nodes().contains(node) {
                            !launcher.is_alive(*node)
                        } else {
                            pending.started.contains(node)
                        }
                    });
                    let failed = failed.filter_map(|(node, state)| match state {
                        Some(RunState::Halted { reason, .. }) => Some((node, reason.clone())),
                        Some(RunState::Crashed { .. }) => Some((node, "its process exited immediately".into())),
                        _ => None,
                    });
                    if let Some((node, reason)) = failed.into_iter().next() {
                        Refused::new(RefusalCode::Halted, message!["{node} halted: ", reason]).into()
                    } else if states().all(|(_, state)| state == Some(&RunState::Running)) {
                        let verb = if pending.nodes.len() == 1 { "is" } else { "are" };
                        Answer::Done(format!("{names} {verb} running"))
                    } else if now >= until {
                        let slow = states().filter(|(_, state)| *state != Some(&RunState::Running));
                        let slow: Vec<_> = slow.map(|(node, _)| node).collect();
                        Answer::TimedOut {
                            message: format!("no response from {} yet: see its log", format_node_ids(&slow)).into(),
                        }
                    } else {
                        return true;
                    }
                }
            };
            answers.push((pending.id, answer));
            false
        });
        for (id, answer) in answers {
            self.answer(id, answer);
        }
    }

    /// Answers the pending `crash` operations for `nodes`, which are about to restart. Otherwise
    /// those operations would see the nodes running again, and time out.
    pub(super) fn complete_crashes(&mut self, nodes: &[NodeId]) {
        let is_overtaken = |pending: &mut Transition| {
            matches!(pending.goal, Goal::Down(_) | Goal::Waiting { .. })
                && pending.nodes.iter().any(|node| nodes.contains(node))
        };
        for crash in self.pending.transitions.extract_if(.., is_overtaken).collect::<Vec<_>>() {
            self.answer(crash.id, Answer::Done(format!("{} crashed", format_node_ids(&crash.nodes))));
        }
    }

    /// Resumes the clock until the next event. The nodes keep running until the hub notices that
    /// event, which takes about 10 ms of real time.
    pub(super) fn begin_step(&mut self, id: OperationId) {
        self.pending.steps.push(Step { id, began: self.clock.cluster_now().0 });
        self.stop_clock(false);
    }

    /// Returns whether `events` complete a pending `step` operation. Any event that is shown to the
    /// user does.
    pub(super) fn ends_step(&self, events: &[ClusterEvent]) -> bool {
        !self.pending.steps.is_empty() && events.iter().any(|event| narrate::describe_event(event).is_some())
    }

    /// Returns whether any node has sent a message after `since` on the console's clock.
    fn has_sent_since(&self, since: ClusterTime) -> bool {
        let is_new = |sent: &[SentMessage]| sent.iter().any(|message| message.sent_at > since);
        let view = self.publisher.latest();
        if view.session.hosting == Hosting::InProcess {
            // These nodes share the console's clock, and their states are newer than the view.
            return self.nodes.states(self.clock.now()).iter().any(|state| is_new(&state.sent));
        }
        view.nodes.iter().any(|node| is_new(&node.sent))
    }

    /// Answers the pending `step` operations and stops the clock again. This happens once an event
    /// has occurred, a message was sent, or `STEP_MAX` has passed.
    pub(super) fn resolve_steps(&mut self, has_progress: bool) {
        let Some(first) = self.pending.steps.first() else { return };
        let (now, is_stopped) = self.clock.cluster_now();
        let passed = now.since(first.began);
        let has_progress = has_progress || self.has_sent_since(first.began);
        if !has_progress && !is_stopped && passed < STEP_MAX {
            return;
        }
        self.stop_clock(true);
        self.publish();
        let suffix = if has_progress { "" } else { " in which nothing happened" };
        for Step { id, .. } in std::mem::take(&mut self.pending.steps) {
            self.answer(id, Answer::Done(format!("stopped after {}{suffix}", duration(passed / 1_000 * 1_000))));
        }
    }
}
