//! Plays scenes unattended, and checks that the facts of each step become true and stay true.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, timeout};

use super::file::Scene;
use super::show::Show;
use crate::model::grammar::Grammar;
use crate::model::{Observation, Request};
use crate::session::Session;

/// How long a step may take.
const STEP_TIMEOUT: Duration = Duration::from_mins(3);
/// How long the facts of a step must stay true. This simulates a speaker talking about them.
const HOLD_TIME: Duration = Duration::from_secs(5);
/// The interval at which an idle cluster is checked.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A step of a rehearsal failed or timed out.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{scene}, step {step}: {reason}")]
pub(crate) struct RehearsalError {
    /// Title of the scene.
    pub scene: String,
    /// The step number, starting at 1.
    pub step: usize,
    /// A description of the failure or of the unmet condition.
    pub reason: String,
}

/// Plays all scenes to the end, without answering the audience questions.
pub(crate) async fn rehearse(session: Session, scenes: Arc<Vec<Scene>>) -> Result<Show, RehearsalError> {
    let grammar = Grammar::new(session.commands);
    let mut views = session.view.clone();
    let mut channels = session.into_channels();
    let mut show = Show::new(scenes);
    let mut next_id = 1;
    let mut began = Instant::now();
    let mut done_at = None;
    loop {
        let view = views.borrow_and_update().clone();
        if let Some(operation) = show.observe(&view, grammar) {
            show.sent(next_id);
            let sent = channels.requests.send(Request::new(next_id, operation)).await;
            next_id += 1;
            if sent.is_err() {
                show.error = Some(String::from("the cluster has stopped"));
            }
        }
        let is_done = show.is_ready() && !show.is_asking();
        if let Some(fact) = show.false_fact(&view).filter(|_| is_done && show.error.is_none()) {
            show.error = Some(format!("{fact} does not stay true; add pause = true if it describes one moment"));
        }
        let has_stayed = is_done && done_at.get_or_insert_with(Instant::now).elapsed() >= HOLD_TIME;
        let is_late = began.elapsed() > STEP_TIMEOUT;
        if let Some(reason) = show.error.clone().or_else(|| is_late.then(|| show.wait_reason(&view))) {
            let scene = show.scenes.get(show.scene).map_or_default(|scene| scene.title.clone());
            return Err(RehearsalError { scene, step: show.step + 1, reason });
        }
        if has_stayed && show.is_over() {
            return Ok(show);
        }
        if (has_stayed || show.is_asking()) && show.next(&view).is_ok() {
            began = Instant::now();
            done_at = None;
            continue;
        }
        if let Ok(Some(Observation::Answered { id, answer })) =
            timeout(POLL_INTERVAL, channels.observations.recv()).await
        {
            show.answered(id, &answer, grammar);
        }
    }
}
