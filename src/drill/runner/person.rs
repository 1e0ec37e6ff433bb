//! Whoever runs the drill: he presses Enter where a step waits for that, and says before the first step what will happen.
//!
//! A guess is free text. What of it is written as a condition (`elections == 1; outage < 2s`) is judged as an expectation of the
//! first step is, and nothing else: nobody can score a sentence honestly.
//!
//! Kept true: a guess never changes the verdict; nothing moves before it was asked for; while people think, the time box of the
//! drill stands still, and so does virtual time.
//! Not here: where lines come from (`cli/`, `tui/`).

use tokio::sync::broadcast::error::RecvError;

use super::admission::refused;
use super::{ARMED_US, Runner};
use crate::drill::condition::DrillCondition;
use crate::drill::report::GuessReport;
use crate::drill::verdict::Finding;
use crate::drill::watch::ConditionWatch;
use crate::model::{Hosting, Operation};
use crate::util::text::sanitize_str;

/// Why a step that waits for somebody cannot begin.
pub(super) const NO_TERMINAL: &str = "the drill waits for Enter, but there is no terminal";

/// What stands between two parts of a guess.
const BETWEEN: [char; 2] = [';', ','];

/// The longest guess that is kept, in characters.
const GUESS_MAX: usize = 500;

/// The conditions in a guess.
fn conditions(guess: &str) -> impl Iterator<Item = DrillCondition> {
    guess.split(BETWEEN).filter_map(|part| part.trim().parse().ok())
}

impl Runner<'_> {
    /// Asks somebody, and waits for a line.
    pub(super) async fn line(&mut self, question: &str) -> Result<String, Finding> {
        let Some(lines) = &self.settings.lines else { return refused(NO_TERMINAL) };
        let mut said = lines.subscribe();
        self.tell(question);
        self.progress.question = Some(question.to_owned());
        let (began_us, waited_us) = (self.now_us(), self.waited_us);
        let line = loop {
            self.waited_us = waited_us + self.now_us().saturating_sub(began_us);
            self.look(&mut [])?;
            tokio::select! {
                line = said.recv() => match line {
                    Ok(line) => break line,
                    Err(RecvError::Lagged(_)) => {}
                    Err(RecvError::Closed) => return refused(NO_TERMINAL),
                },
                () = self.nap() => {}
            }
        };
        self.progress.question = None;
        if self.hand.now().session.hosting == Hosting::Attached
            && !self.was_armed
            && !self.report.steady_before.is_empty()
        {
            // Its time may be nearly over, or nobody could talk for long.
            let reason = self.settings.reason.clone();
            let arm = Operation::Arm { access: self.access, duration_us: ARMED_US, reason };
            let _ = self.hand.ask(arm, Some(self.settings.patience)).await;
        }
        Ok(line)
    }

    /// Asks what will happen, if the drill wants to know.
    pub(super) async fn ask_for_a_guess(&mut self) -> Result<(), Finding> {
        let Some(question) = self.drill.ask.clone() else { return Ok(()) };
        let guess = match self.settings.guess.clone() {
            Some(guess) => guess,
            None if self.settings.lines.is_none() => {
                self.report.notes.push("skipped the guess: there is no terminal and no --guess".to_owned());
                return Ok(());
            }
            None => self.line(&question).await?,
        };
        let answer: String = sanitize_str(guess.trim()).chars().take(GUESS_MAX).collect();
        if !answer.is_empty() {
            self.report.guess = Some(GuessReport { question, answer, judged: Vec::new() });
        }
        Ok(())
    }

    /// The first faults are in force: what was guessed can come true from now on.
    pub(super) fn watch_guess(&mut self, at_us: u64) {
        if let Some(guess) = self.report.guess.as_ref().filter(|_| self.report.steps.is_empty()) {
            self.guesses = conditions(&guess.answer).map(|condition| ConditionWatch::new(condition, at_us)).collect();
        }
    }

    /// They are over.
    pub(super) fn judge_guess(&mut self) {
        let judged = std::mem::take(&mut self.guesses);
        if let Some(guess) = self.report.guess.as_mut().filter(|_| !judged.is_empty()) {
            guess.judged = judged.iter().map(ConditionWatch::end).collect();
        }
    }
}
