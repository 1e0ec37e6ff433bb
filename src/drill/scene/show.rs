//! The state machine that plays a list of scenes.
//!
//! The presenter advances the show with a key press, which `Show::next` handles. Between presses,
//! `Show::observe` returns one operation at a time for the caller to send, and waits for the
//! step's conditions.
//!
//! Unless a scene continues the previous one, it starts with all nodes up, no faults and one
//! leader. A second key press skips an incomplete step, so the presenter cannot get stuck.

use std::sync::Arc;
use std::time::Duration;

use super::aliases::Aliases;
use super::file::{AnswerSource, AudienceQuestion, Scene, SceneStep};
use crate::diagnosis;
use crate::drill::spec::condition::DrillCondition;
use crate::drill::spec::names;
use crate::drill::verify::evaluate::{Fact, Sample, StepContext, highest_term, majority_leader};
use crate::drill::verify::watch::ConditionWatch;
use crate::model::grammar::Grammar;
use crate::model::{Answer, ClusterView, Feature, Operation, OperationId, RunState, Target, impact, narrate};
use crate::raft::Index;
use crate::util::time::RealTime;

/// The conditions that must hold before a scene starts.
const HEALTHY: [&str; 3] = ["leaders == 1", "claimants == 1", "in_sync == all"];

/// The minimum real time between two operations that reset the cluster for a scene.
const RESET_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Clone, Debug)]
enum Phase {
    /// The cluster is being restored to a healthy state.
    Preparing,
    /// The step's question is shown, and its operations have not started.
    Asking,
    /// The step's operations are being sent. Contains the index of the next operation.
    Running(usize),
    /// The step is waiting for its conditions to hold in a view newer than the given version.
    Waiting(u64, Vec<ConditionWatch>),
    /// The clock is being stopped, after which the facts are checked again.
    Pausing,
    /// The step is complete.
    Done,
}

/// The audience's answer to a question.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Guess {
    /// The number of the choice that the audience picked.
    pub chosen: Option<usize>,
    /// The number of the correct choice, once the step is complete.
    pub correct: Option<usize>,
}

/// The playback state of a list of scenes.
#[derive(Clone, Debug)]
pub struct Show {
    pub scenes: Arc<Vec<Scene>>,
    pub scene: usize,
    pub step: usize,
    phase: Phase,
    aliases: Aliases,
    context: StepContext,
    /// The leader's last log index when the scene started.
    start_index: Index,
    /// Whether the show has stopped the cluster's clock and must resume it for a later step.
    has_paused: bool,
    /// Whether the scene is skipped, because the cluster has the wrong number of nodes.
    is_skipped: bool,
    /// The show's operations that have no answer yet.
    unanswered: Vec<OperationId>,
    /// The operation whose response must arrive before the show continues.
    awaited_id: Option<OperationId>,
    /// Whether the show must wait for a response to its most recent operation.
    is_awaited: bool,
    /// Whether that operation only stops, resumes or paces the clock, so that its answer is not worth showing.
    changes_clock: bool,
    /// The time of the last operation that was sent to reset the cluster.
    last_reset: Option<RealTime>,
    /// Whether the presenter has tried to advance before the step was complete. A second attempt
    /// skips the step.
    skip_requested: bool,
    /// The text of the last response.
    answer: String,
    pub guess: Guess,
    /// The number of correct guesses and the total number of guesses.
    pub score: (u32, u32),
    /// The error to show to the speaker, if any.
    pub error: Option<String>,
}

impl Show {
    /// Starts at the first scene. `scenes` must not be empty.
    pub(crate) fn new(scenes: Arc<Vec<Scene>>) -> Self {
        Self {
            scenes,
            scene: 0,
            step: 0,
            phase: Phase::Preparing,
            aliases: Aliases::default(),
            context: StepContext::default(),
            start_index: Index::ZERO,
            has_paused: false,
            is_skipped: false,
            unanswered: Vec::new(),
            awaited_id: None,
            is_awaited: false,
            changes_clock: false,
            last_reset: None,
            skip_requested: false,
            answer: String::new(),
            guess: Guess::default(),
            score: (0, 0),
            error: None,
        }
    }

    fn scene(&self) -> Option<&Scene> {
        self.scenes.get(self.scene)
    }

