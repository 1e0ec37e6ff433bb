//! Prompts the user to start a manual step, or to guess the result of the first step.
//!
//! A guess is free text, and never affects the verdict. Only the parts that parse as conditions,
//! such as `elections == 1; outage < 2s`, are scored. The drill's time limit and virtual time are
//! both paused during a prompt.

use std::time::Duration;

use tokio::sync::broadcast::error::RecvError;

use super::Runner;
use super::admission::refused;
use crate::drill::report::GuessReport;
use crate::drill::report::verdict::Finding;
use crate::drill::spec::condition::DrillCondition;
use crate::drill::verify::watch::ConditionWatch;
use crate::util::text::sanitize_str;

pub(super) const NO_TERMINAL: &str = "the drill waits for Enter, but there is no terminal";

/// The characters that separate the parts of a guess.
const GUESS_SEPARATORS: [char; 2] = [';', ','];

/// The longest guess that is kept, in characters.
const MAX_GUESS_CHARS: usize = 500;

/// Returns the parts of a guess that parse as conditions.
fn conditions(guess: &str) -> impl Iterator<Item = DrillCondition> {
    guess.split(GUESS_SEPARATORS).filter_map(|part| part.trim().parse().ok())
}

impl Runner<'_> {
    /// Shows `question` and waits for a line of input.
    pub(super) async fn prompt(&mut self, question: &str) -> Result<String, Finding> {
        let Some(lines) = &self.settings.input_lines else { return refused(NO_TERMINAL) };
        let mut input = lines.subscribe();
        self.log(question);
        self.progress.set_question(Some(question));
        let mut last = self.now();
        let line = loop {
            let now = self.now();
            self.abort.add_prompt_time(now.saturating_sub(last));
            last = now;
            self.poll(&mut [])?;
            tokio::select! {
                line = input.recv() => match line {
                    Ok(line) => break line,
                    Err(RecvError::Lagged(_)) => {}
                    Err(RecvError::Closed) => return refused(NO_TERMINAL),
                },
                () = self.sleep_in_real_time() => {}
            }
        };
        self.progress.set_question(None);
        if !self.report.steady_before.is_empty() {
            // Renew the session's write access, which may have nearly expired while waiting for the
            // user.
            self.setup.rearm(&self.session, self.settings).await;
        }
        Ok(line)
    }

    /// Asks the user to predict the result, if the drill defines a question.
    pub(super) async fn prompt_for_guess(&mut self) -> Result<(), Finding> {
        let Some(question) = self.drill.question.clone() else { return Ok(()) };
        let guess = match self.settings.guess.clone() {
            Some(guess) => guess,
            None if self.settings.input_lines.is_none() => {
                self.report.notes.push("skipped the guess: there is no terminal and no --guess".to_owned());
                return Ok(());
            }
            None => self.prompt(&question).await?,
        };
        let answer: String = sanitize_str(guess.trim()).chars().take(MAX_GUESS_CHARS).collect();
        if !answer.is_empty() {
            self.report.guess = Some(GuessReport { question, answer, results: Vec::new() });
        }
        Ok(())
    }

    /// Starts watching the conditions in the user's guess, if this is the first step.
    pub(super) fn watch_guess(&mut self, at: Duration) {
        if let Some(guess) = self.report.guess.as_ref().filter(|_| self.report.steps.is_empty()) {
            self.guesses = conditions(&guess.answer).map(|condition| ConditionWatch::new(condition, at)).collect();
        }
    }

    /// Adds the results of the user's guess to the report.
    pub(super) fn score_guess(&mut self) {
        let watches = std::mem::take(&mut self.guesses);
        if let Some(guess) = self.report.guess.as_mut().filter(|_| !watches.is_empty()) {
            guess.results = watches.iter().map(ConditionWatch::result).collect();
        }
    }
}
