//! How far a show is: which scene, which step, what is to be done next, and what the audience guessed. PURE.
//!
//! The speaker's key goes on ([`Show::next`]). Between two presses the show names one operation after another
//! ([`Show::observe`]) and waits until the cluster reports what the step is about.
//!
//! Kept true: one operation at a time; a scene begins with all nodes up, no fault and one leader; the speaker is never stuck: the
//! key pressed twice goes on whatever the cluster does.
//! Not here: who sends operations (`tui/update/stage.rs`, `rehearsal.rs`).

use std::sync::Arc;

use super::cast::Cast;
use super::fact::SceneFact;
use super::file::{AudienceQuestion, RightAnswer, Scene, SceneStep};
use crate::drill::condition::DrillCondition;
use crate::drill::figures::{Look, StepContext, followed_leader, highest_term};
use crate::drill::ledger::ClientFigures;
use crate::drill::names;
use crate::drill::watch::ConditionWatch;
use crate::insight;
use crate::model::grammar::Grammar;
use crate::model::{Answer, ClusterView, Hosting, Operation, OperationId, RunState, Target, impact, narrate};
use crate::raft::{Index, NodeId};

/// What a scene begins with.
const WHOLE: [&str; 3] = ["leaders == 1", "claimants == 1", "in_sync == all"];

/// Before the cluster is asked again for what it has not done, in microseconds of real time.
const AGAIN_US: u64 = 1_000_000;

/// What the show does now.
#[derive(Clone, Debug)]
enum Phase {
    /// The cluster is made whole.
    Preparing,
    /// The audience is asked; nothing has begun.
    Asking,
    /// So many operations of the step were named.
    Running(usize),
    /// They are done, and it is waited until this holds in a view newer than this one.
    Waiting(u64, Vec<ConditionWatch>),
    /// The clock is being stopped, after which the facts are checked again.
    Pausing,
    /// It has happened.
    Done,
}

/// What the audience said, and what came of it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Guess {
    /// Number of the choice.
    pub said: Option<usize>,
    /// The choice that was right, as soon as the cluster has shown it.
    pub right: Option<usize>,
}

/// A show.
#[derive(Clone, Debug)]
pub struct Show {
    pub scenes: Arc<Vec<Scene>>,
    pub scene: usize,
    pub step: usize,
    phase: Phase,
    cast: Cast,
    context: StepContext,
    /// The commit index when the scene began.
    began_at: Index,
    /// The show has stopped the clock, and resumes it when a step needs time to pass.
    has_paused: bool,
    /// The show's operations that have no answer yet.
    unanswered: Vec<OperationId>,
    /// The operation whose answer is waited for.
    waits_for: Option<OperationId>,
    /// Whether that is so for the one that was named last.
    is_awaited: bool,
    /// When the cluster was asked last to be whole.
    asked_us: Option<u64>,
    /// The key was pressed although the step has not happened; pressed again, it goes on.
    insists: bool,
    /// What the last answer said.
    answer: String,
    pub guess: Guess,
    /// How many guesses were right, and how many there were.
    pub score: (u32, u32),
    /// What could not be done.
    pub trouble: Option<String>,
}

impl Show {
    /// The beginning of the first scene. There must be one.
    #[must_use]
    pub fn begin(scenes: Arc<Vec<Scene>>) -> Self {
        Self {
            scenes,
            scene: 0,
            step: 0,
            phase: Phase::Preparing,
            cast: Cast::default(),
            context: StepContext::default(),
            began_at: Index::ZERO,
            has_paused: false,
            unanswered: Vec::new(),
            waits_for: None,
            is_awaited: false,
            asked_us: None,
            insists: false,
            answer: String::new(),
            guess: Guess::default(),
            score: (0, 0),
            trouble: None,
        }
    }

    fn scene(&self) -> Option<&Scene> {
        self.scenes.get(self.scene)
    }

    fn now(&self) -> Option<&SceneStep> {
        self.scene()?.steps.get(self.step)
    }

    /// Whether the speaker's key goes on at once.
    #[must_use]
    pub const fn is_ready(&self) -> bool {
        matches!(self.phase, Phase::Asking | Phase::Done)
    }

    /// Whether the last step of the last scene has happened.
    #[must_use]
    pub fn is_over(&self) -> bool {
        let is_last = self.scene().is_none_or(|scene| self.step + 1 == scene.steps.len());
        matches!(self.phase, Phase::Done) && is_last && self.scene + 1 >= self.scenes.len()
    }