    fn current_step(&self) -> Option<&SceneStep> {
        self.scene()?.steps.get(self.step)
    }

    /// Returns whether the show is waiting for a key press, either at a question or after a
    /// completed step.
    pub(crate) const fn is_ready(&self) -> bool {
        matches!(self.phase, Phase::Asking | Phase::Done)
    }

    /// Returns whether the last step of the last scene is complete.
    pub(crate) fn is_over(&self) -> bool {
        let is_last = self.scene().is_none_or(|scene| self.step + 1 == scene.steps.len());
        matches!(self.phase, Phase::Done) && is_last && self.scene + 1 >= self.scenes.len()
    }

    /// Processes a new view, and returns the next operation to send, if any.
    pub(crate) fn observe(&mut self, view: &ClusterView, grammar: Grammar) -> Option<Operation> {
        if self.awaited_id.is_some() {
            return None;
        }
        let operation = self.proceed(view, grammar)?;
        self.changes_clock = operation.changes_clock();
        Some(operation)
    }

    fn proceed(&mut self, view: &ClusterView, grammar: Grammar) -> Option<Operation> {
        match &mut self.phase {
            Phase::Preparing => self.prepare(view),
            Phase::Running(done) => {
                let done = *done;
                self.phase = Phase::Running(done + 1);
                self.next_operation(done, view, grammar)
            }
            Phase::Waiting(known, _) if view.version <= *known => None,
            Phase::Waiting(_, watches) => {
                let sample = scene_sample(view, &self.context);
                for watch in watches.iter_mut() {
                    watch.observe(&sample);
                }
                if !watches.iter().all(ConditionWatch::is_met) || self.false_fact(view).is_some() {
                    return None;
                }
                if self.current_step()?.pauses {
                    self.phase = Phase::Pausing;
                    return Some(self.set_paused(true));
                }
                self.end_step(view);
                None
            }
            Phase::Pausing if !view.stopped => None,
            Phase::Pausing => {
                if self.false_fact(view).is_some() {
                    self.phase = Phase::Waiting(view.version, Vec::new());
                    return Some(self.set_paused(false));
                }
                self.end_step(view);
                None
            }
            Phase::Asking | Phase::Done => None,
        }
    }

    const fn set_paused(&mut self, is_paused: bool) -> Operation {
        self.has_paused = is_paused;
        self.is_awaited = true;
        if is_paused { Operation::Stop } else { Operation::Resume }
    }

    /// Returns the first phrase of the step's captions that is not true, with the failing
    /// condition.
    pub(crate) fn false_fact(&self, view: &ClusterView) -> Option<String> {
        let view = &*diagnosis::as_running(view);
        let sample = scene_sample(view, &self.context);
        let is_false = |condition: &&String| {
            let fact = self.aliases.fill(condition).ok().and_then(|text| text.parse::<Fact>().ok());
            fact.is_none_or(|fact| sample.evaluate_fact(&fact, self.start_index, &self.answer) == Some(false))
        };
        self.current_step()?.facts.iter().find_map(|(phrase, conditions)| {
            Some(format!("\"{}\" ({})", self.aliases.expand(phrase, view), conditions.iter().find(is_false)?))
        })
    }

    /// Returns whether `condition` is true, or `None` if that is unknown.
    fn holds(&self, condition: &str, view: &ClusterView) -> Option<bool> {
        let condition: DrillCondition = self.aliases.fill(condition).ok()?.parse().ok()?;
        scene_sample(view, &self.context).evaluate(&condition).map(|(holds, _)| holds)
    }

