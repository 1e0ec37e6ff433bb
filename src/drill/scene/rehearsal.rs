//! A show without a speaker: it plays each step, and checks that its facts become true and stay true.
//!
//! Kept true: a step that does not happen, or an operation that fails, ends it and is named.
//! Not here: which cluster it is: over a simulated one, minutes pass in a moment.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, timeout};

use super::file::Scene;
use super::show::Show;
use crate::model::grammar::Grammar;
use crate::model::{Observation, Request};
use crate::session::Session;

/// How long a step may take.
const STEP_WITHIN: Duration = Duration::from_mins(3);
/// How long the facts of a step must stay true, as they must while a speaker talks about them.
const STAY: Duration = Duration::from_secs(5);
/// How often the cluster is looked at while nothing happens.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// Where a show got stuck.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{scene}, step {step}: {why}")]
pub struct Stuck {
    /// Title of the scene.
    pub scene: String,
    /// Counts from 1.
    pub step: usize,
    /// What was waited for, or what failed.
    pub why: String,
}

/// Plays these scenes to the end; the audience guesses nothing.
pub async fn rehearse(mut session: Session, scenes: Arc<Vec<Scene>>) -> Result<Show, Stuck> {
    let grammar = Grammar::new(session.commands);
    let mut show = Show::begin(scenes);
    let (mut next_id, mut began) = (1, Instant::now());
    let mut done_at = None;
    loop {
        let view = session.view.borrow_and_update().clone();
        if let Some(operation) = show.observe(&view, grammar) {
            show.sent(next_id);
            let sent = session.operations.send(Request::new(next_id, operation)).await;
            next_id += 1;
            if sent.is_err() {
                show.trouble = Some(String::from("the cluster has stopped"));
            }
        }
        let is_done = show.is_ready() && !show.asks();
        if let Some(fact) = show.false_fact(&view).filter(|_| is_done && show.trouble.is_none()) {
            show.trouble = Some(format!("{fact} does not stay true; add pause = true if it describes one moment"));
        }
        let has_stayed = is_done && done_at.get_or_insert_with(Instant::now).elapsed() >= STAY;
        let is_late = began.elapsed() > STEP_WITHIN;
        if let Some(why) = show.trouble.clone().or_else(|| is_late.then(|| show.waiting(&view))) {
            let scene = show.scenes.get(show.scene).map(|scene| scene.title.clone()).unwrap_or_default();
            return Err(Stuck { scene, step: show.step + 1, why });
        }
        if has_stayed && show.is_over() {
            return Ok(show);
        }
        if (has_stayed || show.asks()) && show.next(&view).is_ok() {
            (began, done_at) = (Instant::now(), None);
            continue;
        }
        if let Ok(Some(Observation::Answered { id, answer })) = timeout(LOOK_EVERY, session.observations.recv()).await {
            show.answered(id, &answer, grammar);
        }
    }
}