    /// Takes note of the cluster, and names what is to be asked of it now.
    pub fn observe(&mut self, view: &ClusterView, grammar: Grammar) -> Option<Operation> {
        if self.waits_for.is_some() {
            return None;
        }
        match &mut self.phase {
            Phase::Preparing => self.prepare(view),
            Phase::Running(done) => {
                let done = *done;
                self.phase = Phase::Running(done + 1);
                self.next_operation(done, view, grammar)
            }
            Phase::Waiting(known, _) if view.version <= *known => None,
            Phase::Waiting(_, watches) => {
                let clients = ClientFigures::default();
                let look = Look { at_us: view.real_us, view, clients: &clients, step: &self.context };
                for watch in watches.iter_mut() {
                    watch.look(&look);
                }
                if !watches.iter().all(ConditionWatch::is_met) || self.false_fact(view).is_some() {
                    return None;
                }
                if self.now()?.pauses {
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
        (self.has_paused, self.is_awaited) = (is_paused, true);
        if is_paused { Operation::Stop } else { Operation::Resume }
    }

    /// The first words of this step that the cluster contradicts, with the condition that fails.
    #[must_use]
    pub fn false_fact(&self, view: &ClusterView) -> Option<String> {
        let (clients, view) = (ClientFigures::default(), &*insight::as_running(view));
        let look = Look { at_us: view.real_us, view, clients: &clients, step: &self.context };
        let is_false = |condition: &&String| {
            let fact = self.cast.fill(condition).ok().and_then(|text| text.parse::<SceneFact>().ok());
            fact.is_none_or(|fact| fact.holds(&look, self.began_at, &self.answer) == Some(false))
        };
        self.now()?.facts.iter().find_map(|(words, conditions)| {
            Some(format!("\"{}\" ({})", self.cast.sentence(words, view), conditions.iter().find(is_false)?))
        })
    }

    /// Whether a condition is true now; `None` where that is not known.
    fn holds(&self, condition: &str, view: &ClusterView) -> Option<bool> {
        let clients = ClientFigures::default();
        let look = Look { at_us: view.real_us, view, clients: &clients, step: &self.context };
        let condition: DrillCondition = self.cast.fill(condition).ok()?.parse().ok()?;
        condition.judge(&look).map(|(holds, _)| holds)
    }

    /// What makes the cluster whole; begins the first step once it is.
    fn prepare(&mut self, view: &ClusterView) -> Option<Operation> {
        let is = |wanted: fn(&RunState) -> bool| view.nodes.iter().any(|node| wanted(&node.run_state));
        let missing = if view.stopped {
            Some(Operation::Resume)
        } else if view.load.is_some() {
            Some(Operation::LoadStop)
        } else if !view.faults.is_empty() {
            Some(Operation::Heal)
        } else if is(|state| matches!(state, RunState::Crashed { .. } | RunState::Halted { .. })) {
            Some(Operation::Restart(Target::All))
        } else if is(|state| matches!(state, RunState::Paused)) {
            Some(Operation::Unpause(Target::All))
        } else {
            None
        };
        if let Some(operation) = missing {
            // What was asked shows in the view a moment after the answer.
            let was_asked = self.asked_us.is_some_and(|asked_us| view.real_us < asked_us + AGAIN_US);
            if was_asked {
                return None;
            }
            self.asked_us = Some(view.real_us);
            self.is_awaited = true;
            return Some(operation);
        }
        if WHOLE.iter().all(|text| self.holds(text, view) == Some(true)) {
            self.cast = Cast::of(view);
            self.began_at = view.leader().and_then(|leader| leader.last).map_or(Index::ZERO, |last| last.index);
            (self.asked_us, self.has_paused) = (None, false);
            let needed = self.scene().map_or(0, |scene| scene.nodes_min);
            if self.cast.0.len() < needed {
                self.trouble = Some(format!("this scene needs {needed} nodes: start with --nodes {needed}"));
                (self.phase, self.step) = (Phase::Done, self.scene().map_or(0, |scene| scene.steps.len() - 1));
                return None;
            }
            self.begin_step(view);
        }
        None
    }

    fn begin_step(&mut self, view: &ClusterView) {
        self.insists = false;
        self.guess = Guess::default();
        self.context = StepContext { targets: Vec::new(), term_before: highest_term(view), ..StepContext::default() };
        let asks = self.now().is_some_and(|step| step.question.is_some());
        self.phase = if asks { Phase::Asking } else { Phase::Running(0) };
    }

    /// The operation after so many of this step; behind the last one it is waited for what they lead to.
    fn next_operation(&mut self, done: usize, view: &ClusterView, grammar: Grammar) -> Option<Operation> {
        let step = self.now()?.clone();
        let Some(text) = step.run.iter().chain(&step.send).nth(done) else {
            if self.has_paused {
                return Some(self.set_paused(false));
            }
            let watches = step.until.iter().filter_map(|text| self.cast.fill(text).ok()?.parse().ok());
            let watches = watches.map(|one| ConditionWatch::new(one, view.real_us)).collect();
            self.phase = Phase::Waiting(view.version, watches);
            return None;
        };
        self.is_awaited = done < step.run.len();
        let members: Vec<NodeId> = view.nodes.iter().map(|node| node.id).collect();
        let filled = self.cast.fill(text);
        let filled = filled.and_then(|text| names::fill(&text, &names::roles(view), names::new_node(&members)));
        match filled.map_err(|why| why.0).and_then(|line| grammar.parse(&line).map_err(|error| error.sentence)) {
            Ok(operation) => {
                // Faults are set up before time goes on, so that they take effect together. Stopped processes cannot take them.
                let is_setup =
                    impact::is_fault(&operation) || matches!(operation, Operation::Heal | Operation::HealLinks(_));
                if self.has_paused && !(is_setup && view.session.hosting == Hosting::InProcess) {
                    self.phase = Phase::Running(done);
                    return Some(self.set_paused(false));
                }
                Some(operation)
            }
            Err(why) => {
                self.trouble = Some(why);
                None
            }
        }
    }

    fn end_step(&mut self, view: &ClusterView) {
        self.phase = Phase::Done;
        let Some(question) = self.now().and_then(|step| step.question.clone()) else { return };
        self.guess.right = self.right_choice(&question, view);
        if let (Some(said), Some(right)) = (self.guess.said, self.guess.right) {
            self.score = (self.score.0 + u32::from(said == right), self.score.1 + 1);
        }
    }

    fn right_choice(&self, question: &AudienceQuestion, view: &ClusterView) -> Option<usize> {
        match &question.answer {
            RightAnswer::Leader => {
                let leader = followed_leader(view).map(|leader| leader.id);
                Some(leader.map_or(0, |leader| leader.0 as usize))
            }
            RightAnswer::Holds(text) => Some(if self.holds(text, view)? { 1 } else { 2 }),
            RightAnswer::Said(choices) => {
                choices.iter().position(|choice| self.answer.contains(choice.as_str())).map(|place| place + 1)
            }
        }
    }

    /// What the audience can say: the number to press, and what it stands for.
    #[must_use]
    pub fn choices(&self, view: &ClusterView) -> Vec<(usize, String)> {
        let Some(question) = self.now().and_then(|step| step.question.as_ref()) else { return Vec::new() };
        match &question.answer {
            RightAnswer::Leader => {
                let nodes = view.nodes.iter().filter(|node| !node.is_learner && node.id.0 <= 9);
                let nobody = std::iter::once((0, String::from("nobody")));
                nodes.map(|node| (node.id.0 as usize, node.id.to_string())).chain(nobody).collect()
            }
            RightAnswer::Holds(_) => vec![(1, String::from("yes")), (2, String::from("no"))],
            RightAnswer::Said(choices) => (1..).zip(choices.iter().cloned()).collect(),
        }
    }

    /// Whether the audience is being asked.
    #[must_use]
    pub const fn asks(&self) -> bool {
        matches!(self.phase, Phase::Asking)
    }

    /// The audience says this.
    pub const fn guess(&mut self, choice: usize) {
        self.guess.said = Some(choice);
    }

    /// The operation that was named last was sent with this number.
    pub fn sent(&mut self, id: OperationId) {
        self.unanswered.push(id);
        if self.is_awaited {
            self.waits_for = Some(id);
        }
    }

    /// Takes note of an answer. Returns whether it is to one of the show's operations.
    pub fn answered(&mut self, id: OperationId, answer: &Answer, grammar: Grammar) -> bool {
        if self.waits_for.take_if(|awaited| *awaited == id).is_some() {
            let text = narrate::answer_with(answer, grammar.commands());
            if !answer.is_good() {
                self.trouble = Some(text.clone());
            }
            if !narrate::is_clock_setting(&text) {
                self.answer = text;
            }
        }
        self.unanswered.extract_if(.., |own| *own == id).count() > 0
    }

    /// The speaker goes on: lets the step begin, or the next one. An error says what is waited for.
    pub fn next(&mut self, view: &ClusterView) -> Result<(), String> {
        match &self.phase {
            Phase::Asking => self.phase = Phase::Running(0),
            Phase::Done => self.go_on(view)?,
            Phase::Preparing | Phase::Running(_) | Phase::Waiting(..) | Phase::Pausing if !self.insists => {
                self.insists = true;
                return Err(format!("not yet: {}; press again to continue", self.waiting(view)));
            }
            Phase::Preparing => {
                self.cast = Cast::of(view);
                self.begin_step(view);
            }
            Phase::Running(_) | Phase::Waiting(..) | Phase::Pausing => {
                self.waits_for = None;
                self.go_on(view)?;
            }
        }
        self.trouble = None;
        Ok(())
    }

    fn go_on(&mut self, view: &ClusterView) -> Result<(), String> {
        if self.scene().is_some_and(|scene| self.step + 1 < scene.steps.len()) {
            self.step += 1;
            self.begin_step(view);
        } else if let Some(next) = self.scenes.get(self.scene + 1) {
            let continues = next.continues;
            (self.scene, self.step, self.phase) = (self.scene + 1, 0, Phase::Preparing);
            if continues {
                self.begin_step(view);
            }
        } else {
            return Err(String::from("that was the last scene: Esc shows the whole dashboard"));
        }
        Ok(())
    }

    /// Back to the beginning of this scene, or from there to that of the scene before.
    pub fn back(&mut self) {
        if self.step == 0 {
            self.scene = self.scene.saturating_sub(1);
        }
        while self.scene > 0 && self.scene().is_some_and(|scene| scene.continues) {
            self.scene -= 1;
        }
        (self.step, self.phase, self.waits_for) = (0, Phase::Preparing, None);
        (self.asked_us, self.trouble, self.insists) = (None, None, false);
    }

    /// What is waited for, in a few words.
    #[must_use]
    pub fn waiting(&self, view: &ClusterView) -> String {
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

    /// What the audience reads now: what happens, and once it has happened, what came of it.
    #[must_use]
    pub fn sentences(&self, view: &ClusterView) -> (String, Option<String>) {
        let Some(step) = self.now() else { return Default::default() };
        if matches!(self.phase, Phase::Preparing) {
            return (String::from("Waiting until all nodes are up and have a leader."), None);
        }
        let then = step.then.as_ref().filter(|_| matches!(self.phase, Phase::Done) && self.false_fact(view).is_none());
        (self.cast.sentence(&step.say, view), then.map(|then| self.cast.sentence(then, view)))
    }

    /// The question of this step.
    #[must_use]
    pub fn question(&self, view: &ClusterView) -> Option<String> {
        let question = self.now()?.question.as_ref().filter(|_| !matches!(self.phase, Phase::Preparing))?;
        Some(self.cast.sentence(&question.text, view))
    }

    /// What only the speaker reads: where the show is, the notes of this step, and what comes next.
    #[must_use]
    pub fn notes(&self, view: &ClusterView) -> String {
        let title = |scene: usize| self.scenes.get(scene).map_or("", |scene| scene.title.as_str());
        let steps = self.scene().map_or(0, |scene| scene.steps.len());
        let next = match self.scene().and_then(|scene| scene.steps.get(self.step + 1)) {
            Some(next) => format!("Next: {}", self.cast.sentence(&next.say, view)),
            None if self.scene + 1 < self.scenes.len() => format!("Next scene: {}", title(self.scene + 1)),
            None => String::from("This is the last step."),
        };
        let notes = self.now().and_then(|step| step.notes.as_ref());
        let parts = [
            Some(format!("Scene {} of {}: {}", self.scene + 1, self.scenes.len(), title(self.scene))),
            Some(format!("Step {} of {steps}", self.step + 1)),
            Some(self.sentences(view).0),
            notes.map(|notes| self.cast.sentence(notes, view)),
            Some(next),
        ];
        parts.into_iter().flatten().collect::<Vec<_>>().join("\n\n") + "\n"
    }
}