    /// Returns the next operation needed to make the cluster healthy. Once it is healthy, starts
    /// the scene's first step.
    fn prepare(&mut self, view: &ClusterView) -> Option<Operation> {
        let any_node = |wanted: fn(&RunState) -> bool| view.nodes.iter().any(|node| wanted(&node.run_state));
        let missing = if view.stopped {
            Some(Operation::Resume)
        } else if view.load.is_some() {
            Some(Operation::LoadStop)
        } else if !view.faults.is_empty() {
            Some(Operation::Heal)
        } else if any_node(|state| matches!(state, RunState::Crashed { .. } | RunState::Halted { .. })) {
            Some(Operation::Restart(Target::All))
        } else if any_node(|state| matches!(state, RunState::Paused)) {
            Some(Operation::Unpause(Target::All))
        } else {
            None
        };
        if let Some(operation) = missing {
            // The view may not show the effect of the previous operation yet, so wait before
            // sending another.
            let is_too_soon = self.last_reset.is_some_and(|last_reset| view.real_now < last_reset + RESET_INTERVAL);
            if is_too_soon {
                return None;
            }
            self.last_reset = Some(view.real_now);
            self.is_awaited = true;
            return Some(operation);
        }
        if HEALTHY.iter().all(|text| self.holds(text, view) == Some(true)) {
            self.aliases = Aliases::from_view(view);
            self.start_index = view.leader().and_then(|leader| leader.last).map_or(Index::ZERO, |last| last.index);
            self.last_reset = None;
            self.has_paused = false;
            let needed = self.scene().map_or(0, |scene| scene.min_nodes);
            let count = self.aliases.0.len();
            self.is_skipped =
                count < needed || (count > needed && self.scene().is_some_and(super::catalog::counts_its_nodes));
            if self.is_skipped {
                self.error = Some(format!(
                    "this scene needs {needed} nodes, not {count}: start with --nodes {needed}, or change the members with M"
                ));
                self.phase = Phase::Done;
                self.step = self.scene().map_or(0, |scene| scene.steps.len() - 1);
                return None;
            }
            self.begin_step(view);
        }
        None
    }

    fn begin_step(&mut self, view: &ClusterView) {
        self.skip_requested = false;
        self.guess = Guess::default();
        self.context = StepContext { targets: Vec::new(), term_before: highest_term(view), ..StepContext::default() };
        let asks = self.current_step().is_some_and(|step| step.question.is_some());
        self.phase = if asks { Phase::Asking } else { Phase::Running(0) };
    }

    /// Returns the current step's next operation, given that `done` operations have been sent. If
    /// none remain, starts waiting for the step's conditions.
    fn next_operation(&mut self, done: usize, view: &ClusterView, grammar: Grammar) -> Option<Operation> {
        let step = self.current_step()?.clone();
        let Some(text) = step.run.iter().chain(&step.send).nth(done) else {
            if self.has_paused {
                return Some(self.set_paused(false));
            }
            let watches = step.until.iter().filter_map(|text| self.aliases.fill(text).ok()?.parse().ok());
            let now = view.real_now.since_start();
            let watches = watches.map(|condition| ConditionWatch::new(condition, now)).collect();
            self.phase = Phase::Waiting(view.version, watches);
            return None;
        };
        self.is_awaited = done < step.run.len();
        let filled = self.aliases.fill(text);
        let filled = filled.and_then(|text| names::resolve_roles(&text, &names::roles(view), names::new_member(view)));
        match filled.map_err(|reason| reason.0).and_then(|line| grammar.parse(&line).map_err(|error| error.message)) {
            Ok(operation) => {
                // If the show has stopped the clock, resume it before the operation. Faults and
                // heals are applied with the clock stopped, so that they take effect together. That
                // is not possible with another engine's servers, which are frozen meanwhile.
                let is_setup =
                    impact::is_fault(&operation) || matches!(operation, Operation::Heal | Operation::HealLinks(_));
                if self.has_paused && (!is_setup || view.lacks(Feature::Control)) {
                    self.phase = Phase::Running(done);
                    return Some(self.set_paused(false));
                }
                Some(operation)
            }
            Err(reason) => {
                self.error = Some(reason);
                None
            }
        }
    }

    fn end_step(&mut self, view: &ClusterView) {
        self.phase = Phase::Done;
        let Some(question) = self.current_step().and_then(|step| step.question.clone()) else { return };
        self.guess.correct = self.correct_choice(&question, view);
        if let (Some(chosen), Some(right)) = (self.guess.chosen, self.guess.correct) {
            self.score = (self.score.0 + u32::from(chosen == right), self.score.1 + 1);
        }
    }

    fn correct_choice(&self, question: &AudienceQuestion, view: &ClusterView) -> Option<usize> {
        match &question.answer {
            AnswerSource::Leader => {
                let leader = majority_leader(view).map(|leader| leader.id);
                Some(leader.map_or(0, |leader| leader.0 as usize))
            }
            AnswerSource::Holds(text) => Some(if self.holds(text, view)? { 1 } else { 2 }),
            AnswerSource::Response(choices) => {
                choices.iter().position(|choice| self.answer.contains(choice.as_str())).map(|index| index + 1)
            }
        }
    }

    /// Returns the number key and the label of each possible answer.
    pub(crate) fn choices(&self, view: &ClusterView) -> Vec<(usize, String)> {
        let Some(question) = self.current_step().and_then(|step| step.question.as_ref()) else { return Vec::new() };
        match &question.answer {
            AnswerSource::Leader => {
                let nodes = view.nodes.iter().filter(|node| !node.is_learner && node.id.0 <= 9);
                let nobody = std::iter::once((0, String::from("nobody")));
                nodes.map(|node| (node.id.0 as usize, node.id.to_string())).chain(nobody).collect()
            }
            AnswerSource::Holds(_) => vec![(1, String::from("yes")), (2, String::from("no"))],
            AnswerSource::Response(choices) => (1..).zip(choices.iter().cloned()).collect(),
        }
    }

    /// Returns whether the scene is asking the audience a question.
    pub(crate) const fn is_asking(&self) -> bool {
        matches!(self.phase, Phase::Asking)
    }

    /// Records the audience's choice.
    pub(crate) const fn guess(&mut self, choice: usize) {
        self.guess.chosen = Some(choice);
    }

    /// Records that the operation returned by [`Self::observe`] has been sent as request `id`.
    pub(crate) fn sent(&mut self, id: OperationId) {
        self.unanswered.push(id);
        if self.is_awaited {
            self.awaited_id = Some(id);
        }
    }

    /// Processes a response. Returns whether it belongs to one of the show's operations.
    pub(crate) fn answered(&mut self, id: OperationId, answer: &Answer, grammar: Grammar) -> bool {
        if self.awaited_id.take_if(|awaited| *awaited == id).is_some() {
            let text = narrate::describe_answer_with(answer, grammar.commands());
            if !answer.is_ok() {
                self.error = Some(text.clone());
            }
            if !(self.changes_clock && answer.is_ok()) {
                self.answer = text;
            }
        }
        self.unanswered.extract_if(.., |pending| *pending == id).count() > 0
    }

    /// Advances the show on a key press. The error explains why the show cannot advance.
    pub(crate) fn next(&mut self, view: &ClusterView) -> Result<(), String> {
        match &self.phase {
            Phase::Asking => self.phase = Phase::Running(0),
            Phase::Done => self.advance(view)?,
            Phase::Preparing | Phase::Running(_) | Phase::Waiting(..) | Phase::Pausing if !self.skip_requested => {
                self.skip_requested = true;
                return Err(format!("not yet: {}; press again to continue", self.wait_reason(view)));
            }
            Phase::Preparing => {
                self.aliases = Aliases::from_view(view);
                self.begin_step(view);
            }
            Phase::Running(_) | Phase::Waiting(..) | Phase::Pausing => {
                self.awaited_id = None;
                self.advance(view)?;
            }
        }
        self.error = None;
        Ok(())
    }

    fn advance(&mut self, view: &ClusterView) -> Result<(), String> {
        if self.scene().is_some_and(|scene| self.step + 1 < scene.steps.len()) {
            self.step += 1;
            self.begin_step(view);
        } else if let Some(next) = self.scenes.get(self.scene + 1) {
            // A skipped scene leaves nothing to continue.
            let continues = next.continues && !self.is_skipped;
            self.scene += 1;
            self.step = 0;
            self.phase = Phase::Preparing;
            if continues {
                self.begin_step(view);
            }
        } else {
            return Err(String::from("that was the last scene: Esc shows the whole dashboard"));
        }
        Ok(())
    }

    /// Continues after a detour. The scene starts again if what it has shown is no longer true.
    pub(crate) fn resume(&mut self, view: &ClusterView) {
        if matches!(self.phase, Phase::Done) && !self.is_skipped && self.false_fact(view).is_some() {
            self.restart();
        }
    }

    /// Restarts the current scene, or goes to the previous scene if already at the first step.
    pub(crate) fn back(&mut self) {
        if self.step == 0 { self.previous_scene() } else { self.restart() }
    }

    pub(crate) fn previous_scene(&mut self) {
        self.scene = self.scene.saturating_sub(1);
        self.restart();
    }

    /// Skips to the next scene that does not continue the current one.
    pub(crate) fn next_scene(&mut self) {
        if let Some(next) = (self.scene + 1..self.scenes.len()).find(|scene| !self.scenes[*scene].continues) {
            self.scene = next;
            self.restart();
        }
    }

    /// Starts the current scene again, or the one that it continues.
    fn restart(&mut self) {
        while self.scene > 0 && self.scene().is_some_and(|scene| scene.continues) {
            self.scene -= 1;
        }
        self.step = 0;
        self.phase = Phase::Preparing;
        self.awaited_id = None;
        self.last_reset = None;
        self.error = None;
        self.skip_requested = false;
    }

    /// Describes what the show is waiting for.
    pub(crate) fn wait_reason(&self, view: &ClusterView) -> String {
        match &self.phase {
            Phase::Preparing => String::from("waiting for all nodes"),
            Phase::Asking => String::from("waiting for the audience"),
            Phase::Running(_) | Phase::Pausing => String::from("waiting for a response"),
            Phase::Waiting(_, watches) => {
                let missing = watches.iter().map(ConditionWatch::live).filter(|live| !live.is_true);
                let missing: Vec<_> = missing.map(|live| live.condition).collect();
                match self.false_fact(view).filter(|_| missing.is_empty()) {
                    Some(fact) => format!("this fact is not true: {fact}"),
                    None => format!("waiting for {}", missing.join(", ")),
                }
            }
            Phase::Done => String::from("the step is complete"),
        }
    }

    /// Returns the step's caption, plus its result caption once the step is complete.
    pub(crate) fn captions(&self, view: &ClusterView) -> (String, Option<String>) {
        let Some(step) = self.current_step() else { return Default::default() };
        if matches!(self.phase, Phase::Preparing) {
            return (String::from("Waiting until all nodes are up and have a leader."), None);
        }
        if self.is_skipped {
            return (String::from("This scene is skipped."), None);
        }
        let then = step
            .result_caption
            .as_ref()
            .filter(|_| matches!(self.phase, Phase::Done) && self.false_fact(view).is_none());
        (self.aliases.expand(&step.caption, view), then.map(|then| self.aliases.expand(then, view)))
    }

    /// Returns the current step's question, if any.
    pub(crate) fn question(&self, view: &ClusterView) -> Option<String> {
        let is_asked = !matches!(self.phase, Phase::Preparing) && !self.is_skipped;
        let question = self.current_step()?.question.as_ref().filter(|_| is_asked)?;
        Some(self.aliases.expand(&question.text, view))
    }

    /// Returns the speaker's notes, with the current position and a preview of the next step.
    pub(crate) fn notes(&self, view: &ClusterView) -> String {
        let title = |scene: usize| self.scenes.get(scene).map_or("", |scene| scene.title.as_str());
        let steps = self.scene().map_or(0, |scene| scene.steps.len());
        let next = match self.scene().and_then(|scene| scene.steps.get(self.step + 1)) {
            Some(next) => format!("Next: {}", self.aliases.expand(&next.caption, view)),
            None if self.scene + 1 < self.scenes.len() => format!("Next scene: {}", title(self.scene + 1)),
            None => String::from("This is the last step."),
        };
        let notes = self.current_step().and_then(|step| step.notes.as_ref());
        let parts = [
            Some(format!("Scene {} of {}: {}", self.scene + 1, self.scenes.len(), title(self.scene))),
            Some(format!("Step {} of {steps}", self.step + 1)),
            Some(self.captions(view).0),
            notes.map(|notes| self.aliases.expand(notes, view)),
            Some(next),
        ];
        parts.into_iter().flatten().collect::<Vec<_>>().join("\n\n") + "\n"
    }
}

fn scene_sample<'a>(view: &'a ClusterView, step: &'a StepContext) -> Sample<'a> {
    Sample { at: view.real_now.since_start(), view, clients: None, step }
}
